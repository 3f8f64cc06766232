//! A slot that moves key by key loses nothing. The key `b` has the slot 3300, which node 0 owns.

use tests::{Cluster, cli, eventually};

#[test]
fn the_keys_of_other_databases_move_too() {
    let nodes = Cluster::new()
        .shards(2)
        .args(&["--cluster-databases", "4", "--cluster-node-timeout", "10000"])
        .start();
    let (mut source, mut target) = (nodes[0].client(), nodes[1].client());
    for db in [3, 1, 0] {
        source.ok(&format!("SELECT {db}"));
        source.ok(&format!("SET b {db}"));
    }
    target.ok(&format!("CLUSTER SETSLOT 3300 IMPORTING {}", nodes[0].id));
    source.ok(&format!("CLUSTER SETSLOT 3300 MIGRATING {}", nodes[1].id));
    source.ok(&format!("MIGRATE 127.0.0.1 {} b 0 10000", nodes[1].server.port));
    let refusal = target.run(&format!("CLUSTER SETSLOT 3300 NODE {}", nodes[1].id));
    assert!(refusal.contains("still holds keys of it in database 1"), "{refusal}");
    cli::succeeds(cli::cluster(&[], &["fix", &nodes[0].address(), "--yes"]));
    eventually("the slot has moved", || nodes[1].owns(proto::Slot::of_key(b"b")));
    for db in [0, 1, 3] {
        target.ok(&format!("SELECT {db}"));
        assert_eq!(target.run("GET b"), db.to_string());
    }
}
