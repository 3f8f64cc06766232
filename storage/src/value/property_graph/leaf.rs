//! Sorted keys in one allocation, which never changes: their number (u16), the length of their common prefix (u8), that prefix,
//! the offsets of their suffixes (u16, one more than keys), and the suffixes.

use super::account::{joined, shift_offsets};
use arrayvec::ArrayVec;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

pub(super) const KEY_BYTES_MAX: usize = 255;
pub(super) type KeyBytes = ArrayVec<u8, KEY_BYTES_MAX>;
const HEAD: usize = 3;

#[derive(Clone, Copy)]
pub(super) struct Leaf<'a> {
    pub prefix: &'a [u8],
    offsets: &'a [[u8; 2]],
    suffixes: &'a [u8],
}

/// A key in two parts.
#[derive(Clone, Copy)]
pub(super) struct Key<'a>(pub &'a [u8], pub &'a [u8]);

impl<'a> Leaf<'a> {
    pub const EMPTY: Leaf<'static> = Leaf { prefix: &[], offsets: &[[0; 2]], suffixes: &[] };

    #[inline]
    pub fn of(bytes: &'a [u8]) -> Leaf<'a> {
        let (prefix, rest) = bytes[HEAD..].split_at(bytes[2].into());
        let (offsets, suffixes) =
            rest.split_at(2 * usize::from(u16::from_le_bytes([bytes[0], bytes[1]])) + 2);
        Leaf { prefix, offsets: offsets.as_chunks().0, suffixes }
    }
    #[inline]
    pub fn len(&self) -> usize {
        self.offsets.len() - 1
    }
    #[inline]
    fn offset(&self, at: usize) -> usize {
        u16::from_le_bytes(self.offsets[at]).into()
    }
    /// One behind the other.
    #[inline]
    pub fn suffixes(&self, places: Range<usize>) -> &'a [u8] {
        &self.suffixes[self.offset(places.start)..self.offset(places.end)]
    }
    #[inline]
    pub fn key(&self, at: usize) -> Key<'a> {
        Key(self.prefix, self.suffixes(at..at + 1))
    }
    pub fn keys(&self) -> Vec<Key<'a>> {
        (0..self.len()).map(|at| self.key(at)).collect()
    }

    /// As a slice's `binary_search`.
    pub fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let (start, suffix) = key.split_at(self.prefix.len().min(key.len()));
        match order(start, self.prefix) {
            Ordering::Less => return Err(0),
            Ordering::Greater => return Err(self.len()),
            Ordering::Equal => {}
        }
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = (low + high) / 2;
            match order(self.key(middle).1, suffix) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// A copy with one more key, which has the prefix.
    pub fn with(&self, at: usize, suffix: &[u8]) -> Arc<[u8]> {
        self.spliced(at, at, suffix)
    }
    pub fn without(&self, at: usize) -> Arc<[u8]> {
        self.spliced(at, at + 1, &[])
    }
    fn spliced(&self, from: usize, to: usize, suffix: &[u8]) -> Arc<[u8]> {
        let (kept, moved) = (&self.offsets[..=from], &self.offsets[if to == from { to } else { to + 1 }..]);
        let (before, behind) = (self.suffixes(0..from), self.suffixes(to..self.len()));
        let head = head(kept.len() + moved.len() - 1, self.prefix.len());
        let parts = [&head, self.prefix, kept.as_flattened(), moved.as_flattened(), before, suffix, behind];
        joined(parts.iter().map(|part| part.len()).sum(), &parts, |bytes| {
            let moved = &mut bytes[HEAD + self.prefix.len() + 2 * kept.len()..][..2 * moved.len()];
            shift_offsets(moved, suffix.len().wrapping_sub(self.suffixes(from..to).len()));
        })
    }

    /// Of sorted keys. Without `shares_prefix` each suffix is a whole key.
    pub fn build(keys: &[Key<'_>], shares_prefix: bool) -> Arc<[u8]> {
        let prefix = if shares_prefix { common_prefix(keys) } else { KeyBytes::new() };
        joined(bytes_of(keys, prefix.len()), &[&head(keys.len(), prefix.len()), &prefix], |bytes| {
            let (offsets, suffixes) = bytes[HEAD + prefix.len() + 2..].split_at_mut(2 * keys.len());
            let mut end = 0;
            for (key, offset) in keys.iter().zip(offsets.as_chunks_mut().0) {
                let skipped = prefix.len().min(key.0.len());
                for part in [&key.0[skipped..], &key.1[prefix.len() - skipped..]] {
                    suffixes[end..end + part.len()].copy_from_slice(part);
                    end += part.len();
                }
                *offset = u16::try_from(end).expect("a leaf is small").to_le_bytes();
            }
        })
    }
    /// The length of what [`Leaf::build`] would make.
    pub fn built_bytes(keys: &[Key<'_>], shares_prefix: bool) -> usize {
        bytes_of(keys, if shares_prefix { common_prefix(keys).len() } else { 0 })
    }
}

fn head(len: usize, prefix_len: usize) -> [u8; HEAD] {
    [len as u8, (len >> 8) as u8, prefix_len as u8]
}

fn bytes_of(keys: &[Key<'_>], prefix_len: usize) -> usize {
    HEAD + prefix_len + 2 + keys.iter().map(|key| 2 + key.len() - prefix_len).sum::<usize>()
}

pub(super) fn common_prefix(keys: &[Key<'_>]) -> KeyBytes {
    let (Some(first), Some(last)) = (keys.first(), keys.last()) else { return KeyBytes::new() };
    first.bytes().zip(last.bytes()).take_while(|(a, b)| a == b).map(|(byte, _)| byte).collect()
}

/// Suffixes mostly differ in their first bytes, where a call of `memcmp` costs more than this loop.
#[inline]
fn order(a: &[u8], b: &[u8]) -> Ordering {
    a.iter().zip(b).find(|(a, b)| a != b).map_or(a.len().cmp(&b.len()), |(a, b)| a.cmp(b))
}

impl Key<'_> {
    #[inline]
    pub fn len(self) -> usize {
        self.0.len() + self.1.len()
    }
    #[inline]
    pub fn bytes(self) -> impl Iterator<Item = u8> {
        self.0.iter().chain(self.1).copied()
    }
    #[inline]
    pub fn is_below(self, bound: &[u8]) -> bool {
        let (start, rest) = bound.split_at(self.0.len().min(bound.len()));
        order(self.0, start).then_with(|| order(self.1, rest)).is_lt()
    }
    /// Its last bytes.
    #[inline]
    pub fn tail<const N: usize>(self) -> [u8; N] {
        self.1.last_chunk().copied().unwrap_or_else(|| {
            let mut bytes = self.bytes().skip(self.len() - N);
            std::array::from_fn(|_| bytes.next().expect("they were counted"))
        })
    }
}
