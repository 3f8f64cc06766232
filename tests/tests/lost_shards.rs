//! A shard whose nodes are all dead does not take the cluster with it: its slots go to others when an operator says so.

use std::io::Write;
use std::process::{Command, Output, Stdio};
use tests::cluster_node::ClusterNode as Node;
use tests::server::shoal_cli_binary;
use tests::{Value, wait_for};

/// Three primaries, the last of them with three slots; `replicas` more nodes follow it.
fn cluster(replicas: usize) -> Vec<Node> {
    tests::Cluster::new().slots(&[(0, 8000), (8001, 16380), (16381, 16383)]).replicas_of(2, replicas).start()
}

fn shoal_cli(line: &str) -> Output {
    Command::new(shoal_cli_binary()).args(line.split(' ')).output().expect("it runs")
}

/// The command that a sentence names after this word.
fn command<'a>(text: &'a str, after: &str) -> &'a str {
    let (_, rest) = text.split_once(after).unwrap_or_else(|| panic!("no '{after}' in: {text}"));
    rest.lines().next().expect("a command")
}

/// Repeats a command until it is carried out: a busy machine may cost a primary its lease for a moment.
fn done(node: &Node, line: &str) -> Value {
    wait_for(line, || Some(node.client().call(line)).filter(|answer| !answer.is_error()))
}

fn refusal(node: &Node, line: &str) -> String {
    match node.client().call(line) {
        Value::Error(text) => text,
        other => panic!("{line}: {other:?}"),
    }
}

#[test]
fn what_refusals_say_leads_to_a_cluster_that_serves() {
    let mut nodes = cluster(1);
    nodes[2].server.kill();
    nodes[3].server.kill();
    let lost = nodes[2].address();
    let (first, ids) = (&nodes[0], [nodes[2].id.clone(), nodes[3].id.clone()]);
    // A node refuses some commands by itself, so only a change shows whether a majority of the voters is left.
    wait_for("the voters", || match first.client().run("CONFIG SET search-default-dialect 2") {
        text if text.starts_with("NOQUORUM") => {
            // Two of three voters were in this shard: the text says what to do first.
            assert!(
                text.contains("CLUSTER FAILOVER TAKEOVER to a replica of a lost primary, or to any primary")
            );
            first.client().ok("CLUSTER FAILOVER TAKEOVER");
            Some(())
        }
        text => (text == "OK").then_some(()),
    });
    wait_for("the failure to be seen", || {
        refusal(first, "CLUSTER ADDSLOTS 16383").contains("shoal-cli cluster fix").then_some(())
    });
    for line in ["ADDSLOTS 16383".to_string(), format!("SETSLOT 16383 NODE {}", first.id)] {
        let text = refusal(first, &format!("CLUSTER {line}"));
        assert!(text.contains(&lost) && text.contains("shoal-cli cluster fix"), "{text}");
    }
    let text = refusal(first, &format!("CLUSTER FORGET {}", ids[0]));
    assert!(text.contains("shoal-cli cluster fix"), "{text}");
    let text = refusal(first, "CLUSTER ADDSLOTS 16383");
    let fix = format!("{} --yes", command(&text, "use shoal-cli "));
    let mut ended = shoal_cli(&fix);
    // Two of three voters may have been in this shard.
    let refused = String::from_utf8_lossy(&ended.stderr).into_owned();
    if refused.contains("--takeover") {
        assert!(shoal_cli(command(&refused, "shoal-cli ")).status.success(), "{refused}");
        ended = shoal_cli(&fix);
    }
    let said = String::from_utf8_lossy(&ended.stdout).into_owned();
    assert!(ended.status.success() && said.contains("16381-16383"), "{said}{ended:?}");
    first.waits_for("cluster_state", "ok");
    // It names the commands that remove the dead.
    let removals: Vec<&str> = said.lines().filter(|l| l.starts_with("To remove")).collect();
    assert_eq!(removals.len(), 2, "{said}");
    for line in removals {
        let ended = shoal_cli(command(line, "shoal-cli "));
        assert!(ended.status.success(), "{line}: {ended:?}");
    }
    first.waits_for("cluster_known_nodes", "2");
    assert!(
        String::from_utf8_lossy(&shoal_cli(&format!("cluster fix {}", first.address())).stdout)
            .contains("nothing to fix")
    );
}

