//! Operators, by precedence climbing. The order of the levels is that of the TCK.

use super::lexer::Kind;
use super::tree::{Comparison, Expr, Form, Operator};
use super::{HEIGHT_MAX, Parser, TOO_DEEP};
use crate::Result;
use crate::value::Value;

#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Level {
    Lowest,
    Or,
    Xor,
    And,
    Comparison,
    Predicate,
    Sum,
    Product,
    Power,
}

impl Parser<'_> {
    pub(super) fn expression(&mut self) -> Result<Expr> {
        self.above(Level::Lowest)
    }

    /// An expression whose operators bind more tightly than those of `floor`.
    fn above(&mut self, floor: Level) -> Result<Expr> {
        self.depth += 1;
        if self.depth > HEIGHT_MAX {
            return Err(self.expected(TOO_DEEP));
        }
        let mut left = self.prefixed()?;
        while let Some(level) = self.level().filter(|&level| level > floor) {
            left = if level == Level::Predicate { self.predicate(left) } else { self.chain(left, level) }?;
        }
        self.depth -= 1;
        Ok(left)
    }

    fn level(&self) -> Option<Level> {
        match self.token(0).text {
            "+" | "-" => Some(Level::Sum),
            "*" | "/" | "%" => Some(Level::Product),
            "^" => Some(Level::Power),
            "=~" => Some(Level::Predicate),
            _ if self.is_name(0) => self.choice(&WORDS),
            _ => self.choice(&COMPARISONS).map(|_| Level::Comparison),
        }
    }

    fn chain(&mut self, first: Expr, level: Level) -> Result<Expr> {
        let (mut args, mut signs, mut comparisons) = (vec![first], Vec::new(), Vec::new());
        while self.level() == Some(level) {
            match self.choice(&COMPARISONS) {
                Some(comparison) => comparisons.push(comparison),
                None => signs.push(self.token(0).text.as_bytes()[0]),
            }
            self.at += 1;
            args.push(self.above(level)?);
        }
        let operator = match level {
            Level::Or => Operator::Or,
            Level::Xor => Operator::Xor,
            Level::And => Operator::And,
            Level::Comparison if args.len() == 2 => Operator::Compare(comparisons[0]),
            Level::Comparison => Operator::Chain(comparisons),
            _ => Operator::Arithmetic(signs),
        };
        self.operator(operator, args)
    }

    fn predicate(&mut self, left: Expr) -> Result<Expr> {
        if self.take("IS") {
            let is_negated = self.take("NOT");
            self.expect("NULL")?;
            let is_null = self.operator(Operator::IsNull, vec![left])?;
            return if is_negated { self.operator(Operator::Not, vec![is_null]) } else { Ok(is_null) };
        }
        let operator = match () {
            () if self.take("IN") => Operator::In,
            () if self.take("CONTAINS") => Operator::Contains,
            () if self.take("STARTS") => self.expect("WITH").map(|()| Operator::StartsWith)?,
            () if self.take("ENDS") => self.expect("WITH").map(|()| Operator::EndsWith)?,
            () => self.expect("=~").map(|()| Operator::Matches)?,
        };
        let right = self.above(Level::Predicate)?;
        self.operator(operator, vec![left, right])
    }

    fn prefixed(&mut self) -> Result<Expr> {
        let (operator, floor) = match () {
            () if self.take("NOT") => (Operator::Not, Level::And),
            () if self.take("+") => return self.above(Level::Power),
            () if !self.take("-") => return self.suffixed(),
            // The least integer has no positive twin.
            () if self.token(0).kind == Kind::Number => return self.number(true).map(Expr::literal),
            () => (Operator::Negate, Level::Power),
        };
        let operand = self.above(floor)?;
        self.operator(operator, vec![operand])
    }

    /// An atom with its properties, subscripts and labels.
    pub(super) fn suffixed(&mut self) -> Result<Expr> {
        let mut expr = self.atom()?;
        loop {
            expr = match () {
                () if self.take(".") => self.key().and_then(|key| self.node(Form::Property(key), vec![expr])),
                () if self.take("[") => self.subscript(expr),
                () if self.is(0, ":") => {
                    self.labels().and_then(|labels| self.node(Form::HasLabels(labels), vec![expr]))
                }
                () => return Ok(expr),
            }?;
        }
    }

    fn subscript(&mut self, list: Expr) -> Result<Expr> {
        let from = if self.is(0, "..") { Expr::literal(Value::Int(0)) } else { self.expression()? };
        if !self.take("..") {
            self.expect("]")?;
            return self.operator(Operator::Index, vec![list, from]);
        }
        let to = if self.is(0, "]") { Expr::literal(Value::Int(i64::MAX)) } else { self.expression()? };
        self.expect("]")?;
        self.operator(Operator::Slice, vec![list, from, to])
    }
}

const WORDS: [(&str, Level); 8] = [
    ("OR", Level::Or),
    ("XOR", Level::Xor),
    ("AND", Level::And),
    ("IS", Level::Predicate),
    ("IN", Level::Predicate),
    ("STARTS", Level::Predicate),
    ("ENDS", Level::Predicate),
    ("CONTAINS", Level::Predicate),
];

const COMPARISONS: [(&str, Comparison); 7] = [
    ("=", Comparison::Equal),
    ("<>", Comparison::Unequal),
    ("!=", Comparison::Unequal),
    ("<", Comparison::Less),
    ("<=", Comparison::AtMost),
    (">", Comparison::Greater),
    (">=", Comparison::AtLeast),
];
