//! Merges a full resync (R36). The slot takes the sender's values and records, and merges the changes onto them that only it has.
//!
//! A value without a record has no stamp. It is taken from the sender, since that has all which this slot has settled, and more. The lineages
//! say which of this slot's records the sender has had. Where they cannot, nothing is merged until an operator has chosen.

use crate::address::{Address, OwnedAddress, Part};
use crate::commanded::Commanded;
use crate::evicted::RECALL;
use crate::expired::Unsent;
use crate::item::{Counter, Item, Version};
use crate::ledger::decode_expiry;
use crate::lineage::{FIRST_CUT, History, Presence, WriterId};
use crate::ranges::{time_of, top_of};
use crate::receive::Merge;
use crate::records::Records;
use crate::resync::{Resync, ResyncRefusal};
use crate::send::without_patches;
use crate::totals::{Total, Totals};
use crate::{Amount, Bits, Kind, Members, Received, Region, RegionLedger, RegionSet, Stamp, Values};
use proto::WallMs;
use std::collections::{BTreeMap, BTreeSet};

/// One key as the sender has it.
#[derive(Default)]
struct SentKey<'a> {
    kind: Option<Kind>,
    /// The values that its keyspace shows, by name.
    items: BTreeMap<&'a [u8], Vec<u8>>,
    expiry_ms: Option<i64>,
    records: BTreeMap<(Part, &'a [u8]), &'a Item>,
    /// One of these is a removal by expiry.
    has_expiries: bool,
}

/// Tells the records of this slot that the sender lacks from those that it has had.
struct Sieve<'a> {
    me: Region,
    own: &'a History,
    theirs: &'a History,
    /// What is not known counts as had.
    yields: bool,
}

type OwnRecords = Vec<(OwnedAddress, Item)>;

impl RegionLedger {
    pub(crate) fn rebase(
        &mut self,
        (values, keys): (&mut dyn Values, &[Vec<u8>]),
        members: &Members,
        (history, resync): (&History, &Resync),
        now: WallMs,
    ) -> Result<Received, ResyncRefusal> {
        let (me, full) = (members.me, resync.full.as_ref().expect("it is full"));
        let yields = self.progress.writers.as_ref().is_some_and(|own| own.yields_to.contains(resync.from));
        let held = self.with_exact_start(history, me);
        let sieve = Sieve { me, own: &held, theirs: &resync.history, yields };
        let (mut sent, mut news, mut hidden) = (sent_keys(resync, values), BTreeMap::new(), BTreeMap::new());
        for (key, mut records) in self.records_by_key(values) {
            let theirs = sent.get(&key[..]);
            hidden.extend(sieve.take_hidden_ranges(&mut records, theirs));
            let own = sieve.news(records, theirs.unwrap_or(&SentKey::default()), values, now);
            let own = own.ok_or_else(|| ResyncRefusal::Undecided(key.clone()))?;
            if !own.is_empty() {
                news.insert(key, own);
            }
        }
        let is_lifted = self.lift_late_counters(resync, me);
        if self.expire_before(resync, values, me, now) || is_lifted {
            // Some records have changed since they were sifted.
            return self.rebase((values, keys), members, (&self.history(members), resync), now);
        }
        // Nothing is refused from here on.
        let is_kept = |key: &[u8]| {
            let own = news.get(key).map_or(&[][..], Vec::as_slice);
            full.lacks(key) && !sieve.has_made(own) || is_prolonged((own, values.kind(key)), sent.get(key))
        };
        let kept = BTreeSet::from_iter(keys.iter().filter(|key| is_kept(key)).cloned());
        let refused = take_refused_expiries(&mut sent, resync.history.cut);
        // Keys that are listed as evicted because of an earlier resync take this sender's values.
        let lacked_keys = self.progress.writers.as_ref().is_some_and(|own| own.lacks_keys);
        let forked = self.take_progress(members, (history, resync));
        self.records = Records::default();
        for key in Vec::from_iter(self.evicted_keys().map(<[u8]>::to_vec)) {
            let is_idle =
                |theirs: &SentKey<'_>| theirs.records.is_empty() && !news.contains_key(&key) && !lacked_keys;
            match sent.get(&key[..]).filter(|theirs| is_idle(theirs)) {
                Some(SentKey { kind: Some(kind), expiry_ms, .. }) => {
                    self.note_evicted(&key, *kind, *expiry_ms);
                    sent.remove(&key[..]);
                }
                _ if full.evicted.contains_key(&key) => {}
                _ => self.note_kept(&key),
            }
        }
        for key in keys.iter().filter(|key| !sent.contains_key(&key[..]) && !kept.contains(*key)) {
            show(values, key, &SentKey::default(), me, now);
        }
        for (key, theirs) in sent.iter().filter(|(key, _)| !kept.contains(**key)) {
            show(values, key, theirs, me, now);
        }
        for (key, evicted) in full.evicted.iter().filter(|(key, _)| !kept.contains(*key)) {
            self.note_evicted(key, evicted.kind, evicted.expiry_ms);
            // Ranges alone would leave it evicted, and no other region may have the string to put them on.
            if news.get(key).is_some_and(has_only_ranges) {
                self.write(values, me, now).recall(key);
            }
        }
        let (mut incoming, mut own_news, clock) = (Vec::new(), Vec::new(), self.progress.clock());
        for (address, range) in &hidden {
            self.restore(Some(clock), address.get(), range.clone());
        }
        for (address, item) in resync.records.iter().filter(|(address, _)| !hidden.contains_key(address)) {
            match kept.contains(address.get().key) || refused.contains(address) {
                true if item.changes.iter().next().is_some() => {
                    incoming.push((
                        address.clone(),
                        without_patches(std::borrow::Cow::Borrowed(item)).into_owned(),
                    ));
                }
                true => {}
                false => self.restore(Some(clock), address.get(), item.clone()),
            }
        }
        for (key, records) in news {
            if sent.get(&key[..]).is_none_or(|theirs| theirs.kind.is_none())
                && !kept.contains(&key)
                && !self.has_evicted(&key)
            {
                let stamp = self.progress.next_stamp(me, WallMs(0));
                self.send_kept_expiry(&key, stamp);
            }
            for (address, item) in self.lifted(records, sent.get(&key[..]), resync, (values, me)) {
                match kept.contains(&key) {
                    true => self.restore(Some(self.progress.clock()), address.get(), item),
                    false => own_news.push((address, item)),
                }
            }
        }
        // Both may have a state of the same item, and one merge takes only one.
        let mut received = Received { has_written: true, ..Received::default() };
        // A key that is kept has only what the slot had before, whatever the sender has settled since.
        for (records, cut) in [(incoming, history.cut), (own_news, resync.history.cut)] {
            self.progress.take_cut(cut);
            let mut records = Vec::from_iter(records.iter().map(|(address, item)| (address.get(), item)));
            let more = self.merge(values, me, &mut records, history.cut, now);
            received.conflicts.extend(more.conflicts);
            received.revived += more.revived;
        }
        self.repeat_changes_of(forked, me);
        let writers = self.writers_mut();
        (writers.lacks_keys, writers.fully_synced) =
            (!full.evicted.is_empty() || !full.recalled.is_empty(), writers.fully_synced.with(resync.from));
        // Another region may have got a change of this writer that was dropped here. Its next resync brings that back.
        writers.synced = RegionSet::default();
        Ok(received)
    }

