//! Insertions, for which an array remembers where the last one was: ARINSERT appends, ARRING goes round.

use super::{Array, BASE, parse_any, reply_u64, reply_value};
use crate::Error;
use crate::commands::collection::{changed, held, wrong_arity};
use crate::execute::command_context::Cx;
use crate::settings::notify;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use crate::text::number::parse_i64;

const OVERFLOW: Error = Error::text("ERR insert index overflow");

pub const ARINSERT: Command = Command {
    name: "arinsert",
    summary: "Inserts elements behind the one that was inserted last. The array is created if it does not exist.",
    complexity: "O(N) for N values",
    arity: -3,
    flags: flag::WRITE | flag::DENYOOM | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    args: &[Arg::key("key", 0), Arg::string("value").multiple()],
    run: Handler::Keys(arinsert),
    ..BASE
};
fn arinsert(cx: &mut Cx) -> Result<(), Error> {
    let (key, values) = (cx.args[1], &cx.args[2..]);
    let inserted = held::<Array>(cx.keys, key)?.and_then(Array::inserted);
    let first = inserted.map_or(0, |index| index + 1);
    let last = first.checked_add(values.len() as u64 - 1).filter(|last| *last <= Array::INDEX_MAX);
    let last = last.ok_or(OVERFLOW)?;
    cx.keys.update_or_new(key, |array: &mut Array| {
        (first..).zip(values).for_each(|(index, value)| _ = array.set(index, value));
        array.set_inserted(Some(last));
    })?;
    cx.keys.note_indexes(key, first..=last);
    cx.keys.note_inserted(key);
    changed(cx.keys, key, notify::ARRAY, "arinsert", values.len());
    reply_u64(cx.out, last);
    Ok(())
}

pub const ARRING: Command = Command {
    name: "arring",
    summary: "Inserts elements as ARINSERT does, and begins again at index 0 where the given size is reached.",
    complexity: "O(M) where M is the number of values, and O(N+M) when the size is another than before, where N is the number of elements",
    arity: -4,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    args: &[Arg::key("key", 0), Arg::integer("size"), Arg::string("value").multiple()],
    run: Handler::Keys(arring),
    ..BASE
};
fn arring(cx: &mut Cx) -> Result<(), Error> {
    let (key, values) = (cx.args[1], &cx.args[3..]);
    let size = match parse_i64(cx.args[2]) {
        None => return Err(Error::text("ERR invalid size")),
        Some(size @ 1..) => size as u64,
        Some(_) => return Err(Error::text("ERR size must be positive")),
    };
    let (last, is_resized) = cx.keys.update_or_new(key, |array: &mut Array| {
        let kept = kept_of_resized(array, size);
        if let Some(keep) = kept {
            *array = latest(array, keep);
        }
        for value in values {
            let index = array.inserted().map_or(0, |index| index + 1) % size;
            array.set(index, value);
            array.set_inserted(Some(index));
        }
        (array.inserted().unwrap_or(0), kept.is_some())
    })?;
    if !is_resized {
        cx.keys.note_indexes(key, (0..size.min(values.len() as u64)).map(|back| (last + size - back) % size));
        cx.keys.note_inserted(key);
    }
    changed(cx.keys, key, notify::ARRAY, "arring", values.len());
    reply_u64(cx.out, last);
    Ok(())
}

/// How many of the latest elements at most begin a ring of another size. `None`: they stay where they are, since the ring grows
/// before it has gone round, or since ARSEEK said where to go on.
fn kept_of_resized(array: &Array, size: u64) -> Option<u64> {
    let end = array.end();
    if size < end {
        return Some(size);
    }
    let has_gone_round = array.inserted().is_some_and(|index| index + 1 < end);
    (size > end && has_gone_round).then_some(end)
}

