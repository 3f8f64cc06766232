//! The city: whole nodes, with their real connections, commands, replication and files, under turmoil's network and clock
//! and a simulated disk. Faults and workload are drawn from a seed; clients remember what they were promised.
//!
//! Invariant: a run is decided by its seed: same seed, same trace.

mod admin;
mod archive;
mod backup;
mod bank;
mod chains;
pub(crate) mod client;
mod director;
pub(crate) mod env;
pub(crate) mod everything;
mod feed;
pub(crate) mod flash;
mod inquiry;
mod oracle;
mod plan;
pub mod regions;
mod routed;
mod run;
mod searches;
mod stranger;
mod workload;

#[doc(hidden)]
pub use backup::{BackupCoverage, run_drills, run_with_backup};
pub use everything::{Beside, Everything, Operation};
pub use feed::Feed;
pub use flash::{Flash, FlashFault};
pub use inquiry::Explanation;
pub use oracle::Oracle;
pub use plan::{Durability, Fault, Plan};
pub use run::{Coverage, Report, run, run_explained};
