//! Rewrites of steps. They change the time of a query and never its answer: the tests compare with `CYPHER shoal_rewrites=false`.

use super::program::{Matching, Op, Step, Total};
use storage::value::property_graph::Entity;

/// The last step is an aggregation.
pub fn aggregate(steps: &mut Vec<Step>) {
    let Some((Step::Aggregate { keys, totals }, before)) = steps.split_last_mut() else { return };
    let ignores_repeats = |total: &Total| {
        (total.is_distinct || matches!(total.aggregate.name, "min" | "max")) && !total.args[0].is_random
    };
    if totals.iter().all(ignores_repeats) {
        skip_repeats(before);
    } else if let ([Step::Match(matching)], [], [total]) = (&*before, &keys[..], &totals[..])
        && let Some(count) = counter(matching, total)
    {
        *steps = vec![count];
    }
}

/// What follows these steps makes no use of a row that comes twice. So a MATCH may find the ends of paths without the paths.
pub fn skip_repeats(steps: &mut [Step]) {
    for step in steps.iter_mut().rev() {
        match step {
            Step::Match(matching) if !matching.conditions.iter().any(|condition| condition.is_random) => {
                matching.may_skip_repeats = true;
            }
            Step::Optional(steps, _) => return skip_repeats(steps),
            Step::Project(columns) if !columns.iter().any(|(_, expr)| expr.is_random) => {}
            Step::Filter(condition) if !condition.is_random => {}
            _ => return,
        }
    }
}

/// The count of all nodes of a label, or of all edges of a type.
fn counter(matching: &Matching, total: &Total) -> Option<Step> {
    let is_new = |place| matching.places.contains(&place);
    let counts_rows = match &total.args[0].op {
        Op::Literal(value) => !value.is_null(),
        Op::Variable(place) => is_new(*place),
        _ => false,
    };
    let is_whole = matching.conditions.is_empty() && matching.nodes.iter().all(|node| is_new(node.place));
    if total.aggregate.name != "count" || !counts_rows || !is_whole {
        return None;
    }
    let (entity, labels) = match (&matching.nodes[..], &matching.edges[..]) {
        ([node], []) => (Entity::Node, &node.labels),
        ([left, right], [edge]) if left.labels.is_empty() && right.labels.is_empty() => {
            let is_plain = edge.direction.is_some() && edge.length.is_none() && edge.left != edge.right;
            (is_plain && is_new(edge.place)).then_some((Entity::Edge, &edge.labels))?
        }
        _ => return None,
    };
    (labels.len() <= 1).then(|| Step::Count(entity, labels.first().copied(), total.place))
}
