//! Loading: RDB as it arrives, and at start the log or the snapshot of an earlier life.
//!
//! Invariant: what is wrong with a file is said with its name, and ends the start; nothing is served from half a file.

use super::aof_files::{Found, LogFiles};
use super::replay::{Applier, ApplyError};
use super::thin_base;
use crate::cold::loading::RoomMaker;
use crate::env::Env;
use crate::shared::Shared;
use arrayvec::ArrayVec;
use proto::{Epoch, Offset, ReplId, Slot};
use std::fmt;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::aof::{AofError, AofOptions, Part, load_parts};
use storage::rdb::{Decoder, Event, LoadOptions, Packed, RdbError, Record, StrRecord, ThinRecord, ThinValue};
use storage::{Content, GateReader, KeyAhead, Keyspace};

/// Bytes read from a file at a time.
const CHUNK_BYTES: usize = 1 << 20;

/// What an RDB file brought.
#[derive(Clone, Debug, Default)]
pub struct Loaded {
    pub keys: u64,
    /// Keys whose time had come and that were left out.
    pub expired: u64,
    /// History, offset and selected database that the file's head names.
    pub replid: Option<ReplId>,
    pub offset: Option<u64>,
    pub stream_db: Option<u16>,
    /// The file is the base of a log. Its offset may have stood still while data changed.
    pub is_log_base: bool,
}

/// Why data were not loaded. What was loaded before remains.
#[derive(Debug)]
pub enum LoadError {
    Rdb(RdbError),
    Aof(AofError),
    Apply(ApplyError),
    /// The file has more databases than this node.
    Database(u32),
    /// The file has a key twice, or one that is there already.
    Duplicate(Vec<u8>),
    /// A function library does not load.
    Library(String),
    /// `cold-dir` lacks values that a thin base names.
    Thin(String),
    /// The node ends.
    Ended,
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LoadError::Rdb(error) => write!(f, "{error}"),
            LoadError::Aof(error) => write!(f, "{error}"),
            LoadError::Apply(error) => write!(f, "{error}"),
            LoadError::Database(db) => {
                write!(f, "the file has keys in database {db}: raise 'databases'")
            }
            LoadError::Thin(what) => write!(f, "its base is thin and needs cold-dir, but {what}"),
            LoadError::Ended => write!(f, "the node ends"),
            LoadError::Library(error) => write!(f, "a function library does not load: {error}"),
            LoadError::Duplicate(key) => {
                write!(f, "the key '{}' is there twice", String::from_utf8_lossy(key).escape_debug())
            }
        }
    }
}

impl From<RdbError> for LoadError {
    fn from(error: RdbError) -> LoadError {
        LoadError::Rdb(error)
    }
}
impl From<AofError> for LoadError {
    fn from(error: AofError) -> LoadError {
        LoadError::Aof(error)
    }
}
impl From<ApplyError> for LoadError {
    fn from(error: ApplyError) -> LoadError {
        LoadError::Apply(error)
    }
}

/// How to load.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LoadRule {
    /// Leaves out keys whose time has come, unless the file's history may be shared.
    pub skips_expired: bool,
    /// Keys of the file take the place of those that are there.
    pub may_replace: bool,
    /// The caller holds the global lock exclusively.
    pub is_exclusive: bool,
}

/// What an RDB file held, if it was loaded beside the data in use.
pub struct Beside {
    pub keyspace: Keyspace,
    pub libraries: Vec<Vec<u8>>,
    /// Definitions of indexes.
    pub indexes: Vec<Vec<u8>>,
}

/// Takes the bytes of an RDB file as they come, and puts its keys into the keyspace, or into one beside it.
pub struct RdbLoader<E: Env> {
    keys: KeyLoader<E>,
    decoder: Decoder,
}