/// The latest elements of a ring, from index 0 on: back from the last insertion to the first index without an element.
fn latest(array: &Array, keep: u64) -> Array {
    let end = array.end();
    let last = array.inserted().map_or(end - 1, |index| index % end);
    let mut found = Vec::new();
    let around = [(last, 0), (end - 1, last + 1)];
    'all: for (high, low) in around {
        let mut expected = high;
        if high < low {
            break;
        }
        for (index, value) in array.range_rev(low, high) {
            if index != expected || found.len() as u64 == keep {
                break 'all;
            }
            found.push(value);
            expected = index.wrapping_sub(1);
        }
        if expected != low.wrapping_sub(1) {
            break;
        }
    }
    let mut ring = Array::new();
    for (index, value) in found.into_iter().rev().enumerate() {
        value.with(|bytes| ring.set(index as u64, bytes));
    }
    ring.set_inserted(ring.end().checked_sub(1));
    ring
}

pub const ARNEXT: Command = Command {
    name: "arnext",
    summary: "Returns the index at which ARINSERT would insert.",
    arity: 2,
    flags: flag::READONLY | flag::FAST,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0)],
    run: Handler::Keys(arnext),
    ..BASE
};
fn arnext(cx: &mut Cx) -> Result<(), Error> {
    match cx.keys.read_as::<Array>(cx.args[1])?.and_then(Array::inserted) {
        Some(Array::INDEX_MAX) => cx.out.null(),
        inserted => reply_u64(cx.out, inserted.map_or(0, |index| index + 1)),
    }
    Ok(())
}

pub const ARSEEK: Command = Command {
    name: "arseek",
    summary: "Sets the index at which ARINSERT and ARRING insert next.",
    arity: 3,
    flags: flag::WRITE | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    args: &[Arg::key("key", 0), Arg::integer("index")],
    run: Handler::Keys(arseek),
    ..BASE
};
fn arseek(cx: &mut Cx) -> Result<(), Error> {
    let key = cx.args[1];
    // One more than an element may have: then nothing can be inserted any more.
    let index = parse_any(cx.args[2]).ok_or(super::BAD_INDEX)?;
    let is_there =
        cx.keys.update(key, |array: &mut Array| array.set_inserted(index.checked_sub(1)))?.is_some();
    if is_there {
        cx.keys.note_inserted(key);
        cx.keys.changed(key, notify::ARRAY, "arseek");
    }
    cx.out.int(is_there.into());
    Ok(())
}

pub const ARLASTITEMS: Command = Command {
    name: "arlastitems",
    summary: "Returns what an array has at the indexes up to that of the last insertion.",
    complexity: "O(N) for a count of N",
    arity: -3,
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0), Arg::integer("count"), Arg::word("rev", "REV").optional()],
    run: Handler::Keys(arlastitems),
    ..BASE
};
fn arlastitems(cx: &mut Cx) -> Result<(), Error> {
    let count = parse_i64(cx.args[2]).ok_or(Error::text("ERR invalid COUNT"))?;
    if count <= 0 {
        cx.out.array(0);
        return Ok(());
    }
    let is_latest_first = match cx.args.len() {
        3 => false,
        4 if cx.is_word(3, "REV") => true,
        4 => return Err(Error::Syntax),
        _ => return Err(wrong_arity(cx)),
    };
    let Some(array) = cx.keys.read_as::<Array>(cx.args[1])? else {
        cx.out.array(0);
        return Ok(());
    };
    let end = array.end();
    // Redis 8.8.0: of indexes without an element there are no more than there are elements.
    let count = array.count().min(count as u64);
    let last = array.inserted().unwrap_or(end - 1);
    // Back from there, and on from the end.
    let mut places = Vec::with_capacity(count as usize);
    let below = count.min(last + 1);
    push_back(array, last, below, &mut places);
    push_back(array, end - 1, count - below, &mut places);
    cx.out.array(places.len());
    if !is_latest_first {
        places.reverse();
    }
    places.into_iter().for_each(|value| reply_value(cx.out, value));
    Ok(())
}

