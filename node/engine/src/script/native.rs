//! C functions of the sandbox, written against Lua's C interface.
//!
//! Why not closures: an error of a closure reaches a script as an opaque value, while scripts of Redis see tables with
//! `err`; a closure cannot say at which line of the script it failed; and `pcall` must let go what may not be caught.
//! Everything that computes lives in safe code; what is here moves values about on Lua's stack.
//!
//! Rules for each function here, since Lua leaves them by `longjmp`: no local with a destructor is alive when Lua is
//! called, and at most [`ffi::LUA_MINSTACK`] slots are used beyond the arguments.
#![allow(unsafe_code)]

use super::control::Watch;
use super::convert::{self, TooLong, Writer};
use super::limits::MEMORY_MAX;
use crate::Args;
use mlua::ffi::{self, lua_State, lua_upvalueindex};
use mlua::{Function, Lua, Result, Table, Value};
use proto::resp::Reply;
use std::cell::{Cell, RefCell};
use std::ffi::{c_int, c_void};
use std::ptr::NonNull;

/// What a script asks for: a command, whether one may be called, or a line in the log.
pub const CALL: i32 = 1;
pub const CHECK: i32 = 2;
/// Its arguments are one byte with the level, and the text.
pub const LOG: i32 = 3;

/// Instructions between two looks at whether the script was killed. Redis has 100 000; but functions in C that take long are
/// one instruction each, and so many of them would be an hour.
pub(super) const HOOK_COUNT: c_int = 1000;
/// Places that `table.insert` moves at most: more than a table has room for.
const MOVED_MAX: i64 = 1 << 24;
/// Bytes that Lua's own `string.rep` makes: some tens of microseconds.
const REPEATED_BYTES_MAX: usize = 1 << 16;

/// A function that asks `server` for `what`, and answers with one value. `raises`: an error is raised, not returned. `outside`: what it
/// says while no script runs. The server must live as long as the interpreter.
pub fn call(lua: &Lua, server: &Server, what: i32, raises: bool, outside: &str) -> Result<Function> {
    let server = mlua::LightUserData(std::ptr::from_ref(server).cast_mut().cast());
    closure_of(lua, call_c, (server, what, raises, outside))
}
/// `pcall`. The watch must live as long as the interpreter.
pub fn pcall(lua: &Lua, watch: &Watch) -> Result<Function> {
    closure_of(lua, pcall_c, (pointer(watch),))
}
/// `xpcall`, likewise.
pub fn xpcall(lua: &Lua, watch: &Watch) -> Result<Function> {
    closure_of(lua, xpcall_c, (pointer(watch),))
}
/// `coroutine.resume`, likewise.
pub fn resume(lua: &Lua, watch: &Watch, original: Function) -> Result<Function> {
    closure_of(lua, resume_c, (pointer(watch), original))
}
/// A function that reads a table: where it gets a protected one, it reads what stands behind it.
pub fn reads(lua: &Lua, protected: &Table, original: Function) -> Result<Function> {
    closure_of(lua, reads_c, (protected, original))
}
/// A function that changes a table: it fails on protected ones.
pub fn writes(lua: &Lua, protected: &Table, original: Function) -> Result<Function> {
    closure_of(lua, writes_c, (protected, original))
}
/// `table.insert`: as [`writes`], and with a bound on what is moved: Lua 5.1 moves up what stands at places below 1, be it
/// there or not.
pub fn insert(lua: &Lua, protected: &Table, original: Function) -> Result<Function> {
    closure_of(lua, insert_c, (protected, original))
}
/// `pairs`.
pub fn pairs(lua: &Lua, protected: &Table, next: Function, guarded_next: Function) -> Result<Function> {
    closure_of(lua, pairs_c, (protected, next, guarded_next))
}
/// `collectgarbage` without what would change how the interpreter collects.
pub fn collect(lua: &Lua, original: Function) -> Result<Function> {
    closure_of(lua, collect_c, (original,))
}
/// `string.rep`. `long`: does the same for results that would take long.
pub fn repeat(lua: &Lua, original: Function, long: Function) -> Result<Function> {
    closure_of(lua, repeat_c, (original, long))
}
/// `unpack` that refuses ranges which Lua 5.1 cannot count: their length overflows there, and its check with it.
pub fn unpack(lua: &Lua, original: Function) -> Result<Function> {
    closure_of(lua, unpack_c, (original,))
}
/// `loadstring` without compiled chunks.
pub fn text_only(lua: &Lua, original: Function) -> Result<Function> {
    closure_of(lua, text_only_c, (original,))
}
/// A function whose first argument must be a function.
pub fn on_function(lua: &Lua, original: Function) -> Result<Function> {
    closure_of(lua, on_function_c, (original,))
}
/// Adds source and line to an error, as Redis's handler does, and makes a table of it if it is none.
pub fn handler(lua: &Lua, tostring: Function) -> Result<Function> {
    closure_of(lua, handler_c, (tostring,))
}
/// Runs a function of its arguments: `(true, result)` or `(false, error)`.
pub fn runner(lua: &Lua) -> Result<Function> {
    closure_of(lua, runner_c, ())
}
/// Runs a [`Start`], and gives the error if the function fails. The watch must live as long as the interpreter. `handler`: sees an error
/// where it is raised. `globals`: where keys and arguments are found; without them they are the function's arguments.
pub fn starter(lua: &Lua, watch: &Watch, handler: &Function, globals: Option<&Table>) -> Result<Function> {
    closure_of(lua, starter_c, (pointer(watch), handler, globals, "KEYS", "ARGV"))
}

