//! `/ready` means that the next node may be stopped.

use tests::pod::{Pod, call, install, seeds};
use tests::{eventually, eventually_or, wait_for};

/// Replaces each pod as soon as the one before is ready, under a client that writes. Nothing is saved.
fn roll_out(keeps_volumes: bool) {
    let mut pods = install(2, 1, "--cluster-node-timeout 4000");
    let ask = |port, line: String| wait_for(&line, || call(port, &line));
    let mut written = 0;
    for _ in 0..pods.len() {
        let (entry, config) = (pods[1].server.port, pods[0].config.clone() + &seeds(&[pods[1].bus_port]));
        let pod = &mut pods[0];
        let replace = move || {
            pod.server.signal(libc::SIGTERM);
            assert!(pod.server.wait().success());
            if keeps_volumes {
                pod.take_new_address();
                pod.start_again();
            } else {
                *pod = Pod::start_at(pod.bus_port, &config);
            }
            pod.waits_until_ready();
        };
        std::thread::scope(|scope| {
            let replacing = scope.spawn(replace);
            eventually("the pod is replaced", || {
                assert_eq!(ask(entry, format!("SET key{written} v")), "OK");
                written += 1;
                replacing.is_finished()
            });
        });
        pods.rotate_left(1);
    }
    (0..written).for_each(|n| {
        assert_eq!(ask(pods[0].server.port, format!("GET key{n}")), "v", "key {n} of {written}")
    });
}

#[test]
fn a_rollout_to_new_addresses_loses_nothing_and_shows_no_error() {
    roll_out(true);
}

#[test]
fn a_rollout_without_volumes_loses_nothing_and_shows_no_error() {
    roll_out(false);
}

#[test]
fn a_replica_without_a_copy_and_a_primary_alone_are_not_ready_but_a_spare_is() {
    let mut pods = install(1, 2, "");
    pods.sort_by_key(|pod| !pod.is_primary());
    let replica = &mut pods[1];
    replica.server.kill();
    replica.config += " --masteruser nobody --masterauth stale";
    replica.start_again();
    eventually_or("it names the copy", || replica.probe().contains("has no copy"), || replica.probe());
    Pod::start(&format!("{} --spare yes", pods[0].config)).waits_until_ready();
    pods.iter_mut().for_each(|pod| pod.server.kill());
    pods[0].start_again();
    assert!(pods[0].probe().contains("waits for an answer from most of the voters"), "{}", pods[0].probe());
}
