//! An engine for tests: one line in, the reply's bytes out; time stands still until it is moved.

use crate::execute::exec_context::{ExecContext, Host, HostOutcome, Local, Status};
use crate::execute::propagate::{Feed, Unit};
use crate::keys::waiters::Mailbox;
use crate::stats::Stats;
use crate::{Args, Engine, Error, Outcome, Session, Settings, Spec, Table, execute};
use proto::resp::{Limits, Reply, parse_request, split_inline};
use proto::{Mono, Now, SharedBytes, Slot, WallMs};
use std::any::Any;
use std::sync::{Arc, Mutex};
use storage::cold::{Log, Place};
use storage::{GateClosed, Keyspace, MemDisk, Tier};

/// What was replayed: one text a unit, commands joined by `; `.
#[derive(Default)]
pub struct Recorder(Mutex<Vec<String>>, Mutex<Option<SharedBytes>>);

impl Feed for Recorder {
    fn is_attached(&self) -> bool {
        true
    }
    fn append(&self, _slot: Option<Slot>, unit: &Unit) -> u64 {
        let text = |bytes: &[u8]| {
            let (value, _) = proto::resp::decode(bytes).unwrap().unwrap();
            let words: Vec<String> = value
                .as_list()
                .unwrap()
                .iter()
                .map(|v| String::from_utf8_lossy(v.as_bytes().unwrap()).into_owned())
                .collect();
            words.join(" ")
        };
        let commands: Vec<String> = unit.ops().map(|(_, bytes)| text(bytes)).collect();
        *self.1.lock().unwrap() = unit.only_shared().map(|(_, command)| command.clone());
        let mut units = self.0.lock().unwrap();
        units.push(commands.join("; "));
        units.len() as u64
    }
}

/// Replies for clients that waited: session and text.
#[derive(Default)]
pub struct Letters(pub Mutex<Vec<(u64, String)>>);

impl Mailbox for Letters {
    fn deliver(&self, session: u64, reply: Vec<u8>, _written: u64) {
        self.0.lock().unwrap().push((session, String::from_utf8_lossy(&reply).into_owned()));
    }
    fn retry(&self, session: u64) {
        self.0.lock().unwrap().push((session, "retry".into()));
    }
}

#[derive(Default)]
struct NoHost {
    published: Vec<String>,
    on_reserved: Option<Box<dyn FnOnce()>>,
}

impl Host for NoHost {
    fn run(
        &mut self,
        spec: &'static Spec,
        _args: Args,
        _session: &mut Session,
        _out: &mut Reply,
    ) -> Result<HostOutcome, Error> {
        panic!("{} needs a node", spec.full_name)
    }
    fn has_reserved(&mut self) {
        self.on_reserved.take().into_iter().for_each(|then| then());
    }
    fn dispose(&mut self, garbage: Vec<Box<dyn Any + Send>>) {
        drop(garbage);
    }
    fn publish(&mut self, channel: &[u8], message: &[u8]) {
        self.published.push(format!(
            "{} {}",
            String::from_utf8_lossy(channel),
            String::from_utf8_lossy(message)
        ));
    }
}

/// A lone engine with one client.
pub struct Runner {
    pub engine: Engine,
    pub settings: Settings,
    pub status: Status,
    pub beside_bytes: u64,
    pub now_ms: i64,
    /// What takes long may run elsewhere.
    pub may_move: bool,
    pub(crate) ticks: fn() -> u64,
    /// Before each command all values leave memory. Set by [`Runner::cold`].
    is_cold: bool,
    /// How often commands have given up to wait for values.
    pub trips: usize,
    /// The cluster that the node is part of.
    pub cluster: Option<Arc<proto::ClusterView>>,
    pub session: Session,
    pub letters: Arc<Letters>,
    feed: Arc<Recorder>,
    host: NoHost,
    stats: Stats,
    pub(crate) local: Local,
}

impl Default for Runner {
    fn default() -> Runner {
        if std::env::var_os("SHOAL_TEST_COLD").is_some() { Runner::cold() } else { Runner::hot() }
    }
}

impl Runner {
    /// An engine that has all values in memory.
    pub fn hot() -> Runner {
        Runner::with_table(Table::new(crate::commands::all()))
    }
    /// The same with other commands.
    pub fn with_table(table: Table) -> Runner {
        let feed = Arc::new(Recorder::default());
        let letters = Arc::new(Letters::default());
        let mut local = Local::new(42, letters.clone());
        local.reserves_keys = std::env::var_os("SHOAL_TEST_LONG").is_some();
        let stats = Stats::new(table.len());
        Runner {
            engine: Engine {
                keyspace: Arc::new(Keyspace::new(16, [1, 2])),
                table,
                feed: feed.clone(),
                mirror: Arc::new(crate::execute::mirror::NoMirror),
                scripts: Default::default(),
                search: Default::default(),
                rdb_version: 10.into(),
            },
            settings: Settings::default(),
            status: Status::default(),
            beside_bytes: 0,
            now_ms: 1_700_000_000_000,
            ticks: || 0,
            may_move: false,
            is_cold: false,
            trips: 0,
            cluster: None,
            session: Session::new(1),
            letters,
            feed,
            host: NoHost::default(),
            stats,
            local,
        }
    }

