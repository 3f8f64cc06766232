//! What people do to a running cluster loses no acknowledged write: nodes are added, stopped, started in any order,
//! given other settings and other releases.

use crate::versions::{level_of, seen_by};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;
use tests::server::{free_port, shoal_binary};
use tests::{Client, Server, Value, wait_for};

/// Keys that a test writes and counts.
const KEYS: usize = 500;

struct Node {
    server: Server,
    args: Vec<String>,
    bus_port: u16,
    id: String,
    /// Where its program stands: a link, so that another release can take its place.
    program: PathBuf,
}

/// The first two nodes are primary and replica of all slots, the others only vote.
struct Cluster {
    nodes: Vec<Node>,
    durability: &'static str,
}

fn words(args: &[String]) -> Vec<&str> {
    args.iter().map(String::as_str).collect()
}

fn info(server: &Server, section: &str, field: &str) -> Option<String> {
    let mut client = Client::connect(server.port).ok()?;
    let text = client.try_call(&["INFO", section]).ok()?.as_text()?.to_string();
    let line = text.lines().find_map(|l| l.strip_prefix(field)?.strip_prefix(':'))?;
    Some(line.trim().to_string())
}

fn is_ok(value: &Value) -> bool {
    value.as_text() == Some("OK")
}

impl Node {
    fn start(durability: &str, release: &std::path::Path) -> Node {
        let bus_port = free_port();
        let bus = bus_port.to_string();
        let cluster = ["--cluster-enabled", "yes", "--cluster-node-timeout", "1000", "--cluster-port", &bus];
        let disk = ["--appendonly", "yes", "--appendfsync", "always", "--save", ""];
        let class = ["--durability", durability, "--workers", "1"];
        let args: Vec<String> = cluster.iter().chain(&disk).chain(&class).map(|w| w.to_string()).collect();
        let program = std::env::temp_dir().join(format!("shoal-operators-{}-{bus}", std::process::id()));
        let _ = std::fs::remove_file(&program);
        std::os::unix::fs::symlink(release, &program).expect("the folder for temporary files is ours");
        let server = Server::start_binary(&program, &words(&args));
        let id = server.client().text("CLUSTER MYID");
        Node { server, args, bus_port, id, program }
    }
    fn restart(&mut self) {
        let args = self.args.clone();
        self.server.restart(&words(&args));
    }
    fn cluster_info(&self) -> String {
        self.server.client().text("CLUSTER INFO")
    }
    fn serves(&self) -> bool {
        let Ok(mut client) = Client::connect(self.server.port) else { return false };
        info(&self.server, "replication", "role").as_deref() == Some("master")
            && client.try_call(&["GET", "nothing"]).is_ok_and(|v| !v.is_error())
    }
    fn count(&self) -> usize {
        let mut client = self.server.client();
        (0..KEYS).filter(|n| client.call(&format!("GET key:{n}")).as_text() == Some(&n.to_string())).count()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.program);
    }
}

impl Cluster {
    fn start(durability: &'static str, count: usize) -> Cluster {
        Cluster::of_release(durability, count, shoal_binary())
    }

    fn of_release(durability: &'static str, count: usize, release: &std::path::Path) -> Cluster {
        let nodes: Vec<Node> = (0..count).map(|_| Node::start(durability, release)).collect();
        let cluster = Cluster { nodes, durability };
        cluster.nodes[0].server.client().ok("CLUSTER ADDSLOTSRANGE 0 16383");
        (1..count).for_each(|i| cluster.meet(i));
        cluster.replicate(1);
        cluster.wait_whole(0);
        cluster
    }

    fn meet(&self, i: usize) {
        let first = &self.nodes[0];
        let meet = format!("CLUSTER MEET 127.0.0.1 {} {}", first.server.port, first.bus_port);
        let knows = || self.nodes[i].server.client().text("CLUSTER NODES").contains(&first.id);
        wait_for("MEET", || {
            self.nodes[i].server.client().call(&meet);
            knows().then_some(())
        });
    }

    /// Makes a node a replica of the first one.
    fn replicate(&self, i: usize) {
        let follow = format!("CLUSTER REPLICATE {}", self.nodes[0].id);
        wait_for("REPLICATE", || is_ok(&self.nodes[i].server.client().call(&follow)).then_some(()));
    }

