//! Administration of clusters. Each command of the tool is a file; all look at the cluster through [`nodes::Nodes`].

mod add_node;
mod backup;
mod call;
mod changes;
mod check;
pub(crate) mod copy;
mod create;
mod del_node;
mod differences;
mod drain;
mod explain;
mod failover;
pub(crate) mod fields;
mod fix;
pub(crate) mod fleet;
pub(crate) mod history;
pub(crate) mod import;
pub(crate) mod interrupt;
mod moves;
pub mod nodes;
pub(crate) mod output;
mod placement;
mod rdb_server;
mod rebalance;
mod reshard;
mod restart;
mod restore;
mod table;
pub(crate) mod verify;
mod versions;
mod watch;

use crate::client::{Address, ClientError, Login};
use crate::format::harmless;
use clap::{CommandFactory, Parser, Subcommand};
pub use output::Mode;
use output::Output;
use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Why a command of the tool ended early.
#[derive(Debug)]
pub enum AdminError {
    /// The cluster, or one of its nodes, answered with an error.
    Refused(String),
    Usage(String),
    Client(ClientError),
    /// Something that should have happened did not.
    Timeout(String),
    /// It was a dry run, which ends where changes would begin.
    Planned,
}

impl AdminError {
    pub fn code(&self) -> u8 {
        match self {
            AdminError::Refused(_) | AdminError::Timeout(_) => 1,
            AdminError::Usage(_) => 2,
            AdminError::Client(_) => 3,
            AdminError::Planned => 0,
        }
    }
    /// What went wrong, as a part of another text.
    pub fn reason(&self) -> String {
        match self {
            AdminError::Refused(text) | AdminError::Usage(text) => harmless(text).to_string(),
            AdminError::Client(error) => error.to_string(),
            AdminError::Timeout(what) => format!("Waited in vain for {what}"),
            AdminError::Planned => String::new(),
        }
    }
}

impl fmt::Display for AdminError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AdminError::Planned => Ok(()),
            error => write!(f, "[ERR] {}", error.reason()),
        }
    }
}

impl From<ClientError> for AdminError {
    fn from(error: ClientError) -> AdminError {
        AdminError::Client(error)
    }
}

pub(crate) type Result<T> = std::result::Result<T, AdminError>;

/// Forms, inspects and changes a cluster.
#[derive(Parser)]
#[command(name = "shoal-cli cluster")]
struct Args {
    /// Print one JSON document.
    #[arg(long, global = true)]
    json: bool,
    /// Show what would be done, and change nothing.
    #[arg(long, global = true)]
    dry_run: bool,
    #[command(subcommand)]
    command: Sub,
}

