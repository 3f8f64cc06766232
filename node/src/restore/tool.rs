//! `shoal-server --backup-tool REQUEST`, which `shoal-cli backup` runs. The request is a JSON object. Each line of the output is one:
//! `progress` any number of times, then `result` or `error`.

use super::{Expiry, Flash, Place, Progress, Request, fetch, history, verify};
use crate::backup::place::READS_MAX;
use crate::env::store::Access;
use crate::env::{Env, Real};
use backup::moment::Moment;
use backup::name::{Home, Kind, Name};
use backup::object::read_log;
use backup::plan::Backup;
use backup::{Error, Result, Stamp};
use futures_util::TryStreamExt;
use proto::SlotRange;
use serde_json::{Value as Json, json};
use std::collections::BTreeSet;
use std::io::Write;
use std::sync::Arc;

/// Of a tool whose objects are deleted while it runs.
const ATTEMPTS_MAX: usize = 3;
/// `list` reads so many objects with a flush, the newest.
const FLUSH_OBJECTS_MAX: usize = 200;
/// Flushes at different shards within this time are taken for one: somebody may go from node to node.
const FLUSH_SPREAD_MS: u64 = 60_000;

/// Returns whether it has succeeded.
pub fn run(request: &str) -> bool {
    _ = tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .with_max_level(tracing::Level::WARN)
        .without_time()
        .with_target(false)
        .try_init();
    let request: Json = serde_json::from_str(request).unwrap_or_default();
    let env = Real::new(Arc::new(storage::RealDisk::new(request["folder"].as_str().unwrap_or("."))));
    let result = match crate::env::threads::event_loop().build() {
        Ok(runtime) => tokio::task::LocalSet::new().block_on(&runtime, answer(&env, &request)),
        Err(error) => Err(Error::Local(error.to_string())),
    };
    print(
        &result
            .as_ref()
            .map_or_else(|error| json!({"error": error.to_string()}), |result| json!({"result": result})),
    );
    result.is_ok()
}

/// Ends the process if `shoal-cli` is gone.
fn print(line: &Json) {
    if writeln!(std::io::stdout(), "{line}").is_err() {
        std::process::exit(1);
    }
}

async fn answer(env: &Real, request: &Json) -> Result<Json> {
    let text = |name: &str| request[name].as_str().unwrap_or_default().to_string();
    let access = Access {
        place: text("place"),
        key_file: text("key_file"),
        credentials: text("credentials"),
        ca_file: text("ca_file"),
    };
    crate::config::backup::check("backup-credentials", &access.credentials).map_err(Error::Local)?;
    let place = Place::open(env, &access, false).await?;
    let mut backup = place.survey().await?;
    for _ in 1..ATTEMPTS_MAX {
        let result = act(&place, &backup, request).await;
        if !matches!(result, Err(Error::Damaged(_))) {
            return result;
        }
        // The owner may have deleted old objects meanwhile.
        let later = place.survey().await?;
        if names(&backup).is_subset(&names(&later)) {
            return result;
        }
        backup = later;
    }
    act(&place, &backup, request).await
}

fn names(backup: &Backup) -> BTreeSet<&Name> {
    backup.shards.values().flat_map(|shard| shard.names()).filter(|name| !name.is_heartbeat()).collect()
}

