//! How a whole node gains from more workers, without sockets: its clients, its replica and its primary are in the process.
//!
//! `cargo bench -p node --bench threads -- [WORKERS ...] [ROW ...]` prints millions of commands or keys a second, and the ratio to the
//! first number of workers. Without numbers these are 1, 2, 4 and so on, up to the cores. Each measurement is a process of its own.

mod env;
mod peers;

use bytes::Bytes;
use engine::Rng;
use env::WithoutSockets;
use node::env::allocator::Jemalloc;
use peers::{Count, Peer};
use proto::resp::encode_command;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};
use storage::rdb::{Access, Format, RdbWriter, write_record};
use storage::{Hash, RealDisk, Thresholds, Value};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

const ROUNDS: usize = 7;
const KEYS: u64 = 100_000;
/// Keys of the files that are loaded.
const LOADED_KEYS: u64 = 1_000_000;
const VALUE: &str = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ-_";
const CLIENTS_EACH: usize = 4;
const DEPTH: usize = 100;
const WARM_UP: Duration = Duration::from_millis(300);
const MEASURED: Duration = Duration::from_millis(700);

const GET_SCRIPT: &str = "return redis.call('GET',KEYS[1])";
const SET_SCRIPT: &str = "return redis.call('SET',KEYS[1],ARGV[1])";
/// As a job queue, it writes keys that it has not declared.
const QUEUE_SCRIPT: &str =
    "redis.call('HSET',KEYS[1]..':job','data',ARGV[1]) redis.call('INCR',KEYS[1]..':id') return {ok='OK'}";

/// What clients send to a node with an append-only file and a replica. `KEY` stands for any of the keys.
const SERVED: [(&str, &[&str]); 7] = [
    ("get", &["GET", "KEY"]),
    ("get-one-key", &["GET", "key:0"]),
    ("set", &["SET", "KEY", VALUE]),
    ("script-get", &["EVAL", GET_SCRIPT, "1", "KEY"]),
    ("script-set", &["EVAL", SET_SCRIPT, "1", "KEY", VALUE]),
    ("script-queue", &["EVAL", QUEUE_SCRIPT, "1", "KEY", VALUE]),
    ("publish", &["PUBLISH", "KEY", VALUE]),
];
const OTHERS: [&str; 6] =
    ["replica-set", "replica-zincrby", "load-strings", "load-hashes", "log-set", "log-zincrby"];
/// `BOARD` stands for one of so many sorted sets.
const BOARDS: u64 = 200;

fn main() {
    let args: Vec<String> = std::env::args().skip(1).filter(|arg| arg != "--bench").collect();
    if let [first, row, workers, dir] = &args[..]
        && first == "--measure"
    {
        println!("{}", measure(row, workers.parse().expect("a number"), Path::new(dir)));
        std::process::exit(0);
    }
    let mut counts: Vec<usize> = args.iter().filter_map(|arg| arg.parse().ok()).collect();
    if counts.is_empty() {
        let cores = node::node::worker_count(0);
        counts = (0..).map(|power| 1 << power).take_while(|count| *count < cores).chain([cores]).collect();
    }
    let all: Vec<&str> = SERVED.iter().map(|(name, _)| *name).chain(OTHERS).collect();
    let named: Vec<&str> =
        args.iter().filter(|arg| arg.parse::<usize>().is_err()).map(String::as_str).collect();
    assert!(named.iter().all(|name| all.contains(name)), "the rows are {all:?}");
    println!("{:16}{}", "workers", counts.iter().map(|count| format!("{count:>16}")).collect::<String>());
    for row in if named.is_empty() { all } else { named } {
        let round = |_| counts.iter().map(|workers| in_process(row, *workers)).collect();
        let rounds: Vec<Vec<f64>> = (0..ROUNDS).map(round).collect();
        let cell = |at: usize| {
            let (rate, ratio) =
                (median(&rounds, |rates| rates[at]), median(&rounds, |rates| rates[at] / rates[0]));
            format!("{:9.2} ({ratio:.2})", rate / 1e6)
        };
        println!("{row:16}{}", (0..counts.len()).map(cell).collect::<String>());
    }
}

