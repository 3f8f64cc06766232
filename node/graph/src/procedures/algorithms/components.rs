//! Groups of nodes, whichever way their edges point. A group is named by the id of a node.

use super::subgraph::Subgraph;
use super::{Rows, STEP_NS, options};
use crate::Result;
use crate::context::Context;
use crate::error::refuse;
use crate::value::Value;
use std::cmp::Reverse;
use storage::value::property_graph::Direction;

/// By union and find. A node's parent is never behind it, so a component gets its lowest id.
pub fn weakly_connected(cx: &Context, arguments: &[Value], rows: Rows) -> Result<()> {
    let (labels, types) = options(cx, "wcc", arguments, &mut |_, _| Ok(false))?;
    let graph = Subgraph::new(cx, &labels, &types, &[Direction::Out])?;
    let mut parents: Vec<usize> = (0..graph.ids.len()).collect();
    for node in 0..parents.len() {
        for &other in graph.neighbours(node)? {
            let (a, b) = (root(&mut parents, node), root(&mut parents, other as usize));
            parents[a.max(b)] = a.min(b);
        }
    }
    for node in 0..parents.len() {
        parents[node] = parents[parents[node]];
    }
    graph.report(rows, &|node| [Value::Int(graph.ids[parents[node]].into())])
}

pub fn root(parents: &mut [usize], mut node: usize) -> usize {
    while parents[node] != node {
        parents[node] = parents[parents[node]];
        node = parents[node];
    }
    node
}

/// In each round all nodes at once join the community that most of their neighbours are in. Of several, the lowest wins.
pub fn communities(cx: &Context, arguments: &[Value], rows: Rows) -> Result<()> {
    let mut rounds = 10;
    let (labels, types) = options(cx, "labelPropagation", arguments, &mut |key, value| {
        match *value {
            _ if !key.eq_ignore_ascii_case("maxIterations") => return Ok(false),
            Value::Int(count @ 1..) => rounds = count,
            _ => refuse!("labelPropagation configuration, '{key}' should be a positive integer"),
        }
        Ok(true)
    })?;
    let graph = Subgraph::new(cx, &labels, &types, &[Direction::Out, Direction::In])?;
    let (mut communities, mut votes) = (graph.ids.clone(), Vec::new());
    for _ in 0..rounds {
        let before = communities.clone();
        for (node, community) in communities.iter_mut().enumerate() {
            votes.clear();
            votes.extend(graph.neighbours(node)?.iter().map(|&other| before[other as usize]));
            cx.work.spend(STEP_NS * votes.len())?;
            votes.sort_unstable();
            let most = votes.chunk_by(u32::eq).min_by_key(|equal| Reverse(equal.len()));
            *community = most.map_or(*community, |equal| equal[0]);
        }
        if communities == before {
            break;
        }
    }
    graph.report(rows, &|node| [Value::Int(communities[node].into())])
}
