//! Keeps time series away from replicas of a release without them. Such a replica drops their commands and still acknowledges them, so
//! a failover would lose the series. Graphs have a bar of their own, which works in the same way.
//!
//! Invariant: of a series that asks to be admitted and a bar, only the one that comes first is granted.

use super::Keyspace;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Set for good with the first series, since the replication stream may still have one that is gone. The other bits count the bars.
const HAS_HAD_SERIES: u64 = 1 << 63;

/// No series is admitted while this exists.
pub struct SeriesBar<'a>(&'a AtomicU64);

impl Keyspace {
    /// `None`: there has been a series.
    pub fn bar_series(&self) -> Option<SeriesBar<'_>> {
        bar(&self.series_bars)
    }
    pub fn are_series_barred(&self) -> bool {
        self.series_bars.load(Relaxed) & !HAS_HAD_SERIES != 0
    }
    /// Comes before a client makes a series. False: there is a bar.
    pub fn admit_series(&self) -> bool {
        admit(&self.series_bars)
    }

    pub(super) fn has_had_series(&self) -> bool {
        self.series_bars.load(Relaxed) >= HAS_HAD_SERIES
    }
    /// Series of a file or a primary do not ask.
    pub(super) fn note_series(&self, is_there: bool) {
        note(&self.series_bars, is_there);
    }

    /// `None`: there has been a graph.
    pub fn bar_graphs(&self) -> Option<SeriesBar<'_>> {
        bar(&self.graph_bars)
    }

    /// Comes before a client makes a graph. False: there is a bar.
    pub fn admit_graphs(&self) -> bool {
        admit(&self.graph_bars)
    }

    pub(super) fn has_had_graphs(&self) -> bool {
        self.graph_bars.load(Relaxed) >= HAS_HAD_SERIES
    }

    pub(super) fn note_graph(&self, is_there: bool) {
        note(&self.graph_bars, is_there);
    }
}

fn bar(bars: &AtomicU64) -> Option<SeriesBar<'_>> {
    let one_more = |bars| (bars < HAS_HAD_SERIES).then_some(bars + 1);
    bars.try_update(Relaxed, Relaxed, one_more).ok().map(|_| SeriesBar(bars))
}

fn admit(bars: &AtomicU64) -> bool {
    matches!(bars.compare_exchange(0, HAS_HAD_SERIES, Relaxed, Relaxed), Ok(_) | Err(HAS_HAD_SERIES))
}

fn note(bars: &AtomicU64, is_there: bool) {
    if is_there && bars.load(Relaxed) < HAS_HAD_SERIES {
        bars.fetch_or(HAS_HAD_SERIES, Relaxed);
    }
}

impl Drop for SeriesBar<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}
