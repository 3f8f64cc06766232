//! Loading: RDB as it arrives, and at start the log or the snapshot of an earlier life.
//!
//! Invariant: what is wrong with a file is said with its name, and ends the start; nothing is served from half a file.

use super::aof_files::{Found, LogFiles};
use super::foreign::Indexes;
use super::key_batch::{Inserted, KeyBatch, Target, delay};
use super::replay::{Applier, ApplyError};
use super::thin_base;
use super::thread_pool::ThreadPool;
use crate::cold::loading::RoomMaker;
use crate::env::Env;
use crate::shared::Shared;
use engine::execute::decision;
use engine::feeds::Feeds;
use engine::regions::Regions;
use engine::slot_state::{SlotState, piece};
use proto::{Epoch, Offset, ReplId, Slot};
use std::fmt;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::aof::{AofError, AofOptions, Part, UNITS_MAX, load_batches};
use storage::rdb::{Decoder, Event, KEYS_AUX, LoadOptions, Packed, RdbError, Section};
use storage::{GateReader, Keyspace};

/// Bytes read from a file at a time.
const CHUNK_BYTES: usize = 1 << 20;
/// Commands of the log that several threads share at a time. Choice: a millisecond of work.
const SHARED_UNITS_MAX: usize = 4096;

/// The auxiliary field with the term and shard of a snapshot's data. A failover compares copies by it (D20).
pub(super) const TERM_AUX: &[u8] = b"shoal-term";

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
    /// A part of what the file holds for regions or change feeds cannot be read.
    Regions(String),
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
            LoadError::Regions(what) => write!(f, "{}", what.trim_start_matches("ERR ")),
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
    pub regions: Regions,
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
        loader.keys.into.beside = Some(Beside {
            keyspace,
            libraries: Vec::new(),
            indexes: Vec::new(),
            regions: Regions::default(),
        });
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
    /// Keys and indexes of the file that were not loaded: they were empty, or `rdb-skip-unknown` allowed it.
    pub(crate) fn left_out(&self) -> u64 {
        self.keys.into.left_out
    }
    /// What was loaded, if that was beside the data in use.
    pub fn into_beside(self) -> Option<Beside> {
        self.keys.into.beside
    }
    /// The outboxes and positions that belong to [`RdbLoader::into_beside`].
    pub(crate) fn feeds_beside(&self) -> Arc<Feeds> {
        self.keys.into.feeds_beside.clone()
    }
    /// Takes the next bytes. Returns whether the file's end mark was among them.
    pub fn push(&mut self, bytes: &[u8]) -> Result<bool, LoadError> {
        self.decoder.push(bytes);
        self.keys.take_all(&mut self.decoder, false)?;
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
        self.keys.take_all(&mut self.decoder, true)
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

pub(super) fn load_options<E: Env>(shared: &Shared<E>) -> LoadOptions {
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
    batch: KeyBatch,
    /// `None`: all is done on the caller's thread.
    pool: Option<ThreadPool>,
}

/// Where events go, and what they have brought.
struct Into {
    beside: Option<Beside>,
    /// The outboxes and positions that belong to `beside`.
    feeds_beside: Arc<Feeds>,
    /// The file has had indexes in Shoal's form. Those in the form of RediSearch are the same.
    has_own_indexes: bool,
    rule: LoadRule,
    now_ms: i64,
    loaded: Loaded,
    left_out: u64,
    /// The head of the file names the store of this node.
    is_of_own_store: bool,
    /// The file has had a field that only Shoal writes, and all of its files have.
    has_own_end: bool,
    /// Bytes of the file that are read.
    offset: u64,
}

/// Whether several threads load. With `cold-dir` one thread does, and makes room after every few keys.
fn shares_work<E: Env>(shared: &Shared<E>) -> bool {
    shared.inboxes.len() > 1
        && shared.engine.keyspace.tier().is_none()
        && shared.settings().load_delay_us == 0
}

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
            batch: KeyBatch::default(),
            pool: shares_work(&shared).then(ThreadPool::default),
            shared,
            gate,
            into: Into {
                beside: None,
                feeds_beside: Arc::default(),
                has_own_indexes: false,
                rule,
                now_ms,
                loaded: Loaded::default(),
                left_out: 0,
                is_of_own_store: false,
                has_own_end: false,
                offset: 0,
            },
        }
    }
    /// Puts in all that the decoder has. `is_last`: no more bytes will come.
    fn take_all(&mut self, decoder: &mut Decoder, is_last: bool) -> Result<(), LoadError> {
        loop {
            if self.shared.state.is_shutting_down.load(Ordering::Relaxed) {
                return Err(LoadError::Ended);
            }
            let sections = if self.pool.is_some() { decoder.next_sections() } else { Vec::new() };
            if !sections.is_empty() {
                self.insert_sections(&sections)?;
                continue;
            }
            let found = match is_last {
                true => decoder.next_at_end()?.map(Packed::Event),
                false => decoder.next_packed(&mut self.batch.bytes)?,
            };
            let Some(found) = found else { return self.insert(None) };
            let other = self.batch.add(self.into.keyspace(&self.shared), found);
            if other.is_some() || self.batch.is_full() {
                self.into.offset = decoder.offset();
                self.insert(other)?;
            }
        }
    }

    /// Puts in the keys of the batch, then takes what came behind them.
    fn insert(&mut self, other: Option<Event>) -> Result<(), LoadError> {
        let (inside, mut count) = (self.gate.as_mut().map(GateReader::enter_wait), Inserted::default());
        self.batch.insert(&self.into.target(&self.shared), &mut count)?;
        self.into.take(&self.shared, count, other)?;
        drop(inside);
        self.make_room();
        Ok(())
    }

    /// This thread holds the global lock for all that take part.
    fn insert_sections(&mut self, sections: &[Section<'_>]) -> Result<(), LoadError> {
        self.insert(None)?;
        let _inside = self.gate.as_mut().map(GateReader::enter_wait);
        let (target, pool) = (self.into.target(&self.shared), self.pool.as_mut().expect("it has sections"));
        for result in pool.map(&self.shared, sections, |_, section| target.insert_section(section)) {
            let (count, others) = result?;
            self.into.take(&self.shared, count, others)?;
        }
        Ok(())
    }

    fn make_room(&mut self) {
        if let Some(room) = &mut self.room {
            room.make(self.into.keyspace(&self.shared));
        }
    }
}

