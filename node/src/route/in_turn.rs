//! BLPOP and its relatives, and XREAD with BLOCK, with keys of several shards.
//!
//! The keys are tried in their order, without waiting. If none has anything, the router waits at all owners until one of the keys
//! exists, and tries again.
//!
//! Invariant: one command that takes an element is under way at a time, and its reply goes to the client. A wait takes nothing.

use super::answer::{Answer, Heard};
use super::ask::{OLDER_NODE, error_reply, hop, is_nil};
use super::hold::{LOOK, target};
use super::join::join;
use crate::env::Env;
use crate::peer::older;
use crate::worker::Worker;
use engine::execute::away::{Join, by_owner, in_order, wait_of};
use engine::{Error, Spec};
use futures_util::future::select_all;
use proto::resp::encode_command;
use std::rc::Rc;
use std::time::Duration;

/// What a round has come to.
enum Found {
    Reply(Vec<u8>),
    Nothing,
    /// Nobody knows whether an element was taken.
    Lost,
}

impl<E: Env> Worker<E> {
    pub(super) async fn run_in_turn(
        self: Rc<Self>,
        spec: &'static Spec,
        args: Vec<Vec<u8>>,
        answer: Answer<E>,
    ) {
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        let (connection, wait) = (answer.connection.clone(), wait_of(spec, &args));
        let begun = self.shared.env.now().mono;
        let left = || match wait {
            None => Some(Duration::ZERO),
            Some(wait) if wait.ms == 0 => None,
            Some(wait) => {
                Some(Duration::from_millis(wait.ms).saturating_sub(self.shared.env.now().mono.since(begun)))
            }
        };
        let is_over = || left() == Some(Duration::ZERO) || connection.routed().unblocked.get().is_some();
        let reply = loop {
            match self.try_each(spec, &args, &answer).await {
                Found::Reply(reply) => break reply,
                Found::Lost => return self.disconnect(&connection),
                Found::Nothing if is_over() => break connection.nil().to_vec(),
                Found::Nothing => {}
            }
            match self.wait_at_all(spec, &args, &answer, left()).await {
                Some(reply) => break reply,
                None if is_over() || connection.is_closed() => break connection.nil().to_vec(),
                None => {}
            }
        };
        self.answer_later(answer, &reply);
    }

    /// A pop ends at the first key that has something. A read goes on to the last.
    async fn try_each(self: &Rc<Self>, spec: &Spec, args: &[&[u8]], answer: &Answer<E>) -> Found {
        let (mut found, parts) = (Vec::new(), in_order(spec, args));
        if !parts.iter().all(|part| spec.is_arity(part.args.len())) {
            // What follows the keys is missing.
            return Found::Reply(error_reply(&Error::Syntax.to_string()));
        }
        for part in parts {
            if answer.connection.is_closed() {
                return Found::Nothing;
            }
            let words = part.words(spec, args);
            let words: Vec<&[u8]> =
                [&b"NOW"[..]].into_iter().chain(words.iter().map(|word| &**word)).collect();
            match self.ask_owner(answer, part.slot, &hop(&words)).await {
                Heard::Reply(reply) if is_nil(&reply) => {}
                Heard::Reply(reply) if older::lacks_hop(self.shared.level_of_owner(part.slot), &reply) => {
                    return Found::Reply(error_reply(OLDER_NODE));
                }
                Heard::Reply(reply) if answer.is_read => found.push(reply),
                Heard::Reply(reply) => return Found::Reply(reply),
                Heard::Unrun(_) | Heard::Unknown => return Found::Lost,
            }
        }
        match found.is_empty() {
            true => Found::Nothing,
            false => Found::Reply(join(Join::Streams, &found, &[], 0, answer.connection.is_resp3())),
        }
    }

    /// Waits until an owner has news, for `left` at most. Returns the reply if it is that of a read.
    async fn wait_at_all(
        self: &Rc<Self>,
        spec: &Spec,
        args: &[&[u8]],
        answer: &Answer<E>,
        left: Option<Duration>,
    ) -> Option<Vec<u8>> {
        /// After an owner has refused to wait, as it does while a slot moves.
        const PAUSE: Duration = LOOK.saturating_mul(5);
        let (view, connection) = (self.shared.view.load_full()?, &answer.connection);
        let places = spec.key_positions(args).unwrap_or_default();
        let (mut links, mut waits) = (Vec::new(), Vec::new());
        let mut left = left;
        for part in by_owner(&view, spec, args).into_iter().filter(|_| !connection.is_closed()) {
            let Some(node) = target(&view, super::To::Slot(part.slot), b"") else {
                left = Some(left.map_or(PAUSE, |left| left.min(PAUSE)));
                continue;
            };
            let mut bytes = Vec::new();
            match answer.is_read {
                true => encode_command(&part.words(spec, args), &mut bytes),
                false => {
                    let keys = part.keys.iter().map(|number| args[places[*number]]);
                    encode_command(
                        &[&b"CLUSTER"[..], b"AWAIT"].into_iter().chain(keys).collect::<Vec<_>>(),
                        &mut bytes,
                    );
                }
            }
            let link = self.link(connection, node, true);
            waits.push(Box::pin(self.ask_link(answer, &link, &bytes, 1)));
            links.push(link);
        }
        self.flush_links();
        let first = async {
            match waits.is_empty() {
                true => std::future::pending().await,
                false => select_all(waits).await.0,
            }
        };
        let heard = tokio::select! {
            biased;
            heard = first => Some(heard),
            () = connection.routed().wait_ends.notified() => None,
            () = tokio::time::sleep(left.unwrap_or(Duration::MAX).min(Duration::from_secs(3600))) => None,
        };
        links.iter().filter(|link| !link.is_idle()).for_each(|link| self.release(answer, link));
        self.flush_links();
        match heard? {
            Heard::Reply(reply) if answer.is_read && !is_nil(&reply) => return Some(reply),
            Heard::Reply(reply) if !reply.starts_with(b"-") => {}
            _ => tokio::time::sleep(PAUSE).await,
        }
        None
    }
}
