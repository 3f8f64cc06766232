//! A node says what it runs, and knows the feature levels of its peers: on the bus, as a primary, as a replica and as a region.

use std::path::{Path, PathBuf};
use std::process::Command;
use tests::cluster_node::ClusterNode;
use tests::server::{free_port, shoal_binary, shoal_cli_binary};
use tests::{Cluster, Server, Value, cli, eventually, regions};

const ARGS: &[&str] = &["--save", "", "--repl-diskless-sync-delay", "0"];

/// What `server` knows of a member, by a field of OBSERVE CLUSTER.
pub fn seen_by(server: &Server, id: &str, name: &str) -> Option<String> {
    fn field<'a>(map: &'a Value, name: &str) -> Option<&'a Value> {
        map.as_list()?
            .as_chunks::<2>()
            .0
            .iter()
            .find(|pair| pair[0].as_text() == Some(name))
            .map(|pair| &pair[1])
    }
    let cluster = server.client().call("OBSERVE CLUSTER");
    let is_meant = |node: &&Value| field(node, "id").and_then(Value::as_text) == Some(id);
    field(field(&cluster, "nodes")?.as_list()?.iter().find(is_meant)?, name).map(tests::client::flat)
}

/// The feature level of a server as its peers show it: 0 if it has none.
pub fn level_of(server: &Server) -> String {
    let level = server.info("shoal_feature_level");
    if level.is_empty() { "0".into() } else { level }
}

fn version_of(program: &Path) -> String {
    let mut command = Command::new(program);
    command.arg("--version");
    cli::succeeds(command)
}

pub fn earlier_release() -> PathBuf {
    std::env::var_os("SHOAL_BEFORE").expect("SHOAL_BEFORE names a server").into()
}

/// Makes `replica` follow `primary`, and waits until a write has arrived.
fn replicate(replica: &Server, primary: &Server) {
    primary.client().ok("SET key value");
    replica.replicate(primary);
    eventually("the write arrives", || replica.run("GET key") == "value");
    eventually("the link is up", || replica.info("master_link_status") == "up");
}

/// Another server is first the primary of a node of this release, and then its replica.
fn replicate_both_ways(start: impl Fn() -> Server) {
    let (primary, replica) = (start(), Server::shoal(ARGS));
    replicate(&replica, &primary);
    assert_eq!(replica.info("shoal_primary_feature_level"), level_of(&primary));
    let (primary, replica) = (Server::shoal(ARGS), start());
    replicate(&replica, &primary);
    assert_eq!(primary.info("shoal_replicas_feature_level"), level_of(&replica));
}

#[test]
fn both_programs_and_info_name_the_same_commit() {
    let server = Server::shoal(ARGS);
    let [version, commit, sha] =
        ["shoal_version", "shoal_commit", "redis_git_sha1"].map(|name| server.info(name));
    assert_eq!(server.info("shoal_feature_level"), "10");
    let line = version_of(shoal_binary());
    assert!(line.contains(&format!(" sha={sha}:0 ")), "{line}");
    assert!(line.ends_with(&format!("(Shoal {version}) commit={commit} feature-level=10\n")), "{line}");
    assert_eq!(version_of(&shoal_cli_binary()), format!("shoal-cli {version} (commit {commit})\n"));
    if Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name(".git").exists()
        && option_env!("SHOAL_COMMIT").is_none()
    {
        assert!(commit.starts_with(&sha), "{commit} is no commit");
    }
}

#[test]
fn the_nodes_of_a_cluster_know_what_each_runs() {
    let nodes = Cluster::new().shards(3).start();
    nodes.iter().for_each(|node| node.waits_for("cluster_feature_level", "10"));
    let [version, commit] = ["shoal_version", "shoal_commit"].map(|name| nodes[1].server.info(name));
    let seen = ["version", "commit"].map(|name| seen_by(&nodes[0].server, &nodes[1].id, name).unwrap());
    assert_eq!(seen, [&*version, &*commit]);
    let said = cli::succeeds(cli::cluster(&[], &["check", &nodes[0].address()]));
    assert_eq!(
        said.matches(&format!("Shoal {version} (commit {commit}, feature level 10)")).count(),
        3,
        "{said}"
    );
    assert!(!said.contains("different releases"), "{said}");
}

#[test]
fn a_primary_with_a_level_is_not_taken_for_an_old_one_by_its_error() {
    let nodes = [ClusterNode::start(""), ClusterNode::start_with("", &["--rename-command", "TS.MGET", ""])];
    nodes[0].client().ok("CLUSTER ADDSLOTSRANGE 0 8191");
    nodes[1].client().ok("CLUSTER ADDSLOTSRANGE 8192 16383");
    nodes[1].meet(&nodes[0]);
    for (field, value) in
        [("cluster_known_nodes", "2"), ("cluster_state", "ok"), ("cluster_feature_level", "10")]
    {
        nodes.iter().for_each(|node| node.waits_for(field, value));
    }
    let error = nodes[0].server.run("TS.MGET FILTER a=b");
    assert!(error.starts_with("ERR unknown command"), "{error}");
}

#[test]
fn a_primary_and_its_replica_know_each_others_level() {
    let (primary, replica) = (Server::shoal(ARGS), Server::shoal(ARGS));
    replicate(&replica, &primary);
    assert_eq!(replica.info("shoal_primary_feature_level"), "10");
    assert_eq!(primary.info("shoal_replicas_feature_level"), "10");
    let mut without_level = primary.client();
    without_level.send(&["PSYNC", "?", "-1"]).unwrap();
    eventually("the lowest level counts", || primary.info("shoal_replicas_feature_level") == "0");
    drop(without_level);
    eventually("the replica is forgotten", || primary.info("shoal_replicas_feature_level") == "10");
}

