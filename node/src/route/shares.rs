//! A transaction or a pipeline, split by shards: what each primary runs, and how their replies become one.

use super::answer::To;
use super::ask::hop;
use super::hold::{home, target};
use super::join::{join, values};
use engine::execute::away::{Join, Part, Plan, by_key};
use engine::script::cache::parse_sha;
use engine::spec::{Handler, ScriptCommand, flag};
use engine::{Args, Engine, Error, Spec};
use proto::resp::{Limits, Request, encode_command, parse_request};
use proto::{ClusterView, FeatureLevel, NodeId, ShardId, Slot};
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Commands as MULTI has queued them.
pub type Queue = Vec<(&'static Spec, Vec<Vec<u8>>)>;

/// The commands of a transaction that one primary runs.
#[derive(Default)]
pub struct Share {
    /// The texts of its scripts, which the primary may lack.
    scripts: Vec<u8>,
    script_count: usize,
    pub commands: Vec<u8>,
    pub count: usize,
    /// Those of [`Shares::add_pipeline`], with two bytes for each key.
    pub slots: Vec<u8>,
    may_write: bool,
}

impl Share {
    /// Returns the place of its reply.
    pub fn push(&mut self, engine: &Engine, spec: &Spec, args: &[impl AsRef<[u8]>]) -> usize {
        if let Some(command) = script_for(engine, spec, args) {
            self.scripts.extend(command);
            self.script_count += 1;
        }
        encode_command(args, &mut self.commands);
        self.count_command(spec)
    }
    fn count_command(&mut self, spec: &Spec) -> usize {
        self.may_write |= !spec.has(flag::READONLY | flag::WAITS);
        self.count += 1;
        self.count - 1
    }
    /// MULTI with the commands, and the number of their replies. `is_implicit`: their client has sent no MULTI.
    pub fn queued(&self, is_implicit: bool) -> (Vec<u8>, usize) {
        let begin = if is_implicit { &hop(&[b"BEGIN"]) } else { &b"*1\r\n$5\r\nMULTI\r\n"[..] };
        ([&self.scripts, begin, &self.commands].concat(), self.script_count + 1 + self.count)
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
    is_write: bool,
    places: SmallVec<[(ShardId, usize); 1]>,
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

/// Keys that MIGRATE has taken to the next owner of their slot.
pub type MovedKeys = BTreeSet<Vec<u8>>;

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
            let parts = parts_of(view, spec, &args, anywhere, is_command)?;
            shares.add(engine, view, (spec, &args), parts, |part| target(view, To::Slot(part.slot), b""))?;
        }
        Ok(shares)
    }

    /// For a command such as MSET with keys of a slot that moves key by key. Each key is a part, which runs where the key is.
    pub fn of_moving_keys(
        engine: &Engine,
        view: &ClusterView,
        (spec, args): (&Spec, Args),
        moved: &MovedKeys,
    ) -> Result<Shares, Unshared> {
        let Some(Plan::Parts(parts, how)) = by_key(spec, args) else { return Err(Unshared::NoOwner) };
        let (mut shares, places) = (Shares::default(), spec.key_positions(args).unwrap_or_default());
        let node_of = |part: &Part| {
            let has_moved = moved.contains(args[places[part.keys[0]]]);
            target(view, To::Slot(part.slot), if has_moved { b"-ASK " } else { b"" })
        };
        shares.add(engine, view, (spec, args), (parts, how), node_of)?;
        Ok(shares)
    }

    /// Adds commands on keys as a client has sent them, and returns their numbers. `None`: they cannot run together now.
    pub fn add_pipeline(&mut self, engine: &Engine, view: &ClusterView, raw: &[u8]) -> Option<Range<usize>> {
        let (first, limits) = (self.joints.len(), Limits::authenticated(usize::MAX));
        let (mut at, mut spans) = (0, Vec::new());
        while at < raw.len() {
            spans.clear();
            let Request::Command { end } = parse_request(raw, at, &limits, &mut spans, &mut None).ok()?
            else {
                return None;
            };
            let args: SmallVec<[&[u8]; 16]> = spans.iter().map(|span| span.of(raw)).collect();
            let spec = engine.table.resolve(&args).ok()?;
            if spec.is_single_key {
                let (shard, share) = self.note_key(view, args[1])?;
                share.commands.extend_from_slice(&raw[at..end]);
                let places = [(shard, share.count_command(spec))].into();
                let (how, is_write) = (Join::AllSucceeded, spec.is_write());
                self.joints.push(Joint { how, is_write, places, keys: Vec::new() });
            } else {
                for place in spec.key_positions(&args)? {
                    self.note_key(view, args[place])?;
                }
                let parts = parts_of(view, spec, &args, Slot::default(), false).ok()?;
                self.add(engine, view, (spec, &args), parts, |part| Some(view.owner(part.slot)?.id)).ok()?;
            }
            at = end;
        }
        let is_up = |node: NodeId| target(view, To::Node(node), b"").is_some();
        (self.nodes().all(is_up) && self.can_be_implicit(view)).then_some(first..self.joints.len())
    }

    /// `None`: its slot has no owner, or moves key by key.
    fn note_key(&mut self, view: &ClusterView, key: &[u8]) -> Option<(ShardId, &mut Share)> {
        let slot = Slot::of_key(key);
        let owner = view.owner(slot).filter(|_| view.hint(slot).is_none())?;
        let (_, share) = self.by_shard.entry(owner.shard).or_insert_with(|| (owner.id, Share::default()));
        share.slots.extend(slot.number().to_le_bytes());
        Some((owner.shard, share))
    }

    fn add(
        &mut self,
        engine: &Engine,
        view: &ClusterView,
        (spec, args): (&Spec, Args),
        (parts, how): (Vec<Part>, Join),
        node_of: impl Fn(&Part) -> Option<NodeId>,
    ) -> Result<(), Unshared> {
        let mut joint = Joint { how, is_write: spec.is_write(), places: SmallVec::new(), keys: Vec::new() };
        for part in parts {
            let node = node_of(&part).and_then(|id| view.node(&id)).ok_or(Unshared::NoOwner)?;
            let (_, share) = self.by_shard.entry(node.shard).or_insert_with(|| (node.id, Share::default()));
            let place = match part.keys.is_empty() {
                true => share.push(engine, spec, args),
                false => share.push(engine, spec, &part.words(spec, args)),
            };
            joint.places.push((node.shard, place));
            joint.keys.push(part.keys);
        }
        if joint.places.is_empty() {
            return Err(Unshared::NoOwner);
        }
        self.joints.push(joint);
        Ok(())
    }

    /// The share of a primary, which may be empty. `None`: the node has no slots.
    pub fn of_node(&mut self, view: &ClusterView, node: NodeId) -> Option<(ShardId, &mut Share)> {
        let shard = view.node(&node).filter(|node| node.serves_slots())?.shard;
        Some((shard, &mut self.by_shard.entry(shard).or_insert_with(|| (node, Share::default())).1))
    }

    /// In the order of the shards.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.by_shard.values().map(|(node, _)| *node)
    }

    /// For each shard in their order.
    pub fn may_write(&self) -> Vec<bool> {
        self.by_shard.values().map(|(_, share)| share.may_write).collect()
    }

    /// Whether all its nodes know CLUSTER HOP BEGIN and VERSION.
    pub fn can_be_implicit(&self, view: &ClusterView) -> bool {
        view.lowest_level(self.nodes()) >= Some(FeatureLevel::ONE_SERVER)
    }

    /// The nodes at which these commands write, some of them several times.
    pub fn writers(&self, commands: Range<usize>) -> impl Iterator<Item = NodeId> {
        let writes = self.joints[commands].iter().filter(|joint| joint.is_write);
        writes.flat_map(|joint| &joint.places).map(|(shard, _)| self.by_shard[shard].0)
    }

    /// Reads the replies to EXEC, in the order of the shards. `None`: one of them is no list of its share's replies.
    pub fn replies_to_exec<'a>(&'a self, of_shards: &'a [Vec<u8>]) -> Option<Replies<'a>> {
        let elements = |reply: &'a Vec<u8>| Some(&reply.strip_prefix(b"*")?[memchr::memchr(b'\n', reply)?..]);
        self.replies(of_shards.iter().map(elements).collect::<Option<Vec<_>>>()?)
    }

    /// As [`Shares::replies_to_exec`], where the replies of a shard just follow each other.
    pub fn replies<'a>(&'a self, of_shards: Vec<&'a [u8]>) -> Option<Replies<'a>> {
        let mut by_shard = BTreeMap::new();
        for ((shard, (_, share)), replies) in self.by_shard.iter().zip(of_shards) {
            let replies = values(replies);
            if replies.len() != share.count {
                return None;
            }
            by_shard.insert(*shard, replies);
        }
        Some(Replies { joints: &self.joints, by_shard })
    }
}

