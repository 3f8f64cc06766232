//! After a run: restores moments of it, and holds them against what the clients have seen.

use super::witness::{ACCOUNTS, account};
use super::{Archive, BackupCoverage, KEEP_S};
use crate::city::env::SimEnv;
use backup::log::{Entry, LogReader};
use backup::mark::Mark;
use backup::moment::Moment;
use backup::object::read_log;
use backup::plan::Backup;
use backup::{Stamp, retention};
use gossip::rng::Rng;
use node::restore::{Expiry, Place, Progress, Request, fetch, verify};
use std::collections::{BTreeMap, BTreeSet};
use storage::digest::{Digest, NOTHING_EXPIRED};
use storage::rdb::{Decoder, Event, LoadOptions, Record};
use workload::check::Quiet;

/// Moments of each kind: drawn, at changes of slots, and before failovers.
const MOMENTS_MAX: usize = 8;
/// The resolution of stamps, and what a transaction adds.
const TICK_MS: u64 = 11;

pub(super) type Keys = BTreeMap<Vec<u8>, Record>;

pub(super) struct Judge<'a> {
    pub archive: &'a Archive,
    pub quiet: Vec<Quiet>,
    pub is_in_sync: bool,
    /// The backup had to reach this moment.
    pub end_ms: Stamp,
    pub rng: Rng,
}

impl Judge<'_> {
    pub async fn judge(&mut self, env: &SimEnv, coverage: &mut BackupCoverage) -> Result<(), String> {
        if let Some(name) = self.archive.store.changed().first() {
            return Err(format!("{name} was changed"));
        }
        let (text, progress) = (|error: backup::Error| error.to_string(), Progress::new(|_, _| {}));
        let place = Place::open(env, &Default::default(), false).await.map_err(text)?;
        let kept = place.survey().await.map_err(text)?;
        coverage.deleted = self.archive.store.deleted_count() as u64;
        coverage.compared_bases = verify(&place, &kept, None, &progress).await.map_err(text)?.1;
        self.archive.store.undelete();
        let all = place.survey().await.map_err(text)?;
        check_retention(&all, &kept)?;
        check_stamps(&place, &all).await?;
        let windows = all.windows();
        coverage.windows = windows.len() as u64;
        if windows.last().is_none_or(|last| last.to < self.end_ms) {
            return Err(format!("the windows {windows:?} do not reach {}", self.end_ms));
        }
        let is_restorable = |at: &Stamp| windows.iter().any(|window| window.contains(*at));
        for quiet in self.quiet.iter().filter(|quiet| is_restorable(&(quiet.at_ms as u64))) {
            compare(quiet, &restore(&place, &all, quiet.at_ms as u64).await?)?;
            coverage.quiet_moments += 1;
        }
        if !self.is_in_sync {
            // A replica that lags may be promoted long after a round. Then the cluster itself has lost a part of that.
            let end = restore(&place, &all, windows[windows.len() - 1].to).await?;
            let is_whole = |round: &u64| balances(&end, *round).iter().sum::<i64>() == 0;
            self.archive.notes.whole_rounds.borrow_mut().retain(is_whole);
        }
        let mut earlier = BTreeSet::new();
        for at in self.moments(&all).into_iter().filter(is_restorable) {
            let keys = restore(&place, &all, at).await?;
            let members = self.check_writes(&keys, at)?;
            if let Some(lost) = earlier.difference(&members).next().filter(|_| self.is_in_sync) {
                return Err(format!("write {lost} is restored at an earlier moment, and not at {at}"));
            }
            coverage.transfer_rounds += self.check_transfers(&keys, at)?;
            (earlier, coverage.moments) = (members, coverage.moments + 1);
        }
        Ok(())
    }

    fn moments(&mut self, backup: &Backup) -> BTreeSet<Stamp> {
        let (windows, rng) = (backup.windows(), &mut self.rng);
        let (first, last) = (windows[0].from, windows[windows.len() - 1].to);
        let tables = Vec::from_iter(&backup.tables);
        let is_change = |pair: &&[(&backup::name::Name, &backup::slots::SlotTable)]| {
            pair[0].0.home == pair[1].0.home && pair[0].1.owners != pair[1].1.owners
        };
        let changes = tables
            .windows(2)
            .filter(is_change)
            .flat_map(|pair| [pair[1].0.stamp, pair[1].0.stamp + 1000])
            .collect();
        let failovers = backup
            .shards
            .values()
            .flat_map(|shard| shard.lost_branches())
            .flat_map(|at| [at - 1000, at - 400, at])
            .collect();
        let drawn = (0..MOMENTS_MAX).map(|_| rng.between(first, last)).collect();
        let some = |all: Vec<Stamp>| all.into_iter().take(MOMENTS_MAX);
        [changes, failovers, drawn].into_iter().flat_map(some).chain([last]).collect()
    }

    /// Each write that was promised before the moment is there, and none that was sent after it. Returns those that are.
    fn check_writes(&self, keys: &Keys, at: Stamp) -> Result<BTreeSet<usize>, String> {
        // A stamp is the clock of one node, raised at most to that of another.
        let (skew_ms, mut members) = (self.archive.skew_ms_max, BTreeSet::new());
        for (member, write) in self.archive.notes.writes.borrow().iter().enumerate() {
            let value = keys.get(write.key.as_bytes()).map(|record| &record.value);
            let is_there = matches!(value, Some(storage::Value::Set(set)) if set.contains(member.to_string().as_bytes()));
            if !is_there && write.promised_ms.is_some_and(|ms| ms + TICK_MS + skew_ms <= at) {
                return Err(format!(
                    "{} lacks {member} at {at}, which was promised at {:?}",
                    write.key, write.promised_ms
                ));
            }
            if is_there && write.sent_ms > at + skew_ms {
                return Err(format!(
                    "{} has {member} at {at}, which was sent at {}",
                    write.key, write.sent_ms
                ));
            }
            members.extend(is_there.then_some(member));
        }
        Ok(members)
    }

    /// Returns the number of rounds that have begun.
    fn check_transfers(&self, keys: &Keys, at: Stamp) -> Result<u64, String> {
        let mut count = 0;
        for round in self.archive.notes.whole_rounds.borrow().iter() {
            let balances = balances(keys, *round);
            if balances.iter().sum::<i64>() != 0 {
                return Err(format!("the accounts of round {round} are {balances:?} at {at}"));
            }
            count += u64::from(!balances.is_empty());
        }
        Ok(count)
    }
}

