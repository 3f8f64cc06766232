//! How a slot's primary becomes a writer, and whose batches it takes (R34, R35).
//!
//! A new writer is *pending* until each other region has sent it a resync (`resync.rs`). Then it has all that is left of its region's earlier
//! writers, and is *confirmed*. A region that sends a resync takes no more batches of any other writer of that region.
//!
//! Invariant: a pending writer moves no position and reports nothing, so no cut moves.
//! Invariant: a copy takes a batch only from a sender that has all which this copy has forgotten.

use crate::address::Address;
use crate::item::Item;
use crate::lineage::{History, Lineage, Lineages, WriterId};
use crate::region::ByRegion;
use crate::send::Report;
use crate::wire::{Damaged, In, Out};
use crate::{Batch, Members, Positions, Region, RegionLedger, RegionSet, Stamp};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// Is added to the region's number where [`Writers::lacks_keys`] is stored.
const LACKS_KEYS: u8 = 64;

/// What a slot knows of the writers of all regions.
#[derive(Clone, Debug)]
pub(crate) struct Writers {
    me: Region,
    pub lineages: Lineages,
    /// A full resync has left out evicted keys, so the others are to send one too. It holds for later writers, until one is confirmed.
    pub lacks_keys: bool,
    /// The regions whose resync the pending writer has taken. Like all that follows it is not stored.
    pub synced: RegionSet,
    pub fully_synced: RegionSet,
    /// An operator has chosen the data of these regions wherever the merge cannot decide.
    pub yields_to: RegionSet,
    /// An operator has begun this writer with such a choice.
    pub has_yielded: bool,
    /// Their full resyncs have lacked keys of which this slot has copies, which may be old.
    pub lacking: RegionSet,
    /// Those of them that are to send nothing, since they could recall such a copy while a region that is not heard yet has a newer one.
    pub held: RegionSet,
    /// The regions whose resync was put off for a recall, each with the keys of this slot that it has lacked.
    pub put_off: BTreeMap<Region, BTreeSet<Vec<u8>>>,
}

/// What a slot with writers tells a new connection beside its positions.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Standing {
    pub writer: WriterId,
    pub confirmed: ByRegion<WriterId>,
    /// Of the region that asks: the writer whose batches are taken, and how far the slot has its changes.
    pub accepted: (WriterId, Stamp),
    /// `None`: the slot's writer is confirmed.
    pub pending: Option<Pending>,
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Pending {
    /// Empty once it is of no use to the region that asks.
    pub history: History,
    /// It has had a resync from the region that asks.
    pub is_synced: bool,
    pub lacks_keys: bool,
    pub yields: bool,
    /// See [`Writers::held`].
    pub is_held: bool,
}

impl Pending {
    /// Whether it needs a full resync from a copy with this history.
    pub fn needs_keys_of(&self, sender: &History) -> bool {
        !self.history.covers(sender) || self.lacks_keys || self.yields
    }
}

/// What a connection does with a slot, by the positions that the receiver has named.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// It sends batches.
    Send,
    /// It sends [`RegionLedger::resync`], and asks for the positions again.
    Resync,
    /// It asks for the positions again, since the receiver is to act first.
    Wait,
    /// The receiver takes the batches of another process. The slot is to [`RegionLedger::begin_writer`].
    BeginAgain,
    /// Each side has settled what the other lacks. Nothing is sent until one is told to [`RegionLedger::yield_to`] the other.
    Stop,
}

#[doc(hidden)]
impl RegionLedger {
    /// A primary calls it before it first changes the slot or tells of it. All connections ask for the positions again.
    pub fn begin_writer(&mut self, me: Region, id: WriterId) {
        let clock = self.progress.clock();
        let mut writers = self.progress.writers.take().map_or_else(|| Writers::new(me), |own| *own);
        // The ledger may be that of the region from which this one was filled.
        let (is_own, position) = (writers.me == me, self.progress.positions().of(me));
        writers = Writers { lineages: writers.lineages, lacks_keys: writers.lacks_keys, ..Writers::new(me) };
        let lineage = writers.lineage(me);
        match is_own {
            true => lineage.advance(lineage.accepted(), clock),
            false => lineage.advance(lineage.confirmed, position),
        }
        lineage.begin(id, clock);
        self.progress.writers = Some(Box::new(writers));
        (self.progress.has_edited_writers, self.progress.steady_sender) = (true, None);
        self.progress.begin(id);
    }

    /// False: the slot follows the rules of release 0.3.0 (`older/`).
    #[inline]
    pub fn has_writers(&self) -> bool {
        self.progress.writers.is_some()
    }
    /// Whether the slot's writer still waits for a resync.
    #[inline]
    pub fn is_pending(&self) -> bool {
        self.progress.is_pending()
    }
    /// Whether it needs no resync from this region.
    #[inline]
    pub fn is_synced_with(&self, region: Region) -> bool {
        !self.is_pending() || self.progress.writers.as_ref().is_some_and(|own| own.synced.contains(region))
    }

