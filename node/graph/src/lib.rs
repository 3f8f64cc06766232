//! Cypher over property graphs. The replies are those of FalkorDB, and the language is that of the openCypher TCK.
//!
//! A text passes `syntax/` and `check/` once, and is then cached. For each run `plan/` orders its patterns, and `run/` reads a version
//! of the graph. All writes go to a [`draft`], which becomes the next version and the effects for replicas. [`work`] holds the limits.
//!
//! Invariant: nothing here knows a key's lock or a command, reads a clock, or draws a random number but from the caller's seed.

#![forbid(unsafe_code)]

pub mod bulk;
mod cache;
#[doc(hidden)]
pub mod case_folding;
mod check;
mod context;
mod csv_file;
pub mod draft;
mod error;
mod functions;
mod plan;
mod procedures;
mod query;
#[doc(hidden)]
pub mod regex_states;
mod reply;
mod run;
mod syntax;
#[cfg(test)]
mod tests;
mod text_index;
pub mod value;
pub mod work;

pub use cache::Cache;
#[doc(hidden)]
pub use csv_file::Folder;
pub use error::{Error, Result};
pub use query::{Mode, Options, Query};
