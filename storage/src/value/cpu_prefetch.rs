//! Asks the CPU for memory that a command will touch.

use proto::Slot;

/// Asks the CPU for the line at `p`, which need not be a valid address.
#[inline]
pub fn prefetch(p: *const u8) {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    // SAFETY: a prefetch never faults.
    unsafe {
        std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(p.cast())
    }
    #[cfg(all(target_arch = "aarch64", not(miri)))]
    // SAFETY: likewise.
    unsafe {
        std::arch::asm!("prfm pldl1keep, [{}]", in(reg) p, options(nostack, readonly, preserves_flags));
    }
    let _ = p;
}

/// Asks the CPU for some bytes. It fetches by itself what follows the first thousand.
#[inline]
pub(crate) fn prefetch_bytes(bytes: &[u8]) {
    prefetch_from(bytes.as_ptr(), bytes.len());
}
/// The same for the bytes of a value itself.
#[inline]
pub(crate) fn prefetch_value<T: ?Sized>(value: &T) {
    prefetch_from(std::ptr::from_ref(value).cast(), size_of_val(value));
}
/// The same for so many bytes from `start` on, which need not be valid.
#[inline]
pub fn prefetch_from(start: *const u8, len: usize) {
    const LINE: usize = 64;
    let before = start.addr() % LINE;
    (0..before + len.min(16 * LINE))
        .step_by(LINE)
        .for_each(|at| prefetch(start.wrapping_sub(before).wrapping_add(at)));
}

/// A key that a command will look up.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct KeyAhead {
    pub slot: Slot,
    /// [`crate::Keyspace::hash`] of the key.
    pub hash: u64,
}

/// An element that a command will look up in the collection at a key.
#[derive(Clone, Copy)]
pub struct ElementAhead<'a> {
    pub key: KeyAhead,
    pub element: &'a [u8],
    /// The score that it will get, if it is to be put into a sorted set.
    pub score: Option<f64>,
    /// Its hash in the collection, from the first step on.
    pub(crate) hash: u64,
    /// Where the step before found it, and where it is to go: hints, which may be outdated.
    pub(crate) place: u32,
    pub(crate) goal: Option<u32>,
}

impl<'a> ElementAhead<'a> {
    #[inline]
    pub fn new(key: KeyAhead, element: &'a [u8]) -> ElementAhead<'a> {
        ElementAhead { key, element, score: None, hash: 0, place: 0, goal: None }
    }

    /// Goes one step further with each. Those for which `step` says that there is another come first afterwards; returns how
    /// many.
    #[inline]
    pub(crate) fn further(elements: &mut [Self], mut step: impl FnMut(&mut Self) -> bool) -> usize {
        let mut kept = 0;
        for at in 0..elements.len() {
            if step(&mut elements[at]) {
                if kept != at {
                    elements.swap(kept, at);
                }
                kept += 1;
            }
        }
        kept
    }
}
