//! A cluster that forms, mends and grows from `cluster-seeds`, `cluster-shards` and `cluster-replicas`.

use crate::certificates::Authority;
use tests::pod::{Pod, fill, install, seeds, serves_all};
use tests::server::free_port;
use tests::{cli, eventually};

#[test]
fn nodes_say_what_they_wait_for_and_form_across_zones() {
    let seed = free_port();
    let config = |zone| format!("--cluster-shards 2 --availability-zone {zone}{}", seeds(&[seed]));
    let mut pods = vec![Pod::start(&config("a"))];
    pods[0].says("waits for an answer from the seed");
    pods.extend([Pod::start_at(seed, &config("a")), Pod::start(&config("b"))]);
    pods[0].says("3 of 4 are there");
    eventually("the probe says so too", || pods[0].probe().contains("3 of 4 are there"));
    pods.push(Pod::start(&config("b")));
    pods.iter().for_each(Pod::waits_until_ready);
    for zone in pods.chunks(2) {
        assert_ne!(zone[0].server.run("CLUSTER MYSHARDID"), zone[1].server.run("CLUSTER MYSHARDID"));
        assert_ne!(zone[0].is_primary(), zone[1].is_primary());
    }
    cli::succeeds(cli::cluster(&[], &["check", "--strict", &format!("127.0.0.1:{}", pods[0].server.port)]));
}

#[test]
fn new_nodes_with_a_higher_number_of_shards_get_their_share() {
    let pods = install(2, 1, "");
    fill(&pods[0]);
    let more = [(); 2].map(|()| Pod::start(&format!("{} --cluster-shards 3", pods[0].config)));
    eventually("slots have moved", || pods[0].server.log().contains("has its share of the slots"));
    eventually("both have keys", || more.iter().all(|pod| pod.server.run("DBSIZE") != "0"));
    serves_all(&more[0]);
}

#[test]
fn a_node_that_was_replaced_is_forgotten_and_joins_again() {
    let mut pods = install(1, 2, "--appendonly yes");
    fill(&pods[0]);
    pods.sort_by_key(Pod::is_primary);
    let id = pods[0].server.run("CLUSTER MYID");
    pods[0].server.kill();
    let heir = Pod::start(&pods[0].config);
    heir.waits_until_ready();
    assert!(!heir.is_primary() && !heir.server.run("CLUSTER NODES").contains(&id));
    pods[0].take_new_address();
    pods[0].start_again();
    eventually("it waits for a role", || heir.server.run("CLUSTER EXPLAIN").contains("has no role"));
    eventually("its old keys are gone", || pods[0].server.run("DBSIZE") == "0");
    // As `redis-cli --cluster del-node` does it. Who is removed by an operator stays away.
    [&pods[1], &pods[2], &heir]
        .iter()
        .for_each(|pod| assert_eq!(pod.server.run(&format!("CLUSTER FORGET {id}")), "OK"));
    pods[0].says("was removed from its cluster");
}

#[test]
fn a_node_with_keys_of_its_own_does_not_join() {
    let mut pods = install(1, 0, "--appendonly yes");
    fill(&pods[0]);
    pods[0].server.shut_down("");
    std::fs::remove_file(pods[0].server.dir.join("nodes.conf")).unwrap();
    pods[0].start_again();
    pods[0].says("This node holds keys");
    pods[0].server.client().ok("FLUSHALL");
    pods[0].waits_until_ready();
}

#[test]
fn a_cluster_forms_with_passwords_and_with_a_secret_over_tls() {
    install(1, 2, "--requirepass word --masterauth word");
    let (house, seed) = (Authority::new("seeds"), free_port());
    house.issue("node");
    let (files, seeds) = (house.server_args("node").join(" "), seeds(&[seed]));
    let config = format!(
        "--cluster-shards 1 --cluster-secret word --tls-cluster yes --tls-replication yes {files}{seeds}"
    );
    let pods =
        [seed, free_port()].map(|port| Pod::start_at(port, &format!("{config} --tls-port {}", free_port())));
    pods.iter().for_each(|pod| {
        eventually("it has formed", || pod.server.run("CLUSTER INFO").contains("cluster_state:ok"))
    });
    eventually("one follows", || pods.iter().any(|pod| pod.server.info("master_link_status") == "up"));
}

fn address(pod: &Pod) -> String {
    format!("127.0.0.1:{}", pod.server.port)
}

/// Kills both nodes of a shard once the others have most of the voters, and returns them.
fn lose_a_shard(pods: &mut Vec<Pod>) -> Vec<Pod> {
    eventually("there are five voters", || pods[0].server.run("CLUSTER INFO").contains("cluster_voters:5"));
    let shard = pods[5].server.run("CLUSTER MYSHARDID");
    let mut lost = Vec::from_iter(pods.extract_if(.., |pod| pod.server.run("CLUSTER MYSHARDID") == shard));
    lost.iter_mut().for_each(|pod| pod.server.kill());
    lost
}

fn has_three_shards_of_two(pods: &[Pod]) {
    let nodes = || pods[0].server.run("CLUSTER NODES");
    eventually("the lost nodes are forgotten", || nodes().lines().count() == 6 && !nodes().contains("fail"));
    pods.iter().for_each(Pod::waits_until_ready);
    assert_eq!(pods.iter().filter(|pod| pod.is_primary()).count(), 3, "{}", nodes());
    fill(&pods[0]);
}

#[test]
fn fix_gives_a_lost_shard_to_the_nodes_that_wait() {
    let mut pods = install(3, 1, "--appendonly yes");
    for lost in lose_a_shard(&mut pods) {
        pods.push(Pod::start_at(lost.bus_port, &lost.config));
    }
    eventually("both wait", || pods[0].server.run("CLUSTER EXPLAIN").matches("has no role").count() == 2);
    cli::succeeds(cli::cluster(&[], &["fix", &address(&pods[0]), "--yes"]));
    has_three_shards_of_two(&pods);
    assert!(!pods[0].server.log().contains("(G8)"), "nodes with files give nothing up by themselves");
}

#[test]
fn a_cache_replaces_a_lost_shard_by_itself() {
    let mut pods = install(3, 1, "");
    for lost in lose_a_shard(&mut pods) {
        pods.push(Pod::start_at(lost.bus_port, &lost.config));
    }
    has_three_shards_of_two(&pods);
}

#[test]
fn a_node_that_was_removed_stays_out_until_it_is_restarted() {
    let mut pods = install(1, 2, "");
    pods.sort_by_key(Pod::is_primary);
    let id = pods[0].server.run("CLUSTER MYID");
    let said = cli::succeeds(cli::cluster(&[], &["del-node", &address(&pods[2]), &id]));
    assert!(said.contains("It stays out"), "{said}");
    // Without seeds it greets nobody, and follows no greeting.
    assert_eq!(pods[0].server.run("CONFIG GET cluster-seeds").trim_end(), "cluster-seeds");
    pods[0].server.shut_down("");
    pods[0].start_again();
    eventually("it is a replica again", || pods[0].server.info("master_link_status") == "up");
}
