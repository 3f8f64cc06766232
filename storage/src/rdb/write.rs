//! Writing RDB: single values and records into any buffer, and whole files piece by piece.
//!
//! Small collections are written in the packed encodings of their version (none before 10, where the plain forms are
//! as good: every Redis packs small ones again while loading).

use super::array::put_array;
use super::crc64::crc64;
use super::module::put_model;
use super::stream::{put_stream, stream_kind};
use super::{VALKEY_VERSIONS, enc, kind, listpack, lzf, op};
use crate::value::ValueRef;
use crate::value::set::parse_int;
use crate::{Hash, List, Set, ZSet};
use std::cell::RefCell;
use std::ops::Deref;

/// How to write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Format {
    /// 9 (Redis 5) to 12 (Redis 8); 10 is what Redis 7.0 writes. 80 is Valkey 9.
    pub version: u16,
    /// `rdbcompression`: LZF for strings above 20 bytes.
    pub compress: bool,
    /// `rdbchecksum`: a checksum at the end of a file; zero means none.
    pub checksum: bool,
}

impl Default for Format {
    fn default() -> Format {
        Format { version: 10, compress: true, checksum: true }
    }
}

impl Format {
    /// The oldest version of Valkey's numbering, and the only one that is written.
    pub const VALKEY: u16 = *VALKEY_VERSIONS.start();

    /// Whether Valkey's types are written where they differ from Redis's.
    pub fn is_valkey(&self) -> bool {
        self.version >= Format::VALKEY
    }
}

/// Access information to store with a key, by the eviction policy in force.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    None,
    /// LRU: seconds since the last access.
    IdleSeconds(u64),
    /// LFU: the logarithmic counter.
    Frequency(u8),
}

/// A format, and what is put off: strings may be written plain first ([`PlainRecords`]).
pub(super) struct Encoding<'a> {
    format: &'a Format,
    /// Where such strings begin.
    plain: Option<&'a RefCell<Vec<usize>>>,
}

impl Deref for Encoding<'_> {
    type Target = Format;

    fn deref(&self) -> &Format {
        self.format
    }
}

impl<'a> Encoding<'a> {
    /// Strings that are to be compressed are written plain, and noted in `plain`.
    pub(super) fn plain_first(format: &'a Format, plain: &'a RefCell<Vec<usize>>) -> Encoding<'a> {
        Encoding { format, plain: format.compress.then_some(plain) }
    }
}

impl<'a> From<&'a Format> for Encoding<'a> {
    fn from(format: &'a Format) -> Encoding<'a> {
        Encoding { format, plain: None }
    }
}

/// Writes a key with its value, expiry (ms since 1970) and access information.
pub fn write_record(
    out: &mut Vec<u8>,
    format: &Format,
    key: &[u8],
    value: ValueRef<'_>,
    expire_ms: Option<i64>,
    access: Access,
) {
    put_record(out, &format.into(), key, value, expire_ms, access);
}

/// Records whose strings are plain as yet, and where in them those begin that `rdbcompression` is for.
#[derive(Debug, Default)]
pub struct PlainRecords {
    pub bytes: Vec<u8>,
    pub(crate) plain: RefCell<Vec<usize>>,
}

impl PlainRecords {
    /// As [`write_record`], in a fraction of the time.
    pub fn write(
        &mut self,
        format: &Format,
        key: &[u8],
        value: ValueRef<'_>,
        expire_ms: Option<i64>,
        access: Access,
    ) {
        let encoding = Encoding::plain_first(format, &self.plain);
        put_record(&mut self.bytes, &encoding, key, value, expire_ms, access);
    }

    /// What [`write_record`] would have written.
    pub fn compress(self) -> Vec<u8> {
        let plain = self.plain.into_inner();
        if plain.is_empty() {
            return self.bytes;
        }
        let mut out = Vec::with_capacity(self.bytes.len());
        let mut copied = 0;
        for at in plain {
            let (len, start) = read_len(&self.bytes, at);
            if let Some(small) = lzf::compress(&self.bytes[start..start + len]) {
                out.extend_from_slice(&self.bytes[copied..at]);
                put_small(&mut out, &small, len);
                copied = start + len;
            }
        }
        out.extend_from_slice(&self.bytes[copied..]);
        out
    }
}

fn put_record(
    out: &mut Vec<u8>,
    format: &Encoding<'_>,
    key: &[u8],
    value: ValueRef<'_>,
    expire_ms: Option<i64>,
    access: Access,
) {
    put_head(out, format, key, value, expire_ms, access);
    put_value(out, value, format);
}

