//! Time series: TS.* with the replies and errors of RedisTimeSeries. The value is in [`storage::value::series`].
//!
//! Replicas compute the destinations of rules from the writes of their sources, as Redis's do. What a directive has decided is spelled
//! out for them, so their own directives do not matter.

/// An error of these commands.
macro_rules! refusal {
    ($text:literal) => {
        crate::Error::text(concat!("ERR TSDB: ", $text))
    };
}

pub mod add;
pub mod by_label;
pub mod create;
mod filter;
mod info;
pub mod joining;
pub(crate) mod links;
mod query;
mod question;
mod range;
mod read;
mod rows;
mod rule;
mod scan;
#[cfg(test)]
mod tests;
pub(crate) mod words;

// Old paths, for programs that use this crate as a library.
pub use crate::settings::series as defaults;

use crate::Error;
use crate::keys::Keys;
use crate::spec::{Arg, Command, Group, KeySpec, flag, key};
use storage::{Collection, Series};

const READ: Command = Command {
    group: Group::Series,
    since: "1.0.0",
    flags: flag::READONLY | flag::LINKED,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    ..Command::BASE
};
const WRITE: Command = Command {
    flags: flag::WRITE | flag::DENYOOM | flag::LINKED,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    ..READ
};
const KEY: Arg = Arg::key("key", 0);

/// The refusal of RENAME in a cluster.
pub const KEEPS_SLOT: Error = Error::text(
    "CROSSSLOT A time series with a compaction rule must stay in its slot: keep its hash tag, or delete the rule first",
);
pub const OLDER_PRIMARY: Error = refusal!("a primary has no time series yet: upgrade all nodes");
pub const NO_KEY: Error = refusal!("the key does not exist");
pub const WRONG_TYPE: Error =
    Error::text("ERR WRONGTYPE Operation against a key holding the wrong kind of value");
const OLDER_REPLICA: Error = refusal!("a replica has no time series yet: upgrade all nodes");

/// Work to unpack a sample and add it to a bucket. Measured: 3 to 9.
const SAMPLE_NS: usize = 6;

/// The series at a key, which counts as a hit or a miss.
fn read<'k>(keys: &'k mut Keys<'_>, key: &[u8]) -> Result<&'k Series, Error> {
    Series::of(keys.look(key).ok_or(NO_KEY)?.value()).ok_or(WRONG_TYPE)
}

/// The same, which does not count.
fn peek<'k>(keys: &'k mut Keys<'_>, key: &[u8]) -> Result<&'k Series, Error> {
    Series::of(keys.peek(key).ok_or(NO_KEY)?.value()).ok_or(WRONG_TYPE)
}

/// Comes before a command makes a series.
pub(crate) fn admit(keys: &Keys<'_>) -> Result<(), Error> {
    if keys.is_settled() || keys.engine.keyspace.admit_series() { Ok(()) } else { Err(OLDER_REPLICA) }
}

/// Changes more than the samples of a series that was found. The index of labels follows.
pub(crate) fn redescribe(keys: &mut Keys<'_>, key: &[u8], change: impl FnOnce(&mut Series)) {
    let mut entry = keys.write(key).ok().flatten().expect("it was found, and series stay in memory");
    change(Series::of_mut(entry.value_mut()).expect("it was found"));
}

pub static COMMANDS: &[Command] = &[
    create::CREATE,
    create::ALTER,
    add::ADD,
    add::MADD,
    add::INCRBY,
    add::DECRBY,
    add::DEL,
    rule::CREATERULE,
    rule::DELETERULE,
    range::GET,
    range::RANGE,
    range::REVRANGE,
    range::NRANGE,
    range::NREVRANGE,
    read::TS_READ,
    info::INFO,
    by_label::MGET,
    by_label::MRANGE,
    by_label::MREVRANGE,
    by_label::QUERYINDEX,
    by_label::QUERYLABELS,
];
