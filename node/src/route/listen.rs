//! What other nodes tell clients by themselves: keyspace events, and keys that have changed (CLIENT TRACKING). One connection to each
//! node brings one of these for all clients of the router, so that one subscription sees the whole cluster.
//!
//! There is none while no such client listens. Replicas and nodes without slots are listened to as well. They say nothing, but their
//! first event as an owner is heard.
//!
//! Invariant: what is heard from another node is never passed to another router.

use super::catch_up::{Questions, Reach};
use super::link::{Greeting, NAME, Opened, Refused, greet};
use crate::client::pubsub::is_about_events;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::peer::{Connection, LinkEnd};
use crate::shared::Shared;
use crate::shared::invalidate::{Trackers, invalidate_all_routed, invalidate_routed};
use engine::ChangedKey;
use futures_util::future::join_all;
use proto::resp::Value;
use proto::view::Health;
use proto::{ClusterView, FeatureLevel, NodeId};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// Before a connection that has failed is tried again.
const PAUSE: Duration = Duration::from_millis(100);

/// It may be repeated, and is answered during CLIENT PAUSE too.
const JOIN: &[&[u8]] = &[b"CLUSTER", b"SUBSCRIBERS", b"JOIN"];
/// It says that this router has subscribers, and is answered when the node's messages have arrived.
const SENT: &[&[u8]] = &[b"CLUSTER", b"SUBSCRIBERS", b"SENT"];

/// What a connection brings.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum News {
    Events,
    Changes(Trackers),
    /// Published messages come by the bus. This connection only asks whether all have.
    Messages,
}

struct Listener {
    task: JoinHandle<()>,
    questions: Rc<Questions>,
}

/// The connections. The first worker has them.
#[derive(Default)]
pub struct Listeners {
    tasks: RefCell<BTreeMap<(NodeId, News), Listener>>,
    /// Nodes that are asked for their events, and have neither answered nor failed to.
    awaited: Rc<RefCell<BTreeSet<NodeId>>>,
    /// At the last renewal.
    view: RefCell<Option<Arc<ClusterView>>>,
}

impl Listeners {
    /// Listens to all other nodes while a client wants that.
    pub(crate) fn renew<E: Env>(&self, shared: &Arc<Shared<E>>, view: &ClusterView) {
        let hearing = &shared.state.hearing;
        let wants_events = hearing.is_wanted(shared.env.now().mono, shared.pubsub.has_event_listeners());
        let wants_messages = !shared.state.is_routed_per_shard.load(std::sync::atomic::Ordering::Relaxed)
            && hearing.are_messages_wanted(shared.env.now().mono, shared.pubsub.has_routed_subscribers());
        let [has_readers, has_broadcast] =
            [false, true].map(|is_bcast| shared.tracking.has_routed_in_mode(is_bcast));
        let now = shared.view.load_full();
        if let Some((before, now)) = self.view.replace(now.clone()).zip(now)
            && has_readers
            && before.epoch != now.epoch
        {
            spawn_local(super::tracking::invalidate_moved(shared.clone(), before, now));
        }
        let is_wanted = |&(id, news): &(NodeId, News)| {
            // An older replica would repeat the events of its primary.
            let is_heard = news == News::Messages
                || serves_slots(view, id)
                || view.lowest_level([id]) >= Some(FeatureLevel::WHOLE_CLUSTER);
            let tracks_reads = view.lowest_level([id]) >= Some(FeatureLevel::ONE_SERVER);
            let has_clients = match news {
                News::Events => wants_events,
                News::Messages => wants_messages && !view.is_any_below(FeatureLevel::ONE_SERVER, [id]),
                News::Changes(Trackers::Readers) => has_readers && tracks_reads,
                News::Changes(Trackers::Broadcast) => has_broadcast && tracks_reads,
                News::Changes(_) => (has_readers || has_broadcast) && !tracks_reads,
            };
            has_clients && is_heard && id != view.myself
        };
        let changes = [Trackers::Readers, Trackers::Broadcast, Trackers::All].map(News::Changes);
        let all = view.nodes.iter().flat_map(|node| {
            changes.into_iter().chain([News::Events, News::Messages]).map(|news| (node.id, news))
        });
        let wanted: BTreeSet<(NodeId, News)> = all.filter(is_wanted).collect();
        let mut tasks = self.tasks.borrow_mut();
        for (_, listener) in tasks.extract_if(.., |key, _| !wanted.contains(key)) {
            listener.task.abort();
            listener.questions.give_up();
        }
        let mut awaited = self.awaited.borrow_mut();
        for &(id, news) in &wanted {
            tasks.entry((id, news)).or_insert_with(|| {
                awaited.extend((news == News::Events).then_some(id));
                let questions = Rc::<Questions>::default();
                let listen = listen(shared.clone(), id, news, self.awaited.clone(), questions.clone());
                Listener { task: spawn_local(listen), questions }
            });
        }
        // If a node that is not waited for answers later, its subscribers are told of the gap.
        let is_online = |id: &NodeId| view.node(id).is_some_and(|node| node.health != Health::Failed);
        awaited.retain(|id| wanted.contains(&(*id, News::Events)) && is_online(id));
        hearing.set_whole(wants_events && awaited.is_empty());
    }

