//! Which nodes a region has, which slots they serve, and how they are called.

use super::SILENCE;
use super::state::Directory;
use crate::config::NodeSettings;
use crate::config::host::host_and_port;
use crate::env::Env;
use crate::peer::{self, Connection, Target};
use crate::shared::Shared;
use engine::regions::SlotSet;
use proto::resp::Value;
use proto::view::{NodeView, Role};
use proto::{Slot, SlotRange};
use std::sync::atomic::Ordering;

/// Addresses of a region that the others keep. One that answers is enough.
const ADDRESSES_MAX: usize = 8;

/// Whether this node may take writes as a primary.
pub fn is_serving<E: Env>(shared: &Shared<E>) -> bool {
    crate::replica::survive::is_serving(shared)
}

/// The slots of which this node is the primary.
pub fn own_slots<E: Env>(shared: &Shared<E>) -> Vec<SlotRange> {
    match shared.view.load().as_deref() {
        _ if shared.state.is_replica.load(Ordering::Acquire) => Vec::new(),
        Some(view) if view.me().role == Role::Primary => view.me().slots.clone(),
        None if !shared.settings().is_cluster => Slot::all()
            .next()
            .zip(Slot::all().next_back())
            .and_then(|(a, b)| SlotRange::new(a, b))
            .into_iter()
            .collect(),
        _ => Vec::new(),
    }
}

pub fn each_slot(ranges: &[SlotRange]) -> impl Iterator<Item = Slot> {
    ranges.iter().flat_map(|range| range.iter())
}

pub fn address(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

pub(super) fn address_of(settings: &NodeSettings, node: &NodeView) -> String {
    address(&node.ip, node.client_port(settings.regions.is_tls))
}

pub fn own_directory<E: Env>(shared: &Shared<E>) -> Directory {
    let Some(view) = shared.view.load_full() else { return vec![(String::new(), own_slots(shared))] };
    let primaries = view.nodes.iter().filter(|node| node.serves_slots());
    primaries.map(|node| (address_of(&shared.settings(), node), node.slots.clone())).collect()
}

/// Where other regions find this one. An address without a host, `:6379`, is completed by who gets it.
pub fn own_addresses<E: Env>(shared: &Shared<E>) -> Vec<String> {
    let settings = shared.settings();
    let Some(view) = shared.view.load_full() else {
        let own = if settings.regions.is_tls { settings.tls_port } else { settings.port };
        let port = Some(settings.replica_announce_port).filter(|port| *port > 0).unwrap_or(own);
        return vec![address(&settings.replica_announce_ip, port)];
    };
    // All nodes name the same ones.
    let mut nodes: Vec<&NodeView> = view.nodes.iter().collect();
    nodes.sort_by_key(|node| node.id);
    nodes.iter().take(ADDRESSES_MAX).map(|node| address_of(&settings, node)).collect()
}

/// Gives addresses without a host this one, and leaves out what is no address.
pub fn completed(addresses: &[String], host: &str) -> Vec<String> {
    let complete = |text: &String| match text.strip_prefix(':').and_then(|port| port.parse().ok()) {
        Some(port) => address(host, port),
        None => text.clone(),
    };
    addresses.iter().map(complete).filter(|text| host_and_port(text).is_some()).take(ADDRESSES_MAX).collect()
}

/// Connects to a node of another region, and logs in.
pub async fn open<E: Env>(shared: &Shared<E>, address: &str) -> Result<Connection<E::Stream>, String> {
    let target = {
        let settings = &shared.settings().regions;
        let mut pairs = settings.address_map.split_whitespace().map(|pair| pair.split_once('='));
        let mapped = pairs.find(|pair| pair.is_none_or(|(from, _)| from == address));
        let mapped =
            mapped.map(|pair| pair.ok_or("region-address-map has a word that is not from=to")).transpose()?;
        let text = mapped.map_or(address, |(_, to)| to);
        let (host, port) =
            host_and_port(text).ok_or_else(|| format!("'{}' is no address", text.escape_debug()))?;
        Target::new(&host, port, settings.is_tls).with_login(&settings.user, &settings.password)
    };
    peer::open(shared, &target, SILENCE).await.map_err(|end| format!("{address}: {end}"))
}

/// The reply to a command. `Err`: also if that is an error.
pub async fn call<S>(connection: &mut Connection<S>, args: &[&[u8]]) -> Result<Value, String>
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin,
{
    connection.command(args).await.map_err(|end| end.to_string())?;
    connection.reply().await.map_err(|end| end.to_string())
}

/// Connections to the nodes of this region, each with its address. `only_primaries`: to those that serve slots.
pub async fn open_own<E: Env>(
    shared: &Shared<E>,
    only_primaries: bool,
) -> Result<Vec<(String, Connection<E::Stream>)>, String> {
    let Some(view) = shared.view.load_full() else { return Ok(Vec::new()) };
    let mut all = Vec::new();
    for node in
        view.nodes.iter().filter(|node| node.id != view.myself && (!only_primaries || node.serves_slots()))
    {
        let (target, name) = (
            Target::of_member(&shared.settings(), &view, node).with_proof(shared, node.id),
            node.client_address(),
        );
        let connection =
            peer::open(shared, &target, SILENCE).await.map_err(|end| format!("{name}: {end}"))?;
        all.push((name, connection));
    }
    Ok(all)
}

/// Whether this node has all of these slots.
pub(crate) fn serves_all<E: Env>(shared: &Shared<E>, slots: &SlotSet) -> bool {
    each_slot(&own_slots(shared)).filter(|slot| slots.contains(*slot)).count() == slots.len()
}
