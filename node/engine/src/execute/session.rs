//! What the engine knows of one connection.

pub use crate::keys::watched::WatchedKey;

use crate::keys::watched::Watched;
use crate::spec::{flag, key};
use crate::{Args, Spec};
use proto::resp::Limits;
use proto::{Mono, Slot};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use storage::lock_queue::Ticket;

use crate::Error;
use crate::acl::{Denied, User, selected_by};

/// State of a connection that commands read and change.
pub struct Session {
    /// Unique in the node's life; CLIENT ID.
    pub id: u64,
    pub db: u16,
    pub is_resp3: bool,
    /// Its connection speaks TLS: it is told of ports that do.
    pub is_tls: bool,
    /// It may run anything: the user is logged in and has no limits.
    is_free: bool,
    /// Its commands are looked at, or remembered: it is not free, tracks keys, takes redirects, or
    /// has commands of its own.
    is_watched: bool,
    takes_redirects: bool,
    /// It finds other commands than others do.
    has_own_commands: bool,
    tracking: Option<Tracking>,
    /// CLIENT CACHING: holds for the next command or transaction.
    pub is_caching: bool,
    is_authenticated: bool,
    user: Option<Arc<User>>,
    /// State of the users that `user` was taken from.
    pub users_epoch: u64,
    pub name: Vec<u8>,
    pub lib_name: Vec<u8>,
    pub lib_version: Vec<u8>,
    /// READONLY was sent: replicas may answer.
    pub is_readonly: bool,
    /// ASKING was sent: holds for one command.
    pub is_asking: bool,
    /// CLIENT NO-TOUCH: reads leave the access clock alone.
    pub is_no_touch: bool,
    /// CLIENT IMPORT-SOURCE: it sees expired keys while the server has `import-mode`.
    pub is_import_source: bool,
    pub is_no_evict: bool,
    /// REGION HOME: it brings the commands of another region's clients.
    pub is_from_region: bool,
    /// REGION HELLO: it is a node of another region.
    #[doc(hidden)]
    pub is_region_link: bool,
    /// One of its commands with the flag IN_SEQUENCE has failed.
    pub(crate) is_out_of_sequence: bool,
    /// Applies the stream of a primary: neither refused as a write on a replica nor expired lazily.
    pub is_primary_link: bool,
    pub is_replica: bool,
    /// MONITOR: it is shown all commands.
    pub is_monitor: bool,
    /// Brings slots from another shard: its keys are taken although they are not ours yet, for as long as this holds
    /// true.
    pub importing: Option<Arc<AtomicBool>>,
    /// Of the commands that it has brought.
    pub import_checksum: Checksum,
    pub face: Face,
    /// It came by a port whose commands this node's router may send to other nodes.
    pub has_router: bool,
    /// This node could not run its next command. The router sends that to the owner, also if that seems to be this node.
    pub is_sent_on: bool,
    /// CLUSTER HOP MARK or REGION HOME MARK was sent: commands that did not run are marked.
    pub marks_refusals: bool,
    /// CLUSTER HOP ORDERED was sent: nothing runs behind a command that gets ASK.
    pub(crate) is_ordered: bool,
    /// CLUSTER HOP ORDERED SHARED was sent: the commands are those of many clients.
    pub(crate) is_shared_link: bool,
    /// CLUSTER HOP SHARE was sent: the blocked commands of many clients wait side by side. The next one gets this id.
    #[doc(hidden)]
    pub next_shared_wait: Option<u64>,
    /// A blocking command answers at once, as in a transaction.
    pub(crate) never_waits: bool,
    pub reply_mode: ReplyMode,
    /// Channels, patterns and sharded channels.
    pub subscriptions: [usize; 3],
    pub multi: Option<Box<Multi>>,
    pub watches: Option<Box<Watches>>,
    /// End of the last unit that this connection put into the feed: what WAIT and the reply gate wait for.
    pub written: u64,
    /// The place of its command in the queue for locks.
    #[doc(hidden)]
    pub ticket: Ticket,
    /// A lock has spoiled the attempt that is about to end.
    pub(crate) waits_for_lock: bool,
    /// The end of [`crate::Host::unapplied_stream`] at the first attempt of the current command.
    pub(crate) awaited_stream: Option<u64>,
    /// The PUBLISH that runs only counts its receivers. Its message follows by [`crate::Host::publish_together`].
    #[doc(hidden)]
    pub is_message_held: bool,
}

