//! Stages: each worker gathers the units of a batch in its own, and commits them to the feed together. So workers write nothing in
//! common for each command.
//!
//! A worker leaves its stage's *mark* on the slots that it has written. Whoever locks such a slot next commits that stage first.
//!
//! Invariant: a stage shows its mark from before the slots of its first unit are unlocked until the feed has all its units. An old mark
//! may come up again, which costs a commit that was not needed.

use crate::feed::ExactSizeOps;
use crate::sync::{AtomicU16, Mutex, MutexGuard};
use proto::Slot;
use proto::resp::encode_command;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;

/// A mark has the number of its stage in one byte, and is never 0. Further workers append by themselves.
pub const STAGES_MAX: usize = 255;

/// Encoded units. The database of the first command is not selected yet.
#[derive(Default)]
pub(crate) struct Units {
    pub bytes: Vec<u8>,
    pub ends: Vec<UnitEnd>,
    /// Of the last command.
    pub db: u16,
}

pub(crate) struct UnitEnd {
    pub end: usize,
    pub slot: Option<Slot>,
    /// Of its first command.
    pub db: u16,
}

pub(crate) fn encode_select(db: u16, out: &mut Vec<u8>) {
    encode_command(&[b"SELECT".as_slice(), db.to_string().as_bytes()], out);
}

impl Units {
    /// Several commands are wrapped in MULTI and EXEC.
    pub fn push<'a>(&mut self, slot: Option<Slot>, ops: impl ExactSizeOps<'a>) {
        let (is_wrapped, mut first_db) = (ops.count() > 1, None);
        for (db, bytes) in ops.each() {
            let is_first = first_db.is_none();
            if db != self.db && !(is_first && self.ends.is_empty()) {
                encode_select(db, &mut self.bytes);
            }
            (self.db, first_db) = (db, first_db.or(Some(db)));
            // MULTI comes behind the first SELECT, as in Redis.
            if is_wrapped && is_first {
                encode_command(&[b"MULTI"], &mut self.bytes);
            }
            self.bytes.extend_from_slice(bytes);
        }
        if is_wrapped {
            encode_command(&[b"EXEC"], &mut self.bytes);
        }
        self.ends.extend(first_db.map(|db| UnitEnd { end: self.bytes.len(), slot, db }));
    }

    /// Keeps room for `bytes`.
    pub fn clear(&mut self, bytes: usize) {
        self.bytes.clear();
        self.bytes.shrink_to(bytes);
        self.ends.clear();
    }
}

/// Has cache lines of its own.
#[derive(Default)]
#[repr(align(128))]
struct Padded<T>(T);

/// See the module's head.
#[derive(Default)]
pub(crate) struct Stage {
    /// 0: it is empty. Other workers read this, and its worker writes it twice in a batch.
    mark: Padded<AtomicU16>,
    staged: Padded<Mutex<Staged>>,
}

#[derive(Default)]
pub(crate) struct Staged {
    pub units: Units,
    commits: u8,
}

impl Stage {
    /// The number of the stage that has given a mark.
    pub fn of(mark: u16) -> usize {
        usize::from(mark as u8) - 1
    }
    #[inline]
    pub fn mark(&self) -> u16 {
        self.mark.0.load(Ordering::Acquire)
    }
    pub fn lock(&self) -> MutexGuard<'_, Staged> {
        self.staged.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
    /// Before a unit is added to the stage with this number. Returns the mark.
    pub fn open(&self, number: usize, staged: &Staged) -> u16 {
        let mark = u16::from(staged.commits) << 8 | (number as u16 + 1);
        if staged.units.ends.is_empty() {
            self.mark.0.store(mark, Ordering::Release);
        }
        mark
    }
    /// The feed has its units.
    pub fn close(&self, staged: &mut Staged) {
        staged.commits = staged.commits.wrapping_add(1);
        self.mark.0.store(0, Ordering::Release);
    }
}
