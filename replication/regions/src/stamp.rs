//! When and where a write was made. Follows the hybrid logical clock of Kulkarni et al. 2014.

use crate::Region;
use proto::WallMs;

/// Milliseconds since 2020 (42 bits), a counter (18) and the region (4). The default stands before every write.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Stamp(u64);

const REGION_BITS: u32 = 4;
const REGION_MASK: u64 = (1 << REGION_BITS) - 1;
const MS_SHIFT: u32 = 18 + REGION_BITS;
/// 2020-01-01 in Unix time.
const START_MS: i64 = 1_577_836_800_000;
/// A clock beyond the year 2150 counts as being there, so that the counter has room for ever.
const MS_MAX: i64 = 130 * 365 * 24 * 3_600_000;

const _: () = assert!(Region::COUNT as u64 == REGION_MASK + 1 && MS_MAX + MS_MAX / 15 < 1 << (64 - MS_SHIFT));

impl Stamp {
    /// The stamp of a region's next write: above this one, and not before the clock (R1).
    pub(crate) fn next(self, region: Region, now: WallMs) -> Stamp {
        let by_clock = (now.0.saturating_sub(START_MS).clamp(0, MS_MAX) as u64) << MS_SHIFT;
        Stamp((self.closed().0 + 1).max(by_clock) | u64::from(region.number()))
    }

    /// So many steps of the counter later.
    pub(crate) fn plus(self, steps: u64) -> Stamp {
        Stamp(self.0 + (steps << REGION_BITS))
    }

    /// The greatest stamp of the same instant. Every region's next stamp is above it.
    pub(crate) fn closed(self) -> Stamp {
        Stamp(self.0 | REGION_MASK)
    }

    /// The stamp of the same instant in a region.
    pub(crate) fn of(self, region: Region) -> Stamp {
        Stamp(self.0 & !REGION_MASK | u64::from(region.number()))
    }

    pub(crate) fn to_bits(self) -> u64 {
        self.0
    }
    pub(crate) const fn from_bits(bits: u64) -> Stamp {
        Stamp(bits)
    }

    /// Whether stamps can follow it for ever. That holds for all that a region gives.
    pub(crate) fn has_room(self) -> bool {
        self.0 >> MS_SHIFT <= (MS_MAX + MS_MAX / 16) as u64
    }

    /// The first stamp of a region at a time.
    #[doc(hidden)]
    pub fn at(time: WallMs, region: Region) -> Stamp {
        Stamp::default().next(region, time)
    }
    /// No region gives a lower stamp at that time.
    pub(crate) fn before_all_at(time: WallMs) -> Stamp {
        Stamp::at(time, Region::new(0).expect("the first"))
    }
    pub fn region(self) -> Region {
        Region::new((self.0 & REGION_MASK) as u8).expect("four bits")
    }

    pub fn time(self) -> WallMs {
        WallMs(START_MS + (self.0 >> MS_SHIFT) as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stamps_grow_whatever_the_clock_says() {
        let (mut last, region) = (Stamp::default(), Region::new(3).unwrap());
        for now in [i64::MIN, 0, START_MS + 5, START_MS + 5, START_MS, i64::MAX, i64::MAX, 0] {
            let next = last.next(region, WallMs(now));
            assert!(next > last.closed() && next.region() == region, "{next:?} behind {last:?}");
            last = next;
        }
    }

    #[test]
    fn a_stamp_has_the_time_of_its_clock() {
        let now = WallMs(1_800_000_000_123);
        let first = Stamp::default().next(Region::new(15).unwrap(), now);
        assert_eq!((first.time(), first.next(Region::new(0).unwrap(), now).time()), (now, now));
    }
}
