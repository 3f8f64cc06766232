//! BACKUP TAKEOVER: the operator gives the place of the continuous backup to this server or cluster. See [`crate::backup`].

use crate::env::Env;
use crate::worker::host::{Functions, HostCx};
use engine::spec::{Command, Group, Handler, flag};
use engine::{Error, HostOutcome};
use std::sync::atomic::Ordering;

const SUB: Command = Command {
    group: Group::Server,
    since: "7.0.0",
    arity: 2,
    flags: flag::ADMIN | flag::NOSCRIPT,
    run: Handler::Host,
    ..Command::BASE
};

pub static COMMANDS: &[Command] = &[Command {
    name: "backup",
    summary: "Groups the commands about the continuous backup.",
    complexity: "Each subcommand has its own.",
    arity: -2,
    flags: 0,
    run: Handler::Container,
    subcommands: &[
        Command {
            name: "takeover",
            summary: "Makes this server or cluster the owner of the place in backup-to. The former owner stops writing there.",
            ..SUB
        },
        Command {
            name: "help",
            summary: "Lists the subcommands, each with its syntax and what it does.",
            flags: flag::LOADING | flag::STALE,
            ..SUB
        },
    ],
    ..SUB
}];

pub fn functions<E: Env>() -> Functions<E> {
    &[("backup|takeover", takeover::<E>), ("backup|help", |cx| cx.help())]
}

fn takeover<E: Env>(cx: &mut HostCx<E>) -> Result<HostOutcome, Error> {
    let shared = cx.shared();
    if !shared.feed.has_clock() {
        return Err(Error::text("ERR This node has no backup-to"));
    }
    if shared.state.is_replica.load(Ordering::Acquire) {
        return Err(Error::text("ERR A replica writes no backup. Send BACKUP TAKEOVER to its primary"));
    }
    if crate::backup::term::role(shared).is_err() {
        return Err(Error::text(
            "TRYAGAIN This node is not the primary of a cluster that has formed and is restored",
        ));
    }
    shared.backup.is_takeover_asked.store(true, Ordering::Relaxed);
    cx.out.simple("Takeover started");
    Ok(HostOutcome::Done)
}
