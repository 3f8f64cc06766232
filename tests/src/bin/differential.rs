//! Sends commands drawn from the command table to Shoal and to Redis, and reports what they answer differently.
//!
//! Prints each difference with the fewest commands that show it. Exit code 1: there were some.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tests::differential::accepted::STILL_TAKEN;
use tests::differential::dialogue::{Dialogue, KINDS, KINDS_WITHOUT_MESSAGES};
use tests::differential::draw::{Args, Draw};
use tests::differential::front::{Front, Way};
use tests::differential::grammar::{self, Grammar};
use tests::differential::judge::{Content, agree, contents};
use tests::differential::peer::{Peer, Reply};
use tests::differential::refusals::is_refusal;
use tests::differential::shrink::shrink;
use tests::{Server, Value};

const USAGE: &str = "usage: differential SHOAL-SERVER REDIS-SERVER [--seed N] [--cases N] [--steps N] [--seconds N] [--mistakes PERCENT] [--only COMMAND|GROUP]... [--newer-than VERSION] [--cold] [--through router|plain|upstream]";
/// Redis looks at timeouts `hz` times a second.
const ARGS: &[&str] = &["--save", "", "--hz", "500", "--proto-max-bulk-len", "1mb"];
const COLD_ARGS: &[&str] = &["--maxmemory", "100gb", "--cold-dir", "flash"];
const DATABASES: &[&str] = &["0", "1", "15"];

struct Options {
    binaries: Vec<PathBuf>,
    seed: u64,
    cases: u64,
    steps: usize,
    mistakes: Option<usize>,
    /// `None`: 30 seconds, unless the number of cases is given.
    limit: Option<Duration>,
    only: BTreeSet<String>,
    /// Commands that came later are drawn, and a few that make values for them.
    newer_than: Option<String>,
    /// Before each command all values of Shoal go to flash.
    is_cold: bool,
    /// Shoal is several servers that look like one.
    through: Option<Way>,
}

/// What makes and changes the values that later commands work on.
const BASICS: &[&str] =
    &["hset", "hdel", "hincrby", "hgetall", "set", "del", "rename", "copy", "sadd", "xadd"];

fn main() {
    let outcome = options().and_then(|options| run(&options).map_err(|e| e.to_string()));
    match outcome {
        Ok(0) => {}
        Ok(_) => std::process::exit(1),
        Err(error) => {
            eprintln!("differential: {error}\n{USAGE}");
            std::process::exit(2);
        }
    }
}

fn options() -> Result<Options, String> {
    let mut options = Options {
        binaries: Vec::new(),
        seed: 1,
        cases: u64::MAX,
        steps: 150,
        mistakes: None,
        limit: None,
        only: BTreeSet::new(),
        newer_than: None,
        is_cold: false,
        through: None,
    };
    let mut args = std::env::args().skip(1);
    while let Some(arg) = args.next() {
        let mut number = || args.next().and_then(|n| n.parse().ok()).ok_or(format!("{arg} takes a number"));
        match arg.as_str() {
            "--seed" => options.seed = number()?,
            "--cases" => options.cases = number()?,
            "--steps" => options.steps = number()? as usize,
            "--mistakes" => options.mistakes = Some(number()? as usize),
            "--seconds" => options.limit = Some(Duration::from_secs(number()?)),
            "--newer-than" => options.newer_than = Some(args.next().ok_or("--newer-than takes a version")?),
            "--cold" => options.is_cold = true,
            "--through" => {
                let ways = [("router", Way::Router), ("plain", Way::Plain), ("upstream", Way::Upstream)];
                let name = args.next().unwrap_or_default();
                let way = ways.into_iter().find(|(known, _)| *known == name);
                options.through = Some(way.ok_or("--through takes router, plain or upstream")?.1);
            }
            "--only" => _ = options.only.insert(args.next().ok_or("--only takes a command")?),
            _ => options.binaries.push(arg.into()),
        }
    }
    if options.binaries.len() != 2 {
        return Err("two servers are compared".into());
    }
    Ok(options)
}

/// Two servers that are given the same commands.
struct Pair<'a> {
    servers: [RefCell<Server>; 2],
    /// In the place of the first one.
    front: Option<&'a Front>,
    /// Connections to it, and commands that it has refused.
    connections: Cell<u64>,
    refusals: Cell<u64>,
    grammars: BTreeMap<String, Grammar>,
    is_cold: bool,
}

fn server_args(is_cold: bool) -> Vec<&'static str> {
    [ARGS, if is_cold { COLD_ARGS } else { &[] }].concat()
}