/// A run of a script, from its arguments to its reply. All of it is one call into Lua, since each costs a fifth of a short script.
pub struct Start<'a> {
    /// The function's place in the registry.
    pub function: c_int,
    pub keys: &'a [&'a [u8]],
    pub argv: &'a [&'a [u8]],
    /// The script has asked for RESP3.
    pub is_resp3: &'a Cell<bool>,
    pub writer: Writer<'a>,
    /// What came of writing the result. `None`: the function has failed, or was ended.
    pub written: Option<std::result::Result<(), TooLong>>,
}

impl Start<'_> {
    /// For a function made by [`starter`], which must be called while nothing else uses this.
    pub fn pointer(&mut self) -> mlua::LightUserData {
        mlua::LightUserData(std::ptr::from_mut(self).cast())
    }
}

/// What has become of that which a script has asked for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Served {
    /// The reply is written. If it is an error, the statistics have it.
    Counted,
    /// The same, and they have not.
    Uncounted,
    /// The script ends, whatever catches errors.
    Ended,
}

/// Gets what is asked for, the arguments unless one of them is neither a string nor a number, and an empty reply.
pub type Serve<'a> = dyn FnMut(i32, Option<Args>, &mut Reply) -> Served + 'a;

/// Who carries out what the script asks for that runs. The function in Lua that asks is made once.
#[derive(Default)]
pub struct Server {
    serve: Cell<Option<NonNull<Serve<'static>>>>,
    /// The last reply.
    out: RefCell<Reply>,
    /// Bytes of the longest reply to this script.
    longest: Cell<usize>,
}

