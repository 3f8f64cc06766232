//! What surrounds commands that are carried out again: no client, no limits, and few of the node's own commands.

use super::{ApplyError, ERRORS_LOGGED_MAX, selected};
use crate::client::pubsub::Space;
use crate::config::NodeSettings;
use crate::env::Env;
use crate::observe::user_data::shown;
use crate::shared::Shared;
use crate::shared::batch_state::BatchState;
use engine::execute::decision;
use engine::keys::waiters::Mailbox;
use engine::slot_state::piece;
use engine::spec::{Handler, flag};
use engine::stats::Stats;
use engine::{Args, Error, Host, HostOutcome, Local, Session, Spec, Status};
use proto::resp::Reply;
use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub(super) fn local<E: Env>(shared: &Shared<E>) -> Local {
    let mut local = Local::new(shared.env.rand(), Arc::new(Nobody));
    local.effects.graphs.shared = Some(shared.graphs.clone());
    local.effects.origin = shared.persist.origin.clone();
    local
}

/// What holds for commands that were carried out before: they run whatever state the node is in.
pub(super) fn batch_state<'a, E: Env>(shared: &Shared<E>, settings: &'a NodeSettings) -> BatchState<'a> {
    BatchState {
        settings,
        view: None,
        now: shared.env.now(),
        status: Status::default(),
        beside_bytes: 0,
        watched: 0,
        report_ticks: u64::MAX,
        large_bytes: usize::MAX,
        is_tracked: shared.tracking.is_on(),
        users_epoch: 0,
        term: 0,
        slots_left: 0,
        hints_changed: 0,
    }
}

/// A command that was answered with an error.
pub(super) struct Failure {
    /// The command, its key and the error.
    text: String,
    lacks_value: bool,
    is_write: bool,
}

impl Failure {
    #[cold]
    pub fn new(spec: &Spec, args: Args, out: &Reply) -> Failure {
        let (reply, unreadable) = (out.as_bytes(), format!("-{}", Error::Unreadable));
        let lines = || reply.split(|byte| *byte == b'\n');
        // That of EXEC is among the replies of its commands.
        let error = lines().find(|line| line.starts_with(b"-")).unwrap_or(reply);
        let show = |bytes: &[u8]| {
            let text = String::from_utf8_lossy(&bytes[..bytes.len().min(200)]);
            shown(text.trim_end()).replace(['\r', '\n'], " ")
        };
        let key = spec.key_positions(args).and_then(|places| places.first().copied());
        let key = key.map_or(String::new(), |place| format!(" on the key '{}'", show(args[place])));
        Failure {
            text: format!(
                "'{}' failed{key} although it succeeded where it came from: {}",
                spec.full_name,
                show(error)
            ),
            lacks_value: lines().any(|line| line.starts_with(unreadable.as_bytes())),
            is_write: !spec.has(flag::PUBSUB),
        }
    }
}

/// Commands that were unknown, or answered with an error.
pub(super) struct Failures {
    pub count: u64,
    /// Those of the whole node, which INFO shows.
    total: Arc<AtomicU64>,
    /// One needed a value that cannot be read from flash. No unit counts as carried out from then on.
    pub lacks_value: bool,
    /// The same holds for any write that fails, since the node is to be a copy of its primary or its file.
    pub is_copy: bool,
    /// What is wrong with the first such write.
    pub failed_write: Option<String>,
}

impl Failures {
    pub fn new<E: Env>(shared: &Shared<E>) -> Failures {
        let total = shared.replication.dropped.clone();
        Failures { count: 0, total, lacks_value: false, is_copy: false, failed_write: None }
    }

    #[inline]
    pub fn has_stopped(&self) -> bool {
        self.lacks_value || self.failed_write.is_some()
    }

    /// `Err`: why the stream goes no further.
    pub fn check(&self) -> Result<(), ApplyError> {
        match &self.failed_write {
            _ if self.lacks_value => Err(ApplyError::Unreadable),
            Some(text) => Err(ApplyError::Command(text.clone())),
            None => Ok(()),
        }
    }

