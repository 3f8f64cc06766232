use super::*;
use crate::Outcome;
use crate::testing::Runner;
use proto::Slot;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

/// A new thread for each script that moves.
#[derive(Default)]
struct Threads {
    moves: Arc<AtomicU32>,
    is_impatient: Cell<bool>,
}

struct Rest<'a>(&'a mut dyn FnMut());
// SAFETY: the thread that has made it waits meanwhile.
unsafe impl Send for Rest<'_> {}

impl OtherThread for Threads {
    fn ticks_max(&self) -> u64 {
        if self.is_impatient.get() { 20 } else { u64::MAX }
    }
    fn run(&self, _: Session, rest: &mut dyn FnMut()) {
        self.moves.fetch_add(1, SeqCst);
        let (rest, run) = (Rest(rest), |rest: Rest| (rest.0)());
        std::thread::scope(|threads| _ = threads.spawn(move || run(rest)));
    }
}

fn worker() -> (Runner, Rc<Threads>) {
    let (mut runner, threads) = (Runner::hot(), Rc::<Threads>::default());
    runner.local.reserves_keys = false;
    runner.may_move = true;
    runner.local.scripts.aside = Some(Rc::new(Aside::new(threads.clone()).unwrap()));
    (runner, threads)
}

/// Runs a script that increments `before` first and `after` last. Returns its reply, and whether it has moved.
fn run_between_writes(runner: &mut Runner, threads: &Threads, middle: &str) -> (String, bool) {
    runner.replayed();
    let script = format!(
        "redis.call('incr', 'before') local result = (function() {middle} end)() redis.call('incr', 'after') return result"
    );
    let reply = runner.eval(&script);
    assert_eq!(runner.replayed(), ["incr before; incr after"], "{middle}: {reply}");
    assert!(runner.engine.keyspace.token().take_soon().is_some());
    (reply, threads.moves.swap(0, SeqCst) > 0)
}

#[test]
fn a_short_script_stays_whatever_its_text() {
    let (mut runner, threads) = worker();
    for middle in [
        "local n = 0 while n < 3 do n = n + 1 end return n",
        "local function down(n) return n > 0 and 1 + down(n - 1) or 0 end return down(3)",
        "return redis.call('exists', 'a' .. 'key') + 3",
    ] {
        assert_eq!(run_between_writes(&mut runner, &threads, middle), (":3\r\n".into(), false), "{middle}");
    }
}

#[test]
fn a_script_moves_before_it_works_on_something_large_and_runs_once() {
    let (mut runner, threads) = worker();
    runner.may_move = false;
    runner.run(&format!("RPUSH list{}", " x".repeat(5000)));
    runner.may_move = true;
    for (middle, reply) in [
        ("return #redis.call('lrange', 'list', 0, -1)", ":5000\r\n"),
        ("local s = 'x' for i = 1, 20 do s = s .. s end return #s", ":1048576\r\n"),
        (
            "return select(2, coroutine.resume(coroutine.create(function() return #string.rep('x', 1e6) end)))",
            ":1000000\r\n",
        ),
        (
            "return select(2, pcall(function() local s = string.rep('x', 1e6) error(#s, 0) end))",
            ":1000000\r\n",
        ),
    ] {
        assert_eq!(run_between_writes(&mut runner, &threads, middle), (reply.into(), true), "{middle}");
    }
}

#[test]
fn a_script_moves_when_its_time_is_up() {
    static TICKS: AtomicU32 = AtomicU32::new(0);
    let (mut runner, threads) = worker();
    runner.ticks = || TICKS.fetch_add(1, SeqCst).into();
    threads.is_impatient.set(true);
    for (middle, has_moved) in [
        ("return 1", false),
        ("for i = 1, 100000 do end return 1", true),
        ("for i = 1, 30 do redis.call('get', 'k') end return 1", true),
    ] {
        assert_eq!(
            run_between_writes(&mut runner, &threads, middle),
            (":1\r\n".into(), has_moved),
            "{middle}"
        );
    }
}

#[test]
fn a_script_that_has_written_moves_to_wait_for_a_slot() {
    let (mut runner, threads) = worker();
    let (keyspace, moves) = (runner.engine.keyspace.clone(), threads.moves.clone());
    let (is_held, is_known) = std::sync::mpsc::channel();
    std::thread::scope(|others| {
        others.spawn(move || {
            let _held = keyspace.lock(Slot::of_key(b"other")).unwrap();
            is_held.send(()).unwrap();
            while moves.load(SeqCst) == 0 {
                std::thread::yield_now();
            }
            assert!(keyspace.try_lock(Slot::of_key(b"before")).is_none());
        });
        is_known.recv().unwrap();
        let middle = "return redis.call('exists', 'other')";
        assert_eq!(run_between_writes(&mut runner, &threads, middle), (":0\r\n".into(), true));
    });
}

#[test]
fn a_script_that_has_not_written_gives_way_without_moving() {
    let (mut runner, threads) = worker();
    let keyspace = runner.engine.keyspace.clone();
    let script: &[&[u8]] = &[b"EVAL", b"redis.call('incr', 'other')", b"0"];
    let held = keyspace.lock(Slot::of_key(b"other")).unwrap();
    assert!(matches!(runner.first_attempt(script), Outcome::Busy(_)));
    drop(held);
    let _token = keyspace.token().take_soon().unwrap();
    assert!(matches!(runner.first_attempt(script), Outcome::Elsewhere));
    assert_eq!((threads.moves.load(SeqCst), runner.replayed()), (0, vec![]));
}

#[test]
fn a_script_needs_the_token_only_from_its_first_write_or_its_move() {
    let (mut runner, threads) = worker();
    let keyspace = runner.engine.keyspace.clone();
    let text = b"if ARGV[1] == 'long' then string.rep('x', 1e6) end if ARGV[1] ~= 'read' then redis.call('incr', 'other') end";
    for (way, is_done, moves) in [("read", true, 0), ("write", false, 0), ("long", false, 1)] {
        let _token = keyspace.token().take_soon().unwrap();
        let outcome = runner.first_attempt(&[b"EVAL", text, b"0", way.as_bytes()]);
        assert_eq!(matches!(outcome, Outcome::Done), is_done, "{way}");
        assert_eq!((threads.moves.swap(0, SeqCst), runner.replayed()), (moves, vec![]), "{way}");
        assert!(keyspace.try_lock(Slot::of_key(b"other")).is_some());
    }
}
