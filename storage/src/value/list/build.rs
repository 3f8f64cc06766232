//! A list from entries that come in order: each node is written once, sealed, when its entries are known.

use super::List;
use super::block::Limit;
use super::node::{Node, entry_bytes};
use super::nodes::Nodes;
use crate::value::collection_ptr::Word;
use crate::value::packed;
use crate::value::thresholds::Thresholds;

/// Makes the nodes that [`List::push_back`] would.
pub(crate) struct ListBuilder {
    limit: Limit,
    nodes: Nodes,
    /// Up to `end` the entries of the next node, as a sealed one has them.
    entries: Vec<u8>,
    end: usize,
    /// Their number, and what they count as for the limit.
    len: usize,
    bytes: usize,
}

impl ListBuilder {
    pub(crate) fn new(thresholds: &Thresholds) -> ListBuilder {
        let limit = Limit::of(thresholds);
        ListBuilder { limit, nodes: Nodes::default(), entries: Vec::new(), end: 0, len: 0, bytes: 0 }
    }

    #[inline(always)] // most entries are a few bytes long
    pub(crate) fn push(&mut self, value: &[u8]) {
        let (need, end) = (value.len() + 1, self.end + value.len() + 1);
        if value.len() < 0x80
            && self.limit.admits(self.len + 1, self.bytes + need)
            && let Some([len, place @ ..]) = self.entries.get_mut(self.end..end)
        {
            *len = value.len() as u8;
            packed::copy_short(place, value);
            (self.end, self.len, self.bytes) = (end, self.len + 1, self.bytes + need);
            return;
        }
        self.push_any(value);
    }

    fn push_any(&mut self, value: &[u8]) {
        let need = entry_bytes(value.len());
        if !self.limit.admits(self.len + 1, self.bytes + need) {
            self.end_node();
        }
        if need > self.limit.bytes() {
            return self.push_alone(value);
        }
        let end = self.end + packed::entry_bytes(value.len());
        if end > self.entries.len() {
            self.entries.resize(end.next_power_of_two().max(128), 0);
        }
        packed::write_entry(&mut self.entries[self.end..end], value);
        (self.end, self.len, self.bytes) = (end, self.len + 1, self.bytes + need);
    }

    /// An entry that fills a node is copied once.
    #[cold]
    fn push_alone(&mut self, value: &[u8]) {
        let mut node = Node::default();
        node.push_back(value, self.limit.bytes());
        self.nodes.push_node(node);
    }

    fn end_node(&mut self) {
        if self.len > 0 {
            self.nodes.push_node(Node::sealed(&self.entries[..self.end], self.len));
        }
        (self.end, self.len, self.bytes) = (0, 0, 0);
    }

    pub(crate) fn finish(mut self) -> List {
        self.end_node();
        match self.nodes.take_only() {
            Some(node) => List { word: Word::small(node) },
            None if self.nodes.len() == 0 => List::new(),
            None => List { word: Word::big(Box::new(self.nodes)) },
        }
    }
}
