//! The calls of the operating system that only Linux has, and what takes their place elsewhere. Both forms have the same names.
//! `--cfg shoal_portable` chooses the portable form on Linux too, so that it can be tested there.
//!
//! Invariant: durability depends on nothing here. Files are synced by `File::sync_data` and `File::sync_all`, which use
//! `F_FULLFSYNC` on macOS.

#[cfg(all(target_os = "linux", not(shoal_portable)))]
mod linux;
#[cfg(all(target_os = "linux", not(shoal_portable)))]
pub(crate) use linux::*;

#[cfg(any(not(target_os = "linux"), shoal_portable))]
mod portable;
#[cfg(any(not(target_os = "linux"), shoal_portable))]
pub(crate) use portable::*;
