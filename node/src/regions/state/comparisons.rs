//! What the comparisons in the background have found. See `regions/compare.rs`.

use proto::{Mono, Slot};
use std::collections::BTreeSet;

/// With one other region.
#[derive(Default)]
pub(crate) struct Comparison {
    /// Also slots that have left this node since.
    pub different: BTreeSet<Slot>,
    /// When the last round has ended that compared all slots.
    pub completed_at: Option<Mono>,
}
