//! The HTTP port: the page and what it asks for, metrics for Prometheus, and answers for balancers.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tests::cluster_node::ClusterNode;
use tests::http::exchange;
use tests::server::{free_port, shoal_binary};
use tests::{DEADLINE, Server, wait_for};

/// A server with an HTTP port.
struct Site {
    server: Server,
    port: u16,
}

impl Site {
    fn start(args: &[&str]) -> Site {
        let port = free_port();
        let server = Server::start(&[&["--http-port", &port.to_string()], args].concat());
        Site { server, port }
    }

    /// Sends these bytes and reads to the end of the connection.
    fn exchange(&self, request: &[u8]) -> String {
        exchange(self.port, request).expect("it listens")
    }

    /// The answer to GET, with more headers.
    fn get(&self, path: &str, headers: &str) -> String {
        self.exchange(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n").as_bytes())
    }
}

fn status(answer: &str) -> u16 {
    let status = answer.split(' ').nth(1).and_then(|code| code.parse().ok());
    status.unwrap_or_else(|| panic!("no status: {answer}"))
}

/// The one sentence that a refusal consists of.
fn sentence(answer: &str) -> &str {
    let body = answer.split_once("\r\n\r\n").expect("headers").1;
    let text = body.strip_suffix(".\n").unwrap_or_else(|| panic!("no sentence: {answer}"));
    assert!(!text.contains('\n'), "{answer}");
    text
}

/// `Authorization` for `name:password`, encoded as RFC 4648 says.
fn basic(pair: &str) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for part in pair.as_bytes().chunks(3) {
        let bits = (0..3).fold(0u32, |bits, i| bits << 8 | u32::from(*part.get(i).unwrap_or(&0)));
        for i in 0..4 {
            let digit = DIGITS[(bits >> (18 - 6 * i) & 63) as usize] as char;
            text.push(if i > part.len() { '=' } else { digit });
        }
    }
    format!("Authorization: Basic {text}\r\n")
}

/// The value of a sample.
fn metric<'a>(page: &'a str, name: &str) -> &'a str {
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no {name}: {page}"))
}

