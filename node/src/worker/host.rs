//! The node as the engine sees it while a client's command runs.

use super::connection::Connection;
use crate::client::inbox::{PendingReply, Together, WorkerInbox};
use crate::client::pubsub::Space;
use crate::client::registry::{Client, Door};
use crate::client::shared_waits;
use crate::config::{Config, Directive};
use crate::env::Env;
use crate::observe::samples::Sample;
use crate::persist::state::Emptied;
use crate::shared::Shared;
use crate::shared::batch_state::BatchState;
use engine::acl::{Context, Denied, Reason};
use engine::{Args, ChangedKey, Error, Host, HostOutcome, Ran, Session, Spec};
use proto::resp::Reply;
use std::any::Any;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::GateClosed;

/// The host of one client's command.
pub struct NodeHost<'a, E: Env> {
    pub functions: &'a HostFns<E>,
    pub shared: &'a Arc<Shared<E>>,
    pub client: &'a Arc<Client>,
    /// `None` on a side thread: a command that scripts may not call is never there.
    pub connection: Option<&'a Rc<Connection<E>>>,
    pub batch_state: &'a BatchState<'a>,
    /// The global lock is held exclusively.
    pub is_exclusive: bool,
    /// The command has emptied everything: this has to be written before its client is answered.
    pub emptied: Option<Emptied>,
    /// On a side thread: the command is for a home region. The worker sends it, since the reply must not come before the session is back.
    pub errand: Option<engine::regions::Errand>,
    /// The transaction that the command is in, and its place there, if its reply comes later.
    pub part: Option<(Arc<Together<E::Socket>>, usize)>,
    /// Where a command is noted that is looked at for HOTKEYS.
    pub sample: Option<&'a RefCell<Sample>>,
}

/// What a command's function in the node gets.
pub struct HostCx<'a, 'h, E: Env> {
    pub host: &'a NodeHost<'h, E>,
    pub spec: &'static Spec,
    pub args: Args<'a>,
    pub session: &'a mut Session,
    pub out: &'a mut Reply,
}

/// A command that runs in the node.
pub type HostFn<E> = fn(&mut HostCx<'_, '_, E>) -> Result<HostOutcome, Error>;

/// The functions of the commands that run in the node, by spec id.
pub type HostFns<E> = Arc<[Option<HostFn<E>>]>;

