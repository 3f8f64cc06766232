//! `shoal-cli cluster`, `region`, `graph` and `backup`, run to their end.

use crate::server::shoal_cli_binary;
use std::process::{Command, Output};

/// `options`: those that stand before `cluster`.
pub fn cluster(options: &[&str], words: &[&str]) -> Command {
    tool("cluster", options, words)
}

/// As [`cluster`], for `region`.
pub fn region(options: &[&str], words: &[&str]) -> Command {
    tool("region", options, words)
}

/// As [`cluster`], for `graph`.
pub fn graph(options: &[&str], words: &[&str]) -> Command {
    tool("graph", options, words)
}

/// `shoal-cli backup`, which asks no server.
pub fn backup(words: &[&str]) -> Command {
    tool("backup", &[], words)
}

fn tool(name: &str, options: &[&str], words: &[&str]) -> Command {
    let mut command = Command::new(shoal_cli_binary());
    command.args(options).arg(name).args(words);
    command
}

/// All that it has printed.
pub fn text(ended: &Output) -> String {
    String::from_utf8_lossy(&[&ended.stdout[..], &ended.stderr].concat()).into_owned()
}

/// What it prints when all is done.
pub fn succeeds(mut command: Command) -> String {
    let ended = command.output().expect("it runs");
    assert!(ended.status.success(), "{command:?}: {}", text(&ended));
    text(&ended)
}
