//! The changes of CLUSTER: each is a request to the control loop, answered when it is decided.

use super::show::ranges;
use super::{Outcome, node_arg, slot_arg, view};
use crate::client::inbox::PendingReply;
use crate::cluster::migration::by_keys;
use crate::cluster::migration::room;
use crate::cluster::refused;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::observe::one_line;
use crate::observe::redact::redacted;
use crate::persist::state::Emptied;
use crate::shared::Shared;
use crate::worker::host::HostCx;
use engine::{Error, HostOutcome};
use gossip::{Command, FailoverMode, Outcome as Decided, Refusal, Request};
use proto::resp::Reply;
use proto::{Epoch, Slot, SlotRange};
use std::collections::BTreeSet;

/// Asks for a change; its answer is the client's reply.
pub(super) fn ask<E: Env>(cx: &mut HostCx<E>, command: Command) -> Outcome {
    ask_then(cx, command, || None)
}

/// As [`ask`]; `then` runs on the control thread after a success. The reply waits for the snapshot that it returns.
fn ask_then<E: Env>(
    cx: &mut HostCx<E>,
    command: Command,
    then: impl FnOnce() -> Option<Emptied> + Send + 'static,
) -> Outcome {
    note(cx);
    let pending_reply = cx.pending_reply();
    let shared = cx.shared().clone();
    let answer = Box::new(move |result: Result<Decided, Refusal>| {
        let (emptied, node) = (if result.is_ok() { then() } else { None }, shared.clone());
        let answer = move || pending_reply.answer(|out| write_result(&node, &result, out));
        shared.persist.after_saving(emptied, answer);
    });
    cx.shared().control.ask(command, answer);
    Ok(HostOutcome::Later)
}

fn write_result<E: Env>(shared: &Shared<E>, result: &Result<Decided, Refusal>, out: &mut Reply) {
    match result {
        Ok(Decided::Bumped(epoch)) => out.simple(&format!("BUMPED {epoch}")),
        Ok(Decided::Still(epoch)) => out.simple(&format!("STILL {epoch}")),
        Ok(Decided::JoinRefused) => {
            out.error("ERR The other cluster refused to join; see its nodes and slots")
        }
        Ok(Decided::Done | Decided::Explained(_)) => out.ok(),
        Err(refusal) => out.error(&refused::text(refusal, shared.view.load().as_deref())),
    }
}

