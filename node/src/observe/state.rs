//! Limits and logs that all workers share: which commands go to SLOWLOG, LATENCY and MONITOR.

use super::census::state::CensusState;
use super::latency::Events;
use super::samples::Samples;
use super::slow_log::CommandLog;
use crate::config::NodeSettings;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Kinds of logs, by place.
pub const SLOW: usize = 0;

pub const LARGE_REQUEST: usize = 1;

pub const LARGE_REPLY: usize = 2;

/// See the module's head.
#[derive(Default)]
pub struct Observe {
    /// Commands that take so many ticks are told.
    report_ticks: AtomicU64,
    /// Commands whose request or reply is as long may belong into a log.
    pub(super) large_bytes: AtomicUsize,
    pub logs: [CommandLog; 3],
    pub events: Events,
    pub samples: Samples,
    pub census: CensusState,
    /// Clients that look on, and their workers.
    pub(super) monitors: Mutex<Vec<(u64, usize)>>,
}

impl Observe {
    pub(super) fn monitors(&self) -> MutexGuard<'_, Vec<(u64, usize)>> {
        self.monitors.lock().unwrap_or_else(PoisonError::into_inner)
    }
    #[inline]
    pub fn report_ticks(&self) -> u64 {
        self.report_ticks.load(Ordering::Relaxed)
    }
    #[inline]
    pub fn large_bytes(&self) -> usize {
        self.large_bytes.load(Ordering::Relaxed)
    }
    pub fn monitors_len(&self) -> usize {
        self.monitors().len()
    }

    /// Makes the limits follow settings, clock and who looks on.
    pub fn renew(&self, settings: &NodeSettings, ticks_per_us: u64) {
        let slow_us = u64::try_from(settings.log_limits[SLOW]).unwrap_or(u64::MAX);
        let latency_us = match settings.latency_threshold_ms {
            0 => u64::MAX,
            ms => ms * 1000,
        };
        let ticks = match self.monitors().is_empty() {
            true => slow_us.min(latency_us).saturating_mul(ticks_per_us.max(1)),
            false => 0,
        };
        self.report_ticks.store(ticks, Ordering::Relaxed);
        let large = |log: usize| usize::try_from(settings.log_limits[log]).unwrap_or(usize::MAX);
        self.large_bytes.store(large(LARGE_REQUEST).min(large(LARGE_REPLY)), Ordering::Relaxed);
    }
}
