//! What clients do to a server: leave while they wait, speak nonsense, send too much, read too little.

use std::io::{Read, Write};
use std::net::TcpStream;
use tests::server::free_port;
use tests::{Client, DEADLINE, Server, Value, wait_for};

fn raw(server: &Server) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", server.port)).expect("the server serves");
    stream.set_read_timeout(Some(DEADLINE)).expect("a socket has timeouts");
    stream
}

fn wait_for_blocked(client: &mut Client, count: &str) {
    wait_for("the number of waiting clients", || (client.info("blocked_clients") == count).then_some(()));
}

#[test]
fn a_waiting_client_that_left_takes_nothing() {
    let server = Server::start(&["--save", ""]);
    let mut client = server.client();
    let mut gone = server.client();
    gone.send(&["BLPOP", "list", "0"]).expect("it serves");
    wait_for_blocked(&mut client, "1");
    drop(gone);
    wait_for_blocked(&mut client, "0");
    client.ok("RPUSH list a");
    assert_eq!(client.ok("LLEN list"), Value::Int(1));
}

#[test]
fn a_waiting_client_that_was_killed_takes_nothing() {
    let server = Server::start(&["--save", ""]);
    let mut client = server.client();
    let mut killed = server.client();
    let id = killed.ok("CLIENT ID").as_int().expect("a number");
    killed.send(&["BLMOVE", "list", "other", "LEFT", "LEFT", "0"]).expect("it serves");
    wait_for_blocked(&mut client, "1");
    assert_eq!(client.ok(&format!("CLIENT KILL ID {id}")), Value::Int(1));
    wait_for_blocked(&mut client, "0");
    client.ok("RPUSH list a");
    assert_eq!(client.ok("EXISTS list other"), Value::Int(1));
}

/// Sends these bytes and reads until the server ends the connection.
fn exchange(server: &Server, bytes: &[u8]) -> String {
    let mut stream = raw(server);
    stream.write_all(bytes).expect("it serves");
    let mut got = Vec::new();
    // A connection that is reset has ended too.
    let _ = stream.read_to_end(&mut got);
    String::from_utf8_lossy(&got).into_owned()
}

#[test]
fn a_browser_is_not_a_client() {
    let server = Server::start(&["--save", ""]);
    let body = "SET stolen 1\r\n";
    assert_eq!(exchange(&server, format!("POST / HTTP/1.1\r\n\r\n{body}").as_bytes()), "");
    let get = exchange(&server, format!("GET / HTTP/1.1\r\nHost: x\r\n{body}").as_bytes());
    assert!(!get.contains("OK"), "{get}");
    assert_eq!(server.client().ok("EXISTS stolen"), Value::Int(0));
}

#[test]
fn nonsense_is_told_after_the_replies_before_it() {
    let server = Server::start(&["--save", ""]);
    let said = exchange(&server, b"PING\r\n*1\r\n%4\r\nPING\r\nPING\r\n");
    assert_eq!(said, "+PONG\r\n-ERR Protocol error: expected '$', got '%'\r\n");
    assert_eq!(exchange(&server, b"*01\r\n"), "-ERR Protocol error: invalid multibulk length\r\n");
}

#[test]
fn nonsense_ends_a_pipeline_of_any_length() {
    let server = Server::start(&["--save", ""]);
    for count in [1, 2, 31, 32, 33, 40, 64, 65] {
        let mut sent: String =
            (0..count).map(|i| format!("GET a{i}\r\nMGET b{i} c{i}\r\nPING\r\n")).collect();
        sent.push_str("*1\r\n%4\r\n");
        let expected = "$-1\r\n*2\r\n$-1\r\n$-1\r\n+PONG\r\n".repeat(count)
            + "-ERR Protocol error: expected '$', got '%'\r\n";
        assert_eq!(exchange(&server, sent.as_bytes()), expected, "{count}");
        let sent = "*2\r\n$3\r\nGET\r\n$1\r\na\r\n".repeat(count) + "*1\r\n%4\r\n";
        let expected = "$-1\r\n".repeat(count) + "-ERR Protocol error: expected '$', got '%'\r\n";
        assert_eq!(exchange(&server, sent.as_bytes()), expected, "{count}");
        let sent: String = (0..count).map(|i| format!("*2\r\n$3\r\nGET\r\n$3\r\n{:03}\r\n", i)).collect();
        assert_eq!(exchange(&server, (sent + "*1\r\n%4\r\n").as_bytes()), expected, "{count}");
    }
}

