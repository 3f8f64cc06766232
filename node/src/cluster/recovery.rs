//! What a node of a cluster finds on its disk when it starts: its record, and how far its copy of the data reaches.

use super::record_files::RecordFiles;
use crate::env::Env;
use crate::replica::Target;
use crate::shared::Shared;
use gossip::Record;
use gossip::record::RecordError;
use proto::{Epoch, Offset};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use storage::Disk;
use storage::disk::write_atomic;

/// The disk and the name of the cluster's file there: it may stand outside the data folder.
pub(super) fn cluster_file<E: Env>(env: &E, path: &str) -> (Arc<dyn Disk>, String) {
    match path.rsplit_once('/') {
        Some((folder, name)) if path.starts_with('/') || folder.split('/').any(|part| part == "..") => {
            (env.disk_of(if folder.is_empty() { "/" } else { folder }), name.into())
        }
        _ => (env.disk(), path.into()),
    }
}

pub(super) async fn read_record<E: Env>(
    shared: &Shared<E>,
    disk: &Arc<dyn Disk>,
    file: &str,
) -> Result<Option<Record>, String> {
    let (of, files) = (disk.clone(), RecordFiles::new(file));
    let bytes = shared.env.blocking(move || files.read(&*of)).await;
    let bytes = bytes.map_err(|e| format!("Can't read the cluster configuration file {file}: {e}"))?;
    match bytes {
        None => Ok(None),
        Some(bytes) if is_of_redis(&bytes) => Err(format!(
            "The cluster configuration file {file} is that of a Redis or Valkey node. Keep it: that cluster needs it. Shoal cannot \
             join such a cluster. Start Shoal in an empty directory, and copy the data with shoal-cli cluster import."
        )),
        Some(bytes) => {
            let record = Record::decode(&bytes).map_err(|e| unreadable(file, e))?;
            if Record::is_of_earlier_release(&bytes) {
                keep_copy(shared, disk, file, bytes).await?;
            }
            Ok(Some(record))
        }
    }
}

/// The file with the value of `cluster-restored` at the last start.
pub(super) fn restored_file(cluster_file: &str) -> String {
    format!("{cluster_file}.restored")
}

/// The value of `cluster-restored`, unless the last start had it too. So a directive that is left in place costs no vote at each restart.
pub(super) async fn new_restore<E: Env>(
    shared: &Shared<E>,
    disk: &Arc<dyn Disk>,
    file: &str,
) -> Result<Option<String>, String> {
    let label = Some(shared.config().get("cluster-restored").to_string());
    let label = label.filter(|label| !label.is_empty() && !label.eq_ignore_ascii_case("no"));
    let (disk, path, is_set) = (disk.clone(), restored_file(file), label.is_some());
    let last = shared.env.blocking(move || match disk.exists(&path)? {
        true if is_set => disk.read(&path).map(Some),
        true => disk.remove(&path).map(|()| None),
        false => Ok(None),
    });
    let last = last.await.map_err(|e| format!("Can't use {}: {e}", restored_file(file)))?;
    if is_set && last.as_deref() == label.as_deref().map(str::as_bytes) {
        tracing::warn!(
            "cluster-restored is ignored, because these files were last started with the same value. Remove it, or change it after another restore"
        );
        return Ok(None);
    }
    Ok(label)
}

/// Whether this node has run before.
pub(crate) async fn has_cluster_file<E: Env>(shared: &Shared<E>) -> Result<bool, String> {
    let (disk, file) = cluster_file(&shared.env, &shared.settings().cluster_config_file);
    Ok(read_record(shared, &disk, &file).await?.is_some())
}

/// The record, before the control loop reads it. That also reports a file that cannot be read.
async fn last_record<E: Env>(shared: &Shared<E>) -> Option<Record> {
    let (disk, file) = cluster_file(&shared.env, &shared.settings().cluster_config_file);
    let bytes = shared.env.blocking(move || RecordFiles::new(&file).read(&*disk)).await;
    Record::decode(&bytes.ok()??).ok()
}

/// The address of the primary that this node followed when it ended.
pub(crate) async fn last_primary<E: Env>(shared: &Shared<E>) -> Option<Target> {
    let record = last_record(shared).await?;
    let shard = record.topology.shard_of(record.node).filter(|shard| shard.primary.node != record.node)?;
    let address = &record.topology.member(shard.primary.node)?.address;
    let port = address.port_for(shared.settings().is_replication_tls);
    Some(Target { host: address.ip.clone(), port, node: None, generation: 0, tenure: Epoch(0) })
}

