//! Finds the vectors that are nearest to another: a graph in which each vector is linked with near ones, and a search follows the links.
//! Follows HNSW (Malkov and Yashunin 2016): each level above the lowest has a sixteenth of the vectors, for the way to the right region.
//!
//! Invariant: each link has its way back. So a vector that goes is known by all that lead to it, and its neighbours are linked in its
//! place: there are no marks of the dead, and nothing is ever built anew.
//!
//! Invariant: what a change does follows from the graph's file form and the change alone: from no address, clock, random number or CPU.
//! So a replica that began with a copy has the same links.
//!
//! The graph knows vectors by their places, from 0 on without gaps. Names and attributes are its owner's.

mod copies;
pub mod distance;
pub mod graph;
mod link;
mod places;
mod remove;
mod restore;
pub mod rows;
pub mod search;
mod seen;
mod source;
mod sums;
#[cfg(test)]
pub(crate) mod tests;

pub use distance::{Code, Metric, Quant};
pub use graph::Graph;
pub use link::Neighbours;
pub use search::{Found, Search};
pub use source::source;
