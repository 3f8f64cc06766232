//! Bases: snapshots that the log goes on from. One goes to a file first, since a slow store would hold up writers and full syncs.

use super::term::{Sender, Target};
use super::{marks, owner, retention};
use crate::env::Env;
use crate::persist::{FileSink, SnapshotRequest, snapshot};
use crate::shared::Shared;
use backup::mark::Base;
use backup::name::Kind;
use backup::object::{BaseEnd, PIECE_BYTES_MAX};
use backup::slots::SlotTable;
use backup::{Error, Result, Stamp};
use proto::Slot;
use std::cell::Cell;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::Disk;

const TEMPORARY: &str = "temp-backup.rdb";
/// The newest that has all which a node can hold, whatever `rdb-version` says.
pub const RDB_VERSION: u16 = 12;
/// A base is due sooner if the log since the last one has more than this, and four times its bytes.
const LOG_BYTES_MIN: usize = 256 << 20;
const LOOK: Duration = Duration::from_secs(1);

pub async fn send<E: Env>(sender: &Sender<'_, E>, target: &Target<E>) -> Infallible {
    loop {
        while !is_due(sender) {
            tokio::time::sleep(sender.shared.env.until_next(LOOK)).await;
        }
        if sender.shared.env.lacks_rule("B8") {
            retention::delete_all_bases(sender, target).await;
        }
        let attempt = async || send_one(sender, target).await.inspect_err(|_| sender.begun_base.set(None));
        let base = sender.insist("snapshot", attempt).await;
        sender.newest_base.set(Some(base));
        sender.shared.backup.report().bases += 1;
        sender.is_look_due.notify_one();
    }
}

/// Shards have their turns at different times of the period.
fn is_due<E: Env>(sender: &Sender<'_, E>) -> bool {
    // No window begins while a region is being filled.
    let Some(last) = sender.newest_base.get() else { return !may_lack_keys(sender.shared) };
    let (shared, period_ms) = (sender.shared, sender.settings.borrow().base_every_s.saturating_mul(1000));
    let own = u64::from_le_bytes(*sender.role.shard.0.first_chunk().expect("it has 20 bytes")) % period_ms;
    let period_of = |stamp: Stamp| (stamp + own) / period_ms;
    let log_bytes = shared.feed.committed_end().0.saturating_sub(last.offset);
    let is_long = log_bytes > (4 * last.bytes).max(shared.env.scale().of(LOG_BYTES_MIN) as u64);
    let now_ms = sender.now();
    is_long || period_of(now_ms) > period_of(last.stamp) && now_ms >= last.stamp + period_ms / 2
}

/// Whether some slots wait for their keys from another region, or the node does not know that yet.
fn may_lack_keys<E: Env>(shared: &Shared<E>) -> bool {
    let regions = &shared.regions.data;
    shared.regions.is_starting.load(Ordering::Acquire)
        || !regions.losses.is_empty()
        || regions.is_mending(&engine::regions::SlotSet::all())
        || Slot::all().any(|slot| regions.is_unfilled(slot))
}

/// Fails only for what happens at this node.
async fn send_one<E: Env>(sender: &Sender<'_, E>, target: &Target<E>) -> Result<Base> {
    let (shared, table) = (sender.shared, Cell::new(None));
    let claim = shared.persist.claims.claim(TEMPORARY).await;
    let file = Temporary { disk: shared.env.disk(), path: claim.path().into() };
    let mut sink = FileSink::claimed(&shared.env, claim, |start| {
        sender.begun_base.set(Some((start.offset.0, shared.feed.stamp())));
        table.set(Some(slot_table(shared, sender)));
    });
    let request = SnapshotRequest { version: Some(RDB_VERSION), ..SnapshotRequest::default() };
    let done = snapshot(shared, &request, &mut sink).await;
    let done =
        done.map_err(|error| Error::Local(format!("The snapshot for the backup has failed: {error}")))?;
    let ((offset, stamp), table) = sender.begun_base.get().zip(table.take()).expect("it has begun");
    let piece_bytes = shared.env.scale().of(PIECE_BYTES_MAX) as u64;
    let pieces = done.bytes.div_ceil(piece_bytes) as u32;
    sender
        .write("base", target, sender.name(target, stamp, Kind::Slots { offset }), table.encode().into())
        .await;
    for number in 0..pieces {
        let start = u64::from(number) * piece_bytes;
        let content = file.read(&shared.env, start, piece_bytes.min(done.bytes - start)).await?;
        sender
            .write("base", target, sender.name(target, stamp, Kind::Piece { offset, number }), content)
            .await;
    }
    let end = BaseEnd { pieces, bytes: done.bytes, databases: shared.engine.keyspace.databases() };
    sender.write("base", target, sender.name(target, stamp, Kind::BaseEnd { offset }), end.encode()).await;
    // To remove a large file takes long.
    drop(sink);
    shared.env.blocking(move || drop(file)).await;
    tracing::info!("The backup has a new base: {} keys, {} bytes", done.keys, done.bytes);
    Ok(Base { stamp, offset, bytes: done.bytes })
}

fn slot_table<E: Env>(shared: &Shared<E>, sender: &Sender<'_, E>) -> SlotTable {
    let Some(topology) = shared.topology.load_full() else { return SlotTable::of_single_server() };
    // The last mark may be of a topology that is not published yet.
    let marked = proto::lock(&shared.backup.marked_slots).as_ref().map(|(_, table)| table.clone());
    marked
        .filter(|table| table.version > (topology.lineage, topology.ver.0))
        .unwrap_or_else(|| marks::slot_table(&topology, sender.role.shard))
}

/// It is removed when this is dropped.
pub struct Temporary {
    pub disk: Arc<dyn Disk>,
    pub path: String,
}

impl Temporary {
    /// The file stays. Returns its name.
    pub fn keep(mut self) -> String {
        std::mem::take(&mut self.path)
    }

    pub async fn read<E: Env>(&self, env: &E, start: u64, len: u64) -> Result<Vec<u8>> {
        let (disk, path) = (self.disk.clone(), self.path.clone());
        let read = move || {
            let mut bytes = vec![0; len as usize];
            let is_whole = disk.read_at(&path, start, &mut bytes)? == bytes.len();
            if is_whole { Ok(bytes) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
        };
        env.blocking(read).await.map_err(|error| owner::unusable(&self.path, &error))
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if !self.path.is_empty() {
            _ = self.disk.remove(&self.path);
        }
    }
}
