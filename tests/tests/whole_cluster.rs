//! Commands without keys at `router-port`: what concerns data is about the whole cluster.

use crate::one_server::Routers;
use tests::cluster_node::ClusterNode;
use tests::{Client, Cluster, eventually};

#[test]
fn info_counts_the_keys_of_all_shards_or_none() {
    let routers = Routers::of(Cluster::new().shards(3).args(&["--cluster-databases", "4"]));
    let mut client = routers.client(0);
    ["MSET a 1 b 1", "SELECT 3", "SET c 1"].iter().for_each(|line| _ = client.ok(line));
    let fields = "expires=0,avg_ttl=0,subexpiry=0";
    assert_eq!(
        client.text("INFO keyspace"),
        format!("# Keyspace\r\ndb0:keys=2,{fields}\r\ndb3:keys=1,{fields}\r\n")
    );
    routers.nodes[2].server.freeze();
    let info = client.text("INFO");
    assert!(
        info.contains("\r\n\r\n# Modules") && !info.contains("Keyspace") && !info.contains("db0:"),
        "{info}"
    );
    assert!(client.run("INFO keyspace").starts_with("CLUSTERDOWN"));
}

#[test]
fn a_directive_about_data_holds_at_all_nodes_also_at_later_ones() {
    let mut routers = Routers::start();
    let mut client = routers.client(1);
    client.ok("CONFIG SET maxmemory-policy allkeys-lfu appendonly yes timeout 100");
    let values = |node: &ClusterNode| {
        ["maxmemory-policy", "appendonly", "timeout"]
            .map(|name| node.client().run(&format!("CONFIG GET {name}")))
    };
    let expected = ["maxmemory-policy allkeys-lfu", "appendonly yes", "timeout 0"];
    assert_eq!(values(&routers.nodes[2]), expected);
    let new = ClusterNode::start("");
    routers.nodes[0].meet(&new);
    eventually("the new node has them", || values(&new) == expected);

    // A node that starts again loads its append-only file, although its own configuration does not say so.
    eventually("the file is written", || {
        routers.nodes[2].server.info("aof_rewrite_in_progress") == "0"
            && routers.nodes[2].server.info("aof_rewrites") == "1"
    });
    client.ok("SET a kept");
    eventually("the write is on the disk", || client.run("WAITAOF 1 0 100") == "1 0");
    routers.nodes[2].server.kill();
    routers.nodes[2].start_again();
    eventually("the key is back", || client.run("GET a") == "kept");

    routers.nodes[0].insist("CLUSTER CONFIG UNSET maxmemory-policy");
    routers.nodes[0].client().ok("CONFIG SET maxmemory-policy noeviction");
    assert_eq!(routers.nodes[0].client().run("CLUSTER CONFIG GET *"), "appendonly yes");
}

#[test]
fn a_pause_holds_up_the_writes_of_all_shards_and_no_read() {
    let routers = Routers::start();
    let (mut operator, mut writer, mut reader) = (routers.client(0), routers.client(1), routers.client(1));
    operator.ok("CLIENT PAUSE 600000 WRITE");
    writer.send(&["SET", "a", "1"]).expect("sent");
    routers.count_blocked(1, "1");
    let mut direct = routers.nodes[2].client();
    direct.send(&["SET", "a", "2"]).expect("sent");
    routers.count_blocked(2, "1");
    assert_eq!(reader.run("EXISTS a"), "0");
    reader.ok("CLIENT UNPAUSE");
    assert_eq!([writer.receive_text(), direct.receive_text()], ["OK", "OK"]);
}

#[test]
fn an_index_is_at_all_routers_when_it_is_created_and_goes_with_flushall() {
    let routers = Routers::of(Cluster::new().shards(3).args(&["--cluster-node-timeout", "15000"]));
    let mut clients = [0, 1, 2].map(|node| routers.client(node));
    for round in 0..12 {
        clients[round % 3].ok("FT.CREATE shop SCHEMA t TEXT");
        assert_eq!(clients.each_mut().map(|client| client.run("FT.SEARCH shop *")), ["0"; 3]);
        clients[(round + 1) % 3].ok("FLUSHALL");
        assert_eq!(clients.each_mut().map(|client| client.run("FT._LIST")), [""; 3]);
    }
}

#[test]
fn a_query_by_labels_has_the_rights_that_both_nodes_give() {
    let routers = Routers::start();
    routers.client(0).ok("TS.ADD a 1 4711 LABELS kind pay");
    routers.nodes.iter().for_each(|node| _ = node.client().ok("ACL SETUSER app on >secret ~* +@read"));
    routers.nodes[0].client().ok("ACL SETUSER app resetkeys ~mine:*");
    let found = [0, 1].map(|node| {
        let mut client = routers.client(node);
        client.ok("AUTH app secret");
        client.run("TS.MRANGE - + FILTER kind=pay").contains("4711")
    });
    assert_eq!(found, [false, true]);
}