/// What stands before a value. Returns its type byte.
pub(super) fn put_head(
    out: &mut Vec<u8>,
    format: &Encoding<'_>,
    key: &[u8],
    value: ValueRef<'_>,
    expire_ms: Option<i64>,
    access: Access,
) -> u8 {
    put_marks(out, expire_ms, access);
    let kind = type_of(value, format);
    out.push(kind);
    put_string(out, key, format);
    kind
}

/// What stands before the type byte.
pub(super) fn put_marks(out: &mut Vec<u8>, expire_ms: Option<i64>, access: Access) {
    if let Some(at) = expire_ms {
        out.push(op::EXPIRE_MS);
        out.extend_from_slice(&at.to_le_bytes());
    }
    match access {
        Access::None => {}
        Access::IdleSeconds(seconds) => {
            out.push(op::IDLE);
            put_len(out, seconds);
        }
        Access::Frequency(count) => out.extend_from_slice(&[op::FREQ, count]),
    }
}

/// The type byte of a value.
pub(super) fn type_of(value: ValueRef<'_>, format: &Format) -> u8 {
    let packed = format.version >= 10;
    match value {
        ValueRef::Str(_) => kind::STRING,
        ValueRef::List(_) if packed => kind::LIST_QUICKLIST_2,
        ValueRef::List(_) => kind::LIST,
        ValueRef::Set(set) if set.as_intset().is_some() => kind::SET_INTSET,
        ValueRef::Set(_) => kind::SET,
        ValueRef::Hash(hash) if hash.next_expiry().is_some() && format.is_valkey() => kind::VALKEY_HASH_2,
        // Whatever version is asked for: an expiry is not lost, and only readers that know of them meet such hashes.
        ValueRef::Hash(hash) if hash.next_expiry().is_some() => kind::HASH_METADATA,
        ValueRef::Hash(hash) if packed && hash.encoding() == "listpack" => kind::HASH_LISTPACK,
        ValueRef::Hash(_) => kind::HASH,
        ValueRef::ZSet(zset) if packed && zset.encoding() == "listpack" => kind::ZSET_LISTPACK,
        ValueRef::ZSet(_) => kind::ZSET_2,
        ValueRef::Stream(stream) => stream_kind(stream, format),
        // Whatever version is asked for, as above.
        ValueRef::Array(_) => kind::ARRAY,
        ValueRef::Model(_) => kind::MODULE_2,
        ValueRef::Cold(_) => unread(),
    }
}

/// A value without its type byte.
pub(super) fn put_value(out: &mut Vec<u8>, value: ValueRef<'_>, format: &Encoding<'_>) {
    let kind = type_of(value, format);
    match value {
        ValueRef::Str(bytes) => put_string(out, bytes, format),
        ValueRef::List(list) if kind == kind::LIST_QUICKLIST_2 => put_quicklist(out, list, format),
        ValueRef::List(list) => {
            put_len(out, list.len() as u64);
            list.iter().for_each(|element| put_string(out, element, format));
        }
        ValueRef::Set(set) => put_set(out, set, format),
        ValueRef::Hash(hash) => put_hash(out, hash, kind, format),
        ValueRef::ZSet(zset) => put_zset(out, zset, kind, format),
        ValueRef::Stream(stream) => put_stream(out, stream, format),
        ValueRef::Array(array) => put_array(out, array, format),
        ValueRef::Model(model) => put_model(out, model, format),
        ValueRef::Cold(_) => unread(),
    }
}

/// A file holds values, whoever else may have them.
fn unread() -> ! {
    panic!("who writes a value reads it first")
}

/// Bytes of a list node's listpack, as `list-max-listpack-size -2`.
pub(super) const NODE_BYTES: usize = 8192;
const NODE_PACKED: u64 = 2;

fn put_quicklist(out: &mut Vec<u8>, list: &List, format: &Encoding<'_>) {
    // The number of nodes stands before them. It gets the room of the number of elements, which is no less.
    let start = out.len();
    put_len(out, list.len() as u64);
    let place = start..out.len();
    let (mut node, mut nodes) = (listpack::Writer::new(), 0);
    list.iter().fold(NODE_BYTES, |bytes, element| {
        let need = listpack::entry_bytes(element.len());
        let is_new = bytes + need > NODE_BYTES;
        if is_new {
            put_node(out, &mut node, format);
            nodes += 1;
        }
        node.push(element);
        if is_new { need } else { bytes + need }
    });
    put_node(out, &mut node, format);
    lower_len(&mut out[place], nodes);
}

/// Writes a node of a list, if it has elements, and empties it.
#[inline(never)]
pub(super) fn put_node(out: &mut Vec<u8>, node: &mut listpack::Writer, format: &Encoding<'_>) {
    if !node.is_empty() {
        put_len(out, NODE_PACKED);
        node.drain(|bytes| put_string(out, bytes, format));
    }
}

