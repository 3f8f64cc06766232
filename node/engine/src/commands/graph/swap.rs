//! The one place where a key gets the next version of its graph.

use super::attached::Attached;
use crate::Error;
use crate::keys::{Collection, FREED_HERE_MAX, Keys};
use crate::settings::notify;
use graph::draft::Commit;
use std::sync::Arc;
use storage::value::property_graph::PropertyGraph;

/// What makes a key without nodes.
pub(super) fn empty() -> Commit {
    Commit { version: Arc::default(), serial: 0, effects: Vec::new(), has_grown: true, released_bytes: 0 }
}

/// Comes before a command makes or changes a graph.
pub(crate) fn admit(keys: &Keys<'_>) -> Result<(), Error> {
    match keys.is_settled() || keys.engine.keyspace.admit_graphs() {
        true => Ok(()),
        false => Err(Error::text("ERR A replica has no graphs yet: upgrade all nodes")),
    }
}

/// The key holds the version that the commit follows from, or is missing. The caller replays the effects.
pub(crate) fn swap(keys: &mut Keys<'_>, key: &[u8], commit: &Commit, effects: &[&[u8]]) -> Result<(), Error> {
    let old = keys.update(key, |graph: &mut PropertyGraph| {
        if let Some(mut attached) = Attached::find(graph) {
            attached.released_bytes = attached.released_bytes.wrapping_add(commit.released_bytes);
            attached.trail.iter_mut().for_each(|trail| trail.push(effects, commit.version.heap_bytes()));
        }
        graph.replace(commit.version.clone())
    })?;
    match old {
        None => keys.store(key, PropertyGraph::new(commit.version.clone()).into_value(), None),
        Some(old) if commit.released_bytes > FREED_HERE_MAX => keys.effects.garbage.push(Box::new(old)),
        Some(_) => {}
    }
    keys.changed(key, notify::MODULE, "graph.modified");
    Ok(())
}

/// Shows `take` the GRAPH.APPLY that makes these changes.
pub(crate) fn as_command(key: &[u8], serial: u64, effects: &[&[u8]], take: impl FnOnce(&[&[u8]])) {
    take(&[&[b"GRAPH.APPLY", key, itoa::Buffer::new().format(serial).as_bytes()], effects].concat());
}
