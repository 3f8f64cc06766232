//! The state of one item, and how two of its states merge (R2).
//!
//! An item shows its written value, plus what regions have added to it and no write or removal has seen.

use crate::commanded::Commanded;
use crate::expired::Unsent;
use crate::forgotten::Forgotten;
use crate::lineage::WriterId;
use crate::region::ByRegion;
use crate::removed_ranges::SeenRanges;
use crate::totals::{Total, Totals};
use crate::{Kind, Region, Stamp, Values};
use std::cmp::Ordering;

/// A sum of increments. Whole numbers are kept apart, so that their sums are exact.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Amount {
    pub whole: i128,
    pub float: f64,
}

impl Amount {
    #[must_use]
    pub fn plus(self, other: Amount) -> Amount {
        Amount { whole: self.whole.wrapping_add(other.whole), float: self.float + other.float }
    }
    #[must_use]
    pub fn minus(self, other: Amount) -> Amount {
        Amount { whole: self.whole.wrapping_sub(other.whole), float: self.float - other.float }
    }
}

/// Of two states the one with the greater version counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Version {
    /// Of the last write. The default: all regions have that write, or there was none.
    pub stamp: Stamp,
    /// Removals and revivals since then. Odd: it is removed.
    pub turns: u32,
    /// The region of the last revival, so that two that revive an item at once agree on its value.
    pub reviver: Option<Region>,
}

/// The turns of a whole value that was made anew after its key had expired. Removals and revivals never come near it.
const AFTER_EXPIRY: u32 = 1 << 20;

impl Version {
    pub fn written(stamp: Stamp) -> Version {
        Version { stamp, ..Version::default() }
    }
    /// Right behind this version, and so before every later write (R10).
    pub fn removed(self, cut: Stamp) -> Version {
        let stamp = if self.stamp == Stamp::default() { cut } else { self.stamp };
        Version { stamp, turns: self.turns | 1, reviver: None }
    }
    /// Of a value that lacks what has expired. A region that has prolonged the key still has that (R14).
    pub fn written_after_expiry(stamp: Stamp) -> Version {
        Version { turns: AFTER_EXPIRY, ..Version::written(stamp) }
    }
    pub fn is_after_expiry(self) -> bool {
        self.turns == AFTER_EXPIRY
    }
    /// Right behind this removal (R14).
    pub fn revived(self, by: Region) -> Version {
        Version { stamp: self.stamp, turns: self.turns.saturating_add(1), reviver: Some(by) }
    }
    pub fn is_removed(self) -> bool {
        self.turns % 2 == 1
    }
}

#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Counter {
    pub totals: Totals,
    /// The totals as a write or a removal has seen them.
    pub seen: Totals,
    /// Of a removal by expiry: it takes nothing above these, whatever it has seen (`floors.rs`). Only slots with writers keep them.
    pub floors: Option<Box<Totals>>,
    /// Around an expiry (R41).
    pub commanded: Option<Box<Commanded>>,
}

impl Counter {
    /// For each writer that has added more than was seen: when it did so last, and how much more.
    fn unseen(&self) -> impl Iterator<Item = (Stamp, Amount)> {
        self.totals.iter().filter_map(|(region, total)| match self.taken(region, total) {
            Some(seen) if (seen.first, seen.last) >= (total.first, total.last) => None,
            Some(seen) if seen.first == total.first => Some((total.last, total.sum.minus(seen.sum))),
            _ => Some((total.last, total.sum)),
        })
    }
}

/// What a merge of two states needs.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub kind: Kind,
    pub values: &'a dyn Values,
    pub forgotten: Forgotten<'a>,
}

#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Item {
    pub version: Version,
    /// The written value. A ledger leaves it out wherever the keyspace has it: see [`Item::is_in_keyspace`].
    pub value: Option<Vec<u8>>,
    /// Whether there is a written value.
    pub is_written: bool,
    /// For a removal by expiry: the stamp of the key's expiry time that its region knew. See also [`Item::has_run_out`], and R32.
    pub expired: Option<Stamp>,
    /// The last change in each region.
    pub changes: ByRegion<Stamp>,
    pub counter: Option<Box<Counter>>,
    /// The change that has made the version, where later changes hide it. Only slots with writers keep it. See [`Item::made_at`].
    pub origin: Stamp,
    /// Of a whole value: its last change by a command or by expiry, where later ones only send it again or recall it.
    /// Of an item with a new time: the write of its value. Only slots with writers keep it.
    pub edited: Option<Stamp>,
    /// Of an expiry time: see [`Item::key_made_at`]. Of a counter: the increment that has made it, unless that follows a
    /// removal by a command or by its key's expiry. Only slots with writers keep it.
    pub born: Stamp,
    /// Of a write that has left the item's own expiry time as it was: the change that has set that time (R42). Otherwise the default.
    pub kept_time: Stamp,
    /// Of an item with a new time: see [`Item::value_written_at`]. Only slots with writers keep it.
    pub kept_value: Stamp,
    pub unsent: Option<Box<Unsent>>,
    /// Of a whole value. Only slots with writers keep it.
    pub seen_ranges: Option<Box<SeenRanges>>,
}

