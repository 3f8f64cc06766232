//! Keys and values in memory and on disk: the keyspace, its tables, snapshots, RDB, AOF and the disk itself.
//!
//! Invariant: nothing here knows a command. Nothing reads a clock, starts a thread or draws a random number.

pub mod aof;
pub mod cold;
mod cpu;
pub mod digest;
pub mod disk;
mod keyspace;
#[doc(hidden)]
pub mod meter;
mod os;
pub mod rdb;
mod scale;
pub mod slab;
mod sync;
pub mod value;
pub mod vector;

pub use cpu::with_wide_registers;
pub use disk::{Disk, DiskFile, MemDisk, RealDisk};
pub use keyspace::Keyspace;
pub use keyspace::chill::{ChillBatch, Chilled, Walk};
pub use keyspace::db::{Db, DbMut, Due, EntryMut, LookAhead, Table};
pub use keyspace::entry::{Content, Entry, Expiry};
pub use keyspace::gate::{Gate, GateClosed, GateInside, GateReader};
#[doc(hidden)]
pub use keyspace::holds::Open as OpenTransaction;
pub use keyspace::holds::{Hold, Holds};
pub use keyspace::keyhash::KeyHasher;
pub use keyspace::label_index::{LabelHash, Linking};
#[doc(hidden)]
pub use keyspace::lock_queue;
pub use keyspace::repair::Loss;
pub use keyspace::reservation::{KeySet, Reservation};
pub use keyspace::segment::is_same_key;
pub use keyspace::slot::{Ownership, SlotGuard, SlotState};
pub use keyspace::snapshot::{Block, ColdPart, Snapshot, SnapshotBusy, SnapshotOptions, SnapshotPart};
pub use keyspace::tier::{ColdValue, Fetched, Tier, Unreadable, Wanted};
pub use keyspace::token::{Token, TokenHeld};
#[doc(hidden)]
pub use keyspace::weights::{Among, Draw};
pub use rdb::crc64::crc64;
pub use scale::Scale;
pub use slab::class_size;
pub use value::array::Array;
pub use value::cpu_prefetch::{ElementAhead, KeyAhead, prefetch, prefetch_from};
pub use value::free_in_steps::{free_in_pieces, freed};
pub use value::hash::{FIELD_EXPIRY_MAX, Hash, Live};
pub use value::list::List;
pub use value::model::Model;
pub use value::part::Part;
pub use value::property_graph::PropertyGraph;
pub use value::series::Series;
pub use value::set::{Set, parse_int};
pub use value::sketch::{Bloom, BloomParams, CountMin, Cuckoo, CuckooParams, TDigest, TopK, TopKParams};
pub use value::stream::{Stream, StreamId};
pub use value::suggestions::Suggestions;
pub use value::thresholds::Thresholds;
pub use value::vector_set::VectorSet;
pub use value::zset::ZSet;
pub use value::{Collection, Kind, Value, ValueMut, ValueRef, str_encoding};

// Old paths, for programs that use this crate as a library. Nothing in the workspace uses them.
pub use value::{hash, intset, list, set, stream, thresholds, zset};
