//! Strings and booleans of a document: JSON.STRAPPEND, JSON.STRLEN and JSON.TOGGLE.

use super::change::change_all;
use super::{
    BASE, CHANGE, CHANGE_AND_SHOW, KEY, NO_KEY, PATH, VALUE, budget, described, disputed, find, first,
    needed, no_path, path, reply_each, reply_lens, type_name, wrong_value,
};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::spec::{Command, Handler};
use crate::text::json_path::Path;
use storage::value::json::{Change, Json, View, Writer};

pub const JSON_STRAPPEND: Command = Command {
    name: "json.strappend",
    summary: "Appends to strings of a document.",
    arity: -3,
    args: &[KEY, PATH.optional(), VALUE],
    run: Handler::Keys(|cx| disputed::write(cx, strappend)),
    ..CHANGE
};
fn strappend(cx: &mut Cx) -> Result<(), Error> {
    let path = if cx.args.len() > 3 { path(cx, 2)? } else { Path::root() };
    let json = needed(cx)?;
    let value = Json::parse(cx.args[cx.args.len().min(4) - 1]).map_err(|error| Error::err(&error))?;
    let View::String(tail) = value.root().view() else {
        return Err(wrong_value("string", &String::from_utf8_lossy(&value.to_text())));
    };
    let results = change_all(cx, json, &path, "json.strappend", |item| {
        let View::String(string) = item.view() else { return Ok(None) };
        let mut writer = Writer::default();
        writer.string(&[string, tail].concat());
        Ok(Some((Change::Replace(writer.into_bytes()), string.len() + tail.len())))
    })?;
    let missing = || no_path(&path.full_text(), " or not a string");
    reply_lens(cx, &path, results, missing)
}

pub const JSON_STRLEN: Command = Command {
    name: "json.strlen",
    summary: "Returns the lengths of strings of a document.",
    arity: -2,
    args: &[KEY, PATH.optional()],
    run: Handler::Keys(strlen),
    ..BASE
};
fn strlen(cx: &mut Cx) -> Result<(), Error> {
    let path = path(cx, 2)?;
    let Some(json) = described(cx, &path, NO_KEY)? else { return Ok(()) };
    let len = |view| if let View::String(string) = view { Some(string.len()) } else { None };
    if path.is_legacy() {
        let item = first(&path, &json, &budget(cx, &json))?.ok_or_else(|| no_path(&path.full_text(), ""))?;
        let len = len(item.view()).ok_or_else(|| wrong_value("string", type_name(item)))?;
        cx.out.int(len as i64);
        return Ok(());
    }
    let lens = find(&path, &json, &budget(cx, &json))?.into_iter().map(|item| len(item.view())).collect();
    reply_lens(cx, &path, lens, || NO_KEY)
}

pub const JSON_TOGGLE: Command = Command {
    name: "json.toggle",
    summary: "Turns true into false, and false into true.",
    arity: 3,
    args: &[KEY, PATH],
    run: Handler::Keys(|cx| disputed::write(cx, toggle)),
    ..CHANGE_AND_SHOW
};
fn toggle(cx: &mut Cx) -> Result<(), Error> {
    let path = path(cx, 2)?;
    let json = needed(cx)?;
    let results = change_all(cx, json, &path, "json.toggle", |item| {
        let View::Bool(value) = item.view() else { return Ok(None) };
        let mut writer = Writer::default();
        writer.bool(!value);
        Ok(Some((Change::Replace(writer.into_bytes()), !value)))
    })?;
    let missing = || no_path(&path.full_text(), " or not a bool");
    reply_each(cx, &path, results, missing, |out, value| match path.is_legacy() {
        true => out.bulk(if value { b"true" } else { b"false" }),
        false => out.int(value.into()),
    })
}

pub static COMMANDS: &[Command] = &[JSON_STRAPPEND, JSON_STRLEN, JSON_TOGGLE];
