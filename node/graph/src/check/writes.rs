//! The clauses that change the graph.

use super::expressions::ENTITY;
use super::program::{Change, Creation, Operator, Place, Properties, Step, Update, Write};
use super::{Checker, Ending, Scope};
use crate::Result;
use crate::error::refuse;
use crate::functions::Types;
use crate::syntax::tree::{self, Clause, Element, Form, Pattern};
use crate::value::Text;
use std::collections::BTreeMap;
use storage::value::property_graph::{Direction, Entity};

impl<'t> Checker<'t, '_> {
    pub(super) fn write(&mut self, clause: &'t Clause) -> Result<()> {
        let before = self.live();
        let write = match clause {
            Clause::Create(patterns) => self.create(patterns)?,
            Clause::Merge { pattern, on_create, on_match } => self.merge(pattern, on_create, on_match)?,
            Clause::Update(updates) => Write::Update(self.updates(updates)?),
            Clause::Delete(targets) => {
                Write::Delete(self.values(targets, ENTITY.or(Types::PATH).or(Types::LIST))?)
            }
            Clause::Foreach(item, list, clauses) => self.foreach(item, list, clauses)?,
            _ => unreachable!("the clause does not write"),
        };
        self.push_write(before, write);
        Ok(())
    }

    fn create(&mut self, patterns: &'t [Pattern]) -> Result<Write> {
        let mut creations = Vec::new();
        for pattern in patterns {
            if pattern.hops.iter().any(|hop| hop.direction.is_none()) {
                refuse!("Only directed relationships are supported in CREATE");
            }
            let (first_new, mut parts) = (self.next_place(), Vec::new());
            for (element, types) in pattern.elements().zip([Types::NODE, Types::EDGE].into_iter().cycle()) {
                parts.push(self.element(element, types)?);
            }
            self.creations("CREATE", pattern, &parts, first_new, &mut creations)?;
            if pattern.name.is_some() {
                creations.push(Creation::Path(self.path(pattern, parts)?));
            }
        }
        Ok(Write::Create(creations))
    }

    fn merge(
        &mut self,
        pattern: &'t Pattern,
        on_create: &'t [tree::Update],
        on_match: &'t [tree::Update],
    ) -> Result<Write> {
        let (matching, parts) = self.matching(std::slice::from_ref(pattern), None, false)?;
        let mut creations = Vec::new();
        self.creations("MERGE", pattern, &parts, matching.places.start, &mut creations)?;
        creations.extend(matching.paths.iter().cloned().map(Creation::Path));
        Ok(Write::Merge {
            matching,
            creations,
            on_create: self.updates(on_create)?,
            on_match: self.updates(on_match)?,
        })
    }

    /// What makes the new parts of a pattern. Their places begin at `first_new`. An edge is made after its right node.
    fn creations(
        &mut self,
        clause: &str,
        pattern: &'t Pattern,
        parts: &[Place],
        first_new: Place,
        creations: &mut Vec<Creation>,
    ) -> Result<()> {
        let mut is_missing = vec![true; self.next_place() - first_new];
        let elements: Vec<&Element> = pattern.elements().collect();
        for at in std::iter::once(0).chain((0..pattern.hops.len()).flat_map(|hop| [2 * hop + 2, 2 * hop + 1]))
        {
            let (element, place, is_node) = (elements[at], parts[at], at.is_multiple_of(2));
            let is_new = |place: Place| is_missing.get(place.wrapping_sub(first_new)) == Some(&true);
            if !is_new(place) {
                // FalkorDB's CREATE passes over the labels and properties of a bound node. The TCK refuses that for one of CREATE.
                let is_bare = element.labels.is_empty() && element.properties.is_none();
                if is_node
                    && parts.len() > 1
                    && (is_bare || clause == "CREATE" && !self.created.contains(&place))
                {
                    continue;
                }
                let name = element.name.as_deref().unwrap_or_default();
                refuse!("The bound variable '{name}' can't be redeclared in a {clause} clause");
            }
            let first_read = self.reads.len();
            let properties = self.properties(element)?;
            if let Some(&early) = self.reads[first_read..].iter().find(|&&place| is_new(place)) {
                refuse!("'{}' not defined", self.program.variables[early].name);
            }
            is_missing[place - first_new] = false;
            if is_node {
                self.created.extend((clause == "CREATE").then_some(place));
                creations.push(Creation::Node {
                    place,
                    labels: self.labels(Entity::Node, &element.labels),
                    properties,
                });
                continue;
            }
            let hop = &pattern.hops[at / 2];
            if hop.length.is_some() || pattern.shortest.is_some() {
                refuse!("Variable length relationships cannot be used in {clause}");
            }
            let [label] = self.labels(Entity::Edge, &element.labels)[..] else {
                refuse!(
                    "Exactly one relationship type must be specified for each relation in a {clause} pattern."
                )
            };
            let (from, to) =
                if hop.direction == Some(Direction::In) { (at + 1, at - 1) } else { (at - 1, at + 1) };
            creations.push(Creation::Edge { place, from: parts[from], to: parts[to], label, properties });
        }
        Ok(())
    }

    fn properties(&mut self, element: &'t Element) -> Result<Properties> {
        let Some(written) = &element.properties else { return Ok(Properties::Listed(Vec::new())) };
        let Form::Operator(Operator::Map(keys)) = &written.form else {
            return self.value(written).map(Properties::Parameter);
        };
        // Of a key that is written twice the last value counts.
        let last: BTreeMap<&Text, usize> = keys.iter().zip(0..).collect();
        let entries = keys.iter().enumerate().filter(|(at, key)| last[key] == *at);
        let entries = entries.map(|(at, key)| Ok((self.name(None, key), self.value(&written.args[at])?)));
        entries.collect::<Result<_>>().map(Properties::Listed)
    }

    fn updates(&mut self, written: &'t [tree::Update]) -> Result<Vec<Update>> {
        let mut updates = Vec::new();
        for update in written {
            let (change, types) = match &update.change {
                Change::Property(key) => (Change::Property(self.name(None, key)), ENTITY),
                &Change::Properties { drops_others } => (Change::Properties { drops_others }, ENTITY),
                Change::Labels { labels, is_set } => (
                    Change::Labels { labels: self.labels(Entity::Node, labels), is_set: *is_set },
                    Types::NODE,
                ),
            };
            updates.push(Update {
                target: self.typed(&update.target, types)?,
                change,
                value: self.value(&update.value)?,
            });
        }
        Ok(updates)
    }

    /// Its body is an UNWIND and the clauses.
    fn foreach(&mut self, name: &Text, list: &'t tree::Expr, clauses: &'t [Clause]) -> Result<Write> {
        let list = self.typed(list, Types::LIST)?;
        let outer = self.enter(self.visible()?, Scope::new());
        let item = self.place(name.clone(), Types::ANY);
        self.body.scope.insert(name.clone(), item);
        self.push(Step::Unwind(list, item))?;
        self.branch(clauses, Ending::Any)?;
        let steps = self.leave(*outer);
        if steps.iter().filter(|step| step.writes()).count() < clauses.len() {
            refuse!("Error: Only updating clauses may reside in FOREACH");
        }
        Ok(Write::Foreach(steps))
    }
}
