//! Arrays: strings by index, most of which may be empty. As Redis 8.8 has them.

pub mod aggregate;
pub mod regex;
pub mod ring;
pub mod search;

use super::collection::{changed, held, wrong_arity};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::keys::limits::Repeats;
use crate::settings::notify;
use crate::spec::{Arg, Command, Group, Handler, KeySpec, flag, key};
use proto::resp::Reply;
use storage::{Array, Part};

pub(super) const BASE: Command = Command { group: Group::Array, since: "8.8.0", ..Command::BASE };

/// Elements of a reply that has one for each index, whether there is an element or not. As in Redis.
const REPLY_MAX: u64 = 1_000_000;

/// An index as Redis reads it: spaces, a plus sign and zeros may stand before it.
fn parse_any(text: &[u8]) -> Option<u64> {
    std::str::from_utf8(text).ok()?.trim_start_matches([' ', '\t', '\n', '\r', '\x0B', '\x0C']).parse().ok()
}
/// An index that an element may have.
pub(super) fn parse_index(text: &[u8]) -> Result<u64, Error> {
    parse_any(text).filter(|index| *index <= Array::INDEX_MAX).ok_or(BAD_INDEX)
}
const BAD_INDEX: Error = Error::text("ERR invalid array index");

/// Argument `at` and the next as the bounds of a range, in the order in which they came.
fn parse_range(cx: &Cx, at: usize) -> Result<(u64, u64), Error> {
    Ok((parse_index(cx.args[at])?, parse_index(cx.args[at + 1])?))
}

/// An index or a count, which may be more than the integers of the protocol hold.
fn reply_u64(out: &mut Reply, value: u64) {
    match i64::try_from(value) {
        Ok(value) => out.int(value),
        Err(_) if out.is_resp3() => out.raw(format!("({value}\r\n").as_bytes()),
        Err(_) => out.bulk(value.to_string().as_bytes()),
    }
}
#[inline]
fn reply_value(out: &mut Reply, value: Option<Part<'_>>) {
    match value {
        Some(Part::Int(value)) => out.bulk_int(value),
        Some(Part::Bytes(bytes)) => out.bulk(bytes),
        None => out.null(),
    }
}

/// Elements between two bounds, the later one first where it comes first.
fn elements(array: &Array, (start, end): (u64, u64)) -> Elements<'_> {
    match start <= end {
        true => Elements::Up(array.range(start, end)),
        false => Elements::Down(array.range_rev(end, start)),
    }
}
#[expect(clippy::large_enum_variant, reason = "one at a time, on the stack")]
enum Elements<'a> {
    Up(storage::value::array::Range<'a>),
    Down(storage::value::array::RangeRev<'a>),
}
impl<'a> Iterator for Elements<'a> {
    type Item = (u64, Part<'a>);
    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Elements::Up(range) => range.next(),
            Elements::Down(range) => range.next(),
        }
    }
}

pub const ARSET: Command = Command {
    name: "arset",
    summary: "Sets the elements of an array from an index on. The array is created if it does not exist.",
    complexity: "O(N) for N values",
    arity: -4,
    flags: flag::WRITE | flag::DENYOOM | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    args: &[Arg::key("key", 0), Arg::integer("index"), Arg::string("value").multiple()],
    run: Handler::Keys(arset),
    ..BASE
};
fn arset(cx: &mut Cx) -> Result<(), Error> {
    let (key, first, values) = (cx.args[1], parse_index(cx.args[2])?, &cx.args[3..]);
    let last = first.checked_add(values.len() as u64 - 1).filter(|last| *last <= Array::INDEX_MAX);
    let last = last.ok_or(Error::text("ERR array index overflow"))?;
    let new = cx.keys.update_or_new(key, |array: &mut Array| {
        (first..).zip(values).filter(|(index, value)| array.set(*index, value)).count()
    })?;
    cx.keys.note_indexes(key, first..=last);
    changed(cx.keys, key, notify::ARRAY, "arset", values.len());
    cx.out.int(new as i64);
    Ok(())
}

