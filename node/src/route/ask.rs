//! Questions of a task that carries out one command in several steps. Their answers go to the task, and not to the client.

use super::answer::{Answer, Asker, Heard, Kind, To};
use super::link::Link;
use crate::env::Env;
use crate::worker::Worker;
use proto::Slot;
use proto::resp::{Reply, encode_command};
use std::rc::Rc;
use tokio::sync::oneshot;

/// `CLUSTER HOP` with these words.
pub fn hop(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_command(&[&[b"CLUSTER", b"HOP".as_slice()], words].concat(), &mut bytes);
    bytes
}

pub fn error_reply(text: &str) -> Vec<u8> {
    let mut reply = Reply::new(false);
    reply.error(text);
    reply.take()
}

pub fn is_nil(reply: &[u8]) -> bool {
    matches!(reply, b"$-1\r\n" | b"*-1\r\n" | b"_\r\n")
}

pub const OLDER_NODE: &str =
    "CROSSSLOT The keys are of several shards, and a node of an older release has some of them";

fn question<E: Env>(of: &Answer<E>, to: To) -> (Answer<E>, impl Future<Output = Heard> + use<E>) {
    let (asker, heard): (Asker, _) = oneshot::channel();
    let answer = Answer { asker: Some(asker), is_watch: false, kind: Kind::Command, ..of.like(to) };
    (answer, async { heard.await.unwrap_or(Heard::Unknown) })
}

impl<E: Env> Worker<E> {
    /// Sends commands with so many replies over this link, once. They leave with [`super::links::Links::flush`].
    pub(super) fn ask_link(
        &self,
        of: &Answer<E>,
        link: &Rc<Link<E>>,
        bytes: &[u8],
        replies: usize,
    ) -> impl Future<Output = Heard> + use<E> {
        let (mut answer, heard) = question(of, To::Watched);
        answer.is_own = true;
        match link.has_ended() {
            true => _ = answer.asker.take().map(|asker| asker.send(Heard::Unrun(Vec::new()))),
            false => self.send_over(link, bytes, replies, answer),
        }
        heard
    }

    /// Sends a command to the owner of a slot. It waits for an owner as a client's command does.
    pub(super) async fn ask_owner(self: &Rc<Self>, of: &Answer<E>, slot: Slot, command: &[u8]) -> Heard {
        let (mut answer, heard) = question(of, To::Slot(slot));
        (answer.since, answer.tries) = (self.shared.env.now().mono, 0);
        answer.is_own = self.has_own_links(&of.connection) || self.shared.pause.holds_writes(answer.since);
        self.ask_on(answer, command);
        heard.await
    }

    /// Ends the wait of the last command on a link, and drops a transaction that is queued there.
    pub(super) fn release(&self, of: &Answer<E>, link: &Rc<Link<E>>) {
        match link.is_of_older_node() {
            true => link.close(super::link::End::Unrun),
            false => drop(self.ask_link(of, link, &hop(&[b"RELEASE"]), 1)),
        }
    }
}
