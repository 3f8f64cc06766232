//! What a node knows of its own clock and of those in other regions. Times are ahead of its monotonic clock by so many ms.

use proto::Mono;
use regions::{Region, RegionSet};
use std::collections::BTreeMap;

/// The clocks of one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Reading {
    pub system: i64,
    pub used: i64,
    /// `used` has agreed with another region's time.
    pub is_confirmed: bool,
}

/// See the module's head.
#[derive(Default)]
pub(crate) struct Clocks {
    /// `None`: the node sends to no other region, and takes the system's time as it is.
    pub own: Option<Reading>,
    pub others: BTreeMap<Region, (Reading, Mono)>,
    /// The regions whose clocks were measured when `own` was chosen.
    pub considered: RegionSet,
}
