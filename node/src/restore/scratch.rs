//! A node without ports, files or background work, in which one shard is replayed. Nothing expires in it, or a later PERSIST would be lost.

use super::Place;
use super::slot_filter::SlotFilter;
use crate::backup::bases::{RDB_VERSION, Temporary};
use crate::backup::marks::take_indexes;
use crate::backup::owner::unusable;
use crate::backup::place::READS_MAX;
use crate::cold::loading::RoomMaker;
use crate::config::{BULK_BYTES_MAX, Config, NodeSettings};
use crate::env::Env;
use crate::persist::{Applier, FileSink, LoadRule, RdbLoader, SnapshotRequest, snapshot};
use crate::shared::Shared;
use ::search::definitions::Definitions;
use backup::catalogue::Replay;
use backup::log::{Entry, LogReader};
use backup::mark::Mark;
use backup::name::{Kind, Name, SINGLE, Term};
use backup::object::{BaseEnd, read_log};
use backup::plan::Backup;
use backup::{Error, Result, Stamp};
use futures_util::TryStreamExt;
use proto::Slot;
use std::cell::Cell;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use storage::Disk;
use storage::cold::{LOCK, RESTORE_FOLDER};

/// Pieces of a base are large.
const PIECES_AT_A_TIME: usize = 2;
/// Of commands that are carried out together, and of a file that are read at a time.
pub(super) const CHUNK_BYTES: usize = 1 << 20;

/// `cold-dir` and `maxmemory`, for a shard that is larger than the memory.
#[derive(Clone)]
pub struct Flash {
    pub folder: String,
    pub maxmemory: String,
}

/// Counts the bytes that are replayed.
pub struct Progress {
    done: Cell<u64>,
    total: Cell<u64>,
    show: Box<dyn Fn(u64, u64)>,
}

impl Progress {
    /// `show` gets those that are done, and all.
    pub fn new(show: impl Fn(u64, u64) + 'static) -> Progress {
        Progress { done: Cell::new(0), total: Cell::new(0), show: Box::new(show) }
    }

    pub(super) async fn expect<E: Env>(
        &self,
        place: &Place<E>,
        base: Option<Name>,
        logs: &[Name],
    ) -> Result<()> {
        let base_bytes = match base {
            Some(base) => BaseEnd::parse(&base, &place.read(base).await?)?.bytes,
            None => 0,
        };
        let log_bytes = logs.iter().map(|log| log.offsets().1 - log.offsets().0);
        self.total.set(log_bytes.chain([base_bytes]).fold(self.total.get(), u64::saturating_add));
        self.add(0);
        Ok(())
    }

    pub(super) fn total(&self) -> u64 {
        self.total.get()
    }

    pub(super) fn add(&self, bytes: usize) {
        self.done.set(self.done.get() + bytes as u64);
        (self.show)(self.done.get(), self.total.get());
    }
}

pub(super) struct Scratch<E: Env> {
    pub shared: Arc<Shared<E>>,
    room: Option<RoomMaker<E>>,
    /// `None`: all slots are replayed.
    filter: Option<SlotFilter>,
}

impl<E: Env> Scratch<E> {
    pub async fn new(env: &E, databases: u16, flash: Option<&Flash>) -> Result<Scratch<E>> {
        let mut config = Config::default();
        // The writes were accepted once, whatever the limit was then.
        let mut directives =
            vec![("databases", databases.to_string()), ("proto-max-bulk-len", BULK_BYTES_MAX.to_string())];
        if let Some(Flash { folder, maxmemory }) = flash {
            env.disk_of(folder).create_dir(RESTORE_FOLDER).map_err(|error| unusable(folder, &error))?;
            let own = format!("{folder}/{RESTORE_FOLDER}");
            wait_until_free(&*env.disk_of(&own)).await;
            directives.push(("cold-dir", own));
            directives.push(("maxmemory", maxmemory.clone()));
        }
        for (name, value) in directives {
            let wrong = |_| Error::Local(format!("{value} is no value of {name}"));
            config.set(name, std::slice::from_ref(&value), true).map_err(wrong)?;
        }
        let workers = if env.has_side_threads() { crate::node::worker_count(0) } else { 1 };
        let settings = NodeSettings::from(&config);
        let shared = crate::node::build(env.clone(), config, settings, workers).0;
        crate::cold::open(&shared).map_err(Error::Local)?;
        Ok(Scratch { room: RoomMaker::new(&shared), shared, filter: None })
    }

