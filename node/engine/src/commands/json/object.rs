//! Objects of a document: JSON.OBJKEYS and JSON.OBJLEN.

use super::{
    BASE, KEY, NO_KEY, PATH, budget, described, find, no_path, path, type_name, write_each, wrong_value,
};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::spec::{Command, Handler};
use crate::text::json_path::Path;
use proto::resp::Reply;
use storage::value::json::{Item, Members, View};

pub const JSON_OBJKEYS: Command = Command {
    name: "json.objkeys",
    summary: "Returns the names of the members of objects.",
    arity: -2,
    args: &[KEY, PATH.optional()],
    run: Handler::Keys(|cx| {
        let wrong = |path: &Path<'_>, _: Item<'_>| no_path(&path.full_text(), " or not an object");
        of_objects(
            cx,
            |_| NO_KEY,
            wrong,
            |out, members| {
                out.array(members.len());
                members.for_each(|(name, _)| out.bulk(name));
            },
        )
    }),
    ..BASE
};

pub const JSON_OBJLEN: Command = Command {
    name: "json.objlen",
    summary: "Returns how many members objects have.",
    run: Handler::Keys(|cx| {
        let no_key = |path: &Path<'_>| no_path(path.text(), " or not an object");
        let wrong = |_: &Path<'_>, item: Item<'_>| wrong_value("object", type_name(item));
        of_objects(cx, no_key, wrong, |out, members| out.int(members.len() as i64))
    }),
    ..JSON_OBJKEYS
};

fn members(item: Item<'_>) -> Option<Members<'_>> {
    if let View::Object(members) = item.view() { Some(members) } else { None }
}

/// Tells something of each object. `no_key` is for lists alone, `wrong` for older paths that lead to something else.
fn of_objects(
    cx: &mut Cx,
    no_key: fn(&Path<'_>) -> Error,
    wrong: fn(&Path<'_>, Item<'_>) -> Error,
    tell: fn(&mut Reply, Members<'_>),
) -> Result<(), Error> {
    let path = path(cx, 2)?;
    let Some(json) = described(cx, &path, no_key(&path))? else { return Ok(()) };
    let budget = budget(cx, &json);
    let items = find(&path, &json, &budget)?;
    if path.is_legacy() {
        match items.first() {
            None => cx.out.null(),
            Some(item) => tell(cx.out, members(*item).ok_or_else(|| wrong(&path, *item))?),
        }
        return Ok(());
    }
    cx.out.array(items.len());
    write_each(&items, &budget, cx.out, |item, out| match members(item) {
        Some(members) => tell(out, members),
        None => out.null(),
    })
}

pub static COMMANDS: &[Command] = &[JSON_OBJKEYS, JSON_OBJLEN];
