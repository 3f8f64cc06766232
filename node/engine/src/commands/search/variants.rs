//! FT.DROP, and the commands in the append-only files and replication streams of Redis Stack: see [`search::variants`].

use super::definition::{ALIASADD, ALIASDEL, ALTER, CREATE, DROPINDEX, changed, check_db, drop_named};
use super::{INDEX, check_change, error};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Handler};
use search::variants::deletes_documents;

const DROP: Command = Command {
    name: "ft.drop",
    summary: "Deletes an index, and without KEEPDOCS its documents.",
    complexity: "O(N) where N is the number of documents, or O(1) with KEEPDOCS.",
    args: &[INDEX, Arg::word("keepdocs", "KEEPDOCS").optional()],
    run: Handler::Keys(|cx| run(cx, "ft.drop")),
    ..DROPINDEX
};

pub static COMMANDS: &[Command] = &[
    DROP,
    Command {
        name: "ft._createifnx",
        summary: "Creates an index unless it is there.",
        run: Handler::Keys(|cx| run(cx, "ft._createifnx")),
        ..CREATE
    },
    Command {
        name: "ft._alterifnx",
        summary: "Adds fields to an index unless it has the first of them.",
        run: Handler::Keys(|cx| run(cx, "ft._alterifnx")),
        ..ALTER
    },
    Command {
        name: "ft._aliasaddifnx",
        summary: "Gives an index another name unless it has that name.",
        run: Handler::Keys(|cx| run(cx, "ft._aliasaddifnx")),
        ..ALIASADD
    },
    Command {
        name: "ft._aliasdelifx",
        summary: "Removes a name of an index if it is there.",
        run: Handler::Keys(|cx| run(cx, "ft._aliasdelifx")),
        ..ALIASDEL
    },
    Command {
        name: "ft._dropindexifx",
        summary: "As FT.DROPINDEX, if the index is there.",
        run: Handler::Keys(|cx| run(cx, "ft._dropindexifx")),
        ..DROPINDEX
    },
    Command {
        name: "ft._dropifx",
        summary: "As FT.DROP, if the index is there.",
        run: Handler::Keys(|cx| run(cx, "ft._dropifx")),
        ..DROP
    },
];

/// Replicas and files get the usual command, which earlier releases know too.
fn run(cx: &mut Cx, name: &'static str) -> Result<(), Error> {
    check_change(cx)?;
    let (engine, now_ms) = (cx.keys.engine, cx.keys.now_ms);
    let deletes = deletes_documents(name, cx.args);
    if cx.keys.is_hop && deletes {
        return drop_named(cx, deletes);
    }
    let Some(usual) = engine.search.usual_command(name, cx.args, now_ms).map_err(error)? else {
        cx.out.ok();
        return Ok(());
    };
    if usual[0] == b"FT.DROPINDEX" {
        drop_named(cx, deletes)?;
    } else {
        if usual[0] == b"FT.CREATE" {
            check_db(cx)?;
        }
        let seed = engine.keyspace.hash(b"search");
        engine.search.carry_out(&usual, seed, now_ms, cx.keys.is_replayed).map_err(error)?;
        changed(cx)?;
    }
    cx.replay(&usual);
    Ok(())
}