#[test]
fn what_is_left_goes_on_without_most_voters() {
    let mut nodes = cluster(0);
    nodes[1].server.kill();
    nodes[2].server.kill();
    let first = &nodes[0];
    let at = first.address();
    let ended = shoal_cli(&format!("cluster fix {at} --yes"));
    let said = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert!(!ended.status.success(), "{ended:?}");
    let ended = shoal_cli(command(&said, "shoal-cli "));
    assert!(ended.status.success(), "{ended:?}");
    let ended = shoal_cli(&format!("cluster fix {at} --yes"));
    assert!(ended.status.success(), "{ended:?}");
    first.waits_for("cluster_state", "ok");
    first.waits_for("cluster_slots_ok", "16384");
}

#[test]
fn a_shard_with_a_node_that_lives_keeps_its_slots() {
    let mut nodes = cluster(1);
    nodes[2].server.kill();
    let replica = nodes[3].address();
    let serves = || nodes[3].client().text("INFO replication").contains("role:master");
    let ended = shoal_cli(&format!("cluster fix {} --yes", nodes[0].address()));
    wait_for("the replica to serve", || serves().then_some(()));
    let said = String::from_utf8_lossy(&ended.stdout).into_owned();
    println!("{said}");
    let owns = |l: &str| l.contains(&replica) && l.ends_with("16381-16383");
    wait_for("its slots", || nodes[0].client().text("CLUSTER NODES").lines().any(owns).then_some(()));
}

#[test]
fn the_stock_tool_fixes_a_lost_shard() {
    let Some(redis_cli) = tests::installed("redis-cli") else { return };
    let mut nodes = cluster(0);
    nodes[2].server.kill();
    let dead = format!("{} 127.0.0.1:{}", nodes[2].id, nodes[2].server.port);
    let is_failed = |l: &str| l.starts_with(&dead) && l.contains("master,fail ");
    wait_for("its failure", || nodes[0].client().text("CLUSTER NODES").lines().any(is_failed).then_some(()));
    let at = nodes[0].address();
    let fix = ["--cluster", "fix", &at, "--cluster-fix-with-unreachable-masters", "--cluster-yes"];
    // The voters wait for the lease; until then it says so.
    wait_for("redis-cli --cluster fix", || {
        let mut child = Command::new(&redis_cli);
        child.args(fix).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = child.spawn().expect("it runs");
        // It asks in spite of --cluster-yes.
        let _ = child.stdin.take().expect("a pipe").write_all(b"yes\n");
        println!("{}", String::from_utf8_lossy(&child.wait_with_output().expect("it ends").stdout));
        (nodes[0].cluster_info("cluster_slots_ok") == "16384").then_some(())
    });
    nodes[1].waits_for("cluster_state", "ok");
}

#[test]
fn a_move_that_was_broken_off_is_ended() {
    let nodes = cluster(0);
    let (from, to) = (&nodes[0], &nodes[1]);
    let slot = from.client().ok("CLUSTER KEYSLOT {b}").as_int().expect("a slot");
    assert!(slot <= 8000, "{slot}");
    done(from, "MSET {b}1 x {b}2 y");
    for (slot, is_begun) in [(slot, true), (7, false)] {
        done(to, &format!("CLUSTER SETSLOT {slot} IMPORTING {}", from.id));
        done(from, &format!("CLUSTER SETSLOT {slot} MIGRATING {}", to.id));
        if is_begun {
            done(from, &format!("MIGRATE 127.0.0.1 {} {{b}}1 0 5000", to.server.port));
        }
    }
    let ended = shoal_cli(&format!("cluster fix {}", to.address()));
    assert!(ended.status.success(), "{ended:?}");
    for (key, value) in [("{b}1", "x"), ("{b}2", "y")] {
        assert_eq!(done(to, &format!("GET {key}")).as_text(), Some(value));
    }
    wait_for("no open slot", || (!from.client().text("CLUSTER NODES").contains("->-")).then_some(()));
}

#[test]
fn with_partial_coverage_the_other_shards_stay_ok() {
    let mut nodes = tests::Cluster::new().shards(3).args(&["--cluster-require-full-coverage", "no"]).start();
    nodes[2].server.kill();
    tests::eventually("the shard is declared unserved", || {
        nodes[0].server.run("CLUSTER INFO").contains("cluster_unserved_0")
    });
    nodes[0].waits_for("cluster_state", "ok");
    nodes[0].client().ok("CONFIG SET cluster-require-full-coverage yes");
    nodes[0].waits_for("cluster_state", "fail");
}
