//! Which long queries of graphs run now. There are `graph-threads` places.
//!
//! A query that has run for a whole turn gives its place to one that has not begun. It keeps its thread and its memory, and takes turns with
//! the other paused ones. Among queries that have not begun the users take turns, and those of one user keep their order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use tokio::sync::oneshot;

pub(super) struct Places(Mutex<Queue>);

#[derive(Default)]
struct Queue {
    free: usize,
    /// By round, and in it by arrival. Each user has one query in a round.
    new: BTreeMap<(u64, u64), oneshot::Sender<Place>>,
    paused: VecDeque<mpsc::Sender<Place>>,
    round: u64,
    arrivals: u64,
    /// By the id of a user.
    next_rounds: BTreeMap<u64, u64>,
}

enum Next {
    New(oneshot::Sender<Place>),
    Paused(mpsc::Sender<Place>),
}

/// The right to run. When it is dropped, the next query gets it.
pub(super) struct Place(Option<Arc<Places>>);

impl Places {
    pub fn new(count: usize) -> Arc<Places> {
        Arc::new(Places(Mutex::new(Queue { free: count, ..Queue::default() })))
    }

    /// For a query that has not begun.
    pub fn ask(self: &Arc<Self>, user_id: u64) -> oneshot::Receiver<Place> {
        let ((give, given), mut queue) = (oneshot::channel(), self.queue());
        if queue.free > 0 {
            queue.free -= 1;
            _ = give.send(Place(Some(self.clone())));
            return given;
        }
        let round = queue.next_rounds.get(&user_id).map_or(queue.round, |next| queue.round.max(*next));
        queue.next_rounds.insert(user_id, round + 1);
        queue.arrivals += 1;
        let order = (round, queue.arrivals);
        queue.new.insert(order, give);
        given
    }

    /// Whether a query that has run for long is to pause. `is_turn_over`: it has had a whole turn since it paused last.
    pub fn is_wanted(&self, is_turn_over: bool) -> bool {
        let queue = self.queue();
        !queue.new.is_empty() || is_turn_over && !queue.paused.is_empty()
    }

    /// Gives up a place, and asks for the next one behind all others.
    pub fn give_way(&self, place: Place) -> mpsc::Receiver<Place> {
        let (give, given) = mpsc::channel();
        self.queue().paused.push_back(give);
        drop(place);
        given
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queue {
    /// `None`: nobody waits, and the place is free.
    fn next(&mut self) -> Option<Next> {
        if let Some(((round, _), give)) = self.new.pop_first() {
            self.round = round;
            return Some(Next::New(give));
        }
        self.next_rounds.clear();
        let paused = self.paused.pop_front();
        self.free += usize::from(paused.is_none());
        paused.map(Next::Paused)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let Some(places) = self.0.take() else { return };
        loop {
            let Some(next) = places.queue().next() else { return };
            let place = Place(Some(places.clone()));
            let sent = match next {
                Next::New(give) => give.send(place),
                Next::Paused(give) => give.send(place).map_err(|unsent| unsent.0),
            };
            // That query has ended meanwhile.
            let Err(mut unsent) = sent else { return };
            unsent.0 = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_take_turns_and_paused_queries_come_last() {
        let places = Places::new(1);
        let place = places.ask(1).try_recv().ok().unwrap();
        assert!(!places.is_wanted(true));
        let mut waiting = [1, 1, 1, 2].map(|user| places.ask(user));
        assert!(places.is_wanted(false));
        let paused = places.give_way(place);
        for next in [0, 3, 1, 2] {
            assert!(paused.try_recv().is_err());
            let place = waiting[next].try_recv().ok().unwrap();
            assert_eq!((places.is_wanted(false), places.is_wanted(true)), (next != 2, true));
            drop(place);
        }
        assert!(paused.try_recv().is_ok());
    }

    #[test]
    fn no_place_is_lost_to_a_query_that_has_ended() {
        let places = Places::new(1);
        let place = places.ask(1).try_recv().ok().unwrap();
        drop(places.ask(1));
        let unread = places.ask(1);
        drop(places.give_way(place));
        drop(unread);
        assert!(places.ask(1).try_recv().is_ok());
    }
}
