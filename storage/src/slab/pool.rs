//! Spans in no use, and the regions of memory that they are cut from.
//!
//! The first regions are of ordinary pages, so that a small keyspace takes no more than it needs. What a larger one needs
//! beyond is of huge pages, where the kernel has them: most of a look-up there is waiting for entries, and part of that is
//! for the translation of their addresses. To clear a huge page takes longer than any insert may, so a supplier does it
//! ahead, on a thread of its own ([`supply`]); while there is none, or it is late, ordinary pages do. What a keyspace that
//! is not large leaves of the last huge page goes back when it no longer grows.

use super::span::SPAN_BYTES;
use crate::os;
use std::alloc::{Layout, handle_alloc_error};
use std::ptr::{self, NonNull};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

/// Spans made at a time. Choice: 4 MiB, two huge pages; untouched spans take no memory.
const REGION_SPANS: usize = 64;
const REGION_BYTES: usize = REGION_SPANS * SPAN_BYTES;
/// Regions of ordinary pages mapped at a time. Linux allows a process 65,530 mappings: with 64 MiB each they reach 4 TiB, also
/// where the kernel has no huge pages for us (before 5.14).
const REGIONS_MAPPED: usize = 16;
/// Spans kept with their memory for the next user: 2 MiB.
const WARM_MAX: usize = 32;
/// What it takes to give a span's memory back, in objects that are freed.
const OBJECTS_A_SPAN: u32 = 64;
/// Ordinary pages before the first huge one. Choice: what fits the caches finds its addresses there as well.
const PLAIN_BYTES: usize = 16 << 20;
/// Behind this, the huge page that is kept ready is little.
const LARGE_BYTES: usize = 64 << 20;
const HUGE_PAGE: usize = 2 << 20;
const HUGE_PAGE_SPANS: usize = HUGE_PAGE / SPAN_BYTES;
/// Huge pages mapped at a time. Choice: 32 MiB of addresses, so that the largest keyspace has few mappings.
const HUGE_REGION_PAGES: usize = 16;

struct Pool {
    /// Spans whose memory was given back, or never touched.
    cold: Stack,
    /// Spans whose memory is still there.
    warm: Kept,
    /// Spans of huge pages that the supplier has cleared.
    ready: Kept,
    /// Mapped, and not cut yet.
    plain: Option<Spare>,
    plain_regions: usize,
    /// Bytes of regions and huge pages that spans were cut from.
    bytes: usize,
    /// The supplier was called and has not come yet.
    is_called: bool,
}

/// Where huge pages are cut from.
struct HugeRegion {
    next: Option<NonNull<u8>>,
    left: usize,
}
// SAFETY: unused memory.
unsafe impl Send for HugeRegion {}

static HUGE: Mutex<HugeRegion> = Mutex::new(HugeRegion { next: None, left: 0 });
/// Calls the supplier.
static CALL: OnceLock<Box<dyn Fn() + Send + Sync>> = OnceLock::new();

struct Spare(NonNull<u8>);
// SAFETY: unused memory.
unsafe impl Send for Spare {}

static POOL: Mutex<Pool> = Mutex::new(Pool {
    cold: Stack::NEW,
    warm: Kept::NEW,
    ready: Kept::NEW,
    plain: None,
    plain_regions: 0,
    bytes: 0,
    is_called: false,
});

/// Spares in blocks: one more never copies those that are there, as a `Vec` that doubles would.
struct Stack {
    top: Option<Box<Block>>,
    len: usize,
}

struct Block {
    spares: [Option<Spare>; Block::SPARES],
    below: Option<Box<Block>>,
}

impl Block {
    const SPARES: usize = 63;
}

impl Stack {
    const NEW: Stack = Stack { top: None, len: 0 };

    fn push(&mut self, spare: Spare) {
        let at = self.len % Block::SPARES;
        if at == 0 {
            let below = self.top.take();
            self.top = Some(Box::new(Block { spares: [const { None }; Block::SPARES], below }));
        }
        self.top.as_mut().expect("made where there was none").spares[at] = Some(spare);
        self.len += 1;
    }

    fn pop(&mut self) -> Option<Spare> {
        self.len = self.len.checked_sub(1)?;
        let at = self.len % Block::SPARES;
        let top = self.top.as_mut().expect("a block for every spare");
        let spare = top.spares[at].take();
        if at == 0 {
            self.top = top.below.take();
        }
        spare
    }
}

/// Spares that take memory, and the fewest that there were since the last question.
struct Kept {
    spares: Stack,
    least: usize,
}

impl Kept {
    const NEW: Kept = Kept { spares: Stack::NEW, least: 0 };

    fn pop(&mut self) -> Option<Spare> {
        let spare = self.spares.pop();
        self.least = self.least.min(self.spares.len);
        spare
    }

    /// How many have not been needed since this was last called.
    fn idle(&mut self) -> usize {
        std::mem::replace(&mut self.least, self.spares.len)
    }
}

