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
