//! Arrays of a document: JSON.ARRAPPEND, JSON.ARRINSERT, JSON.ARRPOP, JSON.ARRTRIM, JSON.ARRINDEX and JSON.ARRLEN.

use super::change::change_all;
use super::format::Format;
use super::{
    BASE, CHANGE, CHANGE_AND_SHOW, KEY, NO_KEY, PATH, VALUE, budget, check_texts, described, disputed,
    document, error, find, first, needed, no_path, path, reply_each, reply_lens, type_name, wrong_value,
};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Handler};
use crate::text::number::parse_i64;
use proto::resp::Reply;
use smallvec::SmallVec;
use storage::value::json::{Change, Item, Members, View, Writer};

const NOT_AN_ARRAY: &str = " or not an array";

fn elements(item: Item<'_>) -> Option<Members<'_>> {
    if let View::Array(members) = item.view() { Some(members) } else { None }
}
fn array<'a>(items: impl Iterator<Item = Item<'a>>) -> Change {
    let mut writer = Writer::default();
    writer.array(items);
    Change::Replace(writer.into_bytes())
}
/// The change that inserts values into an array, and its new length.
fn insert(members: Members<'_>, at: usize, values: &[Writer]) -> (Change, usize) {
    (
        members.splice(at..at, values.iter().map(|value| (&b""[..], value.root()))),
        members.len() + values.len(),
    )
}
fn place(cx: &Cx, at: usize) -> Result<i64, Error> {
    parse_i64(cx.args[at]).ok_or(Error::text("Couldn't parse as integer"))
}
/// Places below zero count from the end.
fn from_end(place: i64, count: i64) -> i64 {
    if place < 0 { place.saturating_add(count) } else { place }
}
fn values(cx: &Cx, from: usize) -> Result<SmallVec<[Writer; 1]>, Error> {
    check_texts(cx)?;
    cx.args[from..].iter().map(|text| Writer::parse(text).map_err(error)).collect()
}

pub const JSON_ARRAPPEND: Command = Command {
    name: "json.arrappend",
    summary: "Appends values to arrays of a document.",
    arity: -4,
    args: &[KEY, PATH, VALUE.multiple()],
    run: Handler::Keys(|cx| disputed::write(cx, arrappend)),
    ..CHANGE
};
fn arrappend(cx: &mut Cx) -> Result<(), Error> {
    let (path, values) = (path(cx, 2)?, values(cx, 3)?);
    let json = needed(cx)?;
    let results = change_all(cx, json, &path, "json.arrappend", |item| {
        Ok(elements(item).map(|members| insert(members, members.len(), &values)))
    })?;
    reply_lens(cx, &path, results, || no_path(path.text(), NOT_AN_ARRAY))
}

pub const JSON_ARRINSERT: Command = Command {
    name: "json.arrinsert",
    summary: "Inserts values into arrays of a document.",
    arity: -5,
    args: &[KEY, PATH, Arg::integer("index"), VALUE.multiple()],
    run: Handler::Keys(|cx| disputed::write(cx, arrinsert)),
    ..CHANGE
};
fn arrinsert(cx: &mut Cx) -> Result<(), Error> {
    let (path, index, values) = (path(cx, 2)?, place(cx, 3)?, values(cx, 4)?);
    let json = needed(cx)?;
    let results = change_all(cx, json, &path, "json.arrinsert", |item| {
        let Some(members) = elements(item) else { return Ok(None) };
        let count = members.len() as i64;
        let at = from_end(index, count);
        if !(0..=count).contains(&at) {
            return Err(Error::text("ERR index out of bounds"));
        }
        Ok(Some(insert(members, at as usize, &values)))
    })?;
    reply_lens(cx, &path, results, || no_path(&path.full_text(), NOT_AN_ARRAY))
}

pub const JSON_ARRPOP: Command = Command {
    name: "json.arrpop",
    summary: "Removes an element of arrays of a document, and returns it.",
    arity: -2,
    args: &[KEY, PATH.optional(), Arg::integer("index").optional()],
    run: Handler::Keys(|cx| disputed::write(cx, arrpop)),
    ..CHANGE_AND_SHOW
};
fn arrpop(cx: &mut Cx) -> Result<(), Error> {
    let (format, at) = match cx.args.get(3).filter(|_| cx.is_word(2, "FORMAT")) {
        Some(word) => (Format::parse(word, "STRINGS", cx.out)?, 4),
        None => (Format::Text, 2),
    };
    let path = path(cx, at)?;
    if path.is_legacy() && format != Format::Text {
        return Err(Error::text("Legacy paths are supported only with FORMAT STRINGS"));
    }
    let index = cx.args.get(at + 1).and_then(|text| parse_i64(text)).unwrap_or(-1);
    let json = needed(cx)?;
    let results = change_all(cx, json, &path, "json.arrpop", |item| {
        let Some(members) = elements(item) else { return Ok(None) };
        let Some(last) = members.len().checked_sub(1) else { return Ok(Some((Change::Keep, None))) };
        let at = from_end(index, members.len() as i64).clamp(0, last as i64) as usize;
        let mut popped = Reply::new(true);
        format.write(members.items().nth(at).expect("it is within"), &mut popped);
        Ok(Some((members.splice(at..at + 1, std::iter::empty()), Some(popped))))
    })?;
    let missing = || no_path(&path.full_text(), NOT_AN_ARRAY);
    reply_each(cx, &path, results, missing, |out, popped| match popped {
        Some(popped) => out.raw(popped.as_bytes()),
        None => out.null(),
    })
}

