//! Replies of commands as Lua values, and what a script returns as a reply. The rules are Redis's.
//!
//! It works on Lua's stack, since mlua makes a protected call for each value. The rules of `native.rs` hold: where Lua is called, no local
//! with a destructor is alive.
#![allow(unsafe_code)]

use super::format::{NumberText, format_argument, format_g};
use super::limits::BYTES_MAX;
use super::memory::Memory;
use mlua::ffi::{self, lua_State};
use mlua::{Lua, Table, Value};
use proto::resp::Reply;
use smallvec::SmallVec;
use std::ffi::c_int;

/// Tables inside one another in what a script returns. Redis stops where Lua's stack ends, at about 8000; clients stop
/// far earlier, and a thread's stack has to hold them.
const DEPTH_MAX: usize = 200;

/// Tables in what a script returns: more than an interpreter has room for. Tables that hold one another have no end otherwise.
const TABLES_MAX: usize = BYTES_MAX / 128;

/// Elements of an array that are quicker to go through than the names of other replies are looked up.
const WALKED_MAX: usize = 12;

/// Places on the stack that one level of a reply needs.
const LEVEL_PLACES: c_int = 8;

/// Pushes a reply as a Lua value. `is_counted`: an error says that the statistics have it already.
///
/// # Safety
/// Inside a C function of Lua. The reply is well-formed.
pub unsafe fn push_reply(l: *mut lua_State, reply: &[u8], is_counted: bool) {
    // SAFETY: as the caller's. An error is a table.
    unsafe {
        Reader { l, rest: reply }.push();
        if is_counted && reply.first() == Some(&b'-') {
            ffi::lua_pushboolean(l, 1);
            set_field(l, COUNTED);
        }
    }
}

/// Calls `f` with the arguments of the C function that runs. `None`: one of them is neither a string nor a number.
///
/// # Safety
/// Inside a C function of Lua; `f` leaves its stack as it is. Nothing here raises an error.
pub unsafe fn with_arguments<R>(l: *mut lua_State, f: impl FnOnce(Option<&[&[u8]]>) -> R) -> R {
    // SAFETY: the places are on the stack, and their strings stay there.
    unsafe {
        let mut numbers = SmallVec::<[(usize, NumberText); 4]>::new();
        let mut words = SmallVec::<[&[u8]; 16]>::new();
        for at in 1..=ffi::lua_gettop(l) {
            let word = string_at(l, at);
            if word.is_none() {
                if ffi::lua_type(l, at) != ffi::LUA_TNUMBER {
                    return f(None);
                }
                numbers.push((words.len(), format_argument(ffi::lua_tonumber(l, at))));
            }
            words.push(word.unwrap_or_default());
        }
        numbers.iter().for_each(|(at, text)| words[*at] = text.as_bytes());
        f(Some(&words))
    }
}

/// # Safety
/// `at` is on the stack, and the bytes are used only while something refers to the string.
unsafe fn string_at<'a>(l: *mut lua_State, at: c_int) -> Option<&'a [u8]> {
    let mut len = 0;
    // SAFETY: as the caller's.
    unsafe {
        let bytes =
            (ffi::lua_type(l, at) == ffi::LUA_TSTRING).then(|| ffi::lua_tolstring(l, at, &mut len))?;
        Some(std::slice::from_raw_parts(bytes.cast(), len))
    }
}

/// # Safety
/// There is room on the stack.
unsafe fn push_bytes(l: *mut lua_State, bytes: &[u8]) {
    // SAFETY: as the caller's.
    unsafe { ffi::lua_pushlstring(l, bytes.as_ptr().cast(), bytes.len()) };
}

/// Moves the value on top into the table below it.
///
/// # Safety
/// These two are there, and room for another.
unsafe fn set_field(l: *mut lua_State, name: &str) {
    // SAFETY: as the caller's.
    unsafe {
        push_bytes(l, name.as_bytes());
        ffi::lua_insert(l, -2);
        ffi::lua_rawset(l, -3);
    }
}

