//! A server's files are its own, a replica copies its own primary, and it says what it does not take over.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use tests::cluster_node::ClusterNode;
use tests::{Client, Server, cli, eventually, wait_for};

const LOG: [&str; 6] = ["--appendonly", "yes", "--save", "", "--workers", "1"];
const PLAIN: [&str; 4] = ["--save", "", "--workers", "1"];
/// A snapshot without keys and without a checksum.
const EMPTY: &[u8] = b"REDIS0009\xff\0\0\0\0\0\0\0\0";

fn path_of(server: &Server) -> &str {
    server.dir.to_str().expect("a path of ASCII")
}

fn rewrite(server: &Server) -> String {
    let mut client = server.client();
    let before = client.info("aof_rewrites");
    client.ok("BGREWRITEAOF");
    wait_for("the rewrite", || (client.info("aof_rewrites") != before).then_some(()));
    client.info("aof_last_bgrewrite_status")
}

#[test]
fn an_append_only_file_has_one_server() {
    let (first, mut second) = (Server::start(&LOG), Server::start(&PLAIN));
    let beside = ["--dir", path_of(&first)];
    second.kill();
    let (status, log) = second.restart_to_fail(&[&LOG[..], &beside].concat());
    assert!(!status.success() && log.contains("is already used by another server"), "{log}");

    second.restart(&[&PLAIN[..], &beside].concat());
    let refused = format!("{:?}", second.client().call("CONFIG SET appendonly yes"));
    assert!(refused.contains("is already used by another server"), "{refused}");
    assert_eq!(rewrite(&second), "err");

    first.client().ok("CONFIG SET appendonly no");
    second.client().ok("CONFIG SET appendonly yes");
    assert!(first.client().call("CONFIG SET appendonly yes").is_error());
}

#[test]
fn servers_with_names_of_their_own_share_a_folder() {
    let first = Server::start(&LOG);
    let own = ["--dir", path_of(&first), "--appendfilename", "second.aof", "--dbfilename", "second.rdb"];
    let args = [&LOG[..], &own].concat();
    let mut second = Server::start(&args);
    // As if the first one were in the middle of writing them.
    let unfinished = ["temp-snapshot.rdb", "temp-sync.rdb", "appendonlydir/temp-rewriteaof.aof"];
    unfinished.iter().for_each(|name| std::fs::write(first.dir.join(name), "first").unwrap());

    first.client().ok("SET k v");
    let mut client = second.client();
    client.ok(&format!("REPLICAOF 127.0.0.1 {}", first.port));
    wait_for("the sync", || (client.info("master_link_status") == "up").then_some(()));
    wait_for("the log", || (client.info("aof_rewrite_in_progress") == "0").then_some(()));
    client.ok("SAVE");
    assert_eq!(rewrite(&second), "ok");
    for name in unfinished {
        assert_eq!(std::fs::read(first.dir.join(name)).ok().as_deref(), Some(&b"first"[..]), "{name}");
    }
    second.kill();
    second.restart(&args);
    assert_eq!(second.client().text("GET k"), "v");
}

/// Answers the greeting of a replica with what `answer` makes of each command. True: PSYNC has come. False: the link has ended.
fn greet(link: &mut TcpStream, answer: impl Fn(&str) -> String) -> bool {
    let (mut input, mut chunk) = (Vec::new(), [0; 4096]);
    loop {
        let Some((command, used)) = proto::resp::decode(&input).expect("a replica speaks RESP") else {
            let Ok(len @ 1..) = link.read(&mut chunk) else { return false };
            input.extend_from_slice(&chunk[..len]);
            continue;
        };
        input.drain(..used);
        let words: Vec<&str> = command.as_list().unwrap().iter().filter_map(|word| word.as_text()).collect();
        if words[0] == "PSYNC" {
            return true;
        }
        if link.write_all(format!("{}\r\n", answer(&words.join(" "))).as_bytes()).is_err() {
            return false;
        }
    }
}

