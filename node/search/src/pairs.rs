//! The fields of a hash on their way into a reply, all in one allocation.

use crate::value::Value;

/// Names and values in turn, each behind its length.
#[derive(Clone, Default, Debug)]
pub struct Pairs {
    bytes: Vec<u8>,
    len: usize,
}

impl Pairs {
    pub fn with_capacity(bytes: usize) -> Pairs {
        Pairs { bytes: Vec::with_capacity(bytes), len: 0 }
    }
    #[inline]
    pub fn push(&mut self, name: &[u8], value: &[u8]) {
        for text in [name, value] {
            self.bytes.extend_from_slice(&text.len().to_le_bytes());
            self.bytes.extend_from_slice(text);
        }
        self.len += 1;
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }
    /// Names and values in turn.
    #[inline]
    pub(crate) fn texts(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &self.bytes[..];
        (0..2 * self.len).map(move |_| {
            let (len, behind) = rest.split_first_chunk().expect("it was pushed");
            let text;
            (text, rest) = behind.split_at(usize::from_le_bytes(*len));
            text
        })
    }
    pub(crate) fn to_fields(&self) -> impl Iterator<Item = (Vec<u8>, Value)> {
        let mut texts = self.texts();
        std::iter::from_fn(move || Some((texts.next()?.to_vec(), Value::text(texts.next()?))))
    }
}
