//! The workload of everything: clients that send every command on values of every type and size, an operator who moves and copies
//! the data meanwhile, and the checks that nothing was lost. The city, the restart simulation and the tests with real processes all
//! run it.
//!
//! Each key has one client. What the server acknowledges also runs on a [`model::Model`], an engine without replicas, files or
//! slot moves. Replies and values must equal the model's. When the outcome of a command is not known, its keys are *in doubt*: no
//! client uses them again, and only their copies are compared.
//!
//! In a cluster [`rounds`] adds what the model does not have: messages, events, caches, WAIT, rights, eviction and other databases.
//!
//! A new command with keys joins by its row in the command table. A new type needs a row in [`shapes::SHAPES`].
//!
//! Invariant: the workload reads the clock and the network through [`Setup`] alone, so a seed decides a simulated run.

pub mod check;
pub mod client;
pub mod commands;
pub mod consumer;
pub mod extremes;
mod grammar;
mod graphs;
mod keys;
mod link;
pub mod model;
pub mod operator;
pub mod rounds;
mod route;
pub mod shapes;
mod state;
pub mod step;
#[cfg(test)]
mod tests;
mod words;

pub use link::{Connect, Stream};
pub use state::{Counts, Node, Setup, Trouble, Workload};
pub use storage::Scale;

/// The words of a command, its name first.
pub type Command = Vec<Vec<u8>>;

/// A command whose words have no spaces.
fn command(line: &str) -> Command {
    line.split(' ').map(Vec::from).collect()
}

fn args_of(command: &Command) -> Vec<&[u8]> {
    command.iter().map(Vec::as_slice).collect()
}

/// The beginning of a value's text, for a report.
fn short(text: String) -> String {
    text.chars().take(300).collect()
}

pub fn text_of(command: &Command) -> String {
    let word = |word: &Vec<u8>| word[..word.len().min(40)].escape_ascii().to_string();
    short(command.iter().take(30).map(word).collect::<Vec<_>>().join(" "))
}
