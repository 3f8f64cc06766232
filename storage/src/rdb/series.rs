//! Time series in RDB files, as RedisTimeSeries writes them: the key, options, labels, rules with their open buckets, and chunks.
//!
//! Layout 5 is that of its release 1.6, 7 of 1.8, 8 of 1.12 and 9 of 8.6. None reads a newer layout than its own, so a series is
//! written in the oldest from 7 on that holds it. Unlike there, the payload of DUMP has the rules too: slots and backups move by it.

use super::module::{Field, Fields, Layout, ModelFields, tag};
use super::object::Stop;
use super::vectors::put_bytes;
use super::write::put_len;
use crate::value::series::Aggregator::{self, *};
use crate::value::series::gorilla::{Gorilla, GorillaReader, SAMPLE_BITS_MAX};
use crate::value::series::samples::SamplesBuilder;
use crate::value::series::{
    Accumulator, Bucket, Buckets, DuplicatePolicy, Labels, Options, Rule, Sample, Series,
};

const UNCOMPRESSED: u64 = 1;
const COMPRESSED: u64 = 2;
/// In the place of the start of a rule's open bucket.
const NO_BUCKET: u64 = u64::MAX;
const SAMPLE_BYTES: usize = 16;
/// Samples of a chunk at most. Choice: it is made in some ten microseconds.
const CHUNK_LEN_MAX: usize = 4096;

impl Layout for Series {
    const VERSION: u64 = 7;
    const NEWEST_VERSION: u64 = 9;

    fn version(&self) -> u64 {
        let knows_nan = |rule: &Rule| {
            matches!(rule.aggregator(), CountNan | CountAll)
                || rule.open.is_some() != rule.accumulator.has_value
        };
        if self.rules().iter().any(knows_nan) { 9 } else { 7 + u64::from(self.options().ignore != (0, 0.0)) }
    }

    fn fields(&self) -> ModelFields {
        let Options { chunk_bytes, is_compressed, .. } = self.options();
        // A compressed sample seldom takes more than half.
        let len = (chunk_bytes as usize / SAMPLE_BYTES * (1 + usize::from(is_compressed))).min(CHUNK_LEN_MAX);
        // The module needs a chunk even without samples.
        let (count, mut samples) = (self.items().div_ceil(len as u64).max(1), self.iter());
        let chunks = (0..count).map(move |_| match is_compressed {
            true => compressed_chunk(samples.by_ref().take(len)),
            false => plain_chunk(samples.by_ref().take(len)),
        });
        Box::new([Field::Written(description(self)), Field::Unsigned(count)].into_iter().chain(chunks))
    }

    fn read(version: u64, fields: &mut Fields<'_, '_>) -> Result<Series, Stop> {
        let key = fields.bytes()?;
        let mut options = read_options(version, fields)?;
        let has_source = version >= 2 && fields.unsigned()? != 0;
        let source = has_source.then(|| fields.bytes()).transpose()?;
        if version >= 8 {
            options.ignore = (time(fields)?, fields.double()?);
            check(options.ignore.1 >= 0.0, "a time series that ignores a negative difference")?;
        }
        let labels = (0..fields.unsigned()?).map(|_| Ok((fields.bytes()?, fields.bytes()?)));
        let labels = labels.collect::<Result<Vec<_>, Stop>>()?;
        let rules = (0..fields.unsigned()?).map(|_| read_rule(version, fields)).collect::<Result<_, _>>()?;
        let mut samples = SamplesBuilder::default();
        for _ in 0..fields.unsigned()? {
            match (version, options.is_compressed) {
                (..2, _) => push(&mut samples, Sample { time: fields.unsigned()?, value: fields.double()? })?,
                (_, true) => read_compressed_chunk(fields, &mut samples)?,
                (_, false) => read_plain_chunk(fields, &mut samples)?,
            }
        }
        let labels = Labels::new(&key, labels.iter().map(|(name, value)| (&**name, &**value)));
        let mut series = Series::with_samples(labels, options, samples.finish());
        series.set_links(source.map(Into::into), rules);
        Ok(series)
    }
}

#[derive(Default)]
struct Writer(Vec<u8>);

impl Writer {
    fn numbers(&mut self, numbers: &[u64]) -> &mut Writer {
        numbers.iter().flat_map(|number| [tag::UNSIGNED, *number]).for_each(|len| put_len(&mut self.0, len));
        self
    }
    fn double(&mut self, value: f64) -> &mut Writer {
        put_len(&mut self.0, tag::DOUBLE);
        self.0.extend_from_slice(&Sample::new(0, value).value.to_le_bytes());
        self
    }
    fn bytes(&mut self, bytes: &[u8]) -> &mut Writer {
        put_bytes(&mut self.0, bytes);
        self
    }
}

