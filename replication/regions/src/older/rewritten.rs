//! How a slot without writers merges a new time (R21) or a revival (R14). Release 0.3.0 takes a value only with a greater version, so R40
//! would not reach it.

use crate::item::{Item, Version};
use crate::receive::Merge;
use crate::timed::{retimed, value_ms};
use crate::{Kind, Stamp};
use proto::WallMs;

impl Merge<'_> {
    /// False: a plain merge is to follow.
    pub(crate) fn join_without_writers(&mut self, kind: Kind, own: &mut Item, other: &Item) -> bool {
        self.keep_sum_if_retimed(kind, own, other);
        self.keep_settled_increments(kind, own, other);
        let is_joined = self.join_in_time(kind, own, other);
        if is_joined {
            own.merge(other);
        }
        is_joined
    }

    /// The sum of a counter that all regions have (R25), or its expiry, may arrive below a revival of this region. It would only take
    /// the increments.
    fn keep_settled_increments(&mut self, kind: Kind, own: &mut Item, other: &Item) {
        let is_revived_here = own.version.is_revived() && own.version.reviver == Some(self.write.me);
        if !is_revived_here || own.version.is_removed() || other.is_removed_by_command() {
            return;
        }
        let cut = self.cut();
        // The revival of a clear has the stamp of a cut.
        let is_settled = other.version.stamp <= cut || own.version.stamp == own.version.stamp.closed();
        if other.version > own.version || !is_settled && !other.version.is_revived() {
            return;
        }
        if other.version.is_revived() && !other.version.is_removed() {
            // Its value may have increments that this region has not had.
            own.join_totals_behind(other, self.forgotten());
        }
        if own.as_seen_by(other).added().is_some() {
            self.write_what_is_taken(kind, own, other, own.version.removed(cut).revived(self.write.me));
        }
    }

    /// Before two states are merged: gives `own` the later time with the later value, if no state has both. True: it has done so.
    fn join_in_time(&mut self, kind: Kind, own: &mut Item, other: &Item) -> bool {
        let (winner, loser) = if own.version > other.version { (&*own, other) } else { (other, &*own) };
        if !winner.version.is_retimed() || !self.has_missed(winner, loser) {
            return false;
        }
        // A sum is no later value than one that has more increments in it.
        let settled = loser.last_seen().max(self.cut());
        let has_more = winner.has_seen_more_than(loser) && !loser.has_seen_more_than(winner);
        if has_more && value_ms(loser.version) <= Some(settled.time().0) {
            return false;
        }
        let version = retimed(winner.version.stamp, value_ms(loser.version));
        // The loser's value may be a sum of the same millisecond (R25).
        let is_sum = version <= winner.version
            && loser.has_seen_more_than(winner)
            && !loser.would_lose_to(winner, self.forgotten());
        let version =
            if is_sum { Version { reviver: Some(self.write.me), ..winner.version } } else { version };
        let values = loser.value.as_deref().zip(winner.value.as_deref()).filter(|_| version > winner.version);
        let Some((value, timed)) = values else { return false };
        let value = self.write.values.with_time_of(kind, Some(value), timed);
        // An expiry has taken the increments, and no sum.
        if is_sum && value == timed {
            return false;
        }
        let stamp = self.write.stamp();
        (own.version, own.value, own.is_written, own.expired) = (version, Some(value), true, None);
        own.changes.set(stamp.region(), stamp);
        true
    }

    /// An expiry takes the increments that it has seen, also once its region has merged it with a later time or a sum. Where this region
    /// has prolonged the item, it writes these increments into the value, above all that `other` has.
    fn keep_sum_if_retimed(&mut self, kind: Kind, own: &mut Item, other: &Item) {
        let is_mine = own.version.is_retimed() && own.version.stamp.region() == self.write.me;
        if !is_mine || other.counter.is_none() || !self.has_missed(own, other) {
            return;
        }
        let (own_ms, other_ms) =
            (value_ms(own.version), value_ms(other.version).filter(|_| other.is_written));
        let cut = self.cut();
        let is_refused = match other.version.is_removed() {
            true => other.version <= own.version,
            // A write that a cut has passed is here already, or is a sum.
            false => {
                other.version.stamp <= own.version.stamp
                    && other_ms <= own_ms.max(Some(cut.time().0))
                    && other.version.is_retimed()
            }
        };
        let would_win = other.is_written && (other.version > own.version || other_ms > own_ms);
        let taken = own.as_seen_by(other);
        let is_sum = other.is_written && self.write.shown(kind, &taken) == other.value;
        if is_refused && !is_sum && (would_win || taken.added().is_some()) {
            let version = retimed(self.stamp_above(own, other), own_ms.max(other_ms));
            self.write_what_is_taken(kind, own, other, version);
        }
    }

    /// For a time that is written again. It must not win against one that a command has set since.
    fn stamp_above(&mut self, own: &Item, other: &Item) -> Stamp {
        let stamp = own.version.stamp.max(other.version.stamp).next(self.write.me, WallMs(0));
        self.write.ledger.progress.note_made(stamp);
        stamp
    }
}
