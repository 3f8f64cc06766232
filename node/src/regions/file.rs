//! `region-PORT.conf`: the registry of a single server, beside its data. A cluster's is in `nodes.conf`.
//!
//! Snapshots and the log have the registry too. This file is for a server that starts without them, or with an old one.
//! A server that was detached notes that there, since its last snapshot may still say that it is the region.

use crate::cluster::decided::regions::adopt;
use crate::env::Env;
use crate::shared::Shared;
use engine::regions::piece;
use regions::{Phase, Registry};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

const DETACHED: &str = "detached from ";
/// `shoal-cli` writes this for a server that only reads a snapshot.
const DETACHED_FROM_ANY: &str = "detached from any region";
/// A line behind the registry: the region is `behind` only because the server has started with other data.
const OTHER_DATA: &str = "data of-no-region";

fn detached_text(registry: &Registry) -> String {
    format!("{DETACHED}{:016x} {:016x}\n", registry.set_id, registry.own().id)
}

/// With the port, since servers without snapshots may share a folder.
fn name<E: Env>(shared: &Shared<E>) -> String {
    let settings = shared.settings();
    format!("region-{}.conf", if settings.port > 0 { settings.port } else { settings.tls_port })
}

/// `None`: there is no such file.
pub(crate) async fn read<E: Env>(shared: &Shared<E>) -> Result<Option<String>, String> {
    let (disk, path) = (shared.env.disk(), name(shared));
    match shared.env.blocking(move || disk.read(&path)).await {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("{} cannot be read: {error}", name(shared))),
    }
}

/// When a single server has loaded its data.
pub(crate) async fn take_up<E: Env>(shared: &Shared<E>) {
    let text = match read(shared).await {
        Ok(Some(text)) => text,
        Ok(None) => return,
        Err(why) => return tracing::warn!("{why}"),
    };
    if text.starts_with(DETACHED) {
        let is_meant = |loaded: &Arc<Registry>| {
            [detached_text(loaded).trim_end(), DETACHED_FROM_ANY].contains(&text.trim_end())
        };
        if let Some(loaded) = shared.regions.data.registry().filter(is_meant)
            && !shared.state.is_replica.load(Ordering::Acquire)
        {
            let (region, file) = (&loaded.own().name, name(shared));
            tracing::warn!(
                "The data are those of region {region}. By {file} this server was detached, so it stays a plain one"
            );
            let closed = shared.close_gate();
            piece::append_registry(&shared.engine, None);
            adopt(shared, None, &closed);
        }
        return;
    }
    let Some(mut kept) = Registry::from_text(&text) else {
        return tracing::warn!("{} is damaged, and is ignored", name(shared));
    };
    let had_other_data = text.lines().any(|line| line == OTHER_DATA);
    shared.regions.has_other_data.store(had_other_data, Ordering::Relaxed);
    let loaded = shared.regions.data.registry();
    let is_stranger = |loaded: &Registry| (loaded.set_id, loaded.me) != (kept.set_id, kept.me);
    if shared.state.is_replica.load(Ordering::Acquire)
        || kept.phase == Phase::Joining
        || loaded.as_deref().is_some_and(|loaded| is_stranger(loaded) || *loaded == kept)
    {
        return;
    }
    let has_keys = (0..shared.engine.keyspace.databases()).any(|db| shared.engine.keyspace.len(db) > 0);
    if loaded.is_none() && has_keys && !kept.members().others.is_empty() {
        tracing::error!(
            "By {} this server is region {}, but its data are not those of a region",
            name(shared),
            kept.own().name
        );
        shared.regions.has_other_data.fetch_or(kept.phase != Phase::Behind, Ordering::Relaxed);
        kept.phase = Phase::Behind;
    }
    if let Some(loaded) = loaded {
        // It may have been behind for lack of these data. One that was forgotten stays so. Release 0.3.0 does not say which it was.
        if kept.phase == Phase::Behind && !kept.is_copy() && (had_other_data || !kept.has_writers()) {
            kept.phase = loaded.phase;
        }
        // A replica writes no file, so the data may know more.
        kept.learn(&loaded);
        if loaded.has_writers() {
            kept.set_writers();
        }
        if !kept.is_copy() {
            kept.paused = loaded.paused;
        }
    }
    let closed = shared.close_gate();
    piece::append_registry(&shared.engine, Some(&kept));
    adopt(shared, Some(kept), &closed);
}

/// Writes the file. `None` removes it, unless it says that the server was detached.
pub(super) async fn keep<E: Env>(shared: &Shared<E>, registry: Option<&Registry>) {
    if registry.is_none_or(|registry| registry.phase != Phase::Behind) {
        shared.regions.has_other_data.store(false, Ordering::Relaxed);
    }
    let mut text = registry.map(Registry::to_text);
    if shared.regions.has_other_data.load(Ordering::Relaxed) {
        text = text.map(|text| format!("{text}{OTHER_DATA}\n"));
    }
    if let Err(why) = write(shared, text).await {
        tracing::warn!("A start without data would not know of the regions, since {why}");
    }
}

pub(super) async fn note_detached<E: Env>(shared: &Shared<E>, former: &Registry) -> Result<(), String> {
    write(shared, Some(detached_text(former))).await
}

async fn write<E: Env>(shared: &Shared<E>, text: Option<String>) -> Result<(), String> {
    let (disk, path) = (shared.env.disk(), name(shared));
    let write = move || match text {
        Some(text) => storage::disk::write_atomic(&*disk, &path, text.as_bytes()),
        None if disk.exists(&path)? && !disk.read(&path)?.starts_with(DETACHED.as_bytes()) => {
            disk.remove(&path).and_then(|()| disk.sync_dir(""))
        }
        None => Ok(()),
    };
    shared.env.blocking(write).await.map_err(|error| format!("{} cannot be written: {error}", name(shared)))
}
