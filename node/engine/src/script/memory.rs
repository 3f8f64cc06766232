//! The memory of an interpreter: its own limit, and while a script runs, the share of all queries.
//!
//! Lua's allocator knows one limit. So that limit follows the share's room, at the start of a script and at each look at the watch.
//!
//! Invariant: a script that has written is refused only what the process does not have. It would be left half done.

use super::limits::{BYTES_MAX, MEMORY_MAX};
use mlua::state::{GcIncParams, GcMode};
use mlua::{Lua, WeakLua};
use std::cell::{Cell, OnceCell};
use std::sync::Arc;
use storage::meter::Share;

/// An interpreter has so much without the share, beside its compiled scripts. Half of it may be the garbage of earlier scripts.
/// Choice: far more than ordinary scripts need.
const FREE_BYTES: usize = 8 << 20;

/// Lua 5.1 takes one step of collection for each allocation, however large that is, and does not collect when the allocator refuses.
/// With its default steps a loop over strings of 1 MB leaves hundreds of them behind. These steps are 100 times as long.
const STEP_PERCENT: i32 = 20_000;
/// A collection begins when memory has grown to this share of what the last one left. It is above Lua's 200, since collections end sooner.
const PAUSE_PERCENT: i32 = 250;

/// See the module's head.
#[derive(Default)]
pub(super) struct Memory {
    lua: OnceCell<WeakLua>,
    share: OnceCell<Arc<Share>>,
    /// What was left after the last full collection.
    kept: Cell<usize>,
    claimed: Cell<usize>,
    bound: Cell<Bound>,
    /// By how much the allocator's limit is below [`MEMORY_MAX`].
    lowered: Cell<usize>,
}

/// What limits the script that runs, beside [`MEMORY_MAX`].
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Bound {
    #[default]
    Nothing,
    Share,
    Process,
}

impl std::fmt::Debug for Memory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Memory({} claimed)", self.claimed.get())
    }
}

impl Memory {
    pub fn attach(&self, lua: &Lua) -> mlua::Result<()> {
        self.lua.get_or_init(|| lua.weak());
        lua.gc_set_mode(GcMode::Incremental(
            GcIncParams::default().pause(PAUSE_PERCENT).step_multiplier(STEP_PERCENT),
        ));
        lua.set_memory_limit(MEMORY_MAX).map(drop)
    }

    /// A script begins. `may_refuse`: false for one that a primary has run.
    #[inline]
    pub fn begin(&self, share: &Arc<Share>, may_refuse: bool) {
        self.bound.set(if may_refuse { Bound::Share } else { Bound::Nothing });
        if self.share.get_or_init(|| share.clone()).room() < MEMORY_MAX {
            self.follow_share();
        }
    }

    #[inline]
    pub fn begin_writing(&self) {
        if self.bound.get() == Bound::Share {
            self.bound.set(Bound::Process);
            // The process has at least the room of the share.
            if self.is_lowered() {
                self.follow_share();
            }
        }
    }

    /// Claims what the script has taken since the last look, and leaves it the room that the share has now.
    pub fn follow_share(&self) {
        let Some(share) = self.share.get() else { return };
        self.claim(self.used().saturating_sub(self.free()));
        let room = match self.bound.get() {
            Bound::Nothing => return,
            Bound::Share => share.room(),
            Bound::Process => share.room().max(share.hard_room()),
        };
        self.lower_to((self.free() + self.claimed.get()).saturating_add(room).min(MEMORY_MAX));
    }

    /// The allocator's limit is the share's doing.
    pub fn is_lowered(&self) -> bool {
        self.lowered.get() > 0
    }

    /// What the allocator still gives.
    pub fn room(&self) -> usize {
        (MEMORY_MAX - self.lowered.get()).saturating_sub(self.used())
    }

