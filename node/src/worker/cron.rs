//! Background work, ten times a second: what has expired, what is above its limits, who has been silent for long.
//!
//! The control thread says when this is due ([`super::cron_pace`]). A thread that waits with a timeout costs the kernel more than one that waits for an event.

use super::connection::{Connection, Phase};
use super::{Core, Worker};
use crate::env::Env;
use crate::observe::census::Look;
use crate::route::leaving::Leaving;
use crate::shared::batch_state::BatchState;
use crate::shared::tallies::Tally;
use engine::execute::admission::{Route, route};
use engine::execute::hop::HOLD_MAX;
use engine::execute::session::Face;
use engine::keys::evict;
use engine::keys::waiters::Waiter;
use engine::spec::flag;
use engine::{ExecContext, Session};
use proto::{Mono, Slot};
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Keys that are removed in one round, since their time has come, before the next begins.
const EXPIRED_PER_ROUND_MAX: usize = 20_000;

/// F10. An EXEC that has come runs, however long it has to wait. It may still stand in the socket if this worker was busy, and long
/// values may be on their way. So a hold ends only when nothing has come or left between two looks.
fn has_abandoned_hold<E: Env>(connection: &Connection<E>, now: Mono) -> bool {
    const BETWEEN_LOOKS: Duration = Duration::from_millis(150);
    let since = connection.session.borrow().multi.as_ref().and_then(|multi| Some(multi.hold.as_ref()?.1));
    if since.is_none_or(|since| now.since(since) <= HOLD_MAX) || connection.has_deferred.get() {
        return false;
    }
    silence(connection, now) >= BETWEEN_LOOKS
}

/// For how long no byte has come or left, counted from the first look that found the traffic as it is.
fn silence<E: Env>(connection: &Connection<E>, now: Mono) -> Duration {
    let (traffic, (seen, at)) = (connection.client.traffic(), connection.traffic_look.get());
    if traffic == seen {
        return now.since(at);
    }
    connection.traffic_look.set((traffic, now));
    Duration::ZERO
}

/// Whether something may become due for a connection although nothing arrives. A `timeout` counts in seconds, so it does not matter here.
fn needs_rounds<E: Env>(connection: &Connection<E>, is_cluster: bool) -> bool {
    let session = connection.session.borrow();
    let waits = match connection.phase() {
        Phase::Ready => false,
        // It is sent on when the node loses its lease.
        Phase::Blocked => is_cluster,
        _ => !session.is_replica,
    };
    let has_upload = connection.waits_for_memory() || connection.upload.borrow().is_some();
    waits || has_upload || connection.has_output() || session.in_multi() || connection.is_routed()
}

impl<E: Env> Worker<E> {
    pub(super) fn cron(self: &Rc<Self>) {
        if let Some(batch) = &mut *self.batch.borrow_mut() {
            batch.give_back();
        }
        if self.shared.state.is_cron_paused.load(Ordering::Relaxed) {
            return;
        }
        BatchState::with(&self.shared, |batch_state| self.cron_in(batch_state));
    }

