//! The commands that change a graph without a query.

use super::task::{Action, Task};
use super::{CHANGED, KEY, WRITE, attempt};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Handler, KeySpec, acl};
use crate::text::number::parse_u64;
use graph::draft::ConstraintStatement;
use storage::value::property_graph::Entity;

pub const CONSTRAINT: Command = Command {
    name: "graph.constraint",
    summary: "Creates or drops a constraint on the properties of a label or a relationship type.",
    complexity: "O(N) where N is the number of nodes or relationships that it applies to.",
    arity: -8,
    keys: &[KeySpec::one(2, CHANGED)],
    args: &[
        Arg::one_of("operation", &[Arg::word("create", "CREATE"), Arg::word("drop", "DROP")]),
        KEY,
        Arg::one_of("kind", &[Arg::word("unique", "UNIQUE"), Arg::word("mandatory", "MANDATORY")]),
        Arg::one_of("entity", &[Arg::word("node", "NODE"), Arg::word("relationship", "RELATIONSHIP")]),
        Arg::string("label"),
        Arg::integer("numproperties").token("PROPERTIES"),
        Arg::string("property").multiple(),
    ],
    run: Handler::Keys(constraint),
    ..WRITE
};

fn constraint(cx: &mut Cx) -> Result<(), Error> {
    let is_first = |at, words: [&str; 2], error| {
        words.iter().position(|word| cx.is_word(at, word)).map(|found| found == 0).ok_or(Error::text(error))
    };
    let is_create = is_first(1, ["CREATE", "DROP"], "Invalid constraint operation")?;
    let is_unique = is_first(3, ["UNIQUE", "MANDATORY"], "Invalid constraint type")?;
    let is_node = is_first(4, ["NODE", "RELATIONSHIP"], "Invalid constraint entity type")?;
    let label = name("Label", cx.args[5])?.into();
    let keys = properties(cx)?.iter().map(|key| name("Property", key).map(Into::into));
    let (entity, keys) = (if is_node { Entity::Node } else { Entity::Edge }, keys.collect::<Result<_, _>>()?);
    let statement = ConstraintStatement { is_unique, entity, label, keys };
    attempt::run(cx, Task::new(cx, Action::Constrain { is_create, statement }))
}

fn properties<'a>(cx: &Cx<'a, '_>) -> Result<&'a [&'a [u8]], Error> {
    let names = &cx.args[8..];
    Err(Error::text(match parse_u64(cx.args[7]) {
        _ if !cx.is_word(6, "PROPERTIES") => "missing PROPERTIES argument",
        None | Some(0 | 256..) => "Number of properties must be an integer between 1 and 255",
        Some(count) if count != names.len() as u64 => "Number of properties doesn't match property count",
        _ if (1..names.len()).any(|at| names[..at].contains(&names[at])) => {
            "Properties cannot contain duplicates"
        }
        _ => return Ok(names),
    }))
}

fn name<'a>(what: &str, bytes: &'a [u8]) -> Result<&'a str, Error> {
    let invalid = || Error::Text(format!("{what} name {} is invalid", super::attached::shown(bytes)).into());
    str::from_utf8(bytes).ok().filter(|name| !name.is_empty()).ok_or_else(invalid)
}

pub const BULK: Command = Command {
    name: "graph.bulk",
    summary: "Adds nodes and relationships in the binary format of the bulk loader.",
    complexity: "O(N) where N is the number of nodes and relationships that are added.",
    arity: -6,
    args: &[
        KEY,
        Arg::word("begin", "BEGIN").optional(),
        Arg::integer("nodes"),
        Arg::integer("relationships"),
        Arg::integer("node-blobs"),
        Arg::integer("relationship-blobs"),
        Arg::string("blob").optional().multiple(),
    ],
    run: Handler::Keys(|cx| {
        attempt::run(cx, Task::new(cx, Action::Bulk { is_begin: cx.is_word(2, "BEGIN") }))
    }),
    ..WRITE
};

pub const APPLY: Command = Command {
    name: "graph.apply",
    summary: "An internal command: the changes that a query has made to a graph.",
    complexity: "O(N) where N is the number of changes.",
    arity: -3,
    acl: acl::DANGEROUS,
    args: &[KEY, Arg::integer("serial"), Arg::string("changes").optional().multiple()],
    run: Handler::Keys(apply),
    ..WRITE
};

fn apply(cx: &mut Cx) -> Result<(), Error> {
    let serial = parse_u64(cx.args[2]).ok_or(Error::NotInteger)?;
    attempt::run(cx, Task::new(cx, Action::Apply { serial }))
}
