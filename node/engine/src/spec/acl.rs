//! Categories of ACL, as ACL CAT lists them.

pub const KEYSPACE: u64 = 1 << 0;
pub const READ: u64 = 1 << 1;
pub const WRITE: u64 = 1 << 2;
pub const SET: u64 = 1 << 3;
pub const SORTEDSET: u64 = 1 << 4;
pub const LIST: u64 = 1 << 5;
pub const HASH: u64 = 1 << 6;
pub const STRING: u64 = 1 << 7;
pub const BITMAP: u64 = 1 << 8;
pub const HYPERLOGLOG: u64 = 1 << 9;
pub const GEO: u64 = 1 << 10;
pub const STREAM: u64 = 1 << 11;
pub const PUBSUB: u64 = 1 << 12;
pub const ADMIN: u64 = 1 << 13;
pub const FAST: u64 = 1 << 14;
pub const SLOW: u64 = 1 << 15;
pub const BLOCKING: u64 = 1 << 16;
pub const DANGEROUS: u64 = 1 << 17;
pub const CONNECTION: u64 = 1 << 18;
pub const TRANSACTION: u64 = 1 << 19;
pub const SCRIPTING: u64 = 1 << 20;
pub const ARRAY: u64 = 1 << 21;
pub const BLOOM: u64 = 1 << 22;
pub const CUCKOO: u64 = 1 << 23;
pub const CMS: u64 = 1 << 24;
pub const TOPK: u64 = 1 << 25;
pub const TDIGEST: u64 = 1 << 26;
pub const JSON: u64 = 1 << 27;
pub const TIMESERIES: u64 = 1 << 28;
pub const SEARCH: u64 = 1 << 29;
pub const GRAPH: u64 = 1 << 30;

pub const NAMES: &[(u64, &str)] = &[
    (KEYSPACE, "keyspace"),
    (READ, "read"),
    (WRITE, "write"),
    (SET, "set"),
    (SORTEDSET, "sortedset"),
    (LIST, "list"),
    (HASH, "hash"),
    (STRING, "string"),
    (BITMAP, "bitmap"),
    (HYPERLOGLOG, "hyperloglog"),
    (GEO, "geo"),
    (STREAM, "stream"),
    (PUBSUB, "pubsub"),
    (ADMIN, "admin"),
    (FAST, "fast"),
    (SLOW, "slow"),
    (BLOCKING, "blocking"),
    (DANGEROUS, "dangerous"),
    (CONNECTION, "connection"),
    (TRANSACTION, "transaction"),
    (SCRIPTING, "scripting"),
    (ARRAY, "array"),
    (BLOOM, "bloom"),
    (CUCKOO, "cuckoo"),
    (CMS, "cms"),
    (TOPK, "topk"),
    (TDIGEST, "tdigest"),
    (JSON, "json"),
    (SEARCH, "search"),
    (TIMESERIES, "timeseries"),
    (GRAPH, "graph"),
];

/// A category by its name in any case.
pub fn named(name: &[u8]) -> Option<u64> {
    NAMES.iter().find(|(_, n)| n.as_bytes().eq_ignore_ascii_case(name)).map(|(c, _)| *c)
}
pub fn name(category: u64) -> &'static str {
    NAMES.iter().find(|(c, _)| *c == category).expect("a category that was found by its name").1
}
