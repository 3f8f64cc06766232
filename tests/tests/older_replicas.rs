//! A replica with Redis 7.0 follows a Shoal whose clients use what came after that version.
//!
//! Invariant: for each command that writes, and each word of one, that is newer than Redis 7.0 there is a call here, or a
//! reason why its effect has no form in Redis 7.0.

use proto::resp::Value;
use tests::{Client, Server};

/// What the calls find.
const BEFORE: &[&str] = &[
    "MSET if v if-not v if-digest v if-not-digest v digest v delex v delifeq v bits:1 abc bits:2 abx bits:3 xyz",
    "HSET hash a 1 b 2 c 3",
    "ZADD z:1 1 a 2 b",
    "ZADD z:2 5 b 6 c",
    "GEOADD places 13.361389 38.115556 Palermo 15.087269 37.502669 Catania",
    "RPUSH list 1 2 3 4 5 6 7",
    "ZADD overwritten 1 a",
];

/// One call each. `{digest}` stands for that of the value `v`.
const CALLS: &[&str] = &[
    "SET if new IFEQ v",
    "SET if-not new IFNE w",
    "SET if-digest new IFDEQ {digest}",
    "SET if-not-digest new IFDNE 0123456789abcdef",
    "DELEX delex IFEQ v",
    "DELIFEQ delifeq v",
    "MSETEX 2 many:1 1 many:2 2 EX 10000",
    "INCREX counter UBOUND 5 EX 10000 ENX",
    "BITOP DIFF bits:diff bits:1 bits:2",
    "BITOP DIFF1 bits:diff1 bits:1 bits:2",
    "BITOP ANDOR bits:andor bits:1 bits:2 bits:3",
    "BITOP ONE bits:one bits:1 bits:2 bits:3",
    "BITOP ONE overwritten none",
    "LMOVEM list list:2 LEFT RIGHT COUNT 2 OBO",
    "BLMOVEM list list:2 RIGHT LEFT 1 COUNT 2 BULK",
    "ZUNIONSTORE z:union 2 z:1 z:2 AGGREGATE COUNT",
    "ZINTERSTORE z:both 2 z:1 z:2 WEIGHTS 0.1 inf AGGREGATE COUNT",
    "GEOSEARCHSTORE places:2 places BYPOLYGON 3 12 37 14 37 13 39",
    "HGETDEL hash FIELDS 1 a",
    "HSETEX hash FIELDS 1 d 4",
    "XADD stream:1 KEEPREF MAXLEN 5 20 f v",
    "XADD stream:2 DELREF MAXLEN 5 20 f v",
    "XADD stream:3 ACKED MAXLEN 5 20 f v",
    "XADD stream:4 IDMP producer 1 * f v",
    "XADD stream:5 IDMPAUTO producer * f v",
    "XTRIM stream:6 MAXLEN 2 KEEPREF",
    "XTRIM stream:7 MAXLEN ~ 2 DELREF",
    "XTRIM stream:8 MINID 5 ACKED",
    "XDELEX stream:9 DELREF IDS 2 1 2",
    "XDELEX stream:10 KEEPREF IDS 2 1 2",
    "XDELEX stream:11 ACKED IDS 2 1 3",
    "XACKDEL stream:12 one KEEPREF IDS 2 1 2",
    "XACKDEL stream:13 one DELREF IDS 2 1 2",
    "XACKDEL stream:14 one ACKED IDS 3 1 3 4",
    "XREADGROUP GROUP one b COUNT 2 CLAIM 0 STREAMS stream:15 >",
    "XREADGROUP GROUP one b MAXCOUNT 1 STREAMS stream:16 >",
    "XREADGROUP GROUP one b MAXSIZE 1 STREAMS stream:17 >",
];
const STREAMS: u32 = 17;

/// What Redis 7.0 has no form for, each with its reason.
const WITHOUT_FORM: &[(&str, &str)] = &[
    ("HEXPIRE HPEXPIRE HEXPIREAT HPEXPIREAT HPERSIST HGETEX", "its hashes have no fields that expire"),
    ("ARDEL ARDELRANGE ARINSERT ARMSET ARRING ARSEEK ARSET", "it has no arrays"),
    ("XNACK", "its pending entries all have an owner"),
    ("XCFGSET XIDMPRECORD", "its streams do not remember producers"),
    ("TRIMSLOTS", "it changes something only in the stream of a newer Redis"),
];

fn prepare(client: &mut Client) {
    BEFORE.iter().for_each(|line| drop(client.run(line)));
    for stream in 1..=STREAMS {
        (1..=6).for_each(|id| drop(client.run(&format!("XADD stream:{stream} {id} f v"))));
        for group in ["one", "two"] {
            client.run(&format!("XGROUP CREATE stream:{stream} {group} 0"));
            client.run(&format!("XREADGROUP GROUP {group} a COUNT 4 STREAMS stream:{stream} >"));
        }
        client.run(&format!("XACK stream:{stream} one 3 4"));
        client.run(&format!("XACK stream:{stream} two 1 3 4"));
    }
}

