//! Count-min sketches: counters in rows, of which an item has one in each. What it is told to have is the lowest of them, which
//! is never below its true count.
//!
//! The counters are those of RedisBloom, row by row with 32 bits each.

use super::murmur::hash32;
use crate::value::pages::Pages;

/// See the module's head.
#[derive(Clone)]
pub struct CountMin(Box<Parts>);

#[derive(Clone)]
struct Parts {
    /// Counters in a row, and rows.
    width: u64,
    depth: u64,
    /// Sum of all increments.
    total: u64,
    counters: Pages,
}

const COUNTER_BYTES: u64 = 4;

impl CountMin {
    /// Both numbers are at least one. `None`: it would take more than `bytes_max`.
    pub fn with(width: u64, depth: u64, bytes_max: u64) -> Option<CountMin> {
        assert!(width > 0 && depth > 0);
        let bytes =
            width.checked_mul(depth)?.checked_mul(COUNTER_BYTES).filter(|bytes| *bytes <= bytes_max)?;
        Some(CountMin(Box::new(Parts { width, depth, total: 0, counters: Pages::zeroed(bytes) })))
    }

    /// Width and depth for which the count of an item is too high by more than the part `error` of all counts with the
    /// chance `probability` at most. Both are above 0 and below 1.
    pub fn dimensions(error: f64, probability: f64) -> (u64, u64) {
        // In single precision, as there: it decides on the number of rows.
        let depth = ((probability as f32).log10() / 0.5f32.log10()).ceil();
        ((2.0 / error).ceil() as u64, (depth as u64).max(1))
    }

    /// A sketch of parts that came from elsewhere. `None`: they do not fit together.
    pub fn from_parts(width: u64, depth: u64, total: u64, counters: Pages) -> Option<CountMin> {
        let bytes = width.checked_mul(depth)?.checked_mul(COUNTER_BYTES)?;
        (bytes > 0 && bytes == counters.len()).then_some(CountMin(Box::new(Parts {
            width,
            depth,
            total,
            counters,
        })))
    }

    pub fn width(&self) -> u64 {
        self.0.width
    }
    pub fn depth(&self) -> u64 {
        self.0.depth
    }
    pub fn total(&self) -> u64 {
        self.0.total
    }
    pub fn counters(&self) -> &Pages {
        &self.0.counters
    }
    pub fn items(&self) -> u64 {
        self.0.total
    }
    pub fn heap_bytes(&self) -> usize {
        size_of::<Parts>() + self.0.counters.heap_bytes()
    }

    /// Where the counter of an item is in a row.
    fn place(&self, item: &[u8], row: u64) -> u64 {
        (row * self.0.width + u64::from(hash32(item, row as u32)) % self.0.width) * COUNTER_BYTES
    }
    fn counter(&self, place: u64) -> u32 {
        u32::from_le_bytes(self.0.counters.array(place))
    }

    /// Adds to the count of an item, and returns it. Counters stop at the highest number, which then stands for "too many".
    pub fn add(&mut self, item: &[u8], increment: u64) -> u32 {
        let capped = u32::try_from(increment).unwrap_or(u32::MAX);
        let mut count = u32::MAX;
        for row in 0..self.0.depth {
            let place = self.place(item, row);
            let counter = self.counter(place).saturating_add(capped);
            self.0.counters.set_array(place, counter.to_le_bytes());
            count = count.min(counter);
        }
        self.0.total = self.0.total.wrapping_add(increment);
        count
    }

    /// The count of an item.
    pub fn count(&self, item: &[u8]) -> u32 {
        (0..self.0.depth).map(|row| self.counter(self.place(item, row))).min().unwrap_or(0)
    }

