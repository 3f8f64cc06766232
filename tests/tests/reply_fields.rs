//! Programs read fields of INFO and of replies that are maps by their names: none that Redis has is missing.

use std::collections::BTreeSet;
use tests::server::redis_binary;
use tests::{Client, Server, Value};

const DATA: &[&str] = &[
    "SET string value",
    "HSET hash field value",
    "RPUSH list a b",
    "ZADD zset 1 a",
    "XADD stream 1-1 a b",
    "XADD stream 2-1 a b",
    "XGROUP CREATE stream group 0",
    "XREADGROUP GROUP group consumer COUNT 1 STREAMS stream >",
    "SET other values",
    "FUNCTION LOAD #!lua\u{a0}name=lib\nredis.register_function('f',function()return\u{a0}1\u{a0}end)",
    "EVAL return(1) 0",
    "NOSUCH",
];

const MAPS: &[&str] = &[
    "HELLO 3",
    "MEMORY STATS",
    "XINFO STREAM stream",
    "XINFO STREAM stream FULL",
    "XINFO GROUPS stream",
    "XINFO CONSUMERS stream group",
    "FUNCTION STATS",
    "FUNCTION LIST",
    "ACL GETUSER default",
    "CLIENT TRACKINGINFO",
    "LCS string other IDX",
    "COMMAND DOCS get",
];

/// Names of all maps in a reply, each behind those that it stands in.
fn names(value: &Value, path: &str, found: &mut BTreeSet<String>) {
    match value {
        Value::Map(pairs) => {
            for (key, value) in pairs {
                let path = format!("{path}/{}", key.as_text().unwrap_or("?"));
                names(value, &path, found);
                found.insert(path);
            }
        }
        Value::Array(values) => values.iter().for_each(|value| names(value, path, found)),
        _ => {}
    }
}

fn fields(client: &mut Client) -> BTreeSet<String> {
    client.ok("HELLO 3");
    for line in DATA {
        let words: Vec<String> = line.split(' ').map(|word| word.replace('\u{a0}', " ")).collect();
        client.try_call(&words).expect("it answers");
    }
    let mut found = BTreeSet::new();
    for line in MAPS {
        names(&client.ok(line), line, &mut found);
    }
    let info = client.text("INFO everything");
    found.extend(info.lines().filter_map(|line| Some(format!("INFO {}", line.split_once(':')?.0))));
    found
}

#[test]
fn no_field_of_redis_is_missing() {
    let Some(redis) = redis_binary() else {
        return;
    };
    let args = ["--appendonly", "yes"];
    let (ours, theirs) = (Server::start(&args), Server::start_binary(redis, &args));
    let (ours, theirs) = (fields(&mut ours.client()), fields(&mut theirs.client()));
    assert!(theirs.len() > 250, "{theirs:?}");
    let missing: Vec<_> = theirs.difference(&ours).collect();
    assert!(missing.is_empty(), "{missing:?}");
}
