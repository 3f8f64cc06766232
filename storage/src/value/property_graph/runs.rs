//! A short run of bytes for each id. A page is one allocation: the offsets of its runs, the runs, and room to grow.

use super::account::{Account, COUNTS, allocated, joined, shift_offsets};
use super::tree::Tree;
use crate::value::cpu_prefetch::prefetch;
use std::sync::Arc;

/// Choice: a change copies a page, which has 3 KiB with ten links for each node.
pub(super) const PAGE_IDS: u32 = 32;
pub(super) const RUN_BYTES_MAX: usize = 2000;
const SLOTS: usize = PAGE_IDS as usize;
const HEAD: usize = 2 * (SLOTS + 1);
const _: () = assert!(SLOTS * RUN_BYTES_MAX <= u16::MAX as usize);

#[derive(Clone, Default)]
pub(super) struct Runs(Tree<Arc<[u8]>>);

impl Runs {
    /// Empty for an id without a run.
    #[inline(always)]
    pub fn get(&self, id: u32) -> &[u8] {
        run_in(self.page(id), id)
    }
    /// The page that has the run of an id. Empty if there is none.
    #[inline(always)]
    pub fn page(&self, id: u32) -> &[u8] {
        self.0.get(id / PAGE_IDS).map_or(&[], |page| page)
    }

    /// Asks the CPU for the offset of a run, and for where the run would be if all were equally long.
    #[inline]
    pub fn prefetch(&self, id: u32) {
        if let Some(page) = self.0.get(id / PAGE_IDS) {
            let slot = id as usize % SLOTS;
            let guess = HEAD + (page.len() - HEAD) * slot / SLOTS;
            for at in [2 * slot, guess - 24, guess + 40] {
                prefetch(page.as_ptr().wrapping_add(at));
            }
        }
    }

    pub fn set(&mut self, id: u32, run: &[u8], account: &mut Account) {
        self.splice(id, 0, RUN_BYTES_MAX, run, account);
    }

    /// Puts `new` in the place of up to `removed` bytes of a run.
    pub fn splice(&mut self, id: u32, at: usize, removed: usize, new: &[u8], account: &mut Account) {
        let slot = id as usize % SLOTS;
        self.0.change(id / PAGE_IDS, account, &mut |page, account| {
            let old = page.as_deref().unwrap_or(&[0; HEAD]);
            let [start, end, used] = [slot, slot + 1, SLOTS].map(|slot| HEAD + offset(old, slot));
            let (from, to) = (start + at, end.min(start + at + removed));
            assert!(at + new.len() + (end - to) <= RUN_BYTES_MAX);
            let needed = used + new.len() - (to - from);
            let shift =
                |page: &mut [u8]| shift_offsets(&mut page[2 * (slot + 1)..HEAD], needed.wrapping_sub(used));
            let own = page.as_mut().and_then(Arc::get_mut);
            // A page that is filled in order gets room for its other runs, and loses what is left at the last one.
            let is_appended = own.is_some() && start == used && needed > used;
            let spare = if is_appended { (new.len() * (SLOTS - 1 - slot)).min(needed) } else { 0 };
            let len_max = if is_appended && spare == 0 { fitted(needed) } else { fitted(2 * needed) };
            if let Some(own) = own.filter(|own| needed > HEAD && (needed..=len_max).contains(&own.len())) {
                own.copy_within(to..used, from + new.len());
                own[from..from + new.len()].copy_from_slice(new);
                return shift(own);
            }
            let old = page.take().inspect(|old| account.remove(old));
            let old = old.as_deref().unwrap_or(&[0; HEAD]);
            if needed > HEAD {
                *page = Some(account.add(joined(
                    fitted(needed + spare),
                    &[&old[..from], new, &old[to..used]],
                    shift,
                )));
            }
        });
    }
}

#[inline(always)]
pub(super) fn run_in(page: &[u8], id: u32) -> &[u8] {
    let Some((head, runs)) = page.split_first_chunk::<HEAD>() else { return &[] };
    let slot = id as usize % SLOTS;
    &runs[offset(head, slot)..offset(head, slot + 1)]
}

#[inline]
fn offset(head: &[u8], slot: usize) -> usize {
    u16::from_le_bytes([head[2 * slot], head[2 * slot + 1]]).into()
}

/// The length of a page that fills its class of the allocator.
fn fitted(len: usize) -> usize {
    allocated(COUNTS + len) - COUNTS
}

#[cfg(test)]
impl Runs {
    pub fn recount(&self) -> usize {
        self.0.recount(super::account::bytes_of)
    }
}
