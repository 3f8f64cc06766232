//! Black-box tests: real processes, reached through sockets and files alone.

pub mod cli;
pub mod client;
pub mod cluster;
pub mod cluster_node;
pub mod differential;
pub mod http;
mod peers;
pub mod pod;
mod ports;
pub mod regions;
pub mod relay;
pub mod server;

pub use client::{Client, Value};
pub use cluster::Cluster;
pub use peers::{installed, skip};
pub use server::Server;

use std::time::{Duration, Instant};

/// How long a test waits for what must come. Generous: it is only reached when the test fails.
pub const DEADLINE: Duration = Duration::from_secs(30);

/// For commands that compute for seconds in the build of the tests, and take many times as long on a busy machine.
pub const LONG_DEADLINE: Duration = DEADLINE.saturating_mul(10);

/// Waits until `probe` gives something. Panics with `what` at the deadline.
pub fn wait_for<T>(what: &str, probe: impl FnMut() -> Option<T>) -> T {
    poll(DEADLINE, probe).unwrap_or_else(|| panic!("waited in vain for {what}"))
}

fn poll<T>(deadline: Duration, mut probe: impl FnMut() -> Option<T>) -> Option<T> {
    let started = Instant::now();
    loop {
        let found = probe();
        if found.is_some() || started.elapsed() > deadline {
            return found;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// As [`wait_for`], until something is true.
pub fn eventually(what: &str, holds: impl FnMut() -> bool) {
    eventually_or(what, holds, String::new);
}

/// As [`eventually`], for what the server itself puts off for as long as [`DEADLINE`].
pub fn eventually_after_long(what: &str, mut holds: impl FnMut() -> bool) {
    poll(LONG_DEADLINE, || holds().then_some(())).unwrap_or_else(|| panic!("never came true: {what}"));
}

/// As [`eventually`]. `explain` adds to the failure.
pub fn eventually_or(what: &str, mut holds: impl FnMut() -> bool, explain: impl Fn() -> String) {
    poll(DEADLINE, || holds().then_some(()))
        .unwrap_or_else(|| panic!("never came true: {what}\n{}", explain()));
}
