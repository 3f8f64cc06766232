//! A worker whose store keeps readers waiting until the test lets them go: who waits for the disk, and who does not.

use crate::client::inbox::WorkerMessage;
use crate::client::registry::Door;
use crate::env::socket::Socket;
use crate::env::{Env, Real};
use crate::persist::Applier;
use crate::shared::Shared;
use crate::worker::Worker;
use proto::resp::encode_command;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use storage::cold::{ColdStore, Hold, Log, Owner, Place, ReadError, Record, Usage, Waste};
use storage::{MemDisk, Tier};

/// A store that reads only as often as it is let.
struct Held {
    log: Log,
    reads: Mutex<Reads>,
    changed: Condvar,
}

#[derive(Default)]
struct Reads {
    begun: usize,
    /// How many may end.
    allowed: usize,
}

impl Held {
    fn reads(&self) -> MutexGuard<'_, Reads> {
        self.reads.lock().unwrap()
    }
    /// Waits until so many reads have begun.
    fn until_begun(&self, count: usize) {
        drop(self.changed.wait_while(self.reads(), |reads| reads.begun < count).unwrap());
    }
    /// So many reads may end, since the start.
    fn allow(&self, count: usize) {
        self.reads().allowed = count;
        self.changed.notify_all();
    }
}

impl ColdStore for Held {
    fn read<'b>(&self, place: Place, buffer: &'b mut Vec<u8>) -> Result<Record<'b>, ReadError> {
        let mut reads = self.reads();
        reads.begun += 1;
        let number = reads.begun;
        self.changed.notify_all();
        drop(self.changed.wait_while(reads, |reads| reads.allowed < number).unwrap());
        self.log.read(place, buffer)
    }
    fn write(&self, records: &[Record<'_>], places: &mut Vec<Place>) -> io::Result<()> {
        self.log.write(records, places)
    }
    fn release(&self, place: Place) {
        self.log.release(place);
    }
    fn hold(&self) -> Hold {
        self.log.hold()
    }
    fn reclaim(&self, bytes: u64, from: Waste, owner: &mut dyn Owner) -> io::Result<u64> {
        self.log.reclaim(bytes, from, owner)
    }
    fn usage(&self) -> Usage {
        self.log.usage()
    }
}

/// A node with one worker and threads that read.
struct Server {
    shared: Arc<Shared<Real>>,
    store: Arc<Held>,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.store.allow(usize::MAX);
        self.shared.cold.stop();
        self.shared.inboxes[0].post(WorkerMessage::Stop);
    }
}

impl Server {
    fn start() -> Server {
        let shared = crate::persist::tests::node();
        let log = Log::open(Arc::new(MemDisk::new())).expect("an empty disk");
        let store = Arc::new(Held { log, reads: Mutex::default(), changed: Condvar::new() });
        let seed = shared.settings().engine.thresholds.hash_seed;
        shared.engine.keyspace.set_tier(Arc::new(Tier::new(store.clone(), seed)));
        super::start_readers(&shared);
        let specs = shared.engine.table.specs();
        let functions = specs.iter().map(|s| crate::commands::function::<Real>(&s.full_name)).collect();
        let theirs = shared.clone();
        let main = move || -> std::pin::Pin<Box<dyn Future<Output = ()>>> {
            Box::pin(async move { Worker::new(theirs, functions, 0).run().await })
        };
        shared.env.spawn_thread("worker", Box::new(main));
        Server { shared, store }
    }
    fn connect(&self) -> Client {
        let (ours, theirs) = UnixStream::pair().unwrap();
        theirs.set_nonblocking(true).unwrap();
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let message = WorkerMessage::Socket(Socket::Unix(theirs), address, address, Door::Node);
        self.shared.inboxes[0].post(message);
        Client(ours)
    }
    /// A server with these values, of which none is in memory.
    fn with(lines: &[&str]) -> (Server, Client) {
        let server = Server::start();
        let mut client = server.connect();
        for line in lines {
            client.send(&[line]);
            client.line();
        }
        server.chill();
        (server, client)
    }
    fn chill(&self) -> u64 {
        self.shared.engine.keyspace.chill_all().unwrap().keys
    }
    fn blocking_reads(&self) -> u64 {
        self.shared.engine.keyspace.tier().unwrap().blocking_reads()
    }
}

struct Client(UnixStream);

