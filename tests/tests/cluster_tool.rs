//! `shoal-cli cluster` with real nodes: rebalance, call, import, watch, and dry runs of everything that changes something.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tests::cli::{self, text};
use tests::cluster_node::ClusterNode as Node;
use tests::server::{redis_binary, shoal_binary};
use tests::{Client, Server, Value, wait_for};

fn cluster(words: &[&str]) -> Command {
    cli::cluster(&[], words)
}

fn succeeds(words: &[&str]) -> String {
    cli::succeeds(cluster(words))
}

fn fails(words: &[&str], code: i32) -> String {
    let ended = cluster(words).output().expect("it runs");
    assert_eq!(ended.status.code(), Some(code), "{words:?}: {}", text(&ended));
    text(&ended)
}

fn formed(count: usize, replicas: usize) -> Vec<Node> {
    // The tool refuses to work with a node that is suspected, and a busy machine can hold one up for seconds.
    let args = ["--cluster-node-timeout", "15000"];
    tests::Cluster::new().shards(count / (replicas + 1)).replicas(replicas).args(&args).create()
}

/// Runs a command at the node that has its key.
fn at_owner(nodes: &[Node], line: &str) {
    let is_taken = nodes.iter().any(|node| !node.client().call(line).is_error());
    assert!(is_taken, "{line}");
}

/// What all keys and their values come to. Whoever has keys adds the number of the database, so they must be an odd number.
fn digest(clients: impl IntoIterator<Item = Client>) -> Vec<u8> {
    let each = clients.into_iter().map(|mut client| client.text("DEBUG DIGEST").into_bytes());
    let number = |hex: &u8| (*hex as char).to_digit(16).expect("a digit") as u8;
    each.map(|hex| hex.iter().map(number).collect::<Vec<u8>>())
        .reduce(|all, one| all.iter().zip(one).map(|(a, b)| a ^ b).collect())
        .expect("there are servers")
}

/// Who has which slots, as this node says.
fn slots(node: &Node) -> Vec<(String, usize)> {
    let lines = node.client().text("CLUSTER NODES");
    let slots = |line: &str| {
        let ranges = line.split(' ').skip(8).map(|range| {
            let ends: Vec<usize> = range.split('-').map(|end| end.parse().expect("a slot")).collect();
            ends[ends.len() - 1] - ends[0] + 1
        });
        ranges.sum()
    };
    let mut all: Vec<(String, usize)> =
        lines.lines().map(|line| (line[..line.find(' ').expect("an id")].to_string(), slots(line))).collect();
    all.sort();
    all
}

#[test]
fn a_new_primary_gets_its_share_and_gives_it_back() {
    let mut nodes = formed(3, 0);
    for i in 0..300 {
        at_owner(&nodes, &format!("SET key:{i} {i}"));
    }
    for line in [
        "BF.ADD KEY a",
        "CF.ADD KEY a",
        "CMS.INITBYDIM KEY 50 2",
        "TOPK.RESERVE KEY 3",
        "TDIGEST.CREATE KEY",
        "BF.RESERVE KEY:large 0.01 2000000",
    ] {
        (0..20).for_each(|i| at_owner(&nodes, &line.replace("KEY", &format!("{}:{i}", &line[..3]))));
    }
    let before = digest(nodes.iter().map(|n| n.server.client()));
    nodes.push(Node::start(""));
    let (at, new) = (nodes[0].address(), nodes[3].address());
    succeeds(&["add-node", &new, &at]);
    assert!(succeeds(&["rebalance", &at, "--yes"]).contains("Nothing to move"), "an empty primary stays so");
    let told = succeeds(&["rebalance", &at, "--yes", "--use-empty-primaries"]);
    assert!(told.contains("[OK] 4096 slots moved"), "{told}");
    wait_for("the shares", || slots(&nodes[3]).iter().all(|(_, count)| *count == 4096).then_some(()));
    let weight = format!("{}=0", nodes[3].id);
    succeeds(&["rebalance", &at, "--yes", "--by", "memory", "--weight", &weight]);
    wait_for("an empty primary", || slots(&nodes[0]).contains(&(nodes[3].id.clone(), 0)).then_some(()));
    wait_for("its keys to go", || (nodes[3].client().ok("DBSIZE") == Value::Int(0)).then_some(()));
    // Slots may have moved between the others as well, which delete their keys a little later.
    wait_for("the same data", || {
        (digest(nodes[..3].iter().map(|n| n.server.client())) == before).then_some(())
    });
}

