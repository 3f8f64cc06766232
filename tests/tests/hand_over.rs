//! A cluster that is worked on: one command changes a setting everywhere, and clients notice no planned change of primary.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tests::cluster_node::ClusterNode as Node;
use tests::{Client, Value, wait_for};

/// A primary of all slots with its replica, and a node that only votes.
fn cluster() -> Vec<Node> {
    tests::Cluster::new().replicas(1).witnesses(1).start()
}

fn timeout_of(node: &Node) -> String {
    let reply = node.client().ok("CONFIG GET cluster-node-timeout");
    reply.as_list().expect("a pair")[1].as_text().expect("a value").to_string()
}

#[test]
fn a_setting_of_the_cluster_is_set_at_one_node() {
    let mut nodes = cluster();
    // Together with one of the node's own, which stays there.
    nodes[2].client().ok("CONFIG SET cluster-node-timeout 3000 slowlog-max-len 7");
    assert_eq!(timeout_of(&nodes[2]), "3000");
    for node in &nodes {
        wait_for("the setting", || (timeout_of(node) == "3000").then_some(()));
    }
    assert_eq!(nodes[2].client().ok("CONFIG GET slowlog-max-len").as_list().unwrap()[1].as_text(), Some("7"));
    assert_ne!(nodes[0].client().ok("CONFIG GET slowlog-max-len").as_list().unwrap()[1].as_text(), Some("7"));
    let shown = nodes[1].client().ok("CLUSTER CONFIG GET *timeout");
    let shown: Vec<_> = shown.as_list().expect("a pair").iter().filter_map(Value::as_text).collect();
    assert_eq!(shown, ["cluster-node-timeout", "3000"]);
    // Its command line says 1000.
    nodes[1].restart();
    wait_for("the setting after a restart", || (timeout_of(&nodes[1]) == "3000").then_some(()));
    nodes[1].client().ok("CLUSTER CONFIG SET cluster-node-timeout 15000");
    wait_for("the next value", || (timeout_of(&nodes[0]) == "15000").then_some(()));
    let refused = nodes[0].client().call("CLUSTER CONFIG SET maxclients 100");
    assert!(
        matches!(&refused, Value::Error(text) if text.contains("CONFIG SET changes others")),
        "{refused:?}"
    );
    let refused = nodes[0].client().call("CONFIG SET cluster-node-timeout never");
    assert!(matches!(&refused, Value::Error(text) if text.contains("'cluster-node-timeout'")), "{refused:?}");
    // Every node knows who has asked for it, and where.
    let asked = format!("asks {}: CLUSTER CONFIG SET cluster-node-timeout 15000", nodes[1].address());
    wait_for("the history", || {
        let history = nodes[2].client().ok("CLUSTER HISTORY");
        let mut lines = history.as_list()?.iter().filter_map(|line| line.as_list()?[1].as_text());
        lines.any(|line| line.contains(&asked)).then_some(())
    });
}

/// A client as the libraries are: it follows redirects, on connections that it keeps.
#[derive(Default)]
struct Follower {
    connections: BTreeMap<u16, Client>,
}

impl Follower {
    /// Returns the reply, and who gave it. Who is sent back and forth gives up, as the libraries do.
    fn call(&mut self, mut port: u16, line: &str) -> (Value, u16) {
        const REDIRECTS_MAX: usize = 5;
        for _ in 0..=REDIRECTS_MAX {
            let client =
                self.connections.entry(port).or_insert_with(|| Client::connect(port).expect("it serves"));
            let reply = client.call(line);
            match &reply {
                Value::Error(text) if text.starts_with("MOVED ") => {
                    port = text.rsplit(':').next().and_then(|port| port.parse().ok()).expect("an address");
                }
                _ => return (reply, port),
            }
        }
        panic!("{line}: redirected more than {REDIRECTS_MAX} times");
    }
}

/// Clients that count, each a key of its own, and fail on any error or lost write.
struct Counters {
    is_over: Arc<AtomicBool>,
    ran: Arc<AtomicUsize>,
    threads: Vec<std::thread::JoinHandle<()>>,
}

