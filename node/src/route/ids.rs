//! The ids of clients and of search cursors end with a tag of the node that has given them out. A command with such an id goes to that
//! node, so the connections of one pool may reach different routers.

use super::answer::{Answer, To};
use crate::client::registry::NODE_TAG_BITS;
use crate::env::Env;
use crate::shared::Shared;
use crate::worker::Worker;
use crate::worker::connection::Connection;
use engine::text::number::parse_u64;
use engine::{Args, Error, Spec};
use proto::{ClusterView, NodeId};
use std::collections::BTreeSet;
use std::rc::Rc;

const TAG_MASK: u64 = (1 << NODE_TAG_BITS) - 1;

/// Lets the ids that this node gives out from now on name it.
pub(crate) fn tag_with<E: Env>(shared: &Shared<E>, myself: NodeId) {
    shared.clients.set_node_tag(tag_of(myself));
    shared.engine.search.tag_cursors(tag_of(myself), NODE_TAG_BITS, shared.env.now().wall.0 as u64);
}

fn tag_of(NodeId([a, b, c, d, ..]): NodeId) -> u64 {
    (u64::from(u32::from_le_bytes([a, b, c, d])) & TAG_MASK).max(1)
}

/// The other node whose ids a command names. `None`: it runs here.
pub(crate) fn node_of(view: &ClusterView, spec: &Spec, args: Args) -> Result<Option<NodeId>, Error> {
    let ids = id_arguments(spec, args).iter().map_while(|word| parse_u64(word));
    let tags = BTreeSet::from_iter(ids.filter(|id| *id > TAG_MASK).map(|id| id & TAG_MASK));
    if tags.iter().all(|tag| *tag == tag_of(view.myself)) {
        return Ok(None);
    }
    let mut named = view.nodes.iter().map(|node| node.id).filter(|id| tags.contains(&tag_of(*id)));
    match (named.next(), named.next()) {
        (only, None) => Ok(only.filter(|id| *id != view.myself)),
        _ => Err(Error::text("ERR The ids belong to several nodes: send one at a time, or ask these nodes")),
    }
}

/// Of a list of filters, all that follows the word ID.
fn id_arguments<'a>(spec: &Spec, args: Args<'a>) -> Args<'a> {
    let places = match &*spec.full_name {
        "ft.cursor|read" | "ft.cursor|del" => 3..4,
        "client|unblock" => 2..3,
        "client|kill" | "client|list" => args
            .iter()
            .position(|word| word.eq_ignore_ascii_case(b"ID"))
            .map_or(0..0, |at| at + 1..args.len()),
        _ => 0..0,
    };
    args.get(places).unwrap_or_default()
}

impl<E: Env> Worker<E> {
    pub(crate) fn send_to_named_node(
        self: &Rc<Self>,
        connection: &Rc<Connection<E>>,
        view: &ClusterView,
        (spec, args, raw): (&'static Spec, Args, &[u8]),
        node: NodeId,
    ) {
        if spec.has(engine::spec::flag::LOGGED) {
            crate::observe::audit::command(&connection.client, spec, args);
        }
        self.note_away(connection, std::iter::once((spec, args)));
        // Each read of a cursor takes rows away, so none may be repeated.
        let answer =
            Answer { is_read: false, is_own: true, ..self.expect_answer(connection, spec, To::Node(node)) };
        self.await_answers(connection, false);
        self.send_or_hold(view, raw, 1, answer.under_way(raw.len()));
    }
}
