//! Reads of several shards at one moment, without holds (F17). Each owner gives the version of the slots, and then the replies. When
//! all have answered, each is asked for the version again. If none has changed, all replies were true between the two rounds.
//!
//! So readers of a popular key do not wait for each other, and use the links that all clients share.

use super::answer::{Heard, UNREAD_BYTES_MAX};
use super::ask::hop;
use super::hold::LOOK;
use super::shares::Shares;
use super::spanning::Spanning;
use crate::env::Env;
use crate::worker::Worker;
use std::rc::Rc;

impl<E: Env> Worker<E> {
    pub(super) async fn read_snapshot(self: Rc<Self>, spanning: Spanning<E>) {
        let connection = &spanning.answer.connection;
        while connection.is_behind() && !connection.is_closed() {
            tokio::time::sleep(5 * LOOK).await;
        }
        match self.try_snapshot(&spanning).await {
            Some(replies) => self.answer_spanning(spanning, replies),
            None if spanning.count == 1 => self.commit_in_group(spanning),
            None => self.run_separately(spanning),
        }
    }

    /// `None`: a slot has changed, an owner has refused, or the replies to a pipeline are too large to be kept.
    pub(super) async fn try_snapshot(
        self: &Rc<Self>,
        Spanning { raw, count, answer }: &Spanning<E>,
    ) -> Option<Vec<u8>> {
        let view = self.shared.view.load_full().filter(|_| !answer.connection.is_closed())?;
        let mut shares = Shares::default();
        let commands = shares.add_pipeline(&self.shared.engine, &view, raw)?;
        let bytes_max = if *count > 1 { UNREAD_BYTES_MAX / shares.by_shard.len() } else { usize::MAX };
        let is_own = self.has_own_links(&answer.connection);
        let (mut owners, mut reads) = (Vec::new(), Vec::new());
        for (node, share) in shares.by_shard.values() {
            let (link, question) =
                (self.link(&answer.connection, *node, is_own), hop(&[b"VERSION", &share.slots]));
            if !link.is_ordered.get() {
                // After ASK the other replies would still come.
                return None;
            }
            let bytes = [&question[..], &share.commands].concat();
            reads.push(self.ask_link(answer, &link, &bytes, 1 + share.count));
            link.keep_all_replies(bytes_max);
            owners.push((link, question));
        }
        let read = self.replies_of(reads).await?;
        let checks = owners.iter().map(|(link, question)| self.ask_link(answer, link, question, 1));
        let versions = self.replies_of(checks.collect()).await?;
        let mut of_shards = Vec::new();
        for (replies, version) in read.iter().zip(&versions) {
            let (before, replies) = replies.split_at(memchr::memchr(b'\n', replies)? + 1);
            if !before.starts_with(b":") || before != version && !self.shared.env.lacks_rule("F17") {
                return None;
            }
            of_shards.push(replies);
        }
        Some(shares.replies(of_shards)?.to(commands, 0, answer.connection.is_resp3()))
    }

    async fn replies_of(&self, asked: Vec<impl Future<Output = Heard>>) -> Option<Vec<Vec<u8>>> {
        self.flush_links_soon();
        let mut replies = Vec::with_capacity(asked.len());
        for heard in asked {
            let Heard::Reply(reply) = heard.await else { return None };
            replies.push(reply);
        }
        Some(replies)
    }
}
