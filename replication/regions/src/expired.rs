//! What expires before all regions have it stays in its record, for a region that has prolonged the key meanwhile (R38).
//!
//! That region merges the kept state as if it had arrived in time, and then refuses the expiry (R14). Other regions pass it on.
//! A key that a region has made since the expiry is another key, and gets nothing of the expired one.

use crate::address::{Address, OwnedAddress, Part};
use crate::commanded::Expiry;
use crate::evicted::removal_of;
use crate::forgotten::Forgotten;
use crate::item::{Context, Item, Version};
use crate::receive::Merge;
use crate::timed::value_ms;
use crate::{Kind, Stamp, Write};
use proto::WallMs;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// Of a value that is kept beside a later one. A batch has no room for two of the longest strings.
const REPLACED_BYTES_MAX: usize = 64 << 20;

/// An item as it was before it expired. Only slots with writers keep it.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Unsent {
    /// Its expiry time, with the region that has removed it. Of a counter that has expired again and again: the first time.
    pub at: Stamp,
    /// The [`Item::expired`] of its key's expiry. `None`: the item's own time has come.
    pub key_time: Option<Stamp>,
    /// The last change that has expired. A region whose cut has passed it needs none of this.
    pub last: Stamp,
    /// It has its written value.
    pub item: Item,
}

impl Unsent {
    pub fn is_news(&self, cut: Stamp) -> bool {
        self.last > cut
    }
    fn bytes(&self) -> usize {
        self.item.value.as_ref().map_or(0, Vec::len)
    }

    /// Merges a later write of a counter. Once that is merged with the removal, it seems to have seen the increments that have expired.
    fn with(mut self: Box<Unsent>, state: &Item, context: Context<'_>) -> Box<Unsent> {
        let is_later = state.version.is_revived() || value_ms(state.version) > value_ms(self.item.version);
        if self.item.counter.is_some() && is_later && !state.version.is_removed() {
            self.merge_state(state, context);
        }
        self
    }

    /// Whether only increments and new times have changed its item since. `state`: that item.
    fn is_continued_by(&self, state: &Item) -> bool {
        state.is_removed_by_expiry()
            || state.version <= self.item.version
            || state.version.is_retimed() && value_ms(state.version) <= value_ms(self.item.version)
    }

    fn merge_state(&mut self, state: &Item, context: Context<'_>) {
        if self.item.is_only_increments() && !state.is_only_increments() {
            self.item = self.item.beside(state).into_owned();
        }
        let state =
            if self.item.is_only_increments() { Cow::Borrowed(state) } else { state.beside(&self.item) };
        let state = &*state;
        let both = self.item.value.as_ref().zip(state.value.as_ref());
        let union = both.and_then(|(own, other)| context.values.union(context.kind, own, other));
        self.item.join(state, context);
        if union.is_some() {
            self.item.value = union;
        }
    }

    fn add_increments(&mut self, later: &Item, forgotten: Forgotten<'_>) {
        if self.item.is_only_increments() {
            self.item.join_counter(&later.seen_if_forgotten(forgotten));
        } else {
            self.item.join_totals_behind(later, forgotten);
        }
        self.item.changes.join(&later.changes);
    }

    fn add_write(&mut self, write: &Item, context: Context<'_>) {
        self.merge_state(write, context);
        self.last = self.last.max(write.changes.greatest());
    }

    /// Whether its region has made another key since, which has expired in a second region as `later`. Only that one may be prolonged.
    fn is_given_up_for(&self, later: &Unsent) -> bool {
        let region = self.at.region();
        self.item.counter.is_none()
            && later.item.counter.is_none()
            && later.at.region() != region
            && later.key_time.is_some_and(|known| known.region() == region && known > self.at)
    }

