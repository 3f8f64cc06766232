//! Puts the decided lists in force.

use super::Sharer;
use super::files::Files;
use super::list::{Contents, Kind, List, Prepared, names_unlike};
use super::version::Version;
use crate::acl::change::{disconnect_outdated, replace_all};
use crate::env::Env;
use crate::shared::Shared;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A version with its lists.
#[derive(Clone)]
pub struct InForce {
    pub version: Version,
    pub lists: [Arc<Prepared>; 3],
}

/// Takes the users that the cluster had last, before any client connects. `Err`: the node must not start, since its own may be open.
pub fn load_users<E: Env>(shared: &Shared<E>) -> Result<(), String> {
    if !shared.settings().is_cluster {
        return Ok(());
    }
    let files = Files::of(shared);
    let failed = |reason: String| {
        let path = &files.path;
        format!(
            "Can't read the cluster's users that {path} names: {reason}. Remove that file, and this node fetches them from the others"
        )
    };
    let Some(version) = files.version().map_err(|error| failed(error.to_string()))? else { return Ok(()) };
    // Until the topology is read, no change must count as this node's own.
    shared.state.sharing.was_on.store(true, Ordering::Relaxed);
    let [id, ..] = version.lists;
    let bytes = files.read(&id).map_err(|error| failed(error.to_string()))?;
    let prepared = Prepared::new(shared, (id, bytes)).map_err(failed)?;
    if let Contents::Users(users) = &prepared.contents {
        warn_of_own(shared, &prepared.list);
        replace_all(shared, users, None);
    }
    Ok(())
}

fn warn_of_own<E: Env>(shared: &Shared<E>, decided: &List) {
    if let Some(names) = names_unlike(&List::of_node(shared, decided.kind).texts, &decided.texts) {
        let kind = decided.kind.name();
        tracing::warn!(
            "The {kind} of the cluster replace this node's own, of which these differ or are dropped: {names}"
        );
    }
}

impl<E: Env> Sharer<E> {
    /// Puts the decided version in force, if its lists are at hand. `is_late`: this node had to catch up with it.
    pub(super) fn install(&self, is_late: bool) {
        let Some(version) = self.decided.borrow().clone().filter(|_| self.current().is_none()) else {
            return;
        };
        let held =
            version.lists.each_ref().map(|id| self.held.borrow().get(id).map(|held| held.prepared.clone()));
        let [Some(users), Some(libraries), Some(scripts)] = held else { return };
        let (lists, before) = ([users, libraries, scripts], self.in_force.take());
        let (is_new_here, users_before) =
            (before.is_none() && self.saved.borrow().is_none(), self.shared.users.all());
        for (place, new) in lists.iter().enumerate() {
            let old = before.as_ref().map(|before| &before.lists[place]);
            if is_new_here && new.list.kind != Kind::Scripts {
                warn_of_own(&self.shared, &new.list);
            }
            if old.is_some_and(|old| old.list.last_flush != new.list.last_flush) {
                self.shared.engine.scripts.cache.flush();
            }
            if old.is_none_or(|old| old.id != new.id) {
                self.install_list(new);
            }
        }
        if is_late && !is_new_here {
            disconnect_outdated(&self.shared, &users_before);
        }
        if before.is_none() || is_late {
            let ([users, libraries, scripts], number) =
                (lists.each_ref().map(|new| new.list.texts.len()), version.number);
            tracing::info!(
                users,
                libraries,
                scripts,
                "This node has version {number} of the cluster's users and functions"
            );
        }
        self.held.borrow_mut().retain(|id, _| version.keeps(id));
        self.offered.take();
        self.in_force.replace(Some(InForce { version, lists }));
    }

    fn install_list(&self, new: &Prepared) {
        let scripts = &self.shared.engine.scripts;
        match &new.contents {
            Contents::Users(users) => {
                replace_all(&self.shared, users, self.asking_client.get());
                self.users_epoch.set(self.shared.users.epoch());
            }
            // Without the global lock, which would wait for slow scripts. The data get them under it, in `write_libraries`.
            Contents::Libraries(set) => scripts.libraries.set_decided(Some(set.clone())),
            // No version names them.
            Contents::Indexes(_) => {}
            Contents::Scripts(all) => {
                all.iter().for_each(|script| _ = scripts.cache.insert(script.clone(), true))
            }
        }
    }

    /// Undoes a command that had begun before sharing was turned on, and has changed a user at this node alone.
    pub(super) fn keep_users(&self) {
        if let Some(current) = self.current().filter(|_| self.users_epoch.get() != self.shared.users.epoch())
        {
            self.install_list(&current.lists[Kind::Users as usize]);
        }
    }
}

/// Has the append-only file and the replicas of a primary that serves get the libraries. They count when sharing ends.
pub(crate) fn write_libraries<'s, E: Env>(shared: &'s Shared<E>, closed: Option<storage::GateClosed<'s>>) {
    let engine = &shared.engine;
    let (libraries, status) = (&engine.scripts.libraries, shared.status(shared.env.now().mono));
    let is_held_up = status.is_replica || status.is_paused || status.is_changing_role || status.is_loading;
    let close = || shared.state.pending_libraries.close_gate(&engine.keyspace, Default::default());
    if status.has_lease
        && !is_held_up
        && !libraries.set().is_like(&libraries.of_data())
        && let Some(closed) = closed.or_else(close)
    {
        engine::commands::script::function::write_decided(engine, &closed);
    }
}