    /// An engine that finds no value in memory, whatever the command. With the variable `SHOAL_TEST_COLD` all are such.
    pub fn cold() -> Runner {
        Runner { is_cold: true, ..Runner::with_store() }
    }
    /// An engine whose values may leave memory.
    pub fn with_store() -> Runner {
        Runner::with_store_on(&MemDisk::new())
    }
    /// As [`Runner::with_store`], on an empty disk that the test keeps.
    pub fn with_store_on(disk: &MemDisk) -> Runner {
        Runner::hot().storing_on(disk)
    }
    /// The same engine, which has no keys yet, with a store.
    pub fn storing_on(self, disk: &MemDisk) -> Runner {
        let runner = self;
        let log = Log::open(Arc::new(disk.clone())).expect("an empty disk");
        let seed = runner.settings.thresholds.hash_seed;
        runner.engine.keyspace.set_tier(Arc::new(Tier::new(Arc::new(log), seed)));
        runner
    }

    /// Runs a line as the runner's own client; gives the reply as it stands on the wire.
    pub fn run(&mut self, line: &str) -> String {
        let mut session = std::mem::replace(&mut self.session, Session::new(0));
        let reply = self.run_as(&mut session, line);
        self.session = session;
        reply
    }

    /// Runs a line as a long command. Once that has reserved its keys, `meanwhile` gets another client of the same keys.
    pub fn run_long(&mut self, line: &str, meanwhile: impl FnOnce(&mut Runner) + 'static) -> String {
        let mut other = Runner::hot();
        other.local.reserves_keys = false;
        other.engine.keyspace = self.engine.keyspace.clone();
        self.local.reserves_keys = true;
        self.host.on_reserved = Some(Box::new(move || meanwhile(&mut other)));
        let reply = self.run(line);
        self.local.reserves_keys = false;
        assert!(self.host.on_reserved.is_none(), "{line} has reserved nothing");
        reply
    }

    /// Runs a line as another client. A client that waits gets no reply: the text `blocked`.
    pub fn run_as(&mut self, session: &mut Session, line: &str) -> String {
        let words = split_inline(line.as_bytes()).expect("a line of words");
        let args: Vec<&[u8]> = words.iter().map(|w| w.as_slice()).collect();
        let mut out = Reply::new(session.is_resp3);
        let keyspace = self.engine.keyspace.clone();
        let closed;
        let outcome = match self.attempt(session, &args, &mut out, None) {
            Outcome::NeedsGate => {
                closed = keyspace.gate().close();
                self.attempt(session, &args, &mut out, Some(&closed))
            }
            outcome => outcome,
        };
        match outcome {
            Outcome::Blocked(_) => "blocked".into(),
            Outcome::Done => String::from_utf8_lossy(&out.take()).into_owned(),
            Outcome::Busy(slot) => panic!("slot {slot} is held"),
            _ => panic!("only a node answers later"),
        }
    }

