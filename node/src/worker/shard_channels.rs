//! A slot takes its shard channels along: who listens to them here is told so, and subscribes again at the new owner.

use super::Worker;
use super::connection::Connection;
use crate::client::inbox::ClientMessage;
use crate::client::pubsub::Space;
use crate::env::Env;
use crate::shared::Shared;
use proto::Slot;
use proto::resp::Reply;
use std::rc::Rc;

/// Ends the subscriptions to shard channels of slots that are another shard's.
pub fn leave<E: Env>(shared: &Shared<E>, is_ours: impl Fn(Slot) -> bool) {
    let mut left = Vec::new();
    shared.pubsub.for_each(Space::Sharded, |name, receivers| {
        if !is_ours(Slot::of_key(name)) {
            left.extend(receivers.values().map(|r| (r.client.clone(), name.to_vec())));
        }
    });
    left.into_iter().for_each(|(client, name)| shared.tell(&client, ClientMessage::ChannelMoved(name)));
}

impl<E: Env> Worker<E> {
    /// As SUNSUBSCRIBE, which the client has not sent.
    pub(super) fn end_subscription(&self, connection: &Rc<Connection<E>>, name: &[u8]) {
        if !connection.subscriptions.borrow_mut().remove(Space::Sharded, name) {
            return;
        }
        self.shared.pubsub.unsubscribe(Space::Sharded, name, connection.id);
        let mut out = {
            let mut session = connection.session.borrow_mut();
            let count = &mut session.subscriptions[Space::Sharded as usize];
            *count -= 1;
            let count = *count;
            let mut out = Reply::new(session.is_resp3);
            out.push(3);
            out.bulk(b"sunsubscribe");
            out.bulk(name);
            out.int(count as i64);
            out
        };
        self.describe(connection, 0, self.shared.env.now());
        // The inbox may still hold messages of the channel, which go first.
        self.shared.tell(&connection.client, ClientMessage::Push(self.shared.messages.make(out.take())));
    }
}
