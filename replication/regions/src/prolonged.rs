//! An item that has run out in one region goes on where another region has given it a later time (R21, R38).
//!
//! Its expiry then counts as not having happened: it takes no increments, and what it has kept is merged. Each region that has both states
//! comes to the same result, so none has to wait for the one that has set the time.

use crate::address::Address;
use crate::expired::Unsent;
use crate::item::Item;
use crate::receive::Merge;
use crate::timed::{retimed, value_ms};
use crate::{Kind, Stamp};

impl Merge<'_> {
    /// `None`: neither state outlives the other.
    #[inline]
    pub(crate) fn merge_prolonged(
        &mut self,
        address: Address<'_>,
        kind: Kind,
        own: &Item,
        other: &Item,
    ) -> Option<Item> {
        if self.outlives(kind, own, other) {
            Some(self.undo_expiry(address, kind, own, other))
        } else if self.outlives(kind, other, own) {
            Some(self.undo_expiry(address, kind, other, own))
        } else {
            None
        }
    }

    /// `ended` has run out, and increments may have made it anew since.
    fn outlives(&self, kind: Kind, living: &Item, ended: &Item) -> bool {
        if !living.is_written || !self.write.ledger.has_writers() {
            return false;
        }
        if ended.kept_time != Stamp::default() || !living.version.is_retimed() {
            return self.outlives_as_write(kind, living, ended);
        }
        let cut = self.cut();
        let is_prolonged = match ended.version.is_retimed() {
            true if ended.born > living.born => {
                let old_time = self.unsent_of(ended).map_or(cut, |unsent| unsent.item.time_set_at());
                let time = living.value.as_ref().and_then(|value| self.write.values.time_of(kind, value));
                (living.version.stamp > old_time || living.version > ended.version)
                    && time.is_none_or(|at_ms| at_ms > ended.born.time().0)
            }
            true => false,
            false if ended.is_only_increments() => self.unsent_of(ended).is_some(),
            false => ended.is_removed_by_expiry() && living.version > ended.version,
        };
        let is_same_item = match living.born {
            born if born > cut => ended.has_taken(born),
            _ => self.unsent_of(ended).is_none_or(|unsent| is_older(living, unsent)),
        };
        is_prolonged && is_same_item
    }

    /// The same where the versions do not tell it: a write has replaced the time, or one that has run out has kept it (R42).
    fn outlives_as_write(&self, kind: Kind, living: &Item, ended: &Item) -> bool {
        ended.is_removed_by_expiry()
            && ended.has_run_out()
            && matches!(kind, Kind::Collection(_))
            && living.time_set_at() > ended.time_set_at()
            && (living.version > ended.version || self.lives_beyond(kind, living, self.write.now))
            && (ended.kept_time != Stamp::default() || living.as_seen_by(ended).added().is_some())
    }

    #[cold]
    fn undo_expiry(&mut self, address: Address<'_>, kind: Kind, living: &Item, ended: &Item) -> Item {
        let mut item = living.clone();
        if let Some(unsent) = self.unsent_of(ended).filter(|unsent| is_older(living, unsent)) {
            let expired = unsent.item.beside(living);
            let twice = self.merge_prolonged(address, kind, &item, &expired);
            item = twice.unwrap_or_else(|| self.merge_states(address, kind, item, &expired));
        }
        let value_before = item.value.clone();
        item.join_totals_behind(ended, self.forgotten());
        item.changes.join(&ended.changes);
        if item.as_seen_by(ended).added().is_some() {
            item.value = item.value_with_seen_by(ended, self.context(kind));
            item.changes.set(self.write.me, self.write.stamp());
        }
        item.join_counter(ended);
        if ended.version > item.version && ended.version.is_removed() {
            item.version = ended.version.revived(self.write.me);
            item.kept_time = item.kept_time.max(living.time_set_at());
        } else if item.value != value_before && !item.version.is_retimed() {
            item.version = item.version.removed(self.write.ledger.cut()).revived(self.write.me);
        }
        if ended.version > item.version {
            // The item that was made anew has the later time. Any value is later than the one that it lacks.
            let (value, timed) = (item.value.as_deref(), ended.value.as_deref().unwrap_or_default());
            item.value = Some(self.write.values.with_time_of(kind, value, timed));
            item.kept_value = item.value_written_at().unwrap_or_default();
            item.version = retimed(ended.version.stamp, Some(value_ms(item.version).unwrap_or(0)));
        }
        // The region that has the living state may not come to this version by itself.
        if item.version > living.version {
            item.changes.set(self.write.me, self.write.stamp());
        }
        item
    }

    pub(crate) fn unsent_of<'i>(&self, ended: &'i Item) -> Option<&'i Unsent> {
        ended.unsent.as_deref().filter(|unsent| unsent.is_news(self.cut()))
    }
}

/// Whether an item was there before something has expired.
fn is_older(item: &Item, unsent: &Unsent) -> bool {
    let due = unsent.at.time();
    item.born.time() < due && (unsent.item.counter.is_none() || value_ms(item.version) < Some(due.0))
}