impl<E: Env> HostCx<'_, '_, E> {
    pub fn shared(&self) -> &Arc<Shared<E>> {
        self.host.shared
    }
    /// Stands for the client's reply when another thread makes it; the function then answers `Later`.
    pub fn pending_reply(&self) -> PendingReply<E::Socket> {
        let reply = self.host.pending_reply(self.session);
        match &self.host.part {
            Some((all, index)) => reply.part_of(all.clone(), *index),
            None => reply,
        }
    }
    /// For work that no client waits for: what it answers goes nowhere.
    pub fn reply_to_nobody(&self) -> PendingReply<E::Socket> {
        const NOBODY: u64 = 0; // ids of clients begin with 1
        PendingReply::new(self.host.shared.inbox_of(self.host.client).clone(), NOBODY, false)
    }
    /// The client's connection, for commands that only its worker runs.
    pub fn connection(&self) -> &Rc<Connection<E>> {
        self.host.connection.expect("scripts, which run elsewhere, may not call this command")
    }
    /// The command runs inside another one, such as EXEC, and must answer at once.
    pub fn is_nested(&self) -> bool {
        let own = self.host.client.command.load(std::sync::atomic::Ordering::Relaxed);
        own != self.spec.id + 1
    }
    /// The commands that the client finds.
    pub fn table(&self) -> &engine::Table {
        match self.host.client.door {
            Door::Sentinel => &self.host.shared.sentinel.table,
            _ => &self.host.shared.engine.table,
        }
    }
    /// Statistics of all threads, this one's up to now.
    pub fn stats(&self) -> engine::stats::Stats {
        self.host.shared.total_stats()
    }
    pub fn arg(&self, index: usize) -> &[u8] {
        self.args[index]
    }
    /// An argument as text; what is not UTF-8 is replaced.
    pub fn text(&self, index: usize) -> String {
        String::from_utf8_lossy(self.args[index]).into_owned()
    }
    pub fn is_word(&self, index: usize, word: &str) -> bool {
        self.args.get(index).is_some_and(|a| a.eq_ignore_ascii_case(word.as_bytes()))
    }
    pub fn int(&self, index: usize) -> Result<i64, Error> {
        engine::text::number::parse_i64(self.args[index]).ok_or(Error::NotInteger)
    }
    pub fn ok(&mut self) -> Result<HostOutcome, Error> {
        self.out.ok();
        Ok(HostOutcome::Done)
    }
    /// The arguments are no form of the subcommand.
    pub fn unknown_form(&self) -> Error {
        let container = self.spec.full_name.split('|').next().unwrap_or_default().to_uppercase();
        let shown = String::from_utf8_lossy(&self.args[1][..self.args[1].len().min(128)]).into_owned();
        Error::err(&format!(
            "unknown subcommand or wrong number of arguments for '{shown}'. Try {container} HELP."
        ))
    }
    /// Whether a directive of the kind `enable-*-command` lets this client in: all, or those of this machine.
    pub fn is_enabled(&self, directive: &str) -> bool {
        self.is_enabled_in(&self.shared().config(), directive)
    }
    /// As [`HostCx::is_enabled`], for who holds the configuration.
    pub fn is_enabled_in(&self, config: &Config, directive: &str) -> bool {
        match config.get(directive) {
            "yes" => true,
            "local" => self.host.client.peer.ip().to_canonical().is_loopback(),
            _ => false,
        }
    }
    /// Fails if `enable-protected-configs` keeps this client from setting the directive.
    pub(crate) fn check_protection(&self, config: &Config, directive: &Directive) -> Result<(), Error> {
        // Otherwise only a restart could free the store, just when the backup lacks the newest writes.
        let frees_store = directive.name == "backup-keep" && self.shared().backup.report().is_store_full();
        if !directive.is_protected || frees_store || self.is_enabled_in(config, "enable-protected-configs") {
            return Ok(());
        }
        let name = directive.name;
        Err(Error::err(&format!(
            "CONFIG SET failed (possibly related to argument '{name}') - can't set protected config"
        )))
    }
    /// Answers with the lines of a container's help.
    pub fn help(&mut self) -> Result<HostOutcome, Error> {
        let container = self.spec.full_name.split('|').next().unwrap_or_default();
        let container = self.shared().engine.table.declared(container.as_bytes()).expect("a container");
        let lines = container.help();
        self.out.array(lines.len());
        lines.iter().for_each(|l| self.out.simple(l));
        Ok(HostOutcome::Done)
    }
}

impl<'a, E: Env> NodeHost<'a, E> {
    /// Whether the client is another shard that sends a slot, whole or key by key.
    fn brings_moved_keys(&self) -> bool {
        let is_running = |spec: &Spec| self.client.command.load(Ordering::Relaxed) == spec.id + 1;
        self.client.is_importing.load(Ordering::Relaxed)
            || self.batch_state.view.is_some_and(|view| view.hints.iter().any(|hint| hint.to == view.myself))
                && self.shared.engine.table.declared(b"restore-asking").is_some_and(is_running)
    }

    /// For a thread that does not have the client's connection.
    pub(crate) fn new(
        functions: &'a HostFns<E>,
        shared: &'a Arc<Shared<E>>,
        client: &'a Arc<Client>,
        batch_state: &'a BatchState<'a>,
    ) -> Self {
        NodeHost {
            functions,
            shared,
            client,
            connection: None,
            batch_state,
            is_exclusive: false,
            emptied: None,
            errand: None,
            part: None,
            sample: None,
        }
    }
    fn pending_reply(&self, session: &Session) -> PendingReply<E::Socket> {
        PendingReply::new(self.shared.inbox_of(self.client).clone(), session.id, session.is_resp3)
    }
    /// Puts something that was denied into ACL LOG.
    pub fn log_denied(&self, reason: Reason, context: Context, object: &[u8], user: &[u8]) {
        self.shared
            .users
            .log
            .add(self.denial(reason, context, object, user), self.batch_state.settings.acl_log_max);
    }
    fn denial(&self, reason: Reason, context: Context, object: &[u8], user: &[u8]) -> crate::acl::log::Entry {
        let now_ms = self.batch_state.now.wall.0;
        let client = self.client.full_line(&self.shared.engine.table, now_ms, None);
        crate::acl::log::Entry::new(reason, context, object, user, now_ms, client)
    }
}