/// Where two servers first differ: the command's number and what each answered, or the contents of a key.
struct Difference {
    command: String,
    ours: String,
    theirs: String,
}

fn run(options: &Options) -> io::Result<usize> {
    let Some(way) = options.through else { return compare_all(options, None) };
    tests::server::use_shoal_binary(&options.binaries[0]);
    let front = Front::start(way, ARGS);
    /// Ends the changes, also when a dialogue panics.
    struct End<'a>(&'a Front);
    impl Drop for End<'_> {
        fn drop(&mut self) {
            self.0.is_over.store(true, Ordering::Relaxed);
        }
    }
    let differences = std::thread::scope(|threads| {
        threads.spawn(|| front.change(options.seed));
        let _end = End(&front);
        compare_all(options, Some(&front))
    })?;
    let [primaries, whole, by_keys] = front.changes.each_ref().map(|count| count.load(Ordering::Relaxed));
    println!("meanwhile {primaries} primaries changed, {whole} slots moved whole and {by_keys} key by key");
    if primaries == 0 { Err(io::Error::other("no primary has changed")) } else { Ok(differences) }
}

fn compare_all(options: &Options, front: Option<&Front>) -> io::Result<usize> {
    let start = |binary: &PathBuf, is_cold| Server::start_binary(binary, &server_args(is_cold));
    let servers = [start(&options.binaries[0], options.is_cold), start(&options.binaries[1], false)];
    let mut grammars = grammar::read(&mut servers[0].client());
    let known = grammar::read(&mut servers[1].client());
    grammars.retain(|name, grammar| {
        known.contains_key(name)
            && (options.only.is_empty()
                || options.only.contains(name)
                || options.only.contains(&grammar.group))
    });
    if let Some(version) = &options.newer_than {
        grammars.retain(|name, g| BASICS.contains(&name.as_str()) || grammar::is_newer(&g.since, version));
    }
    let version = servers[1].client().info("redis_version");
    grammars.values_mut().for_each(|g| grammar::drop_newer(&mut g.args, &version));
    grammars.iter_mut().for_each(|(name, g)| grammar::drop_unknown(&mut g.args, &known[name].args));
    let pair = Pair {
        servers: servers.map(RefCell::new),
        front,
        connections: Cell::new(0),
        refusals: Cell::new(0),
        grammars,
        is_cold: options.is_cold,
    };
    println!("{} commands", Draw::new(&pair.grammars, 0).names().count());
    let (began, mut sent, mut cases) = (Instant::now(), 0, 0);
    let mut seen = BTreeMap::<String, (usize, String)>::new();
    let limit = options.limit.or((options.cases == u64::MAX).then_some(Duration::from_secs(30)));
    while cases < options.cases && limit.is_none_or(|limit| began.elapsed() < limit) {
        let mut draw = Draw::new(&pair.grammars, options.seed + cases);
        draw.mistakes = options.mistakes.unwrap_or(draw.mistakes);
        let mut commands = Vec::new();
        if let Some(front) = front {
            draw.transactions = 15;
            if let Some(difference) = pair.compare_dialogues(front, options.seed + cases) {
                println!("{difference}");
                seen.entry("a dialogue".into()).or_default().0 += 1;
            }
        }
        (0..options.steps).for_each(|_| draw.step(&mut commands));
        cases += 1;
        sent += commands.len();
        let protocol = if cases % 2 == 0 { "3" } else { "2" };
        let Some(first) = pair.compare(&commands, protocol) else { continue };
        // One report for each command and kind of answer is enough.
        let entry = seen.entry(kind_of(&first)).or_default();
        entry.0 += 1;
        if entry.0 > 1 {
            continue;
        }
        let kind = kind_of(&first);
        let fewest =
            shrink(commands, |fewer| pair.compare(fewer, protocol).is_some_and(|d| kind_of(&d) == kind));
        let shown = pair.compare(&fewest, protocol).unwrap_or(first);
        entry.1 = report(options.seed + cases - 1, protocol, &fewest, &shown);
        println!("{}", entry.1);
    }
    println!(
        "{cases} cases, {sent} commands in {:.0} s, seeds {} to {}: {} differences",
        began.elapsed().as_secs_f64(),
        options.seed,
        options.seed + cases.saturating_sub(1),
        seen.len(),
    );
    seen.iter().for_each(|(kind, (times, _))| println!("{times:>5} {kind}"));
    if front.is_some() {
        println!(
            "{} dialogues; {} commands were refused as the manual says",
            cases * KINDS.len() as u64,
            pair.refusals.get()
        );
    }
    if options.is_cold {
        println!("{} values were read from flash", pair.servers[0].borrow().client().info("cold_hits"));
    }
    Ok(seen.len())
}

