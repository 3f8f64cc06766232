//! The minimum spanning forest (Kruskal 1956), whichever way the edges point.

use super::components::root;
use super::subgraph::Subgraph;
use super::{Labels, Rows, STEP_NS, options};
use crate::Result;
use crate::context::Context;
use crate::error::refuse;
use crate::value::{Value, sorted_places};
use crate::work::Held;
use storage::value::property_graph::{Direction, Entity, Stored};

struct Edge {
    id: u32,
    /// Places in the subgraph.
    ends: [usize; 2],
    /// Negated if the heaviest are wanted. `None`: it has no number, and is taken last.
    weight: Option<f64>,
}

/// A row for each tree, with its edges and its nodes. Of edges with the same weight the lowest id is taken.
pub fn spanning(cx: &Context, arguments: &[Value], rows: Rows) -> Result<()> {
    let (mut weight_key, mut sign) = (None, 1.0);
    let (labels, types) = options(cx, "msf", arguments, &mut |key, value| {
        match (key.to_ascii_lowercase().as_str(), value) {
            ("weightattribute", Value::Text(name)) => match cx.graph.keys().id(name) {
                None => refuse!("msf configuration, unknown attribute: {name}"),
                known => weight_key = known,
            },
            ("objective", Value::Text(name)) if name.eq_ignore_ascii_case("minimize") => sign = 1.0,
            ("objective", Value::Text(name)) if name.eq_ignore_ascii_case("maximize") => sign = -1.0,
            ("objective", Value::Text(name)) => refuse!("msf configuration, unknown objective: {name}"),
            ("weightattribute" | "objective", _) => refuse!("msf configuration, '{key}' should be a string"),
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    let nodes = Subgraph::new(cx, &labels, &types, &[])?;
    let mut held = cx.work.hold(NODE_BYTES * nodes.ids.len())?;
    let edges =
        edges(cx, &nodes.ids, &types, &|edge| Some(sign * weight(cx, edge, weight_key?)?), &mut held)?;
    let key = |at: usize| (edges[at].weight.is_none(), edges[at].weight, edges[at].id);
    let order = sorted_places(edges.len(), |a, b| cx.work.spend(STEP_NS / 2).map(|()| key(a) < key(b)))?;
    let (mut parents, mut chosen): (Vec<usize>, _) = ((0..nodes.ids.len()).collect(), Vec::new());
    for edge in order.into_iter().map(|at| &edges[at]) {
        cx.work.spend(STEP_NS)?;
        let [a, b] = edge.ends.map(|end| root(&mut parents, end));
        if a != b {
            parents[a.max(b)] = a.min(b);
            chosen.push(edge);
        }
    }
    cx.work.spend(4 * STEP_NS * parents.len())?;
    let mut trees = vec![[Vec::new(), Vec::new()]; parents.len()];
    chosen.iter().for_each(|edge| trees[root(&mut parents, edge.ends[0])][0].push(Value::Edge(edge.id)));
    nodes.ids.iter().enumerate().for_each(|(at, &id)| trees[root(&mut parents, at)][1].push(Value::Node(id)));
    let trees = trees.into_iter().filter(|[_, nodes]| !nodes.is_empty());
    crate::procedures::give(
        cx,
        rows,
        &mut trees.map(|[edges, nodes]| Ok([Value::list(edges)?, Value::list(nodes)?])),
    )
}

/// All between these nodes, which are ascending.
fn edges(
    cx: &Context,
    nodes: &[u32],
    types: &Labels,
    weight: &dyn Fn(u32) -> Option<f64>,
    held: &mut Held,
) -> Result<Vec<Edge>> {
    let mut edges = Vec::new();
    for (from, &id) in nodes.iter().enumerate() {
        types.follow(cx, id, &[Direction::Out], &mut |link| {
            let Ok(to) = nodes.binary_search(&link.other) else { return Ok(()) };
            cx.work.spend(3 * STEP_NS)?;
            // With its places in the sort.
            held.add(size_of::<Edge>() + 2 * size_of::<usize>())?;
            edges.push(Edge { id: link.edge, ends: [from, to], weight: weight(link.edge) });
            Ok(())
        })?;
    }
    Ok(edges)
}

fn weight(cx: &Context, edge: u32, key: u16) -> Option<f64> {
    match cx.graph.record(Entity::Edge, edge)?.get(key)? {
        Stored::Int(weight) => Some(weight as f64),
        Stored::Float(weight) if !weight.is_nan() => Some(weight),
        _ => None,
    }
}

/// Two lists for its tree, and its place and that of an edge in them.
const NODE_BYTES: usize = 128;
