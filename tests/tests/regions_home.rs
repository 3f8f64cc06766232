//! Home regions: writes of some keys are carried out in one region, wherever the client is.

use crate::regions_shards::move_slot;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use tests::regions::{self, settle, wait_for_link};
use tests::{Client, Cluster, Server, eventually};

/// Keys that begin with `eu:` or `us:` have their homes there.
fn pair() -> [Server; 2] {
    let [eu, us] = regions::start(&["--region-home", "eu:* eu us:* us"]);
    wait_for_link(&eu, "us", "online");
    wait_for_link(&us, "eu", "online");
    [eu, us]
}

#[test]
fn locks_limits_and_queues_are_exact() {
    let [eu, us] = pair();
    let elements = Vec::from_iter((0..400).map(|number| number.to_string()));
    us.client().ok(&format!("RPUSH eu:queue {}", elements.join(" ")));
    let work = |server: &Server| {
        let mut client = server.client();
        let round = |number| {
            [format!("SET eu:lock:{number} held NX"), "INCR eu:limit".into(), "LPOP eu:queue".into()]
                .map(|line| client.run(&line))
        };
        Vec::from_iter((0..100).map(round))
    };
    let replies: Vec<[String; 3]> = thread::scope(|scope| {
        let clients = [&eu, &us, &eu, &us].map(|server| scope.spawn(move || work(server)));
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
    });
    let sorted = |column: usize| {
        let mut numbers = Vec::from_iter(replies.iter().map(|round| round[column].parse::<u32>().unwrap()));
        numbers.sort_unstable();
        numbers
    };
    assert_eq!(replies.iter().filter(|round| round[0] == "OK").count(), 100);
    assert_eq!((sorted(1), sorted(2)), ((1..=400).collect(), (0..400).collect()));
    settle(&[&eu, &us], 1);
    assert_eq!([us.run("GET eu:limit"), us.run("EXISTS eu:queue")], ["400", "0"]);
}

#[test]
fn scripts_transactions_and_blocking_commands_go_home() {
    let [eu, us] = pair();
    let mut client = us.client();
    let sha = client.text("SCRIPT LOAD return(redis.call('incrby',KEYS[1],5))");
    assert_eq!(client.run(&format!("EVALSHA {sha} 1 eu:n")), "5");
    assert_eq!(eu.run("GET eu:n"), "5");
    assert!(client.run("EVAL return(redis.call('incr','eu:n')) 0").contains("CROSSHOME"));
    assert!(client.run("MSET eu:a 1 us:a 1").starts_with("CROSSHOME"));
    for line in ["MULTI", "INCR eu:n", "GET eu:n"] {
        client.ok(line);
    }
    assert_eq!(client.call("EXEC").as_list().map(<[_]>::len), Some(2));
    assert_eq!(eu.run("GET eu:n"), "6");
    for line in ["WATCH eu:n", "MULTI", "INCR eu:n"] {
        client.ok(line);
    }
    assert_eq!(client.run("EXEC"), "7");

    client.send(&["BLPOP", "eu:jobs", "0"]).unwrap();
    eventually("it waits in the home", || eu.client().info("blocked_clients") == "1");
    eu.client().ok("RPUSH eu:jobs first");
    assert!(client.receive_text().contains("first"));
    // A client that has gone takes nothing.
    client.send(&["BLPOP", "eu:jobs", "0"]).unwrap();
    eventually("it waits in the home", || eu.client().info("blocked_clients") == "1");
    drop(client);
    eventually("nobody waits", || eu.client().info("blocked_clients") == "0");
}

#[test]
fn the_error_of_a_script_steers_no_node() {
    let [eu, us] = pair();
    let elsewhere = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    elsewhere.set_nonblocking(true).unwrap();
    let moved = format!("MOVED 1 {}", elsewhere.local_addr().unwrap());
    let script = "redis.call('incr', KEYS[1]) return redis.error_reply(ARGV[1])";
    let mut client = us.client();
    for (count, text) in
        (1..).zip([&*moved, "READONLY the account is frozen", "LOADING it", "CLUSTERDOWN it"])
    {
        client.send(&["EVAL", script, "1", "eu:n", text]).unwrap();
        assert_eq!(client.receive_text(), text);
        assert_eq!(eu.run("GET eu:n"), count.to_string());
    }
    assert!(elsewhere.accept().is_err(), "nobody has connected");
}

