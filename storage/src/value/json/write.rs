//! Makes documents, value by value.

use super::names::{self, MEMBERS_MAX};
use super::{Item, Names, POWERS, SHORT_STRING_MAX, SMALL_INT_MAX, SMALL_INT_MIN, View, decimal, tag};
use crate::value::varint;
use arrayvec::ArrayVec;

/// Appends values. Whoever begins an array or object ends it.
#[derive(Default)]
pub struct Writer {
    pub(super) out: Vec<u8>,
}

/// Where an array or object begins.
#[derive(Clone, Copy)]
pub struct Mark(usize);

/// Bytes left free for the head of an array or object.
const HEAD_BYTES: usize = 4;
/// Digits of a decimal are below this: five bytes.
pub(super) const DIGITS_MAX: i64 = 1 << 34;

impl Writer {
    /// With room for any one number.
    #[inline]
    pub fn for_number() -> Writer {
        Writer { out: Vec::with_capacity(16) }
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.out
    }
    pub fn into_bytes(self) -> Vec<u8> {
        self.out
    }

    /// The first value that was written.
    pub fn root(&self) -> Item<'_> {
        self.item_at(Mark(0))
    }

    pub fn null(&mut self) {
        self.out.push(tag::NULL);
    }
    pub fn bool(&mut self, value: bool) {
        self.out.push(if value { tag::TRUE } else { tag::FALSE });
    }
    #[inline]
    pub fn int(&mut self, value: i64) {
        match value {
            SMALL_INT_MIN..=SMALL_INT_MAX => self.out.push((value - SMALL_INT_MIN) as u8 + tag::SMALL_INT),
            _ => {
                self.out.push(tag::INT);
                self.number(zigzag(value));
            }
        }
    }
    pub fn uint(&mut self, value: u64) {
        match i64::try_from(value) {
            Ok(value) => self.int(value),
            Err(_) => {
                self.out.push(tag::UINT);
                self.out.extend_from_slice(&value.to_le_bytes());
            }
        }
    }
    /// Not infinite, and a number.
    pub fn float(&mut self, value: f64) {
        if let Some((digits, power)) = as_decimal(value) {
            self.decimal(digits, power);
        } else if f64::from(value as f32) == value {
            self.out.push(tag::SINGLE);
            self.out.extend_from_slice(&(value as f32).to_le_bytes());
        } else {
            self.out.push(tag::FLOAT);
            self.out.extend_from_slice(&value.to_le_bytes());
        }
    }
    #[inline]
    pub(super) fn decimal(&mut self, mut digits: i64, mut power: u8) {
        while power > 0 && digits % 10 == 0 {
            (digits, power) = (digits / 10, power - 1);
        }
        self.out.push(tag::DECIMAL);
        self.number(zigzag(digits));
        self.out.push(power);
    }
    /// UTF-8.
    #[inline]
    pub fn string(&mut self, value: &[u8]) {
        if value.len() <= SHORT_STRING_MAX {
            self.out.push(tag::SHORT_STRING + value.len() as u8);
        } else {
            self.out.push(tag::STRING);
            self.number(value.len() as u64);
        }
        self.out.extend_from_slice(value);
    }
    /// As [`Writer::string`], of the first `len` bytes of a text.
    #[inline(always)]
    pub(super) fn string_at_start(&mut self, text: &[u8], len: usize) {
        let Some(more) = text.first_chunk::<{ SHORT_STRING_MAX + 1 }>().filter(|_| len <= SHORT_STRING_MAX)
        else {
            return self.string(&text[..len]);
        };
        self.out.push(tag::SHORT_STRING + len as u8);
        let end = self.out.len() + len;
        // A copy of a fixed length needs no call, and no branch that depends on the length.
        self.out.extend_from_slice(more);
        self.out.truncate(end);
    }
    /// Of the member whose value follows.
    pub fn name(&mut self, name: &[u8]) {
        self.number(2 * name.len() as u64);
        self.out.extend_from_slice(name);
    }
    /// As [`Writer::name`], by its number if it gets one, which is returned.
    #[inline]
    pub(super) fn name_among(&mut self, name: &[u8], hash: u64, names: Option<&Names>) -> Option<usize> {
        let number = names.and_then(|names| names.number(name, hash));
        match number {
            Some(number) => self.shared_name(number),
            None => self.name(name),
        }
        number
    }
    #[inline]
    pub(super) fn shared_name(&mut self, number: usize) {
        self.number(2 * number as u64 + 1);
    }
    /// As [`Writer::item`], with numbers for its names.
    pub(super) fn item_among(&mut self, item: Item<'_>, names: &Names) {
        let (View::Array(members) | View::Object(members)) = item.view() else { return self.item(item) };
        let mark = self.begin();
        for (i, (name, item)) in members.enumerate() {
            if members.is_object {
                self.name_among(name, names::hash(name), (i < MEMBERS_MAX).then_some(names));
            }
            self.item_among(item, names);
        }
        self.end(mark, members.is_object, members.len());
    }
    /// A value from elsewhere; see [`Item::as_bytes`].
    pub fn item(&mut self, item: Item<'_>) {
        self.out.extend_from_slice(item.as_bytes());
    }
    /// The same, by its bytes.
    pub fn written(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    pub fn array<'a>(&mut self, items: impl Iterator<Item = Item<'a>>) {
        let mark = self.begin();
        let count = items.map(|item| self.item(item)).count();
        self.end(mark, false, count);
    }
    /// The names differ.
    pub fn object<'a>(&mut self, members: impl Iterator<Item = (&'a [u8], Item<'a>)>) {
        let (mark, mut count) = (self.begin(), 0);
        for (name, item) in members {
            self.name(name);
            self.item(item);
            count += 1;
        }
        self.end(mark, true, count);
    }

    #[inline]
    pub fn begin(&mut self) -> Mark {
        let mark = Mark(self.out.len());
        self.out.extend_from_slice(&[0; HEAD_BYTES]);
        mark
    }
    #[inline]
    pub fn end(&mut self, Mark(start): Mark, is_object: bool, count: usize) {
        let len = self.out.len() - start - HEAD_BYTES;
        match short_head(is_object, len, count) {
            Some(head) => self.out[start..start + HEAD_BYTES].copy_from_slice(&head),
            None => drop(self.out.splice(start..start + HEAD_BYTES, head(is_object, len, count))),
        }
    }

    /// The array or object that was written there.
    pub(super) fn item_at(&self, mark: Mark) -> Item<'_> {
        Item { bytes: &self.out, at: mark.0, names: None }
    }
    /// Puts another value in the place of the last one.
    pub(super) fn replace(&mut self, mark: Mark, bytes: &[u8]) {
        self.out.truncate(mark.0);
        self.out.extend_from_slice(bytes);
    }

    #[inline(always)]
    fn number(&mut self, value: u64) {
        varint::write(value, |byte| self.out.push(byte));
    }
}

