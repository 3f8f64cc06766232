//! What carries the bytes of a connection: TCP with or without TLS, or a Unix socket.

use crate::tls::Stream;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

pub(crate) enum Link {
    Tcp(Stream),
    Unix(UnixStream),
}

impl Link {
    /// A second handle of the socket.
    pub fn handle(&self) -> io::Result<OwnedFd> {
        match self {
            Link::Tcp(stream) => stream.tcp().as_fd().try_clone_to_owned(),
            Link::Unix(socket) => socket.as_fd().try_clone_to_owned(),
        }
    }

    pub fn read_timeout(&self) -> io::Result<Option<Duration>> {
        match self {
            Link::Tcp(stream) => stream.tcp().read_timeout(),
            Link::Unix(socket) => socket.read_timeout(),
        }
    }

    pub fn set_read_timeout(&self, time: Option<Duration>) -> io::Result<()> {
        match self {
            Link::Tcp(stream) => stream.tcp().set_read_timeout(time),
            Link::Unix(socket) => socket.set_read_timeout(time),
        }
    }

    pub fn set_write_timeout(&self, time: Option<Duration>) -> io::Result<()> {
        match self {
            Link::Tcp(stream) => stream.tcp().set_write_timeout(time),
            Link::Unix(socket) => socket.set_write_timeout(time),
        }
    }
}

impl Read for Link {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        match self {
            Link::Tcp(stream) => stream.read(buf),
            Link::Unix(socket) => socket.read(buf),
        }
    }
}

impl Write for Link {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Link::Tcp(stream) => stream.write(bytes),
            Link::Unix(socket) => socket.write(bytes),
        }
    }
    fn flush(&mut self) -> io::Result<()> {
        match self {
            Link::Tcp(stream) => stream.flush(),
            Link::Unix(socket) => socket.flush(),
        }
    }
}