/// Tells all nodes who has asked this one for what. SETSLOT comes for each slot of a resharding, whose end is told anyway.
pub fn note<E: Env>(cx: &HostCx<E>) {
    /// Choice: the arguments of ADDSLOTS may be thousands.
    const WORDS_MAX: usize = 8;
    if cx.is_word(1, "SETSLOT") {
        return;
    }
    let mut words: Vec<String> = redacted(cx.spec, cx.args)
        .take(WORDS_MAX)
        .map(|word| String::from_utf8_lossy(word).into_owned())
        .collect();
    if cx.args.len() > WORDS_MAX {
        words.push("...".into());
    }
    let place = cx.host.batch_state.view.map_or(String::new(), |view| refused::address(view.me()));
    let user =
        cx.session.user().map_or(String::new(), |user| String::from_utf8_lossy(&user.name).into_owned());
    let line = format!("{} (user {user}) asks {place}: {}", cx.host.client.peer, words.join(" "));
    cx.shared().control.note(one_line::value(&line).into_owned());
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SlotChange {
    Add,
    Delete,
}

pub fn slots<E: Env>(cx: &mut HostCx<E>, change: SlotChange, is_ranges: bool) -> Outcome {
    let view = view(cx)?;
    let mut chosen: BTreeSet<Slot> = BTreeSet::new();
    let mut add = |slot: Slot| match chosen.insert(slot) {
        true => Ok(()),
        false => Err(Error::err(&format!("Slot {slot} specified multiple times"))),
    };
    if is_ranges {
        if !cx.args.len().is_multiple_of(2) {
            return Err(Error::Arity(cx.spec.full_name.clone()));
        }
        for i in (2..cx.args.len()).step_by(2) {
            range_arg(cx, i)?.iter().try_for_each(&mut add)?;
        }
    } else {
        for i in 2..cx.args.len() {
            add(slot_arg(cx, i)?)?;
        }
    }
    let (node, slots) = (view.myself, ranges(chosen));
    let request = match change {
        SlotChange::Add => Request::AddSlots { node, slots },
        SlotChange::Delete => Request::DelSlots { node, slots },
    };
    ask(cx, Command::Decide(request))
}

pub fn range_arg<E: Env>(cx: &HostCx<E>, index: usize) -> Result<SlotRange, Error> {
    let (first, last) = (slot_arg(cx, index)?, slot_arg(cx, index + 1)?);
    SlotRange::new(first, last).ok_or_else(|| {
        Error::err(&format!("start slot number {first} is greater than end slot number {last}"))
    })
}

pub fn flush_slots<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let node = view(cx)?.myself;
    const NOT_EMPTY: &str = "ERR DB must be empty to perform CLUSTER FLUSHSLOTS.";
    if !cx.shared().engine.keyspace.is_empty() {
        return Err(Error::text(NOT_EMPTY));
    }
    note(cx);
    let (pending_reply, shared) = (cx.pending_reply(), cx.shared().clone());
    let answer = move |result| {
        pending_reply.answer(|out| match result {
            Err(Refusal::HoldsKeys) => out.error(NOT_EMPTY),
            _ => write_result(&shared, &result, out),
        })
    };
    cx.shared().control.ask(Command::Decide(Request::FlushSlots { node }), Box::new(answer));
    Ok(HostOutcome::Later)
}

pub fn bump_epoch<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let node = view(cx)?.myself;
    ask(cx, Command::Decide(Request::BumpEpoch { node }))
}

pub fn set_config_epoch<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let node = view(cx)?.myself;
    let epoch = cx.int(2).map_err(|_| Error::text("ERR Invalid config epoch specified"))?;
    let epoch =
        u64::try_from(epoch).map_err(|_| Error::err(&format!("Invalid config epoch specified: {epoch}")))?;
    ask(cx, Command::Decide(Request::SetConfigEpoch { node, epoch: Epoch(epoch) }))
}

pub fn meet<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    view(cx)?;
    if cx.args.len() > 5 {
        return Err(Error::Arity(cx.spec.full_name.clone()));
    }
    let invalid = |cx: &HostCx<E>| {
        Error::err(&format!("Invalid node address specified: {}:{}", cx.text(2), cx.text(3)))
    };
    let port =
        |cx: &HostCx<E>, i: usize| cx.int(i).ok().and_then(|p| u16::try_from(p).ok()).filter(|p| *p > 0);
    let client_port =
        port(cx, 3).ok_or_else(|| Error::err(&format!("Invalid base port specified: {}", cx.text(3))))?;
    let bus_port = match cx.args.len() {
        5 => port(cx, 4).ok_or_else(|| Error::err(&format!("Invalid bus port specified: {}", cx.text(4))))?,
        _ => client_port.checked_add(10000).ok_or_else(|| invalid(cx))?,
    };
    let ip = cx.text(2);
    if ip.parse::<std::net::IpAddr>().is_err() {
        return Err(invalid(cx));
    }
    ask(cx, Command::Meet { ip, bus_port })
}

pub fn replicate<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let view = view(cx)?;
    let is_replica = view.me().role != proto::view::Role::Primary;
    match cx.args.len() {
        3 => {}
        4 if cx.is_word(2, "NO") && cx.is_word(3, "ONE") => {
            if !is_replica {
                return cx.ok();
            }
            let request = Request::Replicate { node: view.myself, target: view.myself };
            let shared = cx.shared().clone();
            // Valkey 9: what it had of its shard goes.
            return ask_then(cx, Command::Decide(request), move || shared.drop_copy());
        }
        _ => return Err(cx.unknown_form()),
    }
    let target = node_arg(cx, view, 2)?;
    if target == view.myself {
        return Err(Error::text("ERR Can't replicate myself"));
    }
    if !is_replica && (!view.me().slots.is_empty() || !cx.shared().engine.keyspace.is_empty()) {
        return Err(Error::text("ERR To set a master the node must be empty and without assigned slots."));
    }
    ask(cx, Command::Decide(Request::Replicate { node: view.myself, target }))
}

