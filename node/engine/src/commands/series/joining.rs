//! Makes the reply of the series that were found by their labels, on one node or on all primaries.
//!
//! Invariant: groups are reduced in the order of their keys, so a cluster gives the digits that one server gives.

use super::query::Query;
use super::question::{Asked, Grouping, Question, Shown};
use super::rows::{begin_entry, begin_named, reply_labels, reply_row, reply_rows};
use crate::{Args, Error};
use proto::resp::Reply;
use search::parts::codec::{Reader, put_bytes, put_float, put_len};
use std::collections::{BTreeMap, BTreeSet};
use storage::value::series::{Accumulator, Aggregator, Bucket, Labels, Sample};

pub(super) struct Found {
    pub labels: Labels,
    pub rows: Vec<Sample>,
}

/// Whether the arguments of a command are in order. `name`: as it is declared.
pub fn check(name: &str, args: Args) -> Result<(), Error> {
    Question::parse(name, args).map(drop)
}

/// The reply of a command of which each primary has sent its part. `Err`: nothing was written.
pub fn join(name: &str, args: Args, parts: &[Vec<u8>], out: &mut Reply) -> Result<(), Error> {
    let (question, mut found) = (Question::parse(name, args)?, Vec::new());
    for part in parts {
        found.extend(Reader::new(part).list(read_found).map_err(crate::commands::search::error)?);
    }
    reply(&question, found, out);
    Ok(())
}

/// Nodes of different releases exchange this.
pub(super) fn write_part(found: &[Found], out: &mut Vec<u8>) {
    put_len(found.len(), out);
    for Found { labels, rows } in found {
        put_bytes(labels.key(), out);
        put_len(labels.iter().count(), out);
        labels.iter().flat_map(|(name, value)| [name, value]).for_each(|text| put_bytes(text, out));
        put_len(rows.len(), out);
        for sample in rows {
            put_len(sample.time as usize, out);
            put_float(sample.value, out);
        }
    }
}

fn read_found(reader: &mut Reader<'_>) -> search::Result<Found> {
    let labels = Labels::new(reader.bytes()?, reader.list(|reader| Ok((reader.bytes()?, reader.bytes()?)))?);
    Ok(Found {
        labels,
        rows: reader.list(|reader| Ok(Sample { time: reader.number()?, value: reader.float()? }))?,
    })
}

pub(super) fn reply(question: &Question, found: Vec<Found>, out: &mut Reply) {
    let (found, shown) = (in_order(&found), &question.shown);
    match &question.asked {
        Asked::Keys => {
            out.set(found.len());
            out.bulks(found.iter().map(|own| own.labels.key()));
        }
        Asked::Labels(wanted) => {
            let text = |(name, value)| wanted.map_or(Some(name), |wanted| (wanted == name).then_some(value));
            let texts: BTreeSet<&[u8]> =
                found.iter().flat_map(|own| own.labels.iter()).filter_map(text).collect();
            out.set(texts.len());
            out.bulks(texts.into_iter());
        }
        Asked::Last { .. } => {
            begin_named(out, found.len());
            for own in found {
                begin_series(out, &own.labels, shown, &[]);
                reply_row(out, &own.rows);
            }
        }
        Asked::Range { query, grouping: Some(grouping), .. } => {
            reply_groups(out, &found, shown, query, *grouping)
        }
        Asked::Range { query, .. } => {
            let names: Vec<&[u8]> = query.aggregators(0).iter().map(|own| own.name().as_bytes()).collect();
            begin_named(out, found.len());
            for own in found {
                begin_series(out, &own.labels, shown, &[("aggregators", &names)]);
                reply_rows(out, &own.rows, names.len().max(1));
            }
        }
    }
}

/// By their keys, each once. Keys often begin alike, so the eight bytes behind what all share decide most comparisons.
fn in_order(found: &[Found]) -> Vec<&Found> {
    let first = found.first().map_or(&[][..], |own| own.labels.key());
    let shared =
        |len, own: &Found| first[..len].iter().zip(own.labels.key()).take_while(|(a, b)| a == b).count();
    let shared = found.iter().fold(first.len(), shared);
    let head =
        |key: &[u8]| u64::from_be_bytes(std::array::from_fn(|at| key.get(shared + at).copied().unwrap_or(0)));
    let mut all: Vec<(u64, &Found)> = found.iter().map(|own| (head(own.labels.key()), own)).collect();
    let order = |a: &(u64, &Found), b: &(u64, &Found)| {
        a.0.cmp(&b.0).then_with(|| a.1.labels.key().cmp(b.1.labels.key()))
    };
    all.sort_unstable_by(order);
    all.dedup_by(|a, b| order(a, b).is_eq());
    all.into_iter().map(|(_, own)| own).collect()
}

/// All that stands before the samples. `lists`: only RESP3 has them.
fn begin_series(out: &mut Reply, labels: &Labels, shown: &Shown, lists: &[(&str, &[&[u8]])]) {
    let lists = if out.is_resp3() { lists } else { &[] };
    begin_entry(out, labels.key(), 2 + lists.len());
    let all = labels.iter().map(|(name, value)| (name, Some(value)));
    match shown {
        Shown::All => reply_labels(out, all),
        Shown::Selected(names) => {
            // Redis finds a label in any case here, and only here.
            let find = |name| {
                all.clone()
                    .find(|own| own.0 == name)
                    .or_else(|| all.clone().find(|own| own.0.eq_ignore_ascii_case(name)))
            };
            reply_labels(out, names.iter().map(|name| find(*name).unwrap_or((name, None))));
        }
    }
    for (name, texts) in lists {
        out.map(1);
        out.bulk(name.as_bytes());
        out.array(texts.len());
        out.bulks(texts.iter().copied());
    }
}

fn reply_groups(
    out: &mut Reply,
    found: &[&Found],
    shown: &Shown,
    query: &Query,
    Grouping { label, reducer }: Grouping,
) {
    let mut groups: BTreeMap<&[u8], Vec<&Found>> = BTreeMap::new();
    for (value, own) in found.iter().filter_map(|own| Some((own.labels.get(label)?, own))) {
        groups.entry(value).or_default().push(own);
    }
    begin_named(out, groups.len());
    for (value, members) in groups {
        let keys: Vec<&[u8]> = members.iter().map(|own| own.labels.key()).collect();
        let (name, sources) = (reducer.name().as_bytes(), keys.join(&b','));
        let labels = [(label, value), (b"__reducer__", name), (b"__source__", &sources)];
        let count = if out.is_resp3() && matches!(shown, Shown::All) { 1 } else { labels.len() };
        let labels = Labels::new(&[label, b"=", value].concat(), labels.into_iter().take(count));
        begin_series(out, &labels, shown, &[("reducers", &[name]), ("sources", &keys)]);
        reply_rows(out, &reduced(&members, query, reducer), 1);
    }
}

fn reduced(members: &[&Found], query: &Query, reducer: Aggregator) -> Vec<Sample> {
    let mut all: Vec<Sample> = members.iter().flat_map(|own| &own.rows).copied().collect();
    all.sort_by_key(|sample| if query.is_reverse { !sample.time } else { sample.time });
    let reduce = |samples: &[Sample]| {
        let mut accumulator = Accumulator::new(reducer, Bucket::default(), None);
        accumulator.add(samples);
        let is_unknown = reducer == Aggregator::Sum && !accumulator.has_value;
        Sample { time: samples[0].time, value: if is_unknown { f64::NAN } else { accumulator.value(None) } }
    };
    all.chunk_by(|a, b| a.time == b.time).take(query.count).map(reduce).collect()
}
