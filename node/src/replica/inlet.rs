//! A replica's connection to its primary while the stream runs. The stream thread reads a write, applies it and acknowledges it, so no
//! other thread wakes for it. While that thread is busy, the link's task reads ahead and sends signs of life ([`super::link`]).
//!
//! A connection of a simulation cannot be shared. The link's task then does all reading and acknowledging.
//!
//! Invariant: bytes are read and queued under one lock, so they keep their order.
//! Invariant: no acknowledgement covers what this node has written after the end of the link.

use super::stream_queue::{JOINED_BYTES_MAX, Order, StreamQueue, Told, Wire};
use crate::env::Env;
use crate::env::shared_stream::SharedStream;
use crate::peer::LinkEnd;
use crate::shared::Shared;
use proto::lock;
use proto::resp::encode_command;
use std::io::{self, ErrorKind};
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

/// Bytes of a stream that wait to be carried out; then the primary's sending stops. Choice: some seconds of short commands.
const AHEAD_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The same while clients are paused. Choice: what the primary holds for a replica that does not read at all, by default.
const HELD_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Closes the connection when it is dropped.
pub(super) struct OpenInlet<'a>(&'a StreamQueue);

impl Drop for OpenInlet<'_> {
    fn drop(&mut self) {
        lock(&self.0.wire).take();
    }
}

pub(super) fn open<E: Env>(shared: &Shared<E>, link: u64, stream: Box<dyn SharedStream>) -> OpenInlet<'_> {
    let queue = &shared.replication.stream;
    *lock(&queue.wire) =
        Some(Wire { stream, link, input: vec![0; JOINED_BYTES_MAX].into(), unsent: Vec::new() });
    queue.wake();
    OpenInlet(queue)
}

/// For the stream thread: queues the next bytes that arrive.
pub(super) fn poll_read<E: Env>(shared: &Shared<E>, cx: &mut Context<'_>) -> Poll<()> {
    let mut inlet = lock(&shared.replication.stream.wire);
    let Some(wire) = &mut *inlet else { return Poll::Pending };
    let read = ready!(wire.stream.poll_read(cx, &mut wire.input));
    if let Err(end) = wire.queue(shared, read) {
        close(shared, &mut inlet, end);
    }
    Poll::Ready(())
}

/// For other threads: queues all that has arrived and has room.
pub(super) fn read_ahead<E: Env>(shared: &Shared<E>) {
    while !is_full(shared) {
        let mut inlet = lock(&shared.replication.stream.wire);
        let Some(wire) = &mut *inlet else { return };
        let read = wire.stream.read(&mut wire.input);
        let queued = wire.queue(shared, read);
        shared.replication.stream.wake();
        match queued {
            Ok(JOINED_BYTES_MAX) => {}
            Ok(_) => return,
            Err(end) => close(shared, &mut inlet, end),
        }
    }
}

/// Tells the primary how much is applied. False: there is no shared connection.
pub(super) fn acknowledge<E: Env>(shared: &Shared<E>) -> bool {
    let mut inlet = lock(&shared.replication.stream.wire);
    let Some(wire) = &mut *inlet else { return false };
    if let Err(error) = wire.acknowledge(shared) {
        close(shared, &mut inlet, LinkEnd::Io(error));
    }
    true
}

fn close<E: Env>(shared: &Shared<E>, inlet: &mut Option<Wire>, end: LinkEnd) {
    *inlet = None;
    shared.replication.stream.tell(Told { is_asked: false, end: Some(end) });
}

impl Wire {
    /// Returns how many bytes were read.
    fn queue<E: Env>(&self, shared: &Shared<E>, read: io::Result<usize>) -> Result<usize, LinkEnd> {
        match read {
            Ok(0) => Err(LinkEnd::Closed),
            Ok(len) => {
                hand_over(shared, self.link, self.input[..len].to_vec());
                Ok(len)
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(0),
            Err(error) => Err(LinkEnd::Io(error)),
        }
    }

    /// While the socket is full, a later acknowledgement stands for this one.
    fn acknowledge<E: Env>(&mut self, shared: &Shared<E>) -> io::Result<()> {
        self.flush()?;
        if self.unsent.is_empty() {
            write_acknowledgement(shared, self.link, &mut self.unsent);
        }
        self.flush()
    }

    fn flush(&mut self) -> io::Result<()> {
        if !self.unsent.is_empty() {
            match self.stream.write(&self.unsent) {
                Ok(len) => drop(self.unsent.drain(..len)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Whether no more of the stream is read until some is carried out.
pub(super) fn is_full<E: Env>(shared: &Shared<E>) -> bool {
    let is_paused = shared.pause.holds_writes(shared.env.now().mono);
    shared.replication.stream.waiting_bytes() >= if is_paused { HELD_BYTES_MAX } else { AHEAD_BYTES_MAX }
}

/// Queues bytes of the stream for the thread that carries them out. Another thread wakes it then.
pub(super) fn hand_over<E: Env>(shared: &Shared<E>, link: u64, bytes: Vec<u8>) {
    if bytes.is_empty() {
        return;
    }
    shared.counters.net_in.fetch_add(bytes.len() as u64, Ordering::Relaxed);
    let (now, mut state) = (Some(shared.env.now().mono), shared.replication.state());
    if shared.replication.link_number() == link {
        (state.link.last_io, state.link.followed_at) = (now, now);
    }
    drop(state);
    let round = shared.replication.arrivals.begin();
    shared.replication.stream.push(Order::Bytes { bytes, round });
}

/// Encodes REPLCONF ACK, unless the link has ended.
pub(super) fn write_acknowledgement<E: Env>(shared: &Shared<E>, link: u64, out: &mut Vec<u8>) {
    let (mut applied, mut synced) = (itoa::Buffer::new(), itoa::Buffer::new());
    let applied = applied.format(shared.feed.end().0).as_bytes();
    let synced = synced.format(shared.state.log_synced.load(Ordering::Acquire)).as_bytes();
    // After the offsets were read: a node writes by itself only once its link has ended.
    if shared.replication.link_number() == link {
        // Redis 7.2: FACK is what is on our disk. Older primaries do not look behind the first offset.
        let args: [&[u8]; 5] = [b"REPLCONF", b"ACK", applied, b"FACK", synced];
        encode_command(&args[..if shared.settings().appendonly { 5 } else { 3 }], out);
    }
}
