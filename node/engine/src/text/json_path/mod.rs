//! JSONPath, and the older paths that do not begin with `$`: which values of a document are meant. Follows RedisJSON 2.8.

mod disputed;
mod filter;
mod members;
mod parse;

use crate::Error;
use crate::keys::budget::Budget;
use filter::Filter;
use members::MemberPath;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::cell::Cell;
use storage::value::json::{Item, Members, View};

/// A path that was read.
pub struct Path<'t> {
    text: &'t [u8],
    way: Way<'t>,
    is_legacy: bool,
}

enum Way<'t> {
    Members(MemberPath<'t>),
    Steps(Vec<Step>),
}

/// Values that a path leads to. Most lead to one, which takes no allocation.
pub(crate) type Items<'a> = SmallVec<[Item<'a>; 1]>;

/// From a value to others.
#[derive(Debug, PartialEq)]
enum Step {
    To(Selector),
    /// From the value itself, and from all within it.
    Within(Selector),
}

#[derive(Debug, PartialEq)]
enum Selector {
    Names(SmallVec<[SmallVec<[u8; 16]>; 1]>),
    Places(Vec<i64>),
    Range { from: Option<i64>, to: Option<i64>, by: usize },
    All,
    Filter(Filter),
}

/// What a path that leads nowhere could make.
pub enum New<'p> {
    /// A member of the object that the steps before lead to.
    Member(&'p [u8]),
    /// An element, which only ARRAPPEND and ARRINSERT make.
    Element,
}

impl<'t> Path<'t> {
    /// `Err`: where the text is no path.
    pub fn parse(text: &'t [u8]) -> Result<Path<'t>, String> {
        let is_legacy = !matches!(text, [b'$'] | [b'$', b'.' | b'[', ..]);
        let way = match MemberPath::of(text) {
            Some(members) => Way::Members(members),
            None => Way::Steps(parse::steps(&full_text(text, is_legacy))?),
        };
        Ok(Path { text, way, is_legacy })
    }
    /// The whole document, as when no path is given.
    pub fn root() -> Path<'static> {
        Path { text: b".", way: Way::Steps(Vec::new()), is_legacy: true }
    }

    /// It means one value, and not a list.
    pub fn is_legacy(&self) -> bool {
        self.is_legacy
    }
    pub fn is_root(&self) -> bool {
        matches!(&self.way, Way::Steps(steps) if steps.is_empty())
    }
    /// As the client wrote it.
    pub fn text(&self) -> &'t [u8] {
        self.text
    }
    /// With the `$` that older paths leave out.
    pub fn full_text(&self) -> Vec<u8> {
        full_text(self.text, self.is_legacy).into_owned()
    }

    /// The values that it leads to, in the order of their steps. Some may be there twice. `None`: there are too many ways.
    pub fn find<'a>(&self, root: Item<'a>) -> Option<Vec<Item<'a>>> {
        let budget = Budget::in_place();
        budget.allow_for(root.as_bytes().len());
        self.items(root, &budget).ok().map(Items::into_vec)
    }
    /// As [`Path::find`], at the cost of a command's budget.
    #[inline]
    pub(crate) fn items<'a>(&self, root: Item<'a>, budget: &Budget) -> Result<Items<'a>, Error> {
        match &self.way {
            Way::Members(members) => {
                budget.spend(root.as_bytes().len() / BYTES_IN_NS)?;
                Ok(members.find(root).map_or_else(Items::new, |item| [item].into()))
            }
            Way::Steps(steps) => Search::new(root, budget).all(steps),
        }
    }

    /// The object or array in which it could make something new, and what. `None`: it is not known which.
    pub fn parent<'a>(&self, root: Item<'a>) -> Option<(Option<Item<'a>>, New<'_>)> {
        let steps = match &self.way {
            Way::Members(members) => return Some((members.parent(root), New::Member(members.last()))),
            Way::Steps(steps) => steps,
        };
        let (last, before) = steps.split_last()?;
        let is_one = |step: &Step| match step {
            Step::To(Selector::Names(names)) => names.len() == 1,
            Step::To(Selector::Places(places)) => places.len() == 1,
            _ => false,
        };
        if !steps.iter().all(is_one) {
            return None;
        }
        let mut parent = None;
        // Each step leads to one value, further down.
        Search::new(root, &Budget::unlimited()).follow(root, before, &mut |item| parent = Some(item));
        Some((
            parent,
            match last {
                Step::To(Selector::Names(names)) => New::Member(&names[0]),
                _ => New::Element,
            },
        ))
    }
}

fn full_text(text: &[u8], is_legacy: bool) -> Cow<'_, [u8]> {
    match text {
        _ if !is_legacy => text.into(),
        [b'.'] => b"$".into(),
        [b'.', ..] => [b"$", text].concat().into(),
        _ => [b"$.", text].concat().into(),
    }
}

