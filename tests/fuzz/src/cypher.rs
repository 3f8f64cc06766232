//! Texts of GRAPH.QUERY, with their parameters: an error or one reply within the limits, and effects that a replica takes.

use crate::graphs::{SAMPLE, ask, use_all};

pub fn run(text: &[u8]) {
    use_all(ask(&SAMPLE, text));
}