impl<E: Env> RdbLoader<E> {
    pub fn new(shared: &Arc<Shared<E>>, rule: LoadRule) -> RdbLoader<E> {
        let decoder = Decoder::new(load_options(shared)).at_scale(shared.env.scale());
        RdbLoader { keys: KeyLoader::new(shared.clone(), rule), decoder }
    }
    /// As [`RdbLoader::new`], for data that others are not to see yet.
    pub fn beside(shared: &Arc<Shared<E>>, rule: LoadRule) -> RdbLoader<E> {
        let mut loader = RdbLoader::new(shared, rule);
        let keyspace = shared.engine.keyspace.beside();
        keyspace.set_clock(fresh_clock(shared));
        loader.keys.gate = None;
        loader.keys.into.beside = Some(Beside { keyspace, libraries: Vec::new(), indexes: Vec::new() });
        loader
    }
    /// For a full sync, before any bytes: a checksum is verified whatever `rdbchecksum` says. A replica of a cluster may be promoted
    /// without being asked, so it leaves no key out.
    pub(crate) fn of_primary(self) -> RdbLoader<E> {
        let mut options = load_options(&self.keys.shared);
        options.verify_checksum = true;
        options.skips_unknown &= !self.keys.shared.settings().is_cluster;
        RdbLoader { decoder: Decoder::new(options).at_scale(self.keys.shared.env.scale()), ..self }
    }
    /// Keys of the file that were not loaded: they were empty, or `rdb-skip-unknown` allowed it.
    pub(crate) fn left_out(&self) -> u64 {
        self.keys.into.left_out
    }
    /// What was loaded, if that was beside the data in use.
    pub fn into_beside(self) -> Option<Beside> {
        self.keys.into.beside
    }
    /// Takes the next bytes. Returns whether the file's end mark was among them.
    pub fn push(&mut self, bytes: &[u8]) -> Result<bool, LoadError> {
        self.decoder.push(bytes);
        self.keys.take_all(|bytes| Ok(self.decoder.next_packed(bytes)?))?;
        Ok(self.decoder.is_ended())
    }
    /// As [`RdbLoader::push`] of the last bytes: an error unless the file is complete. A long value is tried again only
    /// when many more bytes have come, so that the last one would wait for ever.
    pub fn push_last(&mut self, bytes: &[u8]) -> Result<(), LoadError> {
        self.push(bytes)?;
        self.finish()
    }
    /// No more bytes will come: an error unless the file is complete.
    pub fn finish(&mut self) -> Result<(), LoadError> {
        self.keys.take_all(|_| Ok(self.decoder.next_at_end()?.map(Packed::Event)))
    }
    /// Bytes that came behind the end mark.
    pub fn rest(&self) -> &[u8] {
        self.decoder.rest()
    }
    /// Bytes of the file that are taken in.
    pub fn offset(&self) -> u64 {
        self.decoder.offset()
    }
    pub fn loaded(&self) -> &Loaded {
        &self.keys.into.loaded
    }
}

fn load_options<E: Env>(shared: &Shared<E>) -> LoadOptions {
    let settings = shared.settings();
    LoadOptions {
        thresholds: settings.engine.thresholds.clone(),
        verify_checksum: settings.is_rdb_checked,
        skips_unknown: settings.is_unknown_skipped,
    }
}

/// Puts the events of an RDB file into the keyspace.
struct KeyLoader<E: Env> {
    pub(super) shared: Arc<Shared<E>>,
    /// `None`: the global lock is held exclusively by the caller, or no other thread sees what is loaded.
    gate: Option<GateReader>,
    pub(super) into: Into,
    /// `None`: there is no cold tier.
    room: Option<RoomMaker<E>>,
}

/// Where events go, and what they have brought.
struct Into {
    beside: Option<Beside>,
    /// The file has had indexes in Shoal's form. Those in the form of RediSearch are the same.
    has_own_indexes: bool,
    rule: LoadRule,
    now_ms: i64,
    loaded: Loaded,
    left_out: u64,
    /// The head of the file names the store of this node.
    is_of_own_store: bool,
    /// Keys whose places in memory are asked for together, before the first of them is put there.
    ready: Vec<(Ready, KeyAhead)>,
    /// Short strings of `ready` with their keys, one behind the other.
    bytes: Vec<u8>,
}

