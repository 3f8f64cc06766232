//! Applies commands that another node, or an earlier life of this one, has carried out already: a primary's stream and
//! the append-only file.
//!
//! A unit is a command, or what stands between MULTI and EXEC. It is carried out whole, under the locks of all its
//! keys and under the global lock, so that a snapshot stands between two units. Nothing is appended to the feed here: who
//! relays a stream appends the unit's bytes in the callback, which runs under the global lock as well.
//!
//! Invariant: a transaction of which the end never comes changes nothing.

mod host;
mod lanes;
mod parse;
mod plan;
mod run;
mod side_threads;

use super::thread_pool::ThreadPool;
use crate::config::NodeSettings;
use crate::env::Env;
use crate::shared::Shared;
use engine::keys::origin::Origin;
use engine::{Local, Session};
use host::Failures;
use parse::Parser;
use plan::Plan;
use proto::Slot;
use proto::resp::Reply;
use side_threads::SideThreads;
use std::fmt;
use std::sync::Arc;
use storage::GateReader;
use storage::aof::Units;

/// Longest unit of a stream, in bytes. Choice: near what spans can say. What a primary carried out has no other limit here.
const UNIT_BYTES_MAX: usize = 3 << 30;
/// Units of the append-only file that one thread plans at least. Choice: they take longer than it takes to wake it.
const PART_UNITS_MIN: usize = 512;
/// Errors that are all logged. Of the rest ever fewer are, and all are counted.
const ERRORS_LOGGED_MAX: u64 = 20;

/// Why a stream or a log cannot be applied any further. What came before is applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ApplyError {
    /// The bytes are no commands.
    Protocol(String),
    /// A command that this node does not know.
    Unknown(String),
    /// A database that it does not have.
    Command(String),
    /// A unit above [`UNIT_BYTES_MAX`].
    TooLong,
    /// A command needs a value that cannot be read from `cold-dir`. Without the command that value would be stale.
    Unreadable,
    /// The link that the stream came from has ended.
    Ended,
}

impl fmt::Display for ApplyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ApplyError::Protocol(what) => write!(f, "protocol error: {what}"),
            ApplyError::Unknown(what) | ApplyError::Command(what) => write!(f, "{what}"),
            ApplyError::TooLong => write!(f, "a transaction above {UNIT_BYTES_MAX} bytes"),
            ApplyError::Unreadable => write!(f, "a command needs a value that cannot be read from cold-dir"),
            ApplyError::Ended => write!(f, "the link to the primary has ended"),
        }
    }
}

/// A piece of a stream that was carried out, or passed over.
pub struct Applied<'a> {
    /// Its bytes as they came: one unit, or one command that changes no data. Units that ran on several threads come together.
    pub raw: &'a [u8],
    /// The slot of all its keys; `None`: of several, or none.
    pub slot: Option<Slot>,
    /// Database of its first command.
    pub db: u16,
    /// Database that is selected behind it.
    pub db_after: u16,
    /// The arguments of a command between two nodes, which is not carried out: PING, REPLCONF.
    pub link_command: Option<&'a [&'a [u8]]>,
}

/// See the module's head. Runs on the thread that owns it; waits for slots that workers hold, which is brief.
pub struct Applier<E: Env> {
    pub(super) shared: Arc<Shared<E>>,
    pub(super) local: Local,
    gate: GateReader,
    pub(super) session: Session,
    out: Reply,
    /// The stream from the begin of the unit that is not whole yet.
    pub(super) buffer: Vec<u8>,
    pub(super) parser: Parser,
    errors: Failures,
    /// The link whose stream this is. Nothing is carried out once that has ended.
    link: Option<u64>,
    ends_at_failures: bool,
    is_foreign: bool,
    side_threads: SideThreads,
    pool: ThreadPool,
    /// So many of the next stretches do not run in lanes.
    passed_stretches: u32,
}

impl<E: Env> Applier<E> {
    pub fn new(shared: Arc<Shared<E>>) -> Applier<E> {
        Applier {
            local: host::local(&shared),
            gate: shared.engine.keyspace.gate().register(),
            session: Session::for_replay(),
            out: Reply::new(false),
            buffer: Vec::new(),
            parser: Parser::default(),
            errors: Failures::new(&shared),
            link: None,
            ends_at_failures: false,
            is_foreign: false,
            side_threads: SideThreads::new(),
            pool: ThreadPool::default(),
            passed_stretches: 0,
            shared,
        }
    }
    /// As [`Applier::new`], for the stream of this link to a primary.
    pub fn of_link(shared: Arc<Shared<E>>, link: u64) -> Applier<E> {
        Applier { link: Some(link), ..Applier::new(shared) }
    }

    /// The stream is to end at a write that fails, unless the node differs from its primary on purpose.
    pub(crate) fn ending_at_failures(self) -> Applier<E> {
        Applier { ends_at_failures: true, ..self }
    }

    /// Another server than Shoal may have written what follows.
    pub(crate) fn set_foreign(&mut self, is_foreign: bool) {
        self.is_foreign = is_foreign;
    }

    /// Says whether a write that fails ends the replay.
    fn stop_at_failed_writes(&mut self, stops: bool) {
        self.errors.is_copy = stops;
        self.shared.persist.origin.set(match (self.is_foreign, stops) {
            (false, _) => Origin::Shoal,
            (true, true) => Origin::OtherServer,
            (true, false) => Origin::OtherServerWithSkipping,
        });
    }

