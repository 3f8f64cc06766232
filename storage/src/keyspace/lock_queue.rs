//! The queue of those who wait for slots, for the token of scripts or for the global lock, in the order of their arrival.
//!
//! The locks themselves stay plain flags, and a waiter holds none. Scripts and long commands are listed here while they run. A command that
//! finds one of them in its way sleeps, and is woken when that has ended. Meanwhile no later script or long command on its locks begins.
//! Short commands go on, unless they are what keeps a waiter out.
//!
//! Short holders are not listed, so whoever meets one tries again by itself. A strict queue for these would turn each collision of two
//! workers into a convoy. Go's `sync.Mutex` also hands over only to a waiter that starves.
//!
//! Invariant: an entry sleeps only behind one that runs or has come earlier, and one that runs never sleeps. So there is no cycle.

use super::Keyspace;
use super::gate::GateClosed;
use proto::{Slot, lock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Waker;

/// The waiters and the long holders of a keyspace. Each client and each task of the node has one entry at most.
#[derive(Default)]
pub struct LockQueue {
    entries: Mutex<Entries>,
    /// A copy of [`Entries::counts`], so that commands need no mutex while nobody waits.
    counts: [AtomicUsize; 4],
}

/// Some locks. The global lock, taken exclusively, overlaps with each set, also the empty one.
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct LockSet {
    /// In ascending order.
    pub slots: Vec<Slot>,
    pub has_token: bool,
    pub has_global: bool,
}

/// The place of a command or task in the queue, once it needs one. Dropping it wakes those behind it.
#[derive(Default)]
pub struct Ticket {
    entry: Option<(Arc<LockQueue>, u64)>,
    /// Attempts that short holders have spoiled.
    failures: u8,
    is_urgent: bool,
}

/// Whom an entry makes wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Rank {
    /// Nobody. It has only let an earlier waiter go first.
    Yielding,
    /// Later scripts and long commands.
    Due,
    /// All later commands.
    Starved,
    /// Those who find its locks taken.
    Running,
}

#[derive(Default)]
struct Entries {
    by_arrival: BTreeMap<u64, Entry>,
    running: BTreeSet<u64>,
    /// The number of entries of each rank.
    counts: [usize; 4],
    arrivals: u64,
    /// These are called when the mutex is free again.
    woken: Vec<Waker>,
}

struct Entry {
    locks: LockSet,
    rank: Rank,
    sleeps_behind: Option<u64>,
    followers: BTreeSet<u64>,
    waker: Option<Waker>,
}

impl LockQueue {
    /// Whether [`LockQueue::yields`] can be true. `is_long` stands for a script or a long command.
    #[inline]
    pub fn has_waiters_before(&self, is_long: bool) -> bool {
        self.has(Rank::Starved) || is_long && self.has(Rank::Due)
    }

    pub fn has_long_holder(&self) -> bool {
        self.has(Rank::Running)
    }

    pub fn is_global_lock_awaited(&self) -> bool {
        lock(&self.entries).by_arrival.values().any(|entry| entry.locks.has_global)
    }

    /// Whether an earlier waiter goes first. The ticket then sleeps behind it.
    pub fn yields(self: &Arc<Self>, ticket: &mut Ticket, wanted: &LockSet, is_long: bool) -> bool {
        if !self.has_waiters_before(is_long) {
            return false;
        }
        self.change(|entries| {
            let Some(earlier) = entries.last_waiter(ticket, is_long, |locks| locks.overlaps(wanted)) else {
                return false;
            };
            let was_due = ticket.number().is_some_and(|own| entries.by_arrival[&own].rank != Rank::Yielding);
            let is_due = was_due || entries.holder(ticket, &entries.by_arrival[&earlier].locks).is_some();
            let rank = if is_due { Rank::Due } else { Rank::Yielding };
            entries.enter(self, ticket, wanted, rank, Some(earlier));
            true
        })
    }

    /// Notes that the locks `taken` have spoiled an attempt at `wanted`. The ticket sleeps if their holder is listed.
    /// `may_starve`: any other holder is a short command.
    pub fn miss(self: &Arc<Self>, ticket: &mut Ticket, wanted: &LockSet, taken: &LockSet, may_starve: bool) {
        if self.sleeps_behind_holder(ticket, wanted, taken) {
            return;
        }
        ticket.failures = ticket.failures.saturating_add(1);
        if ticket.failures >= FAILURES_MAX && may_starve {
            // A script with the token may take any slot.
            let wanted = LockSet { has_token: true, ..wanted.clone() };
            self.change(|entries| entries.enter(self, ticket, &wanted, Rank::Starved, None));
        } else if ticket.failures >= FAILURES_MAX || ticket.is_urgent || ticket.is_asleep() {
            self.change(|entries| entries.enter(self, ticket, wanted, Rank::Due, None));
        }
    }

