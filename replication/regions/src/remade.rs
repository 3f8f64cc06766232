//! A key that a region makes after an expiry time is another key than the one that had this time (R39).
//!
//! The record of a key's expiry time says when the key here was made. The new key gets neither the old time nor the old items.

use crate::address::{Address, Part};
use crate::evicted::removal_of;
use crate::item::{Item, Version};
use crate::ledger::decode_expiry;
use crate::ranges::time_of;
use crate::receive::Merge;
use crate::resync::Resync;
use crate::{Cause, Kind, Region, RegionLedger, Stamp, Values, Write};
use proto::WallMs;

/// Before all stamps, and not the default.
pub(crate) const LONG_AGO: Stamp = Stamp::from_bits(1);

impl Item {
    /// Of an expiry time: when its key was made, if that may be after another region's expiry.
    pub(crate) fn key_made_at(&self) -> Stamp {
        if self.born == Stamp::default() && self.version.is_removed() { self.made_at() } else { self.born }
    }
    /// Below the cut it is left out where that makes the record short. A new writer may repeat an expiry that the cut had passed.
    pub(crate) fn set_key_made_at(&mut self, stamp: Stamp, cut: Stamp) {
        let cut = if self.changes.only().is_some() { cut } else { Stamp::default() };
        self.born = Stamp::default();
        if stamp.max(cut) != self.key_made_at().max(cut) {
            self.born = stamp.max(LONG_AGO);
        }
    }

    /// Of an expiry time: whether the region that has set it, or has made its key, has made another key at `made_at`.
    fn is_of_key_before(&self, made_at: Stamp) -> bool {
        let set_at = match self.version {
            version if version.is_removed() => self.key_made_at(),
            _ if self.is_lifted() => self.origin,
            version => version.stamp,
        };
        set_at > LONG_AGO && set_at.region() == made_at.region() && set_at < made_at
    }

    /// Of an expiry time: whether it has passed, and had when a key was made. A slot's stamps may be ahead of its clock, so they count too.
    fn has_passed_at(&self, made_at: Stamp, now: WallMs) -> bool {
        let at_ms = decode_expiry(self.value.as_deref());
        self.version.stamp < made_at && at_ms.is_some_and(|at_ms| at_ms <= made_at.time().0.min(now.0))
    }
}

impl Write<'_> {
    /// When a key was made that has expired here, and is about to come back from a region that has prolonged it.
    pub(crate) fn prolonged_key_made_at(&self, key: &[u8], kind: Kind) -> Option<Stamp> {
        let time = self.ledger.record(Address::expiry(key)).filter(|time| time.is_written)?;
        let removal = self.ledger.record(removal_of(key, kind))?;
        let known =
            removal.expired.filter(|_| removal.is_removed_by_expiry() && self.ledger.has_writers())?;
        let is_ahead = decode_expiry(time.value.as_deref()).is_none_or(|at_ms| at_ms > self.now.0);
        // Only a restored region lets a key expire after it has set a later time.
        let (set_at, expired_at) = (time.version.stamp, removal.made_at());
        let is_awaited = set_at.region() != self.me || expired_at.region() == self.me && expired_at > set_at;
        (is_ahead && set_at > known && is_awaited).then(|| time.key_made_at())
    }
}

impl RegionLedger {
    /// Before a full resync, which would put this slot's changes of a key that is due onto the sender's new key.
    /// Returns whether anything has expired.
    pub(crate) fn expire_before(
        &mut self,
        resync: &Resync,
        values: &mut dyn Values,
        me: Region,
        now: WallMs,
    ) -> bool {
        let clock = self.progress.clock();
        let mut records = Vec::from_iter(resync.records.iter().map(|(address, item)| (address.get(), item)));
        records.retain(|(address, _)| !self.is_settled(address.key));
        records.sort_by_key(|(address, _)| address.key);
        let mut merge = Merge::new(self.write(values, me, now), Stamp::default());
        for of_key in records.chunk_by(|a, b| a.0.key == b.0.key) {
            let key = of_key[0].0.key;
            merge.write.values.begin_merge(key);
            merge.expire_what_is_made_anew(key, of_key);
            merge.write.values.end_merge(key, Cause::Expired);
        }
        self.progress.clock() > clock
    }
}

