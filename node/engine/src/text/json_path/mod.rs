//! JSONPath, and the older paths that do not begin with `$`: which values of a document are meant. Follows RedisJSON 2.8.

mod filter;
mod members;
mod parse;

use filter::Filter;
use members::MemberPath;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::cell::Cell;
use storage::value::json::{Item, View};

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
        self.items(root).map(Items::into_vec)
    }
    /// As [`Path::find`].
    #[inline]
    pub(crate) fn items<'a>(&self, root: Item<'a>) -> Option<Items<'a>> {
        match &self.way {
            Way::Members(members) => Some(members.find(root).map_or_else(Items::new, |item| [item].into())),
            Way::Steps(steps) => Search::all(root, steps),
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
        Search::new(root).follow(root, before, &mut |item| parent = Some(item));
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

/// Values that a path may visit, beside some for each byte of the document. It takes a third of a second. Each `..` of a path
/// multiplies them by the depth of the document.
const VISITS_MAX: usize = 1 << 24;
const VISITS_OF_BYTE: usize = 16;

struct Search<'a> {
    root: Item<'a>,
    left: Cell<usize>,
}

impl<'a> Search<'a> {
    fn new(root: Item<'a>) -> Search<'a> {
        let visits = VISITS_MAX + root.as_bytes().len() * VISITS_OF_BYTE;
        Search { root, left: Cell::new(visits) }
    }

    /// The values to which the steps lead from the root. `None`: there are too many ways.
    fn all(root: Item<'a>, steps: &[Step]) -> Option<Items<'a>> {
        let (search, mut found) = (Search::new(root), Items::new());
        search.follow(root, steps, &mut |item| found.push(item));
        (search.left.get() > 0).then_some(found)
    }

    /// Calls `found` with the values to which the steps lead from `item`.
    fn follow(&self, item: Item<'a>, steps: &[Step], found: &mut dyn FnMut(Item<'a>)) {
        let Some((step, rest)) = steps.split_first() else { return found(item) };
        let Some(left) = self.left.get().checked_sub(1) else { return };
        self.left.set(left);
        match step {
            Step::To(selector) => self.select(selector, item, &mut |next| self.follow(next, rest, found)),
            Step::Within(selector) => {
                self.select(selector, item, &mut |next| self.follow(next, rest, found));
                if let View::Array(members) | View::Object(members) = item.view() {
                    members.items().for_each(|member| self.follow(member, steps, found));
                }
            }
        }
    }

    fn select(&self, selector: &Selector, item: Item<'a>, found: &mut dyn FnMut(Item<'a>)) {
        match (selector, item.view()) {
            (Selector::Names(names), View::Object(members)) => {
                names.iter().filter_map(|name| members.get(name)).for_each(found);
            }
            (Selector::Places(places), View::Array(members)) => {
                let count = members.len();
                let at = |place: &i64| from_end(*place, count).filter(|at| *at < count);
                places.iter().filter_map(at).filter_map(|at| members.items().nth(at)).for_each(found);
            }
            (Selector::Range { from, to, by }, View::Array(members)) => {
                let count = members.len();
                let end =
                    |place: &Option<i64>, other| place.map_or(Some(other), |place| from_end(place, count));
                let (from, to) = (end(from, 0).unwrap_or(count), end(to, count).unwrap_or(count));
                members.items().take(to).skip(from).step_by(*by).for_each(found);
            }
            (Selector::All, View::Array(members) | View::Object(members)) => members.items().for_each(found),
            (Selector::Filter(filter), View::Array(members) | View::Object(members)) => {
                members.items().filter(|item| filter.holds(self, *item)).for_each(found);
            }
            (Selector::Filter(filter), _) if filter.holds(self, item) => found(item),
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
