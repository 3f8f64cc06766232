//! The lines of GRAPH.EXPLAIN and GRAPH.PROFILE: a tree with the last step on top. Operators have FalkorDB's names where they fit.

use super::plans::{Kind, Plan};
use super::profile::Part;
use super::steps::tell_limit;
use super::texts::text_of;
use super::{Reader, Row, tried};
use crate::Result;
use crate::check::program::{Expr, Length, Matching, Name, Place, Step, Union, Write};
use crate::plan::moves::{Hop, Method, Move, Scan, Test, Wanted};
use crate::work::Held;
use std::rc::Rc;
use storage::value::property_graph::{Direction, Entity};

struct Lines<'a, 'g, 'q> {
    reader: &'a Reader<'g, 'q>,
    row: &'a mut Row,
    lines: Vec<String>,
    held: Held<'q>,
}

impl Reader<'_, '_> {
    pub fn explain(&self, row: &mut Row) -> Result<Vec<String>> {
        let program = self.execution.program;
        let mut lines = Lines { reader: self, row, lines: Vec::new(), held: self.cx.work.held() };
        let depth = if program.header.is_some() { lines.add(0, "Results", Part::Results)? } else { 0 };
        lines.union(depth, &program.query)?;
        Ok(lines.lines)
    }
}

impl<'q> Lines<'_, '_, 'q> {
    /// Gives the depth of what stands below the line.
    fn add(&mut self, depth: usize, text: &str, part: Part) -> Result<usize> {
        self.held.add(2 * (4 * depth + text.len()))?;
        self.reader.spend(500 + depth + text.len())?;
        let mut line = "    ".repeat(depth) + text;
        if let Some(profile) = &self.reader.execution.profile {
            let figures = profile.borrow().figures.get(&part).copied().unwrap_or_default();
            line += &format!(
                " | Records produced: {}, Execution time: {:.6} ms",
                figures.rows,
                figures.ns as f64 / 1e6
            );
        }
        self.lines.push(line);
        Ok(depth + 1)
    }

    fn union(&mut self, depth: usize, union: &'q Union) -> Result<()> {
        union.branches.iter().try_for_each(|steps| self.steps(depth, steps))
    }

    /// Below a step stand the steps before it, and then those that it runs for each row.
    fn steps(&mut self, mut depth: usize, steps: &'q [Step]) -> Result<()> {
        let mut depths = Vec::new();
        for (at, step) in steps.iter().enumerate().rev() {
            if let Step::Sort { slice, .. } | Step::Slice(slice) = step
                && let Some(wanted) = tried(self.reader.wanted(slice, self.row))?
            {
                tell_limit(&steps[..at], wanted.end, self.row);
            }
            depth = match step {
                Step::Match(matching) => self.first_plan(depth, matching)?,
                Step::Filter(condition) => self.add(depth, &self.filter(condition), Part::step(step))?,
                _ => self.add(depth, step_name(step), Part::step(step))?,
            };
            depths.push(depth);
        }
        steps.iter().zip(depths.into_iter().rev()).try_for_each(|(step, depth)| match step {
            Step::Match(matching) => self.other_plans(depth, matching),
            Step::Optional(steps, _) => self.steps(depth, steps),
            Step::Subquery(union) => self.union(depth, union),
            Step::Write { write, .. } => match &**write {
                Write::Merge { matching, .. } => {
                    self.first_plan(depth, matching).and_then(|_| self.other_plans(depth, matching))
                }
                Write::Foreach(steps) => self.steps(depth, steps),
                Write::Subquery(union) => self.union(depth, union),
                _ => Ok(()),
            },
            _ => Ok(()),
        })
    }

