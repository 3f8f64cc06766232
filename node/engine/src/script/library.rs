//! Libraries of functions: what FUNCTION LOAD keeps, replicates and saves.
//!
//! The node keeps each library's text; each worker's interpreter loads it when one of its functions is first called
//! there. So what a library keeps in local variables is kept by each worker for itself.
//!
//! Invariant: the libraries of the data change only under the exclusive global lock, so that a snapshot has them as they were at its
//! instant. Those that a cluster shares change at any time, and follow in the replication stream as a whole.

use super::cache::ScriptFlags;
use super::convert::to_bytes;
use super::direct::{Stack, Stop};
use super::interpreter::{Interpreter, Kind};
use super::reach::Plan;
use crate::Error;
use mlua::{Function, Table, Value};
use proto::resp::split_inline;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};

/// A function as it is listed.
#[derive(Clone, Debug)]
pub struct LibraryFunction {
    pub name: String,
    pub description: Option<Vec<u8>>,
    pub flags: ScriptFlags,
}

/// A library.
#[derive(Debug)]
pub struct Library {
    pub name: String,
    /// As it was loaded, with its first line.
    pub text: Vec<u8>,
    code_at: usize,
    pub functions: Vec<LibraryFunction>,
    /// It needs more than the slots of its declared keys: its functions run under the exclusive global lock.
    pub needs_gate: std::sync::atomic::AtomicBool,
    /// It has a loop, which may have no end.
    pub may_loop: bool,
    /// By the names of its functions. Made when one of them first runs.
    pub(super) plans: OnceLock<BTreeMap<String, Plan>>,
}

impl Library {
    pub fn code(&self) -> &[u8] {
        &self.text[self.code_at..]
    }
}

/// What a library has registered while it was loaded.
#[derive(Debug)]
pub struct Collected {
    pub functions: Vec<LibraryFunction>,
    /// What is run, by the functions' names.
    pub callbacks: Table,
}

/// The libraries of a node at one moment.
#[derive(Clone, Default, Debug)]
pub struct LibrarySet {
    pub libraries: BTreeMap<String, Arc<Library>>,
    /// By lower-case name: library and place in it.
    functions: BTreeMap<String, (Arc<Library>, usize)>,
}

impl LibrarySet {
    /// A function by its name in any case.
    pub fn function(&self, name: &[u8]) -> Option<(&Arc<Library>, &LibraryFunction)> {
        let name = std::str::from_utf8(name).ok()?.to_ascii_lowercase();
        let (library, place) = self.functions.get(&name)?;
        Some((library, &library.functions[*place]))
    }
    pub fn functions_len(&self) -> usize {
        self.functions.len()
    }
    pub fn has(&self, library: &Arc<Library>) -> bool {
        self.libraries.get(&library.name).is_some_and(|l| Arc::ptr_eq(l, library))
    }
    /// Bytes of the libraries' texts.
    pub fn bytes(&self) -> usize {
        self.libraries.values().map(|l| l.text.len() + l.name.len()).sum()
    }

    fn unlink(&mut self, name: &str) -> bool {
        let Some(library) = self.libraries.remove(name) else { return false };
        library
            .functions
            .iter()
            .for_each(|function| _ = self.functions.remove(&function.name.to_ascii_lowercase()));
        true
    }

    /// Adds a library. `Err`: one of its functions is there already; nothing was changed.
    fn link(&mut self, library: Arc<Library>) -> Result<(), Error> {
        for function in &library.functions {
            if self.functions.contains_key(&function.name.to_ascii_lowercase()) {
                return Err(Error::err(&format!("Function {} already exists", function.name)));
            }
        }
        for (place, function) in library.functions.iter().enumerate() {
            self.functions.insert(function.name.to_ascii_lowercase(), (library.clone(), place));
        }
        self.libraries.insert(library.name.clone(), library);
        Ok(())
    }

    /// These libraries and that of a text, and its name.
    pub(crate) fn with_loaded(&self, text: &[u8], is_replace: bool) -> Result<(LibrarySet, String), Error> {
        let header = Header::parse(text)?;
        // Before the code runs, as Redis does.
        if !is_replace {
            self.check_new(&header.name)?;
        }
        let (mut next, name) = (self.clone(), header.name.clone());
        next.unlink(&name);
        next.link(Arc::new(header.run(text)?))?;
        Ok((next, name))
    }

    /// These libraries and those of several texts.
    pub(crate) fn with_restored(
        &self,
        texts: &[Vec<u8>],
        policy: RestorePolicy,
    ) -> Result<LibrarySet, Error> {
        let mut restored = LibrarySet::default();
        for text in texts {
            let library = Header::parse(text)?.run(text)?;
            restored.check_new(&library.name)?;
            restored.link(Arc::new(library))?;
        }
        if policy == RestorePolicy::Flush {
            return Ok(restored);
        }
        let mut next = self.clone();
        for library in restored.libraries.values() {
            if next.unlink(&library.name) && policy != RestorePolicy::Replace {
                return Err(Error::err(&format!("Library {} already exists", library.name)));
            }
        }
        restored.libraries.into_values().try_for_each(|library| next.link(library))?;
        Ok(next)
    }

