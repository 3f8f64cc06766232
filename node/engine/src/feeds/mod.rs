//! The engine's part in change feeds. The crate `changes` has their formats and rules.
//!
//! A command notes its events (`notes.rs`). When it ends they become entries, with the values of that moment (`value.rs`). When the whole
//! write ends, the entries get their numbers and go into the outboxes of their slots (`pending.rs`). The node sends them on, and CHANGES APPLY
//! adds them to their stream.
//!
//! Invariant: an outbox gets entries only while its slot is locked, and stays locked until their unit is in the replication stream.

mod definition;
pub(crate) mod expiry;
mod feed;
pub(crate) mod notes;
mod pending;
mod pieces;
mod state;
#[cfg(test)]
mod tests;
mod value;

pub use definition::{Definition, FEEDS_MAX, Pattern};
pub use feed::{ChangeFeed, Tally};
pub use state::{Catalogue, Feeds};
