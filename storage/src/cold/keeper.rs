//! Records that outlast the process, for a thin base: a snapshot that names their places instead of holding their values.

use super::Place;
use super::log::number_of_file;
use std::collections::BTreeSet;
use std::io;

/// A store that can keep records over a restart.
pub trait Keeper: Send + Sync {
    /// What tells this store from any other that had its folder. It becomes `fresh` if it has none yet.
    fn identity(&self, fresh: u64) -> u64;
    /// Makes these records durable, and keeps them besides those that are kept already. The caller has a [`super::Hold`] on them.
    fn keep(&self, named: &Named) -> io::Result<()>;
    /// Stops keeping all other records. After an `Err` they are still kept.
    fn keep_only(&self, named: &Named) -> io::Result<()>;
    /// An entry names a record again that was kept; the place is to be released once. An `Err` names the file that lacks it.
    fn adopt(&self, place: Place) -> io::Result<()>;
    /// `None`: nothing is kept.
    fn kept(&self) -> Option<Kept>;
}

/// The records that a thin base names, as closely as a store keeps them: by file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Named {
    pub(super) files: BTreeSet<u32>,
}

impl Named {
    pub fn add(&mut self, place: Place) {
        self.files.insert(number_of_file(place));
    }
    pub fn is_empty(&self) -> bool {
        self.files.is_empty()
    }
}

/// Bytes of the files that are kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Kept {
    pub all: u64,
    /// Of those that would be removed otherwise.
    pub unused: u64,
}
