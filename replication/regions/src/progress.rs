//! How far the regions are with one slot: its clock, the positions, and the cut.

use crate::lineage::{FIRST_CUT, WriterId};
use crate::region::ByRegion;
use crate::wire::{Damaged, In, Out};
use crate::writers::Writers;
use crate::{Members, Region, RegionSet, Stamp};
use proto::WallMs;

#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    /// No stamp that the slot has given or received is above it. Only changes move it, so an idle slot has nothing to report.
    clock: Stamp,
    /// No change of this region is above it. It is not stored: another copy of the slot takes the clock.
    given: Stamp,
    /// The clock when the slot last took a piece of another copy. It is not stored.
    inherited: Stamp,
    /// The slot has all changes of each other region up to here.
    positions: ByRegion<Stamp>,
    /// Each other region has reported that it has the changes of all up to here. Above its position: it has lapsed (R30).
    reports: ByRegion<Stamp>,
    /// The lost and lapsed regions of which each other region has passed on all that it has. See also [`Progress::is_given_up`].
    passed_on: ByRegion<RegionSet>,
    cut: Stamp,
    /// It has changed since the slot's other copies were told.
    pub has_moved: bool,
    /// This process, once it has begun to write (R34). It is not stored, nor are the next three.
    writer: WriterId,
    is_pending: bool,
    /// That writer has given the stamp `given`.
    has_given: bool,
    /// The least stamp that it has made.
    least_made: Option<Stamp>,
    /// `None`: the slot follows R28 and R30 instead, for the sake of an older release.
    pub writers: Option<Box<Writers>>,
    /// The slot's other copies have not been told of a change of them.
    pub has_edited_writers: bool,
    /// The last sender whose confirmed writer was found there. It spares each batch two misses of the processor's cache.
    pub steady_sender: Option<(Region, WriterId)>,
}

impl Progress {
    pub fn clock(&self) -> Stamp {
        self.clock
    }
    pub fn given(&self) -> Stamp {
        self.given
    }
    pub fn inherited(&self) -> Stamp {
        self.inherited
    }
    pub fn cut(&self) -> Stamp {
        self.cut
    }
    pub fn positions(&self) -> &ByRegion<Stamp> {
        &self.positions
    }

    /// What a region has reported last.
    pub fn report_of(&self, region: Region) -> (Stamp, RegionSet) {
        (self.reports.of(region), self.passed_on.get(region).unwrap_or_default())
    }

    pub fn next_stamp(&mut self, me: Region, now: WallMs) -> Stamp {
        let mut stamp = self.clock.next(me, now);
        if !self.has_given || stamp != self.given.plus(1) {
            stamp = stamp.plus(self.writer.offset());
            self.note_made(stamp);
        }
        self.observe(stamp);
        (self.given, self.has_given) = (stamp, true);
        stamp
    }
    /// The writer's first stamp above another, which may be below the clock.
    pub fn stamp_above(&mut self, me: Region, other: Stamp) -> Stamp {
        let stamp = other.next(me, WallMs(0)).plus(self.writer.offset());
        self.note_made(stamp);
        self.observe(stamp);
        stamp
    }
    /// The same without the writer's offset, so that it is below the next stamp of the other's region.
    pub fn least_above(&mut self, me: Region, other: Stamp) -> Stamp {
        let stamp = if me > other.region() { other.of(me) } else { other.next(me, WallMs(0)) };
        self.note_made(stamp);
        self.observe(stamp);
        stamp
    }
    pub fn note_made(&mut self, stamp: Stamp) {
        self.least_made = Some(self.least_made.map_or(stamp, |least| least.min(stamp)));
    }
    /// All stamps of the writer are above this one.
    pub fn below_writer(&self) -> Stamp {
        self.least_made.map_or(self.clock, |least| Stamp::from_bits(least.to_bits().saturating_sub(1)))
    }
    pub fn observe(&mut self, stamp: Stamp) {
        if stamp != Stamp::default() {
            (self.clock, self.has_moved) = (self.clock.max(stamp.closed()), true);
        }
    }

