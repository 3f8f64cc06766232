//! Snapshots for several uses: a file, a replica, a new base of the append-only file.
//!
//! The instant is taken under the exclusive global lock, so that it has one exact offset in the feed: a reader that reads the
//! feed from there misses nothing and sees nothing twice. Then the slots are walked on the control thread, in steps of about a
//! millisecond, and the bytes of an RDB file go to a sink.
//!
//! Invariant: a sink gets the last bytes of a whole snapshot only if all records are well-formed, and are as many as there were keys at
//! the instant. So a faulty file never replaces a good one.
//! Invariant: one snapshot at a time; others wait for their turn.
//! Invariant: at most [`QUEUE_BYTES_MAX`] and what one batch of each worker adds wait for the sink: above that bound, writes
//! wait before they take locks.

use crate::env::Env;
use crate::persist::{load, thin_base};
use crate::shared::{Shared, throttle};
use bytes::Bytes;
use engine::regions::piece;
use engine::script::library::LibrarySet;
use engine::settings::EvictionPolicy;
use engine::slot_state::AuxFields;
use proto::{Offset, Slot, SlotRange};
use search::files::{GRAPH_AUX, Pieces, Saved};
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{fmt, io};
use storage::cold::Named;
use storage::lock_queue::Ticket;
use storage::rdb::{Access, Format, Framing, KEYS_AUX, RdbWriter};
use storage::{Block, ColdPart, GateClosed, Scale, Snapshot, SnapshotOptions, SnapshotPart, Unreadable};

/// Bytes that may wait for a sink before writes wait. Choice: what a disk takes in a tenth of a second.
const QUEUE_BYTES_MAX: u64 = 32 << 20;
/// The same as a part of the data, so that small nodes do not grow much either; but never below [`QUEUE_BYTES_MIN`].
const QUEUE_PART: u64 = 64;
/// Choice: some milliseconds of the sink's time.
const QUEUE_BYTES_MIN: usize = 1 << 20;
/// Bytes handed to a sink at a time, about.
const CHUNK_BYTES: usize = 256 << 10;
/// Room for them and for the block that is one too many, as a rule.
const OUT_BYTES: usize = CHUNK_BYTES + CHUNK_BYTES / 4;
/// Bytes of values that are read from `cold-dir` at a time. Choice: enough to have neighbours among them.
const COLD_BYTES: usize = 4 << 20;
/// Time for one step of the walk, and the most of it: most slots have a few keys, and where others on the control thread
/// have much to do, each step waits for its turn.
const STEP: Duration = Duration::from_millis(1);
const WALKS_MAX: usize = 64;
/// How long the walk rests when a client waits for the slot that it is in: workers try again after a millisecond.
const REST: Duration = Duration::from_millis(2);
/// How often the queue is looked at while the sink is busy.
const LOOK: Duration = Duration::from_millis(1);

/// What a snapshot shall hold.
#[derive(Clone, Debug, Default)]
pub struct SnapshotRequest {
    /// Only these slots; `None`: all.
    pub slots: Option<Vec<SlotRange>>,
    /// A base of the append-only file, which says so in the file's head.
    pub is_log_base: bool,
    /// The RDB version that a replica reads; such a snapshot always has a checksum. `None`: `rdb-version` and `rdbchecksum` hold.
    pub version: Option<u16>,
}

/// The instant of a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotStart {
    /// The feed's end at the instant. What comes after it begins with SELECT, unless a primary's stream is relayed:
    /// then database `stream_db` is selected there.
    pub offset: Offset,
    pub stream_db: Option<u16>,
    /// Changes counted up to the instant ([`Shared::dirty`]).
    pub dirty: u64,
}

/// A snapshot that was handed over whole.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotDone {
    pub start: SnapshotStart,
    pub keys: u64,
    /// Length of the RDB file.
    pub bytes: u64,
}

/// Why a snapshot ended early: its sink failed, a value cannot be read, or its own check failed. Nothing remains of it.
#[derive(Debug)]
pub struct SnapshotError(pub io::Error);