    /// Waits until the replica has everything and a dead primary would be replaced.
    fn wait_whole(&self, primary: usize) {
        let replica = &self.nodes[1 - primary].server;
        wait_for("a replica that has everything", || {
            let is_up = info(replica, "replication", "master_link_status")? == "up"
                && info(replica, "persistence", "aof_rewrite_in_progress")? == "0";
            let copies = info(&self.nodes[primary].server, "replication", "in_sync_copies");
            let is_whole = self.durability == "async" || copies? == "2";
            let voters = self.nodes[primary].cluster_info().contains("cluster_can_fail_over:yes");
            (is_up && is_whole && voters && self.nodes[primary].serves()).then_some(())
        });
    }

    /// Waits until each node of this release knows the feature levels of the others: on the bus, and on its link of replication.
    fn wait_for_levels(&self, primary: usize, old_level: &str, is_new: impl Fn(usize) -> bool) {
        let new_level = proto::FeatureLevel::CURRENT.to_string();
        let level = |i: usize| if is_new(i) { &new_level } else { old_level };
        for (i, node) in self.nodes.iter().enumerate().filter(|(i, _)| is_new(*i)) {
            for (other, Node { id, .. }) in self.nodes.iter().enumerate() {
                let what = format!("node {i} to see level {} at node {other}", level(other));
                wait_for(&what, || {
                    (seen_by(&node.server, id, "feature_level")? == level(other)).then_some(())
                });
            }
        }
        let links = [(primary, "shoal_replicas_feature_level"), (1 - primary, "shoal_primary_feature_level")];
        for (i, field) in links.into_iter().filter(|(i, _)| is_new(*i)) {
            let shown = || info(&self.nodes[i].server, "replication", field);
            wait_for(field, || (shown()? == level(1 - i)).then_some(()));
        }
    }

    /// A busy machine may cost the primary its lease for a moment, and the client its connection.
    fn write(&self, i: usize, numbers: std::ops::Range<usize>) {
        let mut client = self.nodes[i].server.client();
        for n in numbers {
            wait_for("a write to be taken", || {
                let answer = client.try_call(&["SET", &format!("key:{n}"), &n.to_string()]);
                if answer.is_err() {
                    client = self.nodes[i].server.client();
                }
                answer.ok().filter(is_ok)
            });
        }
    }

    /// A node that was never part of the shard's data says whom it waits for, and does so for longer than a failover
    /// takes.
    fn waits_for(&self, i: usize, whom: usize) {
        let address = format!("they wait for 127.0.0.1:{}", self.nodes[whom].server.port);
        let witness = self.nodes.last().expect("there are some");
        wait_for("the reason", || witness.cluster_info().contains(&address).then_some(()));
        let state = witness.cluster_info();
        assert!(state.contains("cluster_state:fail"), "{state}");
        assert!(!self.nodes[i].serves(), "{}", self.nodes[i].server.log());
    }
}

#[test]
fn an_added_replica_without_data_waits_for_the_primary() {
    let mut cluster = Cluster::start("async", 6);
    cluster.write(0, 0..KEYS);
    cluster.nodes[1].server.kill();
    cluster.nodes[0].server.kill();
    // Decided by the others; there is nobody to sync from.
    cluster.replicate(2);
    cluster.waits_for(2, 0);
    cluster.nodes[0].restart();
    wait_for("the primary to serve", || cluster.nodes[0].serves().then_some(()));
    assert_eq!(cluster.nodes[0].count(), KEYS);
}

#[test]
fn a_replica_that_was_stopped_for_maintenance_waits_for_the_primary() {
    let mut cluster = Cluster::start("async", 5);
    cluster.write(0, 0..100);
    cluster.nodes[1].server.shut_down("");
    cluster.write(0, 100..KEYS);
    cluster.nodes[0].server.kill();
    cluster.nodes[1].restart();
    cluster.waits_for(1, 0);
    cluster.nodes[0].restart();
    wait_for("the primary to serve", || cluster.nodes[0].serves().then_some(()));
    assert_eq!(cluster.nodes[0].count(), KEYS);
}

