//! Groups of slots that are no longer written make room for others ([`super::gather`]). Their primary takes them out of
//! `cluster-slots-together` when `router-gather-slots` is nearly used up. No slot moves for that.

use super::gather::{GROUP_SLOTS_MAX, groups_and_limit};
use crate::env::Env;
use crate::shared::Shared;
use gossip::{Command, Request};
use proto::slot_groups::{self, SlotGroup};
use proto::{ClusterView, Mono, Slot};
use std::collections::BTreeMap;
use std::time::Duration;

/// Between two looks. A group that had no write between them is unused. Choice: a group that is forgotten too early only has to be
/// gathered again after a rebalance.
const PERIOD: Duration = Duration::from_secs(600);

/// The groups of this node at the last look, with the counts of their slots' writes.
#[derive(Default)]
pub(crate) struct UnusedGroups {
    looked: Mono,
    writes: BTreeMap<SlotGroup, u64>,
}

impl UnusedGroups {
    pub fn is_due(&self, now: Mono) -> bool {
        now.since(self.looked) >= PERIOD
    }

    /// Under the global lock.
    pub fn expire<E: Env>(&mut self, shared: &Shared<E>, view: &ClusterView, now: Mono) {
        self.looked = now;
        let writes_of = |slot: &Slot| {
            view.owner(*slot).filter(|owner| owner.id == view.myself)?;
            Some(u64::from(shared.engine.keyspace.lock(*slot)?.state().writes))
        };
        let (mut groups, slots_max) = groups_and_limit(shared);
        let unused = self.take_unused(&mut groups, slots_max, |group| group.iter().map(writes_of).sum());
        if unused.is_empty() {
            return;
        }
        let unused = slot_groups::to_text(&unused);
        shared.control.note(format!("Slots {unused} need not stay together any more: nobody writes to them"));
        let request = Request::Setting {
            name: slot_groups::DIRECTIVE.into(),
            value: Some(slot_groups::to_text(&groups)),
        };
        // If this fails, the next look asks again.
        shared.control.ask(Command::Decide(request), Box::new(|_| {}));
    }

    /// `writes_of` gives `None` for a group that is in use, or not of this node.
    fn take_unused(
        &mut self,
        groups: &mut Vec<SlotGroup>,
        slots_max: usize,
        writes_of: impl Fn(&SlotGroup) -> Option<u64>,
    ) -> Vec<SlotGroup> {
        let now = groups.iter().filter_map(|group| Some((group.clone(), writes_of(group)?))).collect();
        let before = std::mem::replace(&mut self.writes, now);
        if slots_max == 0 || groups.iter().map(SlotGroup::len).sum::<usize>() + GROUP_SLOTS_MAX <= slots_max {
            return Vec::new();
        }
        groups
            .extract_if(.., |group| before.contains_key(group) && before.get(group) == self.writes.get(group))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first group is written between the looks, the second is not, and the third is of another node.
    fn left_after(looks: u64, slots_max: usize) -> String {
        let (mut unused, mut groups) = (UnusedGroups::default(), slot_groups::parse("0,7 1,8 2,9").unwrap());
        for look in 0..looks {
            unused.take_unused(&mut groups, slots_max, |group| {
                [Some(look), Some(5), None][group.first()?.index()]
            });
        }
        slot_groups::to_text(&groups)
    }

    #[test]
    fn a_group_without_writes_goes_when_room_is_short() {
        assert_eq!(left_after(2, 8), "0,7 2,9");
        for (looks, slots_max) in [(1, 8), (2, 256), (2, 0)] {
            assert_eq!(left_after(looks, slots_max), "0,7 1,8 2,9");
        }
    }
}
