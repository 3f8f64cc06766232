//! Each waiter gets its turn beside clients that keep its locks busy, and the node's own work waits for scripts.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use tests::{Client, Cluster, Server, Value, eventually};

/// Each has a list of its own, whose name stands for `$`.
const HOLDERS: usize = 4;
/// One is running, and one may be on its way before the waiter and another before its reply. The rest is for a busy machine.
const PASSES_MAX: usize = 5 * HOLDERS;
const WORKERS: [&str; 6] = ["--workers", "6", "--workers-active", "6", "--busy-reply-threshold", "0"];

/// It writes, runs until somebody subscribes to `go`, and writes again.
pub const HALTING: &str =
    "redis.call('INCR', KEYS[1]) while redis.call('PUBSUB', 'NUMSUB', 'go')[2] == 0 do end
    return redis.call('INCR', KEYS[1])";

fn script(first: &str, keys: &str) -> String {
    format!("EVAL \"redis.call({first}) for i = 1, 2000000 do end\" {keys}")
}

/// Commands of some ten milliseconds that only read.
fn readers() -> Vec<(&'static str, String)> {
    vec![
        ("scripts", script("'LLEN', KEYS[1]", "1 $")),
        ("scripts with undeclared keys", script("'LLEN', ARGV[1]", "0 $")),
        ("scripts under the global lock", script("'DBSIZE'", "0")),
        ("transactions with scripts", format!("MULTI\n{}\nEXEC", script("'LLEN', KEYS[1]", "1 $"))),
        ("long commands", "SORT_RO $ LIMIT 0 1".into()),
        ("pipelines of short commands", ["LPOS $ none MAXLEN 2000"; 500].join("\n")),
    ]
}

/// Sends the lines together, and returns the last reply.
fn pipeline(client: &mut Client, lines: &str) -> Value {
    client.send_raw(format!("{lines}\n").as_bytes()).unwrap();
    let mut replies = Vec::from_iter(lines.lines().map(|_| client.receive().unwrap()));
    assert!(!replies.iter().any(Value::is_error), "{replies:?}");
    replies.pop().unwrap()
}

fn fill(server: &Server) {
    for list in 0..HOLDERS {
        let fill = format!(
            "EVAL \"for i = 1, 30000 do redis.call('RPUSH', KEYS[1], i * 7919 % 30011) end\" 1 {list}"
        );
        pipeline(&mut server.client(), &fill);
    }
}

