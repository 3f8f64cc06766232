//! In-sync durability of a cluster of processes: what was acknowledged is held by every member of the in-sync set, and
//! survives the death of the primary.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tests::cluster_node::ClusterNode;
use tests::{Client, Server, Value, wait_for};

/// A primary, its replica and a witness.
struct Trio {
    nodes: Vec<Server>,
    ids: Vec<String>,
}

fn info(server: &Server, section: &str, field: &str) -> Option<String> {
    let text = Client::connect(server.port).ok()?.try_call(&["INFO", section]).ok()?;
    let text = text.as_text()?.to_string();
    let line = text.lines().find_map(|l| l.strip_prefix(field)?.strip_prefix(':'))?;
    Some(line.trim().to_string())
}

impl Trio {
    fn start(durability: &str, more: &[&str]) -> Trio {
        let args = [&["--durability", durability, "--workers", "2"], more].concat();
        let nodes = tests::Cluster::new().replicas(1).witnesses(1).args(&args).start();
        let (nodes, ids) = nodes.into_iter().map(|node| (node.server, node.id)).unzip();
        let trio = Trio { nodes, ids };
        trio.wait_whole();
        trio
    }

    /// Who serves all slots, as most see it: not one that is stopped.
    fn primary(&self) -> usize {
        wait_for("a primary that serves", || {
            (0..2).find(|i| {
                let Ok(mut client) = Client::connect(self.nodes[*i].port) else { return false };
                let role = info(&self.nodes[*i], "replication", "role");
                role.as_deref() == Some("master")
                    && client.try_call(&["GET", "nothing"]).is_ok_and(|v| !v.is_error())
            })
        })
    }

    fn copies(&self, i: usize) -> Option<String> {
        info(&self.nodes[i], "replication", "in_sync_copies")
    }

    /// Waits until both copies are in the set and a failover would succeed.
    fn wait_whole(&self) -> usize {
        wait_for("both copies in the set", || {
            let i = self.primary();
            let text = self.nodes[i].client().call("CLUSTER INFO").as_text()?.to_string();
            let is_whole = self.copies(i)? == "2" && text.contains("cluster_can_fail_over:yes");
            is_whole.then_some(i)
        })
    }

    fn kill(&mut self, i: usize) {
        self.nodes[i].kill();
    }
    fn restart(&mut self, i: usize) {
        self.nodes[i].start_again();
    }
}

fn is_ok(value: &Value) -> bool {
    value.as_text() == Some("OK")
}

#[test]
fn a_silent_replica_holds_writes_until_it_is_dropped_and_is_added_again() {
    let trio = Trio::start("in-sync", &[]);
    assert_eq!(trio.ids.len(), 3);
    let mut client = trio.nodes[0].client();
    assert!(is_ok(&client.call("SET before 1")));
    let replica = &trio.nodes[1];
    // What was acknowledged is there, without any wait.
    let mut reader = replica.client();
    reader.call("READONLY");
    assert_eq!(reader.call("GET before").as_text(), Some("1"));

    replica.freeze();
    assert!(is_ok(&client.call("SET held 1")));
    assert_eq!(
        trio.copies(0).as_deref(),
        Some("1"),
        "the write is held until the silent member has left the set"
    );
    // The replica is still stopped, so this would never end if it waited for that one.
    assert!(is_ok(&client.call("SET alone 1")) && client.call("GET alone").as_text() == Some("1"));

    replica.signal(libc::SIGCONT);
    wait_for("it is added again", || (trio.copies(0)? == "2").then_some(()));
    assert!(is_ok(&client.call("SET after 1")));
    assert_eq!(reader.call("GET after").as_text(), Some("1"));
    assert_eq!(reader.call("GET alone").as_text(), Some("1"));
}

