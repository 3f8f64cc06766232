//! A node is its id: nodes at other addresses, twins, and folders from older snapshots.

use tests::pod::{Pod, fill, install, seeds, serves_all};
use tests::{Server, eventually};

/// Three primaries with keys, which have all been killed and have no seeds any more.
fn ended(more: &str) -> Vec<Pod> {
    let mut pods = install(3, 0, &format!("--appendonly yes {more}"));
    fill(&pods[0]);
    for pod in &mut pods {
        pod.server.kill();
        pod.config = "--appendonly yes".into();
    }
    pods
}

fn come_back(pods: &mut [Pod], more: &str) {
    for pod in pods.iter_mut() {
        pod.config += more;
        pod.start_again();
    }
    pods.iter().for_each(Pod::waits_until_ready);
    pods.iter().for_each(serves_all);
}

#[test]
fn all_nodes_come_back_at_each_others_addresses_and_then_at_new_ones() {
    let mut pods = ended("");
    let ports: Vec<_> = pods.iter().map(|pod| (pod.server.port, pod.bus_port)).collect();
    pods.rotate_left(1);
    pods.iter_mut().zip(ports).for_each(|(pod, ports)| (pod.server.port, pod.bus_port) = ports);
    come_back(&mut pods, "");
    pods.iter_mut().for_each(|pod| pod.server.kill());
    pods.iter_mut().for_each(Pod::take_new_address);
    let one_seed = seeds(&[pods[2].bus_port]);
    come_back(&mut pods, &one_seed);
}

#[test]
fn host_names_find_nodes_that_announce_no_address() {
    let mut pods = ended(
        "--bind 127.0.0.1 127.0.0.2 --cluster-announce-ip 127.0.0.2 --cluster-announce-hostname localhost",
    );
    come_back(&mut pods, " --bind 127.0.0.1");
    assert!(!pods[0].server.run("CLUSTER NODES").contains("127.0.0.2"));
}

#[test]
fn a_wrong_bus_port_is_taken_back() {
    let pods = install(3, 0, "");
    let leads = |pod: &&Pod| {
        pod.server.run("CLUSTER INFO").contains(&format!("cluster_leader:{}", pod.server.run("CLUSTER MYID")))
    };
    let followers: Vec<&Pod> = pods.iter().filter(|pod| !leads(pod)).collect();
    for port in [tests::server::free_port(), followers[0].bus_port] {
        followers[0].server.client().ok(&format!("CONFIG SET cluster-announce-bus-port {port}"));
        eventually("the port is listed", || {
            followers[1].server.run("CLUSTER NODES").contains(&format!("@{port}"))
        });
    }
    fill(followers[0]);
}

#[test]
fn copies_of_all_volumes_are_named_and_take_no_part() {
    let pods = install(1, 2, "--appendonly yes --cluster-node-timeout 10000");
    let mut twins: Vec<Pod> = pods.iter().map(Pod::copy).collect();
    fill(&pods[0]);
    let before = pods[0].server.run("CLUSTER SLOTS");
    twins.iter_mut().for_each(Pod::start_again);
    for twin in &twins {
        twin.says("This process is a twin");
        assert!(!twin.is_ready() && twin.server.run("SET key0 other") != "OK");
    }
    pods[0].says("has a twin");
    assert_eq!(pods[0].server.run("CLUSTER SLOTS"), before);
    serves_all(&pods[0]);
}

#[test]
fn a_replica_from_an_older_snapshot_takes_over() {
    let mut pods = install(1, 2, "--appendonly yes --durability in-sync-fsync");
    pods.sort_by_key(|pod| !pod.is_primary());
    pods[2].server.client().ok("CONFIG SET cluster-replica-no-failover yes");
    let mut older = pods[1].copy();
    pods[1].server.kill();
    pods[1].start_again();
    pods[1].waits_until_ready();
    fill(&pods[0]);
    pods[1].server.shut_down("");
    older.start_again();
    older.says("from an older copy of its directory");
    older.waits_until_ready();
    pods[0].server.kill();
    serves_all(&older);
}

#[test]
fn a_cluster_file_of_redis_is_called_so() {
    let mut server = Server::stopped();
    let text = format!(
        "{} :0@0 myself,master - 0 0 0 connected\nvars currentEpoch 0 lastVoteEpoch 0\n",
        "a1".repeat(20)
    );
    std::fs::write(server.dir.join("nodes.conf"), text).unwrap();
    let (_, log) = server.restart_to_fail(&["--cluster-enabled", "yes"]);
    assert!(log.contains("that of a Redis or Valkey node") && log.contains("cluster import"), "{log}");
}