/// A snapshot without a value would be a loss: the last one has it.
impl From<Unreadable> for SnapshotError {
    fn from(unreadable: Unreadable) -> SnapshotError {
        SnapshotError(io::Error::other(unreadable.to_string()))
    }
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// Takes the bytes of a snapshot.
pub trait SnapshotSink {
    /// The instant has come. The global lock is held exclusively: a reader attached to the feed here, at `start.offset`, gets
    /// exactly what comes after the snapshot. Must not enter the gate nor take slot locks.
    fn begin(&mut self, start: &SnapshotStart);
    /// The next bytes of the RDB file. The snapshot waits for it; an error ends the snapshot.
    fn write(&mut self, bytes: Bytes) -> impl Future<Output = io::Result<()>>;
    /// The file is complete, and has so many keys. An error fails the snapshot.
    fn end(&mut self, _keys: u64) -> impl Future<Output = io::Result<()>> {
        async { Ok(()) }
    }
}

/// Makes a snapshot of now, as soon as no other is in progress, and hands it to `sink` to its end mark. Call it on the
/// control thread. Dropping the future ends the snapshot.
pub async fn snapshot<E: Env>(
    shared: &Arc<Shared<E>>,
    request: &SnapshotRequest,
    sink: &mut impl SnapshotSink,
) -> Result<SnapshotDone, SnapshotError> {
    snapshot_naming(shared, request, sink, None).await
}

/// As [`snapshot`]. With `named` it is a thin base: values on flash are not read, and their places are noted there.
pub(super) async fn snapshot_naming<E: Env>(
    shared: &Arc<Shared<E>>,
    request: &SnapshotRequest,
    sink: &mut impl SnapshotSink,
    mut named: Option<&mut Named>,
) -> Result<SnapshotDone, SnapshotError> {
    let _turn = shared.persist.snapshots.lock().await;
    let (mut active, start) = {
        let closed = shared.close_gate_in_turn(Ticket::default()).await;
        let (active, start) = begin(shared, request, &closed);
        sink.begin(&start);
        (active, start)
    };
    active.look();
    let mut file = active.file(request, &start);
    loop {
        let keys = file.keys;
        let is_last = file.fill(&active);
        let parts = file.take_cold(is_last);
        if let Some(named) = &mut named {
            file.add_all(parts.into_iter().map(|part| part.name(named)).collect::<Result<_, _>>()?);
        } else if !parts.is_empty() {
            let read = async { Ok(read_cold(shared, parts).await) };
            file.add_all(active.watch(read).await.map_err(SnapshotError)??);
        }
        if is_last {
            file.finish();
        }
        if let Some(delay) = save_delay(shared, file.keys - keys) {
            let slept = async {
                tokio::time::sleep(delay).await;
                Ok(())
            };
            active.watch(slept).await.map_err(SnapshotError)?;
        }
        if file.has_chunk() || is_last {
            file.check(is_last.then_some(&active))?;
            let chunk = Bytes::from(std::mem::take(&mut file.out));
            file.bytes += chunk.len() as u64;
            active.watch(sink.write(chunk.clone())).await.map_err(SnapshotError)?;
            file.reuse(chunk);
        }
        if is_last {
            active.watch(sink.end(file.keys)).await.map_err(SnapshotError)?;
            return Ok(SnapshotDone { start, keys: file.keys, bytes: file.bytes });
        }
        if active.snapshot.is_slot_wanted() {
            tokio::time::sleep(REST).await;
            active.snapshot.has_rested();
        }
        active.look();
        if active.snapshot.is_ended() {
            return Err(SnapshotError(ended()));
        }
        tokio::task::yield_now().await;
    }
}

/// `rdb-key-save-delay`, for so many keys.
fn save_delay<E: Env>(shared: &Shared<E>, keys: u64) -> Option<Duration> {
    let each_us = shared.settings().save_delay_us;
    (each_us > 0 && keys > 0).then(|| Duration::from_micros(each_us.saturating_mul(keys)))
}

/// The turn to make a snapshot.
pub type SnapshotTurn<'a> = tokio::sync::MutexGuard<'a, ()>;

/// Makes a snapshot while the gate stays closed, for those who stop everything anyway.
pub fn snapshot_exclusive<E: Env>(
    shared: &Arc<Shared<E>>,
    request: &SnapshotRequest,
    closed: &GateClosed<'_>,
    _turn: &SnapshotTurn<'_>,
    write: &mut dyn FnMut(&[u8]) -> io::Result<()>,
) -> Result<SnapshotDone, SnapshotError> {
    let (mut active, start) = begin(shared, request, closed);
    let mut file = active.file(request, &start);
    loop {
        let is_last = file.fill(&active);
        let blocks = ColdPart::read_all(file.take_cold(is_last))?;
        file.add_all(blocks);
        if is_last {
            file.finish();
        }
        if file.has_chunk() || is_last {
            file.check(is_last.then_some(&active))?;
            file.bytes += file.out.len() as u64;
            write(&file.out).map_err(SnapshotError)?;
            file.out.clear();
        }
        if is_last {
            return Ok(SnapshotDone { start, keys: file.keys, bytes: file.bytes });
        }
    }
}

fn bytes_of(parts: &[ColdPart]) -> usize {
    parts.iter().map(ColdPart::bytes).sum()
}

/// Reads values while this thread does its other work.
async fn read_cold<E: Env>(shared: &Shared<E>, mut parts: Vec<ColdPart>) -> Result<Vec<Block>, Unreadable> {
    // Disks are quicker with several reads at a time.
    let (quarter, mut blocks) = (parts.len().div_ceil(4), Vec::with_capacity(parts.len()));
    let mut some = || {
        let some = parts.split_off(parts.len().saturating_sub(quarter));
        shared.env.blocking(move || ColdPart::read_all(some))
    };
    let (a, b, c, d) = futures_util::future::join4(some(), some(), some(), some()).await;
    for read in [a, b, c, d] {
        blocks.extend(read?);
    }
    Ok(blocks)
}

fn begin<E: Env>(
    shared: &Arc<Shared<E>>,
    request: &SnapshotRequest,
    closed: &GateClosed<'_>,
) -> (Active<E>, SnapshotStart) {
    let settings = shared.settings();
    let format = format(shared, request);
    let access =
        access_of(&settings.engine, shared.engine.keyspace.tier().is_some(), shared.env.now().wall.0);
    let options = SnapshotOptions { format, slots: request.slots.clone(), access };
    let snapshot = shared
        .engine
        .keyspace
        .begin_snapshot(options, closed)
        .expect("the turn is ours: nobody else begins snapshots");
    let own = shared.clone();
    snapshot.set_on_full(Box::new(move |is_full| own.state.set_throttle(throttle::SNAPSHOT, is_full)));
    shared.persist.set_active(Some(snapshot.clone()));
    let start = instant(shared);
    let libraries = shared.engine.scripts.libraries.set();
    let indexes = indexes(shared, request);
    let state = state_pieces(shared, request);
    (Active { shared: shared.clone(), snapshot, libraries, indexes, state }, start)
}

/// What a snapshot holds beside keys: a single server's regions, the state of its slots, and transactions over several shards.
fn state_pieces<E: Env>(shared: &Shared<E>, request: &SnapshotRequest) -> AuxFields {
    let state = shared.engine.feed.slot_state();
    if let Some(ranges) = &request.slots {
        return state.snapshot(&Vec::from_iter(ranges.iter().flat_map(|range| range.iter())));
    }
    let registry = shared.regions.data.registry().filter(|_| !shared.settings().is_cluster);
    let registry = registry.map(|registry| (piece::AUX, piece::of_registry(Some(&registry))));
    let records = shared.engine.keyspace.holds().records().into_iter();
    let records = records.map(|record| (engine::execute::decision::AUX, record.to_vec()));
    Box::new(registry.into_iter().chain(state.snapshot(&Vec::from_iter(Slot::all()))).chain(records))
}

/// A part of the slots goes to a node that has indexes of its own.
fn indexes<E: Env>(shared: &Shared<E>, request: &SnapshotRequest) -> Saved {
    match request.slots {
        None => shared.engine.search.saved(shared.settings().is_rdb_for_redisearch),
        Some(_) => Saved::default(),
    }
}

fn format<E: Env>(shared: &Shared<E>, request: &SnapshotRequest) -> Format {
    let settings = shared.settings();
    Format {
        version: request.version.unwrap_or(settings.rdb_version as u16),
        compress: settings.is_rdb_compressed,
        checksum: settings.is_rdb_checked || request.version.is_some(),
    }
}

/// Now, under the exclusive global lock.
fn instant<E: Env>(shared: &Shared<E>) -> SnapshotStart {
    shared.feed.select_again();
    let is_replica = shared.state.is_replica.load(Ordering::Relaxed);
    SnapshotStart {
        offset: shared.feed.end(),
        stream_db: is_replica.then(|| shared.state.stream_db.load(Ordering::Relaxed) as u16),
        dirty: shared.dirty(),
    }
}

/// The RDB file of a node without keys, whatever other snapshot is in progress.
pub fn snapshot_empty<E: Env>(shared: &Shared<E>, _closed: &GateClosed<'_>) -> (Vec<u8>, SnapshotStart) {
    assert!(shared.engine.keyspace.is_empty(), "there are no keys to walk");
    let (start, request) = (instant(shared), SnapshotRequest::default());
    let libraries = shared.engine.scripts.libraries.set();
    let indexes = indexes(shared, &request);
    let mut file = File::new(shared, format(shared, &request), &libraries, &indexes, &request, &start);
    file.state = state_pieces(shared, &request);
    while file.add_state_piece() {}
    file.finish();
    (file.out, start)
}

/// What an entry's clock means, as the file says it. With a cold tier it counts under any policy: who loads the file keeps in
/// memory what was in use.
fn access_of(
    settings: &engine::Settings,
    has_tier: bool,
    now_ms: i64,
) -> Arc<dyn Fn(u32) -> Access + Send + Sync> {
    let policy = settings.maxmemory_policy;
    let lfu = policy.is_lfu().then_some(settings.lfu);
    if !has_tier
        && lfu.is_none()
        && !policy.is_lrm()
        && !matches!(policy, EvictionPolicy::AllKeysLru | EvictionPolicy::VolatileLru)
    {
        return Arc::new(|_| Access::None);
    }
    Arc::new(move |clock| match engine::keys::lru::use_at(lfu, clock, now_ms) {
        (_, Some(frequency)) => Access::Frequency(frequency),
        (idle_s, None) => Access::IdleSeconds(idle_s.into()),
    })
}

/// A snapshot in progress. Whatever becomes of it, it ends.
struct Active<E: Env> {
    shared: Arc<Shared<E>>,
    snapshot: Arc<Snapshot>,
    /// As they were at the instant.
    libraries: Arc<LibrarySet>,
    /// Likewise.
    indexes: Saved,
    state: AuxFields,
}

impl<E: Env> Active<E> {
    fn file(&mut self, request: &SnapshotRequest, start: &SnapshotStart) -> File {
        let file =
            File::new(&self.shared, *self.snapshot.format(), &self.libraries, &self.indexes, request, start);
        File { state: std::mem::replace(&mut self.state, Box::new(std::iter::empty())), ..file }
    }

