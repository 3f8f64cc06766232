//! One run of a script or function: what it is, whether it may run, its commands, its end. The checks and their texts
//! follow Redis 7.0's `script.c`.

pub(crate) use super::exclusion::may_meet_paused;
pub use crate::spec::ScriptCommand;

use super::cache::{Script, ScriptFlags, parse_sha, sha_of};
use super::control::{End, Running};
use super::convert::{self, ScriptError};
use super::debug::Debugger;
use super::exclusion::{self, Taken};
use super::interpreter::{Compiled, Finish, Interpreter, Invocation, Kind};
use super::known::{Known, Source};
use super::native::Served;
use super::reach::{self, Bounds, Plan};
use super::{LastRun, native};
use crate::acl::Context;
use crate::error::KEYS_IN_USE;
use crate::execute::admission::{self, Route};
use crate::execute::command_context::Waiting;
use crate::execute::exec_context::Ran;
use crate::execute::locks::{Locks, Places};
use crate::execute::outcome::Again;
use crate::execute::session::Face;
use crate::execute::{self, Outcome, away};
use crate::keys::{Keys, SizeLimit, evict};
use crate::spec::table::Spec;
use crate::spec::{Handler, flag};
use crate::{Args, Engine, Error, ExecContext, Session};
use mlua::Value;
use proto::Slot;
use proto::resp::Reply;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::TokenHeld;

/// Looks for the slot's holder to go, before the script is given up. A slot is held for microseconds.
const LOCK_SPINS_MAX: usize = 2000;

pub(crate) const NO_SCRIPT: Error = Error::text("NOSCRIPT No matching script. Please use EVAL.");

/// A script that was found and compiled.
struct Prepared {
    known: Rc<Known>,
    function: Compiled,
    is_ro: bool,
    kind: Kind,
    /// Places of its keys among the arguments.
    pub(crate) keys: Range<usize>,
}

impl Prepared {
    /// What it may do with these arguments.
    fn bounds(&self, context: &mut ExecContext, args: Args) -> Result<Bounds, Error> {
        let table = &context.engine.table;
        if self.is_ro || self.known.flags.has(ScriptFlags::NO_WRITES) {
            // It can always begin again, so it finds out as it runs.
            return Ok(Bounds::default());
        }
        let vm = context.local.scripts.last_vm(self.kind);
        let plan = match &self.known.source {
            Source::Script(script) => {
                script.plan.get_or_init(|| Plan::of_script(&vm.script_bytecode(&script.sha), table))
            }
            Source::Library(library) => {
                let plans = match library.plans.get() {
                    Some(plans) => plans,
                    None => {
                        let dump = vm.bytecode(library);
                        let dump =
                            dump.ok_or(Error::text("ERR Error compiling function: not enough memory"))?;
                        let names = library.functions.iter().map(|function| function.name.as_str());
                        library.plans.get_or_init(|| Plan::of_library(&dump, names, table))
                    }
                };
                &plans[&*self.known.name]
            }
        };
        Ok(plan.bounds(table, &args[self.keys.clone()], &args[self.keys.end..]))
    }
}

/// How many keys the arguments declare.
fn count_keys(args: Args, not_a_number: Error) -> Result<Range<usize>, Error> {
    let count = crate::text::number::parse_i64(args[2]).ok_or(not_a_number)?;
    if count > args.len() as i64 - 3 {
        return Err(Error::text("ERR Number of keys can't be greater than number of args"));
    }
    match usize::try_from(count) {
        Ok(count) => Ok(3..3 + count),
        Err(_) => Err(Error::text("ERR Number of keys can't be negative")),
    }
}

fn prepare(context: &mut ExecContext, command: ScriptCommand, args: Args) -> Result<Prepared, Error> {
    let is_ro = command.is_ro();
    match command {
        ScriptCommand::Eval { is_sha, .. } => {
            if is_sha && args[1].len() != 40 {
                return Err(NO_SCRIPT);
            }
            let keys = count_keys(args, Error::NotInteger)?;
            let sha = if is_sha { parse_sha(args[1]).ok_or(NO_SCRIPT)? } else { sha_of(args[1]) };
            let scripts = &mut context.local.scripts;
            let known = scripts.known.script(&context.engine.scripts, &sha);
            let compiled = scripts.vm(Kind::Eval, &context.engine.scripts).compiled(&sha);
            let (known, function) = match known.zip(compiled) {
                Some(found) => found,
                None => {
                    let (script, function) =
                        compile(context, find_script(context.engine, args[1], is_sha)?, false)?;
                    (context.local.scripts.known.add_script(script), function)
                }
            };
            Ok(Prepared { known, function, is_ro, kind: Kind::Eval, keys })
        }
        ScriptCommand::Function { .. } => {
            let known = context.local.scripts.known.function(&context.engine.scripts, args[1]);
            let known = known.ok_or(Error::text("ERR Function not found"))?;
            let keys = count_keys(args, Error::text("ERR Bad number of keys provided"))?;
            let Source::Library(library) = &known.source else { unreachable!("a function has a library") };
            let vm = context.local.scripts.vm(Kind::Function, &context.engine.scripts);
            let function = vm.function(library, &known.name)?;
            Ok(Prepared { known, function, is_ro, kind: Kind::Function, keys })
        }
    }
}