/// All fields before the chunks.
fn description(series: &Series) -> Vec<u8> {
    let (mut out, version) = (Writer::default(), series.version());
    let (options, last) = (series.options(), series.last().unwrap_or_default());
    let encoding = if options.is_compressed { COMPRESSED } else { UNCOMPRESSED };
    out.bytes(series.labels().key());
    out.numbers(&[options.retention_ms, options.chunk_bytes.into(), encoding, last.time]).double(last.value);
    out.numbers(&[
        series.items(),
        options.policy.map_or(0, |policy| policy as u64),
        series.source().is_some().into(),
    ]);
    if let Some(source) = series.source() {
        out.bytes(source);
    }
    if version >= 8 {
        out.numbers(&[options.ignore.0]).double(options.ignore.1);
    }
    out.numbers(&[series.labels().iter().count() as u64]);
    series.labels().iter().for_each(|(name, value)| _ = out.bytes(name).bytes(value));
    out.numbers(&[series.rules().len() as u64]);
    series.rules().iter().for_each(|rule| put_rule(&mut out, version, rule));
    out.0
}

fn read_options(version: u64, fields: &mut Fields<'_, '_>) -> Result<Options, Stop> {
    let retention_ms = time(fields)?;
    let chunk_bytes = fields.unsigned()?.saturating_mul(if version < 2 { SAMPLE_BYTES as u64 } else { 1 });
    // Old releases allowed any size.
    let (min, max) = Options::CHUNK_BYTES.into_inner();
    let chunk_bytes = (chunk_bytes.clamp(min.into(), max.into()) as u32).next_multiple_of(8);
    let is_compressed = version >= 1 && fields.unsigned()? & UNCOMPRESSED == 0;
    if version >= 2 {
        // The last sample and the count. The chunks have them too, and are right where they differ.
        let _ = (fields.unsigned()?, fields.double()?, fields.unsigned()?);
    }
    let number = if version >= 3 { fields.unsigned()? } else { 0 };
    let policy = DuplicatePolicy::ALL.into_iter().find(|policy| *policy as u64 == number);
    check(policy.is_some() || number == 0, "a time series with an unknown duplicate policy")?;
    Ok(Options { retention_ms, chunk_bytes, is_compressed, policy, ignore: (0, 0.0) })
}

fn put_rule(out: &mut Writer, version: u64, rule: &Rule) {
    let (own, start) = (&rule.accumulator, rule.open.map_or(NO_BUCKET, |open| open.start));
    out.bytes(&rule.destination);
    out.numbers(&[rule.buckets.duration_ms, rule.buckets.alignment, own.aggregator as u64, start]);
    if version >= 9 {
        out.numbers(&[own.has_value.into()]);
    }
    match own.aggregator {
        Min | Max | Range => out.double(own.max).double(own.min),
        Sum | Count | Last | CountNan | CountAll => out.double(own.total),
        First => out.double(own.total).numbers(&[(!own.has_value).into()]),
        Avg => out.double(own.total).double(own.count as f64).numbers(&[own.is_mean.into()]),
        StdP | StdS | VarP | VarS => out.double(own.total).double(own.squares).numbers(&[own.count]),
        Twa => {
            let previous = own.previous.unwrap_or_default();
            out.double(own.total).numbers(&[previous.time]).double(previous.value);
            out.numbers(&[own.bucket.start, own.bucket.end, own.covered.start, own.covered.end]);
            out.numbers(&[own.previous.is_none().into(), own.count, 0])
        }
    };
}

fn read_rule(version: u64, fields: &mut Fields<'_, '_>) -> Result<Rule, Stop> {
    let destination = fields.bytes()?;
    let buckets =
        Buckets { duration_ms: time(fields)?, alignment: if version >= 6 { time(fields)? } else { 0 } };
    let [number, start] = numbers(fields)?;
    let aggregator = Aggregator::ALL.into_iter().find(|aggregator| *aggregator as u64 == number);
    let aggregator = aggregator.ok_or(Stop::Corrupt("a compaction rule with an unknown aggregator"))?;
    let has_times = buckets.duration_ms > 0 && (start <= Sample::TIME_MAX || start == NO_BUCKET);
    check(has_times, "a compaction rule with an impossible bucket")?;
    let mut rule = Rule::new(&destination, aggregator, buckets);
    rule.open = (start != NO_BUCKET).then(|| buckets.at(start));
    rule.accumulator.has_value = if version >= 9 { fields.unsigned()? != 0 } else { rule.open.is_some() };
    read_accumulator(version, fields, &mut rule.accumulator)?;
    Ok(rule)
}

