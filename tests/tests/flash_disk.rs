//! A real server with values on a real disk: each way to read them, a folder that is full, and files that are damaged.

use proto::resp::encode_command;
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
/// The replies to a line for each number, sent some at a time.
fn each(
    client: &mut Client,
    numbers: impl Iterator<Item = usize>,
    line: fn(usize) -> String,
) -> Vec<(usize, Value)> {
    let mut replies = Vec::new();
    for some in numbers.collect::<Vec<_>>().chunks(16) {
        let mut bytes = Vec::new();
        some.iter().for_each(|i| encode_command(&line(*i).splitn(3, ' ').collect::<Vec<_>>(), &mut bytes));
        client.send_raw(&bytes).unwrap();
        replies.extend(some.iter().map(|i| (*i, client.receive().unwrap())));
    }
    replies
}
fn fill(client: &mut Client, count: usize) {
    let replies = each(client, 0..count, |i| format!("SET key:{i} {}", value(i)));
    assert_eq!(replies.iter().find(|(_, reply)| reply.is_error()), None);
}
/// How many of these keys have their values.
fn kept(client: &mut Client, numbers: impl Iterator<Item = usize>) -> usize {
    let replies = each(client, numbers, |i| format!("GET key:{i}"));
    replies.iter().filter(|(i, reply)| reply.as_text() == Some(&value(*i))).count()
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
        // With so much memory no value moves by itself, so each read can be counted.
        let (_server, mut client, folder) = start(&format!("--cold-io-uring {io_uring} --maxmemory 1gb"));
        client.ok("CLIENT NO-TOUCH on");
        fill(&mut client, KEYS);
        assert_eq!(client.ok("DEBUG COLD *").as_int(), Some(KEYS as i64));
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
    assert_eq!(kept(&mut client, 0..count), count);
    // The room of what is deleted is used again.
    each(&mut client, (0..count).step_by(2), |i| format!("DEL key:{i}"));
    for i in count..count + count / 3 {
        wait_for("room", || (!set(&mut client, i).is_error()).then_some(()));
    }
    assert_eq!(kept(&mut client, (1..count).step_by(2)), count / 2);
}

#[test]
fn memory_and_flash_are_one_cache() {
    const KEYS: usize = 3000;
    let (_server, mut client, _) = start("--cold-size 8mb --maxmemory-policy allkeys-lru");
    fill(&mut client, KEYS);
    assert!(number(&mut client, "cold_demoted") > KEYS / 2, "values went on going to flash");
    assert!(number(&mut client, "cold_disk_bytes") <= 8 << 20);
    assert!(kept(&mut client, 0..KEYS) > 800);
}
