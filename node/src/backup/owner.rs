//! Who may write to a place. It has one owner: a cluster, or a single server with its replicas. Stores differ in their conditional
//! writes, so a claimant writes its object, lists, and withdraws if it sees a rival.
//!
//! The node's files say who it is, and which terms it has written. `admission.rs` holds them against the store.

use super::place::Place;
use crate::config::backup::access;
use crate::env::Env;
use crate::shared::Shared;
use backup::name::{Kind, Name, Owner, OwnerId};
use backup::own_terms::{OwnTerm, OwnTerms};
use backup::{Error, Result};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::disk::write_atomic;

/// The id of a single server.
pub const ID_FILE: &str = "backup-id";
const TERMS_FILE: &str = "backup-terms";
/// An owner's object has this, and then `backup-owner`. Those of releases before that directive are empty.
const NAME_PREFIX: &str = "name ";
/// Names the place to which another process with this node's id writes. This node never does then, also while that one is down.
pub const COPY_FILE: &str = "backup-copy";
/// A log whose newest stamp is older than this, and three intervals, is listed again without a wait. Choice: far above the skew of clocks.
const STILL: Duration = Duration::from_secs(60);

/// What this process knows of itself.
#[derive(Default)]
pub struct Identity {
    /// That of the file.
    id: Option<OwnerId>,
    /// It has written there, so it is no copy.
    pub proven: Option<(String, Owner)>,
    /// [`COPY_FILE`] has been removed.
    pub is_no_copy: bool,
    /// This process has been a replica of the place's writer. So it is a primary by a command, and not by a copy of files.
    pub has_followed: bool,
}

impl Identity {
    /// Of a single server. It gets one if it has none.
    pub async fn id<E: Env>(&mut self, shared: &Shared<E>) -> Result<OwnerId> {
        self.learn(shared).await;
        if let Some(id) = self.id {
            return Ok(id);
        }
        let Some(text) = read(&shared.env, ID_FILE).await? else { return self.new_id(shared).await };
        let id = OwnerId::from_hex(text.as_bytes())
            .ok_or_else(|| Error::Local(format!("The file {ID_FILE} has no id of 40 hex digits")))?;
        Ok(*self.id.insert(id))
    }

    pub async fn new_id<E: Env>(&mut self, shared: &Shared<E>) -> Result<OwnerId> {
        let id = proto::NodeId(std::array::from_fn(|_| shared.env.rand() as u8));
        write(&shared.env, ID_FILE, id.to_string()).await?;
        Ok(*self.id.insert(id))
    }

    /// At a replica. One that follows the place's writer is no copy, though it was taken for one as a former primary that came back.
    pub async fn follow<E: Env>(&mut self, shared: &Shared<E>) {
        let follows_writer = shared.backup.kept().as_ref().is_some_and(|kept| kept.saved.is_some());
        if let Ok(own) = own_terms(shared).await {
            self.has_followed = follows_writer || own.followed.is_some();
            let location = Some(access(&shared.config(), "backup-to").location());
            if follows_writer && own.followed != location {
                change_own_terms(shared, |own| own.followed = location).await;
            }
        }
        self.learn(shared).await;
        if follows_writer && !self.is_no_copy {
            self.is_no_copy = true;
            if let Err(error) = remove(&shared.env, COPY_FILE).await {
                tracing::warn!("{error}. This replica cannot go on with its primary's backup");
            }
        }
    }

    /// A replica of a single server takes its primary's id.
    async fn learn<E: Env>(&mut self, shared: &Shared<E>) {
        let heard = shared.backup.kept().as_ref().and_then(|kept| kept.saved).map(|saved| saved.owner.id);
        let Some(id) = heard.filter(|id| self.id != Some(*id) && !shared.settings().is_cluster) else {
            return;
        };
        self.id = Some(id);
        if let Err(error) = write(&shared.env, ID_FILE, id.to_string()).await {
            tracing::warn!("{error}. After a restart this server cannot go on with its primary's backup");
        }
    }
}

/// Reads their file, the first time.
pub async fn own_terms<E: Env>(shared: &Shared<E>) -> Result<OwnTerms> {
    if let Some(own) = shared.backup.own_terms().clone() {
        return Ok(own);
    }
    let text = read(&shared.env, TERMS_FILE).await?.unwrap_or_default();
    let own = OwnTerms::parse(&text)
        .ok_or_else(|| Error::Local(format!("The file {TERMS_FILE} is damaged. Remove it")))?;
    Ok(shared.backup.own_terms().get_or_insert(own).clone())
}

/// [`own_terms`] has read them. A full disk must not stop the backup, so a file that cannot be written is removed.
pub async fn change_own_terms<E: Env>(shared: &Shared<E>, change: impl FnOnce(&mut OwnTerms)) {
    change(shared.backup.own_terms().get_or_insert_default());
    let (state, disk) = (shared.backup.clone(), shared.env.disk());
    let save = move || {
        let _writing = proto::lock(&state.writing_own_terms);
        let text = state.own_terms().as_ref().map(OwnTerms::encode).unwrap_or_default();
        let Err(error) = write_atomic(&*disk, TERMS_FILE, text.as_bytes()) else {
            return state.has_own_terms_failed.store(false, Ordering::Relaxed);
        };
        let effect = match disk.remove(TERMS_FILE) {
            Err(error) if error.kind() != ErrorKind::NotFound => "needs BACKUP TAKEOVER",
            _ => "waits for three intervals",
        };
        if !state.has_own_terms_failed.swap(true, Ordering::Relaxed) {
            tracing::warn!("{}. After a restart the backup {effect}", unusable(TERMS_FILE, &error));
        }
    };
    shared.env.blocking(save).await;
}