async fn act(place: &Place<Real>, backup: &Backup, request: &Json) -> Result<Json> {
    let text = |name: &str| request[name].as_str().unwrap_or_default().to_string();
    let flash = request["cold_dir"]
        .is_string()
        .then(|| Flash { folder: text("cold_dir"), maxmemory: text("maxmemory") });
    let progress = Progress::new(|done, total| print(&json!({"progress": [done, total]})));
    match text("action").as_str() {
        "list" => list(place, backup).await,
        "verify" => verify(place, backup, flash.as_ref(), &progress)
            .await
            .map(|(objects, compared)| json!({"objects": objects, "compared": compared})),
        "history" => {
            let key: Vec<u8> = serde_json::from_value(request["key"].clone()).unwrap_or_default();
            let (writes, is_cut) = history::of_key(place, backup, &key, &progress).await?;
            let writes = Vec::from_iter(
                writes
                    .iter()
                    .map(|write| json!({"at_ms": write.stamp, "db": write.db, "command": write.words})),
            );
            let windows = backup.windows();
            let gaps = windows.windows(2).map(|pair| json!({"from_ms": pair[0].to, "to_ms": pair[1].from}));
            let damage = backup.check_all().err().map(|error| error.to_string());
            Ok(json!({"writes": writes, "is_cut": is_cut, "gaps": Vec::from_iter(gaps), "damage": damage}))
        }
        "fetch" => {
            let asked = Moment::parse(&text("at")).map_err(Error::Local)?;
            let plan = backup.plan(asked, request["allows_gaps"] == true)?;
            let expiry = if text("expiry") == "shift" { Expiry::Shift } else { Expiry::Keep };
            let parts = fetch(
                place,
                backup,
                &plan,
                &Request { expiry, flash, prefix: "shard-".into(), slots: None },
                &progress,
            )
            .await?;
            let file = |part: super::Fetched| {
                let slots = Vec::from_iter(
                    part.slots.iter().map(|SlotRange { first, last }| [first.number(), last.number()]),
                );
                json!({"name": part.file.keep(), "slots": slots, "at_ms": part.moment, "keys": part.keys, "expired": part.expired})
            };
            let files = Vec::from_iter(parts.into_iter().map(file));
            Ok(
                json!({"at_ms": plan.moment, "end_ms": super::later_end(backup, asked, &plan), "files": files}),
            )
        }
        _ => Err(Error::Local("shoal-cli and shoal-server are of different releases".into())),
    }
}

async fn list<E: Env>(place: &Place<E>, backup: &Backup) -> Result<Json> {
    let (windows, damage) = (backup.windows(), backup.check_all().err());
    let Some(last) = windows.last() else {
        return Err(damage.unwrap_or_else(|| backup.why_no_window()));
    };
    let plan = backup.plan(Moment::At(last.to), true)?;
    let size = Progress::new(|_, _| {});
    for part in &plan.parts {
        size.expect(place, Some(part.replay.base), &[]).await?;
    }
    let mut flushing: Vec<Name> = names(backup)
        .into_iter()
        .filter(|name| matches!(name.kind, Kind::Log { has_flush: true, .. }))
        .copied()
        .collect();
    flushing.sort_by_key(|name| std::cmp::Reverse(name.stamp));
    let (mut objects, mut flushes) =
        (place.read_all(flushing.into_iter().take(FLUSH_OBJECTS_MAX), READS_MAX), BTreeSet::new());
    while let Some((name, content)) = objects.try_next().await? {
        flushes.extend(read_log(&name, &content)?.0.into_iter().map(|stamp| (stamp, name.home)));
    }
    let before = first_of_each(flushes).into_iter().map(|stamp| stamp.saturating_sub(1));
    let branches = backup.shards.values().flat_map(|shard| shard.lost_branches());
    Ok(json!({
        "windows": Vec::from_iter(windows.iter().map(|window| json!({"from_ms": window.from, "to_ms": window.to}))),
        "flushes": Vec::from_iter(before.filter(|at| windows.iter().any(|window| window.contains(*at))).map(|at| json!({"before_ms": at}))),
        "failovers": Vec::from_iter(BTreeSet::from_iter(branches).into_iter().map(|at| json!({"at_ms": at}))),
        "new_owners": Vec::from_iter(backup.owners_since().into_iter().skip(1).map(|at| json!({"from_ms": at}))),
        "shards": plan.parts.len(),
        "bytes": size.total(),
        "damage": damage.map(|error| error.to_string()),
    }))
}

/// Each shard of a cluster has its own flush.
fn first_of_each(flushes: BTreeSet<(Stamp, Home)>) -> Vec<Stamp> {
    let (mut firsts, mut shards) = (Vec::<Stamp>::new(), BTreeSet::new());
    for (stamp, shard) in flushes {
        let has_other_owner = shards.first().is_some_and(|other: &Home| other.number != shard.number);
        if has_other_owner
            || !shards.insert(shard)
            || firsts.last().is_none_or(|first| stamp > first + FLUSH_SPREAD_MS)
        {
            shards = BTreeSet::from([shard]);
            firsts.push(stamp);
        }
    }
    firsts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flushes_of_different_shards_count_as_one_unless_they_have_different_owners() {
        let flush = |stamp, number, shard| (stamp, Home { number, shard: proto::ShardId([shard; 20]) });
        let flushes = [
            flush(1, 1, 1),
            flush(2, 1, 2),
            flush(3, 1, 1),
            flush(4, 2, 3),
            flush(5, 2, 4),
            flush(70_000, 2, 5),
        ];
        assert_eq!(first_of_each(flushes.into()), [1, 3, 4, 70_000]);
    }
}
