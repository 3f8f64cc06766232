//! Graphs as whole keys.

use super::{BASE, KEY};
use crate::Error;
use crate::commands::key::scan::{self, KEYS};
use crate::execute::command_context::Cx;
use crate::keys::{Collection, Keys};
use crate::settings::notify;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use storage::value::property_graph::PropertyGraph;
use storage::{Entry, Kind};

pub const NO_KEY: Error = Error::text("ERR Invalid graph operation on empty key");
/// The refusal of GRAPH.COPY.
pub const EXISTS: Error = Error::text("destination key already exists");

/// The graph at a key, which counts as a hit or a miss.
pub(super) fn read<'k>(keys: &'k mut Keys<'_>, key: &[u8]) -> Result<Option<&'k PropertyGraph>, Error> {
    keys.look(key).map(graph_of).transpose()
}

/// The same, which does not count.
pub(super) fn peek<'k>(keys: &'k mut Keys<'_>, key: &[u8]) -> Result<Option<&'k PropertyGraph>, Error> {
    keys.peek(key).map(graph_of).transpose()
}

fn graph_of(entry: Entry<'_>) -> Result<&PropertyGraph, Error> {
    PropertyGraph::of(entry.value()).ok_or(Error::WrongType)
}

pub const DELETE: Command = Command {
    name: "graph.delete",
    summary: "Deletes a graph.",
    arity: 2,
    flags: BASE.flags | flag::WRITE,
    keys: &[KeySpec::one(1, key::RM | key::DELETE)],
    args: &[KEY],
    run: Handler::Keys(delete),
    ..BASE
};

fn delete(cx: &mut Cx) -> Result<(), Error> {
    // FalkorDB says the same of a key of another type.
    peek(cx.keys, cx.args[1]).ok().flatten().ok_or(NO_KEY)?;
    cx.keys.delete(cx.args[1]);
    cx.replay(&[b"DEL", cx.args[1]]);
    cx.out.ok();
    Ok(())
}

pub const COPY: Command = Command {
    name: "graph.copy",
    summary: "Copies a graph to a new key.",
    arity: 3,
    flags: BASE.flags | flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS), KeySpec::one(2, key::OW | key::INSERT)],
    args: &[Arg::key("source", 0), Arg::key("destination", 1)],
    run: Handler::Keys(copy),
    ..BASE
};

fn copy(cx: &mut Cx) -> Result<(), Error> {
    let (from, to) = (cx.args[1], cx.args[2]);
    if cx.keys.exists(to) {
        return Err(EXISTS);
    }
    let graph = read(cx.keys, from)?.ok_or(NO_KEY)?.clone();
    cx.keys.store(to, graph.into_value(), None);
    cx.keys.changed(to, notify::GENERIC, "copy_to");
    cx.out.bulk(b"OK");
    Ok(())
}

pub const LIST: Command = Command {
    name: "graph.list",
    summary: "Returns the names of all graphs.",
    complexity: KEYS.complexity,
    flags: BASE.flags | KEYS.flags,
    tips: KEYS.tips,
    run: Handler::Keys(|cx| scan::list_keys(cx, b"*", Some(Kind::PropertyGraph.name()))),
    ..BASE
};
