//! The writers that a region has had in one slot, and how far a copy of the slot has the changes of each (R34).
//!
//! A position says "I have this region up to here". That is false once the region has started from older files, since two processes have
//! then written after the same instant. So each start of a primary is a new *writer*. Redis's replication ids do the same for one stream.

use crate::region::ByRegion;
use crate::wire::{Damaged, In, Out, require};
use crate::{Region, RegionSet, Stamp};

/// One start of a primary. The default stands for all that wrote before the slot had writers.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct WriterId(pub(crate) u32);

impl WriterId {
    /// No process has this id.
    pub(crate) const NOBODY: WriterId = WriterId(u32::MAX);

    pub fn new(random: u64) -> WriterId {
        WriterId(1 + (random % u64::from(u32::MAX - 1)) as u32)
    }

    /// What the writer adds to the counter of a stamp, so that two processes of a region do not give the same. At most 1/16 ms.
    pub(crate) fn offset(self) -> u64 {
        u64::from(self.0 % (1 << 14))
    }
    /// Seven other bits, for the places of list entries. 0 before the slot has writers.
    pub(crate) fn tag(self) -> u8 {
        (self.0 >> 14) as u8 & 0x7f
    }
}

#[derive(Clone, Copy, PartialEq, Debug, Default)]
struct Writer {
    id: WriterId,
    /// Its changes are above this stamp.
    from: Stamp,
    /// The slot has all of them up to here.
    until: Stamp,
    /// It may have some up to here.
    touched: Stamp,
    /// Up to here the region has no other changes than those of this writer and the ones before it. `None`: no later one is confirmed.
    ended_at: Option<Stamp>,
}

/// The writers of one region.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Lineage {
    /// The oldest is the first.
    writers: Vec<Writer>,
    /// The region's position is that of this writer.
    pub confirmed: WriterId,
    /// That of the confirmed writer. Each region gives a writer that it accepts a term above all before, and the writer takes the greatest.
    term: u32,
    greatest_term: u32,
    /// A later writer that has not had a resync from each region yet. Batches are taken from it alone.
    pub pending: Option<WriterId>,
    /// The writers that were left out for lack of room have changes up to here.
    dropped_until: Stamp,
}

/// Whether a copy of a slot has a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Presence {
    Present,
    Missing,
    Unknown,
}

impl Lineage {
    /// The writer whose batches are taken.
    pub fn accepted(&self) -> WriterId {
        self.pending.unwrap_or(self.confirmed)
    }

    pub fn until(&self, id: WriterId) -> Stamp {
        self.writer(id).map_or(Stamp::default(), |writer| writer.until)
    }

    /// The changes of a writer are above this stamp.
    pub fn start_of(&self, id: WriterId) -> Stamp {
        self.writer(id).map_or(Stamp::default(), |writer| writer.from)
    }

    /// The writer has made no change up to here.
    pub fn raise_start(&mut self, id: WriterId, from: Stamp) {
        let writer = self.entry(id);
        writer.from = writer.from.max(from);
    }

    /// The slot has all changes of a writer up to here.
    pub fn advance(&mut self, id: WriterId, until: Stamp) {
        let writer = self.entry(id);
        writer.until = writer.until.max(until);
    }

    /// The slot holds a change above its positions. Any writer that was not succeeded may have made it.
    pub fn touch(&mut self, change: Stamp) {
        for writer in &mut self.writers {
            if writer.ended_at.is_none() {
                writer.touched = writer.touched.max(change);
            }
        }
    }

    /// The slot holds a total of this writer.
    pub fn touch_total(&mut self, id: WriterId, last: Stamp) {
        if last > self.until(id).max(self.dropped_until) {
            let writer = self.entry(id);
            writer.touched = writer.touched.max(last);
        }
    }

    /// Whether it has no trace of this change, and takes no batches of its writer.
    pub fn lacks_former(&self, id: WriterId, change: Stamp) -> bool {
        let known = self.writer(id).map_or(self.dropped_until, |writer| writer.until.max(writer.touched));
        id != self.confirmed && Some(id) != self.pending && change > known
    }

    /// The slot holds such a change. If its writer is a later one after all, its confirmation says so.
    pub fn touch_former(&mut self, id: WriterId, change: Stamp) {
        self.touch_total(id, change);
        self.entry(id).ended_at.get_or_insert(Stamp::default());
    }

    /// In the writer's own region.
    pub fn begin(&mut self, id: WriterId, clock: Stamp) {
        self.writers.reserve_exact(1);
        self.writers.push(Writer { id, from: clock, ..Writer::default() });
        self.pending = Some(id);
    }

