//! Ending in order: nothing that was acknowledged is missing on the disk, as far as the configuration promises.
//!
//! Invariant: the last files are written behind a closed gate, and nothing runs behind it afterwards
//! ([`crate::shared::State::has_ended`]): no client gets an answer that they do not have.

use super::aof_writer::Order;
use super::file_claim::Claim;
use super::job::GIVEN_UP;
use super::rdb_save::{TEMPORARY, save_rdb_exclusive};
use super::snapshot::SnapshotTurn;
use super::state::PersistRequest;
use super::task::{Asked, EARLY_MAX, Persist};
use crate::client::inbox::ClientMessage;
use crate::client::registry::state;
use crate::env::Env;
use crate::shared::{Shared, throttle};
use engine::execute::hop::HOLD_MAX;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::GateClosed;

/// Times that the log is brought up to the feed's end before the global lock is held exclusively although writes still come in.
const ROUNDS_MAX: usize = 100;
/// How often a snapshot in progress is asked to end.
const LOOK: Duration = Duration::from_millis(2);
/// A slow store must not hold up a planned failover for longer.
const BACKUP_BEFORE_HAND_OVER: Duration = Duration::from_secs(1);
/// After a crash the backup watches the log for three intervals. Up to so much of that does not count for `shutdown-timeout`.
const BACKUP_WATCH_MAX: Duration = Duration::from_secs(16);

/// What scripts mean for the end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Scripts {
    /// None holds the global lock.
    Over,
    /// One that has written runs on, and half of it would be saved.
    Awaited,
    /// As [`Scripts::Awaited`], and a client wants the end in its middle.
    LeftBehind,
    /// As [`Scripts::Awaited`], and the client for which it is awaited asks no more.
    Dropped,
}

impl<E: Env> Persist<E> {
    /// A client or a signal asks for the end. Returns whether the node ended: an error is answered, and the node goes on.
    pub(super) async fn shut_down(&mut self, asked: Asked<E::Socket>) -> bool {
        match asked.is_signal {
            false => tracing::warn!("User requested shutdown..."),
            true => tracing::warn!("A signal requested shutdown..."),
        }
        match &mut self.asked {
            Some(before) => before.join(asked),
            None => {
                if let Some(view) = self.shared.view.load().as_deref() {
                    let who = if asked.is_signal { "a signal" } else { "a client" };
                    let place = view.me().client_address();
                    self.shared
                        .control
                        .note(format!("{place} is about to shut down: {who} has asked for it"));
                }
                self.shared.persist.shutdown.begin();
                self.asked = Some(asked);
            }
        }
        self.go_on_ending().await
    }

    /// Ends the node if it was asked for, unless a script stands in the way. Returns whether it did.
    ///
    /// As in Redis 7.0 a script that has written comes to its end first, whatever a signal says; who wants that in its
    /// middle says SHUTDOWN NOSAVE. Until then the node goes on as if it had not been asked.
    pub(super) async fn go_on_ending(&mut self) -> bool {
        let Some(mut asked) = self.asked.take() else { return false };
        let shared = self.shared.clone();
        let state = &shared.persist.shutdown;
        let found = self.look_at_scripts(&mut asked);
        if found == Scripts::Awaited && state.is_waiting() {
            self.asked = Some(asked);
            return false;
        }
        let is_taken_back = !state.end_waiting().await;
        if found == Scripts::Dropped {
            return false;
        }
        if !is_taken_back {
            shared.state.is_shutting_down.store(true, Ordering::Relaxed);
            shared.state.set_throttle(throttle::SHUTDOWN, true);
            let end = self.end(&mut asked, found == Scripts::LeftBehind).await;
            if end == End::Done {
                return true;
            }
            shared.state.is_shutting_down.store(false, Ordering::Relaxed);
            shared.state.commits.set_closed(false);
            shared.backup.last_stamp.store(0, Ordering::Relaxed);
            shared.state.set_throttle(throttle::SHUTDOWN | throttle::LAST_FILES, false);
            if end == End::Later {
                state.begin();
                self.asked = Some(asked);
                return false;
            }
        }
        tracing::warn!("Errors trying to shut down the server. Check the logs for more information.");
        asked.refuse("ERR Errors trying to SHUTDOWN. Check logs.");
        false
    }

