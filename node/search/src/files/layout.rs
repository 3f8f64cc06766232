//! The numbers in the files of RediSearch, with the words of FT.CREATE that they stand for.

/// Versions of the layout: the oldest that is read (RediSearch 2.0), those that changed it, and the newest (8.12).
pub mod version {
    pub const OLDEST: u64 = 17;
    pub const PATHS: u64 = 18;
    pub const BLOB_SIZE: u64 = 20;
    pub const MULTI: u64 = 21;
    /// That of 2.8 and 2.10, which all later ones read.
    pub const WRITTEN: u64 = 23;
    pub const INDEX_ALL: u64 = 24;
    pub const NO_CAPACITY: u64 = 25;
    pub const RERANK: u64 = 27;
    pub const COMPRESSION: u64 = 28;
    pub const NEWEST: u64 = 28;
}

pub const BEFORE_KEYS: u64 = 1;
pub const AFTER_KEYS: u64 = 2;

/// Flags of an index.
pub mod index {
    pub const OFFSETS: u64 = 0x1;
    pub const FIELD_SETS: u64 = 0x2;
    pub const STOP_WORDS: u64 = 0x8;
    pub const FREQUENCIES: u64 = 0x10;
    pub const HIGHLIGHTING: u64 = 0x40;
    pub const WIDE: u64 = 0x80;
    pub const SYNONYMS: u64 = 0x100;
    pub const TEMPORARY: u64 = 0x200;
    /// That one of its fields is so.
    pub const PHONETIC: u64 = 0x400;
    pub const RENAMED: u64 = 0x4000;
    pub const VECTORS: u64 = 0x8000;
    pub const SUFFIXES: u64 = 0x10000;
    pub const SHAPES: u64 = 0x40000;
}

/// Flags of a field.
pub mod field {
    pub const SORTABLE: u64 = 0x1;
    pub const NO_STEM: u64 = 0x2;
    pub const NO_INDEX: u64 = 0x4;
    pub const PHONETIC: u64 = 0x8;
    pub const UNNORMALISED: u64 = 0x20;
    pub const SUFFIXES: u64 = 0x40;
    pub const EMPTY: u64 = 0x100;
    pub const MISSING: u64 = 0x200;
}

pub const TAG_CASE_SENSITIVE: u64 = 1;
/// Spaces and accents are removed. No command changes that.
pub const TAG_USUAL: u64 = 6;

/// A graph is either of the last two, within `TIERED` from 2.8 on.
pub mod algorithm {
    pub const FLAT: u64 = 0;
    pub const TIERED: u64 = 2;
    pub const HNSW: u64 = 1;
    pub const VAMANA: u64 = 3;
}

/// Each kind of field has a bit, in this order. The others are numbered from 0.
pub const KINDS: &str = "TEXT NUMERIC GEO TAG VECTOR GEOSHAPE";
pub const ELEMENTS: &str = "FLOAT32 FLOAT64 BFLOAT16 FLOAT16 INT8 UINT8";
pub const METRICS: &str = "L2 IP COSINE";
pub const COORDINATES: &str = "FLAT SPHERICAL";
pub const LANGUAGES: &str = "english arabic basque catalan chinese danish dutch finnish french german greek hindi hungarian \
    italian indonesian irish lithuanian nepali norwegian portuguese romanian russian spanish swedish tamil turkish armenian \
    serbian yiddish tagalog malay";

pub fn word_of(words: &'static str, number: u64) -> Option<&'static str> {
    words.split(' ').nth(usize::try_from(number).ok()?)
}
pub fn number_of(words: &str, word: &str) -> u64 {
    words.split(' ').position(|known| known == word).expect("all that a schema has are there") as u64
}