    /// Another region's resync may have brought changes that a former writer has made since the file. They are none of this writer's.
    fn with_exact_start(&self, history: &History, me: Region) -> History {
        let mut history = history.clone();
        history.lineages.entry(me).raise_start(self.progress.writer(), self.progress.below_writer());
        history
    }

    fn records_by_key(&self, values: &dyn Values) -> BTreeMap<Vec<u8>, OwnRecords> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for (address, record) in self.all_records() {
            let item = self.state_of(address, Some(without_patches(record)), values);
            all.entry(address.key.to_vec()).or_default().push((OwnedAddress::new(address), item));
        }
        all
    }

    /// Takes the sender's cut, positions and lineages. Returns the regions whose positions may hide changes that one side has lacked.
    fn take_progress(&mut self, members: &Members, (history, resync): (&History, &Resync)) -> RegionSet {
        let (mut forked, yields) = (RegionSet::default().with(members.me), self.writers_mut().yields_to);
        let yields = yields.contains(resync.from);
        self.progress.observe(resync.clock);
        self.progress.take_cut(resync.history.cut);
        for (region, theirs) in resync.history.lineages.iter().filter(|(region, _)| *region != members.me) {
            let mut own = history.lineages.of(region).clone();
            let accepted = own.accepted();
            if own.confirmed != theirs.confirmed || yields {
                forked = forked.with(region);
            }
            if yields {
                own = theirs.clone();
            } else {
                own.follow(theirs);
            }
            // A pending writer has not had a resync with this cut yet.
            own.pending = match own.pending.or(theirs.pending) {
                _ if region == resync.from && own.confirmed == resync.writer => None,
                _ if region == resync.from && accepted == resync.writer => Some(accepted),
                pending => pending.map(|_| WriterId::NOBODY),
            };
            self.progress.set_position(region, own.until(own.confirmed));
            *self.writers_mut().lineage(region) = own;
        }
        if yields {
            let (id, clock) = (self.progress.writer(), self.progress.clock());
            let (own, theirs) = (history.lineages.of(members.me), resync.history.lineages.of(members.me));
            *self.writers_mut().lineage(members.me) = own.given_up_for(theirs, id, clock);
        }
        forked
    }

    /// The records of one key as changes of this writer. Each stands above all that some region may have forgotten.
    fn lifted(
        &mut self,
        mut records: OwnRecords,
        sent: Option<&SentKey<'_>>,
        resync: &Resync,
        (values, me): (&dyn Values, Region),
    ) -> OwnRecords {
        let is_range = |address: &OwnedAddress| matches!(address.get().part, Part::Range(_));
        records.sort_by_key(|(address, item)| is_range(address).then_some(item.version));
        // With a new stamp the range of a third region would outlast the commands that have seen it there.
        // One of this region would win against the sender's later ranges.
        let has_rivals = has_only_ranges(&records) && sent.is_some_and(SentKey::has_ranges);
        let is_on_its_way = |stamp: Stamp| (stamp.region() != me || has_rivals) && stamp > resync.has_all;
        let keeps_ranges =
            records.iter().all(|(address, item)| !is_range(address) || is_on_its_way(item.version.stamp));
        for (address, item) in &mut records {
            let (Address { part, name, .. }, stamp) =
                (address.get(), self.progress.next_stamp(me, WallMs(0)));
            if let Some(unsent) = item.unsent.as_mut().filter(|unsent| !unsent.is_news(resync.has_all)) {
                unsent.last = stamp;
            }
            let shown = sent.filter(|sent| sent.kind.map(Part::Item) == Some(part));
            let union = match (part, &item.value, shown.and_then(|sent| sent.items.get(name))) {
                (Part::Item(kind), Some(own), Some(theirs))
                    if item.version != Version::default() && item.version.stamp.region() == me =>
                {
                    values.union(kind, own, theirs)
                }
                _ => None,
            };
            if union.is_some() {
                item.write(Version::written(stamp), union, stamp);
            } else if is_range(address) && keeps_ranges {
                item.repeat(stamp);
            } else if is_range(address) {
                // Ranges keep their order only if all get new stamps.
                item.write(Version::written(stamp), item.value.clone(), stamp);
            } else {
                let theirs = sent.and_then(|sent| sent.records.get(&(part, name)));
                let made_at = item.made_at();
                // An item that has run out here may have been made anew there, or later. At the cut its removal would take that too.
                let is_outlived = item.version.is_removed()
                    && item.has_run_out()
                    && theirs.is_some_and(|theirs| {
                        theirs.version >= item.version || theirs.born > item.version.stamp
                    });
                let version = match is_outlived {
                    true => item.version,
                    false => self.lifted_version(item.version, theirs.copied(), resync, me),
                };
                version.give_to(item, stamp);
                // A third region's removal is still on its way. It must not seem new to a later resync whose sender has had it.
                if item.version.is_removed() && made_at.region() != me && made_at > resync.has_all {
                    item.origin = made_at;
                }
            }
        }
        records
    }

    /// A version up to a cut would win where the item's record is forgotten, and lose where it is not. A removal at that cut would also
    /// take a write that it has not seen.
    fn lifted_version(
        &mut self,
        version: Version,
        theirs: Option<&Item>,
        resync: &Resync,
        me: Region,
    ) -> Version {
        let cut = resync.history.cut;
        let has_lost = |theirs: &Item| {
            let is_later = theirs.version.stamp > cut && theirs.is_written;
            theirs.version >= version
                && (theirs.version.stamp == version.stamp && !version.is_removed() || is_later)
        };
        if version == Version::default() || theirs.is_some_and(has_lost) {
            version
        } else if version.is_removed() {
            Version { stamp: version.stamp.max(cut), ..version }
        } else if version.stamp <= resync.has_all {
            let stamp = self.progress.stamp_above(me, resync.has_all);
            version.lifted_to(stamp)
        } else {
            version
        }
    }

    /// Before a partial resync. Another region may have a later cut than its sender.
    pub(crate) fn lift_late_writes(&mut self, history: &History, resync: &Resync, me: Region) {
        let history = &self.with_exact_start(history, me);
        let is_late = |address: &Address<'_>, item: &Item| {
            if matches!(address.part, Part::Item(Kind::Whole(_))) && item.version.is_removed() {
                let last = time_of(item).max(item.made_at());
                let is_lacked = |change: Stamp| {
                    change.region() == me && resync.history.presence(history, change) != Presence::Present
                };
                // It keeps its version, and its new origin tells the others that it is no repetition.
                return last <= resync.has_all && (is_lacked(item.made_at()) || is_lacked(time_of(item)));
            }
            matches!(address.part, Part::Item(Kind::Collection(_)) | Part::Range(_))
                && item.is_written
                && item.version.stamp.region() == me
                && item.version.reviver.is_none_or(|reviver| {
                    reviver == me || item.version.turns == 0 || item.version.is_retimed()
                })
                && history.cut < item.version.stamp
                && item.version.stamp <= resync.has_all
                && resync.history.presence(history, item.made_at()) != Presence::Present
        };
        let late = self.all_records().filter(|(address, item)| is_late(address, item));
        let late = Vec::from_iter(late.map(|(own, item)| (OwnedAddress::new(own), item.version)));
        let sent = resync.records.iter().take_while(|_| !late.is_empty());
        let sent = BTreeMap::from_iter(sent.map(|(address, item)| (address, item.version)));
        for (address, version) in late {
            if let Part::Range(_) = address.get().part {
                // With a new stamp it would outlast a removal that has seen it. Below its cut the sender may have the record alone.
                if sent.get(&address) != Some(&version) || version.stamp <= resync.history.cut {
                    self.write_range_again(address.get(), me);
                }
                continue;
            }
            let version =
                if version.is_removed() { version } else { self.lifted_version(version, None, resync, me) };
            let stamp = self.progress.next_stamp(me, WallMs(0));
            self.change(address.get(), |item| version.give_to(item, stamp));
        }
    }
}

