//! Limits of what a script may use.

/// Bytes that one interpreter may hold. Choice: far above what scripts need, and so that a runaway script ends before
/// it takes the node's memory. Redis has no bound.
pub const MEMORY_MAX: usize = 256 << 20;

/// Longest string that a library makes. What is longer would not fit into the interpreter.
pub(super) const BYTES_MAX: usize = MEMORY_MAX;

/// Results of one call. Below what Lua's stack takes.
pub(super) const RESULTS_MAX: usize = 7000;