#[test]
fn a_home_that_is_out_of_reach_is_an_error_for_its_keys_alone() {
    let [mut eu, us] = pair();
    us.client().ok("SET eu:lock held");
    settle(&[&eu], 1);
    us.client().ok("ACL SETUSER limited on nopass ~us:* +@all");
    let mut limited = us.client();
    limited.ok("AUTH limited any");
    assert!(limited.run("DEL eu:lock").starts_with("NOPERM"));
    eu.kill();
    wait_for_link(&us, "eu", "unreachable");
    us.client().ok("CONFIG SET router-hold 200");
    assert_eq!(us.run("BLPOP eu:jobs 0.3"), "(nil)");
    let refusal = us.run("DEL eu:lock");
    assert!(refusal.starts_with("HOMEDOWN The home of this key, region eu, cannot be reached"), "{refusal}");
    assert_eq!(["GET eu:lock", "INCR us:n", "INCR n"].map(|line| us.run(line)), ["held", "1", "1"]);
}

#[test]
fn wait_covers_what_went_home() {
    let [eu, us, asia] = regions::start(&["--region-home", "eu:* eu"]);
    settle(&[&eu, &us, &asia], 2);
    eu.client().ok("REGION PAUSE asia");
    let mut client = us.client();
    client.ok("SET eu:lock held");
    assert_ne!(client.run("REGION WAIT 2 300"), "2");
    eu.client().ok("REGION RESUME asia");
    regions::wait_for_others(&mut client, 2);
    assert_eq!(asia.run("GET eu:lock"), "held");
}

/// What rq, Celery and redis-py's lock do. `client` and `rival` are in different regions.
fn is_as_in_the_home(client: &mut Client, rival: &mut Client) {
    for round in 0..10 {
        let job = format!("eu:job:{round}");
        client.send(&["BLPOP", "eu:queue", "0"]).unwrap();
        for line in ["MULTI", &format!("HSET {job} state new"), &format!("RPUSH eu:queue {job}"), "EXEC"] {
            rival.ok(line);
        }
        assert_eq!(client.receive_text(), format!("eu:queue {job}"));
        assert_eq!(client.run(&format!("HGET {job} state")), "new");
        client.ok(&format!("MSET eu:lock {round} free {round}"));
        assert_eq!(
            [client.run("GET eu:lock"), client.run("GET free")],
            [round.to_string(), round.to_string()]
        );
    }
    for (is_disturbed, reply) in [(true, "(nil)"), (false, "OK 0 PONG 1")] {
        client.ok("WATCH eu:lock eu:job:1");
        if is_disturbed {
            rival.ok("HSET eu:job:1 state taken");
        }
        ["MULTI", "SET eu:result 1", "PUBLISH eu:result 1", "PING", "INCR eu:count", "EXEC"].iter().for_each(
            |line| {
                let said = client.run(line);
                assert!(*line != "EXEC" || said == reply, "{said}");
            },
        );
    }
    client
        .send_raw(b"INCR eu:a\r\nINCR eu:b\r\nHSET eu:a f v\r\nGET eu:b\r\nINCR own\r\nINCR eu:a\r\n")
        .unwrap();
    let replies = [(); 6].map(|()| client.receive_text());
    assert_eq!(
        replies.map(|reply| reply.split(' ').next().unwrap().to_string()),
        ["1", "1", "WRONGTYPE", "1", "1", "2"]
    );
    client.ok("ACL SETUSER app on nopass ~eu:lock +@all -@admin");
    client.ok("AUTH app any");
    assert_eq!(client.run("EVAL return(redis.call('del',KEYS[1])) 1 eu:lock"), "1");
    let refusal = client.run("EVAL return(redis.call('del','{eu:lock}x')) 1 eu:lock");
    assert!(refusal.contains("ACL failure in script"), "{refusal}");
}

#[test]
fn a_client_gets_what_it_would_get_in_the_home() {
    let [eu, us] = regions::start(&["--region-home", "eu:* eu", "--region-batch-ms", "50"]);
    settle(&[&eu, &us], 1);
    is_as_in_the_home(&mut us.client(), &mut eu.client());
}

