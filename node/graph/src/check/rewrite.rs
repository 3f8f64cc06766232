//! Rewrites of steps. They change the time of a query and never its answer: the tests compare with `CYPHER shoal_rewrites=false`.

use super::Checker;
use super::program::{Expr, Limit, Matching, Name, Op, Order, Place, Program, Slice, Step, Total};
use crate::functions::Types;
use crate::value::{Text, Value};
use storage::value::property_graph::Entity;

impl Checker<'_, '_> {
    /// Before a step with these keys and this slice is added.
    pub(super) fn rewrite_for_limit(&mut self, keys: &[(Place, bool)], slice: &Slice) {
        let Some(limit) = slice.limit.as_ref().filter(|_| self.program.has_rewrites) else { return };
        if slice.skip.is_none() && matches!(limit.op, Op::Literal(Value::Int(1))) {
            skip_repeats(&mut self.body.steps);
        }
        let Some(&(column, is_descending)) = keys.first() else { return self.limit_matching(None) };
        if let Some((place, key)) = property_in(&self.body.steps, column) {
            let (directions, has_more_keys) = (vec![is_descending], keys.len() > 1);
            self.limit_matching(Some(Order { place, key, directions, has_more_keys, skips_null: false }));
        }
    }

    /// Before an aggregation without keys is added. `min` and `max` of one property need one row each.
    pub(super) fn rewrite_for_extremes(&mut self, totals: &[Total]) {
        let property = |total: &Total| match &total.args[0] {
            _ if !matches!(total.aggregate.name, "min" | "max") => None,
            arg => arg.property().or_else(|| property_in(&self.body.steps, arg.variable()?)),
        };
        if let Some((place, key)) = totals.first().and_then(property)
            && totals.iter().all(|total| property(total) == Some((place, key)))
        {
            let mut directions: Vec<_> = totals.iter().map(|total| total.aggregate.name == "max").collect();
            directions.sort_unstable();
            directions.dedup();
            self.limit_matching(Some(Order {
                place,
                key,
                directions,
                has_more_keys: false,
                skips_null: true,
            }));
        }
    }

    fn limit_matching(&mut self, order: Option<Order>) {
        let count = self.place(Text::default(), Types::INT);
        let last = self.body.steps.iter_mut().rfind(|step| !matches!(step, Step::Project(_)));
        let Some(Step::Match(matching)) = last else { return };
        let is_entity = |place| {
            let is_edge = matching.edges.iter().any(|edge| edge.place == place && edge.length.is_none());
            matching.places.contains(&place)
                && (is_edge || matching.nodes.iter().any(|node| node.place == place))
        };
        if order.as_ref().is_none_or(|order| is_entity(order.place)) {
            matching.limit = Some(Limit { count, order });
        }
    }
}

/// The property that the last steps have projected to this column.
fn property_in(steps: &[Step], column: Place) -> Option<(Place, Name)> {
    let projections = steps.iter().rev().map_while(|step| match step {
        Step::Project(columns) => Some(columns),
        _ => None,
    });
    projections.flatten().find(|(place, _)| *place == column)?.1.property()
}

/// A path or a list of edges of which only the length is read need not be made.
pub fn count_length_read(op: &Op, args: &[Expr], program: &mut Program) {
    if let (Op::Function(function), [only]) = (op, args)
        && let Some(place) = only.variable()
        && [("length", Types::PATH), ("length", Types::LIST), ("size", Types::LIST)]
            .contains(&(function.name, only.types))
    {
        program.variables[place].length_reads += 1;
    }
}

/// The last step is an aggregation.
pub fn aggregate(steps: &mut Vec<Step>) {
    let Some((Step::Aggregate { keys, totals }, before)) = steps.split_last_mut() else { return };
    let ignores_repeats = |total: &Total| {
        (total.is_distinct || matches!(total.aggregate.name, "min" | "max")) && !total.args[0].is_random
    };
    if totals.iter().all(ignores_repeats) {
        let measured =
            |total: &Total| ["length", "size"].iter().find_map(|name| total.args[0].argument_of(name));
        let least = totals.iter().filter(|total| total.aggregate.name == "min").filter_map(measured);
        skip_repeats_before(before, &least.collect::<Vec<_>>());
    } else if let ([Step::Match(matching)], [], [total]) = (&*before, &keys[..], &totals[..])
        && let Some(count) = counter(matching, total)
    {
        *steps = vec![count];
    }
}

/// What follows these steps makes no use of a row that comes twice. So a MATCH may find the ends of paths without the paths.
pub fn skip_repeats(steps: &mut [Step]) {
    skip_repeats_before(steps, &[]);
}

fn skip_repeats_before(steps: &mut [Step], least_lengths: &[Place]) {
    for step in steps.iter_mut().rev() {
        match step {
            Step::Match(matching) if !matching.conditions.iter().any(|condition| condition.is_random) => {
                matching.may_skip_repeats = true;
                let own = least_lengths.iter().filter(|place| matching.places.contains(place));
                matching.least_lengths = own.copied().collect();
            }
            Step::Optional(steps, _) => return skip_repeats_before(steps, least_lengths),
            Step::Project(columns) if !columns.iter().any(|(_, expr)| expr.is_random) => {}
            Step::Filter(expr) | Step::Unwind(expr, _) if !expr.is_random => {}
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
