//! The mesh tests itself: quiet runs pass, equal seeds are equal, and rules taken out are missed.

use super::{Batch, Mutant, Plan, Profile, run};
use gossip::Mutation;

fn batch(profile: Profile, seeds: std::ops::Range<u64>, mutant: Mutant) -> Batch {
    let mut batch = Batch::default();
    for seed in seeds {
        batch.add(&run(&Plan::from_seed(profile, seed).with_mutant(mutant), false));
    }
    batch
}

#[test]
fn equal_seeds_give_equal_traces() {
    for (seed, profile) in
        [(0, Profile::Q), (1, Profile::Q), (2, Profile::R), (3, Profile::D), (4, Profile::S), (5, Profile::O)]
    {
        let plan = Plan::from_seed(profile, seed);
        assert_eq!(run(&plan, false).trace_hash, run(&plan, false).trace_hash, "seed {seed}");
    }
    let other = run(&Plan::from_seed(Profile::Q, 7), false).trace_hash;
    assert_ne!(other, run(&Plan::from_seed(Profile::Q, 8), false).trace_hash);
}

#[test]
fn fresh_seeds_hold() {
    let q = batch(Profile::Q, 0..40, Mutant::None);
    assert!(q.failures.is_empty(), "{:#?}", q.failures);
}

#[test]
fn clusters_move_form_grow_and_load() {
    for profile in [Profile::H, Profile::G, Profile::L] {
        let runs = batch(profile, 0..12, Mutant::None);
        assert!(runs.failures.is_empty(), "{:#?}", runs.failures);
    }
}

/// Runs seeds until one is violated. `from` only saves time: it stands shortly before a seed that is known to show the
/// mutant, and any change of a rule moves such seeds.
fn assert_caught(profile: Profile, mutant: Mutant, from: u64) {
    const MOST: u64 = 1000;
    let found = (from..from + MOST).find(|seed| {
        let plan = Plan::from_seed(profile, *seed).with_mutant(mutant);
        run(&plan, false).violation.is_some()
    });
    let name = mutant.name();
    let seed = found.unwrap_or_else(|| panic!("{name} was not caught in {MOST} seeds of {profile:?}"));
    println!("{name} caught by seed {seed} of {profile:?}, {} after {from}", seed - from);
}