impl Server {
    /// Lets `serve` carry it out while `run` runs.
    pub fn during<R>(&self, serve: &mut Serve<'_>, run: impl FnOnce() -> R) -> R {
        struct End<'a>(&'a Server);
        impl Drop for End<'_> {
            fn drop(&mut self) {
                /// Room that is kept for the next script.
                const KEPT_BYTES: usize = 64 * 1024;
                self.0.serve.set(None);
                if self.0.longest.take() > KEPT_BYTES {
                    self.0.out.take();
                }
            }
        }
        // SAFETY: only the lifetime changes, and `End` takes the pointer away before `serve` is the caller's again.
        let serve =
            unsafe { std::mem::transmute::<NonNull<Serve<'_>>, NonNull<Serve<'static>>>(serve.into()) };
        self.serve.set(Some(serve));
        let _end = End(self);
        run()
    }

    /// Serves the script that runs. `None`: none does.
    pub fn serve(&self, what: i32, args: Option<Args>) -> Option<Served> {
        // Taken out meanwhile: there is one reference at a time.
        let (serve, out) = (self.serve.take()?, &mut *self.out.borrow_mut());
        out.clear();
        // SAFETY: `during` has not returned, and nobody else has it.
        let served = unsafe { (*serve.as_ptr())(what, args, out) };
        self.serve.set(Some(serve));
        self.longest.update(|longest| longest.max(out.capacity()));
        Some(served)
    }
}

/// Makes the interpreter look at its watch from time to time. The watch must live as long as the interpreter.
pub fn set_hook(lua: &Lua, watch: &Watch) -> Result<()> {
    let address = pointer(watch);
    // SAFETY: the closure keeps to the stack that `exec_raw` gives it; the argument stands at its top.
    unsafe {
        lua.exec_raw::<()>(address, |l| {
            ffi::lua_pushlightuserdata(l, watch_key());
            ffi::lua_insert(l, -2);
            ffi::lua_rawset(l, ffi::LUA_REGISTRYINDEX);
            // Coroutines inherit it.
            ffi::lua_sethook(l, Some(hook_c), ffi::LUA_MASKCOUNT, HOOK_COUNT);
        })
    }
}

pub(super) fn pointer(watch: &Watch) -> Value {
    Value::LightUserData(mlua::LightUserData(std::ptr::from_ref(watch).cast_mut().cast()))
}

/// A key of the registry that no other code can have.
fn watch_key() -> *mut c_void {
    static KEY: u8 = 0;
    std::ptr::from_ref(&KEY).cast_mut().cast()
}

/// A C function with these values bound to it.
pub(super) fn closure_of(
    lua: &Lua,
    f: ffi::lua_CFunction,
    values: impl mlua::IntoLuaMulti,
) -> Result<Function> {
    // SAFETY: the closure takes everything that stands on the stack it is given, which are the values, and leaves one
    // function. Each function takes as many as its maker gives.
    unsafe {
        lua.exec_raw(values, |l| {
            let count = ffi::lua_gettop(l);
            ffi::lua_pushcclosure(l, f, count);
        })
    }
}

unsafe extern "C-unwind" fn call_c(l: *mut lua_State) -> c_int {
    // SAFETY: bound are the server, a number, a boolean and a string. Nothing writes the reply while it is pushed: scripts have no
    // finalizers that could call a command.
    unsafe {
        let server = &*ffi::lua_touserdata(l, lua_upvalueindex(1)).cast::<Server>();
        let what = ffi::lua_tonumber(l, lua_upvalueindex(2)) as i32;
        let served = convert::with_arguments(l, |args| server.serve(what, args));
        // The arguments may have used up the stack.
        ffi::lua_settop(l, 0);
        match served {
            None => {
                ffi::lua_createtable(l, 0, 1);
                ffi::lua_pushvalue(l, lua_upvalueindex(4));
                ffi::lua_setfield(l, -2, c"err".as_ptr());
            }
            Some(Served::Ended) => ffi::lua_pushliteral(l, c"the script has ended"),
            Some(served) => {
                let reply = (*server.out.as_ptr()).as_bytes();
                convert::push_reply(l, reply, served == Served::Counted);
                if reply.first() != Some(&b'-') || ffi::lua_toboolean(l, lua_upvalueindex(3)) == 0 {
                    return 1;
                }
            }
        }
        ffi::lua_error(l)
    }
}

