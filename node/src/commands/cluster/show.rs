//! The questions of CLUSTER.

use super::{Outcome, node_arg, slot_arg, view};
use crate::cluster::passwords::is_bus_open;
use crate::cluster::refused;
use crate::env::Env;
use crate::observe::one_line;
use crate::shared::Shared;
use crate::worker::host::HostCx;
use engine::{Error, HostOutcome};
use proto::resp::Reply;
use proto::view::{ClusterView, EndpointType, Health, NodeView, Role};
use proto::{FeatureLevel, Slot, SlotRange};
use std::fmt::{Display, Write};

pub fn info<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let text = info_text(cx.shared(), view(cx)?);
    cx.out.verbatim("txt", text.as_bytes());
    Ok(HostOutcome::Done)
}

/// What CLUSTER INFO answers.
pub fn info_text<E: Env>(shared: &Shared<E>, view: &ClusterView) -> String {
    const USUAL_BYTES: usize = 768;
    let status = shared.control.status().clone();
    let yes_or_no = |is| if is { &"yes" } else { &"no" };
    let level = view.lowest_level_of_all();
    let settings = shared.settings();
    let replicas = if settings.cluster_seeds.is_empty() { 0 } else { settings.cluster_replicas };
    let lines: [(&str, &dyn Display); _] = [
        ("cluster_state", if crate::health::is_cluster_ok(shared, view) { &"ok" } else { &"fail" }),
        ("cluster_slots_assigned", &view.slots_assigned()),
        ("cluster_slots_ok", &view.slots_with(Health::Online)),
        ("cluster_slots_pfail", &view.slots_with(Health::Suspected)),
        ("cluster_slots_fail", &view.slots_with(Health::Failed)),
        ("cluster_known_nodes", &view.nodes.len()),
        ("cluster_size", &view.nodes.iter().filter(|n| n.serves_slots()).count()),
        ("cluster_current_epoch", &view.epoch),
        ("cluster_my_epoch", &status.my_epoch),
        ("cluster_stats_messages_sent", &status.sent),
        ("cluster_stats_messages_received", &status.received),
        ("total_cluster_links_buffer_limit_exceeded", &0),
        ("cluster_voters", &view.voters.len()),
        ("cluster_can_fail_over", yes_or_no(view.can_fail_over)),
        ("cluster_can_lose_a_zone", yes_or_no(view.can_lose_a_zone())),
        ("cluster_leader", status.leader.as_ref().map_or(&"-", |leader| leader)),
        ("cluster_bus_open", yes_or_no(is_bus_open(shared))),
        ("cluster_shares_users_and_functions", &crate::cluster::decided::sharing::condition(shared)),
        ("cluster_feature_level", &FeatureLevel::number(level)),
        ("cluster_guests", &view.guests.len()),
        ("cluster_unserved_shards", &status.unserved.len()),
        ("cluster_replicas_missing", &replicas_missing(view, replicas)),
        ("cluster_my_slots", &view.node(&view.myself).map_or(0, NodeView::slot_count)),
        ("cluster_zones", &view.zones().len()),
        ("cluster_shards_in_one_zone", &shards_in_one_zone(view)),
    ];
    let mut text = String::with_capacity(USUAL_BYTES);
    for (name, value) in lines {
        text.push_str(name);
        let _ = write!(text, ":{value}\r\n");
    }
    for (i, sentence) in status.unserved.iter().enumerate() {
        let _ = write!(text, "cluster_unserved_{i}:{sentence}\r\n");
    }
    if let Some(topology) = shared.topology.load_full().filter(|t| t.removed_at().is_some()) {
        let _ = write!(text, "cluster_removed:{}\r\n", crate::cluster::removed_text(&topology));
    }
    for (i, guest) in view.guests.iter().filter_map(|id| view.node(id)).enumerate() {
        let _ = write!(text, "cluster_guest_{i}:{}\r\n", refused::guest(view, guest));
    }
    text
}

/// Those that do not answer, and those that a shard with slots lacks to have as many as are `wanted`.
fn replicas_missing(view: &ClusterView, wanted: usize) -> usize {
    let missing = |primary: &NodeView| {
        let online = view.replicas_of(primary.id).filter(|replica| replica.health == Health::Online).count();
        view.replicas_of(primary.id).count().max(wanted) - online
    };
    view.nodes.iter().filter(|node| node.serves_slots()).map(missing).sum()
}

/// Shards with slots and replicas, all of whose copies are in the same zone.
fn shards_in_one_zone(view: &ClusterView) -> usize {
    let is_in_one_zone = |primary: &&NodeView| {
        let mut replicas = view.replicas_of(primary.id).peekable();
        replicas.peek().is_some() && replicas.all(|replica| replica.zone == primary.zone)
    };
    view.nodes
        .iter()
        .filter(|node| node.serves_slots() && !node.zone.is_empty())
        .filter(is_in_one_zone)
        .count()
}