impl Item {
    /// An item that has no record: all regions have this value, or none.
    pub fn settled(value: Option<Vec<u8>>) -> Item {
        Item { is_written: value.is_some(), value, ..Item::default() }
    }

    /// A write with this stamp is all that is known of it.
    pub fn written(stamp: Stamp, value: Option<Vec<u8>>) -> Item {
        let mut item = Item::default();
        item.write(Version::written(stamp), value, stamp);
        item
    }
    /// The stamp of its change, if one region has changed it, and neither by increments nor by expiry.
    pub fn only_change(&self) -> Option<Stamp> {
        self.changes.only().filter(|_| {
            self.counter.is_none()
                && self.expired.is_none()
                && self.origin == Stamp::default()
                && self.edited.is_none()
                && self.born == Stamp::default()
                && self.kept_time == Stamp::default()
                && self.kept_value == Stamp::default()
                && self.unsent.is_none()
                && self.seen_ranges.is_none()
        })
    }
    /// The stamp for which it equals [`Item::written`].
    pub fn only_write(&self) -> Option<Stamp> {
        self.only_change().filter(|stamp| self.is_written && self.version == Version::written(*stamp))
    }

    /// The increments on top of the written value, summed in the order of the regions' numbers. `None`: there are none.
    pub fn added(&self) -> Option<Amount> {
        self.unseen().map(|(_, amount)| amount).reduce(Amount::plus)
    }
    fn unseen(&self) -> impl Iterator<Item = (Stamp, Amount)> {
        self.counter.iter().flat_map(|counter| counter.unseen())
    }
    pub fn is_live(&self) -> bool {
        self.is_written || self.added().is_some()
    }
    /// Whether it has increments that another state lacks.
    pub fn has_added_more_than(&self, other: &Item) -> bool {
        let theirs = other.counter.as_ref().map(|counter| &counter.totals);
        self.counter.as_ref().is_some_and(|own| own.totals.has_more_than(theirs))
    }
    /// Whether a write or a removal has taken increments here that another state still shows.
    pub fn has_seen_more_than(&self, other: &Item) -> bool {
        let theirs = other.counter.as_ref().map(|counter| &counter.seen);
        self.counter.as_ref().is_some_and(|own| own.seen.has_more_than(theirs))
    }
    /// This state without the increments that neither it nor another has seen.
    pub fn as_seen_by(&self, other: &Item) -> Item {
        let mut item = self.clone();
        if let Some(counter) = &mut item.counter {
            let mut seen = counter.seen.clone();
            if let Some(other) = &other.counter {
                seen.join(&other.seen);
            }
            counter.totals = counter.totals.up_to(&seen);
        }
        item
    }
    /// The last increment that a write or a removal has taken.
    pub fn last_seen(&self) -> Stamp {
        self.counter
            .iter()
            .flat_map(|counter| counter.seen.iter())
            .map(|(_, total)| total.last)
            .max()
            .unwrap_or_default()
    }
    /// Whether it has an earlier or a later state of this very total.
    pub fn has_total(&self, region: Region, total: Total) -> bool {
        let own = self.counter.as_ref().and_then(|own| own.totals.like(region, total));
        own.is_some_and(|own| own.first == total.first)
    }
    /// Whether a write or a removal has taken the increment with this stamp.
    pub fn has_taken(&self, stamp: Stamp) -> bool {
        let mut seen = self.counter.iter().flat_map(|counter| counter.seen.iter());
        seen.any(|(region, total)| region == stamp.region() && (total.first..=total.last).contains(&stamp))
    }
    /// Whether `other` has a change that this state has not seen.
    pub fn has_missed(&self, other: &Item, cut: Stamp) -> bool {
        other.changes.iter().any(|(region, change)| change > self.changes.of(region).max(cut))
    }
    /// Whether a merge would give another state more than marks for sending.
    pub fn has_news_for(&self, other: &Item) -> bool {
        self.version > other.version
            || self.version == other.version && self.kept_time > other.kept_time
            || self.has_added_more_than(other)
            || self.has_seen_more_than(other)
            || self.has_seen_more_ranges_than(other)
    }
    /// What the keyspace is to show of a state that has its written value.
    pub fn shown(&self, kind: Kind, values: &dyn Values) -> Option<Vec<u8>> {
        match self.added() {
            Some(added) => Some(values.sum(kind, self.value.as_deref(), added)),
            None => self.value.clone(),
        }
    }
    /// Whether the keyspace shows the written value as it is.
    pub fn is_in_keyspace(&self) -> bool {
        self.is_written && self.added().is_none()
    }
    /// The stamp of the last write or increment that the item shows.
    pub fn newest(&self) -> Stamp {
        let written = self.is_written.then_some(self.version.stamp);
        self.unseen().map(|(stamp, _)| stamp).chain(written).max().unwrap_or_default()
    }