#[test]
fn the_topology_is_told_while_a_write_waits_for_a_silent_replica() {
    let trio = Trio::start("in-sync", &["--cluster-node-timeout", "15000"]);
    let (mut writer, mut monitor) = (trio.nodes[0].client(), trio.nodes[0].client());
    // Without the witness the replica cannot be dropped from the set.
    trio.nodes[1..].iter().for_each(Server::freeze);
    writer.send(&["SET", "held", "1"]).expect("it serves");
    wait_for("the write has run", || info(&trio.nodes[0], "keyspace", "db0"));
    assert_eq!(monitor.text("PING"), "PONG");
    for name in ["INFO", "MYID", "NODES", "SHARDS", "SLOTS"] {
        monitor.ok(&format!("CLUSTER {name}"));
        assert_eq!(trio.copies(0).as_deref(), Some("2"), "CLUSTER {name} has waited for the replica");
    }
    monitor
        .send(&["CLUSTER", "COUNTKEYSINSLOT", &proto::Slot::of_key(b"held").number().to_string()])
        .expect("it serves");
    trio.nodes[2].signal(libc::SIGCONT);
    assert_eq!(monitor.receive_text(), "1");
    assert_eq!(trio.copies(0).as_deref(), Some("1"), "a count of keys shows the write, so it waits");
}

#[test]
fn a_read_of_what_is_not_acknowledged_waits_as_well() {
    let trio = Trio::start("in-sync", &[]);
    trio.nodes[1].signal(libc::SIGSTOP);
    let (mut writer, mut reader) = (trio.nodes[0].client(), trio.nodes[0].client());
    let started = Instant::now();
    writer.send(&["SET", "dirty", "1"]).expect("it serves");
    wait_for("the read sees it", || (reader.call("GET dirty").as_text() == Some("1")).then_some(()));
    assert!(started.elapsed() >= Duration::from_millis(100), "a dirty read after {:?}", started.elapsed());
    assert!(is_ok(&writer.receive().expect("an answer")));
    trio.nodes[1].signal(libc::SIGCONT);
}

#[test]
fn writes_are_refused_below_min_in_sync() {
    let trio = Trio::start("in-sync", &["--min-in-sync", "2"]);
    let mut client = trio.nodes[0].client();
    assert!(is_ok(&client.call("SET k 1")));
    trio.nodes[1].freeze();
    // The client is disconnected, unless the replica has been dropped already.
    let reply = client.try_call(&["SET", "k", "2"]);
    assert!(!reply.is_ok_and(|reply| is_ok(&reply)), "a write with one copy was acknowledged");
    let mut client = trio.nodes[0].client();
    assert_eq!(client.run("EXISTS k"), "1");
    let refusal = client.call("SET k 2");
    assert_eq!(refusal, Value::Error("NOREPLICAS Not enough in-sync copies to write.".into()));
    trio.nodes[1].signal(libc::SIGCONT);
    wait_for("writes go on", || is_ok(&client.call("SET k 3")).then_some(()));
}

#[test]
fn a_planned_failover_keeps_the_acknowledged_replies_of_a_slow_reader() {
    let trio = Trio::start("in-sync", &["--cluster-node-timeout", "15000"]);
    let (mut client, mut reader) = (trio.nodes[0].client(), trio.nodes[0].client());
    client.ok("SETRANGE large 499999 x");
    reader.send_raw("GET large\r\nINCR count\r\n".repeat(32).as_bytes()).expect("it serves");
    wait_for("all has run", || (client.run("GET count") == "32").then_some(()));
    trio.nodes[1].client().ok("CLUSTER FAILOVER");
    wait_for("the failover", || (trio.wait_whole() == 1).then_some(()));
    assert_eq!(trio.nodes[1].run("INCR count"), "33");
    for count in 1..=32 {
        assert_eq!(reader.receive().expect("it was acknowledged").as_text().map(str::len), Some(500_000));
        assert_eq!(reader.receive().expect("it was acknowledged"), Value::Int(count));
    }
}

