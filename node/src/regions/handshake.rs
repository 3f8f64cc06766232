//! How the slots of a link get to their first batch (R35): the link asks for their positions, sends a resync where the other side has a
//! new writer, and asks again. A slot that gets a new writer later, on either side, goes the same way while the others keep sending.

use engine::regions::resync::Mark;
use engine::regions::{Regions, SlotSet};
use proto::Slot;
use regions::{Positions, Region};
use std::collections::VecDeque;

/// Slots in one question. Choice: the answer takes as long as these have records, and other clients wait meanwhile.
const SLOTS_PER_QUESTION: usize = 512;
/// All slots that wait are asked for after so many beats, also if neither side has seen a reason.
const BEATS_PER_RETRY: u64 = 20;

/// See the module's head. It knows only of slots that send no batches.
pub(super) struct Handshake {
    /// Those that are to be asked for.
    due: SlotSet,
    /// Those whose question or resync has no answer yet, or whose answer waits for its turn.
    busy: SlotSet,
    /// By slot, from its last question.
    marks: Vec<Mark>,
    answers: VecDeque<(Slot, Positions)>,
    beats: u64,
}

impl Handshake {
    pub fn new(slots: &SlotSet) -> Handshake {
        let marks = vec![Mark::default(); Slot::COUNT];
        Handshake { due: slots.clone(), busy: SlotSet::default(), marks, answers: VecDeque::new(), beats: 0 }
    }

    /// Has the link ask for a slot, unless it is about to act on an answer.
    pub fn ask(&mut self, slot: Slot) {
        if !self.busy.contains(slot) {
            self.due.insert(slot);
        }
    }
    /// The same if the slot has got a resync or a new writer since its last question.
    pub fn ask_if_changed(&mut self, regions: &Regions, slot: Slot, to: Region) {
        if regions.mark(slot, to) != self.marks[slot.index()] {
            self.ask(slot);
        }
    }
    /// Whether all slots that wait are to be asked for at this beat.
    pub fn is_retry_due(&mut self) -> bool {
        self.beats += 1;
        self.beats.is_multiple_of(BEATS_PER_RETRY)
    }

    /// The slots of the next question. `None`: no slot is due.
    pub fn question(&mut self, regions: &Regions, to: Region) -> Option<SlotSet> {
        if self.due.is_empty() {
            return None;
        }
        let slots: SlotSet = self.due.iter().take(SLOTS_PER_QUESTION).collect();
        for slot in slots.iter() {
            self.marks[slot.index()] = regions.mark(slot, to);
            self.due.remove(slot);
            self.busy.insert(slot);
        }
        Some(slots)
    }

    pub fn push_answer(&mut self, slot: Slot, positions: Positions) {
        self.answers.push_back((slot, positions));
    }
    pub fn answers(&self) -> usize {
        self.answers.len()
    }
    pub fn next_answer(&mut self) -> Option<(Slot, Mark, Positions)> {
        self.answers.pop_front().map(|(slot, positions)| (slot, self.marks[slot.index()], positions))
    }

    /// Nothing is under way for the slot any more.
    pub fn end(&mut self, slot: Slot) {
        self.busy.remove(slot);
    }
}