    /// In another region: only the batches of the writer that is pending in `theirs` are taken from now on.
    pub fn accept(&mut self, theirs: &Lineage) {
        self.greatest_term = self.greatest_term.max(theirs.greatest_term).saturating_add(1);
        self.pending = theirs.pending;
    }

    /// Whether the copy with `theirs` has sent the confirmed writer a resync that never arrived. Another process of its region has.
    pub fn has_missed_resync(&self, theirs: &Lineage) -> bool {
        self.pending.is_none() && theirs.pending == Some(self.confirmed) && theirs.greatest_term > self.term
    }

    /// Whether a writer has begun after the confirmed one. No cut has passed its changes, whatever their stamps are.
    pub fn awaits_confirmation(&self, id: WriterId) -> bool {
        // Another region takes such a writer for a former one when it gets its total, so only its start tells.
        let is_later = |writer: &Writer| match writer.ended_at {
            Some(end) => end == Stamp::default() && writer.from > self.start_of(self.confirmed),
            None => true,
        };
        self.pending.is_some() && id != self.confirmed && self.writer(id).is_some_and(is_later)
    }

    /// In the writer's own region: whether any writer after the confirmed one has taken a resync.
    pub fn has_had_resync(&self) -> bool {
        self.greatest_term > self.term
    }

    /// The pending writer has had a resync from each region.
    pub fn confirm(&mut self) {
        let Some(id) = self.pending.take() else { return };
        for writer in self.writers.iter_mut().filter(|writer| writer.id != id) {
            writer.ended_at.get_or_insert(Stamp::default());
        }
        let former = self.entry(self.confirmed);
        former.ended_at = Some(former.until);
        self.greatest_term = self.greatest_term.max(self.term.saturating_add(1));
        (self.confirmed, self.term) = (id, self.greatest_term);
        self.entry(id).ended_at = None;
        let excess = self.writers.len().saturating_sub(WRITERS_MAX);
        for dropped in self.writers.drain(..excess) {
            self.dropped_until = self.dropped_until.max(dropped.until).max(dropped.touched);
        }
    }

    /// The slot has got all changes of the region that another copy has.
    pub fn join(&mut self, other: &Lineage) {
        self.dropped_until = self.dropped_until.max(other.dropped_until);
        self.greatest_term = self.greatest_term.max(other.greatest_term);
        for theirs in &other.writers {
            let is_new = self.writer(theirs.id).is_none();
            let own = self.entry(theirs.id);
            own.from = if is_new { theirs.from } else { own.from.max(theirs.from) };
            own.until = own.until.max(theirs.until);
            own.touched = own.touched.max(theirs.touched);
            own.ended_at = own.ended_at.max(theirs.ended_at);
        }
    }

    /// The same, and takes the other's confirmed writer if that is a later one. The writers that it has dropped go here too.
    pub fn follow(&mut self, other: &Lineage) {
        if other.term < self.term || other.confirmed == self.confirmed {
            return self.join(other);
        }
        self.writers.retain(|own| other.writer(own.id).is_some() || own.until > other.dropped_until);
        self.join(other);
        self.entry(self.confirmed).ended_at.get_or_insert(Stamp::default());
        (self.confirmed, self.term) = (other.confirmed, other.term);
        self.entry(other.confirmed).ended_at = None;
        self.pending.take_if(|pending| *pending == other.confirmed);
    }

    /// The lineage of a pending writer whose slot has taken another's values by an operator's choice.
    pub fn given_up_for(&self, other: &Lineage, id: WriterId, clock: Stamp) -> Lineage {
        let mut new = Lineage { greatest_term: self.greatest_term.max(other.greatest_term), ..other.clone() };
        for own in &self.writers {
            let writer = new.entry(own.id);
            writer.touched = writer.touched.max(own.until).max(own.touched);
        }
        *new.entry(id) =
            Writer { id, from: self.writer(id).map_or(clock, |own| own.from), ..Writer::default() };
        new.pending = Some(id);
        new
    }

    /// How far this copy has the changes that stand behind the position of `other`.
    pub fn reach_in(&self, other: &Lineage) -> Stamp {
        self.until(other.confirmed).min(other.until(other.confirmed))
    }

    /// How far this copy has the changes that `other` may have settled.
    fn shared_with(&self, other: &Lineage) -> Stamp {
        let shared = |theirs: &Writer| match theirs.id == other.confirmed {
            true => self.until(theirs.id),
            false => self.until(theirs.id).min(theirs.ended_at.unwrap_or_default()),
        };
        other.writers.iter().map(shared).max().unwrap_or_default()
    }

    /// Whether the writer was left out for lack of room, or has never been heard of.
    pub fn lacks(&self, id: WriterId) -> bool {
        self.writer(id).is_none()
    }

