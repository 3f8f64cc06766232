//! Brings commands to the server that has their keys, and says whether they have run.

use crate::link::{Links, Silence};
use crate::{Command, Workload, command};
use gossip::rng::Rng;
use proto::Slot;
use proto::resp::Value;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// Codes of errors that say "not here" or "not now": the command has changed nothing.
const REFUSALS: [&str; 15] = [
    "MOVED",
    "ASK",
    "TRYAGAIN",
    "CROSSSLOT",
    "CLUSTERDOWN",
    "LOADING",
    "MASTERDOWN",
    "READONLY",
    "NOREPLICAS",
    "MISCONF",
    "OOM",
    "BUSY",
    "UNBLOCKED",
    "NOSCRIPT",
    "EXECABORT",
];
/// A long command gives up when its server ends, before it has changed anything.
const STOPPED: &str = "ERR The command was stopped";
const REDIRECTS_MAX: usize = 5;

/// What became of a command or a transaction.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// It has run at this address. All replies.
    Ran(SocketAddr, Vec<Value>),
    /// It has not run. The error, if there was one.
    Refused(SocketAddr, String),
    Unknown,
}

/// A client's way to its keys: by redirects, through a router, or to a single server.
pub(crate) struct Route<'a> {
    workload: &'a Workload,
    pub links: Links<'a>,
    /// The router in use; `None`: the client speaks to the nodes themselves.
    router: Option<SocketAddr>,
    owners: BTreeMap<Slot, SocketAddr>,
    rng: Rng,
}

impl<'a> Route<'a> {
    pub fn new(workload: &'a Workload, is_routed: bool, seed: u64) -> Route<'a> {
        let (links, owners) = (Links::new(workload), BTreeMap::new());
        let mut route = Route { workload, links, router: None, owners, rng: Rng::new(seed) };
        if is_routed {
            route.router = route.any_node().router;
        }
        route
    }

    fn any_node(&mut self) -> crate::Node {
        let setup = &self.workload.setup;
        setup.nodes[if setup.is_cluster { self.rng.below(setup.nodes.len() as u64) as usize } else { 0 }]
    }

    /// Sends commands of which the last has the effect: a single one, or a transaction.
    pub async fn send(&mut self, slot: Slot, commands: &[Command]) -> Outcome {
        const SENDS_TO_A_ROUTER: u64 = 50;
        let outcome = self.follow_redirects(slot, commands).await;
        let has_run = matches!(outcome, Outcome::Ran(..));
        if !has_run {
            self.owners.remove(&slot);
        }
        if self.router.is_some() && (!has_run || self.rng.below(SENDS_TO_A_ROUTER) == 0) {
            self.router = self.any_node().router;
        }
        outcome
    }

    async fn follow_redirects(&mut self, slot: Slot, commands: &[Command]) -> Outcome {
        let any = self.any_node().address;
        let mut to = self.router.or(self.owners.get(&slot).copied()).unwrap_or(any);
        let mut is_asking = false;
        for _ in 0..REDIRECTS_MAX {
            let replies = match is_asking {
                true => self.links.pipeline(to, &[&[command("ASKING")], commands].concat()).await,
                false => self.links.pipeline(to, commands).await,
            };
            let replies = match replies {
                Ok(mut replies) => replies.split_off(is_asking.into()),
                Err(Silence::NotSent) => break,
                Err(Silence::Unanswered) => return Outcome::Unknown,
            };
            if !replies.last().is_some_and(is_refusal) {
                return Outcome::Ran(to, replies);
            }
            let error = replies.iter().find_map(error_of).expect("the last one is an error");
            match redirect(error).filter(|_| self.router.is_none()) {
                Some((is_ask, address)) => (is_asking, to) = (is_ask, address),
                None => return Outcome::Refused(to, error.to_string()),
            }
            if !is_asking {
                self.owners.insert(slot, to);
            }
        }
        Outcome::Refused(to, String::new())
    }

    /// Whether the writes that this client has sent to an address survive a failover.
    pub async fn is_promised(&mut self, at: SocketAddr) -> bool {
        !self.workload.setup.needs_wait
            || matches!(self.links.ask(at, "WAIT 1 800").await, Ok(Value::Int(1..)))
    }
}

pub(crate) fn error_of(reply: &Value) -> Option<&str> {
    if let Value::Error(error) = reply { Some(error) } else { None }
}

pub(crate) fn code_of(error: &str) -> &str {
    error.split(' ').next().unwrap_or_default()
}

fn is_refusal(reply: &Value) -> bool {
    error_of(reply).is_some_and(|error| {
        REFUSALS.contains(&code_of(error)) || is_missing_function(error) || error.starts_with(STOPPED)
    })
}

/// The functions of a cluster are loaded at each primary by itself.
pub(crate) fn is_missing_function(error: &str) -> bool {
    error == "ERR Function not found"
}

/// Whether an error is ASK, and where it or MOVED leads.
fn redirect(error: &str) -> Option<(bool, SocketAddr)> {
    let code = code_of(error);
    let address = error.rsplit(' ').next()?.parse().ok()?;
    ["ASK", "MOVED"].contains(&code).then_some((code == "ASK", address))
}
