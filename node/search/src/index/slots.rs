//! The slots that a node of a cluster answers for.

use proto::{Slot, SlotRange};
use std::sync::Arc;

/// Slots whose documents a part is about: ascending ranges.
#[derive(Clone, Debug)]
pub struct Slots(pub Arc<[SlotRange]>);

impl Slots {
    pub fn contains(&self, slot: Slot) -> bool {
        let place = self.0.partition_point(|range| range.last < slot);
        self.0.get(place).is_some_and(|range| range.contains(slot))
    }
}
