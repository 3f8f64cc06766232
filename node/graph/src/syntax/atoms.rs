//! The operands of expressions: literals, calls, comprehensions, CASE and subqueries.

use super::Parser;
use super::lexer::Kind;
use super::patterns::SHORTEST;
use super::tree::{Expr, Form, Gather, Loop, Operator, Union};
use crate::Result;
use crate::functions::{self, aggregate};
use crate::value::{Text, Value};

impl Parser<'_> {
    pub(super) fn atom(&mut self) -> Result<Expr> {
        let mut scanner = self.scanner();
        match (self.token(0).kind, self.token(0).text) {
            (Kind::Number, _) => self.number(false).map(Expr::literal),
            (Kind::String, _) => {
                self.at += 1;
                Ok(Expr::literal(Value::Text(scanner.string()?)))
            }
            (Kind::Parameter, _) => {
                self.at += 1;
                scanner.take(b'$');
                Ok(Expr::leaf(Form::Parameter(scanner.name()?.unwrap_or_default())))
            }
            (Kind::Name, _) => self.named(),
            (_, "(") if self.is_at_pattern() => self.pattern_expression(),
            (_, "(") => {
                self.at += 1;
                self.expression().and_then(|inner| self.expect(")").map(|()| inner))
            }
            (_, "[") => self.bracketed(),
            (_, "{") => {
                self.at += 1;
                let (keys, values) = self.until("}", Self::entry)?.into_iter().unzip();
                self.operator(Operator::Map(keys), values)
            }
            _ => Err(self.expected("an expression")),
        }
    }

    pub(super) fn number(&mut self, is_negative: bool) -> Result<Value> {
        self.scanner().number(is_negative).inspect(|_| self.at += 1)
    }

    fn entry(&mut self) -> Result<(Text, Expr)> {
        let key = self.key()?;
        self.expect(":")?;
        Ok((key, self.expression()?))
    }

    fn named(&mut self) -> Result<Expr> {
        if let Some(fact) = self.choice(&[("true", Some(true)), ("false", Some(false)), ("null", None)]) {
            self.at += 1;
            return Ok(Expr::literal(fact.map_or(Value::Null, Value::Bool)));
        }
        if self.is(0, "CASE") && !self.is_at_variable() {
            self.at += 1;
            return self.case();
        }
        if self.is(1, "{") {
            return match self.choice(&GATHERS).filter(|_| !self.is(2, ".")) {
                Some(gather) => self.nested(&|p| Ok((Form::Subquery(gather, p.braced_query()?), Vec::new()))),
                None => self.map_projection(),
            };
        }
        let mut behind = 1;
        while self.is(behind, ".") && self.is_name(behind + 1) {
            behind += 2;
        }
        if self.is(behind, "(") { self.call() } else { Ok(Expr::leaf(Form::Variable(self.variable()?))) }
    }

    /// A variable may be called `case`. What follows it then begins no expression.
    fn is_at_variable(&self) -> bool {
        matches!(self.token(1).text, "" | "." | "," | ")" | "]" | "}" | ":" | ";" | "=" | "<>")
            || ["AS", "IS", "IN", "WHERE", "WITH", "MATCH", "RETURN", "LIMIT"]
                .iter()
                .any(|word| self.is(1, word))
            || self.is(2, "BY")
    }

    fn call(&mut self) -> Result<Expr> {
        if self.choice(&SHORTEST).is_some() {
            return self.pattern_expression();
        }
        if let Some(kind) = self.choice(&QUANTIFIERS).filter(|_| self.is(3, "IN")) {
            self.at += 2;
            return self.looped(kind, ")");
        }
        let name = self.dotted_name("a function")?;
        self.expect("(")?;
        if name.eq_ignore_ascii_case("reduce") {
            return self.reduce();
        }
        if name.eq_ignore_ascii_case("count") && self.take("*") {
            return self.expect(")").map(|()| Expr::leaf(Form::CountAll));
        }
        let is_distinct = self.take("DISTINCT");
        let args = self.until(")", Self::expression)?;
        // `COUNT(a)` in ORDER BY is the same expression as `count(a)`.
        let known =
            aggregate::find(&name).map(|known| known.name).or_else(|| Some(functions::find(&name)?.name));
        let name = known.map_or(name, Text::new_static);
        self.node(Form::Function { name, is_distinct }, args)
    }

    /// `x IN list`
    pub(super) fn item_in_list(&mut self) -> Result<(Text, Expr)> {
        let item = self.variable()?;
        self.expect("IN")?;
        Ok((item, self.expression()?))
    }

    fn condition_or_true(&mut self) -> Result<Expr> {
        Ok(self.after("WHERE")?.unwrap_or(Expr::literal(Value::Bool(true))))
    }

    fn looped(&mut self, kind: Loop, end: &str) -> Result<Expr> {
        let (item, list) = self.item_in_list()?;
        if kind != Loop::Comprehension && !self.is(0, "WHERE") {
            return Err(self.expected("WHERE"));
        }
        let mut args = vec![list, self.condition_or_true()?];
        if kind == Loop::Comprehension {
            args.extend(self.after("|")?);
        }
        self.expect(end)?;
        self.node(Form::Loop(kind, item), args)
    }

    fn reduce(&mut self) -> Result<Expr> {
        let total = self.variable()?;
        self.expect("=")?;
        let first = self.expression()?;
        self.expect(",")?;
        let (item, list) = self.item_in_list()?;
        self.expect("|")?;
        let next = self.expression()?;
        self.expect(")")?;
        self.node(Form::Reduce { total, item }, vec![list, first, next])
    }

    fn bracketed(&mut self) -> Result<Expr> {
        let bracket = *self.token(0);
        self.at += 1;
        let is_literal = ["true", "false", "null"].iter().any(|word| self.is(0, word));
        if self.is_name(0) && !is_literal && self.is(1, "IN") && !bracket.has_comma {
            return self.looped(Loop::Comprehension, "]");
        }
        if !bracket.has_bar {
            let items = self.until("]", Self::expression)?;
            return self.operator(Operator::List, items);
        }
        self.nested(&|p| {
            let (pattern, condition) = (p.pattern()?, p.condition_or_true()?);
            p.expect("|")?;
            let result = p.expression()?;
            p.expect("]")?;
            Ok((Form::PatternComprehension(Box::new(pattern)), vec![condition, result]))
        })
    }

    fn pattern_expression(&mut self) -> Result<Expr> {
        self.nested(&|p| Ok((Form::Pattern(Box::new(p.pattern()?)), Vec::new())))
    }

    /// From the keyword before the brace. The word MATCH may be left out.
    fn braced_query(&mut self) -> Result<Union> {
        self.at += 2;
        let query = match self.is(0, "(") || self.is(1, "=") {
            true => Union { branches: vec![vec![self.matching(false)?]], is_distinct: false },
            false => self.union()?,
        };
        self.expect("}").map(|()| query)
    }

    fn case(&mut self) -> Result<Expr> {
        let has_subject = !self.is(0, "WHEN");
        let mut args = if has_subject { vec![self.expression()?] } else { Vec::new() };
        while args.len() < 2 || self.is(0, "WHEN") {
            for keyword in ["WHEN", "THEN"] {
                self.expect(keyword)?;
                args.push(self.expression()?);
            }
        }
        args.push(self.after("ELSE")?.unwrap_or(Expr::literal(Value::Null)));
        self.expect("END")?;
        self.operator(Operator::Case { has_subject }, args)
    }

    fn map_projection(&mut self) -> Result<Expr> {
        let variable = |name: &Text| Expr::leaf(Form::Variable(name.clone()));
        let subject = self.variable()?;
        let (mut has_star, mut keys, mut args) = (false, Vec::new(), vec![variable(&subject)]);
        self.expect("{")?;
        while !self.take("}") {
            if (has_star || !keys.is_empty()) && !self.take(",") {
                return Err(self.expected("',' or '}'"));
            }
            let (key, value) = if self.is(1, ":") {
                self.entry()?
            } else if !self.take(".") {
                self.variable().map(|name| (name.clone(), variable(&name)))?
            } else if self.take("*") {
                has_star = true;
                continue;
            } else {
                let key = self.key()?;
                (key.clone(), self.node(Form::Property(key), vec![variable(&subject)])?)
            };
            keys.push(key);
            args.push(value);
        }
        self.operator(Operator::Project { has_star, keys }, args)
    }
}

const GATHERS: [(&str, Gather); 3] =
    [("EXISTS", Gather::Exists), ("COUNT", Gather::Count), ("COLLECT", Gather::List)];
const QUANTIFIERS: [(&str, Loop); 4] =
    [("all", Loop::All), ("any", Loop::Any), ("none", Loop::None), ("single", Loop::Single)];
