//! Home regions: writes of some keys are carried out in one region, wherever the client is.

use std::thread;
use tests::regions::{self, settle, wait_for_link};
use tests::{Server, eventually};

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
    assert!(client.run("EXEC").contains("only in its home"));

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
