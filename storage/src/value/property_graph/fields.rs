//! A version as the changes that make it from nothing, in fields that are made one by one.
//!
//! Invariant: field number `n` is valid as the effects of one GRAPH.APPLY with the serial `n`. The last one sets the graph's own.
//! Invariant: the bytes follow from what the graph holds, and not from its pages.

use super::change::{
    op, put_constraint, put_index, put_indexed, put_name, put_numbers, put_postings, put_record,
};
use super::index::{Index, IndexKind};
use super::ordered::key_of;
use super::records::Entity;
use super::version::Version;
use crate::value::varint::put_varint;
use std::sync::Arc;

/// A field ends with the change that reaches this. Choice: most then fit one page of [`crate::value::pages`], and are compressed.
const FIELD_BYTES: usize = 56 << 10;
const POSTINGS_AT_ONCE: u64 = 256;

pub struct GraphFields {
    version: Arc<Version>,
    has_vector_links: bool,
    stage: Stage,
    /// How far the stage has come.
    at: u64,
    scratch: Vec<u8>,
}

/// In their order. Range indexes stand before the records, so that no field builds a whole one.
#[derive(Clone, Copy, PartialEq)]
enum Stage {
    Names(usize),
    RangeIndexes,
    Records(Entity),
    OtherIndex(usize),
    Constraints,
    Over,
}

impl GraphFields {
    pub fn new(version: Arc<Version>) -> GraphFields {
        GraphFields { version, has_vector_links: true, stage: Stage::Names(0), at: 0, scratch: Vec::new() }
    }
    /// Without the links of vector indexes, which another release may choose otherwise.
    pub(crate) fn for_digest(version: Arc<Version>) -> GraphFields {
        GraphFields { has_vector_links: false, ..GraphFields::new(version) }
    }

    /// Writes a little more. Returns the next stage when this one is over.
    fn step(&mut self, out: &mut Vec<u8>) -> Option<Stage> {
        let (graph, at) = (&*self.version, self.at as usize);
        match self.stage {
            Stage::Names(table) => match graph.names.get(table) {
                Some(names) if at < names.len() => put_name(out, table, names.name(at as u16)),
                Some(_) => return Some(Stage::Names(table + 1)),
                None => return Some(Stage::RangeIndexes),
            },
            Stage::RangeIndexes => match graph.indexes().get(at) {
                Some(index) if index.on.kind == IndexKind::Range => put_indexed(out, op::ADD_INDEX, index.on),
                Some(_) => {}
                None => return Some(Stage::Records(Entity::Node)),
            },
            Stage::Records(entity) => {
                for id in graph.ids_from(entity, None, at as u32) {
                    if out.len() >= FIELD_BYTES {
                        self.at = id.into();
                        return None;
                    }
                    let record = graph.record(entity, id).expect("each id has its record");
                    put_record(out, entity, id, None, record, &mut self.scratch);
                }
                return Some(if entity == Entity::Node {
                    Stage::Records(Entity::Edge)
                } else {
                    Stage::OtherIndex(0)
                });
            }
            Stage::OtherIndex(place) => match graph.indexes().get(place) {
                Some(index) if self.put_index_part(index, out) => {}
                Some(_) => return Some(Stage::OtherIndex(place + 1)),
                None => return Some(Stage::Constraints),
            },
            Stage::Constraints if at < graph.constraints().len() => {
                put_constraint(out, op::ADD_CONSTRAINT, &graph.constraints()[at])
            }
            Stage::Constraints | Stage::Over => {
                put_numbers(out, op::SERIAL, &[graph.serial()]);
                return Some(Stage::Over);
            }
        }
        self.at += 1;
        None
    }

    /// Whether more parts follow.
    fn put_index_part(&self, index: &Index, out: &mut Vec<u8>) -> bool {
        match (self.at.checked_sub(1), index.text(), index.vector()) {
            (None, Some(_), _) => put_index(out, op::ADD_INDEX, index.on, &index.options()),
            (None, _, Some(_)) => put_index(out, op::BEGIN_VECTORS, index.on, &index.options()),
            (Some(part), Some(text), _) if part * POSTINGS_AT_ONCE < text.entries.len() => {
                let entries = text.entries.skip(part * POSTINGS_AT_ONCE).take(POSTINGS_AT_ONCE as usize);
                put_postings(
                    out,
                    op::ADD_POSTINGS,
                    index.on,
                    &mut entries.map(|key| key_of(&[key.0, key.1])),
                );
            }
            (Some(place), _, Some(vectors)) if self.has_vector_links && place < vectors.count().into() => {
                put_indexed(out, op::VECTOR_ROW, index.on);
                vectors.write_row(place as u32, out);
            }
            (_, _, Some(vectors)) if self.has_vector_links && !vectors.is_loading => {
                put_indexed(out, op::END_VECTORS, index.on);
                put_varint(out, vectors.graph.added() & i64::MAX as u64);
                return false;
            }
            _ => return false,
        }
        true
    }
}

impl Iterator for GraphFields {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        while self.stage != Stage::Over && out.len() < FIELD_BYTES {
            if let Some(next) = self.step(&mut out) {
                (self.stage, self.at) = (next, 0);
            }
        }
        (!out.is_empty()).then_some(out)
    }
}
