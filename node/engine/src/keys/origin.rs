//! Who has written the append-only file or the replication stream that a node replays.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    Shoal,
    OtherServer,
    /// The same, where a write that fails does not end the replay.
    OtherServerWithSkipping,
}

/// The origin for all threads that replay. It begins as [`Origin::Shoal`].
#[derive(Clone, Default, Debug)]
pub struct SharedOrigin(Arc<AtomicU8>);

impl SharedOrigin {
    pub fn get(&self) -> Origin {
        [Origin::Shoal, Origin::OtherServer, Origin::OtherServerWithSkipping]
            [usize::from(self.0.load(Relaxed))]
    }
    pub fn set(&self, origin: Origin) {
        self.0.store(origin as u8, Relaxed);
    }
}