#[test]
fn slots_do_not_move_to_a_node_with_other_code() {
    let nodes = Cluster::new().witnesses(1).start();
    let load = |node: &ClusterNode, name: &str, price: u32| {
        let code =
            format!("#!lua name={name}\nredis.register_function('price', function() return {price} end)");
        assert!(!node.client().try_call(&["FUNCTION", "LOAD", &code]).expect("it serves").is_error());
    };
    load(&nodes[0], "shop", 2);
    for (name, reason) in [("old", "cannot load library shop"), ("shop", "another version of library shop")] {
        nodes[1].client().ok("FUNCTION FLUSH");
        load(&nodes[1], name, 1);
        nodes[0].insist(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 9 NODE {}", nodes[1].id));
        eventually("the move fails", || nodes[0].client().run("CLUSTER GETSLOTMIGRATIONS").contains(reason));
        nodes[0].client().call("CLUSTER CANCELSLOTMIGRATIONS");
    }
    assert!(nodes[0].owns(proto::Slot::default()));
}

#[test]
fn a_node_that_joins_with_its_slots_brings_its_indexes() {
    let (old, [one, other]) = (Cluster::new().start().remove(0), [""; 2].map(ClusterNode::start));
    old.client().ok("FT.CREATE shop SCHEMA t TEXT");
    old.client().ok("HSET doc t wolf");
    one.meet(&other);
    [&one, &other].iter().for_each(|node| node.waits_for("cluster_known_nodes", "2"));
    one.meet(&old);
    eventually("all have it", || other.client().run("FT.SEARCH shop wolf NOCONTENT") == "1 doc");
}

#[test]
fn a_reader_of_new_entries_is_disconnected_when_its_primary_fails() {
    let mut nodes = Cluster::new().shards(2).replicas(1).start();
    let port = nodes[0].open_router();
    let [mut from_now, mut from_an_id] =
        [port; 2].map(|port| Client::connect(port).expect("the router listens"));
    from_now.send(&["XREAD", "BLOCK", "0", "STREAMS", "a", "$"]).expect("sent");
    from_an_id.send(&["XREAD", "BLOCK", "0", "STREAMS", "a", "0"]).expect("sent");
    eventually("both wait", || nodes[1].server.info("blocked_clients") == "2");
    nodes[1].server.kill();
    assert!(from_now.receive().is_err());
    nodes[3].insist("XADD a 1-1 f v");
    assert_eq!(from_an_id.receive_text(), "a 1-1 f v");
}

#[test]
fn info_counts_the_bytes_of_routed_answers_and_of_those_that_end_a_wait() {
    let routers = Routers::start();
    let (mut client, mut waiter) = (routers.client(0), routers.client(0));
    client.ok(&format!("SET a {}", "v".repeat(300_000)));
    client.run("GET a");
    waiter.send(&["BLPOP", "b", "0"]).expect("the server reads");
    eventually("it waits", || client.info("blocked_clients") == "1");
    client.ok(&format!("RPUSH b {}", "v".repeat(10_000_000)));
    waiter.receive_text();
    let sent: u64 = client.info("total_net_output_bytes").parse().expect("a number");
    assert!((10_300_000..20_000_000).contains(&sent), "{sent}");
}

#[test]
fn a_change_that_a_serving_primary_has_not_confirmed_is_not_ok() {
    let routers = Routers::of(Cluster::new().shards(3).args(&[
        "--cluster-node-timeout",
        "15000",
        "--router-hold",
        "500",
    ]));
    let mut client = routers.client(0);
    routers.nodes[2].server.freeze();
    for line in ["FT.CREATE index SCHEMA name TEXT", "CONFIG SET maxmemory-policy allkeys-lru"] {
        let reply = client.run(line);
        assert!(
            reply.contains(&format!("the primary {} has not confirmed it", routers.nodes[2].id)),
            "{reply}"
        );
    }
    routers.nodes[2].server.signal(libc::SIGCONT);
    eventually("it has the index", || routers.client(2).run("FT._LIST") == "index");
}

#[test]
fn a_flush_divides_no_transaction() {
    let routers = Routers::start();
    routers.nodes.iter().for_each(|node| node.waits_for("cluster_feature_level", "10"));
    let (mut writer, mut flusher) = (routers.client(0), routers.client(1));
    assert_eq!(flusher.run("FLUSHALL NOW"), "ERR syntax error");
    for round in 0..100 {
        writer.send_raw(&b"MULTI\r\nINCR a\r\nINCR b\r\nINCR c\r\nEXEC\r\n".repeat(4)).expect("sent");
        flusher.ok(["FLUSHALL", "FLUSHDB"][round % 2]);
        for counters in (0..20).map(|_| writer.receive_text()).filter(|reply| reply.contains(' ')) {
            let counters = Vec::from_iter(counters.split(' '));
            assert_eq!(counters, [counters[0]; 3]);
        }
    }
}
