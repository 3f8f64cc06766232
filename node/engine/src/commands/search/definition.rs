//! Which indexes there are: FT.CREATE, FT.ALTER, FT.DROPINDEX, FT.INFO, FT._LIST, FT.ALIAS* and FT.CONFIG.

use super::part::Part;
use super::{
    BASE, CHANGE, INDEX, SCATTERED, UNKNOWN, UNKNOWN_INDEX, check_change, check_deleter, error, find, may_ask,
};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::keys::indexing::DB;
use crate::spec::{Arg, Command, Handler, flag};
use crate::text::glob;
use search::info::{Scope, Sums};

const OPTIONS: Arg = Arg::string("option").optional().multiple();

pub const CREATE: Command = Command {
    name: "ft.create",
    summary: "Creates an index over hashes or JSON documents.",
    complexity: "O(1). Documents that are there are indexed in the background, or when it is first searched.",
    arity: -4,
    flags: CHANGE.flags | flag::DENYOOM,
    args: &[INDEX, OPTIONS, Arg::word("schema", "SCHEMA"), Arg::string("field").multiple()],
    run: Handler::Keys(create),
    ..CHANGE
};
fn create(cx: &mut Cx) -> Result<(), Error> {
    check_change(cx)?;
    check_db(cx)?;
    let engine = cx.keys.engine;
    // Keyed, so that nobody can choose documents whose digests are the same.
    let seed = engine.keyspace.hash(b"search");
    engine.search.create(&cx.args[1..], seed, cx.keys.now_ms, cx.keys.is_replayed).map_err(error)?;
    changed(cx)
}

pub(super) fn check_db(cx: &Cx) -> Result<(), Error> {
    if cx.keys.db != DB {
        return Err(Error::text("Cannot create index on db != 0"));
    }
    Ok(())
}

pub(super) fn changed(cx: &mut Cx) -> Result<(), Error> {
    cx.keys.effects.dirty += 1;
    cx.out.ok();
    Ok(())
}

pub const ALTER: Command = Command {
    name: "ft.alter",
    summary: "Adds fields to an index.",
    complexity: "O(1). Documents are indexed again in the background, or when it is next searched.",
    arity: -2,
    flags: CHANGE.flags | flag::DENYOOM,
    args: &[
        INDEX,
        Arg::word("skipinitialscan", "SKIPINITIALSCAN").optional(),
        Arg::word("schema", "SCHEMA"),
        Arg::word("add", "ADD"),
        Arg::string("field").multiple(),
    ],
    run: Handler::Keys(|cx| {
        check_change(cx)?;
        cx.keys.engine.search.alter(&cx.args[1..], cx.keys.now_ms).map_err(error)?;
        changed(cx)
    }),
    ..CHANGE
};

pub const DROPINDEX: Command = Command {
    name: "ft.dropindex",
    summary: "Deletes an index, and with DD its documents.",
    complexity: "O(1), or O(N) with DD where N is the number of documents.",
    arity: -2,
    args: &[INDEX, Arg::word("dd", "DD").optional()],
    run: Handler::Keys(drop_index),
    ..CHANGE
};
fn drop_index(cx: &mut Cx) -> Result<(), Error> {
    check_change(cx)?;
    drop_named(cx, cx.is_word(2, "DD"))
}
pub(super) fn drop_named(cx: &mut Cx, deletes_documents: bool) -> Result<(), Error> {
    let part = if cx.keys.is_hop { Part::begin(cx)? } else { None };
    let name = cx.args[1];
    let index = find(cx, name, || UNKNOWN_INDEX)?;
    if deletes_documents {
        check_deleter(&index, |prefix| cx.keys.may_delete_all_with(prefix))?;
        cx.keys.fill(&index)?;
        let db = std::mem::replace(&mut cx.keys.db, DB);
        for key in index.current().keys() {
            if cx.keys.delete(&key) && part.is_some() {
                cx.replay(&[b"DEL".as_slice(), &key]);
            }
        }
        cx.keys.db = db;
    }
    if let Some(part) = part {
        // The nodes decide together which indexes there are.
        cx.replay_nothing();
        return part.confirm(cx);
    }
    cx.keys.engine.search.remove(name);
    // It is freed where that makes nobody wait.
    cx.keys.effects.garbage.push(Box::new(index));
    changed(cx)
}

