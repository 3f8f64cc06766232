//! Big and cold keys: a slow walk through all of them, a few in each round of a worker's background work.
//!
//! Invariant: no key is changed, and no slot is locked for longer than by active expiry.

use super::sizes::Sizes;
use crate::observe::samples::kept_name;
use engine::keys::lru::{self, Lfu};
use engine::keys::survey::{self, Cursor};
use proto::{Mono, Now, Slot, WallMs};
use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Range;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;
use storage::{Entry, Keyspace, Kind};

/// What the walk has found: the last whole round, or what there is of the first.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Census {
    /// The biggest keys of each type, by bytes. Types without keys are left out.
    pub biggest: Vec<BigKeys>,
    /// Keys and their bytes by how long they were not used, the warmest first. Empty under an LFU policy.
    pub by_idle: Vec<IdleRange>,
    /// Under an LFU policy: by how often they were used, the most used first.
    pub by_frequency: Vec<FrequencyRange>,
    /// Of all types.
    pub keys: u64,
    pub bytes: u64,
    /// Since the figures are those of a whole round. `None`: the first has not ended, and they are a part.
    pub age_s: Option<u64>,
    /// How far the current round is, from 0 to 1.
    pub progress: f64,
}

#[derive(Clone, PartialEq, Debug)]
pub struct BigKeys {
    /// As TYPE prints it.
    pub kind: &'static str,
    /// All keys of the type, and their bytes.
    pub total: u64,
    pub total_bytes: u64,
    /// The biggest first.
    pub keys: Vec<BigKey>,
}

/// A key as the walk found it.
#[derive(Clone, PartialEq, Debug)]
pub struct BigKey {
    pub db: u16,
    pub slot: Slot,
    /// Any bytes. `None`: whoever asks may not see names.
    pub key: Option<Vec<u8>>,
    /// Of memory, with the key.
    pub bytes: u64,
    /// Elements, fields, or bytes of a string.
    pub elements: u64,
    /// Until it expires. `None`: it does not.
    pub ttl_ms: Option<u64>,
    pub last_use: LastUse,
}

