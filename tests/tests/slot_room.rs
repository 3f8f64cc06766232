//! Slots move only to a shard that has room for them (S11).

use tests::cluster_node::ClusterNode;
use tests::{Client, Cluster, eventually};

/// Two shards that are more than half full, with keys in the slots of `b` (3300) and of `a`.
fn shards() -> Vec<ClusterNode> {
    let args = "--maxmemory 32mb --repl-backlog-size 1mb --cluster-node-timeout 10000";
    let nodes = Cluster::new().shards(2).args(&Vec::from_iter(args.split(' '))).start();
    for (node, tag) in nodes.iter().zip(["b", "a"]) {
        let mut client = node.client();
        for n in 0..180 {
            client.ok(&format!("SETRANGE {{{tag}}}{n} 100000 x"));
        }
    }
    nodes
}

fn migrations(nodes: &[ClusterNode]) -> String {
    nodes.iter().map(|node| node.server.run("CLUSTER GETSLOTMIGRATIONS")).collect()
}

#[test]
fn a_shard_without_room_refuses_slots_until_its_operator_helps() {
    for remedy in ["maxmemory 64mb", "maxmemory-policy allkeys-lru"] {
        let nodes = shards();
        let migrate = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}", nodes[1].id);
        nodes[0].client().ok(&migrate);
        eventually("it is given up", || migrations(&nodes[..1]).contains("canceled"));
        assert!(migrations(&nodes).contains("OOM The slots need"));
        assert!(nodes.iter().all(|node| node.server.run("DBSIZE") == "180"));
        nodes[1].client().ok(&format!("CONFIG SET {remedy}"));
        nodes[0].insist(&migrate);
        eventually(remedy, || migrations(&nodes).contains("success"));
    }
}

#[test]
fn a_user_who_only_reads_moves_no_slot_and_others_evict_nothing() {
    let nodes = shards();
    let mut client = Client::connect(nodes[0].open_router()).unwrap();
    client.ok("CONFIG SET maxmemory-policy allkeys-lru");
    for node in &nodes {
        node.client().ok("ACL SETUSER reports on nopass ~* +@read +eval");
    }
    for user in ["reports", "default"] {
        assert!(!nodes[0].server.log().contains("move to one shard"));
        client.ok(&format!("AUTH {user} any"));
        for _ in 0..300 {
            client.ok("SINTER a b");
            assert_eq!(client.run("EVAL return(redis.call('EXISTS',KEYS[1],KEYS[2])) 2 a b"), "0");
        }
    }
    eventually("it is refused", || {
        client.ok("SINTER a b");
        migrations(&nodes).contains("OOM The slots need")
    });
    assert_eq!(client.run("DBSIZE"), "360");
}

#[test]
fn a_migration_closes_its_connection_whether_it_is_refused_or_succeeds() {
    let nodes = shards();
    let migrate = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}", nodes[1].id);
    for (maxmemory, end) in [("32mb", "canceled"), ("64mb", "success")] {
        nodes[1].client().ok(&format!("CONFIG SET maxmemory {maxmemory}"));
        nodes[0].insist(&migrate);
        eventually(end, || migrations(&nodes[..1]).contains(end));
        eventually("it is closed", || !nodes[1].server.run("CLIENT LIST").contains("cluster|syncslots"));
    }
}
