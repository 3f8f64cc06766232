//! What MEMORY DOCTOR and the log say about flash: what is where, what that saves, what more memory would bring, and what is wrong.
//! Sizes in memory are estimates from a sample of keys.

use super::line;
use super::room::Room;
use super::state::Condition;
use crate::env::Env;
use crate::memory::usage::human;
use crate::shared::Shared;
use std::sync::atomic::Ordering;
use storage::cold::Usage;

/// Keys that are looked at. Choice: sums are then right to a few per cent, within a millisecond or two.
const SAMPLE: usize = 2000;
/// What a key takes of its table, beside its entry. Measured.
const TABLE_BYTES: u64 = 13;
/// Without a tier, values count as unused after so many seconds.
const UNUSED_S: u32 = 3600;
const SLOW_US: u64 = 10_000;

/// What is known of a node's values.
#[derive(Default)]
pub struct Facts {
    keys: u64,
    maxmemory: u64,
    /// Values that are on flash or may go there, the most recently used first. Each stands for `weight` keys.
    sample: Vec<Sampled>,
    weight: f64,
    /// Memory that cannot be freed: keys, and values that may not leave.
    fixed_bytes: u64,
    /// Not under an LFU policy.
    has_idle_times: bool,
    tier: Option<TierFacts>,
}

struct Sampled {
    idle_s: u32,
    bytes: u64,
    is_cold: bool,
}

#[derive(Default)]
struct TierFacts {
    keys: u64,
    usage: Usage,
    limit: Option<u64>,
    is_failing: bool,
    reads_ppm: u64,
    read_p99_us: u64,
}

/// What an operator should change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Trouble {
    Failing,
    NearlyFull,
    ManyKeys,
    SlowReads,
}

impl Facts {
    pub fn of<E: Env>(shared: &Shared<E>) -> Facts {
        let (keyspace, settings, now) = (&shared.engine.keyspace, shared.settings(), shared.env.now());
        let (mut sample, mut fixed_bytes) = (Vec::new(), 0);
        let weight = line::sample(shared, keyspace, SAMPLE, |entry| {
            let gain = if settings.cold.may_leave(&entry) { entry.gain() as u64 } else { 0 };
            fixed_bytes += entry.bytes() as u64 - gain + TABLE_BYTES;
            let bytes = entry.wanted(0, None).map_or(gain, |value| value.bytes());
            if bytes > 0 {
                sample.push(Sampled {
                    idle_s: line::age(None, entry.clock(), now.wall.0),
                    bytes,
                    is_cold: gain == 0,
                });
            }
        });
        sample.sort_unstable_by_key(|value| value.idle_s);
        Facts {
            keys: (0..keyspace.databases()).map(|db| keyspace.len(db)).sum(),
            maxmemory: settings.engine.maxmemory,
            sample,
            weight,
            fixed_bytes: ((fixed_bytes as f64 * weight) as u64).min(keyspace.used_bytes()),
            has_idle_times: !settings.engine.maxmemory_policy.is_lfu(),
            tier: keyspace.tier().map(|tier| TierFacts {
                keys: tier.keys(),
                usage: tier.store().usage(),
                limit: shared.cold.limit(settings.cold.size),
                is_failing: shared.cold.condition(now.mono) == Condition::Failing,
                reads_ppm: shared.cold.reads_ppm.load(Ordering::Relaxed),
                read_p99_us: shared.cold.readers.percentile_us(99.0),
            }),
        }
    }

