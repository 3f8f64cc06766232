//! What two crates or two machines must agree on: slots, identities, time, the cluster view, RESP and limits.
//!
//! Invariant: nothing here does I/O, reads a clock or draws a random number.

#![forbid(unsafe_code)]

pub mod copy;
#[doc(hidden)]
pub mod decision;
pub mod file_text;
pub mod ids;
pub mod limits;
mod lock;
mod release;
pub mod resp;
#[doc(hidden)]
pub mod secrets;
pub mod shared_bytes;
pub mod slot;
#[doc(hidden)]
pub mod slot_groups;
mod split_mix;
pub mod time;
pub mod view;

pub use ids::{Boot, Epoch, Generation, NodeId, Offset, ReplId, ShardId, StoreId};
#[doc(hidden)]
pub use lock::lock;
#[doc(hidden)]
pub use release::{FeatureLevel, Release};
pub use shared_bytes::SharedBytes;
pub use slot::{Slot, SlotRange};
#[doc(hidden)]
pub use split_mix::SplitMix;
pub use time::{Mono, Now, WallMs};
pub use view::ClusterView;
