//! The definitions of indexes, aliases and dictionaries that all regions share.
//!
//! They are hidden items of one slot, [`SLOT`], so they reach its replicas, files and next owner. Each has a time, and the later one
//! wins. The slot's primary compares them with what its region has, in both directions. A removed definition keeps its name and time.

use super::Regions;
use super::receive::{BASE, addressed};
use super::record::conclude;
use crate::execute::command_context::Cx;
use crate::execute::propagate::{Cause, propagate};
use crate::spec::{Arg, Command, Handler};
use crate::{Engine, Error, Unit};
use proto::{Slot, WallMs};
use regions::{HiddenItems, Region};
use search::definitions::{Defined, Definitions};
use std::collections::BTreeSet;
use storage::SlotGuard;

pub const SLOT: Slot = Slot::new(0).expect("a slot");

/// The items stand under this key, which is of another slot and so no client's. A value is the time in eight bytes, the highest first,
/// the region, and the text. That is empty for a removal.
const SHARED: &[u8] = b"definitions";
const HEAD_BYTES: usize = 9;
/// Under this key stands what this region had at the last comparison, behind its id: a region that joins gets a copy of it.
const KNOWN: &[u8] = b"definitions here";

pub const DEFINE: Command = Command {
    name: "define",
    summary: "An internal command: the definitions of indexes in another region.",
    arity: -6,
    args: &[Arg::key("slot-tag", 0), Arg::string("region-id"), Arg::string("name-and-value").multiple()],
    run: Handler::Keys(define),
    ..BASE
};

fn name_of(defined: &Defined) -> Vec<u8> {
    match defined {
        Defined::Index(name) => [b"i", &name[..]].concat(),
        Defined::Alias(name) => [b"a", &name[..]].concat(),
        Defined::Dictionary(name) => [b"d", &name[..]].concat(),
    }
}

fn defined_of(name: &[u8]) -> Option<Defined> {
    match name.split_first()? {
        (b'i', name) => Some(Defined::Index(name.into())),
        (b'a', name) => Some(Defined::Alias(name.into())),
        (b'd', name) => Some(Defined::Dictionary(name.into())),
        _ => None,
    }
}

/// Names and values, as DEFINE takes them.
pub fn shared(regions: &Regions) -> Vec<Vec<u8>> {
    let cell = regions.cell(SLOT);
    let items = cell.ledger.iter().flat_map(|own| own.extras.hidden.with_prefix(SHARED, b""));
    items.flat_map(|(name, value)| [name.to_vec(), value.to_vec()]).collect()
}

fn define(cx: &mut Cx) -> Result<(), Error> {
    let ((regions, slot), pairs) = (addressed(cx)?, cx.args[4..].chunks(2));
    let is_valid = |pair: &[&[u8]]| matches!(pair, [name, value] if defined_of(name).is_some() && value.len() >= HEAD_BYTES);
    if slot != SLOT || regions.is_unfilled(slot) || !pairs.clone().all(is_valid) {
        return Err(Error::Syntax);
    }
    let mut cell = regions.cell_to_use(slot);
    let own = cell.open().0;
    for pair in pairs {
        if own.extras.hidden.get(SHARED, pair[0]) < Some(pair[1]) {
            own.extras.hidden.set(SHARED, pair[0], Some(pair[1]));
        }
    }
    conclude(regions, &regions.members(), slot, own, &mut cx.keys.unit, Some(&mut Vec::new()));
    cx.replay_nothing();
    cx.out.ok();
    Ok(())
}

/// Notes what has changed in this region, which `has` these definitions now. Returns those that it is to have. `guard`: of [`SLOT`].
pub fn compare(
    engine: &Engine,
    regions: &Regions,
    guard: &SlotGuard<'_>,
    has: &Definitions,
    now: WallMs,
) -> Definitions {
    assert_eq!(guard.slot(), SLOT);
    let (members, id, mut unit) = (regions.members(), regions.id().to_be_bytes(), Unit::default());
    let mut cell = regions.cell_to_use(SLOT);
    let own = cell.open().0;
    let hidden = &mut own.extras.hidden;
    let known = hidden.with_prefix(KNOWN, &id).map(|(name, _)| &name[id.len()..]);
    let names = hidden.with_prefix(SHARED, b"").map(|(name, _)| name).chain(known).filter_map(defined_of);
    let mut wanted = Definitions::new();
    for defined in names.chain(has.keys().cloned()).collect::<BTreeSet<_>>() {
        let (name, text) = (name_of(&defined), has.get(&defined).map(Vec::as_slice));
        let known_name = [&id, &name[..]].concat();
        if hidden.get(KNOWN, &known_name) != text {
            hidden.set(KNOWN, &known_name, text);
            if text_of(hidden, &name) != text {
                write(hidden, &name, text, members.me, now);
            }
        }
        wanted.extend(text_of(hidden, &name).map(|text| (defined, text.to_vec())));
    }
    conclude(regions, &members, SLOT, own, &mut unit, Some(&mut Vec::new()));
    if !unit.is_empty() {
        propagate(engine, Some(SLOT), &unit, Cause::Command);
    }
    wanted
}

fn text_of<'a>(hidden: &'a HiddenItems, name: &[u8]) -> Option<&'a [u8]> {
    hidden.get(SHARED, name)?.get(HEAD_BYTES..).filter(|text| !text.is_empty())
}

/// It is later than what it replaces, whatever the clock says.
fn write(hidden: &mut HiddenItems, name: &[u8], text: Option<&[u8]>, me: Region, now: WallMs) {
    let before =
        hidden.get(SHARED, name).and_then(<[u8]>::first_chunk).map_or(0, |time| u64::from_be_bytes(*time));
    let time = (now.0.max(0) as u64).max(before.saturating_add(1));
    hidden.set(
        SHARED,
        name,
        Some(&[&time.to_be_bytes()[..], &[me.number()], text.unwrap_or_default()].concat()),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_client_has_their_keys_in_that_slot() {
        assert!([SHARED, KNOWN].iter().all(|key| Slot::of_key(key) != SLOT));
    }
}