#[test]
fn takeover_accepts_the_loss() {
    let mut cluster = Cluster::start("async", 5);
    cluster.write(0, 0..100);
    cluster.nodes[1].server.shut_down("");
    cluster.write(0, 100..KEYS);
    cluster.nodes[0].server.kill();
    cluster.nodes[1].restart();
    cluster.waits_for(1, 0);
    cluster.nodes[1].server.client().ok("CLUSTER FAILOVER TAKEOVER");
    wait_for("the replica to serve", || cluster.nodes[1].serves().then_some(()));
    assert_eq!(cluster.nodes[1].count(), 100);
}

#[test]
fn a_replica_that_may_not_sync_waits_for_the_primary() {
    let mut cluster = Cluster::start("async", 6);
    cluster.write(0, 0..KEYS);
    // The new replica has no masterauth. The password is gone with the restart.
    cluster.nodes[0].server.client().ok("CONFIG SET requirepass secret");
    cluster.nodes[1].server.kill();
    cluster.replicate(2);
    let log = || cluster.nodes[2].server.log();
    wait_for("the refused sync", || log().contains("NOAUTH").then_some(()));
    cluster.nodes[0].server.kill();
    cluster.waits_for(2, 0);
    cluster.nodes[0].restart();
    wait_for("the primary to serve", || cluster.nodes[0].serves().then_some(()));
    assert_eq!(cluster.nodes[0].count(), KEYS);
}

/// One primary has a longer time-out than all others, as in the middle of a rolling change. It is frozen and replaced.
/// When it goes on, a command is in its socket already: it must not be carried out beside the new primary.
#[test]
fn a_frozen_primary_with_a_time_out_of_its_own_acknowledges_nothing() {
    let cluster = Cluster::start("async", 5);
    cluster.write(0, 0..KEYS);
    cluster.nodes[0].server.client().ok("CONFIG SET cluster-node-timeout 60000");
    let mut old = cluster.nodes[0].server.client();
    assert!(is_ok(&old.call("SET key:0 0")));
    cluster.nodes[0].server.freeze();
    old.send(&["SET", "key:0", "lost"]).expect("the kernel takes it");
    wait_for("the replica to serve", || cluster.nodes[1].serves().then_some(()));
    cluster.nodes[0].server.signal(libc::SIGCONT);
    let answer = old.receive().expect("it goes on");
    assert!(answer.is_error(), "{answer:?}");
    assert_eq!(cluster.nodes[1].count(), KEYS);
}

/// A small disk of its own, where this user may mount one.
struct SmallDisk {
    dir: PathBuf,
}

impl SmallDisk {
    fn mount() -> Option<SmallDisk> {
        let dir = std::env::temp_dir().join(format!("shoal-small-disk-{}", std::process::id()));
        std::fs::create_dir_all(&dir).expect("the folder for temporary files is ours");
        let mut mount = std::process::Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=8m", "tmpfs"]).arg(&dir);
        let is_mounted = mount.status().is_ok_and(|status| status.success());
        is_mounted.then_some(SmallDisk { dir })
    }
    fn fill(&self) {
        let mut file = std::fs::File::create(self.dir.join("other")).expect("it is ours");
        while std::io::Write::write_all(&mut file, &[1; 4096]).is_ok() {}
    }
    fn free(&self) {
        std::fs::remove_file(self.dir.join("other")).expect("it is ours");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = std::process::Command::new("umount").arg("-l").arg(&self.dir).status();
        let _ = std::fs::remove_dir(&self.dir);
    }
}

