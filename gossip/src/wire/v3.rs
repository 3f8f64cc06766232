//! Wire version 3: the messages of chapter 3 of the protocol, and those of failure detection, requests and MEET.
//!
//! Invariant: the layout of these types, and of the topology's, is frozen with this version; a test holds its bytes.
//! A change makes a `v4` beside it, and leaves what has changed here as `v2` has it for the version before.

use super::envelope::{Addressee, Envelope};
use crate::admin::{Outcome, Refusal, Request};
use crate::topology::{Address, Ballot, ClusterId, Delta, Member, Shard, Topology};
use proto::{Boot, Epoch, Generation, Mono, NodeId, Offset, ShardId, SlotRange, StoreId};
use rkyv::{Archive, Deserialize, Serialize};

/// What every packet carries besides its message.
#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Packet {
    pub cluster: ClusterId,
    pub lineage: u64,
    pub from: NodeId,
    pub boot: Boot,
    pub store: StoreId,
    pub ver: Epoch,
    /// The highest wire version that the sender reads.
    pub speaks: u8,
    pub message: Message,
    /// It travels in front of the archive. `None` from earlier releases.
    #[rkyv(with = rkyv::with::Skip)]
    pub envelope: Option<Envelope>,
}

#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub enum Message {
    Prepare {
        ballot: Ballot,
    },
    Promise {
        ballot: Ballot,
        accepted: Option<(Ballot, Delta)>,
    },
    Nack {
        promised: Ballot,
    },
    Accept {
        ballot: Ballot,
        value: Delta,
    },
    Accepted {
        ballot: Ballot,
    },
    AcceptWait {
        ballot: Ballot,
        remaining_us: u64,
    },
    /// Versions in ascending order, each a delta to the one before.
    Decided {
        chain: Vec<Delta>,
    },
    DecidedFull {
        topology: Box<Topology>,
    },
    /// Asks for what is newer than this version; the hash tells whether a delta fits.
    NeedTopo {
        ver: Epoch,
        hash: u64,
    },
    LeadHb {
        ballot: Ballot,
    },
    /// `free` has one bit per shard, in the topology's order: its primary may be replaced as far as I am concerned.
    LeadAck {
        ballot: Ballot,
        free: Vec<u64>,
        dangling: bool,
        /// How long this voter would promise (W15); `None` from releases that do not say.
        wait_us: Option<u64>,
    },
    /// `heard`: when the newest request was sent that this voter is known to have answered, or the first one (W16).
    LeaseReq {
        tenure: Epoch,
        sent: Mono,
        heard: Option<Mono>,
    },
    /// `wait_us`: how long the promise runs (W14); 0: there is none, ask again. `None` from releases that do not say.
    LeaseAck {
        boot: Boot,
        tenure: Epoch,
        sent: Mono,
        cfg: Epoch,
        wait_us: Option<u64>,
    },
    Release {
        boot: Boot,
        tenure: Epoch,
    },
    PositionAsk {
        shard: ShardId,
    },
    PositionIs {
        shard: ShardId,
        position: Position,
    },
    /// A request on its way to the leader.
    Ask {
        id: u64,
        is_retry: bool,
        request: Box<Request>,
    },
    /// `Ok` carries the version that decided it.
    Answer {
        id: u64,
        result: Result<(Outcome, Epoch), Refusal>,
    },
    /// Not the leader; perhaps this one is.
    NotLeader {
        id: u64,
        leader: Option<NodeId>,
    },
    /// A replica asks its primary to hand over.
    HandOver {
        shard: ShardId,
        tenure: Epoch,
    },
    HandOverRefused {
        shard: ShardId,
        reason: Refusal,
    },
    /// The leader asks a primary without slots to release its term. From a primary to its replica: it has released the term, and
    /// that replica has all its writes. Releases up to 0.3.0 ignore that.
    StepAside {
        tenure: Epoch,
    },
    Ping {
        seq: u64,
        news: News,
    },
    Pong {
        seq: u64,
        news: News,
    },
    /// Probe `target` for me.
    PingReq {
        seq: u64,
        target: NodeId,
        news: News,
    },
    Hello {
        nonce: u64,
        address: Address,
    },
    HelloAck {
        nonce: u64,
        address: Address,
        seen_ip: String,
        members: u32,
    },
    /// The other side of a MEET should join the sender.
    Invite {
        nonce: u64,
        address: Address,
        seen_ip: String,
    },
    JoinAsk {
        join: Box<Join>,
    },
    JoinDone {
        join: u64,
        topology: Box<Topology>,
    },
    /// The refusal is decided: `departed` of the refuser says so.
    JoinRefused {
        join: u64,
        reason: Refusal,
    },
    /// From the leader to all nodes, again and again while it is so: shards that no node may serve.
    Unserved {
        waits: Vec<Wait>,
    },
    /// How a node fares, for the leader: [`crate::care::Vitals`], and eight numbers. The first is 1 for a replica that has no copy
    /// with which it could take over. The others are zero, or a confirmed offset (D24).
    Vitals {
        bits: u64,
        numbers: [u32; 8],
    },
    /// The leader asks a replica to ask for its primary's role (V3).
    StandIn {
        shard: ShardId,
        tenure: Epoch,
    },
}

