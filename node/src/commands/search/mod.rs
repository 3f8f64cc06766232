//! FT.* in a cluster. Each primary has the documents of its slots, so the node that a client asks has all of them answer
//! ([`crate::search::ask`]), and joins what they say.
//!
//! A node that stands alone runs these commands in the engine.

mod change;
mod config;
mod profile;

pub use config::CONFIG;

use crate::env::Env;
use crate::env::task::spawn_local;
use crate::search::ask;
use crate::search::rounds::Query;
use crate::worker::host::{Functions, HostCx};
use ::search::aggregate::Aggregate;
use ::search::hybrid::{Candidate, Hybrid};
use ::search::info::{self, Scope, Sums};
use ::search::parts::join_lists;
use ::search::reply_style::Warnings;
use ::search::rows::Rows;
use ::search::search::{Found, Search};
use ::search::spelling::Checked;
use ::search::work::TIMED_OUT;
use ::search::{Index, Result as SearchResult};
use engine::commands::search::{
    UNKNOWN, UNKNOWN_INDEX, check_current, error, index_not_found, no_such_index,
};
use engine::{Error, HostOutcome};
use proto::resp::Reply;
use std::sync::Arc;
use std::time::Duration;

type Outcome = Result<HostOutcome, Error>;

/// The index that the first argument names. `Err`: `missing` says so.
fn find<E: Env>(cx: &HostCx<E>, missing: impl FnOnce() -> Error) -> Result<Arc<Index>, Error> {
    check_current(&cx.shared().engine.search)?;
    let now_ms = cx.shared().env.now().wall.0;
    cx.shared().engine.search.find(cx.args[1], now_ms).ok_or_else(|| index_not_found(cx.args[1], missing()))
}

/// Has all primaries carry out the client's command, and answers with what `join` makes of their parts.
fn scatter<E: Env>(
    cx: &HostCx<E>,
    join: impl FnOnce(&[&[u8]], &mut Reply) -> SearchResult<()> + 'static,
) -> Outcome {
    let (shared, question) = (cx.shared().clone(), ask::Question::of(cx));
    let asked = async move { ask::ask_all(&shared, &question).await };
    answer(cx, asked, 0, |parts, out| join(&slices(&parts), out))
}

/// The same for a query. `timeout_ms`: for their answers; 0: none.
fn scatter_query<E: Env>(
    cx: &HostCx<E>,
    timeout_ms: u64,
    join: impl FnOnce(&[&[u8]], Warnings, &mut Reply) -> SearchResult<()> + 'static,
) -> Outcome {
    let asked = Query::of(cx, cx.shared().engine.search.defaults()).ask_all(cx.shared().clone());
    answer(cx, asked, timeout_ms, |(parts, warnings), out| join(&slices(&parts), warnings, out))
}

fn slices(parts: &[Vec<u8>]) -> Vec<&[u8]> {
    parts.iter().map(Vec::as_slice).collect()
}

fn answer<E: Env, T: 'static>(
    cx: &HostCx<E>,
    asked: impl Future<Output = Result<T, String>> + 'static,
    timeout_ms: u64,
    join: impl FnOnce(T, &mut Reply) -> SearchResult<()> + 'static,
) -> Outcome {
    let reply = cx.pending_reply();
    spawn_local(async move {
        let parts = match timeout_ms {
            0 => asked.await,
            _ => tokio::time::timeout(Duration::from_millis(timeout_ms), asked)
                .await
                .unwrap_or_else(|_| Err(TIMED_OUT.to_string())),
        };
        reply.answer(|out| {
            let joined =
                parts.and_then(|parts| join(parts, out).map_err(|error| error.into_text().into_owned()));
            if let Err(text) = joined {
                out.error(&text);
            }
        });
    });
    Ok(HostOutcome::Later)
}

fn run_search<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let search = Search::parse(&cx.args[2..], cx.shared().engine.search.defaults()).map_err(error)?;
    find(cx, || no_such_index(cx.args[1]))?;
    let style = cx.shared().engine.search.reply_style();
    scatter_query(cx, search.timeout_ms(), move |parts, warnings, out| {
        let found = join_found(&search, parts, warnings)?;
        style.write(out, |out| search.reply(&found, out));
        Ok(())
    })
}

