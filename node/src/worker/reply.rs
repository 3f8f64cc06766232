//! Replies of a connection's commands, and what is known of it afterwards.

use super::batch::INPUT_BYTES_MAX;
use super::connection::{Connection, Phase};
use super::run::GroupResult;
use super::staging::AFTER_BATCH;
use super::{Core, LONG_REPLY_BYTES, Worker};
use crate::config::{NodeSettings, OutputLimit};
use crate::env::Env;
use crate::shared::batch_state::BatchState;
use crate::shared::held_replies::{Ending, Shown};
use crate::shared::tallies::Tally;
use engine::execute::session::Face;
use proto::Now;
use proto::resp::Reply;
use std::rc::Rc;
use std::sync::atomic::Ordering;

/// Longer replies leave at once: copying them would cost more than gathering saves.
const GATHERED_BYTES_MAX: usize = 4096;

impl<E: Env> Worker<E> {
    /// Sends what the group's commands answered, or holds it until the feed is released.
    pub(super) fn reply(
        &self,
        core: &mut Core,
        connection: &Rc<Connection<E>>,
        batch_state: &BatchState,
        written_before: u64,
        result: &GroupResult,
    ) {
        let session = connection.session.borrow();
        let is_staged = core.local.staging.is_used();
        let shown = match (result.is_data, result.is_plain, is_staged) {
            (false, ..) => Shown::Nothing,
            (true, false, _) => Shown::Everything,
            (true, true, false) => Shown::Committed,
            (true, true, true) => Shown::Staged,
        };
        let written = if session.written == written_before { 0 } else { session.written };
        // Replicas get the write first, all of a batch together.
        let is_after_replicas = session.written != written_before && self.shared.replication.outlets.is_any();
        // Others can change keys that it watches.
        let is_as_it_was = result.is_plain && session.watches.is_none();
        drop(session);
        // When a client has the reply, all others have been told of what it says.
        if is_as_it_was {
            connection.client.saw(result.ran, batch_state.now);
        } else {
            self.describe(connection, result.ran, batch_state.now);
        }
        if connection.phase() == Phase::Closing {
            self.leave(connection);
        }
        let bytes = core.out.total_len();
        self.stats().net_out.add(bytes as u64);
        self.stats().writes.add((bytes > 0) as u64);
        let is_gathered = core.gathers_replies
            && !result.is_plain
            && (1..=GATHERED_BYTES_MAX).contains(&bytes)
            && !connection.has_output();
        let is_late = is_after_replicas || is_gathered;
        // A command that is answered later has read nothing. It may be what has ended the lease, as CLUSTER REPLICATE does.
        let has_lost_lease =
            result.is_data && result.ran > result.later && batch_state.has_lost_lease(&self.shared);
        let ending = Ending { term: batch_state.term, written, shown, has_lost_lease };
        let Some((until, released)) = self.shared.reply_condition(ending) else {
            core.out.reset();
            return connection.close(false);
        };
        let until = if is_staged { until | AFTER_BATCH } else { until };
        if core.out.is_cut() {
            self.close_for_cut_reply(connection);
        } else if bytes > LONG_REPLY_BYTES && self.is_too_long(connection, bytes, batch_state.settings) {
            connection.close(false);
        } else if (bytes > INPUT_BYTES_MAX || core.out.has_references()) && !connection.is_closed() {
            connection.send_reply(&mut core.out, until, released);
        } else if is_late && !connection.is_closed() {
            connection.send_later(core.out.as_bytes(), until, released);
        } else if !connection.is_closed() {
            connection.send(core.out.as_bytes(), until, released);
        }
        let is_held = self.hold(connection, until, released, is_late);
        if core.out.capacity() > 2 * INPUT_BYTES_MAX {
            core.out.reset();
        }
        if !is_gathered {
            self.check_output(connection, batch_state.settings, batch_state.now);
            self.count_buffers(connection);
        }
        if connection.phase() == Phase::InBatch {
            connection.set_phase(Phase::Ready);
        }
        // It reads on, or goes on with what was put off, or ends; unless it waits for the socket already.
        if !is_held && !connection.is_at_ease() && !connection.is_blocked_at_ease() {
            connection.wake();
        }
    }

    /// As [`Worker::reply`], outside of a batch.
    pub(super) fn reply_late(&self, connection: &Rc<Connection<E>>, reply: &mut Reply, ending: Ending) {
        // The reply of WAIT has no long string.
        if let Some(routed) = connection.routing().filter(|_| !reply.has_references()) {
            routed.end_wait(reply.as_bytes());
        }
        for push in
            connection.take_held_pushes().iter().filter(|push| push.is_for(&connection.session.borrow()))
        {
            reply.raw(push);
        }
        let (bytes, settings, now) = (reply.total_len(), self.shared.settings(), self.shared.env.now());
        let Some((until, released)) = self.shared.reply_condition(ending) else {
            return connection.close(false);
        };
        if reply.is_cut() {
            return self.close_for_cut_reply(connection);
        } else if bytes > LONG_REPLY_BYTES && self.is_too_long(connection, bytes, &settings) {
            return connection.close(false);
        }
        self.stats().net_out.add(bytes as u64);
        self.stats().writes.add(u64::from(bytes > 0));
        self.describe(connection, 0, now);
        connection.send_reply(reply, until, released);
        self.hold(connection, until, released, false);
        self.check_output(connection, &settings, now);
        self.go_on(connection);
    }

