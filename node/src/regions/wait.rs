//! REGION WAIT: how many other regions have a client's writes.
//!
//! Mostly this node's links know. Other primaries are asked if the client is one of the router, or if slots have left this node since it
//! connected. Home regions are asked for the writes that went there. The least of the answers counts.

use super::directory::{call, each_slot, own_slots};
use super::{SILENCE, hello, upkeep};
use crate::env::Env;
use crate::peer::older;
use crate::peer::scatter::{Failure, ask_nodes, ask_primaries, on_behalf_of, with_retries};
use crate::shared::Shared;
use engine::regions::SlotSet;
use proto::resp::{Reply, Value};
use proto::view::{Health, NodeView};
use proto::{Mono, Slot, SlotRange};
use regions::{Region, RegionSet, Registry};
use std::sync::Arc;
use std::time::Duration;

/// Nothing rings when a region is forgotten or a client has gone.
const LOOK: Duration = Duration::from_millis(100);
/// Others are asked for so long at a time. A connection waits longer for their answer.
const STEP: Duration = SILENCE.checked_div(2).expect("it is not 0");

/// A client's REGION WAIT.
pub struct Wait {
    pub client: u64,
    pub user: Vec<u8>,
    pub since: Mono,
    pub wanted: usize,
    pub timeout: Option<Duration>,
    /// Any primary may have its writes.
    pub is_of_all_shards: bool,
    /// The regions that may have carried out writes of it.
    pub homes: RegionSet,
}

impl Wait {
    /// `Err`: the text for the client.
    pub async fn count<E: Env>(&self, shared: &Arc<Shared<E>>) -> Result<usize, String> {
        let mut count = self.in_own_region(shared).await?;
        for home in self.homes.iter() {
            // The home itself is one. In its answer this region may stand for it.
            if count > 1 {
                count =
                    count.min(self.in_steps(shared, |step| self.ask_home(shared, home, step)).await?.max(1));
            }
        }
        Ok(count)
    }

    async fn in_own_region<E: Env>(&self, shared: &Arc<Shared<E>>) -> Result<usize, String> {
        if !self.needs_others(shared) {
            let count = self.at_this_node(shared).await;
            if !self.needs_others(shared) {
                return Ok(count);
            }
        }
        self.in_steps(shared, |step| self.ask_primaries(shared, step)).await
    }

    fn needs_others<E: Env>(&self, shared: &Shared<E>) -> bool {
        let connected_ms = shared.clients.get(self.client).map_or(i64::MAX, |client| client.created_ms);
        shared.settings().is_cluster
            && (self.is_of_all_shards || last_departure_ms(shared) >= connected_ms)
            && each_slot(&own_slots(shared)).count() < Slot::COUNT
    }

    async fn at_this_node<E: Env>(&self, shared: &Shared<E>) -> usize {
        wait(shared, self.since, self.wanted, self.timeout, &|| shared.clients.get(self.client).is_none())
            .await
    }

    /// Answers another node of this region: the count, and the slots that it holds for.
    pub async fn part<E: Env>(
        &self,
        shared: &Shared<E>,
        slots: Vec<SlotRange>,
    ) -> impl FnOnce(&mut Reply) + use<E> {
        let count = self.at_this_node(shared).await;
        let slots = if own_slots(shared) == slots { slots } else { Vec::new() };
        move |out| {
            out.array(1 + 2 * slots.len());
            out.int(count as i64);
            hello::write_ranges(&slots, out);
        }
    }

    /// Asks until enough regions have the writes, the time is over or the client has gone.
    async fn in_steps<E: Env, F: Future<Output = Result<usize, String>>>(
        &self,
        shared: &Shared<E>,
        ask: impl Fn(Duration) -> F,
    ) -> Result<usize, String> {
        let mut most = 0;
        loop {
            let passed = shared.env.now().mono.since(self.since);
            let left = self.timeout.map_or(Duration::MAX, |timeout| timeout.saturating_sub(passed));
            most = most.max(ask(left.clamp(Duration::from_millis(1), STEP)).await?);
            if most >= self.wanted || left <= STEP || shared.clients.get(self.client).is_none() {
                return Ok(most);
            }
        }
    }

    fn command(&self, step: Duration) -> [Vec<u8>; 4] {
        ["REGION".into(), "WAIT".into(), self.wanted.to_string().into(), step.as_millis().to_string().into()]
    }

    async fn ask_primaries<E: Env>(&self, shared: &Arc<Shared<E>>, step: Duration) -> Result<usize, String> {
        let commands = on_behalf_of(&self.user, &self.command(step).each_ref().map(Vec::as_slice));
        let read = |reply: &Value| {
            let (count, bounds) = reply.as_list()?.split_first()?;
            Some((hello::read_ranges(bounds)?, usize::try_from(count.as_int()?).ok()?))
        };
        let unreadable = || {
            Failure::Final(if older::lacks_region_wait_by_slots(shared.lowest_level_of_primaries()) {
                "ERR A primary is of an earlier release: send REGION WAIT to each".into()
            } else {
                "ERR A primary's answer to REGION WAIT cannot be read".into()
            })
        };
        let asked = || ask_primaries(shared, &commands, |reply| read(reply).ok_or_else(unreadable));
        Ok(with_retries(shared, asked).await?.into_iter().min().unwrap_or(0))
    }

