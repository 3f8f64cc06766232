//! Snapshots for full syncs. The control thread makes them; replicas that ask at about the same time and read the same version
//! share one, each sending it from its own worker.
//!
//! Invariant: a replica's reader of the feed stands exactly where its snapshot was taken, since both are made with the
//! global lock exclusive; what it reads later is what the snapshot lacks.
//! Invariant: a snapshot for replicas has a checksum, whatever `rdbchecksum` says of files.
//! A slow replica slows its snapshot down, but not the writers: once they would have to wait, bytes are buffered for
//! it up to the replicas' output limit, and above that it is dropped.

pub use super::sync_queue::{Inbox, Job, Piece};

use super::peer_version::Readable;
use crate::env::Env;
use crate::persist::{SnapshotRequest, SnapshotSink, SnapshotStart, snapshot};
use crate::shared::{Shared, throttle};
use bytes::Bytes;
use replication::feed::Keep;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Unsent bytes at which the snapshot waits for a replica. Choice: some times what a socket takes.
const BUFFER_BYTES: u64 = 4 << 20;
/// How often it is looked whether a replica took some.
const LOOK: Duration = Duration::from_millis(2);

/// Makes snapshots for replicas, one after the other.
pub(super) async fn run<E: Env>(shared: &Arc<Shared<E>>) {
    let inbox = shared.replication.syncs_inbox.lock().ok().and_then(|mut inbox| inbox.take());
    let mut inbox = inbox.expect("the task runs once");
    let mut waiting = Vec::new();
    loop {
        if waiting.is_empty() {
            let Some(first) = inbox.recv().await else { return };
            waiting.push(first);
        }
        let readable = waiting[0].readable;
        let request = SnapshotRequest { version: Some(readable.version), ..SnapshotRequest::default() };
        let mut sink = Sink { shared, inbox: &mut inbox, waiting: &mut waiting, readable, jobs: Vec::new() };
        match snapshot(shared, &request, &mut sink).await {
            Ok(done) => {
                tracing::info!("Snapshot for replicas: {} keys, {} bytes", done.keys, done.bytes);
                sink.jobs.iter().for_each(|job| drop(job.pieces.send(Piece::End)));
            }
            // Its jobs are dropped, which the links of its replicas notice.
            Err(error) => tracing::warn!("Snapshot for replicas: {error}"),
        }
    }
}

struct Sink<'a, E: Env> {
    shared: &'a Arc<Shared<E>>,
    inbox: &'a mut Inbox,
    /// Those for whom there is no snapshot yet.
    waiting: &'a mut Vec<Job>,
    /// What this one may hold, and those who get it.
    readable: Readable,
    jobs: Vec<Job>,
}

impl<E: Env> SnapshotSink for Sink<'_, E> {
    fn begin(&mut self, start: &SnapshotStart) {
        // A replica that asked while another snapshot was in progress joins in, if it reads this one.
        while let Ok(job) = self.inbox.try_recv() {
            self.waiting.push(job);
        }
        self.jobs = self.waiting.extract_if(.., |job| job.readable == self.readable).collect();
        if !self.readable.has_field_expiry && self.has_field_expiry() {
            // They would end themselves when they meet the first such hash.
            tracing::warn!(
                "Replicas before Valkey 9 get no snapshot: they know no hashes of which fields expire, and there are some. HPERSIST makes fields stay"
            );
            self.jobs.clear();
        }
        if !self.readable.has_redis_types && self.has_redis_types() {
            tracing::warn!(
                "Replicas of Valkey get no snapshot: they know neither arrays nor sketches, and there are some"
            );
            self.jobs.clear();
        }
        let replid = self.shared.replication.replid();
        self.jobs.retain(|job| {
            let reader = self.shared.feed.attach(start.offset, Keep::All, job.wake.clone());
            let reader = reader.expect("the feed's end is held while the gate is closed");
            job.pieces.send(Piece::Begin { reader, replid }).is_ok()
        });
    }

    async fn write(&mut self, bytes: Bytes) -> io::Result<()> {
        for job in &self.jobs {
            self.wait_for(job).await;
        }
        self.jobs.retain(|job| {
            job.unsent.fetch_add(bytes.len() as u64, Ordering::Relaxed);
            job.pieces.send(Piece::Bytes(bytes.clone())).is_ok()
        });
        match self.jobs.is_empty() {
            true => Err(io::Error::other("no replica is left that wants it")),
            false => Ok(()),
        }
    }
}

impl<E: Env> Sink<'_, E> {
    fn has_field_expiry(&self) -> bool {
        let keyspace = &self.shared.engine.keyspace;
        (0..keyspace.databases()).any(|db| keyspace.field_expires_len(db) > 0)
    }

    fn has_redis_types(&self) -> bool {
        let keyspace = &self.shared.engine.keyspace;
        (0..keyspace.databases()).any(|db| keyspace.redis_only_len(db) > 0)
    }

    /// Waits until the replica took enough, is gone, or writers would have to wait for it.
    async fn wait_for(&self, job: &Job) {
        let state = &self.shared.state;
        loop {
            let unsent = job.unsent.load(Ordering::Relaxed);
            let is_urgent = state.throttle.load(Ordering::Relaxed) & throttle::SNAPSHOT != 0;
            // The link counts what waits for it and ends when that is above the limit.
            if job.is_gone() || unsent < BUFFER_BYTES || is_urgent {
                return;
            }
            tokio::time::sleep(LOOK).await;
        }
    }
}
