//! Clauses, and queries as rows of them.

use super::Parser;
use super::tree::{Call, Change, Clause, Expr, Form, Imports, Projection, Union, Update};
use crate::Result;
use crate::csv_file::Dialect;
use crate::error::refuse;
use crate::value::{Text, Value};

impl Parser<'_> {
    pub(super) fn union(&mut self) -> Result<Union> {
        let mut union = Union { branches: vec![self.clauses()?], is_distinct: false };
        while self.take("UNION") {
            let is_distinct = !self.take("ALL");
            if union.branches.len() > 1 && is_distinct != union.is_distinct {
                refuse!("Invalid combination of UNION and UNION ALL.");
            }
            union.is_distinct = is_distinct;
            union.branches.push(self.clauses()?);
        }
        Ok(union)
    }

    fn clauses(&mut self) -> Result<Vec<Clause>> {
        let mut clauses = vec![self.clause()?];
        while self.is_name(0) && !self.is(0, "UNION") {
            if matches!(clauses.last(), Some(Clause::Return(_))) {
                return Err(self.expected("AS, ',', ORDER BY, SKIP, LIMIT, UNION or the end of the query"));
            }
            clauses.push(self.clause()?);
        }
        Ok(clauses)
    }

    fn clause(&mut self) -> Result<Clause> {
        let readers: [(&str, fn(&mut Self) -> Result<Clause>); 14] = [
            ("MATCH", |p| p.matching(false)),
            ("OPTIONAL", |p| p.expect("MATCH").and_then(|()| p.matching(true))),
            ("RETURN", |p| p.projection(false).map(Clause::Return)),
            ("WITH", |p| p.projection(true).map(Clause::With)),
            ("UNWIND", |p| Ok(Clause::Unwind(p.expression()?, p.expect("AS").and_then(|()| p.variable())?))),
            ("CALL", |p| if p.is_name(0) { p.procedure() } else { p.subquery() }),
            ("CREATE", |p| p.several(Self::pattern).map(Clause::Create)),
            ("MERGE", Self::merge),
            ("SET", |p| p.several(|p| p.update(true)).map(Clause::Update)),
            ("REMOVE", |p| p.several(|p| p.update(false)).map(Clause::Update)),
            ("DELETE", Self::delete),
            ("DETACH", |p| p.expect("DELETE").and_then(|()| p.delete())),
            ("FOREACH", Self::foreach),
            ("LOAD", Self::load_csv),
        ];
        let Some(read) = self.choice(&readers) else {
            return Err(self.expected(&format!("a clause ({})", readers.map(|(word, _)| word).join(", "))));
        };
        self.at += 1;
        read(self)
    }

    pub(super) fn matching(&mut self, is_optional: bool) -> Result<Clause> {
        Ok(Clause::Match {
            is_optional,
            patterns: self.several(Self::pattern)?,
            condition: self.after("WHERE")?,
        })
    }

    fn projection(&mut self, is_with: bool) -> Result<Box<Projection>> {
        let mut projection = Box::<Projection>::default();
        (projection.is_distinct, projection.has_star) = (self.take("DISTINCT"), self.take("*"));
        if !projection.has_star || self.take(",") {
            projection.items = self.several(if is_with { |p| p.item(true) } else { |p| p.item(false) })?;
        }
        if self.take("ORDER") {
            self.expect("BY")?;
            projection.order = self
                .several(|p| Ok((p.expression()?, p.choice(&ORDERS).inspect(|_| p.at += 1) == Some(true))))?;
        }
        (projection.skip, projection.limit) = (self.after("SKIP")?, self.after("LIMIT")?);
        if is_with {
            projection.condition = self.after("WHERE")?;
        }
        Ok(projection)
    }

    /// Without an alias a column is named by its text.
    fn item(&mut self, needs_name: bool) -> Result<(Text, Expr)> {
        let start = self.token(0).start;
        let expr = self.expression()?;
        let last = self.tokens[self.at - 1];
        let name = match &expr.form {
            _ if self.take("AS") => self.variable()?,
            Form::Variable(name) => name.clone(),
            _ if needs_name => refuse!("WITH clause projections must be aliased"),
            _ => {
                let text = &self.text[start..last.start + last.text.len()];
                self.names.add(text.len())?;
                text.into()
            }
        };
        Ok((name, expr))
    }

    fn procedure(&mut self) -> Result<Clause> {
        let name = self.dotted_name("a procedure")?;
        let arguments = if self.take("(") { self.until(")", Self::expression)? } else { Vec::new() };
        let yields =
            (self.take("YIELD") && !self.take("*")).then(|| self.several(Self::yielded)).transpose()?;
        Ok(Clause::Call(Box::new(Call { name, arguments, yields, condition: self.after("WHERE")? })))
    }

    fn yielded(&mut self) -> Result<(Text, Text)> {
        let column = self.name("a column of the procedure")?;
        Ok((column.clone(), if self.take("AS") { self.variable()? } else { column }))
    }

    fn subquery(&mut self) -> Result<Clause> {
        let imports = match self.take("(") {
            true if self.take("*") => self.expect(")").map(|()| Imports::All)?,
            true => Imports::Named(self.until(")", Self::variable)?),
            false => Imports::ByWith,
        };
        self.expect("{")?;
        let query = self.union()?;
        self.expect("}").map(|()| Clause::Subquery(imports, query))
    }

    fn merge(&mut self) -> Result<Clause> {
        let (pattern, mut on_create, mut on_match) = (self.pattern()?, Vec::new(), Vec::new());
        while self.take("ON") {
            let updates = match () {
                () if self.take("CREATE") => &mut on_create,
                () if self.take("MATCH") => &mut on_match,
                () => return Err(self.expected("CREATE or MATCH")),
            };
            self.expect("SET")?;
            updates.extend(self.several(|p| p.update(true))?);
        }
        Ok(Clause::Merge { pattern, on_create, on_match })
    }

    /// An item of SET or REMOVE.
    fn update(&mut self, is_set: bool) -> Result<Update> {
        let start = self.scanner();
        let mut left = self.suffixed()?;
        let (target, change) = match (&left.form, left.args.pop()) {
            (Form::Property(key), Some(target)) => (target, Change::Property(key.clone())),
            (Form::HasLabels(labels), Some(target)) => {
                (target, Change::Labels { labels: labels.clone(), is_set })
            }
            (Form::Variable(_), _) if is_set => (left, Change::Properties { drops_others: !self.take("+=") }),
            _ => return Err(start.expected("a property such as n.name, or a label such as n:Person")),
        };
        let value = match change {
            Change::Properties { drops_others: false } => self.expression()?,
            Change::Properties { .. } | Change::Property(_) if is_set => {
                self.expect("=")?;
                self.expression()?
            }
            _ => Expr::literal(Value::Null),
        };
        Ok(Update { target, change, value })
    }

    fn load_csv(&mut self) -> Result<Clause> {
        self.expect("CSV")?;
        let has_headers = self.take("WITH");
        if has_headers {
            self.expect("HEADERS")?;
        }
        self.expect("FROM")?;
        let uri = self.expression()?;
        self.expect("AS")?;
        let row = self.variable()?;
        let separator = self.after("FIELDTERMINATOR")?.as_ref().map(separator).transpose()?;
        Ok(Clause::LoadCsv { uri, dialect: Dialect { has_headers, separator }, row })
    }

    fn delete(&mut self) -> Result<Clause> {
        self.several(Self::expression).map(Clause::Delete)
    }

    fn foreach(&mut self) -> Result<Clause> {
        self.expect("(")?;
        let (item, list) = self.item_in_list()?;
        self.expect("|")?;
        let clauses = self.clauses()?;
        self.expect(")").map(|()| Clause::Foreach(item, list, clauses))
    }
}

fn separator(written: &Expr) -> Result<u8> {
    if let Form::Literal(literal) = &written.form
        && let Value::Text(text) = &literal.0
        && let [byte] = *text.as_bytes()
        && !b"\"\r\n\0".contains(&byte)
    {
        return Ok(byte);
    }
    refuse!("CSV field terminator can only be one character wide: of ASCII, and no quote or line break")
}

const ORDERS: [(&str, bool); 4] =
    [("DESC", true), ("DESCENDING", true), ("ASC", false), ("ASCENDING", false)];
