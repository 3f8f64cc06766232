//! A cluster as its nodes describe it: CLUSTER NODES, read strictly.

use super::{AdminError, Output, Result};
use crate::client::{Address, Client, Login};
use proto::resp::Value;
use proto::{Slot, SlotRange};
use std::collections::BTreeSet;
use std::time::Duration;

/// One line of CLUSTER NODES.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Node {
    pub id: String,
    pub address: Address,
    pub bus_port: u16,
    pub flags: Vec<String>,
    pub primary: Option<String>,
    pub slots: Vec<SlotRange>,
    /// Slots that are on their way key by key, as they stand in the line.
    pub open_slots: Vec<String>,
    pub is_connected: bool,
}

impl Node {
    pub fn is(&self, flag: &str) -> bool {
        self.flags.iter().any(|f| f == flag)
    }
    pub fn is_primary(&self) -> bool {
        self.is("master")
    }
    pub fn role(&self) -> &'static str {
        if self.is_primary() { "primary" } else { "replica" }
    }
    pub fn is_failed(&self) -> bool {
        self.is("fail") || self.is("fail?")
    }
    pub fn slot_count(&self) -> usize {
        self.slots.iter().map(|r| r.iter().count()).sum()
    }
    /// `0-5460`, `-` for none.
    pub fn slots_text(&self) -> String {
        match self.slots.is_empty() {
            true => "-".into(),
            false => ranges_text(&self.slots),
        }
    }
}

/// `0-5460,7`.
pub fn ranges_text(ranges: &[SlotRange]) -> String {
    ranges.iter().map(|r| r.to_string()).collect::<Vec<_>>().join(",")
}

/// Reads `0-5460` or `7`.
pub fn parse_range(text: &str) -> Option<SlotRange> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let slot = |t: &str| t.parse().ok().and_then(Slot::new);
    SlotRange::new(slot(first)?, slot(last)?)
}

/// Parses a line; `None`: it is none.
pub fn parse_line(line: &str, asked: &Address) -> Option<Node> {
    let words: Vec<&str> = line.split(' ').collect();
    let [id, address, flags, primary, _ping, _pong, _epoch, link, slots @ ..] = words.as_slice() else {
        return None;
    };
    let (address, bus) = address.split_once('@')?;
    let bus_port = bus.split(',').next()?.parse().ok()?;
    let (host, port) = address.rsplit_once(':')?;
    // A node that knows no address of its own is where it was asked.
    let host = if host.is_empty() { asked.tcp_host() } else { host };
    let mut node = Node {
        id: id.to_string(),
        address: Address { host: host.to_string(), port: port.parse().ok()? },
        bus_port,
        flags: flags.split(',').map(String::from).collect(),
        primary: (*primary != "-").then(|| primary.to_string()),
        slots: Vec::new(),
        open_slots: Vec::new(),
        is_connected: *link == "connected",
    };
    for text in slots.iter().filter(|s| !s.is_empty()) {
        if text.starts_with('[') {
            node.open_slots.push(text.to_string());
            continue;
        }
        node.slots.push(parse_range(text)?);
    }
    Some(node)
}

/// Connections to a cluster, by way of one of its nodes.
pub struct Nodes {
    pub(super) login: Login,
    pub all: Vec<Node>,
}

const PATIENCE: Duration = Duration::from_secs(20);

/// Connects, with a bound on every wait.
pub fn connect(address: &Address, login: &Login) -> Result<Client> {
    connect_within(address, login, PATIENCE)
}

/// As [`connect`], with another bound.
pub fn connect_within(address: &Address, login: &Login, time: Duration) -> Result<Client> {
    Ok(Client::connect_within(address, login, time)?)
}

/// As [`connect_within`]. Fails if the server there says that it is another node, or none of a cluster.
pub(super) fn connect_member(node: &Node, login: &Login, time: Duration) -> Result<Client> {
    let mut client = connect_within(&node.address, login, time)?;
    let is_another = match client.call(&["CLUSTER", "MYID"])? {
        // It may be loading, or the user may lack this command.
        Value::Error(text) => text.contains("cluster support disabled"),
        id => id.as_text() != Some(&node.id),
    };
    if is_another {
        return Err(AdminError::Refused(format!(
            "another node than {} answers at {}",
            node.id, node.address
        )));
    }
    Ok(client)
}

