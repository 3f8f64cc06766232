//! Connections that move from worker to worker: whoever uses one does not notice.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use tests::{Client, Server, Value, wait_for};

const WORKERS: usize = 3;

fn start() -> Server {
    Server::start(&["--workers", &WORKERS.to_string(), "--save", ""])
}

/// New clients go to each worker in turn, also under a low load.
fn start_spread() -> Server {
    let workers = WORKERS.to_string();
    Server::start(&["--workers", &workers, "--workers-active", &workers, "--save", ""])
}

fn moves(client: &mut Client) -> u64 {
    client.info("worker_moves").parse().expect("a number")
}

/// So many clients are left, and stand in the list.
fn wait_for_clients(client: &mut Client, count: usize) {
    wait_for("clients to be gone", || (client.info("connected_clients") == count.to_string()).then_some(()));
    assert_eq!(client.text("CLIENT LIST").lines().count(), count);
}

/// So many workers serve, and `least` connections have moved because of that.
fn gather(client: &mut Client, active: usize, least: u64) {
    let before = moves(client);
    client.ok(&format!("CONFIG SET workers-active {active}"));
    wait_for("connections to move", || (moves(client) >= before + least).then_some(()));
    assert_eq!(client.info("workers_active"), active.to_string());
}

/// How many workers have clients.
fn serving(client: &mut Client) -> usize {
    client.info("workers_clients").split(',').filter(|count| *count != "0").count()
}

/// Sets a flag at its end, however that comes: threads that wait for it would hide a failure.
struct SetAtEnd<'a>(&'a AtomicBool);

impl Drop for SetAtEnd<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Pipelines of writes whose replies tell their order, until the end is asked for and for a few more.
fn count_up(mut client: Client, key: &str, is_over: &AtomicBool) -> i64 {
    const PIPELINE: i64 = 20;
    let (mut count, mut left) = (0, 3);
    while left > 0 {
        left -= is_over.load(Ordering::Relaxed) as u32;
        let sent = format!("INCR {key}\r\nGET {key}\r\n").repeat(PIPELINE as usize);
        // In two pieces, so that a worker meets commands that have not come whole.
        let (first, second) = sent.as_bytes().split_at(count as usize * 7 % sent.len());
        client.send_raw(first).expect("it serves");
        client.send_raw(second).expect("it serves");
        for _ in 0..PIPELINE {
            count += 1;
            assert_eq!(client.receive().expect("it serves"), Value::Int(count));
            let got = client.receive().expect("it serves");
            assert_eq!(got.as_text(), Some(count.to_string().as_str()));
        }
    }
    count
}

#[test]
fn connections_that_are_busy_move_and_nothing_is_lost() {
    let server = start();
    let mut client = server.client();
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let busy: Vec<_> = (0..9)
            .map(|i| {
                let (server, is_over) = (&server, &is_over);
                scope.spawn(move || count_up(server.client(), &format!("key:{i}"), is_over))
            })
            .collect();
        let end = SetAtEnd(&is_over);
        for active in [1, 3, 2, 1, 2, 3, 1, 3] {
            client.ok(&format!("CONFIG SET workers-active {active}"));
            // The next change comes when all have moved that are to: few that are left over may stay where they are.
            wait_for("the change", || (client.info("workers_active") == active.to_string()).then_some(()));
            wait_for("connections to move", || (serving(&mut client) == active).then_some(()));
        }
        // Each change but perhaps the first moves one at least.
        assert!(moves(&mut client) >= 7);
        drop(end);
        for (i, busy) in busy.into_iter().enumerate() {
            let count = busy.join().expect("it counted");
            assert_eq!(client.text(&format!("GET key:{i}")), count.to_string());
        }
    });
    wait_for_clients(&mut client, 1);
}

#[test]
fn what_a_client_has_set_up_goes_with_it() {
    let server = start_spread();
    let mut client = server.client();
    let mut others: Vec<(i64, Client)> = (0..12)
        .map(|i| {
            let mut other = server.client();
            let id = other.ok("CLIENT ID").as_int().expect("a number");
            other.ok(&format!("SELECT {}", i % 3));
            other.ok(&format!("CLIENT SETNAME name{i}"));
            if i % 2 == 0 {
                other.ok("HELLO 3");
            }
            (id, other)
        })
        .collect();
    client.ok("ACL SETUSER limited on nopass ~* +@all -get");
    others[0].1.ok("AUTH limited x");
    for active in [1, WORKERS, 1] {
        gather(&mut client, active, 8);
        for (i, (id, other)) in others.iter_mut().enumerate() {
            assert_eq!(other.ok("CLIENT ID"), Value::Int(*id));
            assert_eq!(other.text("CLIENT GETNAME"), format!("name{i}"));
            assert!(other.text("CLIENT INFO").contains(&format!(" db={} ", i % 3)));
            assert_eq!(matches!(other.ok("CONFIG GET port"), Value::Map(_)), i % 2 == 0);
        }
        assert!(others[0].1.call("GET key").is_error());
    }
    let (id, mut killed) = others.pop().expect("there are more");
    assert_eq!(client.ok(&format!("CLIENT KILL ID {id}")), Value::Int(1));
    assert!(killed.try_call(&["PING"]).is_err());
    wait_for_clients(&mut client, 12);
}

