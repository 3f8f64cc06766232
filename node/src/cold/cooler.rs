//! Who leaves memory, and when. While more is used than a part of `maxmemory`, values go that were not used for longest.
//!
//! The *line* is the age from which on values go: a sample of keys says above which age as much lies as is to go. Then the slots are
//! walked in order, and what is beyond the line goes to the disk, a megabyte at a time.

use super::line::{self, Line};
use super::space;
use super::state::Condition;
use crate::env::Env;
use crate::shared::Shared;
use proto::Mono;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::{ChillBatch, Keyspace, Walk};

/// Per cent of `maxmemory` below `cold-from` at which it is enough: otherwise each new key would begin a walk.
const STEP_PERCENT: u64 = 2;
/// Bytes that are written together.
const BATCH_BYTES: u64 = 1 << 20;
/// Keys that are looked at for one batch. Choice: a millisecond, so that a line that is used up costs no walk through all keys.
const KEYS_MAX: usize = 16_384;
/// With less from so many keys, writers that wait are not helped.
const POOR_BYTES: usize = 32 << 10;
/// How long a line holds.
const LINE: Duration = Duration::from_millis(250);
/// Between looks at how much is used.
const REST: Duration = Duration::from_millis(10);
/// After a round in vain, and between looks at the room on the disk while nothing happens.
const PAUSE: Duration = Duration::from_millis(250);
/// The longest pause after errors of the disk, in seconds.
const RETRY_MAX_S: u64 = 60;

/// See the module's head. Where it stands between its rounds.
#[derive(Default)]
pub struct Cooler {
    walk: Walk,
    batch: ChillBatch,
    line: Option<(Mono, Line)>,
    /// Poor batches in a row while writers wait. Each doubles what the next line has beyond it.
    poor: u32,
    /// The batch has the last keys of the walk.
    is_at_end: bool,
    /// Times that the walk came to the end since a value went, and lines that were of no use since then.
    ends: u32,
    vain: u32,
}

/// What a round came to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Round {
    /// So little is used that nothing has to go.
    Idle,
    /// More is to go; so many bytes of memory were freed.
    Freed(u64),
    /// More is to go, and nothing can.
    Nothing,
}

impl Cooler {
    /// Lets values of this keyspace go, a megabyte or so. Waits for the disk. `Err`: all of them are still in memory.
    pub fn round<E: Env>(&mut self, shared: &Shared<E>, keyspace: &Keyspace) -> io::Result<Round> {
        self.gather(shared, keyspace).map_or_else(|| self.write(shared, keyspace), Ok)
    }

    /// Copies values into the batch. `Some`: the round ends without one.
    fn gather<E: Env>(&mut self, shared: &Shared<E>, keyspace: &Keyspace) -> Option<Round> {
        let (tier, now) = (keyspace.tier().expect("it has a store"), shared.env.now());
        let Some(excess) = excess(shared, keyspace) else { return Some(Round::Idle) };
        let settings = shared.settings();
        let room = shared.cold.room(tier, settings.cold.size);
        if room.is_full() {
            return Some(Round::Nothing);
        }
        if self.line.is_none_or(|(found, _)| now.mono.since(found) >= LINE) {
            let line = line::find(shared, keyspace, excess.saturating_mul(1 << self.poor));
            self.line = line.inspect(|line| tier.set_line(line.age)).map(|line| (now.mono, line));
        }
        // A sample can miss the few values that may leave. Without a line, all go that the walk finds among `KEYS_MAX` keys.
        let (line, mut ends) = (self.line.map(|(_, line)| line), 0);
        let (mut gain, mut seen, Cooler { walk, batch, .. }) = (0, 0, &mut *self);
        self.is_at_end = loop {
            let is_more = walk.step(keyspace, &mut |slot, db, entry| {
                seen += 1;
                entry.forget_look(now.wall.0);
                let is_old = line.is_none_or(|line| line.is_beyond(entry.clock(), now.wall.0));
                if is_old && settings.cold.may_leave(&entry) {
                    gain += entry.gain() as u64;
                    batch.add(keyspace, slot, db, entry);
                }
            });
            ends += u32::from(!is_more);
            // Once round at least: the walk began anywhere.
            if !is_more && (line.is_some() || gain > 0 || ends > 1)
                || gain >= excess
                || seen >= KEYS_MAX
                || batch.len() as u64 >= BATCH_BYTES.min(room.step())
            {
                break !is_more;
            }
        };
        if line.is_none() && self.batch.is_empty() {
            return Some(Round::Nothing);
        }
        match seen >= KEYS_MAX && self.batch.len() < POOR_BYTES && is_over(shared) {
            true => (self.line, self.poor) = (None, (self.poor + 1).min(8)),
            false => self.poor = 0,
        }
        None
    }

