//! Whether an index holds exactly the keys that it should. One walk over the keys finds those that it lacks or has in an old state, and
//! one over its documents finds those whose key is gone.
//!
//! Invariant: a key is compared under its slot's lock. Writers update indexes under that lock, so they cause no mismatch.

use super::reader::{CHANGED, Cursor, Reader, next_occupied};
use crate::env::Env;
use engine::Error;
use engine::keys::index_check::mismatch;
use engine::keys::indexing::DB;
use proto::{Slot, SlotRange};
use search::index::{Index, Mismatch};
use std::sync::Arc;
use storage::{Fetched, Kind};

/// In the place of a cursor's database: the walk over documents, whose number is in the place of the segment.
const DOCUMENTS: u16 = DB + 1;
/// Documents whose keys are taken under one hold of the index's lock. Choice: some microseconds.
const DOCUMENTS_AT_ONCE: u32 = 256;

/// Keys, and how the index differs from each.
pub type Mismatches = Vec<(Vec<u8>, Mismatch)>;

impl<E: Env> Reader<'_, E> {
    /// Checks the next keys of an index. Returns where to go on as well; `None`: these were the last.
    pub fn check_index(
        &mut self,
        name: &[u8],
        mut at: Cursor,
    ) -> Result<(Option<Cursor>, Mismatches), Error> {
        let mut found = Vec::new();
        loop {
            let (keys, next) = self.next_keys(name, at)?;
            for key in keys {
                let mismatch =
                    self.again_if_changed(|reader| reader.check_key(name, &key, at.db >= DOCUMENTS))?;
                found.extend(mismatch.map(|mismatch| (key, mismatch)));
            }
            match next {
                Some(next) if !self.is_time_up() => at = next,
                next => return Ok((next, found)),
            }
        }
    }

    fn next_keys(&mut self, name: &[u8], at: Cursor) -> Result<(Vec<Vec<u8>>, Option<Cursor>), Error> {
        let index = filled(&self.shared.engine.search, name)?;
        let of_documents = |end: u32| Cursor { db: DOCUMENTS, slot: 0, segment: end.into() };
        if at.db >= DOCUMENTS {
            // If the index is renewed meanwhile, its documents have other numbers. They all come from keys that were just read.
            let (keys, end) = index.keys_below(at.segment as u32, DOCUMENTS_AT_ONCE);
            return Ok((keys, (end > 0).then(|| of_documents(end))));
        }
        let all =
            SlotRange { first: Slot::default(), last: Slot::all().next_back().expect("there are slots") };
        let next = next_occupied(&self.shared.engine.keyspace, all, at).filter(|(_, at)| at.db == DB);
        let Some((slot, at)) = next else { return Ok((Vec::new(), Some(of_documents(u32::MAX)))) };
        let (schema, mut keys) = (index.schema(), Vec::new());
        let segment = self.locked(slot, |guard| {
            Ok(guard.db(DB).scan(at.segment, &mut |entry| {
                keys.extend(schema.covers(entry.key()).then(|| entry.key().to_vec()));
            }))
        })?;
        Ok((keys, Some(at.behind(segment))))
    }

    /// `is_second_walk`: a key that is there was compared by the first one.
    fn check_key(
        &mut self,
        name: &[u8],
        key: &[u8],
        is_second_walk: bool,
    ) -> Result<Option<Mismatch>, Error> {
        let shared = self.shared;
        let hash = shared.engine.keyspace.hash(key);
        // The inner `Err`: a hash that is to be read from flash first.
        let look = |reader: &mut Self, mut fetched: Option<Fetched>| {
            reader.locked(Slot::of_key(key), |guard| {
                // Under the global lock the index is neither dropped nor emptied.
                let index = filled(&shared.engine.search, name)?;
                let mut entry = guard.db(DB).get(key, hash);
                if is_second_walk && entry.is_some() {
                    return Ok(Ok(None));
                }
                if let Some(cold) = entry.filter(|entry| entry.kind() == Kind::Hash)
                    && let Some(wanted) = cold.wanted(DB, None)
                {
                    match fetched.as_mut().filter(|value| value.place() == wanted.place()) {
                        Some(value) => entry = Some(value.beside(cold)),
                        None => return Ok(Err(wanted)),
                    }
                }
                Ok(Ok(mismatch(&index, key, entry, shared.env.now().wall.0)))
            })
        };
        look(self, None)?.or_else(|wanted| {
            let fetched = self.fetch(&wanted)?;
            look(self, Some(fetched))?.map_err(|_| CHANGED)
        })
    }
}

/// The index of this name, if it has taken in all keys.
fn filled(catalogue: &search::Catalogue, name: &[u8]) -> Result<Arc<Index>, Error> {
    let index = catalogue.all().iter().find(|index| index.name == name).cloned();
    let index = index.ok_or(Error::text("TRYAGAIN There is no such index"))?;
    if index.current().is_filled() {
        Ok(index)
    } else {
        Err(Error::text("TRYAGAIN The index is being filled"))
    }
}
