//! Search over hashes and JSON documents, with the commands, replies and errors of RediSearch 2.10: what an index holds, queries, and
//! aggregation. Keys and their locks are the engine's business: it brings the index up to date, and reads documents for it.
//!
//! The folders, from the bottom: `value/` has what a field can hold, `language/` makes words of text, and `index/` puts them into lists
//! and columns. `query/` reads a query, `matching/` finds and scores its documents, and `results/` answers. [`work`] holds the limits.
//!
//! Invariant: nothing here knows a slot's lock or a command, or reads a clock.

#![forbid(unsafe_code)]

mod args;
mod bits;
pub mod catalogue;
pub mod definitions;
mod error;
pub mod expression;
pub mod files;
pub mod index;
pub mod info;
mod language;
mod matching;
mod prefixes;
pub mod query;
#[doc(hidden)]
pub mod reply_style;
mod results;
pub mod schema;
mod scorer;
pub mod settings;
pub mod spelling;
#[cfg(test)]
mod tests;
pub mod text;
pub mod value;
pub mod variants;
mod watch;
pub mod work;

pub use catalogue::Catalogue;
pub use error::{Error, Result};
pub use index::Index;
pub use index::{document, linked};
pub use matching::options;
pub use results::{aggregate, format, hybrid, parts, profile, rows, search};
