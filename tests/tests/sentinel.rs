//! The port for clients of Sentinel: what Redis's own answers, and who is told of a new primary. Stock clients follow it in
//! `tests/stock/sentinel.py`.

use std::fmt::Write;
use std::fs;
use tests::cluster_node::ClusterNode as Node;
use tests::server::{free_port, redis_binary};
use tests::{Client, Server, Value, wait_for};

/// A primary of all slots, its replica and a node that only votes, each with a port for clients of Sentinel.
fn cluster() -> (Vec<Node>, Vec<u16>) {
    let nodes = tests::Cluster::new().replicas(1).witnesses(1).start();
    let ports: Vec<u16> = nodes.iter().map(|_| free_port()).collect();
    for (node, port) in nodes.iter().zip(&ports) {
        node.client().ok(&format!("CONFIG SET sentinel-port {port}"));
    }
    for port in &ports {
        let mut client = Client::connect(*port).expect("a Sentinel");
        wait_for("the others", || (field(&mut client, "num-other-sentinels") == "2").then_some(()));
        wait_for("the replica", || (field(&mut client, "num-slaves") == "1").then_some(()));
    }
    (nodes, ports)
}

/// A field of SENTINEL MASTER.
fn field(client: &mut Client, name: &str) -> String {
    let reply = client.call("SENTINEL MASTER mymaster");
    let fields = reply.as_list().unwrap_or_default();
    let at = fields.iter().position(|f| f.as_text() == Some(name));
    at.map_or_else(String::new, |at| fields[at + 1].as_text().expect("text").to_string())
}

/// Redis's own Sentinel with a primary and a replica, and another Sentinel beside it.
fn redis_sentinel() -> Option<Vec<Server>> {
    let binary = redis_binary()?;
    let primary = Server::start_binary(binary, &["--bind", "127.0.0.1", "--save", ""]);
    let at = format!("127.0.0.1 {}", primary.port);
    let replica = Server::start_binary(binary, &["--bind", "127.0.0.1", "--save", "", "--replicaof", &at]);
    let mut all = vec![primary, replica];
    for _ in 0..2 {
        let mut sentinel = Server::start_binary(binary, &["--bind", "127.0.0.1", "--save", ""]);
        sentinel.shut_down("NOSAVE");
        let file = sentinel.dir.join("sentinel.conf");
        fs::write(&file, format!("bind 127.0.0.1\nsentinel monitor mymaster {at} 2\n")).expect("our folder");
        sentinel.restart_with_file(&file, &["--sentinel"]);
        all.insert(0, sentinel);
    }
    let mut client = all[0].client();
    wait_for("the other Sentinel", || (field(&mut client, "num-other-sentinels") == "1").then_some(()));
    wait_for("the replica", || (field(&mut client, "num-slaves") == "1").then_some(()));
    let is_up = |client: &mut Client| form(&client.ok("SENTINEL REPLICAS mymaster")).contains(" ok ");
    wait_for("the replica's link", || is_up(&mut client).then_some(()));
    Some(all)
}

/// A reply with the kind of each value that two servers cannot have in common.
fn form(value: &Value) -> String {
    let mut out = String::new();
    match value {
        Value::Error(text) => out = format!("-{text}"),
        Value::Map(pairs) => {
            pairs.iter().for_each(|(k, v)| write!(out, "{}={};", form(k), form(v)).expect("memory"))
        }
        _ => match (value.as_list(), value.as_text()) {
            (Some(list), _) => {
                let parts: Vec<String> = list.iter().map(form).collect();
                write!(out, "[{}]", parts.join(" ")).expect("memory");
            }
            (_, Some(text)) => {
                let is_id = text.len() == 40 && text.bytes().all(|c| c.is_ascii_hexdigit());
                let is_place = text.starts_with("127.0.0.1:");
                // A version as well.
                let is_number = !text.is_empty() && text.bytes().all(|c| c.is_ascii_digit() || c == b'.');
                out = match (is_number || text.parse::<i64>().is_ok(), is_id, is_place) {
                    (true, ..) => "NUMBER",
                    (_, true, _) => "ID",
                    (.., true) => "PLACE",
                    _ => text,
                }
                .into();
            }
            _ => out = format!("{value:?}").split('(').next().expect("a name").into(),
        },
    }
    out
}

