//! `shoal-cli cluster import` ends well only if the cluster has all that the source has, or it names what is left out.

use proto::Slot;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Child, ChildStdout, Stdio};
use tests::cli::{self, text};
use tests::cluster_node::ClusterNode as Node;
use tests::server::{redis_binary, shoal_binary};
use tests::{Client, Server, Value, wait_for};

/// A cluster of one shard. Its primary comes first.
fn shard(count: usize) -> Vec<Node> {
    tests::Cluster::new().replicas(count - 1).create()
}

fn single(binary: &Path) -> Server {
    Server::start_binary(binary, &["--save", ""])
}

fn address(server: &Server) -> String {
    format!("127.0.0.1:{}", server.port)
}

/// Whether it has ended well, and what it has printed.
fn import(to: &Node, from: &str, options: &[&str]) -> (bool, String) {
    let mut tool = cli::cluster(&[], &["import", &to.address(), "--from", from]);
    let ended = tool.args(options).output().expect("it runs");
    (ended.status.success(), text(&ended))
}

/// An import with `--follow` that has copied all keys.
struct Following {
    tool: Child,
    lines: BufReader<ChildStdout>,
}

impl Following {
    fn start(to: &Node, from: &str, options: &[&str]) -> Following {
        let mut tool = cli::cluster(&[], &["import", &to.address(), "--from", from, "--follow"]);
        let mut tool =
            tool.args(options).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it runs");
        let mut lines = BufReader::new(tool.stdout.take().expect("a pipe"));
        let is_ready = lines.by_ref().lines().map_while(Result::ok).any(|line| line.contains("press Ctrl-C"));
        let following = Following { tool, lines };
        assert!(is_ready, "{}", following.wait().1);
        following
    }

    fn signal(&self, signal: i32) {
        // SAFETY: kill has no preconditions; the child was not waited for, so the id is its own.
        assert_eq!(unsafe { libc::kill(self.tool.id() as libc::pid_t, signal) }, 0);
    }

    fn wait(mut self) -> (bool, String) {
        let mut told = String::new();
        self.lines.read_to_string(&mut told).expect("it is text");
        self.tool.stderr.take().expect("a pipe").read_to_string(&mut told).expect("it is text");
        (self.tool.wait().expect("it ends").success(), told)
    }

    fn end(self) -> (bool, String) {
        self.signal(libc::SIGINT);
        self.wait()
    }

    fn ends_well(self) -> String {
        let (is_ok, told) = self.end();
        assert!(is_ok, "{told}");
        told
    }
}

impl Drop for Following {
    fn drop(&mut self) {
        let _ = self.tool.kill();
        let _ = self.tool.wait();
    }
}

/// Runs a command until it is taken: a node of a cluster may be without its lease for a moment.
fn insist(node: &Node, line: &str) -> Value {
    wait_for(line, || Some(node.client().call(line)).filter(|reply| !reply.is_error()))
}

fn fill(client: &mut Client, numbers: std::ops::Range<u32>, value: &str) {
    for number in numbers {
        let line = format!("SET key:{number} {value}");
        wait_for(&line, || (!client.call(&line).is_error()).then_some(()));
    }
}

fn digest(server: &Server) -> String {
    server.client().text("DEBUG DIGEST")
}

/// The node that takes writes.
fn serving(nodes: &[Node]) -> &Node {
    wait_for("a primary", || nodes.iter().find(|node| !node.client().call("DEL nothing").is_error()))
}

#[test]
fn a_source_fails_over_as_planned_and_by_a_crash() {
    let (mut source, target) = (shard(3), shard(1));
    fill(&mut source[0].client(), 0..100, "old");
    let tool = Following::start(&target[0], &source[0].address(), &[]);
    // The reply is not waited for, and either replica may be the one that is promoted.
    let (mut old, mut asked) = (source[0].client(), source[1].client());
    let is_of_primary = |info: Value| info.as_text().is_some_and(|text| text.contains("role:master"));
    let failover = std::thread::spawn(move || {
        wait_for("the failover", || {
            let is_refused = old.try_call(&["INFO"]).is_ok_and(is_of_primary)
                && asked.try_call(&["CLUSTER", "FAILOVER"]).is_ok_and(|reply| reply.is_error());
            (!is_refused).then_some(())
        });
    });
    let second = serving(&source[1..]).id.clone();
    source.sort_by_key(|node| node.id != second);
    insist(&source[0], "DEL key:0");
    fill(&mut source[0].client(), 50..150, "new");
    let wanted = digest(&source[0].server);
    wait_for("the writes", || {
        source.iter().chain(&target).all(|n| digest(&n.server) == wanted).then_some(())
    });

    // No message tells of what is written before the tool has found the successor.
    tool.signal(libc::SIGSTOP);
    source.remove(0).server.kill();
    let successor = serving(&source);
    insist(successor, "DEL key:1");
    fill(&mut successor.client(), 100..200, "newer");
    tool.signal(libc::SIGCONT);
    assert!(tool.ends_well().contains("[OK] 198 keys copied"));
    assert_eq!(digest(&target[0].server), digest(&successor.server));
    drop(source);
    failover.join().expect("it ends with its nodes");
}

