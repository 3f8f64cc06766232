//! Whether an index has a key as it stands.

use super::Index;
use crate::index::document::{Document, Entry};

/// How an index differs from a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mismatch {
    /// The key is a document that the index lacks.
    Missing,
    /// The index has other fields, or another time of expiry.
    Stale,
    /// The key is gone, or no document of the index.
    Extra,
}

impl Mismatch {
    pub fn name(self) -> &'static str {
        match self {
            Mismatch::Missing => "missing",
            Mismatch::Stale => "stale",
            Mismatch::Extra => "extra",
        }
    }
}

impl Index {
    /// Compares a key with what a filled index has of it. `document`: what the key holds for this index. Its slot is locked.
    pub fn mismatch(&self, key: &[u8], document: Option<&Document<'_>>) -> Option<Mismatch> {
        let generation = self.current();
        let shelf = generation.shelf();
        let indexed = shelf.document(key).map(|number| {
            let (page, place) = shelf.table.page(number);
            (shelf.table.digest(number), page.life.expire_ms(place))
        });
        drop(shelf);
        let Some(document) = document else { return indexed.map(|_| Mismatch::Extra) };
        let digest = document.digest(self.seed);
        match indexed {
            Some(indexed) => (indexed != (digest, document.expire_ms)).then_some(Mismatch::Stale),
            // It may be older than the index.
            None if generation.schema.skips_initial_scan => None,
            // A document that does not fit the schema stays out.
            None => Entry::of(&generation, document, digest).ok().map(|_| Mismatch::Missing),
        }
    }

    /// The keys of the living ones among `count` documents below the number `end`, and the lowest number among them. A walk goes down
    /// from `u32::MAX`, so it ends although writers add documents.
    pub fn keys_below(&self, end: u32, count: u32) -> (Vec<Vec<u8>>, u32) {
        let generation = self.current();
        let table = &generation.shelf().table;
        let end = end.min(table.given);
        let begin = end.saturating_sub(count);
        let living = (begin..end).filter(|number| table.is_living(*number));
        (living.map(|number| table.key(number).to_vec()).collect(), begin)
    }
}
