//! The bytes of a document: one allocation behind one pointer, with a count of its owners. `Arc<[u8]>` cannot grow, and with its counts,
//! its second word and the coarser classes of the general allocator a small document would take a fifth more.

use super::Names;
use crate::slab::{self, class_size};
use std::ops::Range;
use std::ptr::NonNull;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// The bytes follow it.
struct Head {
    owners: AtomicU32,
    len: u32,
    names: Option<Arc<Names>>,
}

pub(super) struct Buffer(NonNull<Head>);

// SAFETY: as for an `Arc`: only a single owner changes it, and the count is atomic.
unsafe impl Send for Buffer {}
// SAFETY: as above.
unsafe impl Sync for Buffer {}

/// What is allocated for so many bytes. The slab aligns a multiple of 8 to 8.
fn size_for(len: usize) -> usize {
    class_size((size_of::<Head>() + len).next_multiple_of(align_of::<Head>()))
}

impl Buffer {
    /// The pieces one after the other, which are less than 4 GiB.
    pub fn new(pieces: &[&[u8]], names: Option<Arc<Names>>) -> Buffer {
        let len =
            u32::try_from(pieces.iter().map(|piece| piece.len()).sum::<usize>()).expect("below BYTES_MAX");
        let head = slab::allocate(size_for(len as usize)).cast::<Head>();
        // SAFETY: there is room for the head and `len` bytes, and nobody else has the pointer.
        unsafe {
            head.write(Head { owners: AtomicU32::new(1), len, names });
            let mut to = head.add(1).cast::<u8>().as_ptr();
            for piece in pieces {
                to.copy_from_nonoverlapping(piece.as_ptr(), piece.len());
                to = to.add(piece.len());
            }
        }
        Buffer(head)
    }

    #[inline]
    fn head(&self) -> &Head {
        // SAFETY: it lives as long as any owner.
        unsafe { self.0.as_ref() }
    }
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        // SAFETY: so many bytes were written behind the head.
        unsafe { std::slice::from_raw_parts(self.0.add(1).cast().as_ptr(), self.head().len as usize) }
    }
    #[inline]
    pub fn names(&self) -> Option<&Arc<Names>> {
        self.head().names.as_ref()
    }
    #[inline]
    pub fn prefetch(&self) {
        for at in [0, 64, 128, 192] {
            crate::value::cpu_prefetch::prefetch(self.0.as_ptr().cast::<u8>().wrapping_add(at));
        }
    }
    pub fn heap_bytes(&self) -> usize {
        size_for(self.bytes().len())
    }
    fn is_shared(&self) -> bool {
        self.head().owners.load(Ordering::Acquire) > 1
    }

    /// Whether it has to be copied to become `len` bytes long, or to change at all.
    #[inline]
    pub fn is_copied_for(&self, len: usize) -> bool {
        self.is_shared() || len != self.bytes().len() && size_for(len) != self.heap_bytes()
    }

    /// Puts `new` in the place of a range. Only what stands behind it moves, unless the buffer is shared or changes its size class.
    pub fn splice(&mut self, range: Range<usize>, new: &[u8]) {
        assert!(range.start <= range.end);
        let (before, behind) = (&self.bytes()[..range.start], &self.bytes()[range.end..]);
        let (len, moved) = (before.len() + new.len() + behind.len(), behind.len());
        if self.is_copied_for(len) {
            *self = Buffer::new(&[before, new, behind], self.names().cloned());
            return;
        }
        // SAFETY: this is the only owner, the range is within the bytes, and the allocation has room for `len`.
        unsafe {
            let bytes = self.0.add(1).cast::<u8>().as_ptr();
            if new.len() != range.len() {
                bytes.add(range.start + new.len()).copy_from(bytes.add(range.end), moved);
            }
            bytes.add(range.start).copy_from_nonoverlapping(new.as_ptr(), new.len());
            self.0.as_mut().len = len as u32;
        }
    }

    /// Moves out of a span that is being emptied.
    pub fn leave_span(&mut self) {
        // SAFETY: it was allocated with this size, and the only pointer to it is replaced.
        unsafe {
            if !self.is_shared() && slab::is_leaving(self.0.cast(), self.heap_bytes()) {
                self.0 = slab::relocate(self.0.cast(), self.heap_bytes()).cast();
            }
        }
    }
}

impl Clone for Buffer {
    #[inline]
    fn clone(&self) -> Buffer {
        assert!(self.head().owners.fetch_add(1, Ordering::Relaxed) < u32::MAX / 2);
        Buffer(self.0)
    }
}

impl Drop for Buffer {
    #[inline]
    fn drop(&mut self) {
        if self.head().owners.fetch_sub(1, Ordering::AcqRel) == 1 {
            let size = self.heap_bytes();
            // SAFETY: this was the last owner.
            unsafe {
                self.0.drop_in_place();
                slab::release(self.0.cast(), size);
            }
        }
    }
}
