//! Rewriting the log: a snapshot becomes its new base, at the offset at which a new increment begins.
//!
//! Invariant: until the new base is in the manifest, the old one and everything after it stand.

use super::aof_files::{Found, LogFiles, SyncedLog};
use super::aof_tail;
use super::aof_writer::{self, Begin, LogEnd, LogHandle, Order};
use super::rdb_save::{FileSink, save_exclusive};
use super::snapshot::{SnapshotDone, SnapshotRequest, SnapshotStart, snapshot_naming};
use super::state::PersistRequest;
use super::thin_base::{Draft, NewBase};
use crate::env::Env;
use crate::shared::Shared;
use replication::feed::{Keep, Reader};
use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use storage::Disk;

/// The log of a node, if it runs.
pub type LogPlace = Rc<RefCell<Option<Rc<LogHandle>>>>;

fn request() -> SnapshotRequest {
    SnapshotRequest { is_log_base: true, ..SnapshotRequest::default() }
}

/// Rewrites the log; without one, makes a base for later.
pub async fn rewrite<E: Env>(
    shared: &Arc<Shared<E>>,
    log: Option<Rc<LogHandle>>,
    begin: impl FnOnce(),
) -> io::Result<SnapshotDone> {
    let mut files = find(shared).await?;
    let Some(log) = log else {
        let (done, base) = write_base(shared, &files, |_| begin()).await?;
        let disk = shared.env.disk();
        shared.env.blocking(move || base.install(&mut files, &*disk, u64::MAX)).await?;
        return Ok(done);
    };
    // So that little is left to sync at the snapshot's instant, when replies wait for the next increment.
    let at = shared.feed.end().0;
    log.ask(|done| Order::Sync { at, done }).await?;
    let (switched, answer) = tokio::sync::oneshot::channel();
    let (done, base) = write_base(shared, &files, |start| {
        let (at, stream_db) = (start.offset.0, start.stream_db);
        shared.persist.tail.end_at(at);
        log.order(Order::Switch { at, stream_db, done: switched });
        begin();
    })
    .await?;
    answer.await.unwrap_or_else(|_| Err(io::Error::other("the log has ended")))?;
    log.ask(|done| Order::InstallBase { base, done }).await?;
    Ok(done)
}

/// Begins a log on a node that serves: the increment at once, the base when it is written.
pub async fn begin<E: Env>(
    shared: &Arc<Shared<E>>,
    place: &LogPlace,
    ended: impl FnOnce(LogEnd) + 'static,
) -> io::Result<SnapshotDone> {
    let files = find(shared).await?;
    let done = write_base(shared, &files, |start| {
        let reader = shared.feed.attach_at_end(Keep::All, aof_tail::wake());
        assert_eq!(reader.position(), start.offset, "the gate is closed");
        let fresh = Begin::Fresh { stream_db: start.stream_db };
        let handle = aof_writer::start(shared, files.clone(), reader, fresh, ended);
        *place.borrow_mut() = Some(Rc::new(handle));
    })
    .await;
    let Some(log) = place.borrow().clone() else { return done.map(|(done, _)| done) };
    let result = match done {
        Ok((done, base)) => log.ask(|done| Order::InstallBase { base, done }).await.map(|()| done),
        Err(error) => Err(error),
    };
    if result.is_err() {
        *place.borrow_mut() = None;
    }
    result
}