    pub(crate) fn without(&self, name: &[u8]) -> Result<LibrarySet, Error> {
        let mut next = self.clone();
        let is_found = std::str::from_utf8(name).is_ok_and(|name| next.unlink(name));
        is_found.then_some(next).ok_or(Error::text("ERR Library not found"))
    }

    /// The libraries of these texts alone. Those that this set has are not compiled again.
    pub fn with_only<'t>(&self, texts: impl Iterator<Item = &'t [u8]>) -> Result<LibrarySet, Error> {
        let mut next = LibrarySet::default();
        for text in texts {
            let header = Header::parse(text)?;
            next.check_new(&header.name)?;
            next.link(match self.libraries.get(&header.name).filter(|known| known.text == text) {
                Some(known) => known.clone(),
                None => Arc::new(header.run(text)?),
            })?;
        }
        Ok(next)
    }

    /// Whether both have the same texts.
    pub fn is_like(&self, other: &LibrarySet) -> bool {
        let mut pairs = self.libraries.values().zip(other.libraries.values());
        self.libraries.len() == other.libraries.len()
            && pairs.all(|(a, b)| Arc::ptr_eq(a, b) || a.text == b.text)
    }

    fn check_new(&self, name: &str) -> Result<(), Error> {
        match self.libraries.contains_key(name) {
            true => Err(Error::err(&format!("Library '{name}' already exists"))),
            false => Ok(()),
        }
    }
}

/// The libraries of a node.
#[derive(Default, Debug)]
pub struct Libraries {
    set: RwLock<Arc<LibrarySet>>,
    /// Those that a cluster shares. They hide `set`, which files and a primary's stream go on changing.
    decided: RwLock<Option<Arc<LibrarySet>>>,
    changes: AtomicU64,
}

/// What FUNCTION RESTORE does with libraries that are there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestorePolicy {
    Append,
    Replace,
    Flush,
}

impl Libraries {
    /// Those that clients call.
    pub fn set(&self) -> Arc<LibrarySet> {
        let decided = self.decided.read().unwrap_or_else(PoisonError::into_inner).clone();
        decided.unwrap_or_else(|| self.of_data())
    }
    /// Has clients call the libraries of the cluster; `None`: those of the data again.
    pub fn set_decided(&self, set: Option<Arc<LibrarySet>>) {
        *self.decided.write().unwrap_or_else(PoisonError::into_inner) = set;
        self.changes.fetch_add(1, Ordering::AcqRel);
    }
    /// Those that files and the replication stream have brought.
    pub fn of_data(&self) -> Arc<LibrarySet> {
        self.set.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
    /// Changes whenever the libraries do.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }
    pub(crate) fn replace(&self, set: LibrarySet) {
        *self.set.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(set);
        self.changes.fetch_add(1, Ordering::AcqRel);
    }

    /// Loads a library's text; returns its name. Nothing is changed on an error.
    pub fn load(&self, text: &[u8], is_replace: bool) -> Result<String, Error> {
        let (set, name) = self.of_data().with_loaded(text, is_replace)?;
        self.replace(set);
        Ok(name)
    }

    pub fn delete(&self, name: &[u8]) -> Result<(), Error> {
        self.replace(self.of_data().without(name)?);
        Ok(())
    }

    pub fn flush(&self) {
        self.replace(LibrarySet::default());
    }

    /// Loads the texts of several libraries: all or none.
    pub fn restore(&self, texts: &[Vec<u8>], policy: RestorePolicy) -> Result<(), Error> {
        self.replace(self.of_data().with_restored(texts, policy)?);
        Ok(())
    }
}

/// The first line of a library.
struct Header {
    name: String,
    code_at: usize,
}

impl Header {
    fn parse(text: &[u8]) -> Result<Header, Error> {
        if !text.starts_with(b"#!") {
            return Err(Error::text("ERR Missing library metadata"));
        }
        let invalid = Error::text("ERR Invalid library metadata");
        let code_at = memchr::memchr(b'\n', text).ok_or(invalid.clone())?;
        let parts = split_inline(&text[..code_at]).filter(|p| !p.is_empty()).ok_or(invalid)?;
        let mut name: Option<String> = None;
        for part in &parts[1..] {
            let shown = String::from_utf8_lossy(part).into_owned();
            let Some(value) = part.get(..5).filter(|p| p.eq_ignore_ascii_case(b"name=")).map(|_| &part[5..])
            else {
                return Err(Error::err(&format!("Invalid metadata value given: {shown}")));
            };
            if name.is_some() {
                return Err(Error::text(
                    "ERR Invalid metadata value, name argument was given multiple times",
                ));
            }
            name = Some(String::from_utf8_lossy(value).into_owned());
        }
        let name = name.ok_or(Error::text("ERR Library name was not given"))?;
        if !is_name(name.as_bytes()) {
            return Err(Error::text(NAME_ERROR));
        }
        let engine = String::from_utf8_lossy(&parts[0][2..]).into_owned();
        if !engine.eq_ignore_ascii_case("lua") {
            return Err(Error::err(&format!("Engine '{engine}' not found")));
        }
        Ok(Header { name, code_at })
    }

