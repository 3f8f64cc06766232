//! Keeps a node's wall clock from following the system's clock to a wrong time. `regions/clock.rs` sets it.

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

/// Clocks that differ by no more agree. Choice: above the error of a measurement between regions, and of most steps of NTP.
pub(crate) const TOLERANCE_MS: i64 = 2000;
const NONE: i64 = 0;

/// See the module's head. Times are given by how far they are ahead of the monotonic clock, in ms.
#[derive(Default)]
pub struct Anchor {
    trusted: AtomicI64,
    /// The system's time when it was last looked at.
    system: AtomicI64,
}

impl Anchor {
    /// What is to be added to the system's time.
    pub fn correction_ms(&self, system: i64) -> i64 {
        self.system.store(system, Relaxed);
        match self.trusted.load(Relaxed) {
            trusted if trusted != NONE && (trusted - system).abs() > TOLERANCE_MS => trusted - system,
            _ => 0,
        }
    }
    pub(crate) fn system(&self) -> i64 {
        self.system.load(Relaxed)
    }
    /// `None`: the system's time counts, whatever it is.
    pub(crate) fn trust(&self, time: Option<i64>) {
        self.trusted.store(time.unwrap_or(NONE), Relaxed);
    }
}
