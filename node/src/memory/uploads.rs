//! Long requests claim their memory before it is read. One that finds no room waits, in the order of arrival, and its client's socket fills up.
//!
//! A request with many arguments claims in steps, so several half-read requests could wait for each other. Therefore one request at a time,
//! the *leader*, may take memory that the others must leave. Only a leader is refused: when nothing has made room for it within a second.

use proto::Mono;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

/// Choice: queries and replies that took the memory have mostly ended by then.
const PATIENCE: Duration = Duration::from_secs(1);
/// A leader always gets so much for its request. Choice: with it a client can still delete many keys.
const SMALL_BYTES: u64 = 1 << 20;

/// A request must bring so much in [`PATIENCE`] to keep its claim. Choice: a slow mobile network brings more.
const PROGRESS_BYTES_MIN: u64 = 32 << 10;

/// What parsing, locking and running take for one argument. Measured with EXISTS of two million keys.
pub(crate) const ARGUMENT_BYTES: usize = 48;

/// The long requests of a node that are being read.
#[derive(Default)]
pub(crate) struct Uploads(Mutex<State>);

#[derive(Default)]
struct State {
    /// Free memory that nobody has claimed since it was measured.
    room: u64,
    /// What the leader must leave of it. The others leave twice as much.
    reserve: u64,
    /// Claimed, and not read yet.
    promised: u64,
    leader: Option<u64>,
    /// Ids of clients.
    waiting: VecDeque<(u64, Waker)>,
}

/// The claim of one client, until its request is complete.
pub(crate) struct Upload {
    uploads: Arc<Uploads>,
    client: u64,
    promised: u64,
    /// All that it has got.
    granted: u64,
    is_waiting: bool,
    /// Since when it leads, and has nobody to wait for.
    stuck_since: Option<Mono>,
    /// Since when it is watched, and what has been read meanwhile.
    progress: Option<(Mono, u64)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Admission {
    Granted,
    /// It is woken when its turn may have come.
    Queued,
    /// It leads, and the last measurement shows no room.
    NoRoom,
    Refused,
}

impl Uploads {
    /// The free memory has just been measured. Returns what the claims leave of it.
    pub fn note_free(&self, free: u64, reserve: u64) -> u64 {
        let mut state = self.lock();
        (state.room, state.reserve) = (free.saturating_sub(state.promised), reserve);
        state.room
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn leave_queue(&mut self, client: u64) {
        self.waiting.retain(|(id, _)| *id != client);
        if let Some((_, next)) = self.waiting.front() {
            next.wake_by_ref();
        }
    }
}

impl Upload {
    pub fn new(uploads: Arc<Uploads>, client: u64) -> Upload {
        Upload {
            uploads,
            client,
            promised: 0,
            granted: 0,
            is_waiting: false,
            stuck_since: None,
            progress: None,
        }
    }
    pub fn is_waiting(&self) -> bool {
        self.is_waiting
    }
    pub fn has_claimed(&self, bytes: u64) -> bool {
        bytes <= self.promised
    }

    /// Raises its claim to `bytes` that are still to come.
    pub fn claim(&mut self, bytes: u64, now: Mono, waker: &Waker) -> Admission {
        let (client, more) = (self.client, bytes.saturating_sub(self.promised));
        let mut state = self.uploads.lock();
        let is_next = state.waiting.front().is_none_or(|(id, _)| *id == client);
        let fits_beside_others = is_next && more + 2 * state.reserve <= state.room;
        if is_next && !fits_beside_others {
            state.leader.get_or_insert(client);
        }
        let is_leader = state.leader == Some(client);
        let fits_leader = more + state.reserve <= state.room || self.granted + more <= SMALL_BYTES;
        if fits_beside_others || is_leader && fits_leader {
            (state.room, state.promised) = (state.room.saturating_sub(more), state.promised + more);
            (self.promised, self.granted) = (self.promised + more, self.granted + more);
            self.stuck_since = None;
            if std::mem::take(&mut self.is_waiting) {
                state.leave_queue(client);
            }
            return Admission::Granted;
        }
        if !std::mem::replace(&mut self.is_waiting, true) {
            let place = if is_leader { 0 } else { state.waiting.len() };
            state.waiting.insert(place, (client, waker.clone()));
        }
        if !is_leader {
            return Admission::Queued;
        }
        let is_alone = state.promised == self.promised;
        self.stuck_since = is_alone.then(|| self.stuck_since.unwrap_or(now));
        match self.stuck_since {
            Some(since) if now.since(since) >= PATIENCE => Admission::Refused,
            _ => Admission::NoRoom,
        }
    }