impl Into {
    fn target<'a, E: Env>(&'a self, shared: &'a Shared<E>) -> Target<'a, E> {
        // Who shares the file's history hears of what expires by DEL, and may have heard meanwhile that it lives on.
        let is_shared = self.loaded.replid.is_some() && self.loaded.offset.is_some();
        Target {
            shared,
            keyspace: self.keyspace(shared),
            // Change feeds tell of keys that have expired while the server was down.
            skips_expired: self.rule.skips_expired && !is_shared && !shared.changes.feeds.is_on(),
            may_replace: self.rule.may_replace,
            now_ms: self.now_ms,
            is_of_own_store: self.is_of_own_store,
        }
    }

    /// Counts keys that were put in, and takes the events that came with them.
    fn take<E: Env>(
        &mut self,
        shared: &Shared<E>,
        count: Inserted,
        others: impl IntoIterator<Item = Event>,
    ) -> Result<(), LoadError> {
        self.loaded.keys += count.keys;
        self.loaded.expired += count.expired;
        others.into_iter().try_for_each(|event| self.take_other(shared, event))
    }

    fn keyspace<'a, E: Env>(&'a self, shared: &'a Shared<E>) -> &'a Keyspace {
        self.beside.as_ref().map_or(&*shared.engine.keyspace, |beside| &beside.keyspace)
    }

    /// Whether Shoal has written the base of a log. Its first releases are known by the history, which Redis does not name there.
    fn is_own_base(&self) -> bool {
        self.has_own_end || self.loaded.is_log_base && self.loaded.replid.is_some()
    }

