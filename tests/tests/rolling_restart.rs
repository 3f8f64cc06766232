//! `shoal-cli cluster restart`: every node restarts, and clients go on.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use tests::server::{free_port, shoal_binary, shoal_cli_binary};
use tests::{Client, Value, wait_for};

struct Node {
    port: u16,
    router_port: u16,
    thread: JoinHandle<()>,
}

/// Nodes with a service manager: whoever ends is started again.
struct Managed {
    nodes: Vec<Node>,
    folder: PathBuf,
    is_over: Arc<AtomicBool>,
    /// The manager is not at work: who ends stays away.
    is_idle: Arc<AtomicBool>,
}

impl Managed {
    fn start(count: usize) -> Managed {
        let folder =
            std::env::temp_dir().join(format!("shoal-managed-{}-{}", std::process::id(), free_port()));
        let (is_over, is_idle) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false)));
        let node = |_| {
            let (port, bus_port, router_port) = (free_port(), free_port(), free_port());
            let dir = folder.join(port.to_string());
            std::fs::create_dir_all(&dir).expect("the folder for temporary files is ours");
            let (is_over, is_idle) = (is_over.clone(), is_idle.clone());
            let thread = std::thread::spawn(move || {
                let start = || -> Child {
                    Command::new(shoal_binary())
                        .args(["--port", &port.to_string(), "--cluster-port", &bus_port.to_string(), "--dir"])
                        .arg(&dir)
                        .args([
                            "--cluster-enabled",
                            "yes",
                            "--cluster-node-timeout",
                            "1000",
                            "--workers",
                            "1",
                        ])
                        .args([
                            "--appendonly",
                            "yes",
                            "--save",
                            "",
                            "--router-port",
                            &router_port.to_string(),
                        ])
                        .stdout(Stdio::null())
                        .stderr(Stdio::null())
                        .spawn()
                        .expect("the binary is there")
                };
                let mut child = start();
                while !is_over.load(Ordering::Relaxed) {
                    let has_ended = child.try_wait().expect("it is ours").is_some();
                    if has_ended && !is_idle.load(Ordering::Relaxed) {
                        child = start();
                    }
                    std::thread::sleep(std::time::Duration::from_millis(5));
                }
                let _ = child.kill();
                let _ = child.wait();
            });
            Node { port, router_port, thread }
        };
        let nodes: Vec<Node> = (0..count).map(node).collect();
        let managed = Managed { nodes, folder, is_over, is_idle };
        for port in managed.ports() {
            wait_for("a node to listen", || Client::connect(port).ok()?.try_call(&["PING"]).ok());
        }
        managed
    }

    fn ports(&self) -> Vec<u16> {
        self.nodes.iter().map(|n| n.port).collect()
    }

    /// By port: the run id, and the role.
    fn lives(&self) -> BTreeMap<u16, (String, String)> {
        let life = |port| {
            let mut client = Client::connect(port).expect("it serves");
            (port, (client.info("run_id"), client.info("role")))
        };
        self.ports().into_iter().map(life).collect()
    }
}

