//! How far the thresholds between small and large values are shrunk.

/// Shrinks thresholds, so that in a simulation small values take the paths of large ones. A real server shrinks nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Scale {
    halvings: u8,
}

impl Scale {
    /// Thresholds are what the code says.
    pub const FULL: Scale = Scale { halvings: 0 };

    /// Thresholds are halved so often, up to 20 times.
    pub const fn halved(times: u8) -> Scale {
        assert!(times <= 20);
        Scale { halvings: times }
    }

    /// A threshold at this scale. It stays above 1, so that something is below it.
    #[inline]
    pub fn of(self, threshold: usize) -> usize {
        (threshold >> self.halvings).max(2)
    }
}