    /// Its memory outside the record.
    pub fn outside_bytes(&self) -> usize {
        let unsent =
            self.unsent.as_ref().map_or(0, |unsent| size_of::<Unsent>() + unsent.item.outside_bytes());
        self.value.as_ref().map_or(0, Vec::len)
            + self.counter.as_ref().map_or(0, |_| size_of::<Counter>())
            + self.seen_ranges.as_ref().map_or(0, |_| size_of::<SeenRanges>())
            + self.floors().map_or(0, |_| size_of::<Totals>())
            + self.commanded().map_or(0, |kept| size_of::<Commanded>() + kept.item.outside_bytes())
            + unsent
    }

    /// A write in this region. `value`: `None` if the keyspace has it.
    pub fn write(&mut self, version: Version, value: Option<Vec<u8>>, stamp: Stamp) {
        self.kept_value = self.value_written_at().filter(|_| version.is_retimed()).unwrap_or_default();
        (self.version, self.value, self.is_written, self.expired) = (version, value, true, None);
        self.kept_time = Stamp::default();
        self.set_commanded(None);
        self.see_totals(stamp);
    }
    /// A removal in this region.
    pub fn remove(&mut self, cut: Stamp, expired: Option<Stamp>, stamp: Stamp) {
        // It stands behind the sum that another region may have written (R25).
        if self.added().is_some() {
            self.version = self.version_of_sum();
        }
        // Ranges have made a removed string anew, which another region may have turned into a write (R22).
        if expired.is_none() {
            self.write_if_made_of_ranges(Region::new(Region::COUNT - 1).expect("the last"));
        }
        if self.version.is_removed() && self.is_written {
            self.version = self.version.revived(stamp.region());
        }
        (self.version, self.value, self.is_written) = (self.version.removed(cut), None, false);
        (self.expired, self.kept_time) = (expired, Stamp::default());
        if expired.is_none() || self.commanded().is_some_and(|kept| kept.expiries.are_refused()) {
            self.set_commanded(None);
        }
        self.see_totals(stamp);
    }
    /// Marks the state as a change of this region, so that it is sent again.
    pub fn repeat(&mut self, stamp: Stamp) {
        (self.origin, self.edited) = (self.made_at(), Some(self.edited_at()));
        self.note_change(stamp);
    }
    /// A merge in this region has given a removal a new version. With the former origin a full resync would take it for one that its sender has.
    pub fn note_new_removal(&mut self, stamp: Stamp) {
        self.changes.set(stamp.region(), stamp);
        self.origin = Stamp::default();
    }
    /// A change in this region that leaves the version, and so whether the item [`Item::has_run_out`].
    fn note_change(&mut self, stamp: Stamp) {
        if self.has_run_out() && self.expired.is_some_and(|own| own.region() == stamp.region()) {
            self.expired = Some(stamp);
        }
        self.changes.set(stamp.region(), stamp);
    }
    /// Its last change by a command or by expiry.
    pub fn edited_at(&self) -> Stamp {
        self.edited.unwrap_or_else(|| self.changes.greatest())
    }
    /// Whether its counter has totals of writers.
    pub fn has_writers(&self) -> bool {
        let mut totals =
            self.counter.iter().flat_map(|counter| counter.totals.iter().chain(counter.seen.iter()));
        totals.any(|(_, total)| total.writer != WriterId::default())
    }
    /// The change that has made the version. That of a write is in the version, that of a removal is not.
    pub fn made_at(&self) -> Stamp {
        match self.origin {
            origin if origin != Stamp::default() => origin,
            _ if self.version.is_removed() => self.changes.greatest(),
            _ => self.version.stamp,
        }
    }
    /// The version with which the sum of all that it has is written (R25). It is right above its changes, so any other write wins.
    pub fn version_of_sum(&self) -> Version {
        match self.changes.greatest() {
            // The version of a time also says how old the value is, and a sum makes that no younger (R21).
            _ if self.version.is_retimed() && self.has_writers() => {
                Version { reviver: Region::new(Region::COUNT - 1), ..self.version }
            }
            last if last > self.version.stamp => Version::written(last),
            _ if self.version.is_removed() => {
                Version { turns: self.version.turns.saturating_add(1), ..self.version }
            }
            _ => Version { reviver: Region::new(Region::COUNT - 1), ..self.version },
        }
    }
    fn see_totals(&mut self, stamp: Stamp) {
        if let Some(counter) = &mut self.counter {
            (counter.seen, counter.floors) = (counter.totals.clone(), None);
        }
        self.changes.set(stamp.region(), stamp);
        (self.origin, self.edited, self.born) = (Stamp::default(), None, Stamp::default());
    }
    /// An increment in this region.
    pub fn add(&mut self, amount: Amount, stamp: Stamp, writer: WriterId) {
        if writer != WriterId::default() && self.version.is_removed() {
            self.origin = self.made_at();
        }
        let totals = &mut self.counter.get_or_insert_default().totals;
        let total = match totals.of(stamp.region(), writer) {
            Some(total) => Total { last: stamp, sum: total.sum.plus(amount), ..total },
            None => Total { writer, first: stamp, last: stamp, sum: amount },
        };
        totals.set(stamp.region(), total);
        self.edited = self.edited.filter(|_| self.version.is_retimed());
        self.note_change(stamp);
    }