/// A key that is to be put into the keyspace.
enum Ready {
    Packed(StrRecord),
    Alone(Box<Record>),
    Thin(Box<ThinRecord>),
}

/// Where the value of a key is.
enum Source<'a> {
    File(Content<'a>),
    Flash(ThinValue),
}

/// Keys that are put in together: what a worker looks up at a time.
const TOGETHER: usize = 32;

/// The access clock of what is loaded now.
fn fresh_clock<E: Env>(shared: &Shared<E>) -> u32 {
    engine::keys::lru::fresh(shared.env.now().wall.0, shared.settings().engine.maxmemory_policy.is_lfu())
}

impl<E: Env> KeyLoader<E> {
    pub(super) fn new(shared: Arc<Shared<E>>, rule: LoadRule) -> KeyLoader<E> {
        let now_ms = shared.env.now().wall.0;
        shared.engine.keyspace.set_clock(fresh_clock(&shared));
        let gate = (!rule.is_exclusive).then(|| shared.engine.keyspace.gate().register());
        KeyLoader {
            room: RoomMaker::new(&shared),
            shared,
            gate,
            into: Into {
                beside: None,
                has_own_indexes: false,
                rule,
                now_ms,
                loaded: Loaded::default(),
                left_out: 0,
                is_of_own_store: false,
                ready: Vec::new(),
                bytes: Vec::new(),
            },
        }
    }
    /// Puts in all that `next` finds. It appends short strings to the bytes that it gets.
    fn take_all(
        &mut self,
        mut next: impl FnMut(&mut Vec<u8>) -> Result<Option<Packed>, LoadError>,
    ) -> Result<(), LoadError> {
        while let Some(found) = next(&mut self.into.bytes)? {
            if self.shared.state.is_shutting_down.load(Ordering::Relaxed) {
                return Err(LoadError::Ended);
            }
            let other = self.into.make_ready(&self.shared, found);
            if other.is_some() || self.into.ready.len() == TOGETHER {
                self.insert(other)?;
            }
        }
        self.insert(None)
    }

    /// Puts in the keys that are ready, then takes what came behind them.
    fn insert(&mut self, other: Option<Event>) -> Result<(), LoadError> {
        let inside = self.gate.as_mut().map(GateReader::enter_wait);
        self.into.insert_ready(&self.shared)?;
        other.map_or(Ok(()), |event| self.into.take_other(&self.shared, event))?;
        drop(inside);
        self.make_room();
        Ok(())
    }
    fn make_room(&mut self) {
        if let Some(room) = &mut self.room {
            room.make(self.into.keyspace(&self.shared));
        }
    }
}

impl Into {
    /// Adds a key to those that are ready. Returns what is none.
    fn make_ready<E: Env>(&mut self, shared: &Shared<E>, found: Packed) -> Option<Event> {
        let (ready, ahead) = match found {
            Packed::Str(record) => {
                let at = self.bytes.len() - record.value_len - record.key_len;
                let key = &self.bytes[at..at + record.key_len];
                (Ready::Packed(record), self.keyspace(shared).key_ahead(key))
            }
            Packed::Event(Event::Key(record)) => {
                let ahead = self.keyspace(shared).key_ahead(&record.key);
                (Ready::Alone(record), ahead)
            }
            Packed::Event(Event::Thin(record)) => {
                let ahead = self.keyspace(shared).key_ahead(&record.key);
                (Ready::Thin(record), ahead)
            }
            Packed::Event(other) => return Some(other),
        };
        self.ready.push((ready, ahead));
        None
    }

