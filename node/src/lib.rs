//! shoal-server: workers and connections, the control loop, configuration, persistence and replication links.
//!
//! Invariant: the world reaches the node through [`env::Env`] and `storage::Disk` alone.
//! Invariant: threads meet in [`shared::Shared`] and in inboxes, nowhere else.

pub mod acl;
pub mod apply_config;
mod backup;
mod changes;
pub mod client;
pub mod cluster;
pub mod cold;
pub mod commands;
pub mod config;
pub mod env;
mod health;
pub mod http;
mod listen;
pub mod load_config;
pub mod local_cluster;
pub mod memory;
pub mod mirror;
pub mod node;
pub mod notify;
pub mod observe;
mod old_names;
mod os;
pub mod peer;
pub mod persist;
pub mod regions;
pub mod replica;
#[doc(hidden)]
pub mod restore;
pub mod route;
pub mod search;
pub mod sentinel;
pub mod shared;
pub mod tls;
pub mod upstream;
pub mod verify;
pub mod worker;
pub mod writes;

// It has no code, and only chooses features of other crates.
use features as _;

pub use config::{Config, NodeSettings};
pub use env::{Env, Real};
pub use node::run;

// Old paths, for programs that use this crate as a library. Nothing in the workspace uses them.
pub use acl as users;
pub use client::{message, pause, pubsub, registry as clients};
pub use commands::debug_digest as digest;
pub use env::{allocator as alloc, socket};
pub use memory::{defrag as compact, lazy_free as free};
pub use observe::log_format as log;
pub use worker::{connection, lua_debugger as debugger};
pub use {cluster as control, cluster::migration as migrate};
pub mod crew {
    pub use crate::worker::active_workers::{ActiveWorkers as Crew, *};
}
pub mod errand {
    pub use crate::worker::long_commands::{LongCommand as Errand, LongCommands as Errands, *};
}
pub mod host {
    pub use crate::worker::host::{CronHost as RoundHost, *};
}
pub mod mail {
    pub use crate::client::inbox::{ClientMessage as Note, WorkerInbox as Mail, WorkerMessage as Letter, *};
}
pub mod supply {
    pub use crate::memory::huge_pages::{HugePages as Supply, *};
}
pub mod title {
    pub use crate::{config::title::*, env::process_title::*};
}
pub mod tracking {
    pub use crate::{client::tracking::*, shared::invalidate::*};
}
