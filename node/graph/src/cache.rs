//! Checked queries by their text. They depend on no graph, so all graphs share them.

use crate::check::program::Program;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use xxhash_rust::xxh3::xxh3_64;

/// It takes no memory before the first query, and never more than [`BYTES_MAX`].
#[derive(Default)]
pub struct Cache {
    sets: Mutex<Sets>,
    /// The bytes of all caches of a node.
    all_bytes: Arc<AtomicUsize>,
}

#[derive(Default)]
struct Sets {
    /// A text belongs to one set. In a set the latest stands first.
    sets: Vec<[Option<Kept>; 4]>,
    bytes: usize,
    /// The set that is emptied next, if room is needed.
    next_victim: usize,
}

struct Kept {
    text: Box<str>,
    checked: Arc<Checked>,
    bytes: usize,
}

pub(crate) struct Checked {
    pub program: Program,
    pub was_long: AtomicBool,
}

impl Cache {
    /// A cache that keeps its bytes added to `all_bytes`.
    #[doc(hidden)]
    pub fn counted_in(all_bytes: Arc<AtomicUsize>) -> Cache {
        Cache { sets: Mutex::default(), all_bytes }
    }

    pub(crate) fn get(&self, text: &str) -> Option<Arc<Checked>> {
        let place = place_of(text)?;
        let mut sets = self.sets.lock().unwrap_or_else(PoisonError::into_inner);
        let set = sets.sets.get_mut(place)?;
        let at = set.iter().flatten().position(|kept| *kept.text == *text)?;
        set[..=at].rotate_right(1);
        set[0].as_ref().map(|kept| kept.checked.clone())
    }

    pub(crate) fn insert(&self, text: &str, checked: &Arc<Checked>) {
        let bytes = BYTES_OF_TEXT * text.len() + checked.program.bytes_beside_text();
        let Some(place) = place_of(text).filter(|_| bytes <= BYTES_MAX / 8) else { return };
        let mut sets = self.sets.lock().unwrap_or_else(PoisonError::into_inner);
        let before = sets.bytes;
        sets.insert(place, Kept { text: text.into(), checked: checked.clone(), bytes });
        self.all_bytes.fetch_add(sets.bytes.wrapping_sub(before), Relaxed);
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        let sets = self.sets.get_mut().unwrap_or_else(PoisonError::into_inner);
        self.all_bytes.fetch_sub(sets.bytes, Relaxed);
    }
}

impl Sets {
    fn insert(&mut self, place: usize, kept: Kept) {
        self.sets.resize_with(SETS, Default::default);
        self.bytes += kept.bytes;
        while self.bytes > BYTES_MAX {
            let victims = std::mem::take(&mut self.sets[self.next_victim]);
            self.bytes -= victims.iter().flatten().map(|kept| kept.bytes).sum::<usize>();
            self.next_victim = (self.next_victim + 1) % SETS;
        }
        self.sets[place].rotate_right(1);
        let oldest = self.sets[place][0].replace(kept);
        self.bytes -= oldest.map_or(0, |kept| kept.bytes);
    }
}

fn place_of(text: &str) -> Option<usize> {
    (text.len() <= TEXT_BYTES_MAX).then(|| xxh3_64(text.as_bytes()) as usize % SETS)
}

/// Choice for both: room for all texts of a few frameworks.
const SETS: usize = 64;
const BYTES_MAX: usize = 4 << 20;
/// Longer texts hold data, and do not come again.
const TEXT_BYTES_MAX: usize = 8 << 10;
/// What a program takes for a byte of its text, about: an expression for every third one.
const BYTES_OF_TEXT: usize = 24;