    /// Kills the scripts that have written nothing, and says what the others mean. Clients that want to save are told
    /// BUSY when one of them counts as slow.
    fn look_at_scripts(&self, asked: &mut Asked<E::Socket>) -> Scripts {
        if !self.shared.engine.scripts.control.kill_all() {
            return Scripts::Over;
        }
        let Some(busy) = self.shared.busy_script() else { return Scripts::Awaited };
        if asked.how.save == Some(false) && !asked.pending_replies.is_empty() {
            return Scripts::LeftBehind;
        }
        let busy = busy.to_string();
        asked
            .pending_replies
            .drain(..)
            .for_each(|pending_reply| pending_reply.answer(|out| out.error(&busy)));
        if asked.is_signal { Scripts::Awaited } else { Scripts::Dropped }
    }

    async fn end(&mut self, asked: &mut Asked<E::Socket>, is_script_left: bool) -> End {
        let shared = self.shared.clone();
        if !asked.how.is_now && !self.wait_for_replicas(asked).await {
            return End::Failed;
        }
        if self.early.iter().any(|request| matches!(request, PersistRequest::ConfigChanged)) {
            self.on_config().await;
        }
        let waits_for_save = self.saving.is_some() && self.log.borrow().is_none();
        let is_first_base = shared.settings().appendonly
            && (self.rewriting.is_some() || waits_for_save)
            && !shared.persist.status().is_log_complete;
        if is_first_base {
            // The base cannot be written while a script holds the global lock, and that one has no other end.
            if !asked.how.is_forced && !is_script_left {
                tracing::warn!("Writing initial AOF, can't exit");
                return End::Failed;
            }
            tracing::warn!("Writing initial AOF. Exit anyway.");
        }
        let may_hand_over = !asked.how.is_now && !is_script_left;
        let is_replaced = may_hand_over && self.can_hand_over();
        if asked.how.is_safe && !is_replaced && self.is_needed(asked.how.is_forced) {
            return End::Failed;
        }
        let (changes, mut is_uploaded) = (shared.dirty(), false);
        // Its successor would send the last writes, but may be ending too.
        if is_replaced && self.shared.backup.report().state() == "ok" {
            is_uploaded = self.has_backup_all(asked, BACKUP_BEFORE_HAND_OVER).await;
            self.shared.backup.last_stamp.store(0, Ordering::Relaxed);
        }
        if may_hand_over && !self.hand_over(asked).await {
            return End::Failed;
        }
        self.wait_for_commits(asked).await;
        self.end_remote_waits(asked).await;
        self.wait_for_messages(asked).await;
        // A hand-over that fails leaves requests in the stream that no replica confirms. The backup need not wait for these.
        let lacks_only_requests = is_uploaded && shared.dirty() == changes && !self.is_stream_confirmed();
        if !asked.how.is_now && !lacks_only_requests {
            self.wait_for_backup(asked).await;
        }
        self.resign(asked).await;
        self.wait_for_cluster_file(asked).await;
        if self.saving.is_some() {
            tracing::warn!("There is a child saving an .rdb. Killing it!");
            self.give_up_save(GIVEN_UP).await;
        }
        if self.rewriting.is_some() {
            tracing::warn!("There is a child rewriting the AOF. Killing it!");
            self.give_up_rewrite().await;
        }
        if is_script_left {
            // Redis 7.0: NOSAVE ends the server in the middle of a script that has written.
            tracing::warn!("A script that has written still runs. Exit anyway.");
            self.sync_log(shared.feed.end().0).await;
        } else {
            let claim = shared.persist.claims.claim(TEMPORARY).await;
            let turn = take_turn(&shared).await;
            let Some(closed) = self.close_at_end(&shared).await else { return End::Later };
            let is_saved = asked.how.save.unwrap_or(!shared.settings().save.is_empty());
            if is_saved && !last_save(&shared, &claim, &closed, &turn, asked.how.is_forced) {
                return End::Failed;
            }
            if self.log.borrow().as_ref().is_some_and(|log| log.is_complete.get()) {
                tell_feeds(&shared);
            }
            // Who comes through the gate after this finds that it is too late.
            shared.state.has_ended.store(true, Ordering::SeqCst);
        }
        shared.listening.close().await;
        shared.env.exit(0);
        End::Done
    }

