//! FT.CONFIG: the `search-*` directives, with the names, replies and errors of RediSearch.

use super::Outcome;
use crate::commands::cluster::settings::decide;
use crate::config::bytes::to_bytes;
use crate::config::{Directive, Kind, SetError, search};
use crate::env::Env;
use crate::worker::host::HostCx;
use ::search::settings::{Defaults, OUT_OF_BOUNDS, UNKNOWN_SETTING, WRONG_TYPE};
use engine::commands::search::definition::{self, CONFIG_GET, CONFIG_SET};
use engine::commands::search::error;
use engine::spec::{Handler, flag};
use engine::text::glob;
use engine::{Command, Error, HostOutcome};
use proto::resp::Reply;

/// Takes the place of the engine's command, which knows no directives.
pub static CONFIG: Command = Command {
    subcommands: &[
        Command { run: Handler::Host, ..CONFIG_GET },
        Command {
            name: "help",
            summary: "Describes settings of searches.",
            run: Handler::Host,
            ..CONFIG_GET
        },
        Command { flags: CONFIG_SET.flags | flag::LOGGED, run: Handler::Host, ..CONFIG_SET },
    ],
    ..definition::CONFIG
};

/// FT.CONFIG GET and HELP.
pub fn show<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let (shared, is_help) = (cx.shared().clone(), cx.is_word(1, "HELP"));
    let found = glob::select(&cx.args[2..], true, search::named(), |(name, _)| name.as_bytes())?;
    let (acting, config, out) = (shared.engine.search.settings(), shared.config(), &mut *cx.out);
    if out.is_resp3() {
        out.map(found.len())
    } else {
        out.array(found.len())
    }
    for (name, directive) in found {
        if !out.is_resp3() {
            out.array(if is_help { 5 } else { 2 });
        }
        out.bulk(name.as_bytes());
        if is_help {
            describe(directive, out);
        }
        let acting = acting.iter().find(|(of, _)| *of == name && !directive.is_idle);
        match acting.map_or(config.get(directive.name), |(_, value)| value) {
            "" => out.null(),
            "yes" => out.bulk(b"true"),
            "no" => out.bulk(b"false"),
            value => out.bulk(&to_bytes(value)),
        }
    }
    Ok(HostOutcome::Done)
}

/// What HELP has before the value.
fn describe(directive: &Directive, out: &mut Reply) {
    if out.is_resp3() {
        out.map(2);
    }
    let text = format!("{}{}", if directive.is_idle { "No effect. " } else { "" }, directive.doc);
    ["Description", &text, "Value"].iter().for_each(|word| out.bulk(word.as_bytes()));
}

pub fn set<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let directive = search::directive_of(&cx.text(2)).ok_or_else(|| error(UNKNOWN_SETTING))?;
    if !directive.is_idle {
        Defaults::default().set(cx.args[2], cx.args[3]).map_err(error)?;
    }
    let (shared, value) = (cx.shared().clone(), search::value_for(directive, &cx.text(3)));
    let (mut next, is_number) = (shared.config().clone(), value.parse::<i64>().is_ok());
    next.set(directive.name, &[value], false).map_err(|refusal| match (refusal, directive.kind) {
        (SetError::Immutable, _) => Error::text("Not modifiable at runtime"),
        (_, Kind::Enum(_)) => Error::Text(format!("Invalid {} value", cx.text(2).to_uppercase()).into()),
        (_, Kind::Int(..)) if is_number => error(OUT_OF_BOUNDS),
        _ => error(WRONG_TYPE),
    })?;
    if directive.is_cluster_wide && cx.host.batch_state.view.is_some() {
        return decide(cx, vec![(directive.name, next.get(directive.name).to_string())], || {});
    }
    shared.replace_config(next);
    cx.ok()
}
