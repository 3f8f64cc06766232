//! The users of a node, the ACL file, and ACL LOG. What a user may do is in the engine's `acl`.

pub(crate) mod certificate;
pub mod change;
pub(crate) mod log;
pub mod state;

// Old paths, for programs that use this crate as a library. Nothing in the workspace uses them.
pub use change::*;
pub use state::*;
