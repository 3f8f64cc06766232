//! The primary's stream between reading it ([`super::inlet`]) and carrying it out ([`super::stream_thread`]).

use crate::env::shared_stream::SharedStream;
use crate::peer::connection::LinkEnd;
use proto::lock;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::{Notify, oneshot};

/// Reads that wait are joined up to this size. A piece that grew further would be copied again and again, into new pages.
pub(super) const JOINED_BYTES_MAX: usize = 256 * 1024;

/// What the thread is to do, in order.
pub(super) enum Order {
    /// A stream begins: that of this link, in this database.
    Begin { link: u64, db: u16 },
    /// It goes on. `round`: that of [`super::arrivals::Arrivals::begin`].
    Bytes { bytes: Vec<u8>, round: u64 },
    /// Somebody wants to know when all before is done.
    Tell(oneshot::Sender<()>),
}

/// What the link is told.
#[derive(Default, Debug)]
pub(super) struct Told {
    /// The primary asked for an acknowledgement.
    pub is_asked: bool,
    /// The stream cannot be read or carried out any further.
    pub end: Option<LinkEnd>,
}

/// A connection to the primary that threads use in turn.
pub(super) struct Wire {
    pub stream: Box<dyn SharedStream>,
    pub link: u64,
    pub input: Box<[u8]>,
    /// The rest of an acknowledgement that the socket has not taken.
    pub unsent: Vec<u8>,
}

#[derive(Default)]
pub(super) struct StreamQueue {
    /// `None`: there is no connection, or the link's task has it alone.
    pub wire: Mutex<Option<Wire>>,
    orders: Mutex<VecDeque<Order>>,
    bell: Notify,
    is_closed: AtomicBool,
    /// Both count over all links.
    received_bytes: AtomicU64,
    done_bytes: AtomicU64,
    told: Mutex<Told>,
    has_told: Notify,
}

impl StreamQueue {
    pub fn add(&self, order: Order) {
        self.push(order);
        self.wake();
    }

    /// As [`StreamQueue::add`], without waking the thread.
    pub fn push(&self, order: Order) {
        if let Order::Bytes { bytes, .. } = &order {
            self.received_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        }
        let mut orders = lock(&self.orders);
        match (order, orders.back_mut()) {
            // Of many small reads there is one piece of memory.
            (Order::Bytes { bytes, round }, Some(Order::Bytes { bytes: before, round: last }))
                if before.len() + bytes.len() <= JOINED_BYTES_MAX =>
            {
                before.extend_from_slice(&bytes);
                *last = round;
            }
            (order, _) => orders.push_back(order),
        }
    }

    /// The next order; `None`: there will be none.
    pub async fn next(&self) -> Option<Order> {
        loop {
            if let Some(order) = lock(&self.orders).pop_front() {
                return Some(order);
            }
            if self.is_closed.load(Ordering::Acquire) {
                return None;
            }
            self.bell.notified().await;
        }
    }

    /// Has the thread look at its orders and the connection.
    pub fn wake(&self) {
        self.bell.notify_one();
    }

    /// No more orders will come.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.bell.notify_one();
    }

    /// Whether somebody waits for the end of what was handed over: the link does not go on.
    pub fn is_end_awaited(&self) -> bool {
        let is_tell = |order: &Order| matches!(order, Order::Tell(_));
        self.is_closed.load(Ordering::Acquire) || lock(&self.orders).iter().any(is_tell)
    }

    /// The bytes that came and are not carried out.
    pub fn waiting(&self) -> Range<u64> {
        self.done_bytes.load(Ordering::Acquire)..self.received_bytes.load(Ordering::Relaxed)
    }
    pub fn waiting_bytes(&self) -> u64 {
        let waiting = self.waiting();
        waiting.end - waiting.start
    }
    pub fn are_done(&self, bytes: usize) {
        self.done_bytes.fetch_add(bytes as u64, Ordering::Release);
    }

    /// Tells the link something, at once.
    pub fn tell(&self, what: Told) {
        let mut told = lock(&self.told);
        told.is_asked |= what.is_asked;
        told.end = what.end.or(told.end.take());
        drop(told);
        self.has_told.notify_one();
    }
    /// Ends when the link is told something.
    pub async fn told(&self) -> Told {
        self.has_told.notified().await;
        self.take_told()
    }
    pub fn take_told(&self) -> Told {
        std::mem::take(&mut *lock(&self.told))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(text: &str, round: u64) -> Order {
        Order::Bytes { bytes: text.into(), round }
    }

    #[tokio::test]
    async fn reads_that_wait_become_one() {
        let queue = StreamQueue::default();
        queue.add(Order::Begin { link: 1, db: 0 });
        queue.add(bytes("ab", 1));
        queue.add(bytes("cde", 2));
        assert!(matches!(queue.next().await, Some(Order::Begin { link: 1, db: 0 })));
        let Some(Order::Bytes { bytes, round: 2 }) = queue.next().await else { panic!("both reads") };
        assert_eq!((bytes.as_slice(), queue.waiting_bytes()), (b"abcde".as_slice(), 5));
        queue.are_done(5);
        queue.close();
        assert!(queue.next().await.is_none() && queue.waiting_bytes() == 0);
    }

    #[tokio::test]
    async fn the_link_hears_everything_that_was_told() {
        let queue = StreamQueue::default();
        queue.tell(Told { is_asked: true, end: None });
        queue.tell(Told { is_asked: false, end: Some(LinkEnd::Closed) });
        queue.tell(Told::default());
        let Told { is_asked, end } = queue.told().await;
        assert!(is_asked && matches!(end, Some(LinkEnd::Closed)));
    }
}