pub const ARMSET: Command = Command {
    name: "armset",
    summary: "Sets elements of an array at any indexes. The array is created if it does not exist.",
    complexity: "O(N) for N pairs",
    arity: -4,
    flags: flag::WRITE | flag::DENYOOM | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    args: &[
        Arg::key("key", 0),
        Arg::block("data", &[Arg::integer("index"), Arg::string("value")]).multiple(),
    ],
    run: Handler::Keys(armset),
    ..BASE
};
fn armset(cx: &mut Cx) -> Result<(), Error> {
    let (key, pairs) = (cx.args[1], &cx.args[2..]);
    if !pairs.len().is_multiple_of(2) {
        return Err(wrong_arity(cx));
    }
    let indexes = pairs.iter().step_by(2).map(|text| parse_index(text)).collect::<Result<Vec<_>, _>>()?;
    let values = pairs.iter().skip(1).step_by(2);
    let new = cx.keys.update_or_new(key, |array: &mut Array| {
        indexes.iter().zip(values).filter(|(index, value)| array.set(**index, value)).count()
    })?;
    cx.keys.note_indexes(key, indexes.iter().copied());
    changed(cx.keys, key, notify::ARRAY, "armset", indexes.len());
    cx.out.int(new as i64);
    Ok(())
}

pub const ARGET: Command = Command {
    name: "arget",
    summary: "Returns the element of an array at an index.",
    arity: 3,
    flags: flag::READONLY | flag::FAST,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0), Arg::integer("index")],
    run: Handler::Keys(arget),
    ..BASE
};
fn arget(cx: &mut Cx) -> Result<(), Error> {
    let array = cx.keys.read_as::<Array>(cx.args[1])?;
    let index = parse_index(cx.args[2])?;
    reply_value(cx.out, array.and_then(|array| array.get(index)));
    Ok(())
}

pub const ARMGET: Command = Command {
    name: "armget",
    summary: "Returns the elements of an array at several indexes.",
    complexity: "O(N) where N is the number of indexes",
    arity: -3,
    flags: flag::READONLY | flag::FAST,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0), Arg::integer("index").multiple()],
    run: Handler::Keys(armget),
    ..BASE
};
fn armget(cx: &mut Cx) -> Result<(), Error> {
    let mut repeats = Repeats::new(cx.keys);
    let array = cx.keys.read_as::<Array>(cx.args[1])?;
    let indexes = cx.args[2..].iter().map(|text| parse_index(text)).collect::<Result<Vec<_>, _>>()?;
    cx.out.array(indexes.len());
    for index in indexes {
        let value = array.and_then(|array| array.get(index));
        if let Some(Part::Bytes(bytes)) = value {
            repeats.note(bytes)?;
        }
        reply_value(cx.out, value);
    }
    Ok(())
}

pub const ARGETRANGE: Command = Command {
    name: "argetrange",
    summary: "Returns what an array has at each index of a range.",
    complexity: "O(N) where N is the length of the range",
    arity: 4,
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0), Arg::integer("start"), Arg::integer("end")],
    run: Handler::Keys(argetrange),
    ..BASE
};
fn argetrange(cx: &mut Cx) -> Result<(), Error> {
    let range = parse_range(cx, 2)?;
    let array = cx.keys.read_as::<Array>(cx.args[1])?;
    let (start, end) = range;
    let len = start.abs_diff(end).saturating_add(1);
    if len > REPLY_MAX {
        return Err(Error::err(&format!("range exceeds maximum of {REPLY_MAX} items")));
    }
    cx.out.array(len as usize);
    let mut replied = 0;
    for (index, value) in array.into_iter().flat_map(|array| elements(array, range)) {
        let place = index.abs_diff(start);
        (replied..place).for_each(|_| cx.out.null());
        reply_value(cx.out, Some(value));
        replied = place + 1;
    }
    (replied..len).for_each(|_| cx.out.null());
    Ok(())
}

pub const ARSCAN: Command = Command {
    name: "arscan",
    summary: "Returns the elements of an array within a range, with their indexes.",
    complexity: "O(log(N)+M) where N is the number of elements of the array and M the number of those being returned",
    arity: -4,
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[
        Arg::key("key", 0),
        Arg::integer("start"),
        Arg::integer("end"),
        Arg::integer("limit").token("LIMIT").optional(),
    ],
    run: Handler::Keys(arscan),
    ..BASE
};
fn arscan(cx: &mut Cx) -> Result<(), Error> {
    let range = parse_range(cx, 2)?;
    let limit = match cx.args.len() {
        4 => usize::MAX,
        6 if cx.is_word(4, "LIMIT") => parse_limit(cx, 5)?,
        6 => return Err(Error::Syntax),
        _ => return Err(wrong_arity(cx)),
    };
    let array = cx.keys.read_as::<Array>(cx.args[1])?;
    let (mark, mut count) = (cx.out.mark(), 0);
    for (index, value) in array.into_iter().flat_map(|array| elements(array, range)).take(limit) {
        reply_pair(cx.out, index, value);
        count += 1;
    }
    cx.out.array_at(mark, count);
    Ok(())
}