#[test]
fn a_dry_run_changes_nothing() {
    let (nodes, new, source) = (formed(6, 1), Node::start(""), Server::start(&["--workers", "1"]));
    source.client().ok("SET k v");
    source.client().ok("SAVE");
    let (at, replica, file) = (nodes[0].address(), nodes[3].address(), source.dir.join("dump.rdb"));
    let (new, from) = (new.address(), format!("127.0.0.1:{}", source.port));
    let (to, folder) = (&nodes[1].id, source.dir.join("backup"));
    let text = |path: &Path| path.to_str().expect("a path of ASCII").to_string();
    let state = || {
        let lives = nodes.iter().map(|node| {
            let mut client = node.client();
            (client.info("run_id"), client.info("role"), format!("{:?}", client.ok("DBSIZE")))
        });
        (lives.collect::<Vec<_>>(), slots(&nodes[2]))
    };
    let before = state();
    for (line, does) in [
        (format!("reshard {at} --to {to} --slots 10"), "move-slots"),
        (format!("rebalance {at} --weight {to}=3"), "move-slots"),
        (format!("failover {replica}"), "make-primary"),
        (format!("restart {at}"), "restart"),
        (format!("add-node {new} {at}"), "join"),
        (format!("del-node {at} {}", nodes[3].id), "remove"),
        (format!("restore {} {at}", text(&file)), "restore"),
        (format!("import {at} --from {from}"), "copy-keys"),
        (format!("backup {} {at}", text(&folder)), "save"),
        (format!("fix {at}"), "nothing to fix"),
    ] {
        let words: Vec<&str> = line.split(' ').collect();
        let told = succeeds(&[&words[..], &["--dry-run"]].concat());
        assert!(told.contains(does), "{line}: {told}");
        assert_eq!(succeeds(&[&["plan"], &words[..]].concat()), told);
    }
    assert!(succeeds(&["plan", "call", &at, "FLUSHALL"]).contains("FLUSHALL"));
    assert!(state() == before && !folder.exists());
}

#[test]
fn a_dead_node_is_named_and_the_others_answer() {
    let mut nodes = formed(3, 0);
    let at = nodes[0].address();
    let told = succeeds(&["call", &at, "CONFIG", "SET", "slowlog-max-len", "77"]);
    assert_eq!(told.matches(": OK").count(), 3, "{told}");
    nodes[2].server.kill();
    let dead = nodes[2].address();
    let told = fails(&["call", &at, "PING"], 1);
    assert!(
        told.matches(": PONG").count() == 2 && told.contains(&format!("1 of 3 nodes failed: {dead}")),
        "{told}"
    );
    let picture = succeeds(&["watch", &at, "--once"]);
    assert!(picture.lines().any(|line| line.starts_with(&dead) && line.contains("silent")), "{picture}");
    let document = succeeds(&["watch", &at, "--json"]);
    assert!(document.starts_with('{') && document.trim_end().ends_with('}'), "{document}");
}

#[test]
fn check_and_watch_name_a_primary_that_refuses_commands() {
    let mut nodes = tests::Cluster::new().witnesses(2).start();
    let at = nodes[0].address();
    let says = |words: &[&str], wanted: &str| {
        let told = || text(&cluster(words).output().expect("it runs"));
        tests::eventually_or(wanted, || told().contains(wanted), told);
    };
    let watch = ["watch", &at, "--once"];
    for (change, wanted) in [
        ("CONFIG SET maxmemory 1", "refuses writes: maxmemory is reached"),
        ("CLIENT PAUSE 600000 WRITE", "refuses writes: CLIENT PAUSE"),
        ("CONFIG SET min-replicas-to-write 1", "refuses writes: too few replicas"),
        ("ACL SETUSER default -observe", "was not checked"),
    ] {
        nodes[0].insist(change);
        // CLUSTER EXPLAIN needs no +observe at the node that is asked.
        says(&["check", &nodes[1].address()], &format!("{at} {wanted}"));
        says(&watch, &format!("{at} {wanted}"));
        for tool in ["check", "explain"].into_iter().filter(|_| wanted.starts_with("refuses")) {
            assert_eq!(
                cluster(&[tool, &at]).output().unwrap().status.code(),
                Some(1),
                "{tool} after {change}"
            );
        }
    }
    nodes[0].client().ok("ACL SETUSER default +observe");
    says(&watch, " 16384 of 16384 slots served");
    nodes[1..].iter_mut().for_each(|node| node.server.kill());
    says(&watch, &format!("{at} serves no keys"));
    says(&watch, " 0 of 16384 slots served");
}

