//! Sketches and documents are kept as other values are: in files, on replicas, in the append-only file.

use tests::{Client, Server};

/// One of each type, and a filter of 6 MB, which a snapshot takes in pieces.
const CREATE: &[&str] = &[
    "BF.RESERVE large 0.01 5000000",
    "BF.RESERVE bloom 0.001 50 EXPANSION 3",
    "CF.RESERVE cuckoo 64 EXPANSION 2",
    "CMS.INITBYPROB counts 0.01 0.01",
    "TOPK.RESERVE top 5 50 4 0.9",
    "TDIGEST.CREATE digest",
    "JSON.SET document $ []",
];
/// Adds an item.
const ADD: &[&str] = &[
    "BF.ADD large ITEM",
    "BF.ADD bloom ITEM",
    "BF.INSERT created CAPACITY 20 ITEMS ITEM",
    "CF.ADD cuckoo ITEM",
    "CF.ADDNX created:2 ITEM",
    "CMS.INCRBY counts ITEM 3",
    "TOPK.ADD top ITEM",
    "TDIGEST.ADD digest ITEM",
    "JSON.ARRAPPEND document $ ITEM",
];

fn add(client: &mut Client, items: std::ops::Range<u32>) {
    for item in items {
        for line in ADD {
            let reply = client.run(&line.replace("ITEM", &item.to_string()));
            assert!(!reply.starts_with("ERR"), "{line}: {reply}");
        }
    }
}

fn digest(server: &Server) -> String {
    server.run("DEBUG DIGEST")
}

#[test]
fn files_and_replicas_have_the_same_values() {
    let mut primary = Server::shoal(&["--save", "", "--bf-initial-size", "7", "--cf-max-iterations", "5"]);
    let replica = Server::shoal(&["--save", ""]);
    let mut client = primary.client();
    CREATE.iter().for_each(|line| assert_eq!(client.run(line), "OK", "{line}"));
    // Its text is made behind the snapshot.
    assert_eq!(client.run(&format!("JSON.SET long $ \"{}\"", "x".repeat(100_000))), "OK");
    add(&mut client, 0..200);
    replica.replicate(&primary);
    replica.catch_up(&primary);
    assert_eq!(digest(&replica), digest(&primary), "after a full sync");
    add(&mut client, 200..400);
    for line in ["CF.DEL cuckoo 5", "COPY bloom copy", "RENAME top best", "TDIGEST.MERGE merged 1 digest"] {
        assert!(["OK", "1"].contains(&&*client.run(line)), "{line}");
    }
    replica.catch_up(&primary);
    assert_eq!(digest(&replica), digest(&primary), "after commands");
    let before = digest(&primary);
    primary.save_and_restart();
    assert_eq!(digest(&primary), before, "from an RDB file");
}

#[test]
fn the_append_only_file_has_the_same_values() {
    let mut server = Server::shoal(&["--appendonly", "yes", "--save", ""]);
    let mut client = server.client();
    CREATE.iter().for_each(|line| assert_eq!(client.run(line), "OK", "{line}"));
    add(&mut client, 0..200);
    client.run("BGREWRITEAOF");
    add(&mut client, 200..400);
    let before = digest(&server);
    server.save_and_restart();
    assert_eq!(digest(&server), before);
}

#[test]
fn clients_are_told_that_the_module_is_there() {
    let server = Server::shoal(&[]);
    let mut client = server.client();
    let modules = client.run("MODULE LIST");
    assert!(modules.starts_with("name bf ver 20802 path  args "), "{modules}");
    assert!(modules.contains("name ReJSON ver 20803 "), "{modules}");
    assert!(client.run("INFO modules").contains("module:name=bf,ver=20802,"));
    assert!(client.run("COMMAND LIST FILTERBY MODULE bf").split(' ').any(|name| name == "bf.add"));
    assert!(client.run("MODULE UNLOAD bf").starts_with("ERR"));
}
