//! What a replica keeps for comparisons: the digests that it has taken at its primary's marks, and the keys that the stream writes
//! meanwhile.

use engine::Error;
use proto::{Slot, SlotRange};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use storage::digest::Digest;

/// Marks that are remembered; the oldest goes first. Choice: 16 runs of the tool at a time.
const MARKS_MAX: usize = 4096;

/// Memory of the keys that are noted for one client; then it is told that there are too many. Choice: half a million short names.
const WRITTEN_BYTES_MAX: usize = 64 << 20;
/// What a noted key takes beside its name, about.
const KEY_BYTES: usize = 80;

/// What became of a mark. `None`: the digest is being taken.
pub type Taken = Option<Result<Digest, Error>>;

/// The latest marks, by their tokens.
#[derive(Default)]
pub struct Marks(Mutex<VecDeque<(u64, Taken)>>);

impl Marks {
    /// Notes a mark. Returns of how many others the digest is still being taken.
    pub(super) fn begin(&self, token: u64) -> usize {
        let mut marks = self.lock();
        let running = marks.iter().filter(|(_, taken)| taken.is_none()).count();
        if marks.len() == MARKS_MAX {
            marks.pop_front();
        }
        marks.push_back((token, None));
        running
    }
    pub(super) fn end(&self, token: u64, digest: Result<Digest, Error>) {
        if let Some((_, taken)) = self.lock().iter_mut().rfind(|(known, _)| *known == token) {
            *taken = Some(digest);
        }
    }
    /// `None`: the mark has not come, or is forgotten.
    pub fn find(&self, token: u64) -> Option<Taken> {
        self.lock().iter().rfind(|(known, _)| *known == token).map(|(_, taken)| taken.clone())
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(u64, Taken)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Database and name.
pub type Key = (u16, Vec<u8>);

/// Keys that the stream writes in slots that a client compares. Digests of such a key that two nodes took at different times say
/// nothing, even if they are equal: a counter that lacks one INCR has the primary's value a moment later.
#[derive(Default)]
pub struct Written {
    is_on: AtomicBool,
    by_client: Mutex<BTreeMap<u64, Watch>>,
}

struct Watch {
    slots: SlotRange,
    keys: BTreeSet<Key>,
    bytes: usize,
    /// The client has begun to take the keys, and no more are noted.
    is_ended: bool,
}

impl Written {
    /// Notes keys of these slots for a client from now on, in the place of those that were noted for it.
    pub fn watch(&self, client: u64, slots: SlotRange) {
        let mut by_client = self.lock();
        by_client.insert(client, Watch { slots, keys: BTreeSet::new(), bytes: 0, is_ended: false });
        self.is_on.store(true, Ordering::Release);
    }
    /// Ends that, and takes up to `keys_max` of the keys. None: the client has them all.
    pub fn take(&self, client: u64, keys_max: usize) -> Result<Vec<Key>, Error> {
        let mut by_client = self.lock();
        let watch = by_client.get_mut(&client).ok_or(Error::text("ERR This connection watches no slots"))?;
        watch.is_ended = true;
        let taken = match watch.bytes > WRITTEN_BYTES_MAX {
            true => Err(Error::text("ERR Too many keys were written while their slots were compared")),
            false => Ok(std::iter::from_fn(|| watch.keys.pop_first()).take(keys_max).collect()),
        };
        self.is_on.store(by_client.values().any(|watch| !watch.is_ended), Ordering::Release);
        taken
    }
    /// A client's connection has ended.
    pub fn forget(&self, client: u64) {
        let mut by_client = self.lock();
        let gone = by_client.remove(&client);
        self.is_on.store(by_client.values().any(|watch| !watch.is_ended), Ordering::Release);
        // The stream does not wait while the keys are freed.
        drop(by_client);
        drop(gone);
    }

    pub fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Acquire)
    }
    /// To be called before the stream writes a key.
    pub fn note(&self, db: u16, key: &[u8]) {
        let slot = Slot::of_key(key);
        for watch in self.lock().values_mut().filter(|watch| !watch.is_ended && watch.slots.contains(slot)) {
            if watch.bytes <= WRITTEN_BYTES_MAX && watch.keys.insert((db, key.to_vec())) {
                watch.bytes += KEY_BYTES + key.len();
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Watch>> {
        self.by_client.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
