//! The number of files that the process may have open: each client takes one.

use crate::Config;
use std::io;

/// Files, listening sockets, links to other nodes, and the event loops of threads that exist once. Choice: twice what was seen.
const RESERVED: u64 = 96;
/// The event loop of a worker, and as many for its thread for long commands.
const OF_LOOP: u64 = 4;
/// The files of `cold-dir` get a quarter of the limit, up to this many.
const COLD_MAX: u64 = 4096;
/// Linux allows no more by default, whatever the hard limit says.
const LIMIT_MAX: u64 = 1 << 20;

/// What decides how many files a node opens.
#[derive(Clone, Copy, Debug)]
pub struct Needs {
    workers: u64,
    has_cold_files: bool,
    /// A client of `router-upstream` has a connection to its server too, whose other end may be in this process.
    of_client: u64,
}

impl Needs {
    pub fn of(config: &Config, workers: usize) -> Needs {
        let of_client = if config.get("router-upstream").is_empty() { 1 } else { 3 };
        Needs { workers: workers as u64, has_cold_files: !config.get("cold-dir").is_empty(), of_client }
    }
    fn reserved(self, limit: u64) -> u64 {
        // Where the limit is low, long commands may have to do without their threads.
        let loops = OF_LOOP * self.workers;
        RESERVED
            + loops
            + loops.min(limit / 8)
            + if self.has_cold_files { COLD_MAX.min(limit / 4) } else { 0 }
    }
}

/// As [`make_room_beside`] for a node with four workers and nothing else.
pub fn make_room(clients: u64) -> io::Result<u64> {
    make_room_beside(clients, Needs { workers: 4, has_cold_files: false, of_client: 1 })
}

/// Raises the limit as far as the process may, and gives how many of the clients fit. `Err`: not one does.
pub fn make_room_beside(clients: u64, needs: Needs) -> io::Result<u64> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the pointer is to a live rlimit.
    if unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let (before, allowed) = (limit.rlim_cur, limit.rlim_max.min(crate::os::open_files_max()));
    let wanted = clients.saturating_mul(needs.of_client).saturating_add(needs.reserved(allowed));
    limit.rlim_cur = wanted.max(LIMIT_MAX).min(allowed).max(before);
    // SAFETY: as above. No more than what the process may have is asked for.
    if limit.rlim_cur > before && unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit) } != 0 {
        tracing::warn!("The limit of open files stays at {before}: {}", io::Error::last_os_error());
        limit.rlim_cur = before;
    }
    match clients.min(limit.rlim_cur.saturating_sub(needs.reserved(limit.rlim_cur)) / needs.of_client) {
        0 => Err(io::Error::other(format!(
            "Your current 'ulimit -n' of {} is not enough for the server to start. Please increase your open file limit to at least {wanted}",
            limit.rlim_cur
        ))),
        fit => Ok(fit),
    }
}