#[test]
fn replies_equal_redis_sentinel() {
    let Some(theirs) = redis_sentinel() else { return };
    let (_nodes, ports) = cluster();
    let questions = "SENTINEL MASTER mymaster|SENTINEL MASTERS|SENTINEL REPLICAS mymaster|SENTINEL SLAVES mymaster\
        |SENTINEL GET-MASTER-ADDR-BY-NAME mymaster|SENTINEL GET-MASTER-ADDR-BY-NAME other|SENTINEL MASTER other\
        |SENTINEL REPLICAS other|SENTINEL SENTINELS other|SENTINEL CKQUORUM other|SENTINEL FAILOVER other|SENTINEL MYID\
        |SENTINEL|SENTINEL MASTER|SENTINEL MASTERS more|SENTINEL OTHER|SENTINEL RESET other*|SENTINEL FLUSHCONFIG\
        |SENTINEL PENDING-SCRIPTS|SENTINEL SET mymaster quorum 2|SENTINEL SET mymaster other 1|SENTINEL REMOVE other\
        |SENTINEL SET mymaster quorum 0|SENTINEL MONITOR mymaster 127.0.0.1 1 1|SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 0 *\
        |SENTINEL CONFIG LIST any|ROLE|HELLO|PING|GET key|GET|CONFIG GET port|PUBLISH channel text|COMMAND COUNT|QUIT\
        |SUBSCRIBE +switch-master|UNSUBSCRIBE|INFO replication";
    for resp in ["HELLO 2", "HELLO 3"] {
        let (mut redis, mut ours) = (theirs[0].client(), Client::connect(ports[0]).expect("a Sentinel"));
        assert_eq!(form(&ours.ok(resp)), form(&redis.ok(resp)));
        for question in questions.split('|') {
            assert_eq!(form(&ours.call(question)), form(&redis.call(question)), "{question} after {resp}");
        }
        let sentinels = |client: &mut Client| {
            let reply = client.ok("SENTINEL SENTINELS mymaster");
            form(&reply.as_list().expect("instances")[0])
        };
        assert_eq!(sentinels(&mut ours), sentinels(&mut redis));
        let names = |client: &mut Client| {
            let text = client.text("INFO sentinel");
            text.lines()
                .map(|line| line.split([':', '=']).next().expect("a name").to_string())
                .collect::<Vec<_>>()
        };
        assert_eq!(names(&mut ours), names(&mut redis));
    }
}

#[test]
fn role_is_sentinel_here() {
    let (nodes, ports) = cluster();
    let mut client = Client::connect(ports[2]).expect("a Sentinel");
    assert_eq!(client.ok("ROLE").as_list().expect("a role")[0].as_text(), Some("sentinel"));
    assert!(client.text("INFO").contains("redis_mode:sentinel"));
    // Neither port shows the other's commands, nor its channels.
    let mut other = nodes[2].client();
    assert_eq!(other.ok("ROLE").as_list().expect("a role")[0].as_text(), Some("master"));
    let refused = other.call("SENTINEL MASTERS");
    assert!(
        matches!(&refused, Value::Error(text) if text.contains("unknown command 'SENTINEL'")),
        "{refused:?}"
    );
    client.ok("SUBSCRIBE news");
    assert_eq!(other.ok("PUBSUB NUMSUB news").as_list().expect("a pair")[1], Value::Int(0));
    assert_eq!(other.ok("PUBLISH news text"), Value::Int(0));
}

/// The next message of a subscriber: channel and text.
fn next(client: &mut Client) -> (String, String) {
    let message = client.receive().expect("a message");
    let words: Vec<&str> = message.as_list().expect("a message").iter().filter_map(Value::as_text).collect();
    (words[words.len() - 2].to_string(), words[words.len() - 1].to_string())
}

#[test]
fn address_is_told_when_it_serves() {
    let (mut nodes, ports) = cluster();
    let mut subscriber = Client::connect(ports[2]).expect("a Sentinel");
    subscriber.ok("PSUBSCRIBE *");
    let mut client = Client::connect(ports[2]).expect("a Sentinel");
    let place = |node: &Node| node.address().replace(':', " ");
    for round in 0..2 {
        let (from, to) = (round, 1 - round);
        let switch = format!("mymaster {} {}", place(&nodes[from]), place(&nodes[to]));
        match round {
            0 => drop(client.ok("SENTINEL FAILOVER mymaster")),
            _ => nodes[from].server.kill(),
        }
        let mut told = Vec::new();
        while told.last().is_none_or(|(channel, _): &(String, String)| channel != "+switch-master") {
            told.push(next(&mut subscriber));
        }
        assert_eq!(told.last().expect("at least one").1, switch);
        let is_down = told.iter().any(|(channel, _)| channel == "+sdown");
        assert_eq!(is_down, round == 1, "{told:?}");
        assert_eq!(next(&mut subscriber).0, "+slave");
        // Who follows at once is served.
        nodes[to].client().ok("SET key value");
        let told = client.ok("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster");
        assert_eq!(told.as_list().expect("a place")[1].as_int(), Some(nodes[to].server.port.into()));
    }
}

