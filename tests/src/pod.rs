//! Nodes as a StatefulSet runs them: one configuration for all, no commands, and a probe. Other ports stand for another address.

use crate::client::flat;
use crate::server::free_port;
use crate::{Client, Server, Value, eventually_or, http, wait_for};
use std::path::Path;
use std::process::Command;

pub struct Pod {
    pub server: Server,
    pub bus_port: u16,
    http_port: u16,
    /// Arguments beside the ports, with spaces between them. Later ones count.
    pub config: String,
}

/// Keys that [`fill`] writes.
const KEYS: usize = 60;

/// The arguments that make these bus ports the seeds.
pub fn seeds(bus_ports: &[u16]) -> String {
    bus_ports.iter().fold(" --cluster-seeds".into(), |text, port| format!("{text} localhost@{port}"))
}

/// A cluster that has formed by itself. All its nodes are seeds.
pub fn install(shards: usize, replicas: usize, more: &str) -> Vec<Pod> {
    let ports: Vec<u16> = (0..shards * (replicas + 1)).map(|_| free_port()).collect();
    let config = format!("--cluster-shards {shards} --cluster-replicas {replicas} {more}{}", seeds(&ports));
    let pods: Vec<Pod> = ports.iter().map(|port| Pod::start_at(*port, &config)).collect();
    pods.iter().for_each(Pod::waits_until_ready);
    pods
}

impl Pod {
    pub fn start(config: &str) -> Pod {
        Pod::start_at(free_port(), config)
    }
    pub fn start_at(bus_port: u16, config: &str) -> Pod {
        let mut pod = Pod::stopped(bus_port, config);
        pod.start_again();
        pod
    }
    fn stopped(bus_port: u16, config: &str) -> Pod {
        Pod { server: Server::stopped(), bus_port, http_port: free_port(), config: config.into() }
    }

    pub fn start_again(&mut self) {
        let Pod { bus_port, http_port, config, .. } = &self;
        let args = format!(
            "--cluster-enabled yes --cluster-node-timeout 2000 --workers 1 --cluster-port {bus_port} \
             --http-port {http_port} {config}"
        );
        self.server.restart(&["--save", ""].into_iter().chain(args.split_whitespace()).collect::<Vec<_>>());
    }

    /// For its next start.
    pub fn take_new_address(&mut self) {
        (self.server.port, self.bus_port) = (free_port(), free_port());
    }

    /// Another pod with a snapshot of this one's volume. It does not run yet.
    pub fn copy(&self) -> Pod {
        let copy = Pod::stopped(free_port(), &self.config);
        self.server.freeze();
        copy_folder(&self.server.dir, &copy.server.dir);
        self.server.signal(libc::SIGCONT);
        copy
    }

    /// The whole answer of `/ready`.
    pub fn probe(&self) -> String {
        wait_for("the HTTP port", || {
            http::exchange(self.http_port, b"GET /ready HTTP/1.1\r\nHost: localhost\r\n\r\n").ok()
        })
    }
    pub fn is_ready(&self) -> bool {
        self.probe().starts_with("HTTP/1.1 200")
    }
    pub fn waits_until_ready(&self) {
        eventually_or("it is ready", || self.is_ready(), || self.probe());
    }
    /// Waits until the log and CLUSTER EXPLAIN have these words.
    pub fn says(&self, words: &str) {
        let explain = || self.server.run("CLUSTER EXPLAIN");
        eventually_or(words, || self.server.log().contains(words) && explain().contains(words), explain);
    }
    pub fn is_primary(&self) -> bool {
        self.server.info("role") == "master"
    }
}

fn copy_folder(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-rT").args([from, to]).status().expect("cp is there").success());
}

/// Follows redirects. `None`: a node is not there, or the redirects do not end.
pub fn call(mut port: u16, line: &str) -> Option<String> {
    for _ in 0..5 {
        match Client::connect(port).ok()?.try_call(&line.split(' ').collect::<Vec<_>>()).ok()? {
            Value::Error(text) if text.starts_with("MOVED ") => {
                port = text.rsplit(':').next()?.parse().ok()?
            }
            reply => return Some(flat(&reply)),
        }
    }
    None
}

fn waits_for_reply(pod: &Pod, line: &str, reply: &str) {
    let ask = || call(pod.server.port, line).unwrap_or_default();
    eventually_or(line, || ask() == reply, ask);
}

/// Writes keys to all shards.
pub fn fill(pod: &Pod) {
    (0..KEYS).for_each(|n| waits_for_reply(pod, &format!("SET key{n} {n}"), "OK"));
}

/// Waits until a client that begins at this node reads what [`fill`] wrote.
pub fn serves_all(pod: &Pod) {
    (0..KEYS).for_each(|n| waits_for_reply(pod, &format!("GET key{n}"), &n.to_string()));
}
