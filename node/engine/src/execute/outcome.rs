//! What became of a command.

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

/// Why a command has no reply yet.
pub(crate) enum Unfinished {
    /// Its client waits.
    Waits(Box<WaitRequest>),
    /// It is to run again under the exclusive global lock, and has changed nothing.
    NeedsGate,
    /// It takes long, is to run where it makes no client wait, and has changed nothing.
    Elsewhere,
    /// It needs values that are to be read first, and has changed nothing.
    Cold,
}
