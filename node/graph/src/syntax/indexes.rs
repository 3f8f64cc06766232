//! CREATE INDEX and DROP INDEX.

use super::Parser;
use super::tree::Statement;
use crate::Result;
use crate::draft::{IndexKind, IndexStatement};
use crate::error::refuse;
use crate::value::Text;
use storage::value::property_graph::Entity;

impl Parser<'_> {
    /// `None`: the text is a query.
    pub(super) fn index_statement(&mut self) -> Result<Option<Statement>> {
        let is_create = self.is(0, "CREATE") && self.is_name(1) && self.is_name(2);
        if !is_create && !self.is(0, "DROP") {
            return Ok(None);
        }
        self.at += 1;
        if self.is(0, "CONSTRAINT") {
            refuse!("Invalid constraint command use the GRAPH.CONSTRAINT command instead");
        }
        let kinds =
            [("RANGE", IndexKind::Range), ("FULLTEXT", IndexKind::Text), ("VECTOR", IndexKind::Vector)];
        let kind = self.choice(&kinds).inspect(|_| self.at += 1).unwrap_or(IndexKind::Range);
        self.expect("INDEX")?;
        let is_optional = self.if_exists(is_create)?;
        let is_old_form = self.take("ON");
        let (entity, label, keys) =
            if is_old_form { self.label_with_keys() } else { self.pattern_with_keys() }?;
        let is_optional = is_optional || self.if_exists(is_create)?;
        let index = IndexStatement { kind, entity, label, keys, is_optional };
        Ok(Some(match is_create {
            true => Statement::CreateIndex(index, self.after("OPTIONS")?),
            false => Statement::DropIndex { index, is_old_form },
        }))
    }

    fn if_exists(&mut self, is_negated: bool) -> Result<bool> {
        if !self.take("IF") {
            return Ok(false);
        }
        if is_negated {
            self.expect("NOT")?;
        }
        self.expect("EXISTS").map(|()| true)
    }

    /// The old form: `:L(a, b)`.
    fn label_with_keys(&mut self) -> Result<(Entity, Text, Vec<Text>)> {
        self.expect(":")?;
        let label = self.name("a label")?;
        self.expect("(")?;
        let keys = self.several(Self::key)?;
        self.expect(")").map(|()| (Entity::Node, label, keys))
    }

    /// `FOR (n:L) ON (n.a, n.b)`
    fn pattern_with_keys(&mut self) -> Result<(Entity, Text, Vec<Text>)> {
        self.expect("FOR")?;
        let start = self.scanner();
        let pattern = self.pattern()?;
        let (entity, element) =
            pattern.hops.first().map_or((Entity::Node, &*pattern.first), |hop| (Entity::Edge, &hop.edge));
        let ([label], 0..=1, None) = (&element.labels[..], pattern.hops.len(), &element.properties) else {
            return Err(start.expected("(n:Label) or ()-[e:TYPE]-()"));
        };
        self.expect("ON")?;
        let is_bracketed = self.take("(");
        let properties = self.several(|p| Ok((p.variable()?, p.expect(".").and_then(|()| p.key())?)))?;
        if is_bracketed {
            self.expect(")")?;
        }
        if let Some((name, _)) = properties.iter().find(|(name, _)| Some(name) != element.name.as_ref()) {
            refuse!("'{name}' not defined");
        }
        Ok((entity, label.clone(), properties.into_iter().map(|(_, key)| key).collect()))
    }
}
