//! The cold tier: values that are not used go to files in `cold-dir`, and their keys stay in memory. Here is what a node does about
//! it; the store itself is `storage::cold`, and what an entry says of such a value is in `storage::Tier`.
//!
//! Invariant: without `cold-dir` there is no store, no file and no thread.
//! Invariant: all that the folder holds is in the log, the last snapshot or a replica as well. Its loss is a restart. Only
//! `cold-base thin` makes it a part of the log ([`crate::persist::thin_base`]).

pub mod checkup;
pub mod cooler;
pub mod doctor;
pub mod health;
pub mod in_use;
mod line;
pub mod loading;
mod reader;
pub mod reads;
pub mod room;
mod space;
pub mod state;
#[cfg(test)]
mod waiting_test;
mod watch;

use crate::config::bytes::to_path;
use crate::env::Env;
use crate::shared::Shared;
use state::Condition;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use storage::cold::{ColdStore, Log, Sled};
use storage::{Disk, Tier};

/// Gives the keyspace its store, before there is any key. `Err`: the folder cannot be used.
pub fn open<E: Env>(shared: &Arc<Shared<E>>) -> Result<(), String> {
    let folder = shared.config().get("cold-dir").to_string();
    if folder.is_empty() {
        return Ok(());
    }
    let settings = shared.settings();
    check(&shared.config(), &settings)?;
    let disk = shared.env.disk_of(&folder);
    let is_sled = shared.config().get("cold-store") == "sled";
    // In simulation the disk is none that sled knows.
    let path = shared.env.has_side_threads().then(|| to_path(&folder));
    let store = open_store(&disk, path.as_deref(), is_sled).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => format!("cold-dir {folder} is in use by another process"),
        _ => format!("cold-dir {folder} cannot be used: {error}"),
    })?;
    shared.engine.keyspace.set_tier(Arc::new(Tier::new(store, settings.engine.thresholds.hash_seed)));
    _ = shared.cold.disk.set(disk);
    shared.cold.set(Condition::Ok, shared.env.now().mono);
    let cooled = shared.clone();
    shared.env.spawn_thread("cooler", Box::new(move || Box::pin(cooler::run(cooled))));
    let watched = shared.clone();
    shared.env.spawn_thread("cold-watch", Box::new(move || Box::pin(watch::run(watched))));
    start_readers(shared);
    Ok(())
}

/// What `cold-dir` asks of other directives.
pub(crate) fn check(
    config: &crate::config::Config,
    settings: &crate::config::NodeSettings,
) -> Result<(), String> {
    if !config.get("cold-dir").is_empty() && settings.engine.maxmemory == 0 {
        return Err("cold-dir needs maxmemory: it says when values leave memory".into());
    }
    Ok(())
}

/// `path`: where the disk is, if it is one of this machine.
fn open_store(disk: &Arc<dyn Disk>, path: Option<&Path>, is_sled: bool) -> io::Result<Arc<dyn ColdStore>> {
    if is_sled {
        return Ok(Arc::new(Sled::open(&**disk, path.ok_or(ErrorKind::Unsupported)?)?));
    }
    let log = Log::open(disk.clone())?;
    // Nobody else has the folder, and what the other store has left there takes room.
    path.map_or(Ok(()), Sled::remove)?;
    Ok(Arc::new(log))
}

/// Whether workers read small values through io_uring.
pub fn uses_io_uring<E: Env>(shared: &Shared<E>) -> bool {
    shared.settings().cold.may_use_io_uring && shared.env.has_io_uring()
}

fn start_readers<E: Env>(shared: &Arc<Shared<E>>) {
    // To find that out may take a fork, which is cheap while there are no data.
    if !shared.env.has_io_uring() {
        tracing::info!("io_uring is not available, so threads read cold-dir");
    }
    for number in 0..reader::THREADS {
        let shared_ = shared.clone();
        shared
            .env
            .spawn_thread(&format!("reader-{number}"), Box::new(move || Box::pin(reader::run(shared_))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_folder_nothing_is_there_and_none_comes_without_a_limit() {
        let shared = crate::persist::tests::node();
        open(&shared).unwrap();
        assert!(shared.engine.keyspace.tier().is_none() && !shared.cold.makes_room(shared.env.now().mono));
        shared.config().set("cold-dir", &["/nowhere".into()], true).unwrap();
        assert!(open(&shared).unwrap_err().starts_with("cold-dir needs maxmemory"));
    }

    #[test]
    fn either_store_takes_the_folder_of_the_other() {
        let folder = std::env::temp_dir().join(format!("shoal-stores-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let disk: Arc<dyn Disk> = Arc::new(storage::RealDisk::new(&folder));
        let key =
            storage::cold::Record { slot: proto::Slot::of_key(b"k"), home: 0, key: b"k", value: b"value" };
        for is_sled in [true, false, true] {
            let store = open_store(&disk, Some(&folder), is_sled).unwrap();
            let (mut places, mut buffer) = (Vec::new(), Vec::new());
            store.write(&[key], &mut places).unwrap();
            assert_eq!(store.read(places[0], &mut buffer).unwrap(), key);
            assert_eq!(std::fs::read_dir(&folder).unwrap().count(), 2, "the lock, and what one of them has");
        }
        std::fs::remove_dir_all(&folder).unwrap();
    }
}