    /// Lets writes wait, or go on.
    fn look(&self) {
        let part = self.shared.engine.keyspace.used_bytes() / QUEUE_PART;
        let limit = part.clamp(self.shared.env.scale().of(QUEUE_BYTES_MIN) as u64, QUEUE_BYTES_MAX);
        self.snapshot.set_queue_limit(limit);
        self.shared.state.set_throttle(throttle::SNAPSHOT, self.snapshot.queued_bytes() > limit);
    }

    /// Waits for `work`, looking after the queue meanwhile.
    async fn watch<T>(&self, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                biased;
                result = &mut work => return result,
                () = tokio::time::sleep(LOOK) => self.look(),
            }
            if self.snapshot.is_ended() {
                return Err(ended());
            }
        }
    }
}

fn ended() -> io::Error {
    io::Error::new(io::ErrorKind::Interrupted, "the snapshot was given up")
}

impl<E: Env> Drop for Active<E> {
    fn drop(&mut self) {
        self.shared.engine.keyspace.end_snapshot(&self.snapshot);
        self.shared.persist.set_active(None);
        self.shared.state.set_throttle(throttle::SNAPSHOT, false);
    }
}

/// The RDB file as far as it is made.
struct File {
    writer: Option<RdbWriter>,
    /// They follow the keys.
    graphs: Pieces,
    state: AuxFields,
    out: Vec<u8>,
    /// What is to be read before it can be added.
    cold: Vec<ColdPart>,
    keys: u64,
    bytes: u64,
    scale: Scale,
    /// `None`: it has only some slots, and its sink decodes it.
    framing: Option<Framing>,
}