    pub fn writer(&self) -> WriterId {
        self.writer
    }
    pub fn is_pending(&self) -> bool {
        self.is_pending
    }
    /// A new writer trusts no report that it has inherited: the process that has sent it may have been replaced.
    pub fn begin(&mut self, writer: WriterId) {
        (self.writer, self.is_pending, self.has_given, self.least_made) = (writer, true, false, None);
        self.take_cut(self.cut);
    }
    pub fn confirm(&mut self) {
        self.is_pending = false;
    }
    /// The region has a new writer, which may lack what the last one has reported.
    pub fn withdraw_report(&mut self, region: Region) {
        self.reports.set(region, Stamp::default());
        self.has_moved = true;
    }
    /// The cut of a full resync.
    pub fn take_cut(&mut self, cut: Stamp) {
        (self.cut, self.reports, self.has_moved) = (cut, ByRegion::default(), true);
    }
    /// The reports stay, since links that are open do not send them again.
    pub fn make_first_cut(&mut self) {
        self.observe(FIRST_CUT);
        self.cut = self.cut.max(FIRST_CUT);
    }
    /// The position of a full resync.
    pub fn set_position(&mut self, region: Region, position: Stamp) {
        self.positions.set(region, position);
    }
    /// Then the region's position stands still: that of an earlier writer could hide this one's changes.
    pub fn has_pending_writer(&self, region: Region) -> bool {
        !self.is_steady(region)
            && self.writers.as_ref().is_some_and(|writers| writers.lineages.of(region).pending.is_some())
    }
    fn is_steady(&self, region: Region) -> bool {
        self.steady_sender.is_some_and(|(sender, _)| sender == region)
    }
    /// How far the slot has got the changes of the writer whose batches it takes.
    pub fn received_until(&self, region: Region) -> Stamp {
        let lineage = self
            .writers
            .as_ref()
            .filter(|_| !self.is_steady(region))
            .map(|writers| writers.lineages.of(region));
        let pending = lineage.and_then(|lineage| Some(lineage.until(lineage.pending?)));
        self.positions.of(region).max(pending.unwrap_or_default())
    }
    pub fn restamp_writers(&mut self, renew: &mut dyn FnMut(Stamp) -> Stamp) {
        if let Some(writers) = &mut self.writers {
            writers.lineage(writers.me()).restamp(renew);
        }
    }

    /// Whether the slot has this change already, or a later one of the same item (R7).
    pub fn has(&self, me: Region, change: Stamp) -> bool {
        change.region() == me || change <= self.positions.of(change.region()).max(self.cut)
    }

    pub fn advance(&mut self, region: Region, position: Stamp) {
        self.positions.raise(region, position);
    }
    /// Takes a position that a third region has passed on. If that ends a lapse, the report that was noted for the lapsed region is withdrawn:
    /// that region may not have been filled again, so the cut must wait for a real one.
    pub fn advance_by_detour(&mut self, region: Region, position: Stamp) {
        if self.has_pending_writer(region) {
            // It is not reported again, and no later position replaces it if the region is lost.
            let lineage = self.writers.as_mut().expect("one is pending").lineage(region);
            lineage.advance(lineage.confirmed, position);
            self.has_edited_writers = true;
            return;
        }
        let until = self.reports.of(region);
        if self.positions.of(region) < until && until <= position {
            self.reports.set(region, until.min(self.cut));
        }
        self.advance(region, position);
    }
    pub fn take_report(&mut self, from: Region, has_all: Stamp, passed_on: RegionSet) {
        self.has_moved = true;
        self.reports.raise(from, has_all);
        self.passed_on.set(from, passed_on);
        for absent in passed_on.iter() {
            if self.positions.get(absent).is_some() {
                self.passed_on.set(absent, self.report_of(absent).1.with(absent));
            }
        }
    }
    /// Whether a cut may have passed this region's position since its last report, because it was lost or has lapsed. It is then
    /// marked by its own number among those that it has passed on.
    pub fn is_given_up(&self, region: Region) -> bool {
        self.report_of(region).1.contains(region)
    }

    #[inline]
    pub fn lapsed(&self) -> RegionSet {
        let reports = self.reports.iter();
        reports
            .filter(|(region, report)| *report > self.positions.of(*region))
            .map(|(region, _)| region)
            .collect()
    }
    pub fn lapse(&mut self, members: &Members, away: RegionSet) {
        // Not by the time, which may be wrong.
        let until = self.next_stamp(members.me, WallMs(0));
        away.iter().for_each(|region| self.take_report(region, until, away.union(members.lost)));
    }
    /// For regions that will send no batch here.
    pub fn end_lapse_of(&mut self, regions: RegionSet) {
        for region in regions.iter() {
            let until = self.reports.of(region);
            if until > self.positions.of(region) && until <= self.cut {
                self.positions.set(region, until);
                self.has_moved = true;
            }
        }
    }
    /// In a copy of the slot that has come to a lapsed region.
    pub fn end_own_lapse(&mut self, me: Region) {
        if self.lapsed().contains(me) {
            self.positions.set(me, self.reports.of(me));
            self.has_moved = true;
        }
    }

