//! The log of values: files that only grow. A place is a file and an offset.
//!
//! Invariant: a file is removed when no place in it is wanted any more, no thin base names it, and all holds from before then have ended.

mod collect;
mod file;
mod kept;

use super::folder::claim;
use super::hold::Holds;
use super::ledger::Ledger;
use super::{ColdStore, Hold, Keeper, Owner, Place, ReadError, Record, Usage, Waste};
use crate::disk::{Disk, Extent};
use collect::Cursor;
use file::{File, Writer};
pub(super) use file::{number_in_name, number_of_file};
pub(super) use kept::{LIST, List};
use proto::lock;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};

/// Bytes after which a file is closed. Its last record may reach beyond.
const FILE_BYTES: u64 = 64 << 20;
/// Where room is scarce, files are so small that this many fit, but no smaller than a page.
const FILES_MIN: u64 = 64;
const FILE_BYTES_MIN: u64 = 4 << 10;

/// See the module's head.
pub struct Log {
    disk: Arc<dyn Disk>,
    /// Keeps other processes out of the folder.
    _lock: Box<dyn Send + Sync>,
    file_bytes: AtomicU64,
    /// See [`ColdStore::fit_into`].
    room: AtomicU64,
    files: RwLock<BTreeMap<u32, Arc<File>>>,
    /// Number of the newest file.
    newest: Mutex<u32>,
    fresh: Mutex<Option<Writer>>,
    /// What is written again has files of its own: it changes less often than what is new.
    again: Mutex<Option<Writer>>,
    kept: Mutex<List>,
    identity: OnceLock<u64>,
    ledger: Ledger,
    holds: Holds,
    collecting: Mutex<Option<Cursor>>,
    written: AtomicU64,
    moved: AtomicU64,
}

impl Log {
    /// A log in this folder, which is its own: files that it left there earlier are removed, unless they were kept. `WouldBlock`:
    /// another process has it. `AlreadyExists`: there are other files.
    pub fn open(disk: Arc<dyn Disk>) -> io::Result<Log> {
        Log::with_files_of(disk, FILE_BYTES)
    }

    pub(super) fn with_files_of(disk: Arc<dyn Disk>, file_bytes: u64) -> io::Result<Log> {
        let (lock, list) = claim(&*disk)?;
        let identity = list.as_ref().map_or_else(OnceLock::new, |list| list.identity.into());
        let list = list.unwrap_or_default();
        let files = list.open_files(&*disk)?;
        Ok(Log {
            disk,
            _lock: lock,
            file_bytes: AtomicU64::new(file_bytes),
            room: AtomicU64::new(u64::MAX),
            files: RwLock::new(files),
            newest: Mutex::new(list.newest),
            kept: Mutex::new(list),
            identity,
            fresh: Mutex::default(),
            again: Mutex::default(),
            ledger: Ledger::default(),
            holds: Holds::default(),
            collecting: Mutex::default(),
            written: AtomicU64::new(0),
            moved: AtomicU64::new(0),
        })
    }

    fn files(&self) -> Vec<Arc<File>> {
        self.files.read().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }
    fn file_of(&self, place: Place) -> Option<Arc<File>> {
        self.file(number_of_file(place))
    }
    fn file(&self, number: u32) -> Option<Arc<File>> {
        self.files.read().unwrap_or_else(PoisonError::into_inner).get(&number).cloned()
    }

