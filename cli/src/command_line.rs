//! The whole command line. [`Options`] is public and gets no new field, so newer options stand beside it.

use crate::connection::Transport;
use crate::manual::PAGES;
use crate::modes::{Mode, ModeOptions};
use crate::options::Options;
use clap::{Arg, ArgMatches, Args, CommandFactory, FromArgMatches};

pub(crate) struct CommandLine {
    pub options: Options,
    pub transport: Transport,
    pub mode: Option<Mode>,
    /// One of [`PAGES`]. It is not in `options`.
    pub page: Option<String>,
}

impl CommandLine {
    /// Reads that of the process, which ends here if it is wrong or asks for help. `--version` names the commit too.
    pub fn read(commit: &'static str) -> CommandLine {
        let release = proto::Release::of_commit(commit);
        let version: &str = format!("{} (commit {})", release.version(), release.commit()).leak();
        let matches = CommandLine::declaration().version(version).get_matches();
        CommandLine::of(&matches).unwrap_or_else(|error| error.exit())
    }

    pub fn declaration() -> clap::Command {
        let with_pages = |arg: Arg| if arg.get_id() == "print" { arg.value_parser(PAGES) } else { arg };
        ModeOptions::augment_args(Transport::augment_args(Options::command().mut_args(with_pages)))
    }

    fn of(matches: &ArgMatches) -> Result<CommandLine, clap::Error> {
        let matches = &mut matches.clone();
        Ok(CommandLine {
            page: matches.remove_one("print"),
            options: Options::from_arg_matches(matches)?,
            transport: Transport::from_arg_matches(matches)?,
            mode: ModeOptions::from_arg_matches(matches)?.mode(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<CommandLine, clap::Error> {
        CommandLine::of(
            &CommandLine::declaration().no_binary_name(true).try_get_matches_from(line.split(' '))?,
        )
    }

    #[test]
    fn a_mode_goes_with_no_other_mode_and_no_command() {
        for line in
            ["--scan --pipe", "--bigkeys --memkeys", "--memkeys --latency", "--stat PING", "--latency -x"]
        {
            assert!(read(line).is_err(), "{line}");
        }
        for line in ["--memkeys --memkeys-samples 0", "--latency --latency-history", "--rdb -"] {
            assert!(read(line).is_ok_and(|read| read.mode.is_some()), "{line}");
        }
    }

    #[test]
    fn the_arguments_of_a_command_choose_no_mode() {
        let CommandLine { options, mode, .. } = read("ECHO --scan -s").expect("it is a command");
        assert!(mode.is_none() && options.command == ["ECHO", "--scan", "-s"]);
    }
}
