//! Nodes that are ill, zones that are drained, and what CLUSTER EXPLAIN says of it.

use super::*;
use crate::care::{Drained, Heal, Vitals, drain_setting};
use crate::explain::{Finding, Question, Severity};

/// Three shards with a replica each, a node in each zone in turn; the time-out is 1 s, so an act may follow after 4 s.
fn cared_for(heal: Heal) -> World {
    let mut world = World::created(3, 3);
    for i in 0..6 {
        let node = &mut world.nodes[i];
        // The replica of the first shard is the fourth node, and so on.
        node.config.address.zone = ["a", "b", "c", "b", "c", "a"][i].into();
        (node.config.heal, node.config.has_role_balance) = (heal, true);
        let config = Box::new(node.config.clone());
        world.step(i, Event::Configured(config));
    }
    world.run(6000);
    world
}

impl World {
    fn leader(&self) -> usize {
        (0..self.nodes.len()).find(|i| self.nodes[*i].core.as_ref().is_some_and(|c| c.is_leader())).unwrap()
    }
    fn ail(&mut self, i: usize, vitals: Vitals) {
        self.step(i, Event::Vitals(vitals));
    }
    fn rests(&self, i: usize) -> bool {
        self.topo(0).rests(self.id(i))
    }
    fn explain(&mut self, at: usize, question: Question) -> Vec<Finding> {
        match self.ask(at, Command::Decide(Request::Explain(question))) {
            Ok(Outcome::Explained(findings)) => findings,
            other => panic!("{other:?}"),
        }
    }
    fn codes(&mut self, at: usize, question: Question) -> Vec<String> {
        self.explain(at, question).into_iter().map(|f| f.code).collect()
    }
    fn drain(&mut self, what: &Drained, is: bool) {
        let request = Request::Setting { name: drain_setting(what), value: is.then(|| "1".into()) };
        assert_eq!(self.ask(0, Command::Decide(request)), Ok(Outcome::Done));
    }
}

#[test]
fn disk_full_primary_hands_over_and_comes_back() {
    let mut world = cared_for(Heal::Yes);
    let sick = (0..3).find(|i| *i != world.leader()).unwrap();
    assert!(world.serves(sick) && !world.serves(sick + 3));
    world.ail(sick, Vitals::DISK_FULL);
    world.run(3000);
    assert!(world.rests(sick) && !world.serves(sick) && world.serves(sick + 3), "V3");
    assert!(world.tells.iter().any(|line| line.contains("(V3)")), "V11: {:?}", world.tells);
    world.run(20_000);
    assert!(world.rests(sick), "as long as it is ill");
    world.ail(sick, Vitals::default());
    world.run(3000);
    assert!(world.rests(sick), "V8: first it is on trial");
    world.run(4000);
    assert!(!world.rests(sick));
    world.ail(sick, Vitals::DISK_FULL);
    world.run(5000);
    let rest = world.topo(0).care_of(world.id(sick)).unwrap();
    assert!(
        rest.is_resting && rest.trial == Duration::from_secs(8),
        "V8: a relapse doubles the trial, {rest:?}"
    );
}

#[test]
fn a_decision_that_is_still_spreading_is_not_explained_as_a_failover() {
    let mut world = cared_for(Heal::No);
    let leader = world.leader();
    let command = Command::Decide(Request::Setting { name: "x".into(), value: Some("1".into()) });
    world.step(leader, Event::Command { token: u64::MAX, command });
    for ms in 0..1000 {
        world.run(1);
        let is_failing_over = |shard| world.core(leader).failover_stage(world.now(), shard).is_some();
        assert!(!(0..3).any(is_failing_over), "after {ms} ms");
    }
    assert_eq!(world.topo(leader).setting("x"), Some("1"));
}

#[test]
fn with_advise_it_is_only_said() {
    let mut world = cared_for(Heal::Advise);
    world.ail(1, Vitals::LOG_FAILS);
    world.run(10_000);
    assert!(world.serves(1) && !world.rests(1));
    let lines: Vec<&String> = world.tells.iter().filter(|line| line.contains("With heal yes")).collect();
    assert_eq!(lines.len(), 1, "{:?}", world.tells);
    let at = world.leader();
    assert!(world.explain(at, Question::All).iter().any(|f| f.code == "ill" && f.text == *world.tells[0]));
}

#[test]
fn an_ill_primary_is_explained_with_the_failover_that_helps() {
    let mut world = cared_for(Heal::Advise);
    world.ail(1, Vitals::LOG_FAILS);
    world.run(1000);
    assert_eq!(world.explain(0, Question::All)[0].remedy, "shoal-cli cluster failover 10.0.0.5:6379");
}

