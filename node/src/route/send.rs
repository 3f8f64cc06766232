//! Commands on their way to other nodes.

use super::answer::{Answer, Parts, To, Unrun};
use super::dry_run::DryRun;
use super::link::Link;
use super::pages::Page;
use crate::env::Env;
use crate::observe;
use crate::shared::invalidate::remember;
use crate::worker::Worker;
use crate::worker::connection::{Connection, Phase};
use engine::execute::away::{Join, Plan};
use engine::execute::session::ReplyMode;
use engine::spec::{FlowCommand, Handler, flag};
use engine::{Args, Error, Ran, Session, Spec};
use proto::resp::{Reply, encode_command};
use proto::{ClusterView, NodeId, Slot};
use std::rc::Rc;

/// What may take long, or leaves something at the node: it goes over a link that its client has alone.
const OWN_LINK: u64 = flag::LONG | flag::BLOCKING | flag::SCRIPT | flag::WAITS;

/// Whether a command has a link for itself. Its client's next one waits for the answer.
pub fn is_alone(spec: &Spec) -> bool {
    spec.has(OWN_LINK) || is_watch(spec)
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
    pub(crate) fn await_answers(&self, connection: &Connection<E>, is_blocked: bool) {
        connection.routed().wait();
        connection.set_phase(Phase::Waiting);
        self.postpone(connection, is_blocked);
    }

    /// Shows a command to clients that monitor this node, and keeps in mind what its client caches: it is told when that changes, here,
    /// by whoever owns the key.
    #[cold]
    fn note_away(&self, connection: &Connection<E>, spec: &'static Spec, args: Args) {
        let mut session = connection.session.borrow_mut();
        if self.shared.observe.report_ticks() == 0 {
            let ran = Ran { spec, args, ticks: 0, db: session.db, is_script: false, is_waiting: false };
            observe::monitor::show(&self.shared, &connection.client, &ran);
        }
        if session.remembers_keys() && spec.has(flag::READONLY) {
            let places = spec.key_positions(args).unwrap_or_default();
            remember(&self.shared, connection.id, &mut places.iter().map(|place| args[*place]));
        }
        session.is_caching = false;
    }

    /// Keeps a place for the answer to a command.
    fn expect_answer(&self, connection: &Rc<Connection<E>>, spec: &Spec, to: To) -> Answer<E> {
        let number = connection.routed().expect();
        let mut session = connection.session.borrow_mut();
        let is_silent = match session.reply_mode {
            ReplyMode::On | ReplyMode::SkipNext => false,
            ReplyMode::Off => true,
            ReplyMode::Skip => {
                session.reply_mode = ReplyMode::On;
                true
            }
        };
        if !is_silent {
            connection.await_answer(number, self.released());
        }
        Answer {
            connection: connection.clone(),
            number,
            part: None,
            page: None,
            to,
            is_read: spec.has(flag::READONLY),
            is_own: is_alone(spec),
            is_watch: is_watch(spec),
            since: self.shared.env.now().mono,
            tries: 0,
            bytes: 0,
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
        if self.shared.observe.report_ticks() == 0 || connection.session.borrow().tracking().is_some() {
            self.note_away(connection, spec, args);
        }
        let answer = self.expect_answer(connection, spec, To::Slot(Slot::default())).under_way(raw.len());
        let dry_run = dry_run(&connection.session.borrow(), spec, args, &plan);
        let must_wait = is_alone(spec) || dry_run.is_some();
        match dry_run {
            Some(dry_run) => {
                let (args, raw) = (args.iter().map(|arg| arg.to_vec()).collect(), raw.to_vec());
                tokio::task::spawn_local(self.clone().send_if_allowed(dry_run, (spec, args, raw), answer));
            }
            None => self.send_by_plan(connection, view, (spec, args, raw), &plan, answer),
        }
        if must_wait {
            self.await_answers(connection, spec.has(flag::BLOCKING));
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
                self.send_by_plan(&answer.connection.clone(), &view, (spec, &args, &raw), &plan, answer);
                self.flush_links();
            }
            Err(text) => {
                let mut reply = Reply::new(false);
                reply.error(&text);
                self.answer_later(answer, reply.as_bytes());
            }
        }
    }

    fn send_by_plan(
        self: &Rc<Self>,
        connection: &Rc<Connection<E>>,
        view: &ClusterView,
        (spec, args, raw): (&'static Spec, Args, &[u8]),
        plan: &Plan,
        mut answer: Answer<E>,
    ) {
        match *plan {
            Plan::At(slot) => {
                answer.to = To::Slot(slot);
                self.send_or_hold(view, raw, 1, answer);
            }
            Plan::Pages(slot) => {
                (answer.to, answer.page) = (To::Slot(slot), Some(Box::new(Page::new(args))));
                self.send_or_hold(view, raw, 1, answer);
            }
            Plan::Parts(ref all, how) => {
                let parts = self.parts(connection, how, all.iter().map(|part| part.keys.clone()).collect());
                for (place, part) in all.iter().enumerate() {
                    let (mut bytes, words) = (Vec::new(), part.args.iter().map(|i| args[*i]));
                    encode_command(&words.collect::<Vec<_>>(), &mut bytes);
                    self.send_or_hold(view, &bytes, 1, answer.part(To::Slot(part.slot), &parts, place));
                }
            }
            Plan::Everywhere(Join::Min) => self.send_wait(connection, view, (args, raw), answer),
            Plan::Everywhere(how) => {
                // Scripts are kept by each node for itself.
                let is_here = |id| id == view.myself && !spec.has(flag::WRITE | flag::WHOLE_DB);
                let nodes = view.nodes.iter().filter(|n| n.serves_slots() || is_here(n.id)).map(|n| n.id);
                self.send_to_all(connection, view, raw, answer, how, &nodes.collect::<Vec<_>>());
            }
            Plan::Here | Plan::CrossSlot => unreachable!("these ways lead not away"),
        }
    }

    fn parts(&self, connection: &Connection<E>, how: Join, keys: Vec<Vec<usize>>) -> Rc<Parts> {
        Parts::new(how, keys, self.shared.env.rand(), connection.session.borrow().is_resp3)
    }

    fn send_to_all(
        self: &Rc<Self>,
        connection: &Connection<E>,
        view: &ClusterView,
        raw: &[u8],
        answer: Answer<E>,
        how: Join,
        nodes: &[NodeId],
    ) {
        let parts = self.parts(connection, how, vec![Vec::new(); nodes.len()]);
        for (place, node) in nodes.iter().enumerate() {
            self.send_or_hold(view, raw, 1, answer.part(To::Node(*node), &parts, place));
        }
    }

    /// WAIT is about what the client has written, wherever that was.
    fn send_wait(
        self: &Rc<Self>,
        connection: &Rc<Connection<E>>,
        view: &ClusterView,
        (args, raw): (Args, &[u8]),
        answer: Answer<E>,
    ) {
        connection.routed().note_written_here(view, connection.session.borrow().written);
        match connection.routed().take_written(view) {
            Some(nodes) if nodes.is_empty() => {
                self.send_to_all(connection, view, raw, answer, Join::Min, &[view.my_primary()]);
            }
            Some(nodes) => self.send_to_all(connection, view, raw, answer, Join::Min, &nodes),
            None => {
                // WAITAOF, which has an argument more, answers with two numbers.
                let nobody: &[u8] = if args.len() > 3 { b"*2\r\n:0\r\n:0\r\n" } else { b":0\r\n" };
                self.answer_later(answer, nobody);
            }
        }
    }

    /// Sends the client's transaction whole.
    pub(crate) fn send_transaction(
        self: &Rc<Self>,
        connection: &Rc<Connection<E>>,
        view: &ClusterView,
        exec: &Spec,
        to: To,
    ) {
        let multi = connection.session.borrow_mut().multi.take().expect("EXEC was sent in a transaction");
        let mut bytes = Vec::new();
        encode_command(&["MULTI"], &mut bytes);
        multi.queue.iter().for_each(|(_, args)| encode_command(args, &mut bytes));
        encode_command(&["EXEC"], &mut bytes);
        let replies = multi.queue.len() + 2;
        let answer = Answer {
            is_read: multi.common_flags() & flag::READONLY != 0,
            is_own: to == To::Watched || multi.flags() & OWN_LINK != 0,
            ..self.expect_answer(connection, exec, to)
        }
        .under_way(bytes.len());
        let watching: Option<Rc<Link<E>>> = connection.routed().watching.take();
        match watching {
            // One that has ended has forgotten what it watched.
            Some(link) if link.has_ended() => {
                self.hold_back(Unrun { answer, bytes, replies, refusal: Vec::new(), is_written: false });
            }
            Some(link) => {
                link.is_watching.set(false);
                connection.routed().writes_at(view, link.key.node);
                self.send_over(&link, &bytes, replies, answer);
            }
            None => self.send_or_hold(view, &bytes, replies, answer),
        }
        self.await_answers(connection, false);
    }
}
