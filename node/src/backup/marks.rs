//! The marks that a primary puts into its stream for the backup, beside those of the time (B1 to B4).

use crate::env::Env;
use crate::shared::Shared;
use ::search::definitions::{Defined, Definitions};
use backup::Stamp;
use backup::mark::Mark;
use backup::slots::SlotTable;
use gossip::Topology;
use gossip::topology::Shard;
use proto::ShardId;
use replication::stamps::Clock;
use std::sync::atomic::Ordering;

pub fn clock<E: Env>(shared: &Shared<E>) -> Clock {
    let (env, lacks_marks) = (shared.env.clone(), shared.env.lacks_rule("B1"));
    let steady = shared.backup.clock.clone();
    let mark: fn(Stamp) -> Vec<u8> =
        if lacks_marks { |_| Mark::Time(0).command() } else { |stamp| Mark::Time(stamp).command() };
    Clock { now_ms: Box::new(move || steady.read(env.now())), mark }
}

pub fn slot_table(topology: &Topology, shard: ShardId) -> SlotTable {
    let leaving =
        topology.hints.iter().filter(|hint| hint.from == shard && topology.owner(hint.slot) == Some(shard));
    SlotTable {
        version: (topology.lineage, topology.ver.0),
        owners: topology.owners.iter().map(|owned| (owned.range, owned.shard)).collect(),
        leaving: leaving.map(|hint| (hint.slot, hint.to)).collect(),
    }
}

/// B2: at the primary of a shard, before it serves or deletes by a new topology.
pub fn mark_slots<E: Env>(shared: &Shared<E>, topology: &Topology, shard: &Shard) {
    let mut marked = proto::lock(&shared.backup.marked_slots);
    if !shared.feed.has_clock() || shared.env.lacks_rule("B2") {
        return *marked = None;
    }
    let table = slot_table(topology, shard.id);
    let last = marked.as_ref().filter(|(epoch, _)| *epoch == shard.epoch).map(|(_, last)| last);
    if last.is_none() {
        // The voters may have changed them while the shard had no primary.
        mark_indexes(shared, None, &shared.engine.search.defined());
    }
    if last.is_none_or(|last| {
        last.leaving != table.leaving || !last.ranges_of(shard.id).eq(table.ranges_of(shard.id))
    }) {
        shared.backup.append(Mark::Slots(shared.feed.stamp(), table.clone()));
        *marked = Some((shard.epoch, table));
    }
}

const ALL: &[u8] = b"all";
const SOME: &[u8] = b"some";

/// A node that has started from a snapshot marks nothing until it has a role, so that it can go on with the snapshot's history.
pub fn mark_changed_indexes<E: Env>(shared: &Shared<E>, before: &Definitions, now: &Definitions) {
    if !shared.replication.is_history_loaded() {
        mark_indexes(shared, Some(before), now);
    }
}

/// A cluster's indexes are not in its stream, since the voters decide them. `before`: what has changed; `None`: these are all.
fn mark_indexes<E: Env>(shared: &Shared<E>, before: Option<&Definitions>, now: &Definitions) {
    if !shared.feed.has_clock() || shared.state.is_replica.load(Ordering::Relaxed) {
        return;
    }
    let mut words = vec![if before.is_some() { SOME } else { ALL }.to_vec()];
    let gone = before
        .into_iter()
        .flatten()
        .filter(|(defined, _)| !now.contains_key(defined))
        .map(|(defined, _)| (defined, &[][..]));
    for (defined, text) in gone.chain(now.iter().map(|(defined, text)| (defined, &text[..]))) {
        let (kind, name) = match defined {
            Defined::Index(name) => ("index", name),
            Defined::Alias(name) => ("alias", name),
            Defined::Dictionary(name) => ("dictionary", name),
        };
        words.extend([kind.into(), name.clone(), text.to_vec()]);
    }
    shared.backup.append(Mark::Indexes(words));
}

/// Takes up what [`mark_indexes`] has written. `None`: these are no such words.
pub fn take_indexes(all: &mut Definitions, words: &[Vec<u8>]) -> Option<()> {
    let (first, rest) = words.split_first()?;
    if first == ALL {
        all.clear();
    }
    for [kind, name, text] in rest.as_chunks().0 {
        let defined = match &kind[..] {
            b"index" => Defined::Index(name.clone()),
            b"alias" => Defined::Alias(name.clone()),
            b"dictionary" => Defined::Dictionary(name.clone()),
            _ => return None,
        };
        _ = if text.is_empty() { all.remove(&defined) } else { all.insert(defined, text.clone()) };
    }
    Some(())
}

const STAMP_WORD: &str = "STAMP ";

/// B3: the command by which a node tells its stamp to one that gets keys from it. `None`: it is not needed, or not known there.
pub fn stamp_command<E: Env>(shared: &Shared<E>, target: ShardId) -> Option<[Vec<u8>; 4]> {
    let primary = shared.topology.load().as_ref()?.shard(target)?.primary.node;
    let is_known = shared.lowest_level([primary]) >= Some(proto::FeatureLevel::BACKUP);
    (shared.feed.has_clock() && is_known && !shared.env.lacks_rule("B3"))
        .then(|| ["CLUSTER", "SYNCSLOTS", "STAMP", &shared.feed.stamp().to_string()].map(Vec::from))
}

/// Raises this node's stamp to that of the command, and answers with it.
pub fn answer_stamp<E: Env>(shared: &Shared<E>, stamp: Stamp) -> String {
    shared.feed.raise_stamp_to_peer(stamp);
    format!("{STAMP_WORD}{}", shared.feed.stamp())
}

/// The stamp in a reply, if it is that of [`answer_stamp`].
pub fn stamp_in(reply: &proto::resp::Value) -> Option<Stamp> {
    let proto::resp::Value::Simple(text) = reply else { return None };
    text.strip_prefix(STAMP_WORD)?.parse().ok()
}
