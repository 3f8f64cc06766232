//! The table of a join: the entities of a scan by the hash of their keys. It is made once scans have cost as much.
//!
//! Invariant: a table has an entry for the present keys of each member that can match. It may have old entries too.

use super::lists::items;
use super::matching::bound_id;
use super::{Reader, Row, ended, tried};
use crate::Result;
use crate::check::program::{Expr, Matching, Name};
use crate::plan::moves::{Join, Move, Scan};
use crate::work::Held;
use smallvec::SmallVec;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// All plans of a matching that scan the same members by the same keys have one table.
pub type SharedTable<'q> = Rc<RefCell<JoinTable<'q>>>;
/// The addresses of the keys, and the labels.
pub type Identity = (SmallVec<[usize; 2]>, SmallVec<[Name; 2]>);

#[derive(Default)]
pub struct JoinTable<'q> {
    /// The last reader for which it was right.
    reader: u64,
    /// What the scan has cost without it, in entities that it rejects, and how often it ran.
    read: u64,
    uses: usize,
    /// A key is an error for some entity.
    has_failed: bool,
    entries: Option<Entries<'q>>,
}

/// Hashes with ids.
struct Entries<'q> {
    first: Vec<(u32, u32)>,
    /// For what the query has written since.
    later: BTreeSet<(u32, u32)>,
    /// How many of the draft's changes it knows.
    changes: usize,
    held: Held<'q>,
}

impl JoinTable<'_> {
    pub fn note_scan(&mut self, read: u64) {
        (self.read, self.uses) = (self.read + read, self.uses + 1);
    }
}

fn identity(scan: &Scan) -> Identity {
    (scan.joins.iter().map(|join| std::ptr::from_ref(join.key).addr()).collect(), scan.labels.into())
}

