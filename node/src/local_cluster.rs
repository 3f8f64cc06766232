//! `--local-cluster N`: a cluster of N separate processes on this machine, for trying things out. Half of them (at least
//! one) are primaries, the others their replicas. Ends with all of them.
//!
//! Options go to every node. Of those that only one node can have, `--port`, `--http-port`, `--router-port` and
//! `--sentinel-port` are those of the first node, and `--dir` is the folder in which each node has one of its own.

use proto::resp::{Value, decode, encode_command};
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const NODES_MAX: usize = 50;
const FIRST_PORT: u16 = 7000;
/// From a node's port to that of its bus, as in Redis.
const BUS_PORT: u16 = 10_000;
/// From a node's port to that for HTTP, where the option does not say it. Choice: the bus is half as far.
const HTTP_PORT: u16 = 20_000;
/// Directives of further ports, each with its distance from a node's port where no option says otherwise.
const OTHER_PORTS: [(&str, u16); 2] = [("--router-port", 1000), ("--sentinel-port", 2000)];
const PATIENCE: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(20);
/// Loopback answers at once, or its queue is full.
const CONNECT: Duration = Duration::from_secs(1);
/// For one reply.
const REPLY: Duration = Duration::from_secs(15);
/// Folders of launchers that were killed.
const LEFT_BEHIND_MAX: usize = 10_000;

struct Node {
    port: u16,
    /// 0: none.
    http_port: u16,
    /// Those of [`OTHER_PORTS`]; 0: none.
    other_ports: [u16; 2],
    process: Child,
    dir: PathBuf,
}

/// What the command line says.
struct Plan {
    first_port: Option<u16>,
    /// 0: none.
    first_http_port: Option<u16>,
    first_other_ports: [Option<u16>; 2],
    /// `None`: a temporary one, removed at the end.
    dir: Option<PathBuf>,
    /// For every node.
    options: Vec<String>,
}

impl Plan {
    fn of(args: &[String]) -> Result<Plan, String> {
        let mut plan = Plan {
            first_port: None,
            first_http_port: None,
            first_other_ports: [None; 2],
            dir: None,
            options: Vec::new(),
        };
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            match arg.to_ascii_lowercase().as_str() {
                "--port" => {
                    let port = args.next().and_then(|port| port.parse().ok()).filter(|port| *port > 0);
                    plan.first_port = Some(port.ok_or("--port needs the port of the first node")?);
                }
                "--http-port" => {
                    let port = args.next().and_then(|port| port.parse().ok());
                    plan.first_http_port =
                        Some(port.ok_or("--http-port needs the HTTP port of the first node")?);
                }
                "--dir" => plan.dir = Some(args.next().ok_or("--dir needs a folder")?.into()),
                "--requirepass" => {
                    let password = args.next().ok_or("--requirepass needs a password")?;
                    // Replicas log in at their primaries.
                    let words = [arg.as_str(), password, "--masterauth", password];
                    plan.options.extend(words.map(String::from));
                }
                name => match OTHER_PORTS.iter().position(|(known, _)| *known == name) {
                    Some(which) => {
                        let port = args.next().and_then(|port| port.parse().ok());
                        plan.first_other_ports[which] =
                            Some(port.ok_or(format!("{name} needs that port of the first node"))?);
                    }
                    None => plan.options.push(arg.clone()),
                },
            }
        }
        Ok(plan)
    }
    /// The HTTP port of the node with this number and port; 0: none.
    fn http_port(&self, number: usize, port: u16) -> u16 {
        match self.first_http_port {
            Some(0) => 0,
            Some(first) => first.saturating_add(number as u16),
            // Downwards where there are none above.
            None => port.checked_add(HTTP_PORT).unwrap_or_else(|| port - HTTP_PORT),
        }
    }
    /// As [`Plan::http_port`], those of [`OTHER_PORTS`]. With `--port` there are only those that are named.
    fn other_ports(&self, number: usize, port: u16) -> [u16; 2] {
        [0, 1].map(|which| match (self.first_other_ports[which], self.first_port) {
            (Some(0), _) | (None, Some(_)) => 0,
            (Some(first), _) => first.saturating_add(number as u16),
            // Another program that has this port keeps it, and the node goes without.
            (None, None) => Some(port + OTHER_PORTS[which].1).filter(is_free).unwrap_or(0),
        })
    }
    fn password(&self) -> Option<&str> {
        let at = self.options.iter().position(|word| word.eq_ignore_ascii_case("--requirepass"))?;
        self.options.get(at + 1).map(String::as_str)
    }
}