    fn have_passed_on(&self, regions: RegionSet, absent: RegionSet) -> bool {
        regions.iter().all(|other| self.passed_on.get(other).unwrap_or_default().contains_all(absent))
    }

    /// The regions of which changes may still come (R17).
    fn awaited(&self, members: &Members) -> RegionSet {
        if members.lost.is_empty() || self.have_passed_on(members.others, members.lost) {
            members.others
        } else {
            members.others.union(members.lost)
        }
    }

    /// The regions that have lapsed here. `None`: one of the others has not let them lapse too.
    fn lapsed_everywhere(&self, members: &Members) -> Option<RegionSet> {
        let lapsed = self.lapsed().without_all(members.lost);
        (lapsed.is_empty() || self.have_passed_on(members.others.without_all(lapsed), lapsed))
            .then_some(lapsed)
    }

    /// The slot has the changes of all regions up to this stamp.
    pub fn has_all(&self, members: &Members) -> Stamp {
        let excused = self.lapsed_everywhere(members).unwrap_or_default();
        let position = |region| match excused.contains(region) {
            true => self.reports.of(region),
            false => self.positions.of(region),
        };
        self.awaited(members).iter().map(position).fold(self.clock, Stamp::min).max(self.cut)
    }

    pub fn renew_cut(&mut self, members: &Members) {
        if self.is_pending {
            return;
        }
        // A region that has not followed yet still takes batches of the lapsed ones, and may so end the lapse.
        if self.lapsed_everywhere(members).is_none() {
            return;
        }
        let reports = self.awaited(members).iter().map(|region| self.reports.of(region));
        let before = self.cut;
        self.cut = self.cut.max(reports.fold(self.has_all(members), Stamp::min));
        self.has_moved |= self.cut != before;
    }

    /// The greatest stamp that another region is known to have.
    pub fn greatest_shared(&self) -> Stamp {
        self.cut.max(self.positions.greatest()).max(self.reports.greatest())
    }
    /// The slot's stamps were given anew, and this is the last (R27).
    pub fn set_back(&mut self, last: Stamp) {
        (self.clock, self.given, self.inherited) = (last.closed(), last.closed(), last.closed());
        self.least_made = Some(Stamp::default());
    }

    /// For a copy of the slot in a new region. `source` has made it.
    pub fn copied(&self, source: Region) -> Progress {
        let mut positions = self.positions.clone();
        let mut writers = self.writers.clone();
        let until = writers.as_mut().map_or(self.clock, |writers| {
            let lineage = writers.lineage(source);
            lineage.advance(lineage.accepted(), self.clock);
            lineage.until(lineage.confirmed)
        });
        positions.set(source, until);
        let mut copy = Progress {
            writers,
            clock: self.clock,
            given: self.clock,
            positions,
            cut: self.cut,
            ..Progress::default()
        };
        for region in self.lapsed().iter() {
            let (until, lapsed) = self.report_of(region);
            copy.take_report(region, until, lapsed);
        }
        copy
    }

    pub fn write(&self, out: &mut Out<'_>) {
        out.stamp(self.clock);
        out.stamp(self.cut);
        out.stamps(&self.positions);
        out.stamps(&self.reports);
        out.each_region(&self.passed_on, |out, lost| out.number(lost.to_bits()));
    }
    /// Takes what another copy of the slot has written. No stamp goes back: a long command and a short one may change places.
    pub fn read(&mut self, input: &mut In<'_>) -> Result<(), Damaged> {
        self.observe(input.stamp()?);
        (self.given, self.inherited) = (self.clock, self.clock);
        self.cut = self.cut.max(input.stamp()?);
        self.positions.join(&input.stamps()?);
        self.reports.join(&input.stamps()?);
        self.passed_on = input.each_region(In::regions)?;
        Ok(())
    }
}
