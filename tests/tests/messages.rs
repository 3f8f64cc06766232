//! Published messages and keyspace events between the nodes of a cluster: each arrives once and in order, or its subscriber is told.

use tests::cluster_node::ClusterNode;
use tests::{Client, Cluster, Value, eventually};

const PATIENT: &[&str] = &["--cluster-node-timeout", "15000"];

fn subscriber(node: &ClusterNode) -> Client {
    let mut client = node.client();
    client.ok("SUBSCRIBE news");
    client
}

fn next_text(client: &mut Client) -> Vec<u8> {
    let message = client.receive().expect("a message");
    message.as_list().and_then(<[Value]>::last).and_then(Value::as_bytes).expect("a text").to_vec()
}

fn all_read_pieces(nodes: &[ClusterNode]) {
    nodes.iter().for_each(|node| node.waits_for("cluster_feature_level", "10"));
}

#[test]
fn a_burst_and_a_very_long_message_arrive_whole_and_in_order() {
    let nodes = Cluster::new().shards(3).args(PATIENT).start();
    all_read_pieces(&nodes);
    let (mut listener, mut publisher) = (subscriber(&nodes[1]), nodes[0].client());
    let long = Vec::from_iter((0..20_000_000u32).map(|at| (at % 251) as u8));
    for round in 0..30 {
        let lines = String::from_iter((0..1000).map(|i| format!("PUBLISH news {}\r\n", round * 1000 + i)));
        publisher.send_raw(lines.as_bytes()).expect("sent");
        (0..1000).for_each(|_| assert_eq!(publisher.receive_text(), "0"));
    }
    assert_eq!(publisher.try_call(&[&b"PUBLISH"[..], b"news", &long]).expect("it serves"), Value::Int(0));
    publisher.ok("PUBLISH news last");
    (0..30_000).for_each(|i| assert_eq!(next_text(&mut listener), i.to_string().as_bytes()));
    assert!(next_text(&mut listener) == long);
    assert_eq!(
        (next_text(&mut listener), nodes[0].server.info("pubsub_dropped_messages")),
        (b"last".into(), "0".into())
    );
}

#[test]
fn a_subscriber_whose_node_has_missed_messages_is_disconnected() {
    let nodes = Cluster::new().shards(3).start();
    all_read_pieces(&nodes);
    let (mut missing, mut publisher) = (subscriber(&nodes[1]), nodes[0].client());
    nodes[1].server.freeze();
    // Publishers wait for it at first, and then go on without it.
    let line = format!("PUBLISH other {}", "x".repeat(1 << 20));
    (0..32).for_each(|_| _ = publisher.ok(&line));
    eventually("messages are dropped", || nodes[0].server.info("pubsub_dropped_messages") != "0");
    nodes[1].server.signal(libc::SIGCONT);
    assert!(missing.receive().is_err());
    assert_eq!(nodes[1].server.info("pubsub_loss_disconnections"), "1");
    let mut listener = subscriber(&nodes[1]);
    publisher.ok("PUBLISH news again");
    assert_eq!(next_text(&mut listener), b"again");
}

