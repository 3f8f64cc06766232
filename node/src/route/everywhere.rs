//! Commands for several nodes that name no key: who is asked, and who may be missing.

use super::answer::{Answer, Parts, To};
use super::ask::error_reply;
use super::scope::Scope;
use crate::client::inbox::ClientMessage;
use crate::client::registry::{Door, state};
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use crate::worker::Worker;
use crate::worker::connection::Connection;
use engine::execute::away::{Join, is_for_all_nodes, is_of_all_keys};
use engine::spec::{Group, flag};
use engine::{Args, Error, Spec};
use proto::resp::encode_command;
use proto::view::{NodeView, Role};
use proto::{ClusterView, FeatureLevel};
use std::rc::Rc;
use std::sync::atomic::Ordering;

const EVENTS: &[u8] = b"notify-keyspace-events";
pub(crate) const REPLACED: &str = "ERR A primary was replaced after this connection wrote to it. The write may be lost: check it, or write again";
const NO_SYNC: Error = Error::text(
    "ERR SYNC at the router would give the keys of one shard only. Use 'shoal-cli cluster backup', or connect to the port of each primary",
);

/// For a command of the server that one node cannot answer for all at `router-port`: how the answers of all are joined.
pub fn of_all_nodes(view: &ClusterView, door: Door, spec: &Spec, args: Args) -> Result<Option<Join>, Error> {
    // Operators address one node at `port`, so there only the subscribers are those of all.
    if door != Door::Router && !spec.full_name.starts_with("pubsub|") {
        return Ok(None);
    }
    let is_older = || view.lowest_level_of_all() < Some(FeatureLevel::WHOLE_CLUSTER);
    let join = match (&*spec.full_name, Scope::of(spec)) {
        // An older node would not take it from the voters.
        ("config|set", _)
            if args.iter().skip(2).step_by(2).any(|name| name.eq_ignore_ascii_case(EVENTS)) && is_older() =>
        {
            return match args.len() {
                4 => Ok(Some(Join::AllSucceeded)),
                _ => Err(Error::text(
                    "ERR The router sets notify-keyspace-events at all nodes, and other directives at one: set it by itself",
                )),
            };
        }
        ("sync" | "psync", _) if !view.has_all_slots(view.my_primary()) => return Err(NO_SYNC),
        (_, Some(Scope::AllNodes(join))) => join,
        _ => return Ok(None),
    };
    Ok((view.nodes.len() > 1).then_some(join))
}

/// Disconnects the replicas that have come by `router-port`, once another shard has slots. They would go on with a part of the keys.
pub(crate) fn drop_routed_replicas<E: Env>(shared: &Shared<E>) {
    for client in shared.clients.all() {
        if client.door == Door::Router && client.has(state::REPLICA) && client.kill() {
            tracing::warn!(replica = %client.peer, "A replica at router-port is disconnected: the cluster has more than one shard now");
            shared.tell(&client, ClientMessage::Kill { is_soft: false });
        }
    }
}

/// On one server indexes go with the keys of database 0. A node of a cluster keeps them, so the router has the voters drop them.
pub(crate) fn drops_indexes<E: Env>(shared: &Shared<E>, connection: &Connection<E>, spec: &Spec) -> bool {
    let is_meant =
        spec.full_name == "flushall" || spec.full_name == "flushdb" && connection.session.borrow().db == 0;
    is_meant && connection.client.door.is_routed() && shared.engine.search.is_on()
}

pub fn is_publish(spec: &Spec) -> bool {
    spec.has(flag::PUBSUB) && spec.has(flag::MAY_REPLICATE) && spec.command.keys.is_empty()
}

