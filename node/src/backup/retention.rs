//! Deletes what is older than `backup-keep` (B8). It runs beside the uploads, so it can free a store that is full.

use super::term::{Sender, Target};
use crate::env::Env;
use backup::catalogue::Catalogue;
use backup::name::{self, Home, Kind, Name, Term};
use backup::retention;
use futures_util::{StreamExt, stream};
use proto::Slot;
use std::time::Duration;

/// Choice: a day of a quiet shard's log goes in a few minutes.
const DELETES_MAX: usize = 4;
/// The place is listed at most so often within `backup-keep`, however many bases there are. So it holds up to a fiftieth more.
const LISTINGS_MAX: u32 = 50;

/// Ends if the place turns out to be another's. `predecessor` is the newest term until the store has taken this one.
pub async fn run<E: Env>(sender: &Sender<'_, E>, target: &Target<E>, predecessor: Option<Term>) {
    let (env, keep_s) = (&sender.shared.env, || sender.settings.borrow().keep_s);
    let (mut base, mut kept_s, mut listed) = (sender.newest_base.get(), keep_s(), None);
    let is_due = |base, kept_s, listed: Option<proto::Mono>| {
        let has_new_base = sender.newest_base.get() != base;
        let pause = Duration::from_secs(kept_s) / LISTINGS_MAX;
        let is_failing =
            ["log", "base"].iter().any(|job| sender.shared.backup.report().troubles.contains_key(job));
        keep_s() != kept_s
            || has_new_base && listed.is_none_or(|at| env.now().mono.since(at) >= pause)
            || is_failing && (has_new_base || listed.is_none())
    };
    loop {
        sender.until(|| is_due(base, kept_s, listed)).await;
        (base, kept_s, listed) = (sender.newest_base.get(), keep_s(), Some(env.now().mono));
        if !delete_old(sender, target, predecessor).await {
            return;
        }
    }
}

/// False: the place is another's.
async fn delete_old<E: Env>(sender: &Sender<'_, E>, target: &Target<E>, predecessor: Option<Term>) -> bool {
    let (shared, keep_ms) = (sender.shared, sender.settings.borrow().keep_s.saturating_mul(1000));
    if keep_ms == 0 {
        return true;
    }
    let topology = shared.topology.load_full();
    let first_slot = Slot::all().next().expect("there are slots");
    let clears_others =
        topology.as_ref().is_none_or(|topology| topology.owner(first_slot) == Some(target.home.shard));
    let prefix = if clears_others { name::ROOT.into() } else { target.home.to_string() };
    let names = sender.insist("retention", async || target.place.names(&prefix).await).await;
    let (home, term) = (target.home, sender.term);
    let choose = move || {
        let mut shards = Catalogue::of_all(names);
        let own = shards.remove(&home).filter(|own| [Some(term), predecessor].contains(&own.last_term()))?;
        let horizon = retention::horizon(&own, keep_ms)?;
        let is_member = |other: &Home| {
            other.number == home.number && topology.as_ref().is_some_and(|t| t.shard(other.shard).is_some())
        };
        let is_gone = |other: &Home, shard: &Catalogue| {
            !is_member(other) && retention::has_passed(home, horizon, *other, shard)
        };
        let mut obsolete = retention::obsolete(&own, horizon);
        let gone =
            shards.iter().filter(|(other, shard)| is_gone(other, shard)).flat_map(|(_, shard)| shard.names());
        obsolete.extend(retention::in_order(gone));
        Some(obsolete)
    };
    let Some(obsolete) = shared.env.blocking(choose).await.filter(|names| !names.is_empty()) else {
        return true;
    };
    if !sender.is_owner(target).await {
        return false;
    }
    if delete(sender, target, &obsolete).await {
        tracing::info!("The backup has deleted {} objects that were older than backup-keep", obsolete.len());
    }
    true
}

/// One kind after the other. A bucket may forbid it, so a failure does not hold up the next base. Returns whether all are gone.
async fn delete<E: Env>(sender: &Sender<'_, E>, target: &Target<E>, names: &[Name]) -> bool {
    for kind in names.chunk_by(|a, b| std::mem::discriminant(&a.kind) == std::mem::discriminant(&b.kind)) {
        let mut results =
            stream::iter(kind).map(|name| target.place.delete(name.to_string())).buffered(DELETES_MAX);
        while let Some(result) = results.next().await {
            if let Err(error) = result {
                tracing::warn!("Old objects of the backup stay until after the next base. {error}");
                sender.shared.backup.report().last_error = error.to_string();
                return false;
            }
        }
    }
    true
}

/// What a simulation does in the place of B8.
pub async fn delete_all_bases<E: Env>(sender: &Sender<'_, E>, target: &Target<E>) {
    let mut names = target.place.names(&target.home.to_string()).await.unwrap_or_default();
    names.retain(|name| matches!(name.kind, Kind::BaseEnd { .. }));
    delete(sender, target, &names).await;
}
