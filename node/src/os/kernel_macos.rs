//! What the portable form needs to know of the kernel, on macOS. `kernel_linux.rs` says what each item is for.

use std::ffi::CStr;

/// This is `mach_continuous_time`, which goes on while the machine sleeps. `CLOCK_UPTIME_RAW`, the clock of `Instant`, does not.
pub(crate) const LEASE_CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC_RAW;
pub(crate) const LEASE_CLOCK_NAME: &str = "CLOCK_MONOTONIC_RAW";

pub(crate) const MULTIPLEXING_API: &str = "kqueue";

pub(crate) fn resident_bytes() -> Option<u64> {
    const SIZE: libc::c_int = size_of::<libc::proc_taskinfo>() as libc::c_int;
    // SAFETY: zero is a value of all its fields, and the kernel writes `SIZE` bytes at most.
    unsafe {
        let mut info: libc::proc_taskinfo = std::mem::zeroed();
        let len = libc::proc_pidinfo(libc::getpid(), libc::PROC_PIDTASKINFO, 0, (&raw mut info).cast(), SIZE);
        (len == SIZE).then_some(info.pti_resident_size)
    }
}

pub(crate) fn boot_id() -> Option<String> {
    let mut room = [0; 64];
    let text = CStr::from_bytes_until_nul(sysctl(c"kern.bootsessionuuid", &mut room)?).ok()?;
    Some(text.to_str().ok()?.into()).filter(|id: &String| !id.is_empty())
}

/// The hard limit is usually "unlimited", and this one holds.
pub(crate) fn open_files_max() -> u64 {
    /// `OPEN_MAX`, which setrlimit(2) always accepts.
    const FALLBACK: u32 = 10_240;
    let mut room = [0; 4];
    let bytes = sysctl(c"kern.maxfilesperproc", &mut room).and_then(|bytes| bytes.try_into().ok());
    bytes.map_or(FALLBACK, u32::from_ne_bytes).into()
}

/// A value of the kernel. `None`: it has none of this name, or `room` is too small.
fn sysctl<'r>(name: &CStr, room: &'r mut [u8]) -> Option<&'r [u8]> {
    let mut len = room.len();
    // SAFETY: the name ends with a zero, and the kernel writes `len` bytes at most.
    let result = unsafe {
        libc::sysctlbyname(name.as_ptr(), room.as_mut_ptr().cast(), &mut len, std::ptr::null_mut(), 0)
    };
    room.get(..len).filter(|_| result == 0)
}