#[test]
fn so_does_a_client_of_the_router_at_any_node() {
    let args = ["--region-home", "eu:* eu", "--region-batch-ms", "50", "--cluster-node-timeout", "15000"];
    let (eu, us) = (
        Cluster::new().shards(2).args(&args).start(),
        Cluster::new().shards(2).witnesses(1).args(&args).start(),
    );
    regions::unite(&[&eu[0].server, &us[0].server]);
    settle(&[&eu[0].server, &eu[1].server, &us[0].server, &us[1].server], 1);
    let [mut client, mut rival] = [&us[2], &eu[0]].map(|node| Client::connect(node.open_router()).unwrap());
    is_as_in_the_home(&mut client, &mut rival);
}

#[test]
fn a_client_reads_its_writes_while_the_links_resync() {
    let mut servers = regions::start(&["--region-home", "eu:* eu", "--region-batch-ms", "50"]);
    for restarted in [1, 0, 1] {
        servers[restarted].shut_down("SAVE");
        servers[restarted].start_again();
        let [eu, us] = &servers;
        eventually("the home has its link", || regions::link(eu, "us", "state") != "unreachable");
        let mut client = us.client();
        for _ in 0..10 {
            let count = client.run("INCR eu:n");
            assert_eq!(client.run("GET eu:n"), count, "{}", eu.run("REGION STATUS"));
        }
    }
}

#[test]
fn a_client_reads_its_writes_while_slots_move_in_either_region() {
    let args = ["--region-home", "eu:* eu", "--region-batch-ms", "50", "--cluster-node-timeout", "15000"];
    let [eu, us] = [(); 2].map(|()| Cluster::new().shards(2).args(&args).start());
    regions::unite(&[&eu[0].server, &us[0].server]);
    let primaries = [&eu[0].server, &eu[1].server, &us[0].server, &us[1].server];
    settle(&primaries, 1);
    let mut client = Client::connect(us[0].open_router()).unwrap();
    for nodes in [&eu, &us] {
        thread::scope(|scope| {
            let moving = scope.spawn(|| {
                move_slot("b", &nodes[0], &nodes[1]);
                settle(&primaries, 1);
            });
            while !moving.is_finished() {
                let count = client.run("INCR eu:{b}");
                assert_eq!(client.run("GET eu:{b}"), count);
            }
        });
    }
}

#[test]
fn a_pipeline_goes_home_at_once() {
    let [eu, us] = pair();
    let mut client = us.client();
    client.ok("INCR eu:n");
    eu.client().ok("CONFIG RESETSTAT");
    client.send_raw("INCR eu:n\r\n".repeat(100).as_bytes()).unwrap();
    (2..102).for_each(|count| assert_eq!(client.receive_text(), count.to_string()));
    assert!(eu.info("cmdstat_region|home").starts_with("calls=1,"), "{}", eu.run("INFO commandstats"));
}

#[test]
fn a_client_that_waits_in_the_home_loses_its_rights_there_too() {
    let [eu, us] = pair();
    let mut client = us.client();
    ["ACL SETUSER u on nopass ~eu:* +@all", "AUTH u any"].iter().for_each(|line| _ = client.ok(line));
    client.send(&["BLPOP", "eu:jobs", "0"]).unwrap();
    eventually("it waits in the home", || eu.info("blocked_clients") == "1");
    us.client().ok("ACL SETUSER u resetkeys");
    assert!(client.receive_text().starts_with("NOPERM"));
    eventually("nobody waits", || eu.info("blocked_clients") == "0");
}

#[test]
fn messages_of_some_channels_reach_each_region_once_and_behind_the_changes_before_them() {
    let all = regions::start::<3>(&["--region-batch-ms", "50"]);
    assert!(regions::tool(&all[1], &["set", "region-channels", "news* other"]).contains("3 nodes"));
    settle(&all.each_ref(), 2);
    let mut listeners = all.each_ref().map(Server::client);
    listeners.iter_mut().for_each(|listener| _ = listener.ok("PSUBSCRIBE *"));
    for (at, server) in all.iter().enumerate() {
        let mut publisher = server.client();
        [format!("SET k {at}"), "PUBLISH local x".into(), format!("PUBLISH news {at}")]
            .iter()
            .for_each(|line| _ = publisher.ok(line));
        assert_eq!(listeners[at].receive_text(), "pmessage * local x");
        for (listener, server) in listeners.iter_mut().zip(&all) {
            assert_eq!(
                [listener.receive_text(), server.run("GET k")],
                [format!("pmessage * news {at}"), at.to_string()]
            );
        }
    }
}

