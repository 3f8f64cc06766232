//! CLUSTER EXPLAIN: what is wrong or one fault away from it, why it is so, and what helps. The leader answers, since it
//! alone knows which votes and positions are missing. Without a leader each node says what it sees.
//!
//! Invariant: it reads the functions that decide, so that it cannot say otherwise than they do.

mod hosts;
mod loss;
mod shards;
mod unserved;
mod voters;

pub(crate) use shards::Stage;
pub use unserved::unserved;

use crate::care::Drained;
use crate::core::Core;
use crate::topology::Topology;
use proto::{Mono, NodeId, Now, ShardId, Slot};
use rkyv::{Archive, Deserialize, Serialize};

/// What is asked.
#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub enum Question {
    /// All that is wrong.
    All,
    /// Why this shard has this primary, and who could follow.
    Shard(ShardId),
    /// What the loss of this node would do.
    LossOfNode(NodeId),
    LossOfZone(String),
}

/// How much it matters. The gravest first.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u8)]
pub enum Severity {
    /// Clients are not served, or the cluster cannot decide.
    Error = 0,
    /// One more fault would have such consequences.
    Warning = 1,
    Notice = 2,
    Ok = 3,
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Severity::Error => "error",
            Severity::Warning => "warning",
            Severity::Notice => "notice",
            Severity::Ok => "ok",
        }
    }
}

/// One thing that is so.
#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    pub severity: Severity,
    /// For programs; it never changes its meaning.
    pub code: String,
    /// Slots, a node, a zone or `cluster`.
    pub subject: String,
    /// A sentence for people.
    pub text: String,
    /// Since when, in Unix ms; 0: not known.
    pub since_ms: i64,
    /// A command that helps; empty if none does.
    pub remedy: String,
}

/// There is nothing else to say.
const WELL: &str = "well";
/// Findings of one answer; the gravest are kept.
const FINDINGS_MAX: usize = 200;

/// Collects findings.
struct Report<'a> {
    core: &'a Core,
    topo: &'a Topology,
    now: Now,
    found: Vec<Finding>,
}

impl Core {
    /// What this node can say to it. The leader knows most.
    pub fn explain(&self, now: Now, question: &Question) -> Vec<Finding> {
        self.report(now, Vec::new(), |report| report.answer(question))
    }

    /// What the leader has said, with what this node alone knows.
    pub fn explain_more(&self, now: Now, found: Vec<Finding>) -> Vec<Finding> {
        self.report(now, found, |report| {
            report.own_process();
            report.own_shard();
            report.own_links();
        })
    }

    fn report(&self, now: Now, found: Vec<Finding>, add: impl FnOnce(&mut Report)) -> Vec<Finding> {
        let mut report = Report { core: self, topo: &self.record.topology, now, found };
        add(&mut report);
        let mut found = report.found;
        found.sort_by_key(|finding| finding.severity);
        if found.first().is_some_and(|f| f.severity <= Severity::Warning) {
            found.retain(|f| f.code != WELL);
        }
        found.truncate(FINDINGS_MAX);
        found
    }
}