    fn keyspace<'a, E: Env>(&'a self, shared: &'a Shared<E>) -> &'a Keyspace {
        self.beside.as_ref().map_or(&*shared.engine.keyspace, |beside| &beside.keyspace)
    }

    fn take_index<E: Env>(&mut self, shared: &Shared<E>, definition: Vec<u8>) {
        match &mut self.beside {
            Some(beside) => beside.indexes.push(definition),
            None => load_index(shared, &definition),
        }
    }

    fn take_other<E: Env>(&mut self, shared: &Shared<E>, event: Event) -> Result<(), LoadError> {
        match event {
            Event::Aux(name, value) if name == INDEX_AUX || name == search::files::GRAPH_AUX => {
                self.has_own_indexes = true;
                self.take_index(shared, value);
            }
            Event::Search(_) if self.has_own_indexes => {}
            Event::Search(data) => match search::files::definitions_of(&data) {
                Ok(all) if !all.is_empty() && shared.settings().is_cluster => {
                    tracing::warn!("A cluster takes no indexes or dictionaries from a file: make them again");
                }
                Ok(all) => all.into_iter().for_each(|definition| self.take_index(shared, definition)),
                Err(error) => {
                    tracing::error!("Indexes are left out, make them again with FT.CREATE: {error}")
                }
            },
            Event::Aux(name, value) if name == thin_base::IDENTITY_AUX => {
                self.is_of_own_store =
                    thin_base::identity(shared).is_some_and(|own| own.to_string().as_bytes() == value);
            }
            Event::Aux(name, value) => take_aux(&mut self.loaded, &name, &value),
            Event::EmptyKey(key) => {
                self.left_out += 1;
                tracing::info!("rdbLoadObject skipping empty key: {}", String::from_utf8_lossy(&key));
            }
            Event::Skipped { key, what } => {
                self.left_out += 1;
                let key = String::from_utf8_lossy(&key);
                tracing::warn!("The key '{}' is left out: it holds {what}", key.escape_debug());
            }
            Event::Function(text) => match &mut self.beside {
                Some(beside) => beside.libraries.push(text),
                None => load_library(shared, self.rule, &text)?,
            },
            Event::ModuleAux(name) => tracing::warn!("Data of the module '{name}' were left out"),
            Event::Key(_) | Event::Thin(_) | Event::Header { .. } | Event::Sizes { .. } | Event::End => {}
        }
        Ok(())
    }

    fn insert_ready<E: Env>(&mut self, shared: &Shared<E>) -> Result<(), LoadError> {
        let (mut ready, mut bytes) = (std::mem::take(&mut self.ready), std::mem::take(&mut self.bytes));
        let keys: ArrayVec<KeyAhead, TOGETHER> = ready.iter().map(|(_, key)| *key).collect();
        let first_db = ready.first().map(|(ready, _)| match ready {
            Ready::Packed(record) => record.db,
            Ready::Alone(record) => record.db,
            Ready::Thin(record) => record.db,
        });
        if let Some(db) = first_db.and_then(|db| u16::try_from(db).ok())
            && db < self.keyspace(shared).databases()
        {
            self.keyspace(shared).prefetch(db, &keys);
        }
        let is_lfu = shared.settings().engine.maxmemory_policy.is_lfu();
        let is_delayed = shared.settings().load_delay_us > 0;
        let mut at = 0;
        for (ready, ahead) in ready.drain(..) {
            match ready {
                Ready::Packed(record) => {
                    let (key, rest) = bytes[at..].split_at(record.key_len);
                    at += record.key_len + record.value_len;
                    let StrRecord { db, expire_ms, idle_s, frequency, .. } = record;
                    let about = About { db, expire_ms, idle_s, frequency };
                    let source = Source::File(Content::Str(&rest[..record.value_len]));
                    self.insert(shared, key, ahead, source, about, is_lfu)?;
                }
                Ready::Alone(record) => {
                    let (about, source) = (About::of(&record), Source::File(Content::Owned(record.value)));
                    self.insert(shared, &record.key, ahead, source, about, is_lfu)?;
                }
                Ready::Thin(record) => {
                    self.insert(
                        shared,
                        &record.key,
                        ahead,
                        Source::Flash(record.value),
                        About::of(&record),
                        is_lfu,
                    )?;
                }
            }
            if is_delayed {
                delay(shared);
            }
        }
        bytes.clear();
        (self.ready, self.bytes) = (ready, bytes);
        Ok(())
    }

