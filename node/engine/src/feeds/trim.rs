//! Which entries leave the stream of a feed, and who misses them (C7).
//!
//! Invariant: a group that has lost entries has a gap among those that it has not read. That gap is not trimmed, so one is enough.

use super::budget::Limits;
use std::collections::BTreeMap;
use storage::value::stream::Entry;
use storage::{Part, Stream, StreamId};

/// Entries that one step looks at. Choice: below a millisecond.
const STEP_ENTRIES_MAX: usize = 4096;
/// A stream may pass its limits by this part of them, so that not each batch pays for a trim.
const SLACK_DIVISOR: usize = 64;
/// What a group takes for an entry until XACK. Measured: 125.
const PENDING_BYTES: usize = 120;

/// The name of a group. `None`: whoever reads a stream that has neither groups nor a `maxlen`, and trims what it has read.
pub(crate) type Reader = Option<Vec<u8>>;

/// The last gap that each reader has got for trimmed entries.
pub(crate) type Gaps = BTreeMap<Reader, StreamId>;

/// The memory that trimming can free: that of the entries, and of the notes that groups keep until XACK.
pub(crate) fn bytes(stream: &Stream) -> usize {
    let pending: usize = stream.groups().map(|(_, group)| group.pending_len()).sum();
    stream.log.heap_bytes() + pending * PENDING_BYTES
}

/// The entries up to this one that a reader has got and not acknowledged.
pub(crate) fn pending(stream: &Stream, name: &[u8], last: StreamId) -> Vec<StreamId> {
    let all = stream.group(name).into_iter().flat_map(|group| group.pending_from(StreamId::MIN));
    all.map(|(id, _)| id).take_while(|id| *id <= last).collect()
}

/// Each reader with the last entry that it is known to have read.
pub(crate) fn readers(stream: &Stream, maxlen: usize) -> Vec<(Reader, StreamId)> {
    match stream.groups().next() {
        None if maxlen == 0 => vec![(None, StreamId::MIN)],
        _ => stream.groups().map(|(name, group)| (Some(name.to_vec()), group.last_id)).collect(),
    }
}

/// Whether a gap still lies ahead of its reader. The stream may have been replaced since it was added.
pub(crate) fn is_ahead(stream: &Stream, reader: &Reader, gap: StreamId) -> bool {
    let is_gap =
        |mut entry: Entry<'_>| entry.fields.next().is_some_and(|(_, event)| event == Part::Bytes(b"gap"));
    let is_unread = |name: &Vec<u8>| stream.group(name).is_some_and(|group| group.last_id < gap);
    reader.as_ref().is_none_or(is_unread) && stream.log.get(gap).is_some_and(is_gap)
}

/// Whether all groups have acknowledged the first entry.
pub(super) fn begins_acknowledged(stream: &Stream) -> bool {
    stream.groups().next().is_some() && !stream.log.is_empty() && !stream.is_referenced(stream.log.first_id())
}

/// The next entries that all groups have acknowledged, as far as the stream takes more than `bytes_max`.
pub(crate) fn acknowledged(stream: &Stream, bytes_max: usize) -> Vec<StreamId> {
    let Some(read) = stream.groups().map(|(_, group)| group.last_id).min() else { return Vec::new() };
    let entries = stream.log.range(StreamId::MIN, read).take(STEP_ENTRIES_MAX);
    let free = entries.filter(|entry| !stream.is_referenced(entry.id));
    first(free, 0, bytes(stream).saturating_sub(bytes_max))
}

/// Whether [`oldest`] is worth its work.
pub(crate) fn is_over(stream: &Stream, limits: &Limits) -> bool {
    stream.log.len() > with_slack(limits.len) || bytes(stream) > with_slack(limits.bytes)
}

pub(crate) fn with_slack(limit: usize) -> usize {
    limit.saturating_add(limit / SLACK_DIVISOR)
}

/// The next entries that are beyond the limits, read or not. The gaps of groups stay and do not count, and so does the newest entry.
pub(crate) fn oldest(stream: &Stream, limits: &Limits, gaps: &Gaps) -> Vec<StreamId> {
    let mut kept = Vec::from_iter(gaps.iter().filter(|(reader, _)| reader.is_some()).map(|(_, id)| *id));
    kept.sort_unstable();
    let len = stream.log.len().saturating_sub(kept.len());
    let entries =
        stream.log.range(StreamId::MIN, StreamId::MAX).filter(|entry| kept.binary_search(&entry.id).is_err());
    first(
        entries.take(len.saturating_sub(1).min(STEP_ENTRIES_MAX)),
        len.saturating_sub(limits.len),
        bytes(stream).saturating_sub(limits.bytes),
    )
}

/// The first of these entries: at least `count`, and as many as have about `bytes`.
fn first<'a>(entries: impl Iterator<Item = Entry<'a>>, count: usize, mut bytes: usize) -> Vec<StreamId> {
    let mut ids = Vec::new();
    for entry in entries {
        if bytes > 0 {
            let size = entry.fields.map(|(name, value)| name.with(<[u8]>::len) + value.with(<[u8]>::len));
            bytes = bytes.saturating_sub(size.sum());
        } else if ids.len() >= count {
            break;
        }
        ids.push(entry.id);
    }
    ids
}