#[test]
fn metrics_are_what_info_says() {
    let site = Site::start(&["--maxclients", "123"]);
    let mut client = site.server.client();
    client.ok("SET key value");
    let script = "return redis.error_reply('MY\"CODE text')";
    assert!(client.try_call(&["EVAL", script, "0"]).expect("it answers").is_error());
    client.ok("CONFIG SET latency-tracking-info-percentiles 99.9");
    let page = site.get("/metrics", "");
    assert_eq!(status(&page), 200);
    assert!(page.contains("\r\ncontent-type: text/plain; version=0.0.4; charset=utf-8\r\n"), "{page}");
    assert!(page.ends_with('\n'), "{page}");
    assert_eq!(metric(&page, "redis_up"), "1");
    assert_eq!(metric(&page, "redis_max_clients"), "123");
    assert_eq!(metric(&page, "redis_db_keys{db=\"db0\"}"), "1");
    assert_eq!(metric(&page, "redis_commands_total{cmd=\"set\"}"), "1");
    assert_eq!(metric(&page, "redis_commands_latencies_usec_count{cmd=\"set\"}"), "1");
    metric(&page, "redis_latency_percentiles_usec{cmd=\"set\",quantile=\"99.9\"}");
    assert_eq!(metric(&page, r#"redis_errors_total{err="MY\"CODE"}"#), "1");
    let system: u64 = metric(&page, "redis_total_system_memory_bytes").parse().expect("bytes");
    assert_eq!(client.info("total_system_memory"), system.to_string());
    // As many bytes, and none of them.
    let head = site.exchange(b"HEAD /metrics HTTP/1.1\r\nHost: 127.0.0.1:1\r\n\r\n");
    assert_eq!(status(&head), 200);
    assert!(head.ends_with("\r\n\r\n") && head.contains("content-length: "), "{head}");
}

#[test]
fn what_is_no_request_is_answered_in_a_sentence() {
    let site = Site::start(&[]);
    let long = format!("GET / HTTP/1.1\r\nHost: localhost\r\nX: {}\r\n\r\n", "x".repeat(40_000));
    for (request, expected) in [
        ("*1\r\n$4\r\nPING\r\n", 400),
        ("GET /metrics HTTP/1.1\r\n\r\n", 400),
        ("GET /metrics HTTP/1.1\r\nHost: localhost\r\nHost: localhost\r\n\r\n", 400),
        ("GET /metrics HTTP/1.1\r\nHost: shop.example\r\n\r\n", 421),
        ("GET http://shop.example/metrics HTTP/1.1\r\nHost: localhost\r\n\r\n", 421),
        ("GET /metrics HTTP/1.1\r\nHost: localhost.shop.example:80\r\n\r\n", 421),
        ("GET /nonsense HTTP/1.1\r\nHost: localhost\r\n\r\n", 404),
        ("POST /metrics HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\n\r\nhello", 405),
        (&long, 431),
    ] {
        let answer = site.exchange(request.as_bytes());
        assert_eq!(status(&answer), expected, "{request}\n{answer}");
        sentence(&answer);
    }
    // Balancers may speak HTTP/1.0, which needs no name.
    for request in ["GET /live HTTP/1.0\r\n\r\n", "GET /live HTTP/1.1\r\nHost: [::1]:80\r\n\r\n"] {
        assert_eq!(status(&site.exchange(request.as_bytes())), 200, "{request}");
    }
    for path in ["/live", "/ready"] {
        let request = format!("GET {path} HTTP/1.1\r\nHost: name-of-a-balancer\r\n\r\n");
        assert_eq!(status(&site.exchange(request.as_bytes())), 200, "{path}");
    }
    site.server.client().ok("CONFIG SET cluster-announce-hostname shop.example");
    assert_eq!(status(&site.exchange(b"GET /metrics HTTP/1.1\r\nHost: Shop.Example:80\r\n\r\n")), 200);
}

#[test]
fn the_page_allows_its_own_script_alone() {
    let site = Site::start(&[]);
    let answer = site.get("/", "");
    assert_eq!(status(&answer), 200);
    let policy = answer.lines().find_map(|line| line.strip_prefix("content-security-policy: "));
    let policy = policy.expect("a policy");
    assert!(policy.starts_with("default-src 'none'; connect-src 'self'; script-src 'sha256-"), "{policy}");
    assert!(!policy.contains("unsafe"), "{policy}");
}

#[test]
fn replies_of_commands_are_json() {
    let site = Site::start(&[]);
    let mut client = site.server.client();
    client.ok("CONFIG SET slowlog-log-slower-than 0");
    client.try_call(&[&b"SET"[..], b"<b>", b"a\n\xff"]).expect("it answers");
    let slow = site.get("/api/slow", "");
    assert!(slow.contains("content-type: application/json"), "{slow}");
    assert!(slow.contains(r#""args":["SET","<b>","\"a\\n\\xff\""]"#), "{slow}");
    let commands = site.get("/api/commands", "");
    assert!(commands.contains(r#""set":{"calls":1,"#), "{commands}");
    let unused = site.get("/api/unused", "");
    assert!(unused.contains(r#""getset""#) && !unused.contains(r#""set""#), "{unused}");
    assert!(site.get("/api/cluster", "").contains(r#"{"mode":"standalone","#));
    assert_eq!(status(&site.get("/api/keys", "")), 200);
    let refused = site.get("/api/history?step=7", "");
    assert_eq!(status(&refused), 400);
    assert!(refused.ends_with("the step must be 1, 10 or 60 seconds\n"), "{refused}");
    assert_eq!(status(&site.get("/api/nonsense", "")), 404);
    // The command says the same, also in the older protocol.
    let reply = client.ok("OBSERVE COMMANDS");
    assert!(reply.as_list().is_some_and(|all| all.len() > 2), "{reply:?}");
    assert!(client.call("OBSERVE HISTORY 7").is_error());
}

#[test]
fn the_history_has_what_clients_did() {
    let site = Site::start(&[]);
    let mut client = site.server.client();
    wait_for("reads in the history", || {
        client.ok("GET key");
        let answer = site.get("/api/history?step=1", "");
        let reads = answer.split_once(r#""reads":["#)?.1.split_once(']')?.0;
        reads.split(',').any(|n| n.parse::<f64>().is_ok_and(|n| n > 0.0)).then_some(())
    });
}

/// The answer of a node's HTTP port to GET.
fn get(port: u16, path: &str) -> String {
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    exchange(port, request.as_bytes()).expect("it listens")
}

/// The first list with this name behind `part` in an answer of `/api/history`, by second. Gaps are left out.
fn column(answer: &str, part: &str, name: &str) -> BTreeMap<i64, f64> {
    let between = |text: &str, open: &str, close: char| {
        let found = text.split_once(open).and_then(|(_, rest)| rest.split_once(close));
        found.unwrap_or_else(|| panic!("no {open} in {answer}")).0.to_string()
    };
    let from: i64 = between(answer, "\"from\":", ',').parse().expect("a time");
    let list = between(&between(answer, &format!("\"{part}\":{{"), '}'), &format!("\"{name}\":["), ']');
    (from..).zip(list.split(',')).filter_map(|(second, n)| Some((second, n.parse().ok()?))).collect()
}

/// A primary of all slots and its replica, with 100 MiB each, and their HTTP ports.
fn shard() -> ([ClusterNode; 2], [u16; 2]) {
    let ports = [free_port(), free_port()];
    let nodes = ports.map(|port| {
        let name = format!("host-{port}");
        let args =
            ["--http-port", &port.to_string(), "--maxmemory", "100mb", "--cluster-announce-hostname", &name];
        ClusterNode::start_with("", &args)
    });
    nodes[0].client().ok("CLUSTER ADDSLOTSRANGE 0 16383");
    nodes[0].meet(&nodes[1]);
    nodes[1].follow(&nodes[0]);
    nodes[1].waits_for_its_primary();
    (nodes, ports)
}

#[test]
fn the_past_of_a_failed_node_stays_in_the_sums() {
    let ([mut primary, _replica], [_, port]) = shard();
    let reads = || column(&get(port, "/api/history"), "series", "reads");
    let before = wait_for("reads in the history", || {
        primary.client().call("GET key");
        Some(reads()).filter(|all| all.values().any(|n| *n > 0.0))
    });
    primary.server.kill();
    let after = reads();
    assert!(before.iter().all(|(second, n)| after.get(second) == Some(n)), "{before:?} became {after:?}");
}

#[test]
fn a_past_that_failed_with_its_node_is_a_gap() {
    let ([mut primary, _replica], [own_port, port]) = shard();
    let reads = |port: u16, path: &str| column(&get(port, path), "series", "reads");
    // The replica notes who is online whenever it answers.
    get(port, "/api/cluster");
    let own = format!("/api/history?node={}", primary.id);
    let known = wait_for("a point", || reads(own_port, &own).pop_last()).0;
    let second =
        wait_for("a later one", || reads(own_port, &own).pop_last().filter(|(at, _)| *at > known + 2)).0;
    primary.server.kill();
    let answer = wait_for("the replica's point", || {
        let answer = get(port, "/api/history");
        (answer.contains("incomplete") && column(&answer, "incomplete", "reads").contains_key(&second))
            .then_some(answer)
    });
    assert_eq!(column(&answer, "series", "reads").get(&second), None, "{answer}");
}

#[test]
fn replicas_add_no_keys_and_no_room() {
    let ([primary, _replica], [port, _]) = shard();
    primary.insist("SET key value");
    wait_for("both sums", || {
        let answer = get(port, "/api/history");
        let last = |part, name| column(&answer, part, name).pop_last().map(|(_, n)| n as u64);
        let sums = ["series", "primaries"].map(|part| [last(part, "keys"), last(part, "memory_max")]);
        (sums == [[Some(2), Some(200 << 20)], [Some(1), Some(100 << 20)]]).then_some(())
    });
    let name =
        format!(r#"{{"address":"{}","name":"host-{port}:{}","#, primary.address(), primary.server.port);
    assert!(get(port, "/api/cluster").contains(&name), "no {name}");
}

#[test]
fn a_replica_without_a_primary_is_behind() {
    let primary = Server::stopped();
    let site = Site::start(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    let lag_s = || column(&site.get("/api/history", ""), "series", "lag_s");
    wait_for("a lag that grows", || lag_s().pop_last().filter(|(_, lag_s)| *lag_s > 1.0));
}

#[test]
fn a_node_tells_its_files_and_what_it_refuses() {
    let site = Site::start(&["--save", "", "--appendonly", "yes"]);
    let has = |text: &str| wait_for(text, || site.get("/api/nodes", "").contains(text).then_some(()));
    has(r#""refuses":null,"#);
    has(r#""rdb":"off","rdb_age_s":null,"aof":"ok","#);
    has(r#""region":null"#);
    wait_for("the disk", || (!site.get("/api/nodes", "").contains(r#""disk_bytes":null"#)).then_some(()));
    site.server.client().ok("CONFIG SET min-replicas-to-write 1");
    has(r#""refuses":"writes","refuses_because":"too few replicas are in sync""#);
    let alone = Site::start(&["--cluster-enabled", "yes"]);
    wait_for("a refusal", || alone.get("/api/nodes", "").contains(r#""refuses":"all""#).then_some(()));
}

#[test]
fn parts_of_the_page_need_the_right_of_their_command() {
    let site = Site::start(&[]);
    let mut client = site.server.client();
    client.ok("CONFIG SET requirepass secret");
    client.ok("ACL SETUSER viewer on >pass +observe");
    client.ok("ACL SETUSER operator on >pass +observe +slowlog|get");
    client.ok("ACL SETUSER reader on >pass +@read");
    for path in ["/", "/api/cluster", "/api/nodes", "/api/slow"] {
        assert_eq!(status(&site.get(path, "")), 401);
        assert_eq!(status(&site.get(path, &basic("default:wrong"))), 401);
        assert_eq!(status(&site.get(path, &basic("reader:pass"))), 403);
        assert_eq!(status(&site.get(path, &basic("operator:pass"))), 200);
    }
    assert_eq!(status(&site.get("/", &basic("viewer:pass"))), 200);
    for (path, command) in [("/api/slow", "slowlog|get"), ("/api/keys", "hotkeys|get")] {
        let answer = site.get(path, &basic("viewer:pass"));
        assert!(answer.contains("NOPERM") && answer.contains(command), "{answer}");
    }
}

#[test]
fn nodes_are_asked_for_their_parts_with_the_login_of_the_page() {
    let [a, b] = [(); 2].map(|()| ClusterNode::start("secret"));
    let port = free_port();
    for node in [&a, &b] {
        node.client().ok("ACL SETUSER viewer on >pass +observe +slowlog|get");
    }
    a.client().ok(&format!("CONFIG SET http-port {port}"));
    a.client().ok("CLUSTER ADDSLOTSRANGE 0 16383");
    a.meet(&b);
    a.waits_for("cluster_known_nodes", "2");
    let get = |path: &str| {
        let login = basic("viewer:pass");
        let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n{login}\r\n");
        exchange(port, request.as_bytes()).expect("it listens")
    };
    let both = wait_for("both nodes", || {
        let answer = get("/api/commands");
        (answer.matches(r#""calls""#).count() > 1 && !answer.contains("error\":")).then_some(answer)
    });
    assert!(both.contains(&a.id) && both.contains(&b.id), "{both}");
    let one = get(&format!("/api/commands?node={}", b.id));
    assert!(!one.contains(&a.id) && one.contains(&b.id), "{one}");
    b.server.freeze();
    let started = Instant::now();
    let without = get("/api/commands");
    assert!(started.elapsed() < Duration::from_secs(5), "it waits for a second");
    assert!(without.contains(&format!(r#""{}":{{"error":"It "#, b.id)), "{without}");
    assert!(without.contains(r#""calls""#), "{without}");
}

#[test]
fn who_leaves_early_takes_no_place_with_him() {
    let site = Site::start(&[]);
    for request in ["GET /api/history?step=1 HTTP/1.1\r\nHost: localhost\r\n\r\n", "GET / HTTP/1.1\r\nHo", ""]
    {
        for _ in 0..100 {
            let mut stream = TcpStream::connect(("127.0.0.1", site.port)).expect("it listens");
            stream.write_all(request.as_bytes()).expect("it is open");
        }
        wait_for("a free place", || (status(&site.get("/live", "")) == 200).then_some(()));
    }
}

#[test]
fn endless_headers_are_refused() {
    let site = Site::start(&[]);
    let mut stream = TcpStream::connect(("127.0.0.1", site.port)).expect("it listens");
    stream.set_read_timeout(Some(DEADLINE)).expect("a time");
    stream.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n").expect("it is open");
    // An error: the server has closed the connection.
    let started = Instant::now();
    while stream.write_all(b"X: y\r\n").is_ok() {
        assert!(started.elapsed() < DEADLINE, "it reads on and on");
    }
}

#[test]
fn a_header_that_drips_is_cut_off() {
    let site = Site::start(&[]);
    let mut stream = TcpStream::connect(("127.0.0.1", site.port)).expect("it listens");
    stream.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\nX: ").expect("it is open");
    stream.set_read_timeout(Some(Duration::from_millis(100))).expect("a time");
    let (started, mut answer) = (Instant::now(), [0; 12]);
    while stream.read(&mut answer).is_err() && started.elapsed() < DEADLINE {
        let _ = stream.write_all(b"x");
    }
    assert_eq!(std::str::from_utf8(&answer), Ok("HTTP/1.1 408"));
}

#[test]
fn slow_header_is_cut_off() {
    let site = Site::start(&[]);
    let answer = site.exchange(b"GET /metrics HTTP/1.1\r\nHost: local");
    assert_eq!(status(&answer), 408, "{answer}");
    sentence(&answer);
}

#[test]
fn silent_connections_make_room_for_probes_and_pages() {
    let site = Site::start(&[]);
    let mut silent = Vec::new();
    for _ in 0..10 {
        silent.extend((0..30).map(|_| TcpStream::connect(("127.0.0.1", site.port)).expect("it listens")));
        for path in ["/live", "/ready", "/metrics"] {
            assert_eq!(status(&site.get(path, "")), 200, "{path} beside {} connections", silent.len());
        }
    }
    // Without the answer that a connection gets whose time is over.
    silent[0].set_read_timeout(Some(DEADLINE)).expect("a time");
    assert_eq!(silent[0].read(&mut [0]).expect("it was closed"), 0);
}

#[test]
fn page_needs_the_right_of_its_command() {
    let site = Site::start(&[]);
    let mut client = site.server.client();
    client.ok("CONFIG SET requirepass secret");
    client.ok("ACL SETUSER scraper on >pass:word +info");
    client.ok("ACL SETUSER reader on >pass +@read");
    for (login, expected) in [
        (String::new(), 401),
        (basic("default:wrong"), 401),
        (basic("nobody:secret"), 401),
        ("Authorization: Bearer secret\r\n".into(), 401),
        ("Authorization: Basic !\r\n".into(), 401),
        (basic("reader:pass"), 403),
        (basic("scraper:pass:word"), 200),
        (basic("default:secret"), 200),
        (basic(":secret"), 200),
    ] {
        let answer = site.get("/metrics", &login);
        assert_eq!(status(&answer), expected, "{login}{answer}");
        assert_eq!(answer.contains("www-authenticate: Basic"), expected == 401, "{answer}");
        if expected != 200 {
            sentence(&answer);
        }
    }
    assert_eq!(
        (client.info("acl_access_denied_auth"), client.info("acl_access_denied_cmd")),
        ("2".into(), "1".into())
    );
    // Balancers do not log in.
    assert_eq!([status(&site.get("/live", "")), status(&site.get("/ready", ""))], [200, 200]);
}

#[test]
fn ready_waits_for_the_data() {
    let site = Site::start(&["--save", ""]);
    let (mut server, port) = (site.server, site.port);
    let mut client = server.client();
    (0..2000).for_each(|i| drop(client.ok(&format!("SET key:{i} value"))));
    server.shut_down("SAVE");
    let http_port = port.to_string();
    let slowly = ["--key-load-delay", "1000", "--loading-process-events-interval-bytes", "1024"];
    server.restart_to_load(&[&["--http-port", &http_port, "--save", ""], &slowly[..]].concat());
    let site = Site { server, port };
    // The ports open one after the other, and all of them before the first reply.
    assert_eq!(site.server.info("loading"), "1");
    let answer = site.get("/ready", "");
    assert_eq!((status(&answer), sentence(&answer)), (503, "The server is loading its data"));
    assert_eq!(status(&site.get("/live", "")), 200);
    assert_eq!(metric(&site.get("/metrics", ""), "redis_loading_dump_file"), "1");
    site.server.client().ok("CONFIG SET key-load-delay 0");
    wait_for("the data", || (status(&site.get("/ready", "")) == 200).then_some(()));
}

#[test]
fn a_replica_is_ready_from_its_first_sync_on() {
    let mut primary = Server::stopped();
    let site = Site::start(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    assert_eq!(sentence(&site.get("/ready", "")), "This replica has not finished a sync with its primary");
    primary.restart(&[]);
    site.server.catch_up(&primary);
    primary.kill();
    tests::eventually("the link is down", || site.server.info("master_link_status") == "down");
    assert_eq!(status(&site.get("/ready", "")), 200);
}

#[test]
fn a_node_without_a_cluster_is_not_ready() {
    let site = Site::start(&["--cluster-enabled", "yes"]);
    let answer = site.get("/ready", "");
    assert_eq!((status(&answer), sentence(&answer)), (503, "The state of the cluster is not ok"));
    assert_eq!(metric(&site.get("/metrics", ""), "redis_cluster_state"), "0");
    site.server.client().ok("CLUSTER ADDSLOTSRANGE 0 16383");
    wait_for("the cluster", || (status(&site.get("/ready", "")) == 200).then_some(()));
}

#[test]
fn the_reference_has_each_metric_that_a_node_shows() {
    let reference = include_str!("../../docs/metrics.md");
    for args in [
        &["--cluster-enabled", "yes"][..],
        &["--cold-dir", "cold", "--maxmemory", "64mb", "--appendonly", "yes"],
    ] {
        let page = Site::start(args).get("/metrics", "");
        let names =
            Vec::from_iter(page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()));
        assert!(names.len() > 150, "{page}");
        let is_listed =
            |name: &&str| ['`', '{'].iter().any(|end| reference.contains(&format!("| `{name}{end}")));
        assert_eq!(Vec::from_iter(names.into_iter().filter(|name| !is_listed(name))), [""; 0]);
    }
}

#[test]
fn the_port_changes_at_run_time() {
    let site = Site::start(&[]);
    let mut client = site.server.client();
    let other = free_port();
    client.ok(&format!("CONFIG SET http-port {other}"));
    assert!(exchange(site.port, b"").is_err(), "the old port is closed");
    let live = b"GET /live HTTP/1.1\r\nHost: localhost\r\n\r\n";
    assert_eq!(status(&exchange(other, live).expect("the new port")), 200);
    client.ok("CONFIG SET http-bind 127.0.0.2");
    assert!(exchange(other, b"").is_err(), "the old address is closed");
    let refused = client.call(&format!("CONFIG SET http-port {}", site.server.port));
    assert!(refused.as_text().is_none(), "two ports are one: {refused:?}");
    client.ok("CONFIG SET http-bind 127.0.0.1");
    assert_eq!(status(&exchange(other, live).expect("it is back")), 200);
    client.ok("CONFIG SET http-port 0");
    assert!(exchange(other, b"").is_err(), "there is none");
}

#[test]
fn a_server_that_ends_is_not_ready() {
    let site = Site::start(&["--save", ""]);
    let mut client = site.server.client();
    let replica = Server::start(&["--replicaof", &format!("127.0.0.1 {}", site.server.port)]);
    wait_for("the replica", || client.text("INFO replication").contains("state=online").then_some(()));
    replica.freeze();
    client.ok("SET key value");
    // It waits for the replica to have the key.
    site.server.client().send(&["SHUTDOWN"]).expect("it serves");
    wait_for("it to wait", || client.text("INFO server").contains("shutdown_in_milliseconds").then_some(()));
    let answer = site.get("/ready", "");
    assert_eq!((status(&answer), sentence(&answer)), (503, "The server is shutting down"));
    client.ok("SHUTDOWN ABORT");
    assert_eq!(status(&site.get("/ready", "")), 200);
}

#[test]
fn a_local_cluster_says_where_its_page_is() {
    let folder = std::env::temp_dir().join(format!("shoal-site-{}", std::process::id()));
    std::fs::create_dir(&folder).expect("the folder for temporary files is ours");
    let log = folder.join("log");
    let port = free_port();
    let mut launcher = Command::new(shoal_binary())
        .args(["--local-cluster", "1", "--port", &port.to_string(), "--dir"])
        .arg(&folder)
        .stdin(Stdio::null())
        .stdout(std::fs::File::create(&log).expect("it is ours"))
        .spawn()
        .expect("the binary is there");
    let http_port = wait_for("the announcement", || {
        let text = std::fs::read_to_string(&log).ok()?;
        text.split_once("Page:      http://127.0.0.1:")?.1.split_once("/\n")?.0.parse().ok()
    });
    let probe =
        || exchange(http_port, b"GET /ready HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("it listens");
    tests::eventually_or("it is ready", || status(&probe()) == 200, probe);
    // SAFETY: kill has no preconditions. The id is of a child that was not waited for.
    assert_eq!(unsafe { libc::kill(launcher.id() as libc::pid_t, libc::SIGTERM) }, 0);
    assert!(launcher.wait().expect("it is ours").success());
    let _ = std::fs::remove_dir_all(&folder);
}