pub fn forget<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let view = view(cx)?;
    // The tools ask every node; the first one's decision holds for all.
    let id = proto::NodeId::from_hex(cx.args[2]);
    if let Some(id) = id
        && view.node(&id).is_none()
        && cx.shared().control.status().departed.contains(&id)
    {
        return cx.ok();
    }
    let node = node_arg(cx, view, 2)?;
    if node == view.myself {
        return Err(Error::text("ERR I tried hard but I can't forget myself..."));
    }
    ask(cx, Command::Decide(Request::Forget { node }))
}

pub fn reset<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    view(cx)?;
    let is_hard = match cx.args.len() {
        2 => false,
        3 if cx.is_word(2, "HARD") => true,
        3 if cx.is_word(2, "SOFT") => false,
        _ => return Err(Error::Syntax),
    };
    let has_keys = !cx.shared().engine.keyspace.is_empty();
    let shared = cx.shared().clone();
    ask_then(cx, Command::Reset { is_hard, has_keys }, move || shared.drop_copy())
}

pub fn failover<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    view(cx)?;
    let mode = match cx.args.len() {
        2 => FailoverMode::Default,
        3 if cx.is_word(2, "FORCE") => FailoverMode::Force,
        3 if cx.is_word(2, "TAKEOVER") => FailoverMode::Takeover,
        _ => return Err(Error::Syntax),
    };
    ask(cx, Command::Failover(mode))
}

