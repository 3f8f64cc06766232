//! Functions for scripts that read their arguments on Lua's stack, and describe their results in a list.
//!
//! Why not closures: `mlua` makes a reference for each string and table that it hands over, and a protected call for each that it makes.
//! With those, a short script that uses `cjson` or `bit` takes nearly twice as long as in Redis.
//!
//! Invariant: Lua raises no error while a function runs, since [`Stack`] allocates nothing and `mlua` protects its own calls.
//! The function's results and errors are made after it has returned.
#![allow(unsafe_code)]

use super::control::Watch;
use super::format::{format_g, number_of};
use super::native::closure_of;
use mlua::ffi::{self, lua_State, lua_upvalueindex};
use mlua::{Function, IntoLua, LightUserData, Lua, Value};
use std::borrow::Cow;
use std::cell::RefCell;
use std::ffi::c_int;
use std::marker::PhantomData;
use std::rc::Rc;

/// Places on the stack that a function has at its first, second and third run. Lua gives the first, and 8000 at most.
const ROOM: [c_int; 3] = [ffi::LUA_MINSTACK, 256, 7000];

/// Room of the results that is kept between calls.
const KEPT_BYTES: usize = 64 * 1024;

/// The field of a metatable by which `cjson` knows an array.
const ARRAY_MARK: &std::ffi::CStr = c"__is_cjson_array";

/// The field of the registry through which a value passes between the stack and `mlua`. It is never nil, so setting it allocates nothing.
const PASSED: &std::ffi::CStr = c"passed value";

/// Why a function has no results.
#[derive(Debug)]
pub enum Stop {
    /// The script gets this error, with its position before it.
    Error(String),
    /// The script gets a table whose `err` is this text after the code ERR, as from a command.
    Reply(String),
    /// Its tables are nested too deeply for the stack. It runs again with more.
    Room,
}

impl Stop {
    pub fn at<T>(text: impl Into<String>) -> Result<T, Stop> {
        Err(Stop::Error(text.into()))
    }
}

impl From<mlua::Error> for Stop {
    fn from(error: mlua::Error) -> Stop {
        Stop::Error(match error {
            mlua::Error::MemoryError(_) => "not enough memory".into(),
            other => other.to_string(),
        })
    }
}

/// A value of the script's.
#[derive(Clone, Copy, Debug)]
pub enum Seen<'l> {
    Nil,
    /// `cjson.null`.
    Null,
    Boolean(bool),
    Number(f64),
    String(&'l [u8]),
    Table(Table),
    /// Its type has this name.
    Other(&'static str),
}

impl<'l> Seen<'l> {
    pub fn type_name(self) -> &'static str {
        match self {
            Seen::Nil => "nil",
            Seen::Null => "userdata",
            Seen::Boolean(_) => "boolean",
            Seen::Number(_) => "number",
            Seen::String(_) => "string",
            Seen::Table(_) => "table",
            Seen::Other(name) => name,
        }
    }
    /// The bytes of a string, or of a number's text.
    pub fn bytes(self) -> Option<Cow<'l, [u8]>> {
        match self {
            Seen::String(bytes) => Some(bytes.into()),
            Seen::Number(number) => Some(format_g(number, 14).as_bytes().to_vec().into()),
            _ => None,
        }
    }
    /// A number, or a text that is one.
    pub fn number(self) -> Option<f64> {
        match self {
            Seen::Number(number) => Some(number),
            Seen::String(text) => number_of(text),
            _ => None,
        }
    }
    /// The number, if it is one that an array has as a key.
    pub fn index(self) -> Option<i64> {
        let Seen::Number(number) = self else { return None };
        (number >= 1.0 && number < i64::MAX as f64 && number as i64 as f64 == number).then_some(number as i64)
    }
}

/// A table's place on the stack. The key of its last pair stands above it. It holds until something is read of a table below it.
#[derive(Clone, Copy, Debug)]
pub struct Table(c_int);

/// The arguments of a call, and the tables that are being read.
pub struct Stack<'l> {
    l: *mut lua_State,
    name: &'static str,
    args: c_int,
    /// What errors call an argument that is not there.
    missing: &'static str,
    /// The last place that may be used.
    end: c_int,
    strings: PhantomData<&'l [u8]>,
}

