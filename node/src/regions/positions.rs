//! REGION POSITIONS: what a primary tells a new link of each of its slots.

use super::directory::{each_slot, own_slots};
use super::hello::{read_ranges, write_ranges};
use crate::env::Env;
use crate::shared::Shared;
use engine::regions::SlotSet;
use engine::regions::losses::Stage;
use proto::resp::{Reply, Value};
use proto::{Slot, SlotRange};
use regions::{Positions, Region, Registry};
use std::collections::BTreeMap;

/// The reply.
pub struct Told {
    /// The region from which it wants the keys of slots that are not filled.
    pub source: Option<Region>,
    /// `None`: the slot is not filled.
    pub slots: BTreeMap<Slot, Option<Positions>>,
}

/// The number of the source or -1, and a string. That has for each slot two bytes of its number, one of a length, and its positions.
pub fn write<E: Env>(shared: &Shared<E>, registry: &Registry, sender: Region, out: &mut Reply) {
    out.array(2);
    write_both(shared, registry, sender, out);
}

/// As [`write`], with two more parts: the ranges of the lost slots that the sender is to fill, and whether this node may lack evicted keys.
pub(crate) fn write_with_losses<E: Env>(
    shared: &Shared<E>,
    registry: &Registry,
    sender: Region,
    out: &mut Reply,
) {
    let handed_in = shared.regions.data.losses.at(Stage::HandedIn);
    let wanted = SlotRange::compact(
        handed_in.iter().filter(|(_, source, _)| *source == sender).map(|(slot, ..)| *slot),
    );
    out.array(4);
    write_both(shared, registry, sender, out);
    out.array(2 * wanted.len());
    write_ranges(&wanted, out);
    out.int(super::caches::is_partial(shared).into());
}

/// The third part of [`write_with_losses`].
pub(super) fn wanted(reply: &Value) -> SlotSet {
    let ranges = || read_ranges(reply.as_list()?.get(2)?.as_list()?);
    each_slot(&ranges().unwrap_or_default()).collect()
}

/// Its fourth part.
pub(super) fn is_partial(reply: &Value) -> bool {
    reply.as_list().and_then(|parts| parts.get(3)?.as_int()) == Some(1)
}

fn write_both<E: Env>(shared: &Shared<E>, registry: &Registry, sender: Region, out: &mut Reply) {
    let (mut all, mut own) = (Vec::new(), Vec::new());
    for slot in each_slot(&own_slots(shared)) {
        own.clear();
        shared.regions.data.positions(slot, sender).inspect(|positions| positions.encode(&mut own));
        all.extend_from_slice(&slot.number().to_be_bytes());
        all.push(own.len().try_into().expect("sixteen stamps and a report"));
        all.extend_from_slice(&own);
    }
    out.int(registry.source().map_or(-1, |source| source.number().into()));
    out.bulk(&all);
}

pub fn read(reply: &Value) -> Option<Told> {
    let [source, all, ..] = reply.as_list()? else { return None };
    let (mut rest, mut slots) = (all.as_bytes()?, BTreeMap::new());
    while !rest.is_empty() {
        let ([high, low, len], behind) = rest.split_first_chunk()?;
        let (own, behind) = behind.split_at_checked(usize::from(*len))?;
        let positions = if own.is_empty() { None } else { Some(Positions::decode(own).ok()?) };
        slots.insert(Slot::new(u16::from_be_bytes([*high, *low]))?, positions);
        rest = behind;
    }
    Some(Told { source: u8::try_from(source.as_int()?).ok().and_then(Region::new), slots })
}
