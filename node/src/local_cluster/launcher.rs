//! Speaks to the nodes, and makes a cluster of them.

use super::processes::Node;
use proto::resp::{Value, decode, encode_command};
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(60);
pub const LOOK: Duration = Duration::from_millis(20);
/// Loopback answers at once, or its queue is full.
const CONNECT: Duration = Duration::from_secs(1);
/// For one reply.
const REPLY: Duration = Duration::from_secs(15);

/// How the nodes are spoken to while they become a cluster.
pub struct Launcher {
    pub password: Option<String>,
    /// SIGINT or SIGTERM has come. Every wait looks at it.
    pub is_over: Arc<AtomicBool>,
}

impl Launcher {
    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    pub fn form(&self, cluster: &mut [Node]) -> Result<(), String> {
        let ports: Vec<u16> = cluster.iter().map(|n| n.port).collect();
        let primaries = (ports.len() / 2).max(1);
        for node in cluster.iter_mut() {
            self.poll("a node to answer", || {
                if let Ok(Some(status)) = node.process.try_wait() {
                    return Err(format!(
                        "node {} exited with {status}:\n{}",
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

    pub fn poll(&self, what: &str, mut is_done: impl FnMut() -> Result<bool, String>) -> Result<(), String> {
        let deadline = Instant::now() + PATIENCE;
        while Instant::now() < deadline {
            if self.is_over() {
                return Err("it was interrupted".into());
            }
            if is_done()? {
                return Ok(());
            }
            std::thread::sleep(LOOK);
        }
        Err(format!("timed out waiting for {what}"))
    }

    pub fn call(&self, port: u16, words: &[&str]) -> Result<Value, String> {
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

pub fn text(value: &Value) -> String {
    value.as_text().unwrap_or_default().to_string()
}
