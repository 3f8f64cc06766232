//! TS.CREATE and TS.ALTER, and the series that a first sample creates.

use super::words::{Words, is, text_of};
use super::{KEY, WRITE, admit, links, peek, redescribe};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::settings::notify;
use crate::settings::series::Compaction;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use crate::text::number::{parse_f64, parse_i64};
use storage::value::series::{DuplicatePolicy, Labels, Options, Rule};
use storage::{Collection, Series};

pub(super) const RETENTION: Arg = Arg::integer("retention").token("RETENTION").optional();
pub(super) const ENCODING: Arg = Arg::one_of(
    "encoding",
    &[Arg::word("compressed", "COMPRESSED"), Arg::word("uncompressed", "UNCOMPRESSED")],
)
.token("ENCODING")
.optional();
pub(super) const CHUNK_SIZE: Arg = Arg::integer("size").token("CHUNK_SIZE").optional();
pub(super) const POLICIES: &[Arg] = &[
    Arg::word("block", "BLOCK"),
    Arg::word("first", "FIRST"),
    Arg::word("last", "LAST"),
    Arg::word("min", "MIN"),
    Arg::word("max", "MAX"),
    Arg::word("sum", "SUM"),
];
pub(super) const POLICY: Arg = Arg::one_of("policy", POLICIES).token("DUPLICATE_POLICY").optional();
pub(super) const IGNORE: Arg =
    Arg::block("ignore", &[Arg::integer("max-time-diff"), Arg::double("max-value-diff")])
        .token("IGNORE")
        .optional();
pub(super) const LABELS: Arg =
    Arg::block("labels", &[Arg::string("label"), Arg::string("value")]).token("LABELS").optional().multiple();

pub const CREATE: Command = Command {
    name: "ts.create",
    summary: "Creates a time series.",
    arity: -2,
    flags: flag::WRITE | flag::DENYOOM | flag::SHORT,
    keys: &[KeySpec::one(1, key::RW | key::INSERT)],
    args: &[KEY, RETENTION, ENCODING, CHUNK_SIZE, POLICY, IGNORE, LABELS],
    run: Handler::Keys(create),
    ..WRITE
};
fn create(cx: &mut Cx) -> Result<(), Error> {
    let series = parse_series(cx, Words::with_labels(cx.args, 2))?;
    if cx.keys.exists(cx.args[1]) {
        return Err(refusal!("key already exists"));
    }
    admit(cx.keys)?;
    store(cx, cx.args[1], series);
    cx.keys.event(cx.args[1], notify::MODULE, "ts.create");
    cx.out.ok();
    Ok(())
}

pub const ALTER: Command = Command {
    name: "ts.alter",
    summary: "Changes the options or the labels of a time series.",
    keys: WRITE.keys,
    args: &[KEY, RETENTION, CHUNK_SIZE, POLICY, IGNORE, LABELS],
    run: Handler::Keys(alter),
    ..CREATE
};
fn alter(cx: &mut Cx) -> Result<(), Error> {
    let (key, words) = (cx.args[1], Words::with_labels(cx.args, 2));
    let labels = parse_labels(key, words)?;
    let old = peek(cx.keys, key).map(Series::options);
    let options = parse_options(words, old.clone().unwrap_or_default())?;
    let old = old?;
    if options.retention_ms != old.retention_ms {
        cx.keys.will_change_retention(key, options.retention_ms);
    }
    set(cx, options, labels);
    cx.keys.note_described(key);
    cx.keys.changed(key, notify::MODULE, "ts.alter");
    cx.out.ok();
    Ok(())
}

/// The encoding stays.
fn set(cx: &mut Cx, options: Options, labels: Option<Labels>) {
    redescribe(cx.keys, cx.args[1], |series| {
        series.set_options(Options { is_compressed: series.options().is_compressed, ..options });
        labels.into_iter().for_each(|labels| series.set_labels(labels));
    });
}

/// Creates the series for a command's first sample, with the rules of `ts-compaction-policy`. A destination is left out if its key
/// is taken, or in a cluster is of another slot.
pub(super) fn create_for_sample(cx: &mut Cx, words: Words) -> Result<(), Error> {
    let (key, series) = (cx.args[1], parse_series(cx, words)?);
    let planned =
        cx.settings.series.compactions.iter().map(|compaction| (compaction.key_for(key), compaction));
    let planned: Vec<_> = planned.filter(|(destination, _)| cx.keys.may_link(key, destination)).collect();
    planned.iter().try_for_each(|(destination, _)| cx.keys.reach_partner(destination))?;
    let labels = series.labels().clone();
    admit(cx.keys)?;
    store(cx, key, series);
    for (destination, compaction) in planned {
        if !cx.keys.exists(&destination) {
            create_destination(cx, &labels, &destination, compaction);
        }
    }
    Ok(())
}

/// Samples outlive the deletion of their key in another region, but labels and options do not. Returns those of a command with
/// labels that has added to such a series: on a single server it would have created it.
#[inline]
pub(super) fn missing_description(cx: &mut Cx, words: Words) -> Option<Series> {
    (cx.keys.lacks_description(cx.args[1]) && words.has("LABELS")).then(|| parse_series(cx, words).ok())?
}

