//! One question for all primaries. Their answers count if each slot is in exactly one of them: else a slot was on its way to another node,
//! and all are asked again.

use crate::commands::migrate_connections::{Links, Request, Target, ask};
use crate::config::bytes::to_bytes;
use crate::env::Env;
use crate::shared::Shared;
use crate::shared::connect::connect;
use crate::worker::host::HostCx;
use engine::Error;
use proto::resp::{Value, encode_command};
use proto::view::{Health, NodeView};
use proto::{ClusterView, NodeId, SlotRange};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Time until all are asked again, at first and at most.
const WAIT: Duration = Duration::from_millis(2);
const WAIT_MAX: Duration = Duration::from_millis(50);
/// Between two looks at whether a node that is silent still has its slots.
const LOOK: Duration = Duration::from_millis(100);
/// A long search is silent until it is done. Whether its node lives is known otherwise.
const SILENCE_MAX: Duration = Duration::from_secs(24 * 3600);
/// Sets of connections that are kept.
const IDLE_MAX: usize = 64;

/// Connections that no question uses. Each question has such a set for itself, so that none waits behind another.
#[derive(Default)]
pub struct Idle(Mutex<Vec<Arc<Links>>>);

impl Idle {
    pub(crate) fn take(&self) -> Arc<Links> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).pop().unwrap_or_default()
    }
    pub(crate) fn put(&self, links: Arc<Links>) {
        let mut idle = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if idle.len() < IDLE_MAX {
            idle.push(links);
        }
    }
}

/// A client's command, for nodes that run it for their own slots, with the rights of the client's user.
pub struct Question {
    /// With the greeting that says whose it is.
    commands: Arc<Vec<u8>>,
}

impl Question {
    pub fn of<E: Env>(cx: &HostCx<E>) -> Question {
        let user = cx.session.user().map_or(&b"default"[..], |user| &user.name);
        let mut commands = Vec::new();
        encode_command(&[b"CLUSTER", &b"ROUTE"[..], user, b"3"], &mut commands);
        // As it is declared: this node may call it otherwise.
        let words: Vec<&[u8]> =
            std::iter::once(cx.spec.full_name.as_bytes()).chain(cx.args[1..].iter().copied()).collect();
        encode_command(&words, &mut commands);
        Question { commands: Arc::new(commands) }
    }
}

pub(crate) enum Failure {
    /// It may go better later.
    ForNow(String),
    Final(String),
}

/// What the primaries answer, each for its slots. `Err`: the text for the client.
pub async fn ask_all<E: Env>(shared: &Arc<Shared<E>>, question: &Question) -> Result<Vec<Vec<u8>>, String> {
    with_retries(shared, || ask_once(shared, question)).await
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

async fn ask_once<E: Env>(shared: &Arc<Shared<E>>, question: &Question) -> Result<Vec<Vec<u8>>, Failure> {
    let down = || Failure::ForNow(Error::CLUSTER_DOWN.to_string());
    let view = shared.view.load_full().ok_or_else(down)?;
    if !view.is_ok && shared.settings().engine.cluster_require_full_coverage {
        return Err(down());
    }
    let links = shared.search_links.take();
    let ask = |node: &NodeView| {
        let target = target(shared, &view, node);
        tokio::task::spawn_local(exchange(
            shared.clone(),
            links.clone(),
            node.id,
            target,
            question.commands.clone(),
        ))
    };
    let asked: Vec<_> = view.nodes.iter().filter(|node| node.serves_slots()).map(ask).collect();
    let mut parts = Vec::new();
    for answer in asked {
        parts.push(read_part(&answer.await.map_err(|_| down())??)?);
    }
    // All have answered: the next question may have these connections.
    shared.search_links.put(links);
    let (slots, parts): (Vec<_>, Vec<_>) = parts.into_iter().unzip();
    match is_each_there_once(&view, &slots) || shared.env.lacks_rule("Q1") {
        true => Ok(parts),
        false => Err(Failure::ForNow("TRYAGAIN Slots are on their way to other nodes".into())),
    }
}

/// Where a node answers other nodes. Its own address may not lead back to it.
pub(crate) fn target<E: Env>(shared: &Shared<E>, view: &ClusterView, node: &NodeView) -> Target {
    let settings = shared.settings();
    let is_any = |address: &str| matches!(address, "*" | "0.0.0.0" | "::" | "::*");
    let own = || {
        let mut bound = settings.bind.iter().map(|address| address.trim_start_matches('-'));
        bound.find(|address| !is_any(address)).unwrap_or("127.0.0.1").to_string()
    };
    let host = if node.id == view.myself { own() } else { node.ip.clone() };
    let name = if settings.masteruser.is_empty() { "default" } else { &settings.masteruser };
    // Said each time, since the connection has had another user's rights meanwhile.
    let login = vec![to_bytes(name).to_vec(), to_bytes(&settings.masterauth).to_vec()];
    Target { host, port: node.client_port(settings.is_replication_tls), login }
}

/// Sends a node two commands, one of which is CLUSTER ROUTE, and returns their replies. A node that refuses the user ends the connection.
pub(crate) async fn exchange<E: Env>(
    shared: Arc<Shared<E>>,
    links: Arc<Links>,
    id: NodeId,
    target: Target,
    commands: Arc<Vec<u8>>,
) -> Result<[Value; 2], Failure> {
    let is_tls = shared.settings().is_replication_tls;
    let request = Request { db: 0, commands, count: 2, timeout: SILENCE_MAX };
    let connect = connect(&shared, "", &target.host, target.port, is_tls);
    let answer = tokio::select! {
        biased;
        answer = ask(&links, &target, request, connect) => answer,
        () = is_gone(&shared, id) => {
            return Err(Failure::ForNow(format!("CLUSTERDOWN {}:{} does not answer", target.host, target.port)));
        }
    };
    if let Some(Value::Error(text)) = answer.replies.first()
        && !is_for_now(text)
    {
        return Err(Failure::Final(text.clone()));
    }
    answer.replies.try_into().map_err(|_| {
        let text = answer.error.unwrap_or_else(|| Error::CLUSTER_DOWN.to_string());
        Failure::ForNow(format!("CLUSTERDOWN {}:{}: {text}", target.host, target.port))
    })
}

/// The slots that a node has answered for, and its answer.
fn read_part([_greeting, reply]: &[Value; 2]) -> Result<(Vec<SlotRange>, Vec<u8>), Failure> {
    match reply {
        Value::Error(text) if is_for_now(text) => Err(Failure::ForNow(text.clone())),
        Value::Error(text) => Err(Failure::Final(text.clone())),
        reply => search::parts::read(reply.as_bytes().unwrap_or_default())
            .map(|(slots, part)| (slots, part.to_vec()))
            .map_err(|error| Failure::Final(error.into_text().into_owned())),
    }
}

/// The node may run the command a moment later: when it has its role, or knows the index, which the asking node does.
fn is_for_now(text: &str) -> bool {
    const CODES: [&str; 6] = ["MOVED ", "ASK ", "TRYAGAIN ", "CLUSTERDOWN ", "LOADING ", "MASTERDOWN "];
    let is_behind = text.ends_with(": no such index") || text.eq_ignore_ascii_case("unknown index name");
    is_behind || CODES.iter().any(|code| text.starts_with(code))
}

/// Ends when a node has failed or has no slots any more.
async fn is_gone<E: Env>(shared: &Shared<E>, id: NodeId) {
    let serves = |node: &NodeView| node.serves_slots() && node.health != Health::Failed;
    while shared.view.load().as_ref().is_some_and(|view| view.node(&id).is_some_and(serves)) {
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
