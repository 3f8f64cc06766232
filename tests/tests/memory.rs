//! What counts for `maxmemory`, what the process is called, and connections that MIGRATE keeps.

use tests::{Client, Server, Value};

fn number(client: &mut Client, name: &str) -> u64 {
    client.info(name).parse().unwrap_or_else(|_| panic!("{name} is a number"))
}

/// Fifty keys, of 100 kB each.
fn fill(client: &mut Client) {
    (0..50).for_each(|i| assert_eq!(client.call(&format!("SETRANGE key:{i} 99999 x")), Value::Int(100_000)));
}

#[test]
fn replies_that_nobody_reads_count_and_evict_no_key() {
    let server =
        Server::start(&["--save", "", "--maxmemory", "16mb", "--maxmemory-policy", "allkeys-random"]);
    let mut client = server.client();
    fill(&mut client);
    assert_eq!(number(&mut client, "evicted_keys"), 0);
    let mut lazy = server.client();
    // Sockets take some megabytes.
    const ASKED_MAX: usize = 1000;
    (0..ASKED_MAX).for_each(|i| lazy.send(&["GET", &format!("key:{}", i % 50)]).expect("it serves"));
    tests::eventually("the replies count", || number(&mut client, "mem_queries") > 50_000_000);
    assert!(number(&mut client, "used_memory_overhead") > 50_000_000);
    client.ok("SET one more");
    assert_eq!(number(&mut client, "evicted_keys"), 0);
    assert!(client.run("GRAPH.QUERY g RETURN(size(range(1,1000000)))").starts_with("OOM"));
    drop(lazy);
    tests::eventually("they are gone", || number(&mut client, "mem_queries") < 1_000_000);
}

#[test]
fn requests_that_are_half_read_evict_no_key() {
    let server =
        Server::start(&["--save", "", "--maxmemory", "16mb", "--maxmemory-policy", "allkeys-random"]);
    let mut client = server.client();
    fill(&mut client);
    let begun = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$9000000\r\n{}", "x".repeat(8_000_000));
    let mut uploads = [(); 4].map(|()| server.client());
    uploads.iter_mut().for_each(|upload| upload.send_raw(begun.as_bytes()).expect("it reads"));
    tests::eventually("the requests count", || number(&mut client, "used_memory") > 35_000_000);
    client.ok("SET one more");
    assert_eq!(number(&mut client, "evicted_keys"), 0);
}

#[test]
fn script_flush_frees_the_interpreters_of_idle_workers() {
    let server = Server::start(&["--save", ""]);
    let mut client = server.client();
    for script in 0..50 {
        let orders = String::from_iter((0..1000).map(|at| format!("'order:{script}:{at}',")));
        assert_eq!(
            client.try_call(&["EVAL", &format!("return #{{{orders}}}"), "0"]).unwrap(),
            Value::Int(1000)
        );
    }
    assert!(number(&mut client, "used_memory_lua") > 1_000_000);
    client.ok("SCRIPT FLUSH");
    tests::eventually("they are gone", || number(&mut client, "used_memory_lua") < 200_000);
}

/// Kilobytes of memory that the process has had at most.
fn peak_kb(client: &mut Client) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", number(client, "process_id")));
    let status = status.expect("the server runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("Linux tells it");
    line.trim().trim_end_matches(" kB").parse().expect("a number")
}

#[test]
fn a_large_string_is_in_memory_once_while_it_is_written_and_read() {
    const BYTES: usize = 64 << 20;
    let value = vec![b'x'; BYTES];
    for log in ["no", "yes"] {
        let server = Server::start(&["--save", "", "--appendonly", log]);
        let mut client = server.client();
        let before = peak_kb(&mut client);
        client.try_call(&[b"SET", b"key".as_slice(), &value]).expect("it serves");
        let read = client.try_call(&["GET", "key"]).expect("it serves");
        assert!(read.as_bytes() == Some(&value[..]));
        let grown = (peak_kb(&mut client) - before) * 1024;
        assert!(grown < BYTES as u64 * 13 / 10, "{grown}");
    }
}

#[test]
fn a_command_that_has_not_come_whole_is_shown_and_costs_others_no_write() {
    let server = Server::start(&["--save", "", "--maxmemory", "8mb"]);
    let mut client = server.client();
    let before = number(&mut client, "used_memory");
    let mut slow = server.client();
    slow.send_raw(format!("*2\r\n$4\r\nECHO\r\n$9000000\r\n{}", "x".repeat(8_900_000)).as_bytes())
        .expect("it serves");
    tests::wait_for("the input to count", || {
        (number(&mut client, "used_memory") > before + 8_800_000).then_some(())
    });
    client.ok("SET a 1");
    drop(slow);
    tests::eventually("it is gone", || number(&mut client, "used_memory") < before + 1_000_000);
}

