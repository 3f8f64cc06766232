//! Rows of equal length in pages that are counted references. A copy shares the pages, and who changes a shared one copies it first.

use crate::slab::class_size;
use crate::value::free_in_steps;
use std::mem::needs_drop;
use std::sync::Arc;

/// Bytes of a page. A change beside a snapshot copies one, and a snapshot takes a reference to each. Long rows have larger ones, since
/// only whole rows fit.
const PAGE_BYTES: usize = 16 << 10;
const PAGE_BYTES_LONG: usize = 64 << 10;
const LONG_ROW: usize = 1 << 10;
/// The counts of a reference stand before its page.
pub(super) const COUNTS: usize = 2 * size_of::<usize>();

/// See the module's head. A row is `width` times a `T`; new ones hold its default.
#[derive(Clone)]
pub struct Rows<T> {
    pages: Vec<Arc<[T]>>,
    width: usize,
    paging: Paging,
    len: u32,
    page_bytes: usize,
}

/// Which rows stand in which page.
#[derive(Clone, Copy)]
pub(super) struct Paging {
    /// Rows of a page, and 2^64 divided by their number.
    pub per_page: u32,
    inverse: u64,
}

impl Paging {
    /// `spare`: bytes of a page that are for no row.
    pub fn new(row_bytes: usize, spare: usize) -> Paging {
        let page_bytes = if row_bytes <= LONG_ROW { PAGE_BYTES } else { PAGE_BYTES_LONG };
        let per_page = ((page_bytes - spare) / row_bytes).max(1) as u32;
        Paging { per_page, inverse: (u64::MAX / u64::from(per_page)).wrapping_add(1) }
    }

    /// The page of a row, and its number there.
    #[inline]
    pub fn locate(self, row: u32) -> (usize, usize) {
        // Multiplying by the inverse is exact for all numbers of 32 bits (Lemire et al. 2019), and quicker than dividing.
        let page = match self.per_page {
            1 => row,
            _ => ((u128::from(self.inverse) * u128::from(row)) >> 64) as u32,
        };
        (page as usize, (row - page * self.per_page) as usize)
    }

    /// Rows of a page that is made for the row with this number in it. The first page begins small, and doubles.
    pub fn room(self, page: usize, number: usize) -> usize {
        if page == 0 { (2 * number + 1).min(self.per_page as usize) } else { self.per_page as usize }
    }
}

impl<T: Clone + Default> Rows<T> {
    pub fn new(width: usize) -> Rows<T> {
        let paging = Paging::new(width * size_of::<T>(), COUNTS);
        Rows { pages: Vec::new(), width, paging, len: 0, page_bytes: 0 }
    }

    pub fn heap_bytes(&self) -> usize {
        self.page_bytes + class_size(self.pages.capacity() * size_of::<Arc<[T]>>())
    }

    /// The page of a row, and where the row begins in it.
    #[inline]
    fn place(&self, row: u32) -> (usize, usize) {
        let (page, number) = self.paging.locate(row);
        (page, number * self.width)
    }

    #[inline]
    pub fn row(&self, row: u32) -> &[T] {
        let (page, from) = self.place(row);
        &self.pages[page][from..from + self.width]
    }
    /// A row to be changed, whose page is no one else's afterwards.
    pub fn row_mut(&mut self, row: u32) -> &mut [T] {
        let (page, from) = self.place(row);
        &mut Arc::make_mut(&mut self.pages[page])[from..from + self.width]
    }

    /// Adds a row, and returns its number.
    pub fn push(&mut self) -> u32 {
        let row = self.len;
        let (page, from) = self.place(row);
        if self.pages.get(page).is_none_or(|page| page.len() < from + self.width) {
            self.grow(page, self.paging.room(page, from / self.width) * self.width);
        }
        self.len += 1;
        row
    }
    #[cold]
    fn grow(&mut self, page: usize, len: usize) {
        let old = if page < self.pages.len() { self.pages.pop() } else { None };
        let old = old.as_deref().unwrap_or_default();
        self.page_bytes += Self::bytes_of(len) - if old.is_empty() { 0 } else { Self::bytes_of(old.len()) };
        let mut new = vec![T::default(); len];
        new[..old.len()].clone_from_slice(old);
        self.pages.push(new.into());
    }
    fn bytes_of(len: usize) -> usize {
        class_size(len * size_of::<T>() + COUNTS)
    }

    /// Puts the last row into the place of another, and takes it from the end.
    pub fn swap_remove(&mut self, row: u32) {
        let last = self.len - 1;
        if row != last {
            let moved = self.row(last).to_vec();
            self.row_mut(row).clone_from_slice(&moved);
        }
        self.row_mut(last).fill(T::default());
        self.len = last;
        if self.place(last).1 == 0 {
            let page = self.pages.pop().expect("the row was in it");
            self.page_bytes -= Self::bytes_of(page.len());
        }
    }
}

impl<T> Drop for Rows<T> {
    /// Page by page, for those who free in pieces.
    fn drop(&mut self) {
        for page in self.pages.drain(..) {
            let objects = if needs_drop::<T>() { page.len() } else { size_of_val(&*page) >> 8 };
            free_in_steps::freed(1 + objects as u32);
            drop(page);
        }
    }
}
