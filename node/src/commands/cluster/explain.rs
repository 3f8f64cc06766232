//! CLUSTER EXPLAIN and CLUSTER DRAIN: why the cluster does what it does, and nodes that are to hold no role.

use super::change::note;
use super::{Outcome, node_arg, slot_arg, view};
use crate::client::inbox::PendingReply;
use crate::cluster::refused;
use crate::commands::observe_state::{IS_FULL, refusal};
use crate::env::Env;
use crate::peer::primaries::{ask_other_primaries, field};
use crate::shared::Shared;
use crate::worker::host::HostCx;
use engine::{Error, HostOutcome};
use gossip::care::{Drained, drain_setting};
use gossip::explain::{Finding, Question, Severity};
use gossip::{Command, Outcome as Decided, Refusal, Request};
use proto::resp::Reply;
use proto::{ClusterView, ShardId, slot_groups};
use std::sync::Arc;
use std::time::Duration;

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
    tokio::task::spawn_local(async move {
        let mut others = Vec::new();
        if question == Question::All {
            others = crate::regions::findings::of_all_primaries(&shared, &user).await;
            others.extend(full_primaries(&shared, &user).await);
            others.extend(slots_together(&shared));
        }
        ask(&shared, question, others, pending_reply);
    });
    Ok(HostOutcome::Later)
}

/// Those that refuse writes for lack of memory. Other findings name a primary that does not answer.
async fn full_primaries<E: Env>(shared: &Arc<Shared<E>>, user: &[u8]) -> Vec<Finding> {
    const PATIENCE: Duration = Duration::from_millis(500);
    /// The history from a moment in the far future on is empty. Its state is the present one.
    const STATE: &[&[u8]] = &[b"OBSERVE", b"HISTORY", b"60", b"99999999999"];
    let Some(view) = shared.view.load_full() else { return Vec::new() };
    let finding = |severity, code: &str, text, address: &str| Finding {
        severity,
        code: code.into(),
        text,
        subject: address.into(),
        since_ms: 0,
        remedy: String::new(),
    };
    let full = |address: &str| {
        let text =
            format!("{address} refuses writes: {IS_FULL}. Raise maxmemory, add shards or delete keys.");
        finding(Severity::Warning, "full", text, address)
    };
    let mut findings = Vec::new();
    if refusal(shared).is_some_and(|(_, why)| why == IS_FULL) {
        findings.push(full(&view.me().client_address()));
    }
    for (address, answer) in ask_other_primaries(shared, user, STATE, PATIENCE).await {
        let why = |all| field(field(all, "state")?, "refuses_because")?.as_text();
        match &answer {
            Ok(all) if why(all) == Some(IS_FULL) => findings.push(full(&address)),
            Err(error) if error.starts_with("NOPERM") || error.starts_with("ERR") => {
                let text = format!("It is not known whether {address} is full: {error}.");
                findings.push(finding(Severity::Notice, "full-unknown", text, &address));
            }
            _ => {}
        }
    }
    findings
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
            Ok(Decided::Explained(mut findings)) => {
                findings.retain(|finding| others.is_empty() || finding.severity != Severity::Ok);
                findings.extend(others);
                findings.sort_by_key(|finding| finding.severity);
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
