//! What this node sees of itself, once a second: the samples that `gossip::care` judges.

use crate::env::Env;
use crate::env::task::spawn_local;
use crate::persist::state::PersistRequest;
use crate::shared::Shared;
use gossip::care::{Heal, Pulse, Sample, Vitals};
use proto::Mono;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const PERIOD: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Watch {
    pulse: Pulse,
    next: Mono,
    /// Free bytes and size of the data folder's disk, as last asked for.
    disk: Rc<Cell<Option<(u64, u64)>>>,
    /// The disk has not answered yet: a file server may be out of reach.
    is_asking: Rc<Cell<bool>>,
    taken_us: u64,
}

impl Watch {
    /// What is wrong with this node, when it is time to look.
    pub fn look<E: Env>(&mut self, shared: &Arc<Shared<E>>, now: Mono) -> Option<Vitals> {
        if now < self.next {
            return None;
        }
        let is_first = self.next == Mono(0);
        self.next = now + PERIOD;
        let taken_us = shared.env.taken_us();
        let taken = taken_us.saturating_sub(std::mem::replace(&mut self.taken_us, taken_us));
        let settings = shared.settings();
        // Who writes no files is not in need of a disk.
        let has_files = !settings.saves_nothing();
        let sample = Sample {
            is_log_failing: shared.state.is_log_failing.load(Ordering::Relaxed),
            is_flash_failing: crate::cold::checkup::is_failing(shared),
            disk: self.disk.get().filter(|_| has_files),
            sync: Duration::from_micros(shared.persist.longest_sync_us.swap(0, Ordering::Relaxed)),
            taken_percent: if is_first { 0 } else { (taken * 100 / PERIOD.as_micros() as u64) as u32 },
        };
        if has_files {
            self.ask_for_space(shared);
        }
        let mut vitals = self.pulse.beat(sample);
        if shared.replication.failed_writes().is_ill(now) {
            vitals.0 |= Vitals::WRITE_FAILS.0;
        }
        if self.pulse.needs_room() && settings.heal != Heal::No {
            shared.persist.request(PersistRequest::Relieve);
        }
        Some(vitals)
    }

    fn ask_for_space<E: Env>(&self, shared: &Arc<Shared<E>>) {
        if self.is_asking.replace(true) {
            return;
        }
        let (shared, space, is_asking) = (shared.clone(), self.disk.clone(), self.is_asking.clone());
        spawn_local(async move {
            let disk = shared.env.disk();
            space.set(shared.env.blocking(move || disk.space()).await);
            is_asking.set(false);
        });
    }
}
