//! A removal by a command holds against the revival of what it has removed (R33).
//!
//! A region that refuses an expiry or a recall writes all items of the key again, right above that removal (R14, R31). Among them may be
//! items that a command has removed elsewhere, unseen. The region that has this removal notices, and removes them again.

use crate::evicted::RECALL;
use crate::item::{Item, Version};
use crate::ranges::time_of;
use crate::receive::Merge;
use crate::rewritten::{Joined, Spared};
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
    /// Such a counter has the value of the key that has expired, also where that key was made anew meanwhile.
    pub(crate) fn is_revived_counter(&self) -> bool {
        self.counter.is_some() && self.version.is_revived() && self.has_writers()
    }
    pub(crate) fn is_removed_by_command(&self) -> bool {
        self.version.is_removed() && self.expired.is_none()
    }
    pub(crate) fn is_removed_by_expiry(&self) -> bool {
        self.version.is_removed() && self.expired.is_some_and(|time| time != RECALL)
    }

    /// The removal of a whole value, if the other state is that value or an earlier one. Later changes of that are no commands.
    pub(crate) fn removal_above(&self, other: &Item) -> Option<Removal> {
        let (removal, write) = if self.version > other.version { (self, other) } else { (other, self) };
        let is_above = removal.version.is_removed()
            && removal.expired != Some(RECALL)
            && write.version.turns == 0
            && write.counter.is_none()
            && write.changes.greatest() > removal.changes.greatest();
        is_above.then(|| Removal { made_at: removal.made_at(), edited_at: removal.edited_at() })
    }

    /// The one by a command, of two removals of which the other is by expiry.
    pub(crate) fn command_beside_expiry(&self, other: &Item) -> Option<Removal> {
        let (expiry, command) = if self.is_removed_by_expiry() { (self, other) } else { (other, self) };
        let is_mixed =
            expiry.is_removed_by_expiry() && command.is_removed_by_command() && !expiry.follows(command);
        is_mixed.then(|| Removal { made_at: command.made_at(), edited_at: command.edited_at() })
    }
    /// Whether it is the removal of a value that was made after another removal: its cut has passed that, or ranges have made a string anew.
    fn follows(&self, removal: &Item) -> bool {
        let (made_at, is_made_anew) = (removal.made_at(), self.version.turns > removal.version.turns);
        self.version > removal.version
            && (made_at <= self.version.stamp || is_made_anew && made_at <= self.changes.of(made_at.region()))
    }
    /// After their merge. With the change of the expiry it would pass for a later command: it would hide the ranges that have made a string
    /// anew, and a resync would repeat it on later values.
    pub(crate) fn set_command(&mut self, command: Option<Removal>) {
        if let Some(command) = command.filter(|_| self.is_removed_by_command()) {
            command.give_to(self);
        }
    }
}

/// When a command has removed an item.
#[derive(Clone, Copy)]
pub(crate) struct Removal {
    made_at: Stamp,
    edited_at: Stamp,
}

impl Removal {
    pub fn give_to(self, item: &mut Item) {
        (item.origin, item.edited) = (self.made_at, Some(self.edited_at));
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
        // The removal's region has kept nothing of what all regions had. A restored region may lack that.
        if self.write.ledger.is_pending() && self.unsent_of(removal).is_none() {
            own.join_totals_behind(removal, self.write.ledger.forgotten_at(self.write.ledger.cut()));
        }
        let mut taken = own.as_seen_by(removal);
        let shown = self.write.shown(kind, &taken);
        // Increments on top of an earlier removal stay by themselves.
        if shown.is_some() || !own.version.is_removed() {
            taken.write(version, shown, self.write.stamp());
            (taken.is_written, taken.kept_time) = (taken.value.is_some(), own.kept_time);
            taken.join_totals(own);
            *own = taken;
        }
    }

