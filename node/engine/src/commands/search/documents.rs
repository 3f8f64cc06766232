//! Documents as a search reads them: one slot at a time, and no other lock. Here a search also learns that its time is over, or that
//! it takes too long for a worker.

use super::{error, prefetch};
use crate::Error;
use crate::keys::Keys;
use crate::keys::indexing::{Content, document, with_entry};
use crate::text::json_path::Path;
use proto::{Mono, Slot};
use search::Index;
use search::document::Record;
use search::options::{Documents, Judge, Pairs, Read, Stored, Wanted};
use search::parts::Round;
use search::schema::{Field, Kind, Schema};
use search::value::Value;
use search::work::TIMED_OUT;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use storage::meter::{BYTES_MAX, SHARE_IS_FULL};
use storage::value::json::{Item, Json};
use storage::{Entry, Hash};

/// What a slice of a search counts for [`crate::keys::SizeLimit`]: a worker does eight, which is 400 microseconds.
const SLICE_ELEMENTS: usize = 512;
/// A larger hash is not read while the slots of other keys are locked.
const SMALL_BYTES: usize = 16 << 10;

pub struct KeyDocuments<'k, 'g> {
    keys: &'k mut Keys<'g>,
    index: Arc<Index>,
    schema: Arc<Schema>,
    /// When it began, and how long it may take.
    timeout: Option<(Mono, Duration)>,
    /// Why the command fails, or runs again.
    failure: Option<Error>,
    slices: usize,
    /// [`Index::changes`] before the query began.
    changes: Option<u64>,
    pub(super) round: Option<Rc<Round>>,
}

impl<'k, 'g> KeyDocuments<'k, 'g> {
    pub fn new(keys: &'k mut Keys<'g>, index: Arc<Index>) -> KeyDocuments<'k, 'g> {
        KeyDocuments {
            keys,
            schema: index.schema(),
            index,
            timeout: None,
            failure: None,
            slices: 0,
            changes: None,
            round: None,
        }
    }
    /// Why what was read is of no use.
    pub fn finish(self) -> Result<(), Error> {
        self.failure.map_or(Ok(()), Err)
    }

    /// Runs a query when the index is complete. `timeout_ms` holds for both; 0: there is none.
    pub fn run<R>(
        mut self,
        timeout_ms: u64,
        query: impl FnOnce(&mut Self) -> search::Result<R>,
    ) -> Result<R, Error> {
        self.timeout =
            (timeout_ms > 0).then(|| (self.keys.engine.search.now(), Duration::from_millis(timeout_ms)));
        while self.keys.fill_next(&self.index)? {
            if !self.has_time() {
                return Err(error(TIMED_OUT));
            }
        }
        self.changes = Some(self.index.changes());
        let result = query(&mut self);
        self.finish()?;
        result.map_err(error)
    }

    /// The query is about to go through so many matches. If that takes too long for a worker, it moves now and not halfway.
    pub fn expect(&mut self, matches: usize) {
        const IN_AN_ELEMENT: usize = 8;
        self.failure = self.failure.take().or(self.keys.size_limit.check(matches / IN_AN_ELEMENT).err());
    }

    fn has_time(&self) -> bool {
        self.timeout.is_none_or(|(begun, limit)| self.keys.engine.search.now().since(begun) < limit)
            && self.keys.yield_point.is_none_or(|yield_point| (yield_point.0)())
    }

