//! What became of a command, and why one is to run again.

use crate::Error;
use crate::keys::waiters::{WaitRequest, Waiter};
use proto::Slot;
use std::sync::Arc;

/// What became of a command.
pub enum Outcome {
    /// The reply was written.
    Done,
    /// The slot is held by another for longer than one spins, or pauses for a move. Nothing was done: run it again.
    Busy(Slot),
    /// Nothing was done: run it again under the exclusive global lock.
    NeedsGate,
    /// Nothing was done: it takes long, and is to run where it makes no client wait. Only with [`crate::ExecContext::may_move`].
    Elsewhere,
    /// Nothing was done: run it again when the values are there that [`crate::keys::guests::Guests::take_wanted`] gives. Only with
    /// [`crate::keys::guests::Guests::gives_up`].
    Cold,
    /// The client waits for keys; the reply comes through the mailbox.
    Blocked(Arc<Waiter>),
    /// The host answers later.
    Later,
    /// The connection ends after its replies are sent.
    Close,
}

impl Outcome {
    /// Nothing was done, and no slot is to blame: run it again a moment later.
    #[inline]
    pub fn again_later() -> Outcome {
        Outcome::Busy(Slot::default())
    }
    /// Nothing was done, for whichever reason.
    #[doc(hidden)]
    #[inline]
    pub fn is_to_run_again(&self) -> bool {
        match self {
            Outcome::Busy(_) | Outcome::NeedsGate | Outcome::Elsewhere | Outcome::Cold => true,
            Outcome::Done | Outcome::Blocked(_) | Outcome::Later | Outcome::Close => false,
        }
    }
}

/// Why a command or a script that has changed nothing is to run again. [`Error`] and [`Outcome`] have the same cases for other crates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Again {
    /// Another client holds this slot.
    Held(Slot),
    /// This slot pauses for a move, or an earlier waiter gets it first.
    Paused(Slot),
    /// It needs the exclusive global lock.
    NeedsGate,
    /// It takes long, and is to run where it makes no client wait.
    Elsewhere,
    /// It needs values that are to be read from flash first.
    Cold,
}

impl Again {
    /// `None`: the error is for the client.
    #[inline]
    pub fn of(error: &Error) -> Option<Again> {
        match error {
            Error::NeedsGate => Some(Again::NeedsGate),
            Error::Elsewhere => Some(Again::Elsewhere),
            Error::Cold => Some(Again::Cold),
            _ => None,
        }
    }
}

impl From<Again> for Outcome {
    fn from(again: Again) -> Outcome {
        match again {
            Again::Held(slot) | Again::Paused(slot) => Outcome::Busy(slot),
            Again::NeedsGate => Outcome::NeedsGate,
            Again::Elsewhere => Outcome::Elsewhere,
            Again::Cold => Outcome::Cold,
        }
    }
}

/// Why a command has no reply yet.
pub(crate) enum Unfinished {
    /// Its client waits for keys.
    Waits(Box<WaitRequest>),
    Again(Again),
}
