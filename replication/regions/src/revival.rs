//! A removal by a command holds against the revival of what it has removed (R33).
//!
//! A region that refuses an expiry or a recall writes all items of the key again, right above that removal (R14, R31). Among them may be
//! items that a command has removed elsewhere, unseen. The region that has this removal notices, and removes them again.

use crate::evicted::RECALL;
use crate::item::{Item, Version};
use crate::receive::Merge;
use crate::{Kind, Stamp};

impl Version {
    pub(crate) fn is_revived(self) -> bool {
        self.reviver.is_some() && self.turns > 0
    }
    /// Whether both are about one write of their item, if this is the greater. A removal of an item without a record has the stamp of a
    /// cut, and no region has a later write of that item then.
    pub(crate) fn is_of_same_write(self, lower: Version) -> bool {
        self.stamp == lower.stamp || self.stamp == self.stamp.closed()
    }
}

impl Item {
    pub(crate) fn is_removed_by_command(&self) -> bool {
        self.version.is_removed() && self.expired.is_none()
    }
    pub(crate) fn is_removed_by_expiry(&self) -> bool {
        self.version.is_removed() && self.expired.is_some_and(|time| time != RECALL)
    }
}

impl Merge<'_> {
    /// Writes an item again with the increments that `removal` takes. The others stay on top: several regions may write it again, and a
    /// sum of one would hide those that only another has.
    pub(crate) fn write_what_is_taken(
        &mut self,
        kind: Kind,
        own: &mut Item,
        removal: &Item,
        version: Version,
    ) {
        let mut taken = own.as_seen_by(removal);
        let shown = self.write.shown(kind, &taken);
        // Increments on top of an earlier removal stay by themselves.
        if shown.is_some() || !own.version.is_removed() {
            taken.write(version, shown, self.write.stamp());
            taken.is_written = taken.value.is_some();
            taken.join_totals(own);
            *own = taken;
        }
    }

    /// The sum of a counter that all regions have (R25), or its expiry, may arrive below a revival of this region. It would only take
    /// the increments.
    pub(crate) fn keep_settled_increments(&mut self, key: &[u8], kind: Kind, own: &mut Item, other: &Item) {
        let cut = self.cut();
        if other.version > own.version
            && other.version.reviver == Some(self.write.me)
            && own.version.is_revived()
            && own.has_seen_more_than(other)
        {
            // A restored region gets its former revival back.
            let lower = std::mem::replace(own, Item { unsent: own.unsent.clone(), ..other.clone() });
            own.join_totals(&lower);
            self.keep_settled_increments(key, kind, own, &lower);
            return own.merge(&lower);
        }
        // The revival of a clear has the stamp of a cut.
        let is_settled = other.version.stamp <= cut || own.version.stamp == own.version.stamp.closed();
        // A full resync may bring the same revival twice, once without the increments that are in it.
        let is_repeated =
            other.version == own.version && other.value != own.value && self.write.ledger.is_pending();
        let is_below =
            other.version <= own.version && (is_settled || other.version.is_revived()) && !is_repeated;
        let is_revived_here = own.version.is_revived() && own.version.reviver == Some(self.write.me);
        if !is_revived_here || own.version.is_removed() || other.is_removed_by_command() {
            return;
        }
        // A region that only stands in for this one may have missed some increments.
        let is_rival = other.version > own.version
            && other.version == Version { reviver: other.version.reviver, ..own.version }
            && own.counter.is_some()
            && (own.has_seen_more_than(other) || !other.has_seen_more_than(own))
            && own.value != other.value
            && self.has_set_time(key);
        if is_rival || is_below && other.version.is_revived() && !other.version.is_removed() {
            // Its value may have increments that this region has not had.
            own.join_totals_behind(other, cut);
        }
        if is_rival || is_below && own.as_seen_by(other).added().is_some() {
            self.write_what_is_taken(kind, own, other, own.version.removed(cut).revived(self.write.me));
        }
    }

    /// An expiry would take increments from a revival. Any region that notices writes them into the value.
    #[inline]
    pub(crate) fn complete_revival(&mut self, key: &[u8], kind: Kind, own: &mut Item, other: &Item) {
        let (revival, removal) = if own.version > other.version { (&*own, other) } else { (other, &*own) };
        let is_refused = removal.is_removed_by_expiry()
            && revival.version.is_revived()
            && !revival.version.is_removed()
            && !revival.version.is_retimed();
        if !is_refused || !removal.has_seen_more_than(revival) || !self.write.ledger.has_writers() {
            return;
        }
        let mut all = revival.clone();
        // A key that this region has made after its own expiry says nothing of the key that another region revives.
        let is_own_expiry = other.version > own.version;
        if own.unsent.is_some() && (is_own_expiry || !self.is_of_former_key(key, removal)) {
            all.join_totals_behind(removal, self.cut());
        }
        if all.as_seen_by(removal).added().is_some() {
            let (version, removal) =
                (all.version.removed(self.cut()).revived(self.write.me), removal.clone());
            self.write_what_is_taken(kind, &mut all, &removal, version);
            own.merge(&all);
        }
    }

    /// Merges `other` if it revives what a command has removed in `own`. False: it does not, and nothing has changed.
    pub(crate) fn undo_revival(&mut self, own: &mut Item, other: &Item) -> bool {
        let is_undone = other.version.is_revived()
            && own.is_removed_by_command()
            && other.version > own.version
            && other.version.is_of_same_write(own.version)
            // The revival of a string without a record has the stamp of a cut, which may have passed the command and the ranges since.
            && !(own.is_written && own.made_at() <= other.version.stamp);
        if !is_undone {
            return false;
        }
        // Ranges may have made the string anew (R22).
        let (patched, stamp) = (own.value.take(), self.write.stamp());
        own.merge(other);
        if patched.is_some() {
            own.write(Version::written(stamp), patched, stamp);
        } else {
            // Not `Item::remove`, which would take the increments that the command has not seen.
            (own.version, own.value, own.is_written) = (own.version.removed(Stamp::default()), None, false);
            own.changes.set(self.write.me, stamp);
        }
        true
    }

    /// Merges the removal of a string that this region recalls. The recall stays on top: the stamp that it has left
    /// would hide ranges that have made the string anew. False: that is not the case, and nothing has changed.
    pub(crate) fn renew_recall(&mut self, key: &[u8], kind: Kind, own: &mut Item, other: &Item) -> bool {
        // Two regions that recall the key could renew each other's recalls for ever.
        let is_first = own.version.turns == 1 || other.changes.of(self.write.me) <= self.write.ledger.cut();
        let is_due = own.expired == Some(RECALL)
            && is_first
            && other.is_removed_by_command()
            && self.has_missed(own, other)
            && self.write.ledger.hides_ranges(key, kind, own);
        if is_due {
            own.merge(other);
            (own.version.turns, own.expired) = (own.version.turns.saturating_add(2), Some(RECALL));
            (own.value, own.is_written) = (None, false);
            own.changes.set(self.write.me, self.write.stamp());
        }
        is_due
    }
}
