//! The options of a range: which samples, and how they are aggregated.

use super::words::{Words, is, parse_ends, parse_time};
use crate::spec::Arg;
use crate::text::number::{parse_f64, parse_i64};
use crate::{Args, Error};
use storage::value::series::{Aggregator, Buckets, Sample};

pub(super) const FROM: Arg =
    Arg::one_of("from", &[Arg::integer("from-timestamp"), Arg::word("earliest", "-")]);
pub(super) const TO: Arg = Arg::one_of("to", &[Arg::integer("to-timestamp"), Arg::word("newest", "+")]);
pub(super) const LATEST: Arg = Arg::word("latest", "LATEST").optional();
pub(super) const AGGREGATOR: Arg = Arg::one_of("aggregator", AGGREGATORS).token("AGGREGATION");
/// Those that also reduce groups come first.
pub(super) const AGGREGATORS: &[Arg] = &[
    Arg::word("avg", "AVG"),
    Arg::word("sum", "SUM"),
    Arg::word("min", "MIN"),
    Arg::word("max", "MAX"),
    Arg::word("range", "RANGE"),
    Arg::word("count", "COUNT"),
    Arg::word("countnan", "COUNTNAN"),
    Arg::word("countall", "COUNTALL"),
    Arg::word("std.p", "STD.P"),
    Arg::word("std.s", "STD.S"),
    Arg::word("var.p", "VAR.P"),
    Arg::word("var.s", "VAR.S"),
    Arg::word("first", "FIRST"),
    Arg::word("last", "LAST"),
    Arg::word("twa", "TWA"),
];
pub(super) const DURATION: Arg = Arg::integer("bucket-duration");
const BUCKET_TIMES: &[Arg] = &[Arg::word("start", "START"), Arg::word("mid", "MID"), Arg::word("end", "END")];
const AGGREGATION: &[Arg] = &[
    Arg::integer("alignment").token("ALIGN").optional(),
    AGGREGATOR,
    DURATION,
    Arg::one_of("bucket-timestamp", BUCKET_TIMES).token("BUCKETTIMESTAMP").optional(),
    Arg::word("empty", "EMPTY").optional(),
];
pub(super) const QUERY: Arg = Arg::block(
    "range",
    &[
        FROM,
        TO,
        LATEST,
        Arg::integer("timestamp").token("FILTER_BY_TS").optional().multiple(),
        Arg::block("values", &[Arg::double("min"), Arg::double("max")]).token("FILTER_BY_VALUE").optional(),
        Arg::integer("count").token("COUNT").optional(),
        Arg::block("aggregation", AGGREGATION).optional(),
    ],
);

/// As in Redis.
const AGGREGATORS_MAX: usize = 16;

pub(super) struct Query {
    pub from: u64,
    pub to: u64,
    pub is_reverse: bool,
    pub has_latest: bool,
    /// Rows at most.
    pub count: usize,
    /// Only samples of these times, which ascend.
    pub times: Option<Vec<u64>>,
    /// Only samples with values from one to the other.
    pub values: Option<(f64, f64)>,
    pub aggregation: Option<Aggregation>,
}

pub(super) struct Aggregation {
    /// One list for each key of TS.NRANGE, else one for all.
    pub lists: Vec<Vec<Aggregator>>,
    pub buckets: Buckets,
    /// From the start of a bucket to the time that it is reported with.
    pub offset_ms: u64,
    pub has_empty: bool,
}

impl Query {
    /// The first samples from a time on.
    pub fn starting(from: u64, count: usize) -> Query {
        let to = Sample::TIME_MAX;
        Query {
            from,
            to,
            is_reverse: false,
            has_latest: false,
            count,
            times: None,
            values: None,
            aggregation: None,
        }
    }

    /// `words` begin with the two ends. `lists`: of aggregators.
    pub fn parse(words: Words, is_reverse: bool, lists: usize) -> Result<Query, Error> {
        let [from_word, to_word, ..] = *words.all else { return Err(words.wrong_arity()) };
        let (from, to) = parse_ends(from_word, to_word)?;
        let count = parse_count(words, lists)?;
        let mut aggregation =
            words.position("AGGREGATION").map(|at| Aggregation::parse(words, at, lists)).transpose()?;
        if let Some(word) = words.operand("ALIGN")? {
            let alignment = if is(word, "start") || word == b"-" {
                (from_word != b"-")
                    .then_some(from)
                    .ok_or(refusal!("start alignment can only be used with explicit start timestamp"))
            } else if is(word, "end") || word == b"+" {
                (to_word != b"+")
                    .then_some(to)
                    .ok_or(refusal!("end alignment can only be used with explicit end timestamp"))
            } else {
                Ok(parse_time(word).ok_or(refusal!("unknown ALIGN parameter"))?)
            };
            let aggregation =
                aggregation.as_mut().ok_or(refusal!("ALIGN parameter can only be used with AGGREGATION"))?;
            aggregation.buckets.alignment = alignment?;
        }
        let values = words.behind("FILTER_BY_VALUE").map(parse_values).transpose()?;
        let times = words.behind("FILTER_BY_TS").map(parse_times).transpose()?;
        Ok(Query { from, to, is_reverse, has_latest: words.has("LATEST"), count, times, values, aggregation })
    }

