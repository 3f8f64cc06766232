//! A script runs whole, whatever keys it uses and however many workers there are.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::thread::scope;
use tests::{Client, Server, Value, wait_for};

fn start(more: &[&str]) -> Server {
    Server::start(&[&["--workers", "4", "--workers-active", "4", "--save", ""], more].concat())
}

fn run(client: &mut Client, args: &[&str]) -> Value {
    let reply = client.try_call(args).unwrap();
    assert!(!format!("{reply:?}").contains("Error("), "{args:?}: {reply:?}");
    reply
}

fn is_busy(reply: &Value) -> bool {
    format!("{reply:?}").contains("BUSY")
}

/// A client whose script, which declares `key`, runs by now and is slow. It takes a worker that is not behind a slow script.
fn slow(server: &Server, script: &str, key: &str) -> Client {
    let mut other = server.client();
    wait_for("a script that runs", || {
        let mut client = server.client();
        // A script behind a slow one on the same side thread is told BUSY.
        if is_busy(&client.call("EVAL return(1) 0")) {
            return None;
        }
        client.send(&["EVAL", script, "1", key]).unwrap();
        let mut is_held = || is_busy(&other.call(&format!("EXISTS {key}")));
        tests::eventually("its key is held", || client.has_reply() || is_held());
        // Beside a slow script it is also told BUSY if it comes just when EXISTS holds the slot.
        if client.has_reply() {
            assert!(is_busy(&client.receive().unwrap()));
            return None;
        }
        Some(client)
    })
}

/// Writes its own key first, and then the same others as all scripts, beginning with a different one.
const BODY: &str =
    "redis.call('INCR', KEYS[1]) for i = 1, 20 do redis.call('INCR', 'job:' .. (i + ARGV[1]) % 20) end";

#[test]
fn scripts_that_write_first_and_find_their_keys_later_run_whole() {
    const ROUNDS: usize = 60;
    let mut server = start(&["--appendonly", "yes"]);
    let replica = Server::start(&["--save", "", "--replicaof", "127.0.0.1", &server.port.to_string()]);
    let mut client = server.client();
    let library = format!("#!lua name=jobs\nredis.register_function('add', function(KEYS, ARGV) {BODY} end)");
    run(&mut client, &["FUNCTION", "LOAD", &library]);
    let sha = run(&mut client, &["SCRIPT", "LOAD", BODY]).as_text().unwrap().to_string();
    let work = |number: usize| {
        let (mut client, key) = (server.client(), format!("begun:{number}"));
        for round in 0..ROUNDS {
            let (start, new) = ((round * 7 + number).to_string(), format!("{BODY} -- {number} {round}"));
            match number % 4 {
                0 => run(&mut client, &["EVALSHA", &sha, "1", &key, &start]),
                1 => run(&mut client, &["FCALL", "add", "1", &key, &start]),
                2 if round % 4 == 0 => {
                    client.ok("MULTI");
                    run(&mut client, &["EVAL", &new, "1", &key, &start]);
                    run(&mut client, &["EXEC"])
                }
                _ => run(&mut client, &["EVAL", &new, "1", &key, &start]),
            };
        }
    };
    let all_jobs = format!("MGET{}", (0..20).map(|job| format!(" job:{job}")).collect::<String>());
    let jobs_done = |client: &mut Client| {
        let counts = client.ok(&all_jobs).as_list().unwrap().to_vec();
        assert!(counts.iter().all(|count| *count == counts[0]), "half of a script is seen: {counts:?}");
        counts[0].as_text().map_or(0, |count| count.parse().unwrap())
    };
    let mut of_replica = replica.client();
    wait_for("the replica's link", || (of_replica.info("master_link_status") == "up").then_some(()));
    scope(|threads| {
        let work = &work;
        let writers: Vec<_> = (0..8).map(|number| threads.spawn(move || work(number))).collect();
        while !writers.iter().all(|writer| writer.is_finished()) {
            jobs_done(&mut client);
            jobs_done(&mut of_replica);
        }
    });
    assert_eq!(jobs_done(&mut client), 8 * ROUNDS);
    wait_for("the replica", || (jobs_done(&mut of_replica) == 8 * ROUNDS).then_some(()));
    server.kill();
    server.restart(&["--save", "", "--appendonly", "yes"]);
    assert_eq!(jobs_done(&mut server.client()), 8 * ROUNDS);
}