    /// Makes the log durable up to here.
    async fn sync_log(&self, at: u64) {
        let Some(log) = self.log.borrow().clone() else { return };
        if let Err(error) = log.ask(|done| Order::Sync { at, done }).await {
            tracing::warn!("Fail to fsync the AOF file: {error}");
        }
    }

    /// Brings the log up to the feed's end and takes the exclusive global lock there. `None`: a script has written meanwhile,
    /// which began before writes had to wait.
    async fn close_at_end<'g>(&self, shared: &'g Shared<E>) -> Option<GateClosed<'g>> {
        let has_log = self.log.borrow().is_some();
        if has_log {
            tracing::info!("Calling fsync() on the AOF file.");
        }
        // Not earlier: the replies of a primary that has just taken over may wait for this node.
        shared.state.set_throttle(throttle::LAST_FILES, true);
        let mut rounds = 0;
        loop {
            let at = shared.feed.end().0;
            self.sync_log(at).await;
            let Some(closed) = shared.engine.keyspace.gate().try_close() else {
                if shared.engine.scripts.control.kill_all() {
                    return None;
                }
                tokio::time::sleep(LOOK).await;
                continue;
            };
            rounds += 1;
            if !has_log || shared.feed.end().0 == at {
                return Some(closed);
            }
            if rounds == ROUNDS_MAX {
                tracing::warn!("Writes do not stop: the last of them may be missing in the AOF file");
                return Some(closed);
            }
        }
    }

    /// Listens for so long to who asks for the end as well.
    async fn hear(&mut self, asked: &mut Asked<E::Socket>, time: Duration) {
        tokio::select! {
            biased;
            Some(request) = self.inbox.recv(), if self.early.len() < EARLY_MAX => match request {
                PersistRequest::ShutDown { pending_reply, how } => asked.join(Asked::new(pending_reply, how)),
                request => self.early.push_back(request),
            },
            () = tokio::time::sleep(time) => {}
        }
    }
}

/// How an attempt to end went.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum End {
    Done,
    Failed,
    /// A script came between.
    Later,
}

impl<E: Env> Persist<E> {
    /// Writes wait already: gives the replicas `shutdown-timeout` to get what was written last. False: the shutdown was
    /// given up. Who asks for it meanwhile waits for the same end.
    async fn wait_for_replicas(&mut self, asked: &mut Asked<E::Socket>) -> bool {
        let shared = self.shared.clone();
        let state = &shared.persist.shutdown;
        let timeout = Duration::from_secs(shared.settings().shutdown_timeout_s);
        let deadline = shared.env.now().mono + timeout;
        let lagging = || shared.replication.state().acks.lagging(shared.feed.end());
        if lagging() > 0 && !timeout.is_zero() {
            let waiting = state.wait(async {
                // SHUTDOWN ABORT works from here on, so only now do the log and INFO tell of the wait.
                tracing::info!("Waiting for replicas before shutting down.");
                state.deadline_ms.store(deadline.as_ms().max(1), Ordering::Relaxed);
                // They would say it once a second.
                crate::replica::ask_for_last_acks(&shared);
                while lagging() > 0 && shared.env.now().mono < deadline {
                    self.hear(asked, LOOK).await;
                }
            });
            let is_over = waiting.await.is_some();
            state.deadline_ms.store(0, Ordering::Relaxed);
            if !is_over {
                return false;
            }
        }
        self.tell_of_replicas();
        true
    }

