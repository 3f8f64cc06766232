//! Commands that run on copies of keys, in an engine of their own: a script that is debugged, and whatever needs keys of several shards
//! together.

use super::away::by_slot;
use super::exec_context::{Host, HostOutcome, Ran, Status};
use super::propagate::{Feed, Unit};
use super::split::other_db;
use crate::acl::{Context, Denied};
use crate::script::cache::parse_sha;
use crate::script::{self, Scripts};
use crate::settings::EvictionPolicy;
use crate::spec::{Handler, flag};
use crate::stats::Stats;
use crate::{Args, Engine, Error, ExecContext, Session, Settings, Spec, execute};
use proto::resp::{Reply, arguments, encode_command};
use proto::{Slot, lock};
use std::any::Any;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use storage::{Collection, Keyspace, Series};

/// A key as its owner has shown it.
pub struct Dumped {
    pub key: Vec<u8>,
    /// The reply to DUMP; `None`: there is no such key.
    pub payload: Option<Vec<u8>>,
    /// The reply to PEXPIRETIME.
    pub expire_ms: i64,
}

/// A database and a key.
#[doc(hidden)]
pub type Name = (u16, Vec<u8>);

/// What the owners of the copies have said beside them.
#[doc(hidden)]
#[derive(Default)]
pub struct Conditions {
    /// As `notify-keyspace-events`.
    pub events: u32,
    /// One of them has no memory left, so the commands run as at a full server.
    pub is_full: bool,
    /// Slots, each with a database, that have no other keys than the copies.
    pub whole_slots: BTreeSet<(u16, Slot)>,
}

/// What a run on copies has come to.
#[doc(hidden)]
pub enum Verdict {
    Ran(Changes),
    /// It has met these other keys of the same slots. It is to run again with them.
    Needs(BTreeSet<Name>),
}

#[doc(hidden)]
#[derive(Default)]
pub struct Changes {
    /// Of the last command.
    pub reply: Vec<u8>,
    /// The commands that make the same changes to the keys themselves.
    pub writes: Vec<Write>,
    /// Keyspace events: the slot of the key, the channel and the text.
    pub events: Vec<(Slot, Vec<u8>, Vec<u8>)>,
    /// The commands that have run, each with its database and without long values, for the owners to judge.
    pub calls: BTreeSet<(u16, Vec<u8>)>,
}

#[doc(hidden)]
pub struct Write {
    /// `None`: any shard may run it.
    pub slot: Option<Slot>,
    pub db: u16,
    pub command: Vec<u8>,
    pub flags: u64,
    /// The owner may refuse its type.
    pub needs_consent: bool,
}

/// An engine that is empty between two runs. Its thread keeps it together with a [`crate::Local`], so that scripts stay compiled.
#[doc(hidden)]
pub struct Scratch {
    engine: Engine,
    writes: Arc<Writes>,
    stats: Stats,
    seed: [u64; 2],
    /// Flushes of the node's scripts and changes of its libraries, when they were last taken over.
    scripts_seen: Option<(u64, u64)>,
    /// The id and the ticks of each command that the client itself has sent, in the last run.
    pub times: Vec<(usize, u64)>,
}

impl Scratch {
    /// `scripts` is empty, and lets the caller stop a script. The first half of `seed` decides the order of the elements of copies.
    pub fn new(like: &Engine, scripts: Arc<Scripts>, seed: [u64; 2]) -> Scratch {
        let writes = Arc::<Writes>::default();
        let engine = Engine { feed: writes.clone(), scripts, ..own_engine(like, seed) };
        Scratch {
            stats: Stats::new(engine.table.len()),
            engine,
            writes,
            seed,
            scripts_seen: None,
            times: Vec::new(),
        }
    }

