//! Keys that clients watch (WATCH).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A key that a connection watches.
#[derive(Debug)]
pub struct Watched {
    /// Of the connection: some key of its changed.
    pub(crate) flag: Arc<AtomicBool>,
    /// The key's time was over when WATCH came, but it was still there. That it vanishes is no change.
    is_expired: AtomicBool,
    /// Of the cluster, when WATCH came.
    pub(crate) version: u64,
}

impl Watched {
    pub fn new(flag: &Arc<AtomicBool>, is_expired: bool) -> Arc<Watched> {
        Watched::at_version(flag, is_expired, 0)
    }
    pub(crate) fn at_version(flag: &Arc<AtomicBool>, is_expired: bool, version: u64) -> Arc<Watched> {
        Arc::new(Watched { flag: flag.clone(), is_expired: AtomicBool::new(is_expired), version })
    }
    pub fn is_expired(&self) -> bool {
        self.is_expired.load(Ordering::Acquire)
    }
    /// The key changed; afterwards it is as `now`.
    pub(super) fn mark(&self, before: Presence, now: Presence) {
        match (self.is_expired(), before, now) {
            (true, _, Presence::Expired) | (false, Presence::Absent, Presence::Absent) => {}
            (true, _, Presence::Absent) => self.is_expired.store(false, Ordering::Release),
            (false, Presence::Absent, Presence::Expired) => self.is_expired.store(true, Ordering::Release),
            _ => self.flag.store(true, Ordering::Release),
        }
    }
}

/// Database and name of a key that is watched, and its mark.
pub type WatchedKey = ((u16, Vec<u8>), Arc<Watched>);

/// What is at a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Presence {
    Absent,
    /// Its time is over, and it is still there.
    Expired,
    Live,
}
