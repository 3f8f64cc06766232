//! One file of the log.

use super::super::hold::Moment;
use super::super::record::{HEAD, STEP, length};
use super::super::{Place, Record};
use crate::disk::{Disk, DiskFile, Extent, ReadAt};
use proto::lock;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// Steps within a file have 22 bits, and files have the other 24 of a place.
const OFFSET_BITS: u32 = 22;
pub const COUNT_MAX: u32 = 1 << 24;
/// Bytes that go to the disk at a time. Left to itself the kernel writes gigabytes at once, and reads wait behind them.
const WRITEBACK_BYTES: u64 = 4 << 20;
const ENDING: &str = ".cold";

/// See the module's head.
pub struct File {
    number: u32,
    reader: Arc<dyn ReadAt>,
    len: AtomicU64,
    /// Bytes of records that are not released.
    live: AtomicU64,
    is_closed: AtomicBool,
    /// When it was first seen without any.
    empty_since: Mutex<Option<Moment>>,
    /// What was live after its records were last gone through.
    left: AtomicU64,
    /// Its records can be found by their places alone.
    is_damaged: AtomicBool,
    /// A sync has failed: what reads back may not be on the disk.
    is_poisoned: AtomicBool,
}

fn name_of(number: u32) -> String {
    format!("{number:08}{ENDING}")
}
/// `None`: it is not the name of a file of the log.
pub fn number_in_name(name: &str) -> Option<u32> {
    name.strip_suffix(ENDING)?.parse().ok().filter(|number| name_of(*number) == name)
}
pub fn missing(number: u32) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("the file {} is missing or too short", name_of(number)))
}

fn place_number(file: u32, offset: u64) -> u64 {
    (u64::from(file) << OFFSET_BITS) | (offset / STEP as u64)
}
pub fn number_of_file(place: Place) -> u32 {
    (place.number() >> OFFSET_BITS) as u32
}
fn offset_of(place: Place) -> u64 {
    (place.number() & ((1 << OFFSET_BITS) - 1)) * STEP as u64
}

impl File {
    fn open(disk: &dyn Disk, number: u32) -> io::Result<File> {
        Ok(File {
            number,
            reader: disk.open_at(&name_of(number))?.into(),
            len: AtomicU64::new(0),
            live: AtomicU64::new(0),
            is_closed: AtomicBool::new(false),
            empty_since: Mutex::default(),
            left: AtomicU64::new(u64::MAX),
            is_damaged: AtomicBool::new(false),
            is_poisoned: AtomicBool::new(false),
        })
    }
    /// A file of an earlier process, of which `durable` bytes were synced. What follows may be torn, and is never read.
    pub fn reopen(disk: &dyn Disk, number: u32, durable: u64) -> io::Result<File> {
        let len = disk.len(&name_of(number))?.min(durable);
        Ok(File { len: len.into(), is_closed: true.into(), left: 0.into(), ..File::open(disk, number)? })
    }

    pub fn number(&self) -> u32 {
        self.number
    }
    pub fn name(&self) -> String {
        name_of(self.number)
    }
    pub fn len(&self) -> u64 {
        self.len.load(Ordering::Acquire)
    }
    pub fn live(&self) -> u64 {
        self.live.load(Ordering::Acquire)
    }
    pub fn release(&self, bytes: u64) {
        self.live.fetch_sub(bytes, Ordering::AcqRel);
    }
    /// Whether nothing in it is wanted, and nothing more comes.
    pub fn is_empty(&self) -> bool {
        self.is_closed.load(Ordering::Acquire) && self.live() == 0
    }
    /// `now`: for the first time that this is asked.
    pub fn empty_since(&self, now: Moment) -> Moment {
        *lock(&self.empty_since).get_or_insert(now)
    }

    /// A record that was released, or is of an earlier process, is wanted again. Returns its length, padding included.
    pub fn adopt(&self, place: Place) -> io::Result<usize> {
        let bytes = self.bytes_at(place, &mut Vec::new(), false)?.next_multiple_of(STEP as u64);
        if bytes == 0 || offset_of(place) + bytes > self.len() {
            return Err(missing(self.number));
        }
        // What is not adopted yet is no waste: the collector comes when something was released.
        self.left.store(self.live.fetch_add(bytes, Ordering::AcqRel) + bytes, Ordering::Relaxed);
        *lock(&self.empty_since) = None;
        Ok(bytes as usize)
    }
    /// Looks whether all of it is in the folder.
    pub fn check(&self, disk: &dyn Disk) -> io::Result<()> {
        let len = self.len();
        if disk.len(&self.name()).is_ok_and(|there| there >= len) {
            Ok(())
        } else {
            Err(missing(self.number))
        }
    }
    /// Makes it durable. After one failure that never succeeds.
    pub fn sync(&self, disk: &dyn Disk) -> io::Result<()> {
        if self.is_poisoned.load(Ordering::Relaxed) {
            return Err(io::Error::other(format!("an earlier sync of {} has failed", self.name())));
        }
        disk.open_append(&self.name())?
            .sync()
            .inspect_err(|_| self.is_poisoned.store(true, Ordering::Relaxed))
    }

