//! Transactions at other nodes. One whose keys have one owner is sent whole (F9). One over several shards has its slots held at all of
//! them before any part runs ([`super::holding`]). If one of its commands cannot be split, all run on copies ([`super::on_copies`]).

use super::answer::{Answer, Heard, Kind, To, Unrun};
use super::ask::{error_reply, hop};
use super::hold::{LOOK, last_word, target};
use super::holding::{EXEC, Holding, Offer, reply_of};
use super::link::{ASIDE, End, Link};
use super::send::OWN_LINK;
use super::shares::{MovedKeys, Queue, Share, Shares, Unshared};
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::worker::Worker;
use crate::worker::connection::Connection;
use engine::execute::away::by_key;
use engine::execute::transaction::{has_home_changed, unwatch};
use engine::spec::flag;
use engine::{Error, Session, Spec};
use proto::{ClusterView, Mono, NodeId, Slot};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// A transaction over several shards.
pub(super) struct Across<E: Env> {
    pub queue: Queue,
    /// It is one command that was sent without MULTI.
    pub is_command: bool,
    /// It has the commands of several clients: see [`super::group_commit`].
    pub is_of_group: bool,
    /// Links to the nodes that watch keys for it.
    pub watching: Vec<Rc<Link<E>>>,
    pub answer: Answer<E>,
    /// An attempt is in commandstats and the logs already.
    pub is_reported: Arc<AtomicBool>,
    /// Of the first attempt, or of the last one during CLIENT PAUSE.
    begun: Cell<Mono>,
}

/// Why an attempt has not come to the reply of a transaction that ran.
pub(super) enum Stop {
    /// Nothing has run, and the client gets this.
    Answer(Vec<u8>),
    /// Nothing has run, and another attempt may go better. What a node has said.
    Again(Vec<u8>),
    /// Some parts may have run.
    Lost,
}

impl<E: Env> Worker<E> {
    /// Sends the client's transaction: whole if `to` says where.
    pub(crate) fn send_transaction(
        self: &Rc<Self>,
        connection: &Rc<Connection<E>>,
        view: &ClusterView,
        exec: &Spec,
        to: Option<To>,
    ) {
        let multi = connection.session.borrow_mut().multi.take().expect("EXEC was sent in a transaction");
        self.note_away(connection, multi.queue.iter().map(|(spec, args)| (*spec, &args[..])));
        let answer = self.expect_answer(connection, exec, to.unwrap_or(To::Watched));
        let answer = Answer {
            is_read: multi.common_flags() & flag::READONLY != 0,
            is_own: to == Some(To::Watched)
                || multi.flags() & OWN_LINK != 0
                || self.has_own_links(connection)
                || self.shared.pause.holds_writes(answer.since),
            kind: Kind::Transaction,
            ..answer
        }
        .under_way(multi.bytes);
        let watching = connection.routed().watching.take();
        self.await_answers(connection, false);
        if self.end_watch_here(&mut connection.session.borrow_mut()) {
            watching.iter().for_each(|link| link.close(End::Unrun));
            return self.answer_later(answer, connection.nil());
        }
        if to.is_none() {
            let across = Across::new(multi.queue, false, watching, answer);
            return drop(spawn_local(self.clone().run_across(across)));
        }
        let mut share = Share::default();
        multi.queue.iter().for_each(|(spec, args)| _ = share.push(&self.shared.engine, spec, args));
        let (mut bytes, queued) = share.queued(false);
        bytes.extend_from_slice(EXEC);
        let replies = queued + 1;
        match watching.first() {
            // One that has ended has forgotten what it watched.
            Some(link) if link.has_ended() => {
                self.hold_back(Unrun { answer, bytes, replies, refusal: Vec::new(), is_written: false });
            }
            Some(link) => {
                link.is_watching.set(false);
                connection.routed().writes_at(view, link.key.node);
                self.send_over(link, &bytes, replies, answer);
            }
            None => self.send_or_hold(view, &bytes, replies, answer),
        }
    }

    /// Ends a client's WATCH at this node. True: its transaction must not run.
    fn end_watch_here(&self, session: &mut Session) -> bool {
        let Some(watches) = &session.watches else { return false };
        let engine = &self.shared.engine;
        // F9: it has sent WATCH before this node could route, such as during loading. No owner has watched these keys.
        let is_broken =
            !watches.keys.is_empty() || has_home_changed(session, engine, &self.shared.settings().engine);
        unwatch(session, engine);
        is_broken
    }

    pub(super) async fn run_across(self: Rc<Self>, across: Across<E>) {
        match self.reply_to(&across).await {
            Some(reply) => self.answer_later(across.answer, &reply),
            None => self.disconnect(&across.answer.connection),
        }
    }