/// Whether the table at `at` is short, and has only numbers for keys.
///
/// # Safety
/// It is there, and room for two values.
unsafe fn is_short_array(l: *mut lua_State, at: c_int) -> bool {
    // SAFETY: as the caller's. The key stays for the next step.
    unsafe {
        ffi::lua_pushnil(l);
        for _ in 0..=WALKED_MAX {
            if ffi::lua_next(l, at) == 0 {
                return true;
            }
            ffi::lua_pop(l, 1);
            if ffi::lua_type(l, -1) != ffi::LUA_TNUMBER {
                break;
            }
        }
        ffi::lua_pop(l, 1);
        false
    }
}

struct Reader<'a> {
    l: *mut lua_State,
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn take(&mut self, len: usize) -> &'a [u8] {
        let bytes = &self.rest[..len];
        self.rest = &self.rest[len + 2..];
        bytes
    }

    /// Pushes the next value.
    ///
    /// # Safety
    /// As [`push_reply`], with room for [`LEVEL_PLACES`].
    unsafe fn push(&mut self) {
        let end = self.rest.iter().position(|byte| *byte == b'\r').expect("a reply's line ends");
        let (kind, line) = self.take(end).split_first().expect("a reply has a type");
        let number = || crate::text::number::parse_i64(line).expect("a reply has a number there");
        let l = self.l;
        // SAFETY: each arm leaves one value, and asks for room before it goes deeper.
        unsafe {
            let name = match kind {
                b':' => return ffi::lua_pushnumber(l, number() as f64),
                b'#' => return ffi::lua_pushboolean(l, (line == b"t").into()),
                b'$' | b'*' | b'>' if line == b"-1" => return ffi::lua_pushboolean(l, 0),
                b'$' => return push_bytes(l, self.take(number() as usize)),
                b'*' | b'>' => return self.push_table(*kind, number()),
                // An attribute, of which scripts are not told: what it is about follows.
                b'|' => {
                    self.push_table(*kind, number());
                    ffi::lua_pop(l, 1);
                    return self.push();
                }
                b'+' => "ok",
                b'-' => "err",
                b'(' => "big_number",
                b',' => "double",
                b'=' => "verbatim_string",
                b'%' => "map",
                b'~' => "set",
                _ => return ffi::lua_pushnil(l),
            };
            ffi::lua_createtable(l, 0, 1);
            match kind {
                b'%' | b'~' => self.push_table(*kind, number()),
                b',' => ffi::lua_pushnumber(
                    l,
                    str::from_utf8(line).map_or(f64::NAN, |text| text.parse().unwrap_or(f64::NAN)),
                ),
                b'=' => {
                    let bytes = self.take(number() as usize);
                    ffi::lua_createtable(l, 0, 2);
                    push_bytes(l, bytes.get(4..).unwrap_or_default());
                    set_field(l, "string");
                    push_bytes(l, bytes.get(..3).unwrap_or(bytes));
                    set_field(l, "format");
                }
                b'-' if !line.contains(&b' ') => {
                    push_bytes(l, b"ERR ");
                    push_bytes(l, line);
                    ffi::lua_concat(l, 2);
                }
                _ => push_bytes(l, line),
            }
            set_field(l, name);
        }
    }

    /// Pushes a table of the next `len` elements of an array, a map or a set.
    ///
    /// # Safety
    /// As [`Reader::push`].
    unsafe fn push_table(&mut self, kind: u8, len: i64) {
        let (l, is_array) = (self.l, matches!(kind, b'*' | b'>'));
        // SAFETY: the table stays below what is put into it.
        unsafe {
            ffi::luaL_checkstack(l, LEVEL_PLACES, c"the reply is nested too deeply".as_ptr());
            ffi::lua_createtable(l, if is_array { len as c_int } else { 0 }, 0);
            for place in 1..=len {
                self.push();
                if is_array {
                    ffi::lua_rawseti(l, -2, place);
                    continue;
                }
                if kind == b'~' {
                    ffi::lua_pushboolean(l, 1)
                } else {
                    self.push()
                }
                ffi::lua_rawset(l, -3);
            }
        }
    }
}

/// The bytes of a string, or of a number as Lua writes it.
pub fn to_bytes(value: &Value) -> Option<Vec<u8>> {
    match value {
        Value::String(s) => Some(s.as_bytes().to_vec()),
        Value::Integer(n) => Some(format_g(*n as f64, 14).as_bytes().to_vec()),
        Value::Number(n) => Some(format_g(*n, 14).as_bytes().to_vec()),
        _ => None,
    }
}

