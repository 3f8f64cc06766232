//! FT.PROFILE: where a query has spent its time, in the shape of Redis 8.8 or of RediSearch 2.10. Its iterators are the matchers ([`Part`]), and its
//! result processors are the stages of the query.

mod part;

pub use part::Part;

use crate::error::{Error, Result};
use crate::index::Index;
use crate::matching::documents::Documents;
use crate::matching::matches::Matches;
use crate::matching::query_work::QueryWork;
use crate::reply_style::Warnings;
use crate::results::aggregate::Aggregate;
use crate::results::rows::{Ready, Rows};
use crate::results::search::{Found, Search};
use crate::watch::{Stage, Tally, Watch};
use proto::Mono;
use proto::resp::{Fields, Reply, Value};
use std::time::Duration;

pub struct Profile {
    total: Duration,
    parsing: Duration,
    planning: Duration,
    iterators: Part,
    processors: Vec<(String, Tally)>,
    warnings: Warnings,
}

impl Profile {
    /// Runs a search, and times it by `clock`.
    pub fn of_search(
        search: &Search,
        index: &Index,
        now_ms: i64,
        documents: &mut dyn Documents,
        clock: &dyn Fn() -> Mono,
    ) -> Result<(Found, Profile)> {
        let work = QueryWork::new(documents).watched(Watch::start(clock));
        let mut matches = search.plan(index, now_ms, &work)?;
        let found = search.find(&mut matches, &work)?;
        Ok((found, Profile::new(&matches, &[], work)))
    }

    /// Runs an aggregation, and times it by `clock`. `Err` also if it asks for a cursor.
    pub fn of_aggregate(
        aggregate: &Aggregate,
        index: &Index,
        now_ms: i64,
        documents: &mut dyn Documents,
        clock: &dyn Fn() -> Mono,
    ) -> Result<(Rows, Profile)> {
        if aggregate.cursor.is_some() {
            return Err(Error::text("FT.PROFILE does not support cursor"));
        }
        let work = QueryWork::new(documents).watched(Watch::start(clock));
        let mut matches = aggregate.plan(index, now_ms, &work)?;
        let prepared = aggregate.prepare(&matches, &[])?;
        let rows = prepared.run(&mut matches, &work)?;
        Ok((rows, Profile::new(&matches, &prepared.steps, work)))
    }

    fn new(matches: &Matches, steps: &[Ready], work: QueryWork<'_>) -> Profile {
        let tallies = work.into_watch().expect("it was watched").stop();
        let of = |stage| tallies.get(&stage).copied().unwrap_or_default();
        let named = |(stage, tally): (&Stage, &Tally)| Some((processor(*stage, steps)?, *tally));
        Profile {
            total: tallies.values().map(|tally| tally.time).sum(),
            parsing: of(Stage::Parsing).time,
            planning: of(Stage::Planning).time,
            iterators: Part::with_tally(matches, of(Stage::Index)),
            processors: tallies.iter().filter_map(named).collect(),
            warnings: matches.warnings,
        }
    }

    #[doc(hidden)]
    pub fn warnings(&self) -> Warnings {
        self.warnings
    }

    /// As [`Profile::reply`], in the shape that has room for several shards.
    #[doc(hidden)]
    pub fn reply_as_redis_8(&self, is_limited: bool, answer: &Reply, out: &mut Reply) {
        begin_reply_as_redis_8(answer, out);
        out.fields(|f| {
            let shards = f.simple_field("Shards");
            shards.array(1);
            shards.fields(|f| self.shard(is_limited, f));
            f.simple_field("Coordinator").map(0);
        });
    }

    fn shard(&self, is_limited: bool, f: &mut Fields) {
        for (name, time) in self.times() {
            reply_time(time, f.simple_field(name));
        }
        let warnings = if self.warnings.texts().is_empty() { &["None"] } else { self.warnings.texts() };
        let out = f.simple_field("Warning");
        out.array(warnings.len());
        for warning in warnings {
            out.simple(warning);
        }
        self.iterators.write_as_redis_8(is_limited, f.simple_field("Iterators profile"));
        let out = f.simple_field("Result processors profile");
        out.array(self.processors.len());
        for (name, tally) in &self.processors {
            out.fields(|f| {
                f.simple_field("Type").simple(name);
                reply_time(tally.time, f.simple_field("Time"));
                f.simple_field("Results processed").int(tally.count as i64);
            });
        }
    }