    /// Carries it out. `None`: some parts may have run, or its client is gone.
    pub(super) async fn reply_to(self: &Rc<Self>, across: &Across<E>) -> Option<Vec<u8>> {
        self.reply_since(across, self.shared.env.now().mono).await
    }

    /// As [`Worker::reply_to`], with `router-hold` counted from `begun`.
    pub(super) async fn reply_since(self: &Rc<Self>, across: &Across<E>, begun: Mono) -> Option<Vec<u8>> {
        let connection = &across.answer.connection;
        across.begun.set(begun);
        let outcome = loop {
            let mut links = Vec::new();
            let outcome = self.attempt(across, &mut links).await;
            self.end_attempt(across, &links, outcome.is_ok());
            let now = self.shared.env.now().mono;
            if self.shared.pause.holds_writes(now) {
                across.begun.set(now);
            }
            match outcome {
                Err(Stop::Again(_)) if connection.is_closed() => return None,
                Err(Stop::Again(refusal)) if across.time_left(self).is_zero() => {
                    break Err(Stop::Answer(last_word(&refusal)));
                }
                Err(Stop::Again(_)) => tokio::time::sleep(LOOK * 2).await,
                outcome => break outcome,
            }
        };
        for link in &across.watching {
            link.is_watching.set(false);
            if outcome.is_err() {
                link.close(End::Unrun);
            }
        }
        match outcome {
            Ok(reply) | Err(Stop::Answer(reply)) => Some(reply),
            Err(Stop::Again(_) | Stop::Lost) => None,
        }
    }

    /// Frees the slots of an attempt that has not run, and leaves its links to others.
    pub(super) fn end_attempt(&self, across: &Across<E>, links: &[Rc<Link<E>>], has_run: bool) {
        for link in links {
            link.is_committing.set(false);
            link.is_left.set(true);
            if across.answer.connection.is_closed() {
                link.close(End::Unrun);
            } else if !has_run {
                self.release(&across.answer, link);
            }
        }
        self.router.links.flush();
    }

    /// Splits a transaction. For a command such as MSET it first finds the keys of slots that move key by key.
    async fn shares_of(
        self: &Rc<Self>,
        across: &Across<E>,
        view: &ClusterView,
    ) -> Result<Result<Shares, Unshared>, Stop> {
        let engine = &self.shared.engine;
        if across.is_command && !view.hints.is_empty() {
            let (spec, args) = &across.queue[0];
            let args = Vec::from_iter(args.iter().map(Vec::as_slice));
            if by_key(spec, &args).is_some() {
                let mut moved = MovedKeys::new();
                for place in spec.key_positions(&args).unwrap_or_default() {
                    if self.has_moved(across, view, args[place]).await? {
                        moved.insert(args[place].to_vec());
                    }
                }
                return Ok(Shares::of_moving_keys(engine, view, (spec, &args), &moved));
            }
        }
        Ok(Shares::of(engine, view, &across.queue, across.is_command))
    }

    /// Whether the owner of a key answers ASK. Such a key never comes back, and the hold checks that the others are still there.
    async fn has_moved(
        self: &Rc<Self>,
        across: &Across<E>,
        view: &ClusterView,
        key: &[u8],
    ) -> Result<bool, Stop> {
        let slot = Slot::of_key(key);
        if view.hint(slot).is_none() {
            return Ok(false);
        }
        let link = across.link_to(self, target(view, To::Slot(slot), b"").ok_or(Stop::Again(Vec::new()))?);
        let heard = self.ask_link(&across.answer, &link, &hop(&[b"NOW", b"CLUSTER", b"AWAIT", key]), 1);
        self.router.links.flush();
        match heard.await {
            Heard::Unrun(refusal) if refusal.starts_with(b"-ASK ") => Ok(true),
            heard => reply_of(heard).map(|_| false),
        }
    }