/// What the client of a connection sees of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Face {
    /// Slots, each of which has an owner: a command has keys of one, and is redirected.
    #[default]
    Cluster,
    /// One server. A command may have keys of several slots if they belong to one node.
    OneServer,
    /// As `OneServer`, for a router that sends on what its clients say. The connection ends with the first command that this
    /// node does not run: nothing behind it has run, so that all of it can be sent again in order.
    Hop,
}

/// How a client wants to be told of keys that changed. Follows CLIENT TRACKING.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Tracking {
    /// It is told of all keys with its prefixes, whether it read them or not.
    pub is_bcast: bool,
    /// Keys are remembered only after CLIENT CACHING YES.
    pub is_optin: bool,
    /// Keys are remembered unless CLIENT CACHING NO was said.
    pub is_optout: bool,
}

/// CLIENT REPLY.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplyMode {
    On,
    Off,
    /// Swallows the reply of the next command.
    SkipNext,
    /// Swallows the reply of this command.
    Skip,
}

impl Session {
    pub fn new(id: u64) -> Session {
        Session {
            id,
            db: 0,
            is_resp3: false,
            is_tls: false,
            is_free: true,
            is_watched: false,
            takes_redirects: false,
            has_own_commands: false,
            tracking: None,
            is_caching: false,
            is_authenticated: true,
            user: None,
            users_epoch: 0,
            name: Vec::new(),
            lib_name: Vec::new(),
            lib_version: Vec::new(),
            is_readonly: false,
            is_asking: false,
            is_no_touch: false,
            is_import_source: false,
            is_no_evict: false,
            is_from_region: false,
            is_region_link: false,
            is_out_of_sequence: false,
            is_primary_link: false,
            is_replica: false,
            is_monitor: false,
            importing: None,
            import_checksum: Checksum::default(),
            face: Face::Cluster,
            has_router: false,
            is_sent_on: false,
            marks_refusals: false,
            is_ordered: false,
            is_shared_link: false,
            next_shared_wait: None,
            never_waits: false,
            reply_mode: ReplyMode::On,
            subscriptions: [0; 3],
            multi: None,
            watches: None,
            written: 0,
            ticket: Ticket::default(),
            waits_for_lock: false,
            awaited_stream: None,
            is_message_held: false,
        }
    }

    /// Applies a replication stream or a log: nothing is refused and nothing expires by itself.
    pub fn for_replay() -> Session {
        Session { is_primary_link: true, ..Session::new(0) }
    }

