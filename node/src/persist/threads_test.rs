//! Several threads that load a file, or apply a stream, come to the same data as one.

use super::tests::{node_of, run, stream};
use super::{Applied, Applier, ApplyError, LoadError, LoadRule, RdbLoader, load};
use crate::commands::debug_digest;
use crate::env::{Env, Real};
use crate::shared::Shared;
use engine::Rng;
use proto::resp::encode_command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::ValueRef;
use storage::rdb::{Access, Format, RdbWriter, write_record};

/// Commands whose result depends on their order, on few keys of three databases. Some fail, and some end a stretch.
fn drawn(seed: u64) -> Vec<u8> {
    let (mut rng, mut lines) = (Rng::new(seed), Vec::new());
    for i in 0..20_000 {
        let (a, b) = (rng.below(3000), rng.below(3000));
        lines.push(match rng.below(2000) {
            0 => format!("RENAME s{a} s{b}"),
            1 => "SWAPDB 0 1".into(),
            2..10 => "REPLCONF GETACK *".into(),
            10..30 => format!("SELECT {}", a % 3),
            30..40 => format!("MULTI;APPEND s{a} {i};SELECT {};APPEND s{b} {i};EXEC", a % 3),
            40..140 => format!("MULTI;APPEND s{a} {i};RPUSH l{b} {i};EXEC"),
            140..240 => format!("MSET s{a} {i} s{b} {i}"),
            240..300 => format!("DEL s{a} l{b}"),
            300..320 => format!("PUBLISH channel {i}"),
            320..340 => format!("LPUSH s{a} {i}"),
            340..600 => format!("SET s{a} {i}"),
            600..1200 => format!("APPEND s{a} {i}"),
            1200..1400 => format!("LPOP l{a}"),
            _ => format!("RPUSH l{a} {i}"),
        });
    }
    stream(&lines.iter().flat_map(|line| line.split(';')).collect::<Vec<_>>())
}

/// The data, the commands that failed, and the changes that were counted.
fn state(shared: &Shared<Real>) -> ([u8; 20], u64, u64) {
    let digest = debug_digest::of_all(&shared.engine.keyspace).unwrap();
    (digest, shared.replication.dropped.load(Ordering::Relaxed), shared.dirty())
}

fn has_used_lanes(shared: &Shared<Real>) -> bool {
    shared.stats.last().unwrap().dirty.get() < shared.dirty()
}

fn follow(shared: &Arc<Shared<Real>>) -> Applier<Real> {
    Applier::of_link(shared.clone(), shared.replication.link_number())
}

#[test]
fn nothing_is_relayed_from_a_write_on_that_fails() {
    let lines: Vec<String> = (0..5000).map(|i| format!("SET k{i} text")).collect();
    let before = stream(&lines.iter().map(String::as_str).collect::<Vec<_>>());
    let bytes = [&before[..], &stream(&["INCR k1"]), &before].concat();
    for workers in [1, 3] {
        let (shared, mut relayed) = (node_of(workers), 0);
        let mut applier = follow(&shared).ending_at_failures();
        assert!(
            applier.push(&bytes, &mut |unit| relayed += unit.raw.len()).is_err()
                && applier.has_failed_write()
        );
        assert!(relayed <= before.len(), "{workers}");
        assert_eq!(has_used_lanes(&shared), workers > 1);
    }
}

#[test]
fn a_stream_in_lanes_gives_the_same_data_and_is_relayed_as_it_came() {
    for seed in 0..4 {
        let bytes = drawn(seed);
        let [one, three] = [1, 3].map(|workers| {
            let (shared, mut relayed, mut questions) = (node_of(workers), Vec::new(), Vec::new());
            let mut applier = follow(&shared);
            let mut each = |unit: &Applied| {
                relayed.extend_from_slice(unit.raw);
                questions.extend(unit.link_command.map(|_| (relayed.len(), unit.db, unit.db_after)));
            };
            bytes.chunks(200_000).for_each(|piece| applier.push(piece, &mut each).unwrap());
            assert!(relayed == bytes && applier.errors() > 0);
            assert_eq!(has_used_lanes(&shared), workers > 1);
            (state(&shared), applier.db(), questions)
        });
        assert_eq!(one, three, "seed {seed}");
    }
}

