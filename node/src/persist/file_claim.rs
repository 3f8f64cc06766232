//! The right to write a file: one job at a time has it, to the end of its last work on the disk.
//!
//! Work that a disk thread has begun goes on when its job is given up. So the right goes into the work, and whoever wants to
//! write the same file next waits until that is over.
//!
//! Other servers may use the same `dir`. The first one locks the folder, and the others put a name of their own into the names of their
//! temporary files. An append-only file has a lock, and one server.
//!
//! Invariant: no code writes, renames or removes a file that is written by jobs without a [`Claim`] to it.

use crate::config::NodeSettings;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use storage::Disk;
use tokio::sync::OwnedMutexGuard;

/// Names of temporary files in `dir` begin so.
const TEMPORARY_PREFIX: &str = "temp-";

/// Who writes which file, by path.
#[derive(Default)]
pub struct Claims {
    files: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>,
    /// What stands in the place of [`TEMPORARY_PREFIX`] if another server has locked `dir`.
    own_prefix: OnceLock<String>,
    locks: Mutex<Locks>,
}

/// What keeps other servers out.
#[derive(Default)]
struct Locks {
    dir: Option<Box<dyn Send + Sync>>,
    log: Option<Box<dyn Send + Sync>>,
}

/// See the module's head. Dropping it lets the next one write.
pub struct Claim {
    path: String,
    _turn: OwnedMutexGuard<()>,
}

impl Claims {
    /// Waits until the file is not written any more.
    pub async fn claim(&self, path: &str) -> Claim {
        let path = self.own_path(path);
        Claim { _turn: self.turn(&path).lock_owned().await, path }
    }
    /// `None`: the file is being written.
    pub fn try_claim(&self, path: &str) -> Option<Claim> {
        let path = self.own_path(path);
        Some(Claim { _turn: self.turn(&path).try_lock_owned().ok()?, path })
    }

    /// Where this server has a file. Only temporary files in a `dir` that another server has locked get another name.
    pub(super) fn own_path(&self, path: &str) -> String {
        match (self.own_prefix.get(), path.strip_prefix(TEMPORARY_PREFIX)) {
            (Some(own), Some(rest)) if !path.starts_with(own) && !path.contains('/') => {
                format!("{own}{rest}")
            }
            _ => path.into(),
        }
    }

    /// Locks `dir`, before any file is claimed. False: another server has it, and temporary files are named after `run_id`.
    pub(super) fn lock_dir(&self, disk: &dyn Disk, run_id: &str) -> bool {
        match disk.lock("") {
            Ok(lock) => self.locks().dir = Some(lock),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.own_prefix.get_or_init(|| format!("{TEMPORARY_PREFIX}{run_id}-"));
            }
            // NFS locks no folders.
            Err(error) => tracing::debug!("Can't lock dir: {error}"),
        }
        self.own_prefix.get().is_none()
    }

    /// Locks the append-only file unless this server has the lock. `Err`: another server has it. A file system without locks is used
    /// without one.
    pub(crate) fn lock_log(&self, disk: &dyn Disk, settings: &NodeSettings) -> Result<(), String> {
        let mut locks = self.locks();
        if locks.log.is_some() {
            return Ok(());
        }
        // Servers with an `appendfilename` of their own may share the folder, as in Redis.
        let path = format!("{}/{}", settings.appenddirname, settings.appendfilename);
        match disk.create_dir(&settings.appenddirname).and_then(|()| disk.lock(&format!("{path}.lock"))) {
            Ok(lock) => locks.log = Some(lock),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                return Err(format!(
                    "The append only file {path} is already used by another server. Give each server its own dir or appenddirname"
                ));
            }
            Err(error) => tracing::warn!("Can't lock the append only file {path}: {error}"),
        }
        Ok(())
    }
    /// Lets another server have the append-only file.
    pub(super) fn unlock_log(&self) {
        self.locks().log = None;
    }
    /// The node has ended.
    pub(super) fn unlock_all(&self) {
        *self.locks() = Locks::default();
    }

    fn locks(&self) -> MutexGuard<'_, Locks> {
        self.locks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn turn(&self, path: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut files = self.files.lock().unwrap_or_else(PoisonError::into_inner);
        // Names of files for replicas are never used again.
        files.retain(|_, turn| Arc::strong_count(turn) > 1);
        files.entry(path.into()).or_default().clone()
    }
}

impl Claim {
    pub fn path(&self) -> &str {
        &self.path
    }
}
