//! What the `graph-*` directives say.

/// The `graph-*` directives.
#[derive(Clone, Debug)]
pub struct GraphSettings {
    /// 0: none, as for the next.
    pub timeout_ms: u64,
    pub timeout_max_ms: u64,
    pub query_bytes_max: usize,
    pub rows_max: Option<u64>,
    pub queued_max: usize,
}

impl Default for GraphSettings {
    fn default() -> GraphSettings {
        GraphSettings {
            timeout_ms: 60_000,
            timeout_max_ms: 0,
            query_bytes_max: 1 << 30,
            rows_max: None,
            queued_max: 1024,
        }
    }
}
