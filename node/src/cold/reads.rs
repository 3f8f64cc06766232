//! Values that commands wait for, and who gets them. [`super::reader`] reads them.
//!
//! Several that want the same value share one read. Each gets a value of its own, since it changes while it is used.

use crossbeam::queue::SegQueue;
use engine::histogram::{self, BUCKETS};
use engine::keys::guests::Guests;
use proto::Mono;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry::{Occupied, Vacant};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use storage::cold::{Place, ReadError};
use storage::{Fetched, Tier, Wanted};
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, mpsc};

/// Values on their way at a time, beyond which commands wait before they ask.
const READS_MAX: usize = 4096;
/// Share of `maxmemory` for values that were read and are not in use yet: one of so many.
const SHARE: u64 = 16;

/// Who gets what was read.
pub trait Taker: Send + Sync {
    fn take(&self, arrived: Box<Arrived>);
}

/// A value that was read.
pub struct Arrived {
    pub wanted: Wanted,
    /// `None`: it cannot be read.
    pub value: Option<Fetched>,
}

impl Taker for mpsc::UnboundedSender<Box<Arrived>> {
    fn take(&self, arrived: Box<Arrived>) {
        // Nobody waits any more.
        let _ = self.send(arrived);
    }
}

/// Values that were read for commands which run next. They are there until [`Readers::release`].
#[derive(Default)]
pub struct HeldValues {
    pub places: Vec<Place>,
    pub bytes: u64,
}

/// What is to be read, and for whom.
#[derive(Default)]
pub struct Readers {
    orders: SegQueue<Wanted>,
    bell: Notify,
    takers: Mutex<BTreeMap<Place, Vec<Arc<dyn Taker>>>>,
    /// Bytes of values that were asked for and are needed yet.
    pub held_bytes: AtomicU64,
    /// Clients that wait for values.
    pub waiting: AtomicU64,
    pub copies: super::health::AwaitedCopies,
    /// Reads that commands have waited for, and how long the recent ones took.
    pub ended: AtomicU64,
    times: Times,
    is_failing: AtomicBool,
}

/// How long reads took, in parts of a microsecond.
struct Times([AtomicU32; BUCKETS]);

impl Default for Times {
    fn default() -> Times {
        Times([const { AtomicU32::new(0) }; BUCKETS])
    }
}

/// The histogram tells no times below 64 apart.
const PARTS: u64 = 64;

impl Readers {
    fn takers(&self) -> MutexGuard<'_, BTreeMap<Place, Vec<Arc<dyn Taker>>>> {
        self.takers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether values of so many bytes may be asked for. One alone always may, however large it is. `maxmemory`: 0 for none.
    pub fn has_room(&self, bytes: u64, maxmemory: u64) -> bool {
        let held = self.held_bytes.load(Ordering::Relaxed);
        let bytes_max = if maxmemory == 0 { u64::MAX } else { maxmemory / SHARE };
        held == 0 || held.saturating_add(bytes) <= bytes_max && self.under_way() < READS_MAX
    }

    /// Values on their way.
    pub fn under_way(&self) -> usize {
        self.takers().len()
    }

    /// Has a value read, and brought to `taker`.
    pub fn ask(&self, wanted: Wanted, taker: Arc<dyn Taker>) {
        match self.takers().entry(wanted.place()) {
            Occupied(mut others) => return others.get_mut().push(taker),
            Vacant(place) => _ = place.insert(vec![taker]),
        }
        self.orders.push(wanted);
        self.bell.notify_one();
    }

    /// Has the values read that commands have noted as wanted, waits for them, and adds them to `held`.
    pub async fn fetch_wanted(&self, guests: &mut Guests, held: &mut HeldValues) {
        self.fetch_these(guests.take_wanted(), guests, held).await;
    }
    /// The same for values that the caller has taken from `guests`.
    pub async fn fetch_these(&self, wanted: Vec<Wanted>, guests: &mut Guests, held: &mut HeldValues) {
        let bytes = bytes_of(&wanted);
        self.held_bytes.fetch_add(bytes, Ordering::Relaxed);
        held.bytes += bytes;
        for one in self.fetch(wanted).await {
            held.places.push(one.wanted.place());
            guests.arrive(&one.wanted, one.value, 1);
        }
    }
    /// The commands have run for which these values were read.
    pub fn release(&self, guests: &mut Guests, held: HeldValues) {
        held.places.into_iter().for_each(|place| guests.release(place));
        self.held_bytes.fetch_sub(held.bytes, Ordering::Relaxed);
    }
    /// Has several values read, and waits for them.
    async fn fetch(&self, wanted: Vec<Wanted>) -> Vec<Box<Arrived>> {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let taker: Arc<dyn Taker> = Arc::new(sender);
        let by_place: BTreeMap<Place, Wanted> = wanted.into_iter().map(|one| (one.place(), one)).collect();
        let mut arrived = Vec::with_capacity(by_place.len());
        by_place.into_values().for_each(|wanted| self.ask(wanted, taker.clone()));
        drop(taker);
        // Each reader has a sender until it has answered.
        while let Some(one) = receiver.recv().await {
            arrived.push(one);
        }
        arrived
    }

    /// The next value that is to be read.
    pub(super) fn next(&self) -> Option<Wanted> {
        self.orders.pop()
    }
    /// Ends when there may be one, or the node ends.
    pub(super) fn rung(&self) -> Notified<'_> {
        self.bell.notified()
    }
    /// Reads a value, and brings it to all who want it.
    pub(super) fn read(&self, tier: &Tier, wanted: &Wanted, buffer: &mut Vec<u8>) {
        let mut takers = Vec::new();
        let fetched = tier.fetch_wanted(wanted, buffer, || {
            takers = self.takers().remove(&wanted.place()).unwrap_or_default();
            takers.len()
        });
        let has_failed = fetched.is_err();
        // Where a file is gone, the value stands at another place by now: who wants it asks again.
        if let Err(unreadable) = &fetched
            && !matches!(unreadable.error, ReadError::Gone)
            && !self.is_failing.load(Ordering::Relaxed)
        {
            tracing::warn!("{unreadable}");
        }
        self.is_failing.store(has_failed, Ordering::Relaxed);
        if has_failed {
            self.copies.hold(tier, wanted, &mut takers);
        }
        let mut values = fetched.unwrap_or_default().into_iter();
        for taker in takers {
            taker.take(Box::new(Arrived { wanted: wanted.clone(), value: values.next() }));
        }
    }

    /// Notes how long a read took.
    pub(crate) fn note(&self, from: Mono, to: Mono) {
        let time = to.since(from).as_micros() as u64;
        self.times.0[histogram::bucket(time * PARTS)].fetch_add(1, Ordering::Relaxed);
        self.ended.fetch_add(1, Ordering::Relaxed);
    }
    /// The times noted so far count half as much from now on.
    pub(super) fn fade(&self) {
        for count in &self.times.0 {
            count.fetch_sub(count.load(Ordering::Relaxed).div_ceil(2), Ordering::Relaxed);
        }
    }
    /// The time in microseconds that so many percent of the recent reads did not exceed; 0: there was none.
    pub fn percentile_us(&self, percent: f64) -> u64 {
        let counts = self.times.0.each_ref().map(|count| count.load(Ordering::Relaxed));
        histogram::percentile(&counts, percent).unwrap_or(0) / PARTS
    }

    /// Wakes the threads, which look whether they are to end.
    pub fn ring(&self) {
        self.bell.notify_waiters();
    }
}

/// What values will take of memory.
pub fn bytes_of(wanted: &[Wanted]) -> u64 {
    wanted.iter().map(Wanted::bytes).sum()
}
