//! The bytes of changes, as GRAPH.APPLY and files have them. A change is one byte of [`op`] and its parts.
//! Numbers are varints, and strings follow their length.

use super::constraint::Constraint;
use super::index::{IndexKind, IndexOptions, Indexed};
use super::leaf::KeyBytes;
use super::records::{Entity, Head, Record};
use super::stored::{DEPTH_MAX, Reader, Stored, put_counted, tag};
use super::text_index::TextOptions;
use super::vector_index::VectorOptions;
use crate::value::varint::put_varint;
use std::sync::Arc;

pub(super) mod op {
    /// The table (labels, types, keys) and the name, which gets the next number.
    pub const NAME: u8 = 1;
    /// The id, then as one string the head and the properties that change. It makes an entity that is missing.
    pub const PUT_NODE: u8 = 2;
    pub const PUT_EDGE: u8 = 3;
    /// The id. A node must have no edges.
    pub const REMOVE_NODE: u8 = 4;
    pub const REMOVE_EDGE: u8 = 5;
    /// From here to [`END_VECTORS`] the index comes first: entity, label, key, kind. Here its options follow.
    pub const ADD_INDEX: u8 = 6;
    pub const DROP_INDEX: u8 = 7;
    /// A string of entries. Each is how many bytes it has of the one before (u8), and the rest as a string.
    pub const ADD_POSTINGS: u8 = 8;
    pub const REMOVE_POSTINGS: u8 = 9;
    /// As [`ADD_INDEX`], but the links of each vector follow in a change of their own.
    pub const BEGIN_VECTORS: u8 = 10;
    pub const VECTOR_ROW: u8 = 11;
    /// How many vectors were ever added.
    pub const END_VECTORS: u8 = 12;
    /// Entity, label, whether it is unique, whether it has failed, the number of keys, the keys.
    pub const ADD_CONSTRAINT: u8 = 13;
    pub const DROP_CONSTRAINT: u8 = 14;
    /// The serial of the version that these changes make.
    pub const SERIAL: u8 = 15;
}

pub(super) fn put_numbers(out: &mut Vec<u8>, op: u8, numbers: &[u64]) {
    out.push(op);
    numbers.iter().for_each(|&number| put_varint(out, number));
}

pub(super) fn put_name(out: &mut Vec<u8>, table: usize, name: &str) {
    put_numbers(out, op::NAME, &[table as u64]);
    put_counted(out, name.as_bytes());
}

/// Writes what makes `new` of `old`, or nothing if they are equal. `body` is scratch space.
pub(super) fn put_record(
    out: &mut Vec<u8>,
    entity: Entity,
    id: u32,
    old: Option<Record<'_>>,
    new: Record<'_>,
    body: &mut Vec<u8>,
) {
    let put_removal = |body: &mut Vec<u8>, key: u16| {
        put_varint(body, key.into());
        body.push(tag::NONE);
    };
    body.clear();
    body.extend_from_slice(new.head.bytes);
    let mut before = old.into_iter().flat_map(Record::raw_properties).peekable();
    for (key, is_large, bytes) in new.raw_properties() {
        while let Some((gone, ..)) = before.next_if(|own| own.0 < key) {
            put_removal(body, gone);
        }
        let is_alike = before.next_if(|own| own.0 == key).is_some_and(|own| own.2 == bytes);
        if is_large && let Some(value) = new.large(key) {
            if !is_alike || old.and_then(|old| old.large(key)) != Some(value) {
                put_varint(body, key.into());
                value.write(body);
            }
        } else if !is_alike {
            body.extend_from_slice(bytes);
        }
    }
    before.for_each(|(gone, ..)| put_removal(body, gone));
    if old.is_none_or(|old| old.head.bytes != &body[..]) {
        put_numbers(out, op::PUT_NODE + entity as u8, &[id.into()]);
        put_counted(out, body);
    }
}

pub(super) fn put_indexed(out: &mut Vec<u8>, op: u8, on: Indexed) {
    put_numbers(out, op, &[on.entity as u64, on.label.into(), on.key.into(), on.kind as u64]);
}

pub(super) fn put_index(out: &mut Vec<u8>, op: u8, on: Indexed, options: &IndexOptions) {
    put_indexed(out, op, on);
    match options {
        IndexOptions::Range => {}
        IndexOptions::Text(options) => {
            put_counted(out, options.language.as_bytes());
            out.extend_from_slice(&options.weight.to_le_bytes());
            out.extend([options.is_stemmed, options.is_phonetic].map(u8::from));
            put_varint(out, options.stop_words.len() as u64);
            options.stop_words.iter().for_each(|word| put_counted(out, word));
        }
        IndexOptions::Vector(own) => {
            for number in [own.dimension, own.is_cosine.into(), own.m, own.ef_construction, own.ef_runtime] {
                put_varint(out, number.into());
            }
        }
    }
}

