//! `cluster check` and `cluster info`: what every node says, compared.

use super::nodes::{Node, Nodes, call, describe, text};
use super::refusal::Refusal;
use super::versions::{self, Version};
use super::{AdminError, Output, Result};
use crate::client::{Address, Login};
use proto::Slot;

pub fn info(address: &Address, login: &Login, out: &Output) -> Result<()> {
    let nodes = Nodes::load(address, login)?;
    let mut total = 0;
    for primary in nodes.primaries().filter(|n| !n.is_failed()) {
        let mut client = nodes.connect(primary)?;
        let keys = call(&mut client, &["DBSIZE"])?.as_int().unwrap_or(0);
        total += keys;
        let (slots, replicas) = (primary.slot_count(), nodes.replicas_of(&primary.id).count());
        let fields = [
            ("node", (&primary.address).into()),
            ("id", primary.id.as_str().into()),
            ("keys", keys.into()),
            ("slots", slots.into()),
            ("replicas", replicas.into()),
        ];
        let (address, id) = (&primary.address, short(&primary.id));
        let text = format!("{address} ({id}) -> {keys} keys | {slots} slots | {replicas} replicas");
        out.item("primaries", &fields, text);
    }
    out.set("keys", total);
    out.done(format!("{total} keys in {} primaries.", nodes.primaries().count()));
    Ok(())
}

pub fn short(id: &str) -> &str {
    &id[..id.len().min(8)]
}

pub fn check(address: &Address, login: &Login, out: &Output) -> Result<()> {
    let nodes = Nodes::load(address, login)?;
    let (mut known, mut refusals) = (Vec::new(), Vec::new());
    for node in &nodes.all {
        let (version, refusal) = ask(&nodes, node);
        refusals.extend(refusal.map(|refusal| (&node.address, refusal)));
        show(node, version.as_ref(), out);
        known.extend(version.map(|version| (node.address.to_string(), version)));
    }
    let mut found = look(&nodes)?;
    found.warnings.extend(versions::difference(&known));
    for (address, refusal) in refusals {
        let list =
            if matches!(refusal, Refusal::Unknown(_)) { &mut found.warnings } else { &mut found.problems };
        list.push(format!("{address} {refusal}."));
    }
    for primary in nodes.primaries().filter(|node| !node.slots.is_empty()) {
        if nodes.replicas_of(&primary.id).next().is_none() {
            found
                .warnings
                .push(format!("{} has no replica, so nothing can replace it if it fails.", primary.address));
        }
    }
    found.warnings.iter().chain(&super::differences::find(&nodes)).for_each(|w| out.warn(w));
    out.set("problems", found.problems.clone());
    if found.problems.is_empty() {
        out.say("[OK] All nodes agree about slots configuration.");
        out.done(format!("All {} slots covered.", Slot::COUNT));
        return Ok(());
    }
    found.problems.iter().for_each(|p| out.say(format!("[WARNING] {p}")));
    let noun = if found.problems.len() == 1 { "problem" } else { "problems" };
    Err(AdminError::Refused(format!("{} {noun} found", found.problems.len())))
}

/// A node's release, and what it refuses if it is a primary with slots.
fn ask(nodes: &Nodes, node: &Node) -> (Option<Version>, Option<Refusal>) {
    if node.is_failed() {
        return (None, None);
    }
    let has_slots = node.is_primary() && !node.slots.is_empty();
    match nodes.connect(node) {
        Ok(mut client) => {
            let refusal = if has_slots { Refusal::ask(&mut client) } else { None };
            (Version::ask(&mut client), refusal)
        }
        Err(error) => (None, has_slots.then(|| Refusal::unknown(error))),
    }
}

/// What is wrong with a cluster, one sentence each.
#[derive(Default)]
pub struct Findings {
    pub problems: Vec<String>,
    /// Allowed, and no reason to fail.
    pub warnings: Vec<String>,
}

