//! The process's allocator: jemalloc, as it is built by default. Its smallest classes are 16 bytes apart. Redis builds it with
//! eight, for short keys; here these are in the slab (`storage::slab`), so that the setting would change nothing but sizes of
//! 24, 40 and 56 bytes elsewhere, and would have to be made by the person who builds.
//! `tikv-jemallocator` is not used because it passes no alignment for layouts of 24 bytes aligned to 16, which a build with
//! classes eight bytes apart does not give by itself.

use std::alloc::{GlobalAlloc, Layout};
use std::ffi::{c_char, c_int, c_void};
use std::ptr;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tikv_jemalloc_sys as je;

/// To be registered as the global allocator by a binary.
pub struct Jemalloc;

/// The settings of jemalloc. Freed pages go back to the kernel soon, so resident memory follows what is in use.
#[repr(transparent)]
pub struct Conf(*const c_char);
// SAFETY: points to a constant.
unsafe impl Sync for Conf {}
// SAFETY: jemalloc reads a symbol of this name and type when it starts; nothing else defines it.
#[unsafe(export_name = "_rjem_malloc_conf")]
pub static CONF: Conf = Conf(crate::os::JEMALLOC_CONF.as_ptr());

/// The size and the flags that jemalloc is asked with. Without flags it is much faster, and Lua asks for everything at 16 bytes.
#[inline]
fn request(size: usize, align: usize) -> (usize, c_int) {
    match align {
        ..=8 => (size, 0),
        16 => (size.next_multiple_of(16), 0),
        _ => (size, align.trailing_zeros() as c_int),
    }
}

// SAFETY: every function returns what the trait asks for: memory of at least the size, at the alignment (eight bytes by
// the quantum of any build, 16 by a size that is a multiple of 16 and so has such a class, more by flag), freed as it was asked for.
unsafe impl GlobalAlloc for Jemalloc {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the size is not zero by the trait's contract.
        unsafe {
            match request(layout.size(), layout.align()) {
                (size, 0) => je::malloc(size).cast(),
                (size, flags) => je::mallocx(size, flags).cast(),
            }
        }
    }
    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as above.
        unsafe {
            match request(layout.size(), layout.align()) {
                (size, 0) => je::calloc(1, size).cast(),
                (size, flags) => je::mallocx(size, flags | je::MALLOCX_ZERO).cast(),
            }
        }
    }
    #[inline]
    unsafe fn dealloc(&self, p: *mut u8, layout: Layout) {
        let (size, flags) = request(layout.size(), layout.align());
        // SAFETY: allocated here with this layout, hence with this size and these flags.
        unsafe { je::sdallocx(p.cast(), size, flags) }
        if size >= LARGE_MIN {
            count_freed(size);
        }
    }
    #[inline]
    unsafe fn realloc(&self, p: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        /// Up to here jemalloc's own way takes 700 instructions, and a new object with a copy a fifth of that.
        const COPIED_MAX: usize = 2048;
        // SAFETY: as above; by the trait's contract the new size is not zero, and makes a layout with the old alignment. Both objects
        // have the bytes that are copied.
        unsafe {
            if layout.size().max(size) <= COPIED_MAX {
                let new = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
                if !new.is_null() {
                    new.copy_from_nonoverlapping(p, layout.size().min(size));
                    self.dealloc(p, layout);
                }
                return new;
            }
            if layout.size() >= HUGE_MIN && size > layout.size() {
                return self.grow_huge(p, layout, size);
            }
            let new = match request(size, layout.align()) {
                (size, 0) => je::realloc(p.cast(), size).cast(),
                (size, flags) => je::rallocx(p.cast(), size, flags).cast(),
            };
            if layout.size() >= LARGE_MIN && new != p {
                count_freed(layout.size());
            }
            new
        }
    }
}

/// From this size on an object has pages of its own. They stay resident for a second when it is freed, and objects of other sizes or other
/// threads often cannot use them.
const LARGE_MIN: usize = 16 << 10;
/// Bytes of such objects that were freed since the last [`purge`], and how many they may become.
static FREED: AtomicUsize = AtomicUsize::new(0);
static FREED_MAX: AtomicUsize = AtomicUsize::new(usize::MAX);

/// From now on freed pages go back to the kernel whenever so many bytes were freed. `usize::MAX`: after a second.
pub(super) fn limit_freed(bytes: usize) {
    FREED_MAX.store(bytes, Relaxed);
}

#[inline(never)]
fn count_freed(bytes: usize) {
    let max = FREED_MAX.load(Relaxed);
    if max != usize::MAX && FREED.fetch_add(bytes, Relaxed) + bytes > max {
        purge();
    }
}

/// From this size on an object that moves gives its old pages back at once. Choice: the earlier sizes of a buffer that doubles sum up to it.
const HUGE_MIN: usize = 8 << 20;

impl Jemalloc {
    /// Freed pages stay resident for a second. So a reply that grows would take twice its size, and three times while it is copied.
    ///
    /// # Safety
    /// As [`GlobalAlloc::realloc`], to a greater size.
    #[cold]
    unsafe fn grow_huge(&self, old: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        /// A multiple of every size of pages.
        const PIECE: usize = 2 << 20;
        let (asked, flags) = request(size, layout.align());
        // SAFETY: both objects have the bytes that are copied. The pages that are given back lie within the old one, and are not read again.
        unsafe {
            if je::xallocx(old.cast(), asked, 0, flags) >= asked {
                return old;
            }
            let new = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
            if new.is_null() {
                return new;
            }
            let mut copied = old.align_offset(PIECE);
            new.copy_from_nonoverlapping(old, copied);
            while copied + PIECE <= layout.size() {
                new.add(copied).copy_from_nonoverlapping(old.add(copied), PIECE);
                // If it fails, the pages go back a second later.
                libc::madvise(old.add(copied).cast(), PIECE, libc::MADV_DONTNEED);
                copied += PIECE;
            }
            new.add(copied).copy_from_nonoverlapping(old.add(copied), layout.size() - copied);
            self.dealloc(old, layout);
            new
        }
    }
}

