//! Clusters with different numbers of shards as regions. Clients write in both while the line between them is cut, slots move, primaries
//! change and a third region joins. In the end each write counts once, everywhere.

use proto::Slot;
use proto::resp::Refusal;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tests::client::flat;
use tests::cluster_node::ClusterNode;
use tests::regions::{self, settle, tool, tool_fails, wait_for_link};
use tests::relay::Relay;
use tests::{Client, Cluster, Server, Value, cli, eventually, wait_for};

/// Groups of keys, each in a slot of its own. The slots are spread evenly.
const GROUPS: usize = 16;
/// The first slot of the primary that is killed.
const KILLED_FROM: u16 = 10_923;
/// Elements of the large set, and half-KiBs of the large string.
const LARGE: usize = 5000;
/// The writes of [`Writer::round`], in a form that can be repeated if the reply is lost.
const ONCE: &str = "if redis.call('SADD', KEYS[1], ARGV[1]) == 1 then redis.call('INCRBY', KEYS[2], 3) \
    redis.call('HINCRBY', KEYS[3], 'sum', 2) redis.call('HSET', KEYS[3], ARGV[1], 1) redis.call('RPUSH', KEYS[4], ARGV[1]) end";

fn slot_of(group: usize) -> Slot {
    Slot::new((group * Slot::COUNT / GROUPS) as u16).expect("there are so many")
}

fn keys_of(group: usize) -> [String; 4] {
    let tag = String::from_utf8_lossy(&slot_of(group).tag()).into_owned();
    ["set", "count", "hash", "list"].map(|name| format!("{{{tag}}}{name}"))
}

/// A client of one cluster that follows redirects, and waits while it is refused.
struct ClusterClient {
    ports: Vec<u16>,
    connections: HashMap<u16, Client>,
    /// That of the node which is killed. It only redirects commands that cannot be repeated.
    killed_port: Option<u16>,
}

impl ClusterClient {
    fn new(nodes: &[ClusterNode]) -> ClusterClient {
        ClusterClient {
            ports: nodes.iter().map(|node| node.server.port).collect(),
            connections: HashMap::new(),
            killed_port: None,
        }
    }

    /// `is_repeatable`: it may be sent again when nobody knows whether it has run.
    fn call(&mut self, words: &[&str], is_repeatable: bool) -> Value {
        let mut attempts = 0..;
        wait_for(words[0], || {
            let mut port = self.ports[attempts.next()? % self.ports.len()];
            for _redirect in 0..2 {
                let connection = match self.connections.entry(port) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => new.insert(Client::connect(port).ok()?),
                };
                match connection.try_call(words) {
                    Ok(Value::Error(text)) if text.starts_with("MOVED") => {
                        port = text.rsplit(':').next()?.parse().ok()?
                    }
                    Ok(Value::Error(text)) => {
                        assert!(is_repeatable || Refusal::of(text.as_bytes()).is_some(), "{words:?}: {text}");
                        return None;
                    }
                    Ok(reply) => return Some(reply),
                    Err(error) => {
                        assert!(is_repeatable || Some(port) == self.killed_port, "{words:?}: {error}");
                        self.connections.remove(&port);
                        return None;
                    }
                }
            }
            None
        })
    }

    fn read(&mut self, line: &str) -> String {
        flat(&self.call(&line.split(' ').collect::<Vec<_>>(), true))
    }
}

/// Writes in one region, one group after the other.
struct Writer {
    region: &'static str,
    rounds: AtomicUsize,
    is_over: AtomicBool,
}

impl Writer {
    fn new(region: &'static str) -> Writer {
        Writer { region, rounds: AtomicUsize::new(0), is_over: AtomicBool::new(false) }
    }