/// How the nodes are spoken to while they become a cluster.
struct Launcher {
    password: Option<String>,
    /// SIGINT or SIGTERM has come. Every wait looks at it.
    is_over: Arc<AtomicBool>,
}

/// Forms the cluster and stays until it is told to end. `args` are options of the nodes. `Err`: why it could not be formed.
pub fn run(nodes: usize, args: &[String]) -> Result<(), String> {
    if !(1..=NODES_MAX).contains(&nodes) {
        return Err(format!("--local-cluster takes 1 to {NODES_MAX} nodes"));
    }
    let plan = Plan::of(args)?;
    // Signals are caught before there is anything to leave behind.
    let is_over = catch_signals().map_err(|e| e.to_string())?;
    let dir = match &plan.dir {
        Some(dir) => dir.clone(),
        None => fresh_dir().map_err(|e| format!("no folder for temporary files: {e}"))?,
    };
    let launcher = Launcher { password: plan.password().map(String::from), is_over };
    let result = start_all(nodes, &plan, &dir).and_then(|mut cluster| {
        let result = launcher.form(&mut cluster).map(|()| {
            announce(&cluster, &dir, plan.dir.is_none());
            while !launcher.is_over() {
                std::thread::sleep(LOOK);
            }
        });
        println!("Stopping {nodes} nodes");
        stop_all(&mut cluster);
        result
    });
    if plan.dir.is_none() {
        let _ = std::fs::remove_dir_all(&dir);
    }
    if launcher.is_over() { Ok(()) } else { result }
}

/// A temporary folder. One with the id of this process may be there already: in a container ids begin anew.
fn fresh_dir() -> std::io::Result<PathBuf> {
    for number in 0..LEFT_BEHIND_MAX {
        let dir = std::env::temp_dir().join(format!("shoal-local-{}-{number}", std::process::id()));
        match std::fs::create_dir(&dir) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            result => return result.map(|()| dir),
        }
    }
    Err(ErrorKind::AlreadyExists.into())
}

/// What is returned becomes true when the process is told to end.
fn catch_signals() -> std::io::Result<Arc<AtomicBool>> {
    use tokio::signal::unix::{SignalKind, signal};
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let [mut interrupt, mut terminate] = {
        let _entered = runtime.enter();
        [signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?]
    };
    let is_over = Arc::new(AtomicBool::new(false));
    let flag = is_over.clone();
    std::thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                biased;
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        });
        flag.store(true, Ordering::Relaxed);
    });
    Ok(is_over)
}

fn start_all(nodes: usize, plan: &Plan, dir: &Path) -> Result<Vec<Node>, String> {
    let program = std::env::current_exe().map_err(|e| format!("this binary cannot be found: {e}"))?;
    // The nodes have it as their working folder.
    let dir = std::path::absolute(dir).map_err(|e| e.to_string())?;
    let mut cluster = Vec::new();
    for (number, port) in free_ports(nodes, plan)?.into_iter().enumerate() {
        let dir = dir.join(port.to_string());
        let http_port = plan.http_port(number, port);
        let other_ports = plan.other_ports(number, port);
        let named = OTHER_PORTS
            .iter()
            .zip(other_ports)
            .flat_map(|((name, _), port)| [name.to_string(), port.to_string()]);
        let options: Vec<String> = named.chain(plan.options.iter().cloned()).collect();
        match start(&program, [port, http_port], &options, dir.clone()) {
            Ok(process) => cluster.push(Node { port, http_port, other_ports, process, dir }),
            Err(error) => {
                stop_all(&mut cluster);
                return Err(format!("node {port} could not be started: {error}"));
            }
        }
    }
    Ok(cluster)
}