fn balances(keys: &Keys, round: u64) -> Vec<i64> {
    (0..ACCOUNTS).filter_map(|index| number(keys, &account(round, index))).collect()
}

pub(super) fn number(keys: &Keys, key: &str) -> Option<i64> {
    match keys.get(key.as_bytes())?.value.as_ref() {
        storage::ValueRef::Str(text) => engine::text::number::parse_i64(text),
        _ => None,
    }
}

pub(super) async fn restore(place: &Place<SimEnv>, backup: &Backup, at: Stamp) -> Result<Keys, String> {
    let request = Request { expiry: Expiry::Keep, flash: None, prefix: String::new(), slots: None };
    let fetched = async {
        fetch(place, backup, &backup.plan(Moment::At(at), false)?, &request, &Progress::new(|_, _| {})).await
    };
    let mut keys = Keys::new();
    for part in fetched.await.map_err(|error| format!("{at} cannot be restored: {error}"))? {
        let mut decoder = Decoder::new(LoadOptions::default());
        decoder.push(&part.file.disk.read(&part.file.path).expect("it was just written"));
        while let Some(event) = decoder.next_at_end().map_err(|error| error.to_string())? {
            if let Event::Key(record) = event
                && let Some(twin) = keys.insert(record.key.to_vec(), *record)
            {
                return Err(format!("{} is in two files at {at}", twin.key.escape_ascii()));
            }
        }
    }
    Ok(keys)
}

fn compare(quiet: &Quiet, keys: &Keys) -> Result<(), String> {
    let state =
        |record: &Record| (Digest::of_value(record.value.as_ref(), None, NOTHING_EXPIRED), record.expire_ms);
    match quiet
        .keys
        .keys()
        .chain(keys.keys())
        // The keys of the stories have no hash tag. The model does not know them, nor any database but the first.
        .filter(|key| key.contains(&b'{'))
        .find(|key| quiet.keys.get(*key).copied() != keys.get(*key).map(state))
    {
        Some(key) => {
            let (was, is) = (quiet.keys.get(key), keys.get(key).map(state));
            Err(format!("{} was {was:?} at {}, and is restored as {is:?}", key.escape_ascii(), quiet.at_ms))
        }
        None => Ok(()),
    }
}

/// B8: what is younger than `backup-keep` can still be restored, and so can all from the last base but one on.
fn check_retention(all: &Backup, kept: &Backup) -> Result<(), String> {
    let horizon_of = |shard| retention::horizon(shard, KEEP_S * 1000).unwrap_or(0);
    let latest = all.shards.values().map(horizon_of).max().unwrap_or(0);
    // A shard that has left the cluster is deleted whole, by the horizon of another.
    for (home, shard) in all.shards.iter().filter(|(_, shard)| shard.newest_stamp() >= latest) {
        let horizon = horizon_of(shard);
        let mut moments = shard
            .spans()
            .flat_map(|span| [span.from, span.to, horizon])
            .filter(|at| *at >= horizon && shard.has(*at));
        if let Some(at) = moments.find(|at| !kept.shards.get(home).is_some_and(|shard| shard.has(*at))) {
            return Err(format!("{home} has deleted what {at} needs"));
        }
    }
    Ok(())
}

/// B5: no object has a write at or below the stamp of one before it.
async fn check_stamps(place: &Place<SimEnv>, backup: &Backup) -> Result<(), String> {
    for (replay, _) in backup.shards.values().flat_map(|shard| shard.stretches()) {
        let (mut reader, mut closed) = (LogReader::new(0), 0);
        for log in replay.logs {
            let content = place.read(log).await.map_err(|error| error.to_string())?;
            let stream = read_log(&log, &content).map_err(|error| error.to_string())?.1;
            let (start, mut lowest) =
                (replay.base.offsets().0.saturating_sub(log.offsets().0) as usize, Stamp::MAX);
            // 0: the stamp is the base's, which no mark has said again.
            let read = reader.push(&stream[start..], &mut |stamp, entry| {
                // These change nothing, so they may wait behind heartbeats (B11).
                let is_idle = matches!(
                    entry,
                    Entry::Mark(Mark::Saved(_)) | Entry::Command { args: [b"SELECT", _], .. }
                );
                lowest = if stamp > 0 && !is_idle { lowest.min(stamp) } else { lowest }
            });
            read.map_err(|error| error.to_string())?;
            if lowest <= closed {
                return Err(format!(
                    "{log} has a write at {lowest}, behind an object with the stamp {closed}"
                ));
            }
            closed = log.stamp;
        }
    }
    Ok(())
}