    fn merge(&mut self, other: &Unsent, context: Context<'_>) {
        let forgotten = context.forgotten;
        if self.is_given_up_for(other) {
            *self = other.clone();
            return;
        } else if other.is_given_up_for(self) {
            return;
        }
        if is_made_anew(&other.item, &self.item, forgotten.cut) {
            self.add_increments(&other.item, forgotten);
        } else if is_made_anew(&self.item, &other.item, forgotten.cut) {
            let later = std::mem::replace(&mut self.item, other.item.clone());
            self.add_increments(&later, forgotten);
        } else {
            self.merge_state(&other.item, context);
        }
        self.last = self.last.max(other.last);
        if other.at > self.at {
            (self.at, self.key_time) = (other.at, other.key_time);
        }
    }
}

/// Whether increments have made an item after `former` had run out. It lacks the value of that.
fn is_made_anew(item: &Item, former: &Item, cut: Stamp) -> bool {
    let is_same_item = former.born <= cut || item.has_taken(former.born);
    item.born > former.born && is_same_item && former.version.is_retimed() && item.born > cut
}

impl Item {
    /// Whether it has no written value and no removal. A full resync reduces an expired counter of a restored region to that.
    pub(crate) fn is_only_increments(&self) -> bool {
        self.version == Version::default() && !self.is_written
    }

    /// Whether one region has written both, and this one later. Neither is a counter.
    fn is_next_write_of(&self, earlier: &Item) -> bool {
        self.counter.is_none()
            && earlier.counter.is_none()
            && self.version.reviver.is_none()
            && self.version.stamp.region() == earlier.version.stamp.region()
            && self.version > earlier.version
    }

    /// Whether it has an increment from this time or later that `other` lacks.
    fn has_added_since(&self, time: WallMs, other: &Item) -> bool {
        let Some(counter) = &self.counter else { return false };
        let mut later = counter.totals.clone();
        later.retain(|_, total| total.last.time() >= time);
        later.has_more_than(other.counter.as_ref().map(|counter| &counter.totals))
    }

    /// Its totals, of which only those that may be forgotten count as seen.
    fn seen_if_forgotten(&self, forgotten: Forgotten<'_>) -> Item {
        let mut counter = self.counter.clone();
        if let Some(counter) = &mut counter {
            counter.seen.retain(|region, total| forgotten.covers(region, total));
        }
        Item { counter, ..Item::default() }
    }

    /// An expired state as it is merged with `other`. Increments alone take nothing away: their `seen` only tells what the value of
    /// `other` holds if that has forgotten a total.
    pub(crate) fn beside(&self, other: &Item) -> Cow<'_, Item> {
        if !self.is_only_increments() {
            return Cow::Borrowed(self);
        }
        let mut item = self.clone();
        if let Some(counter) = &mut item.counter {
            counter.seen.retain(|region, total| !other.has_total(region, total));
        }
        Cow::Owned(item)
    }

    /// Drops the kept state if all regions have had it, if the item is back with all of it or is deleted, or if it is too large beside a later value.
    pub(crate) fn drop_needless_unsent(&mut self, cut: Stamp) {
        let Some(unsent) = &self.unsent else { return };
        let is_back = unsent.item.version == self.version && !self.has_seen_more_than(&unsent.item);
        let is_deleted = self.is_removed_by_command() && !self.is_live();
        if !unsent.is_news(cut)
            || is_back
            || is_deleted
            || self.is_written && unsent.bytes() > REPLACED_BYTES_MAX
        {
            self.unsent = None;
        }
    }
}

