//! What indexes know of keys. A command notes the keys that it changes; before their slots are unlocked the indexes have them as they
//! stand. So nobody sees a change that a search does not find.

use super::guests::in_memory;
use super::{Keys, SizeLimit};
use crate::acl::covers;
use crate::execute::locks::Locks;
use crate::spec::{Group, key};
use crate::text::json_path::Path;
use crate::{Args, Engine, Error, ExecContext, Session, Spec};
use proto::Slot;
use search::document::{Document, Input, Json as Value, NEVER};
use search::expression::Subject;
use search::index::{Generation, Index, Update};
use search::schema::Schema;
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
            self.effects.readable = user.key_patterns(spec, args, key::ACCESS);
            self.may_delete_any = user.may_use_any_key(spec, args, key::DELETE);
            self.effects.deletable = user.key_patterns(spec, args, key::DELETE);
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
        if self.db == DB && self.engine.search.is_on() {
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
        for index in self.engine.search.all().iter() {
            let mut update = index.begin_update();
            for key in &changed {
                let (slot, hash) = (Slot::of_key(key), self.engine.keyspace.hash(key));
                if update.schema().covers(key) {
                    let entry = self.locks.guard(slot).db(DB).get(key, hash);
                    put(&self.engine.keyspace, &mut update, slot, key, entry, self.now_ms);
                }
            }
            update.finish();
        }
        changed.clear();
        self.effects.indexed = changed;
    }

    /// A database was emptied, or all were.
    pub(super) fn drop_indexes(&mut self, db: Option<u16>) {
        if db.is_none_or(|db| db == DB) {
            self.effects.indexed.clear();
            let indexes = self.engine.search.on_emptied(self.cluster.is_some());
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
        let generation = index.current();
        if generation.is_filled() {
            return Ok(false);
        }
        self.size_limit.check(self.engine.keyspace.len(DB) as usize * INDEXED)?;
        fill_segment(&mut self.locks, &self.engine.keyspace, index, &generation, self.now_ms).map(|_| true)
    }
}

/// Takes keys out of the indexes that no command has deleted. Their slot is locked.
pub(super) fn forget(engine: &Engine, slot: Slot, db: u16, keys: &[&[u8]]) {
    for index in engine.search.all().iter().filter(|_| db == DB) {
        let mut update = index.begin_update();
        for key in keys {
            if update.schema().covers(key) {
                update.remove(slot, key);
            }
        }
        update.finish();
    }
}

/// What it costs to index a document, in elements of [`SizeLimit`].
const INDEXED: usize = 32;

/// Goes on filling indexes and linking vectors, for some hundred microseconds. True: there is more to do. Called in the background,
/// under the global lock.
pub fn fill_some(context: &mut ExecContext) -> bool {
    const KEYS_MIN: usize = 32;
    const VECTORS_MAX: usize = 2;
    let (keyspace, now_ms) = (&context.engine.keyspace, context.now.wall.0);
    context.engine.search.all().iter().any(|index| {
        let Some(generation) = index.unfilled() else { return index.link_some(VECTORS_MAX) };
        let (mut locks, mut keys) = (Locks::none(keyspace), 0);
        while keys < KEYS_MIN && !generation.is_filled() {
            match fill_segment(&mut locks, keyspace, index, &generation, now_ms) {
                Ok(count) => keys += count.max(1),
                // It is tried again at the next tick. Searches fail until the value is read or its key is deleted.
                Err(Error::Unreadable) => return false,
                Err(_) => break,
            }
        }
        true
    })
}

/// The next slot with keys that a generation lacks.
fn next_slot(keyspace: &Keyspace, generation: &Generation) -> Option<Slot> {
    let from = generation.next_slot()?;
    let next = keyspace.next_occupied(DB, from);
    match next {
        None => generation.set_all_filled(),
        Some(next) if next > from => {
            generation.set_filled(Slot::new(next.number() - 1).expect("it is behind another"));
        }
        Some(_) => {}
    }
    next
}

/// Puts the keys of the next segment of a table in, up to 62. Returns what that has cost, in keys that are in memory.
/// `Err`: the segment is still to be done.
fn fill_segment(
    locks: &mut Locks<'_>,
    keyspace: &Keyspace,
    index: &Index,
    generation: &Generation,
    now_ms: i64,
) -> Result<usize, Error> {
    const ON_FLASH: usize = 16;
    let Some(slot) = next_slot(keyspace, generation) else { return Ok(0) };
    let (mut count, mut on_flash) = (0, Vec::new());
    let next = locks.visit(slot, |guard| {
        let mut update = index.begin_update();
        let next = guard.db(DB).scan(generation.place_in(slot), &mut |entry| {
            count += 1;
            match update.schema() {
                schema if !schema.covers(entry.key()) => {}
                schema if is_on_flash(schema, &entry) => on_flash.push(entry.key().to_vec()),
                _ => put(keyspace, &mut update, slot, entry.key(), Some(entry), now_ms),
            }
        });
        update.finish();
        next
    })?;
    for key in &on_flash {
        with_entry(locks, keyspace, SizeLimit::NONE, key, |entry| {
            let mut update = index.begin_update();
            put(keyspace, &mut update, slot, key, Some(entry), now_ms);
            update.finish();
        })?;
    }
    if next == 0 {
        generation.set_filled(slot)
    } else {
        generation.stop_in(slot, next)
    }
    Ok(count + ON_FLASH * on_flash.len())
}

/// Whether a value has to be read before it is indexed. Of a store only hashes are read.
fn is_on_flash(schema: &Schema, entry: &Entry<'_>) -> bool {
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

fn put(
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
    let Some((_, filter)) = &schema.filter else { return true };
    let property = |number: usize| {
        let name = filter.properties[number].as_slice();
        if name == b"__key" {
            return Some(search::value::Value::text(key));
        }
        let path = schema.field(name).map_or(name, |field| &field.path);
        content
            .number(path)
            .map(search::value::Value::Number)
            .or(content.text(path).map(search::value::Value::text))
    };
    let subject = Subject { property: &property, matched: &Vec::new };
    filter.evaluate(&subject).is_ok_and(|value| value.is_true())
}
