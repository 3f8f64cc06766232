//! What indexes know of keys. A command notes the keys that it changes; before their slots are unlocked the indexes have them as they
//! stand. So nobody sees a change that a search does not find.

pub use super::index_filling::fill_some;

use super::guests::in_memory;
use super::index_filling::{Filler, KEYS_AT_ONCE};
use super::{Keys, SizeLimit};
use crate::acl::covers;
use crate::execute::locks::Locks;
use crate::spec::{Group, key};
use crate::text::json_path::Path;
use crate::{Args, Engine, Error, Session, Spec};
use proto::Slot;
use search::document::{Document, Input, Json as Value, NEVER};
use search::expression::Subject;
use search::index::{Index, Update};
use search::schema::Schema;
use smallvec::SmallVec;
use std::sync::Arc;
use storage::value::json::{Item, Json, View};
use storage::{Collection, Entry, Hash, Keyspace, Kind, ValueRef};

/// Indexes are about the keys of this database only.
pub const DB: u16 = 0;

impl Keys<'_> {
    /// Notes what the user may read beside the keys that the arguments name.
    pub(crate) fn note_rights(&mut self, session: &Session, spec: &Spec, args: Args) {
        self.may_read_any = session.may_read_any_key(spec, args);
        if (spec.command.group == Group::Search || spec.has(crate::spec::flag::SCATTERED))
            && !session.is_free()
            && let Some(user) = session.user()
        {
            self.effects.readable = user.key_patterns(session.db, spec, args, key::ACCESS);
            self.may_delete_any = user.may_use_any_key_in(Some(session.db), spec, args, key::DELETE);
            self.effects.deletable = user.key_patterns(session.db, spec, args, key::DELETE);
        }
    }
    /// Whether the user of a search command may read all keys that begin with a prefix.
    pub(crate) fn may_read_all_with(&self, prefix: &[u8]) -> bool {
        self.may_read_any || covers(&self.effects.readable, prefix)
    }
    /// The same for deleting them.
    pub(crate) fn may_delete_all_with(&self, prefix: &[u8]) -> bool {
        self.may_delete_any || covers(&self.effects.deletable, prefix)
    }

    pub(super) fn note_indexed(&mut self, key: &[u8]) {
        if self.db == DB && self.engine.search.may_cover(key) {
            self.effects.indexed.push(key.to_vec());
        }
    }

    /// Gives the indexes the keys that have changed, whose slots are still locked. A search that follows in the same transaction or
    /// script calls it as well.
    #[cold]
    pub fn index_changes(&mut self) {
        if self.effects.indexed.is_empty() {
            return;
        }
        let mut changed = std::mem::take(&mut self.effects.indexed);
        changed.sort_unstable();
        changed.dedup();
        update_covering(self.engine, &changed, |update, key| {
            let (slot, hash) = (Slot::of_key(key), self.engine.keyspace.hash(key));
            let entry = self.locks.guard(slot).db(DB).get(key, hash);
            put(&self.engine.keyspace, update, slot, key, entry, self.now_ms);
        });
        changed.clear();
        self.effects.indexed = changed;
    }

    /// A database was emptied, or all were.
    pub(super) fn drop_indexes(&mut self, db: Option<u16>) {
        if db.is_none_or(|db| db == DB) {
            self.effects.indexed.clear();
            // A replica applies its stream without a view of the cluster.
            let is_cluster = self.cluster.is_some() || self.settings.series.is_cluster;
            let indexes = self.engine.search.on_emptied(is_cluster);
            if !indexes.is_empty() {
                self.effects.garbage.push(Box::new(indexes));
            }
        }
    }

    /// Puts all keys into an index that it lacks yet. `Err`: it takes long and is to be done elsewhere, or a slot is held for long.
    pub fn fill(&mut self, index: &Index) -> Result<(), Error> {
        while self.fill_next(index)? && self.yield_point.is_none_or(|yield_point| (yield_point.0)()) {}
        Ok(())
    }
    /// One step of [`Keys::fill`]. False: the index is complete.
    pub fn fill_next(&mut self, index: &Index) -> Result<bool, Error> {
        // While a long search had let go of the global lock. No walk fills it any more.
        if index.is_dropped() {
            return Err(Error::text("The index was dropped before the query could be executed"));
        }
        let generation = index.current();
        if generation.is_filled() {
            return Ok(false);
        }
        self.size_limit.check(self.engine.keyspace.len(DB) as usize * INDEXED)?;
        let filler = Filler { engine: self.engine, index, generation: &generation, now_ms: self.now_ms };
        filler.step(&mut self.locks, KEYS_AT_ONCE).map(|_| true)
    }
}

