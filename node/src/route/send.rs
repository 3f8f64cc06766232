//! Commands on their way to other nodes.

use super::answer::{Answer, Kind, Parts, To};
use super::ask::error_reply;
use super::dry_run::DryRun;
use super::hold::{DOWN, moves_by_keys};
use super::link::End;
use super::on_copies::runs_on_copies;
use super::pages::Page;
use super::shares::Queue;
use super::spanning::Spanning;
use super::transaction::Across;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::observe;
use crate::shared::invalidate::{invalidate_own, remember};
use crate::worker::Worker;
use crate::worker::connection::{Connection, Phase};
use engine::execute::away::{Plan, has_parts, wait_of};
use engine::execute::session::Multi;
use engine::execute::transaction::begin_watch;
use engine::spec::{FlowCommand, Handler, ScriptCommand, flag};
use engine::{Args, Error, Ran, Session, Spec};
use proto::resp::encode_command;
use proto::{ClusterView, Slot};
use std::rc::Rc;
use std::sync::atomic::Ordering;

/// What may take long, or leaves something at the node: it goes over a link that its client has alone.
pub(super) const OWN_LINK: u64 = flag::LONG | flag::BLOCKING | flag::SCRIPT | flag::WAITS;

/// Whether a command has a link for itself. Its client's next one waits for the answer.
pub fn is_alone(spec: &Spec) -> bool {
    spec.has(OWN_LINK) || is_watch(spec)
}

/// Whether the client's next command waits for the answer. One that is carried out in several steps, now or after a move, would be
/// overtaken. And whoever hears of a script, a directive or a count expects what was sent before it to have run.
pub fn must_run_alone(session: &Session, spec: &Spec, plan: &Plan) -> bool {
    let is_of_server = matches!(plan, Plan::Everywhere(_)) && !super::everywhere::is_publish(spec);
    is_alone(spec)
        || spec.has(flag::FIRST_KEY | flag::ALL_OR_NOTHING)
        || runs_on_copies(spec) && !has_parts(spec)
        || *plan == Plan::CrossSlot
        || is_of_server
        || session.is_sent_on
        || needs_dry_run(session, spec, plan)
}

/// Whether a transaction is for one primary.
pub fn is_of_one_owner(view: &ClusterView, queue: &Queue) -> bool {
    let mut owner = None;
    queue.iter().all(|(spec, args)| {
        match Plan::of(view, spec, &args.iter().map(Vec::as_slice).collect::<Vec<_>>()) {
            Plan::Here => true,
            Plan::At(slot) => {
                let id = view.owner(slot).map(|node| node.id);
                *owner.get_or_insert(id) == id
            }
            Plan::Everywhere(_) | Plan::Pages(_) => {
                view.nodes.iter().filter(|node| node.serves_slots()).count() <= 1
            }
            _ => false,
        }
    })
}

pub fn is_watch(spec: &Spec) -> bool {
    matches!(spec.command.run, Handler::Flow(FlowCommand::Watch))
}

/// Whether a command is about its connection or its node. In a transaction at another node it would change a link that is not its
/// client's, or answer for the wrong node.
pub fn stays_here(spec: &Spec) -> bool {
    const SAME_ANYWHERE: [&str; 7] = ["ping", "echo", "time", "publish", "spublish", "wait", "waitaof"];
    matches!(spec.command.run, Handler::Host)
        && (spec.command.keys.is_empty() && !spec.has(flag::WHOLE_DB) || spec.has(flag::PUBSUB))
        && !SAME_ANYWHERE.contains(&&*spec.full_name)
}

/// Forgets the keys that a client watches at other nodes.
pub(crate) fn end_remote_watch<E: Env>(connection: &Connection<E>) {
    connection.routed().watching.take().iter().for_each(|link| link.close(End::Unrun));
}

/// Whether a command that runs here has the other shards delete keys, which a later WAIT is about.
pub(crate) fn writes_at_all_shards(spec: &Spec, args: Args) -> bool {
    spec.has(flag::WRITE) && ::search::variants::deletes_documents(&spec.full_name, args)
}