/// A command's reply; an error reply is an error.
pub fn call<A: AsRef<[u8]>>(client: &mut Client, args: &[A]) -> Result<Value> {
    match client.call(args)? {
        Value::Error(text) => {
            let command: Vec<String> =
                args.iter().take(3).map(|a| String::from_utf8_lossy(a.as_ref()).into_owned()).collect();
            Err(AdminError::Refused(format!(
                "{} at {}: {text}{}",
                command.join(" "),
                client.address,
                advice(&text)
            )))
        }
        value => Ok(value),
    }
}

/// Names the right that an error is about, as ACL SETUSER takes it.
fn advice(error: &str) -> String {
    let command =
        error.strip_prefix("NOPERM ").and_then(|text| text.strip_suffix("' command")?.rsplit_once('\''));
    command.map_or(String::new(), |(_, command)| format!(" (the user needs +{command})"))
}

/// A command's reply as text.
pub fn text<A: AsRef<[u8]>>(client: &mut Client, args: &[A]) -> Result<String> {
    Ok(call(client, args)?.as_text().unwrap_or_default().to_string())
}

/// The value of a `name:value` line, as in INFO.
pub fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

/// The value of a directive; empty if the node has no such directive.
pub fn setting(client: &mut Client, name: &str) -> Result<String> {
    let value = match call(client, &["CONFIG", "GET", name])? {
        Value::Map(mut pairs) => pairs.pop().map(|(_, value)| value),
        other => other.as_list().and_then(|list| list.get(1).cloned()),
    };
    Ok(value.and_then(|v| v.as_text().map(String::from)).unwrap_or_default())
}

/// Whether a node has `spare yes`. A user without the right to CONFIG GET is told that this is not known.
pub fn is_spare(client: &mut Client, out: &Output) -> Result<bool> {
    match setting(client, "spare") {
        Err(AdminError::Refused(reason)) => {
            out.warn(format!("{} is not taken for a spare. {reason}", client.address));
            Ok(false)
        }
        value => Ok(value? == "yes"),
    }
}

/// The `cluster-shards` of a node that takes roles by its `cluster-seeds`. `None`: it has no seeds, or the user may not ask.
pub(super) fn shards_by_seeds(client: &mut Client, out: &Output) -> Result<Option<usize>> {
    match setting(client, "cluster-seeds") {
        Err(AdminError::Refused(reason)) => {
            out.warn(format!("{} is taken to have no cluster-seeds. {reason}", client.address));
            Ok(None)
        }
        Err(error) => Err(error),
        Ok(seeds) if seeds.trim().is_empty() => Ok(None),
        Ok(_) => Ok(setting(client, "cluster-shards")?.parse().ok()),
    }
}

/// CLUSTER MEET at a member: it agrees to a node that has joined by itself.
pub fn agree(member: &mut Client, node: &Node) -> Result<()> {
    let (port, bus_port) = (node.address.port.to_string(), node.bus_port.to_string());
    call(member, &["CLUSTER", "MEET", &node.address.host, &port, &bus_port]).map(|_| ())
}

/// Refuses another node than the one that is meant: an address may have gone to another one.
pub fn check_id(client: &mut Client, id: &str) -> Result<()> {
    match describe(client)?.iter().any(|node| node.is("myself") && node.id == id) {
        true => Ok(()),
        false => Err(AdminError::Refused(format!("another node than {id} answers at {}", client.address))),
    }
}

/// The nodes that one node describes.
pub fn describe(client: &mut Client) -> Result<Vec<Node>> {
    let lines = text(client, &["CLUSTER", "NODES"])?;
    let asked = client.address.clone();
    lines
        .lines()
        .map(|line| {
            let unreadable =
                || AdminError::Refused(format!("{asked} describes a node that cannot be read: {line}"));
            parse_line(line, &asked).ok_or_else(unreadable)
        })
        .collect()
}