/// An error as scripts see it. `text`: code and message.
pub fn error_table(lua: &Lua, text: &str) -> mlua::Result<Table> {
    let text = text.trim_matches(['\r', '\n']);
    let table = lua.create_table()?;
    match text.contains(' ') {
        true => table.raw_set("err", text)?,
        false => table.raw_set("err", format!("ERR {text}"))?,
    }
    Ok(table)
}

/// The error that a table holds.
pub struct ScriptError {
    /// Code and message.
    pub text: Vec<u8>,
    /// Chunk and line where it was raised.
    pub place: Option<(String, String)>,
    /// It was counted when the command failed.
    pub is_counted: bool,
}

impl ScriptError {
    /// `None`: the value is no table with an error.
    pub fn of(table: &Table) -> Option<ScriptError> {
        let text = |name: &str| to_bytes(&table.raw_get::<Value>(name).ok()?);
        let lossy = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        Some(ScriptError {
            text: text("err")?,
            place: text("source").zip(text("line")).map(|(s, l)| (lossy(s), lossy(l))),
            is_counted: matches!(table.raw_get(COUNTED), Ok(Value::Boolean(true))),
        })
    }
}

/// Marks errors that are counted already; the name is Redis's.
pub const COUNTED: &str = "ignore_error_stats_update";

/// Writes a line that may hold any bytes.
pub fn put_line(out: &mut Reply, kind: u8, bytes: &[u8]) {
    let bytes = match kind {
        b'-' => bytes.trim_ascii_start(),
        _ => bytes,
    };
    let end = bytes.iter().rposition(|c| !matches!(c, b'\r' | b'\n')).map_or(0, |i| i + 1);
    out.raw(&[kind]);
    for (number, part) in bytes[..end].split(|c| matches!(c, b'\r' | b'\n')).enumerate() {
        if number > 0 {
            out.raw(b" ");
        }
        out.raw(part);
    }
    out.raw(b"\r\n");
}

/// What a script returned, as a reply.
pub struct Writer<'a> {
    /// Tables written so far.
    pub tables: usize,
    pub out: &'a mut Reply,
    /// Where the script's reply begins in it.
    pub start: usize,
    pub memory: &'a Memory,
    /// The script has chosen RESP3: its booleans are booleans.
    pub is_script_resp3: bool,
    /// The first error that is not counted yet, by its code.
    pub error: Option<String>,
}

/// A reply that is more than an interpreter has room for.
pub struct TooLong;

