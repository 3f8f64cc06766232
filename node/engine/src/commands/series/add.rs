//! Commands that change samples: TS.ADD, TS.MADD, TS.INCRBY, TS.DECRBY and TS.DEL.

use super::create::{
    CHUNK_SIZE, ENCODING, IGNORE, LABELS, POLICIES, POLICY, RETENTION, create_for_sample, describe,
    missing_description, parse_policy,
};
use super::query::{FROM, TO};
use super::words::{Words, parse_ends, parse_time, parse_value};
use super::{KEY, SAMPLE_NS, WRITE, links, peek};
use crate::Error;
use crate::commands::collection::wrong_arity;
use crate::execute::command_context::Cx;
use crate::keys::{Budget, Keys};
use crate::settings::notify;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use crate::text::number::{parse_f64, parse_i64};
use std::collections::BTreeMap;
use storage::value::series::{DuplicatePolicy, Sample};
use storage::{Linking, Series};

/// The last word of a TS.ADD in the replication stream that another region has caused. Destinations stay as they are: that
/// region sends their samples too. Redis overlooks the word.
pub(crate) const MERGED: &[u8] = b"MERGED";

/// So many samples of one command cannot keep each other busy for more than milliseconds.
const UNCOUNTED_SAMPLES_MAX: usize = 1024;

const TIME: Arg = Arg::string("timestamp");
const VALUE: Arg = Arg::double("value");
const NO_SERIES: Error = refusal!("the key is not a TSDB key");

pub const ADD: Command = Command {
    name: "ts.add",
    summary: "Adds a sample to a time series. Creates the series if it doesn't exist.",
    complexity: "O(M) where M is the number of its rules",
    arity: -4,
    flags: WRITE.flags | flag::SHORT,
    args: &[
        KEY,
        TIME,
        VALUE,
        RETENTION,
        ENCODING,
        CHUNK_SIZE,
        POLICY,
        Arg::one_of("on-duplicate", POLICIES).token("ON_DUPLICATE").optional(),
        IGNORE,
        LABELS,
    ],
    run: Handler::Keys(add),
    ..WRITE
};
fn add(cx: &mut Cx) -> Result<(), Error> {
    let (key, words) = (cx.args[1], Words::with_labels(cx.args, 4));
    let sample = parse_sample(cx.keys, cx.args[2], cx.args[3])?;
    let policy = parse_policy(words, "ON_DUPLICATE");
    let is_appended = policy.is_ok() && try_append(cx.keys, key, sample);
    let mut is_as_sent = is_appended && cx.args[2] != b"*";
    let added = if is_appended {
        Added::New
    } else if cx.keys.is_replayed && words.all.get(2..) == Some(&[MERGED]) {
        is_as_sent = true;
        cx.keys.update(key, |series: &mut Series| series.put(sample))?.map(|_| Added::New).ok_or(NO_SERIES)?
    } else if cx.keys.exists(key) {
        peek(cx.keys, key).map_err(|_| NO_SERIES)?;
        prepare(cx.keys, &cx.keys.budget(), key, sample.time)?;
        put(cx.keys, key, sample, policy?)?
    } else {
        create_for_sample(cx, words)?;
        put(cx.keys, key, sample, None)?
    };
    conclude(cx, key, (sample.time, cx.args[2]), added);
    let description = missing_description(cx, words);
    if !is_as_sent || description.is_some() {
        replay(cx, key, sample.time, cx.args[3], added);
    }
    description.inspect(|description| describe(cx, description));
    Ok(())
}