#[test]
fn a_read_evicts_as_well_and_whoever_tracks_is_told_before_the_reply() {
    // A second worker could evict the key in its own round. Its push may then follow this reply, which is about another key.
    let server = Server::start(&["--save", "", "--maxmemory-policy", "volatile-random", "--workers", "1"]);
    let mut client = server.client();
    client.ok("HELLO 3");
    client.ok("CLIENT TRACKING ON");
    client.ok("SET gone 1 EX 1000");
    client.ok("GET gone");
    client.ok("SETBIT large 1600000 0");
    let limit = number(&mut client, "used_memory") - 100_000;
    let mut pushes = 0;
    // A worker's round may have evicted already: then the push stands before the first reply.
    for command in [format!("CONFIG SET maxmemory {limit}"), "GETBIT large 0".into()] {
        let mut value = client.ok(&command);
        while let Value::Push(words) = &value {
            assert_eq!(words[0].as_text(), Some("invalidate"));
            pushes += 1;
            value = client.receive().expect("it serves");
        }
    }
    assert_eq!(pushes, 1, "told before the last reply");
}

#[test]
fn messages_about_evicted_keys_evict_no_more() {
    const KEYS: usize = 300;
    let server = Server::start(&["--save", "", "--maxmemory-policy", "allkeys-lru"]);
    let (mut client, mut trackers) = (server.client(), (0..10).map(|_| server.client()).collect::<Vec<_>>());
    trackers.iter_mut().for_each(|tracker| drop((tracker.ok("HELLO 3"), tracker.ok("CLIENT TRACKING ON"))));
    for i in 0..KEYS {
        let name = format!("{i}{}", "x".repeat(1000));
        client.ok(&format!("SET {name} x"));
        trackers.iter_mut().for_each(|tracker| drop(tracker.ok(&format!("GET {name}"))));
    }
    let limit = number(&mut client, "used_memory") - 40_000;
    client.ok(&format!("CONFIG SET maxmemory {limit}"));
    // Another worker may have begun, and is waited for by nobody.
    tests::wait_for("room", || (number(&mut client, "evicted_keys") >= 30).then_some(()));
    // What is evicted makes messages of ten kilobytes each, which sockets take at once.
    let counts: Vec<u64> = (0..5).map(|_| number(&mut client, "evicted_keys")).collect();
    assert!(counts.iter().all(|count| (30..=45).contains(count)), "{counts:?}");
}

fn title(client: &mut Client) -> String {
    let pid = number(client, "process_id");
    let shown = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).expect("the server runs");
    shown.trim_end_matches('\0').to_string()
}

#[test]
#[cfg_attr(shoal_portable, ignore = "the portable form sets no title")]
fn the_process_has_a_title() {
    let server = Server::start(&["--save", "", "--cluster-enabled", "yes", "--bind", "127.0.0.1"]);
    let mut client = server.client();
    let shown = title(&mut client);
    assert!(shown.ends_with(&format!("/shoal-server 127.0.0.1:{} [cluster]", server.port)), "{shown}");
    let long = "x".repeat(150);
    client.ok(&format!("CONFIG SET proc-title-template {long}-{{port}}"));
    assert_eq!(title(&mut client), format!("{long}-{}", server.port));
    client.ok("CONFIG SET proc-title-template x");
    assert_eq!(title(&mut client), "x");
    assert!(client.call("CONFIG SET proc-title-template {nonsense}").is_error());
    assert_eq!(title(&mut client), "x");
}

#[test]
fn migrate_keeps_its_connection_and_opens_it_anew_when_it_has_ended() {
    let (source, target) = (Server::start(&["--save", ""]), Server::start(&["--save", ""]));
    let (mut from, mut to) = (source.client(), target.client());
    let mut migrate = |name: &str, db: u16| {
        from.ok(&format!("SET {name} 1"));
        assert_eq!(from.text(&format!("MIGRATE 127.0.0.1 {} {name} {db} 60000", target.port)), "OK");
        assert_eq!(from.ok(&format!("EXISTS {name}")), Value::Int(0));
        number(&mut from, "migrate_cached_sockets")
    };
    assert_eq!(migrate("a", 0), 1);
    let connections = number(&mut to, "total_connections_received");
    assert_eq!((migrate("b", 9), migrate("c", 0)), (1, 1));
    assert_eq!(number(&mut to, "total_connections_received"), connections);
    assert_eq!(to.ok("EXISTS a c"), Value::Int(2));
    to.ok("CLIENT KILL TYPE normal SKIPME yes");
    migrate("d", 9);
    assert_eq!(number(&mut to, "total_connections_received"), connections + 1);
    to.ok("SELECT 9");
    assert_eq!(to.ok("EXISTS b d"), Value::Int(2));
}
