//! Which long queries of graphs run now. There are `graph-threads` places.
//!
//! A query that has run for a whole turn gives its place to one that waits. It keeps its thread and its memory meanwhile. Users take turns.
//! Among the queries of one user, those that have not begun take turns with the paused ones, so neither kind starves.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use tokio::sync::oneshot;

pub(super) struct Places(Mutex<Queue>);

struct Queue {
    free: usize,
    /// Those who have a query that waits. The first is next.
    users: VecDeque<UserQueue>,
}

#[derive(Default)]
struct UserQueue {
    id: u64,
    new: VecDeque<oneshot::Sender<Place>>,
    paused: VecDeque<mpsc::Sender<Place>>,
    was_last_new: bool,
}

enum Next {
    New(oneshot::Sender<Place>),
    Paused(mpsc::Sender<Place>),
}

/// The right to run. When it is dropped, the next query gets it.
pub(super) struct Place(Option<Arc<Places>>);

impl Places {
    pub fn new(count: usize) -> Arc<Places> {
        Arc::new(Places(Mutex::new(Queue { free: count, users: VecDeque::new() })))
    }

    /// For a query that has not begun.
    pub fn ask(self: &Arc<Self>, user_id: u64) -> oneshot::Receiver<Place> {
        let ((give, given), mut queue) = (oneshot::channel(), self.queue());
        if queue.free > 0 {
            queue.free -= 1;
            _ = give.send(Place(Some(self.clone())));
        } else {
            queue.of_user(user_id).new.push_back(give);
        }
        given
    }

    pub fn is_wanted(&self) -> bool {
        !self.queue().users.is_empty()
    }

    /// Gives up a place, and asks for another.
    pub fn give_way(&self, place: Place, user_id: u64) -> mpsc::Receiver<Place> {
        let (give, given) = mpsc::channel();
        self.queue().of_user(user_id).paused.push_back(give);
        drop(place);
        given
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queue {
    fn of_user(&mut self, id: u64) -> &mut UserQueue {
        let place = self.users.iter().position(|user| user.id == id).unwrap_or(self.users.len());
        if place == self.users.len() {
            self.users.push_back(UserQueue { id, ..UserQueue::default() });
        }
        &mut self.users[place]
    }

    /// `None`: nobody waits, and the place is free.
    fn next(&mut self) -> Option<Next> {
        let Some(mut user) = self.users.pop_front() else {
            self.free += 1;
            return None;
        };
        user.was_last_new = !user.new.is_empty() && (user.paused.is_empty() || !user.was_last_new);
        let next = if user.was_last_new {
            user.new.pop_front().map(Next::New)
        } else {
            user.paused.pop_front().map(Next::Paused)
        };
        if !user.new.is_empty() || !user.paused.is_empty() {
            self.users.push_back(user);
        }
        next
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
    fn users_take_turns_and_so_do_new_and_paused_queries() {
        let places = Places::new(1);
        let place = places.ask(1).try_recv().ok().unwrap();
        assert!(!places.is_wanted());
        let [mut first, mut second, mut of_other] = [1, 1, 2].map(|user| places.ask(user));
        let paused = places.give_way(place, 1);
        // There is one place, so each step shows that no other query has got it.
        drop(first.try_recv().ok().unwrap());
        drop(of_other.try_recv().ok().unwrap());
        drop(paused.try_recv().ok().unwrap());
        assert!(!places.is_wanted() && second.try_recv().is_ok());
    }

    #[test]
    fn no_place_is_lost_to_a_query_that_has_ended() {
        let places = Places::new(1);
        let place = places.ask(1).try_recv().ok().unwrap();
        drop(places.ask(1));
        let unread = places.ask(1);
        drop(places.give_way(place, 1));
        drop(unread);
        assert!(places.ask(1).try_recv().is_ok());
    }
}
