//! Turns a plan into RDB files, one for each part. Slots are chosen again after the replay, since RENAME may reach across them.

use super::Place;
use super::expiry::{self, Expiry};
use super::scratch::{Flash, Progress, Scratch};
use super::slot_filter::{SlotFilter, membership};
use crate::backup::bases::{RDB_VERSION, Temporary};
use crate::env::Env;
use crate::persist::slot_copy::{Restorer, SlotCopy};
use crate::persist::{Applier, SnapshotRequest, SnapshotStart, snapshot};
use ::search::definitions::Definitions;
use backup::catalogue::Replay;
use backup::name::Term;
use backup::plan::{Backup, Plan};
use backup::{Error, Result, Stamp};
use proto::resp::encode_command;
use proto::{Slot, SlotRange};
use storage::rdb::Format;

/// That are tried for one shard. Choice: a week of daily ones. With a wrong key each would fail.
const BASES_MAX: usize = 8;

#[derive(Clone)]
pub struct Request {
    pub expiry: Expiry,
    pub flash: Option<Flash>,
    /// Of the names of the files, which are made in the node's directory.
    pub prefix: String,
    /// `None`: all.
    pub slots: Option<Vec<SlotRange>>,
}

/// One part. Its file is removed when this is dropped.
pub struct Fetched {
    pub file: Temporary,
    pub slots: Vec<SlotRange>,
    pub moment: Stamp,
    pub keys: u64,
    pub bytes: u64,
    /// Keys that were alive at the moment, and are left out since their time has passed.
    pub expired: u64,
    pub(super) databases: u16,
    pub(super) libraries: Vec<Vec<u8>>,
    pub(super) definitions: Definitions,
}

pub async fn fetch<E: Env>(
    place: &Place<E>,
    backup: &Backup,
    plan: &Plan,
    request: &Request,
    progress: &Progress,
) -> Result<Vec<Fetched>> {
    fetch_after(place, backup, plan, request, None, progress).await
}

/// B12: the files say that they are newer than all of the term `after`.
pub(super) async fn fetch_after<E: Env>(
    place: &Place<E>,
    backup: &Backup,
    plan: &Plan,
    request: &Request,
    after: Option<Term>,
    progress: &Progress,
) -> Result<Vec<Fetched>> {
    let is_wanted = membership(request.slots.as_deref().unwrap_or(&SlotRange::compact(Slot::all())));
    let wanted = |slots: &[SlotRange]| {
        SlotRange::compact(slots.iter().flat_map(|range| range.iter()).filter(|slot| is_wanted(*slot)))
    };
    let parts = Vec::from_iter(
        plan.parts.iter().map(|part| (part, wanted(&part.slots))).filter(|(_, slots)| !slots.is_empty()),
    );
    for replay in
        parts.iter().flat_map(|(part, _)| part.strays.iter().map(|(replay, _)| replay).chain([&part.replay]))
    {
        match progress.expect(place, Some(replay.base), &replay.logs).await {
            Ok(()) | Err(Error::Damaged(_)) => {}
            Err(error) => return Err(error),
        }
    }
    let replayed = async |replay: &Replay, mut only: Option<&[SlotRange]>| loop {
        let (mut scratch, replay) =
            load_base(place, backup, replay, request.flash.as_ref(), only, progress).await?;
        scratch.replay(place, backup, &replay, u64::MAX, progress).await?;
        if !scratch.is_void() {
            return Ok::<_, Error>(scratch);
        }
        tracing::info!(
            "The backup has writes across slots, so the restore needs memory for all slots of {}",
            replay.base.home
        );
        progress.expect(place, Some(replay.base), &replay.logs).await?;
        only = None;
    };
    let mut fetched = Vec::new();
    for (number, (part, slots)) in (1..).zip(parts) {
        let mut strays = Strays::default();
        for (replay, slots) in &part.strays {
            strays.gather(&replayed(replay, Some(slots)).await?, slots).await?;
        }
        let mut scratch = replayed(&part.replay, (slots != part.slots).then_some(&slots)).await?;
        strays.add_to(&mut scratch)?;
        scratch.keep_slots(membership(&slots));
        let (moment, engine) = (part.replay.until, &scratch.shared.engine);
        let expired = expiry::settle(&scratch, request.expiry, moment as i64);
        let file = Temporary { disk: place.env.disk(), path: format!("{}{number}.rdb.part", request.prefix) };
        let (keys, bytes) = scratch.save(&file, after).await?;
        let libraries =
            engine.scripts.libraries.set().libraries.values().map(|library| library.text.to_vec()).collect();
        let (databases, definitions) = (engine.keyspace.databases(), engine.search.defined());
        fetched.push(Fetched {
            file,
            slots,
            moment,
            keys,
            bytes,
            expired,
            databases,
            libraries,
            definitions,
        });
    }
    Ok(fetched)
}

