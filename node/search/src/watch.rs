//! The stopwatch of a profiled query. At any time the query is in one [`Stage`], which gets all time until it enters another.

use proto::Mono;
use std::collections::BTreeMap;
use std::time::Duration;

/// In the order in which results pass them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Stage {
    Parsing,
    Planning,
    Index,
    Distances,
    Scorer,
    /// Reads what matches are sorted by, or what rows begin with.
    EarlyLoader,
    /// For `LIMIT 0 0`.
    Counter,
    Sorter,
    Pager,
    Loader,
    Highlighter,
    /// Of FT.AGGREGATE, by its number.
    Step(usize),
}

/// What a stage or a matcher has taken, and how many results it has passed on.
#[derive(Clone, Copy, Default, Debug)]
pub struct Tally {
    pub time: Duration,
    pub count: usize,
}

pub struct Watch<'a> {
    clock: &'a dyn Fn() -> Mono,
    stage: Stage,
    entered: Mono,
    tallies: BTreeMap<Stage, Tally>,
}

impl<'a> Watch<'a> {
    pub fn start(clock: &'a dyn Fn() -> Mono) -> Watch<'a> {
        Watch { clock, stage: Stage::Parsing, entered: clock(), tallies: BTreeMap::new() }
    }
    #[cold]
    pub fn now(&self) -> Mono {
        (self.clock)()
    }
    #[cold]
    pub fn enter(&mut self, stage: Stage) {
        let now = self.now();
        self.tallies.entry(self.stage).or_default().time += now.since(self.entered);
        (self.stage, self.entered) = (stage, now);
    }
    #[cold]
    pub fn count(&mut self, stage: Stage, results: usize) {
        self.tallies.entry(stage).or_default().count += results;
    }
    /// The query goes through its matches once more.
    pub fn forget_counts(&mut self) {
        self.tallies.values_mut().for_each(|tally| tally.count = 0);
    }
    /// The stages that were entered or have counted.
    pub fn stop(mut self) -> BTreeMap<Stage, Tally> {
        self.enter(self.stage);
        self.tallies
    }
}