/// Writes ever larger numbers to a key of its own, to whoever serves; returns the last that was acknowledged.
fn load(ports: Vec<u16>, key: String, stop: Arc<AtomicBool>) -> JoinHandle<u64> {
    std::thread::spawn(move || {
        let (mut acknowledged, mut serial, mut at) = (0, 0u64, 0);
        let mut client = None;
        while !stop.load(Ordering::Relaxed) {
            serial += 1;
            if client.is_none() {
                client = Client::connect(ports[at % ports.len()]).ok();
            }
            let answer =
                client.as_mut().map(|c: &mut Client| c.try_call(&["SET", &key, &serial.to_string()]));
            match answer {
                Some(Ok(value)) if is_ok(&value) => acknowledged = serial,
                _ => {
                    (client, at) = (None, at + 1);
                    std::thread::sleep(Duration::from_millis(5));
                }
            }
        }
        acknowledged
    })
}

fn survives_kills(durability: &str, more: &[&str], rounds: usize) {
    let mut trio = Trio::start(durability, more);
    for round in 0..rounds {
        let primary = trio.wait_whole();
        let stop = Arc::new(AtomicBool::new(false));
        let ports: Vec<u16> = trio.nodes[..2].iter().map(|n| n.port).collect();
        let loads: Vec<_> =
            (0..4).map(|n| load(ports.clone(), format!("{round}:{n}"), stop.clone())).collect();
        std::thread::sleep(Duration::from_millis(150 + 37 * round as u64));
        trio.kill(primary);
        let next = 1 - primary;
        wait_for("the replica takes over", || {
            let mut client = Client::connect(trio.nodes[next].port).ok()?;
            is_ok(&client.try_call(&["SET", "taken over", "1"]).ok()?).then_some(())
        });
        std::thread::sleep(Duration::from_millis(50));
        stop.store(true, Ordering::Relaxed);
        let promised: Vec<u64> = loads.into_iter().map(|l| l.join().expect("the load ends well")).collect();
        let mut client = trio.nodes[next].client();
        for (n, promised) in promised.iter().enumerate() {
            assert!(*promised > 0, "round {round}: nothing was acknowledged");
            let shown = client.call(&format!("GET {round}:{n}"));
            let shown: u64 = shown.as_text().and_then(|t| t.parse().ok()).unwrap_or(0);
            assert!(shown >= *promised, "round {round}: {promised} was acknowledged, {shown} is there");
        }
        trio.restart(primary);
    }
    trio.wait_whole();
}

#[test]
fn nothing_acknowledged_is_lost_with_the_primary() {
    survives_kills("in-sync", &[], 10);
}

#[test]
fn nothing_acknowledged_is_lost_with_the_primary_in_the_fsync_class() {
    survives_kills("in-sync-fsync", &["--appendonly", "yes"], 3);
}

#[test]
fn clients_that_wait_for_each_other_get_no_busy_beside_a_slow_script() {
    let server = tests::Server::start(&["--busy-reply-threshold", "50", "--workers", "2"]);
    let (mut stuck, mut other) = (server.client(), server.client());
    // Short enough for a worker, since the script has a side thread.
    other.ok(&format!("RPUSH list {}", ["element"; 500].join(" ")));
    stuck.send(&["EVAL", "while true do end", "1", "held"]).unwrap();
    wait_for("a slow script", || format!("{:?}", other.call("GET held")).contains("BUSY").then_some(()));
    std::thread::scope(|threads| {
        for line in ["LPOS list missing", "LLEN list", "LPOS list missing", "LLEN list"] {
            let mut client = server.client();
            threads.spawn(move || (0..2000).for_each(|_| _ = client.ok(line)));
        }
    });
}