/// Whether a command that names no key may use the data all the same.
pub(crate) fn needs_primary(spec: &Spec) -> bool {
    spec.has(flag::SCRIPT | flag::WRITE)
        && !spec.has(flag::SCATTERED)
        && !matches!(spec.command.run, Handler::Host)
}

/// Why a transaction may not be sent to another node.
pub(crate) fn why_it_cannot_leave<E: Env>(
    session: &Session,
    multi: &Multi,
    connection: &Connection<E>,
) -> Option<String> {
    if !connection.routed().watching.borrow().iter().all(|link| link.key.fits(session)) {
        return Some("the user, the database or the protocol has changed since WATCH".into());
    }
    if let Some((spec, _)) = multi.queue.iter().find(|(spec, _)| stays_here(spec)) {
        return Some(format!(
            "'{}' is about this connection or node, and the keys are another node's",
            spec.full_name
        ));
    }
    // Its rights may have changed since the commands were queued.
    session.check_queue().err().map(|error| error.to_string())
}

/// Whether other nodes are asked first. The client's next command waits for the answer.
pub fn needs_dry_run(session: &Session, spec: &Spec, plan: &Plan) -> bool {
    matches!(plan, Plan::Parts(..) | Plan::Everywhere(_)) && DryRun::is_needed(session, spec)
}

fn dry_run(session: &Session, spec: &Spec, args: Args, plan: &Plan) -> Option<DryRun> {
    let slots = match plan {
        _ if !needs_dry_run(session, spec, plan) => return None,
        Plan::Parts(parts, _) => Some(parts.iter().map(|part| part.slot).collect()),
        _ => None,
    };
    DryRun::of(session, spec, args, slots)
}

impl<E: Env> Worker<E> {
    /// The client's next command runs when all before it are answered.
    pub(crate) fn await_answers(&self, connection: &Rc<Connection<E>>, is_blocked: bool) {
        connection.routed().wait();
        connection.set_phase(Phase::Waiting);
        self.postpone(connection, is_blocked);
        if is_blocked {
            self.describe(connection, 0, self.shared.env.now());
        }
    }

    /// CLIENT UNBLOCK, for a client that waits for keys of other nodes. An element that is on its way still reaches it.
    pub(crate) fn unblock_away(&self, connection: &Rc<Connection<E>>, is_error: bool) {
        let routed = connection.routed();
        if !connection.is_postponed.get() || !routed.is_awaiting() {
            return;
        }
        routed.unblocked.set(Some(is_error));
        routed.wait_ends.notify_waiters();
        self.end_shared_waits(connection);
        let links = self.router.links.of_client(connection.id);
        let answer = self.new_answer(connection, 0, To::Watched);
        for link in
            links.iter().filter(|link| link.key.client == connection.id && link.has_command_of_client())
        {
            match link.is_of_older_node() {
                true => link.close(End::Unknown),
                false => self.release(&answer, link),
            }
        }
        self.router.links.flush();
    }

    /// Whether all commands of a client go over links of its own. With NOLOOP the owners have to know whose a write is, and with
    /// NO-TOUCH whose a read is.
    pub(super) fn has_own_links(&self, connection: &Connection<E>) -> bool {
        let session = connection.session.borrow();
        session.is_no_touch
            || session.tracking().is_some()
                && self.shared.tracking.get(connection.id).is_some_and(|tracker| tracker.is_noloop)
    }

