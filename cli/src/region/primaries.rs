//! The primaries of one region. A single server counts as a primary without an id that has all slots.

use crate::client::{Address, Client, Login};
use crate::cluster::nodes::{Node, call, connect, describe, field, text};
use crate::cluster::{AdminError, Result, fleet};
use proto::resp::Value;
use proto::{Slot, SlotRange};

/// From a replica of a replica to its primary. Choice: a longer chain is a ring.
const HOPS_MAX: usize = 8;

pub struct Primaries {
    pub login: Login,
    /// Those that have slots, in the order of their slots. There is at least one.
    pub all: Vec<Node>,
    /// The node that was asked, and the others that it knew.
    known: Vec<Address>,
}

impl Primaries {
    /// Asks any node of the region, also a replica.
    pub fn load(address: &Address, login: &Login) -> Result<Primaries> {
        let mut client = connect(address, login)?;
        let is_cluster = field(&text(&mut client, &["INFO", "cluster"])?, "cluster_enabled") == Some("1");
        let mut all = match describe(&mut client) {
            // With `port-face plain` a node says in INFO that it is a single server, and yet describes its cluster.
            Err(_) if !is_cluster => vec![single_primary(client, login)?],
            nodes => nodes?,
        };
        let others = all.iter().map(|node| node.address.clone()).filter(|other| other != address);
        let known = std::iter::once(address.clone()).chain(others).collect();
        all.retain(|node| node.is_primary() && !node.slots.is_empty());
        all.sort_by_key(|node| node.slots[0]);
        if all.is_empty() {
            return Err(AdminError::Refused(format!("The cluster of {address} has no primary with slots")));
        }
        Ok(Primaries { login: login.clone(), all, known })
    }

    /// Looks again who has which slots. The node that was asked may be the one that fails. `Err`: nothing was changed.
    pub fn reload(&mut self) -> Result<()> {
        let mut loads = self.known.iter().map(|address| Primaries::load(address, &self.login));
        let first = loads.next().expect("the node that was asked is known");
        *self = first.or_else(|error| loads.find_map(Result::ok).ok_or(error))?;
        Ok(())
    }

    pub fn owner(&self, slot: Slot) -> Option<&Node> {
        self.all.iter().find(|node| node.slots.iter().any(|range| range.contains(slot)))
    }

    /// A connection to the first primary that takes one.
    pub fn any(&self) -> Result<Client> {
        let mut clients = self.all.iter().map(|node| connect(&node.address, &self.login));
        let first = clients.next().expect("there is a primary");
        first.or_else(|error| clients.find_map(Result::ok).ok_or(error))
    }

    /// The reply of each primary, in their order.
    pub fn ask_each(&self, command: &[&str]) -> Vec<Result<Value>> {
        fleet::at_once(&self.all, |node| call(&mut connect(&node.address, &self.login)?, command))
    }
}

/// The primary of a server that is no cluster node: itself, or the one that it follows.
fn single_primary(mut client: Client, login: &Login) -> Result<Node> {
    for _ in 0..HOPS_MAX {
        let info = text(&mut client, &["INFO", "replication"])?;
        let port = field(&info, "master_port").and_then(|port| port.parse().ok());
        let Some((host, port)) = field(&info, "master_host").zip(port) else {
            return Ok(Node {
                id: String::new(),
                address: client.address,
                bus_port: 0,
                flags: vec!["master".into()],
                primary: None,
                slots: SlotRange::compact(Slot::all()),
                open_slots: Vec::new(),
                is_connected: true,
            });
        };
        client = connect(&Address { host: host.into(), port }, login)?;
    }
    Err(AdminError::Refused(format!("{} is a replica of replicas without a primary", client.address)))
}