    pub fn aggregators(&self, list: usize) -> &[Aggregator] {
        self.aggregation.as_ref().map_or(&[], |aggregation| &aggregation.lists[list])
    }
}

impl Aggregation {
    /// `at`: where the word AGGREGATION stands.
    fn parse(words: Words, at: usize, count: usize) -> Result<Aggregation, Error> {
        let (lists, duration_ms) = parse_aggregation(&words.all[at + 1..], count)?;
        let next = at + count + 2;
        let stands_at = |name, other| words.position(name).is_none_or(|at| at == next || at == next + other);
        if !stands_at("EMPTY", 2) {
            return Err(refusal!("EMPTY flag should be the 3rd or 5th flag after AGGREGATION flag"));
        }
        if !stands_at("BUCKETTIMESTAMP", 1) {
            return Err(refusal!(
                "BUCKETTIMESTAMP flag should be the 3rd or 4th flag after AGGREGATION flag"
            ));
        }
        let offset_ms = match words.operand("BUCKETTIMESTAMP")?.map(<[u8]>::to_ascii_lowercase).as_deref() {
            None | Some(b"-" | b"start" | b"low") => 0,
            Some(b"~" | b"mid") => duration_ms / 2,
            Some(b"+" | b"end" | b"high") => duration_ms,
            Some(_) => return Err(refusal!("unknown BUCKETTIMESTAMP parameter")),
        };
        Ok(Aggregation {
            lists,
            buckets: Buckets { duration_ms, alignment: 0 },
            offset_ms,
            has_empty: words.has("EMPTY"),
        })
    }
}

/// So many lists of aggregators, and the duration of a bucket.
pub(super) fn parse_aggregation(words: Args, lists: usize) -> Result<(Vec<Vec<Aggregator>>, u64), Error> {
    let duration_ms =
        words.get(lists).and_then(|word| parse_i64(word)).ok_or(refusal!("Couldn't parse AGGREGATION"))?;
    let list = |word: &&[u8]| {
        let names = word.split(|byte| *byte == b',');
        if names.clone().count() > AGGREGATORS_MAX {
            return Err(refusal!("Too many aggregation types"));
        }
        names.map(|name| Aggregator::named(name).ok_or(refusal!("Unknown aggregation type"))).collect()
    };
    let lists = words[..lists].iter().map(list).collect::<Result<_, _>>()?;
    if duration_ms > 0 {
        Ok((lists, duration_ms as u64))
    } else {
        Err(refusal!("bucketDuration must be greater than zero"))
    }
}

/// COUNT is also the name of an aggregator.
fn parse_count(words: Words, lists: usize) -> Result<usize, Error> {
    let names = words.position("AGGREGATION").map_or(0..0, |at| at + 1..at + 1 + lists);
    let is_option = |at: &usize| is(words.all[*at], "COUNT") && !names.contains(at);
    let Some(at) = (0..words.all.len()).find(is_option) else { return Ok(usize::MAX) };
    match parse_i64(words.all.get(at + 1).ok_or(refusal!("COUNT argument is missing"))?) {
        Some(count @ 1..) => Ok(count as usize),
        Some(_) => Err(refusal!("Invalid COUNT value")),
        None => Err(refusal!("Couldn't parse COUNT")),
    }
}

fn parse_values(words: Args) -> Result<(f64, f64), Error> {
    let [min, max] =
        words.first_chunk().ok_or(refusal!("FILTER_BY_VALUE one or more arguments are missing"))?;
    Ok((
        parse_f64(min).ok_or(refusal!("Couldn't parse MIN"))?,
        parse_f64(max).ok_or(refusal!("Couldn't parse MAX"))?,
    ))
}

fn parse_times(words: Args) -> Result<Vec<u64>, Error> {
    let mut times: Vec<u64> = words.iter().map_while(|word| parse_time(word)).collect();
    times.sort_unstable();
    if times.is_empty() { Err(refusal!("FILTER_BY_TS one or more arguments are missing")) } else { Ok(times) }
}