impl Version {
    /// A new time or a revival stays one, and so replaces no increments (R40).
    fn lifted_to(self, stamp: Stamp) -> Version {
        let turns = if self.is_retimed() || self.is_revived() { self.turns } else { 0 };
        Version { stamp, turns, reviver: Some(stamp.region()) }
    }

    /// `stamp`: of the change that does so. A write that is lifted keeps its own stamp as its origin.
    fn give_to(self, item: &mut Item, stamp: Stamp) {
        let write = if item.is_lifted() { item.origin } else { item.version.stamp };
        item.repeat(stamp);
        item.origin = match self {
            _ if self == Version::default() => Stamp::default(),
            _ if self.is_removed() || self == item.version && write == self.stamp => stamp,
            _ => write,
        };
        item.version = self;
    }
}

impl Item {
    pub(crate) fn is_lifted(&self) -> bool {
        let Version { stamp, reviver, .. } = self.version;
        !self.version.is_removed()
            && reviver == Some(stamp.region())
            && (Stamp::default()..stamp).contains(&self.origin)
            && self.origin != Stamp::default()
    }
}

impl Merge<'_> {
    /// A clear takes all writes up to its cut, since all regions had them. That does not hold for those of a pending writer.
    pub(crate) fn lift_above(&mut self, clear: &Item, item: &mut Item) {
        let (ledger, me) = (&mut *self.write.ledger, self.write.me);
        let written = item.version.stamp;
        let is_own = ledger.is_pending()
            && item.is_written
            && written.region() == me
            && written > ledger.writer_start().max(ledger.cut());
        if is_own && item.version < clear.version {
            let stamp = ledger.progress.stamp_above(me, clear.version.stamp);
            item.version.lifted_to(stamp).give_to(item, self.write.stamp());
        }
    }

    /// Merges two states if one removes a write that the other has lifted since. The removal holds. False: nothing has changed.
    pub(crate) fn undo_lift(&mut self, own: &mut Item, other: &Item) -> bool {
        let (winner, loser) = if own.version > other.version { (&*own, other) } else { (other, &*own) };
        // The removal may have been lifted too.
        let (write, removed) = (winner.origin, loser.version.stamp);
        let has_seen =
            removed >= write && (removed != removed.closed() || loser.changes.of(write.region()) >= write);
        // Other regions may have forgotten the ranges that have made a string anew, and have put the write in their place.
        if !winner.is_lifted() || !loser.is_removed_by_command() || loser.is_written || !has_seen {
            return false;
        }
        own.merge(other);
        // Not `Item::remove`, which would take the increments that the command has not seen.
        let stamp = self.write.stamp();
        (own.version, own.value, own.is_written) = (own.version.removed(Stamp::default()), None, false);
        own.changes.set(self.write.me, stamp);
        own.origin = stamp;
        true
    }
}

