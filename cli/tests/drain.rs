//! `shoal-cli cluster explain`, `drain`, `check` and `watch` against recorded replies.

use proto::resp::{Reply, decode};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Output, Stdio};
use std::sync::{Arc, Mutex};

/// Severity, code, subject, text, remedy.
type Finding = [&'static str; 5];

const WELL: Finding = ["ok", "well", "cluster", "Nothing is wrong: all slots are served", ""];
const LOSS: Finding = ["error", "last-copy", "slots 0-99", "Slots 0-99 have no copy elsewhere", ""];
const MOVING: Finding = [
    "notice",
    "draining",
    "zone eu/a",
    "zone eu/a is being drained: 2 primaries and 1 voters are left there",
    "",
];
const EMPTY: Finding = ["notice", "drained", "zone eu/a", "zone eu/a is drained: no client needs it", ""];
const ADD: &str = "shoal-cli cluster add-node HOST:PORT 10.0.0.1:6379 --replica --primary 07c3";
const STUCK: Finding =
    ["error", "drain-blocked", "zone eu/a", "zone eu/a cannot be drained. Add a replica", ADD];

/// A node that knows only itself. It answers CLUSTER EXPLAIN with one list after the other, and then always the last.
struct Node {
    address: String,
    asked: Arc<Mutex<Vec<String>>>,
}

impl Node {
    fn start(explained: &'static [&'static [Finding]]) -> Node {
        let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let asked = Arc::new(Mutex::new(Vec::new()));
        let seen = asked.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let seen = seen.clone();
                std::thread::spawn(move || serve(stream, address.port(), &seen, explained));
            }
        });
        Node { address: address.to_string(), asked }
    }

    /// The commands that it got, without those that only look at it.
    fn asked(&self) -> Vec<String> {
        let asked = self.asked.lock().expect("no thread has panicked");
        let is_look = |line: &str| ["CLUSTER NODES", "CLUSTER MYID"].contains(&line);
        asked.iter().filter(|line| line.starts_with("CLUSTER") && !is_look(line)).cloned().collect()
    }

    fn cluster(&self, words: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_shoal-cli"));
        command.args(["cluster", words[0], &self.address]).args(&words[1..]);
        command
    }

    fn run(&self, words: &[&str]) -> (i32, String) {
        let Output { status, stdout, stderr } = self.cluster(words).output().expect("it runs");
        let text = String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned();
        (status.code().expect("it ends by itself"), text)
    }
}

fn serve(mut stream: TcpStream, port: u16, seen: &Mutex<Vec<String>>, explained: &[&[Finding]]) {
    let (mut input, mut chunk) = (Vec::new(), [0; 4096]);
    loop {
        while let Ok(Some((command, used))) = decode(&input) {
            input.drain(..used);
            let words: Vec<&str> =
                command.as_list().expect("a command").iter().filter_map(|w| w.as_text()).collect();
            let line = words.join(" ");
            let mut reply = Reply::new(false);
            match line.as_str() {
                "CLUSTER NODES" => {
                    let text = format!("07c3 127.0.0.1:{port}@1 myself,master - 0 0 1 connected 0-16383\n");
                    reply.bulk(text.as_bytes());
                }
                "CLUSTER MYID" => reply.bulk(b"07c3"),
                "CLUSTER EXPLAIN" => {
                    let seen = seen.lock().expect("no thread has panicked");
                    let times = seen.iter().filter(|l| *l == "CLUSTER EXPLAIN").count();
                    findings(explained[times.min(explained.len() - 1)], &mut reply);
                }
                line if line.starts_with("CLUSTER EXPLAIN ") => findings(&[LOSS], &mut reply),
                line if line.starts_with("INFO") => reply.bulk(b"availability_zone:eu/a\r\n"),
                line if line.starts_with("OBSERVE") => reply.error("ERR no answer"),
                _ => reply.ok(),
            }
            seen.lock().expect("no thread has panicked").push(line);
            stream.write_all(reply.as_bytes()).expect("the tool reads");
        }
        match stream.read(&mut chunk) {
            Ok(0) | Err(_) => return,
            Ok(len) => input.extend_from_slice(&chunk[..len]),
        }
    }
}