impl<E: Env> Worker<E> {
    pub(super) fn send_everywhere(
        self: &Rc<Self>,
        view: &ClusterView,
        (spec, args, raw): (&Spec, Args, &[u8]),
        how: Join,
        answer: Answer<E>,
    ) {
        if spec.has(flag::WAITS) {
            return self.send_wait(view, (args, raw), answer);
        }
        if is_of_all_keys(spec) {
            let drops_indexes = drops_indexes(&self.shared, &answer.connection, spec);
            let run = self.clone().run_for_all_keys(raw.to_vec(), how, drops_indexes, answer);
            return drop(spawn_local(run));
        }
        if is_publish(spec) {
            return self.publish(view, spec, args, answer);
        }
        let mut command = Vec::new();
        match how {
            Join::DistinctCount => encode_command(&["CLUSTER", "SUBSCRIBERS", "PATTERNS"], &mut command),
            _ => command.extend_from_slice(raw),
        }
        let asked = view.nodes.iter().filter_map(|node| whom(view, spec, node));
        let asked: Vec<(To, &[u8])> = asked.map(|to| (to, &command[..])).collect();
        self.send_to_all(view, &asked, how, super::hold::DOWN, answer);
    }

    /// F15: WAIT is about what the client has written, wherever that was.
    fn send_wait(self: &Rc<Self>, view: &ClusterView, (args, raw): (Args, &[u8]), answer: Answer<E>) {
        let routed = answer.connection.routed();
        routed.note_written_here(view, answer.connection.session.borrow().written);
        // WAITAOF, which has an argument more, answers with two numbers.
        let nobody: &[u8] = if args.len() > 3 { b"*2\r\n:0\r\n:0\r\n" } else { b":0\r\n" };
        // Programs repeat WAIT until it says 1, which it never would after a primary was replaced.
        let has_waited_in_vain = routed.has_waited_in_vain();
        let Some(mut nodes) = routed.take_written(view) else {
            let in_doubt = if has_waited_in_vain { error_reply(REPLACED) } else { nobody.to_vec() };
            return self.answer_later(answer, &in_doubt);
        };
        if self.shared.env.lacks_rule("F15") {
            routed.forget_terms();
            routed.written.take();
        }
        if nodes.is_empty() {
            nodes.push(view.my_primary());
        }
        answer.connection.client.waits_away.store(true, Ordering::Relaxed);
        let asked: Vec<(To, &[u8])> = nodes.iter().map(|node| (To::Node(*node), raw)).collect();
        self.send_to_all(view, &asked, Join::Min, nobody, Answer { is_read: true, ..answer });
    }

    /// `stand_in`: counts as the answer of a [`To::Node`] that gives none.
    fn send_to_all(
        self: &Rc<Self>,
        view: &ClusterView,
        asked: &[(To, &[u8])],
        how: Join,
        stand_in: &'static [u8],
        answer: Answer<E>,
    ) {
        if asked.iter().all(|(to, _)| matches!(to, To::Optional(_))) {
            return self.answer_later(answer, super::hold::DOWN);
        }
        let parts = Parts::of(&answer, how, vec![Vec::new(); asked.len()], self.shared.env.rand(), stand_in);
        for (place, (to, bytes)) in asked.iter().enumerate() {
            self.send_or_hold(view, bytes, 1, answer.part(*to, &parts, place));
        }
    }
}

/// Whether a node is asked, and as what.
fn whom(view: &ClusterView, spec: &Spec, node: &NodeView) -> Option<To> {
    let is_here = node.id == view.myself;
    if spec.has(flag::PUBSUB) {
        return Some(if is_here { To::Node(node.id) } else { To::Optional(node.id) });
    }
    if node.serves_slots() {
        return Some(To::Shard(node.shard));
    }
    let is_of_libraries = spec.command.group == Group::Scripting && spec.has(flag::WRITE);
    match (is_here, is_of_libraries) {
        // A primary without slots may get some.
        (_, true) => (node.role == Role::Primary).then_some(To::Optional(node.id)),
        // Scripts and directives are kept by each node for itself.
        (true, false) if !spec.has(flag::WRITE) => Some(To::Node(node.id)),
        // Their routers are to know of a pause.
        _ => (is_for_all_nodes(spec) || spec.command.group == Group::Connection)
            .then_some(To::Optional(node.id)),
    }
}