fn parse_limit(cx: &Cx, at: usize) -> Result<usize, Error> {
    match cx.int(at)? {
        limit @ 1.. => Ok(limit as usize),
        _ => Err(Error::text("ERR LIMIT must be positive")),
    }
}
fn reply_pair(out: &mut Reply, index: u64, value: Part<'_>) {
    out.array(2);
    reply_u64(out, index);
    reply_value(out, Some(value));
}

pub const ARDEL: Command = Command {
    name: "ardel",
    summary: "Deletes elements of an array. The array goes with its last element.",
    complexity: "O(N) where N is the number of indexes to delete",
    arity: -3,
    flags: flag::WRITE | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::DELETE)],
    args: &[Arg::key("key", 0), Arg::integer("index").multiple()],
    run: Handler::Keys(ardel),
    ..BASE
};
fn ardel(cx: &mut Cx) -> Result<(), Error> {
    let key = cx.args[1];
    let indexes = cx.args[2..].iter().map(|text| parse_index(text)).collect::<Result<Vec<_>, _>>()?;
    let array = held::<Array>(cx.keys, key)?;
    if !array.is_some_and(|array| indexes.iter().any(|index| array.get(*index).is_some())) {
        cx.out.int(0);
        return Ok(());
    }
    cx.keys.will_remove_indexes(key, indexes.iter().map(|index| (*index, *index)))?;
    cx.keys.changed(key, notify::ARRAY, "ardel");
    let remove = |array: &mut Array| indexes.iter().filter(|index| array.remove(**index)).count();
    let removed = cx.keys.update(key, remove)?.unwrap_or(0);
    cx.keys.effects.dirty += removed as u64 - 1;
    cx.out.int(removed as i64);
    Ok(())
}

pub const ARDELRANGE: Command = Command {
    name: "ardelrange",
    summary: "Deletes the elements of an array within ranges. The array goes with its last element.",
    complexity: "O(M*log(N)) where N is the number of elements of the array and M the number of those being deleted",
    arity: -4,
    flags: flag::WRITE,
    keys: &[KeySpec::one(1, key::RW | key::DELETE)],
    args: &[
        Arg::key("key", 0),
        Arg::block("range", &[Arg::integer("start"), Arg::integer("end")]).multiple(),
    ],
    run: Handler::Keys(ardelrange),
    ..BASE
};
fn ardelrange(cx: &mut Cx) -> Result<(), Error> {
    let key = cx.args[1];
    if !cx.args.len().is_multiple_of(2) {
        return Err(wrong_arity(cx));
    }
    let mut ranges = Vec::with_capacity(cx.args.len() / 2 - 1);
    for at in (2..cx.args.len()).step_by(2) {
        let (start, end) = parse_range(cx, at)?;
        ranges.push((start.min(end), start.max(end)));
    }
    let array = held::<Array>(cx.keys, key)?;
    let Some(array) =
        array.filter(|a| ranges.iter().any(|(low, high)| a.range(*low, *high).next().is_some()))
    else {
        cx.out.int(0);
        return Ok(());
    };
    let (count, first) = (array.count(), array.iter().next().map_or(0, |(index, _)| index));
    let is_whole = ranges.iter().any(|(low, high)| *low <= first && *high >= array.end() - 1)
        && cx.keys.regions.is_none();
    if !is_whole {
        cx.keys.will_remove_indexes(key, ranges.iter().copied())?;
    }
    cx.keys.changed(key, notify::ARRAY, "ardelrange");
    let removed = if is_whole {
        cx.keys.delete_quietly(key);
        cx.keys.event(key, notify::GENERIC, "del");
        count
    } else {
        let remove =
            |array: &mut Array| ranges.iter().map(|(low, high)| array.remove_range(*low, *high)).sum();
        cx.keys.update(key, remove)?.unwrap_or(0)
    };
    cx.keys.effects.dirty += removed - 1;
    reply_u64(cx.out, removed);
    Ok(())
}

pub const ARLEN: Command = Command {
    name: "arlen",
    summary: "Returns the length of an array: its highest index plus one.",
    arity: 2,
    flags: flag::READONLY | flag::FAST,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0)],
    run: Handler::Keys(|cx| {
        let end = cx.keys.read_as::<Array>(cx.args[1])?.map_or(0, Array::end);
        reply_u64(cx.out, end);
        Ok(())
    }),
    ..BASE
};

