//! `cluster-share-users-and-functions`: users.

use std::os::unix::fs::PermissionsExt;
use tests::cluster_node::ClusterNode as Node;
use tests::{Client, Cluster, cli, eventually, wait_for};

pub const TURN_ON: &str = "CONFIG SET cluster-share-users-and-functions yes";
pub const FIELD: &str = "cluster_shares_users_and_functions";
/// No node counts as failed because the machine is busy.
pub const PATIENT: [&str; 2] = ["--cluster-node-timeout", "10000"];

/// A primary with all slots, its replica, and a node without slots. They have the directive from their start.
pub fn sharing(more: &[&str]) -> Vec<Node> {
    let args =
        [&["--cluster-share-users-and-functions", "yes", "--cluster-node-timeout", "2500"], more].concat();
    let nodes = Cluster::new().replicas(1).witnesses(1).args(&args).start();
    nodes.iter().for_each(|node| node.waits_for(FIELD, "yes"));
    nodes
}

pub fn at_all(nodes: &[Node], line: &str, reply: &str) {
    nodes.iter().for_each(|node| assert_eq!(node.server.run(line), reply, "{line} at {}", node.address()));
}

fn logged_in(node: &Node, login: &str) -> Client {
    let mut client = node.server.client();
    client.ok(&format!("AUTH {login}"));
    client
}

#[test]
fn a_change_at_any_node_holds_at_all_when_it_answers() {
    let nodes = sharing(&PATIENT);
    nodes[1].client().ok("ACL SETUSER app on >swordfish ~app:* +get +acl (+set ~other:*)");
    at_all(&nodes, "ACL LIST", &nodes[1].server.run("ACL LIST"));
    let mut clients: Vec<Client> = nodes.iter().map(|node| logged_in(node, "app swordfish")).collect();
    clients[0].ok("SET other:1 v");
    Client::connect(nodes[2].open_router()).unwrap().ok("ACL SETUSER app clearselectors");
    assert!(clients[0].run("SET other:1 v").starts_with("NOPERM"));
    assert!(clients[0].run("SCRIPT FLUSH").starts_with("NOPERM"));
    assert!(
        clients[0]
            .run("ACL SETUSER app +nonsense")
            .starts_with("ERR Error in ACL SETUSER modifier '+nonsense'")
    );
    assert_eq!(clients[2].run("ACL DELUSER app nobody"), "1", "who deletes their own user gets the reply");
    at_all(&nodes, "ACL USERS", "default");
    clients.iter_mut().for_each(|client| assert!(client.receive().is_err()));

    let mut client = nodes[0].client();
    client.ok("MULTI");
    assert!(client.run("ACL SETUSER queued").contains("not allowed inside a transaction"));
    assert!(client.run("EXEC").starts_with("EXECABORT"));
}

#[test]
fn changes_of_one_user_at_all_nodes_at_once_all_count_once() {
    let nodes = sharing(&PATIENT);
    let mut clients: Vec<Client> = nodes.iter().map(Node::client).collect();
    for n in 0..18 {
        clients[n % 3].send(&["ACL", "SETUSER", "app", &format!("(~key{n}: +get)")]).unwrap();
    }
    (0..18).for_each(|n| assert_eq!(clients[n % 3].receive_text(), "OK"));
    let list = nodes[0].server.run("ACL LIST");
    (0..18).for_each(|n| assert_eq!(list.matches(&format!("~key{n}:")).count(), 1, "{list}"));
    at_all(&nodes, "ACL LIST", &list);
}

#[test]
fn a_node_that_was_away_serves_no_deleted_user() {
    let mut nodes = sharing(&[]);
    for name in ["first", "second"] {
        nodes[0].insist(&format!("ACL SETUSER {name} on >pw ~* &* +@all"));
    }
    let mut client = logged_in(&nodes[1], "first pw");
    nodes[1].server.freeze();
    nodes[0].insist("ACL DELUSER first");
    client.send(&["DBSIZE"]).unwrap();
    nodes[1].server.signal(libc::SIGCONT);
    assert!(client.receive().ok().is_none_or(|reply| reply.is_error()));

    nodes[1].server.kill();
    nodes[0].insist("ACL DELUSER second");
    // The node that was asked is lost, and the other one cannot tell of the change yet.
    nodes[0].server.kill();
    nodes[2].server.freeze();
    nodes[1].start_again();
    let mut client = logged_in(&nodes[1], "second pw");
    assert!(client.run("DBSIZE").starts_with("CLUSTERDOWN This node may lack"));
    assert_eq!(nodes[1].cluster_info(FIELD), "behind");
    assert!(nodes[1].server.run("ACL SETUSER third").starts_with("NOQUORUM"));
    nodes[2].server.signal(libc::SIGCONT);
    nodes[1].waits_for(FIELD, "yes");
    at_all(&nodes[1..], "ACL USERS", "default");
    assert!(client.receive().is_err());
}

