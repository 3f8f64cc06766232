//! The writes of one key, as the logs have them.

use super::Place;
use super::scratch::Progress;
use crate::backup::place::READS_MAX;
use crate::env::Env;
use backup::log::{Entry, LogReader};
use backup::name::Home;
use backup::object::read_log;
use backup::plan::Backup;
use backup::{Result, Stamp};
use engine::spec::key::RO;
use futures_util::TryStreamExt;
use proto::Slot;
use std::collections::BTreeSet;

/// Of a command, and of each of its arguments.
const ARGUMENTS_MAX: usize = 32;
const ARGUMENT_BYTES_MAX: usize = 128;
/// The newest so many are kept.
pub(super) const WRITES_MAX: usize = 100_000;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Write {
    pub stamp: Stamp,
    /// Orders those of one stamp, and shows one that two replays have in common.
    position: (Home, u64, usize),
    pub db: u16,
    pub words: Vec<String>,
}

/// The oldest first, and whether still older ones are left out. Flushes and FT.DROPINDEX DD count, and copies by slot moves do not.
pub(super) async fn of_key<E: Env>(
    place: &Place<E>,
    backup: &Backup,
    key: &[u8],
    progress: &Progress,
) -> Result<(Vec<Write>, bool)> {
    if backup.windows().is_empty() {
        return Err(backup.check_all().err().unwrap_or_else(|| backup.why_no_window()));
    }
    let (slot, table) = (Slot::of_key(key), crate::commands::table());
    let (mut writes, mut is_cut) = (BTreeSet::new(), false);
    let ever_serves = |home: &Home| backup.table_changes().any(|name| backup.serves(*home, slot, name.stamp));
    let shards = backup.shards.iter().filter(|(home, _)| ever_serves(home));
    let stretches = Vec::from_iter(shards.flat_map(|(_, shard)| shard.stretches()));
    for (replay, _) in &stretches {
        progress.expect(place, None, &replay.logs).await?;
    }
    for (replay, next) in stretches {
        let (home, end) = (replay.base.home, next.map_or(u64::MAX, |next| next.offsets().0));
        let (mut reader, mut db) = (LogReader::new(replay.base.stamp), 0);
        let mut logs = place.read_all(replay.logs, READS_MAX);
        while let Some((log, content)) = logs.try_next().await? {
            let (stream, from, mut count) = (read_log(&log, &content)?.1, log.offsets().0, 0);
            let at = |offset: u64| offset.saturating_sub(from).min(stream.len() as u64) as usize;
            let start = at(replay.base.offsets().0);
            reader.push(&stream[start..at(end)], &mut |stamp, entry| {
                let Entry::Command { args, .. } = entry else { return };
                let Ok(spec) = table.resolve_replayed(args) else { return };
                if spec.full_name == "select" {
                    db = String::from_utf8_lossy(args[1]).parse().unwrap_or(db);
                }
                let is_about_all = matches!(spec.full_name.as_str(), "flushall" | "flushdb" | "swapdb")
                    || spec.full_name == "ft.dropindex" && args.len() > 2;
                let has_key = || {
                    spec.keys_with_flags(args)
                        .unwrap_or_default()
                        .into_iter()
                        .any(|(at, flags)| args[at] == key && flags & RO == 0)
                };
                count += 1;
                if (is_about_all || has_key()) && backup.serves(home, slot, stamp) {
                    writes.insert(Write {
                        stamp,
                        position: (home, from + start as u64, count),
                        db,
                        words: shown(args),
                    });
                    is_cut |= writes.len() > WRITES_MAX && writes.pop_first().is_some();
                }
            })?;
            progress.add(stream.len());
        }
    }
    Ok((writes.into_iter().collect(), is_cut))
}

fn shown(args: &[&[u8]]) -> Vec<String> {
    let word =
        |arg: &&[u8]| match arg.split_at_checked(ARGUMENT_BYTES_MAX).filter(|(_, rest)| !rest.is_empty()) {
            Some((first, rest)) => format!("{}... ({} more bytes)", first.escape_ascii(), rest.len()),
            None => arg.escape_ascii().to_string(),
        };
    let more =
        (args.len() > ARGUMENTS_MAX).then(|| format!("... ({} more arguments)", args.len() - ARGUMENTS_MAX));
    args.iter().take(ARGUMENTS_MAX).map(word).chain(more).collect()
}
