//! Which locks a command takes, by the state of its thread.

use super::{Locks, Place};
use crate::execute::exec_context::ExecContext;
use crate::spec::flag;
use proto::Slot;

impl<'g> Locks<'g> {
    /// Locks the slots, or none where the global lock is exclusive.
    #[inline(always)]
    pub fn take_for(context: &ExecContext<'g>, slots: &[Slot]) -> Result<Locks<'g>, Slot> {
        match context.exclusive {
            Some(closed) => Ok(Locks::exclusive(&context.engine.keyspace, closed)),
            None => Locks::take(&context.engine.keyspace, slots),
        }
    }

    /// As [`Locks::take_for`], for a command or a script of a client, whose writes go through the worker's stage.
    #[inline(always)]
    pub(crate) fn take_for_client(context: &ExecContext<'g>, slots: &[Slot]) -> Result<Locks<'g>, Slot> {
        match context.exclusive {
            Some(_) => Locks::take_for(context, slots),
            None => Locks::take_staging(&context.engine.keyspace, slots, context.local.staging.mark),
        }
    }

    /// As [`Locks::take_for_client`], for commands with these flags whose keys have these hashes. A long command reserves its keys. Others
    /// get into its slots, unless they want one of them.
    #[inline(always)]
    pub(crate) fn take_for_keys<I: Iterator<Item = u64>>(
        context: &mut ExecContext<'g>,
        slots: &[Slot],
        flags: u64,
        hashes: impl FnOnce() -> I,
    ) -> Result<Locks<'g>, Slot> {
        if flags & flag::UNNAMED_KEYS != 0 || context.exclusive.is_some() || slots.is_empty() {
            return Locks::take_for(context, slots);
        }
        if context.local.reserves_keys {
            return Locks::reserve(context, slots, &mut hashes());
        }
        let keyspace = &context.engine.keyspace;
        Locks::take_for_client(context, slots).or_else(|_| Locks::take_beside(keyspace, slots, &mut hashes()))
    }

    #[cold]
    fn reserve(
        context: &mut ExecContext<'g>,
        slots: &[Slot],
        hashes: &mut dyn Iterator<Item = u64>,
    ) -> Result<Locks<'g>, Slot> {
        let (keyspace, keys) = (&context.engine.keyspace, hashes.collect());
        let reservation = keyspace.reserve(keys, Locks::take_more(keyspace, slots, 0)?.into_iter());
        context.host.has_reserved();
        Ok(Locks { reservation: Some(Box::new(reservation)), ..Locks::none(keyspace) })
    }
}

impl Place {
    /// The place of the only key of a command.
    #[inline]
    pub(crate) fn of_only(context: &ExecContext, key: &[u8]) -> Place {
        Place::new(key, context.first_key.unwrap_or_else(|| context.engine.keyspace.key_ahead(key)))
    }
}
