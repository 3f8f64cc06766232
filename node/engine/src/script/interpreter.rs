//! One Lua state in its sandbox. Each worker has one for scripts and one for functions, made on first use.
//!
//! Invariant: whatever a script does, the next one finds the globals as they were.

use super::api::{self, LogLine, State};
use super::cache::{Script, Sha};
use super::control::{End, Running, Watch};
use super::convert::{TooLong, Writer};
use super::debug::{Console, Debugger};
use super::library::{Collected, Library};
use super::native::{Serve, Server, Start};
use super::sandbox::Sandbox;
use super::{direct, native};
use crate::Error;
use mlua::chunk::ChunkMode;
use mlua::{Function, Lua, LuaOptions, RegistryKey, StdLib, Table, Value};
use proto::resp::Reply;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// Compiled scripts that a worker keeps; above it all are dropped and compiled again when they are needed.
const COMPILED_MAX: usize = 5000;

/// What scripts an interpreter runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Eval,
    Function,
}

/// See the module's head.
pub struct Interpreter {
    // Dropped first: it has addresses of what follows.
    lua: Lua,
    sandbox: Sandbox,
    /// Runs scripts and functions of clients.
    starter: Function,
    /// Runs without adding source and line to errors.
    plain_runner: Function,
    state: Rc<State>,
    server: Rc<Server>,
    collected: Rc<RefCell<Option<Collected>>>,
    /// What the globals read from while a library loads.
    load_globals: Option<Table>,
    /// Scripts that were compiled. They stand in the registry, as there may be many: an interpreter has room for 8000 other references
    /// from outside.
    compiled: BTreeMap<Sha, RegistryKey>,
    /// The functions of each library by their names.
    libraries: BTreeMap<String, (Arc<Library>, BTreeMap<String, RegistryKey>)>,
    watch: Rc<Watch>,
}

/// A script or a function of an interpreter. It holds until that interpreter compiles, loads or drops another.
#[derive(Clone, Copy)]
pub struct Compiled(i32);

/// What a script is run with.
pub struct Invocation<'a> {
    pub function: Compiled,
    pub keys: &'a [&'a [u8]],
    pub argv: &'a [&'a [u8]],
    pub running: &'a Arc<Running>,
    /// Where it takes long, it is given up before it does anything.
    pub may_move: bool,
}

/// How a script ended.
pub enum Finish {
    /// Its reply is written. With the code of the first error in it that is not counted yet.
    Answered(Option<String>),
    Failed(Value),
    /// Killed; with the error that carries the place, if it is known.
    Ended(Option<Value>),
    /// Given up, to run elsewhere.
    Moved,
    /// The interpreter itself gave up: memory, most often.
    Broken(String),
}

impl Finish {
    /// Lua's allocator has refused, and the script has not caught that.
    pub(super) fn is_out_of_memory(&self) -> bool {
        const TEXT: &str = "not enough memory";
        match self {
            Finish::Failed(Value::String(text)) => text.as_bytes() == TEXT.as_bytes(),
            Finish::Failed(Value::Table(table)) => super::convert::ScriptError::of(table)
                .is_some_and(|error| error.text.ends_with(TEXT.as_bytes())),
            Finish::Broken(text) => text == TEXT,
            _ => false,
        }
    }
}

impl Interpreter {
    pub fn new(kind: Kind) -> Interpreter {
        Self::build(kind).expect("an empty interpreter has room for its libraries")
    }

