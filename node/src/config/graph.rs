//! The `graph-*` directives, and their names in FalkorDB.

use super::{Config, Directive};
use engine::commands::graph::GraphSettings;

/// What stands behind a name of GRAPH.CONFIG.
#[derive(Clone, Copy)]
pub enum Field {
    Directive(&'static str),
    /// It may be set, and keeps this value.
    Idle(&'static str),
}

/// In the order of `GRAPH.CONFIG GET *`.
pub const FIELDS: &[(&str, Field)] = &[
    ("TIMEOUT", Field::Directive("graph-timeout")),
    ("TIMEOUT_DEFAULT", Field::Directive("graph-timeout")),
    ("TIMEOUT_MAX", Field::Directive("graph-timeout-max")),
    ("CACHE_SIZE", Field::Idle("256")),
    ("ASYNC_DELETE", Field::Idle("1")),
    ("OMP_THREAD_COUNT", Field::Idle("1")),
    ("THREAD_COUNT", Field::Directive("graph-threads")),
    ("RESULTSET_SIZE", Field::Directive("graph-rows-max")),
    ("VKEY_MAX_ENTITY_COUNT", Field::Idle("100000")),
    ("MAX_QUEUED_QUERIES", Field::Directive("graph-queue-max")),
    ("QUERY_MEM_CAPACITY", Field::Directive("graph-query-memory")),
    ("DELTA_MAX_PENDING_CHANGES", Field::Idle("10000")),
    ("NODE_CREATION_BUFFER", Field::Idle("16384")),
    ("CMD_INFO", Field::Idle("1")),
    ("MAX_INFO_QUERIES", Field::Idle("1000")),
    ("EFFECTS_THRESHOLD", Field::Idle("0")),
    ("DELAY_INDEXING", Field::Idle("0")),
    ("IMPORT_FOLDER", Field::Directive("graph-import-folder")),
    ("TEMP_FOLDER", Field::Idle("")),
    ("JS_HEAP_SIZE", Field::Idle("0")),
    ("JS_STACK_SIZE", Field::Idle("0")),
];

/// By a name in any case.
pub fn field(name: &str) -> Option<(&'static str, Field)> {
    FIELDS.iter().copied().find(|(own, _)| own.eq_ignore_ascii_case(name))
}

pub(super) fn directive_of(name: &str) -> Option<&'static Directive> {
    if let Field::Directive(name) = field(name)?.1 { Config::directive(name) } else { None }
}

fn number(config: &Config, name: &str) -> u64 {
    config.get(name).parse().expect("checked when it was set")
}

/// By default more than there are cores, so that long queries do not hold up a middling one.
pub fn threads(config: &Config, workers: usize) -> usize {
    Some(number(config, "graph-threads") as usize).filter(|count| *count > 0).unwrap_or(4 * workers)
}

/// `None`: LOAD CSV is off.
pub(crate) fn import_folder(config: &Config) -> Option<&str> {
    Some(config.get("graph-import-folder")).filter(|folder| !folder.is_empty())
}

pub fn settings(config: &Config) -> GraphSettings {
    let bytes = number(config, "graph-query-memory") as usize;
    GraphSettings {
        timeout_ms: number(config, "graph-timeout"),
        timeout_max_ms: number(config, "graph-timeout-max"),
        query_bytes_max: if bytes == 0 { usize::MAX } else { bytes },
        rows_max: config.get("graph-rows-max").parse().ok(),
        queued_max: number(config, "graph-queue-max") as usize,
    }
}