/// The watch that is bound as the first value.
///
/// # Safety
/// Only in functions whose first bound value is made by [`pointer`].
pub(super) unsafe fn watch_of<'a>(l: *mut lua_State) -> &'a Watch {
    // SAFETY: the watch lives as long as the interpreter, which is running.
    unsafe { &*ffi::lua_touserdata(l, lua_upvalueindex(1)).cast::<Watch>() }
}

/// Whether the error on top may not be caught: the script is to end, or a closure failed in itself.
///
/// # Safety
/// As [`watch_of`]; something stands on the stack.
unsafe fn is_final(l: *mut lua_State) -> bool {
    // SAFETY: as the caller's.
    unsafe { watch_of(l).has_ended() || ffi::lua_type(l, -1) == ffi::LUA_TUSERDATA }
}

unsafe extern "C-unwind" fn pcall_c(l: *mut lua_State) -> c_int {
    // SAFETY: see the module's head.
    unsafe {
        let count = ffi::lua_gettop(l);
        if count == 0 {
            ffi::lua_pushboolean(l, 0);
            return 1;
        }
        ffi::lua_pushboolean(l, 1);
        ffi::lua_insert(l, 1);
        if ffi::lua_pcall(l, count - 1, ffi::LUA_MULTRET, 0) != 0 {
            if is_final(l) {
                ffi::lua_error(l);
            }
            ffi::lua_remove(l, 1);
            // Scripts from before Redis 7 expect a text where now a table is raised.
            if ffi::lua_istable(l, -1) != 0 {
                ffi::lua_pushliteral(l, c"err");
                ffi::lua_rawget(l, -2);
                if ffi::lua_isstring(l, -1) != 0 {
                    ffi::lua_replace(l, -2);
                } else {
                    ffi::lua_pop(l, 1);
                }
            }
            ffi::lua_pushboolean(l, 0);
            ffi::lua_insert(l, 1);
        }
        ffi::lua_gettop(l)
    }
}

unsafe extern "C-unwind" fn xpcall_c(l: *mut lua_State) -> c_int {
    // SAFETY: see the module's head.
    unsafe {
        ffi::luaL_checkany(l, 2);
        ffi::lua_settop(l, 2);
        ffi::lua_pushvalue(l, lua_upvalueindex(1));
        ffi::lua_insert(l, 2);
        ffi::lua_pushcclosure(l, guarded_handler_c, 2);
        ffi::lua_insert(l, 1);
        let status = ffi::lua_pcall(l, 0, ffi::LUA_MULTRET, 1);
        if status != 0 && is_final(l) {
            ffi::lua_error(l);
        }
        ffi::lua_pushboolean(l, (status == 0).into());
        ffi::lua_replace(l, 1);
        ffi::lua_gettop(l)
    }
}

/// A script's error handler. The error that ends a script is raised where hooks are off: a handler that is not to end would
/// not end there.
unsafe extern "C-unwind" fn guarded_handler_c(l: *mut lua_State) -> c_int {
    // SAFETY: bound are the watch and the script's handler.
    unsafe {
        ffi::lua_settop(l, 1);
        if is_final(l) {
            return 1;
        }
        // Not in this function's place: it may have values of its own.
        ffi::lua_pushvalue(l, lua_upvalueindex(2));
        ffi::lua_insert(l, 1);
        ffi::lua_call(l, 1, ffi::LUA_MULTRET);
        ffi::lua_gettop(l)
    }
}

unsafe extern "C-unwind" fn resume_c(l: *mut lua_State) -> c_int {
    // SAFETY: the second bound value is a function.
    unsafe {
        let results = forward(l, 2);
        if ffi::lua_toboolean(l, -results) == 0 && is_final(l) {
            ffi::lua_error(l);
        }
        results
    }
}

