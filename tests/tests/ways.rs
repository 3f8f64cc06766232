//! Each way in which a command runs ends alike: for monitoring, for in-sync replicas and for the lease.

use crate::turns::halt;
use tests::{Client, Cluster, Server, eventually};

/// A write with a long reply. `$` stands for its key, which holds a long string. The router's node has `b`, and another shard `a`.
struct Way {
    name: &'static str,
    /// The command as commandstats names it.
    command: &'static str,
    line: String,
}

fn ways() -> Vec<Way> {
    let script =
        |first: &str, keys: &str| format!("EVAL \"{first} return redis.call('GETDEL', KEYS[1])\" {keys}");
    let spin = "for i = 1, 1000000 do end";
    let query = "GRAPH.QUERY $g \"UNWIND range(1, 30000) AS i WITH collect(i) AS all CREATE () RETURN all\"";
    let ways = [
        ("fast path", "getdel", "GETDEL $".into()),
        ("script", "eval", script("", "1 $")),
        ("script that moves", "eval", script(spin, "1 $")),
        ("script under the global lock", "eval", script(&format!("redis.call('DBSIZE') {spin}"), "1 $")),
        ("side thread", "eval", script("", &format!("1 ${}", " x".repeat(3000)))),
        ("graph job", "graph.query", query.into()),
        ("debugger", "eval", script("", "1 $")),
        ("copies", "eval", script("", "2 $ a")),
    ];
    Vec::from(ways.map(|(name, command, line)| Way { name, command, line }))
}

impl Way {
    fn key(&self) -> String {
        format!("{{b}}{}", self.name.replace(' ', "-"))
    }

    fn prepare(&self, server: &Server) {
        server.client().ok(&format!("SETRANGE {} 100000 x", self.key()));
    }

    /// The client's next reply is that of the command.
    fn send(&self, server: &Server, router: u16) -> Client {
        let mut client = Client::connect(if self.name == "copies" { router } else { server.port }).unwrap();
        if self.name == "debugger" {
            client.ok("SCRIPT DEBUG SYNC");
        }
        client.send_raw(format!("{}\n", self.line.replace('$', &self.key())).as_bytes()).unwrap();
        if self.name == "debugger" {
            client.receive().unwrap();
            assert_eq!(client.run("continue"), "<endsession>");
        }
        client
    }

    fn is_counted_once(&self, server: &Server) -> bool {
        let line = format!("cmdstat_{}:calls=1,", self.command);
        server.client().text("INFO commandstats").to_lowercase().contains(&line)
    }
}

#[test]
fn each_way_is_logged_counted_and_monitored_once() {
    let args = ["--slowlog-log-slower-than", "0", "--commandlog-reply-larger-than", "90000"];
    let nodes = Cluster::new().shards(2).args(&args).start();
    nodes[0].waits_for("cluster_feature_level", "10");
    let (server, router) = (&nodes[0].server, nodes[0].open_router());
    for way in ways() {
        way.prepare(server);
        let (mut operator, mut monitor) = (server.client(), server.client());
        for command in ["CONFIG RESETSTAT", "SLOWLOG RESET", "COMMANDLOG RESET LARGE-REPLY"] {
            operator.ok(command);
        }
        monitor.ok("MONITOR");
        assert!(way.send(server, router).receive_text().len() > 90000, "{}", way.name);
        operator.ok("ECHO end");
        let lines =
            std::iter::repeat_with(|| monitor.receive_text()).take_while(|line| !line.contains("ECHO"));
        let logs =
            [lines.collect(), operator.run("SLOWLOG GET -1"), operator.run("COMMANDLOG GET -1 LARGE-REPLY")];
        // The owners' own commands on copies have no text of a script.
        let counts = logs.map(|log| log.matches(&way.command.to_uppercase()).count());
        assert_eq!((counts, way.is_counted_once(server)), ([1; 3], true), "{}", way.name);
    }
}

#[test]
fn each_way_waits_for_an_in_sync_replica() {
    // Without its only other voter the primary cannot drop the replica, and its lease outlasts the test.
    let args = ["--durability", "in-sync", "--cluster-node-timeout", "600000"];
    let nodes = Cluster::new().replicas(1).witnesses(1).args(&args).start();
    let server = &nodes[0].server;
    server.client().ok("CONFIG SET min-in-sync 2");
    nodes[0].insist("SET first 1");
    for way in ways().iter().filter(|way| way.name != "copies") {
        way.prepare(server);
        server.client().ok("CONFIG RESETSTAT");
        for node in &nodes[1..] {
            node.server.freeze();
        }
        let mut client = way.send(server, 0);
        eventually(way.name, || way.is_counted_once(server));
        assert_eq!(server.run("PING"), "PONG");
        assert!(!client.has_reply(), "{}", way.name);
        nodes[1].server.signal(libc::SIGCONT);
        assert!(client.receive_text().len() > 90000, "{}", way.name);
        nodes[2].server.signal(libc::SIGCONT);
    }
}

#[test]
fn no_thread_answers_after_the_lease_has_ended() {
    let nodes = Cluster::new().witnesses(2).start();
    let server = &nodes[0].server;
    nodes[0].insist("SET first 1");
    let scripts = [halt(server, "moved", 0), halt(server, "side", 3000)];
    for node in &nodes[1..] {
        node.server.freeze();
    }
    eventually("the lease has ended", || server.run("GET first").starts_with("CLUSTERDOWN"));
    let mut signal = server.client();
    signal.ok("SUBSCRIBE go");
    for mut script in scripts {
        assert!(script.receive().is_err());
    }
    assert!(server.info("cmdstat_eval").starts_with("calls=2,"));
}

#[test]
fn the_time_of_lua_is_not_charged_to_the_next_command() {
    let server = Server::start(&[]);
    let script = "for i = 1, 100 do for j = 1, 200000 do end redis.call('GET', KEYS[1]) end";
    server.client().try_call(&["EVAL", script, "1", "k"]).unwrap();
    let median_us = |command: &str| -> f64 {
        server
            .info(&format!("latency_percentiles_usec_{command}"))
            .split(['=', ','])
            .nth(1)
            .unwrap()
            .parse()
            .unwrap()
    };
    assert!(median_us("get") * 100.0 < median_us("eval") / 4.0);
}
