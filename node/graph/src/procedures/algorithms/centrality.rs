//! Betweenness (Brandes 2001) and harmonic centrality, along the directions of the edges and without weights.
//!
//! Both search by breadth from each node. In a large graph they search from a sample, and scale what they find.

use super::subgraph::Subgraph;
use super::{Rows, STEP_NS, options};
use crate::Result;
use crate::context::Context;
use crate::error::refuse;
use crate::value::Value;
use storage::value::property_graph::Direction;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// For each node: on how many shortest paths between two others it lies. Several paths between two nodes share one count.
pub fn betweenness(cx: &Context, arguments: &[Value], rows: Rows) -> Result<()> {
    let (graph, mut sample) = prepare(cx, "betweenness", arguments, Direction::Out)?;
    let len = graph.ids.len();
    let _held = cx.work.hold(NODE_BYTES * len)?;
    let (mut search, mut scores) = (Search::new(len), vec![0.0; len]);
    let (mut paths, mut shares) = (vec![0.0f64; len], vec![0.0; len]);
    while let Some(source) = sample.next(search.visits) {
        search.run(&graph, source)?;
        search.order.iter().for_each(|&node| (paths[node], shares[node]) = (f64::from(node == source), 0.0));
        for &node in &search.order {
            search.further(&graph, node)?.for_each(|next| paths[next] += paths[node]);
        }
        for &node in search.order[1..].iter().rev() {
            if paths[node].is_infinite() {
                refuse!(
                    "betweenness cannot count the shortest paths to node {}: they are too many",
                    graph.ids[node]
                );
            }
            let share = |next: usize| paths[node] / paths[next] * (1.0 + shares[next]);
            shares[node] = search.further(&graph, node)?.fold(0.0, |sum, next| sum + share(next));
            scores[node] += shares[node];
        }
    }
    let scale = len as f64 / sample.taken as f64;
    graph.report(rows, &|node| [Value::Float(scale * scores[node])])
}

/// For each node: the sum of 1 / distance to all others that it reaches, and how many it reaches, itself included.
pub fn harmonic(cx: &Context, arguments: &[Value], rows: Rows) -> Result<()> {
    // Backwards, so that each node gets its distances to all of the sample.
    let (graph, mut sample) = prepare(cx, "harmonic centrality", arguments, Direction::In)?;
    let len = graph.ids.len();
    let _held = cx.work.hold(NODE_BYTES * len)?;
    let (mut search, mut scores, mut reached) = (Search::new(len), vec![0.0; len], vec![0.0; len]);
    while let Some(target) = sample.next(search.visits) {
        search.run(&graph, target)?;
        for &node in &search.order[1..] {
            scores[node] += 1.0 / f64::from(search.distances[node]);
            reached[node] += 1.0;
        }
    }
    let scale = len as f64 / sample.taken as f64;
    graph.report(rows, &|node| {
        let others = (scale * reached[node]).round().min(len as f64 - 1.0);
        [Value::Float(scale * scores[node]), Value::Int(1 + others as i64)]
    })
}

/// The graph, and the nodes to search from.
fn prepare<'w>(
    cx: &Context<'_, 'w>,
    name: &str,
    arguments: &[Value],
    direction: Direction,
) -> Result<(Subgraph<'w>, Sample)> {
    let (mut size, mut seed) = (None, 0);
    let (labels, types) = options(cx, name, arguments, &mut |key, value| {
        match (key.to_ascii_lowercase().as_str(), value) {
            ("samplingsize", &Value::Int(count @ 1..)) => size = Some(count as usize),
            ("samplingsize", _) => refuse!("{name} configuration, '{key}' should be a positive integer"),
            ("samplingseed", &Value::Int(number)) => seed = number as u64,
            ("samplingseed", _) => refuse!("{name} configuration, '{key}' should be an integer"),
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    let graph = Subgraph::new(cx, &labels, &types, &[direction])?;
    let len = graph.ids.len();
    cx.work.spend(STEP_NS * len)?;
    let is_whole = size.map_or(len <= VISITS / (1 + len + graph.edges()), |size| size >= len);
    Ok((graph, Sample { nodes: (0..len).collect(), taken: 0, size, seed: (!is_whole).then_some(seed) }))
}

struct Sample {
    nodes: Vec<usize>,
    taken: usize,
    /// `None`: as many as [`VISITS`] allows.
    size: Option<usize>,
    /// `None`: all will be taken, in their order.
    seed: Option<u64>,
}

impl Sample {
    /// `visits`: those of the searches so far.
    fn next(&mut self, visits: usize) -> Option<usize> {
        let (at, left) = (self.taken, self.nodes.len() - self.taken);
        if left == 0 || self.size.map_or(at >= SAMPLE_MIN && visits > VISITS, |size| at == size) {
            return None;
        }
        if let Some(seed) = self.seed {
            let drawn = xxh3_64_with_seed(&(at as u64).to_le_bytes(), seed) % left as u64;
            self.nodes.swap(at, at + drawn as usize);
        }
        self.taken += 1;
        Some(self.nodes[at])
    }
}

/// A search by breadth. It takes the time of what it reaches.
struct Search {
    /// The nodes that were reached, the nearest first.
    order: Vec<usize>,
    distances: Vec<u32>,
    /// Nodes and edges, of all runs.
    visits: usize,
}

impl Search {
    fn new(len: usize) -> Search {
        Search { order: Vec::new(), distances: vec![UNREACHED; len], visits: 0 }
    }

    fn run(&mut self, graph: &Subgraph, source: usize) -> Result<()> {
        self.order.drain(..).for_each(|node| self.distances[node] = UNREACHED);
        self.order.push(source);
        self.distances[source] = 0;
        let mut next = 0;
        while let Some(&node) = self.order.get(next) {
            let neighbours = graph.neighbours(node)?;
            self.visits += 1 + neighbours.len();
            for &other in neighbours {
                if self.distances[other as usize] == UNREACHED {
                    self.distances[other as usize] = self.distances[node] + 1;
                    self.order.push(other as usize);
                }
            }
            next += 1;
        }
        Ok(())
    }

    /// The neighbours of a node that are one step farther from the source.
    fn further<'a>(&'a self, graph: &'a Subgraph, node: usize) -> Result<impl Iterator<Item = usize> + 'a> {
        let neighbours = graph.neighbours(node)?.iter().map(|&other| other as usize);
        Ok(neighbours.filter(move |&other| self.distances[other] == self.distances[node] + 1))
    }
}

const UNREACHED: u32 = u32::MAX;
/// Nodes and edges that the searches of the default sample visit at most. Choice: a few seconds.
const VISITS: usize = 200_000_000;
/// Choice: enough to find the nodes that stand out.
const SAMPLE_MIN: usize = 32;
/// The search, the sample, and one more number than the subgraph counts.
const NODE_BYTES: usize = 32;
