//! One run of a script or function: what it is, whether it may run, and its end. The checks and their texts
//! follow Redis 7.0's `script.c`.

pub(crate) use super::exclusion::may_meet_paused;
pub use crate::spec::ScriptCommand;

use super::LastRun;
use super::aside::Commands;
use super::cache::{Script, ScriptFlags, parse_sha, sha_of};
use super::calls::{Run, Slots, Terms};
use super::control::Running;
use super::convert::{self, ScriptError};
use super::exclusion::{self, Taken};
use super::interpreter::{Compiled, Finish, Invocation, Kind};
use super::known::{Known, Source};
use super::reach::{Bounds, Plan};
use crate::execute::admission;
use crate::execute::exec_context::Ran;
use crate::execute::locks::Locks;
use crate::execute::outcome::Again;
use crate::execute::waiting::Wanted;
use crate::execute::{self, Outcome};
use crate::keys::{Keys, SizeLimit, evict};
use crate::spec::flag;
use crate::spec::table::Spec;
use crate::{Args, Engine, Error, ExecContext, Session};
use mlua::Value;
use proto::resp::Reply;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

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
        if self.is_ro || self.known.flags.has(ScriptFlags::NO_WRITES) {
            // It can always begin again, so it finds out as it runs.
            return Ok(Bounds::default());
        }
        self.bounds_of_bytecode(context, args)
    }

    #[inline]
    fn bounds_of_bytecode(&self, context: &mut ExecContext, args: Args) -> Result<Bounds, Error> {
        let table = &context.engine.table;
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
#[doc(hidden)]
pub fn flags_of(engine: &Engine, command: ScriptCommand, args: Args, declared: u64) -> u64 {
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
fn check(
    context: &ExecContext,
    session: &Session,
    prepared: &Prepared,
    args: Args,
    is_oom: bool,
) -> Result<(), Error> {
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
        // In a cluster a key or the router leads to a primary.
        let stays_here = context.cluster.is_none()
            || args[2] == b"0" && session.face == crate::execute::session::Face::Cluster;
        if is_refused && stays_here {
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
    if let Err(error) = check(context, session, &prepared, args, is_oom) {
        return Ok(fail(context, spec, args, session.db, &error, out));
    }
    // Its undeclared keys may be at either end of a move. A router has it wait for the end, so that it does not fail half way.
    if route != admission::Route::Here
        && session.face != crate::execute::session::Face::Cluster
        && prepared.bounds_of_bytecode(context, args)?.reach != super::reach::Reach::Declared
    {
        return Err(Error::TryAgain);
    }
    let script = exclusion::Script {
        bounds: prepared.bounds(context, args)?,
        needs_gate: prepared.known.source.needs_gate().load(Ordering::Relaxed),
        slots: &slots,
    };
    let may_write = script.bounds.may_act
        && !prepared.known.flags.has(ScriptFlags::NO_WRITES)
        && !context.status.is_replica;
    let (token, wants_token) = match exclusion::take(context, session, &script)? {
        Taken::Runs(token) => (token, false),
        Taken::TakesTokenLater => (None, true),
        Taken::Not(outcome) => return Ok(outcome),
    };
    let has_token = wants_token || token.is_some();
    let wanted = Wanted::by_script(&slots, has_token);
    if let Some(outcome) = wanted.await_turn(context, session)? {
        return Ok(outcome);
    }
    let locks = match Locks::take_for_client(context, &slots) {
        Ok(locks) => locks,
        Err(slot) => return wanted.wait_for(context, session, Some(slot)),
    };
    // A script on a worker is listed only if it moves.
    if context.local.scripts.aside.is_none() {
        wanted.note_held(context, session);
    }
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
    if keys.may_lack_keys()
        && may_write
        && let Some(absence) = keys.recall_for(spec, args, false)
    {
        execute::conclude(context, session, &mut keys, &slots);
        return absence.wait_or_refuse();
    }
    if keys.lacks_values(spec, args) {
        execute::conclude(context, session, &mut keys, &slots);
        return Ok(Outcome::Cold);
    }
    let start = out.len();
    let terms = Terms { is_oom, token, wants_token, is_queued: false };
    let again = invoke(context, session, spec, &mut keys, &prepared, args, terms, slots, out);
    let Some(again) = again else { return Ok(Outcome::Done) };
    out.truncate(start);
    match again {
        Again::Held(slot) => Wanted::by_script(&[slot], has_token).wait_for(context, session, Some(slot)),
        again => Ok(again.into()),
    }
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
        let is_oom = !context.status.is_replica && evict::is_full(context);
        check(context, session, &prepared, args, is_oom).map(|()| (prepared, is_oom))
    });
    let prepared = prepared.map_err(|error| fail(context, spec, args, keys.db, &error, out));
    if let Ok((prepared, is_oom)) = prepared {
        let slots = spec.slots(args).unwrap_or_default();
        let terms = Terms { is_oom, token: None, wants_token: false, is_queued: true };
        let again = invoke(context, session, spec, keys, &prepared, args, terms, slots, out);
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

/// Runs the function, and concludes its writes unless it is part of a transaction. Says whether it has to run again.
fn invoke<'g>(
    context: &mut ExecContext<'g>,
    session: &mut Session,
    spec: &'static Spec,
    keys: &mut Keys<'g>,
    prepared: &Prepared,
    args: Args,
    terms: Terms<'g>,
    slots: Slots,
    out: &mut Reply,
) -> Option<Again> {
    let engine = context.engine;
    let started = context.local.ticked;
    context.first_key = None;
    show_to_monitors(context, spec, args, keys.db);
    context.is_script = true;
    let is_eval = prepared.kind == Kind::Eval;
    let name = prepared.known.name.clone();
    let spare = &mut context.local.scripts.spare_command;
    let running =
        Running::with_buffers(name, is_eval, session.is_primary_link, context.now.mono, args, spare);
    let may_hold_any = terms.token.is_some() || terms.wants_token || context.exclusive.is_some();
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
    let aside = context.local.scripts.aside.clone();
    keys.size_limit = SizeLimit::at_scale(aside.is_some(), engine.keyspace.scale());
    // The script gets the replies, and no node that joins a search.
    keys.is_hop = false;
    // It looks ahead itself, command by command.
    let gives_up = keys.set_gives_up(false);
    keys.effects.guests.has_waited = false;
    let invocation = Invocation {
        function: prepared.function,
        keys: &args[prepared.keys.clone()],
        argv: &args[prepared.keys.end..],
        running: &running,
        may_move: context.may_move && !terms.is_queued && aside.is_none(),
    };
    let (start, ticks, out) = (out.len(), context.ticks, RefCell::new(out));
    let mut run = Run {
        session: session.for_script_with(context.local.scripts.user.take()),
        client: session,
        vm: &vm,
        known: &prepared.known,
        is_ro: prepared.is_ro,
        running: &running,
        terms,
        slots,
        again: None,
        has_written: false,
        has_acted: false,
        declared_keys: invocation.keys,
        local_keys: BTreeSet::new(),
        gives_up,
        is_on_worker: aside.is_some(),
        debugger,
        context,
        keys,
    };
    // A script that has moved lets go of all that it holds without its worker, which may be waiting for that.
    let end = |run: Run<'_, 'g>, finish: Finish| {
        let Run { context, keys, client: session, terms: Terms { token, is_queued, .. }, slots, .. } = run;
        // It locks no more slots.
        drop(token);
        engine.scripts.control.end_in(lane, &running);
        vm.watch().json.end(json, flushes);
        context.is_script = false;
        context.local.scripts.user = run.session.into_user();
        context.local.scripts.last = LastRun {
            has_acted: run.has_acted,
            may_loop: prepared.known.source.may_loop(),
            has_waited: std::mem::take(&mut keys.effects.guests.has_waited),
        };
        keys.set_gives_up(gives_up);
        keys.db = db;
        let again = if matches!(finish, Finish::Moved) { Some(Again::Elsewhere) } else { run.again };
        if again.is_none() {
            context.local.lap(context.ticks);
            let (ticks, out) = (context.local.ticked.wrapping_sub(started), &mut **out.borrow_mut());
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
        if !is_queued {
            execute::conclude(context, session, keys, &slots);
        }
        (again, memory.end(vm.lua()))
    };
    let (again, is_usable) = match aside {
        Some(aside) => aside.run(ticks, |serve| vm.run(&invocation, serve, &mut out.borrow_mut()), run, end),
        None => {
            let mut serve = |what, args: Option<Args>, out: &mut Reply| {
                run.serve(what, args, out).expect("it is not on a worker")
            };
            let finish = vm.run(&invocation, &mut serve, &mut out.borrow_mut());
            end(run, finish)
        }
    };
    if is_usable {
        context.local.scripts.put_back(prepared.kind, vm, &engine.scripts);
    }
    if !is_eval && let Some(running) = Arc::into_inner(running) {
        context.local.scripts.spare_command = running.into_buffers();
    }
    again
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
        Finish::Answered(error) => error.or_else(|| out.since(start).starts_with(b"-").then(String::new)),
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
