//! Restoring from the place of a continuous backup. The base and the log of one shard at a time are replayed in a node that serves
//! nobody, whose snapshot is the result.
//!
//! Invariant: a restore that lacks an object, finds a damaged one, or cannot carry out a write fails.

pub(crate) mod at_start;
pub(crate) mod cluster;
mod expiry;
mod fetch;
mod history;
mod newer;
mod scratch;
mod slot_filter;
pub mod tool;
mod verify;

pub use expiry::Expiry;
pub use fetch::{Fetched, Request, fetch};
pub use scratch::{Flash, Progress};
pub use verify::verify;

pub use crate::backup::place::Place;

use crate::backup::owner;
use crate::config::backup::{Settings, access};
use crate::env::Env;
use crate::shared::Shared;
use backup::moment::Moment;
use backup::name::{self, Name, Owner, OwnerId};
use backup::plan::{Backup, Plan};
use backup::{Error, Result};
use std::sync::Arc;
use std::time::Duration;

/// A node has this file from its first start until `restore-from` has filled it, so that a crash in between is no empty start.
const PENDING_FILE: &str = "restore-pending";
const TEMPORARY_PREFIX: &str = "temp-restore-";
/// Between two attempts to read one object.
const READ_PAUSE: Duration = Duration::from_secs(1);

/// What the directives `restore-*` ask for.
struct Wish {
    access: crate::env::store::Access,
    moment: Moment,
    request: Request,
    backup: Settings,
}

impl Wish {
    /// `None`: `restore-from` is not set.
    fn of<E: Env>(shared: &Shared<E>) -> Option<Wish> {
        let config = shared.config();
        let access = Some(access(&config, "restore-from")).filter(|access| !access.place.is_empty())?;
        let flash = Some(config.get("cold-dir")).filter(|folder| !folder.is_empty());
        let flash =
            flash.map(|folder| Flash { folder: folder.into(), maxmemory: config.get("maxmemory").into() });
        let expiry = if config.get("restore-expiry") == "shift" { Expiry::Shift } else { Expiry::Keep };
        let request = Request { expiry, flash, prefix: TEMPORARY_PREFIX.into(), slots: None };
        let moment = Moment::parse(config.get("restore-at")).expect("checked when it was set");
        Some(Wish { access, moment, request, backup: Settings::of(&config) })
    }

    fn is_own_place(&self) -> bool {
        use backup::store::Address;
        match (Address::parse(&self.access.place), Address::parse(&self.backup.access.place)) {
            (Ok(from), Ok(to)) => from.is_same_place(&to),
            _ => false,
        }
    }

    /// Reads of this place wait for the store, so that a restore goes on with the object that has failed.
    async fn open<E: Env>(&self, shared: &Arc<Shared<E>>) -> Result<Place<E>> {
        let node = shared.clone();
        Ok(Place::open(&shared.env, &self.access, self.is_own_place()).await?.waiting(move |error| {
            show_waiting(&node, error);
            READ_PAUSE
        }))
    }

    /// The place has no moment. That is a first start only for a node that is to write there, and has not lost what it wrote.
    async fn check_first_start<E: Env>(&self, shared: &Shared<E>, backup: &Backup) -> Result<()> {
        let place = &self.access.place;
        if !self.is_own_place() {
            return Err(Error::Outside(format!(
                "{place} has no backup. Check its name, or remove restore-from to start empty"
            )));
        }
        let own = owner::own_terms(shared).await?;
        if backup.shards.is_empty() && own.has_used(&self.access.location()) {
            return Err(Error::Store(format!(
                "{place} is empty, although this node has had a backup there. Mount it, or start once without restore-from"
            )));
        }
        Ok(())
    }

    /// `None`: the place has no backup, and this is a first start.
    async fn plan<E: Env>(&self, shared: &Shared<E>, backup: &Backup) -> Result<Option<Plan>> {
        let plan = match backup.plan(self.moment, false) {
            Err(Error::Empty) if !matches!(self.moment, Moment::At(_)) => {
                return self.check_first_start(shared, backup).await.map(|()| None);
            }
            plan => plan?,
        };
        if let Some(end) = later_end(backup, self.moment, &plan) {
            let [latest, end] = [plan.moment, end].map(backup::moment::text);
            tracing::warn!(
                "restore-from: all shards have a backup up to {latest}, and some up to {end}. Any writes in between \
                 are left out. To get them, run shoal-cli backup fetch with --at {end} --allow-gaps"
            );
        }
        Ok(Some(plan))
    }