    fn insert<E: Env>(
        &mut self,
        shared: &Shared<E>,
        key: &[u8],
        KeyAhead { slot, hash }: KeyAhead,
        source: Source<'_>,
        about: About,
        is_lfu: bool,
    ) -> Result<(), LoadError> {
        let keyspace = self.beside.as_ref().map_or(&*shared.engine.keyspace, |beside| &beside.keyspace);
        let db = u16::try_from(about.db).ok().filter(|db| *db < keyspace.databases());
        let db = db.ok_or(LoadError::Database(about.db))?;
        let Into { rule, now_ms, loaded, is_of_own_store, .. } = self;
        // Who shares the file's history hears of what expires by DEL, and may have heard meanwhile that it lives on.
        let is_shared = loaded.replid.is_some() && loaded.offset.is_some();
        if rule.skips_expired && !is_shared && about.expire_ms.is_some_and(|at| at < *now_ms) {
            loaded.expired += 1;
            return Ok(());
        }
        let mut guard = keyspace.lock_wait(slot);
        let mut home = guard.db_mut(db);
        let lacking = |what: &str| LoadError::Thin(what.into());
        let entry = match source {
            Source::File(content) => home.load(key, hash, content, about.expire_ms, rule.may_replace),
            Source::Flash(_) if keyspace.tier().is_none() => return Err(lacking("none is set")),
            Source::Flash(_) if !*is_of_own_store => {
                return Err(lacking("the file thin-base there is missing or belongs to another base"));
            }
            Source::Flash(value) => home
                .load_thin(key, hash, value, about.expire_ms)
                .map_err(|error| lacking(&error.to_string()))?,
        };
        let entry = entry.ok_or_else(|| LoadError::Duplicate(key.to_vec()))?;
        loaded.keys += 1;
        match (about.idle_s, about.frequency) {
            (Some(idle_s), _) if !is_lfu => {
                let used_ms = now_ms.saturating_sub(idle_s.min(1 << 32) as i64 * 1000);
                entry.set_clock(engine::keys::lru::fresh(used_ms, false));
            }
            (_, Some(count)) if is_lfu => {
                entry.set_clock(engine::keys::lru::fresh(*now_ms, true) & !0xFF | count as u32);
            }
            _ => {}
        }
        Ok(())
    }
}

/// What a file says about a key besides its value. See [`Record`].
struct About {
    db: u32,
    expire_ms: Option<i64>,
    idle_s: Option<u64>,
    frequency: Option<u8>,
}

impl About {
    fn of<V>(record: &Record<V>) -> About {
        let Record { db, expire_ms, idle_s, frequency, .. } = *record;
        About { db, expire_ms, idle_s, frequency }
    }
}

/// `key-load-delay`, for tests of what happens meanwhile.
fn delay<E: Env>(shared: &Shared<E>) {
    let delay_us = shared.settings().load_delay_us;
    if delay_us > 0 {
        shared.env.stall(Duration::from_micros(delay_us));
    }
}

/// Puts a function library into the node's set.
fn load_library<E: Env>(shared: &Shared<E>, rule: LoadRule, text: &[u8]) -> Result<(), LoadError> {
    let libraries = &shared.engine.scripts.libraries;
    match libraries.load(text, rule.may_replace) {
        Ok(_) => Ok(()),
        Err(error) => Err(LoadError::Library(error.to_string())),
    }
}

