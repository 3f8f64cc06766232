//! Agreement on versions and leases of primaries: one file per message and its answer. Chapters 2 to 4.

mod accept;
mod adopt;
mod best_copy;
mod confirmed;
mod failover;
mod lead;
mod lease;
mod passed_over;
mod prepare;
mod replica_migration;
mod spread;
mod upkeep;
mod vote_hand_over;
mod waits;

pub(crate) use lead::{Ack, Leader, Pending, QUEUE_MAX};
pub(crate) use lease::{Draining, Tenure};
pub(crate) use passed_over::PASSED_OVER;
pub(crate) use prepare::Candidate;
pub(crate) use spread::Spread;

use crate::topology::Ballot;
use crate::wire::v3::Wait;
use proto::{Mono, NodeId};
use std::collections::BTreeSet;

#[derive(Debug)]
pub(crate) enum Role {
    Follower,
    Candidate(Candidate),
    Leader(Box<Leader>),
}

/// A voter's volatile side, beside its promises.
#[derive(Debug, Default)]
pub(crate) struct Vote {
    pub following: Option<(Ballot, NodeId)>,
    pub leader_heard: Mono,
    /// Bits last told to the leader.
    pub mask: Vec<u64>,
    /// The mask may be other than `mask` says.
    pub mask_dirty: bool,
    /// When a promise runs out next.
    pub mask_at: Option<Mono>,
    /// Primaries that do not hear of their leases (W16).
    pub deaf: BTreeSet<NodeId>,
    pub confirmed: confirmed::ConfirmedOffsets,
    /// Shards that no node may serve, as the leader said last, and when.
    pub unserved: (Vec<Wait>, Mono),
}
