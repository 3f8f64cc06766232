//! Digests of keys, taken beside clients. A slot is locked for one segment of small values at a time. A large value is reserved, as by
//! a long command, and a value on flash is read without any lock.

use crate::env::Env;
use crate::shared::Shared;
use engine::Error;
use proto::{Mono, Slot, SlotRange};
use std::cell::Cell;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::cold::ReadError;
use storage::digest::{Digest, NOTHING_EXPIRED};
use storage::{Entry, Fetched, GateReader, Keyspace, Model, SlotGuard, ValueRef, Wanted};

/// Bytes of a value that is hashed under its slot's lock. As for snapshots: a segment of 62 such values takes a millisecond.
const SMALL_BYTES_MAX: usize = 16 << 10;
/// After this time a call answers with a cursor. Choice: a round trip costs little beside it.
const CALL: Duration = Duration::from_millis(20);
/// How long a slot is left alone for which a client waits: workers try again after a millisecond.
const REST: Duration = Duration::from_millis(2);
/// Attempts to get a slot, of a millisecond or two each. A script may hold it for ever.
pub const ATTEMPTS: u32 = 1000;

const BUSY: Error = Error::text("TRYAGAIN A long command holds the slot");
/// Its place on flash was released before it was read.
pub(super) const CHANGED: Error = Error::text("TRYAGAIN The value has changed while it was read");

/// Where a walk over keys goes on. All zeros: at its begin.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Cursor {
    pub db: u16,
    pub slot: u16,
    pub segment: u64,
}

/// Reads keys of a node from a thread that may block.
pub struct Reader<'a, E: Env> {
    pub(super) shared: &'a Shared<E>,
    gate: GateReader,
    attempts: u32,
    begun: Mono,
}

/// A value as it was found under its slot's lock.
enum Found {
    Digest(Digest),
    /// With the time at which its key expires.
    OnFlash(Wanted, Option<i64>),
    /// A copy costs nothing, so its queries need not wait.
    Graph(Model, Option<i64>),
}

