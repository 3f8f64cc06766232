//! Directives of the whole cluster: CLUSTER CONFIG, and CONFIG SET of the same names. See [`crate::cluster::decided`].

use super::change::note;
use super::{Outcome, view};
use crate::client::inbox::PendingReply;
pub use crate::cluster::decided::ask_voters;
use crate::cluster::decided::directives::decided;
use crate::cluster::decided::sharing;
use crate::config::bytes::{from_bytes, to_bytes};
use crate::config::{Config, DIRECTIVES};
use crate::env::Env;
use crate::worker::host::HostCx;
use engine::{Error, HostOutcome};

/// Whether the voters decide this directive.
pub fn is_decided(name: &str) -> bool {
    Config::directive(name).is_some_and(|directive| directive.is_cluster_wide)
}

/// Has the voters decide these values. `then` runs on the control thread when all nodes will take them, and the client is
/// answered. One that can't wait is answered at once.
pub fn decide<E: Env>(
    cx: &mut HostCx<E>,
    values: Vec<(&'static str, String)>,
    then: impl FnOnce() + Send + 'static,
) -> Outcome {
    note(cx);
    let (is_nested, shared) = (cx.is_nested(), cx.shared().clone());
    let begins_sharing = values.iter().any(|(name, value)| *name == sharing::DIRECTIVE && value == "yes");
    let values = values.into_iter().map(|(name, value)| (name.to_string(), Some(value))).collect();
    let ask = move |reply: PendingReply<E::Socket>| {
        ask_voters(&shared, values, move |result| match result {
            Ok(()) => {
                then();
                reply.answer(|out| out.ok());
            }
            Err(text) => reply.answer(|out| out.error(&text)),
        })
    };
    if begins_sharing {
        return crate::commands::sharing::ask(cx, None, move |reply, _| ask(reply));
    }
    ask(if is_nested { cx.reply_to_nobody() } else { cx.pending_reply() });
    if is_nested { cx.ok() } else { Ok(HostOutcome::Later) }
}

/// CLUSTER CONFIG GET and SET.
pub fn config<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    view(cx)?;
    if cx.is_word(2, "GET") {
        let topology = cx.shared().topology.load_full();
        let all = topology.iter().flat_map(|topology| decided(topology));
        let found = engine::text::glob::select(&cx.args[3..], true, all, |(name, _)| name.as_bytes())?;
        cx.out.map(found.len());
        for (name, value) in found {
            cx.out.bulk(name.as_bytes());
            cx.out.bulk(&to_bytes(value));
        }
        return Ok(HostOutcome::Done);
    }
    if !cx.is_word(2, "SET") || cx.args.len().is_multiple_of(2) {
        return Err(Error::Syntax);
    }
    let mut next = cx.shared().config().clone();
    let mut values = Vec::new();
    for i in (3..cx.args.len()).step_by(2) {
        let name = cx.text(i).to_lowercase();
        let Some(directive) = Config::directive(&name).filter(|directive| directive.is_cluster_wide) else {
            let known: Vec<_> =
                DIRECTIVES.iter().filter(|d| d.is_cluster_wide).map(|directive| directive.name).collect();
            return Err(Error::err(&format!(
                "'{name}' is no setting of the whole cluster. Those are {}; CONFIG SET changes others, at each node",
                known.join(", ")
            )));
        };
        next.reset_and_set(&name, &[from_bytes(cx.args[i + 1])]).map_err(|text| Error::Text(text.into()))?;
        values.push((directive.name, next.get(directive.name).to_string()));
    }
    decide(cx, values, || {})
}