    /// The database that is selected.
    pub fn db(&self) -> u16 {
        self.session.db
    }
    /// Selects a database, as the head of a snapshot says (`repl-stream-db`). False: there is none with that number.
    pub fn select(&mut self, db: u16) -> bool {
        let exists = db < self.shared.engine.keyspace.databases();
        if exists {
            self.session.db = db;
        }
        exists
    }
    /// Commands that were answered with an error: this node and the one that carried them out first differ.
    pub fn errors(&self) -> u64 {
        self.errors.count
    }
    /// The stream has ended at a write that failed, or that this node does not know.
    pub(crate) fn has_failed_write(&self) -> bool {
        self.errors.failed_write.is_some()
    }
    /// Bytes that came and belong to no whole unit yet.
    pub fn pending_bytes(&self) -> usize {
        self.buffer.len()
    }
    /// Takes the next bytes of a stream, in pieces of any length, and applies each unit that is whole. `each` is called
    /// for each in order, under the global lock: a replica that relays the stream appends `raw` to the feed there.
    pub fn push(&mut self, bytes: &[u8], each: &mut dyn FnMut(&Applied<'_>)) -> Result<(), ApplyError> {
        self.buffer.extend_from_slice(bytes);
        let buffer = std::mem::take(&mut self.buffer);
        let (plans, parsed) = self.plan(&buffer, bytes.len());
        self.stop_at_failed_writes(self.ends_at_failures && is_copy(&self.shared.settings()));
        for (why, is_transaction) in self.parser.unknown.drain(..) {
            report_unknown(&mut self.errors, &why, is_transaction);
        }
        let result = self.errors.check().and_then(|()| self.run_parts(plans, each)).and(parsed);
        self.buffer = buffer;
        self.parser.forget_units(&mut self.buffer);
        result?;
        if self.buffer.len() > UNIT_BYTES_MAX { Err(ApplyError::TooLong) } else { Ok(()) }
    }

    /// Applies one unit that was parsed elsewhere: all of it or none.
    pub fn apply(&mut self, commands: &[Vec<Vec<u8>>]) -> Result<(), ApplyError> {
        let mut plan = Plan::default();
        let args = commands.iter().map(|command| command.iter().map(Vec::as_slice));
        plan.push_transaction(&self.shared.engine, args, b"")?;
        self.run(&plan, &mut |_| {})
    }

    /// Applies units of the append-only file in order, whose keys are looked up together.
    pub fn apply_units(&mut self, units: &Units<'_>) -> Result<(), ApplyError> {
        let (len, len_min) = (units.iter().size_hint().0, self.shared.env.scale().of(PART_UNITS_MIN));
        let (division, skips_unknown) = (self.division(), self.shared.settings().is_unknown_skipped);
        // A write of Shoal's own log has failed in its earlier life too, as at a replica that skips such writes.
        self.stop_at_failed_writes(self.is_foreign && !skips_unknown);
        let Applier { shared, pool, errors, .. } = self;
        let part_len = len.div_ceil(shared.inboxes.len()).max(len_min);
        let plan_part = |_, start: &usize| {
            let mut plan = Plan::with_capacity(part_len.min(len));
            let mut unknown = Vec::new();
            let planned = units.iter().skip(*start).take(part_len).try_for_each(|unit| {
                let pushed = match unit.len() {
                    1 => plan.push(&shared.engine, unit.commands().flatten(), unit.raw()),
                    _ => plan.push_transaction(&shared.engine, unit.commands(), b""),
                };
                match pushed {
                    Err(ApplyError::Unknown(why)) if skips_unknown => {
                        unknown.push(why);
                        plan.push_dropped(&shared.engine, unit.commands(), b"")
                    }
                    pushed => pushed,
                }
            });
            let planned = planned.map(|()| unknown);
            if len > part_len {
                division.divide(&mut plan);
            }
            (plan, planned)
        };
        let mut parts = match len > part_len {
            false => vec![plan_part(0, &0)],
            true => pool.map(shared, &Vec::from_iter((0..len).step_by(part_len)), plan_part),
        };
        // Nothing runs behind a unit that cannot.
        parts.truncate(
            parts.iter().position(|(_, planned)| planned.is_err()).map_or(parts.len(), |at| at + 1),
        );
        let (plans, planned): (Vec<_>, Vec<_>) = parts.into_iter().unzip();
        for why in planned.iter().flatten().flatten() {
            if errors.add(why, true) {
                let why = crate::observe::user_data::shown(why);
                tracing::warn!(
                    "A command of the append only file is left out, with its transaction if it has one: {why}"
                );
            }
        }
        self.run_parts(plans, &mut |_| {}).and(planned.into_iter().try_for_each(|part| part.map(drop)))
    }

    /// Runs plans that follow one another.
    fn run_parts(
        &mut self,
        parts: Vec<Plan<'_>>,
        each: &mut dyn FnMut(&Applied<'_>),
    ) -> Result<(), ApplyError> {
        match self.run_divided(&parts, each)? {
            true => Ok(()),
            false => self.run(&Plan::joined(parts), each),
        }
    }
}

/// A replica that takes writes of its own, or leaves out what it does not know, differs from its primary on purpose.
fn is_copy(settings: &NodeSettings) -> bool {
    settings.is_cluster || settings.engine.replica_read_only && !settings.is_unknown_skipped
}

fn report_unknown(errors: &mut Failures, why: &str, is_transaction: bool) {
    let why = crate::observe::user_data::shown(why);
    if errors.add(why, true) {
        let (what, count) = (if is_transaction { "whole transaction" } else { "command" }, errors.count);
        tracing::error!(
            "== CRITICAL == This replica is sending an error to its master: '{why}' (unexpected error {count}). What the {what} wrote is missing here: upgrade this replica to a release that knows it, and let it sync again"
        );
    }
}

pub(super) fn selected(args: &[&[u8]], databases: u16) -> Option<u16> {
    let number = engine::text::number::parse_i64(args.get(1)?)?;
    u16::try_from(number).ok().filter(|db| *db < databases)
}
