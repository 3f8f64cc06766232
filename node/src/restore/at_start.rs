//! `restore-from` at a single server that has no data files, or older ones than its own backup. The result becomes its snapshot, which it then loads as any other.

use super::fetch::fetch_after;
use super::newer;
use super::scratch::Scratch;
use super::{
    Expiry, Fetched, PENDING_FILE, Place, Wish, aside, drop_later_owners, leaves_it_to_regions,
    shown_progress, wait_after,
};
use crate::backup::bases::Temporary;
use crate::backup::owner::{self, Identity, unusable};
use crate::backup::state::BEFORE_ALL;
use crate::env::Env;
use crate::persist::{PersistInbox, PersistRequest};
use crate::shared::Shared;
use backup::moment::Moment;
use backup::name::{SINGLE, Term};
use backup::plan::Backup;
use backup::{Error, Result, Stamp, moment};
use regions::Registry;
use std::sync::Arc;

/// A server that saves nothing notes here the `restore-at` that it has gone back to, and where its backup ended then.
const RESTORED_FILE: &str = "restored-at";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    Ordinary,
    /// [`finish`] follows the loading.
    Restored,
    /// The node was told to end meanwhile.
    Ended,
}

/// Before the data are loaded. `Err`: the node must not start.
pub(crate) async fn run<E: Env>(
    shared: &Arc<Shared<E>>,
    inbox: &mut PersistInbox<E::Socket>,
) -> std::result::Result<Start, String> {
    if !shared.config().get("backup-to").is_empty() {
        // A replica names its last term when it connects. The backup reports a file that cannot be read.
        _ = owner::own_terms(shared).await;
    }
    if Wish::of(shared).is_none() || !shared.config().get("replicaof").is_empty() {
        return Ok(Start::Ordinary);
    }
    let mut later = Vec::new();
    let asked_to_end = async {
        while let Some(request) =
            inbox.recv().await.filter(|request| !matches!(request, PersistRequest::ShutDown { .. }))
        {
            later.push(request);
        }
    };
    let start = tokio::select! {
        biased;
        () = asked_to_end => Ok(Start::Ended),
        start = restore(shared) => start,
    };
    later.into_iter().for_each(|request| shared.persist.request(request));
    start
        .map_err(|error| format!("restore-from has failed. {error}"))
        .inspect_err(|text| tracing::warn!("{text}"))
}

async fn restore<E: Env>(shared: &Arc<Shared<E>>) -> Result<Start> {
    let own = shared.clone();
    let has_files = shared
        .env
        .blocking(move || crate::persist::load::has_data_files(&own))
        .await
        .map_err(Error::Local)?;
    let has_files = has_files && owner::read(&shared.env, PENDING_FILE).await?.is_none();
    let region = crate::regions::file::read(shared).await.map_err(Error::Local)?;
    // A restore would drop what a region's files say of the other regions.
    let is_skipped = has_files && region.is_some();
    if is_skipped || leaves_it_to_regions(region.and_then(|text| Registry::from_text(&text))) {
        return Ok(Start::Ordinary);
    }
    let mut failures = 0;
    loop {
        match aside(shared, async move |shared| attempt(&shared, has_files).await).await {
            Err(error @ Error::Store(_)) => wait_after(shared, &error, &mut failures).await,
            result => return result,
        }
    }
}

