//! How far the buffer of a reply may grow: up to its client's limit, and by what the replies of a node have left together.
//!
//! Invariant: a limit is asked before the buffer grows. What it has claimed returns when it is released or dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// A reply may always have so much. Choice: nearly all replies are shorter, and a worker keeps a buffer of this size.
const FREE_BYTES: usize = 2 << 20;

/// The memory of all replies that are being built. By default it has no limit.
#[derive(Debug)]
pub struct ReplyRoom {
    max: AtomicUsize,
    claimed: AtomicUsize,
}

impl Default for ReplyRoom {
    fn default() -> ReplyRoom {
        ReplyRoom { max: usize::MAX.into(), claimed: 0.into() }
    }
}

impl ReplyRoom {
    pub fn set_max(&self, bytes: usize) {
        self.max.store(bytes, Relaxed);
    }
    pub fn claimed(&self) -> usize {
        self.claimed.load(Relaxed)
    }

    /// Takes `wanted` bytes, or what is left. `None`: less than `needed` is left, and nothing was taken.
    fn claim(&self, needed: usize, wanted: usize) -> Option<usize> {
        let max = self.max.load(Relaxed);
        let taken = |claimed: usize| Some(wanted.min(max.saturating_sub(claimed))).filter(|n| *n >= needed);
        taken(self.claimed.try_update(Relaxed, Relaxed, |claimed| Some(claimed + taken(claimed)?)).ok()?)
    }
}

/// The limits of one reply.
#[derive(Default, Debug)]
pub(super) struct ReplyLimit {
    /// 0: none.
    pub bytes_max: usize,
    pub room: Option<Arc<ReplyRoom>>,
    claimed: usize,
}

impl ReplyLimit {
    /// The size that the buffer may have: `wanted`, or less. `None`: not even `needed`.
    pub fn grant(&mut self, needed: usize, wanted: usize) -> Option<usize> {
        let wanted = if self.bytes_max == 0 { wanted } else { wanted.min(self.bytes_max.max(FREE_BYTES)) };
        if wanted < needed {
            return None;
        }
        let has = FREE_BYTES + self.claimed;
        let Some(room) = self.room.as_ref().filter(|_| wanted > has) else { return Some(wanted) };
        self.claimed += room.claim(needed.saturating_sub(has), wanted - has)?;
        Some(FREE_BYTES + self.claimed)
    }

    #[inline]
    pub fn release(&mut self) {
        if let (1.., Some(room)) = (self.claimed, &self.room) {
            room.claimed.fetch_sub(std::mem::take(&mut self.claimed), Relaxed);
        }
    }
}

impl Clone for ReplyLimit {
    fn clone(&self) -> ReplyLimit {
        ReplyLimit { bytes_max: self.bytes_max, room: self.room.clone(), claimed: 0 }
    }
}

impl Drop for ReplyLimit {
    #[inline]
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resp::Reply;

    const MB: usize = 1 << 20;

    fn room_of(bytes: usize) -> Arc<ReplyRoom> {
        let room = Arc::<ReplyRoom>::default();
        room.set_max(bytes);
        room
    }

    #[test]
    fn each_kind_of_reply_stops_growing_at_its_limit() {
        let writers: [fn(&mut Reply); 7] = [
            |out| out.bulk(&[0; 1000]),
            |out| out.bulks([&[0; 20][..]; 50].into_iter()),
            |out| out.bulks([&[0; 500][..]; 2].into_iter()),
            |out| (0..50).for_each(|_| out.int(i64::MAX)),
            |out| out.simple(&"x".repeat(1000)),
            |out| out.raw(&[0; 1000]),
            |out| out.verbatim("txt", &[0; 1000]),
        ];
        for write in writers {
            let mut out = Reply::new(true);
            out.set_bytes_max(3 * MB);
            let mark = out.mark();
            (0..2000).for_each(|_| write(&mut out));
            assert!(!out.is_cut());
            (0..3000).for_each(|_| write(&mut out));
            out.array_at(mark, 5000);
            assert!(out.is_cut() && out.len() <= 3 * MB + 1, "{}", out.len());
        }
    }

    #[test]
    fn replies_share_the_room_and_give_it_back() {
        let room = room_of(10 * MB);
        let [mut first, mut second, mut short] = [(); 3].map(|()| Reply::within(room.clone(), false));
        first.bulk(&vec![0; 11 * MB]);
        second.bulk(&vec![0; 4 * MB]);
        short.bulk(&vec![0; MB]);
        assert_eq!([first.is_cut(), second.is_cut(), short.is_cut()], [false, true, false]);
        first.take();
        second.clear();
        second.bulk(&vec![0; 4 * MB]);
        assert!(!second.is_cut());
        drop(second);
        assert_eq!(room.claimed(), 0);
    }

    #[test]
    fn a_reply_is_whole_again_only_if_all_that_was_cut_is_taken_back() {
        let mut out = Reply::within(room_of(0), false);
        out.raw(&vec![0; 3 * MB]);
        let next_command = out.len();
        out.int(1);
        out.truncate(next_command);
        assert!(out.is_cut());
        out.split_off(0);
        assert!(out.is_cut());
        out.truncate(0);
        out.int(2);
        assert_eq!((out.is_cut(), out.as_bytes()), (false, &b":2\r\n"[..]));
    }
}
