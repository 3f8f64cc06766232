//! What an index holds under its lock: the documents, and the lists that lead to them. Documents have ascending numbers, and one that
//! changes gets a new number. Lists only grow, so a query that has taken the [`Table`] finds its documents as they were.

use crate::index::dictionary::Dictionary;
use crate::index::document::{Entry, Labelled};
use crate::index::lookup::Lookup;
use crate::index::postings::List;
use crate::index::table::Table;
use crate::schema::{Kind, Schema};
use proto::Slot;
use smallvec::SmallVec;
use std::sync::Arc;

/// Labels of a field, and bytes of a value that gets one. A choice: enough for categories, and 3 MB at most for a field of identifiers.
const LABELS_MAX: usize = 16_384;
const LABEL_BYTES_MAX: usize = 128;

#[derive(Debug)]
pub struct Shelf {
    pub table: Arc<Table>,
    /// Numbers of living documents by key.
    keys: Lookup,
    /// The stop words have its first numbers.
    pub words: Dictionary,
    /// By the field's place among those of tags.
    pub tags: Vec<Dictionary>,
    /// By the field's number: documents without a value, and labels by their values.
    pub missing: Vec<List>,
    labels: Vec<Lookup>,
    /// Words and tags of documents, with those that have ended.
    pub postings: u64,
    /// Of `missing` and of labels.
    other_bytes: usize,
}

impl Shelf {
    pub fn new(schema: &Schema, seed: u64) -> Shelf {
        let mut words = Dictionary::new(seed);
        schema.stop_words.iter().for_each(|word| _ = words.add(word));
        let tags = schema.count(|kind| matches!(kind, Kind::Tag { .. }));
        Shelf {
            table: Arc::new(Table::new(
                schema.fields.len(),
                schema.count(|kind| matches!(kind, Kind::Vector(_))),
            )),
            keys: Lookup::new(seed),
            words,
            tags: (0..tags).map(|_| Dictionary::new(seed)).collect(),
            missing: schema.fields.iter().map(|_| List::default()).collect(),
            labels: schema.fields.iter().map(|_| Lookup::new(seed)).collect(),
            postings: 0,
            other_bytes: 0,
        }
    }

    pub fn list_bytes(&self) -> usize {
        self.words.bytes() + self.tags.iter().map(Dictionary::bytes).sum::<usize>() + self.other_bytes
    }
    pub fn record_bytes(&self) -> usize {
        self.table.bytes + self.keys.bytes()
    }
    pub fn bytes(&self) -> usize {
        self.list_bytes()
            + self.record_bytes()
            + self.table.unlinked.iter().map(|of| of.bytes()).sum::<usize>()
    }
    pub fn table_mut(&mut self) -> &mut Table {
        Arc::make_mut(&mut self.table)
    }

    /// The document that a key holds.
    pub fn document(&self, key: &[u8]) -> Option<u32> {
        self.keys.find(key, |document| self.table.key(document))
    }

    pub fn remove(&mut self, key: &[u8]) {
        if let Some(document) = self.document(key) {
            self.keys.remove(key, document);
            self.table_mut().end(document);
        }
    }

    /// Puts a document in, in the place of what its key held.
    pub fn insert(&mut self, slot: Slot, mut entry: Entry) {
        self.remove(&entry.record.key);
        let document = self.table.given;
        self.keys.insert(&entry.record.key, document);
        for (word, posting) in entry.words.postings() {
            self.words.push(word, document, posting);
            self.postings += 1;
        }
        for (field, tag) in &entry.tags {
            let tag = self.tags[*field].add(tag);
            self.tags[*field].push(tag, document, &[]);
            self.postings += 1;
        }
        entry.missing.iter().for_each(|field| self.other_bytes += self.missing[*field].push(document, &[]));
        let mut labels = SmallVec::<[(usize, u16); 8]>::new();
        for Labelled { field, value, is_sortable } in std::mem::take(&mut entry.labelled) {
            if let Some(label) = value.as_ref().and_then(|value| self.label(field, value)) {
                labels.push((field, label));
                continue;
            }
            self.table_mut().labels[field].is_partial = true;
            entry.extra.sortables.extend(value.filter(|_| is_sortable).map(|value| (field, value.into())));
        }
        self.table_mut().push(slot, entry, &labels);
    }

    fn label(&mut self, field: usize, value: &[u8]) -> Option<u16> {
        const BESIDE: usize = 56; // its reference, and its entry in the lookup
        let values = &self.table.labels[field].values;
        if let Some(label) = self.labels[field].find(value, |label| &values[label as usize - 1]) {
            return Some(label as u16);
        }
        let label = values.len() + 1;
        if label > LABELS_MAX || value.len() > LABEL_BYTES_MAX {
            return None;
        }
        Arc::make_mut(&mut self.table_mut().labels[field].values).push(value.into());
        self.labels[field].insert(value, label as u32);
        self.other_bytes += value.len() + BESIDE;
        Some(label as u16)
    }
}

/// What is large is freed in pieces, between which others have their turn.
impl Drop for Shelf {
    fn drop(&mut self) {
        if let Some(table) = Arc::get_mut(&mut self.table) {
            table.pages.drain(..).for_each(|page| storage::freed(page.columns.slots.len() as u32));
            table.unlinked.drain(..).for_each(|unlinked| unlinked.free());
        }
    }
}
