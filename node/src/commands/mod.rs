//! The commands that the node runs itself: connections, channels, the server, replication, the cluster.

pub mod acl;
mod backup;
mod changes;
pub mod client;
pub mod cluster;
pub mod command;
pub mod connection;
pub mod debug;
mod debug_cold;
pub mod debug_digest;
pub mod failover;
mod graph;
pub mod hotkeys;
pub mod info;
mod keyspace_info;
pub mod latency;
pub mod lolwut;
pub mod memory;
pub mod migrate;
pub mod mirror;
pub mod module;
pub mod observe;
mod observe_state;
pub mod pubsub;
pub mod reference;
mod region;
mod region_home;
pub mod replication;
pub mod script;
mod search;
pub mod sentinel;
mod series;
pub mod server;
mod sharing;
mod side_link;
pub mod slowlog;

use crate::env::Env;
use crate::worker::host::HostFn;
use engine::{Command, Table};

// Old paths, for programs that use this crate as a library. Nothing in the workspace uses them.
pub use crate::worker::host::Functions;
pub use migrate_connections as migrate_links;
pub mod migrate_connections {
    pub use crate::peer::pool::{Key as Target, *};
}

/// Every command of a node, declared.
pub fn declared() -> impl Iterator<Item = &'static Command> {
    let own = [
        connection::COMMANDS,
        acl::COMMANDS,
        client::COMMANDS,
        pubsub::COMMANDS,
        server::COMMANDS,
        slowlog::COMMANDS,
        latency::COMMANDS,
        hotkeys::COMMANDS,
        observe::COMMANDS,
        mirror::COMMANDS,
        region::COMMANDS,
        backup::COMMANDS,
        changes::COMMANDS,
        lolwut::COMMANDS,
        module::COMMANDS,
        command::COMMANDS,
        debug::COMMANDS,
        replication::COMMANDS,
        failover::COMMANDS,
        cluster::COMMANDS,
        migrate::COMMANDS,
        sentinel::COMMANDS,
        graph::COMMANDS,
    ];
    let of_node = |command: &'static Command| {
        if command.name == search::CONFIG.name { &search::CONFIG } else { command }
    };
    engine::commands::all().map(of_node).chain(own.into_iter().flatten())
}

/// The table of a node. SENTINEL is there for clients of `sentinel-port` alone.
pub fn table() -> Table {
    let mut table = Table::new(declared());
    table.rename("sentinel", "").expect("it is declared");
    table
}

/// As [`table`], with commands that clients call otherwise. `Err`: why one cannot be renamed.
pub fn renamed(renames: &[[String; 2]]) -> Result<Table, String> {
    let mut table = table();
    for [from, to] in renames {
        table.rename(from, to)?;
    }
    Ok(table)
}

fn functions<E: Env>() -> impl Iterator<Item = (&'static str, HostFn<E>)> {
    [
        connection::functions::<E>(),
        acl::functions::<E>(),
        client::functions::<E>(),
        pubsub::functions::<E>(),
        server::functions::<E>(),
        slowlog::functions::<E>(),
        latency::functions::<E>(),
        hotkeys::functions::<E>(),
        observe::functions::<E>(),
        mirror::functions::<E>(),
        region::functions::<E>(),
        backup::functions::<E>(),
        changes::functions::<E>(),
        lolwut::functions::<E>(),
        module::functions::<E>(),
        memory::functions::<E>(),
        command::functions::<E>(),
        debug::functions::<E>(),
        replication::functions::<E>(),
        script::functions::<E>(),
        failover::functions::<E>(),
        cluster::functions::<E>(),
        migrate::functions::<E>(),
        sentinel::functions::<E>(),
        search::functions::<E>(),
        series::functions::<E>(),
        graph::functions::<E>(),
    ]
    .into_iter()
    .flatten()
    .copied()
}

/// The function of a command that runs in the node.
pub fn function<E: Env>(full_name: &str) -> Option<HostFn<E>> {
    functions::<E>().find(|(name, _)| *name == full_name).map(|(_, f)| f)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::Real;
    use engine::spec::{Handler, flag};
    use std::collections::BTreeSet;

    #[test]
    fn every_command_of_the_node_has_one_function() {
        let table = table();
        let declared: BTreeSet<&str> = table
            .specs()
            .iter()
            .filter(|s| matches!(s.command.run, Handler::Host) || s.has(flag::SCATTERED | flag::SHARED))
            .map(|s| s.full_name.as_str())
            .collect();
        let named: Vec<&str> = functions::<Real>().map(|(name, _)| name).collect();
        let unique: BTreeSet<&str> = named.iter().copied().collect();
        assert_eq!(unique.len(), named.len(), "a function is registered twice");
        assert_eq!(declared, unique);
    }
}
