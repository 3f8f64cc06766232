//! Between version 2 and the present one. Upwards nothing is lost; downwards a value that version 2 cannot hold is not
//! sent at all, and what only informs is left out.

use super::{Address, Delta, Join, Member, Message, Packet, Position, Request, Topology};
use crate::admin::{Refusal, Request as NowRequest};
use crate::topology::{self as now, Delta as NowDelta, Topology as NowTopology};
use crate::wire::envelope::Envelope;
use crate::wire::v3::{self, Message as NowMessage};

/// What every packet of ours begins with that is in version 2, so that a receiver which speaks version 3 answers in it.
/// Releases that know only version 2 read an archive from its end and never look here.
pub const SPEAKS_3: [u8; 16] = *b"\0SHOAL SPEAKS 3\0";

impl From<Address> for now::Address {
    fn from(a: Address) -> Self {
        let Address { ip, port, tls_port, bus_port, hostname, zone } = a;
        now::Address { ip, port, tls_port, bus_port, hostname, zone, ..Default::default() }
    }
}
impl From<now::Address> for Address {
    fn from(a: now::Address) -> Self {
        let now::Address { ip, port, tls_port, bus_port, hostname, zone, .. } = a;
        Address { ip, port, tls_port, bus_port, hostname, zone }
    }
}

impl From<Member> for now::Member {
    fn from(m: Member) -> Self {
        let Member { id, store, address, join, no_failover } = m;
        now::Member { id, store, address: address.into(), join, no_failover, is_spare: false }
    }
}
impl From<now::Member> for Member {
    fn from(m: now::Member) -> Self {
        let now::Member { id, store, address, join, no_failover, .. } = m;
        Member { id, store, address: address.into(), join, no_failover }
    }
}

impl From<Position> for v3::Position {
    fn from(p: Position) -> Self {
        let Position { generation, epoch, offset, is_draining } = p;
        v3::Position { generation, epoch, offset, is_draining, continues: generation }
    }
}
impl From<v3::Position> for Position {
    fn from(p: v3::Position) -> Self {
        let v3::Position { generation, epoch, offset, is_draining, .. } = p;
        Position { generation, epoch, offset, is_draining }
    }
}

/// A value of one version as that of the other: only members are written in another way.
macro_rules! with_members {
    ($from:expr => $to:ident { $members:ident, $($same:ident),* $(,)? }) => {{
        let from = $from;
        $to { $members: from.$members.into_iter().map(Into::into).collect(), $($same: from.$same),* }
    }};
}
macro_rules! topology {
    ($from:expr => $to:ident) => {
        with_members!($from => $to {
            members,
            cluster, lineage, ver, cfg, voters, shards, owners, moves, hints, settings, departed, seal, by,
        })
    };
}
macro_rules! delta {
    ($from:expr => $to:ident) => {
        with_members!($from => $to {
            members_set,
            parent, parent_hash, hash, ver, cfg, by, voters, members_gone, shards_set, shards_gone, slots, moves,
            hints, settings, departed, seal,
        })
    };
}

impl From<Topology> for NowTopology {
    fn from(t: Topology) -> Self {
        topology!(t => NowTopology)
    }
}
impl Topology {
    /// `None`: it says something that version 2 has no words for.
    pub fn of(t: &NowTopology) -> Option<Topology> {
        t.members.iter().all(now::Member::is_plain).then(|| Topology::without_news(t))
    }
    /// Leaves out what version 2 has no words for.
    pub fn without_news(t: &NowTopology) -> Topology {
        topology!(t.clone() => Topology)
    }
}

impl From<Delta> for NowDelta {
    fn from(d: Delta) -> Self {
        delta!(d => NowDelta)
    }
}
impl Delta {
    /// `None`: it says something that version 2 has no words for.
    fn of(d: NowDelta) -> Option<Delta> {
        d.members_set.iter().all(now::Member::is_plain).then(|| delta!(d => Delta))
    }
}

impl From<Join> for v3::Join {
    fn from(j: Join) -> Self {
        let Join { member, boot, generation, shard, slots, ver, seen_ip } = j;
        v3::Join { member: member.into(), boot, generation, shard, slots, ver, seen_ip, part: None }
    }
}
impl From<v3::Join> for Join {
    fn from(j: v3::Join) -> Self {
        let v3::Join { member, boot, generation, shard, slots, ver, seen_ip, part: _ } = j;
        Join { member: member.into(), boot, generation, shard, slots, ver, seen_ip }
    }
}