pub const MADD: Command = Command {
    name: "ts.madd",
    summary: "Adds samples to time series that exist.",
    complexity: "O(N*M) where N is the number of samples and M the number of rules of each series",
    keys: &[KeySpec::range(1, -1, 3, key::RW | key::UPDATE)],
    args: &[Arg::block("samples", &[KEY, TIME, VALUE]).multiple()],
    tips: &["request_policy:multi_shard"],
    run: Handler::Keys(madd),
    ..ADD
};
fn madd(cx: &mut Cx) -> Result<(), Error> {
    let (items, []) = cx.args[1..].as_chunks() else { return Err(wrong_arity(cx)) };
    if cx.keys.engine.keyspace.linking() != Linking::None {
        let budget = cx.keys.budget();
        for [key, time, _] in items {
            if cx.keys.engine.keyspace.may_have_rules(cx.keys.place(key).slot) {
                prepare(cx.keys, &budget, key, parse_time(time).unwrap_or(cx.keys.now_ms as u64))?;
            }
        }
        if items.len() > UNCOUNTED_SAMPLES_MAX && !budget.is_unlimited() {
            count_backfill(cx.keys, &budget, items)?;
        }
    }
    let mut now = itoa::Buffer::new();
    let (now, is_logged) = (now.format(cx.keys.now_ms).as_bytes(), cx.keys.engine.feed.is_attached());
    // The new samples since the last that was not.
    let mut logged: Vec<&[u8]> = Vec::new();
    let log = |cx: &mut Cx, logged: &mut Vec<&[u8]>| {
        if !logged.is_empty() {
            logged.insert(0, b"TS.MADD");
            cx.replay(&std::mem::take(logged));
        }
    };
    cx.out.array(items.len());
    for &[key, time, value] in items {
        let added =
            parse_sample(cx.keys, time, value).and_then(|sample| match try_append(cx.keys, key, sample) {
                true => Ok((sample.time, Added::New)),
                false => Ok((sample.time, put(cx.keys, key, sample, None)?)),
            });
        let Ok((ms, added)) = added.inspect_err(|error| refuse_sample(cx, error)) else { continue };
        conclude(cx, key, (ms, time), added);
        match added {
            _ if !is_logged => {}
            Added::New => logged.extend([key, if time == b"*" { now } else { time }, value]),
            _ => {
                log(cx, &mut logged);
                replay(cx, key, ms, value, added);
            }
        }
    }
    log(cx, &mut logged);
    Ok(())
}

/// A primary passes on only the samples that it has taken. So at a replica the whole command counts as failed.
fn refuse_sample(cx: &mut Cx, error: &Error) {
    cx.out.error(&error.to_string());
    if cx.keys.is_replayed {
        cx.keys.stats.count_error(error.code());
    }
}

pub const INCRBY: Command = Command {
    name: "ts.incrby",
    summary: "Adds a sample that is the last value of a time series plus a number. Creates the series if it doesn't exist.",
    arity: -3,
    args: &[
        KEY,
        VALUE,
        TIME.token("TIMESTAMP").optional(),
        RETENTION,
        ENCODING,
        CHUNK_SIZE,
        POLICY,
        IGNORE,
        LABELS,
    ],
    run: Handler::Keys(|cx| increment(cx, 1.0, INCRBY.name)),
    ..ADD
};
pub const DECRBY: Command = Command {
    name: "ts.decrby",
    summary: "Adds a sample that is the last value of a time series minus a number. Creates the series if it doesn't exist.",
    run: Handler::Keys(|cx| increment(cx, -1.0, DECRBY.name)),
    ..INCRBY
};
fn increment(cx: &mut Cx, sign: f64, name: &'static str) -> Result<(), Error> {
    let (key, words) = (cx.args[1], Words::with_labels(cx.args, 3));
    let is_new = !cx.keys.exists(key);
    let last = if is_new { None } else { peek(cx.keys, key)?.last() }.unwrap_or_default();
    let step = parse_f64(cx.args[2]).filter(|step| step.is_finite() || cx.keys.is_replayed);
    let step = step.ok_or(refusal!("invalid increase/decrease value"))?;
    let time = match words.operand("TIMESTAMP")? {
        None | Some(b"*") => cx.keys.now_ms as u64,
        Some(word) => parse_time(word).ok_or(refusal!("invalid timestamp"))?,
    };
    if time < last.time {
        return Err(Error::text(
            "TSDB: timestamp must be equal to or higher than the maximum existing timestamp",
        ));
    }
    if !last.is_number() {
        return Err(refusal!("cannot increment/decrement NaN value"));
    }
    if is_new {
        create_for_sample(cx, words)?
    } else {
        prepare(cx.keys, &cx.keys.budget(), key, time)?
    }
    match put(cx.keys, key, Sample::new(time, last.value + sign * step), Some(DuplicatePolicy::Last))? {
        Added::Ignored(time) => cx.out.int(time as i64),
        _ => {
            cx.keys.note_sample(key, time);
            cx.keys.changed(key, notify::GENERIC, name);
            cx.replay(&[
                name.as_bytes(),
                key,
                cx.args[2],
                b"TIMESTAMP",
                itoa::Buffer::new().format(time).as_bytes(),
            ]);
            missing_description(cx, words).inspect(|description| describe(cx, description));
            cx.out.int(time as i64);
        }
    }
    Ok(())
}