    /// Shows in INFO what was left out.
    fn count_left_out<E: Env>(&self, shared: &Shared<E>) {
        shared.replication.dropped.fetch_add(self.left_out, Ordering::Relaxed);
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
            Event::Aux(name, value) if piece::is_aux(&name) => {
                let state = match &self.beside {
                    Some(beside) => {
                        SlotState { regions: Some(&beside.regions), feeds: Some(&self.feeds_beside) }
                    }
                    None => shared.engine.feed.slot_state(),
                };
                let taken = state.take_piece(&value, shared.settings().is_cluster);
                taken.map_err(|error| LoadError::Regions(error.to_string()))?;
            }
            Event::Aux(name, record) if name == decision::AUX && shared.settings().is_cluster => {
                if let Err(error) = decision::take(self.keyspace(shared), &record) {
                    tracing::error!("A transaction over several shards may be half done: {error}");
                }
            }
            Event::Search(_) if self.has_own_indexes => {}
            Event::Search(data) => {
                let Indexes { definitions, left_out } = Indexes::read(shared, &data, self.offset)?;
                definitions.into_iter().for_each(|definition| self.take_index(shared, definition));
                for what in left_out {
                    self.left_out += 1;
                    tracing::warn!("Left out of the snapshot: {what}");
                }
            }
            Event::Aux(name, _) if name == KEYS_AUX => self.has_own_end = true,
            Event::Aux(name, value) if name == thin_base::IDENTITY_AUX => {
                self.is_of_own_store =
                    thin_base::identity(shared).is_some_and(|own| own.to_string().as_bytes() == value);
            }
            Event::Aux(name, value) if name == TERM_AUX => {
                // Once the cluster runs, its control loop says the term.
                if shared.settings().is_cluster && shared.view.load().is_none() {
                    shared.replication.state().snapshot_term = String::from_utf8(value.to_vec()).ok();
                }
            }
            Event::Aux(name, value) => take_aux(&mut self.loaded, &name, &value),
            Event::EmptyKey(key) => {
                self.left_out += 1;
                let key = String::from_utf8_lossy(&key);
                tracing::info!(
                    "rdbLoadObject skipping empty key: {}",
                    crate::observe::user_data::shown(&key)
                );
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
            Event::Key(_)
            | Event::Thin(_)
            | Event::Graph(_)
            | Event::Header { .. }
            | Event::Sizes { .. }
            | Event::End => {}
        }
        Ok(())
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
        shared.replication.dropped.fetch_add(1, Ordering::Relaxed);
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
            loader.keys.into.count_left_out(shared);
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
        let failed = |error| {
            if !matches!(error, LoadError::Ended) {
                tracing::warn!("The RDB file {} cannot be loaded", shared.settings().dbfilename);
            }
            fatal(&error)
        };
        if let Some(loaded) = load_rdb_at_start(shared).map_err(failed)? {
            note(shared, &loaded);
            if let (Some(replid), Some(offset), false) = (loaded.replid, loaded.offset, loaded.is_log_base) {
                shared.replication.recover(&shared.feed, replid, Offset(offset));
                shared.replication.set_recovered(Epoch(0), Offset(offset));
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

/// A region keeps its expired keys for ordinary expiry, which records them: another region may have extended their time to live.
/// Only the end of a file shows that it is a region's, so it is loaded again if keys were left out.
fn load_rdb_at_start<E: Env>(shared: &Arc<Shared<E>>) -> Result<Option<Loaded>, LoadError> {
    let rule = LoadRule { skips_expired: true, may_replace: false, is_exclusive: false };
    let loaded = load_rdb(shared, rule)?;
    let is_region = shared.regions.data.has_ledgers() && !shared.env.lacks_rule("R37");
    if !is_region || loaded.as_ref().is_none_or(|loaded| loaded.expired == 0) {
        return Ok(loaded);
    }
    tracing::info!("The RDB file belongs to a region, so it is loaded again with its expired keys");
    let closed = shared.close_gate();
    clear(shared);
    drop(closed);
    load_rdb(shared, LoadRule { skips_expired: false, ..rule })
}

/// Whether [`load`] would find anything.
pub(crate) fn has_data_files<E: Env>(shared: &Shared<E>) -> Result<bool, String> {
    Ok(has_log(shared)?
        || shared.env.disk().exists(&shared.settings().dbfilename).map_err(|e| e.to_string())?)
}

/// Whether [`load`] would find an append-only file.
pub(crate) fn has_log<E: Env>(shared: &Shared<E>) -> Result<bool, String> {
    let (disk, settings) = (shared.env.disk(), shared.settings());
    Ok(settings.appendonly
        && matches!(LogFiles::find(&*disk, &settings).map_err(|e| e.to_string())?, Found::Set(_)))
}

/// Drops what was loaded of a log for which `cold-dir` lacks values. The node is then as after a full sync that was cut off.
fn do_without_log<E: Env>(shared: &Shared<E>, error: &LoadError) {
    let text = format!("The append only file cannot be loaded: {error}");
    tracing::warn!("{text}");
    let closed = shared.close_gate();
    clear(shared);
    drop(closed);
    shared.state.is_partial.store(true, Ordering::Release);
    let advice = "Put the directory back. If another node or a backup has the data, remove the append only file and empty cold-dir.";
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
            tracing::info!("Loading is aborted, since the server shuts down.");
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
                let (decoder, path, is_last) = rdb.parts();
                keys.take_all(decoder, is_last).map_err(|error| match error {
                    LoadError::Rdb(error) => AofError::Rdb { file: path.into(), error }.into(),
                    error => error,
                })?;
            }
            Part::Units(units) => {
                units.iter().for_each(|_| delay(shared));
                applier.read_ahead(units);
                applier.set_foreign(!keys.into.is_own_base());
                applier.apply_units(units).map_err(|error| with_remedy(error, &applier))?;
                keys.make_room();
            }
            Part::Read(bytes) => _ = progress.loaded.fetch_add(bytes, Ordering::Relaxed),
        }
        Ok(())
    };
    let units_max = if shares_work(shared) { SHARED_UNITS_MAX } else { UNITS_MAX };
    let report = load_batches(&*disk, files.dir(), &files.manifest, &options, units_max, &mut take)?;
    if let Some((path, tail)) = report.cut {
        match tail.corrupt {
            None => tracing::warn!("!!! Warning: short read while loading the AOF file {path}!!!"),
            Some(what) => tracing::warn!("!!! Warning: corrupt tail of the AOF file {path}: {what} !!!"),
        }
        tracing::warn!("AOF {path} loaded anyway because aof-load-truncated is enabled");
        tracing::warn!("Truncating the AOF {path} at offset {}", tail.valid);
    }
    keys.into.count_left_out(shared);
    let mut status = shared.persist.status();
    status.loaded_keys = keys.into.loaded.keys;
    drop(status);
    Ok(keys.into.loaded)
}

/// Says how to load the rest of a log with a command that is unknown, or fails.
fn with_remedy<E: Env>(error: ApplyError, applier: &Applier<E>) -> ApplyError {
    if !applier.has_failed_write() && !matches!(error, ApplyError::Unknown(_)) {
        return error;
    }
    ApplyError::Command(format!(
        "{error}. To load the rest without what it wrote, set 'rdb-skip-unknown yes'"
    ))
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
    // The base may be the file of a full sync, and the increments go beyond its term.
    shared.replication.state().snapshot_term = None;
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
    shared.backup.forget_stream();
    shared.engine.scripts.libraries.flush();
    shared.engine.search.on_emptied(shared.settings().is_cluster);
    drop(shared.replace_slot_state(SlotState::default()));
    let keyspace = &shared.engine.keyspace;
    for slot in Slot::all() {
        let mut guard = keyspace.lock_wait(slot);
        for db in 0..keyspace.databases() {
            drop(guard.db_mut(db).take_table());
        }
    }
}
