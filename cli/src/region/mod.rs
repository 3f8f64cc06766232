//! Administration of regions. A region is a cluster or a single server; all commands look at it through [`primaries::Primaries`].

mod check;
mod compare;
mod conflicts;
mod membership;
mod others;
mod primaries;
mod repair;
mod set;
mod status;

use crate::client::{Address, Login};
use crate::cluster::output::Output;
use crate::cluster::{Mode, Result, address, name, parse};
use crate::connection::{Before, ConnectionOptions, Help, Target};
use clap::{CommandFactory, Parser, Subcommand};
use others::Others;
use primaries::Primaries;
use std::time::Duration;

/// Clusters or single servers that take writes to the same data. The options for the connection name any node of one of them.
#[derive(Parser)]
#[command(name = "shoal-cli region", disable_help_flag = true)]
struct Args {
    /// Print one JSON document.
    #[arg(long, global = true)]
    json: bool,
    #[command(flatten)]
    help: Help,
    #[command(flatten)]
    connection: ConnectionOptions,
    #[command(subcommand)]
    command: Sub,
}

#[derive(Subcommand)]
enum Sub {
    /// Makes this cluster or server the first region. Its data stay.
    Create {
        /// The name of the region.
        name: String,
        #[command(flatten)]
        at: At,
    },
    /// Makes this empty cluster or server a further region, and waits until it is filled.
    ///
    /// Filling goes on if the command is interrupted. Run it again to go on waiting.
    Join {
        /// The name of the new region.
        name: String,
        /// Any node of a region that exists.
        #[arg(value_parser = address, value_name = "OTHER:PORT")]
        other: Address,
        #[command(flatten)]
        at: At,
        /// Seconds to wait while no further slot is filled.
        #[arg(long, default_value_t = 600, value_parser = clap::value_parser!(u32).range(1..))]
        timeout: u32,
        /// Take the place of the region with this name, which is lost for good.
        #[arg(long)]
        replace: bool,
    },
    /// Shows this region, and how far behind the others are.
    Status(At),
    /// Compares all regions slot by slot. Names the keys that differ.
    ///
    /// Clients may go on writing: keys whose changes are on their way are left out. The exit code is 0 only if all regions were
    /// compared and no other key differs.
    Check {
        #[command(flatten)]
        at: At,
        #[command(flatten)]
        options: check::Options,
    },
    /// Shows the latest writes that lost against a write in another region.
    Conflicts {
        #[command(flatten)]
        at: At,
        /// Lines to show, the latest first.
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
        count: u32,
    },
    /// Sends what the others still lack, and takes this region out. It keeps its data.
    Leave(At),
    /// Makes a copy of a region a plain cluster or server with its data. No region is told.
    Detach(At),
    /// Sets a directive in all regions, such as region-home or region-channels.
    ///
    /// Nothing is set unless all regions answer.
    Set {
        /// The name of the directive.
        directive: String,
        /// Its new value.
        value: String,
        #[command(flatten)]
        at: At,
        #[command(flatten)]
        others: Others,
    },
    /// Removes a region that is lost for good.
    Forget {
        /// The name of the lost region.
        name: String,
        #[command(flatten)]
        at: At,
    },
    /// Stops sending to another region. That region goes on sending.
    Pause {
        /// The name of the other region.
        name: String,
        #[command(flatten)]
        at: At,
    },
    /// Sends to a paused region again. With its own name, a copy of a region takes the place of the lost original.
    Resume {
        /// The name of the paused region, or that of this one.
        name: String,
        #[command(flatten)]
        at: At,
    },
    /// Ends a stop of the link to another region: this region takes that one's data in the slots that cannot be merged.
    ///
    /// What only this region has in these slots can be lost, so take a backup first. Other slots do not change.
    Yield {
        /// The name of the region whose data stay.
        name: String,
        #[command(flatten)]
        at: At,
    },
}

#[derive(clap::Args)]
struct At {
    /// Any node of this region; otherwise that of -h and -p, -u or -s.
    #[arg(value_parser = address, value_name = "HOST:PORT")]
    node: Option<Address>,
}

/// The declaration of all commands, for completions and the manual page.
pub fn declaration() -> clap::Command {
    Args::command()
}

/// Runs `create ...`, `status` and so on. `mode` and `server` hold what was asked for before the command.
pub fn run(words: &[String], mode: Mode, server: &Address, login: &Login) -> Result<()> {
    run_after(words, mode, Before::Chosen { server: Some(server), login })
}

pub(crate) fn run_after(words: &[String], mode: Mode, before: Before) -> Result<()> {
    let Some(args) = parse::<Args>(words, mode)? else { return Ok(()) };
    let out = Output::new(Mode { is_json: mode.is_json || args.json, ..mode });
    let target = before.and(args.connection).and_then(Before::target);
    let result = target.and_then(|Target { server, login }| args.command.run(&server, &login, &out));
    out.end(name(words), result)
}

impl Sub {
    fn run(self, server: &Address, login: &Login, out: &Output) -> Result<()> {
        let load = |at: At| Primaries::load(at.node.as_ref().unwrap_or(server), login);
        match self {
            Sub::Create { name, at } => membership::create(load(at)?, &name, out),
            Sub::Join { name, other, at, timeout, replace } => membership::join(
                load(at)?,
                &name,
                (&other, replace),
                Duration::from_secs(timeout.into()),
                out,
            ),
            Sub::Status(at) => status::run(&load(at)?, out),
            Sub::Check { at, options } => check::run(load(at)?, &options, out),
            Sub::Conflicts { at, count } => conflicts::run(&load(at)?, count, out),
            Sub::Leave(at) => membership::leave(load(at)?, "LEAVE", out),
            Sub::Detach(at) => membership::leave(load(at)?, "DETACH", out),
            Sub::Set { directive, value, at, others } => {
                set::run(load(at)?, &others, &directive, &value, out)
            }
            Sub::Forget { name, at } => membership::forget(&load(at)?, &name, out),
            Sub::Pause { name, at } => membership::pause(&load(at)?, &name, out),
            Sub::Resume { name, at } => membership::resume(&load(at)?, &name, out),
            Sub::Yield { name, at } => membership::yield_to(&load(at)?, &name, out),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_are_declared_soundly() {
        Args::command().debug_assert();
    }
}
