//! Gives this region the indexes that the regions share, and the others those that were made or dropped here. The primary of one slot
//! does that for its region: see [`engine::regions::definitions`].

use super::directory::{is_serving, own_slots};
use crate::cluster::decided::indexes;
use crate::cluster::decided::sharing::state::Decided;
use crate::env::Env;
use crate::persist::replay::Applier;
use crate::shared::Shared;
use engine::regions::definitions::{self, SLOT};
use proto::resp::{Value, decode, encode_command};
use search::Catalogue;
use search::definitions::{Defined, Definitions, index_of_alias};
use std::sync::Arc;
use std::time::Duration;
use storage::{GateReader, Ownership};

/// Between two comparisons.
const LOOK: Duration = Duration::from_millis(250);

/// Runs until it is dropped.
pub async fn run<E: Env>(shared: Arc<Shared<E>>) {
    let (mut gate, mut refused) = (shared.engine.keyspace.gate().register(), None);
    loop {
        tokio::time::sleep(LOOK).await;
        let Some(states) = compare(&shared, &mut gate).filter(|states| states.0 != states.1) else {
            continue;
        };
        if refused.as_ref() == Some(&states) {
            continue;
        }
        let (has, wanted) = &states;
        let possible = possible(&shared, has, wanted);
        match shared.settings().is_cluster {
            true => decide(&shared, has, &possible).await,
            false => carry_out(&shared, has, &possible),
        }
        if possible != *has {
            note_change(&shared, &mut gate, has).await;
        }
        refused = (possible == *has).then_some(states);
    }
}

/// Compares as soon as the region's definitions differ from `before`. An index that a client made again before that would look as if it
/// had never been dropped here, and would be dropped once more.
async fn note_change<E: Env>(shared: &Shared<E>, gate: &mut GateReader, before: &Definitions) {
    const TRIES: u32 = 50;
    for _ in 0..TRIES {
        if compare(shared, gate).is_some_and(|(has, _)| has != *before) {
            return;
        }
        tokio::time::sleep(LOOK / TRIES).await;
    }
}

/// What the region has, and what it is to have. `None`: this node is not the one to say.
fn compare<E: Env>(shared: &Shared<E>, gate: &mut GateReader) -> Option<(Definitions, Definitions)> {
    let (regions, _inside) = (&shared.regions.data, gate.enter_wait());
    let is_own = own_slots(shared).iter().any(|range| range.contains(SLOT)) && !regions.is_unfilled(SLOT);
    if !is_own || !is_serving(shared) || shared.state.holds_writes() || !regions.registry()?.exchanges() {
        return None;
    }
    let has = match shared.topology.load().as_deref() {
        Some(topology) => Decided::of(shared, topology)?.all(),
        None => shared.engine.search.defined(),
    };
    let guard =
        shared.engine.keyspace.lock(SLOT).filter(|guard| guard.state().ownership == Ownership::Serving)?;
    let wanted = definitions::compare(&shared.engine, regions, &guard, &has, shared.env.now().wall);
    Some((has, wanted))
}

/// The wanted definitions, but for those that cannot be made here. These stay as they are, and the log says why.
fn possible<E: Env>(shared: &Shared<E>, has: &Definitions, wanted: &Definitions) -> Definitions {
    let (trial, is_cluster) = (Catalogue::default(), shared.settings().is_cluster);
    let (_, errors) = trial.become_defined(wanted, 0, shared.env.now().wall.0);
    errors.iter().for_each(|error| tracing::error!("An index of another region is missing here: {error}"));
    let made = trial.defined();
    let fits = |defined: &Defined| {
        let fits = !is_cluster || indexes::fits(defined, &wanted[defined]);
        if !fits {
            tracing::error!(
                "An index or dictionary of another region is missing here: it is too long for a cluster"
            );
        }
        fits && made.contains_key(defined)
    };
    let text = |defined: &Defined| if fits(defined) { wanted.get(defined) } else { has.get(defined) };
    wanted.keys().filter_map(|defined| Some((defined.clone(), text(defined)?.clone()))).collect()
}

async fn decide<E: Env>(shared: &Arc<Shared<E>>, has: &Definitions, wanted: &Definitions) {
    if let Err(why) = indexes::decide(shared, indexes::changes(has, wanted)).await {
        tracing::warn!("An index of another region is missing here for now: {why}");
        tokio::time::sleep(40 * LOOK).await;
    }
}

/// At a single server, as commands that its replicas and its log get too.
fn carry_out<E: Env>(shared: &Arc<Shared<E>>, has: &Definitions, wanted: &Definitions) {
    let mut relay = |applied: &crate::persist::replay::Applied<'_>| {
        if is_serving(shared) {
            shared.feed.append(None, [(0u16, applied.raw)].as_slice());
        }
    };
    if let Err(error) = Applier::new(shared.clone()).push(&commands(has, wanted), &mut relay) {
        tracing::error!("An index of another region is missing here: {error}");
    }
}

/// The commands that lead from some definitions to others.
fn commands(has: &Definitions, wanted: &Definitions) -> Vec<u8> {
    // What was added to an index since needs no new one.
    let grows = |defined: &Defined| {
        let texts = has.get(defined).zip(wanted.get(defined));
        texts.is_some_and(|(old, new)| {
            old == new || new.starts_with(old) && matches!(defined, Defined::Index(_))
        })
    };
    let stays = |defined: &Defined| match (defined, has.get(defined)) {
        (Defined::Alias(_), Some(text)) => {
            grows(defined) && index_of_alias(text).is_some_and(|index| grows(&Defined::Index(index)))
        }
        _ => grows(defined),
    };
    let mut bytes = Vec::new();
    // An alias goes before its index.
    for (defined, text) in has.iter().rev().filter(|(defined, _)| !stays(defined)) {
        match defined {
            Defined::Index(name) => encode_command(&[&b"FT.DROPINDEX"[..], name], &mut bytes),
            Defined::Alias(name) => encode_command(&[&b"FT.ALIASDEL"[..], name], &mut bytes),
            Defined::Dictionary(_) => {
                let added = decode(text).ok().flatten().map(|(command, _)| command);
                let words =
                    added.iter().filter_map(Value::as_list).flatten().skip(1).filter_map(Value::as_bytes);
                encode_command(&Vec::from_iter([&b"FT.DICTDEL"[..]].into_iter().chain(words)), &mut bytes);
            }
        }
    }
    for (defined, text) in wanted {
        bytes.extend_from_slice(&text[if stays(defined) { has[defined].len() } else { 0 }..]);
    }
    bytes
}