impl<'a, E: Env> Reader<'a, E> {
    /// `attempts`: to get a slot, before the answer is TRYAGAIN.
    pub fn new(shared: &'a Shared<E>, attempts: u32) -> Reader<'a, E> {
        let gate = shared.engine.keyspace.gate().register_patient();
        Reader { shared, gate, attempts, begun: shared.env.now().mono }
    }

    /// Calls `each` with slot, database, name and digest of the next keys of `slots`, about `keys_max` at most. Returns where to go
    /// on; `None`: these were the last. A key that is there all the time comes at least once.
    pub fn digests(
        &mut self,
        slots: SlotRange,
        cursor: Cursor,
        keys_max: usize,
        each: &mut dyn FnMut(Slot, u16, &[u8], Digest),
    ) -> Result<Option<Cursor>, Error> {
        let count = Cell::new(0);
        let mut each = |slot, db, key: &[u8], digest| {
            count.set(count.get() + 1);
            each(slot, db, key, digest);
        };
        let keyspace = &self.shared.engine.keyspace;
        let mut next = next_occupied(keyspace, slots, cursor);
        while let Some((slot, at)) = next {
            let mut others = Vec::new();
            let segment = self.locked(slot, |guard| {
                Ok(guard.db(at.db).scan(at.segment, &mut |entry| match is_small(entry) {
                    true => each(slot, at.db, entry.key(), of_entry(entry, NOTHING_EXPIRED)),
                    false => others.push(entry.key().to_vec()),
                }))
            })?;
            for key in others {
                let digest =
                    self.again_if_changed(|reader| reader.digest(at.db, &key, NOTHING_EXPIRED, || Ok(())))?;
                if digest != Digest::NONE {
                    each(slot, at.db, &key, digest);
                }
            }
            next = next_occupied(keyspace, slots, at.behind(segment));
            if count.get() >= keys_max || self.is_time_up() {
                break;
            }
        }
        Ok(next.map(|(_, at)| at))
    }

    /// The digest of a key's value at one instant. `at_instant` is called then, while no command can change the key. What has expired at
    /// `now_ms` counts as not there.
    pub fn digest(
        &mut self,
        db: u16,
        key: &[u8],
        now_ms: i64,
        at_instant: impl FnOnce() -> Result<(), Error>,
    ) -> Result<Digest, Error> {
        let keyspace = &self.shared.engine.keyspace;
        let (slot, hash) = (Slot::of_key(key), keyspace.hash(key));
        let found = self.inside(slot, |guard| {
            at_instant()?;
            let Some(entry) = guard.db(db).get(key, hash) else { return Ok(Found::Digest(Digest::NONE)) };
            if let Some(wanted) = entry.wanted(db, None) {
                return Ok(Found::OnFlash(wanted, entry.expire_ms()));
            }
            if is_small(entry) {
                return Ok(Found::Digest(of_entry(entry, now_ms)));
            }
            if let ValueRef::Model(graph @ Model::PropertyGraph(_)) = entry.value() {
                return Ok(Found::Graph(graph.clone(), entry.expire_ms()));
            }
            let mut reservation = keyspace.reserve([hash].into_iter().collect(), [guard].into_iter());
            let entry = reservation.read(slot, db, key, hash, |_| {}).expect("the key is reserved");
            Ok(Found::Digest(of_entry(entry, now_ms)))
        })?;
        match found {
            Found::Digest(digest) => Ok(digest),
            Found::Graph(graph, expire_ms) => {
                Ok(Digest::of_value(ValueRef::Model(&graph), expire_ms, now_ms))
            }
            Found::OnFlash(wanted, expire_ms) => {
                Ok(Digest::of_value(self.fetch(&wanted)?.value(), expire_ms, now_ms))
            }
        }
    }

    /// Whether [`Reader::digest`] of this key takes only microseconds.
    pub(super) fn is_quick(&mut self, db: u16, key: &[u8]) -> Result<bool, Error> {
        let hash = self.shared.engine.keyspace.hash(key);
        self.inside(Slot::of_key(key), |guard| Ok(guard.db(db).get(key, hash).is_none_or(is_small)))
    }

    /// Reads a value from flash, where it stays.
    pub(super) fn fetch(&self, wanted: &Wanted) -> Result<Fetched, Error> {
        let tier = self.shared.engine.keyspace.tier().expect("the value is there");
        match tier.fetch_wanted(wanted, &mut Vec::new(), || 1) {
            Ok(mut values) => Ok(values.remove(0)),
            Err(unreadable) if matches!(unreadable.error, ReadError::Gone) => Err(CHANGED),
            Err(unreadable) => Err(Error::err(&unreadable.to_string())),
        }
    }

    /// Runs `read` once more if it ends with [`CHANGED`].
    pub(super) fn again_if_changed<R>(
        &mut self,
        read: impl Fn(&mut Self) -> Result<R, Error>,
    ) -> Result<R, Error> {
        read(self).or_else(|error| if error == CHANGED { read(self) } else { Err(error) })
    }

    pub(super) fn is_time_up(&self) -> bool {
        self.shared.env.now().mono.since(self.begun) >= CALL
    }

    /// As [`Reader::inside`], for one step of many: a client that has come for the slot meanwhile gets it before the next step.
    pub(super) fn locked<R>(
        &mut self,
        slot: Slot,
        step: impl FnOnce(&SlotGuard<'a>) -> Result<R, Error>,
    ) -> Result<R, Error> {
        let (result, is_wanted) = self.inside(slot, |guard| Ok((step(&guard), guard.is_wanted())))?;
        if is_wanted {
            self.shared.env.stall(REST);
        }
        result
    }

    /// Runs `work` under the global lock, with the slot locked.
    fn inside<R>(
        &mut self,
        slot: Slot,
        work: impl FnOnce(SlotGuard<'a>) -> Result<R, Error>,
    ) -> Result<R, Error> {
        let shared = self.shared;
        for _ in 0..self.attempts {
            let Some(_inside) = self.gate.enter_soon() else { continue };
            if shared.state.is_loading.load(Ordering::Acquire) {
                return Err(Error::text("LOADING Redis is loading the dataset in memory"));
            }
            if let Some(guard) = shared.engine.keyspace.lock_soon(slot) {
                return work(guard);
            }
        }
        Err(BUSY)
    }
}

impl Cursor {
    /// Where to go on when the scan of this slot has returned `segment`.
    pub(super) fn behind(self, segment: u64) -> Cursor {
        Cursor { slot: self.slot + u16::from(segment == 0), segment, ..self }
    }
}

/// The first slot of `slots` with keys from the cursor on, database by database.
pub(super) fn next_occupied(keyspace: &Keyspace, slots: SlotRange, mut at: Cursor) -> Option<(Slot, Cursor)> {
    while at.db < keyspace.databases() {
        let from = Slot::new(at.slot.max(slots.first.number()));
        match from.and_then(|from| keyspace.next_occupied(at.db, from)).filter(|slot| slots.contains(*slot)) {
            Some(slot) if slot.number() == at.slot => return Some((slot, at)),
            Some(slot) => return Some((slot, Cursor { slot: slot.number(), segment: 0, ..at })),
            None => at = Cursor { db: at.db + 1, ..Cursor::default() },
        }
    }
    None
}

fn is_small(entry: Entry<'_>) -> bool {
    match entry.value() {
        ValueRef::Cold(_) => false,
        ValueRef::Str(bytes) => bytes.len() <= SMALL_BYTES_MAX,
        value => value.outside_bytes() <= SMALL_BYTES_MAX,
    }
}

fn of_entry(entry: Entry<'_>, now_ms: i64) -> Digest {
    Digest::of_value(entry.value(), entry.expire_ms(), now_ms)
}
