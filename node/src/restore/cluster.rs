//! `restore-from` in a cluster that has just formed. The primary of slot 0 has the voters decide the moment. Each primary then restores
//! the old shards that overlap its slots, and sends their keys to itself, as a slot migration would. So its files and replicas get them.
//!
//! Later, a shard whose primary has started without data files or with an outdated RDB file, and has no replica to take newer data from,
//! restores its slots alone, unless other regions refill them.
//!
//! Invariant: a node restores only if it began without the newest data, and its slots answer LOADING until the voters know that it is done. A
//! successor begins again, which is harmless since nobody has written.

use super::newer::{self, Snapshot};
use super::scratch::CHUNK_BYTES;
use super::{
    Fetched, PENDING_FILE, Request, TEMPORARY_PREFIX, Wish, aside, drop_later_owners, fetch,
    leaves_it_to_regions, shown_progress, wait_after,
};
use crate::backup::bases::RDB_VERSION;
use crate::backup::owner::{self, unusable};
use crate::cluster::decided::decide;
use crate::env::Env;
use crate::peer::{self, Connection, Target};
use crate::persist::slot_copy::{Restorer, SlotCopy};
use crate::persist::{SnapshotSink, SnapshotStart};
use crate::replica::survive::{Copies, Instant, survive};
use crate::shared::Shared;
use backup::moment::{self, Moment};
use backup::{Error, Result};
use gossip::Topology;
use proto::resp::{Value, encode_command};
use proto::{ShardId, Slot, SlotRange};
use regions::Registry;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::rdb::Format;

/// The setting with the moment, as `restore-at` takes it, or with [`DONE`].
const MOMENT: &str = "restore-moment";
const DONE: &str = "done";
const LOOK: Duration = Duration::from_millis(100);
/// Its own writes wait for replicas and disks as any others.
const PATIENCE: Duration = Duration::from_secs(300);

/// In [`PENDING_FILE`]: the node was a member before it lost its data.
const AGAIN: &str = "again";

/// It is set while one shard is restored alone.
fn again_setting(shard: ShardId) -> String {
    format!("restoring:{shard}")
}

fn done_setting(shard: ShardId) -> String {
    format!("restored:{shard}")
}

/// The RDB file with which a member has started, until it knows whether the backup is newer.
#[derive(Default)]
pub(crate) struct Doubt(Option<Snapshot>);

/// Before the node serves or writes its cluster file.
pub(crate) async fn prepare<E: Env>(shared: &Arc<Shared<E>>) -> std::result::Result<Doubt, String> {
    let prepare = async {
        let Some(wish) = Wish::of(shared) else { return Ok(Doubt(None)) };
        let is_member = crate::cluster::has_cluster_file(shared).await.map_err(Error::Local)?;
        let own = shared.clone();
        let has_data = shared
            .env
            .blocking(move || crate::persist::load::has_data_files(&own))
            .await
            .map_err(Error::Local)?;
        if !has_data && owner::read(&shared.env, PENDING_FILE).await?.is_none() {
            owner::write(&shared.env, PENDING_FILE, if is_member { AGAIN.into() } else { String::new() })
                .await?;
        }
        let is_pending = owner::read(&shared.env, PENDING_FILE).await?.is_some();
        let doubt =
            if is_member && !is_pending { newer::doubtful_snapshot(shared, &wish).await? } else { None };
        shared.backup.is_restoring.store(is_pending || doubt.is_some(), Ordering::SeqCst);
        // A crash may have left them, and this node may not be the one that begins again.
        let disk = shared.env.disk();
        let remove = move || {
            disk.list("")?
                .iter()
                .filter(|name| name.starts_with(TEMPORARY_PREFIX))
                .try_for_each(|name| disk.remove(name))
        };
        shared.env.blocking(remove).await.map_err(|error| unusable(TEMPORARY_PREFIX, &error))?;
        Ok(Doubt(doubt))
    };
    prepare.await.map_err(|error: Error| error.to_string())
}

pub(crate) async fn run<E: Env>(shared: Arc<Shared<E>>, doubt: Doubt) {
    if Wish::of(&shared).is_none() {
        return;
    }
    let pending = owner::read(&shared.env, PENDING_FILE).await;
    let (mut has_lost_data, mut failures) = (matches!(pending, Ok(Some(text)) if text == AGAIN), 0);
    if let Doubt(Some(snapshot)) = doubt {
        has_lost_data = loop {
            match is_outdated(&shared, snapshot).await {
                Ok(Some(is_outdated)) => break is_outdated,
                Ok(None) => tokio::time::sleep(shared.env.until_next(LOOK)).await,
                Err(error) => wait_after(&shared, &error, &mut failures).await,
            }
        };
        shared.backup.is_restoring.store(has_lost_data, Ordering::SeqCst);
    }
    loop {
        tokio::time::sleep(shared.env.until_next(LOOK)).await;
        if let Err(error) = step(&shared, &mut has_lost_data).await {
            wait_after(&shared, &error, &mut failures).await;
        }
    }
}

