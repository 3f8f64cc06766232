//! Whatever people type is answered: every command and every directive gets words that are empty, have spaces or line
//! breaks in them, are no text, or are numbers at the edge. None of them ends the server.

use std::io::Read;
use std::net::TcpStream;
use tests::{Client, DEADLINE, Server, Value};

const WORDS: [&[u8]; 14] = [
    b"",
    b" ",
    b"a\nb",
    b"\xff\x00",
    b"0",
    b"1",
    b"-1",
    b"9223372036854775807",
    b"nan",
    b"%s%n",
    b"{}",
    b"(",
    b"*",
    b"'\"",
];
/// Lines for each command.
const TIMES: u64 = 16;

/// What takes the name of a host gets those that are none, so that nobody is asked anywhere.
const CONNECTING: [&str; 5] = ["replicaof", "slaveof", "migrate", "failover", "cluster|meet"];
const HOSTS: [&[u8]; 6] = [b"", b" ", b"a\nb", b"127.0.0.1 x", b"a,b", b"\x00"];

/// A name as it is called, and whether it may wait.
struct Command {
    name: String,
    may_wait: bool,
}

fn text(value: &Value) -> String {
    String::from_utf8_lossy(value.as_bytes().expect("a text")).into_owned()
}

fn collect(value: &Value, out: &mut Vec<Command>) {
    let fields = value.as_list().expect("a command");
    let flags = fields[2].as_list().expect("flags");
    let may_wait = flags.iter().any(|flag| text(flag) == "blocking");
    out.push(Command { name: text(&fields[0]), may_wait });
    fields[9].as_list().expect("subcommands").iter().for_each(|sub| collect(sub, out));
}

/// Numbers without an order, the same in each run. Follows splitmix64.
struct Random(u64);

impl Random {
    fn below(&mut self, n: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        ((mixed ^ mixed >> 27) >> 11) as usize % n
    }
}

fn line(command: &Command, random: &mut Random) -> Option<Vec<Vec<u8>>> {
    let mut line: Vec<Vec<u8>> = command.name.split('|').map(|word| word.as_bytes().to_vec()).collect();
    let count = random.below(7);
    for place in 0..count {
        let is_host = CONNECTING.contains(&&*command.name) && place == 0;
        let words = if is_host { &HOSTS[..] } else { &WORDS[..] };
        line.push(words[random.below(words.len())].to_vec());
    }
    let is_number = |word: &Vec<u8>| word.first().is_some_and(u8::is_ascii_digit);
    match command.name.as_str() {
        // That is what they are for.
        "shutdown" if count == 0 => None,
        "client|pause" if line.iter().any(is_number) => None,
        _ => Some(line),
    }
}

/// Sends a line on a connection of its own, and a PING behind it, since some commands have no answer. Reads what comes first.
fn ask(server: &Server, line: &[Vec<u8>], may_wait: bool) {
    let mut bytes = Vec::new();
    if may_wait {
        // Nobody waits in a transaction.
        proto::resp::encode_command(&["MULTI"], &mut bytes);
    }
    proto::resp::encode_command(line, &mut bytes);
    proto::resp::encode_command(&[if may_wait { "EXEC" } else { "PING" }], &mut bytes);
    let mut stream = TcpStream::connect(("127.0.0.1", server.port)).expect("the server serves");
    stream.set_read_timeout(Some(DEADLINE)).expect("a socket has timeouts");
    std::io::Write::write_all(&mut stream, &bytes).expect("it reads");
    let answer = stream.read(&mut [0; 512]);
    let is_answer = answer.as_ref().is_ok_and(|n| *n > 0);
    let has_closed = answer.as_ref().is_ok_and(|n| *n == 0)
        || answer.as_ref().is_err_and(|e| e.kind() == std::io::ErrorKind::ConnectionReset);
    assert!(is_answer || has_closed, "{line:?}: {answer:?}");
}

fn every_command_answers(args: &[&str]) {
    let server = Server::start(&[&["--save", "", "--enable-debug-command", "no"], args].concat());
    let mut client = server.client();
    let mut commands = Vec::new();
    client
        .ok("COMMAND")
        .as_list()
        .expect("commands")
        .iter()
        .for_each(|command| collect(command, &mut commands));
    assert!(commands.len() > 300, "{} commands", commands.len());
    for command in &commands {
        let mut random = Random(command.name.bytes().fold(7, |sum: u64, c| sum.wrapping_mul(31) + c as u64));
        for line in (0..TIMES).filter_map(|_| line(command, &mut random)) {
            ask(&server, &line, command.may_wait);
            let alive = server.client().try_call(&["PING"]);
            let shown: Vec<String> = line.iter().map(|word| word.escape_ascii().to_string()).collect();
            assert!(alive.is_ok(), "after {shown:?} the server is gone: {}", server.log());
        }
    }
}

#[test]
fn no_command_ends_the_server() {
    every_command_answers(&[]);
}

#[test]
fn no_command_ends_a_node_of_a_cluster() {
    every_command_answers(&["--cluster-enabled", "yes"]);
}

#[test]
fn no_directive_ends_the_server() {
    let server = Server::start(&["--save", ""]);
    let mut client = server.client();
    let all = client.ok("CONFIG GET *");
    let all: Vec<Vec<u8>> =
        all.as_list().expect("pairs").iter().map(|v| v.as_bytes().expect("a text").to_vec()).collect();
    let mut taken = 0;
    for pair in all.as_chunks::<2>().0 {
        let (name, old) = (&*pair[0], &*pair[1]);
        // Where it listens, and which clients it keeps.
        if [&b"port"[..], b"tls-port", b"bind", b"maxmemory-clients"].contains(&name) {
            continue;
        }
        for word in WORDS {
            let mut set = |value: &[u8]| client.try_call(&[&b"CONFIG"[..], b"SET", name, value]);
            let shown = || format!("{} {}", name.escape_ascii(), word.escape_ascii());
            let answer = set(word).unwrap_or_else(|e| panic!("{}: {e}: {}", shown(), server.log()));
            if !answer.is_error() {
                taken += 1;
                let got = client.try_call(&[&b"CONFIG"[..], b"GET", name]).expect("it serves");
                assert_eq!(got.as_list().map(<[Value]>::len), Some(2), "{}", shown());
                client.try_call(&[&b"CONFIG"[..], b"SET", name, old]).expect("it serves");
            }
        }
    }
    assert!(taken > 100, "{taken} values were taken");
    assert!(Client::connect(server.port).is_ok());
}

#[test]
fn users_whose_rules_name_disabled_commands_can_be_shown_and_kept() {
    for rules in ["+@all -flushall", "+@all -config", "+config|get", "+@read +keys", "+@all -@dangerous"] {
        let mut args = vec!["--user", "u", "on", "nopass", "~*"];
        args.extend(rules.split(' '));
        for name in ["flushall", "config", "keys"] {
            args.extend(["--rename-command", name, ""]);
        }
        let server = Server::start(&args);
        let shown = server.client().ok("ACL LIST");
        assert_eq!(shown.as_list().map(<[Value]>::len), Some(2), "{rules}: {shown:?}");
    }
}
