//! Something at many nodes at the same time: one that does not answer makes no other wait.

use super::Result;
use super::nodes::Node;
use std::thread;

/// Threads at once.
const THREADS_MAX: usize = 64;

/// What `ask` gives for each node, in the order of the nodes.
pub fn each<T: Send>(nodes: &[&Node], ask: impl Fn(&Node) -> Result<T> + Sync) -> Vec<Result<T>> {
    at_once(nodes, |node| ask(node))
}

/// As [`each`], for anything that can be asked.
pub fn at_once<N: Send, T: Send>(nodes: impl IntoIterator<Item = N>, ask: impl Fn(N) -> T + Sync) -> Vec<T> {
    let mut answers = Vec::new();
    let mut nodes = nodes.into_iter().peekable();
    while nodes.peek().is_some() {
        let some = nodes.by_ref().take(THREADS_MAX);
        thread::scope(|scope| {
            let asked: Vec<_> = some.map(|node| scope.spawn(|| ask(node))).collect();
            answers.extend(asked.into_iter().map(|thread| thread.join().expect("it does not panic")));
        });
    }
    answers
}
