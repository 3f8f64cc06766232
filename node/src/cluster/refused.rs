//! What a client hears when a change of the cluster was refused: the reason, and what would work, with addresses.

use gossip::Refusal;
use proto::Slot;
use proto::view::{ClusterView, Health, NodeView};

/// `view` is the cluster as this node sees it.
pub fn text(refusal: &Refusal, view: Option<&ClusterView>) -> String {
    let Some(view) = view else { return refusal.to_string() };
    match refusal {
        Refusal::Guest => format!("ERR {}", guest(view, view.me())),
        Refusal::SlotBusy(slot) => match view.owner(*slot) {
            Some(owner) => format!("ERR Slot {slot} is already busy. {}", owned(view, owner, *slot)),
            None => refusal.to_string(),
        },
        Refusal::SlotOfAnother(slot, node) => match view.node(node) {
            Some(owner) => format!("ERR {}", owned(view, owner, *slot)),
            None => refusal.to_string(),
        },
        _ => refusal.to_string(),
    }
}

/// Who has a slot, and who may take it from there.
fn owned(view: &ClusterView, owner: &NodeView, slot: Slot) -> String {
    let (place, me) = (address(owner), address(view.me()));
    if owner.health == Health::Online {
        return format!(
            "Slot {slot} belongs to {place}: send the command there, or use shoal-cli cluster reshard"
        );
    }
    match view.replicas_of(owner.id).find(|replica| replica.health == Health::Online) {
        Some(replica) => format!(
            "Slot {slot} belongs to {place}, which does not answer. Its replica {} does: if it does not take over by itself, \
             send it CLUSTER FAILOVER TAKEOVER",
            address(replica)
        ),
        None => format!(
            "Slot {slot} belongs to {place}, which does not answer. Start it again; if it is lost for good, use shoal-cli \
             cluster fix {me}"
        ),
    }
}

/// What makes a member of a node that has joined by itself (A14).
pub fn guest(view: &ClusterView, guest: &NodeView) -> String {
    let is_member = |n: &&NodeView| !view.guests.contains(&n.id) && n.health == Health::Online;
    let member = view.nodes.iter().find(is_member).map_or("another node".to_string(), address);
    format!(
        "{} joined the cluster by itself and may not change it yet. To agree, log in at {member} and send: CLUSTER MEET {} {} {}",
        address(guest),
        guest.ip,
        guest.client_port(false),
        guest.bus_port
    )
}

/// Where clients reach a node.
pub fn address(node: &NodeView) -> String {
    format!("{}:{}", node.ip, node.client_port(false))
}
