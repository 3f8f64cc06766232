//! What the service manager is told: systemd's `sd_notify`, a datagram to the socket that `NOTIFY_SOCKET` names.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

pub const READY: &str = "STATUS=Ready to accept connections\nREADY=1\n";
pub const STOPPING: &str = "STOPPING=1\n";

/// Sends `state` to the service manager that listens at `path`; a name that begins with `@` is an abstract one.
pub fn tell(path: &OsStr, state: &str) -> io::Result<()> {
    let address = match path.as_bytes() {
        [b'@', name @ ..] => crate::os::abstract_address(name)?,
        _ => SocketAddr::from_pathname(path)?,
    };
    UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn heard(socket: &UnixDatagram) -> String {
        let mut buf = [0; 100];
        let n = socket.recv(&mut buf).unwrap();
        String::from_utf8_lossy(&buf[..n]).into_owned()
    }

    #[test]
    fn sockets_have_paths() {
        let path = std::env::temp_dir().join(format!("shoal-notify-{}", std::process::id()));
        let socket = UnixDatagram::bind(&path).unwrap();
        tell(path.as_os_str(), READY).unwrap();
        std::fs::remove_file(&path).unwrap();
        assert!(heard(&socket).contains("\nREADY=1\n"));
    }

    /// The portable form has no abstract sockets.
    #[cfg(all(target_os = "linux", not(shoal_portable)))]
    #[test]
    fn sockets_have_abstract_names() {
        use std::os::linux::net::SocketAddrExt;
        let name = format!("shoal-notify-{}", std::process::id());
        let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
        tell(format!("@{name}").as_ref(), STOPPING).unwrap();
        assert_eq!(heard(&socket), STOPPING);
    }
}