/// As [`drawn`], where each unit has one slot.
fn drawn_of_one_slot(count: usize) -> Vec<u8> {
    let mut rng = Rng::new(1);
    let lines = (0..count).map(|i| match (rng.below(500), rng.below(20)) {
        (a, 0) => format!("MULTI;APPEND {{{a}}}s {i};RPUSH {{{a}}}l {i};EXEC"),
        (a, 1) => format!("LPUSH {{{a}}}s {i}"),
        (a, 2) => format!("DEL {{{a}}}s {{{a}}}l"),
        (a, _) => format!("APPEND {{{a}}}s {i}"),
    });
    stream(&Vec::from_iter(lines).iter().flat_map(|line| line.split(';')).collect::<Vec<_>>())
}

#[test]
fn a_stream_that_its_parsers_divide_gives_the_same_data_and_is_relayed_as_it_came() {
    let bytes = drawn_of_one_slot(20_000);
    let [one, three] = [1, 3].map(|workers| {
        let (shared, mut relayed, mut pieces) = (node_of(workers), Vec::new(), 0);
        let mut applier = follow(&shared);
        assert!(applier.select(2));
        let mut each = |unit: &Applied| {
            assert_eq!((unit.db, unit.db_after), (2, 2));
            relayed.extend_from_slice(unit.raw);
            pieces += 1;
        };
        bytes.chunks(bytes.len().div_ceil(4)).for_each(|piece| applier.push(piece, &mut each).unwrap());
        assert!(relayed == bytes && applier.errors() > 0);
        // Joined plans would be relayed in one piece each.
        assert!(workers == 1 || (5..=12).contains(&pieces), "{pieces} pieces");
        state(&shared)
    });
    assert_eq!(one, three);
}

#[test]
fn a_log_stops_at_an_unknown_command_in_whichever_part() {
    for before in [100, 2000, 3900] {
        let log =
            [file(0..0), drawn_of_one_slot(before), stream(&["NO-SUCH-COMMAND"]), drawn_of_one_slot(4000)]
                .concat();
        let [one, three] = [1, 3].map(|workers| {
            let (shared, loaded) = load_log(workers, &log);
            assert!(loaded.is_err_and(|error| error.contains("NO-SUCH-COMMAND")));
            state(&shared)
        });
        assert_eq!(one, three);
    }
}

fn load_log(workers: usize, log: &[u8]) -> (Arc<Shared<Real>>, Result<(), String>) {
    let shared = node_of(workers);
    shared.config().set("appendonly", &["yes".into()], true).unwrap();
    shared.publish_config(&shared.config().clone());
    shared.env.disk().create("appendonly.aof").unwrap().write(log).unwrap();
    shared.state.is_loading.store(true, Ordering::Release);
    let loaded = run(async { load::load(&shared) }).map(drop);
    (shared, loaded)
}

