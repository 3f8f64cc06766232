//! Transactions at other nodes. One whose keys have one owner is sent whole (F9). One over several shards has its slots held at all of
//! them before any part runs (F10): first at all at once, and if one of them is busy, one after the other in the order of their ids.
//!
//! Invariant: EXEC goes to all shards in one pass, or to none.

use super::answer::{Answer, Heard, Kind, To, Unrun};
use super::ask::{OLDER_NODE, error_reply, hop, is_nil};
use super::hold::{LOOK, last_word};
use super::link::{ASIDE, End, Link};
use super::on_copies::{is_eval, runs_on_copies};
use super::send::OWN_LINK;
use super::shares::{Queue, Share, Shares, Unshared, list_of};
use crate::env::Env;
use crate::peer::older;
use crate::worker::Worker;
use crate::worker::connection::Connection;
use engine::execute::hop::HOLD_MAX;
use engine::spec::flag;
use engine::{Error, Spec};
use futures_util::future::join_all;
use proto::{ClusterView, Mono};
use std::rc::Rc;
use std::time::Duration;

const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";
/// EXEC is sent only if all holds were taken within this time. The rest of [`HOLD_MAX`] is for its way.
const TAKING_MAX: Duration = Duration::from_millis(HOLD_MAX.as_millis() as u64 / 2);
const HELD_BY_OTHERS: &[u8] =
    b"-TRYAGAIN The slots of the transaction could not be held at all shards in time\r\n";