impl Merge<'_> {
    /// Before the records of a key are merged.
    #[inline]
    pub(crate) fn expire_what_is_made_anew(&mut self, key: &[u8], records: &[(Address<'_>, &Item)]) {
        self.expire_if_made_since(key, records);
        for (address, item) in records {
            if let Part::Item(kind) = address.part {
                self.expire_item_if_due(*address, kind, item);
            }
        }
    }

    /// Removes a key that is due here, if the sender of its records has made it anew since.
    #[inline]
    fn expire_if_made_since(&mut self, key: &[u8], records: &[(Address<'_>, &Item)]) {
        let is_making = |(address, item): &&(Address<'_>, &Item)| {
            address.part == Part::Expiry && item.key_made_at() > LONG_AGO
        };
        let Some((address, sent)) = records.iter().find(is_making) else { return };
        let Write { ledger, values, now, .. } = &self.write;
        let (made_at, written) =
            (sent.key_made_at(), ledger.record(*address).unwrap_or_default().version.stamp);
        let is_due = values.expiry(key).is_some_and(|at_ms| at_ms <= made_at.time().0.min(now.0));
        let has_removal = || records.iter().any(|(_, item)| item.is_removed_by_expiry());
        if is_due
            && written < made_at
            && ledger.has_writers()
            && (ledger.is_pending() || !ledger.is_settled(key) || !has_removal())
        {
            self.write.keep_unsent(key);
            self.write.expire(key);
        }
    }

    /// The same for an item with a time of its own, which has run out at the sender.
    #[inline]
    fn expire_item_if_due(&mut self, address: Address<'_>, kind: Kind, sent: &Item) {
        if !sent.has_run_out() && sent.born == Stamp::default() || !matches!(kind, Kind::Collection(_)) {
            return;
        }
        let own = self.write.ledger.state(address, self.write.values);
        let time = self.write.shown(kind, &own).and_then(|value| self.write.values.time_of(kind, &value));
        let latest = if sent.has_run_out() { self.write.now } else { self.write.now.min(sent.born.time()) };
        if time.is_some_and(|at_ms| at_ms <= latest.0)
            && (self.has_missed(sent, &own) || own.added().is_some())
            && self.write.ledger.has_writers()
        {
            self.write.keep_unsent_item(address.key, kind, address.name);
            self.write.expire_item(address.key, kind, address.name);
        }
    }

    /// `was_here`: the key, before its other records were merged. `own_ms`: its expiry time then.
    pub(crate) fn merge_expiry(
        &mut self,
        key: &[u8],
        (sent, records): (&Item, &[(Address<'_>, &Item)]),
        was_here: bool,
        own_ms: Option<i64>,
    ) {
        let (address, cut, now) = (Address::expiry(key), self.write.ledger.cut(), self.write.now);
        let mut own = self.write.ledger.record(address).unwrap_or_default().into_owned();
        // A key that is due is as good as gone.
        let lives = was_here && own_ms.is_none_or(|at_ms| at_ms > now.0.min(sent.key_made_at().time().0));
        // Both keys are one if the sender's has lived when this one was made.
        let since = if own.key_made_at() > LONG_AGO { now.min(own.key_made_at().time()) } else { now };
        let is_ahead =
            sent.is_written && decode_expiry(sent.value.as_deref()).is_none_or(|at_ms| at_ms > since.0);
        let sent_made_at = sent.key_made_at();
        // All regions had the key here, and its time had not come when the sender made another.
        let is_settled_before = own.version == Version::default()
            && sent_made_at > self.cut()
            && own_ms.is_none_or(|at_ms| at_ms > sent_made_at.time().0);
        // The key here has expired at the sender, by a later time than it has here.
        let own_at = own.version.stamp.max(own.key_made_at());
        let has_ended = key_times(records.iter().map(|(_, item)| *item))
            .any(|known| known != known.closed() && own_at < known && known < sent_made_at);
        let is_former = (is_settled_before || has_ended)
            && !self.may_have_missed_time(key, records, sent_made_at.region());
        let made_at = match (lives, is_ahead) {
            (true, _) if is_former || own.is_of_key_before(sent_made_at) => sent_made_at,
            _ if sent.is_of_key_before(own.key_made_at()) => own.key_made_at(),
            (false, _) => sent_made_at,
            (true, false) => own.key_made_at(),
            // The sender does not say when the key was made once its cut has passed that.
            (true, true) if own.key_made_at() <= self.senders_cut => own.key_made_at(),
            (true, true) => own.key_made_at().min(sent.key_made_at()),
        };
        own.merge(sent);
        if self.write.ledger.has_writers() {
            if own.is_written && own.has_passed_at(made_at, now) {
                own.remove(cut, None, self.write.stamp());
            }
            own.set_key_made_at(made_at, cut);
        }
        self.write.ledger.change(address, |record| *record = own);
    }

    /// Whether a key may have expired in a restored region, by a time that all regions have replaced.
    fn may_have_missed_time(&self, key: &[u8], records: &[(Address<'_>, &Item)], region: Region) -> bool {
        let Write { ledger, values, me, .. } = &self.write;
        let removal = values.kind(key).and_then(|kind| ledger.record(removal_of(key, kind)));
        let states = records.iter().map(|(_, item)| *item).chain(removal.as_deref());
        region == *me
            || ledger.progress.has_pending_writer(region)
                && key_times(states).any(|known| known <= self.cut())
    }

    /// Whether the region that has set the time `known` has made the key here afterwards.
    pub(crate) fn is_made_after_own_time(&self, key: &[u8], known: Stamp) -> bool {
        let made_at = self.key_made_at(key);
        made_at > known && made_at.region() == known.region() && known != known.closed()
    }

    /// Whether the key here was made after an expiry time had come. `known`: the stamp of that time.
    pub(crate) fn is_made_since(&self, key: &[u8], known: Stamp, due: WallMs) -> bool {
        let made_at = self.key_made_at(key);
        made_at > known && made_at.time() >= due
    }

    /// Whether another region has made the key here after the time of this expiry was set.
    pub(crate) fn is_made_elsewhere_since(&self, key: &[u8], expiry: &Item) -> bool {
        let made_at = self.key_made_at(key);
        Some(made_at) > expiry.expired && made_at.region() != self.write.me
    }

    /// Whether a removal is by a time that had come when the key here was made.
    pub(crate) fn is_of_former_key(&self, key: &[u8], removal: &Item) -> bool {
        let Some(unsent) = removal.unsent.as_ref().filter(|_| removal.is_removed_by_expiry()) else {
            return false;
        };
        // A string of ranges alone keeps nothing at its expiry, so what it has may be of an earlier one.
        let is_of_removal = removal.counter.is_some() || removal.expired < Some(self.key_made_at(key));
        is_of_removal && unsent.key_time.is_some_and(|known| self.is_made_since(key, known, unsent.at.time()))
    }

    /// Whether a removal by expiry takes nothing that was written to the present key.
    pub(crate) fn takes_only_of_former_key(
        &self,
        key: &[u8],
        kind: Kind,
        own: &Item,
        removal: &Item,
    ) -> bool {
        let (made_at, known) = (self.key_made_at(key), removal.expired.unwrap_or_default());
        let takes_old = || own.as_seen_by(removal).newest() < made_at;
        // An item without a version may be of the present key once the cut has passed its making.
        let has_age = own.version != Version::default() || made_at > self.write.ledger.cut();
        // Ranges have made the string. They stand on top of an earlier removal (R22), and a later one takes them.
        if own.version == Version::default() && self.write.ledger.has_ranges(key, kind) {
            if made_at > time_of(removal) {
                return true;
            } else if has_age && made_at.region() == self.write.me {
                return false;
            }
        }
        // A whole value from before its key was made has been removed in between, whichever time that key has had.
        let is_whole = matches!(kind, Kind::Whole(_)) && own.counter.is_none() && own.version.turns == 0;
        if is_whole && removal.version.turns > 1 && has_age && takes_old() {
            return true;
        }
        if self.has_expired_here(key, kind, own) {
            return takes_old();
        }
        let is_made_since = match &removal.unsent {
            Some(unsent) => self.is_made_since(key, known, unsent.at.time()),
            None => made_at > known && (has_age || self.has_cleared_by_expiry(key, kind)),
        };
        is_made_since && takes_old() && !own.is_revived_counter()
    }

    pub(crate) fn has_cleared_by_expiry(&self, key: &[u8], kind: Kind) -> bool {
        let clear = self.write.ledger.record(Address::clear(key, kind));
        clear.is_some_and(|clear| clear.is_removed_by_expiry() && clear.changes.get(self.write.me).is_some())
    }

    /// Whether a counter has expired here too. A sum of this region lacks what has expired, and could win against that of a region which
    /// still has it. A clear that this region has refused does not count.
    pub(crate) fn has_expired_here(&self, key: &[u8], kind: Kind, own: &Item) -> bool {
        let Some(counter) = own.counter.as_ref().filter(|_| own.is_removed_by_expiry()) else { return false };
        let Some(clear) = self.write.ledger.record(Address::clear(key, kind)) else { return true };
        let is_made_since = own.expired.max(Some(clear.made_at())) < Some(self.key_made_at(key));
        counter.seen.iter().next().is_some() || clear.changes.get(self.write.me).is_some() || is_made_since
    }

    pub(crate) fn key_made_at(&self, key: &[u8]) -> Stamp {
        self.write.ledger.record(Address::expiry(key)).map(|expiry| expiry.key_made_at()).unwrap_or_default()
    }
}

/// The stamps of the times by which these states have expired.
fn key_times<'a>(states: impl Iterator<Item = &'a Item>) -> impl Iterator<Item = Stamp> {
    let known = states.flat_map(|item| {
        let of_unsent = item.unsent.as_ref().and_then(|unsent| unsent.key_time);
        [item.expired.filter(|_| item.is_removed_by_expiry()), of_unsent]
    });
    known.flatten()
}
