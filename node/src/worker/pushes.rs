//! Messages that clients get unasked: of channels, keyspace events, invalidations and MONITOR. A worker gathers those in its inbox, so
//! that one system call sends many.

use super::Worker;
use super::connection::Connection;
use crate::client::inbox::ClientMessage;
use crate::client::message::Message;
use crate::env::Env;
use std::rc::Rc;

/// Messages that are gathered before any is sent. Choice: less than a millisecond of work.
pub(super) const GATHERED_MAX: usize = 4096;
/// Bytes that are copied for one system call. A longer message is sent from where it is.
const JOINED_BYTES_MAX: usize = 32 * 1024;

impl<E: Env> Worker<E> {
    /// Sends messages to the clients of these ids, each client's in their order, and empties the list.
    pub(super) fn send_pushes(&self, pushes: &mut Vec<(u64, Message)>) {
        pushes.sort_by_key(|(client, _)| *client);
        let mut joined = Vec::new();
        for own in pushes.chunk_by(|a, b| a.0 == b.0) {
            match self.connection(own[0].0) {
                Some(connection) => self.push_to(&connection, own, &mut joined),
                None => own.iter().for_each(|(client, message)| {
                    self.pass_on(*client, ClientMessage::Push(message.clone()))
                }),
            }
        }
        pushes.clear();
    }

    /// `joined`: an empty buffer.
    pub(super) fn push_to(
        &self,
        connection: &Rc<Connection<E>>,
        pushes: &[(u64, Message)],
        joined: &mut Vec<u8>,
    ) {
        let released = self.released();
        for (_, message) in pushes {
            if joined.len() + message.len() > JOINED_BYTES_MAX {
                connection.send(joined, 0, released);
                joined.clear();
            }
            // What has to wait for its client is not copied: others may have the same message.
            match pushes.len() == 1 || message.len() > JOINED_BYTES_MAX || connection.has_output() {
                true => connection.send_shared(message.clone(), released),
                false => joined.extend_from_slice(message),
            }
        }
        connection.send(joined, 0, released);
        joined.clear();
        self.count_buffers(connection);
        if connection.output_bytes() > 0 {
            self.check_output(connection, &self.shared.settings(), self.shared.env.now());
        }
    }
}
