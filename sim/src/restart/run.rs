//! One run: write, work on the files, end, start again, compare.

use super::feed;
use super::plan::{End, Files, Job, Life, Plan};
use super::promise::{Loss, Promises};
use crate::city::Everything;
use crate::city::client::{Answer, Client, PORT};
use crate::city::env::SimEnv;
use crate::city::flash::FOLDER;
use node::load_config::load_args;
use proto::resp::Value;
use std::cell::{Cell, RefCell};
use std::net::IpAddr;
use std::rc::Rc;
use std::time::{Duration, UNIX_EPOCH};
use storage::Disk;
use turmoil::Sim;
use workload::Workload;
use workload::operator::Operator;

/// What a run did.
#[derive(Clone, Debug)]
pub struct Report {
    pub seed: u64,
    /// Changes whenever anything that a client saw, or when it saw it, changes.
    pub trace: u64,
    pub answered: u64,
    /// Broken promises, and starts that failed; empty: all is well.
    pub failures: Vec<String>,
}

/// Keys that are there from the beginning, so that a snapshot takes several writes.
const FILLING: usize = 400;
const FILLING_BYTES: usize = 4000;
/// Keys that are written all the time.
const KEYS: u64 = 6;
/// Longest time for a start, or for an end that was asked for.
const PATIENCE: Duration = Duration::from_secs(120);

const LOG_DIRECTORY: &str = "appendonlydir";
/// Where a base of the log stands while it is written.
const TEMPORARY_BASE: &str = "appendonlydir/temp-rewriteaof.aof";

/// The wall clock when a run begins.
const EPOCH: Duration = Duration::from_secs(1_700_000_000);

fn filling(number: usize) -> String {
    format!("filling:{number}{}", "x".repeat(FILLING_BYTES))
}

/// What the clients and the director share.
#[derive(Default)]
struct Stage {
    promises: RefCell<Promises>,
    /// How often the node was started again.
    life: Cell<usize>,
    /// The director ends the node so.
    order: Cell<Option<End>>,
    is_writing: Cell<bool>,
    /// The director is to start the second server, or to end it.
    has_second: Cell<bool>,
    /// The workload's writes before this time are in a snapshot, in ms of the wall clock.
    saved_ms: Cell<i64>,
    /// How many of the filling keys are there; fewer once some could be lost.
    filled: Cell<usize>,
    /// Power was lost before they were synced. A sector within a value may read as zeros then, and the log has no checksums.
    may_have_zeros: Cell<bool>,
    /// A power cut has left zeros somewhere in the log.
    has_zeros: Cell<bool>,
    /// When the last of them was answered, in ms.
    filled_at_ms: Cell<u64>,
    is_over: Cell<bool>,
    is_told: bool,
    trace: Cell<u64>,
    failures: RefCell<Vec<String>>,
}

impl Stage {
    fn now_ms() -> u64 {
        turmoil::sim_elapsed().unwrap_or_default().as_millis() as u64
    }
    fn note(&self, what: &str) {
        let at = turmoil::sim_elapsed().unwrap_or_default().as_micros() as u64;
        if self.is_told {
            println!("{:>10.3} {what}", at as f64 / 1e6);
        }
        let mut hash = self.trace.get() ^ at.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        for byte in what.bytes() {
            hash = (hash ^ byte as u64).wrapping_mul(0x0000_0100_0000_01B3);
        }
        self.trace.set(hash.rotate_left(5));
    }
    fn fail(&self, what: String) {
        self.note(&what);
        self.failures.borrow_mut().push(what);
        self.is_over.set(true);
    }
}