    /// Sets whose connection this is; `None`: that of no user, which may run anything.
    pub fn set_user(&mut self, user: Option<Arc<User>>, is_authenticated: bool) {
        self.is_free = is_authenticated && user.as_ref().is_none_or(|u| u.is_unrestricted());
        self.is_authenticated = is_authenticated;
        self.user = user;
        self.renew_watched();
    }
    fn renew_watched(&mut self) {
        self.is_watched =
            !self.is_free || self.tracking.is_some() || self.takes_redirects || self.has_own_commands;
    }
    /// Its commands are looked up in a table of their own before they run.
    pub fn use_own_commands(&mut self) {
        self.has_own_commands = true;
        self.renew_watched();
    }
    /// CLIENT CAPA redirect: a replica may name its primary instead of an answer.
    pub fn take_redirects(&mut self) {
        self.takes_redirects = true;
        self.renew_watched();
    }
    pub fn takes_redirects(&self) -> bool {
        self.takes_redirects
    }
    /// CLIENT TRACKING.
    pub fn set_tracking(&mut self, tracking: Option<Tracking>) {
        self.tracking = tracking;
        self.is_caching = false;
        self.renew_watched();
    }
    pub fn tracking(&self) -> Option<Tracking> {
        self.tracking
    }
    /// Its commands are looked at, or remembered.
    #[inline]
    pub fn is_watched(&self) -> bool {
        self.is_watched
    }
    /// The client is to be told when the keys that it reads now change.
    pub fn remembers_keys(&self) -> bool {
        self.tracking.is_some_and(|t| {
            !t.is_bcast && (!t.is_optin || self.is_caching) && (!t.is_optout || !self.is_caching)
        })
    }
    pub fn user(&self) -> Option<&Arc<User>> {
        self.user.as_ref()
    }
    #[inline]
    pub fn is_authenticated(&self) -> bool {
        self.is_authenticated
    }
    #[inline]
    pub fn is_free(&self) -> bool {
        self.is_free
    }
    /// Whether the user may run this, authenticated or not.
    #[inline]
    pub fn check(&self, spec: &Spec, args: Args) -> Result<(), Denied> {
        match &self.user {
            Some(user) if !self.is_free => {
                let db = self.multi.as_ref().and_then(|multi| multi.selected).unwrap_or(self.db);
                user.check_in(Some(db), spec, args)
            }
            _ => Ok(()),
        }
    }
    /// Whether the user may still run all that is queued. `Err`: what its client is told.
    #[doc(hidden)]
    pub fn check_queue(&self) -> Result<(), Error> {
        let (Some(user), Some(multi), false) = (&self.user, &self.multi, self.is_free) else { return Ok(()) };
        let mut db = self.db;
        for (spec, args) in multi.queue.iter().filter(|_| multi.lending.is_none()) {
            let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
            user.check_in(Some(db), spec, &args).map_err(|denied| denied.error(user, spec))?;
            db = selected_by(spec, &args).unwrap_or(db);
        }
        Ok(())
    }
    /// Of whom [`Session::check`] has denied something.
    pub(crate) fn denied_user(&self) -> &User {
        self.user.as_ref().expect("without a user nothing is denied")
    }
    /// How large its requests may be. Before a login they are small.
    #[inline]
    pub fn limits(&self, bulk_bytes_max: usize) -> Limits {
        match self.is_authenticated() {
            true if self.is_region_link => Limits::authenticated(bulk_bytes_max.max(REGION_BYTES_MIN)),
            true => Limits::authenticated(bulk_bytes_max),
            false => Limits::unauthenticated(),
        }
    }
    /// What may wait in its input, if `client-query-buffer-limit` is `for_clients`.
    #[doc(hidden)]
    pub fn query_bytes_max(&self, for_clients: usize) -> usize {
        match self.is_authenticated() {
            true if self.is_region_link => for_clients.max(2 * REGION_BYTES_MIN),
            true => for_clients,
            false => proto::limits::QUERY_BYTES_MAX_UNAUTHENTICATED,
        }
    }
    /// Whether the command may read keys that its arguments do not name.
    pub fn may_read_any_key(&self, spec: &Spec, args: Args) -> bool {
        self.is_free
            || self.user.as_ref().is_none_or(|u| u.may_use_any_key_in(Some(self.db), spec, args, key::ACCESS))
    }

    /// Nothing about this connection makes its commands different from those of others.
    #[inline]
    pub fn is_plain(&self) -> bool {
        !self.is_watched
            && self.multi.is_none()
            && !self.is_asking
            && !self.is_primary_link
            && self.reply_mode == ReplyMode::On
            && (self.subscriptions == [0; 3] || self.is_resp3)
    }

    /// Whether the client gets the reply to its current command, by CLIENT REPLY. Call it once for each command: a SKIP moves on.
    #[doc(hidden)]
    pub fn end_reply(&mut self) -> bool {
        let is_sent = self.reply_mode == ReplyMode::On;
        self.reply_mode = match self.reply_mode {
            ReplyMode::On | ReplyMode::Skip => ReplyMode::On,
            ReplyMode::SkipNext => ReplyMode::Skip,
            ReplyMode::Off => ReplyMode::Off,
        };
        is_sent
    }

    /// Moves transaction, watched keys and the place in the queue for locks to another copy of this session.
    pub fn hand_over(&mut self, to: &mut Session) {
        to.multi = self.multi.take();
        to.watches = self.watches.take();
        to.ticket = std::mem::take(&mut self.ticket);
    }