/// Asks every node, and compares what they say.
pub fn look(nodes: &Nodes) -> Result<Findings> {
    let mut problems: Vec<String> = Vec::new();
    let ours = signature(&nodes.all);
    // The leader of the voters knows them; several nodes may say the same.
    let mut unserved: std::collections::BTreeSet<String> = Default::default();
    let (mut is_bus_open, mut is_sharing_pending) = (false, false);
    let mut guests: std::collections::BTreeSet<String> = Default::default();
    for node in nodes.all.iter() {
        if node.is_failed() {
            problems.push(format!("{} ({}) has failed", node.address, short(&node.id)));
            continue;
        }
        match nodes.connect(node) {
            Err(error) => problems.push(format!("{} ({}): {error}", node.address, short(&node.id))),
            Ok(mut client) => {
                if signature(&describe(&mut client)?) != ours {
                    problems.push(format!("{} describes the slots differently", node.address));
                }
                let state = text(&mut client, &["CLUSTER", "INFO"])?;
                if !state.contains("cluster_state:ok") {
                    problems.push(format!("{} sees the cluster down", node.address));
                }
                unserved.extend(sentences(&state, "cluster_unserved_"));
                guests.extend(sentences(&state, "cluster_guest_"));
                is_bus_open |= state.contains("cluster_bus_open:yes");
                is_sharing_pending |= state.contains("cluster_shares_users_and_functions:pending");
                if state.contains("cluster_shares_users_and_functions:behind") {
                    problems.push(format!("{} may lack the latest users and functions", node.address));
                }
                if state.contains("cluster_can_fail_over:no") {
                    problems.push(format!(
                        "{}: a failed primary would not be replaced automatically",
                        node.address
                    ));
                }
                if !node.is_primary()
                    && !text(&mut client, &["INFO", "replication"])?.contains("master_link_status:up")
                {
                    problems.push(format!("replica {} has no link to its primary", node.address));
                }
            }
        }
    }
    problems.extend(unserved);
    let mut warnings: Vec<String> = guests.into_iter().collect();
    if is_bus_open {
        warnings.push(
            "Clients need a password, but whoever reaches the cluster bus can join the cluster. Set cluster-secret or \
             tls-cluster."
                .into(),
        );
    }
    if is_sharing_pending {
        warnings.push(
            "Users and functions are not shared yet. CONFIG SET cluster-share-users-and-functions yes turns that on, or says \
             what prevents it."
                .into(),
        );
    }
    let open: Vec<String> = nodes.all.iter().flat_map(|n| n.open_slots.iter().cloned()).collect();
    if !open.is_empty() {
        problems.push(format!("slots are on their way: {}", open.join(" ")));
    }
    let covered: std::collections::BTreeSet<Slot> =
        nodes.primaries().flat_map(|n| n.slots.iter().flat_map(|r| r.iter())).collect();
    if covered.len() != Slot::COUNT {
        problems.push(format!("{} of {} slots are covered", covered.len(), Slot::COUNT));
    }
    Ok(Findings { problems, warnings })
}

/// Who has which slots. Nodes that agree have the same.
pub fn signature(nodes: &[Node]) -> Vec<String> {
    let mut lines: Vec<String> = nodes.iter().map(|n| format!("{} {}", n.id, n.slots_text())).collect();
    lines.sort();
    lines
}

/// The sentences of CLUSTER INFO in numbered fields, such as those about shards that no node may serve.
fn sentences<'a>(info: &'a str, prefix: &'a str) -> impl Iterator<Item = String> + 'a {
    let fields = info.lines().filter_map(move |line| line.strip_prefix(prefix)?.split_once(':'));
    let is_numbered = |name: &str| name.bytes().all(|b| b.is_ascii_digit());
    fields.filter(move |(name, _)| is_numbered(name)).map(|(_, sentence)| sentence.trim().to_string())
}

fn show(node: &Node, version: Option<&Version>, out: &Output) {
    let kind = if node.is_primary() { "P" } else { "R" };
    let more = match &node.primary {
        Some(primary) => format!("replicates {primary}"),
        None => format!("slots: {} ({} slots)", node.slots_text(), node.slot_count()),
    };
    let fields = [
        ("node", (&node.address).into()),
        ("id", node.id.as_str().into()),
        ("role", node.role().into()),
        ("primary", node.primary.as_deref().into()),
        ("slots", node.slots_text().into()),
        ("is_failed", node.is_failed().into()),
        ("version", version.map(|known| known.version.as_str()).into()),
        ("commit", version.and_then(|known| known.commit.as_deref()).into()),
        ("feature_level", version.map(|known| known.level).into()),
    ];
    let version = version.map_or("version unknown".into(), Version::to_string);
    out.item("nodes", &fields, format!("{kind}: {} {}\n   {more}\n   {version}", node.id, node.address));
}

#[cfg(test)]
mod tests {
    #[test]
    fn shards_that_wait_are_found_in_cluster_info() {
        let info = "cluster_state:fail\r\ncluster_unserved_shards:1\r\n\
                    cluster_unserved_0:Slots 0-99 are not served: they wait for 127.0.0.1:7000.\r\n";
        let found: Vec<String> = super::sentences(info, "cluster_unserved_").collect();
        assert_eq!(found, ["Slots 0-99 are not served: they wait for 127.0.0.1:7000."]);
    }
}