fn sent_keys<'a>(resync: &'a Resync, values: &dyn Values) -> BTreeMap<&'a [u8], SentKey<'a>> {
    let mut keys = BTreeMap::<_, SentKey<'_>>::new();
    let idle = resync.full.iter().flat_map(|full| &full.idle).map(|own| (own, false));
    for ((address, item), has_record) in resync.records.iter().map(|own| (own, true)).chain(idle) {
        let Address { key, part, name } = address.get();
        let sent = keys.entry(key).or_default();
        if has_record {
            sent.records.insert((part, name), item);
            sent.has_expiries |= item.is_removed_by_expiry();
        }
        match part {
            Part::Expiry if !has_record => sent.expiry_ms = decode_expiry(item.value.as_deref()),
            Part::Item(kind) if sent.kind.is_none_or(|own| own == kind) => {
                if let Some(value) = item.shown(kind, values) {
                    sent.kind = Some(kind);
                    sent.items.insert(name, value);
                }
            }
            _ => {}
        }
    }
    keys
}

/// Takes out the items that have expired unsent although their key was prolonged. They are merged as those of a batch (R38).
fn take_refused_expiries(sent: &mut BTreeMap<&[u8], SentKey<'_>>, cut: Stamp) -> BTreeSet<OwnedAddress> {
    let mut refused = BTreeSet::new();
    for (key, theirs) in sent {
        let Some(time) = theirs.records.get(&(Part::Expiry, &b""[..])) else { continue };
        for ((part, name), item) in &theirs.records {
            let Some(unsent) =
                item.unsent.as_ref().filter(|_| item.is_removed_by_expiry() && !item.is_written)
            else {
                continue;
            };
            if unsent.is_news(cut)
                && unsent.key_time.is_some_and(|known| time.version.stamp > known)
                && !theirs.is_made_since(unsent)
            {
                refused.insert(OwnedAddress::new(Address { key, part: *part, name }));
                if theirs.kind.map(Part::Item) == Some(*part) {
                    theirs.items.remove(name);
                }
            }
        }
        theirs.kind = theirs.kind.filter(|_| !theirs.items.is_empty());
    }
    refused
}

