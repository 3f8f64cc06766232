//! What regions do while one of their nodes runs release 0.3.0, whose slots have no writers. `upgrade.rs` ends that for good.

pub(super) mod lapse;
pub(super) mod mend;
pub(crate) mod upgrade;
