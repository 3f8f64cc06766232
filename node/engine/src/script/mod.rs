//! Lua: EVAL and its kin, and functions.
//!
//! A script runs in its caller's thread with a [`crate::Turn`] and a [`crate::Session`], under the locks of the keys
//! that it declares; what it needs beside them is in [`LocalScripts`], one for each thread that runs scripts, and in
//! [`Scripts`], one for the node.
//!
//! # Locks
//!
//! Declared keys are locked from the start. A key that was not declared is locked when it is met, and all stay locked to the end.
//! In cluster mode a script stays in the slots of its first keys. Nothing is ever undone, so a script that has written or published
//! must get all that it asks for. [`reach`] finds out before it runs what that may be, and [`exclusion`] takes what it needs:
//!
//! | the script | it runs | at a slot that another holds |
//! |---|---|---|
//! | uses declared keys only | beside all others | it has not begun |
//! | writes nothing | beside all others | it begins again, from then on under the exclusive global lock |
//! | may write, and use any key | with the token ([`storage::Token`]), from its first write on | it waits; before its first write it begins again |
//! | may write, and call any command | under the exclusive global lock | no other command runs |
//!
//! A worker never waits: its script continues on another thread ([`aside`]).
//! Where no thread can wait (on a replica, in a transaction, without side threads) the exclusive global lock stands in for the
//! token. Commands for the whole database that stand in a script's text between quotes take that lock from the start.
//!
//! # Why there is no deadlock
//!
//! A deadlock is a circle of threads of which each holds something and waits for the next without a limit. Only the holder of the
//! token waits so for a slot while it holds others, and there is one token. The circle would have to lead from that slot back to it.
//!
//! - A command or another script that holds the slot gives up at a held slot or token, and unlocks all. A reservation waits only for
//!   commands in its own slots, which no script can lock. Work in the background holds one slot at a time.
//! - Who waits for the token has not written, and gives up within a millisecond. So does who waits for the exclusive global lock.
//! - No worker waits here, so SCRIPT KILL is heard, and ends a script that holds the slot for ever.
//! - MIGRATE keeps slots paused while it locks others. It does not run together with a script that may write and use any key.
//! - A replica's stream holds slots until earlier commands have theirs. No script has the token on a replica.
//!
//! Invariant: a script that answers has run once, under one set of locks that only grew.
//! Invariant: a script that has written is refused no lock.

mod api;
#[doc(hidden)]
pub mod aside;
mod bit;
pub mod cache;
mod calls;
mod cjson;
mod cmsgpack;
pub mod control;
mod convert;
pub mod debug;
mod direct;
mod exclusion;
mod format;
mod interpreter;
mod json_settings;
mod known;
pub mod library;
pub mod limits;
mod memory;
mod native;
mod os;
mod pack;
mod pattern;
mod pause;
pub(crate) mod prepared;
pub(crate) mod reach;
pub mod run;
mod sandbox;
mod search;
#[cfg(test)]
mod tests;

pub use api::{LogLine, REDIS_VERSION};
use cache::Cache;
use control::Control;
use interpreter::{Interpreter, Kind};
use library::Libraries;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use storage::meter::Share;

/// An interpreter that is in use is dropped only if it keeps more than this. Choice: the compiled scripts of a large job queue take less.
const KEPT_BYTES: usize = 1 << 20;

/// What all workers share of scripts.
#[derive(Default, Debug)]
pub struct Scripts {
    pub cache: Cache,
    pub libraries: Libraries,
    pub control: Control,
    /// Scripts may call commands of administration that they are denied otherwise: for tests.
    pub denies_nothing: AtomicBool,
    /// Watched keys that no client watches any more, in slots that were held when they were to be forgotten.
    pub(crate) left: std::sync::Mutex<Vec<crate::keys::watched::WatchedKey>>,
    /// Bytes in the interpreters of all threads, for scripts and for functions.
    vm_bytes: [AtomicI64; 2],
    /// The interpreters for scripts may keep so much together. 0: no limit.
    vm_bytes_max: AtomicUsize,
    /// Of scripts and of functions.
    json: [json_settings::NodeSettings; 2],
    clock: os::Clock,
}

impl Scripts {
    /// With a clock for `os.clock`.
    pub fn with_clock(uptime: impl Fn() -> std::time::Duration + Send + Sync + 'static) -> Scripts {
        Scripts { clock: os::Clock(std::sync::Arc::new(uptime)), ..Scripts::default() }
    }
    /// Bytes in the interpreters for scripts.
    pub fn eval_vm_bytes(&self) -> u64 {
        self.vm_bytes[0].load(Ordering::Relaxed).max(0) as u64
    }
    /// Bytes in the interpreters for functions.
    pub fn function_vm_bytes(&self) -> u64 {
        self.vm_bytes[1].load(Ordering::Relaxed).max(0) as u64
    }
    /// What stays between scripts and does not count for `maxmemory`: interpreters, and the texts that EVAL brought.
    #[doc(hidden)]
    pub fn idle_bytes(&self) -> usize {
        (self.eval_vm_bytes() + self.function_vm_bytes()) as usize + self.cache.evaluated_bytes()
    }
    /// Gives the interpreters for scripts a quarter of the share, and the texts an eighth.
    #[doc(hidden)]
    pub fn follow_share(&self, share: &Share) {
        self.vm_bytes_max.store(share.max() / 4, Ordering::Relaxed);
        self.cache.limit_evaluated(share.max() / 8);
    }
    fn keeps_too_much(&self) -> bool {
        let max = self.vm_bytes_max.load(Ordering::Relaxed);
        max > 0 && self.eval_vm_bytes() > max as u64
    }
}

