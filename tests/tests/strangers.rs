//! Who belongs to a cluster with passwords: a node that joined by itself decides nothing, one that knows the password is a
//! member at once, and the tools form and grow such clusters as ever.

use std::process::{Command, Output};
use tests::cluster_node::ClusterNode as Node;
use tests::server::shoal_cli_binary;
use tests::{Value, wait_for};

fn output(program: &str, words: &[&str]) -> Output {
    Command::new(program).args(words).output().expect("it runs")
}

#[test]
fn a_stranger_decides_nothing_until_a_member_agrees() {
    let (old, friend, stranger) = (Node::start("pw"), Node::start("pw"), Node::start(""));
    old.client().ok("CLUSTER ADDSLOTSRANGE 0 16383");
    friend.meet(&old);
    friend.client().ok(&format!("CLUSTER REPLICATE {}", old.id));
    stranger.meet(&old);
    old.waits_for("cluster_known_nodes", "3");
    assert_eq!(old.cluster_info("cluster_guests"), "1");
    let forget = format!("CLUSTER FORGET {}", friend.id);
    let Value::Error(refusal) = stranger.client().call(&forget) else { panic!("it removes a member") };
    assert!(old.client().text("CLUSTER NODES").contains(&friend.id));
    // What the refusal says works.
    let (place, command) = refusal.split_once(" and send: ").expect("a next step");
    let at = [&old, &friend].into_iter().find(|n| place.ends_with(&n.address())).expect("a member");
    at.client().ok(command);
    old.waits_for("cluster_guests", "0");
    wait_for("a member's rights", || (!stranger.client().call(&forget).is_error()).then_some(()));
    old.waits_for("cluster_known_nodes", "2");
}

/// `cluster create`, `add-node` and `add-node` of a replica, in the words of either tool.
fn tools_work(program: &str, words: fn(&[&str]) -> Vec<String>) {
    let nodes: Vec<Node> = (0..5).map(|_| Node::start("pw")).collect();
    let at: Vec<String> = nodes.iter().map(Node::address).collect();
    let run = |line: &[&str]| {
        let words = words(line);
        let ended = output(program, &words.iter().map(String::as_str).collect::<Vec<_>>());
        assert!(ended.status.success(), "{words:?}: {}", String::from_utf8_lossy(&ended.stdout));
        String::from_utf8_lossy(&ended.stdout).into_owned()
    };
    run(&["create", &at[0], &at[1], &at[2]]);
    for node in &nodes[..3] {
        node.waits_for("cluster_can_fail_over", "yes");
    }
    run(&["add-node", &at[3], &at[0]]);
    run(&["add-node", &at[4], &at[0], "REPLICA"]);
    nodes[0].waits_for("cluster_known_nodes", "5");
    nodes[0].waits_for("cluster_guests", "0");
    wait_for("the replica", || nodes[4].client().info("master_link_status").starts_with("up").then_some(()));
    wait_for("votes of all", || (nodes[0].cluster_info("cluster_voters") == "5").then_some(()));
    let shown = output(shoal_cli_binary().to_str().expect("text"), &["-a", "pw", "cluster", "check", &at[0]]);
    let text = String::from_utf8_lossy(&shown.stdout);
    assert!(
        shown.status.success() && text.contains("[WARNING]") && text.contains("cluster-secret"),
        "{text}"
    );
}

#[test]
fn our_tool_forms_and_grows_a_cluster_with_passwords() {
    tools_work(shoal_cli_binary().to_str().expect("text"), |line| {
        let words = ["-a", "pw", "cluster"].iter().chain(line);
        let mut words: Vec<String> = words.map(|w| w.replace("REPLICA", "--replica")).collect();
        if line[0] == "create" {
            words.push("--yes".into());
        }
        words
    });
}

#[test]
fn the_stock_tool_forms_and_grows_a_cluster_with_passwords() {
    let Some(redis_cli) = tests::installed("redis-cli") else { return };
    tools_work(redis_cli.to_str().expect("a path of text"), |line| {
        let words = ["-a", "pw", "--no-auth-warning", "--cluster"].iter().chain(line);
        let words = words.map(|w| w.replace("REPLICA", "--cluster-slave"));
        words.chain(["--cluster-yes".to_string()]).collect()
    });
}

#[test]
fn a_node_that_was_removed_while_it_was_down_says_so() {
    let (old, other, mut gone) = (Node::start(""), Node::start(""), Node::start(""));
    old.client().ok("CLUSTER ADDSLOTSRANGE 0 16383");
    other.meet(&old);
    gone.meet(&old);
    gone.client().ok(&format!("CLUSTER REPLICATE {}", old.id));
    old.client().ok("SET key value");
    wait_for("the key", || (gone.client().call("DBSIZE") == Value::Int(1)).then_some(()));
    gone.server.kill();
    old.client().ok(&format!("CLUSTER FORGET {}", gone.id));
    let bus = gone.bus_port.to_string();
    gone.server.restart(&[
        "--cluster-enabled",
        "yes",
        "--cluster-node-timeout",
        "1000",
        "--cluster-port",
        &bus,
    ]);
    let info = wait_for("the reason", || {
        let info = gone.client().text("CLUSTER INFO");
        info.contains("cluster_removed:This node was removed").then_some(info)
    });
    assert!(info.contains("CLUSTER RESET") && gone.server.log().contains("by CLUSTER FORGET"), "{info}");
    // What it says works.
    gone.client().ok("CLUSTER RESET");
    assert!(!gone.client().text("CLUSTER INFO").contains("cluster_removed"));
    gone.meet(&old);
    old.waits_for("cluster_known_nodes", "3");
    wait_for("its role", || {
        (!gone.client().call(&format!("CLUSTER REPLICATE {}", old.id)).is_error()).then_some(())
    });
}
