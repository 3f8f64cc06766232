//! Runs a program. A step binds its variables in the one row and calls the next step, so rows are copied only where they must wait:
//! before a write, a sort or a grouping.
//!
//! Invariant: a [`Reader`] borrows the graph, so no scan is under way while a [`Writer`] changes it.

mod arithmetic;
mod create;
mod distances;
mod explain;
mod expression;
mod group;
mod hops;
mod in_order;
mod joins;
mod levels;
mod lists;
mod load_csv;
mod matching;
mod node_set;
mod paths;
mod plans;
mod profile;
mod properties;
mod reduce;
mod rows;
mod samples;
mod scans;
mod seeks;
mod sort;
mod steps;
mod texts;
mod update;
mod writer;

use crate::check::program::{Name, Program};
use crate::context::{Context, Run};
use crate::draft::{Changed, Deleted};
use crate::value::Value;
use crate::work::{Held, Work};
use crate::{Error, Result};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use storage::value::property_graph::Version;
pub use writer::Writer;

pub type Row = [Value];
/// Takes the rows of a step.
pub type Sink<'s> = &'s mut dyn FnMut(&mut Row) -> Flow;
pub type Flow = std::result::Result<(), Halt>;

pub enum Halt {
    /// A later step wants no more rows.
    Enough,
    Failed(Box<Error>),
}

impl From<Error> for Halt {
    #[cold]
    fn from(error: Error) -> Halt {
        Halt::Failed(Box::new(error))
    }
}

/// For whoever has the last word on how many rows are wanted.
pub fn ended(flow: Flow) -> Result<()> {
    if let Err(Halt::Failed(error)) = flow { Err(*error) } else { Ok(()) }
}

/// For a shortcut that may fail where the query would not. `None` is such a failure.
fn tried<T>(result: Result<T>) -> Result<Option<T>> {
    if let Err(Error::Stopped) = result { Err(Error::Stopped) } else { Ok(result.ok()) }
}

/// What one run of a program keeps.
pub struct Execution<'q> {
    program: &'q Program,
    parameters: &'q [Value],
    pub work: &'q Work<'q>,
    run: Run,
    /// The id of each name, or the length of its table when it was not there.
    names: Vec<Cell<std::result::Result<u16, usize>>>,
    constants: Vec<OnceCell<(Value, Held<'q>)>>,
    memberships: Vec<RefCell<lists::Members<'q>>>,
    plans: Vec<RefCell<Option<Rc<plans::Plan<'q>>>>>,
    /// By the number of their matching.
    join_tables: RefCell<BTreeMap<usize, Vec<(joins::Identity, joins::SharedTable<'q>)>>>,
    plan_count: Cell<usize>,
    detour_count: Cell<usize>,
    /// A profile shows all plans that were made.
    profiled_plans: RefCell<Vec<Rc<plans::Plan<'q>>>>,
    /// Errors so far in guards that replace their conditions.
    guard_errors: Cell<u64>,
    last_lists: RefCell<Vec<properties::LastList<'q>>>,
    /// Readers so far. The graph may change between two of them.
    readers: Cell<u64>,
    profile: Option<RefCell<profile::Profile>>,
}

impl<'q> Execution<'q> {
    pub fn new(
        program: &'q Program,
        parameters: &'q [Value],
        work: &'q Work<'q>,
        run: Run,
        is_profiled: bool,
    ) -> Self {
        fn empty<T: Default>(count: usize) -> Vec<T> {
            (0..count).map(|_| T::default()).collect()
        }
        Execution {
            program,
            parameters,
            work,
            run,
            names: vec![Cell::new(Err(0)); program.names.len()],
            constants: empty(program.constants),
            memberships: empty(program.memberships),
            plans: empty(program.matchings),
            join_tables: RefCell::default(),
            plan_count: Cell::new(0),
            detour_count: Cell::new(0),
            profiled_plans: RefCell::default(),
            guard_errors: Cell::new(0),
            last_lists: RefCell::default(),
            readers: Cell::new(0),
            profile: is_profiled.then(RefCell::default),
        }
    }

    pub fn reader<'g>(&'g self, graph: &'g Version, deleted: &'g Deleted) -> Reader<'g, 'q> {
        self.readers.set(self.readers.get() + 1);
        Reader {
            cx: Context { graph, deleted, work: self.work, run: &self.run },
            execution: self,
            changes: None,
        }
    }
}

pub struct Reader<'g, 'q> {
    pub cx: Context<'g, 'q>,
    execution: &'g Execution<'q>,
    /// Of a query that writes.
    changes: Option<&'g Changed<'q>>,
}

impl<'q> Reader<'_, 'q> {
    /// `None`: the graph has no such name.
    #[inline(always)]
    fn id(&self, name: Name) -> Option<u16> {
        self.execution.names[name].get().ok().or_else(|| self.look_up(name))
    }
    #[inline(never)]
    fn look_up(&self, name: Name) -> Option<u16> {
        let ((table, text), known) = (&self.execution.program.names[name], &self.execution.names[name]);
        let names = table.map_or(self.cx.graph.keys(), |entity| self.cx.graph.labels(entity));
        if known.get() != Err(names.len()) {
            known.set(names.id(text).ok_or(names.len()));
        }
        known.get().ok()
    }
    fn text(&self, name: Name) -> &'q str {
        &self.execution.program.names[name].1
    }
    #[inline]
    fn spend(&self, ns: usize) -> Result<()> {
        self.cx.work.spend(ns)
    }
}