/// The line of a node, as CLUSTER NODES shows it and tools parse it.
fn line(view: &ClusterView, node: &NodeView, is_tls: bool) -> String {
    let hostname =
        if node.hostname.is_empty() { String::new() } else { format!(",{}", one_line::word(&node.hostname)) };
    let mut flags: Vec<&str> = Vec::new();
    if node.id == view.myself {
        flags.push("myself");
    }
    flags.push(if node.role == Role::Primary { "master" } else { "slave" });
    match node.health {
        Health::Online => {}
        Health::Suspected => flags.push("fail?"),
        Health::Failed => flags.push("fail"),
    }
    let primary = match node.role {
        Role::Primary => "-".to_string(),
        Role::Replica(of) => of.to_string(),
    };
    let link = if node.is_link_connected || node.id == view.myself { "connected" } else { "disconnected" };
    let mut text = format!(
        "{} {}:{}@{}{hostname} {} {primary} {} {} {} {link}",
        node.id,
        one_line::word(&node.ip),
        node.client_port(is_tls),
        node.bus_port,
        flags.join(","),
        node.ping_sent_ms,
        node.pong_received_ms,
        node.config_epoch,
    );
    for range in &node.slots {
        let _ = write!(text, " {range}");
    }
    if node.id == view.myself {
        for hint in &view.hints {
            if hint.from == view.myself && hint.is_migrating {
                let _ = write!(text, " [{}->-{}]", hint.slot, hint.to);
            }
            if hint.to == view.myself && hint.is_importing {
                let _ = write!(text, " [{}-<-{}]", hint.slot, hint.from);
            }
        }
    }
    text
}

pub fn nodes<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let view = view(cx)?;
    let text: String = view.nodes.iter().map(|n| line(view, n, cx.session.is_tls) + "\n").collect();
    cx.out.verbatim("txt", text.as_bytes());
    Ok(HostOutcome::Done)
}

pub fn replicas<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let view = view(cx)?;
    let id = node_arg(cx, view, 2)?;
    if view.node(&id).is_some_and(|n| n.role != Role::Primary) {
        return Err(Error::text("ERR The specified node is not a master"));
    }
    let lines: Vec<String> = view.replicas_of(id).map(|n| line(view, n, cx.session.is_tls)).collect();
    cx.out.array(lines.len());
    lines.iter().for_each(|l| cx.out.bulk(l.as_bytes()));
    Ok(HostOutcome::Done)
}

pub fn slots<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let view = view(cx)?;
    let mut ranges: Vec<(SlotRange, &NodeView)> =
        view.nodes.iter().flat_map(|n| n.slots.iter().map(move |r| (*r, n))).collect();
    ranges.sort_by_key(|(r, _)| r.first);
    cx.out.array(ranges.len());
    for (range, owner) in ranges {
        let mut replicas: Vec<&NodeView> =
            view.replicas_of(owner.id).filter(|r| r.health != Health::Failed).collect();
        // Clients that read at replicas often take the first.
        replicas.sort_by_key(|r| view.resting.contains(&r.id));
        cx.out.array(3 + replicas.len());
        cx.out.int(range.first.number() as i64);
        cx.out.int(range.last.number() as i64);
        let (is_tls, preferred) = (cx.session.is_tls, preferred(cx));
        std::iter::once(&owner).chain(&replicas).for_each(|n| endpoint(n, preferred, is_tls, cx.out));
    }
    Ok(HostOutcome::Done)
}

fn preferred<E: Env>(cx: &HostCx<E>) -> EndpointType {
    cx.host.batch_state.settings.engine.preferred_endpoint
}

/// Follows Redis 7.0's `addNodeToNodeReply`: at the end stands what is known beside the preferred endpoint.
fn endpoint(node: &NodeView, preferred: EndpointType, is_tls: bool, out: &mut Reply) {
    out.array(4);
    match preferred {
        EndpointType::Unknown => out.null(),
        _ => out.bulk(node.endpoint(preferred).as_bytes()),
    }
    out.int(node.client_port(is_tls) as i64);
    out.bulk(node.id.to_string().as_bytes());
    out.fields(|f| {
        if preferred != EndpointType::Ip {
            f.text("ip", &node.ip);
        }
        if preferred != EndpointType::Hostname {
            f.text_if_any("hostname", &node.hostname);
        }
        // Valkey 8
        f.text_if_any("availability-zone", &node.zone);
    });
}

pub fn shards<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let view = view(cx)?;
    let primaries: Vec<&NodeView> = view.nodes.iter().filter(|n| n.role == Role::Primary).collect();
    cx.out.array(primaries.len());
    for primary in primaries {
        let nodes: Vec<&NodeView> = std::iter::once(primary).chain(view.replicas_of(primary.id)).collect();
        let ends: Vec<_> = primary.slots.iter().flat_map(|range| [range.first, range.last]).collect();
        let preferred = preferred(cx);
        cx.out.fields(|f| {
            f.list("slots", ends, |out, slot| out.int(slot.number().into()));
            f.list("nodes", nodes, |out, node| shard_node(node, preferred, out));
        });
    }
    Ok(HostOutcome::Done)
}