/// Name of the fields of an RDB file that hold the definitions of indexes.
pub const INDEX_AUX: &[u8] = b"shoal-search";

/// Makes the index of a definition. Its documents are put in later. Data without one of their indexes are better than none.
pub fn load_index<E: Env>(shared: &Shared<E>, definition: &[u8]) {
    if shared.settings().is_cluster && !definition.starts_with(search::files::GRAPH_MARK) {
        // The topology says which there are.
        return;
    }
    let (seed, now_ms) = (shared.engine.keyspace.hash(b"search"), shared.env.now().wall.0);
    if let Err(error) = shared.engine.search.load(definition, seed, now_ms) {
        tracing::error!("An index is left out, make it again with FT.CREATE: {error}");
    }
}

fn take_aux(loaded: &mut Loaded, name: &[u8], value: &[u8]) {
    let text = String::from_utf8_lossy(value);
    match name {
        b"repl-id" => loaded.replid = ReplId::from_hex(value),
        b"repl-offset" => loaded.offset = text.parse().ok(),
        b"repl-stream-db" => loaded.stream_db = text.parse().ok(),
        b"aof-base" => loaded.is_log_base = value == b"1",
        b"redis-ver" => tracing::info!("Loading RDB produced by version {text}"),
        _ => {}
    }
}

/// Loads `dbfilename`, in one go. `None`: there is none.
pub fn load_rdb<E: Env>(shared: &Arc<Shared<E>>, rule: LoadRule) -> Result<Option<Loaded>, LoadError> {
    let path = shared.settings().dbfilename.clone();
    let disk = shared.env.disk();
    if !disk.exists(&path).map_err(RdbError::Io)? {
        return Ok(None);
    }
    let mut file = disk.open_read(&path).map_err(RdbError::Io)?;
    let progress = &shared.persist.progress;
    progress.begin(shared.env.now().wall.0 / 1000, disk.len(&path).unwrap_or(0));
    let mut loader = RdbLoader::new(shared, rule);
    // INFO shows the progress after each.
    let mut chunk = vec![0; CHUNK_BYTES.min(shared.settings().load_events_bytes)];
    loop {
        progress.loaded.store(loader.offset(), Ordering::Relaxed);
        match file.read(&mut chunk) {
            Ok(0) => loader.finish()?,
            Ok(n) => drop(loader.push(&chunk[..n])?),
            Err(e) if e.kind() == std::io::ErrorKind::Interrupted => continue,
            Err(e) => return Err(RdbError::Io(e).into()),
        }
        if loader.decoder.is_ended() {
            return Ok(Some(loader.keys.into.loaded));
        }
    }
}