    /// Merges two states of which the greater is a new time or a revival (R40). False: a plain merge does, and nothing has changed.
    #[inline]
    pub(crate) fn join_rewritten(&mut self, key: &[u8], kind: Kind, own: &mut Item, other: &Item) -> bool {
        if own.version.max(other.version).turns == 0 {
            return false;
        }
        // A key that this region has made after its own expiry says nothing of the key that another region revives.
        let is_same_key = || {
            other.version > own.version
                || own.version.stamp < self.key_made_at(key)
                || !self.is_of_former_key(key, other)
        };
        let spared = if own.unsent.is_some() && is_same_key() { Spared::All } else { Spared::Shown };
        let joined = own.join_rewritten(other, spared, self.context(kind));
        if joined == Some(Joined::New) {
            own.changes.set(self.write.me, self.write.stamp());
        }
        joined.is_some()
    }

    /// Merges a sum or a write with a lower state that has taken increments without a command. They go into its value. Below a sum that is
    /// an expiry or a revival, which only a restored region can have made (R25). Below a write it is a new time that has got them back.
    /// False: that is not the case, and nothing has changed.
    pub(crate) fn spare_below_write(&mut self, kind: Kind, own: &mut Item, other: &Item) -> bool {
        let (write, lower) = if own.version > other.version { (&*own, other) } else { (other, &*own) };
        if !write.is_written || write.version.turns != 0 {
            return false;
        }
        let since = lower.value_written_at().filter(|_| !write.is_sum());
        let has_taken = match write.is_sum() {
            true => lower.is_removed_by_expiry() || lower.version.is_revived(),
            false => lower.version.is_retimed() && since.is_some_and(|since| lower.last_seen() > since),
        };
        if !has_taken || !write.would_lose_to(lower, self.forgotten()) {
            return false;
        }
        let value = write.value_beside(lower, since, self.context(kind));
        own.merge(other);
        (own.version, own.value) = (own.version.removed(Stamp::default()).revived(self.write.me), value);
        own.changes.set(self.write.me, self.write.stamp());
        true
    }

    /// Merges `other` if it revives what a command has removed in `own`. False: it does not, and nothing has changed.
    pub(crate) fn undo_revival(&mut self, own: &mut Item, other: &Item) -> bool {
        // Once the answer to a recall is merged with a later command, no region can tell it from a write.
        if own.is_answer_of_ranges() && other.is_removed_by_command() {
            let mut removal = Item { unsent: own.unsent.clone(), ..other.clone() };
            let is_undone = self.undo_revival(&mut removal, own);
            if is_undone {
                *own = removal;
            }
            return is_undone;
        }
        let is_revived = other.version.is_revived() && other.version.is_of_same_write(own.version);
        let is_undone = own.is_removed_by_command()
            && other.version > own.version
            // R41: it may be a revival of the increments that the command has not seen.
            && other.commanded().is_none_or(|kept| kept.item.version < own.version)
            && (is_revived || other.has_only_ranges_seen_by(own))
            // The revival of a string without a record has the stamp of a cut, which may have passed the command and the ranges since.
            && !(own.is_written && own.made_at() <= other.version.stamp);
        if !is_undone {
            return false;
        }
        // Ranges may have made the string anew (R22). It is written right above its removal, so that the next DEL wins.
        if own.is_written && time_of(own) > other.version.stamp && self.write.ledger.has_writers() {
            own.write_if_made_of_ranges(self.write.me);
            own.merge(other);
            own.changes.set(self.write.me, self.write.stamp());
            return true;
        }
        let (patched, stamp) = (own.value.take(), self.write.stamp());
        own.merge(other);
        if patched.is_some() {
            own.write(Version::written(stamp), patched, stamp);
        } else {
            // Not `Item::remove`, which would take the increments that the command has not seen.
            (own.version, own.value, own.is_written) = (own.version.removed(Stamp::default()), None, false);
            own.note_new_removal(stamp);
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
            own.note_new_removal(self.write.stamp());
        }
        is_due
    }
}
