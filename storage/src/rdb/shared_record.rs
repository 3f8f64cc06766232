//! Records of large values whose bulk is counted references. They take these at once; their bytes are made piece by piece, while
//! clients change the values. Of an array they take a copy.

use super::array::array_pieces;
use super::lzf;
use super::module::ModelRecord;
use super::stream::stream_pieces;
use super::write::{Access, Format, put_head, put_len, put_small};
use crate::keyspace::entry::Entry;
use crate::{Scale, ValueRef};
use proto::SharedBytes;
use std::iter;

/// The bytes of a record, in order.
pub(crate) type Pieces = Box<dyn Iterator<Item = Vec<u8>> + Send>;

/// Bytes of a value from which on its record is made so. Choice: as many are written in some ten microseconds.
const LARGE_BYTES: usize = 64 << 10;
/// Longest such string that is compressed. Choice: compressing takes some nanoseconds a byte, on a thread that answers other nodes.
const COMPRESSED_BYTES_MAX: usize = 16 << 20;
/// Bytes of a string that are copied at a time.
const PIECE_BYTES: usize = 256 << 10;

/// The record of a key. `None`: its value has no references to take, or so few bytes that it is written whole.
pub(crate) fn shared_record(
    format: &Format,
    entry: &Entry<'_>,
    scale: Scale,
    access: impl Fn() -> Access,
) -> Option<Pieces> {
    let value = entry.value();
    let head = || {
        let mut head = Vec::new();
        put_head(&mut head, &format.into(), entry.key(), value, entry.expire_ms(), access());
        head
    };
    match value {
        ValueRef::Str(_) => {
            let string = entry.shared_str()?;
            Some(Box::new(string_pieces(head(), string, format.compress)))
        }
        _ if value.outside_bytes() < scale.of(LARGE_BYTES) => None,
        ValueRef::Stream(stream) => Some(Box::new(stream_pieces(head(), stream, *format))),
        ValueRef::Array(array) => Some(Box::new(array_pieces(head(), array.clone(), *format))),
        ValueRef::Model(model) => {
            Some(Box::new(ModelRecord::begin(format, entry.key(), model, entry.expire_ms(), access())))
        }
        _ => None,
    }
}

fn string_pieces(head: Vec<u8>, string: SharedBytes, is_compressed: bool) -> impl Iterator<Item = Vec<u8>> {
    let (mut head, mut at) = (Some(head), 0);
    iter::from_fn(move || {
        let Some(mut out) = head.take() else {
            let piece = &string[at..string.len().min(at + PIECE_BYTES)];
            at += piece.len();
            return (!piece.is_empty()).then(|| piece.to_vec());
        };
        let is_tried = is_compressed && string.len() <= COMPRESSED_BYTES_MAX;
        match is_tried.then(|| lzf::compress(&string)).flatten() {
            Some(small) => {
                put_small(&mut out, &small, string.len());
                at = string.len();
            }
            None => put_len(&mut out, string.len() as u64),
        }
        Some(out)
    })
}
