//! Why a request was not carried out, in words an operator understands. Redis's own words where Redis has them.

use proto::{NodeId, Slot};
use rkyv::{Archive, Deserialize, Serialize};
use std::fmt;

#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// There was no decision in time. The request may still take effect.
    NoQuorum,
    /// Too many requests wait.
    Busy,
    UnknownNode,
    UnknownShard,
    UnknownMove,
    SlotBusy(Slot),
    SlotUnassigned(Slot),
    SlotOfAnother(Slot, NodeId),
    NotPrimary,
    NotReplica,
    NoPrimary,
    ReplicateSelf,
    ReplicateReplica,
    /// REPLICATE of a primary that owns slots.
    NotEmpty,
    ForgetSelf,
    ForgetPrimary,
    LastCopy,
    NotAlone,
    EpochIsSet,
    /// What the request compared has changed meanwhile.
    Changed,
    NotInSync,
    NotCandidate,
    PrimaryDown,
    NotCaughtUp,
    MovesOverlap,
    SameShard,
    TooMany,
    BadValue,
    VoterUnknown,
    /// Both clusters have more than one node, and a release before version 3 is among them.
    BothLarge,
    SlotsOverlap(Slot),
    Sealed,
    MeetTimeout,
    JoinVoid,
    HoldsKeys,
    WasReset,
    /// A14
    Guest,
    /// P3
    SameZone,
    /// H6. It is never sent to another node.
    Twin,
}

impl Refusal {
    /// As releases before wire version 3 know it.
    pub(crate) fn plain(self) -> Refusal {
        match self {
            Refusal::Guest | Refusal::SameZone => Refusal::Changed,
            known => known,
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use Refusal::*;
        let text = match self {
            NoQuorum => {
                "NOQUORUM No majority of the voters answered in time; the change may still happen. Start the nodes that are down; if they are lost for good, send CLUSTER FAILOVER TAKEOVER to a replica of a lost primary, or to any primary if there is none"
            }
            Busy => "ERR Too many cluster changes are waiting, try again",
            UnknownNode => "ERR Unknown node; CLUSTER NODES lists them",
            UnknownShard => "ERR Unknown shard",
            UnknownMove => "ERR No such slot migration",
            SlotBusy(slot) => return write!(f, "ERR Slot {slot} is already busy"),
            SlotUnassigned(slot) => {
                return write!(
                    f,
                    "ERR Slot {slot} is already unassigned; CLUSTER ADDSLOTS gives it an owner"
                );
            }
            SlotOfAnother(slot, node) => return write!(f, "ERR Slot {slot} is owned by {node}; ask there"),
            NotPrimary => "ERR Only a primary can do that; CLUSTER NODES shows them",
            NotReplica => "ERR You should send CLUSTER FAILOVER to a replica",
            NoPrimary => "ERR I'm a replica but my master is unknown to me",
            ReplicateSelf => "ERR Can't replicate myself",
            ReplicateReplica => "ERR I can only replicate a master, not a replica.",
            NotEmpty => "ERR To set a master the node must be empty and without assigned slots.",
            ForgetSelf => {
                "ERR I tried hard but I can't forget myself... Send it to another node, or CLUSTER RESET to this one"
            }
            ForgetPrimary => {
                "ERR That node is a primary with slots or replicas. Move its slots first with shoal-cli cluster reshard, or with shoal-cli cluster fix if it is lost for good; then forget its replicas, then the node"
            }
            LastCopy => {
                "ERR That node may be the last copy of its shard; wait until its primary answers. If that is lost for good, send CLUSTER FAILOVER TAKEOVER to this copy"
            }
            NotAlone => {
                "ERR The user can assign a config epoch only when the node does not know any other node."
            }
            EpochIsSet => "ERR Node config epoch is already non-zero",
            Changed => "ERR The cluster changed meanwhile; look again and retry",
            NotInSync => "ERR That node is not in the in-sync set of its shard",
            NotCandidate => "ERR That node is no candidate for its shard",
            PrimaryDown => "ERR Master is down or failed, please use CLUSTER FAILOVER FORCE",
            NotCaughtUp => "ERR The replica did not catch up in time; the primary goes on",
            MovesOverlap => {
                "ERR A slot is already being migrated. Wait, or end that: CLUSTER CANCELSLOTMIGRATIONS at its owner, or CLUSTER SETSLOT with STABLE"
            }
            SameShard => "ERR Source and target are the same shard",
            TooMany => "ERR Limit reached",
            BadValue => "ERR Bad value",
            VoterUnknown => "ERR A voter must be a member that has been heard of",
            BothLarge => {
                "ERR Both clusters have more than one node, and one of them has nodes of an earlier release; upgrade those first"
            }
            SlotsOverlap(slot) => return write!(f, "ERR Both clusters assign slot {slot}"),
            Sealed => "ERR This node is joining another cluster",
            MeetTimeout => {
                "ERR No answer from that node; check address and cluster bus port, and cluster-secret"
            }
            JoinVoid => "ERR The other cluster has refused or removed this node; MEET again",
            HoldsKeys => "ERR CLUSTER RESET can't be called with master nodes containing keys",
            Twin => "ERR This process runs on a copy of the directory of another node; see CLUSTER EXPLAIN",
            WasReset => "ERR The node was reset",
            SameZone => {
                "ERR That primary is in the same zone, and cluster-placement is strict. Choose one in another zone, or set cluster-placement to prefer"
            }
            Guest => {
                "ERR This node joined the cluster by itself and may not change it yet; send CLUSTER MEET with its address at another node"
            }
        };
        f.write_str(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_begin_with_a_code_and_hold_no_line_break() {
        let slot = Slot::new(7).unwrap();
        for refusal in [Refusal::NoQuorum, Refusal::SlotBusy(slot), Refusal::BothLarge, Refusal::NotAlone] {
            let text = refusal.to_string();
            assert!(text.starts_with("ERR ") || text.starts_with("NOQUORUM "), "{text}");
            assert!(!text.contains(['\r', '\n']), "{text}");
        }
        assert_eq!(Refusal::SlotBusy(slot).to_string(), "ERR Slot 7 is already busy");
    }
}
