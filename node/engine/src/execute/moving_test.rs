//! Commands at a node of a cluster, above all on slots that are on their way from one primary to another.

use super::session::Face;
use crate::keys::SLOT_COPIED;
use crate::settings::EvictionPolicy;
use crate::testing::Runner;
use crate::{Error, Session};
use proto::view::{NodeView, SlotHint};
use proto::{ClusterView, Epoch, NodeId, Slot, SlotRange};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

const ME: NodeId = NodeId([1; 20]);
const OTHER: NodeId = NodeId([2; 20]);

/// Another primary has the slots of `foreign`, and this one all others. The slot of `leaving` goes there key by key.
fn set_owners(r: &mut Runner, foreign: &[&str], leaving: Option<&str>) {
    let slot_of = |key: &&str| Slot::of_key(key.as_bytes());
    let foreign: Vec<Slot> = foreign.iter().map(slot_of).collect();
    let node = |id, is_mine: bool| {
        let slots = SlotRange::compact(Slot::all().filter(|slot| foreign.contains(slot) != is_mine));
        NodeView { ip: "10.0.0.2".into(), port: 7000, ..NodeView::primary(id, slots) }
    };
    let mut view = ClusterView::new(Epoch(1), ME, vec![node(ME, true), node(OTHER, false)]);
    view.is_ok = true;
    let hint = |slot| SlotHint { slot, from: ME, to: OTHER, is_importing: true, is_migrating: true };
    view.hints.extend(leaving.as_ref().map(slot_of).map(hint));
    r.cluster = Some(Arc::new(view));
    r.status.has_lease = true;
}

#[test]
fn only_its_source_removes_keys_and_fields_of_a_slot_that_arrives() {
    let (mut r, mut source) = (Runner::hot(), Session::new(2));
    source.importing = Some(Arc::new(AtomicBool::new(true)));
    set_owners(&mut r, &["a"], None);
    let (past, late) = (r.now_ms - 1, r.now_ms + 10_000);
    for line in [
        format!("SET a 100 PXAT {past}"),
        "HSET {a}h f v".into(),
        format!("HPEXPIREAT {{a}}h {past} FIELDS 1 f"),
    ] {
        r.run_as(&mut source, &line);
    }
    assert_eq!((r.run("SCAN 0 MATCH a"), r.expire_cycle()), ("*2\r\n$1\r\n0\r\n*0\r\n".into(), 0));
    (r.settings.maxmemory, r.settings.maxmemory_policy) = (1, EvictionPolicy::AllKeysLru);
    assert_eq!(r.make_room(), Err(Error::Oom));
    r.settings.maxmemory = 0;
    for line in [format!("PEXPIREAT a {late}"), "INCR a".into(), "HPERSIST {a}h FIELDS 1 f".into()] {
        r.run_as(&mut source, &line);
    }
    set_owners(&mut r, &[], None);
    assert_eq!([r.run("GET a"), r.run("HGET {a}h f")], ["$3\r\n101\r\n", "$1\r\nv\r\n"]);
    r.now_ms = late;
    assert_eq!(r.expire_cycle(), 1);
}

#[test]
fn a_transaction_in_a_slot_that_moves_by_keys_runs_whole_or_not_at_all() {
    let mut r = Runner::hot();
    r.run("SET {bank}alice 100");
    set_owners(&mut r, &[], Some("bank"));
    let reply = r.all(&["MULTI", "DECRBY {bank}alice 30", "INCRBY {bank}bob 30", "EXEC"]);
    assert!(reply.starts_with("-TRYAGAIN "), "{reply}");
    let reply = r.all(&["MULTI", "INCR {bank}bob", "INCR {bank}carol", "EXEC"]);
    assert!(reply.starts_with("-ASK "), "{reply}");
    let reply = r.all(&["MULTI", "GETDEL {bank}alice", "SET {bank}alice 1", "EXEC"]);
    assert_eq!(reply, "*2\r\n$3\r\n100\r\n+OK\r\n");
}

