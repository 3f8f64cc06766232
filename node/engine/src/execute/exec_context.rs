//! What holds for a batch of commands: time, configuration, cluster view, role. Read once, so that each command of
//! the batch sees the same.

use super::propagate::{Staging, Unit};
use super::session::Session;
use crate::acl::{Context, Denied};
use crate::keys::effects::Effects;
use crate::keys::waiters::Mailbox;
use crate::script::LocalScripts;
use crate::spec::table::Spec;
use crate::stats::Stats;
use crate::{Args, Engine, Error, Reusable, Rng, Settings};
use proto::resp::Reply;
use proto::{ClusterView, Now, SharedBytes};
use std::any::Any;
use std::sync::Arc;
use storage::{GateClosed, KeyAhead};

/// Surroundings of a batch.
pub struct ExecContext<'a> {
    pub engine: &'a Engine,
    pub settings: &'a Settings,
    /// `None` when cluster mode is off.
    pub cluster: Option<&'a ClusterView>,
    pub status: Status,
    /// What [`super::admission::watched`] says of status and settings.
    pub watched: u64,
    pub now: Now,
    /// What takes memory beside keys, values and the documents in indexes and counts for `maxmemory`, in bytes; 0 while there is no limit.
    pub beside_bytes: u64,
    /// A counter for measuring commands, such as the cycle counter; constant in simulation.
    pub ticks: fn() -> u64,
    /// Commands that take so many ticks are told to the host; 0: all are, since a client monitors them.
    pub report_ticks: u64,
    /// Clients want to be told of keys that change.
    pub is_tracked: bool,
    /// What runs is part of a script.
    pub is_script: bool,
    /// What takes long may be given up before it has done anything, to run elsewhere.
    pub may_move: bool,
    /// The buffer that the command stands in, if values and the replication stream may keep it instead of copying from it.
    pub input: Option<&'a SharedBytes>,
    /// Slot and hash of the command's first key, where the caller has them already.
    pub first_key: Option<KeyAhead>,
    /// The global lock is held exclusively: this worker alone runs, and may take any slot.
    pub exclusive: Option<&'a GateClosed<'a>>,
    /// Where a long command that holds no lock may let closers of the gate pass; `None`: it may not.
    pub yield_point: Option<&'a YieldPoint<'a>>,
    /// Counters of the thread that runs this.
    pub stats: &'a Stats,
    pub local: &'a mut Local,
    pub host: &'a mut dyn Host,
}

/// Lets a thread that waits for the exclusive global lock have it. False: what the batch was told holds no more, or no thread
/// waits for the reply; the command is to end soon, and what it says will not be used.
pub struct YieldPoint<'a>(pub &'a dyn Fn() -> bool);

/// The node's state as far as it decides what may run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Status {
    pub is_loading: bool,
    /// Loading has just begun, and may be over in a moment: commands wait for that instead of being refused.
    pub is_loading_new: bool,
    /// A primary's data are loaded beside ours.
    pub is_async_loading: bool,
    pub is_replica: bool,
    /// The link to the primary is up. Meaningless on a primary.
    pub is_link_up: bool,
    /// Cluster mode: this node is a primary and its lease holds.
    pub has_lease: bool,
    /// The last snapshot failed and writes must not go on.
    pub is_save_failing: bool,
    /// The AOF cannot be written.
    pub is_log_failing: bool,
    /// Replicas whose last acknowledgement is recent.
    pub good_replicas: u32,
    /// Values leave memory for the disk: who needs memory waits for it.
    pub is_room_coming: bool,
    /// Writes wait: a planned failover is in progress.
    pub is_paused: bool,
    /// All commands wait: CLIENT PAUSE.
    pub is_paused_for_all: bool,
    /// Commands that need data wait: another node takes over the shard, or this one does.
    pub is_changing_role: bool,
    /// The in-sync set is smaller than writes demand.
    pub is_short_of_copies: bool,
    /// A slow script runs, and all clients are told so.
    pub is_busy: bool,
    /// The node's region is being filled, or takes no writes.
    pub is_region_closed: bool,
    pub sharing: super::sharing::Sharing,
}

