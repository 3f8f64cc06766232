//! What happened to the cluster, in words: for the log, and for CLUSTER HISTORY, which any node answers.

use gossip::Topology;
use gossip::topology::Shard;
use proto::{NodeId, Slot, SlotRange, WallMs};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// Lines that are kept. Choice: a night with many failovers.
const LINES_MAX: usize = 1000;

/// The last of what happened, the oldest first. Kept for as long as the process lives.
#[derive(Clone, Debug, Default)]
pub struct History {
    lines: VecDeque<(WallMs, String)>,
}

impl History {
    pub fn add(&mut self, at: WallMs, line: String) {
        if self.lines.len() == LINES_MAX {
            self.lines.pop_front();
        }
        self.lines.push_back((at, line));
    }
    /// The last `count` lines.
    pub fn last(&self, count: usize) -> impl ExactSizeIterator<Item = &(WallMs, String)> {
        self.lines.range(self.lines.len().saturating_sub(count)..)
    }
}

/// What a new version of the topology changes, a sentence for each difference.
pub fn changes(before: &Topology, after: &Topology) -> Vec<String> {
    let mut lines = Vec::new();
    if before.cluster != after.cluster {
        lines.push(format!(
            "This node belongs to cluster {} now, of {} nodes",
            after.cluster,
            after.members.len()
        ));
        return lines;
    }
    for member in &after.members {
        let node = after.place_of(member.id);
        match before.member(member.id) {
            None => lines.push(format!("{node} joined the cluster ({})", member.id)),
            Some(old) if before.place_of(member.id) != node && !old.address.ip.is_empty() => {
                lines.push(format!("{} is reached at {node} now", before.place_of(member.id)));
            }
            Some(_) => {}
        }
    }
    let gone = before.members.iter().filter(|m| after.member(m.id).is_none());
    lines.extend(gone.map(|m| format!("{} was removed from the cluster ({})", before.place_of(m.id), m.id)));
    for shard in &after.shards {
        roles(before, after, shard, &mut lines);
    }
    slots(before, after, &mut lines);
    lines
}

/// The nodes that a new version of the topology takes the role of a primary from.
pub(crate) fn replaced_primaries(before: &Topology, after: &Topology) -> Vec<NodeId> {
    let is_replaced =
        |old: &&Shard| after.shard(old.id).is_some_and(|new| new.primary.node != old.primary.node);
    before.shards.iter().filter(is_replaced).map(|old| old.primary.node).collect()
}

fn roles(before: &Topology, after: &Topology, shard: &Shard, lines: &mut Vec<String>) {
    let old = before.shard(shard.id);
    let primary = after.place_of(shard.primary.node);
    if let Some(old) = old.filter(|old| old.primary.node != shard.primary.node) {
        let (slots, former) = (after.slots_text(shard.id), before.place_of(old.primary.node));
        lines.push(match slots.is_empty() {
            true => format!("{primary} is primary now, in the place of {former}"),
            false => format!("{primary} is primary of slots {slots} now, in the place of {former}"),
        });
    }
    let was_here = |node: &NodeId| old.is_some_and(|old| old.members.contains(node));
    let new = shard.members.iter().filter(|node| **node != shard.primary.node && !was_here(node));
    lines.extend(new.map(|node| format!("{} is a replica of {primary} now", after.place_of(*node))));
}

/// Slots that have another owner, or none.
fn slots(before: &Topology, after: &Topology, lines: &mut Vec<String>) {
    if before.owners == after.owners {
        return;
    }
    let primary = |topology: &Topology, shard| {
        topology.shard(shard).map_or_else(|| "nobody".to_string(), |s| topology.place_of(s.primary.node))
    };
    let mut moved: Vec<((Option<_>, Option<_>), Vec<SlotRange>)> = Vec::new();
    let mut first = Slot::new(0);
    while let Some(slot) = first {
        let ((from, last), (to, other)) = (before.owner_until(slot), after.owner_until(slot));
        let range = SlotRange { first: slot, last: last.min(other) };
        first = Slot::new(range.last.number() + 1);
        if from == to {
            continue;
        }
        match moved.iter_mut().find(|(known, _)| *known == (from, to)) {
            Some((_, slots)) => slots.push(range),
            None => moved.push(((from, to), vec![range])),
        }
    }
    for ((from, to), slots) in moved {
        let slots = SlotRange::list(&slots);
        lines.push(match (from, to) {
            (Some(from), Some(to)) => {
                format!("Slots {slots} moved from {} to {}", primary(before, from), primary(after, to))
            }
            (None, Some(to)) => format!("Slots {slots} belong to {} now", primary(after, to)),
            (Some(from), _) => format!("Slots {slots} of {} belong to nobody now", primary(before, from)),
            (None, None) => unreachable!("they differ"),
        });
    }
}