impl Report<'_> {
    fn answer(&mut self, question: &Question) {
        match question {
            Question::All => {
                self.hosts();
                self.voters();
                self.members();
                self.own_links();
                self.shards();
                self.drains();
                if self.found.is_empty() {
                    self.without_findings();
                }
            }
            Question::Shard(id) => {
                if let Some(at) = self.topo.shards.iter().position(|s| s.id == *id) {
                    self.shard(at);
                    self.roles(&self.topo.shards[at]);
                }
            }
            Question::LossOfNode(node) => self.loss(&self.topo.place_of(*node), &[*node]),
            Question::LossOfZone(zone) => {
                let there = self.topo.members.iter().filter(|m| m.address.zone == *zone);
                let there: Vec<NodeId> = there.map(|m| m.id).collect();
                self.loss(&format!("zone {zone}"), &there);
            }
        }
    }

    fn without_findings(&mut self) {
        if self.topo.members.len() > 1 {
            let text =
                "Nothing is wrong: all slots are served, and the cluster can replace any primary that fails";
            self.add(Severity::Ok, WELL, "cluster", text);
            return;
        }
        let text = format!(
            "This is the only node of its cluster, so nothing replaces it if it fails. It serves {} of {} slots",
            self.topo.slots_assigned(),
            Slot::COUNT
        );
        self.add(Severity::Notice, "one-node", "cluster", text);
    }

    fn add(
        &mut self,
        severity: Severity,
        code: &str,
        subject: &str,
        text: impl Into<String>,
    ) -> &mut Finding {
        let (code, subject) = (code.to_string(), subject.to_string());
        let mut text = text.into();
        // A sentence may begin with a zone or with slots.
        text[..1].make_ascii_uppercase();
        self.found.push(Finding { severity, code, subject, text, since_ms: 0, remedy: String::new() });
        self.found.last_mut().expect("just added")
    }
    /// When that was, by the clock on the wall.
    fn wall_ms(&self, at: Mono) -> i64 {
        self.now.wall.0 - self.now.mono.since(at).as_millis() as i64
    }
    fn names(&self, nodes: &[NodeId]) -> String {
        let names: Vec<String> = nodes.iter().map(|n| self.topo.place_of(*n)).collect();
        names.join(", ")
    }
    /// An address for commands of the tool.
    fn here(&self) -> String {
        self.topo.place_of(self.core.id())
    }

    /// Members that do not answer, or are no full members yet, and nodes that are ill.
    fn members(&mut self) {
        for member in &self.topo.members {
            let name = self.topo.place_of(member.id);
            if let Some(at) = self.core.membership().failed_since(member.id) {
                let since = self.wall_ms(at);
                let led = self.core.shard_of(member.id).filter(|shard| shard.primary.node == member.id);
                let mut remedy = String::new();
                if self.core.has_quorum() && !led.is_some_and(|shard| self.topo.has_slots(shard.id)) {
                    remedy = format!("shoal-cli cluster del-node {} {}", self.here(), member.id);
                }
                let text = format!("{name} does not answer. Start it, or remove it if it is lost for good");
                let finding = self.add(Severity::Warning, "node-down", &name, text);
                (finding.since_ms, finding.remedy) = (since, remedy);
            }
            if self.topo.is_guest(member.id) {
                let text =
                    format!("{name} joined by itself and may decide nothing until a member agrees to it");
                let address = &member.address;
                let remedy = format!("CLUSTER MEET {} {}", address.ip, address.port);
                self.add(Severity::Notice, "guest", &name, text).remedy = remedy;
            }
            if let Some(rest) = self.topo.care_of(member.id).filter(|rest| rest.is_resting) {
                let text = format!(
                    "{name} rests, since {}. It takes roles again when it has been well for {} s (V8)",
                    rest.ills.describe(),
                    rest.trial.as_secs()
                );
                self.add(Severity::Notice, "resting", &name, text).since_ms = rest.since.0;
            }
        }
        for (node, text) in self.core.told_of_ills() {
            let led = self.topo.shard_of(node).filter(|shard| shard.primary.node == node);
            let heir = led.and_then(|shard| self.core.heir(shard, None));
            let remedy = heir.map(|heir| format!("shoal-cli cluster failover {}", self.topo.place_of(heir)));
            self.add(Severity::Warning, "ill", &self.topo.place_of(node), text).remedy =
                remedy.unwrap_or_default();
        }
        if self.core.is_leader() && self.core.is_braked() {
            let text =
                "More than a third of the nodes are ill or silent: the cluster heals nothing by itself (V7)";
            self.add(Severity::Warning, "brake", "cluster", text);
        }
    }

    /// Only the two ends know that a link is cut while the rest of the network works.
    fn own_links(&mut self) {
        for peer in self.core.membership().unlinked() {
            let mut ends = [self.here(), self.topo.place_of(peer)];
            ends.sort();
            let subject = ends.join(" and ");
            if self.found.iter().all(|finding| finding.subject != subject) {
                let text = format!(
                    "{subject} do not reach each other on the cluster bus, although other nodes reach both. Check the network and the \
                     firewall between them"
                );
                self.add(Severity::Warning, "link-down", &subject, text);
            }
        }
    }

    /// How far operators have come with emptying nodes and zones.
    fn drains(&mut self) {
        for (what, members) in self.topo.drained() {
            let subject = match &what {
                Drained::Node(node) => self.topo.place_of(*node),
                Drained::Zone(zone) => format!("zone {zone}"),
            };
            let led =
                |s: &&crate::topology::Shard| members.contains(&s.primary.node) && self.topo.has_slots(s.id);
            let shards: Vec<_> = self.topo.shards.iter().filter(led).collect();
            let stuck = shards.iter().find(|s| self.core.heir(s, None).is_none());
            let votes = self.topo.voters.iter().filter(|v| members.contains(&v.node)).count();
            let can_vote_elsewhere =
                votes > 0 && self.core.is_leader() && !self.core.voter_pool(self.now).is_empty();
            if let Some(shard) = stuck {
                let slots = self.topo.slots_text(shard.id);
                let text = format!(
                    "{subject} cannot be drained: no healthy replica elsewhere can take slots {slots}. Add one"
                );
                let remedy = self.one_more_replica(shard);
                self.add(Severity::Error, "drain-blocked", &subject, text).remedy = remedy;
            } else if !shards.is_empty() || can_vote_elsewhere {
                let text = format!(
                    "{subject} is being drained. Left there: {}, {}",
                    count(shards.len(), "primary", "primaries"),
                    count(votes, "voter", "voters")
                );
                self.add(Severity::Notice, "draining", &subject, text);
            } else {
                let rest = if votes > 0 { ". It still votes, since no other node can" } else { "" };
                let text = format!("{subject} is drained: no client needs it{rest}");
                self.add(Severity::Notice, "drained", &subject, text);
            }
        }
    }
}

fn count(number: usize, one: &str, more: &str) -> String {
    format!("{number} {}", if number == 1 { one } else { more })
}
