//! Order over several connections, which different workers serve: whoever has a reply finds all others told of what it
//! says.

use tests::{Client, Server, Value, wait_for};

/// More workers than connections in a test: each connection has one of its own.
fn start() -> Server {
    Server::start(&["--workers", "4", "--save", ""])
}

fn id_of(client: &mut Client) -> i64 {
    client.ok("CLIENT ID").as_int().expect("a number")
}

fn wait_for_flag(client: &mut Client, id: i64, flag: &str) {
    let line = format!("CLIENT LIST ID {id}");
    wait_for("the client's state", || client.text(&line).contains(&format!("flags={flag} ")).then_some(()));
}

/// The kind of a push message, or nothing.
fn pushed(value: &Value) -> Option<&str> {
    match value {
        Value::Push(items) => items.first()?.as_text(),
        _ => None,
    }
}

#[test]
fn the_list_of_clients_is_as_they_were_told() {
    let server = start();
    let (mut one, mut other) = (server.client(), server.client());
    let line = format!("CLIENT LIST ID {}", id_of(&mut one));
    for round in 0..300 {
        one.ok("MONITOR");
        assert!(other.text(&line).contains("flags=O "), "round {round}");
        one.ok("RESET");
        assert!(other.text(&line).contains("flags=N "), "round {round}");
    }
}

#[test]
fn who_said_goodbye_is_gone() {
    let server = start();
    let mut other = server.client();
    for round in 0..100 {
        let mut one = server.client();
        one.ok("SUBSCRIBE channel");
        one.ok("QUIT");
        assert_eq!(other.ok("PUBLISH channel x"), Value::Int(0), "round {round}");
        assert_eq!(other.text("CLIENT LIST").lines().count(), 1, "round {round}");
    }
}

#[test]
fn a_killed_client_is_neither_served_nor_told() {
    let server = start();
    let mut other = server.client();
    for round in 0..100 {
        let (mut waits, mut listens) = (server.client(), server.client());
        let ids = [id_of(&mut waits), id_of(&mut listens)];
        waits.send(&["BLPOP", "list", "0"]).unwrap();
        listens.ok("SUBSCRIBE channel");
        wait_for_flag(&mut other, ids[0], "b");
        for id in ids {
            assert_eq!(other.ok(&format!("CLIENT KILL ID {id}")), Value::Int(1));
        }
        assert_eq!(other.ok("PUBLISH channel x"), Value::Int(0), "round {round}");
        other.ok("RPUSH list a");
        assert_eq!(other.ok("LLEN list"), Value::Int(1), "round {round}");
        other.ok("DEL list");
    }
}

#[test]
fn a_client_that_was_unblocked_takes_nothing() {
    let server = start();
    let (mut waits, mut other) = (server.client(), server.client());
    let id = id_of(&mut waits);
    for round in 0..200 {
        waits.send(&["BLPOP", "list", "0"]).unwrap();
        wait_for_flag(&mut other, id, "b");
        // In one go: the push is not later than the letter to the waiting client's worker.
        other.send(&["CLIENT", "UNBLOCK", &id.to_string()]).unwrap();
        other.send(&["RPUSH", "list", "a"]).unwrap();
        assert_eq!(other.receive().unwrap(), Value::Int(1));
        assert_eq!(other.receive().unwrap(), Value::Int(1));
        assert_eq!(waits.receive().unwrap(), Value::Null, "round {round}");
        assert_eq!(other.ok("LLEN list"), Value::Int(1));
        other.ok("DEL list");
        assert_eq!(other.ok(&format!("CLIENT UNBLOCK {id}")), Value::Int(0));
    }
}

#[test]
fn messages_come_before_replies_to_what_was_sent_after_them() {
    let server = start();
    let (mut listens, mut other) = (server.client(), server.client());
    listens.ok("HELLO 3");
    listens.ok("SUBSCRIBE channel");
    listens.ok("CLIENT TRACKING ON");
    for round in 0..1000 {
        assert_eq!(other.ok("PUBLISH channel x"), Value::Int(1));
        let first = listens.call("GET key");
        assert_eq!(pushed(&first), Some("message"), "round {round}");
        listens.receive().unwrap();
        other.ok("INCR key");
        let first = listens.call("PING");
        assert_eq!(pushed(&first), Some("invalidate"), "round {round}");
        assert_eq!(listens.receive().unwrap().as_text(), Some("PONG"));
    }
}

#[test]
fn who_speaks_resp3_by_its_reply_is_told_in_resp3() {
    let server = start();
    let mut other = server.client();
    for round in 0..100 {
        let mut tracks = server.client();
        tracks.ok("HELLO 3");
        tracks.ok("CLIENT TRACKING ON");
        tracks.ok("GET key");
        other.ok("INCR key");
        assert_eq!(pushed(&tracks.call("PING")), Some("invalidate"), "round {round}");
    }
}

