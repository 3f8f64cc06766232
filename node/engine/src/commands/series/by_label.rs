//! Commands that find series by their labels: TS.MGET, TS.MRANGE, TS.MREVRANGE, TS.QUERYINDEX and TS.QUERYLABELS.
//!
//! They go slot by slot. A slot is locked only to take a copy of a series, which shares its blocks, so each series is read as of one
//! instant. In a cluster each primary answers for its slots, and [`super::joining`] makes the reply.

use super::READ;
use super::joining::{Found, reply, write_part};
use super::query::{AGGREGATORS, LATEST, QUERY};
use super::question::{Asked, Question, Shown};
use super::scan::{Scan, newest};
use crate::Error;
use crate::commands::search::part::Part;
use crate::execute::command_context::Cx;
use crate::keys::{Budget, Keys};
use crate::spec::{Arg, Command, Handler, flag};
use proto::Slot;
use storage::value::series::{Labels, Sample};
use storage::{Collection, KeyAhead, Series};

const FILTER: Arg = Arg::string("label-filter").multiple();
const SHOWN: Arg = Arg::one_of(
    "labels",
    &[Arg::word("withlabels", "WITHLABELS"), Arg::string("label").token("SELECTED_LABELS").multiple()],
)
.optional();
const REDUCER: Arg = Arg::one_of("reducer", AGGREGATORS.split_at(12).0).token("REDUCE");

pub const QUERYINDEX: Command = Command {
    name: "ts.queryindex",
    summary: "Returns the keys of the time series whose labels match a filter.",
    complexity: "O(N) where N is the number of series that match",
    arity: -2,
    flags: flag::READONLY | flag::WHOLE_DB | flag::SCATTERED,
    keys: &[],
    args: &[FILTER],
    tips: &["dont_cache"],
    run: Handler::Keys(|cx| answer(cx, QUERYINDEX.name)),
    ..READ
};
pub const QUERYLABELS: Command = Command {
    name: "ts.querylabels",
    summary: "Returns the names of the labels of time series, or the values of one label.",
    since: "8.10.0",
    args: &[
        Arg::one_of("what", &[Arg::word("labels", "LABELS"), Arg::string("label").token("VALUES")]),
        FILTER.token("FILTER").optional(),
    ],
    run: Handler::Keys(|cx| answer(cx, QUERYLABELS.name)),
    ..QUERYINDEX
};
pub const MGET: Command = Command {
    name: "ts.mget",
    summary: "Returns the last sample of each time series whose labels match a filter.",
    arity: -3,
    args: &[LATEST, SHOWN, FILTER.token("FILTER")],
    run: Handler::Keys(|cx| answer(cx, MGET.name)),
    ..QUERYINDEX
};
pub const MRANGE: Command = Command {
    name: "ts.mrange",
    summary: "Returns a range of each time series whose labels match a filter.",
    complexity: "O(N*M) where N is the number of series that match and M the number of samples in the range",
    arity: -4,
    args: &[
        QUERY,
        SHOWN,
        Arg::word("excludeempty", "EXCLUDEEMPTY").optional(),
        FILTER.token("FILTER"),
        Arg::block("groups", &[Arg::string("label").token("GROUPBY"), REDUCER]).optional(),
    ],
    run: Handler::Keys(|cx| answer(cx, MRANGE.name)),
    ..QUERYINDEX
};
pub const MREVRANGE: Command = Command {
    name: "ts.mrevrange",
    summary: "Returns a range of each time series whose labels match a filter, the newest samples first.",
    since: "1.4.0",
    run: Handler::Keys(|cx| answer(cx, MREVRANGE.name)),
    ..MRANGE
};

/// Work for a value in a filter, for a slot's list, and for a series that matches.
const VALUE_NS: usize = 400;
const SLOT_NS: usize = 200;
const SERIES_NS: usize = 500;
/// Longest list of values that is compared with the signature of each series. Choice: with more, nearly all pass.
const CHOICES_MAX: usize = 16;
/// Series whose memory is asked for at a time.
const AHEAD: usize = 32;

fn answer(cx: &mut Cx, name: &str) -> Result<(), Error> {
    const NOT_ALONE: Error = Error::text(
        "Can not run multi sharded command inside a multi exec, lua, or when blocking is not allowed",
    );
    let (question, budget) = (Question::parse(name, cx.args)?, cx.keys.budget());
    let part = Part::begin(cx).map_err(|error| if error.is_unrun() { error } else { NOT_ALONE })?;
    let matching = matching(cx.keys, &question, part.as_ref(), &budget)?;
    let mut found = Vec::with_capacity(matching.len());
    let keyspace = &*cx.keys.engine.keyspace;
    let needs_values = matches!(question.asked, Asked::Last { .. } | Asked::Range { .. });
    if !needs_values && keyspace.expires_len(cx.keys.db) == 0 {
        let readable = matching.into_iter().filter(|labels| cx.keys.may_read(labels.key()));
        found.extend(readable.map(|labels| Found { labels, rows: Vec::new() }));
    } else {
        for some in matching.chunks(AHEAD) {
            let places: Vec<KeyAhead> = some.iter().map(|labels| keyspace.key_ahead(labels.key())).collect();
            keyspace.prefetch(cx.keys.db, &places);
            keyspace.prefetch_series(cx.keys.db, &places);
            for (labels, place) in some.iter().zip(places) {
                found.extend(read(cx.keys, &question, labels, place, &budget)?);
            }
        }
    }
    match part {
        Some(part) => part.answer(cx, |out| write_part(&found, out)),
        None => {
            reply(&question, found, cx.out);
            Ok(())
        }
    }
}