#[derive(Subcommand)]
enum Sub {
    /// Forms a cluster of empty nodes.
    Create {
        /// The empty nodes, primaries and replicas alike.
        #[arg(required = true, value_parser = address, value_name = "HOST:PORT")]
        nodes: Vec<Address>,
        /// Replicas per primary.
        #[arg(long, default_value_t = 0)]
        replicas: usize,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
    },
    /// Looks whether all nodes agree, all slots are covered, and a failover would succeed.
    Check {
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
    },
    /// Compares each replica with its primary, and each index with its keys. Names the keys that differ.
    ///
    /// Clients may go on writing. The exit code is 0 only if everything was compared and is equal.
    Verify {
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
        #[command(flatten)]
        options: verify::Options,
    },
    /// Says in sentences what is wrong, and what helps; or what the loss of a node or a zone would do.
    Explain {
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
        /// Only the shard of this slot or node. A node goes by its address or the beginning of its id.
        #[arg(long, value_name = "SLOT_OR_ID", conflicts_with_all = ["loss", "loss_zone"])]
        shard: Option<String>,
        /// If this node were lost.
        #[arg(long, value_name = "NODE_OR_ID", conflicts_with = "loss_zone")]
        loss: Option<String>,
        /// If this zone were lost.
        #[arg(long, value_name = "ZONE")]
        loss_zone: Option<String>,
    },
    /// Shows the nodes and the slots on their way, drawn again each second. Ctrl-C ends it.
    Watch {
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
        /// Print one picture.
        #[arg(long)]
        once: bool,
    },
    /// Shows what happened to the cluster lately.
    History {
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
        /// Lines to show, the latest.
        #[arg(long, default_value_t = 1000)]
        count: usize,
    },
    /// Shows primaries with their keys, slots and replicas.
    Info {
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
    },
    /// Gives the slots of shards that are lost for good to living primaries, and ends broken-off moves.
    Fix {
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
    },
    /// Moves slots between primaries, atomically and while they are written to.
    Reshard {
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
        /// Ids of the primaries that give, with commas between; `all`: every other one.
        #[arg(long, default_value = "all")]
        from: String,
        /// Id of the primary that takes.
        #[arg(long)]
        to: String,
        /// Number of slots.
        #[arg(long)]
        slots: usize,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
    },
    /// Moves slots until each primary has its share of the slots, the memory or the load.
    Rebalance {
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
        /// What is made even: the number of slots, the memory of their keys, or the processor time of their commands.
        #[arg(long, value_enum, default_value = "slots")]
        by: rebalance::By,
        /// Share of a primary in proportion to the others, which have 1; 0 empties it. ID may be the beginning of its id. Can
        /// be given several times, or with commas between.
        #[arg(long, value_name = "ID=W", value_parser = rebalance::weight, value_delimiter = ',')]
        weight: Vec<(String, f64)>,
        /// Primaries without slots get some, too.
        #[arg(long, alias = "use-empty-masters")]
        use_empty_primaries: bool,
        /// Percent by which a primary may be off its share before anything moves.
        #[arg(long, default_value_t = 2.0, value_parser = rebalance::threshold)]
        threshold: f64,
        /// With --by load: seconds for which the load is measured.
        #[arg(long, default_value_t = 10)]
        seconds: u64,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
    },
    /// Makes a replica the primary of its shard.
    Failover {
        /// The replica.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
        /// The primary is dead or out of reach.
        #[arg(long)]
        force: bool,
        /// Most voters are lost for good. What the other side decides meanwhile is given up.
        #[arg(long, conflicts_with = "force")]
        takeover: bool,
    },
    /// Restarts all nodes, one after the other. Primaries hand their role over first, so clients can go on.
    Restart {
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
        /// Seconds that each node has to end, to come back, and to catch up.
        #[arg(long, default_value_t = 600)]
        timeout: u64,
        /// Command that starts a node which has ended, for nodes without a service manager that does. Runs on this machine,
        /// by sh, with the node's HOST and PORT in its environment.
        #[arg(long, value_name = "COMMAND")]
        start: Option<String>,
        /// Leave out nodes that have started since this time, to go on with a restart that was broken off.
        #[arg(long, value_name = "TIME")]
        since: Option<jiff::Timestamp>,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
    },
    /// Saves a snapshot of each shard, and a list of them, into a folder of this machine.
    Backup {
        /// An empty folder, or a new one.
        folder: PathBuf,
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
    },
    /// Puts the keys, functions and indexes of snapshots into a cluster, which may have other shards than the one that they come from.
    Restore {
        /// Folder with RDB files of Shoal, Redis or Valkey, or one such file.
        folder: PathBuf,
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
        /// Also into a cluster that is not empty. The backup's keys and indexes replace those of the same name, and the others stay.
        #[arg(long)]
        replace: bool,
    },
    /// Copies the keys, functions and indexes of a running Redis, Valkey or Shoal into a cluster.
    ///
    /// The source may be a cluster, too, and keeps its keys. Keys that change meanwhile are copied again. At the end the command
    /// says up to which moment the cluster has everything. Users, settings, scripts of EVAL and messages are not copied.
    ///
    /// It can be interrupted. Run it again with --replace then.
    Import {
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
        #[command(flatten)]
        import: Box<import::Options>,
    },
    /// Adds an empty node, as a primary without slots or as a replica.
    AddNode {
        /// The empty node.
        #[arg(value_parser = address, value_name = "NEW")]
        new: Address,
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
        /// Add it as a replica.
        #[arg(long)]
        replica: bool,
        /// Id of the primary to follow; else the one with the fewest replicas.
        #[arg(long, requires = "replica")]
        primary: Option<String>,
    },
    /// Removes a node that owns no slots.
    DelNode {
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
        /// Id of the node to remove, or the beginning of it.
        id: String,
    },
    /// Lets the cluster move all roles away from a node or a zone, and waits until it holds nothing any more.
    #[command(group(clap::ArgGroup::new("subject").required(true)))]
    Drain {
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
        /// The zone to empty.
        #[arg(long, group = "subject")]
        zone: Option<String>,
        /// The node to empty: its address or the beginning of its id.
        #[arg(long, group = "subject")]
        id: Option<String>,
        /// Take it back. What has moved stays where it is.
        #[arg(long)]
        stop: bool,
    },
    /// Runs a command at every node, and shows the reply of each.
    Call {
        /// Any node of the cluster.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Address,
        /// Leave out the others.
        #[arg(long, value_enum)]
        only: Option<call::Only>,
        /// The command with its arguments. Options stand before it.
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Shows what a command would do, and changes nothing. The same as the command with --dry-run.
    Plan {
        /// Another command of this list, with its arguments.
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true, value_name = "COMMAND")]
        command: Vec<String>,
    },
}

pub(crate) fn address(text: &str) -> std::result::Result<Address, String> {
    Address::parse(text).ok_or_else(|| format!("{text} is no host:port"))
}

/// The declaration of all commands, for completions and the manual page.
pub fn declaration() -> clap::Command {
    Args::command()
}

