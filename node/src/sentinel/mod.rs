//! What clients of Redis Sentinel find at `sentinel-port`: this cluster as a primary with its replicas, which this node watches.
//!
//! The cluster goes by `sentinel-name`. Its address is the primary of the lowest slot. Each shard also answers to the first eight
//! digits of its id. A server without a cluster is shown with its replicas, or with its primary; nobody replaces that one when it
//! fails. Replies are in `commands/sentinel.rs`, and follow Redis 7.0.
//!
//! SENTINEL MONITOR adds groups of other servers (`follow/`).
//!
//! Invariant: all replies and events derive from [`Picture`], and a cluster's from its one view.

pub(crate) mod drain;
pub mod events;
pub mod follow;
mod picture;
pub mod state;

pub use picture::{Group, Instance, Picture, Watchers};

use crate::client::pubsub::Space;
use crate::client::registry::Door;
use crate::config::NodeSettings;
use crate::env::Env;
use crate::shared::Shared;
use proto::view::{ClusterView, EndpointType, Health, NodeView};
use proto::{NodeId, Slot};
use std::sync::Arc;

/// Redis's default of `replica-priority`. The cluster chooses by what replicas hold.
const PRIORITY: u32 = 100;

/// What holds now. `own_ip`: the address by which a client has reached this node, for when the node knows none itself.
pub fn picture<E: Env>(shared: &Shared<E>, own_ip: &str) -> Picture {
    picture_by(shared, shared.view.load().as_deref(), own_ip)
}

/// As [`picture`], by the view with which a command was admitted.
pub(crate) fn picture_by<E: Env>(shared: &Shared<E>, view: Option<&ClusterView>, own_ip: &str) -> Picture {
    Picture { own: own_groups(shared, view, own_ip), followed: follow::describe(shared) }
}

fn own_groups<E: Env>(shared: &Shared<E>, view: Option<&ClusterView>, own_ip: &str) -> Vec<Group> {
    let settings = shared.settings();
    match (view, settings.is_cluster) {
        (Some(view), _) => {
            let topology = shared.topology.load();
            let is_no_heir = |id| {
                topology.as_ref().and_then(|topology| topology.member(id)).is_some_and(|m| m.no_failover)
            };
            of_cluster(view, &settings, own_ip, &is_no_heir)
        }
        (None, true) => Vec::new(),
        (None, false) => vec![of_server(shared, &settings, own_ip)],
    }
}

/// `is_no_heir`: the node never becomes a primary by itself.
fn of_cluster(
    view: &ClusterView,
    settings: &NodeSettings,
    own_ip: &str,
    is_no_heir: &dyn Fn(NodeId) -> bool,
) -> Vec<Group> {
    let instance = |node: &NodeView, port: u16| Instance {
        id: node.id.to_string(),
        ip: address_of(node, settings.engine.preferred_endpoint, own_ip),
        port,
        health: node.health,
        heard_ms: node.pong_received_ms,
        offset: node.offset,
        is_link_up: node.health == Health::Online,
        priority: if is_no_heir(node.id) { 0 } else { PRIORITY },
    };
    let port_of = |node: &NodeView| node.client_port(settings.is_sentinel_tls);
    let others = view.nodes.iter().filter(|node| node.sentinel_port != 0 && node.id != view.myself);
    let is_online = |id: &&NodeId| view.node(id).is_some_and(|node| node.health == Health::Online);
    let watchers = Arc::new(Watchers {
        sentinels: others.map(|node| instance(node, node.sentinel_port)).collect(),
        voters: [view.voters.len(), view.voters.iter().filter(is_online).count()],
        quorum: view.voters.len() / 2 + 1,
        can_fail_over: view.can_fail_over,
        down_after_ms: settings.node_timeout_ms,
    });
    let group = |name: String, primary: &NodeView, port: u16| Group {
        name,
        primary: instance(primary, port),
        replicas: view.replicas_of(primary.id).map(|node| instance(node, port_of(node))).collect(),
        epoch: primary.config_epoch.0,
        is_followed: false,
        watchers: watchers.clone(),
    };
    let lowest = |node: &&NodeView| node.slots.first().map_or(Slot::default(), |range| range.first);
    let is_serving = |node: &&NodeView| node.serves_slots();
    let mut primaries: Vec<&NodeView> = view.nodes.iter().filter(is_serving).collect();
    primaries.sort_by_key(lowest);
    let whole = primaries.first().map(|node| {
        let port = if node.router_port != 0 { node.router_port } else { port_of(node) };
        let mut whole = group(settings.sentinel_name.clone(), node, port);
        // These clients follow no redirect: a replica is named by a port that answers for all keys.
        if primaries.len() > 1 || node.router_port != 0 && !settings.is_port_plain {
            let routers = view.replicas_of(node.id).filter(|replica| replica.router_port != 0);
            whole.replicas = routers.map(|replica| instance(replica, replica.router_port)).collect();
        }
        whole
    });
    let shards = primaries.iter().map(|node| group(node.shard.to_string()[..8].into(), node, port_of(node)));
    whole.into_iter().chain(shards).collect()
}