#[test]
fn slots_go_to_a_new_primary_of_the_source_in_both_ways() {
    let (source, target, taker) = (shard(1), shard(1), Node::start(""));
    let giver = &source[0];
    for line in ["MSET {a}1 old {a}2 old", "MSET {b}1 old {b}2 old {b}3 old"] {
        insist(giver, line);
    }
    let tool = Following::start(&target[0], &giver.address(), &[]);
    cli::succeeds(cli::cluster(&[], &["add-node", &taker.address(), &giver.address()]));
    let slot = |key: &str| giver.client().ok(&format!("CLUSTER KEYSLOT {key}")).as_int().expect("a slot");
    let (a, b) = (slot("a"), slot("b"));
    insist(giver, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {a} {a} NODE {}", taker.id));
    insist(&taker, "SET {a}1 new");
    insist(&taker, "DEL {a}2");

    // This move is still under way at the end.
    insist(&taker, &format!("CLUSTER SETSLOT {b} IMPORTING {}", giver.id));
    insist(giver, &format!("CLUSTER SETSLOT {b} MIGRATING {}", taker.id));
    for key in ["{b}1", "{b}2"] {
        insist(giver, &format!("MIGRATE 127.0.0.1 {} {key} 0 30000", taker.server.port));
    }
    for line in ["SET {b}1 new", "DEL {b}2", "SET {b}4 new"] {
        let mut client = taker.client();
        wait_for(line, || (!client.call("ASKING").is_error() && !client.call(line).is_error()).then_some(()));
    }
    assert!(tool.ends_well().contains("[OK] 4 keys copied"));
    let values = ["{a}1", "{b}1", "{b}3", "{b}4"].map(|key| target[0].client().text(&format!("GET {key}")));
    assert_eq!(values, ["new", "new", "old", "new"]);
    assert_eq!(target[0].client().ok("DBSIZE"), Value::Int(4));
}

#[test]
fn a_single_server_leads_to_its_successor_and_one_that_restarts_ends_the_import() {
    let (old, mut new, target) = (single(shoal_binary()), single(shoal_binary()), shard(1));
    fill(&mut old.client(), 0..10, "old");
    new.client().ok(&format!("REPLICAOF 127.0.0.1 {}", old.port));
    wait_for("the replica", || (digest(&new) == digest(&old)).then_some(()));
    let tool = Following::start(&target[0], &address(&old), &[]);
    new.client().ok("REPLICAOF NO ONE");
    // The old one is refused by the new one, and so never gets its writes.
    old.client().ok("CONFIG SET masteruser nobody masterauth wrong");
    old.client().ok(&format!("REPLICAOF 127.0.0.1 {}", new.port));
    fill(&mut new.client(), 5..15, "new");
    wait_for("the writes", || (digest(&target[0].server) == digest(&new)).then_some(()));

    new.kill();
    new.restart(&["--save", ""]);
    let (is_ok, told) = tool.wait();
    assert!(!is_ok && told.contains("has restarted"), "{told}");
    assert_eq!(target[0].client().ok("DBSIZE"), Value::Int(15));
}

#[test]
fn consumer_groups_come_as_they_are_at_the_end() {
    for binary in [Some(shoal_binary()), redis_binary()].into_iter().flatten() {
        let (source, target) = (single(binary), shard(1));
        let mut client = source.client();
        for line in ["XADD jobs 1-0 n 1", "XADD jobs 2-0 n 2", "XGROUP CREATE jobs workers 0"] {
            client.ok(line);
        }
        let tool = Following::start(&target[0], &address(&source), &[]);
        client.ok("XREADGROUP GROUP workers w STREAMS jobs >");
        client.ok("XACK jobs workers 1-0");
        client.ok("XGROUP CREATE jobs late 0");
        tool.ends_well();
        for line in ["XINFO GROUPS jobs", "XPENDING jobs workers"] {
            assert_eq!(insist(&target[0], line), client.ok(line));
        }
    }
}

#[test]
fn other_databases_do_not_count_and_swapdb_is_followed() {
    for binary in [Some(shoal_binary()), redis_binary()].into_iter().flatten() {
        let (source, target) = (single(binary), shard(1));
        let (mut zero, mut three) = (source.client(), source.client());
        let value = |key: &str| insist(&target[0], &format!("GET {key}")).as_text().map(String::from);
        insist(&target[0], "SET own stays");
        three.ok("SELECT 3");
        three.ok("MSET k old goes old");
        let tool = Following::start(&target[0], &address(&source), &["--from-db", "3", "--replace"]);
        zero.ok("SET own of-database-0");
        zero.ok("FLUSHDB");
        three.ok("SET mark 1");
        wait_for("the mark", || value("mark"));
        zero.ok("SET k new");
        zero.ok("SWAPDB 0 3");
        tool.ends_well();
        assert_eq!(
            ["own", "k", "goes", "mark"].map(value),
            [Some("stays".into()), Some("new".into()), None, None]
        );

        let tool = Following::start(&target[0], &address(&source), &["--from-db", "3", "--replace"]);
        three.ok("FLUSHDB");
        let (is_ok, told) = tool.end();
        assert!(!is_ok && told.contains("were deleted at once"), "{told}");
        assert_eq!(value("k").as_deref(), Some("new"));
    }
}

#[test]
fn expiry_comes_or_the_import_fails() {
    let (source, target) = (single(shoal_binary()), shard(1));
    let mut client = source.client();
    client.ok("SET session v PXAT 4000000000123");
    client.ok("HSET hash f v g v");
    client.ok("HPEXPIREAT hash 4000000000456 FIELDS 1 f");
    client.ok("ACL SETUSER mover on >secret ~* +info +ping +scan +dump +client|tracking");
    let from = format!("redis://mover:secret@{}", address(&source));
    let (is_ok, told) = import(&target[0], &from, &[]);
    assert!(!is_ok && told.contains("Allow the user PEXPIRETIME or PTTL"), "{told}");
    assert_eq!(target[0].client().ok("DBSIZE"), Value::Int(0));

    client.ok("ACL SETUSER mover +pexpiretime");
    let tool = Following::start(&target[0], &from, &[]);
    for line in ["PEXPIRETIME session", "HPEXPIRETIME hash FIELDS 2 f g"] {
        assert_eq!(insist(&target[0], line), client.ok(line));
    }
    client.ok("ACL SETUSER mover -pexpiretime");
    client.ok("SET later v EX 9999");
    let (is_ok, told) = tool.end();
    assert!(!is_ok && told.contains("refuses later: NOPERM"), "{told}");
}

#[test]
fn keys_that_expire_meanwhile_are_no_difference() {
    let (source, target) = (single(shoal_binary()), shard(1));
    let mut client = source.client();
    // The source keeps counting them, and tells of none.
    client.ok("DEBUG SET-ACTIVE-EXPIRE 0");
    client.ok("SET stays v");
    client.ok("SET before v PX 1");
    let tool = Following::start(&target[0], &address(&source), &[]);
    client.ok("SET key v PX 300");
    client.ok("HSETEX hash PX 300 FIELDS 1 f v");
    client.ok("SET mark 1");
    wait_for("the mark", || insist(&target[0], "GET mark").as_int());
    wait_for("their end", || (target[0].client().ok("DBSIZE") == Value::Int(2)).then_some(()));
    tool.ends_well();
}

const SEARCH: [&str; 7] = [
    "ft.create bikes SKIPINITIALSCAN PREFIX 1 bike: STOPWORDS 1 und SCHEMA model AS m TEXT WEIGHT 2 NOSTEM SORTABLE kind TAG SEPARATOR ;",
    "ft.alter bikes SCHEMA ADD v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 8",
    "FT.CREATE brief TEMPORARY 9999 SCHEMA n NUMERIC",
    "FT.SYNUPDATE bikes g cycle velo",
    "FT.ALIASADD shop bikes",
    "FT.DICTADD words one two",
    "HSET bike:1 model cycle",
];

#[test]
fn indexes_come_as_they_are_at_the_end_or_are_named() {
    let (source, target) = (single(shoal_binary()), shard(1));
    let mut client = source.client();
    SEARCH.iter().for_each(|line| drop(client.ok(line)));
    client.ok("FT.CREATE dropped SCHEMA t TEXT");
    let tool = Following::start(&target[0], &address(&source), &[]);
    for line in ["FT.DROPINDEX dropped", "FT.DICTDEL words one", "FT.SYNUPDATE bikes g rad"] {
        client.ok(line);
    }
    let told = tool.ends_well();
    assert!(told.contains("no TEMPORARY indexes") && told.ends_with("Left out: index brief.\n"), "{told}");
    let calls = target[0].client().text("INFO commandstats");
    assert!(
        calls.contains("ft.dropindex:calls=1,"),
        "an index that has only grown is not made again: {calls}"
    );
    client.ok("FT.DROPINDEX brief");
    for line in ["FT._LIST", "FT.SEARCH shop rad", "FT.DICTDUMP words"] {
        assert_eq!(insist(&target[0], line), client.ok(line), "{line}");
    }
}

#[test]
fn without_a_snapshot_indexes_come_by_ft_info() {
    let (source, target) = (single(shoal_binary()), shard(1));
    let mut client = source.client();
    SEARCH.iter().for_each(|line| drop(client.ok(line)));
    client.ok("ACL SETUSER mover on >secret ~* +@all -psync -function");
    let (is_ok, told) = import(&target[0], &format!("redis://mover:secret@{}", address(&source)), &[]);
    let left_out = "Left out: any aliases, dictionaries, and options PHONETIC and TEMPORARY; functions.\n";
    assert!(is_ok && told.ends_with(left_out), "{told}");
    assert_eq!(insist(&target[0], "FT.SEARCH bikes velo"), client.ok("FT.SEARCH bikes velo"));
    // Name, options, definition and fields.
    let defined = |info: Value| info.as_list().expect("a list")[..8].to_vec();
    assert_eq!(defined(insist(&target[0], "FT.INFO bikes")), defined(client.ok("FT.INFO bikes")));
}

#[test]
fn a_key_that_the_cluster_has_evicted_or_lost_is_an_error() {
    let (source, target) = (single(shoal_binary()), shard(1));
    source.client().ok("DEBUG POPULATE 300 key 10000");
    // A key of its own makes up for the one that is lost.
    insist(&target[0], "SET own v");
    let tool = Following::start(&target[0], &address(&source), &["--replace"]);
    insist(&target[0], "DEL key:7");
    let (is_ok, told) = tool.end();
    assert!(!is_ok && told.contains("1 keys that were copied are missing in the cluster"), "{told}");

    insist(&target[0], "FLUSHALL");
    let used: u64 = target[0].client().info("used_memory").parse().expect("a number");
    source.client().ok("DEBUG POPULATE 1000 more 10000");
    target[0].client().ok(&format!("CONFIG SET maxmemory-policy allkeys-lru maxmemory {}", used + 3_000_000));
    let (is_ok, told) = import(&target[0], &address(&source), &[]);
    assert!(!is_ok && told.contains("It has evicted"), "{told}");
}

#[test]
fn a_write_that_the_source_has_not_named_is_an_error() {
    let (source, target) = (single(shoal_binary()), shard(1));
    let mut client = source.client();
    // Of the last slot, so that the scan is over when it is copied.
    client.ok(&format!("SET {{{}}} v", String::from_utf8_lossy(&Slot::all().last().expect("a slot").tag())));
    // A user who may not ask for messages gets a warning.
    client.ok("ACL SETUSER mover on >secret ~* +@all -client");
    let from = format!("redis://mover:secret@{}", address(&source));
    let (is_ok, told) = import(&target[0], &from, &[]);
    assert!(is_ok && told.contains("does not say which keys change"), "{told}");

    // The key is written while the cluster holds the copy up.
    target[0].client().ok("CLIENT PAUSE 30000 WRITE");
    let (is_ok, told) = std::thread::scope(|scope| {
        let tool = scope.spawn(|| import(&target[0], &from, &["--replace"]));
        wait_for("the copy", || (target[0].client().info("blocked_clients") == "1").then_some(()));
        client.ok("SET unnamed v");
        target[0].client().ok("CLIENT UNPAUSE");
        tool.join().expect("it runs")
    });
    assert!(!is_ok && told.contains("1 keys of the source were not copied, such as unnamed"), "{told}");
}

#[test]
fn what_a_failover_in_the_cluster_loses_is_copied_again() {
    let (source, mut target) = (single(shoal_binary()), shard(3));
    let mut client = source.client();
    fill(&mut client, 0..100, "old");
    let tool = Following::start(&target[0], &address(&source), &[]);
    client.ok("DEL key:0");
    fill(&mut client, 50..150, "new");
    wait_for("the writes", || (digest(&target[0].server) == digest(&source)).then_some(()));
    // The replicas end up as if they had missed these writes.
    for line in ["SET key:0 old", "SET key:50 old", "DEL key:149"] {
        insist(&target[0], line);
    }
    let is_equal = |node: &Node| digest(&node.server) == digest(&target[0].server);
    wait_for("the replicas", || target.iter().all(is_equal).then_some(()));
    target.remove(0).server.kill();
    assert!(tool.ends_well().contains("[OK] 149 keys copied"));
    assert_eq!(digest(&serving(&target).server), digest(&source));
}