impl From<Packet> for v3::Packet {
    fn from(p: Packet) -> Self {
        let Packet { cluster, lineage, from, boot, store, ver, message, envelope } = p;
        v3::Packet { cluster, lineage, from, boot, store, ver, speaks: 2, message: message.into(), envelope }
    }
}
impl Packet {
    /// `None`: there is no such message in version 2, or it holds a value that version 2 has no words for.
    pub fn of(p: v3::Packet) -> Option<Packet> {
        let v3::Packet { cluster, lineage, from, boot, store, ver, message, envelope, .. } = p;
        Some(Packet { cluster, lineage, from, boot, store, ver, message: Message::of(message)?, envelope })
    }
    pub fn to_bytes(&self) -> Vec<u8> {
        let archive = rkyv::to_bytes::<rkyv::rancor::Error>(self).expect("a packet can be archived");
        [&SPEAKS_3[..], &Envelope::encode(self.envelope.as_ref()), &archive[..]].concat()
    }
    /// `None` for bytes that are no packet of version 2, or one that breaks a topology's rules.
    pub fn read(bytes: &[u8]) -> Option<v3::Packet> {
        let packet = rkyv::from_bytes::<Packet, rkyv::rancor::Error>(bytes).ok()?;
        let mut packet = v3::Packet::from(packet);
        if let Some(rest) = bytes.strip_prefix(&SPEAKS_3) {
            (packet.speaks, packet.envelope) = (3, Envelope::decode(rest)?);
        }
        packet.message.is_sound().then_some(packet)
    }
    /// As [`Packet::read`], in version 2.
    pub fn from_bytes(bytes: &[u8]) -> Option<Packet> {
        Packet::of(Packet::read(bytes)?)
    }
}

/// Messages that are the same in both versions; `rest` has the others.
macro_rules! message {
    ($message:expr, $from:ident => $to:ident, { $($rest:tt)* }) => {
        match $message {
            $from::Prepare { ballot } => $to::Prepare { ballot },
            $from::Nack { promised } => $to::Nack { promised },
            $from::Accepted { ballot } => $to::Accepted { ballot },
            $from::AcceptWait { ballot, remaining_us } => $to::AcceptWait { ballot, remaining_us },
            $from::NeedTopo { ver, hash } => $to::NeedTopo { ver, hash },
            $from::LeadHb { ballot } => $to::LeadHb { ballot },
            $from::Release { boot, tenure } => $to::Release { boot, tenure },
            $from::PositionAsk { shard } => $to::PositionAsk { shard },
            $from::PositionIs { shard, position } => {
                $to::PositionIs { shard, position: position.into() }
            }
            $from::Ask { id, is_retry, request } => {
                $to::Ask { id, is_retry, request: Box::new((*request).into()) }
            }
            $from::Answer { id, result } => $to::Answer { id, result: result.map_err(Refusal::plain) },
            $from::NotLeader { id, leader } => $to::NotLeader { id, leader },
            $from::HandOver { shard, tenure } => $to::HandOver { shard, tenure },
            $from::HandOverRefused { shard, reason } => {
                $to::HandOverRefused { shard, reason: reason.plain() }
            }
            $from::StepAside { tenure } => $to::StepAside { tenure },
            $from::Ping { seq, news } => $to::Ping { seq, news },
            $from::Pong { seq, news } => $to::Pong { seq, news },
            $from::PingReq { seq, target, news } => $to::PingReq { seq, target, news },
            $from::Hello { nonce, address } => $to::Hello { nonce, address: address.into() },
            $from::HelloAck { nonce, address, seen_ip, members } => {
                $to::HelloAck { nonce, address: address.into(), seen_ip, members }
            }
            $from::Invite { nonce, address, seen_ip } => {
                $to::Invite { nonce, address: address.into(), seen_ip }
            }
            $from::JoinAsk { join } => $to::JoinAsk { join: Box::new((*join).into()) },
            $from::JoinRefused { join, reason } => $to::JoinRefused { join, reason: reason.plain() },
            $($rest)*
        }
    };
}

