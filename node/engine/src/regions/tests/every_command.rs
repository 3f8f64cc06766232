//! Every command of the table that writes, in one of two regions: it answers as without regions, and all nodes have what it has changed.

use super::World;
use crate::keys::touched::{OTHER_TYPES, Words, filled, tokens};
use crate::spec::{Handler, flag};
use crate::testing::Runner;
use crate::{Outcome, Rng};

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn every_write_reaches_the_other_region_and_the_replicas() {
    const LINES: usize = 60;
    let (table, mut changes) = (Runner::hot().engine.table, 0);
    let (mut world, mut plain) = (World::new(2), Runner::hot());
    // The streams of `filled` have full ids.
    world.runner(0).settings.is_region_stream_id_free = true;
    let writes = table.specs().iter().filter(|spec| spec.has(flag::WRITE | flag::MAY_REPLICATE));
    for spec in writes.filter(|spec| matches!(spec.command.run, Handler::Keys(_))) {
        let mut options = Vec::new();
        tokens(spec.command.args, &mut options);
        let mut words = Words { rng: Rng::new(5 + spec.id as u64), options };
        let own = OTHER_TYPES.iter().find(|(prefix, _)| spec.full_name.starts_with(prefix));
        for number in 0..LINES {
            if number % 10 == 0 {
                let fill = |runner: &mut Runner| {
                    runner.run("FLUSHALL");
                    *runner = filled(std::mem::take(runner), &[], &mut Rng::new(1));
                    own.iter().flat_map(|(_, lines)| lines.split("; ")).for_each(|line| _ = runner.run(line));
                    runner.local.rng = Rng::new(number as u64);
                };
                [world.runner(0), &mut plain].into_iter().for_each(fill);
                world.settle(&format!("before {}", spec.full_name));
            }
            let mut line = words.command(spec);
            let first =
                spec.key_positions(&Vec::from_iter(line.iter().map(String::as_bytes))).unwrap_or_default();
            if let Some(at) = first.first().filter(|at| own.is_some() && **at < line.len() && words.one_in(2))
            {
                line[*at] = "own".into();
            }
            let (args, text): (Vec<&[u8]>, _) = (line.iter().map(String::as_bytes).collect(), line.join(" "));
            if !spec.is_arity(args.len()) || spec.has(flag::BLOCKING) && !spec.full_name.starts_with('x') {
                continue;
            }
            // Keys are looked up in another way while one of their slot is due.
            if let Some(key) = first.first().and_then(|at| line.get(*at)).filter(|_| number % 2 == 1) {
                let due = format!("{{{key}}}due");
                for runner in [world.runner(0), &mut plain] {
                    runner.answer(&[b"SET", due.as_bytes(), b"1", b"PX", b"1"]);
                }
                world.wait(2);
                plain.now_ms += 2;
            }
            if words.one_in(4) {
                world
                    .sites
                    .iter()
                    .for_each(|site| _ = site.primary.runner.engine.keyspace.chill_all().unwrap());
            }
            let ((outcome, reply), sent) = (world.runner(0).answer(&args), world.sent_bytes);
            if !reply.starts_with(b"-ERR With regions") {
                let is_drawn = spec.command.tips.iter().any(|tip| tip.starts_with("nondeterministic_output"));
                let expected = plain.answer(&args).1;
                assert!(is_drawn || reply == expected, "{text}: {}", reply.escape_ascii());
            }
            world.settle(&text);
            changes += usize::from(world.sent_bytes > sent);
            if !matches!(outcome, Outcome::Done) {
                break;
            }
        }
    }
    assert!(changes > 1000, "only {changes} lines changed something");
    assert_eq!(world.unsettled(), 0);
}

#[test]
fn a_string_that_is_made_beside_a_due_key_is_sent() {
    for line in ["SETBIT k 1 1", "SETRANGE k 3 x", "BITFIELD k SET u8 0 1"] {
        let mut world = World::new(2);
        world.run(0, "SET {k}due 1 PX 1");
        world.wait(2);
        world.run(0, line);
        world.settle(line);
    }
}
