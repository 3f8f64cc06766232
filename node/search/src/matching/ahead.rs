//! Brings into the CPU's cache what matching and scoring are about to read. Each page needs a few lines of memory that lie far apart,
//! and would wait for them one by one. Here they are read for many pages side by side. No result depends on any of this.

use crate::bits::PAGE;
use crate::index::table::{Page, Table};
use crate::matching::matcher::{Matcher, MatcherKind};
use smallvec::SmallVec;
use std::hint::black_box;

/// Pages at a time. A choice: what is read for them fits into the first-level cache.
const PAGES: usize = 16;
/// A query with so few matches knows them ahead.
const FEW: usize = 128;
/// Matches of a page, on average, from which on nearly all pages are read.
const IN_PAGE_MIN: usize = 4;
/// Parts of one matcher that are looked at. More would push each other out of the cache.
const PARTS_MAX: usize = 8;

/// Called before page `from` is read. Returns the page at which it is to be called again.
pub fn touch(matcher: &Matcher, table: &Table, from: usize) -> usize {
    if matcher.size <= FEW {
        let mut documents = SmallVec::<[u32; FEW]>::new();
        each_candidate(matcher, &mut |document| {
            documents.extend((document < table.given).then_some(document))
        });
        touch_documents(table, documents.iter().copied());
    } else if matcher.size >= IN_PAGE_MIN * table.pages.len() {
        let pages = &table.pages[from..table.pages.len().min(from + PAGES)];
        black_box(pages.iter().fold(0, |all, page| all ^ page.touch(PAGE)));
        touch_lists(matcher, from, pages);
        return from + PAGES;
    }
    usize::MAX
}

/// Reads what matching and scoring need of these documents.
#[inline]
pub fn touch_documents(table: &Table, documents: impl Iterator<Item = u32>) {
    let places = documents.map(|document| table.page(document));
    black_box(places.fold(0, |all, (page, place)| all ^ page.touch(place)));
}

/// The documents of the rarest lists.
fn each_candidate(matcher: &Matcher, each: &mut impl FnMut(u32)) {
    match &matcher.kind {
        MatcherKind::Word { reader, .. } if reader.len() <= FEW => {
            reader.short_list().into_iter().flatten().for_each(|(document, _)| each(document))
        }
        MatcherKind::And { parts, order, .. } => each_candidate(&parts[order[0]], each),
        MatcherKind::Or(parts) => parts.iter().take(PARTS_MAX).for_each(|part| each_candidate(part, each)),
        _ => {}
    }
}

fn touch_lists(matcher: &Matcher, from: usize, pages: &[Page]) {
    match &matcher.kind {
        MatcherKind::Word { reader, .. } => reader.touch(from..from + pages.len()),
        &MatcherKind::Range { field, low, high } => {
            let numbers = || pages.iter().filter_map(|page| page.columns.numbers.get(field));
            black_box(numbers().fold(0, |all, numbers| all ^ numbers.touch_marks()));
            black_box(numbers().fold(0, |all, numbers| all ^ numbers.touch_range(low, high)));
        }
        _ => matcher.parts().iter().take(PARTS_MAX).for_each(|part| touch_lists(part, from, pages)),
    }
}
