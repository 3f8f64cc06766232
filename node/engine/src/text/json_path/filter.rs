//! Conditions on a value: `[?(@.price < 10 && @.name =~ "a.*")]`.

use super::{BYTES_IN_NS, MEMBER_NS, Search, Step, VISIT_NS};
use crate::keys::budget::Budget;
use crate::text::costly_regex::CostlyRegex;
use smallvec::SmallVec;
use std::cmp::Ordering;
use std::sync::OnceLock;
use storage::value::json::{Item, Json, View, Writer};

#[derive(Debug, PartialEq)]
pub enum Filter {
    Exists(Term),
    Compare(Comparison, Term, Term),
    Not(Box<Filter>),
    All(Vec<Filter>),
    Any(Vec<Filter>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Comparison {
    Equal,
    Different,
    Below,
    AtMost,
    Above,
    AtLeast,
    Matches,
    /// `match()`.
    MatchesWhole,
    In,
}

/// A side of a comparison.
pub enum Term {
    /// From the value that is judged.
    Here(Vec<Step>),
    Root(Vec<Step>),
    /// With itself as a pattern, once that is needed.
    Value(Json, OnceLock<Option<CostlyRegex>>),
    Length(Box<Term>),
    /// How many values it leads to.
    Count(Box<Term>),
}

impl std::fmt::Debug for Term {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Term::Here(steps) => write!(f, "@{steps:?}"),
            Term::Root(steps) => write!(f, "${steps:?}"),
            Term::Value(json, _) => write!(f, "{:?}", json.root().as_bytes()),
            Term::Length(of) => write!(f, "length({of:?})"),
            Term::Count(of) => write!(f, "count({of:?})"),
        }
    }
}
impl PartialEq for Term {
    fn eq(&self, other: &Term) -> bool {
        format!("{self:?}") == format!("{other:?}")
    }
}

impl Term {
    pub fn text(text: &[u8]) -> Term {
        let mut writer = Writer::default();
        writer.string(text);
        Term::value(Json::from_bytes(writer.as_bytes()))
    }
    pub fn value(value: Json) -> Term {
        Term::Value(value, OnceLock::new())
    }

    /// The first value that it leads to. That decides, since append-only files hold commands that were run by this rule.
    fn first<'a>(&'a self, search: &Search<'a, '_>, here: Item<'a>) -> Option<Operand<'a>> {
        let (from, steps) = match self {
            Term::Here(steps) => (here, steps),
            Term::Root(steps) => (search.root, steps),
            _ => return self.find(search, here).first().copied(),
        };
        let mut first = None;
        search.follow(from, steps, &mut |item| match first {
            None => first = Some(Operand::Item(item)),
            Some(_) => search.is_disputed.set(true),
        });
        first
    }

    /// The values that it leads to.
    fn find<'a>(&'a self, search: &Search<'a, '_>, here: Item<'a>) -> Operands<'a> {
        let (from, steps) = match self {
            Term::Here(steps) => (here, steps),
            Term::Root(steps) => (search.root, steps),
            Term::Value(value, _) => return [Operand::Item(value.root())].into(),
            Term::Length(of) => {
                let length = single(&of.find(search, here)).and_then(|item| length(item, search.budget));
                return length.into_iter().map(Operand::Count).collect();
            }
            Term::Count(of) => return [Operand::Count(of.find(search, here).len())].into(),
        };
        let mut found = Operands::new();
        search.follow(from, steps, &mut |item| {
            // The list is dropped before the next value is judged.
            match search.budget.expect_bytes(2 * size_of_val(&found[..])) {
                Ok(()) => found.push(Operand::Item(item)),
                Err(error) => _ = search.budget.refuse(error),
            }
        });
        found
    }
}

/// A value of the document or of the path, or what a function has counted.
#[derive(Clone, Copy)]
enum Operand<'a> {
    Item(Item<'a>),
    Count(usize),
}
type Operands<'a> = SmallVec<[Operand<'a>; 1]>;

impl<'a> Operand<'a> {
    fn view(self) -> View<'a> {
        match self {
            Operand::Item(item) => item.view(),
            Operand::Count(count) => View::Int(count as i64),
        }
    }
}

fn single<'a>(operands: &[Operand<'a>]) -> Option<Item<'a>> {
    if let [Operand::Item(item)] = operands { Some(*item) } else { None }
}

/// Characters of a string, or members. `None`: it has neither.
fn length(item: Item<'_>, budget: &Budget) -> Option<usize> {
    match item.view() {
        View::String(text) if budget.has_time(text.len()) => {
            Some(text.iter().filter(|byte| **byte & 0xC0 != 0x80).count())
        }
        View::Array(members) | View::Object(members) => Some(members.len()),
        _ => None,
    }
}

