//! Items that hold a value and its own expiry time, such as the fields of a hash. The later value and the later time stay (R21).
//!
//! A new time is a write, so it survives the item's expiry elsewhere. Its version also says when the value was written: by its turns,
//! which are the greater the later that was. So a version with the same time and a later value is a greater one.

use crate::address::Address;
use crate::item::{Item, Version};
use crate::receive::{EARLY_MS, Merge};
use crate::{Kind, Stamp, Values, Write};
use proto::WallMs;
use std::cmp::Ordering;

/// The turns of a new time for a value that all regions have. Removals and revivals never come near it.
const SETTLED: u32 = 1 << 30;
/// Values that are older than their time by more count as equally old. It is six days.
const AGE_MAX_MS: i64 = 1 << 29;

/// The version of a time that was written at `stamp`, for a value of `value_ms`.
pub(crate) fn retimed(stamp: Stamp, value_ms: Option<i64>) -> Version {
    let youth = value_ms.map_or(0, |at_ms| 1 + AGE_MAX_MS - (stamp.time().0 - at_ms).clamp(0, AGE_MAX_MS));
    Version { turns: SETTLED + 2 * youth as u32, ..Version::written(stamp) }
}

impl Version {
    pub(crate) fn is_retimed(self) -> bool {
        self.turns >= SETTLED && !self.is_removed()
    }
}

/// When the value of a version was written. `None`: all regions have it.
pub(crate) fn value_ms(version: Version) -> Option<i64> {
    let time_ms = (version.stamp != Stamp::default()).then(|| version.stamp.time().0)?;
    match version.turns.checked_sub(SETTLED).map(|turns| i64::from(turns / 2)) {
        None => Some(time_ms),
        Some(0) => None,
        Some(youth) => Some(time_ms - (1 + AGE_MAX_MS - youth)),
    }
}

impl Item {
    /// Of an item that has got a new time: the write of its value. `None`: it has none, or that is not known.
    pub(crate) fn retimed_write(&self) -> Option<Stamp> {
        let write = if value_ms(self.version).is_none() { Some(Stamp::default()) } else { self.edited };
        write.filter(|_| self.version.is_retimed())
    }

    /// Merges two times for one value, of which one state has a sum (R25). The sum stays. False: that is not the case, and nothing has changed.
    pub(crate) fn join_sum(&mut self, other: &Item, kind: Kind, values: &dyn Values) -> bool {
        let age =
            |version: Version| value_ms(version).filter(|at_ms| version.stamp.time().0 - at_ms < AGE_MAX_MS);
        let is_same_value = self.version.is_retimed()
            && other.version.is_retimed()
            && age(self.version) == age(other.version);
        if !is_same_value {
            return false;
        }
        // Each may have forgotten totals that are in both values.
        let takes_from = |one: &Item, other: &Item| other.as_seen_by(one).added().is_some();
        let has_more = |one: &Item, other: &Item| (takes_from(one, other), one.has_seen_more_than(other));
        let sum = match has_more(self, other).cmp(&has_more(other, self)) {
            Ordering::Greater => self.value.clone(),
            Ordering::Less => other.value.clone(),
            Ordering::Equal => return false,
        };
        self.merge(other);
        self.value = self.value.as_ref().map(|timed| values.with_time_of(kind, sum.as_deref(), timed));
        true
    }

    /// Whether its last change is its removal by its own time. That has its own stamp for [`Item::expired`].
    pub(crate) fn has_run_out(&self) -> bool {
        self.expired
            .is_some_and(|stamp| stamp == self.changes.of(stamp.region()) && stamp != Stamp::default())
    }
}

