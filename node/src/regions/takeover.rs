//! Moves a home to this region: after a change of `region-home` each primary asks the former homes whether it may write their keys.
//!
//! A former home has handed over when all its primaries have the same `region-home`, and this region has what they had written by then.
//! Until then writes wait (`engine::regions::takeover`), and after `router-hold` they fail. A replica asks when it is promoted.
//!
//! Invariant: two regions write a key at the same time only if its former home has not answered for `router-hold`, or is forgotten.

use super::directory::{call, each_slot, own_slots};
use super::{hello, wait};
use crate::config::NodeSettings;
use crate::config::bytes::to_bytes;
use crate::env::Env;
use crate::peer::Connection;
use crate::peer::primaries::field;
use crate::shared::Shared;
use engine::keys::waiters::SlotWaiters;
use engine::regions::home::has_moved;
use engine::regions::takeover::Change;
use futures_util::future::join_all;
use proto::resp::Value;
use proto::{FeatureLevel, Slot};
use regions::{Region, Registry};
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::lock_queue::Ticket;

/// Between two questions, at first and at most. Choice: the other regions mostly get the new value some ms later.
const RETRY_MIN: Duration = Duration::from_millis(5);
const RETRY_MAX: Duration = Duration::from_millis(500);
/// Between two looks at this node's role, the regions and the time.
const LOOK: Duration = Duration::from_millis(50);
/// For each step of a question. Choice: below the 5 s after which REGION HOME SYNC answers OK in any case.
const PATIENCE: Duration = Duration::from_secs(4);
/// REGION HOME DRAIN waits so long for this region's link.
const DRAIN_MAX: Duration = Duration::from_secs(2);
/// A node without REGION HOME DRAIN gets so long to finish the commands that it has begun. Choice: far more than a batch takes.
const OLDER_BATCH: Duration = Duration::from_millis(100);

/// What a former home has answered. Of the answers of its primaries the greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Answer {
    HandedOver,
    Silent,
    /// It has stopped writing, and this region may lack some of its writes.
    Undelivered,
    OtherHomes,
}

impl Answer {
    fn cause(self) -> &'static str {
        match self {
            Answer::HandedOver | Answer::Silent => {
                "does not answer. Send the command again, or remove that region with REGION FORGET"
            }
            Answer::Undelivered => "has not delivered its last writes. See REGION STATUS there",
            Answer::OtherHomes => "has another region-home. Set the same value there",
        }
    }
}

/// Has writes wait for their former homes. To be called before commands see the `next` settings.
pub(crate) fn note_change<E: Env>(shared: &Shared<E>, next: &NodeSettings) {
    let former = shared.settings();
    if former.engine.region_homes != next.engine.region_homes {
        let is_member = |name: &str| member(shared, name).is_some();
        shared.regions.data.takeovers.begin(&former.engine, &next.regions.homes, is_member);
        shared.regions.homes_changed.notify_one();
    }
}

/// Another region has named other `homes`. A node that has started with an outdated `region-home` is not to write the keys that it claims.
pub(super) fn note_difference<E: Env>(shared: &Shared<E>, region: Region, homes: &str) {
    let Some(registry) = shared.regions.data.registry() else { return };
    let words = Vec::from_iter(homes.split_whitespace());
    let pairs = words.as_chunks().0.iter().map(|[pattern, home]| (to_bytes(pattern), home.to_string()));
    if shared.regions.data.takeovers.contest(
        &shared.settings().regions.homes,
        registry.name(region),
        pairs.collect(),
    ) {
        shared.regions.homes_changed.notify_one();
    }
}

/// Runs on the control thread until the node ends.
pub(super) async fn run<E: Env>(shared: Arc<Shared<E>>) {
    loop {
        let (change, homes) = shared.regions.data.takeovers.pending();
        let all = async {
            join_all(homes.iter().map(|home| take_over(&shared, &change, home))).await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = shared.regions.homes_changed.notified() => {}
            () = all => {}
        }
    }
}

