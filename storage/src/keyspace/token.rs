//! The right to wait for a slot while holding others. One script at a time has it, so no two wait for each other.
//!
//! MIGRATE pauses slots while it waits for another server. It bars the token meanwhile: a script that has written could not give way.
//!
//! Invariant: the token is never held and barred at once.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// See the module's head.
#[derive(Default)]
pub struct Token {
    state: Mutex<State>,
    returned: Condvar,
}

#[derive(Default)]
struct State {
    is_held: bool,
    /// Somebody has waited in vain for this holder.
    is_slow: bool,
    bars: usize,
    waiting: usize,
}

/// Proof that the token is held; dropping it returns the token.
pub struct TokenHeld<'a>(&'a Token);

impl Token {
    /// Takes it. `None`: it is barred, or another holds it for longer than a millisecond.
    pub fn take_soon(&self) -> Option<TokenHeld<'_>> {
        self.take_within(self.state(), Duration::from_millis(1))
    }

    /// As [`Token::take_soon`], for a worker. It waits as long as a short script may take, and only once for each holder.
    #[doc(hidden)]
    pub fn take_briefly(&self) -> Option<TokenHeld<'_>> {
        let state = self.state();
        if state.is_slow { None } else { self.take_within(state, Duration::from_micros(250)) }
    }

    fn take_within(&self, mut state: MutexGuard<'_, State>, patience: Duration) -> Option<TokenHeld<'_>> {
        if state.is_held {
            state.waiting += 1;
            let waited = self.returned.wait_timeout_while(state, patience, |state| state.is_held);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
            state.waiting -= 1;
            state.is_slow = state.is_held;
        }
        if state.is_held || state.bars > 0 {
            return None;
        }
        state.is_held = true;
        Some(TokenHeld(self))
    }

    /// Keeps all from taking it, until [`Token::unbar`]. False: it is held, and nothing was changed.
    pub fn bar(&self) -> bool {
        let mut state = self.state();
        state.bars += usize::from(!state.is_held);
        !state.is_held
    }
    /// Ends one [`Token::bar`].
    pub fn unbar(&self) {
        self.state().bars -= 1;
    }
    pub fn is_barred(&self) -> bool {
        self.state().bars > 0
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for TokenHeld<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state();
        (state.is_held, state.is_slow) = (false, false);
        let is_awaited = state.waiting > 0;
        drop(state);
        if is_awaited {
            self.0.returned.notify_one();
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
        assert!(token.take_briefly().is_none());
        drop(held);
        assert!(token.take_briefly().is_some());
        assert!(token.bar() && token.bar());
        token.unbar();
        assert!(token.is_barred() && token.take_soon().is_none());
        token.unbar();
        assert!(token.take_soon().is_some());
    }
}