    /// Whether slots would have no primary without this node, and nobody forces it to end. Valkey 9 refuses SHUTDOWN SAFE then.
    fn is_needed(&self, is_forced: bool) -> bool {
        let serves_slots = |view: &proto::ClusterView| {
            let me = view.me();
            me.serves_slots()
        };
        if !self.shared.view.load().as_ref().is_some_and(|view| serves_slots(view)) {
            return false;
        }
        let end = if is_forced { "Exit anyway." } else { "Can't exit." };
        tracing::warn!("This is a voting primary. Shutting down may cause the cluster to go down. {end}");
        !is_forced
    }

    /// Whether this is a primary of a cluster with a replica that could take over.
    fn can_hand_over(&self) -> bool {
        let shared = &self.shared;
        let can_fail_over = shared.view.load().as_ref().is_some_and(|view| view.can_fail_over);
        let is_replica = shared.state.is_replica.load(Ordering::Relaxed);
        shared.settings().shutdown_timeout_s > 0 && !is_replica && can_fail_over && self.has_heir()
    }

    fn has_heir(&self) -> bool {
        self.shared.replication.replicas().iter().any(|r| r.is_online)
    }

    /// A primary of a cluster gives its role to a replica first: clients wait for milliseconds then, not until the others
    /// miss it. False: the shutdown was given up.
    async fn hand_over(&mut self, asked: &mut Asked<E::Socket>) -> bool {
        if !self.can_hand_over() {
            return true;
        }
        let shared = self.shared.clone();
        let timeout = Duration::from_secs(shared.settings().shutdown_timeout_s);
        tracing::info!("A replica takes over before this node shuts down.");
        let (done, mut answer) = tokio::sync::oneshot::channel();
        let answered = Box::new(move |result| drop(done.send(result)));
        shared.control.ask(gossip::Command::ShutDown, answered);
        let deadline = shared.env.now().mono + timeout;
        let waiting = shared.persist.shutdown.wait(async {
            while shared.env.now().mono < deadline {
                // The heir closes its link when it takes over, which may be before we know of it.
                let is_leaving = shared.state.is_changing_role(shared.env.now().mono)
                    || shared.state.is_replica.load(Ordering::Relaxed);
                match answer.try_recv() {
                    Err(tokio::sync::oneshot::error::TryRecvError::Empty)
                        if is_leaving || self.has_heir() =>
                    {
                        self.hear(asked, LOOK).await;
                    }
                    Err(tokio::sync::oneshot::error::TryRecvError::Empty) => {
                        // All nodes are told to end.
                        return tracing::info!("No replica is left to take over");
                    }
                    Ok(Err(gossip::Refusal::NotCaughtUp)) => break,
                    Ok(Err(reason)) => return tracing::warn!("No replica has taken over: {reason}"),
                    _ => return self.redirect_clients(asked).await,
                }
            }
            tracing::warn!("No replica has taken over in time");
        });
        waiting.await.is_some()
    }

    /// F10: the EXEC of a transaction over several shards leaves for one after the other, so the process must not end in between.
    async fn wait_for_commits(&mut self, asked: &mut Asked<E::Socket>) {
        let shared = self.shared.clone();
        let commits = &shared.state.commits;
        commits.set_closed(true);
        if commits.is_idle() {
            return;
        }
        tracing::info!("Waiting for transactions over several shards before shutting down.");
        // A shard that has not got its EXEC by then has given up its part.
        let deadline = shared.env.now().mono + HOLD_MAX;
        while !commits.is_idle() && shared.env.now().mono < deadline {
            self.hear(asked, LOOK).await;
        }
        if !commits.is_idle() {
            tracing::warn!(
                "A transaction over several shards has not finished in time. Only some of its shards may have carried it out."
            );
        }
    }

    /// Other nodes would pop elements for blocked clients that never get them. No such wait begins once the commits are closed.
    async fn end_remote_waits(&mut self, asked: &mut Asked<E::Socket>) {
        const PATIENCE: Duration = Duration::from_secs(1);
        let (shared, mut told) = (self.shared.clone(), Vec::new());
        let deadline = shared.env.now().mono + PATIENCE;
        loop {
            for client in shared.clients.all() {
                if client.waits_away.load(Ordering::Relaxed) && shared.unblock(client.id, false) {
                    told.push(client);
                }
            }
            told.retain(|client| client.routed_bytes.load(Ordering::Relaxed) > 0);
            if told.is_empty() || shared.env.now().mono >= deadline {
                return;
            }
            self.hear(asked, LOOK).await;
        }
    }

