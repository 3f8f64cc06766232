//! Merges a batch from another region into the ledger and the keyspace.

use crate::address::{Address, OwnedAddress, Part};
use crate::evicted::{RECALL, is_recall};
use crate::forgotten::Forgotten;
use crate::item::{Context, Item, Version};
use crate::ledger::replacement;
use crate::ranges::time_of;
use crate::shape::State;
use crate::{Batch, Cause, Kind, Members, Region, RegionLedger, Stamp, Values, Write};
use proto::WallMs;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// What a batch has caused beside its changes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Received {
    pub conflicts: Vec<Conflict>,
    /// Items that had expired elsewhere and were written again here.
    pub revived: usize,
    /// The merge has made writes of this region: revivals, unions, or the removal of what has lost.
    pub has_written: bool,
}

/// A write that has lost against one which had not seen it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Conflict {
    pub key: Vec<u8>,
    /// The name of the item. `None`: the key has got two types.
    pub name: Option<Vec<u8>>,
    pub winner: Stamp,
    pub loser: Stamp,
}

/// Why a batch was not taken. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// This region does not count the sender yet. The sender is to connect again later.
    Unknown,
    /// The sender was given up. The others may have forgotten what it lacks.
    Lost,
    /// A batch before it has not arrived. The sender is to connect again.
    Gap,
    /// This region has lost changes that it had reported or sent, and the sender counts on them.
    Behind,
}