/// Differences of one kind are reported once: the command, and the answers without their numbers.
fn kind_of(difference: &Difference) -> String {
    let name: String = difference.command.split(' ').next().unwrap_or_default().to_string();
    let plain = |text: &str| -> String {
        text.chars().map(|c| if c.is_ascii_digit() { '0' } else { c }).take(48).collect()
    };
    match (difference.ours.starts_with("Error"), difference.theirs.starts_with("Error")) {
        (true, true) => format!("{name}: {} / {}", plain(&difference.ours), plain(&difference.theirs)),
        (is_ours, is_theirs) => format!("{name}: error {is_ours} / {is_theirs}"),
    }
}

fn report(seed: u64, protocol: &str, commands: &[Args], difference: &Difference) -> String {
    let lines: Vec<String> = commands.iter().map(|args| format!("    {}", show(args))).collect();
    format!(
        "seed {seed}, protocol {protocol}:\n{}\n  at {}\n  ours   {}\n  theirs {}\n",
        lines.join("\n"),
        difference.command,
        difference.ours,
        difference.theirs,
    )
}

fn show(args: &[Vec<u8>]) -> String {
    let word = |w: &Vec<u8>| match w.is_empty() || w.iter().any(|b| !b.is_ascii_graphic()) {
        true => format!("\"{}\"", w.escape_ascii()),
        false => w.escape_ascii().to_string(),
    };
    args.iter().map(word).collect::<Vec<_>>().join(" ")
}