#[test]
fn keys_that_follow_one_another_in_a_pipeline_are_not_mixed_up() {
    let server = Server::start(&["--save", ""]);
    // The same again, the same at the end or at the beginning, short and long ones, none.
    let keys = "|||k|k|xk|a:12345678|b:12345678|b:12345678|b:1234567|b:12345679||k".split('|');
    let (mut sent, mut counts) = (Vec::new(), std::collections::BTreeMap::<&str, u32>::new());
    let mut expected = String::new();
    for key in keys {
        proto::resp::encode_command(&[b"INCR", key.as_bytes()], &mut sent);
        let count = counts.entry(key).or_default();
        *count += 1;
        expected += &format!(":{count}\r\n");
    }
    proto::resp::encode_command(&["QUIT"], &mut sent);
    assert_eq!(exchange(&server, &sent), expected + "+OK\r\n");
}

#[test]
fn a_password_counts_for_what_follows_it_at_once() {
    let server = Server::start(&["--save", ""]);
    server.client().ok("CONFIG SET requirepass secret");
    let long = "v".repeat(20_000);
    let words = ["MSET", "a", "1", "b", "2", "c", "3", "d", "4", "e", "5", "f", &long];
    let mut at_once = Vec::new();
    for command in [&["AUTH", "secret"][..], &words, &["STRLEN", "f"]] {
        proto::resp::encode_command(command, &mut at_once);
    }
    let mut stream = raw(&server);
    stream.write_all(&at_once).expect("it serves");
    let expected = "+OK\r\n+OK\r\n:20000\r\n";
    let mut got = vec![0; expected.len()];
    stream.read_exact(&mut got).expect("it answers");
    assert_eq!(String::from_utf8_lossy(&got), expected);
    // Without it the limits hold.
    assert_eq!(
        exchange(&server, b"PING\r\n*11\r\n").lines().last(),
        Some("-ERR Protocol error: unauthenticated multibulk length")
    );
}

/// Redis serves on while a client does not read; the limit of its output buffer bounds the memory.
#[test]
fn a_client_that_does_not_read_is_served_up_to_its_limit() {
    const GETS: usize = 100;
    let server = Server::start(&["--save", "", "--client-output-buffer-limit", "normal 20mb 0 0"]);
    let mut client = server.client();
    client.try_call(&["SET", "k", &"v".repeat(1 << 20)]).expect("it serves");
    let mut slow = server.client();
    slow.ok("CLIENT SETNAME slow");
    let mut commands = Vec::new();
    (0..GETS).for_each(|_| proto::resp::encode_command(&["GET", "k"], &mut commands));
    slow.send_raw(&commands).expect("it serves");
    wait_for("the end of the client", || (!client.text("CLIENT LIST").contains("name=slow")).then_some(()));
    assert!((0..GETS).any(|_| slow.receive().is_err()));
}

