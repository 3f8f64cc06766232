//! A term watches its place: that it is still the owner's, that it keeps what it is given, and that the other shards write there too.

use super::place::Sealed;
use super::term::{OWNER_LOOK, Sender, Target};
use super::{marks, owner};
use crate::env::Env;
use crate::peer;
use backup::mark::Base;
use backup::name::{Home, Kind, Name};
use backup::{Error, Stamp};
use proto::ShardId;
use proto::resp::encode_command;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;

const READING_RETRY: Duration = Duration::from_secs(5);
/// Choice: far above the skew of clocks that are kept.
const CLOCKS_APART_MS_MAX: u64 = 10_000;

impl<E: Env> Sender<'_, E> {
    /// Ends when the log cannot go on there. `first` has the bytes of the object `begin`.
    pub async fn watch_place(&self, target: &Target<E>, begin: Name, first: &Sealed) {
        let (state, mut lost, mut renewed) = (&self.shared.backup, None, None);
        let is_takeover_asked = || state.is_takeover_asked.load(Ordering::Relaxed);
        loop {
            match lost {
                None => tokio::select! {
                    biased;
                    _ = tokio::time::timeout(OWNER_LOOK, self.is_look_due.notified()) => {}
                    () = self.until(is_takeover_asked) => {}
                },
                Some(_) => _ = tokio::time::timeout(OWNER_LOOK, self.until(|| self.may_be_serving())).await,
            }
            let was_asked = is_takeover_asked();
            if !self.is_owner(target).await {
                return self.note_gap("the place has another owner, or was emptied");
            }
            // A later term hides this one from restores. That of a former primary may have arrived late.
            if self.has_successor(target, begin).await && self.may_be_serving() {
                return self.note_gap("another process with this node's id has begun to write to the place");
            }
            // The owner has nothing to take, and the command must not wait for a day on which it has.
            state.is_takeover_asked.fetch_and(!was_asked, Ordering::Relaxed);
            lost = self.lost_object(target).await;
            match &lost {
                // The successor of a primary that is cut off may delete its objects.
                Some(lost) if self.may_be_serving() => {
                    return self.note_gap(&format!("the place has lost {lost}"));
                }
                Some(_) => {}
                None => {
                    let newest = (self.newest_base.get(), self.settings.borrow().owner_name.clone());
                    if renewed.as_ref() != Some(&newest) && self.renew(target, first, &newest.1).await {
                        renewed = Some(newest);
                    }
                    self.check_reading(target).await;
                }
            }
        }
    }

    async fn has_successor(&self, target: &Target<E>, begin: Name) -> bool {
        let prefix = format!("{}term/", target.home);
        let terms = self.insist("owner", async || target.place.names(&prefix).await).await;
        terms.iter().any(|name| (name.stamp, name.term) > (begin.stamp, begin.term))
    }

    /// Writes the objects of the owner and the term again with each base, so that no lifecycle rule takes them for old.
    async fn renew(&self, target: &Target<E>, first: &Sealed, owner_name: &str) -> bool {
        owner::put_owner(&target.place, target.owner, owner_name).await.is_ok()
            && target.place.put(first).await.is_ok()
    }

    /// A node that can write but not read could not restore.
    async fn check_reading(&self, target: &Target<E>) {
        let base_end = self
            .unchecked
            .borrow()
            .iter()
            .copied()
            .filter(|name| matches!(name.kind, Kind::BaseEnd { .. }))
            .max();
        let Some(base_end) = base_end else { return };
        match target.place.read(base_end).await {
            Ok(_) => _ = self.shared.backup.report().troubles.remove("reading"),
            Err(error) => {
                self.show_trouble("reading", &error);
                tokio::time::sleep(READING_RETRY).await;
                self.is_look_due.notify_one();
            }
        }
    }

    /// One that the newest moment needs, as after a mount was away. Parts of logs and bases are looked for until they are found, the others each time.
    async fn lost_object(&self, target: &Target<E>) -> Option<String> {
        if !self.knows_base(target).await {
            return Some("the newest base".into());
        }
        // Retention may delete the others.
        let is_needed = |name: &Name| {
            matches!(name.kind, Kind::Begin(_))
                || self.newest_base.get().is_none_or(|base| name.stamp >= base.stamp)
        };
        let mut names = self.unchecked.borrow().clone();
        let checked = ..names.len();
        for name in names.iter().copied().filter(is_needed) {
            if !self.insist("owner", async || target.place.has(name).await).await && is_needed(&name) {
                return Some(name.to_string());
            }
        }
        let last_log = names.iter().copied().rfind(|name| matches!(name.kind, Kind::Log { .. }));
        names.retain(|name| matches!(name.kind, Kind::Begin(_) | Kind::BaseEnd { .. }) && is_needed(name));
        self.unchecked.borrow_mut().splice(checked, names.into_iter().chain(last_log));
        None
    }

    /// The name of a base that a former primary has written is found by a listing.
    async fn knows_base(&self, target: &Target<E>) -> bool {
        let is_known = || {
            let is_end = |name: &Name, base: Base| {
                name.stamp == base.stamp && name.kind == Kind::BaseEnd { offset: base.offset }
            };
            self.newest_base
                .get()
                .is_none_or(|base| self.unchecked.borrow().iter().any(|name| is_end(name, base)))
        };
        if !is_known() {
            let prefix = format!("{}base/", target.home);
            let mut names = self.insist("owner", async || target.place.names(&prefix).await).await;
            let stamp = self.newest_base.get().map(|base| base.stamp);
            names.retain(|name| Some(name.stamp) == stamp);
            self.unchecked.borrow_mut().extend(names);
        }
        is_known()
    }

    pub fn may_be_serving(&self) -> bool {
        self.role.cluster.is_none() || self.shared.status(self.shared.env.now().mono).has_lease
    }

    /// Each shard looks for the objects of the next one. Nodes that have a directory each would otherwise all be content.
    pub async fn watch_neighbour(&self, target: &Target<E>) -> Infallible {
        let (mut missed, mut pause) = (None, Duration::ZERO);
        loop {
            tokio::time::sleep(pause).await;
            let missing = self.missing_neighbour(target).await;
            match missing.filter(|home| missed == Some(*home)) {
                Some(home) => {
                    let text = format!(
                        "The place lacks {home}, of another shard. All nodes must write to the same directory or bucket. After a new owner or a step of a clock this lasts up to a minute"
                    );
                    self.show_trouble("neighbour", &Error::Damaged(text));
                }
                None => _ = self.shared.backup.report().troubles.remove("neighbour"),
            }
            missed = missing;
            pause = if missing.is_some() {
                (4 * self.settings.borrow().interval).clamp(Duration::from_secs(1), OWNER_LOOK)
            } else {
                OWNER_LOOK
            };
        }
    }

    async fn missing_neighbour(&self, target: &Target<E>) -> Option<Home> {
        // A shard begins its backup only when it is restored.
        if self.shared.backup.is_cluster_restoring.load(Ordering::Relaxed) {
            return None;
        }
        let home = Home { shard: self.neighbour()?, ..target.home };
        let terms =
            self.insist("neighbour-list", async || target.place.names(&format!("{home}term/")).await).await;
        terms.is_empty().then_some(home)
    }

    fn neighbour(&self) -> Option<ShardId> {
        let topology = self.shared.topology.load_full()?;
        let shards = BTreeSet::from_iter(topology.owners.iter().map(|owned| owned.shard));
        let next = shards.iter().find(|shard| **shard > self.role.shard).or(shards.first())?;
        Some(*next).filter(|next| *next != self.role.shard)
    }

    /// B10: `latest` is as far behind as the slowest clock of all primaries, which the lag of one shard does not show.
    pub async fn watch_neighbours_clock(&self) -> Infallible {
        loop {
            let own = self.shared.feed.stamp();
            let apart = self.neighbours_stamp().await.and_then(|(address, stamp)| {
                let apart_ms = own.saturating_sub(stamp).max(stamp.saturating_sub(self.shared.feed.stamp()));
                (apart_ms > CLOCKS_APART_MS_MAX).then_some((address, apart_ms / 1000))
            });
            let Some((address, seconds)) = apart else {
                self.shared.backup.report().troubles.remove("clock");
                tokio::time::sleep(OWNER_LOOK).await;
                continue;
            };
            let text = format!(
                "The clocks of this node and of {address} differ by {seconds} s, so a restore of latest lacks the newest writes. Set the clocks right"
            );
            self.show_trouble("clock", &Error::Local(text));
            tokio::time::sleep(READING_RETRY).await;
        }
    }

    /// The address of the next shard's primary, and its stamp. `None`: it does not tell.
    async fn neighbours_stamp(&self) -> Option<(String, Stamp)> {
        let (shared, shard) = (self.shared, self.neighbour()?);
        let mut words = marks::stamp_command(shared, shard)?;
        // It only asks, and raises no stamp.
        words[3] = b"0".into();
        let (view, topology) = (shared.view.load_full()?, shared.topology.load_full()?);
        let member = view.node(&topology.shard(shard)?.primary.node)?;
        let target = peer::Target::of_member(&shared.settings(), &view, member).with_proof(shared, member.id);
        let (mut connection, mut command) =
            (peer::open(shared, &target, READING_RETRY).await.ok()?, Vec::new());
        encode_command(&words, &mut command);
        connection.send(&command).await.ok()?;
        let stamp = marks::stamp_in(&connection.any_reply().await.ok()?).filter(|stamp| *stamp > 0)?;
        Some((member.client_address().to_string(), stamp))
    }

    pub async fn is_owner(&self, target: &Target<E>) -> bool {
        let owners = self.insist("owner", async || target.place.owners().await).await;
        owners.contains(&target.owner) && owners.iter().all(|owner| owner.number <= target.owner.number)
    }
}