#[test]
fn a_replica_with_a_level_needs_no_capa() {
    let primary = Server::shoal(ARGS);
    primary.client().ok("TS.ADD series 1 1");
    let mut link = primary.client();
    link.ok("REPLCONF capa psync2 capa shoal");
    assert!(link.call("REPLCONF shoal-level 0").is_error());
    assert_eq!(link.run("REPLCONF shoal-level 11"), "10");
    assert!(link.run("PSYNC ? -1").starts_with("FULLRESYNC"));
}

#[test]
fn a_graph_stores_no_time_that_a_replica_cannot_read() {
    let primary = Server::shoal(ARGS);
    let (mut client, mut link) = (primary.client(), primary.client());
    let mut store = |value: &str| client.run(&format!("GRAPH.QUERY g CREATE({{at:{value}}})"));
    link.ok("REPLCONF capa psync2 capa shoal");
    link.call("REPLCONF shoal-level 5");
    assert!(link.run("PSYNC ? -1").starts_with("FULLRESYNC"));
    for value in ["datetime('2026-01-01T10:00+01:00')", "[1,[time('10:00:00.5Z')]]"] {
        assert!(store(value).contains("A replica cannot store times with zones"), "{value}");
    }
    assert!(store("date('2026-01-01')").contains("Nodes created: 1"));
    drop(link);
    eventually("the replica is gone", || store("datetime()").contains("Nodes created: 1"));
}

#[test]
fn redis_has_no_level_and_replicates_both_ways() {
    if tests::server::redis_binary().is_some() {
        replicate_both_ways(|| Server::redis(ARGS).expect("it is installed"));
    }
}

#[test]
fn regions_know_each_others_level() {
    let [eu, us] = regions::start(&[]);
    eventually("eu knows it", || regions::link(&eu, "us", "feature_level") == "10");
    eventually("us knows it", || us.info("region0").ends_with(",feature_level=10"));
}

#[test]
#[ignore = "needs an earlier release's server in SHOAL_BEFORE"]
fn an_earlier_release_replicates_both_ways() {
    replicate_both_ways(|| Server::start_binary(&earlier_release(), ARGS));
}

#[test]
#[ignore = "needs an earlier release's server in SHOAL_BEFORE"]
fn an_earlier_release_is_named_by_the_check() {
    let (nodes, bus) = (Cluster::new().shards(3).start(), free_port().to_string());
    let old = Server::start_binary(&earlier_release(), &["--cluster-enabled", "yes", "--cluster-port", &bus]);
    nodes[0].insist(&format!("CLUSTER MEET 127.0.0.1 {} {bus}", old.port));
    nodes[0].waits_for("cluster_known_nodes", "4");
    let said = cli::text(&cli::cluster(&[], &["check", &nodes[0].address()]).output().unwrap());
    let level = match level_of(&old).as_str() {
        "0" => "no feature level".to_string(),
        level => format!("feature level {level}"),
    };
    assert!(said.contains(&format!("{level}) at 127.0.0.1:{}", old.port)), "{said}");
}

#[test]
#[ignore = "needs an earlier release's server in SHOAL_BEFORE"]
fn an_earlier_release_in_another_region_is_known_by_its_level() {
    if Server::start_binary(&earlier_release(), ARGS).client().call("REGION HELP").is_error() {
        return;
    }
    let args = &[ARGS, &["--region-home", "eu:* eu us:* us"]].concat();
    let [mut us, mut asia] = [(); 2].map(|()| Server::start_binary(&earlier_release(), args));
    let eu = Server::shoal(args);
    regions::unite(&[&eu, &us, &asia]);
    // The others keep the old ledgers until this one is upgraded too.
    asia.shut_down("SAVE");
    let (before, old_level) = (earlier_release(), level_of(&us));
    for (program, level) in [(&*before, &*old_level), (shoal_binary(), "10"), (&*before, &*old_level)] {
        us.shut_down("SAVE");
        us.restart_as(program, args);
        [&eu, &us].iter().for_each(|region| _ = region.client().ok("INCR count"));
        regions::settle(&[&eu, &us], 1);
        assert_eq!(regions::link(&eu, "us", "feature_level"), level);
        for (region, key) in [(&eu, "us:key"), (&us, "eu:key")] {
            let script = format!("EVAL return(redis.call('set',KEYS[1],1)) 1 {key}");
            eventually("the other region runs it as the home", || region.run(&script) == "OK");
        }
    }
    assert_eq!([&eu, &us].map(|region| region.run("GET count")), ["6", "6"]);

    // Once all are upgraded, a region goes back only by leaving.
    us.shut_down("SAVE");
    for region in [&mut us, &mut asia] {
        region.restart_as(shoal_binary(), args);
        region.client().ok("INCR count");
    }
    eventually("the ledgers are new", || us.log().contains("All regions have feature level 10"));
    regions::settle(&[&eu, &us, &asia], 2);
    assert_eq!([&eu, &us, &asia].map(|region| region.run("GET count")), ["8"; 3]);
    regions::tool(&us, &["leave"]);
    us.shut_down("SAVE");
    us.restart_as(&before, args);
    assert_eq!(us.run("INCR count"), "9");
}
