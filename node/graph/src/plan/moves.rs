//! The plan of one MATCH: moves that bind its variables one after the other.

use crate::check::program::{EdgePart, Expr, Length, Name, Path, Place};
use smallvec::SmallVec;
use storage::value::property_graph::{Direction, Entity};

#[derive(Clone)]
pub enum Move<'q> {
    /// A variable from before holds such an entity, and not null.
    Bound(Entity, Place),
    Scan(Scan<'q>),
    Labels(Place, &'q [Name]),
    Filter(&'q Expr),
    Hop(Hop<'q>),
    Path(&'q Path, Needs),
}

impl Move<'_> {
    /// It gives the row that it gets, or none.
    #[inline]
    pub fn is_check(&self) -> bool {
        !matches!(self, Move::Scan(_) | Move::Hop(_))
    }
    /// Whether a node is known behind this move.
    pub fn binds(&self, place: Place) -> bool {
        match self {
            Move::Bound(_, bound) => *bound == place,
            Move::Scan(scan) => scan.place == place,
            Move::Hop(hop) => hop.from == place || hop.to == place,
            _ => false,
        }
    }
}

/// What the query reads of a path or a list of edges.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Needs {
    Nothing,
    /// Its place holds that integer.
    Length,
    Whole,
}

/// Binds a node or an edge that no hop leads to. Seeks and joins only save time: their conditions are checked again.
#[derive(Clone)]
pub struct Scan<'q> {
    pub entity: Entity,
    pub place: Place,
    /// The members of each. Without any, all entities.
    pub labels: &'q [Name],
    /// Each row takes the one that finds the fewest.
    pub seeks: Vec<Seek<'q>>,
    /// Together they are the key of a table.
    pub joins: Vec<Join<'q>>,
    /// A row for which it finds more gets a plan of its own.
    pub found_max: u64,
}

/// Finds what passes any of its tests.
pub type Seek<'q> = SmallVec<[Test<'q>; 1]>;

pub fn is_equality(seek: &Seek) -> bool {
    matches!(seek[..], [Test { wanted: Wanted::Equal(_) | Wanted::In(_), via: None, .. }])
}

#[derive(Clone, Copy)]
pub struct Test<'q> {
    /// The label and key of a range index. `None`: the id is tested.
    pub index: Option<(Name, Name)>,
    pub wanted: Wanted<'q>,
    /// The nodes that pass it are only the start. It finds their neighbours.
    pub via: Option<Via<'q>>,
}

impl<'q> Test<'q> {
    pub fn new(index: Option<(Name, Name)>, wanted: Wanted<'q>) -> Test<'q> {
        Test { index, wanted, via: None }
    }
}

/// One edge of a pattern, crossed towards the node that is scanned.
#[derive(Clone, Copy)]
pub struct Via<'q> {
    pub edge: &'q EdgePart,
    pub from: Place,
    /// Of the scan, which is cheaper than many neighbours.
    pub labels: &'q [Name],
}

impl Via<'_> {
    pub fn direction(&self) -> Option<Direction> {
        if self.from == self.edge.left { self.edge.direction } else { reversed(self.edge.direction) }
    }
}

