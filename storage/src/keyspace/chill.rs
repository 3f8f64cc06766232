//! Values on their way to the store: copied under the lock of their slot, written together, and compared under that lock again. Who
//! changes a value meanwhile need not know of it.

use super::Keyspace;
use super::db::DbMut;
use super::entry::Entry;
use super::tier::{Tier, Unreadable};
use crate::cold::Record;
use proto::Slot;
use std::io;
use std::ops::Range;

/// See the module's head.
#[derive(Default)]
pub struct ChillBatch {
    values: Vec<Copied>,
    bytes: Vec<u8>,
}

struct Copied {
    slot: Slot,
    home: u16,
    key: Range<usize>,
    value: Range<usize>,
}

impl Keyspace {
    /// Lets all values go that may. Waits for the disk.
    pub fn chill_all(&self) -> io::Result<Chilled> {
        const BATCH_BYTES: usize = 1 << 20;
        let (mut walk, mut batch, mut sum) = (Walk::default(), ChillBatch::default(), Chilled::default());
        while walk.step(self, &mut |slot, db, entry| _ = batch.add(self, slot, db, entry)) {
            if batch.len() >= BATCH_BYTES {
                sum.add(batch.write(self)?);
            }
        }
        sum.add(batch.write(self)?);
        Ok(sum)
    }

    /// Puts all values into memory. Returns how many were not there. Waits for the disk.
    pub fn warm_all(&self) -> Result<u64, Unreadable> {
        let (mut walk, mut cold, mut count) = (Walk::default(), Vec::new(), 0);
        let mut note = |_, db, entry: Entry<'_>| {
            if entry.cold().is_some() {
                cold.push((db, entry.key().to_vec()));
            }
        };
        while walk.step(self, &mut note) {}
        for (db, key) in cold {
            count += u64::from(self.warm(db, &key)?);
        }
        Ok(count)
    }

    /// Puts the value of a key into memory. False: there is none that is not. Waits for the disk.
    pub fn warm(&self, db: u16, key: &[u8]) -> Result<bool, Unreadable> {
        let mut guard = self.lock_wait(Slot::of_key(key));
        let mut db = guard.db_mut(db);
        let Some(mut entry) = db.get_mut(key, self.hash(key)) else { return Ok(false) };
        let Some(tier) = self.tier().filter(|_| entry.read().cold().is_some()) else { return Ok(false) };
        let fetched = tier.fetch(entry.read())?;
        Ok(entry.warm(fetched))
    }
}

/// Goes through all keys, slot by slot, so that what belongs to a slot stands together on the disk. What a script holds for long is
/// passed over.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Walk {
    slot: u16,
    db: u16,
    cursor: u64,
}

impl Walk {
    /// Calls `each` for the keys of one segment, at most 62, with their slot locked. False: it was at the end, and begins again.
    pub fn step(&mut self, keyspace: &Keyspace, each: &mut dyn FnMut(Slot, u16, Entry<'_>)) -> bool {
        let Some((slot, db)) = self.place(keyspace) else {
            *self = Walk::default();
            return false;
        };
        let guard = keyspace.lock_soon(slot);
        let next =
            guard.map_or(0, |guard| guard.db(db).scan(self.cursor, &mut |entry| each(slot, db, entry)));
        *self = Walk { slot: slot.number(), db, cursor: next };
        if next == 0 {
            self.db += 1;
        }
        true
    }

    /// Where keys are, from where the walk stands on.
    fn place(&self, keyspace: &Keyspace) -> Option<(Slot, u16)> {
        if self.cursor != 0 {
            return Some((Slot::new(self.slot)?, self.db));
        }
        let next = |db: u16| {
            let from = Slot::new(self.slot + u16::from(db < self.db))?;
            Some((keyspace.next_occupied(db, from)?, db))
        };
        (0..keyspace.databases()).filter_map(next).min()
    }
}

/// What a batch came to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Chilled {
    pub keys: u64,
    /// Bytes of memory that are free now.
    pub freed: u64,
}

impl ChillBatch {
    /// Copies the value of a key of database `db`, whose slot is locked. False: it has to stay in memory.
    pub fn add(&mut self, keyspace: &Keyspace, slot: Slot, db: u16, entry: Entry<'_>) -> bool {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(entry.key());
        let key = start..self.bytes.len();
        if !Tier::write_value(entry, &mut self.bytes) {
            self.bytes.truncate(start);
            return false;
        }
        let value = key.end..self.bytes.len();
        self.values.push(Copied { slot, home: keyspace.place(db), key, value });
        true
    }
    /// Bytes that were copied.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Writes what was copied, and lets those values go that are still the same. Waits for the disk. `Err`: all of them are in
    /// memory. The batch is empty afterwards.
    pub fn write(&mut self, keyspace: &Keyspace) -> io::Result<Chilled> {
        /// Room that stays for the next batch.
        const KEPT_BYTES: usize = 2 << 20;
        let chilled = self.chill(keyspace);
        self.values.clear();
        self.bytes.clear();
        self.bytes.shrink_to(KEPT_BYTES);
        chilled
    }

    fn chill(&self, keyspace: &Keyspace) -> io::Result<Chilled> {
        let ChillBatch { values, bytes } = self;
        let tier = keyspace.tier().expect("there is a store");
        let record = |copied: &Copied| Record {
            slot: copied.slot,
            home: copied.home,
            key: &bytes[copied.key.clone()],
            value: &bytes[copied.value.clone()],
        };
        let records: Vec<Record<'_>> = values.iter().map(record).collect();
        let mut places = Vec::with_capacity(records.len());
        tier.store().write(&records, &mut places)?;
        let mut chilled = Chilled::default();
        for (record, place) in records.iter().zip(places) {
            let _guard = keyspace.lock_wait(record.slot);
            let mut db = DbMut::of_home(keyspace, record.slot, record.home);
            match db.chill(record.key, keyspace.hash(record.key), record.value, place) {
                Some(freed) => {
                    chilled.keys += 1;
                    chilled.freed += freed as u64;
                }
                None => tier.store().release(place),
            }
        }
        Ok(chilled)
    }
}

impl Chilled {
    pub fn add(&mut self, other: Chilled) {
        self.keys += other.keys;
        self.freed += other.freed;
    }
}
