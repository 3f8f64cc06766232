//! Counters of INFO for what happens seldom, so that all threads can share them.

use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Clone, Copy)]
pub enum Tally {
    QueryLimitClosed,
    OutputLimitClosed,
    SlowCommands,
    SlowUs,
    SlowUsMax,
    /// By background work, and not by a command that met them.
    KeysExpired,
    FieldsExpired,
    ExpiryUs,
    /// Rounds of expiry that ended at their limit.
    ExpiryCapped,
    /// Passes of the workers' event loops, and the time that they took.
    Passes,
    PassUs,
    /// Time above `maxmemory`: in all, and since it was last below.
    OverLimitMs,
    OverLimitNowMs,
    DefragMs,
}

#[derive(Default)]
pub struct Tallies([AtomicU64; Tally::DefragMs as usize + 1]);

impl Tallies {
    pub fn add(&self, tally: Tally, count: u64) {
        self.0[tally as usize].fetch_add(count, Ordering::Relaxed);
    }
    pub fn raise(&self, tally: Tally, at_least: u64) {
        self.0[tally as usize].fetch_max(at_least, Ordering::Relaxed);
    }
    pub fn clear(&self, tally: Tally) {
        self.0[tally as usize].store(0, Ordering::Relaxed);
    }
    pub fn get(&self, tally: Tally) -> u64 {
        self.0[tally as usize].load(Ordering::Relaxed)
    }
    /// CONFIG RESETSTAT.
    pub fn reset(&self) {
        self.0.iter().for_each(|count| count.store(0, Ordering::Relaxed));
    }
}
