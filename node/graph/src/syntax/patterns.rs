//! Patterns: `p = (a:L {k: 1})-[:T*1..3]->(b)`.

use super::Parser;
use super::lexer::Kind;
use super::tree::{Element, Expr, Hop, Length, Pattern, Shortest};
use crate::Result;
use crate::value::{Text, Value};
use storage::value::property_graph::Direction;

pub(super) const SHORTEST: [(&str, Shortest); 2] =
    [("shortestPath", Shortest::One), ("allShortestPaths", Shortest::All)];

impl Parser<'_> {
    /// Whether the `(` here begins a pattern, and not an expression.
    pub(super) fn is_at_pattern(&self) -> bool {
        let is_node = matches!(self.token(1 + usize::from(self.is_name(1))).text, ")" | ":" | "{");
        let mut ahead = self.token(0).span + 1;
        ahead += usize::from(self.is(ahead, "<"));
        if !is_node || !self.is(ahead, "-") {
            return false;
        }
        ahead += if self.is(ahead + 1, "[") { self.token(ahead + 1).span + 2 } else { 1 };
        self.is(ahead, "-") && matches!(self.token(ahead + 1).text, "(" | ">")
    }

    pub(super) fn pattern(&mut self) -> Result<Pattern> {
        let name = self.is(1, "=").then(|| self.variable().inspect(|_| self.at += 1)).transpose()?;
        let shortest = self.choice(&SHORTEST).inspect(|_| self.at += 1);
        let is_bracketed = shortest.is_some() || self.is(1, "(");
        if is_bracketed {
            self.expect("(")?;
        }
        let (first, mut hops) = (Box::new(self.node_pattern()?), Vec::new());
        while self.is(0, "-") || (self.is(0, "<") && self.is(1, "-")) {
            hops.push(self.hop()?);
        }
        if is_bracketed {
            self.expect(")")?;
        }
        Ok(Pattern { name, shortest, first, hops })
    }

    fn node_pattern(&mut self) -> Result<Element> {
        self.expect("(")?;
        let node =
            Element { name: self.element_name()?, labels: self.labels()?, properties: self.properties()? };
        if self.take(")") { Ok(node) } else { Err(self.expected("a label, '{' or ')'")) }
    }

    fn hop(&mut self) -> Result<Hop> {
        let points_left = self.take("<");
        self.expect("-")?;
        let (mut edge, mut length) = (Element::default(), None);
        if self.take("[") {
            edge.name = self.element_name()?;
            while if edge.labels.is_empty() { self.is(0, ":") } else { self.take("|") } {
                self.take(":");
                edge.labels.push(self.name("a relationship type")?);
            }
            length = self.take("*").then(|| self.length()).transpose()?;
            edge.properties = self.properties()?;
            self.expect("]")?;
        }
        self.expect("-")?;
        let direction = match (points_left, self.take(">")) {
            (false, true) => Some(Direction::Out),
            (true, false) => Some(Direction::In),
            _ => None,
        };
        Ok(Hop { edge, direction, length, node: self.node_pattern()? })
    }

    fn length(&mut self) -> Result<Length> {
        let min = self.bound()?;
        let max = if self.take("..") { self.bound()? } else { min };
        Ok(Length { min: min.unwrap_or(1), max: max.unwrap_or(usize::MAX) })
    }

    fn bound(&mut self) -> Result<Option<usize>> {
        let start = self.scanner();
        match (self.token(0).kind == Kind::Number).then(|| self.number(false)).transpose()? {
            None => Ok(None),
            Some(Value::Int(hops)) => Ok(Some(hops as usize)),
            Some(_) => Err(start.expected("an integer")),
        }
    }

    fn element_name(&mut self) -> Result<Option<Text>> {
        self.is_name(0).then(|| self.variable()).transpose()
    }

    pub(super) fn labels(&mut self) -> Result<Vec<Text>> {
        let mut labels = Vec::new();
        while self.take(":") {
            labels.push(self.name("a label")?);
        }
        Ok(labels)
    }

    fn properties(&mut self) -> Result<Option<Expr>> {
        (self.is(0, "{") || self.token(0).kind == Kind::Parameter).then(|| self.atom()).transpose()
    }
}
