//! Commands on keys of any type, and on the keyspace as a whole.

pub mod cluster_scan;
pub mod dump;
pub mod expiry;
pub mod generic;
pub mod memory;
pub mod scan;
pub mod sort;
pub mod trim_slots;
