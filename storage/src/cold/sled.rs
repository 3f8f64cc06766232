//! sled as a store, for those who want one with an index of its own. A place is a number, which rises; what stands there is a record as
//! the log has it.
//!
//! A released value goes with the next batch that is written, or with [`ColdStore::reclaim`], when all holds have ended that began
//! before. sled gives the room back by itself.

use super::folder::claim;
use super::hold::{Holds, Moment};
use super::ledger::Ledger;
use super::{ColdStore, Hold, Owner, Place, ReadError, Record, Usage, Waste};
use crate::disk::Disk;
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Below the folder of the tier.
const FOLDER: &str = "values.sled";
/// Of memory for pages. Choice: its index of some ten million values, since values themselves are seldom read twice.
const CACHE_BYTES: u64 = 64 << 20;

/// See the module's head.
pub struct Sled {
    db: sled::Db,
    /// Keeps other processes out of the folder.
    _lock: Box<dyn Send + Sync>,
    folder: PathBuf,
    next: AtomicU64,
    ledger: Ledger,
    holds: Holds,
    /// Numbers whose values nobody wants, and since when.
    released: Mutex<VecDeque<(Moment, u64)>>,
    written: AtomicU64,
}

impl Sled {
    /// An empty store in this folder, which belongs to the tier alone: what it left there earlier is removed. Errors as those of
    /// [`super::Log::open`].
    pub fn open(disk: &dyn Disk, folder: &Path) -> io::Result<Sled> {
        let (lock, None) = claim(disk)? else {
            return Err(io::Error::other("it holds the values of a thin base, which needs cold-store log"));
        };
        Sled::remove(folder)?;
        let db = sled::Config::new().path(folder.join(FOLDER)).cache_capacity(CACHE_BYTES).open()?;
        Ok(Sled {
            db,
            _lock: lock,
            folder: folder.join(FOLDER),
            next: AtomicU64::new(0),
            ledger: Ledger::default(),
            holds: Holds::default(),
            released: Mutex::default(),
            written: AtomicU64::new(0),
        })
    }
    /// Removes what such a store has left in a folder that no process has.
    pub fn remove(folder: &Path) -> io::Result<()> {
        match std::fs::remove_dir_all(folder.join(FOLDER)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn released(&self) -> MutexGuard<'_, VecDeque<(Moment, u64)>> {
        self.released.lock().unwrap_or_else(PoisonError::into_inner)
    }
    /// Writes a batch, and removes with it what nobody wants any more.
    fn apply(&self, mut batch: sled::Batch) -> io::Result<()> {
        let mut released = self.released();
        let is_over = |(since, _): &&(Moment, u64)| self.holds.have_passed(*since);
        let count = released.iter().take_while(is_over).count();
        released.iter().take(count).for_each(|(_, number)| batch.remove(&number.to_be_bytes()));
        self.db.apply_batch(batch)?;
        released.drain(..count);
        Ok(())
    }
}

impl ColdStore for Sled {
    fn write(&self, records: &[Record<'_>], places: &mut Vec<Place>) -> io::Result<()> {
        let first = self.next.fetch_add(records.len() as u64, Ordering::Relaxed);
        let (mut batch, mut bytes) = (sled::Batch::default(), Vec::new());
        for (record, number) in records.iter().zip(first..) {
            bytes.clear();
            record.write(number, &mut bytes);
            batch.insert(&number.to_be_bytes(), bytes.as_slice());
        }
        self.apply(batch)?;
        for (record, number) in records.iter().zip(first..) {
            let place = Place::new(number, record.bytes());
            self.ledger.add(place, record.bytes());
            self.written.fetch_add(record.bytes() as u64, Ordering::Relaxed);
            places.push(place);
        }
        Ok(())
    }

    fn read<'b>(&self, place: Place, buffer: &'b mut Vec<u8>) -> Result<Record<'b>, ReadError> {
        let found = self.db.get(place.number().to_be_bytes()).map_err(io::Error::from)?;
        buffer.clear();
        buffer.extend_from_slice(&found.ok_or(ReadError::Gone)?);
        Record::read(place.number(), buffer).ok_or(ReadError::Damaged)
    }

    fn release(&self, place: Place) {
        self.ledger.take(place);
        self.released().push_back((self.holds.now(), place.number()));
    }

    fn hold(&self) -> Hold {
        self.holds.begin()
    }

    fn reclaim(&self, _bytes: u64, _from: Waste, _owner: &mut dyn Owner) -> io::Result<u64> {
        self.apply(sled::Batch::default()).map(|()| 0)
    }

    fn check(&self) -> io::Result<()> {
        std::fs::metadata(&self.folder).map(drop)
    }

    fn usage(&self) -> Usage {
        Usage {
            live: self.ledger.live(),
            disk: self.db.size_on_disk().unwrap_or(0),
            written: self.written.load(Ordering::Relaxed),
            moved: 0,
        }
    }
}
