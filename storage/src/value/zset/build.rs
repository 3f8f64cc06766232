//! A sorted set from members that are in order: leaves are filled one after the other, and the inner nodes are put on top.
//!
//! Nothing is looked for in the tree, and no element moves.

use super::ZSet;
use super::arena::Arena;
use super::inner::{CHILDREN_MAX, Child, Inner};
use super::key::{Separator, encode};
use super::leaf::{LEAF_BYTES_MAX, Leaf, NONE, NewElement, element_bytes};
use super::tree::{Place, Tree};
use crate::value::collection_ptr::Word;
use crate::value::thresholds::Thresholds;
use std::cmp::Ordering;

/// Nodes are as full as after insertions in ascending order, so that the next insertion splits none.
const LEAF_BYTES: usize = LEAF_BYTES_MAX * 7 / 8;
const CHILDREN: usize = CHILDREN_MAX * 7 / 8;

impl ZSet {
    /// The set of these members, which are sorted for it. `None`: one of them is there twice. Panics on NaN.
    pub fn of_unsorted(members: &mut [(impl AsRef<[u8]>, f64)], thresholds: &Thresholds) -> Option<ZSet> {
        ZSet::sort(members);
        ZSet::of_sorted(members.iter().map(|(member, score)| (member.as_ref(), *score)), thresholds)
    }

    /// Sorts by score, then by member. It takes one pass where they are in this order or in its reverse.
    pub fn sort(members: &mut [(impl AsRef<[u8]>, f64)]) {
        members.sort_unstable_by(|a, b| match a.1.partial_cmp(&b.1).expect("a score is a number") {
            Ordering::Equal => a.0.as_ref().cmp(b.0.as_ref()),
            unequal => unequal,
        });
    }

    /// The set of members that ascend by score, then by member. `None`: one of them is there twice. Panics on NaN.
    pub fn of_sorted<'a>(
        members: impl IntoIterator<Item = (&'a [u8], f64)>,
        thresholds: &Thresholds,
    ) -> Option<ZSet> {
        let mut members = members.into_iter();
        if members.size_hint().0 > thresholds.zset_max_listpack_entries {
            let tree = Tree::of_sorted(members, thresholds.hash_seed)?;
            return Some(ZSet { word: Word::big(Box::new(tree)) });
        }
        let mut set = ZSet::new();
        members.all(|(member, score)| set.insert(member, score, thresholds).is_none()).then_some(set)
    }
}

impl Tree {
    /// There is at least one member.
    fn of_sorted<'a>(members: impl Iterator<Item = (&'a [u8], f64)>, seed: u64) -> Option<Tree> {
        let mut tree = Tree { leaves: Arena::default(), ..Tree::new(seed) };
        let (mut level, mut elements, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (member, score) in members {
            if bytes + element_bytes(member.len()) > LEAF_BYTES && !elements.is_empty() {
                level.push(tree.add_leaf(&elements, level.last())?);
                elements.clear();
                bytes = 0;
            }
            let hash = tree.hash(member);
            tree.index.prefetch_segment(hash);
            elements.push(NewElement { score: encode(score), hash, member });
            bytes += element_bytes(member.len());
        }
        level.push(tree.add_leaf(&elements, level.last())?);
        level[0].separator = Separator::default();
        while level.len() > 1 {
            level = tree.add_level(&level);
        }
        tree.root = level[0].id;
        assert!(tree.len() < u32::MAX as usize, "counts have 32 bits");
        Some(tree)
    }

    /// Adds a leaf behind the one before. `None`: one of its members is there already.
    fn add_leaf(&mut self, elements: &[NewElement<'_>], before: Option<&Child>) -> Option<Child> {
        let mut leaf = Leaf::of(elements);
        leaf.set_prev(before.map_or(NONE, |before| before.id));
        self.leaf_bytes += leaf.heap_bytes();
        let (separator, id) = (leaf.separator(), self.leaves.add(leaf));
        if let Some(before) = before {
            self.leaves.get_mut(before.id).set_next(id);
        }
        for (at, NewElement { hash, member, .. }) in elements.iter().enumerate() {
            // The entry of another member may have the same bits, and lead to this very element.
            let is_twice = |place: &Place| {
                let found = self.leaves.get(place.leaf()).find(*hash as u8, member);
                found.is_some_and(|(i, _)| (place.leaf(), i) != (id, at))
            };
            if self.index.find(*hash, is_twice).is_some() {
                return None;
            }
            self.index.insert(*hash, Place::new(*hash, id));
        }
        Some(Child { separator, id, count: elements.len() as u32 })
    }

    /// Adds inner nodes above two or more nodes. They get equally many children, so that none has only one.
    fn add_level(&mut self, below: &[Child]) -> Vec<Child> {
        self.height += 1;
        let nodes = below.len().div_ceil(CHILDREN);
        let node = |n: usize| {
            let children = &below[n * below.len() / nodes..(n + 1) * below.len() / nodes];
            let inner = Inner::new(children);
            Child { separator: children[0].separator, count: inner.sum(), id: self.inners.add(inner) }
        };
        (0..nodes).map(node).collect()
    }
}