/// Everything there is, a line for each key.
fn contents(server: &Server) -> Vec<String> {
    let mut client = server.client();
    let keys = client.run("KEYS *");
    let mut look = |key: &str| {
        let lines = match client.run(&format!("TYPE {key}")).as_str() {
            "string" => vec![format!("GET {key}")],
            "list" => vec![format!("LRANGE {key} 0 -1")],
            "hash" => vec![format!("HMGET {key} a b c d")],
            "zset" => vec![format!("ZRANGE {key} 0 -1 WITHSCORES")],
            "stream" => {
                let groups = ["one", "two"].map(|group| format!("XPENDING {key} {group}"));
                [vec![format!("XRANGE {key} - +"), format!("XINFO GROUPS {key}")], groups.to_vec()].concat()
            }
            other => panic!("{key} is a {other}"),
        };
        let replies: Vec<String> = lines.iter().map(|line| client.run(line)).collect();
        format!("{key}, {}: {}", client.run(&format!("PEXPIRETIME {key}")), replies.join("; "))
    };
    let mut all: Vec<String> = keys.split_whitespace().map(&mut look).collect();
    all.sort();
    all
}

#[test]
fn redis_7_0_has_the_same_after_calls_that_it_does_not_know() {
    let Some(replica) = Server::redis(&[]) else { return };
    let primary = Server::shoal(&["--repl-ping-replica-period", "3600"]);
    replica.replicate(&primary);
    replica.catch_up(&primary);
    let mut client = primary.client();
    prepare(&mut client);
    let digest = client.run("DIGEST digest");
    for line in CALLS {
        let reply = client.run(&line.replace("{digest}", &digest));
        assert!(!reply.starts_with("ERR") && reply != "(nil)", "{line}: {reply}");
    }
    replica.catch_up(&primary);
    for (ours, theirs) in contents(&primary).iter().zip(contents(&replica)) {
        assert_eq!(*ours, theirs, "on the primary, and on the replica");
    }
    assert_eq!(contents(&primary).len(), contents(&replica).len());
}

/// The fields of a map as COMMAND DOCS sends it.
fn field<'v>(map: &'v Value, name: &str) -> Option<&'v Value> {
    let items = map.as_list()?;
    items.as_chunks::<2>().0.iter().find(|pair| pair[0].as_text() == Some(name)).map(|pair| &pair[1])
}

fn is_newer(of: &Value) -> bool {
    let since = field(of, "since").and_then(Value::as_text).unwrap_or("1.0.0");
    let numbers: Vec<u32> = since.split('.').map(|n| n.parse().expect("a version")).collect();
    numbers[..2] > [7, 0][..]
}

/// The words that came after Redis 7.0, below these arguments.
fn newer_words(args: &Value, is_newer_above: bool, words: &mut Vec<String>) {
    for arg in args.as_list().unwrap_or_default() {
        let is_newer = is_newer_above || is_newer(arg);
        match field(arg, "token").and_then(Value::as_text) {
            Some(token) if is_newer => words.push(token.into()),
            _ => {}
        }
        if let Some(args) = field(arg, "arguments") {
            newer_words(args, is_newer, words);
        }
    }
}

#[test]
fn nothing_newer_that_writes_is_left_out() {
    let server = Server::shoal(&[]);
    let mut client = tests::client::Client::connect(server.port).expect("the server listens");
    let docs = client.ok("COMMAND DOCS");
    let writing = client.ok("COMMAND LIST FILTERBY ACLCAT write");
    let writing: Vec<&str> = writing.as_list().expect("an array").iter().filter_map(Value::as_text).collect();
    let has_form = |name: &str| !WITHOUT_FORM.iter().any(|(names, _)| names.split(' ').any(|n| n == name));
    let is_called = |name: &str, word: &str| {
        CALLS.iter().any(|line| line.split(' ').next() == Some(name) && line.split(' ').any(|w| w == word))
    };
    let mut missing = Vec::new();
    for pair in docs.as_list().expect("an array").as_chunks::<2>().0 {
        let name = pair[0].as_text().expect("a name");
        // Redis 7.0 has the commands of a module if it has loaded that.
        let is_of_module = field(&pair[1], "module").is_some();
        if is_of_module || !writing.contains(&name) || !has_form(&name.to_uppercase()) {
            continue;
        }
        let name = name.to_uppercase();
        let mut words = Vec::new();
        match is_newer(&pair[1]) {
            true => words.push(name.clone()),
            false => newer_words(field(&pair[1], "arguments").unwrap_or(&Value::Null), false, &mut words),
        }
        missing
            .extend(words.into_iter().filter(|word| !is_called(&name, word)).map(|w| format!("{name} {w}")));
    }
    assert_eq!(missing, [""; 0]);
}