#[test]
fn watch_shows_a_node_of_redis() {
    let Some(redis) = Server::redis(&["--cluster-enabled", "yes"]) else { return };
    redis.client().ok("CLUSTER ADDSLOTSRANGE 0 16383");
    let told = || succeeds(&["watch", &format!("127.0.0.1:{}", redis.port), "--once"]);
    tests::eventually_or("it answers", || told().contains("nodes, 16384 of 16384 slots served"), told);
    assert!(!told().contains("was not checked"));
}

/// All keys with their values and when they expire. Redis has another DEBUG DIGEST.
fn contents(clients: impl IntoIterator<Item = Client>) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    for mut client in clients {
        let keys = client.ok("KEYS *");
        for key in keys.as_list().expect("a list").iter().filter_map(Value::as_text) {
            let read = match client.text(&format!("TYPE {key}")).as_str() {
                "string" => "GET KEY",
                "list" => "LRANGE KEY 0 -1",
                "hash" => "HGETALL KEY",
                "set" => "SMEMBERS KEY",
                "zset" => "ZRANGE KEY 0 -1 WITHSCORES",
                _ => "XRANGE KEY - +",
            };
            let (value, time) =
                (client.ok(&read.replace("KEY", key)), client.ok(&format!("PEXPIRETIME {key}")));
            all.insert(key.to_string(), format!("{value:?} {time:?}"));
        }
    }
    all
}

/// Some keys of each type, the strings with a time to expire.
fn fill(client: &mut Client) {
    const COMMANDS: [&str; 6] = [
        "SET KEY value PXAT 4000000000123",
        "RPUSH KEY a b",
        "HSET KEY f v",
        "ZADD KEY 1 m",
        "SADD KEY a",
        "XADD KEY 1-1 f v",
    ];
    for number in 0..3000 {
        client.ok(&COMMANDS[number % COMMANDS.len()].replace("KEY", &format!("key:{number}")));
    }
    client.try_call(&["FUNCTION", "LOAD", LIBRARY]).expect("it answers");
}

const LIBRARY: &str = "#!lua name=lib\nredis.register_function('f', function() return 'here' end)";