async fn attempt<E: Env>(shared: &Arc<Shared<E>>, has_files: bool) -> Result<Start> {
    let (mut wish, env) = (Wish::of(shared).expect("it is set"), &shared.env);
    if has_files {
        let newer = match newer::doubtful_snapshot(shared, &wish).await? {
            Some(snapshot) if !env.lacks_rule("B12") => {
                newer::newer_moment(shared, &wish, snapshot, None).await?
            }
            _ => None,
        };
        let Some(moment) = newer else {
            tracing::info!("restore-from is skipped: this server has data files");
            return Ok(Start::Ordinary);
        };
        (wish.moment, wish.request.expiry) = (moment, Expiry::Keep);
    }
    let place = wish.open(shared).await?;
    let mut backup = place.survey().await?;
    let mut after = None;
    if wish.is_own_place() {
        let (id, owners) = (Identity::default().id(shared).await?, place.owners().await?);
        let homes = newer::own_homes(&backup, &owners, id, SINGLE);
        after = homes.iter().rev().find_map(|objects| objects.last_term()).or(Some(BEFORE_ALL));
        if has_files {
            drop_later_owners(&mut backup, &owners, id);
        }
    }
    let is_repeated = !has_files && wish.is_own_place() && shared.settings().saves_nothing();
    if is_repeated && has_gone_on(shared, &place, &backup, wish.moment).await? {
        tracing::warn!(
            "restore-at is skipped: this server has gone back to that moment before, and its backup has newer writes. To go back again, remove the file {RESTORED_FILE}"
        );
        wish.moment = Moment::End;
    }
    let plan = wish.plan(shared, &backup).await?;
    let inherit = async {
        let mut failures = 0;
        while wish.is_own_place() && !has_files {
            match wish.inherit(&place, &backup, Identity::default().id(shared).await?).await {
                Err(error @ Error::Store(_)) => wait_after(shared, &error, &mut failures).await,
                result => return result,
            }
        }
        Ok(())
    };
    let Some(plan) = plan else {
        tracing::info!("restore-from: {} has no backup, so this is a first start", wish.access.place);
        return inherit.await.map(|()| Start::Ordinary);
    };
    tracing::info!("restore-from: restoring {} from {}", moment::text(plan.moment), wish.access.place);
    let parts = fetch_after(&place, &backup, &plan, &wish.request, after, &shown_progress(shared)).await?;
    let (keys, expired) = parts.iter().fold((0, 0), |sums, part| (sums.0 + part.keys, sums.1 + part.expired));
    let file = merged(env, parts, &wish, after).await?;
    inherit.await?;
    if is_repeated && let Moment::At(at) = wish.moment {
        owner::write(env, RESTORED_FILE, format!("{at} {}", newest_moment(&backup))).await?;
    }
    match has_files {
        true => newer::keep_snapshot(shared).await?,
        false => owner::write(env, PENDING_FILE, String::new()).await?,
    }
    let (disk, name) = (env.disk(), shared.settings().dbfilename.clone());
    let path = file.path.clone();
    env.blocking(move || disk.rename(&path, &name).and_then(|()| disk.sync_dir("")))
        .await
        .map_err(|error| unusable(&file.path, &error))?;
    tracing::info!("restore-from: {keys} keys are restored. {expired} more have expired since");
    Ok(Start::Restored)
}

/// Whether this server was restored to that moment earlier, and has written to the backup since.
async fn has_gone_on<E: Env>(
    shared: &Shared<E>,
    place: &Place<E>,
    backup: &Backup,
    moment: Moment,
) -> Result<bool> {
    let Some(noted) = owner::read(&shared.env, RESTORED_FILE).await? else { return Ok(false) };
    let stamps: Vec<Stamp> = noted.split(' ').map_while(|word| word.parse().ok()).collect();
    let [at, end] = stamps[..] else {
        return Err(Error::Local(format!("The file {RESTORED_FILE} does not have two moments")));
    };
    let id = Identity::default().id(shared).await?;
    let is_owner = place.owners().await?.last().is_some_and(|owner| owner.id == id);
    // A damaged table hides its moments from the windows.
    let has_newer = newest_moment(backup) > end || backup.damaged_tables.keys().any(|name| name.stamp > end);
    Ok(is_owner && moment == Moment::At(at) && has_newer)
}

fn newest_moment(backup: &Backup) -> Stamp {
    backup.windows().last().map_or(0, |window| window.to)
}

/// One file of the shards of a cluster.
async fn merged<E: Env>(
    env: &E,
    mut parts: Vec<Fetched>,
    wish: &Wish,
    after: Option<Term>,
) -> Result<Temporary> {
    if parts.len() == 1 {
        return Ok(parts.remove(0).file);
    }
    let databases = parts.iter().map(|part| part.databases).max().expect("a plan has a part");
    let mut scratch = Scratch::new(env, databases, wish.request.flash.as_ref()).await?;
    for part in parts {
        scratch.add_file(&part.file, part.bytes).await?;
    }
    let file = Temporary { disk: env.disk(), path: format!("{}all.rdb.part", wish.request.prefix) };
    scratch.save(&file, after).await.map(|_| file)
}

/// The data are loaded. A server that saves nothing must not find them again at its next start, when the place has newer ones.
pub(crate) async fn finish<E: Env>(shared: &Shared<E>) -> std::result::Result<(), String> {
    let settings = shared.settings.load_full();
    if settings.saves_nothing() {
        owner::remove(&shared.env, &settings.dbfilename).await.map_err(|error| error.to_string())?;
    }
    owner::remove(&shared.env, PENDING_FILE).await.map_err(|error| error.to_string())
}
