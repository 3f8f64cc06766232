//! The records of nodes or edges. A record is a head, then for each property its key (varint) and value, by keys.
//! A node's head is the number of its labels (varint) and each of them (u16), ascending. An edge's is from, to (u32) and type (u16).
//!
//! Vectors, long values and records that are too long for a run are allocations of their own. No copy of a page copies them.

use super::account::{Account, allocated};
use super::runs::{PAGE_IDS, RUN_BYTES_MAX, Runs, run_in};
use super::stored::{
    CONTENT_BYTES, Reader, SHORT_LIST_MAX, SHORT_TEXT_MAX, Stored, StoredList, tag, unpack_vector,
};
use super::tree::Tree;
use crate::value::cpu_prefetch::prefetch_bytes;
use crate::value::free_in_steps;
use crate::value::varint::put_varint;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// The label of an edge is its type.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Entity {
    Node = 0,
    Edge = 1,
}

impl Entity {
    pub const ALL: [Entity; 2] = [Entity::Node, Entity::Edge];
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ends {
    pub from: u32,
    pub to: u32,
    pub label: u16,
}

impl Ends {
    #[inline(always)]
    pub(super) fn of(head: &[u8]) -> Option<Ends> {
        let mut head = Reader(head);
        let (from, to) = (u32::from_le_bytes(head.array()?), u32::from_le_bytes(head.array()?));
        Some(Ends { from, to, label: u16::from_le_bytes(head.array()?) })
    }
}

/// The head of a record.
#[derive(Clone, Copy, Default)]
pub(super) struct Head<'a> {
    pub bytes: &'a [u8],
    labels_at: u8,
}

impl<'a> Head<'a> {
    #[inline(always)]
    pub fn read(entity: Entity, reader: &mut Reader<'a>) -> Option<Head<'a>> {
        let (labels_at, count) = match entity {
            Entity::Edge => (8, 1),
            Entity::Node => {
                let mut labels = *reader;
                let count: u16 = labels.number()?;
                (reader.0.len() - labels.0.len(), usize::from(count))
            }
        };
        Some(Head { bytes: reader.take(labels_at + 2 * count)?, labels_at: labels_at as u8 })
    }
    #[inline]
    pub fn labels(self) -> impl ExactSizeIterator<Item = u16> + Clone + use<'a> {
        self.bytes[self.labels_at.into()..].as_chunks().0.iter().map(|&label| u16::from_le_bytes(label))
    }
}

/// The labels and properties of a node or an edge.
#[derive(Clone, Copy)]
pub struct Record<'a> {
    pub(super) head: Head<'a>,
    properties: &'a [u8],
    beside: &'a Beside,
    id: u32,
}

impl<'a> Record<'a> {
    #[inline(always)]
    fn of(entity: Entity, id: u32, bytes: &'a [u8], beside: &'a Beside) -> Option<Record<'a>> {
        let mut reader = Reader(bytes);
        Some(Record { head: Head::read(entity, &mut reader)?, properties: reader.0, beside, id })
    }
    /// Ascending. Of an edge: its type.
    #[inline]
    pub fn labels(self) -> impl ExactSizeIterator<Item = u16> + Clone + use<'a> {
        self.head.labels()
    }
    #[inline(always)]
    pub fn get(self, key: u16) -> Option<Stored<'a>> {
        let mut reader = Reader(self.properties);
        loop {
            let (own, tag): (u16, u8) = (reader.number()?, reader.byte()?);
            if own >= key {
                return if own == key { self.value(key, tag, &mut reader) } else { None };
            }
            reader.take(CONTENT_BYTES[usize::from(tag)].into())?;
        }
    }
    /// By their keys.
    #[inline]
    pub fn properties(self) -> impl Iterator<Item = (u16, Stored<'a>)> + Clone + use<'a> {
        let mut reader = Reader(self.properties);
        std::iter::from_fn(move || {
            let (key, tag) = (reader.number()?, reader.byte()?);
            Some((key, self.value(key, tag, &mut reader)?))
        })
    }
    /// Without long values. The time of [`Record::get`] grows with it.
    #[inline(always)]
    pub fn bytes(self) -> usize {
        self.head.bytes.len() + self.properties.len()
    }

    #[inline(always)]
    fn value(self, key: u16, tag: u8, reader: &mut Reader<'a>) -> Option<Stored<'a>> {
        if tag == tag::NONE { self.beside.get(self.id, key).map(Large::stored) } else { reader.content(tag) }
    }
    /// Each property's key, whether its value is beside the page, and its bytes in the record.
    pub(super) fn raw_properties(self) -> impl Iterator<Item = (u16, bool, &'a [u8])> {
        let mut reader = Reader(self.properties);
        std::iter::from_fn(move || {
            let mut content = reader;
            let (key, tag) = (content.number()?, content.byte()?);
            let len = reader.0.len() - content.0.len() + usize::from(CONTENT_BYTES[usize::from(tag)]);
            Some((key, tag == tag::NONE, reader.take(len)?))
        })
    }
    /// The value of a property that is beside the page.
    pub(super) fn large(self, key: u16) -> Option<Stored<'a>> {
        self.beside.get(self.id, key).map(Large::stored)
    }
}

