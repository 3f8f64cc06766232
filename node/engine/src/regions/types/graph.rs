//! A graph is one item, so the later write of its key wins. Queries write it in its home region only.
//!
//! The value is a byte for its form, a mark of eight bytes, and then the payload of DUMP or the steps of a [`Trail`] that end at this mark.
//! A receiver to whose graph the steps do not fit, or that would take long over one, refuses the batch. That ends the link, and the next
//! one sends the payload.

use super::super::Regions;
use super::super::trail::{self, Trail};
use super::whole::FORMAT;
use super::{Change, Item, Rule, kind_of};
use crate::commands::graph::attached::Attached;
use crate::commands::graph::meter::{Memory, Timer};
use crate::commands::graph::swap;
use crate::keys::Keys;
use crate::settings::notify;
use crate::{Error, Settings};
use graph::draft::{self, Commit};
use proto::Slot;
use regions::{Batch, SentItem, SentRecords};
use std::cell::Cell;
use std::collections::BTreeMap;
use storage::rdb::{dump, restore};
use storage::value::property_graph::PropertyGraph;
use storage::{Collection, Kind, Scale, Value, ValueRef};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

const PAYLOAD: u8 = 0;
const STEPS: u8 = 1;
/// Of a graph without a trail.
const NO_MARK: u64 = 0;
/// A smaller graph is always sent whole. Choice: its payload fits into a few packets.
const TRAILED_BYTES_MIN: usize = 16 << 10;

const OTHER_GRAPH: Error =
    Error::text("TRYAGAIN A graph is not as its changes expect, and has to be sent whole");
const LONG_STEP: Error = Error::text("TRYAGAIN A graph takes long to change, and has to be sent whole");

pub(super) struct PropertyGraphs;

/// A graph of a batch, which is ready to be put at its key.
pub(in crate::regions) enum Arrival {
    Whole(Value),
    Steps(Vec<Commit>),
}

pub(in crate::regions) type Arrivals = BTreeMap<Vec<u8>, Arrival>;

/// The value for the next batch of a link.
pub(in crate::regions) fn to_send(
    value: ValueRef<'_>,
    key: &[u8],
    link: u64,
    scale: Scale,
) -> Option<Vec<u8>> {
    let graph = PropertyGraph::of(value)?;
    // RENAME takes the trail along.
    let link = xxh3_64_with_seed(key, link);
    let known = Attached::find(graph)
        .and_then(|mut attached| attached.trail.as_mut().map(|trail| (trail.mark, trail.take(link))));
    if let Some((mark, Some(steps))) = known {
        return Some(join(STEPS, mark, &steps));
    }
    let (payload, mut mark) = (dump(value, &FORMAT), known.map_or(NO_MARK, |(mark, _)| mark));
    if mark == NO_MARK && graph.version().heap_bytes() >= scale.of(TRAILED_BYTES_MIN) {
        mark = xxh3_64(&payload);
        Attached::of(graph).trail.insert(Trail::new(mark)).take(link);
    }
    Some(join(PAYLOAD, mark, &payload))
}

/// The value for a resync.
pub(in crate::regions) fn whole(value: ValueRef<'_>) -> Vec<u8> {
    join(PAYLOAD, NO_MARK, &dump(value, &FORMAT))
}

fn join(form: u8, mark: u64, rest: &[u8]) -> Vec<u8> {
    [&[form], &mark.to_le_bytes()[..], rest].concat()
}

/// Checks the graphs of a valid resync, so that its merge cannot fail.
pub(in crate::regions) fn admit_resync(keys: &mut Keys<'_>, records: SentRecords<'_>) -> Result<(), Error> {
    for item in records.items().filter(|item| item.kind == kind_of(Kind::PropertyGraph)) {
        swap::admit(keys)?;
        match item.value {
            Some(value @ [PAYLOAD, ..]) => drop(arrival(keys, b"", value)?),
            Some(_) => return Err(super::super::receive::DAMAGED),
            None => {}
        }
    }
    Ok(())
}

fn parts(value: &[u8]) -> Option<(u8, u64, &[u8])> {
    let (&[form @ (PAYLOAD | STEPS), ref mark @ ..], rest) = value.split_first_chunk::<9>()? else {
        return None;
    };
    Some((form, u64::from_le_bytes(*mark), rest))
}

/// Builds the graphs of a valid batch, so that its merge cannot fail. Nothing changes.
pub(in crate::regions) fn arrivals(
    keys: &mut Keys<'_>,
    regions: &Regions,
    slot: Slot,
    batch: &Batch,
) -> Result<Arrivals, Error> {
    let kind = kind_of(Kind::PropertyGraph);
    if batch.items().all(|item| item.kind != kind) {
        return Ok(Arrivals::new());
    }
    swap::admit(keys)?;
    let me = regions.members().me;
    let news = regions.cell_to_use(slot).open().0.ledger.new_values(me, batch, kind);
    super::super::receive::as_replayed(keys, |keys| {
        news.into_iter().map(|(key, value)| Ok((key.to_vec(), arrival(keys, key, value)?))).collect()
    })
}

