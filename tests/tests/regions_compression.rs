//! Links between regions with `region-compression zstd`.

use tests::regions::{self, link, settle};
use tests::{Server, eventually};

const ZSTD: &[&str] = &["--region-compression", "zstd"];
/// Of a value of zeros.
const BYTES: usize = 5_000_000;

fn sent_bytes(eu: &Server) -> usize {
    link(eu, "us", "sent_bytes").parse().expect("a number")
}

/// The bytes that leave for a large value.
fn send_large(eu: &Server, us: &Server, key: &str) -> usize {
    // The resyncs after a start have left by then.
    settle(&[eu, us], 1);
    let before = sent_bytes(eu);
    eu.client().ok(&format!("SET {key} {}", "0".repeat(BYTES)));
    settle(&[eu], 1);
    assert_eq!(us.run(&format!("BITCOUNT {key}")), (2 * BYTES).to_string());
    sent_bytes(eu) - before
}

#[test]
fn a_new_region_is_filled_and_kept_up_with_few_bytes_also_after_a_restart() {
    let [eu] = regions::start(ZSTD);
    let mut us = Server::shoal(&["--save", "", "--appendonly", "yes", "--appendfsync", "always"]);
    eu.client().ok("HSET old f v");
    regions::join(&us, "us", &eu);
    assert_eq!(us.run("HGET old f"), "v");
    // Each slot takes two commands of about a hundred bytes.
    assert!(sent_bytes(&eu) < 16384 * 50, "{}", sent_bytes(&eu));
    assert!(send_large(&eu, &us, "a") < BYTES / 10);
    us.kill();
    us.start_again();
    assert!(send_large(&eu, &us, "b") < BYTES / 10);
    assert_eq!([link(&eu, "us", "compressed"), link(&us, "eu", "compressed")], ["1", "0"]);
}

#[test]
fn links_follow_config_set() {
    let [eu, us] = regions::start(&[]);
    for (value, shown) in [("zstd", "1"), ("no", "0")] {
        eu.client().ok(&format!("CONFIG SET region-compression {value}"));
        eventually("the link has changed", || link(&eu, "us", "compressed") == shown);
        assert_eq!(send_large(&eu, &us, value) > BYTES, value == "no");
    }
}

#[test]
fn a_region_that_refuses_compression_gets_plain_commands() {
    let ([eu], us) = (regions::start(ZSTD), Server::shoal(&["--save", ""]));
    us.client().ok("ACL SETUSER default -region|compress");
    regions::join(&us, "us", &eu);
    assert!(send_large(&eu, &us, "a") > BYTES);
    assert_eq!(link(&eu, "us", "compressed"), "0");
    eventually("the log says why", || eu.log().contains("is not compressed: NOPERM"));
}

#[test]
fn a_damaged_stream_ends_its_connection_alone() {
    let eu = Server::shoal(&["--save", ""]);
    let mut client = eu.client();
    assert_eq!(client.run("REGION COMPRESS ZSTD"), "ERR This node belongs to no region");
    regions::unite(&[&eu]);
    assert_eq!(client.run("REGION COMPRESS GZIP"), "ERR syntax error");
    client.ok("REGION COMPRESS ZSTD");
    client.send(&["SET", "k", "plain"]).unwrap();
    assert!(client.receive().is_err());
    eventually("the log says why", || eu.log().contains("compressed input is damaged"));
    assert_eq!(eu.run("EXISTS k"), "0");
}