impl RegionLedger {
    /// The keys and values of those items of a kind that [`RegionLedger::receive`] will not ignore (R7).
    pub fn new_values<'b>(&self, me: Region, batch: &'b Batch, kind: Kind) -> Vec<(&'b [u8], &'b [u8])> {
        let news = batch.records.iter().filter(|(address, item)| {
            address.get().part == Part::Item(kind) && (batch.is_handed_in() || self.lacks(me, item))
        });
        news.filter_map(|(address, item)| Some((address.get().key, item.value.as_deref()?))).collect()
    }

    #[inline]
    pub(crate) fn lacks(&self, me: Region, item: &Item) -> bool {
        !item.changes.iter().all(|(_, change)| self.progress.has(me, change))
    }

    /// Whether the record here has all changes of an item. A merge would only move it to the log's end, so that it is sent again. Regions
    /// could send each other such records for ever, and never come to the batch that moves a position.
    #[inline]
    fn has_merged(&self, from: Region, address: Address<'_>, item: &Item) -> bool {
        let is_of_sender_alone = item.changes.only().is_some_and(|change| change.region() == from);
        let has_all = |own: Cow<'_, Item>| {
            // A greater change of the same region may be another writer's.
            item.changes.iter().all(|(region, change)| change <= own.changes.of(region))
                && !(item.has_news_for(&own) && self.progress.writers.is_some())
        };
        !is_of_sender_alone && self.record(address).is_some_and(has_all)
    }

    /// Takes the next batch of a connection. It may cause writes of this region.
    pub fn receive(
        &mut self,
        values: &mut dyn Values,
        members: &Members,
        batch: &Batch,
        now: WallMs,
    ) -> Result<Received, Refusal> {
        if !members.others.contains(batch.from) {
            return Err(if members.lost.contains(batch.from) { Refusal::Lost } else { Refusal::Unknown });
        }
        self.progress.observe(batch.newest());
        let mut news: SmallVec<[(Address<'_>, &Item); 8]> = SmallVec::new();
        for (address, item) in &batch.records {
            if self.lacks(members.me, item)
                && !self.has_merged(batch.from, address.get(), item)
                && !self.has_had_removal(address.get(), item)
            {
                news.push((address.get(), item));
            }
        }
        let repeated = self.keys_behind_resyncs(members.me, batch.from, &news);
        let mut received = self.merge(values, members.me, &mut news, batch.cut, now);
        if !repeated.is_empty() {
            self.repeat_keys(&repeated, members.me);
            received.has_written = true;
        }
        if let Some(report) = &batch.report {
            if self.progress.writers.is_some() && self.take_writers_report(batch, report) {
                return Ok(received);
            }
            for (region, position) in report.positions.iter() {
                if region == batch.from {
                    self.progress.advance(region, position);
                } else {
                    self.progress.advance_by_detour(region, position);
                }
            }
            self.progress.take_report(batch.from, report.has_all, report.passed_on);
        }
        Ok(received)
    }

    #[inline]
    pub(crate) fn merge(
        &mut self,
        values: &mut dyn Values,
        me: Region,
        records: &mut [(Address<'_>, &Item)],
        senders_cut: Stamp,
        now: WallMs,
    ) -> Received {
        records.sort_by_key(|(address, _)| address.key);
        let clock = self.progress.clock();
        let mut merge = Merge::new(self.write(values, me, now), senders_cut);
        records.chunk_by(|a, b| a.0.key == b.0.key).for_each(|records| merge.key(records[0].0.key, records));
        let received = merge.received;
        Received { has_written: self.progress.clock() > clock, ..received }
    }
}

/// Another region's clock is wrong if a key has expired there that has so long to live here (R26). Choice: far above what clocks in step differ by.
pub(crate) const EARLY_MS: i64 = 5000;

pub(crate) struct Merge<'a> {
    pub write: Write<'a>,
    pub senders_cut: Stamp,
    pub received: Received,
    /// Of the key that is being merged, as it was before.
    pub expiry_ms: Option<i64>,
}

impl<'a> Merge<'a> {
    #[inline]
    pub(crate) fn new(write: Write<'a>, senders_cut: Stamp) -> Merge<'a> {
        Merge { write, senders_cut, received: Received::default(), expiry_ms: None }
    }

    /// All regions have all changes up to this stamp, as this region or the sender knows.
    #[inline]
    pub(crate) fn cut(&self) -> Stamp {
        self.senders_cut.max(self.write.ledger.cut())
    }

    pub(crate) fn context(&self, kind: Kind) -> Context<'_> {
        Context { kind, values: &*self.write.values, forgotten: self.forgotten() }
    }
    pub(crate) fn forgotten(&self) -> Forgotten<'_> {
        self.write.ledger.forgotten_at(self.cut())
    }

    fn key(&mut self, key: &[u8], records: &[(Address<'_>, &Item)]) {
        if self.stays_evicted(key, records) {
            return;
        }
        self.write.values.begin_merge(key);
        self.recall_if_evicted(key, records);
        self.expire_what_is_made_anew(key, records);
        let kind_before = self.write.values.kind(key);
        if self.replace(key, kind_before, records) {
            return self.write.values.end_merge(key, Cause::Replaced);
        }
        let (expiry_before, cause) = (self.write.values.expiry(key), self.cause(records));
        self.expiry_ms = expiry_before;
        let expiry = records.iter().find(|(address, _)| address.part == Part::Expiry).map(|(_, item)| *item);
        // A restored region needs its own time back to refuse an expiry.
        let mut expired = Vec::new();
        if let Some(own) =
            expiry.filter(|own| own.changes.get(self.write.me).is_some() && self.write.ledger.is_pending())
        {
            let had_time = self.has_set_time(key);
            // Another region has replaced the time here, so that does not tell of a wrong clock (R26).
            if own.version.stamp > self.write.time_of_expiry(key)
                && own.version.stamp.region() != self.write.me
            {
                self.expiry_ms = None;
            }
            self.merge_expiry(key, (own, records), kind_before.is_some(), expiry_before);
            if !had_time && self.has_set_time(key) {
                expired = self.take_back_expiries(key, records);
            }
        }
        let mut is_cleared = false;
        for (address, clear) in records {
            if let Part::Clear(kind) = address.part {
                self.clear(key, kind, clear);
                is_cleared = true;
            }
        }
        let strings = self.patched_strings(key, records);
        // Items of the kind that the key has come first: they may be what removes it.
        let mut by_kind: BTreeMap<(bool, Kind), Vec<State<'_>>> = BTreeMap::new();
        for (address, item) in
            records.iter().copied().chain(expired.iter().map(|(own, item)| (own.get(), item)))
        {
            if let Part::Item(kind) = address.part {
                let merged = (address, self.merged(address, kind, item));
                // Only now, since the merge asks whether the slot has had these totals before.
                self.write.ledger.note_former_totals(item);
                by_kind.entry((Some(kind) != kind_before, kind)).or_default().push(merged);
            }
        }
        by_kind.into_iter().for_each(|((_, kind), items)| self.show(key, kind, items));
        strings.into_iter().for_each(|string| self.show_patched(key, string));
        if let Some(expiry) = expiry {
            self.merge_expiry(key, (expiry, records), kind_before.is_some(), expiry_before);
        }
        let Write { ledger, values, .. } = &mut self.write;
        let is_here = values.kind(key).is_some();
        if is_here {
            values.set_expiry(key, ledger.recorded_expiry(key).unwrap_or(expiry_before));
        }
        if !is_here || is_cleared {
            ledger.keep_expiry(key, expiry_before);
        }
        values.end_merge(key, cause);
    }

    /// What has happened to a key in the region that sends these records.
    fn cause(&self, records: &[(Address<'_>, &Item)]) -> Cause {
        let of_record = |(address, item): &(Address<'_>, &Item)| match address.part {
            Part::Clear(_) | Part::Item(_) if item.expired == Some(RECALL) => Cause::Recalled,
            Part::Clear(_) | Part::Item(Kind::Whole(_)) if !item.is_live() => {
                if item.expired.is_some() {
                    Cause::Expired
                } else {
                    Cause::Deleted
                }
            }
            Part::Item(Kind::Collection(_)) if item.has_run_out() => Cause::ItemExpired,
            Part::Item(Kind::Collection(_)) if item.expired > Some(Stamp::default()) => Cause::Expired,
            Part::Item(_) if item.added().is_some() => {
                let own = self.write.ledger.record(*address).unwrap_or_default();
                if item.has_added_more_than(&own) { Cause::Added } else { Cause::Edited }
            }
            _ => Cause::Edited,
        };
        records.iter().map(of_record).max().unwrap_or(Cause::Edited)
    }

    /// Carries out a SET that meets nothing but earlier writes of its own region, as most do. False: nothing has changed.
    fn replace(&mut self, key: &[u8], kind_before: Option<Kind>, records: &[(Address<'_>, &Item)]) -> bool {
        let ([value, expiry], Write { ledger, values, .. }) = (records, &mut self.write) else {
            return false;
        };
        let Some(((kind, stamp, at_ms), value)) = replacement(*value, *expiry).zip(value.1.value.as_ref())
        else {
            return false;
        };
        let is_done = kind_before.is_none_or(|own| own == kind)
            && ledger.records.replace(ledger.progress.clock(), key, kind, stamp, at_ms);
        if is_done {
            values.set(key, kind, b"", value);
            values.set_expiry(key, at_ms);
        }
        is_done
    }

    /// The state of an item here, merged with that from elsewhere.
    fn merged(&mut self, address: Address<'_>, kind: Kind, other: &Item) -> Item {
        let mut own = self.write.ledger.state(address, self.write.values);
        if own.is_settled_in(other) {
            own.write_if_made_of_ranges(self.write.me);
        }
        self.run_out_with_sum(kind, &mut own, other);
        let (mut edited, is_whole) = (own.edited_at().max(other.edited_at()), matches!(kind, Kind::Whole(_)));
        let greatest = own.version.max(other.version);
        let command =
            own.command_beside_expiry(other).filter(|_| is_whole && self.write.ledger.has_writers());
        let commanded = self.commanded_of_both(address, kind, &own, other);
        let mut merged =
            self.merge_commanded((address.key, kind), (own, other), commanded, |merge, mut own| {
                if let Some(merged) = merge.merge_prolonged(address, kind, &own, other) {
                    return merged;
                }
                if own.unsent.is_some() || other.unsent.is_some() {
                    own.unsent = merge.take_unsent(address, kind, &mut own, other);
                    edited = own.edited_at().max(other.edited_at());
                }
                merge.merge_states(address, kind, own, other)
            });
        merged.drop_needless_unsent(self.write.ledger.cut());
        // What this region has added is no command, unless it has written a new value.
        let last = merged.changes.greatest();
        if is_whole && last > edited && last != merged.version.stamp && self.write.ledger.has_writers() {
            merged.edited = Some(edited);
        }
        merged.set_command(command.filter(|_| merged.version <= greatest));
        merged
    }

    #[inline]
    pub(crate) fn merge_states(&mut self, address: Address<'_>, kind: Kind, own: Item, other: &Item) -> Item {
        let Some(time) = own.later_time(other, self.context(kind)) else {
            return self.merge_values(address, kind, own, other);
        };
        let mut merged = self.merge_values(address, kind, own, other);
        if merged.take_time(&time, self.context(kind)) {
            merged.changes.set(self.write.me, self.write.stamp());
        }
        merged
    }

    #[inline]
    fn merge_values(&mut self, address: Address<'_>, kind: Kind, mut own: Item, other: &Item) -> Item {
        if self.stays_removed(address, kind, &own, other) {
            own.merge(other);
            own.remove(self.write.ledger.cut(), None, self.write.stamp());
            return own;
        }
        if self.undo_revival(&mut own, other) || self.renew_recall(address.key, kind, &mut own, other) {
            return own;
        }
        if self.undo_lift(&mut own, other) || self.keep_new_counter(address.key, kind, &mut own, other) {
            return own;
        }
        if self.raise_floors(&mut own, other) {
            return own;
        }
        let is_joined = match self.write.ledger.has_writers() {
            true => {
                self.join_rewritten(address.key, kind, &mut own, other)
                    || self.spare_below_write(kind, &mut own, other)
            }
            false => self.join_without_writers(kind, &mut own, other),
        };
        if is_joined {
            return own;
        }
        let additions = self.unseen_additions(address.key, kind, &own, other);
        let union = additions.or_else(|| self.note_conflict(address, kind, &own, other));
        self.revive_if_prolonged(address.key, kind, &mut own, other);
        self.revive_if_attached(address, kind, &mut own, other);
        let lacks_expired = own.version.is_after_expiry() && other.version.is_after_expiry();
        let (time, overtaken) = (time_of(&own), self.overtaken_removal(kind, &own, other));
        let has_removed_more = self.write.ledger.shows_ranges_seen_by(address.key, kind, &own, other);
        let recalled_at = own.recalled_at();
        let command = own.command_beside_expiry(other).filter(|_| self.write.ledger.has_writers());
        let is_whole = matches!(kind, Kind::Whole(_)) && self.write.ledger.has_writers();
        let removal = own.removal_above(other).filter(|_| is_whole);
        let has_two_expiries = is_whole && own.is_removed_by_expiry() && other.is_removed_by_expiry();
        let known = own.expired.max(other.expired).filter(|_| has_two_expiries);
        own.merge(other);
        own.set_command(command);
        if let Some(removal) = removal {
            removal.give_to(&mut own);
        }
        own.expired = overtaken.or(known).or(own.expired);
        let is_later =
            time_of(&own) > time && other.version != Version::default() || own.recalled_at() > recalled_at;
        if own.version.is_removed() && (is_later || has_removed_more) {
            // Ranges may have made it anew since an earlier removal (R22).
            (own.value, own.is_written) = (None, false);
        }
        if union.is_some() && union != own.value {
            let stamp = self.write.stamp();
            let version = if lacks_expired { Version::written_after_expiry } else { Version::written };
            own.write(version(stamp), union, stamp);
        }
        own
    }

    /// Writes an item again that `removal` would remove by an expiry time which this region has replaced (R14).
    fn revive_if_prolonged(&mut self, key: &[u8], kind: Kind, own: &mut Item, removal: &Item) {
        // A region that waits for the key itself has only the ranges or increments that have arrived meanwhile.
        if is_recall(own) && is_recall(removal) {
            return;
        }
        // A whole value may have the stamp of its key's expiry time, and has no time of its own.
        let has_run_out = matches!(kind, Kind::Collection(_)) && removal.has_run_out();
        let is_refused = |own: &Item| match has_run_out && removal.version.is_removed() {
            true => self.is_early(kind, own, removal),
            false => {
                let known = removal.expired.filter(|_| removal.is_removed_by_expiry());
                self.has_prolonged(key, removal)
                    || known.is_some_and(|known| self.stands_in(key, (own, removal), known))
                    || own.counter.is_none() && self.is_of_former_key(key, removal)
            }
        };
        // Increments on top of a removal are on their way to the region that recalls the key.
        let is_sent = removal.expired == Some(RECALL) && own.is_removed_by_command() && !own.is_written;
        // A string that is made of ranges alone has no write to go back to (R22).
        let is_patched = own.version.is_removed() && own.is_written;
        if is_patched && removal.is_removed_by_expiry() {
            if time_of(removal) <= time_of(own) || !is_refused(own) {
                return;
            }
            // Ranges that the cut has passed may have no record any more. Then the string is written as a whole.
            let has_all_ranges = time_of(own) > self.write.ledger.cut() || !self.write.ledger.has_writers();
            if has_all_ranges || self.is_made_elsewhere_since(key, removal) {
                return self.raise_ranges(key, kind, own, removal);
            }
        }
        let hides_ranges =
            is_patched && removal.expired.is_some() && removal.changes.greatest() > time_of(own);
        if own.is_live() && (removal.version > own.version || hides_ranges) && !is_sent && is_refused(own) {
            let version = removal.version.revived(self.write.me);
            if is_patched {
                let (shown, stamp) = (self.write.shown(kind, own), self.write.stamp());
                // It must not win against a later write that has not arrived yet.
                let last = self.write.ledger.newest_range(key, kind).max(time_of(own));
                let revival = own.version.max(removal.version).revived(self.write.me);
                let version = match self.write.ledger.has_writers() {
                    false => Version::written(stamp),
                    true if last <= revival.stamp => revival,
                    true => Version::written(self.write.ledger.progress.least_above(self.write.me, last)),
                };
                own.write(version, shown, stamp);
                own.see_ranges(self.write.ledger.last_ranges_of(key, kind).as_ref());
            } else if removal.expired == Some(RECALL) {
                // A recall takes no increments.
                own.version = version;
                own.changes.set(self.write.me, self.write.stamp());
            } else if self.takes_only_of_former_key(key, kind, own, removal) {
                return;
            } else {
                self.write_what_is_taken(kind, own, removal, version);
            }
            self.received.revived += 1;
        }
    }

    /// Counts a write that loses unseen. Where two such values can be united, it returns their union instead (R18).
    fn note_conflict(
        &mut self,
        address: Address<'_>,
        kind: Kind,
        own: &Item,
        other: &Item,
    ) -> Option<Vec<u8>> {
        let (winner, loser) = if own.version > other.version { (own, other) } else { (other, own) };
        let lost = loser.version.stamp;
        // What ranges have made of a removed string is no write (R22).
        let dropped = loser.value.as_ref().filter(|_| !loser.version.is_removed());
        let (kept, dropped) = winner.value.as_ref().zip(dropped).filter(|(a, b)| a != b)?;
        let is_unseen = lost > winner.changes.of(lost.region()).max(self.cut());
        if !is_unseen {
            let lacks_expired = match other.version > own.version {
                true => self.is_made_after_refused_expiry(address.key, kind, other),
                false => self.is_made_before_revival(address.key, kind, own, other),
            };
            return lacks_expired.then(|| self.write.values.union(kind, kept, dropped)).flatten();
        }
        let union = self.write.values.union(kind, kept, dropped);
        if union.is_none() {
            let (key, name) = (address.key.to_vec(), Some(address.name.to_vec()));
            self.received.conflicts.push(Conflict { key, name, winner: winner.version.stamp, loser: lost });
        }
        union
    }

    /// R11. It takes as long as the key has records, unless it is refused.
    fn clear(&mut self, key: &[u8], kind: Kind, clear: &Item) {
        let is_here = self.write.values.kind(key) == Some(kind);
        let mut addresses =
            Vec::from_iter(self.write.ledger.items(key, kind).map(|(own, _)| OwnedAddress::new(own)));
        if is_here && self.has_prolonged(key, clear) {
            let names = self.write.values.names(key);
            let all = names.iter().map(|name| Address::item(key, kind, name));
            addresses
                .extend(all.filter(|own| self.write.ledger.record(*own).is_none()).map(OwnedAddress::new));
        }
        // Another region may have forgotten the items that such a clear spares, and loses them to it unless they follow (R24).
        let (progress, region) = (&self.write.ledger.progress, clear.made_at().region());
        let position = progress.has_pending_writer(region).then(|| progress.positions().of(region));
        let mut items = Vec::with_capacity(addresses.len());
        for address in addresses.iter().map(OwnedAddress::get) {
            let own = self.write.ledger.state(address, self.write.values);
            let commanded = self.commanded_with_clear(address, kind, &own, clear);
            let mut item = self.merge_commanded((key, kind), (own, clear), commanded, |merge, mut item| {
                merge.revive_if_prolonged(key, kind, &mut item, clear);
                merge.lift_above(clear, &mut item);
                let command = item.command_beside_expiry(clear).filter(|_| merge.write.ledger.has_writers());
                item.merge_version(clear);
                item.set_command(command);
                item
            });
            if clear.expired.is_none() {
                self.keep_marks_alone(address, kind, &mut item);
            }
            // No region has forgotten an item above a position here.
            let is_late =
                clear.origin != Stamp::default() || position.is_some_and(|own| item.version.stamp <= own);
            if is_late && item.is_live() {
                item.repeat(self.write.stamp());
            }
            items.push((address, item));
        }
        if is_here {
            self.write.values.delete(key);
        }
        let (cut, has_writers) = (self.cut(), self.write.ledger.has_writers());
        self.write.ledger.change(Address::clear(key, kind), |own| {
            // A clear that the sender has forgotten says nothing of the items that it means now (R33).
            if own.made_at() <= cut.max(clear.version.stamp) && clear.version > own.version {
                own.expired = clear.expired;
            }
            let command = own.command_beside_expiry(clear).filter(|_| has_writers);
            own.merge(clear);
            own.set_command(command);
        });
        self.show(key, kind, items);
    }

    /// Puts states of one kind into the ledger and the keyspace.
    fn show(&mut self, key: &[u8], kind: Kind, mut items: Vec<State<'_>>) {
        let attached = self.take_attached(key, kind, &mut items);
        let newest = items.iter().filter(|(_, item)| item.is_live()).map(|(_, item)| item.newest()).max();
        let has_lost = newest.is_some_and(|newest| self.loses_to_other_kind(key, kind, newest));
        let is_beside_other = self.write.values.kind(key).is_some_and(|own| own != kind);
        if !is_beside_other && self.write.values.has_rivals(kind) {
            self.show_among_rivals(key, kind, std::mem::take(&mut items));
        }
        for (address, item) in items {
            let shown = self.write.shown(kind, &item);
            self.write.ledger.change(address, |own| *own = item);
            match shown {
                Some(_) if has_lost => self.write.note_removal(address, None),
                Some(value) => self.write.values.set(key, kind, address.name, &value),
                None if self.write.values.kind(key) == Some(kind) => {
                    self.write.values.remove(key, address.name)
                }
                None => {}
            }
        }
        attached.into_iter().for_each(|attached| self.show_attached(key, kind, attached));
        for name in self.write.values.take_dropped(key) {
            let address = Address::item(key, kind, &name);
            // Mostly the sender has dropped it too, and its removal was among the items (R23).
            if self.write.ledger.record(address).is_none_or(|item| item.is_live()) {
                self.write.note_removal(address, None);
            }
        }
    }

    /// Whether the key has another kind that was written after `newest`. One that was written before is removed (R12).
    pub(crate) fn loses_to_other_kind(&mut self, key: &[u8], kind: Kind, newest: Stamp) -> bool {
        let Some(other) = self.write.values.kind(key).filter(|other| *other != kind) else { return false };
        let others = self.write.ledger.live_items(key, other).map(|(_, item)| item.newest());
        let others = others.fold(self.write.ledger.newest_range(key, other), Stamp::max);
        let (winner, loser) = (newest.max(others), newest.min(others));
        self.received.conflicts.push(Conflict { key: key.to_vec(), name: None, winner, loser });
        if others < newest {
            self.write.remove_key(key, None);
        }
        others >= newest
    }
}