pub fn set_slot<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let view = view(cx)?;
    if view.me().role != proto::view::Role::Primary {
        return Err(Error::text("ERR You can use SETSLOT only with masters."));
    }
    let slot = slot_arg(cx, 2)?;
    let (me, owner) = (view.myself, view.owner(slot).map(|n| n.id));
    let unknown = |cx: &HostCx<E>| Error::err(&format!("I don't know about node {}", cx.text(4)));
    // Valkey 8: how long to wait for replicas. Here the voters decide, who have a deadline of their own.
    let len = match cx.args.len() {
        len if len > 5 && cx.is_word(len - 2, "TIMEOUT") => {
            cx.int(len - 1).map_err(|_| Error::text("ERR timeout is not an integer or out of range"))?;
            len - 2
        }
        len => len,
    };
    let request = match len {
        4 if cx.is_word(3, "STABLE") => Request::Stable { slot },
        5 if cx.is_word(3, "MIGRATING") => {
            if owner != Some(me) {
                return Err(Error::err(&format!("I'm not the owner of hash slot {slot}")));
            }
            let target = node_arg(cx, view, 4).map_err(|_| unknown(cx))?;
            if target == me {
                // Redis takes it, and nothing moves.
                return cx.ok();
            }
            Request::Migrating { node: me, slot, target }
        }
        5 if cx.is_word(3, "IMPORTING") => {
            if owner == Some(me) {
                return Err(Error::err(&format!("I'm already the owner of hash slot {slot}")));
            }
            let source = node_arg(cx, view, 4).map_err(|_| unknown(cx))?;
            if source == me {
                return cx.ok();
            }
            Request::Importing { node: me, slot, source }
        }
        5 if cx.is_word(3, "NODE") => {
            let node = node_arg(cx, view, 4).map_err(|_| unknown(cx))?;
            Request::SlotTo { slot, node, asker: me }
        }
        _ => {
            return Err(Error::text(
                "ERR Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP",
            ));
        }
    };
    if matches!(request, Request::Migrating { .. } | Request::Importing { .. }) {
        crate::commands::region::refuse_in_region(cx, engine::regions::NO_KEY_BY_KEY)?;
        if cx.shared().changes.feeds.is_on() {
            return Err(crate::commands::changes::NO_KEY_BY_KEY);
        }
    }
    let is_leaving = matches!(request, Request::Migrating { .. });
    // The owner looks at its own keys.
    let is_taken =
        matches!(request, Request::SlotTo { node, .. } if owner != Some(node) && owner != Some(me));
    let source = owner
        .filter(|_| is_taken && view.hint(slot).is_some() && cx.shared().engine.keyspace.databases() > 1);
    let is_arriving = matches!(request, Request::Importing { .. })
        || matches!(request, Request::SlotTo { node, .. } if node == me);
    let (pending_reply, shared) = (cx.pending_reply(), cx.shared().clone());
    let answer_to = move |pending_reply: PendingReply<E::Socket>| -> Box<dyn FnOnce(_) + Send> {
        Box::new(move |result: Result<Decided, Refusal>| {
            spawn_local(async move {
                if is_leaving && result.is_ok() {
                    by_keys::await_earlier_commands(&shared, slot).await;
                }
                pending_reply.answer(|out| match result {
                    Err(Refusal::HoldsKeys) => out.error(&still_has_keys(slot).to_string()),
                    _ => write_result(&shared, &result, out),
                });
            });
        })
    };
    let shared = cx.shared().clone();
    let needs_room =
        matches!(request, Request::Importing { .. }) && room::free_bytes(&shared, true).is_some();
    let has_former_keys = is_arriving && by_keys::has_former_keys(&shared, slot);
    if needs_room || has_former_keys || source.is_some() {
        spawn_local(async move {
            if has_former_keys && !by_keys::await_no_former_keys(&shared, slot).await {
                return answer_to(pending_reply)(Err(Refusal::NoQuorum));
            }
            let checked = match (&request, source) {
                (Request::Importing { source, .. }, _) => room::check_import(&shared, slot, *source).await,
                (_, Some(source)) => by_keys::check_other_databases(&shared, slot, source).await,
                _ => Ok(()),
            };
            if let Err(error) = checked {
                return pending_reply.answer(|out| out.error(&error.to_string()));
            }
            shared.control.ask(Command::Decide(request), answer_to(pending_reply));
        });
    } else {
        shared.control.ask(Command::Decide(request), answer_to(pending_reply));
    }
    Ok(HostOutcome::Later)
}

fn still_has_keys(slot: Slot) -> Error {
    Error::err(&format!(
        "Can't assign hashslot {slot} to a different node while I still hold keys for this hash slot."
    ))
}

pub fn migrate_slots<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let view = view(cx)?;
    let mut requests: Vec<(Vec<SlotRange>, proto::NodeId)> = Vec::new();
    let mut i = 2;
    while i < cx.args.len() {
        if !cx.is_word(i, "SLOTSRANGE") {
            return Err(Error::err(&format!("Unknown argument '{}', expected SLOTSRANGE", cx.text(i))));
        }
        i += 1;
        let mut slots = Vec::new();
        while i + 1 < cx.args.len() && !cx.is_word(i, "NODE") {
            slots.push(range_arg(cx, i)?);
            i += 2;
        }
        if slots.is_empty() || !cx.is_word(i, "NODE") || i + 1 >= cx.args.len() {
            return Err(Error::Syntax);
        }
        let target = node_arg(cx, view, i + 1)?;
        if target == view.myself {
            return Err(Error::text("ERR Target node can not be this node"));
        }
        if view.node(&target).is_some_and(|n| n.role != proto::view::Role::Primary) {
            return Err(Error::text("ERR Target node is not a master"));
        }
        for slot in slots.iter().flat_map(|r| r.iter()) {
            if view.owner(slot).map(|n| n.id) != Some(view.myself) {
                return Err(Error::err(&format!("Slots are not served by this node: {slot}")));
            }
        }
        requests.push((slots, target));
        i += 2;
    }
    crate::cluster::migration::start(cx, view, requests)
}

pub fn cancel_migrations<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    view(cx)?;
    crate::cluster::migration::cancel_all(cx)
}
