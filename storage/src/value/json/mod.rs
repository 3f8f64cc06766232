//! JSON documents: one run of bytes in which each value says its length, so that a path skips what it does not want.
//!
//! ```text
//! tag           what follows
//! 0, 1, 2       nothing: null, false, true
//! 3             an integer: zigzag, by seven bits a byte, as all lengths
//! 4             an integer above those of 64 bits with a sign: 8 bytes
//! 5             a number with a fraction or an exponent: 8 bytes
//! 6             the same as digits (zigzag) and the power of ten that divides them: 19.99 takes 4 bytes
//! 7             a string: length, bytes
//! 8, 9          an array, an object: bytes of the content, number of members, content; a member of an object begins with its name,
//!               which is twice its length and its bytes, or twice its number among the [`Names`] and one
//! 10            a number that 32 bits hold exactly, as those of embeddings: 4 bytes
//! 0x20 to 0x5F  a string of 0 to 63 bytes
//! 0x60 to 0xFF  an integer from -32 to 127
//! ```
//!
//! Invariant: these bytes are made here alone, so reading them does not fail; and no document is deeper than [`DEPTH_MAX`], so that
//! what is written as text can be read again.

mod buffer;
mod edit;
mod names;
mod parse;
mod patch;
mod scan;
#[cfg(test)]
mod tests;
mod text;
mod write;

pub use edit::{Change, Splice, edit, try_edit};
pub use names::Names;
pub use patch::Patch;
pub use text::{Style, write_string};
pub use write::Writer;

use crate::value::varint::varint as number;
use buffer::Buffer;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Arrays and objects within each other. As in RedisJSON.
pub const DEPTH_MAX: usize = 127;
/// A document does not grow beyond this. Choice: twice the default of `proto-max-bulk-len`.
pub const BYTES_MAX: usize = 1 << 30;

/// The limit that a change would pass.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Limit {
    /// [`DEPTH_MAX`].
    Depth,
    /// [`BYTES_MAX`].
    Bytes,
}

impl Limit {
    fn check(depth: usize, bytes_before: usize, bytes: usize) -> Result<(), Limit> {
        match () {
            _ if depth > DEPTH_MAX => Err(Limit::Depth),
            _ if bytes > BYTES_MAX.max(bytes_before) => Err(Limit::Bytes),
            _ => Ok(()),
        }
    }
}

mod tag {
    pub const NULL: u8 = 0;
    pub const FALSE: u8 = 1;
    pub const TRUE: u8 = 2;
    pub const INT: u8 = 3;
    pub const UINT: u8 = 4;
    pub const FLOAT: u8 = 5;
    pub const DECIMAL: u8 = 6;
    pub const STRING: u8 = 7;
    pub const ARRAY: u8 = 8;
    pub const OBJECT: u8 = 9;
    pub const SINGLE: u8 = 10;
    pub const SHORT_STRING: u8 = 0x20;
    pub const SMALL_INT: u8 = 0x60;
}
const SHORT_STRING_MAX: usize = (tag::SMALL_INT - tag::SHORT_STRING) as usize - 1;
const SMALL_INT_MIN: i64 = -32;
const SMALL_INT_MAX: i64 = SMALL_INT_MIN + (u8::MAX - tag::SMALL_INT) as i64;

/// A document. A copy shares its bytes.
#[derive(Clone)]
pub struct Json(Buffer);

/// `null`.
impl Default for Json {
    fn default() -> Json {
        Json::from_bytes(&[tag::NULL])
    }
}

