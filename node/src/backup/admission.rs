//! Whether a primary may begin a term in the place (B9). The store's newest term must be this node's own, or that of the primary which it
//! replaces. Any other node is *foreign* until BACKUP TAKEOVER, however long the log has stood still.

use super::LOOK;
use super::owner::{self, COPY_FILE, Identity};
use super::place::Place;
use super::state::Phase;
use super::term::{OWNER_LOOK, SKEW_MS_MAX, Sender, Target};
use crate::env::Env;
use crate::env::store::Access;
use backup::Stamp;
use backup::catalogue::Catalogue;
use backup::mark::Saved;
use backup::name::{Home, Kind, Name, OwnerId, Term};
use backup::own_terms::Writer;
use std::sync::atomic::Ordering;

const REMEDY: &str = "Give this node another backup-to, or run BACKUP TAKEOVER if it is to replace the other";

/// What a primary has found in the place, when it may write there.
pub struct Admission<E> {
    pub target: Target<E>,
    /// The shard's newest term, if the node has looked, and a stamp that its log does not pass.
    pub predecessor: Option<(Term, Stamp)>,
    /// The former primary has written for a while after this node was promoted.
    pub is_late: bool,
}

enum Verdict {
    Free {
        is_late: bool,
    },
    /// Another process has written since this node.
    Superseded,
    /// Another process writes now.
    Written,
}