    fn write<E: Env>(&mut self, shared: &Shared<E>, keyspace: &Keyspace) -> io::Result<Round> {
        let chilled = self.batch.write(keyspace)?;
        shared.cold.demoted.fetch_add(chilled.keys, Ordering::Relaxed);
        if chilled.keys > 0 {
            (self.ends, self.vain) = (0, 0);
            return Ok(Round::Freed(chilled.freed));
        }
        self.ends += u32::from(self.is_at_end);
        // Once round at least: the walk began anywhere.
        if self.ends > 1 {
            (self.ends, self.vain, self.line) = (0, self.vain + 1, None);
        }
        // The first line may have been found when less was to go.
        if self.vain > 1 {
            self.vain = 0;
            return Ok(Round::Nothing);
        }
        Ok(Round::Freed(0))
    }

    /// Lets values go until there is room, for who fills a keyspace and has nobody else to wait for.
    pub fn make_room<E: Env>(&mut self, shared: &Shared<E>, keyspace: &Keyspace) {
        while let Ok(Round::Freed(_)) = self.round(shared, keyspace) {}
    }
}

/// Lets values go whenever too much is used, and gives room on the disk back, until the node ends. On a thread of its own.
pub async fn run<E: Env>(shared: Arc<Shared<E>>) {
    let (shared, keyspace) = (&*shared, &*shared.engine.keyspace);
    let (mut cooler, mut failures, mut aged) = (Cooler::default(), 0, shared.env.now().mono);
    shared.env.step_back();
    while !shared.cold.is_stopped() {
        let round = match cooler.gather(shared, keyspace) {
            Some(round) => Ok(round),
            None => {
                shared.env.flash_delay().await;
                cooler.write(shared, keyspace)
            }
        };
        let gone = if let Ok(Round::Freed(bytes)) = round { bytes } else { 0 };
        let lacks_room = matches!(round, Ok(Round::Nothing)) && space::room(shared).is_full();
        let gives_back = space::give_back(shared, gone).await;
        aged = line::grow(shared, aged, matches!(round, Ok(Round::Idle)));
        failures = if round.is_err() { failures + 1 } else { 0 };
        let pause = if gives_back { REST } else { PAUSE };
        match round {
            Ok(Round::Idle) => {
                rest(shared, Condition::Ok, pause, || excess(shared, keyspace).is_some()).await
            }
            Ok(Round::Nothing) if !(lacks_room && gives_back) => {
                // What is written from now on may be able to leave.
                let grown = keyspace.used_bytes() + shared.settings().engine.maxmemory / 100;
                rest(shared, Condition::Full, pause, || keyspace.used_bytes() > grown).await;
            }
            Ok(_) => {
                let condition = if is_over(shared) { Condition::Behind } else { Condition::Ok };
                shared.cold.set(condition, shared.env.now().mono);
                tokio::task::yield_now().await;
            }
            Err(error) => {
                shared.cold.write_errors.fetch_add(1, Ordering::Relaxed);
                if failures == 1 {
                    tracing::warn!("cold-dir cannot be written, so that values stay in memory: {error}");
                }
                let pause = Duration::from_secs((1 << (failures - 1).min(6)).min(RETRY_MAX_S));
                rest(shared, Condition::Failing, pause, || false).await;
            }
        }
    }
}

/// Says how the tier is, and waits for so long, or until there is work.
async fn rest<E: Env>(shared: &Shared<E>, condition: Condition, time: Duration, has_work: impl Fn() -> bool) {
    let begun = shared.env.now().mono;
    shared.cold.set(condition, begun);
    loop {
        tokio::time::sleep(REST).await;
        if shared.cold.is_stopped() || has_work() || shared.env.now().mono.since(begun) >= time {
            return;
        }
    }
}

