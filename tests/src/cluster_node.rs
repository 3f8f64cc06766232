//! A node of a cluster, with or without a password.

use crate::server::free_port;
use crate::{Client, Server, wait_for};

pub struct ClusterNode {
    pub server: Server,
    pub bus_port: u16,
    password: &'static str,
    pub id: String,
}

impl ClusterNode {
    /// An empty password: clients need none.
    pub fn start(password: &'static str) -> ClusterNode {
        ClusterNode::start_with(password, &[])
    }
    /// As [`ClusterNode::start`], with `more` arguments.
    pub fn start_with(password: &'static str, more: &[&str]) -> ClusterNode {
        let bus_port = free_port();
        let bus = bus_port.to_string();
        let cluster = ["--cluster-enabled", "yes", "--cluster-node-timeout", "1000", "--cluster-port", &bus];
        let args = [&cluster[..], &["--save", "", "--workers", "1"], more].concat();
        let server = Server::start(&args);
        let mut client = server.client();
        if !password.is_empty() {
            client.ok(&format!("CONFIG SET masterauth {password} requirepass {password}"));
            client.ok(&format!("AUTH {password}"));
        }
        let id = client.text("CLUSTER MYID");
        ClusterNode { server, bus_port, password, id }
    }
    /// Kills the process and starts it again as it was.
    pub fn restart(&mut self) {
        self.server.kill();
        self.start_again();
    }
    /// Starts the process as it was, after it has ended.
    pub fn start_again(&mut self) {
        self.server.start_again();
    }
    pub fn client(&self) -> Client {
        let mut client = self.server.client();
        if !self.password.is_empty() {
            client.ok(&format!("AUTH {}", self.password));
        }
        client
    }
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.server.port)
    }
    /// CLUSTER MEET of `other`, given at this node.
    pub fn meet(&self, other: &ClusterNode) {
        self.insist(&format!("CLUSTER MEET 127.0.0.1 {} {}", other.server.port, other.bus_port));
    }
    /// Makes this node a replica of a member that it has met.
    pub fn follow(&self, primary: &ClusterNode) {
        self.insist(&format!("CLUSTER REPLICATE {}", primary.id));
    }
    /// Sends a line until the cluster accepts it.
    pub fn insist(&self, line: &str) {
        wait_for(line, || (!self.client().call(line).is_error()).then_some(()));
    }
    /// Gives it a `router-port`, and returns that.
    pub fn open_router(&self) -> u16 {
        let port = free_port();
        self.client().ok(&format!("CONFIG SET router-port {port}"));
        port
    }
    /// Whether it knows that the slot is its own.
    pub fn owns(&self, slot: proto::Slot) -> bool {
        let nodes = self.client().text("CLUSTER NODES");
        let mut ranges =
            nodes.lines().filter(|line| line.contains("myself")).flat_map(|line| line.split(' ').skip(8));
        ranges.any(|range| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            first.parse().is_ok_and(|first: u16| first <= slot.number())
                && last.parse().is_ok_and(|last: u16| slot.number() <= last)
        })
    }
    pub fn waits_for_its_primary(&self) {
        wait_for("a replica's link", || (self.client().info("master_link_status") == "up").then_some(()));
    }
    pub fn cluster_info(&self, field: &str) -> String {
        let text = self.client().text("CLUSTER INFO");
        let line = text.lines().find_map(|l| l.strip_prefix(field)?.strip_prefix(':'));
        line.unwrap_or_else(|| panic!("no {field} in {text}")).trim().to_string()
    }
    pub fn waits_for(&self, field: &str, value: &str) {
        wait_for(&format!("{field}:{value}"), || (self.cluster_info(field) == value).then_some(()));
    }
}
