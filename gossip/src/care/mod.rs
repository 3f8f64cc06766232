//! Self-care: a node that is ill gives its roles away and rests, and comes back once it has been well for a while. Nodes
//! and zones that an operator drains give their roles away in the same manner. Rules V1 to V9 of the protocol.
//!
//! The leader decides, since it alone hears of all nodes. It uses what operators use: settings of the topology, and the
//! planned hand-over of a role, which loses nothing.
//!
//! Invariant: care does one thing at a time, and nothing without a record of what was seen and which rule it followed (V11).

mod heir;
mod judge;
mod placement;
mod replace;
mod rest;
mod roles;
mod vitals;

pub(crate) use heir::Unfit;
pub(crate) use judge::{Care, CopyState};
pub use rest::{Drained, Rest, drain_setting};
pub use vitals::{Pulse, Sample, Vitals};

/// What is done about nodes that are ill: `heal`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Heal {
    No,
    /// It is said what would be done.
    #[default]
    Advise,
    Yes,
}
