//! The Linux form: scheduling, control groups, io_uring, and the calls that save work on sockets and processes.

mod cgroup;

pub(crate) use cgroup::memory_limit;

use rustix::net::{SendFlags, SocketFlags};
use socket2::Socket;
use std::ffi::CStr;
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

/// Freed pages go back to the kernel after a second, by a thread of the allocator's own, so no command pays for it. Few arenas: each
/// keeps partly filled pages of its own.
pub(crate) const JEMALLOC_CONF: &CStr =
    c"background_thread:true,dirty_decay_ms:1000,muzzy_decay_ms:0,narenas:4";

/// A write to a closed connection fails, and raises no signal.
pub(crate) const SEND_FLAGS: SendFlags = SendFlags::NOSIGNAL;

/// Whether an accepted connection has the `TCP_NODELAY` and the keepalive of its listener.
pub(crate) const INHERITS_SOCKET_OPTIONS: bool = true;

/// The next connection and its peer. It does not block, and no child inherits it.
#[inline]
pub(crate) fn accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    let (stream, peer) =
        rustix::net::acceptfrom_with(listener, SocketFlags::NONBLOCK | SocketFlags::CLOEXEC)?;
    Ok((stream.into(), peer.ok_or(io::ErrorKind::NotConnected)?.try_into()?))
}

/// See [`crate::Env::is_cut`].
pub(crate) fn is_cut(socket: &Socket, silence: Duration) -> bool {
    let mut len = size_of::<libc::tcp_info>() as libc::socklen_t;
    // SAFETY: zero is a value of all its fields, and the kernel writes `len` bytes at most. After an error all stay zero.
    let info = unsafe {
        let mut info: libc::tcp_info = std::mem::zeroed();
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            (&raw mut info).cast(),
            &mut len,
        );
        info
    };
    // The answer to the last one may be on its way.
    let is_asked_again = info.tcpi_retransmits.max(info.tcpi_probes) >= 2;
    is_asked_again && Duration::from_millis(info.tcpi_last_ack_recv.into()) >= silence
}

/// The address of a Unix socket that has no file.
pub(crate) fn abstract_address(name: &[u8]) -> io::Result<std::os::unix::net::SocketAddr> {
    std::os::unix::net::SocketAddr::from_abstract_name(name)
}

/// Fills at most 256 bytes with the kernel's random numbers. False: it has none.
#[inline]
pub(crate) fn fill_random(bytes: &mut [u8]) -> bool {
    // SAFETY: the buffer is as long as is said.
    unsafe { libc::getrandom(bytes.as_mut_ptr().cast(), bytes.len(), 0) == bytes.len() as isize }
}

