//! Parts of a string that a command has overwritten: SETBIT, SETRANGE, BITFIELD (R22).
//!
//! Each range is a record with its bits. The keyspace shows the string's last whole value, with the *visible* ranges on top of it. Of
//! the same bits the later range counts. A range is visible if it is later than that value, or than the string's removal. A region that
//! receives a range from before its own write of the string had not seen it, and makes it visible: [`Item::expired`] of a range is the
//! write that it stands on top of. No range is visible on a write or a removal that has seen it (`removed_ranges.rs`).
//!
//! A removed string that has visible ranges is *written* in the ledger alone. Batches tell only of its removal.
//!
//! Invariant: in the log a string's record stands behind its ranges. So who gets a value that has ranges in it has their records.

use crate::address::{Address, Part};
use crate::evicted::RECALL;
use crate::item::{Item, Version};
use crate::receive::Merge;
use crate::region::ByRegion;
use crate::wire::Out;
use crate::{Kind, Region, RegionLedger, RegionSet, Stamp, Write};
use proto::WallMs;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

/// Some bits of a string, counted from the highest of its first byte.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bits {
    start: u64,
    end: u64,
}

/// A name begins with the class of its length, so that the ranges at a place are found without reading the others.
type Name = [u8; 13];
const CLASSES: u8 = 11;
const END_MAX: u64 = 1 << 40;
/// Of other regions' ranges that go along with a string. Choice: a batch has so much room beside the longest string.
pub(crate) const ALONG_BYTES_MAX: usize = 32 << 20;

/// The longest range of a class.
fn bits_max(class: u8) -> u64 {
    1 << (4 * class)
}

impl Bits {
    /// `None`: there is no bit in it, or it ends beyond every string.
    pub fn new(Range { start, end }: Range<u64>) -> Option<Bits> {
        (start < end && end <= END_MAX).then_some(Bits { start, end })
    }
    /// The bytes of the string that hold them.
    pub fn bytes(self) -> Range<usize> {
        (self.start / 8) as usize..self.end.div_ceil(8) as usize
    }
    /// Copies the bits. Both slices are the [`Bits::bytes`] of a string.
    pub fn copy(self, from: &[u8], to: &mut [u8]) {
        let (last, kept) = (to.len() - 1, (to[0], to[to.len() - 1]));
        to.copy_from_slice(from);
        let (before, behind) = (!(0xff >> (self.start % 8)), 0x7f >> ((self.end - 1) % 8));
        to[0] = to[0] & !before | kept.0 & before;
        to[last] = to[last] & !behind | kept.1 & behind;
    }

    /// Whether a string has these bits as they are in `bytes`, which are its [`Bits::bytes`].
    pub(crate) fn are_in(self, string: &[u8], bytes: &[u8]) -> bool {
        let Some(own) = string.get(self.bytes()) else { return false };
        let mut patched = own.to_vec();
        self.copy(bytes, &mut patched);
        patched == own
    }

    /// Where its bytes are among those of `outer`.
    fn bytes_within(self, outer: Bits) -> Range<usize> {
        let (Range { start, end }, first) = (self.bytes(), outer.bytes().start);
        start - first..end - first
    }
    fn shared_with(self, other: Bits) -> Option<Bits> {
        Bits::new(self.start.max(other.start)..self.end.min(other.end))
    }
    fn name(self) -> Name {
        let class = (0..CLASSES).find(|class| self.end - self.start <= bits_max(*class));
        name(class.expect("the last class has all"), self.start, self.end)
    }
    pub(crate) fn of_name(name: &[u8]) -> Option<Bits> {
        let number =
            |at: usize| Some(name.get(at..at + 6)?.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte)));
        Bits::new(number(1)?..number(7)?).filter(|bits| bits.name() == name)
    }
}

fn name(class: u8, start: u64, end: u64) -> Name {
    let mut name = [class; 13];
    name[1..7].copy_from_slice(&start.to_be_bytes()[2..]);
    name[7..].copy_from_slice(&end.to_be_bytes()[2..]);
    name
}

fn address<'a>(key: &'a [u8], kind: Kind, name: &'a [u8]) -> Address<'a> {
    let (Kind::Whole(number) | Kind::Collection(number)) = kind;
    Address { key, part: Part::Range(number), name }
}

/// The time of a whole value or of its removal. Ranges from before it are not visible.
pub(crate) fn time_of(whole: &Item) -> Stamp {
    if whole.version.is_removed() { whole.edited_at() } else { whole.version.stamp }
}