#[test]
fn a_full_disk_refuses_writes_and_nothing_else() {
    let Some(disk) = SmallDisk::mount().or_else(|| tests::skip("this user may not mount a small disk"))
    else {
        return;
    };
    let mut cluster = Cluster::start("async", 5);
    let node = &mut cluster.nodes[0];
    node.server.shut_down("");
    let mut copy = std::process::Command::new("cp");
    copy.arg("-a").arg(node.server.dir.join(".")).arg(&disk.dir);
    assert!(copy.status().expect("cp is there").success());
    node.args.extend(["--dir", disk.dir.to_str().expect("a path of ASCII")].map(String::from));
    node.args.extend(["--appendfsync", "everysec"].map(String::from));
    node.restart();
    // It has handed over, and takes its role back.
    cluster.wait_whole(1);
    wait_for("a planned failover", || {
        is_ok(&cluster.nodes[0].server.client().call("CLUSTER FAILOVER")).then_some(())
    });
    cluster.wait_whole(0);
    cluster.write(0, 0..100);
    disk.fill();
    let mut client = cluster.nodes[0].server.client();
    let mut kept = 100;
    wait_for("the disk to be full", || match client.call(&format!("SET key:{kept} {kept}")) {
        value if value.is_error() => Some(value),
        _ => {
            kept += 1;
            None
        }
    });
    let refused = client.call("SET key:0 lost");
    assert!(matches!(&refused, Value::Error(e) if e.starts_with("MISCONF")), "{refused:?}");
    // Changes of the cluster are still remembered, reads are served, and the node keeps its place.
    cluster.nodes[4].server.client().ok("CLUSTER BUMPEPOCH");
    assert!(cluster.nodes[0].serves());
    assert!(cluster.nodes[0].cluster_info().contains("cluster_state:ok"));
    disk.free();
    wait_for("writes to be taken again", || is_ok(&client.call("SET key:0 0")).then_some(()));
    let is_there = |n: &usize| client.call(&format!("GET key:{n}")).as_text() == Some(&n.to_string());
    assert_eq!((0..kept).filter(is_there).count(), kept);
}

/// Nobody would notice within the time of a test that the primary is gone.
#[test]
fn a_primary_that_is_shut_down_hands_over_first() {
    let mut cluster = Cluster::start("async", 5);
    cluster.write(0, 0..KEYS);
    for node in &cluster.nodes {
        node.server.client().ok("CONFIG SET cluster-node-timeout 600000");
    }
    cluster.nodes[0].server.signal(libc::SIGTERM);
    assert!(cluster.nodes[0].server.wait().success());
    wait_for("the replica to serve", || cluster.nodes[1].serves().then_some(()));
    assert_eq!(cluster.nodes[1].count(), KEYS);
    // Any node tells what happened.
    let history = cluster.nodes[2].server.client().ok("CLUSTER HISTORY");
    let line = |entry: &Value| entry.as_list().and_then(|entry| entry[1].as_text()).map(String::from);
    let history: Vec<String> = history.as_list().expect("lines").iter().filter_map(line).collect();
    let change = format!(
        "127.0.0.1:{} is primary of slots 0-16383 now, in the place of 127.0.0.1:{}",
        cluster.nodes[1].server.port, cluster.nodes[0].server.port
    );
    assert!(history.contains(&change), "{history:#?}");
    // Back as a replica, it has a role to take over itself.
    cluster.nodes[0].restart();
    cluster.wait_whole(1);
    cluster.nodes[1].server.shut_down("");
    wait_for("the first node to serve", || cluster.nodes[0].serves().then_some(()));
    assert_eq!(cluster.nodes[0].count(), KEYS);
}

/// Both copies are stopped as a host is, and started in either order.
fn all_restarted(durability: &'static str) {
    let mut cluster = Cluster::start(durability, 5);
    cluster.write(0, 0..KEYS);
    for order in [[0, 1], [1, 0]] {
        for node in &mut cluster.nodes[..5] {
            node.server.shut_down("");
        }
        for i in [4, 3, 2].into_iter().chain(order) {
            cluster.nodes[i].restart();
        }
        let primary = wait_for("somebody to serve", || (0..2).find(|i| cluster.nodes[*i].serves()));
        assert_eq!(cluster.nodes[primary].count(), KEYS, "{durability}, started in the order {order:?}");
        cluster.wait_whole(primary);
    }
}

#[test]
fn a_cluster_that_was_switched_off_serves_again() {
    all_restarted("async");
}
#[test]
fn a_cluster_that_was_switched_off_serves_again_in_sync() {
    all_restarted("in-sync");
}
#[test]
fn a_cluster_that_was_switched_off_serves_again_in_sync_fsync() {
    all_restarted("in-sync-fsync");
}

