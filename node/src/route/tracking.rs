//! Client-side caching at the router (F19). The router remembers which client has read a key, and the owner remembers which router has.
//! The owner's invalidation comes by [`super::listen`].

use super::answer::{Answer, Heard};
use super::ask::hop;
use super::link::{ASIDE, Link};
use crate::client::tracking::{PARTS, lock};
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use crate::shared::invalidate::{Trackers, invalidate_all_routed, invalidate_for, invalidate_routed};
use crate::worker::Worker;
use crate::worker::connection::Connection;
use engine::ChangedKey;
use engine::spec::flag;
use proto::{ClusterView, FeatureLevel, Slot};
use std::rc::Rc;
use std::sync::Arc;

impl<E: Env> Connection<E> {
    /// It has CLIENT TRACKING without BCAST.
    pub(super) fn caches_reads(&self) -> bool {
        self.session.borrow().tracking().is_some_and(|mode| !mode.is_bcast)
    }
}

impl<E: Env> Worker<E> {
    /// A blocked read is answered, whose invalidation may have come first.
    pub(super) fn invalidate_blocked_read(&self, connection: &Connection<E>) {
        if let Some((spec, args)) = &*connection.routed().blocked.borrow()
            && spec.has(flag::READONLY)
        {
            let args = Vec::from_iter(args.iter().map(Vec::as_slice));
            let keys =
                Vec::from_iter(spec.key_positions(&args).unwrap_or_default().iter().map(|at| args[*at]));
            invalidate_for(&self.shared, connection.id, &keys);
        }
    }

    /// Has a link's node remember what is read from now on. On a link of one client it remembers that client too, since only the owner
    /// knows which keys a script reads.
    #[cold]
    pub(super) fn track_reads(&self, of: &Answer<E>, link: &Rc<Link<E>>) {
        let Some(router) = self.shared.view.load().as_ref().map(|view| view.myself.to_string()) else {
            return;
        };
        let client = if link.key.is_shared() { 0 } else { link.key.client & !ASIDE };
        let heard =
            self.ask_link(of, link, &hop(&[b"TRACK", router.as_bytes(), client.to_string().as_bytes()]), 1);
        let (shared, link) = (self.shared.clone(), link.clone());
        spawn_local(async move {
            // An older node refuses too, and tells of all keys.
            if matches!(heard.await, Heard::Reply(reply) if reply.starts_with(b"-"))
                && shared.lowest_level([link.key.node]) >= Some(FeatureLevel::ONE_SERVER)
            {
                link.is_tracked.set(false);
                invalidate_all_routed(&shared, Trackers::Readers);
            }
        });
    }
}

/// Invalidates the keys of slots that are at another node now, which does not know who has read them.
pub(super) async fn invalidate_moved<E: Env>(
    shared: Arc<Shared<E>>,
    before: Arc<ClusterView>,
    now: Arc<ClusterView>,
) {
    let place = |view: &ClusterView, slot| {
        (view.owner(slot).map(|owner| owner.id), view.hint(slot).map(|hint| (hint.to, hint.is_migrating)))
    };
    let has_moved = |slot| place(&before, slot) != place(&now, slot);
    if !Slot::all().any(has_moved) {
        return;
    }
    invalidate_all_routed(&shared, Trackers::OfScripts);
    for part in 0..PARTS {
        let mut moved = Vec::new();
        for key in lock(&shared.tracking.parts[part]).keys().filter(|key| has_moved(Slot::of_key(key))) {
            moved.push(ChangedKey { key: key.clone(), is_own: false });
        }
        invalidate_routed(&shared, Trackers::Readers, None, &moved);
        tokio::task::yield_now().await;
    }
}
