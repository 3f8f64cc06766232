//! What the kernel and the allocator know of the process's memory. To ask them takes three times as long as a command, so an answer
//! serves for a tenth of a second, as in Redis.

use super::uploads::Uploads;
use crate::env::Env;
use crate::env::allocator::Memory;
use proto::Mono;
use proto::resp::ReplyRoom;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use storage::slab;
use tokio::sync::Notify;

const VALID: Duration = Duration::from_millis(100);

/// The figures of one moment.
#[derive(Clone, Copy)]
pub(crate) struct Process {
    pub resident_bytes: Option<u64>,
    /// Memory of the machine.
    pub system_bytes: u64,
    /// See [`limit_bytes`].
    pub limit_bytes: u64,
    /// See [`Env::allocator`].
    pub allocator: Option<(&'static str, Memory)>,
    pub slab: slab::Usage,
}

/// How much memory the process has left: see `room.rs`.
pub(crate) struct Room {
    /// What the process may use, as of the last second. 0: there has been no `maxmemory`.
    pub limit: AtomicU64,
    pub free: AtomicU64,
    /// Above this, the clients with the longest unread replies are disconnected.
    pub replies_max: AtomicU64,
    /// For replies that are being built, and requests that are being read.
    pub replies: Arc<ReplyRoom>,
    pub uploads: Arc<Uploads>,
    /// From this [`Mono`] on, a worker measures `free` again.
    pub next_look: AtomicU64,
    /// The holes between small objects are needed: defragmentation works without pauses. `hurry` wakes it.
    pub needs_holes: AtomicBool,
    pub hurry: Notify,
    /// Until this [`Mono`] it would not help.
    pub futile_until: AtomicU64,
    /// Writes wait for it.
    pub holds_writes: AtomicBool,
    /// So much of `maxmemory` is lost to fragmentation, and counts as used.
    pub lost: AtomicU64,
}

impl Default for Room {
    fn default() -> Room {
        Room {
            limit: 0.into(),
            free: u64::MAX.into(),
            replies_max: u64::MAX.into(),
            replies: Arc::default(),
            uploads: Arc::default(),
            next_look: u64::MAX.into(),
            needs_holes: false.into(),
            hurry: Notify::new(),
            futile_until: 0.into(),
            holds_writes: false.into(),
            lost: 0.into(),
        }
    }
}

/// The last figures, and when they were asked for.
#[derive(Default)]
pub(crate) struct Recent(Mutex<Option<(Mono, Process)>>);

impl Recent {
    pub fn get<E: Env>(&self, env: &E) -> Process {
        self.get_or(env.now().mono, || Process {
            resident_bytes: resident_bytes(),
            system_bytes: system_bytes(),
            limit_bytes: limit_bytes(env),
            allocator: env.allocator(),
            slab: slab::usage(),
        })
    }
    /// The figures have just changed much.
    pub fn forget(&self) {
        *self.lock() = None;
    }

    fn get_or(&self, now: Mono, ask: impl FnOnce() -> Process) -> Process {
        let mut last = self.lock();
        last.take_if(|(at, _)| now.since(*at) >= VALID);
        last.get_or_insert_with(|| (now, ask())).1
    }
    fn lock(&self) -> MutexGuard<'_, Option<(Mono, Process)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Memory that the process may use: the limit of its container, or else what the machine has.
pub(crate) fn limit_bytes<E: Env>(env: &E) -> u64 {
    env.memory_limit().unwrap_or(u64::MAX).min(system_bytes())
}

fn system_bytes() -> u64 {
    // SAFETY: sysconf takes any number and touches no memory of ours.
    let [pages, size] = [libc::_SC_PHYS_PAGES, libc::_SC_PAGESIZE].map(|name| unsafe { libc::sysconf(name) });
    u64::try_from(pages).unwrap_or(0) * u64::try_from(size).unwrap_or(0)
}

/// Bytes of the process that are in memory now.
pub fn resident_bytes() -> Option<u64> {
    crate::os::resident_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_serve_for_a_tenth_of_a_second_or_until_they_are_forgotten() {
        let recent = Recent::default();
        let asked_at = |ms| {
            let ask = || Process {
                resident_bytes: None,
                system_bytes: ms,
                limit_bytes: 0,
                allocator: None,
                slab: Default::default(),
            };
            recent.get_or(Mono::from_ms(ms), ask).system_bytes
        };
        assert_eq!([0, 99, 100, 150].map(asked_at), [0, 0, 100, 100]);
        recent.forget();
        assert_eq!(asked_at(151), 151);
    }
}