/// Flags of a script's command, as the script says; as they are declared where it does not.
pub(crate) fn flags_of(engine: &Engine, command: ScriptCommand, args: Args, declared: u64) -> u64 {
    let flags = match command {
        ScriptCommand::Eval { is_sha, .. } => find_script(engine, args[1], is_sha).ok().map(|s| s.flags),
        ScriptCommand::Function { .. } => {
            engine.scripts.libraries.set().function(args[1]).map(|(_, function)| function.flags)
        }
    };
    flags
        .filter(|flags| !flags.has(ScriptFlags::COMPAT))
        .map_or(declared, |flags| flags.command_flags(declared))
}

fn find_script(engine: &Engine, text: &[u8], is_sha: bool) -> Result<Arc<Script>, Error> {
    let cache = &engine.scripts.cache;
    if is_sha {
        return parse_sha(text).and_then(|sha| cache.get(&sha)).ok_or(NO_SCRIPT);
    }
    match cache.get(&sha_of(text)) {
        Some(script) => Ok(script),
        None => new_script(engine, text),
    }
}

/// A script that is neither compiled nor in the cache.
pub fn new_script(engine: &Engine, text: &[u8]) -> Result<Arc<Script>, Error> {
    let names_whole_db =
        |word: &[u8]| engine.table.by_name(word).is_some_and(|s| s.has(flag::EXCLUSIVE | flag::WHOLE_DB));
    Script::new(text, names_whole_db).map(Arc::new).map_err(|text| Error::err(&text))
}

/// Compiles a script here, and puts it into the cache if it compiles.
fn compile(
    context: &mut ExecContext,
    script: Arc<Script>,
    is_kept: bool,
) -> Result<(Arc<Script>, Compiled), Error> {
    let vm = context.local.scripts.vm(Kind::Eval, &context.engine.scripts);
    let function = vm.compile(&script).map_err(not_compiled)?;
    Ok((context.engine.scripts.cache.insert(script, is_kept), function))
}

fn not_compiled(text: impl std::fmt::Display) -> Error {
    Error::err(&format!("Error compiling script (new function): {text}"))
}

/// Whether SCRIPT LOAD would take this text. Nothing changes.
pub fn check_text(engine: &Engine, text: &[u8]) -> Result<(), Error> {
    let script = new_script(engine, text)?;
    super::Interpreter::new(Kind::Eval).compile(&script).map(drop).map_err(not_compiled)
}

/// SCRIPT LOAD: returns the SHA-1.
pub fn load(context: &mut ExecContext, text: &[u8]) -> Result<String, Error> {
    let script = match context.engine.scripts.cache.get(&sha_of(text)) {
        Some(script) => script,
        None => new_script(context.engine, text)?,
    };
    compile(context, script, true).map(|(script, _)| script.name.to_string())
}

/// Has the cache know a script, as EVAL does, without compiling it. A router keeps its clients' scripts so, and hands them to owners.
pub fn keep(engine: &Engine, text: &[u8]) {
    if engine.scripts.cache.get(&sha_of(text)).is_none()
        && let Ok(script) = new_script(engine, text)
    {
        engine.scripts.cache.insert(script, false);
    }
}

/// Whether a script of these flags may run here. Follows `scriptPrepareForRun`.
fn check(context: &ExecContext, session: &Session, prepared: &Prepared, is_oom: bool) -> Result<(), Error> {
    let flags = prepared.known.flags;
    let status = &context.status;
    let is_stale = status.is_replica && !status.is_link_up && !context.settings.replica_serve_stale_data;
    if flags.has(ScriptFlags::COMPAT) {
        return match is_stale {
            true => Err(Error::text(
                "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
            )),
            false => Ok(()),
        };
    }
    if flags.has(ScriptFlags::NO_CLUSTER) && !admission::is_one_server(context, session) {
        return Err(Error::text("ERR Can not run script on cluster, 'no-cluster' flag is set."));
    }
    if is_stale && !flags.has(ScriptFlags::ALLOW_STALE) {
        return Err(Error::text(
            "MASTERDOWN Link with MASTER is down, replica-serve-stale-data is set to 'no' and 'allow-stale' flag is not set on the script.",
        ));
    }
    if !flags.has(ScriptFlags::NO_WRITES) {
        let is_refused = status.is_replica && context.settings.replica_read_only && !session.is_primary_link;
        if is_refused && context.cluster.is_none() {
            return Err(Error::text("READONLY Can not run script with write flag on readonly replica"));
        }
        if prepared.is_ro {
            return Err(Error::text("ERR Can not execute a script with write flag using *_ro command."));
        }
    }
    if is_oom && !flags.has(ScriptFlags::ALLOW_OOM | ScriptFlags::NO_WRITES) {
        return Err(Error::text(
            "OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'",
        ));
    }
    Ok(())
}

