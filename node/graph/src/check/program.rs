//! A checked query: steps that rows pass through. It depends on no graph and on no parameter's value, so it can be cached.
//!
//! Invariant: each variable of the query has a place of its own in the one row that all steps share. Only the step that binds it
//! gives it a new value.

use crate::csv_file::Dialect;
use crate::draft::IndexStatement;
use crate::functions::aggregate::Aggregate;
use crate::functions::{Function, Types};
use crate::procedures::Procedure;
pub use crate::syntax::tree::{Change, Comparison, Gather, Length, Loop, Operator, Shortest};
use crate::value::{Text, Value};
use std::collections::BTreeMap;
use std::ops::Range;
use storage::value::property_graph::{Direction, Entity};

/// Of a variable in the row.
pub type Place = usize;
/// A label, a type or a key, by its place in [`Program::names`].
pub type Name = usize;

#[derive(Default)]
pub struct Program {
    pub query: Union,
    /// `None`: the reply has only statistics.
    pub header: Option<Vec<Text>>,
    pub variables: Vec<Variable>,
    /// Labels of that entity, or with `None` keys.
    pub names: Vec<(Option<Entity>, Text)>,
    pub parameters: BTreeMap<Text, usize>,
    /// How many of each there are. A run keeps something for each.
    pub constants: usize,
    pub matchings: usize,
    pub memberships: usize,
    /// Of variables, also those that a `*` stands for.
    pub reads: usize,
    pub has_rewrites: bool,
    pub calls_procedures: bool,
    pub reads_files: bool,
}

impl Program {
    /// The memory that can grow faster than the text, about.
    pub fn bytes_beside_text(&self) -> usize {
        2 * (self.reads * size_of::<Place>() + self.variables.len() * size_of::<Variable>())
    }
}

pub struct Variable {
    /// Empty if it has none.
    pub name: Text,
    pub types: Types,
    /// Reads of all variables are numbered from 1, in the order of the steps. 0: nothing reads it.
    pub last_read: usize,
    /// The query reads a property of it.
    pub is_opened: bool,
    /// How often it is read, and how often only for the length of a path or a list.
    pub reads: usize,
    pub length_reads: usize,
}

/// The variables that a waiting row must keep: those of `places` that are read later.
#[derive(Clone)]
pub struct Live {
    pub places: Range<Place>,
    pub reads: usize,
}

#[derive(Default)]
pub struct Union {
    pub branches: Vec<Vec<Step>>,
    pub columns: Vec<Place>,
    pub is_distinct: bool,
}

pub enum Step {
    Match(Matching),
    /// The places become null if the steps give no row.
    Optional(Vec<Step>, Range<Place>),
    Unwind(Expr, Place),
    LoadCsv(Box<LoadCsv>),
    Project(Vec<(Place, Expr)>),
    Filter(Expr),
    Distinct(Vec<Place>),
    Aggregate {
        keys: Vec<Place>,
        totals: Vec<Total>,
    },
    /// From the graph's counters.
    Count(Entity, Option<Name>, Place),
    /// `true`: descending.
    Sort {
        keys: Vec<(Place, bool)>,
        live: Live,
        slice: Box<Slice>,
    },
    Slice(Box<Slice>),
    Call(Call),
    Subquery(Union),
    /// It takes all its rows before it begins, and ends before it gives one.
    Write {
        before: Live,
        write: Box<Write>,
        after: Live,
    },
}

pub struct LoadCsv {
    pub uri: Expr,
    pub dialect: Dialect,
    pub place: Place,
}

pub struct Total {
    pub aggregate: &'static Aggregate,
    pub args: Vec<Expr>,
    pub is_distinct: bool,
    pub place: Place,
}

pub struct Slice {
    pub skip: Option<Expr>,
    pub limit: Option<Expr>,
}

pub struct Call {
    pub procedure: &'static Procedure,
    pub args: Vec<Expr>,
    /// Columns of the procedure.
    pub yields: Vec<(usize, Place)>,
}

pub enum Write {
    Create(Vec<Creation>),
    Merge { matching: Matching, creations: Vec<Creation>, on_create: Vec<Update>, on_match: Vec<Update> },
    Update(Vec<Update>),
    Delete(Vec<Expr>),
    Foreach(Vec<Step>),
    Subquery(Union),
    Call(Call),
    CreateIndex(IndexStatement, Expr),
    DropIndex { index: IndexStatement, is_old_form: bool },
}

pub enum Creation {
    Node { place: Place, labels: Vec<Name>, properties: Properties },
    Edge { place: Place, from: Place, to: Place, label: Name, properties: Properties },
    Path(Path),
}

pub enum Properties {
    Listed(Vec<(Name, Expr)>),
    Parameter(Expr),
}

pub struct Update {
    pub target: Expr,
    pub change: Change<Name>,
    pub value: Expr,
}

