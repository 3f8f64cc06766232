//! What all threads of a node know of regions: which there are, the ledgers of the slots, and which of these have news.

use super::home::Terms;
use super::losses::{Losses, Stage};
use super::prefetch::Hints;
use super::recall::Recalls;
use super::slot_set::{Marks, SlotSet};
use super::writers::Writers;
use proto::lock;
use proto::{Slot, WallMs};
use regions::{
    Conflict, LastSet, Members, Phase, Positions, Received, Region, RegionSet, Registry, SlotLedger, Tenure,
};
use std::collections::BTreeMap;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

/// Conflicts that are kept for REGION CONFLICTS, and the bytes of each key and item there.
const CONFLICTS_MAX: usize = 128;
const CONFLICT_NAME_BYTES_MAX: usize = 256;

/// See the module's head. It takes memory only once the node has been in a region.
#[derive(Default)]
pub struct Regions {
    terms: Mutex<BTreeMap<u64, Terms>>,
    registry: Mutex<Option<Arc<Registry>>>,
    /// What commands need of the registry: see [`Regions::set_registry`].
    members: AtomicU64,
    id: AtomicU64,
    slots: OnceLock<Box<Slots>>,
    /// Some slot has a ledger.
    has_ledgers: AtomicBool,
    /// A slot has lost changes that another region counts on, and that region cannot fill it again.
    pub is_behind: AtomicBool,
    #[doc(hidden)]
    pub losses: Losses,
    pub(super) writers: Writers,
    #[doc(hidden)]
    pub takeovers: super::takeover::Takeovers,
    /// With a lower `maxmemory` another region would keep a key for longer than this node does. 0: that is not known yet, so it may.
    #[doc(hidden)]
    pub evicts_for_all_from: AtomicU64,
    #[doc(hidden)]
    pub recalls: Recalls,
    /// Some region has not been heard of for long.
    #[doc(hidden)]
    pub is_cut_off: AtomicBool,
    /// The changes that are kept for an unreachable region exceed `region-ledger-max`, so writes are refused.
    #[doc(hidden)]
    pub is_ledger_full: AtomicBool,
    pub conflicts: AtomicU64,
    pub type_conflicts: AtomicU64,
    pub revived: AtomicU64,
    last_conflicts: Mutex<VecDeque<NotedConflict>>,
    /// Records in the batches of all regions.
    pub received_records: AtomicU64,
    /// By region: the bytes of its batches, and how far the last one was ahead of this node's clock.
    pub received_bytes: [AtomicU64; Region::COUNT as usize],
    pub ahead_ms: [AtomicI64; Region::COUNT as usize],
}

struct Slots {
    lines: Box<[Line]>,
    /// By region: slots with writes for it; slots that have only something to report or to pass on; and those of the latter for whose
    /// cut nobody waits.
    written: [Marks; Region::COUNT as usize],
    received: [Marks; Region::COUNT as usize],
    reportable: [Marks; Region::COUNT as usize],
    /// Slots that may have records to forget.
    untidy: Marks,
}

#[derive(Default)]
#[repr(C, align(128))] // `prefetch.rs` knows the order
pub(super) struct Line {
    pub hints: Hints,
    cell: Mutex<Cell>,
}

const _: () = assert!(size_of::<Line>() == 384);

/// What belongs to one slot.
#[derive(Default)]
#[repr(C)]
pub(super) struct Cell {
    /// Snapshots share it.
    pub ledger: Option<Arc<SlotLedger>>,
    /// `None`: it begins when the ledger is next used by a primary.
    pub tenure: Option<Tenure>,
    /// Counts its pieces, writers and full resyncs. A cursor holds for as long as this stays.
    pub generation: u64,
    /// The connection that fills it.
    pub filler: u64,
    /// A stream was written in it, so readers may wait for its cut.
    pub has_streams: bool,
    /// This process has begun a writer with the present ledger.
    pub has_writer: bool,
    pub last_set: LastSet,
}

