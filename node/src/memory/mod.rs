//! Memory of the process: what counts for `maxmemory`, lazy free, defragmentation and huge pages.

pub mod defrag;
pub mod huge_pages;
pub mod lazy_free;
pub(crate) mod process;
pub(crate) mod queries;
pub(crate) mod room;
pub(crate) mod uploads;
pub mod usage;

// Old paths, for programs that use this crate as a library. Nothing in the workspace uses them.
pub use usage::Overhead as Beside;
pub use usage::*;
