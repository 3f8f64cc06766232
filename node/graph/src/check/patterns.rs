//! Patterns to be found. Their properties become conditions.

use super::program::{
    Comparison, EdgePart, Expr, Length, Loop, Matching, NodePart, Op, Operator, Path, Place, Step,
};
use super::{Checker, next};
use crate::Result;
use crate::error::refuse;
use crate::functions::Types;
use crate::syntax::tree::{self, Element, Form, Pattern};
use crate::value::Text;
use storage::value::property_graph::Entity;

impl<'t> Checker<'t, '_> {
    /// Also gives the places of all elements, from the left.
    pub(super) fn matching(
        &mut self,
        patterns: &'t [Pattern],
        condition: Option<&'t tree::Expr>,
        needs_paths: bool,
    ) -> Result<(Matching, Vec<Place>)> {
        let mut matching = Matching { number: next(&mut self.program.matchings), ..Matching::default() };
        let (first_place, mut places) = (self.next_place(), Vec::new());
        for pattern in patterns {
            self.deepen(1 + 2 * pattern.hops.len())?;
            let parts = self.parts(pattern, &mut matching)?;
            places.extend(&parts);
            if pattern.name.is_some() || needs_paths {
                matching.paths.push(self.path(pattern, parts)?);
            }
        }
        matching.places = first_place..self.next_place();
        for (element, &place) in patterns.iter().flat_map(Pattern::elements).zip(&places) {
            self.require_properties(element, place, &mut matching)?;
        }
        if let Some(condition) = condition {
            matching.require(self.condition(condition)?);
        }
        Ok((matching, places))
    }

    /// A MATCH that goes on from the nodes of the MATCH before it becomes a part of that. So it may be planned first. `None`: it has.
    pub(super) fn joined(&mut self, next: Matching, is_optional: bool) -> Option<Matching> {
        let Some(Step::Match(first)) = self.body.steps.last_mut() else { return Some(next) };
        let is_plain = |matching: &Matching| {
            matching.edges.iter().all(|edge| edge.shortest.is_none() && matching.places.contains(&edge.place))
                && matching.conditions.iter().all(|condition| !condition.is_random)
        };
        let is_node = |place| first.nodes.iter().any(|node| node.place == place);
        let shared = || next.nodes.iter().map(|node| node.place).filter(|place| first.places.contains(place));
        let parts = first.nodes.len() + first.edges.len() + next.nodes.len() + next.edges.len();
        let may_join = self.program.has_rewrites && !is_optional && parts <= JOINED_PARTS_MAX;
        if !(may_join && is_plain(first) && is_plain(&next))
            || shared().next().is_none()
            || !shared().all(is_node)
        {
            return Some(next);
        }
        for node in next.nodes {
            first.add_node(node);
        }
        first.places.end = next.places.end;
        first.edges.extend(next.edges);
        first.paths.extend(next.paths);
        next.conditions.into_iter().for_each(|condition| first.require(condition));
        None
    }

    pub(super) fn path(&mut self, pattern: &Pattern, parts: Vec<Place>) -> Result<Path> {
        self.read_all(&parts)?;
        Ok(Path { place: self.declare(pattern.name.as_ref(), Types::PATH)?, parts })
    }

    fn parts(&mut self, pattern: &Pattern, matching: &mut Matching) -> Result<Vec<Place>> {
        let shortest = pattern.shortest;
        if shortest.is_some() && !matches!(&pattern.hops[..], [hop] if hop.length.is_none_or(|l| l.min <= 1))
        {
            refuse!("A shortest path requires a single relationship with a minimal length of 0 or 1");
        }
        let mut parts = vec![self.node_part(&pattern.first, matching)?];
        for hop in &pattern.hops {
            let length = hop.length.or(shortest.map(|_| Length { min: 1, max: 1 }));
            let place = match shortest {
                Some(_) => self.declare(hop.edge.name.as_ref(), Types::LIST)?,
                None => self.element(&hop.edge, if length.is_some() { Types::LIST } else { Types::EDGE })?,
            };
            if matching.edges.iter().any(|edge| edge.place == place) {
                let name = &self.program.variables[place].name;
                refuse!("Cannot use the same relationship variable '{name}' for multiple patterns.");
            }
            let (left, right) = (parts[parts.len() - 1], self.node_part(&hop.node, matching)?);
            let mut labels = self.labels(Entity::Edge, &hop.edge.labels);
            labels.sort_unstable();
            labels.dedup();
            matching.edges.push(EdgePart {
                place,
                labels,
                left,
                right,
                direction: hop.direction,
                length,
                shortest,
                clause: matching.number,
            });
            parts.extend([place, right]);
        }
        Ok(parts)
    }

    fn node_part(&mut self, element: &Element, matching: &mut Matching) -> Result<Place> {
        let (place, labels) =
            (self.element(element, Types::NODE)?, self.labels(Entity::Node, &element.labels));
        matching.add_node(NodePart { place, labels });
        Ok(place)
    }

    /// The place of a variable that is bound or new.
    pub(super) fn element(&mut self, element: &Element, types: Types) -> Result<Place> {
        let Some((name, place)) = element.name.as_ref().and_then(|name| Some((name, self.lookup(name)?)))
        else {
            return self.declare(element.name.as_ref(), types);
        };
        let found = self.read(place).types;
        if !found.meets(types.or(Types::NULL)) {
            refuse!("Type mismatch: expected {types} but '{name}' was {found}");
        }
        Ok(place)
    }

    fn require_properties(
        &mut self,
        element: &'t Element,
        place: Place,
        matching: &mut Matching,
    ) -> Result<()> {
        let Some(properties) = &element.properties else { return Ok(()) };
        let Form::Operator(Operator::Map(keys)) = &properties.form else {
            refuse!("A parameter cannot stand for the properties in MATCH or MERGE: write {{key: $map.key}}")
        };
        let is_list = matching.edges.iter().any(|edge| edge.place == place && edge.length.is_some());
        for (key, value) in keys.iter().zip(&properties.args) {
            let owner = if is_list { self.place(Text::default(), Types::EDGE) } else { place };
            let (op, args) = (Op::Property(self.name(None, key)), vec![self.read(owner)]);
            let sides = vec![self.node(op, args, Types::ANY), self.value(value)?];
            let mut condition =
                self.node(Op::Operator(Operator::Compare(Comparison::Equal)), sides, Types::BOOL);
            if is_list {
                let args = vec![self.read(place), condition];
                condition = self.node(Op::Loop(Loop::All, owner), args, Types::BOOL);
            }
            matching.require(condition);
        }
        Ok(())
    }
}

/// Choice: the planner compares the orders of so many parts at little cost.
const JOINED_PARTS_MAX: usize = 12;

impl Matching {
    fn add_node(&mut self, new: NodePart) {
        match self.nodes.iter_mut().find(|node| node.place == new.place) {
            Some(node) if node.labels == new.labels => {}
            Some(node) => node.labels.extend(new.labels),
            None => self.nodes.push(new),
        }
    }

    /// Each side of an AND becomes a condition of its own, and `n:Label` a label of the pattern.
    pub(super) fn require(&mut self, condition: Expr) {
        let subject = condition.args.first().and_then(Expr::variable);
        match (&condition.op, self.nodes.iter_mut().find(|node| Some(node.place) == subject)) {
            (Op::Operator(Operator::And), _) => {
                condition.args.into_iter().for_each(|side| self.require(side))
            }
            (Op::HasLabels(labels), Some(node)) => node.labels.extend(labels.iter().map(|&(label, _)| label)),
            _ => self.conditions.push(condition),
        }
    }
}
