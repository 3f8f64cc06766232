//! No client gets another's rights or a password, and the server survives what the host refuses.

use crate::router::Cluster;
use tests::{Client, Server, Value, wait_for};

/// Their slots belong to the first node, which has the router, and to the other two.
const HERE: &str = "b";
const THERE: &str = "c";

fn error(reply: Value) -> String {
    match reply {
        Value::Error(text) => text,
        other => panic!("no error: {other:?}"),
    }
}

/// A client of a new user, with other rules at the router's node than at the others. `None`: they do not know it.
fn user(cluster: &Cluster, name: &str, here: &str, there: Option<&str>) -> Client {
    for (node, rules) in cluster.nodes.iter().zip([Some(here), there, there]) {
        rules.iter().for_each(|rules| _ = node.client().ok(&format!("ACL SETUSER {name} on >pw {rules}")));
    }
    let mut client = cluster.client();
    client.ok(&format!("AUTH {name} pw"));
    client
}

#[test]
fn a_transaction_changes_no_shared_link() {
    let cluster = Cluster::start();
    let mut client = cluster.client();
    for line in
        ["AUTH default any", "SELECT 1", "HELLO 3", "SUBSCRIBE x", "CLIENT REPLY OFF", "CONFIG GET port"]
    {
        for queued in ["MULTI", &format!("SET {THERE} 1")] {
            client.ok(queued);
        }
        client.call(line);
        assert!(error(client.call("EXEC")).starts_with("EXECABORT"), "{line}");
        assert_eq!(client.call(&format!("GET {THERE}")), Value::Null, "{line}");
    }
    for line in ["MULTI", &format!("SET {THERE} 1"), "PING", "PUBLISH news x"] {
        client.ok(line);
    }
    assert_eq!(client.ok("EXEC").as_list().map(<[_]>::len), Some(3));
    for line in [&format!("WATCH {THERE}"), "SELECT 1", "MULTI", &format!("SET {THERE} 2")] {
        client.call(line);
    }
    let is_refused = client.call("EXEC").is_error();
    assert_eq!(cluster.client().text(&format!("GET {THERE}")) == "1", is_refused);
}

#[test]
fn a_refusal_by_any_node_has_changed_nothing() {
    let cluster = Cluster::start();
    let mut admin = cluster.client();
    admin.ok("FT.CREATE i SCHEMA t TEXT");
    admin.ok(&format!("MSET {HERE} old {THERE} old"));
    (0..9).for_each(|n| _ = admin.ok(&format!("HSET doc{n} t text")));
    let (all, reads) = ("~* +@all", "%R~* +@all -flushall");
    let rights = [(reads, Some(all)), (all, Some(reads)), (all, None), (all, Some("off ~* +@all"))];
    for (number, (here, there)) in rights.into_iter().enumerate() {
        let mut client = user(&cluster, &format!("u{number}"), here, there);
        let lines = [
            format!("MSET {HERE} new {THERE} new"),
            format!("DEL {HERE} {THERE}"),
            format!("SET {THERE} new"),
        ];
        for line in lines.iter().map(String::as_str).chain(["FLUSHALL", "FT.DROPINDEX i DD"]) {
            let text = error(client.call(line));
            assert!(text.starts_with("NOPERM"), "{here} and {there:?}: {line}: {text}");
        }
        assert_eq!(admin.ok("DBSIZE").as_int(), Some(11), "{here} and {there:?}");
        assert_eq!([HERE, THERE].map(|key| admin.text(&format!("GET {key}"))), ["old"; 2]);
    }
    for (name, there) in [("partly", "%R~* ~mine:* +@all"), ("blind", "%W~* +@all")] {
        let mut client = user(&cluster, name, all, Some(there));
        assert!(error(client.call("FT.DROPINDEX i DD")).starts_with("NOPERM"), "{there}");
        assert_eq!(admin.ok("DBSIZE").as_int(), Some(11), "{there}");
    }
    let mut equal = user(&cluster, "equal", "~b ~c +@all", Some("~b ~c +@all"));
    assert_eq!(equal.ok(&format!("DEL {HERE} {THERE}")).as_int(), Some(2));
}

