//! The commands of a script that runs: whether each may run, the locks that it needs, and its reply. The checks and their texts follow
//! Redis 7.0's `script.c`.

use super::aside::Commands;
use super::cache::ScriptFlags;
use super::control::{End, Running};
use super::debug::Debugger;
use super::interpreter::Interpreter;
use super::known::Known;
use super::native::{self, Served};
use super::reach;
use crate::acl::Context;
use crate::error::KEYS_IN_USE;
use crate::execute::admission::{self, Route};
use crate::execute::command_context::Waiting;
use crate::execute::locks::Places;
use crate::execute::outcome::{Again, Unfinished};
use crate::execute::session::Face;
use crate::execute::waiting::Wanted;
use crate::execute::{self, Outcome, away};
use crate::keys::{Keys, SizeLimit};
use crate::spec::table::Spec;
use crate::spec::{Handler, flag};
use crate::{Args, Error, ExecContext, Session};
use proto::Slot;
use proto::resp::Reply;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::TokenHeld;
use storage::lock_queue::{LockSet, Ticket};

/// Looks for the slot's holder to go, before the script is given up or moves. A slot is held for microseconds.
const LOCK_SPINS_MAX: usize = 2000;

pub(super) type Slots = SmallVec<[Slot; 4]>;

/// What a run may count on.
pub(super) struct Terms<'g> {
    pub is_oom: bool,
    pub token: Option<TokenHeld<'g>>,
    /// It takes the token before it acts, or when it leaves its worker.
    pub wants_token: bool,
    /// It is part of a transaction. Any other script may begin again, as long as it has not acted.
    pub is_queued: bool,
}

/// Why a command of a script is not carried out.
enum Refusal {
    Error(Error),
    /// The script ends here.
    End(End),
    /// It would hold up the worker.
    NotOnWorker,
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        Refusal::Error(error)
    }
}

#[cold]
fn refused<T>(text: &'static str) -> Result<T, Refusal> {
    Err(Refusal::Error(Error::text(text)))
}

/// Tells what a command answered, an error twice as Redis does: as what a script gets, and as the reply.
#[cold]
fn tell_reply(debugger: &Debugger, reply: &[u8]) {
    if reply.first() == Some(&b'-') {
        debugger.tell_error(reply.strip_suffix(b"\r\n").unwrap_or(reply));
    }
    debugger.tell_reply(reply);
}

/// A script as far as it has run.
pub(super) struct Run<'r, 'g> {
    pub context: &'r mut ExecContext<'g>,
    pub keys: &'r mut Keys<'g>,
    pub client: &'r mut Session,
    /// What its commands see of that.
    pub session: Session,
    pub vm: &'r Interpreter,
    pub known: &'r Known,
    pub is_ro: bool,
    pub running: &'r Arc<Running>,
    pub terms: Terms<'g>,
    /// The slots whose keys it declared or has used.
    pub slots: Slots,
    pub again: Option<Again>,
    pub has_written: bool,
    /// It has done what a second run would do again.
    pub has_acted: bool,
    pub declared_keys: Args<'r>,
    /// Keys that it has used in a slot that moves key by key, with their databases. The other node cannot have them, even if the
    /// script deletes them here.
    pub local_keys: BTreeSet<(u16, Vec<u8>)>,
    /// It runs again where it would have to wait for the disk, while it has not acted.
    pub gives_up: bool,
    /// It runs on a worker, and can move to another thread.
    pub is_on_worker: bool,
    pub debugger: Option<Rc<Debugger>>,
}

impl Commands for Run<'_, '_> {
    fn serve(&mut self, what: i32, args: Option<Args>, out: &mut Reply) -> Option<Served> {
        let served = self.answer(what, args, out);
        self.running.note_slots(self.keys.locks.len());
        served
    }
    fn leave_worker(&mut self) -> Session {
        // The stage is the worker's. What it has of this script's slots must stand before the script's writes.
        std::mem::take(&mut self.context.local.staging).commit(self.context.engine);
        Wanted::by_script(&self.slots, self.terms.wants_token).note_held(self.context, self.client);
        self.client.lend()
    }
    fn move_aside(&mut self) {
        (self.is_on_worker, self.gives_up) = (false, false);
        self.keys.size_limit = SizeLimit::NONE;
        // Now, so that a long script does not begin again after all its work.
        if let Err(Refusal::End(end)) = self.take_token() {
            self.vm.watch().set_end(end);
        }
    }
    fn ticked(&self) -> u64 {
        self.context.local.ticked
    }
}