/// Pushes what the protected table at `index` stands for; false and nothing pushed: it is not protected.
///
/// # Safety
/// The first bound value is the table of protected tables.
unsafe fn push_behind(l: *mut lua_State, index: c_int) -> bool {
    // SAFETY: as the caller's.
    unsafe {
        if ffi::lua_istable(l, index) == 0 {
            return false;
        }
        ffi::lua_pushvalue(l, index);
        ffi::lua_rawget(l, lua_upvalueindex(1));
        let is_protected = ffi::lua_istable(l, -1) != 0;
        if !is_protected {
            ffi::lua_pop(l, 1);
        }
        is_protected
    }
}

/// Runs a bound function with the arguments. One of Lua's own, which are written in C and have nothing bound to them, runs in
/// this function's place, so that what it says of its arguments names it and the line that called it.
///
/// # Safety
/// `place`: number of the bound value, which is a function.
unsafe fn forward(l: *mut lua_State, place: c_int) -> c_int {
    // SAFETY: as the caller's.
    unsafe {
        if let Some(f) = ffi::lua_tocfunction(l, lua_upvalueindex(place)) {
            return f(l);
        }
        let count = ffi::lua_gettop(l);
        ffi::lua_pushvalue(l, lua_upvalueindex(place));
        ffi::lua_insert(l, 1);
        ffi::lua_call(l, count, ffi::LUA_MULTRET);
        ffi::lua_gettop(l)
    }
}

unsafe extern "C-unwind" fn reads_c(l: *mut lua_State) -> c_int {
    // SAFETY: bound are the protected tables and a function.
    unsafe {
        if push_behind(l, 1) {
            ffi::lua_replace(l, 1);
        }
        forward(l, 2)
    }
}

unsafe extern "C-unwind" fn writes_c(l: *mut lua_State) -> c_int {
    // SAFETY: bound are the protected tables and a function.
    unsafe {
        if push_behind(l, 1) {
            ffi::lua_pushliteral(l, c"Attempt to modify a readonly table");
            ffi::lua_error(l);
        }
        forward(l, 2)
    }
}

unsafe extern "C-unwind" fn insert_c(l: *mut lua_State) -> c_int {
    // SAFETY: bound are the protected tables and a function.
    unsafe {
        if ffi::lua_gettop(l) == 3 && ffi::lua_istable(l, 1) != 0 && ffi::lua_isnumber(l, 2) != 0 {
            // As C's cast to int, which the original reads.
            let place = i64::from(ffi::lua_tointeger(l, 2) as i32);
            if ffi::lua_objlen(l, 1) as i64 - place > MOVED_MAX {
                ffi::luaL_argerror(l, 2, c"position out of bounds".as_ptr());
            }
        }
        writes_c(l)
    }
}

unsafe extern "C-unwind" fn pairs_c(l: *mut lua_State) -> c_int {
    // SAFETY: bound are the protected tables and two functions.
    unsafe {
        ffi::luaL_checktype(l, 1, ffi::LUA_TTABLE);
        let is_protected = push_behind(l, 1);
        ffi::lua_settop(l, 1);
        ffi::lua_pushvalue(l, lua_upvalueindex(if is_protected { 3 } else { 2 }));
        ffi::lua_insert(l, 1);
        ffi::lua_pushnil(l);
        3
    }
}

unsafe extern "C-unwind" fn collect_c(l: *mut lua_State) -> c_int {
    // SAFETY: bound is a function; the text is read before it leaves the stack.
    unsafe {
        let mut len = 0;
        let text = ffi::luaL_optlstring(l, 1, c"collect".as_ptr(), &mut len);
        let word = std::slice::from_raw_parts(text.cast::<u8>(), len);
        if matches!(word, b"stop" | b"restart" | b"setpause" | b"setstepmul") {
            ffi::lua_pushnumber(l, 0.0);
            return 1;
        }
        forward(l, 1)
    }
}