/// What stands before `len` bytes of `count` members.
#[inline]
pub(super) fn head(is_object: bool, len: usize, count: usize) -> ArrayVec<u8, 24> {
    let mut head = ArrayVec::new();
    // The length has two bytes at least, so that most heads fit the room that was left for them.
    head.extend([if is_object { tag::OBJECT } else { tag::ARRAY }, len as u8 | 0x80]);
    varint::write(len as u64 >> 7, |byte| head.push(byte));
    varint::write(count as u64, |byte| head.push(byte));
    head
}

/// The same, if it fits the room that was left for it.
#[inline]
fn short_head(is_object: bool, len: usize, count: usize) -> Option<[u8; HEAD_BYTES]> {
    let tag = if is_object { tag::OBJECT } else { tag::ARRAY };
    (len < 1 << 14 && count < 1 << 7).then_some([tag, len as u8 | 0x80, (len >> 7) as u8, count as u8])
}

fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

/// Digits and the power of ten that divides them, where that is shorter than eight bytes.
fn as_decimal(value: f64) -> Option<(i64, u8)> {
    const POWER: u8 = POWERS.len() as u8 - 1;
    // The most places with which the digits fit: if any gives the number, these do.
    let scaled = |power: u8| value * POWERS[usize::from(power)];
    let power = (0..=POWER).rev().find(|power| scaled(*power).abs() < DIGITS_MAX as f64)?;
    let digits = scaled(power).round() as i64;
    (decimal(digits, power).to_bits() == value.to_bits()).then_some((digits, power))
}
