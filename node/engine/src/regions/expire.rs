//! Before a key or a field expires, its slot's ledger takes the values that not all regions have (R38).

use super::types::kind_of;
use super::values::Source;
use super::{DB, Regions};
use crate::keys::{FIELDS_MAX, Keys};
use proto::{Slot, WallMs};
use regions::{SlotLedger, Write};
use storage::{Kind, ValueRef};

/// Active expiry ends its unit when it has kept so many bytes. Choice: far below what a unit may have.
const UNIT_BYTES: usize = 64 << 20;

impl Keys<'_> {
    /// The key is about to expire.
    #[inline]
    pub(crate) fn will_expire(&mut self, key: &[u8]) {
        if let Some(regions) = self.regions {
            self.keep_unsent(regions, key, &|write| write.keep_unsent(key));
        }
    }

    /// [`crate::keys::take_due`] is about to remove fields of the hash at this key, if there is one.
    #[inline]
    pub(crate) fn will_take_due<'n>(&mut self, key: &[u8], named: impl Iterator<Item = &'n [u8]>) {
        let (Some(regions), now_ms) = (self.regions, self.fields_at()) else { return };
        let Some(ValueRef::Hash(hash)) = self.peek(key).map(|entry| entry.value()) else { return };
        let mut due = hash.due_fields(now_ms, FIELDS_MAX);
        if due.len() == FIELDS_MAX {
            due.extend(
                named.filter(|field| hash.expiry(field).is_some_and(|at| at <= now_ms)).map(<[u8]>::to_vec),
            );
            due.sort_unstable();
            due.dedup();
        }
        if !due.is_empty() {
            let kind = kind_of(Kind::Hash);
            self.keep_unsent(regions, key, &|write| {
                due.iter().map(|field| write.keep_unsent_item(key, kind, field)).sum()
            });
        }
    }

    pub(crate) fn has_kept_enough(&self) -> bool {
        self.effects.notes.kept_bytes >= UNIT_BYTES
    }

    #[cold]
    fn keep_unsent(&mut self, regions: &Regions, key: &[u8], keep: &dyn Fn(&mut Write<'_>) -> usize) {
        if self.db != DB {
            return;
        }
        let (slot, me) = (Slot::of_key(key), regions.members().me);
        // Who holds a ledger never waits for a slot.
        let guard = self.locks.guard(slot);
        let mut cell = regions.cell_to_use(slot);
        if cell.ledger.as_ref().is_none_or(|own| own.ledger.is_settled(key)) {
            return;
        }
        let SlotLedger { ledger, extras, .. } = cell.open().0;
        let mut source = Source::new(&self.engine.keyspace, guard, extras, None);
        source.settings = Some(self.settings);
        self.effects.notes.kept_bytes += keep(&mut ledger.write(&mut source, me, WallMs(self.now_ms)));
    }
}