    pub(super) fn cron_in(self: &Rc<Self>, batch_state: &BatchState) {
        let BatchState { settings, now, status, .. } = *batch_state;
        let left = self.left_waiters.take();
        self.left_waiters.borrow_mut().extend(left.into_iter().filter(|(w, slot)| !self.take_out(w, *slot)));
        self.tell_of_slow_script(batch_state);
        if self.index == 0 {
            crate::memory::usage::renew(&self.shared);
            engine::execute::transaction::remove_left_marks(&self.shared.engine);
        }
        self.tidy_interpreters();
        self.count_round(batch_state);
        self.rebalance(batch_state);
        self.core.borrow_mut().sampler.calm(now.mono);
        if self.may_expire(batch_state) {
            let begun = self.shared.env.now().mono;
            self.expiring.set(EXPIRED_PER_ROUND_MAX);
            self.expire(batch_state);
            self.keep_limit(batch_state);
            let ms = self.shared.env.now().mono.since(begun).as_millis() as u64;
            if settings.latency_threshold_ms > 0 && ms >= settings.latency_threshold_ms {
                self.shared.observe.events.add("expire-cycle", now.wall.0 / 1000, ms);
            }
        }
        // One worker is enough: a search that comes earlier does the rest itself.
        self.indexing.set(self.index == 0 && !status.is_loading && self.shared.engine.search.is_on());
        let is_counting = !status.is_loading && settings.has_census && self.take_census(batch_state);
        let (connections, mut is_any_watched) = (self.places.borrow_mut().for_round(now.mono), false);
        for connection in connections.iter().filter(|c| needs_rounds(c, batch_state.view.is_some())) {
            self.places.borrow_mut().watch(connection.place);
            is_any_watched = true;
        }
        let has_long_command = self.long_commands.borrow_mut().count_round();
        if has_long_command {
            self.low_load().interrupt();
        }
        let has_work = has_long_command
            || is_counting
            || !self.shared_waits.borrow().is_empty()
            || status.is_loading
            || batch_state.is_short_of_memory(&self.shared)
            || self.shared.engine.keyspace.holds().is_any()
            || settings.workers_active == 0
                && self.shared.active_workers.active() < self.shared.inboxes.len()
            || is_any_watched;
        self.inbox.set_wants_cron(has_work);
        if batch_state.view.is_some() {
            connections.iter().for_each(|c| self.redirect_waiter(c, batch_state));
            self.refuse_shared_waits(|link, waiter| self.is_misplaced(link, waiter, batch_state));
        }
        if let Some(view) = batch_state.view {
            self.router.links.check(&self.shared, view, now.mono);
            if self.index == 0 {
                self.router.listeners.renew(&self.shared, view);
                self.shared.engine.keyspace.holds().age(now.mono);
                let mut unused = self.router.unused_groups.borrow_mut();
                if unused.is_due(now.mono)
                    && let Some(_inside) = self.gate.borrow_mut().enter_soon()
                {
                    unused.expire(&self.shared, view, now.mono);
                }
            }
        }
        for connection in connections {
            // A client that writes a whole pipeline before it reads has to be read on.
            if connection.uncork_if_slow() || connection.is_routed() && connection.is_behind() {
                connection.wake();
            }
            let is_queued_link = |session: &Session| session.face == Face::Hop && session.ticket.is_used();
            if connection.phase() == Phase::Parked && is_queued_link(&connection.session.borrow()) {
                // The script that it waits for may have become slow (F13).
                connection.unpark();
            }
            connection.upload.borrow_mut().take_if(|upload| upload.is_stalled(now.mono));
            if connection.waits_for_memory() {
                connection.traffic_look.set((connection.client.traffic(), now.mono));
                connection.retry_reading();
            }
            self.check_output(&connection, settings, now);
            // What a replica has not got stands in the feed, and its link counts it.
            let is_replica = connection.session.borrow().is_replica;
            if !is_replica
                && connection.client.output_bytes.load(Ordering::Relaxed) != connection.output_bytes()
            {
                self.count_buffers(&connection);
            }
            let idle_ms = now.wall.0 - connection.client.last_active_ms.load(Ordering::Relaxed);
            let may_idle = {
                let session = connection.session.borrow();
                session.is_subscribed()
                    || session.is_replica
                    || session.is_monitor
                    || session.face == Face::Hop
            };
            let is_waiting = connection.phase() != Phase::Ready;
            let is_leaving = connection
                .routed
                .as_ref()
                .is_some_and(|routed| matches!(routed.leaving.get(), Leaving::After(_)));
            if is_leaving
                && !is_waiting
                && !connection.has_deferred.get()
                && !connection.routed().is_awaiting()
            {
                connection.close(true);
            }
            if !is_waiting && has_abandoned_hold(&connection, now.mono) {
                tracing::warn!(
                    client = connection.id,
                    "closed: a router has held slots for a transaction, and sent no EXEC"
                );
                connection.close(false);
            }
            if settings.timeout_s > 0
                && !may_idle
                && silence(&connection, now.mono).as_secs() >= settings.timeout_s
                && idle_ms > settings.timeout_s as i64 * 1000
                && !is_waiting
            {
                connection.close(false);
            }
        }
    }