fn has_only_ranges(own: &OwnRecords) -> bool {
    own.iter().all(|(address, _)| matches!(address.get().part, Part::Range(_) | Part::Expiry))
}

/// Whether this slot has given a key a new expiry time, and the key has expired at the sender. It must keep its items to refuse that (R14).
fn is_prolonged((own, kind): (&[(OwnedAddress, Item)], Option<Kind>), theirs: Option<&SentKey<'_>>) -> bool {
    let has_expired = |((part, _), item): (&(Part, &[u8]), &&Item)| {
        matches!(part, Part::Clear(theirs) | Part::Item(theirs @ Kind::Whole(_)) if Some(*theirs) == kind)
            && item.version.is_removed()
            && item.expired.is_some()
    };
    own.iter().any(|(address, item)| address.get().part == Part::Expiry && item.is_written)
        && theirs.is_some_and(|theirs| theirs.kind.is_none() && theirs.records.iter().any(has_expired))
}

/// Makes a key what it is at the sender, and leaves no record.
fn show(values: &mut dyn Values, key: &[u8], theirs: &SentKey<'_>, me: Region, now: WallMs) {
    let (mut scratch, mut changes) = (RegionLedger::default(), Vec::new());
    let stamp = scratch.progress.next_stamp(me, now);
    let removal = || {
        let mut item = Item::default();
        item.remove(stamp, None, stamp);
        item
    };
    let own = values.kind(key);
    if let Some(kind) = own.filter(|own| Some(*own) != theirs.kind) {
        let is_whole = matches!(kind, Kind::Whole(_));
        let address = if is_whole { Address::item(key, kind, b"") } else { Address::clear(key, kind) };
        RegionLedger::default().merge(values, me, &mut [(address, &removal())], Stamp::default(), now);
    }
    let Some(kind) = theirs.kind else { return };
    let names = if own == Some(kind) { values.names(key) } else { Vec::new() };
    for name in names.iter().filter(|name| !theirs.items.contains_key(&name[..])) {
        changes.push((Address::item(key, kind, name), removal()));
    }
    for (name, value) in &theirs.items {
        if own != Some(kind) || values.get(key, name).as_ref() != Some(value) {
            changes.push((Address::item(key, kind, name), Item::written(stamp, Some(value.clone()))));
        }
    }
    if !changes.is_empty() || values.expiry(key) != theirs.expiry_ms {
        changes.push((
            Address::expiry(key),
            Item::written(stamp, crate::ledger::encode_expiry(theirs.expiry_ms)),
        ));
    }
    let mut records = Vec::from_iter(changes.iter().map(|(address, item)| (*address, item)));
    scratch.merge(values, me, &mut records, Stamp::default(), now);
}

