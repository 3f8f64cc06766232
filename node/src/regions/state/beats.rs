//! What the primaries of other regions have said of themselves in their last answers to REGION BEAT.

use proto::Mono;
use regions::{Region, RegionSet};
use std::collections::BTreeMap;

/// How long a primary keeps keys before it evicts them. Both figures are scaled to all slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Cache {
    /// `i64::MAX`: it evicts nothing.
    pub room_bytes: i64,
    pub reads_per_s: i64,
}

#[derive(Clone, Copy)]
pub(crate) struct Answer {
    /// The regions that it does not hear of.
    pub silent: RegionSet,
    /// `None`: it is of an older release.
    pub cache: Option<Cache>,
    /// The keys that it has evicted for itself alone.
    pub evicted_keys: i64,
}

/// See the module's head.
#[derive(Default)]
pub(crate) struct Beats {
    /// By the address of each primary. They stay while its region is away.
    pub answers: BTreeMap<Region, BTreeMap<String, Answer>>,
    /// For links with stopped slots: when the last round began that their other slots have delivered.
    pub rounds_without_stopped: BTreeMap<Region, BTreeMap<String, Mono>>,
    /// The regions whose nodes can all read writers, and whether some region has them. See [`crate::regions::older::upgrade`].
    pub ready: RegionSet,
    pub has_heard_of_writers: bool,
    /// Of this node, at the most in the last minutes.
    pub own_reads_per_s: u64,
    /// The keys that this node has evicted for itself alone, at the last count.
    pub own_evicted_keys: usize,
}
