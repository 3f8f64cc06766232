//! Log lines in the form of Redis: `PID:ROLE DD Mon YYYY HH:MM:SS.mmm LEVEL message`, which tools and tests look for. Or in
//! one of the forms of Valkey.

use super::one_line::LogLine;
use super::user_data::{self, WithoutKeys};
use crate::config::Config;
use crate::config::bytes::to_path;
use std::ffi::CString;
use std::fmt;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};
use syslog_tracing::{Facility, Options, Syslog};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::prelude::*;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::reload;

/// The letter of the role, for the whole process: the log is a process's, not a node's.
static ROLE: AtomicU8 = AtomicU8::new(b'M');

pub fn set_role(is_replica: bool) {
    ROLE.store(if is_replica { b'S' } else { b'M' }, Ordering::Relaxed);
}

/// `log-format`.
#[derive(Clone, Copy)]
enum Form {
    Legacy,
    Logfmt,
    Json,
}

/// `log-timestamp-format`.
#[derive(Clone, Copy)]
enum TimeForm {
    Legacy,
    Iso8601,
    Milliseconds,
}

static STYLE: Mutex<(Form, TimeForm)> = Mutex::new((Form::Legacy, TimeForm::Legacy));

/// Says what lines look like from now on.
pub fn set_style(config: &Config) {
    let form = match config.get("log-format") {
        "logfmt" => Form::Logfmt,
        "json" => Form::Json,
        _ => Form::Legacy,
    };
    let time = match config.get("log-timestamp-format") {
        "iso8601" => TimeForm::Iso8601,
        "milliseconds" => TimeForm::Milliseconds,
        _ => TimeForm::Legacy,
    };
    *STYLE.lock().unwrap_or_else(PoisonError::into_inner) = (form, time);
    user_data::hide(config.get("hide-user-data-from-log") == "yes");
}

struct RedisFormat;

impl<S, N> FormatEvent<S, N> for RedisFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, cx: &FmtContext<'_, S, N>, mut out: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let (sign, level) = match *event.metadata().level() {
            Level::ERROR | Level::WARN => ('#', "warning"),
            Level::INFO => ('*', "notice"),
            Level::DEBUG => ('-', "verbose"),
            Level::TRACE => ('.', "debug"),
        };
        let (form, time) = *STYLE.lock().unwrap_or_else(PoisonError::into_inner);
        let (pid, time, letter) = (std::process::id(), timestamp(time), ROLE.load(Ordering::Relaxed) as char);
        let role = if letter == 'M' { "primary" } else { "replica" };
        let mut message = String::new();
        cx.field_format().format_fields(Writer::new(&mut LogLine(&mut message)), event)?;
        let quoted = serde_json::Value::from(message.as_str());
        match form {
            Form::Legacy => writeln!(out, "{pid}:{letter} {time} {sign} {message}"),
            Form::Logfmt => {
                writeln!(out, r#"pid={pid} role={role} timestamp="{time}" level={level} message={quoted}"#)
            }
            Form::Json => writeln!(
                out,
                r#"{{"pid":{pid},"role":"{role}","timestamp":"{time}","level":"{level}","message":{quoted}}}"#
            ),
        }
    }
}

fn timestamp(form: TimeForm) -> String {
    const MONTHS: [&str; 12] =
        ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let seconds = since.as_secs() as libc::time_t;
    let mut parts = std::mem::MaybeUninit::<libc::tm>::zeroed();
    // SAFETY: both pointers are to live values; localtime_r fills the second, and a zeroed tm is valid as well.
    let t = unsafe {
        libc::localtime_r(&seconds, parts.as_mut_ptr());
        parts.assume_init()
    };
    let (year, month, day) = (1900 + t.tm_year, t.tm_mon.clamp(0, 11) as usize, t.tm_mday);
    let time = format!("{:02}:{:02}:{:02}.{:03}", t.tm_hour, t.tm_min, t.tm_sec, since.subsec_millis());
    match form {
        TimeForm::Legacy => format!("{day:02} {} {year} {time}", MONTHS[month]),
        TimeForm::Iso8601 => {
            let (sign, minutes) = (if t.tm_gmtoff < 0 { '-' } else { '+' }, t.tm_gmtoff.abs() / 60);
            format!("{year}-{:02}-{day:02}T{time}{sign}{:02}:{:02}", month + 1, minutes / 60, minutes % 60)
        }
        TimeForm::Milliseconds => since.as_millis().to_string(),
    }
}

