//! `router-upstream`: another server serves the clients of `router-port`, until this node takes its place.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tests::server::{free_port, redis_binary};
use tests::{Client, Server, Value, wait_for};

const PLAIN: &[&str] = &["--save", "", "--bind", "127.0.0.1"];

/// A server that is to be replaced, and Shoal in front of it, with its `router-port`.
fn pair() -> (Server, Server, u16) {
    let upstream = match redis_binary() {
        Some(binary) => Server::start_binary(binary, PLAIN),
        None => Server::start(PLAIN),
    };
    let server = Server::start(PLAIN);
    let (mut client, port) = (server.client(), free_port());
    client.ok(&format!("REPLICAOF 127.0.0.1 {}", upstream.port));
    client.ok(&format!("CONFIG SET router-upstream 127.0.0.1:{} router-port {port}", upstream.port));
    wait_for("the copy", || (client.info("master_link_status") == "up").then_some(()));
    (upstream, server, port)
}

fn client(port: u16) -> Client {
    Client::connect(port).expect("router-port listens")
}

/// Has the server hand its role to this node.
fn change_sides(upstream: &Server, server: &Server) {
    let (mut theirs, mut ours) = (upstream.client(), server.client());
    wait_for("an online replica", || theirs.text("INFO replication").contains("state=online").then_some(()));
    theirs.ok(&format!("FAILOVER TO 127.0.0.1 {}", server.port));
    wait_for("the change of sides", || (ours.info("role") == "master").then_some(()));
}

#[test]
fn clients_notice_nothing_when_sides_change() {
    let (upstream, server, port) = pair();
    let (is_over, written) = (AtomicBool::new(false), AtomicU64::new(0));
    client(port).ok("SET counter 0");
    assert_eq!(upstream.client().text("GET counter"), "0");
    let mut blocked = client(port);
    blocked.send(&["BLPOP", "queue", "0"]).expect("it is served");
    wait_for("a waiting client", || (upstream.client().info("blocked_clients") == "1").then_some(()));
    let mut subscriber = client(port);
    subscriber.ok("SUBSCRIBE news");
    let mut queued = client(port);
    queued.ok("SELECT 2");
    queued.ok("MULTI");
    queued.ok("SET in-transaction 1");
    std::thread::scope(|scope| {
        for name in 0..4 {
            let (is_over, written) = (&is_over, &written);
            scope.spawn(move || {
                let mut client = client(port);
                for i in 0i64.. {
                    client.ok("INCR counter");
                    assert_eq!(client.ok(&format!("RPUSH list:{name} {i}")), Value::Int(i + 1));
                    assert_eq!(client.text(&format!("LINDEX list:{name} -1")), i.to_string());
                    written.fetch_add(1, Ordering::Relaxed);
                    if is_over.load(Ordering::Relaxed) {
                        return;
                    }
                }
            });
        }
        let before = |count| (written.load(Ordering::Relaxed) > count).then_some(());
        wait_for("writes", || before(200));
        change_sides(&upstream, &server);
        let count = written.load(Ordering::Relaxed);
        wait_for("more writes", || before(count + 200));
        is_over.store(true, Ordering::Relaxed);
    });
    let mut direct = server.client();
    assert_eq!(direct.text("GET counter"), written.load(Ordering::Relaxed).to_string());
    assert_eq!(queued.ok("EXEC"), Value::Array(vec![Value::Simple("OK".into())]));
    direct.ok("SELECT 2");
    assert_eq!(direct.text("GET in-transaction"), "1");
    direct.ok("SELECT 0");
    direct.ok("RPUSH queue element");
    let element = blocked.receive().expect("it is served");
    assert_eq!(element, Value::Array(vec![Value::Bulk("queue".into()), Value::Bulk("element".into())]));
    wait_for("the subscription", || (direct.ok("PUBLISH news hello") == Value::Int(1)).then_some(()));
    let message = subscriber.receive().expect("it is served");
    assert_eq!(message.as_list().expect("a message")[2], Value::Bulk("hello".into()));
    // Who comes now is served here.
    assert_eq!(client(port).text("GET counter"), written.load(Ordering::Relaxed).to_string());
}

#[test]
fn what_this_node_would_answer_otherwise_is_found() {
    let (upstream, server, port) = pair();
    let (mut client, mut own) = (client(port), server.client());
    for i in 0..100 {
        client.ok(&format!("SET key:{i} {i}"));
        assert_eq!(client.text(&format!("GET key:{i}")), i.to_string());
    }
    wait_for("comparisons", || (own.info("mirror_same") == "100").then_some(()));
    own.ok("CONFIG SET replica-read-only no");
    own.ok("SET key:1 other");
    client.ok("GET key:1");
    wait_for("a difference", || (own.info("mirror_different") == "1").then_some(()));
    let found = own.ok("MIRROR DIFFS");
    let fields = found.as_list().and_then(|found| found[0].as_list()).expect("one difference");
    let texts = [7, 11, 13].map(|place| fields[place].as_text().expect("a text"));
    assert_eq!(texts, ["key:1", "\"other\"", "\"1\""]);
    assert_eq!(upstream.client().text("GET key:1"), "1");
}

#[test]
fn the_guards_of_this_node_hold_while_the_upstream_serves() {
    let (upstream, server, port) = pair();
    let mut admin = server.client();
    upstream.client().ok("ACL SETUSER u on >pw ~* +@all");
    admin.ok("ACL SETUSER u on >pw ~mine +@all");
    admin.ok("CONFIG SET requirepass secret maxclients 3");
    let mut first = client(port);
    let code = |reply: Value| format!("{reply:?}").split(['"', ' ']).nth(1).map(String::from);
    assert_eq!(code(first.call("GET mine")).as_deref(), Some("NOAUTH"));
    assert_eq!(code(first.call("AUTH u wrong")).as_deref(), Some("WRONGPASS"));
    for line in ["AUTH u pw", "SET mine 1", "MULTI", "SET mine 2"] {
        first.ok(line);
    }
    assert_eq!(code(first.call("SET other 1")).as_deref(), Some("NOPERM"));
    assert_eq!(code(first.call("EXEC")).as_deref(), Some("EXECABORT"));
    assert_eq!(first.text("GET mine"), "1");
    admin.ok("ACL SETUSER u -exec");
    for line in ["MULTI", "SET mine 3"] {
        first.ok(line);
    }
    assert_eq!(code(first.call("EXEC")).as_deref(), Some("EXECABORT"));
    assert_eq!(first.text("GET mine"), "1");
    let denials = ["auth", "key", "cmd"].map(|kind| admin.info(&format!("acl_access_denied_{kind}")));
    assert_eq!(denials, ["1"; 3]);
    let mut second = client(port);
    assert!(second.call("PING").is_error());
    assert_eq!(client(port).receive().ok(), Some(Value::Error("ERR max number of clients reached".into())));
    assert_eq!(admin.ok("CLIENT KILL USER u").as_int(), Some(1));
    assert!(first.receive().is_err());
}

#[test]
fn a_transaction_that_has_failed_stays_so_when_sides_change() {
    let (upstream, server, port) = pair();
    let (mut ended, mut open) = (client(port), client(port));
    for client in [&mut ended, &mut open] {
        ["MULTI", "SET a 1"].iter().for_each(|line| _ = client.ok(line));
        assert!(client.call("GET").is_error());
    }
    assert!(ended.call("EXEC").is_error());
    change_sides(&upstream, &server);
    assert!(open.call("EXEC").is_error());
    assert_eq!(ended.ok("GET a"), Value::Null);
}
