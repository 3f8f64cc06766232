//! Files of the log that are kept for a thin base. A list in the folder names them:
//!
//! ```text
//! shoal-cold 1 IDENTITY NEWEST     the store, and the number of its newest file
//! NUMBER LENGTH                    for each file, how much of it is durable
//! ```
//! A release that knows no thin bases takes the list for a stranger's file, and leaves the folder alone.
//!
//! Invariant: a file is durable before the list names it, and stays until a list without it is durable.
//! Invariant: under one identity no number that a list has named is given to another file, so an outdated base finds its own values
//! or none.

use super::Log;
use super::file::{self, File, number_of_file};
use crate::cold::{Keeper, Kept, Named, Place};
use crate::disk::{Disk, write_atomic};
use proto::lock;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::io::{self, ErrorKind};
use std::sync::Arc;

/// Name of the list.
pub const LIST: &str = "thin-base";
const MAGIC: &str = "shoal-cold 1 ";

/// See the module's head.
#[derive(Clone, Default)]
pub struct List {
    pub identity: u64,
    pub newest: u32,
    lengths: BTreeMap<u32, u64>,
}

impl List {
    /// `None`: the folder has none.
    pub fn read(disk: &dyn Disk) -> io::Result<Option<List>> {
        if !disk.exists(LIST)? {
            return Ok(None);
        }
        let list = List::parse(&String::from_utf8_lossy(&disk.read(LIST)?));
        let text = format!("the file {LIST} is damaged, or of a later release");
        list.map(Some).ok_or(io::Error::new(ErrorKind::InvalidData, text))
    }

    fn parse(text: &str) -> Option<List> {
        let mut lines =
            text.strip_prefix(MAGIC)?.strip_suffix('\n')?.lines().map(|line| line.split_once(' '));
        let number = |text: &str| text.parse().ok().filter(|number| *number < file::COUNT_MAX);
        let (identity, newest) = lines.next()??;
        let lengths = lines.map(|pair| Some((number(pair?.0)?, pair?.1.parse().ok()?)));
        Some(List {
            identity: identity.parse().ok()?,
            newest: number(newest)?,
            lengths: lengths.collect::<Option<_>>()?,
        })
    }

    fn write(&self, disk: &dyn Disk) -> io::Result<()> {
        if self.lengths.is_empty() {
            return match disk.exists(LIST)? {
                true => disk.remove(LIST).and_then(|()| disk.sync_dir("")),
                false => Ok(()),
            };
        }
        let mut text = format!("{MAGIC}{} {}\n", self.identity, self.newest);
        self.lengths.iter().for_each(|(number, len)| _ = writeln!(text, "{number} {len}"));
        write_atomic(disk, LIST, text.as_bytes())
    }

    /// Whether the file with this number is kept.
    pub fn has(&self, number: u32) -> bool {
        self.lengths.contains_key(&number)
    }

    /// Opens those of its files that are there. A base that needs another one says so.
    pub fn open_files(&self, disk: &dyn Disk) -> io::Result<BTreeMap<u32, Arc<File>>> {
        let mut files = BTreeMap::new();
        for (number, len) in &self.lengths {
            match File::reopen(disk, *number, *len) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                file => _ = files.insert(*number, Arc::new(file?)),
            }
        }
        Ok(files)
    }
}

impl Log {
    /// Changes the list, on the disk first. Callers take turns, as they do with the base.
    fn change_list(&self, change: impl FnOnce(&mut BTreeMap<u32, u64>) -> io::Result<()>) -> io::Result<()> {
        let mut list = lock(&self.kept).clone();
        change(&mut list.lengths)?;
        if list.lengths != lock(&self.kept).lengths {
            (list.identity, list.newest) = (self.identity(0), *lock(&self.newest));
            list.write(&*self.disk)?;
            *lock(&self.kept) = list;
        }
        Ok(())
    }
}

impl Keeper for Log {
    fn identity(&self, fresh: u64) -> u64 {
        *self.identity.get_or_init(|| fresh)
    }

    fn keep(&self, named: &Named) -> io::Result<()> {
        self.change_list(|lengths| {
            for number in &named.files {
                let file = self.file(*number).ok_or_else(|| file::missing(*number))?;
                let len = file.len();
                file.check(&*self.disk)?;
                if lengths.insert(*number, len) != Some(len) {
                    file.sync(&*self.disk)?;
                }
            }
            self.disk.sync_dir("")
        })
    }

    fn keep_only(&self, named: &Named) -> io::Result<()> {
        self.change_list(|lengths| {
            lengths.retain(|number, _| named.files.contains(number));
            Ok(())
        })
    }

    fn adopt(&self, place: Place) -> io::Result<()> {
        let number = number_of_file(place);
        let file = self.file(number).filter(|_| lock(&self.kept).has(number));
        let bytes = file.ok_or_else(|| file::missing(number))?.adopt(place)?;
        self.ledger.add(place, bytes);
        Ok(())
    }

    fn kept(&self) -> Option<Kept> {
        let list = lock(&self.kept);
        let is_unused = |number: u32| self.file(number).is_none_or(|file| file.is_empty());
        let unused = list.lengths.iter().filter(|(number, _)| is_unused(**number));
        let kept = Kept {
            all: list.lengths.values().copied().fold(0, u64::saturating_add),
            unused: unused.map(|(_, len)| *len).fold(0, u64::saturating_add),
        };
        (!list.lengths.is_empty()).then_some(kept)
    }
}
