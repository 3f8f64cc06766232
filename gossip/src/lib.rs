//! Who is in the cluster, who is alive, and what a majority has decided: pure state machines.
//!
//! Failure detection follows SWIM; agreement, leases and failover follow the numbered rules (A1..A17, W1..W16,
//! D6..D22, V1..V11, P1..P7, H1..H8, G1..G8) that stand in comments where they are obeyed and in the names of tests.
//! Invariant: no I/O, no clock, no thread, no unseeded randomness.
//! Invariant: in a list of effects, what must be durable stands before what rests on it.

#![forbid(unsafe_code)]

pub mod admin;
pub mod care;
pub mod config;
mod core;
mod effect;
pub mod explain;
mod hosts;
pub mod marks;
pub mod membership;
mod promises;
mod quorum;
pub mod record;
pub mod rng;
mod seeds;
mod start;
#[cfg(test)]
mod story;
pub mod topology;
pub mod view;
pub mod wire;

pub use crate::core::{Core, Start, first_generation};
pub use admin::{Command, FailoverMode, Outcome, Refusal, Request};
#[doc(hidden)]
pub use config::DataPolicy;
pub use config::{Config, DataClass, Mutation, Times};
pub use effect::{Effect, Event, Peer};
pub use record::Record;
pub use seeds::Lookup;
pub use topology::Topology;
pub use wire::envelope::{BusAddress, Shape};
pub use wire::v3::{Position, Wait};
pub use wire::{Message, Packet};
