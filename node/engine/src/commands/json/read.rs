//! What reads documents: JSON.GET, JSON.MGET, JSON.TYPE, JSON.RESP and JSON.DEBUG.

use super::format::Format;
use super::{
    BASE, DOCUMENT_BYTES, KEY, PATH, budget, document, expect_reply, find, first, no_path, path, type_name,
    write_each,
};
use crate::Error;
use crate::commands::collection::wrong_arity;
use crate::execute::command_context::Cx;
use crate::keys::Budget;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use crate::text::json_path::{Items, Path};
use proto::resp::{Reply, format_double};
use smallvec::SmallVec;
use storage::Collection;
use storage::value::json::{Item, Json, Members, Style, View, write_string};

pub const JSON_GET: Command = Command {
    name: "json.get",
    summary: "Returns values of a document as JSON.",
    arity: -2,
    args: &[
        KEY,
        Arg::string("indent").token("INDENT").optional(),
        Arg::string("newline").token("NEWLINE").optional(),
        Arg::string("space").token("SPACE").optional(),
        PATH.optional().multiple(),
    ],
    run: Handler::Keys(get),
    ..BASE
};
fn get(cx: &mut Cx) -> Result<(), Error> {
    let (style, format, paths) = get_options(cx)?;
    let Some(json) = document(cx, cx.args[1])? else {
        cx.out.null();
        return Ok(());
    };
    let budget = &budget(cx, &json);
    // From Redis 8.10 on `$.a~` means the names of the members. Before, it means the member `a~`.
    for path in paths.iter().filter(|path| path.text().ends_with(b"~")) {
        if find(path, &json, budget)?.is_empty() {
            return Err(Error::text(
                "ERR The operator ~ is not supported. JSON.OBJKEYS returns the names of members",
            ));
        }
    }
    if format != Format::Text {
        return write_typed(&json, &paths, format, budget, cx.out);
    }
    const ROOM_MAX: usize = 1024; // a choice: a path may lead to little of a large document
    let out = Vec::with_capacity(json.root().text_len_guess().min(ROOM_MAX));
    let mut text = Text { out, counted: 0, style, budget };
    match &paths[..] {
        [] => text.value(json.root(), 0)?,
        [path] if path.is_legacy() => {
            text.value(first(path, &json, budget)?.ok_or_else(|| no_path(&path.full_text(), ""))?, 0)?;
        }
        [path] => text.list(&find(path, &json, budget)?, 0)?,
        _ => text.by_path(&json, &paths)?,
    }
    // A long text is not copied, so that it is in memory once.
    const COPIED_MAX: usize = 1 << 20;
    if text.out.len() > COPIED_MAX {
        cx.out.bulk_shared(&text.out.into());
    } else {
        cx.out.bulk(&text.out);
    }
    Ok(())
}

fn get_options<'a>(cx: &Cx<'a, '_>) -> Result<(Style<'a>, Format, SmallVec<[Path<'a>; 2]>), Error> {
    let (mut style, mut format, mut paths) = (Style::default(), Format::Text, SmallVec::new());
    let mut args = cx.args[2..].iter();
    while let Some(arg) = args.next() {
        let is = |word: &str| arg.eq_ignore_ascii_case(word.as_bytes());
        let option = match () {
            _ if is("INDENT") => &mut style.indent,
            _ if is("NEWLINE") => &mut style.newline,
            _ if is("SPACE") => &mut style.space,
            // From when more was escaped than has to be.
            _ if is("NOESCAPE") => continue,
            // By itself it is the path of a member.
            _ if is("FORMAT")
                && let Some(word) = args.next() =>
            {
                // RedisJSON passes over it behind a path in RESP2.
                if paths.is_empty() || cx.out.is_resp3() {
                    format = Format::parse(word, "STRING", cx.out)?;
                }
                continue;
            }
            _ => {
                paths.push(Path::parse(arg).map_err(super::error)?);
                continue;
            }
        };
        *option = args.next().ok_or_else(|| wrong_arity(cx))?;
    }
    Ok((style, format, paths))
}

/// A list of values for each path.
fn write_typed(
    json: &Json,
    paths: &[Path<'_>],
    format: Format,
    budget: &Budget,
    out: &mut Reply,
) -> Result<(), Error> {
    let root = [Path::root()];
    let paths = if paths.is_empty() { &root } else { paths };
    out.array(paths.len());
    for path in paths {
        let items = find(path, json, budget)?;
        expect_reply(&items, budget)?;
        out.array(items.len());
        write_each(&items, budget, out, |item, out| format.write(item, out))?;
        budget.take(items.last().map_or(0, |last| last.as_bytes().len()))?;
    }
    Ok(())
}

/// A reply in JSON while it is written. What a value has added is counted before the next one is written.
struct Text<'a> {
    out: Vec<u8>,
    counted: usize,
    style: Style<'a>,
    budget: &'a Budget,
}

