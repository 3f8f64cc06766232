//! Numbers that Redis or Valkey take, and that lie outside of Shoal's range. The nearest number within it holds instead.

use super::{Directive, Kind};

/// The number that holds for these words, if only Redis takes them as they are.
pub(super) fn nearest(directive: &Directive, words: &[String]) -> Option<String> {
    let number = in_redis(directive.name)?.canonical(words, "").ok()?;
    match directive.kind {
        Kind::Int(min, max) => Some(number.parse::<i64>().ok()?.clamp(min, max).to_string()),
        Kind::Memory(min, max) => Some(number.parse::<u64>().ok()?.clamp(min, max).to_string()),
        _ => None,
    }
}

fn in_redis(name: &str) -> Option<Kind> {
    const I32: i64 = i32::MAX as i64;
    Some(match name {
        "acllog-max-len"
        | "busy-reply-threshold"
        | "cluster-node-timeout"
        | "commandlog-large-reply-max-len"
        | "commandlog-large-request-max-len"
        | "hash-max-listpack-entries"
        | "latency-monitor-threshold"
        | "repl-backlog-ttl"
        | "set-max-intset-entries"
        | "slowlog-max-len"
        | "stream-node-max-entries"
        | "zset-max-listpack-entries" => Kind::Int(0, i64::MAX),
        "hash-max-listpack-value"
        | "hll-sparse-max-bytes"
        | "stream-node-max-bytes"
        | "zset-max-listpack-value" => Kind::Memory(0, i64::MAX as u64),
        "active-defrag-max-scan-fields" => Kind::Int(1, i64::MAX),
        "cluster-databases" | "databases" => Kind::Int(1, I32),
        "hz" => Kind::Int(0, I32),
        "list-max-listpack-size" => Kind::Int(-I32 - 1, I32),
        "proto-max-bulk-len" => Kind::Memory(1 << 20, i64::MAX as u64),
        _ => return None,
    })
}