impl File {
    fn new<E: Env>(
        shared: &Shared<E>,
        format: Format,
        libraries: &LibrarySet,
        indexes: &Saved,
        request: &SnapshotRequest,
        start: &SnapshotStart,
    ) -> File {
        let mut writer = RdbWriter::new(format);
        let mut out = Vec::with_capacity(OUT_BYTES);
        let text = |n: u64| n.to_string().into_bytes();
        let replid = shared.replication.replid().to_string();
        let mut aux: Vec<(&[u8], Vec<u8>)> = vec![
            (b"redis-ver", crate::config::REDIS_VERSION.into()),
            (b"redis-bits", text(usize::BITS as u64)),
            (b"ctime", text((shared.env.now().wall.0 / 1000).max(0) as u64)),
            (b"used-mem", text(shared.engine.keyspace.used_bytes())),
        ];
        if let Some(db) = start.stream_db {
            aux.push((b"repl-stream-db", text(db as u64)));
        }
        // Redis 7.0: without a backlog no replica follows this history, nor will go on from it.
        if request.is_log_base || shared.feed.is_backlog_on() {
            aux.push((b"repl-id", replid.into_bytes()));
            aux.push((b"repl-offset", text(start.offset.0)));
        }
        if let Some(term) = shared.replication.state().snapshot_term.clone().filter(|_| !request.is_log_base)
        {
            aux.push((load::TERM_AUX, term.into_bytes()));
        }
        if let Some(position) =
            shared.backup.position(start.offset, shared.state.is_replica.load(Ordering::Relaxed))
        {
            aux.push((crate::backup::state::POSITION_AUX, position.into_bytes()));
        }
        aux.push((b"aof-base", text(request.is_log_base as u64)));
        if request.is_log_base
            && let Some(identity) = thin_base::identity(shared)
        {
            aux.push((thin_base::IDENTITY_AUX, text(identity)));
        }
        // A field of this kind is passed over by who does not know it: Redis loads the file without its module for searches.
        aux.extend(indexes.definitions.iter().map(|definition| (load::INDEX_AUX, definition.clone())));
        let aux: Vec<(&[u8], &[u8])> = aux.iter().map(|(n, v)| (*n, v.as_slice())).collect();
        writer.header(&aux, &mut out);
        indexes.for_redisearch.iter().for_each(|data| writer.module_data(data, &mut out));
        // A part of the slots goes to a node that has libraries of its own.
        for library in libraries.libraries.values().filter(|_| request.slots.is_none()) {
            writer.function(&library.text, &mut out);
        }
        File {
            writer: Some(writer),
            graphs: indexes.graphs.clone(),
            state: Box::new(std::iter::empty()),
            out,
            cold: Vec::new(),
            keys: 0,
            bytes: 0,
            scale: shared.env.scale(),
            framing: request.slots.is_none().then(Framing::default),
        }
    }