#[test]
fn commands_wait_for_a_home_that_comes_back() {
    let [eu, us] = pair();
    let (mut waiter, mut writer) = (us.client(), us.client());
    waiter.send(&["BLPOP", "eu:jobs", "0"]).unwrap();
    eventually("it waits in the home", || eu.info("blocked_clients") == "1");
    us.client().ok("REGION PAUSE eu");
    assert!(waiter.receive().is_err(), "nobody knows whether an element was on its way");
    eventually("nobody waits", || eu.info("blocked_clients") == "0");
    let mut waiter = us.client();
    waiter.send(&["BLPOP", "eu:jobs", "0"]).unwrap();
    writer.send(&["RPUSH", "eu:jobs", "first"]).unwrap();
    eventually("both are held", || {
        us.run("CLIENT LIST").contains("cmd=rpush") && us.run("CLIENT LIST").contains("cmd=blpop")
    });
    us.client().ok("REGION RESUME eu");
    assert_eq!([writer.receive_text(), waiter.receive_text()], ["1", "eu:jobs first"]);
}

/// Clients at these ports count while the home of the counters moves back and forth. No number may be given twice.
fn count_while_the_home_moves(eu: &Server, us: &Server, ports: &[u16]) {
    const KEYS: [&str; 2] = ["n:{a}", "n:{b}"];
    let (counts, is_over) =
        (Vec::from_iter(ports.iter().map(|_| AtomicUsize::new(0))), AtomicBool::new(false));
    let count = |at: usize| {
        let (mut client, mut replies) = (Client::connect(ports[at]).unwrap(), Vec::new());
        for key in KEYS.iter().cycle().take_while(|_| !is_over.load(Relaxed)) {
            let reply = client.run(&format!("INCR {key}"));
            if !reply.ends_with("has been replaced meanwhile. Send the command again") {
                replies.push((*key, reply.parse::<usize>().expect(&reply)));
                counts[at].fetch_add(1, Relaxed);
            }
        }
        replies
    };
    let move_homes = || {
        for (turn, home) in ["us", "eu"].iter().cycle().take(6).enumerate() {
            let value = format!("n:* {home}");
            match turn {
                0 | 1 => _ = regions::tool(eu, &["set", "region-home", &value]),
                _ => {
                    for server in if turn < 4 { [eu, us] } else { [us, eu] } {
                        set_homes(server, &value);
                    }
                }
            }
            for count in &counts {
                let before = count.load(Relaxed);
                eventually("each client goes on", || count.load(Relaxed) > before + 3);
            }
        }
    };
    let mut replies: Vec<_> = thread::scope(|scope| {
        let clients = Vec::from_iter((0..ports.len()).map(|at| scope.spawn(move || count(at))));
        let moved = scope.spawn(move_homes).join();
        is_over.store(true, Relaxed);
        let replies = clients.into_iter().flat_map(|client| client.join().unwrap()).collect();
        moved.unwrap();
        replies
    });
    replies.sort_unstable();
    for of_key in replies.chunk_by(|a, b| a.0 == b.0) {
        assert_eq!(of_key.iter().zip(1..).find(|((_, reply), due)| reply != due), None);
    }
}

fn set_homes(server: &Server, value: &str) {
    let reply = server.client().try_call(&["CONFIG", "SET", "region-home", value]).unwrap();
    assert_eq!(reply.as_text(), Some("OK"));
}

#[test]
fn a_counter_stays_exact_while_its_home_moves() {
    let [eu, us] = regions::start(&["--region-home", "n:* eu", "--region-batch-ms", "20"]);
    settle(&[&eu, &us], 1);
    count_while_the_home_moves(&eu, &us, &[eu.port, us.port, eu.port, us.port]);
}