/// Gives the series its [`missing_description`].
pub(super) fn describe(cx: &mut Cx, description: &Series) {
    let (key, options) = (cx.args[1], description.options());
    cx.keys.will_pass(key, 0, Some(options.retention_ms));
    set(cx, options, Some(description.labels().clone()));
    cx.keys.note_created(key, options);
    cx.replay(&spelled_out(b"TS.ALTER", description));
}

fn create_destination(cx: &mut Cx, source: &Labels, key: &[u8], compaction: &Compaction) {
    let Compaction { aggregator, buckets, retention_ms } = *compaction;
    let texts =
        [aggregator.name().to_uppercase(), buckets.duration_ms.to_string(), buckets.alignment.to_string()];
    let [name, duration, alignment] = texts.each_ref().map(String::as_bytes);
    let labels =
        Labels::new(key, source.iter().chain([(&b"aggregation"[..], name), (b"time_bucket", duration)]));
    store(
        cx,
        key,
        Series::new(labels, Options { retention_ms, ignore: (0, 0.0), ..cx.settings.series.options }),
    );
    links::link(cx.keys, source.key(), Rule::new(key, aggregator, buckets));
    cx.replay(&[b"TS.CREATERULE", source.key(), key, b"AGGREGATION", name, duration, alignment]);
}

fn store(cx: &mut Cx, key: &[u8], series: Series) {
    if cx.keys.engine.feed.is_attached() {
        cx.replay(&spelled_out(b"TS.CREATE", &series));
    }
    let options = series.options();
    cx.keys.store(key, series.into_value(), None);
    cx.keys.note_created(key, options);
    cx.keys.touched(key);
    cx.keys.effects.dirty += 1;
}

/// The command with all options and labels of a series, so that no directive counts.
fn spelled_out(command: &[u8], series: &Series) -> Vec<Vec<u8>> {
    let Options { retention_ms, chunk_bytes, is_compressed, policy, ignore: (ignored_ms, ignored) } =
        series.options();
    let encoding = if is_compressed { "COMPRESSED" } else { "UNCOMPRESSED" };
    let policy = policy.unwrap_or(DuplicatePolicy::Block).name();
    let options = format!(
        "RETENTION {retention_ms} ENCODING {encoding} CHUNK_SIZE {chunk_bytes} DUPLICATE_POLICY {policy} IGNORE {ignored_ms}"
    );
    let mut words = vec![command.to_vec(), series.labels().key().to_vec()];
    words.extend(options.split(' ').map(Vec::from).chain([text_of(ignored).to_vec(), b"LABELS".to_vec()]));
    words.extend(series.labels().iter().flat_map(|(name, value)| [name.to_vec(), value.to_vec()]));
    words
}

fn parse_series(cx: &Cx, words: Words) -> Result<Series, Error> {
    let labels = parse_labels(cx.args[1], words)?.unwrap_or_else(|| Labels::new(cx.args[1], []));
    Ok(Series::new(labels, parse_options(words, cx.settings.series.options)?))
}

/// An odd last word is dropped, as in Redis.
fn parse_labels(key: &[u8], words: Words) -> Result<Option<Labels>, Error> {
    let Some(rest) = words.behind("LABELS") else { return Ok(None) };
    let labels = rest.as_chunks().0.iter().map(|[name, value]| (*name, *value));
    let is_value = |value: &[u8]| !value.is_empty() && memchr::memchr3(b'(', b')', b',', value).is_none();
    match labels.clone().all(|(name, value)| !name.is_empty() && is_value(value)) {
        true => Ok(Some(Labels::new(key, labels))),
        false => Err(refusal!("Couldn't parse LABELS")),
    }
}

fn parse_options(words: Words, mut options: Options) -> Result<Options, Error> {
    if let Some(ms) = words.integer("RETENTION", refusal!("Couldn't parse RETENTION"))? {
        options.retention_ms = ms.try_into().map_err(|_| Error::text("TSDB: Couldn't parse RETENTION"))?;
    }
    if let Some(bytes) = words.integer("CHUNK_SIZE", refusal!("Couldn't parse CHUNK_SIZE"))? {
        options.chunk_bytes = Options::chunk_bytes_of(bytes)
            .ok_or(refusal!("CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]"))?;
    }
    options.is_compressed = match words.operand("ENCODING")? {
        Some(word) if is(word, "COMPRESSED") => true,
        Some(word) if is(word, "UNCOMPRESSED") => false,
        Some(_) => return Err(refusal!("unknown ENCODING parameter")),
        None => options.is_compressed && !words.has("UNCOMPRESSED"),
    };
    options.policy = parse_policy(words, "DUPLICATE_POLICY")?.or(options.policy);
    if let Some(rest) = words.behind("IGNORE") {
        let limits = rest.first_chunk().and_then(|[ms, value]| parse_i64(ms).zip(parse_f64(value)));
        options.ignore = match limits.ok_or(refusal!("Couldn't parse IGNORE"))? {
            (ms @ 0.., value @ 0.0..) => (ms as u64, value.abs()),
            _ => return Err(refusal!("IGNORE arguments cannot be negative")),
        };
    }
    Ok(options)
}

pub(super) fn parse_policy(words: Words, option: &str) -> Result<Option<DuplicatePolicy>, Error> {
    let name = words.operand(option).map_err(|_| refusal!("Couldn't parse DUPLICATE_POLICY"))?;
    name.map(|name| DuplicatePolicy::named(name).ok_or(refusal!("Unknown DUPLICATE_POLICY"))).transpose()
}
