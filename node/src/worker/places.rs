//! A worker's connections by number, for whoever wakes them, and which of them a round of background work looks at.

use proto::Mono;
use std::time::Duration;

/// Between two rounds that look at idle connections too. A node at rest has one round a second, and each of these looks at all.
const ALL_AFTER: Duration = Duration::from_millis(900);

/// The places of connections that have ended are used again.
pub(super) struct Places<C> {
    all: Vec<Place<C>>,
    free: Vec<u32>,
    all_seen_at: Mono,
}

struct Place<C> {
    connection: Option<C>,
    is_watched: bool,
}

impl<C: Clone> Places<C> {
    pub fn new() -> Places<C> {
        Places { all: Vec::new(), free: Vec::new(), all_seen_at: Mono(0) }
    }

    /// `make` gets the place.
    pub fn add(&mut self, make: impl FnOnce(u32) -> C) -> C {
        let place = self.free.pop().unwrap_or_else(|| {
            self.all.push(Place { connection: None, is_watched: false });
            self.all.len() as u32 - 1
        });
        self.all[place as usize].connection.insert(make(place)).clone()
    }

    pub fn remove(&mut self, place: u32) {
        self.all[place as usize].connection = None;
        self.free.push(place);
    }

    /// The connection at a place. The next round looks at it.
    #[inline]
    pub fn watch(&mut self, place: u32) -> Option<C> {
        let place = &mut self.all[place as usize];
        place.is_watched = true;
        place.connection.clone()
    }

    /// Those that a round looks at. It does not touch the memory of the others, which is in no cache.
    pub fn for_round(&mut self, now: Mono) -> Vec<C> {
        let takes_all = now.since(self.all_seen_at) >= ALL_AFTER;
        if takes_all {
            self.all_seen_at = now;
        }
        let mut taken = Vec::new();
        for place in &mut self.all {
            if std::mem::take(&mut place.is_watched) || takes_all {
                taken.extend(place.connection.clone());
            }
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_looks_at_idle_connections_only_once_a_second() {
        let mut places = Places::new();
        assert_eq!([(); 3].map(|()| places.add(|place| place)), [0, 1, 2]);
        places.remove(0);
        assert_eq!([0, 2].map(|place| places.watch(place)), [None, Some(2)]);
        let rounds = [100, 200, 1000, 1100].map(|ms| places.for_round(Mono(ms * 1000)));
        assert_eq!(rounds, [vec![2], vec![], vec![1, 2], vec![]]);
        assert_eq!(places.add(|place| place), 0);
    }
}
