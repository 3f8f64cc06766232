//! Writes in this region: each changes the keyspace and the ledger together.

use crate::address::{Address, OwnedAddress, Part};
use crate::evicted::RECALL;
use crate::item::{Item, Version};
use crate::ledger::{decode_expiry, encode_expiry};
use crate::{Amount, Kind, Region, RegionLedger, Stamp, Values};
use proto::WallMs;

/// The changes of one command or transaction in one slot. The caller has checked the types: an item is written to a key of its kind, or
/// to none.
pub struct Write<'a> {
    pub(crate) ledger: &'a mut RegionLedger,
    pub(crate) values: &'a mut dyn Values,
    pub(crate) me: Region,
    pub(crate) now: WallMs,
}

impl RegionLedger {
    /// `me`: the region that this ledger is in.
    pub fn write<'a>(&'a mut self, values: &'a mut dyn Values, me: Region, now: WallMs) -> Write<'a> {
        Write { ledger: self, values, me, now }
    }

    /// The ledger's half of [`Write::replace`], for who has changed the keyspace already.
    pub fn note_replaced(&mut self, key: &[u8], kind: Kind, at_ms: Option<i64>, me: Region, now: WallMs) {
        assert!(matches!(kind, Kind::Whole(_)), "a collection is deleted, and its items are written");
        if let Some(evicted) = self.evicted.take(key).filter(|evicted| evicted.kind != kind) {
            // It has no records, so one removes it.
            let address = match evicted.kind {
                Kind::Whole(_) => Address::item(key, evicted.kind, b""),
                Kind::Collection(_) => Address::clear(key, evicted.kind),
            };
            let (stamp, cut) = (self.progress.next_stamp(me, now), self.cut());
            self.change(address, |item| item.remove(cut, None, stamp));
        }
        let stamp = self.progress.next_stamp(me, now);
        if !self.records.replace(self.progress.clock(), key, kind, stamp, at_ms) {
            self.write_replaced((key, kind), at_ms, stamp, now);
        }
    }

    fn write_replaced(&mut self, (key, kind): (&[u8], Kind), at_ms: Option<i64>, stamp: Stamp, now: WallMs) {
        let whole = Address::item(key, kind, b"");
        let ranges = self.last_ranges(whole);
        self.change(whole, |item| {
            item.write(Version::written(stamp), None, stamp);
            item.see_ranges(ranges.as_ref());
            item.unsent = None;
        });
        let (cut, has_writers) = (self.cut(), self.has_writers());
        self.change(Address::expiry(key), |time| {
            // Behind an expiry it makes another key, whose time prolongs nothing (R39).
            let has_passed = decode_expiry(time.value.as_deref()).is_some_and(|at_ms| at_ms <= now.0);
            let made_at = if has_passed { stamp } else { time.key_made_at() };
            time.write(Version::written(stamp), encode_expiry(at_ms), stamp);
            if has_writers {
                time.set_key_made_at(made_at, cut);
            }
        });
    }
}