pub(super) fn put_postings(
    out: &mut Vec<u8>,
    op: u8,
    on: Indexed,
    entries: &mut dyn Iterator<Item = KeyBytes>,
) {
    let (mut body, mut last) = (Vec::with_capacity(256), KeyBytes::new());
    for entry in entries {
        let shared = last.iter().zip(&entry).take_while(|(a, b)| a == b).count();
        body.push(shared as u8);
        put_counted(&mut body, &entry[shared..]);
        last = entry;
    }
    put_indexed(out, op, on);
    put_counted(out, &body);
}

pub(super) fn put_constraint(out: &mut Vec<u8>, op: u8, own: &Constraint) {
    put_numbers(
        out,
        op,
        &[
            own.entity as u64,
            own.label.into(),
            own.is_unique.into(),
            own.has_failed.into(),
            own.keys.len() as u64,
        ],
    );
    own.keys.iter().for_each(|&key| put_varint(out, key.into()));
}

impl<'a> Reader<'a> {
    fn entity(&mut self) -> Option<Entity> {
        self.flag().map(|is_edge| Entity::ALL[usize::from(is_edge)])
    }

    /// What [`put_record`] wrote.
    pub fn record(
        &mut self,
        entity: Entity,
        changes: &mut Vec<(u16, Option<Stored<'a>>)>,
    ) -> Option<(u32, Head<'a>)> {
        let (id, mut body) = (self.number()?, Reader(self.counted()?));
        let head = Head::read(entity, &mut body)?;
        changes.clear();
        while !body.0.is_empty() {
            let key = body.number().filter(|&key| changes.last().is_none_or(|last| last.0 < key))?;
            changes.push(match body.byte()? {
                tag::NONE => (key, None),
                tag => (key, Some(body.content(tag).filter(|value| value.is_valid(DEPTH_MAX))?)),
            });
        }
        Some((id, head))
    }

    pub fn indexed(&mut self) -> Option<Indexed> {
        let (entity, label, key) = (self.entity()?, self.number()?, self.number()?);
        let kind = *[IndexKind::Range, IndexKind::Text, IndexKind::Vector].get(self.number::<usize>()?)?;
        Some(Indexed { entity, label, key, kind })
    }

    pub fn index_options(&mut self, kind: IndexKind) -> Option<IndexOptions> {
        match kind {
            IndexKind::Range => Some(IndexOptions::Range),
            IndexKind::Text => {
                let (language, weight) = (self.text()?.to_owned(), f64::from_le_bytes(self.array()?));
                let (is_stemmed, is_phonetic) = (self.flag()?, self.flag()?);
                let words = (0..self.number::<u16>()?).map(|_| self.counted().map(<[u8]>::to_vec));
                let stop_words = words.collect::<Option<_>>()?;
                let options = TextOptions { language, stop_words, weight, is_stemmed, is_phonetic };
                weight.is_finite().then(|| IndexOptions::Text(Arc::new(options)))
            }
            IndexKind::Vector => {
                let (dimension, is_cosine, m) = (self.number()?, self.flag()?, self.number()?);
                let (ef_construction, ef_runtime) = (self.number()?, self.number()?);
                let options = VectorOptions { dimension, is_cosine, m, ef_construction, ef_runtime };
                options.is_valid().then_some(IndexOptions::Vector(options))
            }
        }
    }

    /// Makes the next entry of [`put_postings`] of the one before.
    pub fn posting(&mut self, entry: &mut KeyBytes) -> Option<()> {
        entry.truncate(self.byte()?.into());
        entry.try_extend_from_slice(self.counted()?).ok().filter(|()| super::text_index::is_entry(entry))
    }

    pub fn constraint(&mut self) -> Option<Constraint> {
        let (entity, label, is_unique, has_failed) =
            (self.entity()?, self.number()?, self.flag()?, self.flag()?);
        let count = self.number().filter(|count| (1..=Constraint::KEYS_MAX).contains(count))?;
        let keys: Box<[u16]> = (0..count).map(|_| self.number()).collect::<Option<_>>()?;
        keys.is_sorted_by(|a, b| a < b).then_some(Constraint { entity, label, is_unique, keys, has_failed })
    }
}
