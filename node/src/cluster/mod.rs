//! The control loop: feeds the cluster's state machines with packets, timers and requests, and carries out their effects
//! in order.
//!
//! Invariant: an effect is carried out after everything before it in its list, the fsync of a `Persist` included.

mod bus;
mod control_loop;
pub mod decided;
pub mod history;
mod in_sync;
mod kept_copy;
mod lookup;
pub(crate) mod messages;
pub mod migration;
pub mod passwords;
mod readiness;
mod record_files;
mod record_writer;
mod recovery;
pub(crate) mod refused;
mod releases;
mod roles;
pub mod slot_delete;
mod slot_requests;
pub mod state;
mod state_files;
pub(crate) mod transactions;
mod vitals;

/// What a node that was removed from its cluster tells its operator.
pub fn removed_text(topology: &gossip::Topology) -> String {
    let ver = topology.removed_at().unwrap_or_default();
    format!(
        "This node was removed from its cluster by CLUSTER FORGET, at version {ver}. It still has its data, and belongs to no \
         cluster. To add it as a new node, send it CLUSTER RESET, which deletes the data, and then CLUSTER MEET or \
         shoal-cli cluster add-node"
    )
}

// An old path, for programs that use this crate as a library. Nothing in the workspace uses it.
pub use decided::directives as settings;

pub use control_loop::run;
pub(crate) use control_loop::run_while_loading;
pub(crate) use recovery::{has_cluster_file, last_primary, take_up_directives};
pub use state::{Answer, ControlHandle, ControlInbox, ControlRequest, ControlStatus, LinkInfo};