/// Imports from this server while it is written to, and switches over.
fn follow(binary: &Path) {
    let source = Server::start_binary(binary, &["--save", "", "--requirepass", ""]);
    fill(&mut source.client());
    source.client().ok("CONFIG SET requirepass secret");
    let nodes = formed(3, 0);
    let is_over = Arc::new(AtomicBool::new(false));
    let writer = std::thread::spawn({
        let (mut client, is_over) = (source.client(), is_over.clone());
        move || {
            client.ok("AUTH secret");
            let mut count = 0;
            while !is_over.load(Ordering::Relaxed) {
                count += 1;
                client.ok(&format!("INCR counter:{}", count % 100));
                client.ok(&format!("DEL key:{}", count % 1000));
                client.ok(&format!("SET new:{} {count} EX 9999999", count % 500));
            }
        }
    });
    let (at, from) = (nodes[0].address(), format!("127.0.0.1:{}", source.port));
    let mut tool = cluster(&["import", &at, "--from", &from, "--follow"]);
    let mut tool = tool
        .env("REDISCLI_FROM_AUTH", "secret")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it runs");
    let mut lines = BufReader::new(tool.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    let is_ready = lines.any(|line| line.contains("press Ctrl-C"));
    is_over.store(true, Ordering::Relaxed);
    writer.join().expect("the source takes its writes");
    if is_ready {
        // SAFETY: kill has no preconditions; the child was not waited for, so the id is its own.
        assert_eq!(unsafe { libc::kill(tool.id() as libc::pid_t, libc::SIGINT) }, 0);
    }
    let last: Vec<String> = lines.collect();
    let ended = tool.wait_with_output().expect("it ends");
    assert!(is_ready && ended.status.success(), "{last:?} {}", text(&ended));
    let mut client = source.client();
    client.ok("AUTH secret");
    let (wanted, found) = (contents([client]), contents(nodes.iter().map(Node::client)));
    let wrong = wanted.iter().find(|(key, value)| found.get(*key) != Some(*value));
    assert!(wrong.is_none() && wanted.len() == found.len(), "{wrong:?} {} {last:?}", found.len());
    assert_eq!(nodes[1].client().text("FCALL f 0"), "here");
}

#[test]
fn no_write_is_lost_while_clients_go_on() {
    follow(shoal_binary());
}

#[test]
fn no_write_is_lost_while_clients_of_redis_go_on() {
    match redis_binary() {
        Some(redis) => follow(redis),
        None => println!("redis-server is not installed"),
    }
}

#[test]
fn a_cluster_comes_into_another_one() {
    let (three, one) = (formed(3, 0), formed(1, 0));
    for i in 0..600 {
        at_owner(&three, &format!("SET key:{i} {i}"));
    }
    let (from, at) = (three[1].address(), one[0].address());
    let told = succeeds(&["import", &at, "--from", &from]);
    assert!(told.contains("[OK] 600 keys copied"), "{told}");
    assert_eq!(digest([one[0].server.client()]), digest(three.iter().map(|n| n.server.client())));
    assert!(fails(&["import", &at, "--from", &from], 1).contains("not empty"));
    at_owner(&three, "SET key:1 newer");
    succeeds(&["import", &at, "--from", &from, "--replace"]);
    assert_eq!(one[0].client().text("GET key:1"), "newer");
    assert!(fails(&["import", &from, "--from", &three[0].address()], 2).contains("belongs to the cluster"));
}

#[test]
fn what_cannot_be_imported_changes_nothing_and_says_why() {
    let nodes = formed(1, 0);
    let at = nodes[0].address();
    let mut source = Server::start(&["--workers", "1"]);
    let mut client = source.client();
    client.ok("SET k v");
    client.ok("SELECT 3");
    client.ok("SET other v");
    let from = format!("127.0.0.1:{}", source.port);
    let told = fails(&["import", &at, "--from", &from], 1);
    assert!(told.contains("--from-db") && told.contains("db3"), "{told}");
    assert!(fails(&["import", &at, "--from", "/nowhere"], 2).contains("no such file"));
    assert_eq!(nodes[0].client().ok("DBSIZE"), Value::Int(0));
    succeeds(&["import", &at, "--from", &from, "--from-db", "3"]);
    assert_eq!(nodes[0].client().text("GET other"), "v");
    assert_eq!(nodes[0].client().ok("DBSIZE"), Value::Int(1));

    // What is left of a backup that was broken off.
    let folder = source.dir.join("half");
    std::fs::create_dir(&folder).expect("the folder is ours");
    client.ok("SAVE");
    std::fs::copy(source.dir.join("dump.rdb"), folder.join("a.rdb")).expect("it was saved");
    std::fs::write(folder.join("b.rdb.part"), "REDIS").expect("the folder is ours");
    let told = fails(&["restore", folder.to_str().expect("a path of ASCII"), &at, "--replace"], 1);
    assert!(told.contains("Make the backup again"), "{told}");

    // The next backup removes it.
    std::fs::remove_file(folder.join("a.rdb")).expect("it is ours");
    succeeds(&["backup", folder.to_str().expect("a path of ASCII"), &at]);
    assert_eq!(std::fs::read_dir(&folder).expect("a folder").count(), 2, "the snapshot and its list");

    source.kill();
    assert!(fails(&["import", &at, "--from", &from, "--replace"], 3).contains(&from));
    assert_eq!(nodes[0].client().ok("DBSIZE"), Value::Int(1));
}

#[test]
fn a_spare_gets_no_slots() {
    let (nodes, spare) = (formed(1, 0), Node::start_with("", &["--spare", "yes"]));
    assert!(succeeds(&["add-node", &spare.address(), &nodes[0].address()]).contains("has joined as a spare"));
    let said = succeeds(&["rebalance", &nodes[0].address(), "--use-empty-primaries", "--yes"]);
    assert!(said.contains("is a spare") && said.contains("Nothing to move"), "{said}");
}

#[test]
fn nodes_of_one_image_are_named() {
    let (mut first, mut copy) = (Node::start(""), Node::start(""));
    first.server.kill();
    copy.server.kill();
    copy.server.files().iter().for_each(|name| std::fs::remove_file(copy.server.dir.join(name)).unwrap());
    for name in first.server.files() {
        std::fs::copy(first.server.dir.join(&name), copy.server.dir.join(&name)).unwrap();
    }
    first.start_again();
    copy.start_again();
    let (first, copy) = (first.address(), copy.address());
    assert!(fails(&["create", &first, &copy, "--yes"], 1).contains("have the same id"));
    assert!(fails(&["add-node", &copy, &first], 1).contains("have the same id"));
}

/// What `reshard` and `check` say when nodes and the tool log in as a user for replication, whose password is `pw`.
fn said_with_masterauth(password: &str) -> String {
    let nodes = formed(2, 0);
    nodes[1].client().ok("ACL SETUSER repl on >pw +psync +replconf +ping");
    nodes[0].client().ok(&format!("CONFIG SET masteruser repl masterauth {password}"));
    let check = cli::cluster(&["--user", "repl", "-a", password], &["check", &nodes[1].address()]).output();
    fails(&["reshard", &nodes[0].address(), "--to", &nodes[1].id, "--slots", "1", "--yes"], 1)
        + &text(&check.unwrap())
}

#[test]
fn a_missing_login_or_right_is_named() {
    // Each waits for all attempts of its migration.
    let wrong = std::thread::spawn(|| said_with_masterauth("wrong"));
    let (limited, wrong) = (said_with_masterauth("pw"), wrong.join().unwrap());
    assert!(wrong.contains("set masterauth at all nodes"), "{wrong}");
    assert!(limited.contains("masteruser, who needs +@all"), "{limited}");
    assert!(limited.contains("the user needs +cluster|nodes"), "{limited}");
}

#[test]
fn restart_finds_nodes_that_come_back_at_other_ports() {
    let mut nodes = formed(3, 2);
    let restart = cluster(&["restart", &nodes[0].address(), "--yes", "--timeout", "30"]);
    let tool = std::thread::spawn(move || cli::succeeds(restart));
    let mut left: Vec<&mut Node> = nodes.iter_mut().collect();
    while !left.is_empty() {
        let ended = wait_for("a node to end", || {
            left.iter().position(|node| Client::connect(node.server.port).is_err())
        });
        let node = left.remove(ended);
        node.server.wait();
        node.server.port = tests::server::free_port();
        node.start_again();
    }
    let said = tool.join().unwrap();
    assert!(
        nodes.iter().all(|node| said.contains(&format!("has restarted at {}", node.address()))),
        "{said}"
    );
    assert_eq!(nodes[0].client().info("role"), "master");
}

#[test]
fn import_asks_nodes_that_are_listed_by_address_for_their_name() {
    let (target, port) = (formed(1, 0), tests::server::free_port().to_string());
    let made = rcgen::generate_simple_self_signed(["localhost".to_string()]).unwrap();
    let [certificate, key] =
        [("crt", made.cert.pem()), ("key", made.signing_key.serialize_pem())].map(|(name, pem)| {
            let path = target[0].server.dir.join(name);
            std::fs::write(&path, pem).unwrap();
            path.display().to_string()
        });
    let files = ["--tls-cert-file", &certificate, "--tls-key-file", &key];
    let args = [
        &files[..],
        &["--tls-port", &port, "--tls-auth-clients", "no", "--cluster-announce-ip", "127.0.0.1"],
    ]
    .concat();
    let source = tests::Cluster::new().args(&args).start();
    source[0].insist("SET k v");
    let import = |host: &str, more: &[&str]| {
        let mut import = cluster(&[
            "import",
            &target[0].address(),
            "--replace",
            "--from",
            &format!("rediss://{host}:{port}"),
        ]);
        text(&import.args(more).env("SSL_CERT_FILE", &certificate).output().unwrap())
    };
    assert!(import("127.0.0.1", &[]).contains("certificate"));
    for said in [import("localhost", &[]), import("127.0.0.1", &["--from-sni", "localhost"])] {
        assert!(said.contains("1 keys copied"), "{said}");
    }
}

#[test]
fn links_of_the_bus_come_from_bind_source_addr() {
    let nodes = formed(1, 0);
    let other =
        Node::start_with("", &["--bind", "127.0.0.1", "127.0.0.2", "--bind-source-addr", "127.0.0.2"]);
    other.meet(&nodes[0]);
    let listed = format!("{} 127.0.0.2:", other.id);
    tests::eventually("it is known by that address", || {
        nodes[0].client().text("CLUSTER NODES").contains(&listed)
    });
}
