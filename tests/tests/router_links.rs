//! What the clients of a router cost other nodes. The keys `b`, `c` and `a` are at the nodes 0, 1 and 2.

use crate::one_server::Routers;
use crate::router_order::{routers, send};
use tests::{Client, Cluster};

#[test]
fn blocked_clients_share_links_and_are_served_in_their_order() {
    let routers = routers();
    let mut waiting = Vec::from_iter((0..40).map(|_| routers.client(0)));
    for (count, client) in (1..).zip(&mut waiting) {
        send(client, &format!("BLPOP a {{a}}{count} 0;"));
        routers.count_blocked(2, &count.to_string());
    }
    let links = routers.nodes[2].client().text("CLIENT LIST").matches("cmd=blpop").count();
    assert!((1..10).contains(&links), "{links}");
    assert_eq!(routers.client(0).run("BLPOP a 0.01"), "(nil)");
    waiting.remove(0);
    routers.count_blocked(2, "39");
    routers.client(1).ok(&format!("RPUSH a{}", String::from_iter((0..39).map(|job| format!(" {job}")))));
    for (job, client) in waiting.iter_mut().enumerate() {
        assert_eq!(client.receive_text(), format!("a {job}"));
    }
}

/// Turns tracking on, and waits until the router hears both other nodes.
fn track(client: &mut Client) {
    client.ok("HELLO 3");
    client.ok("CLIENT TRACKING ON");
    assert_eq!([client.receive_text(), client.receive_text()], ["invalidate (nil)"; 2]);
}

#[test]
fn an_owner_tells_a_router_only_of_what_its_caching_clients_have_read() {
    let routers = routers();
    let (mut cache, owner) = (routers.client(0), &routers.nodes[2].server);
    track(&mut cache);
    routers.client(0).ok("GET {a}other");
    cache.ok("GET a");
    cache.try_call(&["EVAL_RO", "return redis.call('GET', '{a}undeclared')", "1", "a"]).unwrap();
    assert_eq!([owner.info("tracking_total_keys"), owner.info("tracking_total_prefixes")], ["2", "0"]);
    for key in ["a", "{a}undeclared"] {
        owner.run(&format!("MSET {{a}}other 1 {key} 1"));
        assert_eq!(cache.receive_text(), format!("invalidate {key}"));
    }
}

#[test]
fn a_cache_drops_a_missing_key_whose_slot_moves() {
    let routers = routers();
    let mut cache = routers.client(0);
    track(&mut cache);
    cache.ok("MGET a c");
    let target = routers.nodes[1].client().run("CLUSTER MYID");
    routers.nodes[2].client().ok(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 15495 15495 NODE {target}"));
    assert_eq!(cache.receive_text(), "invalidate a");
}

#[test]
fn no_touch_reaches_the_owner() {
    let routers = routers();
    let mut client = routers.client(0);
    client.ok("SET a 1");
    let payload = client.ok("DUMP a");
    client
        .try_call(&[
            b"RESTORE",
            &b"a"[..],
            b"0",
            payload.as_bytes().unwrap(),
            b"REPLACE",
            b"IDLETIME",
            b"9000",
        ])
        .unwrap();
    for (switch, is_touched) in [("ON", false), ("OFF", true)] {
        client.ok(&format!("CLIENT NO-TOUCH {switch}"));
        client.ok("GET a");
        client.ok("MGET a b");
        assert_eq!(client.ok("OBJECT IDLETIME a").as_int().unwrap() < 5000, is_touched);
    }
}

#[test]
fn a_blocked_client_that_leaves_behind_a_long_pipeline_takes_nothing() {
    let routers = routers();
    let mut waiting = routers.client(0);
    send(&mut waiting, &format!("BLPOP a 0;{}", "INCR b;".repeat(5000)));
    routers.count_blocked(2, "1");
    drop(waiting);
    routers.count_blocked(2, "0");
}

#[test]
fn a_client_may_write_a_large_pipeline_before_it_reads() {
    let routers = routers();
    let (mut client, value) = (routers.client(0), "v".repeat(100_000));
    for _ in 0..1000 {
        client.send(&["SET", "a", &value]).unwrap();
        client.send(&["GET", "a"]).unwrap();
    }
    for _ in 0..1000 {
        assert_eq!([client.receive_text().len(), client.receive_text().len()], [2, value.len()]);
    }
}

#[test]
fn a_router_that_shuts_down_loses_no_job_of_its_blocked_clients() {
    let routers = Routers::of(Cluster::new().replicas(2).args(&["--cluster-node-timeout", "60000"]));
    let consume = |mut client: Client| {
        std::thread::spawn(move || {
            std::iter::from_fn(|| client.try_call(&["BLPOP", "jobs", "0"]).ok()).count()
        })
    };
    let consumers = Vec::from_iter((0..20).map(|_| consume(routers.client(2))));
    routers.count_blocked(0, "20");
    let (mut producer, mut operator, mut pushed) = (routers.client(0), routers.nodes[2].client(), 0);
    while !consumers.iter().all(|consumer| consumer.is_finished()) {
        producer.ok("RPUSH jobs 1 2");
        pushed += 2;
        if pushed == 200 {
            send(&mut operator, "SHUTDOWN NOSAVE;");
        }
    }
    let taken: usize = consumers.into_iter().map(|consumer| consumer.join().unwrap()).sum();
    assert_eq!(producer.run("LLEN jobs"), (pushed - taken).to_string());
}

#[test]
fn a_command_that_waits_for_a_script_holds_up_no_other_client() {
    let args = ["--workers", "1", "--busy-reply-threshold", "600000", "--cluster-node-timeout", "60000"];
    let routers = Routers::of(Cluster::new().shards(3).args(&args));
    let (mut script, mut operator) = (routers.nodes[2].client(), routers.nodes[2].client());
    script.send(&["EVAL", "while true do redis.call('EXISTS', KEYS[1]) end", "1", "a"]).unwrap();
    tests::eventually("it runs", || operator.text("INFO commandstats").contains("cmdstat_exists"));
    let mut waiting = ["GET a;", "MULTI; GET a; EXEC;", "BLPOP a 0.01;", "MGET a c;"].map(|commands| {
        let mut client = routers.client(0);
        send(&mut client, commands);
        assert_eq!(routers.client(0).run("GET d"), "(nil)");
        assert_eq!(routers.client(0).run("BLPOP d 0.01"), "(nil)");
        client
    });
    operator.ok("SCRIPT KILL");
    assert_eq!([waiting[1].receive_text(), waiting[1].receive_text()], ["OK", "QUEUED"]);
    assert_eq!(waiting.map(|mut client| client.receive_text()), ["(nil)", "(nil)", "(nil)", "(nil) (nil)"]);
}
