//! What all threads see of the mirror.

use super::changes::{Change, change_of};
use super::queue::{Expected, Queue};
use super::reply::{Digest, Rule};
use super::report::Report;
use crate::config::MirrorSettings;
use engine::{Answered, Table, Unit};
use proto::Slot;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::{mpsc, oneshot, watch};

/// How far the mirror is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Phase {
    /// There is no target, or no slot is to be mirrored.
    #[default]
    Off,
    Connecting,
    /// Some slots are still to be copied.
    Copying,
    /// All that is to be mirrored is.
    Mirroring,
}

impl Phase {
    pub fn name(self) -> &'static str {
        match self {
            Phase::Off => "off",
            Phase::Connecting => "connecting",
            Phase::Copying => "copying",
            Phase::Mirroring => "mirroring",
        }
    }
}

#[derive(Default)]
struct Progress {
    phase: Phase,
    target: Option<(String, u16)>,
    percent: u8,
    error: String,
}

/// Slots to be copied, and where the answer goes.
pub struct CopyRequest {
    pub slots: Vec<Slot>,
    /// Version of the payloads that the target reads.
    pub payload_version: u16,
    /// The number of keys, or why there is no copy.
    pub done: oneshot::Sender<Result<u64, String>>,
    /// See [`super::queue::Copy`].
    pub sent: oneshot::Sender<()>,
}

/// See the module's head.
pub struct MirrorState {
    pub queue: Queue,
    pub(super) owners: OwnerChanges,
    /// By id of a command.
    rules: Vec<Rule>,
    table: Table,
    /// The target gets commands of several slots in parts: it is a cluster.
    pub is_split: AtomicBool,
    /// MIRROR RESET was sent: the copy does not wait for a pause that earlier failures have made long.
    pub(super) is_reset: AtomicBool,
    report: Mutex<Report>,
    progress: Mutex<Progress>,
    /// Rings when the configuration or the role has changed. True: the node ends.
    pub changed: watch::Sender<bool>,
    /// To the control thread, which makes snapshots.
    pub copies: mpsc::UnboundedSender<CopyRequest>,
    pub(super) inbox: Mutex<Option<mpsc::UnboundedReceiver<CopyRequest>>>,
}

/// When slots came from other nodes, and went to them.
#[derive(Default)]
pub struct OwnerChanges {
    /// How often some came.
    pub(super) arrivals: AtomicU64,
    /// How many of these times are so long ago that the second system has everything from before.
    pub(super) settled: AtomicU64,
    /// When some went last, in µs as [`Mono`]; 0: never.
    pub(super) lost_at: AtomicU64,
}

impl MirrorState {
    pub fn new(table: &Table) -> MirrorState {
        let (copies, inbox) = mpsc::unbounded_channel();
        MirrorState {
            queue: Queue::default(),
            owners: OwnerChanges::default(),
            rules: table.specs().iter().map(|spec| Rule::of(spec)).collect(),
            table: table.clone(),
            is_split: AtomicBool::new(false),
            is_reset: AtomicBool::new(false),
            report: Mutex::default(),
            progress: Mutex::default(),
            changed: watch::Sender::new(false),
            copies,
            inbox: Mutex::new(Some(inbox)),
        }
    }
    /// Whether the writes of some slot are taken.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.queue.followed() != 0
    }
    pub fn report(&self) -> MutexGuard<'_, Report> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }
    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
    /// What went wrong last.
    pub fn error(&self) -> String {
        self.progress().error.clone()
    }
    /// How far it is with what the configuration says now.
    pub fn phase(&self, settings: &MirrorSettings) -> Phase {
        let progress = self.progress();
        let is_wanted = settings.target.is_some() && settings.percent > 0;
        match progress.phase {
            phase
                if !is_wanted
                    || progress.percent == settings.percent && progress.target == settings.target =>
            {
                phase
            }
            // The mirror's thread has not seen it yet.
            Phase::Copying | Phase::Mirroring if progress.target == settings.target => Phase::Copying,
            _ => Phase::Connecting,
        }
    }
    /// `settings`: those that it has reached this phase with.
    pub(super) fn set_phase(&self, phase: Phase, settings: &MirrorSettings) {
        let mut progress = self.progress();
        progress.phase = phase;
        progress.target.clone_from(&settings.target);
        progress.percent = settings.percent;
    }
    pub fn set_error(&self, error: &str) {
        self.progress().error = error.to_string();
    }
    /// Ends the mirror with the node.
    pub fn stop(&self) {
        self.changed.send_replace(true);
    }

    /// Takes writes as they are in the feed, while their slots are locked. `slot`: `None` for several or none.
    pub fn take_changes(&self, slot: Option<Slot>, unit: &Unit) {
        if let Some(slot) = slot {
            let ops: smallvec::SmallVec<[(u16, &[u8]); 4]> = unit.ops().collect();
            return self.queue.push(&[slot], &ops);
        }
        let takes_many = !self.is_split.load(Ordering::Relaxed);
        let is_followed = |slot: Slot| self.queue.is_followed(slot);
        match change_of(&self.table, unit, takes_many, &is_followed) {
            Change::Whole(slots) => self.queue.push(&slots, &unit.ops().collect::<Vec<_>>()),
            Change::Parts { parts, lost } => {
                parts.iter().for_each(|(slot, db, command)| {
                    self.queue.push(&[*slot], &[(*db, command)]);
                });
                self.queue.give_up(&lost);
            }
            Change::Everything => self.queue.give_up_all(),
        }
    }
}

impl crate::writes::Listener for MirrorState {
    #[inline]
    fn is_listening(&self) -> bool {
        self.is_on()
    }
    fn hear(&self, slot: Option<Slot>, unit: &Unit, _cause: engine::Cause) {
        if !unit.is_mirrored() {
            self.take_changes(slot, unit);
        }
    }
}

impl engine::Mirror for MirrorState {
    fn take(&self, answered: &Answered<'_>) -> bool {
        let Answered { spec, args, reply, slots, db, unit, .. } = *answered;
        let rule = self.rules[spec.id];
        let is_one = slots.len() == 1 || !self.is_split.load(Ordering::Relaxed);
        if rule == Rule::None || !is_one {
            return false;
        }
        if !slots.iter().all(|slot| self.queue.is_followed(*slot)) {
            // Not yet, or no more. Of several slots some may be.
            return slots.len() == 1;
        }
        for expired in unit.expired() {
            self.queue.push(slots, &[expired]);
        }
        let expected = Expected {
            spec,
            rule,
            digest: Digest::of(reply, rule, false),
            is_cut: reply.len() > super::reply::BEGINNING_MAX,
            at_ms: answered.now_ms,
            next_expiry_ms: answered.next_expiry_ms,
        };
        self.queue.push_answered(slots, db, args, (expected, reply));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_just_configured_is_not_reached() {
        let mirror = MirrorState::new(&Table::new(Vec::new()));
        let settings = |port, percent| MirrorSettings {
            target: Some(("host".into(), port)),
            user: String::new(),
            password: String::new(),
            percent,
            queue_bytes: 1,
        };
        assert_eq!(mirror.phase(&settings(1, 30)), Phase::Connecting);
        mirror.set_phase(Phase::Mirroring, &settings(1, 30));
        assert_eq!(mirror.phase(&settings(1, 30)), Phase::Mirroring);
        assert_eq!(mirror.phase(&settings(1, 100)), Phase::Copying);
        assert_eq!(mirror.phase(&settings(2, 30)), Phase::Connecting);
        // Until its thread has seen that there is nothing to do.
        assert_eq!(mirror.phase(&settings(1, 0)), Phase::Mirroring);
    }
}