/// Runs EVAL and its kin for a client.
pub(crate) fn execute(
    context: &mut ExecContext,
    session: &mut Session,
    spec: &'static Spec,
    command: ScriptCommand,
    args: Args,
    out: &mut Reply,
) -> Result<Outcome, Error> {
    let debugger = context.local.scripts.debugger.clone();
    debugger.iter().for_each(|debugger| debugger.open());
    let prepared = match prepare(context, command, args) {
        Ok(prepared) => prepared,
        // The router may have the text, or send the command to a node that has it.
        Err(error) if error == NO_SCRIPT && session.marks_refusals => return Err(error),
        Err(error) => return Ok(fail(context, spec, args, session.db, &error, out)),
    };
    let flags = prepared.known.flags.command_flags(spec.command.flags);
    if context.status.is_paused
        && !command.is_ro()
        && flags & (flag::WRITE | flag::MAY_REPLICATE) != 0
        && !session.is_primary_link
    {
        return Ok(Outcome::again_later());
    }
    if !prepared.known.flags.has(ScriptFlags::COMPAT) {
        admission::admit_as(context, session, spec, args, flags)?;
    }
    // Here, since no slot may be locked yet.
    let has_limit = context.settings.maxmemory > 0 && !session.is_primary_link;
    let is_oom = has_limit && evict::make_room(context).is_err();
    let needs_room =
        !command.is_ro() && !prepared.known.flags.has(ScriptFlags::ALLOW_OOM | ScriptFlags::NO_WRITES);
    if is_oom && needs_room && context.status.is_room_coming {
        return Ok(Outcome::again_later());
    }
    let slots = spec.slots(args).unwrap_or_default();
    let route = admission::route(context, session, &slots, flags)?;
    if let Err(error) = check(context, session, &prepared, is_oom) {
        return Ok(fail(context, spec, args, session.db, &error, out));
    }
    let script = exclusion::Script {
        bounds: prepared.bounds(context, args)?,
        needs_gate: prepared.known.source.needs_gate().load(Ordering::Relaxed),
        may_loop: prepared.known.source.may_loop(),
        slots: &slots,
    };
    let token = match exclusion::take(context, session, &script)? {
        Taken::Runs(token) => token,
        Taken::Not(outcome) => return Ok(outcome),
    };
    let locks = match Locks::take_for_client(context, &slots) {
        Ok(locks) => locks,
        Err(slot) => return execute::held(context, slot),
    };
    admission::check_import(session)?;
    let mut keys = execute::keys(context, session, locks);
    if let Some(slot) = execute::paused(&mut keys, session, &slots) {
        keys.give_back(context);
        return Ok(Outcome::Busy(slot));
    }
    let brought = debugger.map_or(Ok(true), |debugger| debugger.bring(&mut keys, spec, args));
    let may_run = brought.and_then(|_| match *slots {
        [slot, ..] => admission::check_presence(context, session, route, &mut keys, spec, args, slot),
        [] => Ok(()),
    });
    if let Err(error) = may_run {
        execute::conclude(context, session, &mut keys, &slots);
        return Err(error);
    }
    if keys.lacks_values(spec, args) {
        execute::conclude(context, session, &mut keys, &slots);
        return Ok(Outcome::Cold);
    }
    let start = out.len();
    let terms = Terms { is_oom, token: token.as_ref(), may_begin_again: true };
    let (slots, again) = invoke(context, session, spec, &mut keys, &prepared, args, terms, slots, out);
    execute::conclude(context, session, &mut keys, &slots);
    let Some(again) = again else { return Ok(Outcome::Done) };
    out.truncate(start);
    if let Again::Held(slot) = again { execute::held(context, slot) } else { Ok(again.into()) }
}

/// Runs EVAL and its kin in a transaction, under the exclusive global lock.
pub(crate) fn execute_queued<'g>(
    context: &mut ExecContext<'g>,
    session: &mut Session,
    spec: &'static Spec,
    command: ScriptCommand,
    args: Args,
    keys: &mut Keys<'g>,
    out: &mut Reply,
) {
    let prepared = prepare(context, command, args).and_then(|prepared| {
        // Room was made, or not, when EXEC came: here slots are locked.
        let is_oom = !context.status.is_replica && evict::is_over(context);
        check(context, session, &prepared, is_oom).map(|()| (prepared, is_oom))
    });
    let prepared = prepared.map_err(|error| fail(context, spec, args, keys.db, &error, out));
    if let Ok((prepared, is_oom)) = prepared {
        let slots = spec.slots(args).unwrap_or_default();
        let terms = Terms { is_oom, token: None, may_begin_again: false };
        let (_, again) = invoke(context, session, spec, keys, &prepared, args, terms, slots, out);
        assert_eq!(again, None, "a script in a transaction runs once");
    }
}