impl<'q> Reader<'_, 'q> {
    pub(super) fn join_table(&self, matching: &Matching, next: &Move) -> Option<SharedTable<'q>> {
        let Move::Scan(scan) = next else { return None };
        (!scan.joins.is_empty()).then(|| {
            self.known_table(matching, scan).unwrap_or_else(|| {
                let (table, mut all) = (SharedTable::default(), self.execution.join_tables.borrow_mut());
                all.entry(matching.number).or_default().push((identity(scan), table.clone()));
                table
            })
        })
    }
    fn known_table(&self, matching: &Matching, scan: &Scan) -> Option<SharedTable<'q>> {
        let all = self.execution.join_tables.borrow();
        let (own, wanted) = (all.get(&matching.number)?, identity(scan));
        own.iter().find(|(known, _)| *known == wanted).map(|(_, table)| table.clone())
    }
    pub(super) fn has_join_entries(&self, matching: &Matching, scan: &Scan) -> bool {
        self.known_table(matching, scan).is_some_and(|table| table.borrow().entries.is_some())
    }

    /// The members whose keys may equal the values of this row, ascending. `None`: there is no table.
    #[inline(never)]
    pub(super) fn joined(
        &self,
        scan: &Scan<'q>,
        later: &[Move<'q>],
        table: &mut JoinTable<'q>,
        row: &mut Row,
    ) -> Result<Option<SmallVec<[u32; 8]>>> {
        let reader = self.execution.readers.get();
        // A key that is no property may change without a change of its entity.
        if std::mem::replace(&mut table.reader, reader) != reader
            && scan.joins.iter().any(|join| join.key.property().is_none())
        {
            *table = JoinTable { reader, ..JoinTable::default() };
        }
        let is_due = !table.has_failed
            && table.uses >= 2
            && table.read >= scan.table_cost() * self.count_members(scan);
        if table.entries.is_none() && is_due {
            table.entries = tried(self.join_entries(scan, later, row))?;
            table.has_failed = table.entries.is_none();
        }
        let Some(entries) = &mut table.entries else { return Ok(None) };
        self.catch_up(scan, entries, row)?;
        let Some(hashes) = tried(self.wanted_hashes(scan, row))?.flatten() else { return Ok(None) };
        let mut ids = SmallVec::<[u32; 8]>::new();
        for &hash in &hashes {
            let first = &entries.first[entries.first.partition_point(|entry| entry.0 < hash)..];
            let later = entries.later.range((hash, 0)..=(hash, u32::MAX));
            ids.extend(first.iter().take_while(|entry| entry.0 == hash).chain(later).map(|entry| entry.1));
        }
        self.cx.work.prepare(size_of_val(&ids[..]))?;
        if self.changes.is_some() || hashes.len() > 1 {
            self.spend(10 * ids.len())?;
            ids.retain(|id| self.is_scanned(scan, *id));
            ids.sort_unstable();
            ids.dedup();
        }
        Ok(Some(ids))
    }

    /// Each once. `None`: the table cannot serve this row.
    fn wanted_hashes(&self, scan: &Scan<'q>, row: &mut Row) -> Result<Option<SmallVec<[u32; 4]>>> {
        let [Join { value, is_list: true, .. }] = scan.joins[..] else {
            return Ok(Some(
                self.join_hash(scan.joins.iter().map(|join| join.value), row)?.into_iter().collect(),
            ));
        };
        let list = self.value(value, row)?;
        // A scan has a set of a long list.
        let Some(items) = items(&list)?.filter(|items| items.len() as u64 <= self.count_members(scan)) else {
            return Ok(None);
        };
        self.spend(100 * items.len() + list.bytes() / 4)?;
        let mut hashes: SmallVec<_> = items.iter().map(|item| item.hash(self.cx.run.seed) as u32).collect();
        hashes.sort_unstable();
        hashes.dedup();
        Ok(Some(hashes))
    }

    /// It leaves out members that a comparison with a constant drops in every row.
    fn join_entries(&self, scan: &Scan<'q>, later: &[Move<'q>], row: &mut Row) -> Result<Entries<'q>> {
        let (mut first, mut held) = (Vec::new(), self.cx.work.held());
        ended(self.filtered_members(scan, later, false, row, &mut |row| {
            let hash = self.join_hash(scan.joins.iter().map(|join| join.key), row)?;
            first.extend(hash.map(|hash| (hash, bound_id(&row[scan.place]))));
            Ok(held.add(size_of::<(u32, u32)>())?)
        }))?;
        first.sort_unstable();
        let changes = self.changes.map_or(0, |changes| changes.watch());
        Ok(Entries { first, later: BTreeSet::new(), changes, held })
    }

    fn catch_up(&self, scan: &Scan<'q>, entries: &mut Entries, row: &mut Row) -> Result<()> {
        let Some(changes) = self.changes else { return Ok(()) };
        for &(entity, id) in changes.since(std::mem::replace(&mut entries.changes, changes.watch())) {
            self.spend(10)?;
            if entity != scan.entity || !self.is_scanned(scan, id) {
                continue;
            }
            row[scan.place].set_entity(entity, id);
            if let Some(hash) = self.join_hash(scan.joins.iter().map(|join| join.key), row)?
                && entries.first.binary_search(&(hash, id)).is_err()
                && entries.later.insert((hash, id))
            {
                entries.held.add(2 * size_of::<(u32, u32)>())?;
            }
        }
        Ok(())
    }

    fn is_scanned(&self, scan: &Scan, id: u32) -> bool {
        match scan.labels {
            [] => self.cx.graph.has(scan.entity, None, id),
            labels => labels.iter().any(|&label| self.has_label(scan.entity, label, id)),
        }
    }

    /// `None` with a null, which equals nothing.
    fn join_hash(&self, exprs: impl Iterator<Item = &'q Expr>, row: &mut Row) -> Result<Option<u32>> {
        let (mut hash, mut has_null) = (self.cx.run.seed, false);
        self.spend(80)?;
        for expr in exprs {
            let value = self.value(expr, row)?;
            self.spend(20 + value.bytes() / 4)?;
            (hash, has_null) = (value.hash(hash), has_null || value.is_null());
        }
        Ok((!has_null).then_some(hash as u32))
    }
}