pub const INFO: Command = Command {
    name: "ft.info",
    summary: "Returns what an index is about, and how large it is.",
    arity: -2,
    args: &[INDEX, OPTIONS],
    run: Handler::Keys(|cx| {
        let (part, scope) = (Part::begin_sums(cx)?, Scope::parse(&cx.args[2..]).map_err(error)?);
        let name = cx.args[1];
        let index = find(cx, name, || UNKNOWN)?;
        let sums = Sums::of(&index);
        if let Some(part) = part {
            return part.answer(cx, |out| sums.write(out));
        }
        search::info::reply_about(scope, &cx.keys.engine.search, &index, &sums, cx.out);
        Ok(())
    }),
    ..SCATTERED
};

pub const LIST: Command = Command {
    name: "ft._list",
    summary: "Returns the names of all indexes that the user may search.",
    run: Handler::Keys(|cx| {
        super::check_current(&cx.keys.engine.search)?;
        let all = cx.keys.engine.search.all();
        let all: Vec<_> = all.iter().filter(|index| may_ask(cx, index)).collect();
        cx.keys.engine.search.reply_style().write(cx.out, |out| out.set(all.len()));
        all.iter().for_each(|index| cx.out.bulk(&index.name));
        Ok(())
    }),
    ..BASE
};

const ALIAS: Arg = Arg::string("alias");

pub const ALIASADD: Command = Command {
    name: "ft.aliasadd",
    summary: "Gives an index another name.",
    arity: 3,
    args: &[ALIAS, INDEX],
    run: Handler::Keys(|cx| add_alias(cx, false)),
    ..CHANGE
};
pub const ALIASUPDATE: Command = Command {
    name: "ft.aliasupdate",
    summary: "Gives an index another name, which may be another's by now.",
    run: Handler::Keys(|cx| add_alias(cx, true)),
    ..ALIASADD
};
fn add_alias(cx: &mut Cx, may_replace: bool) -> Result<(), Error> {
    check_change(cx)?;
    cx.keys.engine.search.add_alias(cx.args[1], cx.args[2], may_replace).map_err(error)?;
    changed(cx)
}
pub const ALIASDEL: Command = Command {
    name: "ft.aliasdel",
    summary: "Removes a name of an index.",
    arity: 2,
    args: &[ALIAS],
    run: Handler::Keys(|cx| {
        check_change(cx)?;
        cx.keys.engine.search.remove_alias(cx.args[1]).map_err(error)?;
        changed(cx)
    }),
    ..CHANGE
};

/// For an engine by itself. A server answers from its directives.
pub const CONFIG: Command = Command {
    name: "ft.config",
    summary: "Groups the commands about the settings of searches.",
    complexity: "Each subcommand has its own.",
    arity: -2,
    flags: 0,
    subcommands: &[CONFIG_GET, CONFIG_SET],
    run: Handler::Container,
    ..BASE
};
pub const CONFIG_GET: Command = Command {
    name: "get",
    summary: "Returns settings of searches.",
    arity: 3,
    args: &[Arg::pattern("pattern")],
    run: Handler::Keys(get_config),
    ..BASE
};
pub const CONFIG_SET: Command = Command {
    name: "set",
    summary: "Changes a setting of searches, in a cluster at all nodes.",
    arity: 4,
    flags: flag::ADMIN | flag::WHOLE_DB,
    args: &[Arg::string("setting"), Arg::string("value")],
    run: Handler::Keys(|cx| {
        cx.keys.engine.search.set(cx.args[2], cx.args[3]).map_err(error)?;
        cx.out.ok();
        Ok(())
    }),
    ..BASE
};
fn get_config(cx: &mut Cx) -> Result<(), Error> {
    let mut settings = cx.keys.engine.search.settings();
    settings.retain(|(name, _)| glob::matches(cx.args[2], name.as_bytes(), true));
    if cx.out.is_resp3() {
        cx.out.map(settings.len());
    } else {
        cx.out.array(settings.len());
    }
    for (name, value) in settings {
        if !cx.out.is_resp3() {
            cx.out.array(2);
        }
        cx.out.bulk(name.as_bytes());
        cx.out.bulk(value.as_bytes());
    }
    Ok(())
}

pub static COMMANDS: &[Command] =
    &[CREATE, ALTER, DROPINDEX, INFO, LIST, ALIASADD, ALIASUPDATE, ALIASDEL, CONFIG];