impl Pool {
    /// From the low end upwards.
    fn cut(spans: &mut Stack, memory: NonNull<u8>, count: usize) {
        for i in (0..count).rev() {
            // SAFETY: inside the region.
            spans.push(Spare(unsafe { memory.add(i * SPAN_BYTES) }));
        }
    }

    fn take(&mut self) -> NonNull<u8> {
        // What was given back goes first: else addresses would be used up where keys come and go.
        let spare = self.warm.pop().or_else(|| self.cold.pop()).or_else(|| self.ready.pop());
        if let Some(spare) = spare {
            return spare.0;
        }
        let region = self.next_region();
        self.bytes += REGION_BYTES;
        Pool::cut(&mut self.cold, region, REGION_SPANS);
        self.cold.pop().expect("a region has spans").0
    }

    fn next_region(&mut self) -> NonNull<u8> {
        let region = match self.plain.take() {
            Some(spare) => spare.0,
            None => {
                self.plain_regions = REGIONS_MAPPED;
                map(REGIONS_MAPPED * REGION_BYTES, SPAN_BYTES)
            }
        };
        self.plain_regions -= 1;
        if self.plain_regions > 0 {
            // SAFETY: the next region of the same mapping.
            self.plain = Some(Spare(unsafe { region.add(REGION_BYTES) }));
        }
        region
    }

    /// Another huge page will be needed soon.
    fn is_short(&self) -> bool {
        self.bytes >= PLAIN_BYTES && self.cold.len + self.ready.spares.len < HUGE_PAGE_SPANS
    }
}

fn pool() -> MutexGuard<'static, Pool> {
    POOL.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Memory of a span, aligned to its size. Ends the process when there is none.
pub(super) fn take() -> NonNull<u8> {
    let mut pool = pool();
    let memory = pool.take();
    let is_short = !pool.is_called && pool.is_short();
    if is_short && let Some(call) = CALL.get() {
        pool.is_called = true;
        drop(pool);
        call();
    }
    memory
}

/// Says how the thread that calls [`supply`] is called. The first that says so stays.
pub fn set_supplier(call: Box<dyn Fn() + Send + Sync>) {
    let _ = CALL.set(call);
}

/// Clears a huge page if one will be needed soon: takes the kernel some hundred microseconds, or milliseconds where the
/// machine is virtual and has not had the memory yet. To be called by the supplier, which was called.
pub fn supply() {
    if pool().is_short() {
        // A kernel that has none is not asked again: the supplier is not called any more.
        let Some(page) = clear_huge_page() else { return };
        let mut pool = pool();
        pool.bytes += HUGE_PAGE;
        Pool::cut(&mut pool.ready.spares, page, HUGE_PAGE_SPANS);
    }
    pool().is_called = false;
}

/// `None`: the kernel has none.
fn clear_huge_page() -> Option<NonNull<u8>> {
    let mut region = HUGE.lock().unwrap_or_else(PoisonError::into_inner);
    const REGION: usize = HUGE_REGION_PAGES * HUGE_PAGE;
    if region.left == 0 {
        let memory = map(REGION, REGION);
        if !os::allow_huge_pages(memory, REGION) {
            // SAFETY: the region was just mapped, and is not known elsewhere.
            unsafe { libc::munmap(memory.as_ptr().cast(), REGION) };
            return None;
        }
        *region = HugeRegion { next: Some(memory), left: HUGE_REGION_PAGES };
    }
    let page = region.next.expect("a region has pages left");
    region.left -= 1;
    // SAFETY: inside the region, or at its end.
    region.next = Some(unsafe { page.add(HUGE_PAGE) });
    let is_there = os::populate(page, HUGE_PAGE);
    if region.left == 0 {
        // SAFETY: the start of the region.
        let start = unsafe { page.sub((HUGE_REGION_PAGES - 1) * HUGE_PAGE) };
        // The kernel is not to make up huge pages of what is left when spans went back.
        os::forbid_huge_pages(start, REGION);
    }
    is_there.then_some(page)
}

/// Takes a span's memory back.
/// SAFETY: it came from [`take`], and nothing uses it.
pub(super) unsafe fn give(memory: NonNull<u8>) {
    {
        let mut pool = pool();
        if pool.warm.spares.len < WARM_MAX {
            return pool.warm.spares.push(Spare(memory));
        }
    }
    // SAFETY: by contract.
    unsafe { give_back(memory) };
    // Objects that are freed in another order than they came in leave all of their spans at the end, one after the other.
    crate::value::free_in_steps::freed(OBJECTS_A_SPAN);
}

/// SAFETY: it came from [`take`], and nothing uses it.
unsafe fn give_back(memory: NonNull<u8>) {
    // SAFETY: a span is whole pages, which are unused by contract.
    unsafe { os::discard(memory, SPAN_BYTES) };
    pool().cold.push(Spare(memory));
}

/// Spans whose memory is there and that are not needed.
#[derive(Debug)]
pub struct IdleSpans {
    warm: usize,
    ready: usize,
}

/// Those that have not been needed since this was last called; to be called now and then.
pub fn idle_spans() -> IdleSpans {
    let pool = &mut *pool();
    let ready = pool.ready.idle();
    IdleSpans { warm: pool.warm.idle(), ready: if pool.bytes < LARGE_BYTES { ready } else { 0 } }
}