    /// Whether its client sends so little that others should have the memory.
    pub fn is_stalled(&mut self, now: Mono) -> bool {
        if self.is_waiting {
            self.progress = None;
            return false;
        }
        let (since, read) = *self.progress.get_or_insert((now, 0));
        if read >= PROGRESS_BYTES_MIN {
            self.progress = Some((now, 0));
        }
        read < PROGRESS_BYTES_MIN && now.since(since) >= PATIENCE
    }

    /// These bytes have been read, so the next measurement has them.
    pub fn note_read(&mut self, bytes: u64) {
        if let Some((_, read)) = &mut self.progress {
            *read += bytes;
        }
        let bytes = bytes.min(self.promised);
        self.promised -= bytes;
        self.uploads.lock().promised -= bytes;
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        let mut state = self.uploads.lock();
        state.promised -= self.promised;
        state.leader.take_if(|leader| *leader == self.client);
        state.leave_queue(self.client);
    }
}

#[cfg(test)]
mod tests {
    use super::Admission::{Granted, NoRoom, Queued, Refused};
    use super::*;

    const MB: u64 = 1 << 20;

    fn clients<const N: usize>(free_mb: u64) -> (Arc<Uploads>, [Upload; N]) {
        let uploads = Arc::<Uploads>::default();
        uploads.note_free(free_mb * MB, 10 * MB);
        (uploads.clone(), std::array::from_fn(|id| Upload::new(uploads.clone(), id as u64)))
    }

    fn claim(upload: &mut Upload, mb: u64, at_s: u64) -> Admission {
        upload.claim(mb * MB, Mono(0) + Duration::from_secs(at_s), Waker::noop())
    }

    #[test]
    fn requests_wait_in_their_order_for_what_others_have_announced() {
        let (uploads, [mut first, mut second, mut third, mut small]) = clients(40);
        assert_eq!([claim(&mut first, 20, 0), claim(&mut second, 20, 0)], [Granted, NoRoom]);
        assert_eq!([claim(&mut third, 20, 0), claim(&mut small, 1, 0)], [Queued, Queued]);
        assert_eq!(uploads.note_free(40 * MB, 10 * MB), 20 * MB);
        assert_eq!(claim(&mut second, 20, 60), NoRoom);
        drop(first);
        uploads.note_free(40 * MB, 10 * MB);
        assert_eq!([claim(&mut small, 1, 60), claim(&mut second, 20, 60)], [Queued, Granted]);
    }

    #[test]
    fn half_read_requests_do_not_wait_for_each_other() {
        let (uploads, [mut first, mut second]) = clients(30);
        for upload in [&mut first, &mut second] {
            assert_eq!(claim(upload, 5, 0), Granted);
            upload.note_read(5 * MB);
        }
        assert_eq!([claim(&mut first, 2, 0), claim(&mut second, 2, 0)], [Granted, Queued]);
        first.note_read(2 * MB);
        assert_eq!(claim(&mut first, 2, 0), Granted);
        drop(first);
        uploads.note_free(20 * MB, 10 * MB);
        assert_eq!(claim(&mut second, 2, 0), Granted);
    }

    #[test]
    fn a_client_that_trickles_keeps_no_claim() {
        let (_, [mut upload]) = clients(40);
        assert_eq!(claim(&mut upload, 20, 0), Granted);
        let stalled = [(0, 0), (1, 100_000), (2, 100)].map(|(second, bytes)| {
            upload.note_read(bytes);
            upload.is_stalled(Mono(0) + Duration::from_secs(second))
        });
        assert_eq!(stalled, [false, false, true]);
    }

    #[test]
    fn a_request_that_cannot_fit_is_refused_and_a_small_one_never() {
        let (_, [mut large, mut small]) = clients(5);
        assert_eq!([claim(&mut large, 2, 0), claim(&mut large, 2, 1)], [NoRoom, Refused]);
        drop(large);
        assert_eq!(claim(&mut small, 1, 1), Granted);
    }
}