    /// `links`: gets those that are used, in the order of the shards.
    pub(super) async fn attempt(
        self: &Rc<Self>,
        across: &Across<E>,
        links: &mut Vec<Rc<Link<E>>>,
    ) -> Result<Vec<u8>, Stop> {
        let Across { queue, is_command, watching, answer, .. } = across;
        let (connection, again) = (&answer.connection, || Stop::Again(Vec::new()));
        let view = self.shared.view.load_full().filter(|_| !connection.is_closed()).ok_or_else(again)?;
        if watching.iter().any(|link| link.has_ended()) {
            return Err(Stop::Answer(connection.nil().to_vec()));
        }
        if self.shared.state.commits.is_closed() {
            return Err(again());
        }
        if *is_command && queue[0].0.has(flag::FIRST_KEY) {
            return self.attempt_pop(across, &view, links).await;
        }
        let mut shares = match self.shares_of(across, &view).await? {
            Ok(shares) => shares,
            Err(Unshared::NoOwner) => return Err(again()),
            Err(Unshared::Refused(Error::CrossSlot)) => {
                return super::on_copies::attempt(self, across, &view, links).await;
            }
            Err(Unshared::Refused(error)) => return Err(Stop::Answer(error_reply(&error.to_string()))),
        };
        // What a node watched that is gone or replaced counts as changed (F9).
        if watching.iter().any(|link| shares.of_node(&view, link.key.node).is_none()) {
            return Err(Stop::Answer(connection.nil().to_vec()));
        }
        links.extend(shares.nodes().map(|node| across.link_to(self, node)));
        let holding = Holding::new(self, across, links);
        self.hold_shares(&holding, &shares, *is_command && shares.can_be_implicit(&view)).await?;
        let of_shards = holding.commit(&view, &[], &shares.may_write()).await?;
        let replies = shares.replies_to_exec(&of_shards).ok_or(Stop::Lost)?;
        let reply = replies.to(0..queue.len(), self.shared.env.rand(), connection.is_resp3());
        if !is_command {
            return Ok([format!("*{}\r\n", queue.len()).into_bytes(), reply].concat());
        }
        // A key has expired since the probe, and the other parts have run.
        let is_partial =
            reply.starts_with(b"-") && links.len() > 1 && !queue[0].0.has(flag::WHOLE_DB | flag::READONLY);
        if is_partial { Err(Stop::Lost) } else { Ok(reply) }
    }

    /// Queues each share at its primary, and holds its slots there.
    pub(super) async fn hold_shares(
        &self,
        holding: &Holding<'_, E>,
        shares: &Shares,
        is_implicit: bool,
    ) -> Result<(), Stop> {
        let offer = |(_, share): &(_, Share)| Offer { queue: share.queued(is_implicit), then: Vec::new() };
        let offers = Vec::from_iter(shares.by_shard.values().map(offer));
        if !self.shared.env.lacks_rule("F10") {
            return holding.take(&offers).await.map(drop);
        }
        for (at, Offer { queue: (bytes, replies), .. }) in offers.iter().enumerate() {
            drop(holding.ask(at, bytes, *replies));
        }
        Ok(())
    }
}

impl<E: Env> Across<E> {
    pub fn new(queue: Queue, is_command: bool, watching: Vec<Rc<Link<E>>>, answer: Answer<E>) -> Across<E> {
        Across {
            queue,
            is_command,
            is_of_group: false,
            watching,
            is_reported: Arc::default(),
            begun: Cell::new(answer.since),
            answer,
        }
    }

    /// Whose links it uses. Its EXEC must not end a WATCH that the client has sent for a transaction of its own.
    pub fn client(&self) -> u64 {
        let connection = &self.answer.connection;
        if connection.routed().watching.borrow().is_empty() { connection.id } else { connection.id | ASIDE }
    }

    pub fn link_to(&self, worker: &Rc<Worker<E>>, node: NodeId) -> Rc<Link<E>> {
        let watched = self.watching.iter().find(|link| link.key.node == node).cloned();
        watched
            .unwrap_or_else(|| worker.router.links.of(worker, &self.answer.connection, node, self.client()))
    }

    pub fn hold_command(&self, verb: &[u8]) -> Vec<u8> {
        let is_probed = self.is_command && self.queue[0].0.has(flag::ALL_OR_NOTHING);
        if is_probed { hop(&[verb, b"PROBE"]) } else { hop(&[verb]) }
    }

    /// The reply if an owner refuses it as a whole.
    pub fn refusal(&self, text: &str) -> Vec<u8> {
        match self.is_command {
            true => error_reply(text),
            false => error_reply(&format!("EXECABORT Transaction discarded because of: {text}")),
        }
    }

    /// Of `router-hold`.
    pub fn time_left(&self, worker: &Worker<E>) -> Duration {
        let hold = Duration::from_millis(worker.shared.settings().router_hold_ms);
        hold.saturating_sub(worker.shared.env.now().mono.since(self.begun.get()))
    }

    /// Half of its time is for slots that move to one shard, and the other half for copies if they do not.
    pub fn may_wait_for_a_move(&self, worker: &Worker<E>) -> bool {
        self.time_left(worker) * 2 > Duration::from_millis(worker.shared.settings().router_hold_ms)
    }
}
