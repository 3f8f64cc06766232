//! What the server must hold: an engine that runs the acknowledged commands, in one thread and in memory.

use crate::{Command, args_of, command};
use engine::testing::Runner;
use engine::{Feed, Outcome, Unit};
use proto::Slot;
use proto::resp::{Value, decode};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use storage::digest::{Digest, NOTHING_EXPIRED};

use storage::rdb::{self, Event, LoadOptions, RdbError, RdbWriter};
use storage::{Entry, Kind, SnapshotOptions, Thresholds, ValueRef};

/// By how much the clock that a server has read for a command may be behind its client's, in ms.
pub(crate) const CLOCK_MS: i64 = 50;

/// What is compared of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct State {
    pub kind: Kind,
    pub elements: u64,
    pub digest: Digest,
    pub expire_ms: Option<i64>,
}

impl State {
    fn of(value: ValueRef<'_>, expire_ms: Option<i64>) -> State {
        let digest = Digest::of_value(value, None, NOTHING_EXPIRED);
        State { kind: value.kind(), elements: value.elements(), digest, expire_ms }
    }

    /// Whether a server's state is this one, if its key may expire up to `slack_ms` earlier or later.
    pub fn matches(&self, shown: &State, slack_ms: i64) -> bool {
        self.digest == shown.digest && self.expires_like(shown, slack_ms)
    }
    pub fn expires_like(&self, shown: &State, slack_ms: i64) -> bool {
        match (self.expire_ms, shown.expire_ms) {
            (Some(own), Some(shown)) => (own - shown).abs() <= slack_ms,
            (own, shown) => own == shown,
        }
    }
}

/// A key as a server shows it: the replies to DUMP and PEXPIRETIME.
#[derive(Clone, Debug)]
pub(crate) struct Dumped {
    pub payload: Vec<u8>,
    pub expire_ms: Option<i64>,
}

impl Dumped {
    pub fn commands(key: &[u8]) -> [Command; 2] {
        ["DUMP", "PEXPIRETIME"].map(|name| vec![name.into(), key.to_vec()])
    }
    /// `Ok(None)`: there is no such key. `Err`: the replies are errors.
    pub fn of(replies: &[Value]) -> Result<Option<Dumped>, String> {
        match replies {
            [Value::Null, Value::Int(_)] | [Value::Bulk(_), Value::Int(-2)] => Ok(None),
            [Value::Bulk(payload), Value::Int(at)] => {
                Ok(Some(Dumped { payload: payload.clone(), expire_ms: (*at >= 0).then_some(*at) }))
            }
            other => Err(crate::short(format!("{:?}", other.iter().find(|reply| reply.is_error())))),
        }
    }
    /// Without the hash fields that have expired. `None`: nothing else is left.
    pub fn state(&self, now_ms: i64) -> Option<State> {
        let mut value = rdb::restore(&self.payload, &Thresholds::default()).expect("a sound payload");
        if let storage::Value::Hash(hash) = &mut value {
            hash.take_due(now_ms, usize::MAX);
        }
        (!value.is_empty_collection()).then(|| State::of(value.as_ref(), self.expire_ms))
    }
}

/// The commands that the engine has written for replicas.
#[derive(Default)]
struct Replayed(Mutex<Vec<Vec<u8>>>);

impl Feed for Replayed {
    fn is_attached(&self) -> bool {
        true
    }
    fn append(&self, _slot: Option<Slot>, unit: &Unit) -> u64 {
        self.0.lock().expect("one thread").extend(unit.ops().map(|(_, bytes)| bytes.to_vec()));
        0
    }
}

/// The keys that the server must have, and those of which nothing is known.
pub struct Model {
    pub(crate) runner: Runner,
    replayed: Arc<Replayed>,
    /// Each key that a step has named, and when it last did.
    used_ms: BTreeMap<Vec<u8>, i64>,
    in_doubt: BTreeSet<Vec<u8>>,
}

impl Default for Model {
    fn default() -> Model {
        Model::on(Runner::hot())
    }
}

impl Model {
    pub(crate) fn on(mut runner: Runner) -> Model {
        let replayed = Arc::<Replayed>::default();
        runner.engine.feed = replayed.clone();
        let mut model = Model { runner, replayed, used_ms: BTreeMap::new(), in_doubt: BTreeSet::new() };
        crate::step::preparations().iter().for_each(|command| drop(model.run(command)));
        model
    }

    /// The clock never goes back.
    pub fn set_time(&mut self, now_ms: i64) {
        self.runner.now_ms = self.runner.now_ms.max(now_ms);
    }

    /// Runs a command that does not wait.
    pub fn run(&mut self, command: &Command) -> Value {
        let (outcome, reply) = self.runner.answer(&args_of(command));
        assert!(matches!(outcome, Outcome::Done), "{} does not answer", crate::text_of(command));
        decode(&reply).ok().flatten().expect("the engine speaks RESP").0
    }

