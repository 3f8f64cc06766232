//! The values of a NUMERIC field in one page. A full page also has their order, for ranges and for SORTBY.

use crate::bits::{Bits, PAGE};
use crate::index::column::put;
use crate::value::Bound;
use std::ops::Range;

/// Every so many of the ordered numbers stand side by side once more, so that a search in them misses the cache less often.
const STRIDE: usize = 32;
/// What 16 bits can tell apart beside a place.
const STEPS: u16 = ((1 << 16) / PAGE) as u16;

/// The place of a document, and [`Numbers::step`] of its number. So most ends of a range are found without a look at any number.
#[derive(Clone, Copy, Debug)]
struct Ordered(u16);

impl Ordered {
    #[inline]
    fn place(self) -> usize {
        usize::from(self.0) % PAGE
    }
    #[inline]
    fn step(self) -> u16 {
        self.0 / PAGE as u16
    }
}

#[inline]
fn is_from(low: Bound, number: f64) -> bool {
    (number > low.number) | low.is_inclusive & (number == low.number)
}
#[inline]
fn is_to(high: Bound, number: f64) -> bool {
    (number < high.number) | high.is_inclusive & (number == high.number)
}

#[derive(Clone, Default, Debug)]
pub struct Numbers {
    /// The first number of each document; NaN where it has none.
    first: Vec<f64>,
    /// Further numbers of documents, with their places.
    further: Vec<(u16, f64)>,
    /// The places that have a first number, in its order. Empty until the page is full.
    ordered: Box<[Ordered]>,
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
        self.marks = all.iter().step_by(STRIDE).map(|(number, _)| *number).collect();
        if let (Some(first), Some(last)) = (all.first(), all.last()) {
            (self.least, self.most) = (first.0, last.0);
        }
        let entry = |(rank, (number, place)): (usize, (f64, u16))| {
            Ordered(self.step(rank, number) * PAGE as u16 + place)
        };
        self.ordered = all.into_iter().enumerate().map(entry).collect();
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
        let is_in = |number: f64| is_from(low, number) & is_to(high, number);
        let has_it_in = |place: usize| self.first.get(place).is_some_and(|number| is_in(*number));
        let mut bits = if self.ordered.is_empty() || wanted.len() <= FEW {
            wanted.filter(has_it_in)
        } else {
            let from = self.ranks_at(low.number, |number| !is_from(low, number));
            let to = self.ranks_at(high.number, |number| is_to(high, number));
            let mut bits: Bits = self.places(from.end..to.start).collect();
            for place in self.places(from).chain(self.places(to)).filter(|place| wanted.has(*place)) {
                bits.add_if(place, has_it_in(place));
            }
            bits
        };
        for (place, number) in &self.further {
            bits.add_if((*place).into(), is_in(*number));
        }
        bits & *wanted
    }

    #[inline]
    fn places(&self, ranks: Range<usize>) -> impl Iterator<Item = usize> {
        self.ordered.get(ranks).unwrap_or_default().iter().map(|entry| entry.place())
    }

    /// The ranks whose numbers may be equal to a bound. `is_before` holds for those before them, and for none behind.
    #[inline]
    fn ranks_at(&self, bound: f64, is_before: impl Fn(f64) -> bool) -> Range<usize> {
        let ranks = self.stride(is_before);
        if ranks.is_empty() {
            return ranks;
        }
        let (step, entries) = (self.step(ranks.start, bound), &self.ordered[ranks.clone()]);
        let below = |step: u16| ranks.start + entries.iter().filter(|entry| entry.step() < step).count();
        below(step)..below(step + 1)
    }

    /// Something holds for the ordered numbers before these ranks, and for none behind them.
    #[inline]
    fn stride(&self, holds: impl Fn(f64) -> bool) -> Range<usize> {
        let len = self.ordered.len();
        if holds(self.most) || !holds(self.least) {
            return if holds(self.most) { len..len } else { 0..0 };
        }
        let from = (self.marks.partition_point(|number| holds(*number)) - 1) * STRIDE;
        from..len.min(from + STRIDE)
    }

    /// How far a number is on the way between the marks around a rank, in [`STEPS`]. A higher number never has a lower step.
    #[inline]
    fn step(&self, rank: usize, number: f64) -> u16 {
        let (from, to) = (self.marks[rank / STRIDE], self.marks.get(rank / STRIDE + 1).unwrap_or(&self.most));
        (((number - from) / (to - from) * f64::from(STEPS)) as u16).min(STEPS - 1)
    }

    /// These two return some bits of the memory that [`Numbers::within`] needs, which is read for that.
    #[inline]
    pub fn touch_marks(&self) -> u64 {
        self.marks.iter().step_by(8).chain(self.marks.last()).fold(0, |all, mark| all ^ mark.to_bits())
    }
    #[inline]
    pub fn touch_range(&self, low: Bound, high: Bound) -> u16 {
        if self.ordered.is_empty() {
            return 0;
        }
        let ranks = self.stride(|n| !is_from(low, n)).start..self.stride(|n| is_to(high, n)).end;
        let entries = self.ordered.get(ranks).unwrap_or_default();
        entries.iter().step_by(STRIDE).take(8).chain(entries.last()).fold(0, |all, entry| all ^ entry.0)
    }

    /// Of a full page: the place of the document that comes first in the order of the numbers, and its number.
    #[inline]
    pub fn front(&self, is_descending: bool) -> Option<(usize, f64)> {
        let (entry, number) = match is_descending {
            true => (self.ordered.last(), self.most),
            false => (self.ordered.first(), self.least),
        };
        Some((entry?.place(), number))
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
            let place = self.ordered[if is_descending { len - 1 - at } else { at }].place();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_has_the_same_documents_when_the_page_is_full() {
        let far = [f64::NEG_INFINITY, f64::MIN, -0.0, 0.0, 5e-324, f64::MAX, f64::INFINITY];
        let kinds: [&dyn Fn(usize) -> f64; 4] =
            [&|n| (n * 7919 % 1500) as f64 / 7.0, &|n| (n % 5) as f64, &|n| far[n % 7], &|n| {
                far.get(n).copied().unwrap_or(1.1f64.powi(n as i32 % 700))
            }];
        for number in kinds {
            let mut open = Numbers::default();
            (0..1000).for_each(|place| open.push(place, &[number(place)]));
            let mut full = open.clone();
            full.seal();
            for n in 0..2000 {
                let low = Bound { number: number(n % 331), is_inclusive: n % 2 == 0 };
                let high = Bound { number: number(n / 3) + [0.0, 0.01][n / 4 % 2], is_inclusive: n % 4 < 2 };
                assert_eq!(full.within(low, high, &!Bits::NONE), open.within(low, high, &!Bits::NONE), "{n}");
            }
        }
    }
}
