//! Deletes what is older than `backup-keep`, after each base (B8).

use super::term::{Sender, Target};
use crate::env::Env;
use backup::catalogue::Catalogue;
use backup::name::{self, Home, Kind, Name};
use backup::retention;
use futures_util::{StreamExt, stream};
use proto::Slot;

/// Choice: a day of a quiet shard's log goes in a few minutes.
const DELETES_MAX: usize = 4;

/// False: the place is another's.
pub async fn delete_old<E: Env>(sender: &Sender<'_, E>, target: &Target<E>) -> bool {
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
        let own = shards.remove(&home).filter(|own| own.last_term() == Some(term))?;
        let horizon = retention::horizon(&own, keep_ms)?;
        let is_member = |other: &Home| {
            other.number == home.number && topology.as_ref().is_some_and(|t| t.shard(other.shard).is_some())
        };
        let is_gone = |other: &Home, shard: &Catalogue| {
            other.number <= home.number && !is_member(other) && shard.newest_stamp() < horizon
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
