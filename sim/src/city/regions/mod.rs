//! Two or three regions of whole nodes, far from each other. Clients write in all of them while the lines between them are cut, nodes
//! crash, slots move, a region joins, and one is lost. Then one starts from old files, with a wrong clock, or as a copy.
//!
//! At the end all regions must hold the same, sums must be exact, and what an in-sync class has acknowledged in one must be in all.

mod admin;
mod files;
mod plan;
mod run;
mod tally;
mod witness;

pub use plan::{Fault, Plan, Region};
pub use run::{Report, run};
