//! Indexes survive a restart and reach replicas, and a search makes no other client wait.

use tests::{Client, Server};

const CREATE: &str = "FT.CREATE books PREFIX 1 book: SCHEMA title TEXT SORTABLE year NUMERIC tags TAG";

/// Runs a command in whose words `_` is a space.
fn run(client: &mut Client, line: &str) -> String {
    let words: Vec<String> = line.split(' ').map(|word| word.replace('_', " ")).collect();
    client.send(&words.iter().map(String::as_str).collect::<Vec<_>>()).expect("the server reads");
    client.receive_text()
}

fn fill(client: &mut Client, books: std::ops::Range<u32>) {
    for book in books {
        let (year, tag) = (1900 + book % 100, book % 7);
        let reply =
            run(client, &format!("HSET book:{book} title number_{book}_of_many year {year} tags t{tag}"));
        assert!(["0", "3"].contains(&&*reply), "{reply}");
    }
}

/// What an index has, whoever answers.
fn answers(client: &mut Client) -> Vec<String> {
    [
        "FT.SEARCH books * LIMIT 0 0",
        "FT.SEARCH books number_17 NOCONTENT",
        "FT.SEARCH shelf @year:[1950_1951]_@tags:{t1|t2} SORTBY title NOCONTENT",
        "FT.AGGREGATE books * GROUPBY 1 @tags REDUCE COUNT 0 AS n SORTBY 2 @tags ASC",
    ]
    .map(|line| run(client, line))
    .to_vec()
}

fn create(client: &mut Client) {
    assert_eq!(client.run(CREATE), "OK");
    assert_eq!(client.run("FT.ALIASADD shelf books"), "OK");
}

#[test]
fn replicas_and_files_have_the_same_indexes() {
    let mut primary = Server::shoal(&["--save", ""]);
    let replica = Server::shoal(&["--save", ""]);
    let mut client = primary.client();
    fill(&mut client, 0..200);
    create(&mut client);
    replica.replicate(&primary);
    replica.catch_up(&primary);
    assert_eq!(answers(&mut replica.client()), answers(&mut client), "after a full sync");
    fill(&mut client, 150..400);
    assert_eq!(client.run("DEL book:17 book:18"), "2");
    assert_eq!(client.run("FT.CREATE later SCHEMA title TEXT"), "OK");
    replica.catch_up(&primary);
    let before = answers(&mut client);
    assert_eq!(before[0], "398");
    assert_eq!(answers(&mut replica.client()), before, "after commands");
    assert_eq!(replica.client().run("FT._LIST"), "books later");
    primary.save_and_restart();
    assert_eq!(answers(&mut primary.client()), before, "from an RDB file");
}

#[test]
fn the_append_only_file_has_the_same_indexes() {
    let mut server = Server::shoal(&["--appendonly", "yes", "--save", ""]);
    let mut client = server.client();
    create(&mut client);
    fill(&mut client, 0..100);
    client.run("BGREWRITEAOF");
    fill(&mut client, 50..200);
    let before = answers(&mut client);
    server.save_and_restart();
    assert_eq!(answers(&mut server.client()), before);
    assert_eq!(server.run("FLUSHALL"), "OK");
    server.save_and_restart();
    assert!(server.run("FT.INFO books").contains("Unknown index name"));
}

#[test]
fn clients_are_told_that_there_are_searches() {
    let server = Server::shoal(&[]);
    assert!(server.run("MODULE LIST").contains("name search ver 21005 "));
    assert!(server.run("COMMAND LIST FILTERBY MODULE search").split(' ').any(|name| name == "ft.search"));
}

#[test]
fn what_is_written_while_an_index_is_made_is_found() {
    let server = Server::shoal(&["--save", ""]);
    let mut client = server.client();
    for round in 0..10 {
        let write = |writer: u32| {
            let mut client = server.client();
            std::thread::spawn(move || {
                (0..200).for_each(|n| drop(client.run(&format!("HSET k:{round}:{writer}:{n} n {n}"))));
            })
        };
        let writers: Vec<_> = (0..4).map(write).collect();
        assert_eq!(client.run("FT.CREATE all SCHEMA n NUMERIC"), "OK");
        client.run("FT.SEARCH all * LIMIT 0 0");
        writers.into_iter().for_each(|writer| writer.join().expect("it writes"));
        assert_eq!(client.run("FT.SEARCH all * LIMIT 0 0"), client.run("DBSIZE"), "round {round}");
        assert_eq!(client.run("FT.DROPINDEX all"), "OK");
    }
}

