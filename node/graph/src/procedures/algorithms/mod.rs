//! The procedures `algo.*`, with FalkorDB's arguments and columns.

mod breadth_first;
mod centrality;
mod components;
mod forest;
mod page_rank;
mod paths;
mod subgraph;
#[cfg(test)]
mod tests;

use super::{Body, Procedure};
use crate::Result;
use crate::context::Context;
use crate::error::refuse;
use crate::functions::Types;
use crate::value::Value;
use std::collections::BTreeSet;
use storage::value::property_graph::{Direction, Entity, Link};

const NODE: (&str, Types) = ("node", Types::NODE);
const PATH: &[(&str, Types)] =
    &[("path", Types::PATH), ("pathWeight", Types::FLOAT), ("pathCost", Types::FLOAT)];

pub const ALL: &[Procedure] = &[
    Procedure {
        name: "algo.betweenness",
        arguments: 0..=1,
        columns: &[NODE, ("score", Types::FLOAT)],
        body: Body::Read(centrality::betweenness),
    },
    Procedure {
        name: "algo.BFS",
        arguments: 3..=3,
        columns: &[("nodes", Types::LIST), ("edges", Types::LIST)],
        body: Body::Read(breadth_first::search),
    },
    Procedure {
        name: "algo.HarmonicCentrality",
        arguments: 0..=1,
        columns: &[NODE, ("score", Types::FLOAT), ("reachable", Types::INT)],
        body: Body::Read(centrality::harmonic),
    },
    Procedure {
        name: "algo.labelPropagation",
        arguments: 0..=1,
        columns: &[NODE, ("communityId", Types::INT)],
        body: Body::Read(components::communities),
    },
    Procedure {
        name: "algo.MSF",
        arguments: 0..=1,
        columns: &[("edges", Types::LIST), ("nodes", Types::LIST)],
        body: Body::Read(forest::spanning),
    },
    Procedure {
        name: "algo.pageRank",
        arguments: 2..=2,
        columns: &[NODE, ("score", Types::FLOAT)],
        body: Body::Read(page_rank::rank),
    },
    Procedure { name: "algo.SPpaths", arguments: 1..=1, columns: PATH, body: Body::Read(paths::to_target) },
    Procedure { name: "algo.SSpaths", arguments: 1..=1, columns: PATH, body: Body::Read(paths::to_anywhere) },
    Procedure {
        name: "algo.WCC",
        arguments: 0..=1,
        columns: &[NODE, ("componentId", Types::INT)],
        body: Body::Read(components::weakly_connected),
    },
];

/// Takes a row, and says whether it wants more.
type Rows<'a> = &'a mut dyn FnMut(&[Value]) -> Result<bool>;

/// The labels or types that an algorithm looks at, each once. `None` stands for all. Names that the graph lacks are left out.
struct Labels(Vec<Option<u16>>);

impl Labels {
    fn all() -> Labels {
        Labels(vec![None])
    }

    /// Of a name, or of null for all.
    fn one(cx: &Context, entity: Entity, name: &Value) -> Result<Labels> {
        match name {
            Value::Text(name) => Ok(Labels(cx.graph.labels(entity).id(name).into_iter().map(Some).collect())),
            _ => Types::TEXT.or(Types::NULL).check(name).map(|()| Labels::all()),
        }
    }

    /// `complaint` is the error for what is no list of strings.
    fn listed(cx: &Context, entity: Entity, names: &Value, complaint: &str) -> Result<Labels> {
        let Value::List(names) = names else { refuse!("{complaint}") };
        let mut labels = BTreeSet::new();
        for name in names.iter() {
            let Value::Text(name) = name else { refuse!("{complaint}") };
            cx.work.spend(STEP_NS + name.len())?;
            labels.extend(cx.graph.labels(entity).id(name));
        }
        Ok(Labels(labels.into_iter().map(Some).collect()))
    }

    /// Visits the edges of these types at a node.
    fn follow(
        &self,
        cx: &Context,
        node: u32,
        directions: &[Direction],
        visit: &mut dyn FnMut(Link) -> Result<()>,
    ) -> Result<()> {
        for &direction in directions {
            for &label in &self.0 {
                cx.work.spend(STEP_NS)?;
                for link in cx.graph.links(node, direction, label) {
                    cx.work.spend(STEP_NS)?;
                    visit(link)?;
                }
            }
        }
        Ok(())
    }
}

/// The labels and the types to look at. `own` takes each other option, and says whether it knows that.
fn options(
    cx: &Context,
    name: &str,
    arguments: &[Value],
    own: &mut dyn FnMut(&str, &Value) -> Result<bool>,
) -> Result<(Labels, Labels)> {
    let entries = match arguments {
        [] | [Value::Null] => &[],
        [options] if let Some(map) = options.as_map() => &map[..],
        _ => refuse!("invalid argument to algo.{name}"),
    };
    let (mut labels, mut types) = (Labels::all(), Labels::all());
    for (key, value) in entries {
        let listed = |entity| match value {
            Value::List(names) if names.is_empty() => Ok(Labels::all()),
            _ => Labels::listed(
                cx,
                entity,
                value,
                &format!("{name} configuration, '{key}' should be an array of strings"),
            ),
        };
        match key.to_ascii_lowercase().as_str() {
            "nodelabels" => labels = listed(Entity::Node)?,
            "relationshiptypes" => types = listed(Entity::Edge)?,
            _ if own(key, value)? => {}
            _ => refuse!("{name} configuration contains unknown key"),
        }
    }
    Ok((labels, types))
}

/// To look at one node or edge.
const STEP_NS: usize = 40;
