//! Checked queries by their text. They depend on no graph, so all graphs share them.

use crate::check::program::Program;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError};
use xxhash_rust::xxh3::xxh3_64;

/// It takes no memory before the first query.
#[derive(Default)]
pub struct Cache {
    /// A text belongs to one set. In a set the latest stands first.
    sets: Mutex<Vec<Set>>,
}

type Set = [Option<(Box<str>, Arc<Checked>)>; 4];

pub(crate) struct Checked {
    pub program: Program,
    pub was_long: AtomicBool,
}

impl Cache {
    pub(crate) fn get(&self, text: &str) -> Option<Arc<Checked>> {
        self.with_set(text, |set| {
            let at = set.iter().flatten().position(|(known, _)| **known == *text)?;
            set[..=at].rotate_right(1);
            set[0].as_ref().map(|(_, checked)| checked.clone())
        })
    }

    pub(crate) fn insert(&self, text: &str, checked: &Arc<Checked>) {
        self.with_set(text, |set| {
            set.rotate_right(1);
            set[0].replace((text.into(), checked.clone()))
        });
    }

    fn with_set<T>(&self, text: &str, act: impl FnOnce(&mut Set) -> Option<T>) -> Option<T> {
        let hash = (text.len() <= TEXT_BYTES_MAX).then(|| xxh3_64(text.as_bytes()))?;
        let mut sets = self.sets.lock().unwrap_or_else(PoisonError::into_inner);
        sets.resize_with(SETS, Set::default);
        act(&mut sets[hash as usize % SETS])
    }
}

/// Choice: room for all texts of a few frameworks.
const SETS: usize = 64;
/// Longer texts hold data, and do not come again.
const TEXT_BYTES_MAX: usize = 8 << 10;
