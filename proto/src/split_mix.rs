//! Numbers that follow from a seed. Follows SplitMix64 (Steele et al. 2014).
//!
//! Invariant: the numbers are the same in all releases. Top-k sketches and the mirror's order of slots depend on them.

/// Its state may be any number.
#[derive(Clone, Debug)]
pub struct SplitMix(pub u64);

impl SplitMix {
    /// What each draw adds to the state.
    pub const STEP: u64 = 0x9E37_79B9_7F4A_7C15;

    #[inline]
    pub fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(SplitMix::STEP);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ mixed >> 31
    }

    /// A number below `bound`, which is not 0.
    #[inline]
    pub fn below(&mut self, bound: u64) -> u64 {
        self.draw() % bound
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_numbers_are_those_of_the_algorithm() {
        let mut numbers = SplitMix(0);
        assert_eq!([numbers.draw(), numbers.draw()], [0xE220_A839_7B1D_CDAF, 0x6E78_9E6A_A1B9_65F4]);
    }
}