impl Client {
    /// Sends commands as one pipeline.
    fn send(&mut self, lines: &[&str]) {
        let mut bytes = Vec::new();
        lines.iter().for_each(|line| encode_command(&line.split(' ').collect::<Vec<_>>(), &mut bytes));
        self.0.write_all(&bytes).unwrap();
    }
    /// The next line that comes.
    fn line(&mut self) -> String {
        let mut line = Vec::new();
        while !line.ends_with(b"\r\n") {
            let mut byte = [0];
            self.0.read_exact(&mut byte).unwrap();
            line.push(byte[0]);
        }
        String::from_utf8(line).unwrap().trim_end().into()
    }
    /// The lines that come, as many as are expected.
    fn gets(&mut self, expected: &[&str]) {
        let got: Vec<String> = expected.iter().map(|_| self.line()).collect();
        assert_eq!(got, expected);
    }
    fn runs(&mut self, line: &str, expected: &[&str]) {
        self.send(&[line]);
        self.gets(expected);
    }
}

#[test]
fn others_are_served_while_one_waits_for_the_disk() {
    let (server, mut other) = Server::with(&["SET {a}cold value", "SET {a}list x"]);
    let mut waiting = server.connect();
    waiting.send(&["GET {a}cold", "SET {a}cold new", "GET {a}cold"]);
    server.store.until_begun(1);
    // Of the same worker and slot.
    other.runs("SET {a}hot 1", &["+OK"]);
    other.runs("INCR {a}hot", &[":2"]);
    other.runs("EXISTS {a}cold", &[":1"]);
    other.runs("STRLEN {a}cold", &[":5"]);
    assert_eq!(server.shared.cold.readers.waiting.load(Ordering::Relaxed), 1);
    server.store.allow(usize::MAX);
    waiting.gets(&["$5", "value", "+OK", "$3", "new"]);
    assert_eq!(server.blocking_reads(), 0);
}

#[test]
fn pipeline_of_cold_keys_is_one_trip() {
    let keys: Vec<String> = (0..40).map(|i| format!("key{i}")).collect();
    let sets: Vec<String> = keys.iter().map(|key| format!("SET {key} of-{key}")).collect();
    let (server, mut other) = Server::with(&sets.iter().map(String::as_str).collect::<Vec<_>>());
    let mut waiting = server.connect();
    let gets: Vec<String> = keys.iter().map(|key| format!("GET {key}")).collect();
    waiting.send(&gets.iter().map(String::as_str).collect::<Vec<_>>());
    server.store.until_begun(1);
    // The worker has done by now what there was to do for the first.
    other.runs("PING", &["+PONG"]);
    assert_eq!(server.shared.cold.readers.under_way(), 40);
    // Whoever wants one of them as well shares its read.
    other.send(&["GET key7"]);
    while server.shared.cold.readers.waiting.load(std::sync::atomic::Ordering::Relaxed) < 2 {
        std::thread::yield_now();
    }
    server.store.allow(usize::MAX);
    for key in &keys {
        waiting.gets(&[&format!("${}", key.len() + 3), &format!("of-{key}")]);
    }
    other.gets(&["$7", "of-key7"]);
    assert_eq!((server.store.reads().begun, server.blocking_reads()), (40, 0));
    assert_eq!(
        server.shared.engine.keyspace.tier().unwrap().keys(),
        40,
        "one look is no reason to come back"
    );
}

#[test]
fn what_became_of_a_key_meanwhile_counts() {
    let (server, mut other) = Server::with(&["SET a 1", "SET b 2", "RPUSH c 3", "SET d 4"]);
    let mut waiting: Vec<Client> = (0..4).map(|_| server.connect()).collect();
    for (client, line) in waiting.iter_mut().zip(["GET a", "GET b", "LRANGE c 0 -1", "APPEND d 5"]) {
        client.send(&[line]);
    }
    server.store.until_begun(4);
    other.runs("SET a new", &["+OK"]);
    other.runs("DEL b", &[":1"]);
    other.runs("SET c string", &["+OK"]);
    other.runs("EXPIRE d 1000", &[":1"]);
    server.store.allow(usize::MAX);
    waiting[0].gets(&["$3", "new"]);
    waiting[1].gets(&["$-1"]);
    waiting[2].gets(&["-WRONGTYPE Operation against a key holding the wrong kind of value"]);
    waiting[3].gets(&[":2"]);
    other.runs("GET d", &["$2", "45"]);
    other.runs("TTL d", &[":1000"]);
}