    fn sleeps_behind_holder(
        self: &Arc<Self>,
        ticket: &mut Ticket,
        wanted: &LockSet,
        taken: &LockSet,
    ) -> bool {
        if !self.has_long_holder() {
            return false;
        }
        self.change(|entries| {
            let Some(holder) = entries.holder(ticket, taken) else { return false };
            let held = &entries.by_arrival[&holder].locks;
            // The next script with the token could take the same slot without having declared it.
            let wanted = LockSet { has_token: wanted.has_token || held.has_token, ..wanted.clone() };
            let is_rival = |locks: &LockSet| held.has_global || !locks.has_global && locks.overlaps(taken);
            let ahead = entries.last_waiter(ticket, true, is_rival).unwrap_or(holder);
            entries.enter(self, ticket, &wanted, Rank::Due, Some(ahead));
            true
        })
    }

    /// Lists a script or long command that holds these locks, or holds them in addition.
    pub fn hold(self: &Arc<Self>, ticket: &mut Ticket, held: &LockSet) {
        self.change(|entries| entries.enter(self, ticket, held, Rank::Running, None));
    }

    /// Has all waiters try again, so that they learn of a slow script. They keep their places.
    pub fn wake_all(&self) {
        self.change(|entries| {
            for entry in entries.by_arrival.values_mut() {
                entry.sleeps_behind = None;
                entries.woken.extend(entry.waker.take());
            }
        });
    }

    #[inline]
    fn has(&self, rank: Rank) -> bool {
        self.counts[rank as usize].load(Ordering::Acquire) > 0
    }

    fn change<R>(&self, change: impl FnOnce(&mut Entries) -> R) -> R {
        let mut entries = lock(&self.entries);
        let result = change(&mut entries);
        for (shown, count) in self.counts.iter().zip(entries.counts) {
            shown.store(count, Ordering::Release);
        }
        let woken = std::mem::take(&mut entries.woken);
        drop(entries);
        for waker in woken {
            waker.wake();
        }
        result
    }
}

#[doc(hidden)]
impl Keyspace {
    #[inline]
    pub fn lock_queue(&self) -> &Arc<LockQueue> {
        &self.lock_queue
    }

    /// Takes the global lock exclusively. `None`: the caller tries again with the same ticket, when that does not sleep.
    pub fn close_in_turn(&self, ticket: &mut Ticket) -> Option<GateClosed<'_>> {
        let (queue, global) = (&self.lock_queue, &LockSet::GLOBAL);
        if queue.yields(ticket, global, true) || queue.sleeps_behind_holder(ticket, global, global) {
            return None;
        }
        let closed = self.gate().try_close();
        if closed.is_none() {
            queue.miss(ticket, global, global, !self.gate().has_patient_reader());
        }
        closed
    }
}

impl Entries {
    /// The latest waiter before a ticket that may make it wait, and whose locks are in its way.
    fn last_waiter(
        &self,
        ticket: &Ticket,
        is_long: bool,
        is_in_way: impl Fn(&LockSet) -> bool,
    ) -> Option<u64> {
        let goes_first = |entry: &Entry| entry.rank == Rank::Starved || is_long && entry.rank == Rank::Due;
        let mut earlier = self.by_arrival.range(..ticket.number().unwrap_or(u64::MAX));
        earlier.rfind(|(_, entry)| goes_first(entry) && is_in_way(&entry.locks)).map(|(number, _)| *number)
    }

    /// Another entry that runs with some of these locks.
    fn holder(&self, ticket: &Ticket, locks: &LockSet) -> Option<u64> {
        let mut others = self.running.iter().copied().filter(|number| Some(*number) != ticket.number());
        others.find(|number| self.by_arrival[number].locks.overlaps(locks))
    }

    /// Makes or changes the entry of a ticket. Its locks add up, except that it begins to run with just those that it holds.
    fn enter(
        &mut self,
        queue: &Arc<LockQueue>,
        ticket: &mut Ticket,
        locks: &LockSet,
        rank: Rank,
        behind: Option<u64>,
    ) {
        let own = ticket.entry.get_or_insert_with(|| (queue.clone(), self.add())).1;
        let entry = self.entry(own);
        if rank == Rank::Running && entry.rank != Rank::Running {
            entry.locks = LockSet::default();
        }
        entry.locks.extend(locks);
        entry.sleeps_behind = behind;
        if let Some(ahead) = behind {
            self.entry(ahead).followers.insert(own);
        }
        self.set_rank(own, if ticket.is_urgent { Rank::Starved } else { rank });
    }

