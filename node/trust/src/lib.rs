//! Whom nodes and `shoal-cli` trust under TLS, for both alike.
//!
//! Names in certificates are not compared, as in Redis: one of the cluster's authority is enough.

pub mod identity;
mod lenient;
mod verify;
pub mod x509;

pub use verify::Trust;
