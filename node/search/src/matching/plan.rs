//! From a query to matchers: which words and tags its patterns mean, and their lists.

use crate::error::{Error, Result, shown};
use crate::index::Generation;
use crate::index::postings::{FieldSet, Reader};
use crate::index::table::Table;
use crate::matching::figures::Among;
use crate::matching::matcher::{Matcher, MatcherKind, Rarity};
use crate::matching::nearest::Measure;
use crate::matching::options::Options;
use crate::matching::patterns::expand;
use crate::matching::query_work::QueryWork;
use crate::query::{Node, NodeKind, Pattern, Query};
use crate::reply_style::Warnings;
use crate::schema::{Field, Kind, Schema};
use crate::value::shape::Shape;
use crate::watch::Stage;
use proto::Mono;
use std::collections::BTreeSet;

pub struct Plan {
    pub matcher: Matcher,
    /// Names of distances that it yields.
    pub distances: Vec<Vec<u8>>,
}

impl Plan {
    /// A distance needs a name of its own.
    pub(crate) fn check_distances(&self, schema: &Schema) -> Result<()> {
        match self.distances.iter().find(|name| !name.is_empty() && schema.field(name).is_some()) {
            Some(name) => Err(Error::new(format!("Property `{}` already exists in schema", shown(name)))),
            None => Ok(()),
        }
    }
}

const NOT_INDEXED_EMPTY: Error =
    Error::text("Use `INDEXEMPTY` in field creation in order to index and query for empty strings");

pub(crate) struct Planner<'a, 'w> {
    generation: &'a Generation,
    table: &'a Table,
    options: &'a Options,
    work: &'a QueryWork<'w>,
    distances: Vec<Vec<u8>>,
    bytes: usize,
}