/// A shard that no node may serve until a node returns, or an operator says TAKEOVER.
#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Wait {
    pub shard: ShardId,
    /// The term that no member can follow.
    pub epoch: Epoch,
    /// Members that did not answer and may hold the data, the former primary first.
    pub awaited: Vec<NodeId>,
    /// Those of them that are heard all the same: nothing reaches their bus port.
    pub unreached: Vec<NodeId>,
    /// Members that answered and may not be promoted.
    pub refused: Vec<NodeId>,
}

/// How far a member's copy of its shard reaches.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Position {
    pub generation: Generation,
    /// Epoch of the last byte held; (0, 0) for a copy that is not known to be whole.
    pub epoch: Epoch,
    pub offset: Offset,
    /// About to stop: take another if there is one.
    pub is_draining: bool,
    /// The first generation since which nothing of this copy was lost that was recorded (D20).
    pub continues: Generation,
}

/// What rides on probes.
#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
pub struct News {
    pub incarnation: u64,
    pub offset: u64,
    pub leader: Option<(Ballot, NodeId)>,
    /// At most [`crate::membership::RUMOURS_MAX`].
    pub rumours: Vec<Rumour>,
}

#[derive(Archive, Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rumour {
    pub node: NodeId,
    pub incarnation: u64,
    pub state: RumourState,
}

#[derive(Archive, Serialize, Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u8)]
pub enum RumourState {
    Alive = 0,
    Suspected = 1,
    Failed = 2,
}

/// A closed cluster asks to become part of the receiver's.
#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Join {
    pub member: Member,
    pub boot: Boot,
    pub generation: Generation,
    pub shard: Shard,
    pub slots: Vec<SlotRange>,
    pub ver: Epoch,
    pub seen_ip: String,
    /// The closed cluster, if it has several nodes: all of them join. `member` is then the first of them, whoever asks, and
    /// what is said of its shard does not count.
    pub part: Option<Box<Topology>>,
}

impl Packet {
    pub fn to_bytes(&self) -> Vec<u8> {
        let archive = rkyv::to_bytes::<rkyv::rancor::Error>(self).expect("a packet can be archived");
        [&Envelope::encode(self.envelope.as_ref()), &archive[..]].concat()
    }
    /// For whom it is, and where it is sent. `None`: the sender does not say.
    pub fn addressee(&self) -> Option<&Addressee> {
        self.envelope.as_ref()?.to.as_ref()
    }
    /// `None` for bytes that are no packet, or one that breaks a topology's rules.
    pub fn from_bytes(bytes: &[u8]) -> Option<Packet> {
        let packet = rkyv::from_bytes::<Packet, rkyv::rancor::Error>(bytes).ok()?;
        packet.message.is_sound().then_some(Packet { envelope: Envelope::decode(bytes)?, ..packet })
    }
}

impl Message {
    pub(crate) fn is_sound(&self) -> bool {
        match self {
            Message::DecidedFull { topology } | Message::JoinDone { topology, .. } => {
                topology.check().is_ok()
            }
            Message::Ping { news, .. } | Message::Pong { news, .. } | Message::PingReq { news, .. } => {
                news.rumours.len() <= crate::membership::RUMOURS_MAX
            }
            Message::JoinAsk { join } => join.is_sound(),
            Message::Ask { request, .. } => match &**request {
                Request::Join(join) => join.is_sound(),
                _ => true,
            },
            Message::Unserved { waits } => waits.len() <= crate::topology::MEMBERS_MAX,
            _ => true,
        }
    }
}

