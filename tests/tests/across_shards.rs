//! Commands that need keys of several shards together, through the router. The keys `b`, `c` and `a` are of the first, the second and the
//! third shard.

use crate::one_server::Routers;
use proto::Slot;
use tests::{Client, Cluster, Server, eventually};

fn without_moves() -> Routers {
    Routers::of(Cluster::new().shards(3).args(&["--router-gather-slots", "0", "--cluster-databases", "2"]))
}

fn eval(client: &mut Client, script: &str, rest: &str) -> String {
    client.send(&[&["EVAL", script], &Vec::from_iter(rest.split(' '))[..]].concat()).expect("sent");
    client.receive_text()
}

const DIALOGUE: &str = "
    SADD a 1 2 3; SADD b 2 3 4; SUNION a b; SINTERCARD 2 a b; SDIFFSTORE c a b; SMOVE a b 1; SMOVE a b 9; SINTERSTORE c c a; EXISTS c
    ZUNIONSTORE c 2 a b WEIGHTS 2 1; ZRANGESTORE a c 0 1; ZINTER 2 a c WITHSCORES; ZMPOP 2 a b MIN; SMOVE b a 1; DEL a b c
    RPUSH a 3 1 2; EXPIREAT a 9999999999; LMOVE a b LEFT RIGHT; BRPOPLPUSH a c 1; SORT a STORE c; RENAME a b; EXPIRETIME b; RENAMENX b c
    LMOVEM b a LEFT LEFT; COPY a b; COPY a b; COPY a c DB 1; SELECT 1; LRANGE c 0 -1; SELECT 0; BLMOVE {a}x b LEFT LEFT 0.01; DEL a b c
    MSETEX 2 a ohmytext b mynewtext NX EXAT 9999999999; MSETEX 2 a 1 c 2 NX; EXPIRETIME b; LCS a b; BITOP XOR c a b; STRLEN c; DEL a b c
    PFADD a 1 2; PFADD b 2 3; PFCOUNT a b; PFMERGE c a b; PFCOUNT c; LMOVE a b LEFT LEFT; DEL a b c
    XADD a 1-1 f v; XADD b 2-1 f w; XGROUP CREATE a g 0; XREADGROUP GROUP g me STREAMS a b > >; XPENDING a g; XGROUP CREATE b g 0
    XREADGROUP GROUP g me STREAMS b a > >; XREADGROUP GROUP g me BLOCK 5 STREAMS b a > >; XREAD MAXCOUNT 1 STREAMS a b 0 0; DEL a b
    MULTI; RPUSH a 1 2; BLPOP b a 0; RENAME a c; MSETNX a 1 b 2; INCR c; EXEC; MGET a b; LRANGE c 0 -1; DEL a b c
    EVAL redis.call('set','{a}1',KEYS[2])return(redis.call('append',redis.call('get','{a}1')..'','x')) 2 a b; GET {a}1; GET b
    EVAL redis.call('select',1)return(redis.call('llen',KEYS[2])) 2 a c; EVAL redis.call('incr',KEYS[1])redis.call('nothing') 2 c a; GET c
";

#[test]
fn replies_and_events_are_those_of_one_server() {
    let (routers, one) = (without_moves(), Server::shoal(&[]));
    let talk = |mut client: Client, mut listener: Client, is_heard: &dyn Fn() -> bool| {
        client.ok("CONFIG SET notify-keyspace-events KA");
        listener.ok("PSUBSCRIBE __keyspace@*");
        eventually("all nodes are listened to", is_heard);
        let lines = DIALOGUE.split([';', '\n']).map(str::trim).filter(|line| !line.is_empty());
        let replies = Vec::from_iter(lines.map(|line| format!("{line}: {}", client.run(line))));
        client.ok("MSET {a}end 1 {b}end 1 {c}end 1");
        let mut events: Vec<String> = Vec::new();
        while events.iter().filter(|event| event.contains("}end")).count() < 3 {
            events.push(listener.receive_text());
        }
        // Each shard keeps the order of its own.
        events.sort_by_key(|event| event.split(' ').nth(2).map(String::from));
        [replies, events].concat()
    };
    let is_heard = || routers.nodes.iter().all(|node| node.client().text("CLIENT LIST").contains("psub=1"));
    let (routed, direct) =
        (talk(routers.client(0), routers.client(0), &is_heard), talk(one.client(), one.client(), &|| true));
    routed.iter().zip(&direct).for_each(|(routed, direct)| assert_eq!(routed, direct));
    assert_eq!(routed.len(), direct.len());
}

