//! Types and marks of newer versions of Redis and Valkey that are not read. A file is refused for what it holds, not for its
//! version: most files of newer versions hold nothing of these.
//!
//! The numbers are those of Valkey's `src/rdb.h` and of RedisShake's `internal/rdb/types`.

/// Such a file begins with `VCS`.
pub(super) const COMPRESSED_FILE: &str =
    "a file that Valkey has compressed as a whole. Set 'rdbcompression yes' there, and save again";

/// What a value of such a type is.
pub(super) fn value(number: u8, is_valkey: bool) -> String {
    let what = match (is_valkey, number) {
        (false, 33) => "a roaring bitmap",
        (false, 34 | 35) | (true, 24) => "a set of which members expire",
        (false, 36) => "a rate limiter (GCRA)",
        (true, 23) => "a path hash",
        _ => "a value that is not known",
    };
    format!("{what} (type {number}), which is not supported")
}

/// Why a key stands in the way of a file, and what to do about it.
pub(super) fn at_key(key: &[u8], what: &str, can_skip: bool) -> String {
    let key = String::from_utf8_lossy(key);
    let or = if can_skip { ". Or leave such keys out: 'rdb-skip-unknown yes'" } else { "" };
    format!(
        "the key '{}' holds {what}. Copy its content with commands, delete it there, and save again{or}",
        key.escape_debug()
    )
}

/// As [`at_key`], of a mark that is not read.
pub(super) fn mark(number: u8, is_valkey: bool) -> String {
    let what = match (is_valkey, number) {
        (false, 241) => "a key that is never evicted, since BLESS has marked it",
        (false, 243) => "metadata of a module at a key",
        (true, 242) => "writes that came during the save",
        (true, 243) => "a slot that is being imported",
        _ => "something that is not known",
    };
    format!("{what} (mark {number}). Save again without it")
}
