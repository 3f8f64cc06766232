//! A sorted set of byte strings: a B+ tree whose nodes are shared between versions. Inner nodes count their keys, so the size of a
//! range costs two searches, and a reader needs no stack: it finds the next leaf by its rank.
//!
//! Nodes are freed when they are empty and never merged. A leaf has no spare room, so a sparse one wastes little.

use super::account::{Account, prefetch_counts};
use super::leaf::{Key, KeyBytes, Leaf, common_prefix};
use super::tree::Item;
use crate::value::free_in_steps;
use arrayvec::ArrayVec;
use std::sync::Arc;

/// Choice: each change copies a leaf, and in a new version also the inner nodes above it.
const LEAF_BYTES_MAX: usize = 1024;
const WIDTH: usize = 32;

#[derive(Clone, Default)]
pub(super) struct Ordered(Option<Node>);

#[derive(Clone)]
enum Node {
    Leaf(Arc<[u8]>),
    Inner(Arc<Inner>),
}

struct Inner {
    /// A [`Leaf`] with the lower bound of each child but the first.
    bounds: Arc<[u8]>,
    /// Each with the number of keys in it and in those before it.
    children: ArrayVec<(Node, u64), WIDTH>,
}

enum Inserted {
    WasThere,
    Fits,
    /// A new right neighbour, and its lower bound.
    Split(Node, Vec<u8>),
}

/// The keys from one on.
pub(super) struct Cursor<'a> {
    set: &'a Ordered,
    pub leaf: Leaf<'a>,
    pub at: usize,
    /// Keys before the leaf.
    before: u64,
}

impl Item for Ordered {}

impl Ordered {
    pub fn len(&self) -> u64 {
        self.0.as_ref().map_or(0, Node::len)
    }

    /// From the first key that is not below this one.
    pub fn seek(&self, key: &[u8]) -> Cursor<'_> {
        let mut cursor = self.descend(|inner, _| inner.place_of(key));
        cursor.at = cursor.leaf.search(key).unwrap_or_else(|at| at);
        cursor
    }
    /// Behind so many keys, which must be there.
    pub fn skip(&self, rank: u64) -> Cursor<'_> {
        let mut cursor = self.descend(|inner, before| {
            inner.children.partition_point(|child| before + child.1 <= rank).min(inner.children.len() - 1)
        });
        cursor.at = (rank - cursor.before) as usize;
        cursor
    }
    #[inline]
    fn descend(&self, choose: impl Fn(&Inner, u64) -> usize) -> Cursor<'_> {
        let (mut node, mut before) = (self.0.as_ref(), 0);
        while let Some(Node::Inner(inner)) = node {
            let place = choose(inner, before);
            (node, before) = (Some(&inner.children[place].0), before + inner.keys_before(place));
        }
        let leaf = if let Some(Node::Leaf(bytes)) = node { Leaf::of(bytes) } else { Leaf::EMPTY };
        Cursor { set: self, leaf, at: 0, before }
    }

    /// `shares_prefix`: as of [`Leaf::build`], and always the same for one set.
    pub fn insert(&mut self, key: &[u8], shares_prefix: bool, account: &mut Account) {
        let Some(mut root) = self.0.take() else {
            self.0 = Some(Node::Leaf(account.add(Leaf::build(&[Key(&[], key)], shares_prefix))));
            return;
        };
        if let Inserted::Split(right, bound) = root.insert(key, shares_prefix, account) {
            root = Node::inner(&[Key(&[], &bound)], &mut [root, right].into_iter(), account);
        }
        self.0 = Some(root);
    }

    pub fn remove(&mut self, key: &[u8], account: &mut Account) {
        let Some(mut root) = self.0.take() else { return };
        root.remove(key, account);
        while let Node::Inner(inner) = &root
            && let [(only, _)] = &inner.children[..]
        {
            root.uncount(account);
            root = only.clone();
        }
        if root.len() == 0 { root.uncount(account) } else { self.0 = Some(root) }
    }
}

