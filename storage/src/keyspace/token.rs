//! The right to wait for a slot while holding others. One script at a time has it, so no two wait for each other.
//!
//! MIGRATE pauses slots while it waits for another server. It bars the token meanwhile: a script that has written could not give way.
//!
//! Invariant: the token is never held and barred at once.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

/// The state while it is held. Lower numbers count bars.
const HELD: usize = usize::MAX;
/// Looks before a thread sleeps. Choice: some tens of microseconds, which most scripts take less than, and which a sleep costs.
const SPINS_MAX: usize = 1000;

/// See the module's head.
#[derive(Default)]
pub struct Token {
    state: OwnLine,
    /// Somebody has tried in vain, and since then no holder or bar has gone.
    is_far_off: AtomicBool,
    sleepers: AtomicUsize,
    sleep: Mutex<()>,
    returned: Condvar,
}

/// Each holder writes this, while the rest is mostly read.
#[derive(Default)]
#[repr(align(128))]
struct OwnLine(AtomicUsize);

/// Proof that the token is held; dropping it returns the token.
pub struct TokenHeld<'a>(&'a Token);

impl Token {
    /// Takes it. `None`: it is barred, or another holds it for longer than a millisecond.
    pub fn take_soon(&self) -> Option<TokenHeld<'_>> {
        self.take_within(Duration::from_millis(1))
    }

    /// As [`Token::take_soon`], for a worker. It waits as long as a short script may take.
    #[doc(hidden)]
    pub fn take_briefly(&self) -> Option<TokenHeld<'_>> {
        self.take_within(Duration::from_micros(250))
    }

    /// Whether [`Token::take_briefly`] would most likely fail.
    #[doc(hidden)]
    pub fn is_far_off(&self) -> bool {
        self.is_far_off.load(Relaxed) && self.state.0.load(Relaxed) != 0
    }

    fn take_within(&self, patience: Duration) -> Option<TokenHeld<'_>> {
        let state = &self.state.0;
        let try_take = || state.compare_exchange(0, HELD, SeqCst, SeqCst);
        let (mut found, mut spins) = (try_take(), 0);
        while found == Err(HELD) && spins < SPINS_MAX {
            spins += 1;
            std::hint::spin_loop();
            if state.load(Relaxed) != HELD {
                found = try_take();
            }
        }
        if found == Err(HELD) {
            let asleep = self.sleep.lock().unwrap_or_else(PoisonError::into_inner);
            self.sleepers.fetch_add(1, SeqCst);
            drop(self.returned.wait_timeout_while(asleep, patience, |()| {
                found = try_take();
                found == Err(HELD)
            }));
            self.sleepers.fetch_sub(1, SeqCst);
        }
        if found.is_err() {
            self.is_far_off.store(true, Relaxed);
            return None;
        }
        Some(TokenHeld(self))
    }

    /// Keeps all from taking it, until [`Token::unbar`]. False: it is held, and nothing was changed.
    pub fn bar(&self) -> bool {
        self.state.0.try_update(SeqCst, SeqCst, |state| (state != HELD).then(|| state + 1)).is_ok()
    }
    /// Ends one [`Token::bar`].
    pub fn unbar(&self) {
        self.state.0.fetch_sub(1, SeqCst);
        self.is_far_off.store(false, Relaxed);
    }
    pub fn is_barred(&self) -> bool {
        !matches!(self.state.0.load(SeqCst), 0 | HELD)
    }
}

impl Drop for TokenHeld<'_> {
    fn drop(&mut self) {
        let token = self.0;
        token.state.0.store(0, SeqCst);
        if token.is_far_off.load(Relaxed) {
            token.is_far_off.store(false, Relaxed);
        }
        if token.sleepers.load(SeqCst) > 0 {
            // A sleeper has this lock from before its last look until it sleeps.
            drop(token.sleep.lock());
            token.returned.notify_one();
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn it_is_held_by_one_or_barred_by_any_number() {
        let token = Token::default();
        let held = token.take_soon().unwrap();
        assert!(token.take_soon().is_none() && !token.bar() && !token.is_barred());
        assert!(token.take_briefly().is_none() && token.is_far_off());
        drop(held);
        assert!(!token.is_far_off());
        assert!(token.take_briefly().is_some());
        assert!(token.bar() && token.bar());
        token.unbar();
        assert!(token.is_barred() && token.take_soon().is_none());
        token.unbar();
        assert!(token.take_soon().is_some());
    }
}
