//! Pops at the router lose no element, and keep the order of keys and of clients. The keys `b`, `c` and `a` are at the nodes 0, 1 and 2.

use crate::one_server::Routers;
use crate::router_order::{pipeline, routers, send};
use tests::Cluster;

#[test]
fn a_client_takes_nothing_after_it_was_killed_or_unblocked() {
    let routers = routers();
    for (round, verb) in (0..24).zip(["KILL ID", "UNBLOCK"].into_iter().cycle()) {
        let (mut waiting, mut operator) = (routers.client(0), routers.client(round % 3));
        let id = waiting.run("CLIENT ID");
        send(&mut waiting, if round < 12 { "BLPOP a 0;" } else { "BLPOP c a 0;" });
        routers.count_blocked(2, "1");
        assert_eq!(pipeline(&mut operator, &format!("CLIENT {verb} {id}; RPUSH a job;")), ["1", "1"]);
        assert_eq!(waiting.receive().ok(), (verb == "UNBLOCK").then_some(tests::Value::Null));
        assert_eq!(operator.run("LPOP a"), "job");
        routers.count_blocked(2, "0");
    }
}

#[test]
fn a_client_that_leaves_during_a_pause_takes_nothing() {
    let routers = routers();
    let mut operator = routers.nodes[0].client();
    pipeline(&mut routers.client(0), "RPUSH a job; RPUSH b job;");
    operator.ok("CLIENT PAUSE 600000 WRITE");
    for pop in ["LPOP a;", "LPOP b;", "BLPOP c a 0;", "MULTI; LPOP a; EXEC;"] {
        let mut client = routers.client(0);
        send(&mut client, pop);
        routers.count_blocked(0, "1");
        drop(client);
        routers.count_blocked(0, "0");
    }
    operator.ok("CLIENT UNPAUSE");
    assert_eq!(routers.client(0).run("EXISTS a b"), "2");
}

#[test]
fn a_pop_sees_all_its_keys_at_one_moment() {
    let routers = routers();
    let (mut mover, mut popper) = (routers.client(1), routers.client(0));
    mover.ok("CONFIG SET router-gather-slots 0");
    mover.ok("RPUSH a job job job job job");
    for _ in 0..40 {
        send(&mut mover, "RPUSH c job job job job job; DEL a; RPUSH a job job job job job; DEL c;");
        for reply in pipeline(&mut popper, "LMPOP 3 b c a LEFT; LMPOP 3 a b c LEFT;") {
            assert!(reply.ends_with("job"), "{reply}");
        }
        (0..4).for_each(|_| _ = mover.receive_text());
    }
    pipeline(&mut mover, "FLUSHALL; RPUSH {a}late 3; RPUSH c 2; RPUSH {b}second 1;");
    let pops = pipeline(&mut popper, &"BLPOP a {b}second b c {a}late 0.01;".repeat(4));
    assert_eq!(pops, ["{b}second 1", "c 2", "{a}late 3", "(nil)"]);
}

#[test]
fn a_client_that_waits_at_several_shards_has_its_turn_and_passes_it_on() {
    let routers = routers();
    let (mut first, mut second, mut owner) =
        (routers.client(0), routers.client(1), routers.nodes[2].client());
    send(&mut first, "BLPOP c a 0;");
    routers.count_blocked(2, "1");
    send(&mut second, "BLPOP a 0;");
    routers.count_blocked(2, "2");
    routers.nodes[0].server.freeze();
    owner.ok("RPUSH a job");
    assert_eq!(second.receive_text(), "a job");
    assert!(owner.info("cmdstat_blpop").starts_with("calls=2,"), "it has run again when the turn was over");
    routers.nodes[0].server.signal(libc::SIGCONT);
    owner.ok("RPUSH a next");
    assert_eq!(first.receive_text(), "a next");
}

#[test]
fn blocked_clients_follow_their_keys_into_a_slot_that_moves_key_by_key() {
    let routers = routers();
    let (source, target) = (&routers.nodes[2], &routers.nodes[1]);
    let (mut one, mut several) = (routers.client(0), routers.client(2));
    send(&mut one, "BLPOP a 0;");
    send(&mut several, "BLPOP {a}x {a}y 0;");
    routers.count_blocked(2, "2");
    target.client().ok(&format!("CLUSTER SETSLOT 15495 IMPORTING {}", source.id));
    source.client().ok(&format!("CLUSTER SETSLOT 15495 MIGRATING {}", target.id));
    pipeline(&mut routers.client(0), "RPUSH a 1; RPUSH {a}y 2;");
    assert_eq!([one.receive_text(), several.receive_text()], ["a 1", "{a}y 2"]);
}

#[test]
fn a_limited_user_pops_from_several_shards() {
    let routers = Routers::of(Cluster::new().shards(3).args(&[
        "--durability",
        "in-sync",
        "--cluster-node-timeout",
        "60000",
    ]));
    for node in &routers.nodes {
        node.client().ok("ACL SETUSER worker on nopass ~a ~c +brpop");
    }
    let mut worker = routers.client(0);
    worker.ok("AUTH worker any");
    send(&mut worker, "BRPOP c a 0;");
    routers.client(1).ok("RPUSH a job");
    assert_eq!(worker.receive_text(), "a job");
}

