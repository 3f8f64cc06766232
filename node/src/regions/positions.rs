//! REGION POSITIONS: what a primary tells a new link of each of its slots.

use super::directory::{each_slot, own_slots};
use crate::env::Env;
use crate::shared::Shared;
use proto::Slot;
use proto::resp::{Reply, Value};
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
    let (mut all, mut own) = (Vec::new(), Vec::new());
    for slot in each_slot(&own_slots(shared)) {
        own.clear();
        shared.regions.data.positions(slot, sender).inspect(|positions| positions.encode(&mut own));
        all.extend_from_slice(&slot.number().to_be_bytes());
        all.push(own.len().try_into().expect("sixteen stamps and a report"));
        all.extend_from_slice(&own);
    }
    out.array(2);
    out.int(registry.source().map_or(-1, |source| source.number().into()));
    out.bulk(&all);
}

pub fn read(reply: &Value) -> Option<Told> {
    let [source, all] = reply.as_list()? else { return None };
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
