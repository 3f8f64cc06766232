//! `cluster add-node`: an empty node joins, as a primary without slots or as a replica.

use super::nodes::{Node, Nodes, agree, call, connect, describe, is_spare, text};
use super::placement::Place;
use super::{AdminError, Output, Result, wait};
use crate::client::{Address, Login};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

pub fn run(
    new: &Address,
    address: &Address,
    is_replica: bool,
    of: Option<&str>,
    login: &Login,
    out: &Output,
) -> Result<()> {
    let nodes = Nodes::load(address, login)?;
    let mut client = connect(new, login)?;
    let known = describe(&mut client)?;
    if known.len() != 1 || known[0].slot_count() > 0 {
        return Err(AdminError::Refused(format!("{new} is not empty: it knows other nodes or owns slots")));
    }
    let id = text(&mut client, &["CLUSTER", "MYID"])?;
    if let Ok(member) = nodes.find(&id) {
        return Err(super::create::same_id(&member.address, new, &id));
    }
    let is_spare = !is_replica && is_spare(&mut client, out)?;
    let via =
        nodes.all.iter().find(|n| !n.is_failed()).ok_or(AdminError::Timeout("a node that answers".into()))?;
    let primary = match (is_replica, of) {
        (false, _) => None,
        (true, Some(id)) => Some(nodes.named(id)?),
        (true, None) => Some(neediest(&nodes, &Place::of(&mut client)?)?),
    };
    let fields = [
        ("action", "join".into()),
        ("node", new.into()),
        ("id", id.as_str().into()),
        ("role", if is_replica { "replica" } else { "primary" }.into()),
        ("primary", primary.map(|n| n.address.to_string()).into()),
    ];
    out.step(&fields, "");
    out.begin()?;
    let (port, bus) = (via.address.port.to_string(), via.bus_port.to_string());
    call(&mut client, &["CLUSTER", "MEET", &via.address.host, &port, &bus])?;
    wait("the node to join", PATIENCE, || Ok(describe(&mut client)?.len() > nodes.all.len()))?;
    if let Some(joined) = describe(&mut client)?.iter().find(|n| n.id == id) {
        agree(&mut nodes.connect(via)?, joined)?;
    }
    if let Some(primary) = primary {
        call(&mut client, &["CLUSTER", "REPLICATE", &primary.id])?;
        wait(&super::create::sync_of(new), PATIENCE, || {
            Ok(text(&mut client, &["INFO", "replication"])?.contains("master_link_status:up"))
        })?;
        out.done(format!("{new} ({id}) follows {}.", primary.address));
    } else if is_spare {
        out.done(format!("{new} ({id}) has joined as a spare. It waits for a shard that lacks a copy."));
    } else {
        out.done(format!(
            "{new} ({id}) has joined. Give it slots: shoal-cli cluster reshard {address} --to {id} --slots N"
        ));
    }
    Ok(())
}

/// The primary with the fewest replicas; of several the one that the loss of `place` would not take as well.
fn neediest<'n>(nodes: &'n Nodes, place: &Place) -> Result<&'n Node> {
    let mut needs = Vec::new();
    for node in nodes.primaries().filter(|n| !n.slots.is_empty() && !n.is_failed()) {
        let beside = Place::of(&mut nodes.connect(node)?)?.risk(place);
        needs.push((nodes.replicas_of(&node.id).count(), beside, node));
    }
    let least = needs.into_iter().min_by_key(|(replicas, beside, _)| (*replicas, *beside));
    least.map(|(.., node)| node).ok_or_else(|| AdminError::Refused("there is no primary to follow".into()))
}