/// The run of a record that is beside its page, under the key [`WHOLE`]. No record looks like it.
const ELSEWHERE: &[u8] = &[0xFF];
const WHOLE: u16 = u16::MAX;

#[derive(Clone, Default)]
pub(super) struct Records {
    pub runs: Runs,
    beside: Beside,
}

impl Records {
    #[inline(always)]
    pub fn bytes(&self, id: u32) -> &[u8] {
        let run = self.runs.get(id);
        if run == ELSEWHERE { self.long_bytes(id) } else { run }
    }
    #[cold]
    fn long_bytes(&self, id: u32) -> &[u8] {
        let Some(Large::List(bytes)) = self.beside.get(id, WHOLE) else { unreachable!("its run says so") };
        bytes
    }
    #[inline(always)]
    pub fn get(&self, entity: Entity, id: u32) -> Option<Record<'_>> {
        Record::of(entity, id, self.bytes(id), &self.beside)
    }

    /// As [`Records::get`], for ids that ascend. It keeps its page, and asks the CPU for a later one.
    #[inline]
    pub fn in_order<'a>(&'a self, entity: Entity) -> impl FnMut(u32) -> Option<Record<'a>> {
        let (mut number, mut page) = (u32::MAX, &[][..]);
        #[inline(always)]
        move |id| {
            if id / PAGE_IDS != number {
                (number, page) = (id / PAGE_IDS, self.runs.page(id));
                prefetch_bytes(self.runs.page(id.wrapping_add(2 * PAGE_IDS)));
            }
            let run = run_in(page, id);
            Record::of(entity, id, if run == ELSEWHERE { self.long_bytes(id) } else { run }, &self.beside)
        }
    }

    /// Makes or changes a record. `changes` are by their keys, and `None` removes. `out` is scratch space.
    pub fn put(
        &mut self,
        entity: Entity,
        id: u32,
        head: &[u8],
        changes: &[(u16, Option<Stored<'_>>)],
        out: &mut Vec<u8>,
        account: &mut Account,
    ) {
        let mut large = Vec::new();
        out.clear();
        out.extend_from_slice(head);
        let blank = Record { head: Head::default(), properties: &[], beside: &self.beside, id };
        let record = self.get(entity, id).unwrap_or(blank);
        let mut old = record.raw_properties().peekable();
        for &(key, value) in changes {
            while let Some((.., kept)) = old.next_if(|own| own.0 < key) {
                out.extend_from_slice(kept);
            }
            let was_large = old.next_if(|own| own.0 == key).is_some_and(|own| own.1);
            let new_large = value.and_then(Large::of);
            if let Some(value) = value {
                put_varint(out, key.into());
                if new_large.is_some() { out.push(tag::NONE) } else { value.write(out) }
            }
            if was_large || new_large.is_some() {
                large.push((key, new_large));
            }
        }
        old.for_each(|(.., kept)| out.extend_from_slice(kept));
        let is_long = out.len() > RUN_BYTES_MAX;
        if is_long || record.bytes() > RUN_BYTES_MAX {
            large.push((WHOLE, is_long.then(|| Large::List(out[..].into()))));
        }
        self.beside.set(id, large, account);
        self.runs.set(id, if is_long { ELSEWHERE } else { out }, account);
    }

    /// The bytes of a record's large values that it does not have in `older`.
    pub fn large_bytes_beyond(&self, older: &Records, id: u32) -> usize {
        let is_new =
            |own: &&Placed| older.beside.get(id, own.key).map(Large::stored) != Some(own.value.stored());
        self.beside.of(id).iter().filter(is_new).map(|own| own.value.stored().bytes()).sum()
    }

    pub fn remove(&mut self, id: u32, account: &mut Account) {
        let gone = self.beside.of(id).iter().map(|own| (own.key, None)).collect();
        self.beside.set(id, gone, account);
        self.runs.set(id, &[], account);
    }
}

/// The large values of each page's records, by id and key.
#[derive(Clone, Default)]
struct Beside(Tree<Arc<Vec<Placed>>>);

#[derive(Clone)]
struct Placed {
    id: u32,
    key: u16,
    value: Large,
}

#[derive(Clone)]
enum Large {
    Text(Arc<[u8]>),
    List(Arc<[u8]>),
    Vector(Arc<[f32]>),
}

impl Beside {
    fn get(&self, id: u32, key: u16) -> Option<&Large> {
        let page = self.0.get(id / PAGE_IDS)?;
        // Where it is if each record has one.
        let guess = page.get((id % PAGE_IDS) as usize).filter(|own| (own.id, own.key) == (id, key));
        let search = || page.get(page.binary_search_by_key(&(id, key), |own| (own.id, own.key)).ok()?);
        guess.or_else(search).map(|own| &own.value)
    }
    fn of(&self, id: u32) -> &[Placed] {
        self.0.get(id / PAGE_IDS).map_or(&[], |page| &page[places(page, id)])
    }

    /// `changes` are by their keys.
    fn set(&mut self, id: u32, mut changes: Vec<(u16, Option<Large>)>, account: &mut Account) {
        if changes.is_empty() {
            return;
        }
        let list_bytes =
            |list: &Vec<Placed>| if list.is_empty() { 0 } else { allocated(size_of_val(&list[..])) };
        self.0.change(id / PAGE_IDS, account, &mut |page, account| {
            let shared = page.get_or_insert_with(|| account.add(Arc::default()));
            account.release_if_shared(shared, list_bytes(shared));
            account.bytes -= list_bytes(shared);
            let list = account.own(shared);
            let mut old = std::mem::replace(list, Vec::with_capacity(list.len() + changes.len()))
                .into_iter()
                .peekable();
            for (key, value) in changes.drain(..) {
                list.extend(std::iter::from_fn(|| old.next_if(|own| (own.id, own.key) < (id, key))));
                match old.next_if(|own| (own.id, own.key) == (id, key)).as_ref().map(|own| &own.value) {
                    Some(Large::Text(bytes) | Large::List(bytes)) => account.remove(bytes),
                    Some(Large::Vector(vector)) => account.remove(vector),
                    None => {}
                }
                list.extend(value.map(|value| Placed { id, key, value: value.counted(account) }));
            }
            list.extend(old);
            list.shrink_to_fit();
            account.bytes += list_bytes(list);
            if let Some(empty) = page.take_if(|list| list.is_empty()) {
                account.remove(&empty);
            }
        });
    }
}

fn places(page: &[Placed], id: u32) -> Range<usize> {
    page.partition_point(|own| own.id < id)..page.partition_point(|own| own.id <= id)
}

impl Drop for Placed {
    fn drop(&mut self) {
        free_in_steps::freed(1);
    }
}

impl Large {
    fn of(value: Stored<'_>) -> Option<Large> {
        match value {
            Stored::Text(text) if text.len() > SHORT_TEXT_MAX => Some(Large::Text(text.into())),
            Stored::List(list) if list.0.len() > SHORT_LIST_MAX => Some(Large::List(list.0.into())),
            Stored::Vector(vector) => Some(Large::Vector(vector.clone())),
            Stored::PackedVector(packed) => Some(Large::Vector(unpack_vector(packed))),
            _ => None,
        }
    }
    #[inline]
    fn stored(&self) -> Stored<'_> {
        match self {
            Large::Text(text) => Stored::Text(text),
            Large::List(list) => Stored::List(StoredList(list)),
            Large::Vector(vector) => Stored::Vector(vector),
        }
    }
    fn counted(self, account: &mut Account) -> Large {
        match self {
            Large::Text(text) => Large::Text(account.add(text)),
            Large::List(list) => Large::List(account.add(list)),
            Large::Vector(vector) => Large::Vector(account.add(vector)),
        }
    }
}