impl Pair<'_> {
    /// The first dialogue of a seed that goes otherwise.
    fn compare_dialogues(&self, front: &Front, seed: u64) -> Option<String> {
        KINDS.iter().zip(0..).find_map(|(kind, number)| {
            let seed = seed * KINDS.len() as u64 + number;
            let rest = front.rest();
            let mut ours = Dialogue::new([seed / 7, seed / 43].map(|number| front.port(number)), seed);
            // Subscribers may hear a message twice when sides change.
            // A script that was loaded at Shoal is unknown to the upstream.
            let steady = KINDS_WITHOUT_MESSAGES - 1;
            let _rest = (front.way == Way::Upstream && number as usize >= steady).then_some(rest);
            let mut theirs = Dialogue::new([self.servers[1].borrow().port; 2], seed);
            kind(&mut ours);
            kind(&mut theirs);
            let (ours, theirs) = (ours.transcript, theirs.transcript);
            let first = (0..ours.len().max(theirs.len())).find(|at| ours.get(*at) != theirs.get(*at))?;
            let before = ours[first.saturating_sub(40)..first].join("\n    ");
            let (ours, theirs) = (ours.get(first), theirs.get(first));
            Some(format!("dialogue {seed}:\n    {before}\n  ours   {ours:?}\n  theirs {theirs:?}\n"))
        })
    }

    /// Sends the commands to the front. Returns those that Redis is to get, with our replies: without what was refused.
    fn run_through(
        &self,
        front: &Front,
        begin: &[Args],
        commands: &[Args],
    ) -> io::Result<(Peer, Vec<Args>, Vec<Reply>)> {
        self.connections.update(|count| count + 1);
        let mut peer = {
            let _rest = (front.way == Way::Plain).then(|| front.rest());
            Peer::connect(front.port(self.connections.get()))?
        };
        peer.run(begin)?;
        let is_refused = |value: &Value| {
            let is_refused = front.way != Way::Upstream && is_refusal(value, front.way == Way::Router);
            self.refusals.update(|count| count + u64::from(is_refused));
            is_refused
        };
        let (mut kept, mut multi) = (Vec::<(Args, Reply)>::new(), None);
        for (args, mut reply) in commands.iter().zip(peer.run(commands)?) {
            let queued = if args[0] == b"EXEC" || args[0] == b"DISCARD" { multi.take() } else { None };
            if is_refused(&reply.value) {
                kept.truncate(queued.unwrap_or(kept.len()));
                continue;
            }
            if let (Some(multi), Value::Array(replies)) = (queued, &mut reply.value) {
                for at in (0..replies.len()).rev().filter(|at| is_refused(&replies[*at])).collect::<Vec<_>>()
                {
                    replies.remove(at);
                    kept.remove(multi + 1 + at);
                }
            }
            multi = multi.or((args[0] == b"MULTI").then_some(kept.len()));
            kept.push((args.clone(), reply));
        }
        let (commands, replies) = kept.into_iter().unzip();
        Ok((peer, commands, replies))
    }

    /// The first difference that these commands show on empty servers.
    fn compare(&self, commands: &[Args], protocol: &str) -> Option<Difference> {
        let begin = [vec![b"FLUSHALL".to_vec()], vec![b"HELLO".to_vec(), protocol.into()]];
        let (through, commands) = match self.front.map(|front| self.run_through(front, &begin, commands)) {
            Some(Ok((peer, commands, replies))) => (Some(Ok((peer, replies))), commands),
            Some(Err(error)) => (Some(Err(error.to_string())), commands.to_vec()),
            None => (None, commands.to_vec()),
        };
        let commands = &commands[..];
        let run = |server: &RefCell<Server>, is_cold: bool| -> Result<(Peer, Vec<Reply>), String> {
            let attempt = || {
                let mut peer = Peer::connect(server.borrow().port)?;
                peer.run(&begin)?;
                let replies = if is_cold { peer.run_cold(commands)? } else { peer.run(commands)? };
                Ok((peer, replies))
            };
            attempt().map_err(|error: io::Error| {
                let log = server.borrow().log();
                // A fresh one for what comes next.
                server.borrow_mut().kill();
                server.borrow_mut().restart(&server_args(is_cold));
                let last: Vec<&str> = log.lines().rev().take(6).collect();
                format!("{error}; its log ends, last line first:\n    {}", last.join("\n    "))
            })
        };
        let (ours, theirs) =
            (through.unwrap_or_else(|| run(&self.servers[0], self.is_cold)), run(&self.servers[1], false));
        let lost =
            |ours: String, theirs: String| Some(Difference { command: "connection".into(), ours, theirs });
        let ((mut our_peer, ours), (mut their_peer, theirs)) = match (ours, theirs) {
            (Ok(ours), Ok(theirs)) => (ours, theirs),
            (ours, theirs) => {
                let text = |r: Result<_, String>| r.map_or_else(|e| e, |_| "serves".into());
                return lost(text(ours), text(theirs));
            }
        };
        let has_shards = self.front.is_some_and(|front| front.way == Way::Router);
        let is_about_a_key = |reply: &Reply| matches!(&reply.value, Value::Error(text) if text.starts_with("NOGROUP") || text.starts_with("WRONGTYPE"));
        let mut queued: Vec<&Args> = Vec::new();
        for ((args, ours), theirs) in commands.iter().zip(&ours).zip(&theirs) {
            let is_same = match args[0].as_slice() {
                b"MULTI" => {
                    queued.clear();
                    ours == theirs
                }
                b"EXEC" => self.agree_all(&queued, ours, theirs),
                // Each shard finds the first of its own keys that is wrong.
                b"XREADGROUP" if has_shards && [ours, theirs].into_iter().all(is_about_a_key) => true,
                _ => {
                    queued.push(args);
                    agree(args, ours, theirs, &self.grammars)
                }
            };
            if !is_same {
                if STILL_TAKEN.iter().any(|text| String::from_utf8_lossy(&theirs.raw).contains(text)) {
                    return None;
                }
                let text = |r: &Reply| {
                    if r.value.is_error() {
                        format!("{:?}", r.value)
                    } else {
                        format!("{:?} {}", r.value, r.raw.escape_ascii())
                    }
                };
                return Some(Difference { command: show(args), ours: text(ours), theirs: text(theirs) });
            }
        }
        match (contents(&mut our_peer, DATABASES), contents(&mut their_peer, DATABASES)) {
            (Ok(ours), Ok(theirs)) => {
                let keys: BTreeSet<&String> = ours.keys().chain(theirs.keys()).collect();
                let key = keys
                    .into_iter()
                    .find(|k| !ours.get(*k).zip(theirs.get(*k)).is_some_and(|(a, b)| a.agrees(b)))?;
                let text = |of: &BTreeMap<String, Content>| format!("{:?}", of.get(key));
                Some(Difference {
                    command: format!("contents of {key}"),
                    ours: text(&ours),
                    theirs: text(&theirs),
                })
            }
            (ours, theirs) => lost(format!("{:?}", ours.err()), format!("{:?}", theirs.err())),
        }
    }

    /// Replies of a transaction, each to its command.
    fn agree_all(&self, queued: &[&Args], ours: &Reply, theirs: &Reply) -> bool {
        match (ours.value.as_list(), theirs.value.as_list()) {
            (Some(a), Some(b)) if a.len() == b.len() && a.len() == queued.len() => {
                let reply =
                    |value: &tests::Value| Reply { value: value.clone(), raw: format!("{value:?}").into() };
                a.iter()
                    .zip(b)
                    .zip(queued)
                    .all(|((a, b), args)| agree(args, &reply(a), &reply(b), &self.grammars))
            }
            _ => ours == theirs,
        }
    }
}