fn shard_node(node: &NodeView, preferred: EndpointType, out: &mut Reply) {
    let health = match node.health {
        Health::Failed => "fail",
        _ => "online",
    };
    let role = if node.role == Role::Primary { "master" } else { "replica" };
    let ports = [("port", node.port), ("tls-port", node.tls_port)].into_iter().filter(|(_, port)| *port != 0);
    out.fields(|f| {
        f.text("id", node.id.to_string());
        ports.for_each(|(name, port)| f.int(name, port.into()));
        f.text("ip", &node.ip);
        f.text("endpoint", node.endpoint(preferred));
        f.text_if_any("hostname", &node.hostname);
        f.text("role", role);
        f.int("replication-offset", node.offset as i64);
        f.text("health", health);
        f.text_if_any("availability-zone", &node.zone);
    });
}

pub fn count_keys<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    view(cx)?;
    let slot = slot_arg(cx, 2).map_err(|_| Error::text("ERR Invalid slot"))?;
    let count = cx.shared().engine.keyspace.slot_len(slot, cx.session.db);
    cx.out.int(count as i64);
    Ok(HostOutcome::Done)
}

pub fn keys_in_slot<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    view(cx)?;
    let slot = slot_arg(cx, 2).map_err(|_| Error::text("ERR Invalid slot or number of keys"))?;
    let max = cx.int(3).ok().and_then(|n| usize::try_from(n).ok());
    let max = max.ok_or(Error::text("ERR Invalid slot or number of keys"))?;
    let mut keys: Vec<Vec<u8>> = Vec::new();
    let (shared, db) = (cx.shared().clone(), cx.session.db);
    let guard = shared.engine.keyspace.lock_wait(slot);
    let mut cursor = 0;
    loop {
        cursor = guard.db(db).scan(cursor, &mut |entry| {
            if keys.len() < max {
                keys.push(entry.key().to_vec());
            }
        });
        if cursor == 0 || keys.len() >= max {
            break;
        }
    }
    drop(guard);
    cx.out.array(keys.len());
    keys.iter().for_each(|k| cx.out.bulk(k));
    Ok(HostOutcome::Done)
}

pub fn failure_reports<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let view = view(cx)?;
    let id = node_arg(cx, view, 2)?;
    let count =
        cx.shared().control.status().failure_reports.iter().find(|(n, _)| *n == id).map_or(0, |(_, c)| *c);
    cx.out.int(count as i64);
    Ok(HostOutcome::Done)
}

pub fn history<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    view(cx)?;
    let count = match cx.args.len() {
        2 => usize::MAX,
        3 => usize::try_from(cx.int(2)?)
            .map_err(|_| Error::text("ERR value is out of range, must be positive"))?,
        _ => return Err(Error::Syntax),
    };
    let shared = cx.shared().clone();
    let history = shared.control.history();
    let lines = history.last(count);
    cx.out.array(lines.len());
    for (at, line) in lines {
        cx.out.array(2);
        cx.out.int(at.0);
        cx.out.bulk(line.as_bytes());
    }
    Ok(HostOutcome::Done)
}

pub fn links<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let view = view(cx)?;
    let links = cx.shared().control.status().links.clone();
    let known: Vec<_> = links
        .iter()
        .filter_map(|l| Some((l, view.nodes.iter().find(|n| n.ip == l.ip && n.bus_port == l.bus_port)?)))
        .collect();
    cx.out.array(known.len());
    for (link, node) in known {
        cx.out.fields(|f| {
            f.text("direction", if link.is_outgoing { "to" } else { "from" });
            f.text("node", node.id.to_string());
            f.text("events", "w");
            f.int("create-time", link.created_ms);
            f.int("send-buffer-allocated", link.queued_bytes as i64);
            f.int("send-buffer-used", link.queued_bytes as i64);
        });
    }
    Ok(HostOutcome::Done)
}

pub fn migrations<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    view(cx)?;
    let shared = cx.shared().clone();
    let all = shared.migrations.list();
    cx.out.array(all.len());
    for m in all {
        let ranges: Vec<String> = m.slots.iter().map(|r| format!("{}-{}", r.first, r.last)).collect();
        cx.out.fields(|f| {
            f.text("name", format!("{:016x}", m.id));
            f.text("operation", if m.is_export { "EXPORT" } else { "IMPORT" });
            f.text("slot_ranges", ranges.join(" "));
            f.text("target_node", m.target.to_string());
            f.text("source_node", m.source.to_string());
            f.int("create_time", m.created_ms / 1000);
            f.int("last_update_time", m.updated_ms / 1000);
            f.int("last_ack_time", m.updated_ms / 1000);
            f.text("state", m.state);
            f.text("message", &m.message);
            f.int("cow_size", 0);
            f.int("remaining_repl_size", m.remaining_bytes as i64);
        });
    }
    Ok(HostOutcome::Done)
}

/// The slots of an iterator as CLUSTER commands name them.
pub fn ranges(slots: impl IntoIterator<Item = Slot>) -> Vec<SlotRange> {
    SlotRange::compact(slots)
}