impl ExecContext<'_> {
    /// What a client is told while a slow script runs. `None`: none does.
    pub(crate) fn busy_script(&self) -> Option<Error> {
        self.engine.scripts.control.busy(self.now.mono, self.settings.busy_reply_threshold_ms)
    }
}

/// What a worker keeps between batches.
pub struct Local {
    pub rng: Rng,
    pub unit: Reusable<Unit>,
    pub effects: Reusable<Effects>,
    /// When the last command ended, in [`ExecContext::ticks`]: the next one begins there. Set it before a batch.
    pub ticked: u64,
    /// Where replies for clients go that wait in this or another worker.
    pub mailbox: Arc<dyn Mailbox>,
    pub scripts: LocalScripts,
    /// The thread is one for long commands: they reserve their keys, and leave the other keys of their slots to other threads.
    pub reserves_keys: bool,
    pub staging: Staging,
}

impl Local {
    pub fn new(seed: u64, mailbox: Arc<dyn Mailbox>) -> Local {
        Local {
            rng: Rng::new(seed),
            unit: Reusable::new(Unit::default()),
            effects: Reusable::new(Effects::default()),
            ticked: 0,
            mailbox,
            scripts: LocalScripts::new(seed),
            reserves_keys: false,
            staging: Staging::default(),
        }
    }

    /// Ticks since the last command ended; this one ends now.
    #[inline]
    pub(crate) fn lap(&mut self, ticks: fn() -> u64) -> u64 {
        let now = ticks();
        now.wrapping_sub(std::mem::replace(&mut self.ticked, now))
    }
}

/// A key that changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangedKey {
    pub key: Vec<u8>,
    /// The client's command changed it, and not its expiry.
    pub is_own: bool,
}

/// A message of a write.
#[doc(hidden)]
#[non_exhaustive]
pub struct Published {
    pub by: PublishedBy,
    pub channel: Vec<u8>,
    pub text: Vec<u8>,
}

/// Where a message comes from, which decides who gets it.
#[doc(hidden)]
#[non_exhaustive]
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PublishedBy {
    KeyspaceEvent,
    Publish,
    Spublish,
    /// A link passes on what was published there.
    OtherRegion,
}

impl Published {
    pub(crate) fn new(by: PublishedBy, channel: &[u8], text: &[u8]) -> Published {
        Published { by, channel: channel.to_vec(), text: text.to_vec() }
    }
}

impl PublishedBy {
    /// `spec` is PUBLISH or SPUBLISH.
    pub fn command(spec: &Spec, session: &Session) -> PublishedBy {
        if !spec.command.keys.is_empty() {
            PublishedBy::Spublish
        } else if session.is_region_link && !session.is_from_region {
            PublishedBy::OtherRegion
        } else {
            PublishedBy::Publish
        }
    }
}

/// A command that ran.
#[derive(Clone, Copy)]
pub struct Ran<'a> {
    pub spec: &'static Spec,
    pub args: Args<'a>,
    pub ticks: u64,
    pub db: u16,
    /// A script called it.
    pub is_script: bool,
    /// It found nothing, and its client waits.
    pub is_waiting: bool,
}

