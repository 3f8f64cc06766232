//! KEYS, DBSIZE, RANDOMKEY, FLUSHDB and FLUSHALL at all primaries. Each answers for the slots that it owns. So the answers count only
//! if all knew the same owners, before the command and after it. Otherwise a slot has moved, and all are asked again.
//!
//! A flush is a transaction, so that it divides no other.

use super::answer::{Answer, Heard, To};
use super::ask::{error_reply, hop};
use super::hold::{LOOK, last_word, target};
use super::join::{join, say_if_partial};
use super::link::{Greeting, Link, Refused, greet};
use super::transaction::Across;
use crate::env::Env;
use crate::peer::older;
use crate::shared::Shared;
use crate::worker::Worker;
use engine::execute::away::Join;
use futures_util::future::join_all;
use proto::view::NodeView;
use proto::{ClusterView, FeatureLevel};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const MOVING: &[u8] = b"-TRYAGAIN Slots are on their way to other nodes\r\n";

impl<E: Env> Worker<E> {
    pub(super) async fn run_for_all_keys(
        self: Rc<Self>,
        command: Vec<u8>,
        how: Join,
        drops_indexes: bool,
        answer: Answer<E>,
    ) {
        let hold = Duration::from_millis(self.shared.settings().router_hold_ms);
        let (begun, mut has_begun, mut pause) = (self.shared.env.now().mono, false, LOOK);
        let (answers, has_hints) = loop {
            let Some(view) = self.shared.view.load_full() else { break (vec![last_word(b"")], false) };
            match self.ask_all_shards(&view, &command, &answer, &mut has_begun).await {
                Ok(answers) if answers.is_empty() => break (vec![last_word(b"")], false),
                Ok(answers) => break (answers, !view.hints.is_empty()),
                Err(_) if answer.connection.is_closed() => return,
                Err(_) if self.shared.env.now().mono.since(begun) <= hold => tokio::time::sleep(pause).await,
                // Some of the shards may be empty by now.
                Err(_) if has_begun && !answer.is_read => return self.disconnect(&answer.connection),
                Err(refusal) => break (vec![last_word(&refusal)], false),
            }
            pause = (pause * 2).min(LOOK * 16);
        };
        // A key that moves by itself may be seen twice.
        let how = if how == Join::Lists && has_hints { Join::Distinct } else { how };
        let mut reply = join(how, &answers, &[], self.shared.env.rand(), answer.connection.is_resp3());
        if !answer.is_read {
            say_if_partial(&mut reply, &answers);
        }
        if drops_indexes && !reply.starts_with(b"-") {
            reply = drop_indexes(&self.shared).await.err().unwrap_or(reply);
        }
        self.answer_later(answer, &reply);
    }

    /// `has_begun`: is set when the command is sent. `Err`: what a node has said, if anything.
    async fn ask_all_shards(
        self: &Rc<Self>,
        view: &ClusterView,
        command: &[u8],
        answer: &Answer<E>,
        has_begun: &mut bool,
    ) -> Result<Vec<Vec<u8>>, Vec<u8>> {
        // A key that moves by itself meanwhile is seen at its source, or else at its target.
        let is_source = |node: &&NodeView| view.hints.iter().any(|hint| hint.from == node.id);
        let is_asked =
            |node: &&NodeView| node.serves_slots() || view.hints.iter().any(|hint| hint.to == node.id);
        let (sources, others): (Vec<_>, Vec<_>) = view.nodes.iter().filter(is_asked).partition(is_source);
        let link = |node: &&NodeView| {
            Some(self.link(&answer.connection, target(view, To::Shard(node.shard), b"")?, answer.is_own))
        };
        let links: Vec<_> =
            sources.iter().chain(&others).map(link).collect::<Option<_>>().ok_or_else(Vec::new)?;
        let (owners, expected) = (hop(&[b"OWNERS"]), format!(":{}\r\n", engine::execute::hop::owners(view)));
        let is_agreed = |(link, reply): (&Rc<Link<E>>, Vec<u8>)| {
            reply == expected.as_bytes() || older::lacks_hop(view.lowest_level([link.key.node]), &reply)
        };
        let agree = async || {
            let replies = self.ask_each(answer, &links, &owners).await?;
            if links.iter().zip(replies).all(is_agreed) { Ok(()) } else { Err(MOVING.to_vec()) }
        };
        agree().await?;
        *has_begun = true;
        if !answer.is_read && self.can_flush_at_once(view, answer) {
            let across = Across::new(self.commands_of(command), true, Vec::new(), answer.like(answer.to));
            let reply = self.reply_to(&across).await.ok_or_else(Vec::new)?;
            return agree().await.map(|()| vec![reply]);
        }
        if !answer.is_read {
            links.iter().for_each(|link| answer.connection.routed().writes_at(view, link.key.node));
        }
        let mut answers = self.ask_each(answer, &links[..sources.len()], command).await?;
        answers.extend(self.ask_each(answer, &links[sources.len()..], command).await?);
        agree().await.map(|()| answers)
    }

    /// A node that gets its first slot key by key is no part of a transaction.
    fn can_flush_at_once(&self, view: &ClusterView, answer: &Answer<E>) -> bool {
        let (session, table) = (answer.connection.session.borrow(), &self.shared.engine.table);
        let may_send =
            |name: &[u8]| table.resolve(&[name]).is_ok_and(|spec| session.check(spec, &[name]).is_ok());
        let level = view.lowest_level_of_all();
        view.hints.is_empty()
            && level >= Some(FeatureLevel::WHOLE_CLUSTER)
            && (level >= Some(FeatureLevel::ONE_SERVER) || may_send(b"multi") && may_send(b"exec"))
    }

    async fn ask_each(
        &self,
        answer: &Answer<E>,
        links: &[Rc<Link<E>>],
        command: &[u8],
    ) -> Result<Vec<Vec<u8>>, Vec<u8>> {
        let asked: Vec<_> = links.iter().map(|link| self.ask_link(answer, link, command, 1)).collect();
        self.router.links.flush();
        let reply = |heard| match heard {
            Heard::Reply(reply) => Ok(reply),
            Heard::Unrun(refusal) => Err(refusal),
            Heard::Unknown => Err(Vec::new()),
        };
        join_all(asked).await.into_iter().map(reply).collect()
    }
}

/// As a client of this node's `port` would. `Err`: the reply to the flush.
async fn drop_indexes<E: Env>(shared: &Shared<E>) -> Result<(), Vec<u8>> {
    let drop =
        |index: &Arc<search::Index>| Greeting::Need(vec![b"FT._DROPINDEXIFX".to_vec(), index.name.to_vec()]);
    let commands = Vec::from_iter(shared.engine.search.all().iter().map(drop));
    let myself = shared.view.load().as_ref().map(|view| view.myself).ok_or_else(|| last_word(b""))?;
    let reason = match greet(shared, myself, &commands).await {
        Ok(_) => return Ok(()),
        Err(Refused::Io(error)) => error.to_string(),
        Err(Refused::Denied(reply)) => String::from_utf8_lossy(&reply[1..]).trim_end().to_string(),
    };
    Err(error_reply(&format!("ERR The keys are deleted, but some indexes are not: {reason}")))
}
