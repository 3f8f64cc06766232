//! A connection that several threads use in turn. Only one of them is woken when bytes arrive.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::fd::{AsRawFd, RawFd};
use std::task::{Context, Poll, ready};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// A connection whose `read` and `write` never block.
pub trait SharedStream: Read + Write + Send {
    /// Reads once, or waits for bytes. The first call binds the waiting to the caller's thread.
    fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>>;
}

pub(super) struct SharedTcp {
    /// It is dropped first, while the socket is open.
    readiness: Option<AsyncFd<RawFd>>,
    socket: TcpStream,
}

impl SharedTcp {
    /// The socket must be non-blocking.
    pub fn new(socket: TcpStream) -> SharedTcp {
        SharedTcp { readiness: None, socket }
    }
}

impl SharedStream for SharedTcp {
    fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let readiness = match &mut self.readiness {
            Some(readiness) => readiness,
            // SAFETY: the socket is never replaced, and is closed after the registration is dropped.
            none => none.insert(unsafe {
                AsyncFd::register_with_interest(self.socket.as_raw_fd(), Interest::READABLE)
            }?),
        };
        loop {
            let mut guard = ready!(readiness.poll_read_ready(cx))?;
            let Ok(read) = guard.try_io(|_| self.socket.read(buf)) else { continue };
            if read.as_ref().is_ok_and(|len| *len < buf.len()) {
                // The socket is empty, which saves a read that would fail.
                guard.clear_ready();
            }
            return Poll::Ready(read);
        }
    }
}

impl Read for SharedTcp {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.socket.read(buf)
    }
}

impl Write for SharedTcp {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.socket.write(bytes)
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
