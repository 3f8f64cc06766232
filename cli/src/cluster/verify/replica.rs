//! A replica and its primary, in three steps: the digests of slots, those of the keys of slots that differ, and for keys that differ or
//! were written meanwhile both digests at one offset of the replication stream.
//!
//! Invariant: only the last step names a key. The first two look at the nodes at different times, so a write may make them differ,
//! or agree.

use super::digests::{Digest, NO_KEY, of_keys, of_slots, parse_digest, parse_key};
use super::peer::{Peer, Result, Trouble};
use super::{Finding, Job, Key, Options, PAUSE};
use proto::Slot;
use proto::resp::Value;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::Hash;
use std::time::{Duration, Instant};

/// Slots that are asked for together. Choice: little is done again after a failure.
const SLOTS_AT_ONCE: usize = 512;
/// Keys that are marked before the replica is asked. It remembers 4096 marks.
const MARKS_AT_ONCE: usize = 256;
/// Keys that may differ from which on they are decided before the next slot is listed. It bounds the memory of the tool.
const SUSPECTS_MAX: usize = 100_000;
/// Between two looks whether the replica has come to the marks.
const LOOK: Duration = Duration::from_millis(2);

struct Pair<'a, 'n> {
    primary: Peer<'n>,
    replica: Peer<'n>,
    job: &'a mut Job,
    options: &'a Options,
}

/// Compares the slots that are left. `progress` is told of keys that were compared.
pub(super) fn compare(
    [primary, replica]: [Peer; 2],
    job: &mut Job,
    options: &Options,
    progress: &dyn Fn(u64),
) -> Result<()> {
    if primary.version != replica.version {
        return Err(Trouble::Lasting("its release has other digests than that of its primary".into()));
    }
    let mut pair = Pair { primary, replica, job, options };
    while let Some(&first) = pair.job.slots_left.first() {
        let run = pair
            .job
            .slots_left
            .iter()
            .zip(first.number()..)
            .take_while(|(slot, number)| slot.number() == *number);
        let slots: Vec<Slot> = run.map(|(slot, _)| *slot).take(SLOTS_AT_ONCE).collect();
        progress(pair.compare_slots(&slots)?);
        slots.iter().for_each(|slot| _ = pair.job.slots_left.remove(slot));
        pair.job.failing_since = None;
    }
    match pair.primary.indexes()? == pair.replica.indexes()? {
        true => Ok(()),
        false => Err(Trouble::Passing("it has other indexes than its primary".into())),
    }
}

impl Pair<'_, '_> {
    /// `slots` follow one another. Returns how many keys the primary has in them.
    fn compare_slots(&mut self, slots: &[Slot]) -> Result<u64> {
        let [first, last] = [slots[0], slots[slots.len() - 1]].map(|slot| slot.to_string());
        let range = [first.as_bytes(), last.as_bytes()];
        self.replica.digest(&[b"WATCH", range[0], range[1]])?;
        self.wait_for_replica()?;
        let (ours, theirs) = (of_slots(&mut self.primary, range)?, of_slots(&mut self.replica, range)?);
        let mut suspects = BTreeSet::new();
        for slot in differing(&ours, &theirs) {
            suspects.extend(differing(
                &of_keys(&mut self.primary, &[slot])?,
                &of_keys(&mut self.replica, &[slot])?,
            ));
            if suspects.len() >= SUSPECTS_MAX {
                self.decide(&Vec::from_iter(std::mem::take(&mut suspects)))?;
            }
        }
        self.wait_for_replica()?;
        while let written @ [_, ..] = &written_keys(&mut self.replica)?[..] {
            suspects.extend(written.iter().cloned());
        }
        self.decide(&Vec::from_iter(suspects))?;
        let count = |slot: &Slot| ours.get(slot).map_or(0, |(count, _)| *count);
        self.job.keys.extend(slots.iter().map(|slot| (*slot, count(slot))));
        Ok(slots.iter().map(count).sum())
    }

