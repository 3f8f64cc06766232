//! Compares a range of slots between primaries of several regions: first the digests of the slots, then those of the keys of slots
//! that differ.
//!
//! Regions are never read at one instant, so a write can make equal copies look different.
//!
//! Invariant: a key counts as different only if each region has shown the same digest in all looks, and no region had unsettled changes
//! of it before or after any of them.

use crate::cluster::fleet;
use crate::cluster::verify::digests::{Digest, Key, NO_KEY, of_keys, of_slots};
use crate::cluster::verify::peer::{self, Peer, Trouble};
use proto::{Slot, SlotRange};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// Choice: with two, a key that is written and settled between two questions twice in the same way would count as different.
const LOOKS: usize = 3;

/// The number of the peer that has failed, and why.
pub type Result<T> = std::result::Result<T, (usize, Trouble)>;

#[derive(Default, PartialEq, Debug)]
pub struct Compared {
    /// Keys of the slots, in the region that has most.
    pub keys: u64,
    /// Each with its digest at each peer.
    pub different: BTreeMap<Key, Vec<Digest>>,
    /// Keys that differ while their changes are on their way.
    pub left_out: u64,
}

/// What the regions have shown of some slots.
struct Look {
    /// By peer.
    digests: Vec<HashMap<Key, Digest>>,
    unsettled: HashSet<Vec<u8>>,
}

/// Keys that have differed in all looks so far, with their digests. `None`: changes were on their way.
struct Suspects(BTreeMap<Key, Option<Vec<Digest>>>);

pub fn compare(peers: &mut [Peer], range: SlotRange) -> Result<Compared> {
    let (first, last) = (range.first.to_string(), range.last.to_string());
    let sums = ask(peers, |peer| of_slots(peer, [first.as_bytes(), last.as_bytes()]))?;
    let most = |slot| sums.iter().filter_map(|sums| Some(sums.get(&slot)?.0)).max();
    let keys = range.iter().filter_map(most).sum();
    let differs = |slot: &Slot| sums.iter().any(|other| other.get(slot) != sums[0].get(slot));
    let mut suspects = Suspects::of(&Look::take(peers, &range.iter().filter(differs).collect::<Vec<_>>())?);
    for _ in 1..LOOKS {
        suspects.look_again(&Look::take(peers, &suspects.slots())?);
    }
    Ok(suspects.conclude(keys))
}

/// Asks all at the same time.
pub fn ask<T: Send>(peers: &mut [Peer], ask: impl Fn(&mut Peer) -> peer::Result<T> + Sync) -> Result<Vec<T>> {
    let answers = fleet::at_once(peers, ask).into_iter().enumerate();
    answers.map(|(number, answer)| answer.map_err(|trouble| (number, trouble))).collect()
}

impl Look {
    fn take(peers: &mut [Peer], slots: &[Slot]) -> Result<Look> {
        let before = ask(peers, |peer| unsettled(peer, slots))?;
        let digests = ask(peers, |peer| of_keys(peer, slots))?;
        let after = ask(peers, |peer| unsettled(peer, slots))?;
        Ok(Look { digests, unsettled: before.into_iter().chain(after).flatten().collect() })
    }

    /// The digests of a key. `None`: they are equal.
    fn difference(&self, key: &Key) -> Option<Vec<Digest>> {
        let digests: Vec<Digest> = self.digests.iter().map(|all| *all.get(key).unwrap_or(&NO_KEY)).collect();
        digests.iter().any(|digest| *digest != digests[0]).then_some(digests)
    }
}

fn unsettled(peer: &mut Peer, slots: &[Slot]) -> peer::Result<Vec<Vec<u8>>> {
    let slots: Vec<String> = slots.iter().map(Slot::to_string).collect();
    let commands: Vec<_> = slots.iter().map(|slot| ["REGION", "UNSETTLED", slot]).collect();
    let mut keys = Vec::new();
    for reply in peer.call_all(&commands)? {
        for key in reply.as_list().ok_or_else(|| peer.nonsense())? {
            keys.push(key.as_bytes().ok_or_else(|| peer.nonsense())?.to_vec());
        }
    }
    Ok(keys)
}

impl Suspects {
    fn of(look: &Look) -> Suspects {
        let suspect = |key: &Key| {
            let digests = look.difference(key)?;
            Some((key.clone(), (!look.unsettled.contains(&key.1)).then_some(digests)))
        };
        Suspects(look.digests.iter().flat_map(HashMap::keys).filter_map(suspect).collect())
    }

    fn slots(&self) -> Vec<Slot> {
        Vec::from_iter(self.0.keys().map(|(_, name)| Slot::of_key(name)).collect::<BTreeSet<_>>())
    }

    fn look_again(&mut self, look: &Look) {
        self.0.retain(|key, before| {
            let now = look.difference(key);
            if *before != now || look.unsettled.contains(&key.1) {
                *before = None;
            }
            now.is_some()
        });
    }

    fn conclude(self, keys: u64) -> Compared {
        let left_out = self.0.values().filter(|digests| digests.is_none()).count() as u64;
        let different = self.0.into_iter().filter_map(|(key, digests)| Some((key, digests?))).collect();
        Compared { keys, different, left_out }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keys that differ and keys that are left out, after looks at one key: its digests in two regions, and whether it is unsettled.
    fn after(looks: &[([u128; 2], bool)]) -> (usize, u64) {
        let region = |digest| HashMap::from_iter((digest != 0).then(|| ((0, b"k".to_vec()), [digest, 0])));
        let mut looks = looks.iter().map(|(digests, is_unsettled)| Look {
            digests: digests.map(region).into(),
            unsettled: HashSet::from_iter(is_unsettled.then(|| b"k".to_vec())),
        });
        let mut suspects = Suspects::of(&looks.next().unwrap());
        looks.for_each(|look| suspects.look_again(&look));
        let compared = suspects.conclude(1);
        (compared.different.len(), compared.left_out)
    }

    #[test]
    fn a_settled_key_that_stays_different_is_named() {
        assert_eq!(after(&[([1, 2], false), ([1, 2], false)]), (1, 0));
        assert_eq!(after(&[([0, 2], false), ([0, 2], false)]), (1, 0));
    }

    #[test]
    fn a_key_that_is_unsettled_or_changes_is_left_out() {
        assert_eq!(after(&[([1, 2], true), ([1, 2], false)]), (0, 1));
        assert_eq!(after(&[([1, 2], false), ([1, 2], true)]), (0, 1));
        assert_eq!(after(&[([1, 2], false), ([2, 3], false), ([2, 3], false)]), (0, 1));
    }

    #[test]
    fn a_key_that_has_arrived_is_equal() {
        assert_eq!(after(&[([1, 2], true), ([2, 2], true)]), (0, 0));
    }
}