impl Counters {
    fn start(nodes: &[Node]) -> Counters {
        // They wait for a tenth of it at most, which may be little on a busy machine.
        nodes[0].client().ok("CONFIG SET cluster-node-timeout 60000");
        nodes.iter().for_each(|node| wait_for("the setting", || (timeout_of(node) == "60000").then_some(())));
        let (is_over, ran) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let threads = (0..3).map(|id| {
            let (is_over, ran, mut port) = (is_over.clone(), ran.clone(), nodes[0].server.port);
            std::thread::spawn(move || {
                let mut client = Follower::default();
                let mut count = 0;
                while !is_over.load(Ordering::Relaxed) {
                    let (reply, at) = client.call(port, &format!("INCR counter:{id}"));
                    count += 1;
                    assert_eq!(reply, Value::Int(count), "client {id}");
                    let (reply, at) = client.call(at, &format!("GET counter:{id}"));
                    assert_eq!(reply.as_text(), Some(count.to_string().as_str()), "client {id}");
                    port = at;
                    ran.fetch_add(1, Ordering::Relaxed);
                }
            })
        });
        let threads = threads.collect();
        Counters { is_over, ran, threads }
    }
    fn go_on(&self) {
        let before = self.ran.load(Ordering::Relaxed);
        wait_for("clients to be served", || (self.ran.load(Ordering::Relaxed) > before + 10).then_some(()));
    }
    fn end(self) {
        self.go_on();
        self.is_over.store(true, Ordering::Relaxed);
        self.threads.into_iter().for_each(|client| client.join().expect("no client saw an error"));
    }
}

/// What CLUSTER EXPLAIN says: codes and sentences.
fn explained(node: &Node, question: &str) -> Vec<(String, String)> {
    let reply = node.client().ok(format!("CLUSTER EXPLAIN {question}").trim_end());
    let text = |finding: &Value, name: &str| {
        let fields = finding.as_list().expect("pairs").to_vec();
        let at = fields.iter().position(|f| f.as_text() == Some(name)).expect(name);
        fields[at + 1].as_text().expect("text").to_string()
    };
    reply.as_list().expect("findings").iter().map(|f| (text(f, "code"), text(f, "text"))).collect()
}

fn has(node: &Node, code: &str) -> bool {
    explained(node, "").iter().any(|(own, _)| own == code)
}

#[test]
fn a_primary_that_refuses_writes_for_its_memory_is_named() {
    let nodes = cluster();
    let is_named = |node: &Node| has(node, "full");
    nodes[0].client().ok("SET k v");
    assert!(!is_named(&nodes[2]));
    nodes[0].client().ok("CONFIG SET maxmemory 1");
    assert!(is_named(&nodes[0]));
    tests::eventually("another node names it", || is_named(&nodes[2]));
    nodes[0].client().ok("ACL SETUSER default -observe");
    tests::eventually("the primary refuses to tell", || has(&nodes[2], "full-unknown"));
    nodes[1].client().ok("ACL SETUSER default -observe");
    tests::eventually("the replica refuses to tell", || has(&nodes[2], "durability-unknown"));
}

#[test]
fn refused_writes_and_a_replica_with_another_durability_are_named() {
    let mut nodes = cluster();
    assert!(!has(&nodes[2], "refuses-writes") && !has(&nodes[2], "durability-differs"));
    nodes[0].client().ok("CONFIG SET min-replicas-to-write 3");
    tests::eventually("the primary is named", || has(&nodes[2], "refuses-writes"));
    nodes[1].server.kill();
    let args = format!("--cluster-enabled yes --cluster-port {} --durability in-sync", nodes[1].bus_port);
    nodes[1].server.restart(&Vec::from_iter(args.split(' ')));
    for node in &nodes {
        tests::eventually("the replica is named", || has(node, "durability-differs"));
    }
}