impl Writer<'_> {
    /// Writes the value on top of the stack, and takes it off.
    ///
    /// # Safety
    /// Inside a protected call, with a value on the stack. So for the functions below.
    pub unsafe fn put_top(&mut self, l: *mut lua_State, depth: usize) -> Result<(), TooLong> {
        if !self.memory.has_room_for_text(self.out.len() - self.start) || self.tables > TABLES_MAX {
            return Err(TooLong);
        }
        // SAFETY: as the caller's.
        unsafe {
            let top = ffi::lua_gettop(l);
            match ffi::lua_type(l, top) {
                _ if depth > DEPTH_MAX => self.out.error("ERR reached lua stack limit"),
                ffi::LUA_TSTRING => self.out.bulk(string_at(l, top).unwrap_or_default()),
                ffi::LUA_TBOOLEAN if self.is_script_resp3 => self.out.bool(ffi::lua_toboolean(l, top) != 0),
                ffi::LUA_TBOOLEAN if ffi::lua_toboolean(l, top) != 0 => self.out.int(1),
                ffi::LUA_TNUMBER => self.out.int(to_integer(ffi::lua_tonumber(l, top))),
                ffi::LUA_TTABLE => {
                    self.tables += 1;
                    ffi::luaL_checkstack(l, LEVEL_PLACES, c"the reply is nested too deeply".as_ptr());
                    self.table(l, top, depth)?;
                }
                _ => self.out.null(),
            }
            ffi::lua_settop(l, top - 1);
        }
        Ok(())
    }

    /// # Safety
    /// A table stands at `at`.
    unsafe fn table(&mut self, l: *mut lua_State, at: c_int, depth: usize) -> Result<(), TooLong> {
        // SAFETY: as the caller's. A field that is found stays on top, and its table refers to it.
        unsafe {
            let has = |table: c_int, name: &str, kind: c_int| {
                push_bytes(l, name.as_bytes());
                let is_there = ffi::lua_rawget(l, table) == kind;
                ffi::lua_pop(l, (!is_there).into());
                is_there
            };
            let text = |table, name| has(table, name, ffi::LUA_TSTRING).then(|| string_at(l, -1)).flatten();
            if is_short_array(l, at) {
                self.array(l, at, depth)?;
            } else if let Some(error) = text(at, "err") {
                let is_counted = has(at, COUNTED, ffi::LUA_TBOOLEAN) && ffi::lua_toboolean(l, -1) != 0;
                self.put_error(error, is_counted);
            } else if let Some(status) = text(at, "ok") {
                put_line(self.out, b'+', status);
            } else if has(at, "double", ffi::LUA_TNUMBER) {
                self.out.double(ffi::lua_tonumber(l, -1));
            } else if let Some(digits) = text(at, "big_number") {
                self.big_number(digits);
            } else if has(at, "verbatim_string", ffi::LUA_TTABLE)
                && let (Some(format), Some(string)) = (text(at + 1, "format"), text(at + 1, "string"))
            {
                self.verbatim(format, string);
            } else if has(at, "map", ffi::LUA_TTABLE) {
                let (mark, len) = (self.out.mark(), self.pairs(l, true, depth)?);
                self.out.map_at(mark, len);
            } else if has(at, "set", ffi::LUA_TTABLE) {
                let (mark, len) = (self.out.mark(), self.pairs(l, false, depth)?);
                self.out.set_at(mark, len);
            } else {
                self.array(l, at, depth)?;
            }
        }
        Ok(())
    }

    /// An array is what stands before its first hole.
    ///
    /// # Safety
    /// A table stands at `at`.
    unsafe fn array(&mut self, l: *mut lua_State, at: c_int, depth: usize) -> Result<(), TooLong> {
        let (mark, mut len) = (self.out.mark(), 0);
        // SAFETY: as the caller's.
        unsafe {
            while ffi::lua_rawgeti(l, at, len + 1) != ffi::LUA_TNIL {
                self.put_top(l, depth + 1)?;
                len += 1;
            }
        }
        self.out.array_at(mark, len as usize);
        Ok(())
    }

    /// Writes the keys of the table on top, with their values or without. Returns their number.
    ///
    /// # Safety
    /// A table stands on top.
    unsafe fn pairs(&mut self, l: *mut lua_State, has_values: bool, depth: usize) -> Result<usize, TooLong> {
        let mut len = 0;
        // SAFETY: as the caller's. The key stays for the next step.
        unsafe {
            ffi::lua_pushnil(l);
            while ffi::lua_next(l, -2) != 0 {
                ffi::lua_pushvalue(l, -2);
                self.put_top(l, depth + 1)?;
                if has_values {
                    self.put_top(l, depth + 1)?
                } else {
                    ffi::lua_pop(l, 1)
                }
                len += 1;
            }
        }
        Ok(len)
    }

    fn put_error(&mut self, text: &[u8], is_counted: bool) {
        if !is_counted {
            self.error
                .get_or_insert(String::from_utf8_lossy(text).split(' ').next().unwrap_or("ERR").to_string());
        }
        put_line(self.out, b'-', text);
    }

    fn big_number(&mut self, digits: &[u8]) {
        let clean = |c: &u8| if matches!(c, b'\r' | b'\n') { b' ' } else { *c };
        match self.out.is_resp3() {
            true => put_line(self.out, b'(', digits),
            false => self.out.bulk(&digits.iter().map(clean).collect::<Vec<u8>>()),
        }
    }

    fn verbatim(&mut self, format: &[u8], text: &[u8]) {
        if !self.out.is_resp3() {
            return self.out.bulk(text);
        }
        let mut name = [b' '; 3];
        for (to, from) in name.iter_mut().zip(format) {
            *to = *from;
        }
        self.out.raw(format!("={}\r\n", text.len() + 4).as_bytes());
        self.out.raw(&name);
        self.out.raw(b":");
        self.out.raw(text);
        self.out.raw(b"\r\n");
    }
}

/// As C on x86-64 converts.
fn to_integer(n: f64) -> i64 {
    if (-9223372036854775808.0..9223372036854775808.0).contains(&n) { n as i64 } else { i64::MIN }
}