fn findings(findings: &[Finding], reply: &mut Reply) {
    reply.array(findings.len());
    for [severity, code, subject, text, remedy] in findings {
        reply.map(6);
        let texts = [
            ("severity", severity),
            ("code", code),
            ("subject", subject),
            ("text", text),
            ("remedy", remedy),
        ];
        for (name, value) in texts {
            reply.bulk(name.as_bytes());
            reply.bulk(value.as_bytes());
        }
        reply.bulk(b"since");
        reply.int(0);
    }
}

#[test]
fn a_zone_is_watched_until_it_holds_nothing() {
    let node = Node::start(&[&[WELL, MOVING], &[MOVING], &[WELL, EMPTY]]);
    let (code, text) = node.run(&["drain", "--zone", "eu/a"]);
    assert_eq!(code, 0, "{text}");
    assert!(text.contains("[ERROR] Slots 0-99 have no copy elsewhere\n"), "{text}");
    assert!(text.contains(MOVING[3]) && text.contains(&format!("[OK] {}", EMPTY[3])), "{text}");
    let explain = "CLUSTER EXPLAIN";
    assert_eq!(
        node.asked(),
        ["CLUSTER EXPLAIN LOSS ZONE eu/a", "CLUSTER DRAIN ZONE eu/a", explain, explain, explain]
    );
}

#[test]
fn what_is_blocked_is_an_error_that_says_how_to_give_up() {
    let node = Node::start(&[&[STUCK]]);
    let (code, text) = node.run(&["drain", "--zone", "eu/a"]);
    let stop = format!("shoal-cli cluster drain {} --zone eu/a --stop", node.address);
    assert!(
        code == 1 && text.contains(&format!("{}\n    {ADD}\n", STUCK[3])) && text.contains(&stop),
        "{text}"
    );
}

#[test]
fn a_mark_is_taken_back() {
    let node = Node::start(&[&[WELL]]);
    assert_eq!(node.run(&["drain", "--id", "07", "--stop"]).0, 0);
    assert_eq!(node.asked(), ["CLUSTER DRAIN NODE 07c3 STOP"]);
    // A dry run only asks.
    assert_eq!(node.run(&["drain", "--id", "07", "--dry-run"]).0, 0);
    assert_eq!(node.asked()[1..], ["CLUSTER EXPLAIN LOSS 07c3"]);
}

#[test]
fn ctrl_c_ends_the_watching_alone() {
    let node = Node::start(&[&[MOVING]]);
    let mut tool = node.cluster(&["drain", "--zone", "eu/a"]);
    let mut tool = tool.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it runs");
    let lines = BufReader::new(tool.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    assert!(lines.into_iter().any(|line| line == MOVING[3]), "it shows how far it is");
    let killed = Command::new("sh").args(["-c", &format!("kill -INT {}", tool.id())]).status();
    assert!(killed.expect("it runs").success());
    let ended = tool.wait_with_output().expect("it ends");
    let text = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.code() == Some(1) && text.contains("--zone eu/a --stop"), "{text}");
    assert!(!node.asked().iter().any(|line| line.ends_with("STOP")));
}

#[test]
fn errors_that_are_explained_give_1() {
    let node = Node::start(&[&[WELL], &[WELL, STUCK]]);
    assert_eq!(node.run(&["explain"]), (0, format!("[OK] {}\n", WELL[3])));
    let (code, text) = node.run(&["explain", "--json"]);
    let document = text.split("[ERR]").next().expect("it stands first");
    let document: serde_json::Value = serde_json::from_str(document).expect("one document");
    assert_eq!((code, &document["findings"][1]["code"]), (1, &"drain-blocked".into()));
    node.run(&["explain", "--loss-zone", "eu/a"]);
    node.run(&["explain", "--shard", "7"]);
    assert_eq!(node.asked()[2..], ["CLUSTER EXPLAIN LOSS ZONE eu/a", "CLUSTER EXPLAIN SHARD 7"]);
}

#[test]
fn a_primary_that_does_not_tell_what_it_refuses_is_named() {
    const UNKNOWN: Finding = ["notice", "full-unknown", "10.0.0.2:6379", "10.0.0.2:6379 was not checked", ""];
    let node = Node::start(&[&[WELL, UNKNOWN]]);
    let (_, text) = node.run(&["check"]);
    assert!(text.contains(UNKNOWN[3]), "{text}");
    let (_, text) = node.run(&["watch", "--once"]);
    assert!(text.contains("was not checked for refused writes: ERR no answer."), "{text}");
}
