//! Starts and stops the processes of the nodes.

use super::plan::{OTHER_PORTS, Plan};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::{Duration, Instant};

pub struct Node {
    pub port: u16,
    /// 0: none.
    pub http_port: u16,
    /// Those of [`OTHER_PORTS`]; 0: none.
    pub other_ports: [u16; 2],
    pub process: Child,
    pub dir: PathBuf,
}

/// Starts a node for each port. Each gets the options of the plan, and those that `more` has for its port.
pub fn start_all(
    ports: &[u16],
    plan: &Plan,
    dir: &Path,
    more: impl Fn(u16) -> Vec<String>,
) -> Result<Vec<Node>, String> {
    let program = std::env::current_exe().map_err(|e| format!("this binary cannot be found: {e}"))?;
    // The nodes have it as their working folder.
    let dir = std::path::absolute(dir).map_err(|e| e.to_string())?;
    let mut cluster = Vec::new();
    for (number, port) in ports.iter().copied().enumerate() {
        let dir = dir.join(port.to_string());
        let http_port = plan.http_port(number, port);
        let other_ports = plan.other_ports(number, port);
        let named = OTHER_PORTS
            .iter()
            .zip(other_ports)
            .flat_map(|((name, _), port)| [name.to_string(), port.to_string()]);
        let options: Vec<String> = named.chain(more(port)).chain(plan.options.iter().cloned()).collect();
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

fn start(
    program: &Path,
    [port, http_port]: [u16; 2],
    options: &[String],
    dir: PathBuf,
) -> std::io::Result<Child> {
    std::fs::create_dir_all(&dir)?;
    let log = std::fs::File::create(dir.join("log"))?;
    // A node ends with the launcher, however that ends; its own terminal signals come through the launcher.
    let mut command = crate::os::dependent_command(program);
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
        .stdout(log.try_clone()?)
        .stderr(log);
    command.spawn()
}

pub fn stop_all(cluster: &mut [Node]) {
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
