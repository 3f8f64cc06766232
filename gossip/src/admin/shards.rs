//! Shards: who belongs to them, who is in sync, who serves.
//!
//! Invariant: the leader never computes an in-sync set; it only relays what a primary asked for (D8).

use super::apply::{Change, Context, Verdict, done, refuse_join, successor, with_voters};
use super::{Outcome, Refusal};
use crate::config::Mutation;
use crate::topology::{InSync, MEMBERS_MAX, Member, Owned, Primary, Shard, Topology, Voter};
use crate::wire::v3::Join;
use proto::{Epoch, Generation, NodeId, ShardId};

pub(crate) fn update_member(topo: &Topology, member: &Member, ctx: &Context<'_>) -> Verdict {
    let old = topo.member(member.id).ok_or(Refusal::UnknownNode)?;
    let mut next = successor(topo, ctx.ballot);
    // `join` stays: it says which MEET brought the node here.
    let member = if ctx.speaks_3 { member.clone() } else { member.plain() };
    let id = member.id;
    next.insert_member(Member { join: old.join, ..member });
    if topo.member(id) == next.member(id) {
        return Ok(Change::Nothing(Outcome::Done));
    }
    done(next)
}

/// The node leaves its shard, which must hold no slots once it is gone, and follows another as a learner.
/// `target` is the node itself: it follows no one any more, and becomes the primary of a shard without slots.
pub(crate) fn replicate(topo: &Topology, node: NodeId, target: NodeId, ctx: &Context<'_>) -> Verdict {
    topo.member(node).ok_or(Refusal::UnknownNode)?;
    let to = topo.shard_of(target).ok_or(Refusal::UnknownNode)?;
    if node == target {
        return follow_no_one(topo, to, node, ctx);
    }
    if to.primary.node != target {
        return Err(Refusal::ReplicateReplica);
    }
    let from = topo.shard_of(node);
    if from.is_some_and(|s| s.id == to.id) {
        return Ok(Change::Nothing(Outcome::Done));
    }
    if let Some(from) = from {
        let is_primary = from.primary.node == node;
        if is_primary && (topo.has_slots(from.id) || from.members.len() > 1) {
            return Err(Refusal::NotEmpty);
        }
        if is_primary && topo.moves.iter().any(|m| m.from == from.id || m.to == from.id) {
            return Err(Refusal::MovesOverlap);
        }
        if !is_primary && (is_last_copy(topo, from, node) || is_needed(topo, from, ctx)) {
            return Err(Refusal::LastCopy);
        }
    }
    if ctx.is_placement_strict && topo.is_needlessly_beside(node, target) {
        return Err(Refusal::SameZone);
    }
    let to = to.id;
    let mut next = successor(topo, ctx.ballot);
    next.add_replica(to, node);
    done(next)
}

impl Topology {
    pub(crate) fn add_replica(&mut self, shard: ShardId, node: NodeId) {
        let ver = self.ver;
        self.leave_shard(node, ver);
        let shard = self.shard_mut(shard).expect("not the shard that was left");
        shard.members.push(node);
        shard.members.sort();
        shard.rev = ver;
    }
}

fn follow_no_one(topo: &Topology, from: &Shard, node: NodeId, ctx: &Context<'_>) -> Verdict {
    if from.primary.node == node {
        return Ok(Change::Nothing(Outcome::Done));
    }
    if is_last_copy(topo, from, node) || is_needed(topo, from, ctx) {
        return Err(Refusal::LastCopy);
    }
    let primary = ctx.process(node).ok_or(Refusal::Changed)?;
    let in_sync = from.in_sync.iter().filter(|copy| copy.node == node).copied().collect();
    let mut next = successor(topo, ctx.ballot);
    let ver = next.ver;
    next.leave_shard(node, ver);
    // A name that no shard has had: this node may have begun others before.
    let mut id = node.0;
    id[..8].copy_from_slice(&ver.0.to_le_bytes());
    next.insert_shard(Shard {
        id: ShardId(id),
        epoch: ver,
        config_epoch: Epoch(0),
        rev: ver,
        primary,
        in_sync,
        members: vec![node],
        strict: false,
        lossy: false,
    });
    done(next)
}