    /// Each with its text.
    pub fn troubles(&self) -> Vec<(Trouble, String)> {
        let Some(tier) = &self.tier else { return Vec::new() };
        let mut found = Vec::new();
        if tier.is_failing {
            let text = "Failing flash: the disk of cold-dir gives errors or does not answer. See the log, and replace the disk.";
            found.push((Trouble::Failing, text.into()));
        }
        if let Some(capacity) =
            tier.limit.map(Room::capacity_of).filter(|bytes| tier.usage.live >= bytes / 10 * 9)
        {
            let text = format!(
                "Flash nearly full: cold-dir holds {} of values and has room for {}. Beyond that maxmemory-policy \
                 applies. Raise cold-size, or make room on the disk.",
                human(tier.usage.live),
                human(capacity)
            );
            found.push((Trouble::NearlyFull, text));
        }
        if self.maxmemory > 0 && self.fixed_bytes >= self.maxmemory / 2 {
            let text = format!(
                "Many keys: keys, and values that cannot go to flash, take {} % of maxmemory. A larger data set needs more memory.",
                percent(self.fixed_bytes, self.maxmemory)
            );
            found.push((Trouble::ManyKeys, text));
        }
        if tier.read_p99_us > SLOW_US {
            let text = format!(
                "Slow flash: one in a hundred reads of cold-dir takes {} ms or more. The disk is overloaded, or is no local SSD.",
                tier.read_p99_us / 1000
            );
            found.push((Trouble::SlowReads, text));
        }
        found
    }

    /// What is worth knowing and no trouble, a paragraph each.
    pub fn remarks(&self, uptime_s: u64) -> Vec<String> {
        let Some(tier) = &self.tier else { return self.saving_of_a_tier().into_iter().collect() };
        if tier.keys == 0 && tier.usage.written == 0 {
            return vec!["All values are in memory. None has had to go to cold-dir yet.".into()];
        }
        let place = format!(
            "The values of {} of {} keys ({} %) are on flash. That saves about {} of memory, and takes {} of the disk.",
            tier.keys,
            self.keys,
            percent(tier.keys, self.keys),
            human(tier.usage.live),
            human(tier.usage.disk)
        );
        vec![place, self.reads(tier), wear(tier, uptime_s)]
    }

    fn saving_of_a_tier(&self) -> Option<String> {
        let unused = self.bytes_of(|value| value.idle_s >= UNUSED_S);
        let share = percent(unused, self.fixed_bytes + self.bytes_of(|_| true));
        (self.has_idle_times && share >= 10).then(|| {
            format!(
                "About {} of values ({share} % of the data) were not used for an hour. With cold-dir they could be on flash.",
                human(unused)
            )
        })
    }

    fn reads(&self, tier: &TierFacts) -> String {
        if tier.reads_ppm == 0 {
            return "No value was read from flash in the last minute: more memory would not make it faster."
                .into();
        }
        let (now, more) = (tier.reads_ppm as f64 / 1e4, self.maxmemory.min(tier.usage.live));
        let outlook = match self.reads_left_with(more) {
            _ if more == tier.usage.live => {
                format!("With {} more for values all would be in memory.", human(more))
            }
            Some(left) => {
                format!("With {} more for values it would be about {:.1}.", human(more), now * left)
            }
            None => "The effect of more memory cannot be estimated from idle times.".into(),
        };
        format!("In the last minute 100 commands read {now:.1} values from flash. {outlook}")
    }

    /// The share of today's reads from flash that would be left with so many bytes more.
    ///
    /// Values come back as fast as others grow too old for memory. That rate is the number of keys for each second of idle time, at the
    /// age at which memory ends. So the answer is that density further out, over that at the present end.
    fn reads_left_with(&self, more: u64) -> Option<f64> {
        /// Keys over which a density is taken, which is then right to a tenth; and the least of seconds, which are whole numbers.
        const KEYS: usize = 100;
        const SPAN_MIN_S: u32 = 4;
        let fitting = |bytes: u64| {
            let mut sum = 0;
            self.sample.iter().position(|value| {
                sum += value.bytes;
                sum as f64 * self.weight > bytes as f64
            })
        };
        let in_memory = self.bytes_of(|value| !value.is_cold);
        let (end, new_end) = (fitting(in_memory)?, fitting(in_memory + more).unwrap_or(self.sample.len()));
        let span = |at: usize| Some(self.sample.get(at + KEYS)?.idle_s - self.sample[at].idle_s);
        let now = span(end).filter(|span| self.has_idle_times && *span >= SPAN_MIN_S)?;
        // The widest, since keys that were loaded together and never used have one age.
        let then = (end..=new_end).step_by(KEYS).filter_map(span).max()?;
        Some(f64::from(now) / f64::from(then))
    }