#[test]
fn errors_about_connections_have_the_words_of_redis() {
    let server = Server::start(&["--save", ""]);
    let mut client = server.client();
    for (line, expected) in [
        ("SELECT abc", "ERR value is not an integer or out of range"),
        ("SELECT 99999999999", "ERR value is out of range, value must between -2147483648 and 2147483647"),
        ("SELECT 16", "ERR DB index is out of range"),
        ("CLIENT LIST ID abc", "ERR Invalid client ID"),
        ("CLIENT KILL ID abc", "ERR client-id should be greater than 0"),
        ("COMMAND NOSUCH", "ERR unknown subcommand 'NOSUCH'. Try COMMAND HELP."),
        ("RESTORE k 0 abc", "ERR DUMP payload version or checksum are wrong"),
        ("HELLO 4", "NOPROTO unsupported protocol version"),
        ("AUTH nobody x", "WRONGPASS invalid username-password pair or user is disabled."),
    ] {
        assert_eq!(client.call(line), Value::Error(expected.to_string()), "{line}");
    }
    assert_eq!(client.call("OBJECT FREQ nosuch"), Value::Null);
}

#[test]
fn the_bus_keeps_no_links_of_strangers() {
    let port = free_port();
    let text = port.to_string();
    let args =
        ["--save", "", "--cluster-enabled", "yes", "--cluster-node-timeout", "500", "--cluster-port", &text];
    let server = Server::start(&args);
    let mut client = server.client();
    let connect = || wait_for("the bus", || TcpStream::connect(("127.0.0.1", port)).ok());
    let mut silent = connect();
    silent.set_read_timeout(Some(DEADLINE)).expect("a socket has timeouts");
    assert_eq!(silent.read(&mut [0; 8]).expect("the link is closed"), 0);
    for _ in 0..200 {
        // It may be refused while it is written to.
        let _ = connect().write_all(b"GET / HTTP/1.1\r\n\r\n and more that is no frame of anybody");
    }
    wait_for("the log's line", || server.log().contains("cluster bus: link closed").then_some(()));
    assert!(server.log().matches("cluster bus: link closed").count() < 20);
    assert_eq!(client.text("PING"), "PONG");
}

#[test]
fn what_a_batch_changes_the_same_batch_sees() {
    let server = Server::start(&[]);
    let mut stream = raw(&server);
    stream.write_all(b"HELLO 3\r\nSELECT 3\r\nCLIENT INFO\r\nCLIENT LIST\r\nQUIT\r\n").expect("it listens");
    let mut text = String::new();
    stream.read_to_string(&mut text).expect("replies are text");
    assert_eq!(text.matches(" db=3 ").count(), 2, "{text}");
    assert_eq!(text.matches(" resp=3 ").count(), 2, "{text}");
}

#[test]
fn an_exec_with_words_too_many_ends_the_transaction() {
    let server = Server::start(&[]);
    let reply = exchange(&server, b"MULTI\r\nEXEC a\r\nPING\r\nQUIT\r\n");
    let refusal =
        "-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command\r\n";
    assert_eq!(reply, format!("+OK\r\n{refusal}+PONG\r\n+OK\r\n"));
}

#[test]
fn monitors_and_the_slow_log_see_scripts_that_do_not_begin() {
    let server = Server::start(&["--slowlog-log-slower-than", "0"]);
    let mut monitor = server.client();
    monitor.ok("MONITOR");
    let reply = exchange(&server, b"SELECT 5\r\nEVALSHA ffff 0\r\nEVAL x( 0\r\nQUIT\r\n");
    assert!(reply.starts_with("+OK\r\n-NOSCRIPT") && reply.contains("-ERR Error compiling"), "{reply}");
    for command in [r#""SELECT" "5""#, r#""EVALSHA" "ffff" "0""#, r#""EVAL" "x(" "0""#] {
        let line = format!("{:?}", monitor.receive().expect("it is shown"));
        assert!(line.contains("[5 ") && line.replace('\\', "").contains(command), "{line}");
    }
    let log = exchange(&server, b"SLOWLOG GET 10\r\nQUIT\r\n");
    assert!(log.contains("\r\nEVALSHA\r\n") && log.contains("\r\nx(\r\n"), "{log}");
}