    /// The encoded commands that a replica would have got since the last call.
    pub fn take_replayed(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.replayed.0.lock().expect("one thread"))
    }

    /// Gives a replica what it would have got. `Err`: it refuses something.
    pub(crate) fn replay_on(&mut self, replica: &mut Model) -> Result<(), String> {
        for bytes in self.take_replayed() {
            let words = decode(&bytes).ok().flatten().expect("the engine speaks RESP").0;
            let words = words.as_list().expect("a command").iter();
            let command: Command = words.map(|word| word.as_bytes().expect("a word").into()).collect();
            let reply = replica.run(&command);
            if reply.is_error() {
                return Err(format!("the replica answers {} with {reply:?}", crate::text_of(&command)));
            }
        }
        Ok(())
    }

    pub(crate) fn table(&self) -> &engine::Table {
        &self.runner.engine.table
    }

    /// Looks at a key as it is stored, although it may have expired.
    fn with_entry<R>(&self, key: &[u8], look: impl FnOnce(Entry<'_>) -> R) -> Option<R> {
        let keyspace = &self.runner.engine.keyspace;
        keyspace.lock_wait(Slot::of_key(key)).db(0).get(key, keyspace.hash(key)).map(look)
    }

    pub(crate) fn has(&self, key: &[u8]) -> bool {
        self.with_entry(key, |entry| entry.expire_ms().is_none_or(|at| at > self.runner.now_ms)) == Some(true)
    }

    pub(crate) fn state(&self, key: &[u8]) -> Option<State> {
        let keyspace = &self.runner.engine.keyspace;
        let state =
            |entry: Entry<'_>| keyspace.with_value(entry, |value| State::of(value, entry.expire_ms()));
        self.with_entry(key, state).map(|state| state.expect("a disk in memory is sound"))
    }

    /// Writes a snapshot and reads it again.
    ///
    /// # Panics
    /// If it does not load, or lacks a key or an index, or has another value.
    pub(crate) fn check_snapshot(&self) {
        let engine = &self.runner.engine;
        let mut keys = 0;
        let mut compare = |event| {
            if let Event::Key(record) = event {
                keys += u64::from(record.db == 0);
                let state = Some(State::of(record.value.as_ref(), record.expire_ms));
                assert!(
                    record.db != 0 || state == self.state(&record.key),
                    "{} in a snapshot",
                    record.key.escape_ascii()
                );
            }
            Ok::<(), RdbError>(())
        };
        rdb::load(&mut &self.snapshot()[..], LoadOptions::default(), &mut compare).expect("a snapshot loads");
        assert_eq!(keys, engine.keyspace.len(0), "keys in a snapshot");
        let (saved, copy) = (engine.search.saved(false), Runner::hot());
        for text in saved.definitions.iter().cloned().chain(saved.graphs) {
            copy.engine.search.load(&text, 0, self.runner.now_ms).expect("an index of a snapshot loads");
        }
        assert!(copy.engine.search.definitions() == saved.definitions, "indexes in a snapshot");
    }

    fn snapshot(&self) -> Vec<u8> {
        let keyspace = &self.runner.engine.keyspace;
        let begun = keyspace.begin_snapshot(SnapshotOptions::default(), &keyspace.gate().close());
        let snapshot = begun.expect("there is no other");
        let (mut writer, mut file) = (RdbWriter::new(*snapshot.format()), Vec::new());
        writer.header(&[], &mut file);
        loop {
            let is_walked = snapshot.is_walked();
            match snapshot.next_block().expect("a disk in memory is sound") {
                Some(block) => writer.records(block.db, &block.records, &mut file),
                None if is_walked => break,
                None => _ = snapshot.walk_next(keyspace),
            }
        }
        keyspace.end_snapshot(&snapshot);
        writer.finish(&mut file);
        file
    }

    /// When a key and its fields expire; `None` stands for the key.
    pub(crate) fn deadlines(&self, key: &[u8]) -> Vec<(i64, Option<Vec<u8>>)> {
        let mut all = Vec::new();
        self.with_entry(key, |entry| {
            all.extend(entry.expire_ms().map(|at| (at, None)));
            if let ValueRef::Hash(hash) = entry.value()
                && hash.next_expiry().is_some()
            {
                all.extend(
                    hash.iter().filter_map(|(field, _)| Some((hash.expiry(field)?, Some(field.to_vec())))),
                );
            }
        });
        all
    }

    /// Removes what had expired by this time.
    pub(crate) fn expire(&mut self, at_ms: i64) {
        let now_ms = std::mem::replace(&mut self.runner.now_ms, at_ms);
        while self.runner.expire_cycle() > 0 {}
        self.runner.now_ms = now_ms;
        self.take_replayed();
    }

    /// Takes a server's value and expiry for a key.
    pub(crate) fn adopt(&mut self, key: &[u8], dumped: &Dumped) {
        let at = dumped.expire_ms.unwrap_or(0).to_string();
        let head = ["RESTORE".into(), key.to_vec(), at.into(), dumped.payload.clone()];
        let reply = self.run(&[head.into(), command("REPLACE ABSTTL")].concat());
        assert!(!reply.is_error(), "{reply:?}");
        self.take_replayed();
    }

    pub(crate) fn note_use(&mut self, key: &[u8]) {
        self.used_ms.insert(key.to_vec(), self.runner.now_ms);
    }
    /// The keys that steps have named, unless they are in doubt. Some do not exist.
    pub(crate) fn known(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.used_ms.keys()
    }

    pub(crate) fn is_in_doubt(&self, key: &[u8]) -> bool {
        self.in_doubt.contains(key)
    }
    pub(crate) fn doubt(&mut self, key: &[u8]) {
        self.run(&vec!["DEL".into(), key.to_vec()]);
        self.take_replayed();
        self.used_ms.remove(key);
        self.in_doubt.insert(key.to_vec());
    }
    pub(crate) fn doubt_since(&mut self, at_ms: i64) {
        let late = self.used_ms.iter().filter(|(_, used_ms)| **used_ms >= at_ms);
        late.map(|(key, _)| key.clone()).collect::<Vec<_>>().iter().for_each(|key| self.doubt(key));
    }

    /// The server has acknowledged FLUSHALL.
    pub(crate) fn flush(&mut self) {
        self.run(&command("FLUSHALL"));
        self.take_replayed();
        self.used_ms.values_mut().for_each(|used_ms| *used_ms = self.runner.now_ms);
    }
}
