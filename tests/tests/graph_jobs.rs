//! Long queries of graphs: nobody waits for them, and a long write passes admission again at its end.

use crate::graphs::{ask, nodes_in};
use proto::Slot;
use tests::{Client, Cluster, Server, eventually};

const ENDLESS: &str = "UNWIND range(1, 100000) AS a UNWIND range(1, 100000) AS b WITH count(a + b) AS c";
const LONG_WRITE: &str = "UNWIND range(1, 3000) AS i CREATE ({r: rand()})";
const ONE_THREAD: [&str; 6] =
    ["--graph-threads", "1", "--cluster-node-timeout", "15000", "--repl-diskless-sync-delay", "0"];

fn wait_for_jobs(server: &Server, running: usize, waiting: usize) {
    let count = |field| server.info(field).parse::<usize>().expect("a number");
    eventually(&format!("{running} queries run and {waiting} wait"), || {
        (count("graph_running_queries"), count("graph_waiting_queries")) == (running, waiting)
    });
}

fn begin(mut client: Client, key: &str, text: &str) -> Client {
    client.send(&["GRAPH.QUERY", key, text]).expect("sent");
    client
}

/// Sends a long query of the graph `b`, and lets `meanwhile` happen after it has taken its version. It waits for the server's only thread.
fn around(server: &Server, client: Client, words: [&str; 2], meanwhile: impl FnOnce()) -> Client {
    let (mut client, mut other) = (client, server.client());
    let id = other.run("CLIENT ID");
    let _other = begin(other, "{b}other", &format!("{ENDLESS} RETURN c"));
    wait_for_jobs(server, 1, 0);
    client.send(&[words[0], "b", words[1]]).expect("sent");
    wait_for_jobs(server, 1, 1);
    meanwhile();
    server.run(&format!("CLIENT KILL ID {id}"));
    client
}

#[test]
fn only_writers_of_its_graph_wait_for_a_write_which_ends_with_its_client() {
    let server = Server::shoal(&["--workers", "1", "--graph-queue-max", "1"]);
    let mut client = server.client();
    ask(&mut client, "g", "CREATE ()");
    let endless = begin(server.client(), "g", &format!("CREATE () WITH 1 AS one {ENDLESS} CREATE ()"));
    wait_for_jobs(&server, 1, 0);
    assert_eq!(client.run("GRAPH.QUERY g CREATE() TIMEOUT 1"), "Query timed out");
    let mut next = begin(server.client(), "g", "CREATE ()");
    next.send(&["ECHO", "behind"]).expect("sent");
    wait_for_jobs(&server, 1, 1);
    assert_eq!(client.run("GRAPH.QUERY g CREATE()"), "Max pending queries exceeded");
    assert_eq!(nodes_in(&mut client, "g"), "1");
    ask(&mut client, "{g}2", LONG_WRITE);
    for line in [
        "SET {g}3 1",
        "SAVE",
        "KEYS *",
        "EVAL return(redis.call('TYPE','g')) 0",
        "SWAPDB 1 2",
        "GRAPH.COPY g copy",
    ] {
        client.ok(line);
    }
    assert!(client.run("GRAPH.INFO WaitingQueries").contains("Graph name g Query CREATE () Wait duration"));
    drop(endless);
    assert!(next.receive_text().starts_with("Nodes created: 1"));
    assert_eq!([next.receive_text(), nodes_in(&mut client, "g")], ["behind", "2"]);
}

#[test]
fn the_limits_end_a_query_and_a_limited_user_can_neither_lift_them_nor_see_other_graphs() {
    let server = Server::shoal(&[]);
    let (mut client, endless) = (server.client(), format!("{ENDLESS} RETURN c"));
    let _secret = begin(server.client(), "secret", &endless);
    wait_for_jobs(&server, 1, 0);
    client.ok("GRAPH.CONFIG SET RESULTSET_SIZE 2 QUERY_MEM_CAPACITY 20000000 CMD_INFO no");
    client.ok("ACL SETUSER some on nopass ~g %R~read +@graph");
    client.ok("AUTH some any");
    assert_eq!(ask(&mut client, "g", "UNWIND [1, 2, 3] AS i RETURN i"), "1 2");
    assert!(ask(&mut client, "g", "RETURN range(1, 10000000)").ends_with("exceeded capacity"));
    server.client().ok("CONFIG SET graph-timeout 20");
    assert_eq!(ask(&mut client, "g", &endless), "Query timed out");
    assert!(client.run("GRAPH.SLOWLOG g").contains(&endless));
    assert!(!client.run("GRAPH.INFO").contains("secret") && server.run("GRAPH.INFO").contains("secret"));
    for line in ["CONFIG SET TIMEOUT 0", "QUERY read CREATE()", "COPY secret g", "MEMORY USAGE secret"] {
        assert!(client.run(&format!("GRAPH.{line}")).starts_with("NOPERM"), "{line}");
    }
}

#[test]
fn a_client_that_caches_a_long_read_hears_of_a_change_after_the_reply() {
    let server = Server::shoal(&ONE_THREAD);
    let mut client = server.client();
    ["GRAPH.QUERY b CREATE()", "HELLO 3", "CLIENT TRACKING ON"]
        .into_iter()
        .for_each(|line| _ = client.ok(line));
    let read = ["GRAPH.RO_QUERY", "MATCH (n) UNWIND range(1, 100000) AS i RETURN id(n) + i"];
    let mut client = around(&server, client, read, || _ = server.run("GRAPH.QUERY b CREATE()"));
    let [before, reply, after] = [(); 3].map(|()| client.receive().expect("in time"));
    assert_eq!(reply.as_list().and_then(|parts| Some(parts[1].as_list()?.len())), Some(100_000));
    assert_eq!(before, after);
}

#[test]
fn a_long_write_of_a_routers_client_runs_once_through_a_slot_move_and_a_failover() {
    let nodes = Cluster::new().shards(2).replicas_of(1, 1).args(&ONE_THREAD).start();
    let port = nodes[0].open_router();
    let router = || Client::connect(port).expect("it listens");
    ask(&mut router(), "b", "CREATE ()");
    let mut client = around(&nodes[0].server, router(), ["GRAPH.QUERY", LONG_WRITE], || {
        nodes[0].insist(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}", nodes[1].id));
        eventually("the slot has moved", || nodes[1].owns(Slot::of_key(b"b")));
    });
    assert!(client.receive_text().starts_with("Nodes created: 3000"));
    let mut client = around(&nodes[1].server, client, ["GRAPH.QUERY", LONG_WRITE], || {
        assert_eq!([router().run("TYPE b"), nodes_in(&mut router(), "b")], ["graphdata", "3001"]);
        nodes[2].insist("CLUSTER FAILOVER");
        eventually("the replica has taken over", || nodes[2].owns(Slot::of_key(b"b")));
    });
    assert!(client.receive_text().starts_with("Nodes created: 3000"));
    assert_eq!(nodes_in(&mut client, "b"), "6001");
    nodes.iter().for_each(|node| wait_for_jobs(&node.server, 0, 0));
}

#[test]
fn a_long_write_changes_nothing_at_a_server_that_has_become_a_replica() {
    let (server, nowhere) = (Server::shoal(&ONE_THREAD), Server::stopped());
    let mut client =
        around(&server, server.client(), ["GRAPH.QUERY", LONG_WRITE], || server.replicate(&nowhere));
    assert!(client.receive_text().starts_with("READONLY"));
    assert_eq!(client.run("EXISTS b"), "0");
}