impl From<Message> for NowMessage {
    fn from(message: Message) -> Self {
        message!(message, Message => NowMessage, {
            Message::Promise { ballot, accepted } => {
                NowMessage::Promise { ballot, accepted: accepted.map(|(b, d)| (b, d.into())) }
            }
            Message::Accept { ballot, value } => NowMessage::Accept { ballot, value: value.into() },
            Message::Decided { chain } => {
                NowMessage::Decided { chain: chain.into_iter().map(Into::into).collect() }
            }
            Message::DecidedFull { topology } => {
                NowMessage::DecidedFull { topology: Box::new((*topology).into()) }
            }
            Message::LeadAck { ballot, free, dangling } => {
                NowMessage::LeadAck { ballot, free, dangling, wait_us: None }
            }
            Message::LeaseReq { tenure, sent } => NowMessage::LeaseReq { tenure, sent, heard: None },
            Message::LeaseAck { boot, tenure, sent, cfg } => {
                NowMessage::LeaseAck { boot, tenure, sent, cfg, wait_us: None }
            }
            Message::JoinDone { join, topology } => {
                NowMessage::JoinDone { join, topology: Box::new((*topology).into()) }
            }
        })
    }
}
impl Message {
    fn of(message: NowMessage) -> Option<Message> {
        let is_new = match &message {
            NowMessage::Ask { request, .. } => match &**request {
                NowRequest::Prove { .. } | NowRequest::Explain(_) => true,
                NowRequest::Join(join) => join.part.is_some(),
                _ => false,
            },
            NowMessage::JoinAsk { join } => join.part.is_some(),
            _ => false,
        };
        if is_new {
            return None;
        }
        Some(message!(message, NowMessage => Message, {
            NowMessage::Promise { ballot, accepted } => Message::Promise {
                ballot,
                accepted: match accepted {
                    Some((b, d)) => Some((b, Delta::of(d)?)),
                    None => None,
                },
            },
            NowMessage::Accept { ballot, value } => Message::Accept { ballot, value: Delta::of(value)? },
            NowMessage::Decided { chain } => {
                Message::Decided { chain: chain.into_iter().map(Delta::of).collect::<Option<_>>()? }
            }
            NowMessage::DecidedFull { topology } => {
                Message::DecidedFull { topology: Box::new(Topology::of(&topology)?) }
            }
            NowMessage::LeadAck { ballot, free, dangling, .. } => Message::LeadAck { ballot, free, dangling },
            NowMessage::LeaseReq { tenure, sent, .. } => Message::LeaseReq { tenure, sent },
            NowMessage::LeaseAck { boot, tenure, sent, cfg, .. } => {
                Message::LeaseAck { boot, tenure, sent, cfg }
            }
            NowMessage::JoinDone { join, topology } => {
                Message::JoinDone { join, topology: Box::new(Topology::of(&topology)?) }
            }
            NowMessage::Unserved { .. } | NowMessage::Vitals { .. } | NowMessage::StandIn { .. } => {
                return None;
            }
        }))
    }
}

/// Requests are the same in both versions, but for those that `rest` has.
macro_rules! request {
    ($request:expr, $from:ident => $to:ident, { $($rest:tt)* }) => {
        match $request {
            $from::AddSlots { node, slots } => $to::AddSlots { node, slots },
            $from::DelSlots { node, slots } => $to::DelSlots { node, slots },
            $from::FlushSlots { node } => $to::FlushSlots { node },
            $from::SetConfigEpoch { node, epoch } => $to::SetConfigEpoch { node, epoch },
            $from::BumpEpoch { node } => $to::BumpEpoch { node },
            $from::Replicate { node, target } => $to::Replicate { node, target },
            $from::Forget { node } => $to::Forget { node },
            $from::Migrating { node, slot, target } => $to::Migrating { node, slot, target },
            $from::Importing { node, slot, source } => $to::Importing { node, slot, source },
            $from::Stable { slot } => $to::Stable { slot },
            $from::SlotTo { slot, node, asker } => $to::SlotTo { slot, node, asker },
            $from::Setting { name, value } => $to::Setting { name, value },
            $from::Member(member) => $to::Member(member.into()),
            $from::Voters { nodes } => $to::Voters { nodes },
            $from::Drop { shard, rev, by, node, generation } => {
                $to::Drop { shard, rev, by, node, generation }
            }
            $from::Add { shard, rev, by, node, generation } => {
                $to::Add { shard, rev, by, node, generation }
            }
            $from::Strict { shard, rev, by, generation } => {
                $to::Strict { shard, rev, by, generation }
            }
            $from::HandOver { shard, epoch, to, generation } => {
                $to::HandOver { shard, epoch, to, generation }
            }
            $from::Prefer { shard, to } => $to::Prefer { shard, to },
            $from::MoveStart { id, slots, from, to } => $to::MoveStart { id, slots, from, to },
            $from::MoveCommit { id, epoch_from, epoch_to } => {
                $to::MoveCommit { id, epoch_from, epoch_to }
            }
            $from::MoveCancel { id } => $to::MoveCancel { id },
            $from::Seal(seal) => $to::Seal(seal),
            $from::Unseal { join } => $to::Unseal { join },
            $from::Join(join) => $to::Join(Box::new((*join).into())),
            $from::RefuseJoin { node, join } => $to::RefuseJoin { node, join },
            $($rest)*
        }
    };
}

impl From<Request> for NowRequest {
    fn from(request: Request) -> Self {
        request!(request, Request => NowRequest, {})
    }
}
impl From<NowRequest> for Request {
    fn from(request: NowRequest) -> Self {
        request!(request, NowRequest => Request, {
            // The most that a leader of version 2 can do about it.
            NowRequest::TakeOver { shard, to } => Request::Prefer { shard, to },
            NowRequest::PromiseLonger { ms } => {
                let name = crate::topology::PROMISE_SETTING.to_string();
                Request::Setting { name, value: Some(ms.to_string()) }
            }
            NowRequest::Agree { node } | NowRequest::Prove { node, .. } => {
                Request::Setting { name: crate::admin::guest_setting(node), value: None }
            }
            NowRequest::Explain(_) => unreachable!("it is not said to releases of version 2"),
        })
    }
}