#[test]
fn a_pop_needs_no_shard_behind_the_key_that_it_takes_from() {
    let routers = routers();
    routers.client(0).ok("RPUSH c job");
    routers.nodes[2].server.freeze();
    assert_eq!(routers.client(0).run("BLPOP b c a 0"), "c job");
}

#[test]
fn a_blocked_client_takes_nothing_once_its_shared_user_has_lost_the_right() {
    let routers = routers();
    let mut operator = routers.client(1);
    operator.ok("CONFIG SET cluster-share-users-and-functions yes");
    for change in ["ACL DELUSER worker", "ACL SETUSER worker resetkeys"].repeat(5) {
        operator.ok("ACL SETUSER worker on nopass ~a +blpop");
        let mut worker = routers.client(0);
        worker.ok("AUTH worker any");
        send(&mut worker, "BLPOP a 0;");
        routers.count_blocked(2, "1");
        assert_eq!(pipeline(&mut operator, &format!("{change}; RPUSH a job; LPOP a;"))[1..], ["1", "job"]);
        assert!(worker.receive().ok().is_none_or(|reply| reply.is_error()));
    }
}

#[test]
fn a_blocked_client_takes_nothing_once_its_user_has_lost_the_right() {
    let routers = routers();
    let mut producer = routers.client(2);
    // At the client's node, at the owner, and where both are one.
    for (at, changed_at) in [(0, 0), (1, 2), (2, 2)] {
        for change in ["ACL DELUSER worker", "ACL SETUSER worker resetkeys"].repeat(5) {
            for node in &routers.nodes {
                node.client().ok("ACL SETUSER worker on nopass ~a +blpop");
            }
            let mut worker = routers.client(at);
            worker.ok("AUTH worker any");
            send(&mut worker, "BLPOP a 0;");
            routers.count_blocked(2, "1");
            routers.nodes[changed_at].client().ok(change);
            assert_eq!(pipeline(&mut producer, "RPUSH a job; LPOP a;"), ["1", "job"]);
            assert!(worker.receive().ok().is_none_or(|reply| reply.is_error()));
        }
    }
}

#[test]
fn a_wait_that_follows_its_slot_has_only_the_rest_of_its_time() {
    let routers = routers();
    let (mut monitor, mut worker) = (routers.nodes[1].client(), routers.client(2));
    monitor.ok("MONITOR");
    send(&mut worker, "BLPOP a 1000;");
    routers.count_blocked(2, "1");
    routers.nodes[2]
        .client()
        .ok(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 15495 15495 NODE {}", routers.nodes[1].id));
    let line = std::iter::repeat_with(|| monitor.receive_text()).find(|line| line.contains("BLPOP")).unwrap();
    assert!(line.contains(r#""a" "9"#), "{line}");
}

#[test]
fn unblocking_a_client_leaves_the_transaction_of_its_command_alone() {
    let routers = routers();
    let (mut worker, owner) = (routers.client(0), &routers.nodes[1].server);
    let id = worker.run("CLIENT ID");
    worker.ok("LMOVE c a LEFT LEFT");
    // The first try for a hold is under way when the client is unblocked, and finds the owner busy.
    owner.run("CLIENT PAUSE 600000 WRITE");
    owner.freeze();
    send(&mut worker, "BLMOVE c a LEFT LEFT 0;");
    routers.count_blocked(0, "1");
    routers.client(0).ok(&format!("CLIENT UNBLOCK {id}"));
    owner.signal(libc::SIGCONT);
    owner.run("CLIENT UNPAUSE");
    assert_eq!(worker.receive_text(), "(nil)");
}

#[test]
fn a_transaction_that_takes_a_right_away_pushes_nothing_to_that_user() {
    let routers = routers();
    let mut operator = routers.client(2);
    routers.client(0).ok("ACL SETUSER worker on nopass ~a +blpop");
    for at in [0, 2] {
        operator.ok("ACL SETUSER worker on nopass ~a +blpop");
        let mut worker = routers.client(at);
        worker.ok("AUTH worker any");
        send(&mut worker, "BLPOP a 0;");
        routers.count_blocked(2, "1");
        pipeline(&mut operator, "MULTI; ACL SETUSER worker resetkeys; RPUSH a secret; EXEC;");
        assert!(worker.receive_text().contains("NOPERM"));
        assert_eq!(operator.run("LPOP a"), "secret");
    }
}

#[test]
fn a_user_that_is_switched_off_keeps_its_connections() {
    let routers = routers();
    let set = |rules: &str| {
        for node in &routers.nodes {
            node.client().ok(&format!("ACL SETUSER worker {rules}"));
        }
    };
    set("on nopass ~* +@all");
    let mut worker = routers.client(0);
    worker.ok("AUTH worker any");
    set("off");
    assert_eq!(pipeline(&mut worker, "RPUSH a job; MSET b 1 c 2; BLPOP d a 0;"), ["1", "OK", "a job"]);
}
