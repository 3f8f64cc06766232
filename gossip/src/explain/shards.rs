//! Whether shards are served, why not, and what would follow if a primary failed.

use super::{Report, Severity};
use crate::care::{Heal, Unfit};
use crate::topology::Shard;
use proto::view::Health;
use proto::{NodeId, Slot};

impl Report<'_> {
    pub(super) fn shards(&mut self) {
        let open = Slot::COUNT - self.topo.slots_assigned();
        if open > 0 && self.topo.members.len() > 1 {
            let text = format!("{open} slots have no owner: commands on their keys get CLUSTERDOWN");
            self.add(Severity::Error, "slots-open", "cluster", text).remedy =
                format!("shoal-cli cluster fix {}", self.here());
        }
        (0..self.topo.shards.len()).for_each(|at| self.shard(at));
    }

    /// What is wrong with one shard, or one fault away from it.
    pub(super) fn shard(&mut self, at: usize) {
        let shard = &self.topo.shards[at];
        let subject = self.subject(shard);
        if self.unserved(at, shard, &subject) {
            return;
        }
        if !self.topo.has_slots(shard.id) || self.topo.members.len() == 1 {
            return;
        }
        let primary = self.topo.place_of(shard.primary.node);
        let replicas: Vec<NodeId> =
            shard.members.iter().copied().filter(|m| *m != shard.primary.node).collect();
        if replicas.is_empty() {
            let text =
                format!("{primary} has no replica: if it fails, {subject} are not served until it is back");
            self.add(Severity::Warning, "no-replica", &subject, text).remedy = self.one_more_replica(shard);
        } else if replicas.iter().all(|m| self.core.unable(shard, *m).is_some()) {
            let why = self.why_unable(shard, &replicas);
            let text = format!("If {primary} fails, no replica can take its place at once: {why}");
            self.add(Severity::Warning, "no-candidate", &subject, text);
        } else {
            for replica in replicas.iter().filter(|m| self.core.unable(shard, **m) == Some(Unfit::NoCopy)) {
                let name = self.topo.place_of(*replica);
                self.add(Severity::Warning, "not-synced", &name, format!("{name} {}", Unfit::NoCopy));
            }
        }
        self.place(shard, &subject);
    }

    fn subject(&self, shard: &Shard) -> String {
        match self.topo.slots_text(shard.id) {
            slots if slots.is_empty() => self.topo.place_of(shard.primary.node),
            slots => format!("slots {slots}"),
        }
    }

    /// Of those members that cannot take the place of their primary: each with its reason.
    pub(super) fn why_unable(&self, shard: &Shard, members: &[NodeId]) -> String {
        let why = |m: &NodeId| {
            let reason = self.core.unable(shard, *m)?;
            Some(format!("{} {reason}", self.topo.place_of(*m)))
        };
        members.iter().filter_map(why).collect::<Vec<_>>().join("; ")
    }

    /// The command that gives a shard one more copy.
    pub(super) fn one_more_replica(&self, shard: &Shard) -> String {
        let primary = shard.primary.node;
        format!("shoal-cli cluster add-node HOST:PORT {} --replica --primary {primary}", self.here())
    }

    /// Why nobody serves a shard, in the order in which a failover goes: a lease runs, positions are asked for, a copy is
    /// chosen, a version is decided. False: it is served.
    fn unserved(&mut self, at: usize, shard: &Shard, subject: &str) -> bool {
        if let Some(wait) = self.core.waits(self.now.mono).iter().find(|w| w.shard == shard.id) {
            let remedy = match (wait.refused.is_empty(), wait.unreached.is_empty()) {
                (false, _) => "CLUSTER FAILOVER TAKEOVER".into(),
                (true, true) if !self.topo.has_slots(shard.id) => {
                    // Replicas go before their primary.
                    let replica = shard.members.iter().find(|m| **m != shard.primary.node);
                    format!(
                        "shoal-cli cluster del-node {} {}",
                        self.here(),
                        replica.unwrap_or(&shard.primary.node)
                    )
                }
                (true, true) => format!("shoal-cli cluster fix {}", self.here()),
                (true, false) => String::new(),
            };
            let loading =
                Vec::from_iter(wait.awaited.iter().copied().filter(|m| self.core.is_member_loading(*m)));
            if !loading.is_empty() {
                let text = format!(
                    "{subject} are not served while data are being loaded at {}",
                    self.names(&loading)
                );
                self.add(Severity::Error, "loading", subject, text);
                return true;
            }
            let mut text = super::unserved(self.topo, wait);
            if let Some(best) = self.core.furthest_copy(shard).filter(|_| wait.refused.len() > 1) {
                text += &format!(" Of these, {} has the most writes.", self.topo.place_of(best));
            }
            self.add(Severity::Error, "no-copy", subject, text).remedy = remedy;
            return true;
        }
        let primary = self.topo.place_of(shard.primary.node);
        let is_online = self.core.membership().health(shard.primary.node) == Health::Online;
        let (code, text) = match self.core.failover_stage(self.now, at) {
            None if is_online => return false,
            None if !self.core.has_quorum() => (
                "primary-down",
                format!("{primary} does not answer. It cannot be replaced until most voters are back"),
            ),
            None => (
                "primary-down",
                format!(
                    "{primary} does not answer. The leader of the voters replaces it when its lease has run out"
                ),
            ),
            Some(Stage::Promised { voters, of, at_most_ms }) => {
                let why = if is_online { "has no lease from a majority" } else { "does not answer" };
                (
                    "promise-runs",
                    format!(
                        "{primary} {why}, but {voters} of {of} voters have promised it a lease, for {at_most_ms} ms at most. Then a \
                         replica takes its place"
                    ),
                )
            }
            Some(Stage::Asking(missing)) => (
                "positions-missing",
                format!(
                    "A new primary is chosen when {} have said how far their copies reach, or soon without them",
                    self.names(&missing)
                ),
            ),
            Some(Stage::Deciding) => (
                "deciding",
                "The voters are deciding about a new primary or other voters, which may take until a lease has run out"
                    .to_string(),
            ),
        };
        self.add(Severity::Error, code, subject, text);
        true
    }

    /// A primary without a lease knows best whom it does not hear. The leader may hear all of them.
    pub(super) fn own_shard(&mut self) {
        let (topo, me) = (self.topo, self.core.id());
        let Some(shard) = topo.shards.iter().find(|s| s.primary.node == me && topo.has_slots(s.id)) else {
            return;
        };
        let silent = self.core.voters_without_grant(self.now.mono);
        let subject = self.subject(shard);
        let is_known = self.found.iter().any(|f| f.severity == Severity::Error && f.subject == subject);
        if self.core.is_lease_valid(self.now.mono) || is_known || silent.is_empty() {
            return;
        }
        let text = format!(
            "{} has no lease and serves nothing: it waits for {} of {} voters, {}. Look at the network between them",
            topo.place_of(me),
            silent.len(),
            topo.voters.len(),
            self.names(&silent)
        );
        self.add(Severity::Error, "no-lease", &subject, text);
    }

    /// P3
    fn place(&mut self, shard: &Shard, subject: &str) {
        let zone = |node: NodeId| self.topo.zone_of(node);
        let own = zone(shard.primary.node);
        let is_together = !own.is_empty() && shard.members.iter().all(|m| zone(*m) == own);
        if is_together && self.topo.has_other_zone(own) && shard.members.len() > 1 {
            let text = format!("All copies of {subject} are in zone {own}: its loss takes them all (P3)");
            // P7
            let remedy = if self.core.config.heal == Heal::Yes { "" } else { "CLUSTER CONFIG SET heal yes" };
            self.add(Severity::Warning, "one-zone-copies", subject, text).remedy = remedy.into();
        }
    }

    /// Who serves a shard and who could follow, asked for by name.
    pub(super) fn roles(&mut self, shard: &Shard) {
        let subject = self.subject(shard);
        let primary = self.topo.place_of(shard.primary.node);
        let text = format!("{primary} is primary since version {} of the cluster", shard.epoch);
        self.add(Severity::Ok, "primary", &subject, text);
        let heir = self.core.heir(shard, None);
        for node in shard.members.iter().copied().filter(|m| *m != shard.primary.node) {
            let name = self.topo.place_of(node);
            match self.core.unfit(shard, node) {
                None if heir == Some(node) => {
                    self.add(Severity::Ok, "next", &name, format!("{name} would take its place"));
                }
                None => {
                    self.add(Severity::Ok, "candidate", &name, format!("{name} could take its place too"));
                }
                Some(reason) => {
                    self.add(
                        Severity::Notice,
                        "unfit",
                        &name,
                        format!("{name} could not take its place: it {reason}"),
                    );
                }
            }
        }
    }
}

/// How far a failover has come.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Stage {
    /// W2: so many voters keep a promise.
    Promised {
        voters: usize,
        of: usize,
        at_most_ms: u64,
    },
    /// Members that have not said how far their copies reach.
    Asking(Vec<NodeId>),
    Deciding,
}
