//! A connection's side of [`crate::memory::uploads`]: it claims the memory of a long request before it reads on.

use super::Worker;
use super::connection::{Connection, Phase};
use crate::client::registry::UNCLAIMED_INPUT_BYTES;
use crate::env::Env;
use crate::memory::room;
use crate::memory::uploads::{Admission, Upload};
use crate::shared::tallies::Tally;
use engine::execute::session::Face;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Poll, Waker};

const NO_MEMORY: &[u8] = b"-OOM the request is larger than the memory that the server has left.\r\n";

impl<E: Env> Worker<E> {
    /// Claims `bytes` that the connection is about to take. `Ready(false)`: it must not read now, and has something else to do.
    pub(super) fn claim_input(&self, connection: &Connection<E>, bytes: usize, waker: &Waker) -> Poll<bool> {
        let (shared, bytes) = (&self.shared, bytes as u64);
        let mut upload = connection.upload.borrow_mut();
        if upload.as_ref().map_or_else(|| !self.needs_claim(connection, bytes), |it| it.has_claimed(bytes)) {
            return Poll::Ready(true);
        }
        // A refusal has to follow the replies of the commands before it.
        if connection.phase() != Phase::Ready {
            return Poll::Ready(false);
        }
        let now = shared.env.now().mono;
        room::look_if_due(shared, now);
        let claim =
            upload.get_or_insert_with(|| Box::new(Upload::new(shared.room.uploads.clone(), connection.id)));
        let mut admission = claim.claim(bytes, now, waker);
        if matches!(admission, Admission::NoRoom | Admission::Refused) {
            room::look_for(shared, bytes, now);
            admission = claim.claim(bytes, now, waker);
        }
        match admission {
            Admission::Granted => Poll::Ready(true),
            Admission::Queued | Admission::NoRoom => {
                self.inbox.set_wants_cron(true);
                Poll::Pending
            }
            Admission::Refused => {
                *upload = None;
                self.refuse_input(connection, bytes);
                Poll::Ready(false)
            }
        }
    }

    /// Ends a client whose queued transaction takes the last memory of the process, or would when it is logged and replicated. It has
    /// grown by one read since the last look.
    #[inline]
    pub(super) fn limit_transaction(&self, connection: &Connection<E>) {
        let bytes = connection.client.multi_bytes.load(Relaxed);
        if bytes > UNCLAIMED_INPUT_BYTES
            && connection.is_ready()
            && self.needs_claim(connection, bytes as u64)
            && !room::can_spare(&self.shared, 2 * bytes as u64)
        {
            engine::execute::transaction::discard(&mut connection.session.borrow_mut(), &self.shared.engine);
            self.refuse_input(connection, bytes as u64);
        }
    }

    /// Whether input behind a command that waits has to stay in the socket.
    pub(super) fn defers_reading(&self, connection: &Connection<E>) -> bool {
        if !self.needs_claim(connection, 0) {
            return false;
        }
        room::look_if_due(&self.shared, self.shared.env.now().mono);
        let is_short = room::is_short(&self.shared);
        if is_short {
            self.inbox.set_wants_cron(true);
        }
        is_short
    }

    /// The links of other nodes carry what has been accepted elsewhere, and many clients would wait behind them.
    fn needs_claim(&self, connection: &Connection<E>, bytes: u64) -> bool {
        let session = connection.session.borrow();
        let is_link = session.face == Face::Hop
            || session.is_from_region
            || session.is_region_link
            || session.importing.is_some();
        !is_link && !room::is_plenty(self.shared.room.free.load(Relaxed), bytes)
    }

    #[cold]
    fn refuse_input(&self, connection: &Connection<E>, bytes: u64) {
        let bytes = bytes + connection.input_bytes() as u64;
        tracing::warn!(
            client = connection.id,
            bytes,
            "client closed: the process has no memory for its request"
        );
        self.shared.counters.tallies.add(Tally::QueryLimitClosed, 1);
        self.stats().count_error("OOM".into());
        connection.input.take();
        connection.partial.take();
        self.count_buffers(connection);
        connection.send(NO_MEMORY, 0, self.released());
        connection.close(true);
    }
}