/// The node, as the engine sees it.
pub trait Host {
    /// Runs a command whose handler is [`crate::spec::Handler::Host`].
    fn run(
        &mut self,
        spec: &'static Spec,
        args: Args,
        session: &mut Session,
        out: &mut Reply,
    ) -> Result<HostOutcome, Error>;
    /// Runs a transaction of commands that are answered later; the reply of EXEC is made of their answers.
    fn run_later(&mut self, _queue: &[(&'static Spec, Vec<Vec<u8>>)], _session: &mut Session) {
        unreachable!("only clients of a node change its cluster");
    }
    /// Has another region run a client's commands, whose reply comes later.
    fn send_home(&mut self, _errand: crate::regions::Errand, _session: &Session) -> Result<(), Error> {
        Err(Error::text("ERR The home of this key is another region"))
    }
    /// The command has reserved its keys, and is about to run.
    fn has_reserved(&mut self) {}
    /// Takes what was removed from the keyspace and is too large to be freed here.
    fn dispose(&mut self, garbage: Vec<Box<dyn Any + Send>>);
    /// A keyspace notification that a client may have subscribed to.
    fn publish(&mut self, channel: &[u8], message: &[u8]);
    /// What a replica has received and is about to apply, in bytes since the node's start. `None`: it applies nothing now.
    #[doc(hidden)]
    fn unapplied_stream(&self) -> Option<std::ops::Range<u64>> {
        None
    }
    /// Whether it takes the messages of a write by [`Host::publish_together`].
    #[doc(hidden)]
    fn publishes_together(&self) -> bool {
        false
    }
    /// Sends the messages of a write, with no other between them. Its slots are locked.
    #[doc(hidden)]
    fn publish_together(&mut self, _messages: &[Published]) {}
    /// The verbs of CLUSTER HOP that need the node. `args` begins with the verb.
    #[doc(hidden)]
    fn run_hop(&mut self, _args: Args, _session: &mut Session) -> Result<(), Error> {
        Err(Error::Syntax)
    }
    /// The offset up to which writes have run.
    #[doc(hidden)]
    fn stream_end(&self) -> u64 {
        0
    }
    /// Whether writes wait for no other reason than that the node has yet to hear from other regions.
    #[doc(hidden)]
    fn awaits_only_regions(&self) -> bool {
        false
    }
    /// The next notifications are about this key.
    #[doc(hidden)]
    fn will_publish_about(&mut self, _key: &[u8]) {}
    /// A user was denied a command.
    fn denied(&mut self, _denied: &Denied, _context: Context, _spec: &Spec, _args: Args, _session: &Session) {
    }
    /// Address of the primary that this node follows, as REPLICAOF named it. `None`: it follows none.
    fn primary_address(&self) -> Option<String> {
        None
    }
    /// Whether all keys of the slot have come here, and its change of owner is being decided.
    fn is_slot_due(&self, _slot: proto::Slot) -> bool {
        false
    }
    /// Gives the session of something that takes long its user as it is now; one that is gone may do nothing.
    fn renew_user(&mut self, _session: &mut Session) {}
    /// The client read these keys, whose slots are locked, and wants to be told when they change.
    fn remember(&mut self, _keys: &mut dyn Iterator<Item = &[u8]>) {}
    /// Keys changed, whose slots are locked, while clients want to be told so.
    fn invalidate(&mut self, _changed: &[ChangedKey]) {}
    /// All keys of a database are gone.
    fn invalidate_all(&mut self) {}
    /// A command has emptied all databases. No slot is locked, the command is replayed, its reply not yet sent.
    fn emptied(&mut self, _closed: &GateClosed<'_>) {}
    /// A command of the engine with the flag LOGGED has succeeded.
    #[doc(hidden)]
    fn log_command(&mut self, _spec: &Spec, _args: Args) {}
    /// FLUSHDB has emptied this database, or FLUSHALL all.
    #[doc(hidden)]
    fn log_flush(&mut self, _db: Option<u16>) {}
    /// A command ran that took as long as [`ExecContext::report_ticks`], maybe with slots locked.
    fn ran(&mut self, _ran: &Ran) {}
    /// A script begins, while all commands are told.
    fn begins(&mut self, _ran: &Ran) {}
    /// What [`ExecContext::report_ticks`] is now, after a command that may have changed it.
    fn report_ticks(&self) -> u64 {
        self.told_ticks()
    }
    /// The name of [`Host::report_ticks`] in release 0.1.0, for hosts that were written then.
    fn told_ticks(&self) -> u64 {
        u64::MAX
    }
    /// A line that a script logs, of level 0 (debug) to 3 (warning).
    fn log(&mut self, _level: u8, _line: &[u8]) {}
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HostOutcome {
    /// The reply was written.
    Done,
    /// As `Done`; the command is replayed elsewhere as it came.
    Replayed,
    /// The reply comes later; the connection runs nothing else until then.
    Later,
    /// The connection ends after its replies are sent.
    Close,
    /// Nothing was done: run it again under the exclusive global lock.
    NeedsGate,
}