#[test]
fn a_counter_stays_exact_while_its_home_moves_between_clusters() {
    let args = ["--region-home", "n:* eu", "--region-batch-ms", "20", "--cluster-node-timeout", "15000"];
    let [eu, us] = [0, 1].map(|witnesses| Cluster::new().shards(2).witnesses(witnesses).args(&args).start());
    regions::unite(&[&eu[0].server, &us[0].server]);
    settle(&[&eu[0].server, &eu[1].server, &us[0].server, &us[1].server], 1);
    let ports = [&eu[0], &eu[1], &us[0], &us[2]].map(|node| node.open_router());
    count_while_the_home_moves(&eu[0].server, &us[0].server, &ports);
}

#[test]
fn a_key_without_a_home_is_watched_in_the_region_of_its_client_too() {
    let [eu, us] = pair();
    let mut client = us.client();
    for lines in [&["WATCH eu:n own"][..], &["WATCH eu:n", "WATCH own"], &["WATCH own", "WATCH eu:n"]] {
        for line in lines {
            client.ok(line);
        }
        client.send_raw(b"SET own theirs\r\nMULTI\r\nSET own mine\r\nEXEC\r\n").unwrap();
        assert_eq!([(); 4].map(|()| client.receive_text())[3], "(nil)", "{lines:?}");
        settle(&[&eu, &us], 1);
    }
    let replies = ["WATCH eu:n own", "MULTI", "INCR eu:n", "EXEC"].map(|line| client.run(line));
    assert_eq!(replies[3], "1");
}

/// The home of `eu:n` moves, then moves away and back, and then ends. `servers`: those of `us` first.
fn abort_while_the_home_moves(servers: &[&Server], clients: &mut [Client]) {
    let mut count = 0;
    for values in [&["eu:* us"][..], &["eu:* eu", "eu:* us"], &[""]] {
        for client in &mut *clients {
            client.ok("WATCH eu:n");
        }
        for value in values {
            for server in servers {
                set_homes(server, value);
            }
        }
        for client in &mut *clients {
            let replies = ["MULTI", "INCR eu:n", "EXEC"].map(|line| client.run(line));
            assert_eq!(replies[2], "(nil)", "{values:?}");
        }
        for client in &mut *clients {
            count += 1;
            eventually("a transaction runs", || {
                let replies = ["WATCH eu:n", "MULTI", "INCR eu:n", "EXEC"].map(|line| client.run(line));
                assert!([count.to_string(), "(nil)".into()].contains(&replies[3]), "{replies:?}");
                replies[3] != "(nil)"
            });
            settle(servers, 1);
        }
    }
}

#[test]
fn a_transaction_is_aborted_if_the_home_of_a_watched_key_has_moved() {
    let [eu, us] = pair();
    abort_while_the_home_moves(&[&us, &eu], &mut [eu.client(), us.client()]);
}

#[test]
fn so_is_a_transaction_at_any_router() {
    let args = ["--region-home", "eu:* eu", "--region-batch-ms", "20", "--cluster-node-timeout", "15000"];
    let [eu, us] = [0; 2].map(|_| Cluster::new().shards(2).args(&args).start());
    regions::unite(&[&eu[0].server, &us[0].server]);
    let nodes = [&us[0], &us[1], &eu[0], &eu[1]];
    let servers = nodes.map(|node| &node.server);
    settle(&servers, 1);
    let mut clients = nodes.map(|node| Client::connect(node.open_router()).unwrap());
    // Only the owner of `own` could watch it.
    let mut replies =
        [0, 1].map(|at| [clients[at].run("WATCH eu:n own"), clients[at].run("UNWATCH")][0].clone());
    replies.sort();
    assert!(replies[0].starts_with("CROSSHOME") && replies[1] == "OK", "{replies:?}");
    abort_while_the_home_moves(&servers, &mut clients);
}

#[test]
fn a_client_that_is_blocked_in_the_former_home_follows_it() {
    let [eu, us] = pair();
    let (mut client, mut forwarded) = (eu.client(), us.client());
    client.send(&["BLPOP", "eu:jobs", "0"]).unwrap();
    forwarded.send(&["BLPOP", "eu:jobs", "0"]).unwrap();
    eventually("they wait", || eu.client().info("blocked_clients") == "2");
    [&us, &eu].iter().for_each(|server| set_homes(server, "eu:* us us:* us"));
    assert_eq!(forwarded.receive().unwrap_err().kind(), std::io::ErrorKind::UnexpectedEof);
    eventually("it waits in the new home", || us.client().info("blocked_clients") == "1");
    us.client().ok("RPUSH eu:jobs first");
    assert_eq!(us.run("LPOP eu:jobs"), "(nil)");
    assert!(client.receive_text().contains("first"));
}

