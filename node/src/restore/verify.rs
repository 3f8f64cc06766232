//! Checks a place: every object is read, and the replay from each base to the next must give that one.

use super::Place;
use super::scratch::{Flash, Progress, Scratch};
use crate::backup::place::READS_MAX;
use crate::env::Env;
use backup::catalogue::Replay;
use backup::name::{Kind, Name};
use backup::plan::Backup;
use backup::{Error, Result, Stamp};
use futures_util::TryStreamExt;
use proto::Slot;
use std::collections::BTreeSet;
use storage::digest::Digest;

/// Returns the numbers of the objects, and of the bases that were compared with a replay.
pub async fn verify<E: Env>(
    place: &Place<E>,
    backup: &Backup,
    flash: Option<&Flash>,
    progress: &Progress,
) -> Result<(u64, u64)> {
    backup.check_all()?;
    if backup.windows().is_empty() {
        return Err(backup.why_no_window());
    }
    let stretches = Vec::from_iter(backup.shards.values().flat_map(|shard| shard.stretches()));
    let mut unread = BTreeSet::from_iter(backup.shards.values().flat_map(|shard| shard.names()).copied());
    let (count, bases) = (unread.len(), BTreeSet::from_iter(stretches.iter().map(|(replay, _)| replay.base)));
    unread.retain(|name| !matches!(name.kind, Kind::Piece { offset, .. } if bases.contains(&Name { kind: Kind::BaseEnd { offset }, ..*name })));
    for (replay, _) in &stretches {
        progress.expect(place, Some(replay.base), &replay.logs).await?;
        replay.logs.iter().for_each(|log| _ = unread.remove(log));
    }
    place.read_all(unread, READS_MAX).try_for_each(async |_| Ok(())).await?;
    let (mut replayed, mut compared) = (Vec::<(Name, Digest, &Replay)>::new(), 0);
    for (replay, next) in &stretches {
        let mut scratch = Scratch::of_base(place, replay.base, flash, None, progress).await?;
        for (_, digest_of_replay, earlier) in replayed.extract_if(.., |(base, ..)| *base == replay.base) {
            if digest_of_replay != digest(&scratch, replay.base.stamp)? {
                return Err(Error::Damaged(format!(
                    "The replay from {} gives other data than {} has",
                    earlier.base, replay.base
                )));
            }
            compared += 1;
        }
        scratch
            .replay(place, backup, replay, next.map_or(u64::MAX, |next| next.offsets().0), progress)
            .await?;
        if let Some(next) = next {
            replayed.push((*next, digest(&scratch, next.stamp)?, replay));
        }
    }
    Ok((count as u64, compared))
}

/// What has expired by then does not count.
fn digest<E: Env>(scratch: &Scratch<E>, at: Stamp) -> Result<Digest> {
    let (keyspace, mut sum, mut failure) = (&scratch.shared.engine.keyspace, Digest::NONE, None);
    for db in 0..keyspace.databases() {
        for slot in keyspace.occupied(db, Slot::all().next().expect("there are slots")) {
            let (guard, mut cursor) = (keyspace.lock_wait(slot), Some(0));
            let mut add = |entry: storage::Entry<'_>| match keyspace
                .with_value(entry, |value| Digest::of_value(value, entry.expire_ms(), at as i64))
            {
                Ok(Digest::NONE) => {}
                Ok(digest) => sum ^= digest.at_key(db, entry.key()),
                Err(error) => failure = Some(Error::Local(error.to_string())),
            };
            while let Some(at) = cursor {
                cursor = Some(guard.db(db).scan(at, &mut add)).filter(|next| *next != 0);
            }
        }
    }
    failure.map_or(Ok(sum), Err)
}
