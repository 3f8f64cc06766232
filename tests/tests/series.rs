//! Time series on running nodes: in a cluster, for limited users, through restarts and backups, and for clients that wait.

use crate::router::Cluster;
use proto::Slot;
use tests::{Client, Server, cli, eventually};

const SUMS: &str = "TS.MRANGE - + FILTER kind=raw GROUPBY kind REDUCE sum";
const BUCKETS: &str = "TS.MRANGE - + FILTER kind=sum GROUPBY kind REDUCE sum";

/// Thirty series with a rule each, whose open bucket has a sample.
fn fill(client: &mut Client) {
    for n in 0..30 {
        client.ok(&format!("TS.CREATE raw:{{{n}}} LABELS kind raw n {n}"));
        client.ok(&format!("TS.CREATE sum:{{{n}}} LABELS kind sum n {n}"));
        client.ok(&format!("TS.CREATERULE raw:{{{n}}} sum:{{{n}}} AGGREGATION sum 10"));
    }
    add_to_all(client, 1);
}

fn add_to_all(client: &mut Client, time: u64) {
    let line = (0..30).fold("TS.MADD".to_string(), |line, n| line + &format!(" raw:{{{n}}} {time} 1"));
    assert_eq!(client.run(&line), vec![time.to_string(); 30].join(" "));
}

fn assert_rules_go_on(client: &mut Client) {
    [2, 10].into_iter().for_each(|time| add_to_all(client, time));
    assert_eq!(client.run(BUCKETS), "kind=sum  0 60");
}

