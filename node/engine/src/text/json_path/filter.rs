//! Conditions on a value: `[?(@.price < 10 && @.name =~ "a.*")]`.

use super::{BYTES_IN_NS, Search, Step, VISIT_NS};
use crate::keys::budget::Budget;
use crate::text::costly_regex::CostlyRegex;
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
}

/// A side of a comparison.
pub enum Term {
    /// From the value that is judged.
    Here(Vec<Step>),
    Root(Vec<Step>),
    /// With itself as a pattern, once that is needed.
    Value(Json, OnceLock<Option<CostlyRegex>>),
}

impl std::fmt::Debug for Term {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Term::Here(steps) => write!(f, "@{steps:?}"),
            Term::Root(steps) => write!(f, "${steps:?}"),
            Term::Value(json, _) => write!(f, "{:?}", json.root().as_bytes()),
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

    /// The first value that it leads to.
    fn find<'a>(&'a self, search: &Search<'a, '_>, here: Item<'a>) -> Option<Item<'a>> {
        let (from, steps) = match self {
            Term::Here(steps) if steps.is_empty() => return Some(here),
            Term::Here(steps) => (here, steps),
            Term::Root(steps) => (search.root, steps),
            Term::Value(value, _) => return Some(value.root()),
        };
        let mut found = None;
        search.follow(from, steps, &mut |item| _ = found.get_or_insert(item));
        found
    }
}

impl Filter {
    pub fn holds<'a>(&'a self, search: &Search<'a, '_>, here: Item<'a>) -> bool {
        match self {
            _ if !search.budget.has_time(VISIT_NS) => false,
            Filter::Exists(term) => term.find(search, here).is_some(),
            Filter::Not(filter) => !filter.holds(search, here),
            Filter::All(all) => all.iter().all(|filter| filter.holds(search, here)),
            Filter::Any(any) => any.iter().any(|filter| filter.holds(search, here)),
            Filter::Compare(Comparison::Matches, left, right) => matches(search, here, left, right),
            Filter::Compare(comparison, left, right) => {
                let order = match (left.find(search, here), right.find(search, here)) {
                    (Some(left), Some(right)) => compare(left, right, search.budget),
                    // What is not there is like nothing, not even like what is not there either.
                    _ => None,
                };
                match comparison {
                    Comparison::Equal => order == Some(Ordering::Equal),
                    Comparison::Different => order != Some(Ordering::Equal),
                    Comparison::Below => order == Some(Ordering::Less),
                    Comparison::AtMost => matches!(order, Some(Ordering::Less | Ordering::Equal)),
                    Comparison::Above => order == Some(Ordering::Greater),
                    _ => matches!(order, Some(Ordering::Greater | Ordering::Equal)),
                }
            }
        }
    }
}

fn matches<'a>(search: &Search<'a, '_>, here: Item<'a>, left: &'a Term, right: &'a Term) -> bool {
    let (Some(left), Some(by)) = (left.find(search, here), right.find(search, here)) else { return false };
    let (View::String(text), View::String(by)) = (left.view(), by.view()) else { return false };
    let pattern = |is_kept| CostlyRegex::new(std::str::from_utf8(by).ok()?, true, is_kept, search.budget);
    let is_match = |pattern: &Option<CostlyRegex>| {
        pattern.as_ref().is_some_and(|pattern| pattern.is_match(text, search.budget))
    };
    match right {
        Term::Value(_, known) => is_match(known.get_or_init(|| pattern(true))),
        _ => is_match(&pattern(false)),
    }
}

/// `None`: one is neither above nor below the other, or the budget has ended.
fn compare(left: Item<'_>, right: Item<'_>, budget: &Budget) -> Option<Ordering> {
    match (left.view(), right.view()) {
        (View::Int(a), View::Int(b)) => Some(a.cmp(&b)),
        (View::Uint(a), View::Uint(b)) => Some(a.cmp(&b)),
        (View::Int(_), View::Uint(_)) => Some(Ordering::Less),
        (View::Uint(_), View::Int(_)) => Some(Ordering::Greater),
        (View::String(a), View::String(b)) => {
            budget.has_time(a.len().min(b.len()) / BYTES_IN_NS).then(|| a.cmp(b))
        }
        (View::Bool(a), View::Bool(b)) => Some(a.cmp(&b)),
        (a, b) => match (number(a), number(b)) {
            (Some(a), Some(b)) => a.partial_cmp(&b),
            // Arrays and objects are compared member by member.
            _ if !budget.has_time(4 * left.as_bytes().len().min(right.as_bytes().len())) => None,
            _ => (left == right).then_some(Ordering::Equal),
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
