//! Checks an RDB file while it is written: each record ends where the next begins, and the file ends with its end mark.
//!
//! It follows the lengths alone, and neither expands strings nor keeps bytes. So it costs a few nanoseconds a key, whatever the size of
//! a value. It knows the types that Shoal writes; [`super::Decoder`] reads all others too.

use super::array::tag;
use super::object::{Input, Stop};
use super::{RdbError, kind, op};

/// A part of a record.
#[derive(Clone, Copy)]
enum Field {
    Len,
    Str,
    Bytes(u8),
    /// A number, and so many times these fields.
    Each(&'static [Field]),
    /// What a module writes: items with a tag each, up to the tag 0.
    ModuleItems,
    /// The number of elements, the last insertion, and the elements.
    Array,
    /// A tag, and the value that it announces.
    ArrayValue,
}
use Field::{Array, ArrayValue, Bytes, Each, Len, ModuleItems, Str};

// Streams, as `super::stream` describes them.
const BLOCKS: Field = Each(&[Str, Str]);
const IDS: Field = Each(&[Bytes(16)]);
const PENDING: Field = Each(&[Bytes(24), Len]);
const CONSUMERS_1: Field = Each(&[Str, Bytes(8), IDS]);
const CONSUMERS_3: Field = Each(&[Str, Bytes(16), IDS]);
const GROUPS_1: Field = Each(&[Str, Len, Len, PENDING, CONSUMERS_1]);
const GROUPS_2: Field = Each(&[Str, Len, Len, Len, PENDING, CONSUMERS_1]);
const GROUPS_3: Field = Each(&[Str, Len, Len, Len, PENDING, CONSUMERS_3]);
const GROUPS_5: Field = Each(&[Str, Len, Len, Len, PENDING, CONSUMERS_3, IDS]);
const PRODUCERS: Field = Each(&[Str, Each(&[Str, Len, Len])]);

/// What follows the key of a record of this type.
#[rustfmt::skip]
fn value_fields(number: u8) -> Option<&'static [Field]> {
    Some(match number {
        kind::STRING | kind::SET_INTSET | kind::HASH_LISTPACK | kind::ZSET_LISTPACK => &[Str],
        kind::LIST | kind::SET => &[Each(&[Str])],
        kind::LIST_QUICKLIST_2 => &[Each(&[Len, Str])],
        kind::HASH => &[Each(&[Str, Str])],
        kind::HASH_METADATA => &[Bytes(8), Each(&[Len, Str, Str])],
        kind::VALKEY_HASH_2 => &[Each(&[Str, Str, Bytes(8)])],
        kind::ZSET_2 => &[Each(&[Str, Bytes(8)])],
        kind::STREAM => &[BLOCKS, Len, Len, Len, GROUPS_1],
        kind::STREAM_2 => &[BLOCKS, Len, Len, Len, Len, Len, Len, Len, Len, GROUPS_2],
        kind::STREAM_3 => &[BLOCKS, Len, Len, Len, Len, Len, Len, Len, Len, GROUPS_3],
        kind::STREAM_4 => &[BLOCKS, Len, Len, Len, Len, Len, Len, Len, Len, GROUPS_3, Len, Len, PRODUCERS, Len, Len],
        kind::STREAM_5 => &[BLOCKS, Len, Len, Len, Len, Len, Len, Len, Len, GROUPS_5, Len, Len, PRODUCERS, Len, Len],
        kind::ARRAY => &[Array],
        kind::MODULE_2 => &[Len, ModuleItems],
        kind::THIN => &[Bytes(1), Len, Bytes(8)],
        _ => return None,
    })
}

/// What follows a mark between records.
fn mark_fields(mark: u8) -> Option<&'static [Field]> {
    Some(match mark {
        op::EXPIRE_MS | op::EOF => &[Bytes(8)],
        op::IDLE | op::SELECT_DB => &[Len],
        op::FREQ => &[Bytes(1)],
        op::RESIZE_DB => &[Len, Len],
        op::AUX => &[Str, Str],
        op::FUNCTION2 => &[Str],
        op::MODULE_AUX => &[Len, ModuleItems],
        _ => return None,
    })
}

/// Fields that are being read, and how often they stand again.
struct Run {
    fields: &'static [Field],
    next: usize,
    repeats: u64,
}

/// Follows the bytes of one file.
pub struct Framing {
    /// The innermost last. Empty between two records.
    runs: Vec<Run>,
    /// Bytes that are to be passed over before the next field.
    skip: usize,
    offset: u64,
    keys: u64,
    has_end_mark: bool,
}

impl Default for Framing {
    fn default() -> Framing {
        const MAGIC_BYTES: usize = 9;
        Framing { runs: Vec::new(), skip: MAGIC_BYTES, offset: 0, keys: 0, has_end_mark: false }
    }
}