    /// Its command has ended, or will not run again soon.
    #[doc(hidden)]
    #[inline]
    pub fn leave_lock_queue(&mut self) {
        if self.ticket.is_used() {
            (self.ticket, self.waits_for_lock) = Default::default();
        }
    }

    /// Whether its client has asked for pushed messages.
    #[doc(hidden)]
    #[inline]
    pub fn takes_pushes(&self) -> bool {
        self.subscriptions != [0; 3] || self.tracking.is_some() || self.is_monitor
    }

    /// A copy for a command that runs elsewhere, without transaction and watched keys, which [`Session::hand_over`] moves.
    /// [`Session::take_back`] brings home what the command changed.
    pub fn lend(&self) -> Session {
        Session {
            id: self.id,
            db: self.db,
            is_resp3: self.is_resp3,
            is_tls: self.is_tls,
            is_free: self.is_free,
            is_watched: self.is_watched,
            takes_redirects: self.takes_redirects,
            has_own_commands: self.has_own_commands,
            tracking: self.tracking,
            is_caching: self.is_caching,
            is_authenticated: self.is_authenticated,
            user: self.user.clone(),
            users_epoch: self.users_epoch,
            name: self.name.clone(),
            lib_name: self.lib_name.clone(),
            lib_version: self.lib_version.clone(),
            is_readonly: self.is_readonly,
            is_asking: self.is_asking,
            is_no_touch: self.is_no_touch,
            is_import_source: self.is_import_source,
            is_no_evict: self.is_no_evict,
            is_from_region: self.is_from_region,
            is_region_link: self.is_region_link,
            is_out_of_sequence: self.is_out_of_sequence,
            is_primary_link: self.is_primary_link,
            is_replica: self.is_replica,
            is_monitor: self.is_monitor,
            importing: self.importing.clone(),
            import_checksum: self.import_checksum,
            face: self.face,
            has_router: self.has_router,
            is_sent_on: self.is_sent_on,
            marks_refusals: self.marks_refusals,
            is_ordered: self.is_ordered,
            is_shared_link: self.is_shared_link,
            next_shared_wait: self.next_shared_wait,
            never_waits: self.never_waits,
            reply_mode: self.reply_mode,
            subscriptions: self.subscriptions,
            multi: None,
            watches: None,
            written: self.written,
            ticket: Ticket::default(),
            waits_for_lock: false,
            awaited_stream: None,
            is_message_held: false,
        }
    }

    /// What the commands of a script see of their client.
    pub fn for_script(&self) -> Session {
        self.for_script_with(None)
    }
    pub(crate) fn into_user(self) -> Option<Arc<User>> {
        self.user
    }
    /// As [`Session::for_script`]. `spare`: a reference that it takes if it is to its user.
    pub(crate) fn for_script_with(&self, spare: Option<Arc<User>>) -> Session {
        let is_own = |spare: &Arc<User>| self.user.as_ref().is_some_and(|user| Arc::ptr_eq(user, spare));
        let mut own = Session {
            db: self.db,
            is_readonly: self.is_readonly,
            is_asking: self.is_asking,
            is_no_touch: self.is_no_touch,
            is_import_source: self.is_import_source,
            is_from_region: self.is_from_region,
            is_primary_link: self.is_primary_link,
            importing: self.importing.clone(),
            face: self.face,
            users_epoch: self.users_epoch,
            ..Session::new(self.id)
        };
        own.set_user(spare.filter(is_own).or_else(|| self.user.clone()), true);
        own.set_tracking(self.tracking);
        own.is_caching = self.is_caching;
        own
    }

    /// Becomes what a command that ran with [`Session::lend`] has left behind. A transaction's commands may have changed
    /// anything; meanwhile the client had no other run any.
    pub fn take_back(&mut self, lent: Session) {
        let (multi, watches) = (self.multi.take(), self.watches.take());
        *self = Session { multi, watches, ticket: std::mem::take(&mut self.ticket), ..lent };
    }