fn join_found(search: &Search, parts: &[&[u8]], warnings: Warnings) -> SearchResult<Found> {
    let mut found = search.join(parts.iter().map(|part| Found::read(part)).collect::<SearchResult<_>>()?);
    found.warnings = warnings;
    Ok(found)
}

fn aggregate<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let aggregate = Aggregate::parse(&cx.args[2..], cx.shared().engine.search.defaults()).map_err(error)?;
    let (index, shared) = (find(cx, || no_such_index(cx.args[1]))?, cx.shared().clone());
    scatter_query(cx, aggregate.timeout_ms(), move |parts, warnings, out| {
        let now_ms = shared.env.now().wall.0;
        let rows = aggregate.join(&aggregate.outline(&index)?, parts)?;
        match aggregate.cursor {
            Some(cursor) => shared.engine.search.open_cursor_within(
                shared.settings().engine.maxmemory,
                &index,
                rows,
                cursor,
                now_ms,
                out,
            )?,
            None => {
                shared.engine.search.reply_style().write(out, |out| {
                    Rows::reply_with(aggregate.format, &rows.rows, rows.total, warnings, out)
                })
            }
        }
        Ok(())
    })
}

fn hybrid<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let catalogue = cx.shared().engine.search.clone();
    let hybrid = Hybrid::parse(&cx.args[2..], catalogue.defaults()).map_err(error)?;
    let (index, begun) = (find(cx, || no_such_index(cx.args[1]))?, catalogue.now());
    scatter_query(cx, hybrid.timeout_ms(), move |parts, _, out| {
        let rows = hybrid.fuse(&index, Candidate::join(parts)?, None)?;
        Hybrid::reply(&rows, catalogue.now().since(begun), out);
        Ok(())
    })
}

fn tag_values<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    find(cx, || UNKNOWN_INDEX)?;
    scatter(cx, |parts, out| {
        let tags = join_lists(parts)?;
        out.set(tags.len());
        tags.iter().for_each(|tag| out.bulk(tag));
        Ok(())
    })
}

fn check_spelling<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    find(cx, || UNKNOWN_INDEX)?;
    scatter(cx, |parts, out| {
        Checked::join(parts)?.reply(out);
        Ok(())
    })
}

fn describe<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let index = find(cx, || UNKNOWN)?;
    let (shared, scope) = (cx.shared().clone(), Scope::parse(&cx.args[2..]).map_err(error)?);
    scatter(cx, move |parts, out| {
        let sums = if scope == Scope::Local { Sums::of(&index) } else { Sums::join(parts)? };
        info::reply_about(scope, &shared.engine.search, &index, &sums, out);
        Ok(())
    })
}

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("ft.search", run_search::<E>),
        ("ft.aggregate", aggregate::<E>),
        ("ft.hybrid", hybrid::<E>),
        ("ft.profile", profile::run::<E>),
        ("ft.tagvals", tag_values::<E>),
        ("ft.spellcheck", check_spelling::<E>),
        ("ft.info", describe::<E>),
        ("ft.config|get", config::show::<E>),
        ("ft.config|help", config::show::<E>),
        ("ft.config|set", config::set::<E>),
        ("ft.create", change::run::<E>),
        ("ft.alter", change::run::<E>),
        ("ft.dropindex", change::run::<E>),
        ("ft.drop", change::run::<E>),
        ("ft._createifnx", change::run::<E>),
        ("ft._alterifnx", change::run::<E>),
        ("ft._aliasaddifnx", change::run::<E>),
        ("ft._aliasdelifx", change::run::<E>),
        ("ft._dropindexifx", change::run::<E>),
        ("ft._dropifx", change::run::<E>),
        ("ft.aliasadd", change::run::<E>),
        ("ft.aliasupdate", change::run::<E>),
        ("ft.aliasdel", change::run::<E>),
        ("ft.synupdate", change::run::<E>),
        ("ft.dictadd", change::run::<E>),
        ("ft.dictdel", change::run::<E>),
    ]
}