impl Join {
    fn is_sound(&self) -> bool {
        let Some(part) = &self.part else { return true };
        let is_named = part.members.first().is_some_and(|m| m.id == self.member.id);
        let is_meant = part.seal.as_ref().is_some_and(|seal| seal.join == self.member.join);
        part.is_closed() && is_named && is_meant && part.moves.is_empty() && part.check().is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::tests::{cluster, node};
    use crate::wire::v2;

    fn packet(message: Message) -> Packet {
        Packet {
            cluster: ClusterId([9; 20]),
            lineage: 0,
            from: node(1),
            boot: Boot(3),
            store: StoreId(1),
            ver: Epoch(1),
            speaks: 3,
            message,
            envelope: None,
        }
    }

    fn samples() -> Vec<Packet> {
        let topology = cluster(&[&[1, 2], &[3, 4]], &[1, 3, 5]);
        let mut next = topology.clone();
        next.ver = Epoch(2);
        let value = Delta::between(&topology, topology.hash(), &next);
        let ballot = Ballot { round: 4, node: node(1) };
        let request = Box::new(Request::Forget { node: node(2) });
        vec![
            packet(Message::Prepare { ballot }),
            packet(Message::Promise { ballot, accepted: Some((ballot, value.clone())) }),
            packet(Message::Accept { ballot, value }),
            packet(Message::DecidedFull { topology: Box::new(topology) }),
            packet(Message::Ask { id: 3, is_retry: true, request }),
            packet(Message::Answer { id: 3, result: Err(Refusal::UnknownNode) }),
        ]
    }

    /// Messages that are other ones in version 2, or none.
    fn news() -> Vec<Packet> {
        let (tenure, sent) = (Epoch(4), Mono(5));
        let shard = ShardId([1; 20]);
        let wait = Wait {
            shard,
            epoch: tenure,
            awaited: vec![node(1)],
            unreached: vec![node(1)],
            refused: vec![node(2)],
        };
        let position = Position { continues: Generation(7), ..Position::default() };
        vec![
            packet(Message::LeaseReq { tenure, sent, heard: Some(sent) }),
            packet(Message::LeaseAck { boot: Boot(1), tenure, sent, cfg: tenure, wait_us: Some(9) }),
            packet(Message::PositionIs { shard, position }),
            packet(Message::Unserved { waits: vec![wait] }),
            packet(Message::Vitals { bits: 1, numbers: [2; 8] }),
            packet(Message::StandIn { shard, tenure }),
        ]
    }

    #[test]
    fn packets_round_trip() {
        for packet in samples().into_iter().chain(news()) {
            assert_eq!(Packet::from_bytes(&packet.to_bytes()), Some(packet));
        }
    }

    #[test]
    fn an_envelope_travels_in_both_versions_and_earlier_releases_pass_over_it() {
        for bare in samples() {
            let packet = Packet { envelope: Some(crate::wire::envelope::tests::envelope()), ..bare.clone() };
            let (new, old) = (packet.to_bytes(), v2::Packet::of(packet.clone()).unwrap().to_bytes());
            assert_eq!(Packet::from_bytes(&new), Some(packet.clone()));
            assert_eq!(v2::Packet::read(&old), Some(packet));
            assert_eq!(
                rkyv::from_bytes::<v2::Packet, rkyv::rancor::Error>(&old).ok(),
                v2::Packet::of(bare.clone())
            );
            assert_eq!(rkyv::from_bytes::<Packet, rkyv::rancor::Error>(&new).ok(), Some(bare));
        }
    }

    #[test]
    fn damaged_packets_are_refused_or_differ_but_never_panic() {
        for packet in samples() {
            let good = packet.to_bytes();
            for at in 0..good.len() {
                for flip in [1u8, 0x80, 0xFF] {
                    let mut bad = good.clone();
                    bad[at] ^= flip;
                    let _ = Packet::from_bytes(&bad);
                }
                let _ = Packet::from_bytes(&good[..at]);
            }
        }
    }

    fn sum(archives: impl Iterator<Item = Vec<u8>>) -> u32 {
        archives.fold(0u32, |sum, bytes| sum.rotate_left(1) ^ crate::wire::crc32c(&bytes))
    }

    #[test]
    fn layout_of_version_3_is_frozen() {
        let sum = sum(samples().iter().chain(&news()).map(Packet::to_bytes));
        assert_eq!(sum, 2868134231, "a change of layout needs a new wire version");
    }

    /// The number is that of the release before version 3.
    #[test]
    fn layout_of_version_2_is_frozen() {
        let old = |p| v2::Packet::of(p).expect("version 2 can say it");
        let archive = |p| old(p).to_bytes()[v2::SPEAKS_3.len()..].to_vec();
        assert_eq!(sum(samples().into_iter().map(archive)), 2396013007);
    }

    #[test]
    fn packets_of_version_2_are_read_and_say_who_reads_more() {
        for packet in samples() {
            let bytes = v2::Packet::of(packet.clone()).unwrap().to_bytes();
            assert_eq!(v2::Packet::read(&bytes), Some(packet.clone()));
            let old = &bytes[v2::SPEAKS_3.len()..];
            assert_eq!(v2::Packet::read(old), Some(Packet { speaks: 2, ..packet }));
        }
    }

    #[test]
    fn version_2_is_told_nothing_that_it_has_no_words_for() {
        let mut topology = cluster(&[&[1, 2]], &[1]);
        let full = |t: &Topology| packet(Message::DecidedFull { topology: Box::new(t.clone()) });
        assert!(v2::Packet::of(full(&topology)).is_some());
        topology.members[0].is_spare = true;
        assert!(v2::Packet::of(full(&topology)).is_none());
        assert!(v2::Packet::of(packet(Message::Vitals { bits: 1, numbers: [2; 8] })).is_none());
    }
}