/// When a region has last written or removed a whole value. Its expiry does not count: a range from before expires with the value, or the
/// expiry is refused. Nor does that refusal count. A range on top of it would stand on top of later values of its own region too.
fn last_write_of(region: Region, whole: &Item) -> Stamp {
    let has_expired = whole.version.is_removed() && whole.expired.is_some() && !whole.is_written
        || whole.is_removed_by_expiry();
    if !has_expired && !whole.version.is_revived() && !whole.is_answer_of_ranges() {
        let edited = whole.edited.map(|last| if last.region() == region { last } else { Stamp::default() });
        edited.unwrap_or(whole.changes.of(region))
    } else if whole.version.stamp.region() == region {
        whole.version.stamp
    } else {
        Stamp::default()
    }
}

/// When the other regions have last written a whole value, or removed it by a command.
fn last_write_beside(region: Region, whole: &Item) -> Stamp {
    if !whole.is_written && !whole.is_removed_by_command() {
        return Stamp::default();
    }
    let last = time_of(whole);
    if last.region() != region {
        return last;
    }
    // Later changes only send it again.
    let others = whole.changes.iter().filter(|(other, change)| *other != region && *change < last);
    others.map(|(_, change)| change).max().unwrap_or_default()
}

/// The latest time of a whole value on top of which a range is visible.
pub(crate) fn top_of(range: &Item) -> Stamp {
    range.version.stamp.max(range.expired.unwrap_or_default())
}

/// A region may put a range on top of its own write when a cut has passed that.
fn is_raised_after(range: &Item, cut: Stamp) -> bool {
    range.expired.is_some_and(|top| range.changes.of(top.region()).min(range.edited_at()) > cut)
}

/// Whether a range stands on top of this state of its whole value.
pub(crate) fn is_visible(range: &Item, whole: &Item) -> bool {
    top_of(range) >= time_of(whole) && !whole.hides_range(range.version.stamp)
}

impl Item {
    /// Puts a range on top of the whole value of the time `top`.
    fn raise(&mut self, top: Stamp, stamp: Stamp) {
        (self.expired, self.edited) = (Some(top), None);
        self.changes.set(stamp.region(), stamp);
    }

    /// Whether another region has forgotten the record of this value, and has added to it.
    pub(crate) fn is_settled_in(&self, other: &Item) -> bool {
        other.version == Version::default() && other.counter.is_some() && other.value == self.value
    }

    /// Turns the removal of a string that ranges have made anew into a write right above it, which hides no later range. A region that
    /// has forgotten the removal would take its repetition for another one.
    pub(crate) fn write_if_made_of_ranges(&mut self, me: Region) {
        if self.version.is_removed() && self.is_written && self.expired != Some(RECALL) {
            let time = time_of(self).max(self.version.stamp.next(me, WallMs(0)));
            (self.version, self.expired) = (Version::written(time), None);
            self.see_ranges(None);
        }
    }
}

/// A range with its record.
struct Patch<'a> {
    bits: Bits,
    item: Cow<'a, Item>,
}

impl Patch<'_> {
    /// The bits that it shares with others, and its bytes for them.
    fn part_at(&self, bits: Bits) -> (Bits, &[u8]) {
        let shared = bits.shared_with(self.bits).expect("it is there");
        (shared, &self.item.value.as_deref().expect("it was checked")[shared.bytes_within(self.bits)])
    }
}

