//! The key of a series and its labels, in one allocation that the index of labels shares.

use crate::slab::class_size;
use std::sync::Arc;

/// A label's name and its value.
pub type Label<'a> = (&'a [u8], &'a [u8]);

/// Texts, each behind its length: the key, then names and values in turn. A name may be there twice, as in Redis.
#[derive(Clone, PartialEq, Eq)]
pub struct Labels(Arc<[u8]>);

/// In the place of a length: it follows in eight bytes.
const LONG: u8 = u8::MAX;

impl Labels {
    pub fn new<'a>(key: &'a [u8], labels: impl IntoIterator<Item = Label<'a>>) -> Labels {
        let mut bytes = Vec::with_capacity(128);
        for text in std::iter::once(key).chain(labels.into_iter().flat_map(|(name, value)| [name, value])) {
            bytes.push(text.len().min(LONG.into()) as u8);
            if text.len() >= LONG.into() {
                bytes.extend_from_slice(&(text.len() as u64).to_le_bytes());
            }
            bytes.extend_from_slice(text);
        }
        Labels(bytes.into())
    }

    #[inline]
    pub fn key(&self) -> &[u8] {
        next_text(&mut &*self.0).expect("it begins with the key")
    }
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = Label<'_>> + Clone {
        let mut rest = &*self.0;
        next_text(&mut rest);
        std::iter::from_fn(move || next_text(&mut rest).zip(next_text(&mut rest)))
    }
    /// Asks the CPU for its texts, and for the counts before them.
    #[inline]
    pub fn prefetch(&self) {
        crate::value::cpu_prefetch::prefetch_from(self.0.as_ptr().wrapping_sub(16), 16 + self.0.len());
    }
    /// The first value of a label.
    pub fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.iter().find(|label| label.0 == name).map(|label| label.1)
    }
    #[inline]
    pub fn bytes(&self) -> usize {
        class_size(2 * size_of::<usize>() + self.0.len())
    }
}

#[inline]
fn next_text<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = match *rest.split_off_first()? {
        LONG => u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?) as usize,
        len => len.into(),
    };
    rest.split_off(..len)
}
