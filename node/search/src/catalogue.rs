//! All indexes of a node, with their other names, the dictionaries and the cursors.
//!
//! Invariant: which indexes there are, and what they are about, changes only under the exclusive global lock. So it has an order with all
//! else that is replicated, and a snapshot has what belongs to its moment.

use crate::args::Args;
use crate::error::{Error, Result};
use crate::index::{Common, Index, Room, Synonyms, word_bytes};
use crate::prefixes::{Covering, Prefixes};
use crate::reply_style::ReplyStyle;
use crate::results::parts::leaving::Leaving;
use crate::results::rows::{Row, Rows};
use crate::schema::Schema;
use crate::settings::Defaults;
use crate::value::Value;
use proto::Mono;
use proto::lock;
use proto::resp::Reply;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};

/// Indexes of a node.
const INDEXES_MAX: usize = 10_000;
/// Memory of all cursors, whatever `maxmemory` says. Choice: sixteen of the largest.
const CURSOR_BYTES_MAX: usize = 4 << 30;

#[derive(Default)]
pub struct Catalogue {
    /// There is an index: who changes a key has to say so.
    is_on: AtomicBool,
    /// A bit for each byte that a covered key may begin with. Most other keys are told by that, without a lock.
    first_bytes: [AtomicU64; 4],
    names: RwLock<Names>,
    changes: AtomicU64,
    is_behind: AtomicBool,
    is_changing: AtomicBool,
    common: Arc<Common>,
    /// The place among all indexes of the one that background work is at. Held during a step.
    turn: Mutex<usize>,
    cursors: Mutex<Cursors>,
    defaults: RwLock<Defaults>,
    reply_style: RwLock<ReplyStyle>,
    /// For timeouts. Without one time stands still.
    clock: Option<Box<dyn Fn() -> Mono + Send + Sync>>,
    /// Saved links that came before their index: a node of a cluster loads its file before it has the topology.
    pub(crate) early_graphs: Mutex<Vec<Vec<u8>>>,
    /// Of slots, in a cluster.
    pub leaving: Leaving,
}

#[derive(Default)]
pub(crate) struct Names {
    pub indexes: BTreeMap<Vec<u8>, Arc<Index>>,
    pub aliases: BTreeMap<Vec<u8>, Vec<u8>>,
    pub dictionaries: BTreeMap<Vec<u8>, BTreeSet<Vec<u8>>>,
    /// What the dictionaries take, about.
    word_bytes: usize,
    /// Made when it is first asked for.
    all: OnceLock<Arc<[Arc<Index>]>>,
    prefixes: Prefixes,
    /// The names of TEMPORARY indexes.
    temporary: BTreeSet<Vec<u8>>,
}

impl Names {
    fn check_room(&self) -> Result<()> {
        match self.indexes.len() {
            ..INDEXES_MAX => Ok(()),
            _ => Err(Error::new(format!("There are {INDEXES_MAX} indexes, which are the most"))),
        }
    }
    fn all(&self) -> Arc<[Arc<Index>]> {
        self.all.get_or_init(|| self.indexes.values().cloned().collect()).clone()
    }
    fn add(&mut self, index: &Arc<Index>) {
        self.indexes.insert(index.name.clone(), index.clone());
        self.prefixes.add(index);
        self.temporary.extend(index.schema().temporary_s.map(|_| index.name.clone()));
        self.all.take();
    }
    /// With its aliases.
    fn remove(&mut self, name: &[u8]) -> Option<Arc<Index>> {
        let index = self.indexes.remove(name)?;
        self.aliases.retain(|_, of| of != name);
        self.prefixes.remove(&index);
        self.temporary.remove(name);
        self.all.take();
        index.retire();
        Some(index)
    }
}

/// Rows that wait to be read.
#[derive(Default)]
struct Cursors {
    given: u64,
    /// The low bits of all numbers, and how many these are.
    tag: Option<(u64, u32)>,
    open: BTreeMap<u64, Cursor>,
}
impl Cursors {
    fn bytes(&self) -> usize {
        self.open.values().map(|cursor| cursor.bytes).sum()
    }
}
struct Cursor {
    index: Vec<u8>,
    rows: std::vec::IntoIter<Row>,
    /// What these take, about.
    bytes: usize,
    count: usize,
    format: crate::results::format::Format,
    idle_ms: u64,
    used_ms: i64,
}

pub(crate) const NO_INDEX: &str = "Unknown index name";
const NO_CURSOR: Error = Error::text("Cursor not found");

