//! A connection that several threads use in turn. Only one of them is woken when bytes arrive.

use std::io::{self, ErrorKind, Read, Write};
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

    /// The first call registers the socket with the caller's event loop.
    fn readiness(&mut self) -> io::Result<(&AsyncFd<RawFd>, &TcpStream)> {
        let readiness = match &mut self.readiness {
            Some(readiness) => readiness,
            // SAFETY: the socket is never replaced, and is closed after the registration is dropped.
            none => none.insert(unsafe {
                AsyncFd::register_with_interest(self.socket.as_raw_fd(), Interest::READABLE)
            }?),
        };
        Ok((readiness, &self.socket))
    }
}

impl SharedStream for SharedTcp {
    fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let (readiness, mut socket) = self.readiness()?;
        loop {
            let mut guard = ready!(readiness.poll_read_ready(cx))?;
            let Ok(read) = guard.try_io(|_| socket.read(buf)) else { continue };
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

pub(super) struct SharedTls {
    tcp: SharedTcp,
    tls: rustls::Connection,
    /// The last read has left neither plaintext nor ciphertext.
    is_drained: bool,
}

impl SharedTls {
    /// The socket must be non-blocking, and the handshake over.
    pub fn new(socket: TcpStream, tls: rustls::Connection) -> SharedTls {
        SharedTls { tcp: SharedTcp::new(socket), tls, is_drained: false }
    }
}

impl SharedStream for SharedTls {
    fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        loop {
            if self.is_drained {
                ready!(self.tcp.readiness()?.0.poll_read_ready(cx))?.clear_ready();
            }
            match self.read(buf) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                read => return Poll::Ready(read),
            }
        }
    }
}

impl Read for SharedTls {
    /// As a socket, it reads less than `buf` takes only if there is no more.
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let mut len = 0;
        self.is_drained = false;
        while len < buf.len() {
            match self.tls.reader().read(&mut buf[len..]) {
                Ok(0) => break,
                Ok(more) => len += more,
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => break,
                Err(_) => {
                    if let Err(error) = self.tls.read_tls(&mut self.tcp) {
                        self.is_drained = error.kind() == ErrorKind::WouldBlock;
                        return if len > 0 { Ok(len) } else { Err(error) };
                    }
                    self.tls
                        .process_new_packets()
                        .map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
                }
            }
        }
        Ok(len)
    }
}

impl Write for SharedTls {
    /// What the socket does not take at once is sent before the next write.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.flush()?;
        let len = self.tls.writer().write(bytes)?;
        match self.flush() {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(len),
        }
    }
    fn flush(&mut self) -> io::Result<()> {
        while self.tls.wants_write() {
            self.tls.write_tls(&mut self.tcp)?;
        }
        Ok(())
    }
}