    /// Whether there are enough bytes for the sink.
    fn has_chunk(&self) -> bool {
        self.out.len() >= self.scale.of(CHUNK_BYTES)
    }

    /// Takes the memory of a chunk that was written for the next one. A sink may have kept it, or it was a large one.
    fn reuse(&mut self, chunk: Bytes) {
        assert!(self.out.is_empty(), "nothing is added while a chunk is written");
        self.out = match chunk.is_unique() && chunk.len() <= OUT_BYTES {
            true => Vec::from(chunk),
            false => Vec::with_capacity(OUT_BYTES),
        };
        self.out.clear();
    }

    /// Adds what is there, and walks a step when nothing is. Returns whether that was all.
    fn fill<E: Env>(&mut self, active: &Active<E>) -> bool {
        let snapshot = &active.snapshot;
        let is_walked = snapshot.is_walked();
        let begun = active.shared.env.now().mono;
        let (mut walks, mut cold_bytes) = (0, bytes_of(&self.cold));
        while !self.has_chunk() {
            match snapshot.next_part() {
                Some(SnapshotPart::Block(block)) => self.add(&block),
                Some(SnapshotPart::Cold(part)) => {
                    cold_bytes += part.bytes();
                    self.cold.push(part);
                    if cold_bytes >= self.scale.of(COLD_BYTES) {
                        break;
                    }
                }
                None if is_walked && self.add_state_piece() => {}
                None if is_walked => match (self.graphs.next(), &mut self.writer) {
                    (Some(piece), Some(writer)) => writer.aux(GRAPH_AUX, &piece, &mut self.out),
                    _ => return true,
                },
                None => {
                    snapshot.walk_next(&active.shared.engine.keyspace);
                    walks += 1;
                    if snapshot.is_slot_wanted()
                        || walks == WALKS_MAX
                        || active.shared.env.now().mono.since(begun) >= STEP
                    {
                        break;
                    }
                }
            }
        }
        false
    }

