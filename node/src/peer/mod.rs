//! Calls of this node to another server, as a client makes them: to its primary, to other nodes, to a mirror's second system.
//!
//! [`Target`] says where the server is and how to log in. [`open`] gives a [`Connection`], which reads replies. `pool.rs` keeps
//! connections for the next call, and `scatter.rs` asks several nodes at once. `older.rs` guesses what a peer without a feature level lacks.
//!
//! Invariant: every wait for another server has a deadline. The caller says how long a reply may be.

pub mod compression;
pub mod connection;
pub(crate) mod node_login;
pub(crate) mod older;
mod open;
pub mod pool;
pub(crate) mod primaries;
pub mod scatter;
pub mod target;
pub(crate) mod versions;

pub use connection::{Connection, LinkEnd};
pub use open::{connect, open};
pub use target::Target;
