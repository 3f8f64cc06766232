//! Search over hashes and JSON documents, with the commands, replies and errors of RediSearch 2.10: what an index holds, queries, and
//! aggregation. Keys and their locks are the engine's business: it brings the index up to date, and reads documents for it.
//!
//! The way of a document: [`document`] and [`text`] make words, tags and numbers of it, and [`shelf`] puts them into lists and into the
//! columns of a [`table`]. The way of a query: [`query`] reads it, [`plan`] finds its lists, [`matcher`] goes through them a page of
//! documents at a time, and [`score`] judges. [`few`] matches rare words without pages. [`search`] and [`rows`] answer. [`work`] holds
//! the limits.
//!
//! Invariant: nothing here knows a slot's lock or a command, or reads a clock.

#![forbid(unsafe_code)]

pub mod aggregate;
mod ahead;
mod args;
mod bits;
pub mod catalogue;
mod chinese;
mod counts;
pub mod definitions;
mod dictionary;
pub mod document;
mod error;
pub mod expression;
mod few;
pub mod files;
mod geo;
mod groups;
mod highlight;
pub mod hybrid;
pub mod index;
pub mod info;
mod language;
pub mod linked;
mod lookup;
mod matcher;
mod matches;
mod nearest;
mod numbers;
pub mod options;
mod pairs;
pub mod parts;
mod patterns;
mod plan;
mod postings;
pub mod profile;
mod property;
pub mod query;
mod ranking;
mod reduce;
pub mod rows;
pub mod schema;
mod score;
pub mod search;
mod shape;
mod shelf;
mod sound;
pub mod spelling;
mod table;
#[cfg(test)]
mod tests;
mod text;
pub mod value;
mod vectors;
mod watch;
mod words;
pub mod work;

pub use catalogue::Catalogue;
pub use error::{Error, Result};
pub use index::Index;
