//! Digests of slots for a comparison between two regions, and the reply to REGION DIGEST.
//!
//! Keys with changes on their way are left out on both sides. The two nodes name them to each other by hash.
//!
//! Invariant: a digest is given only for a slot that this node had whole, as its primary, before and after it was read.

use super::directory::{is_serving, own_slots};
use crate::env::Env;
use crate::shared::Shared;
use crate::verify::reader::{ATTEMPTS, Cursor, Reader};
use engine::Error;
use proto::resp::{Reply, Value};
use proto::{Slot, SlotRange};
use std::collections::BTreeSet;
use std::time::Duration;
use storage::digest::Digest;
use xxhash_rust::xxh3::xxh3_64;

/// After this time no further slot is begun. Choice: far below the silence that ends a connection.
const READ_TIME_MAX: Duration = Duration::from_millis(100);

const NOT_WHOLE: Error =
    Error::text("TRYAGAIN This node is not the primary of these slots, or lacks their keys");

/// The hashes of the keys that a comparison leaves out.
#[derive(Clone, Default)]
pub(crate) struct Skipped(BTreeSet<u64>);

/// Of the first slots of a range, and of one at least.
pub(crate) struct SlotDigests {
    pub digests: Vec<u128>,
    pub skipped: Skipped,
}

impl Skipped {
    /// Adds the keys of a slot that have changes on their way, or that only this region has evicted.
    pub fn add_unsettled<E: Env>(&mut self, shared: &Shared<E>, slot: Slot) {
        self.0.extend(shared.regions.data.unsettled_keys(slot).iter().map(|key| xxh3_64(key)));
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        self.0.iter().flat_map(|hash| hash.to_be_bytes()).collect()
    }

    pub fn from_bytes(bytes: &[u8]) -> Option<Skipped> {
        let (hashes, []) = bytes.as_chunks() else { return None };
        Some(Skipped(hashes.iter().copied().map(u64::from_be_bytes).collect()))
    }
}

impl SlotDigests {
    /// For the node that answers: it also leaves out its own unsettled keys. Blocks.
    pub fn answer<E: Env>(
        shared: &Shared<E>,
        slots: SlotRange,
        skipped: Skipped,
    ) -> Result<SlotDigests, Error> {
        let began = shared.env.now().mono;
        let mut answer = SlotDigests { digests: Vec::new(), skipped };
        let mut reader = Reader::new(shared, ATTEMPTS);
        for slot in slots.iter() {
            answer.skipped.add_unsettled(shared, slot);
            answer.digests.push(of_slot(shared, &mut reader, slot, &answer.skipped)?);
            if shared.env.now().mono.since(began) > READ_TIME_MAX {
                break;
            }
        }
        Ok(answer)
    }

    /// For the node that has asked: the XOR with its own digest, for each slot. 0: the slot is equal. Blocks.
    pub fn differences<E: Env>(&self, shared: &Shared<E>, slots: SlotRange) -> Result<Vec<u128>, Error> {
        let mut reader = Reader::new(shared, ATTEMPTS);
        let mut differences = Vec::new();
        for (slot, other) in slots.iter().zip(&self.digests) {
            differences.push(other ^ of_slot(shared, &mut reader, slot, &self.skipped)?);
        }
        Ok(differences)
    }

    pub fn write(&self, out: &mut Reply) {
        out.array(2);
        out.bulk(&Vec::from_iter(self.digests.iter().flat_map(|digest| digest.to_be_bytes())));
        out.bulk(&self.skipped.to_bytes());
    }

    pub fn read(reply: &Value) -> Option<SlotDigests> {
        let [digests, skipped] = reply.as_list()? else { return None };
        let (digests @ [_, ..], []) = digests.as_bytes()?.as_chunks() else { return None };
        Some(SlotDigests {
            digests: digests.iter().copied().map(u128::from_be_bytes).collect(),
            skipped: Skipped::from_bytes(skipped.as_bytes()?)?,
        })
    }
}

fn of_slot<E: Env>(
    shared: &Shared<E>,
    reader: &mut Reader<E>,
    slot: Slot,
    skipped: &Skipped,
) -> Result<u128, Error> {
    check_whole(shared, slot)?;
    let mut sum = Digest::NONE;
    let mut add = |_, db, key: &[u8], digest: Digest| {
        if !skipped.0.contains(&xxh3_64(key)) {
            sum ^= digest.at_key(db, key);
        }
    };
    let mut next = Some(Cursor::default());
    while let Some(cursor) = next {
        next = reader.digests(SlotRange { first: slot, last: slot }, cursor, usize::MAX, &mut add)?;
    }
    check_whole(shared, slot)?;
    Ok(u128::from_be_bytes(*sum.to_bytes().first_chunk().expect("a digest has 20 bytes")))
}

fn check_whole<E: Env>(shared: &Shared<E>, slot: Slot) -> Result<(), Error> {
    let regions = &shared.regions.data;
    let is_own = is_serving(shared) && own_slots(shared).iter().any(|range| range.contains(slot));
    let exchanges = regions.registry().is_some_and(|registry| registry.exchanges());
    let may_lack_keys =
        || regions.is_unfilled(slot) || regions.losses.stage(slot).is_some() || regions.is_pending(slot);
    if !is_own || !exchanges || may_lack_keys() {
        return Err(NOT_WHOLE);
    }
    Ok(())
}
