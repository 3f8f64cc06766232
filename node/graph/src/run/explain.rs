//! The lines of GRAPH.EXPLAIN and GRAPH.PROFILE: a tree with the last step on top. Operators have FalkorDB's names where they fit.

use super::profile::Part;
use super::{Reader, Row};
use crate::Result;
use crate::check::program::{Length, Matching, Name, Place, Step, Union, Write};
use crate::plan::moves::{Hop, Method, Move, Scan};
use crate::work::Held;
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
        for step in steps.iter().rev() {
            depth = match step {
                Step::Match(matching) => self.moves(depth, matching)?,
                _ => self.add(depth, step_name(step), Part::step(step))?,
            };
            depths.push(depth);
        }
        steps.iter().zip(depths.into_iter().rev()).try_for_each(|(step, depth)| match step {
            Step::Optional(steps, _) => self.steps(depth, steps),
            Step::Subquery(union) => self.union(depth, union),
            Step::Write { write, .. } => match &**write {
                Write::Merge { matching, .. } => self.moves(depth, matching).map(drop),
                Write::Foreach(steps) => self.steps(depth, steps),
                Write::Subquery(union) => self.union(depth, union),
                _ => Ok(()),
            },
            _ => Ok(()),
        })
    }

    fn moves(&mut self, mut depth: usize, matching: &'q Matching) -> Result<usize> {
        for (at, next) in self.reader.plan(matching, self.row, false)?.moves.iter().enumerate().rev() {
            let text = match next {
                Move::Scan(scan) => self.scan(scan),
                Move::Hop(hop) => self.hop(hop),
                Move::Filter(_) => "Filter".into(),
                Move::Labels(place, labels) => format!("Filter | ({})", self.element(*place, labels, ":")),
                Move::Bound(..) | Move::Path(_) => continue,
            };
            depth = self.add(depth, &text, Part::Move(matching.number, at))?;
        }
        Ok(depth)
    }

    fn scan(&self, scan: &Scan) -> String {
        let index = scan.seeks.first().map(|seek| seek[0].index.map(|(label, _)| [label]));
        let labels = index.as_ref().and_then(Option::as_ref).map_or(scan.labels, |label| label);
        let element = self.element(scan.place, labels, "|");
        let (noun, label, element) = match scan.entity {
            Entity::Node => ("Node", "Label", format!("({element})")),
            Entity::Edge => ("Edge", "Type", format!("[{element}]")),
        };
        match index {
            Some(Some(_)) => format!("{noun} By Index Scan | {element}"),
            Some(None) => format!("{noun}ByIdSeek | {element}"),
            None if scan.join.is_some_and(|join| !join.value.is_constant) => {
                format!("Value Hash Join | {element}")
            }
            None if labels.is_empty() => format!("All {noun} Scan | {element}"),
            None => format!("{noun} By {label} Scan | {element}"),
        }
    }

    fn hop(&self, hop: &Hop) -> String {
        let name = match hop.method {
            Method::Expand if hop.is_into => "Expand Into",
            Method::Expand => "Conditional Traverse",
            Method::Ends { .. } | Method::Follow => "Project Endpoints",
            Method::Paths { .. } => "Conditional Variable Length Traverse",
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
        format!(
            "{name} | ({from}){}-[{edge}{length}]-{}({to})",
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
