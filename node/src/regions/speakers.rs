//! Which processes speak for the other regions. Whatever has a region's files says that it is that region: a copy for staging, a promoted
//! replica, a former primary.
//!
//! So a process that calls for the first time is checked. This node asks at the addresses that it knows of that region whether the caller is
//! the one that runs there. Only if nobody answers there, the caller is taken for the successor.
//!
//! Invariant: nothing is learned from a caller, not even its address, before that check (R29 of the crate `regions`).

use super::directory::{self, address_of, is_serving, own_slots};
use super::hello::{self, line_in};
use super::state::speakers::{Beat, Caller, Process};
use crate::client::inbox::ClientMessage;
use crate::env::Env;
use crate::shared::Shared;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use proto::resp::{Refusal, Value};
use proto::{NodeId, lock};
use regions::{Region, Registry, WIRE_VERSION};
use std::time::Duration;

/// The answer to a caller that is a copy.
pub(super) const IS_COPY: &str =
    "ERR Another process speaks for the caller's region, so the caller is a copy";
const IS_UNCERTAIN: &str =
    "TRYAGAIN Other processes speak for the caller's region, and do not know the caller";

// Lines beside the registry.
const PROCESS_LINE: &str = "process ";
const SERVING_LINE: &str = "serving ";
const NODE_LINE: &str = "node-at ";

/// For an answer at one address. Two of them, one after the other, are shorter than the caller's patience.
const PATIENCE: Duration = Duration::from_secs(3);
/// A link that works has called within this time.
const BEATING: Duration = Duration::from_secs(2);

impl Process {
    pub(super) fn own<E: Env>(shared: &Shared<E>) -> Process {
        let run = *shared.regions.run.get_or_init(|| shared.env.rand() | 1);
        Process { run, node: shared.view.load().as_ref().map(|view| view.myself) }
    }
    pub(super) fn line(self) -> String {
        format!("{PROCESS_LINE}{:x} {}\n", self.run, self.node.map_or("-".into(), |id| id.to_string()))
    }
    /// Of the node that has told this text.
    pub fn of(told: &str) -> Process {
        let read = || {
            let (run, node) = line_in(told, PROCESS_LINE)?.split_once(' ')?;
            Some(Process { run: u64::from_str_radix(run, 16).ok()?, node: NodeId::from_hex(node.as_bytes()) })
        };
        read().unwrap_or_default()
    }
}

/// What the known addresses say of a caller. The greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Silent,
    /// A node runs there that cannot be asked: it is of an older release, or refuses this one's login.
    Untold,
    /// The region lives, and does not confirm the caller.
    Unknown,
    /// Another process serves as the caller's node.
    Twin,
    Confirmed,
}

/// Notes the connection of a process that has passed the check. False: it has not.
pub(crate) fn enter<E: Env>(shared: &Shared<E>, client: u64, region: Region, process: Process) -> bool {
    let mut speakers = lock(&shared.regions.speakers);
    let is_checked = speakers.checked.get(&(region, process.node)) == Some(&process.run);
    if is_checked {
        speakers.callers.retain(|id, _| shared.clients.get(*id).is_some());
        speakers.callers.entry(client).or_insert(Caller { region, process, beat: None });
    }
    is_checked
}

/// Checks a process, and notes its connection. `Err`: the text for it.
pub(crate) async fn check<E: Env>(
    shared: &Shared<E>,
    client: u64,
    region: Region,
    process: Process,
) -> Result<(), String> {
    let verdict = if shared.env.lacks_rule("R29") {
        Verdict::Confirmed
    } else {
        ask_all(shared, region, process).await
    };
    let (now, mut speakers) = (shared.env.now().mono, lock(&shared.regions.speakers));
    let is_replaced = |of: Region, other: Process| {
        of == region && other != process && (other.node == process.node || verdict == Verdict::Silent)
    };
    // The line may be cut in one direction alone.
    let still_calls = |(id, caller): (&u64, &Caller)| {
        is_replaced(caller.region, caller.process)
            && caller.beat.is_some_and(|beat| now.since(beat.at) < BEATING)
            && shared.clients.get(*id).is_some()
    };
    match verdict {
        Verdict::Twin => return Err(IS_COPY.into()),
        Verdict::Unknown => return Err(IS_UNCERTAIN.into()),
        Verdict::Silent | Verdict::Untold if speakers.callers.iter().any(still_calls) => {
            return Err(IS_UNCERTAIN.into());
        }
        _ => {}
    }
    speakers.checked.retain(|(of, node), run| !is_replaced(*of, Process { run: *run, node: *node }));
    speakers.checked.insert((region, process.node), process.run);
    let replaced = speakers.callers.extract_if(.., |_, caller| is_replaced(caller.region, caller.process));
    replaced.for_each(|(id, _)| shared.tell_id(id, ClientMessage::Kill { is_soft: false }));
    speakers.callers.insert(client, Caller { region, process, beat: None });
    Ok(())
}

