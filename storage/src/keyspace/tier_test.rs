//! Values that come and go between memory and a store.

use crate::cold::{Log, Record, Waste};
use crate::rdb::{Event, Format, LoadOptions, RdbError, RdbWriter, load, write_value};
use crate::{
    ChillBatch, Disk, Expiry, Hash, Keyspace, Kind, List, MemDisk, Set, SnapshotOptions, Stream, StreamId,
    Thresholds, Tier, Value, ZSet,
};
use proto::Slot;
use std::sync::Arc;

struct Node {
    keyspace: Keyspace,
    disk: Arc<MemDisk>,
}

impl Node {
    fn new() -> Node {
        let (keyspace, disk) = (Keyspace::new(2, [1, 2]), Arc::new(MemDisk::new()));
        keyspace.set_tier(Arc::new(Tier::new(Arc::new(Log::open(disk.clone()).unwrap()), 0)));
        Node { keyspace, disk }
    }
    fn tier(&self) -> &Tier {
        self.keyspace.tier().unwrap()
    }
    fn set(&self, key: &str, value: Value, expire: Option<i64>) {
        let mut guard = self.keyspace.lock_wait(Slot::of_key(key.as_bytes()));
        guard.db_mut(1).insert(key.as_bytes(), self.keyspace.hash(key.as_bytes()), value, expire);
    }
    fn delete(&self, key: &str) -> bool {
        let mut guard = self.keyspace.lock_wait(Slot::of_key(key.as_bytes()));
        guard.db_mut(1).delete(key.as_bytes(), self.keyspace.hash(key.as_bytes()))
    }
    /// What is seen of a key without its value; and whether that is in memory.
    fn head(&self, key: &str) -> (Kind, &'static str, u64, Option<i64>, u32, bool) {
        let guard = self.keyspace.lock_wait(Slot::of_key(key.as_bytes()));
        let entry = guard.db(1).get(key.as_bytes(), self.keyspace.hash(key.as_bytes())).unwrap();
        let (kind, elements) = (entry.kind(), entry.value().elements());
        (kind, entry.encoding(), elements, entry.expire_ms(), entry.clock(), entry.cold().is_none())
    }
    /// The value as a file has it.
    fn value(&self, key: &str) -> Option<Vec<u8>> {
        let guard = self.keyspace.lock_wait(Slot::of_key(key.as_bytes()));
        let entry = guard.db(1).get(key.as_bytes(), self.keyspace.hash(key.as_bytes()))?;
        let mut out = Vec::new();
        let format = Format { version: 12, ..Format::default() };
        self.keyspace.with_value(entry, |value| write_value(&mut out, value, &format)).ok()?;
        Some(out)
    }
    /// Gives back what room it can. Only closed files are looked at: a write that fails closes the newest.
    fn reclaim(&self) {
        self.disk.set_faults(|faults| faults.failing_writes = 1);
        let record = Record { slot: Slot::default(), home: 0, key: b"key", value: b"" };
        assert!(self.tier().store().write(&[record], &mut Vec::new()).is_err());
        self.tier().store().reclaim(u64::MAX, Waste(1), &mut &self.keyspace).unwrap();
    }
    /// The store counts what entries name.
    fn is_balanced(&self) -> bool {
        let mut count = 0;
        let mut walk = crate::Walk::default();
        while walk.step(&self.keyspace, &mut |_, _, entry| count += u64::from(entry.cold().is_some())) {}
        count == self.tier().keys() && (count == 0) == (self.tier().store().usage().live == 0)
    }
}

