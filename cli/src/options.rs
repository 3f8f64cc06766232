//! Options of the command line, as redis-cli's where it has them.

use crate::client::{Address, Login};
use crate::cluster;
use crate::connection::{ConnectionOptions, HOST_DEFAULT, PORT_DEFAULT, Transport};
use crate::format::Style;
use crate::graph;
use crate::manual::Printed;
use crate::region;
use crate::uri::Uri;
use clap::Parser;
use std::path::PathBuf;

/// A command line client for Shoal and for every server that speaks the Redis protocol.
#[derive(Parser, Debug)]
#[command(name = "shoal-cli", version, disable_help_flag = true, trailing_var_arg = true)]
#[command(after_help = after_help())]
pub struct Options {
    /// Server's host.
    #[arg(short = 'h', default_value = HOST_DEFAULT)]
    pub host: String,
    /// Server's port.
    #[arg(short = 'p', default_value_t = PORT_DEFAULT)]
    pub port: u16,
    /// Password. Better: the environment variable REDISCLI_AUTH.
    #[arg(short = 'a', long = "pass")]
    pub password: Option<String>,
    /// User for the password.
    #[arg(long)]
    pub user: Option<String>,
    /// Ask for the password on the terminal.
    #[arg(long, conflicts_with = "password")]
    pub askpass: bool,
    /// Server, login and database in one: redis://user:password@host:port/db, or rediss:// for TLS.
    #[arg(short = 'u', value_parser = Uri::parse, value_name = "URI")]
    pub uri: Option<Uri>,
    /// Has no effect, since shoal-cli does not warn of a password on the command line.
    #[arg(long = "no-auth-warning")]
    pub no_auth_warning: bool,
    /// Database number.
    #[arg(short = 'n', default_value_t = 0)]
    pub db: u32,
    /// Follow redirects of a cluster.
    #[arg(short = 'c')]
    pub is_cluster: bool,
    /// Speak RESP3.
    #[arg(short = '3')]
    pub is_resp3: bool,
    /// Print bytes as they are; the default when the output is no terminal.
    #[arg(long)]
    pub raw: bool,
    /// Print types and quotes even when the output is no terminal.
    #[arg(long = "no-raw")]
    pub no_raw: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    /// As --json, with every byte that is not ASCII as an escape.
    #[arg(long = "quoted-json")]
    pub quoted_json: bool,
    /// Print one line with commas.
    #[arg(long)]
    pub csv: bool,
    /// Read the last argument from the standard input.
    #[arg(short = 'x')]
    pub is_last_from_stdin: bool,
    /// Repeat the command so many times; -1 for ever.
    #[arg(short = 'r', default_value_t = 1, allow_negative_numbers = true, value_parser = repetitions)]
    pub repeat: u64,
    /// Wait so many seconds between repetitions. Some modes use it too.
    #[arg(short = 'i', default_value_t = 0.0)]
    pub interval_s: f64,
    /// Run the script in this file; keys and arguments follow, with a lone comma between them.
    #[arg(long)]
    pub eval: Option<PathBuf>,
    /// Debug the script of --eval line by line, and forget what it changes.
    #[arg(long, requires = "eval")]
    pub ldb: bool,
    /// Debug the script of --eval line by line, and keep what it changes; others wait meanwhile.
    #[arg(long = "ldb-sync-mode", requires = "eval")]
    pub ldb_sync: bool,
    /// Speak TLS.
    #[arg(long)]
    pub tls: bool,
    /// Name to ask the server for; otherwise the host.
    #[arg(long)]
    pub sni: Option<String>,
    /// File with the CA certificates to trust; otherwise those of the system.
    #[arg(long)]
    pub cacert: Option<PathBuf>,
    /// Directory with the CA certificates to trust.
    #[arg(long)]
    pub cacertdir: Option<PathBuf>,
    /// Do not check the server's certificate.
    #[arg(long)]
    pub insecure: bool,
    /// Certificate to show to the server.
    #[arg(long)]
    pub cert: Option<PathBuf>,
    /// Key of that certificate.
    #[arg(long)]
    pub key: Option<PathBuf>,
    /// Accepted as in redis-cli. shoal-cli always exits with 1 after an error reply.
    #[arg(short = 'e')]
    pub is_exit_code: bool,
    /// Print the manual page, the reference in Markdown, or completions for a shell.
    #[arg(long, value_enum)]
    pub print: Option<Printed>,
    /// List the options and commands.
    #[arg(long, action = clap::ArgAction::Help)]
    pub help: Option<bool>,
    /// A command with its arguments.
    #[arg(allow_hyphen_values = true)]
    pub command: Vec<String>,
}

