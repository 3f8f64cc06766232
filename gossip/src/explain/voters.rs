//! Whether the cluster can decide, and what would end that.

use super::{Report, Severity};
use proto::NodeId;
use std::collections::BTreeMap;

impl Report<'_> {
    pub(super) fn voters(&mut self) {
        let (topo, core) = (self.topo, self.core);
        if topo.seal.is_some() {
            let text = "This node is joining another cluster and serves nothing meanwhile";
            self.add(Severity::Error, "joining", "cluster", text);
            return;
        }
        if topo.removed_at().is_some() {
            let text = "This node was removed from its cluster by CLUSTER FORGET. It keeps its data and serves nothing";
            self.add(Severity::Error, "removed", "cluster", text).remedy = "CLUSTER RESET".into();
            return;
        }
        let (count, needed) = (topo.voters.len(), topo.majority());
        let silent: Vec<NodeId> = topo.voters.iter().filter(|v| !core.can_vote(v)).map(|v| v.node).collect();
        let answering = count - silent.len();
        let restored =
            Vec::from_iter(silent.iter().copied().filter(|node| core.membership().is_online(*node)));
        if answering < needed && restored.len() == silent.len() {
            let text = format!(
                "{answering} of {count} votes count; {needed} are needed. {} run on restored or new files, and have lost their votes. \
                 Send CLUSTER FAILOVER TAKEOVER to one of them",
                self.names(&restored)
            );
            self.add(Severity::Error, "no-majority", "cluster", text).remedy =
                "CLUSTER FAILOVER TAKEOVER".into();
        } else if answering < needed {
            let text = format!(
                "{answering} of {count} voters answer; {needed} are needed. No node can take the place of a primary that fails. \
                 {} must come back. If they run, this node is cut off: check the network, cluster-secret and TLS. \
                 If they are lost for good, send CLUSTER FAILOVER TAKEOVER to a node that is to go on",
                self.names(&silent)
            );
            self.add(Severity::Error, "no-majority", "cluster", text).remedy =
                "CLUSTER FAILOVER TAKEOVER".into();
        } else if core.leader().is_none() {
            let text = format!(
                "The {count} voters are choosing a leader, which takes about {} ms",
                core.times().election.as_millis() * 2
            );
            self.add(Severity::Error, "no-leader", "cluster", text);
        } else if count < 3 && topo.members.len() > 1 {
            let text = format!(
                "{} decides for the cluster alone: if it fails, no other node can take its place. With three nodes there are three \
                 voters. A small node without data is enough",
                self.topo.place_of(topo.voters[0].node)
            );
            self.add(Severity::Warning, "one-voter", "cluster", text).remedy =
                format!("shoal-cli cluster add-node HOST:PORT {}", self.here());
        } else if count >= 3 && answering == needed {
            let text = format!(
                "{answering} of {count} voters answer: if one more fails, no failover is possible. {} should come back",
                self.names(&silent)
            );
            self.add(Severity::Warning, "last-majority", "cluster", text);
        }
        self.zones_of_voters();
        self.time_outs();
    }

    /// P5
    fn zones_of_voters(&mut self) {
        let (count, needed) = (self.topo.voters.len(), self.topo.majority());
        let mut zones: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.topo.members.iter().filter(|m| !m.address.zone.is_empty()) {
            *zones.entry(&member.address.zone).or_default() +=
                usize::from(self.topo.has_voter_node(member.id));
        }
        let crowded = zones.iter().find(|(_, voters)| count - **voters < needed);
        let Some((zone, voters)) = crowded.filter(|_| count >= 3 && zones.len() > 1) else { return };
        let unwanted = self.core.should_not_vote(self.now, self.topo);
        let mut elsewhere = self.topo.members.iter().filter(|m| m.address.zone != **zone);
        let (more, remedy) = if elsewhere.all(|m| unwanted.contains(&m.id)) {
            (
                ". Nodes of other regions vote only if that is asked for (P6)",
                "CONFIG SET cluster-across-regions yes",
            )
        } else if zones.len() == 2 {
            (
                ". Two zones cannot survive the loss of either: put a node into a third one. It needs no data",
                "",
            )
        } else {
            (". Voters move to other zones by themselves while all nodes answer", "")
        };
        let text =
            format!("{voters} of {count} voters are in zone {zone}: its loss stops all failovers{more}");
        self.add(Severity::Warning, "one-zone", &format!("zone {zone}"), text).remedy = remedy.into();
    }

    /// Voters promise primaries as long a lease as their own time-out says.
    fn time_outs(&mut self) {
        let Some(longest) = self.topo.longest_promise() else { return };
        let own = self.core.times().wait;
        if longest > own * 2 {
            let text = format!(
                "Another node has cluster-node-timeout {} ms, this one {} ms: after a crash the shards wait for the longer one",
                longest.as_millis(),
                own.as_millis()
            );
            self.add(Severity::Notice, "time-outs-differ", "cluster", text).remedy =
                "CONFIG SET cluster-node-timeout MS".into();
        }
    }
}