    /// `base` is the object that ends it.
    pub async fn of_base(
        place: &Place<E>,
        base: Name,
        flash: Option<&Flash>,
        filter: Option<SlotFilter>,
        progress: &Progress,
    ) -> Result<Scratch<E>> {
        let (end, offset) = (BaseEnd::parse(&base, &place.read(base).await?)?, base.offsets().0);
        let mut scratch = Scratch::new(&place.env, end.databases, flash).await?;
        scratch.filter = filter;
        let unloadable = |why: &dyn std::fmt::Display| {
            Error::Damaged(format!("The base of {base} cannot be loaded: {why}"))
        };
        let mut loader = scratch.loader();
        let pieces = (0..end.pieces).map(|number| Name { kind: Kind::Piece { offset, number }, ..base });
        let mut pieces = place.read_all(pieces, PIECES_AT_A_TIME);
        while let Some((_, piece)) = pieces.try_next().await? {
            for chunk in piece.chunks(CHUNK_BYTES) {
                loader.push(chunk).map_err(|error| unloadable(&error))?;
                scratch.apply_filter();
            }
            if scratch.is_void() {
                return Ok(scratch);
            }
            progress.add(piece.len());
        }
        loader.finish().map_err(|error| unloadable(&error))?;
        scratch.apply_filter();
        if loader.left_out() > 0 {
            return Err(unloadable(&"it has keys that this release cannot read"));
        }
        // What is restored belongs to no region, and has no outboxes.
        drop(scratch.shared.replace_slot_state(Default::default()));
        Ok(scratch)
    }

    /// Whether the filter has left out what a wanted key needs. Nothing more is replayed then.
    pub fn is_void(&self) -> bool {
        self.filter.as_ref().is_some_and(|filter| filter.is_crossed)
    }

    fn apply_filter(&mut self) {
        let Some(mut filter) = self.filter.take() else { return };
        // A rule of a time series writes to a key that no command names.
        filter.is_crossed |= self.shared.engine.keyspace.linking() == storage::Linking::AcrossSlots;
        self.keep_slots(|slot| filter.wants(slot));
        self.filter = Some(filter);
    }

    fn loader(&self) -> RdbLoader<E> {
        RdbLoader::new(
            &self.shared,
            LoadRule { skips_expired: false, may_replace: true, is_exclusive: false },
        )
    }

    /// Adds the keys, functions and indexes of a file that [`Scratch::save`] has written.
    pub async fn add_file(&mut self, file: &Temporary, bytes: u64) -> Result<()> {
        let (before, mut loader) = (self.take_definitions(), self.loader());
        let unloadable = |error| Error::Local(format!("{} cannot be loaded: {error}", file.path));
        for start in (0..bytes).step_by(CHUNK_BYTES) {
            loader
                .push(&file.read(&self.shared.env, start, (CHUNK_BYTES as u64).min(bytes - start)).await?)
                .map_err(unloadable)?;
        }
        loader.finish().map_err(unloadable)?;
        let all = self.take_definitions().into_iter().chain(before).collect();
        self.define(&all)
    }

    /// The base of `replay` is loaded. Carries out its log, at most up to the offset `end`.
    pub async fn replay(
        &mut self,
        place: &Place<E>,
        backup: &Backup,
        replay: &Replay,
        end: u64,
        progress: &Progress,
    ) -> Result<()> {
        let Replay { base, until, .. } = *replay;
        // The voters of a cluster decide its indexes, whatever its commands do.
        let mut indexes = (base.home.shard != SINGLE).then(|| self.take_definitions());
        let (mut reader, mut applier) = (LogReader::new(base.stamp), Applier::new(self.shared.clone()));
        let (mut logs, mut commands) = (place.read_all(replay.logs.clone(), READS_MAX), Vec::new());
        while !self.is_void()
            && let Some((log, content)) = logs.try_next().await?
        {
            let (stream, from) = (read_log(&log, &content)?.1, log.offsets().0);
            let at = |offset: u64| offset.saturating_sub(from).min(stream.len() as u64) as usize;
            for chunk in stream[at(base.offsets().0)..at(end)].chunks(CHUNK_BYTES) {
                let mut taken = Ok(());
                reader.push(chunk, &mut |stamp, entry| match entry {
                    Entry::Command { args, raw }
                        if stamp <= until || args[0].eq_ignore_ascii_case(b"SELECT") =>
                    {
                        match &mut self.filter {
                            Some(filter) => filter.push(args, raw, &mut commands),
                            None => commands.extend_from_slice(raw),
                        }
                    }
                    Entry::Mark(mark) if stamp <= until => {
                        taken = taken.clone().and(take_mark(&mark, backup, &log, &mut indexes))
                    }
                    _ => {}
                })?;
                taken?;
                if self.is_void() {
                    return Ok(());
                }
                self.apply(&mut applier, &commands)
                    .map_err(|why| Error::Damaged(format!("{log} cannot be replayed: {why}")))?;
                commands.clear();
            }
            progress.add(stream.len());
        }
        self.shared.changes.feeds.replace(None);
        indexes.map_or(Ok(()), |all| self.define(&all))
    }

