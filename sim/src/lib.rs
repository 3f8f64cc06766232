//! Simulation: whole clusters in one thread, every fault drawn from a seed.

pub mod city;
pub mod restart;
pub mod seeds;

pub use mesh::{self, linearize};

/// The server's. Seeds also run faster with it.
#[global_allocator]
static ALLOCATOR: node::env::allocator::Jemalloc = node::env::allocator::Jemalloc;