/// A transaction over several shards.
pub(super) struct Across<E: Env> {
    pub queue: Queue,
    /// It is one command that was sent without MULTI.
    pub is_command: bool,
    /// Links to the nodes that watch keys for it.
    pub watching: Vec<Rc<Link<E>>>,
    pub answer: Answer<E>,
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
                || self.has_own_links(connection),
            kind: Kind::Transaction,
            ..answer
        }
        .under_way(multi.bytes);
        let watching = connection.routed().watching.take();
        self.await_answers(connection, false);
        if to.is_none() {
            let across = Across { queue: multi.queue, is_command: false, watching, answer };
            return drop(tokio::task::spawn_local(self.clone().run_across(across)));
        }
        let mut share = Share::default();
        multi.queue.iter().for_each(|(spec, args)| _ = share.push(&self.shared.engine, spec, args));
        let (mut bytes, queued) = share.queued();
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

    pub(super) async fn run_across(self: Rc<Self>, across: Across<E>) {
        let connection = across.answer.connection.clone();
        let hold = Duration::from_millis(self.shared.settings().router_hold_ms);
        let begun = self.shared.env.now().mono;
        let outcome = loop {
            let mut links = Vec::new();
            let outcome = self.attempt(&across, &mut links).await;
            for link in &links {
                link.is_committing.set(false);
                match connection.is_closed() {
                    true => link.close(End::Unrun),
                    false if outcome.is_err() => self.release(&across.answer, link),
                    false => {}
                }
            }
            self.flush_links();
            match outcome {
                Err(Stop::Again(_)) if connection.is_closed() => return,
                Err(Stop::Again(refusal)) if self.shared.env.now().mono.since(begun) > hold => {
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
            Ok(reply) | Err(Stop::Answer(reply)) => self.answer_later(across.answer, &reply),
            Err(_) => self.disconnect(&connection),
        }
    }

    /// `links`: gets those that are used, in the order of the shards.
    pub(super) async fn attempt(
        self: &Rc<Self>,
        across: &Across<E>,
        links: &mut Vec<Rc<Link<E>>>,
    ) -> Result<Vec<u8>, Stop> {
        let Across { queue, is_command, watching, answer } = across;
        let (connection, again) = (&answer.connection, || Stop::Again(Vec::new()));
        let view = self.shared.view.load_full().filter(|_| !connection.is_closed()).ok_or_else(again)?;
        if watching.iter().any(|link| link.has_ended()) {
            return Err(Stop::Answer(connection.nil().to_vec()));
        }
        if self.shared.state.commits.is_closed() {
            return Err(again());
        }
        let mut shares = match Shares::of(&self.shared.engine, &view, queue, *is_command) {
            Ok(shares) => shares,
            Err(Unshared::NoOwner) => return Err(again()),
            Err(Unshared::Refused(Error::CrossSlot))
                if queue.iter().any(|(spec, _)| is_eval(spec) || *is_command && runs_on_copies(spec)) =>
            {
                return self.attempt_on_copies(across, &view, links).await;
            }
            Err(Unshared::Refused(error)) => return Err(Stop::Answer(error_reply(&error.to_string()))),
        };
        // What a node watched that is gone or replaced counts as changed (F9).
        if watching.iter().any(|link| shares.of_node(&view, link.key.node).is_none()) {
            return Err(Stop::Answer(connection.nil().to_vec()));
        }
        links.extend(shares.by_shard.values().map(|(node, _)| {
            let watched = watching.iter().find(|link| link.key.node == *node);
            watched.cloned().unwrap_or_else(|| self.link_of(connection, *node, across.client()))
        }));
        let queued: Vec<_> = shares.by_shard.values().map(|(_, share)| share.queued()).collect();
        if self.shared.env.lacks_rule("F10") {
            self.queue_anew(across, links, &queued).await?;
        } else if !self.hold_at_once(across, links, &queued).await? {
            // The commands are sent before the time counts: they may be many.
            self.queue_anew(across, links, &queued).await?;
            self.hold_in_order(across, links).await?;
        }
        if connection.is_closed() || links.iter().any(|link| link.has_ended()) {
            return Err(again());
        }
        let of_shards = self.commit(answer, &view, links).await?;
        let replies =
            shares.replies(&of_shards, self.shared.env.rand(), connection.is_resp3()).ok_or(Stop::Lost)?;
        match (is_command, &replies[..]) {
            // A key has expired since the probe, and the other parts have run.
            (true, [reply]) if reply.starts_with(b"-") && links.len() > 1 => Err(Stop::Lost),
            (true, [reply]) => Ok(reply.clone()),
            _ => Ok(list_of(&replies)),
        }
    }

    /// False: one of the shards is busy, or it has taken too long.
    async fn hold_at_once(
        &self,
        across: &Across<E>,
        links: &[Rc<Link<E>>],
        queued: &[(Vec<u8>, usize)],
    ) -> Result<bool, Stop> {
        let (begun, try_hold) = (self.shared.env.now().mono, across.hold_command(b"TRY"));
        let ask = |(link, (bytes, replies)): (_, &(Vec<u8>, usize))| {
            self.ask_link(&across.answer, link, &[&bytes[..], &try_hold].concat(), replies + 1)
        };
        let asked: Vec<_> = links.iter().zip(queued).map(ask).collect();
        self.flush_links();
        let verdict = |(link, heard)| self.verdict(across, link, heard);
        let verdicts: Vec<_> = links.iter().zip(join_all(asked).await).map(verdict).collect();
        let is_held =
            verdicts.into_iter().try_fold(true, |all, verdict| verdict.map(|is_held| all && is_held))?;
        Ok(is_held && self.time_left(begun) > Duration::ZERO)
    }

    /// Frees what is held, and queues the commands again.
    async fn queue_anew(
        &self,
        across: &Across<E>,
        links: &[Rc<Link<E>>],
        queued: &[(Vec<u8>, usize)],
    ) -> Result<(), Stop> {
        let (answer, release) = (&across.answer, hop(&[b"RELEASE"]));
        let ask = |(link, (bytes, replies)): (_, &(Vec<u8>, usize))| {
            self.ask_link(answer, link, &[&release[..], bytes].concat(), replies + 1)
        };
        let asked: Vec<_> = links.iter().zip(queued).map(ask).collect();
        self.flush_links();
        for (link, heard) in links.iter().zip(join_all(asked).await) {
            if !matches!(heard, Heard::Reply(_)) {
                self.verdict(across, link, heard)?;
            }
        }
        Ok(())
    }

    /// Waits for each shard in turn. All routers keep one order, so no two wait for each other.
    async fn hold_in_order(&self, across: &Across<E>, links: &[Rc<Link<E>>]) -> Result<(), Stop> {
        let begun = self.shared.env.now().mono;
        for link in links {
            let asked = self.ask_link(&across.answer, link, &across.hold_command(b"HOLD"), 1);
            self.flush_links();
            match tokio::time::timeout(self.time_left(begun), asked).await {
                Ok(heard) if self.time_left(begun) > Duration::ZERO => {
                    _ = self.verdict(across, link, heard)?
                }
                _ => {
                    link.close(End::Unrun);
                    return Err(Stop::Again(HELD_BY_OTHERS.to_vec()));
                }
            }
        }
        Ok(())
    }

    /// Whether the node of a link holds its slots.
    fn verdict(&self, across: &Across<E>, link: &Rc<Link<E>>, heard: Heard) -> Result<bool, Stop> {
        const ABORTED: &[u8] = b"-EXECABORT Transaction discarded because of: ";
        let reply = match heard {
            Heard::Reply(reply) => reply,
            Heard::Unrun(refusal) => return Err(Stop::Again(refusal)),
            Heard::Unknown => return Err(Stop::Again(Vec::new())),
        };
        Err(Stop::Answer(match (&reply[..], reply.strip_prefix(ABORTED)) {
            (b"+HELD\r\n", _) => return Ok(true),
            (b"+BUSY\r\n", _) => return Ok(false),
            (_, Some(reason)) if across.is_command => [b"-", reason].concat(),
            _ if older::lacks_hop(self.shared.lowest_level([link.key.node]), &reply) => {
                error_reply(OLDER_NODE)
            }
            _ if is_nil(&reply) => across.answer.connection.nil().to_vec(),
            _ => reply,
        }))
    }

    fn time_left(&self, begun: Mono) -> Duration {
        TAKING_MAX.saturating_sub(self.shared.env.now().mono.since(begun))
    }

    /// Sends EXEC to all, and returns their replies.
    async fn commit(
        &self,
        answer: &Answer<E>,
        view: &ClusterView,
        links: &[Rc<Link<E>>],
    ) -> Result<Vec<Vec<u8>>, Stop> {
        let _commit = self.shared.state.commits.begin().ok_or(Stop::Again(Vec::new()))?;
        let ask = |link: &Rc<Link<E>>| {
            link.is_committing.set(true);
            if !answer.is_read {
                answer.connection.routed().writes_at(view, link.key.node);
            }
            self.ask_link(answer, link, EXEC, 1)
        };
        let asked: Vec<_> = links.iter().map(ask).collect();
        self.flush_links();
        let heard = join_all(asked).await;
        let has_none_run = heard.iter().all(|heard| matches!(heard, Heard::Unrun(_)));
        let reply = |heard| match heard {
            Heard::Reply(reply) => Ok(reply),
            _ if answer.is_read || has_none_run => Err(Stop::Again(Vec::new())),
            _ => Err(Stop::Lost),
        };
        heard.into_iter().map(reply).collect()
    }
}

impl<E: Env> Across<E> {
    /// Whose links it uses. Its EXEC must not end a WATCH that the client has sent for a transaction of its own.
    pub fn client(&self) -> u64 {
        let connection = &self.answer.connection;
        if connection.routed().watching.borrow().is_empty() { connection.id } else { connection.id | ASIDE }
    }

    fn hold_command(&self, verb: &[u8]) -> Vec<u8> {
        if self.is_command { hop(&[verb, b"PROBE"]) } else { hop(&[verb]) }
    }
}
