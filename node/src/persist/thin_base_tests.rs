//! The rules of a thin base, on two disks that fail and forget.

use super::crash_tests::{Life, wait_for};
use super::tests::{run, stream};
use super::{Applier, ApplyError, thin_base};
use proto::Slot;
use std::sync::atomic::Ordering;
use storage::cold::Waste;
use storage::{Disk, MemDisk, ValueRef};

type Directives<'a> = &'a [(&'a str, &'a str)];

const FIRST: &str = "00000001.cold";
const NO_REWRITES: Directives = &[("auto-aof-rewrite-percentage", "0")];

#[derive(Default)]
struct Machine {
    disk: MemDisk,
    flash: MemDisk,
    seed: u64,
}

impl Machine {
    /// With a thin base that names `k`, which holds `value`.
    fn with_base(seed: u64, value: &str) -> Machine {
        let machine = Machine { seed, ..Machine::default() };
        machine.live(&[], async |node| node.set_in_base(value).await).unwrap();
        machine
    }
    /// One life, which a power failure ends.
    fn live<T>(&self, directives: Directives, work: impl AsyncFnOnce(&mut Life) -> T) -> Result<T, String> {
        let directives = [&[("cold-base", "thin"), ("appendfsync", "always")], directives].concat();
        let result =
            run(async { Ok(work(&mut Life::with(&self.disk, Some(&self.flash), &directives).await?).await) });
        self.disk.crash(self.seed);
        self.flash.crash(self.seed);
        result
    }
    /// What the next life finds at `k`.
    fn value(&self) -> Result<Option<String>, String> {
        self.live(NO_REWRITES, async |node| node.get("k"))
    }
    fn is_base_thin(&self) -> bool {
        self.disk.list("appendonlydir").unwrap().iter().any(|name| name.ends_with(".base.thin"))
    }
    /// A copy of its append-only file, beside the same `cold-dir`.
    fn backup(&self) -> Machine {
        let disk = MemDisk::new();
        disk.create_dir("appendonlydir").unwrap();
        for path in
            self.disk.list("appendonlydir").unwrap().iter().map(|name| format!("appendonlydir/{name}"))
        {
            storage::disk::write_atomic(&disk, &path, &self.disk.read(&path).unwrap()).unwrap();
        }
        Machine { disk, flash: self.flash.clone(), seed: 0 }
    }
    fn flip_a_bit(&self) {
        let mut bytes = self.flash.read(FIRST).unwrap();
        bytes[20] ^= 1;
        let mut file = self.flash.create(FIRST).unwrap();
        file.write(&bytes).and_then(|()| file.sync()).unwrap();
    }
}

impl Life {
    async fn durably(&mut self, line: &str) {
        let end = self.command(line);
        self.shared.persist.tail.ring();
        wait_for("the sync", || self.shared.state.log_synced.load(Ordering::Acquire) >= end).await;
    }
    async fn set_cold(&mut self, value: &str) {
        self.durably(&format!("SET k {value}")).await;
        self.shared.engine.keyspace.chill_all().unwrap();
    }
    async fn set_in_base(&mut self, value: &str) {
        self.set_cold(value).await;
        assert!(self.rewrites().await);
    }
    /// Whether a rewrite succeeds.
    async fn rewrites(&self) -> bool {
        let before = self.shared.persist.status().rewrites;
        self.rewrite();
        wait_for("the rewrite", || self.shared.persist.status().rewrites > before).await;
        self.shared.persist.status().is_last_rewrite_ok
    }
    fn collect(&self) {
        let keyspace = &*self.shared.engine.keyspace;
        keyspace.tier().unwrap().store().reclaim(u64::MAX, Waste(1), &mut { keyspace }).unwrap();
    }
    /// `None`: it cannot be read.
    fn get(&self, key: &str) -> Option<String> {
        let (keyspace, key) = (&self.shared.engine.keyspace, key.as_bytes());
        let guard = keyspace.lock_wait(Slot::of_key(key));
        let text = |value: ValueRef<'_>| match value {
            ValueRef::Str(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            _ => panic!("no string"),
        };
        keyspace.with_value(guard.db(0).get(key, keyspace.hash(key)).expect("the key is there"), text).ok()
    }
}

fn found(value: &str) -> Result<Option<String>, String> {
    Ok(Some(value.into()))
}

#[test]
fn t1_what_a_base_names_survives_a_power_failure() {
    for seed in 0..6 {
        let machine = Machine { seed, ..Machine::default() };
        // The second base names a part of the file that the first did not sync.
        machine
            .live(&[], async |node| {
                node.set_in_base("one").await;
                node.set_in_base("two").await
            })
            .unwrap();
        assert!(machine.is_base_thin());
        assert_eq!(machine.value(), found("two"), "seed {seed}");
    }
}

#[test]
fn t1_a_file_whose_sync_has_failed_is_never_named() {
    let machine = Machine::default();
    let life = async |node: &mut Life| {
        node.set_cold("one").await;
        machine.flash.set_faults(|faults| faults.failing_syncs = 1);
        assert!(!node.rewrites().await);
        assert!(node.rewrites().await && !machine.is_base_thin());
    };
    machine.live(&[], life).unwrap();
    assert_eq!(machine.value(), found("one"));
}