impl Cell {
    /// For the slot's primary, to read.
    pub fn tenure(&mut self) -> (&SlotLedger, &mut Tenure) {
        let slot = self.ledger.get_or_insert_default();
        (slot, self.tenure.get_or_insert_with(|| Tenure::new(&slot.ledger)))
    }
    /// For the slot's primary, to change.
    #[inline]
    pub fn open(&mut self) -> (&mut SlotLedger, &mut Tenure) {
        self.last_set.clear();
        let slot = Arc::make_mut(self.ledger.get_or_insert_default());
        let tenure = self.tenure.get_or_insert_with(|| Tenure::new(&slot.ledger));
        (slot, tenure)
    }
    pub fn replace(&mut self, ledger: Option<Arc<SlotLedger>>) -> Option<Arc<SlotLedger>> {
        self.last_set.clear();
        (self.tenure, self.generation, self.has_writer) = (None, self.generation + 1, false);
        std::mem::replace(&mut self.ledger, ledger)
    }
    pub fn is_filled(&self) -> bool {
        self.ledger.as_ref().is_some_and(|slot| slot.is_filled())
    }
}

/// The ledgers of one instant.
pub type Ledgers = Vec<(Slot, Arc<SlotLedger>)>;

/// Figures of all ledgers.
#[derive(Clone, Copy, Default, Debug)]
pub struct Totals {
    pub items: u64,
    pub unsettled: u64,
    pub bytes: u64,
}

#[derive(Clone, Debug)]
pub struct NotedConflict {
    pub at: WallMs,
    pub conflict: Conflict,
}

// The bits of `members` above the three fields of `Members`.
const ON: u64 = 1 << 40;
const FILLING: u64 = 1 << 41;
const TAKES_NO_WRITES: u64 = 1 << 42;
const TAKES_NO_BATCHES: u64 = 1 << 43;
const WRITERS: u64 = 1 << 44;

/// Returns whether one of the marks is new.
fn mark(by_region: &[Marks], slot: Slot, regions: RegionSet) -> bool {
    regions.iter().fold(false, |is_new, region| is_new | by_region[usize::from(region.number())].mark(slot))
}

impl Regions {
    pub fn registry(&self) -> Option<Arc<Registry>> {
        lock(&self.registry).clone()
    }

    /// On a primary only under the exclusive global lock.
    pub fn set_registry(&self, registry: Option<Registry>) {
        let bits = registry.as_ref().map_or(0, |registry| {
            let Members { me, others, lost } = registry.members();
            let [others, lost] = [others, lost].map(|set| u64::from(set.to_bits()));
            let phase = match registry.phase {
                Phase::Online => 0,
                Phase::Filling(_) => FILLING,
                Phase::Leaving => TAKES_NO_WRITES,
                Phase::Joining | Phase::Behind => TAKES_NO_WRITES | TAKES_NO_BATCHES,
            };
            let writers = if registry.has_writers() { WRITERS } else { 0 };
            ON | phase | writers | u64::from(me.number()) << 32 | lost << 16 | others
        });
        let mut current = lock(&self.registry);
        self.id.store(registry.as_ref().map_or(0, |registry| registry.own().id), Relaxed);
        if self.members.swap(bits, Relaxed) != bits && bits != 0 {
            self.mark_all_untidy();
        }
        self.writers.keep_only(registry.as_ref().map(|own| own.members().others).unwrap_or_default());
        if bits == 0 || bits & TAKES_NO_BATCHES != 0 {
            self.is_behind.store(false, Relaxed);
            self.losses.retain(|_, _| false);
        }
        *current = registry.map(Arc::new);
    }

