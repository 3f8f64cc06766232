//! One node that is ended in every way, at any point of any job on its files, and started again on what it left.
//!
//! A client writes all the time and remembers what was answered. After each start everything must be there that the
//! configuration promises, and a transaction whole or not at all.
//!
//! Invariant: a run is decided by its seed: same seed, same trace.

mod feed;
mod plan;
mod promise;
mod run;

pub use plan::{End, Files, Job, Life, Plan};
pub use promise::{Loss, Promises};
pub use run::{Report, run};