    pub fn report(&mut self, failure: Failure) {
        self.lacks_value |= failure.lacks_value;
        if self.add(&failure.text, failure.is_write && !self.lacks_value) {
            tracing::warn!("{} (unexpected error {})", failure.text, self.count);
        }
    }

    /// Counts one more. Returns whether it is to be logged: it is one of the first, or their number has doubled.
    pub fn add(&mut self, text: &str, is_write: bool) -> bool {
        if self.is_copy && is_write {
            self.failed_write.get_or_insert_with(|| text.into());
        }
        self.count += 1;
        self.total.fetch_add(1, Ordering::Relaxed);
        self.count <= ERRORS_LOGGED_MAX || self.count.is_power_of_two()
    }
}

/// For a thread that can give a command nothing but its keys, and has asked for more. Counts it as failed.
pub(super) fn refuse_unfinished(stats: &Stats, out: &mut Reply) {
    stats.count_error("ERR".to_string());
    out.error("ERR The command needs more than its keys");
}

/// The host of a stream: of the commands that the node runs itself, it has those that a stream may hold.
pub(super) struct StreamHost<'a, E: Env> {
    pub shared: &'a Shared<E>,
    pub on_reserved: &'a dyn Fn(),
}

impl<'a, E: Env> StreamHost<'a, E> {
    pub fn new(shared: &'a Shared<E>) -> Self {
        StreamHost { shared, on_reserved: &|| {} }
    }
}

impl<E: Env> Host for StreamHost<'_, E> {
    fn run(
        &mut self,
        spec: &'static Spec,
        args: Args,
        session: &mut Session,
        out: &mut Reply,
    ) -> Result<HostOutcome, Error> {
        assert!(matches!(spec.command.run, Handler::Host));
        match (spec.full_name.as_str(), args) {
            ("select", _) => {
                let databases = self.shared.engine.keyspace.databases();
                session.db =
                    selected(args, databases).ok_or_else(|| Error::err("DB index is out of range"))?;
                out.ok();
            }
            ("publish", [_, channel, message]) => {
                out.int(self.shared.publish(Space::Channel, channel, message) as i64);
            }
            ("spublish", [_, channel, message]) => {
                out.int(self.shared.publish(Space::Sharded, channel, message) as i64);
            }
            ("ping", _) if let Some(piece) = piece::of_command(args) => {
                self.shared.engine.feed.slot_state().take_piece(piece, self.shared.settings().is_cluster)?;
                out.ok();
            }
            ("ping", _) if let Some(record) = decision::of_command(args) => {
                // No other server could find out what became of it.
                if self.shared.settings().is_cluster {
                    decision::take(&self.shared.engine.keyspace, record)?;
                }
                out.ok();
            }
            // Redis and Valkey tell their replicas of an atomic slot migration. Its keys come and go by other commands.
            ("cluster|syncslots", _) => out.ok(),
            // REPLCONF GETACK: a question of the primary, which stands in its stream.
            ("ping" | "replconf", _) => out.simple("PONG"),
            (name, _) => {
                return Err(Error::err(&format!("'{name}' is not allowed in the replication stream")));
            }
        }
        Ok(HostOutcome::Done)
    }
    fn has_reserved(&mut self) {
        (self.on_reserved)();
    }
    fn invalidate(&mut self, changed: &[engine::ChangedKey]) {
        crate::shared::invalidate::invalidate(self.shared, None, changed);
    }
    fn invalidate_all(&mut self) {
        crate::shared::invalidate::invalidate_all(self.shared);
    }
    fn dispose(&mut self, garbage: Vec<Box<dyn Any + Send>>) {
        self.shared.dispose(garbage);
    }
    fn publish(&mut self, channel: &[u8], message: &[u8]) {
        self.shared.repeat_event(channel, message);
    }
}

/// No client waits behind a stream.
pub(super) struct Nobody;

impl Mailbox for Nobody {
    fn deliver(&self, _session: u64, _reply: Vec<u8>, _written: u64) {}
    fn retry(&self, _session: u64) {}
}
