//! A transaction, split by shards: what each primary runs, and how their replies become one.

use super::ask::hop;
use super::hold::home;
use super::join::{elements, join};
use engine::execute::away::{Join, Part, Plan};
use engine::script::cache::parse_sha;
use engine::spec::{Handler, ScriptCommand, flag};
use engine::{Engine, Error, Spec};
use proto::resp::{Reply, encode_command};
use proto::{ClusterView, NodeId, ShardId, Slot};
use std::collections::BTreeMap;

/// Commands as MULTI has queued them.
pub type Queue = Vec<(&'static Spec, Vec<Vec<u8>>)>;

/// The commands of a transaction that one primary runs.
#[derive(Default)]
pub struct Share {
    /// The texts of its scripts, which the primary may lack.
    scripts: Vec<u8>,
    script_count: usize,
    commands: Vec<u8>,
    count: usize,
    pub may_write: bool,
}

impl Share {
    /// Returns the place of its reply.
    pub fn push(&mut self, engine: &Engine, spec: &Spec, args: &[impl AsRef<[u8]>]) -> usize {
        if let Some(command) = script_for(engine, spec, args) {
            self.scripts.extend(command);
            self.script_count += 1;
        }
        encode_command(args, &mut self.commands);
        self.may_write |= !spec.has(flag::READONLY | flag::WAITS);
        self.count += 1;
        self.count - 1
    }
    /// MULTI with the commands, and the number of their replies.
    pub fn queued(&self) -> (Vec<u8>, usize) {
        (
            [&self.scripts, &b"*1\r\n$5\r\nMULTI\r\n"[..], &self.commands].concat(),
            self.script_count + 1 + self.count,
        )
    }
}

/// For EVALSHA of a script that this node has: the command that hands its text to another node.
pub fn script_for(engine: &Engine, spec: &Spec, args: &[impl AsRef<[u8]>]) -> Option<Vec<u8>> {
    let Handler::Script(ScriptCommand::Eval { is_sha: true, .. }) = spec.command.run else { return None };
    let script = engine.scripts.cache.get(&parse_sha(args[1].as_ref())?)?;
    Some(hop(&[b"SCRIPT", &script.body]))
}

/// Where the replies to the parts of one command stand.
struct Joint {
    how: Join,
    places: Vec<(ShardId, usize)>,
    /// Which of the command's keys each is about.
    keys: Vec<Vec<usize>>,
}

/// See the module's head.
#[derive(Default)]
pub struct Shares {
    /// In the order in which all routers hold them.
    pub by_shard: BTreeMap<ShardId, (NodeId, Share)>,
    joints: Vec<Joint>,
}

/// Why a transaction has no shares.
pub enum Unshared {
    /// One of its slots has no primary.
    NoOwner,
    /// [`Error::CrossSlot`]: a command cannot be split.
    Refused(Error),
}

impl Shares {
    /// `is_command`: the queue is one command that was sent without MULTI, and that is probed.
    pub fn of(
        engine: &Engine,
        view: &ClusterView,
        queue: &Queue,
        is_command: bool,
    ) -> Result<Shares, Unshared> {
        let mut shares = Shares::default();
        let slots_of = |(spec, args): &(&Spec, Vec<Vec<u8>>)| {
            spec.slots(&args.iter().map(Vec::as_slice).collect::<Vec<_>>())
        };
        let anywhere = queue
            .iter()
            .find_map(|command| slots_of(command)?.first().copied())
            .unwrap_or_else(|| home(view));
        for (spec, args) in queue {
            let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
            let whole = |slot| Part { slot, args: (0..args.len()).collect(), keys: Vec::new() };
            let primaries = || view.nodes.iter().filter_map(|node| Some(whole(node.slots.first()?.first)));
            let (parts, how, is_cut) = match Plan::of(view, spec, &args) {
                Plan::Here => (vec![whole(anywhere)], Join::AllSucceeded, false),
                Plan::At(slot) => (vec![whole(slot)], Join::AllSucceeded, false),
                Plan::Pages(slot) if primaries().count() == 1 => {
                    (vec![whole(slot)], Join::AllSucceeded, false)
                }
                Plan::Everywhere(how) => (primaries().collect(), how, false),
                Plan::Parts(parts, how) => (parts, how, true),
                Plan::InTurn(parts) if spec.has(flag::READONLY) => (parts, Join::Streams, true),
                Plan::Together(parts) if is_command && spec.has(flag::BLOCKING) => {
                    (parts, Join::Streams, true)
                }
                Plan::Together(parts) if is_command => (parts, Join::AllSucceeded, true),
                Plan::InTurn(_) | Plan::Together(_) | Plan::CrossSlot => {
                    return Err(Unshared::Refused(Error::CrossSlot));
                }
                Plan::Pages(_) => {
                    let text = format!(
                        "EXECABORT Transaction discarded because of: '{}' goes from shard to shard, so send it outside of MULTI",
                        spec.full_name
                    );
                    return Err(Unshared::Refused(Error::Text(text.into())));
                }
            };
            let mut joint = Joint { how, places: Vec::new(), keys: Vec::new() };
            for part in parts {
                let (shard, share) = shares.of_slot(view, part.slot).ok_or(Unshared::NoOwner)?;
                let place = match is_cut {
                    true => share.push(engine, spec, &part.words(spec, &args)),
                    false => share.push(engine, spec, &args),
                };
                joint.places.push((shard, place));
                joint.keys.push(part.keys);
            }
            if joint.places.is_empty() {
                return Err(Unshared::NoOwner);
            }
            shares.joints.push(joint);
        }
        Ok(shares)
    }

    fn of_slot(&mut self, view: &ClusterView, slot: Slot) -> Option<(ShardId, &mut Share)> {
        let node = super::hold::target(view, super::To::Slot(slot), b"")?;
        self.of_node(view, node)
    }

    /// The share of a primary, which may be empty. `None`: the node has no slots.
    pub fn of_node(&mut self, view: &ClusterView, node: NodeId) -> Option<(ShardId, &mut Share)> {
        let shard = view.node(&node).filter(|node| node.serves_slots())?.shard;
        Some((shard, &mut self.by_shard.entry(shard).or_insert_with(|| (node, Share::default())).1))
    }

    /// The reply to each command, of the replies to EXEC in the order of the shards. `None`: one of them is no list of its share's replies.
    pub fn replies(&self, of_shards: &[Vec<u8>], pick: u64, is_resp3: bool) -> Option<Vec<Vec<u8>>> {
        let mut lists = BTreeMap::new();
        for ((shard, (_, share)), reply) in self.by_shard.iter().zip(of_shards) {
            let list = elements(reply);
            if !reply.starts_with(format!("*{}\r\n", share.count).as_bytes()) || list.len() != share.count {
                return None;
            }
            lists.insert(*shard, list);
        }
        let reply = |joint: &Joint| {
            let answers: Vec<Vec<u8>> =
                joint.places.iter().map(|(shard, place)| lists[shard][*place].to_vec()).collect();
            join(joint.how, &answers, &joint.keys, pick, is_resp3)
        };
        Some(self.joints.iter().map(reply).collect())
    }
}

/// The reply to EXEC.
pub fn list_of(replies: &[Vec<u8>]) -> Vec<u8> {
    let mut out = Reply::new(false);
    out.array(replies.len());
    replies.iter().for_each(|reply| out.raw(reply));
    out.take()
}