/// Runs a plan to its end.
pub fn run(plan: &Plan) -> Report {
    let stage = Rc::new(Stage { is_told: plan.is_told, ..Stage::default() });
    let mut sim = turmoil::Builder::new()
        .rng_seed(plan.seed)
        .epoch(UNIX_EPOCH + EPOCH)
        .simulation_duration(Duration::from_secs(3600))
        .tick_duration(Duration::from_millis(1))
        .max_message_latency(Duration::from_millis(1))
        .tcp_capacity(65_536)
        .build();
    let scale = plan.everything.as_ref().map(|everything| everything.scale);
    let env = SimEnv::new(plan.seed.wrapping_mul(31) + 7, 0, 0).at_scale(scale);
    start(&mut sim, "node", &env, plan);
    let ip = sim.lookup("node");
    let workload = plan.everything.as_ref().map(|everything| {
        start(&mut sim, "second", &SimEnv::on_disk(env.mem_disk().clone(), !plan.seed, 0, 0), plan);
        sim.crash("second");
        let stage = stage.clone();
        let workload =
            Rc::new(Workload::new(everything.setup(plan.seed, &[ip], move |what| stage.note(what))));
        everything.start_clients(&mut sim, &workload);
        workload
    });
    {
        let (stage, seed) = (stage.clone(), plan.seed);
        sim.client("writer", async move {
            write(ip, seed, &stage).await;
            Ok(())
        });
    }
    {
        let (stage, plan, env, workload) = (stage.clone(), plan.clone(), env.clone(), workload.clone());
        sim.client("admin", async move {
            administer(ip, &plan, &env, &stage, workload.as_deref()).await;
            Ok(())
        });
    }
    direct(&mut sim, &env, &stage, workload.as_deref());
    let found = workload.iter().flat_map(|workload| workload.failures());
    Report {
        seed: plan.seed,
        trace: stage.trace.get(),
        answered: stage.promises.borrow().answered
            + workload.as_ref().map_or(0, |workload| workload.counts().acknowledged),
        failures: found.chain(stage.failures.borrow().clone()).collect(),
    }
}

fn start(sim: &mut Sim<'_>, host: &'static str, env: &SimEnv, plan: &Plan) {
    let (env, files, workers) = (env.clone(), plan.files, plan.workers.to_string());
    let (cold_base, has_feed) = (plan.cold_base, feed::is_in(plan));
    let more: Vec<String> = plan.everything.iter().flat_map(Everything::directives).collect();
    sim.host(host, move || {
        let (env, workers, more) = (env.clone(), workers.clone(), more.clone());
        async move {
            env.begin();
            let port = PORT.to_string();
            let mut args =
                vec!["--port", &port, "--bind", "0.0.0.0", "--protected-mode", "no", "--workers", &workers];
            // The disk loses sectors that were not synced, also in the middle of others.
            args.extend(["--aof-load-corrupt-tail-max-size", "1gb"]);
            if has_feed {
                args.extend(feed::DIRECTIVES);
            }
            match files {
                Files::Snapshots => args.extend(["--save", "3600 1"]),
                Files::Log(fsync) => {
                    args.extend(["--save", "", "--appendonly", "yes", "--appendfsync", fsync])
                }
            }
            if let Some(base) = cold_base {
                // Files are a small part of that size, so that some are removed within a life.
                args.extend(["--cold-dir", FOLDER, "--cold-base", base, "--cold-size", "8mb"]);
                args.extend(["--maxmemory", "16mb", "--cold-from", "1"]);
                if !more.is_empty() {
                    args.extend(["--maxmemory", "64mb", "--cold-size", "64mb", "--cold-value-min", "16"]);
                }
            }
            let args: Vec<String> = args.into_iter().map(String::from).chain(more.clone()).collect();
            let config =
                load_args(&args, &|_| Err(std::io::ErrorKind::NotFound.into()), &mut || Ok(String::new()));
            if let Err(error) = node::run(env.clone(), config.map_err(|e| e.to_string())?).await {
                node::Env::exit(&env, 1);
                if host == "node" {
                    eprintln!("the node does not start: {error}");
                }
            }
            // The director takes the host down; until then it only is there.
            std::future::pending::<()>().await;
            Ok(())
        }
    });
}

/// Steps the simulation, and takes the node down and up.
fn direct(sim: &mut Sim<'_>, env: &SimEnv, stage: &Stage, workload: Option<&Workload>) {
    let mut has_second = false;
    while !stage.is_over.get() && !workload.is_some_and(Workload::has_failed) {
        if let Err(error) = sim.step() {
            return stage.fail(format!("the simulation ended: {error}"));
        }
        match (std::mem::replace(&mut has_second, stage.has_second.get()), stage.has_second.get()) {
            (false, true) => sim.bounce("second"),
            (true, false) => sim.crash("second"),
            _ => {}
        }
        let exited = env.take_exit();
        if let Some(code) = exited.filter(|code| *code != 0) {
            return stage.fail(format!("the node ended by itself with {code}"));
        }
        let order = stage.order.take();
        if exited.is_none() && order.is_none() {
            continue;
        }
        sim.crash("node");
        workload.into_iter().for_each(Workload::pause);
        if order == Some(End::Power) {
            cut_power(env, stage);
        }
        for _ in 0..20 {
            if let Err(error) = sim.step() {
                return stage.fail(format!("the simulation ended: {error}"));
            }
        }
        env.take_exit();
        sim.bounce("node");
        stage.life.set(stage.life.get() + 1);
    }
}

