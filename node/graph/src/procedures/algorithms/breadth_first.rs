//! `algo.BFS(source, depth, type)`: the nodes that can be reached, by their ids, and the edge by which each was reached first.

use super::{Labels, Rows};
use crate::Result;
use crate::context::Context;
use crate::functions::Types;
use crate::value::Value;
use std::collections::BTreeMap;
use storage::value::property_graph::{Direction, Entity};

pub fn search(cx: &Context, arguments: &[Value], rows: Rows) -> Result<()> {
    Types::NODE.or(Types::NULL).check(&arguments[0])?;
    Types::INT.check(&arguments[1])?;
    let types = Labels::one(cx, Entity::Edge, &arguments[2])?;
    let [Value::Node(source), Value::Int(depth_max), _] = *arguments else { return Ok(()) };
    let (mut reached, mut level, mut depth, mut held) = (BTreeMap::new(), vec![source], 0, cx.work.held());
    // A negative depth is no limit.
    while !level.is_empty() && depth != depth_max {
        level.sort_unstable();
        for node in std::mem::take(&mut level) {
            types.follow(cx, node, &[Direction::Out], &mut |link| {
                if link.other != source && !reached.contains_key(&link.other) {
                    held.add(3 * size_of::<Value>())?;
                    reached.insert(link.other, link.edge);
                    level.push(link.other);
                }
                Ok(())
            })?;
        }
        depth += 1;
    }
    if !reached.is_empty() {
        let (nodes, edges) =
            reached.into_iter().map(|(node, edge)| (Value::Node(node), Value::Edge(edge))).unzip();
        rows(&[Value::list(nodes)?, Value::list(edges)?])?;
    }
    Ok(())
}