#[test]
fn a_value_from_an_old_place_does_not_count() {
    let (server, mut other) = Server::with(&["SET a old"]);
    let mut waiting = server.connect();
    waiting.send(&["GET a"]);
    server.store.until_begun(1);
    other.runs("SET a new", &["+OK"]);
    assert_eq!(server.chill(), 1);
    server.store.allow(usize::MAX);
    waiting.gets(&["$3", "new"]);
}

#[test]
fn commands_keep_their_order() {
    let (server, mut other) =
        Server::with(&["SET a 1", "RPUSH list x y", "SET from 2", "SADD s1 m n", "SADD s2 n", "RPUSH to z"]);
    server.store.allow(usize::MAX);
    let mut client = server.connect();
    client.send(&["PING", "MULTI", "INCR a", "GET from", "EXEC", "RENAME from {x}to", "GET {x}to", "PING"]);
    client.gets(&["+PONG", "+OK", "+QUEUED", "+QUEUED", "*2", ":2", "$1", "2", "+OK", "$1", "2", "+PONG"]);
    server.chill();
    client.send(&["BLPOP list 0", "BLMOVE list to LEFT LEFT 0", "LRANGE to 0 -1", "SINTER s1 s2"]);
    client.gets(&["*2", "$4", "list", "$1", "x", "$1", "y", "*2", "$1", "y", "$1", "z", "*1", "$1", "n"]);
    server.chill();
    // A script that has not declared what it reads.
    client.runs("EVAL return{redis.call('GET','a'),redis.call('LLEN','to')} 0", &["*2", "$1", "2", ":2"]);
    client
        .runs("EVAL return{redis.call('INCR',KEYS[1]),redis.call('INCR',KEYS[1])} 1 a", &["*2", ":3", ":4"]);
    assert_eq!(server.blocking_reads(), 0);
    server.chill();
    // Once it has written it cannot run again.
    client.runs("EVAL redis.call('SET','new','1')return(redis.call('GET','a')) 0", &["$1", "4"]);
    assert_eq!(server.blocking_reads(), 1);
    client.send(&["WATCH a", "GET a"]);
    client.gets(&["+OK", "$1", "4"]);
    other.runs("APPEND a 0", &[":2"]);
    server.chill();
    client.send(&["MULTI", "GET a", "EXEC", "GET a"]);
    client.gets(&["+OK", "+QUEUED", "*-1", "$2", "40"]);
}

#[test]
fn who_waits_for_keys_is_served_in_turn() {
    let (server, mut other) = Server::with(&["RPUSH to z"]);
    server.store.allow(usize::MAX);
    other.runs("XADD s2 1-1 f v", &["$3", "1-1"]);
    let (mut first, mut second, mut reader) = (server.connect(), server.connect(), server.connect());
    let until_blocked = |count| {
        while server.shared.counters.blocked.load(Ordering::Relaxed) != count {
            std::thread::yield_now();
        }
    };
    first.send(&["BLMOVE from to LEFT RIGHT 0"]);
    until_blocked(1);
    second.send(&["BLPOP from 0", "PING"]);
    until_blocked(2);
    reader.send(&["XREAD BLOCK 0 STREAMS s1 s2 0 1-1"]);
    until_blocked(3);
    server.chill();
    other.runs("RPUSH from 1 2", &[":2"]);
    first.gets(&["$1", "1"]);
    second.gets(&["*2", "$4", "from", "$1", "2", "+PONG"]);
    other.runs("LRANGE to 0 -1", &["*2", "$1", "z", "$1", "1"]);
    other.runs("XADD s1 2-1 g w", &["$3", "2-1"]);
    reader.gets(&["*1", "*2", "$2", "s1", "*1", "*2", "$3", "2-1", "*2", "$1", "g", "$1", "w"]);
}

#[test]
fn who_was_sent_back_three_times_runs_at_the_next_try() {
    let (server, mut other) = Server::with(&["SET a 0"]);
    let mut waiting = server.connect();
    waiting.send(&["GET a"]);
    for round in 1..=3 {
        server.store.until_begun(round);
        // The value is at another place when the read ends.
        other.runs(&format!("SET a {round}"), &["+OK"]);
        assert_eq!(server.chill(), 1);
        if round == 3 {
            // The next read is the worker's own.
            server.store.allow(usize::MAX);
        } else {
            server.store.allow(round);
        }
    }
    waiting.gets(&["$1", "3"]);
    assert_eq!(server.blocking_reads(), 1);
}