fn put_set(out: &mut Vec<u8>, set: &Set, format: &Encoding<'_>) {
    let Some(ints) = set.as_intset() else {
        put_len(out, set.len() as u64);
        set.iter().for_each(|member| put_string(out, &member, format));
        return;
    };
    let width = ints.width();
    let mut blob = Vec::with_capacity(8 + width * ints.len());
    blob.extend_from_slice(&(width as u32).to_le_bytes());
    blob.extend_from_slice(&(ints.len() as u32).to_le_bytes());
    ints.iter().for_each(|v| blob.extend_from_slice(&v.to_le_bytes()[..width]));
    put_string(out, &blob, format);
}

fn put_hash(out: &mut Vec<u8>, hash: &Hash, kind: u8, format: &Encoding<'_>) {
    if kind == kind::HASH_LISTPACK {
        let mut packed = listpack::Writer::new();
        for (field, value) in hash.iter() {
            packed.push(field);
            packed.push(value);
        }
        put_string(out, &packed.finish(), format);
        return;
    }
    if kind == kind::VALKEY_HASH_2 {
        put_len(out, hash.len() as u64);
        for (field, value) in hash.iter() {
            put_string(out, field, format);
            put_string(out, value, format);
            out.extend_from_slice(&hash.expiry(field).unwrap_or(-1).to_le_bytes());
        }
        return;
    }
    let soonest = hash.next_expiry();
    if let Some(soonest) = soonest {
        out.extend_from_slice(&(soonest as u64).to_le_bytes());
    }
    put_len(out, hash.len() as u64);
    for (field, value) in hash.iter() {
        if let Some(soonest) = soonest {
            // Counted from the soonest, which is 1; 0 is none.
            put_len(out, hash.expiry(field).map_or(0, |at| (at - soonest + 1) as u64));
        }
        put_string(out, field, format);
        put_string(out, value, format);
    }
}

fn put_zset(out: &mut Vec<u8>, zset: &ZSet, kind: u8, format: &Encoding<'_>) {
    if kind == kind::ZSET_LISTPACK {
        let mut packed = listpack::Writer::new();
        for (member, score) in zset.iter() {
            packed.push(member);
            // Below 2^53 every integral double is the integer it prints as.
            if score.fract() == 0.0 && score.abs() < 9_007_199_254_740_992.0 {
                packed.push_int(score as i64);
            } else if (1e-4..1e15).contains(&score.abs()) {
                // In this range it writes plain digits.
                packed.push(ryu::Buffer::new().format_finite(score).as_bytes());
            } else {
                packed.push(score_text(score).as_bytes());
            }
        }
        put_string(out, &packed.finish(), format);
        return;
    }
    put_len(out, zset.len() as u64);
    // From the highest down: Redis then inserts at the head of its skiplist each time.
    for (member, score) in zset.iter().rev() {
        put_string(out, member, format);
        out.extend_from_slice(&score.to_le_bytes());
    }
}

fn score_text(score: f64) -> String {
    if score.is_infinite() {
        return if score > 0.0 { "inf" } else { "-inf" }.into();
    }
    // Shortest text that reads back equal; with an exponent where plain digits would be hundreds.
    if score.abs() < 1e17 && score.abs() > 1e-5 { format!("{score}") } else { format!("{score:e}") }
}

#[inline]
pub(super) fn put_len(out: &mut Vec<u8>, len: u64) {
    match len {
        0..=0x3F => out.push(len as u8),
        0x40..=0x3FFF => out.extend_from_slice(&[0x40 | (len >> 8) as u8, len as u8]),
        0x4000..=0xFFFF_FFFF => {
            out.push(0x80);
            out.extend_from_slice(&(len as u32).to_be_bytes());
        }
        _ => {
            out.push(0x81);
            out.extend_from_slice(&len.to_be_bytes());
        }
    }
}

/// Overwrites what [`put_len`] wrote with a length that is no larger, in as many bytes.
fn lower_len(written: &mut [u8], len: u64) {
    match written {
        [only] => *only = len as u8,
        [high, low] => (*high, *low) = (0x40 | (len >> 8) as u8, len as u8),
        [_, number @ ..] => number.copy_from_slice(&len.to_be_bytes()[8 - number.len()..]),
        [] => unreachable!("a length has bytes"),
    }
}

/// What [`put_len`] wrote at `at`, and where it ends.
fn read_len(bytes: &[u8], at: usize) -> (usize, usize) {
    let number = |len: usize| bytes[at + 1..][..len].iter().fold(0, |sum, byte| sum << 8 | *byte as usize);
    match bytes[at] {
        0x80 => (number(4), at + 5),
        0x81 => (number(8), at + 9),
        first if first < 0x40 => (first as usize, at + 1),
        first => ((first as usize & 0x3F) << 8 | number(1), at + 2),
    }
}