pub const ARCOUNT: Command = Command {
    name: "arcount",
    summary: "Returns the number of elements of an array.",
    run: Handler::Keys(|cx| {
        let count = cx.keys.read_as::<Array>(cx.args[1])?.map_or(0, Array::count);
        reply_u64(cx.out, count);
        Ok(())
    }),
    ..ARLEN
};

pub const ARINFO: Command = Command {
    name: "arinfo",
    summary: "Returns how an array is stored.",
    complexity: "O(1), or O(N) with FULL where N is the number of elements",
    arity: -2,
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0), Arg::word("full", "FULL").optional()],
    run: Handler::Keys(arinfo),
    ..BASE
};
/// Redis's slices are our runs. Its directories have no counterpart but the number of runs.
fn arinfo(cx: &mut Cx) -> Result<(), Error> {
    let is_full = cx.args.len() == 3 && cx.is_word(2, "FULL");
    if cx.args.len() > 2 && !is_full {
        return Err(Error::Syntax);
    }
    let array = cx.keys.read_as::<Array>(cx.args[1])?.ok_or(Error::NoSuchKey)?;
    let next = array.inserted().filter(|index| *index < Array::INDEX_MAX).map_or(0, |index| index + 1);
    cx.out.fields(|f| {
        for (name, value) in [
            ("count", array.count()),
            ("len", array.end()),
            ("next-insert-index", next),
            ("slices", array.runs() as u64),
            ("directory-size", array.runs() as u64),
            ("super-dir-entries", 0),
            ("slice-size", storage::value::array::RUN_MAX as u64),
        ] {
            reply_u64(f.field(name), value);
        }
        if is_full {
            let layout = array.layout();
            let average = |(runs, elements): (u64, u64)| elements as f64 / runs.max(1) as f64;
            f.int("dense-slices", layout.dense.0 as i64);
            f.int("sparse-slices", layout.sparse.0 as i64);
            f.double("avg-dense-size", average(layout.dense));
            f.double("avg-dense-fill", f64::from(u8::from(layout.dense.0 > 0)));
            f.double("avg-sparse-size", average(layout.sparse));
        }
    });
    Ok(())
}

pub static COMMANDS: &[Command] =
    &[ARSET, ARMSET, ARGET, ARMGET, ARGETRANGE, ARSCAN, ARDEL, ARDELRANGE, ARLEN, ARCOUNT, ARINFO];

#[cfg(test)]
mod tests {
    use crate::settings::notify;
    use crate::testing::{Runner, run};

    const LAST: &str = "18446744073709551614";

    #[test]
    fn elements_are_set_and_read() {
        assert_eq!(run(&["ARSET a 5 x 7 z", "ARSET a 6 1 2 3"]), ":1\r\n");
        assert_eq!(run(&["ARSET a 5 x 7", "ARGETRANGE a 4 6"]), "*3\r\n$-1\r\n$1\r\nx\r\n$1\r\n7\r\n");
        assert_eq!(run(&["ARSET a 5 x 7", "ARGETRANGE a 7 5"]), "*3\r\n$-1\r\n$1\r\n7\r\n$1\r\nx\r\n");
        assert_eq!(run(&["ARGETRANGE none 1 0"]), "*2\r\n$-1\r\n$-1\r\n");
        assert_eq!(run(&["ARMSET a 9 x 0 y 9 z", "ARMGET a 9 +0 1"]), "*3\r\n$1\r\nz\r\n$1\r\ny\r\n$-1\r\n");
        assert_eq!(run(&["ARMSET a 9 x 0 y 9 z"]), ":2\r\n");
        assert_eq!(run(&["ARGET a 9"]), "$-1\r\n");
        assert_eq!(run(&["ARSET a 9 007", "ARGET a 9"]), "$3\r\n007\r\n");
        assert_eq!(run(&["SET a b", "ARGET a 1"]), run(&["SET a b", "ARSET a 1 c"]));
    }

