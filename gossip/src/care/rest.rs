//! Which members rest: a setting of the topology names each, so that a new leader goes on where the last one ended.

use super::Vitals;
use crate::topology::Topology;
use proto::{NodeId, WallMs};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

const CARE: &str = "cluster-care-";
const DRAIN_NODE: &str = "cluster-drain-node-";
const DRAIN_ZONE: &str = "cluster-drain-zone-";

/// What care has decided about a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rest {
    /// It rests; else it has come back, and this is kept for a day in case it falls ill again (V8).
    pub is_resting: bool,
    pub since: WallMs,
    /// How long it must be well before it comes back.
    pub trial: Duration,
    pub ills: Vitals,
}

impl fmt::Display for Rest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_resting { "rests" } else { "well" };
        write!(f, "{state} {} {} {}", self.since.0, self.trial.as_millis(), self.ills.0)
    }
}

impl FromStr for Rest {
    type Err = ();
    fn from_str(text: &str) -> Result<Rest, ()> {
        let mut words = text.split(' ');
        let is_resting = match words.next() {
            Some("rests") => true,
            Some("well") => false,
            _ => return Err(()),
        };
        let mut number = || words.next().and_then(|word| word.parse::<u64>().ok()).ok_or(());
        let (since, trial_ms, ills) = (number()?, number()?, number()?);
        let since = WallMs(i64::try_from(since).map_err(|_| ())?);
        Ok(Rest { is_resting, since, trial: Duration::from_millis(trial_ms), ills: Vitals(ills) })
    }
}

pub(super) fn care_setting(node: NodeId) -> String {
    format!("{CARE}{node}")
}

/// What an operator drains.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Drained {
    Node(NodeId),
    Zone(String),
}

/// The setting that drains a node or a zone.
pub fn drain_setting(what: &Drained) -> String {
    match what {
        Drained::Node(node) => format!("{DRAIN_NODE}{node}"),
        Drained::Zone(zone) => format!("{DRAIN_ZONE}{zone}"),
    }
}

impl Topology {
    pub fn care_of(&self, node: NodeId) -> Option<Rest> {
        self.setting(&care_setting(node))?.parse().ok()
    }
    /// Whether an operator drains this member, or its zone.
    pub fn is_drained(&self, node: NodeId) -> bool {
        let zone = self.zone_of(node);
        let is_named = |what: &Drained| self.setting(&drain_setting(what)).is_some();
        is_named(&Drained::Node(node)) || !zone.is_empty() && is_named(&Drained::Zone(zone.into()))
    }
    /// Whether this member should hold no role: it is the last to become primary, and does not vote if others can.
    pub fn rests(&self, node: NodeId) -> bool {
        self.is_drained(node) || self.care_of(node).is_some_and(|rest| rest.is_resting)
    }
    /// All that rest.
    pub fn resting(&self) -> Vec<NodeId> {
        let is_mark = |name: &str| [CARE, DRAIN_NODE, DRAIN_ZONE].iter().any(|mark| name.starts_with(mark));
        if !self.settings.iter().any(|(name, _)| is_mark(name)) {
            return Vec::new();
        }
        self.members.iter().map(|m| m.id).filter(|id| self.rests(*id)).collect()
    }
    /// What operators drain, with its members.
    pub fn drained(&self) -> Vec<(Drained, Vec<NodeId>)> {
        let members = |is_meant: &dyn Fn(NodeId) -> bool| {
            self.members.iter().map(|m| m.id).filter(|id| is_meant(*id)).collect::<Vec<_>>()
        };
        let of = |name: &str| {
            if let Some(zone) = name.strip_prefix(DRAIN_ZONE) {
                return Some((Drained::Zone(zone.into()), members(&|id| self.zone_of(id) == zone)));
            }
            let id = name.strip_prefix(DRAIN_NODE)?;
            let found = members(&|node| node.to_string() == id);
            Some((Drained::Node(*found.first()?), found))
        };
        self.settings.iter().filter_map(|(name, _)| of(name)).collect()
    }
    /// Nobody cares for who has left.
    pub(crate) fn forget_care(&mut self) {
        let members: Vec<String> = self.members.iter().map(|m| m.id.to_string()).collect();
        let names_nobody = |name: &str| {
            let node = [CARE, DRAIN_NODE, crate::quorum::PASSED_OVER]
                .iter()
                .find_map(|prefix| name.strip_prefix(prefix));
            node.is_some_and(|node| !members.iter().any(|m| m == node))
        };
        self.settings.retain(|(name, _)| !names_nobody(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::tests::{cluster, node};

    #[test]
    fn a_rest_is_read_as_it_was_written() {
        let trial = Duration::from_secs(60);
        for is_resting in [true, false] {
            let rest = Rest { is_resting, since: WallMs(5), trial, ills: Vitals::DISK_FULL };
            assert_eq!(rest.to_string().parse(), Ok(rest));
        }
        for text in ["", "rests", "rests 1 2", "sleeps 1 2 3", "rests -1 2 3"] {
            assert_eq!(text.parse::<Rest>(), Err(()), "{text}");
        }
    }

    #[test]
    fn members_of_a_drained_zone_rest() {
        let mut topo = cluster(&[&[1, 2]], &[1]);
        topo.members[0].address.zone = "eu/a".into();
        assert!(!topo.rests(node(1)));
        topo.settings.push((drain_setting(&Drained::Zone("eu/a".into())), "1".into()));
        assert!(topo.rests(node(1)) && !topo.rests(node(2)));
        assert_eq!(topo.drained(), [(Drained::Zone("eu/a".into()), vec![node(1)])]);
        topo.settings[0] = (drain_setting(&Drained::Node(node(2))), "1".into());
        assert!(!topo.rests(node(1)) && topo.rests(node(2)));
    }

    #[test]
    fn who_has_left_is_not_cared_for() {
        let mut topo = cluster(&[&[1, 2]], &[1]);
        topo.settings.push((care_setting(node(2)), "well 1 1 1".into()));
        topo.settings.push((care_setting(node(3)), "well 1 1 1".into()));
        topo.forget_care();
        assert_eq!(topo.settings.len(), 1);
        assert!(!topo.rests(node(2)) && topo.care_of(node(2)).is_some());
    }
}
