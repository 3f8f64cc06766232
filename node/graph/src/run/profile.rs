//! Rows and time of each part of a query, for GRAPH.PROFILE. Time counts for the part that runs, not for those that wait for it.

use super::{Execution, Flow, Sink};
use crate::check::program::Step;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    #[default]
    Results,
    /// By its address.
    Step(usize),
    /// By the numbers of its plan and of itself.
    Move(usize, usize),
}

impl Part {
    pub fn step(step: &Step) -> Part {
        Part::Step(std::ptr::from_ref(step).addr())
    }
}

#[derive(Default)]
pub struct Profile {
    pub figures: BTreeMap<Part, Figures>,
    running: Part,
    since_ns: u64,
}

#[derive(Clone, Copy, Default)]
pub struct Figures {
    pub rows: usize,
    pub ns: u64,
}

impl Execution<'_> {
    /// Gives the part that ran before, for [`Execution::leave`].
    #[inline]
    pub(super) fn enter(&self, part: Part) -> Option<Part> {
        self.profile.as_ref().map(|profile| profile.borrow_mut().switch(part, 0, self.work.elapsed_ns()))
    }
    /// The running part has given so many rows.
    #[inline]
    pub(super) fn leave(&self, outer: Option<Part>, rows: usize) {
        if let Some((outer, profile)) = outer.zip(self.profile.as_ref()) {
            profile.borrow_mut().switch(outer, rows, self.work.elapsed_ns());
        }
    }
    pub fn count_results(&self, rows: usize) {
        self.leave(Some(Part::Results), rows);
    }

    #[cold]
    pub(super) fn watch(&self, part: Part, sink: Sink, run: &mut dyn FnMut(Sink) -> Flow) -> Flow {
        let outer = self.enter(part);
        let flow = run(&mut |row| {
            self.enter(part);
            self.leave(outer, 1);
            let flow = sink(row);
            self.enter(part);
            flow
        });
        self.leave(outer, 0);
        flow
    }
}

impl Profile {
    #[cold]
    fn switch(&mut self, next: Part, rows: usize, now_ns: u64) -> Part {
        let figures = self.figures.entry(self.running).or_default();
        figures.rows += rows;
        figures.ns += now_ns.saturating_sub(std::mem::replace(&mut self.since_ns, now_ns));
        std::mem::replace(&mut self.running, next)
    }
}
