//! Numbers of regions, and sets and maps of them.

use smallvec::SmallVec;

/// The number of a region.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Region(u8);

impl Region {
    /// A stamp has four bits for the number.
    pub const COUNT: u8 = 16;

    /// `None`: the number is too high.
    pub fn new(number: u8) -> Option<Region> {
        (number < Region::COUNT).then_some(Region(number))
    }
    pub fn number(self) -> u8 {
        self.0
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RegionSet(u16);

impl RegionSet {
    /// Bit n stands for region n.
    pub fn from_bits(bits: u16) -> RegionSet {
        RegionSet(bits)
    }
    pub fn to_bits(self) -> u16 {
        self.0
    }
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }
    pub fn contains(self, region: Region) -> bool {
        self.0 >> region.0 & 1 != 0
    }
    pub fn contains_all(self, others: RegionSet) -> bool {
        others.0 & !self.0 == 0
    }
    #[must_use]
    pub fn with(self, region: Region) -> RegionSet {
        RegionSet(self.0 | 1 << region.0)
    }
    #[must_use]
    pub fn without(self, region: Region) -> RegionSet {
        RegionSet(self.0 & !(1 << region.0))
    }
    #[must_use]
    pub fn union(self, others: RegionSet) -> RegionSet {
        RegionSet(self.0 | others.0)
    }
    #[doc(hidden)]
    #[must_use]
    pub fn without_all(self, others: RegionSet) -> RegionSet {
        RegionSet(self.0 & !others.0)
    }
    pub fn iter(self) -> impl Iterator<Item = Region> {
        let mut rest = self.0;
        std::iter::from_fn(move || {
            let lowest = Region(rest.trailing_zeros() as u8);
            rest &= rest.checked_sub(1)?;
            Some(lowest)
        })
    }
}

impl FromIterator<Region> for RegionSet {
    fn from_iter<I: IntoIterator<Item = Region>>(regions: I) -> RegionSet {
        regions.into_iter().fold(RegionSet::default(), RegionSet::with)
    }
}

/// The regions as one of them knows them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Members {
    pub me: Region,
    /// The regions that this one waits for.
    pub others: RegionSet,
    /// The regions that an operator has given up.
    pub lost: RegionSet,
}

/// A value for each of a few regions, in the order of their numbers.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct ByRegion<T>(SmallVec<[(Region, T); 1]>);

impl<T> Default for ByRegion<T> {
    fn default() -> ByRegion<T> {
        ByRegion(SmallVec::new())
    }
}

impl<T: Copy> ByRegion<T> {
    pub fn get(&self, region: Region) -> Option<T> {
        self.iter().find(|(own, _)| *own == region).map(|(_, value)| value)
    }
    #[inline(always)] // of two regions each has one other
    pub fn set(&mut self, region: Region, value: T) {
        match &mut self.0[..] {
            [] => self.0 = SmallVec::from_buf([(region, value)]),
            [(own, old)] if *own == region => *old = value,
            _ => self.set_among(region, value),
        }
    }
    fn set_among(&mut self, region: Region, value: T) {
        match self.0.iter().position(|(own, _)| *own >= region) {
            None => self.0.push((region, value)),
            Some(place) if self.0[place].0 == region => self.0[place].1 = value,
            Some(place) => self.0.insert(place, (region, value)),
        }
    }
    pub fn iter(&self) -> impl Iterator<Item = (Region, T)> {
        self.0.iter().copied()
    }
    /// The value, if there is exactly one.
    pub fn only(&self) -> Option<T> {
        if let [(_, value)] = self.0[..] { Some(value) } else { None }
    }
    /// For each region, keeps the value that ranks higher.
    pub fn join_by<R: Ord>(&mut self, other: &ByRegion<T>, rank: impl Fn(T) -> R) {
        for (region, value) in other.iter() {
            if self.get(region).is_none_or(|own| rank(own) < rank(value)) {
                self.set(region, value);
            }
        }
    }
}

impl<T: Copy + Ord + Default> ByRegion<T> {
    /// The default where there is no value.
    pub fn of(&self, region: Region) -> T {
        self.get(region).unwrap_or_default()
    }
    pub fn raise(&mut self, region: Region, value: T) {
        self.set(region, self.of(region).max(value));
    }
    pub fn join(&mut self, other: &ByRegion<T>) {
        self.join_by(other, |value| value);
    }
    pub fn greatest(&self) -> T {
        self.iter().map(|(_, value)| value).max().unwrap_or_default()
    }
}
