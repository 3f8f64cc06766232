//! Samples of commands, and what they say of keys, slots and prefixes.
//!
//! Workers choose the commands (`worker/sampler.rs`); each stands for as many as pass between two that are looked at.

use super::tracking::Tracking;
use super::usage_table::{Sums, UsageTable};
use engine::Ran;
use proto::{Mono, Slot};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use storage::value::Kind;

/// Commands that one sample stands for at most. At 1,000,000 commands a second a worker looks at 1,000 of them.
pub const INTERVAL_MAX: u32 = 1024;
/// Sums are halved so often: what is reported is about the last minute.
const HALF_LIFE: Duration = Duration::from_secs(30);
/// Keys of one command that are looked at. The others have their share of its time, and no entry.
const KEYS_MAX: usize = 64;
/// Bytes of a key's name that are kept. A choice: it bounds the memory of all tables to a few 100 KiB.
const NAME_BYTES_MAX: usize = 1024;

/// A key as the tables know it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyName {
    pub db: u16,
    pub slot: Slot,
    /// See [`kept_name`].
    pub name: Vec<u8>,
    /// As TYPE prints it. Empty: only commands for any type have used it.
    pub kind: &'static str,
}

/// A command that is looked at, with all that a transaction runs. Its worker fills it in while it runs.
#[derive(Default)]
pub struct Sample {
    /// How many commands it stands for; 0 while none is looked at.
    weight: u64,
    sums: Sums,
    /// Each with its part of the time.
    keys: Vec<(KeyName, u64)>,
    keys_len: u64,
}

/// What is known of all keys. One table for all workers: each adds at most 1,000 samples a second.
#[derive(Default)]
pub struct Samples {
    state: Mutex<State>,
    /// See [`Samples::interval_max`]; 0 stands for [`INTERVAL_MAX`].
    interval_max: AtomicU32,
}

#[derive(Default)]
pub struct State {
    pub keys: UsageTable<KeyName>,
    pub slots: UsageTable<Slot>,
    pub prefixes: UsageTable<Vec<u8>>,
    pub total: Sums,
    /// Commands that were looked at.
    pub samples: u64,
    /// Time that the sums stand for, up to `aged`.
    span: Duration,
    aged: Mono,
    /// HOTKEYS START.
    pub tracking: Option<Tracking>,
    /// For CLUSTER SLOT-STATS, by slot; empty on a server without a cluster.
    pub slot_totals: Vec<SlotTotal>,
}

/// What the commands on the keys of a slot have taken since the start: an estimate from samples.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SlotTotal {
    /// In [`engine::ExecContext::ticks`].
    pub ticks: u64,
    /// Bytes of requests.
    pub received: u64,
    /// Bytes of replies.
    pub sent: u64,
}

/// As much of a key's name as is kept, with a word on the rest, as in SLOWLOG.
pub fn kept_name(key: &[u8]) -> Vec<u8> {
    match key.len() > NAME_BYTES_MAX {
        true => {
            let more = format!("... ({} more bytes)", key.len() - NAME_BYTES_MAX);
            [&key[..NAME_BYTES_MAX], more.as_bytes()].concat()
        }
        false => key.to_vec(),
    }
}

impl Sample {
    /// A command is looked at that stands for `weight`.
    pub fn begin(&mut self, weight: u32) {
        *self = Sample { weight: u64::from(weight), ..Sample::default() };
    }
    pub fn is_on(&self) -> bool {
        self.weight > 0
    }

    /// A command has run. Those of a script are parts of it: it has named its keys.
    pub fn tell(&mut self, ran: &Ran) {
        if !self.is_on() || ran.is_script {
            return;
        }
        self.sums.add(Sums { calls: 1, ticks: ran.ticks, bytes: 0 });
        if ran.spec.full_name.starts_with("region|") {
            // What stands in the place of its key only names a slot.
            return;
        }
        let places = ran.spec.key_positions(ran.args).unwrap_or_default();
        let ticks = ran.ticks / places.len().max(1) as u64;
        self.keys_len += places.len() as u64;
        for place in places.into_iter().take(KEYS_MAX - self.keys.len()) {
            let key = ran.args[place];
            let kind = ran.spec.command.group.kind().map_or("", Kind::name);
            let name = KeyName { db: ran.db, slot: Slot::of_key(key), name: kept_name(key), kind };
            self.keys.push((name, ticks));
        }
    }
}

impl Samples {
    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Commands that one sample may stand for: fewer while a client wants to know more exactly.
    #[inline]
    pub fn interval_max(&self) -> u32 {
        match self.interval_max.load(Ordering::Relaxed) {
            0 => INTERVAL_MAX,
            interval => interval,
        }
    }
    pub fn set_interval_max(&self, interval: u32) {
        self.interval_max.store(interval.clamp(1, INTERVAL_MAX), Ordering::Relaxed);
    }