    /// Runs the code in an interpreter of its own and keeps what it registers.
    fn run(self, text: &[u8]) -> Result<Library, Error> {
        let mut interpreter = Interpreter::new(Kind::Function);
        let collected = interpreter.collect(&text[self.code_at..])?;
        let functions = collected.functions;
        if functions.is_empty() {
            return Err(Error::text("ERR No functions registered"));
        }
        Ok(Library {
            name: self.name,
            text: text.to_vec(),
            code_at: self.code_at,
            functions,
            needs_gate: Default::default(),
            may_loop: super::cache::may_loop(text),
            plans: OnceLock::new(),
        })
    }
}

const NAME_ERROR: &str = "ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one character long";

fn is_name(name: &[u8]) -> bool {
    !name.is_empty() && name.iter().all(|c| c.is_ascii_alphanumeric() || *c == b'_')
}

fn raise<T>(text: &str) -> Result<T, Stop> {
    Err(Stop::Reply(text.strip_prefix("ERR ").unwrap_or(text).into()))
}

/// `redis.register_function`. `collected`: `None` while no library is loaded.
pub(super) fn register(args: &mut Stack, collected: &mut Option<Collected>) -> Result<(), Stop> {
    let Some(collected) = collected else {
        return raise("redis.register_function can only be called on FUNCTION LOAD command");
    };
    let (function, callback) = match &args.values()?[..] {
        [named] => named_arguments(named)?,
        [name, callback] => {
            let Some(name) = to_bytes(name) else {
                return raise("first argument to redis.register_function must be a string");
            };
            let Value::Function(callback) = callback else {
                return raise("second argument to redis.register_function must be a function");
            };
            (
                LibraryFunction { name: text(name), description: None, flags: ScriptFlags::default() },
                callback.clone(),
            )
        }
        _ => return raise("wrong number of arguments to redis.register_function"),
    };
    if !is_name(function.name.as_bytes()) {
        return raise(NAME_ERROR);
    }
    if !collected.callbacks.raw_get::<Value>(function.name.as_str())?.is_nil() {
        return raise("Function already exists in the library");
    }
    collected.callbacks.raw_set(function.name.as_str(), callback)?;
    collected.functions.push(function);
    Ok(())
}

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8_lossy(&bytes).into_owned()
}

fn named_arguments(named: &Value) -> Result<(LibraryFunction, Function), Stop> {
    let Value::Table(named) = named else {
        return raise(
            "calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).",
        );
    };
    let (mut name, mut description, mut callback) = (None, None, None);
    let mut flags = ScriptFlags::default();
    for pair in named.pairs::<Value, Value>() {
        let (key, value) = pair?;
        let Some(key) = to_bytes(&key) else {
            return raise("named argument key given to redis.register_function is not a string");
        };
        match key.to_ascii_lowercase().as_slice() {
            b"function_name" => match to_bytes(&value) {
                Some(bytes) => name = Some(text(bytes)),
                None => {
                    return raise("function_name argument given to redis.register_function must be a string");
                }
            },
            b"description" => match to_bytes(&value) {
                Some(bytes) => description = Some(bytes),
                None => {
                    return raise("description argument given to redis.register_function must be a string");
                }
            },
            b"callback" => match value {
                Value::Function(f) => callback = Some(f),
                _ => {
                    return raise("callback argument given to redis.register_function must be a function");
                }
            },
            b"flags" => match value {
                Value::Table(table) => flags = read_flags(&table)?,
                _ => {
                    return raise(
                        "flags argument to redis.register_function must be a table representing function flags",
                    );
                }
            },
            _ => return raise("unknown argument given to redis.register_function"),
        }
    }
    let Some(name) = name else {
        return raise("redis.register_function must get a function name argument");
    };
    let Some(callback) = callback else {
        return raise("redis.register_function must get a callback argument");
    };
    Ok((LibraryFunction { name, description, flags }, callback))
}

fn read_flags(table: &Table) -> Result<ScriptFlags, Stop> {
    let mut flags = ScriptFlags::default();
    for i in 1.. {
        let value: Value = table.raw_get(i)?;
        if value.is_nil() {
            break;
        }
        match to_bytes(&value).and_then(|name| ScriptFlags::by_name(&name, true)) {
            Some(flag) => flags.add(flag),
            None => return raise("unknown flag given"),
        }
    }
    Ok(flags)
}