fn arrival(keys: &mut Keys<'_>, key: &[u8], value: &[u8]) -> Result<Arrival, Error> {
    let ((form, mark, rest), budget) = (parts(value).expect("it was checked"), keys.budget());
    if form == PAYLOAD {
        let damaged = || super::super::receive::DAMAGED;
        let value = restore(rest, &keys.settings.thresholds).map_err(|_| damaged())?;
        let graph = PropertyGraph::of(value.as_ref()).ok_or_else(damaged)?;
        if mark != NO_MARK {
            Attached::of(graph).trail = Some(Trail::new(mark));
        }
        return Ok(Arrival::Whole(value));
    }
    let graph = keys.stored(key).and_then(|entry| PropertyGraph::of(entry.value())).ok_or(OTHER_GRAPH)?;
    let own = Attached::find(graph).and_then(|attached| Some(attached.trail.as_ref()?.mark));
    let steps = own.and_then(|own| trail::between(own, mark, rest)).ok_or(OTHER_GRAPH)?;
    let left_ns = Cell::new(0usize);
    let mut check = |ns, _| {
        left_ns.set(left_ns.get().checked_sub(ns).ok_or(LONG_STEP)?);
        budget.spend(ns)
    };
    // One meter for all steps: it reports whole slices of work only, and most steps are shorter.
    Timer::default().meter(None, Memory::alone(usize::MAX), &mut check, |work| {
        let mut commits: Vec<Commit> = Vec::new();
        for effects in steps {
            let version = commits.last().map_or(graph.version(), |last| &last.version);
            left_ns.set(step_ns_max(version.heap_bytes(), effects.iter().map(|bytes| bytes.len()).sum()));
            let commit = draft::apply(version, version.serial(), &effects, work)?;
            commits.push(Commit { effects: effects.into_iter().map(Vec::from).collect(), ..commit });
        }
        Ok(Arrival::Steps(commits))
    })
}

/// The work that a step may take while its slot and its link wait. A few bytes can ask for a vector index that takes minutes to build,
/// and the payload brings it ready-made.
fn step_ns_max(graph_bytes: usize, step_bytes: usize) -> usize {
    /// Choices: a new link, unpacking the whole graph, and more than adding vectors to an index takes.
    const LINK_NS: usize = 100_000_000;
    const NS_OF_GRAPH_BYTE: usize = 10;
    const NS_OF_STEP_BYTE: usize = 10_000;
    LINK_NS + NS_OF_GRAPH_BYTE * graph_bytes + NS_OF_STEP_BYTE * step_bytes
}

impl Rule for PropertyGraphs {
    fn is_collection(&self) -> bool {
        false
    }
    fn has_named_items(&self) -> bool {
        false
    }
    /// For a merge, which only sets it again if it wins. Links ask [`to_send`].
    fn get(&self, _value: ValueRef<'_>, _item: &Item<'_>) -> Option<Vec<u8>> {
        Some(Vec::new())
    }
    fn is_valid(&self, item: &SentItem<'_>, _settings: &Settings) -> bool {
        !item.is_counter && item.value.is_none_or(|value| parts(value).is_some())
    }
    fn set(&self, change: &mut Change<'_, '_>, key: &[u8], _name: &[u8], value: &[u8]) {
        let Some((_, _, payload)) = parts(value) else { return };
        let arrival = match change.is_resync {
            true => Some(arrival(change.keys, key, value).expect("it was checked, or was dumped here")),
            false => change.graphs.remove(key),
        };
        match arrival {
            Some(Arrival::Whole(value)) => {
                let expiry_ms = change.keys.stored(key).and_then(|entry| entry.expire_ms());
                let at = expiry_ms.unwrap_or(0).to_string();
                change.replay(&[b"RESTORE", key, at.as_bytes(), payload, b"REPLACE", b"ABSTTL"]);
                change.keys.store(key, value, expiry_ms);
                change.keys.changed(key, notify::GENERIC, "restore");
            }
            Some(Arrival::Steps(commits)) => {
                for commit in commits {
                    let effects = Vec::from_iter(commit.effects.iter().map(Vec::as_slice));
                    swap::as_command(key, commit.serial, &effects, |args| change.replay(args));
                    swap::swap(change.keys, key, &commit, &effects).expect("the key is of this type");
                }
            }
            None => {}
        }
    }
}
