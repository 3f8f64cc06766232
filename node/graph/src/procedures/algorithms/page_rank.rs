//! PageRank by power iteration. A node without edges that leave it gives its score to all nodes.

use super::subgraph::Subgraph;
use super::{Labels, Rows};
use crate::Result;
use crate::context::Context;
use crate::value::Value;
use storage::value::property_graph::{Direction, Entity};

pub fn rank(cx: &Context, arguments: &[Value], rows: Rows) -> Result<()> {
    let labels = Labels::one(cx, Entity::Node, &arguments[0])?;
    let types = Labels::one(cx, Entity::Edge, &arguments[1])?;
    if types.0.is_empty() {
        return Ok(());
    }
    let graph = Subgraph::new(cx, &labels, &types, &[Direction::Out])?;
    // As in FalkorDB, nodes of other labels count as nodes without edges, and keep their share.
    let count = cx.graph.count(Entity::Node, None) as f64;
    let mut scores = vec![1.0 / count; graph.ids.len()];
    for _ in 0..ROUNDS_MAX {
        let (mut received, mut passed_on) = (vec![0.0; scores.len()], 0.0);
        for (node, score) in scores.iter().enumerate() {
            let neighbours = graph.neighbours(node)?;
            let share = DAMPING * score / neighbours.len().max(1) as f64;
            neighbours.iter().for_each(|&other| received[other as usize] += share);
            passed_on += share * neighbours.len() as f64;
        }
        received.iter_mut().for_each(|score| *score += (1.0 - passed_on) / count);
        let change: f64 = scores.iter().zip(&received).map(|(old, new)| (old - new).abs()).sum();
        scores = received;
        if change <= TOLERANCE * scores.iter().sum::<f64>() {
            break;
        }
    }
    graph.report(rows, &|node| [Value::Float(scores[node])])
}

/// As in the paper of Brin and Page.
const DAMPING: f64 = 0.85;
const TOLERANCE: f64 = 1e-6;
/// Each round shrinks the error by [`DAMPING`] at least, so it is below the tolerance by then.
const ROUNDS_MAX: usize = 100;
