//! What `shoal-cli cluster verify` asks of a node: digests of its keys ([`reader`]), digests at one offset of the replication stream
//! ([`marks`]), and whether indexes hold the keys that they should ([`indexes`]). All of it blocks, and runs on no worker.
//!
//! Invariant: nothing here changes a key, its access time, or where its value is.

pub mod indexes;
pub mod marks;
pub mod reader;
pub mod state;