    /// Publishers have their replies, so their messages are to reach the other nodes.
    async fn wait_for_messages(&mut self, asked: &mut Asked<E::Socket>) {
        const PATIENCE: Duration = Duration::from_secs(1);
        let shared = self.shared.clone();
        let deadline = shared.env.now().mono + PATIENCE;
        shared.control.outbox.say_quiet();
        while !shared.control.outbox.is_empty() {
            if shared.env.now().mono >= deadline {
                return tracing::warn!("Some published messages have not reached all nodes.");
            }
            self.hear(asked, LOOK).await;
        }
    }

    async fn wait_for_backup(&mut self, asked: &mut Asked<E::Socket>) {
        let timeout = Duration::from_secs(self.shared.settings().shutdown_timeout_s);
        if self.has_backup_all(asked, timeout).await {
            return;
        }
        let cause = if self.is_stream_confirmed() {
            "its store has not taken them"
        } else {
            "a replica or the append-only file has not confirmed them"
        };
        tracing::warn!("The backup lacks the last writes: {cause} within shutdown-timeout.");
    }

    /// The backup gets only what `durability` counts as confirmed.
    fn is_stream_confirmed(&self) -> bool {
        let shared = &self.shared;
        !shared.state.is_gated.load(Ordering::SeqCst) || shared.released().end >= shared.feed.end().0
    }

    /// A primary has its backup send the last writes, and waits for that.
    async fn has_backup_all(&mut self, asked: &mut Asked<E::Socket>, patience: Duration) -> bool {
        let shared = self.shared.clone();
        let is_sending =
            || !shared.state.is_replica.load(Ordering::Relaxed) && shared.backup.report().may_send();
        if !is_sending() {
            return true;
        }
        let begun = shared.env.now().mono;
        let (mut deadline, stamp) = (begun + patience, shared.feed.stamp());
        shared.feed.raise_stamp(stamp + 1);
        shared.backup.last_stamp.store(stamp, Ordering::Relaxed);
        shared.backup.changed.notify_one();
        while is_sending() && shared.backup.report().restorable < Some(stamp) {
            if shared.backup.report().is_watching && !patience.is_zero() {
                deadline = shared.env.now().mono.min(begun + BACKUP_WATCH_MAX) + patience;
            }
            if shared.env.now().mono >= deadline {
                return false;
            }
            self.hear(asked, LOOK).await;
        }
        true
    }

    /// Tells the others that this process ends. The leader of the voters names its successor, so that the next hand-over need not wait
    /// for an election.
    async fn resign(&mut self, asked: &mut Asked<E::Socket>) {
        /// For the control loop to answer, and for its messages to leave.
        const PATIENCE: Duration = Duration::from_millis(200);
        const SENDING: Duration = Duration::from_millis(20);
        /// A18. Choice: some heartbeats of the leader. One of an older release moves no vote.
        const VOTE_PATIENCE: Duration = Duration::from_secs(1);
        if self.shared.view.load().is_none() {
            return;
        }
        let (done, answer) = tokio::sync::oneshot::channel();
        self.shared.control.ask(gossip::Command::Resign, Box::new(move |result| drop(done.send(result))));
        if let Ok(Ok(Ok(_))) = tokio::time::timeout(PATIENCE, answer).await {
            tracing::info!("Another voter leads from now on.");
        }
        self.hear(asked, SENDING).await;
        let deadline = self.shared.env.now().mono + VOTE_PATIENCE;
        while !asked.how.is_now && self.shared.control.is_vote_leaving.load(Ordering::Relaxed) {
            if self.shared.env.now().mono >= deadline {
                return tracing::info!("No other node has taken this node's vote yet.");
            }
            self.hear(asked, LOOK).await;
        }
    }