/// As in redis-cli, a negative number means for ever.
fn repetitions(text: &str) -> Result<u64, std::num::ParseIntError> {
    text.parse::<i128>().map(|count| u64::try_from(count).unwrap_or(u64::MAX))
}

fn after_help() -> String {
    format!(
        "Administration of clusters: shoal-cli cluster COMMAND. Add --help to a command for its options.\n{}\n\
         Administration of regions: shoal-cli region COMMAND.\n{}\n\
         Graphs: shoal-cli graph COMMAND.\n{}\n\
         Continuous backups: shoal-cli backup COMMAND.\n{}\n\
         Without a command: interactive mode. Exit codes: 0 done, 1 an error reply, 2 bad usage, 3 no connection.\n\
         A mode ends with 1 after any failure.",
        cluster::summary(&cluster::declaration()),
        cluster::summary(&region::declaration()),
        cluster::summary(&graph::declaration()),
        cluster::summary(&crate::backup::declaration())
    )
}

impl Options {
    pub fn address(&self) -> Address {
        self.connection(Transport::default()).address()
    }
    /// `Err`: files of TLS that cannot be used.
    pub fn login(&self) -> Result<Login, String> {
        self.connection(Transport::default()).login()
    }
    pub(crate) fn connection(&self, transport: Transport) -> ConnectionOptions {
        ConnectionOptions {
            host: Some(self.host.clone()),
            port: Some(self.port),
            transport,
            uri: self.uri.clone(),
            password: self.password.clone(),
            user: self.user.clone(),
            askpass: self.askpass,
            no_auth_warning: self.no_auth_warning,
            db: Some(self.db),
            is_resp3: self.is_resp3,
            tls: self.tls,
            sni: self.sni.clone(),
            cacert: self.cacert.clone(),
            cacertdir: self.cacertdir.clone(),
            insecure: self.insecure,
            cert: self.cert.clone(),
            key: self.key.clone(),
        }
    }
    /// How to print, given whether the output is a terminal.
    pub fn style(&self, is_terminal: bool) -> Style {
        if self.quoted_json || self.csv {
            return if self.csv { Style::Csv } else { Style::QuotedJson };
        }
        match (self.json, self.raw, self.no_raw, is_terminal) {
            (true, ..) => Style::Json,
            (_, true, ..) => Style::Raw,
            (_, _, true, _) | (_, _, _, true) => Style::Typed,
            _ => Style::Raw,
        }
    }
    /// A word that looks like an option and is none. It must not go to the server: a password may follow it.
    pub fn unknown(&self) -> Option<&str> {
        // Of a script it is the first key or argument.
        self.command.first().map(String::as_str).filter(|word| self.eval.is_none() && word.starts_with('-'))
    }
    /// The administration of a cluster, if the command is one: it names an address or an option, which no CLUSTER
    /// subcommand does as its first argument.
    pub fn administration(&self) -> Option<&[String]> {
        // CLUSTER has subcommands with these names, too.
        const SERVERS_OWN: [&str; 5] = ["info", "failover", "history", "explain", "drain"];
        let [first, word, rest @ ..] = self.command.as_slice() else { return None };
        if first == "--cluster" {
            // As redis-cli has it.
            return Some(&self.command[1..]);
        }
        let is_word = first == "cluster" && cluster::names().contains(word);
        let has_address = rest.first().is_some_and(|a| Address::parse(a).is_some());
        if first == "cluster" && is_option(word) {
            return Some(&self.command[1..]);
        }
        let wants_help = rest.iter().any(|a| a == "--help");
        let has_option = rest.first().is_some_and(|a| is_option(a));
        let needs_one = !SERVERS_OWN.contains(&word.as_str());
        let is_misspelt = first == "cluster" && !is_word && has_address;
        (is_misspelt || is_word && (has_address || has_option || wants_help || needs_one))
            .then(|| &self.command[1..])
    }
    /// The administration of regions, if the command is one: `region` and a command of the tool, both in lower case. All else goes to
    /// the server.
    pub fn region_tool(&self) -> Option<&[String]> {
        let [first, word, ..] = self.command.as_slice() else { return None };
        let is_ours = || is_option(word) || region::declaration().find_subcommand(word).is_some();
        (self.eval.is_none() && first == "region" && is_ours()).then(|| &self.command[1..])
    }
    /// The tool for graphs, if the command is `graph`. The server's commands are `GRAPH.QUERY` and so on.
    pub fn graph_tool(&self) -> Option<&[String]> {
        let (first, words) = self.command.split_first()?;
        (self.eval.is_none() && first == "graph").then_some(words)
    }
    /// The tool for continuous backups. `BACKUP` in capitals, and its subcommands in Redis, go to the server.
    pub(crate) fn backup_tool(&self) -> Option<&[String]> {
        let (first, words) = self.command.split_first()?;
        let is_own =
            |word: &String| is_option(word) || crate::backup::declaration().find_subcommand(word).is_some();
        (self.eval.is_none() && first == "backup" && words.first().is_none_or(is_own)).then_some(words)
    }
}