    /// Shows commands to clients that monitor this node, and keeps their scripts. Keeps in mind what the client caches: it is told when
    /// that changes, here, by whoever owns the key.
    pub(super) fn note_away<'a, A: AsRef<[u8]> + 'a>(
        &self,
        connection: &Connection<E>,
        commands: impl Iterator<Item = (&'static Spec, &'a [A])>,
    ) {
        let mut session = connection.session.borrow_mut();
        let (is_monitored, remembers) = (self.shared.observe.report_ticks() == 0, session.remembers_keys());
        let tracks = session.tracking().is_some();
        for (spec, args) in commands.filter(|(spec, _)| is_monitored || tracks || spec.has(flag::SCRIPT)) {
            let args: &[&[u8]] = &args.iter().map(A::as_ref).collect::<Vec<_>>();
            if is_monitored {
                let ran = Ran { spec, args, ticks: 0, db: session.db, is_script: false, is_waiting: false };
                observe::monitor::show(&self.shared, &connection.client, &ran);
            }
            if tracks && spec.has(flag::WRITE | flag::SCRIPT) && !spec.has(flag::READONLY) {
                let places = spec.keys_with_flags(args).unwrap_or_default();
                let written = places.iter().filter(|(_, flags)| flags & engine::spec::key::RO == 0);
                invalidate_own(&self.shared, connection.id, &mut written.map(|(place, _)| args[*place]));
            }
            if remembers && spec.has(flag::READONLY | flag::SCRIPT) {
                let places = spec.key_positions(args).unwrap_or_default();
                remember(&self.shared, connection.id, &mut places.iter().map(|place| args[*place]));
                connection.client.caches_scripts.fetch_or(spec.has(flag::SCRIPT), Ordering::Relaxed);
            }
            if let Handler::Script(ScriptCommand::Eval { is_sha: false, .. }) = spec.command.run {
                engine::script::run::keep(&self.shared.engine, args[1]);
            }
        }
        session.is_caching = false;
    }

    pub(super) fn new_answer(&self, connection: &Rc<Connection<E>>, number: u64, to: To) -> Answer<E> {
        Answer {
            connection: connection.clone(),
            number,
            part: None,
            page: None,
            to,
            is_read: true,
            is_own: true,
            is_watch: false,
            kind: Kind::Command,
            asker: None,
            since: self.shared.env.now().mono,
            tries: 0,
            bytes: 0,
        }
    }

    /// Keeps a place for the answer to a command.
    pub(super) fn expect_answer(&self, connection: &Rc<Connection<E>>, spec: &Spec, to: To) -> Answer<E> {
        let number = connection.routed().expect();
        if connection.session.borrow_mut().end_reply() {
            connection.await_answer(number, self.released());
        }
        if is_watch(spec) {
            connection.routed().has_watched.set(true);
            begin_watch(
                &mut connection.session.borrow_mut(),
                &self.shared.engine,
                &self.shared.settings().engine,
            );
        }
        let answer = self.new_answer(connection, number, to);
        if !spec.has(flag::READONLY | flag::PUBSUB) && connection.session.borrow().is_subscribed() {
            connection.routed().caught_up.has_written.set(true);
        }
        if matches!(spec.command.run, Handler::Script(_) | Handler::Flow(FlowCommand::Exec)) {
            connection.routed().caught_up.may_have_published.set(true);
        }
        Answer {
            is_read: spec.has(flag::READONLY) || is_watch(spec),
            // A write that CLIENT PAUSE holds up must not stand before the reads of others, or before UNPAUSE.
            is_own: is_alone(spec)
                || self.has_own_links(connection)
                || self.shared.pause.holds_writes(answer.since),
            is_watch: is_watch(spec),
            ..answer
        }
    }