    #[test]
    fn indexes_have_64_bits_but_the_last() {
        let mut r = Runner::default();
        assert_eq!(r.run(&format!("ARSET a {LAST} x")), ":1\r\n");
        assert_eq!(r.run("ARLEN a"), "$20\r\n18446744073709551615\r\n");
        assert_eq!(r.run("ARCOUNT a"), ":1\r\n");
        assert_eq!(r.run(&format!("ARSET a {LAST} x y")), "-ERR array index overflow\r\n");
        for bad in
            ["ARGET a -1", "ARGET a 18446744073709551615", "ARSET a x 1", "ARMSET a 1 2 x 3", "ARDEL a 1."]
        {
            assert_eq!(r.run(bad), "-ERR invalid array index\r\n", "{bad}");
        }
        assert_eq!(r.run("ARGETRANGE a 0 1000000"), "-ERR range exceeds maximum of 1000000 items\r\n");
        assert_eq!(
            r.run(&format!("ARGETRANGE a 0 {LAST}")),
            "-ERR range exceeds maximum of 1000000 items\r\n"
        );
    }

    #[test]
    fn scans_pass_over_gaps() {
        let mut r = Runner::default();
        r.run(&format!("ARMSET a 3 x 1000000 y {LAST} z"));
        let pair = |index, value| format!("*2\r\n:{index}\r\n$1\r\n{value}\r\n");
        assert_eq!(r.run("ARSCAN a 0 1000000"), format!("*2\r\n{}{}", pair(3, 'x'), pair(1_000_000, 'y')));
        assert_eq!(r.run("ARSCAN a 1000000 0 LIMIT 1"), format!("*1\r\n{}", pair(1_000_000, 'y')));
        assert_eq!(r.run("ARSCAN none 0 1"), "*0\r\n");
        assert_eq!(r.run("ARSCAN a 0 1 LIMIT 0"), "-ERR LIMIT must be positive\r\n");
        assert_eq!(r.run("ARSCAN a 0 1 LIMIT"), "-ERR wrong number of arguments for 'arscan' command\r\n");
        assert_eq!(r.run("ARSCAN a 0 1 COUNT 1"), "-ERR syntax error\r\n");
    }

    #[test]
    fn an_array_goes_with_its_last_element() {
        let mut r = Runner::default();
        r.settings.notify_keyspace_events = notify::parse("Eag").unwrap();
        assert_eq!(r.all(&["ARSET a 0 x y z", "ARDEL a 0 0 7"]), ":1\r\n");
        assert_eq!(r.run("ARDEL a 0 7"), ":0\r\n");
        assert_eq!(r.run("ARDELRANGE a 5 9 1 1"), ":1\r\n");
        assert_eq!(r.run(&format!("ARDELRANGE a {LAST} 0")), ":1\r\n");
        assert_eq!(r.run("EXISTS a"), ":0\r\n");
        assert_eq!(r.all(&["ARSET b 7 x", "ARDEL b 7"]), ":1\r\n");
        let events: Vec<String> = r.published().iter().map(|e| e.replace("__keyevent@0__:", "")).collect();
        assert_eq!(
            events,
            ["arset a", "ardel a", "ardelrange a", "ardelrange a", "del a", "arset b", "ardel b", "del b"]
        );
        assert_eq!(r.replayed().len(), 6);
    }

    #[test]
    fn every_command_on_keys_knows_arrays() {
        let mut r = Runner::default();
        r.run("ARSET a 5 x");
        assert_eq!(r.run("TYPE a"), "+array\r\n");
        assert_eq!(r.run("OBJECT ENCODING a"), "$12\r\nsliced-array\r\n");
        assert_eq!(r.run("SCAN 0 TYPE array"), "*2\r\n$1\r\n0\r\n*1\r\n$1\r\na\r\n");
        assert_eq!(r.all(&["COPY a b", "ARSET a 5 y", "RENAME b c", "ARGET c 5"]), "$1\r\nx\r\n");
        let payload = r.dump("a");
        assert_eq!(r.run_args(&[b"RESTORE", b"d", b"0", &payload]), "+OK\r\n");
        assert_eq!(r.run("ARGET d 5"), "$1\r\ny\r\n");
        assert_eq!(r.run("LPUSH a 1"), r.run("SORT a"));
    }

    #[test]
    fn info_tells_the_layout() {
        let mut r = Runner::default();
        r.run("ARSET a 0 x y");
        assert!(r.run("ARINFO a").starts_with("*14\r\n$5\r\ncount\r\n:2\r\n$3\r\nlen\r\n:2\r\n"));
        assert!(r.run("ARINFO a full").starts_with("*24\r\n"));
        assert_eq!(r.run("ARINFO a x"), "-ERR syntax error\r\n");
        assert_eq!(r.run("ARINFO b"), "-ERR no such key\r\n");
    }
}