#[test]
fn v10_a_failover_prefers_a_healthy_replica_that_has_as_much() {
    for (ill, lead, promoted) in [(1, 0, 2), (2, 0, 1), (1, 1, 1), (2, 1, 2)] {
        let mut world = World::created(1, 2);
        let position = world.nodes[ill].position;
        world.step(ill, Event::Position(Position { offset: Offset(position.offset.0 + lead), ..position }));
        world.ail(ill, Vitals::LOG_FAILS);
        world.run(1000);
        world.kill(0);
        world.run(3000);
        assert!(world.serves(promoted), "{ill} is ill, and {lead} bytes ahead");
    }
}

#[test]
fn v10_a_primary_knows_which_replicas_to_avoid() {
    let mut world = World::created(1, 2);
    // A primary that does not lead the voters hears of it too.
    if world.leader() == 0 {
        assert_eq!(world.ask(0, Command::Resign), Ok(Outcome::Done));
        world.run(1000);
    }
    assert_ne!(world.leader(), 0);
    let mut avoided_after = |node: usize, vitals: Vitals| {
        world.ail(node, vitals);
        world.run(2000);
        world.core(0).replicas_to_avoid(world.now().mono)
    };
    assert_eq!(avoided_after(1, Vitals::DISK_FULL), [NodeId([2; 20])]);
    assert_eq!(avoided_after(2, Vitals::DISK_FULL), [], "there is no better one");
    assert_eq!(avoided_after(1, Vitals::default()), [NodeId([3; 20])]);
}

#[test]
fn a_node_alone_does_not_promise_a_failover() {
    let mut world = World::new(1);
    world.add_slots(0, 0, 99);
    let findings = world.explain(0, Question::All);
    assert_eq!(Vec::from_iter(findings.iter().map(|f| &f.code)), ["one-node"]);
    assert!(findings[0].text.ends_with("It serves 100 of 16384 slots"), "{findings:?}");
}

#[test]
fn two_ill_one_act() {
    let mut world = cared_for(Heal::Yes);
    world.ail(0, Vitals::DISK_FULL);
    world.ail(1, Vitals::DISK_FULL);
    world.run(1800);
    assert!(world.rests(0) != world.rests(1), "V5");
    assert!(world.tells.iter().any(|line| line.contains("Healing waits")), "{:?}", world.tells);
    world.run(6000);
    assert!(world.rests(0) && world.rests(1), "{:?}", world.tells);
}

#[test]
fn a_node_that_cannot_be_helped_does_not_stop_the_help_for_others() {
    let mut world = cared_for(Heal::Yes);
    let mut config = world.nodes[3].config.clone();
    config.no_failover = true;
    world.step(3, Event::Configured(Box::new(config)));
    world.run(2000);
    world.ail(0, Vitals::DISK_FULL);
    world.ail(1, Vitals::DISK_FULL);
    world.run(5000);
    assert!(!world.rests(0) && world.serves(0) && world.rests(1) && world.serves(4), "{:?}", world.tells);
}

#[test]
fn third_ill_brakes() {
    let mut world = cared_for(Heal::Yes);
    (0..3).for_each(|i| world.ail(i, Vitals::CPU_TAKEN));
    world.run(20_000);
    assert!((0..3).all(|i| world.serves(i) && !world.rests(i)), "V7");
    assert!(world.codes(0, Question::All).contains(&"brake".to_string()));
}

#[test]
fn a_leader_that_is_cut_off_from_ill_nodes_does_not_take_them_for_well() {
    let mut world = cared_for(Heal::Yes);
    let leader = world.leader();
    let sick: Vec<usize> = (0..6).filter(|i| *i != leader).take(3).collect();
    sick.iter().for_each(|i| world.ail(*i, Vitals::CPU_TAKEN));
    world.run(1000);
    for moment in 0..8 {
        world.parted = vec![(leader, sick[0]), (leader, sick[1])];
        world.run(5000 + moment * 40);
        world.parted.clear();
        world.run(1000);
    }
    assert!(world.leader() == leader && !sick.iter().any(|i| world.rests(*i)), "V7: {:?}", world.tells);
    world.parted = vec![(leader, sick[0]), (leader, sick[1])];
    sick.iter().for_each(|i| world.ail(*i, Vitals::default()));
    world.run(10_000);
    world.parted.clear();
    world.run(6000);
    world.ail(sick[2], Vitals::CPU_TAKEN);
    world.run(6000);
    assert!(world.rests(sick[2]), "it hears later that the others are well: {:?}", world.tells);
}

#[test]
fn last_copy_stays() {
    let mut world = cared_for(Heal::Yes);
    world.kill(4);
    world.run(8000);
    world.ail(1, Vitals::DISK_FULL);
    world.run(8000);
    assert!(world.serves(1) && !world.rests(1), "V6");
}

