//! The options that choose a mode, and those that only modes have.

use super::big_keys::Measure;
use super::rdb::Content;
use super::scan::{Filter, Pattern};
use clap::{ArgGroup, Args};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::time::Duration;

pub(crate) enum Mode {
    Scan(Filter),
    BigKeys(Filter, Measure),
    HotKeys(Filter),
    /// `patience`: for a reply after the end of the input; `None`: no limit.
    Pipe {
        patience: Option<Duration>,
    },
    Rdb(PathBuf, Content),
    Stat,
    Latency,
    LatencyHistory,
}

// No doc comment: clap would take it for the text of the program.
#[derive(Args, Debug)]
#[command(next_help_heading = "Modes, in place of a command")]
#[command(group(ArgGroup::new("mode").conflicts_with_all(NO_MODE).conflicts_with_all(["of_memory", "of_latency"])))]
#[command(group(ArgGroup::new("of_memory").multiple(true).conflicts_with_all(NO_MODE).conflicts_with("of_latency")))]
#[command(group(ArgGroup::new("of_latency").multiple(true).conflicts_with_all(NO_MODE)))]
pub(crate) struct ModeOptions {
    /// Print the names of all keys. -i pauses after each SCAN.
    #[arg(long, group = "mode")]
    scan: bool,
    /// Find the key of each type that has the most elements. -i pauses after each 100 SCANs.
    #[arg(long, group = "mode")]
    bigkeys: bool,
    /// As --bigkeys, by bytes of memory.
    #[arg(long, group = "of_memory")]
    memkeys: bool,
    /// As --memkeys, estimated from so many elements of each key; 0: all.
    #[arg(long, group = "of_memory", value_name = "N")]
    memkeys_samples: Option<u64>,
    /// Find the 16 keys that are used most. The server needs an LFU maxmemory-policy.
    #[arg(long, group = "mode")]
    hotkeys: bool,
    /// In these modes, only keys that match this glob pattern.
    #[arg(long)]
    pattern: Option<OsString>,
    /// As --pattern, in double quotes and with escapes such as \xff.
    #[arg(long, value_name = "PATTERN", conflicts_with = "pattern")]
    quoted_pattern: Option<OsString>,
    /// In these modes, the COUNT of each SCAN.
    #[arg(long, default_value_t = 10, value_name = "N")]
    count: u64,
    /// Send the standard input to the server as it is, and count replies and errors.
    #[arg(long, group = "mode")]
    pipe: bool,
    /// Seconds without a reply after which --pipe gives up, once all is sent; 0: no limit.
    #[arg(long, default_value_t = 30, value_name = "SECONDS")]
    pipe_timeout: u64,
    /// Save a snapshot of the server into this file; - is the standard output.
    #[arg(long, group = "mode", value_name = "FILE")]
    rdb: Option<PathBuf>,
    /// As --rdb, with the functions and without keys.
    #[arg(long, group = "mode", value_name = "FILE")]
    functions_rdb: Option<PathBuf>,
    /// Print keys, memory, clients and requests, each second or as -i says.
    #[arg(long, group = "mode")]
    stat: bool,
    /// Time PING, in ms. With --raw, --csv or --json, or without a terminal, it stops after a second or as -i says.
    #[arg(long, group = "of_latency")]
    latency: bool,
    /// Time PING continuously, and start over each 15 seconds or as -i says.
    #[arg(long, group = "of_latency")]
    latency_history: bool,
}

/// The arguments of `Options` that a mode would pass over.
const NO_MODE: [&str; 3] = ["command", "eval", "is_last_from_stdin"];

impl ModeOptions {
    pub fn mode(self) -> Option<Mode> {
        let plain = self.pattern.map(|text| Pattern::Plain(text.into_vec()));
        let quoted = self.quoted_pattern.map(|text| Pattern::Quoted(text.into_vec()));
        let filter = Filter { pattern: plain.or(quoted), count: self.count };
        let patience = (self.pipe_timeout > 0).then(|| Duration::from_secs(self.pipe_timeout));
        Some(if self.scan {
            Mode::Scan(filter)
        } else if self.bigkeys {
            Mode::BigKeys(filter, Measure::Elements)
        } else if self.memkeys || self.memkeys_samples.is_some() {
            Mode::BigKeys(filter, Measure::Memory { samples: self.memkeys_samples })
        } else if self.hotkeys {
            Mode::HotKeys(filter)
        } else if self.pipe {
            Mode::Pipe { patience }
        } else if let Some(path) = self.rdb {
            Mode::Rdb(path, Content::All)
        } else if let Some(path) = self.functions_rdb {
            Mode::Rdb(path, Content::Functions)
        } else if self.stat {
            Mode::Stat
        } else if self.latency_history {
            Mode::LatencyHistory
        } else if self.latency {
            Mode::Latency
        } else {
            return None;
        })
    }
}
