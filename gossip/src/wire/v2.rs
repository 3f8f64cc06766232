//! Wire version 2: what releases before version 3 read and write. Only what has changed since stands here; the rest is
//! shared with the present version.
//!
//! Invariant: the layout of these types is frozen; tests hold the bytes.
//! Invariant: [`Topology::of`] refuses a value that version 2 cannot hold, so that no two nodes take different values for
//! the same version.

mod convert;
mod message;

pub use super::v3::{News, Rumour, RumourState};
pub use convert::SPEAKS_3;
pub use message::{Join, Message, Packet, Request};

use crate::topology::{Ballot, ClusterId, Departed, Hint, Move, Owned, Seal, Shard, Voter};
use proto::{Epoch, Generation, NodeId, Offset, ShardId, SlotRange, StoreId};
use rkyv::{Archive, Deserialize, Serialize};

#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
pub struct Address {
    pub ip: String,
    pub port: u16,
    pub tls_port: u16,
    pub bus_port: u16,
    pub hostname: String,
    pub zone: String,
}

#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Member {
    pub id: NodeId,
    pub store: StoreId,
    pub address: Address,
    pub join: u64,
    pub no_failover: bool,
}

#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Topology {
    pub cluster: ClusterId,
    pub lineage: u64,
    pub ver: Epoch,
    pub cfg: Epoch,
    pub voters: Vec<Voter>,
    pub members: Vec<Member>,
    pub shards: Vec<Shard>,
    pub owners: Vec<Owned>,
    pub moves: Vec<Move>,
    pub hints: Vec<Hint>,
    pub settings: Vec<(String, String)>,
    pub departed: Vec<Departed>,
    pub seal: Option<Seal>,
    pub by: Ballot,
}

#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Delta {
    pub parent: Epoch,
    pub parent_hash: u64,
    pub hash: u64,
    pub ver: Epoch,
    pub cfg: Epoch,
    pub by: Ballot,
    pub voters: Option<Vec<Voter>>,
    pub members_set: Vec<Member>,
    pub members_gone: Vec<NodeId>,
    pub shards_set: Vec<Shard>,
    pub shards_gone: Vec<ShardId>,
    pub slots: Vec<(SlotRange, Option<ShardId>)>,
    pub moves: Option<Vec<Move>>,
    pub hints: Option<Vec<Hint>>,
    pub settings: Option<Vec<(String, String)>>,
    pub departed: Option<Vec<Departed>>,
    pub seal: Option<Option<Seal>>,
}

#[derive(Archive, Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Position {
    pub generation: Generation,
    pub epoch: Epoch,
    pub offset: Offset,
    pub is_draining: bool,
}