/// Values of every type and encoding that may leave memory, by key.
fn values() -> Vec<(String, Value)> {
    let (small, big) = (
        Thresholds::default(),
        Thresholds {
            hash_max_listpack_entries: 1,
            set_max_intset_entries: 1,
            zset_max_listpack_entries: 1,
            ..Thresholds::default()
        },
    );
    let mut values: Vec<(String, Value)> = ["", "12", "short", &"long ".repeat(100), &"x".repeat(5000)]
        .iter()
        .map(|text| (format!("string of {}", text.len()), Value::str(text.as_bytes())))
        .collect();
    for (name, thresholds) in [("small", &small), ("big", &big)] {
        let (mut list, mut set, mut words) = (List::new(), Set::new(), Set::new());
        let (mut hash, mut zset) = (Hash::new(), ZSet::new());
        for i in 0..20 {
            let text = format!("{i}");
            list.push_back(text.as_bytes(), thresholds);
            set.insert(text.as_bytes(), thresholds);
            words.insert(format!("word {i}").as_bytes(), thresholds);
            hash.set(text.as_bytes(), b"value", thresholds);
            zset.insert(text.as_bytes(), [-0.0, 0.1, f64::INFINITY, 1e300][i % 4], thresholds);
        }
        // A hash of few fields is a table only if it has many bytes.
        hash.set(b"0", &vec![b'x'; if name == "big" { 5000 } else { 5 }], thresholds);
        let all =
            [Value::List(list), Value::Set(set), Value::Set(words), Value::Hash(hash), Value::ZSet(zset)];
        values.extend(all.into_iter().enumerate().map(|(i, value)| (format!("{name} {i}"), value)));
    }
    let mut stream = Stream::new();
    (1..300).for_each(|i| stream.log.append(StreamId::new(i, 0), &[&b"field"[..], b"value"], &small));
    values.push(("stream".into(), Value::Stream(Box::new(stream))));
    values
}

#[test]
fn a_value_comes_back_as_it_was() {
    let node = Node::new();
    values().into_iter().enumerate().for_each(|(i, (key, value))| {
        node.set(&key, value, (i % 2 == 0).then_some(i as i64));
    });
    let names: Vec<String> = values().into_iter().map(|(key, _)| key).collect();
    let seen = |key: &String| (node.head(key), node.value(key));
    let before: Vec<_> = names.iter().map(seen).collect();
    let used = node.keyspace.used_bytes();
    assert_eq!(node.keyspace.chill_all().unwrap().keys, names.len() as u64);
    for (key, before) in names.iter().zip(&before) {
        let (head, value) = seen(key);
        assert_eq!((head.0, head.1, head.2, head.3, head.4, !head.5), before.0, "{key}");
        assert_eq!(value, before.1, "{key}");
    }
    assert!(node.is_balanced() && node.keyspace.used_bytes() < used);
    assert_eq!(node.keyspace.warm_all().unwrap(), names.len() as u64);
    assert_eq!(names.iter().map(seen).collect::<Vec<_>>(), before);
    assert_eq!((node.keyspace.used_bytes(), node.tier().keys()), (used, 0));
    assert!(node.is_balanced());
}

#[test]
fn lost_race_keeps_the_newer_value() {
    let node = Node::new();
    values().into_iter().for_each(|(key, value)| node.set(&key, value, None));
    let (mut batch, mut walk) = (ChillBatch::default(), crate::Walk::default());
    while walk.step(&node.keyspace, &mut |slot, db, entry| _ = batch.add(&node.keyspace, slot, db, entry)) {}
    node.set("string of 5", Value::str(b"newer"), None);
    assert!(node.delete("stream"));
    let chilled = batch.write(&node.keyspace).unwrap();
    assert_eq!(chilled.keys, values().len() as u64 - 2);
    assert!(node.head("string of 5").5 && node.is_balanced());
}

#[test]
fn values_stay_in_memory_when_the_write_fails() {
    let node = Node::new();
    values().into_iter().for_each(|(key, value)| node.set(&key, value, None));
    node.disk.set_faults(|faults| faults.capacity = Some(1000));
    assert!(node.keyspace.chill_all().is_err());
    assert!(node.tier().keys() == 0 && node.is_balanced());
    node.disk.set_faults(|faults| faults.capacity = None);
    assert_eq!(node.keyspace.chill_all().unwrap().keys, values().len() as u64);
    assert!(values().iter().all(|(key, _)| node.value(key).is_some()));
}

#[test]
fn the_record_of_another_key_is_an_error() {
    let (node, slot) = (Node::new(), Slot::of_key(b"a"));
    node.set("{a}1", Value::str(b"value"), None);
    node.keyspace.chill_all().unwrap();
    let guard = node.keyspace.lock_wait(slot);
    let cold = guard.db(1).get(b"{a}1", node.keyspace.hash(b"{a}1")).unwrap().cold().unwrap();
    assert!(node.tier().read(b"{a}1", cold).is_ok() && node.tier().read(b"{a}2", cold).is_err());
}