/// What the access clock of a key says.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LastUse {
    /// Seconds since it was used.
    IdleS(u32),
    /// How often it was used, as OBJECT FREQ prints it: under an LFU policy there is no idle time.
    Frequency(u8),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IdleRange {
    /// Not used for at least so long, and less than the next range.
    pub from_s: u32,
    pub keys: u64,
    pub bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FrequencyRange {
    /// A counter of at least so much, and less than that of the range before.
    pub from: u8,
    pub keys: u64,
    pub bytes: u64,
}

pub(super) fn found(
    state: &CensusState,
    workers: usize,
    keyspace: &Keyspace,
    now: Now,
    is_lfu: bool,
    shows_names: bool,
) -> Census {
    let shares = state.shares(workers);
    let shares: Vec<_> =
        shares.iter().map(|share| share.lock().unwrap_or_else(PoisonError::into_inner)).collect();
    let mut all = Findings::default();
    let known = shares.iter().map(|share| share.last.as_ref().map_or(&share.current, |last| &last.findings));
    // The others do not know yet that the policy has changed.
    known.filter(|findings| findings.is_lfu == is_lfu).for_each(|findings| all.add(findings));
    let ages = shares.iter().map(|share| share.last.as_ref().map(|last| now.mono.since(last.ended)));
    let age = ages.collect::<Option<Vec<_>>>().and_then(|ages| ages.into_iter().max());
    let seen: u64 = shares.iter().map(|share| share.current.seen().keys).sum();
    let there: u64 = (0..keyspace.databases()).map(|db| keyspace.len(db)).sum();
    let progress = (seen as f64 / there.max(1) as f64).min(1.0);
    drop(shares);
    all.report(now.wall, is_lfu, shows_names, age.map(|age| age.as_secs()), progress)
}

/// What keys take by slot, as the last whole rounds have found it.
pub struct SlotBytes {
    /// From the slot with the number `first` on.
    by_slot: Vec<u64>,
    first: usize,
    /// On the average.
    per_key: u64,
}

impl SlotBytes {
    pub(super) fn found(state: &CensusState, workers: usize, slots: Range<usize>) -> Option<SlotBytes> {
        let (mut by_slot, mut all, first) = (vec![0; slots.len()], Total::default(), slots.start);
        for share in state.shares(workers) {
            let share = share.lock().unwrap_or_else(PoisonError::into_inner);
            let found = &share.last.as_ref()?.findings;
            let asked = found.slots.iter().filter(|(slot, _)| slots.contains(&slot.index()));
            asked.for_each(|(slot, bytes)| by_slot[slot.index() - first] += bytes);
            all.add(found.seen());
        }
        Some(SlotBytes { by_slot, first, per_key: all.bytes / all.keys.max(1) })
    }

    /// Of a slot that has so many keys now. They may have come since. `None`: nothing is known of any key.
    pub fn of_slot(&self, slot: Slot, keys: u64) -> Option<u64> {
        match self.by_slot[slot.index() - self.first] {
            _ if keys == 0 => Some(0),
            0 => Some(keys * self.per_key).filter(|bytes| *bytes > 0),
            bytes => Some(bytes),
        }
    }
}

/// Ranges of idle time, by their begin in seconds: a minute, ten, an hour, six, a day, a week, a month.
const IDLE_FROM_S: [u32; 8] = [0, 60, 600, 3600, 6 * 3600, 86_400, 7 * 86_400, 30 * 86_400];
/// Ranges of the counter of an LFU policy. A new key has 5.
const FREQUENCY_FROM: [u8; 8] = [100, 50, 20, 10, 5, 2, 1, 0];
/// Where there are few keys, a round begins no sooner after the last one. A choice: what it finds is then new enough for
/// people, and costs nothing that can be measured.
const ROUND_MIN: Duration = Duration::from_secs(1);
/// Keys shown of each type.
const BIGGEST_MAX: usize = 64;

/// What the walks through all keys have found: one for each worker, which has a share of the slots.
#[derive(Default)]
pub struct CensusState {
    shares: OnceLock<Box<[Mutex<Share>]>>,
}

/// One worker's share of the slots.
#[derive(Default)]
pub struct Share {
    /// Of the round in progress.
    current: Findings,
    cursor: Cursor,
    begun: Mono,
    /// See [`Share::may_rest`]: from before the last round.
    activity: (u64, u64),
    last: Option<Round>,
}

struct Round {
    findings: Findings,
    ended: Mono,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Total {
    keys: u64,
    bytes: u64,
}

/// Sums over keys, and the biggest.
#[derive(Default)]
struct Findings {
    /// By [`Kind`].
    kinds: [OfKind; Kind::ALL.len()],
    /// By the ranges of idle time or of the counter, whichever the policy has.
    by_use: [Total; IDLE_FROM_S.len()],
    is_lfu: bool,
    /// Slots with their bytes, in the order of the walk. Empty on a server without a cluster.
    slots: Vec<(Slot, u64)>,
    /// By database.
    sizes: BTreeMap<u16, Sizes>,
}

#[derive(Default)]
struct OfKind {
    total: Total,
    /// The smallest of them on top.
    biggest: BinaryHeap<Reverse<Big>>,
}

/// In the order of bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Big {
    bytes: u64,
    elements: u64,
    name: Vec<u8>,
    db: u16,
    slot: Slot,
    expire_ms: Option<i64>,
    /// Seconds, or the counter.
    last_use: u32,
}

impl Total {
    fn add(&mut self, other: Total) {
        self.keys += other.keys;
        self.bytes += other.bytes;
    }
}

impl CensusState {
    /// Of a database: by the last whole round, or by what there is of the first.
    pub fn sizes(&self, db: u16) -> Sizes {
        let mut all = Sizes::default();
        for share in self.shares.get().into_iter().flatten() {
            let share = share.lock().unwrap_or_else(PoisonError::into_inner);
            let findings = share.last.as_ref().map_or(&share.current, |last| &last.findings);
            findings.sizes.get(&db).into_iter().for_each(|sizes| all.add(sizes));
        }
        all
    }
    pub fn shares(&self, workers: usize) -> &[Mutex<Share>] {
        self.shares.get_or_init(|| (0..workers).map(|_| Mutex::default()).collect())
    }
}

/// How keys are looked at.
#[derive(Clone, Copy)]
pub struct Look {
    pub now: Now,
    /// That of an LFU policy, if it is one.
    pub lfu: Option<Lfu>,
    /// Whether the slots matter to anybody.
    pub is_cluster: bool,
}

impl Share {
    pub(crate) fn is_under_way(&self) -> bool {
        self.cursor != Cursor::default()
    }

    /// Whether the next round can wait, since it would only find the keys older. `activity` changes when keys are used, come or go.
    pub(crate) fn may_rest(&mut self, now: Mono, activity: (u64, u64)) -> bool {
        /// Choice: the first range of idle time. After a long round the rest is ten times as long as that round.
        const REST_MIN: Duration = Duration::from_secs(60);
        if self.is_under_way() {
            return false;
        }
        let may_rest = self.last.as_ref().is_some_and(|last| {
            let rest = REST_MIN.max(last.ended.since(self.begun) * 10);
            now.since(self.begun) < ROUND_MIN || activity == self.activity && now.since(last.ended) < rest
        });
        if !may_rest {
            self.activity = activity;
        }
        may_rest
    }

    /// Looks at some more keys of the share `worker` of `workers`: at least those of one lock, and no more after `is_enough`.
    /// Called under the global lock.
    pub fn go_on(
        &mut self,
        keyspace: &Keyspace,
        (worker, workers): (usize, usize),
        look: Look,
        is_enough: &mut dyn FnMut(usize) -> bool,
    ) {
        if self.current.is_lfu != look.lfu.is_some() {
            // The clocks of the keys mean something else from now on.
            *self = Share::default();
            self.current.is_lfu = look.lfu.is_some();
        }
        if self.cursor == Cursor::default() {
            if self.last.is_some() && look.now.mono.since(self.begun) < ROUND_MIN {
                return;
            }
            self.begun = look.now.mono;
        }
        let (seen, current) = (Cell::new(0), &mut self.current);
        let mut each = |db, slot, entry: Entry<'_>| {
            seen.set(seen.get() + 1);
            current.see(db, slot, entry, look);
        };
        let next =
            survey::walk(keyspace, worker, workers, self.cursor, &mut each, &mut || is_enough(seen.get()));
        self.cursor = next.unwrap_or_default();
        if next.is_none() {
            let new = Findings { is_lfu: look.lfu.is_some(), ..Findings::default() };
            let findings = std::mem::replace(&mut self.current, new);
            self.last = Some(Round { findings, ended: look.now.mono });
        }
    }
}

