//! The messages for one node. Frames stay until it has acknowledged them, and go again over the next connection (M1).
//!
//! A node that cannot be reached, or acknowledges nothing for the silence of the bus, is down. Nobody waits for it. It still gets
//! its messages if it is back within the node timeout and they fit the backlog. Otherwise it is told of the loss (M3).

use super::frames::{Hello, Report};
use super::send::{Peer, Sender};
use super::state::{BACKLOG_BYTES_MAX, Counts, DELIVERY_MAX};
use crate::env::Env;
use proto::Mono;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::Notify;
use tokio::time::timeout;

/// Before a node that is down is tried again.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(super) struct Frame {
    pub bytes: Rc<Vec<u8>>,
    /// Those that end in it. `None`: it has no part of any.
    pub messages: Option<u64>,
    pub made: Mono,
    /// The bytes of all batches before its own.
    pub position: u64,
    pub counts: Option<Arc<Counts>>,
}

#[derive(Default)]
struct Queue {
    frames: VecDeque<Frame>,
    bytes: usize,
    /// Number of the first frame.
    first: u64,
    /// Number of the first frame that was never written.
    unwritten: u64,
}

impl Queue {
    fn pop(&mut self) -> Option<Frame> {
        let frame = self.frames.pop_front()?;
        self.bytes -= frame.bytes.len();
        self.first += 1;
        Some(frame)
    }
}

/// See the module's head.
pub(super) struct Link {
    pub peer: RefCell<Peer>,
    run: u64,
    queue: RefCell<Queue>,
    is_down: Cell<bool>,
    /// When the last frame was made that was dropped, until the node has heard of it.
    dropped: Cell<Option<Mono>>,
    /// When the node last acknowledged a frame, or had none to acknowledge.
    progress: Cell<Mono>,
    bell: Notify,
}

impl Link {
    pub fn new(peer: Peer, run: u64) -> Link {
        Link {
            peer: RefCell::new(peer),
            run,
            queue: RefCell::default(),
            is_down: Cell::new(false),
            dropped: Cell::new(None),
            progress: Cell::new(Mono(0)),
            bell: Notify::new(),
        }
    }

    /// The bytes that publishers wait for.
    pub fn backlog(&self) -> usize {
        if self.is_down.get() { 0 } else { self.queue.borrow().bytes }
    }

    /// The position of the oldest frame, if its delivery is worth waiting for.
    pub fn first_undelivered(&self, now: Mono) -> Option<u64> {
        let answers = !self.is_down.get() && now.since(self.progress.get()) < DELIVERY_MAX;
        self.queue.borrow().frames.front().filter(|_| answers).map(|frame| frame.position)
    }

    pub fn push<E: Env>(&self, sender: &Sender<E>, frame: Frame) {
        let mut queue = self.queue.borrow_mut();
        if queue.frames.is_empty() {
            self.progress.set(frame.made);
        }
        queue.bytes += frame.bytes.len();
        queue.frames.push_back(frame);
        drop(queue);
        self.drop_while(sender, |queue| self.is_down.get() && queue.bytes > BACKLOG_BYTES_MAX);
        self.bell.notify_one();
    }

    /// Gives up the oldest frames.
    fn drop_while<E: Env>(&self, sender: &Sender<E>, is_dropped: impl Fn(&Queue) -> bool) {
        let mut queue = self.queue.borrow_mut();
        while is_dropped(&queue)
            && let Some(frame) = queue.pop()
        {
            let Some(messages) = frame.messages else { continue };
            if self.dropped.replace(Some(frame.made)).is_none() {
                tracing::warn!(node = %self.peer.borrow().id, "Published messages are dropped: a node does not take them");
            }
            sender.outbox().dropped.fetch_add(messages, Ordering::Relaxed);
        }
    }

    /// Runs until the node is no member any more.
    pub async fn run<E: Env>(self: Rc<Self>, sender: Rc<Sender<E>>) {
        loop {
            while self.queue.borrow().frames.is_empty() && self.dropped.get().is_none() {
                self.bell.notified().await;
            }
            let outcome = self.carry(&sender).await;
            let now = sender.now();
            if outcome.is_err() || now.since(self.progress.get()) >= sender.bus.silence() {
                self.is_down.set(!self.queue.borrow().frames.is_empty() || self.is_down.get());
            }
            // An older node would deliver a frame twice.
            self.drop_while(&sender, |queue| {
                !self.peer.borrow().reads_pieces && queue.first < queue.unwritten
            });
            let patience = Duration::from_millis(sender.shared.settings().node_timeout_ms);
            let is_old = |frame: &Frame| now.since(frame.made) > patience;
            self.drop_while(&sender, |queue| {
                self.is_down.get()
                    && (queue.bytes > BACKLOG_BYTES_MAX || queue.frames.front().is_some_and(is_old))
            });
            sender.note_links(0);
            tokio::time::sleep(if self.is_down.get() { PAUSE } else { PAUSE / 20 }).await;
        }
    }