#[test]
fn functions_run_and_scripts_stay_within_the_slots_of_their_keys() {
    let routers = without_moves();
    let mut client = routers.client(1);
    for step in [1, 10] {
        let code = format!(
            "#!lua name=l\nredis.register_function('f', function(k) redis.call('incr', k[1]) return redis.call('incrby', k[2], {step}) end)"
        );
        client.try_call(&["FUNCTION", "LOAD", "REPLACE", &code]).expect("it serves");
        client.ok("FCALL f 2 a b");
    }
    let refusal = eval(&mut client, "redis.call('incr', KEYS[1]) return redis.call('get', 'c')", "2 a b");
    assert!(refusal.starts_with("CROSSSLOT A script with keys of several shards"), "{refusal}");
    assert_eq!(client.run("MGET a b"), "2 11");
}

#[test]
fn rivals_take_turns_and_none_runs_twice() {
    let routers = without_moves();
    let script = "redis.log(redis.LOG_WARNING, 'a run') redis.call('incr', KEYS[1]) return redis.call('incr', KEYS[2])";
    std::thread::scope(|threads| {
        for number in 0..9 {
            let mut client = routers.client(number % 3);
            let keys = if number % 2 == 0 { "2 a b" } else { "2 b a" };
            threads.spawn(move || {
                (0..20).for_each(|_| assert!(eval(&mut client, script, keys).parse::<u32>().is_ok()))
            });
        }
    });
    assert_eq!(routers.client(0).run("MGET a b"), "180 180");
    assert_eq!(
        routers.nodes.iter().map(|node| node.server.log().matches("a run").count()).sum::<usize>(),
        180
    );
}

#[test]
fn a_command_needs_its_own_rights_at_all_owners_and_no_others() {
    let routers = without_moves();
    routers.client(0).ok("SADD a 1");
    for node in &routers.nodes {
        node.client().ok("ACL SETUSER app on >secret ~* -@all +sunionstore +eval +sadd");
    }
    let mut client = routers.client(1);
    client.ok("AUTH app secret");
    assert_eq!(client.run("SUNIONSTORE b a c"), "1");
    routers.nodes[2].client().ok("ACL SETUSER app -sadd");
    let refusal = eval(&mut client, "redis.call('sadd', KEYS[1], 2) redis.call('sadd', KEYS[2], 2)", "2 b a");
    assert!(refusal.starts_with("NOPERM"), "{refusal}");
    assert_eq!(routers.client(0).run("SUNION a b"), "1");
}

#[test]
fn with_a_full_shard_commands_run_as_at_a_full_server() {
    let routers = without_moves();
    let mut client = routers.client(1);
    client.ok("RPUSH a 1 2");
    routers.nodes[0].client().ok("CONFIG SET maxmemory 1");
    assert!(client.run("LMOVE a b LEFT LEFT").starts_with("OOM"));
    assert!(eval(&mut client, "#!lua\nreturn 1", "2 a b").starts_with("OOM"));
    let replies = ["MULTI", "LMOVE a b LEFT LEFT", "EXEC"].map(|line| client.run(line));
    assert!(replies[2].starts_with("EXECABORT") && replies[2].contains("OOM"), "{replies:?}");
    let pop = "local job = redis.call('lpop', KEYS[1]) redis.call('zadd', KEYS[2], 1, job) return job";
    assert_eq!(eval(&mut client, pop, "2 a b"), "1");
    assert_eq!([client.run("RENAME a b"), client.run("LRANGE b 0 -1")], ["OK", "2"]);
}

#[test]
fn a_script_ends_although_it_makes_new_names_of_keys_each_time() {
    let routers = without_moves();
    let mut client = routers.client(1);
    (0..2000).for_each(|number| _ = client.ok(&format!("SET {{a}}{number} {}", number + 1)));
    let script = "redis.log(redis.LOG_WARNING, 'a run')
        local number, sum = 0, 0
        while number do sum, number = sum + number, redis.call('get', '{a}' .. number) end
        redis.call('set', '{b}' .. redis.call('time')[2] .. os.clock(), 1)
        return {sum, os.clock() > 0}";
    assert_eq!([eval(&mut client, script, "2 a b"), client.run("DBSIZE")], ["2001000 1", "2001"]);
    assert_eq!(routers.nodes[1].server.log().matches("a run").count(), 4);
}

