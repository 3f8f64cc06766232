//! Labels, types or keys, numbered as they first appear. Clients remember the numbers, so a table only grows.

use super::account::{Account, allocated, bytes_of};
use super::editor::Fault;
use crc32c::crc32c_append;
use std::sync::Arc;

/// So no name has the number `u16::MAX`.
const NAMES_MAX: usize = u16::MAX as usize;
/// Choice: the first new name of a query copies its table.
const NAME_BYTES_MAX: usize = 4096;

#[derive(Clone, Default)]
pub struct Names(Option<Arc<Table>>);

#[derive(Clone, Default)]
struct Table {
    text: String,
    ends: Vec<u32>,
    /// By length, then by bytes.
    sorted: Vec<u16>,
    /// Of the names in their order.
    checksum: u32,
}

impl Names {
    #[inline]
    pub fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |table| table.ends.len())
    }
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }
    #[inline]
    pub fn id(&self, name: &str) -> Option<u16> {
        let table = self.0.as_ref()?;
        table.search(name).ok().map(|at| table.sorted[at])
    }
    /// Empty for a number that no name has.
    #[inline]
    pub fn name(&self, id: u16) -> &str {
        self.0.as_ref().filter(|_| self.has(id)).map_or("", |table| &table.text[table.range(id)])
    }
    /// By their numbers.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        (0..self.len() as u16).map(|id| self.name(id))
    }
    pub(super) fn checksum(&self) -> u32 {
        self.0.as_ref().map_or(0, |table| table.checksum)
    }
    #[inline]
    pub(super) fn has(&self, id: u16) -> bool {
        usize::from(id) < self.len()
    }

    /// `plural`: what they are, for an error.
    pub(super) fn add(&mut self, name: &str, plural: &str, account: &mut Account) -> Result<u16, Fault> {
        if self.len() == NAMES_MAX {
            return Err(Fault::refused(format!("A graph can have {NAMES_MAX} {plural} at most")));
        }
        if name.len() > NAME_BYTES_MAX {
            return Err(Fault::refused(format!("Names of {plural} can have {NAME_BYTES_MAX} bytes at most")));
        }
        let (id, bytes) = (self.len() as u16, self.heap_bytes());
        let table = self.0.get_or_insert_default();
        let at = table.search(name).err().ok_or(Fault::Malformed("a name is there twice"))?;
        account.release_if_shared(table, bytes);
        let table = Arc::make_mut(table);
        table.text.push_str(name);
        table.ends.push(table.text.len() as u32);
        table.sorted.insert(at, id);
        table.checksum = crc32c_append(table.checksum, &(name.len() as u32).to_le_bytes());
        table.checksum = crc32c_append(table.checksum, name.as_bytes());
        account.bytes = account.bytes - bytes + self.heap_bytes();
        Ok(id)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |table| {
            let lists = [table.text.capacity(), 4 * table.ends.capacity(), 2 * table.sorted.capacity()];
            bytes_of(table) + lists.map(allocated).iter().sum::<usize>()
        })
    }
}

impl Table {
    #[inline]
    fn range(&self, id: u16) -> std::ops::Range<usize> {
        let id = usize::from(id);
        id.checked_sub(1).map_or(0, |before| self.ends[before] as usize)..self.ends[id] as usize
    }
    fn search(&self, name: &str) -> Result<usize, usize> {
        self.sorted.binary_search_by(|&id| {
            let own = &self.text.as_bytes()[self.range(id)];
            own.len().cmp(&name.len()).then_with(|| own.cmp(name.as_bytes()))
        })
    }
}
