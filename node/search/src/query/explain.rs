//! The text of FT.EXPLAIN.

use super::{Attributes, Bound, Node, NodeKind, Pattern, Query};
use crate::error::shown;
use crate::schema::Schema;
use crate::value::number_text;
use std::fmt::Write;

pub fn explain(query: &Query, schema: &Schema) -> String {
    let mut out = Text { out: String::new(), depth: 0, schema };
    match &query.nearest {
        None => out.node(&query.root),
        Some(nearest) => {
            out.line("VECTOR {");
            out.depth += 1;
            out.node(&query.root);
            out.depth -= 1;
            out.line(&format!(
                "}} => {{K={} nearest vectors to `${}` in vector index associated with field @{}, yields distance as `{}`}}",
                nearest.count,
                shown(&nearest.vector.name),
                shown(&nearest.field),
                shown(&nearest.distance_as)
            ));
        }
    }
    out.out
}

struct Text<'a> {
    out: String,
    depth: usize,
    schema: &'a Schema,
}

impl Text<'_> {
    fn line(&mut self, text: &str) {
        let _ = writeln!(self.out, "{:1$}{text}", "", self.depth * 2);
    }

    /// `@a|b:` before what is about some fields only.
    fn fields(&self, node: &Node) -> String {
        let Some(names) = &node.fields else { return String::new() };
        let is_text = |name: &&Vec<u8>| self.schema.text_fields(Some(std::slice::from_ref(name))) != 0;
        let known: Vec<_> = names.iter().filter(is_text).map(|name| shown(name)).collect();
        format!("@{}:", if known.is_empty() { "NULL".into() } else { known.join("|") })
    }

    fn block(&mut self, head: &str, nodes: &[&Node], attributes: &Attributes) {
        self.line(head);
        self.depth += 1;
        nodes.iter().for_each(|node| self.node(node));
        self.depth -= 1;
        self.line(&format!("}}{}", attributes_of(attributes)));
    }
    fn words<'w>(&mut self, head: &str, fields: &str, words: impl Iterator<Item = (&'w [u8], &'w str)>) {
        self.line(head);
        self.depth += 1;
        words.for_each(|(word, rest)| self.line(&format!("{fields}{}{rest}", shown(word))));
        self.depth -= 1;
        self.line("}");
    }

    fn node(&mut self, node: &Node) {
        let fields = self.fields(node);
        let attributes = &node.attributes;
        match &node.kind {
            NodeKind::Empty => self.line("<empty>"),
            NodeKind::All => self.line("<WILDCARD>"),
            NodeKind::Word { word, expansions } if expansions.is_empty() => {
                self.line(&format!("{fields}{}{}", shown(word), weight_of(attributes)));
            }
            NodeKind::Word { word, expansions } => {
                let weight = weight_of(attributes);
                let others = expansions.iter().map(|other| (other.as_slice(), "(expanded)"));
                let all = std::iter::once((word.as_slice(), weight.as_str())).chain(others);
                self.words(&format!("{fields}UNION {{"), &fields, all);
            }
            NodeKind::Pattern(pattern) => self.line(&format!("{fields}{}", pattern_text(pattern))),
            NodeKind::Phrase(words) => {
                self.words(&format!("{fields}EXACT {{"), &fields, words.iter().map(|word| (word.as_slice(), "")));
            }
            NodeKind::And(nodes) => {
                self.block(&format!("{fields}INTERSECT {{"), &nodes.iter().collect::<Vec<_>>(), attributes);
            }
            NodeKind::Or(nodes) => {
                self.block(&format!("{fields}UNION {{"), &nodes.iter().collect::<Vec<_>>(), attributes);
            }
            NodeKind::Not(node) => self.block(&format!("{fields}NOT{{"), &[node], attributes),
            NodeKind::Maybe(node) => self.block(&format!("{fields}OPTIONAL{{"), &[node], attributes),
            NodeKind::Tags { field, tags } => {
                self.line(&format!("TAG:@{} {{", shown(field)));
                self.depth += 1;
                tags.iter().for_each(|tag| self.line(&pattern_text(tag)));
                self.depth -= 1;
                self.line("}");
            }
            NodeKind::Range { field, low, high } => {
                let sign = |bound: &Bound| if bound.is_inclusive { "<=" } else { "<" };
                let number = |bound: &Bound| match bound.number.is_finite() {
                    true => format!("{:.6}", bound.number),
                    false => number_text(bound.number),
                };
                let (low_text, high_text, name) = (number(low), number(high), shown(field));
                self.line(&format!("NUMERIC {{{low_text} {} @{name} {} {high_text}}}", sign(low), sign(high)));
            }
            NodeKind::Near { field, point, radius, unit } => {
                let metres = crate::value::geo::unit(unit).expect("looked at when it was read");
                self.line(&format!(
                    "GEO {}:{{{:.6},{:.6} --> {:.6} {}}}",
                    shown(field),
                    point.longitude,
                    point.latitude,
                    radius / metres,
                    shown(unit)
                ));
            }
            NodeKind::Shape { relation, shape, .. } => {
                self.line(&format!("GEOSHAPE{{{relation:?} {}}}", shown(&shape.value)).to_uppercase());
            }
            NodeKind::Missing { field } => self.line(&format!("ISMISSING{{{}}}", shown(field))),
            NodeKind::WithinDistance { field, distance, vector } => self.line(&format!(
                "VECTOR {{Vectors that are within {} distance radius from `${}` in vector index associated with field @{}}}",
                number_text(*distance),
                shown(&vector.name),
                shown(field)
            )),
        }
    }
}

fn pattern_text(pattern: &Pattern) -> String {
    match pattern {
        Pattern::Exact(word) => shown(word).into_owned(),
        Pattern::Prefix(word) => format!("PREFIX{{{}*}}", shown(word)),
        Pattern::Suffix(word) => format!("SUFFIX{{*{}}}", shown(word)),
        Pattern::Infix(word) => format!("INFIX{{*{}*}}", shown(word)),
        Pattern::Wildcard(word) => format!("WILDCARD{{{}}}", shown(word)),
        Pattern::Fuzzy(word, _) => format!("FUZZY{{{}}}", shown(word)),
    }
}

fn weight_of(attributes: &Attributes) -> String {
    attributes.weight.map_or(String::new(), |weight| format!(" => {{$weight: {};}}", number_text(weight)))
}

fn attributes_of(attributes: &Attributes) -> String {
    let mut parts = Vec::new();
    parts.extend(attributes.weight.map(|weight| format!("$weight: {};", number_text(weight))));
    parts.extend(attributes.slop.map(|slop| format!("$slop: {slop};")));
    parts.extend(attributes.in_order.map(|in_order| format!("$inorder: {in_order};")));
    if parts.is_empty() { String::new() } else { format!(" => {{ {} }}", parts.join(" ")) }
}