impl Run<'_, '_> {
    fn answer(&mut self, what: i32, args: Option<Args>, out: &mut Reply) -> Option<Served> {
        if what == native::CALL && self.vm.watch().has_ended() {
            return Some(Served::Ended);
        }
        let (text, served) = match args {
            None => {
                ("ERR Lua redis lib command arguments must be strings or integers".into(), Served::Uncounted)
            }
            Some([]) => {
                ("ERR Please specify at least one argument for this redis lib call".into(), Served::Uncounted)
            }
            Some([[level], line]) if what == native::LOG => {
                self.context.host.log(*level, line);
                return Some(Served::Uncounted);
            }
            Some(args) if what == native::CHECK => match self.acl_check(args, out) {
                Ok(()) => return Some(Served::Uncounted),
                Err(text) => (text.into(), Served::Uncounted),
            },
            Some(args) => match self.call_from_lua(args, out) {
                Ok(()) => return Some(Served::Counted),
                Err(Refusal::NotOnWorker) => return None,
                Err(Refusal::Error(refusal)) => {
                    self.keys.stats.count_error(refusal.code());
                    (refusal.to_string(), Served::Counted)
                }
                Err(Refusal::End(end)) => {
                    self.vm.watch().set_end(end);
                    return Some(Served::Ended);
                }
            },
        };
        self.debugger.iter().for_each(|debugger| debugger.tell_refusal(&text));
        out.clear();
        out.error(&text);
        Some(served)
    }

