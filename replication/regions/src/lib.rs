//! The rules by which regions that write at the same time come to hold the same data.
//!
//! Of two writes of the same item the later wins. A removal removes what its region had seen, and nothing newer. Increments add up.
//!
//! The keyspace stays as it is. Each slot has a [`RegionLedger`] beside it, with a record for each item that some region may still
//! lack. Regions exchange these records, not commands, so a key that was written a million times is sent once.
//!
//! | rule | |
//! |---|---|
//! | R1 | The stamps of a slot only grow, and stand above all that the slot has received. |
//! | R2 | A merge takes the greater version with its value, and the later of each region's totals. Order and repetition do not matter. |
//! | R3 | A record is forgotten when the *cut* has passed it: every region has reported that it has it. Counters keep theirs until R25. |
//! | R4 | A region reports what it has only behind all that it wrote before. The cut never goes back. |
//! | R5 | A position covers all changes up to it. So it moves only with the batch that leaves nothing to send. |
//! | R6 | A batch leaves a region only when the state that it was made from survives a failover there. The caller sees to that. |
//! | R7 | A record that brings nothing above the receiver's positions, or above its record, is ignored. [`Tenure`] refuses batches that do not follow each other. The caller takes no further batch from a connection after it has refused one. |
//! | R8 | A region that passes on another's changes claims no more than its own position. |
//! | R9 | A new region is filled only after all others count it. The caller sees to that. |
//! | R10 | A removal stands right behind the write that it has seen, and at the cut if that has no record. |
//! | R11 | A *clear* removes all items of a collection that have no record, and all that were written up to its cut. |
//! | R12 | Of two types at one key the one that was written later stays. The region that notices removes the other. |
//! | R13 | The expiry time is an item of its key. A new key removes the one that it has seen. It outlives the key until the cut has passed the key's end. |
//! | R14 | A region that has prolonged a key, or has made it anew, refuses its expiry elsewhere, and writes its items again. |
//! | R15 | A place in a list is given once, also after its entry was popped. |
//! | R16 | A slot's ledger and values change in one unit. The caller sees to that. |
//! | R17 | A lost region stops holding the cut back when all others have passed on what they have of it. |
//! | R18 | Two sketches that have not seen each other are united. The region that notices writes the union. |
//! | R19 | Of items that cannot stand together, such as `a = 1` and `a.b = 2`, the later stays. The region that notices removes the other. |
//! | R20 | An item that needs others beside it is removed where there are none. A region that has some writes it again. |
//! | R21 | Of an item with its own expiry time, the later value and the later time stay. The region that notices writes both. |
//! | R22 | Overwritten bits of a string stand on top of each write or removal of it that has not seen them. Of the same bits the later stay. |
//! | R23 | A value may drop items because of others, as a time series does by its retention. The region that notices removes them. |
//! | R24 | Where a lost region has sent only a part of a collection's removal, each region sends the items that it still has again. |
//! | R25 | The sum of a counter that all regions have is written, right above its increments. A removal stands behind all that it has seen of them. |
//! | R26 | A region refuses the expiry of a key or an item that is far from due by its own clock, as with R14. |
//! | R27 | Stamps from the future that no other region has taken are replaced, in their order. |
//! | R28 | A slot that has lost data hands in what only it has, and is filled again. The region that fills it adopts these changes as its own. |
//! | R29 | One process at a time speaks for a region's slot. The caller sees to that. |
//! | R30 | A slot may stop waiting for a region that is away. That region is filled again, as with R28, before it sends or gets a batch. |
//! | R31 | An eviction in one region is put off for the others until the key changes. It is then a removal that they refuse, as with R14. |
//! | R32 | A removal of a sketch takes what it has seen. The region that has added more writes a value of its additions alone. |
//! | R33 | A removal by a command holds against a revival that has not seen it. The region that notices removes the item again. |
//! | R34 | Each start of a primary is a new *writer* with totals of its own. A slot knows how far it has the changes of each writer. |
//! | R35 | A writer moves no position before each other region has sent it a resync. It then sends again what an earlier writer's position may hide. |
//! | R36 | A writer that lacks what another region has settled merges its own changes onto that region's values. If each lacks something, or it is not known what the other has had, the link stops until an operator has chosen. |
//!
//! R34 to R36 take the place of R28 and R30 in a slot that has begun a writer. So far only the model does that, and no node.
//!
//! Invariant: nothing here does I/O, reads a clock or draws a random number.

#![forbid(unsafe_code)]

mod additions;
mod address;
mod entry;
mod evicted;
mod hand_in;
mod hidden;
mod index;
mod item;
mod lapse;
mod last_set;
mod ledger;
mod lineage;
mod list;
mod lost;
#[cfg(test)]
mod model;
mod places;
mod progress;
mod ranges;
mod rebase;
mod receive;
mod records;
mod region;
mod registry;
mod restamp;
mod resync;
mod revival;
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
