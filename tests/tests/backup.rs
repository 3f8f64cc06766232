//! `shoal-cli cluster backup` and `restore`: all keys and functions of any shards into any others, or nothing.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tests::cli::{self, text};
use tests::cluster_node::ClusterNode as Node;
use tests::server::free_port;
use tests::{Server, Value, wait_for};

/// A folder for the files of a test.
struct Folder(PathBuf);

impl Folder {
    fn new() -> Folder {
        let path = std::env::temp_dir().join(format!("shoal-backup-{}-{}", std::process::id(), free_port()));
        std::fs::create_dir(&path).expect("the folder for temporary files is ours");
        Folder(path)
    }
    fn text(&self) -> &str {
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
    let nodes: Vec<Node> = (0..count).map(|_| Node::start("pw")).collect();
    let at: Vec<String> = nodes.iter().map(Node::address).collect();
    succeeds(&[&["create", "--yes"], &at.iter().map(String::as_str).collect::<Vec<_>>()[..]].concat());
    nodes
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
    assert!(told.contains("has keys in database 3, which the cluster has not"), "{told}");
    assert_eq!(count(&cluster), 0);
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
