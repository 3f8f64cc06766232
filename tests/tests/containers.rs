//! What a container or a service manager sets around the server: limits of memory and processors, scheduling, addresses.

use std::fs;
use std::process::Command;
use tests::server::{free_port, shoal_binary};
use tests::{Server, eventually, skip};

/// A server that the shell starts with `line` before its command, in the server's folder. The second one owns that folder.
fn start_behind(line: &str, args: &[&str]) -> (Server, Server) {
    let mut owner = Server::start(&[]);
    owner.kill();
    let script = format!("#!/bin/sh -e\ncd {:?}\n{line} {:?} \"$@\"\n", owner.dir, shoal_binary());
    fs::write(owner.dir.join("text"), script).unwrap();
    // Another process writes the program: a child of another test could inherit the open file, and keep it from running.
    assert!(
        Command::new("install").args(["text", "start"]).current_dir(&owner.dir).status().unwrap().success()
    );
    (owner.follow(&owner.dir.join("start"), args), owner)
}

/// As [`start_behind`], in a mount namespace where plain files stand for a control group with 400 MB and one processor.
fn start_limited(args: &[&str]) -> Option<(Server, Server)> {
    const LINE: &str = r#"
        mkdir -p group proc/self
        touch group/cgroup.controllers
        echo 400000000 > group/memory.max
        echo 100000 100000 > group/cpu.max
        echo 0::/ > proc/self/cgroup
        echo 2 1 0:2 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw > proc/self/mountinfo
        exec unshare --mount sh -ec 'mount --bind group /sys/fs/cgroup; mount --bind proc /proc; exec "$@"' sh"#;
    match Command::new("unshare").args(["--mount", "true"]).output().is_ok_and(|end| end.status.success()) {
        true => Some(start_behind(LINE, args)),
        false => skip("there is no right to make a mount namespace"),
    }
}

#[test]
#[cfg_attr(shoal_portable, ignore = "the portable form reads no control groups")]
fn memory_and_workers_follow_the_limits_of_the_container() {
    let Some((server, _folder)) = &start_limited(&["--maxmemory", "75%"]) else { return };
    let shown = ["memory_limit", "maxmemory", "workers"].map(|field| server.info(field));
    assert_eq!(shown, ["400000000", "300000000", "1"]);
    server.client().ok("CONFIG SET maxmemory 50%");
    assert_eq!(server.run("CONFIG GET maxmemory"), "maxmemory 200000000");
    server.client().ok("SETRANGE large 3000000 x");
    fs::write(server.dir.join("group/memory.max"), "4000000\n").unwrap();
    eventually("maxmemory follows the new limit", || server.info("maxmemory") == "2000000");
    eventually("writes are refused", || server.run("SET k v").contains("OOM"));
    fs::write(server.dir.join("group/memory.max"), "max\n").unwrap();
    eventually("the machine is the limit", || {
        server.info("memory_limit") == server.info("total_system_memory")
    });
}

#[test]
#[cfg_attr(shoal_portable, ignore = "the portable form reads no control groups")]
fn a_replica_that_hangs_is_dropped_before_the_container_is_full() {
    let args = ["--maxmemory", "25%", "--client-output-buffer-limit", "replica 0 0 0", "--save", ""];
    let Some((primary, _folder)) = &start_limited(&args) else { return };
    fs::write(primary.dir.join("group/memory.max"), "60000000\n").unwrap();
    eventually("maxmemory follows the new limit", || primary.info("maxmemory") == "15000000");
    let replica = Server::start(&["--save", ""]);
    replica.replicate(primary);
    replica.catch_up(primary);
    replica.freeze();
    let write = format!("SET large {}", "x".repeat(1 << 20));
    eventually("the primary drops it", || {
        primary.client().ok(&write);
        primary.log().contains("has no memory for more")
    });
    replica.signal(libc::SIGCONT);
    replica.catch_up(primary);
}