impl<'a> Planner<'a, '_> {
    pub fn plan(
        generation: &Generation,
        table: &Table,
        query: &Query,
        options: &Options,
        work: &QueryWork<'_>,
    ) -> Result<Plan> {
        let mut planner = Planner { generation, table, options, work, distances: Vec::new(), bytes: 0 };
        let mut matcher = planner.node(&query.root)?;
        if let MatcherKind::And { slop, in_order, .. } = &mut matcher.kind {
            *slop = slop.or(options.slop);
            *in_order |= options.in_order;
        }
        Ok(Plan { matcher, distances: planner.distances })
    }

    fn matcher(&self, kind: MatcherKind, weight: f64) -> Matcher {
        let of_all = self.work.round().and_then(|round| round.documents()).unwrap_or(0);
        let mut matcher = Matcher::new(kind, weight, of_all.max(self.table.given as usize));
        matcher.size = matcher.size.min(self.table.given as usize);
        matcher
    }

    fn node(&mut self, node: &Node) -> Result<Matcher> {
        match self.work.now() {
            None => self.plain_node(node),
            Some(begun) => self.profiled_node(node, begun),
        }
    }

    /// Vectors in a range are found here already. That counts as matching.
    #[cold]
    fn profiled_node(&mut self, node: &Node, begun: Mono) -> Result<Matcher> {
        let is_matching = matches!(node.kind, NodeKind::WithinDistance { .. });
        self.work.enter(if is_matching { Stage::Index } else { Stage::Planning });
        let mut matcher = self.plain_node(node)?;
        self.work.enter(Stage::Planning);
        if is_matching {
            matcher.note(begun, self.work);
        }
        matcher.trace.get_or_insert_default().origin = origin(node);
        Ok(matcher)
    }

    fn plain_node(&mut self, node: &Node) -> Result<Matcher> {
        let (weight, attributes) = (node.weight(), &node.attributes);
        let fields = self.generation.schema.text_fields(node.fields.as_deref());
        let kind = match &node.kind {
            NodeKind::Empty => MatcherKind::Empty,
            NodeKind::All => MatcherKind::All,
            NodeKind::Word { .. } | NodeKind::Pattern(_) | NodeKind::Phrase(_) if fields == 0 => {
                MatcherKind::Empty
            }
            NodeKind::Word { word, .. } if word.is_empty() && !self.has_empty_words(node) => {
                return Err(NOT_INDEXED_EMPTY);
            }
            NodeKind::Word { word, expansions } => {
                let mut forms = self.words(std::iter::once(word).chain(expansions), fields)?;
                forms[0].weight = weight;
                forms.retain(|form| !form.is_void());
                return Ok(if forms.len() == 1 { forms.remove(0) } else { self.matcher(any(forms), 1.0) });
            }
            NodeKind::Pattern(pattern) => {
                let words = self.expand(None, pattern)?;
                any(self.words(&words, fields)?)
            }
            NodeKind::Phrase(words) if words.len() == 1 => {
                return Ok(Matcher { weight, ..self.words(words, fields)?.remove(0) });
            }
            NodeKind::Phrase(words) => MatcherKind::and(
                self.words(words, fields)?,
                attributes.slop.or(Some(0)),
                attributes.in_order.unwrap_or(true),
            ),
            NodeKind::And(nodes) => {
                let in_order = attributes.in_order.unwrap_or(false);
                let counts_positions =
                    attributes.slop.or(self.options.slop).is_some() || in_order || self.options.in_order;
                let parts = if counts_positions { self.ungrouped(nodes)? } else { self.nodes(nodes)? };
                MatcherKind::and(parts, attributes.slop, in_order)
            }
            NodeKind::Or(nodes) => {
                let mut parts = self.nodes(nodes)?;
                parts.retain(|part| !part.is_void());
                if parts.len() == 1 && weight == 1.0 {
                    return Ok(parts.remove(0));
                }
                any(parts)
            }
            NodeKind::Not(of) => MatcherKind::Not(Box::new(self.node(of)?)),
            NodeKind::Maybe(of) => MatcherKind::Maybe(Box::new(self.node(of)?)),
            NodeKind::Missing { field } => return self.missing(field).map(|kind| self.matcher(kind, 0.0)),
            NodeKind::Tags { field, .. }
            | NodeKind::Range { field, .. }
            | NodeKind::Near { field, .. }
            | NodeKind::Shape { field, .. }
            | NodeKind::WithinDistance { field, .. } => match self.generation.schema.field(field) {
                Some(field) if field.is_indexed => self.in_field(node, field)?,
                _ => MatcherKind::Empty,
            },
        };
        Ok(self.matcher(kind, weight))
    }
    fn nodes(&mut self, nodes: &[Node]) -> Result<Vec<Matcher>> {
        nodes.iter().map(|node| self.node(node)).collect()
    }

    /// The parts of an intersection without mere parentheses, so that SLOP and INORDER count each word of `a (b c)`.
    fn ungrouped(&mut self, nodes: &[Node]) -> Result<Vec<Matcher>> {
        let mut parts = Vec::new();
        for node in nodes {
            match &node.kind {
                NodeKind::And(inner) if node.attributes == Default::default() => {
                    parts.extend(self.ungrouped(inner)?)
                }
                _ => parts.push(self.node(node)?),
            }
        }
        Ok(parts)
    }

    /// Nothing matches in a field of another kind.
    fn in_field(&mut self, node: &Node, of: &'a Field) -> Result<MatcherKind> {
        let field = of.place;
        Ok(match (&node.kind, &of.kind) {
            (NodeKind::Tags { tags, .. }, Kind::Tag { .. }) => self.tags(of, tags)?,
            (&NodeKind::Range { low, high, .. }, Kind::Numeric) => MatcherKind::Range { field, low, high },
            (&NodeKind::Near { point, radius, .. }, Kind::Geo) => MatcherKind::Near { field, point, radius },
            (NodeKind::Shape { relation, shape, .. }, Kind::Shape { is_flat }) => {
                const WRONG: Error =
                    Error::text("Error querying geoshape index: expected a POINT or a POLYGON");
                let shape = Shape::parse(&shape.value, *is_flat).ok_or(WRONG)?;
                self.take(shape.bytes())?;
                MatcherKind::Shape { field, relation: *relation, shape }
            }
            (NodeKind::WithinDistance { distance, vector, .. }, Kind::Vector(_)) => {
                let measure = Measure::new(self.generation, self.table, &of.name, vector)?;
                let found = measure.expect("it is of vectors").within(*distance, self.work)?;
                self.take(found.len() * size_of::<(u32, f32)>())?;
                self.distances.push(node.attributes.distance_as.clone().unwrap_or_default());
                MatcherKind::Distances(found, self.distances.len() - 1)
            }
            _ => MatcherKind::Empty,
        })
    }

    /// See [`expand`]. A pattern below MINPREFIX would mean too many words, and means none.
    fn expand(&self, tags: Option<usize>, pattern: &Pattern) -> Result<Vec<Vec<u8>>> {
        match pattern {
            Pattern::Prefix(text) | Pattern::Suffix(text) | Pattern::Infix(text)
                if text.len() < self.options.settings.prefix_min =>
            {
                Ok(Vec::new())
            }
            _ => {
                let most = self.options.expansions_max;
                let mut words = expand(self.generation, tags, pattern, most.saturating_add(1), self.work)?;
                if words.len() > most {
                    words.truncate(most);
                    self.work.warnings().set(Warnings { has_cut_pattern: true });
                }
                Ok(words)
            }
        }
    }

    /// Counts a matcher with so much memory of its own.
    fn take(&mut self, bytes: usize) -> Result<()> {
        self.bytes += size_of::<Matcher>() + bytes;
        self.work.spend(300)?;
        self.work.check_memory(self.bytes)
    }

    /// Whether a node may ask for empty text: it names no field, or one with INDEXEMPTY.
    fn has_empty_words(&self, node: &Node) -> bool {
        let has_it =
            |name: &Vec<u8>| self.generation.schema.field(name).is_some_and(|field| field.indexes_empty);
        node.fields.as_ref().is_none_or(|names| names.iter().any(has_it))
    }

    /// `fields`: as of [`Reader::new`].
    fn list(&mut self, fields: Option<FieldSet>, among: Among, word: &[u8]) -> Result<Matcher> {
        let of_all = self.work.round().and_then(|round| round.look_up(among, word));
        let found = among
            .list(&self.generation.shelf(), word)
            .and_then(|list| Some((Reader::new(list, fields)?, list.word().into())));
        let Some((reader, text)) = found else {
            let estimate = of_all.map_or(0, |(_, with_word)| with_word);
            return Ok(Matcher { estimate, ..self.matcher(MatcherKind::Empty, 1.0) });
        };
        self.take(reader.bytes())?;
        let (documents, with_word) = of_all.unwrap_or((self.table.living, reader.len()));
        let rarity = match reader.is_tag() && self.options.scores_as_redis_8 {
            true => Rarity { tf_idf: 0.0, bm25: 0.0, with_word },
            // The word may have been written since the last round.
            false => Rarity::of(documents, with_word.max(1)),
        };
        Ok(self.matcher(MatcherKind::Word { reader, text, rarity }, 1.0))
    }
    fn words<'t>(
        &mut self,
        words: impl IntoIterator<Item = &'t Vec<u8>>,
        fields: FieldSet,
    ) -> Result<Vec<Matcher>> {
        words.into_iter().map(|word| self.list(Some(fields), Among::Words, word)).collect()
    }

    fn tags(&mut self, field: &Field, tags: &[Pattern]) -> Result<MatcherKind> {
        let mut found = BTreeSet::new();
        for tag in tags {
            match cased(tag, field) {
                Pattern::Exact(tag) if tag.is_empty() && !field.indexes_empty => {
                    return Err(NOT_INDEXED_EMPTY);
                }
                Pattern::Exact(tag) => drop(found.insert(tag)),
                pattern => found.extend(self.expand(Some(field.place), &pattern)?),
            }
        }
        let all = found.iter().map(|tag| self.list(None, Among::Tags(field.place), tag));
        let mut all: Vec<Matcher> = all.collect::<Result<_>>()?;
        Ok(if all.len() == 1 && (all[0].size > 0 || all[0].is_void()) {
            all.remove(0).kind
        } else {
            any(all)
        })
    }

    fn missing(&mut self, name: &[u8]) -> Result<MatcherKind> {
        let fields = &self.generation.schema.fields;
        let number = fields.iter().position(|field| field.name == name && field.indexes_missing);
        let number = number.ok_or_else(|| {
            let name = shown(name);
            Error::new(format!("'ismissing' requires field '{name}' to be defined with 'INDEXMISSING'"))
        })?;
        Ok(self.list(None, Among::Missing(number), b"")?.kind)
    }
}

