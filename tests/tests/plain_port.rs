//! With `port-face plain`, the address of a former primary still shows one server.

use std::collections::BTreeSet;
use tests::cluster_node::ClusterNode;
use tests::{Client, Cluster, eventually};

fn shard() -> Vec<ClusterNode> {
    Cluster::new().replicas(2).args(&["--port-face", "plain", "--cluster-node-timeout", "10000"]).start()
}

fn fail_over(nodes: &[ClusterNode]) {
    nodes[1].client().ok("CLUSTER FAILOVER");
    eventually("the roles have changed", || nodes[0].server.info("role") == "slave");
}

#[test]
fn subscribers_hear_each_event_once_before_and_after_a_failover() {
    let nodes = shard();
    let mut writer = nodes[0].client();
    writer.ok("CONFIG SET notify-keyspace-events Ex");
    let mut subscribers = Vec::from_iter(nodes.iter().map(ClusterNode::client));
    for subscriber in &mut subscribers {
        subscriber.ok("SUBSCRIBE __keyevent@0__:expired");
    }
    for key in ["before", "after", "last"] {
        if key == "after" {
            fail_over(&nodes);
        }
        writer.ok(&format!("SET {key} 1 PX 1"));
        for subscriber in &mut subscribers {
            assert_eq!(subscriber.receive_text(), format!("message __keyevent@0__:expired {key}"));
        }
    }
}

#[test]
fn subscribers_of_all_nodes_are_counted() {
    let nodes = shard();
    let mut subscribers = Vec::from_iter(nodes.iter().map(ClusterNode::client));
    for subscriber in &mut subscribers {
        subscriber.ok("SUBSCRIBE news");
        subscriber.ok("SSUBSCRIBE orders");
    }
    for node in &nodes {
        assert_eq!(node.server.run("PUBSUB NUMSUB news"), "news 3");
        assert_eq!(node.server.run("PUBSUB SHARDNUMSUB orders"), "orders 3");
    }
}

#[test]
fn flushall_drops_indexes() {
    let nodes = shard();
    for node in &nodes {
        eventually("the last index is gone", || node.server.run("FT._LIST").is_empty());
        node.client().ok("FT.CREATE books SCHEMA title TEXT");
        node.client().ok("FLUSHALL");
        assert_eq!(nodes[0].server.run("FT._LIST"), "");
    }
}

#[test]
fn a_client_of_sentinel_keeps_its_connection_in_a_failover() {
    let (nodes, port) = (shard(), tests::server::free_port());
    nodes[0].client().ok(&format!("CONFIG SET sentinel-port {port}"));
    let mut client = Client::connect(port).unwrap();
    nodes[1].client().ok("CLUSTER FAILOVER");
    eventually("the new primary is named", || {
        client.run("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster").ends_with(&nodes[1].server.port.to_string())
    });
}

#[test]
fn a_scan_ends_although_its_pages_come_from_replicas_that_read_locally() {
    let nodes = shard();
    nodes[0].client().ok(&format!("SADD members{}", String::from_iter((0..1000).map(|n| format!(" m{n}")))));
    for node in &nodes[1..] {
        node.server.catch_up(&nodes[0].server);
        node.client().ok("CONFIG SET replica-local-reads yes");
    }
    let (mut cursor, mut seen) = ("0".to_string(), BTreeSet::new());
    for node in nodes[1..].iter().cycle().take(100) {
        let page = node.server.run(&format!("SSCAN members {cursor} COUNT 100"));
        let mut words = page.split_whitespace().map(String::from);
        cursor = words.next().unwrap();
        seen.extend(words);
        if cursor == "0" {
            break;
        }
    }
    assert_eq!((&*cursor, seen.len()), ("0", 1000));
}

#[test]
fn a_former_primary_runs_the_whole_pipeline_of_a_client_that_has_closed_its_connection() {
    let nodes = shard();
    fail_over(&nodes);
    let mut client = nodes[0].client();
    client.ok("PING");
    client
        .send_raw("INCR n\r\nEVAL \"return redis.call('INCR', KEYS[1])\" 1 n\r\n".repeat(50).as_bytes())
        .unwrap();
    drop(client);
    eventually("all commands have run", || nodes[1].server.run("GET n") == "100");
}

#[test]
fn a_client_of_sentinel_is_not_disconnected_in_the_middle_of_a_pipeline() {
    let nodes = shard();
    nodes[0].client().ok(&format!("CONFIG SET sentinel-port {}", tests::server::free_port()));
    let mut client = nodes[0].client();
    client.ok("SET n 0");
    nodes[0].client().ok("CLIENT PAUSE 600000 WRITE");
    client.send_raw("*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n".repeat(30_000).as_bytes()).unwrap();
    eventually("it waits", || nodes[0].server.info("blocked_clients") == "1");
    fail_over(&nodes);
    nodes[0].client().ok("CLIENT UNPAUSE");
    for count in 1..=30_000 {
        assert_eq!(client.receive_text(), count.to_string());
    }
    assert!(client.receive().is_err());
}

#[test]
fn a_client_of_sentinel_that_sends_on_still_gets_its_last_replies() {
    let nodes = shard();
    nodes[0].client().ok(&format!("CONFIG SET sentinel-port {}", tests::server::free_port()));
    let mut client = nodes[0].client();
    client.ok("SETRANGE long 300000 x");
    client.send_raw(b"GET long\r\nINCR n\r\n").unwrap();
    eventually("it has run", || nodes[1].server.run("GET n") == "1");
    fail_over(&nodes);
    eventually("it is disconnected", || nodes[0].server.run("CLUSTER DRAINED") == "1");
    client.send(&["INCR", "n"]).unwrap();
    assert!(client.receive().is_ok());
    assert_eq!(client.receive_text(), "1");
    assert!(client.receive().is_err());
}

#[test]
fn a_planned_failover_answers_the_clients_that_wait_for_a_slow_replica() {
    let args = ["--port-face", "plain", "--cluster-node-timeout", "10000", "--durability", "in-sync"];
    let nodes = Cluster::new().replicas(2).args(&args).start();
    eventually("all are in sync", || nodes[0].server.info("in_sync_copies") == "3");
    let (mut worker, mut producer) = (nodes[0].client(), nodes[0].client());
    worker.send(&["BRPOP", "jobs", "0"]).unwrap();
    eventually("it waits", || nodes[0].server.info("blocked_clients") == "1");
    nodes[2].server.freeze();
    producer.send_raw(b"LPUSH jobs job\r\nSET pushed 1\r\n").unwrap();
    eventually("one replica has it", || nodes[1].client().text("INFO keyspace").contains("keys=1"));
    fail_over(&nodes);
    assert_eq!([worker.receive_text(), producer.receive_text()], ["jobs job", "1"]);
}

#[test]
fn the_message_of_a_forwarded_script_comes_before_the_next_of_its_client() {
    let nodes = shard();
    let (mut subscriber, mut publisher) = (nodes[2].client(), nodes[1].client());
    subscriber.ok("SUBSCRIBE news");
    for _ in 0..100 {
        publisher.send_raw(b"EVAL \"redis.call('PUBLISH','news',1)\" 1 k\r\nPUBLISH news 2\r\n").unwrap();
        assert_eq!([(); 2].map(|()| publisher.receive_text()), ["(nil)", "1"]);
        assert_eq!([(); 2].map(|()| subscriber.receive_text()), ["message news 1", "message news 2"]);
    }
}