#[test]
fn the_largest_clients_go_first_and_the_others_stay() {
    let server = start();
    let mut other = server.client();
    other.ok("CLIENT NO-EVICT ON");
    let sizes = [100_000, 3_000_000, 500_000];
    let clients: Vec<Client> = sizes
        .iter()
        .map(|size| {
            let mut client = server.client();
            client.ok(&format!("CLIENT SETNAME c{size}"));
            client.send_raw(format!("*2\r\n${size}\r\n{}", "x".repeat(*size)).as_bytes()).unwrap();
            client
        })
        .collect();
    // Counted are the bytes that have come of the argument, as by Redis.
    wait_for("what they send", || {
        let list = other.text("CLIENT LIST");
        sizes.iter().all(|size| list.contains(&format!(" qbuf={size} "))).then_some(())
    });
    let mut left = |max: &str| {
        other.ok(&format!("CONFIG SET maxmemory-clients {max}"));
        let list = other.text("CLIENT LIST");
        sizes.map(|size| list.contains(&format!("name=c{size} ")))
    };
    assert_eq!(left("4000000"), [true, true, true]);
    assert_eq!(left("3000000"), [true, false, true]);
    assert_eq!(left("300000"), [true, false, false]);
    assert_eq!(other.info("evicted_clients"), "2");
    other.ok("CONFIG SET maxmemory 20000000");
    other.ok("CONFIG SET maxmemory-clients 1%");
    assert_eq!(other.text("CLIENT LIST").lines().count(), 2);
    other.ok("CONFIG SET maxmemory 2000000");
    assert_eq!(other.text("CLIENT LIST").lines().count(), 1);
    drop(clients);
}

#[test]
fn what_is_sent_behind_a_command_that_waits_waits_as_well() {
    let server = start();
    let (mut waits, mut other) = (server.client(), server.client());
    let id = id_of(&mut waits);
    // In one packet: one batch.
    waits.send_raw(b"SET k 1\r\nBLPOP list 0\r\nSET k 2\r\nGET k\r\n").unwrap();
    wait_for_flag(&mut other, id, "b");
    assert_eq!(other.text("GET k"), "1");
    other.ok("RPUSH list a");
    let replies: Vec<_> = (0..4).map(|_| waits.receive().unwrap()).collect();
    assert!(matches!(&replies[1], Value::Array(items) if items.len() == 2), "{replies:?}");
    assert_eq!(replies[3].as_text(), Some("2"));
}

#[test]
fn a_long_pipeline_goes_on_behind_a_second_command_that_waits() {
    let server = start();
    let (mut client, mut other) = (server.client(), server.client());
    let id = id_of(&mut client);
    client.send(&["BLPOP", "a", "0"]).unwrap();
    wait_for_flag(&mut other, id, "b");
    // The server keeps the first 16 KiB behind a command that waits in one buffer, and what comes later in another.
    let first = format!("ECHO {}\r\nBLPOP b 0\r\n", "x".repeat(16 * 1024 - 18));
    for part in [&*first, "PING\r\n"] {
        let read = |other: &mut Client| other.info("total_net_input_bytes").parse::<usize>().unwrap();
        let (earlier, before, mut looks) = (read(&mut other), read(&mut other), 0);
        client.send_raw(part.as_bytes()).unwrap();
        wait_for("the part to be read", || {
            looks += 1;
            (read(&mut other) >= before + looks * (before - earlier) + part.len()).then_some(())
        });
    }
    other.ok("RPUSH a 1");
    (0..2).for_each(|_| _ = client.receive().unwrap());
    wait_for_flag(&mut other, id, "b");
    other.ok("RPUSH b 1");
    client.receive().unwrap();
    assert_eq!(client.receive_text(), "PONG");
}

#[test]
fn no_message_follows_the_reply_that_ends_its_subscription() {
    let server = start();
    for (subscribe, publish, end, expected) in [
        ("SUBSCRIBE", "PUBLISH", "UNSUBSCRIBE", ["message news x", "unsubscribe news 0"]),
        ("PSUBSCRIBE", "PUBLISH", "PUNSUBSCRIBE", ["pmessage news news x", "punsubscribe news 0"]),
        ("SSUBSCRIBE", "SPUBLISH", "SUNSUBSCRIBE", ["smessage news x", "sunsubscribe news 0"]),
        ("SUBSCRIBE", "PUBLISH", "RESET", ["message news x", "RESET"]),
    ] {
        let mut client = server.client();
        client.ok("HELLO 3");
        client.ok(&format!("{subscribe} news"));
        // In one batch, so the message is still in the worker's inbox when the subscription ends.
        client.send_raw(format!("{publish} news x\r\n{end}\r\nECHO next\r\n").as_bytes()).unwrap();
        assert_eq!([(); 4].map(|()| client.receive_text()), ["1", expected[0], expected[1], "next"]);
    }
}

