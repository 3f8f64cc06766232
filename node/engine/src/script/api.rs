//! The tables `redis` and `server`, and `math.random`, which behaves the same on every machine.

use super::debug::Debugger;
use super::direct::{self, Results, Seen, Stack, Step, Stop};
use super::native::{self, Server};
use mlua::{IntoLua, Lua, Table, Value};
use sha1::{Digest, Sha1};
use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;

/// The version that clients, tools and scripts take us for: by it they decide which commands there are. The last one all of whose
/// commands are here, with those of its modules.
pub const REDIS_VERSION: &str = "8.8.0";
/// The same as a number.
const REDIS_VERSION_NUM: i64 = 0x0008_0800;
/// Valkey's name for the same of the server itself: a byte for each part.
const SERVER_VERSION_NUM: i64 = {
    let version =
        (env!("CARGO_PKG_VERSION_MAJOR"), env!("CARGO_PKG_VERSION_MINOR"), env!("CARGO_PKG_VERSION_PATCH"));
    number(version.0) << 16 | number(version.1) << 8 | number(version.2)
};
const fn number(digits: &str) -> i64 {
    let (mut number, mut rest) = (0, digits.as_bytes());
    while let [digit, behind @ ..] = rest {
        (number, rest) = (number * 10 + (*digit - b'0') as i64, behind);
    }
    number
}

/// Lines of `redis.log` that a library may write while it loads. They are kept until a function has run.
const LOG_LINES_MAX: usize = 1000;

/// Levels of `redis.log`, from debug to warning.
pub type LogLine = (u8, Vec<u8>);

/// What functions of the sandbox know of the script that runs.
pub struct State {
    pub server: Rc<Server>,
    pub is_running: Cell<bool>,
    /// The script asked for RESP3.
    pub is_resp3: Cell<bool>,
    pub log: RefCell<Vec<LogLine>>,
    /// Who debugs the script, and the tables behind read-only ones.
    pub debugger: RefCell<Option<(Rc<Debugger>, Table)>>,
    random: Cell<u64>,
    pub(super) clock: Rc<OnceCell<super::os::Clock>>,
}

impl Default for State {
    fn default() -> State {
        State {
            server: Rc::default(),
            is_running: Cell::new(false),
            is_resp3: Cell::new(false),
            log: RefCell::default(),
            debugger: RefCell::default(),
            clock: Rc::default(),
            // As POSIX's generator begins, and Redis's.
            random: Cell::new(0x1234_ABCD_330E),
        }
    }
}

impl State {
    /// POSIX's `lrand48`: 31 bits.
    fn random(&self) -> u32 {
        let next = self.random.get().wrapping_mul(0x5_DEEC_E66D).wrapping_add(0xB) & 0xFFFF_FFFF_FFFF;
        self.random.set(next);
        (next >> 17) as u32
    }
    /// Tells a debugger of an error that a function of `redis` makes.
    fn tell_error(&self, text: &[u8]) {
        if let Some((debugger, _)) = &*self.debugger.borrow() {
            debugger.tell_error(text);
        }
    }
    /// Begins the random numbers again.
    pub fn seed(&self, seed: i64) {
        self.random.set((seed as u32 as u64) << 16 | 0x330E);
    }
}

type Run = fn(&mut Stack, &mut Results, &State) -> Result<(), Stop>;

