//! One change of a document where it is: what stands behind it moves, and the arrays and objects around it get their new lengths. So
//! a counter, or an element at the end, costs the same in a document of any size.

use super::write::head;
use super::{Change, Item, Json, Limit, Members, View};
use smallvec::SmallVec;
use std::ops::Range;

/// Bytes that are moved in some microseconds, and copied to new memory in about a hundred.
const QUICK_BYTES: usize = 256 << 10;

/// A change that fits its document.
pub struct Patch {
    range: Range<usize>,
    bytes: Vec<u8>,
    /// The arrays and objects around it, from the root on.
    around: SmallVec<[Head; 3]>,
}

/// A document has less than 4 GiB. With 64 bits a patch would be too large to be moved without a call.
struct Head {
    range: Range<u32>,
    is_object: bool,
    /// Of the content before the change.
    len: u32,
    /// Members after it.
    count: u32,
}

impl Head {
    #[inline]
    fn of(item: Item<'_>) -> (Head, Members<'_>) {
        let (View::Array(members) | View::Object(members)) = item.view() else {
            panic!("no value begins there")
        };
        let Members { at, is_object, count, .. } = members;
        let (range, len) = (item.at as u32..at as u32, (members.bytes.len() - at) as u32);
        (Head { range, is_object, len, count: count as u32 }, members)
    }
}

impl Json {
    /// What it takes to change the value that begins `at` this place.
    pub fn patch(&self, at: usize, change: Change) -> Result<Patch, Limit> {
        let range = at..Item { at, ..self.root() }.end();
        match (change.depth(), change) {
            // As for most counters: nothing around it changes.
            (0, Change::Replace(bytes)) if bytes.len() == range.len() => {
                Ok(Patch { range, bytes, around: SmallVec::new() })
            }
            (depth, change) => self.patch_with_heads(at, change, depth),
        }
    }

    fn patch_with_heads(&self, at: usize, change: Change, depth: usize) -> Result<Patch, Limit> {
        let (mut item, mut around) = (self.root(), SmallVec::<[Head; 3]>::new());
        // With its name.
        let mut begin = 0;
        while item.at != at {
            let (head, mut members) = Head::of(item);
            around.push(head);
            while members.at <= at {
                begin = members.at;
                item = members.next_item().expect("it is within");
            }
        }
        let depth = around.len() + depth;
        let (range, bytes) = match (change, around.last_mut()) {
            (Change::Keep, _) | (Change::Remove, None) => (at..at, Vec::new()),
            (Change::Remove, Some(parent)) => {
                parent.count -= 1;
                (begin..item.end(), Vec::new())
            }
            (Change::Replace(bytes), _) => (at..item.end(), bytes),
            (Change::Splice(splice), _) => {
                let (head, members) = Head::of(item);
                around.push(Head { count: splice.count as u32, ..head });
                (members.at + splice.range.start..members.at + splice.range.end, splice.bytes)
            }
        };
        Limit::check(depth, self.bytes(), self.bytes() - range.len() + bytes.len())?;
        Ok(Patch { range, bytes, around })
    }

    /// Whether [`Json::apply`] copies and moves little.
    #[inline]
    pub fn is_quick(&self, patch: &Patch) -> bool {
        let len = self.bytes() - patch.range.len() + patch.bytes.len();
        let moved = if len == self.bytes() { 0 } else { self.bytes() - patch.range.end };
        len <= QUICK_BYTES || !self.0.is_copied_for(len) && moved + patch.bytes.len() <= QUICK_BYTES
    }

    /// The document has not changed since [`Json::patch`]. It is copied if it has other owners.
    pub fn apply(&mut self, patch: Patch) {
        let before = self.bytes();
        self.0.splice(patch.range, &patch.bytes);
        for Head { range, is_object, len, count } in patch.around.iter().rev() {
            let head = head(*is_object, *len as usize + self.bytes() - before, *count as usize);
            self.0.splice(range.start as usize..range.end as usize, &head);
        }
    }
}