    /// The records of values on flash that are to be added now. `is_last`: nothing else is left.
    ///
    /// [`File::fill`] may return inside the record of a large value, where no other record may stand. It is between two records at
    /// the end, and when it has just put aside the part that makes [`COLD_BYTES`].
    fn take_cold(&mut self, is_last: bool) -> Vec<ColdPart> {
        if is_last || bytes_of(&self.cold) >= self.scale.of(COLD_BYTES) {
            std::mem::take(&mut self.cold)
        } else {
            Vec::new()
        }
    }
    /// False: there is none left.
    fn add_state_piece(&mut self) -> bool {
        let next = self.state.next().zip(self.writer.as_mut());
        next.map(|((name, piece), writer)| writer.aux(name, &piece, &mut self.out)).is_some()
    }
    fn add_all(&mut self, blocks: Vec<Block>) {
        blocks.iter().for_each(|block| self.add(block));
    }
    fn add(&mut self, block: &Block) {
        self.keys += block.keys as u64;
        let writer = self.writer.as_mut().expect("nothing is added to a complete file");
        writer.records(block.db, &block.records, &mut self.out);
    }
    fn finish(&mut self) {
        let mut writer = self.writer.take().expect("it ends once");
        writer.aux(KEYS_AUX, self.keys.to_string().as_bytes(), &mut self.out);
        writer.finish(&mut self.out);
    }

    /// Checks the bytes that are about to go to the sink. `ended`: they are the last ones of this snapshot.
    fn check<E: Env>(&mut self, ended: Option<&Active<E>>) -> Result<(), SnapshotError> {
        let Some(framing) = &mut self.framing else { return Ok(()) };
        let faulty =
            |what: String| SnapshotError(io::Error::other(format!("the snapshot is faulty: {what}")));
        framing.push(&self.out).map_err(|error| faulty(error.to_string()))?;
        let Some(Active { shared, snapshot, .. }) = ended else { return Ok(()) };
        let written = framing.finish().map_err(|error| faulty(error.to_string()))?;
        let expected: u64 = (0..shared.engine.keyspace.databases()).map(|db| snapshot.sizes(db).0).sum();
        match written == expected && written == self.keys {
            true => Ok(()),
            false => Err(faulty(format!("it has {written} of {expected} keys"))),
        }
    }
}
