//! CLUSTER EXPLAIN and CLUSTER DRAIN: why the cluster does what it does, and nodes that are to hold no role.

use super::change::note;
use super::{Outcome, node_arg, slot_arg, view};
use crate::client::inbox::PendingReply;
use crate::cluster::refused;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use crate::worker::host::HostCx;
use engine::{Error, HostOutcome};
use gossip::care::{Drained, drain_setting};
use gossip::explain::{Finding, Question, Severity};
use gossip::{Command, Outcome as Decided, Refusal, Request};
use proto::resp::Reply;
use proto::{ClusterView, ShardId, slot_groups};
use std::sync::Arc;

/// CLUSTER EXPLAIN [SHARD slot|shard-id|node-id | LOSS node-id | LOSS ZONE zone].
pub fn explain<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let view = view(cx)?;
    let question = match cx.args.len() {
        2 => Question::All,
        4 if cx.is_word(2, "SHARD") => Question::Shard(shard_arg(cx, view)?),
        4 if cx.is_word(2, "LOSS") => Question::LossOfNode(node_arg(cx, view, 3)?),
        5 if cx.is_word(2, "LOSS") && cx.is_word(3, "ZONE") => Question::LossOfZone(zone_arg(cx, view, 4)?),
        _ => return Err(Error::Syntax),
    };
    let (pending_reply, shared) = (cx.pending_reply(), cx.shared().clone());
    let user = cx.session.user().map_or(&b"default"[..], |user| &user.name).to_vec();
    spawn_local(async move {
        let mut others = Vec::new();
        if question == Question::All {
            others = crate::regions::findings::of_all_primaries(&shared, &user).await;
            others.extend(super::findings::of_nodes(&shared, &user).await);
            others.extend(slots_together(&shared));
        }
        ask(&shared, question, others, pending_reply);
    });
    Ok(HostOutcome::Later)
}

/// The slots that routers have moved to one shard.
fn slots_together<E: Env>(shared: &Shared<E>) -> Option<Finding> {
    let config = shared.config();
    let (text, slots_max) = (config.get(slot_groups::DIRECTIVE), config.get("router-gather-slots"));
    let groups = slot_groups::parse(text).filter(|groups| !groups.is_empty())?;
    let count: usize = groups.iter().map(|group| group.len()).sum();
    let is_full = slots_max.parse().is_ok_and(|max: usize| count + 2 > max);
    Some(Finding {
        severity: Severity::Notice,
        code: "slots-together".into(),
        subject: "cluster".into(),
        text: format!(
            "Clients of the router use the keys of these slots together, so each group is kept in one shard: {text}. They are {count} \
             slots, and router-gather-slots allows {slots_max}."
        ),
        since_ms: 0,
        remedy: if is_full { format!("CONFIG SET {} \"\"", slot_groups::DIRECTIVE) } else { String::new() },
    })
}

/// Answers with the findings of the cluster and with the others.
fn ask<E: Env>(
    node: &Arc<Shared<E>>,
    question: Question,
    others: Vec<Finding>,
    pending_reply: PendingReply<E::Socket>,
) {
    let shared = node.clone();
    let answer = Box::new(move |result: Result<Decided, Refusal>| {
        pending_reply.answer(|out| match result {
            Ok(Decided::Explained(of_voters)) => {
                let findings = super::findings::merged(of_voters, others);
                out.array(findings.len());
                findings.iter().for_each(|finding| write(out, finding));
            }
            Ok(_) => out.array(0),
            Err(refusal) => out.error(&refused::text(&refusal, shared.view.load().as_deref())),
        });
    });
    node.control.ask(Command::Decide(Request::Explain(question)), answer);
}

fn write(out: &mut Reply, finding: &Finding) {
    out.fields(|f| {
        f.text("severity", finding.severity.name());
        f.text("code", &finding.code);
        f.text("subject", &finding.subject);
        f.text("text", &finding.text);
        f.text("remedy", &finding.remedy);
        f.int("since", finding.since_ms);
    });
}

/// The shard of a slot, of a node, or by its own name.
fn shard_arg<E: Env>(cx: &HostCx<E>, view: &ClusterView) -> Result<ShardId, Error> {
    let name = cx.text(3);
    if let Some(node) = view.nodes.iter().find(|n| n.id.to_string() == name || n.shard.to_string() == name) {
        return Ok(node.shard);
    }
    let slot = slot_arg(cx, 3)?;
    let owner = view.nodes.iter().find(|n| n.slots.iter().any(|range| range.contains(slot)));
    owner.map(|n| n.shard).ok_or_else(|| Error::err(&format!("Slot {slot} has no owner")))
}

fn zone_arg<E: Env>(cx: &HostCx<E>, view: &ClusterView, index: usize) -> Result<String, Error> {
    let zone = cx.text(index);
    match view.nodes.iter().any(|n| !n.zone.is_empty() && n.zone == zone) {
        true => Ok(zone),
        false => {
            Err(Error::err(&format!("No node is in zone {zone}; availability-zone names the zone of a node")))
        }
    }
}

/// CLUSTER DRAIN ZONE zone | NODE node-id [STOP].
pub fn drain<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let view = view(cx)?;
    let is_stop = match cx.args.len() {
        4 => false,
        5 if cx.is_word(4, "STOP") => true,
        _ => return Err(Error::Syntax),
    };
    let what = if cx.is_word(2, "ZONE") {
        // A zone whose last node has left can still be taken off the list.
        Drained::Zone(if is_stop { cx.text(3) } else { zone_arg(cx, view, 3)? })
    } else if cx.is_word(2, "NODE") {
        Drained::Node(node_arg(cx, view, 3)?)
    } else {
        return Err(Error::Syntax);
    };
    note(cx);
    let since = cx.shared().env.now().wall.0.to_string();
    let request = Request::Setting { name: drain_setting(&what), value: (!is_stop).then_some(since) };
    super::change::ask(cx, Command::Decide(request))
}
