//! The machinery of persistence on a node without workers.

use super::*;
use crate::config::{Config, NodeSettings};
use crate::env::Real;
use crate::shared::{Shared, throttle};
use bytes::Bytes;
use proto::Slot;
use std::cell::RefCell;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::aof::{AofOptions, Manifest, Part, load_parts};
use storage::rdb::{Event, LoadOptions, RdbError};
use storage::{Disk, MemDisk};

pub fn node() -> Arc<Shared<Real>> {
    node_of(1)
}

pub fn node_of(workers: usize) -> Arc<Shared<Real>> {
    let config = Config::default();
    let settings = NodeSettings::from(&config);
    crate::node::build(Real::new(Arc::new(MemDisk::new())), config, settings, workers).0
}

pub fn run<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    tokio::task::LocalSet::new().block_on(&runtime, work)
}

pub fn stream(lines: &[&str]) -> Vec<u8> {
    let mut out = Vec::new();
    for line in lines {
        proto::resp::encode_command(&line.split(' ').collect::<Vec<_>>(), &mut out);
    }
    out
}

fn push(applier: &mut Applier<Real>, lines: &[&str]) {
    applier.push(&stream(lines), &mut |_| {}).unwrap();
}

fn get(shared: &Shared<Real>, db: u16, key: &str) -> Option<String> {
    let keyspace = &shared.engine.keyspace;
    let guard = keyspace.lock_wait(Slot::of_key(key.as_bytes()));
    let entry = guard.db(db).get(key.as_bytes(), keyspace.hash(key.as_bytes()))?;
    match entry.value() {
        storage::ValueRef::Str(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        _ => Some("collection".into()),
    }
}

#[test]
fn a_stream_in_pieces_of_any_length_is_applied_in_whole_units() {
    let bytes = stream(&[
        "SELECT 0",
        "SET a 1",
        "PING",
        "MULTI",
        "SET b 1",
        "SELECT 2",
        "INCR c",
        "EXEC",
        "SELECT 2",
        "DEL x",
        "FLUSHALL",
        "SET d 1",
        "MULTI",
        "SET never 1",
    ]);
    for piece in [1, 7, bytes.len()] {
        let shared = node();
        let mut applier = Applier::new(shared.clone());
        let (mut relayed, mut units, mut pings) = (Vec::new(), Vec::new(), 0);
        for part in bytes.chunks(piece) {
            let mut each = |a: &Applied| {
                relayed.extend_from_slice(a.raw);
                pings += a.link_command.is_some() as u32;
                units.push((a.db, a.slot));
                if units.len() == 4 {
                    assert_eq!(get(&shared, 2, "c").as_deref(), Some("1"), "carried out before it is told");
                }
            };
            applier.push(part, &mut each).unwrap();
        }
        let slot = |key: &str| Some(Slot::of_key(key.as_bytes()));
        let expected = [
            (0, None),
            (0, slot("a")),
            (0, None),
            (0, None),
            (2, None),
            (2, slot("x")),
            (2, None),
            (2, slot("d")),
        ];
        assert_eq!((units.as_slice(), pings), (&expected[..], 1));
        assert!(bytes.starts_with(&relayed));
        assert_eq!(applier.pending_bytes(), bytes.len() - relayed.len());
        let found: Vec<_> =
            [(0, "a"), (0, "b"), (2, "c"), (2, "d"), (2, "never")].map(|(db, k)| get(&shared, db, k)).into();
        assert_eq!(found, [None, None, None, Some("1".into()), None]);
        assert!(shared.dirty() >= 4);
        assert!(!shared.feed.is_attached() && shared.feed.end().0 == 0);
    }
}

#[test]
fn long_commands_of_a_stream_run_beside_it_with_the_same_result() {
    let members: String = (0..700).map(|i| format!(" {i} m{i}")).collect();
    let mut lines = Vec::new();
    for key in ["a", "b", "{a}c"] {
        lines.push(format!("ZADD {key}{members}"));
        // Each changes what the long command before it reads or writes.
        for round in 0..3 {
            lines.push(format!("ZUNIONSTORE {key}:sum 2 {key} {key}:sum"));
            lines.push(format!("SET {{{key}}}beside {round}"));
            lines.push(format!("ZINCRBY {key} 1 m1"));
            lines.push(format!("ZRANGESTORE {key} {key}:sum 1 -1"));
        }
    }
    lines.extend(
        ["SWAPDB 0 1", "SELECT 1", "COPY a d", "MULTI", "DEL a", "COPY d e", "EXEC"].map(String::from),
    );
    let bytes = stream(&lines.iter().map(String::as_str).collect::<Vec<_>>());
    let [in_line, beside] = [false, true].map(|is_link| {
        let (shared, mut relayed) = (node(), Vec::new());
        let mut applier = match is_link {
            true => Applier::of_link(shared.clone(), shared.replication.link_number()),
            false => Applier::new(shared.clone()),
        };
        applier.push(&bytes, &mut |unit| relayed.extend_from_slice(unit.raw)).unwrap();
        assert!(relayed == bytes && applier.errors() == 0);
        assert_eq!(
            shared.stats.last().unwrap().dirty.get() < shared.dirty(),
            is_link,
            "other threads have written"
        );
        let keyspace = &shared.engine.keyspace;
        ["a:sum", "b", "b:sum", "{a}c", "{a}c:sum", "{b}beside", "d", "e"].map(str::as_bytes).map(|key| {
            let guard = keyspace.lock_wait(Slot::of_key(key));
            storage::rdb::dump(guard.db(1).get(key, keyspace.hash(key)).unwrap().value(), &Default::default())
        })
    });
    assert!(in_line == beside);
}

#[test]
fn what_a_stream_must_not_hold_stops_it() {
    let try_stream = |bytes: &[u8]| Applier::new(node()).push(bytes, &mut |_| {});
    assert!(matches!(try_stream(b"*1\r\nx"), Err(ApplyError::Protocol(_))));
    assert!(matches!(try_stream(b"SET a 1\r\n"), Err(ApplyError::Protocol(_))));
    assert!(matches!(try_stream(&stream(&["SELECT 99"])), Err(ApplyError::Command(_))));
    let shared = node();
    let mut applier = Applier::new(shared.clone());
    push(&mut applier, &["SET a text", "INCR a", "SET b 1"]);
    assert_eq!((applier.errors(), get(&shared, 0, "b").as_deref()), (1, Some("1")));
    // Nothing of a transaction with a command that is not known, and what comes behind it.
    push(&mut applier, &["NOSUCH a", "MULTI", "SET b 2", "NOSUCH a", "EXEC", "SET c 3"]);
    let found = ["b", "c"].map(|key| get(&shared, 0, key));
    assert_eq!((applier.errors(), found), (3, [Some("1".into()), Some("3".into())]));
}

#[test]
fn nothing_of_a_link_is_carried_out_once_the_role_has_changed() {
    let shared = node();
    crate::replica::follow(&shared, None);
    let mut applier = Applier::of_link(shared.clone(), shared.replication.link_number());
    push(&mut applier, &["SET a 1"]);
    crate::replica::lead(&shared);
    for late in ["SET a 2", "FLUSHALL", "PING"] {
        let result = applier.push(&stream(&[late]), &mut |_| panic!("{late} was relayed"));
        assert_eq!((result, get(&shared, 0, "a")), (Err(ApplyError::Ended), Some("1".into())));
    }
}

#[test]
fn a_stream_has_no_limits_of_clients() {
    let shared = node();
    shared.config().set("proto-max-bulk-len", &["1mb".into()], true).unwrap();
    shared.publish_config(&shared.config().clone());
    let mut applier = Applier::new(shared.clone());
    let long = "x".repeat(2 << 20);
    push(&mut applier, &[&format!("SET a {long}")]);
    assert_eq!(get(&shared, 0, "a"), Some(long));
}

#[test]
fn a_log_is_applied_as_a_stream_is() {
    // Single commands of one key and of several, such as need more, transactions, and one that fails.
    let lines = [
        "SET a 1",
        "SELECT 2",
        "SET a 2",
        "MSET b 1 c 2 d 3",
        "MULTI",
        "INCR b",
        "SELECT 0",
        "SET e 1",
        "EXEC",
        "RPUSH list x y",
        "INCR list",
        "RENAME e f",
        "MULTI",
        "EXEC",
        "FLUSHDB",
        "SET g 1 PXAT 1",
        "SET h 1",
        "SELECT 2",
        "DEL c no",
    ];
    let state = |shared: &Shared<Real>, applier: &Applier<Real>| {
        let keys = ["a", "b", "c", "d", "e", "f", "g", "h", "list"];
        let found: Vec<_> = [0, 2].iter().flat_map(|db| keys.map(|key| get(shared, *db, key))).collect();
        (found, applier.errors(), applier.db(), shared.dirty(), shared.engine.keyspace.used_bytes())
    };
    let (streamed, logged) = (node(), node());
    let mut applier = Applier::new(streamed.clone());
    push(&mut applier, &lines);
    let disk = MemDisk::new();
    disk.create_dir("dir").unwrap();
    disk.create("dir/log").unwrap().write(&stream(&lines)).unwrap();
    let manifest = Manifest::parse(b"file log seq 1 type b").unwrap();
    let mut replayed = Applier::new(logged.clone());
    load_parts(&disk, "dir", &manifest, &AofOptions::default(), &mut |part| -> Result<(), LoadError> {
        if let Part::Units(units) = part {
            replayed.apply_units(units)?;
        }
        Ok(())
    })
    .unwrap();
    assert_eq!(state(&logged, &replayed), state(&streamed, &applier));
    assert_eq!((applier.errors(), get(&logged, 2, "b").as_deref()), (1, Some("2")));
}

/// Collects a snapshot; does something else between its writes.
struct Sink<'a> {
    bytes: Vec<u8>,
    start: Option<SnapshotStart>,
    meanwhile: RefCell<Box<dyn FnMut() -> io::Result<()> + 'a>>,
}