#[test]
fn commands_for_the_whole_database_follow_a_write() {
    let server = start(&[]);
    let mut client = server.client();
    let commands = [
        "SCAN 0",
        "KEYS *",
        "DBSIZE",
        "RANDOMKEY",
        "SORT list",
        "SORT list BY weight:* GET name:*",
        "SELECT 1",
        "FT.CREATE index SCHEMA text TEXT",
        "FT.SEARCH index *",
        "FT.DROPINDEX index",
        "SWAPDB 2 3",
        "FLUSHDB",
    ];
    let write = "redis.call('RPUSH', KEYS[1], 1)";
    for (number, command) in commands.into_iter().enumerate() {
        let words: Vec<&str> = command.split(' ').collect();
        // Each script is new: nothing was learnt of it.
        let given = format!("{write} redis.call(unpack(ARGV)) return {number}");
        let built = format!("{write} redis.call(ARGV[1]:lower(), unpack(ARGV, 2)) return {number}");
        let library = format!("#!lua name=l\nredis.register_function('f', function(KEYS, ARGV) {given} end)");
        run(&mut client, &["FUNCTION", "LOAD", "REPLACE", &library]);
        let ways = [["EVAL", &given], ["EVAL", &built], ["FCALL", "f"]];
        let is_once = command.contains("CREATE") || command.contains("DROP");
        for way in &ways[..if is_once { 1 } else { 3 }] {
            let reply = run(&mut client, &[way, &["1", "list"][..], &words].concat());
            assert_eq!(reply.as_int(), Some(number as i64));
        }
    }
}

#[test]
fn scripts_with_declared_keys_run_at_the_same_time_and_beside_one_that_has_none() {
    let server = start(&["--busy-reply-threshold", "20"]);
    let declared = "local key = KEYS[1] redis.call('INCR', key) while true do end";
    let roaming = "redis.call('INCR', KEYS[1] .. ':more') while true do end";
    let _running = [slow(&server, declared, "a"), slow(&server, declared, "b"), slow(&server, roaming, "c")];
    let mut client = server.client();
    for key in ["a", "b", "c", "c:more"] {
        wait_for("a key to be held", || is_busy(&client.call(&format!("GET {key}"))).then_some(()));
    }
    client.ok("SET free 1");
}

#[test]
fn a_script_that_has_written_waits_for_a_slow_one_which_can_be_killed() {
    let server = start(&["--busy-reply-threshold", "20"]);
    let mut holder = slow(&server, "while true do end", "held");
    let mut waiter = slow(&server, "redis.call('INCR', KEYS[1]) return redis.call('INCR', 'held')", "own");
    let mut client = server.client();
    wait_for("its first write", || (client.ok("DBSIZE").as_int() == Some(1)).then_some(()));
    client.ok("SET free 1");
    client.ok("SCRIPT KILL");
    assert!(format!("{:?}", holder.receive().unwrap()).contains("Script killed by user"));
    assert_eq!(waiter.receive().unwrap().as_int(), Some(1));
    assert_eq!((client.text("GET own"), client.text("GET held")), ("1".into(), "1".into()));
}

/// The threads beside its workers that a server has started so far.
fn other_threads(server: &Server) -> Vec<String> {
    let tasks = std::fs::read_dir(format!("/proc/{}/task", server.info("process_id"))).unwrap();
    let names = tasks.filter_map(|task| std::fs::read_to_string(task.unwrap().path().join("comm")).ok());
    names.filter(|name| name == "pool\n").collect()
}