pub const DEL: Command = Command {
    name: "ts.del",
    summary: "Deletes the samples of a time series between two timestamps.",
    since: "1.6.0",
    complexity: "O(N) where N is the number of samples that are deleted",
    arity: 4,
    flags: flag::WRITE | flag::LINKED,
    keys: &[KeySpec::one(1, key::RW | key::DELETE)],
    args: &[KEY, FROM, TO],
    run: Handler::Keys(delete),
    ..WRITE
};
fn delete(cx: &mut Cx) -> Result<(), Error> {
    let (key, (from, to)) = (cx.args[1], parse_ends(cx.args[2], cx.args[3])?);
    let (time_min, budget) = (peek(cx.keys, key)?.time_min(), cx.keys.budget());
    [from, to].into_iter().try_for_each(|time| prepare(cx.keys, &budget, key, time))?;
    if links::rules(cx.keys, key).iter().any(|rule| rule.buckets.at(from).start < time_min) {
        return Err(refusal!(
            "When a series has compactions, deleting samples or compaction buckets beyond the series retention period is not possible"
        ));
    }
    let (count, compactions) = cx.keys.remove_samples(key, from, to);
    links::carry_out(cx.keys, key, compactions);
    cx.keys.changed(key, notify::MODULE, "ts.del");
    cx.out.int(count as i64);
    Ok(())
}

/// What became of a sample.
#[derive(Clone, Copy)]
enum Added {
    New,
    /// Its time was taken, or the command's own policy has kept it from being ignored.
    By(DuplicatePolicy),
    /// It is too close to the last, which has this time.
    Ignored(u64),
}

#[inline(always)]
fn parse_sample(keys: &Keys<'_>, time: &[u8], value: &[u8]) -> Result<Sample, Error> {
    let Some(value) = parse_value(value) else { return Err(refusal!("invalid value")) };
    match if time == b"*" { Some(keys.now_ms) } else { parse_i64(time) } {
        Some(time @ 0..) => Ok(Sample { time: time as u64, value }),
        Some(_) => Err(refusal!("invalid timestamp, must be a nonnegative integer")),
        None => Err(refusal!("invalid timestamp")),
    }
}

/// Nearly all samples need no more than this.
#[inline]
fn try_append(keys: &mut Keys<'_>, key: &[u8], sample: Sample) -> bool {
    // A value of another type is not to be read from flash, and other regions take a key that was opened as written.
    let looks_first = keys.engine.keyspace.tier().is_some() || keys.regions.is_some();
    if looks_first {
        if !peek(keys, key).is_ok_and(|series| series.is_plain_at(sample.time)) {
            return false;
        }
        keys.will_pass(key, sample.time, None);
    }
    let Ok(Some(mut entry)) = keys.write_inlined(key) else { return false };
    entry.change(|series: &mut Series| series.try_append(sample)) == Some(true)
}

/// Comes before the first effect: counts the buckets that a change at this time has computed again, and locks their destinations.
fn prepare(keys: &mut Keys<'_>, budget: &Budget, key: &[u8], time: u64) -> Result<(), Error> {
    let Some(series) = peek(keys, key).ok().filter(|series| !series.rules().is_empty()) else {
        return Ok(());
    };
    // A replica's side threads cannot begin again under the global lock.
    if !budget.is_unlimited() && series.last().is_some_and(|last| time <= last.time) {
        for bucket in series.rules().iter().map(|rule| rule.buckets.at(time)) {
            budget.spend(series.cost_of(bucket.start, bucket.end) * SAMPLE_NS)?;
        }
    }
    keys.reach_partners(key)
}

