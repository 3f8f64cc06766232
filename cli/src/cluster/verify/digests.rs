//! The digests that a node has of its slots and keys.

use super::peer::{Peer, Result};
use proto::Slot;
use proto::resp::Value;
use std::collections::HashMap;

/// Database and name.
pub type Key = (u16, Vec<u8>);

/// The 40 hex digits of a digest as two numbers, so that XOR adds up the parts of a slot. All zeros: there is no such key.
pub type Digest = [u128; 2];
pub const NO_KEY: Digest = [0; 2];

/// Count and digest of the keys of each slot that has some.
pub fn of_slots(peer: &mut Peer, [first, last]: [&[u8]; 2]) -> Result<HashMap<Slot, (u64, Digest)>> {
    let mut sums = HashMap::new();
    peer.each_row(&[b"SLOTS", first, last], |row| {
        let [slot, count, digest] = row else { return None };
        let (keys, sum) = sums.entry(Slot::new(slot.as_int()?.try_into().ok()?)?).or_insert((0, NO_KEY));
        *keys += u64::try_from(count.as_int()?).ok()?;
        sum.iter_mut().zip(parse_digest(digest)?).for_each(|(sum, half)| *sum ^= half);
        Some(Ok(()))
    })?;
    Ok(sums)
}

/// The digest of each key of these slots. All slots are asked for at once, so a distant node costs few round trips.
pub fn of_keys(peer: &mut Peer, slots: &[Slot]) -> Result<HashMap<Key, Digest>> {
    let mut digests = HashMap::new();
    let mut open: Vec<(String, String)> = slots.iter().map(|slot| (slot.to_string(), "0".into())).collect();
    while !open.is_empty() {
        let commands = open.iter().map(|(slot, cursor)| ["CLUSTER", "DIGEST", "KEYS", slot, slot, cursor]);
        let pages = peer.call_all(&commands.collect::<Vec<_>>())?;
        for ((_, cursor), page) in open.iter_mut().zip(&pages) {
            *cursor = add_page(page, &mut digests).ok_or_else(|| peer.nonsense())?;
        }
        open.retain(|(_, cursor)| cursor != "0");
    }
    Ok(digests)
}

/// Returns the next cursor.
fn add_page(page: &Value, digests: &mut HashMap<Key, Digest>) -> Option<String> {
    let [cursor, rows] = page.as_list()? else { return None };
    for row in rows.as_list()? {
        let [db, key, digest] = row.as_list()? else { return None };
        digests.insert(parse_key(db, key)?, parse_digest(digest)?);
    }
    cursor.as_text().map(String::from)
}

pub fn parse_key(db: &Value, name: &Value) -> Option<Key> {
    Some((db.as_int()?.try_into().ok()?, name.as_bytes()?.to_vec()))
}

pub fn parse_digest(value: &Value) -> Option<Digest> {
    let (high, low) = value.as_text().filter(|text| text.len() == 40)?.split_at_checked(20)?;
    Some([u128::from_str_radix(high, 16).ok()?, u128::from_str_radix(low, 16).ok()?])
}
