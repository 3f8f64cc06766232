//! What the loss of some nodes would do: to the data, to the slots, and to the majority.

use super::{Report, Severity};
use proto::{NodeId, Slot};

impl Report<'_> {
    pub(super) fn loss(&mut self, whose: &str, lost: &[NodeId]) {
        if lost.is_empty() {
            self.add(Severity::Notice, "unknown", whose, format!("There is no node in {whose}"));
            return;
        }
        let before = self.found.len();
        let can_decide = self.majority_without(whose, lost);
        let mut moving = 0;
        for shard in self.topo.shards.iter().filter(|s| self.topo.has_slots(s.id)) {
            let slots = self.topo.slots_text(shard.id);
            let subject = format!("slots {slots}");
            let is_left = |m: &&NodeId| !lost.contains(m) && self.core.membership().is_online(**m);
            let left: Vec<NodeId> = shard.members.iter().filter(is_left).copied().collect();
            let is_led = lost.contains(&shard.primary.node);
            let heirs = left.iter().filter(|m| self.core.unable(shard, **m).is_none()).count();
            if left.is_empty() {
                let text = format!(
                    "Slots {slots} have no copy elsewhere: their keys are out of reach until {whose} is back"
                );
                self.add(Severity::Error, "last-copy", &subject, text);
            } else if is_led && heirs == 0 {
                let text = format!("No node could serve slots {slots}: {}", self.why_unable(shard, &left));
                self.add(Severity::Error, "no-candidate", &subject, text);
            } else if is_led {
                moving += self.topo.slots_of(shard.id).iter().map(|r| r.iter().count()).sum::<usize>();
            } else if left.len() == 1 && shard.members.len() > 1 {
                let text = format!("Slots {slots} would have one copy left");
                self.add(Severity::Warning, "one-copy-left", &subject, text);
            }
        }
        if moving > 0 && can_decide {
            let longest = self.core.longest_wait(self.topo);
            let text = format!(
                "{moving} of {} slots would be without service for up to {:.1} s, until other nodes are primaries",
                Slot::COUNT,
                longest.as_secs_f64() * 1.2
            );
            self.add(Severity::Notice, "failover", whose, text);
        }
        if self.found[before..].iter().all(|f| f.severity > Severity::Error) {
            let text = format!("The cluster survives the loss of {whose}: no slot and no majority is lost");
            self.add(Severity::Ok, "survives", whose, text);
        }
    }

    fn majority_without(&mut self, whose: &str, lost: &[NodeId]) -> bool {
        let (count, needed) = (self.topo.voters.len(), self.topo.majority());
        let is_left = |v: &NodeId| !lost.contains(v) && self.core.membership().is_online(*v);
        let left = self.topo.voters.iter().filter(|v| is_left(&v.node)).count();
        if left < needed {
            let text = format!(
                "{left} of {count} voters would be left, and a majority is {needed}: no node could take the place of a primary"
            );
            self.add(Severity::Error, "no-majority", whose, text);
        }
        left >= needed
    }
}
