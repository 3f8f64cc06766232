//! The whole command line. [`Options`] is public and gets no new field, so newer options stand beside it.

use crate::connection::Transport;
use crate::options::Options;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches};

pub(crate) struct CommandLine {
    pub options: Options,
    pub transport: Transport,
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
        Transport::augment_args(Options::command())
    }

    fn of(matches: &ArgMatches) -> Result<CommandLine, clap::Error> {
        Ok(CommandLine {
            options: Options::from_arg_matches(matches)?,
            transport: Transport::from_arg_matches(matches)?,
        })
    }
}