#[test]
fn rights_at_the_first_node_hold_inside_scripts_and_transactions() {
    let cluster = Cluster::start();
    let script = format!("EVAL return(redis.call('incr',KEYS[1])) 1 {THERE}");
    let mut client = user(&cluster, "u", "~* +@all -@admin (~x +get)", Some("~* +@all"));
    assert_eq!(client.ok(&script).as_int(), Some(1));
    cluster.nodes[0].client().ok("ACL SETUSER u -incr");
    assert!(error(client.call(&script)).contains("no permissions"));
    let mut client = user(&cluster, "v", "~* +@all", Some("~* +@all -multi"));
    client.ok("MULTI");
    client.ok(&format!("INCR {THERE}"));
    assert!(error(client.call("EXEC")).starts_with("EXECABORT"));
    assert_eq!(client.text(&format!("GET {THERE}")), "1");
}

#[test]
fn the_router_keeps_little_for_a_client_that_reads_late() {
    const READS: usize = 200;
    let cluster = Cluster::start();
    let (mut client, mut here) = (cluster.client(), cluster.nodes[0].client());
    client.try_call(&["SET", THERE, &"x".repeat(1 << 20)]).expect("an answer");
    client
        .send_raw((format!("GET {THERE}\r\n").repeat(READS) + &format!("DEL {THERE}\r\n")).as_bytes())
        .expect("sent");
    let mut kept = || here.info("mem_clients_normal").parse::<usize>().expect("a number");
    wait_for("answers that wait", || (kept() > 32 << 20).then_some(()));
    for _ in 0..READS {
        assert!(kept() < 80 << 20);
        assert_eq!(client.receive().expect("an answer").as_bytes().map(<[u8]>::len), Some(1 << 20));
    }
    assert_eq!(client.receive().expect("an answer").as_int(), Some(1));
}

#[test]
fn a_password_stands_in_no_log_and_no_history() {
    let cluster = Cluster::start();
    let (mut client, mut monitor) = (cluster.nodes[0].client(), cluster.nodes[0].client());
    client.ok("CONFIG SET slowlog-log-slower-than 0");
    monitor.ok("MONITOR");
    for line in ["CONFIG SET mirror-user u mirror-auth hunter2", "AUTH u hunter2", "ACL SETUSER u >hunter2"] {
        client.call(line);
    }
    client.try_call(&["CONFIG", "SET", "mirror-user", "x\nforged"]).expect("an answer");
    client.ok("ECHO end");
    let mut shown = wait_for("the history", || {
        Some(format!("{:?}", texts(&client.ok("CLUSTER HISTORY"))))
            .filter(|history| history.contains("x_forged"))
    });
    shown += &format!("{:?}", texts(&client.ok("SLOWLOG GET -1")));
    while !shown.contains("\"ECHO\" \"end\"") {
        shown += monitor.receive().expect("a line").as_text().expect("text");
    }
    cluster.nodes.iter().for_each(|node| shown += &node.server.log());
    assert!(shown.contains("mirror-auth (redacted)") && !shown.contains("hunter2"), "{shown}");
}

fn texts(value: &Value) -> Vec<String> {
    match value.as_list() {
        Some(list) => list.iter().flat_map(texts).collect(),
        None => value.as_text().map(String::from).into_iter().collect(),
    }
}

#[test]
fn long_commands_need_no_free_descriptor() {
    let server = Server::start_with_open_files(400, 400, &["--workers", "2"]);
    let mut client = server.client();
    let refusal = error(client.call("CONFIG SET maxclients 1000"));
    assert!(
        refusal.ends_with("not able to handle the specified number of clients, try with 288"),
        "{refusal}"
    );
    let limit = libc::rlimit { rlim_cur: 8, rlim_max: 400 };
    let pid = client.info("process_id").parse().expect("a number");
    // SAFETY: the pointer is to a live rlimit, and the process is this test's server.
    assert_eq!(unsafe { libc::prlimit(pid, libc::RLIMIT_NOFILE, &limit, std::ptr::null_mut()) }, 0);
    client.ok("SET k v");
    assert_eq!(texts(&client.ok("KEYS *")), ["k"]);
    assert_eq!(client.ok("EVAL return(7) 0").as_int(), Some(7));
    assert_eq!(texts(&client.ok("SORT nothing BY weight:*")), [""; 0]);
    assert!(client.call("SAVE").is_error());
    assert!(!server.log().contains("refuses the thread"));
}