impl Write<'_> {
    /// Writes an item: SET, HSET, SADD of a new member, ZADD. The key keeps its expiry time.
    pub fn put(&mut self, key: &[u8], kind: Kind, name: &[u8], value: &[u8]) {
        self.open(key, kind);
        self.values.set(key, kind, name, value);
        self.note_write(Address::item(key, kind, name));
    }

    /// Writes a value of a kind [`Kind::Whole`] together with the key's expiry time: SET without KEEPTTL.
    pub fn replace(&mut self, key: &[u8], kind: Kind, value: &[u8], at_ms: Option<i64>) {
        self.values.set(key, kind, b"", value);
        self.values.set_expiry(key, at_ms);
        self.ledger.note_replaced(key, kind, at_ms, self.me, self.now);
    }

    /// Adds to an item: INCRBY, HINCRBY, ZINCRBY. The amount is finite. Returns what the item shows then.
    pub fn add(&mut self, key: &[u8], kind: Kind, name: &[u8], amount: Amount) -> Vec<u8> {
        assert!(amount.float.is_finite(), "an infinite score is written, not added");
        self.open(key, kind);
        let address = Address::item(key, kind, name);
        let mut item = self.ledger.state(address, self.values);
        let is_patched = self.is_patched(key, kind, &item);
        self.ledger.keep_inherited_total(address, &item, self.me);
        let stamp = self.stamp();
        let is_new = !item.is_live() && (item.has_run_out() || !item.version.is_removed());
        if is_new && matches!(kind, Kind::Collection(_)) && self.ledger.has_writers() {
            item.born = stamp;
        }
        if item.version.is_removed() && item.made_at() == Stamp::default() && self.ledger.has_writers() {
            // A clear has removed it. Without an origin this increment would seem to have done that.
            item.origin = self.ledger.clear(key, kind).map(|clear| clear.made_at()).unwrap_or_default();
        }
        // A clear by a command has also removed what had run out before.
        let is_cleared =
            item.is_removed_by_command() && self.ledger.record(address).is_some_and(|own| own.has_run_out());
        if is_cleared {
            item.unsent = None;
        }
        if is_cleared || item.commanded_above(self.ledger.cut()).is_none() {
            item.set_commanded(None);
        }
        item.add(amount, stamp, self.ledger.progress.writer());
        let shown = self.shown(kind, &item).expect("it has an increment");
        self.values.set(key, kind, name, &shown);
        if is_patched {
            self.note_write(address)
        } else {
            self.ledger.change(address, |record| *record = item)
        }
        shown
    }

    /// Removes an item that is there: HDEL, SREM, ZREM.
    pub fn remove(&mut self, key: &[u8], kind: Kind, name: &[u8]) {
        let expiry_ms = self.values.expiry(key);
        self.values.remove(key, name);
        self.note_removal(Address::item(key, kind, name), None);
        if self.values.kind(key).is_none() {
            self.ledger.keep_expiry(key, expiry_ms);
        }
    }

    /// Removes a key, if it is there: DEL, eviction, and the first half of whatever replaces a value of another kind or a collection.
    pub fn delete(&mut self, key: &[u8]) {
        self.remove_key(key, None);
    }

    /// Removes a key whose time has come. A region that has prolonged it meanwhile brings it back (R14).
    pub fn expire(&mut self, key: &[u8]) {
        self.remove_key(key, Some(self.time_of_expiry(key)));
    }

    /// The [`Item::expired`] of a key that expires now.
    pub(crate) fn time_of_expiry(&self, key: &[u8]) -> Stamp {
        let recorded = self.ledger.record(Address::expiry(key)).map(|item| item.version.stamp);
        recorded.unwrap_or_default().max(self.ledger.cut())
    }

    /// Sets the expiry time of a key that is there: EXPIRE, PERSIST, and SET without KEEPTTL.
    pub fn set_expiry(&mut self, key: &[u8], at_ms: Option<i64>) {
        self.values.set_expiry(key, at_ms);
        self.note_expiry(key, at_ms);
    }

    /// Before an item is written. A new key removes the expiry time that its region has seen, and so none that another has set (R13).
    pub(crate) fn open(&mut self, key: &[u8], kind: Kind) {
        match self.values.kind(key) {
            None => {
                self.recall(key);
                let (stamp, cut) = (self.stamp(), self.ledger.cut());
                let made_at = self.prolonged_key_made_at(key, kind);
                self.ledger.change(Address::expiry(key), |expiry| {
                    expiry.remove(cut, None, stamp);
                    if let Some(made_at) = made_at {
                        expiry.set_key_made_at(made_at, cut);
                    }
                });
            }
            Some(own) => assert_eq!(own, kind, "the caller has checked the type"),
        }
    }

    /// The keyspace has a new value of an item.
    pub(crate) fn note_write(&mut self, address: Address<'_>) {
        let (stamp, cut) = (self.stamp(), self.ledger.cut());
        let is_whole = matches!(address.part, Part::Item(Kind::Whole(_)));
        let ranges = self.ledger.last_ranges(address);
        self.ledger.change(address, |item| {
            item.see_ranges(ranges.as_ref());
            let is_after_expiry = is_whole && (item.is_removed_by_expiry() || item.version.is_after_expiry());
            let version = if is_after_expiry { Version::written_after_expiry } else { Version::written };
            item.write(version(stamp), None, stamp);
            item.drop_needless_unsent(cut);
            // The write has seen the increments that have expired.
            item.unsent.take_if(|unsent| unsent.item.added().is_some());
        });
    }

    fn note_expiry(&mut self, key: &[u8], at_ms: Option<i64>) {
        let (stamp, cut, has_writers) = (self.stamp(), self.ledger.cut(), self.ledger.has_writers());
        self.ledger.change(Address::expiry(key), |item| {
            let made_at = item.key_made_at();
            item.write(Version::written(stamp), encode_expiry(at_ms), stamp);
            if has_writers {
                item.set_key_made_at(made_at, cut);
            }
        });
    }

    /// `expired`: see [`Item::expired`].
    pub(crate) fn remove_key(&mut self, key: &[u8], expired: Option<Stamp>) {
        let (kind, expiry_ms) = match (self.take_evicted(key), self.values.kind(key)) {
            (Some(evicted), _) => (evicted.kind, evicted.expiry_ms),
            (None, Some(kind)) => {
                let expiry_ms = self.values.expiry(key);
                self.values.delete(key);
                (kind, expiry_ms)
            }
            (None, None) => return,
        };
        self.note_key_removal(key, kind, expired);
        self.ledger.keep_expiry(key, expiry_ms);
    }

    pub(crate) fn note_key_removal(&mut self, key: &[u8], kind: Kind, expired: Option<Stamp>) {
        if matches!(kind, Kind::Whole(_)) {
            return self.note_removal(Address::item(key, kind, b""), expired);
        }
        // Behind an earlier clear all items have records. One record for both clears could not say whether it may be refused.
        let address = Address::clear(key, kind);
        let is_due = |earlier: &Item| earlier.expired == Some(RECALL) && expired.is_none();
        if self.ledger.record(address).is_none_or(|earlier| is_due(&earlier)) {
            let (stamp, cut) = (self.stamp(), self.ledger.cut());
            self.ledger.change(address, |clear| clear.remove(cut, expired, stamp));
        }
        let live = self.ledger.live_items(key, kind);
        let live = Vec::from_iter(live.map(|(address, _)| OwnedAddress::new(address)));
        live.iter().for_each(|address| self.note_removal(address.get(), expired));
    }

    pub(crate) fn note_removal(&mut self, address: Address<'_>, expired: Option<Stamp>) {
        debug_assert!(matches!(address.part, Part::Item(..)));
        let (stamp, cut) = (self.stamp(), self.ledger.cut());
        let is_mark = expired == Some(RECALL) && self.ledger.has_writers();
        let ranges = self.ledger.last_ranges(address);
        self.ledger.change(address, |item| {
            let edited = is_mark.then(|| item.edited_at());
            item.remove(cut, expired, stamp);
            item.edited = edited;
            if expired.is_none() {
                item.see_ranges(ranges.as_ref());
                item.unsent = None;
            }
        });
    }

    /// What the keyspace is to show of a state that has its written value.
    pub(crate) fn shown(&self, kind: Kind, item: &Item) -> Option<Vec<u8>> {
        item.shown(kind, self.values)
    }

    pub(crate) fn stamp(&mut self) -> Stamp {
        self.ledger.progress.next_stamp(self.me, self.now)
    }
}