    /// Makes this the sum of sketches of the same size, each multiplied by its weight. False: a sum is no count, and nothing was
    /// changed.
    #[must_use]
    pub fn set_sum(&mut self, sources: &[(CountMin, i64)]) -> bool {
        let totals = sources.iter().map(|(source, weight)| (source.0.total, *weight));
        let Some(total) = weighted_sum(totals) else { return false };
        let mut counters = Pages::zeroed(self.0.counters.len());
        for place in (0..counters.len()).step_by(COUNTER_BYTES as usize) {
            let row = sources.iter().map(|(source, weight)| (source.counter(place).into(), *weight));
            match weighted_sum(row).map(u32::try_from) {
                Some(Ok(0)) => {}
                Some(Ok(sum)) => counters.set_array(place, sum.to_le_bytes()),
                _ => return false,
            }
        }
        (self.0.total, self.0.counters) = (total, counters);
        true
    }
}

/// `None`: it is below zero, or a step to it is beyond the numbers there are.
fn weighted_sum(mut counts: impl Iterator<Item = (u64, i64)>) -> Option<u64> {
    let sum = counts.try_fold(0i64, |sum, (count, weight)| {
        sum.checked_add(i64::try_from(count).ok()?.checked_mul(weight)?)
    });
    sum.and_then(|sum| u64::try_from(sum).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(items: &[(&str, u64)]) -> CountMin {
        let mut sketch = CountMin::with(200, 5, u64::MAX).unwrap();
        items.iter().for_each(|(item, increment)| _ = sketch.add(item.as_bytes(), *increment));
        sketch
    }

    #[test]
    fn counts_are_never_too_low_and_rarely_too_high() {
        let mut sketch = CountMin::with(2000, 5, u64::MAX).unwrap();
        (0..1000u32).for_each(|i| _ = sketch.add(&i.to_le_bytes(), i.into()));
        let counts: Vec<u32> = (0..1000u32).map(|i| sketch.count(&i.to_le_bytes())).collect();
        assert!(counts.iter().zip(0..).all(|(count, i)| *count >= i));
        let wrong = counts.iter().zip(0..).filter(|(count, i)| **count != *i).count();
        assert!(wrong < 50, "{wrong}");
        assert_eq!(sketch.total(), 999 * 1000 / 2);
    }

    /// The numbers are RedisBloom's.
    #[test]
    fn dimensions_are_those_of_redisbloom() {
        for (error, probability, dimensions) in
            [(0.001, 0.01, (2000, 7)), (0.01, 0.5, (200, 1)), (0.3, 0.125, (7, 3)), (0.9, 0.999, (3, 1))]
        {
            assert_eq!(CountMin::dimensions(error, probability), dimensions, "{error} {probability}");
        }
    }

    #[test]
    fn counters_stop_at_their_end() {
        let mut sketch = filled(&[("a", 5)]);
        assert_eq!(sketch.add(b"a", u64::from(u32::MAX) - 6), u32::MAX - 1);
        assert_eq!((sketch.add(b"a", 7), sketch.add(b"b", 1 << 40)), (u32::MAX, u32::MAX));
    }

    #[test]
    fn sums_have_weights() {
        let (a, b) = (filled(&[("x", 10), ("y", 4)]), filled(&[("x", 3), ("z", 1)]));
        let mut sum = filled(&[("old", 7)]);
        assert!(!sum.set_sum(&[(a.clone(), 2), (b.clone(), -1)]), "z would be below zero");
        assert_eq!((sum.count(b"old"), sum.total()), (7, 7));
        assert!(sum.set_sum(&[(a.clone(), 2), (b, 3)]));
        assert_eq!(["x", "y", "z", "old"].map(|item| sum.count(item.as_bytes())), [29, 8, 3, 0]);
        assert_eq!(sum.total(), 40);
        assert!(!sum.set_sum(&[(a, i64::MAX)]));
    }

    #[test]
    fn none_becomes_larger_than_it_may() {
        assert!(CountMin::with(u64::MAX, 2, u64::MAX).is_none());
        assert!(CountMin::with(100, 10, 3999).is_none() && CountMin::with(100, 10, 4000).is_some());
        assert!(CountMin::from_parts(3, 2, 0, Pages::zeroed(20)).is_none());
    }
}
