//! Continuous backup: a primary writes bases and its replication stream to the place that `backup-to` names. Its replicas keep what the
//! store lacks. The crate `backup` has the formats, and `docs/protocol.md` the rules B1 to B12.
//!
//! It is a task of the control thread. Compression and calls of the store run where they hold up nobody.
//!
//! Invariant: no client waits for the store.

mod admission;
pub(crate) mod bases;
mod clock;
mod logs;
pub(crate) mod marks;
pub(crate) mod owner;
pub(crate) mod place;
mod replica;
mod retention;
pub(crate) mod state;
pub(crate) mod term;
mod watch;

use crate::config::backup::Settings;
use crate::env::Env;
use crate::shared::Shared;
use owner::Identity;
use state::Phase;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Between two looks at the stream and at the node's role.
const LOOK: Duration = Duration::from_millis(100);

pub(crate) async fn run<E: Env>(shared: Arc<Shared<E>>) {
    let (state, mut identity) = (&shared.backup, Identity::default());
    let mut place = String::new();
    loop {
        let named = shared.config().get("backup-to").to_string();
        if place != named {
            // What was heard before the first look is of this place.
            state.begin_anew(!place.is_empty(), shared.env.now());
            place = named;
        }
        if place.is_empty() {
            state.changed.notified().await;
            continue;
        }
        tokio::select! {
            biased;
            () = serve(&shared, &place, &mut identity) => {}
            never = clock::watch(&shared) => match never {},
            never = replica::check_place(&shared) => match never {},
        }
    }
}

/// Does what the node's role asks for, until `backup-to` names another place.
async fn serve<E: Env>(shared: &Arc<Shared<E>>, place: &str, identity: &mut Identity) {
    let state = &shared.backup;
    loop {
        let settings = Settings::of(&shared.config());
        if settings.access.place != place {
            return;
        }
        state.limit(settings.buffer_bytes);
        match term::role(shared) {
            Ok(role) => term::lead(shared, role, &settings, identity).await,
            Err(phase) => {
                state.is_takeover_asked.store(false, Ordering::Relaxed);
                state.has_stepped_back.store(false, Ordering::Relaxed);
                state.report().wait(phase);
                if phase == Phase::Following {
                    state.report().watch_primary(shared.env.now().mono, settings.interval);
                    identity.follow(shared).await;
                }
            }
        }
        tokio::time::sleep(shared.env.until_next(LOOK)).await;
    }
}

/// Whether `backup-to` names a place. From this call on the stream has the time, or has it no more.
pub(crate) fn switch<E: Env>(shared: &Shared<E>, is_on: bool) {
    if shared.feed.has_clock() != is_on {
        shared.backup.clock.accept(shared.env.now());
        shared.feed.set_clock(is_on.then(|| marks::clock(shared)));
    }
    shared.backup.settings_changes.fetch_add(1, Ordering::Relaxed);
    shared.backup.changed.notify_one();
}
