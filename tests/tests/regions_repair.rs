//! Regions that differ because a file was damaged: the comparison in the background, and `shoal-cli region check --repair`.

use tests::regions::{self, link, rest, settle, tool, tool_fails};
use tests::{Server, eventually};

/// Each has the word `true` once, in what is then damaged.
const WRITES: [&str; 13] = [
    "SET string true-value",
    "SET session true-value EX 100000",
    "HSET hash-value field true-value other 1",
    "HSET hash-field true-field value other 1",
    "HSETEX hash-timed EX 100000 FIELDS 1 true-field value",
    "SADD set true-member other",
    "ZADD sorted 1 true-member 2 other",
    "RPUSH list first true-element last",
    "XADD stream 1-* field true-value",
    "JSON.SET document $ {\"true-name\":1,\"other\":2}",
    "SET true-key value",
    "SET equal value",
    "INCRBY counter 7",
];

const READS: [&str; 12] = [
    "GET string",
    "GET session",
    "PEXPIRETIME session",
    "HGET hash-value field",
    "HMGET hash-field true-field fake-field other",
    "HPEXPIRETIME hash-timed FIELDS 2 true-field fake-field",
    "SMISMEMBER set true-member fake-member other",
    "ZRANGE sorted 0 -1 WITHSCORES",
    "LRANGE list 0 -1",
    "XRANGE stream - +",
    "JSON.GET document $.true-name $.fake-name",
    "GET true-key",
];

/// Three regions, of which the last has read `fake` for each `true` from its file.
fn regions_that_differ() -> [Server; 3] {
    let [eu, us, mut asia] = regions::start(&["--rdbchecksum", "no", "--rdbcompression", "no"]);
    for line in WRITES {
        eu.client().ok(line);
    }
    settle(&[&eu], 2);
    rest(&[&eu, &us, &asia]);
    asia.shut_down("SAVE");
    let path = asia.dir.join("dump.rdb");
    let mut file = std::fs::read(&path).expect("it has saved");
    for at in 0..file.len() {
        if file[at..].starts_with(b"true-") {
            file[at..at + 4].copy_from_slice(b"fake");
        }
    }
    std::fs::write(path, file).expect("the folder is ours");
    asia.start_again();
    settle(&[&eu, &us, &asia], 2);
    [eu, us, asia]
}

fn read(server: &Server) -> [String; 12] {
    READS.map(|line| server.run(line))
}

#[test]
fn all_regions_get_the_values_of_the_chosen_one_and_no_key_is_deleted() {
    let [eu, us, asia] = regions_that_differ();
    let before = read(&eu);
    let checked = tool_fails(&us, &["check"]);
    assert!(checked.contains("Keys that differ: 12."), "{checked}");
    let refused = tool_fails(&us, &["check", "--repair", "africa"]);
    assert!(refused.contains("africa is no region"), "{refused}");

    let repaired = tool(&us, &["check", "--repair", "eu"]);
    assert!(repaired.contains("Repaired: 12."), "{repaired}");
    assert!(
        repaired.contains("is in asia; missing in us, eu. Repaired with the value of asia"),
        "{repaired}"
    );
    for region in [&eu, &us, &asia] {
        assert_eq!(read(region), before);
        assert_eq!(region.run("MGET fake-key counter"), eu.run("MGET true-key counter"));
    }
    rest(&[&eu, &us, &asia]);
    assert!(tool(&eu, &["check"]).contains("Keys: 14. Left out, since they are on their way: 0"));
}

/// The repair would replace what that region has written and not yet sent.
#[test]
fn nothing_is_repaired_while_a_region_cannot_be_compared() {
    let [eu, mut us, asia] = regions_that_differ();
    let before = read(&asia);
    us.kill();
    let refused = tool_fails(&eu, &["check", "--repair", "eu", "--timeout", "1"]);
    assert!(refused.contains("Not repaired: a region cannot be compared"), "{refused}");
    assert_eq!(read(&asia), before);
}

#[test]
fn a_refused_repair_is_reported() {
    let [eu, _us, _asia] = regions_that_differ();
    eu.client().ok("ACL SETUSER default -restore");
    let refused = tool_fails(&eu, &["check", "--repair", "eu"]);
    assert!(refused.contains("NOPERM") && refused.contains("Keys that differ: 11."), "{refused}");
}

/// Has `server` compare its slots, and returns how many differ from `region`.
fn slots_different(server: &Server, region: &str) -> String {
    server.client().ok("CONFIG SET region-check-interval 1");
    eventually("all slots are compared", || link(server, region, "last_compared_ms") != "-1");
    link(server, region, "slots_different")
}

#[test]
fn a_difference_is_found_in_the_background_until_it_is_repaired() {
    let [eu, _us, _asia] = regions_that_differ();
    assert_eq!([slots_different(&eu, "us"), slots_different(&eu, "asia")], ["0", "12"]);
    assert!(eu.run("INFO regions").contains("slots_different=12"));
    tool(&eu, &["check", "--repair", "eu"]);
    eventually("they are equal", || link(&eu, "asia", "slots_different") == "0");
}

#[test]
fn changes_on_their_way_are_no_difference_and_hide_none() {
    let [eu, us, asia] = regions_that_differ();
    // `eu` does not get these.
    for (region, name) in [(&us, "us"), (&asia, "asia")] {
        for other in ["eu", "us", "asia"].into_iter().filter(|other| *other != name) {
            region.client().ok(&format!("REGION PAUSE {other}"));
        }
        region.client().ok(&format!("SET {{string}}beside {name}"));
        region.client().ok("INCR counter");
        region.client().ok("DEL equal");
    }
    assert_eq!([slots_different(&eu, "us"), slots_different(&eu, "asia")], ["0", "12"]);
}

#[test]
fn digests_are_for_users_who_may_read_all_keys() {
    let [eu, _us] = regions::start(&[]);
    eu.client().ok("ACL SETUSER limited on nopass +region ~some:*");
    let mut client = eu.client();
    assert!(client.run("REGION DIGEST 0 0 0 12345678").contains("other digests"));
    assert!(client.run("REGION DIGEST 1 0 0 short").contains("syntax error"));
    client.ok("AUTH limited any");
    assert!(client.run("REGION DIGEST 1 0 0 12345678").contains("NOPERM"));
}