impl RegionLedger {
    /// The ranges of a string, from a name on.
    fn ranges<'s, 'a>(
        &'s self,
        key: &'a [u8],
        kind: Kind,
        from: &'a [u8],
    ) -> impl Iterator<Item = Patch<'s>> + use<'s, 'a> {
        let has_any = self.records.has_ranges() && matches!(kind, Kind::Whole(_));
        let all = has_any.then(|| self.records.logged_from(address(key, kind, from))).into_iter().flatten();
        all.map(|(address, item)| Patch { bits: Bits::of_name(address.name).expect("it was checked"), item })
    }
    fn range(&self, key: &[u8], kind: Kind, bits: Bits) -> Option<Patch<'_>> {
        Some(Patch { bits, item: self.record(address(key, kind, &bits.name()))? })
    }
    pub(crate) fn has_ranges(&self, key: &[u8], kind: Kind) -> bool {
        self.records.has_ranges() && self.ranges(key, kind, b"").next().is_some()
    }
    pub(crate) fn newest_range(&self, key: &[u8], kind: Kind) -> Stamp {
        self.ranges(key, kind, b"").map(|patch| patch.item.version.stamp).max().unwrap_or_default()
    }

    /// As [`RegionLedger::last_ranges`], of this string alone.
    pub(crate) fn last_ranges_of(&self, key: &[u8], kind: Kind) -> Option<ByRegion<Stamp>> {
        let mut last = None::<ByRegion<Stamp>>;
        for patch in self.ranges(key, kind, b"").filter(|_| self.has_writers()) {
            let stamp = patch.item.version.stamp;
            last.get_or_insert_default().raise(stamp.region(), stamp);
        }
        last
    }

    /// Gives a visible range a new stamp, and the bits that its string has now.
    pub(crate) fn write_range_again(&mut self, range: Address<'_>, me: Region) {
        let (Part::Range(number), Some(bits)) = (range.part, Bits::of_name(range.name)) else { return };
        let (key, kind) = (range.key, Kind::Whole(number));
        let whole = self.record(Address::item(key, kind, b"")).unwrap_or_default();
        let mut visible = self.ranges_at(key, kind, bits);
        visible.retain(|patch| is_visible(&patch.item, &whole));
        if !visible.iter().any(|patch| patch.bits == bits) {
            return;
        }
        let mut bytes = vec![0; bits.bytes().len()];
        for patch in visible {
            let (shared, part) = patch.part_at(bits);
            shared.copy(part, &mut bytes[shared.bytes_within(bits)]);
        }
        let stamp = self.progress.next_stamp(me, WallMs(0));
        self.change(range, |item| item.write(Version::written(stamp), Some(bytes), stamp));
        self.follow_ranges(key, kind);
    }

    /// Moves the record of a string that is there behind those of its ranges.
    fn follow_ranges(&mut self, key: &[u8], kind: Kind) {
        let whole = Address::item(key, kind, b"");
        if self.record(whole).is_some() {
            self.change(whole, |item| item.is_written = true);
        }
    }

    /// Whether a string has ranges that are not visible on top of this state of its whole value.
    pub(crate) fn hides_ranges(&self, key: &[u8], kind: Kind, whole: &Item) -> bool {
        self.ranges(key, kind, b"").any(|patch| top_of(&patch.item) < time_of(whole))
    }

    /// Writes the ranges in a string's value whose changes do not go along by themselves. A command that removes the value at the
    /// receiver has seen them. Returns the number of records.
    pub(crate) fn write_ranges_of_others(
        &self,
        whole: Address<'_>,
        origins: RegionSet,
        out: &mut Out<'_>,
    ) -> usize {
        let Part::Item(kind @ Kind::Whole(_)) = whole.part else { return 0 };
        let Some(state) = self.record(whole).filter(|state| !state.version.is_removed()) else { return 0 };
        let (start, mut count) = (out.len(), 0);
        let mut last_left_out = BTreeMap::<Region, Patch<'_>>::new();
        for patch in self.ranges(whole.key, kind, b"") {
            let Patch { bits, item } = &patch;
            if !is_visible(item, &state) || item.changes.iter().any(|(region, _)| origins.contains(region)) {
                continue;
            }
            let stamp = item.version.stamp;
            if out.len() - start + bits.bytes().len() <= ALONG_BYTES_MAX {
                out.record_of_last_key(address(whole.key, kind, &bits.name()), item);
                count += 1;
            } else if last_left_out.get(&stamp.region()).is_none_or(|last| last.item.version.stamp < stamp) {
                last_left_out.insert(stamp.region(), patch);
            }
        }
        // Who has seen one bit of a region's last range has seen all its ranges. The rest comes from that region.
        for patch in last_left_out.values() {
            let (bit, byte) = patch.part_at(Bits { end: patch.bits.start + 1, ..patch.bits });
            let item = Item { value: Some(byte.to_vec()), ..patch.item.clone().into_owned() };
            out.record_of_last_key(address(whole.key, kind, &bit.name()), &item);
        }
        count + last_left_out.len()
    }

    /// Whether `other` has seen ranges that have made a removed string anew here. `own`: its state here.
    pub(crate) fn shows_ranges_seen_by(&self, key: &[u8], kind: Kind, own: &Item, other: &Item) -> bool {
        let is_seen =
            |patch: Patch<'_>| is_visible(&patch.item, own) && other.has_seen_range(patch.item.version.stamp);
        other.has_seen_more_ranges_than(own)
            && own.version.is_removed()
            && self.ranges(key, kind, b"").any(is_seen)
    }

    /// The ranges that have some of these bits, in the order of their stamps.
    fn ranges_at(&self, key: &[u8], kind: Kind, bits: Bits) -> Vec<Patch<'_>> {
        let (mut found, mut next) = (Vec::new(), 0);
        // Classes without ranges are passed over.
        while let Some(class) = self.ranges(key, kind, &[next]).next().map(|first| first.bits.name()[0]) {
            let from = name(class, (bits.start + 1).saturating_sub(bits_max(class)), 0);
            let near = self.ranges(key, kind, &from);
            let near = near.take_while(|patch| patch.bits.name()[0] == class && patch.bits.start < bits.end);
            found.extend(near.filter(|patch| patch.bits.end > bits.start));
            next = class + 1;
        }
        found.sort_by_key(|patch| patch.item.version.stamp);
        found
    }
}

