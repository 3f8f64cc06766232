//! The rules by which regions that write at the same time come to hold the same data.
//!
//! Of two writes of the same item the later wins. A removal removes what its region had seen, and nothing newer. Increments add up.
//!
//! The keyspace stays as it is. Each slot has a [`RegionLedger`] beside it, with a record for each item that some region may still
//! lack. Regions exchange these records, not commands, so a key that was written a million times is sent once.
//!
//! Comments cite the rules R1 to R40, which are in docs/protocol.md.
//!
//! Invariant: nothing here does I/O, reads a clock or draws a random number.

#![forbid(unsafe_code)]

mod additions;
mod address;
mod commanded;
mod entry;
mod evicted;
mod expired;
mod floors;
mod forgotten;
mod former;
mod hidden;
mod index;
mod item;
mod kept_time;
mod last_set;
mod late_counters;
mod ledger;
mod lineage;
mod list;
mod lost;
#[cfg(test)]
mod model;
mod older;
mod places;
mod progress;
mod prolonged;
mod ranges;
mod rebase;
mod receive;
mod records;
mod refusal;
mod region;
mod registry;
mod remade;
mod removed_ranges;
mod restamp;
mod resync;
mod revival;
mod rewritten;
mod run_out;
mod send;
mod shape;
mod slot;
mod stamp;
mod sums;
mod tenure;
mod timed;
mod totals;
mod values;
mod wire;
mod write;
mod writers;

pub use hidden::HiddenItems;
pub use item::Amount;
pub use last_set::LastSet;
pub use ledger::RegionLedger;
#[doc(hidden)]
pub use lineage::WriterId;
pub use list::{Gap, is_place};
pub use places::ListPlaces;
pub use ranges::Bits;
pub use receive::{Conflict, Received, Refusal};
pub use region::{Members, Region, RegionSet};
pub use registry::{Member, Phase, Registry, SETTING_PREFIX, Setting, is_region_name};
#[doc(hidden)]
pub use resync::{Resync, ResyncRefusal};
#[doc(hidden)]
pub use send::SentRecords;
pub use send::{Batch, Cursor, Positions, SentItem, WrittenBatch};
pub use slot::{Extras, SlotLedger};
pub use stamp::Stamp;
pub use tenure::Tenure;
#[doc(hidden)]
pub use values::Cause;
pub use values::{Kind, Rivals, Values};
pub use wire::{Damaged, WIRE_VERSION};
pub use write::Write;
#[doc(hidden)]
pub use writers::Step;
