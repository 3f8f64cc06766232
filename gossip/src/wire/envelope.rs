//! The envelope of a packet: which process sends it, where that listens, and for whom it is. Chapter 4.10.
//!
//! It stands in front of the packet's archive. An archive is read from its end, so releases without envelopes pass over it.
//! Invariant: the layout is frozen; a test holds its bytes. What a later release adds goes between the envelope and the archive.

use crate::record::{section, take_section};
use crate::topology::Address;
use proto::{Boot, NodeId};
use rkyv::{Archive, Deserialize, Serialize};
use std::fmt;

#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
pub struct Envelope {
    /// Drawn by each process when it starts. Two copies of a folder have the same start number, but not the same of this.
    pub run: u64,
    /// Where the sender listens. Without an address: where the packet comes from.
    pub from: BusAddress,
    pub stage: Stage,
    /// `None`: for whoever listens there.
    pub to: Option<Addressee>,
    /// What the sender's configuration asks for, if it has seeds.
    pub shape: Option<Shape>,
    /// `spare yes`, which the topology may not say yet.
    pub is_spare: bool,
    /// The sender's cluster has given slots to a shard.
    pub is_formed: bool,
    /// The sender has a copy from the present term of its shard.
    pub has_copy: bool,
    /// Members that the sender has heard elsewhere than the topology says (H3). At most [`MOVED_MAX`].
    pub moved: Vec<(NodeId, BusAddress)>,
}

/// Where a node's cluster bus listens.
#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct BusAddress {
    pub ip: String,
    pub port: u16,
}

/// How far a process has come.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[repr(u8)]
pub enum Stage {
    #[default]
    Starting = 0,
    /// A majority of the voters has accepted it as its node.
    Accepted = 1,
    Ending = 2,
    /// It is a twin, and takes no part (H6).
    Halted = 3,
}

#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Addressee {
    pub node: NodeId,
    /// Where the packet is sent.
    pub address: BusAddress,
    /// A process of that node, by its [`Envelope::run`], and what the sender takes it for.
    pub verdict: Option<(u64, Verdict)>,
}

#[derive(Archive, Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    Accepted,
    /// Another process of the node runs (H6).
    Twin,
    /// Its store was heard with this start number before (H7).
    Outdated(Boot),
}

/// `cluster-shards` and `cluster-replicas`.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Shape {
    pub shards: u16,
    pub replicas: u8,
}

/// Choice: all voters and many more. The others are found through the topology, once the voters decide again.
pub const MOVED_MAX: usize = 32;
const MARK: [u8; 12] = *b"\0SHOLENV 1\0\0";

impl Envelope {
    /// What stands in front of the archive.
    pub(super) fn encode(envelope: Option<&Envelope>) -> Vec<u8> {
        let archive = |e| rkyv::to_bytes::<rkyv::rancor::Error>(e).expect("an envelope can be archived");
        envelope.map(|envelope| section(&MARK, &archive(envelope))).unwrap_or_default()
    }

    /// The envelope with which these bytes begin, if any. The outer `None`: it is damaged.
    pub(super) fn decode(bytes: &[u8]) -> Option<Option<Envelope>> {
        let Some(archive) = take_section(&MARK, bytes).ok()?.0 else { return Some(None) };
        let envelope = rkyv::from_bytes::<Envelope, rkyv::rancor::Error>(archive).ok()?;
        envelope.is_sound().then_some(Some(envelope))
    }

    /// What follows the envelope with which these bytes begin. `None`: they begin with none.
    pub(super) fn skip(bytes: &[u8]) -> Option<&[u8]> {
        let (archive, rest) = take_section(&MARK, bytes).ok()?;
        archive.map(|_| rest)
    }

    fn is_sound(&self) -> bool {
        let (to, moved) = (self.to.iter().map(|to| &to.address), self.moved.iter().map(|(_, at)| at));
        let is_text = |at: &BusAddress| {
            at.ip.len() <= crate::topology::TEXT_BYTES_MAX && !at.ip.chars().any(char::is_control)
        };
        self.moved.len() <= MOVED_MAX && to.chain(moved).chain([&self.from]).all(is_text)
    }
}

impl BusAddress {
    pub fn of(address: &Address) -> BusAddress {
        BusAddress { ip: address.ip.clone(), port: address.bus_port }
    }
    pub(crate) fn is(&self, address: &Address) -> bool {
        self.port == address.bus_port && self.ip == address.ip
    }
}

impl fmt::Display for BusAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.ip, self.port)
    }
}

impl Shape {
    /// Nodes of one shard.
    pub fn copies(self) -> usize {
        usize::from(self.replicas) + 1
    }
    pub fn nodes(self) -> usize {
        usize::from(self.shards) * self.copies()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::topology::tests::node;

    pub(crate) fn envelope() -> Envelope {
        let at = |n| BusAddress { ip: format!("10.10.10.{n}"), port: 16379 };
        Envelope {
            run: 7,
            from: at(1),
            stage: Stage::Accepted,
            to: Some(Addressee {
                node: node(2),
                address: at(2),
                verdict: Some((8, Verdict::Outdated(Boot(3)))),
            }),
            shape: Some(Shape { shards: 3, replicas: 1 }),
            is_spare: false,
            is_formed: true,
            has_copy: false,
            moved: vec![(node(3), at(3))],
        }
    }

    #[test]
    fn the_layout_is_frozen() {
        assert_eq!(crate::wire::crc32c(&Envelope::encode(Some(&envelope()))), 1643919760);
    }

    #[test]
    fn an_address_with_a_line_break_is_refused() {
        let bad = Envelope { from: BusAddress { ip: "a\nb".into(), port: 1 }, ..envelope() };
        assert_eq!(Envelope::decode(&Envelope::encode(Some(&bad))), None);
    }
}