/// One worker, on which no script is moved for its time.
fn start_patient(more: &[&str]) -> Server {
    let server =
        Server::start(&[&["--workers", "1", "--save", "", "--enable-debug-command", "yes"], more].concat());
    server.client().ok("DEBUG SET-SCRIPTS-SHORT 1");
    server
}

#[test]
fn a_short_script_never_changes_threads() {
    let server = start_patient(&[]);
    let mut client = server.client();
    let loops = "local n = redis.call('INCR', KEYS[1]) while n > 0 do n = n - 1 end";
    let may_list = "for i = 1, 3 do redis.call('INCR', 'n') end if ARGV[2] then redis.call('KEYS', '*') end";
    for script in [BODY, loops, may_list, "return redis.call('GET', 'job:1')"] {
        run(&mut client, &["EVAL", script, "1", "own", "0"]);
    }
    assert_eq!((client.text("GET own"), other_threads(&server)), ("2".into(), vec![]));
}

#[test]
fn a_script_that_moves_with_the_global_lock_runs_whole_and_its_flush_is_saved_before_the_reply() {
    for (bytes, threads) in [("1", 0), ("1000000", 1)] {
        let mut server = start_patient(&["--save", "3600 1"]);
        let (mut client, mut other) = (server.client(), server.client());
        let script = "redis.call('SET', 'half', 1) local long = string.rep('x', ARGV[1]) redis.call('FLUSHALL') return redis.call('DBSIZE')";
        client.ok("SET old 1");
        client.ok("SAVE");
        client.send(&["EVAL", script, "0", bytes]).unwrap();
        assert_eq!(other.run("EXISTS half"), "0");
        assert_eq!(client.receive().unwrap(), Value::Int(0));
        assert_eq!(other_threads(&server).len(), threads);
        server.kill();
        server.restart(&[]);
        assert_eq!(server.run("DBSIZE"), "0");
    }
}

#[test]
fn a_script_that_moves_keeps_its_place_in_the_pipeline_and_in_the_log() {
    let mut server = start_patient(&["--appendonly", "yes"]);
    let mut client = server.client();
    let script = "redis.call('RPUSH', 'order', 2) local long = string.rep('x', 1e6) return redis.call('RPUSH', 'order', 3)";
    client.ok("SELECT 3");
    let commands: [&[&str]; 3] = [&["RPUSH", "order", "1"], &["EVAL", script, "0"], &["RPUSH", "order", "4"]];
    commands.iter().for_each(|command| client.send(command).unwrap());
    assert_eq!([(); 3].map(|()| client.receive().unwrap().as_int()), [1, 3, 4].map(Some));
    assert_eq!(other_threads(&server), ["pool\n"]);
    assert!(server.info("cmdstat_rpush").starts_with("calls=4,"));
    server.kill();
    server.restart(&["--save", "", "--appendonly", "yes"]);
    let mut client = server.client();
    client.ok("SELECT 3");
    assert_eq!(client.text("EVAL return(table.concat(redis.call('LRANGE','order',0,-1))) 0"), "1234");
}

#[test]
fn a_script_waits_for_the_disk_before_it_begins_or_on_another_thread() {
    let server = start_patient(&["--cold-dir", "cold", "--maxmemory", "100mb"]);
    let mut client = server.client();
    run(&mut client, &["SET", "cold", &"x".repeat(1000)]);
    let read = "return #redis.call('GET', 'cold')";
    for (script, threads) in [(read.to_string(), 0), (format!("redis.call('INCR', 'own') {read}"), 1)] {
        client.ok("DEBUG COLD cold");
        assert_eq!(run(&mut client, &["EVAL", &script, "0"]).as_int(), Some(1000));
        assert_eq!(other_threads(&server).len(), threads);
    }
    assert_eq!(client.text("GET own"), "1");
}

