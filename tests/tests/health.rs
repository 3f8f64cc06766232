//! The verdict of health says what a client gets, wherever it is shown.

use std::cell::RefCell;
use tests::cluster_node::ClusterNode;
use tests::server::free_port;
use tests::{Client, Cluster, cli, eventually, eventually_or};

/// Two shards: node 0 has the key `b`, and node 1 has `a`. Nodes 2 and 3 are their replicas, and node 4 is a witness.
struct Watched {
    nodes: Vec<ClusterNode>,
    http_port: u16,
}

impl Watched {
    fn start(args: &[&str]) -> Watched {
        let args =
            [&["--workers", "2", "--busy-reply-threshold", "20", "--cluster-node-timeout", "2000"], args]
                .concat();
        let (nodes, http_port) =
            (Cluster::new().shards(2).replicas(1).witnesses(1).args(&args).start(), free_port());
        nodes[0].client().ok(&format!("CONFIG SET http-port {http_port}"));
        nodes[0].waits_for("cluster_voters", "5");
        Watched { nodes, http_port }
    }

    fn page(&self, path: &str) -> String {
        tests::http::exchange(self.http_port, format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap()
    }

    fn passes(&self, words: &[&str]) -> bool {
        cli::cluster(&[], &[words, &[&self.nodes[0].address()]].concat()).output().unwrap().status.success()
    }

    /// Waits until node 0 refuses these commands, some node refuses any or none does, and all verdicts say so.
    fn expect(&self, refused: &str, is_all_served: bool) {
        let (node, wrong) = (&self.nodes[0], RefCell::new(""));
        let runs = |node: &ClusterNode, words: &[&str]| {
            Client::connect(node.server.port)
                .and_then(|mut c| c.try_call(words))
                .is_ok_and(|reply| !reply.is_error())
        };
        let seen =
            || match [&["GET", "b"][..], &["GET", "f"], &["SET", "f", "1"]].map(|words| runs(node, words)) {
                [true, true, true] => "none",
                [true, true, false] => "writes",
                [false, true, _] => "some",
                _ => "all",
            };
        let is_down = || {
            node.client()
                .try_call(&["GET", "f"])
                .is_ok_and(|reply| tests::client::flat(&reply).starts_with("CLUSTERDOWN"))
        };
        let is_other_served = || [1, 3].iter().any(|i| runs(&self.nodes[*i], &["SET", "a", "1"]));
        let checks: [(&str, &dyn Fn() -> bool); _] = [
            ("clients", &|| seen() == refused && (refused == "none" && is_other_served()) == is_all_served),
            ("INFO", &|| node.server.info("refused_commands") == refused),
            ("CLUSTER INFO", &|| (node.cluster_info("cluster_state") == "fail") == is_down()),
            ("/metrics", &|| {
                self.page("/metrics").contains(&format!("refused_commands{{commands=\"{refused}\"}} 1"))
            }),
            ("/ready", &|| self.page("/ready").contains(" 503 ") == (refused == "all")),
            ("explain", &|| self.passes(&["explain"]) == is_all_served),
            ("check", &|| self.passes(&["check"]) == is_all_served),
        ];
        let agree =
            || checks.iter().find(|(_, holds)| !holds()).map(|(name, _)| wrong.replace(name)).is_none();
        eventually_or(refused, agree, || {
            format!("{}: {}", wrong.borrow(), node.server.run("CLUSTER EXPLAIN"))
        });
    }
}

#[test]
fn changed_settings_and_a_slow_script() {
    let cluster = Watched::start(&[]);
    let mut operator = cluster.nodes[0].client();
    for (name, bad, good) in [("maxmemory", 1, 0), ("min-replicas-to-write", 2, 0)] {
        operator.ok(&format!("CONFIG SET {name} {bad}"));
        cluster.expect("writes", false);
        operator.ok(&format!("CONFIG SET {name} {good}"));
        cluster.expect("none", true);
    }
    let mut looping = cluster.nodes[0].client();
    looping.send(&["EVAL", "redis.call('GET', KEYS[1]) while true do end", "1", "b"]).unwrap();
    cluster.expect("some", false);
    operator.ok("SCRIPT KILL");
    cluster.expect("none", true);
}

#[test]
fn replicas_that_shut_down_and_a_shard_that_is_lost() {
    let mut cluster = Watched::start(&[]);
    eventually("the cluster is whole", || cluster.passes(&["check", "--strict"]));
    for replica in [2, 3] {
        cluster.nodes[replica].server.shut_down("");
        cluster.expect("none", true);
        assert!(!cluster.passes(&["check", "--strict"]));
    }
    cluster.nodes[1].server.kill();
    cluster.expect("all", false);
    cluster.nodes[0].insist("CONFIG SET cluster-require-full-coverage no");
    cluster.expect("none", false);
}

#[test]
fn a_stalled_replica_lost_data_and_lost_voters() {
    let mut cluster = Watched::start(&["--durability", "in-sync", "--min-in-sync", "2"]);
    cluster.expect("none", true);
    cluster.nodes[2].server.freeze();
    cluster.expect("writes", false);
    cluster.nodes[2].server.signal(libc::SIGCONT);
    cluster.expect("none", true);
    cluster.nodes[3].server.kill();
    cluster.nodes[1].restart();
    cluster.expect("all", false);
    cluster.nodes[3].server.launch_again(&["--cluster-restored", "yes"]);
    cluster.expect("none", true);
    for node in &mut cluster.nodes[1..] {
        node.server.kill();
    }
    cluster.expect("all", false);
}

#[test]
fn a_router_that_cannot_log_in_is_an_error_at_each_node() {
    let nodes = Cluster::new().shards(2).start();
    let router = nodes[1].open_router();
    nodes[1].client().ok("CONFIG SET masteruser nobody masterauth wrong");
    let has_error = |node: &ClusterNode| node.server.run("CLUSTER EXPLAIN").contains("severity error");
    assert!(Client::connect(router).unwrap().run("GET b").starts_with("WRONGPASS"));
    eventually("both say so", || nodes.iter().all(has_error));
    nodes[1].client().ok("CONFIG SET masteruser default");
    Client::connect(router).unwrap().ok("GET b");
    eventually("both are content", || !nodes.iter().any(has_error));
}

#[test]
fn a_node_of_another_cluster_at_the_address_of_a_member_gets_no_search_and_no_call() {
    let mut nodes = Cluster::new().shards(2).args(&["--cluster-node-timeout", "600000"]).start();
    let mut others = Cluster::new().shards(2).start();
    for cluster in [&nodes, &others] {
        cluster[1].insist("FT.CREATE books SCHEMA title TEXT");
    }
    others[1].insist("HSET a title Emma");
    nodes[0].insist("FT.SEARCH books Emma");
    nodes[1].server.kill();
    others[1].server.shut_down("SAVE");
    others[1].server.port = nodes[1].server.port;
    others[1].start_again();
    let mut stranger = others[1].client();
    let mut client = nodes[0].client();
    client.send(&["FT.SEARCH", "books", "Emma"]).unwrap();
    eventually("the login is refused", || stranger.run("ACL LOG").contains("reason auth"));
    assert!(nodes[0].server.run("CLUSTER EXPLAIN").contains("for another node"));
    assert!(!stranger.run("INFO commandstats").contains("cluster|route"), "nothing follows the login");
    let called = cli::cluster(&[], &["call", &nodes[0].address(), "FLUSHALL"]).output().unwrap();
    assert!(cli::text(&called).contains("another node than") && stranger.run("DBSIZE") == "1");
    assert!(!client.has_reply() || client.receive().unwrap().is_error());
}