    /// Who is filled from the place of its own backup becomes its owner only by `backup-owner`, and only if the former one has stopped.
    async fn inherit<E: Env>(&self, place: &Place<E>, backup: &Backup, id: OwnerId) -> Result<()> {
        let former = place.owners().await?.pop().filter(|owner| owner.id != id && self.is_own_place());
        let Some(former) = former else { return Ok(()) };
        let name = &self.backup.owner_name;
        if !owner::is_heir(place, former, name).await? {
            return Ok(());
        }
        let names: Vec<Name> = backup.shards.values().flat_map(|shard| shard.names()).copied().collect();
        if !owner::is_written(place, name::ROOT, &names, self.backup.interval).await? {
            owner::claim(place, id, name, true).await?;
        }
        Ok(())
    }
}

/// The place may have gone to another server or cluster since `id` has written there.
fn drop_later_owners(backup: &mut Backup, owners: &[Owner], id: OwnerId) {
    let own = owners.iter().rfind(|owner| owner.id == id);
    backup.shards.retain(|home, _| own.is_some_and(|own| home.number <= own.number));
}

/// Other regions have newer keys than any backup, and would not notice that old ones have taken their place.
fn leaves_it_to_regions(registry: Option<::regions::Registry>) -> bool {
    let is_refilled = registry.as_ref().is_some_and(crate::regions::start::is_refilled);
    if is_refilled {
        tracing::info!("restore-from is skipped: this node gets its keys from the other regions");
    }
    is_refilled
}

/// Runs long work on a thread of its own. That is given up when this future is dropped.
async fn aside<E: Env, T: Send + 'static>(
    shared: &Arc<Shared<E>>,
    work: impl AsyncFnOnce(Arc<Shared<E>>) -> Result<T> + Send + 'static,
) -> Result<T> {
    let ((mut tell, told), own) = (tokio::sync::oneshot::channel(), shared.clone());
    let main = move || -> std::pin::Pin<Box<dyn Future<Output = ()>>> {
        Box::pin(async move {
            tokio::select! {
                biased;
                () = tell.closed() => {}
                result = work(own) => drop(tell.send(result)),
            }
        })
    };
    shared
        .env
        .try_spawn_thread("restore", Box::new(main))
        .map_err(|refused| Error::Local(refused.to_string()))?;
    told.await.unwrap_or_else(|_| Err(Error::Local("The restore has stopped unexpectedly".into())))
}

/// Shows the progress in INFO, as for any loading.
fn shown_progress<E: Env>(shared: &Arc<Shared<E>>) -> Progress {
    let shared = shared.clone();
    Progress::new(move |done, total| {
        if done == 0 {
            shared.persist.progress.begin(shared.env.now().wall.0 / 1000, total);
        }
        shared.persist.progress.loaded.store(done, std::sync::atomic::Ordering::Relaxed);
    })
}

/// Says why a restore waits, and waits.
async fn wait_after<E: Env>(shared: &Shared<E>, error: &Error, failures: &mut u32) {
    show_waiting(shared, error);
    *failures = (*failures + 1).min(7);
    tokio::time::sleep(Duration::from_millis(100 << *failures)).await;
}

fn show_waiting<E: Env>(shared: &Shared<E>, error: &Error) {
    let text = format!("restore-from waits, and tries again. {error}");
    let last = std::mem::replace(&mut shared.backup.report().last_error, text.clone());
    if last != text {
        tracing::warn!("{text}");
    }
}

/// For a restore of `latest`: the newest moment that some shard has, if the plan stops before it.
fn later_end(backup: &Backup, asked: Moment, plan: &Plan) -> Option<backup::Stamp> {
    let shards = backup.shards.iter().filter(|(home, _)| home.number == plan.number);
    let end = shards.flat_map(|(_, shard)| shard.spans()).map(|span| span.to).max()?;
    (asked == Moment::Latest && end > plan.moment).then_some(end)
}