/// Takes a node out; a voter is replaced in the same version.
pub(crate) fn forget(topo: &Topology, node: NodeId, ctx: &Context<'_>) -> Verdict {
    let Some(member) = topo.member(node) else {
        // The tools repeat FORGET at every node: what is gone is gone.
        let known = topo.departed_join(node).is_some();
        return if known { Ok(Change::Nothing(Outcome::Done)) } else { Err(Refusal::UnknownNode) };
    };
    if topo.members.len() == 1 {
        return Err(Refusal::ForgetSelf);
    }
    if let Some(shard) = topo.shard_of(node) {
        let is_primary = shard.primary.node == node;
        if is_primary && (topo.has_slots(shard.id) || shard.members.len() > 1) {
            return Err(Refusal::ForgetPrimary);
        }
        // Who has failed has nothing to give away; who is sent elsewhere has asked for it, and lives.
        let is_needed = !ctx.has_failed(node) && is_needed(topo, shard, ctx);
        if !is_primary && (is_last_copy(topo, shard, node) || is_needed) {
            return Err(Refusal::LastCopy);
        }
        if is_primary && topo.moves.iter().any(|m| m.from == shard.id || m.to == shard.id) {
            return Err(Refusal::MovesOverlap);
        }
    }
    let join = member.join;
    let mut next = successor(topo, ctx.ballot);
    let ver = next.ver;
    next.leave_shard(node, ver);
    next.hints
        .retain(|h| next.shards.iter().any(|s| s.id == h.from) && next.shards.iter().any(|s| s.id == h.to));
    next.members.retain(|m| m.id != node);
    next.note_departed(node, join);
    if topo.has_voter_node(node) {
        let mut voters: Vec<Voter> = topo.voters.iter().copied().filter(|v| v.node != node).collect();
        let fresh = |v: &&Voter| v.node != node && voters.iter().all(|o| o.node != v.node);
        let substitute = ctx.pool.iter().find(fresh).copied();
        voters.extend(substitute);
        if voters.is_empty() {
            // No healthy member is known; any member votes rather than none.
            let member = next.members.iter().find(|m| !next.is_guest(m.id)).or(next.members.first());
            voters.extend(member.map(|m| Voter { node: m.id, store: m.store }));
        }
        next = with_voters(next, voters);
    }
    done(next)
}

fn is_last_copy(topo: &Topology, shard: &Shard, node: NodeId) -> bool {
    topo.has_slots(shard.id) && shard.strict && shard.in_sync.iter().all(|m| m.node == node)
}

/// D21: while the process that serves a shard does not answer, a living replica may be the only copy there is. A primary
/// that has been restarted answers, but it may have come back without its data, and so has one with another store.
fn is_needed(topo: &Topology, shard: &Shard, ctx: &Context<'_>) -> bool {
    let is_another = |p: Primary| p.store != shard.primary.store || p.boot > shard.primary.boot;
    let has_other_life = ctx.process(shard.primary.node).is_some_and(is_another);
    let is_served = ctx.answers(shard.primary.node) != Some(false) && !has_other_life;
    topo.has_slots(shard.id) && !is_served && ctx.mutation != Some(Mutation::D21)
}

/// D5: compare-and-set on (rev, primary).
fn same(topo: &Topology, shard: ShardId, (rev, by): (Epoch, NodeId)) -> Result<&Shard, Refusal> {
    let shard = topo.shard(shard).ok_or(Refusal::UnknownShard)?;
    if shard.rev == rev && shard.primary.node == by { Ok(shard) } else { Err(Refusal::Changed) }
}

