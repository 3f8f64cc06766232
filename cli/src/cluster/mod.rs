//! Administration of clusters. Each command of the tool is a file; all look at the cluster through [`nodes::Nodes`].

mod add_node;
pub(crate) mod backup;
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
pub(crate) mod rdb_server;
mod rebalance;
mod refusal;
mod reshard;
mod restart;
mod restore;
mod table;
pub(crate) mod verify;
mod versions;
mod watch;
mod whole;

use crate::client::{Address, ClientError, Login};
use crate::connection::{Before, ConnectionOptions, Help, Target};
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
            AdminError::Timeout(what) => format!("Timed out waiting for {what}"),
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
#[command(name = "shoal-cli cluster", disable_help_flag = true)]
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
    /// Fails if clients are refused, as `explain` does. Warns of risks, and of what differs between the nodes.
    Check {
        #[command(flatten)]
        at: At,
        /// Also fail unless all nodes answer and agree, all replicas have their link, and a failover would succeed.
        #[arg(long)]
        strict: bool,
    },
    /// Compares each replica with its primary, and each index with its keys. Names the keys that differ.
    ///
    /// Clients may go on writing. The exit code is 0 only if everything was compared and is equal.
    Verify {
        #[command(flatten)]
        at: At,
        #[command(flatten)]
        options: verify::Options,
    },
    /// Says in sentences what is wrong, and what helps; or what the loss of a node or a zone would do.
    Explain {
        #[command(flatten)]
        at: At,
        /// Only the shard of this slot or node. Name a node by its address or the beginning of its id.
        #[arg(long, value_name = "SLOT_OR_ID", conflicts_with_all = ["loss", "loss_zone"])]
        shard: Option<String>,
        /// If this node were lost.
        #[arg(long, value_name = "NODE_OR_ID", conflicts_with = "loss_zone")]
        loss: Option<String>,
        /// If this zone were lost.
        #[arg(long, value_name = "ZONE")]
        loss_zone: Option<String>,
    },
    /// Shows the nodes and the migrating slots, updated each second. Ctrl-C stops it.
    Watch {
        #[command(flatten)]
        at: At,
        /// Print the view once.
        #[arg(long)]
        once: bool,
    },
    /// Shows what happened to the cluster lately.
    History {
        #[command(flatten)]
        at: At,
        /// Lines to show, the latest.
        #[arg(long, default_value_t = 1000)]
        count: usize,
    },
    /// Shows primaries with their keys, slots and replicas.
    Info {
        #[command(flatten)]
        at: At,
    },
    /// Gives the slots of shards that are lost for good to the remaining primaries, and finishes interrupted slot migrations.
    Fix {
        #[command(flatten)]
        at: At,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
    },
    /// Moves slots between primaries, atomically and while they are written to.
    Reshard {
        #[command(flatten)]
        at: At,
        /// Ids of the source primaries, with commas between; `all`: every other one.
        #[arg(long, default_value = "all")]
        from: String,
        /// Id of the target primary.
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
        #[command(flatten)]
        at: At,
        /// What is balanced: the number of slots, the memory of their keys, or the processor time of their commands.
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
        /// The replica; otherwise the node of -h and -p, -u or -s.
        #[arg(value_parser = address, value_name = "HOST:PORT")]
        node: Option<Address>,
        /// Use this if the primary is down or unreachable.
        #[arg(long)]
        force: bool,
        /// Use this if most voters are lost for good. What they decide meanwhile is discarded.
        #[arg(long, conflicts_with = "force")]
        takeover: bool,
    },
    /// Restarts all nodes, one after the other. Primaries hand their role over first, so clients can go on.
    Restart {
        #[command(flatten)]
        at: At,
        /// Seconds that each node has to stop, to come back, and to catch up.
        #[arg(long, default_value_t = 600)]
        timeout: u64,
        /// Command that starts a node which has stopped, for nodes without a service manager that does. Runs on this machine,
        /// by sh, with the node's HOST and PORT in its environment.
        #[arg(long, value_name = "COMMAND")]
        start: Option<String>,
        /// Leave out nodes that have started since this time, to continue a restart that was interrupted.
        #[arg(long, value_name = "TIME")]
        since: Option<jiff::Timestamp>,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
    },
    /// Saves a snapshot of each shard, and a list of them, into a directory of this machine.
    Backup {
        /// An empty directory, or a new one.
        #[arg(value_name = "DIRECTORY")]
        folder: PathBuf,
        #[command(flatten)]
        at: At,
    },
    /// Puts the keys, functions and indexes of snapshots into a single server or a cluster, which may have other shards than the one that they come from.
    Restore {
        /// Directory with RDB files of Shoal, Redis or Valkey, or one such file.
        #[arg(value_name = "DIRECTORY")]
        folder: PathBuf,
        #[command(flatten)]
        at: At,
        /// Also into a cluster that is not empty. The backup's keys and indexes replace those of the same name, and the others stay.
        #[arg(long)]
        replace: bool,
        /// Also into a cluster that is not empty. Its keys stay as they are, and only missing ones are restored.
        #[arg(long, conflicts_with = "replace")]
        keep: bool,
        /// Only the keys that match, as in SCAN. Functions and indexes are left alone.
        #[arg(long = "match", value_name = "PATTERN")]
        pattern: Option<String>,
    },
    /// Copies the keys, functions and indexes of a running Redis, Valkey or Shoal into a cluster.
    ///
    /// The source may be a cluster, too, and keeps its keys. Keys that change meanwhile are copied again. At the end the command
    /// says up to which moment the cluster has everything. Users, settings, scripts of EVAL and messages are not copied.
    ///
    /// It can be interrupted. Run it again with --replace then.
    Import {
        #[command(flatten)]
        at: At,
        #[command(flatten)]
        import: Box<import::Options>,
    },
    /// Adds an empty node, as a primary without slots or as a replica.
    AddNode {
        /// The empty node.
        #[arg(value_parser = address, value_name = "NEW")]
        new: Address,
        #[command(flatten)]
        at: At,
        /// Add it as a replica.
        #[arg(long)]
        replica: bool,
        /// Id of the primary to follow; else the one with the fewest replicas.
        #[arg(long, requires = "replica")]
        primary: Option<String>,
    },
    /// Removes a node that owns no slots.
    #[command(override_usage = "shoal-cli cluster del-node [OPTIONS] [HOST:PORT] <ID>")]
    DelNode {
        /// Any node of the cluster; otherwise that of -h and -p, -u or -s.
        #[arg(value_name = "HOST:PORT")]
        first: Option<String>,
        /// The node to remove: the beginning of its id, or, after HOST:PORT, its address.
        id: Option<String>,
    },
    /// Lets the cluster move all roles away from a node or a zone, and waits until it holds nothing any more.
    #[command(group(clap::ArgGroup::new("subject").required(true)))]
    Drain {
        #[command(flatten)]
        at: At,
        /// The zone to empty.
        #[arg(long, group = "subject")]
        zone: Option<String>,
        /// The node to empty: its address or the beginning of its id.
        #[arg(long, group = "subject")]
        id: Option<String>,
        /// Stop draining. What has moved stays where it is.
        #[arg(long)]
        stop: bool,
    },
    /// Runs a command at every node, and shows the reply of each.
    Call {
        /// Any node of the cluster; otherwise that of -h and -p, -u or -s.
        #[arg(value_name = "HOST:PORT")]
        first: Option<String>,
        /// Leave out the others.
        #[arg(long, value_enum)]
        only: Option<call::Only>,
        /// The command with its arguments. Put options before it.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Shows what a command would do, and changes nothing. The same as the command with --dry-run.
    Plan {
        /// Another command of this list, with its arguments.
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true, value_name = "COMMAND")]
        command: Vec<String>,
    },
}

