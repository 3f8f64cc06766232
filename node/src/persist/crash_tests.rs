//! The log on a disk that fails and forgets.

use super::Applier;
use super::state::PersistRequest;
use super::task::Persist;
use super::tests::{run, stream};
use crate::client::inbox::PendingReply;
use crate::config::{Config, NodeSettings};
use crate::env::Real;
use crate::shared::Shared;
use proto::Slot;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use storage::cold::Log;
use storage::{Disk, MemDisk, Tier};

/// A node whose persistence runs, and what stands for its only client.
pub(super) struct Life {
    pub shared: Arc<Shared<Real>>,
    applier: Applier<Real>,
}

impl Life {
    async fn begin(disk: &MemDisk, fsync: &str) -> Life {
        Life::with(disk, None, &[("appendfsync", fsync)]).await.unwrap()
    }

    /// `flash`: the disk of its cold tier. `Err`: why it does not start.
    pub async fn with(
        disk: &MemDisk,
        flash: Option<&MemDisk>,
        directives: &[(&str, &str)],
    ) -> Result<Life, String> {
        let mut config = Config::default();
        config.clear("save");
        for (name, value) in [&[("appendonly", "yes")], directives].concat() {
            config.set(name, &[value.into()], true).unwrap();
        }
        let settings = NodeSettings::from(&config);
        let (shared, inbox, ..) = crate::node::build(Real::new(Arc::new(disk.clone())), config, settings, 1);
        if let Some(flash) = flash {
            let store = Log::open(Arc::new(flash.clone())).map_err(|error| error.to_string())?;
            shared.engine.keyspace.set_tier(Arc::new(Tier::new(Arc::new(store), 0)));
        }
        shared.state.is_loading.store(true, Ordering::Relaxed);
        let persist = Persist::start(shared.clone(), inbox).await?.expect("nobody ends it");
        shared.persist.lacking.get().cloned().map_or(Ok(()), Err)?;
        shared.state.is_loading.store(false, Ordering::Relaxed);
        tokio::task::spawn_local(persist.run());
        Ok(Life { applier: Applier::new(shared.clone()), shared })
    }

    fn write(&mut self, number: usize) -> u64 {
        self.command(&format!("SET key:{number} value"))
    }

    /// Does a command and hands it to the feed, as a worker does. Returns where it ends.
    pub fn command(&mut self, line: &str) -> u64 {
        let (shared, mut end) = (self.shared.clone(), 0);
        self.applier
            .push(&stream(&[line]), &mut |unit| {
                end = shared.feed.append(unit.slot, &[(unit.db, unit.raw)][..]).0;
            })
            .unwrap();
        end
    }

    fn has(&self, number: usize) -> bool {
        let (key, keyspace) = (format!("key:{number}").into_bytes(), &self.shared.engine.keyspace);
        keyspace.lock_wait(Slot::of_key(&key)).db(0).get(&key, keyspace.hash(&key)).is_some()
    }

    pub fn rewrite(&self) {
        let pending_reply = PendingReply::new(self.shared.inboxes[0].clone(), 0, false);
        self.shared.persist.request(PersistRequest::RewriteLog(pending_reply));
    }

    fn is_failing(&self) -> bool {
        self.shared.state.is_log_failing.load(Ordering::Relaxed)
    }
}