impl Write<'_> {
    /// Overwrites bits of a string, which is made or grows as need be. `bytes`: its [`Bits::bytes`] afterwards.
    pub fn set_bits(&mut self, key: &[u8], kind: Kind, bits: Bits, bytes: &[u8]) {
        self.open(key, kind);
        self.values.set_bits(key, kind, bits, bytes);
        let whole = self.ledger.record(Address::item(key, kind, b"")).unwrap_or_default();
        if whole.counter.is_some() {
            return self.note_write(Address::item(key, kind, b""));
        }
        let stamp = self.stamp();
        self.ledger.change(address(key, kind, &bits.name()), |item| {
            item.write(Version::written(stamp), Some(bytes.to_vec()), stamp);
        });
        self.ledger.follow_ranges(key, kind);
    }

    /// Whether a string is made of ranges that not all regions have, so that an increment must be a write of its whole value.
    pub(crate) fn is_patched(&self, key: &[u8], kind: Kind, whole: &Item) -> bool {
        whole.version.is_removed() && whole.is_written || self.ledger.has_ranges(key, kind)
    }
}

/// A string with ranges that a batch changes.
pub(crate) struct Patched {
    kind: Kind,
    /// The ranges that the batch has.
    taken: Vec<Bits>,
    /// The batch has the record of its whole value too.
    is_replaced: bool,
    /// That record is a removal.
    is_removed: bool,
    /// The batch brings increments that this region did not have, of another value than the ranges have made here.
    is_added_to: bool,
    /// Bits that the string shows belong to no visible range any more.
    has_lost_range: bool,
}