    fn add(&mut self) -> u64 {
        let (locks, followers) = Default::default();
        let entry = Entry { locks, rank: Rank::Yielding, sleeps_behind: None, followers, waker: None };
        self.arrivals += 1;
        self.counts[Rank::Yielding as usize] += 1;
        self.by_arrival.insert(self.arrivals, entry);
        self.arrivals
    }

    fn remove(&mut self, number: u64) {
        self.set_rank(number, Rank::Yielding);
        self.counts[Rank::Yielding as usize] -= 1;
        let ahead = self.by_arrival.remove(&number).and_then(|entry| entry.sleeps_behind);
        if let Some(ahead) = ahead {
            self.entry(ahead).followers.remove(&number);
        }
    }

    /// Wakes the followers if they may have lost their reason to sleep.
    fn set_rank(&mut self, number: u64, rank: Rank) {
        let before = std::mem::replace(&mut self.entry(number).rank, rank);
        self.counts[before as usize] -= 1;
        self.counts[rank as usize] += 1;
        if rank == Rank::Running {
            self.running.insert(number);
        } else {
            self.running.remove(&number);
        }
        if before == rank || before == Rank::Due && rank != Rank::Yielding {
            return;
        }
        for follower in std::mem::take(&mut self.entry(number).followers) {
            let Some(entry) = self.by_arrival.get_mut(&follower) else { continue };
            if entry.sleeps_behind.take_if(|ahead| *ahead == number).is_none() {
                continue;
            }
            self.woken.extend(entry.waker.take());
            if before == Rank::Running && entry.rank == Rank::Yielding {
                self.set_rank(follower, Rank::Due);
            }
        }
    }

    fn entry(&mut self, number: u64) -> &mut Entry {
        self.by_arrival.get_mut(&number).expect("an entry lives as long as its ticket")
    }
}

impl Ticket {
    /// A ticket that makes short commands wait too.
    pub fn urgent() -> Ticket {
        Ticket { entry: None, failures: 0, is_urgent: true }
    }

    /// Whether its owner has met a lock, or is listed as a holder.
    #[inline]
    pub fn is_used(&self) -> bool {
        self.entry.is_some() || self.failures > 0
    }

    /// Whether it has just begun to hold back those who have kept it out. It should try again at once, since they are idle meanwhile.
    pub fn has_just_starved(&self) -> bool {
        (FAILURES_MAX..FAILURES_MAX + 3).contains(&self.failures)
    }

    pub fn wants_global_lock(&self) -> bool {
        self.is(|entry| entry.locks.has_global)
    }

    pub fn is_running(&self) -> bool {
        self.is(|entry| entry.rank == Rank::Running)
    }

    pub fn is_asleep(&self) -> bool {
        self.is(|entry| entry.sleeps_behind.is_some())
    }

    /// Whether it sleeps. If so, `waker` is called at the end of that.
    pub fn sleeps_with(&self, waker: &Waker) -> bool {
        self.is(|entry| {
            entry.waker = entry.sleeps_behind.map(|_| waker.clone());
            entry.waker.is_some()
        })
    }

    /// Its command has let go of its locks, and will begin again. It keeps its place.
    pub fn stop_running(&self) {
        if let Some((queue, number)) = self.entry.as_ref().filter(|_| self.is_running()) {
            queue.change(|entries| entries.set_rank(*number, Rank::Due));
        }
    }

    fn number(&self) -> Option<u64> {
        self.entry.as_ref().map(|(_, number)| *number)
    }

    fn is(&self, holds: impl FnOnce(&mut Entry) -> bool) -> bool {
        self.entry.as_ref().is_some_and(|(queue, number)| holds(lock(&queue.entries).entry(*number)))
    }
}

impl Drop for Ticket {
    #[inline]
    fn drop(&mut self) {
        if let Some((queue, number)) = &self.entry {
            queue.change(|entries| entries.remove(*number));
        }
    }
}

impl LockSet {
    pub const GLOBAL: LockSet = LockSet { slots: Vec::new(), has_token: false, has_global: true };

    /// `slots` ascend.
    pub fn new(slots: &[Slot], has_token: bool) -> LockSet {
        LockSet { slots: slots.to_vec(), has_token, has_global: false }
    }

    fn overlaps(&self, other: &LockSet) -> bool {
        let (few, many) = if self.slots.len() < other.slots.len() { (self, other) } else { (other, self) };
        self.has_global
            || other.has_global
            || self.has_token && other.has_token
            || few.slots.iter().any(|slot| many.slots.binary_search(slot).is_ok())
    }

    fn extend(&mut self, other: &LockSet) {
        self.has_token |= other.has_token;
        self.has_global |= other.has_global;
        if self.slots.is_empty() {
            return self.slots.clone_from(&other.slots);
        }
        for slot in &other.slots {
            if let Err(place) = self.slots.binary_search(slot) {
                self.slots.insert(place, *slot);
            }
        }
    }
}

