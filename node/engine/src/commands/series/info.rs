//! TS.INFO.

use super::rows::{begin_entry, begin_named, reply_labels};
use super::{KEY, READ, links, peek, read};
use crate::Error;
use crate::commands::collection::wrong_arity;
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Handler};
use proto::resp::Reply;
use storage::value::series::{Rule, Sample};
use storage::{Collection, Series};

pub const INFO: Command = Command {
    name: "ts.info",
    summary: "Returns information about a time series.",
    arity: -2,
    args: &[KEY, Arg::word("debug", "DEBUG").optional()],
    tips: &["dont_cache", "nondeterministic_output"],
    run: Handler::Keys(info),
    ..READ
};
fn info(cx: &mut Cx) -> Result<(), Error> {
    if cx.args.len() > 3 {
        return Err(wrong_arity(cx));
    }
    let (key, is_debug) = (cx.args[1], cx.is_word(2, "DEBUG"));
    // So the router learns it before it renames a series to this key.
    if cx.keys.engine.keyspace.are_series_barred() && peek(cx.keys, key).is_err() {
        return Err(super::OLDER_REPLICA);
    }
    let blocks = read(cx.keys, key)?.block_count();
    cx.keys.size_limit.check(if is_debug { blocks } else { 0 })?;
    cx.keys.reach_partners(key)?;
    let (source, rules) = (links::source(cx.keys, key), links::rules(cx.keys, key));
    let series = peek(cx.keys, key)?;
    let (options, first) = (series.options(), series.runs(0, Sample::TIME_MAX, false).find(|_| true));
    let numbers = [
        ("totalSamples", series.items()),
        ("memoryUsage", series.outside_bytes() as u64),
        ("firstTimestamp", first.unwrap_or_default().time),
        ("lastTimestamp", series.last().unwrap_or_default().time),
        ("retentionTime", options.retention_ms),
        ("chunkCount", blocks as u64),
        ("chunkSize", options.chunk_bytes.into()),
    ];
    cx.out.fields(|f| {
        numbers.into_iter().for_each(|(name, number)| f.simple_field(name).int(number as i64));
        f.simple_field("chunkType").simple(if options.is_compressed { "compressed" } else { "uncompressed" });
        match (f.simple_field("duplicatePolicy"), options.policy) {
            (out, Some(policy)) => out.simple(policy.name()),
            (out, None) => out.null(),
        }
        reply_labels(
            f.simple_field("labels"),
            series.labels().iter().map(|(name, value)| (name, Some(value))),
        );
        match (f.simple_field("sourceKey"), source) {
            (out, Some(source)) => out.bulk(&source),
            (out, None) => out.null(),
        }
        reply_rules(f.simple_field("rules"), &rules);
        f.simple_field("ignoreMaxTimeDiff").int(options.ignore.0 as i64);
        f.simple_field("ignoreMaxValDiff").double(options.ignore.1);
        if is_debug {
            f.simple_field("keySelfName").bulk(key);
            reply_blocks(f.simple_field("Chunks"), series);
        }
    });
    Ok(())
}

fn reply_rules(out: &mut Reply, rules: &[Rule]) {
    begin_named(out, rules.len());
    for rule in rules {
        begin_entry(out, &rule.destination, 3);
        out.int(rule.buckets.duration_ms as i64);
        out.simple(&rule.aggregator().name().to_uppercase());
        out.int(rule.buckets.alignment as i64);
    }
}

fn reply_blocks(out: &mut Reply, series: &Series) {
    out.array(series.block_count());
    for numbers @ [_, _, len, bytes] in series.blocks() {
        out.fields(|f| {
            for (name, number) in
                ["startTimestamp", "endTimestamp", "samples", "size"].into_iter().zip(numbers)
            {
                f.simple_field(name).int(number as i64);
            }
            f.simple_field("bytesPerSample").double(if len == 0 { 0.0 } else { bytes as f64 / len as f64 });
        });
    }
}
