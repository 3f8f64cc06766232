//! Shards that no node may serve, in words for the log, CLUSTER INFO and `shoal-cli cluster check`.

use crate::topology::Topology;
use crate::wire::v3::Wait;
use proto::NodeId;

/// Which slots are not served, whose return ends it, and what an operator can do instead.
pub fn unserved(topology: &Topology, wait: &Wait) -> String {
    let slots = topology.slots_text(wait.shard);
    let names = |nodes: &[NodeId]| {
        let names: Vec<String> = nodes.iter().map(|n| topology.place_of(*n)).collect();
        names.join(" and ")
    };
    let mut text = match slots.is_empty() {
        true => "A shard without slots is not served".to_string(),
        false => format!("Slots {} are not served", slots),
    };
    text += &match wait.awaited.is_empty() {
        true => ": no node has a copy that is known to be complete.".to_string(),
        false if slots.is_empty() => format!(": it waits for {}.", names(&wait.awaited)),
        false => format!(": they wait for {}.", names(&wait.awaited)),
    };
    for node in &wait.unreached {
        let Some(member) = topology.member(*node) else { continue };
        let (name, address) = (topology.place_of(*node), &member.address);
        text += &format!(
            " {name} is heard, but nothing reaches its cluster bus at {}:{}: look at the firewall.",
            address.ip, address.bus_port
        );
    }
    if !wait.refused.is_empty() {
        let may_lack = names(&wait.refused);
        text += &format!(
            " {may_lack} may lack writes, or even all keys; CLUSTER FAILOVER TAKEOVER there accepts their loss."
        );
    } else if wait.unreached.is_empty() {
        text += match slots.is_empty() {
            true => " If that is lost for good, remove it: shoal-cli cluster del-node.",
            false => {
                " If all of its copies are lost for good, give its slots to others: shoal-cli cluster fix."
            }
        };
    }
    text
}
