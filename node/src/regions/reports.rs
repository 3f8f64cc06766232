//! Which slots of a link send a batch that is only a report. Reports let regions forget what they all have.
//!
//! A report costs both sides about as much as a write. If all 16,384 slots sent one at each beat, that would be most of the work of a
//! node with few writes. So they take turns while changes arrive or leave, and all go when there is nothing else to do.

use engine::regions::SlotSet;
use proto::Slot;

/// Reports at each beat however few changes arrive. Choice: about a per cent of a core. All slots then have a turn in eight seconds.
const REPORTS_MIN: u64 = 1024;
/// So many records that arrive allow one more report. So ledgers hold about as many entries for each slot, or those of a few beats.
const RECORDS_PER_REPORT: u64 = 32;

/// See the module's head.
#[derive(Default)]
pub struct Reports {
    /// The slots that wait for their turn.
    pub waiting: SlotSet,
    /// The number of the first slot of the next turn.
    next: u16,
    /// The node's count of received records at the last beat.
    received: u64,
}

impl Reports {
    /// At a beat: moves the slots whose turn it is to `due`. `received`: the node's count. `has_sent`: changes have left since the last beat.
    pub fn take_turn(&mut self, received: u64, has_sent: bool, due: &mut SlotSet) {
        let arrived = received - std::mem::replace(&mut self.received, received);
        let count =
            if arrived > 0 || has_sent { REPORTS_MIN + arrived / RECORDS_PER_REPORT } else { u64::MAX };
        let mut slots = Vec::from_iter(self.waiting.iter());
        let passed = slots.partition_point(|slot| slot.number() < self.next);
        slots.rotate_left(passed);
        for slot in slots.into_iter().take(count.min(Slot::COUNT as u64) as usize) {
            self.waiting.remove(slot);
            due.insert(slot);
            self.next = slot.number() + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_take_turns_while_changes_arrive_and_all_go_afterwards() {
        let (mut reports, mut due) = (Reports::default(), SlotSet::default());
        for beat in 1..=8 {
            reports.waiting = SlotSet::all();
            reports.take_turn(beat * 1024 * RECORDS_PER_REPORT, false, &mut due);
            assert_eq!(due.len() as u64, beat * 2048);
        }
        let mut due = SlotSet::default();
        reports.waiting = SlotSet::all();
        reports.take_turn(reports.received, true, &mut due);
        assert_eq!(due.len(), 1024);
        reports.take_turn(reports.received, false, &mut due);
        assert!(due == SlotSet::all() && reports.waiting.is_empty());
    }
}