    #[cold]
    fn close_for_cut_reply(&self, connection: &Connection<E>) {
        self.shared.counters.tallies.add(Tally::OutputLimitClosed, 1);
        tracing::warn!(
            client = connection.id,
            "client closed: its reply is above the output limit, or the process has no memory for it"
        );
        connection.close(false);
    }

    /// Whether so many bytes more are above the client's hard limit: then it gets none of them.
    pub(crate) fn is_too_long(
        &self,
        connection: &Rc<Connection<E>>,
        bytes: usize,
        settings: &NodeSettings,
    ) -> bool {
        let hard_bytes = output_limit(&connection.session.borrow(), settings).hard_bytes;
        let is_too_long = hard_bytes > 0 && (connection.output_bytes() + bytes) as u64 > hard_bytes;
        if is_too_long {
            self.shared.counters.tallies.add(Tally::OutputLimitClosed, 1);
            tracing::warn!(
                client = connection.id,
                bytes,
                "client closed: its reply is above the output limit"
            );
        }
        is_too_long
    }

    pub(crate) fn check_output(&self, connection: &Rc<Connection<E>>, settings: &NodeSettings, now: Now) {
        if connection.output_bytes() == 0 {
            return;
        }
        if connection.is_over_limit(output_limit(&connection.session.borrow(), settings), now.mono.as_ms()) {
            self.shared.counters.tallies.add(Tally::OutputLimitClosed, u64::from(!connection.is_closed()));
            tracing::warn!(
                client = connection.id,
                bytes = connection.output_bytes(),
                "client closed: it does not read its replies"
            );
            connection.close(false);
        }
    }

    /// Renews what CLIENT LIST shows.
    pub(crate) fn describe(&self, connection: &Rc<Connection<E>>, ran: usize, now: Now) {
        let client = &connection.client;
        let session = connection.session.borrow();
        client.saw(ran, now);
        let is_blocked = match connection.phase() {
            Phase::Blocked => true,
            Phase::Waiting => connection.is_postponed.get(),
            _ => false,
        };
        client.show(&session, is_blocked);
        let watched_bytes = session.watches.as_ref().map_or(0, |w| w.bytes);
        client.name_bytes.store(watched_bytes + connection.subscriptions.borrow().bytes, Ordering::Relaxed);
    }

    /// As [`Worker::count_memory`] for a connection as it stands.
    pub(crate) fn count_buffers(&self, connection: &Connection<E>) {
        let query = connection.input_bytes();
        if query == 0 && connection.output_bytes() == 0 && connection.client.has_empty_buffers() {
            return;
        }
        let begun = connection.partial.borrow().as_ref().map_or(0, |partial| partial.begun());
        self.count_memory(connection, query.saturating_sub(begun), begun);
    }

    /// Renews what is known of a connection's buffers. Where all clients' take too much, the largest clients go.
    pub(super) fn count_memory(&self, connection: &Connection<E>, query_bytes: usize, argument_bytes: usize) {
        let client = &connection.client;
        client.query_bytes.store(query_bytes, Ordering::Relaxed);
        client.argument_bytes.store(argument_bytes, Ordering::Relaxed);
        client.output_bytes.store(connection.output_bytes(), Ordering::Relaxed);
        client.shared_bytes.store(connection.shared_bytes(), Ordering::Relaxed);
        self.shared.clients.count_bytes(client);
        self.shared.evict_clients();
    }
}

/// Puts an error in the place of a read's reply that begins at `start` and has found no memory, if that would close the link which a
/// router's clients share. The error would not be true of a write.
#[cold]
pub(super) fn refuse_cut_read(session: &engine::Session, spec: &engine::Spec, out: &mut Reply, start: usize) {
    if session.marks_refusals && spec.has(engine::spec::flag::READONLY) {
        out.truncate(start);
        out.error("OOM the reply is larger than the memory that the server has left.");
    }
}

/// A router's link carries the replies of many clients. The router applies the limit to each of them.
#[inline]
pub(super) fn output_limit(session: &engine::Session, settings: &NodeSettings) -> OutputLimit {
    match session.is_subscribed() {
        true => settings.output_limits[2],
        false if session.face == Face::Hop => OutputLimit::default(),
        false => settings.output_limits[0],
    }
}
