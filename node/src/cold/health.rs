//! What is wrong with `cold-dir` besides its speed and its room, and the commands that wait for a lost value. [`super::checkup`]
//! renews it.

use super::reads::{Arrived, Taker};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use storage::{Tier, Wanted};

/// Checkups, a second apart, for which a command waits for a replica's copy. Choice: an in-sync replica needs a fraction of one.
const PATIENCE: u32 = 5;

/// See the module's head.
#[derive(Default)]
pub struct Health {
    pub(super) is_folder_lost: AtomicBool,
    /// Some key's value could not be read, nor at the next checkup.
    pub(super) has_losses: AtomicBool,
}

impl Health {
    /// Files of the store were removed, or the folder cannot be listed.
    pub fn is_folder_lost(&self) -> bool {
        self.is_folder_lost.load(Ordering::Relaxed)
    }
    pub fn has_losses(&self) -> bool {
        self.has_losses.load(Ordering::Relaxed)
    }
}

/// Who waits for values that could not be read: as many at most as wait for reads.
#[derive(Default)]
pub struct AwaitedCopies {
    /// A replica asks which values are lost here.
    pub has_source: AtomicBool,
    waiting: Mutex<Vec<Waiting>>,
}

struct Waiting {
    wanted: Wanted,
    takers: Vec<Arc<dyn Taker>>,
    checkups: u32,
}

impl AwaitedCopies {
    fn waiting(&self) -> MutexGuard<'_, Vec<Waiting>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes over the `takers` of a read that has failed, if a replica may send the value.
    pub(super) fn hold(&self, tier: &Tier, wanted: &Wanted, takers: &mut Vec<Arc<dyn Taker>>) {
        if self.has_source.load(Ordering::Relaxed) && tier.is_lost(wanted.place()) {
            self.waiting().push(Waiting {
                wanted: wanted.clone(),
                takers: std::mem::take(takers),
                checkups: 0,
            });
        }
    }

    pub(super) fn count_checkup(&self) {
        self.waiting().iter_mut().for_each(|one| one.checkups += 1);
    }

    /// Lets those go on whose wait is over. Their commands find the value in memory, or fail.
    pub fn release(&self, tier: &Tier) {
        let has_source = self.has_source.load(Ordering::Relaxed);
        let is_over =
            |one: &mut Waiting| !has_source || one.checkups >= PATIENCE || !tier.is_lost(one.wanted.place());
        let over: Vec<Waiting> = self.waiting().extract_if(.., is_over).collect();
        for Waiting { wanted, takers, .. } in over {
            takers
                .iter()
                .for_each(|taker| taker.take(Box::new(Arrived { wanted: wanted.clone(), value: None })));
        }
    }
    pub(super) fn is_any(&self) -> bool {
        !self.waiting().is_empty()
    }
}
