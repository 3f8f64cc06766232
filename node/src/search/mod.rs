//! Search in a cluster: questions to all primaries, and which indexes there are. The commands are in `commands/search/`.

pub mod ask;
pub(crate) mod rounds;

// An old path, for programs that use this crate as a library. Nothing in the workspace uses it.
pub use crate::cluster::decided::indexes as definitions;