    fn build(kind: Kind) -> mlua::Result<Interpreter> {
        let lua = Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, LuaOptions::default())?;
        let watch = Rc::<Watch>::default();
        direct::attach(&lua, watch.clone())?;
        let state = Rc::<State>::default();
        let server = state.server.clone();
        let tostring: Function = lua.globals().raw_get("tostring")?;
        let math: Table = lua.globals().raw_get("math")?;
        api::random(&lua, &math, &state)?;
        let redis = api::redis(&lua, &state, &server, kind == Kind::Eval)?;
        let sandbox = Sandbox::new(&lua, &watch, redis)?;
        sandbox
            .behind
            .raw_set("os", sandbox.protect(&lua, &super::os::library(&lua, state.clock.clone())?)?)?;
        let handler = native::handler(&lua, tostring)?;
        let globals = (kind == Kind::Eval).then_some(&sandbox.behind);
        let starter = native::starter(&lua, &watch, &handler, globals)?;
        let plain_runner = native::runner(&lua)?;
        native::set_hook(&lua, &watch)?;
        let collected = Rc::<RefCell<Option<Collected>>>::default();
        let load_globals = match kind {
            Kind::Eval => None,
            Kind::Function => Some(load_globals(&lua, &sandbox, &state, &collected)?),
        };
        watch.memory.attach(&lua)?;
        Ok(Interpreter {
            lua,
            sandbox,
            starter,
            plain_runner,
            state,
            server,
            collected,
            load_globals,
            compiled: BTreeMap::new(),
            libraries: BTreeMap::new(),
            watch,
        })
    }

    /// Makes its scripts stop for a debugger.
    pub fn debug(&self, debugger: Rc<Debugger>) {
        *self.state.debugger.borrow_mut() = Some((debugger.clone(), self.sandbox.protected.clone()));
        let Sandbox { protected, behind, globals, .. } = &self.sandbox;
        Console::open(&self.lua, debugger, protected, behind, globals, self.server.clone(), &self.watch)
            .expect("a new interpreter has room for a debugger");
    }

    pub fn lua(&self) -> &Lua {
        &self.lua
    }
    pub fn state(&self) -> &State {
        &self.state
    }
    pub fn watch(&self) -> &Watch {
        &self.watch
    }
    pub fn used_bytes(&self) -> usize {
        self.lua.used_memory()
    }
    pub fn take_log(&self) -> Vec<LogLine> {
        std::mem::take(&mut *self.state.log.borrow_mut())
    }

    fn load(&self, code: &[u8], name: &str) -> Result<Function, String> {
        let chunk = self.lua.load(code).set_name(name).set_mode(ChunkMode::Text);
        let chunk = chunk.set_environment(self.sandbox.globals.clone());
        chunk.into_function().map_err(|error| match error {
            mlua::Error::SyntaxError { message, .. } => message,
            mlua::Error::MemoryError(_) => "not enough memory".into(),
            other => other.to_string(),
        })
    }

    /// The function of a script. `Err`: what the compiler says.
    pub fn compile(&mut self, script: &Script) -> Result<Compiled, String> {
        if let Some(function) = self.compiled(&script.sha) {
            return Ok(function);
        }
        let function = self.load(script.code(), "@user_script")?;
        if self.compiled.len() >= COMPILED_MAX {
            self.compiled.clear();
            self.lua.expire_registry_values();
        }
        let key = self.lua.create_registry_value(function).map_err(|_| "not enough memory")?;
        Ok(Compiled(self.compiled.entry(script.sha).or_insert(key).id()))
    }
    /// The bytecode of a script; none unless it was compiled here.
    pub(super) fn script_bytecode(&self, sha: &Sha) -> Vec<u8> {
        let function = self.compiled.get(sha).and_then(|key| self.lua.registry_value::<Function>(key).ok());
        function.map(|function| function.dump(true)).unwrap_or_default()
    }
    /// The bytecode of a library's text. `None`: there is no memory for it.
    pub(super) fn bytecode(&self, library: &Library) -> Option<Vec<u8>> {
        self.load(library.code(), "@user_function").ok().map(|function| function.dump(true))
    }
    /// A script that was compiled here before.
    pub fn compiled(&self, sha: &Sha) -> Option<Compiled> {
        self.compiled.get(sha).map(|key| Compiled(key.id()))
    }

    /// Runs a function; `call` carries out what it asks for: [`native::CALL`] or [`native::CHECK`]. Unless it has answered, `out` may
    /// have a part of a reply.
    pub fn run(&self, invocation: &Invocation<'_>, call: &mut Serve<'_>, out: &mut Reply) -> Finish {
        let Invocation { function: Compiled(function), keys, argv, running, may_move } = *invocation;
        self.state.is_running.set(true);
        self.state.is_resp3.set(false);
        self.watch.begin(Some(running.clone()));
        self.watch.set_may_move(may_move);
        let memory = &*self.watch.memory;
        let writer = Writer { tables: 0, start: out.len(), out, memory, is_script_resp3: false, error: None };
        let mut start = Start { function, keys, argv, is_resp3: &self.state.is_resp3, writer, written: None };
        let result = self.server.during(call, || self.starter.call::<Option<Value>>(start.pointer()));
        self.state.is_running.set(false);
        match (self.watch.finish(), start.written, result) {
            (None, Some(Ok(())), _) => Finish::Answered(start.writer.error),
            (None, Some(Err(TooLong)), _) if memory.is_lowered() => {
                Finish::Broken("not enough memory".into())
            }
            (None, Some(Err(TooLong)), _) => Finish::Broken("the reply is too long".into()),
            (None, None, Ok(error)) => Finish::Failed(error.unwrap_or(Value::Nil)),
            (None, None, Err(mlua::Error::MemoryError(_))) => Finish::Broken("not enough memory".into()),
            (None, None, Err(error)) => Finish::Broken(error.to_string()),
            (Some(End::Moved), ..) => Finish::Moved,
            (Some(End::Aborted), _, Ok(Some(error))) => Finish::Failed(error),
            (Some(_), _, result) => Finish::Ended(result.ok().flatten()),
        }
    }

    /// Loads a library's code and collects the functions that it registers.
    pub fn collect(&mut self, code: &[u8]) -> Result<Collected, Error> {
        let globals = self.load_globals.as_ref().expect("an interpreter for functions");
        let set = |table: &Table| self.sandbox.meta.raw_set("__index", table);
        let broken = |e: mlua::Error| Error::err(&format!("Error registering functions: {e}"));
        set(globals).map_err(broken)?;
        let result = self.register(code);
        set(&self.sandbox.behind).map_err(broken)?;
        let collected = self.collected.borrow_mut().take();
        result.map(|()| collected.expect("it was there while the library was loaded"))
    }

    fn register(&self, code: &[u8]) -> Result<(), Error> {
        let function = self
            .load(code, "@user_function")
            .map_err(|text| Error::err(&format!("Error compiling function: {text}")))?;
        let callbacks = self.lua.create_table().map_err(|e| Error::err(&e.to_string()))?;
        *self.collected.borrow_mut() = Some(Collected { functions: Vec::new(), callbacks });
        self.watch.begin(None);
        let result = self.plain_runner.call::<(bool, Value)>(function);
        let text = match (self.watch.finish(), result) {
            (Some(_), _) => "ERR FUNCTION LOAD timeout".to_string(),
            (None, Ok((true, _))) => return Ok(()),
            (None, Ok((false, Value::Table(table)))) => match super::convert::ScriptError::of(&table) {
                Some(error) => String::from_utf8_lossy(&error.text).into_owned(),
                None => "ERR unknown error".into(),
            },
            (None, Ok((false, value))) => {
                let text = super::convert::to_bytes(&value).unwrap_or_else(|| b"unknown error".to_vec());
                format!("ERR {}", String::from_utf8_lossy(&text))
            }
            (None, Err(error)) => format!("ERR {error}"),
        };
        Err(Error::err(&format!("Error registering functions: {text}")))
    }

    /// A function of a library, which is loaded if it is not there or is another one by now.
    pub fn function(&mut self, library: &Arc<Library>, name: &str) -> Result<Compiled, Error> {
        let Some((_, functions)) = self.libraries.get(&library.name).filter(|(l, _)| Arc::ptr_eq(l, library))
        else {
            self.load_library(library)?;
            return self.function(library, name);
        };
        functions.get(name).map(|key| Compiled(key.id())).ok_or_else(|| Error::text("ERR Function not found"))
    }

    fn load_library(&mut self, library: &Arc<Library>) -> Result<(), Error> {
        self.keep_libraries(|other| other.name != library.name);
        let callbacks = self.collect(library.code())?.callbacks;
        let functions = callbacks.pairs::<String, RegistryKey>().collect::<mlua::Result<_>>();
        let functions = functions.map_err(|e| Error::err(&format!("Error registering functions: {e}")))?;
        self.libraries.insert(library.name.clone(), (library.clone(), functions));
        Ok(())
    }

    /// Drops libraries that are not among these any more.
    pub fn keep_libraries(&mut self, is_current: impl Fn(&Arc<Library>) -> bool) {
        self.libraries.retain(|_, (library, _)| is_current(library));
        self.lua.expire_registry_values();
    }
}

/// Libraries see only what they need to register their functions.
fn load_globals(
    lua: &Lua,
    sandbox: &Sandbox,
    state: &Rc<State>,
    collected: &Rc<RefCell<Option<Collected>>>,
) -> mlua::Result<Table> {
    let redis = api::common(lua, state)?;
    let collected = collected.clone();
    let register = direct::function(lua, "register_function", move |args, _| {
        super::library::register(args, &mut collected.borrow_mut())
    })?;
    redis.raw_set("register_function", register)?;
    let globals = lua.create_table()?;
    let server = api::server(lua, &redis)?;
    for (name, table) in [("redis", redis), ("server", server)] {
        table.set_metatable(Some(sandbox.no_such_global(lua)?))?;
        globals.raw_set(name, sandbox.protect(lua, &table)?)?;
    }
    globals.set_metatable(Some(sandbox.no_such_global(lua)?))?;
    Ok(globals)
}
