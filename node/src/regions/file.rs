//! `region-PORT.conf`: the registry of a single server, beside its data. A cluster's is in `nodes.conf`.
//!
//! Snapshots and the log have the registry too. This file is for a server that starts without them, or with an old one.

use crate::cluster::decided::regions::adopt;
use crate::env::Env;
use crate::shared::Shared;
use engine::regions::piece;
use regions::{Phase, Registry};
use std::io;
use std::sync::atomic::Ordering;

/// With the port, since servers without snapshots may share a folder.
fn name<E: Env>(shared: &Shared<E>) -> String {
    let settings = shared.settings();
    format!("region-{}.conf", if settings.port > 0 { settings.port } else { settings.tls_port })
}

/// When a single server has loaded its data.
pub(crate) async fn take_up<E: Env>(shared: &Shared<E>) {
    let (disk, path) = (shared.env.disk(), name(shared));
    let text = match shared.env.blocking(move || disk.read(&path)).await {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return,
        Err(error) => return tracing::warn!("{} cannot be read: {error}", name(shared)),
    };
    let Some(mut kept) = Registry::from_text(&text) else {
        return tracing::warn!("{} is damaged, and is ignored", name(shared));
    };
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
        kept.phase = Phase::Behind;
    }
    if let Some(loaded) = loaded {
        // It may have been behind for lack of these data.
        if kept.phase == Phase::Behind && !kept.is_copy() {
            kept.phase = loaded.phase;
        }
        // A replica writes no file, so the data may know more.
        kept.learn(&loaded);
        if !kept.is_copy() {
            kept.paused = loaded.paused;
        }
    }
    let closed = shared.close_gate();
    piece::append_registry(&shared.engine, Some(&kept));
    adopt(shared, Some(kept), &closed);
}

/// Writes the file. `None` removes it.
pub(super) async fn keep<E: Env>(shared: &Shared<E>, registry: Option<&Registry>) {
    let (disk, path, text) = (shared.env.disk(), name(shared), registry.map(Registry::to_text));
    let write = move || match text {
        Some(text) => storage::disk::write_atomic(&*disk, &path, text.as_bytes()),
        None if disk.exists(&path)? => disk.remove(&path).and_then(|()| disk.sync_dir("")),
        None => Ok(()),
    };
    if let Err(error) = shared.env.blocking(write).await {
        tracing::warn!(
            "{} cannot be written, so a start without data would not know of the regions: {error}",
            name(shared)
        );
    }
}