/// A simulator that finds nothing proves nothing: each rule taken out must be missed. A1 (1 in 200), W5, W11, W15,
/// W16 and D20 need schedules that chance hardly makes; they are in `directed` and `directed_operators`.
#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn mutants_of_the_quorum_are_caught() {
    for (profile, mutation, from) in [
        (Profile::Q, Mutation::A2, 0),
        (Profile::Q, Mutation::A3, 30),
        (Profile::Q, Mutation::A4, 0),
        (Profile::R, Mutation::W1Receipt, 55),
        (Profile::R, Mutation::W1NoLease, 0),
        (Profile::Q, Mutation::W2, 0),
        (Profile::R, Mutation::W3, 0),
        (Profile::Q, Mutation::W4, 265),
        (Profile::O, Mutation::W14, 50),
        (Profile::O, Mutation::D18, 0),
        (Profile::O, Mutation::D19, 105),
        (Profile::C, Mutation::V4, 75),
        (Profile::C, Mutation::V5, 15),
        (Profile::C, Mutation::V6, 0),
        (Profile::C, Mutation::V7, 0),
        (Profile::H, Mutation::H1, 0),
        (Profile::G, Mutation::G1, 0),
        (Profile::G, Mutation::G3, 0),
        (Profile::G, Mutation::G5, 0),
        (Profile::G, Mutation::G6, 0),
    ] {
        assert_caught(profile, Mutant::Quorum(mutation), from);
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn mutants_of_data_and_moves_are_caught() {
    use migration::Mutation as Moves;
    use replication::insync::Mutation as Sets;
    for (profile, mutant, from) in [
        (Profile::D, Mutant::InSync(Sets::D1NoWait), 0),
        (Profile::D, Mutant::InSync(Sets::D1NoPending), 890),
        (Profile::D, Mutant::InSync(Sets::D2), 0),
        (Profile::S, Mutant::InSync(Sets::D3), 0),
        (Profile::D, Mutant::Quorum(Mutation::D6), 0),
        (Profile::D, Mutant::D14, 0),
        (Profile::D, Mutant::Move(Moves::S1), 0),
        (Profile::S, Mutant::Quorum(Mutation::S3), 305),
        (Profile::D, Mutant::Move(Moves::S4), 428),
    ] {
        assert_caught(profile, mutant, from);
    }
}

#[test]
fn fresh_data_seeds_hold() {
    for profile in [Profile::D, Profile::S, Profile::R, Profile::O, Profile::C] {
        let runs = batch(profile, 0..12, Mutant::None);
        assert!(runs.failures.is_empty(), "{:#?}", runs.failures);
        assert!(runs.stats.operations > 1000 && runs.stats.gave_up == 0);
        assert!(
            matches!(profile, Profile::R | Profile::O | Profile::C) || runs.stats.moves > 20,
            "{:?}",
            runs.stats
        );
    }
}

/// A leader that gave way for one shard had just found whom to promote in another (A13), and died of it. A request of a former primary hid
/// which copy was the last. A replica was promoted for a copy that it had given up (D16).
#[test]
fn seeds_that_once_failed() {
    for (profile, seed) in [(Profile::D, 600_100_665), (Profile::D, 870_000_680), (Profile::O, 870_000_236)] {
        let failures = batch(profile, seed..seed + 1, Mutant::None).failures;
        assert!(failures.is_empty(), "{failures:#?}");
    }
}

/// The leader begins to replace a primary that refuses writes. All nodes recover 35 ms before it proposes the new one.
#[test]
fn a_primary_may_be_replaced_right_after_it_has_recovered() {
    assert_eq!(batch(Profile::C, 465_047_572..465_047_573, Mutant::None).failures, []);
}

/// The only seed came back at the former address of a node that had moved too.
#[test]
fn seeds_of_moving_that_once_failed() {
    for seed in [500_086, 500_481] {
        assert_eq!(batch(Profile::H, seed..seed + 1, Mutant::None).failures, []);
    }
}

/// A node that was replaced came back as the primary. The only seed lost its volume, and was replaced before anybody had greeted it.
#[test]
fn seeds_of_forming_that_once_failed() {
    for seed in [90_057, 90_786, 90_447, 90_586, 90_697] {
        assert_eq!(batch(Profile::G, seed..seed + 1, Mutant::None).failures, []);
    }
}

/// The leader asks to forget a replaced node and loses its office. The next leader finds that the node is back.
#[test]
fn a_node_that_is_back_is_not_forgotten_by_a_former_leader() {
    assert_eq!(batch(Profile::G, 7_002_099..7_002_100, Mutant::None).failures, []);
}

#[test]
fn a_node_is_upgraded_while_a_packet_is_on_its_way_to_it() {
    assert_eq!(batch(Profile::D, 7_002_355..7_002_356, Mutant::None).failures, []);
}

#[test]
fn replicas_migrate_to_shards_that_have_lost_theirs() {
    let runs = batch(Profile::O, 48..53, Mutant::None);
    assert!(runs.failures.is_empty(), "{:#?}", runs.failures);
    assert!(!runs.unmarked().contains(&gossip::marks::Mark::ReplicaMigration), "other seeds are needed");
}

#[test]
fn rare_branches_are_taken() {
    let q = batch(Profile::Q, 1000..1060, Mutant::None);
    assert!(q.failures.is_empty(), "{:#?}", q.failures);
    use gossip::marks::Mark::*;
    // Only an operator's TAKEOVER or a lost strict set makes `Lossy`; a late release and a leader that gives way need
    // directed schedules. Replicas migrate in profile O, and nodes are cared for in profile C.
    let care = [V3Rests, V3StandIn, V4Replaced, V8Returned, V9Spare];
    // Profiles H and G, and `directed_hosts`.
    let hosts =
        [H2Misdelivered, H4Moved, H6Halted, H7Outdated, G2Left, G3Formed, G5Mended, G6Grown, G7Filled];
    let rare = [Lossy, W11Late, A10Noop, A13GaveWay, ReplicaMigration];
    let missing: Vec<_> = q
        .unmarked()
        .into_iter()
        .filter(|m| !rare.contains(m) && !care.contains(m) && !hosts.contains(m))
        .collect();
    assert!(missing.is_empty(), "never passed: {missing:?}");
}
