//! What the clients of a node know of its slots, and what they have to be told.

use gossip::Topology;
use proto::{Epoch, NodeId, Slot, SlotRange};
use std::collections::BTreeMap;

/// What clients know of a slot.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
enum Known {
    /// Another node serves it, or none.
    #[default]
    Elsewhere,
    Here,
    /// It is here, and is about to leave.
    Leaving,
}

/// What the clients of this node know of its slots.
pub struct Slots {
    known: Box<[Known; Slot::COUNT]>,
    /// What was looked at last: whether slots leave, and the version.
    seen: (bool, (u64, Epoch)),
    /// Most versions of a large cluster leave it as it is.
    own: Own,
    /// Version at which slots left last.
    left_at: Epoch,
    /// Slots that have left, and of which clients do not know yet where they are.
    waiting: usize,
}

/// What clients have to be told.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct News {
    /// Clients heed each number once: the version that it comes from.
    pub seq: Epoch,
    pub leaving: Vec<SlotRange>,
    pub moved: Vec<Moved>,
}

/// Slots that are not about to leave any more.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Moved {
    /// The node that serves them now.
    pub to: NodeId,
    pub slots: Vec<SlotRange>,
    /// They have left this node's shard. Else it is a replica of their new primary, or has kept them.
    pub is_elsewhere: bool,
}

impl Default for Slots {
    fn default() -> Slots {
        Slots {
            known: Box::new([Known::Elsewhere; Slot::COUNT]),
            seen: Default::default(),
            own: Own::default(),
            left_at: Epoch(0),
            waiting: 0,
        }
    }
}

impl Slots {
    /// Compares with what holds now. `is_handing_over`: this primary gives its role to a replica. `serves`: whether a node is
    /// known to serve what the topology gives it.
    pub fn news(
        &mut self,
        topology: &Topology,
        me: NodeId,
        is_handing_over: bool,
        serves: impl Fn(NodeId) -> bool,
    ) -> Option<News> {
        let seen = (is_handing_over, topology.order());
        if self.waiting == 0 && self.seen == seen {
            return None;
        }
        self.seen = seen;
        let own = Own::of(topology, me, is_handing_over);
        if self.waiting == 0 && self.own == own {
            return None;
        }
        self.own = own;
        let owners = Owners::new(topology, &self.own.leaving);
        let gone = Slot::all().filter(|slot| self.known[slot.index()] != Known::Elsewhere);
        let gone: Vec<Slot> = gone.filter(|slot| owners.of(*slot) != Some(me)).collect();
        if gone.len() > self.waiting {
            self.left_at = topology.ver;
        }
        // One message for all of them: a second with the same number would not be heeded.
        let is_early = gone.iter().filter_map(|slot| owners.of(*slot)).any(|owner| !serves(owner));
        self.waiting = if is_early { gone.len() } else { 0 };
        let mut moved: BTreeMap<NodeId, Vec<Slot>> = BTreeMap::new();
        if !is_early {
            for slot in gone {
                self.known[slot.index()] = Known::Elsewhere;
                owners.of(slot).into_iter().for_each(|owner| moved.entry(owner).or_default().push(slot));
            }
        }
        let seq = if moved.is_empty() { topology.ver } else { self.left_at };
        let leaving = self.look_at_own(&owners, me, &mut moved);
        let own_primary = topology.shard_of(me).map(|shard| shard.primary.node);
        let moved = moved.into_iter().map(|(to, slots)| Moved {
            to,
            slots: SlotRange::compact(slots),
            is_elsewhere: Some(to) != own_primary,
        });
        let moved: Vec<Moved> = moved.collect();
        let news = News { seq, leaving: SlotRange::compact(leaving), moved };
        (!news.leaving.is_empty() || !news.moved.is_empty()).then_some(news)
    }

    /// Slots have left, and clients do not know yet where they are.
    pub fn is_waiting(&self) -> bool {
        self.waiting > 0
    }

    /// Which slots of this node are about to leave. Those that were to leave and stay are put into `moved`.
    fn look_at_own(
        &mut self,
        owners: &Owners,
        me: NodeId,
        moved: &mut BTreeMap<NodeId, Vec<Slot>>,
    ) -> Vec<Slot> {
        let mut leaving = Vec::new();
        for slot in Slot::all().filter(|slot| owners.of(*slot) == Some(me)) {
            let known = &mut self.known[slot.index()];
            let is = if owners.leaving[slot.index()] { Known::Leaving } else { Known::Here };
            match (std::mem::replace(known, is), is) {
                (Known::Leaving, Known::Here) => moved.entry(me).or_default().push(slot),
                (Known::Elsewhere | Known::Here, Known::Leaving) => leaving.push(slot),
                _ => {}
            }
        }
        leaving
    }
}

/// The slots that this node serves, and those of them that are about to leave.
#[derive(Default, PartialEq)]
struct Own {
    slots: Vec<SlotRange>,
    leaving: Vec<SlotRange>,
}