#[test]
fn a_stream_is_parsed_the_same_in_parts_although_values_look_like_commands() {
    let decoy = [b"\r\n".as_slice(), &stream(&["SET decoy 1", "MULTI", "FLUSHALL", "EXEC"])].concat();
    for seed in 0..8 {
        let (mut rng, mut bytes) = (Rng::new(seed), Vec::new());
        for i in 0..8000 {
            let key = format!("s{}", rng.below(500));
            match rng.below(40) {
                0 => bytes.extend(stream(&["NO-SUCH-COMMAND"])),
                1..10 => bytes.extend(stream(&["MULTI", &format!("APPEND {key} {i}"), "INCR count", "EXEC"])),
                10..14 => encode_command(&[b"APPEND", key.as_bytes(), &decoy], &mut bytes),
                _ => bytes.extend(stream(&[&format!("APPEND {key} {i}")])),
            }
        }
        let whole = bytes.len();
        bytes.extend([b"no command\r\n".as_slice(), &stream(&["SET behind 1"; 2000])].concat());
        let piece_len = 70_000 + rng.below(100_000) as usize;
        let [one, four] = [1, 4].map(|workers| {
            let (shared, mut relayed) = (node_of(workers), Vec::new());
            let mut applier = follow(&shared);
            let mut each = |unit: &Applied| relayed.extend_from_slice(unit.raw);
            let pushed = bytes.chunks(piece_len).try_for_each(|piece| applier.push(piece, &mut each));
            assert!(
                matches!(pushed, Err(ApplyError::Protocol(_))) && relayed == bytes[..whole],
                "seed {seed}"
            );
            (state(&shared), applier.errors())
        });
        assert_eq!(one, four, "seed {seed}");
    }
}

#[test]
fn lanes_run_only_where_no_client_can_see_their_order() {
    let sets = stream(&["SET a 1"; 1000]);
    let shared = node_of(2);
    let gate = shared.engine.keyspace.gate();
    follow(&shared).push(&sets, &mut |_| assert!(gate.is_held())).unwrap();
    assert!(has_used_lanes(&shared));

    // A long command of a client.
    let shared = node_of(2);
    let mut reader = shared.engine.keyspace.gate().register();
    let inside = reader.enter_wait();
    follow(&shared).push(&sets, &mut |_| {}).unwrap();
    drop(inside);

    follow(&shared)
        .push(&stream(&["LREM list 0 a"; 1000]), &mut |_| assert!(!shared.engine.keyspace.gate().is_held()))
        .unwrap();

    shared.config().set("notify-keyspace-events", &["KEA".into()], true).unwrap();
    shared.publish_config(&shared.config().clone());
    follow(&shared).push(&sets, &mut |_| {}).unwrap();
    assert!(!has_used_lanes(&shared) && shared.dirty() == 2000);
}

#[test]
fn a_log_with_a_base_loads_the_same_on_several_threads() {
    let log = [file(0..30_000), drawn(7)].concat();
    let [one, three] = [1, 3].map(|workers| {
        let (shared, loaded) = load_log(workers, &log);
        loaded.unwrap();
        assert_eq!(has_used_lanes(&shared), workers > 1);
        let keys = shared.persist.status().loaded_keys;
        (state(&shared), keys)
    });
    assert_eq!((one, one.1), (three, 30_000));
}

#[test]
fn sections_leave_out_expired_keys_and_notice_a_key_that_is_there_twice() {
    let rule = LoadRule { skips_expired: true, may_replace: false, is_exclusive: false };
    let mut loader = RdbLoader::new(&node_of(3), rule);
    loader.push_last(&file(0..30_000)).unwrap();
    assert_eq!((loader.loaded().keys, loader.loaded().expired), (27_000, 3000));
    let twice =
        RdbLoader::new(&node_of(3), rule).push_last(&file((0..30_000).chain([1]).chain(30_000..60_000)));
    assert!(matches!(twice, Err(LoadError::Duplicate(key)) if key == b"key:1"));
}

/// The base of a log of Shoal with these keys, of which each tenth has expired.
fn file(keys: impl Iterator<Item = u32>) -> Vec<u8> {
    let (format, mut records, mut file) = (Format::default(), Vec::new(), Vec::new());
    for i in keys {
        let (key, expire_ms) = (format!("key:{i}"), (i % 10 == 0).then_some(1));
        write_record(
            &mut records,
            &format,
            key.as_bytes(),
            ValueRef::Str(key.as_bytes()),
            expire_ms,
            Access::None,
        );
    }
    let mut writer = RdbWriter::new(format);
    writer.header(&[(b"aof-base", b"1"), (b"repl-id", &[b'a'; 40])], &mut file);
    writer.records(2, &records, &mut file);
    writer.finish(&mut file);
    file
}