impl Write<'_> {
    /// As [`Write::remove`], for an item whose own time has come.
    #[doc(hidden)]
    pub fn expire_item(&mut self, key: &[u8], kind: Kind, name: &[u8]) {
        let (address, me, cut) = (Address::item(key, kind, name), self.me, self.ledger.cut());
        let Item { version, unsent, .. } = self.ledger.record(address).unwrap_or_default().into_owned();
        self.remove(key, kind, name);
        // It stands right behind the write that has set the time, and not behind the increments since. So any later write wins.
        self.ledger.change(address, |item| {
            (item.version, item.expired, item.unsent) = (version.removed(cut), item.changes.get(me), unsent)
        });
    }

    /// Gives an item that is there another time: HEXPIRE, HPERSIST. `value`: what it shows then. Increments stay on top of it.
    pub fn retime(&mut self, key: &[u8], kind: Kind, name: &[u8], value: &[u8]) {
        let (address, stamp) = (Address::item(key, kind, name), self.stamp());
        self.values.set(key, kind, name, value);
        let (values, has_writers) = (&*self.values, self.ledger.has_writers());
        self.ledger.change(address, |item| {
            let written = item.edited.filter(|_| item.version.is_retimed()).unwrap_or(item.version.stamp);
            item.edited = has_writers.then_some(written);
            item.value = item.added().map(|_| values.with_time_of(kind, item.value.as_deref(), value));
            if !item.is_written
                && (item.is_removed_by_expiry() || item.version == Version::default())
                && has_writers
            {
                item.born = if item.born == Stamp::default() { item.newest() } else { item.born };
            }
            // A counter that increments have made has no value of its own, so any other is later.
            let value_ms =
                value_ms(item.version).filter(|_| item.is_written || item.born == Stamp::default());
            (item.version, item.is_written, item.expired) = (retimed(stamp, value_ms), true, None);
            item.origin = Stamp::default();
            item.changes.set(stamp.region(), stamp);
        });
    }
}

impl Merge<'_> {
    /// Before two states are merged: gives `own` the later time with the later value, if no state has both. True: it has done so.
    pub(crate) fn join_in_time(&mut self, kind: Kind, own: &mut Item, other: &Item) -> bool {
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
            && loser.unsent.is_none()
            && !winner.has_seen_more_than(loser);
        let version =
            if is_sum { Version { reviver: Some(self.write.me), ..winner.version } } else { version };
        let values = loser.value.as_deref().zip(winner.value.as_deref()).filter(|_| version > winner.version);
        let Some((value, timed)) = values else { return false };
        let value = self.write.values.with_time_of(kind, Some(value), timed);
        // An expiry has taken the increments, and no sum.
        if is_sum && value == timed {
            return false;
        }
        let (stamp, born) = (self.write.stamp(), winner.born);
        (own.version, own.value, own.is_written, own.expired) = (version, Some(value), true, None);
        own.born = born;
        own.changes.set(stamp.region(), stamp);
        true
    }

    /// An expiry takes the increments that it has seen, also once its region has merged it with a later time or a sum. Where this region
    /// has prolonged the item, it writes these increments into the value, above all that `other` has.
    pub(crate) fn keep_sum_if_retimed(&mut self, kind: Kind, own: &mut Item, other: &Item) {
        let is_mine = own.version.is_retimed() && own.version.stamp.region() == self.write.me;
        // With writers an item's own expiry is undone instead, and what it has taken of a counter that was made anew stays taken.
        let has_run_out = other.is_removed_by_expiry()
            || own.born != Stamp::default() && own.last_seen() != Stamp::default();
        if !is_mine
            || other.counter.is_none()
            || !self.has_missed(own, other)
            || has_run_out && self.write.ledger.has_writers()
        {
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

    /// Whether `removal` is by the time that an item has here too, and that time is far from due (R26).
    pub(crate) fn is_early(&self, kind: Kind, own: &Item, removal: &Item) -> bool {
        let removed = removal.version.stamp;
        let is_same = removed <= own.changes.of(removed.region()).max(self.cut());
        let time = || self.write.values.time_of(kind, &self.write.shown(kind, own)?);
        is_same && time().is_some_and(|at_ms| at_ms > self.write.now.0 + EARLY_MS)
    }

    /// Whether `other` has a change that `one` has not seen.
    pub(crate) fn has_missed(&self, one: &Item, other: &Item) -> bool {
        let cut = self.cut();
        other.changes.iter().any(|(region, change)| change > one.changes.of(region).max(cut))
    }
}