/// Nodes of which the log has said that they do not answer.
#[derive(Default)]
pub struct Silent(BTreeSet<NodeId>);

impl Silent {
    /// Who fell silent, and who answers again. `failed_for`: how long a node has been failed. One that is silent for less than
    /// `patience` is not spoken of: a busy machine would fill the log.
    pub fn look(
        &mut self,
        topology: &Topology,
        patience: Duration,
        failed_for: impl Fn(NodeId) -> Option<Duration>,
    ) -> Vec<String> {
        self.look_at_each(topology, |_| patience, failed_for)
    }

    /// As [`Silent::look`], with a patience for each node.
    pub(crate) fn look_at_each(
        &mut self,
        topology: &Topology,
        patience: impl Fn(NodeId) -> Duration,
        failed_for: impl Fn(NodeId) -> Option<Duration>,
    ) -> Vec<String> {
        self.0.retain(|node| topology.member(*node).is_some());
        let mut lines = Vec::new();
        for member in &topology.members {
            let name = || topology.place_of(member.id);
            match failed_for(member.id) {
                Some(time) if time >= patience(member.id) && self.0.insert(member.id) => {
                    lines.push(format!("{} has not answered for {:.1} s", name(), time.as_secs_f64()));
                }
                None if self.0.remove(&member.id) => lines.push(format!("{} answers again", name())),
                _ => {}
            }
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gossip::topology::{Address, Member};

    fn topology(ports: &[u16]) -> Topology {
        let member = |port: &u16| Member {
            id: NodeId([*port as u8; 20]),
            store: Default::default(),
            address: Address { ip: "10.0.0.1".into(), port: *port, ..Address::default() },
            join: 0,
            no_failover: false,
            is_spare: false,
        };
        let mut topology = Topology::alone(
            Default::default(),
            member(&ports[0]),
            Default::default(),
            Default::default(),
            Default::default(),
        );
        topology.members = ports.iter().map(member).collect();
        topology
    }

    #[test]
    fn each_difference_is_a_sentence() {
        let lines = changes(&topology(&[1, 2]), &topology(&[2, 3])).join("; ");
        assert!(lines.starts_with("10.0.0.1:3 joined the cluster (0303"), "{lines}");
        assert!(lines.contains("; 10.0.0.1:1 was removed from the cluster (0101"), "{lines}");
        assert!(lines.ends_with("; 10.0.0.1:2 is primary now, in the place of 10.0.0.1:1"), "{lines}");
        assert_eq!(changes(&topology(&[1]), &topology(&[1])), Vec::<String>::new());
    }

    #[test]
    fn a_primary_that_is_replaced_is_spoken_of_at_once_and_only_once() {
        let (before, after) = (topology(&[1, 2, 3]), topology(&[2, 1, 3]));
        let replaced = replaced_primaries(&before, &after);
        assert_eq!((replaced.len(), replaced_primaries(&after, &after).len()), (1, 0));
        let (mut silent, patience) = (Silent::default(), Duration::from_secs(2));
        let patience_with = |node| if replaced.contains(&node) { Duration::ZERO } else { patience };
        let failed_for = |node| (node != after.members[0].id).then_some(Duration::from_millis(800));
        assert_eq!(
            silent.look_at_each(&after, patience_with, failed_for),
            ["10.0.0.1:1 has not answered for 0.8 s"]
        );
        assert_eq!(silent.look(&after, patience, failed_for), Vec::<String>::new());
    }

    #[test]
    fn who_is_silent_for_a_moment_is_not_spoken_of() {
        let (topology, patience) = (topology(&[1]), Duration::from_secs(1));
        let mut silent = Silent::default();
        let mut look =
            |ms: Option<u64>| silent.look(&topology, patience, |_| ms.map(Duration::from_millis)).join("");
        assert_eq!([look(Some(300)), look(None)], ["", ""]);
        assert_eq!([look(Some(1040)), look(Some(1100))], ["10.0.0.1:1 has not answered for 1.0 s", ""]);
        assert_eq!([look(None), look(None)], ["10.0.0.1:1 answers again", ""]);
    }

    #[test]
    fn the_oldest_lines_go_first() {
        let mut history = History::default();
        (0..LINES_MAX as i64 + 1).for_each(|n| history.add(WallMs(n), n.to_string()));
        let lines: Vec<i64> = history.last(usize::MAX).map(|(at, _)| at.0).collect();
        assert_eq!((lines.len(), lines[0], history.last(1).next().unwrap().0.0), (1000, 1, 1000));
    }
}
