//! The procedures `db.idx.vector.*`. The index names candidates by their codes, and the best are measured again with their floats.

use super::{Procedure, Rows, SCORED_EDGE, SCORED_NODE, give, reading, scored};
use crate::context::Context;
use crate::error::refuse;
use crate::value::Value;
use crate::{Error, Result};
use storage::value::property_graph::{Entity, Index, IndexKind, Indexed, Stored};
use storage::vector::Search;
use storage::vector::distance::{angle_of, squares_of};

/// By [`Entity`].
pub const ALL: &[Procedure] = &[
    reading("db.idx.vector.queryNodes", 4, SCORED_NODE, |cx, arguments, rows| {
        query(cx, Entity::Node, arguments, rows)
    }),
    reading("db.idx.vector.queryRelationships", 4, SCORED_EDGE, |cx, arguments, rows| {
        query(cx, Entity::Edge, arguments, rows)
    }),
];

/// Up to so many vectors all are compared, as in a search index.
const COMPARED_MAX: u32 = 2000;
/// Candidates beyond twice the number that is asked for. Choice: `efRuntime` is 10 by default, which alone would miss many.
const SPARE: usize = 24;

/// The score is a distance: 1 − cosine, or the Euclidean one.
fn query(cx: &Context, entity: Entity, arguments: &[Value], rows: Rows) -> Result<()> {
    let invalid = || Error::new(format!("Invalid arguments for procedure '{}'", ALL[entity as usize].name));
    let [Value::Text(label), Value::Text(key), Value::Int(count @ 1..), Value::Vector(wanted)] = arguments
    else {
        return Err(invalid());
    };
    let Some(key) = cx.graph.keys().id(key) else { refuse!("Attempted to access undefined attribute") };
    let on = Indexed {
        entity,
        label: cx.graph.labels(entity).id(label).ok_or_else(invalid)?,
        key,
        kind: IndexKind::Vector,
    };
    let index = cx.graph.index(on).and_then(Index::vector).ok_or_else(invalid)?;
    if wanted.len() != index.options.dimension as usize {
        refuse!("Vector dimension mismatch, expected {} but got {}", index.options.dimension, wanted.len());
    }
    if index.is_loading {
        refuse!("The vector index is under construction");
    }
    let count = (*count).min(index.count().into()) as usize;
    let effort = (2 * count + SPARE).max(index.options.ef_runtime as usize).min(index.count() as usize);
    let search = Search { effort, is_exact: index.count() <= COMPARED_MAX, judged_max: 0 };
    let _held = cx.work.hold(32 * effort)?;
    cx.work.spend(index.search_ns(&search) + effort * (100 + wanted.len() / 2))?;
    let measured = index.nearest(wanted, &search).into_iter().filter_map(|id| {
        let Some(Stored::Vector(own)) = cx.graph.indexed_value(on, id) else { return None };
        let distance =
            if index.options.is_cosine { angle_of(wanted, own) } else { squares_of(wanted, own).sqrt() };
        // A vector of zeros has no angle. Without a sign, NaN comes last.
        Some((distance.abs(), id))
    });
    let mut found: Vec<_> = measured.collect();
    found.sort_unstable_by_key(|&(distance, id)| (distance.to_bits(), id));
    give(
        cx,
        rows,
        &mut found.iter().take(count).map(|&(distance, id)| Ok(scored(entity, id, distance.into()))),
    )
}
