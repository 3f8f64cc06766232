//! The cold tier's store: it takes values, and gives them back by their place.
//!
//! An entry of the keyspace names the place of its value, so a store has no index of its own. What it has is in the log, the
//! last snapshot or a replica as well. Over a restart it keeps only what a thin base names ([`Keeper`]).
//!
//! Invariant: a place gives back what was written there, or an error, until it is released, and for as long as a [`Hold`] lasts
//! that began before.

#[cfg(test)]
mod contract;
mod folder;
mod hold;
mod keeper;
mod ledger;
mod log;
mod read_ahead;
mod record;
mod sled;

#[doc(hidden)]
pub use folder::{LOCK, RESTORE_FOLDER};
pub use hold::Hold;
pub use keeper::{Keeper, Kept, Named};
pub use log::Log;
pub use read_ahead::read_ahead;
pub use record::{Place, Record};
pub use sled::Sled;

use crate::disk::Extent;
use std::io;

/// Where values stand that are not in memory.
pub trait ColdStore: Send + Sync {
    /// Writes records and adds their places, in this order; each is to be released once. They can be read on return. After an
    /// `Err` there are none.
    fn write(&self, records: &[Record<'_>], places: &mut Vec<Place>) -> io::Result<()>;
    /// Reads a record into `buffer`, and checks it. Waits for the disk.
    fn read<'b>(&self, place: Place, buffer: &'b mut Vec<u8>) -> Result<Record<'b>, ReadError>;
    /// Where a record's bytes are, for a caller that reads them itself and checks them with [`Record::read`]. Never waits for the
    /// disk. `None`: only [`ColdStore::read`] finds them.
    fn locate(&self, _place: Place) -> Option<Extent> {
        None
    }
    /// Tells the store how many bytes of the disk it may take, so that it gives room back in small enough steps.
    fn fit_into(&self, _room: u64) {}
    /// Nobody wants this record any more. Never waits for the disk.
    fn release(&self, place: Place);
    /// What is there now can be read until the result is dropped.
    fn hold(&self) -> Hold;
    /// Gives back the room of released records. What stands between them is written again, and counts: `bytes` at most, and a
    /// little more. Returns how many these were.
    fn reclaim(&self, bytes: u64, from: Waste, owner: &mut dyn Owner) -> io::Result<u64>;
    fn usage(&self) -> Usage;
    /// Looks whether its files are still in the folder: open ones can be read after they were removed. Waits for the disk.
    fn check(&self) -> io::Result<()> {
        Ok(())
    }
    /// `None`: it keeps nothing over a restart.
    fn keeper(&self) -> Option<&dyn Keeper> {
        None
    }
}

/// Who knows which records are wanted.
pub trait Owner {
    /// Whether an entry names this place.
    fn wants(&mut self, record: &Record<'_>, place: Place) -> bool;
    /// The record stands at `to` as well. False: no entry names `from` any more. The other of the two places is released.
    fn moved(&mut self, record: &Record<'_>, from: Place, to: Place) -> bool;
}

/// Share of a file that must be released before the rest of it is written again, in percent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Waste(pub u8);

/// Why a record cannot be read.
#[derive(Debug)]
pub enum ReadError {
    Io(io::Error),
    /// What stands there is not what was written.
    Damaged,
    /// The place was released, and its room given back.
    Gone,
}

impl From<io::Error> for ReadError {
    fn from(error: io::Error) -> ReadError {
        ReadError::Io(error)
    }
}

/// Bytes of a store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Usage {
    /// Of records that are not released.
    pub live: u64,
    /// On the disk.
    pub disk: u64,
    /// Written since the start, and how much of that was written again.
    pub written: u64,
    pub moved: u64,
}
