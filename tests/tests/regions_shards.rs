//! A region of several shards: what one node says holds for all, and homes, indexes and backups work after moves and failovers.

use proto::Slot;
use tests::cluster_node::ClusterNode;
use tests::regions::{self, settle, status, tool, wait_for_link, wait_for_others};
use tests::relay::Relay;
use tests::{Client, Cluster, Server, cli, eventually};

const ARGS: &[&str] = &["--repl-diskless-sync-delay", "0", "--cluster-node-timeout", "15000"];

/// Of two shards the first has the key `b`, and the second `a`.
pub fn move_slot(key: &str, from: &ClusterNode, to: &ClusterNode) {
    let slot = Slot::of_key(key.as_bytes());
    from.insist(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", to.id));
    eventually("the slot has moved", || to.owns(slot) && !from.owns(slot));
}

#[test]
fn wait_and_explain_cover_the_other_primaries() {
    let (eu, us) = (Cluster::new().shards(2).args(ARGS).start(), Server::shoal(&["--save", ""]));
    let relays = [&eu[0], &eu[1]].map(|node| {
        let relay = Relay::start(us.port, Default::default());
        node.client()
            .ok(&format!("CONFIG SET region-address-map 127.0.0.1:{}=127.0.0.1:{}", us.port, relay.port));
        relay
    });
    regions::unite(&[&eu[0].server, &us]);
    let (mut direct, mut routed) = (eu[0].client(), Client::connect(eu[0].open_router()).unwrap());
    relays.iter().for_each(Relay::cut);
    eu.iter().for_each(|node| wait_for_link(&node.server, "us", "unreachable"));
    direct.ok("SET b moved");
    move_slot("b", &eu[0], &eu[1]);
    routed.ok("SET a routed");
    relays[0].heal();
    eventually("the first primary has sent all", || eu[0].server.run("REGION WAIT 1 1000") == "1");
    let mut later = Client::connect(eu[0].open_router()).unwrap();
    assert_eq!([&mut direct, &mut later].map(|client| client.run("REGION WAIT 1 200")), ["0", "0"]);
    relays[1].heal();
    [&mut direct, &mut later].into_iter().for_each(|client| wait_for_others(client, 1));
    assert_eq!(us.run("MGET a b"), "routed moved");

    tool(&eu[0].server, &["pause", "us"]);
    let named = format!("Region us lacks what {} has changed", eu[1].address());
    eventually("the other primary is named", || direct.run("CLUSTER EXPLAIN").contains(&named));
    eu[1].client().ok("ACL SETUSER default -region|status");
    assert!(direct.run("CLUSTER EXPLAIN").contains("region-unknown"));
}

#[test]
fn homes_indexes_and_backups_work_after_a_move_and_a_failover() {
    let home = ["--region-home", "{b}* eu"];
    let args = [ARGS, &home].concat();
    let (eu, us) = (Cluster::new().shards(2).replicas_of(1, 1).args(&args).start(), Server::shoal(&home));
    regions::unite(&[&eu[0].server, &us]);
    let mut client = us.client();
    let mut count = |line: &str, expected: &str| {
        // Such a refusal says that the command has not run.
        let is_refused = |reply: &String| reply.starts_with("HOMEDOWN") && !reply.contains("may have run");
        let reply = tests::wait_for("the home answers", || Some(client.run(line)).filter(|r| !is_refused(r)));
        assert_eq!(reply, expected);
    };
    let script = "EVAL return(redis.call('incr',KEYS[1])) 1 {b}n";
    count("INCR {b}n", "1");
    move_slot("b", &eu[0], &eu[1]);
    // The definitions of indexes travel with the first slot.
    move_slot(&String::from_utf8_lossy(&Slot::new(0).unwrap().tag()), &eu[0], &eu[1]);
    count(script, "2");
    cli::succeeds(cli::cluster(&[], &["failover", &eu[2].address()]));
    count(script, "3");
    for line in ["FT.CREATE words SCHEMA word TAG", "HSET a word tide", "INCRBY sum 5"] {
        us.client().ok(line);
    }
    eventually("it is found", || eu[0].server.run("FT.SEARCH words @word:{tide} NOCONTENT") == "1 a");
    settle(&[&eu[0].server, &eu[2].server, &us], 1);

    // A backup has the data, and not the region.
    let (folder, other) = (us.dir.join("backup"), Cluster::new().start());
    let folder = folder.to_str().unwrap();
    cli::succeeds(cli::cluster(&[], &["backup", folder, &eu[0].address()]));
    cli::succeeds(cli::cluster(&[], &["restore", folder, &other[0].address()]));
    assert_eq!(["GET sum", "GET {b}n"].map(|line| other[0].server.run(line)), ["5", "3"]);
    assert_eq!(status(&other[0].server, "name"), "");
    // In a region its keys are new writes.
    for line in ["FT.DROPINDEX words", "FLUSHALL"] {
        us.client().ok(line);
    }
    settle(&[&us], 1);
    eventually("the index is gone", || eu.iter().all(|node| node.server.run("FT._LIST").is_empty()));
    cli::succeeds(cli::cluster(&[], &["restore", folder, &eu[0].address()]));
    settle(&[&eu[0].server, &eu[2].server], 1);
    assert_eq!(["GET sum", "GET {b}n", "HGET a word"].map(|line| us.run(line)), ["5", "3", "tide"]);
}
