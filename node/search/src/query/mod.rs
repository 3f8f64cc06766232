//! A query as it was meant: [`parse`] makes it of text, [`explain`] shows it.

pub(crate) mod chinese;
pub mod expand;
pub mod explain;
pub mod parse;

pub use crate::value::Bound;
use crate::value::geo::Point;
use crate::value::shape::Relation;
use std::collections::BTreeMap;

/// Values for `$name` in a query.
pub type Parameters = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Clone, Debug)]
pub struct Query {
    pub root: Node,
    /// Of what matches, only the vectors that are nearest to one.
    pub nearest: Option<Nearest>,
}

#[derive(Clone, Default, Debug)]
pub struct Nearest {
    pub count: usize,
    pub field: Vec<u8>,
    pub vector: Parameter,
    /// Name of the property that the distance becomes.
    pub distance_as: Vec<u8>,
    /// EF_RUNTIME.
    pub effort: Option<usize>,
    /// HYBRID_POLICY ADHOC_BF: no graph is used.
    pub compares_all: bool,
}

/// A value that came by its name.
#[derive(Clone, Default, Debug)]
pub struct Parameter {
    pub name: Vec<u8>,
    pub value: Vec<u8>,
}

#[derive(Clone, Debug)]
pub struct Node {
    pub kind: NodeKind,
    /// Text fields that it is about; `None`: all.
    pub fields: Option<Vec<Vec<u8>>>,
    pub attributes: Attributes,
}

#[derive(Clone, PartialEq, Debug, Default)]
pub struct Attributes {
    pub weight: Option<f64>,
    /// Words that may stand between those of the node.
    pub slop: Option<u32>,
    pub in_order: Option<bool>,
    pub is_phonetic: Option<bool>,
    /// See [`Nearest`].
    pub distance_as: Option<Vec<u8>>,
    pub effort: Option<usize>,
    pub compares_all: bool,
}

#[derive(Clone, Debug)]
pub enum NodeKind {
    /// Nothing matches it.
    Empty,
    All,
    Word {
        word: Vec<u8>,
        /// Stems and synonyms that do as well.
        expansions: Vec<Vec<u8>>,
    },
    Pattern(Pattern),
    /// Words one behind the other.
    Phrase(Vec<Vec<u8>>),
    And(Vec<Node>),
    Or(Vec<Node>),
    Not(Box<Node>),
    /// It counts if it is there.
    Maybe(Box<Node>),
    Tags {
        field: Vec<u8>,
        tags: Vec<Pattern>,
    },
    Range {
        field: Vec<u8>,
        low: Bound,
        high: Bound,
    },
    Near {
        field: Vec<u8>,
        point: Point,
        radius: f64,
        unit: Vec<u8>,
    },
    Shape {
        field: Vec<u8>,
        relation: Relation,
        shape: Parameter,
    },
    Missing {
        field: Vec<u8>,
    },
    WithinDistance {
        field: Vec<u8>,
        distance: f64,
        vector: Parameter,
    },
}

/// Which words or tags are meant.
#[derive(Clone, PartialEq, Debug)]
pub enum Pattern {
    Exact(Vec<u8>),
    Prefix(Vec<u8>),
    Suffix(Vec<u8>),
    Infix(Vec<u8>),
    /// With `?` and `*`.
    Wildcard(Vec<u8>),
    /// All that become the word by so many changes of a letter.
    Fuzzy(Vec<u8>, usize),
}

impl Node {
    pub fn new(kind: NodeKind) -> Node {
        Node { kind, fields: None, attributes: Attributes::default() }
    }
    fn is_plain(&self) -> bool {
        self.fields.is_none() && self.attributes == Attributes::default()
    }
    pub fn weight(&self) -> f64 {
        self.attributes.weight.unwrap_or(1.0)
    }

    /// Whether it is about words only.
    fn is_text(&self) -> bool {
        match &self.kind {
            NodeKind::And(nodes) | NodeKind::Or(nodes) => nodes.iter().all(Node::is_text),
            NodeKind::Not(node) | NodeKind::Maybe(node) => node.is_text(),
            NodeKind::Empty | NodeKind::Word { .. } | NodeKind::Pattern(_) | NodeKind::Phrase(_) => true,
            _ => false,
        }
    }
    /// Calls `each` with the words of its phrases, but those that are to be missing.
    pub(crate) fn each_phrase(&self, each: &mut impl FnMut(&[Vec<u8>])) {
        match &self.kind {
            NodeKind::Phrase(words) => each(words),
            NodeKind::And(nodes) | NodeKind::Or(nodes) => {
                nodes.iter().for_each(|node| node.each_phrase(each))
            }
            NodeKind::Maybe(node) => node.each_phrase(each),
            _ => {}
        }
    }
    /// Calls `each` with each of its words that is no pattern, and the fields that it is about.
    pub(crate) fn each_word(&self, each: &mut impl FnMut(&[u8], Option<&[Vec<u8>]>)) {
        match &self.kind {
            NodeKind::Word { word, .. } => each(word, self.fields.as_deref()),
            NodeKind::Phrase(words) => words.iter().for_each(|word| each(word, self.fields.as_deref())),
            NodeKind::And(nodes) | NodeKind::Or(nodes) => nodes.iter().for_each(|node| node.each_word(each)),
            NodeKind::Not(node) | NodeKind::Maybe(node) => node.each_word(each),
            _ => {}
        }
    }
    /// Makes it, and all within, about these fields only.
    pub fn set_fields(&mut self, names: &[Vec<u8>]) {
        let mut sorted: Vec<&Vec<u8>> = names.iter().collect();
        sorted.sort_unstable();
        self.limit_to(names, &sorted);
    }
    fn limit_to(&mut self, names: &[Vec<u8>], sorted: &[&Vec<u8>]) {
        match &mut self.fields {
            Some(fields) => fields.retain(|field| sorted.binary_search(&field).is_ok()),
            None => self.fields = Some(names.to_vec()),
        }
        match &mut self.kind {
            NodeKind::And(nodes) | NodeKind::Or(nodes) => {
                nodes.iter_mut().for_each(|node| node.limit_to(names, sorted))
            }
            NodeKind::Not(node) | NodeKind::Maybe(node) => node.limit_to(names, sorted),
            _ => {}
        }
    }
    /// The memory that [`Node::set_fields`] takes at most.
    pub(crate) fn bytes_with_fields(&self, names: &[Vec<u8>]) -> usize {
        self.count().saturating_mul(names.iter().map(|name| size_of_val(name) + name.len()).sum())
    }
    fn count(&self) -> usize {
        1 + match &self.kind {
            NodeKind::And(nodes) | NodeKind::Or(nodes) => nodes.iter().map(Node::count).sum(),
            NodeKind::Not(node) | NodeKind::Maybe(node) => node.count(),
            _ => 0,
        }
    }
}

impl Bound {
    pub fn new(number: f64) -> Bound {
        Bound { number, is_inclusive: true }
    }
}