    /// Whether `other` has increments of a writer under the stamps that they had before its first resync, and this copy under new ones (R35).
    /// The region has then started from a file of before that resync, and later from one of after it.
    pub fn may_have_restamped(&self, other: &Lineage, id: WriterId) -> bool {
        let Some(theirs) = other.writer(id) else { return false };
        let earlier = self.writers.iter().take_while(|writer| writer.id != id);
        let settled = earlier.map(|writer| writer.until.max(writer.touched)).max().unwrap_or_default();
        let is_late = theirs.until > Stamp::default() && theirs.until <= settled;
        is_late && theirs.ended_at == Some(Stamp::default()) && self.until(id) > settled
    }

    /// Of a change that a known writer has made.
    pub fn presence(&self, id: WriterId, change: Stamp) -> Presence {
        match self.writer(id) {
            Some(writer) if change <= writer.until => Presence::Present,
            // Until a later writer is confirmed, the slot has a record of each such change.
            Some(writer) if change <= writer.touched && writer.ended_at.is_some() => Presence::Unknown,
            None if change <= self.dropped_until => Presence::Unknown,
            _ => Presence::Missing,
        }
    }

    /// Of a change that a copy with the lineage `holder` has. Its stamp does not name its writer, so all that fit are asked.
    fn presence_of_held(&self, holder: &Lineage, change: Stamp) -> Presence {
        let fits = |writer: &&Writer| writer.from < change && change <= writer.until.max(writer.touched);
        let mut all = holder.writers.iter().filter(fits).map(|writer| self.presence(writer.id, change));
        match all.next() {
            Some(first) if all.all(|other| other == first) => first,
            _ => Presence::Unknown,
        }
    }

    /// Gives each stamp anew (R27).
    pub fn restamp(&mut self, renew: &mut dyn FnMut(Stamp) -> Stamp) {
        for writer in &mut self.writers {
            (writer.from, writer.until) = (renew(writer.from), renew(writer.until));
        }
    }

    fn writer(&self, id: WriterId) -> Option<&Writer> {
        self.writers.iter().find(|writer| writer.id == id)
    }
    fn entry(&mut self, id: WriterId) -> &mut Writer {
        let at = self.writers.iter().position(|writer| writer.id == id).unwrap_or_else(|| {
            self.writers.reserve_exact(1);
            self.writers.push(Writer { id, ..Writer::default() });
            self.writers.len() - 1
        });
        &mut self.writers[at]
    }

    pub fn bytes(&self) -> usize {
        size_of::<Lineage>() + self.writers.capacity() * size_of::<Writer>()
    }

    fn write(&self, out: &mut Out<'_>) {
        out.number(self.confirmed.0);
        out.number(self.pending.unwrap_or_default().0);
        out.number(self.term);
        out.number(self.greatest_term);
        out.stamp(self.dropped_until);
        out.number(self.writers.len() as u64);
        for writer in &self.writers {
            out.number(writer.id.0);
            out.number(writer.ended_at.is_some());
            for stamp in [writer.from, writer.until, writer.touched].into_iter().chain(writer.ended_at) {
                out.stamp(stamp);
            }
        }
    }

    fn read(input: &mut In<'_>) -> Result<Lineage, Damaged> {
        let (confirmed, pending) = (WriterId(input.number()?), WriterId(input.number()?));
        let pending = Some(pending).filter(|id| *id != WriterId::default());
        let (term, greatest_term, dropped_until) = (input.number()?, input.number()?, input.stamp()?);
        let mut lineage =
            Lineage { writers: Vec::new(), confirmed, term, greatest_term, pending, dropped_until };
        let count: usize = input.number()?;
        require(count <= WRITERS_READ_MAX)?;
        for _ in 0..count {
            let (id, has_ended) = (WriterId(input.number()?), input.flag()?);
            let (from, until, touched) = (input.stamp()?, input.stamp()?, input.stamp()?);
            let ended_at = has_ended.then(|| input.stamp()).transpose()?;
            lineage.writers.push(Writer { id, from, until, touched, ended_at });
        }
        lineage.writers.shrink_to_fit();
        Ok(lineage)
    }
}

/// The lineages of some regions, in their order. Each slot has them, so they take no spare room.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Lineages(Vec<(Region, Lineage)>);