impl Merge<'_> {
    /// Takes the ranges among the records of a key into the ledger, before its items are merged.
    pub(crate) fn patched_strings(&mut self, key: &[u8], records: &[(Address<'_>, &Item)]) -> Vec<Patched> {
        let mut strings = Vec::new();
        for kind in strings_of(records) {
            let has_lost_range = self.replaces_visible_range(key, kind, records);
            let (taken, whole) = (self.take_ranges(key, kind, records), Address::item(key, kind, b""));
            let own = self.write.ledger.record(whole).unwrap_or_default();
            if self.write.is_patched(key, kind, &own) {
                let sent = records.iter().find(|(address, _)| *address == whole).map(|(_, item)| item);
                let is_added_to = sent.is_some_and(|sent| {
                    sent.has_added_more_than(&own)
                        && sent.value != self.write.ledger.state(whole, self.write.values).value
                });
                // A write that comes again leaves the value here, with the ranges that it has.
                let is_replaced = sent.is_some_and(|sent| {
                    own.version.is_removed()
                        || sent.version != own.version
                        || sent.counter.is_some()
                        || sent.outranks(&own)
                });
                let is_removed = sent.is_some_and(|sent| sent.version.is_removed());
                strings.push(Patched { kind, taken, is_replaced, is_removed, is_added_to, has_lost_range });
            }
        }
        strings
    }

    /// Whether a visible range gives its record to a later one of the same bits, which a command has seen and so hides.
    fn replaces_visible_range(&self, key: &[u8], kind: Kind, records: &[(Address<'_>, &Item)]) -> bool {
        let ledger = &*self.write.ledger;
        let Some(whole) = ledger.record(Address::item(key, kind, b"")) else { return false };
        records.iter().any(|(range, sent)| {
            range.part == address(key, kind, b"").part
                && whole.hides_range(sent.version.stamp)
                && ledger
                    .record(*range)
                    .is_some_and(|own| own.version < sent.version && is_visible(&own, &whole))
        })
    }

    /// After the items of the key are merged.
    pub(crate) fn show_patched(
        &mut self,
        key: &[u8],
        Patched { kind, taken, is_replaced, is_removed, is_added_to, has_lost_range }: Patched,
    ) {
        let whole = Address::item(key, kind, b"");
        let ledger = &*self.write.ledger;
        // Increments and ranges are not merged with each other. Those that a write has replaced do not count: the write below
        // would win against what the sender has done since.
        let sum = ledger.record(whole).filter(|item| item.added().is_some());
        // The value that the sender has added to has the ranges that its cut has passed.
        let is_unsettled = |range: &Item| range.changes.greatest() > self.senders_cut || !taken.is_empty();
        let has_visible = |sum: &Item| {
            ledger
                .ranges(key, kind, b"")
                .any(|patch| is_visible(&patch.item, sum) && is_unsettled(&patch.item))
        };
        let is_on_ranges = |sum: &Item| sum.version.is_removed() && sum.is_written || has_visible(sum);
        let is_mixed = (is_added_to || !taken.is_empty()) && sum.as_deref().is_some_and(is_on_ranges);
        // A lost region has made a range visible that the cut has passed here. Later ones on top of it may be forgotten.
        let state = ledger.record(whole).unwrap_or_default();
        let is_late = taken
            .iter()
            .filter_map(|bits| ledger.range(key, kind, *bits))
            .any(|patch| patch.item.version.stamp <= ledger.cut() && is_visible(&patch.item, &state));
        if sum.is_none() || is_mixed {
            self.show_ranges(key, kind, &taken, is_replaced);
        }
        // A pending writer's removal may be older than ranges that another region has forgotten.
        let ledger = &*self.write.ledger;
        let is_old_removal = |item: Cow<'_, Item>| {
            let (time, progress) = (time_of(&item), &ledger.progress);
            let is_pending =
                progress.has_pending_writer(time.region()) && time <= progress.positions().of(time.region());
            let is_forgotten = |patch: Patch<'_>| {
                is_visible(&patch.item, &item)
                    && (patch.item.version.stamp..item.made_at()).contains(&self.senders_cut)
            };
            item.is_removed_by_command()
                && item.is_written
                && item.may_be_late()
                && (is_pending || ledger.has_writers() && ledger.ranges(key, kind, b"").any(is_forgotten))
        };
        let is_late = is_late
            || has_lost_range
            || is_replaced && is_removed && ledger.record(whole).is_some_and(is_old_removal);
        // In these cases the region that notices writes what it shows.
        match self.write.values.kind(key) == Some(kind) {
            _ if !is_mixed && !is_late => {}
            true => self.write.note_write(whole),
            false => self.write.note_removal(whole, None),
        }
    }

    /// Puts the ranges that have made a string anew on top of a later expiry of its former value. `own`: its state here.
    pub(crate) fn raise_ranges(&mut self, key: &[u8], kind: Kind, own: &Item, removal: &Item) {
        let hidden = self.write.ledger.ranges(key, kind, b"");
        let hidden = hidden.filter(|patch| (time_of(own)..time_of(removal)).contains(&top_of(&patch.item)));
        // The region that has made the key does that for its ranges. Only it knows whether it has removed them since.
        let (is_of_other, me) = (self.is_made_elsewhere_since(key, removal), self.write.me);
        let hidden = hidden.filter(|patch| !is_of_other || patch.item.version.stamp.region() == me);
        for name in Vec::from_iter(hidden.map(|patch| patch.bits.name())) {
            let (stamp, top) = (self.write.stamp(), time_of(removal));
            self.write.ledger.change(address(key, kind, &name), |range| range.raise(top, stamp));
        }
    }

    /// Returns the bits of those that bring news.
    pub(crate) fn take_ranges(
        &mut self,
        key: &[u8],
        kind: Kind,
        records: &[(Address<'_>, &Item)],
    ) -> Vec<Bits> {
        let whole = self.write.ledger.record(Address::item(key, kind, b""));
        let is_written = whole.as_ref().is_some_and(|whole| whole.is_written);
        let written_here = whole.map(|whole| last_write_of(self.write.me, &whole)).unwrap_or_default();
        // A range that the sender has overwritten stays below that write, whatever has happened here.
        let sent = records.iter().find(|(own, _)| *own == Address::item(key, kind, b""));
        let (me, has_writers) = (self.write.me, self.write.ledger.has_writers());
        let is_overwritten = |range: &Item| {
            sent.is_some_and(|(_, whole)| match has_writers {
                true => whole.has_seen_range(range.version.stamp),
                // Such a record does not say which ranges it has seen.
                false => top_of(range) < last_write_beside(me, whole),
            })
        };
        let (mut taken, mut has_moved) = (Vec::new(), false);
        for (own, other) in records.iter().filter(|(own, _)| own.part == address(key, kind, b"").part) {
            let mut item = self.write.ledger.record(*own).unwrap_or_default().into_owned();
            let (is_new, kept) = (other.version > item.version, item.expired.max(other.expired));
            let top_before = top_of(&item);
            item.merge(other);
            item.expired = kept;
            // A range that the cut has passed was seen here, also if its record is forgotten.
            let is_unseen = is_new && item.version.stamp > self.write.ledger.cut();
            if is_unseen && top_of(&item) < written_here && !is_overwritten(&item) {
                item.raise(written_here, self.write.stamp());
            }
            // After a resync a range may come again, also when it is forgotten here.
            let cut = self.write.ledger.cut();
            let has_news = (is_new || top_of(&item) > top_before)
                && (top_of(&item) > cut || is_raised_after(&item, cut));
            self.write.ledger.change(*own, |record| *record = item);
            has_moved = true;
            if has_news || !has_writers {
                taken.extend(Bits::of_name(own.name));
            }
        }
        // Also a range without news has moved to the log's end.
        if has_moved && is_written {
            self.write.ledger.follow_ranges(key, kind);
        }
        taken
    }

    /// Puts ranges into the keyspace: those at some bits, or all if the string has got another value or has been removed.
    fn show_ranges(&mut self, key: &[u8], kind: Kind, taken: &[Bits], is_replaced: bool) {
        let (whole, ledger) = (Address::item(key, kind, b""), &*self.write.ledger);
        let state = ledger.record(whole).unwrap_or_default().into_owned();
        let (time, is_visible) = (time_of(&state), |patch: &Patch<'_>| is_visible(&patch.item, &state));
        // A value that the cut has passed has the ranges that it has passed too. Later ones on top of these may be forgotten.
        // So may a removal that has hidden them, in the region that has sent the value. A removal brings no ranges along.
        let cut = if is_replaced && !state.version.is_removed() {
            ledger.cut().max(self.senders_cut)
        } else {
            ledger.cut()
        };
        let is_raised = |patch: &Patch<'_>| is_raised_after(&patch.item, cut) && taken.contains(&patch.bits);
        let is_due = |patch: &Patch<'_>| {
            is_visible(patch) && (time.max(top_of(&patch.item)) > cut || is_raised(patch))
        };
        let mut due: Vec<Patch<'_>> = match is_replaced {
            true => ledger.ranges(key, kind, b"").filter(is_due).collect(),
            false => taken.iter().filter_map(|bits| ledger.range(key, kind, *bits)).filter(is_due).collect(),
        };
        due.sort_by_key(|patch| patch.item.version.stamp);
        let Some(newest) = due.last().map(|patch| patch.item.version.stamp) else { return };
        let due = Vec::from_iter(due.into_iter().map(|patch| (patch.bits, patch.item.version.stamp)));
        if self.loses_to_other_kind(key, kind, newest) {
            return self.write.note_removal(whole, None);
        }
        let Write { ledger, values, .. } = &mut self.write;
        for (bits, stamp) in due {
            for patch in ledger
                .ranges_at(key, kind, bits)
                .iter()
                .filter(|patch| patch.item.version.stamp >= stamp && is_visible(patch))
            {
                let (shared, part) = patch.part_at(bits);
                values.set_bits(key, kind, shared, part);
            }
        }
        self.write.ledger.follow_ranges(key, kind);
    }
}

/// The kinds of the strings that these records are about, or whose ranges they are.
fn strings_of(records: &[(Address<'_>, &Item)]) -> Vec<Kind> {
    let kind_of = |(address, _): &(Address<'_>, &Item)| match address.part {
        Part::Range(number) | Part::Item(Kind::Whole(number)) => Some(Kind::Whole(number)),
        _ => None,
    };
    let mut kinds = Vec::from_iter(records.iter().filter_map(kind_of));
    kinds.sort_unstable();
    kinds.dedup();
    kinds
}

/// Whether a record from elsewhere is one of a range.
pub(crate) fn is_range(name: &[u8], item: &Item) -> bool {
    let len = Bits::of_name(name).map(|bits| bits.bytes().len());
    len.is_some() && len == item.value.as_ref().map(Vec::len) && item.counter.is_none() && item.is_written
}