#[test]
fn a_replica_of_a_cluster_asks_only_its_primary_for_a_sync() {
    const UNKNOWN: &str = "-ERR Unrecognized REPLCONF option: it";
    let mut nodes = [ClusterNode::start(""), ClusterNode::start("")];
    let [a, b] = [nodes[0].address(), nodes[1].address()];
    cli::succeeds(cli::cluster(&[], &["create", "--yes", "--replicas", "1", &a, &b]));
    nodes.sort_by_key(|node| node.client().info("role"));
    let [mut primary, replica] = nodes;
    wait_for("the link", || (replica.client().info("master_link_status") == "up").then_some(()));
    let ids = primary.client().text("REPLCONF shoal-identity ?");
    let (cluster, other) = (&ids[..40], "a".repeat(40));
    // One of two nodes is no majority, so the replica stays one.
    primary.server.kill();
    let listener = TcpListener::bind(primary.address()).expect("the port is free");

    let is_asked = |node: &str, identity: &str, id: &str| {
        greet(&mut listener.accept().unwrap().0, |command| match command {
            "CLUSTER MYID" if id.starts_with('-') => id.into(),
            "CLUSTER MYID" => format!("$40\r\n{id}"),
            _ if command.contains("shoal-node") => node.into(),
            _ if command.contains("shoal-identity") => identity.into(),
            _ => "+OK".into(),
        })
    };
    assert!(!is_asked(UNKNOWN, UNKNOWN, "-NOPERM"), "Redis");
    assert!(!is_asked("+OK", "+OK", &primary.id), "a server that agrees to everything");
    assert!(!is_asked("+OK", &format!("+{cluster} {other}"), &primary.id), "another node");
    assert!(!is_asked("+OK", &format!("+{other} {}", primary.id), &primary.id), "another cluster");
    assert!(!is_asked("+OK", UNKNOWN, &other), "another node of an older release");
    assert!(is_asked("+OK", UNKNOWN, &primary.id), "its primary, of an older release");
    assert!(is_asked("+OK", &format!("+{ids}"), &other), "its primary");
    let with_level = |command: &str| match command {
        "CLUSTER MYID" => format!("$40\r\n{}", primary.id),
        _ if command.contains("shoal-level") => ":1".into(),
        _ if command.contains("shoal-identity") => UNKNOWN.into(),
        _ => "+OK".into(),
    };
    assert!(!greet(&mut listener.accept().unwrap().0, with_level), "a server with a level shows both ids");
    assert!(replica.server.log().contains("has not shown that it is this node's primary"));
}

/// Makes `replica` follow the test, and sends it a snapshot.
fn send_snapshot(replica: &mut Client, snapshot: &[u8]) -> TcpStream {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    replica.ok(&format!("REPLICAOF 127.0.0.1 {}", listener.local_addr().unwrap().port()));
    accept_with_snapshot(&listener, snapshot)
}

/// Commands with semicolons between them, as a primary sends them.
fn encoded(lines: &str) -> Vec<u8> {
    let mut stream = Vec::new();
    for line in lines.split("; ") {
        proto::resp::encode_command(&line.split(' ').collect::<Vec<_>>(), &mut stream);
    }
    stream
}

fn accept_with_snapshot(listener: &TcpListener, snapshot: &[u8]) -> TcpStream {
    let (mut link, _) = listener.accept().expect("a replica");
    assert!(greet(&mut link, |_| "+OK".into()));
    let head = format!("+FULLRESYNC {} 0\r\n${}\r\n", "a".repeat(40), snapshot.len());
    link.write_all(&[head.as_bytes(), snapshot, b"\n"].concat()).expect("it reads");
    link
}