#[test]
fn collecting_brings_no_old_value_back() {
    let node = Node::new();
    ["key", "other"].iter().for_each(|key| node.set(key, Value::str(b"old"), None));
    node.keyspace.chill_all().unwrap();
    node.reclaim();
    node.set("key", Value::str(b"new"), None);
    let new = node.value("key");
    node.keyspace.chill_all().unwrap();
    node.reclaim();
    assert!(node.tier().store().usage().moved > 0);
    assert_eq!(node.value("key"), new);
}

#[test]
fn whoever_frees_an_entry_gives_up_its_place() {
    type Free = fn(&Node);
    let ways: [Free; 6] = [
        |node| values().iter().for_each(|(key, _)| assert!(node.delete(key))),
        |node| values().iter().for_each(|(key, _)| node.set(key, Value::str(b"new"), None)),
        |node| {
            for (key, _) in values() {
                let hash = node.keyspace.hash(key.as_bytes());
                let mut guard = node.keyspace.lock_wait(Slot::of_key(key.as_bytes()));
                assert!(guard.db_mut(1).set_str(key.as_bytes(), hash, b"new", Expiry::Keep).is_none());
            }
        },
        |node| Slot::all().for_each(|slot| node.keyspace.lock_wait(slot).db_mut(1).clear()),
        |node| drop(node.keyspace.adopt(node.keyspace.beside(), &node.keyspace.gate().close())),
        |node| assert!(node.keyspace.warm_all().unwrap() > 0),
    ];
    for (i, free) in ways.iter().enumerate() {
        let node = Node::new();
        values().into_iter().for_each(|(key, value)| node.set(&key, value, None));
        node.keyspace.chill_all().unwrap();
        assert!(node.tier().keys() > 0 && node.is_balanced());
        free(&node);
        assert_eq!((node.tier().keys(), node.tier().store().usage().live), (0, 0), "way {i}");
    }
    let node = Node::new();
    let beside = node.keyspace.beside();
    let (key, hash) = (b"key", beside.hash(b"key"));
    beside.lock_wait(Slot::of_key(key)).db_mut(0).set_str(key, hash, b"value", Expiry::None);
    assert_eq!(beside.chill_all().unwrap().keys, 1);
    drop(beside);
    assert_eq!((node.tier().keys(), node.tier().store().usage().live), (0, 0), "a keyspace that is given up");
}

/// Keys that a snapshot has, with their values. `Err`: the key whose value cannot be read.
fn saved(node: &Node, meanwhile: impl FnOnce()) -> Result<Vec<(String, Vec<u8>)>, String> {
    let closed = node.keyspace.gate().close();
    let snapshot = node.keyspace.begin_snapshot(SnapshotOptions::default(), &closed).unwrap();
    drop(closed);
    meanwhile();
    let (mut writer, mut out) = (RdbWriter::new(*snapshot.format()), Vec::new());
    writer.header(&[], &mut out);
    loop {
        let is_walked = snapshot.is_walked();
        match snapshot.next_block() {
            Ok(Some(block)) => writer.records(block.db, &block.records, &mut out),
            Ok(None) if is_walked => break,
            Ok(None) => _ = snapshot.walk_next(&node.keyspace),
            Err(unreadable) => {
                node.keyspace.end_snapshot(&snapshot);
                return Err(String::from_utf8(unreadable.key.into()).unwrap());
            }
        }
    }
    assert_eq!(snapshot.queued_bytes(), 0);
    node.keyspace.end_snapshot(&snapshot);
    writer.finish(&mut out);
    let mut keys = Vec::new();
    load::<RdbError>(&mut &out[..], LoadOptions::default(), &mut |event| {
        if let Event::Key(record) = event {
            let mut value = Vec::new();
            write_value(&mut value, record.value.as_ref(), &Format::default());
            keys.push((String::from_utf8(record.key).unwrap(), value));
        }
        Ok(())
    })
    .unwrap();
    keys.sort();
    Ok(keys)
}