impl Catalogue {
    pub fn with_clock(clock: impl Fn() -> Mono + Send + Sync + 'static) -> Catalogue {
        Catalogue { clock: Some(Box::new(clock)), ..Catalogue::default() }
    }
    pub fn now(&self) -> Mono {
        self.clock.as_ref().map_or(Mono(0), |clock| clock())
    }

    /// Whether there is an index.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }
    pub(crate) fn names(&self) -> std::sync::RwLockReadGuard<'_, Names> {
        self.names.read().unwrap_or_else(PoisonError::into_inner)
    }
    fn change<R>(&self, change: impl FnOnce(&mut Names) -> R) -> R {
        let mut names = self.names.write().unwrap_or_else(PoisonError::into_inner);
        let result = change(&mut names);
        self.changes.fetch_add(1, Ordering::Relaxed);
        if names.indexes.is_empty() {
            self.first_bytes.iter().for_each(|bits| bits.store(0, Ordering::Relaxed));
        }
        self.is_on.store(!names.indexes.is_empty(), Ordering::Relaxed);
        result
    }

    pub fn all(&self) -> Arc<[Arc<Index>]> {
        self.names().all()
    }
    /// False: no index covers the key.
    #[inline]
    pub fn may_cover(&self, key: &[u8]) -> bool {
        let first = key.first().map_or(0, |byte| usize::from(*byte));
        self.first_bytes[first / 64].load(Ordering::Relaxed) >> (first % 64) & 1 == 1
    }
    fn note_first_bytes(&self, schema: &Schema) {
        for first in
            schema.prefixes.iter().flat_map(|prefix| prefix.first().map_or(0..=u8::MAX, |byte| *byte..=*byte))
        {
            self.first_bytes[usize::from(first) / 64].fetch_or(1 << (first % 64), Ordering::Relaxed);
        }
    }
    /// The indexes with a prefix of the key.
    pub fn covering(&self, key: &[u8]) -> Covering {
        if self.may_cover(key) { self.names().prefixes.covering(key) } else { Covering::new() }
    }

    /// Offers `step` the indexes that may have background work, until it has done some. It says so with `Some(true)`, and with
    /// `Some(false)` that there is none until the index changes. The turn stays with an index until its walk is over: so those that are
    /// made meanwhile share the next one.
    pub fn work_on_due(&self, mut step: impl FnMut(&Index) -> Option<bool>) -> bool {
        {
            let (all, mut turn) = (self.all(), lock(&self.turn));
            *turn += usize::from(all.get(*turn).is_some_and(|index| index.current().is_filled()));
        }
        self.work_on(usize::MAX, |index| {
            if !index.is_due.load(Ordering::Relaxed) || !index.is_due.swap(false, Ordering::AcqRel) {
                return false;
            }
            let has_worked = step(index);
            index.is_due.fetch_or(has_worked != Some(false), Ordering::Release);
            has_worked == Some(true)
        })
    }
    /// Offers `step` up to `most` indexes, from the one that had work last, until it returns true. One thread at a time has the turn.
    pub fn work_on(&self, most: usize, mut step: impl FnMut(&Index) -> bool) -> bool {
        let (all, mut turn) = (self.all(), lock(&self.turn));
        (0..all.len().min(most)).any(|_| {
            let index = &all[*turn % all.len()];
            let has_worked = step(index);
            *turn = (*turn + usize::from(!has_worked)) % all.len();
            has_worked
        })
    }

    /// An index by its name or an alias.
    pub fn find(&self, name: &[u8], now_ms: i64) -> Option<Arc<Index>> {
        let names = self.names();
        let name = names.aliases.get(name).map_or(name, Vec::as_slice);
        let index = names.indexes.get(name).filter(|index| !is_over(index, now_ms))?;
        index.used_ms.store(now_ms as u64, Ordering::Relaxed);
        Some(index.clone())
    }

    /// Whether this node of a cluster knows that it lacks definitions.
    pub fn is_behind(&self) -> bool {
        self.is_behind.load(Ordering::Acquire)
    }
    pub fn set_behind(&self, is_behind: bool) {
        self.is_behind.store(is_behind, Ordering::Release);
    }
    /// Whether decided definitions wait for the global lock. Search commands wait with them.
    #[doc(hidden)]
    pub fn is_changing(&self) -> bool {
        self.is_changing.load(Ordering::Acquire)
    }
    #[doc(hidden)]
    pub fn set_changing(&self, is_changing: bool) {
        self.is_changing.store(is_changing, Ordering::Release);
    }
    /// `Err`: there may be no further index.
    pub fn check_room(&self) -> Result<()> {
        self.names().check_room()
    }
    /// Grows whenever an index, an alias or a word of a dictionary comes or goes.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Relaxed)
    }

    /// FT.CREATE, with its name first. `is_replayed`: where it comes from it was right.
    pub fn create(&self, args: &[&[u8]], seed: u64, now_ms: i64, is_replayed: bool) -> Result<Arc<Index>> {
        let (name, rest) =
            args.split_first().ok_or(Error::text("ERR wrong number of arguments for 'FT.CREATE' command"))?;
        let schema = Schema::parse(rest)?;
        self.change(|names| {
            let over = names.temporary.iter().filter(|name| is_over(&names.indexes[*name], now_ms));
            for name in Vec::from_iter(over.cloned()) {
                self.remove_from(names, &name);
            }
            if is_replayed
                && names.indexes.get(*name).is_some_and(|index| index.schema().temporary_s.is_some())
            {
                self.remove_from(names, name);
            }
            if names.indexes.contains_key(*name) || names.aliases.contains_key(*name) {
                return Err(Error::text("Index already exists"));
            }
            // Nodes of a cluster that create the last ones at the same time may pass the limit.
            if !is_replayed {
                names.check_room()?;
            }
            self.note_first_bytes(&schema);
            let index = Arc::new(Index::among(&self.common, name, schema, seed));
            index.used_ms.store(now_ms as u64, Ordering::Relaxed);
            let command = std::iter::once(&b"FT.CREATE"[..]).chain(args.iter().copied());
            index.define(command);
            names.add(&index);
            // An earlier index of this name may have been for other users.
            lock(&self.cursors).open.retain(|_, cursor| cursor.index != *name);
            Ok(index)
        })
    }

    /// Forgets an index with its aliases and cursors. `None`: there is none.
    pub fn remove(&self, name: &[u8]) -> Option<Arc<Index>> {
        self.change(|names| {
            let name = names.aliases.get(name).cloned().unwrap_or_else(|| name.to_vec());
            self.remove_from(names, &name)
        })
    }
    fn remove_from(&self, names: &mut Names, name: &[u8]) -> Option<Arc<Index>> {
        let index = names.remove(name)?;
        lock(&self.cursors).open.retain(|_, cursor| cursor.index != name);
        Some(index)
    }

    /// FT.ALTER: `args` begin with the name.
    pub fn alter(&self, args: &[&[u8]], now_ms: i64) -> Result<Arc<Index>> {
        const ARITY: Error = Error::text("ERR wrong number of arguments for 'FT.ALTER' command");
        let name = args.first().ok_or(ARITY)?;
        let index = self.find(name, now_ms).ok_or_else(|| Error::index_not_found(name, NO_INDEX))?;
        let mut rest = Args::new(&args[1..]);
        // Its own documents are read again in any case: what they lack counts as missing.
        let skips_scan = rest.word("SKIPINITIALSCAN");
        if !(rest.word("SCHEMA") && rest.word("ADD")) {
            return Err(Error::text("ALTER must be followed by SCHEMA"));
        }
        if rest.len() < 2 {
            return Err(ARITY);
        }
        let mut schema = (*index.schema()).clone();
        schema.add_fields(&mut rest)?;
        if skips_scan {
            index.reset_without_scan(schema)
        } else {
            index.reset(Some(schema))
        }
        // Not under an alias, which a file has behind its index.
        let command = [b"FT.ALTER", index.name.as_slice()].into_iter().chain(args[1..].iter().copied());
        index.define(command);
        Ok(index)
    }

    pub fn add_alias(&self, alias: &[u8], name: &[u8], may_replace: bool) -> Result<()> {
        self.change(|names| {
            if !names.indexes.contains_key(name) {
                return Err(Error::index_not_found(name, "Unknown index name (or name is an alias itself)"));
            }
            if names.indexes.contains_key(alias) || !may_replace && names.aliases.contains_key(alias) {
                return Err(Error::text("Alias already exists"));
            }
            names.aliases.insert(alias.to_vec(), name.to_vec());
            Ok(())
        })
    }
    pub fn remove_alias(&self, alias: &[u8]) -> Result<()> {
        let is_there = self.change(|names| names.aliases.remove(alias).is_some());
        if is_there { Ok(()) } else { Err(Error::text("Alias does not exist")) }
    }
    pub fn aliases(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.names().aliases.clone()
    }

    /// FT.SYNUPDATE: adds words to a group.
    pub fn add_synonyms(&self, index: &Index, group: &[u8], words: &[&[u8]]) {
        let mut synonyms: Synonyms = (*index.synonyms()).clone();
        for word in words {
            synonyms.entry(crate::language::words::lower(word)).or_default().insert(group.to_vec());
        }
        index.count_defined(Catalogue::synonym_bytes(group, words));
        index.set_synonyms(synonyms);
        let command =
            [b"FT.SYNUPDATE", index.name.as_slice(), group].into_iter().chain(words.iter().copied());
        index.define(command);
    }

    /// What [`Catalogue::add_synonyms`] takes at most: each word has a set of its groups.
    pub fn synonym_bytes(group: &[u8], words: &[&[u8]]) -> usize {
        const SET_BYTES: usize = 280;
        words.len().saturating_mul(SET_BYTES + group.len())
    }

    /// Adds words to a dictionary; returns how many are new.
    pub fn add_words(&self, name: &[u8], words: &[&[u8]]) -> usize {
        self.change(|names| {
            let dictionary = names.dictionaries.entry(name.to_vec()).or_default();
            names.word_bytes += if dictionary.is_empty() { word_bytes(name) } else { 0 };
            let added = words.iter().filter(|word| dictionary.insert(word.to_vec()));
            added.inspect(|word| names.word_bytes += word_bytes(word)).count()
        })
    }
    pub fn remove_words(&self, name: &[u8], words: &[&[u8]]) -> usize {
        self.change(|names| {
            let Some(dictionary) = names.dictionaries.get_mut(name) else { return 0 };
            let removed = words.iter().filter(|word| dictionary.remove(**word));
            let removed = removed
                .inspect(|word| names.word_bytes = names.word_bytes.saturating_sub(word_bytes(word)))
                .count();
            if dictionary.is_empty() {
                names.word_bytes = names.word_bytes.saturating_sub(word_bytes(name));
                names.dictionaries.remove(name);
            }
            removed
        })
    }
    pub(crate) fn forget_words(&self, name: &[u8]) {
        self.change(|names| {
            let Some(words) = names.dictionaries.remove(name) else { return };
            let bytes = word_bytes(name) + words.iter().map(|word| word_bytes(word)).sum::<usize>();
            names.word_bytes = names.word_bytes.saturating_sub(bytes);
        });
    }
    pub fn dictionary(&self, name: &[u8]) -> Option<BTreeSet<Vec<u8>>> {
        self.names().dictionaries.get(name).cloned()
    }

    /// Forgets all but settings. Returns the indexes, which take time to be freed.
    pub fn clear(&self) -> Arc<[Arc<Index>]> {
        lock(&self.cursors).open.clear();
        let all = self.change(std::mem::take).all();
        all.iter().for_each(|index| index.retire());
        all
    }
    /// All keys are gone. As in RediSearch the indexes go as well, but those of a cluster stay: all its nodes have the same, whatever
    /// their keys. Returns what [`Catalogue::clear`] does.
    pub fn on_emptied(&self, is_cluster: bool) -> Arc<[Arc<Index>]> {
        lock(&self.early_graphs).clear();
        if !is_cluster {
            return self.clear();
        }
        self.reset();
        Arc::default()
    }
    /// Bytes that all indexes take, with their synonyms, the dictionaries and the cursors, about.
    pub fn bytes(&self) -> usize {
        self.room().held + self.bytes_beside_documents()
    }
    /// The part of that for documents. It takes no time.
    #[inline]
    pub fn room(&self) -> Room {
        self.common.total.room()
    }
    /// The other part.
    pub fn bytes_beside_documents(&self) -> usize {
        self.defined_bytes() + self.cursor_bytes()
    }
    /// Of definitions, synonyms and dictionaries.
    #[doc(hidden)]
    pub fn defined_bytes(&self) -> usize {
        let indexes: usize = self.all().iter().map(|index| index.defined_bytes()).sum();
        indexes + self.names().word_bytes
    }
    #[doc(hidden)]
    pub fn cursor_bytes(&self) -> usize {
        lock(&self.cursors).bytes()
    }
    /// Keys have changed as a whole.
    pub fn reset(&self) {
        self.all().iter().for_each(|index| index.reset(None));
    }

    // Settings.

    pub fn defaults(&self) -> Defaults {
        *self.defaults.read().unwrap_or_else(PoisonError::into_inner)
    }
    #[doc(hidden)]
    pub fn reply_style(&self) -> ReplyStyle {
        *self.reply_style.read().unwrap_or_else(PoisonError::into_inner)
    }
    #[doc(hidden)]
    pub fn set_reply_style(&self, style: ReplyStyle) {
        *self.reply_style.write().unwrap_or_else(PoisonError::into_inner) = style;
    }
    /// Settings of FT.CONFIG.
    pub fn settings(&self) -> Vec<(&'static str, String)> {
        self.defaults().all()
    }
    pub fn set(&self, name: &[u8], value: &[u8]) -> Result<()> {
        let mut defaults = self.defaults();
        defaults.set(name, value).map(|()| self.set_defaults(defaults))
    }
    pub fn set_defaults(&self, defaults: Defaults) {
        *self.defaults.write().unwrap_or_else(PoisonError::into_inner) = defaults;
        self.common.stemmed_min.store(defaults.stemmed_min, Ordering::Relaxed);
    }

    // Cursors.

    /// Lets the numbers of new cursors end with `tag`. `seed` sets them apart from those before a restart.
    #[doc(hidden)]
    pub fn tag_cursors(&self, tag: u64, tag_bits: u32, seed: u64) {
        let mut cursors = lock(&self.cursors);
        (cursors.tag, cursors.given) = (Some((tag, tag_bits)), seed << 16);
    }

    /// Answers with the first rows, and keeps the others.
    pub fn open_cursor(
        &self,
        index: &Index,
        rows: Rows,
        options: crate::results::aggregate::CursorOptions,
        now_ms: i64,
        out: &mut Reply,
    ) -> Result<()> {
        self.open_cursor_within(0, index, rows, options, now_ms, out)
    }

    /// As [`Catalogue::open_cursor`]. All cursors together may have half of `maxmemory`, which is 0 if there is none.
    pub fn open_cursor_within(
        &self,
        maxmemory: u64,
        index: &Index,
        rows: Rows,
        options: crate::results::aggregate::CursorOptions,
        now_ms: i64,
        out: &mut Reply,
    ) -> Result<()> {
        if options.format.is_refused(out) {
            return Ok(());
        }
        let Defaults { cursors_max, cursor_idle_ms, .. } = self.defaults();
        let bytes: usize = rows.rows.iter().map(row_bytes).sum();
        let kept_bytes = bytes - rows.rows.iter().take(options.count).map(row_bytes).sum::<usize>();
        let mut cursors = lock(&self.cursors);
        cursors.open.retain(|_, cursor| !cursor.is_over(now_ms));
        let of_index = cursors.open.values().filter(|cursor| cursor.index == index.name).count();
        if of_index >= cursors_max && rows.rows.len() > options.count {
            return Err(Error::text("Too many cursors allocated for index"));
        }
        let bytes_max =
            if maxmemory == 0 { CURSOR_BYTES_MAX } else { CURSOR_BYTES_MAX.min(maxmemory as usize / 2) };
        if kept_bytes > 0 && cursors.bytes() + kept_bytes > bytes_max {
            return Err(Error::text(
                "SEARCH_OOM Cursors would keep more than half of maxmemory, or 4 GiB: read or delete some, or use a filter",
            ));
        }
        let mut cursor = Cursor {
            index: index.name.clone(),
            bytes,
            rows: rows.rows.into_iter(),
            count: options.count,
            format: options.format,
            idle_ms: options.idle_ms.unwrap_or(cursor_idle_ms).min(cursor_idle_ms),
            used_ms: now_ms,
        };
        cursors.given += 1;
        // Numbers that follow one another would be guessed by mistake.
        let (tag, tag_bits) = cursors.tag.unwrap_or((1, 1));
        let number =
            (cursors.given.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (12 + tag_bits)).max(1) << tag_bits | tag;
        cursor.answer(rows.total, number, out);
        // The index may have been dropped while the query ran.
        if cursor.rows.len() > 0 && !index.is_dropped() {
            cursors.open.insert(number, cursor);
        }
        Ok(())
    }

    pub fn read_cursor(
        &self,
        index: &[u8],
        number: u64,
        count: Option<usize>,
        now_ms: i64,
        out: &mut Reply,
    ) -> Result<()> {
        let mut cursors = lock(&self.cursors);
        let is_it = |cursor: &Cursor| !cursor.is_over(now_ms) && cursor.index == index;
        let cursor = cursors.open.get_mut(&number).filter(|cursor| is_it(cursor)).ok_or(NO_CURSOR)?;
        cursor.count = count.unwrap_or(cursor.count);
        cursor.used_ms = now_ms;
        cursor.answer(cursor.count.min(cursor.rows.len()), number, out);
        if cursor.rows.len() == 0 {
            cursors.open.remove(&number);
        }
        Ok(())
    }

    pub fn close_cursor(&self, index: &[u8], number: u64) -> Result<()> {
        let mut cursors = lock(&self.cursors);
        let is_there = cursors.open.get(&number).is_some_and(|cursor| cursor.index == index);
        if !is_there {
            return Err(Error::text("Cursor does not exist"));
        }
        cursors.open.remove(&number);
        Ok(())
    }
    /// Frees the cursors that nobody has read for their time.
    pub fn close_idle_cursors(&self, now_ms: i64) {
        lock(&self.cursors).open.retain(|_, cursor| !cursor.is_over(now_ms));
    }
    /// Cursors of an index, and of all.
    pub fn open_cursors(&self, index: &[u8]) -> (usize, usize) {
        let cursors = lock(&self.cursors);
        (cursors.open.values().filter(|cursor| cursor.index == index).count(), cursors.open.len())
    }
}

