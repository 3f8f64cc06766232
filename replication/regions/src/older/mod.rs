//! The rules of release 0.3.0 for a slot that has lost data (R28) or was away for long (R30). Slots with writers use neither.
//!
//! They stay for regions that are being upgraded, and for programs that call them.

pub(crate) mod hand_in;
mod lapse;
mod rewritten;