#[test]
fn a_script_may_make_a_key_again_that_it_has_deleted_in_a_slot_that_moves_by_keys() {
    let mut r = Runner::hot();
    r.run("SET {bank}alice 100");
    set_owners(&mut r, &[], Some("bank"));
    let again = r#"EVAL "redis.call('del', KEYS[1]) return redis.call('incr', KEYS[1])" 1 {bank}alice"#;
    assert_eq!(r.run(again), ":1\r\n");
    let other = r.run(r#"EVAL "return redis.call('incr', '{bank}bob')" 1 {bank}alice"#);
    assert!(other.contains("non local key"), "{other}");
}

#[test]
fn no_undeclared_key_is_taken_for_missing_in_a_slot_that_moves_by_keys() {
    let mut r = Runner::hot();
    r.run("RPUSH {bank}names alice");
    set_owners(&mut r, &["bank"], None);
    let hint =
        SlotHint { slot: Slot::of_key(b"bank"), from: OTHER, to: ME, is_importing: true, is_migrating: true };
    Arc::get_mut(r.cluster.as_mut().unwrap()).unwrap().hints.push(hint);
    let mut run = |face, line: &str| {
        let mut client = Session::new(2);
        (client.face, client.is_asking) = (face, true);
        r.run_as(&mut client, line)
    };
    let undeclared = r#"EVAL "return redis.call('incr', ARGV[1])" 1 {bank}names {bank}bob"#;
    assert!(run(Face::Cluster, undeclared).contains("non local key"));
    assert!(run(Face::OneServer, undeclared).starts_with("-TRYAGAIN "));
    assert!(run(Face::OneServer, "SORT {bank}names ALPHA GET {bank}*").starts_with("-TRYAGAIN "));
    assert_eq!(run(Face::OneServer, r#"EVAL "return redis.call('incr', KEYS[1])" 1 {bank}carol"#), ":1\r\n");
}

#[test]
fn a_watch_is_broken_when_its_slot_has_been_away() {
    let mut r = Runner::hot();
    for (version, foreign) in (1..).zip([&[][..], &["a"], &[]]) {
        let before = r.cluster.take();
        set_owners(&mut r, foreign, None);
        let mut view = Arc::into_inner(r.cluster.take().unwrap()).unwrap();
        view.epoch = Epoch(version);
        r.cluster = Some(Arc::new(view.after(before.as_deref())));
        if version == 1 {
            r.run("WATCH a");
        }
    }
    assert_eq!(r.all(&["MULTI", "SET a 1", "EXEC"]), "*-1\r\n");
    assert_eq!(r.all(&["WATCH a", "MULTI", "SET a 1", "EXEC"]), "*1\r\n+OK\r\n");
}

#[test]
fn no_key_is_made_in_another_database_of_a_slot_that_moves_by_keys() {
    let mut r = Runner::hot();
    r.run("SET k 1");
    set_owners(&mut r, &[], Some("k"));
    for lines in [&["MOVE k 1"][..], &["COPY k k DB 1"], &["MULTI", "MOVE k 1", "EXEC"]] {
        assert!(r.all(lines).starts_with("-TRYAGAIN "), "{lines:?}");
    }
    let script = r.run(r#"EVAL "return redis.call('move', KEYS[1], 1)" 1 k"#);
    assert!(script.contains("non local key"), "{script}");
    assert_eq!(r.engine.keyspace.len(1), 0);
}

#[test]
fn a_waiter_is_asked_again_when_one_of_its_slots_has_left_or_is_copied() {
    let changes: [fn(&mut Runner); 3] = [
        |r| set_owners(r, &["working"], None),
        |r| set_owners(r, &[], Some("working")),
        |r| r.engine.keyspace.lock_wait(Slot::of_key(b"working")).state_mut().flags |= SLOT_COPIED,
    ];
    for change in changes {
        let (mut r, mut waiter) = (Runner::hot(), Session::new(2));
        waiter.face = Face::Hop;
        set_owners(&mut r, &[], None);
        assert_eq!(r.run_as(&mut waiter, "BLMOVE jobs working LEFT RIGHT 0"), "blocked");
        change(&mut r);
        assert_eq!(r.all(&["RPUSH jobs job", "LLEN jobs"]), ":1\r\n");
        assert_eq!(*r.letters.0.lock().unwrap(), [(2, "retry".into())]);
    }
}

#[test]
fn an_index_forgets_the_keys_of_a_slot_that_has_left() {
    let mut r = Runner::hot();
    r.all(&["FT.CREATE docs SCHEMA n NUMERIC", "HSET a n 1", "HSET b n 2", "FT.SEARCH docs *"]);
    assert_eq!(crate::keys::slot_delete::delete_keys(&r.engine, Slot::of_key(b"a"), 10), 1);
    assert_eq!(r.run("FT.SEARCH docs * NOCONTENT"), "*2\r\n:1\r\n$1\r\nb\r\n");
}

#[test]
fn a_replica_of_a_cluster_changes_no_function_by_itself() {
    let mut r = Runner::hot();
    set_owners(&mut r, &[], None);
    (r.status.is_replica, r.status.is_link_up) = (true, true);
    for line in ["FUNCTION FLUSH", "FUNCTION DELETE library", "FUNCTION LOAD text"] {
        assert!(r.run(line).starts_with("-READONLY "), "{line}");
    }
    assert_eq!(r.run("SCRIPT FLUSH"), "+OK\r\n");
}