    /// `redis.acl_check_cmd`: whether the script's user may run a command.
    #[cold]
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
        if out.is_cut() {
            self.vm.watch().memory.count_refusal();
            return refused(storage::meter::SHARE_IS_FULL);
        }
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
            if let [slot] = *slots
                && route != Route::Here
            {
                self.check_presence(spec, args, slot, route)?;
            }
            self.look_for_values(spec, args)?;
            self.begin_writing(spec)?;
            self.check_effects(spec)?;
            self.keys.take_places(places);
            Ok(())
        });
        if let Err(refusal) = result {
            self.keys.stats.commands[spec.id].rejected.add(u64::from(matches!(refusal, Refusal::Error(_))));
            return Err(refusal);
        }
        self.keys.note_rights(&self.session, spec, args);
        out.set_bytes_max(self.vm.watch().memory.reply_bytes_max());
        // The time since the last command is the script's alone.
        self.context.local.lap(self.context.ticks);
        match spec.command.run {
            Handler::Keys(_) => {
                match execute::run_one(self.context, spec, args, None, out, self.keys, Waiting::InScript) {
                    None => {}
                    Some(Unfinished::Again(Again::Elsewhere)) if self.is_on_worker => {
                        return Err(Refusal::NotOnWorker);
                    }
                    // The node's first rule across slots is newer than this run, and another client holds its partner.
                    Some(_) => out.error(KEYS_IN_USE),
                }
                if self.session.remembers_keys() && spec.has(flag::READONLY) {
                    execute::remember_keys(self.context, self.keys, spec, args);
                }
                // They name the arguments by their addresses, which the next command's may have.
                self.keys.set_places(Default::default());
            }
            Handler::Host if spec.has(flag::MAY_REPLICATE) && !self.keys.has_room_for_message() => {
                return refused("ERR The script has reached its limit of 256 MiB of published messages");
            }
            Handler::Host | Handler::Engine(_) => {
                let is_done = match spec.command.run {
                    Handler::Host => {
                        if self.context.exclusive.is_some() && reach::needs_gate(spec, || false) {
                            // It may lock the slot that was used last.
                            self.keys.locks.release();
                        }
                        let (context, session) = (&mut *self.context, &mut self.session);
                        matches!(
                            execute::run_nested_host(context, session, self.keys, spec, args, out),
                            Outcome::Done
                        )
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

    #[inline]
    fn check_effects(&self, spec: &Spec) -> Result<(), Refusal> {
        let memory = &self.vm.watch().memory;
        if memory.has_room_for_effects(self.keys.held_bytes()) || !spec.has(flag::WRITE | flag::MAY_REPLICATE)
        {
            return Ok(());
        }
        memory.count_refusal();
        refused(storage::meter::SHARE_IS_FULL)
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
        let flags = self.known.flags;
        let has = |set: u32| flags.has(set) && !flags.has(ScriptFlags::COMPAT);
        if (self.is_ro || has(ScriptFlags::NO_WRITES)) && spec.has(flag::WRITE | flag::MAY_REPLICATE) {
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
            let flags = self.known.flags;
            return match flags.has(ScriptFlags::COMPAT | ScriptFlags::ALLOW_CROSS_SLOT) {
                true => refused(NOT_LOCAL),
                false => refused("ERR Script attempted to access keys that do not hash to the same slot"),
            };
        }
        Ok(route)
    }

    /// In a slot that moves key by key: whether the command's keys are at this node.
    #[cold]
    fn check_presence(&mut self, spec: &Spec, args: Args, slot: Slot, route: Route) -> Result<(), Refusal> {
        admission::check_database(self.context, spec.command.flags)
            .and(admission::check_patterns(spec, args))
            .or_else(|_| refused(NOT_LOCAL))?;
        let places = spec.key_positions(args).unwrap_or_default();
        let keys: Vec<_> = places.iter().map(|place| (self.session.db, args[*place].to_vec())).collect();
        if !keys.iter().all(|key| self.local_keys.contains(key) || self.keys.peek(&key.1).is_some()) {
            admission::check_presence(self.context, &self.session, route, self.keys, spec, args, slot)
                .or_else(|_| refused(NOT_LOCAL))?;
        }
        let is_new = |key: &&_| !self.local_keys.contains(*key);
        // The source has said that it lacks the declared keys. It may still have any other.
        let is_declared =
            |(db, key): &&(u16, Vec<u8>)| *db == self.client.db && self.declared_keys.contains(&&key[..]);
        if keys.iter().filter(is_new).any(|key| !is_declared(&key) && self.keys.peek(&key.1).is_none()) {
            return refused(NOT_LOCAL);
        }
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
                let wanted = Wanted::by_script(std::slice::from_ref(slot), false);
                if self.may_begin_again() && wanted.yields(self.context, self.client) {
                    return self.give_up(Again::Paused(*slot));
                }
                self.lock_slot(*slot)?;
                if !self.is_on_worker {
                    wanted.note_held(self.context, self.client);
                }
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

    #[inline(never)]
    fn lock_slot(&mut self, slot: Slot) -> Result<(), Refusal> {
        let Some(token) = self.terms.token.as_ref().filter(|_| !self.is_on_worker) else {
            for _ in 0..LOCK_SPINS_MAX {
                if self.keys.locks.try_extend(&[slot]) {
                    return Ok(());
                }
                std::hint::spin_loop();
            }
            return if self.terms.token.is_none() && !self.terms.wants_token {
                self.give_up(Again::NeedsGate)
            } else if self.may_begin_again() {
                self.give_up(Again::Held(slot))
            } else {
                Err(Refusal::NotOnWorker)
            };
        };
        let mut ticket = Ticket::default();
        while !self.keys.locks.extend_soon(slot, token) {
            if self.running.is_killed() || self.running.is_stopped() {
                return Err(Refusal::End(End::Killed));
            }
            if self.may_begin_again() {
                return self.give_up(Again::Held(slot));
            }
            // Later scripts leave the slot to it. It does not sleep, since earlier waiters may need its other slots.
            let wanted = LockSet::new(&[slot], false);
            self.context.engine.keyspace.lock_queue().miss(&mut ticket, &wanted, &wanted, true);
        }
        Ok(())
    }

    /// It holds slots meanwhile, so it gives up soon.
    fn take_token(&mut self) -> Result<(), Refusal> {
        if !self.terms.wants_token || self.terms.token.is_some() {
            return Ok(());
        }
        self.terms.token = self.context.engine.keyspace.token().take_briefly();
        if self.terms.token.is_none() { self.give_up(Again::Elsewhere) } else { Ok(()) }
    }

    fn may_begin_again(&self) -> bool {
        !self.terms.is_queued && !self.has_acted
    }

    /// Gives up if values of this command's keys have to be read first. A script that has acted reads them under its locks.
    fn look_for_values(&mut self, spec: &Spec, args: Args) -> Result<(), Refusal> {
        let gives_up = self.gives_up && self.may_begin_again();
        if !gives_up && !self.is_on_worker {
            return Ok(());
        }
        self.keys.set_gives_up(true);
        let is_lacking = self.keys.lacks_values(spec, args);
        self.keys.set_gives_up(false);
        if !is_lacking {
            return Ok(());
        }
        if gives_up {
            return self.give_up(Again::Cold);
        }
        self.keys.effects.guests.take_wanted();
        Err(Refusal::NotOnWorker)
    }

    #[cold]
    fn give_up<T>(&mut self, again: Again) -> Result<T, Refusal> {
        if again == Again::NeedsGate {
            self.known.source.needs_gate().store(true, Ordering::Relaxed);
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
            self.take_token()?;
            self.has_acted = true;
            self.vm.watch().set_may_move(false);
        }
        let is_on_copies = self.debugger.as_ref().is_some_and(|debugger| debugger.copies().is_some());
        if spec.has(flag::WRITE) && !self.has_written && !is_on_copies {
            if !self.running.begin_writing() {
                return Err(Refusal::End(End::Killed));
            }
            self.has_written = true;
            self.vm.watch().memory.begin_writing();
        }
        Ok(())
    }
}

const NOT_ALLOWED: &str = "ERR This Redis command is not allowed from script";
const NOT_LOCAL: &str = "ERR Script attempted to access a non local key in a cluster node";
