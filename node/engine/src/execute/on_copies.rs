//! Commands that run on copies of keys, in an engine of their own: a script that is debugged, and one whose keys are of several shards.

use super::exec_context::{Host, HostOutcome, Ran, Status};
use super::propagate::{Feed, Unit};
use crate::acl::{Context, Denied};
use crate::keys::partners;
use crate::script::cache::parse_sha;
use crate::script::{self, Scripts};
use crate::spec::{Handler, flag};
use crate::stats::Stats;
use crate::{Args, Engine, Error, ExecContext, Session, Settings, Spec, execute};
use proto::resp::Reply;
use std::any::Any;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use storage::{Collection, Keyspace, Series};

/// A key as its owner has shown it.
pub struct Dumped {
    pub key: Vec<u8>,
    /// The reply to DUMP; `None`: there is no such key.
    pub payload: Option<Vec<u8>>,
    /// The reply to PEXPIRETIME.
    pub expire_ms: i64,
}

/// What commands on copies have come to.
pub struct Run {
    /// Of the last one.
    pub reply: Vec<u8>,
    /// The encoded commands that make the same changes to the keys themselves.
    pub writes: Vec<u8>,
}

/// Runs a client's commands on copies of `keys`. `scripts` is empty, and lets the caller stop a script. `Err`: they have used more than
/// these keys, or a copy cannot be made.
pub fn run(
    context: &mut ExecContext,
    session: &mut Session,
    (keys, commands): (&[Dumped], &[(&'static Spec, Vec<Vec<u8>>)]),
    scripts: Arc<Scripts>,
    seed: [u64; 2],
) -> Result<Run, Error> {
    let writes = Arc::<Writes>::default();
    let engine = Engine { feed: writes.clone(), scripts, ..own_engine(context.engine, seed) };
    for (_, args) in commands.iter().filter(|(spec, _)| spec.has(flag::SCRIPT)) {
        let known = parse_sha(&args[1]).and_then(|sha| context.engine.scripts.cache.get(&sha));
        known.iter().for_each(|script| script::run::keep(&engine, &script.body));
    }
    // The owners of the keys judge memory and copies, and tell of events.
    let settings = Settings { maxmemory: 0, min_replicas_to_write: 0, ..context.settings.clone() };
    let names = keys.iter().map(|dumped| &dumped.key[..]).collect();
    let mut host =
        Confined { node: context.host, names, db: session.db, beyond: None, linked: BTreeSet::new() };
    let (stats, closed) = (Stats::new(engine.table.len()), engine.keyspace.gate().close());
    let mut own = ExecContext {
        engine: &engine,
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
        stats: &stats,
        local: context.local,
        host: &mut host,
        ..*context
    };
    let mut out = Reply::new(session.is_resp3);
    let restore = engine.table.declared(b"restore").expect("RESTORE is declared");
    let mut restorer = Session::new(0);
    restorer.db = session.db;
    for Dumped { key, payload, expire_ms } in keys {
        let Some(payload) = payload else { continue };
        let at = expire_ms.max(&0).to_string();
        out.clear();
        execute(
            &mut own,
            &mut restorer,
            &Ok(restore),
            &[b"RESTORE", key, at.as_bytes(), payload, b"ABSTTL"],
            None,
            &mut out,
        );
        if out.as_bytes() != b"+OK\r\n" {
            return Err(Error::err(&format!(
                "A key of another shard cannot be copied: {}",
                out.as_bytes().escape_ascii()
            )));
        }
    }
    writes.take();
    let apart =
        Vec::from_iter(keys.iter().filter(|own| lacks_partner(&engine.keyspace, session.db, &own.key, keys)));
    for (spec, args) in commands {
        out.clear();
        execute(
            &mut own,
            session,
            &Ok(spec),
            &args.iter().map(Vec::as_slice).collect::<Vec<_>>(),
            None,
            &mut out,
        );
    }
    if apart.iter().any(|own| host.linked.contains(&own.key)) {
        host.beyond = Some("the other key of a compaction rule");
    }
    let has_moved_a_key =
        (0..engine.keyspace.databases()).any(|db| db != host.db && engine.keyspace.len(db) > 0);
    match host.beyond.or(has_moved_a_key.then_some("another database")) {
        Some(what) => Err(Error::Text(
            format!("CROSSSLOT A script with keys of several shards may use only its declared keys, and this one uses {what}").into(),
        )),
        None => Ok(Run { reply: out.take(), writes: writes.take() }),
    }
}

/// Whether a key has a time series with a rule whose other key is not among the `declared`.
fn lacks_partner(copies: &Keyspace, db: u16, key: &[u8], declared: &[Dumped]) -> bool {
    let guard = copies.lock_wait(proto::Slot::of_key(key));
    let series = guard.db(db).get(key, copies.hash(key)).and_then(|entry| Series::of(entry.value()));
    series
        .into_iter()
        .flat_map(Series::partners)
        .any(|partner| declared.iter().all(|own| own.key != **partner))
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
    fn append(&self, _slot: Option<proto::Slot>, _unit: &Unit) -> u64 {
        0
    }
}

/// A feed that keeps the encoded commands.
#[derive(Default)]
struct Writes(Mutex<Vec<u8>>);

impl Writes {
    fn take(&self) -> Vec<u8> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Feed for Writes {
    fn is_attached(&self) -> bool {
        true
    }
    fn append(&self, _slot: Option<proto::Slot>, unit: &Unit) -> u64 {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        unit.ops().for_each(|(_, bytes)| all.extend_from_slice(bytes));
        0
    }
}

/// The node, for commands that have copies of some keys. It is told of each command, and notes those that use more.
struct Confined<'a> {
    node: &'a mut dyn Host,
    names: BTreeSet<&'a [u8]>,
    db: u16,
    beyond: Option<&'static str>,
    /// The keys of commands for which [`partners::depends_on_partners`] holds.
    linked: BTreeSet<Vec<u8>>,
}

impl Host for Confined<'_> {
    fn run(
        &mut self,
        spec: &'static Spec,
        args: Args,
        session: &mut Session,
        out: &mut Reply,
    ) -> Result<HostOutcome, Error> {
        if spec.has(flag::PUBSUB) && spec.has(flag::MAY_REPLICATE) {
            // The message is sent with the writes, when it is known that they count.
            out.int(0);
            return Ok(HostOutcome::Replayed);
        }
        if spec.has(flag::ADMIN | flag::WRITE | flag::WHOLE_DB) || !spec.command.keys.is_empty() {
            self.beyond = Some("a command of the server");
            return Err(Error::CrossSlot);
        }
        self.node.run(spec, args, session, out)
    }
    fn ran(&mut self, ran: &Ran) {
        let Ran { spec, args, db, .. } = *ran;
        let places = spec.key_positions(args).unwrap_or_default();
        let has_pattern = spec.has(flag::ANY_KEY) && script::reach::has_pattern(args);
        let is_of_all = spec.has(flag::WHOLE_DB | flag::EXCLUSIVE | flag::SCATTERED)
            || matches!(spec.command.run, Handler::Engine(_));
        if db != self.db {
            self.beyond = Some("another database");
        } else if is_of_all || has_pattern || places.iter().any(|place| !self.names.contains(args[*place])) {
            self.beyond = Some("other keys");
        } else if partners::depends_on_partners(spec, args) {
            self.linked.extend(places.iter().map(|place| args[*place].to_vec()));
        }
    }
    fn report_ticks(&self) -> u64 {
        0
    }
    fn dispose(&mut self, garbage: Vec<Box<dyn Any + Send>>) {
        drop(garbage);
    }
    fn publish(&mut self, _channel: &[u8], _message: &[u8]) {}
    fn denied(&mut self, denied: &Denied, context: Context, spec: &Spec, args: Args, session: &Session) {
        self.node.denied(denied, context, spec, args, session);
    }
    fn log(&mut self, level: u8, line: &[u8]) {
        self.node.log(level, line);
    }
}