/// Answers for a script that does not begin.
fn fail(
    context: &mut ExecContext,
    spec: &'static Spec,
    args: Args,
    db: u16,
    error: &Error,
    out: &mut Reply,
) -> Outcome {
    show_to_monitors(context, spec, args, db);
    let ticks = context.local.lap(context.ticks);
    if ticks >= context.report_ticks {
        execute::tell(context, spec, args, ticks, db, false);
    }
    let stats = context.stats;
    stats.ran(spec.id, ticks).failed.add(1);
    stats.count_error(error.code());
    out.error(&error.to_string());
    Outcome::Done
}

/// Clients that monitor see a script before the commands that it calls.
fn show_to_monitors(context: &mut ExecContext, spec: &'static Spec, args: Args, db: u16) {
    if context.report_ticks == 0 {
        let is_script = context.is_script;
        context.host.begins(&Ran { spec, args, ticks: 0, db, is_script, is_waiting: false });
    }
}

type Slots = SmallVec<[Slot; 4]>;

/// What a run may count on.
#[derive(Clone, Copy)]
struct Terms<'a> {
    is_oom: bool,
    token: Option<&'a TokenHeld<'a>>,
    /// As long as it has not acted.
    may_begin_again: bool,
}

/// Runs the function; gives the slots whose keys it used, and whether it has to run again.
fn invoke<'g>(
    context: &mut ExecContext<'g>,
    session: &mut Session,
    spec: &'static Spec,
    keys: &mut Keys<'g>,
    prepared: &Prepared,
    args: Args,
    terms: Terms<'_>,
    slots: Slots,
    out: &mut Reply,
) -> (Slots, Option<Again>) {
    let engine = context.engine;
    let started = context.local.ticked;
    context.first_key = None;
    show_to_monitors(context, spec, args, keys.db);
    context.is_script = true;
    let is_eval = prepared.kind == Kind::Eval;
    let name = prepared.known.name.clone();
    let running = Running::new(name, is_eval, session.is_primary_link, context.now.mono, args);
    let may_hold_any = terms.token.is_some() || context.exclusive.is_some();
    let running = Arc::new(if may_hold_any { running } else { running.holding_only(keys.locks.slots()) });
    let lane = *context.local.scripts.lane.get_or_insert_with(|| engine.scripts.control.new_lane());
    engine.scripts.control.begin_in(lane, &running);
    let debugger = context.local.scripts.debugger.clone();
    if let Some(debugger) = &debugger {
        debugger.begin(&running, context.settings.busy_reply_threshold_ms);
    }
    let vm = context.local.scripts.take(prepared.kind);
    vm.state().clock.get_or_init(|| engine.scripts.clock.clone());
    let memory = &vm.watch().memory;
    memory.begin(engine.keyspace.query_share(), !session.is_primary_link);
    let json = &engine.scripts.json[usize::from(!is_eval)];
    let flushes = || if is_eval { engine.scripts.cache.flushes() } else { 0 };
    vm.watch().json.begin(json, flushes);
    let db = keys.db;
    keys.size_limit = SizeLimit::NONE;
    // The script gets the replies, and no node that joins a search.
    keys.is_hop = false;
    // It looks ahead itself, command by command.
    let gives_up = keys.set_gives_up(false);
    keys.effects.guests.has_waited = false;
    let mut run = Run {
        session: session.for_script_with(context.local.scripts.user.take()),
        vm: &vm,
        prepared,
        running: &running,
        terms,
        slots,
        again: None,
        has_written: false,
        has_acted: false,
        local_keys: BTreeSet::new(),
        gives_up,
        debugger,
        context,
        keys,
    };
    let start = out.len();
    let invocation = Invocation {
        function: prepared.function,
        keys: &args[prepared.keys.clone()],
        argv: &args[prepared.keys.end..],
        running: &running,
        may_move: run.context.may_move && terms.may_begin_again,
    };
    let finish = vm.run(
        &invocation,
        &mut |what, args, out| {
            let served = run.serve(what, args, out);
            running.note_slots(run.keys.locks.len());
            served
        },
        out,
    );
    engine.scripts.control.end_in(lane, &running);
    vm.watch().json.end(json, flushes);
    run.context.is_script = false;
    let (mut again, slots) = (run.again, run.slots);
    run.context.local.scripts.user = run.session.into_user();
    run.keys.set_gives_up(gives_up);
    let last = LastRun {
        has_acted: run.has_acted,
        may_loop: prepared.known.source.may_loop(),
        has_waited: std::mem::take(&mut run.keys.effects.guests.has_waited),
    };
    if matches!(finish, Finish::Moved) {
        again = Some(Again::Elsewhere);
    }
    keys.db = db;
    context.local.scripts.last = last;
    if again.is_none() {
        context.local.lap(context.ticks);
        let ticks = context.local.ticked.wrapping_sub(started);
        let error = match finish {
            finish if memory.is_lowered() && finish.is_out_of_memory() => {
                memory.count_refusal();
                out.truncate(start);
                out.error(storage::meter::SHARE_IS_FULL);
                Some("OOM".into())
            }
            finish => answer(finish, &prepared.known.name, running.is_stopped(), out, start),
        };
        if ticks >= context.report_ticks {
            execute::tell(context, spec, args, ticks, db, false);
        }
        let stats = keys.stats.ran(spec.id, ticks);
        if let Some(code) = error {
            stats.failed.add(1);
            if !code.is_empty() {
                keys.stats.count_error(code);
            }
        }
    }
    for (level, line) in vm.take_log() {
        context.host.log(level, &line);
    }
    if memory.end(vm.lua()) {
        context.local.scripts.put_back(prepared.kind, vm, &engine.scripts);
    }
    (slots, again)
}

