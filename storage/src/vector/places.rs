//! Rows of places of vectors, in pages as those of [`super::rows`]. A place takes two bytes, or three or four if the largest that was
//! put into its page needs them. So links take half the memory below 65,536 vectors, and three quarters below 16 million.
//!
//! A page is widened when a larger place is put into it: no change copies more than one page.

use super::rows::{COUNTS, Paging};
use crate::slab::class_size;
use crate::value::free_in_steps;
use std::sync::Arc;

/// Bytes of a place. Each is read as the most, so a page ends with spare ones.
const SIZE_MIN: usize = 2;
const SIZE_MAX: usize = 4;

/// See the module's head. A row is `width` places; new ones are 0. A copy shares the pages.
#[derive(Clone)]
pub(super) struct Places {
    pages: Vec<Page>,
    width: usize,
    paging: Paging,
    len: u32,
    page_bytes: usize,
}

#[derive(Clone)]
struct Page {
    bytes: Arc<[u8]>,
    /// Bytes of each place.
    size: usize,
}

/// Places one behind the other.
#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    /// With as many behind them as it takes to read the last.
    bytes: &'a [u8],
    size: usize,
}

impl Places {
    pub fn new(width: usize) -> Places {
        // Pages of each size of places then fit a class of the allocator: 8, 12 or 16 KiB.
        let paging = Paging::new(width * SIZE_MAX, 2 * (COUNTS + SIZE_MIN));
        Places { pages: Vec::new(), width, paging, len: 0, page_bytes: 0 }
    }

    /// Number of rows.
    pub fn len(&self) -> u32 {
        self.len
    }
    pub fn heap_bytes(&self) -> usize {
        self.page_bytes + class_size(self.pages.capacity() * size_of::<Page>())
    }

    #[inline]
    pub fn row(&self, row: u32) -> Row<'_> {
        let (page, number) = self.paging.locate(row);
        self.pages[page].places(number * self.width, self.width)
    }

    pub fn set(&mut self, row: u32, at: usize, place: u32) {
        assert!(at < self.width);
        let (page, number) = self.paging.locate(row);
        let size = SIZE_MAX - place.leading_zeros() as usize / 8;
        if size > self.pages[page].size {
            self.remake(page, self.pages[page].len(), size);
        }
        let Page { bytes, size } = &mut self.pages[page];
        let from = (number * self.width + at) * *size;
        Arc::make_mut(bytes)[from..from + *size].copy_from_slice(&place.to_le_bytes()[..*size]);
    }

    /// Adds a row, and returns its number.
    pub fn push(&mut self) -> u32 {
        let (page, number) = self.paging.locate(self.len);
        if self.pages.get(page).is_none_or(|page| page.len() <= number * self.width) {
            let size = self.pages.get(page).map_or(SIZE_MIN, |page| page.size);
            self.remake(page, self.paging.room(page, number) * self.width, size);
        }
        self.len += 1;
        self.len - 1
    }

    /// Gives a page room for `len` places of `size` bytes. One behind the last is added.
    #[cold]
    fn remake(&mut self, page: usize, len: usize, size: usize) {
        let old = self.pages.get(page);
        let new = Page::new(old.into_iter().flat_map(|old| old.places(0, old.len())), len, size);
        self.page_bytes = self.page_bytes + new.heap_bytes() - old.map_or(0, Page::heap_bytes);
        match self.pages.get_mut(page) {
            Some(old) => *old = new,
            None => self.pages.push(new),
        }
    }

    /// Puts the last row into the place of another, and takes it from the end.
    pub fn swap_remove(&mut self, row: u32) {
        let last = self.len - 1;
        for at in 0..self.width {
            let moved = self.row(last).get(at);
            if moved != self.row(row).get(at) {
                self.set(row, at, moved);
            }
            if moved != 0 {
                self.set(last, at, 0);
            }
        }
        self.len = last;
        if self.paging.locate(last).1 == 0 {
            self.page_bytes -= self.pages.pop().expect("the row was in it").heap_bytes();
        }
    }
}

impl Drop for Places {
    /// Page by page, for those who free in pieces.
    fn drop(&mut self) {
        for page in self.pages.drain(..) {
            free_in_steps::freed(1 + (page.bytes.len() >> 8) as u32);
            drop(page);
        }
    }
}

