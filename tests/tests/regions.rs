//! Regions of single servers: the tool, logins and TLS, restarts, leaving and forgetting, and what stock Redis makes of a region.

use crate::certificates::Authority;
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;
use tests::regions::{
    self, apart, link, rest, settle, status, tool, tool_fails, wait_for_link, wait_for_others,
};
use tests::relay::Relay;
use tests::server::free_port;
use tests::{Cluster, Server, cli, eventually};

fn write(server: &Server, lines: &[&str]) {
    let mut client = server.client();
    lines.iter().for_each(|line| _ = client.ok(line));
}

fn has(text: &str, part: &str) {
    assert!(text.contains(part), "no '{part}' in:\n{text}");
}

#[test]
fn the_tool_shows_links_and_conflicts() {
    let [eu, us, replica] = [(); 3].map(|()| Server::shoal(&["--save", ""]));
    replica.replicate(&eu);
    has(&tool_fails(&eu, &["status"]), "belongs to no region");
    write(&eu, &["SET before 1"]);
    regions::unite(&[&eu, &us]);
    assert_eq!(us.run("GET before"), "1");
    wait_for_link(&eu, "us", "online");
    has(&tool(&replica, &["status"]), "Region eu is online. 16384 of 16384 slots are filled.");
    tool(&eu, &["pause", "us"]);
    has(&tool(&eu, &["status", "--json"]), r#""state": "paused""#);
    write(&eu, &["SET held 1"]);
    assert_eq!([eu.run("REGION WAIT 1 100"), us.run("EXISTS held")], ["0", "0"]);
    tool(&eu, &["resume", "us"]);
    settle(&[&eu], 1);
    assert_eq!(us.run("GET held"), "1");
    apart([&eu, &us], || [&eu, &us].map(|server| server.run(&format!("HSET a\x1b[2J f\n {}", server.port))));
    let conflicts = [&eu, &us].map(|server| tool(server, &["conflicts"])).concat();
    has(&conflicts, r"a\x1b[2J  f\n");
    tool_fails(&eu, &["pause", "nowhere"]);
}

#[test]
fn check_compares_single_servers_and_leaves_out_what_is_on_its_way() {
    let [eu, mut us] = regions::start(&[]);
    write(&eu, &["MSET a 1 b 2"]);
    settle(&[&eu], 1);
    has(
        &tool(&us, &["check"]),
        "No difference between us, eu. Keys: 2. Left out, since they are on their way: 0",
    );
    apart([&eu, &us], || {
        write(&eu, &["SET a 3"]);
        write(&us, &["DEL b", "SET c 4"]);
        let report = tool(&eu, &["check"]);
        has(&report, "on their way: 3");
        has(&report, "A link is not online");
    });
    us.kill();
    has(&tool_fails(&eu, &["check"]), "Region us was not compared in full");
}

#[test]
fn slots_are_refused_until_they_are_filled() {
    let ([eu], us) = (regions::start(&[]), Server::shoal(&["--save", ""]));
    let relay = Relay::start(us.port, Duration::ZERO);
    relay.cut();
    write(
        &eu,
        &[
            "SET k v",
            &format!("CONFIG SET region-address-map 127.0.0.1:{}=127.0.0.1:{}", us.port, relay.port),
        ],
    );
    let other = format!("127.0.0.1:{}", eu.port);
    has(&tool_fails(&us, &["join", "us", &other, "--timeout", "1"]), "Only 0 of 16384 slots are filled");
    assert_eq!(us.run("SET k w"), "TRYAGAIN This slot is still being filled from region eu");
    has(&tool_fails(&eu, &["check"]), "Region us was not compared in full: it is filling");
    relay.heal();
    eventually("the slot is filled", || us.run("GET k") == "v");
}

#[test]
fn a_cluster_of_one_node_joins_without_knowing_its_own_address() {
    let ([eu], us) = (regions::start(&[]), Cluster::new().start());
    write(&eu, &["SET k v"]);
    regions::join(&us[0].server, "us", &eu);
    assert_eq!(us[0].server.run("GET k"), "v");
}

#[test]
fn the_tool_finds_all_shards_behind_a_plain_port() {
    let ([eu], us) = (regions::start(&[]), Cluster::new().shards(2).args(&["--port-face", "plain"]).start());
    write(&eu, &["MSET a 1 b 2"]);
    regions::join(&us[0].server, "us", &eu);
    has(&tool(&us[0].server, &["status"]), "16384 of 16384 slots are filled");
    has(&tool(&eu, &["set", "region-ledger-max", "9mb"]), "3 nodes have the new value");
    has(&tool(&eu, &["check"]), "No difference between eu, us. Keys: 2.");

    write(&us[0].server, &["ACL SETUSER operator on >word +region +info"]);
    let login = ["-p", &us[0].server.port.to_string(), "--user", "operator", "-a", "word"];
    let ended = cli::region(&login, &["status"]).output().expect("it runs");
    assert_eq!(ended.status.code(), Some(1));
    has(&cli::text(&ended), "The user needs +cluster|nodes");
}

#[test]
fn links_use_tls_and_a_user_that_may_do_nothing_else() {
    let authority = Authority::new("regions");
    authority.issue("node");
    let start = || {
        let port = free_port().to_string();
        let own = authority.server_args("node");
        let mut args: Vec<&str> = own.iter().map(String::as_str).collect();
        args.extend([
            "--tls-port",
            &port,
            "--tls-region",
            "yes",
            "--region-compression",
            "zstd",
            "--save",
            "",
        ]);
        let server =
            Server::shoal(&[&args[..], &["--region-user", "link", "--region-password", "wrong"]].concat());
        let mut client = server.client();
        client.ok("ACL SETUSER link on >secret ~* +region|hello +region|admit +region|positions +region|beat +region|apply +region|load +region|define +region|compress");
        client.ok("ACL SETUSER operator on >word +region +info");
        client.ok("ACL SETUSER reader on >word ~* +@read +info");
        client.ok("CONFIG SET requirepass admin");
        client.ok("AUTH admin");
        (server, client, port)
    };
    let [(_eu, mut eu, eu_port), (_us, mut us, us_port)] = [start(), start()];
    let [ca, cert, key] = ["ca.crt", "node.crt", "node.key"].map(|file| authority.path(file));
    let tool = |port: &str, user: &str, words: &[&str]| {
        let tls = ["--tls", "--cacert", &ca, "--cert", &cert, "--key", &key];
        cli::region(&[&tls[..], &["-p", port, "--user", user, "-a", "word"]].concat(), words)
    };
    let refusal = |mut command: Command| cli::text(&command.output().expect("it runs"));
    has(&refusal(tool(&eu_port, "reader", &["create", "eu"])), "NOPERM");
    cli::succeeds(tool(&eu_port, "operator", &["create", "eu"]));
    eu.ok("INCRBY count 7");
    let join = ["join", "us", &format!("127.0.0.1:{eu_port}"), "--timeout", "30"];
    has(&refusal(tool(&us_port, "operator", &join)), "WRONGPASS");
    [&mut eu, &mut us].into_iter().for_each(|client| _ = client.ok("CONFIG SET region-password secret"));
    cli::succeeds(tool(&us_port, "operator", &join));
    us.ok("INCRBY count 3");
    wait_for_others(&mut us, 1);
    assert_eq!([eu.run("GET count"), us.run("GET count")], ["10", "10"]);
    eventually("the link is compressed", || us.text("INFO regions").contains("compressed=1"));
    has(&cli::succeeds(tool(&eu_port, "operator", &["status"])), &format!("127.0.0.1:{us_port}"));
}

#[test]
fn a_region_goes_on_from_its_log() {
    let [eu, mut us] = regions::start(&["--appendonly", "yes", "--appendfsync", "always"]);
    let add = |server: &Server, name: &str| write(server, &["INCR count", &format!("RPUSH list {name}")]);
    add(&eu, "eu");
    for is_rewritten in [false, true] {
        rest(&[&eu, &us]);
        write(&us, &["REGION PAUSE eu"]);
        add(&us, "us");
        if is_rewritten {
            write(&us, &["BGREWRITEAOF"]);
            eventually("the log is rewritten", || us.info("aof_rewrite_in_progress") == "0");
        }
        us.kill();
        add(&eu, "eu");
        us.start_again();
        write(&us, &["REGION RESUME eu"]);
        settle(&[&eu, &us], 1);
    }
    for server in [&eu, &us] {
        assert_eq!([server.run("GET count"), server.run("LRANGE list 0 -1")], ["5", "eu us eu us eu"]);
        assert_eq!(status(server, "state"), "online");
    }
}

#[test]
fn a_region_that_leaves_sends_the_rest_and_keeps_its_data() {
    let [eu, us] = regions::start(&[]);
    write(&eu, &["INCRBY count 7"]);
    settle(&[&eu], 1);
    write(&us, &["INCRBY count 3"]);
    has(&tool(&us, &["leave"]), "Region us has left");
    assert_eq!([eu.run("GET count"), us.run("GET count")], ["10", "10"]);
    wait_for_link(&eu, "us", "");
    write(&us, &["SELECT 1", "SELECT 0", "INCRBY count 100"]);
    write(&eu, &["INCR count"]);
    rest(&[&eu]);
    assert_eq!([eu.run("GET count"), us.run("GET count")], ["11", "110"]);
    write(&us, &["FLUSHALL"]);
    regions::join(&us, "us", &eu);
    assert_eq!(us.run("GET count"), "11");
}

#[test]
fn what_a_forgotten_region_had_sent_to_one_reaches_all() {
    let [eu, us, mut asia] = regions::start(&[]);
    settle(&[&eu, &us, &asia], 2);
    tool(&asia, &["pause", "us"]);
    write(&asia, &["INCRBY count 5"]);
    eventually("eu has it", || eu.run("GET count") == "5");
    asia.kill();
    write(&eu, &["INCR count"]);
    wait_for_link(&eu, "asia", "unreachable");
    assert_ne!(status(&eu, "ledger_unsettled"), "0");
    tool(&eu, &["forget", "asia"]);
    for server in [&eu, &us] {
        eventually("all know it", || server.run("REGION LIST").contains("forgotten"));
        eventually("all have everything", || server.run("GET count") == "6");
    }
    rest(&[&eu, &us]);
    assert_eq!(link(&us, "eu", "state"), "online");
}

#[test]
fn stock_redis_follows_a_region_and_reads_its_file() {
    let (Some(redis), Some(check_rdb)) = (Server::redis(&[]), tests::installed("redis-check-rdb")) else {
        return;
    };
    let [eu, us] = regions::start(&["--repl-diskless-sync-delay", "0"]);
    let round = |server: &Server| {
        let name = status(server, "name");
        write(
            server,
            &[
                "INCR count",
                "HINCRBY hash f 2",
                "ZINCRBY zset 1.5 m",
                "RPUSH list e",
                &format!("SADD set {name}"),
            ],
        );
    };
    apart([&eu, &us], || {
        [&eu, &us].into_iter().for_each(round);
        // The full sync has a ledger, and the stream has what is merged later.
        redis.replicate(&eu);
        redis.catch_up(&eu);
        write(&eu, &["SAVE"]);
    });
    [&eu, &us].into_iter().for_each(round);
    settle(&[&eu, &us], 1);
    redis.catch_up(&eu);
    let reads = ["GET count", "HGET hash f", "ZSCORE zset m", "LLEN list", "SCARD set", "DBSIZE"];
    assert_eq!(reads.map(|line| redis.run(line)), ["4", "8", "6", "4", "2", "5"]);
    assert_eq!(eu.info("sync_full"), "1");
    let checked = cli::text(&Command::new(check_rdb).arg(eu.dir.join("dump.rdb")).output().expect("it runs"));
    has(&checked, "RDB looks OK");
    has(&checked, "5 keys read");
}

#[test]
fn a_region_that_leaves_passes_on_what_only_it_has_of_a_lost_one() {
    let [mut eu, us, asia] = regions::start(&["--save", ""]);
    settle(&[&eu, &us, &asia], 2);
    write(&eu, &["REGION PAUSE us", "SET k v"]);
    eventually("one region has the write", || asia.run("GET k") == "v");
    eu.kill();
    write(&asia, &["REGION FORGET eu", "REGION LEAVE"]);
    assert_eq!(us.run("GET k"), "v");
}

#[test]
fn a_cluster_that_waits_to_leave_passes_on_the_writes_of_a_region_that_is_forgotten_meanwhile() {
    let ([mut eu, us], asia) = (regions::start(&[]), Cluster::new().shards(2).start());
    let asia = [&asia[0].server, &asia[1].server];
    regions::join(asia[0], "asia", &eu);
    settle(&[&eu, &us, asia[0], asia[1]], 2);
    // Each shard has one of the keys.
    write(&eu, &["REGION PAUSE us", "MSET a 1 b 2"]);
    eventually("one region has the writes", || asia[0].run("GET b") == "2" && asia[1].run("GET a") == "1");
    eu.kill();
    write(asia[0], &["SET b 3"]);
    std::thread::scope(|scope| {
        scope.spawn(|| write(asia[0], &["REGION LEAVE"]));
        eventually("it waits", || status(asia[0], "state") == "leaving");
        write(asia[0], &["REGION FORGET eu"]);
    });
    assert_eq!([us.run("GET a"), us.run("GET b")], ["1", "3"]);
}

#[test]
fn a_region_that_is_joining_shows_no_slots_as_filled_and_names_the_way_out() {
    let (us, silent) = (Server::shoal(&["--save", ""]), TcpListener::bind("127.0.0.1:0").unwrap());
    let join = format!("REGION JOIN us 127.0.0.1 {}", silent.local_addr().unwrap().port());
    std::thread::scope(|scope| {
        scope.spawn(|| has(&us.run(&join), "Could not join"));
        let _unanswered = silent.accept().unwrap();
        has(&tool(&us, &["status"]), "is joining. 0 of 16384 slots are filled");
        has(&tool_fails(&us, &["check"]), "it is joining");
        has(&us.run(&join), "REGION LEAVE ends it");
    });
}

#[test]
fn a_forgotten_region_stays_behind_when_it_starts_from_an_earlier_snapshot() {
    let [mut eu, mut us] = regions::start(&["--save", ""]);
    settle(&[&eu, &us], 1);
    write(&us, &["SAVE"]);
    write(&eu, &["REGION FORGET us"]);
    let file = us.dir.join(format!("region-{}.conf", us.port));
    eventually("it is noted", || std::fs::read_to_string(&file).is_ok_and(|text| text.contains("behind")));
    eu.kill();
    us.kill();
    us.start_again();
    assert_eq!(status(&us, "state"), "behind");
    has(&us.run("SET k v"), "takes no writes");
}

#[test]
fn a_region_that_has_started_with_other_data_is_online_again_with_its_own() {
    let ([eu, mut us], plain) = (regions::start(&["--save", ""]), Server::shoal(&["--save", ""]));
    write(&eu, &["SET k v"]);
    settle(&[&eu, &us], 1);
    write(&us, &["SAVE"]);
    write(&plain, &["SET other v", "SAVE"]);
    let (snapshot, file) = (us.dir.join("dump.rdb"), us.dir.join(format!("region-{}.conf", us.port)));
    let own = std::fs::read(&snapshot).unwrap();
    us.kill();
    std::fs::copy(plain.dir.join("dump.rdb"), &snapshot).unwrap();
    for _ in 0..2 {
        us.start_again();
        assert_eq!(status(&us, "state"), "behind");
        eventually("it is noted", || {
            std::fs::read_to_string(&file).is_ok_and(|text| text.contains("behind"))
        });
        us.kill();
    }
    std::fs::write(&snapshot, own).unwrap();
    us.start_again();
    eventually("it takes writes", || us.run("SET k w") == "OK");
    eventually("they arrive", || eu.run("GET k") == "w");
}

#[test]
fn strangers_and_damaged_batches_change_nothing() {
    let ([eu, us], [other]) = (regions::start(&[]), regions::start(&[]));
    write(&other, &["SET k stranger"]);
    let has_data = tool_fails(&other, &["join", "asia", &format!("127.0.0.1:{}", eu.port)]);
    has(&has_data, "belongs to region");
    write(&other, &["REGION LEAVE"]);
    has(&tool_fails(&other, &["join", "asia", &format!("127.0.0.1:{}", eu.port)]), "keys");
    let mut client = eu.client();
    for line in ["HELLO 1 nonsense", "HELLO 99 x", "APPLY k 12345678 nonsense", "LOAD k 12345678 nonsense"] {
        assert!(matches!(client.call(&format!("REGION {line}")), tests::Value::Error(_)), "{line}");
    }
    write(&us, &["SET k v"]);
    settle(&[&us], 1);
    assert_eq!([eu.run("GET k"), eu.run("DBSIZE")], ["v", "1"]);
}

#[test]
fn with_causal_order_no_answer_arrives_before_its_question() {
    let [eu, us, asia] = regions::start(&["--region-causal", "yes"]);
    settle(&[&eu, &us, &asia], 2);
    write(&eu, &["REGION PAUSE asia", "SET {talk}question why"]);
    eventually("it has the question", || us.run("EXISTS {talk}question") == "1");
    write(&us, &["SET {talk}answer because"]);
    let seen = || Some(asia.run("MGET {talk}question {talk}answer")).filter(|both| both.ends_with("because"));
    assert_eq!(tests::wait_for("the answer arrives", seen), "why because");
}