    /// Sends over one connection, until that breaks or is idle. `Err`: the node cannot be reached.
    async fn carry<E: Env>(&self, sender: &Sender<E>) -> io::Result<()> {
        let (address, silence) = (self.peer.borrow().address.clone(), sender.bus.silence());
        let mut stream = sender.bus.connect(&address.0, address.1).await?;
        let is_plain = !sender.shared.env.is_secure(&stream);
        let (next, dropped) = (self.queue.borrow().first, self.dropped.get());
        let dropped_ms_ago = dropped.map(|made| sender.now().since(made).as_millis() as u64);
        let hello = Hello { from: sender.me(), run: self.run, next, dropped_ms_ago };
        let greet = async {
            stream.write_all(&sender.frame(&hello.encode())).await?;
            stream.read_u64_le().await
        };
        if !matches!(timeout(silence, greet).await, Ok(Ok(1))) {
            sender.bus.note_refused(&address, is_plain);
            return Ok(());
        }
        self.is_down.set(false);
        self.progress.set(sender.now());
        if self.queue.borrow().first != next {
            // More was dropped meanwhile. The next connection says so.
            return Ok(());
        }
        self.dropped.set(None);
        let (reader, writer) = tokio::io::split(stream);
        tokio::select! {
            biased;
            _ = self.read_acks(sender, BufReader::new(reader), next) => {}
            _ = self.write_frames(sender, writer, next, is_plain) => {}
            () = self.until_silent(sender) => {}
        }
        Ok(())
    }

    async fn write_frames<E: Env>(
        &self,
        sender: &Sender<E>,
        mut writer: impl AsyncWrite + Unpin,
        mut next: u64,
        is_plain: bool,
    ) -> io::Result<()> {
        // Frames that have waited for this connection may be signed with an earlier `cluster-secret`.
        let first_new = next + self.queue.borrow().frames.len() as u64;
        loop {
            let frame = {
                let queue = self.queue.borrow();
                queue.frames.get((next - queue.first) as usize).map(|frame| frame.bytes.clone())
            };
            let Some(frame) = frame else {
                writer.flush().await?;
                timeout(super::super::bus::IDLE, self.bell.notified()).await?;
                continue;
            };
            if sender.bus.forbids(is_plain) {
                return Ok(());
            }
            let frame = if next < first_new { sender.signed_again(&frame) } else { frame };
            next += 1;
            self.queue.borrow_mut().unwritten = next;
            writer.write_all(&frame).await?;
        }
    }

    /// The node says how many frames it has got on this connection. `start`: number of the one behind the hello.
    async fn read_acks<E: Env>(
        &self,
        sender: &Sender<E>,
        mut reader: impl AsyncRead + Unpin,
        start: u64,
    ) -> io::Result<()> {
        loop {
            let number = reader.read_u64_le().await?;
            if Report::begins_with(number) {
                self.note_report(Report::decode(number, reader.read_u64_le().await?), start);
                continue;
            }
            let end = start.saturating_add(number.saturating_sub(1));
            let mut queue = self.queue.borrow_mut();
            while queue.first < end.min(queue.unwritten) && queue.pop().is_some() {}
            drop(queue);
            self.progress.set(sender.now());
            sender.note_links(0);
        }
    }

    fn note_report(&self, report: Report, start: u64) {
        let queue = self.queue.borrow();
        let place = start.saturating_add(report.frame).checked_sub(queue.first + 2);
        if let Some(Frame { counts: Some(counts), .. }) =
            place.and_then(|place| queue.frames.get(place as usize))
        {
            counts.add(report.place, report.subscribers);
        }
    }

    async fn until_silent<E: Env>(&self, sender: &Sender<E>) {
        while self.queue.borrow().frames.is_empty()
            || sender.now().since(self.progress.get()) < sender.bus.silence()
        {
            tokio::time::sleep(sender.bus.silence() / 4).await;
        }
    }
}
