//! What a query asks after each slice of its work: whether it has time left, and whether it may go on where it runs.

use super::Graphs;
use crate::Error;
use graph::work::{Host, Work};
use proto::Mono;
use std::sync::Arc;
use storage::meter::Share;

pub(super) const TIMED_OUT: Error = Error::text("Query timed out");

/// Gets the work since it was asked last, in ns, and the bytes that the query holds.
type Check<'a> = &'a mut dyn FnMut(usize, usize) -> Result<(), Error>;

/// The limits of a query's memory.
#[derive(Clone)]
pub(crate) struct Memory {
    pub bytes_max: usize,
    pub share: Option<Arc<Share>>,
}

impl Memory {
    /// For work that cannot be refused for what others take, or that leaves its worker before it takes much.
    pub fn alone(bytes_max: usize) -> Memory {
        Memory { bytes_max, share: None }
    }
}

/// The time of one command. It stands still in an engine without a node.
#[derive(Clone, Copy, Default)]
pub(crate) struct Timer {
    pub begun: Mono,
    /// 0: none.
    pub timeout_ms: u64,
}

impl Timer {
    pub fn elapsed_us(self, graphs: Option<&Graphs>) -> u64 {
        graphs.map_or(0, |graphs| graphs.now().0.saturating_sub(self.begun.0))
    }

    pub fn check(self, graphs: Option<&Graphs>) -> Result<(), Error> {
        if self.timeout_ms > 0 && self.elapsed_us(graphs) / 1000 >= self.timeout_ms {
            Err(TIMED_OUT)
        } else {
            Ok(())
        }
    }

    /// Runs `step` within these limits. `Err`: its own, or why it was stopped.
    pub fn meter<T>(
        self,
        graphs: Option<&Graphs>,
        memory: Memory,
        check: Check<'_>,
        step: impl for<'w> FnOnce(&'w Work<'w>) -> graph::Result<T>,
    ) -> Result<T, Error> {
        let mut meter = Meter { timer: self, graphs, check, refusal: None };
        let result = step(&Work::within(&mut meter, memory.bytes_max, memory.share));
        result.map_err(|error| meter.refusal.unwrap_or_else(|| Error::Text(error.to_string().into())))
    }
}

struct Meter<'a> {
    timer: Timer,
    graphs: Option<&'a Graphs>,
    check: Check<'a>,
    refusal: Option<Error>,
}

impl Host for Meter<'_> {
    fn go_on(&mut self, ns: usize, held_bytes: usize) -> bool {
        if self.refusal.is_none() {
            self.refusal = self.timer.check(self.graphs).and_then(|()| (self.check)(ns, held_bytes)).err();
        }
        self.refusal.is_none()
    }

    fn elapsed_ns(&mut self) -> u64 {
        self.timer.elapsed_us(self.graphs) * 1000
    }

    fn takes_fine_times(&self) -> bool {
        self.graphs.is_none_or(Graphs::takes_fine_times)
    }
}
