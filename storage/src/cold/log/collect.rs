//! Gives room back: files without wanted records are removed, and of files with few these are written again.

use super::Log;
use super::file::File;
use crate::cold::{ColdStore, Owner, Place, Record, Waste};
use proto::lock;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

/// Bytes of a file that are gone through at a time.
const CHUNK: u64 = 1 << 20;

/// How far a file was gone through.
#[derive(Clone)]
pub struct Cursor {
    file: Arc<File>,
    offset: u64,
}

impl Log {
    pub(super) fn collect(&self, bytes: u64, from: Waste, owner: &mut dyn Owner) -> io::Result<u64> {
        let mut cursor = lock(&self.collecting);
        let mut moved = 0;
        self.remove_empty()?;
        while moved < bytes {
            let Some(Cursor { file, offset }) = cursor.take().or_else(|| self.most_wasteful(from)) else {
                break;
            };
            // Should this fail, it is tried again at the same place.
            *cursor = Some(Cursor { file: file.clone(), offset });
            let (count, next) = self.move_some(&file, offset, owner)?;
            moved += count;
            let is_damaged = next.is_none();
            *cursor =
                next.filter(|next| *next < file.len()).map(|offset| Cursor { file: file.clone(), offset });
            if cursor.is_none() {
                file.was_gone_through(is_damaged);
            }
        }
        self.moved.fetch_add(moved, Ordering::Relaxed);
        self.remove_empty()?;
        Ok(moved)
    }

    fn most_wasteful(&self, from: Waste) -> Option<Cursor> {
        // While emptied files have to stay, to empty another only takes more room.
        let is_over = self.usage().disk >= self.room.load(Ordering::Relaxed) / 100 * 98;
        if is_over && self.files().iter().any(|file| file.is_empty()) {
            return None;
        }
        let files = self.files().into_iter().filter_map(|file| Some((file.waste()?, file)));
        let worth = files.filter(|(waste, _)| *waste >= u64::from(from.0));
        worth.max_by_key(|(waste, _)| *waste).map(|(_, file)| Cursor { file, offset: 0 })
    }

    /// Writes the wanted records of a part of a file again. Returns their bytes, and where the next part begins; `None`: there is
    /// no record where one should be.
    fn move_some(&self, file: &File, offset: u64, owner: &mut dyn Owner) -> io::Result<(u64, Option<u64>)> {
        let (mut buffer, mut wanted) = (Vec::new(), Vec::<(Record<'_>, Place)>::new());
        let next = file.records(offset, CHUNK, &mut buffer, |record, place| {
            if owner.wants(&record, place) {
                wanted.push((record, place));
            }
        })?;
        let records: Vec<Record<'_>> = wanted.iter().map(|(record, _)| *record).collect();
        let mut places = Vec::with_capacity(records.len());
        self.append(&self.again, &records, &mut places)?;
        for ((record, from), to) in wanted.iter().zip(places) {
            self.release(if owner.moved(record, *from, to) { *from } else { to });
        }
        Ok((records.iter().map(|record| record.bytes() as u64).sum(), next))
    }

    fn remove_empty(&self) -> io::Result<()> {
        for file in self.files().iter().filter(|file| file.is_empty()) {
            // In this order: a snapshot has its files kept before it ends its hold.
            if !self.holds.have_passed(file.empty_since(self.holds.now()))
                || lock(&self.kept).has(file.number())
            {
                continue;
            }
            match self.disk.remove(&file.name()) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => self.files.write().unwrap_or_else(PoisonError::into_inner).remove(&file.number()),
            };
        }
        Ok(())
    }
}