#[test]
fn a_value_that_is_wanted_several_times_counts_once() {
    let [once, thrice] = ["MGET a", "MGET a a a"].map(|line| {
        let (server, mut other) = Server::with(&["SET a value"]);
        let mut waiting = server.connect();
        waiting.send(&[line]);
        server.store.until_begun(1);
        other.runs("PING", &["+PONG"]);
        server.shared.cold.readers.held_bytes.load(Ordering::Relaxed)
    });
    assert!(once > 0);
    assert_eq!(thrice, once);
}

#[test]
fn who_leaves_while_its_value_is_read_leaves_nothing() {
    let (server, mut other) = Server::with(&["SET a 1"]);
    other.runs("CLIENT ID", &[":1"]);
    let mut waiting = server.connect();
    waiting.runs("CLIENT ID", &[":2"]);
    waiting.send(&["GET a"]);
    server.store.until_begun(1);
    other.runs("CLIENT KILL ID 2", &[":1"]);
    assert_eq!(waiting.0.read(&mut [0]).unwrap(), 0);
    server.store.allow(usize::MAX);
    other.runs("GET a", &["$1", "1"]);
    // What is posted by then is done before the reply.
    other.runs("PING", &["+PONG"]);
    let readers = &server.shared.cold.readers;
    let held = readers.held_bytes.load(Ordering::Relaxed);
    let waiting = readers.waiting.load(Ordering::Relaxed);
    assert_eq!((held, waiting, readers.under_way()), (0, 0, 0));
}

#[test]
fn a_stream_has_its_values_read_side_by_side() {
    const LINES: [&str; 4] = ["RPUSH a 2", "SELECT 0", "APPEND b 2", "INCR c"];
    let (server, mut client) = Server::with(&["RPUSH a 1", "SET b 1", "SET c 1"]);
    let store = server.store.clone();
    let allowing = std::thread::spawn(move || {
        // One after the other they would not all begin.
        store.until_begun(3);
        store.allow(usize::MAX);
    });
    let mut applier = Applier::new(server.shared.clone());
    crate::persist::tests::run(async {
        let bytes = crate::persist::tests::stream(&LINES);
        let ahead = applier.fetch_ahead(&bytes).await;
        applier.push(&bytes, &mut |_| {}).unwrap();
        applier.let_go(ahead);
    });
    allowing.join().unwrap();
    client.runs("LRANGE a 0 -1", &["*2", "$1", "1", "$1", "2"]);
    client.runs("MGET b c", &["*2", "$2", "12", "$1", "2"]);
    assert_eq!(server.blocking_reads(), 0);
    assert_eq!(server.shared.cold.readers.held_bytes.load(Ordering::Relaxed), 0);
}

#[test]
fn exec_sees_one_instant() {
    let (server, mut other) = Server::with(&["MSET a old b old"]);
    let mut waiting = server.connect();
    waiting.send(&["MULTI", "INCR runs", "GET a", "GET b", "EXEC"]);
    server.store.until_begun(2);
    other.runs("EXISTS runs", &[":0"]);
    other.runs("MSET a new b new", &["+OK"]);
    // They are on flash again, at other places, when the old values arrive.
    assert_eq!(server.chill(), 2);
    server.store.allow(usize::MAX);
    waiting.gets(&["+OK", "+QUEUED", "+QUEUED", "+QUEUED", "*3", ":1", "$3", "new", "$3", "new"]);
    assert_eq!(server.blocking_reads(), 0);
}

#[test]
fn blpop_of_a_cold_list() {
    let (server, mut other) = Server::with(&["RPUSH kept x y", "RPUSH deleted x"]);
    let (mut first, mut second) = (server.connect(), server.connect());
    first.send(&["BLPOP none kept 0"]);
    second.send(&["BLPOP deleted 0"]);
    server.store.until_begun(2);
    other.runs("DEL deleted", &[":1"]);
    server.store.allow(usize::MAX);
    first.gets(&["*2", "$4", "kept", "$1", "x"]);
    other.runs("RPUSH deleted z", &[":1"]);
    second.gets(&["*2", "$7", "deleted", "$1", "z"]);
    other.runs("LRANGE kept 0 -1", &["*1", "$1", "y"]);
}