fn change(
    topo: &Topology,
    shard: ShardId,
    ctx: &Context<'_>,
    edit: impl FnOnce(&mut Shard, Epoch),
) -> Verdict {
    let mut next = successor(topo, ctx.ballot);
    let ver = next.ver;
    let shard = next.shard_mut(shard).expect("checked by the caller");
    edit(shard, ver);
    shard.rev = ver;
    done(next)
}

pub(crate) fn drop(
    topo: &Topology,
    shard: ShardId,
    cas: (Epoch, NodeId),
    (node, generation): (NodeId, Generation),
    ctx: &Context<'_>,
) -> Verdict {
    let found = same(topo, shard, cas)?;
    if found.primary.node == node {
        // D25: a primary leaves the set to end synchronous replication.
        if !found.strict || topo.setting("durability").is_some_and(|decided| decided != "async") {
            return Err(Refusal::LastCopy);
        }
        return change(topo, shard, ctx, |s, _| {
            s.strict = false;
            s.in_sync = vec![InSync { node, generation }];
        });
    }
    // Decided even when it is not listed: it raises `rev`, which is what cancels a pending Add (D4).
    change(topo, shard, ctx, |s, _| s.in_sync.retain(|m| *m != InSync { node, generation }))
}

pub(crate) fn add(
    topo: &Topology,
    shard: ShardId,
    cas: (Epoch, NodeId),
    (node, generation): (NodeId, Generation),
    ctx: &Context<'_>,
) -> Verdict {
    if !same(topo, shard, cas)?.members.contains(&node) {
        return Err(Refusal::UnknownNode);
    }
    change(topo, shard, ctx, |s, _| {
        s.in_sync.retain(|m| m.node != node);
        s.in_sync.push(InSync { node, generation });
        s.in_sync.sort();
    })
}

pub(crate) fn strict(
    topo: &Topology,
    shard: ShardId,
    cas: (Epoch, NodeId),
    generation: Generation,
    ctx: &Context<'_>,
) -> Verdict {
    let found = same(topo, shard, cas)?;
    if found.strict {
        return Ok(Change::Nothing(Outcome::Done));
    }
    let node = found.primary.node;
    change(topo, shard, ctx, |s, _| {
        s.strict = true;
        s.in_sync = vec![InSync { node, generation }];
    })
}

/// A planned hand-over. The voters still wait for the release or for the promise to run out (W2).
pub(crate) fn hand_over(
    topo: &Topology,
    shard: ShardId,
    epoch: Epoch,
    (to, generation): (NodeId, Generation),
    ctx: &Context<'_>,
) -> Verdict {
    let found = topo.shard(shard).ok_or(Refusal::UnknownShard)?;
    if found.epoch != epoch {
        return if found.primary.node == to {
            Ok(Change::Nothing(Outcome::Done))
        } else {
            Err(Refusal::Changed)
        };
    }
    if !found.members.contains(&to) {
        return Err(Refusal::UnknownNode);
    }
    // D6: also an operator's wish does not promote outside the set.
    if found.strict && !found.contains_in_sync(to, generation) && ctx.mutation != Some(Mutation::D6) {
        return Err(Refusal::NotInSync);
    }
    let process = ctx.process(to).ok_or(Refusal::NotCandidate)?;
    change(topo, shard, ctx, |s, ver| promote(s, process, ver))
}

/// D8: a failover changes the primary and nothing else.
pub(crate) fn promote(shard: &mut Shard, to: Primary, ver: Epoch) {
    shard.primary = to;
    (shard.epoch, shard.config_epoch, shard.rev) = (ver, ver, ver);
}

pub(crate) fn prefer(topo: &Topology, shard: ShardId, to: NodeId) -> Verdict {
    let found = topo.shard(shard).ok_or(Refusal::UnknownShard)?;
    if !found.members.contains(&to) {
        return Err(Refusal::UnknownNode);
    }
    Ok(Change::Nothing(Outcome::Done))
}

