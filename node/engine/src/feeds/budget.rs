//! How much of `maxmemory` the streams of feeds may take. They are not evicted, so they get what other keys leave.
//!
//! Acknowledged entries give way first, then the values of new entries, then the oldest entries.

/// Streams leave this part of `maxmemory` free. Choice: what clients write between two looks of the sender.
const HEADROOM_DIVISOR: usize = 8;
/// Streams may always take this part of `maxmemory`, beyond it if need be, so that a consumer that keeps up loses nothing.
const FLOOR_DIVISOR: usize = 32;
/// The same at least. Choice: two full batches.
const FLOOR_BYTES: usize = 2 << 20;

/// For all streams of a node.
#[derive(Clone, Copy)]
pub(crate) struct Budget {
    acknowledged_bytes: usize,
    bytes: usize,
    streams: usize,
}

/// For one stream.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// Beyond this size acknowledged entries are trimmed.
    pub acknowledged_bytes: usize,
    /// Beyond this size, or this number of entries, the oldest are.
    pub bytes: usize,
    pub len: usize,
}

impl Budget {
    /// `limit` is `maxmemory`, of which `other_bytes` are used. `is_cache`: eviction or flash can make room.
    pub fn new(limit: usize, other_bytes: usize, is_cache: bool, streams: usize) -> Budget {
        let free = (limit - limit / HEADROOM_DIVISOR).saturating_sub(other_bytes);
        let spare = free.max(limit / FLOOR_DIVISOR).max(FLOOR_BYTES);
        // A cache is always full. Its keys make room for unread entries, up to half of it.
        let bytes = if is_cache { spare.max(limit / 2) } else { spare };
        Budget { acknowledged_bytes: spare / 2, bytes, streams: streams.max(1) }
    }
}

impl Limits {
    /// A stream gets an equal part of the budget, or what the others leave with their `other_bytes`.
    pub fn of(budget: Option<Budget>, other_bytes: usize, maxlen: usize) -> Limits {
        let share = |all: fn(Budget) -> usize| {
            budget
                .map_or(usize::MAX, |own| (all(own) / own.streams).max(all(own).saturating_sub(other_bytes)))
        };
        Limits {
            acknowledged_bytes: share(|budget| budget.acknowledged_bytes),
            bytes: share(|budget| budget.bytes),
            len: if maxlen == 0 { usize::MAX } else { maxlen },
        }
    }

    /// Beyond this size new entries have no values.
    pub fn value_bytes(&self) -> usize {
        value_bytes_of(self.bytes)
    }
}

/// Entries have values until they take this part of the memory of an outbox or a stream. Choice: the last quarter of the default buffer
/// holds some 200,000 entries without values.
pub(super) fn value_bytes_of(bytes: usize) -> usize {
    bytes / 4 * 3
}
