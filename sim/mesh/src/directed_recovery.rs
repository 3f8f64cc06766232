//! Which copy a shard keeps after restarts, and what other shards notice of its trouble.

use super::directed::world;
use super::plan::Plan;
use super::world::{Happening, World};
use gossip::rng::Rng;
use gossip::{Command, DataClass, Event, FailoverMode, Mutation, Position, Request};
use proto::{Epoch, Offset};
use std::time::Duration;

/// The node timeout of a quiet plan.
const TIMEOUT_MS: u64 = 300;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Durability {
    Async,
    InSync,
    InSyncFsync,
}
use Durability::{Async, InSync, InSyncFsync};

/// Offset 0 stands for lost files.
fn position(offset: u64) -> Position {
    Position { epoch: Epoch(offset.min(1)), offset: Offset(offset), ..Position::default() }
}

/// One shard of the nodes 0 to 2, which all have the stream up to offset 100. The nodes 3 to 5 vote.
fn shard(durability: Durability, seed: u64, mutation: Option<Mutation>) -> World {
    let data_class = if durability == InSyncFsync { DataClass::Fsync } else { DataClass::Memory };
    let mut w = world(&Plan { seed, data_class, ..Plan::quiet(&[&[0, 1, 2]], 6, &[3, 4, 5]) }, mutation);
    assert_eq!(w.plan.wait_ms, TIMEOUT_MS);
    w.lead(3);
    for i in 0..3 {
        w.nodes[i].config.validity = Some(Duration::from_secs(60));
        w.tell_config(i);
        w.follow(i);
        w.feed(i, Event::Position(position(100)));
        let &gossip::topology::Shard { id: shard, rev, .. } = &w.core(0).topology().shards[0];
        let (by, node, generation) = (w.nodes[0].id, w.nodes[i].id, w.core(i).generation());
        let request = match i {
            _ if durability == Async => continue,
            0 => Request::Strict { shard, rev, by, generation },
            _ => Request::Add { shard, rev, by, node, generation },
        };
        w.command(0, Command::Decide(request));
        w.pass_until("the set has grown", |w| w.core(0).topology().shards[0].rev > rev);
    }
    w.nodes[0].core.as_mut().unwrap().set_acknowledged(Epoch(1), Offset(100));
    w.pass(100);
    w
}

impl World {
    fn restart_with(&mut self, node: usize, offset: u64, after_ms: u64) {
        self.crash(node);
        self.nodes[node].position = position(offset);
        // Some files are snapshots from before the node's last term.
        if offset.is_multiple_of(7) {
            self.nodes[node].position.epoch = Epoch(0);
        }
        self.schedule(self.now + after_ms * 1000, Happening::Restart { node, life: self.nodes[node].life });
    }

    fn primary(&self) -> Option<usize> {
        (0..3).find(|i| self.leased(*i))
    }

    fn is_ok(&self, i: usize) -> bool {
        gossip::view::is_ok(self.core(i), self.nodes[i].clock(self.now).mono)
    }

    fn stop_cleanly(&mut self, i: usize) {
        self.feed(i, Event::Ending);
        self.command(i, Command::Resign);
        self.pass_until("its vote has gone", |w| !w.core(i).is_vote_leaving(w.nodes[i].clock(w.now)));
        self.crash(i);
    }
}

/// The primary restarts. Each replica stalls or restarts, for less than a node timeout. Files are whole, cut or lost.
fn keeps_its_best_copy(durability: Durability, seed: u64, mutation: Option<Mutation>) -> bool {
    let (mut w, mut rng, mut offsets) = (shard(durability, seed, mutation), Rng::new(seed), [100; 3]);
    for (i, offset) in offsets.iter_mut().enumerate() {
        let away_ms = rng.between(1, TIMEOUT_MS - 60);
        if i > 0 && rng.chance(300) {
            w.freeze(i, w.now + away_ms * 1000);
        } else {
            *offset = [0, 100, rng.between(1, 99), rng.between(1, 99)][rng.below(4) as usize];
            w.restart_with(i, *offset, away_ms);
        }
    }
    w.pass(2 * TIMEOUT_MS);
    w.violation.is_none() && w.primary().map(|i| offsets[i]) == offsets.into_iter().max()
}

