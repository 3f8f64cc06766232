//! The definitions of indexes, aliases and dictionaries that all regions share.
//!
//! They are hidden items of one slot, [`SLOT`], so they reach its replicas, files and next owner. Each has a time, and the later one
//! wins. The slot's primary compares them with what its region has, in both directions. A removed definition keeps its name and time.
//!
//! Only the region whose definition has won knows what it had seen. So it counts the conflict, and the loser keeps sending its definition.

use super::Regions;
use super::receive::{BASE, addressed};
use super::record::conclude;
use crate::execute::command_context::Cx;
use crate::execute::propagate::{Cause, propagate};
use crate::spec::{Arg, Command, Handler};
use crate::{Engine, Error, Unit};
use proto::{Slot, WallMs};
use regions::{Conflict, HiddenItems, Received, Region, Stamp};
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
/// The last definition of this region that another region's has replaced.
const REPLACED: &[u8] = b"definitions replaced";
/// The time and region of the latest foreign definition that this region has replaced, or has counted as a conflict. Empty: none.
const SEEN: &[u8] = b"definitions seen";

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
    let hidden = cell.ledger.iter().map(|own| &own.extras.hidden);
    let items = hidden.flat_map(|own| own.with_prefix(SHARED, b"").chain(own.with_prefix(REPLACED, b"")));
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
    let (members, mut received) = (regions.members(), Received::default());
    for pair in pairs {
        received.conflicts.extend(merge(&mut own.extras.hidden, pair[0], pair[1], members.me));
    }
    conclude(regions, &members, slot, own, &mut cx.keys.unit, Some(&mut Vec::new()));
    regions.count(received, WallMs(cx.keys.now_ms));
    cx.replay_nothing();
    cx.out.ok();
    Ok(())
}

/// Takes another region's value if it is the later one. Returns a conflict if it has lost against one of this region that had not seen it.
fn merge(hidden: &mut HiddenItems, name: &[u8], value: &[u8], me: Region) -> Option<Conflict> {
    let own = hidden.get(SHARED, name).filter(|own| stamp_of(own).is_some_and(|own| own.region() == me));
    let own = own.map(<[u8]>::to_vec);
    if hidden.get(SHARED, name) < Some(value) {
        hidden.set(SHARED, name, Some(value));
        if own.is_some() {
            hidden.set(REPLACED, name, own.as_deref());
        }
        return None;
    }
    let (own, loser) = (own?, stamp_of(value)?);
    let (head, text) = value.split_at(HEAD_BYTES);
    // A release that notes nothing here may have seen it.
    if loser.region() == me || hidden.get(SEEN, name)? >= head || own[HEAD_BYTES..] == *text {
        return None;
    }
    hidden.set(SEEN, name, Some(head));
    Some(conflict(name, stamp_of(&own)?, loser))
}

fn conflict(name: &[u8], winner: Stamp, loser: Stamp) -> Conflict {
    Conflict { key: name[1..].to_vec(), name: Some(b"definition".to_vec()), winner, loser }
}

fn stamp_of(value: &[u8]) -> Option<Stamp> {
    let (time, rest) = value.split_first_chunk()?;
    Some(Stamp::at(WallMs(i64::from_be_bytes(*time)), Region::new(*rest.first()?)?))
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
    let (mut wanted, mut received) = (Definitions::new(), Received::default());
    for defined in names.chain(has.keys().cloned()).collect::<BTreeSet<_>>() {
        let (name, text) = (name_of(&defined), has.get(&defined).map(Vec::as_slice));
        let known_name = [&id, &name[..]].concat();
        if hidden.get(KNOWN, &known_name) != text {
            // Another region's definition may have arrived, and not have been carried out yet.
            let is_unseen = text_of(hidden, &name) != hidden.get(KNOWN, &known_name);
            hidden.set(KNOWN, &known_name, text);
            if text_of(hidden, &name) != text {
                let loser = hidden.get(SHARED, &name).and_then(stamp_of).filter(|_| is_unseen);
                write(hidden, &name, text, members.me, now);
                received
                    .conflicts
                    .extend(loser.map(|loser| conflict(&name, Stamp::at(now, members.me), loser)));
            }
        }
        wanted.extend(text_of(hidden, &name).map(|text| (defined, text.to_vec())));
    }
    conclude(regions, &members, SLOT, own, &mut unit, Some(&mut Vec::new()));
    regions.count(received, now);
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
    match hidden.get(SHARED, name) {
        Some(own) if stamp_of(own).is_some_and(|own| own.region() == me) => {}
        other => {
            let seen = other.and_then(|other| other.get(..HEAD_BYTES)).unwrap_or_default().to_vec();
            hidden.set(SEEN, name, Some(&seen));
        }
    }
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
        assert!([SHARED, KNOWN, REPLACED, SEEN].iter().all(|key| Slot::of_key(key) != SLOT));
    }

    /// What two regions have of the definitions, and the conflicts that each has counted.
    #[derive(Default)]
    struct Pair([(HiddenItems, usize); 2]);

    impl Pair {
        fn write(&mut self, at: u8, text: &[u8], time: i64) {
            write(
                &mut self.0[usize::from(at)].0,
                b"iname",
                Some(text),
                Region::new(at).unwrap(),
                WallMs(time),
            );
        }
        fn send(&mut self, from: u8) {
            let values = [SHARED, REPLACED]
                .map(|key| self.0[usize::from(from)].0.get(key, b"iname").map(<[u8]>::to_vec));
            let (hidden, conflicts) = &mut self.0[usize::from(1 - from)];
            for value in values.iter().flatten() {
                *conflicts += merge(hidden, b"iname", value, Region::new(1 - from).unwrap()).iter().count();
            }
        }
        fn conflicts(&self) -> [usize; 2] {
            assert_eq!(text_of(&self.0[0].0, b"iname"), text_of(&self.0[1].0, b"iname"));
            [self.0[0].1, self.0[1].1]
        }
    }

    #[test]
    fn a_definition_that_loses_unseen_is_counted_once_whoever_sends_first() {
        for first in [0, 1] {
            let mut pair = Pair::default();
            pair.write(0, b"early", 1000);
            pair.write(1, b"late", 2000);
            pair.write(1, b"later", 3000);
            for turn in 0..6 {
                pair.send((first + turn) % 2);
            }
            assert_eq!(pair.conflicts(), [0, 1]);
        }
    }

    #[test]
    fn a_definition_that_was_seen_or_is_equal_is_no_conflict() {
        let mut pair = Pair::default();
        for (at, text, time) in
            [(0, "a", 1000), (1, "b", 2000), (1, "c", 2500), (0, "d", 500), (1, "e", 4000)]
        {
            pair.write(at, text.as_bytes(), time);
            pair.send(at);
            pair.send(1 - at);
        }
        pair.write(0, b"same", 5000);
        pair.write(1, b"same", 6000);
        for from in [0, 1, 0, 1] {
            pair.send(from);
        }
        assert_eq!(pair.conflicts(), [0, 0]);
    }
}
