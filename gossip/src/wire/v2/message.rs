//! The packet of version 2.

use super::{Address, Delta, Member, Position, Topology};
use crate::admin::{Outcome, Refusal};
use crate::topology::{Ballot, ClusterId, Seal, Shard};
use crate::wire::envelope::Envelope;
use crate::wire::v3::News;
use proto::{Boot, Epoch, Generation, Mono, NodeId, ShardId, Slot, SlotRange, StoreId};
use rkyv::{Archive, Deserialize, Serialize};

#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Packet {
    pub cluster: ClusterId,
    pub lineage: u64,
    pub from: NodeId,
    pub boot: Boot,
    pub store: StoreId,
    pub ver: Epoch,
    pub message: Message,
    /// It travels in front of the archive. `None` from earlier releases.
    #[rkyv(with = rkyv::with::Skip)]
    pub envelope: Option<Envelope>,
}

#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub enum Message {
    Prepare { ballot: Ballot },
    Promise { ballot: Ballot, accepted: Option<(Ballot, Delta)> },
    Nack { promised: Ballot },
    Accept { ballot: Ballot, value: Delta },
    Accepted { ballot: Ballot },
    AcceptWait { ballot: Ballot, remaining_us: u64 },
    Decided { chain: Vec<Delta> },
    DecidedFull { topology: Box<Topology> },
    NeedTopo { ver: Epoch, hash: u64 },
    LeadHb { ballot: Ballot },
    LeadAck { ballot: Ballot, free: Vec<u64>, dangling: bool },
    LeaseReq { tenure: Epoch, sent: Mono },
    LeaseAck { boot: Boot, tenure: Epoch, sent: Mono, cfg: Epoch },
    Release { boot: Boot, tenure: Epoch },
    PositionAsk { shard: ShardId },
    PositionIs { shard: ShardId, position: Position },
    Ask { id: u64, is_retry: bool, request: Box<Request> },
    Answer { id: u64, result: Result<(Outcome, Epoch), Refusal> },
    NotLeader { id: u64, leader: Option<NodeId> },
    HandOver { shard: ShardId, tenure: Epoch },
    HandOverRefused { shard: ShardId, reason: Refusal },
    StepAside { tenure: Epoch },
    Ping { seq: u64, news: News },
    Pong { seq: u64, news: News },
    PingReq { seq: u64, target: NodeId, news: News },
    Hello { nonce: u64, address: Address },
    HelloAck { nonce: u64, address: Address, seen_ip: String, members: u32 },
    Invite { nonce: u64, address: Address, seen_ip: String },
    JoinAsk { join: Box<Join> },
    JoinDone { join: u64, topology: Box<Topology> },
    JoinRefused { join: u64, reason: Refusal },
}

#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Join {
    pub member: Member,
    pub boot: Boot,
    pub generation: Generation,
    pub shard: Shard,
    pub slots: Vec<SlotRange>,
    pub ver: Epoch,
    pub seen_ip: String,
}

#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub enum Request {
    AddSlots { node: NodeId, slots: Vec<SlotRange> },
    DelSlots { node: NodeId, slots: Vec<SlotRange> },
    FlushSlots { node: NodeId },
    SetConfigEpoch { node: NodeId, epoch: Epoch },
    BumpEpoch { node: NodeId },
    Replicate { node: NodeId, target: NodeId },
    Forget { node: NodeId },
    Migrating { node: NodeId, slot: Slot, target: NodeId },
    Importing { node: NodeId, slot: Slot, source: NodeId },
    Stable { slot: Slot },
    SlotTo { slot: Slot, node: NodeId, asker: NodeId },
    Setting { name: String, value: Option<String> },
    Member(Member),
    Voters { nodes: Vec<NodeId> },
    Drop { shard: ShardId, rev: Epoch, by: NodeId, node: NodeId, generation: Generation },
    Add { shard: ShardId, rev: Epoch, by: NodeId, node: NodeId, generation: Generation },
    Strict { shard: ShardId, rev: Epoch, by: NodeId, generation: Generation },
    HandOver { shard: ShardId, epoch: Epoch, to: NodeId, generation: Generation },
    Prefer { shard: ShardId, to: NodeId },
    MoveStart { id: u64, slots: Vec<SlotRange>, from: ShardId, to: ShardId },
    MoveCommit { id: u64, epoch_from: Epoch, epoch_to: Epoch },
    MoveCancel { id: u64 },
    Seal(Seal),
    Unseal { join: u64 },
    Join(Box<Join>),
    RefuseJoin { node: NodeId, join: u64 },
}
