//! The access clock of an entry, 24 bits: seconds for LRU; minutes (16 bits) and a logarithmic counter (8) for LFU.

pub use crate::settings::Lfu;
use crate::settings::Settings;

pub(super) const CLOCK_MAX: u32 = (1 << 24) - 1;

/// Counter of a new key: high enough not to be evicted at once. Redis's LFU_INIT_VAL.
pub(super) const LFU_NEW: u32 = 5;

impl Lfu {
    /// The clock of an entry that is used now, from what it was.
    pub fn touched(self, clock: u32, now_ms: i64) -> u32 {
        let counter = self.decayed(clock, now_ms);
        // Logarithmic: the more it was used, the rarer it counts. The low bits of time and clock serve as the dice.
        let dice = (now_ms as u32).wrapping_mul(0x9E37_79B9) ^ clock.wrapping_mul(0x85EB_CA6B);
        let odds = counter.saturating_sub(LFU_NEW).saturating_mul(self.log_factor).saturating_add(1);
        let counter = if counter < 255 && (dice >> 8).is_multiple_of(odds) { counter + 1 } else { counter };
        lfu_minutes(now_ms) << 8 | counter
    }
    /// How often an entry was used (logarithmic, 0 to 255).
    pub fn decayed(self, clock: u32, now_ms: i64) -> u32 {
        let minutes = lfu_minutes(now_ms).wrapping_sub(clock >> 8) & 0xFFFF;
        (clock & 0xFF).saturating_sub(minutes.checked_div(self.decay_minutes).unwrap_or(0))
    }
}

/// The clock of an entry that is used now, from what it was, with Redis's defaults.
pub fn touched(clock: u32, now_ms: i64, is_lfu: bool) -> u32 {
    if is_lfu { Lfu::default().touched(clock, now_ms) } else { (now_ms / 1000) as u32 & CLOCK_MAX }
}

/// The clock of any entry that is used now; `None` under an LFU or LRM policy.
#[inline]
pub fn plain_clock(settings: &Settings, now_ms: i64) -> Option<u32> {
    let policy = settings.maxmemory_policy;
    (!policy.is_lfu() && !policy.is_lrm()).then(|| touched(0, now_ms, false))
}

/// The clock of an entry that is used now, where there is no [`plain_clock`].
#[inline]
pub(super) fn after_use(settings: &Settings, clock: u32, now_ms: i64, is_write: bool) -> u32 {
    match settings.maxmemory_policy.is_lrm() {
        true if is_write => touched(clock, now_ms, false),
        true => clock,
        false => settings.lfu.touched(clock, now_ms),
    }
}

/// The clock of a new entry.
pub fn fresh(now_ms: i64, is_lfu: bool) -> u32 {
    if is_lfu { lfu_minutes(now_ms) << 8 | LFU_NEW } else { touched(0, now_ms, false) }
}

/// Seconds since an entry was used, under an LRU policy.
pub fn idle_s(clock: u32, now_ms: i64) -> u32 {
    ((now_ms / 1000) as u32 & CLOCK_MAX).wrapping_sub(clock) & CLOCK_MAX
}

/// Seconds for which an entry was unused at least, and its counter under an LFU policy. For who walks keys while they are used: up
/// to a day after `now_ms` counts as then.
pub fn use_at(lfu: Option<Lfu>, clock: u32, now_ms: i64) -> (u32, Option<u8>) {
    const DAY_S: u32 = 24 * 3600;
    let later_ms = now_ms + i64::from(DAY_S) * 1000;
    let Some(lfu) = lfu else { return (idle_s(clock, later_ms).saturating_sub(DAY_S), None) };
    match (lfu_minutes(later_ms).wrapping_sub(clock >> 8) & 0xFFFF).saturating_sub(DAY_S / 60) {
        0 => (0, Some(clock as u8)),
        minutes => ((minutes - 1) * 60, Some(lfu.decayed(clock, now_ms) as u8)),
    }
}

/// How often an entry was used, with Redis's defaults.
pub fn lfu_decayed(clock: u32, now_ms: i64) -> u32 {
    Lfu::default().decayed(clock, now_ms)
}

fn lfu_minutes(now_ms: i64) -> u32 {
    (now_ms / 60_000) as u32 & 0xFFFF
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_is_used_during_a_walk_is_not_taken_for_the_oldest() {
        let (now_ms, lfu) = (1_800_000_000_000, Some(Lfu::default()));
        assert_eq!(use_at(None, fresh(now_ms + 5000, false), now_ms), (0, None));
        assert_eq!(use_at(None, fresh(now_ms - 5000, false), now_ms), (5, None));
        assert_eq!(use_at(lfu, fresh(now_ms + 120_000, true), now_ms), (0, Some(5)));
        assert_eq!(use_at(lfu, fresh(now_ms - 120_000, true), now_ms), (60, Some(3)));
    }
}