#[test]
fn new_leader_goes_on_with_the_act() {
    let mut world = cared_for(Heal::Yes);
    let leader = world.leader();
    let sick = (0..3).find(|i| *i != leader).unwrap();
    world.ail(sick, Vitals::DISK_FULL);
    while !world.rests(sick) {
        world.run(10);
        assert!(world.us < 60_000_000);
    }
    world.kill(leader);
    world.run(8000);
    assert!(world.serves(sick + 3), "the role has moved, whoever led");
}

#[test]
fn drain_of_a_zone_stops_anywhere() {
    let mut world = cared_for(Heal::No);
    let zone = Drained::Zone("a".into());
    world.drain(&zone, true);
    world.run(10_000);
    // Node 0 and node 5 are there.
    assert!(!world.serves(0) && world.serves(3));
    let voters = world.topo(0).voters.clone();
    assert!(voters.iter().all(|v| world.topo(0).zone_of(v.node) != "a"), "{voters:?}");
    assert!(world.codes(0, Question::All).contains(&"drained".to_string()));
    world.kill(0);
    world.kill(5);
    world.run(3000);
    assert!((1..4).all(|i| world.serves(i)), "nobody needed that zone");
    world.start(0);
    world.start(5);
    world.run(3000);
    world.drain(&zone, false);
    assert!(!world.rests(0));
    world.drain(&zone, true);
    world.run(500);
    world.drain(&zone, false);
    world.run(3000);
    assert_eq!((0..6).filter(|i| world.serves(*i)).count(), 3, "stopped half way, all is served");
}

#[test]
fn a_shard_without_a_copy_elsewhere_blocks_the_drain() {
    let mut world = cared_for(Heal::No);
    world.kill(3);
    world.run(3000);
    world.drain(&Drained::Node(world.id(0)), true);
    world.run(5000);
    assert!(world.serves(0));
    let findings = world.explain(0, Question::All);
    let blocked = findings.iter().find(|f| f.code == "drain-blocked").unwrap();
    assert_eq!((blocked.severity, blocked.subject.as_str()), (Severity::Error, "10.0.0.1:6379"));
}

#[test]
fn roles_are_spread_over_the_zones_again() {
    let mut world = cared_for(Heal::No);
    let of = |world: &World, zone| {
        let topo = world.topo(0);
        topo.shards.iter().filter(|s| topo.has_slots(s.id) && topo.zone_of(s.primary.node) == zone).count()
    };
    // Node 5 is in zone a, as node 0 is.
    assert_eq!(world.ask(5, Command::Failover(FailoverMode::Default)), Ok(Outcome::Done));
    world.run(30_000);
    assert_eq!([of(&world, "a"), of(&world, "b"), of(&world, "c")], [2, 1, 0], "P4: not at once");
    world.run(25_000);
    assert_eq!([of(&world, "a"), of(&world, "b"), of(&world, "c")], [1, 1, 1], "P4");
}

#[test]
fn explain_knows_what_a_loss_would_do() {
    let mut world = cared_for(Heal::No);
    assert_eq!(world.codes(2, Question::All), ["well"]);
    assert_eq!(world.codes(2, Question::LossOfZone("a".into())), ["one-copy-left", "failover", "survives"]);
    world.kill(3);
    world.run(3000);
    let codes = world.codes(2, Question::LossOfNode(world.id(0)));
    assert!(codes.contains(&"last-copy".to_string()), "{codes:?}");
    let shard = world.topo(0).shard_of(world.id(0)).unwrap().id;
    assert_eq!(world.codes(1, Question::Shard(shard)), ["no-candidate", "unfit", "primary"]);
}

#[test]
fn explain_knows_of_replicas_that_have_no_copy() {
    let mut world = World::created(1, 2);
    let loss = Question::LossOfNode(world.id(0));
    world.step(1, Event::Position(Position::default()));
    world.run(6000);
    assert_eq!(world.codes(0, Question::All), ["not-synced"]);
    assert_eq!(world.codes(0, loss.clone()), ["failover", "survives"]);
    world.step(2, Event::Position(Position::default()));
    world.run(6000);
    for at in 0..3 {
        assert_eq!(world.codes(at, Question::All), ["no-candidate"]);
        assert_eq!(world.codes(at, loss.clone()), ["no-candidate"]);
    }
    for replica in [1, 2] {
        world.step(replica, Event::Position(world.nodes[replica].position));
    }
    world.run(200);
    assert_eq!(world.codes(0, Question::All), ["well"]);
}

