//! Tells a connection that a firewall drops without a word from one whose peer is slow: the kernel of a slow peer still acknowledges.
//!
//! `TCP_USER_TIMEOUT` would also end a connection whose peer does not read for that time, as during a long script.

use socket2::{Socket, TcpKeepalive};
use std::time::Duration;

/// The most that Linux allows. The node gives a connection up, not the kernel.
const PROBES_MAX: u32 = 127;

/// See [`super::Env::probe_when_silent`]. The probes also keep firewalls from forgetting an idle connection.
pub(super) fn probe(socket: &Socket, silence: Duration) {
    let pause = Duration::from_secs((silence.as_secs() / 2).clamp(1, 60));
    let probes = TcpKeepalive::new().with_time(pause).with_interval(pause).with_retries(PROBES_MAX);
    if let Err(error) = socket.set_tcp_keepalive(&probes) {
        tracing::debug!(%error, "keepalive could not be set for a link to another node");
    }
}

// The portable form has no TCP_INFO, and never takes a connection for cut.
#[cfg(all(test, target_os = "linux", not(shoal_portable)))]
mod tests {
    use super::*;
    use crate::os::is_cut;
    use socket2::{SockFilter, SockRef};
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};

    fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        near.set_nonblocking(true).unwrap();
        probe(&SockRef::from(&near), Duration::ZERO);
        (near, listener.accept().unwrap().0)
    }

    #[test]
    fn a_connection_whose_packets_are_dropped_is_cut_and_one_that_is_not_read_is_not() {
        let [mut sending, waiting, mut unread] = [pair(), pair(), pair()];
        let drop_all = [SockFilter::new((libc::BPF_RET | libc::BPF_K) as u16, 0, 0, 0)];
        [&sending.1, &waiting.1].iter().for_each(|far| SockRef::from(far).attach_filter(&drop_all).unwrap());
        sending.0.write_all(b"PING").unwrap();
        while unread.0.write(&[0; 1 << 16]).is_ok() {}
        // Linux answers at most one probe in 500 ms, so a peer that does not read is silent for up to 1.2 s at first.
        let is_cut = |near: &TcpStream| is_cut(&SockRef::from(near), Duration::from_secs(2));
        while !(is_cut(&sending.0) && is_cut(&waiting.0)) {
            assert!(!is_cut(&unread.0) && waiting.0.take_error().unwrap().is_none());
            std::thread::yield_now();
        }
    }
}