/// Loads what an earlier life kept: the log if it is on, else the snapshot. Returns the log's files as far as there
/// are any. `Err`: what stands in the way of a start. Meanwhile clients are told that data are loaded; on a thread that
/// no client waits for.
pub fn load<E: Env>(shared: &Arc<Shared<E>>) -> Result<Option<Found>, String> {
    assert!(shared.state.is_loading.load(Ordering::Relaxed), "nobody sees half of the data");
    let started = shared.env.now().mono;
    let seconds = || shared.env.now().mono.since(started).as_secs_f64();
    let (mut found, claims) = (None, &shared.persist.claims);
    if !claims.lock_dir(&*shared.env.disk(), &shared.run_id) && !shared.settings().save.is_empty() {
        let name = shared.settings().dbfilename.clone();
        tracing::warn!(
            "Another server uses the same dir. If it saves to {name} too, the last save replaces the other's"
        );
    }
    if shared.settings().appendonly {
        // Before it is read: loading cuts off a command that another server is about to complete.
        claims
            .lock_log(&*shared.env.disk(), &shared.settings())
            .inspect_err(|text| tracing::warn!("{text}"))?;
        let files = LogFiles::find(&*shared.env.disk(), &shared.settings()).map_err(|e| fatal(&e.into()))?;
        if let Found::Set(files) = &files {
            let loaded = match load_log(shared, files) {
                Err(error @ (LoadError::Thin(_) | LoadError::Apply(ApplyError::Unreadable))) => {
                    do_without_log(shared, &error);
                    return Ok(None);
                }
                loaded => loaded.map_err(|e| fatal(&e))?,
            };
            recover_offset(shared, files, loaded.offset);
            tracing::info!("DB loaded from append only file: {:.3} seconds", seconds());
        }
        found = Some(files);
    }
    if !matches!(found, Some(Found::Set(_))) {
        thin_base::check_unclaimed(shared)?;
        let rule = LoadRule { skips_expired: true, may_replace: false, is_exclusive: false };
        if let Some(loaded) = load_rdb(shared, rule).map_err(|e| fatal(&e))? {
            note(shared, &loaded);
            if let (Some(replid), Some(offset), false) = (loaded.replid, loaded.offset, loaded.is_log_base) {
                shared.replication.recover(&shared.feed, replid, Offset(offset));
                shared.state.stream_db.store(loaded.stream_db.unwrap_or(0).into(), Ordering::Relaxed);
            }
            tracing::info!("DB loaded from disk: {:.3} seconds", seconds());
            if found.is_some() {
                tracing::warn!("There was no append only file: the snapshot becomes its base");
            }
        }
    }
    Ok(found)
}

/// Drops what was loaded of a log for which `cold-dir` lacks values. The node is then as after a full sync that was cut off.
fn do_without_log<E: Env>(shared: &Shared<E>, error: &LoadError) {
    let text = format!("The append only file cannot be loaded: {error}");
    tracing::warn!("{text}");
    let closed = shared.close_gate();
    clear(shared);
    drop(closed);
    shared.state.is_partial.store(true, Ordering::Release);
    let advice = "Put the folder back. If another node or a backup has the data, remove the append only file and empty cold-dir.";
    _ = shared.persist.lacking.set(format!("{text}. {advice}"));
}

/// Shows in INFO what was loaded.
pub fn note<E: Env>(shared: &Shared<E>, loaded: &Loaded) {
    tracing::info!("Done loading RDB, keys loaded: {}, keys expired: {}.", loaded.keys, loaded.expired);
    let mut status = shared.persist.status();
    (status.loaded_keys, status.loaded_expired) = (loaded.keys, loaded.expired);
}

fn fatal(error: &LoadError) -> String {
    let text = match error {
        LoadError::Ended => {
            tracing::info!("Loading is given up, since the node ends.");
            return error.to_string();
        }
        LoadError::Aof(AofError::Truncated { file, offset }) => format!(
            "Unexpected end of file reading the append only file {file} (the last whole unit ends at {offset}). You can: 1) Make a backup of your AOF file, then use ./redis-check-aof --fix <filename.manifest>. 2) Alternatively you can set the 'aof-load-truncated' configuration option to yes and restart the server."
        ),
        LoadError::Aof(AofError::Corrupt { file, offset, what }) => format!(
            "Bad file format reading the append only file {file} at offset {offset} ({what}): make a backup of your AOF file, then use ./redis-check-aof --fix <filename.manifest>"
        ),
        LoadError::Aof(error) => format!("Fatal error loading the append only file: {error}. Exiting."),
        LoadError::Apply(error) => format!("Fatal error replaying the append only file: {error}. Exiting."),
        error => format!("Fatal error loading the DB: {error}. Exiting."),
    };
    tracing::warn!("{text}");
    text
}