/// Distance of the smallest size classes in bytes: 16, or 8 in a build that asks for it. `None`: the allocator does not
/// answer.
pub fn quantum() -> Option<usize> {
    read(c"arenas.quantum")
}

/// What the allocator has taken from the kernel and handed out.
pub fn memory() -> Option<Memory> {
    let epoch = 1u64;
    // SAFETY: the name ends with a zero; the value is a u64, as the manual says of `epoch`.
    let renewed = unsafe {
        je::mallctl(
            c"epoch".as_ptr(),
            ptr::null_mut(),
            ptr::null_mut(),
            (&raw const epoch).cast_mut().cast::<c_void>(),
            size_of::<u64>(),
        )
    };
    if renewed != 0 {
        return None;
    }
    Some(Memory {
        allocated: read(c"stats.allocated")? as u64,
        active: read(c"stats.active")? as u64,
        resident: read(c"stats.resident")? as u64,
    })
}

/// Gives pages that hold nothing back to the kernel.
pub fn purge() {
    FREED.store(0, Relaxed);
    // SAFETY: the name ends with a zero, and is an action without values; 4096 stands for all arenas.
    unsafe {
        je::mallctl(c"arena.4096.purge".as_ptr(), ptr::null_mut(), ptr::null_mut(), ptr::null_mut(), 0);
    }
}

/// What jemalloc counts.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    /// Bytes handed out.
    pub allocated: u64,
    /// Bytes of pages that hold any of them.
    pub active: u64,
    /// Bytes of pages that are mapped to memory.
    pub resident: u64,
}

/// A number that the allocator shows under a name of its manual, such as `arenas.page`.
pub fn number(name: &str) -> Option<usize> {
    read(&std::ffi::CString::new(name).ok()?)
}

fn read(name: &std::ffi::CStr) -> Option<usize> {
    let (mut value, mut size) = (0usize, size_of::<usize>());
    // SAFETY: the name ends with a zero; the values read here are size_t, as the manual says.
    let failed =
        unsafe { je::mallctl(name.as_ptr(), (&raw mut value).cast(), &mut size, ptr::null_mut(), 0) };
    (failed == 0 && size == size_of::<usize>()).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_allocator_tells_what_it_has() {
        assert!(quantum().is_some_and(|bytes| [8, 16].contains(&bytes)));
        // Other tests allocate between one number and the next.
        assert!(memory().is_some_and(|m| m.resident > 0 && m.active > 0 && m.allocated > 0));
    }

    #[test]
    fn a_huge_object_that_grows_keeps_its_bytes() {
        let byte_at = |at: usize| (at % 251) as u8 + 1;
        let (mut size, mut moves) = (HUGE_MIN + 12_345, 0);
        let layout = |size| Layout::from_size_align(size, 8).unwrap();
        // SAFETY: allocated, grown and freed with matching layouts. Only written bytes are read.
        unsafe {
            let mut p = Jemalloc.alloc(layout(size));
            (0..size).for_each(|at| p.add(at).write(byte_at(at)));
            let written = size;
            for grown in [size + 1, 2 * size, 5 * size, 40 * size] {
                let before = p;
                p = Jemalloc.realloc(before, layout(size), grown);
                (size, moves) = (grown, moves + usize::from(p != before));
                assert!((0..written).all(|at| p.add(at).read() == byte_at(at)), "grown to {grown}");
            }
            Jemalloc.dealloc(p, layout(size));
        }
        assert!(moves > 0);
    }

    #[test]
    fn every_size_at_every_alignment_keeps_its_bytes() {
        for align in (0..13).map(|bits| 1usize << bits) {
            for size in (1..600usize).chain(1950..2150) {
                let layout = Layout::from_size_align(size, align).unwrap();
                // SAFETY: allocated, grown and freed with matching layouts.
                unsafe {
                    let p = Jemalloc.alloc(layout);
                    assert_eq!(p.addr() % align, 0, "{size} at {align}");
                    p.write_bytes(7, size);
                    let p = Jemalloc.realloc(p, layout, size + 90);
                    assert_eq!(p.addr() % align, 0, "{size} at {align}, grown");
                    assert!(std::slice::from_raw_parts(p, size).iter().all(|&b| b == 7));
                    let p = Jemalloc.realloc(p, Layout::from_size_align(size + 90, align).unwrap(), size);
                    assert_eq!(p.addr() % align, 0, "{size} at {align}, shrunk");
                    assert!(std::slice::from_raw_parts(p, size).iter().all(|&b| b == 7));
                    Jemalloc.dealloc(p, layout);
                    let p = Jemalloc.alloc_zeroed(layout);
                    assert_eq!(p.addr() % align, 0, "{size} at {align}, zeroed");
                    assert!(std::slice::from_raw_parts(p, size).iter().all(|&b| b == 0));
                    Jemalloc.dealloc(p, layout);
                }
            }
        }
    }
}