    /// Writes all records or, as far as anybody can tell, none.
    fn append(
        &self,
        writer: &Mutex<Option<Writer>>,
        records: &[Record<'_>],
        places: &mut Vec<Place>,
    ) -> io::Result<()> {
        let (mut writer, before) = (lock(writer), places.len());
        let result = self.append_all(&mut writer, records, places);
        if result.is_err() {
            // Half a record may stand at its end: it is closed.
            *writer = None;
            places.drain(before..).for_each(|place| self.release(place));
        }
        result
    }

    fn append_all(
        &self,
        writer: &mut Option<Writer>,
        records: &[Record<'_>],
        places: &mut Vec<Place>,
    ) -> io::Result<()> {
        for record in records {
            if let Some(full) = writer.as_mut().filter(|writer| self.is_full(writer)) {
                full.flush()?;
                *writer = None;
            }
            let writer = match writer {
                Some(writer) => writer,
                None => writer.insert(self.begin_file()?),
            };
            let place = writer.add(record);
            self.ledger.add(place, record.bytes());
            self.written.fetch_add(record.bytes() as u64, Ordering::Relaxed);
            places.push(place);
        }
        writer.as_mut().map_or(Ok(()), Writer::flush)
    }

    fn is_full(&self, writer: &Writer) -> bool {
        writer.end() >= self.file_bytes.load(Ordering::Relaxed)
    }

    fn begin_file(&self) -> io::Result<Writer> {
        let mut newest = lock(&self.newest);
        let is_taken = |number: u32| self.files().iter().any(|file| file.number() == number);
        // Numbers go round after a petabyte.
        let number = (1..).map(|i| (*newest + i) % file::COUNT_MAX).find(|number| !is_taken(*number));
        *newest = number.expect("there are fewer files than numbers");
        let writer = Writer::begin(&*self.disk, *newest)?;
        let mut files = self.files.write().unwrap_or_else(PoisonError::into_inner);
        files.insert(*newest, writer.file().clone());
        Ok(writer)
    }
}

impl ColdStore for Log {
    fn write(&self, records: &[Record<'_>], places: &mut Vec<Place>) -> io::Result<()> {
        self.append(&self.fresh, records, places)
    }

    fn read<'b>(&self, place: Place, buffer: &'b mut Vec<u8>) -> Result<Record<'b>, ReadError> {
        let file = self.file_of(place).ok_or(ReadError::Gone)?;
        let is_read = file.fill(place, buffer, false).is_ok();
        if !is_read || !Record::is_whole(place.number(), buffer) {
            // What the system has in memory may be wrong alone.
            file.fill(place, buffer, true)?;
            if !Record::is_whole(place.number(), buffer) {
                return Err(ReadError::Damaged);
            }
        }
        Record::split(buffer).ok_or(ReadError::Damaged)
    }

    fn locate(&self, place: Place) -> Option<Extent> {
        self.file_of(place)?.extent(place)
    }

    fn fit_into(&self, room: u64) {
        let file_bytes = room.max(self.ledger.live()) / FILES_MIN;
        self.file_bytes.store(file_bytes.clamp(FILE_BYTES_MIN, FILE_BYTES), Ordering::Relaxed);
        self.room.store(room, Ordering::Relaxed);
        // Only closed files are collected, and a full store gets no write that would close them.
        for writer in [&self.fresh, &self.again] {
            lock(writer).take_if(|writer| self.is_full(writer));
        }
    }

    fn release(&self, place: Place) {
        let file = self.file_of(place).expect("a place is released once");
        file.release(self.ledger.take(place));
    }

    fn hold(&self) -> Hold {
        self.holds.begin()
    }

    fn reclaim(&self, bytes: u64, from: Waste, owner: &mut dyn Owner) -> io::Result<u64> {
        self.collect(bytes, from, owner)
    }

    fn check(&self) -> io::Result<()> {
        let files = self.files();
        let names = self.disk.list("")?;
        // One that was removed in between is empty.
        let lost = files.iter().find(|file| names.binary_search(&file.name()).is_err() && !file.is_empty());
        lost.map_or(Ok(()), |file| Err(file::missing(file.number())))
    }

    fn keeper(&self) -> Option<&dyn Keeper> {
        Some(self)
    }

    fn usage(&self) -> Usage {
        Usage {
            live: self.ledger.live(),
            disk: self.files().iter().map(|file| file.len()).sum(),
            written: self.written.load(Ordering::Relaxed),
            moved: self.moved.load(Ordering::Relaxed),
        }
    }
}
