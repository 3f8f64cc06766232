//! How the parts of a query are joined: side by side, by `|`, and under `-`, `~` or a field.

use super::{Parser, Part};
use crate::error::{Error, Result};
use crate::query::{Node, NodeKind};

const DEPTH_MAX: usize = 64;

/// What waits for its operand.
#[derive(Clone, Copy, PartialEq)]
enum Operator {
    /// The query itself, or parentheses.
    Whole,
    Or,
    And,
    Not,
    Maybe,
    Field,
}

impl Parser<'_> {
    /// Up to a closing parenthesis or the end.
    pub(super) fn whole(&mut self) -> Part {
        self.operand(Operator::Whole)
    }

    fn operand(&mut self, of: Operator) -> Part {
        let mut left = self.item()?;
        loop {
            self.skip();
            if !self.goes_on(of) {
                return Ok(left);
            }
            let is_or = self.take(b"|");
            let right = self.operand(if is_or { Operator::Or } else { Operator::And })?;
            left = self.join(left, right, if is_or { NodeKind::Or } else { NodeKind::And })?;
        }
    }

    /// Whether what comes next still belongs to the operand. In dialect 1 `|` binds most strongly, and `-` and `~` least.
    fn goes_on(&self, of: Operator) -> bool {
        let rest = &self.text[self.at..];
        match (of, rest) {
            (_, [] | [b')', ..] | [b'=', b'>', ..]) => false,
            (Operator::Whole, _) => true,
            (_, [next, ..]) if self.has_later() => of == Operator::Or && *next != b'|',
            (Operator::Or, _) => false,
            (_, [b'|', ..]) => true,
            (Operator::And | Operator::Field, _) | (_, [b'~', ..]) => false,
            (Operator::Maybe, _) => true,
            (Operator::Not, [next, ..]) => !b"\"-".contains(next) || self.negative_number().is_some(),
        }
    }

    /// Adds a part to those before, which stay one node as long as nothing is said of them as a whole.
    fn join(&mut self, left: Option<Node>, right: Option<Node>, make: fn(Vec<Node>) -> NodeKind) -> Part {
        let (mut left, right) = match (left, right) {
            (Some(left), Some(right)) => (left, right),
            (left, right) => return Ok(left.or(right)),
        };
        let is_same = std::mem::discriminant(&left.kind) == std::mem::discriminant(&make(Vec::new()));
        if is_same
            && left.is_plain()
            && let NodeKind::And(nodes) | NodeKind::Or(nodes) = &mut left.kind
        {
            nodes.push(right);
            return Ok(Some(left));
        }
        self.node(make(vec![left, right])).map(Some)
    }

    fn item(&mut self) -> Part {
        if self.depth == DEPTH_MAX {
            return Err(Error::text("Query is nested too deeply"));
        }
        self.skip();
        self.depth += 1;
        let mut part = self.bare_item()?;
        self.depth -= 1;
        while self.arrow(b'{') {
            let before = part.as_ref().map(|node| node.attributes.clone());
            let attributes = self.attributes(before.unwrap_or_default())?;
            if let Some(node) = &mut part {
                node.attributes = attributes;
            }
        }
        Ok(part)
    }

    fn bare_item(&mut self) -> Part {
        match self.peek() {
            Some(b'(') => {
                self.at += 1;
                if self.has_empty_groups && self.next_is(b")") {
                    return self.node(NodeKind::Empty).map(Some);
                }
                let inner = self.whole()?;
                if self.take(b")") { Ok(inner) } else { Err(self.wrong()) }
            }
            Some(b'-') if self.negative_number().is_none() => self.signed(Operator::Not, NodeKind::Not),
            Some(b'~') => self.signed(Operator::Maybe, NodeKind::Maybe),
            Some(b'@') => self.field(),
            _ if self.has_later() && self.take(b"ismissing(") => self.missing().map(Some),
            _ if self.has_later() || !self.is_at_plain_word() => self.words(),
            _ => self.run_of_words(),
        }
    }

    fn signed(&mut self, operator: Operator, make: fn(Box<Node>) -> NodeKind) -> Part {
        self.at += 1;
        self.operand(operator)?.map(|node| self.node(make(Box::new(node)))).transpose()
    }

    /// In dialect 1 plain words in a row are one operand. A stop word ends the row.
    fn run_of_words(&mut self) -> Part {
        let mut run = None;
        while self.is_at_plain_word() {
            let word = self.words()?;
            run = self.join(run, word, NodeKind::And)?;
            self.skip();
        }
        Ok(run)
    }

    /// `@name` or `@a|b`, and what is said of it.
    fn field(&mut self) -> Part {
        self.at += 1;
        let mut names = vec![self.word()?];
        while self.take(b"|") {
            names.push(self.word()?);
        }
        if let [name] = &names[..]
            && self.has_later()
            && let Some(node) = self.comparison(name)?
        {
            return Ok(Some(node));
        }
        if !self.next_is(b":") {
            return Err(self.wrong());
        }
        if names.len() == 1 && self.next_is(b"{") {
            let tags = self.tags()?;
            return self.node(NodeKind::Tags { field: names.remove(0), tags }).map(Some);
        }
        if names.len() == 1 && self.next_is(b"[") {
            return self.brackets(names.remove(0)).map(Some);
        }
        let Some(mut node) = self.operand(Operator::Field)? else { return Ok(None) };
        if self.has_later() && !node.is_text() {
            return Err(self.wrong());
        }
        self.copy(node.bytes_with_fields(&names))?;
        node.set_fields(&names);
        Ok(Some(node))
    }

    /// What stands behind `ismissing(`.
    fn missing(&mut self) -> Result<Node> {
        if !self.next_is(b"@") {
            return Err(self.wrong());
        }
        let field = self.word()?;
        if self.next_is(b")") { self.node(NodeKind::Missing { field }) } else { Err(self.wrong()) }
    }
}