fn median(rounds: &[Vec<f64>], of: impl Fn(&[f64]) -> f64) -> f64 {
    let mut all: Vec<f64> = rounds.iter().map(|round| of(round)).collect();
    all.sort_by(f64::total_cmp);
    all[all.len() / 2]
}

fn in_process(row: &str, workers: usize) -> f64 {
    let dir = std::env::temp_dir().join(format!("shoal-threads-{}", std::process::id()));
    std::fs::create_dir(&dir).expect("a folder for the node");
    let mut command = Command::new(std::env::current_exe().expect("this program"));
    let output =
        command.args(["--measure", row, &workers.to_string()]).arg(&dir).output().expect("a process");
    std::fs::remove_dir_all(&dir).expect("the node has ended");
    assert!(output.status.success(), "{row}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().parse().expect("a figure")
}

/// Commands or keys a second.
fn measure(row: &str, workers: usize, dir: &Path) -> f64 {
    let write = |name: &str, bytes: &[u8]| std::fs::write(dir.join(name), bytes).expect("room on the disk");
    let load = |options: &str| LOADED_KEYS as f64 / start(workers, dir, options, None).1.as_secs_f64();
    let string = Value::str(VALUE.as_bytes());
    let replayed: &[&str] =
        if row.ends_with("-set") { &["SET", "KEY", VALUE] } else { &["ZINCRBY", "BOARD", "7", "KEY"] };
    let mut rng = Rng::new(1);
    match row {
        "replica-set" | "replica-zincrby" => {
            let (stream, count) = (commands(replayed, KEYS as usize, || rng.below(KEYS)), Count::default());
            let primary = Peer::primary(snapshot(KEYS, &string), stream.clone(), count.clone());
            let _node = start(workers, dir, "--replicaof primary 1", Some(primary));
            // The node reads no faster than it applies, once its queue is full.
            rate(&[count]) / stream.len() as f64 * KEYS as f64
        }
        "load-strings" => {
            write("dump.rdb", &snapshot(LOADED_KEYS, &string));
            load("")
        }
        "load-hashes" => {
            let mut hash = Hash::new();
            (0..5).for_each(|i| {
                _ = hash.set(format!("field{i}").as_bytes(), b"a value", &Thresholds::default())
            });
            write("dump.rdb", &snapshot(LOADED_KEYS, &Value::Hash(hash)));
            load("")
        }
        "log-set" | "log-zincrby" => {
            write("appendonly.aof", &commands(replayed, LOADED_KEYS as usize, || rng.below(LOADED_KEYS)));
            load("--appendonly yes --appendfsync no")
        }
        _ => {
            write("dump.rdb", &snapshot(KEYS, &string));
            serve(SERVED.iter().find(|(name, _)| *name == row).expect("a row").1, workers, dir)
        }
    }
}

fn serve(words: &[&str], workers: usize, dir: &Path) -> f64 {
    let options = "--appendonly yes --appendfsync no --auto-aof-rewrite-percentage 0 --repl-diskless-sync no";
    let (connect, _) = start(workers, dir, options, None);
    let replica = Count::default();
    assert!(connect.send(Peer::replica(replica.clone())).is_ok());
    while replica.load(Ordering::Relaxed) < KEYS * VALUE.len() as u64 {
        std::thread::sleep(WARM_UP);
    }
    let reply = match words {
        ["GET", ..] | [_, GET_SCRIPT, ..] => format!("${}\r\n{VALUE}\r\n", VALUE.len()),
        ["PUBLISH", ..] => ":0\r\n".into(),
        _ => "+OK\r\n".into(),
    };
    let (counts, mut rng) =
        (Vec::from_iter((0..CLIENTS_EACH * workers).map(|_| Count::default())), Rng::new(1));
    for count in &counts {
        let pipelines =
            (0..KEYS as usize / DEPTH / CLIENTS_EACH).map(|_| commands(words, DEPTH, || rng.below(KEYS)));
        assert!(
            connect
                .send(Peer::client(pipelines.collect(), reply.repeat(DEPTH).into(), count.clone()))
                .is_ok()
        );
    }
    let rate = rate(&counts);
    let answered: u64 = counts.iter().map(|count| count.load(Ordering::Relaxed)).sum();
    let is_write = words.contains(&VALUE);
    std::thread::sleep(WARM_UP);
    assert!(
        !is_write || replica.load(Ordering::Relaxed) > answered * (DEPTH * VALUE.len()) as u64,
        "the replica is behind"
    );
    rate * DEPTH as f64
}

/// Starts a node. Returns the way to connect to it, and how long it took to load its data.
fn start(
    workers: usize,
    dir: &Path,
    options: &str,
    primary: Option<Peer>,
) -> (UnboundedSender<Peer>, Duration) {
    let line = format!("--workers {workers} --workers-active {workers} --bind 127.0.0.1 {options}");
    let args: Vec<String> = line.split_whitespace().chain(["--save", ""]).map(String::from).collect();
    let config =
        node::load_config::load_args(&args, &|path| std::fs::read_to_string(path), &mut || Ok(String::new()));
    let config = config.unwrap_or_else(|error| panic!("{error}"));
    let ((connect, incoming), (started, has_started)) = (unbounded_channel(), mpsc::channel());
    let env = WithoutSockets {
        real: node::Real::new(Arc::new(RealDisk::new(dir))).with_jemalloc(),
        incoming: Arc::new(incoming.into()),
        primary: Arc::new(Mutex::new(primary)),
        started,
    };
    let begun = Instant::now();
    std::thread::spawn(move || {
        let runtime = node::env::threads::event_loop().build().expect("an event loop");
        tokio::task::LocalSet::new().block_on(&runtime, node::run(env, config)).expect("the node starts");
    });
    has_started.recv().expect("the node starts");
    (connect, begun.elapsed())
}

/// By how much the sum of the counts grows in a second.
fn rate(counts: &[Count]) -> f64 {
    let [(before, begun), (after, ended)] = [WARM_UP, MEASURED].map(|time| {
        std::thread::sleep(time);
        (counts.iter().map(|count| count.load(Ordering::Relaxed)).sum::<u64>(), Instant::now())
    });
    assert!(after > before, "nothing happens");
    (after - before) as f64 / (ended - begun).as_secs_f64()
}

fn commands(words: &[&str], count: usize, mut next_key: impl FnMut() -> u64) -> Bytes {
    let mut out = Vec::new();
    for _ in 0..count {
        let number = next_key();
        let (key, board) = (format!("key:{number}"), format!("board:{}", number % BOARDS));
        let filled = words.iter().map(|word| match *word {
            "KEY" => &key,
            "BOARD" => &board,
            word => word,
        });
        let args: Vec<&str> = filled.collect();
        encode_command(&args, &mut out);
    }
    out.into()
}

/// An RDB file in the order of the slots, as a node writes it.
fn snapshot(keys: u64, value: &Value) -> Vec<u8> {
    let (format, mut records, mut file) = (Format::default(), Vec::new(), Vec::new());
    let mut keys: Vec<String> = (0..keys).map(|i| format!("key:{i}")).collect();
    keys.sort_by_cached_key(|key| proto::Slot::of_key(key.as_bytes()));
    keys.iter().for_each(|key| {
        write_record(&mut records, &format, key.as_bytes(), value.as_ref(), None, Access::None)
    });
    let mut writer = RdbWriter::new(format);
    writer.header(&[], &mut file);
    writer.records(0, &records, &mut file);
    writer.finish(&mut file);
    file
}