/// The kernel gives any port for 0.
fn is_free(port: &u16) -> bool {
    std::net::TcpListener::bind(("127.0.0.1", *port)).is_ok()
}

/// Ports whose ports for the bus and HTTP are free as well, counted from 7000, or exactly those from `--port` on.
fn free_ports(count: usize, plan: &Plan) -> Result<Vec<u16>, String> {
    let mut named =
        (0..count).flat_map(|number| plan.other_ports(number, 0).into_iter().zip(plan.first_other_ports));
    if let Some((port, _)) = named.find(|(port, first)| first.is_some() && !is_free(port)) {
        return Err(format!("port {port} is in use"));
    }
    let all = |number: usize, port: u16| [port, port + BUS_PORT, plan.http_port(number, port)];
    if let Some(first) = plan.first_port {
        let ports: Vec<u16> = (first..=u16::MAX - BUS_PORT).take(count).collect();
        if ports.len() < count {
            return Err(format!(
                "--port {first} leaves no room for the ports of {count} nodes and of their cluster bus"
            ));
        }
        let used = ports.iter().enumerate().flat_map(|(number, port)| all(number, *port));
        return match used.into_iter().find(|port| !is_free(port)) {
            Some(port) => Err(format!("port {port} is in use")),
            None => Ok(ports),
        };
    }
    let mut ports = Vec::new();
    for port in FIRST_PORT..20_000 {
        if ports.len() < count && all(ports.len(), port).iter().all(is_free) {
            ports.push(port);
        }
    }
    if ports.len() == count { Ok(ports) } else { Err("no free ports between 7000 and 20000".into()) }
}

fn start(
    program: &PathBuf,
    [port, http_port]: [u16; 2],
    options: &[String],
    dir: PathBuf,
) -> std::io::Result<Child> {
    std::fs::create_dir_all(&dir)?;
    let log = std::fs::File::create(dir.join("log"))?;
    let parent = std::process::id();
    let mut command = Command::new(program);
    command
        .args(["--port", &port.to_string(), "--http-port", &http_port.to_string()])
        .args(["--bind", "127.0.0.1", "--dir"])
        .arg(&dir)
        .args([
            "--cluster-enabled",
            "yes",
            "--cluster-node-timeout",
            "2000",
            "--cluster-announce-ip",
            "127.0.0.1",
        ])
        .args(["--save", "", "--appendonly", "yes", "--workers", "1"])
        .args(options)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log);
    // SAFETY: both calls are async-signal-safe, and nothing is allocated.
    unsafe {
        command.pre_exec(move || {
            // A node ends with the launcher, however that ends; its own terminal signals come through the launcher.
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGTERM);
            libc::setpgid(0, 0);
            if libc::getppid() as u32 != parent {
                libc::_exit(1);
            }
            Ok(())
        });
    }
    command.spawn()
}