/// Loads the base of a replay. If that is damaged, an older one serves, with the longer replay that is returned.
async fn load_base<E: Env>(
    place: &Place<E>,
    backup: &Backup,
    replay: &Replay,
    flash: Option<&Flash>,
    only: Option<&[SlotRange]>,
    progress: &Progress,
) -> Result<(Scratch<E>, Replay)> {
    let (mut replay, mut damaged, mut first_error) = (replay.clone(), Vec::new(), None);
    loop {
        let error =
            match Scratch::of_base(place, replay.base, flash, only.map(SlotFilter::new), progress).await {
                Err(error @ Error::Damaged(_)) => error,
                result => return result.map(|scratch| (scratch, replay)),
            };
        damaged.push(replay.base);
        let older = backup.shards[&replay.base.home].replay_without(replay.until, &damaged);
        let Some(older) = older.filter(|_| damaged.len() < BASES_MAX) else {
            return Err(first_error.unwrap_or(error));
        };
        tracing::warn!("{error}. The restore begins at an older base");
        first_error.get_or_insert(error);
        replay = older;
    }
}

/// Keys that have gone to another shard one by one: database, key, and a command that makes it.
#[derive(Default)]
struct Strays(Vec<(u16, Vec<u8>, Vec<u8>)>);

impl Strays {
    async fn gather<E: Env>(&mut self, from: &Scratch<E>, slots: &[SlotRange]) -> Result<()> {
        let request = SnapshotRequest {
            slots: Some(slots.to_vec()),
            version: Some(RDB_VERSION),
            ..SnapshotRequest::default()
        };
        let mut copy = SlotCopy::new(Format { version: RDB_VERSION, ..Format::default() }, self);
        snapshot(&from.shared, &request, &mut copy)
            .await
            .map(drop)
            .map_err(|error| Error::Local(error.to_string()))
    }

    fn add_to<E: Env>(mut self, scratch: &mut Scratch<E>) -> Result<()> {
        let keyspace = &scratch.shared.engine.keyspace;
        let has = |db: u16, key: &[u8]| {
            db < keyspace.databases()
                && keyspace.lock_wait(Slot::of_key(key)).db(db).get(key, keyspace.hash(key)).is_some()
        };
        self.0.retain(|(db, key, _)| !has(*db, key));
        let mut applier = Applier::new(scratch.shared.clone());
        self.0
            .iter()
            .try_for_each(|(.., commands)| scratch.apply(&mut applier, commands))
            .map_err(Error::Local)
    }
}

impl Restorer for Strays {
    fn begin(&mut self, _start: &SnapshotStart) {}

    fn restore(&mut self, db: u16, args: &[&[u8]]) {
        let mut commands = Vec::new();
        encode_command(&["SELECT", &db.to_string()], &mut commands);
        encode_command(args, &mut commands);
        self.0.push((db, args[1].to_vec(), commands));
    }

    async fn send(&mut self, _is_last: bool) -> std::io::Result<()> {
        Ok(())
    }
}