/// What there is at so many indexes, down from `last`.
fn push_back<'a>(array: &'a Array, last: u64, count: u64, places: &mut Vec<Option<storage::Part<'a>>>) {
    if count == 0 {
        return;
    }
    let from = places.len();
    for (index, value) in array.range_rev(last + 1 - count, last) {
        places.resize(from + (last - index) as usize, None);
        places.push(Some(value));
    }
    places.resize(from + count as usize, None);
}

pub static COMMANDS: &[Command] = &[ARINSERT, ARRING, ARNEXT, ARSEEK, ARLASTITEMS];

#[cfg(test)]
mod tests {
    use crate::testing::{Runner, run};

    /// The elements from index 0 on, one letter each; `-`: none.
    fn letters(r: &mut Runner, line: &str) -> String {
        let reply = r.run(line).replace("$-1", "$0\r\n-");
        reply.split("\r\n").skip(2).step_by(2).collect()
    }

    #[test]
    fn insertions_go_on_where_the_last_was() {
        let mut r = Runner::default();
        assert_eq!(r.run("ARINSERT a x y"), ":1\r\n");
        assert_eq!(r.run("ARINSERT a z"), ":2\r\n");
        assert_eq!(r.run("ARNEXT a"), ":3\r\n");
        assert_eq!(r.all(&["ARSEEK a 10", "ARINSERT a x"]), ":10\r\n");
        assert_eq!(r.all(&["ARSEEK a 0", "ARINSERT a w"]), ":0\r\n");
        assert_eq!(r.run("ARSEEK none 1"), ":0\r\n");
        assert_eq!(r.run("ARNEXT none"), ":0\r\n");
        assert_eq!(r.run("ARSEEK a 18446744073709551615"), ":1\r\n");
        assert_eq!(r.run("ARNEXT a"), "$-1\r\n");
        assert_eq!(r.run("ARINSERT a x"), "-ERR insert index overflow\r\n");
    }

    #[test]
    fn a_ring_keeps_the_latest() {
        let mut r = Runner::default();
        assert_eq!(r.run("ARRING a 3 a b c d"), ":0\r\n");
        assert_eq!(letters(&mut r, "ARGETRANGE a 0 3"), "dbc-");
        assert_eq!(letters(&mut r, "ARLASTITEMS a 2"), "cd");
        assert_eq!(letters(&mut r, "ARLASTITEMS a 9 REV"), "dcb");
        // It grows, and then shrinks.
        assert_eq!(r.run("ARRING a 5 e"), ":3\r\n");
        assert_eq!(letters(&mut r, "ARGETRANGE a 0 4"), "bcde-");
        assert_eq!(r.run("ARRING a 2 f"), ":0\r\n");
        assert_eq!(letters(&mut r, "ARGETRANGE a 0 2"), "fe-");
    }

    #[test]
    fn the_last_items_may_be_none() {
        let mut r = Runner::default();
        r.run("ARMSET a 0 x 5 y");
        assert_eq!(letters(&mut r, "ARLASTITEMS a 9"), "-y");
        assert_eq!(letters(&mut r, "ARLASTITEMS a 1"), "y");
        r.run("ARSEEK a 1");
        assert_eq!(letters(&mut r, "ARLASTITEMS a 9"), "yx");
        r.run("ARSEEK a 100");
        assert_eq!(letters(&mut r, "ARLASTITEMS a 9"), "--");
    }

    #[test]
    fn what_is_wrong_is_said() {
        assert_eq!(run(&["ARRING a x 1"]), "-ERR invalid size\r\n");
        assert_eq!(run(&["ARRING a 0 1"]), "-ERR size must be positive\r\n");
        assert_eq!(run(&["ARLASTITEMS a x"]), "-ERR invalid COUNT\r\n");
        assert_eq!(run(&["ARLASTITEMS a -1 x"]), "*0\r\n");
        assert_eq!(run(&["ARLASTITEMS a 1 x"]), "-ERR syntax error\r\n");
    }
}