impl Sieve<'_> {
    /// Whether this slot has made a key that it did not have. It then has no copy of the sender's, only its own writes.
    fn has_made(&self, news: &[(OwnedAddress, Item)]) -> bool {
        let time = news.iter().find(|(address, _)| address.get().part == Part::Expiry);
        time.is_some_and(|(_, time)| {
            time.version.is_removed() || self.of(time.key_made_at()) == Presence::Missing
        })
    }

    /// Takes the ranges out of a key's records that a later write or removal hides here. Returns those that the sender lacks, which stay
    /// as they are: they show again if that removal loses, and must not seem new when another region sends them (R22).
    fn take_hidden_ranges(&self, records: &mut OwnRecords, theirs: Option<&SentKey<'_>>) -> OwnRecords {
        let whole =
            records.iter().find(|(address, _)| matches!(address.get().part, Part::Item(Kind::Whole(_))));
        // An expiry by an old time does not count where the key lives on, so it hides only what the expired write has hidden.
        let lives_on = |whole: &Item| {
            whole.is_removed_by_expiry()
                && whole.expired.is_some_and(|time| self.of(time) != Presence::Missing)
                && theirs.is_some_and(|theirs| theirs.kind.is_some())
        };
        let whole_time = whole
            .map(|(_, whole)| if lives_on(whole) { whole.version.stamp } else { time_of(whole) })
            .unwrap_or_default();
        let is_hidden = |(address, range): &mut (OwnedAddress, Item)| {
            matches!(address.get().part, Part::Range(_)) && top_of(range) < whole_time
        };
        let is_lacked = |(address, range): &(OwnedAddress, Item)| {
            let Address { part, name, .. } = address.get();
            let sent = theirs.and_then(|theirs| theirs.records.get(&(part, name)));
            self.of_version(range) == Presence::Missing
                && sent.is_none_or(|sent| sent.version < range.version)
        };
        records.extract_if(.., is_hidden).filter(is_lacked).collect()
    }

    /// Of the records of one key, what the sender lacks. `None`: that cannot be said.
    fn news(
        &self,
        records: OwnRecords,
        theirs: &SentKey<'_>,
        values: &dyn Values,
        now: WallMs,
    ) -> Option<OwnRecords> {
        // The sender knows better when the key expires, unless this slot has set that time.
        let lives_there = theirs.kind.is_some() && theirs.expiry_ms.is_none_or(|at_ms| at_ms > now.0);
        let is_by_old_time =
            |item: &Item| item.expired.is_some_and(|time| self.of(time) != Presence::Missing);
        // A third region gets its key back only by a refusal (R14). This slot's position could hide its expiry from the others.
        let later_time = theirs.records.get(&(Part::Expiry, &b""[..])).map(|time| time.version.stamp);
        let is_to_refuse = |item: &Item| item.made_at().region() != self.me && later_time > item.expired;
        let is_replaced = records.iter().any(|(address, item)| {
            matches!(address.get().part, Part::Clear(_) | Part::Item(Kind::Whole(_)))
                && item.version.is_removed()
                && !is_by_old_time(item)
                && self.of_version(item) == Presence::Missing
        });
        let mut news = Vec::new();
        for (address, mut item) in records {
            let Address { part, name, .. } = address.get();
            let mut is_void = match part {
                Part::Range(_) => false,
                // A third region's new key is on its way to the sender, and this slot's position may have passed it.
                Part::Expiry => {
                    item.version.is_removed()
                        && lives_there
                        && !is_replaced
                        && item.made_at().region() == self.me
                }
                // The same holds for an item with a time of its own.
                Part::Item(kind @ Kind::Collection(_)) if item.version.is_removed() && item.has_run_out() => {
                    let lives =
                        |value: &Vec<u8>| values.time_of(kind, value).is_none_or(|at_ms| at_ms > now.0);
                    let is_made_anew =
                        |sent: &&Item| sent.version.is_removed() || sent.born > item.version.stamp;
                    theirs.items.get(name).is_some_and(lives)
                        && !theirs.records.get(&(part, name)).is_some_and(is_made_anew)
                        && self.of(item.time_set_at()) != Presence::Missing
                }
                _ if item.expired == Some(RECALL) => false,
                _ => {
                    item.version.is_removed() && lives_there && is_by_old_time(&item) && !is_to_refuse(&item)
                }
            };
            // The range stands on top of a write here. The sender lacks that write, or still has the range below it (R22).
            let is_below = |top| theirs.records.get(&(part, name)).is_some_and(|sent| top_of(sent) < top);
            let is_raised = matches!(part, Part::Range(_))
                && item.expired.is_some_and(|top| self.of(top) == Presence::Missing || is_below(top));
            let mut unsent = item.unsent.take();
            if let Some(expired) = unsent.take_if(|own| is_void && !theirs.is_made_since(own)) {
                // It lives on at the sender, so only what it had before the expiry can be news.
                let removal = std::mem::replace(&mut item, expired.item);
                item.join_totals(&removal);
                is_void = item.is_removed_by_expiry();
            }
            let is_news = self.sift(address.get(), &mut item, (is_void, is_raised), theirs, values)?;
            if let Some(mut unsent) = unsent
                && self.sift(address.get(), &mut unsent.item, (false, false), theirs, values)?
            {
                if unsent.item.version == Version::default() {
                    // Its value may be an old one, so only the increments count.
                    (unsent.item.value, unsent.item.is_written) = (None, false);
                    self.drop_settled_totals(&mut unsent.item);
                }
                item.unsent = Some(unsent);
            }
            if is_news {
                news.push((address, item));
            }
        }
        Some(news)
    }

    /// Leaves an item with what the sender lacks, and returns whether there is any. `None`: that cannot be said.
    fn sift(
        &self,
        address: Address<'_>,
        item: &mut Item,
        (is_void, is_raised): (bool, bool),
        theirs: &SentKey<'_>,
        values: &dyn Values,
    ) -> Option<bool> {
        let Address { part, name, .. } = address;
        let record = theirs.records.get(&(part, name)).copied();
        // Of two removals of a string the lower may be the later one, and have taken more ranges.
        let removes_more = item.is_removed_by_command()
            && item.seen_ranges.is_some()
            && item.counter.is_none()
            && self.of(time_of(item)) == Presence::Missing;
        // Two restored regions may revive a counter with an old value. The sender's value stays, and gets their increments.
        let is_old_revival = item.is_revived_counter()
            && !item.version.is_retimed()
            && theirs.items.contains_key(name)
            && record.is_none_or(|record| !record.version.is_removed())
            && !self.own.covers(self.theirs);
        let is_new = !is_void
            && !is_old_revival
            && match self.of_version(item) {
                // It may stand for increments alone, and would replace those of the sender (R30).
                Presence::Missing if item.is_sum_without_writers() && !self.yields => return None,
                Presence::Missing => true,
                _ if removes_more => true,
                Presence::Present => is_raised || self.is_revival_on_its_way(item, theirs),
                Presence::Unknown if record.is_some_and(|theirs| theirs.version >= item.version) => false,
                Presence::Unknown if theirs.shows(address, item) => false,
                Presence::Unknown => return None,
            };
        // A revival or a new time has taken no increments, whatever it has seen (R40).
        let is_void = is_void || !is_new && (item.version.is_revived() || item.version.is_retimed());
        self.keep_new_increments(item, (part, is_new, is_void), record, values)?;
        if let Part::Item(kind) = part
            && is_new
            && item.retimed_write().is_some_and(|write| self.of(write) == Presence::Present)
        {
            self.take_value(item, (kind, theirs.items.get(name)), record, values);
        }
        if !is_new {
            (item.kept_time, item.kept_value) = (Stamp::default(), Stamp::default());
        } else if let (Part::Item(kind), None, Some(shown)) = (part, record, theirs.items.get(name))
            && item.kept_time != Stamp::default()
            && self.of(item.kept_time) == Presence::Present
        {
            item.take_settled_time(kind, shown, self.theirs.cut, values);
        }
        Some(is_new || item.counter.is_some())
    }

    /// A new time does not bring back the value that this slot had. It gets that of the sender, with the increments that are in it.
    fn take_value(
        &self,
        item: &mut Item,
        (kind, shown): (Kind, Option<&Vec<u8>>),
        record: Option<&Item>,
        values: &dyn Values,
    ) {
        let expired = record.and_then(|record| record.unsent.as_deref());
        let expired = expired.filter(|unsent| item.born.time() < unsent.at.time());
        let record = expired.map(|unsent| &unsent.item).or(record);
        // Increments have made it anew since the sender's value ran out.
        if record.is_some_and(|record| item.born > record.born) && self.of(item.born) == Presence::Missing {
            return;
        }
        if record.is_none() && item.born > self.theirs.cut && item.born.region() != self.me {
            // A third region has made it, and has had the sender's value before.
            return;
        }
        let (Some(value), Some(own)) = (record.map_or(shown, |record| record.value.as_ref()), &item.value)
        else {
            return self.take_totals(item, record);
        };
        item.value = Some(values.with_time_of(kind, Some(value), own));
        if let Some(counter) = &mut item.counter {
            counter.seen.retain(|region, total| {
                let presence = self.theirs.lineages.of(region).presence(total.writer, total.last);
                presence != Presence::Missing && !record.is_some_and(|record| record.has_total(region, total))
            });
        }
        if let Some(record) = record {
            item.join_counter(record);
            item.born = record.born;
        }
    }

    /// A third region may have forgotten such a total, and would count an early state of it again.
    fn drop_settled_totals(&self, item: &mut Item) {
        if let Some(counter) = &mut item.counter {
            counter.totals.retain(|region, total| {
                let presence = self.theirs.lineages.of(region).presence(total.writer, total.last);
                total.last > self.theirs.cut || presence == Presence::Missing
            });
        }
    }

    /// An old value lacks the increments that the sender has had since. Without their totals it would seem to have forgotten them.
    fn take_totals(&self, item: &mut Item, record: Option<&Item>) {
        let Some(theirs) = record.and_then(|record| record.counter.as_ref()) else { return };
        let mut lacked = theirs.totals.clone();
        lacked.retain(|region, total| total.first > self.own.cut || item.has_total(region, total));
        if lacked != Totals::default() {
            item.counter.get_or_insert_default().totals.join(&lacked);
        }
    }

    /// Leaves an item with the totals that the sender lacks. Without `is_new` its version goes, and the other totals go into its value.
    fn keep_new_increments(
        &self,
        item: &mut Item,
        (part, is_new, is_void): (Part, bool, bool),
        theirs: Option<&Item>,
        values: &dyn Values,
    ) -> Option<()> {
        let mut settled = item.clone();
        let (Some(counter), Part::Item(kind)) = (item.counter.take(), part) else { return Some(()) };
        let mut new = Counter { floors: counter.floors.clone().filter(|_| is_new), ..Counter::default() };
        new.commanded =
            counter.commanded.clone().filter(|_| is_new).and_then(|kept| self.sifted_commanded(kept));
        let mut old = Totals::default();
        for (region, total) in counter.totals.iter() {
            let lineage = self.theirs.lineages.of(region);
            let has_two_stamps = self.own.lineages.of(region).may_have_restamped(lineage, total.writer);
            let presence = |stamp| match lineage.presence(total.writer, stamp) {
                Presence::Missing if has_two_stamps => self.settle(Presence::Unknown),
                presence => self.settle(presence),
            };
            let seen = counter.seen.like(region, total).filter(|seen| seen.first == total.first);
            let is_recorded = theirs.is_some_and(|theirs| theirs.has_total(region, total));
            let is_had = match presence(total.last) {
                // A counter that is never idle has totals of writers that all have dropped.
                Presence::Unknown => self.own.lineages.of(region).lacks(total.writer),
                known => known == Presence::Present,
            };
            let is_replaced = is_new
                && seen
                    .is_some_and(|seen| presence(seen.last) == Presence::Missing || seen.last == total.last);
            if is_recorded || !is_had && (presence(total.first) == Presence::Missing || is_replaced) {
                new.totals.set(region, total);
                // A command has taken them at the sender, so they are in no value.
                let is_taken = |seen: &Total| {
                    theirs.is_some_and(|theirs| theirs.is_removed_by_command() && theirs.has_taken(seen.last))
                };
                if let Some(seen) = seen.filter(|seen| {
                    is_new || is_taken(seen) || !is_void && presence(seen.last) == Presence::Missing
                }) {
                    new.seen.set(region, seen);
                } else if let Some(seen) = seen.filter(|_| !is_new && settled.is_written) {
                    // They stand on top of the value again.
                    let without = Amount::default().minus(seen.sum);
                    settled.value = Some(values.sum(kind, settled.value.as_deref(), without));
                }
            } else if is_had || self.yields {
                old.set(region, total);
            } else {
                // The sender has settled a part of this total, and it is not known how much.
                return None;
            }
        }
        if let Some(counter) = &mut settled.counter {
            counter.totals = old;
        }
        if !is_new {
            (item.version, item.expired, item.value) =
                (Version::default(), None, settled.shown(kind, values));
            item.is_written = item.value.is_some();
        } else if settled.added().is_some() && !item.version.is_removed() {
            // They are in the sender's value, which this write replaces.
            item.value = settled.shown(kind, values);
            // A third region may have this write with these increments on top, and would send them again.
            item.version = settled.version_of_sum();
            // A total that the sender has forgotten stays away: this state of it may be an early one.
            let old = settled.counter.iter().flat_map(|counter| counter.totals.iter());
            for (region, total) in old.filter(|(_, total)| total.last > self.theirs.cut) {
                new.totals.set(region, total);
                new.seen.set(region, total);
            }
        }
        item.counter = (new.totals != Totals::default()).then(|| Box::new(new));
        Some(())
    }

    /// A command that the sender has had may be older than its value. Any other must stand above what the sender has forgotten.
    fn sifted_commanded(&self, mut kept: Box<Commanded>) -> Option<Box<Commanded>> {
        if kept.item.version.stamp > self.theirs.cut {
            // Below a new time it may have an old value.
            return (kept.item.value_written_at() > Some(self.theirs.cut)).then_some(kept);
        }
        let is_had =
            kept.item.version == Version::default() || self.of_version(&kept.item) == Presence::Present;
        kept.item = Item::default();
        is_had.then_some(kept)
    }

    /// Whether a third region has refused an expiry of the sender, which has yet to hear of that.
    fn is_revival_on_its_way(&self, item: &Item, theirs: &SentKey<'_>) -> bool {
        let reviver = item
            .version
            .reviver
            .filter(|by| *by != self.me && item.version.is_revived() && !item.version.is_retimed());
        reviver.and_then(|by| item.changes.get(by)).is_some_and(|change| self.of(change) == Presence::Missing)
            && theirs.has_expiries
    }

    fn of_version(&self, item: &Item) -> Presence {
        match item.version.reviver {
            _ if item.version == Version::default() => Presence::Present,
            Some(_) if item.is_lifted() && self.theirs.has_for_certain(self.own, item.origin) => {
                Presence::Present
            }
            Some(lifter) if item.is_lifted() => self.of(item.changes.of(lifter)),
            _ => self.of(item.made_at()),
        }
    }

    fn of(&self, change: Stamp) -> Presence {
        self.settle(self.theirs.presence(self.own, change))
    }
    fn settle(&self, presence: Presence) -> Presence {
        match presence {
            Presence::Unknown if self.yields => Presence::Present,
            // The sender has forgotten no record yet, so nothing can count twice.
            Presence::Unknown if self.theirs.cut <= FIRST_CUT => Presence::Missing,
            known => known,
        }
    }
}

