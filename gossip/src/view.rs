//! The cluster view of one node: the decided topology with what failure detection adds to it.

use crate::core::Core;
use crate::topology::Member;
use proto::view::{ClusterView, Health, NodeView, Role, SlotHint};
use proto::{Epoch, Mono, ShardId, Slot};

/// What replies, redirects and admission are made from. Cost: one pass over members and slots.
pub fn build(core: &Core, now: Mono) -> ClusterView {
    let topo = core.topology();
    let mut nodes: Vec<NodeView> = topo.members.iter().map(|m| node(core, m)).collect();
    for owned in &topo.owners {
        let primary = topo.shard(owned.shard).map(|shard| shard.primary.node);
        if let Ok(index) = nodes.binary_search_by_key(&primary, |node| Some(node.id)) {
            nodes[index].slots.push(owned.range);
        }
    }
    let mut view = ClusterView::new(topo.ver, core.id(), nodes);
    view.is_ok = is_ok(core, now);
    view.voters = topo.voters.iter().map(|v| v.node).collect();
    view.guests = topo.members.iter().map(|m| m.id).filter(|id| topo.is_guest(*id)).collect();
    view.resting = topo.resting();
    view.can_fail_over = core.can_fail_over();
    view.hints = topo
        .hints
        .iter()
        .filter_map(|h| {
            Some(SlotHint {
                slot: h.slot,
                from: topo.shard(h.from)?.primary.node,
                to: topo.shard(h.to)?.primary.node,
                is_importing: h.is_importing,
                is_migrating: h.is_migrating,
            })
        })
        .collect();
    view
}

fn node(core: &Core, member: &Member) -> NodeView {
    let shard = core.shard_of(member.id);
    let is_primary = shard.is_none_or(|s| s.primary.node == member.id);
    let peer = core.membership().peer(member.id);
    let health = core.membership().health(member.id);
    NodeView {
        id: member.id,
        // A witness has no shard; it is shown as a primary without slots, under its own name.
        shard: shard.map_or(ShardId(member.id.0), |s| s.id),
        ip: member.address.ip.clone(),
        port: member.address.port,
        tls_port: member.address.tls_port,
        bus_port: member.address.bus_port,
        router_port: member.address.router_port,
        sentinel_port: member.address.sentinel_port,
        hostname: member.address.hostname.clone(),
        zone: member.address.zone.clone(),
        role: shard.filter(|_| !is_primary).map_or(Role::Primary, |s| Role::Replica(s.primary.node)),
        health,
        config_epoch: shard.map_or(Epoch(0), |s| s.config_epoch),
        is_link_connected: health == Health::Online,
        ping_sent_ms: peer.map_or(0, |p| p.ping_sent.0),
        pong_received_ms: peer.map_or(0, |p| p.pong_received.0),
        offset: peer.map_or(core.position().offset.0, |p| p.offset),
        slots: Vec::new(),
    }
}

/// `cluster_state`: every slot has an owner that the voters have not declared unserved (W17), unless partial coverage is allowed. And this
/// node is on the side that decides: a primary by its lease, any other by the voters it hears.
#[doc(hidden)]
pub fn is_ok(core: &Core, now: Mono) -> bool {
    let topo = core.topology();
    if core.is_halted() || topo.seal.is_some() {
        return false;
    }
    let is_covered = match topo.setting("cluster-require-full-coverage") {
        Some("no") => true,
        None if core.allows_partial_coverage => topo.slots_assigned() > 0,
        _ => {
            topo.slots_assigned() == Slot::COUNT
                && !core.waits(now).iter().any(|wait| topo.has_slots(wait.shard))
        }
    };
    let has_slots =
        core.shard_of(core.id()).is_some_and(|s| s.primary.node == core.id() && topo.has_slots(s.id));
    is_covered
        && if has_slots || core.tenure().is_some() { core.is_lease_valid(now) } else { core.has_quorum() }
}
