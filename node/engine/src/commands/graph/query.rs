//! The commands that take a text in Cypher.

use super::task::{Action, Task};
use super::{AS_JOB, KEY, READ, WRITE, attempt};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Handler};
use crate::text::number::parse_u64;
use graph::{Mode, Options};

pub const QUERY: Command = Command {
    name: "graph.query",
    summary: "Runs a query that may change a graph. A missing key counts as an empty graph.",
    complexity: "Depends on the query.",
    arity: -3,
    args: &[
        KEY,
        Arg::string("query"),
        Arg::word("compact", "--COMPACT").optional(),
        Arg::integer("timeout").token("TIMEOUT").optional(),
        Arg::integer("version").token("VERSION").optional(),
    ],
    tips: READ.tips,
    run: Handler::Keys(|cx| query(cx, "graph.QUERY", Mode::Rows, true)),
    ..WRITE
};

pub const RO_QUERY: Command = Command {
    name: "graph.ro_query",
    summary: "Runs a query that only reads a graph.",
    flags: READ.flags | AS_JOB,
    keys: READ.keys,
    run: Handler::Keys(|cx| query(cx, "graph.RO_QUERY", Mode::Rows, false)),
    ..QUERY
};

pub const EXPLAIN: Command = Command {
    name: "graph.explain",
    summary: "Returns the plan of a query without running it.",
    run: Handler::Keys(|cx| query(cx, "graph.EXPLAIN", Mode::Explain, false)),
    ..RO_QUERY
};

pub const PROFILE: Command = Command {
    name: "graph.profile",
    summary: "Runs a query, and returns its plan with the rows and the time of each step.",
    run: Handler::Keys(|cx| query(cx, "graph.PROFILE", Mode::Profile, true)),
    ..QUERY
};

/// As in FalkorDB, which passes over the options that it does not know.
const ARGS_MAX: usize = 8;

fn query(cx: &mut Cx, name: &str, mode: Mode, may_write: bool) -> Result<(), Error> {
    if cx.args.len() > ARGS_MAX {
        return Err(Error::Arity(name.into()));
    }
    let options = Options {
        mode,
        is_compact: (3..cx.args.len()).any(|at| cx.is_word(at, "--compact")),
        rows_max: cx.settings.graph.rows_max,
        now_ms: cx.keys.now_ms,
        seed: cx.rng.next_u64(),
    };
    let task = Task::new(cx, Action::Query { options, may_write, schema_version: schema_version(cx)? });
    attempt::run(cx, Task { timeout_ms: timeout_ms(cx)?.unwrap_or(task.timeout_ms), ..task })
}

/// The option VERSION, with which a client says which names of labels, types and keys it has cached.
fn schema_version(cx: &Cx) -> Result<Option<u32>, Error> {
    let Some(at) = (3..cx.args.len()).rfind(|at| cx.is_word(*at, "VERSION")) else { return Ok(None) };
    let version = cx.args.get(at + 1).and_then(|text| u32::try_from(parse_u64(text)?).ok());
    version.map(Some).ok_or(Error::text("Failed to parse graph version value"))
}

/// The option TIMEOUT. As in FalkorDB, 0 stands for the default.
fn timeout_ms(cx: &Cx) -> Result<Option<u64>, Error> {
    let Some(at) = (3..cx.args.len()).rfind(|at| cx.is_word(*at, "TIMEOUT")) else { return Ok(None) };
    let ms = cx.args.get(at + 1).and_then(|text| parse_u64(text));
    let ms = ms.ok_or(Error::text("Failed to parse query timeout value"))?;
    if (1..ms).contains(&cx.settings.graph.timeout_max_ms) {
        return Err(Error::text(
            "The query TIMEOUT parameter value cannot exceed the TIMEOUT_MAX configuration parameter value",
        ));
    }
    Ok((ms > 0).then_some(ms))
}
