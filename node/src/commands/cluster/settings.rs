//! Directives of the whole cluster: CLUSTER CONFIG, and CONFIG SET of the same names. See [`crate::cluster::decided`].

use super::change::note;
use super::{Outcome, view};
use crate::client::inbox::PendingReply;
use crate::client::registry::Door;
pub use crate::cluster::decided::ask_voters;
use crate::cluster::decided::directives::{decided, is_about_data};
use crate::cluster::decided::sharing;
use crate::config::bytes::{from_bytes, to_bytes};
use crate::config::{Config, DIRECTIVES};
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::peer::versions::until_all_have_this_version;
use crate::worker::host::HostCx;
use engine::{Error, HostOutcome};
use proto::{ClusterView, FeatureLevel};

/// Whether the voters decide this directive.
pub fn is_decided(name: &str) -> bool {
    Config::directive(name).is_some_and(|directive| directive.is_cluster_wide)
}

/// Whether this client's CONFIG SET of a directive is for the whole cluster. One about data is so at `router-port`, and from then on
/// at every port.
pub(crate) fn is_for_all_nodes<E: Env>(cx: &HostCx<E>, name: &str) -> bool {
    // Applications turn keyspace events on by themselves, also at a plain port.
    let door = cx.host.client.door;
    let is_routed = door == Door::Router || door == Door::Plain && name == "notify-keyspace-events";
    let is_at_router =
        |view: &ClusterView| is_routed && view.lowest_level_of_all() >= Some(FeatureLevel::WHOLE_CLUSTER);
    let has_value =
        || cx.shared().topology.load().as_ref().is_some_and(|topology| topology.setting(name).is_some());
    is_decided(name)
        || is_about_data(name) && (cx.host.batch_state.view.is_some_and(is_at_router) || has_value())
}

/// Checks a change of `durability`, or of `appendonly` on which it depends. `next`: the configuration after the command.
pub(crate) fn check_durability<E: Env>(cx: &HostCx<E>, name: &str, next: &Config) -> Result<(), Error> {
    let failed =
        |why: &str| Error::err(&format!("CONFIG SET failed (possibly related to argument '{name}') - {why}"));
    if name == "durability" {
        let Some(view) = cx.host.batch_state.view else {
            return Err(failed("can be changed only in a running cluster"));
        };
        if view.lowest_level_of_all() < Some(FeatureLevel::BEST_COPY) {
            return Err(failed(
                "a node runs an older release, or has not been heard yet. Upgrade, start or remove it",
            ));
        }
    }
    if cx.shared().settings().is_cluster && ["durability", "appendonly"].contains(&name) {
        crate::config::NodeSettings::from(next).check_durability().map_err(|why| failed(&why))?;
    }
    Ok(())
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
    // A client of the router cannot choose the node that gets its next command. Some values must hold for all later writes.
    let is_for_writes =
        |name| ["durability", "notify-keyspace-events", crate::config::changes::DIRECTIVE].contains(name);
    let awaits_all =
        cx.host.client.door == Door::Router || values.iter().any(|(name, _)| is_for_writes(name));
    let values = values.into_iter().map(|(name, value)| (name.to_string(), Some(value))).collect();
    let ask = move |reply: PendingReply<E::Socket>| {
        ask_voters(&shared.clone(), values, move |result| {
            if let Err(text) = result {
                return reply.answer(|out| out.error(&text));
            }
            then();
            if !awaits_all {
                return reply.answer(|out| out.ok());
            }
            spawn_local(async move {
                match until_all_have_this_version(&shared).await {
                    Ok(()) => reply.answer(|out| out.ok()),
                    Err(text) => reply.answer(|out| out.error(&text)),
                }
            });
        })
    };
    if begins_sharing {
        return crate::commands::sharing::ask(cx, None, move |reply, _| ask(reply));
    }
    ask(if is_nested { cx.reply_to_nobody() } else { cx.pending_reply() });
    if is_nested { cx.ok() } else { Ok(HostOutcome::Later) }
}

/// Leaves directives about data to the single nodes again. Each keeps the value that it has, until it restarts.
fn unset<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let mut names = Vec::new();
    for name in (3..cx.args.len()).map(|i| cx.text(i).to_lowercase()) {
        let directive = Config::directive(&name).filter(|directive| is_about_data(directive.name));
        let directive =
            directive.ok_or_else(|| Error::err(&format!("'{name}' is no directive about data")))?;
        let topology = cx.shared().topology.load();
        if name == "appendonly"
            && topology.as_ref().and_then(|t| t.setting("durability")) == Some("in-sync-fsync")
        {
            return Err(Error::text("ERR durability in-sync-fsync needs appendonly yes at all nodes"));
        }
        names.push((directive.name.to_string(), None));
    }
    note(cx);
    let reply = cx.pending_reply();
    ask_voters(cx.shared(), names, move |result| {
        reply.answer(|out| match result {
            Ok(()) => out.ok(),
            Err(text) => out.error(&text),
        })
    });
    Ok(HostOutcome::Later)
}

/// CLUSTER CONFIG GET, SET and UNSET.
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
    if cx.is_word(2, "UNSET") {
        return unset(cx);
    }
    if !cx.is_word(2, "SET") || cx.args.len().is_multiple_of(2) {
        return Err(Error::Syntax);
    }
    let mut next = cx.shared().config().clone();
    let mut values = Vec::new();
    for i in (3..cx.args.len()).step_by(2) {
        let name = cx.text(i).to_lowercase();
        let Some(directive) = Config::directive(&name).filter(|d| d.is_cluster_wide || is_about_data(d.name))
        else {
            let known: Vec<_> =
                DIRECTIVES.iter().filter(|d| d.is_cluster_wide).map(|directive| directive.name).collect();
            return Err(Error::err(&format!(
                "'{name}' is no setting of the whole cluster. Those are {}, and the directives about data; CONFIG SET changes others, at each node",
                known.join(", ")
            )));
        };
        cx.check_protection(&next, directive)?;
        next.reset_and_set(&name, &[from_bytes(cx.args[i + 1])]).map_err(|text| Error::Text(text.into()))?;
        values.push((directive.name, next.as_set(directive.name)));
    }
    values.iter().try_for_each(|(name, _)| crate::commands::changes::admit(cx, name, &next))?;
    values.iter().try_for_each(|(name, _)| check_durability(cx, name, &next))?;
    decide(cx, values, || {})
}
