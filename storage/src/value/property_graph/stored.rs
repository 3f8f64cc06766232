//! The values of properties, and their bytes in pages, effects and files: a tag, then the content, little-endian.
//! In a page the tag alone says how long a value is, so that a reader skips it without a branch.

use crate::value::varint::put_varint;
use std::sync::Arc;

/// Levels of lists.
pub const DEPTH_MAX: usize = 100;

/// Equal values have the same type and the same bits.
#[derive(Clone, Copy, Debug)]
pub enum Stored<'a> {
    Bool(bool),
    Int(i64),
    Float(f64),
    /// UTF-8.
    Text(&'a [u8]),
    List(StoredList<'a>),
    Vector(&'a Arc<[f32]>),
    /// A vector in a list or in effects: see [`unpack_vector`].
    PackedVector(&'a [[u8; 4]]),
    Point {
        latitude: f32,
        longitude: f32,
    },
    DateTime(i64),
    Date(i64),
    Time(i64),
    Duration {
        months: i32,
        seconds: i64,
    },
}

/// Its items, one behind the other.
#[derive(Clone, Copy, Debug)]
pub struct StoredList<'a>(pub(super) &'a [u8]);

/// Makes a [`StoredList`].
#[derive(Default)]
pub struct ListWriter(Vec<u8>);

/// A time with a fraction or a zone. [`Stored`] is promised to programs and can get no variant. So this is a [`Stored::List`] that
/// begins with a tag of its own, and has no items.
#[doc(hidden)]
#[non_exhaustive]
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct FineTime<'a> {
    /// One of the constants of this type.
    pub kind: u8,
    /// As those of the plain kinds. With a zone they are in UTC.
    pub seconds: i64,
    /// Below a second, and added to them.
    pub ns: u32,
    /// What else the kind has. It is not read here.
    pub rest: &'a [u8],
}

impl<'a> FineTime<'a> {
    pub const DATE_TIME: u8 = 0;
    pub const TIME: u8 = 1;
    pub const DURATION: u8 = 2;
    pub const ZONED_DATE_TIME: u8 = 3;
    pub const ZONED_TIME: u8 = 4;

    pub fn new(kind: u8, seconds: i64, ns: u32, rest: &'a [u8]) -> FineTime<'a> {
        FineTime { kind, seconds, ns, rest }
    }
    /// `None` for any other value.
    #[inline]
    pub fn of(stored: Stored<'a>) -> Option<FineTime<'a>> {
        let Stored::List(StoredList([tag::FINE_TIME, content @ ..])) = stored else { return None };
        let mut content = Reader(content);
        let kind = content.byte().filter(|kind| *kind <= FineTime::ZONED_TIME)?;
        let seconds = i64::from_le_bytes(content.array()?);
        let ns = Some(u32::from_le_bytes(content.array()?)).filter(|ns| *ns < 1_000_000_000)?;
        Some(FineTime { kind, seconds, ns, rest: content.0 })
    }
    /// Its bytes replace those of `room`.
    pub fn to_stored<'r>(self, room: &'r mut ListWriter) -> Stored<'r> {
        let head = [tag::FINE_TIME, self.kind];
        room.0 = [&head[..], &self.seconds.to_le_bytes(), &self.ns.to_le_bytes(), self.rest].concat();
        room.list()
    }
}

pub(super) mod tag {
    /// In a change: the property is removed. In a page: its value is beside the page.
    pub const NONE: u8 = 0;
    pub const FALSE: u8 = 1;
    pub const TRUE: u8 = 2;
    pub const INT_8: u8 = 3;
    pub const INT_16: u8 = 4;
    pub const INT_32: u8 = 5;
    pub const INT_64: u8 = 6;
    pub const FLOAT: u8 = 7;
    pub const POINT: u8 = 8;
    pub const DATE_TIME: u8 = 9;
    pub const DATE: u8 = 10;
    pub const TIME: u8 = 11;
    pub const DURATION: u8 = 12;
    /// A varint with the length in bytes follows these three.
    pub const LONG_TEXT: u8 = 13;
    pub const LONG_LIST: u8 = 14;
    pub const VECTOR: u8 = 15;
    /// Only as the first byte in a list: see [`super::FineTime`].
    pub const FINE_TIME: u8 = 16;
    /// The length in bytes is added to these two.
    pub const LIST: u8 = 32;
    pub const TEXT: u8 = 96;
}
pub(super) const SHORT_LIST_MAX: usize = (tag::TEXT - tag::LIST - 1) as usize;
pub(super) const SHORT_TEXT_MAX: usize = (u8::MAX - tag::TEXT) as usize;

/// The bytes behind each tag that a page can have.
pub(super) const CONTENT_BYTES: &[u8; 256] = &{
    let (mut all, mut at) = ([0; 256], 0);
    while at < all.len() {
        all[at] = match at as u8 {
            own @ tag::INT_8..=tag::INT_64 => 1 << (own - tag::INT_8),
            tag::FLOAT..=tag::TIME => 8,
            tag::DURATION => 12,
            own @ tag::LIST..tag::TEXT => own - tag::LIST,
            own @ tag::TEXT.. => own - tag::TEXT,
            _ => 0,
        };
        at += 1;
    }
    all
};

impl Stored<'_> {
    pub(super) fn write(self, out: &mut Vec<u8>) {
        let mut put = |tag: u8, content: &[u8]| {
            out.push(tag);
            if (tag::LONG_TEXT..=tag::VECTOR).contains(&tag) {
                put_varint(out, content.len() as u64);
            }
            out.extend_from_slice(content);
        };
        match self {
            Stored::Bool(fact) => put(tag::FALSE + u8::from(fact), &[]),
            Stored::Int(number) => {
                let bytes = (65 - (number ^ number >> 63).leading_zeros()).div_ceil(8).next_power_of_two();
                put(tag::INT_8 + bytes.ilog2() as u8, &number.to_le_bytes()[..bytes as usize]);
            }
            Stored::Float(number) => put(tag::FLOAT, &number.to_le_bytes()),
            Stored::Text(text) if text.len() <= SHORT_TEXT_MAX => put(tag::TEXT + text.len() as u8, text),
            Stored::Text(text) => put(tag::LONG_TEXT, text),
            Stored::List(list) if list.0.len() <= SHORT_LIST_MAX => {
                put(tag::LIST + list.0.len() as u8, list.0)
            }
            Stored::List(list) => put(tag::LONG_LIST, list.0),
            Stored::Vector(vector) => {
                put(tag::VECTOR, vector.iter().map(|x| x.to_le_bytes()).collect::<Vec<_>>().as_flattened());
            }
            Stored::PackedVector(vector) => put(tag::VECTOR, vector.as_flattened()),
            Stored::Point { latitude, longitude } => {
                put(tag::POINT, [latitude, longitude].map(f32::to_le_bytes).as_flattened())
            }
            Stored::DateTime(seconds) => put(tag::DATE_TIME, &seconds.to_le_bytes()),
            Stored::Date(seconds) => put(tag::DATE, &seconds.to_le_bytes()),
            Stored::Time(seconds) => put(tag::TIME, &seconds.to_le_bytes()),
            Stored::Duration { months, seconds } => {
                put(tag::DURATION, &months.to_le_bytes());
                out.extend_from_slice(&seconds.to_le_bytes());
            }
        }
    }
    pub(super) fn to_bytes(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write(&mut bytes);
        bytes
    }

    /// Of a text, a list or a vector; else 0.
    #[inline]
    pub fn bytes(self) -> usize {
        match self {
            Stored::Text(bytes) | Stored::List(StoredList(bytes)) => bytes.len(),
            Stored::Vector(vector) => 4 * vector.len(),
            Stored::PackedVector(vector) => 4 * vector.len(),
            _ => 0,
        }
    }

    /// For a value from outside, which may have so many levels of lists.
    pub(super) fn is_valid(self, levels: usize) -> bool {
        match self {
            Stored::Text(text) => str::from_utf8(text).is_ok(),
            Stored::List(_) if FineTime::of(self).is_some() => true,
            Stored::List(list) => {
                let mut items = Reader(list.0);
                while levels > 0 && !items.0.is_empty() {
                    if !items.value().is_some_and(|item| item.is_valid(levels - 1)) {
                        return false;
                    }
                }
                levels > 0
            }
            _ => true,
        }
    }
}