#[test]
fn a_replica_that_fails_a_write_acknowledges_no_more_and_syncs_anew() {
    for failing in ["INCR s", "TS.MADD s 1 1", "NO.ADD t 1 1", "MULTI; SET half 1; LPUSH s 1; EXEC"] {
        let replica = Server::start(&PLAIN);
        let (mut client, listener) = (replica.client(), TcpListener::bind("127.0.0.1:0").expect("a port"));
        client.ok(&format!("REPLICAOF 127.0.0.1 {}", listener.local_addr().unwrap().port()));
        let mut link = accept_with_snapshot(&listener, EMPTY);
        let before = encoded("SET s text");
        // A line break has followed the snapshot.
        let end = 1 + before.len();
        link.write_all(&before).expect("it reads");
        eventually("the first write", || client.call("EXISTS s").as_int() == Some(1));
        link.write_all(&encoded(&format!("{failing}; SET last 1; REPLCONF GETACK *"))).expect("it reads");
        let mut acks = Vec::new();
        // The replica may close the link with bytes unread.
        _ = link.read_to_end(&mut acks);
        let acks = String::from_utf8_lossy(&acks).into_owned();
        let mut offsets = acks.lines().filter_map(|line| line.parse::<usize>().ok());
        assert!(offsets.all(|offset| offset <= end), "{failing}: {acks}");
        assert_eq!(client.info("slave_repl_offset"), end.to_string());
        assert_ne!(client.info("master_replid"), "a".repeat(40));
        assert_eq!(client.info("unexpected_error_replies"), "1");

        let _link = accept_with_snapshot(&listener, EMPTY);
        eventually("the copy is whole", || client.info("master_link_status") == "up");
        assert_eq!(client.call("DBSIZE").as_int(), Some(0));
    }
}

#[test]
fn a_replica_that_may_skip_counts_what_it_drops() {
    let replica = Server::start(&[&PLAIN[..], &["--rdb-skip-unknown", "yes"]].concat());
    let mut client = replica.client();
    let mut link = send_snapshot(&mut client, EMPTY);
    let lines = "SET s text; NO.ADD t 1 1; INCR s; MULTI; LPUSH s 1; SET half 1; EXEC; \
                 MULTI; SET order paid; SELECT 1; NO.ADD t 1 1; EXEC; SET last 1";
    link.write_all(&encoded(lines)).expect("it reads");
    // The dropped transaction has selected this database.
    client.ok("SELECT 1");
    wait_for("the last write", || (client.call("EXISTS last").as_int() == Some(1)).then_some(()));
    assert_eq!(client.info("unexpected_error_replies"), "4");
    let log = replica.log();
    assert!(
        log.contains("What the whole transaction wrote is missing") && log.contains("'incr' failed"),
        "{log}"
    );
    client.ok("CONFIG RESETSTAT");
    assert_eq!(client.info("unexpected_error_replies"), "0");
}

/// RENAME fails, and a replica would count it as dropped. SUNION gives up, to run beside its worker.
#[test]
fn commands_that_meet_an_expired_key_have_changed_nothing() {
    let primary = Server::start(&PLAIN);
    let replica =
        Server::start(&[&PLAIN[..], &["--replicaof", &format!("127.0.0.1 {}", primary.port)]].concat());
    wait_for("the sync", || (replica.client().info("master_link_status") == "up").then_some(()));
    let mut client = primary.client();
    let members: String = (0..5000).map(|i| format!(" {i}")).collect();
    for line in [
        "DEBUG SET-ACTIVE-EXPIRE 0",
        &format!("SADD large{members}"),
        "SET a 1 PX 1",
        "SET b 1 PX 1",
        "SET c 1 PX 1",
    ] {
        client.ok(line);
    }
    wait_for("the expiry", || (client.ok("EXISTS c").as_int() == Some(0)).then_some(()));
    assert!(client.call("RENAME a d").is_error());
    assert_eq!(client.ok("SUNION b large").as_list().map(<[_]>::len), Some(5000));
    client.ok("SET last 1");
    assert_eq!(client.ok("WAIT 1 0").as_int(), Some(1));
    assert_eq!(replica.client().info("unexpected_error_replies"), "0");
}

#[test]
fn a_snapshot_for_replicas_has_a_checksum_whatever_files_have() {
    let primary = Server::start(&["--rdbchecksum", "no", "--save", "", "--workers", "1"]);
    primary.client().ok("DEBUG POPULATE 20000");
    let replica = Server::start(&["--replicaof", &format!("127.0.0.1 {}", primary.port), "--workers", "1"]);
    let mut client = replica.client();
    wait_for("the sync", || (client.info("master_link_status") == "up").then_some(()));
    assert_eq!(client.ok("DBSIZE").as_int(), Some(20000));
    // The replica keeps what it got, and has verified any checksum but 0.
    assert!(!std::fs::read(replica.dir.join("dump.rdb")).unwrap().ends_with(&[0; 8]));
}

