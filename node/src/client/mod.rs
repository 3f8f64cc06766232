//! The state of clients that several threads see: who is connected, messages to them and to the workers that
//! serve them, channels, tracked keys, and CLIENT PAUSE.
//!
//! Invariant: nothing here imports `Shared`.

pub mod inbox;
pub mod maintenance;
pub mod message;
pub mod pause;
pub mod pubsub;
pub mod registry;
pub(crate) mod reserve;
pub(crate) mod shared_waits;
pub mod tracking;