/// The address by which the cluster knows the node at a Unix socket. Any other address stays as it is.
pub(crate) fn tcp_address(address: &Address, login: &Login) -> Result<Address> {
    if address.socket().is_none() {
        return Ok(address.clone());
    }
    let own = describe(&mut connect(address, login)?)?.into_iter().find(|node| node.is("myself"));
    own.map(|node| node.address)
        .ok_or_else(|| AdminError::Refused(format!("{address} does not describe itself")))
}

impl Nodes {
    pub fn load(address: &Address, login: &Login) -> Result<Nodes> {
        let mut client = connect(address, login)?;
        let all = describe(&mut client)?;
        Ok(Nodes { login: login.clone(), all })
    }
    #[cfg(test)]
    pub fn of(all: Vec<Node>) -> Nodes {
        Nodes { login: Login::default(), all }
    }
    pub fn primaries(&self) -> impl Iterator<Item = &Node> {
        self.all.iter().filter(|n| n.is_primary())
    }
    pub fn replicas_of<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a Node> {
        self.all.iter().filter(move |n| n.primary.as_deref() == Some(id))
    }
    /// Refuses a cluster of which some slots have no primary that lives.
    pub fn check_served(&self) -> Result<()> {
        let living = self.primaries().filter(|n| !n.is_failed());
        let served: BTreeSet<Slot> = living.flat_map(|n| n.slots.iter().flat_map(|r| r.iter())).collect();
        match Slot::COUNT - served.len() {
            0 => Ok(()),
            lost => {
                Err(AdminError::Refused(format!("{lost} slots are not served: see shoal-cli cluster check")))
            }
        }
    }
    /// The node whose id begins with `prefix`; it must be one alone.
    pub fn find(&self, prefix: &str) -> Result<&Node> {
        let mut found = self.all.iter().filter(|n| !prefix.is_empty() && n.id.starts_with(prefix));
        match (found.next(), found.next()) {
            (Some(node), None) => Ok(node),
            (None, _) => Err(AdminError::Usage(format!("no node's id begins with '{prefix}'"))),
            _ => Err(AdminError::Usage(format!("several nodes' ids begin with '{prefix}'"))),
        }
    }
    /// The node with this address, or whose id begins so.
    pub fn named(&self, name: &str) -> Result<&Node> {
        match self.all.iter().find(|n| n.address.to_string() == name) {
            Some(node) => Ok(node),
            None => self.find(name),
        }
    }
    /// The primaries that answer, but for spares without slots: those wait for a shard that lacks a copy.
    pub fn primaries_for_slots(&self, out: &Output) -> Result<Vec<&Node>> {
        let mut found = Vec::new();
        for node in self.primaries().filter(|node| !node.is_failed()) {
            match node.slots.is_empty() && is_spare(&mut self.connect(node)?, out)? {
                true => out.say(format!("{} is a spare.", node.address)),
                false => found.push(node),
            }
        }
        Ok(found)
    }
    pub fn connect(&self, node: &Node) -> Result<Client> {
        connect_member(node, &self.login, PATIENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Option<Node> {
        parse_line(line, &Address { host: "10.0.0.9".into(), port: 1 })
    }

    #[test]
    fn a_line_is_read() {
        let node =
            parse("07c3 127.0.0.1:30004@31004,host slave,fail e7d1 0 1426238317239 4 connected").unwrap();
        assert_eq!((node.address.to_string().as_str(), node.bus_port), ("127.0.0.1:30004", 31004));
        assert!(!node.is_primary() && node.is_failed() && node.is_connected);
        assert_eq!(node.primary.as_deref(), Some("e7d1"));
        let node = parse("ab :7000@17000 myself,master - 0 0 1 connected 0-5 7 [9->-cd]").unwrap();
        assert_eq!(node.address.host, "10.0.0.9");
        assert_eq!((node.slot_count(), node.slots_text().as_str()), (7, "0-5,7"));
        assert_eq!(node.open_slots, ["[9->-cd]"]);
    }

    #[test]
    fn rubbish_is_none() {
        for line in
            ["", "a b c", "id 1.1.1.1:x@1 master - 0 0 1 connected", "id h:1@2 master - 0 0 1 connected 9-3"]
        {
            assert_eq!(parse(line), None, "{line}");
        }
    }
}