pub(super) fn put_string(out: &mut Vec<u8>, bytes: &[u8], format: &Encoding<'_>) {
    if bytes.len() <= 11
        && let Some(value) = parse_int(bytes)
        && let Ok(value) = i32::try_from(value)
    {
        let le = value.to_le_bytes();
        if i8::try_from(value).is_ok() {
            out.extend_from_slice(&[0xC0 | enc::INT8, le[0]]);
        } else if i16::try_from(value).is_ok() {
            out.extend_from_slice(&[0xC0 | enc::INT16, le[0], le[1]]);
        } else {
            out.push(0xC0 | enc::INT32);
            out.extend_from_slice(&le);
        }
        return;
    }
    if format.compress && bytes.len() > 20 {
        if let Some(plain) = format.plain {
            plain.borrow_mut().push(out.len());
        } else if let Some(small) = lzf::compress(bytes) {
            return put_small(out, &small, bytes.len());
        }
    }
    put_len(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// A compressed string that was `len` bytes long.
pub(super) fn put_small(out: &mut Vec<u8>, small: &[u8], len: usize) {
    out.push(0xC0 | enc::LZF);
    put_len(out, small.len() as u64);
    put_len(out, len as u64);
    out.extend_from_slice(small);
}

/// Writes a file: [`RdbWriter::header`], then any of the others, then [`RdbWriter::finish`]. Every method appends to
/// `out`, whose bytes before are none of its business.
pub struct RdbWriter {
    format: Format,
    crc: u64,
    db: Option<u16>,
}

impl RdbWriter {
    pub fn new(format: Format) -> RdbWriter {
        assert!(matches!(format.version, 9..=12 | Format::VALKEY), "a version we know how to write");
        RdbWriter { format, crc: 0, db: None }
    }

    fn append(&mut self, out: &mut Vec<u8>, fill: impl FnOnce(&mut Vec<u8>, &Format)) {
        let from = out.len();
        fill(out, &self.format);
        if self.format.checksum {
            self.crc = crc64(self.crc, &out[from..]);
        }
    }

    /// Magic, version and AUX fields.
    pub fn header(&mut self, aux: &[(&[u8], &[u8])], out: &mut Vec<u8>) {
        self.append(out, |out, format| {
            let magic = match format.is_valkey() {
                true => format!("VALKEY{:03}", format.version),
                false => format!("REDIS{:04}", format.version),
            };
            out.extend_from_slice(magic.as_bytes());
        });
        aux.iter().for_each(|(name, value)| self.aux(name, value, out));
    }

    /// An AUX field, which may also stand between keys.
    pub fn aux(&mut self, name: &[u8], value: &[u8], out: &mut Vec<u8>) {
        self.append(out, |out, format| {
            out.push(op::AUX);
            put_string(out, name, &format.into());
            put_string(out, value, &format.into());
        });
    }

    pub fn module_data(&mut self, data: &super::ModuleData, out: &mut Vec<u8>) {
        self.append(out, |out, format| data.write(out, format));
    }

    /// A function library's code. Nothing in versions before 10, which have no functions.
    pub fn function(&mut self, code: &[u8], out: &mut Vec<u8>) {
        if self.format.version >= 10 {
            self.append(out, |out, format| {
                out.push(op::FUNCTION2);
                put_string(out, code, &format.into());
            });
        }
    }

    /// Selects a database and says how many keys to expect in it.
    pub fn select(&mut self, db: u16, keys: u64, expires: u64, out: &mut Vec<u8>) {
        self.select_only(db, out);
        self.append(out, |out, _| {
            out.push(op::RESIZE_DB);
            put_len(out, keys);
            put_len(out, expires);
        });
    }

    fn select_only(&mut self, db: u16, out: &mut Vec<u8>) {
        self.db = Some(db);
        self.append(out, |out, _| {
            out.push(op::SELECT_DB);
            put_len(out, db as u64);
        });
    }

    /// Records that [`write_record`] made in this format, selecting their database if it is not yet.
    pub fn records(&mut self, db: u16, records: &[u8], out: &mut Vec<u8>) {
        if self.db != Some(db) {
            self.select_only(db, out);
        }
        self.append(out, |out, _| out.extend_from_slice(records));
    }

    /// The end mark and the checksum.
    pub fn finish(mut self, out: &mut Vec<u8>) {
        self.append(out, |out, _| out.push(op::EOF));
        out.extend_from_slice(&self.crc.to_le_bytes());
    }
}
