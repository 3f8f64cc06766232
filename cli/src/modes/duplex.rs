//! The two directions of a connection, for two threads.
//!
//! Invariant: neither waits for the socket while it holds the state of TLS. So replies are read while a write is blocked.

use crate::link::Link;
use crate::tls::Stream;
use rustls::ClientConnection;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

pub(super) struct Duplex {
    pub reader: Box<dyn Read>,
    pub writer: Box<dyn Write + Send>,
}

impl Duplex {
    /// A read fails after `silence` without bytes, and can be repeated.
    pub fn of(mut link: Link, silence: Duration) -> io::Result<Duplex> {
        // Ends the handshake of TLS, which needs both directions.
        link.flush()?;
        link.set_read_timeout(Some(silence))?;
        Ok(match link {
            Link::Unix(socket) => Duplex { reader: Box::new(socket.try_clone()?), writer: Box::new(socket) },
            Link::Tcp(Stream::Plain(tcp)) => {
                Duplex { reader: Box::new(tcp.try_clone()?), writer: Box::new(tcp) }
            }
            Link::Tcp(Stream::Tls(stream)) => {
                let (tls, tcp) = stream.into_parts();
                let tls = Arc::new(Mutex::new(tls));
                let reader = TlsSide { tls: tls.clone(), tcp: tcp.try_clone()? };
                Duplex { reader: Box::new(reader), writer: Box::new(TlsSide { tls, tcp }) }
            }
        })
    }
}

/// One of them only reads, and one only writes.
struct TlsSide {
    tls: Arc<Mutex<ClientConnection>>,
    tcp: TcpStream,
}

impl TlsSide {
    fn tls(&self) -> MutexGuard<'_, ClientConnection> {
        self.tls.lock().expect("the other side has not panicked")
    }
}

impl Read for TlsSide {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.tls().reader().read(buf) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
            // Waits here, so that the read under the lock returns at once.
            self.tcp.peek(&mut [0])?;
            let mut tls = self.tls();
            tls.read_tls(&mut &self.tcp)?;
            tls.process_new_packets().map_err(io::Error::other)?;
        }
    }
}

impl Write for TlsSide {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut records = Vec::new();
        let mut tls = self.tls();
        let taken = tls.writer().write(bytes)?;
        while tls.wants_write() {
            tls.write_tls(&mut records)?;
        }
        drop(tls);
        self.tcp.write_all(&records)?;
        Ok(taken)
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
