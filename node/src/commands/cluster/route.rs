//! What the router of another node sends. After CLUSTER ROUTE the connection carries the commands of its clients.

use super::{Outcome, view};
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::worker::host::HostCx;
use engine::execute::session::Face;
use engine::{Error, HostOutcome};
use std::sync::atomic::Ordering;

/// `CLUSTER ROUTE user protocol [DISABLED] [rule ...]`. Who may run anything may also act for somebody with fewer rights, so this needs no secret of
/// its own. The user is this node's, with the rights that it has here, as far as the rules allow them too.
/// DISABLED: the user is `off` at the router too, so its clients have logged in before that. As in Redis, they go on.
pub fn run<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    view(cx)?;
    if !cx.session.is_free() {
        return Err(Error::text("NOPERM Only users without limits may send commands for others"));
    }
    let is_resp3 = match cx.int(3)? {
        2 => false,
        3 => true,
        _ => return Err(Error::text("NOPROTO unsupported protocol version")),
    };
    let epoch = cx.shared().users.epoch();
    let is_disabled = cx.is_word(4, "DISABLED");
    let words = &cx.args[4 + usize::from(is_disabled)..];
    let Some(mut user) = cx.shared().users.get(cx.args[2]).filter(|user| user.is_enabled || is_disabled)
    else {
        return Err(Error::Text(format!("NOPERM This node has no user '{}'", cx.text(2)).into()));
    };
    if !words.is_empty() {
        let rules = crate::acl::change::rules(cx.shared());
        let mut limits = rules.new_user(&user.name);
        rules.apply_all(&mut limits, words).map_err(|text| Error::err(&text))?;
        user = user.within(limits.into());
    }
    cx.host.client.set_user(&user);
    cx.shared().clients.count_as_node(cx.host.client);
    cx.session.users_epoch = epoch;
    cx.session.set_user(Some(user), true);
    cx.session.is_resp3 = is_resp3;
    // With `port-face plain` a replica would answer reads, and a router asks for the primary's values.
    (cx.session.is_readonly, cx.session.has_router) = (false, false);
    cx.session.face = if cx.shared().env.lacks_rule("F3") { Face::OneServer } else { Face::Hop };
    cx.out.set_resp3(is_resp3);
    cx.ok()
}

/// `CLUSTER SUBSCRIBERS COUNT channel | PATTERNS | JOIN | READS router | SENT`
pub fn subscribers<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    view(cx)?;
    match cx.args[2..] {
        [b"COUNT", channel] => {
            let count = cx.shared().pubsub.receivers(channel)?;
            cx.out.int(count as i64);
        }
        [b"PATTERNS"] => {
            let patterns = cx.shared().pubsub.patterns();
            cx.out.array(patterns.len());
            patterns.iter().for_each(|pattern| cx.out.bulk(pattern));
        }
        [b"JOIN"] => {
            cx.host.client.is_listener.store(true, Ordering::Relaxed);
            cx.out.ok();
        }
        [b"SENT"] => {
            let shared = cx.shared().clone();
            let is_first = cx.host.client.as_router.set(shared.state.hearing.routers.clone()).is_ok();
            if !cx.is_nested() && (is_first || !shared.control.outbox.is_empty()) {
                let reply = cx.pending_reply();
                spawn_local(async move {
                    if is_first {
                        // Another worker may be about to publish a message whose count leaves out this router.
                        shared.barrier().await;
                    }
                    shared.control.outbox.delivery().await;
                    reply.answer(|out| out.ok());
                });
                return Ok(HostOutcome::Later);
            }
            cx.out.ok();
        }
        [b"READS", router] => {
            let router = proto::NodeId::from_hex(router).ok_or(Error::Syntax)?;
            cx.shared().tracking.add_listener(router, cx.session.id);
            cx.out.ok();
        }
        _ => return Err(Error::Syntax),
    }
    Ok(HostOutcome::Done)
}

/// `CLUSTER DRAINED`: 1 if this node has no slots, and has answered and disconnected the clients that took it for the primary.
pub(super) fn drained<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let is_drained = !view(cx)?.me().serves_slots()
        && !cx.shared().clients.all().iter().any(|client| client.is_leaving.load(Ordering::Relaxed));
    cx.out.int(is_drained.into());
    Ok(HostOutcome::Done)
}