impl Findings {
    fn see(&mut self, db: u16, slot: Slot, entry: Entry<'_>, look: Look) {
        let (clock, now_ms) = (entry.clock(), look.now.wall.0);
        if entry.expire_ms().is_some_and(|at| at <= now_ms) {
            return;
        }
        self.sizes.entry(db).or_default().see(entry, now_ms);
        let bytes = entry.bytes() as u64;
        let (last_use, range) = match look.lfu {
            Some(lfu) => {
                let counter = lfu.decayed(clock, now_ms);
                (counter, FREQUENCY_FROM.iter().position(|from| counter >= u32::from(*from)))
            }
            None => {
                let idle_s = lru::idle_s(clock, now_ms);
                (idle_s, IDLE_FROM_S.iter().rposition(|from| idle_s >= *from))
            }
        };
        match self.slots.last_mut() {
            _ if !look.is_cluster => {}
            Some((last, sum)) if *last == slot => *sum += bytes,
            _ => self.slots.push((slot, bytes)),
        }
        let one = Total { keys: 1, bytes };
        self.by_use[range.expect("there is one from 0 on")].add(one);
        let kind = &mut self.kinds[entry.kind() as usize];
        kind.total.add(one);
        if kind.is_among_the_biggest(bytes) {
            kind.put(Big {
                bytes,
                elements: entry.value().elements(),
                name: kept_name(entry.key()),
                db,
                slot,
                expire_ms: entry.expire_ms(),
                last_use,
            });
        }
    }

    fn seen(&self) -> Total {
        self.by_use.iter().fold(Total::default(), |mut sum, range| {
            sum.add(*range);
            sum
        })
    }