/// The log's file, opened for each line as in Redis: when logrotate has moved it away, the next line begins a new one.
struct LogFile {
    path: PathBuf,
}

impl LogFile {
    fn open(&self) -> io::Result<File> {
        OpenOptions::new().create(true).append(true).open(&self.path)
    }
}

impl io::Write for &LogFile {
    /// A line. Where there is nowhere to write it, the node goes on without.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.open()?.write_all(line).map(|()| line.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for LogFile {
    type Writer = &'a LogFile;

    fn make_writer(&'a self) -> &'a LogFile {
        self
    }
}

/// Sets the least severe level that the process logs.
static SET_LEVEL: OnceLock<Box<dyn Fn(LevelFilter) + Send + Sync>> = OnceLock::new();

fn filter(level: &str) -> LevelFilter {
    match level {
        "debug" => LevelFilter::DEBUG,
        "verbose" | "notice" => LevelFilter::INFO,
        "warning" => LevelFilter::WARN,
        _ => LevelFilter::OFF,
    }
}

/// The system's log, as another place for the same lines.
pub struct SystemLog<'a> {
    /// Name that the lines stand under.
    pub ident: &'a str,
    pub facility: &'a str,
}

impl SystemLog<'_> {
    fn writer(&self) -> Option<Syslog> {
        let facility = match self.facility.strip_prefix("local").and_then(|n| n.parse::<usize>().ok()) {
            Some(n) => LOCAL.into_iter().nth(n)?,
            None => Facility::User,
        };
        Syslog::new(CString::new(self.ident).ok()?, Options::LOG_PID | Options::LOG_NDELAY, facility)
    }
}

const LOCAL: [Facility; 8] = [
    Facility::Local0,
    Facility::Local1,
    Facility::Local2,
    Facility::Local3,
    Facility::Local4,
    Facility::Local5,
    Facility::Local6,
    Facility::Local7,
];

/// Starts logging to the standard output or to a file.
pub fn start(level: &str, path: &str) -> std::io::Result<()> {
    start_with(level, path, None)
}

/// As [`start`], and to the system's log as well.
pub fn start_with(level: &str, path: &str, system: Option<SystemLog<'_>>) -> std::io::Result<()> {
    let writer = match path {
        "" => BoxMakeWriter::new(io::stdout),
        path => {
            let file = LogFile { path: to_path(path) };
            file.open()?;
            BoxMakeWriter::new(file)
        }
    };
    let (level, handle) = reload::Layer::new(filter(level));
    let lines = tracing_subscriber::fmt::layer()
        .fmt_fields(WithoutKeys)
        .event_format(RedisFormat)
        .with_writer(writer);
    // It has a time and a level of its own for each line.
    let system = system.and_then(|log| log.writer()).map(|writer| {
        tracing_subscriber::fmt::layer()
            .fmt_fields(WithoutKeys)
            .without_time()
            .with_level(false)
            .with_target(false)
            .with_writer(writer)
    });
    tracing_subscriber::registry().with(level).with(lines).with(system).init();
    let _ = SET_LEVEL.set(Box::new(move |level| {
        let _ = handle.reload(level);
    }));
    Ok(())
}

/// From now on. Where nothing is logged, nothing happens.
pub fn set_level(level: &str) {
    if let Some(set) = SET_LEVEL.get() {
        set(filter(level));
    }
}