    /// The longest reply that a command of the script may have, beside its copy in the interpreter. 0: no limit.
    #[inline]
    pub fn reply_bytes_max(&self) -> usize {
        if self.is_lowered() { (MEMORY_MAX - self.lowered.get()) / 2 } else { 0 }
    }

    /// Whether there is room for a text that is being built beside the interpreter, and for its copy: in the interpreter, or in a reply.
    /// A long text takes the script off its worker.
    #[inline]
    pub fn has_room_for_text(&self, bytes: usize) -> bool {
        super::pause::before_building(bytes);
        bytes <= FREE_BYTES / 4 || bytes <= if self.is_lowered() { self.room() / 2 } else { BYTES_MAX }
    }

    /// Whether the share leaves room for a string that is built at once, and for its copy in the interpreter.
    pub fn has_room_for_string(&self, bytes: usize) -> bool {
        !self.is_lowered() || bytes <= FREE_BYTES / 4 || bytes <= self.room() / 2
    }

    /// Whether the process has room for so many bytes of writes and messages, which wait for the script's end. Their buffer doubles
    /// when it grows, and the replication stream takes a copy.
    #[inline]
    pub fn has_room_for_effects(&self, bytes: usize) -> bool {
        bytes <= FREE_BYTES / 4
            || self.bound.get() == Bound::Nothing
            || self.share.get().is_none_or(|share| bytes <= share.hard_room() / 3)
    }

    /// Counts a script that has failed for lack of room in the share.
    pub fn count_refusal(&self) {
        if let Some(share) = self.share.get() {
            share.refusals.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        }
    }

    /// A script has ended. Its garbage is collected if there is much. False: the interpreter is of no more use, since it keeps half of its
    /// memory and would fail its next scripts.
    #[inline]
    pub fn end(&self, lua: &Lua) -> bool {
        self.bound.set(Bound::Nothing);
        self.lower_to(MEMORY_MAX);
        let mut is_usable = true;
        if lua.used_memory() > (self.free() - FREE_BYTES / 2).min(MEMORY_MAX / 2) {
            is_usable = lua.gc_collect().is_ok() && lua.used_memory() < MEMORY_MAX / 2;
            self.kept.set(lua.used_memory());
        }
        self.claim(0);
        is_usable
    }

    /// What is kept, with the garbage that Lua allows beside it.
    fn free(&self) -> usize {
        self.kept.get() / 100 * PAUSE_PERCENT as usize + FREE_BYTES
    }

    fn used(&self) -> usize {
        self.lua.get().and_then(WeakLua::try_upgrade).map_or(0, |lua| lua.used_memory())
    }

    #[inline]
    fn claim(&self, bytes: usize) {
        if bytes != self.claimed.get()
            && let Some(share) = self.share.get()
        {
            share.replace_claim(self.claimed.replace(bytes), bytes);
        }
    }

