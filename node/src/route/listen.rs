//! What other nodes tell clients by themselves: keyspace events, and keys that have changed (CLIENT TRACKING). One connection to each
//! primary brings both for all clients of the router, so that one subscription sees the whole cluster.
//!
//! There is none while no such client listens.
//!
//! Invariant: what is heard from another node is never passed to another router.

use super::link::{Greeting, NAME, Opened, Refused, greet};
use crate::client::pubsub::Space;
use crate::client::registry::Door;
use crate::env::Env;
use crate::peer::{Connection, LinkEnd};
use crate::shared::Shared;
use crate::shared::invalidate::{invalidate_all_routed, invalidate_routed};
use crate::worker::Worker;
use engine::ChangedKey;
use proto::resp::Value;
use proto::{ClusterView, NodeId};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;

/// Before a connection that has failed is tried again.
const PAUSE: Duration = Duration::from_millis(100);

/// What clients of this node's router want to hear.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
struct Wanted {
    events: bool,
    changes: bool,
}

/// The connections, by node. The first worker has them.
#[derive(Default)]
pub struct Listeners {
    wanted: Cell<Wanted>,
    tasks: RefCell<BTreeMap<NodeId, JoinHandle<()>>>,
}

impl<E: Env> Worker<E> {
    /// Listens to all other primaries while a client wants that.
    pub(crate) fn renew_listeners(&self, view: &ClusterView) {
        let shared = &self.shared;
        let wanted =
            Wanted { events: shared.pubsub.has_event_listeners(), changes: shared.tracking.has_routed() };
        let Listeners { wanted: last, tasks } = &self.router.listeners;
        let mut tasks = tasks.borrow_mut();
        let is_none = wanted == Wanted::default();
        if last.replace(wanted) != wanted {
            std::mem::take(&mut *tasks).into_values().for_each(|task| task.abort());
        }
        let is_primary = |id: &NodeId| view.node(id).is_some_and(|node| node.serves_slots());
        tasks.retain(|id, task| {
            let is_kept = is_primary(id);
            if !is_kept {
                task.abort();
            }
            is_kept
        });
        for node in view.nodes.iter().filter(|n| !is_none && n.serves_slots() && n.id != view.myself) {
            tasks
                .entry(node.id)
                .or_insert_with(|| tokio::task::spawn_local(listen(shared.clone(), node.id, wanted)));
        }
    }
}

async fn listen<E: Env>(shared: Arc<Shared<E>>, node: NodeId, wanted: Wanted) {
    loop {
        if let Ok(Opened { stream, input, .. }) = begin(&shared, node, wanted).await {
            if wanted.changes {
                // What changed before is not known.
                invalidate_all_routed(&shared);
            }
            hear(&shared, stream, input).await;
            if wanted.changes {
                invalidate_all_routed(&shared);
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn begin<E: Env>(
    shared: &Arc<Shared<E>>,
    node: NodeId,
    wanted: Wanted,
) -> Result<Opened<E::Stream>, Refused> {
    let words = |line: &str| line.split(' ').map(Vec::from).collect();
    let mut greeting =
        vec![Greeting::Need(words("HELLO 3")), Greeting::Wish(words("CLUSTER SUBSCRIBERS JOIN"))];
    greeting.extend(wanted.changes.then(|| Greeting::Need(words("CLIENT TRACKING ON BCAST"))));
    greeting.extend(wanted.events.then(|| Greeting::Need(words("PSUBSCRIBE __*key*@*__:*"))));
    greet(shared, node, &greeting).await
}

/// Hands on what comes, until the node is gone.
async fn hear<E: Env>(shared: &Arc<Shared<E>>, stream: E::Stream, input: Vec<u8>) {
    let mut connection = Connection::new(stream, Duration::from_secs(3600)).with_replies_up_to(usize::MAX);
    connection.give_back(&input);
    loop {
        match connection.any_reply().await {
            Ok(value) => hand_on(shared, value),
            // Nothing has changed there.
            Err(LinkEnd::TimedOut) => {}
            Err(_) => return,
        }
    }
}

fn hand_on<E: Env>(shared: &Arc<Shared<E>>, value: Value) {
    let Value::Push(parts) = value else { return };
    match (parts.first().and_then(Value::as_text), &parts[..]) {
        (Some("pmessage"), [_, _, channel, message]) => {
            let (channel, message) = (channel.as_bytes(), message.as_bytes());
            let is_routed = |door| door == Door::Router;
            shared.publish_to(
                is_routed,
                Space::Channel,
                channel.unwrap_or_default(),
                message.unwrap_or_default(),
            );
        }
        (Some("invalidate"), [_, Value::Null]) => invalidate_all_routed(shared),
        (Some("invalidate"), [_, keys, link @ ..]) => {
            let by = link.first().and_then(|name| client_of(shared, name.as_text()?));
            let keys = keys.as_list().unwrap_or_default().iter().filter_map(Value::as_bytes);
            let changed: Vec<_> = keys.map(|key| ChangedKey { key: key.to_vec(), is_own: true }).collect();
            invalidate_routed(shared, by, &changed);
        }
        _ => {}
    }
}

/// The client of this node whose link has this name.
fn client_of<E: Env>(shared: &Shared<E>, link: &str) -> Option<u64> {
    let (node, client) = link.strip_prefix(NAME)?.split_once(':')?;
    (NodeId::from_hex(node.as_bytes())? == shared.view.load().as_ref()?.myself)
        .then(|| client.parse().ok())?
}
