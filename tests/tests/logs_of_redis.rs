//! Append-only files with commands that Redis 8 writes, and that no client sends.

use proto::resp::encode_command;
use tests::Server;

/// A server that has loaded these commands, whose words are separated by spaces.
fn loaded(lines: &[&[u8]]) -> Server {
    let (mut server, mut log) = (Server::stopped(), Vec::new());
    for line in lines {
        encode_command(&Vec::from_iter(line.split(|byte| *byte == b' ')), &mut log);
    }
    std::fs::write(server.dir.join("appendonly.aof"), log).unwrap();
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
