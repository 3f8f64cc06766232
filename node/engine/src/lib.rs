//! The command engine: arguments in, a reply and effects out. Synchronous; it owns no thread, socket, clock or file.
//!
//! The way of a command: [`execute::execute`] looks it up, admits it ([`admission`]), locks the slots of its keys in
//! ascending order, runs its function with a [`crate::execute::command_context::Cx`], hands what must be replayed to the [`Feed`] while the locks
//! are still held, serves clients that waited for its keys, and unlocks.
//!
//! Invariant: a command that answers with an error has changed nothing that is not in the feed.
//! Invariant: there are no globals; two engines live in one process.
//! Invariant: no unsafe code but [`script`]'s small part that speaks to Lua, and one call that locks reserved slots.

#![deny(unsafe_code)]

pub mod acl;
pub mod commands;
pub mod error;
pub mod execute;
#[doc(hidden)]
pub mod feeds;
pub mod histogram;
pub mod keys;
pub mod regions;
mod reusable;
pub mod script;
pub mod settings;
#[doc(hidden)]
pub mod slot_state;
pub mod spec;
pub mod stats;
pub mod testing;
pub mod text;

pub use error::Error;
pub use execute::exec_context::{ChangedKey, ExecContext, Host, HostOutcome, Local, Ran, Status, YieldPoint};
pub use execute::fast_path::FastPath;
pub use execute::mirror::{Answered, Mirror, NoMirror};
pub use execute::propagate::{Cause, Feed, STAGED, Staging, Unit};
pub use execute::session::Session;
pub use execute::{Outcome, execute, refuse_busy};
pub use reusable::Reusable;
pub use settings::Settings;
pub use spec::Command;
pub use spec::table::{KeysAhead, Spec, Table};

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use storage::Keyspace;
use storage::rdb::Format;

// Old paths, for programs that use this crate as a library. Nothing in the workspace uses them.
pub use commands::geo::cells as geo;
pub use commands::sketch::hll;
pub use execute::exec_context::{ExecContext as Turn, YieldPoint as Passage};
pub use execute::fast_path::FastPath as Lane;
pub use execute::{admission, command_context as cx, locks, propagate, session, transaction as multi};
pub use keys::{evict, expire, replace};
pub use reusable::Reusable as Kept;
pub use spec::table;
pub use text::{glob, long_double, number};
pub mod blocking {
    pub use crate::keys::{blocking::*, waiters::SlotWaiters as SlotSide};
}
pub mod lane {
    pub use crate::execute::fast_path::{FastPath as Lane, *};
}
pub mod purge {
    pub use crate::keys::slot_delete::{delete_keys as purge, *};
}
pub mod turn {
    pub use crate::execute::exec_context::{ExecContext as Turn, YieldPoint as Passage, *};
}

/// What all workers share.
pub struct Engine {
    pub keyspace: Arc<Keyspace>,
    pub table: Table,
    pub feed: Arc<dyn Feed>,
    pub mirror: Arc<dyn Mirror>,
    pub scripts: Arc<script::Scripts>,
    /// Indexes of FT.CREATE.
    pub search: Arc<search::Catalogue>,
    /// RDB version of the payloads that DUMP and FUNCTION DUMP make.
    pub rdb_version: AtomicU16,
}

impl Engine {
    pub(crate) fn payload_format(&self) -> Format {
        let version = self.rdb_version.load(Ordering::Relaxed);
        Format { version, ..Format::default() }
    }
}

/// The arguments of a command, the name first.
pub type Args<'a> = &'a [&'a [u8]];

/// A small generator for sampling and for random replies; never for anything that is replayed.
/// Follows xorshift64*.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    pub fn new(seed: u64) -> Rng {
        Rng(seed | 1)
    }
    pub fn next_u64(&mut self) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        self.0.wrapping_mul(0x2545_F491_4F6C_DD1D)
    }
    /// Below `bound`, which is not zero.
    pub fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0);
        ((self.next_u64() as u128 * bound as u128) >> 64) as u64
    }
}