    /// Counts for INFO what has happened since the last round.
    fn count_round(&self, batch_state: &BatchState) {
        let (tallies, now) = (&self.shared.counters.tallies, batch_state.now.mono);
        let (passes, busy_us) = self.shared.env.event_loop_counts();
        let (before, (passes_before, busy_us_before)) = self.last_round.replace((now, (passes, busy_us)));
        tallies.add(Tally::Passes, passes - passes_before);
        tallies.add(Tally::PassUs, busy_us - busy_us_before);
        if !batch_state.is_short_of_memory(&self.shared) {
            tallies.clear(Tally::OverLimitNowMs);
        } else if self.index == 0 {
            let ms = now.since(before).as_millis() as u64;
            tallies.add(Tally::OverLimitMs, ms);
            tallies.add(Tally::OverLimitNowMs, ms);
        }
    }

    /// A client that waits for keys which have gone to another shard runs its command again, and is told where to.
    pub(super) fn redirect_waiter(self: &Rc<Self>, connection: &Rc<Connection<E>>, batch_state: &BatchState) {
        if connection.waiter().is_some_and(|waiter| self.is_misplaced(connection, &waiter, batch_state)) {
            self.run_again(connection);
        }
    }

    fn is_misplaced(&self, connection: &Connection<E>, waiter: &Waiter, batch_state: &BatchState) -> bool {
        let (session, flags) = (connection.session.borrow(), waiter.spec().command.flags);
        // It may have come with ASKING.
        let routing =
            |context: &mut ExecContext| route(context, &session, &waiter.slots(), flags | flag::ASKING);
        let keyspace = &self.shared.engine.keyspace;
        let is_missing = |key: &Vec<u8>| {
            let guard = keyspace.lock_soon(Slot::of_key(key));
            guard.is_some_and(|guard| guard.db(waiter.db).get(key, keyspace.hash(key)).is_none())
        };
        match self.with_exec_context(batch_state, routing) {
            // A missing key will be made at the target of the move.
            Ok(Route::HereOrAsk(_)) => session.face != Face::Cluster && waiter.keys().iter().any(is_missing),
            routing => routing.is_err(),
        }
    }

    /// Runs `f` with what commands run with, on behalf of no client.
    pub(crate) fn with_exec_context<R>(
        &self,
        batch_state: &BatchState,
        f: impl FnOnce(&mut ExecContext) -> R,
    ) -> R {
        let mut core = self.core.borrow_mut();
        let mut host = super::host::CronHost { shared: &self.shared, inbox: &self.inbox };
        f(&mut batch_state.exec_context(&self.shared, self.stats(), &mut core.local, &mut host, None))
    }

    /// Looks at some keys for the list of big and cold ones. False: there is nothing to look at for now.
    fn take_census(&self, batch_state: &BatchState) -> bool {
        /// 10,000 keys a second, and 0.4 % of a core.
        const KEYS_MAX: usize = 1000;
        const US_MAX: u64 = 400;
        let (shared, workers) = (&self.shared, self.shared.inboxes.len());
        let mut gate = self.gate.borrow_mut();
        let Some(_inside) = gate.enter_soon() else { return true };
        // Who reads it keeps it for a moment: the next round is soon enough.
        let Ok(mut share) = shared.observe.census.shares(workers)[self.index].try_lock() else { return true };
        let uses = shared.stats.iter().map(|stats| stats.hits.get() + stats.dirty.get()).sum();
        if share.may_rest(batch_state.now.mono, (uses, shared.engine.keyspace.used_bytes())) {
            return false;
        }
        let (ticks, begun) = (shared.env.ticks(), (shared.env.ticks())());
        let ticks_max = US_MAX * shared.counters.ticks_per_us.load(Ordering::Relaxed).max(1);
        let engine_settings = &batch_state.settings.engine;
        let lfu = engine_settings.maxmemory_policy.is_lfu().then_some(engine_settings.lfu);
        let look = Look { now: batch_state.now, lfu, is_cluster: batch_state.view.is_some() };
        share.go_on(&shared.engine.keyspace, (self.index, workers), look, &mut |seen| {
            seen >= KEYS_MAX || ticks().wrapping_sub(begun) >= ticks_max
        });
        share.is_under_way()
    }

    fn may_expire(&self, batch_state: &BatchState) -> bool {
        let status = &batch_state.status;
        let is_busy = status.is_replica || status.is_loading || status.is_paused;
        // A primary of a cluster without a lease may have been replaced: its keys are not its to remove.
        let is_primary = batch_state.view.is_none() || status.has_lease;
        !is_busy && is_primary && self.shared.state.is_expiring.load(Ordering::Relaxed)
    }