/// The disks lose some of what was not synced.
fn cut_power(env: &SimEnv, stage: &Stage) {
    let disk = env.mem_disk();
    let logs =
        disk.list(LOG_DIRECTORY).unwrap_or_default().into_iter().filter(|name| name.ends_with(".incr.aof"));
    let read = |name: &str| disk.read(&format!("{LOG_DIRECTORY}/{name}")).unwrap_or_default();
    let written = Vec::from_iter(logs.map(|name| (read(&name), name)));
    env.cut_power(stage.trace.get(), !stage.trace.get());
    for (before, name) in written {
        if before.iter().zip(read(&name)).any(|(old, new)| *old != new) {
            stage.has_zeros.set(true);
        }
    }
}

/// Writes ever larger numbers, each to one key or, as a transaction, to two.
async fn write(ip: IpAddr, seed: u64, stage: &Stage) {
    let mut client = Client::new(vec![ip]);
    let (mut serial, mut dice) = (0u64, seed | 1);
    while !stage.is_over.get() {
        if !stage.is_writing.get() {
            tokio::time::sleep(Duration::from_millis(1)).await;
            continue;
        }
        (serial, dice) = (serial + 1, dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
        let (value, life) = (serial.to_string(), stage.life.get());
        let key = format!("key:{}", (dice >> 33) % KEYS);
        let names =
            if (dice >> 40).is_multiple_of(4) { vec!["left".to_string(), "right".into()] } else { vec![key] };
        names.iter().for_each(|name| stage.promises.borrow_mut().sent(name, serial));
        let answer = match &names[..] {
            [left, right] => client.ask(ip, &["MSET", left, &value, right, &value]).await,
            _ => client.ask(ip, &["SET", &names[0], &value]).await,
        };
        let is_ok = matches!(&answer, Answer::Reply(Value::Simple(ok)) if ok == "OK");
        if is_ok && life == stage.life.get() {
            names.iter().for_each(|name| stage.promises.borrow_mut().answered(name, serial, Stage::now_ms()));
            stage.note(&format!("{names:?}={value}"));
        } else if !is_ok {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

/// Goes through the lives: compares, lets write, begins jobs, and ends the node.
async fn administer(ip: IpAddr, plan: &Plan, env: &SimEnv, stage: &Rc<Stage>, workload: Option<&Workload>) {
    let mut client = Client::new(vec![ip]);
    if !serves(ip, &mut client, stage).await {
        return;
    }
    if let Some(workload) = workload {
        Operator::new(workload).create_indexes().await.unwrap_or_else(|why| stage.fail(why));
    }
    for i in 0..FILLING {
        client.ask(ip, &["SET", &format!("filling:{i}"), &filling(i)]).await;
    }
    stage.filled.set(FILLING);
    stage.filled_at_ms.set(Stage::now_ms());
    if plan.files == Files::Snapshots {
        client.ask(ip, &["SAVE"]).await;
    } else if plan.cold_base.is_some() {
        client.ask(ip, &["BGREWRITEAOF"]).await;
    }
    for (number, life) in plan.lives.iter().enumerate() {
        env.set_disk_ms_max(life.disk_ms_max);
        stage.is_writing.set(true);
        workload.into_iter().for_each(Workload::resume);
        let begun_ms = Stage::now_ms();
        if plan.cold_base.is_some() {
            change_filling(ip, &mut client, number).await;
        }
        live(ip, &mut client, life, stage).await;
        let may_lose = stage.promises.borrow().may_lose(plan.files, life, Stage::now_ms());
        if !end(ip, &mut client, env, life.end, number, stage).await {
            return;
        }
        stage.is_writing.set(false);
        env.set_disk_ms_max(1);
        if !serves(ip, &mut client, stage).await {
            return;
        }
        // What was in progress is answered or given up by now.
        tokio::time::sleep(Duration::from_secs(2)).await;
        stage.promises.borrow_mut().log_ended_ms = None;
        compare(ip, &mut client, may_lose, life.end, stage).await;
        if feed::is_in(plan) {
            let keys =
                (0..KEYS).map(|number| format!("key:{number}")).chain(["left", "right"].map(String::from));
            feed::check(plan, ip, &mut client, keys).await.unwrap_or_else(|why| stage.fail(why));
        }
        if let Some(workload) = workload {
            check(workload, may_lose, begun_ms, stage).await;
        }
    }
    stage.is_over.set(true);
}

/// The checks of the workload of everything, for the keys that the end of a life was not allowed to cost.
async fn check(workload: &Workload, may_lose: Loss, life_begun_ms: u64, stage: &Stage) {
    workload.drain().await;
    let mut operator = Operator::new(workload);
    match may_lose {
        Loss::Nothing => stage.saved_ms.set(workload.now_ms()),
        Loss::Unsaved => workload.doubt_since(stage.saved_ms.get()),
        Loss::After(at_ms) if at_ms >= life_begun_ms => workload.doubt_since(wall_ms(at_ms)),
        // What an earlier life gave to the kernel may not have reached the disk either.
        Loss::After(_) => {
            workload.doubt_since(0);
            operator.create_indexes().await.unwrap_or_else(|why| stage.fail(why));
        }
    }
    if stage.has_zeros.get() {
        operator.allow_dropped_commands();
    }
    operator.check(None).await;
}

/// The wall clock at a time of the simulation.
fn wall_ms(at_ms: u64) -> i64 {
    (EPOCH.as_millis() as u64 + at_ms) as i64
}

/// Changes a third of the filling keys to what they are. Their files on flash are then needed only to replay that.
async fn change_filling(ip: IpAddr, client: &mut Client, life: usize) {
    const SCRIPT: &str = "for _, key in ipairs(KEYS) do \
        if redis.call('EXISTS', key) == 1 then redis.call('SETRANGE', key, 100, 'x') end end";
    let keys: Vec<String> =
        (0..FILLING / 3).map(|i| format!("filling:{}", life % 3 * FILLING / 3 + i)).collect();
    let count = keys.len().to_string();
    let words: Vec<&str> =
        ["EVAL", SCRIPT, &count].into_iter().chain(keys.iter().map(String::as_str)).collect();
    client.ask(ip, &words).await;
}

async fn live(ip: IpAddr, client: &mut Client, life: &Life, stage: &Rc<Stage>) {
    for (gap_ms, job) in &life.jobs {
        tokio::time::sleep(Duration::from_millis(*gap_ms)).await;
        stage.note(&format!("{job:?}"));
        match job {
            Job::BackgroundSave => drop(client.ask(ip, &["BGSAVE"]).await),
            Job::RewriteLog => drop(client.ask(ip, &["BGREWRITEAOF"]).await),
            Job::Fsync => {
                client.ask(ip, &["CONFIG", "SET", "appendfsync", "everysec"]).await;
                client.ask(ip, &["CONFIG", "SET", "appendfsync", "always"]).await;
            }
            Job::Save => {
                let (mark, begun_ms) = (stage.promises.borrow().mark(), Stage::now_ms());
                if matches!(client.ask(ip, &["SAVE"]).await, Answer::Reply(Value::Simple(ok)) if ok == "OK") {
                    stage.promises.borrow_mut().saved(&mark);
                    stage.saved_ms.set(wall_ms(begun_ms));
                }
            }
            Job::SecondServer => {
                stage.has_second.set(true);
                tokio::time::sleep(Duration::from_millis(300)).await;
                client.ask(turmoil::lookup("second"), &["BGREWRITEAOF"]).await;
                tokio::time::sleep(Duration::from_millis(1500)).await;
                stage.has_second.set(false);
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            Job::LogAnew => {
                stage.promises.borrow_mut().log_ended_ms.get_or_insert(Stage::now_ms());
                client.ask(ip, &["CONFIG", "SET", "appendonly", "no"]).await;
                client.ask(ip, &["CONFIG", "SET", "appendonly", "yes"]).await;
            }
        }
    }
    tokio::time::sleep(Duration::from_millis(life.ends_after_ms)).await;
    if let Answer::Reply(info) = client.ask(ip, &["INFO", "persistence"]).await {
        let info = info.as_text().unwrap_or_default().to_string();
        if info.contains("aof_rewrite_in_progress:0") {
            stage.promises.borrow_mut().log_ended_ms = None;
        }
    }
}

/// Ends the node as planned and waits until it has been started again.
async fn end(ip: IpAddr, client: &mut Client, env: &SimEnv, end: End, life: usize, stage: &Stage) -> bool {
    stage.note(&format!("{end:?}"));
    let mut deadline = tokio::time::Instant::now() + PATIENCE;
    let mut base_bytes = 0;
    if !matches!(end, End::ShutDown(_)) {
        stage.order.set(Some(end));
    }
    while stage.life.get() == life {
        // The first base of a log delays the end for as long as it grows, which takes minutes on the slowest disk.
        let written = env.mem_disk().len(TEMPORARY_BASE).unwrap_or(0);
        if written > base_bytes {
            stage.note(&format!("the base has {written} bytes"));
            (base_bytes, deadline) = (written, tokio::time::Instant::now() + PATIENCE);
        }
        if tokio::time::Instant::now() > deadline {
            stage.fail(format!("the node does not end: {end:?}"));
            return false;
        }
        if let End::ShutDown(words) = end {
            // It may be refused, while the first base of a log is written.
            let words: Vec<&str> = ["SHUTDOWN"].into_iter().chain(words.split_whitespace()).collect();
            client.ask(ip, &words).await;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    true
}

async fn serves(ip: IpAddr, client: &mut Client, stage: &Stage) -> bool {
    let deadline = tokio::time::Instant::now() + PATIENCE;
    while !stage.is_over.get() {
        if matches!(client.ask(ip, &["DBSIZE"]).await, Answer::Reply(Value::Int(_))) {
            return true;
        }
        if tokio::time::Instant::now() > deadline {
            stage.fail("the node does not serve again".into());
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    false
}

async fn compare(ip: IpAddr, client: &mut Client, may_lose: Loss, end: End, stage: &Stage) {
    let read = async |client: &mut Client, key: &str| match client.ask(ip, &["GET", key]).await {
        Answer::Reply(value) if !value.is_error() => {
            value.as_text().and_then(|text| text.parse::<u64>().ok()).unwrap_or(0)
        }
        answer => {
            stage.fail(format!("{key} cannot be read: {answer:?}"));
            0
        }
    };
    let names = stage.promises.borrow().names();
    for name in names {
        let shown = read(client, &name).await;
        stage.note(&format!("{name} is {shown}"));
        if let Err(broken) = stage.promises.borrow_mut().judge(&name, shown, may_lose, Stage::now_ms()) {
            stage.fail(format!("after {end:?}: {broken}"));
        }
    }
    let (left, right) = (read(client, "left").await, read(client, "right").await);
    if left != right {
        stage.fail(format!("after {end:?}: half a transaction is there: {left} and {right}"));
    }
    // They were saved at the start, so that only a log can lose any.
    let may_miss = matches!(may_lose, Loss::After(at_ms) if at_ms < stage.filled_at_ms.get());
    stage.may_have_zeros.update(|may| may || may_miss && matches!(end, End::Power));
    const COUNT: &str = "local keys, rest = redis.call('KEYS', 'filling:*'), string.rep('x', ARGV[1]) \
        for _, key in ipairs(keys) do local value = redis.call('GET', key) \
        assert(value == key .. rest or ARGV[2] == 'true' and #value == #key + #rest and value:find('%z'), key) end return #keys";
    let (bytes, may_have_zeros) = (FILLING_BYTES.to_string(), stage.may_have_zeros.get().to_string());
    let filled = match client.ask(ip, &["EVAL", COUNT, "0", &bytes, &may_have_zeros]).await {
        Answer::Reply(Value::Int(n)) => n as usize,
        answer => return stage.fail(format!("after {end:?}: a key lacks its value: {answer:?}")),
    };
    let before = stage.filled.replace(filled);
    if filled != before && !may_miss {
        stage.fail(format!("after {end:?}: {filled} of {before} keys are there that were saved long ago"));
    }
}