#[test]
fn d20_the_most_complete_copy_wins_in_each_durability() {
    for durability in [Async, InSync, InSyncFsync] {
        for seed in 1..60 {
            assert!(keeps_its_best_copy(durability, seed, None), "{durability:?}, seed {seed}");
        }
    }
    assert!((1..60).any(|seed| !keeps_its_best_copy(Async, seed, Some(Mutation::D20))));
}

#[test]
fn d20_a_silent_member_is_awaited_as_long_as_the_durability_asks() {
    for (durability, offset, primaries) in [
        (Async, 100, [Some(0), Some(0)]),
        (Async, 0, [None, Some(0)]),
        (InSync, 100, [None, None]),
        (InSyncFsync, 100, [Some(0), Some(0)]),
        (InSyncFsync, 99, [None, None]),
    ] {
        let mut w = shard(durability, 1, None);
        w.crash(1);
        w.crash(2);
        w.pass(1000);
        w.restart_with(0, offset, 1);
        let seen = [TIMEOUT_MS / 2, 3 * TIMEOUT_MS].map(|ms| {
            w.pass(ms);
            w.primary()
        });
        assert_eq!(seen, primaries, "{durability:?} at offset {offset}");
        w.command(0, Command::Failover(FailoverMode::Takeover));
        w.pass_until("the operator has ended the wait", |w| w.leased(0));
    }
}

/// The replicas have stopped one after the other, and the voters have forgotten the confirmed offset.
#[test]
fn d20_a_stale_replica_waits_for_a_better_one_that_has_left_the_set() {
    for (durability, own) in [(Async, 0), (InSync, 0), (InSync, 70), (InSyncFsync, 0), (InSyncFsync, 71)] {
        let mut w = shard(durability, 1, None);
        w.feed(0, Event::HighWater { epoch: Epoch(1), offset: Offset(100) });
        for i in [1, 2] {
            let &gossip::topology::Shard { id: shard, rev, .. } = &w.core(0).topology().shards[0];
            let (by, node, generation) = (w.nodes[0].id, w.nodes[i].id, w.core(i).generation());
            w.command(0, Command::Decide(Request::Drop { shard, rev, by, node, generation }));
            w.pass(50);
        }
        w.restart_with(0, own, 2000);
        w.restart_with(1, 50, 1);
        w.restart_with(2, 100, if durability == Async { 2200 } else { 3500 });
        for voter in 3..6 {
            w.restart_with(voter, 0, 1);
        }
        w.pass(4000);
        assert_eq!(w.primary(), Some(2), "{durability:?} with a primary at {own}");
    }
}

#[test]
fn d20_an_empty_primary_does_not_erase_a_replica_that_must_not_fail_over() {
    let mut w = shard(Async, 1, None);
    for i in [1, 2] {
        w.nodes[i].config.no_failover = true;
        w.tell_config(i);
    }
    w.pass(100);
    w.restart_with(0, 0, 1);
    w.pass(5 * TIMEOUT_MS);
    assert_eq!(w.primary(), None);
    w.command(1, Command::Failover(FailoverMode::Takeover));
    w.pass_until("the operator's choice serves", |w| w.leased(1));
}

#[test]
fn d9_a_primary_that_has_only_lost_its_lease_keeps_its_newer_writes() {
    let mut w = shard(Async, 1, None);
    w.feed(0, Event::Position(position(200)));
    w.filter = Some(|_, _, message| matches!(message, gossip::Message::LeaseReq { .. }));
    w.pass_until("a new term", |w| w.core(3).topology().shards[0].epoch > Epoch(1));
    assert_eq!(w.core(3).topology().shards[0].primary.node, w.nodes[0].id);
    w.pass_until("it is replaced, since it gets no lease", |w| {
        w.core(3).topology().shards[0].primary.node != w.nodes[0].id
    });
}