#[test]
fn t2_files_stay_for_the_base_in_force() {
    let machine = Machine::with_base(0, "one");
    let life = async |node: &mut Life| {
        node.durably("APPEND k two").await;
        node.collect();
        machine.flash.sync_dir("").unwrap();
    };
    machine.live(NO_REWRITES, life).unwrap();
    assert_eq!(machine.value(), found("onetwo"));
}

#[test]
fn t2_files_stay_for_the_base_being_written() {
    let machine = Machine::with_base(0, "one");
    let life = async |node: &mut Life| {
        let keyspace = node.shared.engine.keyspace.clone();
        // As if no base had named the file yet.
        keyspace.tier().unwrap().store().keeper().unwrap().keep_only(&Default::default()).unwrap();
        let draft = thin_base::Draft::begin(&node.shared).unwrap();
        node.durably("DEL k").await;
        node.collect();
        assert!(machine.flash.exists(FIRST).unwrap());
        drop(draft);
        node.collect();
        assert!(!machine.flash.exists(FIRST).unwrap());
    };
    machine.live(NO_REWRITES, life).unwrap();
}

#[test]
fn t3_a_damaged_record_is_no_value_and_gets_into_no_new_base() {
    let machine = Machine::with_base(0, "one");
    machine.flip_a_bit();
    let life = async |node: &mut Life| (node.get("k"), node.rewrites().await);
    assert_eq!(machine.live(&[], life), Ok((None, false)));
}

#[test]
fn t3_a_base_takes_no_values_from_another_store() {
    let machine = Machine { flash: Machine::with_base(0, "two").flash, ..Machine::with_base(0, "one") };
    assert!(machine.value().unwrap_err().contains("belongs to another base"));
}

#[test]
fn t3_an_outdated_base_finds_no_later_value_at_its_place() {
    let machine = Machine::with_base(0, "one");
    let outdated = machine.backup();
    for value in ["two", "six"] {
        machine.live(NO_REWRITES, async |node| node.set_in_base(value).await).unwrap();
    }
    assert!(outdated.value().unwrap_err().contains(FIRST));
    assert_eq!(machine.value(), found("six"));
}

#[test]
fn t4_the_log_is_rewritten_for_files_that_only_its_base_needs() {
    let machine = Machine::with_base(0, "one");
    let life = async |node: &mut Life| {
        assert_eq!(thin_base::reason_to_rewrite(&node.shared), None);
        node.set_cold("two").await;
        wait_for("the file to go", || {
            node.collect();
            !machine.flash.exists(FIRST).unwrap()
        })
        .await;
    };
    machine.live(&[], life).unwrap();
    assert_eq!(machine.value(), found("two"));
}

#[test]
fn t4_in_a_folder_that_is_nearly_full_less_is_enough() {
    for (size, is_due) in [("0", false), ("1100", true)] {
        let life = async |node: &mut Life| {
            node.command(&format!("SET k {}", "x".repeat(1000)));
            node.shared.engine.keyspace.chill_all().unwrap();
            thin_base::reason_to_rewrite(&node.shared).is_some()
        };
        assert_eq!(Machine::with_base(0, "one").live(&[("cold-size", size)], life), Ok(is_due));
    }
}

#[test]
fn t5_a_file_that_is_short_or_missing_is_named() {
    let machine = Machine::with_base(0, "one");
    machine.flash.truncate(FIRST, 16).unwrap();
    assert!(machine.value().unwrap_err().contains(FIRST));
    machine.flash.remove(FIRST).unwrap();
    assert!(machine.value().unwrap_err().contains(FIRST));
}

#[test]
fn t5_a_logged_change_of_a_damaged_value_is_not_left_out() {
    let machine = Machine::with_base(0, "one");
    machine.live(NO_REWRITES, async |node| node.durably("APPEND k two").await).unwrap();
    machine.flip_a_bit();
    assert!(machine.value().unwrap_err().contains("cannot be read from cold-dir"));
}

#[test]
fn t5_the_tier_can_be_switched_off_once_the_base_is_whole() {
    let machine = Machine::with_base(0, "one");
    let without_tier = || run(async { Ok(Life::with(&machine.disk, None, &[]).await?.get("k")) });
    assert!(without_tier().is_err_and(|error: String| error.contains("needs cold-dir")));
    let life =
        async |node: &mut Life| wait_for("a whole base", || thin_base::kept(&node.shared).is_none()).await;
    machine.live(&[("cold-base", "whole")], life).unwrap();
    assert_eq!(without_tier(), found("one"));
}

#[test]
fn a_start_without_the_log_removes_none_of_its_values() {
    let machine = Machine::with_base(0, "one");
    machine.live(&[("appendonly", "no")], async |node| node.collect()).unwrap();
    let wrong_dir = Machine { flash: machine.flash.clone(), ..Machine::default() };
    assert!(wrong_dir.value().unwrap_err().contains("which is not in dir"));
    assert_eq!(machine.value(), found("one"));
}

#[test]
fn a_stream_stops_before_a_transaction_that_needs_a_lost_value() {
    let machine = Machine::with_base(0, "one");
    machine.flip_a_bit();
    let life = async |node: &mut Life| {
        for unit in [&["APPEND k two"][..], &["MULTI", "SET half 1", "APPEND k two", "EXEC"]] {
            let pushed =
                Applier::new(node.shared.clone()).push(&stream(unit), &mut |_| panic!("it counts as done"));
            assert_eq!((pushed, node.shared.engine.keyspace.len(0)), (Err(ApplyError::Unreadable), 1));
        }
    };
    machine.live(&[], life).unwrap();
}
