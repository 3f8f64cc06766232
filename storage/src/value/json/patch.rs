//! One change of a document where it is: what stands behind it moves, and the arrays and objects around it get their new lengths. So
//! a counter, or an element at the end, costs the same in a document of any size.

use super::write::head;
use super::{Change, Item, Json, Limit, Members, View};
use smallvec::SmallVec;
use std::ops::Range;

/// A change that fits its document.
pub struct Patch {
    range: Range<usize>,
    bytes: Vec<u8>,
    /// The arrays and objects around it, from the root on.
    around: SmallVec<[Head; 3]>,
}

struct Head {
    range: Range<usize>,
    is_object: bool,
    /// Of the content before the change.
    len: usize,
    /// Members after it.
    count: usize,
}

impl Head {
    fn of(item: Item<'_>) -> (Head, Members<'_>) {
        let (View::Array(members) | View::Object(members)) = item.view() else {
            panic!("no value begins there")
        };
        let Members { at, is_object, count, .. } = members;
        (Head { range: item.at..at, is_object, len: members.bytes.len() - at, count }, members)
    }
}

impl Json {
    /// What it takes to change the value that begins `at` this place.
    pub fn patch(&self, at: usize, change: Change) -> Result<Patch, Limit> {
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
        let depth = around.len() + change.depth();
        let (range, bytes) = match (change, around.last_mut()) {
            (Change::Keep, _) | (Change::Remove, None) => (at..at, Vec::new()),
            (Change::Remove, Some(parent)) => {
                parent.count -= 1;
                (begin..item.end(), Vec::new())
            }
            (Change::Replace(bytes), _) => (at..item.end(), bytes),
            (Change::Splice(splice), _) => {
                let (head, members) = Head::of(item);
                around.push(Head { count: splice.count, ..head });
                (members.at + splice.range.start..members.at + splice.range.end, splice.bytes)
            }
        };
        Limit::check(depth, self.bytes(), self.bytes() - range.len() + bytes.len())?;
        Ok(Patch { range, bytes, around })
    }

    /// The document has not changed since [`Json::patch`]. It is copied if it has other owners.
    pub fn apply(&mut self, patch: Patch) {
        let before = self.bytes();
        self.0.splice(patch.range, &patch.bytes);
        for Head { range, is_object, len, count } in patch.around.into_iter().rev() {
            self.0.splice(range, &head(is_object, len + self.bytes() - before, count));
        }
    }
}