    #[inline]
    fn lower_to(&self, limit: usize) {
        if self.lowered.replace(MEMORY_MAX - limit) != MEMORY_MAX - limit
            && let Some(lua) = self.lua.get().and_then(WeakLua::try_upgrade)
        {
            lua.set_memory_limit(limit).expect("it has had a limit before");
        }
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        self.claim(0);
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::Runner;

    const TAKES_40_MB: &str =
        "local t = {} for i = 1, 40 do t[i] = string.rep('x', 1000000 + i) end return #t";

    fn runner_with_share(bytes: usize) -> Runner {
        let runner = Runner::hot();
        runner.engine.keyspace.query_share().set_max(bytes);
        runner
    }

    #[test]
    fn a_script_is_refused_beyond_the_share_and_gives_it_back() {
        let mut runner = runner_with_share(16 << 20);
        assert!(runner.eval(TAKES_40_MB).starts_with("-OOM"), "{}", runner.eval(TAKES_40_MB));
        let share = runner.engine.keyspace.query_share().clone();
        assert_eq!((share.used(), runner.eval("return 1")), (0, ":1\r\n".into()));
        share.set_max(128 << 20);
        assert_eq!((runner.eval(TAKES_40_MB), share.used()), (":40\r\n".into(), 0));
        assert!(runner.engine.scripts.eval_vm_bytes() < 8 << 20);
    }

    #[test]
    fn long_strings_that_a_script_has_dropped_are_collected_in_time() {
        let mut runner = runner_with_share(32 << 20);
        runner.run("SETRANGE long 1000000 x");
        runner
            .run(&format!("RPUSH list{}", String::from_iter((0..50_000).map(|number| format!(" {number}")))));
        for _ in 0..3 {
            assert_eq!(runner.eval("return #redis.call('LRANGE', 'list', 0, -1)"), ":50000\r\n");
            let script =
                "local n = 0 for i = 1, 100 do n = n + #(redis.call('GET', 'long') .. i) end return n";
            assert_eq!(runner.eval(script), ":100000292\r\n");
        }
    }

    #[test]
    fn generated_scripts_keep_no_more_than_their_part_of_the_share() {
        let mut runner = runner_with_share(8 << 20);
        runner.engine.scripts.follow_share(runner.engine.keyspace.query_share());
        for script in 0..300 {
            let orders = String::from_iter((0..1000).map(|at| format!("'order:{script}:{at}',")));
            assert_eq!(runner.eval(&format!("return #{{{orders}}}")), ":1000\r\n");
            assert!(runner.engine.scripts.idle_bytes() < 4 << 20, "{script}");
        }
    }

    #[test]
    fn a_long_reply_to_a_script_is_refused_while_it_grows() {
        let mut runner = runner_with_share(4 << 20);
        let element = "x".repeat(1 << 20);
        (0..10).for_each(|_| _ = runner.run(&format!("RPUSH list {element}")));
        let script = "return redis.pcall('LRANGE', 'list', 0, -1).err";
        assert!(runner.eval(script).contains("maxmemory-queries"), "{}", runner.eval(script));
    }

    #[test]
    fn a_script_that_has_written_gets_no_more_than_the_process_has() {
        let mut runner = runner_with_share(4 << 20);
        runner.engine.keyspace.query_share().set_hard_ceiling(16 << 20);
        let writes =
            "local text = string.rep('x', 100000) for i = 1, 100 do redis.call('SET', 'again', text) end";
        for rest in [TAKES_40_MB, writes] {
            let reply = runner.eval(&format!("redis.call('SET', 'k', 'v') {rest}"));
            assert!(reply.starts_with("-OOM"), "{rest}: {reply}");
        }
        assert_eq!(runner.run("GET k"), "$1\r\nv\r\n");
    }

    #[test]
    fn a_script_that_has_written_is_not_left_half_done() {
        let mut runner = runner_with_share(16 << 20);
        assert_eq!(runner.eval(&format!("redis.call('SET', 'a', 1) {TAKES_40_MB}")), ":40\r\n");
    }

    #[test]
    fn a_string_that_a_table_has_many_times_counts_each_time_when_it_is_written_out() {
        for written in ["#cjson.encode(t)", "#cmsgpack.pack(t)", "t"] {
            let script = format!(
                "local s, t = string.rep('x', 1e5), {{}} for i = 1, 300 do t[i] = s end return {written}"
            );
            assert!(runner_with_share(16 << 20).eval(&script).starts_with("-OOM"), "{written}");
            assert!(runner_with_share(128 << 20).eval(&script).starts_with([':', '*']), "{written}");
        }
    }

    #[test]
    fn what_a_library_builds_beside_the_interpreter_counts() {
        let unpack =
            "return #cmsgpack.unpack(string.char(221, 0, 15, 66, 64) .. string.rep(string.char(1), 1000000))";
        assert!(runner_with_share(16 << 20).eval(unpack).starts_with("-OOM"));
        assert_eq!(runner_with_share(128 << 20).eval(unpack), ":1000000\r\n");
    }
}