/// The second half of MEET. Whatever speaks against it is decided too, so that the other side may go on.
pub(crate) fn join(topo: &Topology, join: &Join, ctx: &Context<'_>) -> Verdict {
    let node = join.member.id;
    let number = join.member.join;
    if topo.member(node).is_some_and(|m| m.join == number) {
        return Ok(Change::Nothing(Outcome::Done));
    }
    if topo.departed_join(node) >= Some(number) {
        return Ok(Change::Nothing(Outcome::JoinRefused));
    }
    let part = joining(join);
    let is_taken = part.owners.iter().flat_map(|o| o.range.iter()).any(|s| topo.owner(s).is_some());
    let is_known = |m: &Member| topo.member(m.id).is_some() || topo.departed_join(m.id) >= Some(number);
    let is_known =
        part.members.iter().any(is_known) || part.shards.iter().any(|s| topo.shard(s.id).is_some());
    let is_too_much = topo.members.len() + part.members.len() > MEMBERS_MAX;
    if is_taken || is_known || is_too_much || !is_shaped(join) {
        return Ok(refuse_join(topo, node, number, ctx));
    }
    let mut next = successor(topo, ctx.ballot);
    next.ver = Epoch(topo.ver.max(join.ver).0 + 1);
    let ver = next.ver;
    for member in part.members {
        let member = Member { join: number, ..member };
        next.insert_member(if ctx.speaks_3 { member } else { member.plain() });
    }
    part.shards.into_iter().for_each(|shard| next.insert_shard(Shard { epoch: ver, rev: ver, ..shard }));
    part.owners.iter().for_each(|owned| next.assign(&[owned.range], Some(owned.shard)));
    done(next)
}

/// What a join brings.
struct Joining {
    members: Vec<Member>,
    shards: Vec<Shard>,
    owners: Vec<Owned>,
}

fn joining(join: &Join) -> Joining {
    if let Some(part) = &join.part {
        let Topology { members, shards, owners, .. } = (**part).clone();
        return Joining { members, shards, owners };
    }
    let in_sync = vec![InSync { node: join.member.id, generation: join.generation }];
    let shard = Shard { in_sync, ..join.shard.clone() };
    let owners = join.slots.iter().map(|range| Owned { range: *range, shard: shard.id }).collect();
    Joining { members: vec![join.member.clone()], shards: vec![shard], owners }
}

/// A node that joins alone is the whole of its shard.
fn is_shaped(join: &Join) -> bool {
    let node = join.member.id;
    join.part.is_some()
        || join.shard.members == [node]
            && join.shard.primary == Primary { node, boot: join.boot, store: join.member.store }
            && join.shard.in_sync.len() <= 1
}

#[cfg(test)]
mod tests {
    use super::super::Request;
    use super::super::apply::tests::{run, run_knowing};
    use super::*;
    use crate::topology::tests::{cluster, member, node, primary, shard_id};
    use proto::Boot;

    fn two() -> Topology {
        let mut topo = cluster(&[&[1, 2], &[3, 4]], &[1, 3, 5]);
        topo.shards[0].strict = true;
        topo
    }
    fn drop_of(rev: u64, by: u8, n: u8) -> Request {
        let (shard, node, generation) = (shard_id(1), node(n), Generation(1));
        Request::Drop { shard, rev: Epoch(rev), by: crate::topology::tests::node(by), node, generation }
    }

    #[test]
    fn d25_a_primary_ends_its_set_unless_the_cluster_has_decided_otherwise() {
        let mut topo = two();
        assert!(!run(&topo, drop_of(1, 1, 1)).unwrap().shards[0].strict);
        topo.set("durability", Some("in-sync".into()));
        assert_eq!(run(&topo, drop_of(1, 1, 1)), Err(Refusal::LastCopy));
    }

    #[test]
    fn d5_drop_compares_rev_and_primary() {
        let topo = two();
        assert_eq!(run(&topo, drop_of(0, 1, 2)), Err(Refusal::Changed));
        assert_eq!(run(&topo, drop_of(1, 2, 2)), Err(Refusal::Changed));
        let next = run(&topo, drop_of(1, 1, 2)).unwrap();
        assert_eq!((next.shards[0].in_sync.len(), next.shards[0].rev), (1, Epoch(2)));
        assert_eq!(run(&next, drop_of(1, 1, 2)), Err(Refusal::Changed));
    }

