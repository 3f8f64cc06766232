//! The record of a large value whose elements come one by one. Its bytes are ready in pieces.

use super::kind;
use super::listpack;
use super::write::{
    Access, Encoding, Format, NODE_BYTES, PlainRecords, put_head, put_len, put_node, put_string,
};
use crate::value::ValueRef;
use crate::value::saving::Element;

/// See the module's head. The elements of a list come in order, all others in any.
#[derive(Default)]
pub(crate) struct LargeRecord {
    ready: PlainRecords,
    kind: u8,
    /// The soonest time at which a field expires.
    soonest: i64,
    /// Elements that are missing.
    left: u64,
    /// A node of a list, how many elements it has, and how many it gets.
    node: Option<listpack::Writer>,
    node_len: u64,
    node_len_max: u64,
}

impl LargeRecord {
    /// Writes what stands before the elements.
    pub fn begin(
        format: &Format,
        key: &[u8],
        value: ValueRef<'_>,
        expire_ms: Option<i64>,
        access: Access,
    ) -> LargeRecord {
        let mut record = LargeRecord { left: value.elements(), ..LargeRecord::default() };
        let PlainRecords { bytes: out, plain } = &mut record.ready;
        record.kind = put_head(out, &Encoding::plain_first(format, plain), key, value, expire_ms, access);
        match value {
            ValueRef::List(list) if record.kind == kind::LIST_QUICKLIST_2 => {
                // Their number stands before them: equally many elements each, of about a node's bytes.
                let bytes_of_one = (list.heap_bytes() / list.len().max(1)).max(1);
                record.node_len_max = (NODE_BYTES / bytes_of_one).max(1) as u64;
                put_len(out, record.left.div_ceil(record.node_len_max));
            }
            ValueRef::Hash(hash) => {
                record.soonest = hash.next_expiry().unwrap_or(0);
                if record.kind == kind::HASH_METADATA {
                    out.extend_from_slice(&(record.soonest as u64).to_le_bytes());
                }
                put_len(out, record.left);
            }
            ValueRef::List(_) | ValueRef::Set(_) | ValueRef::ZSet(_) => put_len(out, record.left),
            ValueRef::Stream(_) | ValueRef::Array(_) => unreachable!("they are written whole"),
            ValueRef::Str(_) | ValueRef::Model(_) | ValueRef::Cold(_) => {
                unreachable!("they have records of their own")
            }
        }
        record
    }

    /// Adds an element. Returns how many are missing.
    pub fn add(&mut self, format: &Format, element: Element<'_>) -> u64 {
        let PlainRecords { bytes: out, plain } = &mut self.ready;
        let encoding = Encoding::plain_first(format, plain);
        self.left = self.left.checked_sub(1).expect("a snapshot gets each element once");
        match element {
            Element::Member(member) => put_string(out, member, &encoding),
            Element::Field(field, value, expiry) => {
                if self.kind == kind::HASH_METADATA {
                    // Counted from the soonest, which is 1; 0 is none.
                    put_len(out, expiry.map_or(0, |at| (at - self.soonest + 1) as u64));
                }
                put_string(out, field, &encoding);
                put_string(out, value, &encoding);
                if self.kind == kind::VALKEY_HASH_2 {
                    out.extend_from_slice(&expiry.unwrap_or(-1).to_le_bytes());
                }
            }
            Element::Scored(member, score) => {
                put_string(out, member, &encoding);
                out.extend_from_slice(&score.to_le_bytes());
            }
            Element::Entry(entry) if self.node_len_max == 0 => put_string(out, entry, &encoding),
            Element::Entry(entry) => {
                let node = self.node.get_or_insert_with(listpack::Writer::new);
                node.push(entry);
                self.node_len += 1;
                if self.node_len == self.node_len_max || self.left == 0 {
                    self.node_len = 0;
                    put_node(out, node, &encoding);
                }
            }
        }
        self.left
    }

    /// Bytes that are ready.
    pub fn ready_len(&self) -> usize {
        self.ready.bytes.len()
    }
    /// Takes them.
    pub fn take_ready(&mut self) -> PlainRecords {
        std::mem::take(&mut self.ready)
    }
}
