//! The lock of a slot: two bytes, never slept on.
//!
//! Invariant: what was done under the lock is seen by the thread that takes it next (release and acquire on its state).

use crate::sync::{AtomicU8, spin_loop};
use std::sync::atomic::Ordering;

/// Looks at a held lock before giving up: about 1-2 µs, longer than any single command holds it.
const SPINS: u32 = if cfg!(loom) { 2 } else { 64 };

const FREE: u8 = 0;
const HELD: u8 = 1;
/// Held, and somebody has given up waiting for it.
const WANTED: u8 = 2;
/// Not held, and free only for who keeps to the rules of [`super::reservation`].
const RESERVED: u8 = 3;

pub(crate) struct SlotLock {
    state: AtomicU8,
    /// What `state` becomes when it is unlocked: FREE or RESERVED. Changed under the lock.
    unlocked: AtomicU8,
}

impl SlotLock {
    #[cfg(any(test, loom))]
    pub(crate) fn new() -> SlotLock {
        SlotLock { state: AtomicU8::new(FREE), unlocked: AtomicU8::new(FREE) }
    }
    #[inline]
    pub(crate) fn try_lock(&self) -> bool {
        self.try_from(FREE)
    }
    pub(crate) fn spin_lock(&self) -> bool {
        self.spin_from(FREE)
    }
    pub(crate) fn try_lock_reserved(&self) -> bool {
        self.try_from(RESERVED)
    }
    pub(crate) fn lock_reserved(&self) -> bool {
        self.spin_from(RESERVED)
    }

    #[inline]
    fn try_from(&self, unlocked: u8) -> bool {
        self.state.compare_exchange(unlocked, HELD, Ordering::Acquire, Ordering::Relaxed).is_ok()
    }
    fn spin_from(&self, unlocked: u8) -> bool {
        for _ in 0..SPINS {
            if self.state.load(Ordering::Relaxed) == unlocked && self.try_from(unlocked) {
                return true;
            }
            if self.unlocked.load(Ordering::Relaxed) != unlocked {
                return false;
            }
            spin_loop();
        }
        let _ = self.state.compare_exchange(HELD, WANTED, Ordering::Relaxed, Ordering::Relaxed);
        false
    }

    /// Whether somebody has given up waiting since the caller took the lock, and will come again.
    pub(crate) fn is_wanted(&self) -> bool {
        self.state.load(Ordering::Relaxed) == WANTED
    }
    pub(crate) fn is_reserved(&self) -> bool {
        self.unlocked.load(Ordering::Relaxed) == RESERVED
    }
    /// The caller holds the lock.
    pub(crate) fn set_reserved(&self, is_reserved: bool) {
        self.unlocked.store(if is_reserved { RESERVED } else { FREE }, Ordering::Relaxed);
    }
    /// The caller holds the lock.
    #[inline]
    pub(crate) fn unlock(&self) {
        self.state.store(self.unlocked.load(Ordering::Relaxed), Ordering::Release);
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn the_holder_learns_that_somebody_has_given_up() {
        let lock = SlotLock::new();
        for _ in 0..2 {
            assert!(lock.try_lock() && !lock.is_wanted());
            assert!(!lock.spin_lock() && !lock.try_lock() && lock.is_wanted());
            lock.unlock();
        }
        assert!(lock.spin_lock() && !lock.is_wanted());
    }
}

#[cfg(all(test, loom))]
mod loom_tests {
    use super::*;
    use loom::cell::UnsafeCell;
    use loom::sync::Arc;

    struct Guarded {
        lock: SlotLock,
        value: UnsafeCell<u32>,
    }

    // SAFETY: the cell is touched under the lock; loom fails the test where that is not so.
    unsafe impl Sync for Guarded {}

    /// Adds one if `take` gets the lock. Loom finds every access that the lock does not order.
    fn add(guarded: &Guarded, take: fn(&SlotLock) -> bool) -> u32 {
        if !take(&guarded.lock) {
            return 0;
        }
        // SAFETY: the lock is held.
        guarded.value.with_mut(|p| unsafe { *p += 1 });
        guarded.lock.unlock();
        1
    }

    #[test]
    fn loom_a_reservation_begins_and_ends_beside_other_holders() {
        loom::model(|| {
            let shared = Arc::new(Guarded { lock: SlotLock::new(), value: UnsafeCell::new(0) });
            assert!(shared.lock.try_lock());
            let other = shared.clone();
            let thread = loom::thread::spawn(move || {
                add(&other, SlotLock::try_lock_reserved) + add(&other, SlotLock::try_lock)
            });
            shared.lock.set_reserved(true);
            shared.lock.unlock();
            let ended =
                add(&shared, |lock| lock.try_lock_reserved().then(|| lock.set_reserved(false)).is_some());
            let theirs = thread.join().unwrap();
            assert!(if ended == 1 { shared.lock.try_lock() } else { shared.lock.try_lock_reserved() });
            // SAFETY: the lock is held, and the other thread has ended.
            assert_eq!(shared.value.with(|p| unsafe { *p }), ended + theirs);
        });
    }

    #[test]
    fn loom_holders_of_a_slot_exclude_and_see_each_other() {
        loom::model(|| {
            let shared = Arc::new(Guarded { lock: SlotLock::new(), value: UnsafeCell::new(0) });
            let other = shared.clone();
            let thread = loom::thread::spawn(move || {
                add(&other, SlotLock::try_lock) + add(&other, SlotLock::spin_lock)
            });
            let mine = add(&shared, SlotLock::spin_lock) + add(&shared, SlotLock::try_lock);
            let theirs = thread.join().unwrap();
            assert!(shared.lock.try_lock());
            // SAFETY: the lock is held, and the other thread has ended.
            assert_eq!(shared.value.with(|p| unsafe { *p }), mine + theirs);
        });
    }
}
