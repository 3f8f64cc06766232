//! Change feeds: their formats, and the rules by which each entry reaches its stream once. `docs/protocol.md` has the rules C1 to C8.
//!
//! Each slot has an *outbox* for each feed. The entries that one write adds to it are a *group*. A *section* is a part of an outbox, and a
//! *batch* has the sections for one stream. The stream's slot keeps a *position* for each source slot.
//!
//! Invariant: nothing here does I/O, reads a clock or draws random numbers.

#![forbid(unsafe_code)]
#![doc(hidden)]

mod batch;
mod entry;
mod feed_id;
mod outbox;
mod piece;
mod position;
mod section;
#[cfg(test)]
mod tests;
mod wire;

pub use batch::Batch;
pub use entry::{Entry, push_field};
pub use feed_id::FeedId;
pub use outbox::{Outbox, Room};
pub use piece::Piece;
pub use position::{Arrival, Position, Version};
pub use section::{Group, Section};

/// Of pieces and batches.
pub const FORMAT: u8 = 1;

/// Bytes that Shoal has not written so.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Damaged;
