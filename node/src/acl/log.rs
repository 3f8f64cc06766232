//! ACL LOG: who was denied what. Entries that are alike and close in time are one, with a count, as in Redis.

use engine::acl::{Context, Denied, Reason};
use engine::{Args, Spec};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// One thing that was denied, perhaps several times.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    pub id: u64,
    pub count: u64,
    pub reason: Reason,
    pub context: Context,
    /// The command, key or channel.
    pub object: Vec<u8>,
    pub user: Vec<u8>,
    /// Wall clock, in ms.
    pub created_ms: i64,
    pub updated_ms: i64,
    /// The client as CLIENT LIST showed it, the last one.
    pub client: String,
}

impl Entry {
    /// One denial at this time. [`AclLog::add`] gives it its id.
    pub fn new(
        reason: Reason,
        context: Context,
        object: &[u8],
        user: &[u8],
        now_ms: i64,
        client: String,
    ) -> Entry {
        let (object, user) = (object.to_vec(), user.to_vec());
        Entry {
            id: 0,
            count: 1,
            reason,
            context,
            object,
            user,
            created_ms: now_ms,
            updated_ms: now_ms,
            client,
        }
    }
}

/// The command, key or channel that was denied.
pub fn object_of<'a>(denied: &Denied, spec: &'a Spec, args: Args<'a>) -> &'a [u8] {
    match denied.reason {
        _ if let Some(place @ 1..) = denied.database_place() => args[place],
        Reason::Key | Reason::Channel => args[denied.place],
        Reason::Command | Reason::Auth | Reason::Certificate => spec.full_name.as_bytes(),
    }
}

/// The newest denials of a node, and how many there were of each kind.
#[derive(Default)]
pub struct AclLog {
    state: Mutex<State>,
    counts: [AtomicU64; 5],
    database_count: AtomicU64,
}

#[derive(Default)]
struct State {
    /// The newest first, each with the name of its reason.
    entries: VecDeque<(Entry, &'static str)>,
    next_id: u64,
}

impl AclLog {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds an entry, of which id, count and creation are set here. At most `max` entries are kept.
    pub fn add(&self, entry: Entry, max: usize) {
        self.counts[entry.reason as usize].fetch_add(1, Ordering::Relaxed);
        self.add_as(entry.reason.name(), entry, max);
    }
    /// As [`AclLog::add`], for a denied command.
    pub(crate) fn add_denied(&self, denied: &Denied, entry: Entry, max: usize) {
        if denied.database_place().is_none() {
            return self.add(entry, max);
        }
        self.database_count.fetch_add(1, Ordering::Relaxed);
        self.add_as("database", entry, max);
    }
    fn add_as(&self, reason: &'static str, entry: Entry, max: usize) {
        /// Entries among which one that is alike is looked for, and for how long.
        const LOOKED_AT: usize = 10;
        const ALIKE_MS: i64 = 60_000;
        let mut state = self.lock();
        let is_alike = |(e, known): &(Entry, &str)| {
            (*known, e.context) == (reason, entry.context)
                && (e.updated_ms - entry.updated_ms).abs() <= ALIKE_MS
                && e.object == entry.object
                && e.user == entry.user
        };
        let known = state.entries.iter().take(LOOKED_AT).position(is_alike);
        let entry = match known.and_then(|place| state.entries.remove(place)) {
            Some((known, _)) => {
                Entry { count: known.count + 1, client: entry.client, updated_ms: entry.updated_ms, ..known }
            }
            None => {
                state.next_id += 1;
                Entry { id: state.next_id - 1, count: 1, created_ms: entry.updated_ms, ..entry }
            }
        };
        state.entries.push_front((entry, reason));
        state.entries.truncate(max);
    }

    /// The newest entries, the newest first.
    pub fn newest(&self, count: usize) -> Vec<Entry> {
        self.newest_with_reasons(count).into_iter().map(|(entry, _)| entry).collect()
    }
    pub(crate) fn newest_with_reasons(&self, count: usize) -> Vec<(Entry, &'static str)> {
        self.lock().entries.iter().take(count).cloned().collect()
    }
    pub(crate) fn denied_databases(&self) -> u64 {
        self.database_count.load(Ordering::Relaxed)
    }
    pub fn clear(&self) {
        self.lock().entries.clear();
    }
    /// How often a reason was given since the node began or CONFIG RESETSTAT.
    pub fn count(&self, reason: Reason) -> u64 {
        self.counts[reason as usize].load(Ordering::Relaxed)
    }
    pub fn reset_counts(&self) {
        self.counts.iter().chain([&self.database_count]).for_each(|c| c.store(0, Ordering::Relaxed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(object: &str, at_ms: i64) -> Entry {
        Entry {
            id: 0,
            count: 0,
            reason: Reason::Key,
            context: Context::Toplevel,
            object: object.into(),
            user: b"u".to_vec(),
            created_ms: 0,
            updated_ms: at_ms,
            client: String::new(),
        }
    }

    fn shown(log: &AclLog) -> Vec<(String, u64)> {
        let text = |e: Entry| (String::from_utf8(e.object).unwrap(), e.count);
        log.newest(10).into_iter().map(text).collect()
    }

    #[test]
    fn entries_that_are_alike_are_one() {
        let log = AclLog::default();
        for (object, at_ms) in [("a", 0), ("b", 1), ("a", 2), ("a", 70_000)] {
            log.add(entry(object, at_ms), 10);
        }
        assert_eq!(shown(&log), [("a".into(), 1), ("a".into(), 2), ("b".into(), 1)]);
        assert_eq!(log.count(Reason::Key), 4);
    }

    #[test]
    fn the_oldest_go_first() {
        let log = AclLog::default();
        ["a", "b", "c"].iter().for_each(|o| log.add(entry(o, 0), 2));
        assert_eq!(shown(&log), [("c".into(), 1), ("b".into(), 1)]);
    }
}