    fn run(&self, mut client: ClusterClient) {
        while !self.is_over.load(Ordering::Relaxed) {
            self.round(&mut client, self.rounds());
            self.rounds.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn round(&self, client: &mut ClusterClient, number: usize) {
        let ([set, count, hash, list], id) = (&keys_of(number % GROUPS), &self.id(number));
        if slot_of(number % GROUPS).number() >= KILLED_FROM {
            client.call(&["EVAL", ONCE, "4", set, count, hash, list, id], true);
            return;
        }
        let writes: [&[&str]; 5] = [
            &["SADD", set, id],
            &["INCRBY", count, "3"],
            &["HINCRBY", hash, "sum", "2"],
            &["HSET", hash, id, "1"],
            &["RPUSH", list, id],
        ];
        writes.iter().for_each(|words| _ = client.call(words, false));
    }

    fn rounds(&self) -> usize {
        self.rounds.load(Ordering::Relaxed)
    }

    fn id(&self, number: usize) -> String {
        format!("{}-{number}", self.region)
    }

    /// What it has put into a group, in order.
    fn ids(&self, group: usize) -> Vec<String> {
        (group..self.rounds()).step_by(GROUPS).map(|number| self.id(number)).collect()
    }
}

/// Ends the writers, also if the test fails.
struct Load<'a>(&'a [Writer; 2]);

impl Load<'_> {
    /// Waits until both regions have written each group twice more.
    fn goes_on(&self) {
        for (writer, before) in self.0.each_ref().map(|writer| (writer, writer.rounds())) {
            eventually("clients write", || writer.rounds() > before + 2 * GROUPS);
        }
    }
}

impl Drop for Load<'_> {
    fn drop(&mut self) {
        self.0.iter().for_each(|writer| writer.is_over.store(true, Ordering::Relaxed));
    }
}

/// Has a node reach the nodes of other regions through their relays.
fn use_relays(node: &ClusterNode, relays: &[Relay]) {
    let pair = |relay: &Relay| format!("127.0.0.1:{}=127.0.0.1:{}", relay.target, relay.port);
    let map = relays.iter().map(pair).collect::<Vec<_>>().join(" ");
    assert_eq!(flat(&node.client().try_call(&["CONFIG", "SET", "region-address-map", &map]).unwrap()), "OK");
}

fn move_group(nodes: &[ClusterNode], group: usize, to: usize) {
    let slot = slot_of(group);
    let source = nodes.iter().find(|node| node.owns(slot)).expect("a primary has it");
    source.insist(&format!(
        "CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {} NODE {}",
        slot.number() + 99,
        nodes[to].id
    ));
    eventually("the slots have moved", || nodes[to].owns(slot));
}

fn write_large_values(nodes: &[ClusterNode], region: &str) {
    let members: Vec<String> = (0..LARGE).map(|number| format!("{region}-{number}")).collect();
    let mut client = ClusterClient::new(nodes);
    client.call(
        &["SADD", "large-set"].into_iter().chain(members.iter().map(String::as_str)).collect::<Vec<_>>(),
        true,
    );
    client.call(&["SET", &format!("large-{region}"), &"x".repeat(LARGE * 512)], true);
}

fn has_each_write_once(nodes: &[ClusterNode], writers: &[Writer; 2]) {
    let mut client = ClusterClient::new(nodes);
    for group in 0..GROUPS {
        let [set, count, hash, list] = keys_of(group);
        let rounds: usize = writers.iter().map(|writer| writer.ids(group).len()).sum();
        let reads = [
            format!("SCARD {set}"),
            format!("GET {count}"),
            format!("HGET {hash} sum"),
            format!("HLEN {hash}"),
        ];
        let expected = [rounds, 3 * rounds, 2 * rounds, rounds + 1].map(|number| number.to_string());
        assert_eq!(reads.map(|line| client.read(&line)), expected, "group {group} at {}", nodes[0].address());
        let entries = client.read(&format!("LRANGE {list} 0 -1"));
        for writer in writers {
            let own: Vec<&str> = entries.split(' ').filter(|id| id.starts_with(writer.region)).collect();
            assert_eq!(own, writer.ids(group), "group {group} at {}", nodes[0].address());
        }
    }
    let sizes = ["SCARD large-set", "STRLEN large-eu", "STRLEN large-us"].map(|line| client.read(line));
    assert_eq!(sizes, [2 * LARGE, LARGE * 512, LARGE * 512].map(|number| number.to_string()));
}