/// More is used than `maxmemory`.
fn is_over<E: Env>(shared: &Shared<E>) -> bool {
    let max = shared.settings().engine.maxmemory;
    max > 0 && shared.engine.keyspace.used_bytes() + crate::memory::usage::counted(shared) > max
}

/// Bytes that are to leave memory. `None`: it is well.
fn excess<E: Env>(shared: &Shared<E>, keyspace: &Keyspace) -> Option<u64> {
    let max = shared.settings().engine.maxmemory;
    let served = &*shared.engine.keyspace;
    let beside = if std::ptr::eq(served, keyspace) {
        shared.cold.beside_bytes.load(Ordering::Relaxed)
    } else {
        keyspace.used_bytes()
    };
    let held = shared.cold.readers.held_bytes.load(Ordering::Relaxed);
    let used = served.used_bytes() + beside + held + crate::memory::usage::counted(shared);
    let from = shared.settings().cold.from;
    (max > 0 && used > max / 100 * from).then(|| used - max / 100 * from.saturating_sub(STEP_PERCENT))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::Real;
    use crate::persist::{LoadRule, RdbLoader};
    use proto::Slot;
    use storage::cold::Log;
    use storage::rdb::{Access, Format, RdbWriter, write_record};
    use storage::{Expiry, MemDisk, Tier, Value, ValueRef};

    const VALUE: [u8; 1000] = [b'v'; 1000];

    /// A node with a store that may use this many bytes for keys and values.
    fn node(bytes: u64) -> Arc<Shared<Real>> {
        let shared = crate::persist::tests::node();
        let log = Log::open(Arc::new(MemDisk::new())).expect("an empty disk");
        shared.engine.keyspace.set_tier(Arc::new(Tier::new(Arc::new(log), 0)));
        let mut settings = (**shared.settings()).clone();
        settings.engine.maxmemory =
            bytes + shared.engine.keyspace.used_bytes() + crate::memory::usage::counted(&shared);
        shared.settings.store(Arc::new(settings));
        shared
    }
    fn key(i: u32) -> Vec<u8> {
        format!("key:{i}").into_bytes()
    }
    fn is_cold(shared: &Shared<Real>, i: u32) -> bool {
        let (keyspace, key) = (&shared.engine.keyspace, key(i));
        let guard = keyspace.lock_wait(Slot::of_key(&key));
        guard.db(0).get(&key, keyspace.hash(&key)).expect("all are there").cold().is_some()
    }

    #[test]
    fn what_was_not_used_for_longest_leaves_memory_until_there_is_room() {
        const KEYS: u32 = 4000;
        let shared = node(4_000_000);
        let (keyspace, now_ms) = (&shared.engine.keyspace, shared.env.now().wall.0);
        let mut cooler = Cooler::default();
        assert_eq!(cooler.round(&shared, keyspace).unwrap(), Round::Idle);
        for i in 0..KEYS {
            // One of four is in use.
            let used_ms = now_ms - if i % 4 == 0 { 0 } else { 1_000_000 };
            keyspace.set_clock(engine::keys::lru::fresh(used_ms, false));
            let (key, hash) = (key(i), keyspace.hash(&key(i)));
            keyspace.lock_wait(Slot::of_key(&key)).db_mut(0).set_str(&key, hash, &VALUE, Expiry::None);
        }
        assert!(is_over(&shared));
        cooler.make_room(&shared, keyspace);
        assert_eq!(excess(&shared, keyspace), None);
        assert!((0..KEYS).step_by(4).all(|i| !is_cold(&shared, i)), "what is in use stays");
        assert!(keyspace.tier().unwrap().line() > 900);
        // Smaller than what all keys take: there is an end.
        let mut settings = (**shared.settings()).clone();
        settings.engine.maxmemory = 1;
        shared.settings.store(Arc::new(settings));
        cooler.make_room(&shared, keyspace);
        assert!((0..KEYS).all(|i| is_cold(&shared, i)));
        assert_eq!(cooler.round(&shared, keyspace).unwrap(), Round::Nothing);
    }

    #[test]
    fn what_the_configuration_keeps_stays() {
        let shared = node(1_000_000);
        let keyspace = &shared.engine.keyspace;
        let set = |key: &str, value: Value| {
            let hash = keyspace.hash(key.as_bytes());
            keyspace.lock_wait(Slot::of_key(key.as_bytes())).db_mut(0).insert(
                key.as_bytes(),
                hash,
                value,
                None,
            );
        };
        let mut list = storage::List::new();
        (0..100).for_each(|_| list.push_back(b"element", &storage::Thresholds::default()));
        set("list", Value::List(list));
        ["session:1", "session:2", "other"].iter().for_each(|key| set(key, Value::str(&VALUE)));
        set("small", Value::str(&VALUE[..200]));
        let mut config = shared.config();
        for (name, value) in [
            ("cold-except", "session:* type:list"),
            ("cold-value-min", "500"),
            ("maxmemory", "1"),
            ("cold-from", "1"),
        ] {
            config.set(name, &[value.into()], false).unwrap();
        }
        shared.publish_config(&config);
        drop(config);
        Cooler::default().make_room(&shared, keyspace);
        let is_cold = |key: &str| {
            let guard = keyspace.lock_wait(Slot::of_key(key.as_bytes()));
            guard.db(0).get(key.as_bytes(), keyspace.hash(key.as_bytes())).unwrap().cold().is_some()
        };
        assert_eq!(
            ["list", "session:1", "session:2", "small", "other"].map(is_cold),
            [false, false, false, false, true]
        );
        // As much as the folder may have.
        let mut settings = (**shared.settings()).clone();
        (settings.cold.size, settings.cold.value_min) = (1000, 1);
        shared.settings.store(Arc::new(settings));
        assert_eq!(Cooler::default().round(&shared, keyspace).unwrap(), Round::Nothing);
        assert!(!is_cold("small"));
    }

    #[test]
    fn a_value_leaves_although_samples_miss_it() {
        let shared = node(0);
        let (keyspace, mut cooler) = (&shared.engine.keyspace, Cooler::default());
        let set = |i: u32, value: &[u8]| {
            let (key, hash) = (key(i), keyspace.hash(&key(i)));
            keyspace.lock_wait(Slot::of_key(&key)).db_mut(0).set_str(&key, hash, value, Expiry::None);
        };
        (0..10_000).for_each(|i| set(i, b"short"));
        for i in 0..10 {
            set(i, &VALUE);
            cooler.make_room(&shared, keyspace);
            assert!(is_cold(&shared, i), "{i}");
        }
    }

    #[test]
    fn memory_stays_below_the_limit_while_loading() {
        const KEYS: u32 = 10_000;
        let (format, mut records, mut file) = (Format::default(), Vec::new(), Vec::new());
        for i in 0..KEYS {
            write_record(&mut records, &format, &key(i), ValueRef::Str(&VALUE), None, Access::None);
        }
        let mut writer = RdbWriter::new(format);
        writer.header(&[], &mut file);
        writer.records(0, &records, &mut file);
        writer.finish(&mut file);
        let rule = LoadRule { skips_expired: false, may_replace: false, is_exclusive: false };
        for is_beside in [false, true] {
            let shared = node(3_000_000);
            let mut loader = match is_beside {
                true => RdbLoader::beside(&shared, rule),
                false => RdbLoader::new(&shared, rule),
            };
            loader.push_last(&file).unwrap();
            let beside = loader.into_beside().map_or(0, |beside| {
                assert_eq!(beside.keyspace.len(0), u64::from(KEYS));
                beside.keyspace.used_bytes()
            });
            assert!(shared.engine.keyspace.used_bytes() + beside < shared.settings().engine.maxmemory);
        }
    }

    #[test]
    fn the_line_grows_while_nothing_has_to_leave() {
        let shared = node(1_000_000);
        let (keyspace, key) = (&shared.engine.keyspace, key(0));
        keyspace.lock_wait(Slot::of_key(&key)).db_mut(0).set_str(
            &key,
            keyspace.hash(&key),
            &VALUE,
            Expiry::None,
        );
        keyspace.chill_all().unwrap();
        let since = Mono(shared.env.now().mono.0 - 1_000_000);
        line::grow(&shared, since, false);
        assert_eq!(keyspace.tier().unwrap().line(), 0);
        line::grow(&shared, since, true);
        assert!(keyspace.tier().unwrap().line() >= 1);
    }
}