/// Whether the backup is newer than the RDB file with which this member has started. `None`: the node does not know its role yet.
async fn is_outdated<E: Env>(shared: &Arc<Shared<E>>, snapshot: Snapshot) -> Result<Option<bool>> {
    let (Some(topology), Some(view)) = (shared.topology.load_full(), shared.view.load_full()) else {
        return Ok(None);
    };
    let (status, shard) =
        (shared.status(shared.env.now().mono), topology.shard_of(view.myself).map(|shard| shard.id));
    let shard = shard.filter(|shard| topology.has_slots(*shard));
    // A replica gets its primary's data. A restore would drop what a region's files say of the other regions.
    let is_region = Registry::read(|name| topology.setting(name)).is_some();
    let has_followed = status.is_replica && status.is_link_up || shared.backup.report().restorable.is_some();
    let Some(shard) = shard.filter(|_| !is_region && !has_followed) else {
        return Ok(Some(false));
    };
    if !status.has_lease {
        return Ok(None);
    }
    let member = Some((proto::NodeId(topology.cluster.0), shard));
    let compare = async move |shared: Arc<Shared<E>>| {
        newer::newer_moment(&shared, &Wish::of(&shared).expect("it is set"), snapshot, member).await
    };
    aside(shared, compare).await.map(|moment| Some(moment.is_some()))
}

/// Closes this node's slots, or opens them.
async fn set_pending<E: Env>(shared: &Shared<E>, is_pending: bool) -> Result<()> {
    if shared.backup.is_restoring.load(Ordering::SeqCst) == is_pending {
        return Ok(());
    }
    match is_pending {
        true => owner::write(&shared.env, PENDING_FILE, String::new()).await?,
        false => owner::remove(&shared.env, PENDING_FILE).await?,
    }
    shared.backup.is_restoring.store(is_pending, Ordering::SeqCst);
    Ok(())
}

async fn set<E: Env>(shared: &Arc<Shared<E>>, name: String, value: Option<&str>) -> Result<()> {
    decide(shared, (name, value.map(String::from))).await.map_err(Error::Local)
}

/// In a cluster that is in use. A replica has its slots closed too, since it may have to begin again.
async fn step_again<E: Env>(
    shared: &Arc<Shared<E>>,
    topology: Arc<Topology>,
    shard: Option<ShardId>,
    has_lost_data: &mut bool,
) -> Result<()> {
    let (status, shard) =
        (shared.status(shared.env.now().mono), shard.filter(|shard| topology.has_slots(*shard)));
    let is_begun = shard.is_some_and(|shard| topology.setting(&again_setting(shard)).is_some());
    if is_begun || shard.is_none() || status.is_replica && status.is_link_up {
        *has_lost_data = false;
    }
    if *has_lost_data && leaves_it_to_regions(Registry::read(|name| topology.setting(name))) {
        *has_lost_data = false;
    }
    set_pending(shared, is_begun || *has_lost_data).await?;
    let Some(shard) = shard.filter(|_| status.has_lease) else { return Ok(()) };
    if is_begun {
        restore_while_primary(shared, topology, shard, None).await?;
        shared.changes.feeds.interrupt();
        set(shared, again_setting(shard), None).await?;
    } else if *has_lost_data {
        set(shared, again_setting(shard), Some("yes")).await?;
    }
    Ok(())
}

