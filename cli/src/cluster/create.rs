//! `cluster create`: slots to primaries, all nodes together, replicas to primaries.

use super::fleet::at_once;
use super::nodes::{agree, call, connect, describe, text};
use super::placement::{self, Place};
use super::{AdminError, Output, Result, wait};
use crate::client::{Address, Client, Login};
use proto::Slot;
use proto::resp::Value;
use serde_json::Value as Json;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

pub fn run(addresses: &[Address], replicas: usize, yes: bool, login: &Login, out: &Output) -> Result<()> {
    if let Some(twice) = addresses.iter().enumerate().find(|(i, a)| addresses[..*i].contains(a)) {
        return Err(AdminError::Usage(format!("{} is named twice", twice.1)));
    }
    let primaries = addresses.len() / (replicas + 1);
    if primaries == 0 || addresses.len() < primaries * (replicas + 1) {
        return Err(AdminError::Usage(format!(
            "{} nodes are too few for {replicas} replicas per primary",
            addresses.len()
        )));
    }
    let (mut clients, mut places) = (Vec::new(), Vec::new());
    let mut ids = Vec::new();
    for address in addresses {
        let mut client = connect(address, login)?;
        check_empty(&mut client)?;
        let id = text(&mut client, &["CLUSTER", "MYID"])?;
        if let Some(first) = ids.iter().position(|known| *known == id) {
            return Err(same_id(&addresses[first], address, &id));
        }
        ids.push(id);
        places.push(Place::of(&mut client)?);
        clients.push(client);
    }
    let primary_of = placement::assign(&places[..primaries], &places[primaries..]);
    let bound = |i: usize| i * Slot::COUNT / primaries;
    for (i, address) in addresses.iter().enumerate() {
        let (action, slots, primary, text) = if i < primaries {
            let (first, last) = (bound(i), bound(i + 1) - 1);
            let text = format!("Primary {address}: slots {first} - {last}");
            ("make-primary", format!("{first}-{last}").into(), Json::Null, text)
        } else {
            let primary = &addresses[primary_of[i - primaries]];
            ("make-replica", Json::Null, primary.into(), format!("Replica {address} of {primary}"))
        };
        let fields = [
            ("action", action.into()),
            ("node", address.into()),
            ("zone", places[i].zone.as_str().into()),
            ("slots", slots),
            ("primary", primary),
        ];
        out.step(&fields, text);
    }
    for (i, of) in primary_of.iter().enumerate() {
        let (replica, primary) = (&addresses[primaries + i], &addresses[*of]);
        if places[primaries + i].shares_zone(&places[*of]) {
            out.warn(format!("{replica} and its primary {primary} are in the same zone."));
        }
    }
    if addresses.len() < 3 {
        out.warn("There are fewer than three voters, so there is no automatic failover. Add a node, with data or without.");
    }
    out.accept("Can I set the above configuration?", yes)?;
    let steps = (primaries + addresses.len() - 1 + addresses.len() - primaries + addresses.len()) as u64;
    let bar = out.progress(steps, "forming the cluster");
    for (i, client) in clients.iter_mut().enumerate().take(primaries) {
        let (first, last) = (bound(i).to_string(), (bound(i + 1) - 1).to_string());
        call(client, &["CLUSTER", "ADDSLOTSRANGE", &first, &last])?;
        bar.inc(1);
    }
    let first = &addresses[0];
    let bus_port = describe(&mut clients[0])?[0].bus_port.to_string();
    let (host, port) = (resolve(first)?, first.port.to_string());
    // The leader decides requests that come together in one version.
    for met in
        at_once(&mut clients[1..], |client| call(client, &["CLUSTER", "MEET", &host, &port, &bus_port]))
    {
        met?;
        bar.inc(1);
    }
    for client in &mut clients {
        wait("the nodes to meet", PATIENCE, || Ok(describe(client)?.len() == addresses.len()))?;
    }
    for node in describe(&mut clients[0])?.iter().filter(|n| !n.is("myself")) {
        agree(&mut clients[0], node)?;
    }
    let replicas = clients[primaries..].iter_mut().zip(&primary_of);
    for followed in at_once(replicas, |(client, of)| call(client, &["CLUSTER", "REPLICATE", &ids[*of]])) {
        followed?;
        bar.inc(1);
    }
    for client in &mut clients {
        wait(&format!("{} to serve", client.address), PATIENCE, || {
            Ok(text(client, &["CLUSTER", "INFO"])?.contains("cluster_state:ok"))
        })?;
        wait(&sync_of(&client.address), PATIENCE, || {
            let role = text(client, &["INFO", "replication"])?;
            Ok(role.contains("role:master") || role.contains("master_link_status:up"))
        })?;
        bar.inc(1);
    }
    if addresses.len() >= 3 {
        // Each has to hear of it, or `cluster check` would still find a problem.
        for client in &mut clients {
            wait("enough voters", PATIENCE, || {
                Ok(text(client, &["CLUSTER", "INFO"])?.contains("cluster_can_fail_over:yes"))
            })?;
        }
    }
    bar.finish();
    let replicas = addresses.len() - primaries;
    out.done(format!("A cluster of {primaries} primaries and {replicas} replicas serves."));
    Ok(())
}

/// What has timed out if a replica's link does not come up.
pub(super) fn sync_of(replica: &Address) -> String {
    format!(
        "{replica} to sync with its primary. Its log says why. If the primary has a password, the replica needs masterauth"
    )
}

pub fn same_id(first: &Address, second: &Address, id: &str) -> AdminError {
    AdminError::Refused(format!(
        "{first} and {second} have the same id, {id}. They are one node, or began with copies of one cluster-config-file. \
         CLUSTER RESET HARD gives an empty node a new id"
    ))
}

/// MEET takes an address, not a name.
fn resolve(address: &Address) -> Result<String> {
    use std::net::ToSocketAddrs;
    let found = (address.host.as_str(), address.port).to_socket_addrs().ok().and_then(|mut a| a.next());
    found
        .map(|a| a.ip().to_string())
        .ok_or_else(|| AdminError::Usage(format!("{} is not known", address.host)))
}

fn check_empty(client: &mut Client) -> Result<()> {
    let address = client.address.clone();
    wait(&format!("{address} to start"), PATIENCE, || {
        let answer = client.call(&["CLUSTER", "NODES"])?;
        Ok(!matches!(answer, Value::Error(text) if text.starts_with("LOADING")))
    })?;
    let refuse = |why: &str| Err(AdminError::Refused(format!("Node {address} {why}")));
    // INFO shows some nodes as single servers: those with `port-face plain`.
    if client.call(&["CLUSTER", "MYID"])?.is_error() {
        return refuse("is not in cluster mode. Start it with --cluster-enabled yes.");
    }
    let nodes = describe(client)?;
    let keys = call(client, &["DBSIZE"])?.as_int().unwrap_or(0);
    if nodes.len() != 1 || nodes[0].slot_count() > 0 || keys > 0 {
        return refuse(
            "is not empty: it knows other nodes, owns slots or holds keys. If an earlier create has failed, send CLUSTER RESET HARD to each node.",
        );
    }
    Ok(())
}
