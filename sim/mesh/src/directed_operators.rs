//! Directed schedules of what people do to a cluster: add nodes, stop them for maintenance, change time-outs, cut ports.

use super::directed::world;
use super::plan::Plan;
use super::world::World;
use gossip::topology::PROMISE_SETTING;
use gossip::{Command, DataClass, Event, FailoverMode, Message, Mutation, Position, Request};

impl World {
    /// Its copy has followed its primary until now.
    pub(super) fn follow(&mut self, i: usize) {
        let now = self.nodes[i].clock(self.now).mono;
        self.feed(i, Event::Followed(now));
    }
}

/// D18: the replica is dead and the primary restarts; a node that was added meanwhile has not finished its first sync.
#[test]
fn an_empty_node_does_not_become_primary() {
    let tell = |mutation| {
        let mut w = world(&Plan::quiet(&[&[0, 1, 2]], 6, &[3, 4, 5]), mutation);
        w.lead(3);
        w.feed(2, Event::Position(Position::default()));
        w.crash(1);
        w.crash(0);
        w.pass(1500);
        let is_taken = w.leased(2);
        let waits = w.waits(3);
        if !is_taken {
            assert_eq!(waits.len(), 1);
            assert_eq!(waits[0].awaited, [w.nodes[0].id, w.nodes[1].id], "the primary first");
            assert_eq!(waits[0].refused, [w.nodes[2].id]);
            w.start(0);
            w.pass_until("the old primary serves", |w| w.leased(0));
            assert!(w.waits(3).is_empty());
        }
        is_taken
    };
    assert!(tell(Some(Mutation::D18)) && !tell(None));
}

/// D18: an operator may put up with the loss.
#[test]
fn takeover_promotes_a_copy_that_may_lack_writes() {
    let mut w = world(&Plan::quiet(&[&[0, 1]], 5, &[2, 3, 4]), None);
    w.feed(1, Event::Position(Position::default()));
    w.crash(0);
    w.pass(1000);
    w.command(1, Command::Failover(FailoverMode::Force));
    w.pass(1000);
    assert!(!w.leased(1), "FORCE does without the primary's consent, not without data");
    w.command(1, Command::Failover(FailoverMode::Takeover));
    w.pass(400);
    assert!(w.leased(1) && w.core(1).topology().shards[0].lossy);
}

/// D19: a replica was stopped for maintenance while writes went on; the primary dies, and the replica starts first.
#[test]
fn an_old_copy_waits_for_the_primary() {
    let tell = |mutation, validity_ms: Option<u64>| {
        let mut w = world(&Plan::quiet(&[&[0, 1]], 5, &[2, 3, 4]), mutation);
        w.nodes[1].config.validity = validity_ms.map(std::time::Duration::from_millis);
        w.crash(1);
        w.pass(500);
        w.crash(0);
        w.start(1);
        w.pass(1500);
        let is_taken = w.leased(1);
        if !is_taken {
            w.start(0);
            w.pass_until("the old primary serves", |w| w.leased(0));
            // Once it has followed its primary again, it may replace it.
            w.follow(1);
            w.pass(50);
            w.crash(0);
            w.pass(1000);
            assert!(w.leased(1));
        }
        is_taken
    };
    assert!(!tell(None, Some(3000)));
    assert!(tell(Some(Mutation::D19), Some(3000)));
    assert!(tell(None, None), "factor 0: any copy");
}

/// D19: the link to the primary was down for longer than the validity factor allows.
#[test]
fn a_copy_without_its_primary_for_long_does_not_stand() {
    for (down_ms, may_stand) in [(500, true), (2000, false)] {
        let mut w = world(&Plan::quiet(&[&[0, 1]], 5, &[2, 3, 4]), None);
        w.nodes[1].config.validity = Some(std::time::Duration::from_millis(1500));
        w.crash(1);
        w.start(1);
        w.follow(1);
        w.pass(down_ms);
        w.crash(0);
        w.pass(900);
        assert_eq!(w.leased(1), may_stand, "{down_ms} ms");
    }
}

/// D18: nothing can be lost where there is nothing.
#[test]
fn a_shard_without_slots_gets_a_primary() {
    let mut w = world(&Plan::quiet(&[&[0, 1], &[2, 3]], 7, &[4, 5, 6]), None);
    w.feed(1, Event::Position(Position::default()));
    let node = w.nodes[0].id;
    w.command(0, Command::Decide(Request::FlushSlots { node }));
    w.pass(100);
    w.crash(0);
    w.pass(1000);
    assert!(w.leased(1));
}