    /// Sends a command to whom the plan says. `raw`: as it came.
    pub(crate) fn send_away(
        self: &Rc<Self>,
        connection: &Rc<Connection<E>>,
        view: &ClusterView,
        (spec, args, raw): (&'static Spec, Args, &[u8]),
        plan: Plan,
    ) {
        if spec.has(flag::LOGGED) {
            // The other nodes see only the address of this one.
            crate::observe::audit::command(&connection.client, spec, args);
        }
        self.note_away(connection, std::iter::once((spec, args)));
        let mut answer = self.expect_answer(connection, spec, To::Slot(Slot::default())).under_way(raw.len());
        let waits = spec.has(flag::BLOCKING) && wait_of(spec, args).is_some();
        if waits {
            answer.kind = Kind::Wait(answer.since);
            connection.client.waits_away.store(true, Ordering::Relaxed);
            connection.routed().blocked.replace(Some((spec, args.iter().map(|arg| arg.to_vec()).collect())));
        }
        if (waits || spec.has(flag::WAITS)) && connection.session.borrow().takes_pushes() {
            connection.routed().lacks_place.set(connection.give_up_place(answer.number));
        }
        let (dry_run, must_wait) = {
            let session = connection.session.borrow();
            match self.is_spanning(view, spec, &plan) {
                // Its hold checks the permissions.
                true => (None, true),
                false => (
                    dry_run(&session, spec, args, &plan),
                    must_run_alone(&session, spec, &plan) || moves_by_keys(view, spec, args),
                ),
            }
        };
        if must_wait || answer.is_own && !self.has_own_links(connection) {
            connection.client.command.store(spec.id + 1, Ordering::Relaxed);
            self.await_answers(connection, waits || spec.has(flag::WAITS));
        }
        match dry_run {
            Some(dry_run) => {
                let (args, raw) = (args.iter().map(|arg| arg.to_vec()).collect(), raw.to_vec());
                spawn_local(self.clone().send_if_allowed(dry_run, (spec, args, raw), answer));
            }
            None => self.send_by_plan(view, (spec, args, raw), &plan, answer),
        }
    }

    async fn send_if_allowed(
        self: Rc<Self>,
        dry_run: DryRun,
        (spec, args, raw): (&'static Spec, Vec<Vec<u8>>, Vec<u8>),
        mut answer: Answer<E>,
    ) {
        let verdict = dry_run.ask(&self.shared).await;
        let view = verdict.and_then(|()| self.shared.view.load_full().ok_or(Error::CLUSTER_DOWN.to_string()));
        match view {
            Ok(view) => {
                let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
                // Slots may have moved meanwhile.
                let plan = Plan::of(&view, spec, &args);
                answer.since = self.shared.env.now().mono;
                self.send_by_plan(&view, (spec, &args, &raw), &plan, answer);
                self.router.links.flush();
            }
            Err(text) => self.answer_later(answer, &error_reply(&text)),
        }
    }

    pub(super) fn send_by_plan(
        self: &Rc<Self>,
        view: &ClusterView,
        (spec, args, raw): (&'static Spec, Args, &[u8]),
        plan: &Plan,
        mut answer: Answer<E>,
    ) {
        let owned = || args.iter().map(|arg| arg.to_vec()).collect();
        match *plan {
            Plan::At(slot) => {
                answer.to = To::Slot(slot);
                self.send_or_hold(view, raw, 1, answer);
            }
            Plan::Pages(slot) => {
                (answer.to, answer.page) = (To::Slot(slot), Some(Box::new(Page::new(args))));
                self.send_or_hold(view, raw, 1, answer);
            }
            Plan::Parts(..) if self.is_spanning(view, spec, plan) => {
                self.send_spanning(Spanning { raw: raw.to_vec(), count: 1, answer });
            }
            Plan::Parts(ref all, how) => {
                let keys = all.iter().map(|part| part.keys.clone()).collect();
                let parts = Parts::of(&answer, how, keys, 0, DOWN);
                for (place, part) in all.iter().enumerate() {
                    let mut bytes = Vec::new();
                    encode_command(&part.words(spec, args), &mut bytes);
                    self.send_or_hold(view, &bytes, 1, answer.part(To::Slot(part.slot), &parts, place));
                }
            }
            Plan::Everywhere(how) => self.send_everywhere(view, (spec, args, raw), how, answer),
            Plan::CrossSlot if !runs_on_copies(spec) => {
                self.answer_later(answer, &error_reply(&Error::CrossSlot.to_string()))
            }
            Plan::Together(_) | Plan::CrossSlot if wait_of(spec, args).is_none() => {
                let across = Across::new(vec![(spec, owned())], true, Vec::new(), answer);
                spawn_local(self.clone().run_across(across));
            }
            Plan::InTurn(_) | Plan::Together(_) | Plan::CrossSlot => {
                let is_whole = !matches!(plan, Plan::InTurn(_));
                spawn_local(self.clone().run_in_turn(spec, owned(), is_whole, answer));
            }
            Plan::Here => unreachable!("this way leads not away"),
        }
    }
}
