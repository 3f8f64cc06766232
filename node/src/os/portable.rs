//! The portable form, which uses only calls that both Linux and macOS have. `linux.rs` says what each item is for.

use rustix::net::SendFlags;
use socket2::Socket;
use std::ffi::CStr;
use std::fs::File;
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Without a background thread an idle process would keep its freed pages, so they go back at once.
pub(crate) const JEMALLOC_CONF: &CStr =
    c"background_thread:false,dirty_decay_ms:0,muzzy_decay_ms:0,narenas:4";

/// A Rust program ignores SIGPIPE from its start.
pub(crate) const SEND_FLAGS: SendFlags = SendFlags::empty();

pub(crate) const INHERITS_SOCKET_OPTIONS: bool = false;

pub(crate) fn accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    let (stream, peer) = listener.accept()?;
    stream.set_nonblocking(true)?;
    Ok((stream, peer))
}

/// A cut connection looks like one to a slow peer, until the kernel gives it up.
pub(crate) fn is_cut(_socket: &Socket, _silence: Duration) -> bool {
    false
}

pub(crate) fn abstract_address(_name: &[u8]) -> io::Result<std::os::unix::net::SocketAddr> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn fill_random(bytes: &mut [u8]) -> bool {
    // SAFETY: the buffer is as long as is said.
    unsafe { libc::getentropy(bytes.as_mut_ptr().cast(), bytes.len()) == 0 }
}

/// SAFETY: no other thread runs.
pub(crate) unsafe fn into_background() -> io::Result<()> {
    let checked = |result| if result == -1 { Err(io::Error::last_os_error()) } else { Ok(result) };
    let null = File::options().read(true).write(true).open("/dev/null")?;
    // SAFETY: no pointers. The only thread goes on in the child.
    unsafe {
        if checked(libc::fork())? != 0 {
            libc::_exit(0);
        }
        checked(libc::setsid())?;
        for stream in [libc::STDIN_FILENO, libc::STDOUT_FILENO, libc::STDERR_FILENO] {
            checked(libc::dup2(null.as_raw_fd(), stream))?;
        }
    }
    Ok(())
}

/// A shell becomes the program. It leaves a child in their process group, which reads a pipe from this process. At the end of the
/// pipe that child ends the group, so it cannot hit a stranger that has got the program's id meanwhile.
pub(crate) fn dependent_command(program: &Path) -> Command {
    const SCRIPT: &str = r#"exec 3<&0
{ read -r line <&3; kill 0; } > /dev/null 2>&1 &
exec "$0" "$@" 3<&- < /dev/null"#;
    let mut command = Command::new("/bin/sh");
    command.args(["-c", SCRIPT]).arg(program).stdin(Stdio::piped()).process_group(0);
    command
}

/// So the process has no title.
pub(crate) fn arguments_and_environment() -> Option<[usize; 4]> {
    None
}

pub(crate) fn memory_limit() -> Option<u64> {
    None
}

/// Not known.
pub(crate) fn waited_us() -> u64 {
    0
}

/// Not known.
pub(crate) fn taken_us() -> u64 {
    0
}

pub(crate) fn has_io_uring() -> bool {
    false
}

/// POSIX has one priority for the whole process.
pub(crate) fn step_forward() {}

pub(crate) fn step_back() {}
