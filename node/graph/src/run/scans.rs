//! Finds the nodes or edges at which a pattern begins. A seek or a join that cannot serve a row's value leaves it to the full scan.

use super::matching::bound_id;
use super::{Flow, Reader, Row, Sink, ended, tried};
use crate::Result;
use crate::check::program::{Expr, Name};
use crate::plan::moves::{Join, Move, Scan, Seek, Test, Wanted};
use crate::value::Value;
use crate::work::Held;
use smallvec::SmallVec;
use std::cell::RefCell;
use std::ops::Range;
use storage::value::property_graph::{Entity, Lookup, Probe, RangeIndex, Record};

/// The entities of a scan by the hash of their join key.
#[derive(Default)]
pub struct JoinTable<'q> {
    /// It is valid for this reader only.
    reader: u64,
    uses: usize,
    entries: Option<(Vec<(u32, u32)>, Held<'q>)>,
}

/// The values of a test in one row.
type Operands = [Option<Value>; 2];

impl<'g, 'q> Reader<'g, 'q> {
    /// `later`: the moves that follow it.
    #[inline(never)]
    pub(super) fn scan(
        &self,
        scan: &Scan<'q>,
        later: &[Move<'q>],
        table: Option<&RefCell<JoinTable<'q>>>,
        row: &mut Row,
        sink: Sink,
    ) -> Flow {
        if let Some(seek) = self.best_seek(scan, row)?
            && let Some(operands) = self.operands(seek, row)?
        {
            return self.seek(scan, seek, &operands, row, sink);
        }
        if let Some((join, table)) = scan.join.zip(table)
            && let Some(entries) = self.join_entries(scan, join, &mut table.borrow_mut(), row)?
            && let Some(hash) = tried(self.join_hash(join.value, row))?
        {
            let first = entries.partition_point(|entry| Some(entry.0) < hash);
            let equal = entries[first..].iter().take_while(|entry| Some(entry.0) == hash);
            return self.each(scan, equal.map(|entry| entry.1), row, sink);
        }
        let checks = later.iter().take_while(|next| matches!(next, Move::Filter(_) | Move::Labels(..)));
        // A profile shows the rows before and behind each filter.
        let rejection = checks.filter(|_| self.execution.profile.is_none()).find_map(|next| match next {
            Move::Filter(condition) => self.rejection(condition, scan.place),
            _ => None,
        });
        match rejection {
            Some(rejects) => self.members_unless(scan, rejects, row, sink),
            None => self.members(scan, row, sink),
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

    pub(super) fn range_index(&self, entity: Entity, (label, key): (Name, Name)) -> Option<&'g RangeIndex> {
        self.cx.graph.range_index(entity, self.id(label)?, self.id(key)?)
    }

    fn best_seek<'s>(&self, scan: &'s Scan<'q>, row: &mut Row) -> Result<Option<&'s Seek<'q>>> {
        let (mut best, mut fewest) = (scan.seeks.first(), u64::MAX);
        for seek in scan.seeks.iter().filter(|_| scan.seeks.len() > 1) {
            if fewest > 1
                && let Some(count) = self.count_found(scan.entity, seek, row)?.filter(|&count| count < fewest)
            {
                (best, fewest) = (Some(seek), count);
            }
        }
        Ok(best)
    }

    pub(super) fn count_found(&self, entity: Entity, seek: &Seek<'q>, row: &mut Row) -> Result<Option<u64>> {
        let Some(operands) = self.operands(seek, row)? else { return Ok(None) };
        let mut count = 0;
        ended(self.lookups(entity, seek, &operands, &mut |index, lookup| {
            count +=
                index.map_or_else(|| self.id_range(entity, lookup).len() as u64, |index| index.count(lookup));
            Ok(())
        }))?;
        Ok(Some(count))
    }

    /// `None`: an index cannot look for one of them.
    #[inline(never)]
    fn operands(&self, seek: &Seek<'q>, row: &mut Row) -> Result<Option<SmallVec<[Operands; 1]>>> {
        let is_plain = |value: &Value| value.is_null() || probe(value).is_some();
        let (mut all, mut held) = (SmallVec::new(), self.cx.work.held());
        for test in seek {
            let mut operands = Operands::default();
            for (operand, expr) in operands.iter_mut().zip(test.wanted.operands()) {
                let Some(expr) = expr else { continue };
                *operand = tried(self.value(expr, row))?.filter(|value| match (test.wanted, value) {
                    (Wanted::In(_), Value::List(items)) => items.iter().all(is_plain),
                    (Wanted::In(_), _) => value.is_null(),
                    _ => is_plain(value),
                });
                let Some(value) = operand else { return Ok(None) };
                held.add(value.bytes())?;
            }
            all.push(operands);
        }
        Ok(Some(all))
    }

    /// Without an index the lookup is for ids.
    fn lookups(
        &self,
        entity: Entity,
        seek: &Seek,
        operands: &[Operands],
        each: &mut dyn FnMut(Option<&RangeIndex>, Lookup) -> Flow,
    ) -> Flow {
        for (test, [first, second]) in seek.iter().zip(operands) {
            let index = test
                .index
                .map(|names| self.range_index(entity, names).expect("no query drops a range index"));
            let mut look =
                |lookup| self.spend(LOOKUP_NS).map_err(Into::into).and_then(|()| each(index, lookup));
            match (test.wanted, first, [first, second].map(|value| value.as_ref().and_then(probe))) {
                _ if [first, second].into_iter().flatten().any(Value::is_null) => {}
                (Wanted::Equal(_), _, [Some(value), _]) => look(Lookup::Equal(value))?,
                (Wanted::In(_), Some(Value::List(items)), _) => {
                    items.iter().filter_map(probe).map(Lookup::Equal).try_for_each(look)?
                }
                (Wanted::Between(..), _, [low, high]) => look(Lookup::Between(low, high))?,
                (Wanted::Prefix(_), Some(Value::Text(start)), _) => look(Lookup::Prefix(start))?,
                _ => {}
            }
        }
        Ok(())
    }

    fn seek(&self, scan: &Scan, seek: &Seek, operands: &[Operands], row: &mut Row, sink: Sink) -> Flow {
        let find = |row: &mut Row, sink: Sink| {
            self.lookups(scan.entity, seek, operands, &mut |index, lookup| match index {
                Some(index) => self.each(scan, index.find(lookup), row, sink),
                None => self.each(scan, self.id_range(scan.entity, lookup), row, &mut |row| {
                    if self.cx.graph.has(scan.entity, None, bound_id(&row[scan.place])) {
                        sink(row)
                    } else {
                        Ok(())
                    }
                }),
            })
        };
        if matches!(seek[..], [Test { wanted, .. }] if !matches!(wanted, Wanted::In(_))) {
            return find(row, sink);
        }
        // Several lookups may find the same entity.
        let (mut ids, mut held) = (Vec::new(), self.cx.work.held());
        find(row, &mut |row| {
            ids.push(bound_id(&row[scan.place]));
            Ok(held.add(size_of::<u32>())?)
        })?;
        ids.sort_unstable();
        ids.dedup();
        self.each(scan, ids.into_iter(), row, sink)
    }

    fn id_range(&self, entity: Entity, lookup: Lookup) -> Range<u32> {
        let id = |probe| match probe {
            Probe::Int(number) => number.clamp(0, u32::MAX.into()) as u32,
            Probe::Float(number) => number as u32,
            _ => 0,
        };
        let (low, high) = match lookup {
            Lookup::Equal(value) => (id(value), id(value)),
            Lookup::Between(low, high) => (low.map_or(0, id), high.map_or(u32::MAX, id)),
            Lookup::Prefix(_) => return 0..0,
        };
        low..high.saturating_add(1).min(self.cx.graph.id_end(entity))
    }

    /// The table is made for the third row: a scan that runs once or twice is cheaper without it.
    #[inline(never)]
    fn join_entries<'t>(
        &self,
        scan: &Scan,
        join: Join<'q>,
        table: &'t mut JoinTable<'q>,
        row: &mut Row,
    ) -> Result<Option<&'t [(u32, u32)]>> {
        if table.reader != self.execution.readers.get() {
            *table = JoinTable { reader: self.execution.readers.get(), uses: 0, entries: None };
        }
        table.uses += 1;
        if table.uses == 3 {
            let (mut entries, mut held) = (Vec::new(), self.cx.work.held());
            let made = tried(ended(self.members(scan, row, &mut |row| {
                entries.extend(self.join_hash(join.key, row)?.map(|hash| (hash, bound_id(&row[scan.place]))));
                Ok(held.add(size_of::<(u32, u32)>())?)
            })))?;
            entries.sort_unstable();
            table.entries = made.map(|()| (entries, held));
        }
        Ok(table.entries.as_ref().map(|(entries, _)| &entries[..]))
    }

    /// `None` for null, which equals nothing.
    fn join_hash(&self, expr: &'q Expr, row: &mut Row) -> Result<Option<u32>> {
        let value = self.value(expr, row)?;
        self.spend(100 + value.bytes() / 4)?;
        Ok((!value.is_null()).then(|| value.hash(self.cx.run.seed) as u32))
    }
}

fn probe(value: &Value) -> Option<Probe<'_>> {
    match *value {
        Value::Bool(fact) => Some(Probe::Bool(fact)),
        Value::Int(number) => Some(Probe::Int(number)),
        Value::Float(number) if !number.is_nan() => Some(Probe::Float(number)),
        Value::Text(ref text) => Some(Probe::Text(text)),
        _ => None,
    }
}

/// To find the members of a label, or a node's edges of a type.
const LABEL_NS: usize = 60;
const LOOKUP_NS: usize = 500;