#[test]
fn a_primary_that_shuts_down_passes_over_a_drained_replica() {
    for drained in [1, 2] {
        let mut nodes = tests::Cluster::new().replicas(2).args(&["--cluster-node-timeout", "10000"]).start();
        nodes[0].client().ok(&format!("CLUSTER DRAIN NODE {}", nodes[drained].id));
        nodes[0].server.shut_down("");
        tests::eventually("the other one leads", || nodes[3 - drained].client().info("role") == "master");
        assert!(!nodes[drained].server.log().contains("This node takes the place of primary"));
    }
}

#[test]
fn no_client_notices_that_a_node_is_drained() {
    let nodes = cluster();
    let counters = Counters::start(&nodes);
    for round in 0..2 {
        let (from, to) = (&nodes[round], &nodes[1 - round]);
        counters.go_on();
        to.client().ok(&format!("CLUSTER DRAIN NODE {}", from.id));
        wait_for("the role to move", || (to.client().info("role") == "master").then_some(()));
        tests::eventually("the end of it", || has(&nodes[2], "drained"));
        to.client().ok(&format!("CLUSTER DRAIN NODE {} STOP", from.id));
        assert!(!has(&nodes[2], "drained"));
        wait_for("the former primary", || (from.client().info("master_link_status") == "up").then_some(()));
    }
    counters.end();
    let loss = explained(&nodes[1], &format!("LOSS {}", nodes[0].id));
    assert!(loss.iter().any(|(code, _)| code == "survives"), "{loss:?}");
    let refused = nodes[0].client().call("CLUSTER DRAIN ZONE nowhere");
    assert!(matches!(&refused, Value::Error(text) if text.contains("availability-zone")), "{refused:?}");
}

#[test]
fn clients_notice_no_planned_change_of_primary() {
    const HAND_OVERS: usize = 10;
    let mut nodes = cluster();
    let counters = Counters::start(&nodes);
    for round in 0..HAND_OVERS {
        counters.go_on();
        let next = &nodes[1 - round % 2];
        wait_for("the replica to follow", || {
            (next.client().info("master_link_status") == "up").then_some(())
        });
        next.client().ok("CLUSTER FAILOVER");
        wait_for("the role", || (next.client().info("role") == "master").then_some(()));
    }
    counters.end();
    // One that waits when its primary ends is sent on before its connection goes.
    let (first, second) = nodes.split_at_mut(1);
    wait_for("the replica to follow", || {
        (second[0].client().info("master_link_status") == "up").then_some(())
    });
    let mut client = first[0].client();
    first[0].server.signal(libc::SIGTERM);
    let moved = format!("MOVED 14356 {}", second[0].address());
    wait_for("the redirect", || {
        match client
            .try_call(&["SET", "counter:0", "1"])
            .unwrap_or_else(|e| panic!("{e} {}", first[0].server.log()))
        {
            Value::Error(text) => {
                assert_eq!(text, moved);
                Some(())
            }
            _ => None,
        }
    });
    assert!(first[0].server.wait().success());
}

#[test]
fn a_client_port_that_cannot_be_reached_is_named() {
    let mut nodes = cluster();
    tests::eventually("all answer", || !has(&nodes[2], "client-port"));
    nodes[1].server.kill();
    let closed = tests::server::free_port();
    let args = format!(
        "--cluster-enabled yes --cluster-port {} --cluster-announce-port {closed}",
        nodes[1].bus_port
    );
    nodes[1].server.restart(&Vec::from_iter(args.split(' ')));
    let is_it =
        |(code, text): &(String, String)| code == "client-port" && text.contains(&format!(":{closed} "));
    tests::eventually("the replica is named", || explained(&nodes[2], "").iter().any(is_it));
}

#[test]
fn a_replica_that_cannot_log_in_to_its_primary_is_named() {
    let nodes = cluster();
    tests::eventually("the link is up", || !has(&nodes[1], "replica-link"));
    nodes[1].client().ok("CONFIG SET masteruser nobody masterauth wrong");
    nodes[0].client().ok("CLIENT KILL TYPE replica");
    nodes.iter().for_each(|node| tests::eventually("the link is named", || has(node, "replica-link")));
    let names_directive = || explained(&nodes[1], "").iter().any(|(_, text)| text.contains("masterauth"));
    tests::eventually("the cause is named", names_directive);
}