fn address_of(node: &NodeView, preferred: EndpointType, own_ip: &str) -> String {
    match (preferred, node.hostname.as_str(), node.ip.as_str()) {
        (EndpointType::Hostname, name, _) if !name.is_empty() => name.into(),
        (_, _, "") => own_ip.into(),
        (_, _, ip) => ip.into(),
    }
}

/// A server without a cluster: it knows its replicas, or its primary and itself.
fn of_server<E: Env>(shared: &Shared<E>, settings: &NodeSettings, own_ip: &str) -> Group {
    let instance = |id: String, ip: &str, port: u16, is_link_up: bool| Instance {
        id,
        ip: ip.into(),
        port,
        health: if is_link_up { Health::Online } else { Health::Suspected },
        heard_ms: 0,
        offset: shared.feed.end().0,
        is_link_up,
        priority: PRIORITY,
    };
    let announced = |port: u16, own: u16| if port == 0 { own } else { port };
    let is_tls = settings.port == 0 || settings.is_sentinel_tls && settings.tls_port != 0;
    let own_port = if is_tls { settings.tls_port } else { settings.port };
    let ip = if settings.replica_announce_ip.is_empty() { own_ip } else { &settings.replica_announce_ip };
    let myself =
        instance(shared.run_id.clone(), ip, announced(settings.replica_announce_port, own_port), true);
    let is_link_up = shared.state.is_link_up.load(std::sync::atomic::Ordering::Relaxed);
    let (primary, replicas) = match crate::replica::target(shared) {
        Some(target) => {
            let id = format!("{:0>40}", "");
            (
                instance(id, &target.host, target.port, is_link_up),
                vec![Instance { is_link_up, priority: settings.replica_priority as u32, ..myself }],
            )
        }
        None => {
            let replicas = shared.replication.replicas().into_iter().map(|r| Instance {
                offset: r.acked.0,
                ..instance(format!("{:0>40x}", r.client), &r.ip, r.port, r.is_online)
            });
            (myself, replicas.collect())
        }
    };
    let down_after_ms = settings.node_timeout_ms;
    let watchers = Arc::new(Watchers { voters: [1, 1], quorum: 1, down_after_ms, ..Watchers::default() });
    let name = settings.sentinel_name.clone();
    Group { name, primary, replicas, epoch: 0, is_followed: false, watchers }
}

/// Tells the subscribers of this port what has changed here since the last look. `has_taken_over`: whether clients may hear that the
/// second node is primary in the place of the first one. False: they may not yet, so that there is more to tell.
pub fn tell<E: Env>(shared: &Shared<E>, has_taken_over: impl Fn(&str, &str) -> bool) -> bool {
    let settings = shared.settings();
    if settings.sentinel_port == 0 {
        return true;
    }
    // Nodes of a cluster know their addresses from each other.
    let own_ip = if settings.is_cluster { String::new() } else { reached_by(shared) };
    let own = own_groups(shared, shared.view.load().as_deref(), &own_ip);
    let primary_of = |groups: &[Group], name: &str| {
        groups.iter().find(|group| group.name == name).map(|group| group.primary.id.clone())
    };
    update(shared, |told| {
        let is_ready = own.iter().all(|group| {
            let (old, new) = (primary_of(&told.own, &group.name), &group.primary.id);
            old.is_none_or(|old| old == *new || has_taken_over(&old, new))
        });
        if is_ready {
            told.own = own;
            *proto::lock(&shared.sentinel.waiting_since) = None;
        }
        is_ready
    })
}

/// As [`tell`], of the groups of other servers.
pub fn tell_of_followed<E: Env>(shared: &Shared<E>) {
    let followed = follow::describe(shared);
    update(shared, |told| told.followed = followed);
}

/// Changes what subscribers know, and sends them the difference.
fn update<E: Env, T>(shared: &Shared<E>, change: impl FnOnce(&mut Picture) -> T) -> T {
    let (events, result) = {
        let mut told = shared.sentinel.told();
        let before = told.clone();
        let result = change(&mut told);
        (events::changes(&before, &told), result)
    };
    for event in events {
        let (channel, text) = (event.channel.as_bytes(), event.text.as_bytes());
        tracing::debug!("{} {}", event.channel, event.text);
        shared.publish_at(Door::Sentinel, Space::Channel, channel, text);
    }
    result
}