impl Filter {
    pub fn holds<'a>(&'a self, search: &Search<'a, '_>, here: Item<'a>) -> bool {
        match self {
            _ if !search.budget.has_time(VISIT_NS) => false,
            Filter::Exists(term) => term.first(search, here).is_some(),
            Filter::Not(filter) => !filter.holds(search, here),
            Filter::All(all) => all.iter().all(|filter| filter.holds(search, here)),
            Filter::Any(any) => any.iter().any(|filter| filter.holds(search, here)),
            Filter::Compare(comparison @ (Comparison::Matches | Comparison::MatchesWhole), left, right) => {
                matches(search, here, left, right, *comparison == Comparison::MatchesWhole)
            }
            Filter::Compare(Comparison::In, left, right) => is_among(search, here, left, right),
            Filter::Compare(comparison, left, right) => {
                let is_wanted = |order: Ordering| match comparison {
                    Comparison::Below => order.is_lt(),
                    Comparison::AtMost => order.is_le(),
                    Comparison::Above => order.is_gt(),
                    Comparison::AtLeast => order.is_ge(),
                    _ => order.is_eq(),
                };
                // What is not there equals nothing.
                let pair = left.first(search, here).zip(right.first(search, here));
                if let Some((left, _)) = pair
                    && matches!(left.view(), View::Array(_) | View::Object(_))
                    && !matches!(comparison, Comparison::Equal | Comparison::Different)
                {
                    search.is_disputed.set(true);
                }
                let order = pair.and_then(|(left, right)| compare(left, right, search.budget));
                order.is_some_and(is_wanted) != (*comparison == Comparison::Different)
            }
        }
    }
}

/// As in RedisJSON, one value on the right is searched only if it is an array.
fn is_among<'a>(search: &Search<'a, '_>, here: Item<'a>, left: &'a Term, right: &'a Term) -> bool {
    let (left, mut right) = (left.find(search, here), right.find(search, here));
    if let [one] = right[..] {
        let View::Array(members) = one.view() else { return false };
        right = search.each(members).map(Operand::Item).collect();
    }
    let pairs = left.iter().flat_map(|left| right.iter().map(move |right| (*left, *right)));
    let mut pairs = pairs.take_while(|_| search.budget.has_time(MEMBER_NS));
    pairs.any(|(left, right)| compare(left, right, search.budget) == Some(Ordering::Equal))
}

fn matches<'a>(
    search: &Search<'a, '_>,
    here: Item<'a>,
    left: &'a Term,
    right: &'a Term,
    is_whole: bool,
) -> bool {
    let first = |term: &'a Term| term.first(search, here).map(Operand::view);
    let (Some(View::String(text)), Some(View::String(by))) = (first(left), first(right)) else {
        return false;
    };
    let pattern = |is_kept| {
        let source = std::str::from_utf8(by).ok()?;
        // By itself first, because `a)|(b` would be valid inside brackets.
        let plain = CostlyRegex::new(source, true, is_kept && !is_whole, search.budget)?;
        if is_whole {
            CostlyRegex::new(&format!("^(?:{source})$"), true, is_kept, search.budget)
        } else {
            Some(plain)
        }
    };
    let is_match = |pattern: &Option<CostlyRegex>| {
        pattern.as_ref().is_some_and(|pattern| pattern.is_match(text, search.budget))
    };
    match right {
        Term::Value(_, known) => is_match(known.get_or_init(|| pattern(true))),
        _ => is_match(&pattern(false)),
    }
}

/// `None`: one is neither above nor below the other, or the budget has ended.
fn compare(left: Operand<'_>, right: Operand<'_>, budget: &Budget) -> Option<Ordering> {
    match (left.view(), right.view()) {
        (View::Int(a), View::Int(b)) => Some(a.cmp(&b)),
        (View::Uint(a), View::Uint(b)) => Some(a.cmp(&b)),
        (View::Int(_), View::Uint(_)) => Some(Ordering::Less),
        (View::Uint(_), View::Int(_)) => Some(Ordering::Greater),
        (View::String(a), View::String(b)) => {
            budget.has_time(a.len().min(b.len()) / BYTES_IN_NS).then(|| a.cmp(b))
        }
        (View::Bool(a), View::Bool(b)) => Some(a.cmp(&b)),
        (a, b) => match (number(a).zip(number(b)), left, right) {
            (Some((a, b)), ..) => a.partial_cmp(&b),
            // Arrays and objects are compared member by member.
            (None, Operand::Item(left), Operand::Item(right)) => {
                let has_time = budget.has_time(4 * left.as_bytes().len().min(right.as_bytes().len()));
                (has_time && left == right).then_some(Ordering::Equal)
            }
            _ => None,
        },
    }
}

fn number(view: View<'_>) -> Option<f64> {
    match view {
        View::Int(value) => Some(value as f64),
        View::Uint(value) => Some(value as f64),
        View::Float(value) => Some(value),
        _ => None,
    }
}
