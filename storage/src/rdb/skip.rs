//! Passing over values: those that cannot be held here (`rdb-skip-unknown`), and those that may not be there whole.
//!
//! The layouts of the first are those that RedisShake reads (`internal/rdb/types`).

use super::array::skip_array;
use super::kind;
use super::object::{Input, Stop, skip_module_data, skip_module_items};

/// Whether [`value`] knows a type.
pub(super) fn is_known(number: u8, is_valkey: bool) -> bool {
    matches!((is_valkey, number), (_, kind::MODULE_2) | (false, 33..=36) | (true, 23))
}

/// Moves behind a value of a type that [`is_known`].
pub(super) fn value(input: &mut Input<'_>, number: u8, is_valkey: bool) -> Result<(), Stop> {
    assert!(is_known(number, is_valkey), "it was asked before");
    match number {
        kind::MODULE_2 => {
            input.len()?;
            skip_module_data(input)
        }
        // Paths, each with its fields.
        23 => each(input, |input| {
            input.string()?;
            each(input, |input| strings(input, 2))
        }),
        // A bitmap, after its length in bytes.
        33 => {
            input.len()?;
            strings(input, 1)
        }
        // Sets of which members expire, after the soonest time: a listpack, or times and members.
        34 => {
            input.u64_le()?;
            strings(input, 1)
        }
        35 => {
            input.u64_le()?;
            each(input, |input| {
                input.len()?;
                strings(input, 1)
            })
        }
        _ => input.len().map(drop),
    }
}

/// Moves behind the elements of a value, which is much quicker than to build it. Compressed strings are not checked. Returns whether
/// that is the end of the value: a stream has more, and values of rare types are left alone.
#[inline]
pub(super) fn elements(input: &mut Input<'_>, number: u8, is_valkey: bool) -> Result<bool, Stop> {
    let strings = |input: &mut Input<'_>, count: u64| (0..count).try_for_each(|_| input.skip_string());
    let and_word =
        |input: &mut Input<'_>, count| strings(input, count).and_then(|()| input.u64_le().map(drop));
    let after_len = |input: &mut Input<'_>, count| input.len().and_then(|_| strings(input, count));
    let stream = |input: &mut Input<'_>| each(input, |input| strings(input, 2)).map(|()| false);
    match number {
        kind::STRING | kind::SET_INTSET | kind::SET_LISTPACK => input.skip_string(),
        kind::ZSET_ZIPLIST | kind::ZSET_LISTPACK | kind::HASH_ZIPLIST | kind::HASH_LISTPACK => {
            input.skip_string()
        }
        kind::LIST | kind::SET | kind::LIST_QUICKLIST => each(input, |input| strings(input, 1)),
        kind::HASH => each(input, |input| strings(input, 2)),
        kind::STREAM | kind::STREAM_2 | kind::STREAM_3 => return stream(input),
        kind::STREAM_4 | kind::STREAM_5 if !is_valkey => return stream(input),
        kind::ZSET => each(input, |input| strings(input, 1).and_then(|()| input.ascii_double().map(drop))),
        kind::ZSET_2 => each(input, |input| and_word(input, 1)),
        kind::LIST_QUICKLIST_2 => each(input, |input| after_len(input, 1)),
        kind::VALKEY_HASH_2 if is_valkey => each(input, |input| and_word(input, 2)),
        kind::HASH_METADATA if !is_valkey => {
            input.u64_le()?;
            each(input, |input| after_len(input, 2))
        }
        kind::HASH_LISTPACK_EX if !is_valkey => input.u64_le().and_then(|_| input.skip_string()),
        kind::ARRAY => skip_array(input),
        kind::MODULE_2 => input.len().and_then(|_| skip_module_items(input, Input::skip_string)),
        _ => return Ok(false),
    }
    .map(|()| true)
}

/// They are expanded, so that damage is noticed in a file without a checksum too.
fn strings(input: &mut Input<'_>, count: u64) -> Result<(), Stop> {
    (0..count).try_for_each(|_| input.string().map(drop))
}

/// As many as the length says that comes first.
fn each(input: &mut Input<'_>, mut skip: impl FnMut(&mut Input<'_>) -> Result<(), Stop>) -> Result<(), Stop> {
    for _ in 0..input.len()? {
        skip(input)?;
    }
    Ok(())
}