    /// From now on there are sums for each slot.
    pub fn count_by_slot(&self) {
        self.lock().slot_totals = vec![SlotTotal::default(); Slot::COUNT];
    }
    pub fn reset_slots(&self) {
        self.lock().slot_totals.fill(SlotTotal::default());
    }

    /// A command that was looked at has ended, after so many bytes of request and of reply. While another thread reads the tables or
    /// adds to them it is left out, so that no worker waits, unless each one counts.
    pub fn add(&self, sample: &mut Sample, (received, sent): (usize, usize), now: Mono) {
        let mut sample = std::mem::take(sample);
        if sample.sums.calls == 0 {
            return; // it did not run
        }
        let state = match self.interval_max() {
            1 => Some(self.lock()),
            _ => self.state.try_lock().ok(),
        };
        let Some(mut state) = state else { return };
        sample.sums.bytes = (received + sent) as u64;
        state.add(&sample, now);
        state.add_to_slots(&sample, (received as u64, sent as u64));
        if state.tracking.as_mut().is_some_and(|tracking| tracking.ends_by_itself(now)) {
            self.set_interval_max(INTERVAL_MAX);
        }
    }
}

impl State {
    fn add(&mut self, sample: &Sample, now: Mono) {
        self.age(now);
        let times = |sums: Sums| Sums {
            calls: sums.calls.saturating_mul(sample.weight),
            ticks: sums.ticks.saturating_mul(sample.weight),
            bytes: sums.bytes.saturating_mul(sample.weight),
        };
        self.samples += sample.sums.calls;
        self.total.add(times(sample.sums));
        let total = self.total;
        let bytes = sample.sums.bytes / sample.keys_len.max(1);
        for (key, ticks) in &sample.keys {
            let sums = times(Sums { calls: 1, ticks: *ticks, bytes });
            let is_it = |known: &KeyName| known.db == key.db && known.name == key.name;
            let weight = sums.weight(total);
            let entry = self.keys.add(sums, weight, key.slot, is_it, || key.clone());
            if !key.kind.is_empty() {
                entry.key.kind = key.kind;
            }
            self.slots.add(sums, weight, key.slot, |slot| *slot == key.slot, || key.slot);
            if let Some(end) = key.name.iter().position(|c| *c == b':') {
                let prefix = &key.name[..=end];
                let slot = Slot::of_key(prefix);
                self.prefixes.add(sums, weight, slot, |known| known == prefix, || prefix.to_vec());
            }
        }
        if let Some(tracking) = &mut self.tracking {
            tracking.add(
                times(sample.sums),
                sample.keys.iter().map(|(key, ticks)| (key, times(Sums { calls: 1, ticks: *ticks, bytes }))),
                now,
            );
        }
    }

    fn add_to_slots(&mut self, sample: &Sample, (received, sent): (u64, u64)) {
        let part = |bytes: u64| bytes / sample.keys_len.max(1) * sample.weight;
        for (key, ticks) in &sample.keys {
            let Some(total) = self.slot_totals.get_mut(key.slot.index()) else { return };
            total.ticks += ticks * sample.weight;
            total.received += part(received);
            total.sent += part(sent);
        }
    }

    /// Forgets what is long ago.
    pub fn age(&mut self, now: Mono) {
        /// After so many half-lives nothing is left of any sum.
        const HALVED_MAX: u32 = 64;
        if self.total == Sums::default() || now.since(self.aged) > HALF_LIFE * HALVED_MAX {
            self.forget(now);
        }
        while now.since(self.aged) >= HALF_LIFE {
            self.aged = self.aged + HALF_LIFE;
            self.span = (self.span + HALF_LIFE) / 2;
            self.total.halve();
            self.samples /= 2;
            self.keys.halve();
            self.slots.halve();
            self.prefixes.halve();
        }
    }

    /// Begins anew, but for HOTKEYS START.
    pub fn forget(&mut self, now: Mono) {
        let (tracking, slot_totals) = (self.tracking.take(), std::mem::take(&mut self.slot_totals));
        *self = State { aged: now, tracking, slot_totals, ..State::default() };
    }

