//! The memory that the documents of all indexes take, for `maxmemory`. It is up to date after each write, so an eviction sees at once
//! what it has freed.

use super::Generation;
use super::shelf::Shelf;
use proto::lock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// In bytes, about.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Room {
    /// With documents that have ended, and generations that are being filled.
    pub held: usize,
    /// What is left of that after a renewal.
    pub needed: usize,
}

impl Room {
    /// Whether a renewal is worth its work when memory is short. A choice: each document that is written is then indexed five times.
    pub fn is_wasted(self) -> bool {
        self.held > self.needed + self.needed / 4
    }
    /// What is held at the end of such a renewal: two generations, each with some waste.
    pub fn peak(self) -> usize {
        self.needed * 5 / 2
    }
}

#[derive(Default, Debug)]
pub(crate) struct Total {
    held: AtomicUsize,
    needed: AtomicUsize,
}

impl Total {
    #[inline]
    pub fn room(&self) -> Room {
        Room { held: self.held.load(Ordering::Relaxed), needed: self.needed.load(Ordering::Relaxed) }
    }
}

#[derive(Clone, Copy, Default)]
pub(super) enum Role {
    #[default]
    Current,
    Next,
    /// It is freed when the last query has ended.
    Gone,
}

impl Generation {
    pub(super) fn set_role(&self, role: Role) {
        let shelf = self.shelf();
        lock(&self.counted).0 = role;
        self.count_bytes(&shelf);
    }
    pub(super) fn is_gone(&self) -> bool {
        matches!(lock(&self.counted).0, Role::Gone)
    }
    /// Its part of the total.
    pub(super) fn room(&self) -> Room {
        lock(&self.counted).1
    }

    /// After a change of its shelf or its graphs.
    pub(super) fn count_bytes(&self, shelf: &Shelf) {
        self.bytes.store(shelf.bytes(), Ordering::Relaxed);
        let (held, table, (role, before)) = (self.bytes(), &shelf.table, &mut *lock(&self.counted));
        let living_share = table.living as f64 / f64::from(table.given.max(1));
        let now = match role {
            Role::Current if table.given == 0 => Room { held, needed: held },
            Role::Current => Room { held, needed: (held as f64 * living_share) as usize },
            Role::Next => Room { held, needed: 0 },
            Role::Gone => Room::default(),
        };
        let total = &self.common.total;
        total.held.fetch_add(now.held.wrapping_sub(before.held), Ordering::Relaxed);
        total.needed.fetch_add(now.needed.wrapping_sub(before.needed), Ordering::Relaxed);
        *before = now;
    }
}
