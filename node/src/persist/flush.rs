//! What FLUSHALL means for the snapshot on disk: one that is being written is given up, and where save points are set, an
//! empty one takes the place of the old. Redis 7.0: who flushed everything finds it empty after a crash, too.
//!
//! The empty snapshot is made under the exclusive global lock and written by the persistence task, so that no client waits for
//! the disk but the client whose command it was.
//!
//! Invariant: a flush never fails for what the disk does.

pub use super::state::Emptied;

use super::job::GIVEN_UP;
use super::rdb_save::{TEMPORARY, save_made};
use super::snapshot::snapshot_empty;
use super::state::PersistRequest;
use super::task::Persist;
use crate::env::Env;
use crate::shared::Shared;
use engine::regions::Regions;
use engine::slot_state::SlotState;
use proto::Mono;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::GateClosed;

/// A client's command has emptied all databases. Returns the snapshot that has to be written, by way of
/// [`PersistRequest::Emptied`], before the client has its reply. `None`: none has to, or the persistence task makes one
/// by itself, since a transaction has gone on to write, or a primary's stream decides what a snapshot is.
pub fn emptied<E: Env>(shared: &Shared<E>, closed: &GateClosed<'_>) -> Option<Emptied> {
    let at = shared.env.now().mono;
    if shared.state.is_loading.load(Ordering::Relaxed) {
        return None;
    }
    if shared.settings().save.is_empty() {
        if shared.persist.status().is_saving {
            shared.persist.request(PersistRequest::EmptiedUnsaved(at));
        }
        return None;
    }
    // A replica's place in its primary's stream is known between two commands alone.
    if shared.state.is_replica.load(Ordering::Relaxed) || !shared.engine.keyspace.is_empty() {
        shared.persist.request(PersistRequest::EmptiedUnsaved(at));
        return None;
    }
    let (bytes, start) = snapshot_empty(shared, closed);
    Some(Emptied { bytes, dirty: start.dirty, at, then: None })
}

impl<E: Env> Persist<E> {
    /// Gives up the save that holds what was there before, and saves again if save points are set.
    pub(super) async fn on_emptied_unsaved(&mut self, at: Mono) {
        self.give_up_older(at).await;
        if self.saving.is_none() && !self.shared.settings().save.is_empty() {
            self.start_save(None, None);
        }
    }

    /// Writes the empty snapshot, unless one that began later is being written, and lets the client be answered.
    pub(super) async fn on_emptied(&mut self, emptied: Emptied) {
        self.give_up_older(emptied.at).await;
        let Emptied { bytes, dirty, then, .. } = emptied;
        if self.saving.is_none() {
            let (shared, claim) = (self.shared.clone(), self.shared.persist.claims.claim(TEMPORARY).await);
            let work = move || {
                let saved = save_made(&shared, &bytes);
                drop(claim);
                saved
            };
            let saved = self.shared.env.blocking(work).await;
            note(&self.shared, saved, dirty);
        }
        then.into_iter().for_each(|then| then());
    }

    async fn give_up_older(&mut self, at: Mono) {
        if self.saving.as_ref().is_some_and(|job| job.began <= at) {
            tracing::warn!("Background saving aborted: all data were flushed");
            self.give_up_save(GIVEN_UP).await;
        }
    }
}

fn note<E: Env>(shared: &Arc<Shared<E>>, saved: std::io::Result<()>, dirty: u64) {
    if let Err(error) = saved {
        return tracing::warn!("Error trying to save the DB after FLUSHALL: {error}");
    }
    tracing::info!("DB saved on disk");
    let mut status = shared.persist.status();
    status.dirty_at_save = dirty;
    status.last_save_s = shared.env.now().wall.0 / 1000;
    (status.is_last_save_ok, status.failed_saves) = (true, 0);
    drop(status);
    shared.state.is_save_failing.store(false, Ordering::Relaxed);
}

