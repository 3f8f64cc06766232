//! How a command uses the queue for locks ([`storage::lock_queue`]). Its ticket is in its session, and so follows it from thread to thread.
//!
//! Invariant: only a command that waits for a lock keeps its place. One that waits for a pause, a hold or flash makes nobody wait.

use super::Outcome;
use crate::spec::flag;
use crate::{Error, ExecContext, Session};
use proto::Slot;
use storage::lock_queue::LockSet;

/// The locks that a command is about to take.
#[derive(Clone, Copy)]
pub(crate) struct Wanted<'a> {
    /// In ascending order.
    pub slots: &'a [Slot],
    pub has_token: bool,
    /// It is a script, or runs on a thread for long commands.
    pub is_long: bool,
}

impl<'a> Wanted<'a> {
    #[inline]
    pub fn by_command(context: &ExecContext, slots: &'a [Slot]) -> Wanted<'a> {
        Wanted { slots, has_token: false, is_long: context.local.reserves_keys }
    }

    pub fn by_script(slots: &'a [Slot], has_token: bool) -> Wanted<'a> {
        Wanted { slots, has_token, is_long: true }
    }

    /// `Some`: the command must not take them now. `Err`: it would wait for a slow script.
    #[inline]
    pub fn await_turn(self, context: &ExecContext, session: &mut Session) -> Result<Option<Outcome>, Error> {
        if session.ticket.is_used() || context.engine.keyspace.lock_queue().has_waiters_before(self.is_long) {
            return self.yield_to_waiters(context, session);
        }
        Ok(None)
    }

    #[cold]
    fn yield_to_waiters(
        self,
        context: &ExecContext,
        session: &mut Session,
    ) -> Result<Option<Outcome>, Error> {
        if context.exclusive.is_some() || goes_first(session) {
            return Ok(None);
        }
        if session.ticket.wants_global_lock() {
            return Ok(Some(Outcome::NeedsGate));
        }
        if !self.yields(context, session) {
            return Ok(None);
        }
        if session.importing.is_some() || session.is_region_link {
            // BUSY would end the migration or the link.
            return Ok(Some(Outcome::again_later()));
        }
        self.spare_shared_link(context, session)?;
        // A client ahead gets BUSY and leaves. The node's own work stays.
        let busy =
            context.busy_script().filter(|_| context.engine.keyspace.lock_queue().is_global_lock_awaited());
        busy.map_or(Ok(Some(Outcome::again_later())), Err)
    }

    /// Whether an earlier waiter goes first. The command then has to end its attempt.
    pub fn yields(self, context: &ExecContext, session: &mut Session) -> bool {
        let queue = context.engine.keyspace.lock_queue();
        session.waits_for_lock = queue.has_waiters_before(self.is_long)
            && !goes_first(session)
            && queue.yields(&mut session.ticket, &self.locks(), self.is_long);
        session.waits_for_lock
    }

    /// The command has the locks. If it is long, it wakes the waiters for them when it ends.
    #[inline]
    pub fn note_held(self, context: &ExecContext, session: &mut Session) {
        if self.is_long {
            let held = if context.exclusive.is_some() { LockSet::GLOBAL } else { self.locks() };
            context.engine.keyspace.lock_queue().hold(&mut session.ticket, &held);
        }
    }

    /// Another holds this slot, or with `None` the token. The client waits, or is told that a slow script is in its way.
    #[cold]
    pub fn wait_for(
        self,
        context: &ExecContext,
        session: &mut Session,
        slot: Option<Slot>,
    ) -> Result<Outcome, Error> {
        let (scripts, slow_ms) = (&context.engine.scripts.control, context.settings.busy_reply_threshold_ms);
        let named = slot.unwrap_or_default();
        if let Some(busy) =
            scripts.busy_with(named, context.now.mono, slow_ms).filter(|_| !goes_first(session))
        {
            return Err(busy);
        }
        self.spare_shared_link(context, session)?;
        let taken = LockSet::new(slot.as_slice(), slot.is_none());
        context.engine.keyspace.lock_queue().miss(&mut session.ticket, &self.locks(), &taken, true);
        session.waits_for_lock = true;
        Ok(Outcome::Busy(named))
    }

    /// F13: other clients' commands would wait behind this one. The router sends it again, over a link of its own.
    fn spare_shared_link(self, context: &ExecContext, session: &Session) -> Result<(), Error> {
        /// Choice: far above the cost of two new connections.
        const SLOW_MS: u64 = 50;
        let scripts = &context.engine.scripts.control;
        let is_slow = |slot: &Slot| scripts.busy_with(*slot, context.now.mono, SLOW_MS).is_some();
        if session.is_shared_link && self.slots.iter().any(is_slow) {
            return Err(Error::text("TRYAGAIN A slow script uses the slot of a key"));
        }
        Ok(())
    }

    /// Whether a short command on these keys has only met a long one on other keys of the slot. It must not wait for the end of that.
    pub fn is_beside_reservation(
        self,
        context: &ExecContext,
        slot: Slot,
        flags: u64,
        hashes: impl Iterator<Item = u64>,
    ) -> bool {
        !self.is_long
            && flags & flag::UNNAMED_KEYS == 0
            && context.engine.keyspace.is_reserved_for_others(slot, hashes)
    }

    /// The command tries again without sleeping. If that fails often, no later long command begins in its slots.
    #[cold]
    pub fn retry(self, context: &ExecContext, session: &mut Session, slot: Slot) -> Outcome {
        context.engine.keyspace.lock_queue().miss(
            &mut session.ticket,
            &self.locks(),
            &LockSet::default(),
            false,
        );
        session.waits_for_lock = true;
        Outcome::Busy(slot)
    }

    fn locks(self) -> LockSet {
        LockSet::new(self.slots, self.has_token)
    }
}

/// A primary's stream and the part of a transaction over several shards cannot be refused, and waiters may depend on them.
fn goes_first(session: &Session) -> bool {
    session.is_primary_link || session.multi.as_ref().is_some_and(|multi| multi.hold.is_some())
}

/// Whether a command with these flags waits for writes of the primary that have arrived before it.
pub(super) fn awaits_stream(context: &ExecContext, session: &mut Session, flags: u64) -> bool {
    if flags & flag::ENDS_STREAM == 0 {
        return false;
    }
    let Some(unapplied) = context.host.unapplied_stream() else { return false };
    unapplied.start < *session.awaited_stream.get_or_insert(unapplied.end)
}

/// Ends an attempt after which the command runs again.
#[cold]
pub(super) fn end_attempt(session: &mut Session, outcome: &Outcome) {
    let waits_for_lock = std::mem::take(&mut session.waits_for_lock) && !session.is_sent_on;
    if waits_for_lock || matches!(outcome, Outcome::NeedsGate | Outcome::Elsewhere) {
        session.ticket.stop_running();
    } else {
        session.leave_lock_queue();
    }
}