#[test]
fn those_who_wait_for_keys_of_several_shards_are_served() {
    let routers = without_moves();
    let (mut waiting, mut client) = (routers.client(1), routers.client(0));
    waiting.send(&["BLMOVE", "a", "b", "LEFT", "LEFT", "0"]).expect("sent");
    routers.count_blocked(2, "1");
    client.ok("RPUSH a job");
    assert_eq!([waiting.receive_text(), client.run("LPOP b")], ["job", "job"]);
    ["a", "b"].iter().for_each(|key| _ = client.ok(&format!("XGROUP CREATE {key} g $ MKSTREAM")));
    waiting.send(&Vec::from_iter("XREADGROUP GROUP g me BLOCK 0 STREAMS a b > >".split(' '))).expect("sent");
    routers.count_blocked(0, "1");
    client.ok("XADD b 1-1 f v");
    assert_eq!(waiting.receive_text(), "b 1-1 f v");
}

#[test]
fn the_slots_of_a_long_queue_move_to_one_shard_and_rebalance_keeps_them_there() {
    let routers = Routers::of(Cluster::new().shards(3).args(&["--router-hold", "20000"]));
    let mut client = routers.client(1);
    let job = "x".repeat(1 << 20);
    (0..20).for_each(|_| _ = client.ok(&format!("RPUSH a {job}")));
    assert_eq!(
        eval(&mut client, "redis.call('rpush', KEYS[1], 1) return redis.call('rpush', KEYS[2], 1)", "2 a b"),
        "1"
    );
    let owns_both = |node: &tests::cluster_node::ClusterNode| {
        [b"a", b"b"].iter().all(|key| node.owns(Slot::of_key(*key)))
    };
    eventually("the small key has moved", || owns_both(&routers.nodes[2]));
    for node in &routers.nodes {
        eventually("it is explained", || {
            node.client().run("CLUSTER EXPLAIN").contains("one shard: 3300,15495")
        });
    }
    let weight = format!("{}=0", routers.nodes[2].id);
    let words = ["cluster", "rebalance", &routers.nodes[0].address(), "--weight", &weight, "--yes"];
    let ended =
        std::process::Command::new(tests::server::shoal_cli_binary()).args(words).output().expect("it runs");
    assert!(ended.status.success(), "{ended:?}");
    assert!(routers.nodes[..2].iter().any(owns_both));
    assert_eq!([client.run("LLEN a"), client.run("LLEN b")], ["21", "1"]);
}

#[test]
fn links_are_pooled_and_take_no_clients_place() {
    let routers = Routers::of(Cluster::new().shards(3).args(&["--maxclients", "24", "--workers", "2"]));
    let mut clients = Vec::from_iter((0..20).map(|_| routers.client(0)));
    for client in &mut clients {
        assert_eq!(["MULTI", "INCR a", "INCR b", "DEL a b", "EXEC"].map(|line| client.run(line))[4], "1 1 2");
    }
    let connections: usize = routers.nodes[2].server.info("connected_clients").parse().expect("a number");
    assert!(connections < 6, "{connections}");
}

#[test]
fn a_write_of_two_slots_follows_the_one_that_is_being_copied() {
    let nodes = Cluster::new().shards(2).replicas_of(1, 1).args(&["--cluster-node-timeout", "15000"]).start();
    let mut client = Client::connect(nodes[0].open_router()).expect("the router listens");
    client.ok("RPUSH b 1 2 3");
    // The move cannot end while the target's replica lacks the keys.
    eventually("the replica is online", || {
        nodes[1].client().text("INFO replication").contains("state=online")
    });
    nodes[2].server.freeze();
    nodes[0].insist(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}", nodes[1].id));
    eventually("the copy has come", || nodes[1].client().run("CLUSTER COUNTKEYSINSLOT 3300") == "1");
    assert_eq!([client.run("LMOVE b c LEFT LEFT"), client.run("COPY c {b}copy")], ["1", "1"]);
    assert_eq!(eval(&mut client, "redis.call('rename', KEYS[1], '{b}new') return 1", "2 c b"), "1");
    nodes[2].server.signal(libc::SIGCONT);
    eventually("the slot has moved", || nodes[1].owns(Slot::of_key(b"b")));
    let lists = ["b", "{b}copy", "{b}new", "c"].map(|key| client.run(&format!("LRANGE {key} 0 -1")));
    assert_eq!(lists, ["2 3", "1", "1", ""]);
    assert!(!nodes[0].server.log().contains("together"), "{}", nodes[0].server.log());
}