/// Goes on with the log that was loaded at start, or makes the first base. Nothing is served yet.
pub async fn resume<E: Env>(
    shared: &Arc<Shared<E>>,
    found: Found,
    ended: impl FnOnce(LogEnd) + 'static,
) -> io::Result<LogHandle> {
    let disk = shared.env.disk();
    let mut files = match found {
        Found::Set(files) => files,
        Found::Nothing(mut files) => {
            tracing::info!("Creating AOF base file on server start");
            files.create_dir(&*disk)?;
            let claim = shared.persist.claims.claim(&files.temporary_base()).await;
            let turn = shared.persist.snapshots.lock().await;
            let closed = shared.engine.keyspace.gate().close();
            save_exclusive(shared, &request(), &claim, claim.path(), &closed, &turn)?;
            drop(closed);
            files.install_base(&*disk, u64::MAX, false)?;
            files
        }
    };
    if let Err(error) = files.drop_history(&*disk) {
        tracing::warn!("Error deleting replaced append only files: {error}");
    }
    let file = files.open_increment(&*disk)?;
    let reader = shared.feed.attach_at_end(Keep::All, aof_tail::wake());
    Ok(aof_writer::start(shared, files, reader, Begin::Continue(file), ended))
}

impl SyncedLog {
    /// Puts the synced RDB file at `path` in the place of the stopped log. `Err`: the old log stands, or the new one.
    pub async fn install<E: Env>(
        shared: &Arc<Shared<E>>,
        path: String,
        stream_db: u16,
    ) -> io::Result<SyncedLog> {
        let mut files = find(shared).await?;
        let claim = shared.persist.claims.claim(&files.temporary_base()).await;
        let base = NewBase { claim, named: Default::default(), keyspace: shared.engine.keyspace.clone() };
        let disk = shared.env.disk();
        let work = move || {
            let increment = files.create_increment_in(&*disk, Some(stream_db))?;
            let current = files.manifest.increments.last().expect("just made").seq;
            disk.rename(&path, &files.temporary_base())?;
            base.install(&mut files, &*disk, current)?;
            Ok(SyncedLog { files, increment })
        };
        shared.env.blocking(work).await
    }

    /// Has the log go on with all that the replication stream gets from now on.
    pub fn go_on<E: Env>(self, shared: &Shared<E>) {
        let reader = shared.feed.attach_at_end(Keep::All, aof_tail::wake());
        shared.persist.request(PersistRequest::ContinueLog(Box::new((self, reader))));
    }

    pub(super) fn start<E: Env>(
        self,
        shared: &Arc<Shared<E>>,
        reader: Reader,
        ended: impl FnOnce(LogEnd) + 'static,
    ) -> LogHandle {
        aof_writer::start(shared, self.files, reader, Begin::Continue(self.increment), ended)
    }
}

async fn find<E: Env>(shared: &Arc<Shared<E>>) -> io::Result<LogFiles> {
    let (disk, settings, theirs) = (shared.env.disk(), shared.settings.load_full(), shared.clone());
    let work = move || -> io::Result<LogFiles> {
        theirs.persist.claims.lock_log(&*disk, &settings).map_err(io::Error::other)?;
        let found = LogFiles::find(&*disk, &settings).map_err(|e| io::Error::other(e.to_string()))?;
        let files = match found {
            Found::Set(files) | Found::Nothing(files) => files,
        };
        files.create_dir(&*disk)?;
        Ok(files)
    };
    shared.env.blocking(work).await
}

/// Writes a snapshot to where a base stands before it is one. `begin` is called at its instant.
async fn write_base<E: Env>(
    shared: &Arc<Shared<E>>,
    files: &LogFiles,
    begin: impl FnOnce(&SnapshotStart),
) -> io::Result<(SnapshotDone, NewBase)> {
    let claim = shared.persist.claims.claim(&files.temporary_base()).await;
    let mut sink = FileSink::claimed(&shared.env, claim, begin);
    let mut draft = Draft::begin(shared);
    let done =
        snapshot_naming(shared, &request(), &mut sink, draft.as_mut().map(|draft| &mut draft.named)).await;
    let named = draft.as_ref().map(|draft| draft.named.clone()).unwrap_or_default();
    let keyspace = shared.engine.keyspace.clone();
    let keep = move |_: &dyn Disk| draft.map_or(Ok(()), |draft| draft.keep(&keyspace));
    let (done, claim) = sink.conclude(&shared.persist.claims, done.map_err(|error| error.0), keep).await;
    Ok((done?, NewBase { claim, named, keyspace: shared.engine.keyspace.clone() }))
}
