//! `restore-from` at a single server that has no data files. The result becomes its snapshot, which it then loads as any other.

use super::scratch::Scratch;
use super::{Fetched, PENDING_FILE, Wish, aside, fetch, leaves_it_to_regions, shown_progress, wait_after};
use crate::backup::bases::Temporary;
use crate::backup::owner::{self, Identity, unusable};
use crate::env::Env;
use crate::persist::{PersistInbox, PersistRequest};
use crate::shared::Shared;
use backup::{Error, Result, moment};
use regions::Registry;
use std::sync::Arc;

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
    if has_files && owner::read(&shared.env, PENDING_FILE).await?.is_none() {
        tracing::info!("restore-from is skipped: this server has data files");
        return Ok(Start::Ordinary);
    }
    let region = crate::regions::file::read(shared).await.map_err(Error::Local)?;
    if leaves_it_to_regions(region.and_then(|text| Registry::from_text(&text))) {
        return Ok(Start::Ordinary);
    }
    let mut failures = 0;
    loop {
        match aside(shared, async |shared| attempt(&shared).await).await {
            Err(error @ Error::Store(_)) => wait_after(shared, &error, &mut failures).await,
            result => return result,
        }
    }
}

async fn attempt<E: Env>(shared: &Arc<Shared<E>>) -> Result<Start> {
    let (wish, env) = (Wish::of(shared).expect("it is set"), &shared.env);
    let place = wish.open(env).await?;
    let backup = place.survey().await?;
    let plan = wish.plan(&backup)?;
    let inherit = async {
        match wish.is_own_place() {
            true => wish.inherit(&place, &backup, Identity::default().id(shared).await?).await,
            false => Ok(()),
        }
    };
    let Some(plan) = plan else {
        tracing::info!("restore-from: {} has no backup, so this is a first start", wish.access.place);
        return inherit.await.map(|()| Start::Ordinary);
    };
    tracing::info!("restore-from: restoring {} from {}", moment::text(plan.moment), wish.access.place);
    let parts = fetch(&place, &backup, &plan, &wish.request, &shown_progress(shared)).await?;
    let (keys, expired) = parts.iter().fold((0, 0), |sums, part| (sums.0 + part.keys, sums.1 + part.expired));
    let file = merged(env, parts, &wish).await?;
    inherit.await?;
    owner::write(env, PENDING_FILE, String::new()).await?;
    let (disk, name) = (env.disk(), shared.settings().dbfilename.clone());
    let path = file.path.clone();
    env.blocking(move || disk.rename(&path, &name).and_then(|()| disk.sync_dir("")))
        .await
        .map_err(|error| unusable(&file.path, &error))?;
    tracing::info!("restore-from: {keys} keys are restored. {expired} more have expired since");
    Ok(Start::Restored)
}

/// One file of the shards of a cluster.
async fn merged<E: Env>(env: &E, mut parts: Vec<Fetched>, wish: &Wish) -> Result<Temporary> {
    if parts.len() == 1 {
        return Ok(parts.remove(0).file);
    }
    let databases = parts.iter().map(|part| part.databases).max().expect("a plan has a part");
    let mut scratch = Scratch::new(env, databases, wish.request.flash.as_ref()).await?;
    for part in parts {
        scratch.add_file(&part.file, part.bytes).await?;
    }
    let file = Temporary { disk: env.disk(), path: format!("{}all.rdb.part", wish.request.prefix) };
    scratch.save(&file).await.map(|_| file)
}

/// The data are loaded. A server that saves nothing must not find them again at its next start, when the place has newer ones.
pub(crate) async fn finish<E: Env>(shared: &Shared<E>) -> std::result::Result<(), String> {
    let settings = shared.settings.load_full();
    if settings.save.is_empty() && !settings.appendonly {
        owner::remove(&shared.env, &settings.dbfilename).await.map_err(|error| error.to_string())?;
    }
    owner::remove(&shared.env, PENDING_FILE).await.map_err(|error| error.to_string())
}
