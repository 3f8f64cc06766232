//! A replica tries its own access to the place, so that a wrong key, wrong credentials or a missing mount show before a failover.

use super::LOOK;
use super::place::Place;
use super::state::Phase;
use super::term::OWNER_LOOK;
use crate::config::backup::access;
use crate::env::Env;
use crate::shared::Shared;
use backup::mark::Saved;
use backup::name::{Kind, Name, Owner};
use backup::{Error, Result};
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Between two attempts that fail.
const RETRY: Duration = Duration::from_secs(2);
/// An attempt that takes longer counts as failed.
const PATIENCE: Duration = Duration::from_secs(30);

pub async fn check_place<E: Env>(shared: &Shared<E>) -> Infallible {
    let (state, mut base_end) = (&shared.backup, None);
    loop {
        tokio::time::sleep(shared.env.until_next(LOOK)).await;
        let saved = state.kept().as_ref().and_then(|kept| kept.saved);
        let Some(saved) = saved.filter(|_| state.report().phase == Phase::Following) else { continue };
        let changes = state.settings_changes.load(Ordering::Relaxed);
        // A former primary begins with its own backup, and REPLICAOF may name the primary of another one.
        let is_same = || {
            state.settings_changes.load(Ordering::Relaxed) == changes
                && state
                    .kept()
                    .as_ref()
                    .and_then(|kept| kept.saved)
                    .is_none_or(|now| now.owner == saved.owner)
        };
        let result = tokio::time::timeout(PATIENCE, try_place(shared, saved, &mut base_end)).await;
        let result = result.unwrap_or_else(|_| Err(Error::Store("The store does not answer".into())));
        show(shared, &result);
        let due = shared.env.now().mono + if result.is_ok() { OWNER_LOOK } else { RETRY };
        while shared.env.now().mono < due && is_same() {
            tokio::time::sleep(shared.env.until_next(LOOK)).await;
        }
    }
}

/// `base_end` is the name that was found last, so that the bases are listed once for each.
async fn try_place<E: Env>(
    shared: &Shared<E>,
    saved: Saved,
    base_end: &mut Option<(Owner, Name)>,
) -> Result<()> {
    let access = access(&shared.config(), "backup-to");
    let (place, home) = (Place::open(&shared.env, &access, true).await?, saved.home());
    let is_newest = |name: &Name| {
        name.home == home && name.stamp >= saved.base.stamp && matches!(name.kind, Kind::BaseEnd { .. })
    };
    let name = match base_end.take() {
        Some((owner, name)) if owner == saved.owner && is_newest(&name) => Some(name),
        // Each single server has the same home in its place.
        _ if !place.owners().await?.contains(&saved.owner) => None,
        _ => place.names(&format!("{home}base/")).await?.into_iter().filter(is_newest).max(),
    };
    let name = name.ok_or_else(|| {
        Error::Damaged(
            "The place lacks the primary's base. All nodes must write to the same directory or bucket".into(),
        )
    })?;
    place.check_key(name).await?;
    *base_end = Some((saved.owner, name));
    place.put_probe().await
}

fn show<E: Env>(shared: &Shared<E>, result: &Result<()>) {
    let mut report = shared.backup.report();
    let before = report.can_use_place.replace(result.is_ok());
    if let (Err(error), Phase::Following) = (result, report.phase) {
        report.last_error = format!("This replica could not go on with the backup. {error}");
        if before != Some(false) {
            tracing::warn!("{}", report.last_error);
        }
    }
}
