//! Items that hold a value and its own expiry time, such as the fields of a hash. The later value and the later time stay (R21).
//!
//! A new time is a write, so it survives the item's expiry elsewhere. Its version also says when the value was written: by its turns,
//! which are the greater the later that was. So a version with the same time and a later value is a greater one.

use crate::address::Address;
use crate::item::{Item, Version};
use crate::receive::{EARLY_MS, Merge};
use crate::{Kind, Stamp, Values, Write};
use proto::WallMs;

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

    /// The exact write of its value. A new time has only the millisecond in its version, and each revival adds one to that.
    /// `None`: all regions have the value, or it is not known.
    pub(crate) fn value_written_at(&self) -> Option<Stamp> {
        let written = if self.version.turns >= SETTLED { self.kept_value } else { self.version.stamp };
        (written != Stamp::default()).then_some(written)
    }

    /// The same, or else a stamp of about that time.
    pub(crate) fn value_stamp(&self) -> Option<Stamp> {
        self.value_written_at().or_else(|| Some(Stamp::before_all_at(WallMs(value_ms(self.version)?))))
    }

    /// Its version, or that of the write below its new time.
    pub(crate) fn version_of_value(&self) -> Version {
        if !self.version.is_retimed() {
            return self.version;
        }
        Version::written(self.value_stamp().unwrap_or_default())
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
        let before = self.ledger.record(address).unwrap_or_default().into_owned();
        let commanded = before
            .commanded()
            .filter(|kept| kept.expiries.of_item.is_some() && !kept.expiries.are_refused())
            .cloned();
        self.remove(key, kind, name);
        // It stands right behind the write that has set the time, and not behind the increments since. So any later write wins.
        self.ledger.change(address, |item| {
            (item.version, item.expired) = (before.version.removed(cut), item.changes.get(me));
            (item.kept_time, item.unsent) = (before.kept_time, before.unsent);
            item.set_commanded(commanded);
        });
    }

    /// Gives an item that is there another time: HEXPIRE, HPERSIST. `value`: what it shows then. Increments stay on top of it.
    pub fn retime(&mut self, key: &[u8], kind: Kind, name: &[u8], value: &[u8]) {
        let (address, stamp) = (Address::item(key, kind, name), self.stamp());
        self.keep_commanded(address, kind, None);
        self.values.set(key, kind, name, value);
        let (values, has_writers) = (&*self.values, self.ledger.has_writers());
        self.ledger.change(address, |item| {
            item.note_former();
            item.retime((kind, value), stamp, values, has_writers);
            if let Some(kept) = item.counter.as_mut().and_then(|counter| counter.commanded.as_mut()) {
                kept.item.counter.get_or_insert_default();
                kept.item.retime((kind, value), stamp, values, has_writers);
            }
        });
    }
}

impl Item {
    fn retime(&mut self, (kind, value): (Kind, &[u8]), stamp: Stamp, values: &dyn Values, has_writers: bool) {
        let written = self.edited.filter(|_| self.version.is_retimed()).unwrap_or(self.version.stamp);
        self.edited = has_writers.then_some(written);
        if !self.is_written
            && (self.is_removed_by_expiry() || self.version == Version::default())
            && has_writers
        {
            self.born = if self.born == Stamp::default() { self.newest() } else { self.born };
        }
        if self.floors().is_some() {
            // Only a removal has floors, so the increments that they have spared go into the value.
            self.value = self.as_seen_by(&Item::default()).shown(kind, values);
            self.drop_floors();
        }
        self.value = self.counter.as_ref().map(|_| values.with_time_of(kind, self.value.as_deref(), value));
        // A counter that increments have made has no value of its own, so any other is later.
        let value_ms = value_ms(self.version).filter(|_| self.is_written || self.born == Stamp::default());
        self.kept_value =
            self.value_written_at().filter(|_| has_writers && value_ms.is_some()).unwrap_or_default();
        (self.version, self.is_written, self.expired) = (retimed(stamp, value_ms), true, None);
        (self.origin, self.kept_time) = (Stamp::default(), Stamp::default());
        self.changes.set(stamp.region(), stamp);
    }
}

impl Merge<'_> {
    /// Whether `removal` is by the time that an item has here too, and that time is far from due (R26).
    pub(crate) fn is_early(&self, kind: Kind, own: &Item, removal: &Item) -> bool {
        let removed = removal.time_set_at();
        let is_same = removed <= own.changes.of(removed.region()).max(self.cut());
        let time = || self.write.values.time_of(kind, &self.write.shown(kind, own)?);
        is_same && time().is_some_and(|at_ms| at_ms > self.write.now.0 + EARLY_MS)
    }

    /// Whether `other` has a change that `one` has not seen.
    pub(crate) fn has_missed(&self, one: &Item, other: &Item) -> bool {
        one.has_missed(other, self.cut())
    }
}