impl PartialEq for Stored<'_> {
    fn eq(&self, other: &Stored<'_>) -> bool {
        match (*self, *other) {
            (Stored::Int(a), Stored::Int(b)) => a == b,
            (Stored::Bool(a), Stored::Bool(b)) => a == b,
            (Stored::Float(a), Stored::Float(b)) => a.to_bits() == b.to_bits(),
            (Stored::Text(a), Stored::Text(b))
            | (Stored::List(StoredList(a)), Stored::List(StoredList(b))) => std::ptr::eq(a, b) || a == b,
            (Stored::Vector(a), Stored::Vector(b)) if Arc::ptr_eq(a, b) => true,
            (a, b) => a.bytes() == b.bytes() && a.to_bytes() == b.to_bytes(),
        }
    }
}

pub fn unpack_vector(packed: &[[u8; 4]]) -> Arc<[f32]> {
    packed.iter().map(|&bytes| f32::from_le_bytes(bytes)).collect()
}

impl<'a> StoredList<'a> {
    #[inline]
    pub fn iter(self) -> impl Iterator<Item = Stored<'a>> {
        let mut items = Reader(self.0);
        std::iter::from_fn(move || items.value())
    }
}

impl ListWriter {
    pub fn push(&mut self, item: Stored<'_>) {
        item.write(&mut self.0);
    }
    pub fn list(&self) -> Stored<'_> {
        Stored::List(StoredList(&self.0))
    }
}