#[test]
fn d24_a_restored_replica_is_not_promoted_even_by_a_leader_that_has_restarted() {
    let mut w = shard(InSyncFsync, 1, None);
    w.restart_with(0, 100, 3000);
    w.restart_with(1, 50, 1);
    w.restart_with(2, 60, 1);
    w.crash(3);
    w.start(3);
    w.filter = Some(|from, _, message| from != 3 && matches!(message, gossip::Message::Prepare { .. }));
    w.pass(2900);
    assert_eq!((w.core(3).is_leader(), w.primary()), (true, None));
    w.pass_until("the whole copy serves", |w| w.leased(0));
}

#[test]
fn w17_other_shards_serve_until_a_shard_has_been_unserved_for_a_node_timeout() {
    let mut w = world(&Plan { wait_ms: 900, ..Plan::quiet(&[&[0], &[1]], 5, &[2, 3, 4]) }, None);
    w.pass(1000);
    w.freeze(1, w.now + 1_500_000);
    for _ in 0..78 {
        w.pass(10);
        assert!(w.is_ok(0));
    }
    assert!(w.core(0).membership().failed_since(w.nodes[1].id).is_some());
    w.pass(600);
    assert!(!w.is_ok(0));
    w.pass_until("it is back", |w| w.leased(1));
    w.pass(20);
    assert!(w.is_ok(0));
}

#[test]
fn a18_primaries_serve_when_all_replicas_have_shut_down_and_get_their_voters_back() {
    let three: &[&[usize]] = &[&[0, 3, 6], &[1, 4, 7], &[2, 5, 8]];
    for (shards, voters) in [(three, &[3, 4, 5, 6, 7][..]), (&[&[0, 1, 2]], &[0, 1, 2])] {
        for seed in 1..10 {
            let mut w = World::new(
                &Plan { seed, has_fixed_voters: false, ..Plan::quiet(shards, 3 * shards.len(), voters) },
                false,
            );
            w.pass(1500);
            let mut replicas = Vec::from_iter(shards.len()..w.nodes.len());
            Rng::new(seed).shuffle(&mut replicas);
            for replica in &replicas {
                w.stop_cleanly(*replica);
                w.pass(seed % 3 * TIMEOUT_MS + 10);
            }
            w.pass(1000);
            assert!((0..shards.len()).all(|i| w.leased(i) && w.is_ok(i)), "seed {seed}");
            for replica in replicas {
                w.start(replica);
            }
            w.pass_until("all vote again", |w| w.core(0).topology().voters.len() == voters.len());
            assert!(w.violation.is_none());
        }
    }
}

/// All copies restart. Replicas stay away or load for up to four node timeouts.
#[test]
fn a19_d27_a_better_copy_is_awaited_while_it_loads_and_named_if_it_is_silent() {
    let mut named = 0;
    for (durability, seed) in (1..90).map(|seed| ([Async, InSync, InSyncFsync][seed as usize % 3], seed)) {
        let (mut w, mut rng) = (shard(durability, seed, None), Rng::new(seed));
        let copies = [0, 1, 2].map(|i| {
            let offset = [0, 100, rng.between(1, 99)][rng.below(3) as usize];
            let (is_silent, late_ms) = (rng.chance(400), rng.between(1, 4 * TIMEOUT_MS));
            w.restart_with(i, offset, if is_silent { late_ms } else { 1 });
            w.nodes[i].loading_us = if is_silent { 0 } else { late_ms * 1000 };
            (offset, is_silent)
        });
        w.pass(7 * TIMEOUT_MS);
        let (promoted, _) = copies[w.primary().expect("the shard is served")];
        for (i, (_, is_silent)) in copies.iter().enumerate().filter(|(_, (offset, _))| *offset > promoted) {
            assert!(durability == Async && *is_silent, "seed {seed}: {copies:?}");
            assert_eq!(
                w.core(i).topology().passed_over_at(w.nodes[i].id),
                Some(Offset(promoted)),
                "seed {seed}"
            );
            named += 1;
        }
    }
    assert!(named > 0);
}

