//! The points at which an interpreter leaves its stack, so that [`super::aside`] can resume it on another thread.
//!
//! Invariant: only the interpreter and the functions of its sandbox stand on that stack. They keep no thread-local variable across a pause.
#![allow(unsafe_code)]

use corosensei::Yielder;
use proto::resp::Reply;
use std::cell::Cell;
use std::ptr::NonNull;

/// Lua's own functions cannot pause while they work on a string or a table. One of this size may take them milliseconds.
const LARGE_BYTES: usize = 256 << 10;

/// Why the interpreter has left its stack.
#[derive(Clone, Copy)]
pub(super) enum Pause {
    /// The pointers hold until it is resumed.
    Command { what: i32, args: Option<NonNull<[&'static [u8]]>>, out: NonNull<Reply> },
    /// It has done some work.
    Look,
    /// It is about to make a large string or table.
    Large,
}

pub(super) type WayOut = NonNull<Yielder<(), Pause>>;

thread_local! {
    /// Set while an interpreter runs that has not moved yet. Lua's allocator has no other way to find it.
    static WAY_OUT: Cell<Option<WayOut>> = const { Cell::new(None) };
}

/// Lets the interpreter pause between its commands too.
///
/// # Safety
/// `resume` does nothing but resume the coroutine of `way_out`.
#[inline]
pub(super) unsafe fn allowed<R>(way_out: Option<WayOut>, resume: impl FnOnce() -> R) -> R {
    WAY_OUT.set(way_out);
    let result = resume();
    WAY_OUT.set(None);
    result
}

/// The interpreter has done some work.
#[inline]
pub(super) fn look() {
    pause(Pause::Look);
}

/// A function is about to build so many bytes beside the interpreter.
#[inline]
pub(super) fn before_building(bytes: usize) {
    if bytes >= LARGE_BYTES {
        pause(Pause::Large);
    }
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