impl Page {
    /// Of `len` places that begin with these.
    fn new(places: impl Iterator<Item = u32>, len: usize, size: usize) -> Page {
        let mut bytes = vec![0; len * size + SIZE_MAX - size];
        for (at, place) in places.enumerate() {
            bytes[at * size..][..SIZE_MAX].copy_from_slice(&place.to_le_bytes());
        }
        Page { bytes: bytes.into(), size }
    }
    fn len(&self) -> usize {
        (self.bytes.len() - SIZE_MAX) / self.size + 1
    }
    fn heap_bytes(&self) -> usize {
        class_size(self.bytes.len() + COUNTS)
    }
    #[inline]
    fn places(&self, from: usize, len: usize) -> Row<'_> {
        Row { bytes: &self.bytes[from * self.size..(from + len - 1) * self.size + SIZE_MAX], size: self.size }
    }
}

impl<'a> Row<'a> {
    #[inline]
    pub fn get(self, at: usize) -> u32 {
        self.behind(at).next().expect("it is within")
    }
    /// Those behind the first ones.
    #[inline]
    pub fn behind(self, count: usize) -> Row<'a> {
        Row { bytes: &self.bytes[count * self.size..], ..self }
    }
    /// Copies as many as `out` has room for.
    #[inline(always)]
    pub fn copy_to(self, out: &mut [u32]) {
        match self.size {
            SIZE_MIN => out
                .iter_mut()
                .zip(self.bytes.as_chunks().0)
                .for_each(|(to, place)| *to = u16::from_le_bytes(*place).into()),
            _ => out.iter_mut().zip(self).for_each(|(to, place)| *to = place),
        }
    }
    #[inline]
    pub fn as_bytes(self) -> &'a [u8] {
        self.bytes
    }
}

impl Iterator for Row<'_> {
    type Item = u32;

    #[inline]
    fn next(&mut self) -> Option<u32> {
        let word = u32::from_le_bytes(*self.bytes.first_chunk()?);
        self.bytes = &self.bytes[self.size.min(SIZE_MAX)..];
        Some(word & u32::MAX >> (8 * (SIZE_MAX - self.size)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vector::tests::Draws;

    fn all(places: &Places) -> Vec<Vec<u32>> {
        (0..places.len()).map(|row| places.row(row).collect()).collect()
    }

    #[test]
    fn places_of_any_size_come_back_and_copies_do_not_change() {
        for (seed, width) in [(1, 1), (2, 33), (3, 300), (4, 8193)] {
            let (mut draws, mut places, mut model) =
                (Draws(seed), Places::new(width), Vec::<Vec<u32>>::new());
            let mut copies = Vec::new();
            for step in 0..3000 {
                let row = draws.below(places.len().max(1));
                match draws.below(if places.len() == 0 { 1 } else { 16 }) {
                    0..3 => {
                        assert_eq!(places.push() as usize, model.len());
                        model.push(vec![0; width]);
                    }
                    3 => {
                        places.swap_remove(row);
                        model.swap_remove(row as usize);
                    }
                    _ => {
                        let (at, bits) = (draws.below(width as u32) as usize, draws.below(step / 100 + 3));
                        let place = (1 << bits) - draws.below(2);
                        places.set(row, at, place);
                        model[row as usize][at] = place;
                    }
                }
                if step % 1000 == 999 {
                    copies.push((places.clone(), model.clone()));
                }
            }
            assert!(copies.iter().all(|(places, model)| all(places) == *model), "{width}");
            (0..places.len()).for_each(|_| places.swap_remove(0));
            assert_eq!(places.page_bytes, 0);
        }
    }

    #[test]
    fn a_page_is_as_wide_as_its_largest_place_needs() {
        let mut places = Places::new(33);
        (0..2 * places.paging.per_page).for_each(|_| _ = places.push());
        for (place, kib) in [(0xFFFF, 8), (0x1_0000, 12), (0xFF_FFFF, 12), (0x100_0000, 16)] {
            places.set(0, 32, place);
            assert_eq!(places.page_bytes, (kib + 8) << 10);
        }
    }
}