impl<'l> Stack<'l> {
    pub fn args(&self) -> usize {
        self.args as usize
    }
    /// Argument `index`, from 0; nil where there is none. It ends the reading of all tables.
    pub fn arg(&mut self, index: usize) -> Result<Seen<'l>, Stop> {
        if index >= self.args() {
            return Ok(Seen::Nil);
        }
        // SAFETY: the arguments stay where they are.
        unsafe {
            ffi::lua_settop(self.l, self.args);
            self.see(index as c_int + 1)
        }
    }
    /// What is wrong with argument `index`.
    pub fn bad_arg<T>(&self, index: usize, what: &str) -> Result<T, Stop> {
        Stop::at(format!("bad argument #{} to '{}' ({what})", index + 1, self.name))
    }
    fn bad_type<T>(&self, index: usize, expected: &str, got: Seen) -> Result<T, Stop> {
        let got = if index < self.args() { got.type_name() } else { self.missing };
        self.bad_arg(index, &format!("{expected} expected, got {got}"))
    }
    /// The bytes of a string, or of a number's text.
    pub fn bytes(&mut self, index: usize) -> Result<Cow<'l, [u8]>, Stop> {
        let arg = self.arg(index)?;
        arg.bytes().map_or_else(|| self.bad_type(index, "string", arg), Ok)
    }
    /// A number, or a text that is one.
    pub fn number(&mut self, index: usize) -> Result<f64, Stop> {
        let arg = self.arg(index)?;
        arg.number().map_or_else(|| self.bad_type(index, "number", arg), Ok)
    }
    /// The same without its fraction. `default`: for an argument that may be left out.
    pub fn integer(&mut self, index: usize, default: Option<i64>) -> Result<i64, Stop> {
        match (self.arg(index)?, default) {
            (Seen::Nil, Some(default)) => Ok(default),
            _ => self.number(index).map(|number| number as i64),
        }
    }
    /// From now on errors call an argument that is missing "nil".
    pub fn fill_with_nil(&mut self) {
        self.missing = "nil";
    }

    /// The interpreter, for what steps cannot make. It is slow, and must not be used to run a script or to change an argument.
    pub fn lua(&mut self) -> &'l Lua {
        // SAFETY: the interpreter is running. Above the arguments `mlua` has the room that Lua gives to each C function.
        unsafe {
            ffi::lua_settop(self.l, self.args);
            Lua::get_or_init_from_ptr(self.l)
        }
    }
    /// All arguments as `mlua` has them, for a function that keeps or shows them. It ends the reading of all tables.
    pub fn values(&mut self) -> Result<Vec<Value>, Stop> {
        let (lua, name) = (self.lua(), PASSED.to_string_lossy());
        let values = (1..=self.args).map(|place| {
            // SAFETY: there is room for one value. Nil would remove the field.
            unsafe {
                if ffi::lua_isnil(self.l, place) != 0 {
                    return Ok(Value::Nil);
                }
                ffi::lua_pushvalue(self.l, place);
                ffi::lua_setfield(self.l, ffi::LUA_REGISTRYINDEX, PASSED.as_ptr());
            }
            lua.named_registry_value(&name)
        });
        let values = values.collect::<mlua::Result<_>>();
        pass(lua, false)?;
        Ok(values?)
    }

    pub fn element(&mut self, table: Table, index: i64) -> Result<Seen<'l>, Stop> {
        self.return_to(table)?;
        // SAFETY: it is a table, and there is room.
        unsafe {
            ffi::lua_rawgeti(self.l, table.0, index);
            self.see(table.0 + 2)
        }
    }
    /// The next key with its value. `None`: that was all, and the next call begins again. A key that is a table is to be read first.
    pub fn next_pair(&mut self, table: Table) -> Result<Option<(Seen<'l>, Seen<'l>)>, Stop> {
        self.return_to(table)?;
        // SAFETY: it is a table, there is room, and above it stands nil or one of its keys.
        unsafe {
            if ffi::lua_next(self.l, table.0) == 0 {
                ffi::lua_pushnil(self.l);
                return Ok(None);
            }
            let value = self.see(table.0 + 2)?;
            Ok(Some((self.see(table.0 + 1)?, value)))
        }
    }
    /// The length of a table whose metatable says that it is an array. Looking the mark up would allocate its name.
    pub fn len_if_marked(&mut self, table: Table) -> Result<Option<i64>, Stop> {
        self.return_to(table)?;
        // SAFETY: it is a table, and there is room for its metatable.
        let found = unsafe {
            if ffi::lua_getmetatable(self.l, table.0) == 0 {
                return Ok(None);
            }
            self.see(table.0 + 2)?
        };
        let Seen::Table(metatable) = found else { return Ok(None) };
        while let Some(pair) = self.next_pair(metatable)? {
            if matches!(pair, (Seen::String(name), value) if name == ARRAY_MARK.to_bytes() && !matches!(value, Seen::Boolean(false)))
            {
                // SAFETY: it is a table, and its length calls no metamethod.
                return Ok(Some(unsafe { ffi::lua_objlen(self.l, table.0) } as i64));
            }
        }
        Ok(None)
    }
    /// The next pair is the first again.
    pub fn rewind(&mut self, table: Table) -> Result<(), Stop> {
        self.return_to(table)?;
        // SAFETY: it replaces the key.
        unsafe {
            ffi::lua_pop(self.l, 1);
            ffi::lua_pushnil(self.l);
        }
        Ok(())
    }

    /// Drops what stands above a table and its key, and leaves room for one value.
    fn return_to(&mut self, table: Table) -> Result<(), Stop> {
        // SAFETY: the type is asked only of a place that is in use.
        unsafe {
            assert!(
                table.0 < ffi::lua_gettop(self.l) && ffi::lua_istable(self.l, table.0) != 0,
                "the table is open"
            );
            ffi::lua_settop(self.l, table.0 + 1);
        }
        if table.0 + 2 > self.end { Err(Stop::Room) } else { Ok(()) }
    }

    /// A table is put on top, with nil for its first key.
    ///
    /// # Safety
    /// The place is in use.
    unsafe fn see(&mut self, place: c_int) -> Result<Seen<'l>, Stop> {
        let l = self.l;
        // SAFETY: a string lives until the function returns, since the arguments refer to it until then.
        unsafe {
            Ok(match ffi::lua_type(l, place) {
                ffi::LUA_TNIL => Seen::Nil,
                ffi::LUA_TBOOLEAN => Seen::Boolean(ffi::lua_toboolean(l, place) != 0),
                ffi::LUA_TNUMBER => Seen::Number(ffi::lua_tonumber(l, place)),
                ffi::LUA_TSTRING => {
                    let mut len = 0;
                    let start = ffi::lua_tolstring(l, place, &mut len);
                    Seen::String(std::slice::from_raw_parts(start.cast(), len))
                }
                ffi::LUA_TTABLE => {
                    let top = ffi::lua_gettop(l);
                    if top + 2 > self.end {
                        return Err(Stop::Room);
                    }
                    if place < top || place <= self.args {
                        ffi::lua_pushvalue(l, place);
                    }
                    ffi::lua_pushnil(l);
                    Seen::Table(Table(ffi::lua_gettop(l) - 1))
                }
                ffi::LUA_TLIGHTUSERDATA if ffi::lua_touserdata(l, place).is_null() => Seen::Null,
                ffi::LUA_TFUNCTION => Seen::Other("function"),
                ffi::LUA_TTHREAD => Seen::Other("thread"),
                _ => Seen::Other("userdata"),
            })
        }
    }
}