pub const JSON_ARRTRIM: Command = Command {
    name: "json.arrtrim",
    summary: "Removes all but a range of arrays of a document.",
    arity: 5,
    args: &[KEY, PATH, Arg::integer("start"), Arg::integer("stop")],
    run: Handler::Keys(|cx| disputed::write(cx, arrtrim)),
    ..CHANGE
};
fn arrtrim(cx: &mut Cx) -> Result<(), Error> {
    let (path, start, stop) = (path(cx, 2)?, place(cx, 3)?, place(cx, 4)?);
    let json = needed(cx)?;
    let results = change_all(cx, json, &path, "json.arrtrim", |item| {
        let Some(members) = elements(item) else { return Ok(None) };
        let count = members.len() as i64;
        let (start, last) = (from_end(start, count).clamp(0, count), from_end(stop, count).max(0));
        let end = last.saturating_add(1).min(count);
        let left = (end - start).max(0) as usize;
        let kept = array(members.items().skip(start as usize).take(left));
        Ok(Some((kept, left)))
    })?;
    reply_lens(cx, &path, results, || no_path(&path.full_text(), NOT_AN_ARRAY))
}

pub const JSON_ARRINDEX: Command = Command {
    name: "json.arrindex",
    summary: "Finds a value in arrays of a document.",
    arity: -4,
    args: &[KEY, PATH, VALUE, Arg::integer("start").optional(), Arg::integer("stop").optional()],
    run: Handler::Keys(arrindex),
    ..BASE
};
fn arrindex(cx: &mut Cx) -> Result<(), Error> {
    let path = path(cx, 2)?;
    let value = Writer::parse(cx.args[3]).map_err(|error| Error::err(&error))?;
    let bound = |at| if cx.args.len() > at { place(cx, at) } else { Ok(0) };
    let (start, stop) = (bound(4)?, bound(5)?);
    let json = document(cx, cx.args[1])?.ok_or_else(|| no_path(path.text(), ""))?;
    let search = |members: Members<'_>| {
        let count = members.len() as i64;
        // 0 is the end as well, and who begins behind it begins with the last element.
        let (start, stop) = (
            from_end(start, count).min(count - 1).max(0),
            if stop == 0 { count } else { from_end(stop, count).max(0) },
        );
        let mut range = members.items().enumerate().take(stop as usize).skip(start as usize);
        range.find(|(_, item)| *item == value.root()).map_or(-1, |(at, _)| at as i64)
    };
    let budget = budget(cx, &json);
    if path.is_legacy() {
        let item = first(&path, &json, &budget)?.ok_or_else(|| no_path(&path.full_text(), ""))?;
        let members = elements(item).ok_or_else(|| wrong_value("array", type_name(item)))?;
        cx.out.int(search(members));
        return Ok(());
    }
    let each = |item: Item<'_>| budget.spend(item.as_bytes().len()).map(|()| elements(item).map(&search));
    let found = find(&path, &json, &budget)?.into_iter().map(each).collect::<Result<_, _>>()?;
    reply_each(cx, &path, found, || NO_KEY, |out, at| out.int(at))
}

pub const JSON_ARRLEN: Command = Command {
    name: "json.arrlen",
    summary: "Returns the lengths of arrays of a document.",
    arity: -2,
    args: &[KEY, PATH.optional()],
    run: Handler::Keys(arrlen),
    ..BASE
};
fn arrlen(cx: &mut Cx) -> Result<(), Error> {
    let path = path(cx, 2)?;
    let Some(json) = described(cx, &path, NO_KEY)? else { return Ok(()) };
    let items = find(&path, &json, &budget(cx, &json))?;
    let rest = if items.is_empty() { "" } else { NOT_AN_ARRAY };
    let lens = if path.is_legacy() { &items[..items.len().min(1)] } else { &items };
    let lens = lens.iter().map(|item| elements(*item).map(|members| members.len())).collect();
    reply_lens(cx, &path, lens, || no_path(path.text(), rest))
}

pub static COMMANDS: &[Command] =
    &[JSON_ARRAPPEND, JSON_ARRINSERT, JSON_ARRPOP, JSON_ARRTRIM, JSON_ARRINDEX, JSON_ARRLEN];
