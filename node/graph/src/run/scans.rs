//! Finds the nodes or edges at which a pattern begins. A seek or a join that cannot serve a row's value leaves it to the full scan.

use super::joins::JoinTable;
use super::properties::Rejection;
use super::seeks::Sought;
use super::{Flow, Reader, Row, Sink};
use crate::Result;
use crate::check::program::Name;
use crate::plan::moves::{Join, Move, Scan, is_equality};
use smallvec::SmallVec;
use std::cell::RefCell;
use storage::value::property_graph::Record;

/// Their work counts as that of one, so they are few.
pub type Rejections = SmallVec<[Rejection; 4]>;

/// What a scan has to read for one row.
pub enum Found<'s, 'q> {
    Ids(SmallVec<[u32; 8]>),
    /// With their number.
    Sought(Box<Sought<'s, 'q>>, u64),
    Members(u64),
}

impl Found<'_, '_> {
    pub fn count(&self) -> u64 {
        match self {
            Found::Ids(ids) => ids.len() as u64,
            Found::Sought(_, count) | Found::Members(count) => *count,
        }
    }
}

impl<'q> Reader<'_, 'q> {
    /// The fewest that the table of the join, a seek or the label gives.
    #[inline(never)]
    pub(super) fn find<'s>(
        &self,
        scan: &'s Scan<'q>,
        later: &[Move<'q>],
        table: Option<&RefCell<JoinTable<'q>>>,
        row: &mut Row,
    ) -> Result<Found<'s, 'q>> {
        let Some(table) = table else { return self.find_by_seek(scan, row) };
        let joined = self.joined(scan, later, &mut table.borrow_mut(), row)?;
        match joined {
            Some(ids) if !ids.spilled() => Ok(Found::Ids(ids)),
            Some(ids) => {
                let found = self.find_by_seek(scan, row)?;
                Ok(if found.count() < ids.len() as u64 { found } else { Found::Ids(ids) })
            }
            None => {
                let found = self.find_by_seek(scan, row)?;
                // A table would save nothing beside a seek for its only key, or one that finds a single entity.
                let is_served = scan.joins.len() == 1 && scan.seeks.iter().any(is_equality);
                match found {
                    Found::Members(count) if scan.joins.iter().any(Join::is_plain) => {
                        table.borrow_mut().note_scan(count)
                    }
                    Found::Members(count) => table.borrow_mut().note_scan(SOUGHT_COST * count),
                    _ if found.count() <= 1 || is_served => {}
                    _ => table.borrow_mut().note_scan(SOUGHT_COST * found.count()),
                }
                Ok(found)
            }
        }
    }

    #[inline]
    fn find_by_seek<'s>(&self, scan: &'s Scan<'q>, row: &mut Row) -> Result<Found<'s, 'q>> {
        let Some(sought) = self.best_seek(scan, row)? else {
            return Ok(Found::Members(self.count_members(scan)));
        };
        if let Some(ids) = self.few_found(&sought, FEW)? {
            return Ok(Found::Ids(ids));
        }
        // Members are read in the order in which they lie, which is several times faster.
        let (count, members) = (self.count_found(&sought)?, self.count_members(scan));
        Ok(if count > members / SOUGHT_COST {
            Found::Members(members)
        } else {
            Found::Sought(Box::new(sought), count)
        })
    }

    pub(super) fn count_members(&self, scan: &Scan) -> u64 {
        let counts = scan.labels.iter().map(|&label| self.count(scan.entity, Some(label)));
        counts.reduce(|a, b| a + b).unwrap_or_else(|| self.count(scan.entity, None))
    }

    /// `later`: the moves that follow it.
    #[inline(never)]
    pub(super) fn scan(
        &self,
        scan: &Scan<'q>,
        found: &Found,
        later: &[Move<'q>],
        row: &mut Row,
        sink: Sink,
    ) -> Flow {
        match found {
            Found::Ids(ids) => self.each(scan, ids.iter().copied(), row, sink),
            Found::Sought(sought, _) => {
                self.each_found(sought, |id| self.each(scan, [id].into_iter(), row, sink))
            }
            // A profile shows the rows before and behind each filter.
            Found::Members(_) if self.execution.profile.is_some() => self.members(scan, row, sink),
            Found::Members(_) => self.filtered_members(scan, later, true, row, sink),
        }
    }

    /// Of the filters that follow a scan. `takes_row`: they need to hold for this row only.
    pub(super) fn rejections(
        &self,
        scan: &Scan,
        later: &[Move<'q>],
        takes_row: bool,
        row: &mut Row,
    ) -> Result<Rejections> {
        let mut rejections = Rejections::new();
        for next in later.iter().take_while(|next| matches!(next, Move::Filter(_) | Move::Labels(..))) {
            if let Move::Filter(condition) = next
                && rejections.len() < rejections.inline_size()
            {
                rejections.extend(self.rejection(condition, scan.place, takes_row, row)?);
            }
        }
        Ok(rejections)
    }

    #[inline(never)]
    pub(super) fn filtered_members(
        &self,
        scan: &Scan<'q>,
        later: &[Move<'q>],
        takes_row: bool,
        row: &mut Row,
        sink: Sink,
    ) -> Flow {
        match &self.rejections(scan, later, takes_row, row)?[..] {
            [] => self.members(scan, row, sink),
            [only] => self.members_unless(scan, |record| only.rejects(record), row, sink),
            all => self.members_unless(scan, |record| all.iter().any(|own| own.rejects(record)), row, sink),
        }
    }

    /// Makes no rows of the members that a filter would drop.
    #[inline(never)]
    fn members_unless(
        &self,
        scan: &Scan,
        rejects: impl Fn(Record) -> bool,
        row: &mut Row,
        sink: Sink,
    ) -> Flow {
        self.each_label(scan.labels, |label| {
            let mut record_of = self.cx.graph.records_in_order(scan.entity);
            for id in self.cx.graph.ids(scan.entity, label) {
                let record = record_of(id).expect("a member has a record");
                self.spend(20 + record.bytes() / 4)?;
                if !rejects(record) {
                    row[scan.place].set_entity(scan.entity, id);
                    sink(row)?;
                }
            }
            Ok(())
        })
    }

    fn members(&self, scan: &Scan, row: &mut Row, sink: Sink) -> Flow {
        // Pages of records lie anywhere, so the CPU does not fetch the next one by itself.
        let is_opened = self.execution.program.variables[scan.place].is_opened;
        let prefetch = |id: u32| {
            if is_opened && id.is_multiple_of(4) {
                self.cx.graph.prefetch_record(scan.entity, id.wrapping_add(32));
            }
        };
        self.each_label(scan.labels, |label| {
            self.each(scan, self.cx.graph.ids(scan.entity, label).inspect(|&id| prefetch(id)), row, sink)
        })
    }

    /// The ids of those that the graph knows. Without labels, `None`.
    #[inline]
    pub(super) fn each_label(&self, labels: &[Name], mut each: impl FnMut(Option<u16>) -> Flow) -> Flow {
        for at in 0..labels.len().max(1) {
            self.spend(LABEL_NS)?;
            match labels.get(at).map(|&label| self.id(label)) {
                Some(None) => {}
                label => each(label.flatten())?,
            }
        }
        Ok(())
    }

    #[inline(never)]
    fn each(&self, scan: &Scan, ids: impl Iterator<Item = u32>, row: &mut Row, sink: Sink) -> Flow {
        for id in ids {
            self.spend(15)?;
            row[scan.place].set_entity(scan.entity, id);
            sink(row)?;
        }
        Ok(())
    }
}

/// To find the members of a label, or a node's edges of a type.
const LABEL_NS: usize = 60;
/// Choice: to read so many entries of an index costs about as much as to count all.
const FEW: usize = 64;
/// To make a row of an entity and check it costs as much as to reject so many in a scan.
const SOUGHT_COST: u64 = 4;
