//! What holds for all commands of a batch.

use super::Shared;
use crate::config::NodeSettings;
use crate::env::Env;
use arc_swap::{ArcSwap, ArcSwapOption, Cache};
use engine::stats::Stats;
use engine::{ExecContext, Host, Local, Status};
use proto::{ClusterView, Now};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::GateClosed;

/// What holds for all commands of a batch.
pub struct BatchState<'a> {
    pub settings: &'a NodeSettings,
    pub view: Option<&'a ClusterView>,
    pub now: Now,
    pub status: Status,
    /// See [`ExecContext::beside_bytes`].
    pub beside_bytes: u64,
    pub watched: u64,
    /// See [`crate::observe::state::Observe`].
    pub report_ticks: u64,
    pub large_bytes: usize,
    /// Clients want to be told of keys that change.
    pub is_tracked: bool,
    /// State of the users; sessions with another take theirs again.
    pub users_epoch: u64,
    /// The term in which the batch began.
    pub term: u64,
    /// As it was before the view was looked at.
    pub slots_left: u64,
    pub hints_changed: u64,
}

/// Settings and view as a thread saw them last: to look whether they are still the same costs next to nothing.
pub struct CachedState<E: Env> {
    settings: Cache<SettingsOf<E>, Arc<NodeSettings>>,
    view: Cache<ViewOf<E>, Option<Arc<ClusterView>>>,
}

struct SettingsOf<E: Env>(Arc<Shared<E>>);
struct ViewOf<E: Env>(Arc<Shared<E>>);

impl<E: Env> Deref for SettingsOf<E> {
    type Target = ArcSwap<NodeSettings>;
    fn deref(&self) -> &Self::Target {
        &self.0.settings
    }
}
impl<E: Env> Deref for ViewOf<E> {
    type Target = ArcSwapOption<ClusterView>;
    fn deref(&self) -> &Self::Target {
        &self.0.view
    }
}

impl<E: Env> CachedState<E> {
    pub fn new(shared: &Arc<Shared<E>>) -> CachedState<E> {
        CachedState {
            settings: Cache::new(SettingsOf(shared.clone())),
            view: Cache::new(ViewOf(shared.clone())),
        }
    }

    /// A copy of a state that borrows from this cache. `None`: settings or view are others by now.
    pub(crate) fn adopt(&mut self, state: &BatchState) -> Option<BatchState<'_>> {
        let (settings, view) = (&**self.settings.load(), self.view.load().as_deref());
        let is_same = std::ptr::eq(settings, state.settings)
            && view.map(std::ptr::from_ref) == state.view.map(std::ptr::from_ref);
        is_same.then_some(BatchState {
            settings,
            view,
            now: state.now,
            status: state.status,
            beside_bytes: state.beside_bytes,
            watched: state.watched,
            report_ticks: state.report_ticks,
            large_bytes: state.large_bytes,
            is_tracked: state.is_tracked,
            users_epoch: state.users_epoch,
            term: state.term,
            slots_left: state.slots_left,
            hints_changed: state.hints_changed,
        })
    }
}

impl<'a> BatchState<'a> {
    /// Runs `f` with what holds now.
    pub fn with<E: Env, T>(shared: &Arc<Shared<E>>, f: impl FnOnce(&BatchState) -> T) -> T {
        BatchState::with_cached(shared, &mut CachedState::new(shared), f)
    }

