//! Has slots that have lost data or have lapsed filled again from another region, while the others serve (R28 of the crate `regions`).
//!
//! A link notices the loss by the other region's positions, or a batch does by its cut. The slot is closed, and all regions are asked for their
//! positions: the *survey*. The one that has most of this region's changes adopts those that it lacks, and fills the slot as for a new region.
//!
//! Invariant: a primary sends nothing before its survey has ended. It would claim changes that it may have lost.

use crate::env::Env;
use crate::regions::directory::{each_slot, is_serving, own_slots};
use crate::regions::start::SILENCE_MAX;
use crate::regions::{Task, hello, link, positions, speakers};
use crate::shared::Shared;
use engine::regions::losses::Stage;
use engine::regions::send::Progress;
use engine::regions::{NO_REGION, SlotSet, send};
use proto::resp::{Value, encode_command};
use proto::{FeatureLevel, Slot, SlotRange, lock};
use regions::{Positions, Region, RegionSet, Registry, Stamp};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::lock_queue::Ticket;

/// Bytes that are sent at a time, about.
const CHUNK_BYTES: usize = 256 * 1024;
/// After an attempt that has failed.
const PAUSE: Duration = Duration::from_secs(1);

pub(in crate::regions) fn survey_number<E: Env>(shared: &Shared<E>) -> u64 {
    lock(&shared.regions.survey).number
}

/// Whether all other regions have told their positions, or have had their time.
pub(in crate::regions) fn is_surveyed<E: Env>(shared: &Shared<E>) -> bool {
    let Some(registry) = shared.regions.data.registry() else { return false };
    has_survey_timed_out(shared) || untold(shared, &registry).is_empty()
}

/// The survey's time begins with the first call.
fn has_survey_timed_out<E: Env>(shared: &Shared<E>) -> bool {
    let (now, mut survey) = (shared.env.now().mono, lock(&shared.regions.survey));
    let subject = (shared.released().term, own_slots(shared), survey.number);
    survey.last.take_if(|(last, _)| *last != subject);
    now.since(survey.last.get_or_insert((subject, now)).1) > SILENCE_MAX
}

/// The regions that are asked for their positions, and have not told them.
pub(in crate::regions) fn untold<E: Env>(shared: &Shared<E>, registry: &Registry) -> RegionSet {
    let survey = lock(&shared.regions.survey);
    let has_told = |region| {
        shared.regions.with_peer(region, |peer| {
            peer.is_covered && peer.links.keys().all(|link| survey.told.contains(&(region, link.clone())))
        })
    };
    registry
        .members()
        .others
        .without_all(registry.paused)
        .iter()
        .filter(|region| !has_told(*region))
        .collect()
}

/// Looks for a loss in the positions that a link has got with `reply`. `None`: the receiver has lapsed, and gets no batch of this slot.
pub(in crate::regions) fn look_at<E: Env>(
    shared: &Shared<E>,
    route: &link::Route,
    level: Option<FeatureLevel>,
    (slot, theirs): (Slot, Positions),
    reply: &Value,
) -> Option<Progress> {
    let (regions, progress) = (&shared.regions.data, Progress::new(theirs));
    progress.look_for_loss(regions, slot, route.to, positions::is_partial(reply));
    match level >= Some(FeatureLevel::BOUNDED_REGIONS) {
        true => progress.unless_lapsed(regions, slot, route.to),
        false => Some(progress),
    }
}

fn begin_survey<E: Env>(shared: &Shared<E>) {
    let mut survey = lock(&shared.regions.survey);
    survey.number += 1;
    survey.told.clear();
}

/// Takes the lost slots a step further. `handing_in`: the task that does so for closed ones.
pub(in crate::regions) async fn look<E: Env>(
    shared: &Arc<Shared<E>>,
    registry: &Registry,
    handing_in: &mut Option<Task<()>>,
) {
    let losses = &shared.regions.data.losses;
    handing_in.take_if(|task| task.0.is_finished() || losses.is_empty());
    if losses.is_empty() {
        return;
    }
    let (own, others) = (each_slot(&own_slots(shared)).collect::<SlotSet>(), registry.members().others);
    losses.retain(|slot, loss| {
        if !others.contains(loss.source) {
            // It is forgotten, and with it what only it had.
            (loss.source, loss.position) = (others.iter().next().unwrap_or(registry.me), Stamp::default());
        }
        own.contains(slot) && loss.source != registry.me
    });
    let noticed = losses.at(Stage::Noticed).len();
    if noticed > 0 && is_serving(shared) {
        tracing::warn!(
            "This node has lost data in {noticed} slots, or was away for too long. They refuse commands until another region has filled them again"
        );
        if losses.has_lapsed()
            && shared.regions.data.sum_of(|own| own.ledger.has_let_lapse(registry.me).into()) > 0
        {
            tracing::warn!(
                "Both sides of a network partition have exceeded region-ledger-max. New keys and elements of this region are kept. Its other changes during the partition may be lost, and deleted keys may come back"
            );
        }
        close(shared).await;
    } else if handing_in.is_none() && !losses.at(Stage::Closed).is_empty() && is_surveyed(shared) {
        *handing_in = Some(Task::spawn(hand_in_all(shared.clone())));
    }
}

