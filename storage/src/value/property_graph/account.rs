//! Counts the memory of a part of a version while it changes.

use crate::value::cpu_prefetch::prefetch;
use std::sync::Arc;

#[derive(Clone, Copy, Default)]
pub(super) struct Account {
    /// As if nothing were shared.
    pub bytes: usize,
    /// Bytes that were copied or dropped while another version had them too. It only grows, and wraps.
    pub released: usize,
}

impl Account {
    /// Counts a new allocation.
    pub fn add<T: ?Sized>(&mut self, new: Arc<T>) -> Arc<T> {
        self.bytes += bytes_of(&new);
        new
    }
    /// The caller is about to drop this.
    pub fn remove<T: ?Sized>(&mut self, old: &Arc<T>) {
        self.bytes -= bytes_of(old);
        self.release_if_shared(old, bytes_of(old));
    }
    pub fn replace<T: ?Sized>(&mut self, old: &mut Arc<T>, new: Arc<T>) {
        self.remove(old);
        *old = self.add(new);
    }
    /// Copies what another version has too.
    #[inline]
    pub fn own<'a, T: Clone>(&mut self, part: &'a mut Arc<T>) -> &'a mut T {
        self.release_if_shared(part, bytes_of(part));
        Arc::make_mut(part)
    }
    pub fn own_slice<'a, T: Clone>(&mut self, part: &'a mut Arc<[T]>) -> &'a mut [T] {
        self.release_if_shared(part, bytes_of(part));
        Arc::make_mut(part)
    }
    #[inline]
    pub fn release_if_shared<T: ?Sized>(&mut self, part: &Arc<T>, bytes: usize) {
        if Arc::strong_count(part) > 1 {
            self.release(bytes);
        }
    }
    #[inline]
    pub fn release(&mut self, bytes: usize) {
        self.released = self.released.wrapping_add(bytes);
    }
    /// Puts `new` in the place of some items of a list, which is made anew.
    pub fn splice<T: Clone>(
        &mut self,
        list: &mut Option<Arc<[T]>>,
        at: usize,
        removed: usize,
        new: Option<T>,
    ) {
        let old = list.take().inspect(|old| self.remove(old));
        let old = old.as_deref().unwrap_or_default();
        if old.len() > removed || new.is_some() {
            let items = old[..at].iter().cloned().chain(new).chain(old[at + removed..].iter().cloned());
            *list = Some(self.add(items.collect()));
        }
    }
}

/// The counts of a reference stand before its content.
pub(super) const COUNTS: usize = 2 * size_of::<usize>();

#[inline]
pub(super) fn bytes_of<T: ?Sized>(part: &Arc<T>) -> usize {
    allocated(COUNTS + size_of_val(&**part))
}

/// Asks the CPU for the counts of a reference. Taking references is atomic, so their cache misses would not overlap otherwise.
#[inline]
pub(super) fn prefetch_counts<T: ?Sized>(part: &Arc<T>) {
    prefetch(Arc::as_ptr(part).cast::<u8>().wrapping_sub(COUNTS));
}

/// What jemalloc gives for so many bytes: four classes for each doubling. The slab's are finer, and would leave out a tenth of a graph.
#[inline]
pub(super) const fn allocated(bytes: usize) -> usize {
    let below_step = (1 << ((bytes | 64).ilog2() - 2)) - 1;
    (bytes + below_step) & !below_step
}

/// `len` bytes in one allocation: the parts, then zeros, and then as `finish` changes them.
#[inline]
pub(super) fn joined(len: usize, parts: &[&[u8]], finish: impl FnOnce(&mut [u8])) -> Arc<[u8]> {
    let mut new: Arc<[u8]> = std::iter::repeat_n(0, len).collect();
    let (bytes, mut at) = (Arc::get_mut(&mut new).expect("it is new"), 0);
    for part in parts {
        bytes[at..at + part.len()].copy_from_slice(part);
        at += part.len();
    }
    finish(bytes);
    new
}

/// Adds a difference, which may have wrapped, to numbers of 16 bits.
#[inline]
pub(super) fn shift_offsets(offsets: &mut [u8], by: usize) {
    for offset in offsets.as_chunks_mut().0 {
        *offset = u16::from_le_bytes(*offset).wrapping_add(by as u16).to_le_bytes();
    }
}