#[test]
fn what_is_under_way_ends_as_it_would_have() {
    let server = start_spread();
    let mut client = server.client();
    // Each stands on every worker.
    let of_each = |line: &str| -> Vec<Client> {
        (0..WORKERS)
            .map(|_| {
                let mut client = server.client();
                client.ok(line);
                client
            })
            .collect()
    };
    let mut queueing = of_each("MULTI");
    queueing.iter_mut().for_each(|c| assert_eq!(c.text("INCR counted"), "QUEUED"));
    let mut watching = of_each("WATCH watched");
    let mut listening = of_each("SUBSCRIBE channel");
    let mut looking_on = of_each("MONITOR");
    let mut waiting = of_each("PING");
    waiting.iter_mut().for_each(|c| c.send(&["BLPOP", "list", "0"]).expect("it serves"));
    let mut half_said = of_each("PING");
    half_said.iter_mut().for_each(|c| c.send_raw(b"*2\r\n$3\r\nGET\r\n$7\r\ncou").expect("it serves"));
    wait_for("all to wait", || (client.info("blocked_clients") == WORKERS.to_string()).then_some(()));
    // Nothing keeps these where they are; with them each worker has looked at all of its connections.
    let mut others = of_each("PING");
    for active in [1, WORKERS, 1] {
        gather(&mut client, active, 2);
    }
    others.iter_mut().for_each(|c| assert_eq!(c.text("PING"), "PONG"));
    for queueing in &mut queueing {
        assert!(matches!(queueing.ok("EXEC"), Value::Array(replies) if replies.len() == 1));
    }
    client.ok("SET watched 1");
    for watching in &mut watching {
        assert_eq!(watching.ok("MULTI").as_text(), Some("OK"));
        assert_eq!(watching.ok("EXEC"), Value::Null);
    }
    assert_eq!(client.ok("PUBLISH channel said"), Value::Int(WORKERS as i64));
    for listening in &mut listening {
        let said = listening.receive().expect("it is told");
        assert_eq!(said.as_list().and_then(|l| l[2].as_text()), Some("said"));
    }
    client.ok("RPUSH list a b c d");
    for waiting in &mut waiting {
        assert!(waiting.receive().expect("it is served").as_list().is_some());
        assert_eq!(waiting.text("PING"), "PONG");
    }
    for half_said in &mut half_said {
        half_said.send_raw(b"nted\r\n").expect("it serves");
        assert_eq!(half_said.receive().expect("it serves").as_text(), Some(WORKERS.to_string().as_str()));
    }
    client.ok("ECHO the-last");
    for looking_on in &mut looking_on {
        wait_for("the last command", || {
            let line = looking_on.receive().expect("it is told");
            line.as_text().is_some_and(|line| line.contains("the-last")).then_some(())
        });
    }
    drop((queueing, watching, listening, looking_on, waiting, half_said, others));
    wait_for_clients(&mut client, 1);
    client.ok("CONFIG SET workers-active 0");
    wait_for("all to serve", || (client.info("workers_active") == WORKERS.to_string()).then_some(()));
}

fn lent(client: &mut Client) -> usize {
    client.info("workers_lent_clients").parse().expect("a number")
}

