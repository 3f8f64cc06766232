//! The time in the stream, for continuous backup. A *stamp* is the wall clock, rounded up to 10 ms. A write has the stamp of the last time
//! mark before it (B1).
//!
//! Invariant: a stamp goes back only by [`Stamps::restart`], which no term of a backup outlasts.

use std::collections::BTreeMap;

/// Choice: finer than people can name a moment, and a mark costs a thousandth of a busy stream.
const TICK_MS: u64 = 10;
/// Choice: far above the skew of clocks that are kept.
const PEER_AHEAD_MS_MAX: u64 = 60_000;

/// What a feed needs to mark the time.
pub struct Clock {
    pub now_ms: Box<dyn Fn() -> u64 + Send>,
    /// The command that says a stamp.
    pub mark: fn(u64) -> Vec<u8>,
}

#[derive(Default)]
pub(crate) struct Stamps {
    /// `None`: the stream has no marks.
    pub clock: Option<Clock>,
    current: u64,
    /// 0: the next write gets a mark in any case.
    pub marked: u64,
    /// Stamps at which writes may still come, and how many.
    pins: BTreeMap<u64, usize>,
}

/// A stamp between two ticks, which is higher than that of the writes in the tick before. Asking again and again gets no further.
pub fn between_ticks(stamp: u64) -> u64 {
    stamp + u64::from(stamp.is_multiple_of(TICK_MS))
}

impl Stamps {
    fn tick(&self) -> u64 {
        self.clock.as_ref().map_or(0, |clock| (clock.now_ms)().next_multiple_of(TICK_MS))
    }

    /// No write so far has a higher one, and no later write a lower one.
    pub fn current(&mut self) -> u64 {
        self.raise(self.tick());
        self.current
    }
    pub fn raise(&mut self, stamp: u64) {
        self.current = self.current.max(stamp);
    }

    /// Forgets stamps that a wrong clock has given.
    pub fn restart(&mut self, stamp: u64) {
        self.current = stamp;
    }

    pub fn raise_to_peer(&mut self, stamp: u64) {
        if stamp <= self.tick() + PEER_AHEAD_MS_MAX {
            self.raise(stamp);
        }
    }

    /// What has to stand before the next write.
    #[inline]
    pub fn due_mark(&mut self) -> Option<Vec<u8>> {
        let (mark, stamp) = (self.clock.as_ref()?.mark, self.current());
        (std::mem::replace(&mut self.marked, stamp) != stamp).then(|| mark(stamp))
    }

    /// No later write counts at this stamp or below (B5).
    pub fn close(&mut self) -> u64 {
        // A clock that was set back must not keep the newest writes out of all windows.
        let is_ahead = self.current > self.tick() + TICK_MS;
        self.current += u64::from(is_ahead);
        let current = self.current();
        self.pins.keys().next().map_or(current, |pinned| current.min(*pinned)).saturating_sub(1)
    }

    pub fn pin(&mut self) -> u64 {
        let stamp = self.current();
        *self.pins.entry(stamp).or_default() += 1;
        stamp
    }
    pub fn unpin(&mut self, stamp: u64) {
        let count = self.pins.get_mut(&stamp).expect("it was pinned");
        *count -= 1;
        if *count == 0 {
            self.pins.remove(&stamp);
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::feed::Feed;
    use proto::Offset;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    fn feed() -> (Arc<Feed>, impl Fn(u64)) {
        let (feed, now) = (Arc::new(Feed::new(Offset(0), 1000).with_stages(1)), Arc::new(AtomicU64::new(1)));
        let (read, mark) = (now.clone(), |stamp| format!("<{stamp}>").into_bytes());
        feed.turn_backlog_on();
        feed.set_clock(Some(Clock { now_ms: Box::new(move || read.load(Ordering::Relaxed)), mark }));
        (feed, move |ms| now.store(ms, Ordering::Relaxed))
    }

    #[test]
    fn a_write_with_a_new_stamp_follows_its_mark() {
        let (feed, set_ms) = feed();
        for (ms, write) in [(1, "a"), (10, "b"), (11, "c"), (5, "d")] {
            set_ms(ms);
            feed.append(None, [(0u16, write.as_bytes())].as_slice());
        }
        feed.stage(0, None, [(0u16, b"e".as_slice())].as_slice());
        feed.raise_stamp(between_ticks(feed.stamp()));
        feed.append_shared(None, 0, "f".into());
        let mut stream = Vec::new();
        feed.read(Offset(0), 1000, &mut stream).unwrap();
        assert_eq!(String::from_utf8(stream).unwrap(), "<10>*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\nab<20>cde<21>f");
    }

    #[test]
    fn a_cut_stays_below_what_may_still_come() {
        let (feed, set_ms) = feed();
        let pin = feed.pin_stamp();
        set_ms(100);
        assert_eq!((pin.stamp, feed.cut().1), (10, 9));
        drop(pin);
        assert_eq!(feed.cut().1, 99);
        set_ms(1);
        assert_eq!([feed.cut().1, feed.cut().1], [100, 101], "it goes on although the clock went back");
    }
}
