//! Arguments of GRAPH.BULK, separated by `|`: an error, or a graph with which everything works.

use crate::graphs::{SAMPLE, limited, use_all};

pub fn run(input: &[u8]) {
    let arguments: Vec<&[u8]> = input.split(|&byte| byte == b'|').collect();
    use_all(limited(&SAMPLE, |work| graph::bulk::insert(&SAMPLE, &arguments, work).map(|made| made.0)));
}
