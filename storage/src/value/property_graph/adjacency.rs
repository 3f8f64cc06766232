//! The edges of each node in one direction, sorted by type, other end and id. A short list is a run. The list of a hub is a sorted
//! tree of its own, so that no change copies it whole.

use super::account::Account;
use super::ordered::Ordered;
use super::runs::{RUN_BYTES_MAX, Runs};
use super::tree::Tree;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    Out,
    In,
}

/// An edge as one of its ends sees it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Link {
    pub label: u16,
    pub other: u32,
    pub edge: u32,
}

/// Big-endian, so that the bytes have the order of the links.
type Packed = [u8; LINK_BYTES];
const LINK_BYTES: usize = 10;
const SHORT_MAX: usize = 128;
const _: () = assert!(SHORT_MAX * LINK_BYTES <= RUN_BYTES_MAX);
/// The run of a hub. A node stays one until it has no links.
const HUB: &[u8] = &[0];

impl Link {
    fn packed(self) -> Packed {
        let number = u128::from(place(self.label, self.other)) << 32 | u128::from(self.edge);
        *number.to_be_bytes().last_chunk().expect("it is longer")
    }
    #[inline]
    fn of(&[a, b, c, d, e, f, g, h, i, j]: &Packed) -> Link {
        Link {
            label: u16::from_be_bytes([a, b]),
            other: u32::from_be_bytes([c, d, e, f]),
            edge: u32::from_be_bytes([g, h, i, j]),
        }
    }
}

/// The order of links without their ids.
#[inline]
fn place(label: u16, other: u32) -> u64 {
    u64::from(label) << 32 | u64::from(other)
}
#[inline]
fn place_of(link: &Packed) -> u64 {
    u64::from_be_bytes(*link.first_chunk().expect("it is longer")) >> 16
}

#[derive(Clone, Default)]
pub(super) struct Adjacency {
    pub runs: Runs,
    hubs: Tree<Ordered>,
}

#[derive(Clone, Copy)]
pub(super) enum List<'a> {
    Short(&'a [Packed]),
    Hub(&'a Ordered),
}

impl Adjacency {
    #[inline(always)]
    pub fn list(&self, node: u32) -> List<'_> {
        let run = self.runs.get(node);
        if run.len() == HUB.len() { List::Hub(self.hub(node)) } else { List::Short(run.as_chunks().0) }
    }
    fn hub(&self, node: u32) -> &Ordered {
        self.hubs.get(node).expect("its run says so")
    }

    pub fn add(&mut self, node: u32, link: Link, account: &mut Account) {
        let moved = match self.list(node) {
            List::Short(links) if links.len() < SHORT_MAX => {
                let at = links.partition_point(|other| Link::of(other) < link);
                return self.runs.splice(node, at * LINK_BYTES, 0, &link.packed(), account);
            }
            List::Short(links) => links.to_vec(),
            List::Hub(_) => Vec::new(),
        };
        if !moved.is_empty() {
            self.runs.set(node, HUB, account);
        }
        self.hubs.change(node, account, &mut |hub, account| {
            for link in moved.iter().chain([&link.packed()]) {
                hub.get_or_insert_default().insert(link, false, account);
            }
        });
    }

    pub fn remove(&mut self, node: u32, link: Link, account: &mut Account) {
        if let List::Short(links) = self.list(node) {
            let at = links.binary_search_by_key(&link, Link::of).expect("each edge has its links");
            return self.runs.splice(node, at * LINK_BYTES, LINK_BYTES, &[], account);
        }
        self.hubs.change(node, account, &mut |hub, account| {
            hub.as_mut().expect("its run says so").remove(&link.packed(), account);
            if hub.take_if(|hub| hub.len() == 0).is_some() {
                self.runs.set(node, &[], account);
            }
        });
    }
}