/// Changes a value in a node's file, as a bad disk would. No region hears of that.
fn falsify(node: &mut ClusterNode, from: &[u8], to: &[u8]) {
    node.server.shut_down("SAVE");
    let path = node.server.dir.join("dump.rdb");
    let mut file = std::fs::read(&path).expect("it has saved");
    let at = file.windows(from.len()).position(|bytes| bytes == from).expect("the value is in the file");
    file[at..at + to.len()].copy_from_slice(to);
    std::fs::write(path, file).expect("the folder is ours");
    node.start_again();
    node.waits_for("cluster_state", "ok");
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn each_write_counts_once_after_a_cut_moves_failovers_and_a_join() {
    // A primary whose lease ends closes connections (W12). On a busy machine a short lease ends without a fault.
    let args = [
        "--repl-diskless-sync-delay",
        "0",
        "--cluster-node-timeout",
        "10000",
        "--region-check-interval",
        "1",
    ];
    let eu = Cluster::new().shards(2).replicas(1).args(&args).start();
    // The primary that is killed loses no write that it has acknowledged.
    let durable = [&args[..], &["--durability", "in-sync"]].concat();
    let mut us = Cluster::new().shards(3).replicas(1).args(&durable).start();
    let mut asia =
        Cluster::new().args(&["--rdbchecksum", "no", "--cluster-announce-ip", "127.0.0.1"]).start();
    let relay = |node: &ClusterNode| Relay::start(node.server.port, Duration::from_millis(10));
    let relays: Vec<Relay> = eu.iter().chain(&us).map(relay).collect();
    let (to_eu, to_us) = relays.split_at(eu.len());
    eu.iter().for_each(|node| use_relays(node, to_us));
    us.iter().for_each(|node| use_relays(node, to_eu));
    ClusterClient::new(&eu).call(&["SET", "odd\nkey", "the-true-value"], true);
    regions::unite(&[&eu[0].server, &us[0].server]);

    let writers = ["eu", "us"].map(Writer::new);
    std::thread::scope(|scope| {
        let load = Load(&writers);
        let at_us = ClusterClient { killed_port: Some(us[2].server.port), ..ClusterClient::new(&us) };
        for (writer, client) in writers.iter().zip([ClusterClient::new(&eu), at_us]) {
            scope.spawn(|| writer.run(client));
        }
        load.goes_on();
        move_group(&eu, 1, 1);
        move_group(&us, 2, 1);
        load.goes_on();

        relays.iter().for_each(Relay::cut);
        wait_for_link(&eu[0].server, "us", "unreachable");
        write_large_values(&eu, "eu");
        write_large_values(&us, "us");
        move_group(&eu, 9, 0);
        move_group(&us, 6, 0);
        cli::succeeds(cli::cluster(&[], &["failover", &eu[3].address()]));
        us[2].server.kill();
        eventually("the replica takes over", || us[5].owns(slot_of(GROUPS - 1)));
        us[2].start_again();
        use_relays(&us[2], to_eu);
        load.goes_on();
        assert_eq!(ClusterClient::new(&us).read("EXISTS large-eu"), "0", "the line is cut");

        relays.iter().for_each(Relay::heal);
        regions::join(&asia[0].server, "asia", &us[0].server);
        load.goes_on();
        tool(&eu[0].server, &["check"]);
    });

    let is_primary = |server: &&Server| server.info("role") == "master";
    settle(
        &eu.iter().chain(&us).chain(&asia).map(|node| &node.server).filter(is_primary).collect::<Vec<_>>(),
        2,
    );
    [&eu, &us, &asia].iter().for_each(|nodes| has_each_write_once(nodes, &writers));
    let checked = tool(&us[4].server, &["check"]);
    assert!(
        checked.contains(&format!("Keys: {}. Left out, since they are on their way: 0", 4 * GROUPS + 4)),
        "{checked}"
    );
    [&eu, &us]
        .iter()
        .for_each(|nodes| _ = cli::succeeds(cli::cluster(&[], &["verify", &nodes[0].address()])));

    let has_compared = |server: &Server| regions::link(server, "asia", "last_compared_ms") != "-1";
    let servers = || eu.iter().chain(&us).map(|node| &node.server);
    eventually("all have compared their slots", || servers().filter(is_primary).all(has_compared));
    for server in servers() {
        assert!(!server.log().contains("whose data differ"), "{}", server.log());
    }

    falsify(&mut asia[0], b"the-true-value", b"a-false-value!");
    let checked = tool_fails(&eu[0].server, &["check"]);
    let named = format!(r#""odd\nkey" (slot {}) is in eu, us; different in asia"#, Slot::of_key(b"odd\nkey"));
    assert!(checked.contains(&named) && checked.contains("Keys that differ: 1."), "{checked}");
    let checked = tool_fails(&eu[0].server, &["check", "--json", "--limit", "1"]);
    assert!(checked.contains(r#""key_hex": "6f64640a6b6579""#) && checked.contains("--limit 1"), "{checked}");
    eventually("the comparison in the background finds it", || {
        eu[0].server.run("CLUSTER EXPLAIN").contains("whose data differ from region asia: 1.")
    });
}