impl Cursor {
    fn is_over(&self, now_ms: i64) -> bool {
        now_ms.saturating_sub(self.used_ms) > self.idle_ms as i64
    }
    /// The next rows, and the cursor's number if there are more.
    fn answer(&mut self, total: usize, number: u64, out: &mut Reply) {
        let rows: Vec<Row> = self.rows.by_ref().take(self.count).collect();
        self.bytes -= rows.iter().map(row_bytes).sum::<usize>();
        out.array(2);
        Rows::reply_as(self.format, &rows, total, out);
        out.int(if self.rows.len() > 0 { number as i64 } else { 0 });
    }
}

fn row_bytes(row: &Row) -> usize {
    size_of_val(row) + Value::bytes_of(row)
}

/// A temporary index that nobody has used for its time.
fn is_over(index: &Index, now_ms: i64) -> bool {
    let idle_ms = now_ms.saturating_sub(index.used_ms.load(Ordering::Relaxed) as i64);
    index.schema().temporary_s.is_some_and(|seconds| idle_ms > (seconds as i64).saturating_mul(1000))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::aggregate::CursorOptions;

    fn create(catalogue: &Catalogue, head: &str, now_ms: i64) -> Arc<Index> {
        let args: Vec<&[u8]> = head.split(' ').chain(["SCHEMA", "t", "TEXT"]).map(str::as_bytes).collect();
        catalogue.create(&args, 1, now_ms, false).unwrap()
    }
    /// Opens a cursor that keeps one row.
    fn open(catalogue: &Catalogue, index: &Index) {
        let rows = Rows { total: 2, rows: vec![Row::new(); 2] };
        let options = CursorOptions { count: 1, idle_ms: None, format: Default::default() };
        catalogue.open_cursor_within(0, index, rows, options, 0, &mut Reply::new(false)).unwrap();
    }

    #[test]
    fn cursors_go_with_their_index() {
        let catalogue = Catalogue::default();
        ["a", "b"].into_iter().for_each(|name| open(&catalogue, &create(&catalogue, name, 0)));
        catalogue.add_alias(b"alias", b"a", false).unwrap();
        catalogue.remove(b"alias");
        assert_eq!(catalogue.open_cursors(b"a"), (0, 1));
        catalogue.remove(b"b");
        assert_eq!(catalogue.cursor_bytes(), 0);
    }

    #[test]
    fn cursors_go_with_a_temporary_index_that_has_expired() {
        let catalogue = Catalogue::default();
        open(&catalogue, &create(&catalogue, "a TEMPORARY 1", 0));
        create(&catalogue, "b", 2000);
        assert_eq!(catalogue.open_cursors(b"a"), (0, 0));
    }

    #[test]
    fn a_query_that_outlives_its_index_leaves_no_cursor() {
        let catalogue = Catalogue::default();
        let index = create(&catalogue, "a", 0);
        catalogue.remove(b"a");
        open(&catalogue, &index);
        assert_eq!(catalogue.open_cursors(b"a"), (0, 0));
    }
}