fn read_accumulator(version: u64, fields: &mut Fields<'_, '_>, own: &mut Accumulator) -> Result<(), Stop> {
    own.total = fields.double()?;
    match own.aggregator {
        Min | Max | Range => {
            (own.max, own.min) = (own.total, fields.double()?);
            if version < 6 {
                fields.bytes()?;
            }
        }
        First if version >= 3 => own.has_value &= fields.unsigned()? == 0,
        Sum | Count | Last if (3..=6).contains(&version) => _ = fields.unsigned()?,
        Sum | Count | First | Last | CountNan | CountAll => {}
        Avg => (own.count, own.is_mean) = (fields.double()? as u64, version >= 4 && fields.unsigned()? != 0),
        StdP | StdS | VarP | VarS => (own.squares, own.count) = (fields.double()?, fields.unsigned()?),
        Twa => {
            let previous = Sample { time: fields.unsigned()?, value: fields.double()? };
            let [start, end, first, last, is_first_bucket, count, _is_reverse] = numbers(fields)?;
            (own.bucket, own.covered, own.count) =
                (Bucket { start, end }, Bucket { start: first, end: last }, count);
            own.previous = (count > 0 || is_first_bucket == 0).then_some(previous);
        }
    }
    Ok(())
}

fn compressed_chunk(samples: impl Iterator<Item = Sample>) -> Field {
    let (mut chunk, mut out) = (Gorilla::default(), Writer::default());
    samples.for_each(|sample| chunk.push(sample));
    let mut bytes: Vec<u8> = chunk.words().iter().flat_map(|word| word.to_le_bytes()).collect();
    // The module takes no chunk without bytes.
    bytes.resize(bytes.len().max(SAMPLE_BITS_MAX.div_ceil(64) * 8), 0);
    out.numbers(&[
        bytes.len() as u64,
        chunk.len.into(),
        chunk.bits.into(),
        chunk.first.value.to_bits(),
        chunk.first.time,
    ]);
    out.numbers(&[
        chunk.last.time,
        chunk.distance,
        chunk.last.value.to_bits(),
        chunk.leading.into(),
        chunk.trailing.into(),
    ]);
    out.bytes(&bytes);
    Field::Written(out.0)
}

fn read_compressed_chunk(fields: &mut Fields<'_, '_>, samples: &mut SamplesBuilder) -> Result<(), Stop> {
    let [_size, len, bits, value, time, ..] = numbers::<10>(fields)?;
    let bytes = fields.bytes()?;
    check(bits <= 8 * bytes.len() as u64 && len <= 1 + bits / 2, SHORT_CHUNK)?;
    let word = |bytes: &[u8]| bytes.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte));
    let words: Vec<u64> = bytes[..bits.div_ceil(8) as usize].chunks(8).map(word).collect();
    let first = Sample { time, value: f64::from_bits(value) };
    let mut reader = GorillaReader::new(first, &words);
    (0..len).try_for_each(|index| push(samples, if index == 0 { first } else { reader.sample() }))?;
    check(reader.bits_read() <= bits, SHORT_CHUNK)
}

fn plain_chunk(samples: impl Iterator<Item = Sample>) -> Field {
    let (samples, mut out) = (Vec::from_iter(samples), Writer::default());
    let words = samples.iter().flat_map(|sample| [sample.time, sample.value.to_bits()]);
    let mut bytes: Vec<u8> = words.flat_map(u64::to_le_bytes).collect();
    bytes.resize(bytes.len().max(SAMPLE_BYTES), 0);
    out.numbers(&[samples.first().map_or(0, |first| first.time), samples.len() as u64, bytes.len() as u64])
        .bytes(&bytes);
    Field::Written(out.0)
}

fn read_plain_chunk(fields: &mut Fields<'_, '_>, samples: &mut SamplesBuilder) -> Result<(), Stop> {
    let [_first_time, len, _size] = numbers(fields)?;
    let bytes = fields.bytes()?;
    let pairs =
        bytes.as_chunks::<8>().0.as_chunks::<2>().0.get(..len as usize).ok_or(Stop::Corrupt(SHORT_CHUNK))?;
    pairs.iter().try_for_each(|[time, value]| {
        push(samples, Sample { time: u64::from_le_bytes(*time), value: f64::from_le_bytes(*value) })
    })
}

const SHORT_CHUNK: &str = "a chunk of a time series with fewer samples than it claims";

#[inline]
fn push(samples: &mut SamplesBuilder, sample: Sample) -> Result<(), Stop> {
    check(samples.push(sample), "a time series whose times are negative or out of order")
}

fn numbers<const N: usize>(fields: &mut Fields<'_, '_>) -> Result<[u64; N], Stop> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = fields.unsigned()?;
    }
    Ok(numbers)
}

fn time(fields: &mut Fields<'_, '_>) -> Result<u64, Stop> {
    let ms = fields.unsigned()?;
    check(ms <= Sample::TIME_MAX, "a time series with a negative duration").map(|()| ms)
}

#[inline]
fn check(holds: bool, what: &'static str) -> Result<(), Stop> {
    if holds { Ok(()) } else { Err(Stop::Corrupt(what)) }
}
