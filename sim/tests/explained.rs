//! CLUSTER EXPLAIN names the faults that the city can inject. [`codes_of`] says which are left out.

use sim::city::{Durability, Fault, Flash, FlashFault, Plan, run_explained};

/// Of a fault, and the part of it in which the cluster may not have noticed yet. The node timeout is 1 s.
const LASTS_MS: u64 = 7000;
const UNNOTICED_MS: u64 = 5000;

/// One of these codes names the fault. Empty: it is none, or no node runs that could be asked.
fn codes_of(fault: Fault) -> &'static [&'static str] {
    match fault {
        Fault::CrashPrimary { .. }
        | Fault::CrashAheadOfReplica { .. }
        | Fault::CrashReplica { .. }
        | Fault::Stranger { .. } => &["node-down"],
        Fault::CutPrimary { .. } | Fault::Retime { .. } => &["node-down", "no-majority"],
        Fault::Maintain { .. } | Fault::Enlist { .. } => &["node-down", "no-copy", "promise-runs"],
        Fault::Firewall { .. } => &["link-down"],
        Fault::FullDisk { .. } => &["files", "ill", "node-down"],
        Fault::PowerFailure { .. } | Fault::RestartAll { .. } => &[],
        Fault::MoveSlots { .. } | Fault::HandOver { .. } | Fault::Operate(_) => &[],
    }
}

fn plan(faults: &[Fault]) -> Plan {
    Plan {
        shards: 2,
        drift_ppm: vec![0; 5],
        clients: 1,
        routed: 0,
        workers: 1,
        latency_ms_max: 2,
        durability: Durability::InSync,
        busy_ms_max: 0,
        flash: None,
        has_searches: false,
        has_graphs: false,
        faults: faults.iter().map(|fault| (500, *fault)).collect(),
        ..Plan::plain(1)
    }
}

fn assert_named(plan: &Plan, codes_of: impl Fn(Fault) -> &'static [&'static str]) {
    let (report, explanations) = run_explained(plan);
    assert_eq!(report.failures, [""; 0]);
    let mut wrong = Vec::new();
    for (number, (_, fault)) in plan.faults.iter().enumerate() {
        // A node with a full disk first makes room, and goes on serving.
        let unnoticed_ms = if let Fault::FullDisk { .. } = fault { 2 * UNNOTICED_MS } else { UNNOTICED_MS };
        // Only its ends know of a link that is cut.
        let knows = |node| !matches!(*fault, Fault::Firewall { from, to, .. } if node != from && node != to);
        let late = Vec::from_iter(
            explanations.iter().filter(|e| e.fault == number && e.after_ms > unnoticed_ms && knows(e.node)),
        );
        assert!(late.len() > 1, "{fault:?}: {late:?}");
        let is_named = |codes: &[String]| codes.iter().any(|code| codes_of(*fault).contains(&code.as_str()));
        wrong.extend(late.iter().filter(|e| !is_named(&e.codes)).map(|e| format!("{fault:?}: {e:?}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn nodes_that_are_down_are_named() {
    let faults = [
        Fault::CrashPrimary { shard: 0, down_ms: LASTS_MS },
        Fault::CrashReplica { shard: 1, down_ms: LASTS_MS },
        Fault::Stranger { shard: 1, for_ms: LASTS_MS },
        Fault::Maintain { shard: 0, down_ms: LASTS_MS },
        Fault::Enlist { shard: 1, down_ms: LASTS_MS },
    ];
    assert_named(&plan(&faults), codes_of);
}

#[test]
fn faults_of_the_network_are_named() {
    let faults = [
        Fault::CutPrimary { shard: 0, for_ms: LASTS_MS },
        Fault::Firewall { from: 1, to: 2, for_ms: LASTS_MS },
        Fault::Firewall { from: 3, to: 1, for_ms: LASTS_MS },
        Fault::Firewall { from: 0, to: 4, for_ms: LASTS_MS },
    ];
    assert_named(&plan(&faults), codes_of);
}

#[test]
fn a_full_disk_is_named() {
    // The clients have to fill the room that the node makes: 150 KB, at about 3 KB a second each.
    assert_named(
        &Plan { clients: 9, ..plan(&[Fault::FullDisk { node: 0, for_ms: 2 * LASTS_MS }]) },
        codes_of,
    );
}

#[test]
fn a_failing_cold_dir_is_named() {
    // The flash fault lasts while the replica of the other shard is down.
    let plan = plan(&[Fault::CrashReplica { shard: 1, down_ms: LASTS_MS }]);
    for fault in [
        FlashFault::ColdFull { is_sudden: true },
        FlashFault::ColdBad { reads: 1 << 20, is_misplaced: false },
    ] {
        let faults = vec![Some((fault, 1))];
        let flash = Flash { cached_bytes: 0, size: 1 << 20, memory: 3 << 20, backlog_bytes: 1 << 20, faults };
        assert_named(&Plan { flash: Some(flash), ..plan.clone() }, |_| &["ill"]);
    }
}