impl<E: Env> Host for NodeHost<'_, E> {
    fn run(
        &mut self,
        spec: &'static Spec,
        args: Args,
        session: &mut Session,
        out: &mut Reply,
    ) -> Result<HostOutcome, Error> {
        let run = self.functions[spec.id].expect("every command of the node has a function");
        let outcome = run(&mut HostCx { host: self, spec, args, session, out })?;
        if spec.has(engine::spec::flag::LOGGED) && outcome != HostOutcome::NeedsGate {
            self.log_command(spec, args);
        }
        Ok(outcome)
    }
    fn log_command(&mut self, spec: &Spec, args: Args) {
        crate::observe::audit::command(self.client, spec, args);
    }
    fn awaits_only_regions(&self) -> bool {
        let shared = self.shared;
        shared.regions.data.has_writers()
            && !shared.state.holds_writes()
            && !shared.pause.holds_writes(shared.env.now().mono)
    }
    fn log_flush(&mut self, db: Option<u16>) {
        crate::observe::audit::flush(self.client, db);
    }
    fn run_later(&mut self, queue: &[(&'static Spec, Vec<Vec<u8>>)], session: &mut Session) {
        let all = Arc::new(Together::new(self.pending_reply(session), queue.len()));
        for (index, (spec, args)) in queue.iter().enumerate() {
            let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
            let mut out = Reply::new(session.is_resp3);
            self.part = Some((all.clone(), index));
            let result = match session.check(spec, &args) {
                Ok(()) => self.run(spec, &args, session, &mut out),
                Err(denied) => {
                    self.denied(&denied, Context::Multi, spec, &args, session);
                    Err(denied.error_in_exec())
                }
            };
            match result {
                Ok(HostOutcome::Later) => continue,
                Ok(_) => {}
                Err(error) => out.error(&error.to_string()),
            }
            all.put(index, out.take());
        }
        self.part = None;
    }
    fn send_home(&mut self, errand: engine::regions::Errand, _session: &Session) -> Result<(), Error> {
        match self.connection {
            Some(connection) => connection.errand.set(Some(Box::new(errand))),
            None => self.errand = Some(errand),
        }
        Ok(())
    }
    fn dispose(&mut self, garbage: Vec<Box<dyn Any + Send>>) {
        self.shared.dispose_at(self.shared.inbox_of(self.client), garbage);
    }
    fn publish(&mut self, channel: &[u8], message: &[u8]) {
        match self.brings_moved_keys() {
            true => self.shared.repeat_event(channel, message),
            false => _ = self.shared.publish(Space::Channel, channel, message),
        }
    }
    fn publishes_together(&self) -> bool {
        !self.brings_moved_keys()
    }
    fn publish_together(&mut self, messages: &[engine::execute::exec_context::Published]) {
        self.shared.publish_together(messages, self.batch_state.settings.is_cluster);
    }
    fn unapplied_stream(&self) -> Option<std::ops::Range<u64>> {
        crate::replica::unapplied(self.shared)
    }
    fn run_hop(&mut self, args: Args, session: &mut Session) -> Result<(), Error> {
        let number = |text| engine::text::number::parse_u64(text).ok_or(Error::NotInteger);
        match *args {
            [b"SHARE"] => session.next_shared_wait = Some(shared_waits::first_id(self.shared.env.rand())),
            [b"END", id] => self.shared.claim_shared_wait(number(id)?, super::shared_waits::TIME_UP),
            [b"TRACK", router, client] => {
                let router = proto::NodeId::from_hex(router).ok_or(Error::Syntax)?;
                self.shared.tracking.add_link(session.id, router, number(client)?);
                session.set_tracking(Some(Default::default()));
            }
            _ => return Err(Error::Syntax),
        }
        Ok(())
    }
    fn stream_end(&self) -> u64 {
        self.shared.feed.end().0
    }
    fn is_slot_due(&self, slot: proto::Slot) -> bool {
        self.shared.migrations.is_due(slot, self.batch_state.now.mono)
    }
    fn primary_address(&self) -> Option<String> {
        crate::replica::target(self.shared).map(|target| format!("{}:{}", target.host, target.port))
    }
    #[inline]
    fn renew_user(&mut self, session: &mut Session) {
        if session.users_epoch != self.shared.users.epoch() && session.user().is_some() {
            crate::acl::change::renew_running(self.shared, session);
        }
    }
    fn remember(&mut self, keys: &mut dyn Iterator<Item = &[u8]>) {
        crate::shared::invalidate::remember(self.shared, self.client.id, keys);
    }
    fn invalidate(&mut self, changed: &[ChangedKey]) {
        crate::shared::invalidate::invalidate(self.shared, Some(self.client.id), changed);
    }
    fn invalidate_all(&mut self) {
        crate::shared::invalidate::invalidate_all(self.shared);
    }
    fn emptied(&mut self, closed: &GateClosed<'_>) {
        self.emptied = crate::persist::emptied(self.shared, closed);
    }
    fn ran(&mut self, ran: &Ran) {
        if let Some(sample) = self.sample {
            sample.borrow_mut().tell(ran);
        }
        crate::observe::ran(self.shared, self.client, ran);
    }
    fn begins(&mut self, ran: &Ran) {
        crate::observe::monitor::show(self.shared, self.client, ran);
    }
    fn report_ticks(&self) -> u64 {
        self.shared.observe.report_ticks()
    }
    fn denied(&mut self, denied: &Denied, context: Context, spec: &Spec, args: Args, session: &Session) {
        let object = crate::acl::log::object_of(denied, spec, args);
        let user = session.user().map_or(&b""[..], |u| &u.name);
        let entry = self.denial(denied.reason, context, object, user);
        self.shared.users.log.add_denied(denied, entry, self.batch_state.settings.acl_log_max);
    }
    fn log(&mut self, level: u8, line: &[u8]) {
        let line = String::from_utf8_lossy(line);
        match level {
            0 => tracing::trace!("{line}"),
            1 => tracing::debug!("{line}"),
            2 => tracing::info!("{line}"),
            _ => tracing::warn!("{line}"),
        }
    }
}

/// The host of a worker's background work: it runs no commands.
pub struct CronHost<'a, E: Env> {
    pub shared: &'a Shared<E>,
    pub inbox: &'a WorkerInbox<E::Socket>,
}

impl<E: Env> Host for CronHost<'_, E> {
    fn run(
        &mut self,
        spec: &'static Spec,
        _args: Args,
        _session: &mut Session,
        _out: &mut Reply,
    ) -> Result<HostOutcome, Error> {
        // A replication stream and a log hold only commands that change data.
        Err(Error::err(&format!("'{}' is not allowed in the replication stream", spec.full_name)))
    }
    fn invalidate(&mut self, changed: &[ChangedKey]) {
        crate::shared::invalidate::invalidate(self.shared, None, changed);
    }
    fn invalidate_all(&mut self) {
        crate::shared::invalidate::invalidate_all(self.shared);
    }
    fn dispose(&mut self, garbage: Vec<Box<dyn Any + Send>>) {
        self.shared.dispose_at(self.inbox, garbage);
    }
    fn publish(&mut self, channel: &[u8], message: &[u8]) {
        self.shared.publish(Space::Channel, channel, message);
    }
}

/// A node's commands with their functions, by full name.
pub type Functions<E> = &'static [(&'static str, HostFn<E>)];
