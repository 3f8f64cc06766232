//! The slot migrations that this node takes or took part in, for CLUSTER GETSLOTMIGRATIONS.

use gossip::topology::Move;
use migration::Tag;
use migration::target::Arrivals;
use proto::{Mono, NodeId, Slot, SlotRange};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A move, as CLUSTER GETSLOTMIGRATIONS shows it.
#[derive(Clone, Debug)]
pub struct Migration {
    pub id: u64,
    pub is_export: bool,
    pub slots: Vec<SlotRange>,
    pub source: NodeId,
    pub target: NodeId,
    pub created_ms: i64,
    pub updated_ms: i64,
    pub state: &'static str,
    pub message: String,
    pub remaining_bytes: u64,
    /// Longest time that the slots were served by no node, in microseconds.
    pub paused_us: u64,
    pub keys: u64,
}

/// Moves remembered after their end.
const REMEMBERED_MAX: usize = 64;

/// The moves that this node takes or took part in; the newest last.
#[derive(Default)]
pub struct Migrations {
    /// The slots that tasks of this node are sending.
    claimed: Mutex<Vec<SlotRange>>,
    pub(super) all: Mutex<Vec<Migration>>,
    pub(super) arriving: Mutex<Arriving>,
}

impl Migrations {
    /// False: another task has some of these slots, and nothing was changed.
    pub(super) fn claim(&self, slots: &[SlotRange]) -> bool {
        let mut claimed = proto::lock(&self.claimed);
        let is_free =
            |new: &SlotRange| claimed.iter().all(|old| old.last < new.first || new.last < old.first);
        let are_free = slots.iter().all(is_free);
        if are_free {
            claimed.extend(slots);
        }
        are_free
    }
    pub(super) fn release(&self, slots: &[SlotRange]) {
        proto::lock(&self.claimed).retain(|range| !slots.contains(range));
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Vec<Migration>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }
    pub(super) fn arriving(&self) -> MutexGuard<'_, Arriving> {
        self.arriving.lock().unwrap_or_else(PoisonError::into_inner)
    }
    /// See [`engine::Host::is_slot_due`].
    pub fn is_due(&self, slot: Slot, now: Mono) -> bool {
        let has = |(until, slots): &(Mono, Vec<SlotRange>)| {
            now < *until && slots.iter().any(|range| range.contains(slot))
        };
        self.arriving().due.values().any(has)
    }
    pub fn list(&self) -> Vec<Migration> {
        self.lock().clone()
    }
    pub(super) fn add(&self, migration: Migration) {
        let mut all = self.lock();
        all.retain(|m| m.id != migration.id || m.is_export != migration.is_export);
        all.push(migration);
        let excess = all.len().saturating_sub(REMEMBERED_MAX);
        all.drain(..excess);
    }
    pub(super) fn update(&self, id: u64, is_export: bool, change: impl FnOnce(&mut Migration)) {
        if let Some(m) = self.lock().iter_mut().find(|m| m.id == id && m.is_export == is_export) {
            change(m);
        }
    }
}

pub(super) fn record(
    mv: &Move,
    is_export: bool,
    source: NodeId,
    target: NodeId,
    now_ms: i64,
    state: &'static str,
) -> Migration {
    Migration {
        id: mv.id,
        is_export,
        slots: mv.slots.clone(),
        source,
        target,
        created_ms: now_ms,
        updated_ms: now_ms,
        state,
        message: String::new(),
        remaining_bytes: 0,
        paused_us: 0,
        keys: 0,
    }
}

/// The connections that bring slots. Those of a former attempt may still hold commands that came late: they are fenced
/// off when the next attempt begins, before it purges (S6).
#[derive(Default)]
pub struct Arriving {
    attempts: Arrivals,
    /// By move: false fences the connection of its latest attempt off.
    connections: BTreeMap<u64, Arc<AtomicBool>>,
    /// By move whose keys are all here: until when commands on its slots wait for the decision.
    pub(super) due: BTreeMap<u64, (Mono, Vec<SlotRange>)>,
    /// By move: the bytes that it has announced (S11).
    pub(super) reserved: BTreeMap<u64, u64>,
}

impl Arriving {
    /// `None`: a later attempt has begun.
    pub(super) fn begin(&mut self, tag: Tag) -> Option<Arc<AtomicBool>> {
        if !self.attempts.admit(tag) {
            return None;
        }
        let connection = Arc::new(AtomicBool::new(true));
        if let Some(former) = self.connections.insert(tag.id, connection.clone()) {
            former.store(false, Ordering::Release);
        }
        Some(connection)
    }

    /// Ends what came for moves that are over.
    pub fn retain(&mut self, is_listed: impl Fn(u64) -> bool) {
        self.attempts.retain(&is_listed);
        self.due.retain(|id, _| is_listed(*id));
        self.reserved.retain(|id, _| is_listed(*id));
        self.connections.retain(|id, connection| {
            let stays = is_listed(*id);
            connection.store(stays, Ordering::Release);
            stays
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::Epoch;

    #[test]
    fn a_later_attempt_and_the_end_of_the_move_fence_a_connection_off() {
        let tag = Tag { id: 7, epoch_from: Epoch(1), epoch_to: Epoch(2), attempt: 0 };
        let is_open = |c: &Arc<AtomicBool>| c.load(Ordering::Acquire);
        let mut arriving = Arriving::default();
        let first = arriving.begin(tag).unwrap();
        let second = arriving.begin(Tag { attempt: 1, ..tag }).unwrap();
        assert!(!is_open(&first) && is_open(&second));
        assert!(arriving.begin(tag).is_none() && is_open(&second), "late");
        arriving.retain(|id| id == 7);
        assert!(is_open(&second));
        arriving.retain(|_| false);
        assert!(!is_open(&second));
    }
}