/// Names of the tool's commands.
pub fn names() -> Vec<String> {
    declaration().get_subcommands().map(|command| command.get_name().to_string()).collect()
}

/// A line for each command of a tool.
pub fn summary(tool: &clap::Command) -> String {
    let line = |command: &clap::Command| {
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        format!("  {:<10} {}\n", command.get_name(), about.split(". ").next().unwrap_or_default())
    };
    tool.get_subcommands().map(line).collect()
}

/// Runs `create ...`, `check ...` and so on. `mode` holds what was asked for before the command.
pub fn run(words: &[String], mode: Mode, login: &Login) -> Result<()> {
    let Some(args) = parse::<Args>(words, mode)? else { return Ok(()) };
    let mode = Mode { is_json: mode.is_json || args.json, is_dry_run: mode.is_dry_run || args.dry_run };
    if let Sub::Plan { command } = &args.command {
        return run(command, Mode { is_dry_run: true, ..mode }, login);
    }
    let out = Output::new(mode);
    let result = args.command.run(login, &out);
    out.end(name(words), result)
}

/// The arguments of a tool. `None`: they ask for help, which was printed.
pub(crate) fn parse<A: Parser>(words: &[String], mode: Mode) -> Result<Option<A>> {
    let tool = A::command().get_name().to_string();
    match A::try_parse_from(std::iter::once(&tool).chain(words)) {
        Ok(args) => Ok(Some(args)),
        Err(error) if !error.use_stderr() => {
            let _ = error.print();
            Ok(None)
        }
        Err(error) => {
            let is_json = mode.is_json || words.iter().any(|word| word == "--json");
            let out = Output::new(Mode { is_json, is_dry_run: false });
            out.end(name(words), Err(AdminError::Usage(error.render().to_string()))).map(|()| None)
        }
    }
}

/// The command among its options.
pub(crate) fn name(words: &[String]) -> &str {
    words.iter().find(|word| !word.starts_with('-')).map(String::as_str).unwrap_or_default()
}

impl Sub {
    fn run(self, login: &Login, out: &Output) -> Result<()> {
        match self {
            Sub::Create { nodes, replicas, yes } => create::run(&nodes, replicas, yes, login, out),
            Sub::Check { node } => check::check(&node, login, out),
            Sub::Verify { node, options } => verify::run(&node, &options, login, out),
            Sub::Explain { node, shard, loss, loss_zone } => {
                let zone = loss_zone.map(explain::About::LossOfZone);
                let about = shard.map(explain::About::Shard).or(loss.map(explain::About::Loss)).or(zone);
                explain::run(&node, &about.unwrap_or(explain::About::Everything), login, out)
            }
            Sub::Watch { node, once } => watch::run(&node, once, login, out),
            Sub::Fix { node, yes } => fix::run(&node, yes, login, out),
            Sub::History { node, count } => history::run(&node, count, login, out),
            Sub::Info { node } => check::info(&node, login, out),
            Sub::Reshard { node, from, to, slots, yes } => {
                reshard::run(&node, &reshard::Plan { from, to, slots, yes }, login, out)
            }
            Sub::Rebalance { node, by, weight, use_empty_primaries, threshold, seconds, yes } => {
                let measured = Duration::from_secs(seconds.max(1));
                let (weights, uses_empty) = (weight, use_empty_primaries);
                let plan = rebalance::Plan { by, weights, uses_empty, threshold, measured, yes };
                rebalance::run(&node, &plan, login, out)
            }
            Sub::Failover { node, force, takeover } => failover::run(&node, force, takeover, login, out),
            Sub::Restart { node, timeout, start, since, yes } => {
                let timeout = Duration::from_secs(timeout);
                restart::run(&node, &restart::Plan { yes, timeout, start, since }, login, out)
            }
            Sub::Backup { folder, node } => backup::run(&folder, &node, login, out),
            Sub::Restore { folder, node, replace } => restore::run(&folder, &node, replace, login, out),
            Sub::Import { node, import } => import::run(&node, &import, login, out),
            Sub::AddNode { new, node, replica, primary } => {
                add_node::run(&new, &node, replica, primary.as_deref(), login, out)
            }
            Sub::DelNode { node, id } => del_node::run(&node, &id, login, out),
            Sub::Drain { node, zone, id, stop } => {
                let subject = zone.map(drain::Subject::Zone).or(id.map(drain::Subject::Node));
                drain::run(&node, &subject.expect("clap wants one of them"), stop, login, out)
            }
            Sub::Call { node, only, command } => call::run(&node, only, &command, login, out),
            Sub::Plan { .. } => unreachable!("it stands before another command"),
        }
    }
}

/// Asks `is_done` until it says so.
pub(crate) fn wait(what: &str, patience: Duration, mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    let deadline = Instant::now() + patience;
    while Instant::now() < deadline {
        if is_done()? {
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Err(AdminError::Timeout(what.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_are_declared_soundly() {
        Args::command().debug_assert();
    }
}