/// Notes a sign of life of a link.
pub(crate) fn note_beat<E: Env>(shared: &Shared<E>, client: u64, beat: Beat) {
    lock(&shared.regions.speakers).callers.entry(client).and_modify(|caller| caller.beat = Some(beat));
}

/// Ends the links from other regions. They ask for the positions again.
pub(super) fn end_links<E: Env>(shared: &Shared<E>) {
    let mut speakers = lock(&shared.regions.speakers);
    let links = speakers.callers.extract_if(.., |_, caller| caller.beat.is_some());
    links.for_each(|(id, _)| shared.tell_id(id, ClientMessage::Kill { is_soft: false }));
}

async fn ask_all<E: Env>(shared: &Shared<E>, region: Region, caller: Process) -> Verdict {
    let Some(own) = shared.regions.data.registry() else { return Verdict::Silent };
    let addresses = own.regions.get(&region).map_or(&[][..], |member| &member.addresses);
    let mut asked: FuturesUnordered<_> =
        addresses.iter().map(|address| verdict_at(shared, &own, region, address, caller)).collect();
    let mut greatest = Verdict::Silent;
    while greatest != Verdict::Confirmed
        && let Some(verdict) = asked.next().await
    {
        greatest = greatest.max(verdict);
    }
    greatest
}

async fn verdict_at<E: Env>(
    shared: &Shared<E>,
    own: &Registry,
    region: Region,
    address: &str,
    caller: Process,
) -> Verdict {
    let ask = async |address: &str| {
        let told = look_at(shared, address, caller.node).await?;
        let is_of_region =
            |other: Registry| (other.set_id, other.me) == (own.set_id, region) && other.exchanges();
        if Registry::from_text(&told).is_some_and(is_of_region) { Ok(told) } else { Err(Verdict::Silent) }
    };
    let judge = |told: &str| match (Process::of(told), line_in(told, SERVING_LINE) == Some("1")) {
        (there, _) if there.run == 0 || there.node.is_some() && caller.run == 0 => Verdict::Untold,
        (there, _) if there == caller => Verdict::Confirmed,
        (there, true) if there.node == caller.node => Verdict::Twin,
        (_, true) => Verdict::Unknown,
        (_, false) => Verdict::Silent,
    };
    let told = match ask(address).await {
        Ok(told) => told,
        Err(verdict) => return verdict,
    };
    // A node of a cluster says where the caller's node runs.
    match line_in(&told, NODE_LINE).filter(|_| Process::of(&told).node != caller.node) {
        Some(node) => ask(node).await.map_or(Verdict::Silent, |told| judge(&told)).max(judge(&told)),
        None => judge(&told),
    }
}

/// What a node says of itself. Neither side learns anything by it. `node`: it also says where that node of its cluster runs.
async fn look_at<E: Env>(shared: &Shared<E>, address: &str, node: Option<NodeId>) -> Result<String, Verdict> {
    let ask = async {
        let mut connection = directory::open(shared, address).await.map_err(|_| Verdict::Silent)?;
        let (version, node) = (WIRE_VERSION.to_string(), node.map(|id| id.to_string()));
        let words = ["REGION", "ADMIT", &version].into_iter().chain(node.as_deref()).map(str::as_bytes);
        match connection.call(&Vec::from_iter(words)).await.map_err(|_| Verdict::Silent)? {
            // It loads its data, or runs a slow script.
            Value::Error(text) if Refusal::of(text.as_bytes()).is_some() => Err(Verdict::Unknown),
            Value::Error(text) if text.starts_with("NO") => Err(Verdict::Untold),
            reply => hello::text_of(&reply).map(String::from).ok_or(Verdict::Silent),
        }
    };
    tokio::time::timeout(PATIENCE, ask).await.unwrap_or(Err(Verdict::Silent))
}

/// The lines with which this node answers [`look_at`].
pub(crate) fn about_itself<E: Env>(shared: &Shared<E>, node: Option<NodeId>) -> String {
    let is_serving = is_serving(shared) && !own_slots(shared).is_empty();
    let view = shared.view.load();
    let node = view.as_ref().zip(node).and_then(|(view, id)| view.node(&id));
    let node = node.map(|node| format!("{NODE_LINE}{}\n", address_of(&shared.settings(), node)));
    format!("{SERVING_LINE}{}\n{}", u8::from(is_serving), node.unwrap_or_default())
}

/// Whether a node of a region answers at one of these addresses.
pub(super) async fn is_alive<E: Env>(shared: &Shared<E>, registry: &Registry, region: Region) -> bool {
    let asked = registry.regions[&region].addresses.iter().map(|address| look_at(shared, address, None));
    join_all(asked).await.into_iter().any(|told| match told {
        Ok(told) => Registry::from_text(&told)
            .is_some_and(|other| (other.set_id, other.me) == (registry.set_id, region) && other.exchanges()),
        Err(verdict) => verdict != Verdict::Silent,
    })
}
