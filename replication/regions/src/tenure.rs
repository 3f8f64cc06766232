//! What a primary knows of a slot since it has taken it over: from a file, from its former primary, or from another shard.
//!
//! With that it notices batches that do not follow each other (R7), and that its region has lost what it had sent or reported (R6). That
//! happens when a node starts from an old file, or when a replica that was far behind is promoted.

use crate::address::{Address, Part};
use crate::region::ByRegion;
use crate::{Batch, Positions, Refusal, Region, RegionLedger, RegionSet, Stamp};
use std::collections::BTreeSet;

/// See the module's head. It is not stored.
#[derive(Clone, Debug, Default)]
pub struct Tenure {
    /// The slot's clock at the start.
    inherited: Stamp,
    told: Told,
    more: Option<Box<More>>,
}

/// What the slot has told other regions since the start.
#[derive(Clone, Copy, Debug, Default)]
enum Told {
    Nothing {
        /// None of its earlier reports is above this stamp.
        reported_max: Stamp,
        /// The regions of which it had a position at the start.
        heard: RegionSet,
        /// Its cut at the start.
        cut: Stamp,
    },
    /// No position above the inherited clock.
    #[default]
    Reports,
    /// This was the first position above that clock.
    Claim(Stamp),
}

#[derive(Clone, Debug, Default)]
struct More {
    /// For each region: its link, and how many batches that has brought since the last one with a report.
    parts: ByRegion<(u64, u32)>,
    /// Hashes of the addresses of the changes that other regions have handed in, each with its stamp.
    adopted: BTreeSet<(Stamp, Part, u32)>,
    /// Keys that were gone here, and that a region which has lapsed hands in whole.
    revived: BTreeSet<(Region, Vec<u8>)>,
}

impl Tenure {
    pub fn new(ledger: &RegionLedger) -> Tenure {
        let heard = ledger.progress.positions().iter().map(|(region, _)| region).collect();
        let told =
            Told::Nothing { reported_max: ledger.progress.greatest_shared(), heard, cut: ledger.cut() };
        Tenure { inherited: ledger.progress.clock(), told, more: None }
    }

    /// Of a slot that another region has filled, with this region's changes up to `own_changes`.
    pub(crate) fn refilled(own_changes: Stamp, before: Option<&Tenure>) -> Tenure {
        let first_claim = before.and_then(Tenure::first_claim).filter(|claim| *claim > own_changes);
        Tenure { inherited: own_changes, told: first_claim.map_or(Told::Reports, Told::Claim), more: None }
    }

    fn first_claim(&self) -> Option<Stamp> {
        if let Told::Claim(first) = self.told { Some(first) } else { None }
    }

    /// Whether a change that another region hands in is new (R28).
    pub(crate) fn adopts(&mut self, address: Address<'_>, change: Stamp) -> bool {
        self.more.get_or_insert_default().adopted.insert((change, address.part, address.hash()))
    }
    pub(crate) fn revive(&mut self, from: Region, key: &[u8]) {
        self.more.get_or_insert_default().revived.insert((from, key.into()));
    }
    pub(crate) fn has_revived(&self, from: Region, key: &[u8]) -> bool {
        self.more.as_ref().is_some_and(|more| more.revived.contains(&(from, key.into())))
    }

    /// Another region may be told that it has all of this ledger.
    #[inline]
    pub fn claim(&mut self, ledger: &RegionLedger) {
        // A slot that was filled again may have a lower clock than before.
        let clock = ledger.progress.clock();
        if self.first_claim().is_none_or(|claim| claim > clock) && clock > self.inherited {
            self.told = Told::Claim(clock);
        } else if let Told::Nothing { .. } = self.told {
            self.told = Told::Reports;
        }
    }

    /// Whether a region with these positions has changes of this one, `me`, which the slot has lost.
    pub fn has_lost(&self, me: Region, theirs: &Positions) -> bool {
        let position = theirs.of.of(me);
        position > self.inherited && !self.has_claimed(position)
    }

    /// As [`RegionLedger::has_lost_report`], also if that region's first batch has come since the start.
    #[doc(hidden)]
    pub fn has_lost_report(
        &self,
        ledger: &RegionLedger,
        me: Region,
        other: Region,
        theirs: &Positions,
    ) -> bool {
        match self.told {
            Told::Nothing { heard, cut, .. } => !heard.contains(other) && theirs.has_report_above(cut, me),
            _ => ledger.has_lost_report(me, other, theirs),
        }
    }