/// See [`crate::env::into_background`].
/// SAFETY: no other thread runs.
pub(crate) unsafe fn into_background() -> io::Result<()> {
    // SAFETY: by contract.
    match unsafe { libc::daemon(1, 0) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// A command whose process gets SIGTERM when this one ends, however that ends. It has a process group of its own and no standard
/// input. The caller keeps its `Child`, and its own thread, for as long as the process is to run.
pub(crate) fn dependent_command(program: &Path) -> Command {
    let (mut command, parent) = (Command::new(program), std::process::id());
    command.stdin(Stdio::null());
    // SAFETY: the calls are async-signal-safe, and nothing is allocated.
    unsafe {
        command.pre_exec(move || {
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGTERM);
            libc::setpgid(0, 0);
            if libc::getppid() as u32 != parent {
                libc::_exit(1);
            }
            Ok(())
        });
    }
    command
}

/// The addresses at which the process's arguments begin and end, and then those of its environment.
pub(crate) fn arguments_and_environment() -> Option<[usize; 4]> {
    addresses_in(&std::fs::read_to_string("/proc/self/stat").ok()?)
}

/// Reads fields 48 to 51 of proc(5)'s `stat`.
fn addresses_in(stat: &str) -> Option<[usize; 4]> {
    const ARG_START: usize = 48 - 3; // behind the name, which may hold spaces, field 3 comes
    let behind_name = &stat[stat.rfind(')')? + 1..];
    let fields = behind_name.split_whitespace().skip(ARG_START).take(4).filter_map(|f| f.parse().ok());
    Vec::from_iter(fields).try_into().ok()
}

/// See [`crate::Env::waited_us`].
pub(crate) fn waited_us() -> u64 {
    // Time on a processor and in the queue for one, both in ns, and how often it had one.
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    let waited_ns = stat.split_whitespace().nth(1).and_then(|ns| ns.parse::<u64>().ok());
    waited_ns.unwrap_or(0) / 1000
}

/// See [`crate::Env::taken_us`].
pub(crate) fn taken_us() -> u64 {
    // The first line sums all processors, in hundredths of a second: user nice system idle iowait irq softirq steal.
    let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    let steal = stat.lines().next().and_then(|line| line.split_whitespace().nth(8)?.parse::<u64>().ok());
    let count = stat.lines().skip(1).take_while(|line| line.starts_with("cpu")).count() as u64;
    steal.unwrap_or(0) * 10_000 / count.max(1)
}

/// See [`crate::Env::has_io_uring`].
pub(crate) fn has_io_uring() -> bool {
    static IS_THERE: OnceLock<bool> = OnceLock::new();
    // SAFETY: the kernel refuses a ring without parameters.
    let probe = || _ = unsafe { libc::syscall(libc::SYS_io_uring_setup, 0, 0usize) };
    *IS_THERE.get_or_init(|| (!is_filtered() || outlives(probe)) && storage::disk::Ring::<()>::new().is_ok())
}

/// See [`crate::Env::step_forward`].
pub(crate) fn step_forward() {
    // SAFETY: no pointers; 0 is the calling thread.
    schedule(unsafe { libc::getpriority(libc::PRIO_PROCESS, 0) });
    const SLACK_NS: libc::c_ulong = 1; // else a rest takes 50 us more
    // SAFETY: no pointers.
    unsafe { libc::prctl(libc::PR_SET_TIMERSLACK, SLACK_NS) };
}

/// See [`crate::Env::step_back`].
pub(crate) fn step_back() {
    // A quarter of the core is left to this thread where the others want all of it: it may hold what they wait for.
    const NICE: i32 = 5;
    // SAFETY: no pointers. The first thread keeps the value that the process was given.
    schedule(unsafe { libc::getpriority(libc::PRIO_PROCESS, std::process::id()) } + NICE);
}

/// Sets the priority of this thread and asks for slices of a tenth of a millisecond: Linux 6.12 and later let a thread
/// with short slices run as soon as it wakes, where it would wait for the 3 ms that another was promised. Where the
/// kernel refuses, the thread runs as the others do.
fn schedule(nice: i32) {
    static IS_ALLOWED: OnceLock<bool> = OnceLock::new();
    if *IS_ALLOWED.get_or_init(|| !is_filtered() || outlives(|| ask_for_slices(0))) {
        ask_for_slices(nice);
    }
}

/// The service manager has a filter for system calls: it may end who makes one that it does not allow, as the units of Debian
/// do with this one.
fn is_filtered() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    status.lines().any(|line| line.strip_prefix("Seccomp:").is_some_and(|mode| mode.trim() == "2"))
}

/// Whether a process lives on after this system call: a child tries it.
fn outlives(call: fn()) -> bool {
    // SAFETY: the child makes system calls alone, which is allowed beside other threads. It leaves no core file.
    unsafe {
        match libc::fork() {
            -1 => false,
            0 => {
                libc::prctl(libc::PR_SET_DUMPABLE, 0);
                call();
                libc::_exit(0)
            }
            child => {
                let mut status = 0;
                libc::waitpid(child, &raw mut status, 0) == child && libc::WIFEXITED(status)
            }
        }
    }
}

fn ask_for_slices(nice: i32) {
    const SLICE_NS: u64 = 100_000; // the shortest that the kernel takes
    /// `struct sched_attr` of sched_setattr(2), in its first version.
    #[repr(C)]
    struct Attributes {
        size: u32,
        policy: u32,
        flags: u64,
        nice: i32,
        priority: u32,
        runtime: u64,
        deadline: u64,
        period: u64,
    }
    const { assert!(size_of::<Attributes>() == 48) };
    // SAFETY: no pointers; 0 is the calling thread.
    let policy = unsafe { libc::sched_getscheduler(0) };
    // A real-time policy stays too: the kernel refuses it with priority 0.
    let attributes = Attributes {
        size: size_of::<Attributes>() as u32,
        policy: policy as u32,
        flags: 0,
        nice,
        priority: 0,
        runtime: SLICE_NS,
        deadline: 0,
        period: 0,
    };
    // SAFETY: the structure has the size that it says, and lives through the call; 0 is the calling thread.
    unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_addresses_of_the_arguments_are_in_proc() {
        let stat = format!("7 (a) b) S {}100 200 208 300 0", "0 ".repeat(44));
        assert_eq!(addresses_in(&stat), Some([100, 200, 208, 300]));
        assert!(arguments_and_environment().is_some_and(|[start, end, ..]| 0 < start && start < end));
    }
}
