//! Streams: a log of entries in order of their ids, the groups that read it, and what is known of its producers.
//!
//! A stream may be empty: what it remembers (its last id, its groups) is worth keeping. Removing the last entry does
//! not remove the key.

mod block;
mod group;
mod id;
mod log;
mod producers;
mod released;
#[cfg(test)]
mod tests;

pub use block::Fields;
pub use group::{Consumer, ConsumerId, DELIVERIES_MAX, Group, Pending};
pub use id::{IdText, StreamId};
pub(crate) use log::BlockRef;
pub use log::{Entry, Log, Range, RangeRev, Trim};
pub use producers::Producers;

pub use super::part::Part;

use std::collections::BTreeMap;

/// Bytes that jemalloc takes for an allocation of `n` bytes: steps of 8 up to 64, then four classes a doubling.
const fn malloc_size(n: usize) -> usize {
    match n {
        0 => 0,
        1..=64 => (n + 7) & !7,
        _ => {
            let step = 1usize << ((n - 1).ilog2() - 2);
            (n + step - 1) & !(step - 1)
        }
    }
}

/// What becomes of pending entries whose entry is removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum References {
    /// They stay.
    #[default]
    Keep,
    /// They go too.
    Delete,
    /// Only entries without any are removed.
    Acknowledged,
}

/// Entries and consumer groups.
#[derive(Clone, Default)]
pub struct Stream {
    pub log: Log,
    /// `None`: no producer ever named its messages.
    pub producers: Option<Box<Producers>>,
    groups: Groups,
    group_bytes: usize,
}

impl Stream {
    /// An empty stream; allocates nothing.
    pub fn new() -> Stream {
        Stream::default()
    }

    /// The name OBJECT ENCODING gives.
    pub fn encoding(&self) -> &'static str {
        "stream"
    }

    /// Bytes allocated beyond the struct itself.
    pub fn heap_bytes(&self) -> usize {
        let producers = self.producers.as_ref().map_or(0, |p| size_of::<Producers>() + p.heap_bytes());
        self.log.heap_bytes() + self.group_bytes + producers
    }

    /// Number of groups.
    pub fn groups_len(&self) -> usize {
        self.groups.len()
    }
    /// Groups in order of their names.
    pub fn groups(&self) -> impl Iterator<Item = (&[u8], &Group)> {
        self.groups.iter().map(|(name, group)| (&**name, group))
    }
    pub fn group(&self, name: &[u8]) -> Option<&Group> {
        self.groups.get(name)
    }

    /// Adds a group. False: the name is taken, and nothing was changed.
    pub fn add_group(&mut self, name: &[u8], group: Group) -> bool {
        if self.groups.contains_key(name) {
            return false;
        }
        self.group_bytes += group.heap_bytes() + malloc_size(name.len());
        self.groups.insert(name.into(), group);
        true
    }
    /// Takes a group out.
    pub fn remove_group(&mut self, name: &[u8]) -> Option<Group> {
        let group = self.groups.remove(name)?;
        self.group_bytes -= group.heap_bytes() + malloc_size(name.len());
        Some(group)
    }
    /// Runs `f` on the log and a group; `None` where there is no such group.
    pub fn with_group<R>(&mut self, name: &[u8], f: impl FnOnce(&Log, &mut Group) -> R) -> Option<R> {
        let group = self.groups.get_mut(name)?;
        let before = group.heap_bytes();
        let result = f(&self.log, group);
        self.group_bytes = self.group_bytes + group.heap_bytes() - before;
        Some(result)
    }

    /// Whether a group has still to read the entry, or a consumer to acknowledge it.
    pub fn is_referenced(&self, id: StreamId) -> bool {
        is_referenced(&self.groups, id)
    }
    /// Ends the wait for acknowledgements of an entry in all groups. Whether one was awaited.
    pub fn acknowledge_everywhere(&mut self, id: StreamId) -> bool {
        acknowledge_everywhere(&mut self.groups, &mut self.group_bytes, id)
    }

    /// Removes entries from the front as [`Log::trim`] does. Returns how many were removed.
    pub fn trim(&mut self, to: Trim, is_approximate: bool, limit: usize, references: References) -> usize {
        let Stream { log, groups, group_bytes, .. } = self;
        match references {
            _ if groups.is_empty() => log.trim(to, is_approximate, limit),
            References::Keep => log.trim(to, is_approximate, limit),
            References::Delete => log.trim_telling(to, is_approximate, limit, &mut |ids| {
                ids.for_each(|id| _ = acknowledge_everywhere(groups, group_bytes, id));
            }),
            References::Acknowledged => self.trim_acknowledged(to, is_approximate, limit, &|_| false),
        }
    }

    /// As [`Stream::trim`] with [`References::Acknowledged`]. Entries of which `is_unread` is true count as referenced too.
    pub fn trim_acknowledged(
        &mut self,
        to: Trim,
        is_approximate: bool,
        limit: usize,
        is_unread: &dyn Fn(StreamId) -> bool,
    ) -> usize {
        let Stream { log, groups, .. } = self;
        // Behind that id every entry is still to be read by a group.
        let Some(read_by_all) = groups.values().map(|group| group.last_id).min() else {
            return log.trim(to, is_approximate, limit);
        };
        let may_go = |id| !is_referenced(groups, id) && !is_unread(id);
        log.trim_some(to, is_approximate, limit, read_by_all, &may_go)
    }
}

type Groups = BTreeMap<Box<[u8]>, Group>;

fn is_referenced(groups: &Groups, id: StreamId) -> bool {
    groups.values().any(|group| group.last_id < id || group.pending(id).is_some())
}

fn acknowledge_everywhere(groups: &mut Groups, group_bytes: &mut usize, id: StreamId) -> bool {
    let mut is_any = false;
    for group in groups.values_mut() {
        let before = group.heap_bytes();
        is_any |= group.acknowledge(id);
        *group_bytes = *group_bytes + group.heap_bytes() - before;
    }
    is_any
}