/// Another region of this name that is not forgotten.
fn member<E: Env>(shared: &Shared<E>, name: &str) -> Option<(Arc<Registry>, Region)> {
    let registry = shared.regions.data.registry()?;
    let region = registry.members().others.iter().find(|region| registry.name(*region) == name)?;
    Some((registry, region))
}

async fn take_over<E: Env>(shared: &Arc<Shared<E>>, change: &Change, home: &str) {
    let (takeovers, now) = (&shared.regions.data.takeovers, || shared.env.now().mono);
    // `None`: the first question is under way.
    let (last, heard_at) = (Cell::new(None), Cell::new(now()));
    let asking = async {
        let mut retry = RETRY_MIN;
        while let Some((registry, region)) = member(shared, home) {
            if own_slots(shared).is_empty() {
                tokio::time::sleep(LOOK).await;
                continue;
            }
            match ask_region(shared, &registry, region, change).await {
                Answer::HandedOver => return,
                Answer::Silent => last.set(Some(Answer::Silent)),
                answer => {
                    last.set(Some(answer));
                    heard_at.set(now());
                }
            }
            tokio::time::sleep(retry).await;
            retry = RETRY_MAX.min(2 * retry);
        }
        warn_of_loss(home, "is forgotten");
    };
    let watching = async {
        let mut began = now();
        while member(shared, home).is_some() {
            let hold = Duration::from_millis(shared.settings().router_hold_ms);
            if own_slots(shared).is_empty() {
                began = now();
                heard_at.set(began);
            } else if last.get() == Some(Answer::Silent) && now().since(heard_at.get()) >= hold {
                return warn_of_loss(home, "cannot be reached");
            } else if now().since(began) >= hold {
                takeovers.fail(change, home, last.get().unwrap_or(Answer::Silent).cause());
            }
            tokio::time::sleep(LOOK).await;
        }
        warn_of_loss(home, "is forgotten");
    };
    tokio::select! {
        biased;
        () = asking => {}
        () = watching => {}
    }
    takeovers.end(change, home);
}

fn warn_of_loss(home: &str, why: &str) {
    tracing::warn!(
        "region-home has changed, and the former home {home} {why}. This node writes the keys that have moved here without that region's last writes"
    );
}

async fn ask_region<E: Env>(
    shared: &Arc<Shared<E>>,
    registry: &Registry,
    region: Region,
    change: &Change,
) -> Answer {
    // The primaries that links have reached are tried first.
    let known = shared.regions.with_peer(region, |peer| {
        Vec::from_iter(peer.links.iter().filter(|(_, link)| link.is_up).map(|(address, _)| address.clone()))
    });
    let Ok(Ok(directory)) = tokio::time::timeout(PATIENCE, hello::discover(shared, region, &known)).await
    else {
        return Answer::Silent;
    };
    let slots: usize = directory.iter().map(|(_, slots)| each_slot(slots).count()).sum();
    let least = if slots < Slot::COUNT { Answer::Silent } else { Answer::HandedOver };
    let asked = directory.iter().map(|(address, _)| ask_primary(shared, registry, region, address, change));
    let answer = join_all(asked).await.into_iter().fold(least, Answer::max);
    if answer != Answer::HandedOver {
        return answer;
    }
    // A slot that has moved meanwhile may have left a primary before that has sent its writes.
    match tokio::time::timeout(PATIENCE, hello::discover(shared, region, &known)).await {
        Ok(Ok(later)) if later == directory => Answer::HandedOver,
        _ => Answer::Undelivered,
    }
}