/// Puts the directives about data in force that the cluster had decided when this node ended.
pub(crate) async fn take_up_directives<E: Env>(shared: &Shared<E>) {
    if let Some(record) = last_record(shared).await {
        super::decided::directives::take_up_before_loading(shared, &record.topology);
    }
}

/// Redis writes the lines of CLUSTER NODES, each of which begins with a node's id.
fn is_of_redis(bytes: &[u8]) -> bool {
    bytes.split(|byte| *byte == b' ').next().and_then(proto::NodeId::from_hex).is_some()
}

fn unreadable(file: &str, error: RecordError) -> String {
    match error {
        RecordError::Version(format) => format!(
            "The cluster configuration file {file} is of format {format}, which this release does not read: another release of \
             Shoal wrote it. The file is sound and holds this node's place in its cluster: keep it, and start that release."
        ),
        e => format!(
            "The cluster configuration file {file} is damaged ({e:?}). Restore it, or remove it to start this node as a new one."
        ),
    }
}

/// What an earlier release wrote stays beside what this one writes.
async fn keep_copy<E: Env>(
    shared: &Shared<E>,
    disk: &Arc<dyn Disk>,
    file: &str,
    bytes: Vec<u8>,
) -> Result<(), String> {
    let (disk, copy) = (disk.clone(), format!("{file}.v2"));
    tracing::info!(
        "The cluster configuration file {file} is of an earlier release; a copy of it is in {copy}"
    );
    let written = shared.env.blocking(move || write_atomic(&*disk, &copy, &bytes)).await;
    written.map_err(|e| format!("Can't write {file}.v2: {e}"))
}

pub(super) fn lock(files: &Mutex<RecordFiles>) -> MutexGuard<'_, RecordFiles> {
    files.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The file that names the epoch of the stream which our copy comes from, the offset at which it began, and the shard.
pub(super) fn stream_file(cluster_file: &str) -> String {
    format!("{cluster_file}.stream")
}

/// The line of the [`stream_file`], and with offset 0 that of a snapshot.
pub(super) fn term_line(core: &gossip::Core, epoch: Epoch, began: Offset) -> String {
    let shard = core.topology().shard_of(core.id()).map_or(String::new(), |shard| shard.id.to_string());
    format!("{} {} {shard}", epoch.0, began.0)
}

/// How far the recovered copy reaches. A copy that is shorter than where its last epoch began is of an older one, which
/// is not known any more, and has only its offset. One of another shard has neither (D18).
pub(super) async fn recovered<E: Env>(
    shared: &Shared<E>,
    disk: &Arc<dyn Disk>,
    file: &str,
    record: Option<&Record>,
) -> Result<Option<(Epoch, Offset)>, String> {
    let Some((_, offset)) = shared.replication.recovered() else { return Ok(None) };
    let (disk, path) = (disk.clone(), stream_file(file));
    let text = shared
        .env
        .blocking(move || disk.exists(&path).and_then(|is| is.then(|| disk.read(&path)).transpose()));
    let text = text.await.map_err(|e| format!("Can't read {}: {e}", stream_file(file)))?;
    let text = text.map(|t| String::from_utf8_lossy(&t).into_owned()).unwrap_or_default();
    // A snapshot may be much older than that file, and even of another shard.
    let text = shared.replication.state().snapshot_term.clone().unwrap_or(text);
    let mut words = text.split_whitespace();
    let numbers = (words.next().map(str::parse::<u64>), words.next().map(str::parse::<u64>));
    let own_shard = record.and_then(|r| r.topology.shard_of(r.node)).map(|shard| shard.id.to_string());
    // Earlier releases wrote no shard.
    let is_ours = words.next().is_none_or(|shard| Some(shard) == own_shard.as_deref());
    Ok(match numbers {
        (Some(Ok(epoch @ 1..)), Some(Ok(began))) if is_ours => {
            Some((Epoch(if offset.0 >= began { epoch } else { 0 }), offset))
        }
        // The data were copied here without that file.
        (None, _) => Some((Epoch(0), offset)),
        _ => Some(Default::default()),
    })
}
