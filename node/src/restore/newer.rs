//! Whether a node's own backup has writes that its RDB file lacks, as after a crash. An append-only file counts as newer, since it gets
//! each write first.

use super::Wish;
use crate::backup::owner::{self, ID_FILE, Identity, unusable};
use crate::backup::state::{BEFORE_ALL, POSITION_AUX};
use crate::env::Env;
use crate::shared::Shared;
use backup::catalogue::Catalogue;
use backup::moment::Moment;
use backup::name::{Name, Owner, OwnerId, SINGLE, Term};
use backup::own_terms::{OwnTerms, Writer};
use backup::plan::Backup;
use backup::{Error, Result, Stamp};
use proto::ShardId;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::rdb::{Decoder, Event, LoadOptions};

/// The auxiliary fields that count here stand before those of any length.
const HEAD_BYTES: usize = 4096;

/// What the head of an RDB file says of its age.
#[derive(Clone, Copy, Default)]
pub(super) struct Snapshot {
    /// Without an offset it is newer than all of the term. `None`: it was saved without a backup, or by an earlier release.
    position: Option<(Term, Option<u64>)>,
    /// Its field `ctime`, which has whole seconds.
    saved_ms: Option<Stamp>,
}

/// What says that a file is older than the backup.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Evidence {
    Position,
    Clock,
}

impl Snapshot {
    /// `Some`: a log has writes that the file lacks. The clock decides only if the node's own terms do not.
    fn is_before(&self, log: Name, own: &OwnTerms) -> Option<Evidence> {
        let by_terms = self.position.and_then(|(term, offset)| match term {
            BEFORE_ALL => Some(true),
            _ if term == log.term => Some(offset.is_some_and(|offset| offset < log.offsets().1)),
            _ => own.is_before(term, log.term),
        });
        match by_terms {
            Some(is_before) => is_before.then_some(Evidence::Position),
            // A server that was shut down has saved after its last upload.
            None => self.saved_ms.filter(|saved_ms| saved_ms + 1000 < log.stamp).map(|_| Evidence::Clock),
        }
    }

    /// Its name once the backup has replaced it. Only a file that is certain to be superseded gets the name that a later one takes too.
    fn kept_name(&self, dbfilename: &str, is_superseded: bool) -> String {
        match self.saved_ms {
            Some(saved_ms) if !is_superseded => format!("{dbfilename}.before-restore-{}", saved_ms / 1000),
            _ => format!("{dbfilename}.before-restore"),
        }
    }
}

/// The node's RDB file, if only the store can say whether it is the newest. The node has data files.
pub(super) async fn doubtful_snapshot<E: Env>(
    shared: &Arc<Shared<E>>,
    wish: &Wish,
) -> Result<Option<Snapshot>> {
    let (env, node, is_cluster) = (&shared.env, shared.clone(), shared.settings().is_cluster);
    let has_log = env.blocking(move || crate::persist::load::has_log(&node)).await.map_err(Error::Local)?;
    if has_log || !wish.is_own_place() {
        return Ok(None);
    }
    let own = owner::own_terms(shared).await?;
    let location = wish.access.location();
    let has_used_place = match (&own.followed, own.last()) {
        // Any member of a shard may become its primary.
        (Some(followed), _) => is_cluster && *followed == location,
        (None, Some(last)) => last.location == location && own.has_used(&location),
        // An earlier release has no file of terms.
        (None, None) => is_cluster || owner::read(env, ID_FILE).await?.is_some(),
    };
    if !has_used_place {
        return Ok(None);
    }
    let snapshot = read_head(shared).await?;
    let is_final = own.followed.is_none()
        && own.last_logged().is_some_and(|last| snapshot.position == Some((last, None)));
    Ok((!is_final).then_some(snapshot))
}

/// The moment of the backup that is to replace the file, if it is newer. `member`: the ids of the node's cluster and shard.
/// `Err(Error::Store)`: the node has to wait for the store.
pub(super) async fn newer_moment<E: Env>(
    shared: &Arc<Shared<E>>,
    wish: &Wish,
    snapshot: Snapshot,
    member: Option<(OwnerId, ShardId)>,
) -> Result<Option<Moment>> {
    let dbfilename = shared.settings().dbfilename.clone();
    match compare(shared, wish, snapshot, member).await {
        Err(Error::Store(text)) => Err(Error::Store(format!(
            "The backup may be newer than {dbfilename}. To load that file all the same, start without restore-from. {text}"
        ))),
        Ok(Some((moment, evidence))) => {
            let is_superseded = evidence == Evidence::Position;
            shared.backup.is_snapshot_superseded.store(is_superseded, Ordering::Relaxed);
            tracing::warn!(
                "restore-from: the backup is newer than {dbfilename}, and is loaded in its place. The file stays as {}",
                snapshot.kept_name(&dbfilename, is_superseded)
            );
            Ok(Some(moment))
        }
        result => result.map(|_| None),
    }
}