#[test]
fn a_server_without_a_cluster_is_shown_with_its_replicas() {
    let start = || {
        let port = free_port();
        let args = ["--save", "", "--workers", "1", "--sentinel-port", &port.to_string()];
        (Server::start(&args), port)
    };
    let ((primary, at_primary), (replica, at_replica)) = (start(), start());
    replica.client().ok(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    let mut clients = [at_primary, at_replica].map(|port| Client::connect(port).expect("a Sentinel"));
    let port_of = |client: &mut Client| field(client, "port").parse::<u16>().ok();
    for client in &mut clients {
        wait_for("the replica", || (field(client, "num-slaves") == "1").then_some(()));
        wait_for("the primary", || (port_of(client) == Some(primary.port)).then_some(()));
    }
    clients[1].ok("SUBSCRIBE +switch-master");
    wait_for("a failover", || (!clients[0].call("SENTINEL FAILOVER mymaster").is_error()).then_some(()));
    let switch = format!("mymaster 127.0.0.1 {} 127.0.0.1 {}", primary.port, replica.port);
    assert_eq!(next(&mut clients[1]).1, switch);
}

#[test]
fn follow_never_writes() {
    let Some(theirs) = redis_sentinel() else { return };
    let [at_sentinel, _, old, new] = &theirs[..] else { panic!("four servers") };
    for server in [old, new] {
        server.client().ok("ACL SETUSER watcher on >secret &__sentinel__:hello +ping +info +subscribe");
    }
    let port = free_port();
    let args = ["--save", "", "--workers", "1", "--sentinel-port", &port.to_string()];
    let mut server = Server::start(&args);
    let mut client = Client::connect(port).expect("a Sentinel");
    client.ok(&format!("SENTINEL MONITOR mymaster 127.0.0.1 {} 2", old.port));
    client.ok("SENTINEL SET mymaster auth-user watcher auth-pass secret");
    server.shut_down("NOSAVE");
    server.restart(&args);

    let mut client = Client::connect(port).expect("a Sentinel");
    let mut redis = at_sentinel.client();
    wait_for("both Sentinels", || (field(&mut client, "num-other-sentinels") == "2").then_some(()));
    for question in ["MASTER", "REPLICAS", "GET-MASTER-ADDR-BY-NAME", "CKQUORUM", "RESET"] {
        let question = format!("SENTINEL {question} mymaster");
        let expected = form(&redis.call(&question));
        wait_for(&question, || (form(&client.call(&question)) == expected).then_some(()));
    }
    assert!(client.call("SENTINEL FAILOVER mymaster").is_error());
    for server in [old, new] {
        let users = || server.client().text("CLIENT LIST").matches("user=watcher").count();
        wait_for("two connections", || (users() == 2).then_some(()));
    }

    let mut subscriber = Client::connect(port).expect("a Sentinel");
    subscriber.ok("SUBSCRIBE +switch-master");
    wait_for("a failover", || (!redis.call("SENTINEL FAILOVER mymaster").is_error()).then_some(()));
    assert_eq!(next(&mut subscriber).1, format!("mymaster 127.0.0.1 {} 127.0.0.1 {}", old.port, new.port));
    assert_eq!(field(&mut client, "port"), new.port.to_string());
    for server in [old, new] {
        let refused = server.client().ok("ACL LOG");
        assert_eq!(refused.as_list().map(<[Value]>::len), Some(0), "{refused:?}");
    }
    client.ok("SENTINEL REMOVE mymaster");
    assert_eq!(field(&mut client, "port"), server.port.to_string());
}

#[test]
fn with_sentinel_login_no_the_password_is_only_for_the_data() {
    let port = free_port();
    let server = Server::start(&["--sentinel-port", &port.to_string()]);
    let mut admin = server.client();
    admin.ok("CONFIG SET requirepass secret");
    let ask = |line: &str| Client::connect(port).expect("a Sentinel").call(line);
    let address = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster";
    assert!(ask(address).is_error());
    admin.ok("CONFIG SET sentinel-login no");
    for line in [address, "SENTINEL SENTINELS mymaster", "HELLO 3", "SUBSCRIBE +switch-master", "AUTH secret"]
    {
        assert!(!ask(line).is_error(), "{line}: {:?}", ask(line));
    }
    for line in [
        "SENTINEL FAILOVER mymaster",
        "SENTINEL MONITOR a 127.0.0.1 1 1",
        "ACL LIST",
        "CLIENT KILL TYPE normal",
        "PUBLISH a b",
    ] {
        assert!(
            matches!(ask(line), Value::Error(text) if text.starts_with("NOPERM")),
            "{line}: {:?}",
            ask(line)
        );
    }
    assert!(server.client().call("GET a").is_error());
}

#[test]
fn clients_of_a_former_primary_are_sent_to_ask_again() {
    let nodes = tests::Cluster::new().replicas(1).witnesses(1).args(&["--port-face", "plain"]).start();
    nodes[0].client().ok(&format!("CONFIG SET sentinel-port {}", free_port()));
    nodes[0].waits_for("cluster_state", "ok");
    let [mut writer, mut listener, mut tool] = [(); 3].map(|()| nodes[0].client());
    writer.ok("SET a 1");
    listener.ok("SUBSCRIBE news");
    nodes[1].client().ok("CLUSTER FAILOVER");
    for client in [&mut writer, &mut listener] {
        assert_eq!(
            client.receive().expect_err("its connection ends").kind(),
            std::io::ErrorKind::UnexpectedEof
        );
    }
    for count in 1..50 {
        tool.ok(&format!("SET a {count}"));
        assert_eq!(tool.ok("GET a").as_int(), Some(count));
    }
}
