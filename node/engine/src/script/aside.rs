//! Lets a script that has begun on a worker continue on another thread, when it must wait or has become long.
//!
//! Lua runs on a stack of its own, and leaves it for each command. So it can be resumed on any thread. Commands run on the stack of whichever
//! thread resumes it. [`super::pause`] says where else it leaves that stack.
#![allow(unsafe_code)]

use super::interpreter::Finish;
use super::native::{Serve, Served};
use super::pause::{self, Pause};
use crate::{Args, Session};
use corosensei::stack::DefaultStack;
use corosensei::{CoroutineResult, ScopedCoroutine, ScopedCoroutineRef, Yielder};
use proto::resp::Reply;
use std::cell::{Cell, RefCell};
use std::io;
use std::ptr::NonNull;

/// As much as a thread has. Only what is used takes memory.
pub const STACK_BYTES: usize = 8 << 20;

/// The other thread.
pub trait OtherThread {
    /// How long a script may run before it goes there, in [`crate::ExecContext::ticks`].
    fn ticks_max(&self) -> u64;
    /// Calls `rest` there, once, and returns afterwards. Nothing else may use the script's context meanwhile. `copy`: of the client's
    /// session, which goes along.
    fn run(&self, copy: Session, rest: &mut dyn FnMut());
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
    /// The last that is done on the worker. Returns a copy of the client's session.
    fn leave_worker(&mut self) -> Session;
    /// From now on they may wait, and take long.
    fn move_aside(&mut self);
    /// When the last one ended.
    fn ticked(&self) -> u64;
}

type Lua<'a, 's> = ScopedCoroutineRef<'a, (), Pause, Finish, &'s mut DefaultStack>;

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
        let (way_out, served) = (Cell::new(None), Cell::new(Served::Counted));
        let stack = &mut *self.stack.borrow_mut();
        let coroutine = ScopedCoroutine::with_stack(stack, |yielder: &Yielder<(), Pause>, ()| {
            way_out.set(Some(NonNull::from(yielder)));
            yielder.suspend(Pause::Look);
            lua(&mut |what, args, out| {
                let args =
                    args.map(|args| NonNull::slice_from_raw_parts(NonNull::from(args).cast(), args.len()));
                yielder.suspend(Pause::Command { what, args, out: out.into() });
                served.get()
            })
        });
        coroutine.scope(|mut lua| {
            let (begun, ticks_max) = (ticks(), self.thread.ticks_max());
            // It tells its way out, before Lua begins.
            lua.resume(());
            let pause = loop {
                // SAFETY: the way out is this coroutine's.
                let pause = match unsafe { pause::allowed(way_out.get(), || lua.resume(())) } {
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
                served.set(answer);
            };
            let copy = commands.leave_worker();
            let (mut rest, mut result) = (Some((lua, commands, end)), None);
            self.thread.run(copy, &mut || {
                let (lua, mut commands, end) = rest.take().expect("it is called once");
                let finish = run_to_end(lua, pause, &mut commands, &served);
                result = Some(end(commands, finish));
            });
            result.expect("it was called")
        })
    }
}

fn run_to_end(
    mut lua: Lua<'_, '_>,
    mut pause: Pause,
    commands: &mut impl Commands,
    served: &Cell<Served>,
) -> Finish {
    commands.move_aside();
    loop {
        served.set(answer(pause, commands).expect("here each command runs"));
        match lua.resume(()) {
            CoroutineResult::Return(finish) => return finish,
            CoroutineResult::Yield(next) => pause = next,
        }
    }
}

/// Carries out the command for which the interpreter has paused, if any.
#[inline]
fn answer(pause: Pause, commands: &mut impl Commands) -> Option<Served> {
    let Pause::Command { what, args, mut out } = pause else { return Some(Served::Counted) };
    // SAFETY: the call that has made the pointers waits for this answer, and the references end before it.
    unsafe { commands.serve(what, args.map(|args| args.as_ref()), out.as_mut()) }
}

#[cfg(test)]
mod tests;
