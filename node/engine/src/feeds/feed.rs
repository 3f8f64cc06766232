//! What a node holds of one feed: the outboxes of its slots, the positions of its streams, and counters.

use super::trim::Gaps;
use changes::{FeedId, Outbox, Position};
use proto::{Slot, lock};
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize};
use std::sync::{Mutex, OnceLock};
use storage::Stream;

/// Memory is taken for so many slots at a time.
const CHUNK_SLOTS: usize = u64::BITS as usize;

pub struct ChangeFeed {
    pub id: FeedId,
    /// By part: the key of its stream, and the slot of that key.
    pub streams: Vec<(Vec<u8>, Slot)>,
    outboxes: BySlot<Outbox>,
    /// By source slot. Each belongs to the slot of its stream.
    positions: BySlot<Position>,
    /// A bit for each outbox that has something to send.
    waiting: Box<[AtomicU64]>,
    /// By part.
    stream_states: Box<[StreamState]>,
    /// In all outboxes.
    bytes: AtomicUsize,
    /// Since when expiry has found it behind with its delivery. 0: it is not.
    pub(super) behind_since_ms: AtomicI64,
    pub tally: Tally,
}

/// What this process knows of one stream. None of it is replicated: without it a consumer gets at most one gap more.
#[derive(Default)]
pub(crate) struct StreamState {
    /// Of its entries. 0: it is not at this node, or cannot be trimmed here.
    pub bytes: AtomicUsize,
    /// This node has had changes that have no entries, and owes the stream a gap.
    pub is_interrupted: AtomicBool,
    /// Its next entries follow those that it has, or a gap stands between them.
    pub is_continued: AtomicBool,
    pub gaps: Mutex<Gaps>,
}

/// Counters of this process.
#[derive(Default)]
pub struct Tally {
    /// Entries that were added to streams here.
    pub added: AtomicU64,
    /// Entries of writes here that had no room.
    pub lost: AtomicU64,
    /// Gaps that were added to streams here.
    pub gaps: AtomicU64,
    /// Entries that were trimmed here before some group had read them.
    pub trimmed: AtomicU64,
    /// When one of the last three has last grown. 0: never.
    pub last_loss_ms: AtomicI64,
}

impl Tally {
    /// Adds to one of its counters of what some consumer will miss.
    pub(crate) fn count_loss(&self, counter: &AtomicU64, count: u64, now_ms: i64) {
        if count > 0 {
            counter.fetch_add(count, Relaxed);
            self.last_loss_ms.store(now_ms, Relaxed);
        }
    }
}

struct BySlot<T>(Box<[OnceLock<Box<[Mutex<T>]>>]>);

impl<T: Default> BySlot<T> {
    fn new() -> BySlot<T> {
        BySlot((0..Slot::COUNT / CHUNK_SLOTS).map(|_| OnceLock::new()).collect())
    }

    fn read<R>(&self, slot: Slot, look: impl FnOnce(&T) -> R) -> R {
        match self.0[slot.index() / CHUNK_SLOTS].get() {
            Some(chunk) => look(&lock(&chunk[slot.index() % CHUNK_SLOTS])),
            None => look(&T::default()),
        }
    }

    fn change<R>(&self, slot: Slot, change: impl FnOnce(&mut T) -> R) -> R {
        let new = || (0..CHUNK_SLOTS).map(|_| Mutex::default()).collect();
        change(&mut lock(&self.0[slot.index() / CHUNK_SLOTS].get_or_init(new)[slot.index() % CHUNK_SLOTS]))
    }

    fn bytes(&self) -> usize {
        self.0.iter().filter(|chunk| chunk.get().is_some()).count() * CHUNK_SLOTS * size_of::<Mutex<T>>()
    }
}

impl ChangeFeed {
    pub(super) fn new(id: FeedId) -> ChangeFeed {
        let with_slot = |key: Vec<u8>| (key.clone(), Slot::of_key(&key));
        ChangeFeed {
            streams: (0..id.parts).map(|part| with_slot(id.stream(part))).collect(),
            stream_states: (0..id.parts).map(|_| StreamState::default()).collect(),
            id,
            outboxes: BySlot::new(),
            positions: BySlot::new(),
            waiting: (0..Slot::COUNT / CHUNK_SLOTS).map(|_| AtomicU64::new(0)).collect(),
            bytes: AtomicUsize::new(0),
            behind_since_ms: AtomicI64::new(0),
            tally: Tally::default(),
        }
    }

