//! What both forms need to know of the kernel, on Linux.

/// The monotonic clock. It goes on while the machine sleeps: a lease must not survive that.
pub(crate) const LEASE_CLOCK: libc::clockid_t = libc::CLOCK_BOOTTIME;
pub(crate) const LEASE_CLOCK_NAME: &str = "CLOCK_BOOTTIME";

/// With what the event loop waits, for INFO.
pub(crate) const MULTIPLEXING_API: &str = "epoll";

/// Bytes of the process that are in memory now.
pub(crate) fn resident_bytes() -> Option<u64> {
    // The kernel writes this file in a fraction of the time that `status` takes.
    let text = std::fs::read_to_string("/proc/self/statm").ok()?;
    // SAFETY: sysconf takes any number and touches no memory of ours.
    let page = u64::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).ok()?;
    Some(text.split(' ').nth(1)?.parse::<u64>().ok()? * page)
}

/// See [`crate::Env::boot_id`].
pub(crate) fn boot_id() -> Option<String> {
    Some(std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?.trim().into())
}

/// How many files a process may have open, whatever its hard limit says. On Linux the hard limit is the only one.
pub(crate) fn open_files_max() -> u64 {
    u64::MAX
}