#[test]
fn a_client_that_was_blocked_before_its_key_had_a_home_pops_there() {
    let [eu, us] = pair();
    let mut client = eu.client();
    client.send(&["BLPOP", "jobs", "0"]).unwrap();
    eventually("it waits", || eu.client().info("blocked_clients") == "1");
    [&us, &eu].iter().for_each(|server| set_homes(server, "jobs us"));
    us.client().ok("RPUSH jobs first");
    assert!(client.receive_text().contains("first"));
    assert!(us.info("cmdstat_blpop").starts_with("calls=1"));
}

#[test]
fn a_new_home_says_what_it_waits_for() {
    let [eu, us] = pair();
    ["REGION PAUSE us", "INCR eu:n"].iter().for_each(|line| _ = eu.client().ok(line));
    us.client().ok("CONFIG SET router-hold 100");
    set_homes(&us, "eu:* us us:* us");
    let fails_with = |cause: &str| {
        let expected = format!(
            "HOMEDOWN The home of this key, region us, waits for the former home, region eu, which {cause}"
        );
        eventually(cause, || us.run("INCR eu:n").starts_with(&expected));
    };
    fails_with("has another region-home");
    assert!(us.run("EVAL return(redis.call('incr','eu:n')) 0").contains("HOMEDOWN"));
    assert_eq!(["GET eu:n", "INCR us:n", "INCR n"].map(|line| us.run(line)), ["(nil)", "1", "1"]);
    set_homes(&eu, "eu:* us us:* us");
    fails_with("has not delivered its last writes");
    eu.client().ok("REGION RESUME us");
    assert_eq!(tests::wait_for("it is handed over", || us.run("INCR eu:n").parse::<u32>().ok()), 2);
}

#[test]
fn a_lost_home_is_replaced() {
    for (line, why) in
        [("CONFIG SET router-hold 500", "cannot be reached"), ("REGION FORGET eu", "is forgotten")]
    {
        let [mut eu, us] = pair();
        eu.kill();
        wait_for_link(&us, "eu", "unreachable");
        set_homes(&us, "eu:* us");
        us.client().ok(line);
        assert_eq!(us.run("INCR eu:n"), "1");
        eventually("it warns", || us.log().contains(&format!("the former home eu {why}")));
    }
}

#[test]
fn a_former_home_that_starts_with_its_old_value_writes_nothing() {
    let [mut eu, us] = regions::start(&["--region-home", "n eu", "--router-hold", "300"]);
    [&us, &eu].iter().for_each(|server| set_homes(server, "n us"));
    assert_eq!(tests::wait_for("it has moved", || us.client().call("INCR n").as_int()), 1);
    eu.shut_down("SAVE");
    eu.start_again();
    wait_for_link(&eu, "us", "online");
    assert!(eu.run("INCR n").starts_with("HOMEDOWN"));
    assert_eq!(us.run("INCR n"), "2");
    set_homes(&eu, "n us");
    assert_eq!(tests::wait_for("it forwards again", || eu.client().call("INCR n").as_int()), 3);
}

#[test]
fn a_forwarded_command_waits_until_the_regions_agree() {
    let [eu, us, asia] = regions::start(&["--region-home", "n eu"]);
    settle(&[&eu, &us, &asia], 2);
    [&us, &eu].iter().for_each(|server| set_homes(server, "n us"));
    let (mut plain, mut transaction) = (asia.client(), asia.client());
    ["MULTI", "INCR n"].iter().for_each(|line| _ = transaction.ok(line));
    for (client, words, name) in
        [(&mut plain, &["INCR", "n"][..], "incr"), (&mut transaction, &["EXEC"], "exec")]
    {
        client.send(words).unwrap();
        eventually("the former home has refused it", || !eu.info(&format!("cmdstat_{name}")).is_empty());
    }
    set_homes(&asia, "n us");
    let mut replies = [plain.receive_text(), transaction.receive_text()];
    replies.sort();
    assert_eq!(replies, ["1", "2"]);
}
