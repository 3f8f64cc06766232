//! Messages that this node's clients have published, until they are on the links to other nodes.

use crate::client::pubsub::Space;
use engine::Error;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, oneshot, watch};

/// Bytes that the slowest node may be behind before publishers wait. Choice: a fraction of a second on a slow network.
pub(super) const BACKLOG_BYTES_MAX: usize = 8 << 20;
/// Bytes of messages that travel in one frame.
pub(super) const FRAME_BYTES: usize = 64 << 10;
/// In the place of messages: the sender has published nothing else. A node that does not know it passes over it, as over a damaged message.
pub(super) const QUIET: &[u8] = &[255];
/// Nobody waits for the delivery to a node that has acknowledged nothing for so long. Choice: below the timeouts of clients.
pub(super) const DELIVERY_MAX: Duration = Duration::from_millis(500);

/// See the module's head.
#[derive(Default)]
pub(crate) struct Outbox {
    waiting: Mutex<Waiting>,
    /// Rings when the first message comes.
    pub(super) bell: Notify,
    /// Of all bytes ever added, the first so many have reached the nodes that answer.
    delivered: watch::Sender<u64>,
    /// Messages that a node has not acknowledged and will not get again, once for each such node.
    pub dropped: AtomicU64,
    /// Subscribers of this node that were disconnected because they may have missed a message.
    pub disconnected: AtomicU64,
}

#[derive(Default)]
struct Waiting {
    batches: Vec<Batch>,
    /// Something was published since other nodes were last told that this one is quiet.
    is_publishing: bool,
    /// Of the messages that are on no link yet.
    unsent_bytes: usize,
    /// Of all that have gone to the links.
    sent_bytes: u64,
    /// Of those that the slowest node which answers has not acknowledged.
    unacknowledged_bytes: usize,
    /// Each lets a publisher go on.
    publishers: Vec<Box<dyn FnOnce() + Send>>,
}

/// Messages for the same nodes, in their order.
pub(super) struct Batch {
    /// They are for this node's shard alone.
    pub is_sharded: bool,
    /// Of each: its [`Space`], then channel and text, both behind their lengths.
    pub bytes: Vec<u8>,
    pub count: u64,
    /// There are some if a publisher waits for one of them.
    pub counts: Option<Arc<Counts>>,
}

/// For each message of a batch, how many subscribers of other nodes have got it so far.
#[derive(Default)]
pub(super) struct Counts(Mutex<Vec<usize>>);

impl Counts {
    /// Reports about messages that nobody waits for are dropped.
    pub fn add(&self, place: u32, subscribers: u32) {
        if let Some(count) = proto::lock(&self.0).get_mut(place as usize) {
            *count += subscribers as usize;
        }
    }
}

impl Waiting {
    fn backlog(&self) -> usize {
        self.unsent_bytes + self.unacknowledged_bytes
    }
}