async fn close<E: Env>(shared: &Shared<E>) {
    let closed = shared.close_gate_in_turn(Ticket::urgent()).await;
    shared.regions.data.losses.retain(|_, loss| {
        loss.stage = loss.stage.max(Stage::Closed);
        true
    });
    // A batch of commands that has begun before does not know what is refused now.
    shared.state.hints_changed.fetch_add(1, Ordering::Release);
    drop(closed);
    speakers::end_links(shared);
    begin_survey(shared);
}

async fn hand_in_all<E: Env>(shared: Arc<Shared<E>>) {
    let mut by_primary: BTreeMap<(Region, Option<String>), Vec<(Slot, Stamp)>> = BTreeMap::new();
    for (slot, source, position) in shared.regions.data.losses.at(Stage::Closed) {
        let address = shared.regions.with_peer(source, |peer| {
            let has_slot =
                |(_, ranges): &&(_, Vec<SlotRange>)| ranges.iter().any(|range| range.contains(slot));
            peer.directory.iter().find(has_slot).map(|(address, _)| address.clone())
        });
        by_primary.entry((source, address)).or_default().push((slot, position));
    }
    let mut is_done = true;
    for ((source, address), slots) in by_primary {
        let handed_in = match &address {
            Some(address) => hand_in(&shared, source, address, &slots).await,
            None if shared.regions.data.registry().is_some_and(|own| own.paused.contains(source)) => {
                Err("the link to the region that has them is paused. Send REGION RESUME".into())
            }
            None => Err("no primary of that region is known".into()),
        };
        is_done &= handed_in
            .inspect_err(|why| tracing::warn!("{} lost slots cannot be filled yet: {why}", slots.len()))
            .is_ok();
    }
    if !is_done {
        tokio::time::sleep(PAUSE).await;
    }
}

/// Hands the changes of some slots to the primary that has them in the region `source`. Each slot has that region's position.
async fn hand_in<E: Env>(
    shared: &Arc<Shared<E>>,
    source: Region,
    address: &str,
    slots: &[(Slot, Stamp)],
) -> Result<(), String> {
    let (regions, ended) = (&shared.regions.data, |end| format!("{address}: {end}"));
    let (mut connection, greeting) = hello::open_greeted(shared, source, address).await?;
    if greeting.level < Some(FeatureLevel::MENDING_REGIONS) {
        regions.is_behind.store(true, Ordering::Relaxed);
        return Err(format!("{address} runs an older release"));
    }
    let id = regions.registry().ok_or_else(|| NO_REGION.to_string())?.regions[&source].id.to_be_bytes();
    let (link, mut gate, mut rest) = (shared.env.rand(), shared.engine.keyspace.gate().register(), slots);
    let (mut taken, mut refused) = (SlotSet::default(), SlotSet::default());
    while !rest.is_empty() {
        // The slot of each command.
        let (mut bytes, mut asked, inside) = (Vec::new(), Vec::new(), gate.enter_wait());
        while bytes.len() < CHUNK_BYTES
            && let Some(&(slot, position)) = rest.split_off_first()
        {
            let Some(guard) = shared.engine.keyspace.lock(slot) else { continue };
            let batches =
                send::hand_in(&shared.engine, regions, &guard, position, link).map_err(link::hindered)?;
            let head = [b"REGION", &b"LOAD"[..], &slot.tag(), &id, b"0", b"ADOPT"];
            for batch in &batches {
                let mut encoded = Vec::new();
                batch.encode(&mut encoded);
                encode_command(&[&head[..], &[&encoded]].concat(), &mut bytes);
            }
            encode_command(&head, &mut bytes);
            asked.extend(std::iter::repeat_n(slot, batches.len() + 1));
        }
        drop(inside);
        connection.send(&bytes).await.map_err(ended)?;
        for slot in asked {
            let is_refused = connection.reply().await.map_err(ended)?.as_int() == Some(0);
            (if is_refused { &mut refused } else { &mut taken }).insert(slot);
        }
    }
    // A source that has lost these slots too may have less of them than this node. The survey shows who fills whom.
    regions.losses.retain(|slot, loss| {
        if taken.contains(slot) && loss.source == source {
            loss.stage = Stage::HandedIn;
        }
        !refused.contains(slot)
    });
    if refused.is_empty() {
        return Ok(());
    }
    begin_survey(shared);
    speakers::end_links(shared);
    Err(format!("{address} lacks {} of them too", refused.len()))
}