#[test]
fn under_a_low_load_one_worker_serves_until_a_burst_or_a_long_command_comes() {
    let server = start();
    let mut clients = Vec::from_iter((0..2 * WORKERS).map(|_| server.client()));
    let client = &mut clients[0];
    for (sent, replies) in [("PING\r\n".repeat(200), 200), (format!("DEL{}\r\n", " k".repeat(3000)), 1)] {
        wait_for("clients to be lent", || (lent(client) >= 3).then_some(()));
        let before = moves(client);
        client.send_raw(sent.as_bytes()).expect("it serves");
        (0..replies).for_each(|_| assert!(!client.receive().expect("it serves").is_error()));
        wait_for("them to go back", || (moves(client) >= before + 3).then_some(()));
    }
    wait_for("clients to be lent", || (lent(client) >= 3).then_some(()));
    let mut slow = server.client();
    slow.send(&["EVAL", "while true do end", "0"]).expect("it serves");
    wait_for("them to go back beside a slow script", || (lent(client) == 0).then_some(()));
    wait_for("the script to be killed", || (!client.call("SCRIPT KILL").is_error()).then_some(()));
    drop(slow);
    wait_for("clients to be lent", || (lent(client) >= 3).then_some(()));
    clients.truncate(1);
    wait_for("nobody to be lent", || (lent(&mut clients[0]) <= 1).then_some(()));
    wait_for("one client", || (serving(&mut clients[0]) == 1).then_some(()));
}

#[test]
fn subscribers_that_are_lent_get_each_message_in_its_order() {
    let server = start();
    let mut client = server.client();
    let mut subscribers = Vec::from_iter((0..4 * WORKERS).map(|_| server.client()));
    subscribers.iter_mut().for_each(|subscriber| _ = subscriber.ok("SUBSCRIBE channel"));
    // WATCH keeps it at its worker, which is not the first.
    let mut publisher = server.client();
    publisher.ok("WATCH key");
    let mut count = 0;
    for active in [0, WORKERS, 0, WORKERS] {
        client.ok(&format!("CONFIG SET workers-active {active}"));
        wait_for("subscribers to move", || {
            let numbers = count..count + if active == 0 { 1 } else { 2000 };
            let sent =
                String::from_iter(numbers.clone().map(|number| format!("PUBLISH channel {number}\r\n")));
            publisher.send_raw(sent.as_bytes()).expect("it serves");
            for number in numbers.clone() {
                assert_eq!(publisher.receive().expect("it serves"), Value::Int(subscribers.len() as i64));
                for subscriber in &mut subscribers {
                    let said = subscriber.receive().expect("it is told");
                    assert_eq!(said.as_list().and_then(|l| l[2].as_text()), Some(&*number.to_string()));
                }
            }
            count = numbers.end;
            let lent = lent(&mut client);
            (if active == 0 { lent >= 6 } else { lent == 0 }).then_some(())
        });
    }
    drop(subscribers);
    wait_for("no subscription", || (client.run("PUBSUB NUMSUB channel") == "channel 0").then_some(()));
}

/// Pipelines of writes to a few keys, whose values show the order in which they ran. Each ends with WAIT.
fn write_in_turns(mut client: Client, name: usize) {
    const PIPELINE: usize = 200;
    let line = |i: usize| match (i % 10, i * 7 % 5) {
        (0, key) => format!("EVAL \"return redis.call('append', KEYS[1], {name})\" 1 k{key}\r\n"),
        (1, key) => format!("LMOVE list{key} list{} LEFT RIGHT\r\n", (key + name) % 5),
        (2, _) => format!("RPUSH list{} {name}\r\n", i / 10 % 5),
        (3, key) => format!("MSET last{key} {name} last {name}:{i}\r\n"),
        (4, key) => format!("COPY k{key} copy{name} REPLACE\r\n"),
        (5, _) => "PUBLISH nobody hello\r\n".into(),
        (_, key) => format!("APPEND k{key} {name}\r\n"),
    };
    let sent: String = (0..PIPELINE).map(line).chain(["WAIT 1 0\r\n".into()]).collect();
    for _ in 0..100 {
        client.send_raw(sent.as_bytes()).expect("it serves");
        (0..PIPELINE).for_each(|_| assert!(!client.receive().expect("it serves").is_error()));
        assert_eq!(client.receive().expect("it serves"), Value::Int(1));
    }
}

#[test]
fn writes_of_all_workers_reach_the_log_and_a_replica_in_their_order() {
    let args = ["--workers", "3", "--save", "", "--appendonly", "yes", "--enable-debug-command", "yes"];
    let (mut primary, replica) = (Server::shoal(&args), Server::shoal(&args));
    replica.replicate(&primary);
    replica.catch_up(&primary);
    thread::scope(|scope| {
        for (name, client) in [0; 6].map(|_| primary.client()).into_iter().enumerate() {
            scope.spawn(move || write_in_turns(client, name));
        }
    });
    let digest = primary.run("DEBUG DIGEST");
    replica.catch_up(&primary);
    assert_eq!(replica.run("DEBUG DIGEST"), digest);
    primary.kill();
    primary.restart(&args);
    assert_eq!(primary.run("DEBUG DIGEST"), digest);
}