    /// What `look` makes of a key, under the lock of its slot.
    fn look<R>(&mut self, key: &[u8], look: impl Fn(&Index, &Schema, &Entry<'_>) -> Option<R>) -> Option<R> {
        if self.failure.is_some() {
            return None;
        }
        let (keys, look) = (&mut *self.keys, |entry: Entry<'_>| look(&self.index, &self.schema, &entry));
        let seen = with_entry(&mut keys.locks, &keys.engine.keyspace, keys.size_limit, key, look);
        seen.map_err(|error| self.failure = Some(error)).ok()??
    }
}

impl Documents for KeyDocuments<'_, '_> {
    fn read(&mut self, record: &Arc<Record>, wanted: &Wanted, judge: Judge<'_>) -> Option<Read> {
        let (now_ms, changes) = (self.keys.now_ms, self.changes);
        let bytes_max = self.keys.engine.keyspace.query_share().query_bytes_max().min(BYTES_MAX);
        let read = self.look(&record.key, |index, schema, entry| {
            let content = Content::of(schema.is_json, entry, now_ms)?;
            let is_result = || document(schema, &record.key, entry, now_ms).is_some_and(|now| judge(&now));
            (changes == Some(index.changes())
                || index.is_current(Slot::of_key(&record.key), record)
                || is_result())
            .then(|| read(content, wanted, bytes_max))
        })?;
        // It has ended early. Past `BYTES_MAX` the query itself says so.
        if read.values.len() < wanted.fields.len() && bytes_max < BYTES_MAX {
            self.failure = Some(Error::text(SHARE_IS_FULL));
            return None;
        }
        Some(read)
    }

    fn read_hash(&mut self, key: &[u8], record: &dyn Fn() -> Arc<Record>) -> Option<Pairs> {
        let (now_ms, changes) = (self.keys.now_ms, self.changes);
        self.look(key, |index, schema, entry| {
            let Content::Hash(hash, _) = Content::of(schema.is_json, entry, now_ms)? else { return None };
            (changes == Some(index.changes()) || index.is_current(Slot::of_key(key), &record()))
                .then(|| copy(hash, now_ms))
        })
    }

    fn read_hashes(&mut self, keys: &[&[u8]], hashes: &mut [Option<Pairs>]) {
        let now_ms = self.keys.now_ms;
        prefetch::documents(&self.keys.engine.keyspace, keys, &[], 0, |at, entry, hash| {
            let is_result =
                self.changes == Some(self.index.changes()) && Content::of(false, entry, now_ms).is_some();
            hashes[at] = (is_result && hash.heap_bytes() <= SMALL_BYTES).then(|| copy(hash, now_ms));
        });
    }

    fn prefetch(&mut self, keys: &[&[u8]], fields: &[&[u8]]) {
        prefetch::documents(&self.keys.engine.keyspace, keys, fields, 0, |_, _, _| ());
    }

    fn prefetch_whole(&mut self, keys: &[&[u8]]) {
        prefetch::documents(&self.keys.engine.keyspace, keys, &[], 0, |_, _, _| ());
    }

    fn vector(&mut self, key: &[u8], field: &Field) -> Option<Box<[f32]>> {
        let now_ms = self.keys.now_ms;
        self.look(key, |_, schema, entry| {
            Content::of(schema.is_json, entry, now_ms)?.input(&field.path).vector(field)
        })
    }

    fn distances(
        &mut self,
        keys: &[&[u8]],
        field: &Field,
        distance: &dyn Fn(&[f32]) -> f32,
        least: &mut [Option<f32>],
    ) {
        let (now_ms, is_json) = (self.keys.now_ms, self.schema.is_json);
        let measure = |entry: &Entry<'_>| {
            Content::of(is_json, entry, now_ms)?.input(&field.path).nearest(field, distance)
        };
        let bytes = if let Kind::Vector(kind) = &field.kind { kind.blob_bytes() } else { 0 };
        prefetch::documents(&self.keys.engine.keyspace, keys, &[&field.path], bytes, |at, entry, hash| {
            least[at] = (hash.heap_bytes() <= SMALL_BYTES).then(|| measure(entry)).flatten();
        });
        for (key, least) in keys.iter().zip(least).filter(|(_, least)| least.is_none()) {
            *least = self.look(key, |_, _, entry| measure(entry));
        }
    }

    fn round(&self) -> Option<Rc<Round>> {
        self.round.clone()
    }

    fn query_share(&self) -> Option<Arc<storage::meter::Share>> {
        self.keys.query_share()
    }

    fn go_on(&mut self) -> bool {
        self.slices += 1;
        self.failure = self.failure.take().or(self
            .keys
            .size_limit
            .check(self.slices * SLICE_ELEMENTS)
            .and_then(|()| self.keys.check_wanted())
            .err());
        self.failure.is_none() && self.has_time()
    }
}

fn copy(hash: &Hash, now_ms: i64) -> Pairs {
    /// The most that is reserved ahead. A choice: a packed hash of 4 KiB fits.
    const BYTES: usize = 5 << 10;
    let (live, bytes) = (hash.live(now_ms), hash.heap_bytes() + 64 * hash.len() + 64);
    let mut pairs = Pairs::with_capacity(BYTES.min(bytes));
    // Only the plain iterator knows its length, by which the reply makes room for all fields at once.
    match live.has_hidden() {
        true => pairs.extend(live.iter()),
        false => pairs.extend(hash.iter()),
    }
    pairs
}

fn read(content: Content<'_>, wanted: &Wanted, bytes_max: usize) -> Read {
    let mut read = Read::default();
    match content {
        Content::Hash(hash, now_ms) => {
            read.values = values(wanted, bytes_max, |field| content.first(&field.path, field.is_number));
            if wanted.has_all {
                read.all.reserve_exact(hash.len());
                read.all.extend(
                    hash.live(now_ms).iter().map(|(name, value)| (name.to_vec(), Value::text(value))),
                );
            }
        }
        Content::Json(json) => {
            let value = |field: &Stored| at(json, &field.path, wanted.as_lists);
            read.values = values(wanted, bytes_max, value);
            if wanted.has_all {
                let text = json.to_text();
                let text = if wanted.as_lists { [b"[", text.as_slice(), b"]"].concat() } else { text };
                read.all = vec![(b"$".to_vec(), Value::text(text))];
            }
        }
    }
    read
}

/// The wanted fields, until they take more memory than a query may have: it fails then.
fn values(wanted: &Wanted, bytes_max: usize, value: impl Fn(&Stored) -> Option<Value>) -> Vec<Option<Value>> {
    let next = |bytes: &mut usize, field| {
        (*bytes <= bytes_max).then(|| value(field).inspect(|value| *bytes += value.bytes()))
    };
    wanted.fields.iter().scan(0, next).collect()
}

/// What a path leads to: the first value, or a list of all.
fn at(json: &Json, path: &[u8], as_list: bool) -> Option<Value> {
    if !path.starts_with(b"$") {
        return None;
    }
    if !as_list {
        return Content::Json(json).first(path, false);
    }
    let items = Path::parse(path).ok()?.find(json.root()).filter(|items| !items.is_empty())?;
    let texts: Vec<Vec<u8>> = items.into_iter().map(Item::to_text).collect();
    Some(Value::text([b"[", texts.join(&b","[..]).as_slice(), b"]"].concat()))
}