    /// Returns when all that the primaries have told so far is in the inboxes (F21).
    pub(super) async fn catch_up<E: Env>(
        &self,
        shared: &Arc<Shared<E>>,
        view: &ClusterView,
        has_subscribers: bool,
    ) {
        self.renew(shared, view);
        let mut asked = Vec::new();
        for (&(node, news), listener) in self.tasks.borrow().iter() {
            let (questions, reach) = (listener.questions.clone(), listener.questions.state.get());
            let is_for_caches = matches!(news, News::Changes(_));
            let has_news = reach == Reach::Connecting || reach == Reach::Heard && serves_slots(view, node);
            if has_news && (has_subscribers || is_for_caches) {
                asked.push(async move {
                    if !questions.ask().await && is_for_caches {
                        tell_of_gap(shared, node, news);
                    }
                });
            }
        }
        join_all(asked).await;
    }
}

fn serves_slots(view: &ClusterView, id: NodeId) -> bool {
    view.node(&id).is_some_and(|node| node.serves_slots())
}

async fn listen<E: Env>(
    shared: Arc<Shared<E>>,
    node: NodeId,
    news: News,
    awaited: Rc<RefCell<BTreeSet<NodeId>>>,
    questions: Rc<Questions>,
) {
    let is_owner = || shared.view.load().as_ref().is_some_and(|view| serves_slots(view, node));
    let mut gap = OpenGap { shared: &shared, node, news, is_open: false };
    loop {
        gap.is_open |= is_owner();
        let opened = timeout(patience(&shared), begin(&shared, node, news)).await;
        // Subscribers have waited for this attempt, or the node has just come. A cache may have keys already.
        let was_awaited = news == News::Events && awaited.borrow_mut().remove(&node);
        if was_awaited && awaited.borrow().is_empty() {
            shared.state.hearing.set_whole(true);
        }
        if let Ok(Ok(Opened { stream, input, .. })) = opened {
            gap.is_open = !was_awaited && (gap.is_open || is_owner());
            gap.end();
            let was_owner = hear(&shared, news, (stream, input), &questions, is_owner).await;
            if was_owner {
                tell_of_gap(&shared, node, news);
            }
        } else if !is_owner() {
            gap.end();
        }
        questions.give_up();
        tokio::time::sleep(PAUSE).await;
    }
}

/// A time in which an owner is not heard. Clients may subscribe during it, so it is told when it ends: when the node is heard, has lost its
/// slots, or is no longer listened to.
struct OpenGap<'a, E: Env> {
    shared: &'a Shared<E>,
    node: NodeId,
    news: News,
    is_open: bool,
}

impl<E: Env> OpenGap<'_, E> {
    fn end(&mut self) {
        if std::mem::take(&mut self.is_open) {
            tell_of_gap(self.shared, self.node, self.news);
        }
    }
}

impl<E: Env> Drop for OpenGap<'_, E> {
    fn drop(&mut self) {
        self.end();
    }
}

/// M3: something may have happened at this node that clients were not told of.
fn tell_of_gap<E: Env>(shared: &Shared<E>, node: NodeId, news: News) {
    match news {
        _ if shared.env.lacks_rule("M3") => {}
        News::Events => shared.disconnect_subscribers(node, |client, space, name| {
            client.hears_all_nodes() && is_about_events(space, name)
        }),
        News::Changes(whom) => invalidate_all_routed(shared, whom),
        News::Messages => {}
    }
}