fn load_log<E: Env>(shared: &Arc<Shared<E>>, files: &LogFiles) -> Result<Loaded, LoadError> {
    let settings = shared.settings.load_full();
    let options = AofOptions {
        rdb: load_options(shared),
        load_truncated: settings.aof_load_truncated,
        corrupt_tail_max: settings.aof_corrupt_tail_bytes_max,
    };
    // Redis: expired keys of the base are loaded as well, for the commands that follow expect them.
    let rule = LoadRule { skips_expired: false, may_replace: false, is_exclusive: false };
    let mut keys = KeyLoader::new(shared.clone(), rule);
    let mut applier = Applier::new(shared.clone());
    let disk = shared.env.disk();
    let names = files.manifest.base.iter().chain(&files.manifest.increments);
    let total = names.map(|f| disk.len(&format!("{}/{}", files.dir(), f.name)).unwrap_or(0)).sum();
    let progress = &shared.persist.progress;
    progress.begin(shared.env.now().wall.0 / 1000, total);
    let mut take = |part: Part<'_>| -> Result<(), LoadError> {
        if shared.state.is_shutting_down.load(Ordering::Relaxed) {
            return Err(LoadError::Ended);
        }
        match part {
            Part::Rdb(mut rdb) => {
                rdb.allow_thin();
                keys.take_all(|bytes| Ok(rdb.next_packed(bytes)?))?;
            }
            Part::Units(units) => {
                units.iter().for_each(|_| delay(shared));
                applier.read_ahead(units);
                applier.apply_units(units)?;
                keys.make_room();
            }
            Part::Read(bytes) => _ = progress.loaded.fetch_add(bytes, Ordering::Relaxed),
        }
        Ok(())
    };
    let report = load_parts(&*disk, files.dir(), &files.manifest, &options, &mut take)?;
    if let Some((path, tail)) = report.cut {
        match tail.corrupt {
            None => tracing::warn!("!!! Warning: short read while loading the AOF file {path}!!!"),
            Some(what) => tracing::warn!("!!! Warning: corrupt tail of the AOF file {path}: {what} !!!"),
        }
        tracing::warn!("AOF {path} loaded anyway because aof-load-truncated is enabled");
        tracing::warn!("Truncating the AOF {path} at offset {}", tail.valid);
    }
    let mut status = shared.persist.status();
    status.loaded_keys = keys.into.loaded.keys;
    drop(status);
    Ok(keys.into.loaded)
}

/// Puts what the log holds in the place of all data. The log is durable up to the feed's end, and there are no writes.
pub fn reload_log<E: Env>(shared: &Arc<Shared<E>>) -> Result<(), String> {
    let found = LogFiles::find(&*shared.env.disk(), &shared.settings()).map_err(|e| e.to_string())?;
    let Found::Set(files) = found else {
        return Err("there is no append only file".into());
    };
    let closed = shared.close_gate();
    clear(shared);
    drop(closed);
    load_log(shared, &files).map(drop).map_err(|e| e.to_string())
}

/// The increments are the feed's bytes from the base's offset on, so that their lengths say how far our copy reaches.
/// The cluster compares that when it chooses a primary.
fn recover_offset<E: Env>(shared: &Arc<Shared<E>>, files: &LogFiles, base: Option<u64>) {
    let disk = shared.env.disk();
    let length = |name: &str| disk.len(&format!("{}/{name}", files.dir())).unwrap_or(0);
    let Some(base) = base else { return };
    let offset = Offset(base + files.manifest.increments.iter().map(|f| length(&f.name)).sum::<u64>());
    shared.feed.restart(offset);
    shared.restart_release(offset.0);
    shared.replication.set_recovered(Epoch(0), offset);
}

/// Empties all databases, and forgets all function libraries and indexes. The global lock is held exclusively.
pub(super) fn clear<E: Env>(shared: &Shared<E>) {
    shared.engine.scripts.libraries.flush();
    shared.engine.search.on_emptied(shared.settings().is_cluster);
    let keyspace = &shared.engine.keyspace;
    for slot in Slot::all() {
        let mut guard = keyspace.lock_wait(slot);
        for db in 0..keyspace.databases() {
            drop(guard.db_mut(db).take_table());
        }
    }
}
