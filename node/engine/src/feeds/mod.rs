//! The engine's part in change feeds. The crate `changes` has their formats and rules.
//!
//! A command notes its events (`notes.rs`). When it ends they become entries, with the values of that moment (`value.rs`). When the whole
//! write ends, the entries get their numbers and go into the outboxes of their slots (`pending.rs`). The node sends them on, and CHANGES APPLY
//! adds them to their stream. That is trimmed (`trim.rs`) to its `maxlen`, and to the memory that other keys leave (`budget.rs`).
//!
//! Invariant: an outbox gets entries only while its slot is locked, and stays locked until their unit is in the replication stream.

pub(crate) mod budget;
mod definition;
pub(crate) mod expiry;
mod feed;
pub(crate) mod notes;
mod pending;
mod pieces;
mod state;
mod streams;
#[cfg(test)]
mod tests;
pub(crate) mod trim;
mod value;

pub use definition::{Definition, FEEDS_MAX, Pattern};
pub use feed::{ChangeFeed, Tally};
pub use state::{Catalogue, Feeds};
#[doc(hidden)]
pub use streams::look_at_streams;