impl Json {
    /// `bytes`: one value, as a [`Writer`] has written it.
    pub fn from_bytes(bytes: &[u8]) -> Json {
        Json(Buffer::new(&[bytes], None))
    }
    /// The value at the root.
    #[inline]
    pub fn root(&self) -> Item<'_> {
        Item { bytes: self.0.bytes(), at: 0, names: self.0.names().map(|names| &**names) }
    }
    /// The value that begins at a place; see [`Item::at`].
    pub fn item_at(&self, at: usize) -> Item<'_> {
        Item { at, ..self.root() }
    }
    /// Another document. `bytes`: one value, which may hold values of this one.
    pub fn with_root(&self, bytes: &[u8]) -> Json {
        /// Choice: numbers for names count in small documents, of which there are many.
        const SHARING_BYTES_MAX: usize = 16 << 10;
        let Some(names) = self.0.names().filter(|_| bytes.len() <= SHARING_BYTES_MAX) else {
            return Json(Buffer::new(&[bytes], self.0.names().cloned()));
        };
        let mut writer = Writer { out: Vec::with_capacity(bytes.len()) };
        writer.item_among(Item { bytes, at: 0, names: Some(names) }, names);
        Json(Buffer::new(&[&writer.out], Some(names.clone())))
    }
    pub fn bytes(&self) -> usize {
        self.0.bytes().len()
    }

    /// Puts numbers in the place of its names, unless it has such.
    pub(crate) fn share_names(&mut self, names: &Arc<Names>) {
        if self.0.names().is_none() {
            let mut writer = Writer { out: Vec::with_capacity(self.bytes()) };
            writer.item_among(self.root(), names);
            self.0 = Buffer::new(&[&writer.out], Some(names.clone()));
        }
    }
    /// Asks the CPU for its first bytes.
    #[inline]
    pub(crate) fn prefetch(&self) {
        self.0.prefetch();
    }
    pub(crate) fn leave_span(&mut self) {
        self.0.leave_span();
    }

    pub fn to_text(&self) -> Vec<u8> {
        self.root().to_text()
    }

    /// Documents count as one.
    pub fn items(&self) -> u64 {
        1
    }
    pub fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }
}

/// A value in a document.
#[derive(Clone, Copy)]
pub struct Item<'a> {
    bytes: &'a [u8],
    at: usize,
    names: Option<&'a Names>,
}

/// What a value is.
#[derive(Clone, Copy)]
pub enum View<'a> {
    Null,
    Bool(bool),
    Int(i64),
    /// Above `i64::MAX`.
    Uint(u64),
    Float(f64),
    String(&'a [u8]),
    Array(Members<'a>),
    Object(Members<'a>),
}

impl<'a> Item<'a> {
    /// Where it begins in its document.
    pub fn at(self) -> usize {
        self.at
    }
    /// Its bytes, which may stand anywhere in its document. In any other, too, if that of its own has no [`Names`].
    pub fn as_bytes(self) -> &'a [u8] {
        &self.bytes[self.at..self.end()]
    }

    #[inline(always)] // most callers want one kind, and the others cost nothing then
    pub fn view(self) -> View<'a> {
        let mut at = self.at + 1;
        match self.bytes[self.at] {
            tag::NULL => View::Null,
            tag::FALSE => View::Bool(false),
            tag::TRUE => View::Bool(true),
            tag::INT => View::Int(unzigzag(number(self.bytes, &mut at))),
            tag::UINT => View::Uint(u64::from_le_bytes(self.fixed(at))),
            tag::FLOAT => View::Float(f64::from_le_bytes(self.fixed(at))),
            tag::SINGLE => View::Float(f32::from_le_bytes(self.fixed(at)).into()),
            tag::DECIMAL => {
                let digits = unzigzag(number(self.bytes, &mut at));
                View::Float(decimal(digits, self.bytes[at]))
            }
            tag::STRING => View::String(string(self.bytes, &mut at)),
            kind @ (tag::ARRAY | tag::OBJECT) => {
                let (len, count) =
                    (number(self.bytes, &mut at) as usize, number(self.bytes, &mut at) as usize);
                let members = Members {
                    bytes: &self.bytes[..at + len],
                    at,
                    count,
                    is_object: kind == tag::OBJECT,
                    names: self.names,
                };
                if members.is_object { View::Object(members) } else { View::Array(members) }
            }
            short @ tag::SHORT_STRING..tag::SMALL_INT => {
                View::String(&self.bytes[at..at + usize::from(short - tag::SHORT_STRING)])
            }
            small @ tag::SMALL_INT.. => View::Int(i64::from(small - tag::SMALL_INT) + SMALL_INT_MIN),
            other => unreachable!("no value begins with {other}"),
        }
    }
    fn fixed<const N: usize>(self, at: usize) -> [u8; N] {
        *self.bytes[at..].first_chunk().expect("a number of so many bytes")
    }

    /// Where it ends in its document.
    #[inline(always)] // a path steps over members with it: called, a step costs twice as much
    fn end(self) -> usize {
        let mut at = self.at + 1;
        match self.bytes[self.at] {
            tag::INT => _ = number(self.bytes, &mut at),
            tag::UINT | tag::FLOAT => at += 8,
            tag::SINGLE => at += 4,
            tag::DECIMAL => {
                number(self.bytes, &mut at);
                at += 1;
            }
            tag::STRING => at += number(self.bytes, &mut at) as usize,
            tag::ARRAY | tag::OBJECT => {
                let len = number(self.bytes, &mut at) as usize;
                number(self.bytes, &mut at);
                at += len;
            }
            short @ tag::SHORT_STRING..tag::SMALL_INT => at += usize::from(short - tag::SHORT_STRING),
            _ => {}
        }
        at
    }

    /// Arrays and objects within each other, this one included.
    pub fn depth(self) -> usize {
        match self.view() {
            View::Array(members) | View::Object(members) => {
                1 + members.items().map(Item::depth).max().unwrap_or(0)
            }
            _ => 0,
        }
    }
}