#[test]
fn a_file_size_limit_fails_the_save_and_nothing_else() {
    let server = Server::start(&["--rdbcompression", "no", "--stop-writes-on-bgsave-error", "no"]);
    let mut client = server.client();
    let limit = libc::rlimit { rlim_cur: 1 << 20, rlim_max: 1 << 20 };
    let pid = client.info("process_id").parse().expect("a number");
    // SAFETY: the pointer is to a live rlimit, and the process is this test's server.
    assert_eq!(unsafe { libc::prlimit(pid, libc::RLIMIT_FSIZE, &limit, std::ptr::null_mut()) }, 0);
    client.ok("SETRANGE k 3000000 x");
    assert!(client.call("SAVE").is_error());
    client.ok("DEL k");
    client.ok("SAVE");
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn a_pattern_that_takes_too_long_is_refused_or_ends_its_subscriber() {
    let server = Server::start(&["--notify-keyspace-events", "KA"]);
    let (mut client, mut slow, mut quick) = (server.client().patient(), server.client(), server.client());
    let (pattern, name) = (format!("*{}b", "a".repeat(100_000)), "a".repeat(200_000));
    slow.try_call(&["PSUBSCRIBE", &pattern]).expect("an answer");
    quick.ok("PSUBSCRIBE *a");
    assert!(error(client.try_call(&["PUBLISH", &name, "refused"]).expect("an answer")).contains("limit"));
    assert_eq!(client.ok("PUBLISH a short").as_int(), Some(1));
    assert_eq!(texts(&quick.receive().expect("a message"))[3], "short");
    // The write has happened, so its event cannot be refused.
    client.try_call(&["SET", &name, "1"]).expect("an answer");
    assert_eq!(texts(&quick.receive().expect("a message"))[3], "set");
    assert!(slow.receive().is_err());
    assert!(server.log().contains("its pattern takes too long"));
    quick.try_call(&["SUBSCRIBE", &name]).expect("an answer");
    assert!(error(client.try_call(&["PUBSUB", "CHANNELS", &pattern]).expect("an answer")).contains("limit"));
    let class = format!("*[{}]", "0".repeat(4 << 20));
    for head in [&["CONFIG", "GET"][..], &["COMMAND", "LIST", "FILTERBY", "PATTERN"]] {
        assert!(error(client.try_call(&[head, &[&class]].concat()).expect("an answer")).contains("limit"));
    }
}

#[test]
fn files_with_passwords_and_the_unix_socket_are_private() {
    use std::os::unix::fs::PermissionsExt;
    let mut server = Server::start(&[]);
    let [file, users, socket] = ["shoal.conf", "users.acl", "socket"].map(|name| server.dir.join(name));
    let mode = |path| std::fs::metadata(path).expect("it is there").permissions().mode() & 0o777;
    let text = format!("unixsocket {}\nunixsocketperm 700\naclfile {}\n", socket.display(), users.display());
    for (path, text) in [(&file, &text[..]), (&users, "")] {
        std::fs::write(path, text).expect("the folder is ours");
        std::fs::set_permissions(path, PermissionsExt::from_mode(0o644)).expect("it is ours");
    }
    server.kill();
    server.restart_with_file(&file, &[]);
    let mut client = server.client();
    for line in ["CONFIG SET masterauth hunter2", "CONFIG REWRITE", "ACL SETUSER u on >pw", "ACL SAVE"] {
        client.ok(line);
    }
    assert_eq!([&file, &users, &socket].map(mode), [0o600, 0o600, 0o700]);
}
