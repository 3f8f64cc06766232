//! Commands that the node carries out itself get long, deep and repeated arguments, and numbers at their limits. The fuzz target
//! `extremes` does the same for commands on keys. `SHOAL_TEST_SEED` chooses other edits, `SHOAL_TEST_ROUNDS` more.

use std::io::Write;
use std::net::TcpStream;
use tests::{LONG_DEADLINE, Server};
use workload::extremes::edit;

/// Commands of one line share a connection. A colon stands between the words that stay and those that are edited. None takes a host, a
/// file or a pause.
const LINES: &str = r#"PSUBSCRIBE : *a?b[a-c]* n*; PUBLISH : aabbnews hello; PUBSUB CHANNELS : *n?w[s]; PUBSUB NUMSUB : a b; PUNSUBSCRIBE : n*
SUBSCRIBE : news a; SSUBSCRIBE : news; SPUBLISH : news x; PUBSUB SHARDCHANNELS : *e*; UNSUBSCRIBE : a
CONFIG GET : *max?[a-m]* port; CONFIG SET notify-keyspace-events : KEA; CONFIG SET latency-tracking-info-percentiles : 50; INFO : all server
CONFIG SET cold-keep : a*?; CONFIG SET save : 3600; CONFIG SET proc-title-template : {title}; CONFIG SET slowlog-log-slower-than : 0
COMMAND DOCS : xadd set; COMMAND INFO : config zadd; COMMAND LIST FILTERBY PATTERN : *c?n[f]*; COMMAND GETKEYS : MSET a 1 b 2
COMMAND GETKEYSANDFLAGS : ZUNIONSTORE d 2 a b; COMMAND GETKEYS : SORT a STORE b; COMMAND GETKEYS : XREAD STREAMS a 0
ACL SETUSER u : reset on >pw ~a*b? %R~c &n* +@read -get +config|get (~x +set); ACL DRYRUN u : MGET aab c; ACL GETUSER u :; ACL LIST :
ACL CAT : read; ACL GENPASS : 64; ACL LOG : 10; AUTH : u pw; MGET : aab c; PUBLISH : news x
CLIENT SETNAME : name; CLIENT SETINFO LIB-NAME : lib; CLIENT LIST : ID 1 2; CLIENT INFO :; CLIENT UNBLOCK : 99 ERROR; HELLO : 3 SETNAME n
CLIENT TRACKING ON BCAST : PREFIX a PREFIX b; SET : ab 1; CLIENT TRACKINGINFO :; CLIENT KILL ID 999999 : USER default MAXAGE 5
SLOWLOG GET : 10; LATENCY HISTOGRAM : get config; LATENCY HISTORY : command; LATENCY RESET : command; MEMORY USAGE : ab SAMPLES 5
HOTKEYS START : METRICS 1 CPU COUNT 5 SAMPLE 1; HOTKEYS GET :; HOTKEYS STOP :; LOLWUT : VERSION 5 10 10; ECHO : a; PING : a; SELECT : 1
CLUSTER ADDSLOTSRANGE : 0 100 200 300; CLUSTER KEYSLOT : {a}b; CLUSTER GETKEYSINSLOT : 1 10; CLUSTER COUNTKEYSINSLOT : 1; CLUSTER DELSLOTS : 1 2
CLUSTER SLOT-STATS : ORDERBY key-count LIMIT 5; CLUSTER SLOT-STATS : SLOTSRANGE 0 9; CLUSTER CONFIG GET : *t?me[o]*; CLUSTER HISTORY : 5"#;
/// Of the whole process, as the kernel counts it: what one command may build, and a growing buffer for it.
const MEMORY_MAX: u64 = 3 * (256 << 20);

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

fn edited(text: &str, random: &mut impl FnMut() -> u64) -> Vec<Vec<u8>> {
    let (head, rest) = text.split_once(" :").expect("a colon");
    let mut words: Vec<Vec<u8>> = head.split(' ').map(Vec::from).collect();
    let mut rest: Vec<Vec<u8>> =
        words.pop().into_iter().chain(rest.split_whitespace().map(Vec::from)).collect();
    (0..random() % 4).for_each(|_| edit(&mut rest, (random() as u32).to_le_bytes()));
    [words, rest].concat()
}

/// Sends commands, and reads until the server ends the connection.
fn send(server: &Server, commands: &[Vec<Vec<u8>>]) -> std::io::Result<()> {
    let mut bytes = Vec::new();
    proto::resp::encode_command(&["HELLO", "3"], &mut bytes);
    commands.iter().for_each(|command| proto::resp::encode_command(command, &mut bytes));
    proto::resp::encode_command(&["QUIT"], &mut bytes);
    let stream = TcpStream::connect(("127.0.0.1", server.port))?;
    stream.set_read_timeout(Some(LONG_DEADLINE))?;
    std::thread::scope(|scope| {
        // The server may end the connection early, as at a protocol error.
        scope.spawn(|| _ = (&stream).write_all(&bytes));
        match std::io::copy(&mut &stream, &mut std::io::sink()) {
            Err(error) if error.kind() != std::io::ErrorKind::ConnectionReset => Err(error),
            _ => Ok(()),
        }
    })
}

fn peak_bytes(pid: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("it runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("its peak");
    line.trim_end_matches("kB").trim().parse::<u64>().expect("a number") << 10
}

fn survives(args: &[&str]) {
    let first = number("SHOAL_TEST_SEED", 1);
    for seed in first..first + number("SHOAL_TEST_ROUNDS", 3) {
        let server = Server::start(&[&["--save", ""], args].concat());
        let pid = server.client().info("process_id");
        let mut rng = gossip::rng::Rng::new(seed);
        for line in LINES.lines() {
            let commands: Vec<_> =
                line.split("; ").map(|text| edited(text, &mut || rng.below(1 << 32))).collect();
            let told = || {
                let one =
                    |words: &Vec<Vec<u8>>| format!("{} ({} words)", workload::text_of(words), words.len());
                format!("SHOAL_TEST_SEED={seed}: {:#?}", commands.iter().map(one).collect::<Vec<_>>())
            };
            send(&server, &commands).unwrap_or_else(|error| panic!("{error}: {}", told()));
            let alive = tests::Client::connect(server.port).and_then(|mut client| client.try_call(&["PING"]));
            assert!(alive.is_ok(), "the server is gone: {}\n{}", told(), server.log());
            assert!(peak_bytes(&pid) < MEMORY_MAX, "{} MiB: {}", peak_bytes(&pid) >> 20, told());
        }
    }
}

#[test]
fn a_server_survives_extreme_arguments() {
    survives(&[]);
}

#[test]
fn a_node_of_a_cluster_survives_extreme_arguments() {
    survives(&["--cluster-enabled", "yes"]);
}
