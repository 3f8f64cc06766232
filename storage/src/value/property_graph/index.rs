//! The indexes of a version. Each is of one kind, and for one property of one label.

use super::account::{Account, bytes_of};
use super::ordered::Ordered;
use super::range_index::RangeIndex;
use super::records::Entity;
use super::text_index::{TextIndex, TextOptions};
use super::vector_index::{VectorIndex, VectorOptions};
use std::ops::Range;
use std::sync::Arc;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum IndexKind {
    Range = 0,
    Text = 1,
    Vector = 2,
}

/// What an index is for. Indexes are listed in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Indexed {
    pub entity: Entity,
    pub label: u16,
    pub key: u16,
    pub kind: IndexKind,
}

#[derive(Clone, Debug)]
pub enum IndexOptions {
    Range,
    Text(Arc<TextOptions>),
    Vector(VectorOptions),
}

#[derive(Clone)]
pub struct Index {
    pub on: Indexed,
    content: Content,
    bytes: usize,
}

#[derive(Clone)]
enum Content {
    Range(RangeIndex),
    Text(TextIndex),
    Vector(Arc<VectorIndex>),
}

impl Index {
    #[inline]
    pub fn range(&self) -> Option<&RangeIndex> {
        if let Content::Range(index) = &self.content { Some(index) } else { None }
    }
    pub fn text(&self) -> Option<&TextIndex> {
        if let Content::Text(index) = &self.content { Some(index) } else { None }
    }
    pub fn vector(&self) -> Option<&VectorIndex> {
        if let Content::Vector(index) = &self.content { Some(index) } else { None }
    }
    pub fn options(&self) -> IndexOptions {
        match &self.content {
            Content::Range(_) => IndexOptions::Range,
            Content::Text(index) => IndexOptions::Text(index.options.clone()),
            Content::Vector(index) => IndexOptions::Vector(index.options),
        }
    }
    /// Values, postings or vectors.
    pub fn entries(&self) -> u64 {
        match &self.content {
            Content::Range(index) => index.len(),
            Content::Text(index) => index.entries.len(),
            Content::Vector(index) => index.count().into(),
        }
    }
    pub fn heap_bytes(&self) -> usize {
        self.bytes
    }
}

#[derive(Clone, Default)]
pub(super) struct Indexes {
    list: Option<Arc<[Index]>>,
    /// A bit for each [`IndexKind`] that it may have.
    pub kinds: u8,
    pub account: Account,
}

impl Indexes {
    #[inline]
    pub fn all(&self) -> &[Index] {
        self.list.as_deref().unwrap_or_default()
    }
    #[inline]
    pub fn search(&self, on: Indexed) -> Result<usize, usize> {
        self.all().binary_search_by_key(&on, |index| index.on)
    }
    #[inline]
    pub fn places(&self, entity: Entity, label: u16) -> Range<usize> {
        places_of(self.all(), (entity, label), |index| (index.on.entity, index.on.label))
    }

    /// Adds an empty index.
    pub fn add(&mut self, place: usize, on: Indexed, options: IndexOptions, is_loading: bool) {
        let (bytes, content) = match options {
            IndexOptions::Range => (0, Content::Range(RangeIndex::default())),
            IndexOptions::Text(options) => {
                (options.heap_bytes(), Content::Text(TextIndex { options, entries: Ordered::default() }))
            }
            IndexOptions::Vector(options) => {
                let index = Arc::new(VectorIndex::new(options, is_loading));
                (bytes_of(&index) + index.rows_bytes(), Content::Vector(index))
            }
        };
        self.kinds |= 1 << on.kind as u8;
        self.account.bytes += bytes;
        self.account.splice(&mut self.list, place, 0, Some(Index { on, content, bytes }));
    }
    pub fn remove(&mut self, place: usize) {
        let bytes = self.all()[place].bytes;
        self.account.bytes -= bytes;
        self.account.release(bytes);
        self.account.splice(&mut self.list, place, 1, None);
    }

    /// Adds or removes an entry of a range or text index.
    pub fn set_entry(&mut self, place: usize, entry: &[u8], is_added: bool) {
        self.change(place, |content, account| {
            let (Content::Range(RangeIndex(entries)) | Content::Text(TextIndex { entries, .. })) = content
            else {
                unreachable!("the caller knows its kind")
            };
            if is_added { entries.insert(entry, true, account) } else { entries.remove(entry, account) }
        });
    }
    pub fn change_vectors<R>(
        &mut self,
        place: usize,
        change: impl FnOnce(&mut VectorIndex, &mut Account) -> R,
    ) -> R {
        self.change(place, |content, account| {
            let Content::Vector(index) = content else { unreachable!("the caller knows its kind") };
            let (bytes, is_shared) = (index.rows_bytes(), Arc::strong_count(index) > 1);
            let index = account.own(index);
            if is_shared {
                index.shared_bytes = bytes;
            }
            let result = change(index, account);
            account.bytes = account.bytes - bytes + index.rows_bytes();
            result
        })
    }
    fn change<R>(&mut self, place: usize, change: impl FnOnce(&mut Content, &mut Account) -> R) -> R {
        let index = &mut self.account.own_slice(self.list.as_mut().expect("it has this place"))[place];
        let others = self.account.bytes - index.bytes;
        let result = change(&mut index.content, &mut self.account);
        index.bytes = self.account.bytes - others;
        result
    }
}

/// Where the items of one label stand in a list that is sorted by labels.
#[inline]
pub(super) fn places_of<T>(
    list: &[T],
    label: (Entity, u16),
    label_of: impl Fn(&T) -> (Entity, u16),
) -> Range<usize> {
    let start = list.partition_point(|item| label_of(item) < label);
    start..start + list[start..].iter().take_while(|item| label_of(item) == label).count()
}

#[cfg(test)]
impl Indexes {
    pub fn recount(&self) -> usize {
        let each = self.all().iter().map(|index| match &index.content {
            Content::Range(index) => index.0.recount(),
            Content::Text(index) => index.options.heap_bytes() + index.entries.recount(),
            Content::Vector(index) => bytes_of(index) + index.rows_bytes() + index.places.recount(),
        });
        self.list.as_ref().map_or(0, bytes_of) + each.sum::<usize>()
    }
}
