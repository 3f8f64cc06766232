//! Which nodes make up new shards (G4).

use crate::topology::{Member, Topology};
use proto::NodeId;

/// How many of `others` stand in the zone of a member, and how many on its host.
pub(crate) fn beside<'a>(member: &Member, others: impl IntoIterator<Item = &'a Member>) -> (usize, usize) {
    let in_zone = others.into_iter().filter(|other| other.address.zone == member.address.zone);
    in_zone.fold((0, 0), |(zone, host), other| {
        (zone + 1, host + usize::from(other.address.ip == member.address.ip))
    })
}

/// `shards` groups of `copies` nodes, each with its primary first. There must be enough `free` nodes.
pub(super) fn groups(topo: &Topology, free: &[&Member], shards: usize, copies: usize) -> Vec<Vec<NodeId>> {
    // Where there are more than enough, each zone gives its first node before any gives its second.
    let mut chosen: Vec<_> =
        free.iter().enumerate().map(|(i, m)| (beside(m, free[..i].iter().copied()), *m)).collect();
    chosen.sort_by_key(|(turn, _)| *turn);
    chosen.truncate(shards * copies);
    // Dealt like cards, the nodes of one zone go to as many shards as they can.
    chosen.sort_by_key(|&(_, member)| (&member.address.zone, &member.address.ip));
    let served = topo.shards.iter().filter(|shard| topo.has_slots(shard.id));
    let mut primaries: Vec<&Member> = served.filter_map(|shard| topo.member(shard.primary.node)).collect();
    let deal = |first: usize| {
        let hand: Vec<&Member> =
            chosen.iter().skip(first).step_by(shards).map(|(_, member)| *member).collect();
        let mut group = hand.clone();
        group.sort_by_key(|m| {
            (m.no_failover, beside(m, hand.iter().copied()).0, beside(m, primaries.iter().copied()))
        });
        primaries.push(group[0]);
        group.iter().map(|member| member.id).collect()
    };
    (0..shards).map(deal).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::tests::{cluster, member};

    /// One letter is a node in that zone.
    fn dealt(zones: &str, shards: usize, copies: usize) -> Vec<String> {
        let mut topo = cluster(&[&[1]], &[1]);
        topo.owners.clear();
        for (n, zone) in (1..).zip(zones.chars()) {
            let mut member = member(n);
            member.address.zone = zone.into();
            topo.insert_member(member);
        }
        let groups = groups(&topo, &topo.members.iter().collect::<Vec<_>>(), shards, copies);
        groups.iter().map(|group| group.iter().map(|node| topo.zone_of(*node)).collect()).collect()
    }

    #[test]
    fn g4_copies_and_primaries_are_spread_over_zones() {
        assert_eq!(dealt("abcabc", 3, 2), ["ab", "ca", "bc"]);
        assert_eq!(dealt("aaabbb", 3, 2), ["ab", "ba", "ab"]);
        assert_eq!(dealt("aaaab", 1, 2), ["ab"]);
        assert_eq!(dealt("aab", 1, 3), ["baa"]);
    }
}