impl<E: Env> Sender<'_, E> {
    /// `None`: the term ends, and the next one looks again.
    pub async fn admit(&self, parent: Option<Saved>, identity: &mut Identity) -> Option<Admission<E>> {
        let (shared, settings) = (self.shared, self.settings.borrow().clone());
        self.note_promotion(identity).await;
        let place =
            self.insist("open", async || Place::open(&shared.env, &settings.access, true).await).await;
        self.place.replace(Some(place.clone()));
        let id = match self.role.cluster {
            Some(id) => id,
            None => self.insist("open", async || identity.id(shared).await).await,
        };
        let claim =
            async || owner::claim(&place, id, &settings.owner_name, shared.env.lacks_rule("B9")).await;
        let owner = self.insist("open", claim).await;
        if owner.id != id {
            let why = format!(
                "{} belongs to another server or cluster, with the id {}",
                settings.access.place, owner.id
            );
            self.stay_out(&why, &place, None, identity).await;
            return None;
        }
        let home = Home { number: owner.number, shard: self.role.shard };
        if parent.is_some_and(|parent| parent.home() != home) {
            return None;
        }
        let proven = Some((settings.access.place.clone(), owner));
        let is_proven = identity.proven == proven;
        let admission = self.check_log(Target { place, owner, home }, parent, is_proven, identity).await?;
        identity.proven = proven;
        shared.backup.is_takeover_asked.store(false, Ordering::Relaxed);
        Some(admission)
    }

    /// A promoted replica is its primary's successor after a restart too, even if it has not reached the store before.
    async fn note_promotion(&self, identity: &Identity) {
        let own = self.insist("open", async || owner::own_terms(self.shared).await).await;
        let is_promoted = identity.has_followed && self.role.cluster.is_none();
        if let Some((location, term)) =
            own.followed.zip(self.shared.backup.known_term()).filter(|_| is_promoted)
        {
            let stamp_max = self.shared.feed.stamp() + SKEW_MS_MAX as u64;
            owner::change_own_terms(self.shared, |own| own.succeed(term, location, stamp_max)).await;
        }
    }

    /// Reads what the shard has in the store. `is_proven`: this process has written there.
    async fn check_log(
        &self,
        target: Target<E>,
        parent: Option<Saved>,
        is_proven: bool,
        identity: &mut Identity,
    ) -> Option<Admission<E>> {
        let (shared, place_text) = (self.shared, self.settings.borrow().access.place.clone());
        let location = self.settings.borrow().access.location();
        let marked = self.insist("open", async || owner::read(&shared.env, COPY_FILE).await).await;
        let is_marked =
            marked.is_some_and(|text| Access { place: text, ..Access::default() }.location() == location);
        // The voters have ended the term of a cluster's former primary.
        if parent.is_some() && self.role.cluster.is_some() && !is_marked {
            return Some(Admission { target, predecessor: None, is_late: false });
        }
        let names = self.insist("open", async || target.place.names(&target.home.to_string()).await).await;
        let listed = names.clone();
        let objects = shared.env.blocking(move || Catalogue::of(listed)).await;
        let newest = objects.last_term();
        shared.backup.note_term(newest);
        let verdict = match is_marked && !newest.is_some_and(|term| shared.backup.is_followed_by(term)) {
            true => Verdict::Superseded,
            false => self.judge(&target, &objects, names, parent, is_proven, identity).await,
        };
        let Verdict::Free { is_late } = verdict else {
            if matches!(verdict, Verdict::Written) {
                identity.is_no_copy = false;
                self.insist("open", async || owner::write(&shared.env, COPY_FILE, place_text.clone()).await)
                    .await;
            }
            let why = format!("Another process with this node's id has written to {place_text}");
            self.stay_out(&why, &target.place, newest, identity).await;
            return None;
        };
        if is_marked {
            self.insist("open", async || owner::remove(&shared.env, COPY_FILE).await).await;
        }
        // A single server that begins with a base has a gap in any case, and takes no stamps from other shards.
        let is_alone = parent.is_none() && self.role.cluster.is_none();
        let is_ahead = shared.backup.is_of_wrong_clock(objects.newest_stamp(), self.now())
            || is_alone && objects.newest_stamp() > self.now() + SKEW_MS_MAX as u64;
        if is_ahead && !shared.env.lacks_rule("B10") {
            self.leave_stamps_behind(&target).await;
            return None;
        }
        shared.backup.has_stepped_back.store(false, Ordering::Relaxed);
        shared.feed.raise_stamp(objects.newest_stamp() + 1);
        if parent.is_none() && !is_proven && objects.names().any(|name| name.kind == Kind::Ready) {
            self.note_gap("this node has started, or was promoted before it had heard how far the backup is");
        }
        shared.backup.report().phase = if parent.is_some() { Phase::Sending } else { Phase::Starting };
        Some(Admission {
            target,
            predecessor: newest.map(|term| (term, shared.feed.stamp() + SKEW_MS_MAX as u64)),
            is_late,
        })
    }

    async fn judge(
        &self,
        target: &Target<E>,
        objects: &Catalogue,
        names: Vec<Name>,
        parent: Option<Saved>,
        is_proven: bool,
        identity: &Identity,
    ) -> Verdict {
        let (state, free) = (&self.shared.backup, Verdict::Free { is_late: false });
        let Some(newest) = objects.last_term() else { return free };
        let own = state.own_terms().clone().unwrap_or_default();
        let writer = own.writer_of(newest, objects.last_log(newest).map_or(0, |log| log.stamp));
        if self.role.cluster.is_some() {
            let is_own_term = own.followed.is_none() && own.last().is_some_and(|last| last.term == newest);
            return match writer {
                _ if is_proven => free,
                Writer::Ended => free,
                Writer::Other if is_own_term => Verdict::Superseded,
                // Another member may have written last, so only a log that grows shows that this cluster is a copy.
                _ => self.watch_shard(target, names).await,
            };
        }
        match writer {
            Writer::Ended => return free,
            Writer::Interrupted if is_proven => return free,
            _ if state.is_followed_by(newest) => {}
            // REPLICAOF NO ONE makes a replica the successor of the primary that it has followed, and of no later one.
            _ if parent.is_some_and(|parent| parent.term != newest) => return Verdict::Superseded,
            _ if parent.is_some() || identity.has_followed => {}
            Writer::Other => return Verdict::Superseded,
            Writer::Interrupted | Writer::Unknown => {}
        }
        tokio::select! {
            biased;
            () = self.until(|| state.is_followed_by(newest)) => Verdict::Free { is_late: true },
            is_written = self.is_written(target, &names) => {
                if is_written { Verdict::Written } else { free }
            }
        }
    }

    async fn watch_shard(&self, target: &Target<E>, mut names: Vec<Name>) -> Verdict {
        // A cluster's former primary may still be sending what the store lacks, but none of that is later than its lease.
        let lease_end = self.shared.feed.stamp() + 2 * SKEW_MS_MAX as u64;
        let is_later = |name: &Name| matches!(name.kind, Kind::Log { .. }) && name.stamp > lease_end;
        let mut is_late = false;
        while self.is_written(target, &names).await {
            if names.iter().any(is_later) {
                return Verdict::Written;
            }
            is_late = true;
            self.show_foreign("Another primary still writes to the backup's place".into());
            names = self.insist("open", async || target.place.names(&target.home.to_string()).await).await;
        }
        self.shared.feed.raise_stamp_to_peer(names.iter().map(|name| name.stamp + 1).max().unwrap_or(0));
        Verdict::Free { is_late }
    }

    async fn is_written(&self, target: &Target<E>, known: &[Name]) -> bool {
        let (prefix, interval) = (target.home.to_string(), self.settings.borrow().interval);
        self.shared.backup.report().is_watching = true;
        let look = async || owner::is_written(&target.place, &prefix, known, interval).await;
        self.insist("open", look).await
    }

    /// B10: the log has stamps of a clock that was ahead, or this node's is behind. The owner's next number has stamps of its own.
    async fn leave_stamps_behind(&self, target: &Target<E>) {
        let next = backup::name::Owner { number: target.owner.number.saturating_add(1), ..target.owner };
        if self.is_owner(target).await {
            let name = self.settings.borrow().owner_name.clone();
            self.insist("open", async || owner::put_owner(&target.place, next, &name).await).await;
            self.note_gap("it has moments that are later than this node's clock");
        }
    }

    /// Waits for the next look, or for the writer of the term `newest` to follow this node, or for BACKUP TAKEOVER.
    async fn stay_out(&self, why: &str, place: &Place<E>, newest: Option<Term>, identity: &mut Identity) {
        let state = &self.shared.backup;
        self.has_stream.set(false);
        state.forget_stream();
        self.show_foreign(format!("{why}. {REMEDY}"));
        let is_asked = || state.is_takeover_asked.load(Ordering::Relaxed);
        let is_followed = || newest.is_some_and(|term| state.is_followed_by(term));
        let was_followed = is_followed();
        _ = tokio::time::timeout(OWNER_LOOK, self.until(|| is_asked() || is_followed() != was_followed))
            .await;
        if is_asked() {
            self.take_over(place, newest, identity).await;
            state.is_takeover_asked.store(false, Ordering::Relaxed);
        }
    }

    /// A single server takes a new id, so that all other processes with its old one are foreign. A cluster's primary takes the shard's
    /// term `newest` for its own.
    async fn take_over(&self, place: &Place<E>, newest: Option<Term>, identity: &mut Identity) {
        let (shared, name) = (self.shared, self.settings.borrow().owner_name.clone());
        shared.backup.report().phase = Phase::Starting;
        let id: OwnerId = match self.role.cluster {
            Some(id) => id,
            None => self.insist("open", async || identity.new_id(shared).await).await,
        };
        if let Some(term) = newest.filter(|_| self.role.cluster.is_some()) {
            let location = self.settings.borrow().access.location();
            owner::change_own_terms(shared, |own| own.succeed(term, location, Stamp::MAX)).await;
        }
        self.insist("open", async || owner::remove(&shared.env, COPY_FILE).await).await;
        self.insist("open", async || owner::claim(place, id, &name, true).await).await;
        tracing::warn!("BACKUP TAKEOVER has given the backup's place to the id {id}");
    }

    fn show_foreign(&self, why: String) {
        let mut report = self.shared.backup.report();
        if report.last_error != why {
            tracing::warn!("This node writes no backup. {why}");
        }
        (report.phase, report.last_error) = (Phase::Foreign, why);
    }

    pub async fn until(&self, is_so: impl Fn() -> bool) {
        while !is_so() {
            tokio::time::sleep(self.shared.env.until_next(LOOK)).await;
        }
    }
}
