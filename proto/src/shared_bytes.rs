//! Bytes in a buffer that several refer to: what a connection has read becomes a value, and a value is sent, without a copy.

use crate::resp::Span;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// A part of a buffer. Clones share the buffer, which lives as long as one of them.
#[derive(Clone)]
pub struct SharedBytes {
    buffer: Arc<Vec<u8>>,
    place: Span,
}

impl SharedBytes {
    /// A place in a buffer. Panics if it ends behind it.
    pub fn new(buffer: Arc<Vec<u8>>, place: Span) -> SharedBytes {
        assert!(place.end() <= buffer.len());
        SharedBytes { buffer, place }
    }

    /// Bytes of memory that the buffer takes.
    pub fn capacity(&self) -> usize {
        self.buffer.capacity()
    }
    /// Where the bytes are. They stay there until they are changed.
    pub fn as_ptr(&self) -> *const u8 {
        self.buffer.as_ptr().wrapping_add(self.place.start as usize)
    }
    /// How many refer to the buffer, this one included.
    pub fn references(&self) -> usize {
        Arc::strong_count(&self.buffer)
    }

    /// Refers to `bytes`, which are a part of these. `None`: they are not, or the buffer has much more than them, all of which
    /// would be kept.
    pub fn part(&self, bytes: &[u8]) -> Option<SharedBytes> {
        /// Of the buffer: what may be kept for nothing.
        const WASTE: usize = 8;
        let start = bytes.as_ptr().addr().checked_sub(self.buffer.as_ptr().addr())?;
        let is_inside = start + bytes.len() <= self.buffer.len();
        if !is_inside || bytes.len() < self.capacity() - self.capacity() / WASTE {
            return None;
        }
        let place = Span { start: start as u32, len: bytes.len() as u32 };
        Some(SharedBytes { buffer: self.buffer.clone(), place })
    }

    /// The bytes, to be changed. They are copied first if somebody else refers to them.
    pub fn make_mut(&mut self) -> &mut [u8] {
        if Arc::get_mut(&mut self.buffer).is_none() {
            *self = SharedBytes::from(self.to_vec());
        }
        let buffer = Arc::get_mut(&mut self.buffer).expect("it was copied");
        &mut buffer[self.place.start as usize..self.place.end()]
    }

    /// Changes their number; new bytes are zero. Copies them if somebody else refers to them, or there is no room. Panics from
    /// 4 GiB on.
    pub fn resize(&mut self, len: usize) {
        let Span { start, len: old } = self.place;
        let (start, old) = (start as usize, old as usize);
        self.place.len = u32::try_from(len).expect("strings are below 4 GiB");
        match Arc::get_mut(&mut self.buffer) {
            Some(buffer) => {
                buffer.truncate(start + old);
                buffer.reserve_exact(len.saturating_sub(old));
                buffer.resize(start + len, 0);
            }
            None => {
                let mut copy = Vec::with_capacity(len);
                copy.extend_from_slice(&self.buffer[start..start + old.min(len)]);
                copy.resize(len, 0);
                (self.buffer, self.place.start) = (Arc::new(copy), 0);
            }
        }
    }
}

impl From<Vec<u8>> for SharedBytes {
    fn from(bytes: Vec<u8>) -> SharedBytes {
        let len = u32::try_from(bytes.len()).expect("strings are below 4 GiB");
        SharedBytes { buffer: Arc::new(bytes), place: Span { start: 0, len } }
    }
}

impl From<&[u8]> for SharedBytes {
    fn from(bytes: &[u8]) -> SharedBytes {
        SharedBytes::from(crate::copy::to_vec(bytes))
    }
}

impl Deref for SharedBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.place.of(&self.buffer)
    }
}

impl AsRef<[u8]> for SharedBytes {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl fmt::Debug for SharedBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} shared bytes", self.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes between a head and a tail, as they stand in a command.
    fn shared() -> SharedBytes {
        let all = SharedBytes::from([b"$1000\r\n", &[7; 1000][..], b"\r\n"].concat());
        all.part(&all[7..1007]).unwrap()
    }

    #[test]
    fn who_changes_what_others_have_gets_a_copy() {
        let mut bytes = shared();
        let place = bytes.as_ptr();
        bytes.make_mut()[0] = 1;
        assert_eq!((bytes.as_ptr(), bytes[0]), (place, 1));
        let other = bytes.clone();
        bytes.make_mut()[0] = 2;
        assert_eq!((bytes[0], other[0], bytes[999]), (2, 1, 7));
        assert!(bytes.as_ptr() != place);
        assert_eq!((bytes.references(), other.references()), (1, 1));
    }

    #[test]
    fn what_grows_and_shrinks_is_filled_with_zeros() {
        for has_others in [false, true] {
            let mut bytes = shared();
            let other = has_others.then(|| bytes.clone());
            bytes.resize(1200);
            assert_eq!((&bytes[..1000], &bytes[1000..]), (&[7; 1000][..], &[0; 200][..]));
            bytes.resize(3);
            bytes.resize(5);
            assert_eq!(&*bytes, [7, 7, 7, 0, 0]);
            assert!(other.is_none_or(|other| *other == [7; 1000]));
        }
    }

    #[test]
    fn a_small_part_does_not_keep_a_large_buffer() {
        let all = SharedBytes::from(vec![0; 1000]);
        assert!(all.part(&all[..800]).is_none());
        assert!(all.part(&[0; 1000]).is_none(), "these are other bytes");
        assert_eq!(all.part(&all[100..]).map(|part| part.len()), Some(900));
    }
}