unsafe extern "C-unwind" fn repeat_c(l: *mut lua_State) -> c_int {
    // SAFETY: bound are two functions.
    unsafe {
        if ffi::lua_type(l, 1) == ffi::LUA_TSTRING && ffi::lua_isnumber(l, 2) != 0 {
            // As C's cast to int, which the original reads.
            let count = ffi::lua_tointeger(l, 2) as i32;
            let bytes = ffi::lua_objlen(l, 1).max(1).saturating_mul(count.max(0) as usize);
            if bytes > MEMORY_MAX && ffi::lua_objlen(l, 1) > 0 {
                ffi::lua_pushliteral(l, c"not enough memory");
                ffi::lua_error(l);
            }
            if bytes > REPEATED_BYTES_MAX {
                ffi::lua_settop(l, 2);
                ffi::lua_pushvalue(l, lua_upvalueindex(2));
                ffi::lua_insert(l, 1);
                ffi::lua_call(l, 2, 1);
                return 1;
            }
        }
        forward(l, 1)
    }
}

unsafe extern "C-unwind" fn unpack_c(l: *mut lua_State) -> c_int {
    // SAFETY: bound is a function.
    unsafe {
        // As C's casts to int, which the original reads.
        let first = ffi::luaL_optinteger(l, 2, 1) as i32;
        if ffi::lua_isnoneornil(l, 3) == 0 {
            let last = ffi::luaL_checkinteger(l, 3) as i32;
            if i64::from(last) - i64::from(first) >= i64::from(i32::MAX) {
                ffi::luaL_where(l, 1);
                ffi::lua_pushliteral(l, c"too many results to unpack");
                ffi::lua_concat(l, 2);
                ffi::lua_error(l);
            }
        } else if first < -(1 << 30) {
            // A table's own length is below that: the interpreter holds 256 MiB.
            ffi::luaL_where(l, 1);
            ffi::lua_pushliteral(l, c"too many results to unpack");
            ffi::lua_concat(l, 2);
            ffi::lua_error(l);
        }
        forward(l, 1)
    }
}

unsafe extern "C-unwind" fn text_only_c(l: *mut lua_State) -> c_int {
    // SAFETY: bound is a function; a string that stands on the stack stays where it is.
    unsafe {
        let mut len = 0;
        let text = ffi::luaL_checklstring(l, 1, &mut len);
        if len > 0 && *text.cast::<u8>() == b'\x1b' {
            ffi::lua_pushnil(l);
            ffi::lua_pushliteral(l, c"[string \"Lua\"]:1: unexpected symbol near 'char(27)'");
            return 2;
        }
        forward(l, 1)
    }
}

unsafe extern "C-unwind" fn on_function_c(l: *mut lua_State) -> c_int {
    // SAFETY: bound is a function.
    unsafe {
        ffi::luaL_checktype(l, 1, ffi::LUA_TFUNCTION);
        forward(l, 1)
    }
}

unsafe extern "C-unwind" fn handler_c(l: *mut lua_State) -> c_int {
    // SAFETY: the debug record is filled by Lua before it is read, and its texts live as long as the functions.
    unsafe {
        // Scripts can call it too.
        ffi::lua_settop(l, 1);
        if ffi::lua_type(l, 1) == ffi::LUA_TUSERDATA {
            return 1;
        }
        if ffi::lua_istable(l, 1) == 0 {
            ffi::lua_createtable(l, 0, 3);
            ffi::lua_pushliteral(l, c"ERR ");
            ffi::lua_pushvalue(l, lua_upvalueindex(1));
            ffi::lua_pushvalue(l, 1);
            ffi::lua_call(l, 1, 1);
            ffi::lua_concat(l, 2);
            ffi::lua_setfield(l, -2, c"err".as_ptr());
            ffi::lua_replace(l, 1);
        }
        let mut record: ffi::lua_Debug = std::mem::zeroed();
        let mut level = 1;
        while ffi::lua_getstack(l, level, &mut record) != 0 {
            ffi::lua_getinfo(l, c"nSl".as_ptr(), &mut record);
            // What raised it may be one of our functions: told is the line of the script that called it.
            if level == 1 && *record.what.cast::<u8>() == b'C' {
                level = 2;
                continue;
            }
            ffi::lua_pushstring(l, record.source);
            ffi::lua_setfield(l, 1, c"source".as_ptr());
            ffi::lua_pushnumber(l, record.currentline.into());
            ffi::lua_setfield(l, 1, c"line".as_ptr());
            break;
        }
        ffi::lua_settop(l, 1);
        1
    }
}

