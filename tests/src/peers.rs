//! What a test does that lacks another program or a right. A check that did not run must not pass in CI.

use std::io::Write;
use std::path::PathBuf;

/// The path of a program in PATH. `None`: it is not there, and [`skip`] has said so.
pub fn installed(program: &str) -> Option<PathBuf> {
    find(program).or_else(|| skip(&format!("{program} is not installed")))
}

pub(crate) fn find(program: &str) -> Option<PathBuf> {
    let folders = std::env::var_os("PATH")?;
    std::env::split_paths(&folders).map(|folder| folder.join(program)).find(|path| path.is_file())
}

/// Says that the test, or a part of it, is skipped, and returns `None`.
///
/// # Panics
/// If `SHOAL_REQUIRE_PEERS` is set.
pub fn skip<T>(why: &str) -> Option<T> {
    assert!(std::env::var_os("SHOAL_REQUIRE_PEERS").is_none(), "{why}, and SHOAL_REQUIRE_PEERS is set");
    let thread = std::thread::current();
    // `eprintln!` would be shown only if the test failed.
    _ = writeln!(std::io::stderr(), "SKIPPED in {}: {why}", thread.name().unwrap_or("a test"));
    None
}