    fn add(&mut self, other: &Findings) {
        for (mine, theirs) in self.kinds.iter_mut().zip(&other.kinds) {
            mine.total.add(theirs.total);
            for Reverse(big) in &theirs.biggest {
                if mine.is_among_the_biggest(big.bytes) {
                    mine.put(big.clone());
                }
            }
        }
        self.by_use.iter_mut().zip(other.by_use).for_each(|(mine, theirs)| mine.add(theirs));
    }

    fn report(
        self,
        now: WallMs,
        is_lfu: bool,
        shows_names: bool,
        age_s: Option<u64>,
        progress: f64,
    ) -> Census {
        let by_use = self.by_use;
        let idle = |(from_s, total): (u32, Total)| IdleRange { from_s, keys: total.keys, bytes: total.bytes };
        let frequency =
            |(from, total): (u8, Total)| FrequencyRange { from, keys: total.keys, bytes: total.bytes };
        let seen = self.seen();
        let kinds = Kind::ALL.into_iter().zip(self.kinds).filter(|(_, found)| found.total.keys > 0);
        Census {
            by_idle: if is_lfu { vec![] } else { IDLE_FROM_S.into_iter().zip(by_use).map(idle).collect() },
            by_frequency: if is_lfu {
                FREQUENCY_FROM.into_iter().zip(by_use).map(frequency).collect()
            } else {
                vec![]
            },
            keys: seen.keys,
            bytes: seen.bytes,
            age_s,
            progress,
            biggest: kinds
                .map(|(kind, found)| BigKeys {
                    kind: kind.name(),
                    total: found.total.keys,
                    total_bytes: found.total.bytes,
                    keys: found.report(now, is_lfu, shows_names),
                })
                .collect(),
        }
    }
}

impl OfKind {
    fn is_among_the_biggest(&self, bytes: u64) -> bool {
        self.biggest.len() < BIGGEST_MAX
            || self.biggest.peek().is_some_and(|Reverse(least)| bytes > least.bytes)
    }
    fn put(&mut self, big: Big) {
        self.biggest.push(Reverse(big));
        if self.biggest.len() > BIGGEST_MAX {
            self.biggest.pop();
        }
    }