    /// Percent of it that is released, if going through its records may give that back.
    pub fn waste(&self) -> Option<u64> {
        let (live, len) = (self.live(), self.len());
        let is_worth_it = self.is_closed.load(Ordering::Acquire)
            && !self.is_damaged.load(Ordering::Relaxed)
            && (1..self.left.load(Ordering::Relaxed)).contains(&live);
        is_worth_it.then(|| 100 - (live * 100).div_ceil(len.max(1)).min(100))
    }
    /// All its records were gone through. `is_damaged`: as far as they could be found.
    pub fn was_gone_through(&self, is_damaged: bool) {
        self.left.store(self.live(), Ordering::Relaxed);
        self.is_damaged.store(is_damaged, Ordering::Relaxed);
    }

    /// `None`: the place does not tell the record's length.
    pub fn extent(&self, place: Place) -> Option<Extent> {
        Some(Extent { file: self.reader.clone(), offset: offset_of(place), len: place.bytes()? })
    }

    /// Reads so much of a record as there is. `past_cache`: from the disk itself.
    pub fn fill(&self, place: Place, buffer: &mut Vec<u8>, past_cache: bool) -> io::Result<()> {
        let bytes = self.bytes_at(place, buffer, past_cache)?;
        self.read(offset_of(place), bytes, buffer, past_cache)
    }
    /// The length of a record, by its place or else by its head.
    fn bytes_at(&self, place: Place, buffer: &mut Vec<u8>, past_cache: bool) -> io::Result<u64> {
        if let Some(bytes) = place.bytes() {
            return Ok(bytes as u64);
        }
        self.read(offset_of(place), HEAD as u64, buffer, past_cache)?;
        Ok(length(buffer).map_or(0, |len| len as u64))
    }

    /// Reads `bytes`, or less at the end.
    fn read(&self, offset: u64, bytes: u64, buffer: &mut Vec<u8>, past_cache: bool) -> io::Result<()> {
        buffer.clear();
        buffer.resize(bytes.min(self.len().saturating_sub(offset)) as usize, 0);
        let count = match past_cache {
            true => self.reader.read_again(offset, buffer)?,
            false => self.reader.read_at(offset, buffer)?,
        };
        buffer.truncate(count);
        Ok(())
    }

    /// Calls `each` with the records from `offset` on, as many as stand in `bytes`, or one. Returns where the next one begins;
    /// `None`: there is no record.
    pub fn records<'b>(
        &self,
        offset: u64,
        bytes: u64,
        buffer: &'b mut Vec<u8>,
        mut each: impl FnMut(Record<'b>, Place),
    ) -> io::Result<Option<u64>> {
        self.read(offset, bytes, buffer, false)?;
        if let Some(len) = length(buffer).filter(|len| *len > buffer.len()) {
            self.read(offset, len as u64, buffer, false)?;
        }
        let (mut at, buffer) = (0, &buffer[..]);
        while let Some(rest) = buffer.get(at..)
            && let number = place_number(self.number, offset + at as u64)
            && let Some(record) = Record::read(number, rest)
        {
            each(record, Place::new(number, record.bytes()));
            at += record.bytes();
        }
        Ok((at > 0).then_some(offset + at as u64))
    }
}

/// Writes to a file's end. The file is closed when this is dropped.
pub struct Writer {
    file: Arc<File>,
    out: Box<dyn DiskFile>,
    buffer: Vec<u8>,
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.file.is_closed.store(true, Ordering::Release);
    }
}

impl Writer {
    pub fn begin(disk: &dyn Disk, number: u32) -> io::Result<Writer> {
        let out = disk.create(&name_of(number))?;
        let file = File::open(disk, number)?;
        Ok(Writer { file: Arc::new(file), out, buffer: Vec::new() })
    }
    pub fn file(&self) -> &Arc<File> {
        &self.file
    }
    /// Where the next record begins.
    pub fn end(&self) -> u64 {
        self.file.len() + self.buffer.len() as u64
    }
    /// Adds a record, which can be read after [`Writer::flush`].
    pub fn add(&mut self, record: &Record<'_>) -> Place {
        let number = place_number(self.file.number, self.end());
        record.write(number, &mut self.buffer);
        self.file.live.fetch_add(record.bytes() as u64, Ordering::AcqRel);
        Place::new(number, record.bytes())
    }
    pub fn flush(&mut self) -> io::Result<()> {
        self.out.write(&self.buffer)?;
        let before = self.file.len.fetch_add(self.buffer.len() as u64, Ordering::AcqRel);
        if before / WRITEBACK_BYTES < self.file.len() / WRITEBACK_BYTES {
            self.out.begin_writeback();
        }
        self.buffer.clear();
        Ok(())
    }
}