    /// Runs a command of binary arguments as the runner's own client.
    pub fn run_args(&mut self, args: &[&[u8]]) -> String {
        String::from_utf8_lossy(&self.run_bytes(args)).into_owned()
    }
    fn run_bytes(&mut self, args: &[&[u8]]) -> Vec<u8> {
        let (outcome, reply) = self.answer(args);
        assert!(matches!(outcome, Outcome::Done));
        reply
    }
    /// What becomes of a command, and the bytes of its reply.
    pub fn answer(&mut self, args: &[&[u8]]) -> (Outcome, Vec<u8>) {
        let mut session = std::mem::replace(&mut self.session, Session::new(0));
        let mut out = Reply::new(session.is_resp3);
        let mut outcome = self.attempt(&mut session, args, &mut out, None);
        if let Outcome::NeedsGate = outcome {
            let keyspace = self.engine.keyspace.clone();
            let closed = keyspace.gate().close();
            outcome = self.attempt(&mut session, args, &mut out, Some(&closed));
        }
        self.session = session;
        (outcome, out.take())
    }
    /// Runs a command that stands in a buffer which values may keep. The reply may refer to values.
    pub fn run_shared(&mut self, command: &SharedBytes) -> Reply {
        let (limits, mut spans) = (Limits::authenticated(usize::MAX), Vec::new());
        parse_request(command, 0, &limits, &mut spans, &mut None).expect("a command");
        let args: Vec<&[u8]> = spans.iter().map(|span| span.of(command)).collect();
        let mut session = std::mem::replace(&mut self.session, Session::new(0));
        let mut out = Reply::with_references(session.is_resp3);
        let mut context = self.exec_context(None);
        context.input = Some(command);
        let resolved = context.engine.table.resolve(&args);
        let outcome = execute(&mut context, &mut session, &resolved, &args, Some(command), &mut out);
        assert!(matches!(outcome, Outcome::Done));
        self.session = session;
        out
    }
    /// As [`Runner::answer`], in a fast path. `None`: it is none for a fast path at present.
    pub fn answer_in_lane(&mut self, args: &[&[u8]]) -> Option<Vec<u8>> {
        self.answer_in_lane_after(args, |_| {})
    }
    /// As [`Runner::answer_in_lane`], where something happens between the opening of the fast path and the command.
    pub fn answer_in_lane_after(&mut self, args: &[&[u8]], between: impl FnOnce(&Engine)) -> Option<Vec<u8>> {
        let mut session = std::mem::replace(&mut self.session, Session::new(0));
        let mut out = Reply::new(session.is_resp3);
        let mut raw = Vec::new();
        proto::resp::encode_command(args, &mut raw);
        let mut context = self.exec_context(None);
        let spec = context.engine.table.resolve(args).expect("a command");
        let mut ahead = Vec::new();
        spec.keys_ahead(args.len()).each(|at| ahead.push(context.engine.keyspace.key_ahead(args[at])));
        let mut fast_path =
            crate::FastPath::open(&mut context, &session, &mut out).expect("nothing is special");
        between(context.engine);
        fast_path.look_again();
        let outcome = fast_path.run(&mut context, &mut session, spec, &ahead, args, &raw, &mut out);
        fast_path.close(&mut context);
        self.session = session;
        outcome.map(|outcome| {
            assert!(matches!(outcome, Outcome::Done));
            out.take()
        })
    }
    /// What becomes of a command whose slots may be held, with the gate open.
    pub fn first_attempt(&mut self, args: &[&[u8]]) -> Outcome {
        let mut session = std::mem::replace(&mut self.session, Session::new(0));
        let outcome = self.attempt(&mut session, args, &mut Reply::new(false), None);
        self.session = session;
        outcome
    }
    /// The bytes of a reply that is a string.
    pub fn bytes_of(&mut self, args: &[&[u8]]) -> Vec<u8> {
        let reply = self.run_bytes(args);
        let (value, _) = proto::resp::decode(&reply).unwrap().unwrap();
        value.as_bytes().unwrap().to_vec()
    }
    /// Keys that were looked up so far: those that were there, and those that were not.
    pub fn looked_up(&self) -> (u64, u64) {
        (self.stats.hits.get(), self.stats.misses.get())
    }
    /// Error replies so far, by code.
    pub fn error_codes(&self) -> Vec<(String, u64)> {
        self.stats.error_codes().iter().map(|(code, n)| (code.clone(), *n)).collect()
    }
    /// Runs a script without keys.
    pub fn eval(&mut self, script: &str) -> String {
        self.run_args(&[b"EVAL", script.as_bytes(), b"0"])
    }
    /// Runs EVAL with a debugger. `is_on_copies`: asynchronously.
    pub fn debug(
        &mut self,
        args: &[&[u8]],
        debugger: std::rc::Rc<crate::script::debug::Debugger>,
        is_on_copies: bool,
    ) -> String {
        let mut session = std::mem::replace(&mut self.session, Session::new(0));
        let scripts = crate::script::LocalScripts::new(42);
        let plain = std::mem::replace(&mut self.local.scripts, scripts);
        self.local.scripts.debugger = Some(debugger.clone());
        let mut out = Reply::new(session.is_resp3);
        let keyspace = self.engine.keyspace.clone();
        let closed = (!is_on_copies).then(|| keyspace.gate().close());
        let outcome = match is_on_copies {
            false => self.attempt(&mut session, args, &mut out, closed.as_ref()),
            true => {
                let mut context = self.exec_context(None);
                let spec = context.engine.table.resolve(args).expect("a command");
                let seed = [3, 4];
                crate::script::debug::copies::execute_on_copies(
                    &mut context,
                    &mut session,
                    spec,
                    args,
                    seed,
                    &mut out,
                )
            }
        };
        assert!(matches!(outcome, Outcome::Done));
        debugger.end();
        self.local.scripts = plain;
        self.session = session;
        String::from_utf8_lossy(&out.take()).into_owned()
    }
    /// The payload of DUMP.
    pub fn dump(&mut self, key: &str) -> Vec<u8> {
        self.bytes_of(&[b"DUMP", key.as_bytes()])
    }