impl IdleSpans {
    /// Gives the kernel the memory of at most `count` of them. Returns whether there are more.
    pub fn give_back(&mut self, count: usize) -> bool {
        for _ in 0..count {
            let spare = if self.warm > 0 {
                self.warm -= 1;
                pool().warm.pop()
            } else if self.ready > 0 {
                self.ready -= 1;
                let spare = pool().ready.pop();
                // The kernel is not to make up the huge page again that it is a part of.
                if let Some(spare) = &spare {
                    os::forbid_huge_pages(spare.0, SPAN_BYTES);
                }
                spare
            } else {
                return false;
            };
            // SAFETY: the pool's spares are unused.
            spare.into_iter().for_each(|spare| unsafe { give_back(spare.0) });
        }
        self.warm + self.ready > 0
    }
}

/// Maps memory with an alignment: the kernel aligns to pages only, so more is mapped and the ends are cut off.
fn map(bytes: usize, align: usize) -> NonNull<u8> {
    let length = bytes + align;
    // SAFETY: a new private mapping; what is cut off was just mapped and is unused.
    unsafe {
        let p = libc::mmap(
            ptr::null_mut(),
            length,
            libc::PROT_READ | libc::PROT_WRITE,
            libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE,
            -1,
            0,
        );
        if p == libc::MAP_FAILED {
            handle_alloc_error(Layout::from_size_align(bytes, align).expect("a constant layout"));
        }
        let before = p.addr().next_multiple_of(align) - p.addr();
        if before > 0 {
            libc::munmap(p, before);
        }
        let start = p.byte_add(before);
        let after = length - before - bytes;
        if after > 0 {
            libc::munmap(start.byte_add(bytes), after);
        }
        NonNull::new(start.cast()).expect("a mapping is not at zero")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_huge_page_is_cleared_and_writable() {
        // The kernel may have none; then it says so.
        let Some(page) = clear_huge_page() else { return };
        assert!(page.addr().get().is_multiple_of(HUGE_PAGE));
        // SAFETY: no other thread has it.
        let bytes = unsafe { std::slice::from_raw_parts_mut(page.as_ptr(), HUGE_PAGE) };
        assert!(bytes.iter().all(|b| *b == 0));
        bytes.fill(1);
    }

    /// As on a kernel without huge pages.
    #[test]
    fn regions_of_ordinary_pages_share_mappings() {
        let mut pool = Pool {
            cold: Stack::NEW,
            warm: Kept::NEW,
            ready: Kept::NEW,
            plain: None,
            plain_regions: 0,
            bytes: 0,
            is_called: false,
        };
        let regions: Vec<usize> = (0..3 * REGIONS_MAPPED).map(|_| pool.next_region().addr().get()).collect();
        let is_next = |pair: &&[usize]| pair[1] == pair[0] + REGION_BYTES;
        assert!(regions.windows(2).filter(is_next).count() >= 3 * (REGIONS_MAPPED - 1));
    }

    #[test]
    fn what_is_idle_goes_back_and_is_used_again() {
        let spans: Vec<_> = (0..4).map(|_| take()).collect();
        for span in spans {
            // SAFETY: taken above, and used by no other thread.
            unsafe {
                span.write_bytes(7, SPAN_BYTES);
                give(span);
            }
        }
        // Others take and give meanwhile.
        for _ in 0..2 {
            let mut idle = idle_spans();
            while idle.give_back(3) {}
            assert_eq!((idle.warm, idle.ready), (0, 0));
        }
        let span = take();
        // SAFETY: it is ours, and all memory of the pool is readable.
        unsafe {
            span.write_bytes(1, SPAN_BYTES);
            assert_eq!(span.add(SPAN_BYTES - 1).read(), 1);
            give(span);
        }
    }

    #[test]
    fn spans_that_go_back_are_paced() {
        const SPANS: usize = 4 * WARM_MAX;
        let spans: Vec<_> = (0..SPANS).map(|_| take()).collect();
        let mut pauses = 0;
        // SAFETY: taken above, and used by no other thread.
        let give_all = || spans.into_iter().for_each(|span| unsafe { give(span) });
        crate::free_in_pieces(OBJECTS_A_SPAN, || pauses += 1, give_all);
        // Others take warm ones meanwhile.
        assert!(pauses >= 2 * WARM_MAX, "{pauses}");
    }

    #[test]
    fn a_stack_gives_back_in_reverse() {
        let mut stack = Stack::NEW;
        let spare = |i: usize| Spare(NonNull::new(std::ptr::without_provenance_mut(i + 1)).unwrap());
        for round in [1, Block::SPARES - 1, Block::SPARES, Block::SPARES + 1, 5 * Block::SPARES] {
            (0..round).for_each(|i| stack.push(spare(i)));
            assert!((0..round).rev().all(|i| stack.pop().is_some_and(|s| s.0.as_ptr().addr() == i + 1)));
            assert!(stack.pop().is_none() && stack.top.is_none());
        }
    }
}
