//! The commands that the engine runs, a file per family. Each is one `const` and one function below it.

pub mod algebra;
pub mod array;
pub mod collection;
pub mod geo;
pub mod graph;
pub mod hash;
pub mod json;
pub mod key;
pub mod list;
pub mod script;
pub mod search;
pub mod series;
pub mod set;
pub mod sketch;
pub mod stream;
pub mod string;
pub mod vector;
pub mod zset;

use crate::spec::Command;

// Old paths, for programs that use this crate as a library. Nothing in the workspace uses them.
pub use geo::search as geo_search;
pub use hash::expiry as hash_expiry;
pub use key::{cluster_scan, dump, expiry, generic, memory, scan, sort};
pub use list::blocking as list_blocking;
pub use script::{function, scripting};
pub use set::algebra as set_algebra;
pub use sketch::hyperloglog;
pub use stream::{
    add as stream_add, claim as stream_claim, delete as stream_delete, group as stream_group,
    info as stream_info, range as stream_range, read as stream_read,
};
pub use string::{bitfield, bitmap, conditional as string_if, lcs};
pub use zset::{algebra as zset_algebra, pop as zset_pop, range as zset_range};

/// All commands that run in the engine.
pub fn all() -> impl Iterator<Item = &'static Command> {
    [
        string::COMMANDS,
        string::conditional::COMMANDS,
        string::increx::COMMANDS,
        string::lcs::COMMANDS,
        key::sort::COMMANDS,
        string::bitmap::COMMANDS,
        string::bitfield::COMMANDS,
        sketch::hyperloglog::COMMANDS,
        sketch::bloom::COMMANDS,
        sketch::bloom_dump::COMMANDS,
        sketch::cuckoo::COMMANDS,
        sketch::cuckoo_dump::COMMANDS,
        sketch::count_min::COMMANDS,
        sketch::top_k::COMMANDS,
        sketch::t_digest::COMMANDS,
        sketch::t_digest_read::COMMANDS,
        series::COMMANDS,
        json::document::COMMANDS,
        json::read::COMMANDS,
        json::number::COMMANDS,
        json::string::COMMANDS,
        json::array::COMMANDS,
        json::object::COMMANDS,
        vector::add::COMMANDS,
        vector::element::COMMANDS,
        vector::read::COMMANDS,
        vector::similar::COMMANDS,
        search::definition::COMMANDS,
        search::query::COMMANDS,
        search::legacy::COMMANDS,
        search::suggest::COMMANDS,
        search::variants::COMMANDS,
        search::words::COMMANDS,
        geo::COMMANDS,
        geo::search::COMMANDS,
        key::generic::COMMANDS,
        key::expiry::COMMANDS,
        key::dump::COMMANDS,
        key::scan::COMMANDS,
        key::cluster_scan::COMMANDS,
        key::trim_slots::COMMANDS,
        key::memory::COMMANDS,
        crate::execute::transaction::COMMANDS,
        hash::COMMANDS,
        hash::expiry::COMMANDS,
        list::COMMANDS,
        list::blocking::COMMANDS,
        list::move_many::COMMANDS,
        set::COMMANDS,
        set::algebra::COMMANDS,
        zset::COMMANDS,
        zset::range::COMMANDS,
        zset::pop::COMMANDS,
        zset::algebra::COMMANDS,
        script::scripting::COMMANDS,
        script::function::COMMANDS,
        stream::add::COMMANDS,
        stream::range::COMMANDS,
        stream::delete::COMMANDS,
        stream::read::COMMANDS,
        stream::release::COMMANDS,
        stream::produce::COMMANDS,
        stream::group::COMMANDS,
        stream::claim::COMMANDS,
        stream::info::COMMANDS,
        array::COMMANDS,
        array::ring::COMMANDS,
        array::search::COMMANDS,
        array::aggregate::COMMANDS,
        graph::COMMANDS,
    ]
    .into_iter()
    .flatten()
}

/// Checks that declarations hold together; the node runs it over its whole table as well.
#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::{Handler, flag};

    fn check(command: &Command, container: Option<&Command>) {
        let name = command.name;
        assert!(!name.is_empty() && name == name.to_lowercase(), "{name}");
        assert!(!command.summary.is_empty() && !command.since.is_empty(), "{name} is not described");
        assert_ne!(command.arity, 0, "{name}");
        assert!(!(command.has(flag::WRITE) && command.has(flag::READONLY)), "{name} writes and is read-only");
        assert!(
            !command.has(flag::DENYOOM) || command.has(flag::WRITE),
            "{name} is refused memory but does not write"
        );
        if matches!(command.run, Handler::Keys(_)) {
            assert!(command.has(flag::WRITE | flag::READONLY) || command.keys.is_empty(), "{name} has keys");
        }
        for sub in command.subcommands {
            assert!(container.is_none(), "{name} is nested too deeply");
            check(sub, Some(command));
        }
    }

    #[test]
    fn declarations_hold_together() {
        all().for_each(|c| check(c, None));
    }

    #[test]
    fn names_are_unique() {
        crate::Table::new(all());
    }
}
