//! What other threads see of the control loop: the view, the lease and the status.

use super::{Driver, PERIOD_AT_REST};
use crate::cluster::state::LinkInfo;
use crate::env::Env;
use proto::{ClusterView, Mono, NodeId, Offset};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

#[derive(Default)]
pub(super) struct Published {
    status_due: Mono,
    /// Each probe brings a time and an offset for CLUSTER NODES and SHARDS.
    view_due: Mono,
    /// Of the view: this node's offset, and [`gossip::Core::process_changes`].
    inputs: (Offset, u64),
}

impl<E: Env> Driver<E> {
    /// Lets clients go on that wait for the shard's primary, once there is one.
    pub(super) fn end_role_change(&self) {
        let (state, now) = (&self.shared.state, self.shared.env.now().mono);
        if state.is_changing_role(now)
            && self.roles.is_settled(&self.core, now)
            && !self.slots_told.is_waiting()
        {
            // First the view: whoever waited is served by it.
            self.show(gossip::view::build(&self.core, now));
            state.role_changes_until.store(0, Ordering::Release);
        }
    }

    pub(super) fn publish_view(&self) {
        let now = self.shared.env.now().mono;
        let mut view = gossip::view::build(&self.core, now);
        if let Some(before) = self.shared.view.load().as_ref() {
            // Between two leases nothing has failed.
            view.is_ok |= before.is_ok && self.shared.state.is_changing_role(now);
        }
        self.show(view);
    }

    fn show(&self, view: ClusterView) {
        let unready = self.readiness.obstacle(&self.shared, &self.core);
        self.shared.control.status().unready = unready;
        let mut releases = self.bus.releases.borrow_mut().of_members(&self.core);
        releases.insert(self.core.id(), self.shared.release.clone());
        let members = view.nodes.iter().map(|node| node.id);
        let unheard = members.filter(|id| self.core.known_since(*id).is_none()).collect();
        let view = view.with_releases(releases).with_unheard(unheard);
        let view = Arc::new(view.after(self.shared.view.load().as_deref()));
        self.messages.follow(&self.core, &view);
        if self.shared.view.load().as_ref().is_none_or(|before| before.myself != view.myself) {
            crate::route::ids::tag_with(&self.shared, view.myself);
        }
        let before = self.shared.view.swap(Some(view.clone()));
        if before.as_ref().is_some_and(|before| before.is_ok) != view.is_ok {
            self.tell(format!("Cluster state changed: {}", if view.is_ok { "ok" } else { "fail" }));
        }
        if before.as_ref().is_some_and(|before| before.hints != view.hints) {
            self.shared.state.hints_changed.fetch_add(1, Ordering::Release);
        }
        let has_all_slots = |view: &ClusterView| view.has_all_slots(view.my_primary());
        if before.as_deref().is_some_and(has_all_slots) && !has_all_slots(&view) {
            crate::route::everywhere::drop_routed_replicas(&self.shared);
        }
        if before.is_none() {
            // Until now it was not known which slots are ours: clients were told that we load.
            self.shared.state.is_loading.store(false, Ordering::Release);
            self.shared.adopted.notify_one();
        }
        self.roles.publish_slots(&self.core);
    }

    /// Until when this node may serve. Stored before anything else is said, so that a release fences at once.
    pub(super) fn publish_lease(&self) {
        let until = self.core.lease_until().map_or(0, |m| m.0);
        self.shared.state.lease_until.store(until, Ordering::Release);
    }

    pub(super) fn publish_status(&mut self) {
        let now = self.shared.env.now().mono;
        if now < self.published.status_due {
            return;
        }
        self.published.status_due = now + self.shared.env.until_next(PERIOD_AT_REST);
        let inputs = (self.core.position().offset, self.core.process_changes());
        if std::mem::replace(&mut self.published.inputs, inputs) != inputs || self.is_view_outdated(now) {
            self.published.view_due = now + self.shared.env.until_next(self.core.times().probe_period);
            self.publish_view();
            self.publish_members();
        }
        let (topo, unready) = (self.core.topology(), self.readiness.obstacle(&self.shared, &self.core));
        let unserved: Vec<String> =
            self.core.waits(now).iter().map(|w| gossip::explain::unserved(topo, w)).collect();
        let mut status = self.shared.control.status();
        if status.unserved != unserved {
            unserved.iter().for_each(|sentence| self.tell(sentence.clone()));
            status.unserved = unserved;
        }
        status.unready = unready;
        status.sent = self.bus.sent.get();
        status.received = self.bus.received.get();
        status.my_epoch = self.core.shard_of(self.core.id()).map_or(0, |s| s.config_epoch.0);
        status.leader = self.core.leader();
        status.moves.clone_from(&topo.moves);
    }

    /// The core announces new versions and failures. These fields change with time alone.
    fn is_view_outdated(&self, now: Mono) -> bool {
        let present = (gossip::view::is_ok(&self.core, now), self.core.can_fail_over());
        now >= self.published.view_due
            || self.shared.view.load().as_ref().is_none_or(|view| (view.is_ok, view.can_fail_over) != present)
    }

    /// `replaced`: primaries that have just lost their role. Their silence is the reason for that, so it is told however short it is.
    pub(super) fn tell_who_is_silent(&mut self, replaced: &[NodeId]) {
        let (membership, now) = (self.core.membership(), self.shared.env.now().mono);
        let patience = Duration::from_millis(self.settings.node_timeout_ms);
        let failed_for = |node| membership.failed_since(node).map(|at| now.since(at));
        let patience_with = |node| if replaced.contains(&node) { Duration::ZERO } else { patience };
        for line in self.silent.look_at_each(self.core.topology(), patience_with, failed_for) {
            self.tell(line);
        }
    }

    fn publish_members(&mut self) {
        self.tell_who_is_silent(&[]);
        let (topo, membership) = (self.core.topology(), self.core.membership());
        let addresses = self.bus.addresses();
        self.shared.control.link_count.store(addresses.len(), Ordering::Relaxed);
        let reports: Vec<(NodeId, usize)> =
            topo.members.iter().map(|m| (m.id, membership.failure_reports(m.id))).collect();
        let mut status = self.shared.control.status();
        status.failure_reports = reports;
        status.links = addresses
            .into_iter()
            .map(|(ip, bus_port)| LinkInfo {
                is_outgoing: true,
                ip,
                bus_port,
                created_ms: self.shared.started.wall.0,
                queued_bytes: 0,
            })
            .collect();
    }
}