impl SnapshotSink for Sink<'_> {
    fn begin(&mut self, start: &SnapshotStart) {
        self.start = Some(*start);
    }
    async fn write(&mut self, bytes: Bytes) -> io::Result<()> {
        self.bytes.extend_from_slice(&bytes);
        tokio::task::yield_now().await;
        self.meanwhile.borrow_mut()()
    }
}

fn sink<'a>(meanwhile: impl FnMut() -> io::Result<()> + 'a) -> Sink<'a> {
    Sink { bytes: Vec::new(), start: None, meanwhile: RefCell::new(Box::new(meanwhile)) }
}

fn fill(applier: &mut Applier<Real>, value: &str) {
    let lines: Vec<String> = (0..3000).map(|i| format!("SET key:{i} {value}{}", "x".repeat(500))).collect();
    push(applier, &lines.iter().map(String::as_str).collect::<Vec<_>>());
}

#[test]
fn a_snapshot_is_of_its_instant_while_writing_goes_on() {
    let shared = node();
    // Whose history it is stands in a snapshot that somebody may go on from.
    shared.feed.turn_backlog_on();
    shared.config().set("rdbcompression", &["no".into()], true).unwrap();
    shared.publish_config(&shared.config().clone());
    let applier = RefCell::new(Applier::new(shared.clone()));
    fill(&mut applier.borrow_mut(), "old");
    push(&mut applier.borrow_mut(), &["SELECT 3", "SET other 1", "SELECT 0"]);
    let mut sink = sink(|| {
        fill(&mut applier.borrow_mut(), "new");
        Ok(())
    });
    shared.feed.turn_backlog_on();
    let done = run(snapshot(&shared, &SnapshotRequest::default(), &mut sink)).unwrap();
    assert_eq!((done.keys, done.bytes), (3001, sink.bytes.len() as u64));
    assert_eq!(done.start.offset, sink.start.unwrap().offset);
    let (mut keys, mut aux) = (0, Vec::new());
    storage::rdb::load::<RdbError>(&mut &sink.bytes[..], LoadOptions::default(), &mut |event| {
        match event {
            Event::Key(r) => {
                keys += 1;
                let storage::Value::Str(value) = &r.value else { panic!("only strings") };
                assert!(value.starts_with(b"old") && r.db == 0 || r.db == 3, "{:?}", r.key);
            }
            Event::Aux(name, _) => aux.push(String::from_utf8(name).unwrap()),
            _ => {}
        }
        Ok(())
    })
    .unwrap();
    assert_eq!(keys, 3001);
    assert!(aux.contains(&"repl-id".to_string()) && aux.contains(&"aof-base".to_string()));
    assert_eq!(shared.state.throttle.load(Ordering::Relaxed) & throttle::SNAPSHOT, 0);
}

#[test]
fn a_failed_sink_ends_its_snapshot_and_the_next_waits_for_its_turn() {
    let shared = node();
    fill(&mut Applier::new(shared.clone()), "old");
    let mut bad = sink(|| Err(io::Error::other("no space")));
    let mut good = sink(|| Ok(()));
    let request = SnapshotRequest::default();
    let (first, second) = run(async {
        tokio::join!(snapshot(&shared, &request, &mut bad), snapshot(&shared, &request, &mut good))
    });
    assert_eq!(first.unwrap_err().to_string(), "no space");
    assert_eq!(second.unwrap().keys, 3000);
    run(async {
        let turn = shared.persist.snapshots.lock().await;
        let closed = shared.engine.keyspace.gate().close();
        let mut whole = Vec::new();
        let mut write = |b: &[u8]| -> io::Result<()> {
            whole.extend_from_slice(b);
            Ok(())
        };
        let done = snapshot::snapshot_exclusive(&shared, &request, &closed, &turn, &mut write).unwrap();
        assert_eq!((done.keys, done.bytes), (3000, whole.len() as u64));
    });
}
