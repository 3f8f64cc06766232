//! Slots whose keys are used together again and again move to one shard, by an ordinary migration. From then on their commands run there,
//! and nothing is copied.
//!
//! The groups stand in the directive `cluster-slots-together`, so that `rebalance` keeps them. `router-gather-slots` bounds all of them
//! together.

use crate::env::Env;
use crate::shared::Shared;
use gossip::{Command, Request};
use proto::slot_groups::{self, SlotGroup};
use proto::{ClusterView, FeatureLevel, Mono, NodeId, ShardId, Slot, SlotRange};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// What a run costs beside its copies, in bytes that take as long to copy.
const RUN_BYTES: usize = 16 << 10;
/// Slots move when their runs have cost this much within [`WINDOW`]. Choice: about what a migration of a small slot costs.
const WORTH_BYTES: usize = 4 << 20;
/// Also the time until a move that has failed is asked for again.
const WINDOW: Duration = Duration::from_secs(30);
/// For a move that was asked for to show in the topology.
const DECISION: Duration = Duration::from_millis(500);
/// A key that is used with ever new ones, as that of a common rate limit, must not draw them all to its shard.
pub(super) const GROUP_SLOTS_MAX: usize = 32;
/// Sets of slots that are counted. When there are more, counting begins anew.
const COUNTED_MAX: usize = 4096;
/// How the ids of these migrations begin. Those of operators are drawn whole.
const MIGRATION_MARK: u64 = 0x6a_7e40;
const MARK_SHIFT: u32 = 40;

/// Whether a router has started the migration with this id.
pub(crate) fn has_started(id: u64) -> bool {
    id >> MARK_SHIFT == MIGRATION_MARK
}

/// What one worker's runs on copies have cost.
#[derive(Default)]
pub(super) struct Gathering {
    uses: RefCell<BTreeMap<SlotGroup, Uses>>,
}

struct Uses {
    since: Mono,
    bytes: usize,
    asked: Option<Mono>,
}

impl Gathering {
    /// Counts a run that copies so many bytes from each node. `is_large`: one such run is reason enough. Returns whether the slots are on
    /// their way to one shard.
    pub fn note<E: Env>(
        &self,
        shared: &Shared<E>,
        slots: &SlotGroup,
        bytes: &[(NodeId, usize)],
        is_large: bool,
    ) -> bool {
        let Some(topology) = shared.topology.load_full().filter(|_| slots.len() <= GROUP_SLOTS_MAX) else {
            return false;
        };
        let (now, mut all) = (shared.env.now().mono, self.uses.borrow_mut());
        if all.len() >= COUNTED_MAX {
            all.clear();
        }
        let fresh = || Uses { since: now, bytes: 0, asked: None };
        let uses = all.entry(slots.clone()).or_insert_with(fresh);
        if now.since(uses.asked.unwrap_or(uses.since)) > WINDOW {
            *uses = fresh();
        }
        let is_repeated = uses.bytes > 0;
        uses.bytes += RUN_BYTES + bytes.iter().map(|(_, bytes)| bytes).sum::<usize>();
        let is_worth = is_large || is_repeated && uses.bytes >= WORTH_BYTES;
        // An operator's moves come first.
        if is_worth && uses.asked.is_none() && topology.moves.is_empty() {
            uses.asked = Some(now);
            if !gather(shared, slots, bytes) {
                uses.asked = Some(Mono(now.0.saturating_sub(DECISION.as_micros() as u64)));
            }
        }
        let is_moving = |range: &SlotRange| slots.iter().any(|slot| range.contains(*slot));
        uses.asked.is_some_and(|asked| now.since(asked) < DECISION)
            || topology.moves.iter().flat_map(|mv| &mv.slots).any(is_moving)
    }
}

/// `cluster-slots-together` and `router-gather-slots`
pub(super) fn groups_and_limit<E: Env>(shared: &Shared<E>) -> (Vec<SlotGroup>, usize) {
    let config = shared.config();
    let groups = slot_groups::parse(config.get(slot_groups::DIRECTIVE)).unwrap_or_default();
    (groups, config.get("router-gather-slots").parse().unwrap_or(0))
}

/// Asks the voters for the moves. False: the slots stay where they are.
fn gather<E: Env>(shared: &Shared<E>, slots: &SlotGroup, bytes: &[(NodeId, usize)]) -> bool {
    let (known, slots_max) = groups_and_limit(shared);
    let Some(view) = shared.view.load_full().filter(|view| view.is_ok && view.hints.is_empty()) else {
        return false;
    };
    // An older node would not ask for room (S11).
    if view.lowest_level_of_all() < Some(FeatureLevel::BEST_COPY) {
        return false;
    }
    let Some(plan) = Plan::of(&view, known, slots, bytes, slots_max) else {
        return false;
    };
    let group = slot_groups::to_text(&plan.groups[plan.groups.len() - 1..]);
    shared
        .control
        .note(format!("Slots {group} move to one shard: clients of the router use their keys together"));
    let value = Some(slot_groups::to_text(&plan.groups));
    let moves = plan.moves.into_iter().map(|(from, slots)| Request::MoveStart {
        id: MIGRATION_MARK << MARK_SHIFT | shared.env.rand() >> (u64::BITS - MARK_SHIFT),
        slots: SlotRange::compact(slots),
        from,
        to: plan.to,
    });
    for request in moves.chain([Request::Setting { name: slot_groups::DIRECTIVE.into(), value }]) {
        let answer = |result: Result<_, _>| {
            result
                .err()
                .iter()
                .for_each(|refusal| tracing::info!("Slots stay in several shards for now: {refusal}"));
        };
        shared.control.ask(Command::Decide(request), Box::new(answer));
    }
    true
}