impl SentKey<'_> {
    fn has_ranges(&self) -> bool {
        self.records.keys().any(|(part, _)| matches!(part, Part::Range(_)))
    }

    /// Whether it is another key than the one of which this has expired (R39).
    fn is_made_since(&self, unsent: &Unsent) -> bool {
        let time = self.records.get(&(Part::Expiry, &b""[..])).filter(|_| unsent.key_time.is_some());
        time.is_some_and(|time| time.key_made_at().time() >= unsent.at.time())
    }

    /// Whether the sender has what a version says, so that it does not matter whether it has had that version.
    fn shows(&self, address: Address<'_>, item: &Item) -> bool {
        match address.part {
            Part::Item(kind) if self.kind == Some(kind) => {
                self.items.get(address.name) == item.value.as_ref()
            }
            Part::Item(_) => item.value.is_none(),
            Part::Clear(kind) => self.kind != Some(kind),
            Part::Expiry => self.expiry_ms == decode_expiry(item.value.as_deref()),
            Part::Range(number) => {
                let string = self.items.get(&b""[..]).filter(|_| self.kind == Some(Kind::Whole(number)));
                let range = Bits::of_name(address.name).zip(item.value.as_ref());
                string.zip(range).is_some_and(|(string, (bits, bytes))| bits.are_in(string, bytes))
            }
        }
    }
}