    #[inline]
    pub fn is_on(&self) -> bool {
        self.members.load(Relaxed) != 0
    }
    /// Whether some commands of clients are refused.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.members.load(Relaxed) & (FILLING | TAKES_NO_WRITES) != 0
            || self.losses.has_closed()
            || self.is_ledger_full.load(Relaxed)
    }
    /// See [`Registry::has_writers`].
    #[doc(hidden)]
    #[inline]
    pub fn has_writers(&self) -> bool {
        self.members.load(Relaxed) & WRITERS != 0
    }
    pub(super) fn takes_batches(&self) -> bool {
        self.members.load(Relaxed) & TAKES_NO_BATCHES == 0
    }
    pub(super) fn takes_writes(&self) -> bool {
        self.members.load(Relaxed) & TAKES_NO_WRITES == 0
    }
    pub(crate) fn is_filling(&self) -> bool {
        self.members.load(Relaxed) & FILLING != 0
    }
    /// Whether the slot waits for the keys that other regions have.
    pub fn is_unfilled(&self, slot: Slot) -> bool {
        self.losses.stage(slot) >= Some(Stage::Closed) || self.is_filling() && !self.cell(slot).is_filled()
    }
    /// Of this region.
    pub(super) fn id(&self) -> u64 {
        self.id.load(Relaxed)
    }
    pub(super) fn members(&self) -> Members {
        let bits = self.members.load(Relaxed);
        let me = Region::new((bits >> 32) as u8).expect("it was one");
        Members {
            me,
            others: RegionSet::from_bits(bits as u16),
            lost: RegionSet::from_bits((bits >> 16) as u16),
        }
    }

    #[inline]
    fn slots(&self) -> &Slots {
        self.slots.get_or_init(|| {
            Box::new(Slots {
                lines: Slot::all().map(|_| Line::default()).collect(),
                written: Default::default(),
                received: Default::default(),
                reportable: Default::default(),
                untidy: Marks::default(),
            })
        })
    }
    #[inline]
    pub(super) fn line(&self, slot: Slot) -> &Line {
        &self.slots().lines[slot.index()]
    }
    #[inline]
    pub(super) fn cell(&self, slot: Slot) -> MutexGuard<'_, Cell> {
        lock(&self.line(slot).cell)
    }
    pub(super) fn cell_if_free(&self, slot: Slot) -> Option<MutexGuard<'_, Cell>> {
        self.line(slot).cell.try_lock().ok()
    }
    /// As [`Regions::cell`], for the slot's primary, which may change it or tell of it.
    #[inline]
    pub(super) fn cell_to_use(&self, slot: Slot) -> MutexGuard<'_, Cell> {
        let mut cell = self.cell_to_fill(slot);
        if !cell.has_writer {
            self.begin_writer_if_due(slot, &mut cell);
        }
        cell
    }
    /// As [`Regions::cell`], for who may give the slot the ledger of another copy.
    #[inline]
    pub(super) fn cell_to_fill(&self, slot: Slot) -> MutexGuard<'_, Cell> {
        if !self.has_ledgers() {
            self.has_ledgers.store(true, Relaxed);
        }
        self.cell(slot)
    }
    pub fn has_ledgers(&self) -> bool {
        self.has_ledgers.load(Relaxed)
    }
    pub fn has_ledger(&self, slot: Slot) -> bool {
        self.has_ledgers() && self.cell(slot).ledger.is_some()
    }

    /// The ledgers of some slots. Under the exclusive global lock they are those of one instant.
    pub fn ledgers(&self, slots: impl Iterator<Item = Slot>) -> Ledgers {
        let slots = slots.take_while(|_| self.has_ledgers());
        slots.filter_map(|slot| Some((slot, self.cell(slot).ledger.clone()?))).collect()
    }
    /// The ledgers with which a new region is to begin. Under the exclusive global lock.
    pub fn ledgers_for_new_region(&self, slots: impl Iterator<Item = Slot>) -> Ledgers {
        let claimed = |slot| {
            let mut cell = self.cell_to_use(slot);
            let (own, tenure) = cell.tenure();
            tenure.claim(&own.ledger);
            (slot, cell.ledger.clone().expect("it has a tenure"))
        };
        slots.map(claimed).collect()
    }
    /// Puts the ledgers of another in the place of all, or none. Returns what was there.
    pub fn replace_ledgers(&self, next: Option<&Regions>) -> Ledgers {
        let next = next.filter(|next| next.has_ledgers());
        if !self.has_ledgers.swap(next.is_some(), Relaxed) && next.is_none() {
            return Vec::new();
        }
        let replaced = |slot| self.cell(slot).replace(next.and_then(|next| next.cell(slot).ledger.take()));
        let before = Slot::all().filter_map(|slot| Some((slot, replaced(slot)?))).collect();
        self.recalls.note_lacking();
        before
    }

    pub fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        for slot in Slot::all().take_while(|_| self.has_ledgers()) {
            if let Some(own) = &self.cell(slot).ledger {
                totals.items += own.ledger.len() as u64;
                totals.unsettled += own.ledger.unsettled() as u64;
                totals.bytes += own.bytes() as u64;
            }
        }
        totals
    }
    /// What a slot tells a new connection of a region. `None`: it is not filled yet.
    pub fn positions(&self, slot: Slot, sender: Region) -> Option<Positions> {
        let cell = || if self.has_writers() { self.cell_to_use(slot) } else { self.cell(slot) };
        let positions = || cell().ledger.as_ref().map(|own| own.ledger.positions(sender));
        (!self.is_unfilled(slot)).then(|| positions().unwrap_or_default())
    }
    /// The keys that may differ from those of another region: by their changes, or since only this one has evicted them.
    pub fn unsettled_keys(&self, slot: Slot) -> Vec<Vec<u8>> {
        let cell = self.cell(slot);
        let Some(SlotLedger { ledger, .. }) = cell.ledger.as_deref() else { return Vec::new() };
        ledger.unsettled_keys().into_iter().chain(ledger.evicted_keys()).map(<[u8]>::to_vec).collect()
    }

    /// Returns whether some link had taken all earlier writes of the slot.
    pub(super) fn mark_written(&self, slot: Slot, others: RegionSet) -> bool {
        mark(&self.slots().written, slot, others)
    }
    pub(super) fn mark_received(&self, slot: Slot, others: RegionSet) {
        mark(&self.slots().received, slot, others);
    }
    pub(super) fn mark_reportable(&self, slot: Slot, others: RegionSet) {
        mark(&self.slots().reportable, slot, others);
    }
    pub(super) fn mark_untidy(&self, slot: Slot) {
        self.slots().untidy.mark(slot);
    }
    /// For a replica: forgets some of the records that a slot's cut has passed. False: there are more.
    ///
    /// A primary forgets a part at a time, and a replica all at once. So a former primary may hold records of which its successor says no more.
    #[doc(hidden)]
    pub fn forget_passed(&self, slot: Slot) -> bool {
        let mut cell = self.cell(slot);
        let own = cell.ledger.as_mut().filter(|own| own.ledger.unsettled() > 0);
        !own.is_some_and(|own| Arc::make_mut(own).ledger.forget_passed(super::record::FORGOTTEN_MAX))
    }
    fn with_ledgers<T>(&self, look: impl Fn(&SlotLedger) -> T) -> impl Iterator<Item = (Slot, T)> {
        let slots = Slot::all().take_while(|_| self.has_ledgers());
        slots.filter_map(move |slot| Some((slot, look(self.cell(slot).ledger.as_ref()?))))
    }
    pub(super) fn slots_where(&self, is_so: impl Fn(&SlotLedger) -> bool) -> impl Iterator<Item = Slot> {
        self.with_ledgers(is_so).filter(|(_, is_so)| *is_so).map(|(slot, _)| slot)
    }
    #[doc(hidden)]
    pub fn mark_untidy_where(&self, is_due: impl Fn(&SlotLedger) -> bool) {
        self.slots_where(is_due).for_each(|slot| self.mark_untidy(slot));
    }
    /// Of a figure of each ledger.
    #[doc(hidden)]
    pub fn sum_of(&self, figure: impl Fn(&SlotLedger) -> usize) -> usize {
        self.with_ledgers(figure).map(|(_, figure)| figure).sum()
    }
    /// Of the errands that the host has not begun yet, by the id of the client.
    #[doc(hidden)]
    pub fn terms(&self) -> MutexGuard<'_, BTreeMap<u64, Terms>> {
        lock(&self.terms)
    }
    pub fn mark_all_untidy(&self) {
        self.slots().untidy.mark_all();
    }
    /// Adds those of some slots to a set that have been written since the last call for this region.
    pub fn take_written(&self, region: Region, of: &SlotSet, into: &mut SlotSet) {
        self.slots().written[usize::from(region.number())].take(of, into);
    }
    /// The same for slots that have received something.
    pub fn take_received(&self, region: Region, of: &SlotSet, into: &mut SlotSet) {
        self.slots().received[usize::from(region.number())].take(of, into);
    }
    /// The same for those whose reports may wait: they only let regions forget.
    pub fn take_reportable(&self, region: Region, of: &SlotSet, into: &mut SlotSet) {
        self.slots().reportable[usize::from(region.number())].take(of, into);
    }
    pub fn take_untidy(&self, of: &SlotSet, into: &mut SlotSet) {
        self.slots().untidy.take(of, into);
    }

    pub(super) fn count(&self, received: Received, at: WallMs) {
        if received.revived > 0 {
            self.revived.fetch_add(received.revived as u64, Relaxed);
        }
        for mut conflict in received.conflicts {
            (if conflict.name.is_some() { &self.conflicts } else { &self.type_conflicts })
                .fetch_add(1, Relaxed);
            for name in conflict.name.iter_mut().chain([&mut conflict.key]) {
                name.truncate(CONFLICT_NAME_BYTES_MAX);
                name.shrink_to_fit();
            }
            let mut last = lock(&self.last_conflicts);
            last.truncate(CONFLICTS_MAX - 1);
            last.push_front(NotedConflict { at, conflict });
        }
    }
    /// The newest is the first.
    pub fn last_conflicts(&self, count: usize) -> Vec<NotedConflict> {
        lock(&self.last_conflicts).iter().take(count).cloned().collect()
    }
}
