//! redis-cli's special modes: `--scan`, `--pipe`, `--rdb` and so on. Scripts read what they print, so its layout is that of
//! redis-cli 8.8. So is the exit code: 1 for any failure, also without a connection.
//!
//! Invariant: a mode that has done less than everything does not end with 0.

mod big_keys;
mod duplex;
mod hot_keys;
mod latency;
mod options;
mod pipe;
mod probe;
mod rdb;
mod scan;
mod stat;
mod survey;

use crate::client::{Client, ClientError};
use crate::cluster::AdminError;
use crate::connection::Target;
use crate::format::{Style, harmless};
pub(crate) use options::{Mode, ModeOptions};
use proto::resp::Value;
use std::io::{ErrorKind, Write};
use std::process::ExitCode;
use std::time::Duration;

/// Why a mode ends early.
#[derive(Debug)]
enum ModeError {
    /// What to tell the user.
    Failed(String),
    /// It has said what failed.
    Reported,
    /// By Ctrl-C.
    Interrupted,
    /// Nobody reads the output any more, as behind `| head`.
    Unread,
}

type Result<T> = std::result::Result<T, ModeError>;

/// As shells have it for a process that SIGINT or SIGPIPE has ended.
const INTERRUPTED: u8 = 130;
const UNREAD: u8 = 141;

/// `interval_s` is that of `-i`; 0 stands for the mode's default.
pub(crate) fn run(mode: &Mode, target: &Target, style: Style, interval_s: f64) -> ExitCode {
    match run_mode(mode, target, style, interval_s) {
        Ok(()) => ExitCode::SUCCESS,
        Err(ModeError::Failed(text)) => {
            eprintln!("{}", harmless(&text));
            ExitCode::FAILURE
        }
        Err(ModeError::Reported) => ExitCode::FAILURE,
        Err(ModeError::Interrupted) => ExitCode::from(INTERRUPTED),
        Err(ModeError::Unread) => ExitCode::from(UNREAD),
    }
}

fn run_mode(mode: &Mode, target: &Target, style: Style, interval_s: f64) -> Result<()> {
    let interval = Duration::try_from_secs_f64(interval_s)
        .map_err(|_| ModeError::Failed("-i takes a number of seconds, 0 or more".into()))?;
    let interval = Some(interval).filter(|time| !time.is_zero());
    let client = Client::connect(&target.server, &target.login)?;
    match mode {
        Mode::Scan(filter) => scan::run(client, filter, interval, style),
        Mode::BigKeys(filter, measure) => big_keys::run(client, filter, *measure, interval),
        Mode::HotKeys(filter) => hot_keys::run(client, filter, interval),
        Mode::Pipe { patience } => pipe::run(client, *patience),
        Mode::Rdb(path, content) => rdb::run(client, path, *content),
        Mode::Stat => stat::run(probe::Probe::new(client, target), interval),
        Mode::Latency => latency::run(probe::Probe::new(client, target), interval, style),
        Mode::LatencyHistory => latency::history(probe::Probe::new(client, target), interval, style),
    }
}

/// Writes to the standard output at once.
fn print(text: impl AsRef<[u8]>) -> Result<()> {
    let mut output = std::io::stdout().lock();
    output.write_all(text.as_ref()).and_then(|()| output.flush()).map_err(|error| match error.kind() {
        ErrorKind::BrokenPipe => ModeError::Unread,
        _ => ModeError::Failed(format!("The output cannot be written: {error}")),
    })
}

/// The failure for a reply that is an error, or not of the kind that the command has.
fn refusal(command: &str, reply: &Value) -> ModeError {
    ModeError::Failed(match reply {
        Value::Error(text) => format!("{command} error: {text}"),
        _ => format!("{command} has an unexpected reply"),
    })
}

impl From<ClientError> for ModeError {
    fn from(error: ClientError) -> ModeError {
        ModeError::Failed(error.to_string())
    }
}

impl From<AdminError> for ModeError {
    fn from(error: AdminError) -> ModeError {
        ModeError::Failed(error.reason())
    }
}