pub async fn change_last_term<E: Env>(shared: &Shared<E>, change: impl FnOnce(&mut OwnTerm)) {
    change_own_terms(shared, |all| change(all.last_mut().expect("a term has begun"))).await;
}

/// A small file of the node, without the spaces around its text.
pub async fn read<E: Env>(env: &E, path: &'static str) -> Result<Option<String>> {
    let disk = env.disk();
    match env.blocking(move || disk.read(path)).await {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&proto::file_text::plain(&bytes)).trim().into())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(unusable(path, &error)),
    }
}

pub async fn write<E: Env>(env: &E, path: &'static str, text: String) -> Result<()> {
    let disk = env.disk();
    env.blocking(move || write_atomic(&*disk, path, (text + "\n").as_bytes()))
        .await
        .map_err(|error| unusable(path, &error))
}

pub async fn remove<E: Env>(env: &E, path: &str) -> Result<()> {
    let (disk, own) = (env.disk(), path.to_string());
    match env.blocking(move || disk.remove(&own).and_then(|()| disk.sync_dir(""))).await {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(unusable(path, &error)),
        _ => Ok(()),
    }
}

pub fn unusable(path: &str, error: &io::Error) -> Error {
    Error::Local(format!("The file {path} cannot be used: {error}"))
}

/// The owner of a place, which is `id` if it had none. With `inherits` it is `id` in any case, unless a rival is quicker.
pub async fn claim<E: Env>(place: &Place<E>, id: OwnerId, name: &str, mut inherits: bool) -> Result<Owner> {
    loop {
        let owners = place.owners().await?;
        let number = owners.last().map_or(0, |owner| owner.number);
        let highest = Vec::from_iter(owners.into_iter().filter(|owner| owner.number == number));
        let own = Owner { number, id };
        match highest[..] {
            [only] if only == own => return Ok(own),
            _ if highest.contains(&own) => {
                place.delete(own.to_string()).await?;
                tokio::time::sleep(Duration::from_millis(place.env.rand() % 1000)).await;
            }
            [other, ..] if !inherits => return Ok(other),
            _ => {
                put_owner(place, Owner { number: number.saturating_add(1), id }, name).await?;
                inherits = false;
            }
        }
    }
}

/// `name` is the value of `backup-owner`.
pub async fn put_owner<E: Env>(place: &Place<E>, owner: Owner, name: &str) -> Result<()> {
    place.put(&place.seal(owner.to_string(), format!("{NAME_PREFIX}{name}").into()).await).await
}

/// Whether a `backup-owner` gives the right to succeed an owner. One of an earlier release has no name, and so no heir.
pub async fn is_heir<E: Env>(place: &Place<E>, owner: Owner, name: &str) -> Result<bool> {
    if name.is_empty() {
        return Ok(false);
    }
    let content = place.read_named(owner.to_string()).await?;
    Ok(content == format!("{NAME_PREFIX}{name}").as_bytes())
}

/// Whether another process has written logs below `prefix` since the listing `known`, however old that is. It may take three intervals
/// to know.
pub async fn is_written<E: Env>(
    place: &Place<E>,
    prefix: &str,
    known: &[Name],
    interval: Duration,
) -> Result<bool> {
    let is_log = |name: &&Name| matches!(name.kind, Kind::Log { .. });
    let logs = Vec::from_iter(known.iter().filter(is_log));
    if let Some(newest) = logs.iter().max_by_key(|log| log.stamp) {
        // The other's interval may be longer than ours.
        let before = logs
            .iter()
            .filter(|log| log.term == newest.term && log.stamp < newest.stamp)
            .map(|log| log.stamp)
            .max();
        let seen = Duration::from_millis(before.map_or(0, |before| newest.stamp - before)).min(STILL / 3);
        let time = (3 * interval.max(seen)).max(Duration::from_secs(1));
        if (place.env.now().wall.0 as u64).saturating_sub(newest.stamp) <= (time + STILL).as_millis() as u64 {
            tokio::time::sleep(time).await;
        }
    }
    let now = place.names(prefix).await?;
    // A request that its writer has given up may arrive late, and bring back a heartbeat that was deleted.
    let mut ends = BTreeMap::new();
    for log in logs {
        let end = ends.entry(log.term).or_default();
        *end = Some((log.stamp, log.offsets())).max(*end);
    }
    let is_new = |log: &&Name| Some((log.stamp, log.offsets())) > ends.get(&log.term).copied().flatten();
    let mut new = Vec::from_iter(now.iter().filter(is_log).filter(is_new).map(|log| log.term));
    new.sort_unstable();
    // One may have been on its way when its process ended.
    Ok(new.windows(2).any(|pair| pair[0] == pair[1]))
}
