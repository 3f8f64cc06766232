//! The city's own checks: a seed decides a run, and runs of some seeds keep every promise.

use sim::city::{Coverage, Durability, Fault, Feed, Operation, Plan, run, run_with_backup};
use std::process::Command;
use workload::rounds::Story;

fn city(args: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_city")).args(args).output().expect("the binary runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    text
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn same_seed_same_trace_in_two_processes() {
    let traces = [("3", "--plain"), ("7", "--plain"), ("8", "--everything")].map(|(seed, kind)| {
        let trace = city(&["--seed", seed, kind, "--trace"]);
        assert_eq!(trace, city(&["--seed", seed, kind, "--trace"]), "seed {seed}");
        trace
    });
    assert_ne!(traces[0], traces[1]);
}

#[test]
fn connections_move_between_two_workers() {
    let told = city(&["--seed", "4717", "--plain"]);
    assert!(told.contains(" workers: 2,"), "another seed is needed: {told}");
    assert!(!told.contains(" 0 moves,"), "{told}");
}

/// Runs the plans of one seed after another on nodes that lack a rule, until one has this finding. With the rule that plan has none.
/// Returns what the run with the rule has covered.
fn assert_noticed(rule: &'static str, finding: &str, plan_of: impl Fn(u64) -> Plan) -> Coverage {
    let finds = |plan: &Plan| {
        run(&Plan { mutation: Some(rule), ..plan.clone() })
            .failures
            .iter()
            .any(|text| text.starts_with(finding))
    };
    let plan =
        (1..=60).map(plan_of).find(finds).unwrap_or_else(|| panic!("no seed notices that {rule} is missing"));
    println!("{plan:?}");
    let report = run(&plan);
    assert_eq!(report.failures, [""; 0]);
    report.coverage
}

#[test]
#[ignore = "a step of .ci/long"]
fn a_search_that_does_not_check_its_slots_is_noticed() {
    assert_slots_are_checked(false);
}

#[test]
#[ignore = "a step of .ci/long"]
fn a_query_of_time_series_that_does_not_check_its_slots_is_noticed() {
    assert_slots_are_checked(true);
}

fn assert_slots_are_checked(has_series: bool) {
    assert_noticed("Q1", "search at", |seed| {
        let plan = Plan::plain(seed);
        let faults = (0..8).map(|turn| (100, Fault::MoveSlots { from: turn % plan.shards })).collect();
        Plan { faults, has_searches: true, has_series, flash: None, latency_ms_max: 20, ..plan }
    });
}

#[test]
#[ignore = "a step of .ci/long"]
fn a_long_query_that_replaces_a_newer_graph_is_noticed() {
    let plan_of = |seed| Plan { has_graphs: true, flash: None, ..Plan::plain(seed) };
    assert_ne!(assert_noticed("Q2", "chain:", plan_of).graph_steps, 0);
}

/// Seeds that once failed, with what they found.
const REGRESSIONS: [(&str, &str); 5] = [
    ("13", "a connection whose slot was paused for a move kept its worker from ever resting"),
    ("14", "a command without an owner went to the next one before those still on their way to a dead node"),
    (
        "30",
        "a router that was without its lease for a moment let a client's newer writes overtake older ones",
    ),
    ("49", "the control loop went round without time passing while a deadline lay in the past"),
    ("62", "a hand-over waited in vain for a feed that other clients' WAIT made longer"),
];

#[test]
fn seeds_that_once_failed() {
    for (seed, found) in REGRESSIONS {
        let told = city(&["--seed", seed, "--plain"]);
        assert!(told.contains("0 failed"), "{found}: {told}");
    }
}

#[test]
fn a_stale_read_is_noticed_and_a_read_is_a_promise() {
    let mut o = sim::city::Oracle::default();
    o.sent("k", 1);
    o.acknowledged("k", 1);
    o.sent("k", 2);
    assert!(o.shown("k", 0).is_err());
    assert_eq!(o.shown("k", 2), Ok(()));
    assert!(o.judge("k", Some(1)).is_err());
}

#[test]
fn a_lost_write_is_noticed_and_an_unknown_one_is_not_assumed() {
    let mut o = sim::city::Oracle::default();
    o.sent("k", 1);
    o.acknowledged("k", 1);
    o.sent("k", 2);
    o.sent("k", 3);
    o.refused("k", 3);
    o.sent("k", 4);
    o.acknowledged("k", 4);
    assert_eq!(o.judge("k", Some(4)), Ok(()));
    assert_eq!(o.judge("k", Some(2)), Ok(()), "it may have been carried out late");
    assert!(o.judge("k", Some(1)).is_err() && o.judge("k", None).is_err());
    assert!(o.judge("k", Some(3)).is_err());
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn a_watch_that_has_waited_for_an_owner_belongs_to_its_transaction() {
    let told = city(&["--seed", "39", "--everything"]);
    assert!(told.contains("0 failed"), "{told}");
}

#[test]
#[ignore = "a step of .ci/long"]
fn a_transaction_that_holds_no_slots_is_noticed() {
    assert_ne!(assert_noticed("F10", "bank-", Plan::plain).bank_rounds, 0);
}

#[test]
#[ignore = "a step of .ci/long"]
fn pipelines_and_reads_that_ignore_other_shards_are_noticed() {
    for rule in ["F16", "F17"] {
        assert_ne!(assert_noticed(rule, "bank-", Plan::plain).bank_rounds, 0);
    }
}

#[test]
#[ignore = "a step of .ci/long"]
fn a_decision_that_ends_with_its_node_is_noticed() {
    let coverage = assert_noticed("F12", "bank-", |seed| {
        let plan = Plan::plain(seed);
        let crash = |turn| (300, Fault::CrashPrimary { shard: turn % plan.shards, down_ms: 1500 });
        let faults = (0..6).map(crash).collect();
        Plan { durability: Durability::InSync, flash: None, busy_ms_max: 0, faults, ..plan }
    });
    assert_ne!(coverage.bank_failures, 0);
}

/// The rounds of one story alone, with these faults, each of which gets its number and the count of shards.
fn story(seed: u64, story: Story, durability: Durability, fault: impl Fn(usize, usize) -> Fault) -> Plan {
    let mut plan = Plan { durability, flash: None, busy_ms_max: 0, ..Plan::everything(seed) };
    plan.faults = (0..5)
        .map(|turn| (900, fault(turn, plan.shards)))
        .chain([(100, Fault::Operate(Operation::Check))])
        .collect();
    let everything = plan.everything.as_mut().expect("it has the workload");
    (everything.clients, everything.stories, everything.has_mirror) = (Vec::new(), vec![story], false);
    plan
}

/// With the rule, some rounds of the story come to their verdict.
fn assert_story_notices(
    rule: &'static str,
    told: Story,
    durability: Durability,
    fault: impl Fn(usize, usize) -> Fault,
) {
    let finding = format!("{told:?}:").to_lowercase();
    let coverage = assert_noticed(rule, &finding, |seed| story(seed, told, durability, &fault));
    assert_ne!(coverage.rounds[told as usize], 0);
}

fn crash(turn: usize, shards: usize) -> Fault {
    Fault::CrashPrimary { shard: turn % shards, down_ms: 1500 }
}

#[test]
#[ignore = "a step of .ci/long"]
fn a_listener_that_is_not_told_of_a_gap_is_noticed() {
    assert_story_notices("M3", Story::News, Durability::Async, cut);
}

#[test]
#[ignore = "a step of .ci/long"]
fn a_rename_that_loses_its_value_is_noticed() {
    assert_story_notices("F12", Story::Renames, Durability::InSync, crash);
}

#[test]
#[ignore = "a step of .ci/long"]
fn a_wait_without_end_between_two_nodes_is_noticed() {
    let cut = |turn, shards| Fault::Firewall {
        from: turn % shards,
        to: shards + (turn + 1) % shards,
        for_ms: 8000,
    };
    assert_story_notices("F14", Story::Copies, Durability::Async, cut);
}

#[test]
#[ignore = "a step of .ci/long"]
fn a_second_wait_that_forgets_the_writes_is_noticed() {
    let cut =
        |turn, shards| Fault::Firewall { from: turn % shards, to: shards + turn % shards, for_ms: 3000 };
    assert_story_notices("F15", Story::Copies, Durability::Async, cut);
}

/// These faults one after the other, each with its number and the count of shards. Only the backup's own clients write.
fn backup_plan(seed: u64, durability: Durability, fault: impl Fn(usize, usize) -> Fault) -> Plan {
    let plan = Plan { durability, flash: None, clients: 0, routed: 0, ..Plan::plain(seed) };
    let faults = (0..4).map(|turn| (2500, fault(turn, plan.shards))).collect();
    Plan {
        faults,
        drift_ppm: plan.drift_ppm[..2 * plan.shards].to_vec(),
        latency_ms_max: plan.latency_ms_max.min(5),
        ..plan
    }
}

fn move_slots(turn: usize, shards: usize) -> Fault {
    Fault::MoveSlots { from: turn % shards }
}

fn cut(turn: usize, shards: usize) -> Fault {
    Fault::CutPrimary { shard: turn % shards, for_ms: 3000 }
}

#[test]
fn failovers_and_slot_moves_do_not_break_the_window_of_a_backup() {
    let fault = |turn, shards| match turn {
        0 => Fault::HandOver { shard: 0 },
        1 => move_slots(turn, shards),
        2 => Fault::CrashPrimary { shard: 1, down_ms: 4000 },
        _ => cut(0, shards),
    };
    let (report, coverage) = run_with_backup(&backup_plan(1, Durability::Async, fault), false);
    assert_eq!((report.failures, coverage.windows), (vec![], 1));
    assert!(
        coverage.moments > 8
            && coverage.transfer_rounds > 0
            && coverage.deleted > 0
            && coverage.compared_bases > 0,
        "{coverage:?}"
    );
}

#[test]
#[ignore = "a step of .ci/long"]
fn a_drill_that_takes_the_backup_and_a_start_from_an_old_file_are_noticed() {
    for (rule, finding) in [("B9", "writes the backup"), ("B12", "has started with")] {
        let finds =
            |seed: &u64| sim::city::run_drills(*seed, Some(rule)).is_err_and(|why| why.contains(finding));
        let seed = (1..=12).find(finds).unwrap_or_else(|| panic!("{rule} is not missed"));
        assert_eq!(sim::city::run_drills(seed, None), Ok(()));
    }
}

#[test]
#[ignore = "a step of .ci/long"]
fn a_backup_that_follows_each_jump_of_the_clock_is_noticed() {
    let plan = backup_plan(3, Durability::Async, move_slots);
    assert_eq!(run_with_backup(&plan, true).0.failures, [""; 0]);
    let failures = run_with_backup(&Plan { mutation: Some("B10"), ..plan }, true).0.failures;
    assert!(failures.iter().any(|text| text.starts_with("backup:")), "{failures:?}");
}

#[test]
#[ignore = "a step of .ci/long"]
fn each_rule_of_the_backup_is_missed() {
    type Rule = (&'static str, &'static str, Durability, fn(usize, usize) -> Fault);
    let rules: [Rule; 8] = [
        ("B1", "which was sent at", Durability::Async, move_slots),
        ("B2", "which was promised at", Durability::Async, move_slots),
        ("B3", "the accounts of round", Durability::Async, move_slots),
        ("B4", "the accounts of round", Durability::Async, move_slots),
        ("B5", "behind an object with the stamp", Durability::Async, move_slots),
        ("B6", "is restored at an earlier moment", Durability::InSync, cut),
        ("B7", "", Durability::Async, cut),
        ("B8", "has deleted what", Durability::Async, move_slots),
    ];
    let is_unnoticed = |(rule, finding, durability, fault): &Rule| {
        let finds = |plan: &Plan| {
            let failures = run_with_backup(&Plan { mutation: Some(rule), ..plan.clone() }, false).0.failures;
            println!("{rule}, seed {}: {failures:?}", plan.seed);
            failures.iter().any(|text| text.starts_with("backup:") && text.contains(finding))
        };
        let plan = (1..=12).map(|seed| backup_plan(seed, *durability, fault)).find(finds);
        plan.inspect(|plan| assert_eq!(run_with_backup(plan, false).0.failures, [""; 0], "{rule}")).is_none()
    };
    assert_eq!(Vec::from_iter(rules.into_iter().filter(is_unnoticed).map(|(rule, ..)| rule)), [""; 0]);
}

#[test]
#[ignore = "a step of .ci/long"]
fn each_missing_rule_of_change_feeds_is_noticed() {
    for rule in ["C1", "C2", "C3", "C4", "C5", "C6", "C7"] {
        let coverage = assert_noticed(rule, "feed:", |seed| {
            let plan = Plan::plain(seed).with_feed();
            let fault = |turn: usize| match turn % 2 {
                0 => Fault::CrashAheadOfReplica { shard: turn / 2 % plan.shards, down_ms: 2500 },
                _ => Fault::CutPrimary { shard: turn / 2 % plan.shards, for_ms: 2500 },
            };
            // With `in-sync` the reply to a batch waits for the replica also without C5.
            let (durability, faults) = match rule {
                "C5" => (Durability::Async, vec![(1600, fault(0)), (1600, fault(2))]),
                _ => (Durability::InSync, (0..6).map(|turn| (1600, fault(turn))).collect()),
            };
            let feed = Some(Feed {
                has_small_buffer: rule == "C6",
                has_successors: true,
                has_slow_group: rule == "C7",
            });
            Plan { durability, flash: None, clients: 0, busy_ms_max: 20, faults, feed, ..plan }
        });
        assert_ne!(coverage.feed_entries, 0, "{rule}");
    }
}
