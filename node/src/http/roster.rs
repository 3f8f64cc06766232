//! Which nodes ran when, and which hosts had which addresses, as this node saw it in the last day.
//!
//! A node takes its history with it when it ends. The roster tells which sums lack a node. It also tells which host an
//! address in an old event was, since pods change their addresses.

use super::json;
use proto::view::{ClusterView, Health};
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

/// See the module's head. Times are Unix times in seconds.
#[derive(Default)]
pub struct Roster {
    /// By node id: the times in which it was online, the oldest first.
    spans: BTreeMap<String, VecDeque<RangeInclusive<i64>>>,
    /// By `ip:port` and `hostname:port`: when the host last had that address.
    names: BTreeMap<(String, String), i64>,
    last_look_s: Option<i64>,
}

impl Roster {
    /// Notes the present members. It is called once a second.
    pub fn note(&mut self, view: &ClusterView, now_s: i64) {
        // A node that is only suspected probably runs.
        let members = view.nodes.iter().map(|node| (node.id.to_string(), node.health != Health::Failed));
        self.note_members(members.collect(), now_s);
        for node in view.nodes.iter().filter(|node| !node.hostname.is_empty() && !node.ip.is_empty()) {
            let port = node.client_port(false);
            self.note_name(format!("{}:{port}", node.ip), format!("{}:{port}", node.hostname), now_s);
        }
    }

    /// `members`: each id, and whether that node is online.
    pub fn note_members(&mut self, members: Vec<(String, bool)>, now_s: i64) {
        if self.last_look_s.is_some_and(|last_s| last_s > now_s) {
            // The clock was set back. Times that come again are noted again.
            self.spans.values_mut().for_each(|spans| spans.retain(|span| *span.start() <= now_s));
        }
        // A cluster that is there at the first look has run before, for a time that is not known.
        let has_run_before = self.last_look_s.is_none() && members.len() > 1;
        for (id, _) in members.into_iter().filter(|(_, is_online)| *is_online || has_run_before) {
            let spans = self.spans.entry(id).or_default();
            let is_full = spans.len() == SPANS_MAX;
            match spans.back_mut() {
                Some(span) if is_full || Some(*span.end()) >= self.last_look_s => {
                    *span = *span.start()..=now_s;
                }
                _ => spans.push_back(if has_run_before { i64::MIN } else { now_s }..=now_s),
            }
        }
        self.spans.retain(|_, spans| {
            spans.retain(|span| *span.end() > now_s - KEPT_S);
            !spans.is_empty()
        });
        self.names.retain(|_, until_s| *until_s > now_s - KEPT_S);
        self.last_look_s = Some(now_s);
    }

    fn note_name(&mut self, address: String, name: String, now_s: i64) {
        self.names.insert((address, name), now_s);
        if self.names.len() > NAMES_MAX {
            let oldest_s = self.names.values().min().copied();
            self.names.retain(|_, until_s| Some(*until_s) != oldest_s);
        }
    }

    /// The ids of the nodes that were online at some time of the `step_s` seconds from `from_s` on.
    pub fn online(&self, from_s: i64, step_s: i64) -> impl Iterator<Item = &str> {
        let overlaps =
            move |span: &RangeInclusive<i64>| *span.start() < from_s + step_s && *span.end() >= from_s;
        self.spans.iter().filter(move |(_, spans)| spans.iter().any(overlaps)).map(|(id, _)| id.as_str())
    }

    /// Appends a JSON list of objects with `address`, `name` and `until`.
    pub fn write_names(&self, out: &mut String) {
        json::list(self.names.iter(), '[', ']', out, |((address, name), until_s), out| {
            out.push_str("{\"address\":");
            json::text(address, out);
            out.push_str(",\"name\":");
            json::text(name, out);
            out.push_str(&format!(",\"until\":{until_s}}}"));
        });
    }
}

/// As far as the charts go back.
const KEPT_S: i64 = 24 * 3600;
/// Of one node. Beyond that the last span grows, so the node counts as online in between. Choice: a failure every 20 minutes.
const SPANS_MAX: usize = 72;
/// Beyond that the oldest names go. Choice: ten rollouts of 100 nodes.
const NAMES_MAX: usize = 1000;

#[cfg(test)]
mod tests {
    use super::*;

    fn look(roster: &mut Roster, now_s: i64, members: &[(&str, bool)]) {
        roster.note_members(members.iter().map(|(id, is)| (id.to_string(), *is)).collect(), now_s);
    }
    fn online(roster: &Roster, from_s: i64, step_s: i64) -> String {
        roster.online(from_s, step_s).collect()
    }

    #[test]
    fn a_node_is_expected_only_while_it_is_online() {
        let mut roster = Roster::default();
        look(&mut roster, 10, &[("a", true)]);
        for (now_s, is_online) in [(11, true), (12, true), (13, false), (14, false), (15, true)] {
            look(&mut roster, now_s, &[("a", true), ("b", is_online)]);
        }
        let seconds = [9, 10, 11, 12, 13, 14, 15].map(|second| online(&roster, second, 1));
        assert_eq!(seconds, ["", "a", "ab", "ab", "a", "a", "ab"]);
        assert_eq!(online(&roster, 10, 10), "ab");
        look(&mut roster, 15 + KEPT_S, &[("a", true)]);
        assert_eq!(online(&roster, 15, 1), "a");
    }

    #[test]
    fn the_members_at_the_start_have_run_before() {
        let mut roster = Roster::default();
        look(&mut roster, 10, &[("a", true), ("b", false)]);
        look(&mut roster, 11, &[("a", true), ("b", false)]);
        assert_eq!([online(&roster, 0, 1), online(&roster, 11, 1)], ["ab", "a"]);
    }

    #[test]
    fn a_host_keeps_its_former_address() {
        let (mut roster, mut out) = (Roster::default(), String::new());
        for (address, now_s) in [("10.0.0.1:1", 5), ("10.0.0.1:1", 6), ("10.0.0.2:1", 7)] {
            roster.note_name(address.into(), "a:1".into(), now_s);
        }
        roster.write_names(&mut out);
        let both = r#"[{"address":"10.0.0.1:1","name":"a:1","until":6},{"address":"10.0.0.2:1","name":"a:1","until":7}]"#;
        assert_eq!(out, both);
    }
}