async fn step<E: Env>(shared: &Arc<Shared<E>>, has_lost_data: &mut bool) -> Result<()> {
    let (Some(topology), Some(view)) = (shared.topology.load_full(), shared.view.load_full()) else {
        return Ok(());
    };
    let (decided, shard) = (topology.setting(MOMENT), topology.shard_of(view.myself).map(|shard| shard.id));
    let status = shared.status(shared.env.now().mono);
    let leads = status.has_lease && topology.owners.first().map(|owned| owned.shard) == shard;
    shared.backup.is_cluster_restoring.store(decided.is_some_and(|moment| moment != DONE), Ordering::Relaxed);
    if decided == Some(DONE) {
        for (name, _) in topology.settings.iter().filter(|(name, _)| leads && name.starts_with("restored:")) {
            set(shared, name.clone(), None).await?;
        }
        return step_again(shared, topology, shard, has_lost_data).await;
    }
    let is_done = |shard: ShardId| topology.setting(&done_setting(shard)).is_some();
    // With keys or former members before any restore, the cluster was in use when it got the directive.
    let is_back = *has_lost_data && status.is_replica && status.is_link_up;
    let is_in_use = decided.is_none() && (is_back || !*has_lost_data && !shared.engine.keyspace.is_empty());
    if !*has_lost_data && shard.is_some_and(is_done) || is_in_use {
        *has_lost_data = false;
        set_pending(shared, false).await?;
    }
    let is_formed = Slot::all().all(|slot| topology.owner(slot).is_some());
    let Some(shard) = shard.filter(|_| is_formed && status.has_lease) else { return Ok(()) };
    let is_pending = shared.backup.is_restoring.load(Ordering::SeqCst);
    match decided {
        None if *has_lost_data || leads && !is_pending => set(shared, MOMENT.into(), Some(DONE)).await,
        None if leads => set(shared, MOMENT.into(), Some(&choose(shared, &topology).await?)).await,
        Some(moment) if !is_done(shard) && topology.has_slots(shard) => {
            if is_pending {
                let moment = Moment::parse(moment).map_err(Error::Local)?;
                restore_while_primary(shared, topology.clone(), shard, Some(moment)).await?;
                *has_lost_data = false;
            }
            set(shared, done_setting(shard), Some("yes")).await
        }
        Some(_) if leads && topology.owners.iter().all(|owned| is_done(owned.shard)) => {
            set(shared, MOMENT.into(), Some(DONE)).await
        }
        _ => Ok(()),
    }
}

/// The value of [`MOMENT`].
async fn choose<E: Env>(shared: &Arc<Shared<E>>, topology: &Topology) -> Result<String> {
    let id = proto::NodeId(topology.cluster.0);
    let choose = async move |shared: Arc<Shared<E>>| {
        let wish = Wish::of(&shared).expect("it is set");
        let place = wish.open(&shared).await?;
        let backup = place.survey().await?;
        let plan = wish.plan(&shared, &backup).await?;
        wish.inherit(&place, &backup, id).await?;
        Ok(match plan {
            Some(_) if wish.moment == Moment::End => "end".into(),
            Some(plan) => plan.moment.to_string(),
            None => {
                tracing::info!("restore-from: {} has no backup, so this is a first start", wish.access.place);
                DONE.into()
            }
        })
    };
    aside(shared, choose).await
}

/// A restore may wait for the store for long. It is given up when another node succeeds this one, since that restores and takes writes.
async fn restore_while_primary<E: Env>(
    shared: &Arc<Shared<E>>,
    topology: Arc<Topology>,
    shard: ShardId,
    at: Option<Moment>,
) -> Result<()> {
    let epoch = topology.shard(shard).map(|shard| shard.epoch);
    let is_replaced = async {
        while shared.topology.load_full().and_then(|now| Some(now.shard(shard)?.epoch)) == epoch {
            tokio::time::sleep(shared.env.until_next(LOOK)).await;
        }
    };
    tokio::select! {
        biased;
        () = is_replaced => Err(Error::Local("The shard has had a failover during the restore".into())),
        result = aside(shared, async move |shared| restore(&shared, &topology, shard, at).await) => result,
    }
}

/// `at`: the moment of the whole cluster. Without one the shard is restored alone, from its own backup as far as that goes.
async fn restore<E: Env>(
    shared: &Arc<Shared<E>>,
    topology: &Topology,
    shard: ShardId,
    at: Option<Moment>,
) -> Result<()> {
    let wish = Wish::of(shared).expect("it is set");
    let place = wish.open(shared).await?;
    let mut backup = place.survey().await?;
    let (id, owners) = (proto::NodeId(topology.cluster.0), place.owners().await?);
    let own = owners.iter().rfind(|owner| owner.id == id);
    let plan = match at {
        Some(at) => {
            // Shards that are done have begun their own backup.
            backup.shards.retain(|home, _| own.is_none_or(|own| home.number != own.number));
            backup.plan(at, false)?
        }
        None if own.is_some() => {
            drop_later_owners(&mut backup, &owners, id);
            match backup.plan(Moment::End, false) {
                Err(Error::Empty) if wish.is_own_place() => {
                    return wish.check_first_start(shared, &backup).await;
                }
                Err(Error::Empty) => return Ok(()),
                plan => plan?,
            }
        }
        None => match wish.plan(shared, &backup).await? {
            Some(plan) => plan,
            None => return Ok(()),
        },
    };
    tracing::info!("restore-from: restoring {} from {}", moment::text(plan.moment), wish.access.place);
    let slots: Vec<SlotRange> =
        topology.owners.iter().filter(|owned| owned.shard == shard).map(|owned| owned.range).collect();
    let request = Request { slots: Some(slots), ..wish.request };
    let mut parts = fetch(&place, &backup, &plan, &request, &shown_progress(shared)).await?;
    let keys: u64 = parts.iter().map(|part| part.keys).sum();
    if at.is_none() && shared.config().get("cluster-share-users-and-functions") == "yes" {
        parts.iter_mut().for_each(|part| part.libraries.clear());
    }
    let is_replacing = at.is_none() && !shared.engine.keyspace.is_empty();
    if is_replacing {
        newer::keep_snapshot(shared).await?;
    }
    let evicted_before = shared.total_counts().evicted.get();
    let sent = send(shared, parts, at.is_some() && topology.owners[0].shard == shard, is_replacing).await;
    sent.map_err(|error| match error.to_string() {
        text if text.contains("SELECT") || text.contains("DB index") => Error::Local(
            "The backup has keys in a database that this cluster lacks. Raise cluster-databases".into(),
        ),
        text => Error::Local(format!("This node does not take the restored keys: {text}")),
    })?;
    match shared.total_counts().evicted.get().saturating_sub(evicted_before) {
        0 => tracing::info!("restore-from: {keys} keys are restored"),
        evicted => tracing::warn!(
            "restore-from: {evicted} of {keys} restored keys were evicted, because maxmemory is too low for all"
        ),
    }
    Ok(())
}