/// W14: the primary still has a long time-out when the others have a short one already.
#[test]
fn two_time_outs_give_one_lease() {
    let tell = |mutation| {
        let mut w = world(&Plan::quiet(&[&[0, 1]], 5, &[2, 3, 4]), mutation);
        w.set_time_out(0, 3000);
        w.pass(200);
        w.cut_off(&[0], 4000);
        w.pass(1500);
        assert!(w.leased(1) || w.is_violated(), "the others do not wait for what only it believes");
        w.is_violated()
    };
    assert!(tell(Some(Mutation::W14)) && !tell(None));
}

/// W15: the voters promise for long, and then others vote who would wait for a short time only.
#[test]
fn a_long_promise_outlives_its_voters() {
    let tell = |mutation| {
        let mut w = world(&Plan::quiet(&[&[0, 1]], 8, &[2, 3, 4]), mutation);
        w.lead(2);
        // Nobody decides that promises may be longer before the new voters are there.
        w.filter = Some(|_, _, message| match message {
            Message::Ask { request, .. } => matches!(**request, Request::PromiseLonger { .. }),
            _ => false,
        });
        [3, 4].into_iter().for_each(|i| w.set_time_out(i, 3000));
        w.pass(400);
        w.cut_off(&[0], 4000);
        w.swap(2, &[5, 6, 7]);
        w.pass_until("the swap is known", |w| (5..8).all(|i| w.core(i).is_voter()));
        w.feed(5, Event::Stand);
        w.pass(1500);
        assert!(w.leased(1) || w.violation.is_some());
        w.is_violated()
    };
    assert!(tell(Some(Mutation::W15)) && !tell(None));
}

/// W15: a decided longer promise is waited for by who is configured to wait less.
#[test]
fn a_new_voter_waits_for_the_longest_promise() {
    let mut w = world(&Plan::quiet(&[&[0, 1]], 8, &[2, 3, 4]), None);
    w.lead(2);
    (2..5).for_each(|i| w.set_time_out(i, 1500));
    w.pass_until("it is decided", |w| w.core(2).topology().setting(PROMISE_SETTING) == Some("1500"));
    w.pass(200);
    w.cut_off(&[0], 6000);
    w.swap(2, &[5, 6, 7]);
    w.pass_until("the swap is known", |w| (5..8).all(|i| w.core(i).is_voter()));
    w.pass(1200);
    assert!(!w.leased(1) && w.violation.is_none());
    w.pass(2000);
    assert!(w.leased(1) && w.violation.is_none());
}

/// W16: a firewall rule keeps everybody from a primary's bus port; it still sends.
#[test]
fn a_primary_that_nobody_reaches_is_replaced() {
    let tell = |mutation| {
        let mut w = world(&Plan::quiet(&[&[0, 1]], 5, &[2, 3, 4]), mutation);
        (1..5).for_each(|i| w.net.cut(i, 0, u64::MAX));
        w.pass(1500);
        w.leased(1)
    };
    assert!(!tell(Some(Mutation::W16)) && tell(None));
}

/// W16, A13: whatever one node does not hear of one other, the shard is served, and after the death of its primary too.
#[test]
fn one_way_firewalls_leave_nobody_without_service() {
    for (from, to) in (0..5).flat_map(|a| (0..5).map(move |b| (a, b))).filter(|(a, b)| a != b) {
        let mut w = world(&Plan::quiet(&[&[0, 1]], 5, &[2, 3, 4]), None);
        w.net.cut(from, to, u64::MAX);
        w.pass(1500);
        assert!(w.leased(0) || w.leased(1), "{from} is not heard by {to}");
        let served = usize::from(w.leased(1));
        w.crash(served);
        w.pass(3000);
        assert!(w.leased(1 - served), "{from} is not heard by {to}, and {served} is dead");
    }
}