#[derive(PartialEq, Eq, Debug)]
struct Plan {
    /// All of the cluster. The last one is that which moves.
    groups: Vec<SlotGroup>,
    to: ShardId,
    moves: BTreeMap<ShardId, Vec<Slot>>,
}

impl Plan {
    fn of(
        view: &ClusterView,
        known: Vec<SlotGroup>,
        slots: &SlotGroup,
        bytes: &[(NodeId, usize)],
        slots_max: usize,
    ) -> Option<Plan> {
        let (mut groups, joined): (Vec<SlotGroup>, Vec<SlotGroup>) =
            known.into_iter().partition(|group| group.is_disjoint(slots));
        let earlier: BTreeSet<Slot> = joined.into_iter().flatten().collect();
        let group = slots | &earlier;
        if group.len() > GROUP_SLOTS_MAX
            || group.len() + groups.iter().map(SlotGroup::len).sum::<usize>() > slots_max
        {
            return None;
        }
        // The largest values stay. Routers that count at the same time choose alike, so sizes count by their order of magnitude.
        let rank = |slot: &&Slot| {
            let owner = view.owner(**slot).map(|node| node.id);
            let bytes = bytes.iter().find(|(node, _)| Some(*node) == owner).map_or(0, |(_, bytes)| *bytes);
            (
                (bytes >> 20).checked_ilog(4),
                earlier.contains(slot),
                Slot::of_key(&slot.number().to_le_bytes()),
            )
        };
        let to = view.owner(*group.iter().max_by_key(rank)?)?.shard;
        let mut moves: BTreeMap<ShardId, Vec<Slot>> = BTreeMap::new();
        for slot in &group {
            let owner = view.owner(*slot)?;
            if owner.shard == to {
                continue;
            }
            // A shard without slots would be one that an operator has emptied.
            if owner.slots.iter().flat_map(|range| range.iter()).all(|own| group.contains(&own)) {
                return None;
            }
            moves.entry(owner.shard).or_default().push(*slot);
        }
        groups.push(group);
        (!moves.is_empty()).then_some(Plan { groups, to, moves })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::Epoch;
    use proto::view::NodeView;

    fn slots(text: &str) -> SlotGroup {
        slot_groups::parse(text).unwrap().remove(0)
    }

    /// Node 1 has the slots 0 to 99, node 2 those to 199, and node 3 the slot 200.
    fn plan(
        known: &str,
        used: &str,
        bytes: &[(u8, usize)],
        slots_max: usize,
    ) -> Option<(String, u8, Vec<u16>)> {
        let node = |number: u8, first: u16, last: u16| {
            let range = SlotRange::new(Slot::new(first).unwrap(), Slot::new(last).unwrap()).unwrap();
            NodeView { shard: ShardId([number; 20]), ..NodeView::primary(NodeId([number; 20]), vec![range]) }
        };
        let view = ClusterView::new(
            Epoch(1),
            NodeId([1; 20]),
            vec![node(1, 0, 99), node(2, 100, 199), node(3, 200, 200)],
        );
        let bytes = Vec::from_iter(bytes.iter().map(|(node, bytes)| (NodeId([*node; 20]), *bytes)));
        let plan = Plan::of(&view, slot_groups::parse(known).unwrap(), &slots(used), &bytes, slots_max)?;
        let moved = plan.moves.values().flatten().map(|slot| slot.number()).collect();
        Some((slot_groups::to_text(&plan.groups), plan.to.0[0], moved))
    }

    #[test]
    fn the_largest_values_stay_and_else_an_earlier_group() {
        assert_eq!(plan("", "1,101", &[(1, 10), (2, 5 << 20)], 9), Some(("1,101".into(), 2, vec![1])));
        assert_eq!(plan("", "1,101", &[(1, 5 << 20), (2, 10)], 9), Some(("1,101".into(), 1, vec![101])));
        assert_eq!(plan("1,2 7,8", "1,101", &[(2, 900)], 9), Some(("7,8 1,2,101".into(), 1, vec![101])));
    }

    #[test]
    fn nothing_moves_beyond_the_bound_or_out_of_a_shard_of_one_slot() {
        assert_eq!(plan("7,8", "1,101", &[], 3), None);
        assert_eq!(plan("", "1,101", &[], 0), None);
        assert_eq!(plan("", "1,200", &[(1, 5 << 20)], 9), None);
    }
}
