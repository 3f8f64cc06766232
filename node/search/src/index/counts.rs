//! A column of numbers that are small nearly always. It is as wide as its largest number needs.

use crate::index::column::put;

#[derive(Clone, Debug)]
pub enum Counts {
    Of8(Vec<u8>),
    Of16(Vec<u16>),
    Wide(Vec<usize>),
}

impl Default for Counts {
    fn default() -> Counts {
        Counts::Of8(Vec::new())
    }
}

impl Counts {
    /// 0 where none was set.
    #[inline]
    pub fn get(&self, place: usize) -> usize {
        match self {
            Counts::Of8(all) => all.get(place).map_or(0, |count| (*count).into()),
            Counts::Of16(all) => all.get(place).map_or(0, |count| (*count).into()),
            Counts::Wide(all) => all.get(place).copied().unwrap_or(0),
        }
    }

    /// Sets the number of the last document. Returns the bytes that it takes.
    #[inline]
    pub fn push(&mut self, place: usize, count: usize) -> usize {
        match self {
            Counts::Of8(all) if let Ok(count) = u8::try_from(count) => put(all, place, count, 0),
            Counts::Of16(all) if let Ok(count) = u16::try_from(count) => put(all, place, count, 0),
            Counts::Wide(all) => put(all, place, count, 0),
            _ => return self.widen(place, count),
        }
        self.width()
    }

    fn width(&self) -> usize {
        match self {
            Counts::Of8(_) => 1,
            Counts::Of16(_) => 2,
            Counts::Wide(_) => size_of::<usize>(),
        }
    }

    #[cold]
    fn widen(&mut self, place: usize, count: usize) -> usize {
        let (before, all) = (self.width(), (0..place).map(|place| self.get(place)));
        *self = match &*self {
            Counts::Of8(_) => Counts::Of16(all.map(|count| count as u16).collect()),
            _ => Counts::Wide(all.collect()),
        };
        place * (self.width() - before) + self.push(place, count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_widens_and_keeps_its_numbers() {
        for (all, bytes) in [([7, 255, 0], 3), ([7, 256, 9], 6), ([7, 1, 1 << 16], 3 * size_of::<usize>())] {
            let mut counts = Counts::default();
            assert_eq!((0..3).map(|place| counts.push(place, all[place])).sum::<usize>(), bytes);
            assert_eq!(([0, 1, 2].map(|place| counts.get(place)), counts.get(3)), (all, 0));
        }
    }
}