/// Counts the commands of holders that end while each waiter waits. A median, since a thread can lose its core at any time.
fn check_turns(server: &Server, (kind, holder): &(&str, String), mut client: Client, waiters: &[&str]) {
    let (ended, is_over) = (&AtomicUsize::new(0), &AtomicBool::new(false));
    std::thread::scope(|threads| {
        for list in 0..HOLDERS {
            let (mut client, command) = (server.client(), holder.replace('$', &list.to_string()));
            threads.spawn(move || {
                while !is_over.load(Relaxed) {
                    pipeline(&mut client, &command);
                    ended.fetch_add(1, Relaxed);
                }
            });
        }
        let waiting = threads.spawn(move || {
            for waiter in waiters {
                let mut passes = [(); 5].map(|()| {
                    let last = ended.load(Relaxed);
                    eventually("the holders go on", || ended.load(Relaxed) >= last + 2);
                    let before = ended.load(Relaxed);
                    pipeline(&mut client, waiter);
                    ended.load(Relaxed) - before
                });
                passes.sort_unstable();
                println!("{passes:?} {kind} have passed {:?}", &waiter[..waiter.len().min(40)]);
                assert!(passes[2] <= PASSES_MAX);
            }
        });
        let result = waiting.join();
        is_over.store(true, Relaxed);
        result.unwrap();
    });
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn few_later_commands_pass_a_client_that_waits() {
    let server = Server::start(&WORKERS);
    fill(&server);
    let waiters = [
        "LSET 0 0 1",
        "EXISTS 0 1 2 3",
        "MULTI\nLSET 0 0 1\nEXISTS 1 2 3\nEXEC",
        "EVAL return 4 0 1 2 3",
        "EVAL \"for i = 0, 1 do redis.call('LSET', i, 0, 1) end\" 0",
        "SWAPDB 1 2",
        "KEYS *",
        &format!("EXISTS 0 1 2 3{}", " none".repeat(3000)),
    ];
    let writers = ("scripts that write undeclared keys", script("'LSET', ARGV[1], 0, 1", "0 $"));
    for holder in readers().iter().chain([&writers]) {
        // The last two run at a lower priority than workers. Beside pipelines they wait for a core, and not for a lock.
        let count = waiters.len() - if holder.0.starts_with("pipelines") { 2 } else { 0 };
        check_turns(&server, holder, server.client(), &waiters[..count]);
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn few_readers_at_a_replica_pass_the_stream_of_its_primary() {
    let (primary, replica) = (Server::start(&[]), Server::start(&WORKERS));
    fill(&primary);
    replica.replicate(&primary);
    replica.catch_up(&primary);
    let waiters =
        ["MULTI\nLSET 0 0 1\nLSET 1 0 1\nLSET 2 0 1\nLSET 3 0 1\nEXEC\nWAIT 1 0", "SWAPDB 1 2\nWAIT 1 0"];
    for holder in &readers() {
        check_turns(&replica, holder, primary.client(), &waiters);
    }
}

/// Starts [`HALTING`] on a key, and waits for its first write. `arguments`: more than a worker takes send it to the side thread.
pub fn halt(server: &Server, key: &str, arguments: usize) -> Client {
    let (mut client, before) = (server.client(), server.run("DBSIZE"));
    client.send(&[vec!["EVAL", HALTING, "1", key], vec!["x"; arguments]].concat()).unwrap();
    eventually("the script has written", || server.run("DBSIZE") != before);
    client
}

/// Waits until something waits for the global lock behind a slow script. Later scripts get BUSY then, and short commands run.
fn await_waiter(server: &Server) {
    let mut client = server.client();
    eventually("the node waits", || client.run("EVAL return 0").starts_with("BUSY"));
    assert_eq!(client.run("SET f 1"), "OK");
}

#[test]
fn the_work_of_a_node_waits_for_a_script_that_has_written() {
    let nodes = Cluster::new().shards(2).args(&["--busy-reply-threshold", "400"]).start();
    let (server, target) = (&nodes[0].server, nodes[1].server.run("CLUSTER MYID"));
    let key_slot = proto::Slot::of_key(b"b");
    let works: [(&str, &dyn Fn() -> bool); 3] = [
        ("FT.CREATE books SCHEMA title TEXT", &|| server.run("FT._LIST") == "books"),
        (&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 0 NODE {target}"), &|| {
            nodes[1].owns(proto::Slot::default())
        }),
        (&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {key_slot} {key_slot} NODE {target}"), &|| {
            nodes[1].owns(key_slot)
        }),
    ];
    for (number, (command, is_done)) in works.iter().enumerate() {
        let (mut script, mut operator, mut signal) =
            (halt(server, &format!("{{b}}{number}"), 0), server.client(), server.client());
        operator.send_raw(format!("{command}\n").as_bytes()).unwrap();
        // A migration waits for the script's own slot first, which holds up no other script.
        if number < 2 {
            await_waiter(server);
        } else {
            eventually("the script is slow", || server.run("GET b").starts_with("BUSY"));
        }
        signal.ok("SUBSCRIBE go");
        assert_eq!(script.receive_text(), "2", "{command}");
        signal.ok("UNSUBSCRIBE");
        assert!(!operator.receive().unwrap().is_error(), "{command}");
        eventually(command, is_done);
    }
    assert_eq!(nodes[1].server.run("MGET {b}0 {b}1 {b}2"), "2 2 2");
}

/// Runs until somebody subscribes to `go`.
const AWAIT_GO: &str = "while redis.call('PUBSUB', 'NUMSUB', 'go')[2] == 0 do end";

#[test]
fn a_slot_is_given_up_after_its_script_and_not_with_the_key_that_it_makes() {
    let nodes = Cluster::new().shards(2).args(&["--busy-reply-threshold", "400"]).start();
    let (server, target) = (&nodes[0].server, nodes[1].server.run("CLUSTER MYID"));
    let slot = proto::Slot::of_key(b"b");
    for (lines, reply) in [
        ("CLUSTER FLUSHSLOTS".into(), "ERR DB must be empty"),
        (format!("CLUSTER SETSLOT {slot} NODE {target}"), "ERR Can't assign hashslot"),
        (format!("MULTI\nCLUSTER DELSLOTS {slot}\nCLUSTER ADDSLOTS {slot}\nEXEC"), "OK OK"),
    ] {
        let (mut script, mut operator, mut signal) = (server.client(), server.client(), server.client());
        script.ok("FLUSHALL");
        script.send(&["EVAL", &format!("{AWAIT_GO} return redis.call('INCR', KEYS[1])"), "1", "b"]).unwrap();
        eventually("the script is slow", || server.run("GET b").starts_with("BUSY"));
        operator.send_raw(format!("{lines}\n").as_bytes()).unwrap();
        await_waiter(server);
        signal.ok("SUBSCRIBE go");
        assert_eq!(script.receive_text(), "1", "{lines}");
        signal.ok("UNSUBSCRIBE");
        let replies = Vec::from_iter(lines.lines().map(|_| operator.receive_text()));
        assert!(replies.last().unwrap().starts_with(reply), "{replies:?}");
        assert_eq!(server.run("GET b"), "1");
    }
}

#[test]
fn a_replica_whose_stream_waits_for_a_script_reads_on_and_sends_signs_of_life() {
    let (primary, replica) = (Server::start(&[]), Server::start(&WORKERS));
    replica.replicate(&primary);
    replica.catch_up(&primary);
    let (mut script, mut signal) = (replica.client(), replica.client());
    script.send(&["EVAL", AWAIT_GO, "1", "n"]).unwrap();
    eventually("the script runs", || replica.run("INFO commandstats").contains("numsub"));
    let offset = |server: &Server, name| server.info(name).parse::<u64>().unwrap();
    for _ in 0..2 {
        primary.client().ok("INCR n");
        let sent = offset(&primary, "master_repl_offset");
        eventually("the write has arrived", || offset(&replica, "slave_read_repl_offset") >= sent);
        assert!(offset(&replica, "slave_repl_offset") < sent);
    }
    let age_and_idle = || {
        let link = primary.run("CLIENT LIST TYPE replica");
        ["age=", "idle="].map(|name| {
            link.split(' ').find_map(|field| field.strip_prefix(name)?.parse::<u64>().ok()).unwrap()
        })
    };
    let [age_before, _] = age_and_idle();
    eventually(
        "a later sign of life",
        || matches!(age_and_idle(), [age, idle] if age > age_before + idle + 1),
    );
    signal.ok("SUBSCRIBE go");
    eventually("both writes are applied", || replica.run("GET n") == "2");
}

#[test]
fn a_replica_applies_what_it_has_received_before_it_becomes_a_primary() {
    for (lines, name) in [("REPLICAOF NO ONE", "replicaof"), ("MULTI\nSLAVEOF NO ONE\nEXEC", "exec")] {
        let (primary, replica) = (Server::start(&[]), Server::start(&WORKERS));
        replica.replicate(&primary);
        replica.catch_up(&primary);
        let (mut script, mut operator, mut signal) = (replica.client(), replica.client(), replica.client());
        script.send(&["EVAL", AWAIT_GO, "1", "n"]).unwrap();
        eventually("the script runs", || replica.run("INFO commandstats").contains("numsub"));
        pipeline(&mut primary.client(), &["INCR n\nSWAPDB 1 2"; 500].join("\n"));
        let offset = |server: &Server, name| server.info(name).parse::<u64>().unwrap();
        let sent = offset(&primary, "master_repl_offset");
        eventually("all has arrived", || offset(&replica, "slave_read_repl_offset") >= sent);
        operator.send_raw(format!("{lines}\n").as_bytes()).unwrap();
        eventually("the operator waits", || replica.run("CLIENT LIST").contains(&format!("cmd={name}")));
        signal.ok("SUBSCRIBE go");
        assert!(lines.lines().all(|_| !operator.receive().unwrap().is_error()));
        assert_eq!((replica.info("role"), replica.run("GET n")), ("master".into(), "500".into()));
    }
}
