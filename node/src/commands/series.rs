//! The commands that find time series by their labels, in a cluster. The node that a client asks has all primaries answer for their
//! slots, and joins what they say. A node that stands alone runs these commands in the engine.

use crate::env::Env;
use crate::env::task::spawn_local;
use crate::peer::older;
use crate::peer::scatter::{Failure, ask_primaries_in, with_retries, within_rules};
use crate::worker::host::{Functions, HostCx};
use engine::commands::series::{OLDER_PRIMARY, joining};
use engine::{Error, HostOutcome};
use proto::resp::{Reply, Value};

/// Bytes of answers that are joined while the worker's other clients wait. Choice: some hundred microseconds.
const JOINED_HERE_MAX: usize = 64 << 10;

fn scatter<E: Env>(cx: &mut HostCx<E>) -> Result<HostOutcome, Error> {
    // As it is declared: this node may call it otherwise.
    let name = cx.spec.command.name;
    joining::check(name, cx.args)?;
    let words = [&[name.as_bytes()], &cx.args[1..]].concat();
    // No argument names the series, so only their owners can apply the rights that the user has here.
    let limited = cx.session.user().filter(|_| !cx.session.is_free());
    let rules = limited.map(|user| user.rights(&cx.shared().engine.table)).unwrap_or_default();
    let commands = within_rules(cx.session.user().map_or(b"default", |user| &user.name), &rules, &words);
    let words: Vec<Vec<u8>> = words.into_iter().map(Vec::from).collect();
    let (shared, reply, db) = (cx.shared().clone(), cx.pending_reply(), cx.session.db);
    let mut joined = Reply::new(cx.session.is_resp3);
    spawn_local(async move {
        let read = |reply: &Value| match search::parts::read(reply.as_bytes().unwrap_or_default()) {
            Ok((slots, part)) => Ok((slots, part.to_vec())),
            Err(error) => Err(Failure::Final(error.to_string())),
        };
        let parts = match with_retries(&shared, || ask_primaries_in(&shared, db, &commands, read)).await {
            Ok(parts) => parts,
            Err(text) if older::lacks_series(shared.lowest_level_of_primaries(), text.as_bytes()) => {
                return reply.answer(|out| out.error(&OLDER_PRIMARY.to_string()));
            }
            Err(text) => return reply.answer(|out| out.error(&text)),
        };
        let is_short = parts.iter().map(Vec::len).sum::<usize>() <= JOINED_HERE_MAX;
        let join = move || {
            if let Err(error) =
                joining::join(name, &Vec::from_iter(words.iter().map(Vec::as_slice)), &parts, &mut joined)
            {
                joined.error(&error.to_string());
            }
            joined
        };
        let joined = if is_short { join() } else { shared.env.blocking(join).await };
        reply.answer(|out| *out = joined);
    });
    Ok(HostOutcome::Later)
}

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("ts.mget", scatter::<E>),
        ("ts.mrange", scatter::<E>),
        ("ts.mrevrange", scatter::<E>),
        ("ts.queryindex", scatter::<E>),
        ("ts.querylabels", scatter::<E>),
    ]
}
