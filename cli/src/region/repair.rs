//! `region check --repair`: writes a key that differs again in one region, so that its value reaches the others as any write does.
//!
//! Invariant: no key is deleted, and a key counts as repaired only when all regions have shown the same digest for it afterwards.

use super::compare::{self, ask};
use crate::cluster::verify::digests::{Digest, Key, NO_KEY, of_keys};
use crate::cluster::verify::peer::{self, Peer, Trouble};
use proto::Slot;
use proto::resp::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(PartialEq, Debug)]
pub enum Outcome {
    /// With the value of the peer that has this number.
    Repaired(usize),
    /// Why the key may still differ.
    Left(String),
}

/// `chosen`: the number of the peer whose values stay. `different`: the keys, with their digest at each peer.
pub fn repair(
    peers: &mut [Peer],
    chosen: usize,
    different: &BTreeMap<Key, Vec<Digest>>,
    patience: Duration,
) -> compare::Result<BTreeMap<Key, Outcome>> {
    let mut outcomes = BTreeMap::new();
    let mut sources = BTreeSet::new();
    for (key, digests) in different {
        let outcome = match source(chosen, digests) {
            None => Outcome::Left("the regions that have it disagree".into()),
            Some(number) => match write_again(&mut peers[number], &key.1) {
                Ok(()) => Outcome::Repaired(number),
                Err(Trouble::Passing(reason) | Trouble::Lasting(reason)) => Outcome::Left(reason),
            },
        };
        if let Outcome::Repaired(number) = outcome {
            sources.insert(number);
        }
        outcomes.insert(key.clone(), outcome);
    }
    // The reply must come before the connection gives up. The digests tell whether the writes have arrived.
    let (others, timeout) = ((peers.len() - 1).to_string(), (patience / 2).as_millis().to_string());
    for number in sources {
        let wait = peers[number].call(&[b"REGION", b"WAIT", others.as_bytes(), timeout.as_bytes()]);
        wait.map_err(|trouble| (number, trouble))?;
    }
    let slots: BTreeSet<Slot> = different.keys().map(|(_, name)| Slot::of_key(name)).collect();
    let slots = Vec::from_iter(slots);
    let digests = ask(peers, |peer| of_keys(peer, &slots))?;
    for (key, outcome) in &mut outcomes {
        // A primary that has just lost the slot shows no key.
        let is_equal = digests.iter().all(|all| all.contains_key(key) && all.get(key) == digests[0].get(key));
        if matches!(outcome, Outcome::Repaired(_)) && !is_equal {
            *outcome = Outcome::Left("it was written again, and is not equal yet".into());
        }
    }
    Ok(outcomes)
}

/// The peer whose value a key is to get. If the chosen one lacks the key, the others must agree.
fn source(chosen: usize, digests: &[Digest]) -> Option<usize> {
    if digests[chosen] != NO_KEY {
        return Some(chosen);
    }
    let first = digests.iter().position(|digest| *digest != NO_KEY)?;
    digests.iter().all(|digest| [NO_KEY, digests[first]].contains(digest)).then_some(first)
}

/// Replaces a key by itself, unless it changes meanwhile.
fn write_again(peer: &mut Peer, name: &[u8]) -> peer::Result<()> {
    let changed = || Trouble::Passing("it has changed meanwhile".into());
    peer.call(&[b"UNWATCH"])?;
    peer.call(&[b"WATCH", name])?;
    let expires_at = match peer.call(&[b"PEXPIRETIME", name])? {
        Value::Int(millis) => millis.max(0).to_string(),
        _ => return Err(peer.nonsense()),
    };
    let Value::Bulk(payload) = peer.call(&[b"DUMP", name])? else { return Err(changed()) };
    peer.call(&[b"MULTI"])?;
    let queued = peer.call(&[b"RESTORE", name, expires_at.as_bytes(), &payload, b"REPLACE", b"ABSTTL"]);
    // Also after a refusal, since it ends the transaction.
    let replies = peer.call(&[b"EXEC"]);
    queued?;
    match replies?.as_list() {
        Some([Value::Simple(_)]) => Ok(()),
        Some([Value::Error(text)]) => Err(Trouble::Lasting(text.clone())),
        Some(_) => Err(peer.nonsense()),
        None => Err(changed()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_the_chosen_region_lacks_comes_from_the_others_if_they_agree() {
        let (one, other) = ([1, 0], [2, 0]);
        assert_eq!(source(1, &[one, other, one]), Some(1));
        assert_eq!(source(0, &[NO_KEY, NO_KEY, one]), Some(2));
        assert_eq!(source(0, &[NO_KEY, one, one]), Some(1));
        assert_eq!(source(0, &[NO_KEY, one, other]), None);
    }
}
