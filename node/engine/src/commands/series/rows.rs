//! Parts of replies. A row is a time with a value for each aggregator, kept as so many samples that follow each other.

use super::words::reply_value;
use crate::Error;
use crate::keys::Budget;
use proto::resp::Reply;
use storage::value::series::Sample;

/// Counts so many values of a reply: memory for them and for their text, and the time to print them.
#[inline]
pub(super) fn count_values(budget: &Budget, count: usize) -> Result<(), Error> {
    budget.take(count.saturating_mul(48))?;
    budget.spend(count * 40)
}

pub(super) fn reply_rows(out: &mut Reply, samples: &[Sample], width: usize) {
    out.array(samples.len() / width);
    out.reserve(samples.len() * 28);
    samples.chunks_exact(width).for_each(|row| reply_row(out, row));
}

/// An empty row is an empty array.
#[inline]
pub(super) fn reply_row(out: &mut Reply, row: &[Sample]) {
    let Some(first) = row.first() else { return out.array(0) };
    out.array(1 + row.len());
    out.int(first.time as i64);
    row.iter().for_each(|sample| reply_value(out, sample.value));
}

/// Begins so many things with names: a map in RESP3, and in RESP2 an array of arrays that begin with the name.
pub(super) fn begin_named(out: &mut Reply, count: usize) {
    if out.is_resp3() { out.map(count) } else { out.array(count) }
}

/// Begins one of them, which has so many parts.
pub(super) fn begin_entry(out: &mut Reply, name: &[u8], parts: usize) {
    if out.is_resp3() {
        out.bulk(name);
        out.array(parts);
    } else {
        out.array(1 + parts);
        out.bulk(name);
    }
}

pub(super) fn reply_labels<'a>(
    out: &mut Reply,
    labels: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone,
) {
    begin_named(out, labels.clone().count());
    for (name, value) in labels {
        if !out.is_resp3() {
            out.array(2);
        }
        out.bulk(name);
        match value {
            Some(value) => out.bulk(value),
            None => out.null(),
        }
    }
}
