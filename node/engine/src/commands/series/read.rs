//! TS.READ: the samples from a time on, for which a client may wait.

use super::query::Query;
use super::range::rows_of;
use super::rows::reply_rows;
use super::words::{is, parse_time};
use super::{KEY, NO_KEY, READ, peek, read};
use crate::execute::command_context::{Cx, Waiting};
use crate::keys::waiters::{Nothing, WaitRequest, Waiter};
use crate::spec::{Arg, Command, Group, Handler, flag};
use crate::{Args, Error};
use storage::value::series::Sample;

pub const TS_READ: Command = Command {
    name: "ts.read",
    summary: "Returns the samples of a time series from a timestamp on. May block until there are enough.",
    since: "8.10.0",
    complexity: "O(log(N)+M) where N is the number of samples of the series and M that of the reply",
    arity: -3,
    flags: flag::READONLY | flag::BLOCKING,
    args: &[
        KEY,
        Arg::one_of(
            "from",
            &[
                Arg::integer("timestamp"),
                Arg::word("earliest", "-"),
                Arg::word("newest", "+"),
                Arg::word("new", "$"),
            ],
        ),
        Arg::block("block", &[Arg::integer("milliseconds"), Arg::integer("min-count")])
            .token("BLOCK")
            .optional(),
        Arg::integer("max-count").token("MAX_COUNT").optional(),
    ],
    tips: &["dont_cache"],
    run: Handler::Keys(read_from),
    ..READ
};
fn read_from(cx: &mut Cx) -> Result<(), Error> {
    let (key, limits) = (cx.args[1], Limits::parse(&cx.args[3..])?);
    let (is_there, last) = match read(cx.keys, key) {
        Err(error) if error == NO_KEY => (false, None),
        found => (true, found?.last()),
    };
    let from = match cx.args[2] {
        b"-" => 0,
        b"+" => last.map_or(0, |last| last.time),
        b"$" => last.map_or(0, |last| last.time + 1),
        word => parse_time(word).ok_or(refusal!("invalid timestamp"))?,
    };
    let query = Query::starting(from, limits.count_max as usize);
    // Each write of the series asks a waiting reader again.
    let is_in_vain = cx.is_resumed && is_there && peek(cx.keys, key)?.count_from(from) < limits.count_min;
    let rows = if is_there && !is_in_vain {
        rows_of(cx.keys, key, &query, 0, &cx.keys.budget())?
    } else {
        Vec::new()
    };
    let is_deleted = cx.is_resumed && !is_there;
    if rows.len() as u64 >= limits.count_min
        || cx.waiting != Waiting::Allowed
        || is_deleted
        || from > Sample::TIME_MAX
    {
        reply_rows(cx.out, &rows, 1);
        return Ok(());
    }
    let Limits { timeout_ms, count_min, count_max } = limits;
    if timeout_ms > (i64::MAX - cx.keys.now_ms) as u64 {
        return Err(Error::TimeoutOutOfRange);
    }
    let rest = format!("{from} MAX_COUNT {count_max} BLOCK {timeout_ms} {count_min}");
    let args = Some(
        [cx.args[0], key].into_iter().chain(rest.split(' ').map(str::as_bytes)).map(Vec::from).collect(),
    );
    let request =
        WaitRequest { keys: vec![key.to_vec()], timeout_ms, args, ends_on_error: true, runs_again: false };
    cx.block_with(request, Nothing::Array);
    Ok(())
}

impl Waiter {
    /// The command that answers when the time is up, if that is not nil: TS.READ returns what there is by then.
    pub fn args_at_timeout(&self) -> Option<&[Vec<u8>]> {
        let (without_block, _) = self.args().split_last_chunk::<3>()?;
        (self.spec.command.group == Group::Series).then_some(without_block)
    }
}

struct Limits {
    timeout_ms: u64,
    /// 0: it does not wait.
    count_min: u64,
    count_max: u64,
}

impl Limits {
    fn parse(mut words: Args) -> Result<Limits, Error> {
        let mut limits = Limits { timeout_ms: 0, count_min: 0, count_max: i64::MAX as u64 };
        let positive = |word: &[u8], error: Error| parse_time(word).filter(|count| *count > 0).ok_or(error);
        loop {
            words = match words {
                [] if limits.count_min > limits.count_max => {
                    return Err(refusal!("BLOCK min_count must be <= MAX_COUNT"));
                }
                [] => return Ok(limits),
                [name, ms, count, rest @ ..] if is(name, "BLOCK") => {
                    limits.timeout_ms = parse_time(ms)
                        .ok_or(refusal!("BLOCK milliseconds must be a non-negative integer"))?;
                    limits.count_min =
                        positive(count, refusal!("BLOCK min_count must be a positive integer"))?;
                    rest
                }
                [name, count, rest @ ..] if is(name, "MAX_COUNT") => {
                    limits.count_max = positive(count, refusal!("MAX_COUNT must be a positive integer"))?;
                    rest
                }
                _ => return Err(Error::Arity(TS_READ.name.into())),
            };
        }
    }
}