unsafe extern "C-unwind" fn starter_c(l: *mut lua_State) -> c_int {
    // SAFETY: bound are the watch, a function, a table or nil, and two names. The start is this function's alone by contract.
    unsafe {
        let start = &mut *ffi::lua_touserdata(l, 1).cast::<Start<'_>>();
        ffi::lua_pushvalue(l, lua_upvalueindex(2));
        ffi::lua_rawgeti(l, ffi::LUA_REGISTRYINDEX, start.function.into());
        let has_globals = ffi::lua_isnil(l, lua_upvalueindex(3)) == 0;
        for (name, list) in [(4, start.keys), (5, start.argv)] {
            if has_globals {
                ffi::lua_pushvalue(l, lua_upvalueindex(name));
            }
            push_list(l, list);
            if has_globals {
                ffi::lua_rawset(l, lua_upvalueindex(3));
            }
        }
        if !try_call(l, if has_globals { 0 } else { 2 }, 2) {
            return 1;
        }
        if !watch_of(l).has_ended() {
            start.writer.is_script_resp3 = start.is_resp3.get();
            start.written = Some(start.writer.put_top(l, 0));
        }
        0
    }
}

/// Pushes a table of these strings.
///
/// # Safety
/// There is room for two values on the stack.
unsafe fn push_list(l: *mut lua_State, list: &[&[u8]]) {
    // SAFETY: as the caller's.
    unsafe {
        ffi::lua_createtable(l, list.len() as c_int, 0);
        for (i, word) in list.iter().enumerate() {
            ffi::lua_pushlstring(l, word.as_ptr().cast(), word.len());
            ffi::lua_rawseti(l, -2, i as ffi::lua_Integer + 1);
        }
    }
}

/// Calls a function, and leaves its result or its error. False: it has failed.
///
/// # Safety
/// The function and `count` arguments stand on top. `handler`: the place of a function that sees errors, or 0.
unsafe fn try_call(l: *mut lua_State, count: c_int, handler: c_int) -> bool {
    // SAFETY: as the caller's.
    unsafe {
        let status = ffi::lua_pcall(l, count, 1, handler);
        // A closure that failed in itself: that is not the script's business.
        if status != 0 && ffi::lua_type(l, -1) == ffi::LUA_TUSERDATA {
            ffi::lua_error(l);
        }
        status == 0
    }
}

unsafe extern "C-unwind" fn runner_c(l: *mut lua_State) -> c_int {
    // SAFETY: the first argument is a function.
    unsafe {
        let is_done = try_call(l, ffi::lua_gettop(l) - 1, 0);
        ffi::lua_pushboolean(l, is_done.into());
        ffi::lua_insert(l, -2);
        2
    }
}

pub(super) unsafe extern "C-unwind" fn hook_c(l: *mut lua_State, record: *mut ffi::lua_Debug) {
    // SAFETY: the registry holds the watch's address, and the watch lives as long as the interpreter.
    unsafe {
        ffi::lua_pushlightuserdata(l, watch_key());
        ffi::lua_rawget(l, ffi::LUA_REGISTRYINDEX);
        let watch = ffi::lua_touserdata(l, -1).cast::<Watch>();
        ffi::lua_pop(l, 1);
        if watch.is_null() {
            return;
        }
        if !(*watch).is_to_end() {
            return super::debug::native::on_hook(l, record, &*watch);
        }
        ffi::lua_pushliteral(l, c"the script is to end");
        ffi::lua_error(l);
    }
}
