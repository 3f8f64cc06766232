//! Property graphs: GRAPH.* with the replies and errors of FalkorDB. The language is in the crate `graph`.
//!
//! A command takes the graph's version, works on it, and a write then puts its new version in the place of the old one (`attempt.rs`).
//! What takes long becomes a [`Job`], which holds no lock. Replicas and the log get GRAPH.APPLY with the changes, and never a query.

pub(crate) mod attached;
mod attempt;
mod change;
mod describe;
mod job;
mod key;
pub(crate) mod meter;
mod query;
mod state;
pub(crate) mod swap;
mod task;
#[cfg(test)]
mod tests;
mod turn;

pub use job::Job;
pub use key::{EXISTS, NO_KEY};
pub use state::{Graphs, JobStatus, LocalGraphs};

// Old paths, for programs that use this crate as a library.
pub use crate::settings::graph::GraphSettings;

use crate::spec::{self, Arg, Command, Group, KeySpec, flag};

/// What all commands of the group share.
pub const BASE: Command = Command { group: Group::Graph, flags: flag::NOSCRIPT, ..Command::BASE };
const READ: Command = Command {
    flags: BASE.flags | flag::READONLY,
    keys: &[KeySpec::one(1, spec::key::RO | spec::key::ACCESS)],
    tips: &["nondeterministic_output"],
    ..BASE
};
/// Without DENYOOM, so that a full server can still delete. The swap is refused if the graph has grown.
const WRITE: Command =
    Command { flags: BASE.flags | flag::WRITE | AS_JOB, keys: &[KeySpec::one(1, CHANGED)], ..BASE };
const AS_JOB: u64 = flag::DETACHES | flag::LONG | flag::OFTEN_SHORT;
const CHANGED: u16 = spec::key::RW | spec::key::ACCESS | spec::key::UPDATE;
const KEY: Arg = Arg::key("graph", 0);

pub static COMMANDS: &[Command] = &[
    query::QUERY,
    query::RO_QUERY,
    query::EXPLAIN,
    query::PROFILE,
    change::CONSTRAINT,
    change::BULK,
    change::APPLY,
    key::DELETE,
    key::COPY,
    key::LIST,
    describe::SLOWLOG,
    describe::MEMORY,
];