/// Takes things from the front of any bytes. `None`: they end too soon, or are no such thing.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    #[inline]
    pub fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }
    #[inline]
    pub fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let taken;
        (taken, self.0) = self.0.split_at_checked(len)?;
        Some(taken)
    }
    #[inline]
    pub fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }
    /// A varint below 2^63.
    #[inline(always)]
    pub fn number<T: TryFrom<u64>>(&mut self) -> Option<T> {
        let mut number = u64::from(self.byte()?);
        if number > 0x7F {
            (number, *self) = self.rest_of_number(number & 0x7F)?;
        }
        number.try_into().ok()
    }
    #[inline(never)]
    fn rest_of_number(mut self, mut number: u64) -> Option<(u64, Reader<'a>)> {
        for place in 1..9 {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7F) << (7 * place);
            if byte <= 0x7F {
                return Some((number, self));
            }
        }
        None
    }
    /// Bytes behind their length.
    pub fn counted(&mut self) -> Option<&'a [u8]> {
        self.number().and_then(|len| self.take(len))
    }
    pub fn text(&mut self) -> Option<&'a str> {
        str::from_utf8(self.counted()?).ok()
    }
    pub fn flag(&mut self) -> Option<bool> {
        self.byte().filter(|&byte| byte <= 1).map(|byte| byte == 1)
    }

    #[inline]
    pub fn value(&mut self) -> Option<Stored<'a>> {
        self.byte().and_then(|tag| self.content(tag))
    }
    #[inline(always)]
    pub fn content(&mut self, tag: u8) -> Option<Stored<'a>> {
        Some(match tag {
            tag::TEXT.. => Stored::Text(self.take((tag - tag::TEXT).into())?),
            tag::INT_8 => Stored::Int(i8::from_le_bytes(self.array()?).into()),
            tag::INT_16 => Stored::Int(i16::from_le_bytes(self.array()?).into()),
            tag::INT_32 => Stored::Int(i32::from_le_bytes(self.array()?).into()),
            tag::INT_64 => Stored::Int(i64::from_le_bytes(self.array()?)),
            tag::FLOAT => Stored::Float(f64::from_le_bytes(self.array()?)),
            _ => {
                let value;
                (value, *self) = self.rare_content(tag)?;
                value
            }
        })
    }
    fn rare_content(mut self, tag: u8) -> Option<(Stored<'a>, Reader<'a>)> {
        let value = match tag {
            tag::FALSE | tag::TRUE => Stored::Bool(tag == tag::TRUE),
            tag::POINT => Stored::Point {
                latitude: f32::from_le_bytes(self.array()?),
                longitude: f32::from_le_bytes(self.array()?),
            },
            tag::DATE_TIME => Stored::DateTime(i64::from_le_bytes(self.array()?)),
            tag::DATE => Stored::Date(i64::from_le_bytes(self.array()?)),
            tag::TIME => Stored::Time(i64::from_le_bytes(self.array()?)),
            tag::DURATION => Stored::Duration {
                months: i32::from_le_bytes(self.array()?),
                seconds: i64::from_le_bytes(self.array()?),
            },
            tag::LONG_TEXT => Stored::Text(self.counted()?),
            tag::LONG_LIST => Stored::List(StoredList(self.counted()?)),
            tag::VECTOR => {
                Stored::PackedVector(self.counted().filter(|bytes| bytes.len() % 4 == 0)?.as_chunks().0)
            }
            tag::LIST..tag::TEXT => Stored::List(StoredList(self.take((tag - tag::LIST).into())?)),
            _ => return None,
        };
        Some((value, self))
    }
}

/// What [`Reader::counted`] reads.
pub(super) fn put_counted(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}