/// What a thread that runs scripts keeps between them.
pub struct LocalScripts {
    /// Seeds of the interpreters' random numbers.
    rng: crate::Rng,
    eval: Slot,
    function: Slot,
    prepared: Option<prepared::Prepared>,
    known: known::KnownScripts,
    /// Where [`Control`] lists this thread's scripts.
    lane: Option<usize>,
    /// The user of the last script. The next one mostly has the same, whose count of references then stays as it is.
    user: Option<std::sync::Arc<crate::acl::User>>,
    /// The buffers of the last function's [`control::Running::command`].
    spare_command: Vec<Vec<u8>>,
    /// What the last script did.
    pub last: LastRun,
    /// Debugs the scripts of this thread, which runs no others.
    pub debugger: Option<Rc<debug::Debugger>>,
    /// Takes the scripts off this thread that must wait, or have become long.
    #[doc(hidden)]
    pub aside: Option<Rc<aside::Aside>>,
}

/// What may be said of a run of a script.
#[derive(Clone, Copy, Default, Debug)]
pub struct LastRun {
    /// It changed something, or sent a message.
    pub has_acted: bool,
    /// Its text has a loop.
    pub may_loop: bool,
    /// It read values from the disk while others waited for their slots.
    pub has_waited: bool,
}

#[derive(Default)]
struct Slot {
    vm: Option<Box<Interpreter>>,
    /// Flushes or changes that the interpreter has seen.
    seen: u64,
    /// Bytes as they were added up last: the most that it has had, until it has less than a quarter of that.
    bytes: i64,
    /// It has run a script since [`LocalScripts::tidy`].
    is_used: bool,
}

impl Slot {
    fn drop_interpreter(&mut self, total: &AtomicI64) {
        self.vm = None;
        total.fetch_sub(std::mem::take(&mut self.bytes), Ordering::Relaxed);
    }
}

impl LocalScripts {
    pub fn new(seed: u64) -> LocalScripts {
        LocalScripts {
            rng: crate::Rng::new(seed),
            eval: Slot::default(),
            function: Slot::default(),
            prepared: None,
            known: Default::default(),
            lane: None,
            user: None,
            spare_command: Vec::new(),
            last: LastRun::default(),
            debugger: None,
            aside: None,
        }
    }

    /// Drops the interpreters, so that they count no more.
    #[doc(hidden)]
    pub fn end(&mut self, shared: &Scripts) {
        for (slot, total) in [&mut self.eval, &mut self.function].into_iter().zip(&shared.vm_bytes) {
            slot.drop_interpreter(total);
        }
    }

    /// Drops the interpreter for scripts after SCRIPT FLUSH, or if it is idle and its memory is needed.
    #[doc(hidden)]
    pub fn tidy(&mut self, shared: &Scripts) {
        let is_idle = !std::mem::take(&mut self.eval.is_used);
        let flushes = shared.cache.flushes();
        if std::mem::replace(&mut self.eval.seen, flushes) != flushes || is_idle && shared.keeps_too_much() {
            self.eval.drop_interpreter(&shared.vm_bytes[0]);
            self.known = Default::default();
        }
    }

    fn slot(&mut self, kind: Kind) -> &mut Slot {
        match kind {
            Kind::Eval => &mut self.eval,
            Kind::Function => &mut self.function,
        }
    }

    /// The interpreter, made or brought up to date.
    fn vm(&mut self, kind: Kind, shared: &Scripts) -> &mut Interpreter {
        let now = match kind {
            Kind::Eval => shared.cache.flushes(),
            Kind::Function => shared.libraries.changes(),
        };
        let seed = self.rng.next_u64();
        let debugger = self.debugger.clone();
        let slot = self.slot(kind);
        if slot.seen != now {
            match kind {
                Kind::Eval => slot.vm = None,
                Kind::Function => {
                    let set = shared.libraries.set();
                    slot.vm.iter_mut().for_each(|vm| vm.keep_libraries(|l| set.has(l)));
                }
            }
            slot.seen = now;
        }
        slot.vm.get_or_insert_with(|| {
            let vm = Box::new(Interpreter::new(kind));
            vm.state().seed(seed as i64);
            debugger.into_iter().for_each(|debugger| vm.debug(debugger));
            vm
        })
    }

    /// The interpreter as [`LocalScripts::vm`] gave it last, with what it had compiled then.
    fn last_vm(&mut self, kind: Kind) -> &Interpreter {
        self.slot(kind).vm.as_ref().expect("it was asked for before")
    }

    /// Takes the interpreter out while a script runs; [`LocalScripts::put_back`] returns it.
    fn take(&mut self, kind: Kind) -> Box<Interpreter> {
        self.slot(kind).vm.take().expect("it was asked for before")
    }

    fn put_back(&mut self, kind: Kind, vm: Box<Interpreter>, shared: &Scripts) {
        if self.debugger.is_some() {
            return;
        }
        let slot = self.slot(kind);
        let bytes = vm.used_bytes() as i64;
        let total = &shared.vm_bytes[usize::from(kind == Kind::Function)];
        // Garbage comes and goes with each script, and all threads add to this count.
        if bytes > slot.bytes || bytes < slot.bytes / 4 {
            total.fetch_add(bytes - slot.bytes, Ordering::Relaxed);
            slot.bytes = bytes;
            if kind == Kind::Eval && bytes as usize > 2 * KEPT_BYTES && shared.keeps_too_much() {
                if vm.lua().gc_collect().is_err() || vm.used_bytes() > KEPT_BYTES {
                    return slot.drop_interpreter(total);
                }
                slot.bytes = vm.used_bytes() as i64;
                total.fetch_add(slot.bytes - bytes, Ordering::Relaxed);
            }
        }
        (slot.vm, slot.is_used) = (Some(vm), true);
    }
}