    /// Releases that know no log of the topology read the file alone.
    async fn wait_for_cluster_file(&mut self, asked: &mut Asked<E::Socket>) {
        /// A choice: the disk may be full.
        const PATIENCE: Duration = Duration::from_secs(1);
        let shared = self.shared.clone();
        let deadline = shared.env.now().mono + PATIENCE;
        while shared.control.is_file_late.load(Ordering::Relaxed) && shared.env.now().mono < deadline {
            self.hear(asked, LOOK).await;
        }
    }

    /// Clients that waited for the new primary are sent there before their connections end. Those that are told of maintenance
    /// know where to go, and have some time to leave by themselves.
    async fn redirect_clients(&mut self, asked: &mut Asked<E::Socket>) {
        /// Workers look once a millisecond.
        const LAST_REPLIES: Duration = Duration::from_millis(10);
        /// Choice: enough to connect to another node on a busy machine. Some clients keep idle connections for ever.
        const LEAVE: Duration = Duration::from_millis(500);
        let shared = self.shared.clone();
        while shared.state.is_changing_role(shared.env.now().mono) {
            self.hear(asked, LOOK).await;
        }
        let routers = shared.clients.all().into_iter().filter(|client| client.has(state::HOP));
        routers.for_each(|client| shared.tell(&client, ClientMessage::Farewell));
        self.hear(asked, LAST_REPLIES).await;
        let deadline = shared.env.now().mono + LEAVE;
        while crate::notify::has_listeners(&shared) && shared.env.now().mono < deadline {
            self.hear(asked, LOOK).await;
        }
    }

    fn tell_of_replicas(&self) {
        let end = self.shared.feed.end();
        let replicas = self.shared.replication.replicas();
        let is_lagging = |r: &&crate::replica::ReplicaView| !r.is_online || r.acked < end;
        for r in replicas.iter().filter(is_lagging) {
            let (behind, state) = (end.0 - r.acked.0.min(end.0), if r.is_online { "online" } else { "wait" });
            let lag_s = self.shared.env.now().mono.since(r.acked_at).as_secs();
            tracing::warn!(
                "Lagging replica {}:{} reported offset {behind} behind master, lag={lag_s}, state={state}.",
                r.ip,
                r.port
            );
        }
        if !replicas.is_empty() {
            let current = replicas.len() - replicas.iter().filter(is_lagging).count();
            tracing::info!("{current} of {} replicas are in sync when shutting down.", replicas.len());
        }
    }
}

/// Waits for the turn to make a snapshot; others that are in progress are given up.
async fn take_turn<E: Env>(shared: &Shared<E>) -> SnapshotTurn<'_> {
    loop {
        shared.persist.end_snapshot(&shared.engine.keyspace);
        tokio::select! {
            biased;
            turn = shared.persist.snapshots.lock() => return turn,
            () = tokio::time::sleep(LOOK) => {}
        }
    }
}

/// All writes are on the disk. A replica outside of a cluster may lack some all the same, and be started as a primary.
fn tell_feeds<E: Env>(shared: &Shared<E>) {
    if shared.settings().is_cluster || !shared.state.is_replica.load(Ordering::Relaxed) {
        shared.changes.note_saved(&*shared.env.disk());
    }
}

fn last_save<E: Env>(
    shared: &std::sync::Arc<Shared<E>>,
    claim: &Claim,
    closed: &GateClosed<'_>,
    turn: &SnapshotTurn<'_>,
    is_forced: bool,
) -> bool {
    if shared.state.is_partial.load(Ordering::Relaxed) {
        tracing::warn!("A full sync has not finished: the previous snapshot is kept.");
        return true;
    }
    tracing::info!("Saving the final RDB snapshot before exiting.");
    shared.backup.is_saving_last.store(true, Ordering::Relaxed);
    let saved = save_rdb_exclusive(shared, claim, closed, turn);
    shared.backup.is_saving_last.store(false, Ordering::Relaxed);
    match saved {
        Ok(_) => {
            tell_feeds(shared);
            tracing::info!("DB saved on disk");
            true
        }
        Err(error) if is_forced => {
            tracing::warn!("Error trying to save the DB, exit anyway: {error}");
            true
        }
        Err(error) => {
            tracing::warn!("Error trying to save the DB, can't exit: {error}");
            false
        }
    }
}
