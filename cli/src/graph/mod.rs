//! The tool for graphs.

mod cells;
mod entities;
mod import;
mod schema;
mod side;

use crate::client::{Address, Login};
use crate::cluster::output::Output;
use crate::cluster::{Mode, Result, name, parse};
use crate::connection::{Before, ConnectionOptions, Help, Target};
use clap::{CommandFactory, Parser, Subcommand};

/// Property graphs. The options for the connection name a Shoal server, or any node of a cluster.
#[derive(Parser)]
#[command(name = "shoal-cli graph", disable_help_flag = true)]
struct Args {
    /// Print one JSON document.
    #[arg(long, global = true)]
    json: bool,
    /// Show what would be done, and change nothing.
    #[arg(long, global = true)]
    dry_run: bool,
    #[command(flatten)]
    help: Help,
    #[command(flatten)]
    connection: ConnectionOptions,
    #[command(subcommand)]
    command: Sub,
}

#[derive(Subcommand)]
enum Sub {
    /// Copies graphs out of a running FalkorDB, with their indexes and constraints.
    ///
    /// Stop the writes to the source first. Nodes and relationships keep their ids. A graph gets its name only when it is complete and
    /// equal to the source. One that fails does not stop the others.
    Import(import::Options),
}

/// The declaration of all commands, for completions and the manual page.
pub fn declaration() -> clap::Command {
    Args::command()
}

/// Runs `import ...`. `mode` and `server` hold what was asked for before the command.
pub fn run(words: &[String], mode: Mode, server: &Address, login: &Login) -> Result<()> {
    run_after(words, mode, Before::Chosen { server: Some(server), login })
}

pub(crate) fn run_after(words: &[String], mode: Mode, before: Before) -> Result<()> {
    let Some(args) = parse::<Args>(words, mode)? else { return Ok(()) };
    let out = Output::new(Mode { is_json: mode.is_json || args.json, is_dry_run: args.dry_run });
    let Sub::Import(options) = args.command;
    let target = before.and(args.connection).and_then(Before::target);
    out.end(
        name(words),
        target.and_then(|Target { server, login }| import::run(&server, &options, &login, &out)),
    )
}