/// D21: the primary is away, and somebody sends its replica to another shard.
#[test]
fn the_only_copy_that_answers_stays() {
    #[derive(Clone, Copy, PartialEq, Debug)]
    enum Primary {
        Away,
        Restarted,
        /// With a new disk: it answers, and is another process than the one that served.
        Replaced,
    }
    let tell = |mutation, primary: Primary| {
        let mut w = world(&Plan::quiet(&[&[0, 1], &[2, 3]], 7, &[4, 5, 6]), mutation);
        w.lead(4);
        w.crash(0);
        // No failover comes before the request.
        w.filter = Some(|_, _, message| matches!(message, Message::PositionIs { .. }));
        if primary == Primary::Replaced {
            w.lose_disk(0);
        }
        w.pass(if primary == Primary::Away { 250 } else { 1 });
        if primary != Primary::Away {
            w.start(0);
            w.pass(3);
        }
        let (node, target) = (w.nodes[1].id, w.nodes[2].id);
        w.command(1, Command::Decide(Request::Replicate { node, target }));
        w.pass(200);
        w.core(1).topology().shards[0].members.len() == 1
    };
    for primary in [Primary::Away, Primary::Restarted, Primary::Replaced] {
        assert!(tell(Some(Mutation::D21), primary) && !tell(None, primary), "{primary:?}");
    }
}

/// D22: a replica has everything and is to take over, and is restarted before that is decided.
#[test]
fn a_restarted_replica_does_not_take_over() {
    let tell = |mutation| {
        let plan = Plan { data_class: DataClass::Memory, ..Plan::quiet(&[&[0, 1]], 5, &[2, 3, 4]) };
        let mut w = world(&plan, mutation);
        w.lead(2);
        let (shard, generation) = (w.core(0).topology().shards[0].clone(), w.core(1).generation());
        w.crash(1);
        w.start(1);
        w.pass(10);
        assert!(w.core(1).generation() > generation, "its memory is gone");
        let request =
            Request::HandOver { shard: shard.id, epoch: shard.epoch, to: w.nodes[1].id, generation };
        w.command(0, Command::Decide(request));
        w.pass(400);
        w.leased(1)
    };
    assert!(tell(Some(Mutation::D22)) && !tell(None));
}

/// D16: a replica says that it has everything, and begins to sync anew before it hears that it is primary.
#[test]
fn who_has_given_up_its_copy_does_not_serve() {
    let tell = |mutation| {
        let mut w = world(&Plan::quiet(&[&[0, 1, 2]], 6, &[3, 4, 5]), mutation);
        w.lead(3);
        w.filter = Some(|_, to, message| {
            to < 3 && matches!(message, Message::Decided { .. } | Message::DecidedFull { .. })
        });
        w.crash(0);
        w.pass_until("a replica is promoted", |w| {
            w.core(3).topology().shards[0].primary.node != w.nodes[0].id
        });
        let heir = w.index_of(w.core(3).topology().shards[0].primary.node).expect("a node");
        w.feed(heir, Event::Position(Position::default()));
        w.filter = None;
        w.pass(1500);
        assert!(w.leased(heir) || w.leased(3 - heir), "the other replica serves");
        w.leased(heir)
    };
    assert!(tell(Some(Mutation::D18)) && !tell(None));
}

/// A11: an operator sends a node to one shard, and then to another, while nothing can be decided.
#[test]
fn the_later_of_two_requests_counts() {
    for seed in 1..10 {
        let plan = Plan { seed, ..Plan::quiet(&[&[0, 1], &[2, 3]], 8, &[4, 5, 6]) };
        let mut w = world(&plan, None);
        (4..6).for_each(|i| w.crash(i));
        w.pass(500);
        for target in [0, 2] {
            let (node, target) = (w.nodes[7].id, w.nodes[target].id);
            w.command(7, Command::Decide(Request::Replicate { node, target }));
            w.pass(130);
        }
        (4..6).for_each(|i| w.start(i));
        w.pass(4000);
        let topo = w.core(7).topology();
        assert_eq!(topo.shard_of(w.nodes[7].id).map(|s| s.primary.node), Some(w.nodes[2].id), "seed {seed}");
    }
}

/// W11: what a primary says at a hand-over is lost. The voters do not wait for its lease.
#[test]
fn a_release_that_is_lost_is_said_again() {
    let plan = Plan { wait_ms: 5000, ..Plan::quiet(&[&[0, 1]], 5, &[2, 3, 4]) };
    let mut w = world(&plan, None);
    w.lead(2);
    w.pass(1000);
    w.filter = Some(|_, _, message| matches!(message, Message::Release { .. }));
    w.command(1, Command::Failover(FailoverMode::Default));
    w.pass(100);
    w.filter = None;
    w.pass(1500);
    assert_eq!(w.core(2).topology().shards[0].primary.node, w.nodes[1].id);
}