impl Node {
    fn inner(bounds: &[Key<'_>], children: &mut dyn Iterator<Item = Node>, account: &mut Account) -> Node {
        let (bounds, mut keys) = (account.add(Leaf::build(bounds, true)), 0);
        let counted = children.map(|child| {
            keys += child.len();
            (child, keys)
        });
        Node::Inner(account.add(Arc::new(Inner { bounds, children: counted.collect() })))
    }
    fn len(&self) -> u64 {
        match self {
            Node::Leaf(bytes) => Leaf::of(bytes).len() as u64,
            Node::Inner(inner) => inner.keys_before(inner.children.len()),
        }
    }
    /// Without its children.
    fn uncount(&self, account: &mut Account) {
        match self {
            Node::Leaf(bytes) => account.remove(bytes),
            Node::Inner(inner) => {
                account.remove(inner);
                account.remove(&inner.bounds);
            }
        }
    }

    fn insert(&mut self, key: &[u8], shares_prefix: bool, account: &mut Account) -> Inserted {
        let inner = match self {
            Node::Leaf(bytes) => return insert_in_leaf(bytes, key, shares_prefix, account),
            Node::Inner(inner) => account.own(inner),
        };
        let place = inner.place_of(key);
        let inserted = inner.children[place].0.insert(key, shares_prefix, account);
        if !matches!(inserted, Inserted::WasThere) {
            inner.children[place..].iter_mut().for_each(|child| child.1 += 1);
        }
        match inserted {
            Inserted::Split(right, bound) => inner.adopt(place, right, &bound, account),
            other => other,
        }
    }

    /// Whether the key was there.
    fn remove(&mut self, key: &[u8], account: &mut Account) -> bool {
        let inner = match self {
            Node::Leaf(bytes) => {
                let leaf = Leaf::of(bytes);
                let Ok(smaller) = leaf.search(key).map(|at| leaf.without(at)) else { return false };
                account.replace(bytes, smaller);
                return true;
            }
            Node::Inner(inner) => account.own(inner),
        };
        let place = inner.place_of(key);
        if !inner.children[place].0.remove(key, account) {
            return false;
        }
        inner.children[place..].iter_mut().for_each(|child| child.1 -= 1);
        if inner.children[place].0.len() == 0 {
            inner.children.remove(place).0.uncount(account);
            if !inner.children.is_empty() {
                let bounds = Leaf::of(&inner.bounds).without(place.saturating_sub(1));
                account.replace(&mut inner.bounds, bounds);
            }
        }
        true
    }
}

fn insert_in_leaf(bytes: &mut Arc<[u8]>, key: &[u8], shares_prefix: bool, account: &mut Account) -> Inserted {
    let leaf = Leaf::of(bytes);
    let Err(at) = leaf.search(key) else { return Inserted::WasThere };
    let suffix = key.strip_prefix(leaf.prefix);
    if let Some(suffix) = suffix.filter(|suffix| bytes.len() + 2 + suffix.len() <= LEAF_BYTES_MAX) {
        let larger = leaf.with(at, suffix);
        account.replace(bytes, larger);
        return Inserted::Fits;
    }
    let (mut keys, mut inserted) = (leaf.keys(), Inserted::Fits);
    keys.insert(at, Key(&[], key));
    if Leaf::built_bytes(&keys, shares_prefix) > LEAF_BYTES_MAX {
        // A key without the prefix is the first or the last. It goes alone, because it would make all others longer.
        let cut = if suffix.is_none() { at.max(1) } else { keys.len() / 2 };
        let bound = keys[cut].bytes().take(common_prefix(&keys[cut - 1..=cut]).len() + 1).collect();
        inserted = Inserted::Split(Node::Leaf(account.add(Leaf::build(&keys[cut..], shares_prefix))), bound);
        keys.truncate(cut);
    }
    let left = Leaf::build(&keys, shares_prefix);
    account.replace(bytes, left);
    inserted
}

impl Inner {
    #[inline]
    fn place_of(&self, key: &[u8]) -> usize {
        Leaf::of(&self.bounds).search(key).map_or_else(|at| at, |at| at + 1)
    }
    #[inline]
    fn keys_before(&self, place: usize) -> u64 {
        place.checked_sub(1).map_or(0, |before| self.children[before].1)
    }

    /// Takes in what was split off the child at `place`.
    fn adopt(&mut self, place: usize, right: Node, bound: &[u8], account: &mut Account) -> Inserted {
        let keys = self.children[place].1;
        self.children[place].1 -= right.len();
        self.children.insert(place + 1, (right, keys));
        let (mut bounds, mut inserted) = (Leaf::of(&self.bounds).keys(), Inserted::Fits);
        bounds.insert(place, Key(&[], bound));
        if self.children.is_full() {
            let mut moved = self.children.drain(WIDTH / 2..).map(|child| child.0);
            let right = Node::inner(&bounds[WIDTH / 2..], &mut moved, account);
            inserted = Inserted::Split(right, bounds[WIDTH / 2 - 1].bytes().collect());
            bounds.truncate(WIDTH / 2 - 1);
        }
        let bounds = Leaf::build(&bounds, true);
        account.replace(&mut self.bounds, bounds);
        inserted
    }
}

impl Clone for Inner {
    fn clone(&self) -> Inner {
        for (child, _) in &self.children {
            match child {
                Node::Leaf(bytes) => prefetch_counts(bytes),
                Node::Inner(inner) => prefetch_counts(inner),
            }
        }
        Inner { bounds: self.bounds.clone(), children: self.children.clone() }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        free_in_steps::freed(self.children.len() as u32);
    }
}

impl<'a> Cursor<'a> {
    /// The key behind so many, which must be there. It is found at once in the leaf of the last one.
    #[inline]
    pub fn key_at(&mut self, rank: u64) -> Key<'a> {
        if !(self.before..self.before + self.leaf.len() as u64).contains(&rank) {
            *self = self.set.skip(rank);
        }
        self.leaf.key((rank - self.before) as usize)
    }
    /// Keys before the next one.
    #[inline]
    pub fn rank(&self) -> u64 {
        self.before + self.at as u64
    }
}

impl<'a> Iterator for Cursor<'a> {
    type Item = Key<'a>;

    #[inline]
    fn next(&mut self) -> Option<Key<'a>> {
        if self.at == self.leaf.len() {
            *self = self.set.skip(self.rank());
            if self.at == self.leaf.len() {
                return None;
            }
        }
        self.at += 1;
        Some(self.leaf.key(self.at - 1))
    }
}

/// A key of these parts, which must fit.
pub(super) fn key_of(parts: &[&[u8]]) -> KeyBytes {
    let mut key = KeyBytes::new();
    parts.iter().for_each(|part| key.try_extend_from_slice(part).expect("the caller has cut it"));
    key
}

#[cfg(test)]
impl Ordered {
    pub fn recount(&self) -> usize {
        use super::account::bytes_of;
        match &self.0 {
            None => 0,
            Some(Node::Leaf(bytes)) => bytes_of(bytes),
            Some(Node::Inner(inner)) => {
                let children = inner.children.iter().map(|child| Ordered(Some(child.0.clone())).recount());
                bytes_of(inner) + bytes_of(&inner.bounds) + children.sum::<usize>()
            }
        }
    }
}