/// One step of making results on the stack.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Step {
    Nil,
    Null,
    Boolean(bool),
    Number(f64),
    /// The next so many of [`Results::bytes`].
    String(usize),
    Table,
    /// The value of [`Results::push_value`].
    Passed,
    /// The last value, a table, gets a metatable with [`ARRAY_MARK`].
    MarkArray,
    /// The last value becomes an element of the table before it.
    SetElement(i64),
    /// The last two values become a pair of the table before them.
    SetPair,
}

/// What a function answers. An interpreter has one, which keeps its room.
pub struct Results {
    pub steps: Vec<Step>,
    /// The strings of the steps, one after the other.
    pub bytes: Vec<u8>,
    watch: Rc<Watch>,
}

impl Results {
    /// Steps may take as much as the interpreter has left. Each value has two, and takes half of their size in a table.
    pub fn push(&mut self, step: Step) -> Result<(), Stop> {
        self.steps.push(step);
        let bytes = self.steps.len() * size_of::<Step>();
        if bytes.is_multiple_of(KEPT_BYTES) && bytes > self.watch.memory.room() {
            return Stop::at("not enough memory");
        }
        Ok(())
    }

    /// For a function that writes a string piece by piece. `Err`: it must stop, for lack of memory or since the script was killed.
    #[inline]
    pub fn text(&mut self) -> Result<&mut Vec<u8>, Stop> {
        if !self.watch.memory.has_room_for_text(self.bytes.len()) {
            return Stop::at("not enough memory");
        }
        if self.bytes.len() > KEPT_BYTES && self.watch.is_killed() {
            return Stop::at("the script is to end");
        }
        Ok(&mut self.bytes)
    }

    /// `Err`: there is no memory for a string of so many bytes.
    pub fn expect_string(&self, bytes: usize) -> Result<(), Stop> {
        if self.watch.memory.has_room_for_string(bytes) { Ok(()) } else { Stop::at("not enough memory") }
    }