/// Puts functions that know the state into a table.
fn add_functions(
    table: &Table,
    lua: &Lua,
    state: &Rc<State>,
    functions: &[(&'static str, Run)],
) -> mlua::Result<()> {
    functions.iter().try_for_each(|&(name, run)| {
        let state = state.clone();
        table.raw_set(name, direct::function(lua, name, move |args, results| run(args, results, &state))?)
    })
}

/// An error as `redis.error_reply` makes it.
fn error(state: &State, text: &str) -> Result<(), Stop> {
    state.tell_error(text.as_bytes());
    Err(Stop::Reply(text.into()))
}

/// What libraries see while they load, beside `register_function`: the log and the version.
pub fn common(lua: &Lua, state: &Rc<State>) -> mlua::Result<Table> {
    let redis = lua.create_table()?;
    for (level, name) in ["LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"].into_iter().enumerate() {
        add(&redis, lua, name, level)?;
    }
    add(&redis, lua, "REDIS_VERSION", REDIS_VERSION)?;
    add(&redis, lua, "REDIS_VERSION_NUM", REDIS_VERSION_NUM)?;
    add_functions(&redis, lua, state, &[("log", log)])?;
    Ok(redis)
}

/// The table `server` of Valkey: what is in `redis`, and the server's own name.
pub fn server(lua: &Lua, redis: &Table) -> mlua::Result<Table> {
    let server = lua.create_table()?;
    for pair in redis.pairs::<Value, Value>() {
        let (name, value) = pair?;
        server.raw_set(name, value)?;
    }
    add(&server, lua, "SERVER_NAME", "shoal")?;
    add(&server, lua, "SERVER_VERSION", env!("CARGO_PKG_VERSION"))?;
    add(&server, lua, "SERVER_VERSION_NUM", SERVER_VERSION_NUM)?;
    Ok(server)
}

/// The table `redis`. `server` must live as long as the interpreter.
pub fn redis(lua: &Lua, state: &Rc<State>, server: &Server, is_eval: bool) -> mlua::Result<Table> {
    let redis = common(lua, state)?;
    let outside = "ERR redis.call/pcall can only be called inside a script invocation";
    add(&redis, lua, "call", native::call(lua, server, native::CALL, true, outside)?)?;
    add(&redis, lua, "pcall", native::call(lua, server, native::CALL, false, outside)?)?;
    let outside = "ERR redis.acl_check_cmd can only be called inside a script invocation";
    add(&redis, lua, "acl_check_cmd", native::call(lua, server, native::CHECK, true, outside)?)?;
    let functions: [(&'static str, Run); 5] = [
        ("sha1hex", sha1hex),
        ("error_reply", error_reply),
        ("status_reply", status_reply),
        ("setresp", set_resp),
        ("set_repl", set_repl),
    ];
    add_functions(&redis, lua, state, &functions)?;
    for (name, flags) in
        [("REPL_NONE", 0), ("REPL_AOF", 1), ("REPL_SLAVE", 2), ("REPL_REPLICA", 2), ("REPL_ALL", 3)]
    {
        add(&redis, lua, name, flags)?;
    }
    if is_eval {
        let functions: [(&'static str, Run); 3] = [
            ("breakpoint", breakpoint),
            ("debug", debug),
            ("replicate_commands", |_, results, _| results.push(Step::Boolean(true))),
        ];
        add_functions(&redis, lua, state, &functions)?;
    }
    Ok(redis)
}

/// Stops a script that is debugged at its next line; says whether it is.
fn breakpoint(_: &mut Stack, results: &mut Results, state: &State) -> Result<(), Stop> {
    let debugger = state.debugger.borrow();
    debugger.iter().for_each(|(debugger, _)| debugger.stop_soon());
    results.push(Step::Boolean(debugger.is_some()))
}

/// Shows values to the person who debugs the script.
fn debug(args: &mut Stack, _: &mut Results, state: &State) -> Result<(), Stop> {
    if let Some((debugger, protected)) = &*state.debugger.borrow() {
        debugger.tell_values(&args.values()?, protected);
    }
    Ok(())
}

fn log(args: &mut Stack, _: &mut Results, state: &State) -> Result<(), Stop> {
    if args.args() < 2 {
        return error(state, "redis.log() requires two arguments or more.");
    }
    let Some(level) = args.arg(0)?.number() else {
        return error(state, "First argument must be a number (log level).");
    };
    if !(0..=3).contains(&(level as i64)) {
        return error(state, "Invalid log level.");
    }
    let mut words = Vec::new();
    for index in 1..args.args() {
        words.extend(args.arg(index)?.bytes());
    }
    let line = words.join(&b' ');
    let is_written = state.server.serve(native::LOG, Some(&[&[level as u8], &line])).is_some();
    if !is_written && state.log.borrow().len() < LOG_LINES_MAX {
        state.log.borrow_mut().push((level as u8, line));
    }
    Ok(())
}

fn sha1hex(args: &mut Stack, results: &mut Results, state: &State) -> Result<(), Stop> {
    if args.args() != 1 {
        return error(state, "wrong number of arguments");
    }
    let bytes = args.arg(0)?.bytes().unwrap_or_default();
    results.push_string(super::cache::hex(&Sha1::digest(bytes).into()).as_bytes())
}

/// Redis answers with an error instead of raising it where the argument is no string.
fn not_one_string(results: &mut Results, state: &State) -> Result<(), Stop> {
    let text = "wrong number or type of arguments";
    state.tell_error(text.as_bytes());
    results.push_reply("err", format!("ERR {text}").as_bytes())
}

fn error_reply(args: &mut Stack, results: &mut Results, state: &State) -> Result<(), Stop> {
    let (1, Seen::String(bytes)) = (args.args(), args.arg(0)?) else { return not_one_string(results, state) };
    let text = bytes.strip_prefix(b"-").unwrap_or(bytes);
    state.tell_error(&[b"-", text].concat());
    let text = text.trim_ascii_end();
    let has_code = text.contains(&b' ');
    let text = if has_code { text.to_vec() } else { [b"ERR ", text].concat() };
    // Not in steps: if there is no memory for a long text, the error has a position.
    let lua = args.lua();
    results.push_value(lua, lua.create_table_from([("err", lua.create_string(text)?)])?)
}

fn status_reply(args: &mut Stack, results: &mut Results, state: &State) -> Result<(), Stop> {
    let (1, Seen::String(text)) = (args.args(), args.arg(0)?) else { return not_one_string(results, state) };
    results.push_reply("ok", text)
}

fn set_resp(args: &mut Stack, _: &mut Results, state: &State) -> Result<(), Stop> {
    if !state.is_running.get() {
        return error(state, "redis.setresp can only be called inside a script invocation");
    }
    if args.args() != 1 {
        return error(state, "redis.setresp() requires one argument.");
    }
    match args.arg(0)?.number().map(|n| n as i64) {
        Some(version @ (2 | 3)) => state.is_resp3.set(version == 3),
        _ => return error(state, "RESP version must be 2 or 3."),
    }
    Ok(())
}

/// Accepted and without effect: copies that lack what their primary has would break what replication promises.
fn set_repl(args: &mut Stack, _: &mut Results, state: &State) -> Result<(), Stop> {
    if !state.is_running.get() {
        return error(state, "redis.set_repl can only be called inside a script invocation");
    }
    if args.args() != 1 {
        return error(state, "redis.set_repl() requires one argument.");
    }
    match args.arg(0)?.number().unwrap_or(0.0) as i64 {
        0..=3 => Ok(()),
        _ => error(state, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE."),
    }
}

/// Puts Redis's generator into the library `math`.
pub fn random(lua: &Lua, math: &Table, state: &Rc<State>) -> mlua::Result<()> {
    add_functions(math, lua, state, &[("random", draw), ("randomseed", seed)])
}

fn seed(args: &mut Stack, _: &mut Results, state: &State) -> Result<(), Stop> {
    if !state.is_running.get() {
        return Stop::at("math.randomseed can only be called inside a script invocation");
    }
    state.seed(args.integer(0, None)?);
    Ok(())
}

fn draw(args: &mut Stack, results: &mut Results, state: &State) -> Result<(), Stop> {
    if !state.is_running.get() {
        return Stop::at("math.random can only be called inside a script invocation");
    }
    const MAX: u32 = i32::MAX as u32;
    let r = f64::from(state.random() % MAX) / f64::from(MAX);
    let count = args.args();
    let mut int = |index: usize| args.integer(index, None).map(|n| f64::from(n as i32));
    let (low, high) = match count {
        0 => return results.push(Step::Number(r)),
        1 => (1.0, int(0)?),
        2 => (int(0)?, int(1)?),
        _ => return Stop::at("wrong number of arguments"),
    };
    if low > high {
        return args.bad_arg(count - 1, "interval is empty");
    }
    results.push(Step::Number((r * (high - low + 1.0)).floor() + low))
}

/// A constant or function of the table `redis`.
fn add(table: &Table, lua: &Lua, name: &str, value: impl IntoLua) -> mlua::Result<()> {
    table.raw_set(name, value.into_lua(lua)?)
}