pub(super) async fn wait_for(what: &str, mut is_so: impl FnMut() -> bool) {
    let started = Instant::now();
    while !is_so() {
        assert!(started.elapsed() < Duration::from_secs(20), "waited in vain for {what}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[test]
fn what_was_said_to_be_durable_survives_any_crash() {
    for seed in 0..25u64 {
        let disk = MemDisk::new();
        let mut written = 0;
        for life in 0..3 {
            let (ends, synced) = run(async {
                let mut node = Life::begin(&disk, "always").await;
                assert!((0..written).all(|i| node.has(i)), "seed {seed}, life {life}");
                let mut ends = Vec::new();
                for i in 0..20 + seed as usize % 13 {
                    ends.push(node.write(written + i));
                    if i as u64 == seed % 17 {
                        node.rewrite();
                    }
                    for _ in 0..(seed + i as u64) % 5 * 3 {
                        tokio::task::yield_now().await;
                    }
                }
                if seed % 3 > 0 {
                    tokio::time::sleep(Duration::from_micros(seed * 50)).await;
                }
                (ends, node.shared.state.log_synced.load(Ordering::Acquire))
            });
            disk.crash(seed * 31 + life);
            let durable = ends.iter().filter(|end| **end <= synced).count();
            written = run(async {
                let node = Life::begin(&disk, "always").await;
                let found = (0..written + ends.len()).take_while(|i| node.has(*i)).count();
                assert!(found >= written + durable, "seed {seed}, life {life}: {found}");
                // A later write without an earlier one would be worse than neither.
                assert!((found..written + ends.len()).all(|i| !node.has(i)), "seed {seed}, life {life}");
                found
            });
        }
    }
}

#[test]
fn a_rewrite_ends_though_there_is_always_more_to_write() {
    run(async {
        let mut node = Life::begin(&MemDisk::new(), "always").await;
        node.rewrite();
        let (started, mut has_begun) = (Instant::now(), false);
        while !has_begun || node.shared.persist.status().is_rewriting {
            has_begun |= node.shared.persist.status().is_rewriting;
            node.write(0);
            assert!(started.elapsed() < Duration::from_secs(20), "it does not end");
            tokio::task::yield_now().await;
        }
    });
}

#[test]
fn after_a_failed_sync_the_log_begins_anew() {
    let disk = MemDisk::new();
    run(async {
        let mut node = Life::begin(&disk, "everysec").await;
        node.write(0);
        disk.set_faults(|f| f.failing_syncs = 1);
        wait_for("the failure", || node.is_failing()).await;
        node.write(1);
        wait_for("the next log", || !node.is_failing()).await;
        node.write(2);
        node.shared.persist.stop_log().await;
    });
    disk.crash(1);
    let node = run(Life::begin(&disk, "everysec"));
    assert!((0..3).all(|i| node.has(i)));
}

#[test]
fn a_full_disk_is_tried_again() {
    let disk = MemDisk::new();
    run(async {
        let mut node = Life::begin(&disk, "everysec").await;
        node.write(0);
        disk.set_faults(|f| f.capacity = Some(0));
        node.write(1);
        wait_for("the failure", || node.is_failing()).await;
        node.write(2);
        disk.set_faults(|f| f.capacity = None);
        wait_for("room", || !node.is_failing()).await;
        node.write(3);
        node.shared.persist.stop_log().await;
    });
    disk.crash(1);
    let node = run(Life::begin(&disk, "everysec"));
    assert!((0..4).all(|i| node.has(i)));
}

#[test]
fn v2_files_of_an_earlier_run_make_room_on_a_full_disk() {
    let disk = MemDisk::new();
    for leftover in ["temp-repl-7.rdb", "temp-snapshot.rdb"] {
        disk.create(leftover).unwrap().write(&[0; 100_000]).unwrap();
    }
    run(async {
        let mut node = Life::begin(&disk, "everysec").await;
        node.write(0);
        let full = disk.used();
        disk.set_faults(|f| f.capacity = Some(full));
        for i in 1..100 {
            node.write(i);
        }
        wait_for("the full disk", || node.is_failing()).await;
        node.shared.persist.request(PersistRequest::Relieve);
        wait_for("room", || !node.is_failing()).await;
        assert!(disk.used() < full);
    });
}

#[test]
fn v2_a_log_that_has_grown_is_rewritten() {
    let disk = MemDisk::new();
    run(async {
        let mut node = Life::begin(&disk, "everysec").await;
        wait_for("the log", || node.shared.persist.status().is_log_complete).await;
        let before = node.shared.persist.status().rewrites;
        for _ in 0..1000 {
            node.write(0);
        }
        wait_for("its growth", || node.shared.persist.status().log_bytes > 20_000).await;
        let used = disk.used();
        node.shared.persist.request(PersistRequest::Relieve);
        wait_for("the rewrite", || node.shared.persist.status().rewrites > before).await;
        assert!(disk.used() < used / 2, "{used} {}", disk.used());
        node.shared.persist.request(PersistRequest::Relieve);
        node.shared.persist.stop_log().await;
        assert_eq!(node.shared.persist.status().rewrites, before + 1, "nothing would be gained");
    });
}

#[test]
fn a_change_to_appendfsync_always_syncs_what_was_written_before() {
    run(async {
        let mut node = Life::begin(&MemDisk::new(), "no").await;
        let end = node.write(0);
        let shared = &node.shared;
        shared.persist.tail.ring();
        wait_for("the write", || shared.state.log_taken.load(Ordering::SeqCst) == end).await;
        let mut config = shared.config().clone();
        config.set("appendfsync", &["always".into()], false).unwrap();
        shared.replace_config(config);
        wait_for("the sync", || shared.state.log_synced.load(Ordering::SeqCst) == end).await;
    });
}