    /// Those that a profile has seen, but first the one that a row tries first.
    fn plans(&self, matching: &Matching) -> Result<Vec<Rc<Plan<'q>>>> {
        let all = self.reader.execution.profiled_plans.borrow();
        self.reader.spend(2 * all.len())?;
        let mut plans: Vec<_> =
            all.iter().filter(|plan| plan.matching.number == matching.number).cloned().collect();
        if plans.get(1).is_some_and(|plan| plan.kind == Kind::InOrder) {
            plans.swap(0, 1);
        }
        Ok(plans)
    }

    fn first_plan(&mut self, depth: usize, matching: &'q Matching) -> Result<usize> {
        let plan = match self.plans(matching)?.first() {
            Some(plan) => plan.clone(),
            None => {
                let plan = self.reader.plan(matching, self.row)?;
                self.reader.plan_in_order(&plan, 0, self.row)?.unwrap_or(plan)
            }
        };
        self.moves(depth, &plan, 0)
    }

    /// Those that have done some of the work.
    fn other_plans(&mut self, depth: usize, matching: &'q Matching) -> Result<()> {
        let Some(profile) = &self.reader.execution.profile else { return Ok(()) };
        for plan in self.plans(matching)?.iter().skip(1) {
            let (first, last) = (Part::Move(plan.number, 0), Part::Move(plan.number, plan.moves.len() - 1));
            if profile.borrow().figures.range(first..=last).next().is_some() {
                let depth = self.add(depth, "Other Plan", last)?;
                self.moves(depth, plan, if plan.kind == Kind::Detour { plan.first } else { 0 })?;
            }
        }
        Ok(())
    }

    fn moves(&mut self, mut depth: usize, plan: &Plan<'q>, first: usize) -> Result<usize> {
        for (at, next) in plan.moves.iter().enumerate().skip(first).rev() {
            let text = match next {
                Move::Scan(scan) if plan.kind == Kind::InOrder && at == plan.first => {
                    self.in_order(plan, scan)
                }
                Move::Scan(scan) => self.scan(scan),
                Move::Hop(hop) => self.hop(hop),
                Move::Filter(condition) => self.filter(condition),
                Move::Labels(place, labels) => format!("Filter | ({})", self.element(*place, labels, ":")),
                Move::Bound(..) | Move::Path(..) => continue,
            };
            depth = self.add(depth, &text, Part::Move(plan.number, at))?;
        }
        Ok(depth)
    }

    fn filter(&self, condition: &Expr) -> String {
        format!("Filter | {}", text_of(condition, self.reader.execution.program))
    }

    fn in_order(&self, plan: &Plan, scan: &Scan) -> String {
        let order =
            plan.matching.limit.as_ref().and_then(|limit| limit.order.as_ref()).expect("it is its reason");
        let (label, _) =
            self.reader.ordering_index(plan.matching, order).expect("no query drops a range index");
        let (noun, element) = self.scanned(scan, &[label]);
        let directions: Vec<_> = order.directions.iter().map(|&is| if is { "DESC" } else { "ASC" }).collect();
        format!(
            "{noun} By Index Scan | {element} | {} {}",
            self.reader.text(order.key),
            directions.join(", ")
        )
    }

    /// Clients take the second field for the element, so the properties of indexes stand in a third.
    fn scan(&self, scan: &Scan) -> String {
        let index = scan.seeks.first().map(|seek| seek[0].index.map(|(label, _)| [label]));
        let labels = index.as_ref().and_then(Option::as_ref).map_or(scan.labels, |label| label);
        let (noun, element) = self.scanned(scan, labels);
        match index {
            Some(_) if scan.seeks[0][0].via.is_some() => format!("Node By Neighbour Scan | {element}"),
            Some(Some(_)) => format!("{noun} By Index Scan | {element} | {}", self.indexed_keys(scan)),
            Some(None) => format!("{noun}ByIdSeek | {element}"),
            None if scan.joins.iter().any(|join| !join.value.is_constant) => {
                format!("Value Hash Join | {element}")
            }
            None if labels.is_empty() => format!("All {noun} Scan | {element}"),
            None if scan.entity == Entity::Node => format!("Node By Label Scan | {element}"),
            None => format!("Edge By Type Scan | {element}"),
        }
    }

    fn scanned(&self, scan: &Scan, labels: &[Name]) -> (&'static str, String) {
        let element = self.element(scan.place, labels, "|");
        match scan.entity {
            Entity::Node => ("Node", format!("({element})")),
            Entity::Edge => ("Edge", format!("[{element}]")),
        }
    }

    /// Each row takes one of those between commas.
    fn indexed_keys(&self, scan: &Scan) -> String {
        let key = |test: &Test| match (test.wanted, test.index) {
            (Wanted::Unless(_), _) => None,
            (_, index) => Some(index.map_or("id()", |(_, key)| self.reader.text(key))),
        };
        let keys = scan.seeks.iter().map(|seek| {
            let mut keys: Vec<_> = seek.iter().filter_map(key).collect();
            keys.dedup();
            keys.join(" OR ")
        });
        keys.collect::<Vec<_>>().join(", ")
    }

    fn hop(&self, hop: &Hop) -> String {
        let name = match hop.method {
            Method::Expand if hop.is_into => "Expand Into",
            Method::Expand => "Conditional Traverse",
            Method::Ends { .. } | Method::Follow => "Project Endpoints",
            Method::Paths => "Conditional Variable Length Traverse",
            Method::Reach => "Breadth First Traverse",
            Method::Shortest => "Shortest Path",
        };
        let length = match hop.edge.length {
            Some(Length { min, max: usize::MAX }) => format!("*{min}..INF"),
            Some(Length { min, max }) => format!("*{min}..{max}"),
            None => String::new(),
        };
        let [from, to] = [hop.from, hop.to].map(|place| self.element(place, &[], ""));
        let edge = self.element(hop.edge.place, &hop.edge.labels, "|");
        let head = |direction, head| if hop.direction == Some(direction) { head } else { "" };
        let replaced = hop.guards.iter().filter_map(|guard| guard.replaces);
        let guards: Vec<_> = replaced.map(|whole| text_of(whole, self.reader.execution.program)).collect();
        let guards = if guards.is_empty() { String::new() } else { format!(" | {}", guards.join(" AND ")) };
        format!(
            "{name} | ({from}){}-[{edge}{length}]-{}({to}){guards}",
            head(Direction::In, "<"),
            head(Direction::Out, ">")
        )
    }

    fn element(&self, place: Place, labels: &[Name], separator: &str) -> String {
        let labels: Vec<&str> = labels.iter().map(|&label| self.reader.text(label)).collect();
        let colon = if labels.is_empty() { "" } else { ":" };
        format!("{}{colon}{}", self.reader.execution.program.variables[place].name, labels.join(separator))
    }
}

fn step_name(step: &Step) -> &'static str {
    match step {
        Step::Match(_) => "Match",
        Step::Optional(..) => "Optional",
        Step::Unwind(..) => "Unwind",
        Step::LoadCsv(_) => "Load CSV",
        Step::Project(_) => "Project",
        Step::Filter(_) => "Filter",
        Step::Distinct(_) => "Distinct",
        Step::Aggregate { .. } => "Aggregate",
        Step::Count(..) => "Count",
        Step::Sort { .. } => "Sort",
        Step::Slice(slice) if slice.limit.is_none() => "Skip",
        Step::Slice(_) => "Limit",
        Step::Call(_) => "ProcedureCall",
        Step::Subquery(_) => "CallSubquery",
        Step::Write { write, .. } => match **write {
            Write::Create(_) => "Create",
            Write::Merge { .. } => "Merge",
            Write::Update(_) => "Update",
            Write::Delete(_) => "Delete",
            Write::Foreach(_) => "Foreach",
            Write::Subquery(_) => "CallSubquery",
            Write::Call(_) => "ProcedureCall",
            Write::CreateIndex(..) => "Create Index",
            Write::DropIndex { .. } => "Drop Index",
        },
    }
}