impl Own {
    fn of(topology: &Topology, me: NodeId, is_handing_over: bool) -> Own {
        let Some(shard) = topology.shard_of(me).filter(|shard| shard.primary.node == me) else {
            return Own::default();
        };
        let slots = topology.slots_of(shard.id);
        let moving = topology.moves.iter().filter(|m| m.from == shard.id).flat_map(|m| &m.slots);
        Own { leaving: if is_handing_over { slots.clone() } else { moving.copied().collect() }, slots }
    }
}

/// The primary of each slot.
struct Owners {
    by_slot: Vec<Option<NodeId>>,
    leaving: Vec<bool>,
}

impl Owners {
    fn new(topology: &Topology, leaving: &[SlotRange]) -> Owners {
        let mut owners = Owners { by_slot: vec![None; Slot::COUNT], leaving: vec![false; Slot::COUNT] };
        for owned in &topology.owners {
            let primary = topology.shard(owned.shard).map(|shard| shard.primary.node);
            owners.by_slot[owned.range.first.index()..=owned.range.last.index()].fill(primary);
        }
        for range in leaving {
            owners.leaving[range.first.index()..=range.last.index()].fill(true);
        }
        owners
    }
    fn of(&self, slot: Slot) -> Option<NodeId> {
        self.by_slot[slot.index()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gossip::topology::{Address, Member, Move, Shard};
    use proto::{Boot, Generation, ShardId};

    const SHARDS: [ShardId; 2] = [ShardId([1; 20]), ShardId([2; 20])];

    fn node(n: u8) -> NodeId {
        NodeId([n; 20])
    }
    fn slots(first: u16, last: u16) -> Vec<SlotRange> {
        vec![SlotRange { first: Slot::new(first).unwrap(), last: Slot::new(last).unwrap() }]
    }
    /// Two shards: node 1 has slots 0 to 99 and the replica 3, node 2 has 100 to 199.
    fn topology() -> Topology {
        let member = |n: u8| Member {
            id: node(n),
            store: Default::default(),
            address: Address::default(),
            join: 0,
            no_failover: false,
            is_spare: false,
        };
        let mut topology = Topology::alone(Default::default(), member(1), SHARDS[0], Boot(1), Generation(1));
        topology.insert_member(member(2));
        topology.insert_member(member(3));
        let first = topology.shards[0].clone();
        let other = gossip::topology::Primary { node: node(2), ..first.primary };
        topology.insert_shard(Shard { id: SHARDS[1], primary: other, members: vec![node(2)], ..first });
        topology.shards[0].members.push(node(3));
        topology.assign(&slots(0, 99), Some(SHARDS[0]));
        topology.assign(&slots(100, 199), Some(SHARDS[1]));
        topology
    }
    fn moved(to: u8, slots: Vec<SlotRange>, is_elsewhere: bool) -> Vec<Moved> {
        vec![Moved { to: node(to), slots, is_elsewhere }]
    }
    fn change(topology: &mut Topology, change: impl FnOnce(&mut Topology)) {
        topology.ver = Epoch(topology.ver.0 + 1);
        change(topology);
    }

    #[test]
    fn a_move_is_told_when_it_begins_and_when_the_target_serves() {
        let (mut topology, mut known) = (topology(), Slots::default());
        assert_eq!(known.news(&topology, node(1), false, |_| true), None);
        change(&mut topology, |t| {
            t.moves.push(Move { id: 1, slots: slots(5, 9), from: SHARDS[0], to: SHARDS[1] });
        });
        let begun = News { seq: Epoch(2), leaving: slots(5, 9), moved: vec![] };
        assert_eq!(known.news(&topology, node(1), false, |_| true), Some(begun));
        assert_eq!(known.news(&topology, node(1), false, |_| true), None);
        change(&mut topology, |t| {
            t.moves.clear();
            t.assign(&slots(5, 9), Some(SHARDS[1]));
        });
        assert_eq!(known.news(&topology, node(1), false, |_| false), None);
        // A version that has nothing to do with it.
        change(&mut topology, |_| {});
        let over = News { seq: Epoch(3), leaving: vec![], moved: moved(2, slots(5, 9), true) };
        assert_eq!(known.news(&topology, node(1), false, |_| true), Some(over));
        assert_eq!(known.news(&topology, node(1), false, |_| true), None);
    }

    #[test]
    fn a_primary_that_hands_over_tells_of_all_its_slots() {
        let (mut topology, mut known) = (topology(), Slots::default());
        known.news(&topology, node(1), false, |_| true);
        let begun = News { seq: Epoch(1), leaving: slots(0, 99), moved: vec![] };
        assert_eq!(known.news(&topology, node(1), true, |_| true), Some(begun));
        change(&mut topology, |t| t.shards[0].primary.node = node(3));
        let over = News { seq: Epoch(2), leaving: vec![], moved: moved(3, slots(0, 99), false) };
        assert_eq!(known.news(&topology, node(1), false, |_| true), Some(over));
    }

    #[test]
    fn slots_that_stay_after_all_are_here_again() {
        let (topology, mut known) = (topology(), Slots::default());
        known.news(&topology, node(1), false, |_| true);
        known.news(&topology, node(1), true, |_| true);
        let over = News { seq: Epoch(1), leaving: vec![], moved: moved(1, slots(0, 99), false) };
        assert_eq!(known.news(&topology, node(1), false, |_| true), Some(over));
    }
}
