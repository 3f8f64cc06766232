//! Published messages on their way to other nodes. They have links of their own to the bus port, and never pass the control loop. So no
//! publisher delays a vote or a lease.
//!
//! Rules, explained in `docs/protocol.md`: M1 a node gets the messages of another once and in order; M2 publishers wait for nodes that
//! answer; M3 subscribers that may have missed a message are disconnected; M4 so they are when a node ends while it publishes.

mod frames;
mod link;
pub(super) mod receive;
pub(super) mod send;
pub(crate) mod state;
