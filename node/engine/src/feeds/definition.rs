//! One feed of the directive `change-feeds`.

use crate::settings::notify;
use crate::text::glob;
use changes::FeedId;

/// A set of feeds is a bit for each.
pub const FEEDS_MAX: usize = u16::BITS as usize;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Definition {
    pub id: FeedId,
    /// Without any, all keys match.
    pub patterns: Vec<Pattern>,
    /// A set of [`notify`] classes.
    pub classes: u32,
    /// Entries have values of up to so many bytes. 0: they have no type either.
    pub value_bytes_max: usize,
    /// Of each stream. 0: it is never trimmed.
    pub maxlen: usize,
}

impl Definition {
    /// A feed with the defaults.
    pub fn new(name: &[u8]) -> Definition {
        Definition {
            id: FeedId { db: 0, name: name.to_vec(), parts: 1 },
            patterns: Vec::new(),
            classes: notify::ALL,
            value_bytes_max: 0,
            maxlen: 100_000,
        }
    }

    pub(super) fn may_begin_with(&self, byte: u8) -> bool {
        self.patterns.is_empty()
            || self.patterns.iter().any(|pattern| pattern.prefix_len == 0 || pattern.text[0] == byte)
    }

    #[inline]
    pub(super) fn matches(&self, db: u16, key: &[u8]) -> bool {
        self.id.db == db
            && (self.patterns.is_empty() || self.patterns.iter().any(|pattern| pattern.matches(key)))
    }
}

/// A glob pattern, split at its first special character. Most keys fail before that.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pattern {
    text: Vec<u8>,
    prefix_len: usize,
}

impl Pattern {
    pub fn new(text: &[u8]) -> Pattern {
        let prefix_len = text.iter().take_while(|byte| !b"*?[\\".contains(byte)).count();
        Pattern { text: text.to_vec(), prefix_len }
    }

    #[inline]
    fn matches(&self, key: &[u8]) -> bool {
        let (prefix, rest) = self.text.split_at(self.prefix_len);
        key.len() >= prefix.len()
            && prefix.iter().zip(key).all(|(a, b)| a == b)
            && (rest == b"*" || glob::matches(&self.text, key, false))
    }
}