#[doc(hidden)]
impl Write<'_> {
    /// Before [`Write::expire`], while the keyspace still has the key. Returns the bytes of the values that it keeps.
    pub fn keep_unsent(&mut self, key: &[u8]) -> usize {
        let Some(kind) = self.values.kind(key).filter(|kind| !self.values.has_home(*kind)) else { return 0 };
        let live = Vec::from_iter(self.ledger.live_items(key, kind).map(|(own, _)| OwnedAddress::new(own)));
        let (key_time, mut bytes) = (self.time_of_expiry(key), 0);
        let due = self.values.expiry(key).map_or(self.now, WallMs);
        for address in live {
            bytes += self.keep_commanded(address.get(), kind, Some(Expiry::OfKey { known: key_time, due }));
            bytes += self.keep_state(address.get(), kind, Some(key_time));
        }
        bytes
    }

    /// The same before [`Write::expire_item`].
    pub fn keep_unsent_item(&mut self, key: &[u8], kind: Kind, name: &[u8]) -> usize {
        let address = Address::item(key, kind, name);
        self.keep_commanded(address, kind, Some(Expiry::OfItem)) + self.keep_state(address, kind, None)
    }

    fn keep_state(&mut self, address: Address<'_>, kind: Kind, key_time: Option<Stamp>) -> usize {
        let cut = self.ledger.cut();
        let is_unsettled = self.ledger.record(address).is_some_and(|own| own.changes.greatest() > cut);
        if !is_unsettled || !self.ledger.has_writers() {
            return 0;
        }
        let mut item = self.ledger.state(address, self.values);
        item.drop_needless_unsent(cut);
        // Another region that has written it for two keys keeps what has expired of the first.
        let is_of_other = item.version.stamp.region() != self.me;
        let earlier =
            item.unsent.take().filter(|earlier| !is_of_other || !item.is_next_write_of(&earlier.item));
        item.set_commanded(None);
        // Ranges have records of their own (R22).
        if item.version.is_removed() {
            (item.value, item.is_written) = (None, false);
        }
        if !item.is_live() {
            return 0;
        }
        let due_ms = match key_time {
            Some(_) => self.values.expiry(address.key),
            None => self.shown(kind, &item).and_then(|value| self.values.time_of(kind, &value)),
        };
        let at = Stamp::default().next(self.me, due_ms.map_or(self.now, WallMs));
        let mut unsent = Box::new(Unsent { at, key_time, last: item.changes.greatest(), item });
        let forgotten = self.ledger.forgotten_at(cut);
        match earlier {
            // The increments add to all that has expired before.
            Some(mut earlier) if earlier.is_continued_by(&unsent.item) => {
                earlier.add_increments(&unsent.item, forgotten);
                earlier.last = unsent.last;
                // A later time has brought it back in between.
                if unsent.item.is_written && unsent.item.born == Stamp::default() {
                    earlier.at = at;
                }
                unsent = earlier;
            }
            Some(earlier) => unsent.merge(&earlier, Context { kind, values: self.values, forgotten }),
            None => {}
        }
        let bytes = unsent.bytes();
        self.ledger.change(address, |own| own.unsent = Some(unsent));
        bytes
    }
}