/// A late sample also has the samples computed again that its own command has put into its buckets.
fn count_backfill(keys: &mut Keys<'_>, budget: &Budget, items: &[[&[u8]; 3]]) -> Result<(), Error> {
    let mut added = BTreeMap::<&[u8], (Option<u64>, BTreeMap<(usize, u64), usize>)>::new();
    for [key, time, _] in items {
        let time = parse_time(time).unwrap_or(keys.now_ms as u64);
        if !keys.engine.keyspace.may_have_rules(keys.place(key).slot) {
            continue;
        }
        let Ok(series) = peek(keys, key) else { continue };
        let (newest, counts) = added.entry(key).or_default();
        let is_counted = series.last().is_some_and(|last| time <= last.time);
        let is_late = is_counted || newest.is_some_and(|newest| time <= newest);
        *newest = Some(time).max(*newest);
        for (number, rule) in series.rules().iter().enumerate() {
            let bucket = rule.buckets.at(time);
            let count = counts.entry((number, bucket.start)).or_default();
            if is_late {
                let before = if is_counted { 0 } else { series.cost_of(bucket.start, bucket.end) };
                budget.spend((before + *count) * SAMPLE_NS)?;
            }
            *count += 1;
        }
    }
    Ok(())
}

/// `chosen`: in the place of the series' policy. `Err`: nothing has changed.
fn put(
    keys: &mut Keys<'_>,
    key: &[u8],
    sample: Sample,
    chosen: Option<DuplicatePolicy>,
) -> Result<Added, Error> {
    const TAKEN: Error = refusal!(
        "Error at upsert, update is not supported when DUPLICATE_POLICY is set to BLOCK mode, or either current or new value is NaN and DUPLICATE_POLICY is MAX/MIN/SUM"
    );
    let usual = keys.settings.series.options.policy;
    let series = peek(keys, key).map_err(|_| NO_SERIES)?;
    if sample.time < series.time_min() {
        return Err(refusal!("Timestamp is older than retention"));
    }
    let options = series.options();
    let policy = chosen.or(options.policy).or(usual).unwrap_or(DuplicatePolicy::Block);
    let near = series.last().filter(|last| {
        sample.time.checked_sub(last.time).is_some_and(|ms| ms <= options.ignore.0)
            && (sample.value - last.value).abs() <= options.ignore.1
    });
    if let (Some(last), DuplicatePolicy::Last) = (near, policy) {
        return Ok(Added::Ignored(last.time));
    }
    let old = series.get(sample.time);
    let value = old.map_or(Some(sample.value), |old| policy.resolve(old, sample.value)).ok_or(TAKEN)?;
    keys.will_pass(key, sample.time, None);
    let compactions = keys.update(key, |series: &mut Series| series.put(Sample::new(sample.time, value)))?;
    links::carry_out(keys, key, compactions.unwrap_or_default());
    Ok(if old.is_some() || near.is_some() { Added::By(policy) } else { Added::New })
}

/// `digits`: the time as it was sent. A number has one spelling, so they are the reply.
#[inline(always)]
fn conclude(cx: &mut Cx, key: &[u8], (time, digits): (u64, &[u8]), added: Added) {
    if let Added::Ignored(last_time) = added {
        return cx.out.int(last_time as i64);
    }
    cx.keys.note_sample(key, time);
    cx.keys.changed(key, notify::MODULE, "ts.add");
    // Times in ms have 13 digits until the year 2286.
    let Ok(digits) = <&[u8; 13]>::try_from(digits) else { return cx.out.int(time as i64) };
    let mut line = *b":0000000000000\r\n";
    line[1..14].copy_from_slice(digits);
    cx.out.raw(&line);
}

fn replay(cx: &mut Cx, key: &[u8], time: u64, value: &[u8], added: Added) {
    if !cx.keys.engine.feed.is_attached() {
        return;
    }
    let mut digits = itoa::Buffer::new();
    let time = digits.format(time).as_bytes();
    match added {
        Added::New => cx.replay(&[b"TS.ADD", key, time, value]),
        Added::By(policy) => {
            cx.replay(&[b"TS.ADD", key, time, value, b"ON_DUPLICATE", policy.name().as_bytes()])
        }
        Added::Ignored(_) => {}
    }
}