    async fn ask_home<E: Env>(
        &self,
        shared: &Arc<Shared<E>>,
        home: Region,
        step: Duration,
    ) -> Result<usize, String> {
        let ask = async {
            let directory = hello::discover(shared, home, &[]).await?;
            let (mut connection, _) = hello::open(shared, home, &directory[0].0).await?;
            call(&mut connection, &[b"REGION", b"HOME"]).await?;
            call(&mut connection, &self.command(step).each_ref().map(Vec::as_slice)).await
        };
        let reply = ask.await.map_err(|why| format!("HOMEDOWN A home region cannot be asked: {why}"))?;
        Ok(reply.as_int().and_then(|count| count.try_into().ok()).unwrap_or(0))
    }
}

/// Looks whether slots have left this node. Returns when that was last noticed, by the wall clock.
pub fn last_departure_ms<E: Env>(shared: &Shared<E>) -> i64 {
    let (mut known, own) = (shared.regions.known_slots(), own_slots(shared));
    if known.slots != own {
        let kept: SlotSet = each_slot(&own).collect();
        if !each_slot(&known.slots).all(|slot| kept.contains(slot)) {
            known.departure_ms = shared.env.now().wall.0;
        }
        known.slots = own;
    }
    known.departure_ms
}

/// Waits until `wanted` regions have all that this node had written at `since`. Returns how many have.
/// `is_gone`: nobody waits for the answer any more.
pub async fn wait<E: Env>(
    shared: &Shared<E>,
    since: Mono,
    wanted: usize,
    timeout: Option<Duration>,
    is_gone: &dyn Fn() -> bool,
) -> usize {
    loop {
        let mut rung = std::pin::pin!(shared.regions.acknowledged.notified());
        rung.as_mut().enable();
        let others = shared.regions.data.registry().map(|registry| registry.members().others);
        let has_all = |region: &Region| shared.regions.with_peer(*region, |peer| peer.has_all_before(since));
        let count = others.unwrap_or_default().iter().filter(has_all).count();
        let left = timeout.map_or(LOOK, |timeout| timeout.saturating_sub(shared.env.now().mono.since(since)));
        if count >= wanted || left.is_zero() || others.is_none() || own_slots(shared).is_empty() || is_gone()
        {
            return count;
        }
        _ = tokio::time::timeout(left.min(LOOK), rung).await;
    }
}

/// Whether changes go to a region, or will once the links have been opened and have sent their resyncs. A slot move or a failover on
/// either side also ends a link with an error, so that counts only after a while.
fn is_sending_to<E: Env>(shared: &Shared<E>, region: Region) -> bool {
    let (is_up, has_failed) = shared.regions.with_peer(region, |peer| {
        let is_late = Duration::from_millis(peer.lag_ms(shared.env.now().mono)) > STEP;
        (peer.is_covered && peer.links.values().all(|link| link.is_up), is_late && !peer.error.is_empty())
    });
    let has_link = |registry: Arc<Registry>| upkeep::sends_to(&registry, region);
    is_up
        || !has_failed
            && !own_slots(shared).is_empty()
            && shared.regions.data.registry().is_some_and(has_link)
}

/// Waits until a region has all that this node had written at `since`, but for stopped slots. Or until the link to it is down, or
/// `patience` is over.
pub(super) async fn until_region_has<E: Env>(
    shared: &Shared<E>,
    region: Region,
    since: Mono,
    patience: Duration,
) {
    loop {
        let mut rung = std::pin::pin!(shared.regions.acknowledged.notified());
        rung.as_mut().enable();
        let has_all = shared.regions.has_unstopped_before(region, since);
        let left = patience.saturating_sub(shared.env.now().mono.since(since));
        if has_all || left.is_zero() || !is_sending_to(shared, region) {
            return;
        }
        _ = tokio::time::timeout(left.min(LOOK), rung).await;
    }
}

/// REGION HOME SYNC at this node alone: as [`until_region_has`]. Returns the slots that it holds for.
pub(crate) async fn sync_here<E: Env>(shared: &Shared<E>, region: Region) -> Vec<SlotRange> {
    let slots = own_slots(shared);
    until_region_has(shared, region, shared.env.now().mono, STEP).await;
    if own_slots(shared) == slots { slots } else { Vec::new() }
}

/// REGION HOME SYNC at all primaries of this region. The command has run, so its client gets the reply also if one does not answer.
pub(crate) async fn sync<E: Env>(shared: &Arc<Shared<E>>, region: Region, user: &[u8]) {
    let until_no_slot_moves = async {
        while !sync_primaries(shared, region, user).await {
            tokio::time::sleep(LOOK).await;
        }
    };
    _ = tokio::time::timeout(STEP, until_no_slot_moves).await;
}

/// False: slots have moved meanwhile, so a change may have left a primary before that has sent it.
async fn sync_primaries<E: Env>(shared: &Arc<Shared<E>>, region: Region, user: &[u8]) -> bool {
    let Some(view) = shared.view.load_full() else {
        sync_here(shared, region).await;
        return true;
    };
    let commands = on_behalf_of(user, &[b"REGION", b"HOME", b"SYNC", region.number().to_string().as_bytes()]);
    let is_asked =
        |node: &NodeView| node.id != view.myself && node.serves_slots() && node.health != Health::Failed;
    // A node of an earlier release names no slots.
    let read = |replies: Result<[Value; 2], Failure>| {
        Ok(replies.ok().and_then(|[_, reply]| hello::read_ranges(reply.as_list()?)))
    };
    let (here, others) =
        tokio::join!(sync_here(shared, region), ask_nodes(shared, &view, is_asked, &commands, read));
    let mut answers = view.nodes.iter().filter(|node| is_asked(node)).zip(others.unwrap_or_default());
    (!view.me().serves_slots() || here == view.me().slots)
        && answers.all(|(node, slots)| slots.is_none_or(|slots| slots == node.slots))
}
