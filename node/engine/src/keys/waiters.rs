//! Clients that wait for the keys of a slot, and keys that clients watch.

pub use super::watched::{Presence, Watched};

use crate::Session;
use crate::spec::table::Spec;
use proto::Slot;
use proto::resp::Reply;
use smallvec::SmallVec;
use std::collections::{BTreeMap, VecDeque, btree_map};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

/// The inbox of a worker for replies that come from elsewhere.
pub trait Mailbox: Send + Sync {
    /// The reply of a client that waited. `written`: end of what serving it put into the feed, 0 for nothing.
    fn deliver(&self, session: u64, reply: Vec<u8>, written: u64);
    /// The client must run its command again by itself: a slot that it needs is held by another.
    fn retry(&self, session: u64);
}

/// What a command's function asks for when it found nothing.
pub struct WaitRequest {
    pub keys: Vec<Vec<u8>>,
    /// 0: for ever.
    pub timeout_ms: u64,
    /// What runs when a key changed, if not the arguments as they came: a place in a stream that meant "now".
    pub args: Option<Vec<Vec<u8>>>,
    /// Whether an error of the command, run again, is the client's answer. Else the client goes on waiting.
    pub ends_on_error: bool,
    /// Whether the command runs once more when the time is up. Else the wait is over then.
    pub runs_again: bool,
}

/// The two forms of "nothing" that blocking commands answer with where a client cannot wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Nothing {
    /// Where the reply would be one element.
    String,
    Array,
}

impl Nothing {
    pub fn write(self, out: &mut Reply) {
        match self {
            Nothing::String => out.null(),
            Nothing::Array => out.null_array(),
        }
    }
}

pub(super) const WAITING: u8 = 0;

/// Another thread runs the waiter's command; it ends within the time that a slot is held.
const SERVING: u8 = 1;

const ENDED: u8 = 2;

/// A client that waits.
pub struct Waiter {
    pub session: u64,
    pub spec: &'static Spec,
    pub(super) args: Vec<Vec<u8>>,
    pub db: u16,
    pub(super) is_resp3: bool,
    pub(super) keys: Vec<Vec<u8>>,
    /// 0: for ever.
    pub timeout_ms: u64,
    pub(super) ends_on_error: bool,
    pub runs_again: bool,
    /// F20: it stands for a client of a router, which comes for the element later. Meanwhile nobody behind it is served.
    #[doc(hidden)]
    pub takes_turn: bool,
    pub(super) phase: AtomicU8,
    pub(super) mailbox: Arc<dyn Mailbox>,
}

impl Waiter {
    /// Ends the wait. False: it was served or ended before. Spins while another thread serves it.
    pub fn claim(&self) -> bool {
        loop {
            match self.phase.compare_exchange(WAITING, ENDED, Ordering::AcqRel, Ordering::Acquire) {
                Ok(_) => return true,
                Err(SERVING) => std::hint::spin_loop(),
                Err(_) => return false,
            }
        }
    }
    pub(super) fn begin_serving(&self) -> bool {
        self.phase.compare_exchange(WAITING, SERVING, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }
    pub(super) fn end_serving(&self, is_served: bool) {
        self.phase.store(if is_served { ENDED } else { WAITING }, Ordering::Release);
    }
    /// Makes the client run its command again.
    pub fn ask_again(&self) {
        self.mailbox.retry(self.session);
    }
    pub fn is_waiting(&self) -> bool {
        self.phase.load(Ordering::Acquire) == WAITING
    }
    /// Whether the wait is over for good, and its client's worker is about to hear of it.
    #[doc(hidden)]
    pub fn has_ended(&self) -> bool {
        self.phase.load(Ordering::Acquire) == ENDED
    }
    /// The slots beside which the waiter stands, ascending and each once.
    pub fn slots(&self) -> SmallVec<[Slot; 4]> {
        let mut slots: SmallVec<[Slot; 4]> = self.keys.iter().map(|k| Slot::of_key(k)).collect();
        slots.sort_unstable();
        slots.dedup();
        slots
    }
    /// Whether the session's user may run the command that waits.
    pub fn is_allowed_to(&self, session: &Session) -> bool {
        let args: SmallVec<[&[u8]; 8]> = self.args.iter().map(|a| a.as_slice()).collect();
        session.check(self.spec, &args).is_ok()
    }
    /// What waits.
    pub fn spec(&self) -> &'static Spec {
        self.spec
    }
    /// The command that waits.
    pub fn args(&self) -> &[Vec<u8>] {
        &self.args
    }
    pub fn keys(&self) -> &[Vec<u8>] {
        &self.keys
    }
    /// What the client gets when its time is up.
    pub fn timeout_reply(&self) -> Vec<u8> {
        let mut out = Reply::new(self.is_resp3);
        // Redis 7.0: a null array when time is up, even where a transaction gets a plain null.
        out.null_array();
        out.take()
    }
}

/// Clients that wait for one key, in the order in which they came.
#[derive(Default)]
struct Queue {
    waiters: VecDeque<Arc<Waiter>>,
    /// How many of them learn of errors: also of one that says that the key is gone.
    told: usize,
    /// The session of the waiter that has the turn, until the key changes.
    turn: Option<u64>,
}

