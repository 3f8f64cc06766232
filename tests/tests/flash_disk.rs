//! A real server with values on a real disk: each way to read them, a folder that is full, and files that are damaged.

use std::path::{Path, PathBuf};
use tests::{Client, Server, Value, wait_for};

/// A server with 4 MB of memory, and `cold-dir`.
fn start(args: &str) -> (Server, Client, PathBuf) {
    let mut server = Server::start(&["--save", ""]);
    let folder = server.dir.join("flash");
    std::fs::create_dir(&folder).unwrap();
    let mut all = vec!["--save", "", "--maxmemory", "4mb", "--enable-debug-command", "yes"];
    all.extend(["--cold-dir", folder.to_str().unwrap()].into_iter().chain(args.split_whitespace()));
    server.kill();
    server.restart(&all);
    let client = server.client();
    (server, client, folder)
}

fn value(number: usize) -> String {
    format!("{number:08}").repeat(1000)
}
fn set(client: &mut Client, number: usize) -> Value {
    client.call(&format!("SET key:{number} {}", value(number)))
}
fn number(client: &mut Client, field: &str) -> usize {
    client.info(field).parse().unwrap()
}
fn files(folder: &Path) -> Vec<PathBuf> {
    let all = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    all.filter(|path| path.extension().is_some_and(|ending| ending == "cold")).collect()
}

#[test]
fn each_way_to_read_gives_the_value_or_an_error() {
    // More than a ring takes at a time.
    const KEYS: usize = 300;
    for io_uring in ["yes", "no"] {
        let (_server, mut client, folder) = start(&format!("--cold-io-uring {io_uring}"));
        client.ok("CLIENT NO-TOUCH on");
        (0..KEYS).for_each(|i| assert!(!set(&mut client, i).is_error()));
        client.ok("DEBUG COLD *");
        let all = client.ok(&(0..KEYS).fold("MGET".to_string(), |line, i| format!("{line} key:{i}")));
        assert!(all.as_list().unwrap().iter().map(|one| one.as_text().unwrap()).eq((0..KEYS).map(value)));
        assert_eq!(client.text("GET key:7"), value(7));
        assert_eq!(number(&mut client, "cold_hits"), KEYS + 1);
        for damage in
            [|bytes: &mut Vec<u8>| bytes.iter_mut().step_by(4000).for_each(|byte| *byte ^= 1), Vec::clear]
        {
            for file in files(&folder) {
                let mut bytes = std::fs::read(&file).unwrap();
                damage(&mut bytes);
                std::fs::write(&file, bytes).unwrap();
            }
            for line in ["GET key:7", "MGET key:8 key:9"] {
                assert!(
                    matches!(client.call(line), Value::Error(text) if text.starts_with("IOERR ")),
                    "{line}"
                );
            }
        }
        assert_eq!(number(&mut client, "cold_blocking_reads"), 0);
    }
}

#[test]
fn full_disk_is_as_no_tier() {
    let (_server, mut client, _) = start("--cold-size 4mb");
    let count =
        (0..2000).find(|i| matches!(set(&mut client, *i), Value::Error(text) if text.starts_with("OOM ")));
    let count = count.expect("there is an end");
    assert!(count > 600, "{count}: memory alone holds up to 500");
    assert_eq!((client.info("cold_state"), number(&mut client, "evicted_keys")), ("full".into(), 0));
    let doctor = client.text("MEMORY DOCTOR");
    assert!(doctor.contains("Flash nearly full") && doctor.contains("are on flash"), "{doctor}");
    let stats = client.ok("MEMORY STATS");
    let mut stats = stats.as_list().unwrap().iter().skip_while(|word| word.as_text() != Some("cold.keys"));
    assert_eq!(stats.nth(1).and_then(Value::as_int), Some(number(&mut client, "cold_keys") as i64));
    (0..count).for_each(|i| assert!(client.text(&format!("GET key:{i}")) == value(i)));
    // The room of what is deleted is used again.
    (0..count).step_by(2).for_each(|i| _ = client.ok(&format!("DEL key:{i}")));
    for i in count..count + count / 3 {
        wait_for("room", || (!set(&mut client, i).is_error()).then_some(()));
    }
    (1..count).step_by(2).for_each(|i| assert!(client.text(&format!("GET key:{i}")) == value(i)));
}

#[test]
fn memory_and_flash_are_one_cache() {
    const KEYS: usize = 3000;
    let (_server, mut client, _) = start("--cold-size 8mb --maxmemory-policy allkeys-lru");
    (0..KEYS).for_each(|i| assert!(!set(&mut client, i).is_error()));
    assert!(number(&mut client, "cold_demoted") > KEYS / 2, "values went on going to flash");
    assert!(number(&mut client, "cold_disk_bytes") <= 8 << 20);
    let is_kept = |i: &usize| client.ok(&format!("GET key:{i}")).as_text() == Some(&value(*i));
    assert!((0..KEYS).filter(is_kept).count() > 800);
}