#[test]
fn a_primary_with_a_wrong_bus_port_is_replaced() {
    let cluster = Cluster::start("async", 5);
    cluster.write(0, 0..KEYS);
    // Nobody listens there: the primary still sends, and hears nothing.
    let nowhere = free_port();
    cluster.nodes[0].server.client().ok(&format!("CONFIG SET cluster-announce-bus-port {nowhere}"));
    wait_for("the replica to serve", || cluster.nodes[1].serves().then_some(()));
    assert_eq!(cluster.nodes[1].count(), KEYS);
}

#[test]
fn a_cluster_file_of_a_later_release_is_sound_and_stays() {
    let mut node = Node::start("async", shoal_binary());
    node.server.shut_down("");
    let file = node.server.dir.join("nodes.conf");
    let mut bytes = std::fs::read(&file).expect("the node has written it");
    bytes[7] = 9;
    std::fs::write(&file, &bytes).expect("it is ours");
    let args = node.args.clone();
    let (status, log) = node.server.restart_to_fail(&words(&args));
    assert!(!status.success() && log.contains("is of format 9") && log.contains("sound"), "{log}");
    assert!(!log.contains("damaged") && !log.contains("remove"), "{log}");
    assert_eq!(std::fs::read(&file).expect("it is there"), bytes);
}

/// Writes ever larger numbers to a key of its own, to whoever serves; returns the last that two copies had.
fn load(ports: Vec<u16>, key: String, stop: Arc<AtomicBool>) -> JoinHandle<u64> {
    std::thread::spawn(move || {
        let (mut acknowledged, mut serial, mut at) = (0, 0u64, 0);
        let mut client: Option<Client> = None;
        while !stop.load(Ordering::Relaxed) {
            serial += 1;
            if client.is_none() {
                client = Client::connect(ports[at % ports.len()]).ok();
            }
            let answer = client.as_mut().map(|c| c.try_call(&["SET", &key, &serial.to_string()]));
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

#[test]
#[ignore = "needs an earlier release's server in SHOAL_BEFORE; `.ci/long upgrade` builds it"]
fn a_cluster_is_upgraded_node_by_node_and_back() {
    let before = PathBuf::from(std::env::var_os("SHOAL_BEFORE").expect("SHOAL_BEFORE names a server"));
    let mut cluster = Cluster::of_release("in-sync", 5, &before);
    // The router is younger than format 3.
    let has_format_2 =
        cluster.nodes[0].server.client().ok("CONFIG GET router-port").as_list().is_some_and(<[_]>::is_empty);
    let old_level = level_of(&cluster.nodes[0].server);
    for (release, is_upgrade) in [(shoal_binary().to_path_buf(), true), (before, false)] {
        let stop = Arc::new(AtomicBool::new(false));
        let ports: Vec<u16> = cluster.nodes[..2].iter().map(|n| n.server.port).collect();
        let loads: Vec<_> = (0..4).map(|n| load(ports.clone(), format!("load:{n}"), stop.clone())).collect();
        for i in [4, 3, 2, 1, 0] {
            let node = &mut cluster.nodes[i];
            node.server.shut_down("");
            std::fs::remove_file(&node.program).expect("it is ours");
            std::os::unix::fs::symlink(&release, &node.program).expect("it is ours");
            node.restart();
            let is_kept = node.server.dir.join("nodes.conf.v2").exists();
            assert_eq!(is_kept, has_format_2, "a cluster file of format 2 is kept");
            let primary = wait_for("somebody to serve", || (0..2).find(|i| cluster.nodes[*i].serves()));
            cluster.wait_whole(primary);
            cluster.wait_for_levels(primary, &old_level, |node| (node >= i) == is_upgrade);
        }
        stop.store(true, Ordering::Relaxed);
        let promised: Vec<u64> = loads.into_iter().map(|l| l.join().expect("the load ends well")).collect();
        let primary = wait_for("somebody to serve", || (0..2).find(|i| cluster.nodes[*i].serves()));
        let mut client = cluster.nodes[primary].server.client();
        for (n, promised) in promised.iter().enumerate() {
            let shown: u64 = client.text(&format!("GET load:{n}")).parse().expect("a number");
            assert!(*promised > 0 && shown >= *promised, "{promised} was acknowledged, {shown} is there");
        }
    }
}
