//! From a syntax tree to a [`program`]. Variables get their places, and what can be known to be wrong without a graph is refused.

mod clauses;
mod expressions;
mod patterns;
pub mod program;
mod projection;
mod rewrite;
mod subqueries;
mod writes;

use crate::Result;
use crate::error::refuse;
use crate::functions::Types;
use crate::syntax::tree::{self, Imports, Statement};
use crate::value::{Text, Value};
use crate::work::Work;
use program::{Expr, Live, Name, Op, Place, Program, Step, Total, Variable, Write};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use storage::value::property_graph::Entity;

/// Steps and parts of patterns that a row passes between two writes. Each takes a piece of the stack.
const STEPS_MAX: usize = 1000;

pub fn check(statement: &Statement, has_rewrites: bool, work: &Work) -> Result<Program> {
    let mut checker = Checker {
        program: Program { has_rewrites, ..Program::default() },
        work,
        body: Body::default(),
        names: BTreeMap::new(),
        reads: Vec::new(),
        randoms: 0,
        created: BTreeSet::new(),
    };
    let before = checker.live();
    let write = match statement {
        Statement::Query(query) => {
            let (query, header) = checker.union(query, &Imports::All, Ending::Query)?;
            return Ok(Program { query, header, reads: checker.reads.len(), ..checker.program });
        }
        Statement::CreateIndex(index, options) => {
            let options = options.as_ref().map(|map| checker.typed(map, Types::MAP)).transpose()?;
            Write::CreateIndex(index.clone(), options.unwrap_or(Expr::literal(Value::Null)))
        }
        &Statement::DropIndex { ref index, is_old_form } => {
            Write::DropIndex { index: index.clone(), is_old_form }
        }
    };
    checker.push_write(before, write);
    checker.program.query.branches.push(checker.body.steps);
    Ok(checker.program)
}

type Scope = BTreeMap<Text, Place>;

struct Checker<'t, 'w> {
    program: Program,
    work: &'t Work<'w>,
    body: Body<'t>,
    names: BTreeMap<(Option<Entity>, Text), Name>,
    /// Each read of a variable so far.
    reads: Vec<Place>,
    /// Calls of functions like `rand` so far.
    randoms: usize,
    /// The nodes that CREATE has declared.
    created: BTreeSet<Place>,
}

/// The branch of a query or subquery that is being checked.
#[derive(Default)]
struct Body<'t> {
    steps: Vec<Step>,
    first_place: Place,
    scope: Scope,
    /// Variables from outside, which no WITH hides.
    imported: Scope,
    /// Towards [`STEPS_MAX`]: where the body began, and where it is.
    first_depth: usize,
    depth: usize,
    /// Expressions that stand for a column of the current projection.
    projected: Vec<(&'t tree::Expr, Place)>,
    /// `None`: no aggregate may stand here.
    totals: Option<Vec<Total>>,
    /// While an item with an aggregate is checked: the variables before the grouping.
    ungrouped: Scope,
}

/// How a branch may end.
#[derive(Clone, Copy, PartialEq)]
enum Ending {
    /// With RETURN, a write or a procedure, whose columns it then returns.
    Query,
    Subquery,
    Any,
}

impl<'t> Checker<'t, '_> {
    fn next_place(&self) -> Place {
        self.program.variables.len()
    }
    fn place(&mut self, name: Text, types: Types) -> Place {
        let variable = Variable { name, types, last_read: 0, is_opened: false, reads: 0, length_reads: 0 };
        self.program.variables.push(variable);
        self.next_place() - 1
    }
    fn declare(&mut self, name: Option<&Text>, types: Types) -> Result<Place> {
        let place = self.place(name.cloned().unwrap_or_default(), types);
        name.map_or(Ok(()), |name| self.bind(name, place)).map(|()| place)
    }
    fn bind(&mut self, name: &Text, place: Place) -> Result<()> {
        if self.lookup(name).is_some() {
            refuse!("Variable `{name}` already declared");
        }
        self.body.scope.insert(name.clone(), place);
        Ok(())
    }
    fn lookup(&self, name: &str) -> Option<Place> {
        self.body.scope.get(name).or(self.body.imported.get(name)).copied()
    }
    fn defined(&self, name: &str) -> Result<Place> {
        match self.lookup(name) {
            Some(place) => Ok(place),
            None if self.body.ungrouped.contains_key(name) => refuse!(
                "'{name}' stands beside an aggregation but is no grouping key: project it as a column of its own"
            ),
            None => refuse!("'{name}' not defined"),
        }
    }
    /// All variables that can be named here.
    fn visible(&self) -> Result<Scope> {
        self.work.spend(50 * (self.body.imported.len() + self.body.scope.len()))?;
        let mut all = self.body.imported.clone();
        all.extend(self.body.scope.clone());
        Ok(all)
    }

    fn read(&mut self, place: Place) -> Expr {
        self.reads.push(place);
        self.program.variables[place].last_read = self.reads.len();
        self.program.variables[place].reads += 1;
        Expr::leaf(Op::Variable(place), self.program.variables[place].types)
    }
    fn read_all(&mut self, places: &[Place]) -> Result<()> {
        self.work.check_room(32 * self.reads.len())?;
        places.iter().for_each(|&place| _ = self.read(place));
        self.work.spend(10 * places.len())
    }
    fn live(&self) -> Live {
        Live { places: self.body.first_place..self.next_place(), reads: self.reads.len() }
    }

    fn name(&mut self, table: Option<Entity>, text: &Text) -> Name {
        *self.names.entry((table, text.clone())).or_insert_with_key(|name| {
            self.program.names.push(name.clone());
            self.program.names.len() - 1
        })
    }
    fn labels(&mut self, entity: Entity, labels: &[Text]) -> Vec<Name> {
        labels.iter().map(|label| self.name(Some(entity), label)).collect()
    }

    fn deepen(&mut self, steps: usize) -> Result<()> {
        self.body.depth += steps;
        if self.body.depth > STEPS_MAX {
            refuse!("Query is too complex: it has more than {STEPS_MAX} reading steps and parts of patterns");
        }
        Ok(())
    }
    fn push(&mut self, step: Step) -> Result<()> {
        self.body.steps.push(step);
        self.deepen(1)
    }
    fn push_write(&mut self, before: Live, write: Write) {
        self.body.steps.push(Step::Write { before, write: Box::new(write), after: self.live() });
        self.body.depth = self.body.first_depth;
    }
}

/// The next number of a counter.
fn next(counter: &mut usize) -> usize {
    std::mem::replace(counter, *counter + 1)
}

fn expect(found: Types, expected: Types) -> Result<()> {
    if !found.meets(expected.or(Types::NULL)) {
        refuse!("Type mismatch: expected {} but was {found}", expected.or(Types::NULL));
    }
    Ok(())
}

fn check_arity(noun: &str, name: &str, count: usize, takes: &RangeInclusive<usize>) -> Result<()> {
    if !takes.contains(&count) {
        let (side, bound) =
            if count < *takes.start() { ("least", takes.start()) } else { ("most", takes.end()) };
        refuse!("Received {count} arguments to {noun} '{name}', expected at {side} {bound}");
    }
    Ok(())
}
