//! Snapshots into files.
//!
//! Invariant: a snapshot gets its name only when all of it is durable; until then the old one stands.
//! Invariant: a snapshot that is given up leaves no file behind.

use super::file_claim::{Claim, Claims};
use super::snapshot::{
    SnapshotDone, SnapshotRequest, SnapshotSink, SnapshotStart, SnapshotTurn, snapshot, snapshot_exclusive,
};
use crate::env::Env;
use crate::shared::Shared;
use bytes::Bytes;
use std::io;
use std::sync::Arc;
use storage::GateClosed;
use storage::disk::{Disk, DiskFile, parent};

/// Bytes after which a growing file is synced, so that the last sync is short. Choice: a tenth of a second of a disk.
const SYNC_BYTES: usize = 32 << 20;
/// Where `dbfilename` is written before it is complete.
pub(crate) const TEMPORARY: &str = "temp-snapshot.rdb";
/// Names of files that hold the snapshot for one replica begin so.
pub(crate) const TEMPORARY_FOR_REPLICA: &str = "temp-repl-";

/// A file that takes a snapshot.
pub struct FileSink<'a, E: Env> {
    env: E,
    path: String,
    file: Option<Box<dyn DiskFile>>,
    /// Goes into each piece of work on the file and comes back with it.
    claim: Option<Claim>,
    unsynced: usize,
    begin: Option<Box<dyn FnOnce(&SnapshotStart) + 'a>>,
}

impl<'a, E: Env> FileSink<'a, E> {
    /// `begin` is called at the instant of the snapshot, under the exclusive global lock.
    pub fn new(env: &E, path: &str, begin: impl FnOnce(&SnapshotStart) + 'a) -> FileSink<'a, E> {
        FileSink {
            env: env.clone(),
            path: path.to_string(),
            file: None,
            claim: None,
            unsynced: 0,
            begin: Some(Box::new(begin)),
        }
    }
    /// As [`FileSink::new`] for the file that `claim` is for.
    pub(crate) fn claimed(env: &E, claim: Claim, begin: impl FnOnce(&SnapshotStart) + 'a) -> FileSink<'a, E> {
        let sink = FileSink::new(env, claim.path(), begin);
        FileSink { claim: Some(claim), ..sink }
    }

    /// Makes the file's content durable.
    pub async fn finish(self) -> io::Result<()> {
        let Some(mut file) = self.file else { return Ok(()) };
        let claim = self.claim;
        let work = move || {
            let result = file.sync();
            drop(claim);
            result
        };
        self.env.blocking(work).await
    }

    /// Ends the file: a whole snapshot is made durable and then `install`ed, of any other nothing remains. The claim comes
    /// back with the answer.
    pub(super) async fn conclude(
        self,
        claims: &Claims,
        result: io::Result<SnapshotDone>,
        install: impl FnOnce(&dyn Disk) -> io::Result<()> + Send + 'static,
    ) -> (io::Result<SnapshotDone>, Claim) {
        let (disk, file) = (self.env.disk(), self.file);
        // A snapshot that was ended left its last write alone: that has the claim until it is over.
        let claim = match self.claim {
            Some(claim) => claim,
            None => claims.claim(&self.path).await,
        };
        let work = move || {
            let result = result.and_then(|done| {
                file.map_or(Ok(()), |mut file| file.sync())?;
                install(&*disk)?;
                Ok(done)
            });
            if result.is_err() {
                // It may not even be there.
                let _ = disk.remove(claim.path());
            }
            (result, claim)
        };
        self.env.blocking(work).await
    }
}

impl<E: Env> SnapshotSink for FileSink<'_, E> {
    fn begin(&mut self, start: &SnapshotStart) {
        if let Some(begin) = self.begin.take() {
            begin(start);
        }
    }

    async fn write(&mut self, bytes: Bytes) -> io::Result<()> {
        let (disk, path) = (self.env.disk(), self.path.clone());
        let (file, claim) = (self.file.take(), self.claim.take());
        self.unsynced += bytes.len();
        let is_due = self.unsynced >= SYNC_BYTES;
        if is_due {
            self.unsynced = 0;
        }
        let work = move || {
            let write = || -> io::Result<Box<dyn DiskFile>> {
                let mut file = match file {
                    Some(file) => file,
                    None => disk.create(&path)?,
                };
                file.write(&bytes)?;
                if is_due {
                    file.sync()?;
                }
                Ok(file)
            };
            (write(), claim)
        };
        let (file, claim) = self.env.blocking(work).await;
        self.claim = claim;
        self.file = Some(file?);
        Ok(())
    }
}

/// Writes a snapshot of now to `path`, by way of a temporary file.
/// `begin` is called at its instant.
pub async fn save<E: Env>(
    shared: &Arc<Shared<E>>,
    path: &str,
    begin: impl FnOnce(&SnapshotStart),
) -> io::Result<SnapshotDone> {
    let claim = shared.persist.claims.claim(TEMPORARY).await;
    let temporary = claim.path().to_string();
    let mut sink = FileSink::claimed(&shared.env, claim, begin);
    let done = snapshot(shared, &SnapshotRequest::default(), &mut sink).await.map_err(|e| e.0);
    let path = path.to_string();
    sink.conclude(&shared.persist.claims, done, move |disk| install(disk, &temporary, &path)).await.0
}

/// As [`save`], while the gate stays closed: all in one go, on this thread. `request`: what `path` will be; `claim`: to the
/// temporary file.
pub fn save_exclusive<E: Env>(
    shared: &Arc<Shared<E>>,
    request: &SnapshotRequest,
    claim: &Claim,
    path: &str,
    closed: &GateClosed<'_>,
    turn: &SnapshotTurn<'_>,
) -> io::Result<SnapshotDone> {
    let disk = shared.env.disk();
    let write = || {
        let mut file = disk.create(claim.path())?;
        let done = snapshot_exclusive(shared, request, closed, turn, &mut |bytes| file.write(bytes));
        let done = done.map_err(|e| e.0)?;
        file.sync()?;
        drop(file);
        install(&*disk, claim.path(), path)?;
        Ok(done)
    };
    // Of half a file nothing remains; it may not even be there.
    write().inspect_err(|_| drop(disk.remove(claim.path())))
}

/// As [`save_exclusive`], to `dbfilename`.
pub fn save_rdb_exclusive<E: Env>(
    shared: &Arc<Shared<E>>,
    claim: &Claim,
    closed: &GateClosed<'_>,
    turn: &SnapshotTurn<'_>,
) -> io::Result<SnapshotDone> {
    let path = shared.settings().dbfilename.clone();
    save_exclusive(shared, &SnapshotRequest::default(), claim, &path, closed, turn)
}

/// Puts a snapshot that was made already in the place of the old one. The caller has the claim to [`TEMPORARY`].
pub fn save_made<E: Env>(shared: &Shared<E>, bytes: &[u8]) -> io::Result<()> {
    let (disk, path) = (shared.env.disk(), shared.settings().dbfilename.clone());
    let temporary = shared.persist.claims.own_path(TEMPORARY);
    let written = disk.create(&temporary).and_then(|mut file| {
        file.write(bytes)?;
        file.sync()
    });
    written.and_then(|()| install(&*disk, &temporary, &path)).inspect_err(|_| {
        // What remains is of no use; it may not even be there.
        let _ = disk.remove(&temporary);
    })
}

fn install(disk: &dyn Disk, temporary: &str, path: &str) -> io::Result<()> {
    if temporary != path {
        disk.rename(temporary, path)?;
    }
    disk.sync_dir(parent(path))
}
