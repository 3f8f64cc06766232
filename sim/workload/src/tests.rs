//! The workload without a server: it draws every command with an effect, and what the engine replays makes an equal copy.

use crate::commands::{ASIDE, is_drawn};
use crate::model::{Dumped, Model};
use crate::shapes::{SHAPES, Sizes};
use crate::step::{Freedom, Step, Steps, Wrap};
use crate::{Command, args_of, command, text_of};
use engine::acl::Rules;
use engine::testing::Runner;
use proto::resp::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use storage::{Kind, Scale, Thresholds};

const START_MS: i64 = 1_700_000_000_000;

fn steps(seed: u64, model: &Model) -> Steps {
    let freedom = Freedom {
        mixes_slots: true,
        leaves_keys_undeclared: true,
        is_single_server: true,
        is_in_region: false,
    };
    Steps::new(seed, 0, Sizes { scale: Scale::halved(8), bytes_max: 16 << 10 }, freedom, model)
}

#[test]
fn every_type_has_a_shape_and_each_shape_is_of_its_type() {
    let mut model = Model::default();
    for shape in &SHAPES {
        let sizes = Sizes { scale: Scale::FULL, bytes_max: 64 };
        for command in shape.build(shape.name, sizes, &mut gossip::rng::Rng::new(1)) {
            assert!(!model.run(&command).is_error(), "{}", text_of(&command));
        }
        assert_eq!(model.state(shape.name.as_bytes()).map(|state| state.kind), Some(shape.kind));
    }
    for kind in Kind::ALL {
        assert!(SHAPES.iter().any(|shape| shape.kind == kind), "{kind:?} needs a row in SHAPES");
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn each_drawn_write_changes_something_and_each_read_is_answered() {
    /// It is refused under any policy but LFU.
    const REFUSED: &str = "object|freq";
    let mut model = Model::default();
    let drawn = model.table().specs().iter().filter(|spec| is_drawn(spec) && spec.full_name != REFUSED);
    let mut idle: BTreeSet<&str> = drawn.map(|spec| spec.full_name.as_str()).collect();
    let mut steps = steps(1, &model);
    for number in 0..400_000 {
        let step = steps.next(&mut model, START_MS + number / 20);
        if let [name] = step.specs[..]
            && idle.contains(name)
        {
            model.take_replayed();
            let is_answered = !Step { wrap: Wrap::Plain, ..step }.run_on(&mut model).is_error();
            let is_write = model.table().by_full_name(name.as_bytes()).is_some_and(|spec| spec.is_write());
            if is_answered && (!is_write || !model.take_replayed().is_empty()) {
                idle.remove(name);
            }
        } else {
            step.run_on(&mut model);
        }
        if idle.is_empty() {
            return;
        }
    }
    panic!("words.rs has no fitting arguments for {idle:?}");
}

/// An engine whose collections change their form early.
fn with_small_thresholds(mut model: Model) -> Model {
    model.runner.settings.thresholds = Thresholds {
        hash_max_listpack_entries: 8,
        list_max_listpack_size: 4,
        set_max_intset_entries: 8,
        zset_max_listpack_entries: 8,
        stream_node_max_entries: 4,
        hash_seed: 7,
        ..Thresholds::default()
    };
    model
}

/// The replica's values are on flash. `SHOAL_TEST_SEEDS` says how many seeds run, and `SHOAL_TEST_SEED` names the first.
#[test]
fn a_replica_and_a_payload_equal_the_primary_after_each_step() {
    let number = |name, or| std::env::var(name).map_or(or, |text| text.parse::<u64>().unwrap());
    let first = number("SHOAL_TEST_SEED", 0);
    for seed in first..first + number("SHOAL_TEST_SEEDS", 2) {
        let (primary, replica) = (Model::default(), Model::on(Runner::with_store()));
        let (mut primary, mut replica) = match seed % 2 {
            0 => (with_small_thresholds(primary), replica),
            _ => (primary, with_small_thresholds(replica)),
        };
        primary.take_replayed();
        replica.runner.session.is_primary_link = true;
        let mut steps = steps(seed, &primary);
        for number in 0..10_000 {
            let now_ms = START_MS + number * 3;
            let step = steps.next(&mut primary, now_ms);
            step.run_on(&mut primary);
            if number % 50 == 0 {
                replica.runner.engine.keyspace.chill_all().expect("the disk has room");
            }
            // A replica is behind.
            replica.set_time(now_ms + 5000);
            let lines = || Vec::from_iter(step.commands.iter().take(6).map(text_of));
            for key in &step.keys {
                let payload = primary.run(&[command("DUMP"), vec![key.clone()]].concat());
                assert_eq!(primary.replay_on(&mut replica), Ok(()), "seed {seed}: after {:?}", lines());
                let state = primary.state(key);
                assert_eq!(state, replica.state(key), "seed {seed}: a replica after {:?}", lines());
                if let (Value::Bulk(payload), Some(state)) = (payload, state) {
                    let restored = Dumped { payload, expire_ms: state.expire_ms }.state(0);
                    assert_eq!(restored, Some(state), "seed {seed}: a payload after {:?}", lines());
                }
            }
        }
    }
}

/// Runs the commands of many steps and of [`ASIDE`] as a user with these rights to keys, on keys that have values. `look` gets each with
/// its reply, and whether it has changed something.
fn as_limited_user(keys: &str, mut look: impl FnMut(&engine::Spec, &Command, &Value, bool)) {
    let mut model = Model::default();
    let rules = Rules { table: model.table(), has_all_channels: true };
    let mut user = rules.new_user(b"limited");
    rules.apply_all(&mut user, &[b"on", keys.as_bytes(), b"+@all"]).unwrap();
    let (user, mut steps) = (Arc::new(user), steps(3, &model));
    let mut run = |model: &mut Model, command: &Command| {
        let Ok(spec) = model.table().resolve(&args_of(command)) else { return };
        model.take_replayed();
        model.runner.session.set_user(Some(user.clone()), true);
        // In a transaction no command waits.
        let reply = [&crate::command("MULTI"), command, &crate::command("EXEC")].map(|one| model.run(one));
        model.runner.session.set_user(None, true);
        look(spec, command, &reply[2], !model.take_replayed().is_empty());
    };
    model.run(&command("FT.CREATE hashes PREFIX 1 hash: SCHEMA tag TAG n NUMERIC"));
    for _ in 0..30_000 {
        let step = steps.next(&mut model, START_MS);
        // What has expired goes now.
        model.run(&[command("EXISTS"), step.keys.clone()].concat());
        step.commands.iter().take(6).for_each(|command| run(&mut model, command));
        step.run_on(&mut model);
    }
    for line in ASIDE
        .lines()
        .filter(|line| line.starts_with("FT."))
        .chain(["FT.SEARCH hashes *", "FT.DROPINDEX hashes DD"])
    {
        run(&mut model, &command(line));
        model.run(&command(line));
    }
}

#[test]
fn who_may_not_write_changes_nothing() {
    let mut changing = BTreeSet::new();
    as_limited_user("%R~*", |spec, _, _, has_changed| {
        changing.extend(has_changed.then(|| spec.full_name.clone()))
    });
    // Redis declares these so, and users' rules rely on it.
    changing.retain(|name| !["pfcount", "pfdebug", "swapdb", "xreadgroup"].contains(&name.as_str()));
    assert_eq!(changing, BTreeSet::new());
}

/// As in Redis, lengths, counts and names of types are no values.
#[test]
fn who_may_not_read_gets_no_value() {
    fn has_value(reply: &Value, command: &Command) -> bool {
        match reply {
            Value::Bulk(bytes) => !command.contains(bytes),
            _ => reply.as_list().is_some_and(|list| list.iter().any(|one| has_value(one, command))),
        }
    }
    let mut showing = BTreeSet::new();
    as_limited_user("%W~*", |spec, command, reply, _| {
        showing.extend(has_value(reply, command).then(|| spec.full_name.clone()))
    });
    // The first three show no values. Redis declares the others so.
    let known = ["ft.config|get", "object|encoding", "object|tier", "xadd", "xautoclaim", "xclaim", "zadd"];
    assert_eq!(Vec::from_iter(showing), known);
}