/// Members of objects may have any order. An integer is no number with a fraction.
impl PartialEq for Item<'_> {
    fn eq(&self, other: &Self) -> bool {
        match (self.view(), other.view()) {
            (View::Array(a), View::Array(b)) => a.len() == b.len() && a.items().eq(b.items()),
            (View::Object(a), View::Object(b)) => {
                a.len() == b.len() && a.collect::<BTreeMap<_, _>>() == b.collect::<BTreeMap<_, _>>()
            }
            (View::Float(a), View::Float(b)) => a == b,
            _ => self.as_bytes() == other.as_bytes(),
        }
    }
}

/// Elements of an array, without names, or members of an object.
#[derive(Clone, Copy)]
pub struct Members<'a> {
    bytes: &'a [u8],
    at: usize,
    count: usize,
    is_object: bool,
    names: Option<&'a Names>,
}

impl<'a> Members<'a> {
    pub fn get(mut self, name: &[u8]) -> Option<Item<'a>> {
        // The first letters save most calls of `memcmp`.
        self.find(|(known, _)| known.first() == name.first() && *known == name).map(|(_, item)| item)
    }
    pub fn items(mut self) -> impl Iterator<Item = Item<'a>> {
        std::iter::from_fn(move || self.next_item())
    }

    #[inline]
    fn next_item(&mut self) -> Option<Item<'a>> {
        self.next_member().map(|(_, item)| item)
    }
    #[inline(always)] // what is not used of it costs nothing then
    fn next_member(&mut self) -> Option<(Name<'a>, Item<'a>)> {
        self.count = self.count.checked_sub(1)?;
        let word = if self.is_object { number(self.bytes, &mut self.at) as usize } else { 0 };
        let name = match word & 1 {
            0 => Name::Own(take(self.bytes, &mut self.at, word >> 1)),
            _ => Name::Shared(word >> 1),
        };
        let item = Item { bytes: self.bytes, at: self.at, names: self.names };
        self.at = item.end();
        Some((name, item))
    }
}

enum Name<'a> {
    Own(&'a [u8]),
    Shared(usize),
}

impl<'a> Iterator for Members<'a> {
    type Item = (&'a [u8], Item<'a>);

    #[inline(always)] // returned through memory a member costs twice as much
    fn next(&mut self) -> Option<Self::Item> {
        Some(match self.next_member()? {
            (Name::Own(name), item) => (name, item),
            (Name::Shared(number), item) => (self.names.expect("its document has them").get(number), item),
        })
    }
    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}
impl ExactSizeIterator for Members<'_> {}

fn string<'a>(bytes: &'a [u8], at: &mut usize) -> &'a [u8] {
    let len = number(bytes, at) as usize;
    take(bytes, at, len)
}
#[inline]
fn take<'a>(bytes: &'a [u8], at: &mut usize, len: usize) -> &'a [u8] {
    let start = std::mem::replace(at, *at + len);
    &bytes[start..start + len]
}
fn unzigzag(value: u64) -> i64 {
    (value >> 1) as i64 ^ -((value & 1) as i64)
}
/// Both are exact, so the result is the number nearest to it, as when its text is read.
fn decimal(digits: i64, power: u8) -> f64 {
    digits as f64 / POWERS[usize::from(power)]
}
const POWERS: [f64; 8] = [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7];