async fn ask_primary<E: Env>(
    shared: &Arc<Shared<E>>,
    registry: &Registry,
    region: Region,
    address: &str,
    change: &Change,
) -> Answer {
    let (id, me) = (registry.regions[&region].id.to_be_bytes(), registry.me.number().to_string());
    let beat = async {
        let (mut connection, greeting) = hello::open_greeted(shared, region, address).await.ok()?;
        // It names no slots and no lag, so that it is not counted as a link. Builds before 0.3.0 take no such words.
        let words = [b"REGION", &b"BEAT"[..], &id, me.as_bytes(), b"0", b"0"];
        let count = if greeting.level >= Some(FeatureLevel::MENDING_REGIONS) { words.len() } else { 4 };
        let reply = call(&mut connection, &words[..count]).await.ok()?;
        let homes = reply.as_list()?.get(1)?.as_text()?;
        Some((connection, homes.split_whitespace().eq(change.homes.split_whitespace())))
    };
    match tokio::time::timeout(PATIENCE, beat).await {
        Ok(Some((mut connection, true))) => {
            match tokio::time::timeout(PATIENCE, has_delivered::<E>(&mut connection, registry)).await {
                Ok(Some(true)) => Answer::HandedOver,
                _ => Answer::Undelivered,
            }
        }
        Ok(Some((_, false))) => Answer::OtherHomes,
        _ => Answer::Silent,
    }
}

/// Whether this region has all that a primary of another has written by now. `None`: it has not said.
async fn has_delivered<E: Env>(connection: &mut Connection<E::Stream>, registry: &Registry) -> Option<bool> {
    let me = registry.me.number().to_string();
    match connection.call(&[b"REGION", b"HOME", b"DRAIN", me.as_bytes()]).await.ok()? {
        Value::Error(text) if text.starts_with("ERR") => {}
        reply => return Some(reply.as_int()? == 1),
    }
    // Release 0.3.0 has SYNC alone, which also answers OK while its link is down.
    tokio::time::sleep(OLDER_BATCH).await;
    let sync = [b"REGION", &b"HOME"[..], b"SYNC", me.as_bytes()];
    let was_online = is_link_online::<E>(connection, registry).await?;
    call(connection, &sync).await.ok()?;
    Some(was_online && is_link_online::<E>(connection, registry).await?)
}

/// By the other side's REGION STATUS, of its link to this region.
async fn is_link_online<E: Env>(connection: &mut Connection<E::Stream>, registry: &Registry) -> Option<bool> {
    let status = call(connection, &[b"REGION", b"STATUS"]).await.ok()?;
    let is_own = |link: &&Value| field(link, "name").and_then(Value::as_text) == Some(&registry.own().name);
    let link = field(&status, "regions")?.as_list()?.iter().find(is_own)?;
    Some(field(link, "state")?.as_text()? == "online")
}

/// REGION HOME DRAIN: lets the commands end that have begun with earlier settings. Returns whether a region has got all writes up to then.
pub(crate) async fn drain<E: Env>(shared: &Shared<E>, region: Region) -> bool {
    let closed = shared.close_gate_in_turn(Ticket::default()).await;
    // A batch of commands that has begun before has the former `region-home`.
    shared.state.hints_changed.fetch_add(1, Ordering::Release);
    drop(closed);
    send_waiters_home(shared).await;
    let (since, slots) = (shared.env.now().mono, own_slots(shared));
    wait::until_region_has(shared, region, since, DRAIN_MAX).await;
    shared.regions.with_peer(region, |peer| peer.has_all_before(since)) && own_slots(shared) == slots
}

/// Has the clients that are blocked on keys of another home run their commands again.
async fn send_waiters_home<E: Env>(shared: &Shared<E>) {
    let settings = shared.settings();
    for slot in Slot::all() {
        let guard = shared.lock_in_turn(slot).await;
        let side = guard.state().side.as_ref().and_then(|side| side.downcast_ref::<SlotWaiters>());
        for waiter in side.into_iter().flat_map(SlotWaiters::waiters) {
            if has_moved(&shared.engine, &settings.engine, waiter) {
                waiter.ask_again();
            }
        }
    }
}
