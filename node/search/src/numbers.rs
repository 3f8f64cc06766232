//! The values of a NUMERIC field in one page. A full page also has their order, for ranges and for SORTBY.

use crate::bits::Bits;
use crate::query::Bound;
use crate::table::put;
use std::ops::Range;

/// Every so many of the ordered numbers stand side by side once more, so that a search in them misses the cache less often.
const STRIDE: usize = 32;

#[derive(Clone, Default, Debug)]
pub struct Numbers {
    /// The first number of each document; NaN where it has none.
    first: Vec<f64>,
    /// Further numbers of documents, with their places.
    further: Vec<(u16, f64)>,
    /// The places that have a first number, in its order. Empty until the page is full.
    ordered: Box<[u16]>,
    /// The number of every [`STRIDE`]th of them.
    marks: Box<[f64]>,
    least: f64,
    most: f64,
}

impl Numbers {
    /// Adds the numbers of the last document: one or more.
    pub fn push(&mut self, place: usize, numbers: &[f64]) {
        put(&mut self.first, place, numbers[0], f64::NAN);
        self.further.extend(numbers[1..].iter().map(|number| (place as u16, *number)));
    }
    /// The page is full.
    pub fn seal(&mut self) {
        let mut all: Vec<(f64, u16)> =
            self.first.iter().copied().zip(0..).filter(|(n, _)| !n.is_nan()).collect();
        all.sort_unstable_by(|a, b| a.0.total_cmp(&b.0));
        self.ordered = all.iter().map(|(_, place)| *place).collect();
        self.marks = all.iter().step_by(STRIDE).map(|(number, _)| *number).collect();
        if let (Some(first), Some(last)) = (all.first(), all.last()) {
            (self.least, self.most) = (first.0, last.0);
        }
    }

    /// What a document is sorted by.
    #[inline]
    pub fn get(&self, place: usize) -> Option<f64> {
        self.first.get(place).copied().filter(|number| !number.is_nan())
    }

    /// Which of the `wanted` documents have a number in a range.
    pub fn within(&self, low: Bound, high: Bound, wanted: &Bits) -> Bits {
        /// So many are looked at sooner than the ends of the range are found.
        const FEW: usize = 16;
        /// Of so many few are at the ends of the range.
        const SOME: usize = 200;
        let is_from = |number: f64| (number > low.number) | low.is_inclusive & (number == low.number);
        let is_to = |number: f64| (number < high.number) | high.is_inclusive & (number == high.number);
        let is_in = |place: usize| self.first.get(place).is_some_and(|n| is_from(*n) & is_to(*n));
        let count = wanted.len();
        let mut bits = if self.ordered.is_empty() || count <= FEW {
            wanted.filter(is_in)
        } else if count <= SOME {
            let [from, to] = [self.stride(|number| !is_from(number)), self.stride(is_to)];
            let at_ends = (self.places(from.clone()) | self.places(to.clone())) & *wanted;
            self.places(from.end..to.start) | at_ends.filter(is_in)
        } else {
            self.places(self.count_while(|number| !is_from(number))..self.count_while(is_to))
        };
        for (place, number) in &self.further {
            bits.add_if((*place).into(), is_from(*number) && is_to(*number));
        }
        bits & *wanted
    }

    /// The documents at some ranks.
    #[inline]
    fn places(&self, ranks: Range<usize>) -> Bits {
        self.ordered.get(ranks).unwrap_or_default().iter().map(|place| usize::from(*place)).collect()
    }

    /// Something holds for the ordered numbers before these ranks, and for none behind them.
    #[inline]
    fn stride(&self, holds: impl Fn(f64) -> bool) -> Range<usize> {
        let len = self.ordered.len();
        if holds(self.most) || !holds(self.least) {
            return if holds(self.most) { len..len } else { 0..0 };
        }
        let from = (self.marks.iter().filter(|number| holds(**number)).count() - 1) * STRIDE;
        from..len.min(from + STRIDE)
    }

    /// For how many of the ordered numbers, from the least on, something holds.
    fn count_while(&self, holds: impl Fn(f64) -> bool) -> usize {
        let ranks = self.stride(&holds);
        ranks.start + self.ordered[ranks].partition_point(|place| holds(self.first[usize::from(*place)]))
    }

    /// Which of some documents may be among the first `count` in the order of their numbers. `bar`: so many others have this number
    /// or come before it.
    pub fn foremost(&self, of: &Bits, count: usize, is_descending: bool, mut bar: Option<f64>) -> Bits {
        let is_behind = |number: f64, bar: f64| if is_descending { number < bar } else { number > bar };
        if self.ordered.is_empty() {
            return bar
                .map_or(*of, |bar| of.filter(|place| self.get(place).is_some_and(|n| !is_behind(n, bar))));
        }
        let (mut bits, mut taken, len) = (Bits::NONE, 0, self.ordered.len());
        if bar.is_some_and(|bar| is_behind(if is_descending { self.most } else { self.least }, bar)) {
            return bits;
        }
        for at in 0..len {
            let place = usize::from(self.ordered[if is_descending { len - 1 - at } else { at }]);
            if bar.is_some_and(|bar| is_behind(self.first[place], bar)) {
                break;
            }
            if of.has(place) {
                bits.add(place);
                taken += 1;
                bar = if taken == count { Some(self.first[place]) } else { bar };
            }
        }
        // Where too few have a number, those without one follow.
        if bar.is_some() { bits } else { *of }
    }
}
