//! Changes of a graph, as the argument of GRAPH.APPLY and as the field of a file: an error, or a graph with which everything works.

use crate::graphs::{PEAK_BYTES_MAX, SAMPLE, dumped, limited, restored, use_all};
use crate::memory::peak_of;
use std::sync::Arc;
use storage::rdb::{Format, put_footer};

pub fn run(changes: &[u8]) {
    let empty = Arc::default();
    for graph in [&empty, &*SAMPLE] {
        use_all(limited(graph, |work| graph::draft::apply(graph, graph.serial(), &[changes], work).map(Some)));
    }
    // The type and its id, a string with a length of 32 bits, and the end mark.
    let mut payload = [&dumped(&empty)[..10], &[5, 0x80], &(changes.len() as u32).to_be_bytes(), changes, &[0]].concat();
    put_footer(&mut payload, &Format::default());
    let mut graph = None;
    assert!(peak_of(|| graph = restored(&payload)) < PEAK_BYTES_MAX);
    use_all(graph);
}