    /// Goes on with a round of expiry between two batches. True: there is more.
    #[inline]
    pub(super) fn go_on_expiring(self: &Rc<Self>) -> bool {
        if self.expiring.get() > 0 {
            BatchState::with(&self.shared, |batch_state| match self.may_expire(batch_state) {
                true => self.expire(batch_state),
                false => self.expiring.set(0),
            });
        }
        self.expiring.get() > 0
    }

    /// Goes on filling indexes between two batches. True: there is more.
    #[inline]
    pub(super) fn go_on_indexing(self: &Rc<Self>) -> bool {
        if self.indexing.get() {
            let has_more = BatchState::with(&self.shared, |batch_state| {
                let mut gate = self.gate.borrow_mut();
                let Some(_inside) = gate.enter_soon() else { return false };
                // Loaded keys do not pass the indexes. An index that was filled meanwhile would count as complete without them.
                !self.shared.state.is_loading.load(Ordering::Acquire)
                    && self.with_exec_context(batch_state, engine::keys::indexing::fill_some)
            });
            self.indexing.set(has_more);
        }
        self.indexing.get()
    }

    /// Removes some of the keys whose time has come: clients have their turn before the others.
    fn expire(self: &Rc<Self>, batch_state: &BatchState) {
        const KEYS_MAX: usize = 256; // some hundred microseconds
        let left = self.expiring.take();
        let workers = self.shared.inboxes.len();
        let mut core = self.core.borrow_mut();
        let Core { local, expire_cursor, .. } = &mut *core;
        let mut host = super::host::CronHost { shared: &self.shared, inbox: &self.inbox };
        let mut gate = self.gate.borrow_mut();
        let Some(_inside) = gate.enter_soon() else { return };
        if self.shared.state.is_replica.load(Ordering::Relaxed) || batch_state.settings.engine.is_importing {
            return;
        }
        let mut context = batch_state.exec_context(&self.shared, self.stats(), local, &mut host, None);
        let (begun, keys_before) = (self.shared.env.now().mono, self.stats().expired.get());
        let (cursor, removed) =
            engine::keys::expire::cycle(&mut context, self.index, workers, *expire_cursor, KEYS_MAX);
        *expire_cursor = cursor;
        let (tallies, keys) =
            (&self.shared.counters.tallies, self.stats().expired.get().saturating_sub(keys_before));
        tallies.add(Tally::KeysExpired, keys);
        tallies.add(Tally::FieldsExpired, (removed as u64).saturating_sub(keys));
        tallies.add(Tally::ExpiryUs, self.shared.env.now().mono.since(begun).as_micros() as u64);
        tallies.add(Tally::ExpiryCapped, u64::from(removed >= left.max(KEYS_MAX)));
        if removed >= KEYS_MAX {
            self.expiring.set(left.saturating_sub(removed));
        }
    }

    /// Evicts where more memory is used than is allowed.
    fn keep_limit(self: &Rc<Self>, batch_state: &BatchState) {
        let mut gate = self.gate.borrow_mut();
        let Some(_inside) = gate.enter_soon() else { return };
        if self.shared.state.is_replica.load(Ordering::Relaxed) || batch_state.settings.engine.is_importing {
            return;
        }
        // The limit may have been lowered, or raised since the cron run began. Whether there is room is the next write's
        // business.
        if self.shared.settings().engine.maxmemory == batch_state.settings.engine.maxmemory {
            self.evict(batch_state);
        }
    }

    /// Evicts some keys, under the global lock. If that was not enough, it goes on between batches.
    pub(super) fn evict(&self, batch_state: &BatchState) {
        let before = self.stats().evicted.get();
        let _ = self.with_exec_context(batch_state, evict::make_room);
        self.evicting
            .set(self.stats().evicted.get() > before && batch_state.is_short_of_memory(&self.shared));
    }

    /// Goes on evicting between two batches. True: there is more.
    #[inline]
    pub(super) fn go_on_evicting(self: &Rc<Self>) -> bool {
        if self.evicting.take() {
            BatchState::with(&self.shared, |batch_state| self.keep_limit(batch_state));
        }
        self.evicting.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, NodeSettings};
    use crate::env::Real;
    use crate::observe::census::{Census, report};
    use std::sync::Arc;
    use storage::{Expiry, MemDisk};