/// To visit a value, and to step over a member on the way to another.
const VISIT_NS: usize = 20;
const MEMBER_NS: usize = 3;
/// Bytes of a document that are stepped over or compared in that time.
const BYTES_IN_NS: usize = 16;
/// Steps in progress at a time. A document has 127 levels, and a filter may begin at its root again.
const DEPTH_MAX: usize = 512;
const TOO_DEEP: Error = Error::text("ERR The path goes deeper than its limit of 512 levels");

struct Search<'a, 'b> {
    root: Item<'a>,
    budget: &'b Budget,
    depth: Cell<usize>,
    /// See [`Path::is_disputed`].
    is_disputed: Cell<bool>,
}

impl<'a, 'b> Search<'a, 'b> {
    fn new(root: Item<'a>, budget: &'b Budget) -> Search<'a, 'b> {
        Search { root, budget, depth: Cell::new(0), is_disputed: Cell::new(false) }
    }

    /// The values to which the steps lead from the root.
    fn all(&self, steps: &[Step]) -> Result<Items<'a>, Error> {
        let (mut found, budget) = (Items::new(), self.budget);
        self.follow(self.root, steps, &mut |item| {
            if budget.has_room(size_of::<Item<'_>>()) {
                found.push(item);
            }
        });
        budget.verdict().map(|()| found)
    }

    /// Calls `found` with the values to which the steps lead from `item`.
    fn follow(&self, item: Item<'a>, steps: &[Step], found: &mut dyn FnMut(Item<'a>)) {
        let Some((step, rest)) = steps.split_first() else { return found(item) };
        let (members, is_object) = match item.view() {
            _ if !self.budget.has_time(VISIT_NS) => return,
            View::Array(members) => (members, false),
            View::Object(members) => (members, true),
            _ => return self.judge_scalar(item, steps, found),
        };
        if self.depth.get() == DEPTH_MAX {
            self.budget.refuse(TOO_DEEP);
            return;
        }
        self.depth.update(|depth| depth + 1);
        let (Step::To(selector) | Step::Within(selector)) = step;
        self.select(selector, members, is_object, &mut |next| self.follow(next, rest, found));
        if let Step::Within(_) = step {
            self.each(members).for_each(|member| self.follow(member, steps, found));
        }
        self.depth.update(|depth| depth - 1);
    }

    /// Only filters lead on from a value without members, and they lead to that value.
    fn judge_scalar(&self, item: Item<'a>, steps: &[Step], found: &mut dyn FnMut(Item<'a>)) {
        let holds = |(Step::To(selector) | Step::Within(selector)): &Step| matches!(selector, Selector::Filter(filter) if filter.holds(self, item));
        if steps.iter().all(holds) {
            found(item);
        }
    }

    /// The members, for as long as the budget lasts.
    fn each(&self, members: Members<'a>) -> impl Iterator<Item = Item<'a>> {
        members.items().take_while(|_| self.budget.has_time(MEMBER_NS))
    }

    fn select(
        &self,
        selector: &Selector,
        members: Members<'a>,
        is_object: bool,
        found: &mut dyn FnMut(Item<'a>),
    ) {
        let (count, budget) = (members.len(), self.budget);
        match selector {
            Selector::Names(names) if is_object => {
                let names = names
                    .iter()
                    .take_while(|name| budget.has_time((1 + count) * (MEMBER_NS + name.len() / BYTES_IN_NS)));
                names.filter_map(|name| members.get(name)).for_each(found);
            }
            Selector::Places(places) if !is_object => {
                let places = places.iter().map(|place| from_end(*place, count).filter(|at| *at < count));
                let places = places.take_while(|at| budget.has_time(MEMBER_NS * (1 + at.unwrap_or(0))));
                places.filter_map(|at| members.items().nth(at?)).for_each(found);
            }
            Selector::Range { from, to, by } if !is_object => {
                let end =
                    |place: &Option<i64>, other| place.map_or(Some(other), |place| from_end(place, count));
                let (from, to) = (end(from, 0).unwrap_or(count), end(to, count).unwrap_or(count));
                self.each(members).take(to).skip(from).step_by(*by).for_each(found);
            }
            Selector::All => self.each(members).for_each(found),
            Selector::Filter(filter) => {
                for item in self.each(members).filter(|item| filter.holds(self, *item)) {
                    self.is_disputed.update(|is_disputed| is_disputed || is_object);
                    found(item);
                }
            }
            _ => {}
        }
    }
}

/// Places below zero count from the end, and stop at the beginning. `None`: no array has it.
fn from_end(place: i64, count: usize) -> Option<usize> {
    match place {
        0.. => usize::try_from(place).ok(),
        _ => Some(count.saturating_sub(usize::try_from(place.unsigned_abs()).unwrap_or(usize::MAX))),
    }
}

#[cfg(test)]
mod tests;
