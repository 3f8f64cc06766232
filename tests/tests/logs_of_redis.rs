//! Append-only files with commands that Redis 8 writes, and that no client sends.

use proto::resp::encode_command;
use tests::Server;

/// A server that has these commands in its file, and is stopped. Their words are separated by spaces.
fn with_log(lines: &[&[u8]]) -> Server {
    let (server, mut log) = (Server::stopped(), Vec::new());
    for line in lines {
        encode_command(&Vec::from_iter(line.split(|byte| *byte == b' ')), &mut log);
    }
    std::fs::write(server.dir.join("appendonly.aof"), log).unwrap();
    server
}

fn loaded(lines: &[&[u8]]) -> Server {
    let mut server = with_log(lines);
    server.restart(&["--appendonly", "yes"]);
    assert_eq!(server.info("unexpected_error_replies"), "0", "{}", server.log());
    server
}

#[test]
fn a_key_of_a_slot_migration_has_no_checksum() {
    let server = loaded(&[b"RESTORE user 0 \x04\x01\x04name\x03Ada\x0c\0\0\0\0\0\0\0\0\0"]);
    assert_eq!(server.run("HGETALL user"), "name Ada");
}

#[test]
fn search_commands_have_a_leading_underscore() {
    let mut server = loaded(&[
        b"_FT._CREATEIFNX notes PREFIX 1 note: SCHEMA body TEXT",
        b"_FT._ALTERIFNX notes SCHEMA ADD title TEXT",
        b"_FT.ALIASUPDATE latest notes",
        b"_FT.SYNUPDATE notes greetings hello hi",
        b"_FT.DICTADD words shoal",
        b"_FT.CREATE gone SCHEMA body TEXT",
        b"_FT._DROPINDEXIFX gone",
        b"HSET note:1 title hello",
    ]);
    for _ in 0..2 {
        tests::eventually("it is found", || server.run("FT.SEARCH latest @title:hi NOCONTENT") == "1 note:1");
        assert_eq!([server.run("FT._LIST"), server.run("FT.DICTDUMP words")], ["notes", "shoal"]);
        server.shut_down("SAVE");
        server.restart(&["--appendonly", "no"]);
    }
    assert!(server.run("_FT._DROPINDEXIFX notes").starts_with("ERR unknown command"));
}

#[test]
fn the_commands_of_a_slot_migration_change_nothing() {
    let server = loaded(&[b"CLUSTER SYNCSLOTS CONF ASM-TASK 1:2:3:import:started:0-9", b"SET k v"]);
    assert_eq!(server.run("GET k"), "v");
}

#[test]
fn a_write_that_cannot_be_applied_stops_the_start_unless_it_may_be_skipped() {
    let bitmap: &[&[u8]] = &[b"RESTORE bits 0 \x21\x01\x01b\x11\0\0\0\0\0\0\0\0\0"];
    let deep: &[&[u8]] = &[b"JSON.SET doc $ {}", b"JSON.SET doc $.a.b 1"];
    let unknown: &[&[u8]] = &[b"MULTI", b"SELECT 1", b"SET half 1", b"NO.ADD t 1", b"EXEC"];
    for (lines, named, db) in
        [(bitmap, "on the key 'bits'", 0), (deep, "on the key 'doc'", 0), (unknown, "NO.ADD", 1)]
    {
        let mut server = with_log(&[lines, &[b"SET last 1"]].concat());
        let (status, log) = server.restart_to_fail(&["--appendonly", "yes"]);
        assert!(!status.success() && log.contains(named) && log.contains("'rdb-skip-unknown yes'"), "{log}");
        server.restart(&["--appendonly", "yes", "--rdb-skip-unknown", "yes"]);
        let mut client = server.client();
        client.ok(&format!("SELECT {db}"));
        assert_eq!([client.run("MGET half last"), client.info("unexpected_error_replies")], ["(nil) 1", "1"]);
    }
}

#[test]
fn a_log_of_shoal_opens_with_a_write_that_fails() {
    let mut server = Server::start(&["--appendonly", "yes"]);
    server.client().ok("SET s text");
    server.shut_down("NOSAVE");
    let files = std::fs::read_dir(server.dir.join("appendonlydir")).unwrap().map(|file| file.unwrap().path());
    let path = files.filter(|path| path.to_string_lossy().ends_with(".incr.aof")).max().unwrap();
    let mut log = std::fs::read(&path).unwrap();
    encode_command(&[&b"INCR"[..], b"s"], &mut log);
    std::fs::write(path, log).unwrap();
    server.restart(&["--appendonly", "yes"]);
    assert_eq!([server.run("GET s"), server.info("unexpected_error_replies")], ["text", "1"]);
}

#[test]
fn a_json_write_on_which_versions_disagree_is_not_guessed() {
    let document = br#"JSON.SET doc $ [{"t":[1,2]},{"t":[2]},{"t":[3]}]"#;
    assert_eq!(loaded(&[document, b"JSON.DEL doc $[?(@.t[0]>1)]"]).run("JSON.GET doc"), r#"[{"t":[1,2]}]"#);
    let mut server = with_log(&[document, b"JSON.DEL doc $[?(@.t[*]==2)]"]);
    let (status, log) = server.restart_to_fail(&["--appendonly", "yes"]);
    assert!(!status.success() && log.contains("on the key 'doc'") && log.contains("disagree"), "{log}");
    server.restart(&["--appendonly", "yes", "--rdb-skip-unknown", "yes"]);
    assert_eq!([server.run("JSON.ARRLEN doc"), server.info("unexpected_error_replies")], ["2", "1"]);
}

#[test]
fn shoal_may_append_such_a_write_to_the_log_of_another_server() {
    let mut server = loaded(&[b"JSON.SET doc $ [1,2,3]"]);
    assert_eq!(server.run("JSON.DEL doc $[0,0,1]"), "2");
    server.shut_down("NOSAVE");
    server.restart(&["--appendonly", "yes"]);
    assert_eq!([server.run("JSON.GET doc"), server.info("unexpected_error_replies")], ["[3]", "0"]);
}
