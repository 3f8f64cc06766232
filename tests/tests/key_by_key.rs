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

#[test]
fn a_query_of_all_shards_misses_no_key_of_the_slot() {
    let nodes = Cluster::new().shards(2).args(&["--cluster-node-timeout", "10000"]).start();
    let (mut source, mut target) = (nodes[0].client(), nodes[1].client());
    source.ok("FT.CREATE names SCHEMA name TEXT");
    source.ok("HSET {b}user name Ada");
    source.ok("TS.CREATE {b}load LABELS kind load");
    target.ok(&format!("CLUSTER SETSLOT 3300 IMPORTING {}", nodes[0].id));
    source.ok(&format!("CLUSTER SETSLOT 3300 MIGRATING {}", nodes[1].id));
    for key in ["{b}user", "{b}load"] {
        source.ok(&format!("MIGRATE 127.0.0.1 {} {key} 0 10000", nodes[1].server.port));
    }
    assert!(source.run("FT.INFO names").contains("num_docs 1 "));

    let queries = [("FT.SEARCH names Ada NOCONTENT", "1 {b}user"), ("TS.QUERYINDEX kind=load", "{b}load")];
    target.ok("CONFIG SET router-hold 1");
    for (query, _) in queries {
        assert!(target.run(query).starts_with("TRYAGAIN"), "{query}");
    }
    target.ok("CONFIG SET router-hold 600000");
    let mut waiting = [nodes[1].client(), nodes[1].client()];
    for (client, (query, _)) in waiting.iter_mut().zip(queries) {
        client.send(&Vec::from_iter(query.split(' '))).unwrap();
    }
    target.ok(&format!("CLUSTER SETSLOT 3300 NODE {}", nodes[1].id));
    for (client, (_, found)) in waiting.iter_mut().zip(queries) {
        assert_eq!(client.receive_text(), found);
    }
}