/// A node that has been silent for so long is asked whether it is there, and has as long again to answer.
fn patience<E: Env>(shared: &Shared<E>) -> Duration {
    Duration::from_millis(shared.settings().router_hold_ms / 2).max(Duration::from_millis(500))
}

async fn begin<E: Env>(
    shared: &Arc<Shared<E>>,
    node: NodeId,
    news: News,
) -> Result<Opened<E::Stream>, Refused> {
    let words = |line: &str| line.split(' ').map(Vec::from).collect();
    let wish = match news {
        News::Events => "PSUBSCRIBE __*key*@*__:*",
        News::Changes(Trackers::Readers) => "CLIENT TRACKING ON",
        News::Changes(_) => "CLIENT TRACKING ON BCAST",
        News::Messages => "CLUSTER SUBSCRIBERS SENT",
    };
    let mut greeting = vec![
        Greeting::Need(words("HELLO 3")),
        Greeting::Wish(JOIN.iter().map(|word| word.to_vec()).collect()),
        Greeting::Need(words(wish)),
    ];
    if let (News::Changes(Trackers::Readers), Some(view)) = (news, &*shared.view.load()) {
        greeting.push(Greeting::Need(words(&format!("CLUSTER SUBSCRIBERS READS {}", view.myself))));
    }
    greet(shared, node, &greeting).await
}

/// Hands on what comes, until the node is gone. Returns whether it had slots when it was last heard, or has some now.
async fn hear<E: Env>(
    shared: &Arc<Shared<E>>,
    news: News,
    (stream, input): (E::Stream, Vec<u8>),
    questions: &Questions,
    is_owner: impl Fn() -> bool,
) -> bool {
    let mut connection = Connection::new(stream, patience(shared)).with_replies_up_to(usize::MAX);
    connection.give_back(&input);
    // When it was asked whether it is there.
    let mut was_owner: Option<bool> = None;
    let mut unanswered = VecDeque::new();
    questions.state.set(Reach::Heard);
    loop {
        let question = tokio::select! {
            biased;
            question = questions.next() => question,
            heard = connection.any_reply() => match heard {
                Ok(Value::Push(parts)) => {
                    was_owner = None;
                    hand_on(shared, news, &parts);
                    continue;
                }
                Ok(_) => {
                    was_owner = None;
                    unanswered.pop_front();
                    questions.state.set(Reach::Heard);
                    continue;
                }
                Err(LinkEnd::TimedOut) if was_owner.is_none() => {
                    was_owner = Some(is_owner());
                    None
                }
                Err(_) => break,
            },
        };
        let command = if news == News::Messages && question.is_some() { SENT } else { JOIN };
        unanswered.push_back(question);
        if connection.command(command).await.is_err() {
            break;
        }
    }
    was_owner == Some(true) || is_owner()
}

fn hand_on<E: Env>(shared: &Arc<Shared<E>>, news: News, parts: &[Value]) {
    match (parts.first().and_then(Value::as_text), parts, news) {
        (Some("pmessage"), [_, _, channel, message], _) => {
            let (channel, message) = (channel.as_bytes(), message.as_bytes());
            shared.pass_on_event(channel.unwrap_or_default(), message.unwrap_or_default());
        }
        (Some("invalidate"), [_, Value::Null], News::Changes(whom)) => invalidate_all_routed(shared, whom),
        (Some("invalidate"), [_, keys, rest @ ..], News::Changes(whom)) => {
            let by = rest.first().and_then(|name| client_of(shared, name.as_text()?));
            let keys = keys.as_list().unwrap_or_default().iter().filter_map(Value::as_bytes);
            let changed: Vec<_> = keys.map(|key| ChangedKey { key: key.to_vec(), is_own: true }).collect();
            for reader in rest.iter().skip(1).filter_map(|id| shared.tracking.get(id.as_int()? as u64)) {
                for change in changed.iter().filter(|_| Trackers::OfScripts.has(&reader)) {
                    shared.tracking.remember(reader.client.id, &change.key);
                }
            }
            invalidate_routed(shared, whom, by, &changed);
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