    /// Whether it has put off this region's full resync until the other regions are heard.
    pub fn has_put_off(&self, region: Region) -> bool {
        !self.is_synced_with(region)
            && self.progress.writers.as_ref().is_some_and(|own| own.held.contains(region))
    }

    /// Puts the cut above the keys that are older than the region, before another region gets them. A copy that has lost them then
    /// lacks something that is settled, and gets a full resync. `keys`: all of the slot, which has some.
    pub fn settle_older_keys(&mut self, members: &Members, keys: impl FnOnce() -> Vec<Vec<u8>>) {
        // After the first join, keys with records are younger. A cut for them would cost the other members a full resync.
        let is_first_join = members.others.iter().count() <= 1;
        if self.cut() == Stamp::default() && (is_first_join || keys().iter().any(|key| self.is_settled(key)))
        {
            self.progress.make_first_cut();
        }
    }

    /// The slot is to take the other region's data wherever the merge cannot decide. `id`: of the writer that it begins for this.
    pub fn yield_to(&mut self, me: Region, other: Region, id: WriterId) {
        self.begin_writer(me, id);
        let writers = self.writers_mut();
        (writers.yields_to, writers.has_yielded) = (RegionSet::default().with(other), true);
    }

    /// Both copies have writers.
    pub fn step(&self, members: &Members, to: Region, theirs: &Positions) -> Step {
        let (Some(writers), Some(standing)) = (&self.progress.writers, &theirs.standing) else {
            return Step::Wait;
        };
        let is_accepted = standing.accepted.0 == self.progress.writer();
        if !is_accepted && self.is_synced_with(to) {
            return Step::BeginAgain;
        }
        let accepts = writers.lineages.of(to).accepted() == standing.writer;
        match &standing.pending {
            Some(pending) if pending.is_held => Step::Wait,
            Some(pending) if !pending.is_synced => {
                let own = self.history(members);
                if own.lineages.of(members.me).has_missed_resync(pending.history.lineages.of(members.me)) {
                    return Step::BeginAgain;
                }
                match (own.may_resync(&pending.history), pending.history.may_resync(&own)) {
                    _ if pending.yields => Step::Resync,
                    (true, _) => Step::Resync,
                    (false, true) if self.is_pending() => Step::Wait,
                    (false, true) => Step::BeginAgain,
                    (false, false) => Step::Stop,
                }
            }
            _ if accepts && is_accepted && self.is_synced_with(to) => Step::Send,
            _ => Step::Wait,
        }
    }
}

impl RegionLedger {
    pub(crate) fn writers_mut(&mut self) -> &mut Writers {
        (self.progress.has_edited_writers, self.progress.steady_sender) = (true, None);
        self.progress.writers.as_mut().expect("a writer has begun")
    }

    /// See [`Writers::has_yielded`].
    pub(crate) fn has_yielded(&self) -> bool {
        self.progress.writers.as_ref().is_some_and(|writers| writers.has_yielded)
    }

    /// The changes of this process are above this stamp.
    pub(crate) fn writer_start(&self) -> Stamp {
        let lineage = self.progress.writers.as_ref().map(|writers| writers.lineages.of(writers.me));
        lineage.map(|own| own.start_of(self.progress.writer())).unwrap_or_default()
    }

    /// The lineage of a region, with the changes that its writers have made since it was last changed.
    pub(crate) fn lineage_now(&self, region: Region) -> Lineage {
        let Some(writers) = &self.progress.writers else { return Lineage::default() };
        let mut lineage = writers.lineages.of(region).clone();
        match region == writers.me {
            true => lineage.advance(lineage.accepted(), self.progress.clock()),
            false => lineage.advance(lineage.confirmed, self.progress.positions().of(region)),
        }
        lineage
    }

    /// Its time grows with the number of records.
    pub(crate) fn history(&self, members: &Members) -> History {
        self.history_of(members.others.union(members.lost).with(members.me))
    }

    fn history_of(&self, regions: RegionSet) -> History {
        let (mut newest, mut totals) = (ByRegion::default(), BTreeMap::new());
        for entry in self.records.after(0) {
            let item = entry.state.item();
            newest.join(&item.changes);
            for (region, total) in item.counter.iter().flat_map(|counter| counter.totals.iter()) {
                let last = totals.entry((region, total.writer)).or_insert(total.last);
                *last = total.last.max(*last);
            }
        }
        let mut history = History { cut: self.cut(), ..History::default() };
        for region in regions.iter() {
            let mut lineage = self.lineage_now(region);
            let accepted = lineage.accepted();
            lineage.advance(accepted, Stamp::default());
            if newest.of(region) > lineage.until(accepted).max(lineage.until(lineage.confirmed)) {
                lineage.touch(newest.of(region));
            }
            for ((_, writer), last) in totals.iter().filter(|((own, _), _)| *own == region) {
                lineage.touch_total(*writer, *last);
            }
            *history.lineages.entry(region) = lineage;
        }
        history
    }

