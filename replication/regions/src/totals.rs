//! What each writer has added to an item. Two processes of a region may add after the same instant, so each has a total of its own (R34).

use crate::lineage::WriterId;
use crate::{Amount, Region, Stamp};
use smallvec::SmallVec;

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Total {
    pub writer: WriterId,
    /// Of the first increment. A writer begins a new total when it has forgotten the last one.
    pub first: Stamp,
    pub last: Stamp,
    pub sum: Amount,
}

/// In the order of their regions and writers, in which all regions sum them.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Totals(SmallVec<[(Region, Total); 1]>);

impl Totals {
    pub fn iter(&self) -> impl Iterator<Item = (Region, Total)> {
        self.0.iter().copied()
    }
    pub fn of(&self, region: Region, writer: WriterId) -> Option<Total> {
        self.iter().find(|(own, total)| (*own, total.writer) == (region, writer)).map(|(_, total)| total)
    }
    /// That of a region whose slot has no writers.
    pub fn get(&self, region: Region) -> Option<Total> {
        self.of(region, WriterId::default())
    }
    /// That of the same writer as another.
    pub fn like(&self, region: Region, other: Total) -> Option<Total> {
        self.of(region, other.writer)
    }

    pub fn set(&mut self, region: Region, total: Total) {
        match self.0.binary_search_by_key(&(region, total.writer), |(own, total)| (*own, total.writer)) {
            Ok(at) => self.0[at].1 = total,
            Err(at) => self.0.insert(at, (region, total)),
        }
    }
    pub fn retain(&mut self, keep: impl Fn(Region, Total) -> bool) {
        self.0.retain(|(region, total)| keep(*region, *total));
    }
    /// Keeps the later total of each writer.
    pub fn join(&mut self, other: &Totals) {
        for (region, total) in other.iter() {
            if self.like(region, total).is_none_or(|own| (own.first, own.last) < (total.first, total.last)) {
                self.set(region, total);
            }
        }
    }
    /// The increments that `other` has too.
    pub fn up_to(&self, other: &Totals) -> Totals {
        let mut earlier = Totals::default();
        for (region, own) in self.iter() {
            match other.like(region, own) {
                Some(other) if (other.first, other.last) >= (own.first, own.last) => earlier.set(region, own),
                Some(other) if other.first == own.first => earlier.set(region, other),
                _ => {}
            }
        }
        earlier
    }
    /// Those whose last increment is older than this stamp.
    pub fn before(&self, stamp: Option<Stamp>) -> Totals {
        Totals(self.iter().filter(|(_, total)| Some(total.last) < stamp).collect())
    }
    /// Whether it has an increment that `other` lacks.
    pub fn has_more_than(&self, other: Option<&Totals>) -> bool {
        self.iter()
            .any(|(region, own)| Some(own.last) > other.and_then(|other| Some(other.like(region, own)?.last)))
    }
}
