//! CLUSTER MIGRATION of Redis 8.4: slots are asked for at the node that gets them. Replies follow Redis 8.8.

use super::change::{note, range_arg};
use super::{Outcome, view};
use crate::cluster::migration::{Migration, cancel};
use crate::cluster::refused;
use crate::env::Env;
use crate::worker::host::HostCx;
use engine::{Error, HostOutcome};
use gossip::{Command, Request};
use proto::view::Role;
use proto::{ClusterView, NodeId, Slot, SlotRange};

pub fn run<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let view = view(cx)?;
    let len = cx.args.len();
    if cx.is_word(2, "IMPORT") && len >= 5 && len % 2 == 1 {
        return import(cx, view);
    }
    let wanted = match len {
        4 if cx.is_word(3, "ALL") => None,
        5 if cx.is_word(3, "ID") => Some(cx.text(4)),
        _ => return Err(Error::Arity(cx.spec.full_name.clone())),
    };
    let is_wanted = move |id: u64| wanted.as_ref().is_none_or(|wanted| *wanted == name(id));
    if cx.is_word(2, "STATUS") {
        return status(cx, is_wanted);
    }
    if !cx.is_word(2, "CANCEL") {
        return Err(Error::Arity(cx.spec.full_name.clone()));
    }
    let topology = cx.shared().topology.load_full();
    let shard = view.me().shard;
    let is_ours = |from, to| from == shard || to == shard;
    let moves = topology.iter().flat_map(|t| &t.moves).filter(|m| is_ours(m.from, m.to) && is_wanted(m.id));
    let ids: Vec<u64> = moves.map(|m| m.id).collect();
    let count = ids.len() as i64;
    if count == 0 {
        cx.out.int(0);
        return Ok(HostOutcome::Done);
    }
    cancel(cx, ids, move |out| out.int(count))
}

/// A migration as these commands name it.
fn name(id: u64) -> String {
    format!("{id:040x}")
}

fn import<E: Env>(cx: &mut HostCx<E>, view: &ClusterView) -> Outcome {
    if view.me().role != Role::Primary {
        return Err(Error::err("slot migration not allowed on replica."));
    }
    let mut slots: Vec<Slot> = Vec::new();
    for i in (3..cx.args.len()).step_by(2) {
        slots.extend(range_arg(cx, i)?.iter());
    }
    slots.sort();
    if let Some(pair) = slots.windows(2).find(|pair| pair[0] == pair[1]) {
        return Err(Error::err(&format!("Slot {} specified multiple times", pair[0])));
    }
    let source = source_of(view, &slots)?;
    let (from, to) = (view.node(&source).expect("it owns a slot").shard, view.me().shard);
    note(cx);
    let id = cx.shared().env.rand();
    let request = Request::MoveStart { id, slots: SlotRange::compact(slots), from, to };
    let (pending_reply, shared) = (cx.pending_reply(), cx.shared().clone());
    let answer = Box::new(move |result: Result<gossip::Outcome, gossip::Refusal>| {
        pending_reply.answer(|out| match &result {
            Ok(_) => out.bulk(name(id).as_bytes()),
            Err(refusal) => out.error(&refused::text(refusal, shared.view.load().as_deref())),
        });
    });
    cx.shared().control.ask(Command::Decide(request), answer);
    Ok(HostOutcome::Later)
}

/// Whose slots these are: one other node's.
fn source_of(view: &ClusterView, slots: &[Slot]) -> Result<NodeId, Error> {
    let mut source = None;
    for slot in slots {
        let owner = view.owner(*slot).ok_or_else(|| Error::err(&format!("slot has no owner: {slot}")))?.id;
        if source.is_some_and(|source| source != owner) {
            return Err(Error::err("slots belong to different source nodes"));
        }
        source = Some(owner);
    }
    match source.filter(|source| *source != view.myself) {
        Some(source) => Ok(source),
        None => Err(Error::err("this node is already the owner of the slot range")),
    }
}

fn status<E: Env>(cx: &mut HostCx<E>, is_wanted: impl Fn(u64) -> bool) -> Outcome {
    let all: Vec<Migration> = cx.shared().migrations.list().into_iter().filter(|m| is_wanted(m.id)).collect();
    cx.out.array(all.len());
    for m in all.iter().rev() {
        let range = |r: &SlotRange| match r.first == r.last {
            true => r.first.to_string(),
            false => format!("{}-{}", r.first, r.last),
        };
        let ranges: Vec<String> = m.slots.iter().map(range).collect();
        let is_over = ["success", "canceled", "failed"].contains(&m.state);
        let texts = [
            ("id", name(m.id)),
            ("slots", ranges.join(" ")),
            ("source", m.source.to_string()),
            ("dest", m.target.to_string()),
            ("operation", if m.is_export { "migrate" } else { "import" }.into()),
            ("state", if m.state == "success" { "completed" } else { m.state }.into()),
            ("last_error", m.message.clone()),
        ];
        let numbers = [
            ("retries", 0),
            ("create_time", m.created_ms),
            ("start_time", m.created_ms),
            ("end_time", if is_over { m.updated_ms } else { -1 }),
            ("write_pause_ms", m.paused_us as i64 / 1000),
        ];
        cx.out.fields(|f| {
            texts.into_iter().for_each(|(name, text)| f.text(name, text));
            numbers.into_iter().for_each(|(name, number)| f.int(name, number));
        });
    }
    Ok(HostOutcome::Done)
}