#[test]
fn any_node_answers_for_each_series_once_while_slots_move_with_their_rules() {
    let cluster = Cluster::start();
    let mut router = cluster.client();
    fill(&mut router);
    let target = cluster.nodes[1].client().text("CLUSTER MYID");
    let mut clients: Vec<Client> =
        cluster.nodes.iter().map(|node| node.client()).chain([cluster.client()]).collect();
    clients[0].ok(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 5000 NODE {target}"));
    eventually("the slots have moved", || {
        let has_moved = cluster.nodes[1].owns(Slot::default());
        clients.iter_mut().for_each(|client| assert_eq!(client.run(SUMS), "kind=raw  1 30"));
        has_moved
    });
    assert_rules_go_on(&mut router);
    assert_eq!(router.run("TS.MGET LATEST FILTER n=7"), "raw:{7}  10 1 sum:{7}  10 1");
    clients[0].ok("MULTI");
    clients[0].ok(SUMS);
    assert!(clients[0].run("EXEC").starts_with("Can not run multi sharded command"));
}

#[test]
fn a_query_is_about_the_clients_database_and_the_keys_of_its_user() {
    let nodes = tests::Cluster::new().shards(2).args(&["--cluster-databases", "2"]).start();
    nodes.iter().for_each(|node| _ = node.client().ok("ACL SETUSER some on nopass %R~raw:* +@timeseries"));
    let single = Server::shoal(&[]);
    single.client().ok("ACL SETUSER some on nopass %R~raw:* +@timeseries");
    for mut client in [Client::connect(nodes[0].open_router()).expect("the router listens"), single.client()]
    {
        client.ok("SELECT 1");
        fill(&mut client);
        for (db, found) in [(1, "raw sum"), (0, ""), (1, "raw sum")] {
            client.ok(&format!("SELECT {db}"));
            assert_eq!(client.run("TS.QUERYLABELS VALUES kind"), found);
        }
        client.ok("AUTH some any");
        assert_eq!(client.run(SUMS), "kind=raw  1 30");
        assert_eq!(client.run("TS.QUERYINDEX n=3"), "raw:{3}");
        assert!(client.run("TS.MGET FILTER n=3").starts_with("NOPERM TSDB"));
    }
    assert_eq!(nodes[0].client().run("TS.QUERYINDEX n=3"), "");
}

#[test]
fn rules_go_on_after_a_restart_an_import_and_a_backup() {
    let mut single = Server::shoal(&[]);
    fill(&mut single.client());
    for line in ["TS.CREATE a", "TS.CREATE b", "TS.CREATERULE a b AGGREGATION max 5"] {
        single.client().ok(line);
    }
    single.save_and_restart();
    let cluster = Cluster::start();
    let tool = |words: &[&str]| cli::succeeds(cli::cluster(&[], words));
    let (at, from) = (cluster.nodes[0].address(), format!("127.0.0.1:{}", single.port));
    let told = tool(&["import", &at, "--from", &from]);
    assert!(told.contains("Left out: 1 compaction rules, such as that from a to b"), "{told}");
    let folder = single.dir.join("backup").display().to_string();
    tool(&["backup", &folder, &at]);
    cluster.client().ok("FLUSHALL");
    tool(&["restore", &folder, &at]);
    [single.client(), cluster.client()].iter_mut().for_each(assert_rules_go_on);
}

#[test]
fn a_replica_has_the_same_series_whatever_its_directives_and_its_clock_are() {
    let primary = Server::shoal(&[
        "--ts-compaction-policy",
        "sum:10m:1d",
        "--ts-duplicate-policy",
        "sum",
        "--repl-diskless-sync-delay",
        "0",
    ]);
    let replica = Server::shoal(&["--ts-retention-policy", "1", "--ts-compaction-policy", "max:5m:0"]);
    replica.replicate(&primary);
    replica.catch_up(&primary);
    for line in [
        "TS.ADD a 1 1 LABELS x 1",
        "TS.MADD a 1 2 none 1 1 a 25 1 a 3 4 a * 1",
        "TS.INCRBY b 2 LABELS x 1",
        "RENAME a_SUM_10 c",
    ] {
        primary.client().ok(line);
    }
    replica.catch_up(&primary);
    assert_eq!(replica.run("TS.RANGE c - +"), "0 7 20 1");
    let all = "TS.MRANGE - + LATEST WITHLABELS FILTER x=1";
    assert_eq!(replica.run(all), primary.run(all));
}

#[test]
fn a_reader_waits_for_enough_samples_and_gets_what_there_is_when_its_time_is_up() {
    let cluster = Cluster::start();
    let (mut reader, mut writer) = (cluster.client(), cluster.client());
    // At the router's own node, and at another.
    for (key, owner) in [("b", &cluster.nodes[0]), ("a", &cluster.nodes[2])] {
        writer.ok(&format!("TS.ADD {key} 1 1"));
        assert_eq!(reader.run(&format!("TS.READ {key} - BLOCK 5 2")), "1 1");
        reader.send(&["TS.READ", key, "$", "BLOCK", "0", "2"]).expect("sent");
        eventually("it waits", || owner.client().info("blocked_clients") == "1");
        [2, 3].into_iter().for_each(|time| _ = writer.ok(&format!("TS.ADD {key} {time} 5")));
        assert_eq!(reader.receive_text(), "2 5 3 5");
    }
}

#[test]
fn a_series_waits_while_the_other_key_of_its_rule_is_at_another_node() {
    let cluster = Cluster::start();
    let (from, to, slot) = (&cluster.nodes[0], &cluster.nodes[1], Slot::of_key(b"3"));
    fill(&mut cluster.client());
    let (mut old, mut new) = (from.client(), to.client());
    to.insist(&format!("CLUSTER SETSLOT {slot} IMPORTING {}", from.id));
    from.insist(&format!("CLUSTER SETSLOT {slot} MIGRATING {}", to.id));
    let migrate = |key| from.insist(&format!("MIGRATE 127.0.0.1 {} {key} 0 30000", to.server.port));
    let mut ask = |line| [new.run("ASKING"), new.run(line)].join(" ");
    migrate("sum:{3}");
    for line in
        ["TS.ADD raw:{3} 10 1", "TS.DEL raw:{3} - +", "EVAL redis.call('TS.ADD',KEYS[1],10,1) 1 raw:{3}"]
    {
        assert!(old.run(line).starts_with("TRYAGAIN"), "{line}");
    }
    assert!(old.run("EVAL redis.call('TS.ADD','raw:{3}',10,1) 0").contains("non local key"));
    assert!(["MULTI", "TS.MADD raw:{3} 10 1", "EXEC"].map(|line| old.run(line))[2].starts_with("TRYAGAIN"));
    assert!(ask("TS.GET sum:{3} LATEST").starts_with("OK TRYAGAIN"));
    migrate("raw:{3}");
    assert_eq!([ask("TS.ADD raw:{3} 10 1"), ask("TS.GET sum:{3}")], ["OK 10", "OK 0 1"]);
}

/// Asks for the stream as a release without time series does. Returns the link, and the answer.
fn follow_as_older(mut link: Client) -> (Client, String) {
    link.ok("REPLCONF capa psync2 capa shoal");
    let answer = link.run("PSYNC ? -1");
    (link, answer)
}

#[test]
fn a_primary_never_has_both_a_series_and_a_replica_that_would_drop_it() {
    let cluster = Cluster::start();
    let (mut router, primary) = (cluster.client(), &cluster.nodes[2]);
    router.ok("TS.ADD b 1 1");
    let (link, _) = follow_as_older(primary.client());
    let payload = router.ok("DUMP b");
    router.send(&[b"RESTORE", &b"a"[..], b"0", payload.as_bytes().expect("a payload")]).expect("sent");
    assert!(router.receive_text().ends_with("upgrade all nodes"));
    for line in ["TS.CREATE a", "TS.ADD a 1 1", "TS.INCRBY a 1", "RENAME b a"] {
        assert!(router.run(line).ends_with("upgrade all nodes"), "{line}");
    }
    drop(link);
    eventually("the replica has left", || router.run("RENAME b a") == "OK");
    assert!(follow_as_older(primary.client()).1.ends_with("upgrade the replica"));
}

#[test]
fn a_series_with_a_rule_keeps_its_slot() {
    let cluster = Cluster::start();
    let mut router = cluster.client();
    fill(&mut router);
    for (protocol, command) in [(2, "RENAME"), (3, "RENAME"), (2, "RENAMENX")] {
        router.ok(&format!("HELLO {protocol}"));
        // To another slot of their shard, and to another shard.
        for keys in ["raw:{3} b", "sum:{3} b", "raw:{3} a", "sum:{3} a"] {
            assert!(
                router.run(&format!("{command} {keys}")).starts_with("CROSSSLOT A time series"),
                "{keys}"
            );
        }
    }
    assert_rules_go_on(&mut router);
    router.ok("DEL raw:{3}");
    assert_eq!([router.run("RENAME sum:{3} a"), router.run("TS.GET a")], ["OK", "0 2"]);
}

#[test]
fn a_script_over_several_shards_finds_the_other_key_of_a_rule() {
    let cluster = Cluster::start();
    let mut router = cluster.client();
    fill(&mut router);
    let mut latest = |keys| router.run(&format!("EVAL return(redis.call('TS.GET',KEYS[1],'LATEST')) {keys}"));
    assert_eq!(latest("2 sum:{3} a"), "0 1");
    assert_eq!(latest("3 sum:{3} a raw:{3}"), "0 1");
    assert!(router.run("EVAL redis.call('RENAME',KEYS[1],KEYS[2]) 3 sum:{3} b a").starts_with("CROSSSLOT"));
}

#[test]
fn a_sample_waits_while_another_client_holds_the_destination_of_its_rule() {
    let server = Server::shoal(&["--busy-reply-threshold", "3600000"]);
    let (mut client, mut holder, mut killer) = (server.client(), server.client(), server.client());
    for line in [
        "TS.CREATE temp",
        "TS.CREATE temp:avg",
        "TS.CREATERULE temp temp:avg AGGREGATION avg 10",
        "TS.ADD temp 1 20",
    ] {
        client.ok(line);
    }
    client.ok("PING");
    holder.send(&["EVAL", "redis.call('exists', KEYS[1]) while true do end", "1", "temp:avg"]).unwrap();
    // Until the script holds its key, a read of it is answered.
    let mut reader = server.client();
    reader.send(&["PING"]).unwrap();
    eventually("the script holds the destination", || {
        if reader.has_reply() {
            reader.receive().unwrap();
            reader.send(&["EXISTS", "temp:avg"]).unwrap();
            return false;
        }
        let clients = killer.run("CLIENT LIST");
        clients.contains("cmd=eval") && clients.contains("cmd=exists")
    });
    client.send(&["TS.ADD", "temp", "100", "21"]).unwrap();
    eventually("the sample has been tried", || killer.run("CLIENT LIST").contains("cmd=ts.add"));
    killer.ok("SCRIPT KILL");
    assert_eq!(client.receive_text(), "100");
    assert_eq!(client.run("TS.RANGE temp:avg - +"), "0 20");
}