fn any(parts: Vec<Matcher>) -> MatcherKind {
    if parts.is_empty() { MatcherKind::Empty } else { MatcherKind::Or(parts) }
}

/// RediSearch's name for a part of a query that becomes a union of lists.
fn origin(node: &Node) -> Option<String> {
    let pattern = match &node.kind {
        NodeKind::Pattern(pattern) => pattern,
        NodeKind::Tags { tags, .. } if tags.len() == 1 => &tags[0],
        NodeKind::Tags { .. } => return Some("TAG".into()),
        _ => return None,
    };
    let (name, text) = match pattern {
        Pattern::Exact(_) => return None,
        Pattern::Prefix(text) | Pattern::Suffix(text) | Pattern::Infix(text) => ("PREFIX", text),
        Pattern::Wildcard(text) => ("WILDCARD", text),
        Pattern::Fuzzy(text, _) => ("FUZZY", text),
    };
    Some(format!("{name} - {}", shown(text)))
}

fn cased(pattern: &Pattern, field: &Field) -> Pattern {
    let change = |text: &Vec<u8>| match field.kind {
        Kind::Tag { is_case_sensitive: true, .. } => text.clone(),
        _ => crate::language::words::lower(text),
    };
    match pattern {
        Pattern::Exact(text) => Pattern::Exact(change(text)),
        Pattern::Prefix(text) => Pattern::Prefix(change(text)),
        Pattern::Suffix(text) => Pattern::Suffix(change(text)),
        Pattern::Infix(text) => Pattern::Infix(change(text)),
        Pattern::Wildcard(text) => Pattern::Wildcard(change(text)),
        Pattern::Fuzzy(text, distance) => Pattern::Fuzzy(change(text), *distance),
    }
}