/// Takes keys out of the indexes that no command has deleted. Their slot is locked.
pub(super) fn forget(engine: &Engine, slot: Slot, db: u16, keys: &[&[u8]]) {
    if db == DB {
        update_covering(engine, keys, |update, key| update.remove(slot, key));
    }
}

/// Makes one update of each index that covers some of the keys, and calls `each` with these.
fn update_covering(engine: &Engine, keys: &[impl AsRef<[u8]>], mut each: impl FnMut(&mut Update<'_>, &[u8])) {
    let mut pairs = SmallVec::<[(Arc<Index>, &[u8]); 2]>::new();
    for key in keys.iter().map(AsRef::as_ref) {
        pairs.extend(engine.search.covering(key).into_iter().map(|index| (index, key)));
    }
    pairs.sort_by(|a, b| a.0.name.cmp(&b.0.name));
    for of_index in pairs.chunk_by(|a, b| Arc::ptr_eq(&a.0, &b.0)) {
        let mut update = of_index[0].0.begin_update();
        of_index.iter().for_each(|(_, key)| each(&mut update, key));
        update.finish();
    }
}

/// What it costs to index a document, in elements of [`SizeLimit`].
const INDEXED: usize = 32;

/// Whether a value has to be read before it is indexed. Of a store only hashes are read.
pub(super) fn is_on_flash(schema: &Schema, entry: &Entry<'_>) -> bool {
    entry.cold().is_some() && !schema.is_json && entry.kind() == Kind::Hash
}

/// What `look` makes of a key with its value, under the lock of its slot. A value on flash is read before, without that lock, and
/// only where there is no `limit`. `None`: there is no such key.
pub(crate) fn with_entry<R>(
    locks: &mut Locks<'_>,
    keyspace: &Keyspace,
    limit: SizeLimit,
    key: &[u8],
    look: impl Fn(Entry<'_>) -> R,
) -> Result<Option<R>, Error> {
    let (slot, hash) = (Slot::of_key(key), keyspace.hash(key));
    let look_here = |entry: Entry<'_>| entry.wanted(DB, None).map_or_else(|| Ok(look(entry)), Err);
    let wanted = match locks.visit(slot, |guard| guard.db(DB).get(key, hash).map(look_here))?.transpose() {
        Ok(seen) => return Ok(seen),
        Err(wanted) => wanted,
    };
    limit.check(usize::MAX)?;
    let tier = keyspace.tier().expect("the value is there");
    let fetched = tier.fetch_wanted(&wanted, &mut Vec::new(), || 1).ok().and_then(|mut all| all.pop());
    tier.note_read(false);
    locks.visit(slot, |guard| {
        let Some(entry) = guard.db(DB).get(key, hash) else { return Ok(None) };
        match fetched.filter(|value| entry.cold().is_some_and(|cold| cold.place == value.place())) {
            Some(mut value) => Ok(Some(look(value.beside(entry)))),
            // It has changed or moved meanwhile.
            None => Ok(Some(look(in_memory(keyspace, entry, &mut None)?))),
        }
    })?
}

pub(super) fn put(
    keyspace: &Keyspace,
    update: &mut Update<'_>,
    slot: Slot,
    key: &[u8],
    entry: Option<Entry<'_>>,
    now_ms: i64,
) {
    let (schema, mut fetched) = (update.schema_shared(), None);
    let entry = entry.filter(|entry| entry.cold().is_none() || is_on_flash(&schema, entry));
    let Ok(entry) = entry.map(|entry| in_memory(keyspace, entry, &mut fetched)).transpose() else {
        // What was in the index stays: the value is the same, and may be read later.
        return;
    };
    match entry.and_then(|entry| document(&schema, key, &entry, now_ms)) {
        Some(document) => update.put(slot, &document),
        None => update.remove(slot, key),
    }
}

/// A value that an index may be about.
#[derive(Clone, Copy)]
pub(crate) enum Content<'a> {
    Hash(&'a Hash, i64),
    Json(&'a Json),
}

impl<'a> Content<'a> {
    /// `None`: the value is of another type, or its time has come.
    pub fn of(is_json: bool, entry: &Entry<'a>, now_ms: i64) -> Option<Content<'a>> {
        if entry.expire_ms().is_some_and(|at| at <= now_ms) {
            return None;
        }
        match entry.value() {
            ValueRef::Hash(hash) if !is_json => Some(Content::Hash(hash, now_ms)),
            value if is_json => Json::of(value).map(Content::Json),
            _ => None,
        }
    }

    pub fn input(self, path: &[u8]) -> Input<'a> {
        match self {
            Content::Hash(hash, now_ms) => hash.live(now_ms).get(path).map_or(Input::Missing, Input::Bytes),
            Content::Json(json) => {
                let items =
                    Path::parse(path).ok().and_then(|path| path.find(json.root())).unwrap_or_default();
                match items.is_empty() {
                    true => Input::Missing,
                    false => Input::Json(items.into_iter().map(|item| value(item, 2)).collect()),
                }
            }
        }
    }
    /// A field of a hash, or the first match of a path, as expressions compute with it. `is_number`: for a hash.
    pub fn first(self, path: &[u8], is_number: bool) -> Option<search::value::Value> {
        use search::value::Value;
        match self {
            Content::Hash(hash, now_ms) => {
                let value = Value::text(hash.live(now_ms).get(path)?);
                Some(is_number.then(|| value.number()).flatten().map_or(value, Value::Number))
            }
            Content::Json(json) => Some(Value::of_json(*Path::parse(path).ok()?.find(json.root())?.first()?)),
        }
    }
    /// A field as text, if it is that.
    fn text(self, path: &[u8]) -> Option<&'a [u8]> {
        match self.input(path) {
            Input::Bytes(text) => Some(text),
            Input::Json(values) => match values.first() {
                Some(Value::Text(text)) => Some(text),
                _ => None,
            },
            Input::Missing => None,
        }
    }
    fn number(self, path: &[u8]) -> Option<f64> {
        match self.input(path) {
            Input::Bytes(text) => crate::text::number::parse_f64(text),
            Input::Json(values) => match values.first() {
                Some(Value::Number(number)) => Some(*number),
                _ => None,
            },
            Input::Missing => None,
        }
    }
}

/// `depth`: of arrays that count. No field has deeper values than an array of vectors.
fn value(item: Item<'_>, depth: usize) -> Value<'_> {
    match item.view() {
        View::Null => Value::Null,
        View::Bool(value) => Value::Bool(value),
        View::Int(number) => Value::Number(number as f64),
        View::Uint(number) => Value::Number(number as f64),
        View::Float(number) => Value::Number(number),
        View::String(text) => Value::Text(text),
        View::Array(members) if depth > 0 => {
            Value::Array(members.items().map(|item| value(item, depth - 1)).collect())
        }
        View::Array(_) | View::Object(_) => Value::Object,
    }
}

/// A key as the index takes it. `None`: it is no document of the index.
pub(crate) fn document<'a>(
    schema: &Schema,
    key: &'a [u8],
    entry: &Entry<'a>,
    now_ms: i64,
) -> Option<Document<'a>> {
    let content = Content::of(schema.is_json, entry, now_ms)?;
    if !passes(schema, key, content) {
        return None;
    }
    let text = |path: &Option<Vec<u8>>| content.text(path.as_ref()?);
    Some(Document {
        key,
        fields: schema.fields.iter().map(|field| content.input(&field.path)).collect(),
        language: text(&schema.language_field),
        score: schema.score_field.as_ref().and_then(|path| content.number(path)),
        payload: text(&schema.payload_field),
        expire_ms: entry.expire_ms().unwrap_or(NEVER),
    })
}

/// Whether the filter of the index lets a document in. One that lacks what the filter looks at stays out.
fn passes(schema: &Schema, key: &[u8], content: Content<'_>) -> bool {
    schema.filter.as_ref().is_none_or(|(_, filter)| holds(filter, schema, key, content))
}

pub(crate) fn holds(
    filter: &search::expression::Expression,
    schema: &Schema,
    key: &[u8],
    content: Content<'_>,
) -> bool {
    // A field of a hash that is not in the schema has no type. It is a number if it looks like one, unless the filter needs text.
    let evaluate = |others_are_numbers: bool| {
        let property = |number: usize| match filter.properties[number].as_slice() {
            b"__key" => Some(search::value::Value::text(key)),
            name => match schema.field(name) {
                Some(field) => {
                    content.first(&field.path, matches!(field.kind, search::schema::Kind::Numeric))
                }
                None => content.first(name, others_are_numbers),
            },
        };
        filter.evaluate(&Subject { property: &property, matched: &Vec::new })
    };
    evaluate(true).or_else(|_| evaluate(false)).is_ok_and(|value| value.is_true())
}
