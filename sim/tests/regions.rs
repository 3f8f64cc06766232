//! The checks of the simulation of several regions: a seed decides a run, and a broken promise is noticed.

use sim::city::Durability;
use sim::city::regions::{Fault, Plan, Region, run};

#[test]
fn a_seed_decides_a_run() {
    let plan = Plan {
        regions: vec![Region { shards: 0, skew_ms: 0 }, Region { shards: 0, skew_ms: 40 }],
        faults: vec![(300, Fault::Cut { from: 0, to: 1, is_one_way: false }), (500, Fault::Repair)],
        ..Plan::from_seed(1, Some(false))
    };
    let (first, second) = (run(&plan), run(&plan));
    assert_eq!(first.failures, [""; 0]);
    assert!(first.acknowledged > 0 && first.trace == second.trace);
}

/// R6: a primary sends only what its shard cannot lose any more.
#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn a_primary_that_sends_what_it_may_lose_is_noticed() {
    let plan = Plan {
        regions: vec![Region { shards: 2, skew_ms: 0 }, Region { shards: 0, skew_ms: 0 }],
        durability: Durability::Async,
        lag_ms: 2,
        faults: vec![(300, Fault::Isolate { region: 0, node: 0, ms: 4000 }), (1000, Fault::Repair)],
        ..Plan::from_seed(1, Some(false))
    };
    assert_ne!(run(&Plan { mutation: Some("R6"), ..plan.clone() }).failures, [""; 0]);
    assert_eq!(run(&plan).failures, [""; 0]);
}

#[test]
#[ignore = "it takes minutes; .ci/long runs it"]
fn nothing_is_lost_in_a_cut_of_an_hour() {
    const HALF_MS: u64 = 30 * 60 * 1000;
    let plan = Plan {
        regions: vec![Region { shards: 0, skew_ms: 0 }, Region { shards: 0, skew_ms: -3000 }],
        faults: vec![
            (300, Fault::Cut { from: 0, to: 1, is_one_way: false }),
            (HALF_MS, Fault::Crash { region: 0, node: 0, down_ms: 3000 }),
            (HALF_MS, Fault::Repair),
        ],
        ..Plan::from_seed(1, Some(false))
    };
    let report = run(&plan);
    println!("{report:?}");
    assert_eq!(report.failures, [""; 0]);
    assert!(report.acknowledged > 5000);
}

fn two_servers(faults: Vec<(u64, Fault)>) -> Plan {
    Plan {
        regions: vec![Region { shards: 0, skew_ms: 0 }; 2],
        lag_ms: 20,
        faults,
        ..Plan::from_seed(1, Some(false))
    }
}

/// R29: one process at a time speaks for a region.
#[test]
fn a_copy_that_is_taken_for_its_region_is_noticed() {
    let plan = two_servers(vec![(1000, Fault::Copy(1))]);
    assert_ne!(run(&Plan { mutation: Some("R29"), ..plan.clone() }).failures, [""; 0]);
    assert_eq!(run(&plan).failures, [""; 0]);
}

#[test]
fn a_start_with_a_wrong_clock_or_from_old_files_in_a_cut_leaves_no_harm() {
    let cut = (100, Fault::Cut { from: 0, to: 1, is_one_way: false });
    let wrong_clock = (1000, Fault::WrongClock { region: 1, ahead_ms: 365 * 86_400_000, restarts: true });
    for fault in [wrong_clock, (0, Fault::Restore { region: 1, age_ms: None })] {
        assert_eq!(
            run(&two_servers(vec![(1000, Fault::Repair), cut, fault, (1000, Fault::Repair)])).failures,
            [""; 0],
            "{fault:?}"
        );
    }
}

#[test]
fn regions_whose_clocks_stay_apart_recover_from_a_start_in_the_future() {
    for region in [0, 1] {
        let plan = Plan {
            regions: vec![Region { shards: 0, skew_ms: 0 }, Region { shards: 0, skew_ms: 25_000 }],
            ..two_servers(vec![
                (1000, Fault::Cut { from: 0, to: 1, is_one_way: false }),
                (100, Fault::WrongClock { region, ahead_ms: 365 * 86_400_000, restarts: true }),
                (100, Fault::Repair),
            ])
        };
        assert_eq!(run(&plan).failures, [""; 0], "region {region}");
    }
}

#[test]
fn a_region_that_is_full_or_away_for_long_loses_no_addition() {
    let faults = vec![(1000, Fault::Away(1)), (5000, Fault::Full { region: 0, evicts: true })];
    assert_eq!(run(&two_servers(faults)).failures, [""; 0]);
}

/// A set expires in a region that is down, and is prolonged in the other.
fn prolonged_while_down() -> Plan {
    let cut = Fault::Cut { from: 0, to: 1, is_one_way: false };
    let crash = Fault::Crash { region: 1, node: 0, down_ms: 11_000 };
    let faults =
        [Fault::Backup(1), Fault::Expire(0), Fault::Confirm, Fault::Save(1), cut, Fault::Persist(0), crash];
    let ending = [(1000, Fault::Repair), (0, Fault::Confirm), (10_000, Fault::Confirm)];
    // With this seed the second region has snapshots only.
    Plan { seed: 3, ..two_servers(faults.map(|fault| (0, fault)).into_iter().chain(ending).collect()) }
}

/// R37: no value changes without a record.
#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn a_key_that_is_dropped_at_loading_without_a_record_is_noticed() {
    let failures = run(&Plan { mutation: Some("R37"), ..prolonged_while_down() }).failures;
    assert!(failures.iter().any(|text| text.ends_with("in a key without a record")), "{failures:?}");
    let report = run(&prolonged_while_down());
    assert!(report.failures.is_empty() && report.compared > 20, "{report:?}");
}
