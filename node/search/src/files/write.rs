//! Indexes and dictionaries in the form that RediSearch loads.

use super::layout::*;
use crate::catalogue::Names;
use crate::index::Index;
use crate::schema::{Field, Kind, Schema};
use crate::value::vectors::VectorKind;
use storage::rdb::{ModuleData, ModuleItem};

/// Nothing where there is nothing, so that any server loads the file.
pub fn all(names: &Names) -> Vec<ModuleData> {
    let (mut indexes, mut dictionaries) = (Items::default(), Items::default());
    indexes.numbers([BEFORE_KEYS]).list(names.indexes.values(), |items, index| {
        let aliases = names.aliases.iter().filter(|(_, of)| **of == index.name);
        items.index(index).texts(aliases.map(|(alias, _)| alias))
    });
    dictionaries.numbers([AFTER_KEYS]).list(&names.dictionaries, |items, (name, words)| {
        items.text(name).list(words, |items, word| items.text(word).add(ModuleItem::Double(1.0)))
    });
    let all = [(ModuleData::INDEXES, version::WRITTEN, indexes), (ModuleData::DICTIONARIES, 1, dictionaries)];
    let all = all.into_iter().map(|(name, version, Items(items))| ModuleData { name, version, items });
    all.filter(|data| data.items[1] != ModuleItem::Number(0)).collect()
}

#[derive(Default)]
struct Items(Vec<ModuleItem>);

impl Items {
    fn add(&mut self, item: ModuleItem) -> &mut Items {
        self.0.push(item);
        self
    }
    fn numbers<const N: usize>(&mut self, numbers: [u64; N]) -> &mut Items {
        numbers.into_iter().map(ModuleItem::Number).fold(self, Items::add)
    }
    fn text(&mut self, text: &[u8]) -> &mut Items {
        self.add(ModuleItem::Bytes([text, b"\0"].concat()))
    }
    /// A count, and so many. What is optional is a list of none or one.
    fn list<T>(
        &mut self,
        all: impl IntoIterator<Item = T>,
        write: impl FnMut(&mut Items, T) -> &mut Items,
    ) -> &mut Items {
        let all: Vec<T> = all.into_iter().collect();
        self.numbers([all.len() as u64]);
        all.into_iter().fold(self, write)
    }
    fn texts<'a>(&mut self, all: impl IntoIterator<Item = &'a Vec<u8>>) -> &mut Items {
        self.list(all, |items, text| items.text(text))
    }

    fn index(&mut self, index: &Index) -> &mut Items {
        let (schema, synonyms, mut sortables) = (index.schema(), index.synonyms(), 0..);
        self.text(&index.name).numbers([index_flags(&schema, !synonyms.is_empty())]);
        self.list(&schema.fields, |items, field| {
            items.field(
                field,
                schema.is_json,
                field.is_sortable.then(|| sortables.next()).flatten().unwrap_or(u64::MAX),
            )
        });
        self.text(if schema.is_json { b"JSON" } else { b"HASH" }).texts(&schema.prefixes);
        self.texts(schema.filter.iter().map(|(text, _)| text));
        self.texts(&schema.language_field).texts(&schema.score_field).texts(&schema.payload_field);
        self.add(ModuleItem::Double(schema.score)).numbers([number_of(LANGUAGES, schema.language.name())]);
        if schema.has_own_stop_words {
            self.list(&schema.stop_words, |items, word| items.add(ModuleItem::Bytes(word.clone())));
        }
        if !synonyms.is_empty() {
            self.list(&*synonyms, |items, (word, groups)| items.text(word).texts(groups));
        }
        self.numbers([schema.temporary_s.unwrap_or(0).saturating_mul(1000)])
    }

    fn field(&mut self, of: &Field, is_json: bool, sort_place: u64) -> &mut Items {
        let flags = flags(&[
            (field::SORTABLE, of.is_sortable),
            (field::NO_STEM, matches!(of.kind, Kind::Text { is_stemmed: false, .. })),
            (field::NO_INDEX, !of.is_indexed),
            (field::PHONETIC, of.is_phonetic),
            (field::UNNORMALISED, of.is_unnormalised),
            (field::SUFFIXES, of.has_suffixes),
            (field::EMPTY, of.indexes_empty),
            (field::MISSING, of.indexes_missing),
        ]);
        self.text(&of.name).texts((of.path != of.name).then_some(&of.path));
        self.numbers([1 << number_of(KINDS, of.kind.name()), flags, sort_place]);
        match &of.kind {
            Kind::Text { weight, .. } => self.numbers([of.place as u64]).add(ModuleItem::Double(*weight)),
            Kind::Tag { separator, is_case_sensitive } => {
                self.numbers([TAG_USUAL | if *is_case_sensitive { TAG_CASE_SENSITIVE } else { 0 }]);
                self.add(ModuleItem::Bytes(vec![separator.unwrap_or(0)]))
            }
            Kind::Vector(kind) => self.vector(kind, is_json && of.has_several()),
            Kind::Shape { is_flat } => self.numbers([u64::from(!is_flat)]),
            Kind::Numeric | Kind::Geo => self,
        }
    }

    fn vector(&mut self, kind: &VectorKind, has_several: bool) -> &mut Items {
        /// RediSearch's default for capacities, blocks and batches of vectors.
        const BLOCK: u64 = 1024;
        let (element, metric) =
            (number_of(ELEMENTS, kind.element.name()), number_of(METRICS, kind.metric.name()));
        let common = [element, kind.dimensions as u64, metric, has_several.into(), BLOCK];
        let graph = [kind.links(), kind.effort_to_link(), kind.effort()].map(|number| number as u64);
        self.numbers([kind.blob_bytes() as u64]);
        match kind.has_graph() {
            true => self.numbers([algorithm::TIERED, algorithm::HNSW, BLOCK]).numbers(common).numbers(graph),
            false => self.numbers([algorithm::FLAT]).numbers(common).numbers([BLOCK]),
        }
    }
}

fn index_flags(schema: &Schema, has_synonyms: bool) -> u64 {
    /// Text fields of an index that is not wide.
    const NARROW: usize = 32;
    let any = |is: fn(&Field) -> bool| schema.fields.iter().any(is);
    let texts = schema.count(|kind| matches!(kind, Kind::Text { .. }));
    flags(&[
        (index::OFFSETS, schema.has_offsets),
        (index::FIELD_SETS, schema.has_field_sets),
        (index::STOP_WORDS, schema.has_own_stop_words),
        (index::FREQUENCIES, schema.has_frequencies),
        (index::HIGHLIGHTING, schema.has_highlighting),
        (index::WIDE, schema.has_field_sets && (texts > NARROW || schema.options.contains(&"MAXTEXTFIELDS"))),
        (index::SYNONYMS, has_synonyms),
        (index::TEMPORARY, schema.temporary_s.is_some()),
        (index::PHONETIC, any(|field| field.is_phonetic)),
        (index::RENAMED, any(|field| field.path != field.name)),
        (index::VECTORS, any(|field| matches!(field.kind, Kind::Vector(_)))),
        (index::SUFFIXES, any(|field| field.has_suffixes && matches!(field.kind, Kind::Text { .. }))),
        (index::SHAPES, any(|field| matches!(field.kind, Kind::Shape { .. }))),
    ])
}

fn flags(all: &[(u64, bool)]) -> u64 {
    all.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).sum()
}