    /// It is a client of this node's router, and no router itself.
    #[inline]
    pub fn is_routed(&self) -> bool {
        self.has_router && self.face == Face::OneServer
    }

    pub fn is_subscribed(&self) -> bool {
        self.subscriptions.iter().any(|n| *n > 0)
    }

    pub fn in_multi(&self) -> bool {
        self.multi.is_some()
    }

    pub(super) fn in_implicit_multi(&self) -> bool {
        self.multi.as_ref().is_some_and(|multi| multi.is_implicit)
    }

    /// Its transaction, or forgetting the keys that it watches, would make others wait.
    pub fn has_long_transaction(&self) -> bool {
        const WATCHED_MAX: usize = 2048; // a choice: some hundred microseconds
        self.multi.as_ref().is_some_and(|multi| multi.is_long())
            || self.watches.as_ref().is_some_and(|watches| watches.keys.len() > WATCHED_MAX)
    }

    /// It sends commands over a plain connection and gets their replies, nothing more.
    pub fn may_move(&self) -> bool {
        !self.is_subscribed() && self.may_move_with_subscriptions()
    }
    #[doc(hidden)]
    pub fn may_move_with_subscriptions(&self) -> bool {
        let is_told = self.tracking.is_some() || self.is_monitor;
        let is_link = self.is_tls
            || self.is_replica
            || self.is_primary_link
            || self.is_from_region
            || self.next_shared_wait.is_some()
            || self.importing.is_some();
        !is_told && !is_link && !self.in_multi() && self.watches.is_none()
    }
}

/// A checksum of commands in their order. Source and target of a slot migration compare theirs, so all releases compute the same.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Checksum(pub u64);

impl Checksum {
    pub fn add(&mut self, args: &[&[u8]]) {
        self.0 = args.iter().fold(self.0, |sum, arg| xxhash_rust::xxh3::xxh3_64_with_seed(arg, sum));
    }
}

