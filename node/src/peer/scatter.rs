//! One question for several nodes of the cluster at once. Answers for slots count if each slot is in exactly one of them (Q1): else a slot
//! was on its way to another node, and all are asked again.

use super::pool::{Links, Request, ask};
use super::target::Target;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use crate::shared::connect::connect;
use engine::Error;
use proto::resp::{Refusal, Value, encode_command};
use proto::view::{Health, NodeView};
use proto::{ClusterView, NodeId, SlotRange};
use std::sync::Arc;
use std::time::Duration;

/// Time until all are asked again, at first and at most.
const WAIT: Duration = Duration::from_millis(2);
const WAIT_MAX: Duration = Duration::from_millis(50);
/// Between two looks at whether a node that is silent still has its slots.
const LOOK: Duration = Duration::from_millis(100);
/// A long search is silent until it is done. Whether its node lives is known otherwise.
const SILENCE_MAX: Duration = Duration::from_secs(24 * 3600);

/// Why a question has no answer, with the text for the client.
pub(crate) enum Failure {
    /// It may go better later.
    ForNow(String),
    Final(String),
}

impl Failure {
    /// Of a node's error.
    pub(crate) fn of(text: &str) -> Failure {
        // The asking node knows the index, so this one will a moment later.
        let is_behind = text.ends_with(": no such index") || text.eq_ignore_ascii_case("unknown index name");
        match is_behind || Refusal::of(text.as_bytes()).is_some_and(Refusal::is_of_cluster) {
            true => Failure::ForNow(text.into()),
            false => Failure::Final(text.into()),
        }
    }
    pub(crate) fn cluster_down() -> Failure {
        Failure::ForNow(Error::CLUSTER_DOWN.to_string())
    }
}

/// Tries again what fails for now, for as long as `router-hold`.
pub(crate) async fn with_retries<E: Env, T, F: Future<Output = Result<T, Failure>>>(
    shared: &Shared<E>,
    attempt: impl Fn() -> F,
) -> Result<T, String> {
    let (begun, mut wait) = (shared.env.now().mono, WAIT);
    loop {
        let text = match attempt().await {
            Ok(parts) => return Ok(parts),
            Err(Failure::Final(text)) => return Err(text),
            Err(Failure::ForNow(text)) => text,
        };
        let hold = Duration::from_millis(shared.settings().router_hold_ms);
        if shared.env.now().mono.since(begun) > hold {
            return Err(text);
        }
        tokio::time::sleep(wait).await;
        wait = (wait * 2).min(WAIT_MAX);
    }
}

/// The two commands by which a node runs `words` with the rights of a user, and answers in RESP3.
pub(crate) fn on_behalf_of(user: &[u8], words: &[&[u8]]) -> Arc<Vec<u8>> {
    within_rules(user, &[], words)
}

/// As [`on_behalf_of`], as far as these ACL rules allow it too.
pub(crate) fn within_rules(user: &[u8], rules: &[Vec<u8>], words: &[&[u8]]) -> Arc<Vec<u8>> {
    routed(user, b"3", rules, words)
}

/// As [`on_behalf_of`], in the protocol of a client.
pub(crate) fn in_protocol(user: &[u8], is_resp3: bool, words: &[&[u8]]) -> Arc<Vec<u8>> {
    routed(user, if is_resp3 { b"3" } else { b"2" }, &[], words)
}

fn routed(user: &[u8], protocol: &[u8], rules: &[Vec<u8>], words: &[&[u8]]) -> Arc<Vec<u8>> {
    let route =
        [b"CLUSTER", &b"ROUTE"[..], user, protocol].into_iter().chain(rules.iter().map(Vec::as_slice));
    let mut commands = Vec::new();
    encode_command(&Vec::from_iter(route), &mut commands);
    encode_command(words, &mut commands);
    Arc::new(commands)
}

/// Sends the chosen nodes two commands, one of which is CLUSTER ROUTE, and returns what `read` makes of each node's replies. The first
/// failure ends it.
pub(crate) async fn ask_nodes<E: Env, T>(
    shared: &Arc<Shared<E>>,
    view: &ClusterView,
    is_asked: impl Fn(&NodeView) -> bool,
    commands: &Arc<Vec<u8>>,
    read: impl Fn(Result<[Value; 2], Failure>) -> Result<T, Failure>,
) -> Result<Vec<T>, Failure> {
    ask_nodes_in(shared, view, is_asked, 0, commands, read).await
}

async fn ask_nodes_in<E: Env, T>(
    shared: &Arc<Shared<E>>,
    view: &ClusterView,
    is_asked: impl Fn(&NodeView) -> bool,
    db: u16,
    commands: &Arc<Vec<u8>>,
    read: impl Fn(Result<[Value; 2], Failure>) -> Result<T, Failure>,
) -> Result<Vec<T>, Failure> {
    let (links, settings) = (shared.search_links.take(), shared.settings.load_full());
    let ask = |node: &NodeView| {
        let target =
            Target::of_member(&settings, view, node).with_node_login(&settings).with_proof(shared, node.id);
        spawn_local(exchange(
            shared.clone(),
            links.clone(),
            Asked { id: node.id, has_slots: node.serves_slots() },
            target,
            db,
            commands.clone(),
        ))
    };
    let mut answers = Vec::new();
    for asked in view.nodes.iter().filter(|node| is_asked(node)).map(ask).collect::<Vec<_>>() {
        answers.push(read(asked.await.map_err(|_| Failure::cluster_down())?)?);
    }
    // All have answered: the next question may have these connections.
    shared.search_links.put(links);
    Ok(answers)
}

