//! How a node knows that it lacks no change, and how a change knows that no node serves without it.
//!
//! A node serves for a node timeout after it has asked the voters, if a majority knew no later version than its own. Voters
//! remember whom they have confirmed. A change is answered when a majority has it in force, and each node that one of these has
//! confirmed with an earlier version has it too, or has run out of time. The two majorities have a voter in common.

use super::calls::{STATUS, parsed, word};
use super::list::Words;
use super::{Sharer, TICK};
use crate::env::Env;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use proto::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// What a node answers to the number of a version.
pub struct Status {
    pub has_directive: bool,
    /// It knows no later version.
    pub is_latest: bool,
    /// It has this version or a later one in force.
    is_in_force: bool,
    /// Nodes that may still serve with an earlier one, since it has confirmed that.
    behind: Vec<NodeId>,
}

impl Status {
    pub fn words(&self) -> Words {
        let flags = [self.has_directive, self.is_latest, self.is_in_force].map(word);
        flags.into_iter().chain(self.behind.iter().map(word)).collect()
    }

    fn parse(words: &[Vec<u8>]) -> Option<Status> {
        let [has_directive, is_latest, is_in_force, behind @ ..] = words else { return None };
        Some(Status {
            has_directive: parsed(has_directive)?,
            is_latest: parsed(is_latest)?,
            is_in_force: parsed(is_in_force)?,
            behind: behind.iter().map(|id| NodeId::from_hex(id)).collect::<Option<_>>()?,
        })
    }
}

impl<E: Env> Sharer<E> {
    /// A node that starts has forgotten whom it confirmed, so it counts all members for a node timeout.
    pub(super) fn assume_all_confirmed(&self) {
        let until = self.now() + self.node_timeout();
        self.confirmed.replace(self.members().into_iter().map(|node| (node, (0, until))).collect());
    }

    fn status_question(&self, number: u64) -> Words {
        let timeout_ms = u32::try_from(self.node_timeout().as_millis()).unwrap_or(u32::MAX);
        vec![word(STATUS), word(number), word(timeout_ms)]
    }

    /// `timeout`: the asker's, which may differ from this node's.
    pub(super) fn status_for(&self, asker: NodeId, number: u64, timeout: Duration) -> Status {
        let (now, saved) = (self.now(), self.saved.borrow().as_ref().map_or(0, |version| version.number));
        // After a crash the topology may be older than what this node has said to have in force.
        let is_latest = number >= self.number().max(saved);
        let mut confirmed = self.confirmed.borrow_mut();
        confirmed.retain(|_, (_, until)| now < *until);
        if is_latest {
            confirmed.insert(asker, (number, now + timeout));
        }
        Status {
            has_directive: self.shared.settings().are_users_and_functions_shared,
            is_latest,
            is_in_force: saved >= number && self.in_force.borrow().is_some(),
            behind: confirmed
                .iter()
                .filter(|(_, (theirs, _))| *theirs < number)
                .map(|(node, _)| *node)
                .collect(),
        }
    }

    /// What all members that are not away say of a version.
    pub(super) async fn statuses(self: &Rc<Self>, number: u64) -> Result<BTreeMap<NodeId, Status>, String> {
        let answers = self.call_all(&self.status_question(number)).await?;
        Ok(answers.into_iter().filter_map(|(node, words)| Some((node, Status::parse(&words)?))).collect())
    }

    pub(super) fn is_majority(&self, is_among: impl Fn(&NodeId) -> bool) -> bool {
        let topology = self.topology();
        topology.voters.iter().filter(|voter| is_among(&voter.node)).count() >= topology.majority()
    }

    /// Has the voters confirm this node's version again and again.
    pub(super) async fn stay_confirmed(self: Rc<Self>) {
        let mut changes = self.adopted.subscribe();
        loop {
            let (asked, cluster, timeout) = (self.now(), self.topology().cluster, self.node_timeout());
            if self.number() == 0 {
                let _ = changes.changed().await;
            } else if tokio::time::timeout(timeout / 2, self.ask_majority()).await.is_ok()
                && cluster == self.topology().cluster
            {
                // A little less than the voters wait, for clocks that differ in speed.
                self.confirmed_until.set(asked + timeout * 15 / 16);
                self.publish();
                let _ = tokio::time::timeout(timeout / 8, changes.changed()).await;
            }
        }
    }

    async fn ask_majority(self: &Rc<Self>) {
        let (mut asked, mut agreed, mut calls) = (BTreeSet::new(), BTreeSet::new(), FuturesUnordered::new());
        while !self.is_majority(|voter| agreed.contains(voter)) {
            // The voters may change meanwhile.
            let topology = self.topology();
            calls.extend(
                topology.voters.iter().filter(|v| asked.insert(v.node)).map(|v| self.ask_voter(v.node)),
            );
            agreed.extend(tokio::time::timeout(TICK, calls.next()).await.ok().flatten());
        }
    }

    async fn ask_voter(self: &Rc<Self>, voter: NodeId) -> NodeId {
        loop {
            let answer = self.call(voter, &self.status_question(self.number())).await;
            if answer.ok().and_then(|words| Status::parse(&words)).is_some_and(|status| status.is_latest) {
                return voter;
            }
            tokio::time::sleep(TICK / 5).await;
        }
    }

    /// Waits until no node serves with an earlier version than this one.
    pub(super) async fn await_all(self: &Rc<Self>, number: u64) -> Result<(), String> {
        let late = |reason| format!("ERR The change is decided, but may not hold at all nodes yet: {reason}");
        let (deadline, mut pause) = (self.now() + self.patience(), Duration::from_millis(1));
        loop {
            let statuses = self.statuses(number).await.map_err(late)?;
            let has_it = |node: &NodeId| statuses.get(node).is_some_and(|status| status.is_in_force);
            let mut serving = statuses.keys().chain(statuses.values().flat_map(|status| &status.behind));
            let reason = match serving.find(|node| !has_it(node)) {
                Some(node) => format!("{} has not taken it", self.topology().place_of(*node)),
                None if self.is_majority(has_it) => return Ok(()),
                None => "no majority of the voters answers".into(),
            };
            if self.now() > deadline {
                return Err(late(reason));
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(TICK);
        }
    }
}