    fn bytes_of(&self, is_counted: fn(&Sampled) -> bool) -> u64 {
        let sum: u64 = self.sample.iter().filter(|value| is_counted(value)).map(|value| value.bytes).sum();
        (sum as f64 * self.weight) as u64
    }
}

fn wear(tier: &TierFacts, uptime_s: u64) -> String {
    /// The first minutes are those of loading, and say nothing about a day.
    const UPTIME_MIN_S: u64 = 600;
    let Usage { written, moved, .. } = tier.usage;
    let factor = written as f64 / written.saturating_sub(moved).max(1) as f64;
    let mut text = format!(
        "Since the start {} were written to flash, {factor:.2} bytes for each that left memory.",
        human(written)
    );
    if let Some(limit) = tier.limit.filter(|_| uptime_s >= UPTIME_MIN_S) {
        let daily = written / uptime_s * 86_400;
        text += &format!(
            " That is {} a day, {:.2} times the room of cold-dir.",
            human(daily),
            daily as f64 / limit as f64
        );
    }
    text
}

fn percent(part: u64, all: u64) -> u64 {
    (100.0 * part as f64 / all.max(1) as f64).round() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    /// 2,000 MB of values, of which the 400 most recently used are in memory.
    fn facts(idle_s: fn(u32) -> u32) -> Facts {
        let usage = Usage { live: 1600 * MB, disk: 2000 * MB, written: 3000 * MB, moved: 1000 * MB };
        Facts {
            keys: 2_048_000,
            maxmemory: 600 * MB,
            sample: (0..2000)
                .map(|i| Sampled { idle_s: idle_s(i), bytes: 1024, is_cold: i >= 400 })
                .collect(),
            weight: 1024.0,
            fixed_bytes: 90 * MB,
            has_idle_times: true,
            tier: Some(TierFacts {
                keys: 1_638_400,
                usage,
                limit: Some(6000 * MB),
                reads_ppm: 800_000,
                ..TierFacts::default()
            }),
        }
    }
    /// Idle times of keys that are all used equally often.
    fn uniform(i: u32) -> u32 {
        (-1000.0 * (1.0 - f64::from(i) / 2000.0).ln()) as u32
    }

    #[test]
    fn it_says_what_is_where_and_how_the_flash_wears() {
        let remarks = facts(uniform).remarks(1000);
        assert!(remarks[0].contains("(80 %) are on flash. That saves about 1.56G"), "{remarks:?}");
        assert!(remarks[2].contains(" 1.50 bytes") && remarks[2].contains(" 43.20 times"), "{remarks:?}");
    }

    #[test]
    fn more_memory_is_worth_what_idle_times_say() {
        // Memory for half of the values in the place of a fifth.
        let left = facts(uniform).reads_left_with(600 * MB).unwrap();
        assert!((left - 0.5 / 0.8).abs() < 0.03, "{left}");
        let few_in_use = facts(|i| if i < 700 { i } else { 1_000_000 });
        assert!(few_in_use.reads_left_with(600 * MB).unwrap() < 0.01);
        assert_eq!(facts(|i| i / 1000).reads_left_with(600 * MB), None, "just loaded");
    }

    #[test]
    fn without_a_tier_it_says_what_one_would_save() {
        let remarks = |idle_s| Facts { tier: None, ..facts(idle_s) }.remarks(0).concat();
        assert!(remarks(|i| i / 1000 * 3600).starts_with("About 1000.00M of values (48 % of the data)"));
        assert_eq!(remarks(|i| i), "");
    }

    #[test]
    fn troubles_are_found() {
        let found =
            |facts: &Facts| facts.troubles().into_iter().map(|(trouble, _)| trouble).collect::<Vec<_>>();
        let mut facts = facts(uniform);
        assert_eq!(found(&facts), []);
        let tier = facts.tier.as_mut().unwrap();
        (tier.limit, tier.read_p99_us, facts.fixed_bytes) = (Some(2200 * MB), 11_000, 300 * MB);
        assert_eq!(found(&facts), [Trouble::NearlyFull, Trouble::ManyKeys, Trouble::SlowReads]);
    }
}