    pub(crate) fn standing(&self, asker: Region) -> Option<Box<Standing>> {
        let writers = self.progress.writers.as_ref()?;
        let pending = self.is_pending().then(|| {
            let heard: RegionSet = self.progress.positions().iter().map(|(region, _)| region).collect();
            let (regions, is_synced) =
                (writers.lineages.regions().union(heard).with(asker), writers.synced.contains(asker));
            Pending {
                history: if is_synced { History::default() } else { self.history_of(regions) },
                is_synced,
                lacks_keys: writers.lacks_keys && !writers.fully_synced.contains(asker),
                yields: writers.yields_to.contains(asker),
                is_held: writers.held.contains(asker),
            }
        });
        let lineage = writers.lineages.of(asker);
        Some(Box::new(Standing {
            writer: self.progress.writer(),
            confirmed: writers.lineages.confirmed(),
            accepted: (lineage.accepted(), self.progress.received_until(asker)),
            pending,
        }))
    }

    /// Confirms the pending writer if no region's resync is missing. What a lost region's pending writer has sent here is sent on.
    #[inline(never)]
    pub(crate) fn renew_writers(&mut self, members: &Members) {
        let Some(writers) = &self.progress.writers else { return };
        let has_pending = |region: &Region| writers.lineages.of(*region).pending.is_some();
        let is_due = self.is_pending() && writers.synced.contains_all(members.others);
        let held = writers.regions_to_hold(members.others);
        for lost in members.lost.iter().filter(has_pending).collect::<RegionSet>().iter() {
            let lineage = self.writers_mut().lineage(lost);
            lineage.pending = None;
            let until = lineage.until(lineage.confirmed);
            self.progress.advance(lost, until);
            self.repeat_changes_of(RegionSet::default().with(lost), members.me);
        }
        self.progress.writers.as_mut().expect("it has them").held = held;
        if is_due {
            let writers = self.writers_mut();
            writers.lineage(members.me).confirm();
            (writers.lacks_keys, writers.put_off) = (false, BTreeMap::new());
            self.progress.confirm();
        }
    }

    /// The regions whose writers are pending, as far as this slot knows.
    pub(crate) fn pending_regions(&self) -> RegionSet {
        let lineages = self.progress.writers.iter().flat_map(|writers| writers.lineages.iter());
        lineages.filter(|(_, lineage)| lineage.pending.is_some()).map(|(region, _)| region).collect()
    }