/// The address by which a client has come to this port.
fn reached_by<E: Env>(shared: &Shared<E>) -> String {
    let clients = shared.clients.all();
    let client = clients.iter().find(|client| client.door == Door::Sentinel);
    client.map_or_else(String::new, |client| client.own.ip().to_canonical().to_string())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::config::Config;
    use proto::view::Role;
    use proto::{Epoch, ShardId, SlotRange};

    fn node(n: u8, role: Role, slots: Option<(u16, u16)>) -> NodeView {
        let shard = if let Role::Replica(of) = role { of.0[0] } else { n };
        let range =
            |(first, last)| SlotRange { first: Slot::new(first).unwrap(), last: Slot::new(last).unwrap() };
        NodeView {
            shard: ShardId([shard; 20]),
            ip: format!("10.0.0.{n}"),
            port: 6379,
            sentinel_port: 26379,
            role,
            ..NodeView::primary(NodeId([n; 20]), slots.map(range).into_iter().collect())
        }
    }

    /// Of one shard: the nodes with their roles.
    pub(crate) fn of_one_shard(primary: u8, replicas: &[u8]) -> Picture {
        let followers = replicas.iter().map(|n| node(*n, Role::Replica(NodeId([primary; 20])), None));
        let nodes = [node(primary, Role::Primary, Some((0, 16383)))].into_iter().chain(followers).collect();
        picture_of(nodes)
    }
    fn picture_of(nodes: Vec<NodeView>) -> Picture {
        let view = ClusterView::new(Epoch(1), nodes[0].id, nodes);
        let own = of_cluster(&view, &NodeSettings::from(&Config::default()), "", &|_| false);
        Picture { own, ..Picture::default() }
    }

    #[test]
    fn a_cluster_has_the_address_of_its_lowest_slot() {
        let mut nodes = vec![
            node(1, Role::Primary, Some((9000, 16383))),
            node(2, Role::Primary, Some((0, 8999))),
            node(3, Role::Replica(NodeId([2; 20])), None),
        ];
        let picture = picture_of(nodes.clone());
        let names: Vec<&str> = picture.groups().map(|group| &*group.name).collect();
        assert_eq!(names, ["mymaster", "02020202", "01010101"]);
        let whole = picture.find(b"mymaster").unwrap();
        assert_eq!((&*whole.primary.ip, whole.primary.port, whole.replicas.len()), ("10.0.0.2", 6379, 0));
        (nodes[1].router_port, nodes[2].router_port) = (6380, 6381);
        let picture = picture_of(nodes);
        assert_eq!(picture.find(b"mymaster").unwrap().primary.port, 6380);
        assert_eq!(picture.find(b"mymaster").unwrap().replicas[0].port, 6381);
        assert_eq!(picture.find(b"02020202").unwrap().primary.port, 6379);
        assert_eq!(picture.find(b"other"), None);
    }

    #[test]
    fn commands_wait_for_the_announcement_of_a_new_primary_for_a_second() {
        let nodes =
            vec![node(1, Role::Replica(NodeId([2; 20])), None), node(2, Role::Primary, Some((0, 16383)))];
        let view = ClusterView::new(Epoch(2), nodes[0].id, nodes);
        let state = state::SentinelState::new(crate::commands::table());
        let waits_at = |ms| state.is_switching(&view, proto::Mono(0) + std::time::Duration::from_millis(ms));
        *state.told() = of_one_shard(2, &[1]);
        assert!(!waits_at(0));
        *state.told() = of_one_shard(1, &[2]);
        assert_eq!([5000, 5999, 6000].map(waits_at), [true, true, false]);
    }

    #[test]
    fn one_shard_is_listed_once() {
        let picture = of_one_shard(1, &[2, 3]);
        assert_eq!((picture.groups().count(), picture.own[0].watchers.sentinels.len()), (1, 2));
        assert_eq!(picture.find(b"01010101").unwrap().primary.ip, "10.0.0.1");
    }

    #[test]
    fn a_followed_group_has_its_name_until_its_primary_follows_ours() {
        let [mut picture, followed] = [of_one_shard(1, &[2]), of_one_shard(8, &[9])];
        picture.followed.push(followed.own[0].clone());
        let primary = |picture: &Picture| picture.find(b"mymaster").unwrap().primary.ip.clone();
        assert_eq!((picture.groups().count(), &*primary(&picture)), (1, "10.0.0.8"));
        picture.own[0].replicas[0].ip = "10.0.0.8".into();
        assert_eq!((picture.groups().count(), &*primary(&picture)), (1, "10.0.0.1"));
    }
}