impl Drop for Managed {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        self.nodes.drain(..).for_each(|node| drop(node.thread.join()));
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// Runs `shoal-cli cluster` with these words and the port of a node. What it prints, and whether it succeeded.
fn cluster(words: &[&str], ports: &[u16], options: &[&str]) -> (String, bool) {
    let at = ports.iter().map(|port| format!("127.0.0.1:{port}"));
    let mut command = Command::new(shoal_cli_binary());
    let ended = command.arg("cluster").args(words).args(at).args(options).output().expect("it runs");
    let text = [ended.stdout, ended.stderr].concat();
    (String::from_utf8_lossy(&text).into_owned(), ended.status.success())
}

/// Increments a key, with a script each second time, until it is told to stop. Returns how often that was acknowledged, and what went
/// wrong.
fn count(ports: Vec<u16>, key: String, is_over: Arc<AtomicBool>) -> JoinHandle<(i64, Vec<String>)> {
    std::thread::spawn(move || {
        let mut client = Client::connect(ports[0]).expect("it serves");
        let (mut acknowledged, mut errors) = (0, Vec::new());
        let commands = [&["INCR", &key][..], &["EVAL", "return redis.call('incr', KEYS[1])", "1", &key]];
        while !is_over.load(Ordering::Relaxed) {
            match client.try_call(commands[acknowledged as usize % 2]) {
                Ok(Value::Int(_)) => acknowledged += 1,
                Ok(Value::Error(text)) if text.starts_with("MOVED ") => {
                    let port =
                        text.rsplit(':').next().and_then(|port| port.parse().ok()).expect("an address");
                    client = Client::connect(port).expect("it serves");
                }
                Ok(other) => errors.push(format!("{other:?}")),
                Err(error) => {
                    errors.push(error.to_string());
                    client = wait_for("a node", || ports.iter().find_map(|port| Client::connect(*port).ok()));
                }
            }
        }
        (acknowledged, errors)
    })
}

/// Increments a key of each shard in a transaction, and reads them, through one router. Returns what went wrong. Its connection may
/// end only with its router.
fn count_through(port: u16, is_over: Arc<AtomicBool>) -> JoinHandle<Vec<String>> {
    std::thread::spawn(move || {
        let connect = || {
            wait_for("the router", || {
                let mut client = Client::connect(port).ok()?;
                let info = client.try_call(&["INFO", "server"]).ok()?;
                let run_id = info.as_text()?.lines().find(|line| line.starts_with("run_id"))?.to_string();
                // It says LOADING until it has its data, as any server.
                (!client.try_call(&["DBSIZE"]).ok()?.is_error()).then_some((client, run_id))
            })
        };
        let keys = KEYS.map(|key| format!("{{{key}}}{port}"));
        let mut lines = vec![vec!["MULTI"]];
        lines.extend(keys.iter().map(|key| vec!["INCR", key]));
        lines.extend([
            vec!["EXEC"],
            vec!["GET", &keys[0]],
            vec!["SET", "plain", "1"],
            vec!["MSET", "x", "1", "y", "1"],
        ]);
        let ((mut client, mut run_id), mut errors) = (connect(), Vec::new());
        while !is_over.load(Ordering::Relaxed) {
            match lines.iter().map(|line| client.try_call(line)).collect::<Result<Vec<_>, _>>() {
                Ok(replies) if replies.iter().any(Value::is_error) => errors.push(format!("{replies:?}")),
                Ok(replies) => {
                    let counts = replies[4].as_list().expect("the replies of a transaction");
                    if counts.iter().any(|count| count.as_int() != replies[5].as_int()) {
                        errors.push(format!("the counters differ: {replies:?}"));
                        break;
                    }
                }
                Err(error) => {
                    let before = run_id;
                    (client, run_id) = connect();
                    errors.extend((run_id == before).then(|| error.to_string()));
                }
            }
        }
        errors
    })
}

/// Of each shard one.
const KEYS: [&str; 3] = ["key:4", "key:1", "key:3"];

/// `SHOAL_RESTARTS` says how often all nodes restart.
#[test]
fn no_client_loses_its_connection_or_a_write() {
    let managed = Managed::start(6);
    let ports = managed.ports();
    let (text, is_made) = cluster(&["create"], &ports, &["--replicas", "1", "--yes"]);
    assert!(is_made, "{text}");
    let before = managed.lives();
    let is_over = Arc::new(AtomicBool::new(false));
    let loads = KEYS.map(|key| (key, count(ports.clone(), key.into(), is_over.clone())));
    let routed = [0, 5].map(|node| count_through(managed.nodes[node].router_port, is_over.clone()));
    let rounds = std::env::var("SHOAL_RESTARTS").map_or(1, |count| count.parse().expect("a number"));
    let mut restarts = (0..rounds).map(|_| cluster(&["restart"], &ports[..1], &["--yes"]));
    let (text, is_done) = restarts.find(|(_, is_done)| !is_done).unwrap_or((String::new(), true));
    is_over.store(true, Ordering::Relaxed);
    assert!(is_done, "{text}");
    let errors: Vec<String> =
        routed.into_iter().flat_map(|load| load.join().expect("the load ends well")).collect();
    assert!(errors.is_empty(), "through routers: {errors:?}");
    for (key, load) in loads {
        let (acknowledged, errors) = load.join().expect("the load ends well");
        assert!(acknowledged > 0 && errors.is_empty(), "{key}: {errors:?}\n{text}");
        let mut session = Command::new(shoal_cli_binary());
        let shown = session.args(["-h", "127.0.0.1", "-p", &ports[0].to_string(), "-c", "GET", key]).output();
        let shown = String::from_utf8_lossy(&shown.expect("it runs").stdout).trim().to_string();
        assert_eq!(shown, acknowledged.to_string(), "{key}");
    }
    for (port, (run_id, role)) in managed.lives() {
        let (old_run_id, old_role) = &before[&port];
        assert!(run_id != *old_run_id && role == *old_role, "{port} is {role} and was {old_role}: {text}");
    }
}

#[test]
fn a_restart_that_was_broken_off_goes_on() {
    let managed = Managed::start(3);
    let ports = managed.ports();
    let (text, is_made) = cluster(&["create"], &ports, &["--replicas", "2", "--yes"]);
    assert!(is_made, "{text}");
    let before = managed.lives();
    let (text, is_done) = cluster(&["restart"], &ports[..1], &[]);
    assert!(!is_done && text.contains("Not accepted") && managed.lives() == before, "{text}");

    managed.is_idle.store(true, Ordering::Relaxed);
    let (text, is_done) = cluster(&["restart"], &ports[..1], &["--yes", "--timeout", "1"]);
    assert!(!is_done && text.contains("has not come back within 1 s"), "{text}");
    let next =
        text.split("shoal-cli cluster ").nth(1).and_then(|rest| rest.lines().next()).expect("what to do");
    let next: Vec<&str> = next.split(' ').chain(["--yes"]).collect();
    let (text, is_done) = cluster(&next, &[], &[]);
    assert!(!is_done && text.contains("Nothing was restarted"), "{text}");

    managed.is_idle.store(false, Ordering::Relaxed);
    wait_for("the cluster to be whole", || cluster(&["check", "--strict"], &ports[..1], &[]).1.then_some(()));
    let between = managed.lives();
    let (text, is_done) = cluster(&next, &[], &[]);
    assert!(is_done && text.contains("2 nodes have restarted"), "{text}");
    let after = managed.lives();
    let twice =
        ports.iter().filter(|port| before[port].0 != between[port].0 && between[port].0 != after[port].0);
    assert_eq!(twice.count(), 0, "{text}");
    assert!(ports.iter().all(|port| after[port].0 != before[port].0), "{text}");
}
