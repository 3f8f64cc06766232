//! Keys that a command on a time series uses although no argument names them: the series at the other end of a rule of compaction.
//!
//! A command locks them before its first effect, without waiting. If it cannot, it runs again under the exclusive global lock. A
//! transaction cannot begin again, so it locks the partners of all its keys first. In a cluster partners share a slot.

use super::Keys;
use crate::execute::session::Multi;
use crate::spec::{Group, flag};
use crate::{Error, ExecContext};
use proto::Slot;
use smallvec::SmallVec;
use std::sync::Arc;
use storage::{Collection, Linking, Series};

/// Choice: some microseconds.
const SPINS_MAX: usize = 200;

impl ExecContext<'_> {
    /// Whether a partner may be in another slot than its series.
    pub(crate) fn has_far_partners(&self) -> bool {
        let own = &self.settings.series;
        !own.is_cluster
            && (self.engine.keyspace.linking() == Linking::AcrossSlots || !own.compactions.is_empty())
    }
}

impl Keys<'_> {
    /// Whether there can be a rule between two keys.
    pub(crate) fn may_link(&self, key: &[u8], other: &[u8]) -> bool {
        key != other && (!self.settings.series.is_cluster || Slot::of_key(key) == Slot::of_key(other))
    }

    /// Unlike [`Keys::reach`] it is for commands that may run beside a reservation, or have one.
    pub(crate) fn reach_partner(&mut self, key: &[u8]) -> Result<(), Error> {
        #[cfg(test)]
        super::touched::allow(key);
        let slot = [Slot::of_key(key)];
        let is_locked = self.locks.closed().is_some() || (0..SPINS_MAX).any(|_| self.locks.try_extend(&slot));
        if is_locked { Ok(()) } else { Err(Error::NeedsGate) }
    }

    /// Locks the source and the destinations of the series at a key, if there is one.
    pub(crate) fn reach_partners(&mut self, key: &[u8]) -> Result<(), Error> {
        self.partners(key).iter().try_for_each(|partner| self.reach_partner(partner))
    }

    /// For a slot that moves key by key: whether a command with these flags may need a partner that is at the other node. One that was
    /// deleted looks the same.
    #[cold]
    pub(crate) fn lacks_partner(&mut self, key: &[u8], flags: u64) -> bool {
        flags & (flag::LINKED | flag::SCRIPT) != 0
            && self.partners(key).iter().any(|partner| self.stored(partner).is_none())
    }

    fn partners(&mut self, key: &[u8]) -> SmallVec<[Arc<[u8]>; 4]> {
        let series = self.stored(key).and_then(|entry| Series::of(entry.value()));
        let mut partners: SmallVec<[Arc<[u8]>; 4]> =
            series.into_iter().flat_map(Series::partners).cloned().collect();
        partners.retain(|partner| self.may_link(key, partner));
        partners
    }

    /// [`Keys::reach_partners`] for all keys of a transaction, and for the series that `ts-compaction-policy` would make for them.
    #[cold]
    pub(crate) fn reach_partners_of_all(&mut self, transaction: &Multi) -> Result<(), Error> {
        let specs = || transaction.queue.iter().map(|(spec, _)| spec);
        let has_series = specs().any(|spec| spec.command.group == Group::Series);
        if self.locks.closed().is_some() || !has_series && self.engine.keyspace.linking() == Linking::None {
            return Ok(());
        }
        let changes_db = specs().any(|spec| !spec.names_its_keys() || spec.has(flag::OTHER_DB));
        let (own_db, settings) = (self.db, self.settings);
        let mut dbs = if changes_db { 0..settings.databases } else { own_db..own_db + 1 };
        let reached = dbs.try_for_each(|db| {
            self.db = db;
            transaction.keys().try_for_each(|key| {
                // The transaction may make it a partner.
                self.reach_partner(key)?;
                for compaction in settings.series.compactions.iter().filter(|_| !settings.series.is_cluster) {
                    self.reach_partner(&compaction.key_for(key))?;
                }
                self.reach_partners(key)
            })
        });
        self.db = own_db;
        reached
    }

    /// Whether the user of a command that finds series by their labels may read one.
    pub(crate) fn may_read(&self, key: &[u8]) -> bool {
        self.may_read_any
            || self.effects.readable.iter().any(|pattern| crate::text::glob::matches(pattern, key, false))
    }
}