    pub fn push_string(&mut self, bytes: &[u8]) -> Result<(), Stop> {
        self.bytes.extend_from_slice(bytes);
        self.push(Step::String(bytes.len()))
    }

    /// A table with one field, as scripts see a status or an error.
    pub fn push_reply(&mut self, field: &str, text: &[u8]) -> Result<(), Stop> {
        self.push(Step::Table)?;
        self.push_string(field.as_bytes())?;
        self.push_string(text)?;
        self.push(Step::SetPair)
    }

    /// A value that was made with [`Stack::lua`]. A call may have one, and it is not nil.
    pub fn push_value(&mut self, lua: &Lua, value: impl IntoLua) -> Result<(), Stop> {
        pass(lua, value)?;
        self.push(Step::Passed)
    }

    fn is_large(&self) -> bool {
        self.bytes.capacity().max(self.steps.capacity() * size_of::<Step>()) > KEPT_BYTES
    }

    fn clear(&mut self) {
        self.steps.clear();
        self.steps.shrink_to(KEPT_BYTES / size_of::<Step>());
        self.bytes.clear();
        self.bytes.shrink_to(KEPT_BYTES);
    }
}

pub type Run = fn(&mut Stack, &mut Results) -> Result<(), Stop>;
type SharedResults = Rc<RefCell<Results>>;

/// Prepares an interpreter for [`function`].
pub fn attach(lua: &Lua, watch: Rc<Watch>) -> mlua::Result<()> {
    lua.set_app_data(SharedResults::new(Results { steps: Vec::new(), bytes: Vec::new(), watch }.into()));
    pass(lua, false)
}

fn pass(lua: &Lua, value: impl IntoLua) -> mlua::Result<()> {
    lua.set_named_registry_value(&PASSED.to_string_lossy(), value)
}

struct Direct {
    name: &'static str,
    run: Box<dyn Fn(&mut Stack, &mut Results) -> Result<(), Stop>>,
    results: SharedResults,
}

/// A function that scripts can call. `name` stands in what it says of its arguments. If `run` reads tables inside one another,
/// it may be called several times for one call.
pub fn function(
    lua: &Lua,
    name: &'static str,
    run: impl Fn(&mut Stack, &mut Results) -> Result<(), Stop> + 'static,
) -> mlua::Result<Function> {
    let results = lua.app_data_ref::<SharedResults>().expect("the interpreter is attached").clone();
    let direct = Rc::new(Direct { name, run: Box::new(run), results });
    let address = LightUserData(Rc::as_ptr(&direct).cast_mut().cast());
    let owner = lua.create_function(move |_, ()| Ok(direct.name))?;
    closure_of(lua, direct_c, (address, owner))
}