#[test]
fn a_snapshot_has_every_value_whatever_becomes_of_it() {
    let node = Node::new();
    values().into_iter().for_each(|(key, value)| node.set(&key, value, None));
    let expected = saved(&node, || {}).unwrap();
    node.keyspace.chill_all().unwrap();
    assert!(saved(&node, || {}).unwrap() == expected);
    let all = saved(&node, || {
        node.set("new", Value::str(b"new"), None);
        values().iter().for_each(|(key, _)| assert!(node.delete(key)));
        node.keyspace.chill_all().unwrap();
        // Were it not for the snapshot, the room would be given back.
        node.reclaim();
    });
    assert!(all.unwrap() == expected && node.is_balanced());
}

#[test]
fn what_cannot_be_read_is_said_and_never_left_out() {
    let node = Node::new();
    node.set("key", Value::str(b"a value that is long enough"), None);
    node.keyspace.chill_all().unwrap();
    let file = node.disk.list("").unwrap().into_iter().find(|name| name != "lock").unwrap();
    node.disk.truncate(&file, 20).unwrap();
    assert_eq!(node.value("key"), None);
    assert_eq!(saved(&node, || {}), Err("key".into()));
    assert!(node.keyspace.warm_all().is_err() && !node.head("key").5);
    node.set("key", Value::str(b"another"), None);
    assert_eq!(saved(&node, || {}).unwrap().len(), 1);
}

#[test]
fn what_is_written_again_is_found_at_its_new_place() {
    let node = Node::new();
    let text = |i: usize| format!("{i} ").repeat(2000);
    (0..100).for_each(|i| node.set(&format!("key {i}"), Value::str(text(i).as_bytes()), None));
    node.keyspace.chill_all().unwrap();
    (0..100).filter(|i| i % 3 > 0).for_each(|i| assert!(node.delete(&format!("key {i}"))));
    let before: Vec<_> = (0..100).step_by(3).map(|i| node.value(&format!("key {i}"))).collect();
    let disk = node.tier().store().usage().disk;
    node.reclaim();
    assert!(node.tier().store().usage().disk < disk / 2 && node.is_balanced());
    assert!((0..100).step_by(3).map(|i| node.value(&format!("key {i}"))).eq(before));
}

#[test]
fn a_copy_replaces_a_lost_value_only_if_the_key_has_had_no_other() {
    let node = Node::new();
    let lose = |value: &[u8]| {
        node.set("k", Value::str(value), Some(5000));
        let copy = node.value("k").unwrap();
        node.keyspace.chill_all().unwrap();
        node.disk.set_faults(|faults| faults.failing_reads = 2);
        assert_eq!(node.value("k"), None);
        copy
    };
    let loss = || node.keyspace.losses().pop().unwrap();
    let (old, first) = (lose(b"old"), loss());
    let new = lose(b"new");
    assert!(!node.keyspace.repair(&first, &old), "it was set since");
    let second = loss();
    (0..2).for_each(|_| node.keyspace.swap_dbs(0, 1, &node.keyspace.gate().close()));
    assert!(!node.keyspace.repair(&second, &old), "a replica may have looked between the swaps");
    assert!(!node.keyspace.repair(&loss(), b"\x00\x04long") && !node.keyspace.repair(&loss(), b"\xff"));
    assert!(node.keyspace.repair(&loss(), &new));
    assert_eq!((node.value("k"), node.head("k").3, node.tier().has_losses()), (Some(new), Some(5000), false));
}

#[test]
fn the_collector_leaves_the_values_of_a_keyspace_beside() {
    let node = Node::new();
    let beside = Node { keyspace: node.keyspace.beside(), disk: node.disk.clone() };
    for (one, value) in [(&node, b"old"), (&beside, b"new")] {
        ["k", "gone"].iter().for_each(|key| one.set(key, Value::str(value), None));
        one.keyspace.chill_all().unwrap();
        one.delete("gone");
    }
    let new = beside.value("k");
    node.reclaim();
    drop(node.keyspace.adopt(beside.keyspace, &node.keyspace.gate().close()));
    node.reclaim();
    assert!(new.is_some() && node.value("k") == new && node.is_balanced());
}