    /// Takes the version of another state with its value, if that is greater.
    pub fn merge_version(&mut self, other: &Item) {
        let has_removal = self.version.max(other.version).is_removed();
        let keeps_origin = [&*self, other]
            .iter()
            .any(|item| item.origin != Stamp::default() || has_removal && item.has_writers());
        let command = self.command_beside_expiry(other).filter(|_| keeps_origin);
        if keeps_origin {
            self.origin = match other.version.cmp(&self.version) {
                Ordering::Less => self.made_at(),
                Ordering::Equal => self.made_at().max(other.made_at()),
                Ordering::Greater => other.made_at(),
            };
        }
        self.join_seen_ranges(other);
        if other.version > self.version {
            // R33
            let is_final = self.is_removed_by_command()
                && !self.is_written
                && other.version.is_removed()
                && other.version.is_of_same_write(self.version)
                // An expiry whose cut has passed the command is that of a later value.
                && self.made_at() > other.version.stamp;
            let expired = other.expired.filter(|_| !is_final);
            (self.version, self.is_written, self.expired) = (other.version, other.is_written, expired);
            self.value.clone_from(&other.value);
            (self.born, self.kept_time, self.kept_value) = (other.born, other.kept_time, other.kept_value);
            self.drop_floors();
        } else if other.version == self.version {
            // A removal by a command cannot be refused.
            self.expired = self.expired.zip(other.expired).map(|(own, other)| own.max(other));
            self.kept_time = self.kept_time.max(other.kept_time);
            self.kept_value = self.kept_value.max(other.kept_value);
        }
        self.set_command(command);
        if !self.is_removed_by_expiry() {
            self.drop_floors();
        } else if other.version == self.version {
            self.lower_floors(other.floors());
        }
    }

    /// Takes the increments of another state, also those that a write or a removal has seen there.
    pub fn join_totals(&mut self, other: &Item) {
        if let Some(other) = &other.counter {
            self.counter.get_or_insert_default().totals.join(&other.totals);
        }
    }

    pub fn merge(&mut self, other: &Item) {
        self.merge_version(other);
        self.edited = self.edited.or(other.edited).map(|_| self.edited_at().max(other.edited_at()));
        self.changes.join(&other.changes);
        self.join_counter(other);
    }

    pub fn join_counter(&mut self, other: &Item) {
        if let Some(other) = &other.counter {
            let own = self.counter.get_or_insert_default();
            own.totals.join(&other.totals);
            own.seen.join(&other.seen);
        }
    }
}