/// A part without keys is the whole command.
fn parts_of(
    view: &ClusterView,
    spec: &Spec,
    args: Args,
    anywhere: Slot,
    is_command: bool,
) -> Result<(Vec<Part>, Join), Unshared> {
    let whole = |slot| Part { slot, args: Vec::new(), keys: Vec::new() };
    let primaries = || view.nodes.iter().filter_map(|node| Some(whole(node.slots.first()?.first)));
    Ok(match Plan::of(view, spec, args) {
        Plan::Here => (vec![whole(anywhere)], Join::AllSucceeded),
        Plan::At(slot) => (vec![whole(slot)], Join::AllSucceeded),
        Plan::Pages(slot) if primaries().count() == 1 => (vec![whole(slot)], Join::AllSucceeded),
        Plan::Everywhere(how) => (primaries().collect(), how),
        Plan::Parts(parts, how) => (parts, how),
        Plan::InTurn(parts) if spec.has(flag::READONLY) => (parts, Join::Streams),
        Plan::Together(parts) if is_command && spec.has(flag::BLOCKING) => (parts, Join::Streams),
        Plan::Together(parts) if is_command => (parts, Join::AllSucceeded),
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
    })
}

/// What the shards have answered to their shares.
pub struct Replies<'a> {
    joints: &'a [Joint],
    by_shard: BTreeMap<ShardId, Vec<&'a [u8]>>,
}

impl Replies<'_> {
    /// The replies to these commands, one behind the other. `pick`: see [`join`].
    pub fn to(&self, commands: Range<usize>, pick: u64, is_resp3: bool) -> Vec<u8> {
        let mut out = Vec::new();
        let reply = |(shard, place): &(ShardId, usize)| self.by_shard[shard][*place];
        for joint in &self.joints[commands] {
            if let [place] = &joint.places[..] {
                out.extend_from_slice(reply(place));
            } else {
                let answers = Vec::from_iter(joint.places.iter().map(|place| reply(place).to_vec()));
                out.append(&mut join(joint.how, &answers, &joint.keys, pick, is_resp3));
            }
        }
        out
    }
}