async fn compare<E: Env>(
    shared: &Arc<Shared<E>>,
    wish: &Wish,
    snapshot: Snapshot,
    member: Option<(OwnerId, ShardId)>,
) -> Result<Option<(Moment, Evidence)>> {
    let place = wish.open(shared).await?;
    let backup = place.survey().await?;
    wish.check_first_start(shared, &backup).await?;
    let (id, shard) = match member {
        Some(member) => member,
        None => (Identity::default().id(shared).await?, SINGLE),
    };
    let homes = own_homes(&backup, &place.owners().await?, id, shard);
    shared.backup.note_term(homes.last().and_then(|objects| objects.last_term()));
    let restorable = |(at, objects): (usize, &&Catalogue)| Some((at, objects.newest_restorable()?));
    let Some((at, (log, since))) = homes.iter().enumerate().rev().find_map(restorable) else {
        return Ok(None);
    };
    let has = |homes: &[&Catalogue], term| {
        homes.iter().flat_map(|objects| objects.names()).any(|name| name.term == term)
    };
    let (objects, own) = (homes[at], owner::own_terms(shared).await?);
    // A single server does not load what a copy of it or its successor has written.
    if member.is_none() && own.writer_of(log.term, log.stamp) == Writer::Other {
        let last = own.last_logged().and_then(|term| homes.iter().find_map(|objects| objects.last_log(term)));
        let Some(last) = last.filter(|last| own.writer_of(last.term, last.stamp) != Writer::Other) else {
            return Ok(None);
        };
        let moment = Moment::At(last.stamp);
        let evidence = snapshot.is_before(last, &own).filter(|_| backup.plan(moment, false).is_ok());
        return Ok(evidence.map(|evidence| (moment, evidence)));
    }
    let evidence = match snapshot.position {
        Some((term, _)) if has(&homes[at + 1..], term) => None,
        // Retention has deleted that term, or the place is an older copy of itself.
        Some((term, _)) if !has(&homes, term) => snapshot.is_before(log, &own),
        Some((term, Some(offset))) => objects.is_beyond(term, offset).then_some(Evidence::Position),
        Some((term, None)) => objects.is_beyond_term(term).then_some(Evidence::Position),
        None if own.last().is_none() => snapshot.is_before(log, &own),
        None => snapshot.saved_ms.filter(|saved_ms| *saved_ms <= since).map(|_| Evidence::Clock),
    };
    Ok(evidence.map(|evidence| (Moment::End, evidence)))
}

/// What a shard has written under each number of its owner `id`, the oldest first.
pub(super) fn own_homes<'a>(
    backup: &'a Backup,
    owners: &[Owner],
    id: OwnerId,
    shard: ShardId,
) -> Vec<&'a Catalogue> {
    let is_own = |number: u32| owners.contains(&Owner { number, id });
    let homes = backup.shards.iter().filter(|(home, _)| home.shard == shard && is_own(home.number));
    homes.map(|(_, objects)| objects).collect()
}

/// Moves the RDB file out of the way of a restore, if there is one.
pub(super) async fn keep_snapshot<E: Env>(shared: &Shared<E>) -> Result<()> {
    let (disk, path) = (shared.env.disk(), shared.settings().dbfilename.clone());
    // A second attempt finds another file.
    let is_superseded = shared.backup.is_snapshot_superseded.swap(false, Ordering::Relaxed);
    let kept = read_head(shared).await?.kept_name(&path, is_superseded);
    let rename = move || match disk.rename(&path, &kept).and_then(|()| disk.sync_dir("")) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(unusable(&path, &error)),
        _ => Ok(()),
    };
    shared.env.blocking(rename).await
}

/// Loading reports a file that is damaged.
async fn read_head<E: Env>(shared: &Shared<E>) -> Result<Snapshot> {
    let (disk, path) = (shared.env.disk(), shared.settings().dbfilename.clone());
    let read = move || {
        let mut head = vec![0; HEAD_BYTES];
        let len = match disk.read_at(&path, 0, &mut head) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => 0,
            result => result.map_err(|error| unusable(&path, &error))?,
        };
        head.truncate(len);
        Ok(head)
    };
    let (mut decoder, mut snapshot) = (Decoder::new(LoadOptions::default()), Snapshot::default());
    decoder.push(&shared.env.blocking(read).await?);
    while let Ok(Some(event @ (Event::Header { .. } | Event::Aux(..)))) = decoder.next() {
        let Event::Aux(name, value) = event else { continue };
        let text = String::from_utf8_lossy(&value);
        if name == POSITION_AUX {
            snapshot.position = position(&text);
        } else if name == b"ctime" {
            snapshot.saved_ms = text.parse::<u32>().ok().map(|seconds| u64::from(seconds) * 1000);
        }
    }
    Ok(snapshot)
}

fn position(text: &str) -> Option<(Term, Option<u64>)> {
    let (term, offset) = text.split_once(' ')?;
    Some((Term(u64::from_str_radix(term, 16).ok()?), offset.parse().ok()))
}