#[test]
fn a_script_without_end_costs_no_lease() {
    let trio = Trio::start("in-sync", &["--busy-reply-threshold", "50", "--workers", "2"]);
    let primary = &trio.nodes[0];
    let mut other = primary.client();
    let mut stuck = primary.client();
    stuck.send(&["EVAL", "redis.call('SET', KEYS[1], 1) while true do end", "1", "held"]).unwrap();
    wait_for("a slow script", || format!("{:?}", other.call("GET held")).contains("BUSY").then_some(()));
    // A snapshot meets it as well: it begins when the script has ended.
    primary.client().send(&["BGSAVE"]).unwrap();
    // Several times as long as a lease.
    let uptime = || info(primary, "server", "uptime_in_seconds").and_then(|s| s.parse::<u64>().ok());
    let began = wait_for("INFO", uptime);
    wait_for("some leases", || {
        let reply = other.call("SET elsewhere 1");
        assert!(is_ok(&reply), "the primary serves: {reply:?}");
        uptime().filter(|now| *now >= began + 4)
    });
}

#[test]
fn the_append_only_file_that_writes_wait_for_cannot_be_turned_off() {
    let nodes = tests::Cluster::new().args(&["--durability", "in-sync-fsync", "--appendonly", "yes"]).start();
    let mut client = nodes[0].client();
    assert!(client.run("CONFIG SET appendonly no").contains("in-sync-fsync needs appendonly yes"));
    client.ok("SET key 1");
    assert_eq!(client.info("aof_enabled"), "1");
}

#[test]
fn check_warns_of_mixed_durability_and_of_primaries_without_a_replica() {
    let start = |durability| ClusterNode::start_with("", &["--durability", durability]);
    let nodes = ["in-sync", "async", "async"].map(start);
    let [a, b, c] = nodes.each_ref().map(ClusterNode::address);
    tests::cli::succeeds(tests::cli::cluster(&[], &["create", &a, &b, &c, "--yes"]));
    let told = tests::cli::succeeds(tests::cli::cluster(&[], &["check", &a]));
    assert!(told.contains("[WARNING] Directive durability differs"), "{told}");
    assert!(told.contains(&format!("[WARNING] {b} has no replica")), "{told}");
}

#[test]
fn durability_changes_in_both_directions_while_a_client_writes() {
    let mut trio = Trio::start("in-sync", &[]);
    assert!(trio.nodes[2].run("CONFIG SET durability in-sync-fsync").contains("appendonly"));
    trio.nodes[2].client().ok("CONFIG SET appendonly yes durability in-sync");
    assert_eq!(trio.nodes[2].run("CLUSTER CONFIG GET durability"), "", "the same value stays with the files");
    let (mut client, mut count) = (trio.nodes[0].client(), 0);
    std::thread::scope(|threads| {
        let operator = threads.spawn(|| {
            for value in ["async", "in-sync-fsync", "in-sync", "async", "in-sync", "in-sync-fsync"] {
                trio.nodes[2].client().ok(&format!("CONFIG SET durability {value}"));
                let copies = (value != "async").then_some("2");
                tests::eventually(value, || trio.copies(0).as_deref() == copies);
            }
        });
        while !operator.is_finished() {
            count += 1;
            assert_eq!(client.call("INCR n"), Value::Int(count));
        }
    });
    assert!(trio.nodes[2].run("CLUSTER CONFIG UNSET appendonly").contains("needs appendonly"));
    client.ok("INCR n");
    // A replica whose disk is slow leaves the set for a while.
    trio.wait_whole();
    trio.kill(0);
    trio.kill(1);
    trio.restart(1);
    assert_eq!(trio.nodes[trio.primary()].run("GET n"), (count + 1).to_string());
}

#[test]
fn a_shard_that_has_gone_back_to_async_fails_over_again_and_again() {
    let mut trio = Trio::start("in-sync", &[]);
    trio.nodes[0].client().ok("SET order paid");
    trio.nodes[0].client().ok("CONFIG SET durability async");
    for (old, new) in [(0, 1), (1, 0)] {
        trio.kill(old);
        tests::eventually("a failover", || trio.nodes[new].run("GET order") == "paid");
        trio.restart(old);
        trio.nodes[old].catch_up(&trio.nodes[new]);
    }
}

