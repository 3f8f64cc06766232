//! `cluster verify`: compares each replica with its primary, and the indexes of each node with its keys, while clients write.
//!
//! The work goes in rounds. Each asks the cluster who is whose replica and who has which slots, and does what is left to do. So it goes
//! on after a failover, and a slot that has moved is compared where it has arrived.
//!
//! Invariant: it says OK only when a round finds nothing left to do, and nothing was given up.

pub mod digests;
mod indexes;
pub mod peer;
mod replica;

use super::nodes::{Node, Nodes};
use super::output::key_fields;
use super::{AdminError, Output, Result, fleet};
use crate::client::{Address, Login};
use crate::format::quoted;
use digests::Key;
use peer::{Peer, Trouble};
use proto::Slot;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// Between two attempts at what a node cannot do yet.
const PAUSE: Duration = Duration::from_millis(50);

#[derive(clap::Args)]
pub struct Options {
    /// Seconds to wait for a node that does not answer, syncs or is behind, and for a key that is in use.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..))]
    timeout: u32,
    /// Keys to name for one replica, or for the indexes of one node. The rest is not compared then.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
}

impl Options {
    fn patience(&self) -> Duration {
        Duration::from_secs(self.timeout.into())
    }
}

/// What is wrong with a key at a node.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Finding {
    /// `how`: `missing`, `extra` or `different`.
    Copy {
        primary: String,
        how: &'static str,
    },
    /// `how`: `missing`, `extra` or `stale`.
    Index {
        name: Vec<u8>,
        how: String,
    },
    Undecided {
        reason: String,
    },
}

/// How far the comparison of two nodes is, or the check of one node's indexes.
#[derive(Default)]
struct Job {
    /// By the node's address. Each is certain, whatever happens later.
    findings: BTreeSet<(String, Key, Finding)>,
    /// Of two nodes: the slots that are still to be compared, those that their shard had at the last look, and the keys by slot.
    slots_left: BTreeSet<Slot>,
    owned: BTreeSet<Slot>,
    keys: BTreeMap<Slot, u64>,
    /// Of one node: the indexes that were checked.
    indexes: BTreeSet<Vec<u8>>,
    is_done: bool,
    /// Since when every attempt has failed without getting anywhere.
    failing_since: Option<Instant>,
    /// Why it was given up.
    failure: Option<String>,
}

impl Job {
    /// `Err`: there are enough of them.
    fn add(
        &mut self,
        node: &Node,
        key: Key,
        finding: Finding,
        options: &Options,
    ) -> std::result::Result<(), Trouble> {
        let finding = (node.address.to_string(), key, finding);
        if self.findings.len() >= options.limit as usize && !self.findings.contains(&finding) {
            return Err(Trouble::Lasting(format!(
                "there are more keys to name than --limit {}",
                options.limit
            )));
        }
        self.findings.insert(finding);
        Ok(())
    }

    /// Notes which slots the shard has. At first all slots are compared: a copy may have keys of slots that are not the shard's.
    fn follow(&mut self, owned: BTreeSet<Slot>, is_new: bool) {
        match is_new {
            true => self.slots_left.extend(Slot::all()),
            false => self.slots_left.extend(owned.difference(&self.owned)),
        }
        self.is_done &= self.slots_left.is_empty();
        self.owned = owned;
    }

    fn end_attempt(&mut self, result: std::result::Result<(), Trouble>, options: &Options) {
        match result {
            Ok(()) => (self.is_done, self.failing_since) = (true, None),
            Err(Trouble::Passing(_))
                if self.failing_since.get_or_insert_with(Instant::now).elapsed() < options.patience() => {}
            Err(Trouble::Passing(reason) | Trouble::Lasting(reason)) => self.failure = Some(reason),
        }
    }
}

/// The ids of a job's nodes in order, so that a failover between two nodes does not undo their comparison.
type JobId = Vec<String>;

/// A node's job for its indexes, and that with its primary if it is a replica.
fn job_ids(node: &Node) -> impl Iterator<Item = JobId> {
    let pair = node.primary.iter().map(|primary| BTreeSet::from([primary.clone(), node.id.clone()]));
    pair.map(Vec::from_iter).chain([vec![node.id.clone()]])
}

struct Verify<'a> {
    login: &'a Login,
    options: &'a Options,
    jobs: Mutex<BTreeMap<JobId, Job>>,
}

pub fn run(address: &Address, options: &Options, login: &Login, out: &Output) -> Result<()> {
    let mut nodes = Nodes::load(address, login)?;
    let verify = Verify { login, options, jobs: Mutex::default() };
    let bar = out.count("keys compared");
    let ended = loop {
        let all: Vec<&Node> = nodes.all.iter().collect();
        let has_worked = fleet::each(&all, |node| Ok(verify.work_at(node, &nodes, &|keys| bar.inc(keys))));
        if !has_worked.iter().any(|has_worked| matches!(has_worked, Ok(true))) {
            break Ok(());
        }
        if verify.jobs().values().any(|job| job.failing_since.is_some() && job.failure.is_none()) {
            std::thread::sleep(PAUSE);
        }
        match load_again(address, &nodes, login) {
            Ok(now) => nodes = now,
            Err(error) => break Err(error),
        }
    };
    let jobs = verify.jobs();
    let (differing, undecided) = show_findings(&jobs, out);
    ended?;
    conclude(&jobs, &nodes, (differing, undecided), out)
}