#[test]
#[cfg_attr(shoal_portable, ignore = "the portable form reads no control groups")]
fn a_request_or_a_reply_that_the_container_cannot_hold_ends_only_its_client() {
    let args = ["--maxmemory", "75%", "--maxmemory-policy", "allkeys-lru", "--save", ""];
    let Some((server, _folder)) = &start_limited(&args) else { return };
    let (mut client, element) = (server.client(), "x".repeat(1 << 20));
    (0..150).for_each(|_| _ = client.ok(&format!("RPUSH list {element}")));
    eventually("a reply has less room than the list", || {
        server.client().try_call(&["LRANGE", "list", "0", "-1"]).is_err()
    });
    assert!(server.log().contains("no memory for"));
    client
        .send_raw(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$390000000\r\n{}", &element[..50_000]).as_bytes())
        .unwrap();
    eventually("the request is refused", || server.log().contains("no memory for its request"));
    assert_eq!([server.run("LLEN list"), server.info("evicted_keys")], ["150", "0"]);
}

#[test]
#[cfg_attr(shoal_portable, ignore = "the portable form reads no control groups")]
fn a_read_whose_reply_finds_no_memory_leaves_the_link_of_a_router_open() {
    let bus_port = free_port().to_string();
    let args = ["--cluster-enabled", "yes", "--cluster-port", &bus_port, "--save", ""];
    let Some((server, _folder)) = &start_limited(&args) else { return };
    server.client().ok("CLUSTER ADDSLOTSRANGE 0 16383");
    eventually("it serves", || server.run("EXISTS list") == "0");
    fs::write(server.dir.join("group/memory.max"), "60000000\n").unwrap();
    let (mut client, element) = (server.client(), "x".repeat(1 << 20));
    (0..30).for_each(|_| _ = client.ok(&format!("RPUSH list {element}")));
    for line in ["CONFIG SET maxmemory 50mb", "CLUSTER ROUTE default 2", "CLUSTER HOP MARK"] {
        client.ok(line);
    }
    client.send_raw(b"LRANGE list 0 -1\r\nLLEN list\r\n").unwrap();
    assert!(client.receive_text().starts_with("OOM the reply is larger"));
    assert_eq!(client.receive_text(), "30");
}

#[test]
#[cfg_attr(shoal_portable, ignore = "the portable form reads no control groups")]
fn a_queued_transaction_evicts_no_key_and_ends_before_the_container_is_full() {
    let args = ["--maxmemory", "20mb", "--maxmemory-policy", "allkeys-lru", "--save", ""];
    let Some((server, _folder)) = &start_limited(&args) else { return };
    let (mut client, write) = (server.client(), ["SET", "k", &"x".repeat(1 << 20)]);
    client.ok("SET kept v");
    client.ok("MULTI");
    for _ in 0..40 {
        assert_eq!(client.try_call(&write).unwrap().as_text(), Some("QUEUED"));
    }
    fs::write(server.dir.join("group/memory.max"), "44000000\n").unwrap();
    eventually("its client is disconnected", || client.try_call(&["PING"]).is_err());
    assert!(server.log().contains("no memory for its request"));
    assert_eq!([server.run("MGET kept k"), server.info("evicted_keys")], ["v (nil)", "0"]);
}

#[test]
#[cfg_attr(shoal_portable, ignore = "the portable form reads no control groups")]
fn a_script_cannot_publish_more_than_the_container_holds() {
    let Some((server, _folder)) = &start_limited(&["--maxmemory", "75%"]) else { return };
    let script =
        "local text = string.rep('x', 1000000) for i = 1, 200 do redis.call('PUBLISH', 'c', text) end";
    let reply = server.client().try_call(&["EVAL", script, "0"]).unwrap();
    assert!(format!("{reply:?}").contains("OOM"), "{reply:?}");
}

#[test]
#[cfg_attr(shoal_portable, ignore = "the portable form reads no control groups")]
fn maxmemory_above_the_limit_gets_a_warning() {
    let Some((server, _folder)) = &start_limited(&["--maxmemory", "1gb"]) else { return };
    assert!(server.log().contains("may use only 400000000"));
}

#[test]
#[cfg_attr(shoal_portable, ignore = "the portable form gives threads no priorities")]
fn threads_keep_the_scheduling_that_the_process_was_given() {
    let (server, _folder) =
        &start_behind("exec chrt --batch 0 nice -n 7", &["--http-port", &free_port().to_string()]);
    let process = server.info("process_id");
    // The nice value and the policy are fields 19 and 41, see proc(5).
    let of = |thread: &str| {
        let mut tasks = fs::read_dir(format!("/proc/{process}/task")).unwrap();
        tasks.find_map(|task| {
            let stat = fs::read_to_string(task.ok()?.path().join("stat")).ok()?;
            let fields: Vec<&str> = stat.split_once(&format!("({thread}) "))?.1.split(' ').collect();
            Some([19, 41].map(|number| fields[number - 3].parse::<i32>().unwrap()))
        })
    };
    let [nice, _] = of("shoal-server").unwrap();
    eventually("background work steps back", || of("http") == Some([(nice + 5).min(19), libc::SCHED_BATCH]));
    assert_eq!(of("worker-0"), Some([nice, libc::SCHED_BATCH]));
}

#[test]
fn a_dash_excuses_a_missing_address_but_not_a_port_in_use() {
    // No machine has this address (RFC 5737).
    let mut server = Server::start(&["--bind", "127.0.0.1", "-192.0.2.1"]);
    server.kill();
    let (status, log) = server.restart_to_fail(&["--bind", "-192.0.2.1"]);
    assert!(!status.success() && log.contains("Configured to not listen anywhere"), "{log}");
    let _other = std::net::TcpListener::bind(("127.0.0.2", server.port)).unwrap();
    let (status, log) = server.restart_to_fail(&["--bind", "127.0.0.1", "-127.0.0.2"]);
    assert!(!status.success() && log.contains("Address already in use"), "{log}");
}
