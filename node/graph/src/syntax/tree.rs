//! A query as it was written.

use crate::csv_file::Dialect;
use crate::draft::IndexStatement;
use crate::value::{Text, Value};
use std::cmp::Ordering;
use storage::value::property_graph::Direction;

pub enum Statement {
    Query(Union),
    CreateIndex(IndexStatement, Option<Expr>),
    /// The old form names no entity. It means the index of nodes, or else that of edges.
    DropIndex {
        index: IndexStatement,
        is_old_form: bool,
    },
}

/// One branch, or several with UNION between them.
#[derive(PartialEq)]
pub struct Union {
    pub branches: Vec<Vec<Clause>>,
    pub is_distinct: bool,
}

#[derive(PartialEq)]
pub enum Clause {
    Match {
        is_optional: bool,
        patterns: Vec<Pattern>,
        condition: Option<Expr>,
    },
    Unwind(Expr, Text),
    LoadCsv {
        uri: Expr,
        dialect: Dialect,
        row: Text,
    },
    With(Box<Projection>),
    Return(Box<Projection>),
    Call(Box<Call>),
    Subquery(Imports, Union),
    Create(Vec<Pattern>),
    Merge {
        pattern: Pattern,
        on_create: Vec<Update>,
        on_match: Vec<Update>,
    },
    /// SET or REMOVE.
    Update(Vec<Update>),
    Delete(Vec<Expr>),
    Foreach(Text, Expr, Vec<Clause>),
}

/// The variables that a subquery sees.
#[derive(PartialEq)]
pub enum Imports {
    /// `CALL { WITH a ...`
    ByWith,
    /// `CALL (a) { ...`
    Named(Vec<Text>),
    All,
}

#[derive(PartialEq)]
pub struct Call {
    pub name: Text,
    pub arguments: Vec<Expr>,
    /// Columns with their variables. `None`: all.
    pub yields: Option<Vec<(Text, Text)>>,
    pub condition: Option<Expr>,
}

#[derive(PartialEq, Default)]
pub struct Projection {
    pub is_distinct: bool,
    pub has_star: bool,
    pub items: Vec<(Text, Expr)>,
    /// `true`: descending.
    pub order: Vec<(Expr, bool)>,
    pub skip: Option<Expr>,
    pub limit: Option<Expr>,
    pub condition: Option<Expr>,
}

#[derive(PartialEq)]
pub struct Update {
    pub target: Expr,
    pub change: Change<Text>,
    pub value: Expr,
}

#[derive(PartialEq)]
pub enum Change<Name> {
    Property(Name),
    /// `=` or `+=` a map.
    Properties {
        drops_others: bool,
    },
    Labels {
        labels: Vec<Name>,
        is_set: bool,
    },
}

#[derive(PartialEq)]
pub struct Pattern {
    pub name: Option<Text>,
    pub shortest: Option<Shortest>,
    pub first: Box<Element>,
    pub hops: Vec<Hop>,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Shortest {
    One,
    All,
}

#[derive(PartialEq)]
pub struct Hop {
    pub edge: Element,
    /// Seen from the node on its left. `None`: either.
    pub direction: Option<Direction>,
    pub length: Option<Length>,
    pub node: Element,
}

#[derive(Clone, Copy, PartialEq)]
pub struct Length {
    pub min: usize,
    pub max: usize,
}

/// A node or an edge of a pattern.
#[derive(PartialEq, Default)]
pub struct Element {
    pub name: Option<Text>,
    pub labels: Vec<Text>,
    pub properties: Option<Expr>,
}

#[derive(PartialEq)]
pub struct Expr {
    pub form: Form,
    pub args: Vec<Expr>,
    pub height: usize,
}

#[derive(PartialEq)]
pub enum Form {
    Literal(Literal),
    Parameter(Text),
    Variable(Text),
    Property(Text),
    HasLabels(Vec<Text>),
    Operator(Operator),
    Function {
        name: Text,
        is_distinct: bool,
    },
    CountAll,
    /// Of a list and a condition. A comprehension may have a result too.
    Loop(Loop, Text),
    /// Of a list, a first value and the next one.
    Reduce {
        total: Text,
        item: Text,
    },
    Pattern(Box<Pattern>),
    /// Of a condition and a result.
    PatternComprehension(Box<Pattern>),
    Subquery(Gather, Union),
}

pub struct Literal(pub Value);

impl PartialEq for Literal {
    fn eq(&self, other: &Literal) -> bool {
        self.0.type_name() == other.0.type_name() && self.0.order(&other.0).is_eq()
    }
}

#[derive(Clone, PartialEq)]
pub enum Operator {
    Or,
    Xor,
    And,
    Not,
    Compare(Comparison),
    /// `a < b < c`
    Chain(Vec<Comparison>),
    /// The signs between the operands. They apply from the left.
    Arithmetic(Vec<u8>),
    Negate,
    IsNull,
    In,
    StartsWith,
    EndsWith,
    Contains,
    Matches,
    Index,
    Slice,
    List,
    Map(Vec<Text>),
    /// `n {.*, k: v}`: of `n`, and a value for each key.
    Project {
        has_star: bool,
        keys: Vec<Text>,
    },
    /// Of the subject if there is one, pairs of WHEN and THEN, and ELSE.
    Case {
        has_subject: bool,
    },
    Coalesce,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Comparison {
    Equal,
    Unequal,
    Less,
    AtMost,
    Greater,
    AtLeast,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Loop {
    Comprehension,
    All,
    Any,
    None,
    Single,
}

/// What an expression makes of the rows of its subquery.
#[derive(Clone, Copy, PartialEq)]
pub enum Gather {
    Exists,
    Count,
    List,
    First,
}

impl Expr {
    pub fn leaf(form: Form) -> Expr {
        Expr { form, args: Vec::new(), height: 0 }
    }
    pub fn literal(value: Value) -> Expr {
        Expr::leaf(Form::Literal(Literal(value)))
    }
    /// Whether it or a part of it has such a form. Subqueries are not looked into.
    pub fn has(&self, is_such: &dyn Fn(&Form) -> bool) -> bool {
        is_such(&self.form) || self.args.iter().any(|arg| arg.has(is_such))
    }
}

impl Pattern {
    /// From the left: a node, then an edge and a node for each hop.
    pub fn elements(&self) -> impl Iterator<Item = &Element> {
        std::iter::once(&*self.first).chain(self.hops.iter().flat_map(|hop| [&hop.edge, &hop.node]))
    }
}

impl Comparison {
    #[inline]
    pub fn holds_for(self, order: Ordering) -> bool {
        match self {
            Comparison::Equal => order.is_eq(),
            Comparison::Unequal => order.is_ne(),
            Comparison::Less => order.is_lt(),
            Comparison::AtMost => order.is_le(),
            Comparison::Greater => order.is_gt(),
            Comparison::AtLeast => order.is_ge(),
        }
    }
}