impl Queue {
    fn push(&mut self, waiter: &Arc<Waiter>) {
        self.told += usize::from(waiter.ends_on_error);
        self.waiters.push_back(waiter.clone());
    }
    /// Nearly always it is the first, which was served.
    fn remove(&mut self, waiter: &Arc<Waiter>) {
        if let Some(place) = self.waiters.iter().position(|w| Arc::ptr_eq(w, waiter)) {
            self.told -= usize::from(waiter.ends_on_error);
            self.waiters.remove(place);
        }
    }
}

/// What stands beside a slot: clients that wait for its keys or watch them. Only where there are any.
#[derive(Default)]
pub struct SlotWaiters {
    waiters: BTreeMap<Name, Queue>,
    watchers: BTreeMap<Name, Watchers>,
}

/// The clients that watch one key.
struct Watchers {
    all: SmallVec<[Arc<Watched>; 1]>,
    /// See [`crate::stats::Stats::watched_keys`].
    _count: Arc<()>,
}

/// Database and key. Most are short enough to be looked up without an allocation, and compared without following a pointer.
type Name = (u16, SmallVec<[u8; 32]>);

fn name(db: u16, key: &[u8]) -> Name {
    (db, SmallVec::from_slice(key))
}

impl SlotWaiters {
    pub fn is_empty(&self) -> bool {
        self.waiters.is_empty() && self.watchers.is_empty()
    }
    pub fn watch(&mut self, db: u16, key: &[u8], watched: &Arc<Watched>) {
        self.watch_counted(db, key, watched, &Arc::default());
    }
    pub(crate) fn watch_counted(&mut self, db: u16, key: &[u8], watched: &Arc<Watched>, count: &Arc<()>) {
        let new = || Watchers { all: SmallVec::new(), _count: count.clone() };
        self.watchers.entry(name(db, key)).or_insert_with(new).all.push(watched.clone());
    }
    pub fn unwatch(&mut self, db: u16, key: &[u8], watched: &Arc<Watched>) {
        if let btree_map::Entry::Occupied(mut all) = self.watchers.entry(name(db, key)) {
            all.get_mut().all.retain(|w| !Arc::ptr_eq(w, watched));
            if all.get().all.is_empty() {
                all.remove();
            }
        }
    }
    pub fn is_watched(&self, db: u16, key: &[u8]) -> bool {
        !self.watchers.is_empty() && self.watchers.contains_key(&name(db, key))
    }
    /// A key changed, so that it is as `now`.
    pub fn mark_watchers(&self, db: u16, key: &[u8], before: Presence, now: Presence) {
        for watched in self.watchers.get(&name(db, key)).into_iter().flat_map(|watchers| &watchers.all) {
            watched.mark(before, now);
        }
    }
    /// The keys that are watched, each once.
    pub fn watched_keys(&self) -> Vec<(u16, Vec<u8>)> {
        self.watchers.keys().map(|(db, key)| (*db, key.to_vec())).collect()
    }
    pub fn has_waiters(&self, db: u16, key: &[u8]) -> bool {
        !self.waiters.is_empty() && self.waiters.contains_key(&name(db, key))
    }
    pub fn waiters(&self) -> impl Iterator<Item = &Arc<Waiter>> {
        self.waiters.values().flat_map(|queue| &queue.waiters)
    }
    /// Keys of these databases that clients wait for.
    pub fn waited_keys(&self, dbs: &[u16]) -> Vec<(u16, Vec<u8>)> {
        self.waiters.keys().filter(|(db, _)| dbs.contains(db)).map(|(db, key)| (*db, key.to_vec())).collect()
    }
    pub(super) fn queue(&mut self, db: u16, key: &[u8], waiter: &Arc<Waiter>) {
        self.waiters.entry(name(db, key)).or_default().push(waiter);
    }
    /// Takes a waiter out of the queues of this slot.
    pub fn forget(&mut self, waiter: &Arc<Waiter>) {
        for key in &waiter.keys {
            if let btree_map::Entry::Occupied(mut queue) = self.waiters.entry(name(waiter.db, key)) {
                queue.get_mut().remove(waiter);
                if queue.get().waiters.is_empty() {
                    queue.remove();
                }
            }
        }
    }
    pub(super) fn set_turn(&mut self, db: u16, key: &[u8], turn: Option<u64>) {
        if let Some(queue) = self.waiters.get_mut(&name(db, key)) {
            queue.turn = turn;
        }
    }
    /// Passes on the turns that a waiter has not used. Clients that pop for themselves run their commands again.
    #[doc(hidden)]
    pub fn pass_turns(&mut self, of: &Waiter) {
        for key in &of.keys {
            let Some(queue) = self.waiters.get_mut(&name(of.db, key)) else { continue };
            if queue.turn.take_if(|turn| *turn == of.session).is_none() {
                continue;
            }
            for next in queue.waiters.iter().filter(|next| next.is_waiting()) {
                if !next.takes_turn {
                    next.ask_again();
                } else if next.claim() {
                    queue.turn = Some(next.session);
                    next.mailbox.deliver(next.session, b"+OK\r\n".to_vec(), 0);
                    break;
                }
            }
        }
    }
    /// Who is number `place` among those that wait for a key and that can be answered, if the key is there or not.
    pub(super) fn nth(&self, db: u16, key: &[u8], place: usize, is_there: bool) -> Option<Arc<Waiter>> {
        let queue = self.waiters.get(&name(db, key))?;
        (is_there || queue.told > 0).then(|| queue.waiters.get(place).cloned())?
    }
}
