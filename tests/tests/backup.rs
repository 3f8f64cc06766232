//! `shoal-cli cluster backup` and `restore`: all keys, functions and indexes of any shards into any others, or nothing.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tests::cli::{self, text};
use tests::cluster_node::ClusterNode as Node;
use tests::server::free_port;
use tests::{Server, Value, wait_for};

/// A folder for the files of a test.
pub struct Folder(PathBuf);

impl Folder {
    pub fn new() -> Folder {
        Folder::below(&std::env::temp_dir())
    }
    pub fn below(parent: &Path) -> Folder {
        let path = parent.join(format!("shoal-backup-{}-{}", std::process::id(), free_port()));
        std::fs::create_dir(&path).expect("the folder for temporary files is ours");
        Folder(path)
    }
    pub fn text(&self) -> &str {
        self.0.to_str().expect("a path of ASCII")
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

fn cluster(words: &[&str]) -> Command {
    cli::cluster(&["-a", "pw"], words)
}

fn succeeds(words: &[&str]) -> String {
    cli::succeeds(cluster(words))
}

fn fails(words: &[&str]) -> String {
    let ended = cluster(words).output().expect("it runs");
    assert!(!ended.status.success(), "{words:?}: {}", text(&ended));
    text(&ended)
}

fn formed(count: usize) -> Vec<Node> {
    tests::Cluster::new().shards(count).password("pw").create()
}

/// What all keys and their values come to, whichever node has them.
fn digest(nodes: &[Node]) -> Vec<u8> {
    let each = nodes.iter().map(|node| node.client().text("DEBUG DIGEST").into_bytes());
    let number = |hex: &u8| (*hex as char).to_digit(16).expect("a digit") as u8;
    each.map(|hex| hex.iter().map(number).collect::<Vec<u8>>())
        .reduce(|all, one| all.iter().zip(one).map(|(a, b)| a ^ b).collect())
        .expect("there are nodes")
}

fn count(nodes: &[Node]) -> i64 {
    nodes.iter().map(|node| node.client().ok("DBSIZE").as_int().expect("a number")).sum()
}

/// Some keys of each type with this prefix, the strings with a time to expire.
fn fill(nodes: &[Node], prefix: &str) {
    const COMMANDS: [&str; 6] = [
        "SET KEY value PXAT 4000000000123",
        "RPUSH KEY a b",
        "HSET KEY f v",
        "ZADD KEY 1 m",
        "SADD KEY a",
        "XADD KEY 1-1 f v",
    ];
    for number in 0..600 {
        let key = format!("{prefix}:{number}");
        let line = COMMANDS[number % COMMANDS.len()].replace("KEY", &key);
        let is_taken = nodes.iter().any(|node| !node.client().call(&line).is_error());
        assert!(is_taken, "{line}");
    }
}

const LIBRARY: &str = "#!lua name=lib\nredis.register_function('f', function() return 'here' end)";

#[test]
fn three_shards_become_one_and_the_reverse() {
    let (three, one) = (formed(3), formed(1));
    fill(&three, "key");
    for node in &three {
        node.client().try_call(&["FUNCTION", "LOAD", LIBRARY]).expect("it answers");
    }
    let (folder, back) = (Folder::new(), Folder::new());
    succeeds(&["backup", folder.text(), &three[0].address()]);
    assert!(fails(&["backup", folder.text(), &three[0].address()]).contains("holds a backup already"));
    let told = succeeds(&["restore", folder.text(), &one[0].address()]);
    assert!(told.contains("[OK] 600 keys restored"), "{told}");
    assert_eq!(digest(&one), digest(&three));
    assert_eq!(one[0].client().ok("PEXPIRETIME key:0"), Value::Int(4_000_000_000_123));
    assert_eq!(one[0].client().text("FCALL f 0"), "here");

    succeeds(&["backup", back.text(), &one[0].address()]);
    let refusal = fails(&["restore", back.text(), &three[0].address()]);
    assert!(refusal.contains("the cluster is not empty"), "{refusal}");
    three.iter().for_each(|node| drop(node.client().ok("FLUSHALL")));
    fill(&three, "other");
    fill(&three, "key");
    succeeds(&["restore", back.text(), &three[2].address(), "--replace"]);
    assert_eq!(count(&three), 1200);
}

#[test]
fn a_file_that_cannot_be_read_changes_nothing() {
    let cluster = formed(1);
    let folder = Folder::new();
    let source = Server::start(&["--workers", "1"]);
    source.client().ok("SET k v");
    source.client().ok("SAVE");
    let bytes = std::fs::read(source.dir.join("dump.rdb")).expect("it was saved");
    std::fs::write(folder.0.join("a.rdb"), &bytes).expect("it is ours");
    std::fs::write(folder.0.join("b.rdb"), &bytes[..bytes.len() - 12]).expect("it is ours");
    let told = fails(&["restore", folder.text(), &cluster[0].address()]);
    assert!(told.contains("b.rdb cannot be read: "), "{told}");
    assert_eq!(count(&cluster), 0);

    // A single server has databases that a cluster has not.
    source.client().ok("MSET a 1 b 2");
    let mut client = source.client();
    client.ok("SELECT 3");
    client.ok("SET k v");
    client.ok("SAVE");
    std::fs::copy(source.dir.join("dump.rdb"), folder.0.join("b.rdb")).expect("it is ours");
    let told = fails(&["restore", folder.text(), &cluster[0].address()]);
    assert!(told.contains("has keys in database 3, which the cluster does not have"), "{told}");
    assert_eq!(count(&cluster), 0);
}

/// Runs a command at the first node that takes it.
fn insist(nodes: &[Node], line: &str) -> Value {
    wait_for(line, || nodes.iter().map(|node| node.client().call(line)).find(|reply| !reply.is_error()))
}

#[test]
fn indexes_come_with_their_aliases_synonyms_and_dictionaries() {
    let (old, new, folder) = (formed(1), formed(2), Folder::new());
    // So many fields are stored compressed.
    let fields: String = (0..30).map(|number| format!(" field{number} NUMERIC")).collect();
    // Earlier releases took this field in FT.CREATE.
    let fields = format!("{fields} odd TAG INDEXMISSING NOINDEX");
    insist(&old, &format!("FT._CREATEIFNX bikes PREFIX 1 bike: SCHEMA model TEXT PHONETIC dm:en{fields}"));
    for line in ["FT.ALIASADD shop bikes", "FT.SYNUPDATE bikes g cycle velo", "FT.DICTADD words a b"] {
        insist(&old, line);
    }
    insist(&old, "HSET bike:1 model cycle");
    insist(&old, "HSET bike:2 model phil");
    succeeds(&["backup", folder.text(), &old[0].address()]);

    insist(&new, "FT.CREATE bikes SCHEMA other TAG");
    insist(&new, "FT.ALIASADD own bikes");
    wait_for("the index", || new.iter().all(|n| !n.client().call("FT.SYNDUMP own").is_error()).then_some(()));
    let told = succeeds(&["restore", folder.text(), &new[0].address()]);
    assert!(told.ends_with("Left out: index bikes.\n"), "{told}");
    let told = succeeds(&["restore", folder.text(), &new[0].address(), "--replace"]);
    assert!(!told.contains("Left out"), "{told}");
    for line in ["FT.SEARCH shop velo", "FT.SEARCH shop fil", "FT.DICTDUMP words"] {
        let wanted = insist(&old, line);
        assert_eq!(wanted.as_list().map(|list| list.len() > 1), Some(true), "{line}");
        wait_for(line, || (insist(&new, line) == wanted).then_some(()));
    }
    insist(&new, "FT.SEARCH own velo");
}

#[test]
fn a_backup_that_differs_from_its_list_changes_nothing() {
    let (old, new, folder) = (formed(2), formed(1), Folder::new());
    fill(&old, "key");
    succeeds(&["backup", folder.text(), &old[0].address()]);
    let restore = ["restore", folder.text(), &new[0].address()];
    let (file, list) = (folder.0.join(format!("127.0.0.1-{}.rdb", old[1].server.port)), folder.0.join(LIST));
    let bytes = std::fs::read(&file).expect("it was saved");
    let refuses = |why: &str| {
        let told = fails(&restore);
        assert!(told.contains(why) && count(&new) == 0, "{told}");
    };
    std::fs::remove_file(&file).expect("it is ours");
    refuses(".rdb is missing, with the slots ");
    std::fs::write(&file, &bytes[1..]).expect("it is ours");
    refuses("bytes, and had");
    std::fs::write(&file, bytes.iter().rev().copied().collect::<Vec<u8>>()).expect("it is ours");
    refuses("has another checksum");
    std::fs::write(&file, &bytes).expect("it is ours");
    std::fs::write(folder.0.join("more.rdb"), &bytes).expect("it is ours");
    refuses("no part of this backup");
    std::fs::remove_file(folder.0.join("more.rdb")).expect("it is ours");

    let saved = std::fs::read_to_string(&list).expect("it was saved").replace('\n', "\r\n");
    std::fs::write(&list, format!("\u{feff}{saved}")).expect("it is ours");
    let told = succeeds(&restore);
    assert!(told.contains("[OK] 600 keys restored") && !told.contains("WARNING"), "{told}");
    let told = succeeds(&["restore", file.to_str().expect("ASCII"), &new[0].address(), "--replace"]);
    assert!(told.contains("This file is a part of a backup"), "{told}");
    std::fs::remove_file(&list).expect("it is ours");
    let told = succeeds(&[&restore[..], &["--replace"]].concat());
    assert!(told.contains("it was not checked") && told.contains("[OK] 600 keys restored"), "{told}");
}

const LIST: &str = "shoal-backup.json";

/// As when a snapshot has keys of a slot that is still on its way to its node.
#[test]
fn a_file_gives_only_the_keys_of_its_slots() {
    let (nodes, folder) = (formed(1), Folder::new());
    let own_name = format!("127.0.0.1-{}.rdb", nodes[0].server.port);
    // The slot of b is 3300, and that of a 15495.
    let listed = [("low", "0-9999"), ("high", "10000-16383")].map(|(value, slots)| {
        let (part, name) = (Folder::new(), format!("{value}.rdb"));
        ["a", "b"].iter().for_each(|key| drop(insist(&nodes, &format!("SET {key} {value}"))));
        succeeds(&["backup", part.text(), &nodes[0].address()]);
        std::fs::rename(part.0.join(&own_name), folder.0.join(&name)).expect("it is ours");
        let list = std::fs::read_to_string(part.0.join(LIST)).expect("it was saved");
        list.split(['[', ']']).nth(1).expect("a file").replace(&own_name, &name).replace("0-16383", slots)
    });
    std::fs::write(folder.0.join(LIST), format!(r#"{{"files": [{}]}}"#, listed.join(",")))
        .expect("it is ours");
    let told = succeeds(&["restore", folder.text(), &nodes[0].address(), "--replace"]);
    assert!(told.contains("[OK] 2 keys restored"), "{told}");
    assert_eq!(["GET b", "GET a"].map(|line| nodes[0].client().text(line)), ["low", "high"]);
}

#[test]
fn no_backup_is_made_while_a_slot_moves_key_by_key() {
    let (mut nodes, folder) = (formed(2), Folder::new());
    insist(&nodes, "SET b v");
    nodes.sort_by_key(|node| node.client().ok("DBSIZE").as_int());
    let slot = insist(&nodes, "CLUSTER KEYSLOT b").as_int().expect("a slot");
    insist(&nodes[..1], &format!("CLUSTER SETSLOT {slot} IMPORTING {}", nodes[1].id));
    insist(&nodes[1..], &format!("CLUSTER SETSLOT {slot} MIGRATING {}", nodes[0].id));
    assert!(fails(&["backup", folder.text(), &nodes[0].address()]).contains("moves a slot key by key"));
    assert_eq!(std::fs::read_dir(&folder.0).expect("a folder").count(), 0);
}

/// A snapshot of so many keys of 10,000 bytes.
fn populated(keys: u32) -> Server {
    let source = Server::start(&["--workers", "1"]);
    source.client().ok(&format!("DEBUG POPULATE {keys} key 10000"));
    source.client().ok("SAVE");
    source
}

#[test]
fn a_restore_of_which_keys_are_evicted_fails() {
    let (nodes, source) = (formed(1), populated(1000));
    let used: u64 = nodes[0].client().info("used_memory").parse().expect("a number");
    nodes[0].client().ok(&format!("CONFIG SET maxmemory-policy allkeys-lru maxmemory {}", used + 3_000_000));
    let told = fails(&["restore", source.dir.to_str().expect("ASCII"), &nodes[0].address()]);
    assert!(told.contains("are missing in the cluster. It has evicted"), "{told}");
}

#[test]
fn what_a_primary_loses_during_a_restore_is_restored_again() {
    let (mut nodes, source) = ([Node::start(""), Node::start("")], populated(300));
    cli::succeeds(cli::cluster(&[], &["create", "--yes", &nodes[0].address(), &nodes[1].address()]));
    // Keys come in the order of their slots: the second primary holds the tool up when the first has keys.
    nodes.sort_by_key(|node| node.client().call("GET b").is_error());
    nodes[1].client().ok("CLIENT PAUSE 30000 WRITE");
    let restore = cli::cluster(&[], &["restore", source.dir.to_str().expect("ASCII"), &nodes[0].address()]);
    let tool = std::thread::spawn(|| cli::succeeds(restore));
    wait_for("the tool", || (nodes[1].client().info("blocked_clients") == "1").then_some(()));
    assert_ne!(nodes[0].client().ok("DBSIZE"), Value::Int(0));
    nodes[0].restart();
    nodes[1].client().ok("CLIENT UNPAUSE");
    assert!(tool.join().expect("it ends well").contains("[OK] 300 keys restored"));
    assert_eq!(count(&nodes), 300);
}

/// Folders of the servers that a tool with this process id has started.
fn left_behind(id: u32) -> Vec<PathBuf> {
    let prefix = format!("shoal-restore-{id}-");
    let entries = std::fs::read_dir(std::env::temp_dir()).expect("a folder").filter_map(|e| e.ok());
    entries.map(|e| e.path()).filter(|path| name(path).starts_with(&prefix)).collect()
}

fn name(path: &Path) -> String {
    path.file_name().expect("a name").to_string_lossy().into_owned()
}

/// A shell starts its background jobs with SIGINT ignored, and their children inherit that.
fn interruptible(command: &mut Command) -> &mut Command {
    // SAFETY: `signal` may be called between fork and exec.
    unsafe {
        command.pre_exec(|| {
            libc::signal(libc::SIGINT, libc::SIG_DFL);
            Ok(())
        })
    }
}

#[test]
fn a_restore_that_is_ended_leaves_no_server_behind() {
    let cluster_nodes = formed(1);
    let folder = Folder::new();
    let pipe = folder.0.join("endless.rdb");
    assert!(Command::new("mkfifo").arg(&pipe).status().expect("it runs").success());
    // A file that never ends, because we could still write to it.
    let _writer = std::fs::File::options().read(true).write(true).open(&pipe).expect("it is ours");
    for signal in [libc::SIGINT, libc::SIGKILL] {
        let mut tool = cluster(&["restore", folder.text(), &cluster_nodes[0].address()]);
        let mut tool = interruptible(&mut tool).stdout(Stdio::null()).spawn().expect("it runs");
        let id = tool.id();
        let port: u16 = wait_for("its server", || {
            let port = name(left_behind(id).first()?).rsplit('-').next()?.parse().ok()?;
            tests::Client::connect(port).ok().map(|_| port)
        });
        // SAFETY: kill has no preconditions; the child was not waited for, so the id is its own.
        assert_eq!(unsafe { libc::kill(id as libc::pid_t, signal) }, 0);
        assert!(!wait_for("the tool to end", || tool.try_wait().expect("it is ours")).success());
        wait_for("the server to end", || tests::Client::connect(port).is_err().then_some(()));
        wait_for("its files to go", || left_behind(id).is_empty().then_some(()));
    }
}