#[test]
fn a_primary_that_has_lost_its_files_gets_the_keys_of_a_restarted_replica() {
    let mut nodes = tests::Cluster::new().replicas(1).witnesses(1).args(&["--appendonly", "yes"]).start();
    let mut client = nodes[0].client();
    client.ok("SET order paid");
    assert_eq!(client.run("WAITAOF 1 1 0"), "1 1");
    nodes[1].server.kill();
    nodes[0].server.kill();
    std::fs::remove_dir_all(nodes[0].server.log_file(".manifest").parent().unwrap()).unwrap();
    nodes[1].start_again();
    nodes[0].start_again();
    tests::eventually("the replica serves", || nodes[1].server.run("GET order") == "paid");
    tests::eventually("both have the key", || nodes[0].server.run("DBSIZE") == "1");
}

#[test]
fn the_snapshot_of_a_replica_counts_even_if_it_is_from_an_earlier_term() {
    for (durability, primary) in [("async", 0), ("async", 1), ("in-sync", 0), ("in-sync", 1)] {
        let (mut trio, replica) = (Trio::start("in-sync", &["--save", ""]), 1 - primary);
        trio.nodes[0].client().ok("SET order paid");
        trio.nodes[replica].client().ok("SAVE");
        trio.nodes[0].client().ok("SET unsaved 1");
        trio.nodes[0].client().ok(&format!("CONFIG SET durability {durability}"));
        if primary == 1 {
            trio.nodes[1].client().ok("CLUSTER FAILOVER");
            trio.nodes[0].catch_up(&trio.nodes[1]);
        }
        trio.kill(replica);
        trio.kill(primary);
        trio.restart(replica);
        trio.restart(primary);
        assert_eq!(trio.nodes[trio.primary()].run("GET order"), "paid", "{durability}, primary {primary}");
    }
}

#[test]
fn the_snapshot_that_a_replica_has_of_its_former_shard_does_not_count() {
    let mut nodes = tests::Cluster::new().shards(2).replicas_of(0, 1).args(&["--save", ""]).start();
    nodes[0].client().ok(&format!("SET b {}", "x".repeat(10_000)));
    nodes[1].client().ok("SET a paid");
    nodes[2].server.catch_up(&nodes[0].server);
    nodes[2].client().ok("SAVE");
    nodes[2].follow(&nodes[1]);
    tests::eventually("it has the other shard", || nodes[2].server.run("KEYS *") == "a");
    nodes[1].client().ok("SAVE");
    nodes[1].server.kill();
    nodes[2].restart();
    nodes[1].start_again();
    tests::eventually("the primary serves its own snapshot", || nodes[1].server.run("GET a") == "paid");
}

#[test]
fn a_primary_serves_when_both_other_voters_have_shut_down() {
    let mut nodes = tests::Cluster::new().replicas(2).start();
    nodes[1].server.shut_down("");
    nodes[2].server.shut_down("");
    // It takes a decision, and so a majority.
    nodes[0].client().ok("CLUSTER CONFIG SET heal no");
    nodes[0].insist("SET order paid");
    nodes[1].start_again();
    nodes[2].start_again();
    nodes[0].waits_for("cluster_can_fail_over", "yes");
}

#[test]
fn a_primary_that_is_cut_off_from_all_lets_no_client_wait_for_ever() {
    let trio = Trio::start("in-sync", &["--cluster-node-timeout", "3000"]);
    trio.nodes[1..].iter().for_each(Server::freeze);
    match trio.nodes[0].client().try_call(&["SET", "held", "1"]) {
        Ok(reply) => assert!(reply.is_error()),
        Err(error) => assert_ne!(error.kind(), std::io::ErrorKind::WouldBlock),
    }
    tests::eventually("new clients are told", || trio.nodes[0].run("GET held").starts_with("CLUSTERDOWN"));
}
