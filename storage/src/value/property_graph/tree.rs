//! Items by number, in a radix tree of counted references. A change copies the shared nodes on its way down.
//! The tree is as high as its numbers need: item 0 alone takes no node.

use super::account::{Account, prefetch_counts};
use crate::value::free_in_steps;
use std::sync::Arc;

/// Choice: copying a node touches the count of each child, which is a cache miss. Readers find the upper levels in the cache.
const BITS: u32 = 4;
const WIDTH: usize = 1 << BITS;

#[derive(Clone)]
pub(super) struct Tree<T> {
    root: Node<T>,
    /// Of the numbers that fit.
    bits: u32,
}

#[derive(Clone)]
enum Node<T> {
    Item(T),
    Inner(Option<Arc<Children<T>>>),
}

struct Children<T>([Node<T>; WIDTH]);

pub(super) trait Item: Clone {
    /// Asks the CPU for what a clone will touch.
    fn prefetch(&self) {}
}

impl<T: ?Sized> Item for Arc<T> {
    fn prefetch(&self) {
        prefetch_counts(self);
    }
}

impl<T> Default for Tree<T> {
    fn default() -> Tree<T> {
        Tree { root: Node::EMPTY, bits: 0 }
    }
}

impl<T: Item> Tree<T> {
    #[inline]
    pub fn get(&self, number: u32) -> Option<&T> {
        let (mut node, mut bits) = (&self.root, self.bits);
        if u64::from(number) >> bits != 0 {
            return None;
        }
        loop {
            match node {
                Node::Item(item) => return Some(item),
                Node::Inner(children) => {
                    let children = children.as_ref()?;
                    bits -= BITS;
                    node = &children.0[(number >> bits) as usize % WIDTH];
                }
            }
        }
    }

    /// The first item with this number or a higher one.
    pub fn first_from(&self, number: u32) -> Option<(u32, &T)> {
        if u64::from(number) >> self.bits == 0 { self.root.first_from(number, self.bits) } else { None }
    }

    /// Lets `change` add, change or take an item. Nodes without items are freed.
    pub fn change(
        &mut self,
        number: u32,
        account: &mut Account,
        change: &mut dyn FnMut(&mut Option<T>, &mut Account),
    ) {
        while u64::from(number) >> self.bits != 0 {
            if !self.root.is_empty() {
                let mut children = Children([Node::EMPTY; WIDTH]);
                std::mem::swap(&mut children.0[0], &mut self.root);
                self.root = Node::Inner(Some(account.add(Arc::new(children))));
            }
            self.bits += BITS;
        }
        self.root.change(number, self.bits, account, change);
    }
}

impl<T> Node<T> {
    const EMPTY: Node<T> = Node::Inner(None);

    fn is_empty(&self) -> bool {
        matches!(self, Node::Inner(None))
    }

    fn first_from(&self, number: u32, bits: u32) -> Option<(u32, &T)> {
        let children = match self {
            Node::Item(item) => return Some((number, item)),
            Node::Inner(children) => children.as_ref()?,
        };
        let bits = bits - BITS;
        let mut later = children.0[(number >> bits) as usize % WIDTH..].iter().zip(0..);
        later.find_map(|(child, step)| child.first_from(number.max(((number >> bits) + step) << bits), bits))
    }
}

impl<T: Item> Node<T> {
    fn change(
        &mut self,
        number: u32,
        bits: u32,
        account: &mut Account,
        change: &mut dyn FnMut(&mut Option<T>, &mut Account),
    ) {
        let (Node::Inner(inner), Some(bits)) = (&mut *self, bits.checked_sub(BITS)) else {
            let mut item = match std::mem::replace(self, Node::EMPTY) {
                Node::Item(item) => Some(item),
                Node::Inner(_) => None,
            };
            change(&mut item, account);
            *self = item.map_or(Node::EMPTY, Node::Item);
            return;
        };
        let children = inner.get_or_insert_with(|| account.add(Arc::new(Children([Node::EMPTY; WIDTH]))));
        let child = &mut account.own(children).0[(number >> bits) as usize % WIDTH];
        child.change(number, bits, account, change);
        if child.is_empty() && children.0.iter().all(Node::is_empty) {
            account.remove(children);
            *inner = None;
        }
    }
}

impl<T: Item> Clone for Children<T> {
    fn clone(&self) -> Children<T> {
        for child in &self.0 {
            match child {
                Node::Item(item) => item.prefetch(),
                Node::Inner(children) => children.iter().for_each(prefetch_counts),
            }
        }
        Children(self.0.clone())
    }
}

impl<T> Drop for Children<T> {
    fn drop(&mut self) {
        free_in_steps::freed(WIDTH as u32);
    }
}

#[cfg(test)]
impl<T> Tree<T> {
    pub fn recount(&self, of_item: fn(&T) -> usize) -> usize {
        let (mut nodes, mut bytes) = (vec![&self.root], 0);
        while let Some(node) = nodes.pop() {
            match node {
                Node::Item(item) => bytes += of_item(item),
                Node::Inner(Some(children)) => {
                    bytes += super::account::bytes_of(children);
                    nodes.extend(&children.0);
                }
                Node::Inner(None) => {}
            }
        }
        bytes
    }
}