#[test]
fn a19_voters_grant_leases_while_they_load() {
    let mut w = shard(Async, 1, None);
    for voter in 3..6 {
        w.restart_with(voter, 0, 1);
        w.nodes[voter].loading_us = 20 * TIMEOUT_MS * 1000;
    }
    w.pass(5 * TIMEOUT_MS);
    assert!(w.primary() == Some(0) && w.is_ok(0));
    w.crash(0);
    w.pass(3 * TIMEOUT_MS);
    assert!(w.primary().is_some() && w.core(3).is_loading());
}

#[test]
fn a19_a_primary_that_loads_keeps_its_last_writes_for_one_node_timeout() {
    for (loading_ms, primary) in [(TIMEOUT_MS / 2, 0), (10 * TIMEOUT_MS, 1)] {
        let mut w = shard(Async, 1, None);
        w.restart_with(0, 101, 1);
        w.nodes[0].loading_us = loading_ms * 1000;
        w.pass(TIMEOUT_MS * 3 / 2);
        assert_eq!(w.primary(), Some(primary));
    }
}

/// The voters have restarted too, so they know no confirmed offset.
#[test]
fn h10_a_restored_replica_waits_for_its_primary() {
    for (is_marked, primary) in [(true, 0), (false, 1)] {
        let mut w = shard(InSyncFsync, 1, None);
        for (i, offset, away_ms) in [(0, 100, 6 * TIMEOUT_MS), (1, 10, 1), (2, 100, 7 * TIMEOUT_MS)] {
            w.restart_with(i, offset, away_ms);
        }
        for voter in 3..6 {
            w.restart_with(voter, 0, 10);
        }
        if is_marked {
            w.nodes[1].disk.as_mut().unwrap().mark_restored(1);
        }
        w.pass(9 * TIMEOUT_MS);
        assert_eq!(w.primary(), Some(primary));
    }
}

#[test]
fn a19_a_primary_that_loads_is_awaited_if_its_replicas_are_known_to_lag() {
    let mut w = shard(Async, 1, None);
    w.feed(0, Event::Position(position(200)));
    w.pass(100);
    w.restart_with(0, 200, 1);
    w.nodes[0].loading_us = 5 * TIMEOUT_MS * 1000;
    w.pass(6 * TIMEOUT_MS);
    assert_eq!(w.primary(), Some(0));
}

#[test]
fn d27_members_are_named_after_a_takeover_or_a_restart_and_not_after_a_plain_failover() {
    let named = |durability, act: fn(&mut World)| {
        let mut w = shard(durability, 1, None);
        w.crash(0);
        w.crash(2);
        act(&mut w);
        w.pass(3 * TIMEOUT_MS);
        assert_eq!(w.primary(), Some(1));
        [0, 2].map(|i| w.core(1).topology().passed_over_at(w.nodes[i].id).map(|offset| offset.0))
    };
    assert_eq!([named(Async, |_| ()), named(InSyncFsync, |_| ())], [[None; 2]; 2]);
    assert_eq!(named(InSyncFsync, |w| w.restart_with(1, 100, 1)), [Some(100); 2]);
    let take_over = |w: &mut World| {
        w.restart_with(1, 0, 1);
        w.pass(2 * TIMEOUT_MS);
        w.command(1, Command::Failover(FailoverMode::Takeover));
    };
    assert_eq!(named(InSync, take_over), [Some(0); 2]);
}
