//! Persistence: snapshots, the append-only file, and ending in order. One task of the control thread; the disk's work
//! runs where it holds up no client.

mod aof_files;
mod aof_rewrite;
mod aof_sync;
mod aof_tail;
mod aof_times;
mod aof_writer;
#[cfg(test)]
mod crash_tests;
mod file_claim;
mod flush;
mod foreign;
mod job;
mod key_batch;
pub mod load;
mod rdb_save;
mod relief;
pub mod replay;
mod shutdown;
pub mod slot_copy;
pub mod snapshot;
pub mod state;
mod task;
#[cfg(test)]
pub(crate) mod tests;
pub mod thin_base;
#[cfg(test)]
mod thin_base_tests;
mod thread_pool;
#[cfg(test)]
mod threads_test;
mod values_ahead;

pub use aof_files::SyncedLog;
pub use aof_tail::LogTail;
pub use file_claim::{Claim, Claims};
pub use flush::emptied;
pub(crate) use foreign::TrialLoad;
pub use load::{Beside, LoadError, LoadRule, Loaded, RdbLoader};
pub use rdb_save::FileSink;
pub(crate) use rdb_save::{TEMPORARY, TEMPORARY_FOR_REPLICA, save};
pub use replay::{Applied, Applier, ApplyError};
pub use snapshot::{SnapshotDone, SnapshotError, SnapshotRequest, SnapshotSink, SnapshotStart, snapshot};
pub use state::{
    Emptied, LoadProgress, PersistHandle, PersistInbox, PersistRequest, PersistStatus, ReloadSource,
    ShutdownState,
};
pub use task::Persist;

// Old paths, for programs that use this crate as a library. Nothing in the workspace uses them.
pub use replay as apply;