impl Lineages {
    pub fn of(&self, region: Region) -> &Lineage {
        static NONE: Lineage = Lineage {
            writers: Vec::new(),
            confirmed: WriterId(0),
            term: 0,
            greatest_term: 0,
            pending: None,
            dropped_until: Stamp::from_bits(0),
        };
        self.0.iter().find(|(own, _)| *own == region).map_or(&NONE, |(_, lineage)| lineage)
    }
    pub fn entry(&mut self, region: Region) -> &mut Lineage {
        let at = self.0.binary_search_by_key(&region, |(own, _)| *own).unwrap_or_else(|at| {
            self.0.reserve_exact(1);
            self.0.insert(at, (region, Lineage::default()));
            at
        });
        &mut self.0[at].1
    }
    pub fn iter(&self) -> impl Iterator<Item = (Region, &Lineage)> {
        self.0.iter().map(|(region, lineage)| (*region, lineage))
    }
    pub fn regions(&self) -> RegionSet {
        self.iter().map(|(region, _)| region).collect()
    }
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
    pub fn confirmed(&self) -> ByRegion<WriterId> {
        let mut all = ByRegion::default();
        for (region, lineage) in &self.0 {
            all.set(*region, lineage.confirmed);
        }
        all
    }

    pub fn write(&self, out: &mut Out<'_>) {
        out.number(self.regions().to_bits());
        for (_, lineage) in &self.0 {
            lineage.write(out);
        }
    }
    pub fn read(input: &mut In<'_>) -> Result<Lineages, Damaged> {
        let regions = input.regions()?;
        let mut all = Vec::with_capacity(regions.iter().count());
        for region in regions.iter() {
            all.push((region, Lineage::read(input)?));
        }
        Ok(Lineages(all))
    }
}

/// All that a copy of a slot has, at one instant. Each writer's `until` is up to date.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct History {
    pub cut: Stamp,
    pub lineages: Lineages,
}

impl History {
    /// Whether this copy has all changes of which `other` may have no record any more.
    pub fn covers(&self, other: &History) -> bool {
        let has_older_keys = other.cut != FIRST_CUT || self.cut >= FIRST_CUT;
        has_older_keys && other.lineages.regions().iter().all(|region| self.covers_in(region, other))
    }

    /// Whether `other` can merge a resync of this copy. Of two pasts it must not take the values of one and keep the writers of the other.
    pub fn may_resync(&self, other: &History) -> bool {
        let is_later = |(region, own): (Region, &Lineage)| {
            other.covers_in(region, self) || own.term >= other.lineages.of(region).term
        };
        self.covers(other) && self.lineages.iter().all(is_later)
    }

    fn covers_in(&self, region: Region, other: &History) -> bool {
        let theirs = other.lineages.of(region);
        // The cut passes the last change of a region that is lost, or that has only just joined.
        let has_settled = |writer: &&Writer| {
            writer.from < other.cut && (writer.id == theirs.confirmed || writer.ended_at.is_some())
        };
        let last =
            theirs.writers.iter().filter(has_settled).map(|writer| writer.until).max().unwrap_or_default();
        // No copy could have more than `other` itself, and an operator's choice would not help.
        let needed = other.cut.min(last).min(theirs.shared_with(theirs));
        other.cut == FIRST_CUT || needed <= self.lineages.of(region).shared_with(theirs)
    }

    /// As [`History::presence`], by the lineages alone.
    pub fn has_for_certain(&self, holder: &History, change: Stamp) -> bool {
        let region = change.region();
        self.lineages.of(region).presence_of_held(holder.lineages.of(region), change) == Presence::Present
    }

    /// Whether this copy has a change that `holder` has.
    pub fn presence(&self, holder: &History, change: Stamp) -> Presence {
        if change <= holder.cut {
            return Presence::Present;
        }
        let (own, held) = (self.lineages.of(change.region()), holder.lineages.of(change.region()));
        let has_made = |writer: &Writer| writer.from < change && change <= writer.until;
        // Records bring changes of third regions ahead of their lineages.
        if !held.writers.iter().any(has_made) && own.writers.iter().any(has_made) {
            return Presence::Present;
        }
        own.presence_of_held(held, change)
    }

    pub fn write(&self, out: &mut Out<'_>) {
        out.stamp(self.cut);
        self.lineages.write(out);
    }
    pub fn read(input: &mut In<'_>) -> Result<History, Damaged> {
        Ok(History { cut: input.stamp()?, lineages: Lineages::read(input)? })
    }
}

/// It stands above the keys that are older than all regions, and below every change. So it says nothing of any writer.
pub(crate) const FIRST_CUT: Stamp = Stamp::from_bits(2 * Region::COUNT as u64 - 1);
/// Writers that a lineage keeps. Files of an older one need an operator's choice. Choice: a node's slots then take 12 MB for each region.
const WRITERS_MAX: usize = 16;
/// Writers are dropped only when a later one is confirmed, which waits for all regions.
const WRITERS_READ_MAX: usize = 1 << 16;