    pub fn apply(&mut self, applier: &mut Applier<E>, commands: &[u8]) -> std::result::Result<(), String> {
        applier.push(commands, &mut |_| {}).map_err(|error| error.to_string())?;
        self.tidy();
        if applier.errors() == 0 {
            Ok(())
        } else {
            Err("a write has failed, or is of a later release".into())
        }
    }

    /// Does what workers would.
    pub fn tidy(&mut self) {
        for inbox in &self.shared.inboxes {
            while inbox.take().is_some() {}
        }
        if let Some(room) = &mut self.room {
            room.make(&self.shared.engine.keyspace);
        }
    }

    fn take_definitions(&self) -> Definitions {
        let all = self.shared.engine.search.defined();
        drop(self.shared.engine.search.redefine(&all, &Definitions::new(), 0, 0, true));
        all
    }

    fn define(&self, all: &Definitions) -> Result<()> {
        let (search, now_ms) = (&self.shared.engine.search, self.shared.env.now().wall.0);
        let (_, errors) = search.redefine(
            &search.defined(),
            all,
            self.shared.engine.keyspace.hash(b"search"),
            now_ms,
            true,
        );
        errors.first().map_or(Ok(()), |error| {
            Err(Error::Damaged(format!("An index of the backup cannot be made: {error}")))
        })
    }

    pub fn keep_slots(&mut self, is_kept: impl Fn(Slot) -> bool) {
        const KEYS_AT_A_TIME: usize = 10_000;
        for slot in Slot::all().filter(|slot| !is_kept(*slot)) {
            while engine::keys::slot_delete::delete_keys(&self.shared.engine, slot, KEYS_AT_A_TIME) > 0 {}
        }
    }

    /// Writes a durable RDB file into the node's directory. Returns the numbers of its keys and bytes. `after`: as in a `Request`.
    pub async fn save(&self, file: &Temporary, after: Option<Term>) -> Result<(u64, u64)> {
        if after.is_some() {
            self.shared.backup.note_term(after);
        }
        let mut sink = FileSink::new(&self.shared.env, &file.path, |_| {});
        let request = SnapshotRequest { version: Some(RDB_VERSION), ..SnapshotRequest::default() };
        let done = snapshot(&self.shared, &request, &mut sink)
            .await
            .map_err(|error| unusable(&file.path, &error.0))?;
        sink.finish().await.map_err(|error| unusable(&file.path, &error))?;
        Ok((done.keys, done.bytes))
    }
}

/// The threads of the shard before this one take a moment to end. If the folder stays locked, opening it says so.
async fn wait_until_free(disk: &dyn Disk) {
    for _ in 0..1000 {
        if disk.lock(LOCK).is_ok() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn take_mark(mark: &Mark, backup: &Backup, log: &Name, indexes: &mut Option<Definitions>) -> Result<()> {
    let has_table =
        |stamp: Stamp| backup.table_names().any(|name| name.home == log.home && name.stamp == stamp);
    match (mark, indexes) {
        (Mark::Indexes(words), Some(all)) => take_indexes(all, words)
            .ok_or_else(|| Error::Damaged(format!("{log} has indexes of a later release"))),
        (Mark::Slots(stamp, _), _) if !has_table(*stamp) => Err(Error::Damaged(format!(
            "The object in {}slots/ whose name begins with {stamp:012x} is missing",
            log.home
        ))),
        _ => Ok(()),
    }
}

impl<E: Env> Drop for Scratch<E> {
    fn drop(&mut self) {
        self.shared.cold.stop();
        if let Some(Err(error)) = self.shared.cold.disk.get().map(|disk| remove_values(&**disk)) {
            tracing::warn!("The restore has left files in {RESTORE_FOLDER} of cold-dir: {error}");
        }
    }
}

/// The store's own threads may be removing files too.
fn remove_values(disk: &dyn Disk) -> io::Result<()> {
    for name in disk.list("")?.iter().filter(|name| *name != LOCK) {
        match disk.remove(name) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}
