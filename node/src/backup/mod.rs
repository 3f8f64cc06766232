//! Continuous backup: a primary writes bases and its replication stream to the place that `backup-to` names. Its replicas keep what the
//! store lacks. The crate `backup` has the formats, and `docs/protocol.md` the rules B1 to B8.
//!
//! It is a task of the control thread. Compression and calls of the store run where they hold up nobody.
//!
//! Invariant: no client waits for the store.

pub(crate) mod bases;
mod logs;
pub(crate) mod marks;
pub(crate) mod owner;
pub(crate) mod place;
mod retention;
pub(crate) mod state;
mod term;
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
        let settings = Settings::of(&shared.config());
        if place != settings.access.place {
            // What was heard before the first look is of this place.
            state.begin_anew(!place.is_empty(), shared.env.now().wall);
            place.clone_from(&settings.access.place);
        }
        if place.is_empty() {
            state.changed.notified().await;
            continue;
        }
        state.limit(settings.buffer_bytes);
        match term::role(&shared) {
            Ok(role) => term::lead(&shared, role, &settings, &mut identity).await,
            Err(phase) => {
                state.report().wait(phase);
                if phase == Phase::Following {
                    state.report().watch_primary(shared.env.now().wall, settings.interval);
                    identity.follow(&shared).await;
                }
            }
        }
        tokio::time::sleep(shared.env.until_next(LOOK)).await;
    }
}

/// Whether `backup-to` names a place. From this call on the stream has the time, or has it no more.
pub(crate) fn switch<E: Env>(shared: &Shared<E>, is_on: bool) {
    if shared.feed.has_clock() != is_on {
        shared.feed.set_clock(is_on.then(|| marks::clock(&shared.env)));
    }
    shared.backup.settings_changes.fetch_add(1, Ordering::Relaxed);
    shared.backup.changed.notify_one();
}
