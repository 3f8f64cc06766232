//! PUBLISH at a router. The message goes over the bus, and each node reports how many of its subscribers have got it (F21).
//!
//! Invariant: a subscriber is counted if and only if it gets the message, as long as its node answers.

use super::answer::{Answer, Parts, To};
use super::ask::error_reply;
use super::hold::DOWN;
use crate::client::pubsub::Space;
use crate::cluster::messages::state::Outbox;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::observe;
use crate::worker::Worker;
use engine::execute::away::Join;
use engine::{Args, Spec};
use proto::resp::encode_command;
use proto::view::Health;
use proto::{ClusterView, FeatureLevel};
use std::rc::Rc;

impl<E: Env> Worker<E> {
    pub(super) fn publish(self: &Rc<Self>, view: &ClusterView, spec: &Spec, args: Args, answer: Answer<E>) {
        let (channel, text, ticks) = (args[1], args[2], self.shared.env.ticks());
        let begun = ticks();
        let published = Outbox::check_size(channel, text)
            .and_then(|()| self.shared.try_publish(Space::Channel, channel, text));
        let stats = self.stats().ran(spec.id, ticks().saturating_sub(begun));
        observe::was_served(&self.shared, &answer.connection.client, spec, args);
        let here = match published {
            Ok(count) => count,
            Err(error) => {
                stats.failed.add(1);
                self.stats().count_error(error.code());
                return self.answer_later(answer, &error_reply(&error.to_string()));
            }
        };
        let elsewhere = self.shared.forward_counted(channel, text);
        let (worker, answer) = (self.clone(), self.ask_older_nodes(view, channel, answer));
        spawn_local(async move {
            let count = here + elsewhere.await;
            worker.answer_later(answer, format!(":{count}\r\n").as_bytes());
        });
    }

    /// Nodes of an earlier release report nothing, so they are asked for their subscribers. Returns the answer for all other nodes.
    fn ask_older_nodes(self: &Rc<Self>, view: &ClusterView, channel: &[u8], answer: Answer<E>) -> Answer<E> {
        // One node in trouble must not slow all publishers down.
        let online = view.nodes.iter().filter(|node| node.health == Health::Online).map(|node| node.id);
        let older = Vec::from_iter(online.filter(|id| view.is_any_below(FeatureLevel::ONE_SERVER, [*id])));
        if older.is_empty() {
            return answer;
        }
        let mut question = Vec::new();
        encode_command(&[b"CLUSTER", &b"SUBSCRIBERS"[..], b"COUNT", channel], &mut question);
        let parts = Parts::of(&answer, Join::Sum, vec![Vec::new(); older.len() + 1], 0, DOWN);
        for (place, node) in older.iter().enumerate() {
            self.send_or_hold(view, &question, 1, answer.part(To::Optional(*node), &parts, place));
        }
        answer.part(To::Node(view.myself), &parts, older.len())
    }
}