impl<'a> List<'a> {
    #[inline(always)]
    pub fn links(self, label: Option<u16>) -> Links<'a> {
        match (self, label) {
            (List::Short(links), None) => Links::short(links),
            (List::Short(links @ ([first, .., last] | [first @ last])), Some(label))
                if Link::of(first).label == label && Link::of(last).label == label =>
            {
                Links::short(links)
            }
            (List::Hub(hub), None) => {
                Links { near: &[], rest: Rest::Hub { hub, next: 0, end: hub.len() as u32 } }
            }
            (_, Some(label)) => self.between(place(label, 0), place(label, u32::MAX)),
        }
    }

    #[inline(always)]
    pub fn links_to(self, label: Option<u16>, other: u32) -> Links<'a> {
        match (self, label) {
            (_, None) => Links { near: &[], rest: Rest::To { list: self, next: 0, other } },
            (List::Short(links), Some(label)) => {
                let rest = &links[self.rank(place(label, other)) as usize..];
                Links::short(
                    &rest[..rest.iter().take_while(|link| place_of(link) == place(label, other)).count()],
                )
            }
            (List::Hub(_), Some(label)) => {
                self.between(place(label, other), place(label, other.saturating_add(1)))
            }
        }
    }

    fn between(self, from: u64, to: u64) -> Links<'a> {
        let (next, end) = (self.rank(from), self.rank(to));
        match self {
            List::Short(links) => Links::short(&links[next as usize..end as usize]),
            List::Hub(hub) => Links { near: &[], rest: Rest::Hub { hub, next, end } },
        }
    }
    /// Links before a [`place`].
    #[inline]
    fn rank(self, place: u64) -> u32 {
        match self {
            List::Short(links) => links.partition_point(|link| place_of(link) < place) as u32,
            List::Hub(hub) => hub.seek(&place.to_be_bytes()[2..]).rank() as u32,
        }
    }
    /// The links from a rank on that lie side by side.
    fn piece(self, rank: u32) -> &'a [Packed] {
        match self {
            List::Short(links) => &links[rank as usize..],
            List::Hub(hub) => {
                let cursor = hub.skip(rank.into());
                cursor.leaf.suffixes(cursor.at..cursor.leaf.len()).as_chunks().0
            }
        }
    }
}

/// Links of one node, in their order. The default has none.
#[derive(Clone, Default)]
pub struct Links<'a> {
    near: &'a [Packed],
    rest: Rest<'a>,
}

/// `next` and `end` are ranks.
#[derive(Clone, Copy, Default)]
enum Rest<'a> {
    #[default]
    Nothing,
    Hub {
        hub: &'a Ordered,
        next: u32,
        end: u32,
    },
    /// Those of any type that lead to one node.
    To {
        list: List<'a>,
        next: u32,
        other: u32,
    },
}

impl<'a> Links<'a> {
    #[inline]
    fn short(near: &'a [Packed]) -> Links<'a> {
        Links { near, rest: Rest::Nothing }
    }
}

impl<'a> Rest<'a> {
    /// Empty at the end.
    fn next_piece(&mut self) -> &'a [Packed] {
        match self {
            Rest::Hub { hub, next, end } if *next < *end => {
                let piece = List::Hub(hub).piece(*next);
                let len = (piece.len() as u32).min(*end - *next);
                *next += len;
                return &piece[..len as usize];
            }
            Rest::To { list, next, other } => {
                while let piece @ [first, ..] = list.piece(*next) {
                    let len = piece.iter().take_while(|link| Link::of(link).other == *other).count();
                    if len > 0 {
                        *next += len as u32;
                        return &piece[..len];
                    }
                    // No type has the highest number.
                    let first = Link::of(first);
                    *next = list.rank(place(first.label + u16::from(first.other > *other), *other));
                }
            }
            _ => {}
        }
        &[]
    }
}

impl Iterator for Links<'_> {
    type Item = Link;

    #[inline]
    fn next(&mut self) -> Option<Link> {
        if self.near.is_empty() && !matches!(self.rest, Rest::Nothing) {
            self.near = self.rest.next_piece();
        }
        self.near.split_off_first().map(Link::of)
    }
    fn nth(&mut self, mut skipped: usize) -> Option<Link> {
        if let Rest::Hub { next, end, .. } = &mut self.rest
            && skipped >= self.near.len()
        {
            *next += (skipped - self.near.len()).min((*end - *next) as usize) as u32;
            (self.near, skipped) = (&[], 0);
        }
        let near = skipped.min(self.near.len());
        self.near = &self.near[near..];
        (near..skipped).try_for_each(|_| self.next().map(drop))?;
        self.next()
    }
    #[inline]
    fn size_hint(&self) -> (usize, Option<usize>) {
        let len = match self.rest {
            Rest::Nothing => self.near.len(),
            Rest::Hub { next, end, .. } => self.near.len() + (end - next) as usize,
            Rest::To { .. } => return (self.near.len(), None),
        };
        (len, Some(len))
    }
}

#[cfg(test)]
impl Adjacency {
    pub fn recount(&self) -> usize {
        self.runs.recount() + self.hubs.recount(Ordered::recount)
    }
}
