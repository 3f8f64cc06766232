//! The line: the age from which on values leave memory. Under an LFU policy it is a counter instead of a time.

use crate::env::Env;
use crate::shared::Shared;
use engine::Rng;
use engine::keys::lru::{Lfu, use_at};
use proto::Mono;
use storage::{Among, Entry, Keyspace};

/// Keys that are looked at. Choice: the line is then right to a few percent of the values, within a millisecond.
const SAMPLE: usize = 1000;
/// At least one in so many bytes that may leave memory lies beyond the line. Otherwise the walk looks at hundreds of keys for each
/// that goes.
const BEYOND_MIN: u64 = 10;
/// Under an LFU policy the line grows no further: one read of an unused key does not bring it back.
const LFU_AGE_MAX: u32 = 254;

/// See the module's head.
#[derive(Clone, Copy, Debug)]
pub struct Line {
    /// Seconds, or how far the counter is from its highest.
    pub age: u32,
    lfu: Option<Lfu>,
}

impl Line {
    /// Whether a value with this access clock is to go.
    pub fn is_beyond(&self, clock: u32, now_ms: i64) -> bool {
        age(self.lfu, clock, now_ms) >= self.age
    }
}

/// See [`Line::age`].
pub fn age(lfu: Option<Lfu>, clock: u32, now_ms: i64) -> u32 {
    let (idle_s, counter) = use_at(lfu, clock, now_ms);
    counter.map_or(idle_s, |counter| 255 - u32::from(counter))
}

/// The highest age beyond which `excess` bytes lie, by a sample of the keys whose values may leave memory. `None`: the sample has no
/// such key.
pub fn find<E: Env>(shared: &Shared<E>, keyspace: &Keyspace, excess: u64) -> Option<Line> {
    let all_settings = shared.settings();
    let settings = &all_settings.engine;
    let lfu = settings.maxmemory_policy.is_lfu().then_some(settings.lfu);
    let now_ms = shared.env.now().wall.0;
    let mut found = Vec::new();
    let weight = sample(shared, keyspace, SAMPLE, |entry| {
        if all_settings.cold.may_leave(&entry) {
            found.push((age(lfu, entry.clock(), now_ms), entry.gain() as u64));
        }
    });
    found.sort_unstable_by_key(|(age, _)| std::cmp::Reverse(*age));
    let all: u64 = found.iter().map(|(_, gain)| gain).sum();
    let (wanted, mut sum) = (((excess as f64 / weight) as u64).max(all / BEYOND_MIN), 0);
    let beyond = found.iter().find(|(_, gain)| {
        sum += gain;
        sum >= wanted
    });
    let (age, _) = beyond.or(found.last())?;
    Some(Line { age: *age, lfu })
}

/// While nothing has to leave memory, what stays there gets older, and so does the line. Otherwise the line of a bulk load, a second
/// or two, would keep reads from ever bringing a value back. `since`: what the last call has returned.
pub fn grow<E: Env>(shared: &Shared<E>, since: Mono, is_idle: bool) -> Mono {
    let (tier, now) = (shared.engine.keyspace.tier().expect("there is a store"), shared.env.now().mono);
    if !is_idle || tier.keys() == 0 {
        return now;
    }
    let seconds = now.since(since).as_secs();
    let age_max = if shared.settings().engine.maxmemory_policy.is_lfu() { LFU_AGE_MAX } else { u32::MAX };
    tier.set_line(tier.line().saturating_add(seconds as u32).min(age_max));
    Mono(since.0 + seconds * 1_000_000)
}

/// Calls `each` for about `count` random keys. Returns how many keys each of them stands for.
pub fn sample<E: Env>(
    shared: &Shared<E>,
    keyspace: &Keyspace,
    count: usize,
    mut each: impl FnMut(Entry<'_>),
) -> f64 {
    let dbs: Vec<u16> = (0..keyspace.databases()).filter(|db| keyspace.len(*db) > 0).collect();
    let total: u64 = dbs.iter().map(|db| keyspace.len(*db)).sum();
    let (mut left, mut seen, mut rng) = (count.min(4 * total as usize), 0, Rng::new(shared.env.rand()));
    while left > 0
        && let Some(draw) = keyspace.draw(&dbs, Among::All, rng.next_u64())
    {
        if let Some(guard) = keyspace.try_lock(draw.slot) {
            let Some(entry) = guard.drawn(&draw) else { continue };
            seen += 1;
            each(entry);
        }
        left -= 1;
    }
    total as f64 / f64::from(seen.max(1))
}