/// The node that the user has named may be the one that fails.
fn load_again(address: &Address, before: &Nodes, login: &Login) -> Result<Nodes> {
    Nodes::load(address, login).or_else(|error| {
        before.all.iter().find_map(|node| Nodes::load(&node.address, login).ok()).ok_or(error)
    })
}

impl Verify<'_> {
    fn jobs(&self) -> MutexGuard<'_, BTreeMap<JobId, Job>> {
        self.jobs.lock().expect("no thread panics")
    }

    /// Makes one attempt at each job of a node. False: there was nothing to do.
    fn work_at(&self, node: &Node, nodes: &Nodes, progress: &dyn Fn(u64)) -> bool {
        let primary = node.primary.as_ref().and_then(|id| nodes.all.iter().find(|other| other.id == *id));
        let connect = |node| Peer::connect(node, self.login, self.options.patience());
        let mut has_worked = false;
        for id in job_ids(node) {
            let known = self.jobs().remove(&id);
            let (is_new, is_pair, mut job) = (known.is_none(), id.len() > 1, known.unwrap_or_default());
            if is_pair {
                job.follow(primary.iter().flat_map(|primary| slots_of(primary)).collect(), is_new);
            }
            if !job.is_done && job.failure.is_none() {
                let result = connect(node).and_then(|mut peer| match (is_pair, primary) {
                    (false, _) => indexes::check(&mut peer, &mut job, self.options),
                    (true, None) => Err(Trouble::Passing("its primary is not known".into())),
                    (true, Some(primary)) => {
                        replica::compare([connect(primary)?, peer], &mut job, self.options, progress)
                    }
                });
                job.end_attempt(result, self.options);
                has_worked = true;
            }
            self.jobs().insert(id, job);
        }
        has_worked
    }
}

fn slots_of(node: &Node) -> impl Iterator<Item = Slot> {
    node.slots.iter().flat_map(|range| range.iter())
}

/// Names the keys. Returns how many differ, and about how many it could not decide.
fn show_findings(jobs: &BTreeMap<JobId, Job>, out: &Output) -> (usize, usize) {
    let (mut differing, mut undecided) = (BTreeSet::new(), BTreeSet::new());
    ["differences", "undecided", "not_compared"].iter().for_each(|list| out.set(list, Vec::<String>::new()));
    for (node, key @ (db, name), finding) in jobs.values().flat_map(|job| &job.findings) {
        let (shown, slot) = (quoted(name), Slot::of_key(name).number());
        let mut fields = vec![("node", node.as_str().into()), ("db", (*db).into()), ("slot", slot.into())];
        fields.extend(key_fields(name));
        let text = match finding {
            Finding::Copy { primary, how } => {
                fields.extend([("primary", primary.as_str().into()), ("how", (*how).into())]);
                format!("is {how}, compared with its primary {primary}")
            }
            Finding::Index { name, how } => {
                fields
                    .extend([("index", String::from_utf8_lossy(name).into()), ("how", how.as_str().into())]);
                format!("is {how} in the index {}", quoted(name))
            }
            Finding::Undecided { reason } => {
                fields.push(("reason", reason.as_str().into()));
                format!("could not be compared: {reason}")
            }
        };
        let (list, keys) = match finding {
            Finding::Undecided { .. } => ("undecided", &mut undecided),
            _ => ("differences", &mut differing),
        };
        keys.insert(key);
        out.item(list, &fields, format!("{node}: {shown} (slot {slot}, database {db}) {text}"));
    }
    (differing.len(), undecided.len())
}

/// Says what was not compared of the cluster as it is now, and the result.
fn conclude(
    jobs: &BTreeMap<JobId, Job>,
    nodes: &Nodes,
    (differing, undecided): (usize, usize),
    out: &Output,
) -> Result<()> {
    let (mut keys, mut indexes, mut incomplete) = (BTreeMap::<Slot, u64>::new(), BTreeSet::new(), 0);
    for node in &nodes.all {
        let own: Vec<&Job> = job_ids(node).map(|id| &jobs[&id]).collect();
        keys.extend(own.iter().flat_map(|job| job.keys.iter().filter(|(slot, _)| job.owned.contains(slot))));
        indexes.extend(own.iter().flat_map(|job| &job.indexes));
        let reasons: BTreeSet<&str> = own.iter().filter_map(|job| job.failure.as_deref()).collect();
        incomplete += usize::from(!reasons.is_empty());
        for reason in reasons {
            let fields = [("node", (&node.address).into()), ("reason", reason.into())];
            out.item("not_compared", &fields, format!("{} was not compared in full: {reason}", node.address));
        }
        if node.slot_count() > 0 && nodes.replicas_of(&node.id).next().is_none() {
            out.warn(format!("{} has no replica: there is no copy to compare its keys with.", node.address));
        }
    }
    let (keys, replicas) = (keys.into_values().sum::<u64>(), nodes.all.len() - nodes.primaries().count());
    out.set("keys", keys);
    if differing + undecided + incomplete > 0 {
        let text = format!(
            "Keys that differ: {differing}. Undecided keys: {undecided}. Nodes not compared in full: {incomplete}"
        );
        return Err(AdminError::Refused(text));
    }
    out.done(format!(
        "No difference. Replicas: {replicas}. Keys compared: {keys}. Indexes: {}.",
        indexes.len()
    ));
    Ok(())
}
