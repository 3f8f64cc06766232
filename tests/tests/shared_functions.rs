//! Libraries and scripts in a cluster, with `cluster-share-users-and-functions` and without.

use crate::shared_users::{FIELD, PATIENT, TURN_ON, at_all, sharing};
use tests::client::flat;
use tests::cluster_node::ClusterNode as Node;
use tests::{Client, Cluster, cli, eventually};

/// A library with one function, both of this name.
fn library(name: &str, result: &str) -> String {
    format!(
        "#!lua name={name}\nredis.register_function{{function_name='{name}', flags={{'no-writes'}}, callback=function() return {result} end}}"
    )
}

fn load(node: &Node, name: &str, result: &str) -> String {
    flat(&node.client().try_call(&["FUNCTION", "LOAD", &library(name, result)]).unwrap())
}

#[test]
fn libraries_and_scripts_change_at_all_nodes() {
    let nodes = sharing(&PATIENT);
    assert_eq!(load(&nodes[1], "one", "1"), "one");
    at_all(&nodes, "FCALL_RO one 0", "1");
    assert_eq!(load(&nodes[2], "one", "2"), "ERR Library 'one' already exists");
    assert!(load(&nodes[2], "bad", "(").starts_with("ERR Error compiling function"));
    let (dump, mut router) =
        (nodes[0].client().ok("FUNCTION DUMP"), Client::connect(nodes[1].open_router()).unwrap());
    router.ok("FUNCTION FLUSH");
    at_all(&nodes, "FCALL_RO one 0", "ERR Function not found");
    assert_eq!(
        flat(&router.try_call(&[b"FUNCTION", &b"RESTORE"[..], dump.as_bytes().unwrap()]).unwrap()),
        "OK"
    );
    at_all(&nodes, "FCALL_RO one 0", "1");

    let sha = router.text("SCRIPT LOAD return(7)");
    at_all(&nodes, &format!("EVALSHA_RO {sha} 0"), "7");
    assert_eq!(router.text("SCRIPT LOAD return(7)"), sha);
    assert!(router.run("SCRIPT LOAD return(").starts_with("ERR Error compiling script"));
    for _ in 0..2 {
        nodes[0].client().ok("EVAL return(7) 0");
        nodes[2].client().ok("SCRIPT FLUSH");
        at_all(&nodes, &format!("SCRIPT EXISTS {sha}"), "0");
    }
}

#[test]
fn a_client_may_send_one_change_to_every_node() {
    let nodes = sharing(&PATIENT);
    let mut clients: Vec<Client> = nodes.iter().map(Node::client).collect();
    clients.iter_mut().for_each(|client| client.send(&["FUNCTION", "LOAD", &library("one", "1")]).unwrap());
    clients.iter_mut().for_each(|client| assert_eq!(client.receive_text(), "one"));
    at_all(&nodes, "FUNCTION DELETE one", "OK");
    at_all(&nodes, "FUNCTION DELETE one", "ERR Library not found");
    nodes[0].client().ok("ACL SETUSER app >old >new");
    at_all(&nodes, "ACL SETUSER app <old", "OK");
}

#[test]
fn a_large_library_outlives_all_nodes_without_persistence_and_a_damaged_file() {
    let mut nodes = sharing(&[]);
    assert_eq!(load(&nodes[2], "large", &format!("#'{}'", "x".repeat(2_000_000))), "large");
    let sha = nodes[2].client().text("SCRIPT LOAD return(7)");
    nodes.iter_mut().for_each(|node| node.server.kill());
    let files = nodes[1].server.files().into_iter().map(|name| nodes[1].server.dir.join(name));
    let largest = files
        .filter(|path| path.to_string_lossy().contains(".shared-"))
        .max_by_key(|path| path.metadata().unwrap().len());
    std::fs::write(largest.unwrap(), "damaged").unwrap();
    nodes.iter_mut().for_each(Node::start_again);
    for node in &nodes {
        for (line, wanted) in [("FCALL_RO large 0".into(), "2000000"), (format!("EVALSHA_RO {sha} 0"), "7")] {
            eventually("it serves", || {
                let reply = node.server.run(&line);
                assert!(
                    reply == wanted || reply.starts_with("CLUSTERDOWN") || reply.starts_with("LOADING"),
                    "{reply}"
                );
                reply == wanted
            });
        }
    }
}

#[test]
fn libraries_stay_in_the_data_when_sharing_ends() {
    let mut nodes = Cluster::new().args(&["--appendonly", "yes"]).start();
    let node = &mut nodes[0];
    assert_eq!([load(node, "before", "1"), load(node, "gone", "2")], ["before", "gone"]);
    node.client().ok(TURN_ON);
    node.client().ok("FUNCTION DELETE gone");
    assert_eq!(load(node, "meanwhile", "3"), "meanwhile");
    for is_shared in ["yes", "no"] {
        node.insist(&format!("CONFIG SET cluster-share-users-and-functions {is_shared}"));
        node.server.shut_down("NOSAVE");
        node.start_again();
        node.waits_for(FIELD, is_shared);
        let replies =
            ["before", "gone", "meanwhile"].map(|name| node.server.run(&format!("FCALL_RO {name} 0")));
        assert_eq!(replies, ["1", "ERR Function not found", "3"]);
    }
}

#[test]
fn without_the_directive_a_shard_gets_the_libraries_with_its_first_slots() {
    let nodes = Cluster::new().witnesses(2).args(&PATIENT).start();
    let (old, new, address) = (&nodes[0], &nodes[1], nodes[0].address());
    assert_eq!(
        [load(old, "app", "1"), load(old, "both", "2"), load(new, "both", "3")],
        ["app", "both", "both"]
    );
    let reshard = || cli::cluster(&[], &["reshard", &address, "--to", &new.id, "--slots", "5", "--yes"]);
    let refused = reshard().output().expect("it runs");
    assert!(!refused.status.success() && cli::text(&refused).contains("another version of library both"));
    new.client().ok("FUNCTION DELETE both");
    cli::succeeds(reshard());
    assert_eq!([new.server.run("FCALL app 0"), new.server.run("FCALL both 0")], ["1", "2"]);
    ["app", "both"].iter().for_each(|name| _ = new.client().ok(&format!("FUNCTION DELETE {name}")));
    load(new, "both", "3");
    cli::succeeds(reshard());
    let said = cli::text(&cli::cluster(&[], &["check", &address]).output().unwrap());
    assert!(said.contains(&format!("Library app is missing at {}.", new.address())), "{said}");
    assert!(said.contains("Library both differs"), "{said}");
}
