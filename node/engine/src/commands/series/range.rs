//! Commands that read the samples of series by their keys: TS.GET, TS.RANGE, TS.NRANGE and the reverse ones.

use super::query::{LATEST, QUERY, Query};
use super::rows::{count_values, reply_row, reply_rows};
use super::scan::{Scan, newest};
use super::words::{Words, is, reply_value};
use super::{KEY, READ, links, peek, read};
use crate::Error;
use crate::commands::collection::wrong_arity;
use crate::execute::command_context::Cx;
use crate::keys::{Budget, Keys};
use crate::spec::{Arg, Command, Handler, KeySpec, key};
use crate::text::number::parse_i64;
use storage::Collection;
use storage::value::series::Sample;

pub const GET: Command = Command {
    name: "ts.get",
    summary: "Returns the last sample of a time series.",
    arity: -2,
    args: &[KEY, LATEST],
    run: Handler::Keys(get),
    ..READ
};
fn get(cx: &mut Cx) -> Result<(), Error> {
    let (key, sample) = match cx.args.len() {
        ..=3 => (cx.args[1], read(cx.keys, cx.args[1])?.last()),
        _ => return Err(wrong_arity(cx)),
    };
    let sample = match cx.args.get(2) {
        None => sample,
        Some(word) if is(word, "LATEST") => {
            let latest = links::latest(cx.keys, key)?;
            newest(peek(cx.keys, key)?, latest)
        }
        Some(_) => return Err(refusal!("wrong 3rd argument")),
    };
    reply_row(cx.out, sample.as_slice());
    Ok(())
}

pub const RANGE: Command = Command {
    name: "ts.range",
    summary: "Returns the samples of a time series between two timestamps, or aggregates of them.",
    complexity: "O(log(N)+M) where N is the number of samples of the series and M that of the range",
    arity: -4,
    args: &[KEY, QUERY],
    run: Handler::Keys(|cx| range(cx, false)),
    ..READ
};
pub const REVRANGE: Command = Command {
    name: "ts.revrange",
    summary: "Returns the samples of a time series between two timestamps, or aggregates of them, the newest first.",
    since: "1.4.0",
    run: Handler::Keys(|cx| range(cx, true)),
    ..RANGE
};
fn range(cx: &mut Cx, is_reverse: bool) -> Result<(), Error> {
    let budget = cx.keys.budget();
    budget.allow_for(read(cx.keys, cx.args[1])?.outside_bytes());
    let query = Query::parse(Words::of(cx.args, 2), is_reverse, 1)?;
    let rows = rows_of(cx.keys, cx.args[1], &query, 0, &budget)?;
    reply_rows(cx.out, &rows, query.aggregators(0).len().max(1));
    Ok(())
}

pub(super) fn rows_of(
    keys: &mut Keys<'_>,
    key: &[u8],
    query: &Query,
    list: usize,
    budget: &Budget,
) -> Result<Vec<Sample>, Error> {
    let latest = if query.has_latest { links::latest(keys, key)? } else { None };
    Scan { series: peek(keys, key)?, latest, query, budget }.rows(list)
}

pub const NRANGE: Command = Command {
    name: "ts.nrange",
    summary: "Returns a range of several time series as one row for each timestamp.",
    since: "8.10.0",
    complexity: "O(N*M) where N is the number of keys and M the number of timestamps",
    arity: -5,
    keys: &[KeySpec::counted(1, key::RO | key::ACCESS)],
    args: &[Arg::integer("numkeys"), KEY.multiple(), QUERY],
    run: Handler::Keys(|cx| nrange(cx, false)),
    ..READ
};
pub const NREVRANGE: Command = Command {
    name: "ts.nrevrange",
    summary: "Returns a range of several time series as one row for each timestamp, the newest first.",
    run: Handler::Keys(|cx| nrange(cx, true)),
    ..NRANGE
};
fn nrange(cx: &mut Cx, is_reverse: bool) -> Result<(), Error> {
    let Some(count @ 1..) = parse_i64(cx.args[1]) else {
        return Err(refusal!("numkeys must be a positive integer"));
    };
    let keys = cx.args[2..].get(..count as usize).ok_or_else(|| wrong_arity(cx))?;
    let query = Query::parse(Words::of(cx.args, 2 + keys.len()), is_reverse, keys.len())?;
    let (budget, mut all) = (cx.keys.budget(), Vec::new());
    for (list, key) in keys.iter().enumerate() {
        read(cx.keys, key)?;
        all.push((rows_of(cx.keys, key, &query, list, &budget)?, query.aggregators(list).len().max(1)));
    }
    let mut times: Vec<u64> = all.iter().flat_map(|(rows, _)| rows).map(|sample| sample.time).collect();
    times.sort_by_key(|time| if is_reverse { !time } else { *time });
    times.dedup();
    times.truncate(query.count);
    let values: usize = all.iter().map(|(_, width)| width).sum();
    count_values(&budget, times.len().saturating_mul(values))?;
    let mut columns: Vec<_> = all.iter().map(|(rows, width)| (rows.iter().peekable(), *width)).collect();
    cx.out.array(times.len());
    for time in times {
        cx.out.array(2);
        cx.out.int(time as i64);
        cx.out.array(values);
        for (rows, width) in &mut columns {
            for _ in 0..*width {
                reply_value(
                    cx.out,
                    rows.next_if(|sample| sample.time == time).map_or(f64::NAN, |sample| sample.value),
                );
            }
        }
    }
    Ok(())
}