#[test]
fn each_event_comes_once_through_a_failover_and_a_slot_move_and_a_crash_is_told() {
    let mut nodes = Cluster::new().shards(2).replicas(1).args(PATIENT).start();
    all_read_pieces(&nodes);
    let port = nodes[0].open_router();
    let [mut listener, mut client] = [port; 2].map(|port| Client::connect(port).expect("the router listens"));
    client.ok("CONFIG SET notify-keyspace-events KA");
    listener.ok("SUBSCRIBE __keyspace@0__:a");
    assert!(
        nodes[1..].iter().all(|node| node.client().text("CLIENT LIST").contains("psub=1")),
        "it has waited until all are heard"
    );
    let mut expect = |command: &str, event: &str| {
        client.ok(command);
        assert_eq!(next_text(&mut listener), event.as_bytes());
    };
    expect("SET a 1", "set");
    nodes[3].insist("CLUSTER FAILOVER");
    eventually("it has taken over", || nodes[3].server.info("role") == "master");
    expect("INCR a", "incrby");
    nodes[3].insist(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 15495 15495 NODE {}", nodes[0].id));
    eventually("the slot has moved", || nodes[0].owns(proto::Slot::of_key(b"a")));
    expect("APPEND a 1", "append");
    nodes[3].server.kill();
    assert!(listener.receive().is_err());
}

#[test]
fn subscribers_are_told_when_a_node_dies_that_publishes_and_not_when_it_shuts_down_or_has_published_nothing()
{
    let mut nodes = Cluster::new().shards(1).witnesses(3).args(PATIENT).start();
    all_read_pieces(&nodes);
    let mut listener = subscriber(&nodes[0]);
    let mut passes = |node: &ClusterNode, text: &str| {
        node.client().ok(&format!("PUBLISH news {text}"));
        assert_eq!(next_text(&mut listener), text.as_bytes());
    };
    passes(&nodes[1], "before");
    nodes[1].server.shut_down("");
    nodes[1].start_again();
    nodes[2].restart();
    all_read_pieces(&nodes);
    passes(&nodes[1], "after");
    passes(&nodes[2], "last");
    nodes[2].restart();
    assert!(listener.receive().is_err());
    assert_eq!(nodes[0].server.info("pubsub_loss_disconnections"), "1");
}

#[test]
fn events_come_once_after_a_replica_has_loaded_slowly_and_from_the_first_on_for_a_subscription_in_a_transaction()
 {
    let args =
        [PATIENT, &["--notify-keyspace-events", "K$", "--appendonly", "yes", "--key-load-delay", "2000"]]
            .concat();
    let mut nodes = Cluster::new().shards(2).replicas(1).args(&args).start();
    all_read_pieces(&nodes);
    let port = nodes[0].open_router();
    let [mut listener, mut client] = [port; 2].map(|port| Client::connect(port).expect("the router listens"));
    (0..300).for_each(|i| _ = client.ok(&format!("SET {{a}}{i} 1")));
    ["MULTI", "PSUBSCRIBE __keyspace@0__:*a*", "EXEC"].iter().for_each(|line| _ = listener.ok(line));
    client.ok("SET a 1");
    assert_eq!(next_text(&mut listener), b"set");
    nodes[3].server.catch_up(&nodes[1].server);
    nodes[3].restart();
    eventually("it is listened to", || nodes[3].client().run("CLIENT LIST").contains("psub=1"));
    for (line, event) in [("INCR a", "incrby"), ("APPEND a 1", "append"), ("SETRANGE a 0 1", "setrange")] {
        client.ok(line);
        nodes[3].server.catch_up(&nodes[1].server);
        assert_eq!(next_text(&mut listener), event.as_bytes());
    }
}

#[test]
fn a_subscriber_to_events_is_told_when_an_owner_that_was_never_heard_is_replaced() {
    let mut nodes = Cluster::new().shards(2).replicas(1).witnesses(1).args(PATIENT).start();
    all_read_pieces(&nodes);
    let mut listener = Client::connect(nodes[0].open_router()).expect("the router listens");
    nodes[3].server.catch_up(&nodes[1].server);
    nodes[1].server.kill();
    listener.ok("SUBSCRIBE __keyspace@0__:a");
    nodes[3].insist("CLUSTER FAILOVER FORCE");
    eventually("it is disconnected", || nodes[0].server.info("pubsub_loss_disconnections") == "1");
    assert!(listener.receive().is_err());
}

#[test]
fn a_message_that_is_published_while_its_node_loads_arrives() {
    let args = [PATIENT, &["--appendonly", "yes", "--key-load-delay", "5000"]].concat();
    let mut nodes = Cluster::new().shards(2).args(&args).start();
    all_read_pieces(&nodes);
    let (mut listener, mut writer) = (subscriber(&nodes[0]), nodes[1].client());
    (0..300).for_each(|i| _ = writer.ok(&format!("SET {{a}}{i} 1")));
    nodes[1].server.shut_down("");
    let port = nodes[1].server.port;
    std::thread::scope(|scope| {
        scope.spawn(|| nodes[1].start_again());
        let mut publisher = tests::wait_for("it takes connections", || Client::connect(port).ok());
        publisher.ok("PUBLISH news early");
    });
    nodes[1].client().ok("PUBLISH news late");
    assert_eq!([next_text(&mut listener), next_text(&mut listener)], [&b"early"[..], b"late"]);
}

#[test]
fn a_publisher_at_the_router_of_a_primary_that_shuts_down_gets_no_error() {
    let nodes = Cluster::new().shards(2).replicas(1).args(PATIENT).start();
    all_read_pieces(&nodes);
    let mut publisher = Client::connect(nodes[0].open_router()).expect("the router listens");
    publisher.ok("PUBLISH news first");
    nodes[0].server.signal(libc::SIGTERM);
    while let Ok(reply) = publisher.try_call(&[&b"PUBLISH"[..], b"news", b"next"]) {
        assert_eq!(reply, Value::Int(0));
    }
}
