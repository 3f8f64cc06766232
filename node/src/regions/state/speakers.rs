//! The processes that speak for the other regions.

use proto::{Mono, NodeId};
use regions::Region;
use std::collections::BTreeMap;

/// One run of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Process {
    /// Drawn at its start. 0: its release names none.
    pub run: u64,
    /// `None`: it is a single server.
    pub node: Option<NodeId>,
}

/// A connection from another region.
pub(crate) struct Caller {
    pub region: Region,
    pub process: Process,
    /// `None`: it is no link, and has never asked for positions.
    pub beat: Option<Beat>,
}

/// What a link has said last.
#[derive(Clone, Copy)]
pub(crate) struct Beat {
    pub at: Mono,
    pub slots: usize,
    pub lag_ms: u64,
}

/// See the module's head.
#[derive(Default)]
pub(crate) struct Speakers {
    /// Those that have passed the check, one for each node.
    pub checked: BTreeMap<(Region, Option<NodeId>), u64>,
    /// By the id of the client.
    pub callers: BTreeMap<u64, Caller>,
    /// When a region's links last brought all slots of this node without lag.
    pub heard_whole_at: BTreeMap<Region, Mono>,
}
