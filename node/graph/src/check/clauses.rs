//! The clauses of one branch, in their order.

use super::program::{Call, LoadCsv, Place, Step, Write};
use super::{Checker, Ending, check_arity};
use crate::Result;
use crate::error::refuse;
use crate::functions::Types;
use crate::procedures::{self, Body};
use crate::syntax::tree::{self, Clause};
use crate::value::Text;

pub(super) type Columns = Vec<(Text, Place)>;

impl<'t> Checker<'t, '_> {
    /// Gives the columns that the branch returns.
    pub(super) fn branch(&mut self, clauses: &'t [Clause], ending: Ending) -> Result<Columns> {
        let mut columns = Vec::new();
        for clause in clauses {
            columns = self.clause(clause)?;
        }
        let unfinished = match clauses.last() {
            Some(Clause::Return(_)) if columns.is_empty() => {
                refuse!("RETURN * is not allowed when there are no variables in scope")
            }
            Some(Clause::Return(_)) => return Ok(columns),
            Some(Clause::Call(_)) if ending == Ending::Query => return Ok(columns),
            _ if ending == Ending::Any => return Ok(Vec::new()),
            Some(Clause::Match { .. }) => "MATCH",
            Some(Clause::With(_)) => "WITH",
            Some(Clause::Unwind(..)) => "UNWIND",
            Some(Clause::LoadCsv { .. }) => "LOAD CSV",
            Some(Clause::Subquery(..)) if !columns.is_empty() => "a returning subquery",
            _ => return Ok(Vec::new()),
        };
        refuse!(
            "Query cannot conclude with {unfinished} (must be a RETURN clause, an update clause, a procedure call \
             or a non-returning subquery)"
        )
    }

    fn clause(&mut self, clause: &'t Clause) -> Result<Columns> {
        match clause {
            Clause::With(projection) | Clause::Return(projection) => return self.projection(projection),
            Clause::Call(call) => return self.procedure(call),
            Clause::Subquery(imports, query) => return self.subquery(imports, query),
            Clause::Match { is_optional, patterns, condition } => {
                let (matching, _) = self.matching(patterns, condition.as_ref(), false)?;
                let Some(matching) = self.joined(matching, *is_optional) else { return Ok(Vec::new()) };
                let (places, step) = (matching.places.clone(), Step::Match(matching));
                self.push(if *is_optional { Step::Optional(vec![step], places) } else { step })?;
            }
            Clause::Unwind(list, name) => {
                let step = Step::Unwind(self.value(list)?, self.declare(Some(name), Types::ANY)?);
                self.push(step)?;
            }
            Clause::LoadCsv { uri, dialect, row } => {
                let uri = self.value(uri)?;
                let place =
                    self.declare(Some(row), if dialect.has_headers { Types::MAP } else { Types::LIST })?;
                self.program.reads_files = true;
                self.deepen(PROCEDURE_STEPS)?;
                self.push(Step::LoadCsv(Box::new(LoadCsv { uri, dialect: *dialect, place })))?;
            }
            _ => self.write(clause)?,
        }
        Ok(Vec::new())
    }

    fn procedure(&mut self, written: &'t tree::Call) -> Result<Columns> {
        let name = &written.name;
        let Some(procedure) = procedures::find(name) else { refuse!("Procedure `{name}` is not registered") };
        let (count, least) = (written.arguments.len(), *procedure.arguments.start());
        if count != least && procedure.arguments == (least..=least) {
            refuse!("Procedure `{name}` requires {least} arguments, got {count}");
        }
        check_arity("procedure", name, count, &procedure.arguments)?;
        let before = self.live();
        let mut call =
            Call { procedure, args: self.values(&written.arguments, Types::ANY)?, yields: Vec::new() };
        let all = || procedure.columns.iter().map(|&(column, _)| (column.into(), column.into())).collect();
        let mut columns = Vec::new();
        for (column, variable) in written.yields.clone().unwrap_or_else(all) {
            let Some(at) = procedure.columns.iter().position(|(known, _)| *known == column) else {
                refuse!("Procedure `{name}` does not yield output `{column}`")
            };
            let place = self.declare(Some(&variable), procedure.columns[at].1)?;
            call.yields.push((at, place));
            columns.push((variable, place));
        }
        self.program.calls_procedures = true;
        match procedure.body {
            Body::Read(_) => self.deepen(PROCEDURE_STEPS).and_then(|()| self.push(Step::Call(call)))?,
            Body::Write(_) => self.push_write(before, Write::Call(call)),
        }
        if let Some(condition) = &written.condition {
            let condition = self.condition(condition)?;
            self.push(Step::Filter(condition))?;
        }
        Ok(columns)
    }
}

/// A procedure or a file takes as much stack as so many steps.
const PROCEDURE_STEPS: usize = 4;