#[test]
fn a_full_sync_fails_unless_the_snapshot_is_whole() {
    let broken: [(&[u8], &str); 4] = [
        (b"", "ends"),
        (b"REDIS0009\x00\x01k\x01v", "ends"),
        (b"REDIS0009\x00\x01k\x01v\x00\x01k\x01w\xff\0\0\0\0\0\0\0\0", "is there twice"),
        (b"REDIS0009\x00\x01k\x01v\xff12345678", "crc error"),
    ];
    for way in ["disabled", "on-empty-db", "swapdb"] {
        let replica = Server::start(&["--rdbchecksum", "no", "--repl-diskless-load", way, "--workers", "1"]);
        let mut client = replica.client();
        for (snapshot, reason) in broken {
            let before = replica.log().len();
            let _link = send_snapshot(&mut client, snapshot);
            let is_end =
                |line: &&str| line.contains("Failed trying to load") || line.contains("with success");
            let end = wait_for("the end", || replica.log()[before..].lines().find(is_end).map(String::from));
            assert!(end.to_lowercase().contains(reason), "{way}: {end}");
            wait_for("no keys", || (client.call("DBSIZE").as_int() == Some(0)).then_some(()));
        }
    }
}

/// With the key `new`, and search indexes in layout 99.
const NEWER_INDEXES: &[u8] =
    b"REDIS0017\xf7\x81\x7e\xdf\xe2\x9d\xd7\xb1\xd0\x63\x02\x02\x02\x01\x00\x00\x03new\x01v\xff\0\0\0\0\0\0\0\0";

#[test]
fn a_replica_keeps_its_data_if_it_cannot_load_the_snapshot() {
    let unloadable: [(&[u8], &str); 5] = [
        (b"REDIS0017\x21\x04bits\x01\x01b\xff\0\0\0\0\0\0\0\0", "the key 'bits' holds a roaring bitmap"),
        (b"REDIS0009\xfe\x20\x00\x01k\x01v\xff\0\0\0\0\0\0\0\0", "raise 'databases'"),
        (b"REDIS0010\xf5\x04#!js\xff\0\0\0\0\0\0\0\0", "a function library"),
        (b"REDIS0009\x00\x01k\x01v\xff12345678", "CRC error"),
        (NEWER_INDEXES, "version 99"),
    ];
    for way in ["disabled", "swapdb"] {
        let replica = Server::start(&["--repl-diskless-load", way, "--workers", "1"]);
        let mut client = replica.client();
        client.ok("SET old 1");
        for (snapshot, reason) in unloadable {
            let before = replica.log().len();
            let _link = send_snapshot(&mut client, snapshot);
            eventually(reason, || replica.log()[before..].contains(reason));
            eventually("the old data are served", || client.run("KEYS *") == "old");
        }
        client.ok("CONFIG SET rdb-skip-unknown yes");
        let _link = send_snapshot(&mut client, NEWER_INDEXES);
        eventually("the rest is loaded", || client.info("master_link_status") == "up");
        assert_eq!([client.run("KEYS *"), client.info("unexpected_error_replies")], ["new", "1"]);
    }
}

#[test]
fn a_replica_keeps_its_functions_if_a_shoal_has_more_databases() {
    let (primary, replica) = (Server::shoal(&["--databases", "64"]), Server::shoal(&[]));
    let mut writer = primary.client();
    writer.ok("SELECT 40");
    writer.ok("SET k v");
    let library = "#!lua name=kept\nredis.register_function{function_name='one', callback=function() return 1 end, flags={'no-writes'}}";
    replica.client().try_call(&["FUNCTION", "LOAD", library]).unwrap();
    replica.client().ok(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    eventually("the snapshot is refused", || replica.log().contains("raise 'databases'"));
    assert_eq!(replica.run("FCALL_RO one 0"), "1");
}

#[test]
fn a_file_whose_indexes_cannot_be_read_stops_the_start_unless_they_may_be_skipped() {
    let mut server = Server::stopped();
    std::fs::write(server.dir.join("dump.rdb"), NEWER_INDEXES).unwrap();
    let (_, log) = server.restart_to_fail(&[]);
    assert!(log.contains("version 99") && log.contains("'rdb-skip-unknown yes'"), "{log}");
    server.restart(&["--rdb-skip-unknown", "yes"]);
    assert_eq!([server.run("GET new"), server.info("unexpected_error_replies")], ["v", "1"]);
}