/// What a query has deleted, as it was then.
#[derive(Default)]
pub struct Removed {
    bytes: Vec<u8>,
    places: BTreeMap<(Entity, u32), Range<usize>>,
    beside: [Beside; 2],
    large_values: usize,
}

impl Removed {
    pub fn record(&self, entity: Entity, id: u32) -> Option<Record<'_>> {
        Record::of(
            entity,
            id,
            &self.bytes[self.places.get(&(entity, id))?.clone()],
            &self.beside[entity as usize],
        )
    }
    pub fn ends(&self, edge: u32) -> Option<Ends> {
        Ends::of(self.record(Entity::Edge, edge)?.head.bytes)
    }
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    pub(super) fn add(&mut self, entity: Entity, id: u32, from: &Records) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(from.bytes(id));
        self.places.insert((entity, id), start..self.bytes.len());
        let large: Vec<_> = from.beside.of(id).iter().map(|own| (own.key, Some(own.value.clone()))).collect();
        self.large_values += large.len();
        // The values are shared, and this account is not kept.
        self.beside[entity as usize].set(id, large, &mut Account { bytes: usize::MAX / 2, released: 0 });
    }
    /// About, and without the large values themselves.
    pub(super) fn heap_bytes(&self) -> usize {
        self.bytes.len() + 48 * (self.places.len() + self.large_values)
    }
}

#[cfg(test)]
impl Records {
    pub fn recount(&self) -> usize {
        use super::account::bytes_of;
        let beside = self.beside.0.recount(|page| {
            let values = page.iter().map(|own| match &own.value {
                Large::Text(bytes) | Large::List(bytes) => bytes_of(bytes),
                Large::Vector(vector) => bytes_of(vector),
            });
            bytes_of(page) + allocated(size_of::<Placed>() * page.capacity()) + values.sum::<usize>()
        });
        self.runs.recount() + beside
    }
}
