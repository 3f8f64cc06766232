//! No build compiles a dependency again because another build has asked for other features of it.

use crate::house::root;
use std::collections::BTreeSet;
use std::process::Command;

/// Each package of a build, with its features.
fn packages(options: &str) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--locked", "--prefix", "none", "--format", "{p} {f}"]).args(options.split(' '));
    let output = cargo.current_dir(root()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).lines().map(|line| line.replace(" (*)", "")).collect()
}

#[test]
fn each_program_has_the_features_of_the_whole_workspace() {
    // Build scripts and macros have features of their own, which would hide a difference in the first comparison.
    for edges in ["normal,no-proc-macro", "normal,build"] {
        let mut all = packages(&format!("--workspace --edges {edges},dev"));
        // turmoil turns on all features of tokio. In the server they would add a lock that all workers share to each wait for sockets.
        all.retain(|package| !package.starts_with("tokio "));
        let programs = packages(&format!("-p node -p cli --edges {edges}"));
        all.extend(programs.into_iter().filter(|package| package.starts_with("tokio ")));
        for program in ["node", "cli"] {
            let own = packages(&format!("-p {program} --edges {edges}"));
            let different = Vec::from_iter(own.difference(&all));
            assert!(own.len() > 20);
            assert!(
                different.is_empty(),
                "add to node/features/Cargo.toml what these lack in {program}: {different:?}"
            );
        }
    }
}