    /// The biggest first, without those that have expired since.
    fn report(self, now: WallMs, is_lfu: bool, shows_names: bool) -> Vec<BigKey> {
        let keys = self.biggest.into_sorted_vec().into_iter().map(|Reverse(big)| big);
        keys.filter(|big| big.expire_ms.is_none_or(|at| at > now.0))
            .map(|big| BigKey {
                db: big.db,
                slot: big.slot,
                key: shows_names.then_some(big.name),
                bytes: big.bytes,
                elements: big.elements,
                ttl_ms: big.expire_ms.map(|at| (at - now.0) as u64),
                last_use: match is_lfu {
                    true => LastUse::Frequency(big.last_use as u8),
                    false => LastUse::IdleS(big.last_use),
                },
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::{Expiry, List, Thresholds, Value};

    const NOW: Now = Now { mono: Mono::from_ms(5000), wall: WallMs(1_700_000_000_000) };

    /// What whole rounds of two workers find.
    fn census(keyspace: &Keyspace, lfu: Option<Lfu>, shows_names: bool) -> Census {
        let mut all = Findings::default();
        for worker in 0..2 {
            let mut share = Share::default();
            let mut rounds = 0;
            while share.last.is_none() {
                share.go_on(keyspace, (worker, 2), Look { now: NOW, lfu, is_cluster: true }, &mut |seen| {
                    seen >= 50
                });
                rounds += 1;
            }
            assert!(rounds > 3, "a few keys at a time");
            all.add(&share.last.expect("it has ended").findings);
        }
        all.report(NOW.wall, lfu.is_some(), shows_names, Some(0), 0.0)
    }

    fn with<T>(keyspace: &Keyspace, key: &str, f: impl FnOnce(&mut storage::DbMut, u64) -> T) -> T {
        let mut guard = keyspace.lock_wait(Slot::of_key(key.as_bytes()));
        f(&mut guard.db_mut(0), keyspace.hash(key.as_bytes()))
    }

    /// 1000 strings of 0 to 999 bytes, one of which has expired, and two lists, one of which was not used for two hours.
    fn filled() -> Keyspace {
        let keyspace = Keyspace::new(1, [1, 2]);
        keyspace.set_clock(lru::fresh(NOW.wall.0, false));
        for i in 0..1000 {
            let key = format!("key:{i}");
            let expiry = if i == 999 { Expiry::At(NOW.wall.0 - 1) } else { Expiry::None };
            with(&keyspace, &key, |db, hash| db.set_str(key.as_bytes(), hash, &vec![b'x'; i], expiry));
        }
        for (key, idle_ms) in [("warm", 0), ("cold", 7_200_000)] {
            let mut list = List::new();
            (0..2000).for_each(|_| list.push_back(b"element", &Thresholds::default()));
            with(&keyspace, key, |db, hash| {
                db.insert(key.as_bytes(), hash, Value::List(list), Some(NOW.wall.0 + 9));
                let clock = lru::fresh(NOW.wall.0 - idle_ms, false);
                db.get(key.as_bytes(), hash).expect("just added").set_clock(clock);
            });
        }
        keyspace
    }

    #[test]
    fn the_biggest_of_each_type_are_found() {
        let census = census(&filled(), None, true);
        let [strings, lists] = &*census.biggest else { panic!("two types: {census:?}") };
        assert_eq!((strings.kind, strings.total, lists.kind, lists.total), ("string", 999, "list", 2));
        assert_eq!(
            (strings.keys.len(), strings.keys[0].key.as_deref()),
            (BIGGEST_MAX, Some(&b"key:998"[..]))
        );
        assert!(strings.keys.is_sorted_by(|a, b| a.bytes >= b.bytes));
        assert!(lists.keys.iter().all(|key| (key.elements, key.ttl_ms) == (2000, Some(9))));
        assert_eq!((census.keys, census.bytes), (1001, strings.total_bytes + lists.total_bytes));
    }

    #[test]
    fn bytes_are_told_by_idle_time() {
        let keyspace = filled();
        let found = census(&keyspace, None, true);
        let lists = &found.biggest[1];
        let cold = found.by_idle.iter().find(|range| range.from_s == 3600).unwrap();
        assert_eq!((cold.keys, cold.bytes), (1, lists.total_bytes / 2));
        assert_eq!((found.by_idle[0].keys, found.by_idle[0].bytes), (1000, found.bytes - cold.bytes));
        assert!(lists.keys.iter().any(|key| key.last_use == LastUse::IdleS(7200)));
        let found = census(&keyspace, Some(Lfu::default()), true);
        assert!(found.by_idle.is_empty());
        assert_eq!(found.by_frequency.iter().map(|range| range.keys).sum::<u64>(), 1001);
    }

    #[test]
    fn bytes_are_told_by_slot() {
        let keyspace = filled();
        let mut share = Share::default();
        share.go_on(&keyspace, (0, 1), Look { now: NOW, lfu: None, is_cluster: true }, &mut |_| false);
        let found = share.last.expect("it has ended").findings;
        assert_eq!(found.slots.iter().map(|(_, bytes)| bytes).sum::<u64>(), found.seen().bytes);
        assert!(found.slots.is_sorted_by(|a, b| a.0 < b.0));
    }

    #[test]
    fn keys_that_have_just_come_are_as_large_as_others() {
        let [known, new] = [1, 2].map(|n| Slot::new(n).unwrap());
        let mut bytes = SlotBytes { by_slot: vec![70, 0], first: known.index(), per_key: 50 };
        let of = |slot, keys| bytes.of_slot(slot, keys);
        assert_eq!([of(known, 1), of(known, 0), of(new, 2)], [Some(70), Some(0), Some(100)]);
        bytes.per_key = 0;
        assert_eq!(bytes.of_slot(new, 2), None);
    }

    #[test]
    fn who_may_not_read_all_keys_sees_no_name() {
        let census = census(&filled(), None, false);
        assert!(census.biggest.iter().flat_map(|keys| &keys.keys).all(|key| key.key.is_none()));
    }
}
