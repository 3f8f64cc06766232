//! One match of a query, with its score and its distances.

use smallvec::SmallVec;

/// A document that matches.
#[derive(Clone, Debug)]
pub struct Hit {
    pub document: u32,
    pub score: f64,
    /// In the order of [`Plan::distances`](super::plan::Plan::distances); that of KNN is the last.
    pub distances: SmallVec<[f32; 1]>,
}

impl Hit {
    /// 0 where the query has no vector.
    pub fn distance(&self) -> f32 {
        self.distances.last().copied().unwrap_or(0.0)
    }
}