impl Text<'_> {
    #[inline]
    fn value(&mut self, item: Item<'_>, depth: usize) -> Result<(), Error> {
        self.budget.take(self.out.len() - std::mem::replace(&mut self.counted, self.out.len()))?;
        let Style { indent, newline, space } = self.style;
        if indent.len() + newline.len() + space.len() > 0 {
            self.budget.expect_bytes(layout_bytes(item, &self.style, depth))?;
        }
        item.write_text(&self.style, depth, &mut self.out);
        Ok(())
    }

    fn list(&mut self, items: &[Item<'_>], depth: usize) -> Result<(), Error> {
        expect_reply(items, self.budget)?;
        self.out.push(b'[');
        for (i, item) in items.iter().enumerate() {
            self.out.extend_from_slice(if i > 0 { b"," } else { b"" });
            self.style.begin_line(depth + 1, &mut self.out);
            self.value(*item, depth + 1)?;
        }
        if !items.is_empty() {
            self.style.begin_line(depth, &mut self.out);
        }
        self.out.push(b']');
        Ok(())
    }

    /// An object with what each path leads to. All of it is lists if one path is a JSONPath.
    fn by_path(&mut self, json: &Json, paths: &[Path<'_>]) -> Result<(), Error> {
        let is_legacy = paths.iter().all(Path::is_legacy);
        let Style { indent, newline, space } = self.style;
        self.budget.expect_bytes(paths.len().saturating_mul(indent.len() + newline.len() + space.len()))?;
        self.out.push(b'{');
        let mut seen = std::collections::BTreeSet::new();
        for (i, path) in paths.iter().filter(|path| seen.insert(path.text())).enumerate() {
            self.out.extend_from_slice(if i > 0 { b"," } else { b"" });
            self.style.begin_line(1, &mut self.out);
            write_string(path.text(), &mut self.out);
            self.out.push(b':');
            self.out.extend_from_slice(space);
            match is_legacy {
                true => {
                    self.value(first(path, json, self.budget)?.ok_or_else(|| no_path(path.text(), ""))?, 1)?
                }
                false => self.list(&find(path, json, self.budget)?, 1)?,
            }
        }
        self.style.begin_line(0, &mut self.out);
        self.out.push(b'}');
        Ok(())
    }
}

/// What INDENT, NEWLINE and SPACE add to the text of a value, at most.
fn layout_bytes(item: Item<'_>, style: &Style<'_>, depth: usize) -> usize {
    let (View::Array(members) | View::Object(members)) = item.view() else { return 0 };
    let line = style.newline.len() + (depth + 1) * style.indent.len() + style.space.len();
    let within = members.items().map(|member| layout_bytes(member, style, depth + 1));
    within.fold((members.len() + 1).saturating_mul(line), usize::saturating_add)
}

pub const JSON_MGET: Command = Command {
    name: "json.mget",
    summary: "Returns values of several documents as JSON.",
    complexity: "O(n) where n is the size of the documents together",
    arity: -3,
    flags: BASE.flags | flag::PER_KEY,
    keys: &[KeySpec::range(1, -2, 1, key::RO | key::ACCESS)],
    args: &[KEY.multiple(), PATH],
    run: Handler::Keys(mget),
    ..BASE
};
fn mget(cx: &mut Cx) -> Result<(), Error> {
    let last = cx.args.len() - 1;
    let (path, keys) = (path(cx, last)?, &cx.args[1..last]);
    let documents =
        keys.iter().map(|key| cx.keys.look(key).and_then(|entry| Json::of(entry.value()).cloned()));
    let documents: Vec<Option<Json>> = documents.collect();
    cx.keys.size_limit.check(documents.iter().flatten().map(Json::bytes).sum::<usize>() / DOCUMENT_BYTES)?;
    cx.keys.locks.give_way();
    let budget = &cx.keys.budget();
    // A document that is named several times raises the limits once.
    let mut distinct: Vec<&[u8]> = documents.iter().flatten().map(|json| json.root().as_bytes()).collect();
    distinct.sort_unstable_by_key(|bytes| bytes.as_ptr());
    distinct.dedup_by_key(|bytes| bytes.as_ptr());
    budget.allow_for(distinct.iter().map(|bytes| bytes.len()).sum());
    cx.out.array(keys.len());
    let mut text = Text { out: Vec::new(), counted: 0, style: Style::default(), budget };
    for json in &documents {
        match json.as_ref().map(|json| find(&path, json, budget)).transpose()? {
            Some(items) if !path.is_legacy() => text.list(&items, 0)?,
            Some(items) if !items.is_empty() => text.value(items[0], 0)?,
            _ => {
                cx.out.null();
                continue;
            }
        }
        budget.take(text.out.len() - std::mem::take(&mut text.counted))?;
        cx.out.bulk(&text.out);
        text.out.clear();
    }
    Ok(())
}

pub const JSON_TYPE: Command = Command {
    name: "json.type",
    summary: "Returns the types of values of a document.",
    arity: -2,
    args: &[KEY, PATH.optional()],
    run: Handler::Keys(type_of),
    ..BASE
};
fn type_of(cx: &mut Cx) -> Result<(), Error> {
    let path = path(cx, 2)?;
    let json = document(cx, cx.args[1])?;
    if cx.out.is_resp3() {
        cx.out.array(1);
    }
    let found = json.as_ref().map(|json| find(&path, json, &budget(cx, json))).transpose()?;
    match found {
        Some(items) if !path.is_legacy() => {
            cx.out.array(items.len());
            cx.out.bulks(items.iter().map(|item| type_name(*item).as_bytes()));
        }
        Some(items) if !items.is_empty() => cx.out.bulk(type_name(items[0]).as_bytes()),
        _ => cx.out.null(),
    }
    Ok(())
}

pub const JSON_RESP: Command = Command {
    name: "json.resp",
    summary: "Returns values of a document in the protocol's own types.",
    arity: -2,
    args: &[KEY, PATH.optional()],
    run: Handler::Keys(resp),
    ..BASE
};
fn resp(cx: &mut Cx) -> Result<(), Error> {
    let path = path(cx, 2)?;
    let Some(json) = document(cx, cx.args[1])? else {
        cx.out.null();
        return Ok(());
    };
    let budget = &budget(cx, &json);
    if path.is_legacy() {
        let item = first(&path, &json, budget)?.ok_or_else(|| no_path(&path.full_text(), ""))?;
        write_resp(item, cx.out);
        return Ok(());
    }
    let items = find(&path, &json, budget)?;
    expect_reply(&items, budget)?;
    cx.out.array(items.len());
    write_each(&items, budget, cx.out, write_resp)
}
fn write_resp(item: Item<'_>, out: &mut Reply) {
    match item.view() {
        View::Null => out.null(),
        View::Bool(value) => out.simple(if value { "true" } else { "false" }),
        View::Int(value) => out.int(value),
        View::Float(value) if out.is_resp3() => out.double(value),
        View::Float(value) => out.bulk(format_double(value).as_bytes()),
        View::Uint(_) => out.bulk(&item.to_text()),
        View::String(value) => out.bulk(value),
        View::Array(members) => write_resp_members(members, "[", out),
        View::Object(members) => write_resp_members(members, "{", out),
    }
}
fn write_resp_members(members: Members<'_>, begin: &str, out: &mut Reply) {
    let is_object = begin == "{";
    out.array(1 + members.len() * if is_object { 2 } else { 1 });
    out.simple(begin);
    for (name, item) in members {
        if is_object {
            out.bulk(name);
        }
        write_resp(item, out);
    }
}

pub const JSON_DEBUG: Command = Command {
    name: "json.debug",
    summary: "Returns how much memory values of a document take.",
    arity: -2,
    keys: &[KeySpec::one(2, key::RO | key::ACCESS)],
    args: &[Arg::word("memory", "MEMORY"), KEY, PATH.optional()],
    run: Handler::Keys(debug),
    ..BASE
};
fn debug(cx: &mut Cx) -> Result<(), Error> {
    match cx.args[1].to_ascii_uppercase().as_slice() {
        b"MEMORY" if cx.args.len() < 3 => Err(wrong_arity(cx)),
        b"MEMORY" => debug_memory(cx),
        b"HELP" => {
            const HELP: [&str; 2] =
                ["MEMORY <key> [path] - bytes that it takes", "HELP                - these lines"];
            cx.out.array(HELP.len());
            cx.out.bulks(HELP.iter().map(|line| line.as_bytes()));
            Ok(())
        }
        _ => Err(Error::text("ERR unknown subcommand - try `JSON.DEBUG HELP`")),
    }
}
fn debug_memory(cx: &mut Cx) -> Result<(), Error> {
    let path = path(cx, 3)?;
    let json = document(cx, cx.args[2])?;
    let items = json.as_ref().map_or(Ok(Items::new()), |json| find(&path, json, &budget(cx, json)))?;
    let bytes = items.iter().map(|item| item.as_bytes().len() as i64);
    if !path.is_legacy() {
        cx.out.array(items.len());
        bytes.for_each(|bytes| cx.out.int(bytes));
        return Ok(());
    }
    match bytes.into_iter().next() {
        None if json.is_some() => return Err(no_path(&path.full_text(), "")),
        bytes => cx.out.int(bytes.unwrap_or(0)),
    }
    Ok(())
}

pub static COMMANDS: &[Command] = &[JSON_GET, JSON_MGET, JSON_TYPE, JSON_RESP, JSON_DEBUG];