impl Merge<'_> {
    /// Before two states are merged: gives `own` what has expired in `other` if this region has prolonged it. Returns what is to be kept.
    #[cold]
    pub(crate) fn take_unsent(
        &mut self,
        address: Address<'_>,
        kind: Kind,
        own: &mut Item,
        other: &Item,
    ) -> Option<Box<Unsent>> {
        own.drop_needless_unsent(self.cut());
        let (kept, sent) = (own.unsent.take(), self.unsent_of(other));
        let is_removed = other.is_removed_by_command() && !other.is_live();
        let Some(unsent) =
            sent.filter(|unsent| !is_removed && self.wants(address.key, kind, own, (other, unsent)))
        else {
            return self.join_unsent(kind, (own, kept), (other, sent));
        };
        // A full resync has brought only the removal. A merge takes no value that has no stamp.
        if own.is_only_increments() && unsent.item.version == Version::default() {
            (own.value, own.is_written) = (unsent.item.value.clone(), unsent.item.is_written);
        }
        // A restored region may have totals on top of its old value that are in the sum here.
        if own.is_written || unsent.item.is_removed_by_expiry() {
            own.see_forgotten(other, self.forgotten());
        }
        // The counter had expired before, and what that expiry has taken comes back too.
        if unsent.item.is_removed_by_expiry() {
            own.join_totals_behind(&unsent.item, self.forgotten());
        }
        let own_value = own.value.clone().filter(|_| self.has_missed(own, &unsent.item));
        let expired = unsent.item.beside(own);
        *own = self.merge_states(address, kind, std::mem::take(own), &expired);
        // What has expired may have got a later value since (R21). No revival then tells of it.
        if own.version == unsent.item.version && own.version > other.version {
            own.changes.set(self.write.me, self.write.stamp());
        }
        if own.counter.is_none() {
            let more = own_value.iter().chain(unsent.item.value.iter().filter(|_| own_value.is_some()));
            // The region of the later time has lost nothing to the expiry, so its write is not one that lacks something.
            let is_own_write = unsent.item.version.stamp.region() == other.version.stamp.region();
            let is_replaced = other.is_written
                && other.version.stamp > own.version.stamp
                && (own_value.is_none() || is_own_write);
            if !is_replaced || !self.has_had_former_key(address.key, other) {
                self.unite(kind, own, other, more.chain(&other.value));
            }
        } else if other.is_removed_by_expiry()
            && other.version < own.version
            && !own.version.is_removed()
            && other.has_seen_more_than(own)
        {
            // An expiry below this region's write is not refused, and would take the increments on top of that.
            let version = own.version.removed(self.write.ledger.cut()).revived(self.write.me);
            self.write_what_is_taken(kind, own, other, version);
        }
        // The region that has set the time has the last word, unless it may have lost the key, or the key has expired by that time too.
        let lives_on = !other.is_removed_by_expiry() || self.has_prolonged(address.key, other);
        if self.has_set_time(address.key) && !self.write.ledger.is_pending() && lives_on
            || unsent.key_time.is_none()
        {
            kept
        } else {
            self.join_unsent(kind, (own, kept), (other, sent))
        }
    }

    /// Takes the items out of the ledger whose expiry has come before this region had its later time back. They are to be merged again,
    /// together with the `records` that bring the time.
    #[cold]
    pub(crate) fn take_back_expiries(
        &mut self,
        key: &[u8],
        records: &[(Address<'_>, &Item)],
    ) -> Vec<(OwnedAddress, Item)> {
        let kind = records.iter().find_map(|(address, _)| match address.part {
            Part::Item(kind @ Kind::Collection(_)) => Some(kind),
            _ => None,
        });
        let Some(kind) = kind else { return Vec::new() };
        let sent = BTreeSet::from_iter(records.iter().map(|(address, _)| *address));
        let mut expired = Vec::new();
        for (address, item) in self.write.ledger.items(key, kind) {
            if item.unsent.is_some()
                && !item.is_live()
                && self.has_prolonged(key, &item)
                && !sent.contains(&address)
            {
                expired.push((OwnedAddress::new(address), item.into_owned()));
            }
        }
        for (address, _) in &expired {
            self.write.ledger.change(address.get(), |own| *own = Item::default());
        }
        expired
    }

    /// What a region passes on that has not prolonged an item. Each state comes with what has expired of it.
    fn join_unsent(
        &self,
        kind: Kind,
        (own, mut kept): (&Item, Option<Box<Unsent>>),
        (other, sent): (&Item, Option<&Unsent>),
    ) -> Option<Box<Unsent>> {
        let context = self.context(kind);
        if let Some(kept) = kept.as_mut().filter(|_| other.counter.is_none() && self.takes_unseen(own, other))
        {
            kept.add_write(other, context);
        }
        let Some(mut all) = sent.cloned().map(Box::new) else {
            return Some(kept.filter(|kept| !self.replaces(other, &kept.item))?.with(other, context));
        };
        if self.takes_unseen(other, own) && (kept.is_none() || own.counter.is_none()) {
            all.add_write(own, context);
        }
        let all = all.with(own, context);
        let Some(kept) = kept else { return Some(all) };
        let mut kept = kept.with(other, context);
        kept.merge(&all, context);
        Some(kept)
    }

    /// Whether a region has written an item again that has expired elsewhere. It had that item, and has kept nothing of an expiry.
    fn replaces(&self, write: &Item, expired: &Item) -> bool {
        write.is_written
            && write.version.turns == 0
            && write.version > expired.version
            && write.counter.is_none()
            && expired.counter.is_none()
            && !self.has_missed(write, expired)
    }

    /// Whether the state that has expired hides a write which it has not seen.
    fn takes_unseen(&self, expired: &Item, write: &Item) -> bool {
        write.is_written
            && !write.version.is_removed()
            && write.version < expired.version
            && !expired.version.is_retimed()
            && self.has_missed(expired, write)
    }

    /// Gives a sketch the elements of some others. One that was made anew lacks what had expired, so it must not win as it is.
    fn unite<'v>(
        &mut self,
        kind: Kind,
        own: &mut Item,
        other: &Item,
        values: impl Iterator<Item = &'v Vec<u8>>,
    ) {
        let Some(mut all) = own.value.clone() else { return };
        for value in values {
            let Some(union) = self.write.values.union(kind, &all, value) else { return };
            all = union;
        }
        let winner = if other.is_written && other.version > own.version { other } else { &*own };
        let lacks_some =
            |value: &Vec<u8>| self.write.values.union(kind, value, &all).is_some_and(|union| union != *value);
        if winner.value.as_ref().is_some_and(lacks_some) {
            let stamp = self.write.stamp();
            own.write(Version::written(stamp), Some(all), stamp);
        }
    }

    /// Whether this region has prolonged the same key or item that has expired elsewhere.
    pub(crate) fn wants(
        &self,
        key: &[u8],
        kind: Kind,
        own: &Item,
        (other, unsent): (&Item, &Unsent),
    ) -> bool {
        let due = unsent.at.time();
        // A counter may have got increments since its first expiry. A write or a sum from before them replaces none.
        let is_later = |at_ms| at_ms >= due.0 && !unsent.item.has_added_since(WallMs(at_ms), own);
        // Nor does a sum, or a write below the removal: a restored region's clock may be behind.
        let is_replaced = own.is_written
            && !own.version.is_revived()
            && (own.version >= other.version || !other.version.is_removed())
            && !own.is_sum()
            && value_ms(own.version).is_some_and(is_later);
        let is_gone = match self.write.values.kind(key) {
            Some(own) => own != kind,
            None => {
                self.write.ledger.record(removal_of(key, kind)).is_some_and(|own| own.is_removed_by_command())
            }
        };
        // A third region has sent a write again that is settled here.
        let write = unsent.item.version.stamp;
        let is_had =
            own.is_written && write <= self.write.ledger.cut() && unsent.last.region() != write.region();
        let is_needless = if unsent.item.counter.is_some() { is_replaced } else { is_had };
        if is_gone || is_needless {
            return false;
        }
        let Some(known) = unsent.key_time else {
            return own.born.time() < due
                && own.version <= unsent.item.version
                && self.is_early(kind, own, &unsent.item);
        };
        let is_refused =
            |known| self.refuses_expiry(key, known) || self.stands_in(key, (own, &unsent.item), known);
        // A removal takes the increments of all expiries that it was merged with, so its revival needs them all.
        let of_removal = other
            .expired
            .filter(|_| other.is_removed_by_expiry() && other.counter.is_some() && !other.has_run_out());
        (own.is_revived_counter() || !self.is_made_since(key, known, due))
            && (unsent.item.counter.is_some() || !self.is_made_after_own_time(key, known))
            && !self.has_expired_here(key, kind, own)
            && (is_refused(known) || of_removal.is_some_and(is_refused))
    }
}