    /// Whether another region has this position from the slot as it is now.
    pub(crate) fn has_claimed(&self, position: Stamp) -> bool {
        self.first_claim().is_some_and(|claim| position >= claim)
    }

    /// Whether a batch tells of changes of this region, `me`, which the slot has lost. If it were taken, they would count as new ones, or
    /// settle new ones in their place: those stand below the lost ones if the clock has gone back.
    fn hears_of_lost_changes(&self, me: Region, ledger: &RegionLedger, batch: &Batch) -> bool {
        let inherited = self.inherited.max(ledger.progress.inherited());
        self.first_claim().is_none()
            && (batch.report.as_ref().is_some_and(|report| report.has_all > inherited)
                || batch.records.iter().any(|(_, item)| item.changes.of(me) > inherited))
    }

    /// As [`Tenure::admit`], in the region `me`. That notices more losses.
    #[doc(hidden)]
    pub fn admit_in(&self, me: Region, ledger: &RegionLedger, batch: &Batch) -> Result<(), Refusal> {
        if ledger.progress.writers.is_none() && self.hears_of_lost_changes(me, ledger, batch) {
            return Err(Refusal::Behind);
        }
        self.admit(ledger, batch)
    }

    /// Checks a batch before it is received.
    pub fn admit(&self, ledger: &RegionLedger, batch: &Batch) -> Result<(), Refusal> {
        let progress = &ledger.progress;
        if !ledger.accepts(batch) {
            return Err(Refusal::Gap);
        }
        if progress.writers.is_none() {
            self.check_cut(ledger, batch)?;
        }
        let bases = batch.report.iter().flat_map(|report| report.bases.iter());
        let has_gap = bases.into_iter().any(|(region, base)| match region == batch.from {
            true => base > progress.received_until(region),
            false => base > progress.positions().of(region) && !progress.has_pending_writer(region),
        }) || batch.parts_before > 0
            && self.more.as_ref().and_then(|more| more.parts.get(batch.from))
                != Some((batch.link, batch.parts_before));
        if has_gap { Err(Refusal::Gap) } else { Ok(()) }
    }

    /// In a slot without writers only a batch's cut may show that the slot has lost data.
    fn check_cut(&self, ledger: &RegionLedger, batch: &Batch) -> Result<(), Refusal> {
        let progress = &ledger.progress;
        let has_lapsed = progress.lapsed().contains(batch.from);
        // A region that has just been filled has the cut of its source. It has no position here, or an outdated one.
        let is_outdated = has_lapsed || progress.is_given_up(batch.from);
        let position =
            progress.positions().get(batch.from).filter(|own| *own >= progress.cut() && !is_outdated);
        let reported_max = || match self.told {
            Told::Nothing { reported_max, .. } => reported_max,
            _ => progress.greatest_shared(),
        };
        // The sender passes on a third region's position, and may have forgotten changes below it that the slot lacks.
        let skips_changes = |(region, passed_on): (Region, Stamp)| {
            let own = progress.positions().get(region).filter(|own| *own >= progress.cut());
            let is_member = !progress.lapsed().contains(region) && !progress.is_given_up(region);
            region != batch.from
                && is_member
                && own.is_some_and(|own| own < batch.cut && batch.cut <= passed_on)
        };
        if batch.cut > position.unwrap_or_else(reported_max)
            || batch.report.as_ref().is_some_and(|report| report.positions.iter().any(skips_changes))
        {
            return Err(Refusal::Behind);
        }
        if has_lapsed && batch.cut < progress.cut() { Err(Refusal::Gap) } else { Ok(()) }
    }

    /// The batch was received.
    pub fn follow(&mut self, batch: &Batch) {
        if let Some(more) = &mut self.more {
            // A region that sends batches hands nothing in any more.
            more.adopted.retain(|(change, ..)| change.region() != batch.from);
            more.revived.retain(|(from, _)| *from != batch.from);
            if batch.is_last() {
                // Otherwise these would stand in for as many parts before the next last batch.
                more.parts.set(batch.from, (0, 0));
            }
        }
        if !batch.is_last() {
            let parts = &mut self.more.get_or_insert_default().parts;
            parts.set(batch.from, (batch.link, batch.parts_before.saturating_add(1)));
        }
    }
}