/// Commands queued since MULTI.
#[derive(Default)]
pub struct Multi {
    pub queue: Vec<(&'static Spec, Vec<Vec<u8>>)>,
    /// A command was refused while queueing: EXEC will refuse all.
    pub is_aborted: bool,
    /// Bytes of the queued arguments.
    pub bytes: usize,
    /// Its slots are held until EXEC, since that time.
    pub hold: Option<(storage::Hold, Mono)>,
    /// The wall clock when the hold was taken.
    pub(super) held_at_ms: i64,
    /// Keeps the backup from closing the stamp at which the hold was taken (B5). It is only ever dropped.
    pub(super) pin: Option<std::panic::AssertUnwindSafe<Box<dyn Send + Sync>>>,
    /// Says at which stamp all parts of the transaction count (B4).
    pub(super) label: Option<Vec<u8>>,
    /// A router has begun it for commands that were sent without MULTI: see [`super::implicit`].
    pub(super) is_implicit: bool,
    /// For a pop that is held: the number of its first key that exists.
    pub(super) first_key: Option<usize>,
    /// The commands are a router's own.
    pub(super) lending: Option<Box<Lending>>,
    /// It is a part of a transaction whose decision outlives a node: see [`super::decision`].
    pub(super) open: Option<(storage::OpenTransaction, Role)>,
    /// Flags that some of them has, and those that some of them lacks.
    some: u64,
    lacking: u64,
    /// Arguments of all commands.
    args: usize,
    /// The slots of all keys, in any order and maybe several times.
    slots: SmallVec<[Slot; 8]>,
    /// A command changes what the connection is subscribed to.
    pub(super) subscribes: bool,
    /// By the last SELECT. Users' rights hold for that database from there on.
    selected: Option<u16>,
}

/// A step of a command that a router runs on copies: see [`super::lend`].
pub(super) struct Lending {
    pub step: Step,
    /// Of each queued command.
    pub dbs: Vec<u16>,
    /// Channel and text of the keyspace events that stand for those of the queued commands. `None`: they have their own.
    pub events: Option<Vec<(Vec<u8>, Vec<u8>)>>,
}

pub(super) enum Role {
    Undecided,
    Prepared,
    /// With the shards that have prepared.
    Decides(Vec<Vec<u8>>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    /// EXEC keeps the hold. If the values have more bytes, it answers with their number.
    Read {
        bytes_max: usize,
    },
    Write,
}

impl Multi {
    /// Whether its commands are a router's, which runs a command on copies of the keys.
    pub(crate) fn is_lending(&self) -> bool {
        self.lending.is_some()
    }
    pub fn push(&mut self, spec: &'static Spec, args: Args) {
        self.push_as(spec, args, spec.command.flags);
    }
    /// As [`Multi::push`], with other flags than the declared ones: a script may say what it will do.
    pub fn push_as(&mut self, spec: &'static Spec, args: Args, flags: u64) {
        self.selected = selected_by(spec, args).or(self.selected);
        self.some |= flags;
        self.lacking |= !flags;
        self.args += args.len();
        self.slots.extend_from_slice(&spec.slots(args).unwrap_or_default());
        self.subscribes |= spec.has(flag::PUBSUB) && spec.has(flag::NOSCRIPT);
        self.bytes += args.iter().map(|a| a.len()).sum::<usize>();
        self.queue.push((spec, args.iter().map(|a| a.to_vec()).collect()));
    }
    /// The arguments with their lists, and the room that these leave to grow.
    #[doc(hidden)]
    pub fn memory_bytes(&self) -> usize {
        const ARGUMENT_BYTES: usize = size_of::<Vec<u8>>() + 16;
        self.bytes + self.args * ARGUMENT_BYTES + self.queue.capacity() * size_of::<(&Spec, Vec<Vec<u8>>)>()
    }
    /// The slots of all keys, ascending and each once.
    pub fn slots(&self) -> SmallVec<[Slot; 4]> {
        super::locks::ascending(self.slots.iter().copied())
    }
    /// The keys of all commands.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.queue.iter().flat_map(|(spec, args)| -> SmallVec<[&[u8]; 1]> {
            if spec.is_single_key {
                return [args[1].as_slice()].into();
            }
            let args: SmallVec<[&[u8]; 8]> = args.iter().map(Vec::as_slice).collect();
            spec.key_positions(&args).unwrap_or_default().iter().map(|at| args[*at]).collect()
        })
    }
    /// Flags that all queued commands have.
    pub fn common_flags(&self) -> u64 {
        !self.lacking
    }
    /// Whether it may run on another thread than its connection's: none of its commands changes what the connection is
    /// subscribed to, or is answered later.
    pub fn may_run_aside(&self) -> bool {
        self.flags() & flag::LATER == 0 && !self.subscribes
    }
    /// It has so many commands or arguments that others would wait, or a script, or a query of a graph.
    pub fn is_long(&self) -> bool {
        const COMMANDS_MAX: usize = 1024; // a choice: some hundred microseconds
        const ARGS_MAX: usize = 8 * COMMANDS_MAX;
        self.flags() & (flag::SCRIPT | flag::DETACHES) != 0
            || self.queue.len() > COMMANDS_MAX
            || self.args > ARGS_MAX
            || self.lending.is_some() && self.bytes > 1 << 20
    }
    /// Union of the queued commands' flags.
    pub fn flags(&self) -> u64 {
        self.some
    }
}

/// A batch of another region may be so long, whatever the limit for clients is: a value of the usual limit, and what stands beside it.
const REGION_BYTES_MIN: usize = 640 << 20;

/// Keys that a connection watches.
pub struct Watches {
    /// The region in which further keys are watched for it.
    pub(crate) home: Option<String>,
    /// `region-home` at the first WATCH, and how often it had changed. A change is counted before a batch has it in its settings.
    pub(super) homes: Vec<(Vec<u8>, String)>,
    pub(super) home_changes: u64,
    /// Bytes that the keys take, about.
    pub bytes: usize,
    pub keys: BTreeMap<(u16, Vec<u8>), Arc<Watched>>,
    pub(super) flag: Arc<AtomicBool>,
}

impl Watches {
    pub fn is_dirty(&self) -> bool {
        self.flag.load(Ordering::Acquire)
    }
}