/// Attempts that short holders may spoil before a waiter gets a place. A worker tries about once a millisecond. Measured: with 3, pipelined
/// scripts on one key took 2.5 times as long.
const FAILURES_MAX: u8 = 8;

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    fn slots(numbers: &[u16]) -> LockSet {
        LockSet::new(&Vec::from_iter(numbers.iter().map(|number| Slot::new(*number).unwrap())), false)
    }

    fn holder(queue: &Arc<LockQueue>, held: &LockSet) -> Ticket {
        let mut ticket = Ticket::default();
        queue.hold(&mut ticket, held);
        ticket
    }

    fn waiter(queue: &Arc<LockQueue>, wanted: &[u16]) -> Ticket {
        let mut ticket = Ticket::default();
        queue.miss(&mut ticket, &slots(wanted), &slots(&wanted[..1]), true);
        ticket
    }

    fn may_begin(queue: &Arc<LockQueue>, wanted: &LockSet, is_long: bool) -> bool {
        !queue.yields(&mut Ticket::default(), wanted, is_long)
    }

    #[test]
    fn each_one_wakes_the_next() {
        let queue = Arc::default();
        let mut tickets = vec![holder(&queue, &slots(&[1]))];
        tickets.extend([waiter(&queue, &[1]), waiter(&queue, &[1, 2]), waiter(&queue, &[1])]);
        while !tickets.is_empty() {
            assert!(!tickets[0].is_asleep() && tickets[1..].iter().all(Ticket::is_asleep));
            tickets.remove(0);
        }
        assert_eq!(lock(&queue.entries).counts, [0; 4]);
    }

    #[test]
    fn a_waiter_holds_back_only_long_commands_on_its_slots() {
        let queue = Arc::default();
        let _tickets = [holder(&queue, &slots(&[1])), waiter(&queue, &[1, 2])];
        assert!(!may_begin(&queue, &slots(&[2]), true) && !may_begin(&queue, &LockSet::GLOBAL, true));
        assert!(may_begin(&queue, &slots(&[2]), false) && may_begin(&queue, &slots(&[3]), true));
        assert!(may_begin(&queue, &LockSet::new(&[], true), true));
    }

    #[test]
    fn short_commands_wait_only_for_a_waiter_that_they_starve() {
        let (queue, mut ticket) = (Arc::<LockQueue>::default(), Ticket::default());
        for _ in 0..FAILURES_MAX {
            assert!(may_begin(&queue, &slots(&[2]), false));
            queue.miss(&mut ticket, &slots(&[1, 2]), &slots(&[1]), true);
        }
        assert!(!ticket.is_asleep() && may_begin(&queue, &slots(&[3]), false));
        let mut later = [Ticket::default(), Ticket::default()];
        assert!(later.iter_mut().all(|later| queue.yields(later, &slots(&[2]), false)));
        drop(ticket);
        assert!(!later.iter().any(Ticket::is_asleep) && !queue.has_waiters_before(true), "no convoy is left");
    }

    #[test]
    fn the_global_lock_stays_open_while_its_waiter_sleeps() {
        let (keyspace, mut ticket) = (Keyspace::new(1, [1, 2]), Ticket::default());
        let script = holder(keyspace.lock_queue(), &slots(&[]));
        assert!(keyspace.close_in_turn(&mut ticket).is_none() && ticket.is_asleep());
        assert!(may_begin(keyspace.lock_queue(), &slots(&[1]), false));
        drop(script);
        assert!(keyspace.close_in_turn(&mut Ticket::default()).is_none(), "it has come later");
        assert!(!ticket.is_asleep() && keyspace.close_in_turn(&mut ticket).is_some());
    }

    proptest::proptest! {
        #[test]
        fn somebody_is_always_awake(steps: Vec<(u8, u8, u8)>) {
            let (queue, mut tickets) = (Arc::<LockQueue>::default(), <[Ticket; 5]>::default());
            for (who, what, which) in steps {
                let ticket = &mut tickets[usize::from(who % 5)];
                let locks = &[slots(&[1]), slots(&[1, 2]), slots(&[2]), LockSet::GLOBAL][usize::from(which % 4)];
                match what % 8 {
                    0 => *ticket = Ticket::default(),
                    1 => queue.hold(ticket, locks),
                    2 => ticket.stop_running(),
                    3 | 4 => _ = queue.yields(ticket, locks, what < 128),
                    _ => queue.miss(ticket, locks, locks, what < 128),
                }
            }
            while let Some(awake) = tickets.iter_mut().find(|ticket| ticket.is_used() && !ticket.is_asleep()) {
                *awake = Ticket::default();
            }
            assert_eq!(lock(&queue.entries).counts, [0; 4]);
        }
    }
}