#[derive(clap::Args)]
struct At {
    /// Any node of the cluster; otherwise that of -h and -p, -u or -s.
    #[arg(value_parser = address, value_name = "HOST:PORT")]
    node: Option<Address>,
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
    run_after(words, mode, Before::Chosen { server: None, login })
}

pub(crate) fn run_after(words: &[String], mode: Mode, before: Before) -> Result<()> {
    let Some(args) = parse::<Args>(words, mode)? else { return Ok(()) };
    let mode = Mode { is_json: mode.is_json || args.json, is_dry_run: mode.is_dry_run || args.dry_run };
    let out = Output::new(mode);
    let result = match (before.and(args.connection), args.command) {
        (Ok(before), Sub::Plan { command }) => {
            return run_after(&command, Mode { is_dry_run: true, ..mode }, before);
        }
        (before, command) => before.and_then(Before::target).and_then(|target| command.run(&target, &out)),
    };
    out.end(name(words), result)
}

/// The arguments of a tool. `None`: they ask for help, which was printed.
pub(crate) fn parse<A: Parser>(words: &[String], mode: Mode) -> Result<Option<A>> {
    let tool = A::command().get_name().to_string();
    let read = |words: &[String]| A::try_parse_from(std::iter::once(&tool).chain(words));
    match read(words).or_else(|error| with_help_for_bare_h(words).map_or(Err(error), |words| read(&words))) {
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

/// `-h` without a host asks for help. `None`: there is no such word.
fn with_help_for_bare_h(words: &[String]) -> Option<Vec<String>> {
    let is_bare =
        |at: &usize| words[*at] == "-h" && words.get(at + 1).is_none_or(|next| next.starts_with('-'));
    let at = (0..words.len()).find(is_bare)?;
    Some([&words[..at], &["--help".into()]].concat())
}

/// The command among its options. Their values are passed over, since one may be a password.
pub(crate) fn name(words: &[String]) -> &str {
    match words {
        [] => "",
        [option, _value, rest @ ..] if ConnectionOptions::takes_next(option) => name(rest),
        [option, rest @ ..] if option.starts_with('-') => name(rest),
        [command, ..] => command,
    }
}

impl Sub {
    fn run(self, Target { server, login }: &Target, out: &Output) -> Result<()> {
        let entry = |node: Option<Address>| node.map_or_else(|| nodes::tcp_address(server, login), Ok);
        match self {
            Sub::Create { nodes, replicas, yes } => create::run(&nodes, replicas, yes, login, out),
            Sub::Check { at, strict } => check::check(&entry(at.node)?, strict, login, out),
            Sub::Verify { at, options } => verify::run(&entry(at.node)?, &options, login, out),
            Sub::Explain { at, shard, loss, loss_zone } => {
                let zone = loss_zone.map(explain::About::LossOfZone);
                let about = shard.map(explain::About::Shard).or(loss.map(explain::About::Loss)).or(zone);
                explain::run(&entry(at.node)?, &about.unwrap_or(explain::About::Everything), login, out)
            }
            Sub::Watch { at, once } => watch::run(&entry(at.node)?, once, login, out),
            Sub::Fix { at, yes } => fix::run(&entry(at.node)?, yes, login, out),
            Sub::History { at, count } => history::run(&entry(at.node)?, count, login, out),
            Sub::Info { at } => check::info(&entry(at.node)?, login, out),
            Sub::Reshard { at, from, to, slots, yes } => {
                reshard::run(&entry(at.node)?, &reshard::Plan { from, to, slots, yes }, login, out)
            }
            Sub::Rebalance { at, by, weight, use_empty_primaries, threshold, seconds, yes } => {
                let measured = Duration::from_secs(seconds.max(1));
                let (weights, uses_empty) = (weight, use_empty_primaries);
                let plan = rebalance::Plan { by, weights, uses_empty, threshold, measured, yes };
                rebalance::run(&entry(at.node)?, &plan, login, out)
            }
            Sub::Failover { node, force, takeover } => {
                failover::run(&entry(node)?, force, takeover, login, out)
            }
            Sub::Restart { at, timeout, start, since, yes } => {
                let timeout = Duration::from_secs(timeout);
                restart::run(&entry(at.node)?, &restart::Plan { yes, timeout, start, since }, login, out)
            }
            Sub::Backup { folder, at } => backup::run(&folder, &entry(at.node)?, login, out),
            Sub::Restore { folder, at, replace, keep, pattern } => restore::run(
                &folder,
                &entry(at.node)?,
                &restore::Choice { replace, keep, pattern },
                login,
                out,
            ),
            Sub::Import { at, import } => import::run(&entry(at.node)?, &import, login, out),
            Sub::AddNode { new, at, replica, primary } => {
                add_node::run(&new, &entry(at.node)?, replica, primary.as_deref(), login, out)
            }
            Sub::DelNode { first, id } => {
                let (node, id) = del_node::node_and_id(first, id)?;
                del_node::run(&entry(node)?, &id, login, out)
            }
            Sub::Drain { at, zone, id, stop } => {
                let subject = zone.map(drain::Subject::Zone).or(id.map(drain::Subject::Node));
                drain::run(&entry(at.node)?, &subject.expect("clap wants one of them"), stop, login, out)
            }
            Sub::Call { first, only, command } => {
                let (node, command) = call::node_and_command(first, command)?;
                call::run(&entry(node)?, only, &command, login, out)
            }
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

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(String::from).collect()
    }
    fn args(line: &str) -> Args {
        parse(&words(line), Mode::default()).expect(line).expect("it asks for no help")
    }

    #[test]
    fn options_for_the_connection_stand_anywhere() {
        for line in ["-p 7 check", "check -p 7", "check h:1 -p 7", "del-node -p 7 ab", "call h:1 -p 7 PING"] {
            assert_eq!(args(line).connection.port, Some(7), "{line}");
        }
    }

    #[test]
    fn a_command_for_all_nodes_keeps_its_dashes() {
        let Args { connection, command: Sub::Call { command, .. }, .. } = args("call h:1 ECHO -a x -h")
        else {
            panic!("it is a call")
        };
        assert_eq!((connection.password, command), (None, words("ECHO -a x -h")));
    }

    #[test]
    fn h_without_a_host_asks_for_help() {
        assert_eq!(with_help_for_bare_h(&words("create -h --yes")), Some(words("create --help")));
        assert_eq!(with_help_for_bare_h(&words("check -h db")), None);
    }

    #[test]
    fn a_password_is_not_the_name_of_the_command() {
        assert_eq!(name(&words("--json -a secret --tls check")), "check");
    }
}
