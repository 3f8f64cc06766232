//! What the `ts-*` directives say of new series.

use storage::value::series::{Aggregator, Buckets, Options, Sample};

#[derive(Clone, Debug, Default)]
pub struct SeriesSettings {
    pub options: Options,
    /// For each series that TS.ADD, TS.INCRBY or TS.DECRBY creates.
    pub compactions: Vec<Compaction>,
    /// The two series of a rule have to share a slot. It is known before the node has a view of its cluster.
    pub is_cluster: bool,
}

/// A part of `ts-compaction-policy`: a rule with its destination.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Compaction {
    pub(crate) aggregator: Aggregator,
    pub(crate) buckets: Buckets,
    pub(crate) retention_ms: u64,
}

impl Compaction {
    /// Of a text such as `avg:1M:7d;max:1h:0s:30M`: aggregator, bucket, retention, and perhaps alignment.
    pub fn parse_all(text: &str) -> Option<Vec<Compaction>> {
        text.split(';').filter(|part| !part.is_empty()).map(Compaction::parse).collect()
    }

    fn parse(text: &str) -> Option<Compaction> {
        let mut parts = text.split(':');
        let aggregator = Aggregator::named(parts.next()?.as_bytes())?;
        let (duration_ms, retention_ms) = (parse_ms(parts.next()?)?, parse_ms(parts.next()?)?);
        let buckets = Buckets { duration_ms, alignment: parts.next().map_or(Some(0), parse_ms)? };
        (duration_ms > 0 && parts.next().is_none()).then_some(Compaction {
            aggregator,
            buckets,
            retention_ms,
        })
    }

    /// The key of its destination.
    pub(crate) fn key_for(&self, source: &[u8]) -> Vec<u8> {
        let mut suffix = format!("_{}_{}", self.aggregator.name().to_uppercase(), self.buckets.duration_ms);
        if self.buckets.alignment > 0 {
            suffix += &format!("_{}", self.buckets.alignment);
        }
        [source, suffix.as_bytes()].concat()
    }
}

fn parse_ms(text: &str) -> Option<u64> {
    const UNITS: [(char, u64); 5] =
        [('m', 1), ('s', 1000), ('M', 60_000), ('h', 3_600_000), ('d', 86_400_000)];
    let ms =
        UNITS.iter().find_map(|(unit, ms)| text.strip_suffix(*unit)?.parse::<u64>().ok()?.checked_mul(*ms));
    ms.filter(|ms| *ms <= Sample::TIME_MAX).or((text == "0").then_some(0))
}
