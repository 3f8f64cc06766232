//! Clients that ask for it are told of planned maintenance: the bytes that they get. Stock clients: `tests/stock/maintenance.py`.

use tests::cluster_node::ClusterNode as Node;
use tests::{Client, Server, Value, wait_for};

/// A client that wants to be told.
fn listener(port: u16, endpoint: &str) -> Client {
    let mut client = Client::connect(port).expect("it serves");
    client.ok("HELLO 3");
    client.ok(&format!("CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type {endpoint}"));
    client
}

/// The next message, as its words; lists within it in brackets.
fn next(client: &mut Client) -> Vec<String> {
    fn text(value: &Value) -> String {
        match value.as_list() {
            Some(list) => format!("[{}]", list.iter().map(text).collect::<Vec<_>>().join(" ")),
            None if value.as_int().is_some() => value.as_int().expect("a number").to_string(),
            None => value.as_text().map_or_else(|| format!("{value:?}"), str::to_string),
        }
    }
    let message = client.receive().expect("a message");
    assert!(matches!(message, Value::Push(_)), "{message:?}");
    message.as_list().expect("a push").iter().map(text).collect()
}

/// A primary of all slots with its replica, and another primary.
fn cluster() -> Vec<Node> {
    tests::Cluster::new().replicas(1).witnesses(1).start()
}

/// What CLUSTER SLOTS calls the owner of a slot.
fn named_by_slots(client: &mut Client, slot: i64) -> String {
    let reply = client.ok("CLUSTER SLOTS");
    let ranges = reply.as_list().expect("ranges").iter().map(|range| range.as_list().expect("a range"));
    let number = |value: &Value| match value {
        Value::Int(n) => *n,
        other => panic!("{other:?}"),
    };
    let mut of_slot = ranges.filter(|r| (number(&r[0])..=number(&r[1])).contains(&slot));
    let owner = of_slot.next().expect("an owner")[2].as_list().expect("a node").to_vec();
    format!("{}:{}", owner[0].as_text().expect("an address"), number(&owner[1]))
}

#[test]
fn smigrated_names_what_cluster_slots_names() {
    let nodes = cluster();
    let mut client = listener(nodes[0].server.port, "internal-ip");
    let mut other = nodes[0].client();
    let source = named_by_slots(&mut other, 7);
    nodes[2].client().ok("CLUSTER MIGRATION IMPORT 5 9");
    let begun = next(&mut client);
    assert_eq!((&begun[0][..], &begun[2][..], begun.len()), ("SMIGRATING", "5-9", 3), "{begun:?}");
    let over = next(&mut client);
    let target = named_by_slots(&mut other, 7);
    assert_eq!((&over[0][..], over[2].clone()), ("SMIGRATED", format!("[[{source} {target} 5-9]]")));
    let number = |message: &[String]| message[1].parse::<u64>().expect("a number");
    assert!(number(&over) > number(&begun), "each has a number of its own: {begun:?} {over:?}");

    let failover = || (!nodes[1].client().call("CLUSTER FAILOVER").is_error()).then_some(());
    wait_for("a failover", failover);
    let begun = next(&mut client);
    assert_eq!((&begun[0][..], &begun[2][..]), ("SMIGRATING", "0-4,10-16383"));
    let over = next(&mut client);
    // This node stays as a replica: nothing leaves it.
    let target = nodes[1].address();
    assert_eq!(
        (&over[0][..], over[2].clone()),
        ("SMIGRATED", format!("[[0.0.0.0:0 {target} 0-4,10-16383]]"))
    );
}

/// A server and its replica, which listens at the same port of another address.
fn pair() -> (Server, Server) {
    let servers =
        ["127.0.0.1"; 2].map(|bind| Server::start(&["--bind", bind, "--save", "", "--workers", "1"]));
    let port = servers[0].port;
    let mut replica = servers[1].client();
    replica.ok(&format!("CONFIG SET bind 127.0.0.2 port {port} replica-announce-ip 127.0.0.2"));
    replica.ok(&format!("REPLICAOF 127.0.0.1 {port}"));
    wait_for("a replica", || (replica.info("master_link_status") == "up").then_some(()));
    let [primary, replica] = servers;
    (primary, replica)
}

#[test]
fn four_elements_for_lettuce() {
    let (primary, _replica) = pair();
    let port = primary.port;
    let mut client = listener(port, "internal-ip");
    let mut nameless = listener(port, "none");
    wait_for("a failover", || (!primary.client().call("FAILOVER").is_error()).then_some(()));
    for (client, target) in [(&mut client, format!("127.0.0.2:{port}")), (&mut nameless, "Null".to_string())]
    {
        let begun = next(client);
        assert_eq!((&begun[0][..], &begun[2][..], &begun[3][..]), ("FAILING_OVER", "10", "mymaster"));
        let over = next(client);
        assert_eq!((&over[0][..], &over[2][..], over.len()), ("FAILED_OVER", "mymaster", 3));
        let moving = next(client);
        assert_eq!((&moving[0][..], &moving[2][..], &moving[3], moving.len()), ("MOVING", "10", &target, 4));
    }
}

#[test]
fn who_does_not_ask_is_not_told() {
    let server = Server::start(&["--save", "", "--workers", "1"]);
    let mut client = server.client();
    let refused = client.call("CLIENT MAINT_NOTIFICATIONS ON");
    assert!(matches!(&refused, Value::Error(text) if text.contains("RESP3")), "{refused:?}");
    client.ok("CLIENT MAINT_NOTIFICATIONS OFF");
    let mut client = listener(server.port, "external-fqdn");
    let refused = client.call("CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type any");
    assert!(refused.is_error());
    client.ok("CLIENT MAINT_NOTIFICATIONS OFF");
    // To a server that has this one's port: with another port nobody would be told.
    client.ok(&format!("REPLICAOF 127.0.0.3 {}", server.port));
    assert_eq!(client.ok("PING").as_text(), Some("PONG"));
}