    /// Whether a key is one of its streams.
    #[inline]
    pub(super) fn has_stream(&self, db: u16, key: &[u8]) -> bool {
        let part = match key.strip_prefix(&self.id.name[..]).filter(|_| db == self.id.db) {
            Some([]) => Some(0),
            Some([b':', digits @ ..]) => crate::text::number::parse_u64(digits),
            _ => None,
        };
        part.and_then(|part| self.streams.get(part as usize)).is_some_and(|(own, _)| own == key)
    }

    /// The key of the stream that gets the entries of a slot.
    pub(super) fn stream_for(&self, slot: Slot) -> &[u8] {
        &self.streams[usize::from(self.id.part_of(slot))].0
    }

    pub fn read_outbox<R>(&self, slot: Slot, look: impl FnOnce(&Outbox) -> R) -> R {
        self.outboxes.read(slot, look)
    }

    pub(super) fn change_outbox<R>(&self, slot: Slot, change: impl FnOnce(&mut Outbox) -> R) -> R {
        self.outboxes.change(slot, |outbox| {
            let (bytes, was_waiting) = (outbox.bytes(), outbox.is_waiting());
            let result = change(outbox);
            self.bytes.fetch_add(outbox.bytes().wrapping_sub(bytes), Relaxed);
            if outbox.is_waiting() != was_waiting {
                self.waiting[slot.index() / CHUNK_SLOTS].fetch_xor(1 << (slot.index() % CHUNK_SLOTS), SeqCst);
            }
            result
        })
    }

    pub(super) fn drop_outbox(&self, slot: Slot) {
        if self.read_outbox(slot, Outbox::is_used) {
            self.change_outbox(slot, std::mem::take);
        }
    }

    pub(crate) fn stream_state(&self, part: u16) -> &StreamState {
        &self.stream_states[usize::from(part)]
    }

    pub(super) fn stream_sizes(&self) -> impl Iterator<Item = usize> {
        self.stream_states.iter().map(|state| state.bytes.load(Relaxed))
    }

    /// Keys change here without entries for this stream. It gets a gap when this node runs the feed again, and needs no other.
    pub(super) fn interrupt(&self, part: u16) {
        let state = self.stream_state(part);
        if !state.is_interrupted.load(Relaxed) {
            state.is_interrupted.store(true, Relaxed);
            state.is_continued.store(true, Relaxed);
        }
    }

    /// Whether the caller has to add that gap.
    pub(super) fn take_interruption(&self, part: u16) -> bool {
        let is_interrupted = &self.stream_state(part).is_interrupted;
        is_interrupted.load(Relaxed) && is_interrupted.swap(false, Relaxed)
    }

    /// Whether a locked stream has had entries of which the feed has no positions, as after a restore.
    pub(crate) fn lacks_gap(&self, part: u16, stream: &Stream) -> bool {
        let is_continued = &self.stream_state(part).is_continued;
        if is_continued.load(Relaxed) || stream.log.entries_added == 0 {
            return false;
        }
        let has_positions = self.id.slots_of(part).any(|slot| self.position(slot).number > 0);
        is_continued.fetch_or(has_positions, Relaxed);
        !has_positions
    }

    pub(crate) fn position(&self, source: Slot) -> Position {
        self.positions.read(source, |position| *position)
    }

    pub(crate) fn set_position(&self, source: Slot, position: Position) {
        self.positions.change(source, |own| *own = position);
    }

    /// The positions of those of its streams whose keys are in a slot.
    pub(super) fn positions_in(&self, slot: Slot) -> impl Iterator<Item = (Slot, Position)> {
        let parts = (0..self.id.parts).filter(move |part| self.streams[usize::from(*part)].1 == slot);
        let all = parts.flat_map(|part| self.id.slots_of(part)).map(|source| (source, self.position(source)));
        all.filter(|(_, position)| position.number > 0)
    }

    pub(super) fn drop_positions_in(&self, slot: Slot) {
        self.positions_in(slot).for_each(|(source, _)| self.set_position(source, Position::default()));
    }

    /// The slots whose outboxes have something to send, in ascending order.
    pub fn waiting_slots(&self) -> impl Iterator<Item = Slot> {
        self.waiting.iter().enumerate().flat_map(|(chunk, bits)| {
            let rests =
                std::iter::successors(Some(bits.load(SeqCst)), |bits| Some(bits & bits.wrapping_sub(1)));
            let lowest =
                move |bits: u64| Slot::new((chunk * CHUNK_SLOTS) as u16 + bits.trailing_zeros() as u16);
            rests.take_while(|bits| *bits != 0).filter_map(lowest)
        })
    }

    pub fn waiting_bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// With its tables.
    pub(super) fn memory_bytes(&self) -> usize {
        self.waiting_bytes() + self.outboxes.bytes() + self.positions.bytes()
    }
}