#[test]
fn a_script_waits_for_keys_that_migrate() {
    let server = Server::start(&["--workers", "1", "--save", ""]);
    let target = TcpListener::bind("127.0.0.1:0").unwrap();
    let (mut mover, mut client) = (server.client(), server.client());
    client.ok("SET moving 10");
    let port = target.local_addr().unwrap().port().to_string();
    mover.send(&["MIGRATE", "127.0.0.1", &port, "moving", "0", "30000"]).unwrap();
    let mut link = target.accept().unwrap().0;
    client
        .send(&["EVAL", "redis.call('INCR', KEYS[1]) return redis.call('INCR', 'moving')", "1", "own"])
        .unwrap();
    let mut other = server.client();
    wait_for("the script to be read", || other.text("CLIENT LIST").contains("cmd=eval").then_some(()));
    // The side thread comes to this one when it has tried the other.
    other.ok("EVAL return(1) 0");
    assert_eq!(other.call("GET own"), Value::Null);
    // The target says OK to each command until the link ends.
    std::thread::spawn(move || {
        let (mut bytes, mut piece) = (Vec::new(), [0; 1024]);
        while let Ok(len @ 1..) = link.read(&mut piece) {
            bytes.extend(&piece[..len]);
            while let Some((_, len)) = proto::resp::decode(&bytes).unwrap() {
                bytes.drain(..len);
                link.write_all(b"+OK\r\n").unwrap();
            }
        }
    });
    assert_eq!(mover.receive().unwrap().as_text(), Some("OK"));
    assert_eq!(client.receive().unwrap().as_int(), Some(1));
    assert_eq!((other.text("GET own"), other.text("GET moving")), ("1".into(), "1".into()));
}

#[test]
fn undeclared_keys_may_be_on_flash_reserved_or_in_a_snapshot() {
    const ROUNDS: usize = 40;
    let server = start(&["--cold-dir", "cold", "--maxmemory", "100mb", "--enable-debug-command", "yes"]);
    let mut client = server.client();
    run(&mut client, &["EVAL", "for i = 1, 6000 do redis.call('SADD', 'large', 'm' .. i) end", "0"]);
    run(&mut client, &["SET", "cold", &"x".repeat(1000)]);
    scope(|threads| {
        let writer = threads.spawn(|| {
            let mut client = server.client();
            for round in 0..ROUNDS {
                client.ok("DEBUG COLD cold");
                let script = format!(
                    "redis.call('INCR', KEYS[1]) redis.call('APPEND', 'cold', 'y') redis.call('SADD', 'large', {round})"
                );
                run(&mut client, &["EVAL", &script, "1", "own"]);
            }
        });
        while !writer.is_finished() {
            // It is refused while one is under way.
            client.call("BGSAVE");
            client.ok("SMEMBERS large");
        }
    });
    let lens = ["STRLEN cold", "SCARD large"].map(|line| client.ok(line).as_int().unwrap() as usize);
    assert_eq!((client.text("GET own"), lens), (ROUNDS.to_string(), [1000 + ROUNDS, 6000 + ROUNDS]));
}

#[test]
fn a_script_of_a_cluster_is_refused_only_keys_of_other_slots() {
    let server = start(&["--cluster-enabled", "yes"]);
    let mut client = server.client();
    client.ok("CLUSTER ADDSLOTSRANGE 0 16383");
    wait_for("the cluster", || (client.call("SET {a}n 0").as_text() == Some("OK")).then_some(()));
    let script = "redis.call('INCR', KEYS[1]) return redis.call(ARGV[1]:upper(), unpack(ARGV, 2))";
    let mut call =
        |words: &[&str]| client.try_call(&[&["EVAL", script, "1", "{a}n"], words].concat()).unwrap();
    assert_eq!(call(&["dbsize"]).as_int(), Some(1));
    assert_eq!(call(&["incr", "{a}other"]).as_int(), Some(1));
    assert_eq!(
        call(&["cluster", "countkeysinslot", &proto::Slot::of_key(b"a").to_string()]).as_int(),
        Some(2)
    );
    assert!(format!("{:?}", call(&["incr", "b"])).contains("non local key"));
}