/// What the index has. It locks no slot.
fn matching(
    keys: &Keys<'_>,
    question: &Question,
    part: Option<&Part>,
    budget: &Budget,
) -> Result<Vec<Labels>, Error> {
    let (keyspace, filter) = (&keys.engine.keyspace, &question.filter);
    let mut wanted = filter.wanted(keyspace);
    budget.spend(wanted.iter().flatten().count() * VALUE_NS)?;
    let mut slots = keyspace.slots_with_labels(keys.db, &wanted);
    // Of a slot that moves key by key, both nodes have some.
    let is_arriving =
        |slot| keys.cluster.is_some_and(|view| view.hint(slot).is_some_and(|hint| hint.to == view.myself));
    slots.retain(|slot: &Slot| part.is_none_or(|part| part.slots.contains(*slot) || is_arriving(*slot)));
    budget.spend(slots.len() * SLOT_NS)?;
    wanted.retain(|choices| choices.len() <= CHOICES_MAX);
    wanted.truncate(CHOICES_MAX);
    let mut all = Vec::with_capacity(slots.len());
    keyspace.series_of_slots(keys.db, &slots, &wanted, &mut |len| budget.has_time(10 * len), &mut all);
    let selected = if let Shown::Selected(names) = question.shown { names } else { &[] };
    let selected_bytes: usize = selected.iter().map(|name| name.len()).sum();
    all.retain(|labels| {
        budget.allow_for(labels.bytes());
        budget.has_time(filter.ns_for(labels))
            && filter.matches(labels)
            && budget.has_time(SERIES_NS)
            && budget.has_room(selected_bytes + labels.bytes() * (1 + selected.len()))
    });
    budget.verdict().map(|()| all)
}

/// What is asked of a series that the index has listed. `None`: it is gone, matches no longer, or is left out.
fn read(
    keys: &mut Keys<'_>,
    question: &Question,
    listed: &Labels,
    place: KeyAhead,
    budget: &Budget,
) -> Result<Option<Found>, Error> {
    const REFUSED: Error = Error::text(
        "NOPERM TSDB: current user doesn't have read permission to one or more keys that match the specified filter",
    );
    let series = with_series(keys, listed.key(), place, Series::clone)?;
    let Some(series) = series.filter(|own| own.labels() == listed || question.filter.matches(own.labels()))
    else {
        return Ok(None);
    };
    let rows = match (&question.asked, keys.may_read(listed.key())) {
        (Asked::Keys | Asked::Labels(_), may_read) => may_read.then(Vec::new),
        (_, false) => return Err(REFUSED),
        (Asked::Last { has_latest }, _) => {
            Some(Vec::from_iter(newest(&series, latest(keys, &series, *has_latest)?)))
        }
        (Asked::Range { query, has_empty_series, .. }, _) => {
            budget.allow_for(series.outside_bytes());
            let scan =
                Scan { series: &series, latest: latest(keys, &series, query.has_latest)?, query, budget };
            Some(scan.rows(0)?).filter(|rows| *has_empty_series || !rows.is_empty())
        }
    };
    Ok(rows.map(|rows| Found { labels: series.labels().clone(), rows }))
}

fn latest(keys: &mut Keys<'_>, series: &Series, is_asked: bool) -> Result<Option<Sample>, Error> {
    let key = series.labels().key();
    let Some(source) = series.source().filter(|source| is_asked && keys.may_link(key, source)) else {
        return Ok(None);
    };
    let place = keys.engine.keyspace.key_ahead(source);
    Ok(with_series(keys, source, place, |source| source.rule_for(key)?.latest())?.flatten())
}

fn with_series<T>(
    keys: &mut Keys<'_>,
    key: &[u8],
    place: KeyAhead,
    look: impl FnOnce(&Series) -> T,
) -> Result<Option<T>, Error> {
    let (db, now_ms) = (keys.db, keys.fields_at());
    keys.locks.visit(place.slot, |guard| {
        let entry = guard
            .db(db)
            .get(key, place.hash)
            .filter(|entry| entry.expire_ms().is_none_or(|at| at > now_ms))?;
        Series::of(entry.value()).map(look)
    })
}
