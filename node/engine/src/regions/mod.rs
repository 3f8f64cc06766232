//! The engine's part in regions that write at the same time. The crate `regions` has the rules.
//!
//! A command says what it changes (`notes.rs`), and when it ends that goes into the ledgers of its slots (`record.rs`). The node takes
//! batches from the ledgers (`send.rs`), and another region's node carries them out as a command (`receive.rs`). `types/` says what the
//! items of each type are. A new primary of a slot first gets from each region what it may have lost (`writers.rs`, `resync.rs`).
//!
//! Invariant: a ledger changes only while its slot is locked, and its piece is in the same unit as the change of the keys.
//! Invariant: a command that says nothing of its items counts as having replaced the whole value. That is coarse, and never wrong.

pub(crate) mod abroad;
mod admit;
pub mod definitions;
mod evict;
mod expire;
mod fill;
#[doc(hidden)]
pub mod home;
#[doc(hidden)]
pub mod losses;
mod notes;
pub mod piece;
mod prefetch;
mod recall;
mod receive;
mod record;
#[doc(hidden)]
pub mod resync;
pub mod send;
mod slot_set;
mod state;
#[doc(hidden)]
pub mod takeover;
#[cfg(test)]
mod tests;
pub(crate) mod trail;
mod types;
mod values;
#[doc(hidden)]
pub mod writers;

#[doc(hidden)]
pub use abroad::{home_of, is_abroad};
pub use admit::{NO_KEY_BY_KEY, NO_REGION, ONE_DATABASE};
pub(crate) use admit::{admit, admit_graph, admit_write};
pub use fill::LOAD;
pub use home::Errand;
pub(crate) use recall::Absence;
#[doc(hidden)]
pub use recall::Recalls;
pub use receive::{APPLY, ApplyEncoder, CLOCK_ERROR, apply_ahead};
pub use slot_set::SlotSet;
pub use state::{Ledgers, NotedConflict, Regions, Totals};
pub(crate) use types::stream::{Marks, StreamNotes, settled_until};

/// With regions there is one database.
const DB: u16 = 0;
