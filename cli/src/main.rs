//! The command line client's binary.

use std::process::ExitCode;

/// The commit of this build; empty if it is not known. Only this file asks for it, so that a new commit does not compile the library again.
const COMMIT: &str = match option_env!("SHOAL_COMMIT") {
    Some(commit) if !commit.is_empty() => commit,
    _ => git_version::git_version!(args = ["--always", "--abbrev=8", "--exclude=*"], fallback = ""),
};

fn main() -> ExitCode {
    cli::program::run(COMMIT)
}