impl Outbox {
    /// The length of a channel or a text takes four bytes.
    pub fn check_size(channel: &[u8], message: &[u8]) -> Result<(), Error> {
        if channel.len().max(message.len()) > u32::MAX as usize {
            return Err(Error::text("ERR A message in a cluster must be shorter than 4 GiB"));
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a message. Returns how many bytes the slowest node is behind.
    pub fn add(&self, space: Space, channel: &[u8], message: &[u8]) -> usize {
        self.add_with(space, channel, message, |_| ()).0
    }

    /// Adds a message of PUBLISH. The result is how many subscribers have got it at the nodes that answer, and comes when
    /// there is room for the next (M2).
    pub fn add_counted(&self, channel: &[u8], message: &[u8]) -> impl Future<Output = usize> + use<> {
        let (backlog, (counts, place)) = self.add_with(Space::Channel, channel, message, |batch| {
            let counts = batch.counts.get_or_insert_default().clone();
            proto::lock(&counts.0).resize(batch.count as usize, 0);
            (counts, batch.count as usize - 1)
        });
        let delivery = self.delivery();
        let room = Outbox::is_full(backlog).then(|| {
            let (go_on, room) = oneshot::channel();
            self.when_room(move || _ = go_on.send(()));
            room
        });
        async move {
            delivery.await;
            if let Some(room) = room {
                _ = room.await;
            }
            proto::lock(&counts.0)[place]
        }
    }

    /// `then` gets the batch that ends with the message.
    #[inline]
    fn add_with<T>(
        &self,
        space: Space,
        channel: &[u8],
        message: &[u8],
        then: impl FnOnce(&mut Batch) -> T,
    ) -> (usize, T) {
        let (is_sharded, len) = (space == Space::Sharded, 9 + channel.len() + message.len());
        let mut waiting = self.lock();
        let is_first = waiting.batches.is_empty();
        let has_room = |batch: &Batch| {
            batch.count > 0 && batch.is_sharded == is_sharded && batch.bytes.len() + len <= FRAME_BYTES
        };
        if !waiting.batches.last().is_some_and(has_room) {
            waiting.batches.push(Batch {
                is_sharded,
                bytes: Vec::with_capacity(len),
                count: 0,
                counts: None,
            });
        }
        let batch = waiting.batches.last_mut().expect("just seen");
        batch.bytes.push(space as u8);
        for part in [channel, message] {
            batch.bytes.extend_from_slice(&(part.len() as u32).to_le_bytes());
            batch.bytes.extend_from_slice(part);
        }
        batch.count += 1;
        let result = then(batch);
        waiting.is_publishing = true;
        waiting.unsent_bytes += len;
        let backlog = waiting.backlog();
        drop(waiting);
        if is_first {
            self.bell.notify_one();
        }
        (backlog, result)
    }

    /// Tells the other nodes, behind all messages, that the end of this one would cost them none (M4).
    pub fn say_quiet(&self) {
        let mut waiting = self.lock();
        if std::mem::take(&mut waiting.is_publishing) {
            waiting.batches.push(Batch { is_sharded: false, bytes: QUIET.into(), count: 0, counts: None });
            waiting.unsent_bytes += QUIET.len();
            self.bell.notify_one();
        }
    }

    /// Whether a publisher has to wait at this backlog (M2).
    pub fn is_full(backlog: usize) -> bool {
        backlog > BACKLOG_BYTES_MAX
    }

    /// Whether scripts and transactions have to wait too, before they begin. A PUBLISH inside them cannot.
    pub fn is_overfull(backlog: usize) -> bool {
        backlog > 8 * BACKLOG_BYTES_MAX
    }

    /// Calls `go_on` as soon as there is room, which may be at once.
    pub fn when_room(&self, go_on: impl FnOnce() + Send + 'static) {
        let mut waiting = self.lock();
        if Outbox::is_full(waiting.backlog()) {
            return waiting.publishers.push(Box::new(go_on));
        }
        drop(waiting);
        go_on();
    }

    /// Ends when the nodes that answer have handed all messages so far to their subscribers.
    pub fn delivery(&self) -> impl Future<Output = ()> + use<> {
        let waiting = self.lock();
        let (end, mut delivered) =
            (waiting.sent_bytes + waiting.unsent_bytes as u64, self.delivered.subscribe());
        async move { _ = delivered.wait_for(|bytes| *bytes >= end).await }
    }

    /// All that has gone to the links has reached the nodes that answer.
    pub(super) fn is_delivered(&self) -> bool {
        let delivered = *self.delivered.borrow();
        delivered >= self.sent_bytes()
    }

    pub(super) fn sent_bytes(&self) -> u64 {
        self.lock().sent_bytes
    }

    /// `first_undelivered`: [`Outbox::sent_bytes`] when the oldest frame was made that a node has yet to acknowledge.
    pub(super) fn note_delivered(&self, first_undelivered: Option<u64>) {
        let bytes = first_undelivered.unwrap_or_else(|| self.sent_bytes());
        self.delivered.send_if_modified(|delivered| std::mem::replace(delivered, bytes) < bytes);
    }

    /// All nodes that answer have acknowledged all messages.
    pub fn is_empty(&self) -> bool {
        self.lock().backlog() == 0
    }

    /// They count as unsent until [`Outbox::note_links`] is told otherwise.
    pub(super) fn take(&self) -> Vec<Batch> {
        std::mem::take(&mut self.lock().batches)
    }

    /// Another `sent_bytes` are on the links, of which the slowest has `unacknowledged_bytes`.
    pub(super) fn note_links(&self, sent_bytes: usize, unacknowledged_bytes: usize) {
        let mut waiting = self.lock();
        waiting.unsent_bytes -= sent_bytes;
        waiting.sent_bytes += sent_bytes as u64;
        waiting.unacknowledged_bytes = unacknowledged_bytes;
        if !Outbox::is_full(waiting.backlog()) {
            let publishers = std::mem::take(&mut waiting.publishers);
            drop(waiting);
            publishers.into_iter().for_each(|go_on| go_on());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    #[test]
    fn a_publisher_waits_until_the_slowest_node_has_caught_up() {
        let (outbox, goes_on) = (Outbox::default(), Arc::new(AtomicBool::new(false)));
        let backlog = outbox.add(Space::Channel, b"news", &vec![0; BACKLOG_BYTES_MAX]);
        assert!(Outbox::is_full(backlog));
        let told = goes_on.clone();
        outbox.when_room(move || told.store(true, Ordering::Relaxed));
        assert_eq!(outbox.take().len(), 1);
        outbox.note_links(backlog, backlog);
        assert!(!goes_on.load(Ordering::Relaxed));
        outbox.note_links(0, 1);
        assert!(goes_on.load(Ordering::Relaxed) && !outbox.is_empty());
    }

    #[test]
    fn a_counted_message_waits_for_its_delivery_and_for_room() {
        for (len, is_answered_at_delivery) in [(1, true), (BACKLOG_BYTES_MAX, false)] {
            let outbox = Outbox::default();
            let mut count = Box::pin(outbox.add_counted(b"news", &vec![0; len]));
            let batch = outbox.take().remove(0);
            outbox.note_links(batch.bytes.len(), batch.bytes.len());
            batch.counts.unwrap().add(0, 3);
            assert_eq!(count.as_mut().now_or_never(), None);
            // One node has fallen silent, and is not yet down.
            outbox.note_delivered(None);
            if !is_answered_at_delivery {
                assert_eq!(count.as_mut().now_or_never(), None);
                outbox.note_links(0, 0);
            }
            assert_eq!(count.now_or_never(), Some(3));
        }
    }

    #[test]
    fn a_batch_is_for_the_same_nodes_and_fits_a_frame_unless_it_is_one_message() {
        let outbox = Outbox::default();
        let (channel, sharded) = (Space::Channel, Space::Sharded);
        for (space, len) in [(channel, 1), (channel, 1), (sharded, 1), (sharded, FRAME_BYTES), (sharded, 1)] {
            outbox.add(space, b"", &vec![0; len]);
        }
        let batches = Vec::from_iter(outbox.take().iter().map(|batch| (batch.is_sharded, batch.count)));
        assert_eq!(batches, [(false, 2), (true, 1), (true, 1), (true, 1)]);
    }
}