    /// Notes for each key that differs, or that is in use all the time, a finding.
    fn decide(&mut self, suspects: &[Key]) -> Result<()> {
        for some in suspects.chunks(MARKS_AT_ONCE) {
            let (mut open, begun) = (self.try_marks(some)?, Instant::now());
            while !open.is_empty() && begun.elapsed() < self.options.patience() {
                std::thread::sleep(PAUSE);
                open = self.try_marks(&open.into_keys().collect::<Vec<_>>())?;
            }
            for (key, reason) in open {
                self.job.add(self.replica.node, key, Finding::Undecided { reason }, self.options)?;
            }
        }
        Ok(())
    }

    /// Compares each key at one offset. Returns those of which a node could not take the digest, and why.
    fn try_marks(&mut self, keys: &[Key]) -> Result<BTreeMap<Key, String>> {
        let (mut marks, mut open) = (Vec::new(), BTreeMap::new());
        for key @ (db, name) in keys {
            match self.primary.digest_of_key(&[b"MARK", db.to_string().as_bytes(), name])? {
                Ok(reply) => marks.push((key, parse_mark(&reply).ok_or_else(|| self.primary.nonsense())?)),
                Err(reason) => _ = open.insert(key.clone(), reason),
            }
        }
        self.wait_for_replica()?;
        for (key, (token, ours)) in marks {
            let how = match self.marked(&token)? {
                Err(reason) => {
                    open.insert(key.clone(), reason);
                    continue;
                }
                Ok(theirs) if theirs == ours => continue,
                Ok(NO_KEY) => "missing",
                Ok(_) if ours == NO_KEY => "extra",
                Ok(_) => "different",
            };
            let finding = Finding::Copy { primary: self.primary.node.address.to_string(), how };
            self.job.add(self.replica.node, key.clone(), finding, self.options)?;
        }
        Ok(open)
    }

    /// The replica's digest at a mark that it has passed. The inner `Err`: why there is none.
    fn marked(&mut self, token: &[u8]) -> Result<std::result::Result<Digest, String>> {
        let begun = Instant::now();
        loop {
            return Ok(match self.replica.digest_of_key(&[b"MARKED", token])? {
                Ok(Value::Simple(_)) if begun.elapsed() < self.options.patience() => {
                    std::thread::sleep(LOOK);
                    continue;
                }
                // A full sync may have taken it past the mark.
                Ok(Value::Simple(_) | Value::Null) => Err("the replica has taken no digest".into()),
                Ok(digest) => Ok(parse_digest(&digest).ok_or_else(|| self.replica.nonsense())?),
                Err(reason) => Err(reason),
            });
        }
    }

    /// Waits until the replica has carried out what the primary has now.
    fn wait_for_replica(&mut self) -> Result<()> {
        let (goal, begun) = (self.primary.position()?, Instant::now());
        loop {
            let position = self.replica.position()?;
            if !position.is_link_up || position.replid != goal.replid {
                return Err(Trouble::Passing("it has no link to its primary, or syncs".into()));
            }
            if position.offset >= goal.offset {
                return Ok(());
            }
            if begun.elapsed() >= self.options.patience() {
                let seconds = self.options.timeout;
                return Err(Trouble::Lasting(format!("it is more than {seconds} s behind its primary")));
            }
            std::thread::sleep(LOOK);
        }
    }
}

/// The next keys that the replica has noted since WATCH. None: these were all.
fn written_keys(replica: &mut Peer) -> Result<Vec<Key>> {
    let parse = |row: &Value| if let [db, name] = row.as_list()? { parse_key(db, name) } else { None };
    let reply = replica.digest(&[b"WRITTEN"])?;
    reply.as_list().and_then(|rows| rows.iter().map(parse).collect()).ok_or_else(|| replica.nonsense())
}

/// What only one of the two has, or both with different values.
fn differing<K: Ord + Hash + Clone, V: PartialEq>(
    ours: &HashMap<K, V>,
    theirs: &HashMap<K, V>,
) -> BTreeSet<K> {
    let changed = ours.iter().filter(|(key, value)| theirs.get(key) != Some(value)).map(|(key, _)| key);
    changed.chain(theirs.keys().filter(|key| !ours.contains_key(key))).cloned().collect()
}

/// Token and digest.
fn parse_mark(reply: &Value) -> Option<(Vec<u8>, Digest)> {
    let [token, digest] = reply.as_list()? else { return None };
    Some((token.as_bytes()?.to_vec(), parse_digest(digest)?))
}