#[test]
fn a_time_to_live_begins_after_the_wait_for_a_script() {
    // KEYS takes the global lock.
    const SCRIPT: &str = "redis.call('KEYS', '*')
        local begun = os.clock() while os.clock() - begun < 0.5 do end";
    let server =
        Server::start(&["--workers", "4", "--workers-active", "4", "--busy-reply-threshold", "60000"]);
    let (mut slow, mut listener, mut locker) = (server.client(), server.client(), server.client());
    locker.ok("SET before 1 PX 1000000");
    listener.ok("MONITOR");
    slow.send(&["EVAL", SCRIPT, "0"]).unwrap();
    listener.receive().unwrap();
    locker.ok("SET after 1 PX 1000000");
    let [before, after] =
        ["before", "after"].map(|key| locker.ok(&format!("PEXPIRETIME {key}")).as_int().unwrap());
    assert!(after - before >= 490, "{} ms apart", after - before);
}

/// The next replies and pushed messages, after these commands in one packet.
fn after(client: &mut Client, commands: &str, count: usize) -> Vec<String> {
    client.send_raw(format!("{commands}\n").as_bytes()).unwrap();
    (0..count).map(|_| client.receive_text()).collect()
}

#[test]
fn the_first_client_that_tracks_hears_of_a_write_in_the_same_pipeline() {
    let seen = after(&mut start().client(), "HELLO 3\nCLIENT TRACKING ON\nGET k\nINCR k\nPING", 6);
    assert_eq!(seen[3..], ["1", "invalidate k", "PONG"]);
    let seen =
        after(&mut start().client(), "HELLO 3\nMULTI\nCLIENT TRACKING ON\nGET k\nINCR k\nEXEC\nPING", 8);
    assert_eq!(seen[5..], ["OK (nil) 1", "invalidate k", "PONG"]);
}

#[test]
fn a_client_of_the_router_hears_of_its_own_write_with_the_reply() {
    let nodes = tests::Cluster::new().shards(2).start();
    let mut client = Client::connect(nodes[0].open_router()).unwrap();
    client.send_raw(b"HELLO 3\nCLIENT TRACKING ON\nGET a\nINCR a\nGET b\n").unwrap();
    // The router invalidates all keys when it has begun to listen.
    let seen = std::iter::repeat_with(|| client.receive_text()).filter(|text| text != "invalidate (nil)");
    assert_eq!(Vec::from_iter(seen.skip(2).take(4)), ["(nil)", "1", "invalidate a", "(nil)"]);
}

#[test]
fn the_router_does_not_invalidate_a_key_that_a_write_only_reads() {
    let nodes = tests::Cluster::new().shards(2).start();
    let mut client = Client::connect(nodes[0].open_router()).unwrap();
    client.send_raw(b"HELLO 3\nCLIENT TRACKING ON\nGET a\nCOPY a {a}2\nGET b\n").unwrap();
    let seen = std::iter::repeat_with(|| client.receive_text()).filter(|text| text != "invalidate (nil)");
    assert_eq!(Vec::from_iter(seen.skip(2).take(3)), ["(nil)", "0", "(nil)"]);
}

#[test]
fn the_messages_of_a_script_have_a_limit() {
    let script = "local text = string.rep('x', 2^20) for i = 1, 300 do
        local reply = redis.pcall('PUBLISH', 'news', text) if reply ~= 0 then return {i, reply.err} end end";
    let server = start();
    let mut client = server.client();
    client.send(&["EVAL", script, "0"]).unwrap();
    assert_eq!(
        client.receive_text(),
        "257 ERR The script has reached its limit of 256 MiB of published messages"
    );
    assert_eq!(client.run("EVAL return(redis.call('PUBLISH','news','x')) 0"), "0");
}

#[test]
fn messages_follow_the_protocol_of_their_subscriber() {
    let server = start();
    let mut client = server.client();
    after(&mut client, "HELLO 3\nSUBSCRIBE news\nHELLO 2", 3);
    server.run("PUBLISH news x");
    assert!(matches!(client.receive().unwrap(), Value::Array(_)));
}

#[test]
fn the_messages_of_a_script_leave_together_at_its_end() {
    let server = Server::start(&["--workers", "4", "--notify-keyspace-events", "K$"]);
    let (mut script, mut listener) = (server.client(), server.client());
    after(&mut listener, "SUBSCRIBE news __keyspace@0__:k", 2);
    script
        .send(&[
            "EVAL",
            &format!("redis.call('PUBLISH', 'news', 'first') {}", crate::turns::HALTING),
            "1",
            "k",
        ])
        .unwrap();
    tests::eventually("the script has written", || server.run("DBSIZE") == "1");
    server.run("PUBLISH news other");
    let event = "message __keyspace@0__:k incrby";
    let expected = ["message news other", "subscribe go 3", "message news first", event, event];
    assert_eq!(after(&mut listener, "SUBSCRIBE go", 5), expected);
}

#[test]
fn a_replica_keeps_the_order_of_events_and_messages() {
    let (primary, replica) = (start(), Server::start(&["--notify-keyspace-events", "E$"]));
    replica.replicate(&primary);
    replica.catch_up(&primary);
    let mut listener = replica.client();
    after(&mut listener, "SUBSCRIBE news __keyevent@0__:set", 2);
    after(&mut primary.client(), "MULTI\nSET k 1\nPUBLISH news x\nEXEC", 4);
    assert_eq!([(); 2].map(|()| listener.receive_text()), ["message __keyevent@0__:set k", "message news x"]);
}
