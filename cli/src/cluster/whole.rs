//! Whether a cluster is whole, so that the next node may be stopped: all nodes answer, agree and are in sync. For `cluster restart` and
//! `cluster check --strict`.

use super::Result;
use super::explain::PATIENCE;
use super::fleet::each;
use super::nodes::{Node, Nodes, connect_member, describe, text};
use proto::Slot;
use std::collections::BTreeSet;

/// A sentence for each thing that is not so.
pub fn lacks(nodes: &Nodes) -> Vec<String> {
    let (all, mut problems) = (Vec::from_iter(&nodes.all), BTreeSet::new());
    for (node, found) in all.iter().zip(each(&all, |node| of_node(nodes, node))) {
        problems.extend(found.unwrap_or_else(|error| vec![format!("{}: {error}", node.address)]));
    }
    let open: Vec<String> = nodes.all.iter().flat_map(|n| n.open_slots.iter().cloned()).collect();
    if !open.is_empty() {
        problems.insert(format!("slots are on their way: {}", open.join(" ")));
    }
    let covered: usize = nodes.primaries().map(Node::slot_count).sum();
    if covered != Slot::COUNT {
        problems.insert(format!("{covered} of {} slots are covered", Slot::COUNT));
    }
    problems.into_iter().collect()
}

fn of_node(nodes: &Nodes, node: &Node) -> Result<Vec<String>> {
    if node.is_failed() {
        return Ok(vec![format!("{} has failed", node.address)]);
    }
    let mut client = connect_member(node, &nodes.login, PATIENCE)?;
    let (slots, info) = (signature(&describe(&mut client)?), text(&mut client, &["CLUSTER", "INFO"])?);
    let has_link =
        node.is_primary() || text(&mut client, &["INFO", "replication"])?.contains("master_link_status:up");
    let checks = [
        (slots != signature(&nodes.all), "describes the slots differently"),
        (!info.contains("cluster_state:ok"), "sees the cluster down"),
        (
            info.contains("cluster_shares_users_and_functions:behind"),
            "may lack the latest users and functions",
        ),
        (
            info.contains("cluster_can_fail_over:no"),
            "says that a failed primary would not be replaced automatically",
        ),
        (!has_link, "has no link to its primary"),
    ];
    let found = checks.iter().filter(|(is_so, _)| *is_so).map(|(_, what)| format!("{} {what}", node.address));
    Ok(found.chain(sentences(&info, "cluster_unserved_")).collect())
}

/// Who has which slots. Nodes that agree have the same.
pub fn signature(nodes: &[Node]) -> Vec<String> {
    let mut lines: Vec<String> = nodes.iter().map(|n| format!("{} {}", n.id, n.slots_text())).collect();
    lines.sort();
    lines
}

/// The sentences of CLUSTER INFO in numbered fields, such as those about shards that no node may serve.
pub fn sentences<'a>(info: &'a str, prefix: &'a str) -> impl Iterator<Item = String> + 'a {
    let fields = info.lines().filter_map(move |line| line.strip_prefix(prefix)?.split_once(':'));
    let is_numbered = |name: &str| name.bytes().all(|b| b.is_ascii_digit());
    fields.filter(move |(name, _)| is_numbered(name)).map(|(_, sentence)| sentence.trim().to_string())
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