impl<E: Env> Shared<E> {
    /// Removes all data, at once for all clients; it is freed in the background.
    pub fn flush_all(&self) {
        let closed = self.close_gate();
        let before = self.replace_all(None, &closed);
        drop(closed);
        self.dispose(before);
    }
    /// As [`Self::flush_all`], for a node that has left its shard and goes on as a primary. Its files lose the data too: see [`emptied`].
    pub(crate) fn drop_copy(&self) -> Option<Emptied> {
        let closed = self.close_gate();
        crate::replica::lead_closed(self);
        engine::keys::slot_delete::append_flush(&self.engine);
        let before = self.replace_all(None, &closed);
        let emptied = emptied(self, &closed);
        drop(closed);
        self.dispose(before);
        emptied
    }
    /// Puts other data in the place of all, or nothing. What was there before is the caller's to dispose of.
    pub fn replace_all(
        &self,
        next: Option<storage::Keyspace>,
        closed: &storage::GateClosed<'_>,
    ) -> crate::memory::lazy_free::Garbage {
        let now_ms = self.env.now().wall.0;
        self.backup.forget_stream();
        let records = next.as_ref().map(|next| next.holds().records()).unwrap_or_default();
        let before = engine::keys::replace::replace(&self.engine.keyspace, next, now_ms, closed);
        self.engine.keyspace.holds().forget_all();
        for record in records {
            engine::execute::decision::take(&self.engine.keyspace, &record).expect("it was taken before");
        }
        // Whoever brings other data brings their indexes.
        self.engine.search.on_emptied(self.settings().is_cluster);
        crate::shared::invalidate::invalidate_all(self);
        let tables = before.into_iter().map(|table| Box::new(table) as Box<dyn std::any::Any + Send>);
        tables.chain(self.replace_slot_state(SlotState::default())).collect()
    }
    /// Puts the state of slots that came with other data in the place of all, or none. A single server's registry is part of its data too.
    /// Under the exclusive global lock. Returns what was there, if anything.
    pub(crate) fn replace_slot_state(&self, next: SlotState<'_>) -> Option<Box<dyn std::any::Any + Send>> {
        if !self.settings().is_cluster {
            self.regions
                .data
                .set_registry(next.regions.and_then(Regions::registry).map(Arc::unwrap_or_clone));
        }
        self.engine.feed.slot_state().replace(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, NodeSettings};
    use crate::env::Real;
    use storage::MemDisk;
    use storage::disk::Disk;

    /// A node with one change that is not saved, and these directives.
    fn changed_node(directives: &[(&str, &str)]) -> (Arc<Shared<Real>>, Arc<MemDisk>) {
        let mut config = Config::default();
        for (name, value) in directives {
            let words: Vec<String> = value.split_whitespace().map(String::from).collect();
            config.reset_and_set(name, &words).unwrap();
        }
        let disk = Arc::new(MemDisk::new());
        let settings = NodeSettings::from(&config);
        let shared = crate::node::build(Real::new(disk.clone()), config, settings, 1).0;
        shared.stats[0].dirty.add(1);
        (shared, disk)
    }

    /// As a client's command and the persistence task do.
    fn empty(shared: &Arc<Shared<Real>>) {
        if let Some(emptied) = emptied(shared, &shared.close_gate()) {
            note(shared, save_made(shared, &emptied.bytes), emptied.dirty);
        }
    }

    fn unsaved(shared: &Shared<Real>) -> u64 {
        shared.dirty() - shared.persist.status().dirty_at_save
    }

    #[test]
    fn an_empty_snapshot_is_written_by_the_task_and_counts_as_saved() {
        let (shared, disk) = changed_node(&[("save", "3600 1")]);
        assert!(emptied(&shared, &shared.close_gate()).is_some());
        assert!(disk.read("dump.rdb").is_err(), "the client's thread does not write");
        empty(&shared);
        assert_eq!(&disk.read("dump.rdb").unwrap()[..5], b"REDIS");
        assert_eq!(unsaved(&shared), 0);
    }

    #[test]
    fn a_replica_that_leaves_its_shard_has_an_empty_snapshot_written_before_its_reply() {
        let (shared, _) = changed_node(&[("save", "3600 1")]);
        crate::replica::follow(&shared, None);
        assert!(shared.state.is_replica.load(Ordering::Relaxed));
        assert!(shared.drop_copy().is_some_and(|emptied| emptied.bytes.starts_with(b"REDIS")));
    }

    #[test]
    fn without_save_points_nothing_is_written() {
        let (shared, disk) = changed_node(&[("save", "")]);
        empty(&shared);
        assert!(disk.read("dump.rdb").is_err());
        assert_eq!(unsaved(&shared), 1);
    }

    #[test]
    fn a_disk_that_fails_does_not_fail_the_flush() {
        let (shared, disk) = changed_node(&[("save", "3600 1")]);
        disk.set_faults(|faults| faults.failing_syncs = 1);
        empty(&shared);
        assert!(disk.read("dump.rdb").is_err());
        assert_eq!(unsaved(&shared), 1);
    }

    #[test]
    fn what_a_transaction_writes_behind_it_is_left_to_the_task() {
        let (shared, disk) = changed_node(&[("save", "3600 1")]);
        let (slot, hash) = (proto::Slot::of_key(b"k"), shared.engine.keyspace.hash(b"k"));
        let mut guard = shared.engine.keyspace.lock_wait(slot);
        guard.db_mut(0).insert(b"k", hash, storage::Value::str(b"v"), None);
        drop(guard);
        empty(&shared);
        assert!(disk.read("dump.rdb").is_err());
        assert_eq!(unsaved(&shared), 1);
    }
}
