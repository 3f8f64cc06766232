//! Lets a script that has begun on a worker go on on another thread, when it must wait or has become long.
//!
//! Lua runs on a stack of its own, and leaves it for each command. So it can be resumed on any thread. Commands run on the stack of whichever
//! thread resumes it.
//!
//! Invariant: only the interpreter and the functions of its sandbox stand on that stack. They keep no thread-local variable across a pause.
#![allow(unsafe_code)]

use super::interpreter::Finish;
use super::native::{Serve, Served};
use crate::Args;
use corosensei::stack::DefaultStack;
use corosensei::{CoroutineResult, ScopedCoroutine, ScopedCoroutineRef, Yielder};
use proto::resp::Reply;
use std::cell::{Cell, RefCell};
use std::io;
use std::ptr::NonNull;

/// As much as a thread has. Only what is used takes memory.
pub const STACK_BYTES: usize = 8 << 20;
/// Lua's own functions cannot pause while they work on a string or a table. One of this size may take them milliseconds.
const LARGE_BYTES: usize = 256 << 10;

/// The other thread.
pub trait OtherThread {
    /// How long a script may run before it goes there, in [`crate::ExecContext::ticks`].
    fn ticks_max(&self) -> u64;
    /// Calls `rest` there, once, and returns afterwards. Nothing else may use the script's context meanwhile.
    fn run(&self, rest: &mut dyn FnMut());
}

/// What a thread needs whose scripts can stand aside.
pub struct Aside {
    stack: RefCell<DefaultStack>,
    thread: std::rc::Rc<dyn OtherThread>,
}

/// Carries out a script's commands.
pub(super) trait Commands {
    /// See [`Serve`]. `None`: nothing was done, and the command is to run on the other thread.
    fn serve(&mut self, what: i32, args: Option<Args>, out: &mut Reply) -> Option<Served>;
    /// From now on they may wait, and take long.
    fn move_aside(&mut self);
    /// When the last one ended.
    fn ticked(&self) -> u64;
}

/// Why the interpreter has left its stack.
#[derive(Clone, Copy)]
enum Pause {
    /// The pointers hold until it is resumed.
    Command { what: i32, args: Option<NonNull<[&'static [u8]]>>, out: NonNull<Reply> },
    /// It has done some work.
    Look,
    /// It is about to make a large string or table.
    Large,
}

type Lua<'a, 's> = ScopedCoroutineRef<'a, Served, Pause, Finish, &'s mut DefaultStack>;
type WayOut = NonNull<Yielder<Served, Pause>>;

thread_local! {
    /// Set while an interpreter runs that has not moved yet. Lua's allocator has no other way to find it.
    static WAY_OUT: Cell<Option<WayOut>> = const { Cell::new(None) };
}

impl Aside {
    /// `Err`: the system refuses the stack.
    pub fn new(thread: std::rc::Rc<dyn OtherThread>) -> io::Result<Aside> {
        Ok(Aside { stack: RefCell::new(DefaultStack::new(STACK_BYTES)?), thread })
    }

    /// Runs `lua`, whose commands go to `commands`. `end` is called on the thread that has run the last of it.
    pub(super) fn run<C: Commands, R>(
        &self,
        ticks: fn() -> u64,
        lua: impl FnOnce(&mut Serve<'_>) -> Finish,
        mut commands: C,
        end: impl FnOnce(C, Finish) -> R,
    ) -> R {
        let (stack, way_out) = (&mut *self.stack.borrow_mut(), Cell::new(None));
        let coroutine = ScopedCoroutine::with_stack(stack, |yielder: &Yielder<Served, Pause>, _| {
            way_out.set(Some(NonNull::from(yielder)));
            yielder.suspend(Pause::Look);
            lua(&mut |what, args, out| {
                let args =
                    args.map(|args| NonNull::slice_from_raw_parts(NonNull::from(args).cast(), args.len()));
                yielder.suspend(Pause::Command { what, args, out: out.into() })
            })
        });
        coroutine.scope(|mut lua| {
            let (begun, ticks_max) = (ticks(), self.thread.ticks_max());
            lua.resume(Served::Counted);
            let mut served = Served::Counted;
            let pause = loop {
                WAY_OUT.set(way_out.get());
                let step = lua.resume(served);
                WAY_OUT.set(None);
                let pause = match step {
                    CoroutineResult::Return(finish) => return end(commands, finish),
                    CoroutineResult::Yield(pause) => pause,
                };
                let now = match pause {
                    Pause::Command { .. } => commands.ticked(),
                    Pause::Look => ticks(),
                    Pause::Large => break pause,
                };
                if now.saturating_sub(begun) > ticks_max {
                    break pause;
                }
                let Some(answer) = answer(pause, &mut commands) else { break pause };
                served = answer;
            };
            let (mut rest, mut result) = (Some((lua, commands, end)), None);
            self.thread.run(&mut || {
                let (lua, mut commands, end) = rest.take().expect("it is called once");
                let finish = run_to_end(lua, pause, &mut commands);
                result = Some(end(commands, finish));
            });
            result.expect("it was called")
        })
    }
}

fn run_to_end(mut lua: Lua<'_, '_>, mut pause: Pause, commands: &mut impl Commands) -> Finish {
    commands.move_aside();
    loop {
        match lua.resume(answer(pause, commands).expect("here each command runs")) {
            CoroutineResult::Return(finish) => return finish,
            CoroutineResult::Yield(next) => pause = next,
        }
    }
}

/// What the interpreter is resumed with.
#[inline]
fn answer(pause: Pause, commands: &mut impl Commands) -> Option<Served> {
    let Pause::Command { what, args, mut out } = pause else { return Some(Served::Counted) };
    // SAFETY: the call that has made the pointers waits for this answer, and the references end before it.
    unsafe { commands.serve(what, args.map(|args| args.as_ref()), out.as_mut()) }
}

/// The interpreter has done some work. It may come back on another thread.
#[inline]
pub(super) fn look() {
    pause(Pause::Look);
}

/// Lua calls this before it allocates 16 KiB or more: see `build.rs`.
// SAFETY: nothing else has this name.
#[unsafe(no_mangle)]
extern "C" fn shoal_lua_will_allocate(bytes: usize) {
    pause(if bytes < LARGE_BYTES { Pause::Look } else { Pause::Large });
}

/// Not inlined, so that no caller keeps the variable's address for use on the next thread.
#[inline(never)]
fn pause(why: Pause) {
    if let Some(way_out) = WAY_OUT.get() {
        // SAFETY: the variable is set only while that coroutine runs on this thread.
        unsafe { way_out.as_ref() }.suspend(why);
    }
}

#[cfg(test)]
mod tests;
