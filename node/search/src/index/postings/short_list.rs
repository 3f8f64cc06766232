//! A list of one block, read document by document.

use super::posting::{FieldSet, Written, read_varint};

/// Yields the documents in ascending order, each with its posting; a tag has none.
pub struct ShortList<'a> {
    pub(super) bytes: &'a [u8],
    /// The text fields that count; `None` for a tag.
    pub(super) fields: Option<FieldSet>,
    pub(super) at: usize,
    /// The one before `at`.
    pub(super) document: u32,
}

impl<'a> Iterator for ShortList<'a> {
    type Item = (u32, Option<Written<'a>>);

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        while self.at < self.bytes.len() {
            let (gap, head) = read_varint(self.bytes, self.at);
            (self.document, self.at) = (self.document + gap as u32, head);
            let Some(fields) = self.fields else { return Some((self.document, None)) };
            let posting = Written::read(self.bytes[head], self.bytes, head + 1);
            self.at = posting.end;
            if posting.fields & fields != 0 {
                return Some((self.document, Some(posting)));
            }
        }
        None
    }
}