/// The patterns of one MATCH, or of several that follow each other.
#[derive(Default)]
pub struct Matching {
    pub number: usize,
    /// What it binds, among other places. Places before these are bound already.
    pub places: Range<Place>,
    pub nodes: Vec<NodePart>,
    pub edges: Vec<EdgePart>,
    pub paths: Vec<Path>,
    /// All must hold.
    pub conditions: Vec<Expr>,
    /// The steps behind it make no use of a row that comes twice.
    pub may_skip_repeats: bool,
    /// Paths and lists of edges, once for each `min` of their length in the aggregation that ends these steps.
    pub least_lengths: Vec<Place>,
    pub limit: Option<Limit>,
}

/// The steps behind a MATCH keep only some of its rows.
pub struct Limit {
    /// That step puts their number here.
    pub count: Place,
    /// `None`: they are the first that come.
    pub order: Option<Order>,
}

/// The rows that are kept come first by a property of a node or an edge of the MATCH.
pub struct Order {
    pub place: Place,
    pub key: Name,
    /// `true`: descending. There are two for `min` beside `max`.
    pub directions: Vec<bool>,
    /// Further keys decide between rows with equal values.
    pub has_more_keys: bool,
    /// As `min` and `max` do.
    pub skips_null: bool,
}

pub struct NodePart {
    pub place: Place,
    /// It has all of them.
    pub labels: Vec<Name>,
}

pub struct EdgePart {
    /// With a length it holds a list of edges, from the left.
    pub place: Place,
    /// It has one of them, if there are any.
    pub labels: Vec<Name>,
    pub left: Place,
    pub right: Place,
    pub direction: Option<Direction>,
    pub length: Option<Length>,
    pub shortest: Option<Shortest>,
    /// The number of its MATCH as it was written. Only within that no edge is used twice.
    pub clause: usize,
}

#[derive(Clone)]
pub struct Path {
    pub place: Place,
    /// Nodes and edges in turn.
    pub parts: Vec<Place>,
}

pub struct Expr {
    pub op: Op,
    pub args: Vec<Expr>,
    /// What it can be, besides null.
    pub types: Types,
    /// It depends on parameters alone.
    pub is_constant: bool,
    pub is_random: bool,
}

pub enum Op {
    Literal(Value),
    Parameter(usize),
    Variable(Place),
    /// Its argument is computed once in a run.
    Constant(usize),
    Property(Name),
    /// Each as a label and as a type.
    HasLabels(Vec<(Name, Name)>),
    Operator(Operator),
    /// IN, with its number.
    Membership(usize),
    Function(&'static Function),
    Loop(Loop, Place),
    Reduce {
        total: Place,
        item: Place,
    },
    Subquery(Box<Subquery>),
}

pub struct Subquery {
    pub gather: Gather,
    pub query: Union,
    /// The variables from outside that it reads.
    pub reads: Vec<Place>,
}

impl Program {
    pub fn live(&self, live: &Live) -> Vec<Place> {
        live.places.clone().filter(|&place| self.variables[place].last_read > live.reads).collect()
    }
}

impl Union {
    pub fn writes(&self) -> bool {
        self.branches.iter().flatten().any(Step::writes)
    }
}

impl Matching {
    /// That of the MATCH whose rows leave these steps, one for one.
    pub fn limit_behind(steps: &[Step]) -> Option<&Limit> {
        match steps.iter().rfind(|step| !matches!(step, Step::Project(_)))? {
            Step::Match(matching) => matching.limit.as_ref(),
            _ => None,
        }
    }
}

impl Step {
    pub fn writes(&self) -> bool {
        matches!(self, Step::Write { .. })
    }
}

impl Expr {
    pub fn leaf(op: Op, types: Types) -> Expr {
        let is_constant = matches!(op, Op::Literal(_) | Op::Parameter(_));
        Expr { op, args: Vec::new(), types, is_constant, is_random: false }
    }
    pub fn literal(value: Value) -> Expr {
        let types = Types::of(&value);
        Expr::leaf(Op::Literal(value), types)
    }
    pub fn variable(&self) -> Option<Place> {
        if let Op::Variable(place) = self.op { Some(place) } else { None }
    }
    /// Both parts of `variable.key`.
    #[inline]
    pub fn property(&self) -> Option<(Place, Name)> {
        if let Op::Property(key) = self.op { Some((self.args[0].variable()?, key)) } else { None }
    }
    /// `v`, if this is `function(v)`.
    pub fn argument_of(&self, function: &str) -> Option<Place> {
        matches!(self.op, Op::Function(called) if called.name == function).then(|| self.args[0].variable())?
    }
    /// Whether it reads such a variable. Those of its own loops count too.
    pub fn reads(&self, is_such: &mut dyn FnMut(Place) -> bool) -> bool {
        match &self.op {
            Op::Variable(place) => is_such(*place),
            Op::Subquery(subquery) => subquery.reads.iter().any(|&place| is_such(place)),
            _ => !self.is_constant && self.args.iter().any(|arg| arg.reads(is_such)),
        }
    }
    pub fn places(&self) -> Vec<Place> {
        let mut places = Vec::new();
        self.reads(&mut |place| {
            places.push(place);
            false
        });
        places
    }
}