fn stop_all(cluster: &mut [Node]) {
    for node in cluster.iter() {
        // SAFETY: the process is our child and was not waited for, so that its id is still its own.
        unsafe { libc::kill(node.process.id() as libc::pid_t, libc::SIGTERM) };
    }
    let deadline = Instant::now() + Duration::from_secs(10);
    for node in cluster.iter_mut() {
        while !matches!(node.process.try_wait(), Ok(Some(_))) {
            if Instant::now() > deadline {
                let _ = node.process.kill();
                let _ = node.process.wait();
                break;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Launcher {
    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    fn form(&self, cluster: &mut [Node]) -> Result<(), String> {
        let ports: Vec<u16> = cluster.iter().map(|n| n.port).collect();
        let primaries = (ports.len() / 2).max(1);
        for node in cluster.iter_mut() {
            self.poll("a node to answer", || {
                if let Ok(Some(status)) = node.process.try_wait() {
                    return Err(format!(
                        "node {} ended with {status}:\n{}",
                        node.port,
                        last_lines(&node.dir)
                    ));
                }
                Ok(self.call(node.port, &["PING"]).is_ok_and(|v| v.as_text() == Some("PONG")))
            })?;
        }
        let state = self.info(ports[0], "CLUSTER");
        let is_formed = ["cluster_slots_assigned:16384", &format!("cluster_known_nodes:{}\r", ports.len())]
            .iter()
            .all(|line| state.contains(line));
        if !is_formed {
            self.join(&ports, primaries)?;
        }
        for port in &ports {
            self.poll("the cluster to serve", || {
                Ok(self.info(*port, "CLUSTER").contains("cluster_state:ok"))
            })?;
            self.poll("the replicas to follow", || {
                let role = self.info(*port, "INFO");
                Ok(role.contains("role:master") || role.contains("master_link_status:up"))
            })?;
        }
        if ports.len() >= 3 {
            self.poll("enough voters", || {
                Ok(self.info(ports[0], "CLUSTER").contains("cluster_can_fail_over:yes"))
            })?;
        }
        Ok(())
    }

    /// Makes one cluster of empty nodes.
    fn join(&self, ports: &[u16], primaries: usize) -> Result<(), String> {
        for (i, port) in ports[..primaries].iter().enumerate() {
            let bound = |i: usize| i * proto::Slot::COUNT / primaries;
            let (first, last) = (bound(i).to_string(), (bound(i + 1) - 1).to_string());
            let assigned = format!("cluster_slots_assigned:{}\r", bound(i + 1) - bound(i));
            // Asked again, it answers that the slots are busy: what counts is that they are assigned.
            self.poll("a primary to take its slots", || {
                self.call(*port, &["CLUSTER", "ADDSLOTSRANGE", &first, &last])?;
                Ok(self.info(*port, "CLUSTER").contains(&assigned))
            })?;
        }
        for port in &ports[1..] {
            self.retry(
                *port,
                &["CLUSTER", "MEET", "127.0.0.1", &ports[0].to_string(), &(ports[0] + 10_000).to_string()],
            )?;
        }
        let expected = format!("cluster_known_nodes:{}", ports.len());
        for port in ports {
            self.poll("the nodes to meet", || Ok(self.info(*port, "CLUSTER").contains(&expected)))?;
        }
        for (i, port) in ports[primaries..].iter().enumerate() {
            let of = text(&self.call(ports[i % primaries], &["CLUSTER", "MYID"])?);
            self.retry(*port, &["CLUSTER", "REPLICATE", &of])?;
        }
        Ok(())
    }

    fn info(&self, port: u16, command: &str) -> String {
        let words: &[&str] = if command == "INFO" { &["INFO", "replication"] } else { &["CLUSTER", "INFO"] };
        self.call(port, words).map(|v| text(&v)).unwrap_or_default()
    }

    /// Asks until the answer is no error: decisions may meet each other at first.
    fn retry(&self, port: u16, words: &[&str]) -> Result<(), String> {
        let mut last = String::new();
        self.poll(&format!("`{}`", words.join(" ")), || match self.call(port, words)? {
            Value::Error(error) => {
                last = error;
                Ok(false)
            }
            _ => Ok(true),
        })
        .map_err(|e| format!("{e}: {last}"))
    }

    fn poll(&self, what: &str, mut is_done: impl FnMut() -> Result<bool, String>) -> Result<(), String> {
        let deadline = Instant::now() + PATIENCE;
        while Instant::now() < deadline {
            if self.is_over() {
                return Err("it was told to end".into());
            }
            if is_done()? {
                return Ok(());
            }
            std::thread::sleep(LOOK);
        }
        Err(format!("waited in vain for {what}"))
    }

    fn call(&self, port: u16, words: &[&str]) -> Result<Value, String> {
        let fail = |e: std::io::Error| format!("node {port}: {e}");
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        let mut stream = TcpStream::connect_timeout(&address, CONNECT).map_err(fail)?;
        stream.set_read_timeout(Some(LOOK)).map_err(fail)?;
        if let Some(password) = &self.password {
            self.exchange(&mut stream, port, &["AUTH", password])?;
        }
        self.exchange(&mut stream, port, words)
    }

    fn exchange(&self, stream: &mut TcpStream, port: u16, words: &[&str]) -> Result<Value, String> {
        let fail = |e: std::io::Error| format!("node {port}: {e}");
        let mut request = Vec::new();
        encode_command(words, &mut request);
        stream.write_all(&request).map_err(fail)?;
        let deadline = Instant::now() + REPLY;
        let (mut reply, mut chunk) = (Vec::new(), [0u8; 4096]);
        loop {
            match decode(&reply) {
                Ok(Some((value, _))) => return Ok(value),
                Ok(None) => {}
                Err(error) => return Err(format!("node {port}: {}", error.0)),
            }
            match stream.read(&mut chunk) {
                Ok(0) => return Err(format!("node {port} closed the connection")),
                Ok(n) => reply.extend_from_slice(&chunk[..n]),
                // Interrupted: this process was stopped, as by Ctrl-Z, and goes on.
                Err(e)
                    if [ErrorKind::WouldBlock, ErrorKind::Interrupted].contains(&e.kind())
                        && !self.is_over()
                        && Instant::now() < deadline => {}
                Err(e) => return Err(fail(e)),
            }
        }
    }
}

/// What a node has said last.
fn last_lines(dir: &Path) -> String {
    let log = std::fs::read(dir.join("log")).unwrap_or_default();
    let log = String::from_utf8_lossy(&log);
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(5)..].join("\n")
}

fn text(value: &Value) -> String {
    value.as_text().unwrap_or_default().to_string()
}

fn announce(cluster: &[Node], dir: &Path, is_temporary: bool) {
    let ports: Vec<String> = cluster.iter().map(|n| n.port.to_string()).collect();
    let primaries = (cluster.len() / 2).max(1);
    println!(
        "A cluster of {primaries} primaries and {} replicas serves on 127.0.0.1, ports {}.",
        cluster.len() - primaries,
        ports.join(" ")
    );
    println!("Connect:   redis-cli -c -p {}     or     shoal-cli -p {}", ports[0], ports[0]);
    for (which, name) in ["Routers:  ", "Sentinels:"].into_iter().enumerate() {
        let ports = cluster.iter().map(|node| node.other_ports[which]).filter(|port| *port != 0);
        let ports: Vec<String> = ports.map(|port| port.to_string()).collect();
        if !ports.is_empty() {
            println!("{name} ports {}", ports.join(" "));
        }
    }
    println!("Look:      shoal-cli cluster check 127.0.0.1:{}", ports[0]);
    if cluster[0].http_port != 0 {
        println!("Page:      http://127.0.0.1:{}/", cluster[0].http_port);
        println!("Metrics:   http://127.0.0.1:{}/metrics", cluster[0].http_port);
    }
    println!("Files:     {}", dir.display());
    println!("Ctrl-C stops all nodes{}.", if is_temporary { " and removes their files" } else { "" });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_of_one_node_are_taken_for_all() {
        let words = ["--port", "8000", "--dir", "data", "--requirepass", "secret", "--hz", "20"];
        let plan = Plan::of(&words.map(String::from)).expect("all is there");
        assert_eq!((plan.first_port, plan.dir.as_deref()), (Some(8000), Some(Path::new("data"))));
        assert_eq!(plan.options, ["--requirepass", "secret", "--masterauth", "secret", "--hz", "20"]);
        assert_eq!(plan.password(), Some("secret"));
        assert!(Plan::of(&["--port".into(), "none".into()]).is_err());
        let plan =
            |words: &[&str]| Plan::of(&words.iter().map(|w| w.to_string()).collect::<Vec<_>>()).unwrap();
        assert!(free_ports(3, &plan(&["--port", "55534"])).is_err());
        assert_eq!(plan(&[]).http_port(2, 7002), 27_002);
        assert_eq!(plan(&[]).http_port(0, 50_000), 30_000);
        assert_eq!(plan(&["--http-port", "9121"]).http_port(2, 7002), 9123);
        assert_eq!(plan(&["--port", "8000", "--Router-Port", "7100"]).other_ports(2, 8002), [7102, 0]);
        assert_eq!(plan(&["--http-port", "0"]).http_port(2, 7002), 0);
    }
}