#[test]
fn turning_it_on_joins_what_the_nodes_have_unless_it_conflicts() {
    let nodes = Cluster::new().shards(2).args(&PATIENT).start();
    for (node, name) in nodes.iter().zip(["left", "right"]) {
        node.client().ok(&format!("ACL SETUSER {name}"));
        node.client().ok(&format!("ACL SETUSER both >{name}"));
    }
    let check = || cli::succeeds(cli::cluster(&[], &["check", &nodes[0].address()]));
    let third = Node::start_with("", &PATIENT);
    third.meet(&nodes[0]);
    nodes.iter().chain([&third]).for_each(|node| node.waits_for("cluster_can_fail_over", "yes"));
    let said = check();
    assert!(
        said.contains("User both differs") && said.contains("User left is missing at") && !said.contains('#'),
        "{said}"
    );
    let refusal = third.server.run(TURN_ON);
    assert!(refusal.contains("these users differ") && refusal.contains(": both."), "{refusal}");
    assert_eq!(third.cluster_info(FIELD), "no");
    nodes[1].client().ok("ACL DELUSER both");
    third.client().ok(TURN_ON);
    at_all(&nodes, "ACL USERS", "both default left right");
    assert!(!check().contains("User "));

    nodes[0].client().ok("CONFIG SET cluster-share-users-and-functions no");
    nodes[0].client().ok("ACL SETUSER own");
    assert_eq!(nodes[1].server.run("ACL USERS"), "both default left right");
    nodes[0].client().ok(TURN_ON);
    at_all(&nodes, "ACL USERS", "both default left own right");
}

#[test]
fn requirepass_outlives_a_restart_of_all_nodes_and_is_kept_from_strangers() {
    let mut nodes = sharing(&[]);
    let mut client = nodes[2].client();
    wait_for("the password", || (!client.call("CONFIG SET requirepass swordfish").is_error()).then_some(()));
    at_all(&nodes, "PING", "NOAUTH Authentication required.");
    let hash = client.run("ACL LIST").split_once('#').unwrap().1[..64].to_string();
    let guest = Node::start("");
    guest.meet(&nodes[0]);
    guest.waits_for(FIELD, "behind");
    assert!(guest.server.run("ACL SETUSER mine").contains("joined the cluster by itself"));
    client.ok("ACL SETUSER later");
    assert!(!guest.server.run("ACL LIST").contains(&hash) && !client.run("CLUSTER HISTORY").contains(&hash));
    nodes.iter_mut().for_each(|node| node.server.kill());
    for node in &mut nodes {
        for name in node.server.files() {
            let path = node.server.dir.join(&name);
            let text = String::from_utf8_lossy(&std::fs::read(&path).unwrap()).into_owned();
            let is_private = path.metadata().unwrap().permissions().mode() & 0o077 == 0;
            assert!(!text.contains("swordfish"), "{name}");
            assert!(!text.contains(&hash) || name.contains(".shared-") && is_private, "{name}");
        }
        node.start_again();
        assert!(node.server.run("ACL LIST").starts_with("NOAUTH"));
    }
    at_all(&nodes, "AUTH swordfish", "OK");
}

#[test]
fn acl_load_gives_hundreds_of_users_to_all_and_to_a_node_that_joins() {
    let folder = tests::Server::start(&[]);
    let file = folder.dir.join("users.acl");
    std::fs::write(&file, "user old on nopass\n").unwrap();
    let args = [&PATIENT[..], &["--aclfile", file.to_str().unwrap()]].concat();
    let (mut nodes, late) = (sharing(&args), Node::start_with("", &args));
    let lines: Vec<String> = (0..900).map(|n| format!("user u{n} on >pw{n} ~u{n}:* +@read")).collect();
    std::fs::write(&file, lines.join("\n")).unwrap();
    nodes[1].client().ok("ACL LOAD");
    late.meet(&nodes[0]);
    late.waits_for(FIELD, "yes");
    eventually("the log names the user", || late.server.log().contains("differ or are dropped: old"));
    nodes.push(late);
    at_all(&nodes, "AUTH u899 pw899", "OK");
    at_all(&nodes, "ACL GETUSER old", "(nil)");
    assert_eq!(nodes[0].server.files().iter().filter(|name| name.contains(".shared-")).count(), 3);
}

#[test]
fn a_node_that_waits_for_its_seeds_takes_no_change() {
    let seed = Node::start("");
    let seeds = format!("{}@{}", seed.address(), seed.bus_port);
    seed.server.freeze();
    let node =
        Node::start_with("", &["--cluster-share-users-and-functions", "yes", "--cluster-seeds", &seeds]);
    assert!(node.server.run("ACL SETUSER app").starts_with("TRYAGAIN Nothing was changed"));
}

#[test]
#[ignore = "needs an earlier release's server in SHOAL_BEFORE"]
fn a_node_of_an_older_release_is_named() {
    let before = std::env::var_os("SHOAL_BEFORE").expect("SHOAL_BEFORE names a server");
    let (nodes, bus) = (Cluster::new().shards(3).start(), tests::server::free_port().to_string());
    let old =
        tests::Server::start_binary(before.as_ref(), &["--cluster-enabled", "yes", "--cluster-port", &bus]);
    nodes[0].insist(&format!("CLUSTER MEET 127.0.0.1 {} {bus}", old.port));
    nodes[0].waits_for("cluster_known_nodes", "4");
    nodes[0].waits_for("cluster_feature_level", "0");
    // A release may share users and still have no feature level.
    if !old.run("CONFIG GET cluster-share-users-and-functions").is_empty() {
        return nodes[0].insist(TURN_ON);
    }
    let refusal = nodes[0].server.run(TURN_ON);
    assert!(refusal.contains(&format!(":{} seems to run an older release", old.port)), "{refusal}");
}
