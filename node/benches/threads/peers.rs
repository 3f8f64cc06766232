//! What stands at the other end of the node's connections: clients, a replica and a primary, which cost next to nothing.

use bytes::{Buf, Bytes};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// How much a peer has got or sent. On a cache line of its own.
pub type Count = Arc<crossbeam::utils::CachePadded<AtomicU64>>;

/// A connection of the node.
pub struct Peer {
    role: Role,
    /// What the node has not read yet.
    unread: Bytes,
    reader: Option<Waker>,
    count: Count,
}

enum Role {
    /// Sends the next pipeline when it has all `replies` to the last. Counts pipelines.
    Client { pipelines: Vec<Bytes>, replies: Vec<u8>, got: usize },
    /// Counts bytes.
    Replica,
    /// Answers a replica's handshake, and then sends `stream` again and again. Counts bytes.
    Primary { snapshot: Vec<u8>, stream: Bytes, is_streaming: bool },
}

impl Peer {
    pub fn client(pipelines: Vec<Bytes>, replies: Vec<u8>, count: Count) -> Peer {
        let unread = pipelines[0].clone();
        Peer { role: Role::Client { pipelines, replies, got: 0 }, unread, reader: None, count }
    }
    pub fn replica(count: Count) -> Peer {
        Peer { role: Role::Replica, unread: "PSYNC ? -1\r\n".into(), reader: None, count }
    }
    pub fn primary(snapshot: Vec<u8>, stream: Bytes, count: Count) -> Peer {
        Peer {
            role: Role::Primary { snapshot, stream, is_streaming: false },
            unread: Bytes::new(),
            reader: None,
            count,
        }
    }

    /// Another way to send to a replica.
    pub fn second_sender(&self) -> Option<Box<dyn io::Write + Send>> {
        matches!(self.role, Role::Replica).then(|| Box::new(Counted(self.count.clone())) as _)
    }

    fn receive(&mut self, bytes: &[u8]) {
        match &mut self.role {
            Role::Client { pipelines, replies, got } => {
                assert!(replies[*got..].starts_with(bytes), "a wrong reply: {}", bytes.escape_ascii());
                *got = (*got + bytes.len()) % replies.len();
                if *got == 0 {
                    let done = self.count.fetch_add(1, Ordering::Relaxed) as usize + 1;
                    self.unread = pipelines[done % pipelines.len()].clone();
                }
            }
            Role::Replica => _ = self.count.fetch_add(bytes.len() as u64, Ordering::Relaxed),
            Role::Primary { is_streaming: true, .. } => {}
            Role::Primary { snapshot, is_streaming, .. } if bytes.windows(5).any(|word| word == b"PSYNC") => {
                let head = format!("+FULLRESYNC {} 0\r\n${}\r\n", "a".repeat(40), snapshot.len());
                (self.unread, *is_streaming) = ([head.as_bytes(), snapshot].concat().into(), true);
            }
            Role::Primary { .. } => self.unread = "+OK\r\n".into(),
        }
        self.reader.take_if(|_| !self.unread.is_empty()).into_iter().for_each(Waker::wake);
    }
}

impl AsyncRead for Peer {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Peer { role, unread, reader, count } = self.get_mut();
        if let (true, Role::Primary { stream, is_streaming: true, .. }) = (unread.is_empty(), &role) {
            *unread = stream.clone();
        }
        if unread.is_empty() {
            *reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let len = unread.len().min(buf.remaining());
        buf.put_slice(&unread[..len]);
        unread.advance(len);
        if matches!(role, Role::Primary { .. }) {
            count.fetch_add(len as u64, Ordering::Relaxed);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Peer {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().receive(bytes);
        Poll::Ready(Ok(bytes.len()))
    }
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

struct Counted(Count);

impl io::Write for Counted {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