    fn times(&self) -> [(&'static str, Duration); 3] {
        [
            ("Total profile time", self.total),
            ("Parsing time", self.parsing),
            ("Pipeline creation time", self.planning),
        ]
    }

    /// Adds it to a reply that stands in `answer`. `is_limited`: the words of patterns are only counted.
    pub fn reply(&self, is_limited: bool, answer: &Reply, out: &mut Reply) {
        begin_reply(answer, 6, out);
        for (name, time) in self.times() {
            begin_line(name, 1, out);
            reply_time(time, out);
        }
        begin_line("Warning", 0, out);
        if out.is_resp3() {
            out.simple("None");
        }
        self.iterators.reply_line(is_limited, out);
        begin_list("Result processors profile", self.processors.len(), out);
        for (name, tally) in &self.processors {
            out.map(3);
            out.simple("Type");
            out.simple(name);
            reply_tally(*tally, out);
        }
    }
}

/// RediSearch's name for a stage. `None`: it shows none.
fn processor(stage: Stage, steps: &[Ready]) -> Option<String> {
    let name = match stage {
        Stage::Parsing | Stage::Planning => return None,
        Stage::Index => "Index",
        Stage::Distances => "Metrics Applier",
        Stage::Scorer => "Scorer",
        Stage::EarlyLoader | Stage::Loader => "Loader",
        Stage::Counter => "Counter",
        Stage::Sorter => "Sorter",
        Stage::Pager => "Pager/Limiter",
        Stage::Highlighter => "Highlighter",
        Stage::Step(number) => match &steps[..=number] {
            [.., Ready::Apply { expression, .. }] => {
                return Some(format!("Projector - {}", expression.top()));
            }
            [.., Ready::Filter { expression, .. }] => return Some(format!("Filter - {}", expression.top())),
            [.., Ready::Group { .. }] => "Grouper",
            [.., Ready::Sort { .. }] => "Sorter",
            [.., Ready::Sort { .. }, Ready::Limit(0, _)] => return None,
            _ => "Pager/Limiter",
        },
    };
    Some(name.into())
}

/// Writes the reply of another node to FT.PROFILE, in either shape, with other results. `None`: it is no such reply.
#[doc(hidden)]
pub fn reply_with_results(reply: &Value, results: &Reply, out: &mut Reply) -> Option<()> {
    match reply {
        Value::Array(both) if both.len() == 2 => {
            out.array(2);
            out.raw(results.as_bytes());
            copy(&both[1], out);
        }
        Value::Map(pairs) => match pairs.last()? {
            (name, profile) if name.as_text() == Some("Profile") => {
                begin_reply_as_redis_8(results, out);
                copy(profile, out);
            }
            (_, Value::Map(lines)) => {
                begin_reply(results, lines.len(), out);
                copy_pairs(lines, out);
            }
            _ => return None,
        },
        _ => return None,
    }
    Some(())
}

/// Of the types that a profile has.
fn copy(value: &Value, out: &mut Reply) {
    match value {
        Value::Array(items) => {
            out.array(items.len());
            items.iter().for_each(|item| copy(item, out));
        }
        Value::Map(pairs) => {
            out.map(pairs.len());
            copy_pairs(pairs, out);
        }
        Value::Simple(text) => out.simple(text),
        Value::Bulk(bytes) => out.bulk(bytes),
        Value::Int(number) => out.int(*number),
        Value::Double(number) => crate::results::search::reply_double(*number, out),
        _ => out.null(),
    }
}
fn copy_pairs(pairs: &[(Value, Value)], out: &mut Reply) {
    for (name, value) in pairs {
        copy(name, out);
        copy(value, out);
    }
}

fn begin_reply_as_redis_8(answer: &Reply, out: &mut Reply) {
    if out.is_resp3() {
        out.map(2);
        out.simple("Results");
        out.raw(answer.as_bytes());
        out.simple("Profile");
    } else {
        out.array(2);
        out.raw(answer.as_bytes());
    }
}

/// Writes `answer`, and what stands before the lines of its profile.
fn begin_reply(answer: &Reply, lines: usize, out: &mut Reply) {
    /// What the replies of FT.SEARCH and FT.AGGREGATE begin with in RESP3.
    const HEAD: &[u8] = b"%5\r\n";
    match answer.as_bytes().strip_prefix(HEAD) {
        Some(pairs) => {
            out.map(6);
            out.raw(pairs);
            out.simple("profile");
            out.map(lines);
        }
        None => {
            out.array(2);
            out.raw(answer.as_bytes());
            out.array(lines);
        }
    }
}

/// A line is an entry of a map in RESP3. In RESP2 it is an array of its name and its values.
fn begin_line(name: &str, values: usize, out: &mut Reply) {
    if !out.is_resp3() {
        out.array(1 + values);
    }
    out.simple(name);
}
fn begin_list(name: &str, values: usize, out: &mut Reply) {
    begin_line(name, values, out);
    if out.is_resp3() {
        out.array(values);
    }
}

fn reply_tally(tally: Tally, out: &mut Reply) {
    out.simple("Time");
    reply_time(tally.time, out);
    out.simple("Counter");
    out.int(tally.count as i64);
}
/// In milliseconds.
fn reply_time(time: Duration, out: &mut Reply) {
    crate::results::search::reply_double(time.as_micros() as f64 / 1000.0, out);
}