#[test]
fn malformed_input_behind_a_command_that_waits_is_refused_in_its_turn() {
    let server = Server::shoal(&[]);
    for malformed in ["GET 'a'b\r\n", "*1\r\n$x\r\n"] {
        let mut client = server.client();
        client.send_raw(format!("BLPOP jobs 0\r\nPING\r\n{malformed}SET k 1\r\n").as_bytes()).expect("sent");
        server.client().ok("RPUSH jobs job");
        assert!(client.receive().expect("the job").as_list().is_some());
        assert_eq!(client.receive().expect("an answer").as_text(), Some("PONG"));
        assert!(client.receive_text().contains("Protocol error"), "{malformed}");
        assert!(client.receive().is_err(), "the connection ends");
    }
    assert_eq!(server.client().ok("EXISTS k").as_int(), Some(0));
}

#[test]
fn client_info_counts_the_bytes_of_its_own_connection() {
    let server = Server::start(&["--save", ""]);
    let (mut client, mut other) = (server.client(), server.client());
    let traffic = |client: &mut Client| {
        let line = client.run("CLIENT INFO");
        let field = |name| line.split(' ').find_map(|field| field.strip_prefix(name)?.parse::<usize>().ok());
        ["tot-net-in=", "tot-net-out="].map(|name| field(name).expect("it is a field") / 10_000)
    };
    client.ok(&format!("SET k {}", "v".repeat(30_000)));
    (0..2).for_each(|_| _ = client.run("GET k"));
    assert_eq!((traffic(&mut client), traffic(&mut other)), ([3, 6], [0, 0]));
    other.send(&["BLPOP", "list", "0"]).expect("the server reads");
    wait_for_blocked(&mut client, "1");
    client.ok(&format!("RPUSH list {}", "v".repeat(20_000)));
    other.receive_text();
    assert_eq!(traffic(&mut other), [0, 2]);
}

#[test]
fn info_search_has_sums_over_the_indexes() {
    let server = Server::start(&["--save", ""]);
    let mut client = server.client();
    for line in [
        "FT.CREATE a PREFIX 1 a SCHEMA n NUMERIC",
        "FT.CREATE b SKIPINITIALSCAN SCHEMA n NUMERIC",
        "HSET a1 n 1",
        "HSET b1 n 2",
    ] {
        client.ok(line);
    }
    client.ok("HSET b2 n text");
    client.ok("FT.AGGREGATE b * LOAD 1 @n WITHCURSOR COUNT 1 DIALECT 2");
    let expected = [
        "number_of_indexes:2",
        "total_num_docs_in_indexes:3",
        "global_total_user:1",
        "total_queries_processed:1",
        "errors_indexing_failures:1",
        "dialect_1:0",
        "dialect_2:1",
    ];
    for section in ["search", "modules"] {
        let info = client.run(&format!("INFO {section}"));
        expected
            .iter()
            .for_each(|line| assert!(info.contains(&format!("search_{line}")), "{line} in {info}"));
    }
    assert!(!client.run("INFO").contains("search_number_of_indexes"));
}

#[test]
fn timeout_spares_a_transfer_and_a_monitor() {
    let server = Server::start(&["--save", "", "--timeout", "1"]);
    let (mut monitor, mut uploader, mut sent) = (server.client(), raw(&server), 0);
    monitor.ok("MONITOR");
    uploader.write_all(b"*2\r\n$6\r\nEXISTS\r\n$100000\r\n").unwrap();
    for _ in 0..2 {
        let mut idle = raw(&server);
        idle.set_nonblocking(true).unwrap();
        tests::eventually("an idle client is closed", || {
            sent += uploader.write(b"k").unwrap();
            matches!(idle.read(&mut [0]), Ok(0))
        });
    }
    uploader.write_all(&[vec![b'k'; 100_000 - sent], b"\r\n".into()].concat()).unwrap();
    let mut reply = [0; 4];
    uploader.read_exact(&mut reply).unwrap();
    assert_eq!(&reply, b":0\r\n");
    assert!(monitor.receive_text().contains("EXISTS"));
}