    /// The keys of which a batch passes on changes of a third region, whose pending writer has had its resync without them.
    pub(crate) fn keys_behind_resyncs(
        &self,
        me: Region,
        from: Region,
        news: &[(Address<'_>, &Item)],
    ) -> BTreeSet<Vec<u8>> {
        let mut keys = BTreeSet::new();
        for (address, item) in news {
            for (region, change) in item.changes.iter().filter(|(region, _)| ![me, from].contains(region)) {
                // Marks alone do not count: regions would answer each other's for ever.
                let lacks = |own: Cow<'_, Item>| own.changes.of(region) < change && item.has_news_for(&own);
                if self.progress.has_pending_writer(region) && self.record(*address).is_none_or(lacks) {
                    keys.insert(address.key.to_vec());
                }
            }
        }
        keys
    }

    /// Notes the totals of former writers that another region passes on. No position covers them, and their sum will leave no record.
    pub(crate) fn note_former_totals(&mut self, item: &Item) {
        for (region, total) in item.counter.iter().flat_map(|counter| counter.totals.iter()) {
            let progress = &self.progress;
            if total.writer == progress.writer() || progress.steady_sender == Some((region, total.writer)) {
                continue;
            }
            let is_news = |own: &Writers| own.lineages.of(region).lacks_former(total.writer, total.last);
            if progress.writers.as_deref().is_some_and(is_news) {
                self.writers_mut().lineage(region).touch_former(total.writer, total.last);
            }
        }
    }

    /// Whether a batch is of the writer that this slot has sent its last resync, and follows the resync of its region.
    pub(crate) fn accepts(&self, batch: &Batch) -> bool {
        if self.progress.steady_sender == Some((batch.from, batch.writer)) {
            return self.is_synced_with(batch.from);
        }
        let lineage = self.progress.writers.as_ref().map(|writers| writers.lineages.of(batch.from));
        lineage.map(Lineage::accepted).unwrap_or_default() == batch.writer && self.is_synced_with(batch.from)
    }

    /// Takes what a report says of writers. True: its sender is pending, so that is all.
    pub(crate) fn take_writers_report(&mut self, batch: &Batch, report: &Report) -> bool {
        let sender = Some((batch.from, batch.writer));
        if report.lineages.is_empty() && self.progress.steady_sender == sender {
            return false;
        }
        for (region, theirs) in report.lineages.iter() {
            let mut own = self.lineage_now(region);
            let is_pending = region == batch.from && theirs.confirmed != batch.writer;
            if is_pending {
                own.join(theirs);
            } else {
                own.follow(theirs);
            }
            if own.pending.is_none() {
                self.progress.advance(region, own.until(own.confirmed));
            }
            *self.writers_mut().lineage(region) = own;
        }
        let is_pending = self
            .progress
            .writers
            .as_ref()
            .is_some_and(|own| own.lineages.of(batch.from).confirmed != batch.writer);
        if is_pending {
            self.writers_mut().lineage(batch.from).advance(batch.writer, report.positions.of(batch.from));
        } else if !self.progress.has_pending_writer(batch.from) {
            self.progress.steady_sender = sender;
        }
        is_pending
    }
}

impl Writers {
    fn new(me: Region) -> Writers {
        let none = RegionSet::default();
        Writers {
            me,
            lineages: Lineages::default(),
            synced: none,
            lacks_keys: false,
            fully_synced: none,
            yields_to: none,
            has_yielded: false,
            lacking: none,
            held: none,
            put_off: BTreeMap::new(),
        }
    }

    /// A resync that lacks keys is taken once all regions are heard. Its sender's batches wait until the others have sent their keys.
    pub fn regions_to_hold(&self, others: RegionSet) -> RegionSet {
        let heard = self.synced.union(self.fully_synced).union(self.lacking);
        if self.lacks_keys && !self.fully_synced.contains_all(others) {
            self.lacking.without_all(others.without_all(self.fully_synced))
        } else if self.fully_synced.is_empty() && !heard.contains_all(others) {
            self.lacking
        } else {
            RegionSet::default()
        }
    }

    /// Whether a region that has not sent its keys yet may have a newer copy of this key than the slot.
    pub fn may_get_newer(&self, key: &[u8], others: RegionSet) -> bool {
        let lacks_it = |region| self.put_off.get(&region).is_some_and(|keys| keys.contains(key));
        !others.without_all(self.fully_synced).iter().all(lacks_it)
    }

    pub fn me(&self) -> Region {
        self.me
    }
    pub fn lineage(&mut self, region: Region) -> &mut Lineage {
        self.lineages.entry(region)
    }
    pub fn bytes(&self) -> usize {
        size_of::<Writers>() + self.lineages.iter().map(|(_, lineage)| lineage.bytes()).sum::<usize>()
    }

    pub fn write(&self, out: &mut Out<'_>) {
        out.number(self.me.number() + if self.lacks_keys { LACKS_KEYS } else { 0 });
        self.lineages.write(out);
    }
    pub fn read(input: &mut In<'_>) -> Result<Writers, Damaged> {
        let number: u8 = input.number()?;
        let (me, lacks_keys) = (Region::new(number & !LACKS_KEYS).ok_or(Damaged)?, number & LACKS_KEYS != 0);
        Ok(Writers { lineages: Lineages::read(input)?, lacks_keys, ..Writers::new(me) })
    }
}

impl Standing {
    pub fn write(&self, out: &mut Out<'_>) {
        out.number(self.writer.0);
        out.each_region(&self.confirmed, |out, id| out.number(id.0));
        out.number(self.accepted.0.0);
        out.stamp(self.accepted.1);
        out.number(self.pending.is_some());
        if let Some(pending) = &self.pending {
            pending.history.write(out);
            for flag in [pending.is_synced, pending.lacks_keys, pending.yields, pending.is_held] {
                out.number(flag);
            }
        }
    }

    pub fn read(input: &mut In<'_>) -> Result<Standing, Damaged> {
        let writer = WriterId(input.number()?);
        let confirmed = input.each_region(|input| input.number().map(WriterId))?;
        let accepted = (WriterId(input.number()?), input.stamp()?);
        let mut standing = Standing { writer, confirmed, accepted, pending: None };
        if input.flag()? {
            let history = History::read(input)?;
            let (is_synced, lacks_keys, yields) = (input.flag()?, input.flag()?, input.flag()?);
            let is_held = input.flag()?;
            standing.pending = Some(Pending { history, is_synced, lacks_keys, yields, is_held });
        }
        Ok(standing)
    }
}
