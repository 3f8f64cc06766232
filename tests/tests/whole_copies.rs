//! A slot that moves and a snapshot that is saved have every key, whatever the sizes of the values.

use crate::router::Cluster;
use proto::Slot;
use tests::cluster_node::ClusterNode;
use tests::{Client, Server, Value, wait_for};

/// Bytes that do not compress.
fn noise(seed: u64, len: usize) -> Vec<u8> {
    let next = |state: &u64| Some(state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
    std::iter::successors(Some(seed), next).skip(2).map(|state| (state >> 56) as u8).take(len).collect()
}

fn call(client: &mut Client, args: &[&[u8]]) -> Value {
    // On a busy machine a lease may come late.
    wait_for("a reply that is no error", || client.try_call(args).ok().filter(|reply| !reply.is_error()))
}

/// Begins to move the slot of a key.
fn begin_move(key: &str, source: &ClusterNode, target: &ClusterNode) {
    let slot = Slot::of_key(key.as_bytes());
    let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", target.id);
    wait_for("the move to begin", || (!source.client().call(&line).is_error()).then_some(()));
}

/// Waits until a node owns the slot of a key.
fn wait_for_owner(key: &str, node: &ClusterNode) {
    let mut client = node.client();
    wait_for("the new owner", || (!client.call(&format!("EXISTS {key}")).is_error()).then_some(()));
}

#[test]
fn a_slot_moves_with_a_large_value_at_its_end() {
    let cluster = Cluster::start();
    let (source, target, photo) = (&cluster.nodes[0], &cluster.nodes[1], noise(1, 300_000));
    call(&mut source.client(), &[b"SET", b"b", &photo]);
    begin_move("b", source, target);
    wait_for_owner("b", target);
    assert!(call(&mut target.client(), &[b"GET", b"b"]).as_bytes() == Some(&photo));
}

/// Values on flash and three large lists, then `save`, and a start from what that has written.
fn restarts_with_cold_and_large_values(more: &[&str], save: impl Fn(&mut Client)) {
    let args = [&["--maxmemory", "64mb", "--cold-dir", "flash", "--cold-from", "1"], more].concat();
    let mut server = Server::start(&args);
    let mut client = server.client();
    for number in 0..1000 {
        call(&mut client, &[b"SET", format!("session:{number}").as_bytes(), &noise(number, 1000)]);
    }
    let elements = noise(0, 1_600_000);
    for key in ["log:0", "log:1", "log:2"] {
        let head = [&b"RPUSH"[..], key.as_bytes()];
        call(&mut client, &head.into_iter().chain(elements.chunks(200)).collect::<Vec<_>>());
    }
    wait_for("values on flash", || (client.info("cold_keys") == "1000").then_some(()));
    save(&mut client);
    client.send(&["SHUTDOWN"]).unwrap();
    assert!(server.wait().success());
    server.restart(&args);
    let mut client = server.client();
    assert_eq!((client.ok("DBSIZE"), client.ok("LLEN log:1")), (Value::Int(1003), Value::Int(8000)));
    assert!(client.ok("GET session:7").as_bytes() == Some(&noise(7, 1000)));
}

#[test]
fn the_last_save_has_large_values_beside_those_on_flash() {
    restarts_with_cold_and_large_values(&["--save", "3600 1"], |_| {});
}

#[test]
fn a_thin_base_has_large_values_beside_those_on_flash() {
    restarts_with_cold_and_large_values(
        &["--save", "", "--appendonly", "yes", "--cold-base", "thin"],
        |client| {
            client.ok("BGREWRITEAOF");
            let is_done = |client: &mut Client| {
                ["aof_rewrite_scheduled", "aof_rewrite_in_progress"]
                    .iter()
                    .all(|field| client.info(field) == "0")
            };
            wait_for("the rewrite", || is_done(client).then_some(()));
        },
    );
}

/// A field of the last slot migration that a node has seen.
fn of_last_move(node: &ClusterNode, name: &str) -> Option<String> {
    let moves = node.client().ok("CLUSTER GETSLOTMIGRATIONS");
    let fields = moves.as_list()?.last()?.as_list()?;
    let place = fields.iter().position(|field| field.as_text() == Some(name))?;
    fields[place + 1].as_text().map(String::from)
}

#[test]
fn a_slot_gets_no_new_owner_that_has_lost_keys_of_it() {
    let cluster = Cluster::start();
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    call(&mut source.client(), &[b"MSET", b"b", b"1", b"{b}2", b"2"]);
    // While MIGRATE waits for this server, which does not answer, the slot is copied but not handed over.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut mover = source.client();
    mover
        .send(&["MIGRATE", "127.0.0.1", &silent.local_addr().unwrap().port().to_string(), "b", "0", "60000"])
        .unwrap();
    let link = silent.accept().unwrap();
    begin_move("b", source, target);
    let mut client = target.client();
    wait_for("the copy", || (client.ok("DBSIZE") == Value::Int(2)).then_some(()));
    call(&mut client, &[b"FLUSHALL"]);
    drop((link, silent));
    assert!(mover.receive().unwrap().is_error());
    wait_for("the move", || (of_last_move(source, "state")? == "success").then_some(()));
    assert!(source.server.log().contains("The slots have 2 keys at the source and 0 at the target"));
    wait_for_owner("b", target);
    assert_eq!(call(&mut client, &[b"EXISTS", b"b", b"{b}2"]), Value::Int(2));
}

#[test]
fn a_refused_transaction_of_the_router_ends_its_watch() {
    let cluster = Cluster::start();
    let (mut client, mut other) = (cluster.client(), cluster.client());
    for refused in ["SCAN 0", "NO-SUCH-COMMAND"] {
        client.ok("WATCH c");
        client.ok("MULTI");
        client.call(refused);
        assert!(client.call("EXEC").is_error());
        other.ok("SET c changed");
        ["MULTI", "GET c"].iter().for_each(|line| drop(client.ok(line)));
        assert_eq!(client.ok("EXEC"), Value::Array(vec![Value::Bulk("changed".into())]));
    }
}
