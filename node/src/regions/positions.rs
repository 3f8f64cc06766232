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

/// In the place of a length: four bytes of it follow. Only slots with writers need that.
const LONG: u8 = u8::MAX;

/// The number of the source or -1, and a string. That has for each slot two bytes of its number, one of a length, and its positions.
pub fn write<E: Env>(shared: &Shared<E>, registry: &Registry, sender: Region, out: &mut Reply) {
    out.array(2);
    write_both(shared, registry, (sender, &own_slots(shared)), out);
}

/// As [`write`], with two more parts: the ranges of the lost slots that the sender is to fill, and whether this node may lack evicted keys.
/// `asked`: `None` for all slots of this node.
pub(crate) fn write_with_losses<E: Env>(
    shared: &Shared<E>,
    registry: &Registry,
    (sender, asked): (Region, Option<&SlotSet>),
    out: &mut Reply,
) {
    let handed_in = shared.regions.data.losses.at(Stage::HandedIn);
    let wanted = SlotRange::compact(
        handed_in.iter().filter(|(_, source, _)| *source == sender).map(|(slot, ..)| *slot),
    );
    let own = own_slots(shared);
    let is_own = |slot: &Slot| own.iter().any(|range| range.contains(*slot));
    let slots = asked.map_or_else(|| own.clone(), |asked| SlotRange::compact(asked.iter().filter(is_own)));
    out.array(4);
    write_both(shared, registry, (sender, &slots), out);
    out.array(2 * wanted.len());
    write_ranges(&wanted, out);
    // It takes a look at all slots, and only `older/` needs it.
    out.int((asked.is_none() && super::caches::is_partial(shared)).into());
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

fn write_both<E: Env>(
    shared: &Shared<E>,
    registry: &Registry,
    (sender, slots): (Region, &[SlotRange]),
    out: &mut Reply,
) {
    let (mut all, mut own) = (Vec::new(), Vec::new());
    for slot in each_slot(slots) {
        own.clear();
        shared.regions.data.positions(slot, sender).inspect(|positions| positions.encode(&mut own));
        all.extend_from_slice(&slot.number().to_be_bytes());
        all.push(own.len().min(LONG.into()) as u8);
        if own.len() >= LONG.into() {
            all.extend_from_slice(&(own.len() as u32).to_be_bytes());
        }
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
        let (len, behind) = match *len {
            LONG => {
                behind.split_first_chunk().map(|(len, behind)| (u32::from_be_bytes(*len) as usize, behind))?
            }
            short => (short.into(), behind),
        };
        let (own, behind) = behind.split_at_checked(len)?;
        let positions = if own.is_empty() { None } else { Some(Positions::decode(own).ok()?) };
        slots.insert(Slot::new(u16::from_be_bytes([*high, *low]))?, positions);
        rest = behind;
    }
    Some(Told { source: u8::try_from(source.as_int()?).ok().and_then(Region::new), slots })
}

/// Slots as one argument: four bytes for each range.
pub(crate) fn pack(slots: impl Iterator<Item = Slot>) -> Vec<u8> {
    let bounds = SlotRange::compact(slots).into_iter().flat_map(|range| [range.first, range.last]);
    bounds.flat_map(|slot| slot.number().to_be_bytes()).collect()
}

pub(crate) fn unpack(bytes: &[u8]) -> Option<SlotSet> {
    let ((ranges, rest), mut slots) = (bytes.as_chunks(), SlotSet::default());
    for [a, b, c, d] in ranges.iter().copied() {
        let [first, last] = [[a, b], [c, d]].map(|number| Slot::new(u16::from_be_bytes(number)));
        slots.insert_range(SlotRange::new(first?, last?)?);
    }
    rest.is_empty().then_some(slots)
}