/// Writes what a script ended with, whose reply begins at `start`. Gives the code of an error; an empty one if it is counted already.
fn answer(finish: Finish, name: &str, is_stopped: bool, out: &mut Reply, start: usize) -> Option<String> {
    let plain = |out: &mut Reply, text: String| {
        out.truncate(start);
        out.error(&text);
        Some("ERR".to_string())
    };
    match finish {
        // One that a command gave and the script returns was counted with the command.
        Finish::Answered(error) => {
            error.or_else(|| (out.as_bytes().get(start) == Some(&b'-')).then(String::new))
        }
        Finish::Failed(Value::Table(table)) => {
            let error = ScriptError::of(&table);
            let Some(mut error) = error else {
                return plain(out, format!("ERR Error running script {name}, unknown error"));
            };
            let code = String::from_utf8_lossy(&error.text).split(' ').next().unwrap_or("ERR").to_string();
            if let Some((source, line)) = error.place {
                error.text.extend(format!(" script: {name}, on {source}:{line}.").bytes());
            }
            convert::put_line(out, b'-', &error.text);
            Some(if error.is_counted { String::new() } else { code })
        }
        Finish::Failed(value) => {
            let text = convert::to_bytes(&value).unwrap_or_else(|| b"execution failure".to_vec());
            let text = String::from_utf8_lossy(&text[..text.len().min(100)]).into_owned();
            plain(out, format!("ERR Error running script {name}, {text}"))
        }
        Finish::Ended(value) => {
            let error = value.and_then(|v| ScriptError::of(v.as_table()?));
            let place = error.and_then(|e| e.place).unwrap_or(("@user_script".into(), "0".into()));
            let text = match is_stopped {
                false => "ERR Script killed by user with SCRIPT KILL...",
                true => "ERR Script ended by the node, which had to go on...",
            };
            plain(out, format!("{text} script: {name}, on {}:{}.", place.0, place.1))
        }
        // It answers when it has run again.
        Finish::Moved => None,
        Finish::Broken(text) => plain(out, format!("ERR Error running script {name}, {text}")),
    }
}

/// Why a command of a script is not carried out.
enum Refusal {
    Error(Error),
    /// The script ends here.
    End(End),
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        Refusal::Error(error)
    }
}

fn refused<T>(text: &'static str) -> Result<T, Refusal> {
    Err(Refusal::Error(Error::text(text)))
}

/// Tells what a command answered, an error twice as Redis does: as what a script gets, and as the reply.
fn tell_reply(debugger: &Debugger, reply: &[u8]) {
    if reply.first() == Some(&b'-') {
        debugger.tell_error(reply.strip_suffix(b"\r\n").unwrap_or(reply));
    }
    debugger.tell_reply(reply);
}

/// A script as far as it has run.
struct Run<'r, 'g> {
    context: &'r mut ExecContext<'g>,
    pub(crate) keys: &'r mut Keys<'g>,
    pub(crate) session: Session,
    vm: &'r Interpreter,
    prepared: &'r Prepared,
    running: &'r Arc<Running>,
    terms: Terms<'r>,
    /// The slots whose keys it declared or has used.
    slots: Slots,
    again: Option<Again>,
    has_written: bool,
    /// It has done what a second run would do again.
    has_acted: bool,
    /// Keys that it has used in a slot that moves key by key, with their databases. The other node cannot have them, even if the
    /// script deletes them here.
    local_keys: BTreeSet<(u16, Vec<u8>)>,
    /// It runs again where it would have to wait for the disk, while it has not acted.
    gives_up: bool,
    debugger: Option<Rc<Debugger>>,
}