/// A library with these functions.
pub fn library(lua: &Lua, functions: &[(&'static str, Run)]) -> mlua::Result<mlua::Table> {
    let table = lua.create_table()?;
    for (name, run) in functions {
        table.raw_set(*name, function(lua, name, *run)?)?;
    }
    Ok(table)
}

enum Outcome {
    Done,
    /// The result is the error's text, which still lacks its position.
    Failed,
    /// The result is the error.
    Raised,
    Room,
}

impl Direct {
    fn call(&self, mut stack: Stack) -> Outcome {
        let results = &mut *self.results.borrow_mut();
        results.clear();
        let Err(stop) = (self.run)(&mut stack, results) else { return Outcome::Done };
        results.clear();
        let (outcome, pushed) = match stop {
            Stop::Room => return Outcome::Room,
            Stop::Error(text) => (Outcome::Failed, results.push_string(text.as_bytes())),
            Stop::Reply(text) => {
                (Outcome::Raised, results.push_reply("err", format!("ERR {text}").as_bytes()))
            }
        };
        pushed.expect("so few steps are not refused");
        outcome
    }
}

unsafe extern "C-unwind" fn direct_c(l: *mut lua_State) -> c_int {
    // SAFETY: bound are the address of a `Direct` and a function that owns it. No local has a destructor when Lua may raise an error.
    // Nothing writes the results while they are pushed: scripts have no finalizers that could call a function.
    unsafe {
        let direct = &*ffi::lua_touserdata(l, lua_upvalueindex(1)).cast::<Direct>();
        let args = ffi::lua_gettop(l);
        for room in ROOM {
            if room > ffi::LUA_MINSTACK && ffi::lua_checkstack(l, room) == 0 {
                break;
            }
            let outcome = direct.call(Stack {
                l,
                name: direct.name,
                args,
                missing: "no value",
                end: args + room,
                strings: PhantomData,
            });
            let results = direct.results.as_ptr();
            let count = match outcome {
                Outcome::Room => {
                    ffi::lua_settop(l, args);
                    continue;
                }
                _ if (*results).is_large() => {
                    // They are freed also if Lua has no memory for them.
                    ffi::lua_settop(l, 0);
                    ffi::lua_pushcfunction(l, push_results_c);
                    ffi::lua_pushlightuserdata(l, results.cast());
                    let status = ffi::lua_pcall(l, 1, ffi::LUA_MULTRET, 0);
                    (*results).clear();
                    if status == 0 { ffi::lua_gettop(l) } else { ffi::lua_error(l) }
                }
                _ => push_results(l, &*results),
            };
            match outcome {
                Outcome::Failed => raise_top(l),
                Outcome::Raised => ffi::lua_error(l),
                _ => return count,
            }
        }
        raise(l, b"stack overflow")
    }
}

unsafe extern "C-unwind" fn push_results_c(l: *mut lua_State) -> c_int {
    // SAFETY: the argument is the address of the results.
    unsafe { push_results(l, &*ffi::lua_touserdata(l, 1).cast::<Results>()) }
}

/// Puts the results in the place of all that is on the stack. Returns their number.
///
/// # Safety
/// In a C function, none of whose locals has a destructor.
unsafe fn push_results(l: *mut lua_State, results: &Results) -> c_int {
    // SAFETY: as the caller's.
    unsafe { ffi::lua_settop(l, 0) };
    let (mut bytes, mut room) = (&results.bytes[..], ffi::LUA_MINSTACK);
    for step in &results.steps {
        // SAFETY: there is room for one value, and what is taken for a table is one.
        unsafe {
            let top = ffi::lua_gettop(l);
            if top >= room {
                room = top + 1;
                if ffi::lua_checkstack(l, 1) == 0 {
                    raise(l, b"stack overflow");
                }
            }
            match *step {
                Step::Nil => ffi::lua_pushnil(l),
                Step::Null => ffi::lua_pushlightuserdata(l, std::ptr::null_mut()),
                Step::Boolean(value) => ffi::lua_pushboolean(l, value.into()),
                Step::Number(number) => ffi::lua_pushnumber(l, number),
                Step::String(len) => {
                    let (string, rest) = bytes.split_at(len);
                    ffi::lua_pushlstring(l, string.as_ptr().cast(), len);
                    bytes = rest;
                }
                // Without room for its pairs, so that they come in the same order as in Redis.
                Step::Table => ffi::lua_createtable(l, 0, 0),
                Step::Passed => {
                    if ffi::lua_checkstack(l, 2) == 0 {
                        raise(l, b"stack overflow");
                    }
                    ffi::lua_getfield(l, ffi::LUA_REGISTRYINDEX, PASSED.as_ptr());
                    ffi::lua_pushboolean(l, 0);
                    ffi::lua_setfield(l, ffi::LUA_REGISTRYINDEX, PASSED.as_ptr());
                }
                Step::MarkArray => {
                    assert!(top >= 1 && ffi::lua_istable(l, -1) != 0);
                    if ffi::lua_checkstack(l, 3) == 0 {
                        raise(l, b"stack overflow");
                    }
                    ffi::lua_createtable(l, 0, 1);
                    ffi::lua_pushboolean(l, 1);
                    ffi::lua_setfield(l, -2, ARRAY_MARK.as_ptr());
                    ffi::lua_setmetatable(l, -2);
                }
                Step::SetElement(index) => {
                    assert!(top >= 2 && ffi::lua_istable(l, -2) != 0);
                    ffi::lua_rawseti(l, -2, index);
                }
                Step::SetPair => {
                    assert!(top >= 3 && ffi::lua_istable(l, -3) != 0);
                    ffi::lua_rawset(l, -3);
                }
            }
        }
    }
    // SAFETY: as the caller's.
    unsafe { ffi::lua_gettop(l) }
}

/// Raises an error with the script's position before it.
///
/// # Safety
/// As [`push_results`].
unsafe fn raise(l: *mut lua_State, text: &[u8]) -> ! {
    // SAFETY: as the caller's.
    unsafe {
        ffi::lua_settop(l, 0);
        ffi::lua_pushlstring(l, text.as_ptr().cast(), text.len());
        raise_top(l)
    }
}

/// The same for the text on top of the stack.
///
/// # Safety
/// As [`push_results`], with room for one value.
unsafe fn raise_top(l: *mut lua_State) -> ! {
    // SAFETY: as the caller's.
    unsafe {
        ffi::luaL_where(l, 1);
        ffi::lua_insert(l, -2);
        ffi::lua_concat(l, 2);
        ffi::lua_error(l)
    }
}
