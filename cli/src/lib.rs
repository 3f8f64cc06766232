//! shoal-cli: one-shot commands, an interactive mode, and the administration of clusters and regions.
//!
//! Invariant: what a command prints to the standard output is its result; what is wrong goes to the standard error, and
//! the exit code says so.

#![forbid(unsafe_code)]

mod backup;
pub mod client;
pub mod cluster;
mod command_line;
mod connection;
mod ctrl_c;
pub mod docs;
pub mod format;
pub mod graph;
pub mod interactive;
mod link;
pub mod manual;
mod modes;
pub mod options;
pub mod password;
#[doc(hidden)]
pub mod program;
pub mod region;
pub mod script;
pub mod tls;
pub mod uri;

// It has no code, and only chooses features of other crates.
use features as _;
