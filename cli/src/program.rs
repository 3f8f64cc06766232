//! The program: reads the command line, and runs what it asks for.

use crate::client::{ClientError, is_late};
use crate::cluster;
use crate::command_line::CommandLine;
use crate::connection::{Before, ConnectionOptions, Target};
use crate::format::{Style, format};
use crate::graph;
use crate::interactive::{self, Session};
use crate::manual;
use crate::modes;
use crate::options::Options;
use crate::region;
use crate::script::{self, End};
use std::io::{IsTerminal, Read, Write};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

const ERROR_REPLY: u8 = 1;
const BAD_USAGE: u8 = 2;
const NO_CONNECTION: u8 = 3;

/// Runs `shoal-cli`. `commit` is that of the build, or empty.
pub fn run(commit: &'static str) -> ExitCode {
    let CommandLine { options, transport, mode, page } = CommandLine::read(commit);
    if let Some(name) = page {
        // A reader that closes the pipe early has what it wanted.
        let _ = std::io::stdout().write_all(&manual::page(&name));
        return ExitCode::SUCCESS;
    }
    if options.administration().is_none()
        && let Some(word) = options.unknown()
    {
        eprintln!("Unrecognized option or bad number of args for: '{word}'");
        return ExitCode::from(BAD_USAGE);
    }
    let connection = options.connection(transport);
    if let Some(result) = run_tool(&options, &connection) {
        return match result {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("{error}");
                ExitCode::from(error.code())
            }
        };
    }
    let target = match connection.target() {
        Ok(target) => target,
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::from(BAD_USAGE);
        }
    };
    let style = options.style(std::io::stdout().is_terminal());
    match mode {
        Some(mode) => modes::run(&mode, &target, style, options.interval_s),
        None => run_commands(&options, target, style),
    }
}

/// `None`: the command line names no tool.
fn run_tool(options: &Options, connection: &ConnectionOptions) -> Option<cluster::Result<()>> {
    let mode = cluster::Mode { is_json: options.json, is_dry_run: false };
    let before = || Before::Options(Box::new(connection.clone()));
    let of_cluster = options.administration().map(|words| cluster::run_after(words, mode, before()));
    let of_region = || options.region_tool().map(|words| region::run_after(words, mode, before()));
    let of_graph = || options.graph_tool().map(|words| graph::run_after(words, mode, before()));
    let of_backup = || options.backup_tool().map(|words| crate::backup::run(words, mode));
    of_cluster.or_else(of_region).or_else(of_graph).or_else(of_backup)
}

/// Runs the script or the command of the command line, or else those of the standard input.
fn run_commands(options: &Options, target: Target, style: Style) -> ExitCode {
    let mut command: Vec<Vec<u8>> = options.command.iter().map(|w| w.clone().into_bytes()).collect();
    if let Some(path) = &options.eval {
        if options.ldb || options.ldb_sync {
            return debug(path, options, target, style);
        }
        command = match script::command(path, &options.command) {
            Ok(command) => command,
            Err(error) => {
                eprintln!("{error}");
                return ExitCode::from(BAD_USAGE);
            }
        };
    }
    if options.is_last_from_stdin {
        let mut last = Vec::new();
        if let Err(error) = std::io::stdin().read_to_end(&mut last) {
            eprintln!("The standard input cannot be read: {error}");
            return ExitCode::from(BAD_USAGE);
        }
        command.push(last);
    }
    let mut session = Session::new(target.server, target.login, options.is_cluster);
    if !command.is_empty() {
        return one_shot(&mut session, &command, options, style);
    }
    if std::io::stdin().is_terminal() {
        return ExitCode::from(interactive::run(session, style) as u8);
    }
    from_stdin(&mut session, style)
}

/// Debugs a script; when it has ended, commands are read as without one.
fn debug(path: &Path, options: &Options, Target { server, login }: Target, style: Style) -> ExitCode {
    match script::debug((&server, &login), (path, &options.command), options.ldb_sync, style) {
        Ok(End::Quit) | Ok(End::Restart) => ExitCode::SUCCESS,
        Ok(End::Refused) => ExitCode::from(ERROR_REPLY),
        Ok(End::Answered { is_error }) => {
            let mut session = Session::new(server, login, options.is_cluster);
            if std::io::stdin().is_terminal() {
                return ExitCode::from(interactive::run(session, style) as u8);
            }
            match from_stdin(&mut session, style) {
                ExitCode::SUCCESS if is_error => ExitCode::from(ERROR_REPLY),
                code => code,
            }
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(NO_CONNECTION)
        }
    }
}

fn one_shot(session: &mut Session, command: &[Vec<u8>], options: &Options, style: Style) -> ExitCode {
    let mut code = 0;
    for round in 0..options.repeat {
        if round > 0 && options.interval_s > 0.0 {
            std::thread::sleep(Duration::from_secs_f64(options.interval_s));
        }
        code = print_reply(session, command, style);
        if code == NO_CONNECTION {
            break;
        }
    }
    ExitCode::from(code)
}

/// A command per line; the exit code is that of the last one that failed.
fn from_stdin(session: &mut Session, style: Style) -> ExitCode {
    let mut code = 0;
    for line in std::io::stdin().lines() {
        let Ok(line) = line else { return ExitCode::from(BAD_USAGE) };
        let Some(words) = proto::resp::split_inline(line.as_bytes()) else {
            eprintln!("Invalid argument(s): a quote is not closed: {line}");
            code = BAD_USAGE;
            continue;
        };
        if words.is_empty() {
            continue;
        }
        let (repeat, command) = interactive::repeated(&words);
        for _ in 0..repeat {
            let latest = print_reply(session, command, style);
            code = code.max(latest);
            if latest == NO_CONNECTION {
                break;
            }
        }
    }
    ExitCode::from(code)
}

fn print_reply(session: &mut Session, command: &[Vec<u8>], style: Style) -> u8 {
    // A login that breaks off is no sign of a shutdown.
    let is_shutdown = command.first().is_some_and(|name| name.eq_ignore_ascii_case(b"SHUTDOWN"))
        && session.connect().is_ok();
    let printed = session.call(command, &mut |text| eprintln!("{text}")).and_then(|value| {
        let written = std::io::stdout().write_all(&format(&value, style));
        if written.is_ok() && session.is_streaming(command, &value) {
            return session.print_stream(style).map(|()| ERROR_REPLY);
        }
        Ok(if written.is_err() || value.is_error() { ERROR_REPLY } else { 0 })
    });
    match printed {
        Ok(code) => code,
        // A server that shuts down closes the connection without a reply.
        Err(ClientError::Broken(_, why)) if is_shutdown && !is_late(&why) => 0,
        Err(error) => {
            eprintln!("{error}");
            NO_CONNECTION
        }
    }
}