/// A negative number is none.
fn is_option(word: &str) -> bool {
    word.strip_prefix('-').is_some_and(|rest| rest.starts_with(|c: char| c == '-' || c.is_ascii_alphabetic()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &[&str]) -> Options {
        Options::parse_from(std::iter::once("shoal-cli").chain(words.iter().copied()))
    }

    #[test]
    fn a_negative_count_repeats_for_ever() {
        assert_eq!(["-1", "0", "3"].map(|count| parse(&["-r", count, "PING"]).repeat), [u64::MAX, 0, 3]);
    }

    #[test]
    fn a_command_keeps_its_dashes() {
        let o = parse(&["-p", "7000", "-c", "SET", "k", "-1"]);
        assert_eq!((o.port, o.is_cluster), (7000, true));
        assert_eq!(o.command, ["SET", "k", "-1"]);
    }

    #[test]
    fn administration_names_an_address() {
        assert!(parse(&["cluster", "info", "127.0.0.1:7000"]).administration().is_some());
        assert!(parse(&["cluster", "info"]).administration().is_none());
        assert!(parse(&["cluster", "history"]).administration().is_none());
        assert!(parse(&["cluster", "explain", "LOSS", "ZONE", "a"]).administration().is_none());
        assert!(parse(&["cluster", "explain", "127.0.0.1:7000"]).administration().is_some());
        assert!(parse(&["cluster", "--json", "info", "127.0.0.1:7000"]).administration().is_some());
        assert!(parse(&["cluster", "plan"]).administration().is_some());
        assert!(parse(&["cluster", "--help"]).administration().is_some());
        assert!(parse(&["CLUSTER", "INFO"]).administration().is_none());
        assert!(parse(&["cluster", "create"]).administration().is_some());
        assert!(parse(&["cluster", "failover"]).administration().is_none());
        assert!(parse(&["--cluster", "check", "127.0.0.1:7000"]).administration().is_some());
        assert!(parse(&["cluster", "chekc", "127.0.0.1:7000"]).administration().is_some());
    }

    #[test]
    fn an_option_behind_the_name_means_the_tool() {
        assert!(parse(&["cluster", "info", "-p", "7000"]).administration().is_some());
        assert!(parse(&["cluster", "-p", "7000", "info"]).administration().is_some());
        assert!(parse(&["-p", "7000", "cluster", "info"]).administration().is_none());
        assert!(parse(&["cluster", "history", "-1"]).administration().is_none());
        assert!(parse(&["region", "-p", "7000", "status"]).region_tool().is_some());
    }

    #[test]
    fn the_region_tool_leaves_the_servers_commands_alone() {
        assert!(parse(&["-p", "7000", "region", "status"]).region_tool().is_some());
        assert!(parse(&["region", "--json", "check"]).region_tool().is_some());
        assert!(parse(&["REGION", "STATUS"]).region_tool().is_none());
        assert!(parse(&["region", "wait", "1", "100"]).region_tool().is_none());
    }

    #[test]
    fn what_is_no_option_is_no_command() {
        assert_eq!(parse(&["--no-such-thing", "-a", "secret", "PING"]).unknown(), Some("--no-such-thing"));
        assert_eq!(parse(&["GET", "-a"]).unknown(), None);
        let o = parse(&["--no-auth-warning", "-u", "redis://:secret@h:7000/2", "PING"]);
        assert_eq!((o.address().port, o.unknown(), o.command.len()), (7000, None, 1));
        let login = o.login().expect("there is no TLS");
        assert_eq!((login.password.as_deref(), login.db), (Some("secret"), 2));
    }
}