    /// Runs a client's commands, at the time of `context`. `Err`: they have used more than the slots
    /// of the copies, or a copy cannot be made.
    pub fn run(
        &mut self,
        context: &mut ExecContext,
        session: &mut Session,
        copies: &[(u16, &Dumped)],
        commands: &[(&'static Spec, Vec<Vec<u8>>)],
        conditions: &Conditions,
    ) -> Result<Verdict, Error> {
        self.take_scripts(context.engine, commands);
        self.engine.keyspace.query_share().set_max(context.engine.keyspace.query_share().room());
        // The owners of the keys judge memory, copies and homes.
        let settings = Settings {
            maxmemory: 0,
            min_replicas_to_write: 0,
            region_homes: Default::default(),
            notify_keyspace_events: conditions.events,
            thresholds: storage::Thresholds { hash_seed: self.seed[0], ..context.settings.thresholds },
            ..context.settings.clone()
        };
        let full = conditions.is_full.then(|| Settings {
            maxmemory: 1,
            maxmemory_policy: EvictionPolicy::NoEviction,
            ..settings.clone()
        });
        let mut host =
            Confined::new(context.host, copies, &conditions.whole_slots, self.engine.keyspace.databases());
        let restored = copies.iter().try_for_each(|(db, copy)| self.restore(*db, copy, &settings, &mut host));
        if restored.is_ok() && host.needs.is_empty() {
            let closed = self.engine.keyspace.gate().close();
            let mut own = ExecContext {
                engine: &self.engine,
                settings: &settings,
                cluster: None,
                status: Status::default(),
                watched: 0,
                report_ticks: 0,
                is_tracked: false,
                may_move: false,
                first_key: None,
                exclusive: Some(&closed),
                yield_point: None,
                input: None,
                stats: &self.stats,
                local: context.local,
                host: &mut host,
                ..*context
            };
            let mut out = Reply::new(session.is_resp3);
            session.never_waits = true;
            for (at, (spec, args)) in commands.iter().enumerate() {
                // Those before the last one are only queued.
                if let Some(full) = full.as_ref().filter(|_| at + 1 == commands.len()) {
                    (own.settings, own.beside_bytes) = (full, full.maxmemory + 1);
                    own.watched = super::admission::watched(&own.status, full);
                }
                out.clear();
                let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
                execute(&mut own, session, &Ok(spec), &args, None, &mut out);
            }
            host.changes.reply = out.take();
        }
        self.times = host.times;
        let writes = self.take_writes();
        self.empty(copies);
        restored?;
        match host.beyond {
            _ if !host.needs.is_empty() => Ok(Verdict::Needs(host.needs)),
            Some(what) => Err(beyond(what)),
            None => Ok(Verdict::Ran(Changes { writes, ..host.changes })),
        }
    }

    /// Puts a copy into the keyspace. A time series needs the other keys of its rules.
    fn restore(&self, db: u16, copy: &Dumped, settings: &Settings, host: &mut Confined) -> Result<(), Error> {
        let Dumped { key, payload: Some(payload), expire_ms } = copy else { return Ok(()) };
        let value = storage::rdb::restore(payload, &settings.thresholds)
            .map_err(|error| Error::err(&format!("A key of another shard cannot be copied: {error}")))?;
        let (keyspace, slot) = (&self.engine.keyspace, Slot::of_key(key));
        let partners = Series::of(value.as_ref()).into_iter().flat_map(Series::partners);
        partners
            .filter(|other| Slot::of_key(other) == slot)
            .for_each(|other| host.uses((db, other.to_vec())));
        let expire_ms = (*expire_ms >= 0).then_some(*expire_ms);
        drop(keyspace.lock_wait(slot).db_mut(db).insert(key, keyspace.hash(key), value, expire_ms));
        Ok(())
    }

    fn take_scripts(&mut self, node: &Engine, commands: &[(&'static Spec, Vec<Vec<u8>>)]) {
        let (theirs, own) = (&node.scripts, &self.engine.scripts);
        let now = Some((theirs.cache.flushes(), theirs.libraries.changes()));
        if std::mem::replace(&mut self.scripts_seen, now) != now {
            own.cache.flush();
            own.libraries.set_decided(Some(theirs.libraries.set()));
        }
        for (_, args) in commands.iter().filter(|(spec, _)| spec.has(flag::SCRIPT)) {
            let sha = parse_sha(&args[1]).filter(|sha| own.cache.get(sha).is_none());
            let known = sha.and_then(|sha| theirs.cache.get(&sha));
            known.iter().for_each(|script| script::run::keep(&self.engine, &script.body));
        }
        self.engine.rdb_version.store(node.rdb_version.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    fn take_writes(&self) -> Vec<Write> {
        let mut writes = Vec::new();
        for (db, command) in self.writes.take() {
            let args = arguments(&command).expect("the engine has encoded it");
            let spec = self.engine.table.resolve_replayed(&args).expect("it has run");
            let (flags, slots) = (spec.command.flags, spec.slots(&args).unwrap_or_default());
            let needs_consent = super::lend::newer_type(spec, &args).is_some();
            if slots.len() <= 1 {
                let slot = slots.first().copied().or(shard_channel(spec, &args));
                drop(args);
                writes.push(Write { slot, db, command, flags, needs_consent });
                continue;
            }
            for (slot, places) in by_slot(spec, &args).expect("the engine has split the others") {
                let mut command = Vec::new();
                encode_command(&Vec::from_iter(places.iter().map(|place| args[*place])), &mut command);
                writes.push(Write { slot: Some(slot), db, command, flags, needs_consent });
            }
        }
        writes
    }

    fn empty(&mut self, copies: &[(u16, &Dumped)]) {
        let keyspace = &self.engine.keyspace;
        for (db, Dumped { key, .. }) in copies {
            drop(keyspace.lock_wait(Slot::of_key(key)).db_mut(*db).remove(key, keyspace.hash(key)));
        }
        if (0..keyspace.databases()).any(|db| keyspace.len(db) > 0) {
            self.engine.keyspace = Arc::new(Keyspace::new(keyspace.databases(), self.seed));
        }
    }
}

/// The slot of SPUBLISH.
fn shard_channel(spec: &Spec, args: Args) -> Option<Slot> {
    (spec.has(flag::PUBSUB) && !spec.command.keys.is_empty()).then(|| Slot::of_key(args[1]))
}

fn beyond(what: &str) -> Error {
    Error::Text(format!("CROSSSLOT A script with keys of several shards may use only the slots of its declared keys, and this one uses {what}").into())
}

/// What commands on copies have come to.
pub struct Run {
    /// Of the last one.
    pub reply: Vec<u8>,
    /// The encoded commands that make the same changes to the keys themselves.
    pub writes: Vec<u8>,
}

/// Runs a client's commands on copies of `keys`, in an engine that is made for them. `scripts` is empty, and lets the caller stop a script.
/// `Err`: they have used more than these keys, or a copy cannot be made.
pub fn run(
    context: &mut ExecContext,
    session: &mut Session,
    (keys, commands): (&[Dumped], &[(&'static Spec, Vec<Vec<u8>>)]),
    scripts: Arc<Scripts>,
    seed: [u64; 2],
) -> Result<Run, Error> {
    let copies = Vec::from_iter(keys.iter().map(|copy| (session.db, copy)));
    match Scratch::new(context.engine, scripts, seed).run(
        context,
        session,
        &copies,
        commands,
        &Conditions::default(),
    )? {
        Verdict::Needs(_) => Err(beyond("other keys")),
        Verdict::Ran(Changes { reply, writes, .. }) => {
            Ok(Run { reply, writes: writes.into_iter().flat_map(|write| write.command).collect() })
        }
    }
}

/// An empty engine with the commands of `like`. Its feed has no reader.
pub(crate) fn own_engine(like: &Engine, seed: [u64; 2]) -> Engine {
    Engine {
        keyspace: Arc::new(Keyspace::new(like.keyspace.databases(), seed)),
        table: like.table.clone(),
        feed: Arc::new(NoFeed),
        mirror: Arc::new(crate::NoMirror),
        scripts: Arc::default(),
        search: Arc::default(),
        rdb_version: like.rdb_version.load(Ordering::Relaxed).into(),
    }
}

struct NoFeed;

impl Feed for NoFeed {
    fn is_attached(&self) -> bool {
        false
    }
    fn append(&self, _slot: Option<Slot>, _unit: &Unit) -> u64 {
        0
    }
}

/// A feed that keeps the encoded commands, with their databases.
#[derive(Default)]
struct Writes(Mutex<Vec<(u16, Vec<u8>)>>);

impl Writes {
    fn take(&self) -> Vec<(u16, Vec<u8>)> {
        std::mem::take(&mut lock(&self.0))
    }
}

impl Feed for Writes {
    fn is_attached(&self) -> bool {
        true
    }
    fn append(&self, _slot: Option<Slot>, unit: &Unit) -> u64 {
        lock(&self.0).extend(unit.ops().map(|(db, bytes)| (db, bytes.to_vec())));
        0
    }
    fn takes_single_slots(&self) -> bool {
        true
    }
}

/// The node, for commands that have copies of some keys. It is told of each command, and notes those that use more.
struct Confined<'a> {
    node: &'a mut dyn Host,
    databases: u16,
    names: BTreeSet<Name>,
    slots: BTreeSet<Slot>,
    whole_slots: &'a BTreeSet<(u16, Slot)>,
    needs: BTreeSet<Name>,
    beyond: Option<&'static str>,
    /// Of the key whose event is published next.
    event_slot: Slot,
    changes: Changes,
    times: Vec<(usize, u64)>,
}

impl<'a> Confined<'a> {
    fn new(
        node: &'a mut dyn Host,
        copies: &[(u16, &Dumped)],
        whole_slots: &'a BTreeSet<(u16, Slot)>,
        databases: u16,
    ) -> Confined<'a> {
        Confined {
            node,
            databases,
            names: copies.iter().map(|(db, copy)| (*db, copy.key.clone())).collect(),
            slots: copies.iter().map(|(_, copy)| Slot::of_key(&copy.key)).collect(),
            whole_slots,
            needs: BTreeSet::new(),
            beyond: None,
            event_slot: Slot::default(),
            changes: Changes::default(),
            times: Vec::new(),
        }
    }

    fn uses(&mut self, name: Name) {
        let slot = Slot::of_key(&name.1);
        if !self.slots.contains(&slot) {
            self.beyond = Some("other keys");
        } else if name.0 < self.databases
            && !self.names.contains(&name)
            && !self.whole_slots.contains(&(name.0, slot))
        {
            self.needs.insert(name);
        }
    }
}

impl Host for Confined<'_> {
    fn run(
        &mut self,
        spec: &'static Spec,
        args: Args,
        session: &mut Session,
        out: &mut Reply,
    ) -> Result<HostOutcome, Error> {
        let is_held = shard_channel(spec, args).is_none_or(|slot| self.slots.contains(&slot));
        if spec.has(flag::PUBSUB) && spec.has(flag::MAY_REPLICATE) && is_held {
            // The message is sent with the writes, when it is known that they count.
            out.int(0);
            return Ok(HostOutcome::Replayed);
        }
        if spec.has(flag::WAITS) && spec.command.group == crate::spec::Group::Generic {
            // WAIT and WAITAOF: this node cannot count the copies of other shards.
            out.raw(if args.len() > 3 { b"*2\r\n:0\r\n:0\r\n" } else { b":0\r\n" });
            return Ok(HostOutcome::Done);
        }
        if spec.has(flag::ADMIN | flag::WRITE | flag::WHOLE_DB) || !spec.command.keys.is_empty() {
            self.beyond = Some("a command of the server");
            return Err(Error::CrossSlot);
        }
        self.node.run(spec, args, session, out)
    }
    fn ran(&mut self, ran: &Ran) {
        /// No rule of a user is about a longer argument, unless that is a key or a channel.
        const JUDGED_BYTES_MAX: usize = 64;
        let Ran { spec, args, db, .. } = *ran;
        if !ran.is_script {
            self.times.push((spec.id, ran.ticks));
        }
        let places = spec.key_positions(args).unwrap_or_default();
        let has_pattern = spec.has(flag::ANY_KEY) && script::reach::has_pattern(args);
        if spec.has(flag::WHOLE_DB | flag::EXCLUSIVE | flag::SCATTERED) || has_pattern {
            self.beyond = Some("other keys");
        } else if matches!(spec.command.run, Handler::Engine(_)) {
            self.beyond = Some("a command of the server");
        }
        places.iter().for_each(|place| self.uses((db, args[*place].to_vec())));
        other_db(spec, args).into_iter().for_each(|(db, key)| self.uses((db, key.to_vec())));
        let is_channel = |at: usize| at == 1 && spec.has(flag::PUBSUB);
        let is_kept =
            |at: usize| args[at].len() <= JUDGED_BYTES_MAX || is_channel(at) || places.contains(&at);
        let mut call = Vec::new();
        encode_command(
            &Vec::from_iter((0..args.len()).map(|at| if is_kept(at) { args[at] } else { b"" })),
            &mut call,
        );
        self.changes.calls.insert((db, call));
    }
    fn report_ticks(&self) -> u64 {
        0
    }
    fn dispose(&mut self, garbage: Vec<Box<dyn Any + Send>>) {
        drop(garbage);
    }
    fn will_publish_about(&mut self, key: &[u8]) {
        self.event_slot = Slot::of_key(key);
    }
    fn publish(&mut self, channel: &[u8], message: &[u8]) {
        self.changes.events.push((self.event_slot, channel.to_vec(), message.to_vec()));
    }
    fn denied(&mut self, denied: &Denied, context: Context, spec: &Spec, args: Args, session: &Session) {
        self.node.denied(denied, context, spec, args, session);
    }
    fn log(&mut self, level: u8, line: &[u8]) {
        self.node.log(level, line);
    }
}