impl Run<'_, '_> {
    /// Carries out what the script asks for: see [`native::Serve`].
    fn serve(&mut self, what: i32, args: Option<Args>, out: &mut Reply) -> Served {
        if what == native::CALL && self.vm.watch().has_ended() {
            return Served::Ended;
        }
        let (text, served) = match args {
            None => {
                ("ERR Lua redis lib command arguments must be strings or integers".into(), Served::Uncounted)
            }
            Some([]) => {
                ("ERR Please specify at least one argument for this redis lib call".into(), Served::Uncounted)
            }
            Some(args) if what == native::CHECK => match self.acl_check(args, out) {
                Ok(()) => return Served::Uncounted,
                Err(text) => (text.into(), Served::Uncounted),
            },
            Some(args) => match self.call_from_lua(args, out) {
                Ok(()) => return Served::Counted,
                Err(Refusal::Error(refusal)) => {
                    self.keys.stats.count_error(refusal.code());
                    (refusal.to_string(), Served::Counted)
                }
                Err(Refusal::End(end)) => {
                    self.vm.watch().set_end(end);
                    return Served::Ended;
                }
            },
        };
        self.debugger.iter().for_each(|debugger| debugger.tell_refusal(&text));
        out.clear();
        out.error(&text);
        served
    }

    /// `redis.acl_check_cmd`: whether the script's user may run a command.
    fn acl_check(&mut self, args: Args, out: &mut Reply) -> Result<(), &'static str> {
        self.context.host.renew_user(&mut self.session);
        let spec = self
            .context
            .engine
            .table
            .find(args)
            .or(Err("ERR Invalid command passed to redis.acl_check_cmd()"))?;
        out.set_resp3(true);
        out.bool(self.session.check(spec, args).is_ok());
        Ok(())
    }

    fn call_from_lua(&mut self, args: Args, out: &mut Reply) -> Result<(), Refusal> {
        out.set_resp3(self.vm.state().is_resp3.get());
        if let Some(debugger) = &self.debugger {
            debugger.tell_command(args);
            if let Some(now) = debugger.take_now() {
                self.context.now = now;
                self.keys.now_ms = now.wall.0;
            }
        }
        self.call(args, out)?;
        self.debugger.iter().for_each(|debugger| tell_reply(debugger, out.as_bytes()));
        Ok(())
    }

    /// Carries out a command.
    fn call(&mut self, args: Args, out: &mut Reply) -> Result<(), Refusal> {
        let spec = match self.context.engine.table.resolve(args) {
            Ok(spec) => spec,
            Err(Error::Arity(_)) => {
                return refused("ERR Wrong number of args calling Redis command from script");
            }
            Err(_) => return refused("ERR Unknown Redis command called from script"),
        };
        let result = self.admit(spec, args).and_then(|()| {
            crate::regions::home::refuse_abroad(self.context, &self.session, spec, args)?;
            let mut places = Places::of(&self.context.engine.keyspace, spec, args, &[]);
            let slots = places.number();
            let route = self.route(spec, &slots)?;
            self.bring(spec, args)?;
            self.lock(spec, args, &slots)?;
            self.keys.db = self.session.db;
            self.check_presence(spec, args, &slots, route)?;
            self.look_for_values(spec, args)?;
            self.begin_writing(spec)?;
            self.keys.take_places(places);
            Ok(())
        });
        if let Err(refusal) = result {
            self.keys.stats.commands[spec.id].rejected.add(u64::from(matches!(refusal, Refusal::Error(_))));
            return Err(refusal);
        }
        self.keys.note_rights(&self.session, spec, args);
        match spec.command.run {
            Handler::Keys(_) => {
                if execute::run_one(self.context, spec, args, None, out, self.keys, Waiting::InScript)
                    .is_some()
                {
                    // The node's first rule across slots is newer than this run, and another client holds its partner.
                    out.error(KEYS_IN_USE);
                }
                if self.session.remembers_keys() && spec.has(flag::READONLY) {
                    execute::remember_keys(self.context, self.keys, spec, args);
                }
                // They name the arguments by their addresses, which the next command's may have.
                self.keys.set_places(Default::default());
            }
            Handler::Host | Handler::Engine(_) => {
                let is_done = match spec.command.run {
                    Handler::Host => {
                        if self.context.exclusive.is_some() && reach::needs_gate(spec, || false) {
                            // It may lock the slot that was used last.
                            self.keys.locks.release();
                        }
                        let result = execute::run_host(self.context, &mut self.session, spec, args, out);
                        if let (Outcome::Done, true) = result {
                            self.keys.unit.push(self.keys.db, args);
                        }
                        matches!(result, (Outcome::Done, _))
                    }
                    _ => {
                        execute::run_engine(self.context, spec, args, self.session.db, out);
                        true
                    }
                };
                if !is_done {
                    return refused(NOT_ALLOWED);
                }
            }
            Handler::Flow(_) | Handler::Script(_) | Handler::Container => return refused(NOT_ALLOWED),
        }
        Ok(())
    }

    /// DEBUG SET-DISABLE-DENY-SCRIPTS: what looks at the server or debugs it may run, and nothing that needs a connection
    /// or answers later.
    fn may_be_denied(&self, spec: &Spec) -> bool {
        self.context.engine.scripts.denies_nothing.load(Ordering::Relaxed)
            && spec.has(flag::ADMIN)
            && !spec.has(flag::NO_MULTI | flag::PUBSUB | flag::BLOCKING | flag::WRITE)
    }

    fn admit(&mut self, spec: &Spec, args: Args) -> Result<(), Refusal> {
        if spec.has(flag::NOSCRIPT) && !self.may_be_denied(spec) {
            return refused(NOT_ALLOWED);
        }
        let (status, settings) = (&self.context.status, self.context.settings);
        let is_stale = status.is_replica && !status.is_link_up && !settings.replica_serve_stale_data;
        if is_stale && !spec.has(flag::STALE) {
            return refused("ERR Can not execute the command on a stale replica");
        }
        if self.session.face != Face::Cluster
            && away::is_of_all_keys(spec)
            && !admission::is_one_server(self.context, &self.session)
        {
            let name = &spec.full_name;
            let text = format!(
                "ERR A script runs at one shard, so it cannot call '{name}', which is about all shards"
            );
            return Err(Error::Text(text.into()).into());
        }
        // Rights may have been taken since the script began.
        self.context.host.renew_user(&mut self.session);
        if let Err(denied) = self.session.check(spec, args) {
            self.context.host.denied(&denied, Context::Script, spec, args, &self.session);
            return Err(denied.error_in_script(self.session.denied_user(), spec).into());
        }
        let flags = self.prepared.known.flags;
        let has = |set: u32| flags.has(set) && !flags.has(ScriptFlags::COMPAT);
        if (self.prepared.is_ro || has(ScriptFlags::NO_WRITES)) && spec.has(flag::WRITE | flag::MAY_REPLICATE)
        {
            return refused("ERR Write commands are not allowed from read-only scripts.");
        }
        // Once it has written, a script is not stopped by what its surroundings have become.
        if self.has_written || self.session.is_primary_link {
            return Ok(());
        }
        if spec.has(flag::WRITE) {
            if status.is_replica && settings.replica_read_only {
                return Err(Error::ReadOnlyReplica.into());
            }
            admission::may_write(self.context, spec)?;
        }
        if self.terms.is_oom && spec.has(flag::DENYOOM) && !has(ScriptFlags::ALLOW_OOM) {
            return Err(Error::Oom.into());
        }
        Ok(())
    }

    /// In a cluster: whether the keys are here, and in the slot of the script's other keys.
    fn route(&self, spec: &Spec, slots: &[Slot]) -> Result<Route, Refusal> {
        if self.context.cluster.is_none() || self.session.is_primary_link || slots.is_empty() {
            return Ok(Route::Here);
        }
        let route = admission::route(self.context, &self.session, slots, spec.command.flags);
        let route = match route {
            Ok(route) => route,
            Err(error) => {
                let text = error.to_string();
                return refused(if text.contains("only accepts read") {
                    "ERR Script attempted to execute a write command while the cluster is down and readonly"
                } else if error == Error::CLUSTER_DOWN {
                    "ERR Script attempted to execute a command while the cluster is down"
                } else {
                    NOT_LOCAL
                });
            }
        };
        // Slots move one by one: what one script writes stays in those that it has declared, which is one for most clients.
        if !self.slots.is_empty()
            && !admission::is_one_server(self.context, &self.session)
            && !slots.iter().all(|slot| self.slots.contains(slot))
        {
            let flags = self.prepared.known.flags;
            return match flags.has(ScriptFlags::COMPAT | ScriptFlags::ALLOW_CROSS_SLOT) {
                true => refused(NOT_LOCAL),
                false => refused("ERR Script attempted to access keys that do not hash to the same slot"),
            };
        }
        Ok(route)
    }

    fn check_presence(
        &mut self,
        spec: &Spec,
        args: Args,
        slots: &[Slot],
        route: Route,
    ) -> Result<(), Refusal> {
        let slot = match *slots {
            [slot] if route != Route::Here => slot,
            _ => return Ok(()),
        };
        admission::check_database(self.context, spec.command.flags).or_else(|_| refused(NOT_LOCAL))?;
        let places = spec.key_positions(args).unwrap_or_default();
        let keys: Vec<_> = places.iter().map(|place| (self.session.db, args[*place].to_vec())).collect();
        if !keys.iter().all(|key| self.local_keys.contains(key) || self.keys.peek(&key.1).is_some()) {
            admission::check_presence(self.context, &self.session, route, self.keys, spec, args, slot)
                .or_else(|_| refused(NOT_LOCAL))?;
        }
        let is_new = |key: &&_| !self.local_keys.contains(*key);
        if keys.iter().filter(is_new).any(|key| self.keys.lacks_partner(&key.1, flag::SCRIPT)) {
            return refused(NOT_LOCAL);
        }
        self.local_keys.extend(keys);
        Ok(())
    }

    /// Copies the keys of a command, if the script is debugged on copies.
    fn bring(&mut self, spec: &Spec, args: Args) -> Result<(), Refusal> {
        let Some(debugger) = &self.debugger else { return Ok(()) };
        self.keys.db = self.session.db;
        match debugger.bring(self.keys, spec, args)? {
            true => Ok(()),
            false => Err(Refusal::End(End::Killed)),
        }
    }

    /// Locks what the script has not declared.
    fn lock(&mut self, spec: &Spec, args: Args, slots: &[Slot]) -> Result<(), Refusal> {
        let is_exclusive = self.context.exclusive.is_some();
        if !is_exclusive && reach::needs_gate(spec, || reach::has_pattern(args)) {
            return self.give_up(Again::NeedsGate);
        }
        for slot in slots {
            let Err(place) = self.slots.binary_search(slot) else { continue };
            if !is_exclusive && !self.keys.locks.holds(*slot) {
                self.lock_slot(*slot)?;
            }
            if execute::paused(self.keys, &self.session, &[*slot]).is_some() {
                // For who cannot begin again it is the script's first slot, and about to be another node's.
                return if self.may_begin_again() {
                    self.give_up(Again::Paused(*slot))
                } else {
                    refused(NOT_LOCAL)
                };
            }
            self.slots.insert(place, *slot);
        }
        Ok(())
    }

    fn lock_slot(&mut self, slot: Slot) -> Result<(), Refusal> {
        let Some(token) = self.terms.token else {
            for _ in 0..LOCK_SPINS_MAX {
                if self.keys.locks.try_extend(&[slot]) {
                    return Ok(());
                }
                std::hint::spin_loop();
            }
            return self.give_up(Again::NeedsGate);
        };
        while !self.keys.locks.extend_soon(slot, token) {
            if self.running.is_killed() || self.running.is_stopped() {
                return Err(Refusal::End(End::Killed));
            }
            if self.may_begin_again() {
                return self.give_up(Again::Held(slot));
            }
        }
        Ok(())
    }

    fn may_begin_again(&self) -> bool {
        self.terms.may_begin_again && !self.has_acted
    }

    /// Gives up if values of this command's keys have to be read first. A script that has acted reads them under its locks.
    fn look_for_values(&mut self, spec: &Spec, args: Args) -> Result<(), Refusal> {
        if !self.gives_up || !self.may_begin_again() {
            return Ok(());
        }
        self.keys.set_gives_up(true);
        let is_lacking = self.keys.lacks_values(spec, args);
        self.keys.set_gives_up(false);
        if is_lacking { self.give_up(Again::Cold) } else { Ok(()) }
    }

    fn give_up<T>(&mut self, again: Again) -> Result<T, Refusal> {
        if again == Again::NeedsGate {
            self.prepared.known.source.needs_gate().store(true, Ordering::Relaxed);
        }
        if !self.may_begin_again() {
            // A fault of `reach`. To end the node would lose more.
            return refused(
                "ERR Internal error: the script went beyond what was known of it. Please report this",
            );
        }
        self.again = Some(again);
        Err(Refusal::End(End::NeedsGate))
    }

    fn begin_writing(&mut self, spec: &Spec) -> Result<(), Refusal> {
        if spec.has(flag::WRITE | flag::MAY_REPLICATE) && !self.has_acted {
            self.has_acted = true;
            self.vm.watch().set_may_move(false);
        }
        let is_on_copies = self.debugger.as_ref().is_some_and(|debugger| debugger.copies().is_some());
        if spec.has(flag::WRITE) && !self.has_written && !is_on_copies {
            if !self.running.begin_writing() {
                return Err(Refusal::End(End::Killed));
            }
            self.has_written = true;
            self.vm.watch().memory.stop_refusing();
        }
        Ok(())
    }
}

const NOT_ALLOWED: &str = "ERR This Redis command is not allowed from script";
const NOT_LOCAL: &str = "ERR Script attempted to access a non local key in a cluster node";