fn expect(server: &Server, lines: &[(&str, &str)]) {
    lines.iter().for_each(|(line, reply)| assert_eq!(server.run(line), *reply, "{line}"));
}

#[test]
fn directives_and_ft_config_are_the_same_settings() {
    let server = Server::shoal(&["--search-max-search-results", "2", "--search-workers", "4"]);
    assert!(server.log().contains("search-workers has no effect here"));
    create(&mut server.client());
    fill(&mut server.client(), 0..3);
    expect(
        &server,
        &[
            ("FT.SEARCH books * SORTBY year NOCONTENT", "3 book:0 book:1"),
            ("FT.SEARCH books * LIMIT 0 3", "LIMIT exceeds maximum of 2"),
            (
                "CONFIG SET search-max-search-results -1 search-max-aggregate-results 2 search-index-cursor-limit 0",
                "OK",
            ),
            ("FT.CONFIG GET MAXSEARCHRESULTS", "MAXSEARCHRESULTS unlimited"),
            ("FT.AGGREGATE books * SORTBY 1 @year", "3 year 1900 year 1901"),
            ("FT.AGGREGATE books * WITHCURSOR COUNT 1", "Too many cursors allocated for index"),
            ("HSET book:before title cats", "1"),
            ("FT.CONFIG SET MINSTEMLEN 5", "OK"),
            ("CONFIG GET search-min-stem-len", "search-min-stem-len 5"),
            ("HSET book:after title cats", "1"),
            ("FT.SEARCH books cat NOCONTENT", "1 book:before"),
            ("FT.CONFIG SET MINPREFIX 0", "Value is outside acceptable bounds"),
            ("FT.CONFIG SET NOGC true", "Not modifiable at runtime"),
            ("FT.CONFIG SET NOTHING 1", "Invalid option"),
            (
                "FT.CONFIG HELP _NUMERIC_COMPRESS",
                "_NUMERIC_COMPRESS Description No effect. Indexes need no tuning. Value false",
            ),
        ],
    );
}

#[test]
fn skipped_keys_stay_out_until_a_change_of_the_schema_scans_all() {
    let server = Server::shoal(&[]);
    expect(&server, &[("HSET old t word", "1"), ("FT.CREATE i SKIPINITIALSCAN SCHEMA t TEXT", "OK")]);
    let mut client = server.client();
    client.ok("HSET new t other");
    client.ok("HSET new t word");
    // A lack of memory renews the index.
    client.ok("CONFIG SET maxmemory 1");
    tests::eventually("a renewal", || client.run("FT.INFO i").contains("total_cycles 1 "));
    expect(
        &server,
        &[
            ("CONFIG SET maxmemory 0", "OK"),
            ("FT.ALTER i SKIPINITIALSCAN SCHEMA ADD n NUMERIC", "OK"),
            ("FT.SEARCH i word NOCONTENT", "1 new"),
            ("FT.ALTER i SCHEMA ADD g TAG", "OK"),
            ("FT.SEARCH i word LIMIT 0 0", "2"),
            ("HSET bad n x", "1"),
        ],
    );
    let info = client.run("FT.INFO i");
    assert!(
        info.contains(
            "attribute n Index Errors indexing failures 1 last indexing error Invalid numeric value: 'x'"
        ),
        "{info}"
    );
}

#[test]
fn renewals_lose_no_write() {
    let server =
        Server::shoal(&["--workers", "3", "--maxmemory", "2mb", "--maxmemory-policy", "allkeys-random"]);
    create(&mut server.client());
    std::thread::scope(|threads| {
        for (writer, mut client) in (0..3).map(|writer| (writer, server.client())) {
            threads.spawn(move || fill(&mut client, writer * 3000..(writer + 1) * 3000));
        }
    });
    server.run("CONFIG SET maxmemory 0");
    assert!(!server.run("FT.INFO books").contains("total_cycles 0 "));
    assert_eq!(server.run("FT.SEARCH books many LIMIT 0 0"), server.run("DBSIZE"));
}
