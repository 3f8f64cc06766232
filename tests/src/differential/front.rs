//! Several nodes that look like one server, while their slots move and their primaries change on purpose.

use super::draw::Rng;
use crate::cluster_node::ClusterNode;
use crate::server::free_port;
use crate::{Cluster, Server, eventually};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// The way in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Way {
    /// The routers of three shards with a replica each: of primaries and of replicas, as the roles change.
    Router,
    /// The primary of one shard with `port-face plain`. Its clients stay when it becomes a replica.
    Plain,
    /// `router-upstream`, while the two servers change sides.
    Upstream,
}

enum Servers {
    Cluster(Vec<ClusterNode>),
    Pair(Box<[Server; 2]>),
}

pub struct Front {
    pub way: Way,
    servers: Servers,
    /// By node.
    ports: Vec<u16>,
    /// Held during a change.
    changing: Mutex<()>,
    pub is_over: AtomicBool,
    /// Changes of a primary, moves of whole slots, moves key by key.
    pub changes: [AtomicU64; 3],
}

const DATABASES: usize = 16;

impl Front {
    pub fn start(way: Way, args: &[&str]) -> Front {
        let cluster = |more: &[&str], shards, replicas| {
            let args = [
                args,
                &["--cluster-databases", "16", "--cluster-node-timeout", "5000", "--workers", "2"],
                more,
            ]
            .concat();
            Cluster::new().shards(shards).replicas(replicas).args(&args).start()
        };
        let (servers, ports) = match way {
            Way::Router => {
                // The drawn keys are to stay in several shards.
                let nodes = cluster(&["--router-gather-slots", "0"], 3, 1);
                let ports: Vec<u16> = nodes.iter().map(ClusterNode::open_router).collect();
                (Servers::Cluster(nodes), ports)
            }
            Way::Plain => {
                let nodes = cluster(&["--port-face", "plain"], 1, 2);
                let ports = nodes.iter().map(|node| node.server.port).collect();
                (Servers::Cluster(nodes), ports)
            }
            Way::Upstream => {
                let (old, port) = (Server::shoal(args), free_port());
                let (primary, upstream, router) =
                    (old.port.to_string(), format!("127.0.0.1:{}", old.port), port.to_string());
                let own = [
                    "--replicaof",
                    "127.0.0.1",
                    &primary,
                    "--router-upstream",
                    &upstream,
                    "--router-port",
                    &router,
                ];
                let new = Server::shoal(&[args, &own].concat());
                (Servers::Pair(Box::new([old, new])), vec![port])
            }
        };
        Front {
            way,
            servers,
            ports,
            changing: Mutex::default(),
            is_over: AtomicBool::new(false),
            changes: Default::default(),
        }
    }

    /// Nothing changes until the result is dropped.
    pub fn rest(&self) -> MutexGuard<'_, ()> {
        self.changing.lock().expect("a change has failed")
    }

    /// A port for a new client. That of [`Way::Plain`] holds only while nothing changes.
    pub fn port(&self, number: u64) -> u16 {
        match (&self.servers, self.way) {
            (Servers::Cluster(nodes), Way::Plain) => {
                nodes.iter().find(|node| is_primary(&node.server)).expect("a primary").server.port
            }
            _ => self.ports[number as usize % self.ports.len()],
        }
    }

    /// Makes one change after the other until it is over.
    pub fn change(&self, seed: u64) {
        let mut rng = Rng(seed);
        while !self.is_over.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(20));
            let _changing = self.rest();
            let kind = if self.way == Way::Router { rng.below(3) } else { 0 };
            let is_made = match (&self.servers, kind) {
                (Servers::Pair(pair), _) => change_sides(pair),
                (Servers::Cluster(nodes), 0) => fail_over(nodes, &mut rng),
                (Servers::Cluster(nodes), _) => move_slot(nodes, &mut rng, kind == 2),
            };
            self.changes[kind].fetch_add(is_made.into(), Ordering::Relaxed);
        }
    }
}

fn is_primary(server: &Server) -> bool {
    server.info("role") == "master"
}

fn change_sides(pair: &[Server; 2]) -> bool {
    let [primary, replica] = if is_primary(&pair[0]) { [&pair[0], &pair[1]] } else { [&pair[1], &pair[0]] };
    eventually("the failover begins", || !primary.client().call("FAILOVER").is_error());
    eventually("the sides have changed", || {
        is_primary(replica) && !is_primary(primary) && primary.info("master_link_status") == "up"
    });
    true
}

fn fail_over(nodes: &[ClusterNode], rng: &mut Rng) -> bool {
    let replicas: Vec<&ClusterNode> = nodes.iter().filter(|node| !is_primary(&node.server)).collect();
    let heir = replicas[rng.below(replicas.len())];
    heir.client().ok("CLUSTER FAILOVER");
    let is_whole = || {
        nodes
            .iter()
            .filter(|node| !is_primary(&node.server) && node.server.info("master_link_status") == "up")
            .count()
    };
    eventually("the roles have changed", || is_primary(&heir.server) && is_whole() == replicas.len());
    true
}

/// Moves the slot of a key that is there. False: its source has none.
fn move_slot(nodes: &[ClusterNode], rng: &mut Rng, is_by_keys: bool) -> bool {
    let primaries: Vec<&ClusterNode> = nodes.iter().filter(|node| is_primary(&node.server)).collect();
    let first = rng.below(primaries.len());
    let (source, target) = (primaries[first], primaries[(first + 1 + rng.below(2)) % primaries.len()]);
    let Some(slot) = source.client().ok("RANDOMKEY").as_bytes().map(proto::Slot::of_key) else {
        return false;
    };
    if !source.owns(slot) {
        return false;
    }
    if is_by_keys {
        target.insist(&format!("CLUSTER SETSLOT {slot} IMPORTING {}", source.id));
        source.insist(&format!("CLUSTER SETSLOT {slot} MIGRATING {}", target.id));
        let give = format!("CLUSTER SETSLOT {slot} NODE {}", target.id);
        eventually("the keys have moved", || {
            move_keys(source, target, slot) == 0 && !target.client().call(&give).is_error()
        });
    } else {
        let start = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", target.id);
        // A flush makes an attempt fail, and enough of them the move.
        eventually("the slot has moved", || {
            source.client().call(&start);
            target.owns(slot)
        });
    }
    eventually("all know it", || target.owns(slot) && !source.owns(slot));
    true
}

/// Returns how many it has found.
fn move_keys(source: &ClusterNode, target: &ClusterNode, slot: proto::Slot) -> usize {
    let (mut client, mut found) = (source.client(), 0);
    for db in 0..DATABASES {
        client.ok(&format!("SELECT {db}"));
        for key in client.ok(&format!("CLUSTER GETKEYSINSLOT {slot} 100")).as_list().expect("a list") {
            let (port, db) = (target.server.port.to_string(), db.to_string());
            let words = [
                b"MIGRATE",
                &b"127.0.0.1"[..],
                port.as_bytes(),
                key.as_bytes().expect("a key"),
                db.as_bytes(),
                b"5000",
            ];
            let reply = format!("{:?}", client.try_call(&words).expect("an answer"));
            assert!(!reply.contains("BUSYKEY"), "{key:?} of slot {slot} is at two nodes");
            found += 1;
        }
    }
    found
}