#[test]
fn without_a_leader_each_node_says_what_it_sees() {
    let mut world = World::created(3, 0);
    world.kill(0);
    world.kill(1);
    world.run(3000);
    let findings = world.explain(2, Question::All);
    assert_eq!((findings[0].severity, findings[0].code.as_str()), (Severity::Error, "no-majority"));
}

#[test]
fn a_spare_takes_the_place_of_a_copy_that_is_lost() {
    let mut world = World::created(3, 1);
    let mut config = world.nodes[0].config.clone();
    config.id = Some(NodeId([5; 20]));
    config.address.ip = "10.0.0.5".into();
    (config.is_spare, config.migration_barrier) = (true, None);
    world.nodes.push(Node { core: None, config, disk: None, position: Position::default() });
    world.start(4);
    assert_eq!(world.meet(4, 0), Ok(Outcome::Done));
    world.run(5000);
    assert_eq!(world.topo(0).shard_of(world.id(4)).unwrap().members.len(), 1);
    world.kill(3);
    world.run(60_000);
    let shard = world.topo(0).shard_of(world.id(4)).unwrap();
    assert_eq!(shard.primary.node, world.id(0), "V9: {:?}", world.tells);
}

#[test]
fn p6_voters_stay_in_one_region_while_it_has_three_nodes() {
    let mut world = World::created(3, 3);
    for i in 0..6 {
        world.nodes[i].config.address.zone = ["eu/a", "us/a"][i % 2].into();
        let config = Box::new(world.nodes[i].config.clone());
        world.step(i, Event::Configured(config));
    }
    world.run(30_000);
    let regions = |world: &World| -> Vec<String> {
        let topo = world.topo(1);
        topo.voters.iter().map(|v| topo.region_of(v.node).to_string()).collect()
    };
    let voters = regions(&world);
    assert!(voters.len() == 3 && voters.iter().all(|region| *region == voters[0]), "{voters:?}");
    // The nodes of a shard each, so that all slots are served.
    world.kill(0);
    world.kill(5);
    world.run(70_000);
    let voters = regions(&world);
    assert!(voters.contains(&"us".into()) && voters.contains(&"eu".into()), "two are not enough: {voters:?}");
}

#[test]
fn voters_of_a_lost_shard_are_replaced_and_no_node_is_ready_before() {
    let mut world = cared_for(Heal::No);
    let ids = Vec::from_iter((0..6).map(|i| world.id(i)));
    let votes = |world: &World, i: usize| world.topo(0).has_voter_node(ids[i]);
    let lost = (1..3).find(|i| votes(&world, *i) && votes(&world, i + 3)).unwrap();
    let restarted = (1..6).find(|i| i % 3 != lost).unwrap();
    [lost, lost + 3, restarted].into_iter().for_each(|i| world.kill(i));
    world.start(restarted);
    world.run(40_000);
    let unready = |world: &World| world.core(restarted).unready(world.now().mono).unwrap_or_default();
    assert_eq!(unready(&world), "Only 3 of 5 voters answer, so no other may stop");
    world.run(40_000);
    assert!(!votes(&world, lost) && !votes(&world, lost + 3));
    assert!(!unready(&world).contains("voters"), "{}", unready(&world));
}

impl World {
    /// Each replica has its copy within a second.
    fn run_with_copies(&mut self, seconds: u64) {
        for _ in 0..seconds {
            for i in 0..self.nodes.len() {
                let epoch = self.topo(i).shard_of(self.id(i)).unwrap().epoch;
                self.step(i, Event::Position(Position { epoch, ..self.nodes[i].position }));
            }
            self.run(1000);
            let topo = self.topo(0);
            assert!(topo.shards.iter().filter(|shard| shard.members.len() < 2).count() <= 1, "one at a time");
        }
    }
}

#[test]
fn copies_in_one_zone_are_parted_with_heal() {
    for (heal, together) in [(Heal::Advise, 3), (Heal::Yes, 0)] {
        let mut world = cared_for(heal);
        for i in 3..6 {
            world.nodes[i].config.address.zone = ["a", "b", "c"][i - 3].into();
            world.step(i, Event::Configured(Box::new(world.nodes[i].config.clone())));
        }
        let count = |world: &mut World| {
            world.codes(0, Question::All).iter().filter(|code| *code == "one-zone-copies").count()
        };
        world.run_with_copies(20);
        assert_eq!(count(&mut world), 3, "P7: not at once");
        world.run_with_copies(100);
        assert_eq!(count(&mut world), together, "{:?}", world.tells);
        assert!(world.topo(0).shards.iter().all(|shard| shard.members.len() == 2));
        assert!(world.tells.iter().filter(|line| line.contains("(P7)")).count() <= 4 * 6, "they end");
    }
}
