//! CLUSTER SLOT-STATS: how many keys the slots of this node have, and what they take. Keys are counted. Time and bytes on the
//! network are estimated from samples of commands, and memory is what the last walk through all keys has found: so counting costs
//! commands nothing.

use super::{Outcome, slot_arg, view};
use crate::env::Env;
use crate::observe::census::SlotBytes;
use crate::worker::host::HostCx;
use engine::{Error, HostOutcome};
use proto::{Slot, SlotRange};
use std::sync::atomic::Ordering;

/// The fields of each slot, as Valkey and Redis name them.
const FIELDS: [&str; 5] = ["key-count", "cpu-usec", "network-bytes-in", "network-bytes-out", "memory-bytes"];

/// A slot with the values of [`FIELDS`]. `None`: not known yet.
type Row = (Slot, [Option<u64>; FIELDS.len()]);

/// Which slots are shown, in which order.
enum Filter {
    Range(SlotRange),
    /// Those with most of a field, or least, first.
    Order {
        field: usize,
        limit: usize,
        is_ascending: bool,
    },
}

pub fn run<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let view = view(cx)?;
    let filter = parse(cx)?;
    let ranges = view.node(&view.my_primary()).map_or(&[][..], |primary| &primary.slots);
    let asked = |range: &SlotRange| match filter {
        Filter::Range(asked) => SlotRange::new(range.first.max(asked.first), range.last.min(asked.last)),
        Filter::Order { .. } => Some(*range),
    };
    let mut rows = rows(cx, ranges.iter().filter_map(asked).flat_map(|range| range.iter()).collect());
    if let Filter::Order { field, limit, is_ascending } = filter {
        let value = |row: &Row| row.1[field].unwrap_or(0);
        rows.sort_by_key(|row| if is_ascending { value(row) } else { u64::MAX - value(row) });
        rows.truncate(limit);
    }
    cx.out.array(rows.len());
    let names = FIELDS.map(|name| format!("${}\r\n{name}\r\n", name.len()));
    for (slot, values) in &rows {
        cx.out.array(2);
        cx.out.int(slot.number().into());
        cx.out.map(values.iter().flatten().count());
        for (name, value) in names.iter().zip(values) {
            if let Some(value) = value {
                cx.out.raw(name.as_bytes());
                cx.out.int(*value as i64);
            }
        }
    }
    Ok(HostOutcome::Done)
}

fn rows<E: Env>(cx: &HostCx<E>, slots: Vec<Slot>) -> Vec<Row> {
    let shared = cx.shared();
    let ticks_per_us = shared.counters.ticks_per_us.load(Ordering::Relaxed).max(1);
    let used: Vec<_> = {
        let totals = &shared.observe.samples.lock().slot_totals;
        slots.iter().map(|slot| totals.get(slot.index()).copied().unwrap_or_default()).collect()
    };
    let numbers = || slots.iter().map(|slot| slot.index());
    let memory =
        SlotBytes::within(shared, numbers().min().unwrap_or(0)..numbers().max().map_or(0, |last| last + 1));
    let row = |(at, slot): (usize, Slot)| {
        let (keys, used) = (shared.engine.keyspace.slot_len_of_all(slot), used[at]);
        let memory = memory.as_ref().and_then(|bytes| bytes.of_slot(slot, keys));
        let counted = [keys, used.ticks / ticks_per_us, used.received, used.sent].map(Some);
        let [keys, time, received, sent] = counted;
        (slot, [keys, time, received, sent, memory])
    };
    slots.into_iter().enumerate().map(row).collect()
}

fn parse<E: Env>(cx: &HostCx<E>) -> Result<Filter, Error> {
    if cx.is_word(2, "SLOTSRANGE") {
        if cx.args.len() != 5 {
            return Err(Error::Syntax);
        }
        let (first, last) = (slot_arg(cx, 3)?, slot_arg(cx, 4)?);
        let range = SlotRange::new(first, last).ok_or_else(|| {
            let (first, last) = (first.number(), last.number());
            Error::err(&format!("Start slot number {first} is greater than end slot number {last}"))
        });
        return range.map(Filter::Range);
    }
    if !cx.is_word(2, "ORDERBY") {
        return Err(Error::Syntax);
    }
    let Some(field) = FIELDS.iter().position(|name| cx.is_word(3, name)) else {
        return Err(Error::text("ERR Unrecognized sort metric for ORDERBY."));
    };
    let (mut limit, mut is_ascending, mut i) = (Slot::COUNT, false, 4);
    while i < cx.args.len() {
        if cx.is_word(i, "LIMIT") && i + 1 < cx.args.len() {
            i += 1;
            let is_legal = |n: &i64| (1..=Slot::COUNT as i64).contains(n);
            let number = engine::text::number::parse_i64(cx.args[i]).filter(is_legal);
            limit = number.ok_or(Error::text(
                "ERR Limit has to lie in between 1 and 16384 (maximum number of slots).",
            ))? as usize;
        } else if cx.is_word(i, "ASC") || cx.is_word(i, "DESC") {
            is_ascending = cx.is_word(i, "ASC");
        } else {
            return Err(Error::Syntax);
        }
        i += 1;
    }
    Ok(Filter::Order { field, limit, is_ascending })
}
