//! Queries that write. The reading steps before a write run to their end, and their rows wait. The write then takes row after row,
//! and each sees what the earlier ones did.

use super::profile::Part;
use super::rows::{RowSet, Rows};
use super::steps::Input;
use super::{Execution, Flow, Reader, Row, Sink, ended};
use crate::Result;
use crate::check::program::{Live, Name, Step, Union, Write};
use crate::draft::Draft;
use crate::procedures::Body;

pub struct Writer<'e, 'q> {
    pub execution: &'e Execution<'q>,
    pub draft: Draft<'q>,
}

impl<'q> Writer<'_, 'q> {
    pub fn reader(&self) -> Reader<'_, 'q> {
        Reader {
            changes: Some(&self.draft.changed),
            ..self.execution.reader(self.draft.graph(), self.draft.deleted())
        }
    }

    /// Each branch writes, even if the sink has enough.
    pub fn union(
        &mut self,
        union: &'q Union,
        row: &mut Row,
        sink: &mut dyn FnMut(&Reader, &mut Row) -> Flow,
    ) -> Result<()> {
        let mut seen = union.is_distinct.then(|| RowSet::new(&union.columns, self.execution));
        for steps in &union.branches {
            let (rows, steps) = self.writes(steps, row)?;
            let (input, reader) = (Input { rows: rows.as_ref(), steps }, self.reader());
            ended(reader.unseen(input, seen.as_mut(), row, &mut |row| sink(&reader, row)))?;
        }
        Ok(())
    }

    /// Runs the steps up to the last write. Gives its rows and the steps behind it.
    fn writes(&mut self, steps: &'q [Step], row: &mut Row) -> Result<(Option<Rows<'q>>, &'q [Step])> {
        let (mut rows, mut first_unrun) = (None, 0);
        for (at, step) in steps.iter().enumerate() {
            let Step::Write { before, write, after } = step else { continue };
            let outer = self.execution.enter(Part::step(step));
            if first_unrun < at {
                self.prepare_to_read()?;
                let input = Input { rows: rows.as_ref(), steps: &steps[first_unrun..at] };
                rows = self
                    .execution
                    .collect(before, row, &mut |row, sink| self.reader().rows(input, row, sink))?;
            }
            rows = self.write_all(write, rows, after, row)?;
            self.execution.leave(outer, rows.as_ref().map_or(1, |rows| rows.len));
            first_unrun = at + 1;
        }
        self.prepare_to_read().map(|()| (rows, &steps[first_unrun..]))
    }

    /// Only procedures read the indexes of texts and vectors. Without one, these are brought up to date once, at the end.
    fn prepare_to_read(&mut self) -> Result<()> {
        if self.execution.program.calls_procedures { self.draft.flush() } else { Ok(()) }
    }

    /// `None` stands for the row as it is. So a script of thousands of CREATE clauses copies no variable.
    fn write_all(
        &mut self,
        write: &'q Write,
        rows: Option<Rows<'q>>,
        after: &Live,
        row: &mut Row,
    ) -> Result<Option<Rows<'q>>> {
        let execution = self.execution;
        let mut run = |row: &mut Row, sink: Sink| match &rows {
            Some(rows) => rows.give_all(row, &mut |row| self.write(write, row, sink)),
            None => self.write(write, row, sink),
        };
        match write {
            Write::Merge { .. } | Write::Subquery(_) => execution.collect(after, row, &mut run),
            Write::Create(_) if rows.is_some() => execution.collect(after, row, &mut run),
            _ => ended(run(row, &mut |_| Ok(()))).map(|()| rows),
        }
    }

    fn write(&mut self, write: &'q Write, row: &mut Row, sink: Sink) -> Flow {
        match write {
            Write::Create(creations) => self.create(creations, false, row)?,
            Write::Merge { matching, creations, on_create, on_match } => {
                let mut found = Rows::new(matching.places.clone().collect(), self.execution.work);
                self.reader().matches(matching, row, &mut |row| Ok(found.push(row)?))?;
                if found.len > 0 {
                    return found.give_all(row, &mut |row| {
                        self.update(on_match, row)?;
                        sink(row)
                    });
                }
                self.create(creations, true, row)?;
                self.update(on_create, row)?;
            }
            Write::Update(updates) => self.update(updates, row)?,
            Write::Delete(targets) => {
                let targets = self.reader().values(targets, row)?;
                targets.iter().try_for_each(|target| self.delete(target))?;
            }
            Write::Foreach(steps) => _ = self.writes(steps, row)?,
            Write::Subquery(union) if union.columns.is_empty() => {
                self.union(union, row, &mut |_, _| Ok(()))?
            }
            Write::Subquery(union) => return Ok(self.union(union, row, &mut |_, row| sink(row))?),
            Write::Call(call) => {
                let Body::Write(write) = call.procedure.body else {
                    unreachable!("the procedure only reads")
                };
                let args = self.reader().values(&call.args, row)?;
                write(&mut self.draft, &args)?;
            }
            Write::CreateIndex(index, options) => {
                self.draft.create_index(index, &self.reader().value(options, row)?)?
            }
            Write::DropIndex { index, is_old_form: true } => self.draft.drop_index_of_any(index)?,
            Write::DropIndex { index, .. } => self.draft.drop_index(index)?,
        }
        sink(row)
    }

    /// The graph gets the name if it lacks it.
    pub(super) fn id(&mut self, name: Name) -> Result<u16> {
        match (self.reader().id(name), &self.execution.program.names[name]) {
            (Some(id), _) => Ok(id),
            (None, (Some(entity), label)) => self.draft.label(*entity, label),
            (None, (None, key)) => self.draft.key(key),
        }
    }
}

impl<'q> Execution<'q> {
    fn collect(
        &self,
        live: &Live,
        row: &mut Row,
        run: &mut dyn FnMut(&mut Row, Sink) -> Flow,
    ) -> Result<Option<Rows<'q>>> {
        self.work.spend(100 + live.places.len())?;
        let mut rows = Rows::new(self.program.live(live), self.work);
        ended(run(row, &mut |row| Ok(rows.push(row)?))).map(|()| Some(rows))
    }
}
