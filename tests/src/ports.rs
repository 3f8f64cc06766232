//! Free ports for the servers of tests.

use socket2::{Domain, Socket, Type};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU32, Ordering};

/// A port that nobody has at present: each once in this process, and outside the range that the kernel gives to clients.
pub fn free_port() -> u16 {
    free_ports::<1>()[0]
}

/// As [`free_port`], several in a row.
pub fn free_ports<const N: usize>() -> [u16; N] {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    const FIRST: u32 = 4_000;
    const COUNT: u32 = 6_000;
    let start = std::process::id() * 97;
    loop {
        let first = FIRST + (start + NEXT.fetch_add(N as u32, Ordering::Relaxed)) % COUNT;
        let ports = std::array::from_fn(|at| first as u16 + at as u16);
        if ports.iter().all(|port| probe(*port).is_ok()) {
            return ports;
        }
    }
}

/// Binds the port as a server does, but does not listen. A process that another test starts meanwhile has a copy of the socket until
/// its `exec`. If that copy listened, the server could not.
fn probe(port: u16) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)).into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn a_probe_that_is_still_open_lets_a_server_listen_and_the_next_one_notices_the_server() {
        let port = free_port();
        let _inherited = probe(port).expect("the port is free");
        let _server = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).expect("the probe is not in the way");
        assert_eq!(probe(port).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }
}