#[derive(Clone, Copy)]
pub enum Wanted<'q> {
    Equal(&'q Expr),
    In(&'q Expr),
    Between(Option<&'q Expr>, Option<&'q Expr>),
    Prefix(&'q Expr),
    Present,
    /// A list with this item, or with one of these.
    Item(&'q Expr),
    AnyItem(&'q Expr),
    /// A point, and the greatest distance from it.
    Near(&'q Expr, &'q Expr),
    /// A side of OR that is the same for all entities. If it is true, the seek cannot serve.
    Unless(&'q Expr),
    /// The node at which its [`Via`] begins, which the row has.
    Bound(Place),
}

impl<'q> Wanted<'q> {
    pub fn operands(self) -> [Option<&'q Expr>; 2] {
        match self {
            Wanted::Equal(value) | Wanted::In(value) | Wanted::Prefix(value) => [Some(value), None],
            Wanted::Item(value) | Wanted::AnyItem(value) | Wanted::Unless(value) => [Some(value), None],
            Wanted::Between(low, high) => [low, high],
            Wanted::Near(middle, distance) => [Some(middle), Some(distance)],
            Wanted::Present | Wanted::Bound(_) => [None; 2],
        }
    }
}

/// `key = value`. The key depends on the scanned entity alone, so a table of it serves many rows.
#[derive(Clone, Copy)]
pub struct Join<'q> {
    pub key: &'q Expr,
    pub value: &'q Expr,
    /// It is `key IN value`. Then it is the only one of its scan.
    pub is_list: bool,
}

impl Join<'_> {
    /// A scan can compare it without making a row.
    pub fn is_plain(&self) -> bool {
        let is_at_hand =
            self.value.is_constant || self.value.variable().is_some() || self.value.property().is_some();
        !self.is_list && self.key.property().is_some() && is_at_hand
    }
}

impl Scan<'_> {
    /// To make the table of its joins costs as much as so many plain scans. A constant keeps most members out of it.
    pub fn table_cost(&self) -> u64 {
        if self.joins.iter().any(|join| join.is_plain() && join.value.is_constant) { 1 } else { 7 }
    }
}

#[derive(Clone)]
pub struct Hop<'q> {
    pub method: Method,
    pub edge: &'q EdgePart,
    pub from: Place,
    pub to: Place,
    /// Seen from `from`.
    pub direction: Option<Direction>,
    /// `to` is bound already.
    pub is_into: bool,
    /// Edges and lists of edges that this MATCH has bound, and that the hop may not use.
    pub taken: SmallVec<[Place; 4]>,
    pub guards: Vec<Guard<'q>>,
    pub ahead: Ahead,
    pub needs: Needs,
    /// A node with more edges gets a plan of its own.
    pub found_max: u64,
}

/// What later moves and steps read of an edge and of its end. A hop asks the CPU for it early, for many edges at once.
#[derive(Clone, Copy)]
pub struct Ahead {
    pub edge: bool,
    pub node: bool,
    pub links: &'static [Direction],
}

impl Hop<'_> {
    /// Its work grows with the edges of the node at which it begins.
    pub fn walks(&self) -> bool {
        matches!(self.method, Method::Paths | Method::Reach)
            || (self.method == Method::Expand && !self.is_into)
    }
    pub fn length(&self) -> Length {
        self.edge.length.unwrap_or(Length { min: 1, max: 1 })
    }
}

#[derive(Clone, Copy, PartialEq)]
pub enum Method {
    Expand,
    /// The edge is bound, and gives its ends.
    Ends {
        is_from_bound: bool,
    },
    /// All paths, depth first.
    Paths,
    /// Each end of a path, level by level. Of the path it gives only the least length, or the one edge that the next hop could meet.
    Reach,
    Shortest,
    /// The list of edges is bound.
    Follow,
}

/// A condition on each node or edge of a path, which is checked on the way.
#[derive(Clone)]
pub struct Guard<'q> {
    pub entity: Entity,
    pub item: Place,
    pub condition: &'q Expr,
    pub must_be: bool,
    /// The `all` or `none` that it comes from, if it covers all of that. Then no filter checks it again.
    pub replaces: Option<&'q Expr>,
}

pub fn reversed(direction: Option<Direction>) -> Option<Direction> {
    direction.map(|direction| if direction == Direction::Out { Direction::In } else { Direction::Out })
}

/// The lists of a node in which such edges stand.
#[inline]
pub fn sides(direction: Option<Direction>) -> &'static [Direction] {
    match direction {
        Some(Direction::Out) => &[Direction::Out],
        Some(Direction::In) => &[Direction::In],
        None => &[Direction::Out, Direction::In],
    }
}