    #[test]
    fn d4_late_add_after_drop() {
        let topo = run(&two(), drop_of(1, 1, 2)).unwrap();
        let shard = shard_id(1);
        let late =
            Request::Add { shard, rev: Epoch(1), by: node(1), node: node(2), generation: Generation(1) };
        assert_eq!(run(&topo, late), Err(Refusal::Changed));
    }

    #[test]
    fn d21_a_replica_that_is_sent_elsewhere_lives_whatever_is_suspected() {
        let topo = two();
        // The primary is back with nothing, and nobody but the leader is known to answer.
        let mut promises = crate::promises::Promises::default();
        let lost = topo.shards[0].primary;
        promises.hear(lost.node, lost.store, Boot(lost.boot.0 + 1));
        let silent = crate::membership::Membership::new(node(5), proto::Mono(0), 1);
        let judge = |request| run_knowing(&topo, request, &promises, Some(&silent)).map(|_| ());
        let (replica, target) = (node(2), node(3));
        assert_eq!(judge(Request::Replicate { node: replica, target }), Err(Refusal::LastCopy));
        assert_eq!(judge(Request::Replicate { node: replica, target: replica }), Err(Refusal::LastCopy));
        assert_eq!(judge(Request::Forget { node: replica }), Ok(()));
    }

    #[test]
    fn replicate_needs_an_empty_shard() {
        let topo = two();
        let to = |n, t| Request::Replicate { node: node(n), target: node(t) };
        assert_eq!(run(&topo, to(1, 3)), Err(Refusal::NotEmpty));
        assert_eq!(run(&topo, to(5, 4)), Err(Refusal::ReplicateReplica));
        assert_eq!(run(&topo, to(3, 3)).unwrap(), topo, "a primary follows no one already");
        let next = run(&topo, to(5, 3)).unwrap();
        assert_eq!(next.shard(shard_id(3)).unwrap().members, [node(3), node(4), node(5)]);
        assert_eq!(next.shard(shard_id(3)).unwrap().in_sync.len(), 2);
    }

    #[test]
    fn forget_replaces_a_voter_and_is_idempotent() {
        let topo = two();
        let forget = |n| Request::Forget { node: node(n) };
        assert_eq!(run(&topo, forget(1)), Err(Refusal::ForgetPrimary));
        let next = run(&topo, forget(5)).unwrap();
        assert_eq!((next.voters.len(), next.cfg), (2, next.ver));
        assert_eq!(run(&next, forget(5)).unwrap(), next);
        assert_eq!(run(&next, forget(77)), Err(Refusal::UnknownNode));
        let dropped = run(&topo, drop_of(1, 1, 2)).unwrap();
        assert!(run(&dropped, forget(2)).is_ok());
    }

    #[test]
    fn a_join_is_taken_or_refused_once_and_for_all() {
        let topo = two();
        let mut join = Join {
            member: Member { join: 4, ..member(9) },
            boot: Boot(1),
            generation: Generation(1),
            shard: cluster(&[&[9]], &[9]).shards[0].clone(),
            slots: topo.slots_of(shard_id(1)),
            ver: Epoch(40),
            seen_ip: String::new(),
            part: None,
        };
        let refused = run(&topo, Request::Join(Box::new(join.clone()))).unwrap();
        assert_eq!(refused.departed_join(node(9)), Some(4));
        join.slots.clear();
        assert_eq!(run(&refused, Request::Join(Box::new(join.clone()))).unwrap(), refused);
        join.member.join = 5;
        let joined = run(&refused, Request::Join(Box::new(join))).unwrap();
        let shard = joined.shard(shard_id(9)).unwrap();
        assert_eq!((joined.ver, shard.epoch, shard.primary), (Epoch(41), Epoch(41), primary(9, 1)));
    }
}