impl Framing {
    /// Takes the next bytes. They may end inside a value's string, but not inside a key or a length.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), RdbError> {
        let mut input = Input::new(bytes);
        let followed = self.follow(&mut input, bytes.len());
        self.offset += input.at() as u64;
        followed.map_err(|stop| match stop {
            Stop::Corrupt(what) => RdbError::Corrupt { offset: self.offset, what },
            _ => RdbError::Corrupt { offset: self.offset, what: "a record ends too early" },
        })
    }

    /// The number of keys, when the file is complete.
    pub fn finish(&self) -> Result<u64, RdbError> {
        let is_over = |run: &Run| run.next == run.fields.len() && run.repeats == 0;
        match self.has_end_mark && self.skip == 0 && self.runs.iter().all(is_over) {
            true => Ok(self.keys),
            false => Err(RdbError::Truncated { offset: self.offset }),
        }
    }

    fn follow(&mut self, input: &mut Input<'_>, len: usize) -> Result<(), Stop> {
        loop {
            let passed = self.skip.min(len - input.at());
            input.take(passed)?;
            self.skip -= passed;
            if input.at() == len {
                return Ok(());
            }
            match self.next_field() {
                Some(field) => self.read(field, input)?,
                None => self.begin_record(input)?,
            }
        }
    }

    #[inline]
    fn next_field(&mut self) -> Option<Field> {
        loop {
            let run = self.runs.last_mut()?;
            if run.next == run.fields.len() {
                if run.repeats == 0 {
                    self.runs.pop();
                    continue;
                }
                (run.next, run.repeats) = (0, run.repeats - 1);
            }
            run.next += 1;
            return Some(run.fields[run.next - 1]);
        }
    }

    #[inline]
    fn expect(&mut self, fields: &'static [Field], times: u64) {
        if times > 0 {
            self.runs.push(Run { fields, next: 0, repeats: times - 1 });
        }
    }

    #[inline]
    fn begin_record(&mut self, input: &mut Input<'_>) -> Result<(), Stop> {
        let number = input.u8()?;
        if self.has_end_mark {
            return Err(Stop::Corrupt("bytes behind the end mark"));
        }
        let Some(fields) = value_fields(number) else {
            self.has_end_mark = number == op::EOF;
            self.expect(mark_fields(number).ok_or(Stop::Corrupt("a record of no known type"))?, 1);
            return Ok(());
        };
        input.skip_string()?;
        self.keys += 1;
        match fields {
            [Str] => self.skip = input.string_bytes()?,
            _ => self.expect(fields, 1),
        }
        Ok(())
    }

    #[inline]
    fn read(&mut self, field: Field, input: &mut Input<'_>) -> Result<(), Stop> {
        match field {
            Len => drop(input.len()?),
            Str => self.skip = input.string_bytes()?,
            Bytes(count) => self.skip = count.into(),
            Each(fields) => self.expect(fields, input.len()?),
            ModuleItems => {
                // The item takes the place of this field, so that the stack does not grow with their number.
                let item: &[Field] = match input.len()? {
                    0 => return Ok(()),
                    1 | 2 => &[Len, ModuleItems],
                    3 => &[Bytes(4), ModuleItems],
                    4 => &[Bytes(8), ModuleItems],
                    5 => &[Str, ModuleItems],
                    _ => return Err(Stop::Corrupt("unknown module data")),
                };
                self.runs.pop();
                self.expect(item, 1);
            }
            Array => {
                let count = input.len()?;
                if input.len()? == 1 {
                    input.len()?;
                }
                self.expect(&[Len, ArrayValue], count);
            }
            ArrayValue => {
                self.skip = match input.len()? {
                    tag::STRING | tag::SHORT_STRING => input.string_bytes()?,
                    tag::INT | tag::DOUBLE => 8,
                    _ => return Err(Stop::Corrupt("an unknown element of an array")),
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rdb::{Access, Format, RdbWriter, write_record};
    use crate::{Set, Thresholds, ValueRef};

    fn record(key: &str, value: ValueRef<'_>) -> Vec<u8> {
        let mut out = Vec::new();
        write_record(&mut out, &Format::default(), key.as_bytes(), value, Some(7), Access::Frequency(1));
        out
    }

    /// The number of keys in a file of these pieces.
    fn check(pieces: &[&[u8]]) -> Result<u64, RdbError> {
        let (mut writer, mut framing, mut out) =
            (RdbWriter::new(Format::default()), Framing::default(), Vec::new());
        writer.header(&[(b"name", b"value")], &mut out);
        for piece in pieces {
            writer.records(0, piece, &mut out);
            framing.push(&std::mem::take(&mut out))?;
        }
        writer.finish(&mut out);
        framing.push(&out)?;
        framing.finish()
    }

    #[test]
    fn a_record_inside_another_or_a_missing_piece_is_noticed() {
        let mut set = Set::new();
        (0..100).for_each(|number| {
            _ = set.insert(format!("member:{number:03}").as_bytes(), &Thresholds::default())
        });
        let (large, small) = (record("large", ValueRef::Set(&set)), record("small", ValueRef::Str(b"value")));
        // Between two members, and inside one.
        for cut in [large.len() - 11 * 50, large.len() - 11 * 50 - 4] {
            let (head, tail) = large.split_at(cut);
            assert_eq!(check(&[&small, head, tail, &small]).unwrap(), 3);
            assert!(check(&[head, &small, tail]).is_err());
            assert!(check(&[head]).is_err());
        }
    }
}