    /// One run of the expiry cycle over all slots. Returns how much was removed.
    pub fn expire_cycle(&mut self) -> usize {
        let mut context = self.exec_context(None);
        crate::keys::expire::cycle(&mut context, 0, 1, Default::default(), usize::MAX).1
    }

    /// One round of the work that fills indexes. False: there is nothing left to do.
    pub fn fill_indexes(&mut self) -> bool {
        crate::keys::indexing::fill_some(&mut self.exec_context(None))
    }

    /// What a batch begins with where memory is short.
    pub fn make_room(&mut self) -> Result<(), crate::Error> {
        crate::keys::evict::make_room(&mut self.exec_context(None))
    }
    /// As the sender of change feeds does. Returns how many streams need a batch.
    #[cfg(test)]
    pub(crate) fn look_at_streams(&mut self) -> usize {
        crate::feeds::look_at_streams(&mut self.exec_context(None)).len()
    }
    /// Evicts as a node does whose `cold-dir` is full.
    pub fn make_room_on_flash(&mut self, bytes: u64) -> bool {
        crate::keys::evict::make_room_on_flash(&mut self.exec_context(None), bytes)
    }

    fn attempt(
        &mut self,
        session: &mut Session,
        args: Args,
        out: &mut Reply,
        exclusive: Option<&GateClosed<'_>>,
    ) -> Outcome {
        if self.is_cold {
            self.engine.keyspace.chill_all().expect("the disk has room");
        }
        let mut places = Vec::new();
        let outcome = loop {
            let rng = self.local.rng.clone();
            match self.attempt_once(session, args, out, exclusive) {
                // What it has drawn by then concerns nobody, but for the comparison with one that did not give up.
                Outcome::Cold => self.local.rng = rng,
                outcome => break outcome,
            }
            self.trips += 1;
            self.fetch(&mut places);
        };
        let guests = &mut self.local.effects.guests;
        assert!(guests.take_wanted().is_empty(), "a command passes over what it did not find");
        places.into_iter().for_each(|place| guests.release(place));
        outcome
    }
    /// As a command runs whose thread waits for no disk.
    fn attempt_once(
        &mut self,
        session: &mut Session,
        args: Args,
        out: &mut Reply,
        exclusive: Option<&GateClosed<'_>>,
    ) -> Outcome {
        self.local.effects.guests.gives_up = true;
        let mut context = self.exec_context(exclusive);
        let resolved = context.engine.table.resolve(args);
        execute(&mut context, session, &resolved, args, None, out)
    }
    /// Reads what a command has given up for, and adds where that was.
    fn fetch(&mut self, places: &mut Vec<Place>) {
        let (tier, guests) = (self.engine.keyspace.tier(), &mut self.local.effects.guests);
        let wanted = guests.take_wanted();
        assert!(!wanted.is_empty(), "a command gives up for nothing");
        for wanted in wanted {
            let fetched = tier.expect("the value is there").fetch_wanted(&wanted, &mut Vec::new(), || 1);
            if !places.contains(&wanted.place()) {
                places.push(wanted.place());
                guests.arrive(&wanted, fetched.ok().and_then(|mut all| all.pop()), 1);
            }
        }
    }

    fn exec_context<'a>(&'a mut self, exclusive: Option<&'a GateClosed<'a>>) -> ExecContext<'a> {
        ExecContext {
            engine: &self.engine,
            settings: &self.settings,
            cluster: self.cluster.as_deref(),
            status: self.status,
            beside_bytes: self.beside_bytes,
            now: Now { mono: Mono(0), wall: WallMs(self.now_ms) },
            ticks: self.ticks,
            report_ticks: u64::MAX,
            is_tracked: false,
            is_script: false,
            may_move: self.may_move,
            first_key: None,
            watched: crate::execute::admission::watched(&self.status, &self.settings),
            exclusive,
            yield_point: None,
            input: None,
            stats: &self.stats,
            local: &mut self.local,
            host: &mut self.host,
        }
    }

    /// What was replayed since the last call.
    pub fn replayed(&self) -> Vec<String> {
        std::mem::take(&mut self.feed.0.lock().unwrap())
    }
    /// The last unit, if it was one command that was not copied.
    pub fn replayed_shared(&self) -> Option<SharedBytes> {
        self.feed.1.lock().unwrap().take()
    }
    /// Notifications since the last call.
    pub fn published(&mut self) -> Vec<String> {
        std::mem::take(&mut self.host.published)
    }
    /// Runs several lines and gives the last reply.
    pub fn all(&mut self, lines: &[&str]) -> String {
        lines.iter().map(|l| self.run(l)).last().unwrap_or_default()
    }
}

/// Runs lines on a fresh engine and gives the last reply.
pub fn run(lines: &[&str]) -> String {
    Runner::default().all(lines)
}