/// `is_replacing`: the node has older keys.
async fn send<E: Env>(
    shared: &Shared<E>,
    parts: Vec<Fetched>,
    makes_indexes: bool,
    is_replacing: bool,
) -> io::Result<()> {
    let view = shared.view.load_full().expect("the node has a shard");
    let target = Target::of_member(&shared.settings(), &view, view.me()).with_proof(shared, view.myself);
    let connection =
        peer::open(shared, &target, PATIENCE).await.map_err(|end| io::Error::other(end.to_string()))?;
    let mut link = Link { connection, commands: Vec::new(), count: 0, db: 0 };
    for library in parts.iter().flat_map(|part| &part.libraries) {
        link.add(&[b"FUNCTION", b"LOAD", b"REPLACE", library]);
    }
    link.send(true).await?;
    let missing = parts[0]
        .definitions
        .iter()
        .filter(|(defined, _)| makes_indexes && shared.engine.search.definition(defined).is_none());
    for (_, commands) in missing {
        let mut rest = &commands[..];
        while let Ok(Some((_, len))) = proto::resp::decode(rest) {
            (link.commands, link.count, rest) = (rest[..len].to_vec(), 1, &rest[len..]);
            link.send(true).await?;
        }
    }
    link.add(&[b"CLUSTER", b"SYNCSLOTS", b"RESTORE"]);
    link.send(true).await?;
    if is_replacing {
        link.add(&[b"FLUSHALL"]);
        link.send(true).await?;
    }
    for Fetched { file, keys, bytes, .. } in parts {
        let mut copy = SlotCopy::new(Format { version: RDB_VERSION, ..Format::default() }, &mut link);
        for start in (0..bytes).step_by(CHUNK_BYTES) {
            let chunk = file.read(&shared.env, start, (CHUNK_BYTES as u64).min(bytes - start)).await;
            copy.write(chunk.map_err(|error| io::Error::other(error.to_string()))?.into()).await?;
        }
        copy.end(keys).await.map_err(|error| io::Error::other(unusable(&file.path, &error).to_string()))?;
    }
    // With `durability async` a successor would otherwise take a part for all.
    survive(shared, Instant::now(shared), Copies::Online).await.map_err(io::Error::other)
}

/// To this node itself.
struct Link<S> {
    connection: Connection<S>,
    commands: Vec<u8>,
    count: usize,
    db: u16,
}

impl<S> Link<S> {
    fn add(&mut self, args: &[&[u8]]) {
        encode_command(args, &mut self.commands);
        self.count += 1;
    }
}

impl<S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin> Restorer for Link<S> {
    fn begin(&mut self, _start: &SnapshotStart) {}

    fn restore(&mut self, db: u16, args: &[&[u8]]) {
        if std::mem::replace(&mut self.db, db) != db {
            self.add(&[b"SELECT", db.to_string().as_bytes()]);
        }
        self.add(args);
    }

    async fn send(&mut self, is_last: bool) -> io::Result<()> {
        /// Their replies fit into a socket.
        const COMMANDS_MAX: usize = 2000;
        if !is_last && self.count < COMMANDS_MAX && self.commands.len() < CHUNK_BYTES {
            return Ok(());
        }
        let failed = |end: peer::LinkEnd| io::Error::other(end.to_string());
        self.connection.send(&std::mem::take(&mut self.commands)).await.map_err(failed)?;
        for _ in 0..std::mem::take(&mut self.count) {
            if let Value::Error(text) = self.connection.any_reply().await.map_err(failed)? {
                return Err(io::Error::other(text));
            }
        }
        Ok(())
    }
}