    /// As [`BatchState::with`]. It is looked at in an order that counts.
    #[inline]
    pub fn with_cached<E: Env, T>(
        shared: &Shared<E>,
        cached: &mut CachedState<E>,
        f: impl FnOnce(&BatchState) -> T,
    ) -> T {
        let settings = &**cached.settings.load();
        let slots_left = shared.state.slots_left.load(Ordering::Acquire);
        let hints_changed = shared.state.hints_changed.load(Ordering::Acquire);
        // Before the view: who finds a change of roles ended has the view that came of it.
        let role_changes_until = shared.state.role_changes_until.load(Ordering::Acquire);
        let view = cached.view.load().as_deref();
        let now = shared.env.now();
        // Before the status: a lease that is seen after a term ended belongs to a later one.
        let term = shared.state.term.load(Ordering::Acquire);
        let mut status = shared.status_with(settings, now.mono);
        status.is_changing_role |= now.mono.0 < role_changes_until;
        // Without a view it is not known whose slots these are, whatever has been published since.
        let is_starting = settings.is_cluster && view.is_none();
        status.is_loading |= is_starting;
        // Nor whether a write belongs elsewhere: a replica says LOADING to it, and not READONLY.
        status.is_paused |= is_starting && status.is_replica;
        status.is_loading_new = status.is_loading
            && shared.persist.progress.is_new(now.wall.0 / 1000, settings.load_events_bytes as u64);
        let mut beside_bytes = 0;
        if settings.engine.maxmemory > 0 {
            crate::memory::room::look_if_due(shared, now.mono);
            beside_bytes = crate::memory::usage::counted_beside_documents(shared)
                + shared.room.lost.load(Ordering::Relaxed);
            if shared.room.holds_writes.load(Ordering::Relaxed) {
                // The node counts as full, and evicts nothing for that.
                beside_bytes += settings.engine.maxmemory;
                status.is_room_coming = true;
            }
        }
        let watched = engine::execute::admission::watched(&status, &settings.engine);
        f(&BatchState {
            settings,
            view,
            now,
            status,
            beside_bytes,
            watched,
            report_ticks: shared.observe.report_ticks(),
            large_bytes: shared.observe.large_bytes(),
            is_tracked: shared.tracking.is_on(),
            users_epoch: shared.users.epoch(),
            term,
            slots_left,
            hints_changed,
        })
    }

    /// It is true no more, so no command may begin with it. To be asked under the global lock.
    #[inline]
    pub fn is_outdated(&self, state: &crate::shared::State) -> bool {
        self.ends_reads(state) || self.hints_changed != state.hints_changed.load(Ordering::Relaxed)
    }

    /// The role changed or loading began, under the exclusive global lock, since this was read, or slots left, or the node has
    /// written its last files: a long read that has let go of that lock begins again.
    pub(crate) fn ends_reads(&self, state: &crate::shared::State) -> bool {
        self.status.is_replica != state.is_replica.load(Ordering::Relaxed)
            || self.status.is_loading != state.is_loading.load(Ordering::Relaxed)
            || !self.status.is_changing_role && state.is_changing_role(self.now.mono)
            || self.slots_left != state.slots_left.load(Ordering::Relaxed)
            || state.has_ended.load(Ordering::Relaxed)
    }

    /// Served as a primary of a cluster, whose lease has ended since.
    pub fn has_lost_lease<E: Env>(&self, shared: &Shared<E>) -> bool {
        self.view.is_some() && self.status.has_lease && !shared.state.has_lease(shared.env.now().mono)
    }

    /// Takes the exclusive global lock for a client's command. `None`: it is not its turn, or this state holds no more.
    pub(crate) fn lock_exclusively<'s, E: Env>(
        &self,
        shared: &'s Shared<E>,
        session: &mut engine::Session,
    ) -> Option<GateClosed<'s>> {
        shared.engine.keyspace.close_in_turn(&mut session.ticket).filter(|_| !self.is_outdated(&shared.state))
    }

    /// Sets the clock of LRU and LFU, and begins to time the next command.
    #[inline]
    pub(crate) fn start_clocks<E: Env>(&self, shared: &Shared<E>, local: &mut Local) {
        let is_lfu = self.settings.engine.maxmemory_policy.is_lfu();
        shared.engine.keyspace.set_clock(engine::keys::lru::fresh(self.now.wall.0, is_lfu));
        local.ticked = (shared.env.ticks())();
    }

    /// More memory is used than `maxmemory` allows.
    #[inline]
    pub(crate) fn is_short_of_memory<E: Env>(&self, shared: &Shared<E>) -> bool {
        let limit = self.settings.engine.maxmemory;
        let beside_bytes = || self.beside_bytes + shared.engine.search.room().held as u64;
        limit > 0 && shared.engine.keyspace.used_bytes() + beside_bytes() > limit
    }

    #[inline]
    pub fn exec_context<'t, E: Env>(
        &self,
        shared: &'t Shared<E>,
        stats: &'t Stats,
        local: &'t mut Local,
        host: &'t mut dyn Host,
        exclusive: Option<&'t GateClosed<'t>>,
    ) -> ExecContext<'t>
    where
        'a: 't,
    {
        ExecContext {
            engine: &shared.engine,
            settings: &self.settings.engine,
            cluster: self.view,
            status: self.status,
            beside_bytes: self.beside_bytes,
            watched: self.watched,
            now: self.now,
            ticks: shared.env.ticks(),
            report_ticks: self.report_ticks,
            is_tracked: self.is_tracked,
            is_script: false,
            may_move: false,
            first_key: None,
            exclusive,
            yield_point: None,
            input: None,
            stats,
            local,
            host,
        }
    }
}