/// As [`ask_nodes`], for all primaries. `read` also says for which slots a node has answered.
pub(crate) async fn ask_primaries<E: Env, T>(
    shared: &Arc<Shared<E>>,
    commands: &Arc<Vec<u8>>,
    read: impl Fn(&Value) -> Result<(Vec<SlotRange>, T), Failure>,
) -> Result<Vec<T>, Failure> {
    ask_primaries_in(shared, 0, commands, read).await
}

/// As [`ask_primaries`], about any database.
pub(crate) async fn ask_primaries_in<E: Env, T>(
    shared: &Arc<Shared<E>>,
    db: u16,
    commands: &Arc<Vec<u8>>,
    read: impl Fn(&Value) -> Result<(Vec<SlotRange>, T), Failure>,
) -> Result<Vec<T>, Failure> {
    let view = shared.view.load_full().ok_or_else(Failure::cluster_down)?;
    if !view.is_ok && shared.settings().engine.cluster_require_full_coverage {
        return Err(Failure::cluster_down());
    }
    let read = |replies: Result<[Value; 2], Failure>| match replies? {
        [_, Value::Error(text)] => Err(Failure::of(&text)),
        [_, reply] => read(&reply),
    };
    let answers = ask_nodes_in(shared, &view, NodeView::serves_slots, db, commands, read).await?;
    let (slots, parts): (Vec<_>, Vec<_>) = answers.into_iter().unzip();
    match is_each_there_once(&view, &slots) || shared.env.lacks_rule("Q1") {
        true => Ok(parts),
        false => Err(Failure::ForNow("TRYAGAIN Slots are on their way to other nodes".into())),
    }
}

/// A node as it was when it was asked.
#[derive(Clone, Copy)]
struct Asked {
    id: NodeId,
    has_slots: bool,
}

/// A node that refuses the user ends the connection after its first reply.
async fn exchange<E: Env>(
    shared: Arc<Shared<E>>,
    links: Arc<Links>,
    node: Asked,
    target: Target,
    db: u16,
    commands: Arc<Vec<u8>>,
) -> Result<[Value; 2], Failure> {
    let request = Request { db: db.into(), commands, count: 2, timeout: SILENCE_MAX };
    let connect = connect(&shared, "", &target.host, target.port, target.is_tls);
    let key = (&target).into();
    let answer = tokio::select! {
        biased;
        answer = ask(&links, &key, request, connect) => answer,
        () = is_gone(&shared, node) => {
            return Err(Failure::ForNow(format!("CLUSTERDOWN {}:{} does not answer", target.host, target.port)));
        }
    };
    if let Some(Value::Error(text)) = answer.replies.first()
        && let failure @ Failure::Final(_) = Failure::of(text)
    {
        return Err(failure);
    }
    answer.replies.try_into().map_err(|_| {
        let text = answer.error.unwrap_or_else(|| Error::CLUSTER_DOWN.to_string());
        Failure::ForNow(format!("CLUSTERDOWN {}:{}: {text}", target.host, target.port))
    })
}

/// Ends when a node has failed, or had slots and has none any more.
async fn is_gone<E: Env>(shared: &Shared<E>, asked: Asked) {
    let is_there =
        |node: &NodeView| (node.serves_slots() || !asked.has_slots) && node.health != Health::Failed;
    while shared.view.load().as_ref().is_some_and(|view| view.node(&asked.id).is_some_and(is_there)) {
        tokio::time::sleep(LOOK).await;
    }
}

/// Whether the parts are about all slots that somebody owns, and each of these is in one part.
fn is_each_there_once(view: &ClusterView, parts: &[Vec<SlotRange>]) -> bool {
    let there = joined(parts.iter().flatten());
    there.is_some() && there == joined(view.nodes.iter().flat_map(|node| &node.slots))
}

/// The fewest ranges that cover the same slots. `None`: some have a slot in common.
fn joined<'a>(ranges: impl Iterator<Item = &'a SlotRange>) -> Option<Vec<SlotRange>> {
    let mut ranges: Vec<SlotRange> = ranges.copied().collect();
    ranges.sort_unstable();
    let mut joined: Vec<SlotRange> = Vec::new();
    for range in ranges {
        match joined.last_mut() {
            Some(last) if range.first <= last.last => return None,
            Some(last) if range.first.index() == last.last.index() + 1 => last.last = range.last,
            _ => joined.push(range),
        }
    }
    Some(joined)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::{Epoch, Slot};

    #[test]
    fn each_slot_that_somebody_owns_is_there_once() {
        let slot = |number| Slot::new(number).expect("a slot");
        let range = |first, last| SlotRange::new(slot(first), slot(last)).expect("a range");
        let node = |number: u8, slots| NodeView::primary(NodeId([number; 20]), vec![slots]);
        let view = ClusterView::new(
            Epoch(1),
            NodeId([1; 20]),
            vec![node(1, range(0, 99)), node(2, range(100, 9999))],
        );
        let is_whole = |parts: &[&[SlotRange]]| {
            is_each_there_once(&view, &parts.iter().map(|part| part.to_vec()).collect::<Vec<_>>())
        };
        assert!(is_whole(&[&[range(0, 99)], &[range(100, 9999)]]));
        assert!(is_whole(&[&[range(0, 50)], &[range(51, 70), range(71, 9999)]]), "others own them by now");
        assert!(!is_whole(&[&[range(0, 99)], &[range(99, 9999)]]), "one is there twice");
        assert!(!is_whole(&[&[range(0, 98)], &[range(100, 9999)]]), "one is missing");
    }
}