    /// Seconds that the sums stand for.
    pub fn span_s(&self, now: Mono) -> f64 {
        (self.span + now.since(self.aged)).as_secs_f64().max(1.0)
    }
    /// Each command was looked at.
    pub fn is_exact(&self) -> bool {
        self.samples == self.total.calls
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Commands, with their ticks, that are looked at as one; those with a `!` are in a script.
    fn sample(weight: u32, lines: &[(&str, u64)]) -> Sample {
        let table = crate::commands::table();
        let mut sample = Sample::default();
        sample.begin(weight);
        for (line, ticks) in lines {
            let is_script = line.starts_with('!');
            let args: Vec<&[u8]> = line.trim_start_matches('!').split(' ').map(str::as_bytes).collect();
            let spec = table.find(&args).unwrap();
            sample.tell(&Ran { spec, args: &args, ticks: *ticks, db: 0, is_script, is_waiting: false });
        }
        sample
    }

    fn keys(state: &State) -> Vec<(&str, &str, Sums)> {
        let shown = |e: &super::super::usage_table::Entry<KeyName>| e.own();
        state
            .keys
            .entries()
            .iter()
            .map(|e| (std::str::from_utf8(&e.key.name).unwrap(), e.key.kind, shown(e)))
            .collect()
    }

    #[test]
    fn batches_of_other_regions_make_no_hot_key() {
        let samples = Samples::default();
        samples.add(&mut sample(10, &[("region apply tag id batch", 100)]), (60, 0), Mono(1));
        assert_eq!(keys(&samples.lock()), []);
    }

    #[test]
    fn keys_share_what_their_command_took() {
        let samples = Samples::default();
        samples.add(&mut sample(10, &[("mset a:1 x a:2 y", 100)]), (60, 0), Mono(1));
        samples.add(&mut sample(10, &[("del a:1", 30)]), (20, 0), Mono(2));
        samples.add(&mut sample(10, &[("ping", 10)]), (7, 0), Mono(3));
        let state = samples.lock();
        let sums = |calls, ticks, bytes| Sums { calls, ticks, bytes };
        assert_eq!(
            keys(&state),
            [("a:1", "string", sums(20, 800, 500)), ("a:2", "string", sums(10, 500, 300))]
        );
        assert_eq!((state.total, state.samples), (sums(30, 1400, 870), 3));
        let prefix = &state.prefixes.entries()[0];
        assert_eq!((&*prefix.key, prefix.own()), (&b"a:"[..], sums(30, 1300, 800)));
        assert_eq!(state.slots.entries().len(), 2);
    }

    #[test]
    fn slots_have_sums_that_are_not_forgotten() {
        let samples = Samples::default();
        samples.add(&mut sample(10, &[("get a", 30)]), (20, 5), Mono(1));
        assert!(samples.lock().slot_totals.is_empty());
        samples.count_by_slot();
        samples.add(&mut sample(10, &[("mset a x b y", 100)]), (60, 10), Mono(2));
        let mut state = samples.lock();
        state.age(Mono::from_ms(1_000_000_000));
        let used: Vec<_> = state.slot_totals.iter().filter(|t| **t != SlotTotal::default()).collect();
        assert_eq!(used, [&SlotTotal { ticks: 500, received: 300, sent: 50 }; 2]);
    }

    #[test]
    fn a_script_is_one_command_and_a_transaction_many() {
        let samples = Samples::default();
        samples.add(&mut sample(1, &[("!get b", 5), ("eval text 1 a", 50)]), (10, 0), Mono(1));
        samples.add(&mut sample(1, &[("get c", 5), ("hget d f", 6), ("exec", 1)]), (10, 0), Mono(1));
        let state = samples.lock();
        let calls: Vec<_> =
            keys(&state).iter().map(|(name, kind, sums)| (*name, *kind, sums.ticks)).collect();
        assert_eq!(calls, [("a", "", 50), ("c", "string", 5), ("d", "hash", 6)]);
        assert!(state.is_exact());
    }

    #[test]
    fn what_was_used_is_forgotten_by_halves() {
        let samples = Samples::default();
        samples.add(&mut sample(1, &[("get a", 64)]), (64, 0), Mono::from_ms(1000));
        let mut state = samples.lock();
        let at = |s: u64| Mono::from_ms(1000 + s * 1000);
        state.age(at(29));
        assert_eq!((state.total.ticks, state.span_s(at(29)).round()), (64, 29.0));
        state.age(at(61));
        assert_eq!(keys(&state)[0].2.ticks, 16);
        state.age(at(1_000_000));
        assert!(keys(&state).is_empty() && state.total == Sums::default());
    }

    #[test]
    fn long_names_are_cut_and_others_kept_byte_by_byte() {
        assert_eq!(kept_name(b"\xff<img src=x onerror=a()>\0"), b"\xff<img src=x onerror=a()>\0");
        let kept = kept_name(&[b'k'; NAME_BYTES_MAX + 5]);
        assert_eq!((kept.len(), &kept[NAME_BYTES_MAX..]), (NAME_BYTES_MAX + 18, &b"... (5 more bytes)"[..]));
    }
}