    fn add_keys(shared: &crate::shared::Shared<Real>) {
        for i in 0..3000 {
            let (key, keyspace) = (format!("key:{i}").into_bytes(), &shared.engine.keyspace);
            let mut guard = keyspace.lock_wait(Slot::of_key(&key));
            guard.db_mut(0).set_str(&key, keyspace.hash(&key), &vec![b'x'; i], Expiry::None);
        }
    }

    /// What is known after some background work on a node with 3000 keys.
    fn census_after(rounds: usize, key_census: &str) -> Census {
        let mut config = Config::default();
        config.set("key-census", &[key_census.into()], true).unwrap();
        let settings = NodeSettings::from(&config);
        let shared = crate::node::build(Real::new(Arc::new(MemDisk::new())), config, settings, 1).0;
        // Time is no limit here.
        shared.counters.ticks_per_us.store(1 << 40, Ordering::Relaxed);
        add_keys(&shared);
        let worker = Worker::new(shared.clone(), Arc::default(), 0);
        (0..rounds).for_each(|_| worker.cron());
        report(&shared, true)
    }

    #[tokio::test]
    async fn a_key_is_watched_no_more_although_its_slot_was_held_when_the_client_left() {
        let config = Config::default();
        let settings = NodeSettings::from(&config);
        let shared = crate::node::build(Real::new(Arc::new(MemDisk::new())), config, settings, 1).0;
        let (worker, mut session) = (Worker::new(shared.clone(), Arc::default(), 0), engine::Session::new(1));
        let watch: &[&[u8]] = &[b"WATCH", b"key"];
        BatchState::with(&shared, |batch_state| {
            worker.with_exec_context(batch_state, |context| {
                let (spec, out) = (shared.engine.table.resolve(watch), &mut proto::resp::Reply::new(false));
                engine::execute(context, &mut session, &spec, watch, None, out)
            })
        });
        let held = shared.engine.keyspace.lock_wait(Slot::of_key(b"key"));
        engine::execute::transaction::discard(&mut session, &shared.engine);
        drop(held);
        assert_eq!(worker.stats().watched_keys(), 1);
        worker.cron();
        assert_eq!(worker.stats().watched_keys(), 0);
    }

    #[tokio::test]
    async fn a_worker_asks_for_rounds_until_its_census_is_complete() {
        let config = Config::default();
        let settings = NodeSettings::from(&config);
        let shared = crate::node::build(Real::new(Arc::new(MemDisk::new())), config, settings, 1).0;
        add_keys(&shared);
        let worker = Worker::new(shared.clone(), Arc::default(), 0);
        while worker.inbox.wants_cron() {
            worker.cron();
        }
        assert_eq!(report(&shared, true).keys, 3000);
    }

    #[test]
    fn an_index_is_not_filled_while_keys_are_loaded() {
        let config = Config::default();
        let settings = NodeSettings::from(&config);
        let shared = crate::node::build(Real::new(Arc::new(MemDisk::new())), config, settings, 1).0;
        let definition = ["FT.CREATE", "docs", "SCHEMA", "n", "NUMERIC"].map(str::as_bytes);
        let index = shared.engine.search.create(&definition[1..], 1, 0, false).unwrap();
        let worker = Worker::new(shared.clone(), Arc::default(), 0);
        for is_loading in [true, false] {
            // As when a full sync begins between two rounds of background work.
            worker.indexing.set(true);
            shared.state.is_loading.store(is_loading, Ordering::Release);
            while worker.go_on_indexing() {}
            assert_eq!(index.current().is_filled(), !is_loading);
        }
    }

    #[tokio::test]
    async fn background_work_finds_the_biggest_keys_a_few_in_each_round() {
        let part = census_after(1, "yes");
        assert!((1000..2000).contains(&part.keys), "{}", part.keys);
        assert_eq!(part.age_s, None);
        assert!((0.3..0.9).contains(&part.progress), "{}", part.progress);
        let all = census_after(4, "yes");
        assert_eq!((all.keys, all.age_s), (3000, Some(0)));
        assert_eq!(all.biggest[0].keys[0].key.as_deref(), Some(&b"key:2999"[..]));
        assert_eq!(census_after(4, "no").keys, 0);
    }
}
